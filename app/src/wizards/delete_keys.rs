//! The wizard of the kind `delete_keys`: which keys go. How many these are, some of their names, and that they are kept first is
//! the plan's to say.

use crate::{
    components::{field::Field, load::load, task::Task},
    data::Boxed,
    pages::{
        keys::{KEY_HINT, typed_prefix},
        page_head,
    },
    wizards::{ask, asked_prefix, cluster_of_path, everything, form_end, plan_of_path, request, stages},
};
use leptos::prelude::*;
use quorate_domain::{
    ClusterId,
    cluster::ClusterView,
    keys::DeleteKeysParams,
    operation::OperationKind,
    plan::{PlanRequest, PlanView},
    problem::FieldError,
};

/// The page.
#[component]
pub(crate) fn DeleteKeys() -> AnyView {
    let (plan, prefix) = (plan_of_path(), asked_prefix());
    view! {
        {page_head("Delete keys by prefix", ().into_any())}
        {load(cluster_of_path(), move |cluster| {
            let task = Task::new();
            stages(plan, "Delete", move || form_view(&cluster, prefix, task, plan))
        })}
    }
    .boxed()
}

fn delete(cluster: ClusterId, prefix: &str) -> Result<PlanRequest, Vec<FieldError>> {
    let prefix = typed_prefix("prefix", prefix).map_err(|problem| problem.fields)?;
    request(OperationKind::DeleteKeys, &DeleteKeysParams { cluster, prefix, revision: None })
}

fn form_view(cluster: &ClusterView, prefix: RwSignal<String>, task: Task, plan: RwSignal<Option<PlanView>>) -> AnyView {
    let id = cluster.id.clone();
    let all = format!("All keys in {} will be deleted. You must type the cluster name to confirm.", cluster.name);
    view! {
        <form
            class="form wizard"
            on:submit=move |event| {
                event.prevent_default();
                ask(task, delete(id.clone(), &prefix.read_untracked()), plan);
            }
        >
            <section class="panel" aria-label="Keys">
                <h2>{format!("Keys in {}", cluster.name)}</h2>
                <p class="muted">
                    "All keys with this prefix will be deleted. /app/ matches only that folder; /app also \
                     matches /apple. The keys are first saved to an encrypted file. Keys written after you \
                     review the plan are not deleted."
                </p>
                <Field label="Prefix" name="prefix" mono=true value=prefix error=task.field("prefix") hint=KEY_HINT/>
                {everything(prefix, all)}
            </section>
            {form_end(task)}
        </form>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_typed_as_they_are_shown_and_what_is_no_key_is_said_at_the_field() {
        let id = ClusterId::from_random([1; 10]);
        let params = |prefix| delete(id.clone(), prefix).expect("parameters").params;
        assert_eq!(params("/a\\x00/")["prefix"], "/a\\x00/");
        assert_eq!(params("")["prefix"], "", "which means all; the plan asks for the name");
        assert_eq!(delete(id.clone(), "/a\\q").expect_err("no key")[0].field, "prefix");
    }
}
