//! Verifies a failed snapshot again. It becomes good only if the entire file matches the checksum in its manifest or
//! its record.

use super::{budget, locked};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::storage::storage_error_to_problem;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_backup_storage::{Vault as Storage, VaultError, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::live::LiveMessage;
use quorate_domain::{Problem, ProblemKind, SnapshotId};

const VERIFYING_MESSAGE: &str = "Verification in progress; if this status persists, verify the snapshot again";

struct VerificationGuard(Backups, SnapshotId);

impl Drop for VerificationGuard {
    fn drop(&mut self) {
        locked(&self.0.snapshots.verifying).remove(&self.1);
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Starts verifying a failed snapshot in the background; it becomes good again if it is intact. Returns the
    /// in-progress record. The result is published to open pages.
    pub async fn check_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        let row = self.load_permitted_snapshot(permit, id).await?;
        if row.state != SnapshotState::Failed {
            return Err(CoreError::conflict(format!(
                "{} has not failed; only failed snapshots can be verified again",
                row.name
            )));
        }
        let vault = self.vault_row(&row.vault).await?;
        let storage = self.open_storage(&vault).await?;
        if row.encrypted && !storage.can_decrypt() {
            let problem = Problem::new(ProblemKind::Conflict, format!("Cannot decrypt {}", row.name));
            return Err(problem
                .with_detail(
                    "Add the age identity to the backup storage first. The checksum covers the decrypted content.",
                )
                .into());
        }
        self.require_snapshot_storage(&row, &vault.vault, &storage).await?;
        if !locked(&self.snapshots.verifying).insert(id.clone()) {
            return Err(CoreError::conflict(format!("{} is already being verified", row.name)));
        }
        let guard = VerificationGuard(self.clone(), id.clone());
        let read_guard = self.lock_for_reading(id)?;
        let mut tx = self.store.begin().await?;
        tx.mark_snapshot_failed(id, VERIFYING_MESSAGE).await?;
        AuditDraft::by(permit.actor(), "snapshot.check", &row.name).write(&mut tx, self.clock.now()).await?;
        // Read and publish the record before the task starts, so that the task's result cannot be published first.
        let in_progress = tx.snapshot(id).await?.ok_or_else(|| CoreError::not_found("snapshot", id))?;
        tx.commit().await?;
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(in_progress.clone()) });
        let (service, stop) = (self.clone(), self.stop.clone());
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            let _read_guard = read_guard;
            if let Err(error) = service.run_verification(&row, &storage, guard).await {
                tracing::warn!(
                    snapshot = row.name,
                    error = chain(&error),
                    "cannot record the result of a snapshot verification"
                );
            }
        }));
        Ok(in_progress)
    }

    async fn run_verification(
        &self,
        row: &Snapshot,
        storage: &Storage,
        guard: VerificationGuard,
    ) -> Result<(), CoreError> {
        let result = verify_file(row, storage).await;
        let mut tx = self.store.begin().await?;
        // A normal deletion waits for the verification, but a record-only deletion does not.
        if tx.snapshot(&row.id).await?.is_none() {
            return Ok(());
        }
        match &result {
            Ok(good) => {
                tx.mark_snapshot_good_again(good).await?;
                // For an upload that never completed, only the manifest records its cluster.
                if let (
                    SnapshotOrigin::Upload | SnapshotOrigin::PointInTime { .. } | SnapshotOrigin::Fenced { .. },
                    Some(cluster),
                ) = (&good.origin, good.cluster.as_ref().filter(|_| !row.discovered))
                {
                    super::ignore_not_found(tx.assign_snapshot_to_cluster(&good.id, cluster).await)?;
                }
            }
            Err(error) => tx.mark_snapshot_failed(&row.id, &error.to_string()).await?,
        }
        // Release the guard before the commit, so that a caller who sees the result can start another check.
        drop(guard);
        tx.commit().await?;
        let updated = self.publish_snapshot(&row.id).await?;
        if result.is_ok() && !row.discovered {
            self.rewrite_manifest(&updated, storage).await?;
            if updated.content.is_none() {
                self.queue_content_check(&updated.id);
            }
        }
        Ok(())
    }

    async fn rewrite_manifest(&self, snapshot: &Snapshot, storage: &Storage) -> Result<(), CoreError> {
        let existing = budget::read_manifest_if_owned(storage, &snapshot.id, &snapshot.name)
            .await
            .map_err(storage_error_to_problem)?;
        let configurations = existing.and_then(|manifest| manifest.configurations);
        let manifest = Manifest { snapshot: snapshot.clone(), configurations };
        storage.put_json(&names::manifest(&snapshot.name), &manifest).await.map_err(storage_error_to_problem)
    }
}

async fn verify_file(row: &Snapshot, storage: &Storage) -> Result<Snapshot, VaultError> {
    let manifest = budget::read_manifest_if_owned(storage, &row.id, &row.name).await?.map(|manifest| manifest.snapshot);
    let expected = manifest.filter(Snapshot::is_good).or_else(|| (!row.sha256.is_empty()).then(|| row.clone()));
    let Some(expected) = expected else {
        let detail =
            "the manifest is missing, so the expected checksum is unknown; delete the snapshot and take a new one"
                .to_owned();
        return Err(VaultError::Corrupt { name: row.name.clone(), reason: detail });
    };
    let file_summary = storage.verify(&row.name, &expected.sha256).await?;
    let bytes = JsonU64(file_summary.bytes);
    let alarms = file_summary.alarms.or_else(|| expected.alarms.clone());
    Ok(Snapshot { id: row.id.clone(), state: SnapshotState::Good, bytes, expected: bytes, alarms, ..expected })
}
