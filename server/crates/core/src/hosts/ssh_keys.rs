//! Imported SSH keys and agents. A private key is validated, encrypted and never returned. A key in use cannot be
//! deleted.

mod rotation;

use crate::audit::AuditDraft;
use crate::error::{CoreError, capitalize};
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::hosts::HostSummary;
use quorate_domain::hosts::ssh_key::{SshKey, check_agent_socket_path};
use quorate_domain::names::check_name;
use quorate_domain::{Problem, SecretId, SshKeyId};
use quorate_operations::CallError;
use quorate_remote::{ConsoleKey, KeyImportError, Login, list_agent_keys};
use quorate_store::{SshKeyKind, SshKeyRow};
use secrecy::{ExposeSecret, SecretString};
use std::path::Path;

/// A private key to import. It has no `Debug`, so that the key cannot be logged.
pub struct NewSshKey {
    pub name: String,
    /// The contents of the key file.
    pub private_key: SecretString,
    pub passphrase: Option<SecretString>,
}

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Lists all SSH keys, sorted by name, including the keys that each agent currently offers.
    pub async fn ssh_keys(&self, _permit: &Permit<act::ViewHosts>) -> Result<Vec<SshKey>, CoreError> {
        let (rows, hosts) = (self.store.ssh_keys().await?, self.store.hosts().await?);
        Ok(futures::future::join_all(rows.into_iter().map(|row| to_ssh_key(row, &hosts))).await)
    }

    /// Lists the IDs and names of all SSH keys, for choosing a host's key.
    pub async fn ssh_key_names(&self, _permit: &Permit<act::ViewHosts>) -> Result<Vec<(SshKeyId, String)>, CoreError> {
        Ok(self.store.ssh_keys().await?.into_iter().map(|row| (row.id, row.name)).collect())
    }

    /// Validates a private key, stores it encrypted and returns its public key.
    pub async fn import_ssh_key(&self, permit: &Permit<act::ManageHosts>, new: NewSshKey) -> Result<SshKey, CoreError> {
        check_name(&new.name).map_err(|reason| Problem::field("name", reason))?;
        let passphrase = new.passphrase.as_ref().filter(|passphrase| !passphrase.expose_secret().is_empty());
        let parsed = self.pool()?.import_key(&new.private_key, passphrase, &new.name).await;
        let key = parsed.map_err(|error| match error {
            KeyImportError::PassphraseMissing | KeyImportError::PassphraseWrong => {
                CoreError::from(Problem::field("passphrase", error.to_string()))
            }
            KeyImportError::Unreadable { detail } => Problem::field("private_key", detail).into(),
            KeyImportError::Local(error) => CoreError::internal_with_source("cannot read the private key", error),
        })?;
        let pem =
            key.to_pem().map_err(|error| CoreError::internal_with_source("cannot encode the private key", error))?;
        let public_key = key.public_key_info();
        if let Some(existing) =
            self.store.ssh_keys().await?.into_iter().find(|existing| has_fingerprint(existing, &public_key.fingerprint))
        {
            return Err(Problem::field("private_key", format!("This key already exists as {}", existing.name)).into());
        }
        let detail = format!("imported {}", public_key.fingerprint);
        self.store_ssh_key(permit, new.name, SshKeyKind::Imported(public_key), Some(&pem), &detail).await
    }

    /// Registers an SSH agent, which must be reachable.
    pub async fn add_ssh_agent(
        &self,
        permit: &Permit<act::ManageHosts>,
        name: String,
        socket: String,
    ) -> Result<SshKey, CoreError> {
        check_name(&name).map_err(|reason| Problem::field("name", reason))?;
        check_agent_socket_path(&socket).map_err(|reason| Problem::field("socket", reason))?;
        list_agent_keys(Path::new(&socket)).await.map_err(|reason| Problem::field("socket", capitalize(&reason)))?;
        let detail = format!("agent at {socket}");
        self.store_ssh_key(permit, name, SshKeyKind::Agent(socket), None, &detail).await
    }

    async fn store_ssh_key(
        &self,
        permit: &Permit<act::ManageHosts>,
        name: String,
        kind: SshKeyKind,
        private: Option<&SecretString>,
        detail: &str,
    ) -> Result<SshKey, CoreError> {
        let now = self.clock.now();
        let row = SshKeyRow {
            id: SshKeyId::from_random(self.random()),
            name,
            kind,
            created_at: now,
            console_key_retired_at: None,
        };
        let private = private.map(|private| (SecretId::from_random(self.random()), private));
        let mut tx = self.store.begin().await?;
        tx.insert_ssh_key(&row, private).await?;
        AuditDraft::by(permit.actor(), "ssh_key.add", &row.name).detail(detail).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(to_ssh_key(row, &[]).await)
    }

    /// Deletes a key without changing authorized_keys on any host. Returns `Conflict` while hosts use the key.
    pub async fn delete_ssh_key(&self, permit: &Permit<act::ManageHosts>, id: &SshKeyId) -> Result<(), CoreError> {
        let row = self.store.ssh_key(id).await?.ok_or_else(|| CoreError::not_found("SSH key", id))?;
        if row.console_key_retired_at.is_some() {
            self.ensure_no_rotation_running().await?;
        }
        let mut tx = self.store.begin().await?;
        tx.delete_ssh_key(id).await?;
        AuditDraft::by(permit.actor(), "ssh_key.delete", &row.name).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        if let SshKeyKind::Imported(public_key) = &row.kind {
            self.pool()?.remove_key(&public_key.fingerprint);
        }
        self.load_keys_into_pool().await
    }

    /// Returns the SSH credentials for a host.
    pub(crate) async fn ssh_login_for(&self, host: &HostSummary) -> Result<Login, CallError> {
        let Some(id) = &host.key else { return Ok(Login::Console) };
        let to_message = |error| crate::error::chain(&error);
        let row = self.store.ssh_key(id).await.map_err(to_message)?;
        let row = row.ok_or("the host's SSH key no longer exists; choose another key")?;
        if row.console_key_retired_at.is_some() {
            return Ok(Login::Console);
        }
        match row.kind {
            SshKeyKind::Agent(socket) => Ok(Login::Agent(socket.into())),
            SshKeyKind::Imported(_) => {
                let pem = self.store.private_ssh_key(id).await.map_err(to_message)?;
                let pem = pem.ok_or("the host's SSH key no longer exists; choose another key")?;
                ConsoleKey::from_pem(&pem).map(Login::Key).map_err(CallError::from)
            }
        }
    }

    /// Fails with an error at `field` if the key does not exist.
    pub(crate) async fn ensure_ssh_key_exists(&self, field: &str, id: Option<&SshKeyId>) -> Result<(), CoreError> {
        match id {
            Some(id) if self.store.ssh_key(id).await?.is_none() => {
                Err(Problem::field(field, "This SSH key no longer exists; choose another key").into())
            }
            _ => Ok(()),
        }
    }
}

fn has_fingerprint(row: &SshKeyRow, fingerprint: &str) -> bool {
    matches!(&row.kind, SshKeyKind::Imported(public_key) if public_key.fingerprint == fingerprint)
}

async fn to_ssh_key(row: SshKeyRow, hosts: &[HostSummary]) -> SshKey {
    let (socket, offered) = match row.kind {
        SshKeyKind::Imported(public_key) => (None, Ok(vec![public_key])),
        SshKeyKind::Agent(socket) => {
            let offered = list_agent_keys(Path::new(&socket)).await;
            (Some(socket), offered)
        }
    };
    let (keys, problem) = match offered {
        Ok(keys) => (keys, String::new()),
        Err(problem) => (Vec::new(), capitalize(&problem)),
    };
    let using_key = hosts.iter().filter(|host| host.key.as_ref() == Some(&row.id));
    let hosts = using_key.map(|host| host.name.clone()).collect();
    let SshKeyRow { id, name, created_at, console_key_retired_at, .. } = row;
    SshKey { id, name, socket, keys, problem, hosts, created_at, retired_at: console_key_retired_at }
}
