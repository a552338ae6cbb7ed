//! What an ended console left, looked through at the next start. Invariant: a snapshot that was whole in its vault is good, also when the
//! console ended before its row said so; of any other nothing stays; nobody writes into a folder before it was looked through, and
//! a disk or a store that does not answer keeps no console from starting.

use super::{locked, room};
use crate::{
    audit::AuditDraft,
    backups::{Backups, storage::vault_problem},
    error::{CoreError, chain},
};
use futures::future::join_all;
use quorate_domain::{
    VaultId,
    snapshots::{Manifest, Origin, Snapshot, SnapshotState, VaultPlace},
};
use quorate_store::VaultRow;
use quorate_vault::{Vault as Place, VaultError};
use std::{io, os::unix::fs::DirBuilderExt, time::Duration};
use tokio::time::timeout;

/// How long a start waits for a disk.
const DISK: Duration = Duration::from_secs(5);
const STOPPED: &str = "The console stopped while taking the snapshot";

/// While it lives, nobody writes into a vault.
pub(super) struct Untidied(Backups, VaultId);

impl Drop for Untidied {
    fn drop(&mut self) {
        locked(&self.0.snapshots.untidied).remove(&self.1);
    }
}

impl Backups {
    /// Nobody writes into a vault from now on, until the answer is dropped.
    pub(super) fn shut(&self, vault: &VaultId) -> Result<Untidied, CoreError> {
        locked(&self.snapshots.untidied).insert(vault.clone());
        Ok(Untidied(self.clone(), vault.clone()))
    }

    /// What an ended console was taking is made good or gone. Before anything is taken; stores are asked in the background, and disks
    /// are waited for a while.
    pub(crate) async fn tidy_snapshots(&self) -> Result<(), CoreError> {
        self.clear_scratch().await?;
        let (left, mut disks) = (self.store.snapshots_taking().await?, Vec::new());
        for vault in self.store.vaults().await? {
            let here: Vec<Snapshot> = left.iter().filter(|row| row.vault == vault.vault.id).cloned().collect();
            if matches!(vault.vault.place, VaultPlace::Local { .. }) {
                disks.push(self.tidy_disk(vault, here));
            } else if !here.is_empty() {
                let (service, stop) = (self.clone(), self.stop.clone());
                tokio::spawn(stop.run_until_cancelled_owned(async move { service.tidy_vault(&vault, &here).await }));
            }
        }
        join_all(disks).await;
        Ok(())
    }

    /// Looks through a folder; answers when that is done, or takes too long. Then it goes on, and rows wait no longer.
    async fn tidy_disk(&self, vault: VaultRow, here: Vec<Snapshot>) {
        let Ok(guard) = self.shut(&vault.vault.id) else { return };
        let (service, rows, name) = (self.clone(), here.clone(), vault.vault.name.clone());
        let tidied = tokio::spawn(async move {
            let _guard = guard;
            service.tidy_vault(&vault, &rows).await;
        });
        if timeout(DISK, tidied).await.is_err() {
            tracing::warn!(vault = name, "backup storage is not responding; writes are suspended until it responds");
            for row in here {
                self.fail_left(&row, "the backup storage did not respond at the next start").await;
            }
        }
    }

    async fn tidy_vault(&self, vault: &VaultRow, left: &[Snapshot]) {
        let place = match self.place(vault).await {
            Ok(place) => place,
            Err(error) => return self.not_tidied(vault, left, &error).await,
        };
        match self.is_there(&vault.vault, &place).await {
            Ok(true) => {}
            Ok(false) => {
                for row in left {
                    self.fail_left(row, "the backup storage was not found at the next start").await;
                }
                return;
            }
            Err(error) => return self.not_tidied(vault, left, &error).await,
        }
        if let Err(error) = place.clean().await {
            tracing::warn!(
                vault = vault.vault.name,
                error = chain(&error),
                "cannot delete incomplete files from backup storage"
            );
        }
        for row in left {
            if let Err(error) = self.settle(row, &place).await {
                self.not_tidied(vault, std::slice::from_ref(row), &error).await;
            }
        }
    }

    async fn not_tidied(&self, vault: &VaultRow, left: &[Snapshot], error: &CoreError) {
        tracing::warn!(
            vault = vault.vault.name,
            error = chain(error),
            "cannot check backup storage for incomplete files"
        );
        for row in left {
            self.fail_left(row, "the backup storage did not respond at the next start").await;
        }
    }

    /// Good if all of it is there, else gone.
    async fn settle(&self, row: &Snapshot, place: &Place) -> Result<(), CoreError> {
        if let Some(manifest) = whole(place, row).await.map_err(vault_problem)? {
            return self.take_up(manifest.snapshot).await;
        }
        room::delete_own(place, &row.id, &row.name).await.map_err(vault_problem)?;
        self.fail_left(row, "").await;
        Ok(())
    }

