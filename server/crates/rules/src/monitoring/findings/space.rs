//! Reports history that nothing compacts, and the attempts to reclaim space automatically.

use super::{ClusterObservation, Finding, FindingCode as Code, Severity, fixes};
use crate::unattended::space::{ATTEMPT_INTERVAL_MILLIS, Obstacle};
use quorate_domain::Timestamp;
use quorate_domain::operations::membership::ClusterSettings;
use quorate_domain::operations::{OperationState, OperationSummary};

const WARNING_MILLIS: u64 = 3_600_000;

/// For a cluster that Kubernetes does not compact. Once history has filled the quota, `explanations` reports a warning.
pub fn disabled_compaction_finding(observed: &ClusterObservation<'_>, can_edit_settings: bool) -> Option<Finding> {
    // Only the leader compacts, and any member can become the leader.
    observed.diagnosis?.members.iter().filter_map(|member| member.tuning).find(|tuning| !tuning.compacts)?;

    let problem = "Auto-compaction is off, so the history grows until the database reaches its quota.";
    let finding = Finding::new(Code::CompactionDisabled, Severity::Advice, problem);
    if !can_edit_settings {
        let advice =
            "Set auto-compaction-mode to periodic and auto-compaction-retention to 1h, and restart each member.";
        return Some(finding.with_advice(advice));
    }
    let settings = ClusterSettings { auto_compaction_hours: Some(1), ..Default::default() };
    let fix = observed.view.alarms.is_empty().then(|| fixes::edit_settings(observed.view, settings));
    Some(finding.with_advice("Keep 1 hour of history, unless a client compacts it.").with_fix(fix))
}

/// The operation can end before `no_space` fires, so this finding is the notification. It then stays as advice.
pub fn reclaim_attempt_finding(attempt: &OperationSummary, now: Timestamp) -> Finding {
    let severity = if now.since(attempt.updated_at) < WARNING_MILLIS { Severity::Warning } else { Severity::Advice };
    let result = if attempt.state == OperationState::Done && attempt.reason.is_empty() {
        "etcd accepted writes again."
    } else {
        "The operation shows the result."
    };
    let problem = format!(
        "etcd raised the NOSPACE alarm, and the console started to reclaim space at {}. {result}",
        attempt.started_at.to_utc_text()
    );
    let advice = format!(
        "Find out what filled the database. The console makes no other attempt before {}.",
        attempt.started_at.plus_millis(ATTEMPT_INTERVAL_MILLIS).to_utc_text()
    );
    Finding::new(Code::AutoReclaimStarted, severity, problem).with_subject(attempt.id.as_str()).with_advice(&advice)
}

/// Offers no fix, because `no_space` has the one that fits the cause.
pub fn blocked_reclaim_finding(obstacle: &Obstacle) -> Finding {
    let problem = format!("The console has not started to reclaim space. {obstacle}");
    Finding::new(Code::AutoReclaimBlocked, Severity::Critical, problem)
        .with_advice("Remove the cause, or use the fix of the NOSPACE alarm.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::diagnosis::{Diagnosis, MemberDiagnosis, Tuning};
    use quorate_domain::fixtures;

    fn compaction_finding(compacts: &[Option<bool>], can_edit_settings: bool) -> Option<Finding> {
        let member = |compacts: &Option<bool>| MemberDiagnosis {
            tuning: compacts.map(|compacts| Tuning { compacts, election_millis: 1000, retention_hours: 0 }),
            ..Default::default()
        };
        let diagnosis = Diagnosis { members: compacts.iter().map(member).collect(), ..Default::default() };
        let observed = ClusterObservation {
            view: &fixtures::cluster_with_voters(3, 3),
            recent: &Default::default(),
            backups: None,
            inspection: None,
            diagnosis: Some(&diagnosis),
            investigation: &Default::default(),
            comparison: None,
            fenced_snapshots: &[],
            losses: &Default::default(),
            at_work: Default::default(),
            tasks: &[],
            thresholds: &Default::default(),
            now: Timestamp(0),
        };
        disabled_compaction_finding(&observed, can_edit_settings)
    }

    #[test]
    fn one_member_without_compaction_is_reported_with_a_fix_that_can_run() {
        assert_eq!(compaction_finding(&[Some(true), None], true), None);

        let finding = compaction_finding(&[Some(true), Some(false)], true).unwrap();
        assert_eq!(finding.fix_params.unwrap()["settings"]["auto_compaction_hours"], 1);
        let manual = compaction_finding(&[Some(false)], false).unwrap();
        assert!(manual.fix.is_none() && manual.advice.contains("auto-compaction-retention"), "{manual:?}");
    }

    #[test]
    fn attempt_alerts_for_an_hour_and_claims_success_only_if_it_is_done() {
        let done = OperationSummary { state: OperationState::Done, ..fixtures::operation() };
        let severities = [3_599_999, 3_600_000].map(|now| reclaim_attempt_finding(&done, Timestamp(now)).severity);
        assert_eq!(severities, [Severity::Warning, Severity::Advice]);

        let unresolved = OperationSummary { reason: "m1 has the alarm NOSPACE".into(), ..done.clone() };
        let claims = [done, unresolved, fixtures::operation()]
            .map(|attempt| reclaim_attempt_finding(&attempt, Timestamp(0)).problem.contains("accepted writes"));
        assert_eq!(claims, [true, false, false]);
    }
}
