//! Findings and alerts. The overview, the fleet page, alerts and `/metrics` all show the findings that these rules
//! produce.

mod causes;
mod console;
mod culprits;
mod explanations;
mod incidents;
mod readiness;
mod resources;
mod rules;
mod settings;
mod signals;
mod suspects;
#[cfg(test)]
mod tests;

pub use console::{failed_console_backup_finding, failing_channel_finding};
pub use culprits::culprit_findings;
pub use explanations::Investigation;
pub use incidents::Incidents;
pub use readiness::{Disk, FormerEndpoint, Inspection, certificate_expiry_finding};
pub use rules::{ClusterObservation, Evaluation, evaluate, paused_operation_finding};
pub use settings::{FindingSettings, ThresholdField, Thresholds};
pub use signals::{is_near_quota, signals};
pub use suspects::Suspects;

use crate::keys::Key;
use crate::monitoring::diagnosis::CauseKind;
use crate::operations::OperationKind;
use crate::redaction::HIDDEN;
use crate::{ClusterId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The urgency of a finding, worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// A recommendation. It never fires an alert.
    Advice,
    /// Needs attention soon.
    Warning,
    /// Needs attention now.
    Critical,
}

impl Severity {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Advice => "advice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

macro_rules! codes {
    ($($code:ident = $name:literal, $title:literal;)+) => {
        /// The rule that produced a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        #[serde(rename_all = "snake_case")]
        pub enum FindingCode {
            $(#[doc = $title] $code,)+
        }

        impl FindingCode {
            pub const ALL: &[Self] = &[$(Self::$code),+];

            /// The name in the API and in `/metrics`.
            pub fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)+ }
            }

            /// The heading in the UI and in notifications.
            pub fn title(self) -> &'static str {
                match self { $(Self::$code => $title,)+ }
            }
        }
    };
}

codes! {
    NoQuorum = "no_quorum", "No quorum";
    Unreachable = "unreachable", "Cluster unreachable";
    Corrupt = "corrupt", "CORRUPT alarm";
    NoSpace = "no_space", "NOSPACE alarm";
    Unfenced = "unfenced", "Host not fenced";
    SplitCluster = "split_cluster", "Member serves another cluster";
    UnsafeRestart = "unsafe_restart", "Restart not safe";
    LoginFailed = "login_failed", "Login to etcd failed";
    MemberDown = "member_down", "Member down";
    MemberFlapping = "member_flapping", "Member keeps crashing";
    StalledHost = "stalled_host", "Host stalled";
    ConnectionLeak = "connection_leak", "Too many connections";
    ExpensiveRequests = "expensive_requests", "Expensive requests";
    RunawayWrites = "runaway_writes", "Runaway writes";
    WatchLeak = "watch_leak", "Leaked watches";
    LeaseLeak = "lease_leak", "Too many leases";
    RejectedClients = "rejected_clients", "Clients rejected";
    PeerLinkDown = "peer_link_down", "Peer link down";
    CompactionDisabled = "compaction_disabled", "History is not compacted";
    OperationPaused = "operation_paused", "Operation paused";
    FrequentElections = "frequent_elections", "Frequent leader elections";
    QuotaUsage = "quota_usage", "Database near its quota";
    LowDisk = "low_disk", "Low disk space";
    SlowFsync = "slow_fsync", "Slow WAL fsync";
    SlowCommit = "slow_commit", "Slow backend commit";
    SlowPeers = "slow_peers", "Slow peer network";
    MetricsUnavailable = "metrics_unavailable", "Metrics unavailable";
    CertificateExpiry = "certificate_expiry", "Certificate expiry";
    BackupFailed = "backup_failed", "Snapshot failed";
    BackupOverdue = "backup_overdue", "Snapshot overdue";
    DrillFailed = "drill_failed", "Restore drill failed";
    DrillOverdue = "drill_overdue", "Restore drill overdue";
    ContinuousBackupLag = "continuous_backup_lag", "Continuous backup lag";
    ContinuousBackupGap = "continuous_backup_gap", "Gap in continuous backup";
    ContinuousBackupInvalid = "continuous_backup_invalid", "Continuous backup failed verification";
    ContinuousBackupMaintenance = "continuous_backup_maintenance", "Continuous backup maintenance failed";
    NotRestorable = "not_restorable", "Restore not available";
    EphemeralData = "ephemeral_data", "Data not on a volume";
    ZoneRisk = "zone_risk", "Quorum depends on one zone";
    NoBackup = "no_backup", "No snapshot schedule";
    Fragmentation = "fragmentation", "Database fragmented";
    Drift = "drift", "Configuration drift";
    PendingChange = "pending_change", "Change at next start";
    VersionIssues = "version_issues", "Known issues in this etcd version";
    JobStopped = "job_stopped", "Background job stopped";
    ChannelFailing = "channel_failing", "Notification channel failing";
    ConsoleBackupFailed = "console_backup_failed", "Console backup failed";
}

impl FindingCode {
    /// The codes that only an activity sample produces.
    pub const FROM_ACTIVITY: [Self; 10] = [
        Self::MemberFlapping,
        Self::StalledHost,
        Self::ConnectionLeak,
        Self::ExpensiveRequests,
        Self::RunawayWrites,
        Self::WatchLeak,
        Self::LeaseLeak,
        Self::RejectedClients,
        Self::PeerLinkDown,
        Self::CompactionDisabled,
    ];

