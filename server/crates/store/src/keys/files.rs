//! Key exports: uploaded imports and the keys that operations save before changing them.
//!
//! A file is stored in parts of complete NDJSON lines. Each part is encrypted and bound to its file and position. A
//! file becomes visible once all parts are stored. It is deleted with its cluster, or when it has expired and no
//! unfinished operation needs it (`prune`).

use crate::database::cells::{RowExt, json};
use crate::database::tx::RowReader;
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::EncryptionContext;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::ids::KeyFileId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyFile, ParseReport};
use quorate_domain::{ClusterId, Timestamp};
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKeyFile {
    pub file: KeyFile,
    /// The number of parts, which are numbered from 0.
    pub parts: u32,
    /// The common prefix of all keys. Empty if there is none or it is unknown.
    pub prefix: Key,
}

pub const UPLOADED_ORIGIN: &str = "uploaded";

const READ_ACTION: &str = "reading key files";

/// SQL condition: an unfinished operation imports this file, or saved it before changing keys.
macro_rules! needed_by_operation {
    () => {
        "EXISTS (SELECT 1 FROM operations o WHERE o.state NOT IN ('done', 'unwound', 'handed_over')
         AND (instr(o.plan_json, key_files.id) > 0 OR instr(key_files.why, o.id) > 0))"
    };
}

/// The SQL statement that deletes one expired key export. Files of unfinished operations are kept, because an operation
/// can stay paused for weeks and needs them to roll back.
pub(crate) const DELETE_EXPIRED_KEY_FILE_SQL: &str = concat!(
    "DELETE FROM key_files WHERE rowid IN (SELECT rowid FROM key_files WHERE until <= ? AND NOT ",
    needed_by_operation!(),
    " LIMIT min(?, 1))"
);

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, cluster, name, bytes, keys, at, actor, why, until, parts, prefix, parsed_json FROM key_files
             WHERE parts IS NOT NULL AND (until > ? OR ",
            needed_by_operation!(),
            ") AND ",
            $tail
        ))
    };
}

fn stored_file_from_row(row: &SqliteRow) -> Result<StoredKeyFile> {
    let number = |column| row.cell::<i64>(column).map(|number| JsonU64(u64::try_from(number).unwrap_or_default()));
    let file = KeyFile {
        id: row.parsed("id")?,
        cluster: row.parsed("cluster")?,
        name: row.cell("name")?,
        bytes: number("bytes")?,
        keys: number("keys")?,
        at: row.timestamp("at")?,
        actor: row.cell("actor")?,
        origin: row.cell("why")?,
        until: row.timestamp("until")?,
        parsed: row.json("parsed_json")?,
    };
    Ok(StoredKeyFile { file, parts: row.unsigned("parts")?, prefix: Key(row.cell("prefix")?) })
}

pub(crate) const PURPOSE: &str = "part of a file of keys";

pub(crate) fn row_id(file: impl std::fmt::Display, number: u32) -> String {
    format!("{file}/{number}")
}

fn encryption_context(row: &str) -> EncryptionContext<'_> {
    EncryptionContext { table: "key_file_parts", row, purpose: PURPOSE }
}

fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Chooses the files to delete so that `bytes` more fit within `quota`. `files` holds (ID, size, deletable), oldest
/// first. Returns the IDs or, if deleting cannot free enough, no IDs and the shortfall.
fn files_to_evict(files: &[(String, u64, bool)], bytes: u64, quota: u64) -> (Vec<&str>, u64) {
    let total = files.iter().fold(bytes, |sum, (_, bytes, _)| sum.saturating_add(*bytes));
    let mut excess = total.saturating_sub(quota);
    let mut evicted = Vec::new();
    for (id, bytes, _) in files.iter().filter(|(_, _, deletable)| *deletable) {
        if excess == 0 {
            break;
        }
        excess = excess.saturating_sub(*bytes);
        evicted.push(id.as_str());
    }
    if excess > 0 { (Vec::new(), excess) } else { (evicted, 0) }
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The files of a cluster that are available at `now`, newest first.
    pub async fn key_files(&self, cluster: &ClusterId, now: Timestamp, limit: u32) -> Result<Vec<StoredKeyFile>> {
        let query = select!("cluster = ? ORDER BY at DESC, rowid DESC LIMIT ?");
        let rows = self.reader().all(query.bind(now.0).bind(cluster.as_str()).bind(limit), READ_ACTION).await?;
        rows.iter().map(stored_file_from_row).collect()
    }

    /// Returns `None` if the file does not exist, is incomplete, or has expired and is not needed by an unfinished
    /// operation.
    pub async fn key_file(&self, id: &KeyFileId, now: Timestamp) -> Result<Option<StoredKeyFile>> {
        let query = select!("id = ?").bind(now.0).bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(stored_file_from_row).transpose()
    }

    /// Decrypts one part of a file. Fails with `NotFound` if the file was deleted in the meantime.
    pub async fn key_file_part(&self, id: &KeyFileId, number: u32) -> Result<SecretString> {
        let query = sqlx::query("SELECT key_id, sealed FROM key_file_parts WHERE file = ? AND number = ?");
        let row = self.reader().optional(query.bind(id.as_str()).bind(number), READ_ACTION).await?;
        let row = row.ok_or_else(|| StoreError::not_found("key file part", row_id(id, number)))?;
        self.decrypt(encryption_context(&row_id(id, number)), &encrypted_from_row(&row)?)
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Deletes a cluster's oldest uploads until `bytes` more fit within `quota`. If that is impossible, deletes nothing
    /// and returns the shortfall in bytes.
    ///
    /// The files of `actor` (the calling operation) are not counted. Files that operations saved or still need are
    /// never evicted.
    pub async fn evict_key_files(
        &mut self,
        cluster: &ClusterId,
        actor: &str,
        (bytes, quota): (u64, u64),
        now: Timestamp,
    ) -> Result<u64> {
        let query = sqlx::query(concat!(
            "SELECT id, bytes, why = ? AND NOT ",
            needed_by_operation!(),
            " AS free FROM key_files
             WHERE cluster = ? AND parts IS NOT NULL AND until > ? AND actor <> ? ORDER BY at, rowid"
        ));
        let query = query.bind(UPLOADED_ORIGIN).bind(cluster.as_str()).bind(now.0).bind(actor.to_owned());
        let rows = self.all(query, READ_ACTION).await?;
        let mut files: Vec<(String, u64, bool)> = Vec::with_capacity(rows.len());
        for row in &rows {
            let bytes = u64::try_from(row.cell::<i64>("bytes")?).unwrap_or_default();
            files.push((row.cell("id")?, bytes, row.cell::<i64>("free")? != 0));
        }
        let (evicted, shortfall) = files_to_evict(&files, bytes, quota);
        for id in evicted {
            let query = sqlx::query("DELETE FROM key_files WHERE id = ?").bind(id.to_owned());
            self.execute(query, "deleting an old key file").await?;
        }
        Ok(shortfall)
    }

    pub async fn key_file_is_needed(&mut self, id: &KeyFileId) -> Result<bool> {
        let query = sqlx::query(concat!("SELECT 1 FROM key_files WHERE id = ? AND ", needed_by_operation!()));
        Ok(self.optional(query.bind(id.as_str()), READ_ACTION).await?.is_some())
    }

    /// Starts a file, replacing an earlier one with the same ID. If it is never finished, it is deleted at `until`.
    pub async fn insert_unfinished_key_file(&mut self, new: &KeyFile) -> Result<()> {
        self.delete_key_file(&new.id).await?;
        let query = sqlx::query(
            "INSERT INTO key_files (id, cluster, name, bytes, keys, at, actor, why, until) VALUES (?, ?, ?, 0, 0, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(new.cluster.as_str())
        .bind(new.name.clone())
        .bind(new.at.0)
        .bind(new.actor.clone())
        .bind(new.origin.clone())
        .bind(new.until.0);
        self.execute(query, "creating a key file").await?;
        Ok(())
    }

    pub async fn insert_key_file_part(&mut self, id: &KeyFileId, number: u32, text: &SecretString) -> Result<()> {
        let encrypted = self.encrypt(encryption_context(&row_id(id, number)), text)?;
        self.ensure_free_space(encrypted.bytes.len())?;
        let query = sqlx::query("INSERT INTO key_file_parts (file, number, key_id, sealed) VALUES (?, ?, ?, ?)")
            .bind(id.as_str())
            .bind(number)
            .bind(encrypted.key_id)
            .bind(encrypted.bytes);
        self.execute(query, "saving part of a key file").await?;
        Ok(())
    }

    /// Completes a file, which makes it available until `until`. Fails with `NotFound` if the file was deleted or a
    /// part is missing.
    pub async fn finish_key_file(
        &mut self,
        id: &KeyFileId,
        parts: u32,
        (bytes, keys): (u64, u64),
        prefix: &Key,
        until: Timestamp,
    ) -> Result<()> {
        let query = sqlx::query(
            "UPDATE key_files SET parts = ?, bytes = ?, keys = ?, prefix = ?, until = ? WHERE id = ?
             AND (SELECT count(*) FROM key_file_parts WHERE file = id) = ?",
        )
        .bind(parts)
        .bind(to_i64(bytes))
        .bind(to_i64(keys))
        .bind(prefix.0.clone())
        .bind(until.0)
        .bind(id.as_str())
        .bind(parts);
        self.execute_expecting_change(query, "completing a key file", || StoreError::not_found("complete key file", id))
            .await
    }

    pub async fn set_key_file_report(&mut self, id: &KeyFileId, report: &ParseReport) -> Result<()> {
        let query = sqlx::query("UPDATE key_files SET parsed_json = ? WHERE id = ?");
        self.execute(query.bind(json("parsed_json", report)?).bind(id.as_str()), "recording a file's format").await?;
        Ok(())
    }

    pub async fn delete_key_file(&mut self, id: &KeyFileId) -> Result<()> {
        let query = sqlx::query("DELETE FROM key_files WHERE id = ?").bind(id.as_str());
        self.execute(query, "deleting a key file").await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::files_to_evict;

    #[test]
    fn oldest_deletable_files_are_evicted_only_if_that_frees_enough_space() {
        let file = |id: &str, bytes, deletable| (id.to_owned(), bytes, deletable);
        let files = [file("before", 40, false), file("a", 30, true), file("b", 20, true)];
        assert_eq!(files_to_evict(&files, 10, 100), (vec![], 0));
        assert_eq!(files_to_evict(&files, 11, 100), (vec!["a"], 0));
        assert_eq!(files_to_evict(&files, 60, 100), (vec!["a", "b"], 0));
        assert_eq!(files_to_evict(&files, 61, 100), (vec![], 1), "nothing is evicted if that cannot free enough");
        assert_eq!(files_to_evict(&[], u64::MAX, 5), (vec![], u64::MAX - 5));
    }
}
