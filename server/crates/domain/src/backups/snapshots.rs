//! Snapshots, restore drills and backup storage. No type here contains a credential or a key's value. Only
//! `Snapshot::state` says whether a snapshot is intact.

mod cursor;
mod destination;
mod folder_counts;
mod health;
mod opened;
mod restorable;
mod retention;
mod revision_bump;
mod schedule;
mod survivors;
mod vault;

pub use cursor::SnapshotCursor;
pub use destination::{StoragePurpose, encrypted_default, rank_destinations};
pub use folder_counts::{FolderCounter, FolderCounts};
pub use health::{BackupFacts, BackupHealth};
pub use opened::{ExtractKeysRequest, OpenedSnapshot, OpeningPhase};
pub use restorable::latest;
pub use retention::{Retention, RetentionHold};
pub use revision_bump::{calculate_bump, samples_since_last_restore};
pub use schedule::{NewSchedule, NextRun, Schedule, default_drill_cron};
pub use survivors::{
    LogPosition, MembershipDifference, RecoveryOption, RecoverySource, SurvivingData, Survivor, SurvivorState,
    SurvivorSummary, WalCommit, WalState,
};
pub use vault::{BackupSettings, DefaultVault, Encryption, NewVault, S3Credentials, StorageScan, Vault, VaultLocation};

use crate::backups::continuous::GUESSED_LEASE_TTL_SECONDS;
use crate::etcd::version::Version;
use crate::ids::{ClusterId, DrillId, HostId, OperationId, ScheduleId, SnapshotId, TimelineId, VaultId};
use crate::json_u64::JsonU64;
use crate::plural::pluralize;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The warning for a cluster that has keys in the v2 store.
pub const V2_DATA_WARNING: &str = "The cluster has etcd v2 data, which snapshots omit. \
    Move its clients to the v3 API (Patroni: the etcd3 section).";

/// Why a file that a bucket has archived cannot be read.
pub const ARCHIVED_ERROR: &str = "the file is in an archive storage class (InvalidObjectState); restore the object in the bucket \
    first, for example with `aws s3api restore-object`";

/// The state of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SnapshotState {
    /// In progress.
    Taking,
    /// Complete and stored, with valid checksums.
    Good,
    /// Incomplete, or the stored file has changed. The snapshot cannot be restored.
    Failed,
}

impl SnapshotState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Taking => "taking",
            Self::Good => "good",
            Self::Failed => "failed",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        [Self::Taking, Self::Good, Self::Failed].into_iter().find(|state| state.as_str() == name)
    }
}

/// The origin of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "from")]
#[cfg_attr(feature = "openapi", schema(as = Origin))]
pub enum SnapshotOrigin {
    /// Taken manually by a user or a script.
    #[serde(rename = "asked")]
    Manual,
    /// Taken by a schedule.
    Schedule {
        /// The schedule.
        schedule: ScheduleId,
    },
    /// Taken by an operation, before changing the cluster or as a restore source.
    Operation {
        /// The operation.
        operation: OperationId,
    },
    /// Uploaded as a file.
    Upload,
    /// Taken as a base snapshot of a continuous backup.
    Continuous {
        /// The timeline.
        timeline: TimelineId,
    },
    /// Built for an earlier revision, from another snapshot and the log of a continuous backup.
    PointInTime {
        /// The number of leases that got a TTL of 60 seconds, because their TTL was not recorded; absent if unknown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        guessed_lease_ttls: Option<u32>,
    },
    /// The database of a member that a quorum recovery excluded, and that had writes which the recovered cluster lacks.
    Fenced {
        /// The quorum recovery.
        recovery: OperationId,
        /// The number of revisions after the recovery source's.
        revisions: JsonU64,
    },
}

impl SnapshotOrigin {
    /// Whether the snapshot was taken from a running member, and so has the cluster's data at its start time.
    pub fn is_from_member(&self) -> bool {
        !matches!(self, Self::Upload | Self::PointInTime { .. } | Self::Fenced { .. })
    }
}

/// A summary of a snapshot's keys at its revision, used to verify a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Content))]
pub struct ContentSummary {
    /// Number of live keys.
    pub keys: JsonU64,
    /// Hex SHA-256 of all live keys in order. Each contributes the key length (u32, little endian), the key, the value
    /// length (u32), the value and its `mod_revision` (i64).
    pub digest: String,
}

/// A key that is not in a snapshot, but is needed to use its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RequiredKey {
    /// The key with which kube-apiserver encrypts resources.
    KubernetesEncryption,
    /// The server token of k3s or RKE2.
    ServerToken,
}

