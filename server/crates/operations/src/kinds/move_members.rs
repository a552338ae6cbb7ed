//! Moves members to other hosts: joins some new members, waits for the user, joins the rest and removes the old ones.

use super::remove_member;
use crate::error::PlanError;
use crate::plan::effect::{Condition, Effect, MemberCall, MemberRef};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning, final_members};
use crate::planner::Planner;
use crate::shared::membership::join::{self, JoinPlan, JoinRequest};
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use crate::shared::provision::login;
use quorate_domain::MemberId;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_domain::operations::membership::check_new_members;
use quorate_domain::operations::moves::{MoveMembersParams, MoveStatus, joins_before_wait};
use quorate_domain::operations::plan::Confirmation;
use quorate_domain::operations::{OperationKind, OperationParams};
use quorate_domain::plural::{join_with_and, pluralize};
use quorate_remote::Command;
use std::collections::HashSet;
use std::time::Duration;

const KIND: OperationKind = OperationKind::MoveMembers;

/// Prints the seconds of one TCP handshake.
const ROUND_TRIP_SCRIPT: &str = r#"LC_ALL=C bash -c 'TIMEFORMAT=%R; { time : <"/dev/tcp/$0/$1"; } 2>&1' "$1" "$2""#;
const DISTANT_SECONDS: f64 = 0.1;

pub(super) async fn plan(planner: &Planner, mut params: MoveMembersParams) -> Result<Plan, PlanError> {
    let errors = check_new_members(&params.members, &params.download_url);
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    if context.observation.is_err() {
        return super::base_plan(KIND, &context, KIND.label().into(), &params);
    }
    complete_leaving(&context, &mut params)?;

    let request = JoinRequest {
        members: &mut params.members,
        source: &mut params.source,
        download_url: &mut params.download_url,
        allow_selinux_enforcing: None,
        accept_missing_disk: params.accept_missing_disk,
        token: &params.token,
        leaving: &[],
        retiring: &params.leaving,
    };
    let joining = join::inspect_hosts(planner, &context, request).await?;
    let distance = distance_warning(planner, &context, &joining.hosts()[0]).await;

    let mut plan = build_plan(context, &params, &joining)?;
    plan.warnings.extend(distance.map(Warning::Risk));
    Ok(plan)
}

fn complete_leaving(context: &PlanningContext, params: &mut MoveMembersParams) -> Result<(), PlanError> {
    for id in &params.leaving {
        context.find_member("leaving", *id)?;
    }
    if params.leaving.is_empty() {
        params.leaving = context.members.iter().map(|member| member.listed.id).collect();
    }
    let mut seen = HashSet::new();
    params.leaving.retain(|id| seen.insert(*id));

    if params.members.len() != params.leaving.len() {
        let hosts = pluralize(params.leaving.len() as u64, "host");
        return Err(PlanError::field("members", format!("Select {hosts}, one for each member that moves")));
    }
    Ok(())
}

/// The members that are down come first, because their removal costs no fault tolerance. The others keep
/// the order of `ids`.
fn leaving_members<'a>(context: &'a PlanningContext, ids: &[MemberId]) -> Vec<&'a ClusterMember> {
    let mut members: Vec<_> = context.members.iter().filter(|member| ids.contains(&member.listed.id)).collect();
    members.sort_by_key(|member| (member.state.healthy, ids.iter().position(|id| *id == member.listed.id)));
    members
}

async fn distance_warning(planner: &Planner, context: &PlanningContext, host: &HostSummary) -> Option<String> {
    let old = context.members.iter().find(|member| member.state.healthy)?;
    let (address, port) = split_url(&old.member_ref().peer_url).ok()?;
    let command = Command::script(ROUND_TRIP_SCRIPT, &[address.as_str()]).arg(port.to_string());

    let connection = planner.connect(&host.id, &host.name).await.ok()?;
    let output = connection.run_ok(command.deadline(Duration::from_secs(3))).await.ok()?;
    let seconds = output.text().trim().parse::<f64>().ok().filter(|seconds| *seconds >= DISTANT_SECONDS)?;
    Some(format!(
        "A round trip from {} to {} takes {:.0} ms. Writes are that slow during the move, and kube-apiserver can fail to \
         start, so keep the wait short.",
        host.name,
        old.name(),
        seconds * 1000.0
    ))
}

