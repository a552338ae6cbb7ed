//! Defragments members one at a time, the leader last and after a leadership transfer.

use crate::{
    context::Planner,
    error::PlanError,
    membership::{self, PlanningContext, Seat},
    plan::Plan,
    space::{self, Disks},
};
use quorate_domain::{cluster::NOSPACE, operation::OperationKind, plan::Verdict, space::DefragmentParams};

const KIND: OperationKind = OperationKind::Defragment;

pub(super) async fn plan(planner: &Planner, params: DefragmentParams) -> Result<Plan, PlanError> {
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    let disks = space::disks(&scene).await;
    compose(&scene, &params, &disks)
}

fn compose(scene: &PlanningContext, params: &DefragmentParams, disks: &Disks) -> Result<Plan, PlanError> {
    for id in &params.members {
        if let Some(learner) = scene.seat("members", *id)?.filter(|seat| !membership::votes(seat)) {
            return Err(PlanError::field("members", format!("etcd cannot defragment the learner {}", learner.name())));
        }
    }
    let chosen = |seat: &Seat| params.members.is_empty() || params.members.contains(&seat.listed.id);
    let seats = scene.leader_last(|seat| membership::votes(seat) && chosen(seat));
    let which = match seats.as_slice() {
        [only] => only.name(),
        _ => format!("{} members, one at a time", seats.len()),
    };
    let mut plan = super::done(KIND, scene, format!("{}: defragment {which}", scene.record.name), params)?;
    space::allow(&mut plan, scene, &[NOSPACE]);
    space::defragment(&mut plan, scene, &seats, disks, Verdict::Fail);
    plan.steps.push(space::verify_step(scene, &scene.down(), "defragment"));
    if space::has_alarm(scene, NOSPACE) {
        plan.warnings.push("The NOSPACE alarm stays raised. Use Reclaim space to disarm it.".into());
    }
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::space::sample;

    fn plan_of(scene: &PlanningContext, free: u64) -> Plan {
        let params = DefragmentParams { cluster: scene.record.id.clone(), members: Vec::new() };
        compose(scene, &params, &sample::disks(free)).expect("a plan")
    }

    /// Three healthy members.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(&sample::scene(3, &[], &[]), 1 << 30)
    }

    #[test]
    fn the_leader_is_last_and_a_single_member_needs_confirmation() {
        let plan = sample_plan();
        assert_eq!(sample::keys(&plan), ["defragment_lab2", "defragment_lab3", "defragment_lab1", "verify"]);
        assert!(plan.startable() && plan.confirm.is_none(), "{:?}", plan.checks);
        let single = plan_of(&sample::scene(1, &[], &[]), 1 << 30);
        assert!(single.startable() && single.confirm.is_some(), "{:?}", single.checks);
    }

    #[test]
    fn a_full_disk_a_member_down_and_corruption_are_refused() {
        assert!(!plan_of(&sample::scene(3, &[], &[]), 100 << 20).startable());
        assert!(!plan_of(&sample::scene(3, &[3], &[]), 1 << 30).startable());
        assert!(!plan_of(&sample::scene(3, &[], &["memberID:1 alarm:CORRUPT"]), 1 << 30).startable());
    }
}
