//! Derives timeline events from two consecutive views. Pure functions only.
//!
//! Unknown state produces no events: a member that was never polled is reported neither as lost nor as recovered, and
//! the leader is not reported as lost if no member is reachable.

use super::assemble::{NOT_POLLED, leader, member_name_or_id};
use quorate_domain::MemberId;
use quorate_domain::clusters::{ClusterEventKind, ClusterView, MemberRole, MemberView, Reachability};

/// An event that has not been stored yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEvent {
    pub kind: ClusterEventKind,
    pub text: String,
    /// The member whose availability changed. For a lost or changed leader, the previous leader.
    pub member: Option<String>,
}

/// Returns the events between `previous` and `next`, causes before consequences.
pub fn events_between(previous: &ClusterView, next: &ClusterView) -> Vec<NewEvent> {
    if !has_polled_members(previous) {
        return Vec::new();
    }
    let mut events = Vec::new();
    push_membership_events(previous, next, &mut events);
    push_reachability_events(previous, next, &mut events);
    push_leadership_events(previous, next, &mut events);
    push_quorum_events(previous, next, &mut events);
    push_alarm_events(previous, next, &mut events);
    events
}

/// Whether any member was polled for this view. False right after start-up, and after a restore or quorum recovery
/// replaced the members.
pub(super) fn has_polled_members(view: &ClusterView) -> bool {
    view.members.iter().any(was_polled)
}

/// Whether `next` names a new leader in the term of the previous leader. etcd reports the term of the last applied
/// entry, so a new leader is visible shortly before its term is.
pub(super) fn is_term_lagging(previous: &ClusterView, next: &ClusterView) -> bool {
    let leaders = last_leader(previous).zip(leader(&next.members));
    previous.cluster_id_hex == next.cluster_id_hex
        && leaders.is_some_and(|((old, old_term), (id, term))| term == old_term && old != id)
}

fn push(events: &mut Vec<NewEvent>, kind: ClusterEventKind, text: String) {
    events.push(NewEvent { kind, text, member: None });
}

fn push_for(events: &mut Vec<NewEvent>, member: &str, kind: ClusterEventKind, text: String) {
    events.push(NewEvent { kind, text, member: Some(member.to_owned()) });
}

fn was_polled(member: &MemberView) -> bool {
    !matches!(&member.reachability, Reachability::Unreachable { reason, .. } if reason == NOT_POLLED)
}

fn any_member_reachable(view: &ClusterView) -> bool {
    view.members.iter().any(|m| m.reachability == Reachability::Answering)
}

fn find(view: &ClusterView, id: MemberId) -> Option<&MemberView> {
    view.members.iter().find(|m| m.id == id)
}

fn display_name(member: &MemberView) -> String {
    if member.name.is_empty() { member.id.to_string() } else { member.name.clone() }
}

fn push_membership_events(previous: &ClusterView, next: &ClusterView, events: &mut Vec<NewEvent>) {
    // Before the first member list, the members come from the inventory. Correcting them is not an event.
    if previous.cluster_id_hex.is_none() || previous.cluster_id_hex != next.cluster_id_hex {
        return;
    }
    for member in &next.members {
        let name = display_name(member);
        match find(previous, member.id) {
            None => {
                let role = if member.role == MemberRole::Learner { "learner" } else { "voter" };
                push(events, ClusterEventKind::MemberAdded, format!("{name} was added as a {role}"));
            }
            Some(before) if before.role == MemberRole::Learner && member.role == MemberRole::Voter => {
                push_for(events, &name, ClusterEventKind::MemberPromoted, format!("{name} was promoted to voter"));
            }
            Some(_) => {}
        }
    }
    for removed in previous.members.iter().filter(|m| find(next, m.id).is_none()) {
        let name = display_name(removed);
        push_for(events, &name, ClusterEventKind::MemberRemoved, format!("{name} was removed"));
    }
}

