//! Lists, protects and deletes snapshots. A snapshot is good only when all its files are in backup storage. It is not
//! deleted while it is being read or an operation needs it.

mod bundle;
pub(crate) mod calendar;
mod check;
mod files;
mod hangs;
mod marks;
mod member;
mod presence;
mod readers;
mod room;
mod schedules;
mod standing;
mod stream;
mod take;
mod tidy;
mod upload;

pub use files::{Download, Wanted};
pub(crate) use readers::Reading;
pub(crate) use schedules::{next_drill, next_run};
pub use upload::NewUpload;

use crate::{
    audit::AuditDraft,
    backups::{Backups, storage::vault_problem},
    error::CoreError,
    permit::{Act, Permit, act},
};
use quorate_domain::{
    ClusterId, OperationId, ScheduleId, SnapshotId, Timestamp, VaultId,
    live::LiveMessage,
    snapshots::{BackupHealth, Snapshot, SnapshotState, VaultPlace},
};
use quorate_store::{SnapshotFilter, StoreError};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The most snapshots a page carries.
const PAGE_MAX: u32 = 200;
/// What a row says between the decision to delete it and its end.
const BEING_DELETED: &str = "Deletion in progress; if this status persists, delete the snapshot again";

/// What a running console knows of snapshots that are being taken or read.
#[derive(Default)]
pub(crate) struct SnapshotParts {
    /// Who cancels one cancels its token.
    running: Mutex<BTreeMap<SnapshotId, CancellationToken>>,
    readers: readers::Readers,
    /// Failed ones that are being checked again.
    checked: Mutex<BTreeSet<SnapshotId>>,
    /// Vaults that were not looked through yet since the start, or hang since then: nobody writes there before they answer.
    untidied: Mutex<BTreeSet<VaultId>>,
    /// Runs of schedules that found nobody to ask: which, and since when they wait.
    waiting: Mutex<BTreeMap<ScheduleId, (Timestamp, Timestamp)>>,
    /// Downloads that are in the audit trail: a part that is asked for later belongs to one of them.
    told: Mutex<BTreeMap<(String, SnapshotId), Timestamp>>,
    /// Moves whenever a row is not being taken any more, whoever saw to that: operations wait for it.
    ended: watch::Sender<u64>,
}

impl SnapshotParts {
    /// Wakes who waits for one to end. After its row says so, because they look there.
    fn tell_end(&self) {
        self.ended.send_modify(|ended| *ended = ended.wrapping_add(1));
    }
}

