//! Backup storage locations. A location is tested before it is saved and may not overlap another. Its secrets are
//! encrypted and never returned, and it cannot be moved while it has snapshots.

mod access_key;
mod places;
mod relocate;

use crate::{
    audit::AuditDraft,
    backups::Backups,
    error::{CoreError, chain},
    permit::{Permit, act},
};
use quorate_domain::{
    Problem, ProblemKind, SecretId, VaultId,
    snapshots::{NewVault, Vault, VaultPlace},
    wide::Wide,
    words::counted,
};
use quorate_store::{StoreError, Tx, VAULT_IDENTITY, VAULT_SECRET, VaultRow};
use quorate_vault::{Vault as Place, VaultError, VaultSecrets};
use secrecy::{ExposeSecret, SecretString};

/// The name of the vault that every console begins with.
const FIRST: &str = "local";
/// Its directory, relative to the data directory.
const DEFAULT_DIRECTORY: &str = "vault";

/// Secrets that come with a vault. What is none stays as it is; an empty one is forgotten.
#[derive(Clone, Default)]
pub struct NewVaultSecrets {
    /// The secret half of its access key.
    pub secret_access_key: Option<SecretString>,
    /// The session token of a temporary access key. A new secret access key without one deletes the stored token.
    pub session_token: Option<SecretString>,
    /// An age identity that decrypts its snapshots.
    pub identity: Option<SecretString>,
}

