//! Alarms, which keep changes from being made, and the few changes that are the way out of one. Invariant: what etcd refuses until an alarm
//! is cleared is no step of a change that is let through. Under CORRUPT that is every write, and no change of members: those go by raft
//! alone (`server/etcdserver/apply/corrupt.go`).

use super::{PlanningContext, agree};
use crate::{
    effect::ClusterTarget,
    observe::Observed,
    plan::{Lane, Plan, Step},
    steps::Part,
};
use quorate_domain::{
    cluster::CORRUPT,
    plan::{Check, Verdict},
};
use quorate_etcd::Alarm;

/// The name of the check.
pub(crate) const NAME: &str = "alarms";

/// What is raised; every member tells all of it.
pub(crate) fn raised(seen: &Observed) -> Vec<Alarm> {
    let mut alarms: Vec<Alarm> = seen.answers.values().flat_map(|answer| answer.alarms()).collect();
    alarms.sort();
    alarms.dedup();
    alarms
}

/// The alarms of a cluster; none if it has no quorum.
pub(crate) fn of(scene: &PlanningContext) -> Vec<Alarm> {
    scene.seen.as_ref().map_or_else(|_| Vec::new(), raised)
}

/// That none is raised.
pub(super) fn check(seen: &Observed) -> Check {
    let alarms = raised(seen);
    if alarms.is_empty() {
        return Check::new(NAME, "", Verdict::Pass, "none", "");
    }
    let advice = match alarms.iter().any(|alarm| alarm.name == CORRUPT) {
        true => "Replace the member named in the alarm, or rebuild it with Repair corruption on the Maintenance tab",
        false => "Use Reclaim space on the Maintenance tab first",
    };
    let words: Vec<String> = alarms.iter().map(|alarm| format!("{} on {}", alarm.name, alarm.member)).collect();
    Check::new(NAME, "", Verdict::Fail, words.join(", "), advice)
}

/// Whether alarms are raised, and all of them are such.
pub(crate) fn only_alarms(scene: &PlanningContext, such: impl Fn(&Alarm) -> bool) -> bool {
    let alarms = of(scene);
    !alarms.is_empty() && alarms.iter().all(such)
}

/// Lets a change through that is the way out of the alarms, and `why` it is. To clear them afterwards is a person's to do; `when` says from
/// when on.
pub(crate) fn let_through(plan: &mut Plan, why: &str, when: &str, endpoints: &str) {
    for check in plan.checks.iter_mut().filter(|check| check.name == NAME) {
        check.verdict = Verdict::Warn;
        check.advice = why.into();
    }
    let clear = format!("etcdctl --endpoints={endpoints} alarm disarm");
    plan.warnings.push(format!(
        "etcd rejects writes until the alarm is disarmed. {when}, use the alarm's button on the overview, or run: {clear}"
    ));
}

/// The last step of such a change: a canary is a write, and etcd takes none before the alarm is cleared.
pub(crate) fn agreement_step(target: &ClusterTarget, down: &[String]) -> Step {
    let part = Part { actions: vec![agree(target, down)], undo: Vec::new() };
    Step::of("verify", "Wait for all members to agree on a leader", vec![Lane::at(target.place(), part)])
}
