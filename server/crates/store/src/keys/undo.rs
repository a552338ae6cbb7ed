//! Undo records: the previous values of keys that the console overwrote or deleted.
//!
//! A value is encrypted and bound to its row. The row is stored before the change is sent, and has revision 0 until
//! etcd responds. Rows are deleted when they expire (`prune`), with their cluster, or oldest first when the cluster
//! exceeds its quota.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, StoreError, Tx};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_domain::ids::KeyUndoId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyUndo};
use quorate_domain::{ClusterId, Timestamp};
use secrecy::{ExposeSecret, SecretString};
use sqlx::sqlite::SqliteRow;
use zeroize::Zeroizing;

/// The value that a key had before a change. Does not implement `Debug`, to keep the value out of logs.
pub struct PreviousValue(Zeroizing<Vec<u8>>);

impl PreviousValue {
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// An undo record with the previous value. Does not implement `Debug`, to keep the value out of logs.
pub struct UndoRecord {
    pub cluster: ClusterId,
    pub undo: KeyUndo,
    pub value: PreviousValue,
}

pub(crate) const UNDO_QUOTA_BYTES: i64 = 256 << 20;
/// The value size from which an insert enforces the undo quota immediately. For smaller values, `prune` enforces it
/// later, because enforcement scans all rows.
const LARGE_VALUE_BYTES: usize = 64 << 10;

const READ_ACTION: &str = "reading undo records";

macro_rules! select_sql {
    ($tail:literal) => {
        concat!("SELECT id, cluster, at, until, actor, key, deleted, revision, meta", $tail)
    };
}

pub(crate) const PURPOSE: &str = "value of a key";

fn encryption_context(id: &KeyUndoId) -> EncryptionContext<'_> {
    EncryptionContext { table: "key_undo", row: id.as_str(), purpose: PURPOSE }
}

