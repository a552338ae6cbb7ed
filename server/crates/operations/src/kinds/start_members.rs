//! Starts stopped members. It needs only SSH, so it also works without quorum.

use crate::diagnosis::{InspectedMember, Symptoms};
use crate::error::PlanError;
use crate::plan::effect::{ClusterTarget, Effect, LaneLocation};
use crate::plan::service;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, StepRole};
use crate::planner::Planner;
use crate::shared::membership;
use crate::shared::provision::login;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::clusters::quorum::quorum;
use quorate_domain::clusters::verdict::HostMaintenance;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::StartParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

const START_TIMEOUT_SECONDS: u32 = 180;

pub(super) async fn plan(planner: &Planner, params: StartParams) -> Result<Plan, PlanError> {
    let record = membership::load_record(planner, &params.cluster).await?;
    if let Some(name) = params.members.iter().find(|name| !record.members.iter().any(|member| member.name == **name)) {
        return Err(PlanError::field("members", format!("Member {name} not found in {}", record.name)));
    }

    let mut members = planner.inspect_members(&record, &Symptoms::default()).await;
    let locks = skip_locked_members(&mut members, &planner.clusters.hosts_in_maintenance().await?);
    let mut plan = build_plan(&record, &params, &members)?;
    plan.checks.extend(locks);
    Ok(plan)
}

/// Removes the members that are down under a lock, and returns a warning for each. A lock does not excuse a failure, so a
/// member that has failed stays.
pub(super) fn skip_locked_members(members: &mut Vec<InspectedMember>, locks: &[HostMaintenance]) -> Vec<Check> {
    let mut checks = Vec::new();
    members.retain(|InspectedMember { record, diagnosis, .. }| {
        let lock = locks.iter().find(|lock| record.host.as_ref() == Some(&lock.host));
        let Some(lock) = lock.filter(|_| !diagnosis.running && !diagnosis.failed) else { return true };

        let since = lock.since.to_utc_text();
        let message = format!("skipped, because {} has locked its host since {} UTC", lock.owner, &since[..16]);
        let advice = "Ask the lock's owner to start etcd on the host";
        checks.push(Check::new(CheckKind::HostLock, &record.name, Verdict::Warn, message, advice));
        false
    });
    checks
}

/// Says for each member whether somebody stopped it or it failed, and when.
pub(super) fn last_exit_checks(starting: &[&InspectedMember]) -> Vec<Check> {
    let checks = starting.iter().filter_map(|member| {
        let (name, exit) = (&member.record.name, member.diagnosis.exit?);
        let verdict = if exit.deliberate { Verdict::Warn } else { Verdict::Pass };
        let advice = "Make sure that their work is done. After a start, any copy of the data is outdated";
        Some(Check::new(CheckKind::LastExit, name, verdict, exit.message(name), advice))
    });
    checks.collect()
}

fn build_plan(record: &ClusterRecord, params: &StartParams, members: &[InspectedMember]) -> Result<Plan, PlanError> {
    let (mut checks, mut starting) = (Vec::new(), Vec::new());
    // If the user named no members, a member that cannot start is skipped with a warning instead of failing the plan.
    let blocked_verdict = if params.members.is_empty() { Verdict::Warn } else { Verdict::Fail };
    for member in members.iter().filter(|m| params.members.is_empty() || params.members.contains(&m.record.name)) {
        let (verdict, message, advice) = match (member.diagnosis.blockers().next(), &member.inspection.host) {
            (_, None) if member.record.host.is_some() && member.record.layout.check_controllable().is_err() => (
                blocked_verdict,
                member.diagnosis.problem.as_str(),
                "Start this member with the tool that starts its etcd",
            ),
            (_, None) => (blocked_verdict, member.diagnosis.problem.as_str(), "Fix the connection to the host"),
            _ if member.diagnosis.running => (Verdict::Pass, "etcd is already running", ""),
            (Some(cause), _) => {
                (blocked_verdict, cause.evidence.as_str(), "Follow the finding on the cluster's overview")
            }
            (None, _) => {
                starting.push(member);
                (Verdict::Pass, "etcd is stopped and can start with its own data", "")
            }
        };
        checks.push(Check::new(CheckKind::NextStart, &member.record.name, verdict, message, advice));
    }
    checks.extend(last_exit_checks(&starting));
    if starting.is_empty() {
        checks.push(Check::new(
            CheckKind::Stopped,
            "",
            Verdict::Fail,
            "there is no member to start",
            "See the other checks",
        ));
    }
    let names: Vec<&str> = starting.iter().map(|member| member.record.name.as_str()).collect();
    let title =
        format!("{}: start {}", record.name, if names.is_empty() { "members".into() } else { names.join(", ") });
    let hosts = || starting.iter().filter_map(|member| member.inspection.host.as_ref());
    Ok(Plan {
        hosts: hosts().map(|host| host.id.clone()).collect(),
        logins: hosts().map(login).collect(),
        steps: start_steps(record, members, &starting),
        checks,
        ..Plan::new(OperationKind::StartMembers, title, serde_json::to_value(params)?).for_cluster(record)
    })
}