    /// Whether a user can dismiss this code, because the condition can be a deliberate choice.
    pub fn dismissible(self) -> bool {
        matches!(
            self,
            Self::NotRestorable
                | Self::EphemeralData
                | Self::RejectedClients
                | Self::CompactionDisabled
                | Self::ZoneRisk
                | Self::NoBackup
                | Self::Fragmentation
                | Self::Drift
                | Self::MetricsUnavailable
                | Self::VersionIssues
        )
    }
}

/// A problem of a cluster or of the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Finding {
    /// The rule that produced the finding.
    pub code: FindingCode,
    /// Urgency.
    pub severity: Severity,
    /// The member, operation or job concerned; empty for the whole cluster.
    pub subject: String,
    /// The observation, in one or more sentences.
    pub evidence: String,
    /// The kind of operation that fixes the problem, such as `defragment`; null if there is none.
    pub fix: Option<String>,
    /// The `params` to plan `fix` with; null if there is no fix, or if a user must choose a host or a version.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Object>))]
    pub fix_params: Option<Value>,
    /// The type of the cause that was found on the hosts; null if none was.
    #[serde(default)]
    pub cause: Option<CauseKind>,
    /// The keys and prefixes that `evidence` names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<Key>,
}

impl Finding {
    /// A finding about a whole cluster that no operation fixes.
    pub fn new(code: FindingCode, severity: Severity, evidence: impl Into<String>) -> Self {
        Self {
            code,
            severity,
            subject: String::new(),
            evidence: evidence.into(),
            fix: None,
            fix_params: None,
            cause: None,
            keys: Vec::new(),
        }
    }

    /// Replaces the key names for which `is_visible` is false.
    pub fn hide_keys(&mut self, is_visible: impl Fn(&Key) -> bool) {
        // One name can contain another.
        self.keys.sort_by_key(|key| std::cmp::Reverse(key.0.len()));
        for key in self.keys.extract_if(.., |key| !is_visible(key)) {
            self.evidence = self.evidence.replace(&format!("“{key}”"), HIDDEN);
        }
    }

    /// Returns the text for a key name in the evidence. A name that is written any other way cannot be hidden.
    fn quote(&mut self, key: &Key) -> String {
        self.keys.push(key.clone());
        format!("“{key}”")
    }

    fn add_sentence(&mut self, sentence: &str) {
        self.evidence = format!("{} {sentence}", self.evidence).trim().to_owned();
    }

    fn add_evidence_of(&mut self, other: &Self) {
        self.add_sentence(&other.evidence);
        self.keys.extend_from_slice(&other.keys);
        self.cause = other.cause.or(self.cause);
    }

    pub fn with_subject(self, subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), ..self }
    }

    /// Sets the fix to an operation whose only parameter is the cluster. `evaluate` adds the cluster ID.
    fn with_cluster_fix(self, kind: OperationKind) -> Self {
        self.with_fix_params(kind, json!({}))
    }

    fn with_fix_params(self, kind: OperationKind, params: Value) -> Self {
        Self { fix_params: Some(params), ..self.with_fix_needing_input(kind) }
    }

    /// Offers an operation whose parameters a user must choose.
    fn with_fix_needing_input(self, kind: OperationKind) -> Self {
        Self { fix: Some(kind.name().to_owned()), ..self }
    }

    /// The title with the subject, such as "Member down: db2".
    pub fn title(&self) -> String {
        let title = self.code.title();
        if self.subject.is_empty() { title.to_owned() } else { format!("{title}: {}", self.subject) }
    }
}

/// A current finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct FindingStatus {
    /// The cluster; null for a finding about the console.
    pub cluster: Option<ClusterId>,
    /// The cluster's name; empty for a finding about the console.
    pub cluster_name: String,
    /// The finding.
    pub finding: Finding,
    /// Whether a maintenance window suppresses the alert for this finding.
    pub silenced: bool,
    /// Whether a user dismissed this code for the cluster.
    pub dismissed: bool,
}

impl FindingStatus {
    /// Whether the finding is a warning or critical, and not dismissed.
    pub fn needs_attention(&self) -> bool {
        self.finding.severity > Severity::Advice && !self.dismissed
    }
}

/// The most urgent findings of all clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetFindings {
    /// Findings that need attention, worst first and silenced ones last.
    pub findings: Vec<FindingStatus>,
    /// The number of findings that need attention but are omitted from `findings`.
    pub more: usize,
}

/// An incident: a warning or critical finding that lasted long enough to notify.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Alert {
    /// Increasing number within the console.
    pub id: i64,
    /// The cluster; null for an alert about the console.
    pub cluster: Option<ClusterId>,
    /// The cluster's name; empty for an alert about the console.
    pub cluster_name: String,
    /// The cluster's `key=value` labels when the alert fired.
    pub labels: Vec<String>,
    /// The finding when the alert fired, when its severity last rose, or when its cause was found.
    pub finding: Finding,
    /// When the alert fired.
    pub started_at: Timestamp,
    /// When the alert resolved; null while it is firing.
    pub resolved_at: Option<Timestamp>,
}

/// A filter for alerts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum AlertState {
    /// Alerts that have not resolved.
    #[default]
    Firing,
    /// Alerts that resolved in the last 90 days.
    Resolved,
    /// Firing and resolved alerts.
    All,
}
