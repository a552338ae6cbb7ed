//! Ends a NOSPACE alarm: compacts, defragments every member, checks the headroom, disarms the alarm and verifies a write.

use crate::{
    context::Planner,
    effect::SpaceCall,
    error::PlanError,
    membership::{self, PlanningContext},
    plan::{Plan, Step},
    restoring::smallest_quota,
    space::{self, Disks},
};
use quorate_domain::{cluster::NOSPACE, operation::OperationKind, plan::Verdict, space::ReclaimSpaceParams};

const KIND: OperationKind = OperationKind::ReclaimSpace;

pub(super) async fn plan(planner: &Planner, params: ReclaimSpaceParams) -> Result<Plan, PlanError> {
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    let disks = space::disks(&scene).await;
    let mut plan = compose(&scene, &params, &disks)?;
    let leader = space::leader(planner, &scene).await;
    plan.checks.extend(space::kubernetes_check(leader.as_ref()).await);
    Ok(plan)
}

fn compose(scene: &PlanningContext, params: &ReclaimSpaceParams, disks: &Disks) -> Result<Plan, PlanError> {
    let mut plan = super::done(KIND, scene, format!("{}: reclaim space", scene.record.name), params)?;
    space::allow(&mut plan, scene, &[NOSPACE]);
    plan.warnings.push(
        "All history before the current revision is deleted permanently. Current keys are not changed. Watchers that are \
         behind are canceled."
            .into(),
    );
    let step = |key: &str, title: &str, call: SpaceCall| space::step(scene, key, title, vec![call]);
    let title = "Compact the history to the current revision";
    plan.steps.push(step("compact", title, SpaceCall::Compact { revision: None }));
    plan.point_of_no_return = Some(0);
    // Only a warning: the size of the copy is known after the compaction, and is checked again then.
    space::defragment(&mut plan, scene, &scene.leader_last(membership::votes), disks, Verdict::Warn);
    let quota = smallest_quota(scene.seats.iter().filter_map(|seat| seat.config.as_ref().ok()));
    let headroom = SpaceCall::CheckHeadroom { quota: quota.into() };
    plan.steps.extend([
        Step { skippable: true, ..step("headroom", "Check that every database is below 90% of its quota", headroom) },
        step("disarm", "Disarm the NOSPACE alarm", SpaceCall::Disarm { alarms: vec![NOSPACE.into()] }),
        membership::verify_step(&scene.target(), &scene.down(), &scene.learners(), "reclaim-space"),
    ]);
    for learner in scene.learners() {
        plan.warnings.push(format!(
            "etcd cannot defragment the learner {learner}. If its database is full, it raises the alarm again: remove it first."
        ));
    }
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::space::sample;

    fn plan_of(size: u8, down: &[u8]) -> Plan {
        let scene = sample::scene(size, down, &["memberID:1 alarm:NOSPACE"]);
        let params = ReclaimSpaceParams { cluster: scene.record.id.clone() };
        compose(&scene, &params, &sample::disks(50 << 20)).expect("a plan")
    }

    /// Three members with a NOSPACE alarm.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(3, &[])
    }

    #[test]
    fn a_full_cluster_is_not_refused_even_with_a_member_down() {
        let plan = plan_of(3, &[3]);
        let steps = ["compact", "defragment_lab2", "defragment_lab1", "headroom", "disarm", "verify"];
        assert_eq!(sample::keys(&plan), steps);
        for plan in [plan, sample_plan(), plan_of(1, &[])] {
            assert!(plan.startable() && plan.confirm.is_none(), "{:?}", plan.checks);
        }
    }
}
