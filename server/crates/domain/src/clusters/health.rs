//! The health of a cluster, derived from one view.

use super::{ClusterView, MemberRole, MemberView, Reachability};
use serde::{Deserialize, Serialize};

/// Severity, worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthLevel {
    /// All members respond, and no loss or hazard is known.
    Healthy,
    /// The first poll has not finished.
    Unknown,
    /// The cluster needs attention, or the console cannot reach it.
    AtRisk,
    /// Writes are not possible.
    NoQuorum,
}

/// The condition that determines a cluster's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HealthReason {
    /// All members respond and follow one leader.
    Healthy,
    /// The first poll has not finished.
    NotPolled,
    /// The console cannot reach a majority, and has no evidence that quorum is lost.
    Unreachable,
    /// Quorum is lost.
    NoQuorum,
    /// A leader election is in progress.
    Electing,
    /// etcd has raised an alarm.
    Alarm,
    /// A voting member is down or isolated.
    VoterDown,
    /// A learner is down.
    LearnerDown,
    /// A host that quorum recovery excluded is not fenced yet.
    Unfenced,
    /// All members respond, but a loss is open, their data differs, a restart is not safe or the console cannot log in.
    Hazard,
    /// All members work according to their peers, but the console cannot reach some of them.
    MemberUnreachable,
}

impl HealthReason {
    pub fn level(self) -> HealthLevel {
        match self {
            Self::Healthy => HealthLevel::Healthy,
            Self::NotPolled => HealthLevel::Unknown,
            Self::NoQuorum => HealthLevel::NoQuorum,
            Self::Unreachable
            | Self::Electing
            | Self::Alarm
            | Self::VoterDown
            | Self::LearnerDown
            | Self::Unfenced
            | Self::MemberUnreachable
            | Self::Hazard => HealthLevel::AtRisk,
        }
    }
}

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Health {
    /// Severity of the cluster's condition.
    pub level: HealthLevel,
    /// The condition that determines `level`.
    pub reason: HealthReason,
    /// Summary, such as "Healthy: 3 of 3 voters, can lose 1".
    pub text: String,
}

impl MemberView {
    /// The address and the cause, if the last poll of this member failed.
    pub fn connection_error(&self) -> Option<String> {
        let Reachability::Unreachable { reason, .. } = &self.reachability else { return None };
        let address = self.client_urls.first().or(self.peer_urls.first()).unwrap_or(&self.name);
        self.poll_failed().then(|| format!("{address}: {reason}"))
    }
}

impl ClusterView {
    /// Returns the current health. The text always names any unfenced hosts, regardless of the health reason.
    pub fn health(&self) -> Health {
        let reason = self.health_reason();
        let mut text = self.health_text(reason);
        if self.unfenced.is_empty() {
            return Health { level: reason.level(), reason, text };
        }
        if reason != HealthReason::Unfenced {
            text = format!("{text}; not fenced: {}", self.unfenced.join(", "));
        }
        Health { level: reason.level().max(HealthLevel::AtRisk), reason, text }
    }

    /// The condition that determines the health.
    pub fn health_reason(&self) -> HealthReason {
        let down = |m: &MemberView| m.reachability != Reachability::Answering && !m.is_working_unreachable();
        if !self.has_poll_result() {
            HealthReason::NotPolled
        } else if !self.tolerance.has_quorum() {
            if self.quorum_is_lost() { HealthReason::NoQuorum } else { HealthReason::Unreachable }
        } else if self.leader.is_none() {
            HealthReason::Electing
        } else if !self.alarms.is_empty() {
            HealthReason::Alarm
        } else if self.working_tolerance().healthy < self.tolerance.voters {
            HealthReason::VoterDown
        } else if self.members.iter().any(down) {
            HealthReason::LearnerDown
        } else if !self.unfenced.is_empty() {
            HealthReason::Unfenced
        } else if !self.hazards.is_empty() || self.loss.is_some() {
            HealthReason::Hazard
        } else if self.members.iter().any(MemberView::is_working_unreachable) {
            HealthReason::MemberUnreachable
        } else {
            HealthReason::Healthy
        }
    }

    /// The number of voting members that respond, whether or not they have a leader.
    pub fn reachable_voter_count(&self) -> usize {
        self.voters().filter(|m| m.reachability == Reachability::Answering).count()
    }

