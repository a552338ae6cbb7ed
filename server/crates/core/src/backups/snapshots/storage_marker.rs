//! Checks that a location really is the configured backup storage, so that an unmounted disk or another bucket does not
//! mark snapshots as failed. A location that lost its marker is not marked again.

use super::{budget, locked};
use crate::{
    backups::{
        Backups,
        storage::{describe_location, vault_problem},
    },
    error::CoreError,
};
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::{
    Problem, ProblemKind, VaultId,
    snapshots::{Snapshot, SnapshotState, Vault, VaultLocation},
};
use quorate_store::{SnapshotFilter, Tx};

/// So many of the newest good snapshots are looked for.
const MAX_MANIFESTS_CHECKED: u32 = 20;

/// The setting that says that a vault carries its mark.
fn marker_setting(vault: &VaultId) -> String {
    format!("vault_marked:{vault}")
}

/// What is told of a place that is not the vault.
fn vault_missing_problem(vault: &Vault) -> Problem {
    let advice = match &vault.location {
        VaultLocation::Local { .. } => "Check that the disk is mounted.",
        VaultLocation::S3 { .. } => "Check the bucket and prefix, and whether the bucket was emptied.",
    };
    let location = describe_location(&vault.location);
    // One without snapshots may as well begin anew, which only a person can say.
    let reinitialize_hint =
        if vault.snapshots == 0 { " If the location is correct, save the storage settings again." } else { "" };
    let title = format!("Backup storage {} not found at {location}. {advice}{reinitialize_hint}", vault.name);
    Problem::new(ProblemKind::Conflict, title).with_detail(
        "The snapshot records are unchanged. Fix the location and retry. Snapshots that are permanently lost \
         can be removed from the console.",
    )
}

impl Backups {
    /// Whether the place is this vault.
    ///
    /// # Errors
    /// It is not reached, or the storage failed.
    pub(super) async fn is_vault_present(&self, vault: &Vault, storage: &Storage) -> Result<bool, CoreError> {
        let was_marked = self.store.setting::<bool>(&marker_setting(&vault.id)).await?.is_some();
        if storage.has_marker(&vault.id).await.map_err(vault_problem)? {
            if !was_marked {
                self.store_marker_setting(&vault.id).await?;
            }
            return Ok(true);
        }
        let state = Some(SnapshotState::Good);
        let filter = SnapshotFilter { vault: Some(vault.id.clone()), state, ..SnapshotFilter::default() };
        let rows = self.store.snapshots(&filter, MAX_MANIFESTS_CHECKED).await?;
        let mut is_present = rows.is_empty() && !was_marked;
        for row in rows {
            is_present =
                is_present || budget::own_manifest(storage, &row.id, &row.name).await.map_err(vault_problem)?.is_some();
        }
        if is_present {
            self.mark_vault(vault, storage).await?;
        }
        Ok(is_present)
    }

    /// Marks a place that is known to be this vault.
    ///
    /// # Errors
    /// It cannot be written, or the storage failed.
    pub(crate) async fn mark_vault(&self, vault: &Vault, storage: &Storage) -> Result<(), CoreError> {
        storage.write_marker(&vault.id).await.map_err(vault_problem)?;
        self.store_marker_setting(&vault.id).await
    }

    /// A vault that is forgotten carries no mark that anybody knows of.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn delete_marker_setting(tx: &mut Tx, vault: &VaultId) -> Result<(), CoreError> {
        tx.delete_setting(&marker_setting(vault)).await?;
        Ok(())
    }

    async fn store_marker_setting(&self, vault: &VaultId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_setting(&marker_setting(vault), &true).await?;
        tx.commit().await?;
        Ok(())
    }

    /// A place that was found to work is this vault, too: a mount point without its disk works as well, whether there are snapshots yet
    /// or not.
    ///
    /// # Errors
    /// Neither its mark nor its snapshots are there, or it is not reached.
    pub(crate) async fn verify_vault_location(&self, vault: &Vault, storage: &Storage) -> Result<(), CoreError> {
        if self.is_vault_present(vault, storage).await? { Ok(()) } else { Err(vault_missing_problem(vault).into()) }
    }

    /// Refuses what would be wrong where the place is not the vault, which then says so in its row. The command line asks too, which has
    /// nothing to look through.
    ///
    /// # Errors
    /// `Conflict`; it is not reached.
    pub(crate) async fn require_vault(&self, vault: &Vault, storage: &Storage) -> Result<(), CoreError> {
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

    /// The same for what is about one snapshot: its manifest is proof enough.
    pub(super) async fn require_vault_of(
        &self,
        row: &Snapshot,
        vault: &Vault,
        storage: &Storage,
    ) -> Result<(), CoreError> {
        let is_writable = !locked(&self.snapshots.suspended_vaults).contains(&vault.id);
        if is_writable
            && budget::own_manifest(storage, &row.id, &row.name).await.is_ok_and(|manifest| manifest.is_some())
        {
            return Ok(());
        }
        self.require_vault(vault, storage).await
    }

    /// What is told of a vault that was not looked through since the start, or hangs since then.
    pub(super) fn vault_suspended_error(&self, vault: &Vault) -> CoreError {
        let title = format!("Backup storage {} is not responding", vault.name);
        Problem::new(ProblemKind::Unavailable, title)
            .with_detail(
                "Check its disk. Writes are suspended until the disk responds and incomplete files are removed.",
            )
            .into()
    }

    /// A file that is gone or changed makes its snapshot a failed one; a vault that does not answer, or is not there, does not.
    pub(super) async fn handle_read_error(
        &self,
        snapshot: &Snapshot,
        storage: &Storage,
        error: VaultError,
    ) -> CoreError {
        if matches!(error, VaultError::NotFound { .. } | VaultError::Corrupt { .. }) {
            let mark_failed = async {
                let vault = self.vault_row(&snapshot.vault).await?.vault;
                self.require_vault_of(snapshot, &vault, storage).await?;
                let mut tx = self.store.begin().await?;
                tx.fail_snapshot(&snapshot.id, &error.to_string()).await?;
                tx.commit().await?;
                self.publish_snapshot(&snapshot.id).await
            };
            if let Err(error) = mark_failed.await {
                return error;
            }
        }
        vault_problem(error)
    }
}
