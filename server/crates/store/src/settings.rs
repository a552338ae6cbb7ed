//! The console's settings, plain (JSON) and sealed. Invariant: a secret is never a plain setting; a sealed one is bound
//! to its name. Which settings there are is known to their users in `core`.

use crate::{
    Result, Store, Tx,
    cells::{self, Cells},
    encryption::EncryptionContext,
    secrets::encrypted_from_row,
    tx::{Db, Query},
};
use secrecy::SecretString;
use serde::{Serialize, de::DeserializeOwned};

const READING: &str = "reading a setting";

/// What every sealed setting is sealed for.
pub(crate) const PURPOSE: &str = "setting";

fn encryption_context(name: &str) -> EncryptionContext<'_> {
    EncryptionContext { table: "sealed_settings", row: name, purpose: PURPOSE }
}

fn select_encrypted(name: &str) -> Query {
    sqlx::query("SELECT key_id, sealed FROM sealed_settings WHERE name = ?").bind(name)
}

async fn fetch_plain<T: DeserializeOwned>(db: &mut impl Db, name: &str) -> Result<Option<T>> {
    let row = db.optional(sqlx::query("SELECT value FROM settings WHERE name = ?").bind(name), READING).await?;
    row.map(|row| row.json("value")).transpose()
}

impl Store {
    /// A setting; none when it was never set.
    ///
    /// # Errors
    /// `Corrupt` when it has another shape.
    pub async fn setting<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        fetch_plain(&mut self.reader(), name).await
    }

    /// A sealed setting; none when it was never set.
    ///
    /// # Errors
    /// `Unseal`, `KeyWrong`.
    pub async fn encrypted_setting(&self, name: &str) -> Result<Option<SecretString>> {
        match self.reader().optional(select_encrypted(name), READING).await? {
            Some(row) => self.decrypt(encryption_context(name), &encrypted_from_row(&row)?).map(Some),
            None => Ok(None),
        }
    }
}

impl Tx {
    /// A setting as this change sees it.
    ///
    /// # Errors
    /// `Corrupt` when it has another shape.
    pub async fn setting<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>> {
        fetch_plain(self, name).await
    }

    /// Sets a setting. Never a secret.
    ///
    /// # Errors
    /// `Corrupt` when the value cannot be JSON.
    pub async fn set_setting<T: Serialize + Sync>(&mut self, name: &str, value: &T) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO settings (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        );
        self.execute(query.bind(name).bind(cells::json(name, value)?), "saving a setting").await?;
        Ok(())
    }

    /// Takes a setting away, plain and sealed; false when there was none.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_setting(&mut self, name: &str) -> Result<bool> {
        const ACTION: &str = "deleting a setting";
        let plain = self.execute(sqlx::query("DELETE FROM settings WHERE name = ?").bind(name), ACTION).await?;
        let encrypted =
            self.execute(sqlx::query("DELETE FROM sealed_settings WHERE name = ?").bind(name), ACTION).await?;
        Ok(plain + encrypted > 0)
    }

    /// A sealed setting as this change sees it: look before setting, and two processes that start at once agree.
    ///
    /// # Errors
    /// `Unseal`, `KeyWrong`.
    pub async fn encrypted_setting(&mut self, name: &str) -> Result<Option<SecretString>> {
        match self.optional(select_encrypted(name), READING).await? {
            Some(row) => self.decrypt(encryption_context(name), &encrypted_from_row(&row)?).map(Some),
            None => Ok(None),
        }
    }

    /// Seals and sets a setting.
    ///
    /// # Errors
    /// The database failed.
    pub async fn set_encrypted_setting(&mut self, name: &str, secret: &SecretString) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(name), secret)?;
        let query = sqlx::query(
            "INSERT INTO sealed_settings (name, key_id, sealed) VALUES (?, ?, ?)
             ON CONFLICT (name) DO UPDATE SET key_id = excluded.key_id, sealed = excluded.sealed",
        )
        .bind(name)
        .bind(encrypted.key_id)
        .bind(encrypted.bytes);
        self.execute(query, "saving a setting").await?;
        Ok(())
    }
}