    pub fn voters(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|m| m.role == MemberRole::Voter)
    }

    /// Whether there is evidence of quorum loss. Unreachable members are not evidence: DNS, TLS or a firewall can hide
    /// a healthy cluster. A leader steps down within seconds of losing its majority, so a member that has a leader is
    /// part of a quorum.
    fn quorum_is_lost(&self) -> bool {
        if self.has_unseen_quorum {
            return false;
        }

        let stopped = |m: &&MemberView| m.is_stopped(self.taken_at) || m.is_in_crash_loop(self.taken_at);
        let possibly_running = self.tolerance.voters.saturating_sub(self.voters().filter(stopped).count());
        let leaderless = self.leader.is_none() && self.reachable_voter_count() > 0;
        leaderless || possibly_running < self.tolerance.quorum || self.reachable_voter_count() == self.tolerance.voters
    }

    fn health_text(&self, reason: HealthReason) -> String {
        let tolerance = self.working_tolerance();
        let healthy_voters_text = format!("{} of {} voters", tolerance.healthy, tolerance.voters);
        match reason {
            HealthReason::Healthy => {
                format!("Healthy: {healthy_voters_text}, can lose {}", tolerance.tolerated_failures())
            }
            HealthReason::NotPolled => "Not polled yet".to_owned(),
            HealthReason::MemberUnreachable => {
                let names: Vec<&str> =
                    self.members.iter().filter(|m| m.poll_failed()).map(|m| m.name.as_str()).collect();
                format!("Working: {healthy_voters_text}; the console cannot reach {}", names.join(", "))
            }
            HealthReason::Unreachable => {
                let error = self.voters().find_map(MemberView::connection_error);
                format!("Unreachable: {}", error.unwrap_or_else(|| self.describe_reachable_voters()))
            }
            HealthReason::NoQuorum => {
                let since = self.no_quorum_since.map(|at| format!(" since {} UTC", &at.to_utc_text()[11..16]));
                let doubt = if self.silent_majority().is_some() { "; the others are down or cut off" } else { "" };
                format!("No quorum{}: {}{doubt}", since.unwrap_or_default(), self.describe_reachable_voters())
            }
            HealthReason::Electing => "Electing a leader".to_owned(),
            HealthReason::Alarm => format!("Alarm: {}", self.alarms.first().map_or("", String::as_str)),
            HealthReason::VoterDown if tolerance.tolerated_failures() == 0 => {
                format!("At risk: {healthy_voters_text}, one more failure stops writes")
            }
            HealthReason::VoterDown => {
                format!("At risk: {healthy_voters_text}, can lose {}", tolerance.tolerated_failures())
            }
            HealthReason::LearnerDown => {
                let learner = self.members.iter().find(|m| m.reachability != Reachability::Answering);
                format!("Learner {} is unreachable", learner.map_or("", |m| m.name.as_str()))
            }
            HealthReason::Hazard => match &self.loss {
                Some(loss) if self.hazards.is_empty() => {
                    format!("{}: {healthy_voters_text}, can lose {}", loss.title, tolerance.tolerated_failures())
                }
                _ => format!("At risk: {healthy_voters_text}. {}", self.hazards.join("; ")),
            },
            HealthReason::Unfenced => {
                format!(
                    "Not fenced: {}; {healthy_voters_text}, can lose {}",
                    self.unfenced.join(", "),
                    tolerance.tolerated_failures()
                )
            }
        }
    }

    /// Describes the reachable voters of a cluster without quorum, such as "2 of 4 voters reachable, 3 needed".
    pub fn describe_reachable_voters(&self) -> String {
        let (reachable, tolerance) = (self.reachable_voter_count(), self.tolerance);
        let cause = if reachable < tolerance.quorum {
            format!("{} needed", tolerance.quorum)
        } else {
            "no leader elected".to_owned()
        };
        format!("{reachable} of {} voters reachable, {cause}", tolerance.voters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;
    use crate::clusters::LossSummary;
    use crate::fixtures::cluster_with_voters;

    #[test]
    fn open_loss_puts_a_cluster_at_risk_and_hides_no_failed_member() {
        assert_eq!(cluster_with_voters(1, 1).health().level, HealthLevel::Healthy);

        let loss = Some(LossSummary { severity: Severity::Warning, title: "Fault tolerance lost".into() });
        let health = ClusterView { loss: loss.clone(), ..cluster_with_voters(1, 1) }.health();
        assert_eq!((health.level, health.reason), (HealthLevel::AtRisk, HealthReason::Hazard));
        assert_eq!(health.text, "Fault tolerance lost: 1 of 1 voters, can lose 0");

        assert_eq!(ClusterView { loss, ..cluster_with_voters(3, 2) }.health().reason, HealthReason::VoterDown);
    }
}
