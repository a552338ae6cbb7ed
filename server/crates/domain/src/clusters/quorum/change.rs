//! Evaluates the effect of a membership change on quorum. An allowed change never causes quorum loss for the members as
//! observed. The engine evaluates each change again immediately before making it.

use super::Tolerance;
use crate::clusters::MemberRole;
use crate::ids::MemberId;
use serde::{Deserialize, Serialize};

/// The state of a member that the quorum rules need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    pub id: MemberId,
    /// Empty until the member has started for the first time.
    pub name: String,
    pub role: MemberRole,
    /// Whether the member responds and follows a leader.
    pub healthy: bool,
}

/// All members of a cluster as observed at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// All members, including unreachable ones.
    pub members: Vec<MemberState>,
    /// The leader that the healthy voters follow.
    pub leader: Option<MemberId>,
    /// Whether etcd adds a member only while all voters are connected (before 3.5.30; see CHANGELOG-3.5).
    pub member_add_requires_all_voters: bool,
}

/// A step that changes the membership or briefly stops a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    AddLearner,
    Promote(MemberId),
    Remove(MemberId),
    /// The member is stopped and started again, for example to change its peer URL.
    Restart(MemberId),
    MoveLeader(MemberId),
}

/// The effect of a membership change on quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QuorumVerdict {
    /// Current voter counts.
    pub now: Tolerance,
    /// Voter counts after the change; for a restart, while the member is down.
    pub after: Tolerance,
    /// Why the change is refused; null if it is allowed.
    pub refused: Option<String>,
}

impl QuorumVerdict {
    /// Describes the state before and after: "3 of 3 voters healthy, can lose 1; after this step 3 of 4 needed, can
    /// lose 1".
    pub fn summary(&self) -> String {
        self.format_summary("after this step")
    }

    /// Describes the state before and during a restart.
    pub fn restart_summary(&self) -> String {
        self.format_summary("during the restart")
    }

    fn format_summary(&self, when: &str) -> String {
        format!(
            "{} of {} voters healthy, {}; {when} {} of {} needed, {}",
            self.now.healthy,
            self.now.voters,
            describe_tolerance(self.now),
            self.after.quorum,
            self.after.voters,
            describe_tolerance(self.after)
        )
    }

    /// Whether the change is allowed but removes the cluster's remaining fault tolerance.
    pub fn loses_fault_tolerance(&self) -> bool {
        self.refused.is_none() && self.now.tolerated_failures() > 0 && self.after.tolerated_failures() == 0
    }
}

fn describe_tolerance(tolerance: Tolerance) -> String {
    match (tolerance.has_quorum(), tolerance.tolerated_failures()) {
        (false, _) => "no quorum".into(),
        (true, 0) => "no fault tolerance".into(),
        (true, n) => format!("can lose {n}"),
    }
}

impl Roster {
    pub fn tolerance(&self) -> Tolerance {
        let voters = self.voters().count();
        Tolerance::new(voters, self.voters().filter(|m| m.healthy).count())
    }

    fn voters(&self) -> impl Iterator<Item = &MemberState> {
        self.members.iter().filter(|m| m.role == MemberRole::Voter)
    }

    fn member(&self, id: MemberId) -> Option<&MemberState> {
        self.members.iter().find(|m| m.id == id)
    }

    /// Returns the effect of `change` on quorum, and the reason if it is refused.
    pub fn evaluate(&self, change: &MembershipChange) -> QuorumVerdict {
        let now = self.tolerance();
        let (after, refused) = match self.tolerance_after(change, now) {
            Ok(after) if !now.has_quorum() => (after, Some(no_quorum_message(now))),
            Ok(after) if !after.has_quorum() => (after, Some(self.quorum_loss_message(change, after))),
            Ok(after) => (after, None),
            Err(reason) => (now, Some(reason)),
        };
        QuorumVerdict { now, after, refused }
    }

