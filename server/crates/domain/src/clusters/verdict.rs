//! The console's conclusion about each member.

use super::quorum::Tolerance;
use super::{ClusterView, MemberView, Reachability};
use crate::{HostId, Timestamp};
use serde::{Deserialize, Serialize};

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

impl ClusterView {
    /// The responding voters that report the cluster's leader, including the leader itself.
    pub fn following_voters(&self) -> impl Iterator<Item = &MemberView> {
        self.voters().filter(|member| {
            member.is_healthy() && member.status.as_ref().is_some_and(|status| status.leader == self.leader)
        })
    }

    /// The voters of unknown state, if they are enough for a quorum of their own.
    pub fn silent_majority(&self) -> Option<Vec<&MemberView>> {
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

/// The maintenance of a member's host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostMaintenance {
    /// The host that may be down.
    pub host: HostId,
    /// Who started the maintenance.
    pub owner: String,
    /// Start time.
    pub since: Timestamp,
}
