//! Keeps the records correct when a bucket archives files, expires them, or denies their deletion.

use super::ignore_not_found;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::protection::forget_backed_up;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use futures::future::try_join_all;
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::VaultId;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::backups::console_backup::ConsoleBackup;
use quorate_domain::backups::snapshots::{ARCHIVED_ERROR, Snapshot, SnapshotState};
use quorate_domain::live::LiveMessage;
use quorate_store::SnapshotFilter;
use std::collections::HashMap;

/// Reads one byte. The storage class would not be enough: it stays the same while a restored copy is readable.
async fn is_archived(storage: &Storage, name: &str) -> Result<bool, CoreError> {
    match storage.size(name).await {
        Err(error) if error.is_transient() => Err(storage_error_to_problem(error)),
        result => Ok(matches!(result, Err(VaultError::Archived { .. }))),
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Whether retention must skip the snapshot, which then stays restorable until the bucket expires it.
    pub(crate) async fn is_left_to_bucket(&self, row: &Snapshot) -> bool {
        row.is_good() && self.store.vault_denies_deletion(&row.vault).await.unwrap_or_default()
    }

    /// Reverts the start of a deletion that the bucket has denied.
    pub(super) async fn cancel_deletion(&self, row: &Snapshot, error: &VaultError) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.record_denied_deletion(row).await?;
        let draft = AuditDraft::by_console("snapshot.delete", &row.name).outcome(AuditOutcome::Failed);
        draft.detail(&error.to_string()).write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.publish_snapshot(&row.id).await.map(drop)
    }

    pub(super) async fn set_archived(&self, row: &Snapshot, archived: bool) -> Result<(), CoreError> {
        if row.archived == archived {
            return Ok(());
        }

        let mut tx = self.store.begin().await?;
        tx.set_snapshot_archived(&row.id, archived).await?;
        let updated = tx.snapshot(&row.id).await?;
        tx.commit().await?;
        if let Some(snapshot) = updated {
            self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot) });
        }
        Ok(())
    }

    pub(super) async fn check_archived_snapshots(&self, vault: &VaultId, storage: &Storage) -> Result<(), CoreError> {
        let filter =
            SnapshotFilter { vault: Some(vault.clone()), state: Some(SnapshotState::Good), ..Default::default() };
        for batch in self.store.snapshots(&filter, u32::MAX).await?.chunks(storage.concurrency()) {
            let checks: Vec<_> = batch.iter().map(|row| is_archived(storage, &row.name)).collect();
            for (row, archived) in batch.iter().zip(try_join_all(checks).await?) {
                self.set_archived(row, archived).await?;
            }
        }
        Ok(())
    }

    /// Forgets the console backups that are not among `files`, and marks the archived ones. `backups` is sorted newest
    /// first. If the newest is affected, the console counts as not backed up, which causes a new backup.
    pub(super) async fn check_console_backups(
        &self,
        storage: &Storage,
        backups: Vec<ConsoleBackup>,
        files: &HashMap<String, u64>,
    ) -> Result<(), CoreError> {
        for (index, backup) in backups.into_iter().enumerate() {
            let exists = files.contains_key(&backup.name);
            let is_readable = exists && !is_archived(storage, &backup.name).await?;
            if exists && is_readable == backup.problem.is_empty() {
                continue;
            }

            let mut tx = self.store.begin().await?;
            if index == 0 && !is_readable {
                forget_backed_up(&mut tx, backup.vault.as_ref()).await?;
            }
            if exists {
                let problem = if is_readable { "" } else { ARCHIVED_ERROR }.to_owned();
                ignore_not_found(tx.finish_console_backup(&ConsoleBackup { problem, ..backup }).await)?;
            } else {
                ignore_not_found(tx.delete_console_backup(&backup.id).await)?;
            }
            tx.commit().await?;
            self.publish(LiveMessage::ConsoleBackups);
        }
        Ok(())
    }
}
