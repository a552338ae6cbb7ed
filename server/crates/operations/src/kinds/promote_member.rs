//! Promotes a learner once it has nearly caught up with the leader.

use crate::error::PlanError;
use crate::plan::effect::MemberCall;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use quorate_domain::clusters::quorum::{MembershipChange, Tolerance};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::MemberParams;

const KIND: OperationKind = OperationKind::PromoteMember;

pub(super) async fn plan(planner: &Planner, params: MemberParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    build_plan(&context, &params)
}

fn build_plan(context: &PlanningContext, params: &MemberParams) -> Result<Plan, PlanError> {
    let Some(id) = params.member else {
        return Err(PlanError::field("member", "Choose the learner to promote"));
    };
    let Some(member) = context.find_member("member", id)? else {
        return super::base_plan(KIND, context, "Promote a learner".into(), params);
    };
    let (target, member_ref) = (context.target(), member.member_ref());
    let mut plan =
        super::base_plan(KIND, context, format!("{}: promote {}", context.record.name, member_ref.name), params)?;
    plan.checks.push(context.quorum_check(
        &member_ref.name,
        &MembershipChange::Promote(id),
        "Wait until the learner is healthy, or remove it",
    ));
    plan.warnings.extend(Tolerance::size_advice(context.voter_count() + 1).map(Warning::Risk));
    plan.warnings.extend(membership::promotion_warning(context));
    let learners: Vec<String> = context.learner_names().into_iter().filter(|name| *name != member_ref.name).collect();
    let title = format!("Promote {} to a voting member", member_ref.name);
    // There is no rollback: a voter can only be removed, which is a separate operation.
    let promote =
        membership::member_call_step("promote", &title, &target, MemberCall::Promote(member_ref.clone()), None);
    plan.steps = vec![
        membership::catch_up_step(&target, &member_ref),
        crate::shared::space::shrink_after(promote, context, &target, &member_ref.name),
        membership::verify_step(&target, &context.down_member_names(), &learners, "promote-member"),
    ];
    plan.point_of_no_return = Some(1);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use quorate_domain::MemberId;
    use quorate_domain::clusters::MemberRole;
    use quorate_domain::operations::plan::Verdict;

    pub(crate) fn sample_plan() -> Plan {
        let mut context = sample::context(3, &[]);
        context.members[2].listed.is_learner = true;
        context.members[2].state.role = MemberRole::Learner;
        context.roster.members[2].role = MemberRole::Learner;
        let params = MemberParams { cluster: context.record.id.clone(), member: Some(MemberId(3)) };
        build_plan(&context, &params).expect("a plan")
    }

    #[test]
    fn promotion_waits_for_catch_up_and_rejects_a_voter() {
        let plan = sample_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        assert_eq!(plan.steps[0].key, "catch_up_lab3");
        let context = sample::context(3, &[]);
        let params = MemberParams { cluster: context.record.id.clone(), member: Some(MemberId(2)) };
        let plan = build_plan(&context, &params).expect("a plan");
        assert!(plan.checks.iter().any(|c| c.verdict == Verdict::Fail && c.message.contains("is already a voter")));
    }
}
