//! Decides when findings become alerts, and when the alerts resolve.

use super::{Alert, Finding, FindingCode as Code, FindingStatus};
use crate::Timestamp;
use crate::monitoring::diagnosis::CauseKind;

/// Returns two delays in seconds: how long a finding must last before its alert fires, and how long it must be absent
/// before the alert resolves.
fn alert_delays(code: Code) -> (u64, u64) {
    match code {
        // The alert delay is longer than a leader election.
        Code::NoQuorum => (5, 3),
        Code::Unreachable => (10, 3),
        // The alert delay is longer than a member restart, and longer than the interval between host failures in a
        // single power outage.
        Code::MemberDown => (20, 10),
        // Several samples have already confirmed these findings.
        Code::MemberFlapping => (0, 60),
        Code::StalledHost
        | Code::ConnectionLeak
        | Code::ExpensiveRequests
        | Code::RunawayWrites
        | Code::WatchLeak
        | Code::LeaseLeak
        | Code::RejectedClients
        | Code::PeerLinkDown => (15, 120),
        Code::SplitCluster | Code::LoginFailed => (3, 10),
        // The alert delay is longer than a configuration tool needs between writing a file and restarting etcd.
        Code::UnsafeRestart => (30, 10),
        Code::Corrupt | Code::NoSpace | Code::Unfenced => (3, 3),
        Code::BackupFailed | Code::BackupOverdue | Code::DrillFailed | Code::DrillOverdue => (3, 3),
        Code::ContinuousBackupGap | Code::ContinuousBackupInvalid => (3, 3),
        // The resolve delay is long because, after a console restart, the lag needs a minute to reach its threshold
        // again.
        Code::ContinuousBackupLag => (15, 90),
        Code::QuotaUsage | Code::LowDisk | Code::CertificateExpiry | Code::FrequentElections => (15, 60),
        // The user who started the operation may be about to retry it.
        Code::OperationPaused => (30, 10),
        Code::JobStopped | Code::ChannelFailing => (120, 60),
        // The alert delay outlasts one retry.
        Code::ContinuousBackupMaintenance => (900, 90),
        Code::ConsoleBackupFailed => (3, 3),
        Code::SlowFsync | Code::SlowCommit | Code::SlowPeers => (300, 300),
        // The alert delay leaves time to finish setting up a cluster that was just adopted.
        Code::NotRestorable
        | Code::EphemeralData
        | Code::CompactionDisabled
        | Code::ZoneRisk
        | Code::NoBackup
        | Code::Fragmentation
        | Code::Drift
        | Code::MetricsUnavailable
        | Code::PendingChange
        | Code::VersionIssues => (600, 10),
    }
}

/// The time that the console needs after a restart to measure rates and latencies again.
const WARM_UP_SECONDS: u64 = 15 * 60;

fn needs_warm_up(code: Code) -> bool {
    Code::FROM_ACTIVITY.contains(&code)
        || matches!(
            code,
            Code::QuotaUsage
                | Code::FrequentElections
                | Code::SlowFsync
                | Code::SlowCommit
                | Code::SlowPeers
                | Code::MetricsUnavailable
        )
}

/// Whether two findings belong to the same incident. For example, an outage can alternate between "unreachable" and "no
/// quorum".
fn same_incident(a: &Finding, b: &Finding) -> bool {
    let canonical_code = |code| match code {
        Code::Unreachable => Code::NoQuorum,
        Code::SplitCluster | Code::MemberFlapping | Code::StalledHost | Code::ConnectionLeak => Code::MemberDown,
        Code::BackupOverdue => Code::BackupFailed,
        Code::DrillOverdue => Code::DrillFailed,
        code => code,
    };
    canonical_code(a.code) == canonical_code(b.code) && a.subject == b.subject
}

/// How exactly a finding names its cause. An alert keeps the most exact evidence of its incident.
fn precision(finding: &Finding) -> u8 {
    match finding.cause {
        None => 0,
        Some(CauseKind::Unknown | CauseKind::Unverified | CauseKind::Stopped) => 1,
        Some(CauseKind::Client | CauseKind::Process | CauseKind::Crash) => 3,
        Some(_) => 2,
    }
}

