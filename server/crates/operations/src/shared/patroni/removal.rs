//! Delays the removal of a healthy member until Patroni knows a member that stays.

use crate::error::CallError;
use crate::plan::effect::{Condition, Effect, MemberCall, MemberRef};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning, final_members};
use crate::planner::Planner;
use quorate_domain::ClusterId;
use quorate_domain::clusters::patroni::PatroniScope;
use quorate_domain::operations::OperationParams;
use quorate_domain::operations::acceptance::PATRONI_WAIT;
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_rules::clusters::patroni::removal;

/// Allows for a console restart, which starts the wait again, and makes the wait long enough to be cancelled.
const EXTRA_WAIT_SECONDS: u32 = 600;
const OVERRIDE_ADVICE: &str = "A removal before then can demote the primary. If Patroni's \"hosts\" setting names a member that stays, you can skip the wait";

impl Planner {
    pub(crate) fn add_patroni_wait(&self, scopes: Option<&[PatroniScope]>, plan: &mut Plan) {
        let skips = match plan.params() {
            Some(OperationParams::RemoveMember(params)) => params.skip_patroni_wait,
            Some(OperationParams::ShrinkCluster(params)) => params.skip_patroni_wait,
            Some(OperationParams::MoveMembers(params)) => params.skip_patroni_wait,
            _ => return,
        };
        let (Some(seconds), Some(id)) = (removal::refresh_seconds(scopes), plan.cluster.clone()) else { return };
        if scopes.is_none() && !plan.can_start() {
            return;
        }
        plan.warnings
            .push(Warning::Risk(scopes.map_or(removal::UNKNOWN_WARNING, |_| removal::ENDPOINTS_WARNING).into()));

        let known = self.clusters.last_known_members(&id);
        let is_down =
            |leaving: &MemberRef| known.iter().any(|member| Some(member.id) == leaving.id && member.poll_failed());
        let Some(index) = wait_index(&plan.steps, is_down) else { return };
        if skips {
            return plan.warnings.push(Warning::Accepted(
                "The removal does not wait for Patroni, which can demote its primary.".into(),
            ));
        }

        let members: Vec<String> = final_members(plan).into_iter().flatten().map(|member| member.name).collect();
        let left = removal::seconds_left(&known, &members, seconds, self.environment.now()).unwrap_or(seconds.into());
        if left > 0 {
            let message = format!("the removal waits up to {left} s, until Patroni has reread the member list");
            plan.checks.push(Check::new(PATRONI_WAIT.check, "", Verdict::Warn, message, OVERRIDE_ADVICE));
            plan.expected_seconds = plan.expected_seconds.saturating_add(u32::try_from(left).unwrap_or(seconds));
        }

        let condition = Condition::LongHealthy { cluster: id, members, seconds };
        let wait = Effect::Wait { condition, deadline_seconds: seconds.saturating_add(EXTRA_WAIT_SECONDS) };
        let location = plan.steps[index].lanes[0].location.clone();
        let lane = Lane::new(location, ReversibleActions { actions: vec![wait.into()], undo: Vec::new() });
        let step = Step::new("patroni_wait", "Wait until Patroni knows a member that stays", vec![lane]);
        plan.insert_step(index, Step { skippable: true, ..step });
    }

    /// Evaluates [`Condition::LongHealthy`].
    pub(crate) fn check_long_healthy(&self, id: &ClusterId, members: &[String], seconds: u32) -> Result<(), CallError> {
        let known = self.clusters.last_known_members(id);
        match removal::seconds_left(&known, members, seconds, self.environment.now()) {
            Some(0) => Ok(()),
            Some(left) => {
                Err(format!("{} s left. To stop waiting, cancel and skip this step", left.next_multiple_of(10)).into())
            }
            None => Err("no member that stays is healthy".into()),
        }
    }
}

/// The wait precedes the first removal of a healthy member, and the leadership transfer for it. A rollback during the
/// wait would otherwise remove the new leader.
fn wait_index(steps: &[Step], is_down: impl Fn(&MemberRef) -> bool) -> Option<usize> {
    let position = |is_match: &dyn Fn(&MemberCall) -> bool| {
        steps.iter().position(|step| {
            let mut actions = step.lanes.iter().flat_map(|lane| &lane.actions);
            actions.any(|action| matches!(&action.effect, Effect::Member { call, .. } if is_match(call)))
        })
    };
    let removal = position(&|call| matches!(call, MemberCall::Remove(leaving) if !is_down(leaving)))?;
    let transfer = position(&|call| matches!(call, MemberCall::MoveLeader(_) | MemberCall::StepDown(_)));
    Some(transfer.map_or(removal, |transfer| transfer.min(removal)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::move_members::tests::sample_plan;

    #[test]
    fn wait_precedes_the_leadership_transfer_and_is_only_for_healthy_members() {
        let steps = sample_plan().steps;
        assert_eq!(wait_index(&steps, |_| false).map(|index| steps[index].key.as_str()), Some("lead"));
        assert_eq!(wait_index(&steps, |_| true), None);
    }
}
