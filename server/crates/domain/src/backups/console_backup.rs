//! Backups of the console's own database: schedule, records and status. A scheduled backup is overdue one hour after it
//! was due. Backups never contain the master key.

use crate::backups::snapshots::SnapshotState;
use crate::ids::{ConsoleBackupId, VaultId};
use crate::json_u64::JsonU64;
use crate::problem::FieldError;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Settings of the console backup schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewConsoleSchedule {
    /// Destination backup storage.
    pub vault: VaultId,
    /// Cron expression (minute, hour, day of month, month, day of week), such as `0 3 * * *`.
    pub cron: String,
    /// Time zone of the cron expression, such as `Europe/Berlin` or `UTC`.
    pub time_zone: String,
    /// Number of most recent successful backups to keep in the backup storage. Backups after changes count separately.
    pub keep: u32,
    /// Whether the schedule is enabled.
    pub enabled: bool,
}

pub const MAX_KEPT_BACKUPS: u32 = 1000;

impl NewConsoleSchedule {
    /// Validates all fields except the cron expression and the time zone.
    pub fn validate(&self) -> Vec<FieldError> {
        if (1..=MAX_KEPT_BACKUPS).contains(&self.keep) {
            return Vec::new();
        }
        vec![FieldError { field: "keep".into(), message: format!("Keep 1 to {MAX_KEPT_BACKUPS} backups") }]
    }
}

/// The console backup schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsoleSchedule {
    /// Schedule settings.
    #[serde(rename = "given")]
    pub settings: NewConsoleSchedule,
    /// Time of the next run; null if disabled.
    pub next_at: Option<Timestamp>,
    /// Start time of the last run.
    pub last_at: Option<Timestamp>,
}

/// A backup of the console's database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsoleBackup {
    /// ID.
    pub id: ConsoleBackupId,
    /// The backup storage; null if the CLI wrote the backup elsewhere.
    pub vault: Option<VaultId>,
    /// Name in the backup storage, or the path that the backup was written to.
    pub name: String,
    /// State.
    pub state: SnapshotState,
    /// Start time.
    pub at: Timestamp,
    /// Who requested the backup.
    pub actor: String,
    /// Whether a change in the console caused the backup.
    #[serde(skip)]
    pub is_after_change: bool,
    /// File size in bytes.
    pub bytes: JsonU64,
    /// Hex SHA-256 of the file before encryption; empty until the backup succeeds.
    pub sha256: String,
    /// Whether the stored file is encrypted.
    pub encrypted: bool,
    /// Why the backup failed, or why a good backup cannot be read; otherwise empty.
    pub problem: String,
}

/// The status of console backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsoleBackupHealth {
    /// Start time of the latest successful backup.
    pub last_good: Option<Timestamp>,
    /// Times of the last and the next scheduled run; empty if the schedule is disabled.
    pub due: Vec<Timestamp>,
    /// Error of the latest attempt; empty unless it failed.
    pub problem: String,
    /// Whether the schedule is enabled.
    pub scheduled: bool,
}

/// How late a backup can be before it is overdue.
const OVERDUE_GRACE_MILLIS: u64 = 3_600_000;

impl ConsoleBackupHealth {
    /// Derives the status from the schedule, the latest successful backup and the latest finished attempt.
    pub fn new(
        schedule: Option<&ConsoleSchedule>,
        last_successful: Option<&ConsoleBackup>,
        last_attempt: Option<&ConsoleBackup>,
    ) -> Self {
        let enabled_schedule = schedule.filter(|schedule| schedule.settings.enabled);
        Self {
            last_good: last_successful.map(|backup| backup.at),
            due: enabled_schedule
                .map(|enabled_schedule| {
                    [enabled_schedule.last_at, enabled_schedule.next_at].into_iter().flatten().collect()
                })
                .unwrap_or_default(),
            problem: last_attempt.map(|backup| backup.problem.clone()).unwrap_or_default(),
            scheduled: enabled_schedule.is_some(),
        }
    }

    /// Returns the due time of the earliest missed backup, or `None` if no backup is overdue at `now`.
    pub fn overdue_since(&self, now: Timestamp) -> Option<Timestamp> {
        let missed = self.due.iter().filter(|due| now.since(**due) > OVERDUE_GRACE_MILLIS);
        missed.filter(|due| self.last_good.is_none_or(|last_success| last_success < **due)).min().copied()
    }
}

/// The restore of the console's database from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Restored))]
pub struct ConsoleRestore {
    /// Time of the restore.
    pub at: Timestamp,
    /// Time of the backup.
    pub backup_of: Timestamp,
    /// True until an admin confirms that the old console is gone. Until then, this console locks and reboots no host.
    #[serde(default)]
    pub awaits_confirmation: bool,
}

/// Console backups with their schedule and status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsoleBackups {
    /// The schedule; null if it was never configured.
    pub schedule: Option<ConsoleSchedule>,
    /// Backup status.
    pub health: ConsoleBackupHealth,
    /// Recent backups, newest first.
    pub backups: Vec<ConsoleBackup>,
    /// The backup that this database was restored from, if any.
    pub restored: Option<ConsoleRestore>,
    /// The data without a copy outside the data directory, such as `1 CA key`.
    #[serde(default)]
    pub unprotected: Vec<String>,
    /// A backup outside the console's disk needs the master key, and nobody has confirmed a copy of that key.
    #[serde(default)]
    pub master_key_unsaved: bool,
}