fn push_reachability_events(previous: &ClusterView, next: &ClusterView, events: &mut Vec<NewEvent>) {
    for member in &next.members {
        let Some(before) = find(previous, member.id).filter(|m| was_polled(m)) else { continue };
        let name = display_name(member);
        match (&before.reachability, &member.reachability) {
            (Reachability::Answering, Reachability::Unreachable { reason, .. }) => {
                push_for(events, &name, ClusterEventKind::MemberLost, format!("{name} became unreachable: {reason}"));
            }
            (Reachability::Unreachable { .. }, Reachability::Answering) => {
                let again = if before.last_seen.is_some() { " again" } else { "" };
                push_for(events, &name, ClusterEventKind::MemberBack, format!("{name} is reachable{again}"));
            }
            _ if has_lost_leader(previous, before, next, member) => {
                push_for(
                    events,
                    &name,
                    ClusterEventKind::MemberIsolated,
                    format!("{name} lost contact with the leader"),
                );
            }
            _ if has_lost_leader(next, member, previous, before) => {
                push_for(events, &name, ClusterEventKind::MemberRejoined, format!("{name} follows the leader again"));
            }
            _ => {}
        }
    }
}

/// Whether a member is without a leader in `next`, although the others have kept theirs.
fn has_lost_leader(previous: &ClusterView, before: &MemberView, next: &ClusterView, after: &MemberView) -> bool {
    let leader_of = |member: &MemberView| member.status.as_ref().and_then(|status| status.leader);
    // A member that has not yet heard of a new leader still counts as healthy.
    next.tolerance.healthy < previous.tolerance.healthy
        && next.leader == previous.leader
        && leader_of(before).is_some()
        && leader_of(after).is_none()
}

fn push_leadership_events(previous: &ClusterView, next: &ClusterView, events: &mut Vec<NewEvent>) {
    let Some((id, term)) = leader(&next.members) else {
        if let Some(old) = previous.leader.filter(|_| any_member_reachable(next)) {
            let name = member_name_or_id(&previous.members, old);
            push_for(events, &name, ClusterEventKind::LeaderLost, format!("No leader; the previous leader was {name}"));
        }
        return;
    };
    let was_leaderless = previous.leader.is_none() && any_member_reachable(previous);
    let cluster_id_changed = matches!((&previous.cluster_id_hex, &next.cluster_id_hex), (Some(a), Some(b)) if a != b);
    let last_known = if cluster_id_changed { None } else { last_leader(previous) };
    let is_new_leader = match last_known {
        Some((old, old_term)) => term > old_term || (term == old_term && old != id),
        None => true,
    };
    if was_leaderless || is_new_leader {
        let again = if last_known.is_some_and(|(old, _)| old == id) { " again" } else { "" };
        let name = member_name_or_id(&next.members, id);
        let text = format!("{name} was elected leader{again} (term {term})");
        let member = last_known.map(|(old, _)| member_name_or_id(&previous.members, old));
        events.push(NewEvent { kind: ClusterEventKind::LeaderChanged, text, member });
    }
}

/// Returns the view's leader, or else the newest leader that any member reported before it became unreachable.
fn last_leader(view: &ClusterView) -> Option<(MemberId, u64)> {
    let statuses = view.members.iter().filter_map(|m| m.status.as_ref());
    let newest =
        || statuses.filter_map(|s| s.leader.map(|id| (id, s.raft_term.0))).max_by_key(|&(id, term)| (term, id));
    leader(&view.members).or_else(newest)
}

fn push_quorum_events(previous: &ClusterView, next: &ClusterView, events: &mut Vec<NewEvent>) {
    let tolerance = next.tolerance;
    match (previous.no_quorum_since, next.no_quorum_since) {
        (None, Some(_)) => {
            push(events, ClusterEventKind::QuorumLost, format!("No quorum: {}", next.describe_reachable_voters()));
        }
        (Some(_), None) => {
            push(
                events,
                ClusterEventKind::QuorumBack,
                format!("Quorum restored: {} of {} voters", tolerance.healthy, tolerance.voters),
            );
        }
        _ => {}
    }
}

fn push_alarm_events(previous: &ClusterView, next: &ClusterView, events: &mut Vec<NewEvent>) {
    for raised in next.alarms.iter().filter(|a| !previous.alarms.contains(a)) {
        push(events, ClusterEventKind::AlarmRaised, format!("Alarm: {raised}"));
    }
    for cleared in previous.alarms.iter().filter(|a| !next.alarms.contains(a)) {
        push(events, ClusterEventKind::AlarmCleared, format!("Alarm cleared: {cleared}"));
    }
}

#[cfg(test)]
mod tests;
