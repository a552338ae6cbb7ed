//! Resolves a NOSPACE alarm: compacts, defragments every member, checks the headroom, disarms the alarm and verifies a
//! write.

use crate::context::Planner;
use crate::effect::SpaceCall;
use crate::error::PlanError;
use crate::membership::{self, PlanningContext};
use crate::plan::{Plan, Step, Warning};
use crate::restoring::smallest_quota;
use crate::space::{self, FreeDiskSpace};
use quorate_domain::clusters::NOSPACE;
use quorate_domain::clusters::space::ReclaimSpaceParams;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::Verdict;

const KIND: OperationKind = OperationKind::ReclaimSpace;

pub(super) async fn plan(planner: &Planner, params: ReclaimSpaceParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    let disks = space::free_disk_space(&context).await;
    let mut plan = build_plan(&context, &params, &disks)?;
    let leader = space::leader_client(planner, &context).await;
    plan.checks.extend(space::kubernetes_check(leader.as_ref()).await);
    Ok(plan)
}

fn build_plan(
    context: &PlanningContext,
    params: &ReclaimSpaceParams,
    disks: &FreeDiskSpace,
) -> Result<Plan, PlanError> {
    let mut plan = super::base_plan(KIND, context, format!("{}: reclaim space", context.record.name), params)?;
    space::drop_version_and_alarm_checks(&mut plan, context, &[NOSPACE]);
    plan.warnings.push(Warning::Declared("All history before the current revision is deleted permanently. Current keys are not changed. Watchers that are \
         behind are canceled."
            .into()));
    let step = |key: &str, title: &str, call: SpaceCall| space::step(context, key, title, vec![call]);
    let title = "Compact the history to the current revision";
    plan.steps.push(step("compact", title, SpaceCall::Compact { revision: None }));
    plan.point_of_no_return = Some(0);
    // Low disk space is only a warning: the space that the defragmentation needs is known only after the compaction,
    // and is checked again then.
    space::defragment(&mut plan, context, &context.leader_last(membership::is_voter), disks, Verdict::Warn);
    let quota = smallest_quota(context.members.iter().filter_map(|member| member.config.as_ref().ok()));
    let headroom = SpaceCall::CheckHeadroom { quota: quota.into() };
    plan.steps.extend([
        Step { skippable: true, ..step("headroom", "Check that every database is below 90% of its quota", headroom) },
        step("disarm", "Disarm the NOSPACE alarm", SpaceCall::Disarm { alarms: vec![NOSPACE.into()] }),
        membership::verify_step(
            &context.target(),
            &context.down_member_names(),
            &context.learner_names(),
            "reclaim-space",
        ),
    ]);
    for learner in context.learner_names() {
        plan.warnings.push(Warning::Risk(format!(
            "etcd cannot defragment the learner {learner}. If its database is full, it raises the alarm again: remove it first."
        )));
    }
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::space::sample;

    fn plan_for(size: u8, down: &[u8]) -> Plan {
        let context = sample::context(size, down, &["memberID:1 alarm:NOSPACE"]);
        let params = ReclaimSpaceParams { cluster: context.record.id.clone() };
        build_plan(&context, &params, &sample::disks(50 << 20)).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(3, &[])
    }

    #[test]
    fn cluster_over_quota_can_reclaim_space_with_a_member_down() {
        let plan = plan_for(3, &[3]);
        let steps = ["compact", "defragment_lab2", "defragment_lab1", "headroom", "disarm", "verify"];
        assert_eq!(sample::step_keys(&plan), steps);
        for plan in [plan, sample_plan(), plan_for(1, &[])] {
            assert!(plan.can_start() && plan.confirm.is_none(), "{:?}", plan.checks);
        }
    }
}
