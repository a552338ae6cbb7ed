//! Encrypted secrets, stored by ID. A secret is bound to its ID and purpose, so reading it with another purpose or from
//! another row fails.

pub(crate) mod encryption;
pub(crate) mod master_key;
pub(crate) mod rotate;

use crate::database::cells::RowExt;
use crate::database::tx::{Query, RowReader};
use crate::secrets::encryption::{EncryptedValue, EncryptionContext};
use crate::{Result, Store, Tx};
use quorate_domain::{SecretId, Timestamp};
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;

pub const CLUSTER_ACCESS_PURPOSE: &str = "access to a cluster";

fn encryption_context<'a>(id: &'a SecretId, purpose: &'a str) -> EncryptionContext<'a> {
    EncryptionContext { table: "secrets", row: id.as_str(), purpose }
}

fn select_secret(id: &SecretId) -> Query {
    sqlx::query("SELECT key_id, sealed FROM secrets WHERE id = ?").bind(id.as_str())
}

pub(crate) fn encrypted_from_row(row: &SqliteRow) -> Result<EncryptedValue> {
    Ok(EncryptedValue { key_id: row.cell("key_id")?, bytes: row.cell("sealed")? })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// Decrypts a secret. Fails with `Decrypt` if it was modified, or encrypted for another purpose or row.
    pub async fn secret(&self, id: &SecretId, purpose: &str) -> Result<Option<SecretString>> {
        match self.reader().optional(select_secret(id), "reading a secret").await? {
            Some(row) => self.decrypt(encryption_context(id, purpose), &encrypted_from_row(&row)?).map(Some),
            None => Ok(None),
        }
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn secret(&mut self, id: &SecretId, purpose: &str) -> Result<Option<SecretString>> {
        match self.optional(select_secret(id), "reading a secret").await? {
            Some(row) => self.decrypt(encryption_context(id, purpose), &encrypted_from_row(&row)?).map(Some),
            None => Ok(None),
        }
    }

    pub async fn put_secret(
        &mut self,
        id: &SecretId,
        purpose: &str,
        secret: &SecretString,
        now: Timestamp,
    ) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(id, purpose), secret)?;
        let query = sqlx::query(
            "INSERT INTO secrets (id, purpose, key_id, sealed, updated_at) VALUES (?, ?, ?, ?, ?)
             ON CONFLICT (id) DO UPDATE SET purpose = excluded.purpose, key_id = excluded.key_id,
                 sealed = excluded.sealed, updated_at = excluded.updated_at",
        )
        .bind(id.as_str())
        .bind(purpose)
        .bind(encrypted.key_id)
        .bind(encrypted.bytes)
        .bind(now.0);
        self.execute(query, "saving a secret").await?;
        Ok(())
    }

    /// Deletes a secret. Returns whether it existed.
    pub async fn delete_secret(&mut self, id: &SecretId) -> Result<bool> {
        let query = sqlx::query("DELETE FROM secrets WHERE id = ?").bind(id.as_str());
        Ok(self.execute(query, "deleting a secret").await? > 0)
    }
}
