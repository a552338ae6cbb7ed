//! Replaces a dead or corrupt member with a new member on the same or another host.
//!
//! The old member is removed first, along with any dead voter that would block the addition, because a dead voter still
//! counts toward quorum (etcd FAQ, "Should I add a member before removing an unhealthy member?").

use super::remove_member;
use crate::error::PlanError;
use crate::plan::effect::{Condition, Effect, MemberCall};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership::join::{self, JoinPlan, JoinRequest};
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use crate::shared::provision::login;
use quorate_domain::MemberId;
use quorate_domain::clusters::MemberRole;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::clusters::verdict::{MemberVerdict, VerdictState};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::{ReplaceMemberParams, check_new_members};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use std::collections::BTreeMap;

const KIND: OperationKind = OperationKind::ReplaceMember;

pub(super) async fn plan(planner: &Planner, mut params: ReplaceMemberParams) -> Result<Plan, PlanError> {
    let mut members = vec![params.replacement.clone()];
    let errors = check_new_members(&members, &params.download_url);
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let (context, verdicts) =
        tokio::join!(PlanningContext::inspect(planner, &params.cluster), planner.clusters.verdicts(&params.cluster));
    let context = context?;
    super::ensure_token(planner, &mut params.token)?;
    let Some(member) = context.find_member("member", params.member)? else {
        return super::base_plan(KIND, &context, "Replace a member".into(), &params);
    };
    let leaving = members_to_remove(&context, member);
    let request = JoinRequest {
        members: &mut members,
        source: &mut params.source,
        download_url: &mut params.download_url,
        allow_selinux_enforcing: params.allow_selinux_enforcing,
        accept_missing_disk: params.accept_missing_disk,
        token: &params.token,
        leaving: &leaving,
        retiring: &[],
    };
    let joining = join::inspect_hosts(planner, &context, request).await?;
    params.replacement = members.remove(0);
    build_plan(&context, &params, member, &leaving, &joining, &verdicts)
}

fn build_plan(
    context: &PlanningContext,
    params: &ReplaceMemberParams,
    member: &ClusterMember,
    leaving: &[&ClusterMember],
    joining: &JoinPlan,
    verdicts: &BTreeMap<MemberId, MemberVerdict>,
) -> Result<Plan, PlanError> {
    let new = &params.replacement;
    let same_host = member.name() == new.name && member.host.as_ref().is_some_and(|host| host.id == new.host);
    let replacement = if same_host { "on the same host".to_owned() } else { format!("with {}", new.name) };
    let title = format!("{}: replace {} {replacement}", context.record.name, member.name());
    let mut plan = super::base_plan(KIND, context, title, params)?;
    // etcd accepts membership changes under a CORRUPT alarm, and replacing the member removes its cause.
    let corrupt = membership::all_alarms_match(context, |a| a.name == "CORRUPT" && a.member == member.listed.id);
    plan.checks.extend(leaving.iter().map(|other| {
        dead_member_check(other, verdicts.get(&other.listed.id), corrupt && other.listed.id == member.listed.id)
    }));
    plan.checks.extend(quorum_checks(context, leaving));
    plan.checks.extend(joining.checks.iter().cloned());
    joining.add_warnings(&mut plan);
    plan.warnings.extend(membership::promotion_warning(context));
    if leaving.len() > 1 {
        let names: Vec<String> = leaving.iter().map(|member| member.name()).collect();
        plan.warnings.push(Warning::Cost(format!(
            "etcd {} cannot add a member while any voting member is down, so the plan removes all of these \
             members: {}. Add the others again afterwards",
            context.version(),
            names.join(", ")
        )));
    }
    let leaving_ids: Vec<MemberId> = leaving.iter().map(|member| member.listed.id).collect();
    let endpoints = membership::endpoints(context, &leaving_ids, &joining.client_urls());
    plan.notes.push(format!("New client endpoints: {endpoints}"));
    if corrupt {
        let reason = "The alarm names the member being replaced. Disarm the alarm afterwards";
        membership::allow_despite_alarms(&mut plan, reason, "After the new member is promoted", &endpoints);
    }
    let removal = remove_member::removal(context, leaving, &params.token);
    plan.point_of_no_return = Some(removal.point_of_no_return);
    plan.steps = removal.steps;
    guard_removals(&mut plan, corrupt.then_some(member.listed.id));
    plan.steps.extend(joining.steps(context, false));
    let initial_cluster = joining.initial_cluster(context, 1);
    let (update_step, checks, hosts) =
        membership::plan_initial_cluster_update(context, &leaving_ids, &initial_cluster, &params.token);
    plan.checks.extend(checks);
    plan.steps.extend(update_step);
    plan.hosts = removal.hosts;
    plan.hosts.extend(joining.hosts().iter().map(|h| h.id.clone()).chain(hosts));
    plan.hosts.sort();
    plan.hosts.dedup();
    let target = joining.target(context, 1);
    let is_remaining = |name: &String| !leaving.iter().any(|member| member.name() == *name);
    let down: Vec<String> = context.down_member_names().into_iter().filter(is_remaining).collect();
    plan.steps.push(match corrupt {
        true => membership::agreement_step(&target, &down),
        false => membership::verify_step(&target, &down, &context.learner_names(), &params.token),
    });
    // The new host may already be listed as the host of a member.
    let new = joining.hosts().iter().filter(|h| !plan.logins.iter().any(|(host_id, _)| *host_id == h.id));
    plan.logins.extend(new.map(login).collect::<Vec<_>>());
    plan.confirm = Some(context.record.name.clone());
    plan.expected_seconds = 20;
    Ok(plan)
}

