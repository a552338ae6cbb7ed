//! The dialog of actions for one member, with each action's effect on quorum.
//!
//! The quorum verdicts are calculated by `domain::quorum` from the displayed cluster view. Quorum is checked again
//! during planning and when the step runs.

use super::capabilities::Capabilities;
use crate::components::display::Icon;
use crate::components::forms::ButtonVariant;
use crate::components::layout::Dialog;
use crate::data::{BoxedView, memo};
use crate::kinds;
use crate::live::ClusterSignal;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::HostId;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::clusters::{CORRUPT, ClusterView, MemberRole, MemberView};
use quorate_domain::operations::OperationKind;
use quorate_domain::{Action, ClusterId, MemberId};

#[derive(Clone, Debug, PartialEq)]
struct MemberAction {
    kind: OperationKind,
    label: &'static str,
    /// The effect on quorum, or the reason why the action is not possible.
    description: String,
    possible: bool,
    permission: Action,
}

/// Returns the actions for `member`, the most likely choice first.
fn actions_for_member(view: &ClusterView, member: &MemberView) -> Vec<MemberAction> {
    let roster = view.roster();
    let action = |kind, label, change: MembershipChange, permission| {
        let verdict = roster.evaluate(&change);
        let possible = verdict.refused.is_none();
        let restart = matches!(change, MembershipChange::Restart(_));
        let description = if restart { verdict.restart_summary() } else { verdict.summary() };
        MemberAction { kind, label, description: verdict.refused.unwrap_or(description), possible, permission }
    };
    let dangerous = Action::RunDangerous;
    let mut actions = Vec::new();
    let healthy = roster.members.iter().any(|m| m.id == member.id && m.healthy);
    let corrupt = member.has_alarm(CORRUPT);
    if member.role == MemberRole::Learner {
        actions.push(action(
            OperationKind::PromoteMember,
            "Promote",
            MembershipChange::Promote(member.id),
            Action::RunGuarded,
        ));
    } else if !healthy || corrupt {
        let replace = action(OperationKind::ReplaceMember, "Replace", MembershipChange::Remove(member.id), dangerous);
        actions.push(replace);
    } else if view.leader != Some(member.id) {
        actions.push(action(
            OperationKind::MoveLeader,
            "Transfer leadership",
            MembershipChange::MoveLeader(member.id),
            Action::RunGuarded,
        ));
    }
    let mut restarts =
        vec![(OperationKind::RollingRestart, "Restart"), (OperationKind::UpdateMemberUrls, "Change member URLs")];
    if member.host.is_some() {
        restarts
            .extend([(OperationKind::RebootHosts, "Reboot host"), (OperationKind::MaintainHost, "Begin maintenance")]);
    }
    for (kind, label) in restarts {
        // etcd reads its URLs only at startup, so changing them needs a restart.
        let mut restart = action(kind, label, MembershipChange::Restart(member.id), kind.permission());
        if !restart.possible && roster.tolerance().voters <= 2 && roster.tolerance().has_quorum() {
            restart.possible = true;
            restart.description =
                "Writes stop during the restart: with one or two voters, quorum needs every voter".into();
        }
        actions.push(restart);
    }
    actions.push(action(OperationKind::RemoveMember, "Remove", MembershipChange::Remove(member.id), dangerous));
    actions
}

/// The ID of the member whose dialog is open, or `None` if the dialog is closed.
pub(super) type SelectedMember = RwSignal<Option<String>>;

