//! Backup storage locations. A location is tested before it is saved and may not overlap another. Its secrets are
//! encrypted and never returned, and it cannot be moved while it has snapshots.

mod access_key;
mod defaults;
mod destination;
mod identities;
mod local_encryption;
mod overlap;
mod relocate;

pub(crate) use destination::Destinations;

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_backup_storage::{Vault as Storage, VaultError, VaultSecrets};
use quorate_domain::backups::snapshots::{Encryption, NewVault, Vault, VaultLocation};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::plural::pluralize;
use quorate_domain::{Action, Problem, ProblemKind, Scope, SecretId, VaultId};
use quorate_store::{StoreError, Tx, VAULT_IDENTITY_PURPOSE, VAULT_SECRET_PURPOSE, VaultRow};
use secrecy::{ExposeSecret, SecretString};

const DEFAULT_VAULT_NAME: &str = "local";
const DEFAULT_DIRECTORY: &str = "vault";

/// The secrets for a backup storage location. `None` keeps the stored value, and an empty string deletes it.
#[derive(Clone, Default)]
pub struct NewVaultSecrets {
    pub secret_access_key: Option<SecretString>,
    /// The session token of a temporary access key. Setting a new secret access key without a token deletes the stored
    /// token.
    pub session_token: Option<SecretString>,
    /// Is added to the stored identities, which earlier files need.
    pub identity: Option<SecretString>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// All backup storage locations, oldest first.
    pub async fn vaults(&self, permit: &Permit<act::ViewSnapshots>) -> Result<Vec<Vault>, CoreError> {
        Ok(self.store.vaults().await?.into_iter().map(|row| shown_to(permit, row.vault)).collect())
    }

    /// The IDs of those `vaults` that are lost with the console's data directory.
    pub fn data_directory_vaults(&self, vaults: &[Vault]) -> Vec<VaultId> {
        let inside = vaults.iter().filter(|vault| !self.is_outside_data_directory(&vault.location));
        inside.map(|vault| vault.id.clone()).collect()
    }

    pub async fn vault(&self, permit: &Permit<act::ViewSnapshots>, id: &VaultId) -> Result<Vault, CoreError> {
        Ok(shown_to(permit, self.vault_row(id).await?.vault))
    }

    /// Tests a location and adds it as backup storage. It must not overlap existing backup storage.
    pub async fn create_vault(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        new: NewVault,
        secrets: NewVaultSecrets,
    ) -> Result<Vault, CoreError> {
        let generate = new.encryption == Some(Encryption::Generate);
        let mut row = VaultRow { vault: self.new_vault_record(new, None)?, secret: None, identity: None };
        let mut secrets = secrets.into_stored_form(&row.vault.location, None)?;
        let overlap_check = self.check_no_overlap(&row.vault).await?;
        let storage = self.test_settings(&mut row, None, &mut secrets, generate).await?;
        let (row, now) = (self.with_secret_ids(row, &secrets), self.clock.now());
        let mut tx = self.store.begin().await?;
        overlap_check.ensure_locations_unchanged(&mut tx).await?;
        self.store_secrets(&mut tx, &row, &secrets).await?;
        tx.insert_vault(&row).await?;
        tx.set_vault_identity_unsaved(&row.vault.id, row.vault.identity_unsaved).await?;
        let draft = AuditDraft::by(permit.actor(), "vault.create", &row.vault.name);
        draft.detail(&describe_location(&row.vault.location)).write(&mut tx, now).await?;
        if let Some(draft) = identities::audit_draft(permit.actor(), &row.vault, None, &secrets, generate) {
            draft.write(&mut tx, now).await?;
        }
        self.require_default_encryption(&mut tx, &row.vault.id).await?;
        tx.commit().await?;
        self.write_marker_to_new_storage(&row.vault, &storage).await;
        self.start_scan(&row.vault.id);
        Ok(self.vault_row(&row.vault.id).await?.vault)
    }