    /// Returns the voter counts after `change`, or the reason why the change is invalid.
    fn tolerance_after(&self, change: &MembershipChange, now: Tolerance) -> Result<Tolerance, String> {
        match change {
            MembershipChange::AddLearner => self.tolerance_after_adding_learner(now),
            MembershipChange::Promote(id) => {
                let member = self.require_member(*id)?;
                if member.role != MemberRole::Learner {
                    return Err(format!("{} is already a voter", display_name(member)));
                }
                if !member.healthy {
                    return Err(format!(
                        "{} is unreachable; promoting it would reduce fault tolerance",
                        display_name(member)
                    ));
                }
                Ok(Tolerance::new(now.voters + 1, now.healthy + 1))
            }
            MembershipChange::Remove(id) => {
                let member = self.require_member(*id)?;
                match member.role {
                    MemberRole::Learner => Ok(now),
                    MemberRole::Voter if now.voters == 1 => {
                        Err("The last voter cannot be removed; uninstall the cluster instead".into())
                    }
                    MemberRole::Voter => Ok(Tolerance::new(now.voters - 1, now.healthy - usize::from(member.healthy))),
                }
            }
            MembershipChange::Restart(id) => {
                let member = self.require_member(*id)?;
                let counts_for_quorum = member.role == MemberRole::Voter && member.healthy;
                Ok(Tolerance::new(now.voters, now.healthy - usize::from(counts_for_quorum)))
            }
            MembershipChange::MoveLeader(id) => {
                let member = self.require_member(*id)?;
                if member.role != MemberRole::Voter {
                    return Err(format!("{} is a learner; only a voter can be the leader", display_name(member)));
                }
                if !member.healthy {
                    return Err(format!("{} is unreachable, so it cannot become the leader", display_name(member)));
                }
                if self.leader == Some(*id) {
                    return Err(format!("{} is already the leader", display_name(member)));
                }
                Ok(now)
            }
        }
    }

    /// etcd allows one learner at a time (`--max-learners`). Before 3.5.30, it rejects a new learner while a voter is
    /// down.
    fn tolerance_after_adding_learner(&self, now: Tolerance) -> Result<Tolerance, String> {
        if let Some(learner) = self.members.iter().find(|m| m.role == MemberRole::Learner) {
            return Err(format!("{} is still a learner: promote or remove it first", display_name(learner)));
        }
        let down: Vec<String> = self.voters().filter(|m| !m.healthy).map(display_name).collect();
        if self.member_add_requires_all_voters && !down.is_empty() {
            return Err(format!(
                "Unreachable: {}. etcd before 3.5.30 and 3.6.11 cannot add a member while a voter is down; replace the \
                 failed member instead",
                down.join(", ")
            ));
        }
        Ok(now)
    }

    fn require_member(&self, id: MemberId) -> Result<&MemberState, String> {
        self.member(id).ok_or_else(|| format!("Member {id} not found in the cluster"))
    }

    fn quorum_loss_message(&self, change: &MembershipChange, after: Tolerance) -> String {
        let name_of = |id: &MemberId| self.member(*id).map_or_else(|| id.to_string(), display_name);
        let action = match change {
            MembershipChange::Remove(id) => format!("Removing {}", name_of(id)),
            MembershipChange::Restart(id) => format!("Stopping {}", name_of(id)),
            MembershipChange::Promote(id) => format!("Promoting {}", name_of(id)),
            MembershipChange::AddLearner => "Adding a learner".into(),
            MembershipChange::MoveLeader(_) => "Transferring leadership".into(),
        };
        format!(
            "{action} would leave {} of {} voters healthy, but quorum requires {}: writes would stop",
            after.healthy, after.voters, after.quorum
        )
    }

    /// Returns the roster after member `id` is removed. If it was the leader, another voter becomes the leader.
    #[must_use]
    pub fn without(&self, id: MemberId) -> Self {
        let leader = if self.leader == Some(id) { self.choose_next_leader(id).map(|m| m.id) } else { self.leader };
        let members = self.members.iter().filter(|m| m.id != id).cloned().collect();
        Self { members, leader, member_add_requires_all_voters: self.member_add_requires_all_voters }
    }

