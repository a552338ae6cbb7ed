//! The backup status of a cluster. A scheduled snapshot is overdue one hour after it was due, plus the schedule's
//! jitter if it has not started. Nothing is overdue while a snapshot is in progress, unless that snapshot is stalled. A
//! snapshot that etcd refused to restore counts as failed.

use super::{Drill, Schedule, Snapshot, SnapshotState};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The backup status of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupHealth {
    /// Start time of the latest successful snapshot.
    pub last_good: Option<Timestamp>,
    /// The due time of an overdue scheduled snapshot; null if none is overdue.
    pub overdue_since: Option<Timestamp>,
    /// Error of the latest attempt; empty unless it failed.
    pub problem: String,
    /// End time of the latest successful restore drill.
    pub last_drill: Option<Timestamp>,
    /// Error of the latest restore drill; empty unless it failed.
    pub drill_problem: String,
    /// The due time of an overdue restore drill; null if none is overdue.
    #[serde(default)]
    pub drill_overdue_since: Option<Timestamp>,
    /// Whether any schedule is enabled.
    pub scheduled: bool,
    /// Restore drills are scheduled but cannot run, because the console cannot decrypt the snapshots.
    #[serde(default)]
    #[serde(rename = "drills_off")]
    pub drills_disabled: bool,
}

/// How late a snapshot can be before it is overdue.
const SNAPSHOT_GRACE_MILLIS: u64 = 3_600_000;
/// The duration after which a snapshot counts as stalled, for example on an unresponsive disk. A stalled snapshot
/// blocks all other snapshots.
const STALLED_AFTER_MILLIS: u64 = 6 * 3_600_000;
/// How late a drill can be before it is overdue. A drill reads a whole database and may have to wait for other drills.
const DRILL_GRACE_MILLIS: u64 = 6 * 3_600_000;

impl BackupHealth {
    /// Derives the status from a cluster's schedules, its latest successful snapshot, its latest attempt, its latest
    /// successful drill and its latest finished drill.
    pub fn new(
        schedules: &[Schedule],
        good: Option<&Snapshot>,
        latest_attempt: Option<&Snapshot>,
        successful_drill: Option<&Drill>,
        drill: Option<&Drill>,
        now: Timestamp,
    ) -> Self {
        let enabled = || schedules.iter().filter(|schedule| schedule.settings.enabled);
        let is_stalled = |snapshot: &Snapshot| now.since(snapshot.at) > STALLED_AFTER_MILLIS;
        let in_progress =
            latest_attempt.is_some_and(|snapshot| snapshot.state == SnapshotState::Taking && !is_stalled(snapshot));
        let last_good = good.map(|snapshot| snapshot.at);
        // A run is due at `last_at` if it started and failed, and at `next_at` if it never started. Jitter can delay
        // the start.
        let due = enabled().flat_map(|schedule| {
            let jitter = u64::from(schedule.settings.jitter_seconds) * 1000;
            [(schedule.last_at, 0), (schedule.next_at, jitter)]
        });
        let late = due.filter_map(|(due, jitter)| due.filter(|due| now.since(*due) > SNAPSHOT_GRACE_MILLIS + jitter));
        let missed = late.filter(|due| last_good.is_none_or(|good| good < *due));
        let last_drill = successful_drill.and_then(|drill| drill.ended_at);
        let schedules_with_drills = || enabled().filter(|schedule| !schedule.settings.drill_cron.trim().is_empty());
        let drills_off = schedules_with_drills().next().is_some()
            && schedules_with_drills().all(|schedule| schedule.drills_disabled);
        let late = enabled().filter(|schedule| !schedule.drills_disabled).filter_map(|schedule| schedule.next_drill_at);
        let has_failed = |snapshot: &&Snapshot| snapshot.state == SnapshotState::Failed || snapshot.rejected_by_etcd;
        // While drills are disabled, ignore a drill that could not read its snapshot.
        let is_relevant = |drill: &&Drill| !drills_off || drill.content.is_some();
        Self {
            last_good,
            overdue_since: if in_progress { None } else { missed.min() },
            problem: latest_attempt.filter(has_failed).map(|snapshot| snapshot.problem.clone()).unwrap_or_default(),
            last_drill,
            drill_problem: drill.filter(is_relevant).map(|drill| drill.problem.clone()).unwrap_or_default(),
            drill_overdue_since: late.filter(|due| now.since(*due) > DRILL_GRACE_MILLIS).min(),
            scheduled: enabled().next().is_some(),
            drills_disabled: drills_off,
        }
    }