    /// Tests and saves new settings for backup storage. The location cannot change while it contains snapshots or
    /// console backups.
    pub async fn edit_vault(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &VaultId,
        new: NewVault,
        secrets: NewVaultSecrets,
    ) -> Result<Vault, CoreError> {
        let old = self.vault_row(id).await?;
        let generate = new.encryption == Some(Encryption::Generate);
        let vault = Vault { id: id.clone(), at: old.vault.at, ..self.new_vault_record(new, Some(&old.vault))? };
        let mut secrets = secrets.into_stored_form(&vault.location, Some(&old.vault.location))?;
        if old.vault.own_snapshots() > 0 && !same_location(&old.vault.location, &vault.location) {
            let title = format!(
                "Cannot change the location of {}: it contains {}",
                old.vault.name,
                pluralize(old.vault.own_snapshots().into(), "snapshot")
            );
            return Err(Problem::new(ProblemKind::Conflict, title)
                .with_detail("Add backup storage for the new location, and delete this storage when it is empty.")
                .into());
        }
        if !same_location(&old.vault.location, &vault.location)
            && !self.store.console_backups_in_vault(id).await?.is_empty()
        {
            let title = format!("Cannot change the location of {}: it contains console backups", old.vault.name);
            return Err(Problem::new(ProblemKind::Conflict, title)
                .with_detail("Add backup storage for the new location, and use it for future console backups.")
                .into());
        }
        let vault = Vault { snapshots: old.vault.own_snapshots(), ..vault };
        let mut row = VaultRow { vault, secret: old.secret.clone(), identity: old.identity.clone() };
        let location_changed = old.vault.location != row.vault.location;
        let overlap_check = if location_changed { Some(self.check_no_overlap(&row.vault).await?) } else { None };
        let storage = self.test_settings(&mut row, Some(&old), &mut secrets, generate).await?;
        if row.vault.snapshots > 0 {
            self.verify_vault_location(&row.vault, &storage).await?;
        }
        let row = self.with_secret_ids(row, &secrets);
        let mut tx = self.store.begin().await?;
        if let Some(overlap_check) = overlap_check {
            overlap_check.ensure_locations_unchanged(&mut tx).await?;
        }
        self.store_secrets(&mut tx, &row, &secrets).await?;
        tx.update_vault(&row).await?;
        tx.set_vault_identity_unsaved(id, row.vault.identity_unsaved).await?;
        for secret_ids in [(&old.secret, &row.secret), (&old.identity, &row.identity)] {
            if let (Some(secret), None) = secret_ids {
                tx.delete_secret(secret).await?;
            }
        }
        let draft = AuditDraft::by(permit.actor(), "vault.edit", &row.vault.name);
        draft.detail(&describe_location(&row.vault.location)).write(&mut tx, self.clock.now()).await?;
        if let Some(draft) = identities::audit_draft(permit.actor(), &row.vault, Some(&old.vault), &secrets, generate) {
            draft.write(&mut tx, self.clock.now()).await?;
        }
        self.require_default_encryption(&mut tx, id).await?;
        tx.commit().await?;
        if row.vault.snapshots == 0 {
            self.write_marker_to_new_storage(&row.vault, &storage).await;
        }
        self.start_scan(id);
        Ok(self.vault_row(id).await?.vault)
    }

    /// Tests the storage with its new and kept secrets. Completes the age keys in `row` and `secrets`.
    async fn test_settings(
        &self,
        row: &mut VaultRow,
        old: Option<&VaultRow>,
        secrets: &mut NewVaultSecrets,
        generate: bool,
    ) -> Result<Storage, CoreError> {
        let (stored, old) = (self.vault_secrets(row).await?, old.map(|old| &old.vault));
        identities::apply(&mut row.vault, old, stored.identity.as_ref(), &mut secrets.identity, generate)?;
        let storage = self.open_and_test(row, &merge_secrets(secrets, &stored)).await?;
        identities::protect_existing_files(&storage, old, secrets, generate).await?;
        Ok(storage)
    }