fn undo_from_row(row: &SqliteRow) -> Result<KeyUndo> {
    Ok(KeyUndo {
        id: row.parsed("id")?,
        at: row.timestamp("at")?,
        actor: row.cell("actor")?,
        key: Key(row.cell("key")?),
        deleted: row.cell::<i64>("deleted")? != 0,
        revision: JsonU64(u64::try_from(row.cell::<i64>("revision")?).unwrap_or_default()),
        before: row.json("meta")?,
        until: row.timestamp("until")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A cluster's unexpired undo records, newest first.
    pub async fn key_undos(&self, cluster: &ClusterId, now: Timestamp, limit: u32) -> Result<Vec<KeyUndo>> {
        let query = sqlx::query(select_sql!(
            " FROM key_undo WHERE cluster = ? AND until > ? ORDER BY at DESC, rowid DESC LIMIT ?"
        ));
        let query = query.bind(cluster.as_str()).bind(now.0).bind(limit);
        self.reader().all(query, READ_ACTION).await?.iter().map(undo_from_row).collect()
    }

    /// The record with the newest value that `key` got at or before `revision`. Only unexpired records from after the
    /// start of `period`, up to its end, count.
    pub async fn saved_key_value(
        &self,
        cluster: &ClusterId,
        key: &Key,
        revision: i64,
        period: (Timestamp, Timestamp),
        now: Timestamp,
    ) -> Result<Option<UndoRecord>> {
        let query = sqlx::query(
            "SELECT id, CAST(meta ->> 'mod_revision' AS INTEGER) AS written FROM key_undo INDEXED BY key_undo_by_key
             WHERE cluster = ? AND key = ? AND written <= ? AND at > ? AND at <= ? AND until > ?
             ORDER BY written DESC, at DESC, rowid DESC LIMIT 1",
        );
        let query = query.bind(cluster.as_str()).bind(key.0.clone()).bind(revision);
        let query = query.bind(period.0.0).bind(period.1.0).bind(now.0);
        let Some(row) = self.reader().optional(query, READ_ACTION).await? else { return Ok(None) };
        let id: KeyUndoId = row.parsed("id")?;
        self.key_undo(&id, now).await
    }

    /// An undo record with its decrypted value, or `None` if it does not exist or has expired.
    pub async fn key_undo(&self, id: &KeyUndoId, now: Timestamp) -> Result<Option<UndoRecord>> {
        let query = sqlx::query(select_sql!(", key_id, sealed FROM key_undo WHERE id = ? AND until > ?"));
        let row = self.reader().optional(query.bind(id.as_str()).bind(now.0), READ_ACTION).await?;
        let Some(row) = row else { return Ok(None) };
        let text = self.decrypt(encryption_context(id), &encrypted_from_row(&row)?)?;
        let bytes = BASE64_STANDARD
            .decode(text.expose_secret())
            .map_err(|_| StoreError::Corrupt { detail: format!("the saved value of {id}") })?;
        let value = PreviousValue(Zeroizing::new(bytes));
        Ok(Some(UndoRecord { cluster: row.parsed("cluster")?, undo: undo_from_row(&row)?, value }))
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn insert_key_undo(&mut self, cluster: &ClusterId, new: &KeyUndo, value: &[u8]) -> Result<()> {
        let encrypted =
            self.encrypt(encryption_context(&new.id), &SecretString::from(BASE64_STANDARD.encode(value)))?;
        let query = sqlx::query(
            "INSERT INTO key_undo (id, cluster, at, until, actor, key, deleted, revision, meta, key_id, sealed)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(cluster.as_str())
        .bind(new.at.0)
        .bind(new.until.0)
        .bind(new.actor.as_str())
        .bind(new.key.0.clone())
        .bind(i64::from(new.deleted))
        .bind(to_i64(new.revision))
        .bind(cells::json("meta", &new.before)?)
        .bind(encrypted.key_id)
        .bind(encrypted.bytes);
        self.execute(query, "saving an undo record").await?;
        if value.len() >= LARGE_VALUE_BYTES {
            self.evict_key_undos(cluster, UNDO_QUOTA_BYTES).await?;
        }
        Ok(())
    }

    /// Deletes a cluster's oldest undo records until the rest fit within `quota` bytes. Returns the number deleted.
    pub async fn evict_key_undos(&mut self, cluster: &ClusterId, quota: i64) -> Result<u64> {
        let query = sqlx::query(
            "DELETE FROM key_undo WHERE rowid IN (SELECT id FROM (
                 SELECT rowid AS id, SUM(LENGTH(sealed)) OVER (ORDER BY at DESC, rowid DESC) AS kept
                 FROM key_undo WHERE cluster = ?) WHERE kept > ?)",
        );
        let query = query.bind(cluster.as_str()).bind(quota);
        self.execute(query, "deleting the oldest undo records").await
    }

    /// Records the revision of the applied change. Fails with `NotFound` if the record has expired or its cluster was
    /// removed.
    pub async fn set_key_undo_revision(&mut self, id: &KeyUndoId, revision: JsonU64) -> Result<()> {
        let query =
            sqlx::query("UPDATE key_undo SET revision = ? WHERE id = ?").bind(to_i64(revision)).bind(id.as_str());
        self.execute_expecting_change(query, "recording the revision of a change", || {
            StoreError::not_found("change", id)
        })
        .await
    }

    /// Deletes an undo record, if it exists, after the change failed or was undone.
    pub async fn delete_key_undo(&mut self, id: &KeyUndoId) -> Result<()> {
        let query = sqlx::query("DELETE FROM key_undo WHERE id = ?").bind(id.as_str());
        self.execute(query, "deleting an undo record").await?;
        Ok(())
    }
}

/// Converts a revision to SQLite's signed integer. etcd's revisions are signed too.
fn to_i64(revision: JsonU64) -> i64 {
    i64::try_from(revision.0).unwrap_or(i64::MAX)
}
