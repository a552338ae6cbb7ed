//! Second factors and their recovery codes. Invariant: the key is sealed and bound to its user, of recovery codes only
//! hashes are kept; taking a code spends it in one statement, so that of two who try at once one is let in. When a code is
//! right is decided in `core::second_factor`.

use crate::{
    Result, Store, Tx,
    cells::Cells,
    encryption::EncryptionContext,
    secrets::encrypted_from_row,
    tx::{Db, Query},
};
use quorate_domain::{Timestamp, UserId};
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;

const READING: &str = "reading a second factor";
const UPDATING: &str = "changing a second factor";
const CONSUMING: &str = "marking a code as used";

/// A user's second factor. No `Debug`: it holds the key.
pub struct SecondFactorRow {
    /// The key that codes are made with, as base32.
    pub key: SecretString,
    /// Since when it counts; none before a code was given.
    pub confirmed_at: Option<Timestamp>,
    /// How many recovery codes are left.
    pub recovery_codes: u32,
}

/// What every key is sealed for.
pub(crate) const PURPOSE: &str = "key";

fn encryption_context(user: &UserId) -> EncryptionContext<'_> {
    EncryptionContext { table: "second_factors", row: user.as_str(), purpose: PURPOSE }
}

fn select(user: &UserId) -> Query {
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

impl Store {
    /// A user's second factor, one that does not count yet too.
    ///
    /// # Errors
    /// `Unseal`, `KeyWrong`.
    pub async fn second_factor(&self, user: &UserId) -> Result<Option<SecondFactorRow>> {
        match self.reader().optional(select(user), READING).await? {
            Some(row) => Ok(Some(second_factor_from_row(
                &row,
                self.decrypt(encryption_context(user), &encrypted_from_row(&row)?)?,
            )?)),
            None => Ok(None),
        }
    }

    /// Whether a user has a second factor that counts; its key stays sealed.
    ///
    /// # Errors
    /// The database failed.
    pub async fn has_second_factor(&self, user: &UserId) -> Result<bool> {
        let query = sqlx::query("SELECT 1 FROM second_factors WHERE user = ? AND confirmed_at IS NOT NULL");
        Ok(self.reader().optional(query.bind(user.as_str()), READING).await?.is_some())
    }

    /// Those whose second factor counts.
    ///
    /// # Errors
    /// The database failed.
    pub async fn users_with_second_factor(&self) -> Result<Vec<UserId>> {
        let query = sqlx::query("SELECT user FROM second_factors WHERE confirmed_at IS NOT NULL");
        self.reader().all(query, READING).await?.iter().map(|row| row.parsed("user")).collect()
    }
}

impl Tx {
    /// As [`Store::second_factor`], as of this change.
    ///
    /// # Errors
    /// `Unseal`, `KeyWrong`.
    pub async fn second_factor(&mut self, user: &UserId) -> Result<Option<SecondFactorRow>> {
        match self.optional(select(user), READING).await? {
            Some(row) => Ok(Some(second_factor_from_row(
                &row,
                self.decrypt(encryption_context(user), &encrypted_from_row(&row)?)?,
            )?)),
            None => Ok(None),
        }
    }

    /// Keeps the key of a second factor to be, in place of one that never counted; false when there is one that counts.
    ///
    /// # Errors
    /// `NotFound` when there is no such user.
    pub async fn propose_second_factor(&mut self, user: &UserId, key: &SecretString) -> Result<bool> {
        let encrypted = self.encrypt(encryption_context(user), key)?;
        let query = sqlx::query(
            "INSERT INTO second_factors (user, key_id, sealed, last_step) VALUES (?, ?, ?, 0)
             ON CONFLICT (user) DO UPDATE SET key_id = excluded.key_id, sealed = excluded.sealed, last_step = 0
                 WHERE confirmed_at IS NULL",
        )
        .bind(user.as_str())
        .bind(encrypted.key_id)
        .bind(encrypted.bytes);
        Ok(self.execute(query, UPDATING).await? > 0)
    }

    /// Makes the proposed one count, by the code of `step`; false when there is none to confirm.
    ///
    /// # Errors
    /// The database failed.
    pub async fn confirm_second_factor(&mut self, user: &UserId, at: Timestamp, step: i64) -> Result<bool> {
        let query = sqlx::query(
            "UPDATE second_factors SET confirmed_at = ?, last_step = ? WHERE user = ? AND confirmed_at IS NULL",
        );
        let query = query.bind(at.0).bind(step).bind(user.as_str());
        Ok(self.execute(query, UPDATING).await? > 0)
    }

    /// Spends the code of `step`; false when that one, or one of a later step, was taken before.
    ///
    /// # Errors
    /// The database failed.
    pub async fn consume_totp_step(&mut self, user: &UserId, step: i64) -> Result<bool> {
        let query = sqlx::query(
            "UPDATE second_factors SET last_step = ?1 WHERE user = ?2 AND confirmed_at IS NOT NULL AND last_step < ?1",
        );
        Ok(self.execute(query.bind(step).bind(user.as_str()), CONSUMING).await? > 0)
    }

    /// Spends a recovery code; false for one that is unknown or was used.
    ///
    /// # Errors
    /// The database failed.
    pub async fn consume_recovery_code(&mut self, user: &UserId, hash: &str) -> Result<bool> {
        let query = sqlx::query("DELETE FROM recovery_codes WHERE user = ? AND hash = ?");
        Ok(self.execute(query.bind(user.as_str()).bind(hash.to_owned()), CONSUMING).await? > 0)
    }

    /// Replaces a user's recovery codes.
    ///
    /// # Errors
    /// `NotFound` when there is no such user.
    pub async fn set_recovery_codes(&mut self, user: &UserId, hashes: &[String]) -> Result<()> {
        self.savepoint().await?;
        let result = self.set_recovery_codes_inner(user, hashes).await;
        self.end_savepoint(result).await
    }

    async fn set_recovery_codes_inner(&mut self, user: &UserId, hashes: &[String]) -> Result<()> {
        self.execute(sqlx::query("DELETE FROM recovery_codes WHERE user = ?").bind(user.as_str()), UPDATING).await?;
        for hash in hashes {
            let query = sqlx::query("INSERT INTO recovery_codes (user, hash) VALUES (?, ?)");
            self.execute(query.bind(user.as_str()).bind(hash.clone()), UPDATING).await?;
        }
        Ok(())
    }

    /// Makes all recovery codes of all users worth nothing.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_all_recovery_codes(&mut self) -> Result<()> {
        self.execute(sqlx::query("DELETE FROM recovery_codes"), UPDATING).await?;
        Ok(())
    }

    /// Takes a user's second factor away with its recovery codes; false when there was none that counted.
    ///
    /// # Errors
    /// The database failed.
    pub async fn delete_second_factor(&mut self, user: &UserId) -> Result<bool> {
        let query = sqlx::query("DELETE FROM second_factors WHERE user = ? RETURNING confirmed_at");
        let deleted = self.optional(query.bind(user.as_str()), UPDATING).await?;
        self.execute(sqlx::query("DELETE FROM recovery_codes WHERE user = ?").bind(user.as_str()), UPDATING).await?;
        match deleted {
            Some(row) => Ok(row.timestamp_opt("confirmed_at")?.is_some()),
            None => Ok(false),
        }
    }
}