    /// Writes the marker file to a location that a user has just configured and that passed its test.
    async fn write_marker_to_new_storage(&self, vault: &Vault, storage: &Storage) {
        if let Err(error) = self.write_storage_marker(vault, storage).await {
            // The marker is written at the first use instead.
            tracing::warn!(vault = vault.name, error = chain(&error), "cannot write the marker file to backup storage");
        }
    }

    /// Deletes the record and secrets of backup storage, but not its files. Returns `Conflict` while the storage has
    /// snapshots or schedules.
    pub async fn delete_vault(&self, permit: &Permit<act::ManageSnapshots>, id: &VaultId) -> Result<(), CoreError> {
        let row = self.vault_row(id).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_vault(id).await?;
        Self::delete_marker_setting(&mut tx, id).await?;
        let draft = AuditDraft::by(permit.actor(), "vault.delete", &row.vault.name);
        draft.detail(&describe_location(&row.vault.location)).write(&mut tx, self.clock.now()).await?;
        self.drop_lost_recipient(&mut tx, &row.vault).await?;
        self.follow_default_encryption(&mut tx).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Tests a backup storage location by writing, reading and deleting a probe file. A failure is stored in its
    /// `problem`.
    pub async fn test_vault(&self, _permit: &Permit<act::ManageSnapshots>, id: &VaultId) -> Result<Vault, CoreError> {
        let row = self.vault_row(id).await?;
        let result = match self.open_storage(&row).await {
            Ok(storage) => match storage.probe().await {
                Ok(()) => {
                    self.verify_vault_location(&row.vault, &storage).await.map_err(|error| Problem::from(error).title)
                }
                Err(error) => Err(error.to_string()),
            },
            Err(error) => Err(chain(&error)),
        };
        self.set_vault_problem(id, result.err().as_deref().unwrap_or_default()).await?;
        Ok(self.vault_row(id).await?.vault)
    }

    /// Stores the current error message of a backup storage location. An empty string clears it.
    pub(crate) async fn set_vault_problem(&self, id: &VaultId, problem: &str) -> Result<(), StoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_vault_problem(id, problem).await?;
        tx.commit().await
    }

    pub(crate) async fn ensure_default_vault(&self) -> Result<(), CoreError> {
        if self.store.vaults().await?.is_empty() {
            self.add_data_directory_vault().await?;
        }
        // An earlier release may have set the default, or the data directory may have moved.
        let mut tx = self.store.begin().await?;
        self.follow_default_encryption(&mut tx).await?;
        Ok(tx.commit().await?)
    }

    async fn add_data_directory_vault(&self) -> Result<Option<VaultId>, CoreError> {
        let directory = self.config.data_dir.join(DEFAULT_DIRECTORY).display().to_string();
        let location = VaultLocation::Local { directory };
        let new = NewVault {
            name: DEFAULT_VAULT_NAME.into(),
            location,
            budget: None,
            recipient: None,
            encryption: Some(Encryption::None),
        };
        let mut vault = match self.new_vault_record(new, None) {
            Ok(vault) => vault,
            // The data directory's path is not valid for backup storage, so a user must configure another location.
            Err(error) => {
                tracing::warn!(error = chain(&error), "cannot create the default backup storage");
                return Ok(None);
            }
        };
        let row = |vault| VaultRow { vault, secret: None, identity: None };
        let storage = self.open_and_test(&row(vault.clone()), &VaultSecrets::default()).await;
        if let Err(error) = &storage {
            vault.problem = chain(error);
        }
        let mut tx = self.store.begin().await?;
        tx.insert_vault(&row(vault.clone())).await?;
        AuditDraft::by_console("vault.create", DEFAULT_VAULT_NAME).write(&mut tx, self.clock.now()).await?;
        self.follow_default_encryption(&mut tx).await?;
        tx.commit().await?;
        if let Ok(storage) = storage {
            self.write_marker_to_new_storage(&vault, &storage).await;
        }
        Ok(Some(vault.id))
    }

    pub(crate) async fn vault_row(&self, id: &VaultId) -> Result<VaultRow, CoreError> {
        self.store.vault(id).await?.ok_or_else(|| CoreError::not_found("backup storage", id))
    }

