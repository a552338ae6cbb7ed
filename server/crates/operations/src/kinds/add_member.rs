//! Adds members one at a time. Each joins as a learner and is promoted when it has caught up.

use crate::error::PlanError;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership::join::{self, JoinPlan, JoinRequest};
use crate::shared::membership::{self, PlanningContext};
use crate::shared::provision::login;
use quorate_domain::clusters::quorum::{MembershipChange, Tolerance};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::AddMemberParams;

const KIND: OperationKind = OperationKind::AddMember;

pub(super) async fn plan(planner: &Planner, mut params: AddMemberParams) -> Result<Plan, PlanError> {
    let errors = params.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    if context.observation.is_err() {
        return super::base_plan(KIND, &context, "Add a member".into(), &params);
    }
    let request = JoinRequest {
        members: &mut params.members,
        source: &mut params.source,
        download_url: &mut params.download_url,
        allow_selinux_enforcing: params.allow_selinux_enforcing,
        accept_missing_disk: params.accept_missing_disk,
        token: &params.token,
        leaving: &[],
        retiring: &[],
    };
    let (mut sources, down) = (context.target(), context.down_member_names());
    sources.members.retain(|member| !down.contains(&member.name));
    let compare =
        async { Ok(if sources.members.len() > 1 { Some(planner.compare_for_plan(sources).await) } else { None }) };
    let (joining, comparison) = tokio::try_join!(join::inspect_hosts(planner, &context, request), compare)?;

    let mut plan = build_plan(&context, &params, &joining)?;
    if let Some(comparison) = comparison {
        comparison.add_to(KIND, &mut plan);
    }
    Ok(plan)
}

fn build_plan(context: &PlanningContext, params: &AddMemberParams, joining: &JoinPlan) -> Result<Plan, PlanError> {
    let names: Vec<&str> = params.members.iter().map(|m| m.name.as_str()).collect();
    let mut plan =
        super::base_plan(KIND, context, format!("{}: add {}", context.record.name, names.join(", ")), params)?;
    let advice = "If a member is down, choose Replace or bring it back online. If there is a learner, promote or remove it \
     first";
    plan.checks.push(context.quorum_check("", &MembershipChange::AddLearner, advice));
    plan.checks.extend(joining.checks.iter().cloned());
    joining.add_warnings(&mut plan);
    if params.leave_as_learner {
        plan.notes.push("A learner does not vote or serve clients. You can promote it later.".into());
    } else {
        plan.warnings.extend(Tolerance::size_advice(context.voter_count() + params.members.len()).map(Warning::Risk));
        plan.warnings.extend(membership::promotion_warning(context));
        let voters = context.voter_count() + params.members.len();
        plan.notes.push(format!("{} will have {voters} voting members.", context.record.name));
        let endpoints = membership::endpoints(context, &[], &joining.client_urls());
        plan.notes.push(format!("New client endpoints: {endpoints}"));
    }
    plan.steps = joining.steps(context, params.leave_as_learner);
    let (new_count, new_hosts) = (params.members.len(), joining.hosts());
    let initial_cluster = joining.initial_cluster(context, new_count);
    let (update_step, checks, hosts) =
        membership::plan_initial_cluster_update(context, &[], &initial_cluster, &params.token);
    plan.checks.extend(checks);
    plan.steps.extend(update_step);
    plan.hosts = new_hosts.iter().map(|h| h.id.clone()).chain(hosts).collect();
    let target = joining.target(context, new_count);
    if params.restart_others {
        let new_voters = if params.leave_as_learner { 0 } else { new_count };
        let causes_outage = membership::restart_is_an_outage(context, new_voters);
        let reachable =
            context.leader_last(|_| true).into_iter().filter_map(|member| Some((member, member.location()?)));
        for (member, location) in reachable {
            plan.steps.push(membership::restart_step(
                &target,
                &context.down_member_names(),
                member,
                location,
                causes_outage,
            ));
        }
        if causes_outage {
            plan.warnings.push(Warning::Cost(
                "Writes are unavailable while each existing member restarts, because quorum requires every voting \
             member."
                    .into(),
            ));
            plan.confirm = Some(context.record.name.clone());
        }
    }
    let mut learners = context.learner_names();
    if params.leave_as_learner {
        learners.extend(names.iter().map(|name| (*name).to_owned()));
    }
    plan.steps.push(membership::verify_step(&target, &context.down_member_names(), &learners, &params.token));
    plan.logins.extend(new_hosts.iter().map(login));
    plan.expected_seconds = 10 + 5 * u32::try_from(new_count).unwrap_or(1);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::join::tests::join_plan;
    use crate::shared::membership::sample;

    fn plan_with(context: &PlanningContext, edit: impl FnOnce(&mut AddMemberParams)) -> Plan {
        let joining = join_plan(context, &[4], &[]);
        let mut params = AddMemberParams::new(context.record.id.clone(), joining.hosts().iter().map(|h| h.id.clone()));
        params.members[0].name = "lab4".into();
        params.token = "20261125-ab12cd34".into();
        edit(&mut params);
        build_plan(context, &params, &joining).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_with(&sample::context(3, &[]), |_| {})
    }

    #[test]
    fn existing_members_are_updated_last_and_restarted_on_request() {
        let keys = |plan: &Plan| plan.steps.iter().map(|s| s.key.clone()).collect::<Vec<_>>();
        let plan = sample_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        let step_keys = keys(&plan);
        assert_eq!(step_keys[step_keys.len() - 3..], ["promote_lab4", "other_configurations", "verify"]);
        let restarted = keys(&plan_with(&sample::context(3, &[]), |p| p.restart_others = true));
        assert_eq!(restarted.iter().filter(|key| key.starts_with("restart_")).count(), 3);
        let single_member = plan_with(&sample::context(1, &[]), |p| p.restart_others = true);
        assert_eq!(single_member.confirm.as_deref(), Some("demo"), "an outage needs a typed confirmation");
        let guarded = serde_json::to_string(&plan_with(&sample::context(2, &[]), |p| p.restart_others = true).steps);
        assert!(guarded.expect("json").contains("can_stop"), "with three voters, restarts have a quorum guard");
        let learner = keys(&plan_with(&sample::context(3, &[]), |p| p.leave_as_learner = true));
        assert!(!learner.iter().any(|key| key.starts_with("promote_")), "{learner:?}");
    }

    #[test]
    fn adding_a_member_with_a_voter_down_is_refused_on_old_etcd_and_suggests_replacement() {
        let plan = plan_with(&sample::context(3, &[3]), |_| {});
        let refused = plan.checks.iter().find(|c| c.name == "quorum").expect("check");
        assert!(refused.message.contains("before 3.5.30") && refused.advice.contains("Replace"), "{refused:?}");
        assert!(!plan.can_start());
    }
}