impl RequiredKey {
    pub fn warning(self) -> &'static str {
        match self {
            Self::KubernetesEncryption => {
                "Kubernetes Secrets are encrypted, and snapshots do not contain the key. Keep a copy of \
                the API server's --encryption-provider-config file, or its KMS key."
            }
            Self::ServerToken => {
                "k3s and RKE2 cannot restore a snapshot without their server token. Keep a copy of \
                /var/lib/rancher/k3s/server/token or /var/lib/rancher/rke2/server/token."
            }
        }
    }
}

/// A snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Snapshot {
    /// ID.
    pub id: SnapshotId,
    /// The backup storage that holds the snapshot.
    pub vault: VaultId,
    /// The source cluster, while the console manages it; null for an upload without a cluster.
    pub cluster: Option<ClusterId>,
    /// The cluster whose roles apply while `cluster` is `None`: the source cluster after its removal from the console,
    /// or the target of an upload in progress. Known only to the server.
    #[serde(skip)]
    pub roles_of: Option<ClusterId>,
    /// Name of the source cluster.
    pub cluster_name: String,
    /// File name without the storage prefix, such as `20261123-181702-billing-etcd-backup.db`. Encrypted files end in
    /// `.age`.
    pub name: String,
    /// State.
    pub state: SnapshotState,
    /// Start time.
    pub at: Timestamp,
    /// Who requested the snapshot.
    pub actor: String,
    /// The requester's note; empty if there is none.
    #[serde(default)]
    pub note: String,
    /// Origin.
    pub origin: SnapshotOrigin,
    /// Name of the source member; empty for an upload.
    pub member: String,
    /// etcd's cluster ID in hex; empty if unknown.
    pub etcd_cluster: String,
    /// The source member's etcd version. If the member is unknown, the first release of the minor version recorded in
    /// the database, such as `3.6.0`. Null if none is recorded.
    pub version: Option<Version>,
    /// The snapshot's revision; null until it has been read.
    pub revision: Option<JsonU64>,
    /// Bytes received so far.
    pub bytes: JsonU64,
    /// Total size in bytes, as etcd reported it at the start.
    pub expected: JsonU64,
    /// Hex SHA-256 of the database, including etcd's trailing checksum if present; empty until the snapshot is
    /// complete.
    pub sha256: String,
    /// Whether the file ends with a valid etcd checksum; null if it has none, as in a copied database file.
    #[serde(rename = "sealed_by_etcd")]
    pub etcd_checksum_valid: Option<bool>,
    /// The etcd alarms (`NOSPACE`, `CORRUPT`) that a cluster restored from this snapshot inherits; null if unknown.
    #[serde(default)]
    pub alarms: Option<Vec<String>>,
    /// The member had keys in the v2 store. Snapshots contain v3 data only.
    #[serde(default)]
    pub omits_v2_data: bool,
    /// Keys that are needed to use the restored data, and that must be kept separately.
    #[serde(default)]
    pub required_keys: Vec<RequiredKey>,
    /// A scan found the snapshot in backup storage. Retention does not delete it.
    #[serde(default)]
    pub discovered: bool,
    /// Why the file cannot be read at present; null if its backup storage is available and it is not archived.
    #[serde(default)]
    pub unavailable: Option<String>,
    /// The bucket has moved the file to an archive storage class.
    #[serde(default)]
    pub archived: bool,
    /// The cluster's etcd version, if it is too old to restore the snapshot; otherwise null.
    #[serde(default)]
    pub too_new_for: Option<Version>,
    /// A restore discarded the snapshot's data. The snapshot is restored only if it is selected by name.
    #[serde(default)]
    pub discarded: bool,
    /// The cluster had lost its data when the snapshot was taken, and nobody has accepted that loss.
    #[serde(default)]
    pub after_loss: bool,
    /// Key count and checksum, once the snapshot has been verified.
    pub content: Option<ContentSummary>,
    /// Whether the stored file is encrypted.
    pub encrypted: bool,
    /// The console has no identity to decrypt the snapshot, so it can only be downloaded.
    #[serde(default)]
    pub locked: bool,
    /// etcd could not restore the snapshot or start from it. `problem` contains etcd's error.
    #[serde(default)]
    #[serde(rename = "refused")]
    pub rejected_by_etcd: bool,
    /// Whether the snapshot is protected from retention and deletion.
    pub protected: bool,
    /// Set while retention keeps the snapshot because it has the last copy of a folder of keys.
    #[serde(default)]
    pub hold: Option<RetentionHold>,
    /// The error, or why the snapshot could not be verified; otherwise empty.
    pub problem: String,
}

impl Snapshot {
    /// Returns the cluster whose role controls access to the snapshot, or `None` if the console role applies.
    pub fn owning_cluster(&self) -> Option<&ClusterId> {
        self.cluster.as_ref().or(self.roles_of.as_ref())
    }

