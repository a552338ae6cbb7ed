//! Resolves a NOSPACE alarm: defragments every member, checks the headroom, disarms the alarm and verifies a write.
//! It compacts first only if the members' sizes in use show that defragmentation is not enough.

use crate::error::PlanError;
use crate::plan::effect::{Effect, SnapshotWork, SpaceCall};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use crate::shared::space::{self, FreeDiskSpace};
use futures::future::join_all;
use quorate_domain::clusters::NOSPACE;
use quorate_domain::clusters::space::{ReclaimSpaceParams, frees_enough};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::Verdict;
use quorate_domain::plural::format_bytes;

const KIND: OperationKind = OperationKind::ReclaimSpace;

pub(super) async fn plan(planner: &Planner, params: ReclaimSpaceParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    let (disks, quota) = tokio::join!(space::free_disk_space(&context), running_quota(planner, &context));
    let mut plan = build_plan(&context, &params, &disks, quota.unwrap_or_else(|| space::configured_quota(&context)))?;
    if quota_if_compacting(&plan).is_some() {
        let leader = space::leader_client(planner, &context).await;
        plan.checks.extend(space::kubernetes_check(planner, &context, leader.as_ref()).await);
        plan.notes.extend(planner.snapshots.reclaimed_size(&params.cluster).await.map(|(at, bytes)| {
            format!("The analysis of {} predicts a size of about {} afterwards.", at.to_utc_text(), format_bytes(bytes))
        }));
    }
    Ok(plan)
}

/// The smallest quota that the healthy voters report.
async fn running_quota(planner: &Planner, context: &PlanningContext) -> Option<u64> {
    let cluster = &space::healthy_voters_target(context);
    let mut requests = Vec::new();
    for member in &cluster.members {
        requests.push(async move { planner.client(cluster, member).await.ok()?.quota(space::DEADLINE).await });
    }
    join_all(requests).await.into_iter().flatten().min()
}

/// A defragmentation copies the pages in use, so a member whose disk cannot hold them needs the compaction too.
fn needs_compaction(context: &PlanningContext, disks: &FreeDiskSpace, quota: u64) -> bool {
    let voters = || context.members.iter().filter(|member| membership::is_voter(member));
    let statuses = || voters().filter_map(|member| Some((member.listed.id, space::status(context, member)?)));
    let size = statuses().map(|(_, status)| status.db_size.0).max().unwrap_or(0);
    // All members store the same data, but a member can still count the pages that its last commit has freed.
    let in_use = statuses().map(|(_, status)| status.db_size_in_use.0).min().unwrap_or(0);

    let lacks_disk = statuses().any(|(id, status)| {
        let needed = space::space_for_database_copy(status.db_size_in_use.0);
        matches!(disks.get(&id), Some(Ok(free)) if *free < needed)
    });
    lacks_disk || !frees_enough(size, in_use, quota, space::has_alarm(context, NOSPACE))
}

