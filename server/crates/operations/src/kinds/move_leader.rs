//! Another voter takes the lead. Harmless, and taken back by moving it again.

use crate::{
    context::Planner,
    effect::MemberCall,
    error::PlanError,
    membership::{self, PlanningContext},
    plan::Plan,
};
use quorate_domain::{membership::MemberParams, operation::OperationKind, quorum::Change};

const KIND: OperationKind = OperationKind::MoveLeader;

pub(super) async fn plan(planner: &Planner, params: MemberParams) -> Result<Plan, PlanError> {
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    compose(&scene, params)
}

fn compose(scene: &PlanningContext, mut params: MemberParams) -> Result<Plan, PlanError> {
    // A single voter has nobody to hand over to: asked of itself, the rules say so.
    let proposed = scene.roster.leader.map(|leader| scene.roster.next_leader(leader).map_or(leader, |m| m.id));
    params.member = params.member.or(proposed);
    let Some(to) = params.member else { return super::done(KIND, scene, "Transfer leadership".into(), &params) };
    let Some(seat) = scene.seat("member", to)? else {
        return super::done(KIND, scene, "Transfer leadership".into(), &params);
    };
    let target = scene.target();
    let mut plan =
        super::done(KIND, scene, format!("{}: transfer leadership to {}", scene.record.name, seat.name()), &params)?;
    plan.checks.push(scene.ruling(&seat.name(), &Change::MoveLeader(to), "Choose another voting member"));
    let back = scene.seats.iter().find(|s| Some(s.listed.id) == scene.roster.leader);
    plan.steps = vec![
        membership::call_step(
            "move_leader",
            &format!("Transfer leadership to {}", seat.name()),
            &target,
            MemberCall::MoveLeader(seat.member()),
            back.map(|seat| MemberCall::MoveLeader(seat.member())),
        ),
        membership::verify_step(&target, &scene.down(), &scene.learners(), "move-leader"),
    ];
    plan.expected_seconds = 2;
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_domain::{MemberId, plan::Verdict};

    /// The lead of three members moves.
    pub(crate) fn sample_plan() -> Plan {
        let scene = sample::scene(3, &[]);
        let params = MemberParams { cluster: scene.record.id.clone(), member: None };
        compose(&scene, params).expect("a plan")
    }

    #[test]
    fn a_healthy_follower_is_proposed_and_the_answer_names_it() {
        let plan = sample_plan();
        assert_eq!(plan.params["member"], "2");
        assert_eq!(plan.steps[0].lanes[0].undo.len(), 1, "moving back");
        let scene = sample::scene(3, &[2]);
        let to = |id| MemberParams { cluster: scene.record.id.clone(), member: Some(MemberId(id)) };
        let fails = |plan: &Plan| plan.checks.iter().any(|c| c.verdict == Verdict::Fail);
        assert!(fails(&compose(&scene, to(2)).expect("a plan")), "it is down");
        assert!(!fails(&compose(&scene, to(3)).expect("a plan")));
        assert!(compose(&scene, to(9)).is_err(), "no such member");
    }
}
