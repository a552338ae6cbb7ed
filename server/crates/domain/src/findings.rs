//! Findings and alerts. The overview, the fleet page, alerts and `/metrics` all show the findings that these rules produce.

use crate::{ClusterId, Timestamp};
use serde::{Deserialize, Serialize};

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
            /// All codes.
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
    MemberDown = "member_down", "Member down";
    OperationPaused = "operation_paused", "Operation paused";
    FrequentElections = "frequent_elections", "Frequent leader elections";
    QuotaUsage = "quota_usage", "Database near its quota";
    LowDisk = "low_disk", "Low disk space";
    SlowFsync = "slow_fsync", "Slow WAL fsync";
    SlowCommit = "slow_commit", "Slow backend commit";
    SlowPeers = "slow_peers", "Slow peer network";
    CertificateExpiry = "certificate_expiry", "Certificate expiry";
    BackupFailed = "backup_failed", "Snapshot failed";
    BackupOverdue = "backup_overdue", "Snapshot overdue";
    DrillFailed = "drill_failed", "Restore drill failed";
    DrillOverdue = "drill_overdue", "Restore drill overdue";
    NotRestorable = "not_restorable", "Restore not available";
    NoBackup = "no_backup", "No backup";
    Fragmentation = "fragmentation", "Database fragmented";
    Drift = "drift", "Configuration drift";
    VersionIssues = "version_issues", "Known issues in this etcd version";
    JobStopped = "job_stopped", "Background job stopped";
}

/// A problem of a cluster or of the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Finding {
    /// The rule.
    pub code: FindingCode,
    /// Urgency.
    pub severity: Severity,
    /// The member, operation or job concerned; empty for the whole cluster.
    pub subject: String,
    /// The observation, in one or more sentences.
    pub evidence: String,
    /// The kind of operation that fixes the problem, such as `defragment`; null if there is none.
    pub fix: Option<String>,
}

impl Finding {
    /// The title with the subject, such as "Member down: db2".
    pub fn title(&self) -> String {
        let title = self.code.title();
        if self.subject.is_empty() { title.to_owned() } else { format!("{title}: {}", self.subject) }
    }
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
    /// The finding when the alert fired, or when its severity last rose.
    pub finding: Finding,
    /// When the alert fired.
    pub started_at: Timestamp,
    /// When the alert resolved; null while it is firing.
    pub resolved_at: Option<Timestamp>,
}
