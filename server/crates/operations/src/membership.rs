//! A cluster about to change: what its members confirm, what the console keeps of it, and what lies on their hosts.
//! Invariant: looks only; the members are those that the cluster confirms now, whatever the console remembers, so that a
//! plan follows changes that somebody made with etcdctl. What all kinds that change members share is here; the order of
//! their steps is theirs.

pub(crate) mod alarms;
mod conf;
mod hosts;
pub(crate) mod join;
mod reconfigure;
#[cfg(test)]
pub(crate) mod sample;
mod scene;

pub(crate) use alarms::{agreement_step, let_through, only_alarms};
pub(crate) use conf::{as_existing, endpoints, initial_cluster, set, update_others, write};
pub(crate) use hosts::{addresses_of, has_address, host_of, only_local};
pub(crate) use reconfigure::{guarded_restart, while_running, write_and_restart};
pub(crate) use scene::{PlanningContext, Seat, record, ruling};

use crate::{
    effect::{Action, ClusterTarget, Condition, Effect, MemberCall, Place, Run},
    plan::{Lane, Step},
    steps::{Part, service},
};
use quorate_domain::{
    cluster::MemberRole,
    plan::{Check, Verdict},
    quorum::Change,
};

/// How far behind the leader a learner may be when it is promoted, in raft entries (our number; etcd only wants nine
/// tenths of the leader's log, which can be a million entries short).
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 500;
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
    let part = Part {
        actions: vec![self::call(target, call)],
        undo: undo.into_iter().map(|undo| self::call(target, undo)).collect(),
    };
    Step::of(key, title, vec![Lane::at(target.place(), part)])
}

/// A request that changes members, as an action.
pub(crate) fn call(target: &ClusterTarget, call: MemberCall) -> Action {
    Effect::Member { cluster: target.clone(), call, deadline_seconds: CALL_SECONDS }.into()
}

/// Waits until `who` has nearly all of the leader's log.
pub(crate) fn catch_up_step(target: &ClusterTarget, who: &crate::effect::MemberRef) -> Step {
    let condition = Condition::CaughtUp { cluster: target.clone(), member: who.clone(), entries: CAUGHT_UP_ENTRIES };
    let wait = Effect::Wait { condition, deadline_seconds: CATCH_UP_SECONDS };
    let part = Part { actions: vec![wait.into()], undo: Vec::new() };
    let title = format!("Wait for {} to catch up", who.name);
    Step::of(format!("catch_up_{}", who.name), title, vec![Lane::at(target.place(), part)])
}

/// Whether a restart of any member stops writes once there are `new` voters more: with one or two there is none to spare.
pub(crate) fn restart_is_an_outage(scene: &PlanningContext, new: usize) -> bool {
    scene.voters() + new <= 2 && scene.roster.tolerance().has_quorum()
}

/// What the rules say to a restart of a member; an outage that is declared by typing the name is a warning.
pub(crate) fn restart_ruling(scene: &PlanningContext, seat: &Seat) -> Check {
    let mut ruling =
        scene.ruling(&seat.name(), &Change::Restart(seat.listed.id), "Bring the other members back online first");
    if restart_is_an_outage(scene, 0) && ruling.verdict == Verdict::Fail {
        ruling.verdict = Verdict::Warn;
        ruling.advice =
            "Writes are unavailable until the member is back online. Choose a time with low traffic, or add \
         members first"
                .into();
    }
    ruling
}

/// Restarts one member: hands the lead over if it has it, asks the rules (unless the outage was declared), restarts, and
/// waits until all agree. `outage` is what [`restart_is_an_outage`] says of the cluster as it will be by then.
pub(crate) fn restart_step(target: &ClusterTarget, down: &[String], seat: &Seat, host: Place, outage: bool) -> Step {
    restart_of(seat, host, [before_restart(target, seat, outage), restarted(target, down, seat)].concat())
}

/// The step that restarts a member by these actions.
pub(crate) fn restart_of(seat: &Seat, host: Place, actions: Vec<Action>) -> Step {
    let unit = seat.layout().unit;
    let lane = Lane { diagnose: vec![service::journal(&unit)], ..Lane::at(host, Part { actions, undo: Vec::new() }) };
    Step::of(format!("restart_{}", seat.name()), format!("Restart {}", seat.name()), vec![lane])
}

/// What comes right before a restart: another member leads, and the rules allow it unless the outage was declared.
pub(crate) fn before_restart(target: &ClusterTarget, seat: &Seat, outage: bool) -> Vec<Action> {
    let who = seat.member();
    let mut actions = Vec::new();
    // One alone has nobody to hand over to.
    if target.members.iter().any(|m| m.name != who.name) {
        actions.push(call(target, MemberCall::StepAside(who.clone())));
    }
    if !outage || !votes(seat) {
        let guard = Effect::Guard {
            condition: Condition::CanStop { cluster: target.clone(), member: who },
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
pub(crate) fn restarted(target: &ClusterTarget, down: &[String], seat: &Seat) -> Vec<Action> {
    vec![Run::new(["systemctl", "restart", &seat.layout().unit]).within(RESTART_SECONDS).into(), agree(target, down)]
}

/// Waits until exactly the members of `target` are in the cluster and all but `down` follow one leader.
pub(crate) fn agree(target: &ClusterTarget, down: &[String]) -> Action {
    let condition = Condition::MembersAgree { cluster: target.clone(), down: down.to_vec() };
    Effect::Wait { condition, deadline_seconds: AGREE_SECONDS }.into()
}

/// The last step of every change: agreement, then a canary through every voter that is up.
pub(crate) fn verify_step(target: &ClusterTarget, down: &[String], learners: &[String], token: &str) -> Step {
    let reads = |name: &String| !down.contains(name) && !learners.contains(name);
    let voters = target.members.iter().filter(|m| reads(&m.name)).cloned().collect();
    let canary = Effect::Canary {
        cluster: ClusterTarget { members: voters, ..target.clone() },
        key: format!("quorate/canary/{token}"),
    };
    let part = Part { actions: vec![agree(target, down), canary.into()], undo: Vec::new() };
    let title = "Wait for a leader, then write a test key and read it from every voting member";
    Step::of("verify", title, vec![Lane::at(target.place(), part)])
}

/// Whether a seat votes.
pub(crate) fn votes(seat: &Seat) -> bool {
    seat.standing.role == MemberRole::Voter
}

/// The warning for a promotion that an upgrade to 3.6 would lose.
pub(crate) fn promotion_mark(scene: &PlanningContext) -> Option<String> {
    let version = scene.version();
    version.forgets_promotions().then(|| {
        format!(
            "etcd {version} does not save a learner's promotion in the v3 store. Upgrade to 3.5.32 or later \
         before you upgrade to 3.6"
        )
    })
}
