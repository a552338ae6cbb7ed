//! Evaluates one cluster. This file has the rules for availability, and decides which findings are only consequences of
//! an outage or an operation.

use super::{
    Finding, FindingCode as Code, Inspection, Investigation, Severity, Thresholds, causes, explanations, readiness,
    resources,
};
use crate::Timestamp;
use crate::backups::snapshots::BackupHealth;
use crate::clusters::{CORRUPT, ClusterView, HealthReason, MemberRole, MemberView, NOSPACE, alarms};
use crate::hosts::task::HostTask;
use crate::monitoring::diagnosis::Diagnosis;
use crate::monitoring::history::RecentMetrics;
use crate::operations::{OperationKind, OperationState, OperationSummary};
use crate::plural::pluralize;
use serde_json::json;

/// The time after which an operation's pending confirmation is overdue.
const CONFIRMATION_OVERDUE_MILLIS: u64 = 15 * 60_000;

/// The inputs of the finding rules for one cluster.
#[derive(Clone, Copy)]
pub struct ClusterObservation<'a> {
    pub view: &'a ClusterView,
    /// The members' latest metrics.
    pub recent: &'a RecentMetrics,
    /// The backup status; `None` until it has been read.
    pub backups: Option<&'a BackupHealth>,
    /// The results of the slower checks; `None` until they have run.
    pub inspection: Option<&'a Inspection>,
    /// The diagnosis of the current symptoms; `None` while the hosts are being inspected.
    pub diagnosis: Option<&'a Diagnosis>,
    pub investigation: &'a Investigation,
    /// The unfinished operation.
    pub operation: Option<&'a OperationSummary>,
    /// The pending host tasks of all clusters.
    pub tasks: &'a [HostTask],
    pub thresholds: &'a Thresholds,
    pub now: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evaluation {
    pub findings: Vec<Finding>,
    /// Codes that cannot be evaluated now. Their alerts neither fire nor resolve.
    pub unevaluated_codes: Vec<Code>,
}

/// The findings of one cluster.
pub fn evaluate(observed: &ClusterObservation<'_>) -> Evaluation {
    let ClusterObservation { view, operation, now, .. } = *observed;
    let outage = outage_finding(view, observed.diagnosis);
    let mut unevaluated_codes = Vec::new();
    if outage.is_some() || !view.has_poll_result() {
        // Suspend the other alerts, so that an outage fires only one alert. Unreachable members also report nothing
        // that could resolve an older alert.
        let outage_codes = [Code::NoQuorum, Code::Unreachable, Code::Unfenced];
        unevaluated_codes
            .extend(Code::ALL.iter().copied().filter(|code| !view.has_poll_result() || !outage_codes.contains(code)));
    }
    if observed.backups.is_none() {
        unevaluated_codes.extend([Code::BackupFailed, Code::BackupOverdue, Code::DrillFailed, Code::DrillOverdue]);
    }
    if observed.diagnosis.is_none() {
        unevaluated_codes.extend([Code::UnsafeRestart, Code::PendingChange, Code::LoginFailed]);
    }
    if observed.inspection.is_none() {
        unevaluated_codes.extend([
            Code::LowDisk,
            Code::CertificateExpiry,
            Code::NotRestorable,
            Code::EphemeralData,
            Code::ZoneRisk,
        ]);
    }

    let mut findings = match outage {
        Some(outage) => vec![outage],
        None => {
            let down = view.members.iter().filter_map(|member| member_down_finding(view, member, observed.diagnosis));
            down.chain(causes::findings(observed)).collect()
        }
    };
    findings.extend(alarm_finding(view, CORRUPT));
    findings.extend(alarm_finding(view, NOSPACE));
    findings.extend(view.unfenced.iter().map(|host| unfenced(host, observed)));
    findings.extend(operation.and_then(|operation| paused_operation_finding(operation, now)));
    findings.extend(resources::findings(observed));
    findings.extend(readiness::findings(observed));
    explanations::add(&mut findings, observed);

    let mut suppressed_codes =
        operation.map(|operation| codes_expected_during_operation(operation, view)).unwrap_or_default();
    if view.has_poll_result() && suppressed_codes.contains(&Code::NoQuorum) {
        // A planned outage fires no alert, so keep evaluating `OperationPaused`. Otherwise nothing would report an
        // overdue confirmation during the outage.
        unevaluated_codes.retain(|code| *code != Code::OperationPaused);
    }
    if findings.iter().any(|finding| finding.code == Code::NoSpace) {
        suppressed_codes.extend([Code::QuotaUsage, Code::Fragmentation]);
    }
    findings.retain(|finding| !suppressed_codes.contains(&finding.code));
    unevaluated_codes.extend(suppressed_codes);
    // Add the cluster ID to the parameters of each fix. The fix for `Unfenced` is `finish_removal`, which takes only a
    // task ID.
    let cluster_findings = findings.iter_mut().filter(|finding| finding.code != Code::Unfenced);
    for params in cluster_findings.filter_map(|finding| finding.fix_params.as_mut()) {
        params["cluster"] = json!(view.id);
    }
    Evaluation { findings, unevaluated_codes }
}