    /// Opens a backup storage location. The returned handle holds its decrypted secrets.
    pub(crate) async fn open_storage(&self, row: &VaultRow) -> Result<Storage, CoreError> {
        self.open_storage_with(&row.vault, &self.vault_secrets(row).await?)
    }

    fn open_storage_with(&self, vault: &Vault, stored: &VaultSecrets) -> Result<Storage, CoreError> {
        let (secret_access_key, session_token) = access_key::split(stored.secret_access_key.as_ref());
        let (aws_chain, identity) = (self.config.aws_chain.clone(), stored.identity.clone());
        let secrets = VaultSecrets { secret_access_key, session_token, aws_chain, identity };
        Storage::open(&vault.location, vault.recipient.as_deref(), &secrets).map_err(storage_error_to_problem)
    }

    async fn vault_secrets(&self, row: &VaultRow) -> Result<VaultSecrets, CoreError> {
        let secret_access_key = self.load_secret(row.secret.as_ref(), VAULT_SECRET_PURPOSE).await?;
        let identity = self.load_secret(row.identity.as_ref(), VAULT_IDENTITY_PURPOSE).await?;
        Ok(VaultSecrets { secret_access_key, identity, ..VaultSecrets::default() })
    }

    /// The age identities of all backup storage.
    pub(crate) async fn known_identities(&self) -> Result<Vec<SecretString>, CoreError> {
        let mut identities = Vec::new();
        for row in self.store.vaults().await? {
            identities.extend(self.load_secret(row.identity.as_ref(), VAULT_IDENTITY_PURPOSE).await?);
        }
        Ok(identities)
    }

    async fn load_secret(&self, id: Option<&SecretId>, purpose: &str) -> Result<Option<SecretString>, CoreError> {
        match id {
            Some(id) => Ok(self.store.secret(id, purpose).await?),
            None => Ok(None),
        }
    }

    async fn open_and_test(&self, row: &VaultRow, secrets: &VaultSecrets) -> Result<Storage, CoreError> {
        let storage = self.open_storage_with(&row.vault, secrets)?;
        storage.probe().await.map_err(storage_error_to_problem)?;
        Ok(storage)
    }

    fn new_vault_record(&self, new: NewVault, old: Option<&Vault>) -> Result<Vault, CoreError> {
        let mut errors = new.validate();
        let recipient = new.chosen_recipient(old).map_err(|error| errors.push(error)).unwrap_or_default();
        if !errors.is_empty() {
            return Err(Problem::invalid(errors).into());
        }
        let NewVault { name, location: vault_location, budget, .. } = new;
        Ok(Vault {
            id: VaultId::from_random(self.random()),
            name: name.trim().to_owned(),
            location: vault_location,
            budget,
            used: JsonU64(0),
            snapshots: 0,
            recipient,
            has_identity: false,
            identity_unsaved: false,
            is_default: false,
            discovered: 0,
            last_scan: None,
            at: self.clock.now(),
            problem: String::new(),
        })
    }

    /// Assigns IDs to new secrets, and clears the IDs of deleted secrets.
    fn with_secret_ids(&self, row: VaultRow, secrets: &NewVaultSecrets) -> VaultRow {
        let id = |old: Option<SecretId>, new: &Option<SecretString>| match new {
            None => old,
            Some(new) if new.expose_secret().is_empty() => None,
            Some(_) => Some(old.unwrap_or_else(|| SecretId::from_random(self.random()))),
        };
        let secret = id(row.secret, &secrets.secret_access_key);
        VaultRow { secret, identity: id(row.identity, &secrets.identity), vault: row.vault }
    }

    async fn store_secrets(&self, tx: &mut Tx, row: &VaultRow, secrets: &NewVaultSecrets) -> Result<(), CoreError> {
        let entries = [
            (&row.secret, &secrets.secret_access_key, VAULT_SECRET_PURPOSE),
            (&row.identity, &secrets.identity, VAULT_IDENTITY_PURPOSE),
        ];
        for (id, secret, purpose) in entries {
            if let (Some(id), Some(secret)) = (id, secret) {
                tx.put_secret(id, purpose, secret, self.clock.now()).await?;
            }
        }
        Ok(())
    }
}

