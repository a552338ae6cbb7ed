//! The audit report and the daily check. `core::console::report` collects their data.

pub mod check;
pub mod tables;

use quorate_domain::audit::{AuditEvent, AuditShipping};
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::auth::tokens::TokenSummary;
use quorate_domain::auth::users::UserSummary;
use quorate_domain::backups::console_backup::{ConsoleBackupHealth, ConsoleSchedule};
use quorate_domain::backups::continuous::ContinuousBackup;
use quorate_domain::backups::snapshots::{BackupHealth, Drill, Schedule};
use quorate_domain::clusters::{ClusterView, Health, MemberView};
use quorate_domain::etcd::auth::EtcdAuth;
use quorate_domain::etcd::version::Version;
use quorate_domain::monitoring::findings::FindingSettings;
use quorate_domain::monitoring::readiness::{Readiness, StepCode, StepStatus};
use quorate_domain::pki::CertificateStatus;
use quorate_domain::{ClusterId, Timestamp, VaultId};
use serde::Serialize;
use std::collections::BTreeMap;

/// The state of the console and its clusters, as far as the reader may see it.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Report {
    /// When the report was created.
    pub created_at: Timestamp,
    /// The reader, as named in the audit log.
    pub reader: String,
    /// The console's version.
    pub console_version: String,
    /// The date of the console's list of etcd releases and known issues.
    pub release_list_date: String,
    /// The requested cluster; null for all clusters that the reader can see.
    pub cluster: Option<ClusterId>,
    /// The clusters, sorted by name.
    pub clusters: Vec<ClusterReport>,
    /// The backup storage locations, to which the schedules refer.
    pub storage: Vec<ReportedStorage>,
    /// The status of the console's own backups; null if omitted.
    pub console_backups: Option<ConsoleBackupHealth>,
    /// The schedule of the console's own backups; null if omitted or never configured.
    pub console_backup_schedule: Option<ConsoleSchedule>,
    /// The users and service accounts, with their roles and key rules in the report's clusters; null if omitted.
    pub users: Option<Vec<ReportedUser>>,
    /// The API tokens that are not revoked, without those that exclude the requested cluster; null if omitted.
    pub tokens: Option<Vec<TokenSummary>>,
    /// The newest entry of the audit log; null if omitted.
    pub audit_log: Option<AuditLogHead>,
    /// The parts that the report lacks, and why.
    pub omitted: Vec<Omission>,
}

impl Report {
    pub fn has_cluster(&self, id: &ClusterId) -> bool {
        self.clusters.iter().any(|cluster| cluster.id == *id)
    }
}

/// One cluster in a report.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterReport {
    /// Cluster ID in the console.
    pub id: ClusterId,
    /// Cluster name in the console.
    pub name: String,
    /// The cluster's `key=value` labels.
    pub labels: Vec<String>,
    /// The health at `polled_at`.
    pub health: Health,
    /// Time of the latest poll; null before the first.
    pub polled_at: Option<Timestamp>,
    /// The readiness list; null if the cluster was removed meanwhile.
    pub readiness: Option<Readiness>,
    /// Who marked steps as not needed, according to the audit log.
    pub waivers: Vec<StepWaiver>,
    /// Backups and restore drills; null if omitted.
    pub backups: Option<ReportedBackups>,
    /// The versions of etcd and of Patroni.
    pub versions: Vec<ReportedVersion>,
    /// The certificates in use. If the members could not be asked, only those that the console stores.
    pub certificates: Vec<CertificateStatus>,
    /// When the client certificates that the console issued expire, by name.
    pub client_certificates: BTreeMap<String, Timestamp>,
    /// etcd's users and roles; null if omitted.
    pub etcd_auth: Option<EtcdAuth>,
}

impl ClusterReport {
    /// The part of the report that the view alone provides.
    pub fn new(view: &ClusterView) -> Self {
        Self {
            id: view.id.clone(),
            name: view.name.clone(),
            labels: view.notes.labels.clone(),
            health: view.health(),
            polled_at: view.has_poll_result().then_some(view.taken_at),
            readiness: None,
            waivers: Vec::new(),
            backups: None,
            versions: view.members.iter().map(ReportedVersion::of_member).collect(),
            certificates: Vec::new(),
            client_certificates: BTreeMap::new(),
            etcd_auth: None,
        }
    }

    /// The steps that are marked as not needed.
    pub fn waived_steps(&self) -> Vec<StepCode> {
        let steps = self.readiness.iter().flat_map(|list| &list.steps);
        steps.filter(|step| step.status == StepStatus::NotNeeded).map(|step| step.code).collect()
    }
}

/// The decision that a readiness step is not needed.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StepWaiver {
    /// The readiness step.
    pub step: StepCode,
    /// Who decided, as named in the audit log.
    pub actor: String,
    /// Time of the decision.
    pub at: Timestamp,
}

