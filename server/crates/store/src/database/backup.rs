//! Online backups of the console's database.
//!
//! A backup is consistent, and is verified before it is returned. It contains secrets only in encrypted form, and no
//! sessions, one-time codes or master key. Its last line is a checksum of all preceding bytes. `restore` restores it.

use crate::database::data_dir;
use crate::database::reserve::ensure_free_space;
use crate::monitoring::alerts::hide_keys_in_alerts;
use crate::store::{base_options, schema_version, single_connection_pool};
use crate::{Result, Store, StoreError};
use quorate_domain::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode};
use sqlx::{Row, SqlitePool};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tokio::task::spawn_blocking;

const TEMP_FILE_PREFIX: &str = "console-copy-";
const FIRST_SCHEMA_WITH_BACKUPS_TABLE: i64 = 7;
const FIRST_SCHEMA_WITH_EXPECTED_STATES: i64 = 55;
const FIRST_SCHEMA_WITH_SPACE_RESULTS: i64 = 76;
/// The name of the setting that identifies a database file as a backup. A live database never has this setting.
pub(crate) const STAMP_SETTING: &str = "copy_of";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStamp {
    pub at: Timestamp,
    pub release: String,
}

/// The last line of a backup, which holds the SHA-256 of all preceding bytes. SQLite itself detects neither a flipped
/// bit in a cell nor data after the last page.
pub(crate) mod checksum_line {
    use sha2::{Digest, Sha256};

    const PREFIX: &str = "\nquorate copy, sha256 ";
    pub(crate) const LENGTH: usize = PREFIX.len() + 64 + 1;

    pub(crate) fn format(hasher: Sha256) -> String {
        format!("{PREFIX}{}\n", hex::encode(hasher.finalize()))
    }

    pub(crate) fn matches_format(tail: &[u8]) -> bool {
        tail.len() == LENGTH && tail.starts_with(PREFIX.as_bytes()) && tail.ends_with(b"\n")
    }
}

/// A temporary backup file in the data directory, deleted on drop. After a crash, [`remove_stale_backup_files`] deletes it.
#[derive(Debug)]
pub struct DatabaseBackup {
    path: PathBuf,
    _lock: File,
    pub bytes: u64,
    pub sha256: String,
    /// The version of the newest migration in the backup.
    pub schema: i64,
}

