//! The steps that every command which changes a cluster shares: plan, review, confirm, start and follow.

use super::client::Client;
use super::failure::{Failure, Status};
use super::print::{self, Format};
use super::{names, operation};
use clap::Args;
use quorate_domain::diff::{DiffChange, DiffLine};
use quorate_domain::keys::PlanDifferences;
use quorate_domain::operations::acceptance::ACCEPT;
use quorate_domain::operations::plan::{Check, CheckKind, EffectView, PlanView, StartOutcome, Verdict};
use quorate_domain::operations::{OperationKind, OperationState, OperationSummary};
use quorate_domain::problem::without_subject;
use serde_json::{Value, json};
use std::io::IsTerminal;

#[derive(Args)]
pub(super) struct ConfirmArgs {
    /// Show the plan and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
}

impl ConfirmArgs {
    /// Asks the user to type `name`, or the word "yes" if `name` is `None`. Does not ask if `--yes` is set.
    pub(super) fn prompt_for_confirmation(&self, name: Option<&str>) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            let message = "Nothing was changed, because standard input is not a terminal. Use --yes to confirm.";
            return Err(Failure::new(Status::Usage, message));
        }
        let expected = name.unwrap_or("yes");
        print::stderr(&format!("\nType \"{expected}\" to continue:"));
        let mut answer = String::new();
        std::io::stdin()
            .read_line(&mut answer)
            .map_err(|error| Failure::with_cause("Cannot read the answer", &error))?;
        if answer.trim() == expected {
            return Ok(());
        }
        Err(Failure::new(Status::Usage, "Not confirmed. Nothing was changed."))
    }
}

#[derive(Args)]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    pub(super) confirm: ConfirmArgs,
    /// Reason for the approver, if the two-person rule applies
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Set a parameter of the operation to a JSON value or a string; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_assignment)]
    pub(super) set: Vec<(String, Value)>,
    /// Show the commands and file changes of each step, and the first affected keys
    #[arg(short, long)]
    verbose: bool,
}

fn parse_assignment(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("use NAME=VALUE")?;
    // A cluster or a Kubernetes namespace can have a name such as `2024` or `true`.
    let is_name = matches!(name, "cluster" | "namespace");
    let parsed = serde_json::from_str::<Value>(value).ok().filter(|parsed| !is_name || parsed.is_string());
    Ok((name.to_owned(), parsed.unwrap_or_else(|| json!(value))))
}

impl ChangeArgs {
    /// Runs an operation to its end. `params` is an object. Returns `None` after a dry run.
    pub(super) async fn run(
        &self,
        client: &Client,
        format: Format,
        kind: OperationKind,
        mut params: Value,
    ) -> Result<Option<OperationSummary>, Failure> {
        for (name, value) in &self.set {
            match (&mut params[name.as_str()], value) {
                (Value::Array(accepted), Value::String(_)) if name == ACCEPT => accepted.push(value.clone()),
                (parameter, Value::String(_)) if name == ACCEPT => *parameter = json!([value]),
                (parameter, _) => *parameter = value.clone(),
            }
        }
        names::resolve(client, kind, &mut params).await?;
        print::stderr("Creating the plan...");
        let plan: PlanView = client.post("/plans", &json!({"kind": kind.name(), "params": params})).await?;
        let mut text = describe_plan(&plan, self.verbose);
        if plan.can_start() && matches!(kind, OperationKind::CopyKeys | OperationKind::ImportKeys) {
            let request = json!({"kind": plan.kind, "params": plan.params});
            text += &describe_differences(&client.post("/plans/differences", &request).await?, self.verbose);
        }
        if !plan.can_start() {
            format.show(&plan, &text)?;
            return Err(Failure::new(Status::Refused, "A check failed. Nothing was changed."));
        }
        if self.confirm.dry_run {
            format.show(&plan, &text)?;
            return Ok(None);
        }
        // The user must see the plan before the confirmation prompt, even if standard output is redirected.
        print::stderr(&text);
        if plan.needs_approval && self.reason.is_none() {
            return Err(Failure::new(Status::Usage, "The two-person rule applies. Use --reason to request approval."));
        }
        self.confirm.prompt_for_confirmation(plan.confirm.as_deref())?;
        let start = json!({
            "kind": plan.kind, "params": plan.params, "digest": plan.digest, "confirm": plan.confirm,
            "reason": self.reason,
        });
        let outcome: StartOutcome = client.post("/operations", &start).await?;
        match &outcome {
            StartOutcome::Started { operation: id } => {
                operation::follow(client, format, id, OperationState::Done).await.map(Some)
            }
            StartOutcome::Requested { request } => {
                format.show(&outcome, &format!("Created approval request {request}"))?;
                Err(Failure::new(Status::AwaitingApproval, "The operation starts when another user approves it."))
            }
            StartOutcome::PlanChanged { .. } => {
                Err(Failure::new(Status::Refused, "The plan changed. Nothing was started. Run the command again."))
            }
        }
    }
}

