//! Verifies the content of a new snapshot in a temporary etcd; restores and drills compare against the result. Failures
//! are retried with backoff, unless etcd rejects the snapshot.

use crate::backups::Backups;
use crate::backups::snapshots::locked;
use crate::backups::storage::storage_error_to_problem;
use crate::backups::temporary_etcd::TempEtcdFailure;
use crate::error::{CoreError, chain};
use crate::retry_delays::RetryDelays;
use quorate_backup_storage::{VaultError, names};
use quorate_disk::DiskSpace;
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotOrigin};
use quorate_domain::ids::SnapshotId;
use quorate_domain::operations::OperationState;
use quorate_etcd::ContentAtRevision;
use quorate_temp_etcd::ScratchDir;
use std::time::Duration;
use tokio::time::Instant;

const MAX_RETRY_DELAY: Duration = Duration::from_secs(24 * 3600);
/// The delays are long because the usual causes, such as a failed download, need an operator.
const RETRY_DELAYS: RetryDelays = RetryDelays::new(Duration::from_secs(600), MAX_RETRY_DELAY);

fn retry_delay(attempts: u32) -> Duration {
    RETRY_DELAYS.nth(attempts.saturating_sub(1))
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn queue_content_check(&self, id: &SnapshotId) {
        if !self.is_running() {
            return;
        }
        if !locked(&self.temp_etcds.queued_checks).insert(id.clone()) {
            return;
        }
        let (service, id, stop) = (self.clone(), id.clone(), self.stop.clone());
        self.temp_etcds.tasks.spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.check_content(&id).await {
                tracing::warn!(snapshot = %id, error = chain(&error), "cannot record the content of a snapshot");
            }
            locked(&service.temp_etcds.queued_checks).remove(&id);
        }));
    }

    /// Queues all snapshots with unverified content, newest first. These include checks that a console stop
    /// interrupted, snapshots that can now be decrypted, and failed checks whose retry delay has passed.
    pub(crate) async fn queue_due_content_checks(&self) -> Result<(), CoreError> {
        let unverified = self.store.unverified_snapshots().await?;
        let due: Vec<SnapshotId> = {
            let (now, mut retries) = (Instant::now(), locked(&self.temp_etcds.retries));
            retries.retain(|id, _| unverified.iter().any(|row| row.id == *id));
            let due = |row: &&Snapshot| {
                retries.get(&row.id).is_none_or(|(_, at)| *at <= now && self.has_space_to_verify(row))
            };
            unverified.iter().filter(due).map(|row| row.id.clone()).collect()
        };
        due.iter().for_each(|id| self.queue_content_check(id));
        Ok(())
    }

    fn has_space_to_verify(&self, snapshot: &Snapshot) -> bool {
        // The scratch directory can be a separate mount, and exists only after the first attempt.
        let space = DiskSpace::of(&self.temp_etcd_dir()).or_else(|_| DiskSpace::of(&self.config.data_dir));
        space.is_ok_and(|space| space.fits(ScratchDir::space_for_restore(snapshot.bytes.0)))
    }

    async fn check_content(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        // The snapshot cannot be read, for example without an age identity. Its record already shows the reason.
        if snapshot.unreadable_reason().is_some() {
            return Ok(());
        }
        // Defer the check while the operation that took the snapshot is running: a restore needs this machine's disk
        // and CPU while its cluster is down. The periodic job checks the snapshot later.
        if let SnapshotOrigin::Operation { operation } = &snapshot.origin
            && self.store.operation_state(operation).await? == Some(OperationState::Running)
        {
            return Ok(());
        }
        let had_space = self.has_space_to_verify(&snapshot);
        let result = self.restore_and_read(&snapshot).await;
        if result.is_err() {
            let mut retries = locked(&self.temp_etcds.retries);
            let attempts = retries.get(id).map_or(1, |(attempts, _)| attempts + 1);
            // A check that cannot fit waits for free space instead.
            let delay = if had_space { retry_delay(attempts) } else { Duration::ZERO };
            retries.insert(id.clone(), (attempts, Instant::now() + delay));
        }
        self.record_content(&snapshot, result.as_ref().map(|result| &result.content_at)).await?;
        // Apply retention again, because it keeps an older snapshot until this snapshot is verified.
        self.apply_schedule_retention(&snapshot).await;
        if result.is_err() {
            // The check may have failed before it fetched the snapshot. An analysis needs no etcd, and half the space.
            self.analyze_unattended(id).await;
        }
        Ok(())
    }

    pub(super) async fn record_rejected_snapshot(&self, snapshot: &Snapshot, reason: &str) {
        let failure = TempEtcdFailure { reason: reason.to_owned(), rejected_by_etcd: true };
        if let Err(error) = self.record_content(snapshot, Err(&failure)).await {
            tracing::warn!(
                snapshot = snapshot.name,
                error = chain(&error),
                "cannot record that etcd rejected a snapshot"
            );
        }
    }

    pub(super) async fn record_content(
        &self,
        snapshot: &Snapshot,
        result: Result<&ContentAtRevision, &TempEtcdFailure>,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let mut changed_holds = Vec::new();
        match result {
            Ok(at) => {
                tx.set_snapshot_content(&snapshot.id, Some(at.revision), Some(&at.content), "").await?;
                changed_holds = self.record_folders(&mut tx, snapshot, &at.folders).await?;
            }
            Err(TempEtcdFailure { reason, rejected_by_etcd: true, .. }) => {
                tx.mark_snapshot_rejected_by_etcd(&snapshot.id, &format!("The snapshot cannot be restored: {reason}"))
                    .await?;
            }
            Err(TempEtcdFailure { reason, .. }) => {
                let problem = format!("The snapshot's content could not be verified: {reason}");
                tx.set_snapshot_content(&snapshot.id, None, None, &problem).await?;
            }
        }
        tx.commit().await?;

        for id in &changed_holds {
            // A user may have deleted the snapshot meanwhile.
            let _ = self.publish_snapshot(id).await;
        }
        self.publish_and_rewrite_manifest(&snapshot.id).await
    }

    pub(crate) async fn publish_and_rewrite_manifest(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let snapshot = self.publish_snapshot(id).await?;
        if snapshot.discovered {
            return Ok(());
        }
        let storage = self.open_storage(&self.vault_row(&snapshot.vault).await?).await?;
        let name = names::manifest(&snapshot.name);
        let existing: Option<Manifest> = match storage.get_json(&name).await {
            Err(VaultError::Archived { .. }) => None,
            read => read.map_err(storage_error_to_problem)?,
        };
        // A missing manifest can mean that the backup storage is not mounted. Writing a new manifest would make the
        // empty location look like the backup storage.
        let Some(Manifest { configurations, .. }) = existing else { return Ok(()) };
        let manifest = Manifest { snapshot, configurations };
        storage.put_json(&name, &manifest).await.map_err(storage_error_to_problem)?;
        if self.store.snapshot(&manifest.snapshot.id).await?.is_none() {
            // The snapshot was deleted concurrently, so delete the manifest that was just rewritten.
            storage.delete_if_permitted(&name).await.map_err(storage_error_to_problem)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_doubles_up_to_the_maximum() {
        assert_eq!([1, 2, 3].map(|attempts| retry_delay(attempts).as_secs() / 60), [10, 20, 40]);
        assert_eq!((retry_delay(9), retry_delay(u32::MAX)), (MAX_RETRY_DELAY, MAX_RETRY_DELAY));
    }
}
