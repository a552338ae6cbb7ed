//! Backup storage locations for snapshots. Their secrets are write-only.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
// Import the module instead of its types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::VaultId;
use quorate_domain::backups::snapshots;

/// Lists all backup storage locations, oldest first.
#[server(prefix = "/rpc", endpoint = "vaults", protocol = Wire)]
pub(crate) async fn vaults() -> Result<Vec<snapshots::Vault>, AppError> {
    let (console, permit) = authorize::<act::ViewSnapshots>().await?;
    Ok(console.backups.vaults(&permit).await?)
}

/// Tests a backup storage location and adds it to the console.
#[server(prefix = "/rpc", endpoint = "create_vault", protocol = Wire)]
pub(crate) async fn create_vault(
    vault: snapshots::NewVault,
    secret_access_key: Option<SecretInput>,
    session_token: Option<SecretInput>,
    identity: Option<SecretInput>,
) -> Result<snapshots::Vault, AppError> {
    let (console, permit) = authorize::<act::ManageSnapshots>().await?;
    let [secret_access_key, session_token, identity] =
        [secret_access_key, session_token, identity].map(|input| input.map(SecretInput::into_secret));
    let secrets = quorate_core::backups::storage::NewVaultSecrets { secret_access_key, session_token, identity };
    Ok(console.backups.create_vault(&permit, vault, secrets).await?)
}

/// Tests a backup storage location and updates its settings. Secrets that are `None` are unchanged.
#[server(prefix = "/rpc", endpoint = "edit_vault", protocol = Wire)]
pub(crate) async fn edit_vault(
    id: VaultId,
    vault: snapshots::NewVault,
    secret_access_key: Option<SecretInput>,
    session_token: Option<SecretInput>,
    identity: Option<SecretInput>,
) -> Result<snapshots::Vault, AppError> {
    let (console, permit) = authorize::<act::ManageSnapshots>().await?;
    let [secret_access_key, session_token, identity] =
        [secret_access_key, session_token, identity].map(|input| input.map(SecretInput::into_secret));
    let secrets = quorate_core::backups::storage::NewVaultSecrets { secret_access_key, session_token, identity };
    Ok(console.backups.edit_vault(&permit, &id, vault, secrets).await?)
}

/// Removes a backup storage location from the console without deleting its files.
#[server(prefix = "/rpc", endpoint = "delete_vault", protocol = Wire)]
pub(crate) async fn delete_vault(id: VaultId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageSnapshots>().await?;
    console.backups.delete_vault(&permit, &id).await?;
    Ok(())
}

/// Writes, reads and deletes a test object. A failure is reported in the `problem` field of the response.
#[server(prefix = "/rpc", endpoint = "try_vault", protocol = Wire)]
pub(crate) async fn test_vault(id: VaultId) -> Result<snapshots::Vault, AppError> {
    let (console, permit) = authorize::<act::ManageSnapshots>().await?;
    Ok(console.backups.test_vault(&permit, &id).await?)
}
