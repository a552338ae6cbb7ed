//! The plan review page for operation kinds whose parameters all come from the URL path.

use crate::components::RequestTask;
use crate::components::forms::{Button, CheckBox, Field, prevent_default};
use crate::data::{BoxedView, memo};
use crate::kinds::{self, EntryPoint};
use crate::navigate::Navigator;
use crate::pages::{not_found_error, path_id, path_param};
use crate::wizards::{plan_signal, request_plan, review_page, update_plan};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::plan::{PlanRequest, PlanView, Verdict};
use serde_json::json;

#[component]
pub(crate) fn ChangeMember() -> AnyView {
    let (id, kind, member) = (path_id(), path_param("kind"), path_param("member"));
    let plan = plan_signal();
    let kind = OperationKind::parse(&kind.get_untracked());
    // A link that fixes a detected cluster problem passes all of the operation's parameters in the query string.
    let params: Option<serde_json::Value> = serde_json::from_str(&super::query_param("params")).ok();
    let (kind, label) = match kind.map(|kind| (kind, kinds::entry_point(kind).0)) {
        Some((kind, EntryPoint::Review(label))) => (kind, label),
        Some((kind @ OperationKind::ReplaceMember, _)) if params.is_some() => (kind, "Replace"),
        Some((kind @ OperationKind::RestoreInPlace, _)) if params.is_some() => (kind, "Restore"),
        Some((kind @ OperationKind::EditSettings, _)) if params.is_some() => (kind, "Change"),
        Some((kind @ OperationKind::UpgradeCluster, _)) if params.is_some() => (kind, "Upgrade"),
        _ => return crate::components::display::problem_page(&not_found_error("page").0),
    };
    let task = RequestTask::new();
    let mut request = request_from_path(kind, &id.get_untracked(), &member.get_untracked());
    if let Some(params) = params.filter(|params| params["cluster"] == request.params["cluster"]) {
        request.params = params;
    }
    let restores_objects = crate::kinds::restores_objects(&request.params);
    let labels = if restores_objects { ("Restore Kubernetes objects", "Restore") } else { (kind.label(), label) };
    let options = match kind {
        OperationKind::RenewCertificates => Some(certificate_form(task, request.clone(), plan)),
        OperationKind::UpgradeCluster => id.get_untracked().parse().ok().map(|id| upgrade_form_link(&id)),
        _ if kind.takes_hosts_down() => Some(reboot_options_form(task, request.clone(), plan)),
        _ => None,
    };
    Effect::new(move |_| request_plan(task, Ok(request.clone()), plan));
    let navigator = Navigator::get();
    let section = if kind == OperationKind::FinishRemoval { "hosts" } else { "clusters" };
    let back = Callback::new(move |()| navigator.go(format!("/{section}/{}", id.get_untracked())));
    review_page(labels, (task, plan), "Checking the cluster and its hosts…", back, options)
}

/// The download source may lack the proposed release.
fn upgrade_form_link(id: &ClusterId) -> AnyView {
    let href = kinds::path(id, OperationKind::UpgradeCluster, None);
    view! { <p><a href=href>"Choose another version or source"</a></p> }.boxed()
}

/// Plans a certificate renewal again with another lifetime or other names.
fn certificate_form(task: RequestTask, request: PlanRequest, plan: RwSignal<Option<PlanView>>) -> AnyView {
    let [days, added, removed] = [(); 3].map(|()| RwSignal::new(String::new()));
    let submit = move || {
        let (mut request, text) = (request.clone(), days.get_untracked());
        if !text.trim().is_empty() {
            // The planner refuses 0 with a message that states the valid range.
            request.params["lifetime_days"] = json!(crate::format::parse_number::<u32>(&text).unwrap_or(0));
        }
        for (field, names) in [("add_names", added), ("remove_names", removed)] {
            request.params[field] = names.get_untracked().replace(',', " ").split_whitespace().collect();
        }
        update_plan(task, request, plan);
    };

    // Leaving a changed field updates the plan, so that Renew never runs a plan without that change.
    let update = submit.clone();
    view! {
        <form class="form plan-options" on:submit=prevent_default(submit) on:change=move |_| update()>
            <Field label="Lifetime in days" name="lifetime_days" value=days error=task.field_error("lifetime_days") placeholder="365" hint="Automatic renewals, CA rotations and address changes keep this lifetime."/>
            <Field label="Names to add" name="add_names" mono=true value=added error=task.field_error("add_names") hint="DNS names or addresses, such as a load balancer's."/>
            <Field label="Names to remove" name="remove_names" mono=true value=removed error=task.field_error("remove_names")/>
            <div class="form-actions"><Button label="Update the plan" submit=true busy=task.busy/></div>
        </form>
    }
    .boxed()
}

