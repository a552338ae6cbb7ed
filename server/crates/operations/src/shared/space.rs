//! Checks and steps that `compact`, `defragment`, `reclaim_space` and `repair_corruption` share.

pub(crate) use crate::shared::membership::disk::{
    configured_quota, free_bytes, free_space_check, shrink_after, space_for_database_copy, space_for_new_member, status,
};

use crate::error::CallError;
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, MemberTarget, SpaceCall};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext, alarms};
use futures::future::join_all;
use quorate_domain::MemberId;
use quorate_domain::clusters::NOSPACE;
use quorate_domain::clusters::quorum::MembershipChange;
use quorate_domain::clusters::space::fragmentation;
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::format_bytes;
use quorate_etcd::MemberClient;
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const DEADLINE: Duration = Duration::from_secs(5);
/// How long a step waits for healthy members; long enough for a reboot, or for a defragmentation that an earlier
/// attempt started.
const HEALTH_WAIT_SECONDS: u32 = 900;

/// The free bytes in each member's data directory, or why they are unknown.
pub(crate) type FreeDiskSpace = BTreeMap<MemberId, Result<u64, CallError>>;

pub(crate) async fn free_disk_space(context: &PlanningContext) -> FreeDiskSpace {
    join_all(context.members.iter().map(member_free_space)).await.into_iter().collect()
}

async fn member_free_space(member: &ClusterMember) -> (MemberId, Result<u64, CallError>) {
    let free = match (&member.connection, &member.record) {
        (Some(host), Some(record)) if !record.data_dir.is_empty() => free_bytes(host, &record.data_dir).await,
        _ => Err(member.host_access.clone().err().unwrap_or_else(|| "data directory unknown".into())),
    };
    (member.listed.id, free)
}

pub(crate) fn disk_check(
    member: &ClusterMember,
    disks: &FreeDiskSpace,
    needed: u64,
    low_disk_verdict: Verdict,
) -> Check {
    free_space_check(&member.name(), disks.get(&member.listed.id).cloned().unwrap_or(Ok(0)), needed, low_disk_verdict)
}

pub(crate) async fn leader_client(planner: &Planner, context: &PlanningContext) -> Option<MemberClient> {
    let member = context.observation.as_ref().ok()?.targets.get(&context.roster.leader?)?;
    planner.client(&context.target(), member).await.ok()
}

pub(crate) async fn kubernetes_check(
    planner: &Planner,
    context: &PlanningContext,
    leader: Option<&MemberClient>,
) -> Option<Check> {
    let found = !planner.kubernetes_prefixes(&context.target(), leader?).await.is_empty();
    let advice = if has_alarm(context, NOSPACE) {
        "kube-apiserver cannot compact during the NOSPACE alarm, so this compaction is necessary. It can make watches and \
         paginated lists start again"
    } else {
        "kube-apiserver compacts etcd every 5 minutes by default. An additional compaction can make its watches and \
         paginated lists start again"
    };
    found.then(|| Check::new(CheckKind::Kubernetes, "", Verdict::Warn, "Kubernetes manages compaction", advice))
}

pub(crate) fn has_alarm(context: &PlanningContext, name: &str) -> bool {
    alarms::active(context).iter().any(|alarm| alarm.name == name)
}

/// Removes the version check from the plan, and the alarm check if all active alarms are in `allowed`.
pub(crate) fn drop_version_and_alarm_checks(plan: &mut Plan, context: &PlanningContext, allowed: &[&str]) {
    let all_alarms_allowed = membership::all_alarms_match(context, |alarm| allowed.contains(&alarm.name.as_str()));
    plan.checks.retain(|check| !(check.is(CheckKind::Version) || (all_alarms_allowed && check.is(CheckKind::Alarms))));
}

pub(crate) fn healthy_voters_target(context: &PlanningContext) -> ClusterTarget {
    let others = context.members.iter().filter(|member| !(membership::is_voter(member) && member.state.healthy));
    context.target_without(&others.map(|member| member.listed.id).collect::<Vec<_>>())
}

/// A step that makes `calls` once the members are healthy.
pub(crate) fn step(context: &PlanningContext, key: &str, title: &str, calls: Vec<SpaceCall>) -> Step {
    let cluster = healthy_voters_target(context);
    let calls = calls.into_iter().map(|call| Effect::Space { cluster: cluster.clone(), call }.into());
    let actions = std::iter::once(wait_for_healthy_members(context)).chain(calls).collect();
    Step::new(key, title, vec![Lane::new(cluster.location(), ReversibleActions { actions, undo: Vec::new() })])
}

fn wait_for_healthy_members(context: &PlanningContext) -> Action {
    let condition = Condition::MembersAgree { cluster: context.target(), down: context.down_member_names() };
    Effect::Wait { condition, deadline_seconds: HEALTH_WAIT_SECONDS }.into()
}

/// The last step, with a test write unless a NOSPACE alarm stays raised.
pub(crate) fn verify_step(context: &PlanningContext, down: &[String], token: &str) -> Step {
    match has_alarm(context, NOSPACE) {
        true => membership::agreement_step(&context.target(), down),
        false => membership::verify_step(&context.target(), down, &context.learner_names(), token),
    }
}

