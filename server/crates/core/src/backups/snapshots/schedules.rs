//! Scheduled snapshots and their retention. A due or missed run starts once. A run waits while the cluster is busy, and
//! for a few minutes if no member responds. Any other failure is recorded as a failed snapshot.

use super::take::{ScheduledRun, SnapshotRequest, SnapshotStartError};
use super::{calendar, locked};
use crate::Actor;
use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::{
    NewSchedule, NextRun, Retention, Schedule, Snapshot, SnapshotOrigin, SnapshotState, StoragePurpose,
};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::{Problem, ScheduleId, SnapshotId, Timestamp, VaultId};
use quorate_rules::backups::before_loss::always_kept;
use quorate_rules::backups::snapshots::{RetentionCandidate, expired_snapshots};
use quorate_rules::unattended::Work;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a run waits for an available member. This covers a console start, a leader election or a cluster restart.
const MAX_MEMBER_WAIT_MILLIS: u64 = 10 * 60_000;
const PREVIEW_RUNS: usize = 3;
const EXPIRED_DETAIL: &str = "expired under the schedule's retention";

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_snapshot_schedule_job(&self, jobs: &Jobs) {
        jobs.every(
            "snapshot_schedule",
            POLL_INTERVAL,
            self,
            |service| async move { service.start_due_snapshots().await },
        );
    }

    /// The schedules of the permit's cluster, oldest first.
    pub async fn schedules(&self, permit: &Permit<act::ViewSnapshots>) -> Result<Vec<Schedule>, CoreError> {
        Ok(self.store.schedules_of_cluster(permit.cluster()?).await?)
    }

    /// Returns the next occurrences of a cron expression in a time zone, as a preview for the schedule form.
    pub fn schedule_runs(
        &self,
        _permit: &Permit<act::ViewSnapshots>,
        cron: &str,
        time_zone: &str,
    ) -> Result<Vec<NextRun>, CoreError> {
        let runs = calendar::next_runs(cron, time_zone, self.clock.now(), PREVIEW_RUNS);
        runs.map_err(|errors| Problem::invalid(errors).into())
    }

    /// Its first run is due at once.
    pub async fn create_daily_schedule(&self, permit: &Permit<act::ManageSnapshots>) -> Result<(), CoreError> {
        let (daily, _) = self.daily_schedule(&self.clusters.load_cluster_record(permit.cluster()?).await?).await?;
        let created = self.create_schedule(permit, daily.settings).await?;

        let mut tx = self.store.begin().await?;
        tx.update_schedule(&Schedule { next_at: Some(created.at), ..created }).await?;
        Ok(tx.commit().await?)
    }

    pub async fn create_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        settings: NewSchedule,
    ) -> Result<Schedule, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        self.check_schedule(permit, None, &settings).await?;
        let now = self.clock.now();
        let schedule = Schedule {
            id: ScheduleId::from_random(self.random()),
            cluster: record.id,
            next_at: next_run(&settings, now),
            next_drill_at: next_drill(&settings, now),
            settings,
            at: now,
            last_at: None,
            drills_disabled: false,
        };
        let mut tx = self.store.begin().await?;
        tx.insert_schedule(&schedule).await?;
        let draft = AuditDraft::by(permit.actor(), "schedule.create", &record.name);
        draft.detail(&describe_schedule(&schedule.settings)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.load_permitted_schedule(permit, &schedule.id).await
    }

    /// Updates a schedule of the permit's cluster. A run that the new settings have missed starts now, and the new
    /// retention is applied immediately.
    pub async fn edit_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &ScheduleId,
        settings: NewSchedule,
    ) -> Result<Schedule, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let old = self.load_permitted_schedule(permit, id).await?;
        self.check_schedule(permit, Some(&old.settings), &settings).await?;
        let now = self.clock.now();
        let (next_at, next_drill_at) = (next_run(&settings, now), next_drill(&settings, now));
        let mut schedule = Schedule { settings, next_at, next_drill_at, ..old };
        // A shorter interval, or the end of a pause, would otherwise leave the backups overdue until the next run.
        let missed = self.backup_facts(&record.id).await?.due(&schedule, next_run).filter(|due| *due <= now);
        schedule.next_at = missed.or(next_at);

        let mut tx = self.store.begin().await?;
        tx.update_schedule(&schedule).await?;
        let draft = AuditDraft::by(permit.actor(), "schedule.edit", &record.name);
        draft.detail(&describe_schedule(&schedule.settings)).write(&mut tx, now).await?;
        tx.commit().await?;
        let (service, id, stop) = (self.clone(), schedule.id.clone(), self.stop.clone());
        // Deleting from remote storage can be slow, so run it in the background.
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.apply_retention(&id).await {
                tracing::warn!(schedule = %id, error = chain(&error), "cannot delete old snapshots");
            }
        }));
        self.load_permitted_schedule(permit, &schedule.id).await
    }

    /// Sends the future snapshots of a cluster's schedules to `vault`. Their run times stay.
    pub(crate) async fn move_schedules(
        &self,
        actor: &Actor,
        cluster: &ClusterRecord,
        vault: &VaultId,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        // Read while the transaction excludes other writers, so that a run that has just started is not due again.
        for mut schedule in self.store.schedules_of_cluster(&cluster.id).await? {
            if schedule.settings.vault != *vault {
                schedule.settings.vault = vault.clone();
                tx.update_schedule(&schedule).await?;
                let draft = AuditDraft::by(actor, "schedule.edit", &cluster.name);
                draft.detail(&describe_schedule(&schedule.settings)).write(&mut tx, self.now()).await?;
            }
        }
        Ok(tx.commit().await?)
    }

    /// Deletes a schedule of the permit's cluster. Its snapshots remain.
    pub async fn delete_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &ScheduleId,
    ) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let old = self.load_permitted_schedule(permit, id).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_schedule(id).await?;
        let draft = AuditDraft::by(permit.actor(), "schedule.delete", &record.name);
        draft.detail(&describe_schedule(&old.settings)).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// The daily schedule that an install can request, with its audit entry. The caller stores both with the cluster.
    /// Its first run is due at once.
    pub(crate) async fn daily_schedule(&self, cluster: &ClusterRecord) -> Result<(Schedule, AuditDraft), CoreError> {
        let settings = NewSchedule {
            vault: self.destination(None, Some(&cluster.id), StoragePurpose::NewSchedule).await?.vault.id,
            cron: "0 2 * * *".into(),
            time_zone: "UTC".into(),
            jitter_seconds: 0,
            retention: Retention { hourly: 0, ..Retention::default() },
            drill_cron: String::new(),
            drill_host: None,
            enabled: true,
        };
        let draft = AuditDraft::by_console("schedule.create", &cluster.name).detail(&describe_schedule(&settings));
        let schedule = Schedule {
            id: ScheduleId::from_random(self.random()),
            cluster: cluster.id.clone(),
            next_at: Some(cluster.created_at),
            next_drill_at: None,
            settings,
            at: cluster.created_at,
            last_at: None,
            drills_disabled: false,
        };
        Ok((schedule, draft))
    }

    async fn load_permitted_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &ScheduleId,
    ) -> Result<Schedule, CoreError> {
        let cluster = permit.cluster()?;
        let schedule = self.store.schedule(id).await?.filter(|schedule| schedule.cluster == *cluster);
        schedule.ok_or_else(|| CoreError::not_found("schedule", id))
    }

    /// Validates a schedule. The drill host is authorized only if it differs from `before`, so a user can keep a host
    /// that a user with more rights chose.
    async fn check_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        before: Option<&NewSchedule>,
        settings: &NewSchedule,
    ) -> Result<(), CoreError> {
        let errors = calendar::validate_schedule(settings);
        if !errors.is_empty() {
            return Err(Problem::invalid(errors).into());
        }
        if self.store.vault(&settings.vault).await?.is_none() {
            return Err(Problem::field("vault", "Backup storage not found").into());
        }
        let drill_host_id = settings.drill_host.as_ref();
        if let Some(host) =
            drill_host_id.filter(|_| before.is_none_or(|before| before.drill_host.as_ref() != drill_host_id))
        {
            self.authorize_drill_host(permit, Some(permit.cluster()?), host, "drill_host").await?;
        }
        Ok(())
    }

    /// A job calls this every second.
    pub async fn start_due_snapshots(&self) -> Result<(), CoreError> {
        // A member that has just returned can correct the snapshot's date.
        if self.clusters.clock_record().doubt.is_some() {
            self.clusters.check_clock().await?;
        }

        let now = self.clock.now();
        for schedule in self.store.schedules().await? {
            if let Some(due) = schedule.next_at.filter(|due| calendar::with_jitter(&schedule, *due) <= now)
                && let Err(error) = self.start_scheduled_run(&schedule, due, now).await
            {
                tracing::warn!(schedule = %schedule.id, error = chain(&error), "cannot start a scheduled snapshot");
            }
        }
        Ok(())
    }

    async fn start_scheduled_run(&self, schedule: &Schedule, due: Timestamp, now: Timestamp) -> Result<(), CoreError> {
        // An immediate first run waits for the operation that creates the cluster, which can still roll back.
        if due == schedule.at {
            let operations = self.store.unfinished_operation_summaries().await?;
            if operations.iter().any(|operation| operation.cluster.as_ref() == Some(&schedule.cluster)) {
                return Ok(());
            }
        }

        // Calculate the next run from `now`, so that this one run replaces all missed runs.
        let run = ScheduledRun { schedule: schedule.id.clone(), due, next: next_run(&schedule.settings, now) };
        let vault = self.vault_row(&schedule.settings.vault).await?;
        let (cluster, origin) = (schedule.cluster.clone(), SnapshotOrigin::Schedule { schedule: schedule.id.clone() });
        let request = SnapshotRequest {
            cluster,
            vault,
            origin,
            actor: CONSOLE_ACTOR.into(),
            note: String::new(),
            member: None,
            run: Some(run.clone()),
        };
        let draft = |name: &str| AuditDraft::by_console("snapshot.take", name);
        let error = match self.start_snapshot(request, draft).await {
            Err(SnapshotStartError::Unavailable(_)) if self.should_wait_for_member(&run, now)? => return Ok(()),
            Err(SnapshotStartError::Unavailable(error) | SnapshotStartError::Failed(error)) => error,
            Ok(_) | Err(SnapshotStartError::Busy(_)) => {
                locked(&self.snapshots.runs_awaiting_member).remove(&run.schedule);
                return Ok(());
            }
        };
        self.record_failed_run(schedule, &run, now, Problem::from(error).title).await?;
        locked(&self.snapshots.runs_awaiting_member).remove(&run.schedule);
        Ok(())
    }

    /// Returns whether a run without an available member should be retried. The wait counts from the first attempt,
    /// because a missed run may be days old.
    fn should_wait_for_member(&self, run: &ScheduledRun, now: Timestamp) -> Result<bool, CoreError> {
        let mut waiting = locked(&self.snapshots.runs_awaiting_member);
        let (due, since) = waiting.entry(run.schedule.clone()).or_insert((run.due, now));
        if *due != run.due {
            // The due time differs, so the schedule was changed. Restart the wait for the new run.
            (*due, *since) = (run.due, now);
        }
        Ok(now.since(*since) < MAX_MEMBER_WAIT_MILLIS)
    }

    /// Stores a run that could not start as a failed snapshot, so that it appears in the snapshot list.
    async fn record_failed_run(
        &self,
        schedule: &Schedule,
        run: &ScheduledRun,
        now: Timestamp,
        problem: String,
    ) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(&schedule.cluster).await?;
        let vault = self.vault_row(&schedule.settings.vault).await?.vault;
        let origin = SnapshotOrigin::Schedule { schedule: schedule.id.clone() };
        let new_record = self.new_snapshot_record(&vault, record.name, now, (CONSOLE_ACTOR.into(), origin)).await?;
        let snapshot = Snapshot { cluster: Some(record.id), state: SnapshotState::Failed, problem, ..new_record };
        let mut tx = self.store.begin().await?;
        tx.start_scheduled_run(&run.schedule, run.due, now, run.next).await?;
        tx.insert_snapshot(&snapshot).await?;
        tx.commit().await?;
        self.publish_snapshot(&snapshot.id).await?;
        Ok(())
    }

    /// Deletes the snapshots that exceed a schedule's retention. Snapshots in use are retried next time. Interrupted
    /// deletions are also resumed, because their files no longer count toward the budget and would go unnoticed.
    pub(super) async fn apply_retention(&self, id: &ScheduleId) -> Result<(), CoreError> {
        if let Some(schedule) = self.store.schedule(id).await?
            && self.unattended_delay(Work::Retention, Some(&schedule.cluster)).await?.is_none()
        {
            let interrupted = self.store.partly_deleted_snapshots(id).await?;
            self.delete_unattended(&self.deletable_snapshots(&schedule, false).await?, EXPIRED_DETAIL).await;
            self.delete_unattended(&interrupted, EXPIRED_DETAIL).await;
        }
        Ok(())
    }

    /// Frees space for a schedule's next snapshot by deleting expired snapshots. If its storage still uses more than
    /// `max_used`, also deletes snapshots that would expire after the next snapshot, but only if that frees enough.
    pub(super) async fn free_space_for(&self, id: &ScheduleId, max_used: u64) -> Result<(), CoreError> {
        let Some(schedule) = self.store.schedule(id).await? else { return Ok(()) };
        if self.unattended_delay(Work::FreeSpace, Some(&schedule.cluster)).await?.is_some() {
            return Ok(());
        }

        self.delete_unattended(&self.deletable_snapshots(&schedule, false).await?, EXPIRED_DETAIL).await;
        let shortfall = self.used_above(&schedule.settings.vault, max_used).await?;
        let mut expiring = self.deletable_snapshots(&schedule, true).await?;
        expiring.retain(|row| row.vault == schedule.settings.vault);
        let mut freed = 0;
        let last_needed = expiring.iter().position(|row| {
            freed += row.bytes.0;
            freed >= shortfall
        });
        if let Some(last) = last_needed.filter(|_| shortfall > 0) {
            self.delete_unattended(&expiring[..=last], EXPIRED_DETAIL).await;
        }
        Ok(())
    }

    async fn deletable_snapshots(&self, schedule: &Schedule, including_next: bool) -> Result<Vec<Snapshot>, CoreError> {
        self.without_kept(&schedule.cluster, self.expired_snapshots(schedule, including_next).await?).await
    }

    /// Returns the good snapshots that exceed a schedule's retention, oldest first. With `including_next`, retention is
    /// evaluated as if the next snapshot existed. The newest snapshot is never returned, nor is the last
    /// one from before each loss.
    pub(super) async fn expired_snapshots(
        &self,
        schedule: &Schedule,
        including_next: bool,
    ) -> Result<Vec<Snapshot>, CoreError> {
        let intact_times = self.intact_times(&schedule.cluster).await;
        let (mut snapshots, now) = (self.store.good_snapshots_by_schedule(&schedule.id).await?, self.clock.now());
        let next = including_next.then(|| RetentionCandidate {
            id: SnapshotId::from_random(self.random()),
            at: now,
            protected: false,
        });
        let to_candidate =
            |row: &Snapshot| RetentionCandidate { id: row.id.clone(), at: row.at, protected: row.protected };
        let candidates: Vec<RetentionCandidate> = snapshots.iter().map(to_candidate).chain(next).collect();
        let expired = expired_snapshots(&schedule.settings.retention, &candidates, now);
        let keep: Vec<SnapshotId> = always_kept(&snapshots, &intact_times).iter().map(|row| row.id.clone()).collect();
        snapshots.retain(|row| expired.contains(&row.id) && !keep.contains(&row.id));
        snapshots.reverse();
        Ok(snapshots)
    }

    pub(super) async fn delete_unattended(&self, rows: &[Snapshot], detail: &str) {
        for row in rows {
            if self.is_left_to_bucket(row).await {
                continue;
            }
            let draft = AuditDraft::by_console("snapshot.delete", &row.name).detail(detail);
            // An interrupted deletion was already audited when it started.
            let draft = row.is_good().then_some(draft);
            if let Err(error) = self.delete_snapshot_and_files(row, draft).await {
                tracing::info!(
                    snapshot = row.name,
                    error = chain(&error),
                    "cannot delete an expired snapshot; will retry"
                );
            }
        }
    }
}

pub(crate) fn next_run(settings: &NewSchedule, now: Timestamp) -> Option<Timestamp> {
    calendar::next_occurrence(&settings.cron, &settings.time_zone, now).filter(|_| settings.enabled)
}

pub(crate) fn next_drill(settings: &NewSchedule, now: Timestamp) -> Option<Timestamp> {
    calendar::next_occurrence(&settings.drill_cron, &settings.time_zone, now).filter(|_| settings.enabled)
}

fn describe_schedule(settings: &NewSchedule) -> String {
    let state = if settings.enabled { "on" } else { "off" };
    let drills = settings.drill_host.as_ref().map_or_else(String::new, |host| format!(", drills on {host}"));
    format!("{} in {}, {state}, to {}{drills}", settings.cron, settings.time_zone, settings.vault)
}
