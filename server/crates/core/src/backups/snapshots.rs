//! Lists, protects and deletes snapshots. A snapshot is good only when all its files are in backup storage. It is not
//! deleted while it is being read or an operation needs it.

mod analysis;
mod bucket_rules;
mod budget;
mod bundle;
pub(crate) mod calendar;
mod catalog;
mod conversion;
mod fenced;
mod files;
mod health;
mod hung_storage;
mod member;
mod ownership;
mod readers;
mod readiness;
mod reread;
mod retention_holds;
mod reverify;
mod revision_samples;
mod safety;
mod schedules;
mod space;
mod space_results;
mod startup_cleanup;
mod storage_marker;
mod stream;
mod superseded;
mod take;
mod unattached_logs;
mod upload;

pub(crate) use budget::check_budget;
pub use files::{Download, DownloadRange};
pub(crate) use member::candidates;
pub(crate) use readers::SnapshotReadGuard;
pub(crate) use readiness::BackupReadiness;
pub(crate) use schedules::{next_drill, next_run};
pub(crate) use space::free_bytes;
pub(crate) use superseded::running_version;
pub use upload::NewUpload;

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use crate::permit::{ActionMarker, Permit, act};
use quorate_domain::backups::snapshots::{BackupHealth, Snapshot, SnapshotState, VaultLocation};
use quorate_domain::live::LiveMessage;
use quorate_domain::{ClusterId, OperationId, Problem, ProblemKind, ScheduleId, SnapshotId, Timestamp, VaultId};
use quorate_store::{SnapshotFilter, StoreError};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const MAX_PAGE_SIZE: u32 = 200;
const DELETING_MESSAGE: &str = "Deletion in progress; if this status persists, delete the snapshot again";

#[derive(Default)]
pub(crate) struct SnapshotTracker {
    /// The cancellation tokens of snapshots and uploads in progress.
    running: Mutex<BTreeMap<SnapshotId, CancellationToken>>,
    readers: readers::SnapshotLocks,
    analyses: analysis::Analyses,
    storage_checks: Mutex<BTreeMap<VaultId, catalog::SharedCheckTimes>>,
    /// Whether a cluster had the keys of a snapshot with its etcd cluster ID; `None` if etcd could not tell.
    key_comparisons: Mutex<BTreeMap<(ClusterId, SnapshotId), Option<bool>>>,
    /// When a plan gave up reading the users of a snapshot.
    pub(super) user_read_timeouts: Mutex<BTreeMap<SnapshotId, tokio::time::Instant>>,
    saving_fenced: tokio::sync::Mutex<()>,
    converting: tokio::sync::Mutex<()>,
    /// Failed snapshots that are being verified again.
    verifying: Mutex<BTreeSet<SnapshotId>>,
    /// Backup storage locations that accept no writes, because their startup cleanup has not finished or their disk
    /// hangs.
    suspended_vaults: Mutex<BTreeSet<VaultId>>,
    /// Scheduled runs that are waiting for an available member: the due time and the time of the first attempt.
    runs_awaiting_member: Mutex<BTreeMap<ScheduleId, (Timestamp, Timestamp)>>,
    /// Downloads that were audited, by client and snapshot. Later range requests count as the same download.
    audited_downloads: Mutex<BTreeMap<(String, SnapshotId), Timestamp>>,
    /// Incremented whenever a snapshot leaves the state `Taking`. Operations that need a snapshot wait for changes.
    ended: watch::Sender<u64>,
}

