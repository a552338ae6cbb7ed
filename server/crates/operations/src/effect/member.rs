//! Changes of who is in a cluster and who leads, as data. Invariant: each says by itself what it would change in the
//! cluster as observed, or that it is done already; whether that is safe is `domain::quorum`'s to say.

use crate::observe::Observation;
use quorate_domain::{MemberId, cluster::MemberRole, quorum::MembershipChange};
use serde::{Deserialize, Serialize};

/// What etcd does to a learner whose peer URL is updated, before it was mended.
pub(crate) const LEARNER_PROMOTION_BUG: &str =
    "etcd before 3.5.31 and 3.6.12 silently promotes a learner when its peer URL is updated";

/// A member of a cluster as a plan names it. One that is not in the cluster yet has no id: etcd gives it when it is added,
/// and until then it is known by its peer URL. One that is gives its id, so that a later member at the same URL is never
/// taken for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRef {
    /// Its name, for people.
    pub name: String,
    /// Its id, where it had one when the plan was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<MemberId>,
    /// Its peer URL.
    pub peer_url: String,
    /// Its client URL, for runbooks.
    pub client_url: String,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberCall {
    /// A new member joins as a learner.
    AddLearner(MemberRef),
    /// A learner gets a vote.
    Promote(MemberRef),
    /// A member leaves.
    Remove(MemberRef),
    /// This voter takes the lead.
    MoveLeader(MemberRef),
    /// Another healthy voter takes the lead, if this member has it.
    #[serde(rename = "step_aside")]
    StepDown(MemberRef),
    /// The others reach a member at another peer URL from then on; it listens there after its next start.
    UpdatePeer {
        /// The member.
        member: MemberRef,
        /// Its only peer URL from then on.
        to: String,
        /// A person declared, by typing the cluster's name, that writes may stop meanwhile, because no voter is to spare.
        #[serde(default)]
        outage: bool,
    },
}

impl MemberCall {
    /// Whom it is about.
    pub fn member(&self) -> &MemberRef {
        match self {
            Self::AddLearner(m) | Self::Promote(m) | Self::Remove(m) | Self::MoveLeader(m) | Self::StepDown(m) => m,
            Self::UpdatePeer { member, .. } => member,
        }
    }

    /// Whether a person accepted that this stops writes for a moment, in a cluster that has no voter to spare at its best.
    pub fn outage_accepted(&self, observation: &Observation) -> bool {
        let tolerance = observation.roster.tolerance();
        matches!(self, Self::UpdatePeer { outage: true, .. }) && tolerance.voters <= 2 && tolerance.has_quorum()
    }

