//! Derives from a plan's effects which members each step interrupts.

use super::{Lane, Plan, StepRole};
use crate::plan::effect::{Action, Condition, Effect, LaneLocation, MemberCall, Run, SpaceCall};
use crate::plan::service::{self, STOP_TIMEOUT_SECONDS};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::operations::{Disruption, OperationKind};
use quorate_rules::operations::planned_events::{Phase, StepImpact};

impl Plan {
    /// The impact of the step `index` on the cluster with these `members`.
    pub fn step_impact(&self, index: usize, phase: Phase, members: &[ClusterMemberRecord]) -> StepImpact {
        let mut impact = StepImpact::default();
        let Some(step) = self.steps.get(index) else { return impact };

        let is_stopped = |member: &&ClusterMemberRecord| match self.kind().map(OperationKind::disruption) {
            // A restore prepares its data while the cluster still serves clients.
            Some(Disruption::ClusterDown) => self.steps_with(StepRole::Hold).all(|block| block <= index),
            Some(Disruption::HostsDown) => step.lanes.first().is_some_and(|lane| is_on_host_of(lane, member)),
            _ => step
                .lanes
                .iter()
                .any(|lane| actions(lane, phase).iter().any(|action| interrupts(&action.effect, lane, member))),
        };
        impact.stopped = members.iter().filter(is_stopped).map(|member| member.name.clone()).collect();
        impact.loses_quorum = impact.stopped.len() * 2 >= members.len();

        for action in step.lanes.iter().flat_map(|lane| actions(lane, phase)) {
            match &action.effect {
                Effect::Member { call: MemberCall::Remove(member), .. } => impact.removed.push(member.name.clone()),
                Effect::Member { call: MemberCall::AddLearner(member) | MemberCall::Promote(member), .. } => {
                    impact.joined.push(member.name.clone())
                }
                Effect::Member { call: MemberCall::MoveLeader(_) | MemberCall::StepDown(_), .. } => {
                    impact.moves_leader = true
                }
                _ => {}
            }
        }
        impact
    }
}

fn actions(lane: &Lane, phase: Phase) -> &[Action] {
    match phase {
        Phase::AwaitingConfirmation => &[],
        Phase::Running => &lane.actions,
        Phase::RollingBack => &lane.undo,
    }
}

fn is_on_host_of(lane: &Lane, member: &ClusterMemberRecord) -> bool {
    matches!(&lane.location, LaneLocation::Host { id, .. } if member.host.as_ref() == Some(id))
}

fn interrupts(effect: &Effect, lane: &Lane, member: &ClusterMemberRecord) -> bool {
    match effect {
        // This guard also precedes indirect restarts, such as a package installation.
        Effect::Guard { condition: Condition::CanStop { member: target, .. }, .. } => target.name == member.name,
        Effect::Space { call: SpaceCall::Defragment { member: target, .. }, .. } => target.name == member.name,
        Effect::Run(run) if is_on_host_of(lane, member) => {
            let service = service::of(&member.layout);
            let stops = [service.restart(), service.stop(STOP_TIMEOUT_SECONDS)];
            let own = words_after_script(run);
            let is_same =
                |stop: Action| matches!(&stop.effect, Effect::Run(stop) if words_after_script(stop).ends_with(own));
            !own.is_empty() && stops.into_iter().chain(service.restart_without_waiting().pop()).any(is_same)
        }
        _ => false,
    }
}

/// The plan of an earlier release has another script around the same command, or none.
fn words_after_script(run: &Run) -> &[String] {
    run.argv.rsplit(|word| word.contains('\n')).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{remove_member, restore_in_place, rolling_restart};
    use crate::shared::membership::sample;

    fn impact(plan: &Plan, key: &str, phase: Phase) -> StepImpact {
        let index = plan.steps.iter().position(|step| step.key.starts_with(key)).expect(key);
        plan.step_impact(index, phase, &sample::context(3, &[]).record.members)
    }

    #[test]
    fn a_restart_stops_one_member_and_only_while_it_runs() {
        let plan = rolling_restart::tests::sample_plan();
        let expected = StepImpact { stopped: vec!["lab2".into()], moves_leader: true, ..StepImpact::default() };
        assert_eq!(impact(&plan, "restart_lab2", Phase::Running), expected);
        assert_eq!(impact(&plan, "restart_lab2", Phase::AwaitingConfirmation), StepImpact::default());
        assert_eq!(impact(&plan, "verify", Phase::Running), StepImpact::default());
    }

    #[test]
    fn a_stored_plan_stops_its_member_whatever_its_script() {
        for (argv, stopped) in [
            (&["systemctl", "restart", "etcd.service"][..], 1),
            (&["/bin/sh", "-c", "an earlier\nscript", "stop", "etcd.service", "15"], 1),
            (&["systemctl", "restart", "other.service"], 0),
            (&["/bin/sh", "-c", "another\nscript"], 0),
        ] {
            let mut plan = rolling_restart::tests::sample_plan();
            plan.steps[0].lanes[0].actions = vec![Run::new(argv.iter().copied()).into()];
            assert_eq!(impact(&plan, "restart_lab2", Phase::Running).stopped.len(), stopped, "{argv:?}");
        }
    }

    #[test]
    fn a_restore_stops_the_cluster_after_its_preparation() {
        let plan = restore_in_place::tests::sample_plan();
        assert_eq!(impact(&plan, "prepare", Phase::Running), StepImpact::default());
        let closed = impact(&plan, "open_", Phase::AwaitingConfirmation);
        assert_eq!((closed.stopped.len(), closed.loses_quorum), (3, true));
    }

    #[test]
    fn a_lock_and_a_removal_affect_one_member() {
        let lock =
            impact(&crate::shared::host_maintenance::tests::sample_lock_plan(), "return_", Phase::AwaitingConfirmation);
        assert_eq!((lock.stopped.len(), lock.loses_quorum), (1, false));

        let removal = remove_member::tests::sample_plan();
        assert_eq!(impact(&removal, "remove_", Phase::Running).removed.len(), 1);
        assert_eq!(impact(&removal, "lay_to_rest", Phase::Running).stopped.len(), 1);
    }
}