/// A member can come back between the review and its removal.
fn guard_removals(plan: &mut Plan, corrupt: Option<MemberId>) {
    for lane in plan.steps.iter_mut().flat_map(|step| &mut step.lanes) {
        if let Some(Effect::Member { cluster, call: MemberCall::Remove(member), .. }) =
            lane.actions.first().map(|action| action.effect.clone())
            && member.id != corrupt
        {
            let otherwise =
                format!("{} is working again, so it was not removed. Choose Finish manually to keep it", member.name);
            lane.actions
                .insert(0, Effect::Guard { condition: Condition::StillDown { cluster, member }, otherwise }.into());
        }
    }
}

/// The members to remove: `dead` and, before etcd 3.5.30, every other voter that is down.
fn members_to_remove<'s>(context: &'s PlanningContext, dead: &'s ClusterMember) -> Vec<&'s ClusterMember> {
    let blocks_addition = |member: &&ClusterMember| {
        context.roster.member_add_requires_all_voters
            && member.state.role == MemberRole::Voter
            && !member.state.healthy
            && member.listed.id != dead.listed.id
    };
    std::iter::once(dead).chain(context.members.iter().filter(blocks_addition)).collect()
}

/// Checks that the member is really dead. A running member may be replaced only if etcd reports its data as corrupt.
fn dead_member_check(member: &ClusterMember, judged: Option<&MemberVerdict>, corrupt: bool) -> Check {
    let judged = judged.cloned().unwrap_or_default();
    let (verdict, message, advice) = match (member.state.healthy, &member.host_access) {
        (true, _) if corrupt => (
            Verdict::Warn,
            "member is reachable, but etcd reports its data as corrupt".to_owned(),
            "Confirm that this is the corrupt member, because a corrupt leader can mislead the check: etcdctl \
             endpoint hashkv --cluster",
        ),
        (true, _) => (
            Verdict::Fail,
            "member is healthy and follows the leader".to_owned(),
            "A healthy member cannot be replaced. Add a new member first, then remove this member",
        ),
        (false, _) if judged.state == VerdictState::WorkingUnreachable => (
            Verdict::Fail,
            judged.message(),
            "Check the console's route to the member. A working member cannot be replaced",
        ),
        (false, Ok(())) if let Err(reason) = &member.config => (
            Verdict::Warn,
            format!("member is unreachable, and its configuration cannot be read: {reason}"),
            "This is expected on a reinstalled host. The plan moves any remaining data aside",
        ),
        (false, Ok(())) => (
            Verdict::Warn,
            "member is unreachable, but its host is reachable".to_owned(),
            "Read its finding first, because a start may be enough. This plan stops it and moves its data aside",
        ),
        (false, Err(_)) if judged.state == VerdictState::Lost => (Verdict::Pass, judged.message(), ""),
        (false, Err(reason)) => (
            Verdict::Warn,
            format!("member and host are both unreachable: {reason}"),
            "The host may only be rebooting. Replace the member only if you know that it will not come back",
        ),
    };
    Check::new(CheckKind::MemberState, member.name(), verdict, message, advice)
}

