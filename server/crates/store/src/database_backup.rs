//! Copies of the database, made beside whoever reads and writes it. Invariant: a copy is consistent and was gone through before anybody
//! gets it; it holds sealed secrets only, no session, no code, and never the master key; its last line proves every byte before it.
//! Bringing one back is `restore`'s.

use crate::{
    Result, Store, StoreError, data_dir,
    store::{base_options, schema_version, single_connection_pool},
};
use quorate_domain::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use sqlx::{
    Row, SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqliteSynchronous},
};
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};
use tokio::task::spawn_blocking;

/// Begins the names of copies in the data directory that are on their way to where they are wanted.
const TEMP_FILE_PREFIX: &str = "console-copy-";
/// Stays free besides the copy: the database itself must be able to grow meanwhile.
const RESERVED_BYTES: u64 = 64 << 20;
/// The migration that made the table of copies.
const BACKUPS_TABLE_MIGRATION: i64 = 7;
/// The setting that a copy says what it is by; no database that is worked with has it.
pub(crate) const STAMP_SETTING: &str = "copy_of";

/// What a copy says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStamp {
    /// When it was made.
    pub at: Timestamp,
    /// The release that made it.
    pub release: String,
}

/// The last line of a copy, with the SHA-256 of what is before it. SQLite itself does not notice a flipped bit in a cell, nor
/// anything behind the last page.
pub(crate) mod checksum_line {
    use sha2::{Digest, Sha256};

    const PREFIX: &str = "\nquorate copy, sha256 ";
    /// Bytes of the line.
    pub(crate) const LENGTH: usize = PREFIX.len() + 64 + 1;

    /// The line for what was hashed.
    pub(crate) fn format(hasher: Sha256) -> String {
        format!("{PREFIX}{}\n", hex::encode(hasher.finalize()))
    }

    /// Whether `tail` is such a line at all.
    pub(crate) fn matches_format(tail: &[u8]) -> bool {
        tail.len() == LENGTH && tail.starts_with(PREFIX.as_bytes()) && tail.ends_with(b"\n")
    }
}

/// A copy in the data directory, gone when this is dropped; a killed process leaves it for [`sweep`].
#[derive(Debug)]
pub struct DatabaseBackup {
    path: PathBuf,
    /// Holds the lock that says that somebody needs it.
    _lock: File,
    /// Bytes of the file.
    pub bytes: u64,
    /// SHA-256 of the file in hex.
    pub sha256: String,
    /// The newest migration in it.
    pub schema: i64,
}

impl DatabaseBackup {
    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DatabaseBackup {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// A file that is removed unless it became a copy.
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

impl Store {
    /// Makes a copy of the database as it is now, beside it, and goes through it. Readers and writers go on meanwhile.
    ///
    /// # Errors
    /// `DiskFull` when there is no room for it besides what the database itself may need; `Corrupt` when the database does not hang
    /// together any more; `ReadOnly`, `Io`, `Driver`. Nothing is left then.
    pub async fn create_backup(&self, stamp: &BackupStamp) -> Result<DatabaseBackup> {
        let database = self.path().to_owned();
        let partial = run_blocking(move || create_partial(&database)).await?;
        let path = partial.path.clone();
        let Some(name) = path.to_str() else {
            return Err(StoreError::Conflict {
                field: "data_dir",
                message: "the path of the data directory is not UTF-8".into(),
            });
        };
        // A connection of its own: it takes long, and nobody who writes waits for it.
        let pool = single_connection_pool(base_options(self.path()));
        // SQLite fills an empty file, and this one is private from its first moment.
        let copied = sqlx::query("VACUUM INTO ?").bind(name.to_owned()).execute(&pool).await;
        pool.close().await;
        copied.map_err(|error| StoreError::driver("backing up the database", error))?;
        let schema = sanitize_and_verify(&path, stamp).await?;
        run_blocking(move || append_checksum(partial, schema)).await
    }
}

/// Removes copies that killed processes left in the data directory.
pub(crate) fn remove_stale_files(data_dir: &Path) {
    let Ok(entries) = fs::read_dir(data_dir) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(TEMP_FILE_PREFIX)) {
        let in_use =
            File::open(entry.path()).is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)));
        if !in_use && let Err(error) = fs::remove_file(entry.path()) {
            tracing::warn!(path = %entry.path().display(), %error, "cannot delete a temporary backup file");
        }
    }
}

