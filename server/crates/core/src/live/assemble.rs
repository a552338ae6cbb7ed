//! Builds a cluster view from the members' status responses. Pure functions only.
//!
//! Every known member is in the view. An unreachable member keeps its last status and the time it became unreachable.
//! The leader is determined from all responding voters, never from one member's claim alone.

use quorate_domain::clusters::fleet::ClusterNotes;
use quorate_domain::clusters::quorum::{Tolerance, quorum};
use quorate_domain::clusters::{
    ClusterMemberRecord, ClusterRecord, ClusterView, HealthReason, MemberRole, MemberStatus, MemberView, Reachability,
    UnitState,
};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, HostId, MemberId, OperationId, Timestamp};
use quorate_etcd::{ListedMember, StatusReply, alarms, bootstrap_member_id};
use std::collections::{BTreeMap, BTreeSet};

/// The unreachability reason of a member that has not been polled yet, and whose health is therefore unknown.
pub use quorate_domain::clusters::NOT_POLLED;

/// How long responding voters without a leader count as holding an election. After that, they count as partitioned.
const ELECTION_GRACE_MILLIS: i64 = 5_000;

/// How long responding voters may still report no leader, or the old leader, after an election. Voters outside the
/// electing majority learn of the new leader from its first heartbeat, or later if their disk is slow.
const NEW_LEADER_GRACE_MILLIS: i64 = 3_000;

/// The current leader, the start of its leadership, and its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub id: MemberId,
    /// The time of the first view with this leader.
    pub since: Timestamp,
    /// `None` for the first leader that was seen.
    pub previous_leader: Option<MemberId>,
}

impl Leadership {
    /// Returns the leadership after a view taken at `at`. A view without a leader leaves it unchanged. `interrupted`
    /// means that the previous view had no leader.
    pub fn updated(
        leadership: Option<Self>,
        leader: Option<MemberId>,
        interrupted: bool,
        at: Timestamp,
    ) -> Option<Self> {
        match (leadership, leader) {
            (Some(leadership), Some(id)) if leadership.id == id && !interrupted => Some(leadership),
            (leadership, Some(id)) => Some(Self { id, since: at, previous_leader: leadership.map(|l| l.id) }),
            (leadership, None) => leadership,
        }
    }

    /// Whether `member` may not have learned of this leader yet. Excludes a replaced leader, which is probably
    /// partitioned.
    fn may_be_unknown_to(&self, member: MemberId, at: Timestamp) -> bool {
        at.0 - self.since.0 < NEW_LEADER_GRACE_MILLIS
            && self.previous_leader.is_some_and(|previous| previous == self.id || previous != member)
    }
}

/// A member's configuration, from the inventory or from the member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownMember {
    pub id: MemberId,
    /// Empty until the member starts for the first time.
    pub name: String,
    pub role: MemberRole,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// The member's host, if the inventory has one.
    pub host: Option<HostId>,
}

impl KnownMember {
    /// Builds a member from the inventory, before the cluster is first polled. The ID is the one that etcd assigns at
    /// bootstrap.
    pub fn from_record(member: &ClusterMemberRecord, token: &str) -> Self {
        Self {
            id: bootstrap_member_id(std::slice::from_ref(&member.peer_url), token),
            name: member.name.clone(),
            role: MemberRole::Voter,
            peer_urls: vec![member.peer_url.clone()],
            client_urls: vec![member.client_url.clone()],
            host: member.host.clone(),
        }
    }

    /// Builds a member from etcd's member list. The host comes from the inventory entry with the same peer URL, or else
    /// the same name.
    pub fn from_member_list(member: &ListedMember, record: &ClusterRecord) -> Self {
        let by_url = record.members.iter().find(|m| member.peer_urls.contains(&m.peer_url));
        let recorded = by_url.or_else(|| record.members.iter().find(|m| m.name == member.name));
        Self {
            id: member.id,
            // A member that has never started has no name yet, so show the name from the inventory.
            name: match recorded {
                Some(m) if member.name.is_empty() => m.name.clone(),
                _ => member.name.clone(),
            },
            role: if member.is_learner { MemberRole::Learner } else { MemberRole::Voter },
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            host: recorded.and_then(|m| m.host.clone()),
        }
    }
}

/// The result of one status request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusProbe {
    pub sent_at: Timestamp,
    /// When the response arrived or the request timed out.
    pub finished_at: Timestamp,
    pub outcome: Result<StatusReply, String>,
}

/// A member with its latest status probe.
#[derive(Clone, Debug)]
pub struct PolledMember {
    pub config: KnownMember,
    /// `None` if no probe has finished since the previous view, whose state is then reused.
    pub probe: Option<StatusProbe>,
}