impl DatabaseBackup {
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DatabaseBackup {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

struct PartialBackup {
    path: PathBuf,
    lock: Option<File>,
}

impl Drop for PartialBackup {
    fn drop(&mut self) {
        if self.lock.is_some() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[quorate_macros::boxed_futures]
impl Store {
    /// Creates and verifies a backup in the data directory, without blocking readers or writers. No file remains after
    /// an error.
    ///
    /// Fails with `DiskFull` if the backup would leave too little space for the database, and with `Corrupt` if the
    /// integrity check fails.
    pub async fn create_backup(&self, stamp: &BackupStamp) -> Result<DatabaseBackup> {
        let database = self.path().to_owned();
        let partial = run_blocking(move || create_partial_backup(&database)).await?;
        let path = partial.path.clone();
        let Some(name) = path.to_str() else {
            return Err(StoreError::Conflict {
                field: "data_dir",
                message: "the path of the data directory is not UTF-8".into(),
            });
        };
        // Use a separate connection, so that writers do not wait for the backup.
        let pool = single_connection_pool(base_options(self.path()));
        // SQLite writes into the existing empty file, which was created with private permissions.
        let copied = sqlx::query("VACUUM INTO ?").bind(name.to_owned()).execute(&pool).await;
        pool.close().await;
        copied.map_err(|error| StoreError::driver("backing up the database", error))?;
        let schema = sanitize_and_verify(self, &path, stamp).await?;
        run_blocking(move || append_checksum(partial, schema)).await
    }
}

/// Deletes the temporary backup files that crashed processes left in the data directory.
pub(crate) fn remove_stale_backup_files(data_dir: &Path) {
    let Ok(entries) = fs::read_dir(data_dir) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(TEMP_FILE_PREFIX)) {
        // A journal belongs to its backup. An empty backup may be about to be locked.
        let in_use = File::open(entry.path().with_extension("db")).is_ok_and(|file| {
            file.metadata().is_ok_and(|meta| meta.len() == 0)
                || matches!(file.try_lock(), Err(TryLockError::WouldBlock))
        });
        if !in_use && let Err(error) = fs::remove_file(entry.path()) {
            tracing::warn!(path = %entry.path().display(), %error, "cannot delete a temporary backup file");
        }
    }
}

/// Creates an empty, locked backup file, if there is enough free space.
fn create_partial_backup(database: &Path) -> Result<PartialBackup> {
    let dir = database.parent().unwrap_or(Path::new("/"));
    remove_stale_backup_files(dir);
    let wal_bytes = fs::metadata(database.with_extension("db-wal")).map_or(0, |meta| meta.len());
    let bytes = fs::metadata(database).map_err(StoreError::io("reading", database))?.len() + wal_bytes;
    ensure_free_space(dir, bytes)?;
    let mut random = [0_u8; 8];
    rand::fill(&mut random);
    let path = dir.join(format!("{TEMP_FILE_PREFIX}{}.db", hex::encode(random)));
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
    let file = file.map_err(StoreError::io("making", &path))?;
    file.try_lock().map_err(|error| StoreError::io("locking", &path)(error.into()))?;
    Ok(PartialBackup { path, lock: Some(file) })
}

/// Deletes sessions, one-time codes and analyses from the backup, encrypts the sampled key names, adds the stamp, and
/// checks its integrity. Returns the schema version.
async fn sanitize_and_verify(store: &Store, path: &Path, stamp: &BackupStamp) -> Result<i64> {
    const ACTION: &str = "verifying the backup";
    let to_error = |error| StoreError::driver(ACTION, error);
    let backup = single_connection_pool(standalone_options(path));
    let result = async {
        let stamp = crate::database::cells::json(STAMP_SETTING, stamp)?;
        for sql in ["DELETE FROM sessions", "DELETE FROM codes"] {
            sqlx::query(sql).execute(&backup).await.map_err(to_error)?;
        }
        let schema = schema_version(&backup).await?.unwrap_or_default();
        if schema >= FIRST_SCHEMA_WITH_BACKUPS_TABLE {
            // Drop the records of backups in progress. They describe either this backup or a backup whose result is not
            // known yet.
            let sql = "DELETE FROM console_backups WHERE state = 'taking'";
            sqlx::query(sql).execute(&backup).await.map_err(to_error)?;
        }
        if schema >= FIRST_SCHEMA_WITH_EXPECTED_STATES {
            store.encrypt_expected_states(&backup).await?;
        }
        if schema >= FIRST_SCHEMA_WITH_SPACE_RESULTS {
            // They can be calculated again, and as ciphertext they would be most of the compressed backup.
            sqlx::query("DELETE FROM space_results").execute(&backup).await.map_err(to_error)?;
            hide_keys_in_alerts(&backup).await?;
        }
        let insert = "INSERT INTO settings (name, value) VALUES (?, ?)
             ON CONFLICT (name) DO UPDATE SET value = excluded.value";
        sqlx::query(insert).bind(STAMP_SETTING).bind(stamp).execute(&backup).await.map_err(to_error)?;
        check_integrity(&backup).await?;
        Ok(schema)
    };
    let result = result.await;
    backup.close().await;
    result
}

/// Options for a database that no other connection uses: a single file without a WAL.
pub(crate) fn standalone_options(path: &Path) -> SqliteConnectOptions {
    base_options(path)
        .journal_mode(SqliteJournalMode::Delete)
        // Overwrite deleted rows, because the backup leaves this machine.
        .pragma("secure_delete", "ON")
}

pub(crate) async fn check_integrity(pool: &SqlitePool) -> Result<()> {
    const ACTION: &str = "checking the database";
    let to_error = |error| StoreError::driver(ACTION, error);
    let rows = sqlx::query("PRAGMA integrity_check(3)").fetch_all(pool).await.map_err(to_error)?;
    let messages: Vec<String> = rows.iter().filter_map(|row| row.try_get(0).ok()).collect();
    if messages != ["ok"] {
        return Err(StoreError::Corrupt { detail: format!("SQLite integrity check failed: {}", messages.join("; ")) });
    }
    if let Some(row) = sqlx::query("PRAGMA foreign_key_check").fetch_optional(pool).await.map_err(to_error)? {
        let table: String = row.try_get(0).unwrap_or_default();
        return Err(StoreError::Corrupt { detail: format!("foreign key violation in table {table}") });
    }
    Ok(())
}

fn append_checksum(mut partial: PartialBackup, schema: i64) -> Result<DatabaseBackup> {
    let to_error = StoreError::io("reading", &partial.path);
    let mut hashed = digest_io::IoWrapper(Sha256::new());
    // SQLite filled the existing file instead of replacing it, so the lock in `partial` still covers this path.
    let mut file = OpenOptions::new().read(true).append(true).open(&partial.path).map_err(to_error)?;
    let database_bytes = io::copy(&mut file, &mut hashed).map_err(StoreError::io("reading", &partial.path))?;
    let mut hash = hashed.0;
    let line = checksum_line::format(hash.clone());
    hash.update(line.as_bytes());
    let written = file.write_all(line.as_bytes()).and_then(|()| file.sync_all());
    written.map_err(StoreError::io("writing", &partial.path))?;
    let Some(lock) = partial.lock.take() else {
        return Err(StoreError::InvalidBackup { message: "the backup was aborted".into() });
    };
    Ok(DatabaseBackup {
        path: partial.path.clone(),
        _lock: lock,
        bytes: database_bytes + line.len() as u64,
        sha256: hex::encode(hash.finalize()),
        schema,
    })
}

/// Copies `source` to a new file at `target`, verifying and removing the checksum line. Returns the number of bytes
/// written and the SHA-256 of the complete input.
///
/// Fails with `InvalidBackup` if the input is not an intact backup. `allow_unverified` also accepts a database without
/// a checksum line.
pub(crate) fn extract_backup(mut source: impl Read, target: &Path, allow_unverified: bool) -> Result<(u64, String)> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(target);
    let mut file = file.map_err(StoreError::io("making", target))?;
    let (mut file_hash, mut body_hash) = (Sha256::new(), Sha256::new());
    let mut pending: Vec<u8> = Vec::new();
    let (mut chunk, mut written) = (vec![0_u8; 256 * 1024], 0);
    loop {
        let read = match source.read(&mut chunk) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(StoreError::io("reading", "the backup")(error)),
        };
        let Some(bytes) = chunk.get(..read) else { break };
        file_hash.update(bytes);
        pending.extend_from_slice(bytes);
        if written == 0 && pending.len() >= MAGIC_LENGTH {
            check_file_type(&pending)?;
        }
        // Hold back the last bytes, which may be the checksum line.
        let body_len = pending.len().saturating_sub(checksum_line::LENGTH);
        body_hash.update(&pending[..body_len]);
        file.write_all(&pending[..body_len]).map_err(StoreError::io("writing", target))?;
        pending.drain(..body_len);
        written += body_len as u64;
    }
    if written == 0 {
        check_file_type(&pending)?;
    }
    if checksum_line::matches_format(&pending) {
        if checksum_line::format(body_hash).as_bytes() != pending {
            return Err(invalid_backup(
                "Checksum mismatch: the backup does not match the SHA-256 in its last line. Use another backup",
            ));
        }
    } else if allow_unverified {
        file.write_all(&pending).map_err(StoreError::io("writing", target))?;
        written += pending.len() as u64;
    } else {
        return Err(invalid_backup(
            "The backup checksum is missing: the file is truncated or was not created by `quorate backup`. Use \
             another backup, or accept this file with --unproven",
        ));
    }
    file.sync_all().map_err(StoreError::io("writing", target))?;
    Ok((written, hex::encode(file_hash.finalize())))
}

const MAGIC_LENGTH: usize = 21;

fn check_file_type(head: &[u8]) -> Result<()> {
    if head.starts_with(b"SQLite format 3\0") {
        return Ok(());
    }
    Err(invalid_backup(if head.starts_with(b"age-encryption.org/v1") {
        "The backup is encrypted with age. Decrypt it first: age --decrypt --identity IDENTITY FILE | quorate \
         restore --from - …"
    } else {
        "The file is not a database. Use a file created by `quorate backup`"
    }))
}

fn invalid_backup(message: &str) -> StoreError {
    StoreError::InvalidBackup { message: message.to_owned() }
}

pub(crate) async fn run_blocking<T: Send + 'static>(job: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let result = spawn_blocking(job).await;
    result.unwrap_or_else(|error| Err(StoreError::io("accessing", data_dir::DATABASE_FILE)(io::Error::other(error))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_checksum(body: &[u8]) -> Vec<u8> {
        [body, checksum_line::format(Sha256::new_with_prefix(body)).as_bytes()].concat()
    }

    fn body() -> Vec<u8> {
        [b"SQLite format 3\0".as_slice(), &[7; 5000]].concat()
    }

    /// Reads a few bytes at a time.
    struct ChunkedReader<'a>(&'a [u8], usize);

    impl Read for ChunkedReader<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let len = self.1.min(buffer.len());
            self.0.read(&mut buffer[..len])
        }
    }

    fn extract(bytes: &[u8], allow_unverified: bool) -> Result<Vec<u8>> {
        let dir = tempfile::tempdir().expect("a directory");
        let target = dir.path().join("db");
        extract_backup(ChunkedReader(bytes, 37), &target, allow_unverified)?;
        Ok(fs::read(target).expect("a file"))
    }

    #[test]
    fn extraction_strips_the_checksum_line() {
        assert_eq!(extract(&with_checksum(&body()), false).expect("an intact backup"), body());
        assert_eq!(extract(&body(), true).expect("an unverified backup is accepted"), body());
    }

    #[test]
    fn detects_flipped_bits_and_truncation() {
        let good = with_checksum(&body());
        for index in [0, 20, 2500, body().len() - 1, body().len() + 30, good.len() - 1] {
            let mut bad = good.clone();
            bad[index] ^= 1;
            assert!(matches!(extract(&bad, false), Err(StoreError::InvalidBackup { .. })), "byte {index}");
        }
        for len in [0, 5, 20, 21, 2500, body().len(), good.len() - 1] {
            assert!(matches!(extract(&good[..len], false), Err(StoreError::InvalidBackup { .. })), "{len} bytes");
        }
    }

    #[test]
    fn error_identifies_files_that_are_not_backups() {
        let error_text = |bytes: &[u8]| extract(bytes, true).expect_err("refused").to_string();
        assert!(error_text(b"age-encryption.org/v1\n-> X25519 abc\n").contains("age --decrypt"));
        assert!(error_text(b"<html>not found</html>").contains("not a database"));
        assert!(error_text(b"").contains("not a database"));
    }
}