/// The findings that an operation can cause while it proceeds as planned.
fn codes_expected_during_operation(operation: &OperationSummary, view: &ClusterView) -> Vec<Code> {
    use OperationKind as K;
    let Some(kind) = K::parse(&operation.kind) else { return Vec::new() };
    if operation.state == OperationState::Stuck || kind.properties().changes_keys {
        return Vec::new();
    }
    let mut codes = vec![
        Code::MemberDown,
        Code::SlowFsync,
        Code::SlowCommit,
        Code::SlowPeers,
        Code::Drift,
        Code::MetricsUnavailable,
    ];
    codes.extend([Code::SplitCluster, Code::UnsafeRestart, Code::PendingChange, Code::LoginFailed]);
    codes.extend(Code::FROM_ACTIVITY);
    let stops_all_members =
        kind.properties().blocks_snapshots || matches!(kind, K::InstallCluster | K::UninstallCluster);
    // With one or two voters, every restart stops writes.
    if stops_all_members || view.tolerance.voters <= 2 {
        codes.extend([Code::NoQuorum, Code::Unreachable]);
    }
    codes
}

fn outage_finding(view: &ClusterView, diagnosis: Option<&Diagnosis>) -> Option<Finding> {
    let (code, summary) = match view.health_reason() {
        HealthReason::NoQuorum => (Code::NoQuorum, "The cluster has no quorum, so writes and consistent reads fail"),
        HealthReason::Unreachable => (Code::Unreachable, "The console cannot reach a quorum of the members"),
        _ => return None,
    };
    let mut evidence = format!("{summary}: {}.", view.describe_reachable_voters());
    let unreachable: Vec<String> = view.members.iter().filter(|member| member.poll_failed()).map(member_name).collect();
    if let Some(error) = view.members.iter().find_map(MemberView::connection_error) {
        evidence += &format!(" No response from {} ({error}).", unreachable.join(", "));
    }
    let finding = Finding::new(code, Severity::Critical, evidence);
    Some(match diagnosis {
        Some(diagnosis) => causes::diagnosed_outage_finding(&finding, view, diagnosis),
        None => finding.with_fix_needing_input(OperationKind::RescueCluster),
    })
}

/// A member's name, or its ID if it has never started.
pub(super) fn member_name(member: &MemberView) -> String {
    if member.name.is_empty() { member.id.to_string() } else { member.name.clone() }
}

