//! How the newest good snapshots of a cluster stand; shown on every page of it. Invariant: pure; overdue is a snapshot that a schedule wanted,
//! an hour after it was to begin at the latest, and none is overdue while one is on its way, unless that got stuck; what etcd would not
//! restore is not good here.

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
    pub drills_off: bool,
}

/// How late a snapshot or a drill may be before it is an alarm.
const GRACE_MILLIS: u64 = 3_600_000;
/// One that is on its way for longer has got stuck, as in a vault whose disk does not answer any more: no other one begins beside it.
const TAKING_MILLIS: u64 = 6 * 3_600_000;
/// A drill goes through a whole database, perhaps after others.
const DRILL_GRACE_MILLIS: u64 = 6 * 3_600_000;

impl BackupHealth {
    /// Of a cluster with these schedules, by its newest good snapshot, its newest one whatever became of it, its newest drill
    /// that ended well, and the newest one that ended.
    pub fn of(
        schedules: &[Schedule],
        good: Option<&Snapshot>,
        newest: Option<&Snapshot>,
        drilled: Option<&Drill>,
        drill: Option<&Drill>,
        now: Timestamp,
    ) -> Self {
        let on = || schedules.iter().filter(|schedule| schedule.given.enabled);
        let stuck = |snapshot: &Snapshot| now.since(snapshot.at) > TAKING_MILLIS;
        let taking = newest.is_some_and(|snapshot| snapshot.state == SnapshotState::Taking && !stuck(snapshot));
        let last_good = good.map(|snapshot| snapshot.at);
        // What was due is `last_at` where it was begun and came to nothing, and `next_at` where it was not begun at all: that one
        // begins up to its jitter later.
        let due = on().flat_map(|schedule| {
            let jitter = u64::from(schedule.given.jitter_seconds) * 1000;
            [(schedule.last_at, 0), (schedule.next_at, jitter)]
        });
        let late = due.filter_map(|(due, jitter)| due.filter(|due| now.since(*due) > GRACE_MILLIS + jitter));
        let missed = late.filter(|due| last_good.is_none_or(|good| good < *due));
        let last_drill = drilled.and_then(|drill| drill.ended_at);
        let drilling = || on().filter(|schedule| !schedule.given.drill_cron.trim().is_empty());
        let drills_off = drilling().next().is_some() && drilling().all(|schedule| schedule.drills_off);
        let late = on().filter(|schedule| !schedule.drills_off).filter_map(|schedule| schedule.next_drill_at);
        let bad = |snapshot: &&Snapshot| snapshot.state == SnapshotState::Failed || snapshot.refused;
        // One that could not even read its snapshot says nothing any more where none can.
        let told = |drill: &&Drill| !drills_off || drill.content.is_some();
        Self {
            last_good,
            overdue_since: if taking { None } else { missed.min() },
            problem: newest.filter(bad).map(|snapshot| snapshot.problem.clone()).unwrap_or_default(),
            last_drill,
            drill_problem: drill.filter(told).map(|drill| drill.problem.clone()).unwrap_or_default(),
            drill_overdue_since: late.filter(|due| now.since(*due) > DRILL_GRACE_MILLIS).min(),
            scheduled: on().next().is_some(),
            drills_off,
        }
    }

    /// Whether a person has to look.
    pub fn alarms(&self) -> bool {
        self.overdue_since.is_some()
            || !self.problem.is_empty()
            || !self.drill_problem.is_empty()
            || self.drill_overdue_since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::{ClusterId, DrillId, ScheduleId, VaultId},
        snapshots::{Content, NewSchedule, Retention},
        wide::Wide,
    };

    const HOUR: i64 = 3_600_000;

