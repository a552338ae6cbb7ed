//! The backup status of a cluster. Backups are overdue one hour, plus the jitter, after the first scheduled time that
//! follows the newest restorable snapshot. Failed attempts do not move that time.

use super::{Drill, NewSchedule, Schedule, Snapshot, SnapshotState};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The backup status of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupHealth {
    /// Start time of the latest restorable snapshot.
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
    /// All restorable snapshots are in the console's data directory, and would be lost with its machine.
    #[serde(default)]
    pub only_on_console_disk: bool,
    /// Why the content of the latest restorable snapshot could not be verified; empty unless the attempt failed.
    #[serde(default)]
    pub verification_problem: String,
    /// The cluster had v2 keys when the latest restorable snapshot was taken. Snapshots omit them.
    #[serde(default)]
    pub omits_v2_data: bool,
}

/// The records of one cluster from which its backup status follows.
#[derive(Clone, Debug, Default)]
pub struct BackupFacts {
    pub schedules: Vec<Schedule>,
    /// The newest snapshot that counts as a backup.
    pub good: Option<Snapshot>,
    pub has_external_backup: bool,
    pub latest_attempt: Option<Snapshot>,
    pub successful_drill: Option<Drill>,
    /// The latest finished drill.
    pub drill: Option<Drill>,
    /// When a restore or a downgrade last made snapshots obsolete.
    pub superseded_at: Option<Timestamp>,
    /// When a quorum recovery last replaced the data.
    pub recovered_at: Option<Timestamp>,
}

/// Returns the first run of a schedule after a time.
type RunAfter = fn(&NewSchedule, Timestamp) -> Option<Timestamp>;

impl BackupFacts {
    /// The first run of `schedule` that no restorable snapshot covers.
    pub fn due(&self, schedule: &Schedule, run_after: RunAfter) -> Option<Timestamp> {
        let covered = self.good.as_ref().map_or(schedule.at, |good| good.at.max(schedule.at));
        run_after(&schedule.settings, covered).filter(|_| schedule.settings.enabled)
    }

    /// Whether a restore, a recovery or a downgrade has left the cluster without a current backup, and no attempt has
    /// followed.
    pub fn needs_replacement(&self, run_after: RunAfter, now: Timestamp) -> bool {
        // A recovered cluster may have only one copy of its data. Somebody can delete the snapshot later.
        let is_recent = |recovered: &Timestamp| now.since(*recovered) < SNAPSHOT_GRACE_MILLIS;
        if self.recovered_at.filter(is_recent) > self.latest_attempt.as_ref().map(|latest| latest.at) {
            return true;
        }

        let Some(latest) = &self.latest_attempt else { return false };
        let is_due = |schedule: &Schedule| self.due(schedule, run_after).is_some_and(|due| due <= now);
        latest.too_new_for.is_some() || latest.discarded && (self.good.is_none() || self.schedules.iter().any(is_due))
    }
}

/// How late a snapshot can be before it is overdue.
const SNAPSHOT_GRACE_MILLIS: u64 = 3_600_000;
/// How long the snapshot that follows a restore or a downgrade may take.
const REPLACEMENT_GRACE_MILLIS: u64 = 10 * 60_000;
/// How late a snapshot in progress can be. It may have stalled, for example on an unresponsive disk.
const STALLED_AFTER_MILLIS: u64 = 6 * 3_600_000;
/// How late a drill can be before it is overdue. A drill reads a whole database and may have to wait for other drills.
const DRILL_GRACE_MILLIS: u64 = 6 * 3_600_000;