/// File names contain the names of clusters that the caller may not see.
fn shown_to(permit: &Permit<act::ViewSnapshots>, mut vault: Vault) -> Vault {
    if !permit.actor().rights.allows(Action::ManageSnapshots, &Scope::Global) {
        vault.last_scan.iter_mut().for_each(|scan| scan.problems.clear());
    }
    vault
}

/// Merges new and stored secrets. New values take precedence.
fn merge_secrets(new: &NewVaultSecrets, stored: &VaultSecrets) -> VaultSecrets {
    let merge = |new: &Option<SecretString>, stored: &Option<SecretString>| match new {
        None => stored.clone(),
        Some(new) => Some(new.clone()).filter(|secret| !secret.expose_secret().is_empty()),
    };
    VaultSecrets {
        secret_access_key: merge(&new.secret_access_key, &stored.secret_access_key),
        identity: merge(&new.identity, &stored.identity),
        ..VaultSecrets::default()
    }
}

/// Returns whether both locations contain the same files. The S3 endpoint and credentials may differ.
fn same_location(old: &VaultLocation, new: &VaultLocation) -> bool {
    match (old, new) {
        (VaultLocation::Local { directory: old }, VaultLocation::Local { directory: new }) => old == new,
        (VaultLocation::S3 { bucket: b, prefix: p, .. }, VaultLocation::S3 { bucket, prefix, .. }) => {
            b == bucket && p == prefix
        }
        _ => false,
    }
}

pub(crate) fn describe_location(vault_location: &VaultLocation) -> String {
    match vault_location {
        VaultLocation::Local { directory } => directory.clone(),
        VaultLocation::S3 { endpoint, bucket, prefix, .. } => {
            let credentials = if vault_location.uses_aws_chain() { ", with the AWS credential chain" } else { "" };
            format!("{bucket}/{prefix} at {endpoint}{credentials}")
        }
    }
}

pub(crate) fn storage_error_to_problem(error: VaultError) -> CoreError {
    let message = error.to_string();
    if let Some(field) = error.field() {
        return Problem::field(field, message).into();
    }
    let kind = match &error {
        VaultError::NotFound { .. } => ProblemKind::NotFound,
        VaultError::Unreachable { .. } | VaultError::Remote { .. } => ProblemKind::Unreachable,
        VaultError::Source { .. } => ProblemKind::Invalid,
        _ => ProblemKind::Conflict,
    };
    Problem::new(kind, message).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_locations_with_the_same_bucket_and_prefix_match_despite_different_endpoints() {
        let s3 = |endpoint: &str, bucket: &str, prefix: &str| VaultLocation::S3 {
            endpoint: endpoint.into(),
            region: String::new(),
            bucket: bucket.into(),
            prefix: prefix.into(),
            access_key_id: "key".into(),
            credentials: Default::default(),
            ca_certificate: String::new(),
            checksums: false,
        };
        let local = |directory: &str| VaultLocation::Local { directory: directory.into() };
        assert!(same_location(&s3("http://a", "b", "p"), &s3("https://c", "b", "p")));
        assert!(!same_location(&s3("http://a", "b", "p"), &s3("http://a", "b", "q")));
        assert!(same_location(&local("/a"), &local("/a")) && !same_location(&local("/a"), &local("/b")));
        assert!(!same_location(&local("/a"), &s3("http://a", "b", "p")));
    }

    #[test]
    fn omitted_secret_is_kept_and_empty_secret_is_deleted() {
        let stored =
            VaultSecrets { secret_access_key: Some("old".into()), identity: Some("mine".into()), ..Default::default() };
        let new = NewVaultSecrets { identity: Some("".into()), ..Default::default() };
        let merged = merge_secrets(&new, &stored);
        assert_eq!(merged.secret_access_key.expect("kept").expose_secret(), "old");
        assert!(merged.identity.is_none());
    }
}
