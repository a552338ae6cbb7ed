//! A change: one transaction that holds the database's only writer. Invariant: it is begun IMMEDIATE, so what it reads
//! stays true until it ends; it lands whole or not at all; after a fault of the database nothing more goes through it.

use crate::{
    Result, StoreError,
    encryption::{Cipher, EncryptedValue, EncryptionContext},
};
use secrecy::SecretString;
use sqlx::{
    Executor, Sqlite,
    pool::PoolConnection,
    sqlite::{SqliteArguments, SqliteRow},
};
use std::sync::Arc;

/// A statement with its values.
pub(crate) type Query = sqlx::query::Query<'static, Sqlite, SqliteArguments>;

/// What can be read from: a reader of the store, or a transaction, which sees its own changes.
pub(crate) trait Db {
    fn all(&mut self, query: Query, action: &'static str) -> impl Future<Output = Result<Vec<SqliteRow>>> + Send;
    fn optional(
        &mut self,
        query: Query,
        action: &'static str,
    ) -> impl Future<Output = Result<Option<SqliteRow>>> + Send;
}

/// A change that has not landed yet. Dropping it takes everything back.
///
/// Refusals (`Conflict`, `Claimed`, `NotFound`, `IllegalOrder`) have written nothing and leave it usable; after any
/// other error, or after a call was cancelled, it is spoiled and cannot be committed. While a task holds one it must
/// not begin another, nor call a method of `Store` that writes: it would wait for itself.
#[must_use = "dropping a transaction takes its changes back"]
pub struct Tx {
    conn: PoolConnection<Sqlite>,
    cipher: Arc<Cipher>,
    aborted: bool,
}

impl Tx {
    pub(crate) async fn begin(conn: PoolConnection<Sqlite>, cipher: Arc<Cipher>) -> Result<Self> {
        let mut tx = Self { conn, cipher, aborted: false };
        // sqlx's own transactions lose count when SQLite ends one by itself (a full disk), and the writer with it.
        tx.execute_raw("BEGIN IMMEDIATE", "beginning a transaction").await?;
        Ok(tx)
    }

    /// Makes the change land. Cancelling this call leaves it open whether it has.
    ///
    /// # Errors
    /// `Spoiled`, `Busy`, `DiskFull`, `Driver`; nothing was kept then.
    pub async fn commit(mut self) -> Result<()> {
        self.execute_raw("COMMIT", "committing a transaction").await
    }

    /// Takes everything back and waits until that is done; dropping does the same later.
    ///
    /// # Errors
    /// `Driver`; nothing was kept then either.
    pub async fn rollback(mut self) -> Result<()> {
        if self.aborted {
            return Ok(());
        }
        self.execute_raw("ROLLBACK", "rolling back a transaction").await
    }

    async fn execute_raw(&mut self, sql: &'static str, action: &'static str) -> Result<()> {
        self.before_statement()?;
        let result = self.conn.execute(sql).await;
        self.after_statement(result, action).map(drop)
    }

    /// Runs a statement and says how many rows it changed.
    pub(crate) async fn execute(&mut self, query: Query, action: &'static str) -> Result<u64> {
        self.before_statement()?;
        let result = query.execute(&mut *self.conn).await;
        Ok(self.after_statement(result, action)?.rows_affected())
    }

    /// Runs a statement that must change one row; `missing` makes the error when it changed none.
    pub(crate) async fn execute_one(
        &mut self,
        query: Query,
        action: &'static str,
        missing: impl FnOnce() -> StoreError,
    ) -> Result<()> {
        match self.execute(query, action).await? {
            0 => Err(missing()),
            _ => Ok(()),
        }
    }

    /// Begins a part that lands whole or not at all although it has several statements.
    pub(crate) async fn savepoint(&mut self) -> Result<()> {
        self.execute_raw("SAVEPOINT part", "creating a savepoint").await
    }

    /// Ends the part: keeps it when `result` is good, else takes it back.
    pub(crate) async fn end_savepoint<T>(&mut self, result: Result<T>) -> Result<T> {
        match result {
            Ok(value) => {
                self.execute_raw("RELEASE part", "releasing a savepoint").await?;
                Ok(value)
            }
            Err(error) if self.aborted => Err(error),
            Err(error) => {
                self.execute_raw("ROLLBACK TO part", "rolling back to a savepoint").await?;
                self.execute_raw("RELEASE part", "rolling back to a savepoint").await?;
                Err(error)
            }
        }
    }

    pub(crate) fn encrypt(&self, context: EncryptionContext<'_>, secret: &SecretString) -> Result<EncryptedValue> {
        self.cipher.encrypt(context, secret)
    }

    pub(crate) fn decrypt(&self, context: EncryptionContext<'_>, encrypted: &EncryptedValue) -> Result<SecretString> {
        self.cipher.decrypt(context, encrypted)
    }

    /// Spoiled until `leave` says otherwise, so that a cancelled call spoils it too.
    fn before_statement(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.aborted, true) { Err(StoreError::Aborted) } else { Ok(()) }
    }

    fn after_statement<T>(&mut self, result: sqlx::Result<T>, action: &'static str) -> Result<T> {
        let result = result.map_err(|error| StoreError::driver(action, error));
        self.aborted = result.as_ref().is_err_and(|error| !error.is_rejection());
        result
    }
}

impl Db for Tx {
    async fn all(&mut self, query: Query, action: &'static str) -> Result<Vec<SqliteRow>> {
        self.before_statement()?;
        let result = query.fetch_all(&mut *self.conn).await;
        self.after_statement(result, action)
    }

    async fn optional(&mut self, query: Query, action: &'static str) -> Result<Option<SqliteRow>> {
        self.before_statement()?;
        let result = query.fetch_optional(&mut *self.conn).await;
        self.after_statement(result, action)
    }
}

#[cfg(test)]
mod tests;