pub(crate) fn locked<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Backups {
    /// Some snapshots, newest first; for those of one cluster, ask with it in `filter`.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn snapshots(
        &self,
        permit: &Permit<act::ViewSnapshots>,
        filter: &SnapshotFilter,
        limit: u32,
    ) -> Result<Vec<Snapshot>, CoreError> {
        let filter = SnapshotFilter { seen: permit.actor().rights.seen(), ..filter.clone() };
        Ok(self.store.snapshots(&filter, limit.clamp(1, PAGE_MAX)).await?)
    }

    /// One snapshot.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn snapshot(&self, permit: &Permit<act::ViewSnapshots>, id: &SnapshotId) -> Result<Snapshot, CoreError> {
        self.snapshot_for(permit, id).await
    }

    /// How the backups of the permit's cluster stand.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn backup_health(&self, permit: &Permit<act::ViewSnapshots>) -> Result<BackupHealth, CoreError> {
        let cluster = permit.cluster()?;
        if self.store.cluster(cluster).await?.is_none() {
            return Err(CoreError::not_found("cluster", cluster));
        }
        self.health_of(cluster).await
    }

    /// How the backups of all clusters stand.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn backup_healths(
        &self,
        permit: &Permit<act::ViewSnapshots>,
    ) -> Result<Vec<(ClusterId, BackupHealth)>, CoreError> {
        let mut all = self.all_backup_healths().await?;
        all.retain(|(cluster, _)| permit.actor().rights.sees(cluster));
        Ok(all)
    }

    async fn health_of(&self, cluster: &ClusterId) -> Result<BackupHealth, CoreError> {
        let store = &self.store;
        let schedules = store.schedules_of(cluster).await?;
        let good = store.newest_snapshot(cluster, Some(SnapshotState::Good)).await?;
        let newest = store.newest_snapshot(cluster, None).await?;
        let drilled = store.newest_drill(cluster, true).await?;
        let drill = store.newest_drill(cluster, false).await?;
        let now = self.clock.now();
        Ok(BackupHealth::of(&schedules, good.as_ref(), newest.as_ref(), drilled.as_ref(), drill.as_ref(), now))
    }

    /// Retention leaves it alone from now on, or not any more.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn protect_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
        protected: bool,
    ) -> Result<Snapshot, CoreError> {
        let row = self.snapshot_for(permit, id).await?;
        let action = if protected { "snapshot.protect" } else { "snapshot.unprotect" };
        let mut tx = self.store.begin().await?;
        tx.protect_snapshot(id, protected).await?;
        AuditDraft::by(permit.actor(), action, &row.name).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.tell_snapshot(id).await
    }

    /// Deletes a snapshot with everything that lies beside it. With `forget`, the console only forgets it: for one whose vault is gone for
    /// good; what may lie there stays.
    ///
    /// # Errors
    /// `Conflict` while it is protected, taken, read from a store, or needed by an unfinished operation, and when its vault is not
    /// there; `NotFound`.
    pub async fn delete_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
        forget: bool,
    ) -> Result<(), CoreError> {
        let row = self.snapshot_for(permit, id).await?;
        let draft = AuditDraft::by(permit.actor(), "snapshot.delete", &row.name);
        if !forget {
            return self.drop_snapshot(&row, Some(draft)).await;
        }
        let _leaving = self.leave(&row, false)?;
        self.give_up(&row, Some(draft.detail("removed from the console; any files remain in backup storage"))).await?;
        self.forget_row(&row.id).await
    }

    /// The row says that it is gone before the bytes are: a console that dies in between leaves no good one without bytes. Without a draft
    /// it goes on with a deletion that broke off, which is in the audit trail.
    pub(crate) async fn drop_snapshot(&self, row: &Snapshot, draft: Option<AuditDraft>) -> Result<(), CoreError> {
        let vault = self.vault_row(&row.vault).await?;
        let place = self.place(&vault).await?;
        // Where the vault is not there, nothing would be deleted, and the bytes would come back without a row.
        self.demand_vault_of(row, &vault.vault, &place).await?;
        // A local file that is open is read to its end although it has no name any more.
        let unlinks = matches!(vault.vault.place, VaultPlace::Local { .. });
        // First said, then looked: whoever reads looks the other way round.
        let _leaving = self.leave(row, unlinks)?;
        self.give_up(row, draft).await?;
        if let Err(error) = room::delete_own(&place, &row.id, &row.name).await {
            self.note_vault(&row.vault, &error.to_string()).await?;
            return Err(vault_problem(error));
        }
        self.forget_row(&row.id).await
    }

    /// From here on it is not good any more.
    async fn give_up(&self, row: &Snapshot, draft: Option<AuditDraft>) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if let Some(by) = tx.unfinished_operation_with(row.id.as_str()).await? {
            return Err(CoreError::conflict(format!("Operation {by} needs {}; wait for it to finish", row.name)));
        }
        let deleting = tx.is_deleting_snapshot(&row.id).await?;
        match tx.snapshot(&row.id).await? {
            None => return Err(CoreError::not_found("snapshot", &row.id)),
            Some(now) if now.protected => {
                return Err(CoreError::conflict(format!("{} is protected; remove the protection first", row.name)));
            }
            Some(now) if now.state == SnapshotState::Taking => {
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
        tx.start_deleting_snapshot(&row.id, BEING_DELETED).await?;
        if let Some(draft) = draft {
            draft.write(&mut tx, self.clock.now()).await?;
        }
        tx.commit().await?;
        Ok(())
    }

    async fn forget_row(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.delete_snapshot(id).await?;
        tx.commit().await?;
        self.publish(LiveMessage::SnapshotGone { snapshot: id.clone() });
        Ok(())
    }

    /// Where snapshots lie, decrypted, on their way to a host; whoever puts one there removes it.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.config.data_dir.join("scratch")
    }

    /// Removes what an operation that has ended left there: one that was handed over never came to its own removal.
    pub(crate) async fn clear_scratch_of(&self, operation: &OperationId) -> io::Result<()> {
        let mut left = match tokio::fs::read_dir(self.scratch()).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            left => left?,
        };
        let own = format!("{operation}-");
        while let Some(entry) = left.next_entry().await? {
            if entry.file_name().as_encoded_bytes().starts_with(own.as_bytes()) {
                tokio::fs::remove_file(entry.path()).await?;
            }
        }
        Ok(())
    }

    pub(crate) async fn snapshot_row(&self, id: &SnapshotId) -> Result<Snapshot, CoreError> {
        self.store.snapshot(id).await?.ok_or_else(|| CoreError::not_found("snapshot", id))
    }

    /// A snapshot that the permit reaches.
    pub(crate) async fn snapshot_for<A: Act>(
        &self,
        permit: &Permit<A>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        let row = self.snapshot_row(id).await?;
        permit.reaches(row.whose(), || CoreError::not_found("snapshot", id))?;
        Ok(row)
    }

    /// Shows tabs a snapshot as its row is now.
    pub(crate) async fn tell_snapshot(&self, id: &SnapshotId) -> Result<Snapshot, CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        Ok(snapshot)
    }
}

/// A change of a row that is not there (any more) is nothing to stop at.
fn unless_gone(result: Result<(), StoreError>) -> Result<(), CoreError> {
    match result {
        Ok(()) | Err(StoreError::NotFound { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
