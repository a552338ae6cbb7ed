//! Scheduled snapshots and their retention. A due or missed run starts once. It waits while the cluster is busy, and
//! for a few minutes if no member responds; otherwise a failure is recorded as a failed snapshot.

use super::{
    calendar, locked,
    take::{NotBegun, Order, Run},
};
use crate::{
    audit::{AuditDraft, CONSOLE},
    backups::Backups,
    error::{CoreError, chain},
    jobs::Jobs,
    permit::{Permit, act},
};
use quorate_domain::{
    Problem, ScheduleId, SnapshotId, Timestamp,
    cluster::ClusterRecord,
    snapshots::{Kept, NewSchedule, NextRun, Origin, Retention, Schedule, Snapshot, SnapshotState},
};
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// So long a run waits for somebody to ask: a console that has just begun to look, an election, a cluster that is restarted.
const NOBODY_MILLIS: u64 = 10 * 60_000;
/// How many of the next runs are told to whoever makes a schedule.
const RUNS_TOLD: usize = 3;

impl Backups {
    pub(crate) fn start_snapshot_schedule_job(&self, jobs: &Jobs) {
        jobs.every("snapshot_schedule", LOOK_EVERY, self, |service| async move { service.begin_due_snapshots().await });
    }

    /// The schedules of the permit's cluster, oldest first.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn schedules(&self, permit: &Permit<act::ViewSnapshots>) -> Result<Vec<Schedule>, CoreError> {
        Ok(self.store.schedules_of(permit.cluster()?).await?)
    }

    /// When a cron line comes true next in a time zone, for whoever makes a schedule.
    ///
    /// # Errors
    /// `Invalid` at a field.
    pub fn schedule_runs(
        &self,
        _permit: &Permit<act::ViewSnapshots>,
        cron: &str,
        time_zone: &str,
    ) -> Result<Vec<NextRun>, CoreError> {
        let runs = calendar::runs(cron, time_zone, self.clock.now(), RUNS_TOLD);
        runs.map_err(|wrong| Problem::invalid(wrong).into())
    }

    /// Makes a schedule for the permit's cluster.
    ///
    /// # Errors
    /// `Invalid` at a field; `NotFound` for the cluster or the vault; `Forbidden` for a host that the permit does not reach.
    pub async fn create_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        given: NewSchedule,
    ) -> Result<Schedule, CoreError> {
        let record = self.clusters.record_of(permit.cluster()?).await?;
        self.check_schedule(permit, None, &given).await?;
        let now = self.clock.now();
        let schedule = Schedule {
            id: ScheduleId::from_random(self.random()),
            cluster: record.id,
            next_at: next_run(&given, now),
            next_drill_at: next_drill(&given, now),
            given,
            at: now,
            last_at: None,
            drills_off: false,
        };
        let mut tx = self.store.begin().await?;
        tx.insert_schedule(&schedule).await?;
        let draft = AuditDraft::by(permit.actor(), "schedule.create", &record.name);
        draft.detail(&words(&schedule.given)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.schedule_of(permit, &schedule.id).await
    }

    /// Changes a schedule of the permit's cluster; what is due is reckoned anew from now on, and what its rules do not keep any more goes.
    ///
    /// # Errors
    /// As [`Backups::create_schedule`]; `NotFound` for one of another cluster.
    pub async fn edit_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &ScheduleId,
        given: NewSchedule,
    ) -> Result<Schedule, CoreError> {
        let record = self.clusters.record_of(permit.cluster()?).await?;
        let old = self.schedule_of(permit, id).await?;
        self.check_schedule(permit, Some(&old.given), &given).await?;
        let now = self.clock.now();
        let (next_at, next_drill_at) = (next_run(&given, now), next_drill(&given, now));
        let schedule = Schedule { given, next_at, next_drill_at, ..old };
        let mut tx = self.store.begin().await?;
        tx.update_schedule(&schedule).await?;
        let draft = AuditDraft::by(permit.actor(), "schedule.edit", &record.name);
        draft.detail(&words(&schedule.given)).write(&mut tx, now).await?;
        tx.commit().await?;
        let (service, id, stop) = (self.clone(), schedule.id.clone(), self.stop.clone());
        // A store may take its time to delete.
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.apply_retention(&id).await {
                tracing::warn!(schedule = %id, error = chain(&error), "cannot delete old snapshots");
            }
        }));
        self.schedule_of(permit, &schedule.id).await
    }

    /// Drops a schedule of the permit's cluster; its snapshots stay.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn delete_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &ScheduleId,
    ) -> Result<(), CoreError> {
        let record = self.clusters.record_of(permit.cluster()?).await?;
        let old = self.schedule_of(permit, id).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_schedule(id).await?;
        let draft = AuditDraft::by(permit.actor(), "schedule.delete", &record.name);
        draft.detail(&words(&old.given)).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// The daily schedule that an install can request, with its audit entry. The caller stores both with the cluster.
    pub(crate) async fn daily_schedule(&self, cluster: &ClusterRecord) -> Result<(Schedule, AuditDraft), CoreError> {
        let given = NewSchedule {
            vault: self.sound_vault().await?.vault.id,
            cron: "0 2 * * *".into(),
            time_zone: "UTC".into(),
            jitter_seconds: 0,
            retention: Retention { hourly: 0, ..Retention::default() },
            drill_cron: String::new(),
            drill_host: None,
            enabled: true,
        };
        let draft = AuditDraft::by_console("schedule.create", &cluster.name).detail(&words(&given));
        let schedule = Schedule {
            id: ScheduleId::from_random(self.random()),
            cluster: cluster.id.clone(),
            next_at: next_run(&given, cluster.created_at),
            next_drill_at: None,
            given,
            at: cluster.created_at,
            last_at: None,
            drills_off: false,
        };
        Ok((schedule, draft))
    }

    async fn schedule_of(&self, permit: &Permit<act::ManageSnapshots>, id: &ScheduleId) -> Result<Schedule, CoreError> {
        let cluster = permit.cluster()?;
        let found = self.store.schedule(id).await?.filter(|schedule| schedule.cluster == *cluster);
        found.ok_or_else(|| CoreError::not_found("schedule", id))
    }

    /// `before`: what it was given so far. Who changes something else may leave a host that somebody with more rights chose.
    async fn check_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        before: Option<&NewSchedule>,
        given: &NewSchedule,
    ) -> Result<(), CoreError> {
        let wrong = calendar::problems(given);
        if !wrong.is_empty() {
            return Err(Problem::invalid(wrong).into());
        }
        if self.store.vault(&given.vault).await?.is_none() {
            return Err(Problem::field("vault", "Backup storage not found").into());
        }
        let chosen = given.drill_host.as_ref();
        if let Some(host) = chosen.filter(|_| before.is_none_or(|before| before.drill_host.as_ref() != chosen)) {
            self.drill_host_for(permit, Some(permit.cluster()?), host, "drill_host").await?;
        }
        Ok(())
    }

    async fn begin_due_snapshots(&self) -> Result<(), CoreError> {
        let now = self.clock.now();
        for schedule in self.store.schedules().await? {
            if let Some(due) = schedule.next_at.filter(|due| calendar::with_jitter(&schedule, *due) <= now)
                && let Err(error) = self.begin_due(&schedule, due, now).await
            {
                tracing::warn!(schedule = %schedule.id, error = chain(&error), "cannot start a scheduled snapshot");
            }
        }
        Ok(())
    }

    async fn begin_due(&self, schedule: &Schedule, due: Timestamp, now: Timestamp) -> Result<(), CoreError> {
        // All runs that were missed are this one: the next is in the future.
        let run = Run { schedule: schedule.id.clone(), due, next: next_run(&schedule.given, now) };
        let vault = self.vault_row(&schedule.given.vault).await?;
        let (cluster, origin) = (schedule.cluster.clone(), Origin::Schedule { schedule: schedule.id.clone() });
        let order = Order { cluster, vault, origin, actor: CONSOLE.into(), member: None, run: Some(run.clone()) };
        let draft = |name: &str| AuditDraft::by_console("snapshot.take", name);
        let error = match self.begin_snapshot(order, draft).await {
            Err(NotBegun::Nobody(_)) if self.may_wait(&run, now)? => return Ok(()),
            Err(NotBegun::Nobody(error) | NotBegun::Cannot(error)) => error,
            Ok(_) | Err(NotBegun::Busy(_)) => {
                locked(&self.snapshots.waiting).remove(&run.schedule);
                return Ok(());
            }
        };
        self.keep_failed_run(schedule, &run, now, Problem::from(error).title).await?;
        locked(&self.snapshots.waiting).remove(&run.schedule);
        Ok(())
    }

    /// Whether a run that finds nobody to ask is tried again. It counts from its first try: one that was missed may be days old.
    fn may_wait(&self, run: &Run, now: Timestamp) -> Result<bool, CoreError> {
        let mut waiting = locked(&self.snapshots.waiting);
        let (due, since) = waiting.entry(run.schedule.clone()).or_insert((run.due, now));
        if *due != run.due {
            // The schedule was changed meanwhile: this is another run.
            (*due, *since) = (run.due, now);
        }
        Ok(now.since(*since) < NOBODY_MILLIS)
    }

    /// A run that came to nothing is seen where snapshots are.
    async fn keep_failed_run(
        &self,
        schedule: &Schedule,
        run: &Run,
        now: Timestamp,
        problem: String,
    ) -> Result<(), CoreError> {
        let record = self.clusters.record_of(&schedule.cluster).await?;
        let vault = self.vault_row(&schedule.given.vault).await?.vault;
        let origin = Origin::Schedule { schedule: schedule.id.clone() };
        let blank = self.blank_snapshot(&vault, record.name, now, (CONSOLE.into(), origin)).await?;
        let snapshot = Snapshot { cluster: Some(record.id), state: SnapshotState::Failed, problem, ..blank };
        let mut tx = self.store.begin().await?;
        tx.begin_schedule(&run.schedule, run.due, now, run.next).await?;
        tx.insert_snapshot(&snapshot).await?;
        tx.commit().await?;
        self.tell_snapshot(&snapshot.id).await?;
        Ok(())
    }

    /// Deletes the snapshots of a schedule that its rules do not keep. What is read or needed now goes the next time, and so does what is
    /// left where a deletion broke off: its bytes count in no budget any more, and nobody would look for them.
    pub(super) async fn apply_retention(&self, id: &ScheduleId) -> Result<(), CoreError> {
        if let Some(schedule) = self.store.schedule(id).await? {
            let left = self.store.unfinished_deletions(id).await?;
            self.retire(&self.not_kept(&schedule, false).await?).await;
            self.retire(&left).await;
        }
        Ok(())
    }

    /// Deletes what the rules of a schedule do not keep, because its vault has no room for the next of its snapshots. Where that is not
    /// enough, also what they will not keep beside that one, if then there is room.
    pub(super) async fn make_room_for(&self, id: &ScheduleId, bytes: u64) -> Result<(), CoreError> {
        let Some(schedule) = self.store.schedule(id).await? else { return Ok(()) };
        self.retire(&self.not_kept(&schedule, false).await?).await;
        let vault = self.vault_row(&schedule.given.vault).await?.vault;
        let Some(budget) = vault.budget else { return Ok(()) };
        let missing = vault.used.0.saturating_add(bytes).saturating_sub(budget.0);
        let mut gone = self.not_kept(&schedule, true).await?;
        gone.retain(|row| row.vault == vault.id);
        let mut freed = 0;
        let enough = gone.iter().position(|row| {
            freed += row.bytes.0;
            freed >= missing
        });
        if let Some(last) = enough.filter(|_| missing > 0) {
            self.retire(&gone[..=last]).await;
        }
        Ok(())
    }

    /// Good snapshots of a schedule that its rules do not keep, oldest first; `beside_next`: once another one is there. The newest stays
    /// until then.
    async fn not_kept(&self, schedule: &Schedule, beside_next: bool) -> Result<Vec<Snapshot>, CoreError> {
        let (mut all, now) = (self.store.good_snapshots_of(&schedule.id).await?, self.clock.now());
        let next = beside_next.then(|| Kept { id: SnapshotId::from_random(self.random()), at: now, protected: false });
        let kept = |row: &Snapshot| Kept { id: row.id.clone(), at: row.at, protected: row.protected };
        let kept: Vec<Kept> = all.iter().map(kept).chain(next).collect();
        let drops = schedule.given.retention.drops(&kept, now);
        // Whole bytes can be of a database that does not come back: the newest that was gone through stays until a newer one was.
        let proven = all.iter().find(|row| row.content.is_some());
        let stay: Vec<SnapshotId> = proven.into_iter().chain(all.first()).map(|row| row.id.clone()).collect();
        all.retain(|row| drops.contains(&row.id) && !stay.contains(&row.id));
        all.reverse();
        Ok(all)
    }

    async fn retire(&self, rows: &[Snapshot]) {
        for row in rows {
            let draft =
                AuditDraft::by_console("snapshot.delete", &row.name).detail("expired under the schedule's retention");
            // What broke off is in the trail since it was begun.
            let draft = Some(draft).filter(|_| row.is_good());
            if let Err(error) = self.drop_snapshot(row, draft).await {
                tracing::info!(
                    snapshot = row.name,
                    error = chain(&error),
                    "cannot delete an expired snapshot; will retry"
                );
            }
        }
    }
}

/// When a schedule next begins after `now`; none while it is off.
pub(crate) fn next_run(given: &NewSchedule, now: Timestamp) -> Option<Timestamp> {
    calendar::next(&given.cron, &given.time_zone, now).filter(|_| given.enabled)
}

/// When the next drill of a schedule is due after `now`; none without drills.
pub(crate) fn next_drill(given: &NewSchedule, now: Timestamp) -> Option<Timestamp> {
    calendar::next(&given.drill_cron, &given.time_zone, now).filter(|_| given.enabled)
}

fn words(given: &NewSchedule) -> String {
    let state = if given.enabled { "on" } else { "off" };
    let drills = given.drill_host.as_ref().map_or_else(String::new, |host| format!(", drills on {host}"));
    format!("{} in {}, {state}, to {}{drills}", given.cron, given.time_zone, given.vault)
}
