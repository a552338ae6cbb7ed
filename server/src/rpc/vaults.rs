//! Backup storage locations for snapshots. Secrets that a user enters are write-only.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::vaults::Calls;
use quorate_app::session::SecretInput;
use quorate_core::act;
use quorate_domain::backups::snapshots;
use quorate_domain::edits::EditVersion;
use quorate_domain::{Problem, VaultId};

#[async_trait]
impl Calls for RequestContext {
    async fn scan_vault(&self, id: VaultId) -> Result<snapshots::StorageScan, Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        Ok(self.console.backups.scan_vault(&permit, &id).await?)
    }

    async fn vaults(&self) -> Result<Vec<snapshots::Vault>, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        Ok(self.console.backups.vaults(&permit).await?)
    }

    async fn create_vault(
        &self,
        vault: snapshots::NewVault,
        secret_access_key: Option<SecretInput>,
        session_token: Option<SecretInput>,
        identity: Option<SecretInput>,
    ) -> Result<snapshots::Vault, Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        let [secret_access_key, session_token, identity] =
            [secret_access_key, session_token, identity].map(|input| input.map(SecretInput::into_secret));
        let secrets = quorate_core::backups::storage::NewVaultSecrets { secret_access_key, session_token, identity };
        Ok(self.console.backups.create_vault(&permit, vault, secrets).await?)
    }

    async fn edit_vault(
        &self,
        id: VaultId,
        vault: snapshots::NewVault,
        secret_access_key: Option<SecretInput>,
        session_token: Option<SecretInput>,
        identity: Option<SecretInput>,
        version: EditVersion,
    ) -> Result<snapshots::Vault, Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        let _lock = self.begin_edit(Object::Vault(id.clone()), &version).await?;
        let [secret_access_key, session_token, identity] =
            [secret_access_key, session_token, identity].map(|input| input.map(SecretInput::into_secret));
        let secrets = quorate_core::backups::storage::NewVaultSecrets { secret_access_key, session_token, identity };
        Ok(self.console.backups.edit_vault(&permit, &id, vault, secrets).await?)
    }

    async fn set_default_vault(&self, choice: snapshots::DefaultVault, version: EditVersion) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        let _lock = self.begin_edit(Object::DefaultVault(), &version).await?;
        Ok(self.console.backups.set_default_vault(&permit, &choice).await?)
    }

    async fn unsaved_vault_identity(&self, id: VaultId) -> Result<String, Problem> {
        let permit = self.authorize::<act::ReadSnapshots>().await?;
        Ok(self.console.backups.unsaved_vault_identity(&permit, &id).await?)
    }

    async fn confirm_vault_identity_saved(&self, id: VaultId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        Ok(self.console.backups.confirm_vault_identity_saved(&permit, &id).await?)
    }

    async fn delete_vault(&self, id: VaultId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        self.console.backups.delete_vault(&permit, &id).await?;
        Ok(())
    }

    async fn test_vault(&self, id: VaultId) -> Result<snapshots::Vault, Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        Ok(self.console.backups.test_vault(&permit, &id).await?)
    }
}
