//! When the console's own database needs a backup, and which of its backups are kept.

use quorate_domain::backups::console_backup::ConsoleBackup;
use quorate_domain::time::Timestamp;
use serde::{Deserialize, Serialize};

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

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::backups::console_backup::{
        ConsoleBackupHealth, ConsoleSchedule, MAX_KEPT_BACKUPS, NewConsoleSchedule,
    };
    use quorate_domain::backups::snapshots::SnapshotState;
    use quorate_domain::ids::{ConsoleBackupId, VaultId};
    use quorate_domain::json_u64::JsonU64;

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
