//! Backup storage locations for snapshots. Secrets that a user enters are write-only.

use super::wire::calls;
use crate::session::SecretInput;
use quorate_domain::VaultId;
use quorate_domain::backups::snapshots;
use quorate_domain::edits::EditVersion;

calls! {
    /// Rebuilds the snapshot catalog from the manifests.
    admin fn scan_vault(id: VaultId) -> snapshots::StorageScan;

    /// Lists all backup storage locations, oldest first.
    viewer fn vaults() -> Vec<snapshots::Vault>;

    /// Tests a backup storage location and adds it to the console.
    admin fn create_vault(
        vault: snapshots::NewVault,
        secret_access_key: Option<SecretInput>,
        session_token: Option<SecretInput>,
        identity: Option<SecretInput>,
    ) -> snapshots::Vault;

    /// Tests a backup storage location and updates its settings. Secrets that are `None` are unchanged.
    admin fn edit_vault(
        id: VaultId,
        vault: snapshots::NewVault,
        secret_access_key: Option<SecretInput>,
        session_token: Option<SecretInput>,
        identity: Option<SecretInput>,
        version: EditVersion,
    ) -> snapshots::Vault;

    /// Chooses the console's default storage.
    admin fn set_default_vault(choice: snapshots::DefaultVault, version: EditVersion) -> ();

    /// Returns a generated identity, until it is marked as saved.
    admin fn unsaved_vault_identity(id: VaultId) -> String;

    /// Records that a copy of a generated identity exists.
    admin fn confirm_vault_identity_saved(id: VaultId) -> ();

    /// Removes a backup storage location from the console without deleting its files.
    admin fn delete_vault(id: VaultId) -> ();

    /// Writes, reads and deletes a test object. A failure is reported in the `problem` field of the response.
    admin fn test_vault(id: VaultId) -> snapshots::Vault;
}
