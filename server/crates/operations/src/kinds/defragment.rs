//! Defragments members one at a time, the leader last and after a leadership transfer.

use crate::error::PlanError;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use crate::shared::space::{self, FreeDiskSpace};
use quorate_domain::clusters::NOSPACE;
use quorate_domain::clusters::space::DefragmentParams;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::Verdict;

const KIND: OperationKind = OperationKind::Defragment;

pub(super) async fn plan(planner: &Planner, params: DefragmentParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    let disks = space::free_disk_space(&context).await;
    build_plan(&context, &params, &disks)
}

fn build_plan(context: &PlanningContext, params: &DefragmentParams, disks: &FreeDiskSpace) -> Result<Plan, PlanError> {
    for id in &params.members {
        if let Some(learner) = context.find_member("members", *id)?.filter(|member| !membership::is_voter(member)) {
            return Err(PlanError::field("members", format!("etcd cannot defragment the learner {}", learner.name())));
        }
    }
    let chosen = |member: &ClusterMember| params.members.is_empty() || params.members.contains(&member.listed.id);
    let members = context.leader_last(|member| membership::is_voter(member) && chosen(member));
    let subject = match members.as_slice() {
        [only] => only.name(),
        _ => format!("{} members, one at a time", members.len()),
    };
    let mut plan = super::base_plan(KIND, context, format!("{}: defragment {subject}", context.record.name), params)?;
    space::drop_version_and_alarm_checks(&mut plan, context, &[NOSPACE]);
    space::defragment(&mut plan, context, &members, disks, Verdict::Fail);
    plan.steps.push(space::verify_step(context, &context.down_member_names(), "defragment"));
    if space::has_alarm(context, NOSPACE) {
        plan.warnings.push(Warning::Cost("The NOSPACE alarm stays raised. Use Reclaim space to disarm it.".into()));
    }
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::space::sample;

    fn plan_with(context: &PlanningContext, free: u64) -> Plan {
        let params = DefragmentParams { cluster: context.record.id.clone(), members: Vec::new() };
        build_plan(context, &params, &sample::disks(free)).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_with(&sample::context(3, &[], &[]), 1 << 30)
    }

    #[test]
    fn defragments_the_leader_last_and_a_single_member_needs_confirmation() {
        let plan = sample_plan();
        assert_eq!(sample::step_keys(&plan), ["defragment_lab2", "defragment_lab3", "defragment_lab1", "verify"]);
        assert!(plan.can_start() && plan.confirm.is_none(), "{:?}", plan.checks);
        let single = plan_with(&sample::context(1, &[], &[]), 1 << 30);
        assert!(single.can_start() && single.confirm.is_some(), "{:?}", single.checks);
    }

    #[test]
    fn warns_about_the_defragmentation_bugs_of_the_running_version() {
        for (version, warnings) in [("3.5.16", 3), ("3.5.23", 0), ("3.6.4", 3), ("3.6.5", 0)] {
            let mut context = sample::context(3, &[], &[]);
            for reply in context.observation.as_mut().expect("a quorum").statuses.values_mut() {
                reply.status.version = version.into();
            }
            let plan = plan_with(&context, 1 << 30);
            assert!(plan.can_start(), "{:?}", plan.checks);
            assert_eq!(plan.checks.iter().filter(|check| check.name == "known_issues").count(), warnings, "{version}");
        }
    }

    #[test]
    fn defragmentation_is_refused_if_disk_space_is_low_or_a_member_is_down_or_corrupt() {
        assert!(!plan_with(&sample::context(3, &[], &[]), 100 << 20).can_start());
        assert!(!plan_with(&sample::context(3, &[3], &[]), 1 << 30).can_start());
        assert!(!plan_with(&sample::context(3, &[], &["memberID:1 alarm:CORRUPT"]), 1 << 30).can_start());
    }
}
