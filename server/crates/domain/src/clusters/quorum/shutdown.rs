//! A voter whose host is about to shut down is still healthy, but no other member may stop in reliance on it.

use super::{MembershipChange, Roster};
use crate::MemberId;
use crate::plural::{join_with_and, pluralize};

/// Patching a host can take this long. A reboot that is scheduled for the night must not block the day's work.
const IMMINENT_SECONDS: u64 = 3600;

/// A scheduled shutdown or reboot of a member's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shutdown {
    pub member: MemberId,
    /// 0 if the shutdown has begun.
    pub seconds_left: u64,
}

impl Shutdown {
    /// Describes the shutdown of a member's host, if it is imminent.
    pub fn notice(member: &str, seconds_left: u64) -> Option<String> {
        let when = match seconds_left {
            0 => "is shutting down".to_owned(),
            1..=IMMINENT_SECONDS => format!("shuts down in {}", pluralize(seconds_left.div_ceil(60), "minute")),
            _ => return None,
        };
        Some(format!("the host of {member} {when}"))
    }
}

impl MembershipChange {
    /// The member that this change stops or removes.
    pub fn stopped_member(&self) -> Option<MemberId> {
        match self {
            Self::Remove(id) | Self::Restart(id) => Some(*id),
            Self::AddLearner | Self::Promote(_) | Self::MoveLeader(_) => None,
        }
    }
}

impl Roster {
    /// Why a change that is safe now would cost quorum once the imminent shutdowns have happened.
    pub fn shutdown_refusal(&self, change: &MembershipChange, shutdowns: &[Shutdown]) -> Option<String> {
        let (stopped, verdict) = (change.stopped_member()?, self.evaluate(change));
        if verdict.refused.is_some() || verdict.after.healthy == verdict.now.healthy {
            return None;
        }

        let (mut later, mut notices) = (self.clone(), Vec::new());
        for member in later.members.iter_mut().filter(|member| member.id != stopped) {
            let shutdown = shutdowns.iter().find(|shutdown| shutdown.member == member.id);
            if let Some(notice) = shutdown.and_then(|shutdown| Shutdown::notice(&member.name, shutdown.seconds_left)) {
                member.healthy = false;
                notices.push(notice);
            }
        }

        let after = later.evaluate(change).after;
        let name = &self.members.iter().find(|member| member.id == stopped)?.name;
        (!after.has_quorum()).then(|| {
            format!(
                "{}. Without {name}, that would leave {} of {} voters healthy, but quorum requires {}",
                join_with_and(&notices),
                after.healthy,
                after.voters,
                after.quorum
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clusters::quorum::change::MembershipChange::{MoveLeader, Remove, Restart};
    use crate::fixtures::cluster_with_voters;

    /// The host of member 2 shuts down.
    fn refusal(voters: u8, healthy: u8, change: MembershipChange, seconds_left: u64) -> Option<String> {
        let shutdown = Shutdown { member: MemberId(2), seconds_left };
        cluster_with_voters(voters, healthy).roster().shutdown_refusal(&change, &[shutdown])
    }

    #[test]
    fn voter_counts_as_down_from_an_hour_before_its_shutdown() {
        let restart = |seconds_left| refusal(3, 3, Restart(MemberId(3)), seconds_left);

        assert!(
            restart(0).unwrap().starts_with("the host of m2 is shutting down. Without m3, that would leave 1 of 3")
        );
        assert!(restart(3600).unwrap().starts_with("the host of m2 shuts down in 60 minutes."));
        assert_eq!(restart(3601), None);
    }

    #[test]
    fn shutdown_blocks_only_a_change_that_takes_away_a_needed_vote() {
        assert!(refusal(3, 3, Remove(MemberId(3)), 60).is_some());
        assert!(refusal(5, 4, Restart(MemberId(3)), 60).is_some());

        assert_eq!(refusal(5, 5, Restart(MemberId(3)), 60), None, "a vote is spare");
        assert_eq!(refusal(3, 3, Restart(MemberId(2)), 60), None, "the same member stops");
        assert_eq!(refusal(3, 2, Remove(MemberId(3)), 60), None, "the member is already down");
        assert_eq!(refusal(2, 2, Restart(MemberId(1)), 60), None, "the user confirms this outage");
        assert_eq!(refusal(3, 3, MoveLeader(MemberId(3)), 60), None);
    }
}
