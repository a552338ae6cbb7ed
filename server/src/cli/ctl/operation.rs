//! `quorate ctl operation`, and the progress display of a running operation.

use super::change::ConfirmArgs;
use super::client::{Client, POLL_INTERVAL};
use super::failure::{Failure, Status};
use super::names;
use super::print::{self, Format, table};
use clap::{Args, Subcommand};
use quorate_domain::OperationId;
use quorate_domain::operations::acceptance::{PLAIN_HTTP_CLIENTS, ROLLBACK_LOSS};
use quorate_domain::operations::clients::ClientSurvey;
use quorate_domain::operations::followup::{ApplicationStatus, ApplicationVerdicts};
use quorate_domain::operations::{OperationAction, OperationDetail, OperationState, OperationSummary, StepState};
use serde_json::json;

#[derive(Subcommand)]
pub(super) enum OperationCommand {
    /// List the 100 newest operations
    List { cluster: Option<String> },
    /// Show the steps and output of an operation
    Show(OperationSelector),
    /// Follow an operation until it ends or pauses
    Wait(OperationSelector),
    /// Wait until each application is back, silent or unknown after an operation
    Applications {
        #[command(flatten)]
        target: OperationSelector,
        /// Also fail if an application is unknown, or can be missing from the list
        #[arg(long)]
        strict: bool,
    },
    /// Retry the failed step of a paused operation, or its failed rollback
    Retry(ActionArgs),
    /// Skip the failed step of a paused operation, if the plan allows it
    Skip(ActionArgs),
    /// Roll back an operation
    Rollback {
        #[command(flatten)]
        args: ActionArgs,
        /// Accept the loss that the rollback causes
        #[arg(long, value_name = "CHECK", value_parser = [ROLLBACK_LOSS.check.name()])]
        accept: Option<String>,
    },
    /// Start the step that awaits confirmation
    Continue {
        #[command(flatten)]
        args: ActionArgs,
        /// Accept a failed check
        #[arg(long, value_name = "CHECK", value_parser = [PLAIN_HTTP_CLIENTS.check.name()])]
        accept: Option<String>,
    },
    /// List the clients of a waiting enable_tls, and whether they have moved to HTTPS
    Clients(OperationSelector),
    /// Pause a running operation before its next step
    Cancel(ActionArgs),
}

#[derive(Args)]
pub(super) struct OperationSelector {
    /// Operation ID, or the name of a cluster for its newest operation
    operation: String,
}

#[derive(Args)]
pub(super) struct ActionArgs {
    #[command(flatten)]
    target: OperationSelector,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl OperationCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let (mut query, mut body) = (String::new(), json!({}));
        let (args, action, expected_state) = match self {
            Self::List { cluster } => {
                let operations = list(client, cluster.as_deref(), true).await?;
                let rows = operations.iter().map(|summary| {
                    [
                        summary.id.to_string(),
                        summary.started_at.to_rfc3339(),
                        summary.state_label().to_owned(),
                        format!("{}/{}", summary.steps_done, summary.steps_total),
                        summary.actor.clone(),
                        summary.title.clone(),
                    ]
                });
                format.show(&operations, &table(["ID", "STARTED", "STATE", "STEPS", "USER", "TITLE"], rows))?;
                return Ok(());
            }
            Self::Show(target) => {
                let detail = target.detail(client).await?;
                let mut lines = vec![format_detail(&detail), String::new()];
                lines.extend(
                    detail.output.iter().map(|line| format!("[{}] {} {}", line.step + 1, line.host, line.text)),
                );
                format.show(&detail, lines.join("\n").trim_end())?;
                return Ok(());
            }
            Self::Wait(target) => {
                let id = target.detail(client).await?.summary.id;
                return follow(client, format, &id, OperationState::Done).await.map(|_| ());
            }
            Self::Applications { target, strict } => {
                let verdicts = wait_for_verdicts(client, target.detail(client).await?.summary.id).await?;
                return show_verdicts(format, &verdicts, strict);
            }
            Self::Clients(target) => {
                return show_clients(client, format, &target.detail(client).await?.summary.id).await;
            }
            Self::Retry(args) => (args, OperationAction::Retry, OperationState::Done),
            Self::Skip(args) => (args, OperationAction::Skip, OperationState::Done),
            Self::Rollback { args, accept } => {
                body = json!({"accept": accept.as_slice()});
                (args, OperationAction::Undo, OperationState::RolledBack)
            }
            Self::Continue { args, accept } => {
                query = accept.map(|check| format!("?accept={check}")).unwrap_or_default();
                (args, OperationAction::Proceed, OperationState::Done)
            }
            Self::Cancel(args) => (args, OperationAction::Cancel, OperationState::Stuck),
        };
        let detail = args.target.detail(client).await?;
        let id = &detail.summary.id;
        if !detail.choices.contains(&action) {
            let state = detail.summary.state.label();
            let message = format!("This action is not available for {id} ({state}), or the token does not permit it.");
            return Err(Failure::new(Status::Refused, message));
        }
        if args.confirm.dry_run {
            format.show(&detail, &format_detail(&detail))?;
            return Ok(());
        }
        print::stderr(&format_detail(&detail));
        if detail.summary.rollback_failed && action == OperationAction::Retry {
            print::stderr("\nThis retries the rollback. The operation itself cannot continue.");
        }
        args.confirm.prompt_for_confirmation(None)?;
        let path = format!("/operations/{id}/{}{query}", action.as_str());
        client.post::<OperationSummary>(&path, &body).await.map_err(Failure::with_accept_flag)?;
        follow(client, format, id, expected_state).await.map(|_| ())
    }
}

