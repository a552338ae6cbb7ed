//! Transfers leadership to another voter. Rollback transfers it back.

use crate::error::PlanError;
use crate::plan::Plan;
use crate::plan::effect::MemberCall;
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::MemberParams;

const KIND: OperationKind = OperationKind::MoveLeader;

pub(super) async fn plan(planner: &Planner, params: MemberParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    build_plan(&context, params)
}

fn build_plan(context: &PlanningContext, mut params: MemberParams) -> Result<Plan, PlanError> {
    // With a single voter, propose the leader itself, so that the quorum check explains the problem.
    let proposed =
        context.roster.leader.map(|leader| context.roster.choose_next_leader(leader).map_or(leader, |m| m.id));
    params.member = params.member.or(proposed);
    let Some(to) = params.member else { return super::base_plan(KIND, context, "Transfer leadership".into(), &params) };
    let Some(member) = context.find_member("member", to)? else {
        return super::base_plan(KIND, context, "Transfer leadership".into(), &params);
    };
    let target = context.target();
    let mut plan = super::base_plan(
        KIND,
        context,
        format!("{}: transfer leadership to {}", context.record.name, member.name()),
        &params,
    )?;
    plan.checks.push(context.quorum_check(
        &member.name(),
        &MembershipChange::MoveLeader(to),
        "Choose another voting member",
    ));
    let current_leader = context.members.iter().find(|s| Some(s.listed.id) == context.roster.leader);
    plan.steps = vec![
        membership::member_call_step(
            "move_leader",
            &format!("Transfer leadership to {}", member.name()),
            &target,
            MemberCall::MoveLeader(member.member_ref()),
            current_leader.map(|member| MemberCall::MoveLeader(member.member_ref())),
        ),
        membership::verify_step(&target, &context.down_member_names(), &context.learner_names(), "move-leader"),
    ];
    plan.expected_seconds = 2;
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use quorate_domain::MemberId;
    use quorate_domain::operations::plan::Verdict;

    pub(crate) fn sample_plan() -> Plan {
        let context = sample::context(3, &[]);
        let params = MemberParams { cluster: context.record.id.clone(), member: None };
        build_plan(&context, params).expect("a plan")
    }

    #[test]
    fn proposes_a_healthy_follower_and_rejects_an_unhealthy_target() {
        let plan = sample_plan();
        assert_eq!(plan.params["member"], "2");
        assert_eq!(plan.steps[0].lanes[0].undo.len(), 1, "the rollback transfers leadership back");
        let context = sample::context(3, &[2]);
        let params_for = |id| MemberParams { cluster: context.record.id.clone(), member: Some(MemberId(id)) };
        let fails = |plan: &Plan| plan.checks.iter().any(|c| c.verdict == Verdict::Fail);
        assert!(fails(&build_plan(&context, params_for(2)).expect("a plan")), "member 2 is down");
        assert!(!fails(&build_plan(&context, params_for(3)).expect("a plan")));
        assert!(build_plan(&context, params_for(9)).is_err(), "no such member");
    }
}
