//! TOTP second factors and recovery codes. The TOTP key is encrypted and bound to its user, and recovery codes are
//! stored as hashes. A single statement consumes a code, so that only one of two concurrent attempts succeeds.

use crate::database::cells::RowExt;
use crate::database::tx::{Query, RowReader};
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, Tx};
use quorate_domain::{Timestamp, UserId};
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading a second factor";
const UPDATE_ACTION: &str = "changing a second factor";
const MARK_USED_ACTION: &str = "marking a code as used";

/// A user's second factor. Does not implement `Debug`, because it contains the key.
pub struct SecondFactorRow {
    /// The TOTP key in base32.
    pub key: SecretString,
    /// When the user confirmed the second factor with a code. `None` while it is unconfirmed.
    pub confirmed_at: Option<Timestamp>,
    pub recovery_codes: u32,
}

pub(crate) const PURPOSE: &str = "key";

fn encryption_context(user: &UserId) -> EncryptionContext<'_> {
    EncryptionContext { table: "second_factors", row: user.as_str(), purpose: PURPOSE }
}

fn select_by_user(user: &UserId) -> Query {
    let query = sqlx::query(
        "SELECT key_id, sealed, confirmed_at,
             (SELECT count(*) FROM recovery_codes r WHERE r.user = second_factors.user) AS codes
         FROM second_factors WHERE user = ?",
    );
    query.bind(user.as_str())
}

fn second_factor_from_row(row: &SqliteRow, key: SecretString) -> Result<SecondFactorRow> {
    Ok(SecondFactorRow {
        key,
        confirmed_at: row.timestamp_opt("confirmed_at")?,
        recovery_codes: row.unsigned("codes")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A user's second factor, even if it is unconfirmed.
    pub async fn second_factor(&self, user: &UserId) -> Result<Option<SecondFactorRow>> {
        match self.reader().optional(select_by_user(user), READ_ACTION).await? {
            Some(row) => Ok(Some(second_factor_from_row(
                &row,
                self.decrypt(encryption_context(user), &encrypted_from_row(&row)?)?,
            )?)),
            None => Ok(None),
        }
    }

    pub async fn has_second_factor(&self, user: &UserId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM second_factors WHERE user = ? AND confirmed_at IS NOT NULL");
        Ok(self.reader().optional(query.bind(user.as_str()), READ_ACTION).await?.is_some())
    }

    pub async fn users_with_second_factor(&self) -> Result<Vec<UserId>> {
        let query = sqlx::query("SELECT user FROM second_factors WHERE confirmed_at IS NOT NULL");
        self.reader().all(query, READ_ACTION).await?.iter().map(|row| row.parsed("user")).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn second_factor(&mut self, user: &UserId) -> Result<Option<SecondFactorRow>> {
        match self.optional(select_by_user(user), READ_ACTION).await? {
            Some(row) => Ok(Some(second_factor_from_row(
                &row,
                self.decrypt(encryption_context(user), &encrypted_from_row(&row)?)?,
            )?)),
            None => Ok(None),
        }
    }

    /// Stores an unconfirmed second factor, replacing any earlier unconfirmed factor. Returns `false` if the user
    /// already has a confirmed second factor.
    pub async fn put_unconfirmed_second_factor(&mut self, user: &UserId, key: &SecretString) -> Result<bool> {
        let encrypted = self.encrypt(encryption_context(user), key)?;
        let query = sqlx::query(
            "INSERT INTO second_factors (user, key_id, sealed, last_step) VALUES (?, ?, ?, 0)
             ON CONFLICT (user) DO UPDATE SET key_id = excluded.key_id, sealed = excluded.sealed, last_step = 0
                 WHERE confirmed_at IS NULL",
        )
        .bind(user.as_str())
        .bind(encrypted.key_id)
        .bind(encrypted.bytes);
        Ok(self.execute(query, UPDATE_ACTION).await? > 0)
    }

    /// Confirms the second factor with the code of the TOTP time step `step`. Returns `false` if there is nothing to
    /// confirm.
    pub async fn confirm_second_factor(&mut self, user: &UserId, at: Timestamp, step: i64) -> Result<bool> {
        let query = sqlx::query(
            "UPDATE second_factors SET confirmed_at = ?, last_step = ? WHERE user = ? AND confirmed_at IS NULL",
        );
        let query = query.bind(at.0).bind(step).bind(user.as_str());
        Ok(self.execute(query, UPDATE_ACTION).await? > 0)
    }

    /// Consumes the code of the TOTP time step `step`. Returns `false` if a code of this or a later step was already
    /// used.
    pub async fn consume_totp_step(&mut self, user: &UserId, step: i64) -> Result<bool> {
        let query = sqlx::query(
            "UPDATE second_factors SET last_step = ?1 WHERE user = ?2 AND confirmed_at IS NOT NULL AND last_step < ?1",
        );
        Ok(self.execute(query.bind(step).bind(user.as_str()), MARK_USED_ACTION).await? > 0)
    }

    /// Consumes a recovery code. Returns `false` if it is unknown or already used.
    pub async fn consume_recovery_code(&mut self, user: &UserId, hash: &str) -> Result<bool> {
        let query = sqlx::query("DELETE FROM recovery_codes WHERE user = ? AND hash = ?");
        Ok(self.execute(query.bind(user.as_str()).bind(hash.to_owned()), MARK_USED_ACTION).await? > 0)
    }

    pub async fn set_recovery_codes(&mut self, user: &UserId, hashes: &[String]) -> Result<()> {
        self.savepoint().await?;
        let result = self.set_recovery_codes_inner(user, hashes).await;
        self.end_savepoint(result).await
    }

    async fn set_recovery_codes_inner(&mut self, user: &UserId, hashes: &[String]) -> Result<()> {
        self.execute(sqlx::query("DELETE FROM recovery_codes WHERE user = ?").bind(user.as_str()), UPDATE_ACTION)
            .await?;
        for hash in hashes {
            let query = sqlx::query("INSERT INTO recovery_codes (user, hash) VALUES (?, ?)");
            self.execute(query.bind(user.as_str()).bind(hash.clone()), UPDATE_ACTION).await?;
        }
        Ok(())
    }

    pub async fn delete_all_recovery_codes(&mut self) -> Result<()> {
        self.execute(sqlx::query("DELETE FROM recovery_codes"), UPDATE_ACTION).await?;
        Ok(())
    }

    /// Deletes a user's second factor and recovery codes. Returns whether a confirmed second factor existed.
    pub async fn delete_second_factor(&mut self, user: &UserId) -> Result<bool> {
        let query = sqlx::query("DELETE FROM second_factors WHERE user = ? RETURNING confirmed_at");
        let deleted = self.optional(query.bind(user.as_str()), UPDATE_ACTION).await?;
        self.execute(sqlx::query("DELETE FROM recovery_codes WHERE user = ?").bind(user.as_str()), UPDATE_ACTION)
            .await?;
        match deleted {
            Some(row) => Ok(row.timestamp_opt("confirmed_at")?.is_some()),
            None => Ok(false),
        }
    }
}