/// All inputs of a view, except the previous view.
#[derive(Clone, Debug)]
pub struct ViewContext<'a> {
    pub record: &'a ClusterRecord,
    /// etcd's cluster ID, once a member list has been adopted. Responses from another cluster are rejected.
    pub cluster_id: Option<u64>,
    pub members: &'a [PolledMember],
    pub units: &'a BTreeMap<HostId, UnitState>,
    /// The cluster's unfinished operation.
    pub operation: Option<OperationId>,
    /// When the cluster lost its leader. `None` if the previous view had a leader.
    pub leaderless_since: Option<Timestamp>,
    /// The leadership according to earlier views.
    pub leadership: Option<Leadership>,
    pub taken_at: Timestamp,
}

/// Builds the view that follows `previous`. The caller fills in `tick_millis`, `notes` and `unfenced`.
pub fn assemble(context: &ViewContext<'_>, previous: Option<&ClusterView>) -> ClusterView {
    let mut members: Vec<MemberView> =
        context.members.iter().map(|polled| member_view(polled, context, previous)).collect();
    members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    let leader = leader(&members);
    let tolerance = tolerance(&members, leader, context);
    let alarms = alarm_messages(&members, leader).unwrap_or_else(|| previous.map_or(Vec::new(), |p| p.alarms.clone()));
    let has_unseen_quorum = !tolerance.has_quorum() && previous.is_some_and(|before| still_commits(before, &members));
    ClusterView {
        id: ClusterId::clone(&context.record.id),
        name: context.record.name.clone(),
        seq: JsonU64(previous.map_or(1, |p| p.seq.0 + 1)),
        taken_at: context.taken_at,
        scheme: context.record.scheme,
        reach: context.record.reach,
        cluster_id_hex: context.cluster_id.map(|id| format!("{id:x}")),
        no_quorum_since: previous
            .and_then(|p| p.no_quorum_since)
            .filter(|_| !tolerance.has_quorum() && !has_unseen_quorum),
        has_unseen_quorum,
        leader: leader.map(|(id, _)| id),
        members,
        tolerance,
        alarms,
        quota: Some(context.record.quota).filter(|quota| quota.0 > 0),
        operation: context.operation.clone(),
        unfenced: Vec::new(),
        hazards: Vec::new(),
        loss: None,
        tick_millis: 0,
        notes: ClusterNotes::default(),
    }
}

/// Records when quorum was lost. The members' verdicts are part of the evidence, so this follows `judge`.
pub fn date_quorum_loss(view: &mut ClusterView, leaderless_since: Option<Timestamp>) {
    if view.health_reason() == HealthReason::NoQuorum {
        view.no_quorum_since.get_or_insert(leaderless_since.unwrap_or(view.taken_at));
    }
}

/// Whether a member has committed entries since the console lost sight of a quorum, and still has a leader. A leader
/// without a quorum steps down within seconds.
fn still_commits(before: &ClusterView, members: &[MemberView]) -> bool {
    let has_advanced = |member: &MemberView, status: &MemberStatus| {
        let mut earlier = reachable_members(&before.members).filter(|(known, _)| known.id == member.id);
        earlier.any(|(_, earlier)| earlier.leader.is_some() && earlier.raft_index < status.raft_index)
    };
    let mut following = reachable_members(members).filter(|(_, status)| status.leader.is_some());

    !before.tolerance.has_quorum()
        && following.any(|(member, status)| before.has_unseen_quorum || has_advanced(member, status))
}

fn member_view(polled: &PolledMember, context: &ViewContext<'_>, previous: Option<&ClusterView>) -> MemberView {
    let config = &polled.config;
    let before = previous.and_then(|p| p.members.iter().find(|m| m.id == config.id));
    let probe = polled.probe.as_ref().map(|a| (a, verify_identity(a, config, context.cluster_id)));
    let reachability = match (&probe, before.map(|b| &b.reachability)) {
        (Some((_, Ok(_))), _) => Reachability::Answering,
        (Some((_, Err(reason))), Some(Reachability::Unreachable { since, reason: old })) if old != NOT_POLLED => {
            Reachability::Unreachable { since: *since, reason: reason.clone() }
        }
        (Some((a, Err(reason))), _) => Reachability::Unreachable { since: a.sent_at, reason: reason.clone() },
        (None, Some(unchanged)) => unchanged.clone(),
        (None, None) => Reachability::Unreachable { since: context.taken_at, reason: NOT_POLLED.to_owned() },
    };
    let reply = probe.and_then(|(a, verified)| verified.ok().map(|reply| (a.finished_at, reply.status.clone())));
    MemberView {
        id: config.id,
        name: config.name.clone(),
        role: config.role,
        peer_urls: config.peer_urls.clone(),
        client_urls: config.client_urls.clone(),
        host: config.host.clone(),
        reachability,
        last_seen: reply.as_ref().map(|(at, _)| *at).or(before.and_then(|b| b.last_seen)),
        verdict: Default::default(),
        status: reply.map(|(_, status)| status).or_else(|| before.and_then(|b| b.status.clone())),
        unit: config.host.as_ref().and_then(|host| context.units.get(host)).cloned(),
    }
}