impl OperationSelector {
    async fn detail(&self, client: &Client) -> Result<OperationDetail, Failure> {
        let name = &self.operation;
        // A cluster name can also start with `op-`, so clusters are tried first.
        let id = match (list(client, Some(name.as_str()), false).await, name.parse::<OperationId>()) {
            (Ok(operations), _) => match operations.into_iter().next() {
                Some(newest) => newest.id,
                None => return Err(Failure::error(format!("Cluster {name} has no operations."))),
            },
            (Err(_), Ok(id)) => id,
            (Err(failure), Err(_)) => return Err(failure),
        };
        client.get(&format!("/operations/{id}")).await
    }
}

/// Follows a check to the operation that has taken it over.
async fn wait_for_verdicts(client: &Client, mut id: OperationId) -> Result<ApplicationVerdicts, Failure> {
    print::stderr(&format!("Waiting for the applications after {id}."));
    loop {
        let verdicts: ApplicationVerdicts = client.get(&format!("/operations/{id}/applications")).await?;
        if let Some(later) = verdicts.continued_by.clone() {
            print::stderr(&format!("Operation {later} has taken over the check."));
            id = later;
            continue;
        }
        if !verdicts.is_waiting {
            return Ok(verdicts);
        }
        let state = client.get::<OperationDetail>(&format!("/operations/{id}")).await?.summary.state;
        if state.is_unfinished() && !state.is_active() {
            let message = format!("Operation {id} is paused. Its applications are checked when it has ended.");
            return Err(Failure::new(Status::Paused, message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn show_verdicts(format: Format, verdicts: &ApplicationVerdicts, is_strict: bool) -> Result<(), Failure> {
    let rows = verdicts.applications.iter().map(|application| {
        let reason = format!("{} {}", application.reason, application.advice);
        [application.name(), application.status.label().to_owned(), reason]
    });
    format.show(verdicts, &table(["APPLICATION", "STATUS", "REASON"], rows))?;
    if !verdicts.is_checked {
        print::stderr("The applications are not checked after this operation.");
    }
    if verdicts.is_partial {
        print::stderr("This list can be incomplete.");
    }

    let (silent, unknown) = (verdicts.count(ApplicationStatus::Silent), verdicts.count(ApplicationStatus::Unknown));
    if silent > 0 || (is_strict && (unknown > 0 || verdicts.is_partial)) {
        let message = format!("Not every application is known to be back: {silent} silent, {unknown} unknown.");
        return Err(Failure::new(Status::NotBack, message));
    }
    Ok(())
}

async fn show_clients(client: &Client, format: Format, id: &OperationId) -> Result<(), Failure> {
    let survey: ClientSurvey = client.get(&format!("/operations/{id}/clients")).await?;
    let rows = survey.clients.iter().map(|it| [it.name.clone(), it.status.label().to_owned(), it.reason.clone()]);
    format.show(&survey, &table(["CLIENT", "STATUS", "REASON"], rows))?;
    for gap in &survey.gaps {
        print::stderr(gap);
    }
    Ok(())
}

async fn list(client: &Client, cluster: Option<&str>, host_tasks: bool) -> Result<Vec<OperationSummary>, Failure> {
    let path = match cluster {
        Some(name) => format!("/operations?cluster={}&host_tasks={host_tasks}", names::cluster(client, name).await?.id),
        None => "/operations".to_owned(),
    };
    client.get(&path).await
}

/// Shows progress until the operation ends or pauses. Succeeds if the operation is then in the state `expected_state`.
pub(super) async fn follow(
    client: &Client,
    format: Format,
    id: &OperationId,
    expected_state: OperationState,
) -> Result<OperationSummary, Failure> {
    print::stderr(&format!("\nFollowing {id}. Ctrl+C does not stop the operation."));
    let (mut shown_step_states, mut shown_seq) = (Vec::<StepState>::new(), 0);
    let summary = loop {
        let detail = client.get::<OperationDetail>(&format!("/operations/{id}")).await.map_err(|failure| {
            failure.with_hint(&format!("The operation may still be running. Run `quorate ctl operation wait {id}`."))
        })?;
        for (index, state) in detail.steps.iter().enumerate() {
            if *state != shown_step_states.get(index).copied().unwrap_or_default() {
                print::stderr(&step_line(&detail, index, *state));
            }
        }
        if !detail.summary.state.is_active() {
            break detail.summary;
        }
        if let Some(line) = detail.output.last().filter(|line| line.seq > shown_seq) {
            shown_seq = line.seq;
            if let Some(progress) = &line.progress {
                print::stderr(&format!("  {progress}"));
            }
        }
        shown_step_states = detail.steps;
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    format.show(&summary, &format_summary(&summary))?;
    if summary.has_problem() {
        return Err(Failure::error(format!("Operation {id} has ended, but {}", summary.reason)));
    }
    if summary.state == expected_state {
        return Ok(summary);
    }
    if summary.rollback_failed {
        let advice = format!("Fix the cause, and run `quorate ctl operation rollback {id}`.");
        return Err(Failure::new(Status::Paused, format!("The rollback of operation {id} failed. {advice}")));
    }
    let next = match summary.state {
        OperationState::Waiting => "continue",
        OperationState::Stuck => "retry",
        state => return Err(Failure::error(format!("Operation {id} ended in the state \"{}\".", state.label()))),
    };
    let message = format!("Operation {id} is paused. Run `quorate ctl operation {next} {id}`, or roll it back.");
    Err(Failure::new(Status::Paused, message))
}

fn format_summary(summary: &OperationSummary) -> String {
    format!("{} ({}): {}\n{}", summary.title, summary.id, summary.state_label(), summary.reason).trim_end().to_owned()
}

fn format_detail(detail: &OperationDetail) -> String {
    let mut lines = vec![format_summary(&detail.summary), String::new()];
    lines.extend(detail.steps.iter().enumerate().map(|(index, state)| step_line(detail, index, *state)));
    let harm = detail.rollback_harm().filter(|_| detail.choices.contains(&OperationAction::Undo));
    lines.extend(harm.map(rollback_harm_line));
    lines.join("\n")
}

pub(super) fn rollback_harm_line(harm: &str) -> String {
    format!("\nA rollback needs --accept {}. {harm}", ROLLBACK_LOSS.check.name())
}

fn step_line(detail: &OperationDetail, index: usize, state: StepState) -> String {
    let state = match state {
        StepState::Waiting => "not started",
        StepState::Running => "running",
        StepState::Done => "done",
        StepState::Failed => "failed",
        StepState::Stopped => "stopped",
        StepState::Skipped => "skipped",
        StepState::Undoing => "rolling back",
        StepState::Undone => "rolled back",
        StepState::UndoFailed => "rollback failed",
    };
    let title = detail.plan.steps.get(index).map_or("", |step| step.title.as_str());
    format!("[{}/{}] {title}: {state}", index + 1, detail.steps.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::applications::list::ApplicationKind;
    use quorate_domain::keys::Key;
    use quorate_domain::operations::followup::CheckedApplication;

    #[test]
    fn silent_application_fails_and_an_unknown_one_only_if_strict() {
        let exit_status = |status, is_strict| {
            let (kind, prefix) = (ApplicationKind::Folder, Key::raw("/orders/"));
            let application = CheckedApplication { kind, prefix, status, reason: String::new(), advice: String::new() };
            let verdicts =
                ApplicationVerdicts { applications: vec![application], is_checked: true, ..Default::default() };
            show_verdicts(Format::Text, &verdicts, is_strict).err().map(|failure| failure.status)
        };
        assert_eq!(exit_status(ApplicationStatus::Back, true), None);
        assert_eq!(exit_status(ApplicationStatus::Unknown, false), None);
        assert_eq!(exit_status(ApplicationStatus::Unknown, true), Some(Status::NotBack));
        assert_eq!(exit_status(ApplicationStatus::Silent, false), Some(Status::NotBack));
    }
}
