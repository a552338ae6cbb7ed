//! Checks that a location really is the configured backup storage, so that an unmounted disk or another bucket does not
//! mark snapshots as failed. A location that lost its marker is not marked again.

use super::{locked, room};
use crate::{
    backups::{
        Backups,
        storage::{place_words, vault_problem},
    },
    error::CoreError,
};
use quorate_domain::{
    Problem, ProblemKind, VaultId,
    snapshots::{Snapshot, SnapshotState, Vault, VaultPlace},
};
use quorate_store::{SnapshotFilter, Tx};
use quorate_vault::{Vault as Place, VaultError};

/// So many of the newest good snapshots are looked for.
const LOOKED_FOR: u32 = 20;

/// The setting that says that a vault carries its mark.
fn setting(vault: &VaultId) -> String {
    format!("vault_marked:{vault}")
}

/// What is told of a place that is not the vault.
fn not_there(vault: &Vault) -> Problem {
    let what = match &vault.place {
        VaultPlace::Local { .. } => "Check that the disk is mounted.",
        VaultPlace::S3 { .. } => "Check the bucket and prefix, and whether the bucket was emptied.",
    };
    let place = place_words(&vault.place);
    // One without snapshots may as well begin anew, which only a person can say.
    let anew = if vault.snapshots == 0 { " If the location is correct, save the storage settings again." } else { "" };
    let title = format!("Backup storage {} not found at {place}. {what}{anew}", vault.name);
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
    pub(super) async fn is_there(&self, vault: &Vault, place: &Place) -> Result<bool, CoreError> {
        let known = self.store.setting::<bool>(&setting(&vault.id)).await?.is_some();
        if place.is_marked(&vault.id).await.map_err(vault_problem)? {
            if !known {
                self.note_mark(&vault.id).await?;
            }
            return Ok(true);
        }
        let state = Some(SnapshotState::Good);
        let filter = SnapshotFilter { vault: Some(vault.id.clone()), state, ..SnapshotFilter::default() };
        let rows = self.store.snapshots(&filter, LOOKED_FOR).await?;
        let mut there = rows.is_empty() && !known;
        for row in rows {
            there = there || room::own_manifest(place, &row.id, &row.name).await.map_err(vault_problem)?.is_some();
        }
        if there {
            self.mark_vault(vault, place).await?;
        }
        Ok(there)
    }

    /// Marks a place that is known to be this vault.
    ///
    /// # Errors
    /// It cannot be written, or the storage failed.
    pub(crate) async fn mark_vault(&self, vault: &Vault, place: &Place) -> Result<(), CoreError> {
        place.mark(&vault.id).await.map_err(vault_problem)?;
        self.note_mark(&vault.id).await
    }

    /// A vault that is forgotten carries no mark that anybody knows of.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn forget_mark(tx: &mut Tx, vault: &VaultId) -> Result<(), CoreError> {
        tx.delete_setting(&setting(vault)).await?;
        Ok(())
    }

    async fn note_mark(&self, vault: &VaultId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_setting(&setting(vault), &true).await?;
        tx.commit().await?;
        Ok(())
    }

    /// A place that was found to work is this vault, too: a mount point without its disk works as well, whether there are snapshots yet
    /// or not.
    ///
    /// # Errors
    /// Neither its mark nor its snapshots are there, or it is not reached.
    pub(crate) async fn vouch_for(&self, vault: &Vault, place: &Place) -> Result<(), CoreError> {
        if self.is_there(vault, place).await? { Ok(()) } else { Err(not_there(vault).into()) }
    }

    /// Refuses what would be wrong where the place is not the vault, which then says so in its row. The command line asks too, which has
    /// nothing to look through.
    ///
    /// # Errors
    /// `Conflict`; it is not reached.
    pub(crate) async fn demand_vault(&self, vault: &Vault, place: &Place) -> Result<(), CoreError> {
        if locked(&self.snapshots.untidied).contains(&vault.id) {
            return Err(self.untidied(vault));
        }
        let problem = match self.is_there(vault, place).await {
            Ok(true) => return Ok(()),
            Ok(false) => not_there(vault),
            Err(CoreError::Problem(problem)) => problem,
            Err(error) => return Err(error),
        };
        super::unless_gone(self.note_vault(&vault.id, &problem.title).await)?;
        Err(problem.into())
    }

    /// The same for what is about one snapshot: its manifest is proof enough.
    pub(super) async fn demand_vault_of(&self, row: &Snapshot, vault: &Vault, place: &Place) -> Result<(), CoreError> {
        let tidied = !locked(&self.snapshots.untidied).contains(&vault.id);
        if tidied && room::own_manifest(place, &row.id, &row.name).await.is_ok_and(|manifest| manifest.is_some()) {
            return Ok(());
        }
        self.demand_vault(vault, place).await
    }

    /// What is told of a vault that was not looked through since the start, or hangs since then.
    pub(super) fn untidied(&self, vault: &Vault) -> CoreError {
        let title = format!("Backup storage {} is not responding", vault.name);
        Problem::new(ProblemKind::Unavailable, title)
            .with_detail(
                "Check its disk. Writes are suspended until the disk responds and incomplete files are removed.",
            )
            .into()
    }

    /// A file that is gone or changed makes its snapshot a failed one; a vault that does not answer, or is not there, does not.
    pub(super) async fn not_as_it_was(&self, snapshot: &Snapshot, place: &Place, error: VaultError) -> CoreError {
        if matches!(error, VaultError::NotThere { .. } | VaultError::Corrupt { .. }) {
            let failed = async {
                let vault = self.vault_row(&snapshot.vault).await?.vault;
                self.demand_vault_of(snapshot, &vault, place).await?;
                let mut tx = self.store.begin().await?;
                tx.fail_snapshot(&snapshot.id, &error.to_string()).await?;
                tx.commit().await?;
                self.tell_snapshot(&snapshot.id).await
            };
            if let Err(error) = failed.await {
                return error;
            }
        }
        vault_problem(error)
    }
}