/// Accepts a response only if it comes from the expected member of the expected cluster.
fn verify_identity<'a>(
    probe: &'a StatusProbe,
    config: &KnownMember,
    cluster_id: Option<u64>,
) -> Result<&'a StatusReply, String> {
    let reply = probe.outcome.as_ref().map_err(Clone::clone)?;
    match cluster_id {
        // A member that cannot authenticate the console without quorum reports no cluster ID.
        Some(id) if id != reply.cluster_id && reply.cluster_id != 0 => {
            Err(format!("cluster ID mismatch: the endpoint belongs to cluster {:x}", reply.cluster_id))
        }
        _ if reply.member_id != config.id => {
            Err(format!("member ID mismatch: the endpoint belongs to member {}", reply.member_id))
        }
        _ => Ok(reply),
    }
}

fn reachable_members(members: &[MemberView]) -> impl Iterator<Item = (&MemberView, &MemberStatus)> {
    members
        .iter()
        .filter(|m| m.reachability == Reachability::Answering)
        .filter_map(|m| m.status.as_ref().map(|s| (m, s)))
}

/// Returns the leader that most responding voters report in the newest term that has a leader, and that term.
///
/// Returns `None` if more voters report no leader in that term or later, or if the counts are equal and a leaderless
/// voter is in a newer term. The result therefore ignores both the stale leader of an isolated member and the inflated
/// term of an isolated candidate.
pub(super) fn leader(members: &[MemberView]) -> Option<(MemberId, u64)> {
    let voters = || reachable_members(members).filter(|(m, _)| m.role == MemberRole::Voter).map(|(_, s)| s);
    let mut votes: BTreeMap<(u64, MemberId), usize> = BTreeMap::new();
    for status in voters() {
        if let Some(leader) = status.leader {
            *votes.entry((status.raft_term.0, leader)).or_default() += 1;
        }
    }
    let newest = votes.keys().map(|&(term, _)| term).max()?;
    let (&(term, leader), &count) =
        votes.iter().filter(|((term, _), _)| *term == newest).max_by_key(|&(&(_, id), &count)| (count, id))?;
    let leaderless_terms: Vec<u64> =
        voters().filter(|s| s.leader.is_none() && s.raft_term.0 >= term).map(|s| s.raft_term.0).collect();
    // Followers detect a dead leader at different times. The election starts when the first follower detects it.
    let leader_unreachable = !reachable_members(members).any(|(m, _)| m.id == leader);
    let majority = quorum(members.iter().filter(|m| m.role == MemberRole::Voter).count());
    if leader_unreachable && !leaderless_terms.is_empty() && count < majority {
        return None;
    }
    let has_newer_term = leaderless_terms.iter().any(|&t| t > term);
    (count > leaderless_terms.len() || (count == leaderless_terms.len() && !has_newer_term)).then_some((leader, term))
}

fn tolerance(members: &[MemberView], leader: Option<(MemberId, u64)>, context: &ViewContext<'_>) -> Tolerance {
    let electing = context.leaderless_since.is_none_or(|since| context.taken_at.0 - since.0 < ELECTION_GRACE_MILLIS);
    let interrupted = context.leaderless_since.is_some();
    let leadership = Leadership::updated(context.leadership, leader.map(|(id, _)| id), interrupted, context.taken_at);
    let counts_as_healthy = |member: &MemberView, status: &MemberStatus| match leader {
        Some((id, term)) if status.leader == Some(id) && status.raft_term.0 == term => true,
        Some((_, term)) => {
            status.raft_term.0 <= term && leadership.is_some_and(|l| l.may_be_unknown_to(member.id, context.taken_at))
        }
        None => electing,
    };
    let voters = members.iter().filter(|m| m.role == MemberRole::Voter).count();
    let healthy =
        reachable_members(members).filter(|(m, s)| m.role == MemberRole::Voter && counts_as_healthy(m, s)).count();
    Tolerance::new(voters, healthy)
}

/// Returns the alarms reported by the members that follow the leader, or by all responding members if there is no
/// leader. Returns `None` if no member responds.
fn alarm_messages(members: &[MemberView], leader: Option<(MemberId, u64)>) -> Option<Vec<String>> {
    let leader = leader.map(|(id, _)| id);
    let mut reporters = reachable_members(members).filter(|(_, s)| leader.is_none() || s.leader == leader).peekable();
    reporters.peek()?;
    let raised: BTreeSet<_> = reporters.flat_map(|(_, s)| alarms(&s.errors)).collect();
    Some(raised.into_iter().map(|a| format!("{} on {}", a.name, member_name_or_id(members, a.member))).collect())
}

/// Returns a member's name, or its ID if it has no name.
pub(super) fn member_name_or_id(members: &[MemberView], id: MemberId) -> String {
    let named = members.iter().find(|m| m.id == id && !m.name.is_empty());
    named.map_or_else(|| id.to_string(), |m| m.name.clone())
}

#[cfg(test)]
pub(in crate::live) mod tests;
