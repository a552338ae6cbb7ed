//! Checks for active alarms, which block most changes except those that resolve the alarm.
//!
//! A plan that resolves an alarm must contain no request that etcd rejects during the alarm. Under CORRUPT, etcd
//! rejects all writes but accepts membership changes, which go through Raft alone
//! (`server/etcdserver/apply/corrupt.go`).

use super::{PlanningContext, wait_for_agreement};
use crate::plan::effect::ClusterTarget;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::observe::Observation;
use quorate_domain::clusters::CORRUPT;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_etcd::Alarm;

/// The active alarms. Every member reports all of them.
pub(crate) fn active_alarms(observation: &Observation) -> Vec<Alarm> {
    let mut alarms: Vec<Alarm> = observation.statuses.values().flat_map(|status| status.alarms()).collect();
    alarms.sort();
    alarms.dedup();
    alarms
}

/// The alarms of a cluster; none if it has no quorum.
pub(crate) fn active(context: &PlanningContext) -> Vec<Alarm> {
    context.observation.as_ref().map_or_else(|_| Vec::new(), active_alarms)
}

pub(super) fn check(observation: &Observation) -> Check {
    let alarms = active_alarms(observation);
    if alarms.is_empty() {
        return Check::new(CheckKind::Alarms, "", Verdict::Pass, "none", "");
    }
    let advice = match alarms.iter().any(|alarm| alarm.name == CORRUPT) {
        true => "Replace the member named in the alarm, or rebuild it with Repair corruption on the Maintenance tab",
        false => "Use Reclaim space on the Maintenance tab first",
    };
    let descriptions: Vec<String> = alarms.iter().map(|alarm| format!("{} on {}", alarm.name, alarm.member)).collect();
    Check::new(CheckKind::Alarms, "", Verdict::Fail, descriptions.join(", "), advice)
}

pub(crate) fn all_alarms_match(context: &PlanningContext, predicate: impl Fn(&Alarm) -> bool) -> bool {
    let alarms = active(context);
    !alarms.is_empty() && alarms.iter().all(predicate)
}

/// Downgrades the alarm check to a warning for a change that resolves the alarm. The user must disarm the alarm
/// afterwards; `when` describes when to do so.
pub(crate) fn allow_despite_alarms(plan: &mut Plan, reason: &str, when: &str, endpoints: &str) {
    warn_about_alarms(plan, reason);
    let disarm_command = format!("etcdctl --endpoints={endpoints} alarm disarm");
    plan.warnings.push(Warning::Cost(format!(
        "etcd rejects writes until the alarm is disarmed. {when}, use the alarm's button on the overview, or run: {disarm_command}"
    )));
}

pub(crate) fn warn_about_alarms(plan: &mut Plan, reason: &str) {
    for check in plan.checks.iter_mut().filter(|check| check.is(CheckKind::Alarms)) {
        check.verdict = Verdict::Warn;
        check.advice = reason.into();
    }
}

/// The last step of a change that resolves an alarm. It omits the test write, which etcd rejects until the alarm is
/// disarmed.
pub(crate) fn agreement_step(target: &ClusterTarget, down: &[String]) -> Step {
    let actions = ReversibleActions { actions: vec![wait_for_agreement(target, down)], undo: Vec::new() };
    Step::new("verify", "Wait for all members to agree on a leader", vec![Lane::new(target.location(), actions)])
}
