//! Encrypts the console's earlier snapshots in the data directory, once the user has saved the key.
//!
//! The order is: write the copy, decrypt and verify it, point the record to it, and delete the original. The record and
//! the files show how far an interrupted conversion got, because the original's manifest is deleted last.

use super::DELETING_MESSAGE;
use super::budget::read_manifest_if_owned;
use super::catalog::missing_file_problem;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::continuous::ScanListing;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use crate::jobs::Jobs;
use quorate_backup_storage::{ByteStream, ContentKind, Vault as Storage, VaultError, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotOrigin, Vault};
use quorate_domain::operations::OperationState;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(20);
/// A run starts no conversion after this time, so that a large backlog does not count as a stalled job.
const MAX_RUN_TIME: Duration = Duration::from_secs(600);

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_conversion_job(&self, jobs: &Jobs) {
        jobs.every("snapshot_encryption", INTERVAL, self, |service| async move {
            service.encrypt_earlier_snapshots().await
        });
    }

    /// Converts the snapshots that are not in use. A failure does not stop the others. A job calls this regularly.
    pub async fn encrypt_earlier_snapshots(&self) -> Result<(), CoreError> {
        let _turn = self.snapshots.converting.lock().await;
        let (started, mut result) = (Instant::now(), Ok(()));
        let rows = self.store.vaults().await?;
        let vaults: Vec<Vault> = rows.iter().map(|row| row.vault.clone()).collect();

        for row in &rows {
            if self.is_outside_data_directory(&row.vault.location) || !row.vault.has_saved_key(&vaults) {
                continue;
            }
            let storage = self.open_storage(row).await?;
            // The catalog reports storage that cannot be read.
            let Ok(ScanListing { files, .. }) = ScanListing::read(&storage).await else { continue };
            for snapshot in self.unconverted_snapshots(&row.vault, &storage, &files).await? {
                if started.elapsed() < MAX_RUN_TIME {
                    result = result.and(self.convert_snapshot(&storage, &snapshot, &files).await);
                }
            }
            result = result.and(self.encrypt_earlier_segments(&row.vault.id, &storage, started + MAX_RUN_TIME).await);
        }
        result
    }

    async fn unconverted_snapshots(
        &self,
        vault: &Vault,
        storage: &Storage,
        files: &HashMap<String, u64>,
    ) -> Result<Vec<Snapshot>, CoreError> {
        let mut pending = self.store.own_plain_snapshots(&vault.id).await?;
        // A restored console can have the record from before a conversion.
        pending.retain(|row| row.is_good() || (is_missing(row) && files.contains_key(&names::counterpart(&row.name))));

        let described = files.keys().filter_map(|name| names::described_by(name));
        let originals: Vec<&str> = described.filter(|name| !names::is_encrypted(name)).collect();
        for original in originals {
            let copy = names::counterpart(original);
            if files.contains_key(&names::manifest(&copy))
                && let Some(row) = self.store.snapshot_by_name(&vault.id, &copy).await?
                && row.problem != DELETING_MESSAGE
                && !row.discovered
                && read_manifest_if_owned(storage, &row.id, original).await.map_err(storage_error_to_problem)?.is_some()
            {
                pending.push(row);
            }
        }
        Ok(pending)
    }

    async fn convert_snapshot(
        &self,
        storage: &Storage,
        row: &Snapshot,
        files: &HashMap<String, u64>,
    ) -> Result<(), CoreError> {
        let (name, other) = (row.name.clone(), names::counterpart(&row.name));
        if self.store.snapshot_by_name(&row.vault, &other).await?.is_some() {
            return Err(CoreError::conflict(format!("Cannot encrypt {name}: another snapshot has the name {other}")));
        }
        let (original, copy) = if row.encrypted { (other, name) } else { (name, other) };
        let has_original = files.contains_key(&original);
        if has_original && self.is_in_use(row).await? {
            return Ok(());
        }

        // An interrupted conversion has left the copy.
        if let Err(error) = storage.verify(&copy, &row.sha256).await {
            if !has_original {
                return Err(storage_error_to_problem(error));
            }
            if let Err(error) = storage.verify(&original, &row.sha256).await {
                return Err(self.handle_read_error(row, storage, error).await);
            }
            let source = storage.read_verified(&original, &row.sha256).await.map_err(storage_error_to_problem)?;
            write_copy(storage, source, &copy, Some(row.bytes.0)).await.map_err(storage_error_to_problem)?;
        }
        if row.encrypted {
            // A reader may have found the damage that the original has just repaired.
            let mut tx = self.store.begin().await?;
            tx.record_returned_file(&row.id).await?;
            tx.commit().await?;
        } else {
            copy_metadata(storage, row, &copy, files).await.map_err(storage_error_to_problem)?;
            if !self.switch_to_copy(storage, row, &copy, has_original).await? {
                return Ok(());
            }
        }

        // A reader registers before it loads the record, so any later reader opens the copy.
        if !self.is_being_read(&row.id) {
            storage.delete_bundle(&original).await.map_err(storage_error_to_problem)?;
        }
        self.publish_and_rewrite_manifest(&row.id).await
    }

    async fn is_in_use(&self, row: &Snapshot) -> Result<bool, CoreError> {
        if let SnapshotOrigin::Operation { operation } = &row.origin
            && self.store.operation_state(operation).await?.is_some_and(OperationState::is_unfinished)
        {
            return Ok(true);
        }
        let mut tx = self.store.begin().await?;
        let operation = tx.unfinished_operation_referencing(row.id.as_str()).await?;
        tx.rollback().await?;
        Ok(operation.is_some() || self.is_being_read(&row.id))
    }

    /// Returns false if the snapshot was deleted, has failed or has come into use during the copy.
    async fn switch_to_copy(
        &self,
        storage: &Storage,
        row: &Snapshot,
        copy: &str,
        has_original: bool,
    ) -> Result<bool, CoreError> {
        let mut tx = self.store.begin().await?;
        let Some(current) = tx.snapshot(&row.id).await?.filter(|current| current.is_good() || is_missing(current))
        else {
            tx.rollback().await?;
            if has_original {
                storage.delete_bundle(copy).await.map_err(storage_error_to_problem)?;
            }
            return Ok(false);
        };
        if has_original && tx.unfinished_operation_referencing(row.id.as_str()).await?.is_some() {
            return Ok(false);
        }

        tx.set_encrypted_snapshot_file(&row.id, copy).await?;
        if !current.is_good() {
            tx.record_returned_file(&row.id).await?;
        }
        let draft = AuditDraft::by_console("snapshot.encrypt", copy).detail(&format!("replaces {}", row.name));
        draft.write(&mut tx, self.now()).await?;
        tx.commit().await?;
        Ok(true)
    }
}

fn is_missing(row: &Snapshot) -> bool {
    row.problem == missing_file_problem(row)
}

/// Writes an encrypted file, and verifies it by decrypting it.
async fn write_copy(storage: &Storage, source: ByteStream, name: &str, bytes: Option<u64>) -> Result<(), VaultError> {
    storage.delete(name).await?;
    let written = storage.put(name, ContentKind::Other, bytes, source).await?;
    storage.verify(name, &written.sha256).await.map(drop)
}

/// Gives the copy the members' configuration files and a manifest.
async fn copy_metadata(
    storage: &Storage,
    row: &Snapshot,
    copy: &str,
    files: &HashMap<String, u64>,
) -> Result<(), VaultError> {
    let (from, to) = (names::configurations(&row.name), names::configurations(copy));
    if files.contains_key(&from) {
        write_copy(storage, storage.read_decrypted(&from).await?, &to, None).await?;
    }
    let configurations = (files.contains_key(&from) || files.contains_key(&to)).then_some(to);
    let snapshot = Snapshot { name: copy.to_owned(), encrypted: true, ..row.clone() };
    storage.put_json(&names::manifest(copy), &Manifest { snapshot, configurations }).await
}