impl Backups {
    /// All vaults, oldest first.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn vaults(&self, _permit: &Permit<act::ViewSnapshots>) -> Result<Vec<Vault>, CoreError> {
        Ok(self.store.vaults().await?.into_iter().map(|row| row.vault).collect())
    }

    /// One vault.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn vault(&self, _permit: &Permit<act::ViewSnapshots>, id: &VaultId) -> Result<Vault, CoreError> {
        Ok(self.vault_row(id).await?.vault)
    }

    /// Makes a vault, after its place was tried.
    ///
    /// # Errors
    /// `Invalid` at a field, also for a place that another vault has; `Conflict` for a taken name; `Unreachable` when the place cannot
    /// be used.
    pub async fn create_vault(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        new: NewVault,
        secrets: NewVaultSecrets,
    ) -> Result<Vault, CoreError> {
        let row = VaultRow { vault: self.blank(new)?, secret: None, identity: None };
        let secrets = secrets.for_storage(&row.vault.place)?;
        let apart = self.apart(&row.vault).await?;
        let place = self.try_place(&row, &opened(&secrets, &VaultSecrets::default())).await?;
        let (row, now) = (self.with_ids(row, &secrets), self.clock.now());
        let mut tx = self.store.begin().await?;
        apart.still(&mut tx).await?;
        self.seal(&mut tx, &row, &secrets).await?;
        tx.insert_vault(&row).await?;
        let draft = AuditDraft::by(permit.actor(), "vault.create", &row.vault.name);
        draft.detail(&place_words(&row.vault.place)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.mark_new(&row.vault, &place).await;
        Ok(self.vault_row(&row.vault.id).await?.vault)
    }

    /// Changes a vault, after its place was tried with what is new.
    ///
    /// # Errors
    /// As [`Backups::create_vault`]; `Conflict` when snapshots would be looked for in another place than where they are.
    pub async fn edit_vault(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &VaultId,
        new: NewVault,
        secrets: NewVaultSecrets,
    ) -> Result<Vault, CoreError> {
        let old = self.vault_row(id).await?;
        let vault = Vault { id: old.vault.id.clone(), at: old.vault.at, ..self.blank(new)? };
        let secrets = secrets.for_storage(&vault.place)?;
        if old.vault.snapshots > 0 && !same_place(&old.vault.place, &vault.place) {
            let title = format!(
                "Cannot change the location of {}: it contains {}",
                old.vault.name,
                counted(old.vault.snapshots.into(), "snapshot")
            );
            return Err(Problem::new(ProblemKind::Conflict, title)
                .with_detail("Add backup storage for the new location, and delete this storage when it is empty.")
                .into());
        }
        if !same_place(&old.vault.place, &vault.place) && !self.store.console_backups_in(id).await?.is_empty() {
            let title = format!("Cannot change the location of {}: it contains console backups", old.vault.name);
            return Err(Problem::new(ProblemKind::Conflict, title)
                .with_detail("Add backup storage for the new location, and use it for future console backups.")
                .into());
        }
        let vault = Vault { snapshots: old.vault.snapshots, ..vault };
        let row = VaultRow { vault, secret: old.secret.clone(), identity: old.identity.clone() };
        let moves = old.vault.place != row.vault.place;
        let apart = if moves { Some(self.apart(&row.vault).await?) } else { None };
        let place = self.try_place(&row, &opened(&secrets, &self.vault_secrets(&old).await?)).await?;
        if row.vault.snapshots > 0 {
            self.vouch_for(&row.vault, &place).await?;
        }
        let row = self.with_ids(row, &secrets);
        let mut tx = self.store.begin().await?;
        if let Some(apart) = apart {
            apart.still(&mut tx).await?;
        }
        self.seal(&mut tx, &row, &secrets).await?;
        tx.update_vault(&row).await?;
        for gone in [(&old.secret, &row.secret), (&old.identity, &row.identity)] {
            if let (Some(secret), None) = gone {
                tx.delete_secret(secret).await?;
            }
        }
        let draft = AuditDraft::by(permit.actor(), "vault.edit", &row.vault.name);
        draft.detail(&place_words(&row.vault.place)).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        if row.vault.snapshots == 0 {
            self.mark_new(&row.vault, &place).await;
        }
        Ok(self.vault_row(id).await?.vault)
    }

    /// Whoever made or moved a vault said where it is, and it works there.
    async fn mark_new(&self, vault: &Vault, place: &Place) {
        if let Err(error) = self.mark_vault(vault, place).await {
            // Found and marked at its first use.
            tracing::warn!(vault = vault.name, error = chain(&error), "cannot write the marker file to backup storage");
        }
    }

    /// Forgets a vault and its secrets. What lies in it stays there.
    ///
    /// # Errors
    /// `Conflict` while it has snapshots or schedules; `NotFound`.
    pub async fn delete_vault(&self, permit: &Permit<act::ManageSnapshots>, id: &VaultId) -> Result<(), CoreError> {
        let row = self.vault_row(id).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_vault(id).await?;
        Self::forget_mark(&mut tx, id).await?;
        let draft = AuditDraft::by(permit.actor(), "vault.delete", &row.vault.name);
        draft.detail(&place_words(&row.vault.place)).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Tries a vault out: writes, reads and deletes a probe. What is wrong stands in its `problem` from then on.
    ///
    /// # Errors
    /// `NotFound`; the storage failed.
    pub async fn try_vault(&self, _permit: &Permit<act::ManageSnapshots>, id: &VaultId) -> Result<Vault, CoreError> {
        let row = self.vault_row(id).await?;
        let tried = match self.place(&row).await {
            Ok(place) => match place.try_out().await {
                Ok(()) => self.vouch_for(&row.vault, &place).await.map_err(|error| Problem::from(error).title),
                Err(error) => Err(error.to_string()),
            },
            Err(error) => Err(chain(&error)),
        };
        self.note_vault(id, tried.err().as_deref().unwrap_or_default()).await?;
        Ok(self.vault_row(id).await?.vault)
    }

    /// Notes how a vault was found to be.
    pub(crate) async fn note_vault(&self, id: &VaultId, problem: &str) -> Result<(), StoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_vault_problem(id, problem).await?;
        tx.commit().await
    }

    /// A console without any vault gets one on its own disk.
    pub(crate) async fn have_a_vault(&self) -> Result<(), CoreError> {
        if !self.store.vaults().await?.is_empty() {
            return Ok(());
        }
        let directory = self.config.data_dir.join(DEFAULT_DIRECTORY).display().to_string();
        let place = VaultPlace::Local { directory };
        let new = NewVault { name: FIRST.into(), place, budget: None, recipient: None };
        let mut vault = match self.blank(new) {
            Ok(vault) => vault,
            // A data directory with a path that no vault can have: a person makes one elsewhere.
            Err(error) => {
                tracing::warn!(error = chain(&error), "cannot create the default backup storage");
                return Ok(());
            }
        };
        let row = |vault| VaultRow { vault, secret: None, identity: None };
        let place = self.try_place(&row(vault.clone()), &VaultSecrets::default()).await;
        if let Err(error) = &place {
            vault.problem = chain(error);
        }
        let mut tx = self.store.begin().await?;
        tx.insert_vault(&row(vault.clone())).await?;
        AuditDraft::by_console("vault.create", FIRST).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        if let Ok(place) = place {
            self.mark_new(&vault, &place).await;
        }
        Ok(())
    }

    /// The vault that is used where nobody names one: the oldest.
    pub(crate) async fn default_vault(&self) -> Result<VaultRow, CoreError> {
        self.store
            .vaults()
            .await?
            .into_iter()
            .next()
            .ok_or_else(|| Problem::field("vault", "No backup storage is configured: add backup storage first").into())
    }

    /// Where an operation saves what there is before it changes it: the oldest vault with which nothing is wrong. One that is gone stays the
    /// oldest for as long as the console knows its snapshots.
    pub(crate) async fn sound_vault(&self) -> Result<VaultRow, CoreError> {
        let sound = self.store.vaults().await?.into_iter().find(|row| row.vault.problem.is_empty());
        if let Some(row) = sound { Ok(row) } else { self.default_vault().await }
    }

    pub(crate) async fn vault_row(&self, id: &VaultId) -> Result<VaultRow, CoreError> {
        self.store.vault(id).await?.ok_or_else(|| CoreError::not_found("backup storage", id))
    }

    /// A vault with its secrets unsealed, as long as the handle lives.
    pub(crate) async fn place(&self, row: &VaultRow) -> Result<Place, CoreError> {
        self.open_place(&row.vault, &self.vault_secrets(row).await?)
    }

    fn open_place(&self, vault: &Vault, stored: &VaultSecrets) -> Result<Place, CoreError> {
        let (secret_access_key, session_token) = access_key::split(stored.secret_access_key.as_ref());
        let (aws_chain, identity) = (self.config.aws_chain.clone(), stored.identity.clone());
        let secrets = VaultSecrets { secret_access_key, session_token, aws_chain, identity };
        Place::open(&vault.place, vault.recipient.as_deref(), &secrets).map_err(vault_problem)
    }

    async fn vault_secrets(&self, row: &VaultRow) -> Result<VaultSecrets, CoreError> {
        let secret_access_key = self.unsealed(row.secret.as_ref(), VAULT_SECRET).await?;
        let identity = self.unsealed(row.identity.as_ref(), VAULT_IDENTITY).await?;
        Ok(VaultSecrets { secret_access_key, identity, ..VaultSecrets::default() })
    }

    async fn unsealed(&self, id: Option<&SecretId>, purpose: &str) -> Result<Option<SecretString>, CoreError> {
        match id {
            Some(id) => Ok(self.store.secret(id, purpose).await?),
            None => Ok(None),
        }
    }

    async fn try_place(&self, row: &VaultRow, secrets: &VaultSecrets) -> Result<Place, CoreError> {
        let place = self.open_place(&row.vault, secrets)?;
        place.try_out().await.map_err(vault_problem)?;
        Ok(place)
    }

    fn blank(&self, new: NewVault) -> Result<Vault, CoreError> {
        let wrong = new.validate();
        if !wrong.is_empty() {
            return Err(Problem::invalid(wrong).into());
        }
        let NewVault { name, place, budget, recipient } = new;
        Ok(Vault {
            id: VaultId::from_random(self.random()),
            name: name.trim().to_owned(),
            place,
            budget,
            used: Wide(0),
            snapshots: 0,
            recipient,
            has_identity: false,
            at: self.clock.now(),
            problem: String::new(),
        })
    }

    /// Ids for secrets that are new; none for those that are forgotten.
    fn with_ids(&self, row: VaultRow, secrets: &NewVaultSecrets) -> VaultRow {
        let id = |old: Option<SecretId>, new: &Option<SecretString>| match new {
            None => old,
            Some(new) if new.expose_secret().is_empty() => None,
            Some(_) => Some(old.unwrap_or_else(|| SecretId::from_random(self.random()))),
        };
        let secret = id(row.secret, &secrets.secret_access_key);
        VaultRow { secret, identity: id(row.identity, &secrets.identity), vault: row.vault }
    }

    async fn seal(&self, tx: &mut Tx, row: &VaultRow, secrets: &NewVaultSecrets) -> Result<(), CoreError> {
        let given = [
            (&row.secret, &secrets.secret_access_key, VAULT_SECRET),
            (&row.identity, &secrets.identity, VAULT_IDENTITY),
        ];
        for (id, secret, purpose) in given {
            if let (Some(id), Some(secret)) = (id, secret) {
                tx.put_secret(id, purpose, secret, self.clock.now()).await?;
            }
        }
        Ok(())
    }
}