    /// Whether the snapshot is intact. It may still be impossible to restore; see [`Self::unusable_reason`].
    pub fn is_good(&self) -> bool {
        self.state == SnapshotState::Good
    }

    /// Returns a warning if the snapshot was built with guessed lease TTLs.
    pub fn guessed_ttl_warning(&self) -> Option<String> {
        let SnapshotOrigin::PointInTime { guessed_lease_ttls: Some(count @ 1..) } = self.origin else { return None };
        let leases = pluralize(u64::from(count), "lease");
        Some(format!(
            "The TTL of {leases} was not recorded. After a restore, the attached keys expire in \
             {GUESSED_LEASE_TTL_SECONDS} seconds unless a client renews the lease."
        ))
    }

    /// Returns the etcd version for display: `3.5.16`, or `3.6` if only the minor version is known.
    pub fn version_label(&self) -> Option<String> {
        let version = self.version?;
        Some(if version.patch > 0 { version.to_string() } else { format!("{}.{}", version.major, version.minor) })
    }

    /// Describes which writes a restore loses, such as `after 2026-11-23 18:17:02 UTC`.
    pub fn describe_data_loss_period(&self) -> String {
        match (self.taken_at(), self.revision) {
            (Some(at), _) => format!("after {}", at.to_utc_text()),
            (None, Some(revision)) => format!("after revision {revision}"),
            (None, None) => "since the snapshot was taken (time unknown)".to_owned(),
        }
    }

    /// Returns when the snapshot was taken. `None` for an uploaded or built snapshot, whose data is older than `at`.
    pub fn taken_at(&self) -> Option<Timestamp> {
        self.origin.is_from_member().then_some(self.at)
    }
}

/// The JSON manifest stored next to a snapshot, so that the snapshot can be used without the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Manifest {
    /// The snapshot's metadata at the time of completion.
    pub snapshot: Snapshot,
    /// Name of the file that contains the members' configuration; null if no configuration could be read.
    pub configurations: Option<String>,
}

/// The configuration files of a member, backed up with a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberFiles {
    /// The member's name.
    pub member: String,
    /// Path and content of each file. `problem` names files that could not be read.
    #[cfg_attr(not(target_arch = "wasm32"), serde(with = "redacted_files"))]
    pub files: Vec<(String, String)>,
    /// Read errors; empty if all files were read.
    pub problem: String,
}

/// Redacts the files when they are stored, and also when they are read, because earlier releases stored more.
#[cfg(not(target_arch = "wasm32"))]
mod redacted_files {
    use crate::redaction::redact_file;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(files: &[(String, String)], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(files.iter().map(|(path, text)| (path, redact_file(text))))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(String, String)>, D::Error> {
        let files = Vec::<(String, String)>::deserialize(deserializer)?;
        Ok(files.into_iter().map(|(path, text)| (path, redact_file(&text))).collect())
    }
}

/// The manifest and configuration files stored next to a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Bundle))]
pub struct SnapshotBundle {
    /// The manifest; null if it is missing.
    pub manifest: Option<Manifest>,
    /// The members' configuration files; empty for an upload.
    pub members: Vec<MemberFiles>,
    /// Why the configuration files could not be read; empty if they were read or do not exist.
    pub problem: String,
}

/// A request to run a restore drill.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewDrill {
    /// The registered host to run the drill on; null for the console's machine.
    #[serde(default)]
    pub host: Option<HostId>,
}

/// A restore drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Drill {
    /// ID.
    pub id: DrillId,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The snapshot's name, retained after the snapshot is deleted.
    pub snapshot_name: String,
    /// The snapshot's source cluster, even if it was removed from the console.
    pub cluster: Option<ClusterId>,
    /// Start time.
    pub at: Timestamp,
    /// End time; null while the drill is running.
    pub ended_at: Option<Timestamp>,
    /// Recovery time in milliseconds, from reading the backup storage until etcd responds.
    pub recovered_millis: Option<JsonU64>,
    /// Key count and checksum of the restored etcd.
    pub content: Option<ContentSummary>,
    /// Error message; empty while the drill is running or if it passed.
    pub problem: String,
    /// Who requested the drill.
    pub actor: String,
    /// The host that ran the drill; null for the console's machine or a host that is no longer registered.
    pub host: Option<HostId>,
    /// The host's name, retained after the host is removed; empty for the console's machine.
    pub host_name: String,
    /// Leftovers of the drill may remain on the host. They are removed when the host is reachable.
    #[serde(rename = "left")]
    pub needs_cleanup: bool,
    /// Whether the drill was cancelled before it produced a result.
    pub cancelled: bool,
}
