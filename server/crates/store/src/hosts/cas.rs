//! SSH host CAs, and the host keys from pasted known_hosts lines. Only public keys are stored. A CA cannot be deleted
//! while a host is trusted through it.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::hosts::ssh_key::SshPublicKey;
use quorate_domain::hosts::{HostKey, Trust};
use quorate_domain::{HostCaId, HostId, Timestamp};
use serde::{Deserialize, Serialize};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostCaRow {
    pub id: HostCaId,
    pub name: String,
    /// The addresses that the CA may certify, as known_hosts patterns.
    pub patterns: String,
    /// The public key, without a comment.
    pub key: SshPublicKey,
    pub created_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct PastedHostKeys {
    /// The expected host keys. Empty once the host is trusted.
    pub keys: Vec<HostKey>,
    /// Keys that must never be trusted.
    pub revoked: Vec<HostKey>,
    /// The actor who pasted the lines, as named in the audit log.
    #[serde(rename = "by")]
    pub pasted_by: String,
}

const READ_ACTION: &str = "reading host CAs";

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!("SELECT id, name, patterns, public_key, fingerprint, created_at FROM host_cas ", $tail))
    };
}

fn ca_from_row(row: &SqliteRow) -> Result<HostCaRow> {
    Ok(HostCaRow {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        patterns: row.cell("patterns")?,
        key: SshPublicKey { line: row.cell("public_key")?, fingerprint: row.cell("fingerprint")? },
        created_at: row.timestamp("created_at")?,
    })
}

async fn fetch_all(db: &mut impl RowReader) -> Result<Vec<HostCaRow>> {
    db.all(select!("ORDER BY name"), READ_ACTION).await?.iter().map(ca_from_row).collect()
}

async fn fetch_pasted_keys(db: &mut impl RowReader, host: &HostId) -> Result<PastedHostKeys> {
    let query = sqlx::query("SELECT pasted_keys FROM hosts WHERE id = ? AND pasted_keys IS NOT NULL");
    let row = db.optional(query.bind(host.as_str()), "reading the known_hosts keys of a host").await?;
    row.map_or_else(|| Ok(PastedHostKeys::default()), |row| row.json("pasted_keys"))
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn host_cas(&self) -> Result<Vec<HostCaRow>> {
        fetch_all(&mut self.reader()).await
    }

    pub async fn host_ca(&self, id: &HostCaId) -> Result<Option<HostCaRow>> {
        let query = select!("WHERE id = ?").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(ca_from_row).transpose()
    }

    /// A host's pasted keys. Empty if the host does not exist.
    pub async fn pasted_keys(&self, host: &HostId) -> Result<PastedHostKeys> {
        fetch_pasted_keys(&mut self.reader(), host).await
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn host_cas(&mut self) -> Result<Vec<HostCaRow>> {
        fetch_all(self).await
    }

    /// Adds a host CA. Fails with `Conflict` on `name`.
    pub async fn insert_host_ca(&mut self, row: &HostCaRow) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO host_cas (id, name, patterns, public_key, fingerprint, created_at) VALUES (?, ?, ?, ?, ?, ?)",
        )
        .bind(row.id.as_str())
        .bind(row.name.as_str())
        .bind(row.patterns.as_str())
        .bind(row.key.line.as_str())
        .bind(row.key.fingerprint.as_str())
        .bind(row.created_at.0);
        self.execute(query, "adding a host CA").await?;
        Ok(())
    }

    /// Deletes a host CA. Fails with `Conflict` while a host is trusted through it.
    pub async fn delete_host_ca(&mut self, id: &HostCaId) -> Result<()> {
        let uses_this_ca = |trust: &Trust| matches!(trust, Trust::Trusted { ca: Some(ca), .. } if ca == id);
        if let Some(host) = self.hosts().await?.into_iter().find(|host| uses_this_ca(&host.trust)) {
            return Err(StoreError::Conflict {
                field: "",
                message: format!("host {} is trusted through this CA", host.name),
            });
        }
        let query = sqlx::query("DELETE FROM host_cas WHERE id = ?").bind(id.as_str());
        self.execute_expecting_change(query, "removing a host CA", || StoreError::not_found("host CA", id)).await
    }

    pub async fn pasted_keys(&mut self, host: &HostId) -> Result<PastedHostKeys> {
        fetch_pasted_keys(self, host).await
    }

    pub async fn set_pasted_keys(&mut self, host: &HostId, keys: &PastedHostKeys) -> Result<()> {
        let has_keys = !keys.keys.is_empty() || !keys.revoked.is_empty();
        let text = has_keys.then(|| cells::json("pasted_keys", keys)).transpose()?;
        let query = sqlx::query("UPDATE hosts SET pasted_keys = ? WHERE id = ?").bind(text).bind(host.as_str());
        self.execute_expecting_change(query, "saving the known_hosts keys of a host", || {
            StoreError::not_found("host", host)
        })
        .await
    }
}