fn build_plan(mut context: PlanningContext, params: &MoveMembersParams, joining: &JoinPlan) -> Result<Plan, PlanError> {
    let old: Vec<String> = leaving_members(&context, &params.leaving).iter().map(|member| member.name()).collect();
    let new: Vec<&str> = joining.hosts().iter().map(|host| host.name.as_str()).collect();
    let title = format!("{}: move {} to {}", context.record.name, old.join(", "), new.join(", "));
    let mut plan = super::base_plan(KIND, &context, title, params)?;

    let advice = "Bring the members back online or replace them, and promote or remove any learner";
    plan.checks.push(context.quorum_check("", &MembershipChange::AddLearner, advice));
    plan.checks.extend(joining.checks.iter().cloned());
    joining.add_warnings(&mut plan);
    plan.warnings.extend(membership::promotion_warning(&context));
    let records: Vec<_> = joining.first_joining_records(usize::MAX).cloned().collect();
    let Some(first) = records.first().cloned() else { return Ok(plan) };

    let joined = joins_before_wait(context.voter_count(), records.len());
    plan.steps = joining.steps(&context, false);
    plan.steps.insert(index_after_promotions(&plan.steps, joined), wait_step(&context, joining, joined, &old));
    plan.notes.push(format!(
        "After {} joined, the move waits for you to update the clients.",
        match joined {
            1 => "one new member has".to_owned(),
            count => format!("{count} new members have"),
        }
    ));
    plan.notes.push(format!(
        "New client endpoints: {}",
        membership::endpoints(&context, &params.leaving, &joining.client_urls())
    ));

    let peers: Vec<_> = records.iter().map(|record| (record.name.clone(), record.peer_url.clone())).collect();
    let initial_cluster = membership::initial_cluster(&context, &params.leaving, &peers);
    let (update, checks, hosts) =
        membership::plan_initial_cluster_update(&context, &params.leaving, &initial_cluster, &params.token);
    plan.checks.extend(checks);
    plan.hosts = joining.hosts().iter().map(|host| host.id.clone()).chain(hosts).collect();
    plan.logins.extend(joining.hosts().iter().map(login));

    // The leader can change during the wait, so the plan always transfers leadership.
    context.assume_joined(records);
    context.roster.leader = context.members.last().map(|member| member.listed.id);
    let leader = MemberRef { name: first.name, id: None, peer_url: first.peer_url, client_url: first.client_url };
    let title = format!("Transfer leadership to {}", leader.name);
    plan.steps.push(membership::member_call_step(
        "lead",
        &title,
        &context.target(),
        MemberCall::MoveLeader(leader),
        None,
    ));

    add_removal(&mut plan, &context, params, update);
    plan.confirm = Some(context.record.name.clone());
    plan.expected_seconds = 15 + 8 * u32::try_from(old.len()).unwrap_or(1);
    Ok(plan)
}

fn index_after_promotions(steps: &[Step], count: usize) -> usize {
    let promotes = |step: &Step| {
        let mut actions = step.lanes.iter().flat_map(|lane| &lane.actions);
        actions.any(|action| matches!(action.effect, Effect::Member { call: MemberCall::Promote(_), .. }))
    };
    let mut promotions = steps.iter().enumerate().filter(|(_, step)| promotes(step));
    promotions.nth(count - 1).map_or(steps.len(), |(index, _)| index + 1)
}

/// The wait can last for days, so the members must agree again before the next one joins.
fn wait_step(context: &PlanningContext, joining: &JoinPlan, joined: usize, old: &[String]) -> Step {
    let target = joining.target(context, joined);
    let down = context.down_member_names();
    let new_members_agree = membership::wait_for_agreement(&target, &[&down[..], old].concat());

    let condition = Condition::MembersAgree { cluster: target.clone(), down };
    let otherwise = "an old member does not respond. Start it and retry, or remove it on the cluster's page, which ends \
                     this move and keeps the new members";
    let actions = vec![new_members_agree, Effect::Guard { condition, otherwise: otherwise.into() }.into()];
    let lane = Lane::new(target.location(), ReversibleActions { actions, undo: Vec::new() });

    let prompt = format!(
        "Add the new endpoints to every client. Finishing the move removes {}. Until then, you can roll back.",
        join_with_and(old)
    );
    Step::new("clients", "Check that the old and the new members work together", vec![lane])
        .with_confirmation(Confirmation { label: "Finish the move".into(), prompt })
}