fn build_plan(
    context: &PlanningContext,
    params: &ReclaimSpaceParams,
    disks: &FreeDiskSpace,
    quota: u64,
) -> Result<Plan, PlanError> {
    let mut plan = super::base_plan(KIND, context, format!("{}: reclaim space", context.record.name), params)?;
    space::drop_version_and_alarm_checks(&mut plan, context, &[NOSPACE]);
    let step = |key: &str, title: &str, call: SpaceCall| space::step(context, key, title, vec![call]);
    if needs_compaction(context, disks, quota) {
        let loss = "All history before the current revision is deleted permanently. Current keys are not changed. \
                    Watchers that are behind are canceled.";
        plan.warnings.push(Warning::Declared(loss.into()));
        let title = "Compact the history to the current revision";
        plan.steps.push(step("compact", title, SpaceCall::Compact { revision: None }));
        plan.point_of_no_return = Some(0);
    } else {
        plan.notes.push("Defragmentation frees enough space, so the history is kept.".into());
    }
    // Low disk space is only a warning: the space that the defragmentation needs is known only after the compaction,
    // and is checked again then.
    space::defragment(&mut plan, context, &context.leader_last(membership::is_voter), disks, Verdict::Warn);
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

fn space_calls(plan: &Plan) -> impl Iterator<Item = &SpaceCall> {
    plan.effects().filter_map(|effect| match effect {
        Effect::Space { call, .. } => Some(call),
        _ => None,
    })
}

/// Whether `plan` defragments all `voters`, and causes no outage that a user must confirm.
pub fn is_complete(plan: &Plan, voters: usize) -> bool {
    let defragmented = space_calls(plan).filter(|call| matches!(call, SpaceCall::Defragment { .. })).count();
    defragmented == voters && plan.confirm.is_none()
}

/// The quota that the current keys must fit into; `None` if `plan` keeps the history.
pub fn quota_if_compacting(plan: &Plan) -> Option<u64> {
    space_calls(plan).find(|call| matches!(call, SpaceCall::Compact { .. }))?;
    space_calls(plan).find_map(|call| match call {
        SpaceCall::CheckHeadroom { quota } => Some(quota.0),
        _ => None,
    })
}

/// Prepares a plan that no user reviews: it saves a snapshot of `member` first, and compacts only to `revision`. A retry
/// days later then deletes no history that the snapshot lacks.
pub fn back_up_before_compaction(plan: &mut Plan, member: &str, revision: JsonU64) {
    let mut compacted = None;
    for action in plan.steps.iter_mut().flat_map(|step| &mut step.lanes).flat_map(|lane| &mut lane.actions) {
        if let Effect::Space { cluster, call: SpaceCall::Compact { revision: to } } = &mut action.effect {
            *to = Some(revision);
            compacted = Some(cluster.clone());
        }
    }
    let Some(cluster) = compacted else { return };

    let location = cluster.location();
    let save = Effect::Snapshot(SnapshotWork::Save { cluster, member: member.to_owned(), unless_same_as: None });
    let lane = Lane::new(location, ReversibleActions { actions: vec![save.into()], undo: Vec::new() });
    plan.insert_step(
        0,
        Step { skippable: true, ..Step::new("snapshot", "Save a snapshot with the history", vec![lane]) },
    );
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::space::sample;

    /// The members have 100 MiB in use.
    fn plan_for(size: u8, down: &[u8], quota_mib: u64, free_mib: u64) -> Plan {
        let context = sample::context(size, down, &["memberID:1 alarm:NOSPACE"]);
        let params = ReclaimSpaceParams { cluster: context.record.id.clone() };
        build_plan(&context, &params, &sample::disks(free_mib << 20), quota_mib << 20).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(3, &[], 100, 50)
    }

    #[test]
    fn cluster_over_quota_can_reclaim_space_with_a_member_down() {
        let plan = plan_for(3, &[3], 100, 50);
        let steps = ["compact", "defragment_lab2", "defragment_lab1", "headroom", "disarm", "verify"];
        assert_eq!(sample::step_keys(&plan), steps);
        assert!(!is_complete(&plan, 3) && is_complete(&sample_plan(), 3));
        for plan in [plan, sample_plan(), plan_for(1, &[], 100, 50)] {
            assert!(plan.can_start() && plan.confirm.is_none(), "{:?}", plan.checks);
        }
    }

    #[test]
    fn history_is_deleted_only_if_defragmentation_is_not_enough_or_does_not_fit_on_the_disk() {
        let kept = plan_for(1, &[], 400, 1000);
        assert_eq!(sample::step_keys(&kept), ["defragment_lab1", "headroom", "disarm", "verify"]);
        assert_eq!((quota_if_compacting(&kept), kept.point_of_no_return), (None, None));

        assert_eq!(quota_if_compacting(&plan_for(1, &[], 120, 1000)), Some(120 << 20));
        assert_eq!(quota_if_compacting(&plan_for(1, &[], 400, 50)), Some(400 << 20));
    }

    #[test]
    fn member_that_still_counts_freed_pages_causes_no_compaction() {
        let mut context = sample::context(3, &[], &["memberID:1 alarm:NOSPACE"]);
        let statuses = &mut context.observation.as_mut().expect("a quorum").statuses;
        statuses.values_mut().next().expect("a member").status.db_size_in_use = JsonU64(400 << 20);
        assert!(!needs_compaction(&context, &sample::disks(1 << 30), 400 << 20));
    }

    #[test]
    fn unattended_plan_saves_a_snapshot_and_compacts_to_a_fixed_revision() {
        let mut plan = sample_plan();
        back_up_before_compaction(&mut plan, "lab1", JsonU64(70));
        assert_eq!(sample::step_keys(&plan)[..2], ["snapshot", "compact"]);
        assert_eq!(plan.point_of_no_return, Some(1));
        assert_eq!(space_calls(&plan).next(), Some(&SpaceCall::Compact { revision: Some(JsonU64(70)) }));
    }
}
