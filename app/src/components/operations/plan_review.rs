//! The plan review at the end of every wizard: the outcome, the risks and the way back, with the rest collapsed. The start
//! request always sends the digest of the plan on screen.

use super::differences::plan_differences;
use super::steps::step_list;
use super::{checks, plan_summary};
use crate::components::RequestTask;
use crate::components::display::{Note, ProblemBox, Tone, badge, copy_text, text_note};
use crate::components::forms::{Button, ButtonVariant, Field};
use crate::components::layout::Toasts;
use crate::components::layout::print::{print_button, print_header};
use crate::components::manual::manual_link;
use crate::components::message::message;
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::manual::section_for_operation;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::Acceptance;
use quorate_domain::operations::plan::{CheckKind, PlanRequest, PlanView, StartRequest, Verdict};
use quorate_domain::{Action, ApprovalId, ClusterId, MemberId, OperationId, SnapshotId};

/// Returns the name of the existing cluster that `plan` changes, or of the cluster that it creates.
fn cluster_name(plan: &PlanView) -> String {
    let param = |name: &str| plan.params.get(name).and_then(|value| value.as_str()).unwrap_or_default();
    let existing = param("cluster").parse().ok().and_then(|id| untrack(|| LiveStore::get().cluster(&id)));
    let name = existing.map(|view| view.with_untracked(|view| view.name.clone()));
    name.unwrap_or_else(|| if param("name").is_empty() { param("cluster") } else { param("name") }.to_owned())
}

/// Whether `plan` removes a member and the cluster can still tolerate a member failure afterwards.
fn is_safe_removal(plan: &PlanView, view: &ClusterView) -> bool {
    let member = plan.params.get("member").and_then(|value| value.as_str()).and_then(|id| id.parse::<MemberId>().ok());
    // The view can be stale, so the plan's own quorum check must agree.
    let quorum_check_passed =
        plan.checks.iter().any(|check| check.is(CheckKind::Quorum) && check.verdict == Verdict::Pass);
    let verdict = member.map(|member| view.roster().evaluate(&MembershipChange::Remove(member)));
    plan.kind == OperationKind::RemoveMember.name()
        && quorum_check_passed
        && verdict.is_some_and(|verdict| verdict.refused.is_none() && verdict.after.tolerated_failures() > 0)
}

/// The name that the user must type before `plan` starts. `None` if no confirmation is needed, as for a safe member
/// removal.
fn confirmation_name(plan: &PlanView, live: LiveStore) -> Option<String> {
    let name = plan.confirm.clone()?;
    let id = plan.params.get("cluster").and_then(|value| value.as_str()).and_then(|id| id.parse::<ClusterId>().ok());
    let cluster = id.and_then(|id| live.cluster(&id));
    let safe = cluster.is_some_and(|cluster| cluster.with(|view| is_safe_removal(plan, view)));
    (!safe).then_some(name)
}

/// Whether `plan` deletes or replaces data, removes a member or stops writes.
fn is_destructive(plan: &PlanView) -> bool {
    use OperationKind as K;
    let deletes =
        matches!(OperationKind::parse(&plan.kind), Some(K::CleanUp | K::Compact | K::DeleteKeys | K::ShrinkCluster));
    deletes || plan.confirm.is_some()
}

/// Builds the request that starts the displayed plan.
fn start_request(plan: &PlanView, confirmation: &str, reason: &str) -> StartRequest {
    StartRequest {
        kind: plan.kind.clone(),
        params: plan.params.clone(),
        digest: plan.digest.clone(),
        confirm: plan.confirm.as_ref().map(|_| confirmation.to_owned()),
        reason: Some(reason.trim().to_owned()).filter(|reason| !reason.is_empty()),
    }
}