/// An empty file for a copy of `database`, if there is room for one.
fn create_partial(database: &Path) -> Result<PartialBackup> {
    let dir = database.parent().unwrap_or(Path::new("/"));
    remove_stale_files(dir);
    let wal = fs::metadata(database.with_extension("db-wal")).map_or(0, |meta| meta.len());
    let bytes = fs::metadata(database).map_err(StoreError::io("reading", database))?.len() + wal;
    let disk =
        nix::sys::statvfs::statvfs(dir).map_err(|errno| StoreError::io("checking free space in", dir)(errno.into()))?;
    if disk.fragment_size().saturating_mul(disk.blocks_available()) < bytes.saturating_add(RESERVED_BYTES) {
        return Err(StoreError::DiskFull);
    }
    let mut random = [0_u8; 8];
    rand::Rng::fill(&mut rand::rng(), &mut random);
    let path = dir.join(format!("{TEMP_FILE_PREFIX}{}.db", hex::encode(random)));
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
    let file = file.map_err(StoreError::io("making", &path))?;
    file.try_lock().map_err(|error| StoreError::io("locking", &path)(error.into()))?;
    Ok(PartialBackup { path, lock: Some(file) })
}

/// Takes out of a copy what nobody may find in it, writes into it what it is, and goes through it; its newest migration.
async fn sanitize_and_verify(path: &Path, stamp: &BackupStamp) -> Result<i64> {
    const ACTION: &str = "verifying the backup";
    let to_error = |error| StoreError::driver(ACTION, error);
    let backup = single_connection_pool(standalone_options(path));
    let result = async {
        let stamp = crate::cells::json(STAMP_SETTING, stamp)?;
        for sql in ["DELETE FROM sessions", "DELETE FROM codes"] {
            sqlx::query(sql).execute(&backup).await.map_err(to_error)?;
        }
        let schema = schema_version(&backup).await?.unwrap_or_default();
        if schema >= BACKUPS_TABLE_MIGRATION {
            // What is being copied into a vault just now is this copy, or one that it knows nothing of.
            let sql = "DELETE FROM console_backups WHERE state = 'taking'";
            sqlx::query(sql).execute(&backup).await.map_err(to_error)?;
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

/// How a database that nobody else has open is opened: one file, without a log beside it.
pub(crate) fn standalone_options(path: &Path) -> SqliteConnectOptions {
    base_options(path)
        .journal_mode(SqliteJournalMode::Delete)
        .synchronous(SqliteSynchronous::Full)
        // What is deleted is overwritten: a copy is handed on.
        .pragma("secure_delete", "ON")
}

/// Whether a database hangs together.
///
/// # Errors
/// `Corrupt` with SQLite's own words.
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

/// Hashes a copy and writes its last line.
fn append_checksum(mut partial: PartialBackup, schema: i64) -> Result<DatabaseBackup> {
    let to_error = StoreError::io("reading", &partial.path);
    let mut hash = Sha256::new();
    // The file that was locked: SQLite wrote into it.
    let mut file = OpenOptions::new().read(true).append(true).open(&partial.path).map_err(to_error)?;
    let database_bytes = io::copy(&mut file, &mut hash).map_err(StoreError::io("reading", &partial.path))?;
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

/// Copies `source` into a new file at `target`, all but its last line, which must be the proof of the rest; answers the bytes
/// written and the SHA-256 of all that came.
///
/// # Errors
/// `Copy` when it is no copy, or not whole; `Io`, `DiskFull`. `unproven` takes a database without such a line, too.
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
        if written == 0 && pending.len() >= MAGIC_BYTES {
            check_file_type(&pending)?;
        }
        // The last bytes may be the line.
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

/// So many bytes tell what a file is.
const MAGIC_BYTES: usize = 21;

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

/// Runs what blocks where that may be.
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
        assert_eq!(extract(&with_checksum(&body()), false).expect("whole"), body());
        assert_eq!(extract(&body(), true).expect("as it is"), body());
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
