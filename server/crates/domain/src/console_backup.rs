//! Copies of the console's own database: when they are made, which there are, how they stand. Invariant: pure; overdue is a copy that
//! the schedule wanted, an hour after it was due. The master key is in none of them.

use crate::{
    ids::{ConsoleBackupId, VaultId},
    problem::FieldError,
    snapshots::SnapshotState,
    time::Timestamp,
    wide::Wide,
};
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
    /// Number of most recent successful backups to keep in the backup storage.
    pub keep: u32,
    /// Whether the schedule is enabled.
    pub enabled: bool,
}

/// The most copies that are kept.
pub const KEEP_MAX: u32 = 1000;

impl NewConsoleSchedule {
    /// What is wrong with it besides its cron line and its time zone, field by field.
    pub fn validate(&self) -> Vec<FieldError> {
        if (1..=KEEP_MAX).contains(&self.keep) {
            return Vec::new();
        }
        vec![FieldError { field: "keep".into(), message: format!("Keep 1 to {KEEP_MAX} backups") }]
    }
}

/// The console backup schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsoleSchedule {
    /// Schedule settings.
    pub given: NewConsoleSchedule,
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
    /// File size in bytes.
    pub bytes: Wide,
    /// Hex SHA-256 of the file before encryption; empty until the backup succeeds.
    pub sha256: String,
    /// Whether the stored file is encrypted.
    pub encrypted: bool,
    /// Error message; empty unless the backup failed.
    pub problem: String,
}

/// What lies beside a copy in its vault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleBackupManifest {
    /// The copy.
    pub backup: ConsoleBackup,
    /// The release that made it.
    pub release: String,
    /// The newest migration of the database: the release that restores it must know it.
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

/// How late a copy may be before it is an alarm.
const GRACE_MILLIS: u64 = 3_600_000;

impl ConsoleBackupHealth {
    /// By the schedule, the newest good copy, and the newest one that ended whatever became of it.
    pub fn of(
        schedule: Option<&ConsoleSchedule>,
        good: Option<&ConsoleBackup>,
        newest: Option<&ConsoleBackup>,
    ) -> Self {
        let on = schedule.filter(|schedule| schedule.given.enabled);
        Self {
            last_good: good.map(|backup| backup.at),
            due: on.map(|on| [on.last_at, on.next_at].into_iter().flatten().collect()).unwrap_or_default(),
            problem: newest.map(|backup| backup.problem.clone()).unwrap_or_default(),
            scheduled: on.is_some(),
        }
    }

    /// Since when there should be a newer one; none if nothing is overdue at `now`.
    pub fn overdue_since(&self, now: Timestamp) -> Option<Timestamp> {
        let missed = self.due.iter().filter(|due| now.since(**due) > GRACE_MILLIS);
        missed.filter(|due| self.last_good.is_none_or(|good| good < **due)).min().copied()
    }
}

/// The restore of the console's database from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Restored {
    /// Time of the restore.
    pub at: Timestamp,
    /// Time of the backup.
    pub backup_of: Timestamp,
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
    pub restored: Option<Restored>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn schedule(last_at: Option<i64>, next_at: i64, enabled: bool) -> ConsoleSchedule {
        let given = NewConsoleSchedule {
            vault: VaultId::from_random([1; 10]),
            cron: "0 3 * * *".into(),
            time_zone: "UTC".into(),
            keep: 7,
            enabled,
        };
        ConsoleSchedule { given, next_at: Some(Timestamp(next_at)), last_at: last_at.map(Timestamp) }
    }

    fn copy(at: i64, problem: &str) -> ConsoleBackup {
        ConsoleBackup {
            id: ConsoleBackupId::from_random([2; 10]),
            vault: None,
            name: "console.db".into(),
            state: if problem.is_empty() { SnapshotState::Good } else { SnapshotState::Failed },
            at: Timestamp(at),
            actor: "console".into(),
            bytes: Wide(1),
            sha256: String::new(),
            encrypted: false,
            problem: problem.into(),
        }
    }

    #[test]
    fn a_copy_that_failed_is_overdue_after_an_hour_and_until_a_good_one_is_there() {
        let (daily, old) = (schedule(Some(27 * HOUR), 51 * HOUR, true), copy(3 * HOUR, ""));
        let health = ConsoleBackupHealth::of(Some(&daily), Some(&old), Some(&copy(27 * HOUR, "the disk is full")));
        assert_eq!(health.overdue_since(Timestamp(28 * HOUR)), None);
        assert_eq!(health.overdue_since(Timestamp(28 * HOUR + 1)), Some(Timestamp(27 * HOUR)));
        assert_eq!(health.problem, "the disk is full");
        let by_hand = copy(30 * HOUR, "");
        let well = ConsoleBackupHealth::of(Some(&daily), Some(&by_hand), Some(&by_hand));
        assert_eq!((well.overdue_since(Timestamp(40 * HOUR)), well.problem.as_str()), (None, ""));
        assert_eq!(well.overdue_since(Timestamp(53 * HOUR)), Some(Timestamp(51 * HOUR)), "the next one never began");
    }

    #[test]
    fn without_a_schedule_that_is_on_nothing_is_overdue_and_that_is_said() {
        let off = schedule(Some(27 * HOUR), 51 * HOUR, false);
        for schedule in [None, Some(&off)] {
            let health = ConsoleBackupHealth::of(schedule, None, None);
            assert_eq!((health.overdue_since(Timestamp(900 * HOUR)), health.scheduled), (None, false));
        }
    }

    #[test]
    fn none_and_too_many_are_refused() {
        let keeping = |keep| NewConsoleSchedule { keep, ..schedule(None, 0, true).given };
        assert_eq!(keeping(0).validate()[0].field, "keep");
        assert_eq!(keeping(KEEP_MAX + 1).validate().len(), 1);
        assert_eq!(keeping(1).validate(), []);
    }
}