pub(super) fn dialog(view: ClusterSignal, selected: SelectedMember) -> AnyView {
    let open = RwSignal::new(false);
    Effect::new(move |_| {
        if selected.with(Option::is_some) {
            open.set(true);
        }
    });
    Effect::new(move |_| {
        if !open.get() {
            selected.set(None);
        }
    });
    let capabilities = Capabilities::get();
    let apply_capabilities = move |action: MemberAction| match capabilities.refusal(action.kind) {
        Some(description) => MemberAction { description, possible: false, ..action },
        None => action,
    };
    let content = memo(move || {
        let id = selected.get()?;
        view.with(|v| {
            let member = v.members.iter().find(|m| m.id.to_string() == id)?;
            Some((
                v.id.clone(),
                (member.id, member.host.clone()),
                member.name.clone(),
                actions_for_member(v, member).into_iter().map(apply_capabilities).collect::<Vec<_>>(),
            ))
        })
    });
    let title =
        Signal::derive(move || content.with(|s| s.as_ref().map_or(String::new(), |s| format!("Actions for {}", s.2))));
    view! {
        <Dialog open=open title=title>
            {move || content.get().map(|(cluster, member, _, actions)| action_list(&cluster, member, actions))}
        </Dialog>
    }
    .boxed()
}

fn action_list(cluster: &ClusterId, (member, host): (MemberId, Option<HostId>), actions: Vec<MemberAction>) -> AnyView {
    let session = Session::get();
    let lines = actions
        .into_iter()
        .filter(|action| session.can_in(Some(cluster), action.permission))
        .map(|action| {
            let button = if action.possible {
                let href = match host.as_ref().filter(|_| action.kind.takes_hosts_down()) {
                    Some(host) => kinds::change_path(cluster, action.kind, host.as_str()),
                    None => kinds::path(cluster, action.kind, Some(member)),
                };
                view! { <a class=ButtonVariant::Plain.class() href=href>{action.label}</a> }.boxed()
            } else {
                view! { <span class="offer-not">{Icon::Quiet.view()}{action.label}</span> }.boxed()
            };
            view! { <li>{button}<p class="muted">{action.description}</p></li> }.boxed()
        })
        .collect_view();
    view! { <ul class="offers">{lines}</ul> }.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn action_kinds(view: &ClusterView, i: usize) -> Vec<(OperationKind, bool)> {
        actions_for_member(view, &view.members[i]).into_iter().map(|o| (o.kind, o.possible)).collect()
    }

    #[test]
    fn member_actions_depend_on_leadership_and_health_and_are_disabled_if_quorum_would_be_lost() {
        let view = sample::view("demo", 3, 2);
        let expected = |role_specific: &[(OperationKind, bool)], others_possible: bool| {
            let common = [OperationKind::RollingRestart, OperationKind::UpdateMemberUrls, OperationKind::RemoveMember]
                .map(|kind| (kind, others_possible));
            [role_specific, &common].concat()
        };
        // With one of three members down, quorum needs both remaining members.
        assert_eq!(action_kinds(&view, 0), expected(&[], false));
        assert_eq!(action_kinds(&view, 1), expected(&[(OperationKind::MoveLeader, true)], false));
        assert_eq!(action_kinds(&view, 2), expected(&[(OperationKind::ReplaceMember, true)], true));
        let healthy = sample::view("demo", 3, 3);
        assert_eq!(action_kinds(&healthy, 0), expected(&[], true));
        let verdict = healthy.roster().evaluate(&MembershipChange::Remove(healthy.members[0].id));
        assert_eq!(actions_for_member(&healthy, &healthy.members[0])[2].description, verdict.summary());
    }

    #[test]
    fn running_member_with_corrupt_data_can_be_replaced() {
        let mut view = sample::view("demo", 3, 3);
        let alarm = format!("memberID:{} alarm:CORRUPT", view.members[2].id.0);
        view.members
            .iter_mut()
            .flat_map(|member| &mut member.status)
            .for_each(|status| status.errors.push(alarm.clone()));
        assert_eq!(
            (action_kinds(&view, 2)[0], action_kinds(&view, 1)[0]),
            ((OperationKind::ReplaceMember, true), (OperationKind::MoveLeader, true))
        );
    }

    #[test]
    fn learner_can_be_promoted() {
        let mut view = sample::view("demo", 3, 3);
        view.members[2].role = MemberRole::Learner;
        assert_eq!(action_kinds(&view, 2)[0], (OperationKind::PromoteMember, true));
    }
}