/// Adds the checks and steps that defragment `members` in this order. `low_disk` is the verdict for too little free
/// space.
pub(crate) fn defragment(
    plan: &mut Plan,
    context: &PlanningContext,
    members: &[&ClusterMember],
    disks: &FreeDiskSpace,
    low_disk: Verdict,
) {
    // With a NOSPACE alarm the cluster already rejects writes, so the quorum checks are relaxed.
    let has_nospace_alarm = has_alarm(context, NOSPACE);
    let outage = membership::restart_is_an_outage(context, 0);
    let target = context.target();
    for member in members {
        let name = member.name();
        let member_target = target.members.iter().find(|member_target| member_target.name == name);
        let (Some(member_target), Some(status), true) = (member_target, status(context, member), member.state.healthy)
        else {
            let (verdict, advice) = match has_nospace_alarm {
                true => {
                    (Verdict::Warn, "The member is skipped. If the alarm returns when it is back, reclaim space again")
                }
                false => (Verdict::Fail, "Bring the member back online first"),
            };
            plan.checks.push(Check::new(CheckKind::MemberHealthy, name, verdict, "the member is not healthy", advice));
            continue;
        };
        let (size, in_use) = (status.db_size.0, status.db_size_in_use.0);
        let message = format!(
            "{} on disk, {} in use ({}% free)",
            format_bytes(size),
            format_bytes(in_use),
            fragmentation(size, in_use)
        );
        plan.checks.push(Check::new(CheckKind::Fragmentation, &name, Verdict::Pass, message, ""));
        plan.checks.push(disk_check(member, disks, space_for_database_copy(in_use), low_disk));
        plan.checks.extend(known_issues_check(&name, &status.version));
        if let Some(reason) = context
            .roster
            .evaluate(&MembershipChange::Restart(member.listed.id))
            .refused
            .filter(|_| !has_nospace_alarm && !outage)
        {
            let advice = "Bring the other members back online first";
            plan.checks.push(Check::new(CheckKind::Quorum, &name, Verdict::Fail, reason, advice));
        }
        let free_space_known = disks.get(&member.listed.id).is_some_and(Result::is_ok);
        plan.steps.push(defragment_step(context, member, member_target, free_space_known, has_nospace_alarm || outage));
        plan.expected_seconds += u32::try_from(1 + in_use / (50 << 20)).unwrap_or(0);
    }
    plan.notes.push("A member serves no requests while it is defragmented.".into());
    if outage && !has_nospace_alarm {
        plan.warnings.push(Warning::Cost(
            "With fewer than three voting members, client requests can stall until it has finished.".into(),
        ));
        plan.confirm = Some(context.record.name.clone());
    }
}

fn known_issues_check(member: &str, version: &str) -> Option<Check> {
    let issues = version.parse::<Version>().ok()?.defragmentation_issues();
    (!issues.is_empty()).then(|| {
        let message = format!("etcd {version}: {}", issues.join(". "));
        let advice = "Upgrade etcd first if you can. Otherwise take a snapshot, and choose a time with few writes";
        Check::new(CheckKind::KnownIssues, member, Verdict::Warn, message, advice)
    })
}

fn defragment_step(
    context: &PlanningContext,
    member: &ClusterMember,
    member_target: &MemberTarget,
    free_space_known: bool,
    outage: bool,
) -> Step {
    let target = context.target();
    let data_dir = member.record.as_ref().filter(|_| free_space_known).map(|record| record.data_dir.clone());
    let call = SpaceCall::Defragment { member: member_target.clone(), data_dir };
    let mut actions = vec![wait_for_healthy_members(context)];
    actions.extend(membership::pre_restart_actions(&target, member, outage));
    actions.push(Effect::Space { cluster: healthy_voters_target(context), call }.into());
    let lane = Lane::new(target.location(), ReversibleActions { actions, undo: Vec::new() });
    let step = Step::new(
        format!("defragment_{}", member_target.name),
        format!("Defragment {}", member_target.name),
        vec![lane],
    );
    Step { skippable: true, ..step }
}

#[cfg(test)]
pub(crate) mod sample {
    use super::*;
    use quorate_domain::clusters::MemberStatus;
    use quorate_domain::fixtures::member_status;
    use quorate_domain::json_u64::JsonU64;
    use quorate_etcd::StatusReply;

    /// A cluster at revision 5000 with 100 MiB in use, whose members report `errors`.
    pub(crate) fn context(size: u8, down: &[u8], errors: &[&str]) -> PlanningContext {
        let mut context = membership::sample::context(size, down);
        let status = MemberStatus {
            db_size: JsonU64(400 << 20),
            db_size_in_use: JsonU64(100 << 20),
            revision: JsonU64(5000),
            errors: errors.iter().map(ToString::to_string).collect(),
            ..member_status()
        };
        let observation = context.observation.as_mut().expect("a quorum");
        for member in context.members.iter().filter(|member| member.state.healthy) {
            let member_id = member.listed.id;
            let reply =
                StatusReply { member_id, cluster_id: 7, is_learner: false, status: status.clone(), quota: None };
            observation.statuses.insert(member_id, reply);
        }
        context
    }

    /// Disk measurements in which every member has `free` bytes available.
    pub(crate) fn disks(free: u64) -> FreeDiskSpace {
        (1..=5).map(|id| (MemberId(id), Ok(free))).collect()
    }

    pub(crate) fn step_keys(plan: &Plan) -> Vec<&str> {
        plan.steps.iter().map(|step| step.key.as_str()).collect()
    }
}
