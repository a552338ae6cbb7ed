//! Restore drills. Each drill restores a snapshot into a temporary etcd, and only one drill runs at a time. A drill
//! that was interrupted by a console restart is started again.

mod on_hosts;
mod verify_content;

use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::backups::snapshots::{locked, next_drill};
use crate::backups::temporary_etcd::{DrillCancellation, TempEtcdFailure};
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::{ContentSummary, Drill, NewDrill, Snapshot};
use quorate_domain::ids::{DrillId, SnapshotId};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, ClusterVisibility, HostId, Problem};
use quorate_etcd::{ContentAtRevision, content};
use quorate_rules::unattended::Work;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const MAX_LISTED_DRILLS: u32 = 200;
const POLL_INTERVAL: Duration = Duration::from_secs(30);
const RESTARTED_MESSAGE: &str = "The console stopped during the drill; the drill was restarted";
const INTERRUPTED_MESSAGE: &str = "The console stopped during the drill; run the drill again";

struct DrillSpec {
    id: DrillId,
    snapshot: Snapshot,
    /// The ID and name of the host. `None` runs the drill on the console's machine.
    host: Option<(HostId, String)>,
    actor: String,
}

struct RestoredContent {
    content_at: ContentAtRevision,
    /// The time from fetching the snapshot until etcd responded.
    recovery_time: Duration,
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_drill_job(&self, jobs: &Jobs) {
        jobs.every("drill", POLL_INTERVAL, self, |service| async move { service.start_due_drills().await });
        jobs.every(
            "content_check",
            POLL_INTERVAL,
            self,
            |service| async move { service.queue_due_content_checks().await },
        );
    }

    /// Starts a restore drill on the console's machine or on a host. The result is stored in the drill's record.
    pub async fn start_drill(
        &self,
        permit: &Permit<act::TakeSnapshots>,
        id: &SnapshotId,
        request: &NewDrill,
    ) -> Result<Drill, CoreError> {
        let snapshot = self.load_good_snapshot(permit, id).await?;
        let id = DrillId::from_random(self.random());
        let host = match &request.host {
            None => None,
            Some(host) => {
                let host = self.authorize_drill_host(permit, snapshot.cluster.as_ref(), host, "host").await?;
                // Check the host now instead of when the drill runs, so that the user sees the error immediately.
                let checked = self.check_drill_host(&host.0, &id, snapshot.bytes.0).await;
                checked.map_err(|reason| Problem::field("host", reason))?;
                Some(host)
            }
        };
        let draft = AuditDraft::by(permit.actor(), "snapshot.drill", &snapshot.name);
        self.spawn_drill(DrillSpec { id, snapshot, host, actor: permit.actor().label() }, draft).await
    }

    /// Cancels a running drill. Only its record remains, and it has no effect on the snapshot's status.
    pub async fn cancel_drill(&self, permit: &Permit<act::TakeSnapshots>, id: &DrillId) -> Result<(), CoreError> {
        let missing = || CoreError::not_found("drill", id);
        let drill = self.store.drill(id).await?.ok_or_else(missing)?;
        permit.ensure_covers(drill.cluster.as_ref(), missing)?;
        let running = &self.temp_etcds.drills;
        if !locked(running).contains_key(id) {
            return Err(CoreError::conflict("This drill is no longer running"));
        }
        self.audit.record(AuditDraft::by(permit.actor(), "drill.cancel", &drill.snapshot_name)).await?;
        if let Some(cancel) = locked(running).get_mut(id) {
            cancel.cancelled_by = permit.actor().label();
            cancel.token.cancel();
        }
        Ok(())
    }

    /// Lists recent drills of one cluster or of all clusters, newest first.
    pub async fn drills(
        &self,
        permit: &Permit<act::ViewSnapshots>,
        cluster: Option<&ClusterId>,
    ) -> Result<Vec<Drill>, CoreError> {
        Ok(self.store.drills(cluster, &permit.actor().rights.visible_clusters(), MAX_LISTED_DRILLS).await?)
    }

    pub async fn get_drill(&self, permit: &Permit<act::ViewSnapshots>, id: &DrillId) -> Result<Drill, CoreError> {
        let missing = || CoreError::not_found("drill", id);
        let drill = self.store.drill(id).await?.ok_or_else(missing)?;
        permit.ensure_covers(drill.cluster.as_ref(), missing)?;
        Ok(drill)
    }

    /// Waits for the temporary etcd slot, then restores the snapshot and reads all its keys.
    async fn restore_and_read(&self, snapshot: &Snapshot) -> Result<RestoredContent, TempEtcdFailure> {
        let semaphore = self.temp_etcds.slot.clone();
        let _slot = semaphore.acquire_owned().await.map_err(|error| error.to_string())?;
        let started = Instant::now();
        let etcd = self.start_temp_etcd(snapshot, &|_| {}).await?;
        let recovery_time = started.elapsed();
        let read = content(etcd.client(), Some(etcd.revision())).await;
        // Remove this etcd before releasing the slot, because the next temporary etcd needs the disk space.
        if let Err(error) = etcd.stop().await {
            tracing::warn!(error = %error, "cannot remove a temporary etcd");
        }
        let content_at =
            read.map_err(|error| format!("the snapshot was restored, but its keys could not be read: {error}"))?;
        Ok(RestoredContent { content_at, recovery_time })
    }