/// Shows a plan for review. `run_label` is the start button's label, such as "Install". `back` returns to the form.
#[component]
pub(crate) fn PlanReview(plan: PlanView, run_label: &'static str, back: Callback<()>) -> AnyView {
    let variant = if is_destructive(&plan) { ButtonVariant::Destructive } else { ButtonVariant::Primary };
    let plan = RwSignal::new(plan);
    let changes = RwSignal::new(None::<Vec<String>>);
    let (confirmation, reason) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let live = LiveStore::get();
    let required_name = memo(move || plan.with(|p| confirmation_name(p, live)));
    let task = RequestTask::new();
    let navigator = Navigator::get();
    let on_started = Callback::new(move |id: OperationId| {
        navigator.go(routes::operation(&id));
    });
    let on_approval_requested = Callback::new(move |id: ApprovalId| {
        navigator.go(routes::approval(&id));
    });
    let start = Callback::new(move |()| {
        // The API always expects the confirmation name, so fill it in if the user does not have to type it.
        let name = if required_name.with_untracked(Option::is_some) {
            confirmation.get_untracked()
        } else {
            plan.with_untracked(|p| p.confirm.clone()).unwrap_or_default()
        };
        let request = plan.with_untracked(|plan| start_request(plan, &name, &reason.get_untracked()));
        task.run(move || async move {
            let response = rpc::operations::start(request).await?;
            if let Some(operation) = response.operation {
                on_started.try_run(operation);
            }
            if let Some(request) = response.request {
                on_approval_requested.try_run(request);
            }
            if let Some(updated_plan) = response.changed {
                changes.set(Some(response.changes));
                window().scroll_to_with_x_and_y(0.0, 0.0);
                plan.set(updated_plan);
            }
            Ok(())
        });
    });
    let confirm = move || required_name.get().map(|name| confirm_field(&name, confirmation, task));
    let can_start = Signal::derive(move || {
        plan.with(PlanView::can_start) && required_name.get().is_none_or(|name| name == *confirmation.read())
    });
    // If the two-person rule was enabled after planning, the server reports an error on the `reason` field. Show that
    // field.
    let reason_error = task.field_error("reason");
    Effect::new(move |_| {
        if reason_error.with(Option::is_some) && !plan.with_untracked(|p| p.needs_approval) {
            plan.update(|p| p.needs_approval = true);
        }
    });
    let needs_approval = memo(move || plan.with(|p| p.needs_approval));
    let label = Signal::derive(move || if needs_approval.get() { "Request approval" } else { run_label }.to_owned());
    let toasts = Toasts::get();
    let runbook = Callback::new(move |()| copy_text(plan.with_untracked(|p| p.runbook.clone()), toasts, "Runbook"));
    view! {
        <section class="review" aria-label="Plan">
            <div role="status">{move || changes.get().map(plan_changed_note)}</div>
            {move || plan.with(review_body)}
            {move || plan.with(plan_differences)}
            <details class="review-more review-export">
                <summary>"Export"</summary>
                <div class="form-actions"><Button label="Copy as shell runbook" on_press=runbook/>{print_button()}</div>
            </details>
            <div class="review-run">
                {move || acceptance_buttons(plan, task)}
                {move || confirm()}
                {move || needs_approval.get().then(|| approval_fields(reason, task))}
                <ProblemBox problem=task.general_error()/>
                <div class="form-actions">
                    <Button label=label variant=variant busy=task.busy disabled=Signal::derive(move || !can_start.get()) on_press=start/>
                    <Button label="Back" on_press=back/>
                </div>
                <p class="muted" role="status">
                    {move || plan.with(|p| !p.can_start()).then_some("Fix the failed checks before you start this operation.")}
                </p>
            </div>
        </section>
    }
    .boxed()
}

/// Each button plans again with the parameter that accepts a check.
fn acceptance_buttons(plan: RwSignal<PlanView>, task: RequestTask) -> Option<AnyView> {
    let offered = plan.with(|plan| Some(Acceptance::offered(OperationKind::parse(&plan.kind)?, &plan.checks)))?;
    let button = |acceptance: &Acceptance| {
        let acceptance = *acceptance;
        let accept = Callback::new(move |()| {
            let mut request =
                plan.with_untracked(|plan| PlanRequest { kind: plan.kind.clone(), params: plan.params.clone() });
            acceptance.add_to(&mut request.params);
            task.run(move || async move {
                let _ = plan.try_set(rpc::operations::plan(request).await?);
                Ok(())
            });
        });
        view! { <Button label=acceptance.label busy=task.busy on_press=accept/> }.boxed()
    };
    let buttons: Vec<AnyView> = offered.iter().map(button).collect();
    (!buttons.is_empty()).then(|| view! { <div class="form-actions">{buttons}</div> }.boxed())
}

fn plan_changed_note(changes: Vec<String>) -> AnyView {
    text_note(
        Tone::Risk,
        format!(
            "The operation did not start because the plan has changed. {} Review the updated plan.",
            changes.join(" ")
        ),
    )
}

fn approval_fields(reason: RwSignal<String>, task: RequestTask) -> AnyView {
    view! {
        <Note tone=Tone::Info title="Approval required">
            <p>"The two-person rule applies to this cluster. The operation starts when another authorized \
             user approves this plan. The request expires after 24 hours."</p>
        </Note>
        <Field label="Reason" name="reason" value=reason error=task.field_error("reason") hint="Shown to the approver"/>
    }
    .boxed()
}

fn confirm_field(name: &str, confirmation: RwSignal<String>, task: RequestTask) -> AnyView {
    let name = name.to_owned();
    view! {
        <p>"To confirm, type "<strong translate="no">{name}</strong>"."</p>
        <Field label="Name" name="confirm" value=confirmation error=task.field_error("confirm")/>
    }
    .boxed()
}

/// One answer of the summary. It is omitted if it has no items.
fn summary_row(heading: &'static str, items: Vec<AnyView>) -> Option<AnyView> {
    (!items.is_empty()).then(|| {
        view! { <section class="review-row" aria-label=heading><h3 translate="yes">{heading}</h3><ul>{items}</ul></section> }.boxed()
    })
}

fn text_item(text: &str) -> AnyView {
    view! { <li>{message(text)}</li> }.boxed()
}