/// What a vault is opened with: what is new before what is kept.
fn opened(new: &NewVaultSecrets, kept: &VaultSecrets) -> VaultSecrets {
    let either = |new: &Option<SecretString>, kept: &Option<SecretString>| match new {
        None => kept.clone(),
        Some(new) => Some(new.clone()).filter(|secret| !secret.expose_secret().is_empty()),
    };
    VaultSecrets {
        secret_access_key: either(&new.secret_access_key, &kept.secret_access_key),
        identity: either(&new.identity, &kept.identity),
        ..VaultSecrets::default()
    }
}

/// Whether files of one are found in the other; how a store is reached may change.
fn same_place(old: &VaultPlace, new: &VaultPlace) -> bool {
    match (old, new) {
        (VaultPlace::Local { directory: old }, VaultPlace::Local { directory: new }) => old == new,
        (VaultPlace::S3 { bucket: b, prefix: p, .. }, VaultPlace::S3 { bucket, prefix, .. }) => {
            b == bucket && p == prefix
        }
        _ => false,
    }
}

pub(crate) fn place_words(place: &VaultPlace) -> String {
    match place {
        VaultPlace::Local { directory } => directory.clone(),
        VaultPlace::S3 { endpoint, bucket, prefix, .. } => {
            let credentials = if place.uses_aws_chain() { ", with the AWS credential chain" } else { "" };
            format!("{bucket}/{prefix} at {endpoint}{credentials}")
        }
    }
}

