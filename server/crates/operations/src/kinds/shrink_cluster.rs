//! Shrinks a cluster by removing voters as `remove_member` does. To preserve failure tolerance, members that are down
//! leave first and the leader leaves last.

use super::remove_member;
use crate::error::PlanError;
use crate::plan::Plan;
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::ShrinkParams;
use quorate_domain::plural::pluralize;

const KIND: OperationKind = OperationKind::ShrinkCluster;

pub(super) async fn plan(planner: &Planner, mut params: ShrinkParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    let leaving = members_to_remove(&context, &mut params)?;
    let clients = membership::connected_clients(&context, &leaving).await;
    let mut plan = build_plan(&context, &params, &leaving, &clients.warnings)?;
    plan.checks.extend(clients.local_api_servers);
    Ok(plan)
}

fn build_plan(
    context: &PlanningContext,
    params: &ShrinkParams,
    leaving: &[&ClusterMember],
    clients: &[String],
) -> Result<Plan, PlanError> {
    let names: Vec<String> = leaving.iter().map(|member| member.name()).collect();
    let voters = pluralize(u64::from(params.voters), "voting member");
    let title = format!("{}: shrink to {voters} by removing {}", context.record.name, names.join(", "));
    let mut plan = super::base_plan(KIND, context, title, params)?;
    if !leaving.is_empty() {
        plan = remove_member::plan_removal(plan, context, leaving, &params.token, clients);
        plan.expected_seconds = 3 * u32::try_from(leaving.len()).unwrap_or(1) + 3;
    }
    Ok(plan)
}

/// The members to remove, in order. Fills in the default voter count. Empty if there is no confirmed member list, which
/// a check reports.
fn members_to_remove<'s>(
    context: &'s PlanningContext,
    params: &mut ShrinkParams,
) -> Result<Vec<&'s ClusterMember>, PlanError> {
    if context.observation.is_err() {
        return Ok(Vec::new());
    }
    let voters = context.voter_count();
    if params.voters == 0 {
        // The next lower odd number, because an even number of voters adds no failure tolerance.
        params.voters = u32::try_from(voters.saturating_sub(2) | 1).unwrap_or(1);
    }
    let target_voters = params.voters as usize;
    if target_voters >= voters {
        let current = pluralize(voters as u64, "voting member");
        let message = format!("{} has {current}. Enter a smaller number, or add members", context.record.name);
        return Err(PlanError::field("voters", message));
    }
    let surplus = context.roster.surplus_voters(target_voters);
    Ok(surplus.iter().filter_map(|id| context.members.iter().find(|member| member.listed.id == *id)).collect())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;

    fn plan_for(context: &PlanningContext, voters: u32) -> Result<Plan, PlanError> {
        let mut params = ShrinkParams {
            cluster: context.record.id.clone(),
            voters,
            skip_patroni_wait: false,
            token: "20261125-ab12cd34".into(),
        };
        let leaving = members_to_remove(context, &mut params)?;
        build_plan(context, &params, &leaving, &[])
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&sample::context(5, &[]), 3).expect("a plan")
    }

    fn keys(plan: &Plan) -> Vec<&str> {
        plan.steps.iter().map(|s| s.key.as_str()).collect()
    }

    #[test]
    fn shrink_removes_down_members_first_then_the_last_listed_members() {
        let plan = sample_plan();
        let expected = ["remove_lab5", "remove_lab4", "record", "lay_to_rest", "other_configurations", "verify"];
        assert_eq!(keys(&plan), expected);
        assert_eq!((plan.point_of_no_return, plan.confirm.as_deref()), (Some(0), Some("demo")));
        assert!(plan.can_start(), "{:?}", plan.checks);
        let down = plan_for(&sample::context(5, &[2]), 3).expect("a plan");
        assert_eq!(keys(&down)[..2], ["remove_lab2", "remove_lab5"]);
        let task_step = down.steps.iter().find(|s| s.key == "leave_task").expect("the host that is down");
        assert_eq!(task_step.lanes[0].actions.len(), 1, "lab5 is retired at once");
        assert!(down.can_start(), "{:?}", down.checks);
    }

    #[test]
    fn shrink_keeps_the_leader_and_defaults_to_an_odd_size() {
        let plan = plan_for(&sample::context(3, &[]), 1).expect("a plan");
        assert_eq!(keys(&plan)[..2], ["remove_lab3", "remove_lab2"], "the leader lab1 stays");
        let title = plan_for(&sample::context(5, &[]), 0).expect("a plan").title;
        assert_eq!(title, "demo: shrink to 3 voting members by removing lab5, lab4", "an odd number is proposed");
    }

    #[test]
    fn rejects_a_size_that_is_not_smaller() {
        for voters in [3, 4] {
            let refused = plan_for(&sample::context(3, &[]), voters).expect_err("refused");
            let PlanError::Invalid(fields) = refused else { panic!("{refused}") };
            assert!(fields[0].field == "voters" && fields[0].message.contains("3 voting members"), "{fields:?}");
        }
    }
}
