//! Continuous backup: base snapshots and a log of all revisions, from which the console builds a snapshot of any
//! revision. A timeline is one uninterrupted history of a cluster. A restore starts a new timeline.

mod unattached;
mod undo;

pub use unattached::{UnattachedLog, log_expiry_note};
pub use undo::{EarlierState, KeySelection, UndoChangesParams, earlier_backups};

use crate::ids::{SnapshotId, TimelineId, VaultId};
use crate::json_u64::JsonU64;
use crate::keys::{Key, ValueDiff, ValueView};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

pub const DEFAULT_RETENTION_HOURS: u32 = 72;
pub const MAX_RETENTION_HOURS: u32 = 366 * 24;
/// The TTL of a lease in a built snapshot if its real TTL was not recorded.
pub const GUESSED_LEASE_TTL_SECONDS: i64 = 60;
/// The maximum number of prefixes, and of keys, in a [`ChangeSummary`].
pub const MAX_LISTED_CHANGES: usize = 200;

/// The settings of a cluster's continuous backup.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ContinuousBackupSettings {
    /// Whether to record the cluster's changes.
    pub enabled: bool,
    /// Backup storage. Default: the current storage, or else the default storage, or else the oldest.
    #[serde(default)]
    pub vault: Option<VaultId>,
    /// How long revisions stay restorable, in hours. Default: the current value, or else 72.
    #[serde(default)]
    pub retention_hours: Option<u32>,
    /// The size in MiB of the log and its older base snapshots at which the oldest part is deleted early; 0 for no
    /// limit. Default: the current value, or else 4096.
    #[serde(default)]
    pub max_log_mib: Option<u32>,
}

/// The status of a cluster's continuous backup.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ContinuousBackup {
    /// Whether the cluster's changes are recorded.
    pub enabled: bool,
    /// Backup storage; null if continuous backup was never configured.
    pub vault: Option<VaultId>,
    /// How long revisions stay restorable, in hours.
    pub retention_hours: u32,
    /// The size limit of the log in MiB; 0 for no limit.
    #[serde(default)]
    pub max_log_mib: u32,
    /// The age in seconds of the oldest write that may be missing from backup storage; null if recording is disabled.
    pub lag_seconds: Option<u32>,
    /// The number of revisions that are not in backup storage yet; null if unknown.
    pub lag_revisions: Option<JsonU64>,
    /// The restorable ranges, oldest first. The time between two windows is a gap.
    pub windows: Vec<RestoreWindow>,
    /// The timelines whose revision numbers the cluster may have reused, as after a restore.
    #[serde(default)]
    pub superseded_timelines: Vec<TimelineId>,
    /// The size of the log in bytes, without base snapshots.
    pub log_bytes: JsonU64,
    /// The size in bytes of the base snapshots that also count toward the size limit.
    #[serde(default)]
    pub base_bytes: JsonU64,
    /// When the log would expire if the cluster were removed from the console now; null if there is no log.
    #[serde(default)]
    pub expiry_after_removal: Option<Timestamp>,
    /// Why recording is interrupted; otherwise empty.
    pub problem: String,
    /// When a base snapshot last verified the log; null if none has.
    pub verified_at: Option<Timestamp>,
    /// Why the log failed verification; otherwise empty.
    pub verification_problem: String,
    /// Why the last attempt to take a base snapshot, verify the log or apply retention failed; otherwise empty.
    #[serde(default)]
    pub maintenance_problem: String,
}

/// A range in which every revision can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RestoreWindow {
    /// The timeline. After a restore without a revision bump, two timelines can contain the same revision number.
    pub timeline: TimelineId,
    /// The first restorable revision.
    pub from_revision: JsonU64,
    /// The last restorable revision.
    pub to_revision: JsonU64,
    /// The first restorable time.
    pub from_time: Timestamp,
    /// The last restorable time.
    pub to_time: Timestamp,
}

/// A request to build a snapshot. Set either `revision` or `time`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct PointInTimeRequest {
    /// The revision of the new snapshot.
    pub revision: Option<JsonU64>,
    /// Selects the last revision that the console received at or before this time.
    pub time: Option<Timestamp>,
    /// The timeline. Default: the newest timeline that contains the revision.
    pub timeline: Option<TimelineId>,
    /// Use only the history inside this snapshot.
    pub snapshot: Option<SnapshotId>,
    /// The backup storage for the new snapshot. Default: the default storage, or else the storage of the source.
    pub vault: Option<VaultId>,
}

/// The recorded changes of one minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MinuteActivity {
    /// The start of the minute.
    pub at: Timestamp,
    /// The timeline.
    pub timeline: TimelineId,
    /// The first revision of the minute.
    pub from_revision: JsonU64,
    /// The last revision of the minute.
    pub to_revision: JsonU64,
    /// Number of puts.
    pub puts: JsonU64,
    /// Number of deleted keys.
    pub deletes: JsonU64,
}

/// The changes that a range of revisions made under a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct ChangeRange {
    /// The first revision of the range (inclusive).
    pub from_revision: JsonU64,
    /// The last revision of the range (inclusive).
    pub to_revision: JsonU64,
    /// Key prefix. Default: all keys.
    pub prefix: Option<Key>,
    /// The timeline. Default: the newest timeline that contains the range.
    pub timeline: Option<TimelineId>,
    /// Use only the history inside this snapshot.
    pub snapshot: Option<SnapshotId>,
}

/// The changes to one key, or to all keys under a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeCount {
    /// The key or prefix.
    pub key: Key,
    /// Number of puts.
    pub puts: JsonU64,
    /// Number of deletes.
    pub deletes: JsonU64,
    /// The revision of the first change in the range.
    pub first_revision: JsonU64,
    /// The revision of the last change in the range.
    pub last_revision: JsonU64,
}

/// The prefixes and keys that changed in a range of revisions.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeSummary {
    /// Number of puts.
    pub puts: JsonU64,
    /// Number of deletes.
    pub deletes: JsonU64,
    /// Number of changed keys.
    pub changed_keys: JsonU64,
    /// The 200 busiest prefixes one level below the requested prefix, busiest first.
    pub prefixes: Vec<ChangeCount>,
    /// The 200 busiest keys, busiest first.
    pub keys: Vec<ChangeCount>,
}

/// A key before and after a range of revisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RecordedChange {
    /// The key before the range; null if it did not exist.
    pub before: Option<ValueView>,
    /// The key at the end of the range; null if it did not exist.
    pub after: Option<ValueView>,
    /// The difference, in which a missing key counts as empty; null if the value is masked.
    pub diff: Option<ValueDiff>,
}

/// A caller that declines the daily snapshot gets no other backup without asking for it.
pub fn is_continuous_backup_wanted(requested: Option<bool>, daily_backup: bool) -> bool {
    requested.unwrap_or(daily_backup)
}