    fn schedule(last_at: Option<i64>, next_at: i64) -> Schedule {
        Schedule {
            id: ScheduleId::from_random([1; 10]),
            cluster: ClusterId::from_random([2; 10]),
            given: NewSchedule {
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
            drills_off: false,
        }
    }

    fn snapshot(at: i64, state: SnapshotState) -> Snapshot {
        Snapshot {
            vault: VaultId::from_random([3; 10]),
            cluster_name: "orders".into(),
            name: "x.db".into(),
            state,
            at: Timestamp(at),
            sealed_by_etcd: None,
            problem: if state == SnapshotState::Failed { "the disk is full".into() } else { String::new() },
            ..crate::fixtures::snapshot()
        }
    }

    fn health(schedules: &[Schedule], good: Option<&Snapshot>, newest: Option<&Snapshot>, now: i64) -> BackupHealth {
        BackupHealth::of(schedules, good, newest, None, None, Timestamp(now))
    }

    fn drill(problem: &str, content: Option<Content>) -> Drill {
        Drill {
            id: DrillId::from_random([1; 10]),
            ended_at: Some(Timestamp(1)),
            content,
            problem: problem.into(),
            ..crate::fixtures::drill()
        }
    }

    #[test]
    fn a_run_that_came_to_nothing_is_overdue_after_an_hour_and_until_a_good_one_is_there() {
        let six = [schedule(Some(6 * HOUR), 12 * HOUR)];
        let old = snapshot(0, SnapshotState::Good);
        let failed = snapshot(6 * HOUR, SnapshotState::Failed);
        assert_eq!(health(&six, Some(&old), Some(&failed), 7 * HOUR).overdue_since, None);
        let late = health(&six, Some(&old), Some(&failed), 7 * HOUR + 1);
        assert_eq!(late.overdue_since, Some(Timestamp(6 * HOUR)));
        assert_eq!(late.problem, "the disk is full");
        assert!(late.alarms());
        let by_hand = snapshot(7 * HOUR, SnapshotState::Good);
        let well = health(&six, Some(&by_hand), Some(&by_hand), 9 * HOUR);
        assert_eq!((well.overdue_since, well.alarms(), well.scheduled), (None, false, true));
    }

    #[test]
    fn a_run_that_never_began_is_overdue_and_one_on_its_way_is_not() {
        let waits = [schedule(None, 6 * HOUR)];
        assert_eq!(health(&waits, None, None, 6 * HOUR).overdue_since, None);
        assert_eq!(health(&waits, None, None, 8 * HOUR).overdue_since, Some(Timestamp(6 * HOUR)));
        let taking = snapshot(8 * HOUR, SnapshotState::Taking);
        assert_eq!(health(&waits, None, Some(&taking), 8 * HOUR).overdue_since, None);
    }

    #[test]
    fn one_that_got_stuck_on_its_way_hides_no_missing_one() {
        let six = [schedule(Some(6 * HOUR), 12 * HOUR)];
        let (good, stuck) = (snapshot(0, SnapshotState::Good), snapshot(6 * HOUR, SnapshotState::Taking));
        assert_eq!(health(&six, Some(&good), Some(&stuck), 12 * HOUR).overdue_since, None);
        let late = health(&six, Some(&good), Some(&stuck), 12 * HOUR + 1);
        assert_eq!((late.overdue_since, late.alarms()), (Some(Timestamp(6 * HOUR)), true));
    }

    #[test]
    fn what_begins_later_by_its_jitter_is_overdue_an_hour_after_that() {
        let mut spread = schedule(None, 6 * HOUR);
        spread.given.jitter_seconds = 3 * 3600;
        let spread = [spread];
        assert_eq!(health(&spread, None, None, 10 * HOUR).overdue_since, None, "it may begin until nine");
        assert_eq!(health(&spread, None, None, 10 * HOUR + 1).overdue_since, Some(Timestamp(6 * HOUR)));
    }

    #[test]
    fn one_that_etcd_refused_is_an_alarm() {
        let words = "etcd 3.5.30 does not restore it".to_owned();
        let refused = Snapshot { refused: true, problem: words.clone(), ..snapshot(HOUR, SnapshotState::Good) };
        let unread = Snapshot { refused: false, ..refused.clone() };
        assert_eq!(health(&[], None, Some(&refused), 2 * HOUR).problem, words);
        assert_eq!(health(&[], None, Some(&unread), 2 * HOUR).problem, "", "nobody could look");
    }

    #[test]
    fn drills_that_cannot_be_made_are_off_and_no_alarm() {
        let mut sealed = schedule(None, 90 * HOUR);
        (sealed.given.drill_cron, sealed.next_drill_at) = ("0 4 * * 0".into(), Some(Timestamp(HOUR)));
        let before = drill("It cannot be decrypted", None);
        let health = |schedules: &[Schedule]| {
            let health = BackupHealth::of(schedules, None, None, None, Some(&before), Timestamp(20 * HOUR));
            (health.drills_off, health.alarms())
        };
        let open = sealed.clone();
        sealed.drills_off = true;
        assert_eq!(health(std::slice::from_ref(&open)), (false, true));
        assert_eq!(health(std::slice::from_ref(&sealed)), (true, false));
        assert_eq!(health(&[sealed, open]), (false, true), "one of them still drills");
    }

    #[test]
    fn without_a_schedule_that_is_on_nothing_is_overdue() {
        let mut off = schedule(Some(6 * HOUR), 12 * HOUR);
        off.given.enabled = false;
        let health = health(&[off], None, None, 90 * HOUR);
        assert_eq!(health, BackupHealth::default());
    }

    #[test]
    fn a_drill_that_failed_or_is_late_is_an_alarm() {
        let mut weekly = schedule(None, 100 * HOUR);
        weekly.next_drill_at = Some(Timestamp(HOUR));
        let late = BackupHealth::of(&[weekly], None, None, None, None, Timestamp(8 * HOUR));
        assert_eq!(late.drill_overdue_since, Some(Timestamp(HOUR)));
        let found = Content { keys: Wide(3), digest: "ab".into() };
        let failed = drill("three keys are missing", Some(found));
        let health = BackupHealth::of(&[], None, None, None, Some(&failed), Timestamp(2));
        assert_eq!((health.drill_problem.as_str(), health.alarms()), ("three keys are missing", true));
    }
}
