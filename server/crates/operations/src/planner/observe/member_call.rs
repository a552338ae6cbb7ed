//! Derives the change of a membership call from the observed cluster.

use super::Observation;
use crate::plan::effect::{LEARNER_PROMOTION_BUG, MemberCall};
use quorate_domain::clusters::MemberRole;
use quorate_domain::clusters::quorum::MembershipChange;

impl MemberCall {
    /// Whether the user accepted a short write outage. Applies only to clusters with quorum and at most two voters.
    pub fn outage_accepted(&self, observation: &Observation) -> bool {
        let tolerance = observation.roster.tolerance();
        matches!(self, Self::UpdatePeer { outage: true, .. }) && tolerance.voters <= 2 && tolerance.has_quorum()
    }

    /// Returns the change to make, or `None` if it is already applied. Fails if the call does not apply to the observed
    /// cluster.
    pub fn change(&self, observation: &Observation) -> Result<Option<MembershipChange>, String> {
        let member = self.member();
        let listed = observation.find(member);
        let missing_member_message =
            || format!("{} is no longer a member of the cluster. Review the plan again", member.name);
        Ok(match (self, listed) {
            (Self::AddLearner(_), None) => Some(MembershipChange::AddLearner),
            (Self::AddLearner(_), Some(_)) | (Self::Remove(_) | Self::StepDown(_), None) => None,
            (Self::Promote(_) | Self::MoveLeader(_) | Self::UpdatePeer { .. }, None) => {
                return Err(missing_member_message());
            }
            (Self::Promote(_), Some(m)) => m.is_learner.then_some(MembershipChange::Promote(m.id)),
            (Self::Remove(_), Some(m)) => Some(MembershipChange::Remove(m.id)),
            (Self::MoveLeader(_), Some(m)) => {
                (observation.roster.leader != Some(m.id)).then_some(MembershipChange::MoveLeader(m.id))
            }
            (Self::UpdatePeer { to, .. }, Some(m)) if m.peer_urls == [to.as_str()] => None,
            (Self::UpdatePeer { .. }, Some(m)) if m.is_learner && !observation.can_update_learner_peer_url() => {
                return Err(format!("{} is a learner, and {LEARNER_PROMOTION_BUG}", member.name));
            }
            // Counts as a restart: the member may be unreachable until it listens on the new URL.
            (Self::UpdatePeer { .. }, Some(m)) => Some(MembershipChange::Restart(m.id)),
            (Self::StepDown(_), Some(m)) if observation.roster.leader != Some(m.id) => None,
            (Self::StepDown(_), Some(m)) => {
                let next = observation.roster.choose_next_leader(m.id);
                let is_only_voter =
                    observation.roster.members.iter().filter(|m| m.role == MemberRole::Voter).count() == 1;
                match next {
                    Some(next) => Some(MembershipChange::MoveLeader(next.id)),
                    // There is no other voter to transfer leadership to.
                    None if is_only_voter => None,
                    None => {
                        return Err(format!(
                            "Cannot transfer leadership from {}: no other voting member is healthy",
                            member.name
                        ));
                    }
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::effect::MemberRef;
    use crate::shared::membership::sample;
    use quorate_domain::MemberId;
    use quorate_etcd::ListedMember;

    fn update_peer_call(observation: &Observation, i: usize, to: &str) -> MemberCall {
        let ListedMember { id, name, peer_urls, .. } = observation.list.members[i].clone();
        let member = MemberRef { name, id: Some(id), peer_url: peer_urls[0].clone(), client_url: String::new() };
        MemberCall::UpdatePeer { member, to: to.into(), outage: false }
    }

    #[test]
    fn peer_url_update_counts_as_a_restart_until_applied() {
        let mut observation = sample::context(3, &[]).observation.expect("an observation");
        let call = update_peer_call(&observation, 1, "http://10.77.0.12:2390");
        assert_eq!(call.change(&observation), Ok(Some(MembershipChange::Restart(MemberId(2)))));
        observation.list.members[1].peer_urls.push("http://10.77.0.12:2390".into());
        assert_eq!(call.change(&observation), Ok(Some(MembershipChange::Restart(MemberId(2)))));
        observation.list.members[1].peer_urls.remove(0);
        assert_eq!(call.change(&observation), Ok(None), "the member is matched by ID");
        observation.list.members.remove(1);
        assert!(call.change(&observation).is_err());
    }

    #[test]
    fn rejects_a_learner_peer_url_update_on_affected_versions() {
        let mut observation = sample::with_learner(3, "3.5.30").observation.expect("an observation");
        let call = update_peer_call(&observation, 2, "http://10.77.0.13:2390");
        assert!(call.change(&observation).expect_err("refused").contains("before 3.5.31"));
        observation.statuses.clear();
        assert!(call.change(&observation).is_err(), "no version is known");
        let observation = sample::with_learner(3, "3.5.31").observation.expect("an observation");
        assert_eq!(call.change(&observation), Ok(Some(MembershipChange::Restart(MemberId(3)))));
    }

    #[test]
    fn peer_url_update_may_cause_an_outage_only_if_requested_and_with_one_or_two_voters() {
        let accepted = |size, down: &[u8], outage| {
            let observation = sample::context(size, down).observation.expect("an observation");
            let MemberCall::UpdatePeer { member, to, .. } = update_peer_call(&observation, 0, "x") else {
                return false;
            };
            MemberCall::UpdatePeer { member, to, outage }.outage_accepted(&observation)
        };
        assert!(accepted(1, &[], true) && accepted(2, &[], true));
        assert!(!accepted(2, &[], false) && !accepted(3, &[], true) && !accepted(2, &[2], true));
    }
}