    /// What it would change in the cluster as `seen`; none when that is so already.
    ///
    /// # Errors
    /// It makes no sense there, in words.
    pub fn change(&self, observation: &Observation) -> Result<Option<MembershipChange>, String> {
        let member = self.member();
        let listed = observation.find(member);
        let missing = || format!("{} is no longer a member of the cluster. Review the plan again", member.name);
        Ok(match (self, listed) {
            (Self::AddLearner(_), None) => Some(MembershipChange::AddLearner),
            (Self::AddLearner(_), Some(_)) | (Self::Remove(_) | Self::StepDown(_), None) => None,
            (Self::Promote(_) | Self::MoveLeader(_) | Self::UpdatePeer { .. }, None) => return Err(missing()),
            (Self::Promote(_), Some(m)) => m.is_learner.then_some(MembershipChange::Promote(m.id)),
            (Self::Remove(_), Some(m)) => Some(MembershipChange::Remove(m.id)),
            (Self::MoveLeader(_), Some(m)) => {
                (observation.roster.leader != Some(m.id)).then_some(MembershipChange::MoveLeader(m.id))
            }
            (Self::UpdatePeer { to, .. }, Some(m)) if m.peer_urls == [to.as_str()] => None,
            (Self::UpdatePeer { .. }, Some(m)) if m.is_learner && !observation.updates_learners_safely() => {
                return Err(format!("{} is a learner, and {LEARNER_PROMOTION_BUG}", member.name));
            }
            // While the others look for it in one place and it listens in another, it may be lost to them.
            (Self::UpdatePeer { .. }, Some(m)) => Some(MembershipChange::Restart(m.id)),
            (Self::StepDown(_), Some(m)) if observation.roster.leader != Some(m.id) => None,
            (Self::StepDown(_), Some(m)) => {
                let next = observation.roster.next_leader(m.id);
                let is_only_voter =
                    observation.roster.members.iter().filter(|m| m.role == MemberRole::Voter).count() == 1;
                match next {
                    Some(next) => Some(MembershipChange::MoveLeader(next.id)),
                    // The only voter has nobody to hand the lead to.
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

    /// As etcdctl says it.
    pub fn etcdctl_args(&self) -> String {
        let id = |m: &MemberRef| m.id.map_or_else(|| format!("<id of {}>", m.name), |id| id.to_string());
        match self {
            Self::AddLearner(m) => format!("member add {} --learner --peer-urls={}", m.name, m.peer_url),
            Self::Promote(m) => format!("member promote {}  # {}", id(m), m.name),
            Self::Remove(m) => format!("member remove {}  # {}", id(m), m.name),
            Self::MoveLeader(m) => format!("move-leader {}  # to {}", id(m), m.name),
            Self::StepDown(m) => format!("move-leader <another healthy voter>  # if {} is the leader", m.name),
            Self::UpdatePeer { member: m, to, .. } => {
                format!("member update {} --peer-urls={to}  # {}", id(m), m.name)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_etcd::ListedMember;

    fn update(observation: &Observation, i: usize, to: &str) -> MemberCall {
        let ListedMember { id, name, peer_urls, .. } = observation.list.members[i].clone();
        let member = MemberRef { name, id: Some(id), peer_url: peer_urls[0].clone(), client_url: String::new() };
        MemberCall::UpdatePeer { member, to: to.into(), outage: false }
    }

    #[test]
    fn peer_url_update_counts_as_a_restart_until_applied() {
        let mut observation = sample::context(3, &[]).observation.expect("seen");
        let call = update(&observation, 1, "http://10.77.0.12:2390");
        assert_eq!(call.change(&observation), Ok(Some(MembershipChange::Restart(MemberId(2)))));
        observation.list.members[1].peer_urls.push("http://10.77.0.12:2390".into());
        assert_eq!(
            call.change(&observation),
            Ok(Some(MembershipChange::Restart(MemberId(2)))),
            "the old one is there still"
        );
        observation.list.members[1].peer_urls.remove(0);
        assert_eq!(call.change(&observation), Ok(None), "found by its id");
        observation.list.members.remove(1);
        assert!(call.change(&observation).is_err());
    }

    #[test]
    fn rejects_a_learner_peer_url_update_on_affected_versions() {
        let mut observation = sample::with_learner(3, "3.5.30").observation.expect("seen");
        let call = update(&observation, 2, "http://10.77.0.13:2390");
        assert!(call.change(&observation).expect_err("refused").contains("before 3.5.31"));
        observation.statuses.clear();
        assert!(call.change(&observation).is_err(), "no version is known");
        let observation = sample::with_learner(3, "3.5.31").observation.expect("seen");
        assert_eq!(call.change(&observation), Ok(Some(MembershipChange::Restart(MemberId(3)))));
    }

    #[test]
    fn outage_is_accepted_only_with_one_or_two_voters() {
        let accepted = |size, down: &[u8], outage| {
            let observation = sample::context(size, down).observation.expect("seen");
            let MemberCall::UpdatePeer { member, to, .. } = update(&observation, 0, "x") else { return false };
            MemberCall::UpdatePeer { member, to, outage }.outage_accepted(&observation)
        };
        assert!(accepted(1, &[], true) && accepted(2, &[], true));
        assert!(!accepted(2, &[], false) && !accepted(3, &[], true) && !accepted(2, &[2], true));
    }
}
