//! Makes storage in the data directory encrypt for the recipient of the default storage.
//!
//! The default's identity is not copied, because it may be absent, or be removed later. The storage gets a second key
//! instead, which only the console has. The user therefore has no other key to save.

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_backup_storage::{add_console_identity, has_console_identity};
use quorate_domain::backups::snapshots::{Vault, encrypted_default};
use quorate_domain::{Problem, SecretId, VaultId};
use quorate_store::{Tx, VAULT_IDENTITY_PURPOSE, VaultRow};

#[quorate_macros::boxed_futures]
impl Backups {
    /// Call this in every transaction that changes a default or a recipient. Returns the storage that it changed.
    pub(super) async fn follow_default_encryption(&self, tx: &mut Tx) -> Result<Vec<VaultId>, CoreError> {
        let rows = tx.vaults().await?;
        let vaults: Vec<Vault> = rows.iter().map(|row| row.vault.clone()).collect();
        let (local, cluster_defaults) = (self.data_directory_vaults(&vaults), tx.cluster_default_vaults().await?);
        let Some(default) = encrypted_default(&vaults, &cluster_defaults, &local) else { return Ok(Vec::new()) };

        let mut changed = Vec::new();
        for mut row in rows {
            if !local.contains(&row.vault.id) || row.vault.recipient == default.recipient {
                continue;
            }
            let id = row.identity.get_or_insert_with(|| SecretId::from_random(self.random()));
            let stored = tx.secret(id, VAULT_IDENTITY_PURPOSE).await?;
            if !stored.as_ref().is_some_and(has_console_identity) {
                // An admin has chosen this key.
                if row.vault.recipient.is_some() {
                    continue;
                }
                tx.put_secret(id, VAULT_IDENTITY_PURPOSE, &add_console_identity(stored.as_ref()), self.now()).await?;
            }

            changed.push(row.vault.id.clone());
            let reason = format!("like the default storage {}", default.name);
            self.change_recipient(tx, row, default.recipient.clone(), &reason).await?;
        }
        Ok(changed)
    }

    /// Like [`Self::follow_default_encryption`], but refuses settings of `saved` that it would have to change.
    pub(super) async fn require_default_encryption(&self, tx: &mut Tx, saved: &VaultId) -> Result<(), CoreError> {
        if self.follow_default_encryption(tx).await?.contains(saved) {
            let message = "Storage in the data directory must be encrypted, because the default storage is encrypted";
            return Err(Problem::field("encryption", message).into());
        }
        Ok(())
    }

    /// Ends the encryption for a key that was deleted with its storage before anybody saved it.
    pub(super) async fn drop_lost_recipient(&self, tx: &mut Tx, deleted: &Vault) -> Result<(), CoreError> {
        if !deleted.identity_unsaved || deleted.recipient.is_none() {
            return Ok(());
        }
        for row in tx.vaults().await? {
            if row.vault.recipient == deleted.recipient && !self.is_outside_data_directory(&row.vault.location) {
                let reason = format!("because the key of {} was never saved", deleted.name);
                self.change_recipient(tx, row, None, &reason).await?;
            }
        }
        Ok(())
    }

    async fn change_recipient(
        &self,
        tx: &mut Tx,
        mut row: VaultRow,
        recipient: Option<String>,
        reason: &str,
    ) -> Result<(), CoreError> {
        let detail = format!("{}, {reason}", recipient.as_deref().unwrap_or("no encryption"));
        row.vault.recipient = recipient;
        tx.update_vault(&row).await?;
        AuditDraft::by_console("vault.change_keys", &row.vault.name).detail(&detail).write(tx, self.now()).await
    }
}
