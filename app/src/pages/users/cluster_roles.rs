//! Roles of a user in single clusters: one choice a cluster. Invariant: what is saved is every choice that is shown, and they are
//! read anew each time the dialog opens. What roles mean is decided in `domain::access`.

use crate::{
    components::{
        button::{Button, Look},
        dialog::Dialog,
        field::Select,
        problem::ProblemBox,
        task::Task,
        toast::Toasts,
    },
    data::Boxed,
    rpc,
};
use leptos::{ev, prelude::*};
use quorate_domain::{ClusterId, ClusterRole, RoleIn, users::UserSummary};

const WHAT_THEY_DO: &str = "A cluster role overrides the user's console role in that cluster. “No access” hides the cluster from lists, \
 events and host pages. Saving ends all of the user's sessions.";

/// The dialog of the chosen user.
pub(super) fn dialog(chosen: RwSignal<Option<UserSummary>>, open: RwSignal<bool>, again: Callback<()>) -> AnyView {
    let title = Signal::derive(move || {
        chosen.with(|user| user.as_ref().map_or(String::new(), |user| format!("Cluster roles for {}", user.name)))
    });
    view! {
        <Dialog open=open title=title>
            {move || chosen.get().map(|user| content(user, open, again))}
        </Dialog>
    }
    .boxed()
}

fn content(user: UserSummary, open: RwSignal<bool>, again: Callback<()>) -> AnyView {
    let clusters = RwSignal::new(None::<Vec<(ClusterId, String)>>);
    let reading = Task::new();
    reading.run(move || async move {
        let all = rpc::clusters::fleet().await?;
        let _ = clusters.try_set(Some(all.into_iter().map(|view| (view.id, view.name)).collect()));
        Ok(())
    });
    let user = StoredValue::new(user);
    view! {
        <p>{WHAT_THEY_DO}</p>
        <p class="muted" role="status">{move || reading.busy.get().then_some("Loading…")}</p>
        <ProblemBox problem=reading.problem/>
        {move || clusters.get().map(|clusters| user.with_value(|user| form(user, &clusters, open, again)))}
    }
    .into_any()
}

/// All clusters with the role set apart for each, if any: those of the console, then those that it has no more.
fn choices(roles: &[RoleIn], clusters: &[(ClusterId, String)]) -> Vec<(ClusterId, String, Option<ClusterRole>)> {
    let role = |id: &ClusterId| roles.iter().find(|of| of.cluster == *id).map(|of| of.role);
    let known = clusters.iter().map(|(id, name)| (id.clone(), name.clone(), role(id)));
    let gone = roles.iter().filter(|of| clusters.iter().all(|(id, _)| *id != of.cluster));
    known.chain(gone.map(|of| (of.cluster.clone(), of.cluster.to_string(), Some(of.role)))).collect()
}

fn options(user: &UserSummary) -> Vec<(String, String)> {
    let words = |role: ClusterRole| if role == ClusterRole::None { "No access".to_owned() } else { role.to_string() };
    let mut options = vec![(String::new(), format!("Console role ({})", user.role))];
    options.extend(ClusterRole::ALL.into_iter().map(|role| (role.to_string(), words(role))));
    options
}

fn form(user: &UserSummary, clusters: &[(ClusterId, String)], open: RwSignal<bool>, again: Callback<()>) -> AnyView {
    let (task, toasts) = (Task::new(), Toasts::get());
    let lines: Vec<(ClusterId, String, RwSignal<String>)> = choices(&user.clusters, clusters)
        .into_iter()
        .map(|(id, name, role)| (id, name, RwSignal::new(role.map_or(String::new(), |role| role.to_string()))))
        .collect();
    let selects = lines
        .iter()
        .map(|(id, name, value)| {
            view! { <Select label=name.clone() name=format!("role-{id}") value=*value options=options(user)/> }
                .into_any()
        })
        .collect_view();
    let none = lines.is_empty();
    let (lines, id) = (StoredValue::new(lines), StoredValue::new(user.id.clone()));
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        task.run(move || async move {
            let chosen = |(cluster, _, role): &(ClusterId, String, RwSignal<String>)| {
                let role = role.get_untracked().parse().ok()?;
                Some(RoleIn { cluster: cluster.clone(), role })
            };
            let roles = lines.with_value(|lines| lines.iter().filter_map(chosen).collect());
            rpc::users::set_cluster_roles(id.get_value(), roles).await?;
            toasts.say("Roles changed. The user's sessions ended.");
            let _ = open.try_set(false);
            again.try_run(());
            Ok(())
        });
    };
    let cancel = Callback::new(move |()| open.set(false));
    view! {
        <form class="form" on:submit=submit>
            {none.then(|| view! { <p class="muted">"No clusters yet."</p> })}
            {selects}
            <ProblemBox problem=task.problem/>
            <div class="form-actions">
                <Button label="Save roles" look=Look::Primary submit=true busy=task.busy disabled=none/>
                <Button label="Cancel" on_press=cancel/>
            </div>
        </form>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_in_a_cluster_that_is_gone_stays_a_line() {
        let cluster = |n: u8| ClusterId::from_random([n; 10]);
        let roles = [
            RoleIn { cluster: cluster(1), role: ClusterRole::None },
            RoleIn { cluster: cluster(9), role: ClusterRole::Admin },
        ];
        let lines = choices(&roles, &[(cluster(1), "lab".into()), (cluster(2), "prod".into())]);
        assert_eq!(
            lines,
            [
                (cluster(1), "lab".into(), Some(ClusterRole::None)),
                (cluster(2), "prod".into(), None),
                (cluster(9), cluster(9).to_string(), Some(ClusterRole::Admin)),
            ]
        );
    }
}
