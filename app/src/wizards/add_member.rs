//! The wizard of the kind `add_member`: which hosts join, and how.

use crate::{
    components::{
        field::CheckBox,
        host_choice::{HostChoice, left_behind},
        load::load,
        task::Task,
    },
    data::{Boxed, memo},
    format,
    pages::page_head,
    wizards::{SourceFields, ask, asked, cluster_and_hosts, form_end, request, stages, trimmed},
};
use leptos::prelude::*;
use quorate_domain::{
    cluster::{ClusterView, MemberRole},
    host::HostSummary,
    install::InstallMember,
    membership::AddMemberParams,
    operation::OperationKind,
    plan::PlanView,
    quorum::{Tolerance, quorum},
};

/// The page.
#[component]
pub(crate) fn AddMember() -> AnyView {
    let host = asked("host");
    view! {
        {page_head("Add members", ().into_any())}
        {load(cluster_and_hosts(), move |(view, hosts)| wizard(&view, hosts, &host))}
    }
    .boxed()
}

/// What was typed.
#[derive(Clone, Copy)]
struct Form {
    params: StoredValue<AddMemberParams>,
    voters: usize,
    choice: HostChoice,
    source: SourceFields,
    learner: RwSignal<bool>,
    restart: RwSignal<bool>,
    task: Task,
}

/// `wanted` is the host ID in the link, if any. That host is selected and its plan is requested immediately.
fn wizard(view: &ClusterView, hosts: Vec<HostSummary>, wanted: &str) -> AnyView {
    let (plan, task) = (RwSignal::new(None), Task::new());
    let freed = left_behind(view, &hosts);
    let selected = hosts.iter().find(|host| host.id.as_str() == wanted).map(|host| InstallMember {
        host: host.id.clone(),
        name: host.name.clone(),
        address: String::new(),
    });
    let form = Form {
        params: StoredValue::new(AddMemberParams::new(view.id.clone(), [])),
        voters: view.members.iter().filter(|m| m.role == MemberRole::Voter).count(),
        choice: HostChoice::new(hosts, task, usize::MAX, freed),
        source: SourceFields::for_new_members(),
        learner: RwSignal::new(false),
        restart: RwSignal::new(false),
        task,
    };
    if let Some(member) = selected {
        form.choice.members.set(vec![member]);
        Effect::new(move |_| {
            ask(task, request(OperationKind::AddMember, &form.params()), plan);
        });
    }
    let name = view.name.clone();
    stages(plan, "Add", move || form_view(form, plan, &name))
}

impl Form {
    fn params(self) -> AddMemberParams {
        AddMemberParams {
            members: self.choice.members.with_untracked(|m| m.iter().map(trimmed).collect()),
            source: self.source.source(),
            download_url: self.source.download_url(),
            leave_as_learner: self.learner.get_untracked(),
            restart_others: self.restart.get_untracked(),
            ..self.params.get_value()
        }
    }
}

/// What the votes will be with `new` more: "5 voters after this change: 3 needed for a quorum, can lose 2."
fn votes(voters: usize, new: usize, learners: bool) -> String {
    let has = format::plural(voters, "voter");
    match (new, learners) {
        (0, _) => format!("Currently {has}, can lose {}.", Tolerance::of(voters, voters).can_lose()),
        (_, true) => format!("Still {has}: learners do not vote."),
        (n, false) => {
            let all = voters + n;
            let lose = Tolerance::of(all, all).can_lose();
            let even =
                if all.is_multiple_of(2) { " An even number of voters does not improve fault tolerance." } else { "" };
            format!("{all} voters after this change: {} needed for a quorum, can lose {lose}.{even}", quorum(all))
        }
    }
}

fn form_view(form: Form, plan: RwSignal<Option<PlanView>>, cluster: &str) -> AnyView {
    let t = form.task;
    let words = memo(move || votes(form.voters, form.choice.members.with(Vec::len), form.learner.get()));
    let legend = format!("Hosts to add to {cluster}");
    view! {
        <form
            class="form wizard"
            on:submit=move |event| {
                event.prevent_default();
                ask(t, request(OperationKind::AddMember, &form.params()), plan);
            }
        >
            <section class="panel" aria-label="Hosts">
                <h2>{legend}</h2>
                {form.choice.view("New members")}
                <p class="muted" role="status">{move || words.get()}</p>
            </section>
            <section class="panel" aria-label="Options">
                <h2>"Options"</h2>
                <p class="muted">"Each new member copies the version, settings and layout of an existing member. It joins as a learner and is \
                 promoted when it has caught up."</p>
                {form.source.view(t)}
                <CheckBox label="Leave as learner" name="learner" value=form.learner/>
                <CheckBox label="Restart the other members afterwards, one at a time" name="restart" value=form.restart/>
            </section>
            {form_end(t)}
        </form>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_votes_to_come_are_said_before_anything_is_planned() {
        assert_eq!(votes(3, 0, false), "Currently 3 voters, can lose 1.");
        assert_eq!(votes(1, 0, false), "Currently 1 voter, can lose 0.");
        assert_eq!(votes(3, 2, false), "5 voters after this change: 3 needed for a quorum, can lose 2.");
        assert!(votes(3, 1, false).contains("3 needed for a quorum, can lose 1. An even number"));
        assert!(votes(3, 1, true).contains("do not vote"));
    }
}