    /// Returns the voters to remove, in order, so that `voters` remain. Unhealthy voters come first, because removing
    /// them makes quorum easier to reach. The others follow in descending name order, with the leader last.
    pub fn surplus_voters(&self, voters: usize) -> Vec<MemberId> {
        let mut candidates: Vec<&MemberState> = self.voters().collect();
        candidates.sort_by(|a, b| b.name.cmp(&a.name));
        candidates.sort_by_key(|m| (m.healthy, self.leader == Some(m.id)));
        candidates.iter().take(candidates.len().saturating_sub(voters)).map(|m| m.id).collect()
    }

    /// Returns a healthy voter other than `leaving` to become the leader. It picks the first by name, so that plans are
    /// stable.
    pub fn choose_next_leader(&self, leaving: MemberId) -> Option<&MemberState> {
        self.voters().filter(|m| m.healthy && m.id != leaving).min_by(|a, b| a.name.cmp(&b.name))
    }
}

fn no_quorum_message(now: Tolerance) -> String {
    format!(
        "The cluster has no quorum ({} of {} voters healthy, {} needed), so etcd rejects all changes",
        now.healthy, now.voters, now.quorum
    )
}

fn display_name(member: &MemberState) -> String {
    if member.name.is_empty() { format!("member {}", member.id) } else { member.name.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Builds a roster from `(is_voter, healthy)` pairs, with IDs from 1. The first healthy voter is the leader.
    fn roster(members: &[(bool, bool)]) -> Roster {
        let members: Vec<MemberState> = members
            .iter()
            .zip(1..)
            .map(|(&(is_voter, healthy), id)| MemberState {
                id: MemberId(id),
                name: format!("m{id}"),
                role: if is_voter { MemberRole::Voter } else { MemberRole::Learner },
                healthy,
            })
            .collect();
        let leader = members.iter().find(|m| m.role == MemberRole::Voter && m.healthy).map(|m| m.id);
        Roster { members, leader, member_add_requires_all_voters: false }
    }

    fn all_changes(roster: &Roster) -> Vec<MembershipChange> {
        let for_each_member = |make: fn(MemberId) -> MembershipChange| roster.members.iter().map(move |m| make(m.id));
        for_each_member(MembershipChange::Promote)
            .chain(for_each_member(MembershipChange::Remove))
            .chain(for_each_member(MembershipChange::Restart))
            .chain(for_each_member(MembershipChange::MoveLeader))
            .chain([MembershipChange::AddLearner, MembershipChange::Remove(MemberId(99))])
            .collect()
    }

    /// Applies `change` member by member, without the arithmetic under test. A restarting member is down, and a new
    /// learner has not started.
    fn apply_change(before: &Roster, change: &MembershipChange) -> Roster {
        let mut after = before.clone();
        match change {
            MembershipChange::AddLearner => after.members.push(MemberState {
                id: MemberId(50),
                name: String::new(),
                role: MemberRole::Learner,
                healthy: false,
            }),
            MembershipChange::Promote(id) => {
                after.members.iter_mut().filter(|m| m.id == *id).for_each(|m| m.role = MemberRole::Voter);
            }
            MembershipChange::Remove(id) => after.members.retain(|m| m.id != *id),
            MembershipChange::Restart(id) => {
                after.members.iter_mut().filter(|m| m.id == *id).for_each(|m| m.healthy = false)
            }
            MembershipChange::MoveLeader(id) => after.leader = Some(*id),
        }
        after
    }

    fn voter_counts(roster: &Roster) -> (usize, usize) {
        let voters: Vec<&MemberState> = roster.members.iter().filter(|m| m.role == MemberRole::Voter).collect();
        (voters.iter().filter(|m| m.healthy).count(), voters.len())
    }

    fn assert_allowed_changes_keep_quorum(before: &Roster) {
        for change in all_changes(before) {
            let verdict = before.evaluate(&change);
            let ((healthy, voters), (healthy_after, voters_after)) =
                (voter_counts(before), voter_counts(&apply_change(before, &change)));
            assert_eq!((verdict.now.healthy, verdict.now.voters), (healthy, voters));
            if verdict.refused.is_none() {
                assert!(2 * healthy > voters, "{change:?} was allowed without quorum: {before:?}");
                assert!(2 * healthy_after > voters_after, "{change:?} caused quorum loss: {before:?}");
                assert_eq!(
                    (verdict.after.healthy, verdict.after.voters),
                    (healthy_after, voters_after),
                    "{change:?} of {before:?}"
                );
            }
        }
    }

    #[test]
    fn allowed_changes_keep_quorum_for_all_clusters_of_up_to_five_members() {
        let kinds = [(true, true), (true, false), (false, true), (false, false)];
        let mut clusters: Vec<Vec<(bool, bool)>> = vec![Vec::new()];
        for _ in 0..5 {
            clusters = clusters.into_iter().flat_map(|c| kinds.map(|k| [c.clone(), vec![k]].concat())).collect();
            clusters.iter().for_each(|c| assert_allowed_changes_keep_quorum(&roster(c)));
        }
        assert_eq!(clusters.len(), 1024);
    }

    proptest! {
        #[test]
        fn allowed_changes_keep_quorum_for_random_clusters_of_up_to_nine_members(
            members in proptest::collection::vec((any::<bool>(), any::<bool>()), 0..=9),
        ) {
            assert_allowed_changes_keep_quorum(&roster(&members));
        }

        /// A removal that keeps quorum is never refused.
        #[test]
        fn safe_voter_removals_are_allowed(
            members in proptest::collection::vec((any::<bool>(), any::<bool>()), 1..=9),
        ) {
            let before = roster(&members);
            let (healthy, voters) = voter_counts(&before);
            prop_assume!(2 * healthy > voters && voters > 1);
            for member in before.members.iter().filter(|m| m.role == MemberRole::Voter) {
                let safe = !member.healthy || 2 * (healthy - 1) > voters - 1;
                prop_assert_eq!(before.evaluate(&MembershipChange::Remove(member.id)).refused.is_none(), safe);
            }
        }
    }

    proptest! {
        /// Removing voters in the order of `surplus_voters` is never refused partway, and keeps at least as much fault
        /// tolerance as any other order.
        #[test]
        fn scale_down_removes_unhealthy_voters_first_and_no_removal_is_refused(
            healthy in proptest::collection::vec(any::<bool>(), 2..=9), seed in any::<usize>(),
        ) {
            let total = healthy.len();
            let voters = 1 + seed % (total - 1);
            // Make sure that a majority is healthy.
            let mut members: Vec<(bool, bool)> = healthy.into_iter().map(|up| (true, up)).collect();
            members.iter_mut().take(total / 2 + 1).for_each(|m| m.1 = true);
            let mut roster = roster(&members);
            let surplus = roster.surplus_voters(voters);
            prop_assert_eq!(surplus.len(), total - voters);
            for id in surplus {
                let down_first = roster.voters().all(|m| m.healthy) || !roster.require_member(id).expect("known").healthy;
                prop_assert!(down_first);
                prop_assert_eq!(roster.evaluate(&MembershipChange::Remove(id)).refused, None);
                roster = roster.without(id);
            }
            prop_assert_eq!(roster.tolerance().voters, voters);
        }
    }

    const HEALTHY_VOTER: (bool, bool) = (true, true);
    const DOWN_VOTER: (bool, bool) = (true, false);
    const LEARNER: (bool, bool) = (false, true);

    #[test]
    fn with_one_voter_down_only_that_voter_can_be_removed() {
        let two_of_three = roster(&[HEALTHY_VOTER, HEALTHY_VOTER, DOWN_VOTER]);
        let refused = two_of_three.evaluate(&MembershipChange::Remove(MemberId(1))).refused.expect("refused");
        assert_eq!(refused, "Removing m1 would leave 1 of 2 voters healthy, but quorum requires 2: writes would stop");
        let verdict = two_of_three.evaluate(&MembershipChange::Remove(MemberId(3)));
        assert_eq!(verdict.refused, None);
        assert_eq!(
            verdict.summary(),
            "2 of 3 voters healthy, no fault tolerance; after this step 2 of 2 needed, no fault tolerance"
        );
    }

    #[test]
    fn changes_are_refused_without_quorum() {
        let verdict = roster(&[HEALTHY_VOTER, DOWN_VOTER, DOWN_VOTER]).evaluate(&MembershipChange::Remove(MemberId(3)));
        assert!(
            verdict
                .refused
                .expect("refused")
                .starts_with("The cluster has no quorum (1 of 3 voters healthy, 2 needed)")
        );
    }

    #[test]
    fn add_learner_is_refused_if_a_learner_exists_or_if_etcd_before_3_5_30_has_a_voter_down() {
        assert!(
            roster(&[HEALTHY_VOTER, LEARNER])
                .evaluate(&MembershipChange::AddLearner)
                .refused
                .expect("refused")
                .contains("m2")
        );
        let mut down = roster(&[HEALTHY_VOTER, HEALTHY_VOTER, DOWN_VOTER]);
        assert_eq!(down.evaluate(&MembershipChange::AddLearner).refused, None);
        down.member_add_requires_all_voters = true;
        assert!(
            down.evaluate(&MembershipChange::AddLearner)
                .refused
                .expect("refused")
                .contains("replace the failed member")
        );
    }

    #[test]
    fn quorum_verdict_reports_fault_tolerance_for_promotion_removal_and_restart() {
        let verdict = roster(&[HEALTHY_VOTER, HEALTHY_VOTER, HEALTHY_VOTER, LEARNER])
            .evaluate(&MembershipChange::Promote(MemberId(4)));
        assert_eq!(verdict.summary(), "3 of 3 voters healthy, can lose 1; after this step 3 of 4 needed, can lose 1");
        assert!(!verdict.loses_fault_tolerance());
        assert!(
            roster(&[HEALTHY_VOTER, HEALTHY_VOTER, HEALTHY_VOTER])
                .evaluate(&MembershipChange::Remove(MemberId(1)))
                .loses_fault_tolerance()
        );
        let restart = roster(&[HEALTHY_VOTER, HEALTHY_VOTER, HEALTHY_VOTER])
            .evaluate(&MembershipChange::Restart(MemberId(1)))
            .restart_summary();
        assert_eq!(restart, "3 of 3 voters healthy, can lose 1; during the restart 2 of 3 needed, no fault tolerance");
        assert!(
            roster(&[HEALTHY_VOTER, (false, false)])
                .evaluate(&MembershipChange::Promote(MemberId(2)))
                .refused
                .is_some()
        );
        assert!(
            roster(&[HEALTHY_VOTER, HEALTHY_VOTER]).evaluate(&MembershipChange::Promote(MemberId(2))).refused.is_some(),
            "the member is already a voter"
        );
    }

    #[test]
    fn last_voter_cannot_be_removed_but_a_learner_can() {
        assert!(
            roster(&[HEALTHY_VOTER])
                .evaluate(&MembershipChange::Remove(MemberId(1)))
                .refused
                .expect("refused")
                .contains("uninstall")
        );
        assert_eq!(
            roster(&[HEALTHY_VOTER, (false, false)]).evaluate(&MembershipChange::Remove(MemberId(2))).refused,
            None
        );
    }

    #[test]
    fn leadership_transfers_only_to_another_healthy_voter() {
        let cluster = roster(&[HEALTHY_VOTER, DOWN_VOTER, HEALTHY_VOTER, LEARNER]);
        assert_eq!(cluster.choose_next_leader(MemberId(1)).map(|m| m.id), Some(MemberId(3)));
        assert_eq!(cluster.evaluate(&MembershipChange::MoveLeader(MemberId(3))).refused, None);
        for bad in [1, 2, 4] {
            assert!(cluster.evaluate(&MembershipChange::MoveLeader(MemberId(bad))).refused.is_some(), "{bad}");
        }
    }
}