fn member_down_finding(view: &ClusterView, member: &MemberView, diagnosis: Option<&Diagnosis>) -> Option<Finding> {
    let isolated = || view.leader.is_some() && member.status.is_some() && !member.is_healthy();
    let cause = match member.connection_error() {
        Some(error) => format!("The member is unreachable ({error})."),
        None if isolated() => "The member responds but has no leader. Check its peer network.".to_owned(),
        None => return None,
    };
    let effect = match (member.role, view.tolerance.tolerated_failures()) {
        (MemberRole::Learner, _) => "A learner does not affect quorum.".to_owned(),
        (MemberRole::Voter, 0) => "One more failure stops writes.".to_owned(),
        (MemberRole::Voter, spare) => format!("The cluster can lose {}.", pluralize(spare as u64, "more member")),
    };
    let (name, awaits_diagnosis) = (member_name(member), diagnosis.is_none() && member.host.is_some());
    let diagnosis = diagnosis.and_then(|diagnosis| diagnosis.member(&name));
    if let Some(finding) = diagnosis.and_then(|diagnosis| causes::member_down_finding(member, diagnosis, &effect)) {
        return Some(finding);
    }
    let host = diagnosis.filter(|diagnosis| diagnosis.host_unreachable).map_or("", |_| " Its host is unreachable too.");
    let finding =
        Finding::new(Code::MemberDown, Severity::Warning, format!("{cause}{host} {effect}")).with_subject(name);
    Some(if awaits_diagnosis {
        finding
    } else if member.role == MemberRole::Learner || member.name.is_empty() {
        finding.with_fix_params(OperationKind::RemoveMember, json!({"member": member.id}))
    } else {
        finding.with_fix_needing_input(OperationKind::ReplaceMember)
    })
}

/// Returns a single finding for `alarm`, even if several members raised it.
fn alarm_finding(view: &ClusterView, alarm: &str) -> Option<Finding> {
    // The last status of an unreachable member can contain an alarm that was disarmed since.
    let statuses =
        view.members.iter().filter(|member| !member.poll_failed()).filter_map(|member| member.status.as_ref());
    let raised = statuses.flat_map(|status| alarms(&status.errors)).filter(|raised| raised.name == alarm);
    let name_of =
        |id| view.members.iter().find(|member| member.id == id).map_or_else(|| format!("member {id}"), member_name);
    let mut members: Vec<String> = raised.map(|raised| name_of(raised.member)).collect();
    if members.is_empty() {
        return None;
    }
    members.sort();
    members.dedup();
    let (code, effect, fix) = if alarm == NOSPACE {
        (Code::NoSpace, "The database has reached its quota, and etcd rejects writes.", OperationKind::ReclaimSpace)
    } else {
        (Code::Corrupt, "The members' data differs, and etcd rejects requests.", OperationKind::RepairCorruption)
    };
    Some(
        Finding::new(code, Severity::Critical, format!("{effect} Raised for {}.", members.join(", ")))
            .with_cluster_fix(fix),
    )
}

fn unfenced(host: &str, observed: &ClusterObservation<'_>) -> Finding {
    let evidence = format!(
        "A quorum recovery excluded {host}. Until the console can reach the host and disable etcd, the old member will \
         serve stale data if it starts."
    );
    let finding = Finding::new(Code::Unfenced, Severity::Critical, evidence).with_subject(host);
    let is_fence = |task: &&HostTask| task.fences_member && task.cluster == observed.view.id && task.host_name == host;
    match observed.tasks.iter().find(is_fence) {
        Some(task) => finding.with_fix_params(OperationKind::FinishRemoval, json!({"task": task.id})),
        None => finding.with_fix_needing_input(OperationKind::FinishRemoval),
    }
}

/// A finding for an operation that needs a user's decision. Its subject is the operation's ID.
pub fn paused_operation_finding(operation: &OperationSummary, now: Timestamp) -> Option<Finding> {
    let OperationSummary { id, title, current, reason, .. } = operation;
    let (severity, evidence) = match operation.state {
        OperationState::Stuck => (Severity::Warning, format!("“{title}” stopped at “{current}”: {reason}")),
        OperationState::Waiting => {
            let is_overdue = now.since(operation.updated_at) >= CONFIRMATION_OVERDUE_MILLIS;
            let severity = if is_overdue { Severity::Warning } else { Severity::Advice };
            (severity, format!("“{title}” needs a confirmation for “{current}”."))
        }
        _ => return None,
    };
    Some(Finding::new(Code::OperationPaused, severity, evidence).with_subject(id.as_str()))
}
