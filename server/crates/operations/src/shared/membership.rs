//! Planning helpers shared by the operations that change members. They are read-only.
//!
//! Plans use the member list that the cluster confirms now, not the inventory, so they account for changes made with
//! etcdctl.

pub(crate) mod alarms;
mod clients;
mod conf;
pub(crate) mod disk;
pub(crate) mod first_wal;
mod hosts;
pub(crate) mod join;
mod planning_context;
mod reconfigure;
#[cfg(test)]
pub(crate) mod sample;

pub(crate) use crate::planner::addresses::{addresses_of, has_address, host_of, is_loopback_url};
pub(crate) use alarms::{agreement_step, all_alarms_match, allow_despite_alarms, warn_about_alarms};
pub(crate) use clients::{
    ConnectedClients, Connections, connected_api_servers, connected_clients, inspect_connections,
};
pub(crate) use conf::{
    endpoints, existing_cluster_settings, initial_cluster, plan_initial_cluster_update, settings_actions, settings_lane,
};
pub(crate) use planning_context::{ClusterMember, PlanningContext, load_record, quorum_check};
pub(crate) use reconfigure::{guarded_restart, guarded_restart_after, skip_if_member_down, write_and_restart_step};

use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, LaneLocation, MemberCall};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Step, Warning};
use quorate_domain::clusters::MemberRole;
use quorate_domain::clusters::quorum::{MembershipChange, Roster};
use quorate_domain::keys::CANARY_PREFIX;
use quorate_domain::operations::plan::{Check, Verdict};

/// The maximum lag of a learner at promotion, in Raft entries. etcd itself requires only 90% of the leader's log, which
/// can be a million entries behind.
pub(crate) const MAX_PROMOTION_LAG: u64 = 500;
/// How long a learner may take to catch up. Transferring an 8 GiB snapshot at 10 MB/s takes about 15 minutes.
const CATCH_UP_TIMEOUT_SECONDS: u32 = 3600;
/// How long a membership request is retried. etcd rejects membership changes until the voters have been connected for
/// five seconds.
const MEMBERSHIP_RETRY_TIMEOUT_SECONDS: u32 = 30;
const LEADER_WAIT_SECONDS: u32 = 60;

pub(crate) fn member_call_step(
    key: &str,
    title: &str,
    target: &ClusterTarget,
    call: MemberCall,
    undo: Option<MemberCall>,
) -> Step {
    let actions = ReversibleActions {
        actions: vec![self::member_call_action(target, call)],
        undo: undo.into_iter().map(|undo| self::member_call_action(target, undo)).collect(),
    };
    Step::new(key, title, vec![Lane::new(target.location(), actions)])
}

pub(crate) fn member_call_action(target: &ClusterTarget, call: MemberCall) -> Action {
    Effect::Member { cluster: target.clone(), call, deadline_seconds: MEMBERSHIP_RETRY_TIMEOUT_SECONDS }.into()
}

pub(crate) fn catch_up_step(target: &ClusterTarget, member: &crate::plan::effect::MemberRef) -> Step {
    let condition = Condition::CaughtUp { cluster: target.clone(), member: member.clone(), entries: MAX_PROMOTION_LAG };
    let wait = Effect::Wait { condition, deadline_seconds: CATCH_UP_TIMEOUT_SECONDS };
    let actions = ReversibleActions { actions: vec![wait.into()], undo: Vec::new() };
    let title = format!("Wait for {} to catch up", member.name);
    Step::new(format!("catch_up_{}", member.name), title, vec![Lane::new(target.location(), actions)])
}

/// Whether restarting a voter stops writes after `new_voters` are added. A cluster of one or two voters has no failure
/// tolerance.
pub(crate) fn restart_is_an_outage(context: &PlanningContext, new_voters: usize) -> bool {
    is_outage_in(&context.roster, new_voters)
}

pub(crate) fn is_outage_in(roster: &Roster, new_voters: usize) -> bool {
    roster.tolerance().voters + new_voters <= 2 && roster.tolerance().has_quorum()
}

/// The quorum check for a member restart. An outage that the user must confirm is a warning instead of a failure.
pub(crate) fn restart_check(context: &PlanningContext, member: &ClusterMember) -> Check {
    restart_check_in(&context.roster, member)
}

