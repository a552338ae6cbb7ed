//! A cluster about to change: what its members confirm, what the console keeps of it, and what lies on their hosts.
//! Invariant: looks only; the members are those that the cluster confirms now, whatever the console remembers, so that a
//! plan follows changes that somebody made with etcdctl. What all kinds that change members share is here; the order of
//! their steps is theirs.

pub(crate) mod alarms;
mod conf;
mod hosts;
pub(crate) mod join;
mod planning_context;
mod reconfigure;
#[cfg(test)]
pub(crate) mod sample;

pub(crate) use alarms::{agreement_step, all_alarms_match, allow_despite_alarms};
pub(crate) use conf::{
    endpoints, existing_cluster_settings, initial_cluster, settings_actions, settings_lane, update_others,
};
pub(crate) use hosts::{addresses_of, has_address, host_of, is_loopback_url};
pub(crate) use planning_context::{ClusterMember, PlanningContext, load_record, quorum_check};
pub(crate) use reconfigure::{guarded_restart, while_running, write_and_restart};

use crate::{
    effect::{Action, ClusterTarget, Condition, Effect, LaneLocation, MemberCall, Run},
    plan::{Lane, Step},
    steps::{ReversibleActions, service},
};
use quorate_domain::{
    cluster::MemberRole,
    plan::{Check, Verdict},
    quorum::MembershipChange,
};

/// How far behind the leader a learner may be when it is promoted, in raft entries (our number; etcd only wants nine
/// tenths of the leader's log, which can be a million entries short).
pub(crate) const MAX_PROMOTION_LAG: u64 = 500;
/// How long a learner may take to get the log: a snapshot of 8 GiB at 10 MB/s takes a quarter of an hour.
const CATCH_UP_SECONDS: u32 = 3600;
/// A request that changes members: etcd wants voters connected for five seconds, and says no until they are.
const CALL_SECONDS: u32 = 30;
const AGREE_SECONDS: u32 = 60;
const RESTART_SECONDS: u32 = 180;

/// One call at the cluster, with what takes it back.
pub(crate) fn call_step(
    key: &str,
    title: &str,
    target: &ClusterTarget,
    call: MemberCall,
    undo: Option<MemberCall>,
) -> Step {
    let actions = ReversibleActions {
        actions: vec![self::call_action(target, call)],
        undo: undo.into_iter().map(|undo| self::call_action(target, undo)).collect(),
    };
    Step::new(key, title, vec![Lane::new(target.location(), actions)])
}

/// A request that changes members, as an action.
pub(crate) fn call_action(target: &ClusterTarget, call: MemberCall) -> Action {
    Effect::Member { cluster: target.clone(), call, deadline_seconds: CALL_SECONDS }.into()
}

/// Waits until `who` has nearly all of the leader's log.
pub(crate) fn catch_up_step(target: &ClusterTarget, member: &crate::effect::MemberRef) -> Step {
    let condition = Condition::CaughtUp { cluster: target.clone(), member: member.clone(), entries: MAX_PROMOTION_LAG };
    let wait = Effect::Wait { condition, deadline_seconds: CATCH_UP_SECONDS };
    let actions = ReversibleActions { actions: vec![wait.into()], undo: Vec::new() };
    let title = format!("Wait for {} to catch up", member.name);
    Step::new(format!("catch_up_{}", member.name), title, vec![Lane::new(target.location(), actions)])
}

/// Whether a restart of any member stops writes once there are `new` voters more: with one or two there is none to spare.
pub(crate) fn restart_is_an_outage(context: &PlanningContext, new_voters: usize) -> bool {
    context.voter_count() + new_voters <= 2 && context.roster.tolerance().has_quorum()
}

/// What the rules say to a restart of a member; an outage that is declared by typing the name is a warning.
pub(crate) fn restart_check(context: &PlanningContext, member: &ClusterMember) -> Check {
    let mut check = context.quorum_check(
        &member.name(),
        &MembershipChange::Restart(member.listed.id),
        "Bring the other members back online first",
    );
    if restart_is_an_outage(context, 0) && check.verdict == Verdict::Fail {
        check.verdict = Verdict::Warn;
        check.advice =
            "Writes are unavailable until the member is back online. Choose a time with low traffic, or add \
         members first"
                .into();
    }
    check
}

/// Restarts one member: hands the lead over if it has it, asks the rules (unless the outage was declared), restarts, and
/// waits until all agree. `outage` is what [`restart_is_an_outage`] says of the cluster as it will be by then.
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
        [before_restart(target, member, outage), restart_actions(target, down, member)].concat(),
    )
}

/// The step that restarts a member by these actions.
pub(crate) fn restart_step_with(member: &ClusterMember, host: LaneLocation, actions: Vec<Action>) -> Step {
    let unit = member.layout().unit;
    let lane = Lane {
        diagnose: vec![service::journal(&unit)],
        ..Lane::new(host, ReversibleActions { actions, undo: Vec::new() })
    };
    Step::new(format!("restart_{}", member.name()), format!("Restart {}", member.name()), vec![lane])
}

/// What comes right before a restart: another member leads, and the rules allow it unless the outage was declared.
pub(crate) fn before_restart(target: &ClusterTarget, member: &ClusterMember, outage: bool) -> Vec<Action> {
    let member_ref = member.member_ref();
    let mut actions = Vec::new();
    // One alone has nobody to hand over to.
    if target.members.iter().any(|m| m.name != member_ref.name) {
        actions.push(call_action(target, MemberCall::StepDown(member_ref.clone())));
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

/// The restart itself, and the agreement of all but `down` afterwards.
pub(crate) fn restart_actions(target: &ClusterTarget, down: &[String], member: &ClusterMember) -> Vec<Action> {
    vec![
        Run::new(["systemctl", "restart", &member.layout().unit]).with_timeout(RESTART_SECONDS).into(),
        wait_for_agreement(target, down),
    ]
}

/// Waits until exactly the members of `target` are in the cluster and all but `down` follow one leader.
pub(crate) fn wait_for_agreement(target: &ClusterTarget, down: &[String]) -> Action {
    let condition = Condition::MembersAgree { cluster: target.clone(), down: down.to_vec() };
    Effect::Wait { condition, deadline_seconds: AGREE_SECONDS }.into()
}

/// The last step of every change: agreement, then a canary through every voter that is up.
pub(crate) fn verify_step(target: &ClusterTarget, down: &[String], learners: &[String], token: &str) -> Step {
    let serves_reads = |name: &String| !down.contains(name) && !learners.contains(name);
    let voters = target.members.iter().filter(|m| serves_reads(&m.name)).cloned().collect();
    let canary = Effect::Canary {
        cluster: ClusterTarget { members: voters, ..target.clone() },
        key: format!("quorate/canary/{token}"),
    };
    let actions =
        ReversibleActions { actions: vec![wait_for_agreement(target, down), canary.into()], undo: Vec::new() };
    let title = "Wait for a leader, then write a test key and read it from every voting member";
    Step::new("verify", title, vec![Lane::new(target.location(), actions)])
}

/// Whether a seat votes.
pub(crate) fn is_voter(member: &ClusterMember) -> bool {
    member.state.role == MemberRole::Voter
}

/// The warning for a promotion that an upgrade to 3.6 would lose.
pub(crate) fn promotion_warning(context: &PlanningContext) -> Option<String> {
    let version = context.version();
    version.loses_learner_promotions().then(|| {
        format!(
            "etcd {version} does not save a learner's promotion in the v3 store. Upgrade to 3.5.32 or later \
         before you upgrade to 3.6"
        )
    })
}
