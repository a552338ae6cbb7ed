//! A learner gets a vote, once it has nearly all of the leader's log.

use crate::{
    context::Planner,
    effect::MemberCall,
    error::PlanError,
    membership::{self, PlanningContext},
    plan::Plan,
};
use quorate_domain::{
    membership::MemberParams,
    operation::OperationKind,
    quorum::{Change, Tolerance},
};

const KIND: OperationKind = OperationKind::PromoteMember;

pub(super) async fn plan(planner: &Planner, params: MemberParams) -> Result<Plan, PlanError> {
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    compose(&scene, &params)
}

fn compose(scene: &PlanningContext, params: &MemberParams) -> Result<Plan, PlanError> {
    let Some(id) = params.member else {
        return Err(PlanError::field("member", "Choose the learner to promote"));
    };
    let Some(seat) = scene.seat("member", id)? else {
        return super::done(KIND, scene, "Promote a learner".into(), params);
    };
    let (target, who) = (scene.target(), seat.member());
    let mut plan = super::done(KIND, scene, format!("{}: promote {}", scene.record.name, who.name), params)?;
    plan.checks.push(scene.ruling(&who.name, &Change::Promote(id), "Wait until the learner is healthy, or remove it"));
    plan.warnings.extend(Tolerance::advice(scene.voters() + 1));
    plan.warnings.extend(membership::promotion_mark(scene));
    let learners: Vec<String> = scene.learners().into_iter().filter(|name| *name != who.name).collect();
    plan.steps = vec![
        membership::catch_up_step(&target, &who),
        // Taking a vote away again means to remove the member, which is a plan of its own.
        membership::call_step(
            "promote",
            &format!("Promote {} to a voting member", who.name),
            &target,
            MemberCall::Promote(who),
            None,
        ),
        membership::verify_step(&target, &scene.down(), &learners, "promote-member"),
    ];
    plan.point_of_no_return = Some(1);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_domain::{MemberId, cluster::MemberRole, plan::Verdict};

    /// The third of three members is a learner.
    pub(crate) fn sample_plan() -> Plan {
        let mut scene = sample::scene(3, &[]);
        scene.seats[2].listed.is_learner = true;
        scene.seats[2].standing.role = MemberRole::Learner;
        scene.roster.members[2].role = MemberRole::Learner;
        let params = MemberParams { cluster: scene.record.id.clone(), member: Some(MemberId(3)) };
        compose(&scene, &params).expect("a plan")
    }

    #[test]
    fn it_waits_for_the_log_first_and_a_voter_is_not_promoted() {
        let plan = sample_plan();
        assert!(plan.startable(), "{:?}", plan.checks);
        assert_eq!(plan.steps[0].key, "catch_up_lab3");
        let scene = sample::scene(3, &[]);
        let params = MemberParams { cluster: scene.record.id.clone(), member: Some(MemberId(2)) };
        let plan = compose(&scene, &params).expect("a plan");
        assert!(plan.checks.iter().any(|c| c.verdict == Verdict::Fail && c.answer.contains("is already a voter")));
    }
}
