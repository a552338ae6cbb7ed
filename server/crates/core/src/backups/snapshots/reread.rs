//! Rereads the newest snapshots, so that a damaged file is found before a restore needs it.

use crate::backups::Backups;
use crate::error::{CoreError, chain};
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::VaultId;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// Reading from a bucket costs traffic, so not every scan rereads.
const REREAD_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// A running or finished pass over one backup storage. Dropping it ends the pass.
pub(super) struct Reread {
    started: Instant,
    _task: AbortOnDropHandle<Option<()>>,
}

impl Reread {
    pub(super) fn is_outdated(&self) -> bool {
        self.started.elapsed() >= REREAD_INTERVAL
    }
}

impl Backups {
    pub(super) fn start_reread(&self, vault: &VaultId, storage: &Storage) -> Reread {
        let (service, vault, storage) = (self.clone(), vault.clone(), storage.clone());
        let task = tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            if let Err(error) = service.reread_newest(&vault, &storage).await {
                tracing::warn!(%vault, error = chain(&error), "cannot reread the newest snapshots");
            }
        }));
        Reread { started: Instant::now(), _task: AbortOnDropHandle::new(task) }
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Verifies the newest snapshot of each cluster in `vault`. It takes no read lock, which would block retention.
    async fn reread_newest(&self, vault: &VaultId, storage: &Storage) -> Result<(), CoreError> {
        let mut other_vaults: Vec<VaultId> = self.store.vault_statuses().await?.into_iter().map(|row| row.id).collect();
        other_vaults.retain(|id| id != vault);

        let mut pending = self.store.newest_backups(None, &other_vaults).await?;
        while let Some(snapshot) = pending.pop() {
            match storage.verify(&snapshot.name, &snapshot.sha256).await {
                Err(error @ VaultError::Corrupt { .. }) => {
                    let error = self.handle_read_error(&snapshot, storage, error).await;
                    tracing::warn!(snapshot = snapshot.name, error = chain(&error), "a stored snapshot is damaged");

                    // The cluster now depends on the snapshot before it.
                    let newest = self.store.newest_backups(snapshot.cluster.as_ref(), &other_vaults).await?;
                    pending.extend(newest.into_iter().filter(|row| row.id != snapshot.id));
                }
                // The scan reports missing files and unavailable storage.
                Err(error) => tracing::info!(snapshot = snapshot.name, %error, "cannot reread a snapshot"),
                Ok(_) => {}
            }
        }
        Ok(())
    }
}
