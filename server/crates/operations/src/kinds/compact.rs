//! Discards the history before a revision.

use crate::error::PlanError;
use crate::plan::effect::SpaceCall;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::planner::observe::Observation;
use crate::shared::membership::PlanningContext;
use crate::shared::space;
use quorate_domain::clusters::NOSPACE;
use quorate_domain::clusters::space::{CompactParams, DEFAULT_KEEP_REVISIONS};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationKind;

const KIND: OperationKind = OperationKind::Compact;

pub(super) async fn plan(planner: &Planner, mut params: CompactParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    let mut plan = build_plan(&context, &mut params)?;
    let leader = space::leader_client(planner, &context).await;
    plan.checks.extend(space::kubernetes_check(planner, &context, leader.as_ref()).await);
    if let (Some(leader), Some(revision)) = (&leader, params.revision)
        && (revision.0 == 1 || leader.is_compacted_to(revision, space::DEADLINE).await.unwrap_or(false))
    {
        plan.warnings = vec![Warning::Risk(format!(
            "There is no history before revision {revision}, so this compaction frees no space. Keep fewer revisions."
        ))];
    }
    Ok(plan)
}

fn build_plan(context: &PlanningContext, params: &mut CompactParams) -> Result<Plan, PlanError> {
    let Some(current) =
        context.observation.as_ref().ok().and_then(Observation::leader_status).map(|leader| leader.status.revision)
    else {
        return super::base_plan(KIND, context, format!("{}: compact the history", context.record.name), params);
    };
    let keep = params.keep_revisions.map_or(DEFAULT_KEEP_REVISIONS, |keep| keep.0);
    let revision = *params.revision.get_or_insert(JsonU64(current.0.saturating_sub(keep).max(1)));
    if revision.0 == 0 || revision > current {
        return Err(PlanError::field(
            "revision",
            format!("Enter a revision from 1 to {current}, the current revision"),
        ));
    }
    let mut plan =
        super::base_plan(KIND, context, format!("{}: compact to revision {revision}", context.record.name), params)?;
    space::drop_version_and_alarm_checks(&mut plan, context, &[NOSPACE]);
    let title = format!("Compact the history to revision {revision}");
    plan.steps = vec![
        space::step(context, "compact", &title, vec![SpaceCall::Compact { revision: Some(revision) }]),
        space::verify_step(context, &context.down_member_names(), "compact"),
    ];
    plan.point_of_no_return = Some(0);
    plan.warnings.push(Warning::Declared(format!(
        "The history before revision {revision} is deleted permanently; the current revision is {current}. Watchers that \
         are further behind are canceled."
    )));
    plan.notes.push("Compaction frees pages inside the database. Defragment afterwards to shrink the file.".into());
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::space::sample;

    fn plan_with(keep: Option<u64>, revision: Option<u64>) -> Result<Plan, PlanError> {
        let context = sample::context(3, &[], &[]);
        let cluster = context.record.id.clone();
        build_plan(
            &context,
            &mut CompactParams { cluster, keep_revisions: keep.map(JsonU64), revision: revision.map(JsonU64) },
        )
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_with(None, None).expect("a plan")
    }

    #[test]
    fn revision_is_resolved_at_planning_time_and_must_exist() {
        let revision = |keep, revision| plan_with(keep, revision).ok().map(|plan| plan.params["revision"].clone());
        assert_eq!(revision(None, None), Some("4000".into()));
        assert_eq!(revision(Some(0), None), Some("5000".into()));
        assert_eq!(revision(Some(9000), None), Some("1".into()));
        assert_eq!(revision(Some(0), Some(17)), Some("17".into()));
        assert_eq!((revision(None, Some(0)), revision(None, Some(5001))), (None, None));
    }
}