    /// It ended well, and only its row does not say so.
    async fn take_up(&self, good: Snapshot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        match tx.snapshot(&good.id).await?.map(|row| row.state) {
            Some(SnapshotState::Taking) => tx.end_snapshot(&good).await?,
            // Its vault took its time to answer.
            Some(SnapshotState::Failed) => tx.revive_snapshot(&good).await?,
            Some(SnapshotState::Good) | None => return Ok(()),
        }
        if let (Origin::Upload, Some(cluster)) = (&good.origin, &good.cluster) {
            super::unless_gone(tx.assign_snapshot(&good.id, cluster).await)?;
        }
        let draft = AuditDraft::by_console("snapshot.take_up", &good.name);
        draft.detail("the snapshot was complete when the console stopped").write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.snapshots.tell_end();
        let good = self.tell_snapshot(&good.id).await?;
        self.after_good(&good).await;
        Ok(())
    }

    /// It came to nothing; `why` more is known, if more is.
    async fn fail_left(&self, row: &Snapshot, why: &str) {
        let words = if why.is_empty() {
            STOPPED.to_owned()
        } else {
            format!("{STOPPED}, and {why}; verify the snapshot again")
        };
        let failed = async {
            let mut tx = self.store.begin().await?;
            if tx.snapshot(&row.id).await?.is_some_and(|row| row.state == SnapshotState::Taking) {
                tx.fail_snapshot(&row.id, &words).await?;
            }
            tx.commit().await?;
            self.snapshots.tell_end();
            self.tell_snapshot(&row.id).await
        };
        if let Err(error) = failed.await {
            tracing::warn!(snapshot = row.name, error = chain(&error), "cannot record the result of a snapshot");
        }
    }

    /// A console that was killed removed nothing.
    async fn clear_scratch(&self) -> Result<(), CoreError> {
        let scratch = self.scratch();
        let cleared = tokio::task::spawn_blocking(move || {
            match std::fs::remove_dir_all(&scratch) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            std::fs::DirBuilder::new().mode(0o700).create(&scratch)
        });
        let cleared =
            cleared.await.map_err(|error| CoreError::caused("the scratch directory cleanup task failed", error))?;
        cleared.map_err(|error| CoreError::caused("cannot clear the scratch directory", error))
    }
}

/// The manifest of a snapshot of which all is there. Its digests were right before it had a name, and it had a name before it had a
/// manifest: only whether it is still as long is looked at.
async fn whole(place: &Place, row: &Snapshot) -> Result<Option<Manifest>, VaultError> {
    let Some(manifest) = room::own_manifest(place, &row.id, &row.name).await? else { return Ok(None) };
    let good = &manifest.snapshot;
    let there = |size: Result<u64, VaultError>| match size {
        Err(VaultError::NotThere { .. }) => Ok(None),
        size => size.map(Some),
    };
    let fits = there(place.size(&row.name).await)?.is_some_and(|bytes| match good.encrypted {
        // Encryption adds to it.
        true => bytes > good.bytes.0,
        false => bytes == good.bytes.0,
    });
    let beside = match &manifest.configurations {
        Some(name) => there(place.size(name).await)?.is_some(),
        None => true,
    };
    Ok((good.is_good() && fits && beside).then_some(manifest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::a_console;
    use quorate_domain::{OperationId, Timestamp};

    #[tokio::test]
    async fn an_operation_that_waits_for_what_an_ended_console_was_taking_hears_of_its_end() {
        let (_dir, console) = a_console().await;
        let store = &console.store;
        console.bring_up().await.expect("up");
        let vault = console.backups.default_vault().await.expect("a vault").vault;
        let mut ended = console.backups.snapshots.ended.subscribe();
        for whole in [false, true] {
            let by = ("ada".to_owned(), Origin::Operation { operation: OperationId::from_random([1; 10]) });
            let row = console.backups.blank_snapshot(&vault, "demo".into(), Timestamp(0), by).await.expect("a row");
            let mut tx = store.begin().await.expect("begins");
            tx.insert_snapshot(&row).await.expect("claimed");
            tx.commit().await.expect("commits");
            assert!(!ended.has_changed().expect("the console runs"));
            if whole {
                let good = Snapshot { state: SnapshotState::Good, sha256: "ab".into(), ..row };
                console.backups.take_up(good).await.expect("good");
            } else {
                console.backups.fail_left(&row, "").await;
            }
            assert!(ended.has_changed().expect("the console runs"), "it was whole: {whole}");
            ended.mark_unchanged();
        }
        console.stop().await;
    }
}