fn warning_item(text: &str) -> AnyView {
    view! { <li class="check">{badge(Tone::Risk, String::new())}<div class="check-warning">{message(text)}</div></li> }
        .boxed()
}

/// Opens the snapshot of a restore before the outage. A new tab keeps the review open.
fn check_keys_link(plan: &PlanView) -> Option<AnyView> {
    let cluster: ClusterId = plan.params.get("cluster")?.as_str()?.parse().ok()?;
    let snapshot: SnapshotId = plan.params.get("snapshot")?.as_str()?.parse().ok()?;
    let is_offered = plan.kind == OperationKind::RestoreInPlace.name()
        && untrack(|| Session::get().can_in(Some(&cluster), Action::ReadSnapshots));
    let href = routes::snapshot_keys(&snapshot);
    is_offered
        .then(|| view! { <a class=ButtonVariant::Plain.class() href=href target="_blank">"Check keys"</a> }.boxed())
}

pub(crate) fn review_body(plan: &PlanView) -> AnyView {
    let kind = OperationKind::parse(&plan.kind);
    let manual = kind.map(|kind| manual_link(section_for_operation(kind)));
    let merged = checks::merge_warnings(&plan.checks);
    let check_rows = |verdict: Verdict| -> Vec<AnyView> {
        merged
            .iter()
            .filter(|check| check.verdict == verdict)
            .map(|check| checks::check_row(check.clone(), true, kind))
            .collect()
    };

    let warnings = plan.warnings.iter().filter(|text| !plan.notes.contains(text)).map(|text| warning_item(text));
    let mut rows = vec![
        summary_row("Failed checks", check_rows(Verdict::Fail)),
        summary_row("Outcome", plan_summary::outcome(plan).iter().map(|text| text_item(text)).collect()),
        summary_row("Risks", warnings.chain(check_rows(Verdict::Warn)).collect()),
    ];
    // The steps of a refused plan can be incomplete.
    if plan.can_start() {
        rows.push(summary_row("Way back", vec![text_item(&plan_summary::way_back(plan))]));
    }

    // The server's sentences contain keys and prefixes, which a translation would change into other keys.
    let translate = kind.is_some_and(|kind| kind.properties().changes_keys).then_some("no");
    let passed = check_rows(Verdict::Pass);
    let passed_label = format!("{} passed", format::plural(passed.len(), "check"));
    let passed = (!passed.is_empty()).then(|| {
        view! { <details class="review-more"><summary>{passed_label}</summary><ul class="checks" translate=translate>{passed}</ul></details> }.boxed()
    });
    view! {
        <header class="review-head">
            <h2>{plan.title.clone()}</h2>
            <p class="muted">"about "{format::duration(u64::from(plan.expected_seconds) * 1000)}</p>
            {check_keys_link(plan)}
            {manual}
        </header>
        {print_header(cluster_name(plan), plan.digest.clone(), ("Reviewed by", untrack(|| Session::get().name())), None)}
        <div class="panel review-summary" translate=translate>{rows}</div>
        {passed}
        <details class="review-more">
            <summary>{format::plural(plan.steps.len(), "step")}</summary>
            {step_list(plan, None)}
            <p class="muted">"Plan digest: "<code>{format::short_id(&plan.digest)}</code></p>
        </details>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::operations::plan::Check;
    use serde_json::json;

    fn plan(kind: OperationKind, verdict: Verdict) -> PlanView {
        let check = Check {
            name: "quorum".into(),
            subject: String::new(),
            verdict,
            message: String::new(),
            advice: String::new(),
        };
        PlanView { kind: kind.name().into(), params: json!({ "member": "2" }), checks: vec![check], ..sample::plan() }
    }

    #[test]
    fn a_removal_is_safe_only_if_another_member_can_fail_afterwards() {
        let removal = plan(OperationKind::RemoveMember, Verdict::Pass);
        let safe = |voters, healthy| is_safe_removal(&removal, &sample::view("demo", voters, healthy));
        assert_eq!([safe(5, 5), safe(4, 4)], [true, true]);
        assert_eq!([safe(5, 4), safe(3, 3), safe(2, 2)], [false, false, false]);
    }

    #[test]
    fn member_replacement_or_a_quorum_warning_is_not_a_safe_removal() {
        let view = sample::view("demo", 5, 5);
        assert!(!is_safe_removal(&plan(OperationKind::ReplaceMember, Verdict::Pass), &view));
        assert!(!is_safe_removal(&plan(OperationKind::RemoveMember, Verdict::Warn), &view));
    }

    #[test]
    fn a_deletion_or_a_typed_confirmation_makes_a_plan_destructive() {
        let with = |kind, confirm: Option<&str>| {
            is_destructive(&PlanView { confirm: confirm.map(Into::into), ..plan(kind, Verdict::Pass) })
        };
        assert!(with(OperationKind::RestoreInPlace, Some("demo")) && with(OperationKind::CleanUp, None));
        assert!(!with(OperationKind::AddMember, None));
    }
}
