//! Judges each member from its own responses, its peers' view, its host and the time. Silence alone proves nothing,
//! because the console's own route can be the fault.

use quorate_domain::clusters::verdict::{HostMaintenance, MemberVerdict, VerdictState};
use quorate_domain::clusters::{ClusterView, MemberRole, MemberView, Reachability};
use quorate_domain::{MemberId, Timestamp};

/// A leader without a majority has stepped down by then, and the peers' metrics have been read twice.
const SETTLE_MILLIS: u64 = 10_000;

/// A responding member's metrics about a peer, over a recent period in which the console could not reach that peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerEvidence {
    pub witness: MemberId,
    pub peer: MemberId,
    /// Whether Raft messages arrived. Two followers exchange none.
    pub received: bool,
    /// etcd reports this for minutes after a peer has lost power, so only `false` is evidence by itself.
    pub connected: bool,
}

/// The inputs of a verdict that polls do not provide.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// The members whose host shows that they do not run with this cluster's data.
    pub broken: Vec<String>,
    /// Each inspected member, and when somebody stopped it.
    pub stops: Vec<(String, Option<Timestamp>)>,
    pub diverged: Vec<MemberId>,
    pub maintenance: Option<HostMaintenance>,
    /// `None` until the cluster's thresholds are known.
    pub lost_after_minutes: Option<u32>,
}

/// Sets the verdict of each member.
pub fn judge_members(
    view: &mut ClusterView,
    previous: Option<&ClusterView>,
    peers: &[PeerEvidence],
    assessment: &Assessment,
) {
    for index in 0..view.members.len() {
        let member = &view.members[index];
        let before = previous.and_then(|previous| previous.members.iter().find(|other| other.id == member.id));
        let before = before.map(|member| member.verdict.clone()).unwrap_or_default();
        view.members[index].verdict = verdict(view, member, &before, peers, assessment);
    }
    credit_voters_that_the_quorum_needs(view);
}

fn verdict(
    view: &ClusterView,
    member: &MemberView,
    before: &MemberVerdict,
    peers: &[PeerEvidence],
    assessment: &Assessment,
) -> MemberVerdict {
    let now = view.taken_at;
    let base = MemberVerdict {
        data_differs: assessment.diverged.contains(&member.id),
        maintenance: assessment
            .maintenance
            .clone()
            .filter(|maintenance| member.host.as_ref() == Some(&maintenance.host)),
        ..MemberVerdict::default()
    };
    let down = |state| MemberVerdict { state, down_since: before.down_since.or(Some(now)), ..base.clone() };
    if member.is_healthy() {
        let healthy_since = before.healthy_since.or(Some(now));
        return MemberVerdict { state: VerdictState::Working, healthy_since, ..base };
    }
    if member.reachability == Reachability::Answering {
        return MemberVerdict { healthy_since: before.healthy_since, ..down(VerdictState::Working) };
    }
    let Some(silent_since) = member.silent_since() else { return base };

    // The work on a stopped member can include powering its host off.
    let inspected = assessment.stops.iter().find(|(name, _)| *name == member.name);
    let stopped_at = inspected.map_or(before.stopped_at, |(_, at)| *at);
    let down = |state| MemberVerdict { stopped_at, ..down(state) };

    let report =
        |witness: &MemberView| peers.iter().find(|report| report.witness == witness.id && report.peer == member.id);
    let reports: Vec<_> = view.following_voters().filter_map(|witness| Some((witness, report(witness)?))).collect();

    // The host outranks the peers, because a member in a crash loop sends a few messages at each start.
    if member.is_stopped(now) || assessment.broken.contains(&member.name) {
        let witnesses = reports.iter().filter(|(_, report)| report.received);
        return MemberVerdict {
            witnesses: witnesses.map(|(witness, _)| witness.name.clone()).collect(),
            ..down(VerdictState::Broken)
        };
    }

    let involves_leader = |report: &PeerEvidence| [Some(report.witness), Some(report.peer)].contains(&view.leader);
    if reports.iter().any(|(_, report)| report.received && involves_leader(report)) {
        let witnesses = reports.iter().filter(|(_, report)| report.received || report.connected);
        let witnesses = witnesses.map(|(witness, _)| witness.name.clone()).collect();
        return MemberVerdict { state: VerdictState::WorkingUnreachable, witnesses, ..base };
    }

    // A leader speaks for a majority. An election among a responding majority does not restart the clock.
    let is_missed = !reports.iter().any(|(_, report)| report.received)
        && (reports.iter().any(|(witness, _)| Some(witness.id) == view.leader)
            || reports.iter().filter(|(_, report)| !report.connected).count() >= view.tolerance.quorum
            || (view.leader.is_none() && view.tolerance.has_quorum() && before.missed_since.is_some()));
    if !is_missed {
        let awaits_reports = view.leader.is_some() && now.since(silent_since) < SETTLE_MILLIS;
        return down(if awaits_reports { VerdictState::Away } else { VerdictState::Unknown });
    }

    let missed_since = before.missed_since.unwrap_or(now);
    let is_lost =
        assessment.lost_after_minutes.is_some_and(|minutes| now.since(missed_since) >= u64::from(minutes) * 60_000);
    MemberVerdict {
        missed_since: Some(missed_since),
        ..down(if is_lost { VerdictState::Lost } else { VerdictState::Away })
    }
}

/// A lasting leader proves a quorum. If exactly that many voters can be in it, all of them work.
fn credit_voters_that_the_quorum_needs(view: &mut ClusterView) {
    let is_candidate = |member: &MemberView| {
        member.role == MemberRole::Voter && member.poll_failed() && member.verdict.state == VerdictState::Unknown
    };
    let is_settled = |member: &MemberView| {
        member.verdict.down_since.is_none_or(|since| view.taken_at.since(since) >= SETTLE_MILLIS)
            || is_candidate(member)
    };
    let candidates = view.members.iter().filter(|member| is_candidate(member)).count();
    if candidates == 0
        || view.leader.is_none()
        || view.working_tolerance().healthy + candidates != view.tolerance.quorum
        || !view.members.iter().all(is_settled)
    {
        return;
    }

    let witnesses: Vec<String> = view.following_voters().map(|member| member.name.clone()).collect();
    for MemberView { verdict, .. } in view.members.iter_mut().filter(|member| is_candidate(member)) {
        (verdict.state, verdict.witnesses, verdict.down_since) =
            (VerdictState::WorkingUnreachable, witnesses.clone(), None);
    }
}

#[cfg(test)]
mod tests;