/// Offers the time limit, and the risks that the plan reports.
fn reboot_options_form(task: RequestTask, request: PlanRequest, plan: RwSignal<Option<PlanView>>) -> AnyView {
    let minutes = RwSignal::new(String::new());
    let risks = RebootRisk::ALL.map(|risk| (risk, RwSignal::new(false)));
    let submit = move || {
        let (mut request, text) = (request.clone(), minutes.get_untracked());
        if !text.trim().is_empty() {
            request.params["wait_minutes"] = json!(crate::format::parse_number::<u32>(&text).unwrap_or(0));
        }
        request.params["accept"] =
            risks.iter().filter(|(_, accepted)| accepted.get_untracked()).map(|(risk, _)| risk.name()).collect();
        update_plan(task, request, plan);
    };

    let is_offered = move |(risk, accepted): &(RebootRisk, RwSignal<bool>)| {
        let is_reported = plan.with(|plan| {
            plan.iter()
                .flat_map(|plan| &plan.checks)
                .any(|check| check.is(risk.check_kind()) && check.verdict != Verdict::Pass)
        });
        is_reported || accepted.get_untracked()
    };
    let choice = |(risk, accepted): (RebootRisk, RwSignal<bool>)| {
        view! { <CheckBox label=risk.label() name=risk.name() value=accepted/> }.boxed()
    };
    let has_risks = memo(move || risks.iter().any(is_offered));
    view! {
        <details class="review-more" open=move || has_risks.get() || task.problem.with(Option::is_some)>
            <summary>"Options"</summary>
            <form class="form plan-options" on:submit=prevent_default(submit)>
                {move || has_risks.get().then(|| view! { <p>"If you cannot fix a failed check below, accept its risk and update the plan."</p> })}
                {move || risks.into_iter().filter(is_offered).map(choice).collect_view()}
                <Field label="Minutes to wait for a host" name="wait_minutes" value=minutes error=task.field_error("wait_minutes") placeholder="30"/>
                <div class="form-actions"><Button label="Update the plan" submit=true busy=task.busy/></div>
            </form>
        </details>
    }
    .boxed()
}

/// Builds the plan request from the URL path. `member` is a member ID, or `all` if no member is specified.
///
/// For some operation kinds, `member` is another parameter: a task ID for `finish_removal`, a token for
/// `return_from_restore`, the number of revisions to keep for `compact`, and `on` or `off` for `set_authentication`.
/// It is a host ID for the kinds that take hosts down.
fn request_from_path(kind: OperationKind, cluster: &str, member: &str) -> PlanRequest {
    let params = match (kind, member) {
        (OperationKind::FinishRemoval, task) => json!({ "task": task }),
        (OperationKind::SetAuthentication, state) => json!({ "cluster": cluster, "enabled": state != "off" }),
        (_, "all") => json!({ "cluster": cluster }),
        (OperationKind::MaintainHost, host) => json!({ "cluster": cluster, "host": host }),
        (OperationKind::RebootHosts, host) => json!({ "cluster": cluster, "hosts": [host] }),
        (OperationKind::ReturnFromRestore, token) => json!({ "cluster": cluster, "restored": token }),
        (OperationKind::Compact, keep) => json!({ "cluster": cluster, "keep_revisions": keep }),
        (OperationKind::RollingRestart | OperationKind::Defragment, id) => {
            json!({ "cluster": cluster, "members": [id] })
        }
        (_, id) => json!({ "cluster": cluster, "member": id }),
    };
    PlanRequest { kind: kind.name().into(), params }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_path_is_converted_to_the_request_parameters_for_the_operation_kind() {
        let params = |kind, member| request_from_path(kind, "c-1", member).params;
        assert_eq!(params(OperationKind::RemoveMember, "ab"), json!({"cluster": "c-1", "member": "ab"}));
        assert_eq!(params(OperationKind::RollingRestart, "ab"), json!({"cluster": "c-1", "members": ["ab"]}));
        assert_eq!(params(OperationKind::RollingRestart, "all"), json!({"cluster": "c-1"}));
        assert_eq!(params(OperationKind::ReturnFromRestore, "t-1"), json!({"cluster": "c-1", "restored": "t-1"}));
        assert_eq!(
            params(OperationKind::FinishRemoval, "ht-a"),
            json!({"task": "ht-a"}),
            "a host task has no cluster parameter"
        );
    }
}