impl SnapshotTracker {
    /// Wakes the tasks that wait for a snapshot to finish. Call this after updating the snapshot's record, because
    /// those tasks read the record.
    fn notify_snapshot_ended(&self) {
        self.ended.send_modify(|ended| *ended = ended.wrapping_add(1));
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Lists the visible snapshots that match `filter`, newest first.
    pub async fn snapshots(
        &self,
        permit: &Permit<act::ViewSnapshots>,
        filter: &SnapshotFilter,
        limit: u32,
    ) -> Result<Vec<Snapshot>, CoreError> {
        let filter = SnapshotFilter { visibility: permit.actor().rights.visible_clusters(), ..filter.clone() };
        let mut shown = Vec::new();
        for row in self.store.snapshots(&filter, limit.clamp(1, MAX_PAGE_SIZE)).await? {
            shown.push(self.shown_to(permit.actor(), row).await?);
        }
        Ok(shown)
    }

    pub async fn snapshot(&self, permit: &Permit<act::ViewSnapshots>, id: &SnapshotId) -> Result<Snapshot, CoreError> {
        self.shown_to(permit.actor(), self.load_permitted_snapshot(permit, id).await?).await
    }

    pub async fn backup_health(&self, permit: &Permit<act::ViewSnapshots>) -> Result<BackupHealth, CoreError> {
        let cluster = permit.cluster()?;
        if self.store.cluster(cluster).await?.is_none() {
            return Err(CoreError::not_found("cluster", cluster));
        }
        Ok(BackupHealth::new(&self.backup_facts(cluster).await?, next_run, self.now()))
    }

    pub async fn backup_healths(
        &self,
        permit: &Permit<act::ViewSnapshots>,
    ) -> Result<Vec<(ClusterId, BackupHealth)>, CoreError> {
        let mut healths = self.all_backup_healths().await?;
        healths.retain(|(cluster, _)| permit.actor().rights.can_see(cluster));
        Ok(healths)
    }

    /// Sets whether a snapshot is protected from retention and deletion.
    pub async fn protect_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
        protected: bool,
    ) -> Result<Snapshot, CoreError> {
        let row = self.load_permitted_snapshot(permit, id).await?;
        let action = if protected { "snapshot.protect" } else { "snapshot.unprotect" };
        let mut tx = self.store.begin().await?;
        tx.protect_snapshot(id, protected).await?;
        AuditDraft::by(permit.actor(), action, &row.name).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.shown_to(permit.actor(), self.publish_snapshot(id).await?).await
    }