/// The quorum checks for each removal in order, and for adding the learner.
fn quorum_checks(context: &PlanningContext, leaving: &[&ClusterMember]) -> Vec<Check> {
    let advice = "Bring the other members back online first";
    let (mut checks, remaining) = remove_member::quorum_checks(context, leaving, advice);
    checks.push(membership::quorum_check(&remaining, "", &MembershipChange::AddLearner, advice));
    checks
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::join::tests::join_plan;
    use crate::shared::membership::sample;
    use quorate_domain::operations::install::{BinarySource, InstallMember};

    fn plan_for(context: &PlanningContext, dead: usize, replacement: u8) -> Plan {
        let member = &context.members[dead];
        let leaving = members_to_remove(context, member);
        let joining = join_plan(context, &[replacement], &leaving);
        let new = &joining.hosts()[0];
        let params = ReplaceMemberParams {
            cluster: context.record.id.clone(),
            member: member.listed.id,
            replacement: InstallMember { host: new.id.clone(), name: new.name.clone(), address: new.address.clone() },
            source: Some(BinarySource::Download),
            download_url: "http://mirror".into(),
            open_firewall: false,
            client_networks: Vec::new(),
            allow_selinux_enforcing: None,
            accept_missing_disk: false,
            token: "20261125-ab12cd34".into(),
        };
        build_plan(context, &params, member, &leaving, &joining, &BTreeMap::new()).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&sample::context(3, &[3]), 2, 4)
    }

    #[test]
    fn dead_member_is_removed_before_its_replacement_is_added() {
        let plan = sample_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        let position = |key: &str| plan.steps.iter().position(|s| s.key == key).expect("step");
        assert!(position("remove_lab3") < position("add_lab4") && position("add_lab4") < position("promote_lab4"));
        assert!(position("leave_task") < position("add_lab4"), "the cleanup task comes first");
        assert_eq!(plan.point_of_no_return, Some(0));
    }

    #[test]
    fn running_member_is_replaced_only_if_it_is_corrupt() {
        let mut context = sample::context(3, &[]);
        if let (Ok(observation), Ok(with_statuses)) =
            (&mut context.observation, sample::with_learner(3, "3.5.16").observation)
        {
            observation.statuses = with_statuses.statuses;
            observation.statuses.values_mut().for_each(|a| a.status.errors = vec!["memberID:3 alarm:CORRUPT ".into()]);
        }
        let plan = plan_for(&context, 2, 4);
        assert!(plan.can_start(), "{:?}", plan.checks);
        assert!(
            !plan.effects().any(|effect| matches!(effect, Effect::Canary { .. })),
            "etcd rejects writes during the alarm"
        );
        assert!(plan.warning_texts().iter().any(|warning| warning.ends_with("alarm disarm")), "{:?}", plan.warnings);
        let other = plan_for(&context, 1, 4);
        let alarm = other.checks.iter().find(|check| check.name == "alarms").expect("a check");
        assert!(alarm.verdict == Verdict::Fail && alarm.advice.starts_with("Replace the member"), "{alarm:?}");
    }

    #[test]
    fn removes_all_dead_voters_on_old_etcd_and_rejects_a_healthy_member() {
        let plan = plan_for(&sample::context(5, &[4, 5]), 4, 6);
        let removed: Vec<&str> =
            plan.steps.iter().map(|s| s.key.as_str()).filter(|k| k.starts_with("remove_lab")).collect();
        assert_eq!(removed, ["remove_lab5", "remove_lab4"]);
        assert!(plan.can_start(), "{:?}", plan.checks);
        let plan = plan_for(&sample::context(3, &[]), 2, 4);
        assert!(plan.checks.iter().any(|c| c.name == "death" && c.verdict == Verdict::Fail));
    }
}