fn describe_plan(plan: &PlanView, verbose: bool) -> String {
    let mut lines = vec![plan.title.clone(), String::new()];
    for step in &plan.steps {
        if plan.point_of_no_return == Some(step.index) {
            lines.push("     Point of no return: the following steps cannot be rolled back.".to_owned());
        }
        let targets = if step.targets.is_empty() { String::new() } else { format!(" ({})", step.targets.join(", ")) };
        let confirmation_suffix = if step.confirmation.is_some() { ", after confirmation" } else { "" };
        lines.push(format!("{:>3}. {}{targets}{confirmation_suffix}", step.index + 1, step.title));
        if verbose {
            for effect in &step.effects {
                lines.extend(describe_effect(effect).lines().map(|line| format!("       {line}")));
            }
        }
    }
    let previews = Vec::from_iter(plan.checks.iter().filter_map(Check::preview));
    lines.extend((!previews.is_empty()).then(|| format!("\n{}", previews.join("\n"))));
    if verbose {
        let samples = plan.checks.iter().filter(|check| check.verdict == Verdict::Pass && check.is(CheckKind::Sample));
        lines.extend(samples.map(|check| format!("\n{}", check.message.replace('\n', "\n  "))));
    }
    let passed = plan.checks.iter().filter(|check| check.verdict == Verdict::Pass).count();
    lines.push(format!("\nChecks passed: {passed} of {}", plan.checks.len()));
    for check in plan.checks.iter().filter(|check| check.verdict != Verdict::Pass) {
        let verdict = if check.verdict == Verdict::Fail { "Failed" } else { "Warning" };
        let subject = if check.subject.is_empty() { String::new() } else { format!(" on {}", check.subject) };
        lines.push(format!("{verdict}: {}{subject}: {}", check.name, without_subject(&check.subject, &check.message)));
        lines.extend(check.advice.lines().map(|line| format!("  {line}")));
    }
    for warning in &plan.warnings {
        lines.push(format!("{}: {warning}", if plan.notes.contains(warning) { "Note" } else { "Warning" }));
    }
    lines.extend(plan.rollback_harm.as_deref().map(operation::rollback_harm_line));
    lines.join("\n")
}

/// Values need `verbose`, because the output of a script often goes to a log.
fn describe_differences(differences: &PlanDifferences, verbose: bool) -> String {
    let mut lines = vec![format!("\n\nDifferences{}:", if verbose { "" } else { " (--verbose shows the values)" })];
    for change in &differences.changes {
        let hidden = if change.diff.is_none() { " (value hidden)" } else { "" };
        lines.push(format!("  {} {}{hidden}", change.action_label(), change.key));
        if let Some(diff) = change.diff.as_ref().filter(|_| verbose) {
            lines.extend(diff.lines.iter().filter_map(changed_line).map(|line| format!("    {line}")));
            lines.extend(diff.truncated.then(|| "    (truncated)".to_owned()));
        }
    }
    lines.extend(differences.only_in_target.iter().map(|key| format!("  keep {key} (only in the target)")));

    let unlisted = differences.unlisted_changes.0 + differences.unlisted_only_in_target.0;
    lines.extend((unlisted > 0).then(|| format!("  and {unlisted} more")));
    lines.extend(differences.partial.then(|| "  The comparison stopped at its limit.".to_owned()));
    lines.join("\n")
}

fn changed_line(line: &DiffLine) -> Option<String> {
    match line.change {
        DiffChange::Same => None,
        DiffChange::Added => Some(format!("+ {}", line.text)),
        DiffChange::Removed => Some(format!("- {}", line.text)),
    }
}

fn describe_effect(effect: &EffectView) -> String {
    match effect {
        EffectView::Run { host, command, .. } => format!("{host}: {command}"),
        EffectView::PutFile { host, path, ownership, diff } => {
            let mut lines = vec![format!("{host}: write {path} ({ownership})")];
            lines.extend(diff.iter().filter_map(changed_line));
            lines.join("\n")
        }
        EffectView::Etcd { call } => call.clone(),
        EffectView::Wait { condition, deadline_seconds } => format!("Wait up to {deadline_seconds} s: {condition}"),
        EffectView::Record { description } => description.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_operations::Plan;
    use quorate_operations::engine::render::plan_view;

    #[test]
    fn plan_shows_items_notes_and_rollback_harm_and_with_verbose_also_keys() {
        let plan = plan_view(&Plan {
            checks: vec![
                Check::new(CheckKind::Item, "deployments", Verdict::Pass, "1 to recreate", ""),
                Check::new(CheckKind::Sample, "", Verdict::Pass, "1 of 1 to recreate:\n/app/a", ""),
            ],
            notes: vec!["Source: the log.".into()],
            rollback_harm: Some("A rollback deletes 1 claim.".into()),
            ..Plan::new(OperationKind::UndoChanges, "Restore shop".into(), json!({}))
        });

        let text = describe_plan(&plan, false);
        for line in
            ["deployments: 1 to recreate", "Note: Source: the log.", "rollback_loss. A rollback deletes 1 claim."]
        {
            assert!(text.contains(line), "{text}");
        }
        assert!(!text.contains("/app/a"), "{text}");
        assert!(describe_plan(&plan, true).contains("1 of 1 to recreate:\n  /app/a"));
    }
}
