//! SSH keys for logging in to hosts. A private key is encrypted and bound to its row. A key cannot be deleted while a
//! host uses it. An agent's keys are not stored; they are queried when needed.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::hosts::ssh_key::SshPublicKey;
use quorate_domain::{HostId, SecretId, SshKeyId, Timestamp};
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshKeyRow {
    pub id: SshKeyId,
    pub name: String,
    pub kind: SshKeyKind,
    pub created_at: Timestamp,
    /// When this key was retired as the console's own SSH key. `None` if it was never the console's key.
    pub console_key_retired_at: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SshKeyKind {
    /// The private key is stored encrypted in the database.
    Imported(SshPublicKey),
    /// An SSH agent at this socket path has the private key.
    Agent(String),
}

const READ_ACTION: &str = "reading SSH keys";

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, name, line, fingerprint, secret, socket, created_at, own_until FROM ssh_keys ",
            $tail
        ))
    };
}

fn key_from_row(row: &SqliteRow) -> Result<SshKeyRow> {
    let kind = match row.cell::<Option<String>>("socket")? {
        Some(socket) => SshKeyKind::Agent(socket),
        None => SshKeyKind::Imported(SshPublicKey { line: row.cell("line")?, fingerprint: row.cell("fingerprint")? }),
    };
    Ok(SshKeyRow {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        kind,
        created_at: row.timestamp("created_at")?,
        console_key_retired_at: row.timestamp_opt("own_until")?,
    })
}

fn secret_purpose(key: &SshKeyId) -> String {
    format!("ssh key {key}")
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn ssh_keys(&self) -> Result<Vec<SshKeyRow>> {
        self.reader().all(select!("ORDER BY name"), READ_ACTION).await?.iter().map(key_from_row).collect()
    }

    pub async fn ssh_key(&self, id: &SshKeyId) -> Result<Option<SshKeyRow>> {
        let query = select!("WHERE id = ?").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(key_from_row).transpose()
    }

    /// The decrypted private key of an imported key, or `None` for an agent.
    pub async fn private_ssh_key(&self, id: &SshKeyId) -> Result<Option<SecretString>> {
        let query = sqlx::query("SELECT secret FROM ssh_keys WHERE id = ? AND secret IS NOT NULL").bind(id.as_str());
        match self.reader().optional(query, READ_ACTION).await? {
            Some(row) => self.secret(&row.parsed("secret")?, &secret_purpose(id)).await,
            None => Ok(None),
        }
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Adds a key. `private_key` is the private key of an imported key. Fails with `Conflict` on `name`.
    pub async fn insert_ssh_key(
        &mut self,
        row: &SshKeyRow,
        private_key: Option<(SecretId, &SecretString)>,
    ) -> Result<()> {
        self.savepoint().await?;
        let result = self.insert_ssh_key_inner(row, private_key).await;
        self.end_savepoint(result).await
    }

    async fn insert_ssh_key_inner(
        &mut self,
        row: &SshKeyRow,
        private_key: Option<(SecretId, &SecretString)>,
    ) -> Result<()> {
        let secret = match private_key {
            Some((id, value)) => {
                self.put_secret(&id, &secret_purpose(&row.id), value, row.created_at).await?;
                Some(id)
            }
            None => None,
        };
        let (public_key, socket) = match &row.kind {
            SshKeyKind::Imported(public_key) => (public_key.clone(), None),
            SshKeyKind::Agent(socket) => {
                (SshPublicKey { line: String::new(), fingerprint: String::new() }, Some(socket))
            }
        };
        let query = sqlx::query(
            "INSERT INTO ssh_keys (id, name, line, fingerprint, secret, socket, created_at, own_until)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(row.id.as_str())
        .bind(row.name.as_str())
        .bind(public_key.line)
        .bind(public_key.fingerprint)
        .bind(secret.as_ref().map(SecretId::as_str))
        .bind(socket.map(String::as_str))
        .bind(row.created_at.0)
        .bind(row.console_key_retired_at.map(|until| until.0));
        self.execute(query, "adding an SSH key").await?;
        Ok(())
    }

    /// Sets the SSH key for logging in to a host. `None` selects the console's own key.
    pub async fn set_host_ssh_key(&mut self, host: &HostId, key: Option<&SshKeyId>) -> Result<()> {
        let query = sqlx::query("UPDATE hosts SET login_key = ? WHERE id = ?");
        let query = query.bind(key.map(SshKeyId::as_str)).bind(host.as_str());
        self.execute_expecting_change(query, "changing a host", || StoreError::not_found("host", host)).await
    }

    /// Deletes a key and its encrypted private key. Fails with a `Conflict` that names the hosts that still use it.
    pub async fn delete_ssh_key(&mut self, id: &SshKeyId) -> Result<()> {
        let hosts = self.hosts().await?;
        let used_by: Vec<&str> =
            hosts.iter().filter(|host| host.key.as_ref() == Some(id)).map(|host| host.name.as_str()).collect();
        if !used_by.is_empty() {
            let message =
                format!("this SSH key is used by {}: select another key for each host first", used_by.join(", "));
            return Err(StoreError::Conflict { field: "", message });
        }
        self.savepoint().await?;
        let result = async {
            let query =
                sqlx::query("SELECT secret FROM ssh_keys WHERE id = ? AND secret IS NOT NULL").bind(id.as_str());
            let secret: Option<SecretId> =
                self.optional(query, READ_ACTION).await?.map(|row| row.parsed("secret")).transpose()?;
            let query = sqlx::query("DELETE FROM ssh_keys WHERE id = ?").bind(id.as_str());
            self.execute_expecting_change(query, "removing an SSH key", || StoreError::not_found("SSH key", id))
                .await?;
            if let Some(secret) = secret {
                self.delete_secret(&secret).await?;
            }
            Ok(())
        }
        .await;
        self.end_savepoint(result).await
    }
}
