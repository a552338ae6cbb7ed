//! The dialog of one member: its actions and its details.
//!
//! The quorum verdicts are calculated by `domain::quorum` from the displayed cluster view. Quorum is checked again
//! during planning and when the step runs.

use super::actions::{disabled_button, offer, offer_list};
use super::banner::CurrentOperation;
use super::capabilities::Capabilities;
use super::member_details;
use crate::components::clusters::pending_operation::continue_button;
use crate::components::forms::{ButtonVariant, close_dialog_button, link_button};
use crate::components::layout::{Dialog, dialog_open_signal};
use crate::data::{BoxedView, memo};
use crate::kinds;
use crate::live::ClusterSignal;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::clusters::{CORRUPT, ClusterView, MemberRole, MemberView};
use quorate_domain::operations::OperationKind;

#[derive(Clone, Debug, PartialEq)]
struct MemberAction {
    kind: OperationKind,
    label: &'static str,
    href: String,
    /// What the action does, or the reason why it is not possible.
    description: String,
    possible: bool,
}

/// Returns the actions for `member`, the most likely choice first.
fn actions_for_member(view: &ClusterView, member: &MemberView) -> Vec<MemberAction> {
    use MembershipChange as Change;
    use OperationKind as Kind;
    let (roster, id) = (view.roster(), member.id);
    let mut actions = Vec::new();
    let mut add = |kind: Kind, label, change: Change, description: &str| {
        // With one or two voters, every restart stops writes. The plan asks the user to accept that.
        let accepts_outage =
            matches!(change, Change::Restart(_)) && roster.tolerance().voters <= 2 && roster.tolerance().has_quorum();
        let (possible, description) = match roster.evaluate(&change).refused {
            None => (true, description.to_owned()),
            Some(_) if accepts_outage => (true, format!("{description} Writes stop meanwhile.")),
            Some(reason) => (false, reason),
        };
        let href = match member.host.as_ref().filter(|_| kind.takes_hosts_down()) {
            Some(host) => kinds::change_path(&view.id, kind, host.as_str()),
            None => kinds::path(&view.id, kind, Some(id)),
        };
        actions.push(MemberAction { kind, label, href, description, possible });
    };

    let healthy = roster.members.iter().any(|m| m.id == id && m.healthy);
    if member.role == MemberRole::Learner {
        add(Kind::PromoteMember, "Promote", Change::Promote(id), "Makes this learner a voter.");
    } else if !healthy || member.has_alarm(CORRUPT) {
        add(Kind::ReplaceMember, "Replace", Change::Remove(id), "Removes this member and adds a new one.");
    } else if view.leader != Some(id) {
        add(Kind::MoveLeader, "Transfer leadership", Change::MoveLeader(id), "Makes this member the leader.");
    }
    add(Kind::RollingRestart, "Restart", Change::Restart(id), "Restarts etcd and waits until it has caught up.");
    add(Kind::UpdateMemberUrls, "Change member URLs", Change::Restart(id), "Restarts etcd with new addresses.");
    if member.host.is_some() && member.verdict.maintenance.is_none() {
        add(Kind::RebootHosts, "Reboot host", Change::Restart(id), "Reboots the host and waits for the member.");
        add(
            Kind::MaintainHost,
            "Begin maintenance",
            Change::Restart(id),
            "Locks the host so that you can take it down.",
        );
    }
    add(Kind::RemoveMember, "Remove", Change::Remove(id), "Takes the member out of the cluster. Its data is kept.");
    actions
}

/// `selected` is the ID of the member whose dialog is open.
pub(super) fn dialog(view: ClusterSignal, selected: RwSignal<Option<String>>, may_change: bool) -> AnyView {
    let (open, capabilities, session) = (dialog_open_signal(selected), Capabilities::get(), Session::get());
    let cluster = view.clone();
    let member = memo(move || {
        let id = selected.get()?;
        cluster.with(|view| view.members.iter().find(|member| member.id.to_string() == id).cloned())
    });
    let actions = memo(move || {
        let Some(member) = member.get() else { return Vec::new() };
        let (id, mut actions) = view.with(|view| (view.id.clone(), actions_for_member(view, &member)));
        for action in &mut actions {
            let permission = action.kind.permission();
            let denial = (!session.can_in(Some(&id), permission))
                .then(|| format!("Requires the {} role.", permission.min_role()));
            if let Some(reason) = denial.or_else(|| capabilities.refusal(action.kind)) {
                (action.description, action.possible) = (reason, false);
            }
        }
        actions
    });

    let operation = expect_context::<CurrentOperation>().0;
    let lock = memo(move || {
        let host = member.get()?.verdict.maintenance?.host;
        operation.get().filter(|pending| pending.button.is_some() && pending.summary.maintained_host == Some(host))
    });
    let end_maintenance = move || {
        let button = continue_button(&lock.get()?, ButtonVariant::Primary);
        Some(offer(button, "Waits for the member to catch up, and releases the lock.".to_owned()))
    };
    let list =
        move || offer_list(vec![view! { {move || end_maintenance()}{move || action_rows(&actions.get())} }.into_any()]);

    let title = Signal::derive(move || match member.get().filter(|member| !member.name.is_empty()) {
        Some(member) => format!("{} {}", if may_change { "Actions for" } else { "Details of" }, member.name),
        None => "Member".to_owned(),
    });
    view! {
        <Dialog open=open title=title>
            {may_change.then(list)}
            {member_details::facts(member)}
            <div class="form-actions">{close_dialog_button("Close", open)}</div>
        </Dialog>
    }
    .boxed()
}

/// Neighbouring actions that are refused for the same reason share a row.
fn action_rows(actions: &[MemberAction]) -> Vec<AnyView> {
    let button = |action: &MemberAction| match action.possible {
        true => link_button(ButtonVariant::Plain, action.href.clone(), action.label),
        false => disabled_button(action.label),
    };
    let row = |group: &[MemberAction]| {
        let buttons: Vec<AnyView> = group.iter().map(button).collect();
        offer(view! { <div class="offer-buttons">{buttons}</div> }.boxed(), group[0].description.clone())
    };
    actions.chunk_by(|a, b| a.description == b.description).map(row).collect()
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
    }

    #[test]
    fn restart_of_a_needed_voter_in_a_small_cluster_is_offered_with_its_outage() {
        for (voters, stops_writes) in [(1, true), (2, true), (3, false)] {
            let view = sample::view("demo", voters, voters);
            let restart = actions_for_member(&view, &view.members[0]).remove(0);
            assert_eq!((restart.possible, restart.description.contains("Writes stop")), (true, stops_writes));
        }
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