pub(crate) fn restart_check_in(roster: &Roster, member: &ClusterMember) -> Check {
    let mut check = quorum_check(
        roster,
        &member.name(),
        &MembershipChange::Restart(member.listed.id),
        "Bring the other members back online first",
    );
    if is_outage_in(roster, 0) && check.verdict == Verdict::Fail {
        check.verdict = Verdict::Warn;
        check.advice =
            "Writes are unavailable until the member is back online. Choose a time with low traffic, or add \
         members first"
                .into();
    }
    check
}

/// A step that transfers leadership if necessary, checks quorum, restarts the member and waits for the cluster to be
/// healthy. `outage` is the result of [`restart_is_an_outage`] for the cluster at that step, and skips the quorum
/// check.
pub(crate) fn restart_step(
    target: &ClusterTarget,
    down: &[String],
    member: &ClusterMember,
    host: LaneLocation,
    outage: bool,
) -> Step {
    restart_step_with(
        member,
        host,
        [pre_restart_actions(target, member, outage), restart_actions(target, down, member)].concat(),
    )
}

pub(crate) fn restart_step_with(member: &ClusterMember, host: LaneLocation, actions: Vec<Action>) -> Step {
    let lane = Lane {
        diagnose: vec![member.service().log_tail_command()],
        ..Lane::new(host, ReversibleActions { actions, undo: Vec::new() })
    };
    Step::new(format!("restart_{}", member.name()), format!("Restart {}", member.name()), vec![lane])
}

/// The actions before a restart: transfer leadership, then check quorum unless the user accepted an outage.
pub(crate) fn pre_restart_actions(target: &ClusterTarget, member: &ClusterMember, outage: bool) -> Vec<Action> {
    let member_ref = member.member_ref();
    let mut actions = Vec::new();
    // A single member has no other member to transfer leadership to.
    if target.members.iter().any(|m| m.name != member_ref.name) {
        actions.push(member_call_action(target, MemberCall::StepDown(member_ref.clone())));
    }
    if !outage || !is_voter(member) {
        let guard = Effect::Guard {
            condition: Condition::CanStop { cluster: target.clone(), member: member_ref },
            otherwise:
                "stopping this member now would cause quorum loss. Wait until the other members are healthy, then \
             retry"
                    .into(),
        };
        actions.push(guard.into());
    }
    actions
}

/// Restarts the member and waits until all members except `down` agree on a leader.
pub(crate) fn restart_actions(target: &ClusterTarget, down: &[String], member: &ClusterMember) -> Vec<Action> {
    [vec![member.service().restart(), wait_for_agreement(target, down)], member.service().wait_for_api_server()]
        .concat()
}

/// Waits until exactly the members of `target` are in the cluster and all except `down` follow the same leader.
pub(crate) fn wait_for_agreement(target: &ClusterTarget, down: &[String]) -> Action {
    let condition = Condition::MembersAgree { cluster: target.clone(), down: down.to_vec() };
    Effect::Wait { condition, deadline_seconds: LEADER_WAIT_SECONDS }.into()
}

/// The last step of a change: waits for a leader, then reads a test key through every healthy voter.
pub(crate) fn verify_step(target: &ClusterTarget, down: &[String], learners: &[String], token: &str) -> Step {
    let serves_reads = |name: &String| !down.contains(name) && !learners.contains(name);
    let voters = target.members.iter().filter(|m| serves_reads(&m.name)).cloned().collect();
    let canary = Effect::Canary {
        cluster: ClusterTarget { members: voters, ..target.clone() },
        key: format!("{CANARY_PREFIX}{token}"),
    };
    let actions =
        ReversibleActions { actions: vec![wait_for_agreement(target, down), canary.into()], undo: Vec::new() };
    let title = "Wait for a leader, then write a test key and read it from every voting member";
    Step::new("verify", title, vec![Lane::new(target.location(), actions)])
}

pub(crate) fn is_voter(member: &ClusterMember) -> bool {
    member.state.role == MemberRole::Voter
}

/// Warns if this etcd version records promotions in a way that an upgrade to 3.6 would lose.
pub(crate) fn promotion_warning(context: &PlanningContext) -> Option<Warning> {
    let version = context.version();
    version
        .loses_learner_promotions()
        .then(|| format!("etcd {version} saves promotions incompletely. Upgrade to 3.5.32 or later before 3.6."))
        .map(Warning::Risk)
}
