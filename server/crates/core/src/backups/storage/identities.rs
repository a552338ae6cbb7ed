//! The age identities of backup storage. They are one secret, an identity file to which a new key is appended, because
//! earlier files need the earlier keys.
//!
//! The console's copy ends up inside the backups that it decrypts. A generated identity, unlike other secrets, can
//! therefore be downloaded until an admin confirms that it is saved. It is always the first line of the file.

use super::{NewVaultSecrets, storage_error_to_problem};
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_backup_storage::{Vault as Storage, add_identities, generate_identity, names, recipients_of};
use quorate_domain::backups::snapshots::Vault;
use quorate_domain::{Problem, VaultId};
use quorate_store::{VAULT_IDENTITY_PURPOSE, VaultRow};
use secrecy::{ExposeSecret, SecretString};

const ALREADY_ENCRYPTED: &str =
    "This location is already encrypted, and a new key cannot decrypt its files. Use its existing key.";

fn is_deletion(entered: Option<&SecretString>) -> bool {
    entered.is_some_and(|entered| entered.expose_secret().is_empty())
}

fn recipients(file: Option<&SecretString>) -> Result<Vec<String>, CoreError> {
    file.map_or(Ok(Vec::new()), recipients_of).map_err(storage_error_to_problem)
}

/// Replaces `entered` with the identity file to store, and updates the key fields of `vault`.
pub(super) fn apply(
    vault: &mut Vault,
    old: Option<&Vault>,
    stored: Option<&SecretString>,
    entered: &mut Option<SecretString>,
    generate: bool,
) -> Result<(), CoreError> {
    let old_recipient = old.and_then(|old| old.recipient.as_ref());
    if generate {
        if old_recipient.is_some() || stored.is_some() || (entered.is_some() && !is_deletion(entered.as_ref())) {
            return Err(Problem::field("encryption", ALREADY_ENCRYPTED).into());
        }
        let (identity, recipient) = generate_identity();
        (*entered, vault.recipient, vault.identity_unsaved) = (Some(identity), Some(recipient), true);
        return Ok(());
    }
    if is_deletion(entered.as_ref()) {
        return Ok(());
    }

    // A caller who enters the generated identity has a copy of it.
    let (stored_keys, entered_keys) = (recipients(stored)?, recipients(entered.as_ref())?);
    let is_first_key_entered = stored_keys.first().is_some_and(|first| entered_keys.contains(first));
    vault.identity_unsaved = old.is_some_and(|old| old.identity_unsaved) && !is_first_key_entered;

    // Otherwise new snapshots would count as readable, although no stored identity decrypts them.
    let keys = [stored_keys, entered_keys].concat();
    if let Some(recipient) = vault.recipient.as_ref().filter(|new| entered.is_some() || old_recipient != Some(*new))
        && !keys.is_empty()
        && !keys.iter().any(|key| key.eq_ignore_ascii_case(recipient.trim()))
    {
        let message = format!(
            "No age identity matches the recipient {}. Enter its identity, or remove the stored identities to keep all \
             keys outside the console",
            recipient.trim()
        );
        return Err(Problem::field("identity", message).into());
    }
    if let Some(entered) = entered {
        *entered = add_identities(stored, entered).map_err(storage_error_to_problem)?;
    }
    Ok(())
}

/// Refuses a change of keys that would leave encrypted files in `storage` without their key.
pub(super) async fn protect_existing_files(
    storage: &Storage,
    old: Option<&Vault>,
    secrets: &NewVaultSecrets,
    generate: bool,
) -> Result<(), CoreError> {
    let refusal = if generate {
        Problem::field("encryption", ALREADY_ENCRYPTED)
    } else if is_deletion(secrets.identity.as_ref()) && old.is_some_and(|old| old.identity_unsaved) {
        let message =
            "The generated identity is not saved yet, and files need it. Choose Save keys on the Backups page first";
        Problem::field("identity", message)
    } else {
        return Ok(());
    };
    let has_encrypted_files = storage.fold_files::<bool>(|found, file| *found |= names::is_encrypted(&file.name)).await;
    if has_encrypted_files.map_err(storage_error_to_problem)? { Err(refusal.into()) } else { Ok(()) }
}

/// The audit entry for a change of the recipient or of the identities, if there is one.
pub(super) fn audit_draft(
    actor: &Actor,
    vault: &Vault,
    old: Option<&Vault>,
    secrets: &NewVaultSecrets,
    generate: bool,
) -> Option<AuditDraft> {
    let recipient = vault.recipient.as_deref().unwrap_or("no encryption");
    if generate {
        return Some(AuditDraft::by(actor, "vault.generate_identity", &vault.name).detail(recipient));
    }
    let old = old?;
    let identities = match &secrets.identity {
        Some(_) if !is_deletion(secrets.identity.as_ref()) => ", identity added",
        Some(_) if old.has_identity => ", identities removed",
        _ if old.recipient != vault.recipient => "",
        _ => return None,
    };
    Some(AuditDraft::by(actor, "vault.change_keys", &vault.name).detail(&format!("{recipient}{identities}")))
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// The recipients of the stored identities, oldest first.
    pub(crate) async fn stored_recipients(&self, row: &VaultRow) -> Result<Vec<String>, CoreError> {
        recipients(self.load_secret(row.identity.as_ref(), VAULT_IDENTITY_PURPOSE).await?.as_ref())
    }

    /// Returns a generated identity that is not saved yet, as the text of an age identity file.
    pub async fn unsaved_vault_identity(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &VaultId,
    ) -> Result<String, CoreError> {
        let row = self.vault_row(id).await?;
        let (name, secret) = (&row.vault.name, row.identity.as_ref().filter(|_| row.vault.identity_unsaved));
        let Some(identity) = self.load_secret(secret, VAULT_IDENTITY_PURPOSE).await? else {
            return Err(CoreError::conflict(format!("Backup storage {name} has no unsaved age identity")));
        };

        self.audit.record(AuditDraft::by(permit.actor(), "vault.download_identity", name)).await?;
        Ok(format!("{}\n", identity.expose_secret().lines().next().unwrap_or_default()))
    }

    pub async fn confirm_vault_identity_saved(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &VaultId,
    ) -> Result<(), CoreError> {
        let name = self.vault_row(id).await?.vault.name;
        let mut tx = self.store.begin().await?;
        tx.set_vault_identity_unsaved(id, false).await?;
        AuditDraft::by(permit.actor(), "vault.confirm_identity", &name).write(&mut tx, self.now()).await?;
        Ok(tx.commit().await?)
    }
}