    /// Whether a snapshot or drill has failed or is overdue.
    pub fn needs_attention(&self) -> bool {
        self.overdue_since.is_some()
            || !self.problem.is_empty()
            || !self.drill_problem.is_empty()
            || self.drill_overdue_since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::snapshots::{ContentSummary, NewSchedule, Retention};
    use crate::ids::{ClusterId, DrillId, ScheduleId, VaultId};
    use crate::json_u64::JsonU64;

    const HOUR: i64 = 3_600_000;

    fn schedule(last_at: Option<i64>, next_at: i64) -> Schedule {
        Schedule {
            id: ScheduleId::from_random([1; 10]),
            cluster: ClusterId::from_random([2; 10]),
            settings: NewSchedule {
                vault: VaultId::from_random([3; 10]),
                cron: "0 */6 * * *".into(),
                time_zone: "UTC".into(),
                jitter_seconds: 0,
                retention: Retention::default(),
                drill_cron: String::new(),
                drill_host: None,
                enabled: true,
            },
            at: Timestamp(0),
            next_at: Some(Timestamp(next_at)),
            last_at: last_at.map(Timestamp),
            next_drill_at: None,
            drills_disabled: false,
        }
    }

    fn snapshot(at: i64, state: SnapshotState) -> Snapshot {
        Snapshot {
            vault: VaultId::from_random([3; 10]),
            cluster_name: "orders".into(),
            name: "x.db".into(),
            state,
            at: Timestamp(at),
            etcd_checksum_valid: None,
            problem: if state == SnapshotState::Failed { "the disk is full".into() } else { String::new() },
            ..crate::fixtures::snapshot()
        }
    }

    fn health(
        schedules: &[Schedule],
        good: Option<&Snapshot>,
        latest_attempt: Option<&Snapshot>,
        now: i64,
    ) -> BackupHealth {
        BackupHealth::new(schedules, good, latest_attempt, None, None, Timestamp(now))
    }

    fn drill(problem: &str, content: Option<ContentSummary>) -> Drill {
        Drill {
            id: DrillId::from_random([1; 10]),
            ended_at: Some(Timestamp(1)),
            content,
            problem: problem.into(),
            ..crate::fixtures::drill()
        }
    }

    #[test]
    fn failed_snapshot_is_overdue_after_an_hour_until_the_next_success() {
        let every_six_hours = [schedule(Some(6 * HOUR), 12 * HOUR)];
        let old = snapshot(0, SnapshotState::Good);
        let failed = snapshot(6 * HOUR, SnapshotState::Failed);
        assert_eq!(health(&every_six_hours, Some(&old), Some(&failed), 7 * HOUR).overdue_since, None);
        let late = health(&every_six_hours, Some(&old), Some(&failed), 7 * HOUR + 1);
        assert_eq!(late.overdue_since, Some(Timestamp(6 * HOUR)));
        assert_eq!(late.problem, "the disk is full");
        assert!(late.needs_attention());
        let manual = snapshot(7 * HOUR, SnapshotState::Good);
        let recovered = health(&every_six_hours, Some(&manual), Some(&manual), 9 * HOUR);
        assert_eq!((recovered.overdue_since, recovered.needs_attention(), recovered.scheduled), (None, false, true));
    }

    #[test]
    fn missed_run_is_overdue_unless_a_snapshot_is_in_progress() {
        let pending = [schedule(None, 6 * HOUR)];
        assert_eq!(health(&pending, None, None, 6 * HOUR).overdue_since, None);
        assert_eq!(health(&pending, None, None, 8 * HOUR).overdue_since, Some(Timestamp(6 * HOUR)));
        let taking = snapshot(8 * HOUR, SnapshotState::Taking);
        assert_eq!(health(&pending, None, Some(&taking), 8 * HOUR).overdue_since, None);
    }

    #[test]
    fn stalled_snapshot_does_not_suppress_the_overdue_status() {
        let every_six_hours = [schedule(Some(6 * HOUR), 12 * HOUR)];
        let (good, stuck) = (snapshot(0, SnapshotState::Good), snapshot(6 * HOUR, SnapshotState::Taking));
        assert_eq!(health(&every_six_hours, Some(&good), Some(&stuck), 12 * HOUR).overdue_since, None);
        let late = health(&every_six_hours, Some(&good), Some(&stuck), 12 * HOUR + 1);
        assert_eq!((late.overdue_since, late.needs_attention()), (Some(Timestamp(6 * HOUR)), true));
    }

    #[test]
    fn jitter_delays_the_overdue_time() {
        let mut jittered = schedule(None, 6 * HOUR);
        jittered.settings.jitter_seconds = 3 * 3600;
        let jittered = [jittered];
        assert_eq!(health(&jittered, None, None, 10 * HOUR).overdue_since, None, "jitter allows a start until 09:00");
        assert_eq!(health(&jittered, None, None, 10 * HOUR + 1).overdue_since, Some(Timestamp(6 * HOUR)));
    }

    #[test]
    fn backup_health_reports_a_snapshot_that_etcd_refuses_to_restore() {
        let message = "etcd 3.5.30 does not restore it".to_owned();
        let refused =
            Snapshot { rejected_by_etcd: true, problem: message.clone(), ..snapshot(HOUR, SnapshotState::Good) };
        let unverified = Snapshot { rejected_by_etcd: false, ..refused.clone() };
        assert_eq!(health(&[], None, Some(&refused), 2 * HOUR).problem, message);
        assert_eq!(
            health(&[], None, Some(&unverified), 2 * HOUR).problem,
            "",
            "an unverified snapshot is not a failure"
        );
    }

    #[test]
    fn drills_that_cannot_decrypt_are_disabled_without_an_alert() {
        let mut encrypted = schedule(None, 90 * HOUR);
        (encrypted.settings.drill_cron, encrypted.next_drill_at) = ("0 4 * * 0".into(), Some(Timestamp(HOUR)));
        let failed_drill = drill("It cannot be decrypted", None);
        let health = |schedules: &[Schedule]| {
            let health = BackupHealth::new(schedules, None, None, None, Some(&failed_drill), Timestamp(20 * HOUR));
            (health.drills_disabled, health.needs_attention())
        };
        let readable = encrypted.clone();
        encrypted.drills_disabled = true;
        assert_eq!(health(std::slice::from_ref(&readable)), (false, true));
        assert_eq!(health(std::slice::from_ref(&encrypted)), (true, false));
        assert_eq!(health(&[encrypted, readable]), (false, true), "one schedule can still run drills");
    }

    #[test]
    fn snapshot_is_never_overdue_without_an_enabled_schedule() {
        let mut disabled = schedule(Some(6 * HOUR), 12 * HOUR);
        disabled.settings.enabled = false;
        let health = health(&[disabled], None, None, 90 * HOUR);
        assert_eq!(health, BackupHealth::default());
    }

    #[test]
    fn failed_or_overdue_drill_needs_attention() {
        let mut weekly = schedule(None, 100 * HOUR);
        weekly.next_drill_at = Some(Timestamp(HOUR));
        let late = BackupHealth::new(&[weekly], None, None, None, None, Timestamp(8 * HOUR));
        assert_eq!(late.drill_overdue_since, Some(Timestamp(HOUR)));
        let content = ContentSummary { keys: JsonU64(3), digest: "ab".into() };
        let failed = drill("three keys are missing", Some(content));
        let health = BackupHealth::new(&[], None, None, None, Some(&failed), Timestamp(2));
        assert_eq!((health.drill_problem.as_str(), health.needs_attention()), ("three keys are missing", true));
    }
}