    /// Deletes a snapshot and its related files. With `record_only`, deletes only the record and leaves any files,
    /// which is meant for a backup storage location that is permanently lost.
    ///
    /// Returns `Conflict` if the snapshot is protected, in progress, being read from S3 or needed by an unfinished
    /// operation, or if its backup storage is missing. A CA key goes with the snapshot only if `accepts_ca_loss`.
    pub async fn delete_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
        record_only: bool,
        accepts_ca_loss: bool,
    ) -> Result<(), CoreError> {
        let row = self.load_permitted_snapshot(permit, id).await?;
        if !accepts_ca_loss && self.store.is_last_snapshot_with_ca_key(id).await? {
            let title = format!("Only this snapshot keeps the CA key of the removed cluster {}", row.cluster_name);
            let advice = "Without the key, the console could never renew that cluster's certificates. To delete both, \
                accept the loss (accept=ca_key)";
            let problem = Problem { kind: ProblemKind::Conflict, title, ..Problem::field("accept", advice) };
            return Err(problem.with_detail(format!("{advice}.")).into());
        }
        let draft = AuditDraft::by(permit.actor(), "snapshot.delete", &row.name);
        if !record_only {
            return self.delete_snapshot_and_files(&row, Some(draft)).await;
        }
        let _guard = self.lock_for_deletion(&row, false)?;
        self.mark_deleting(&row, Some(draft.detail("removed from the console; any files remain in backup storage")))
            .await?;
        self.delete_snapshot_row(&row.id).await
    }

    /// Deletes a snapshot's files and record. The record is marked first, so a crash never leaves a good snapshot
    /// without its file. Without a `draft`, this resumes an interrupted deletion that is already in the audit log.
    pub(crate) async fn delete_snapshot_and_files(
        &self,
        row: &Snapshot,
        draft: Option<AuditDraft>,
    ) -> Result<(), CoreError> {
        let vault = self.vault_row(&row.vault).await?;
        let storage = self.open_storage(&vault).await?;
        // If the backup storage is not mounted, nothing would be deleted, and the files would later reappear without a
        // record.
        self.require_snapshot_storage(row, &vault.vault, &storage).await?;
        // An open local file stays readable after it is unlinked, so readers need not block the deletion.
        let is_local = matches!(vault.vault.location, VaultLocation::Local { .. });
        // Register the deletion before checking the record. Readers also register first, so a concurrent read and
        // deletion always detect the conflict.
        let _guard = self.lock_for_deletion(row, is_local)?;
        self.mark_deleting(row, draft).await?;
        match budget::delete_snapshot_files_if_owned(&storage, &row.id, &row.name).await {
            Ok(budget::Deletion::Denied(error)) if row.is_good() => {
                self.cancel_deletion(row, &error).await?;
                Err(storage_error_to_problem(error))
            }
            Ok(_) => self.delete_snapshot_row(&row.id).await,
            Err(error) => {
                self.set_vault_problem(&row.vault, &error.to_string()).await?;
                Err(storage_error_to_problem(error))
            }
        }
    }

    /// Marks the snapshot as being deleted, so it no longer counts as good.
    async fn mark_deleting(&self, row: &Snapshot, draft: Option<AuditDraft>) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if let Some(operation) = tx.unfinished_operation_referencing(row.id.as_str()).await? {
            return Err(CoreError::conflict(format!(
                "Operation {operation} needs {}; wait for it to finish",
                row.name
            )));
        }
        let deleting = tx.is_deleting_snapshot(&row.id).await?;
        match tx.snapshot(&row.id).await? {
            None => return Err(CoreError::not_found("snapshot", &row.id)),
            Some(current) if current.protected => {
                return Err(CoreError::conflict(format!("{} is protected; remove the protection first", row.name)));
            }
            Some(current) if current.state == SnapshotState::Taking => {
                return Err(CoreError::conflict(format!("{} is still in progress; cancel it first", row.name)));
            }
            Some(_) if draft.is_none() && !deleting => {
                return Err(CoreError::conflict(format!(
                    "{} was verified again after its deletion was interrupted",
                    row.name
                )));
            }
            Some(_) => {}
        }
        tx.start_deleting_snapshot(&row.id, DELETING_MESSAGE).await?;
        if let Some(draft) = draft {
            draft.write(&mut tx, self.clock.now()).await?;
        }
        tx.commit().await?;
        Ok(())
    }

    async fn delete_snapshot_row(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.delete_snapshot(id).await?;
        tx.commit().await?;
        self.publish(LiveMessage::SnapshotGone { snapshot: id.clone() });
        Ok(())
    }

    /// The directory for decrypted snapshots that are being transferred to a host. The code that creates a file must
    /// remove it.
    pub(crate) fn scratch_dir(&self) -> PathBuf {
        self.config.data_dir.join("scratch")
    }

    /// Removes the scratch files of a finished operation. An operation that was finished manually never ran its own
    /// cleanup step.
    pub(crate) async fn remove_scratch_files(&self, operation: &OperationId) -> io::Result<()> {
        let mut entries = match tokio::fs::read_dir(self.scratch_dir()).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let prefix = format!("{operation}-");
        while let Some(entry) = entries.next_entry().await? {
            if entry.file_name().as_encoded_bytes().starts_with(prefix.as_bytes()) {
                tokio::fs::remove_file(entry.path()).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn snapshot_row(&self, id: &SnapshotId) -> Result<Snapshot, CoreError> {
        self.store.snapshot(id).await?.ok_or_else(|| CoreError::not_found("snapshot", id))
    }

    /// Loads a snapshot. Returns `NotFound` if the permit does not cover it.
    pub(crate) async fn load_permitted_snapshot<A: ActionMarker>(
        &self,
        permit: &Permit<A>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        let row = self.snapshot_row(id).await?;
        permit.ensure_covers(row.owning_cluster(), || CoreError::not_found("snapshot", id))?;
        Ok(row)
    }

    pub(crate) async fn publish_snapshot(&self, id: &SnapshotId) -> Result<Snapshot, CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        Ok(snapshot)
    }
}

fn ignore_not_found(result: Result<(), StoreError>) -> Result<(), CoreError> {
    match result {
        Ok(()) | Err(StoreError::NotFound { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
