//! One view out of what the members answered. Invariant: pure; every known member is in the view, a silent one with
//! what it said last and since when it is silent; who leads is decided by the voters, never by one member's word alone.
//! Asking is `poller`'s, comparing two views is `events`'.

use quorate_domain::{
    ClusterId, HostId, MemberId, OperationId, Timestamp,
    cluster::{
        ClusterMemberRecord, ClusterRecord, ClusterView, HealthReason, MemberRole, MemberStatus, MemberView,
        Reachability, UnitState,
    },
    fleet::ClusterNotes,
    json_u64::JsonU64,
    quorum::{Tolerance, quorum},
};
use quorate_etcd::{ListedMember, StatusReply, alarms, bootstrap_member_id};
use std::collections::{BTreeMap, BTreeSet};

/// The reason of a member that was not asked yet: nothing is known, good or bad.
pub use quorate_domain::cluster::NOT_POLLED;

/// How long answering voters that follow no leader count as electing one. After that they cannot reach each other.
const ELECTION_GRACE_MILLIS: i64 = 5_000;

/// How long voters that answer may still follow nobody, or the one before, after another took the lead: it was elected by a
/// majority, and the others hear of it with its first heartbeat, or some later one where a disk makes them wait.
const NEW_LEADER_GRACE_MILLIS: i64 = 3_000;

/// Who leads in the views, since when, and who did before (none for the first leader that was seen).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader.
    pub id: MemberId,
    /// The first view in which it led.
    pub since: Timestamp,
    /// Who led before.
    pub previous_leader: Option<MemberId>,
}

impl Leadership {
    /// The lead after a view of `at` in which `leader` leads; kept while nobody does. `interrupted`: nobody led in the view
    /// before.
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

    /// Whether `member` may not have heard of it yet. An old leader that was cut off has not either, and does not count.
    fn may_be_unknown_to(&self, member: MemberId, at: Timestamp) -> bool {
        at.0 - self.since.0 < NEW_LEADER_GRACE_MILLIS
            && self.previous_leader.is_some_and(|previous| previous == self.id || previous != member)
    }
}

/// A member as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownMember {
    /// Id.
    pub id: MemberId,
    /// Name; empty until it starts for the first time.
    pub name: String,
    /// Voter or learner.
    pub role: MemberRole,
    /// Peer URLs.
    pub peer_urls: Vec<String>,
    /// Client URLs.
    pub client_urls: Vec<String>,
    /// The host it runs on, where the record tells.
    pub host: Option<HostId>,
}

impl KnownMember {
    /// As recorded, before the cluster was ever asked; the id is the one etcd gives at bootstrap.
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

    /// As the cluster lists it; the host is that of the recorded member with its peer URL, or else its name.
    pub fn from_member_list(member: &ListedMember, record: &ClusterRecord) -> Self {
        let by_url = record.members.iter().find(|m| member.peer_urls.contains(&m.peer_url));
        let recorded = by_url.or_else(|| record.members.iter().find(|m| m.name == member.name));
        Self {
            id: member.id,
            // A member that never started has no name of its own yet; the recorded one tells people which it is.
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

/// What came of asking a member once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusProbe {
    /// When it was asked.
    pub sent_at: Timestamp,
    /// When the answer came or the deadline passed.
    pub finished_at: Timestamp,
    /// What it said, or why it did not.
    pub outcome: Result<StatusReply, String>,
}

/// A known member and what it answered since the previous view; none keeps what the previous view says.
#[derive(Clone, Debug)]
pub struct PolledMember {
    /// The member.
    pub config: KnownMember,
    /// Its newest answer.
    pub probe: Option<StatusProbe>,
}

/// Everything a view is made of beside the previous one.
#[derive(Clone, Debug)]
pub struct ViewContext<'a> {
    /// What the console keeps.
    pub record: &'a ClusterRecord,
    /// etcd's id of the cluster, once a member list was adopted. Answers for another cluster do not count.
    pub cluster_id: Option<u64>,
    /// The members.
    pub members: &'a [PolledMember],
    /// Units by host.
    pub units: &'a BTreeMap<HostId, UnitState>,
    /// The unfinished operation.
    pub operation: Option<OperationId>,
    /// Since when no leader is known; none if the previous view had one.
    pub leaderless_since: Option<Timestamp>,
    /// Who led in the views before.
    pub leadership: Option<Leadership>,
    /// Now.
    pub taken_at: Timestamp,
}

/// The view of `scene`, next after `previous`. `tick_millis` is left at 0 for whoever decides the tick by the view, notes and hosts
/// that are not fenced for whoever has them.
pub fn assemble(context: &ViewContext<'_>, previous: Option<&ClusterView>) -> ClusterView {
    let mut members: Vec<MemberView> =
        context.members.iter().map(|polled| member_view(polled, context, previous)).collect();
    members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    let leader = leader(&members);
    let tolerance = tolerance(&members, leader, context);
    let alarms = alarm_messages(&members, leader).unwrap_or_else(|| previous.map_or(Vec::new(), |p| p.alarms.clone()));
    let mut view = ClusterView {
        id: ClusterId::clone(&context.record.id),
        name: context.record.name.clone(),
        seq: JsonU64(previous.map_or(1, |p| p.seq.0 + 1)),
        taken_at: context.taken_at,
        scheme: context.record.scheme,
        reach: context.record.reach,
        cluster_id_hex: context.cluster_id.map(|id| format!("{id:x}")),
        no_quorum_since: previous.and_then(|p| p.no_quorum_since).filter(|_| !tolerance.has_quorum()),
        leader: leader.map(|(id, _)| id),
        members,
        tolerance,
        alarms,
        quota: Some(context.record.quota).filter(|quota| quota.0 > 0),
        operation: context.operation.clone(),
        unfenced: Vec::new(),
        tick_millis: 0,
        notes: ClusterNotes::default(),
    };
    if view.health_reason() == HealthReason::NoQuorum {
        view.no_quorum_since.get_or_insert(context.leaderless_since.unwrap_or(context.taken_at));
    }
    view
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
        status: reply.map(|(_, status)| status).or_else(|| before.and_then(|b| b.status.clone())),
        unit: config.host.as_ref().and_then(|host| context.units.get(host)).cloned(),
    }
}

/// An answer counts only if it is this member's, in this cluster.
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

/// The leader most answering voters agree on in the newest term that has one, and that term. It falls when more voters
/// know no leader by then, or as many of a newer term: an isolated member's old word never wins, and neither does the
/// term an isolated candidate talked itself up to.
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
    // Followers notice a dead leader one by one. The election has begun when the first one does.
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

/// Alarms as the members tell that follow the leader (all that answer, when there is none); none if nobody answers.
fn alarm_messages(members: &[MemberView], leader: Option<(MemberId, u64)>) -> Option<Vec<String>> {
    let leader = leader.map(|(id, _)| id);
    let mut reporters = reachable_members(members).filter(|(_, s)| leader.is_none() || s.leader == leader).peekable();
    reporters.peek()?;
    let raised: BTreeSet<_> = reporters.flat_map(|(_, s)| alarms(&s.errors)).collect();
    Some(raised.into_iter().map(|a| format!("{} on {}", a.name, name_of(members, a.member))).collect())
}

/// A member's name, or its id where it has none.
pub(super) fn name_of(members: &[MemberView], id: MemberId) -> String {
    let named = members.iter().find(|m| m.id == id && !m.name.is_empty());
    named.map_or_else(|| id.to_string(), |m| m.name.clone())
}

#[cfg(test)]
pub(in crate::live) mod tests;