    async fn spawn_drill(&self, spec: DrillSpec, draft: AuditDraft) -> Result<Drill, CoreError> {
        let DrillSpec { id, snapshot, host, actor } = spec;
        let now = self.now();
        let (host, host_name) = host.map_or((None, String::new()), |(id, name)| (Some(id), name));
        let drill = Drill {
            id,
            snapshot: snapshot.id.clone(),
            snapshot_name: snapshot.name.clone(),
            cluster: snapshot.owning_cluster().cloned(),
            at: now,
            ended_at: None,
            recovered_millis: None,
            content: None,
            problem: String::new(),
            actor,
            needs_cleanup: host.is_some(),
            host,
            host_name,
            cancelled: false,
        };
        let stop = self.stop.clone();
        let mut tx = self.store.begin().await?;
        tx.insert_drill(&drill).await?;
        let location = if drill.host_name.is_empty() { String::new() } else { format!(" on {}", drill.host_name) };
        draft.detail(&format!("{}{location}", snapshot.cluster_name)).write(&mut tx, now).await?;
        tx.commit().await?;
        let cancel = CancellationToken::new();
        let temp_etcds = &self.temp_etcds;
        locked(&temp_etcds.drills)
            .insert(drill.id.clone(), DrillCancellation { token: cancel.clone(), cancelled_by: String::new() });
        self.publish_drill(&drill).await;
        let (service, running) = (self.clone(), drill.clone());
        temp_etcds.tasks.spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.run_drill(running, &snapshot, &cancel).await {
                tracing::error!(error = chain(&error), "cannot record the result of a restore drill");
            }
        }));
        Ok(drill)
    }

    async fn run_drill(
        &self,
        mut drill: Drill,
        snapshot: &Snapshot,
        cancel: &CancellationToken,
    ) -> Result<(), CoreError> {
        let result = match drill.host.clone() {
            None => cancel.run_until_cancelled(self.restore_and_read(snapshot)).await,
            Some(host) => {
                let outcome = self.run_drill_on_host(snapshot, &drill, &host, cancel).await;
                drill.needs_cleanup = outcome.has_leftovers;
                outcome.result
            }
        };
        let cancelled = locked(&self.temp_etcds.drills).remove(&drill.id);
        match result {
            None => {
                drill.cancelled = true;
                drill.problem =
                    format!("Cancelled by {}", cancelled.map(|cancel| cancel.cancelled_by).unwrap_or_default());
            }
            Some(Err(failure)) => {
                if failure.rejected_by_etcd {
                    self.record_rejected_snapshot(snapshot, &failure.reason).await;
                }
                drill.problem = failure.reason;
            }
            Some(Ok(result)) => {
                let millis = u64::try_from(result.recovery_time.as_millis()).unwrap_or(u64::MAX);
                drill.recovered_millis = Some(JsonU64(millis));
                drill.problem = self
                    .compare_restored_content(snapshot, &result.content_at)
                    .await
                    .unwrap_or_else(|error| chain(&error));
                drill.content = Some(result.content_at.content);
            }
        }
        self.end_drill(&drill).await
    }

    async fn end_drill(&self, drill: &Drill) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.finish_drill(drill, self.now()).await?;
        tx.commit().await?;
        self.publish_drill(drill).await;
        Ok(())
    }

    /// Notifies open pages that the backup status has changed. Errors are ignored, because the snapshot may have been
    /// deleted.
    async fn publish_drill(&self, drill: &Drill) {
        let _ = self.publish_snapshot(&drill.snapshot).await;
    }

    /// Compares the restored content with the recorded content. Returns the difference, or an empty string if they
    /// match.
    async fn compare_restored_content(
        &self,
        snapshot: &Snapshot,
        restored: &ContentAtRevision,
    ) -> Result<String, CoreError> {
        // Reload the snapshot: its first content check may have finished after the drill started.
        let Some(row) = self.store.snapshot(&snapshot.id).await? else { return Ok(String::new()) };
        let mismatch =
            row.content.as_ref().map(|expected| content_difference(expected, &restored.content)).unwrap_or_default();
        // Store the restored key count and checksum if no earlier content check has succeeded.
        let is_first_success = row.content.is_none() || row.rejected_by_etcd;
        if is_first_success
            && mismatch.is_empty()
            && let Err(error) = self.record_content(snapshot, Ok(restored)).await
        {
            tracing::warn!(snapshot = snapshot.name, error = chain(&error), "cannot record the content of a snapshot");
        }
        Ok(mismatch)
    }

    /// Ends the drills that a console stop interrupted and restarts them, because an interruption does not indicate a
    /// bad snapshot. A drill is not restarted twice, since the drill itself may be crashing the console. Nothing is
    /// restarted if the database was restored from a console backup.
    pub(crate) async fn recover_interrupted_drills(&self, is_restored_database: bool) -> Result<(), CoreError> {
        for mut drill in self.store.running_drills().await? {
            let restart = if is_restored_database { None } else { self.spec_for_restart(&drill).await? };
            (drill.cancelled, drill.problem) =
                (true, if restart.is_some() { RESTARTED_MESSAGE } else { INTERRUPTED_MESSAGE }.to_owned());
            if restart.is_some() {
                let mut tx = self.store.begin().await?;
                tx.mark_drill_restarted(&drill.id).await?;
                tx.commit().await?;
            }
            self.end_drill(&drill).await?;
            if let Some(spec) = restart {
                let draft = AuditDraft::by_console("snapshot.drill", &drill.snapshot_name);
                self.spawn_drill(spec, draft).await?;
            }
        }
        Ok(())
    }

    /// Returns the specification for restarting an interrupted drill. Returns `None` if its snapshot or host is gone,
    /// or if the drill was itself a restart.
    async fn spec_for_restart(&self, drill: &Drill) -> Result<Option<DrillSpec>, CoreError> {
        let drills =
            self.store.drills(drill.cluster.as_ref(), &ClusterVisibility::default(), MAX_LISTED_DRILLS).await?;
        let previous = drills.iter().find(|other| other.snapshot == drill.snapshot && other.id != drill.id);
        let snapshot = self.store.snapshot(&drill.snapshot).await?.filter(|row| row.unreadable_reason().is_none());
        let host = drill.host.clone().map(|id| (id, drill.host_name.clone()));
        let host_is_gone = host.is_none() && !drill.host_name.is_empty();
        let Some(snapshot) = snapshot else { return Ok(None) };
        let restarted_before = match previous {
            Some(previous) => self.store.drill_was_restarted(&previous.id).await?,
            None => false,
        };
        if host_is_gone || restarted_before {
            return Ok(None);
        }
        let (id, actor) = (DrillId::from_random(self.random()), drill.actor.clone());
        Ok(Some(DrillSpec { id, snapshot, host, actor }))
    }

    async fn start_due_drills(&self) -> Result<(), CoreError> {
        let now = self.now();
        for schedule in self.store.schedules().await? {
            if !schedule.settings.enabled || schedule.next_drill_at.is_none_or(|due| now < due) {
                continue;
            }
            // The drill stays due while it waits.
            if self.unattended_delay(Work::ChangeHost, Some(&schedule.cluster)).await?.is_some() {
                continue;
            }
            // Without a snapshot, the drill stays due and eventually raises an overdue alarm. Uploaded snapshots do not
            // count.
            let newest = self.store.newest_backups(Some(&schedule.cluster), &[]).await?.pop();
            let Some(snapshot) = newest else { continue };
            // Skip snapshots that the console cannot decrypt. The schedule shows that its drills are off.
            let skip = schedule.drills_disabled || snapshot.locked;
            let host = match &schedule.settings.drill_host {
                _ if skip => None,
                None => None,
                // The drill stays due while an operation runs on the host. The host cannot be removed while a schedule
                // refers to it.
                Some(host) => match self.store.host(host).await?.filter(|host| host.operation.is_none()) {
                    Some(host) => Some((host.id, host.name)),
                    None => continue,
                },
            };
            let mut tx = self.store.begin().await?;
            tx.set_next_drill(&schedule.id, next_drill(&schedule.settings, now)).await?;
            tx.commit().await?;
            if skip {
                continue;
            }
            let draft = AuditDraft::by_console("snapshot.drill", &snapshot.name);
            let (id, actor) = (DrillId::from_random(self.random()), CONSOLE_ACTOR.to_owned());
            self.spawn_drill(DrillSpec { id, snapshot, host, actor }, draft).await?;
        }
        Ok(())
    }
}

/// Describes how the restored content differs from the expected content. Returns an empty string if they match.
fn content_difference(expected: &ContentSummary, actual: &ContentSummary) -> String {
    if expected == actual {
        return String::new();
    }
    if expected.keys != actual.keys {
        let actual = pluralize(actual.keys.0, "key");
        return format!("The restored snapshot has {actual}, but had {} when it was taken", expected.keys);
    }
    format!(
        "The restored values or revisions differ from those in the original snapshot: the checksum is {}, \
         expected {}",
        actual.digest, expected.digest
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_content_comparison_reports_key_count_and_checksum_mismatches() {
        let content = |keys, digest: &str| ContentSummary { keys: JsonU64(keys), digest: digest.into() };
        assert_eq!(content_difference(&content(2, "a"), &content(2, "a")), "");
        assert!(content_difference(&content(2, "a"), &content(1, "b")).contains("1 key, but had 2"));
        assert!(content_difference(&content(2, "a"), &content(2, "b")).contains("checksum is b, expected a"));
    }
}