impl BackupHealth {
    pub fn new(facts: &BackupFacts, run_after: RunAfter, now: Timestamp) -> Self {
        let (latest_attempt, drill) = (facts.latest_attempt.as_ref(), facts.drill.as_ref());
        let enabled = || facts.schedules.iter().filter(|schedule| schedule.settings.enabled);
        let last_good = facts.good.as_ref().map(|snapshot| snapshot.at);

        let in_progress = latest_attempt.is_some_and(|snapshot| snapshot.state == SnapshotState::Taking);
        let grace = if in_progress { STALLED_AFTER_MILLIS } else { SNAPSHOT_GRACE_MILLIS };
        let missed = enabled().filter_map(|schedule| {
            let jitter = u64::from(schedule.settings.jitter_seconds) * 1000;
            facts.due(schedule, run_after).filter(|due| now.since(*due) > grace + jitter)
        });
        let awaits_replacement = facts.superseded_at.is_some_and(|at| now.0.abs_diff(at.0) < REPLACEMENT_GRACE_MILLIS);

        let last_drill = facts.successful_drill.as_ref().and_then(|drill| drill.ended_at);
        let schedules_with_drills = || enabled().filter(|schedule| !schedule.settings.drill_cron.trim().is_empty());
        let drills_off = schedules_with_drills().next().is_some()
            && schedules_with_drills().all(|schedule| schedule.drills_disabled);
        let late = enabled().filter(|schedule| !schedule.drills_disabled).filter_map(|schedule| schedule.next_drill_at);
        let has_failed = |snapshot: &&Snapshot| snapshot.state == SnapshotState::Failed || snapshot.rejected_by_etcd;
        // While drills are disabled, ignore a drill that could not read its snapshot.
        let is_relevant = |drill: &&Drill| !drills_off || drill.content.is_some();
        let unverified = facts.good.as_ref().filter(|snapshot| snapshot.content.is_none() && !snapshot.locked);
        Self {
            last_good,
            overdue_since: missed.min().filter(|_| !awaits_replacement),
            problem: latest_attempt.filter(has_failed).map(|snapshot| snapshot.problem.clone()).unwrap_or_default(),
            last_drill,
            drill_problem: drill.filter(is_relevant).map(|drill| drill.problem.clone()).unwrap_or_default(),
            drill_overdue_since: late.filter(|due| now.since(*due) > DRILL_GRACE_MILLIS).min(),
            scheduled: enabled().next().is_some(),
            drills_disabled: drills_off,
            omits_v2_data: facts.good.as_ref().is_some_and(|good| good.omits_v2_data),
            only_on_console_disk: last_good.is_some() && !facts.has_external_backup,
            verification_problem: unverified.map(|snapshot| snapshot.problem.clone()).unwrap_or_default(),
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
    use crate::backups::snapshots::{ContentSummary, Retention};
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
        let (good, latest_attempt) = (good.cloned(), latest_attempt.cloned());
        let facts = BackupFacts { schedules: schedules.to_vec(), good, latest_attempt, ..Default::default() };
        BackupHealth::new(&facts, run_after, Timestamp(now))
    }

    fn run_after(_: &NewSchedule, time: Timestamp) -> Option<Timestamp> {
        Some(Timestamp((time.0 / (6 * HOUR) + 1) * 6 * HOUR))
    }

    fn drill_health(schedules: &[Schedule], drill: Option<&Drill>, now: i64) -> BackupHealth {
        let facts = BackupFacts { schedules: schedules.to_vec(), drill: drill.cloned(), ..Default::default() };
        BackupHealth::new(&facts, |_, _| None, Timestamp(now))
    }

    #[test]
    fn repeated_attempts_do_not_move_the_due_time() {
        let (now, old) = (720 * HOUR, snapshot(0, SnapshotState::Good));
        for state in [SnapshotState::Failed, SnapshotState::Taking] {
            let health = health(&[schedule(Some(now), now + 6 * HOUR)], Some(&old), Some(&snapshot(now, state)), now);
            assert_eq!(health.overdue_since, Some(Timestamp(6 * HOUR)));
        }
    }

    #[test]
    fn restore_of_old_data_needs_one_new_snapshot_within_minutes() {
        let mut facts = BackupFacts {
            schedules: vec![schedule(None, 24 * HOUR)],
            good: Some(snapshot(0, SnapshotState::Good)),
            latest_attempt: Some(Snapshot { discarded: true, ..snapshot(HOUR, SnapshotState::Good) }),
            superseded_at: Some(Timestamp(20 * HOUR)),
            ..Default::default()
        };
        assert_eq!([2, 20].map(|hour| facts.needs_replacement(run_after, Timestamp(hour * HOUR))), [false, true]);
        let is_overdue = |hour: i64| BackupHealth::new(&facts, run_after, Timestamp(hour * HOUR)).needs_attention();
        assert_eq!([20, 21].map(is_overdue), [false, true]);

        facts.latest_attempt = Some(snapshot(20 * HOUR, SnapshotState::Failed));
        assert!(!facts.needs_replacement(run_after, Timestamp(20 * HOUR)));
    }

    #[test]
    fn recovery_needs_one_snapshot_even_without_a_schedule() {
        let needs = |latest_attempt, now| {
            let facts = BackupFacts { latest_attempt, recovered_at: Some(Timestamp(HOUR)), ..Default::default() };
            facts.needs_replacement(run_after, Timestamp(now))
        };
        assert!(needs(None, HOUR) && needs(Some(snapshot(0, SnapshotState::Good)), HOUR));
        assert!(!needs(Some(snapshot(HOUR, SnapshotState::Failed)), HOUR) && !needs(None, 2 * HOUR));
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
            let health = drill_health(schedules, Some(&failed_drill), 20 * HOUR);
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
        let late = drill_health(&[weekly], None, 8 * HOUR);
        assert_eq!(late.drill_overdue_since, Some(Timestamp(HOUR)));
        let content = ContentSummary { keys: JsonU64(3), digest: "ab".into() };
        let failed = drill("three keys are missing", Some(content));
        let health = drill_health(&[], Some(&failed), 2);
        assert_eq!((health.drill_problem.as_str(), health.needs_attention()), ("three keys are missing", true));
    }
}