/// Starts the members in `starting` together. If the running members then form a quorum, waits until each started
/// member has joined it.
pub(super) fn start_steps(record: &ClusterRecord, all: &[InspectedMember], starting: &[&InspectedMember]) -> Vec<Step> {
    let is_starting = |member: &InspectedMember| starting.iter().any(|other| other.record.name == member.record.name);
    let up_after_start = all.iter().filter(|member| member.diagnosis.is_up() || is_starting(member)).count();
    let has_quorum = up_after_start >= quorum(record.members.len());
    let target = ClusterTarget::from(record);
    let lane = |member: &&InspectedMember| {
        let service = service::of(&member.record.layout);
        let mut actions: Vec<_> = member.unused_data_guard().into_iter().chain(service.start()).collect();
        if has_quorum {
            // Another running member can be partitioned, so wait only for this member to join.
            let others =
                record.members.iter().map(|other| other.name.clone()).filter(|name| *name != member.record.name);
            actions
                .push(Effect::Wait { condition: service.is_ready(), deadline_seconds: START_TIMEOUT_SECONDS }.into());
            actions.push(membership::wait_for_agreement(&target, &others.collect::<Vec<_>>()));
        }
        let location = LaneLocation::for_host(member.inspection.host.as_ref()?);
        // No rollback: stopping the member again could only cost quorum.
        let lane = Lane::new(location, ReversibleActions { actions, undo: Vec::new() });
        Some(Lane { diagnose: vec![service.log_tail_command()], ..lane })
    };
    let lanes: Vec<Lane> = starting.iter().filter_map(lane).collect();
    if lanes.is_empty() { Vec::new() } else { vec![Step::new("start", "Start etcd", lanes).with_role(StepRole::Start)] }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::diagnosis::sample;
    use quorate_domain::Timestamp;
    use quorate_domain::monitoring::diagnosis::CauseKind;
    use quorate_rules::monitoring::diagnosis::{Cause, MemberExit, Remedy};

    fn plan_for(names: &[&str], members: &[InspectedMember]) -> Plan {
        let record = membership::sample::context(3, &[]).record;
        let params =
            StartParams { cluster: record.id.clone(), members: names.iter().map(|name| (*name).into()).collect() };
        build_plan(&record, &params, members).unwrap()
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&[], &sample::stopped_members())
    }

    #[test]
    fn locked_member_is_skipped_unless_it_has_failed() {
        for (failed, title, warnings) in
            [(false, "demo: start lab1, lab2", 1), (true, "demo: start lab1, lab2, lab3", 0)]
        {
            let mut members = sample::stopped_members();
            members[2].diagnosis.failed = failed;
            let host = members[2].record.host.clone().unwrap();
            let lock = HostMaintenance { host, owner: "anna".into(), since: Timestamp(0) };

            assert_eq!(skip_locked_members(&mut members, &[lock]).len(), warnings);
            assert_eq!(plan_for(&[], &members).title, title);
        }
    }

    #[test]
    fn plan_warns_of_a_deliberate_stop_but_not_of_a_crash() {
        let mut members = sample::stopped_members();
        members[0].diagnosis.exit = Some(MemberExit::failure(Timestamp(0)));
        members[1].diagnosis.exit = Some(MemberExit::stop(Timestamp(60_000)));

        let warnings = plan_for(&[], &members).checks.into_iter().filter(|check| check.verdict == Verdict::Warn);
        let messages: Vec<String> = warnings.map(|check| check.message).collect();
        assert_eq!(messages, ["Somebody stopped etcd on lab2 at 1970-01-01 00:01 UTC"]);
    }

    #[test]
    fn unstartable_member_is_skipped_by_default_and_blocks_the_plan_if_requested() {
        let mut members = sample::stopped_members();
        members[1].diagnosis.causes = vec![Cause::new(CauseKind::DataLost, "no data", Remedy::Replace)];
        let plan = plan_for(&[], &members);
        assert!(plan.can_start());
        assert_eq!(plan.title, "demo: start lab1, lab3");
        assert!(!plan_for(&["lab1", "lab2"], &members).can_start());
    }
}