struct Incident {
    /// The finding that opened the incident.
    finding: Finding,
    /// When the finding was first seen; none if it was not seen since the console started.
    since: Option<Timestamp>,
    absent_since: Option<Timestamp>,
    alert: Option<Alert>,
}

/// The open incidents of one cluster, or of the console.
#[derive(Default)]
pub struct Incidents(Vec<Incident>);

impl Incidents {
    /// Whether no incident is open.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The alerts that are firing.
    pub fn firing(&self) -> impl Iterator<Item = &Alert> {
        self.0.iter().filter_map(|incident| incident.alert.as_ref())
    }

    /// Returns the alerts that fire (with ID 0), change or resolve now. Each is returned again until it is
    /// passed to [`Self::record`], so a failure to store it loses nothing.
    pub fn advance(
        &mut self,
        current: &[FindingStatus],
        unevaluated_codes: &[Code],
        labels: &[String],
        now: Timestamp,
    ) -> Vec<Alert> {
        let current = || current.iter().filter(|status| status.needs_attention());
        for FindingStatus { finding, .. } in current() {
            if !self.0.iter().any(|incident| same_incident(&incident.finding, finding)) {
                self.0.push(Incident { finding: finding.clone(), since: None, absent_since: None, alert: None });
            }
        }
        let mut changes = Vec::new();
        self.0.retain_mut(|incident| {
            let status = current().find(|status| same_incident(&incident.finding, &status.finding));
            if unevaluated_codes.contains(&incident.finding.code) || status.is_some_and(|status| status.silenced) {
                incident.absent_since = None;
                return incident.alert.is_some();
            }
            match status {
                Some(status) => changes.extend(incident.observe(status, labels, now)),
                None if incident.record_absence_and_check_resolved(now) => {
                    let Some(alert) = &incident.alert else { return false };
                    changes.push(Alert { resolved_at: Some(now), ..alert.clone() });
                }
                None => {}
            }
            true
        });
        changes
    }

    /// Records a stored alert: a result of [`Self::advance`], or an alert that was firing when the console stopped.
    pub fn record(&mut self, alert: Alert) {
        let existing_index = self.0.iter().position(|incident| same_incident(&incident.finding, &alert.finding));
        let since = existing_index.and_then(|index| self.0.swap_remove(index).since);
        if alert.resolved_at.is_none() {
            self.0.push(Incident { finding: alert.finding.clone(), since, absent_since: None, alert: Some(alert) });
        }
    }
}

impl Incident {
    fn observe(&mut self, status: &FindingStatus, labels: &[String], now: Timestamp) -> Option<Alert> {
        let finding = &status.finding;
        self.absent_since = None;
        let active_millis = now.since(*self.since.get_or_insert(now));
        match &self.alert {
            // Report a rise in severity, because channels for critical alerts have not been notified yet.
            Some(alert) if finding.severity > alert.finding.severity => {
                Some(Alert { finding: finding.clone(), ..alert.clone() })
            }
            // Receivers identify an alert by its code and severity.
            Some(alert) => (precision(finding) > precision(&alert.finding)).then(|| {
                let Finding { code, severity, .. } = alert.finding;
                Alert { finding: Finding { code, severity, ..finding.clone() }, ..alert.clone() }
            }),
            None => (active_millis >= alert_delays(finding.code).0 * 1000).then(|| Alert {
                id: 0,
                cluster: status.cluster.clone(),
                cluster_name: status.cluster_name.clone(),
                labels: labels.to_vec(),
                finding: finding.clone(),
                started_at: now,
                resolved_at: None,
            }),
        }
    }

    fn record_absence_and_check_resolved(&mut self, now: Timestamp) -> bool {
        let code = self.finding.code;
        let seconds = if self.since.is_none() && needs_warm_up(code) { WARM_UP_SECONDS } else { alert_delays(code).1 };
        now.since(*self.absent_since.get_or_insert(now)) >= seconds * 1000
    }
}