impl StepWaiver {
    /// `changes` are the audit entries of one cluster's finding settings, newest first. Each lists all settings, so the
    /// decision is the oldest entry since which the step has always been listed.
    pub fn find(step: StepCode, changes: &[&AuditEvent]) -> Option<Self> {
        let settings =
            FindingSettings { not_needed: vec![step], dismissed: step.advice().to_vec(), ..Default::default() };
        let marks = settings.summary();
        let has_mark =
            |change: &&&AuditEvent| change.detail.split(", ").any(|part| marks.split(", ").any(|mark| mark == part));
        let decision = changes.iter().take_while(has_mark).last()?;
        Some(Self { step, actor: decision.actor.clone(), at: decision.at })
    }
}

/// The backups of a cluster.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReportedBackups {
    /// The status of snapshots and drills; null for a cluster that was registered seconds ago.
    pub status: Option<BackupHealth>,
    /// The snapshot schedules.
    pub schedules: Vec<Schedule>,
    /// The continuous backup.
    pub continuous: ContinuousBackup,
    /// The three newest restore drills, and the newest that passed.
    pub drills: Vec<Drill>,
}

/// A backup storage location in a report.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReportedStorage {
    /// Storage ID.
    pub id: VaultId,
    /// Storage name.
    pub name: String,
    /// Whether new backups are encrypted.
    pub encrypted: bool,
    /// Whether the storage is inside the console's data directory, and would be lost with it.
    pub in_data_directory: bool,
    /// Whether the storage is on the file system of the data directory or of `/`, and would be lost with the machine.
    pub on_console_disk: bool,
}

/// The version of an etcd member or a Patroni node.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReportedVersion {
    /// `etcd` or `Patroni`.
    pub software: String,
    /// The name of the member or node.
    pub node: String,
    /// The last reported version; null if none was reported.
    pub version: Option<String>,
    /// When the version was last read.
    pub seen_at: Option<Timestamp>,
    /// The known issues, most severe first; null if the console has no list for the version.
    pub known_issues: Option<Vec<String>>,
}

impl ReportedVersion {
    fn of_member(member: &MemberView) -> Self {
        let version = member.status.as_ref().map(|status| status.version.clone());
        let issues = version.as_ref().and_then(|text| text.parse().ok()).map(Version::known_issues);
        Self {
            software: "etcd".into(),
            node: member.name.clone(),
            version,
            seen_at: member.last_seen,
            known_issues: issues.map(|issues| issues.iter().map(|issue| issue.text.to_owned()).collect()),
        }
    }
}

/// A user or service account in a report.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReportedUser {
    /// The account and its roles.
    pub user: UserSummary,
    /// The rules that limit the user's access to keys.
    pub key_rules: Vec<KeyRule>,
}

/// The newest entry of the audit log.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditLogHead {
    /// The anchor `v1:<seq>:<hash>`, against which the log can be verified later.
    pub head: String,
    /// Time of the entry.
    pub at: Timestamp,
    /// The forwarding destinations and their status.
    pub forwarding: Vec<AuditShipping>,
}

/// A part of a report that is missing or incomplete.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Omission {
    /// The affected section.
    pub section: ReportSection,
    /// The name of the affected cluster; null if the omission is not specific to one.
    pub cluster: Option<String>,
    /// The reason, such as the reader's role, the token's scope or an unreachable cluster.
    pub reason: String,
}

/// A section of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReportSection {
    /// The clusters and their health.
    Clusters,
    /// The readiness lists.
    Readiness,
    /// Snapshots, continuous backups and console backups.
    Backups,
    /// Restore drills.
    Drills,
    /// Versions and known issues.
    Versions,
    /// TLS certificates.
    Certificates,
    /// The console's users.
    Users,
    /// API tokens.
    Tokens,
    /// etcd's users.
    EtcdUsers,
    /// The audit log's head.
    AuditLog,
}

impl ReportSection {
    pub fn title(self) -> &'static str {
        match self {
            Self::Clusters => "Clusters",
            Self::Readiness => "Readiness",
            Self::Backups => "Backups",
            Self::Drills => "Restore drills",
            Self::Versions => "Versions and known issues",
            Self::Certificates => "Certificates",
            Self::Users => "Users",
            Self::Tokens => "API tokens",
            Self::EtcdUsers => "etcd users",
            Self::AuditLog => "Audit log",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::audit::AuditOutcome;

    #[test]
    fn waiver_names_the_user_who_last_added_the_mark() {
        let change = |actor: &str, detail: &str| AuditEvent {
            seq: 1,
            at: Timestamp(0),
            actor: actor.into(),
            source: String::new(),
            action: "cluster.finding_settings".into(),
            object: "demo".into(),
            outcome: AuditOutcome::Ok,
            detail: detail.into(),
            hash: String::new(),
        };
        let changes = [
            change("dora", "no_backup dismissed, tls not needed"),
            change("carl", "tls not needed"),
            change("bert", "defaults"),
            change("anna", "alerts not needed, tls not needed"),
        ];
        let actor = |step| StepWaiver::find(step, &changes.each_ref()).map(|waiver| waiver.actor);
        assert_eq!(actor(StepCode::Tls).as_deref(), Some("carl"));
        assert_eq!(actor(StepCode::Backups).as_deref(), Some("dora"));
        assert_eq!(actor(StepCode::Alerts), None);
    }
}
