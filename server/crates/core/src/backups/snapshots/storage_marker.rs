//! Checks that a location really is the configured backup storage, so that an unmounted disk or a wrong bucket does not
//! cause snapshots to be marked as failed. A lost marker file is rewritten only if the location still has other files
//! of this storage, or if a bucket's lifecycle rules can have expired them all.

use super::{budget, locked};
use crate::backups::Backups;
use crate::backups::continuous::StorageListing;
use crate::backups::storage::{describe_location, storage_error_to_problem};
use crate::error::CoreError;
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState, Vault, VaultLocation};
use quorate_domain::{Problem, ProblemKind, VaultId};
use quorate_rules::backups::continuous::BaseSnapshot;
use quorate_store::{SnapshotFilter, Tx};

/// The number of recent good snapshots whose manifests are checked if the marker file is missing.
const MAX_MANIFESTS_CHECKED: u32 = 20;
/// Lifecycle rules count in whole days.
const MIN_EXPIRY_MILLIS: u64 = 24 * 3_600_000;

fn marker_setting_key(vault: &VaultId) -> String {
    format!("vault_marked:{vault}")
}

fn vault_missing_problem(vault: &Vault) -> Problem {
    let advice = match &vault.location {
        VaultLocation::Local { .. } => "Check that the disk is mounted.",
        VaultLocation::S3 { .. } => "Check the bucket and prefix, and whether the bucket was emptied.",
    };
    let location = describe_location(&vault.location);
    // A backup storage location without snapshots can be initialized again, but only a user can decide that.
    let reinitialize_hint =
        if vault.own_snapshots() == 0 { " If the location is correct, save the storage settings again." } else { "" };
    let title = format!("Backup storage {} not found at {location}. {advice}{reinitialize_hint}", vault.name);
    Problem::new(ProblemKind::Conflict, title).with_detail(
        "The snapshot records are unchanged. Fix the location and retry. Snapshots that are permanently lost \
         can be removed from the console.",
    )
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns whether the location contains this backup storage, based on its marker file or its other files.
    pub(super) async fn is_vault_present(&self, vault: &Vault, storage: &Storage) -> Result<bool, CoreError> {
        let was_marked = self.store.setting::<bool>(&marker_setting_key(&vault.id)).await?.is_some();
        if storage.has_marker(&vault.id).await.map_err(storage_error_to_problem)? {
            if !was_marked {
                self.store_marker_setting(&vault.id).await?;
            }
            return Ok(true);
        }
        let is_present = self.is_present_without_marker(vault, storage, was_marked).await?;
        if is_present {
            self.write_storage_marker(vault, storage).await?;
        }
        Ok(is_present)
    }

    async fn is_present_without_marker(
        &self,
        vault: &Vault,
        storage: &Storage,
        was_marked: bool,
    ) -> Result<bool, CoreError> {
        // The names of console backups and log segments contain a random ID, so a listing is proof enough.
        let listing = StorageListing::read(storage).await.map_err(storage_error_to_problem)?;
        let has_file = |prefix: &str| listing.files.iter().any(|file| file.name.starts_with(prefix));
        let backups = self.store.console_backups_in_vault(&vault.id).await?;
        if backups.iter().any(|backup| has_file(&backup.name)) {
            return Ok(true);
        }

        let state = Some(SnapshotState::Good);
        let filter = SnapshotFilter { vault: Some(vault.id.clone()), state, ..SnapshotFilter::default() };
        let rows = self.store.snapshots(&filter, MAX_MANIFESTS_CHECKED).await?;
        for row in &rows {
            let manifest = budget::read_manifest_if_owned(storage, &row.id, &row.name).await;
            if manifest.map_err(storage_error_to_problem)?.is_some()
                // The manifest can be archived or expired.
                || (storage.is_bucket() && has_file(&row.name))
                || BaseSnapshot::of(row).is_some_and(|base| listing.segment_count(&base.timeline) > 0)
            {
                return Ok(true);
            }
        }

        // A bucket cannot be unmounted. It is only suspect if it has lost a recent file, or its endpoint is new.
        let saved = self.vault_row(&vault.id).await?.vault.location;
        let is_same_bucket = storage.is_bucket() && saved.overlaps(&vault.location).is_some();
        let newest = rows.first().map(|row| row.at).max(backups.first().map(|backup| backup.at));
        let can_have_expired = is_same_bucket && newest.is_none_or(|at| self.now().since(at) >= MIN_EXPIRY_MILLIS);
        Ok(can_have_expired || (rows.is_empty() && !was_marked))
    }

    /// Writes the marker file to a location that is known to be this backup storage.
    pub(crate) async fn write_storage_marker(&self, vault: &Vault, storage: &Storage) -> Result<(), CoreError> {
        storage.write_marker(&vault.id).await.map_err(storage_error_to_problem)?;
        self.store_marker_setting(&vault.id).await
    }

    pub(crate) async fn delete_marker_setting(tx: &mut Tx, vault: &VaultId) -> Result<(), CoreError> {
        tx.delete_setting(&marker_setting_key(vault)).await?;
        Ok(())
    }

    async fn store_marker_setting(&self, vault: &VaultId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_setting(&marker_setting_key(vault), &true).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Fails unless the location contains this backup storage. A successful write test is not enough, because an empty
    /// mount point is also writable.
    pub(crate) async fn verify_vault_location(&self, vault: &Vault, storage: &Storage) -> Result<(), CoreError> {
        if self.is_vault_present(vault, storage).await? { Ok(()) } else { Err(vault_missing_problem(vault).into()) }
    }

    /// Fails if the backup storage is suspended, missing or unreachable. If it is missing or unreachable, the error is
    /// also stored as the backup storage's problem. Also used by the CLI, which runs no startup cleanup.
    pub(crate) async fn require_available_vault(&self, vault: &Vault, storage: &Storage) -> Result<(), CoreError> {
        if locked(&self.snapshots.suspended_vaults).contains(&vault.id) {
            return Err(self.vault_suspended_error(vault));
        }
        let problem = match self.is_vault_present(vault, storage).await {
            Ok(true) => return Ok(()),
            Ok(false) => vault_missing_problem(vault),
            Err(CoreError::Problem(problem)) => problem,
            Err(error) => return Err(error),
        };
        super::ignore_not_found(self.set_vault_problem(&vault.id, &problem.title).await)?;
        Err(problem.into())
    }

    /// Like `require_available_vault`, for one snapshot. Finding that snapshot's manifest is sufficient.
    pub(super) async fn require_snapshot_storage(
        &self,
        row: &Snapshot,
        vault: &Vault,
        storage: &Storage,
    ) -> Result<(), CoreError> {
        let is_writable = !locked(&self.snapshots.suspended_vaults).contains(&vault.id);
        if is_writable
            && budget::read_manifest_if_owned(storage, &row.id, &row.name)
                .await
                .is_ok_and(|manifest| manifest.is_some())
        {
            return Ok(());
        }
        self.require_available_vault(vault, storage).await
    }

    pub(super) fn vault_suspended_error(&self, vault: &Vault) -> CoreError {
        let title = format!("Backup storage {} is not responding", vault.name);
        Problem::new(ProblemKind::Unavailable, title)
            .with_detail(
                "Check its disk. Writes are suspended until the disk responds and incomplete files are removed.",
            )
            .into()
    }

    /// Marks the snapshot as failed if its file is missing or corrupt. If the whole backup storage is unreachable or
    /// missing, the snapshot's state is unchanged.
    pub(super) async fn handle_read_error(
        &self,
        snapshot: &Snapshot,
        storage: &Storage,
        error: VaultError,
    ) -> CoreError {
        if matches!(error, VaultError::Archived { .. })
            && let Err(error) = self.set_archived(snapshot, true).await
        {
            return error;
        }
        if matches!(error, VaultError::NotFound { .. } | VaultError::Corrupt { .. }) {
            let mark_failed = async {
                let vault = self.vault_row(&snapshot.vault).await?.vault;
                self.require_snapshot_storage(snapshot, &vault, storage).await?;
                let mut tx = self.store.begin().await?;
                // A conversion may have replaced the file.
                if tx.snapshot(&snapshot.id).await?.is_some_and(|current| current.name == snapshot.name) {
                    tx.mark_snapshot_failed(&snapshot.id, &error.to_string()).await?;
                }
                tx.commit().await?;
                self.publish_snapshot(&snapshot.id).await
            };
            if let Err(error) = mark_failed.await {
                return error;
            }
        }
        storage_error_to_problem(error)
    }
}
