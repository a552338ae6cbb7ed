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

const ALWAYS_KEPT_CHANGE_BACKUPS: usize = 3;
const BURST_MILLIS: u64 = 3_600_000;

/// The backups that exceed the retention. `backups` is sorted newest first.
///
/// Backups after changes displace only each other. Within a burst, they are thinned to about one per hour.
pub fn expired_backups(backups: Vec<ConsoleBackup>, keep: usize) -> Vec<ConsoleBackup> {
    let (changes, regular): (Vec<_>, Vec<_>) = backups.into_iter().partition(|backup| backup.is_after_change);
    let mut expired: Vec<ConsoleBackup> = regular.into_iter().skip(keep).collect();

    let mut kept: Vec<Timestamp> = Vec::new();
    for (index, backup) in changes.iter().enumerate() {
        let neighbors = kept.last().zip(changes.get(index + 1));
        let is_inside_burst = neighbors.is_some_and(|(newer, older)| newer.since(older.at) < BURST_MILLIS);
        if index >= ALWAYS_KEPT_CHANGE_BACKUPS && (is_inside_burst || kept.len() >= keep + ALWAYS_KEPT_CHANGE_BACKUPS) {
            expired.push(backup.clone());
        } else {
            kept.push(backup.at);
        }
    }
    expired
}

/// The age at which a backup is repeated for audited actions. It leaves time to finish within the hour.
const MAX_ACTIVITY_AGE_MILLIS: u64 = 55 * 60_000;

/// How far the console's operations and audit log had come at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActivityMark {
    pub at_millis: i64,
    pub ended_operations: i64,
    /// The sequence number of the newest audited action of a user or token.
    pub last_user_action: i64,
}

impl ActivityMark {
    /// Whether a new backup is due, if the newest one was taken at the mark `backed_up`.
    ///
    /// The end of an operation cannot wait, because a restored console would offer to continue the operation.
    pub fn needs_backup(self, backed_up: Self) -> bool {
        let is_old = self.at_millis.abs_diff(backed_up.at_millis) >= MAX_ACTIVITY_AGE_MILLIS;
        self.ended_operations != backed_up.ended_operations
            || (is_old && self.last_user_action != backed_up.last_user_action)
    }
}

/// The manifest that is stored next to a backup in its backup storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleBackupManifest {
    pub backup: ConsoleBackup,
    /// The console release that created the backup.
    pub release: String,
    /// The database's latest migration. The release that restores the backup must include it.
    pub schema: i64,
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

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn schedule(last_at: Option<i64>, next_at: i64, enabled: bool) -> ConsoleSchedule {
        let settings = NewConsoleSchedule {
            vault: VaultId::from_random([1; 10]),
            cron: "0 3 * * *".into(),
            time_zone: "UTC".into(),
            keep: 7,
            enabled,
        };
        ConsoleSchedule { settings, next_at: Some(Timestamp(next_at)), last_at: last_at.map(Timestamp) }
    }

    fn backup(at: i64, problem: &str) -> ConsoleBackup {
        ConsoleBackup {
            id: ConsoleBackupId::from_random([2; 10]),
            vault: None,
            name: "console.db".into(),
            state: if problem.is_empty() { SnapshotState::Good } else { SnapshotState::Failed },
            at: Timestamp(at),
            actor: "console".into(),
            is_after_change: false,
            bytes: JsonU64(1),
            sha256: String::new(),
            encrypted: false,
            problem: problem.into(),
        }
    }

    #[test]
    fn backup_follows_an_operation_at_once_and_other_actions_within_an_hour() {
        let is_due = |at_millis, ended_operations, last_user_action| {
            ActivityMark { at_millis, ended_operations, last_user_action }.needs_backup(ActivityMark::default())
        };
        assert!(is_due(1, 1, 0));
        assert!(!is_due(HOUR / 2, 0, 9));
        assert!(is_due(HOUR - 60_000, 0, 9));
        assert!(is_due(-HOUR, 0, 9), "the clock was set back");
        assert!(!is_due(900 * HOUR, 0, 0), "the console is idle");
    }

    #[test]
    fn burst_of_changes_does_not_displace_older_backups() {
        let change = |minute: i64| ConsoleBackup { is_after_change: true, ..backup(minute * 60_000, "") };
        let mut backups = vec![change(100), backup(120_000, ""), backup(60_000, ""), backup(0, "")];
        for minute in 1000..1040 {
            backups.insert(0, change(minute));
            let expired = expired_backups(backups.clone(), 2);
            backups.retain(|backup| !expired.contains(backup));
        }
        let minutes: Vec<i64> = backups.iter().map(|backup| backup.at.0 / 60_000).collect();
        assert_eq!(minutes, [1039, 1038, 1037, 1000, 100, 2, 1]);
    }

    #[test]
    fn failed_backup_is_overdue_after_an_hour_until_the_next_success() {
        let (daily, old) = (schedule(Some(27 * HOUR), 51 * HOUR, true), backup(3 * HOUR, ""));
        let health = ConsoleBackupHealth::new(Some(&daily), Some(&old), Some(&backup(27 * HOUR, "the disk is full")));
        assert_eq!(health.overdue_since(Timestamp(28 * HOUR)), None);
        assert_eq!(health.overdue_since(Timestamp(28 * HOUR + 1)), Some(Timestamp(27 * HOUR)));
        assert_eq!(health.problem, "the disk is full");
        let manual = backup(30 * HOUR, "");
        let recovered = ConsoleBackupHealth::new(Some(&daily), Some(&manual), Some(&manual));
        assert_eq!((recovered.overdue_since(Timestamp(40 * HOUR)), recovered.problem.as_str()), (None, ""));
        assert_eq!(
            recovered.overdue_since(Timestamp(53 * HOUR)),
            Some(Timestamp(51 * HOUR)),
            "the next backup never started"
        );
    }

    #[test]
    fn backup_is_never_overdue_without_an_enabled_schedule() {
        let disabled = schedule(Some(27 * HOUR), 51 * HOUR, false);
        for schedule in [None, Some(&disabled)] {
            let health = ConsoleBackupHealth::new(schedule, None, None);
            assert_eq!((health.overdue_since(Timestamp(900 * HOUR)), health.scheduled), (None, false));
        }
    }

    #[test]
    fn rejects_a_retention_count_out_of_range() {
        let with_keep = |keep| NewConsoleSchedule { keep, ..schedule(None, 0, true).settings };
        assert_eq!(with_keep(0).validate()[0].field, "keep");
        assert_eq!(with_keep(MAX_KEPT_BACKUPS + 1).validate().len(), 1);
        assert_eq!(with_keep(1).validate(), []);
    }
}