/// `context` has the new members, and `update` writes the final member list on the members that stay.
fn add_removal(plan: &mut Plan, context: &PlanningContext, params: &MoveMembersParams, update: Option<Step>) {
    let leaving = leaving_members(context, &params.leaving);
    plan.checks.extend(remove_member::quorum_checks(context, &leaving, "Bring the other members back online first").0);
    plan.checks.extend(leaving.iter().filter_map(|member| remove_member::manual_cleanup_check(member)));

    let removal = remove_member::removal(context, &leaving, &params.token);
    plan.point_of_no_return = u32::try_from(plan.steps.len()).ok().map(|before| before + removal.point_of_no_return);
    plan.hosts.extend(removal.hosts);
    plan.steps.extend(removal.steps.into_iter().chain(update));

    let down = context.remaining(&params.leaving).filter(|member| !member.state.healthy).map(ClusterMember::name);
    let (target, down) = (context.target_without(&params.leaving), Vec::from_iter(down));
    plan.steps.push(membership::verify_step(&target, &down, &[], &params.token));
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// What the user needs to know before finishing a move; `None` for any other plan. Changes nothing.
    pub async fn move_status(&self, plan: &Plan) -> Result<Option<MoveStatus>, PlanError> {
        let Some(OperationParams::MoveMembers(params)) = plan.params() else { return Ok(None) };
        let context = PlanningContext::inspect(self, &params.cluster).await?;
        let endpoints: Vec<String> =
            final_members(plan).into_iter().flatten().map(|member| member.client_url).collect();

        let serving = context.members.iter().filter(|member| member.state.healthy && membership::is_voter(member));
        let working = serving.map(ClusterMember::usable_client_url).filter(|url| endpoints.contains(url)).collect();
        let leaving = leaving_members(&context, &params.leaving);
        let clients = match &context.observation {
            Ok(_) => membership::connected_clients(&context, &leaving).await.warnings,
            Err(error) => vec![format!("The clients are unknown: {error}")],
        };
        Ok(Some(MoveStatus { endpoints, working, clients }))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::join::tests::join_plan;
    use crate::shared::membership::sample;
    use serde_json::json;

    fn plan_for(leaving: &[u64], hosts: &[u8]) -> Result<Plan, PlanError> {
        let context = sample::context(3, &[]);
        let joining = join_plan(&context, hosts, &[]);
        let members: Vec<_> = joining.hosts().iter().map(|host| json!({"host": host.id})).collect();
        let params = json!({"cluster": context.record.id, "members": members, "token": "20261125-ab12cd34"});
        let leaving = leaving.iter().copied().map(MemberId).collect();
        let mut params = MoveMembersParams { leaving, ..serde_json::from_value(params)? };

        complete_leaving(&context, &mut params)?;
        build_plan(context, &params, &joining)
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&[], &[4, 5, 6]).expect("a plan")
    }

    fn final_names(plan: &Plan) -> Vec<String> {
        final_members(plan).into_iter().flatten().map(|member| member.name).collect()
    }

    #[test]
    fn move_waits_with_two_new_voters_and_can_roll_back_until_the_first_removal() {
        let plan = sample_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        let key = |index: usize| plan.steps[index].key.as_str();

        let wait = plan.steps.iter().position(|step| step.confirmation.is_some()).unwrap();
        assert_eq!([key(wait - 1), key(wait + 1)], ["promote_lab5", "add_lab6"]);
        let point = plan.point_of_no_return.unwrap() as usize;
        assert_eq!([key(point - 1), key(point)], ["lead", "remove_lab1"]);
        assert_eq!(final_names(&plan), ["lab4", "lab5", "lab6"]);
    }

    #[test]
    fn members_leave_once_and_in_the_requested_order() {
        let plan = plan_for(&[3, 1, 3], &[4, 5]).unwrap();
        let removals = plan.steps.iter().filter_map(|step| step.key.strip_prefix("remove_lab"));
        assert_eq!(Vec::from_iter(removals), ["3", "1"]);
    }

    #[test]
    fn some_members_can_move_but_each_needs_a_host() {
        assert_eq!(final_names(&plan_for(&[2], &[4]).unwrap()), ["lab1", "lab3", "lab4"]);
        assert!(matches!(plan_for(&[], &[4]), Err(PlanError::Invalid(_))));
        assert!(matches!(plan_for(&[9], &[4]), Err(PlanError::Invalid(_))));
    }
}
