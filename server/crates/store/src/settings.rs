//! The console's settings, stored as plain JSON or encrypted. Secrets must use encrypted settings, which are bound to
//! their name.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::{EncryptedValue, EncryptionContext};
use crate::{Result, Store, Tx};
use secrecy::SecretString;
use serde::Serialize;
use serde::de::DeserializeOwned;

const READ_ACTION: &str = "reading a setting";

pub(crate) const PURPOSE: &str = "setting";

pub(crate) fn encryption_context(name: &str) -> EncryptionContext<'_> {
    EncryptionContext { table: "sealed_settings", row: name, purpose: PURPOSE }
}

pub(crate) fn upsert_encrypted(name: &str, encrypted: EncryptedValue) -> Query {
    let query = sqlx::query(
        "INSERT INTO sealed_settings (name, key_id, sealed) VALUES (?, ?, ?)
         ON CONFLICT (name) DO UPDATE SET key_id = excluded.key_id, sealed = excluded.sealed",
    );
    query.bind(name).bind(encrypted.key_id).bind(encrypted.bytes)
}

fn select_encrypted(name: &str) -> Query {
    sqlx::query("SELECT key_id, sealed FROM sealed_settings WHERE name = ?").bind(name)
}

async fn fetch_plain_setting<T: DeserializeOwned>(db: &mut impl RowReader, name: &str) -> Result<Option<T>> {
    let row = db.optional(sqlx::query("SELECT value FROM settings WHERE name = ?").bind(name), READ_ACTION).await?;
    row.map(|row| row.json("value")).transpose()
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A setting, or `None` if it was never set. Fails with `Corrupt` if it does not deserialize as `T`.
    pub async fn setting<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        fetch_plain_setting(&mut self.reader(), name).await
    }

    /// A decrypted setting, or `None` if it was never set.
    pub async fn encrypted_setting(&self, name: &str) -> Result<Option<SecretString>> {
        match self.reader().optional(select_encrypted(name), READ_ACTION).await? {
            Some(row) => self.decrypt(encryption_context(name), &encrypted_from_row(&row)?).map(Some),
            None => Ok(None),
        }
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn setting<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>> {
        fetch_plain_setting(self, name).await
    }

    /// Stores a setting unencrypted. Never use this for a secret.
    pub async fn set_setting<T: Serialize + Sync>(&mut self, name: &str, value: &T) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO settings (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        );
        self.execute(query.bind(name).bind(cells::json(name, value)?), "saving a setting").await?;
        Ok(())
    }

    /// Deletes a setting, whether plain or encrypted. Returns whether it existed.
    pub async fn delete_setting(&mut self, name: &str) -> Result<bool> {
        const ACTION: &str = "deleting a setting";
        let plain = self.execute(sqlx::query("DELETE FROM settings WHERE name = ?").bind(name), ACTION).await?;
        let encrypted =
            self.execute(sqlx::query("DELETE FROM sealed_settings WHERE name = ?").bind(name), ACTION).await?;
        Ok(plain + encrypted > 0)
    }

    /// Reads an encrypted setting within the transaction. Call this before generating a value, so that two processes
    /// that start at once use the same value.
    pub async fn encrypted_setting(&mut self, name: &str) -> Result<Option<SecretString>> {
        match self.optional(select_encrypted(name), READ_ACTION).await? {
            Some(row) => self.decrypt(encryption_context(name), &encrypted_from_row(&row)?).map(Some),
            None => Ok(None),
        }
    }

    pub async fn set_encrypted_setting(&mut self, name: &str, secret: &SecretString) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(name), secret)?;
        self.execute(upsert_encrypted(name, encrypted), "saving a setting").await?;
        Ok(())
    }
}