/// What a person is told when a vault did not do.
pub(crate) fn vault_problem(error: VaultError) -> CoreError {
    let said = error.to_string();
    if let Some(field) = error.field() {
        return Problem::field(field, said).into();
    }
    let kind = match &error {
        VaultError::NotThere { .. } => ProblemKind::NotFound,
        VaultError::Unreachable { .. } | VaultError::Remote { .. } => ProblemKind::Unreachable,
        VaultError::Source { .. } => ProblemKind::Invalid,
        _ => ProblemKind::Conflict,
    };
    Problem::new(kind, said).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::a_console;

    #[tokio::test]
    async fn what_an_operation_saves_goes_where_nothing_is_known_to_be_wrong() {
        let (dir, console) = a_console().await;
        let store = &console.store;
        console.backups.have_a_vault().await.expect("the first");
        let first = console.backups.default_vault().await.expect("the oldest").vault.id;
        let place = VaultPlace::Local { directory: dir.path().join("second").display().to_string() };
        let new = NewVault { name: "second".into(), place, budget: None, recipient: None };
        let second = VaultRow { vault: console.backups.blank(new).expect("a vault"), secret: None, identity: None };
        let mut tx = store.begin().await.expect("begins");
        tx.insert_vault(&second).await.expect("kept");
        tx.commit().await.expect("commits");
        let second = second.vault.id;
        for (wrong, wanted) in [(None, &first), (Some(&first), &second), (Some(&second), &first)] {
            if let Some(wrong) = wrong {
                console.backups.note_vault(wrong, "its disk is gone").await.expect("noted");
            }
            assert_eq!(console.backups.sound_vault().await.expect("a vault").vault.id, *wanted);
        }
    }

    #[test]
    fn how_a_store_is_reached_may_change_and_where_it_keeps_files_may_not() {
        let s3 = |endpoint: &str, bucket: &str, prefix: &str| VaultPlace::S3 {
            endpoint: endpoint.into(),
            region: String::new(),
            bucket: bucket.into(),
            prefix: prefix.into(),
            access_key_id: "key".into(),
            credentials: Default::default(),
            ca_certificate: String::new(),
            checksums: false,
        };
        let local = |directory: &str| VaultPlace::Local { directory: directory.into() };
        assert!(same_place(&s3("http://a", "b", "p"), &s3("https://c", "b", "p")));
        assert!(!same_place(&s3("http://a", "b", "p"), &s3("http://a", "b", "q")));
        assert!(same_place(&local("/a"), &local("/a")) && !same_place(&local("/a"), &local("/b")));
        assert!(!same_place(&local("/a"), &s3("http://a", "b", "p")));
    }

    #[test]
    fn a_secret_that_is_not_given_stays_and_an_empty_one_is_forgotten() {
        let kept =
            VaultSecrets { secret_access_key: Some("old".into()), identity: Some("mine".into()), ..Default::default() };
        let new = NewVaultSecrets { identity: Some("".into()), ..Default::default() };
        let opened = opened(&new, &kept);
        assert_eq!(opened.secret_access_key.expect("kept").expose_secret(), "old");
        assert!(opened.identity.is_none());
    }
}
