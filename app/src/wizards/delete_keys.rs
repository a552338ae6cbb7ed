//! The wizard for `delete_keys`. It asks only for a prefix; the plan shows the key count, sample keys and the backup
//! step.

use crate::components::RequestTask;
use crate::components::forms::Field;
use crate::pages::keys::{KEY_HINT, parse_prefix};
use crate::pages::load_page;
use crate::wizards::{
    empty_prefix_warning, form_or_review, load_cluster, plan_request, plan_signal, prefix_from_query, request_plan,
    wizard_form,
};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::keys::DeleteKeysParams;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::problem::FieldError;

#[component]
pub(crate) fn DeleteKeys() -> AnyView {
    let (plan, prefix) = (plan_signal(), prefix_from_query());
    load_page("Delete keys by prefix", load_cluster(), move |cluster| {
        let task = RequestTask::new();
        form_or_review(plan, "Delete", move || form_view(&cluster, prefix, task, plan))
    })
}

fn delete_request(cluster: ClusterId, prefix: &str) -> Result<PlanRequest, Vec<FieldError>> {
    let prefix = parse_prefix("prefix", prefix).map_err(|problem| problem.fields)?;
    plan_request(OperationKind::DeleteKeys, &DeleteKeysParams { cluster, prefix, revision: None })
}

fn form_view(
    cluster: &ClusterView,
    prefix: RwSignal<String>,
    task: RequestTask,
    plan: RwSignal<Option<PlanView>>,
) -> AnyView {
    let id = cluster.id.clone();
    let warning = format!("All keys in {} will be deleted. You must type the cluster name to confirm.", cluster.name);
    let fields = view! {
        <section class="panel" aria-label="Keys">
            <h2>{format!("Keys in {}", cluster.name)}</h2>
            <p class="muted">
                "All keys with this prefix will be deleted. /app/ matches only that folder; /app also \
                 matches /apple. The keys are first saved to an encrypted file. Keys written after you \
                 review the plan are not deleted."
            </p>
            <Field label="Prefix" name="prefix" verbatim=true mono=true value=prefix error=task.field_error("prefix") hint=KEY_HINT/>
            {empty_prefix_warning(prefix, warning)}
        </section>
    };
    wizard_form(task, fields.into_any(), move || {
        request_plan(task, delete_request(id.clone(), &prefix.read_untracked()), plan)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_escaped_bytes_and_rejects_an_invalid_prefix() {
        let id = ClusterId::from_random([1; 10]);
        let params = |prefix| delete_request(id.clone(), prefix).expect("valid request").params;
        assert_eq!(params("/a\\x00/")["prefix"], "/a\\x00/");
        assert_eq!(params("")["prefix"], "", "an empty prefix is valid and selects all keys");
        assert_eq!(delete_request(id.clone(), "/a\\q").expect_err("invalid escape")[0].field, "prefix");
    }
}
