//! Judges each member from its own responses, its peers' view, its host and the time. Silence alone proves nothing,
//! because the console's own route can be the fault.

use super::quorum::Tolerance;
use super::{ClusterView, MemberRole, MemberView, Reachability};
use crate::operations::host_maintenance::HostMaintenance;
use crate::{MemberId, Timestamp};
use serde::{Deserialize, Serialize};

/// A leader without a majority has stepped down by then, and the peers' metrics have been read twice.
const SETTLE_MILLIS: u64 = 10_000;
/// An older unit state is from a host that no longer responds.
const MAX_UNIT_AGE_MILLIS: u64 = 45_000;

/// The console's conclusion about a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum VerdictState {
    /// The member responds.
    Working,
    /// The member takes part in the cluster, but the console cannot reach it.
    WorkingUnreachable,
    /// The member has been silent for less time than a reboot can take.
    Away,
    /// The member's host responds and shows the cause.
    Broken,
    /// A working majority has not heard from the member for longer than a reboot can take.
    Lost,
    /// No member or host that could know responds.
    #[default]
    Unknown,
}

/// The console's conclusion about a member, with its evidence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberVerdict {
    /// The conclusion.
    pub state: VerdictState,
    /// The peers that are in contact with a member that the console cannot reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<String>,
    /// Since when the member is not known to follow a leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_since: Option<Timestamp>,
    /// Since when a working majority has not heard from the member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed_since: Option<Timestamp>,
    /// When somebody stopped the member on purpose, if it has not responded since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at: Option<Timestamp>,
    /// Whether the member's data differs from that of other members.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub data_differs: bool,
    /// Set while the member's host may be down for maintenance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<HostMaintenance>,
    /// Since when this console has seen the member healthy. An election does not interrupt that.
    #[serde(skip)]
    pub healthy_since: Option<Timestamp>,
}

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

impl ClusterView {
    /// The responding voters that report the cluster's leader, including the leader itself.
    pub fn following_voters(&self) -> impl Iterator<Item = &MemberView> {
        self.voters().filter(|member| {
            member.is_healthy() && member.status.as_ref().is_some_and(|status| status.leader == self.leader)
        })
    }

    /// The voters of unknown state, if they are enough for a quorum of their own.
    pub(crate) fn silent_majority(&self) -> Option<Vec<&MemberView>> {
        let is_unknown =
            |member: &&MemberView| member.verdict.state == VerdictState::Unknown && member.verdict.down_since.is_some();
        let unknown: Vec<&MemberView> = self.voters().filter(is_unknown).collect();
        (unknown.len() >= self.tolerance.quorum).then_some(unknown)
    }

    /// Like `tolerance`, but also counts the voters that work according to their peers.
    pub fn working_tolerance(&self) -> Tolerance {
        let unreachable = self.voters().filter(|member| member.is_working_unreachable()).count();
        Tolerance::new(self.tolerance.voters, self.tolerance.healthy + unreachable)
    }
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

impl MemberView {
    pub fn is_working_unreachable(&self) -> bool {
        self.verdict.state == VerdictState::WorkingUnreachable
    }

    /// The time of the first failed poll, if the last poll failed.
    pub fn silent_since(&self) -> Option<Timestamp> {
        match self.reachability {
            Reachability::Unreachable { since, .. } if self.poll_failed() => Some(since),
            _ => None,
        }
    }

    /// Whether the member's host has just reported that etcd is not running.
    pub fn is_stopped(&self, now: Timestamp) -> bool {
        matches!(self.unit_state_while_silent(now), Some("inactive" | "failed"))
    }

    /// Whether systemd keeps starting a member that an inspection found down. With `Restart=always` and a delay, such
    /// a unit never becomes `failed`.
    pub(super) fn is_in_crash_loop(&self, now: Timestamp) -> bool {
        self.verdict.state == VerdictState::Broken && self.unit_state_while_silent(now) == Some("activating")
    }

    fn unit_state_while_silent(&self, now: Timestamp) -> Option<&str> {
        let unit = self.unit.as_ref()?;
        (self.poll_failed() && now.since(unit.taken_at) < MAX_UNIT_AGE_MILLIS).then_some(unit.active.as_str())
    }
}

impl MemberVerdict {
    /// The verdict of a member that the console cannot reach, in full sentences.
    pub fn message(&self) -> String {
        let missed = |state: &str| match self.missed_since {
            Some(since) => {
                format!("{state}. Its peers have not heard from it since {} UTC.", &since.to_utc_text()[..16])
            }
            None => format!("{state}."),
        };
        match self.state {
            VerdictState::Working => "Working.".into(),
            VerdictState::WorkingUnreachable => {
                format!(
                    "Working, according to {}. The console cannot reach it.",
                    crate::plural::join_with_and(&self.witnesses)
                )
            }
            VerdictState::Away => missed("Away"),
            VerdictState::Lost => missed("Lost"),
            VerdictState::Broken => "Down, according to its host.".into(),
            VerdictState::Unknown => "Down or cut off; no reachable peer can confirm which.".into(),
        }
    }
}

#[cfg(test)]
mod tests;
