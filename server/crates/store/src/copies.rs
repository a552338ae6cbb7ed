//! Copies of the database, made beside whoever reads and writes it. Invariant: a copy is consistent and was gone through before anybody
//! gets it; it holds sealed secrets only, no session, no code, and never the master key; its last line proves every byte before it.
//! Bringing one back is `restore`'s.

use crate::{
    Result, Store, StoreError, data_dir,
    store::{one_writer, reading, schema},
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
const PREFIX: &str = "console-copy-";
/// Stays free besides the copy: the database itself must be able to grow meanwhile.
const SLACK: u64 = 64 << 20;
/// The migration that made the table of copies.
const KNOWS_COPIES: i64 = 7;
/// The setting that a copy says what it is by; no database that is worked with has it.
pub(crate) const STAMP: &str = "copy_of";

/// What a copy says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyStamp {
    /// When it was made.
    pub at: Timestamp,
    /// The release that made it.
    pub release: String,
}

/// The last line of a copy, with the SHA-256 of what is before it. SQLite itself does not notice a flipped bit in a cell, nor
/// anything behind the last page.
pub(crate) mod proof {
    use sha2::{Digest, Sha256};

    const BEGIN: &str = "\nquorate copy, sha256 ";
    /// Bytes of the line.
    pub(crate) const LENGTH: usize = BEGIN.len() + 64 + 1;

    /// The line for what was hashed.
    pub(crate) fn line(hashed: Sha256) -> String {
        format!("{BEGIN}{}\n", hex::encode(hashed.finalize()))
    }

    /// Whether `tail` is such a line at all.
    pub(crate) fn is_one(tail: &[u8]) -> bool {
        tail.len() == LENGTH && tail.starts_with(BEGIN.as_bytes()) && tail.ends_with(b"\n")
    }
}

/// A copy in the data directory, gone when this is dropped; a killed process leaves it for [`sweep`].
#[derive(Debug)]
pub struct DatabaseCopy {
    path: PathBuf,
    /// Holds the lock that says that somebody needs it.
    _held: File,
    /// Bytes of the file.
    pub bytes: u64,
    /// SHA-256 of the file in hex.
    pub sha256: String,
    /// The newest migration in it.
    pub schema: i64,
}

impl DatabaseCopy {
    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DatabaseCopy {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// A file that is removed unless it became a copy.
struct Draft {
    path: PathBuf,
    held: Option<File>,
}

impl Drop for Draft {
    fn drop(&mut self) {
        if self.held.is_some() {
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
    pub async fn copy(&self, stamp: &CopyStamp) -> Result<DatabaseCopy> {
        let database = self.path().to_owned();
        let draft = blocking(move || draft(&database)).await?;
        let path = draft.path.clone();
        let Some(name) = path.to_str() else {
            return Err(StoreError::Conflict {
                field: "data_dir",
                what: "the path of the data directory is not UTF-8".into(),
            });
        };
        // A connection of its own: it takes long, and nobody who writes waits for it.
        let own = one_writer(reading(self.path()));
        // SQLite fills an empty file, and this one is private from its first moment.
        let copied = sqlx::query("VACUUM INTO ?").bind(name.to_owned()).execute(&own).await;
        own.close().await;
        copied.map_err(|error| StoreError::driver("backing up the database", error))?;
        let schema = settle(&path, stamp).await?;
        blocking(move || seal(draft, schema)).await
    }
}

/// Removes copies that killed processes left in the data directory.
pub(crate) fn sweep(data_dir: &Path) {
    let Ok(entries) = fs::read_dir(data_dir) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let needed =
            File::open(entry.path()).is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)));
        if !needed && let Err(error) = fs::remove_file(entry.path()) {
            tracing::warn!(path = %entry.path().display(), %error, "cannot delete a temporary backup file");
        }
    }
}

/// An empty file for a copy of `database`, if there is room for one.
fn draft(database: &Path) -> Result<Draft> {
    let dir = database.parent().unwrap_or(Path::new("/"));
    sweep(dir);
    let wal = fs::metadata(database.with_extension("db-wal")).map_or(0, |meta| meta.len());
    let bytes = fs::metadata(database).map_err(StoreError::io("reading", database))?.len() + wal;
    let disk =
        nix::sys::statvfs::statvfs(dir).map_err(|errno| StoreError::io("checking free space in", dir)(errno.into()))?;
    if disk.fragment_size().saturating_mul(disk.blocks_available()) < bytes.saturating_add(SLACK) {
        return Err(StoreError::DiskFull);
    }
    let mut random = [0_u8; 8];
    rand::Rng::fill(&mut rand::rng(), &mut random);
    let path = dir.join(format!("{PREFIX}{}.db", hex::encode(random)));
    let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path);
    let file = file.map_err(StoreError::io("making", &path))?;
    file.try_lock().map_err(|error| StoreError::io("locking", &path)(error.into()))?;
    Ok(Draft { path, held: Some(file) })
}

/// Takes out of a copy what nobody may find in it, writes into it what it is, and goes through it; its newest migration.
async fn settle(path: &Path, stamp: &CopyStamp) -> Result<i64> {
    const DOING: &str = "verifying the backup";
    let failed = |error| StoreError::driver(DOING, error);
    let copy = one_writer(alone(path));
    let settled = async {
        let stamp = crate::cells::json(STAMP, stamp)?;
        for sql in ["DELETE FROM sessions", "DELETE FROM codes"] {
            sqlx::query(sql).execute(&copy).await.map_err(failed)?;
        }
        let schema = schema(&copy).await?.unwrap_or_default();
        if schema >= KNOWS_COPIES {
            // What is being copied into a vault just now is this copy, or one that it knows nothing of.
            let sql = "DELETE FROM console_backups WHERE state = 'taking'";
            sqlx::query(sql).execute(&copy).await.map_err(failed)?;
        }
        let insert = "INSERT INTO settings (name, value) VALUES (?, ?)
             ON CONFLICT (name) DO UPDATE SET value = excluded.value";
        sqlx::query(insert).bind(STAMP).bind(stamp).execute(&copy).await.map_err(failed)?;
        whole(&copy).await?;
        Ok(schema)
    };
    let settled = settled.await;
    copy.close().await;
    settled
}

/// How a database that nobody else has open is opened: one file, without a log beside it.
pub(crate) fn alone(path: &Path) -> SqliteConnectOptions {
    reading(path)
        .journal_mode(SqliteJournalMode::Delete)
        .synchronous(SqliteSynchronous::Full)
        // What is deleted is overwritten: a copy is handed on.
        .pragma("secure_delete", "ON")
}

/// Whether a database hangs together.
///
/// # Errors
/// `Corrupt` with SQLite's own words.
pub(crate) async fn whole(of: &SqlitePool) -> Result<()> {
    const DOING: &str = "checking the database";
    let failed = |error| StoreError::driver(DOING, error);
    let rows = sqlx::query("PRAGMA integrity_check(3)").fetch_all(of).await.map_err(failed)?;
    let said: Vec<String> = rows.iter().filter_map(|row| row.try_get(0).ok()).collect();
    if said != ["ok"] {
        return Err(StoreError::Corrupt { what: format!("SQLite integrity check failed: {}", said.join("; ")) });
    }
    if let Some(row) = sqlx::query("PRAGMA foreign_key_check").fetch_optional(of).await.map_err(failed)? {
        let table: String = row.try_get(0).unwrap_or_default();
        return Err(StoreError::Corrupt { what: format!("foreign key violation in table {table}") });
    }
    Ok(())
}

/// Hashes a copy and writes its last line.
fn seal(mut draft: Draft, schema: i64) -> Result<DatabaseCopy> {
    let failed = StoreError::io("reading", &draft.path);
    let mut hash = Sha256::new();
    // The file that was locked: SQLite wrote into it.
    let mut file = OpenOptions::new().read(true).append(true).open(&draft.path).map_err(failed)?;
    let pages = io::copy(&mut file, &mut hash).map_err(StoreError::io("reading", &draft.path))?;
    let line = proof::line(hash.clone());
    hash.update(line.as_bytes());
    let written = file.write_all(line.as_bytes()).and_then(|()| file.sync_all());
    written.map_err(StoreError::io("writing", &draft.path))?;
    let Some(held) = draft.held.take() else {
        return Err(StoreError::Copy { what: "the backup was aborted".into() });
    };
    Ok(DatabaseCopy {
        path: draft.path.clone(),
        _held: held,
        bytes: pages + line.len() as u64,
        sha256: hex::encode(hash.finalize()),
        schema,
    })
}

/// Copies `source` into a new file at `target`, all but its last line, which must be the proof of the rest; answers the bytes
/// written and the SHA-256 of all that came.
///
/// # Errors
/// `Copy` when it is no copy, or not whole; `Io`, `DiskFull`. `unproven` takes a database without such a line, too.
pub(crate) fn unseal(mut source: impl Read, target: &Path, unproven: bool) -> Result<(u64, String)> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(target);
    let mut file = file.map_err(StoreError::io("making", target))?;
    let (mut all, mut before) = (Sha256::new(), Sha256::new());
    let mut held: Vec<u8> = Vec::new();
    let (mut chunk, mut written) = (vec![0_u8; 256 * 1024], 0);
    loop {
        let read = match source.read(&mut chunk) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(StoreError::io("reading", "the backup")(error)),
        };
        let Some(bytes) = chunk.get(..read) else { break };
        all.update(bytes);
        held.extend_from_slice(bytes);
        if written == 0 && held.len() >= HEAD {
            recognise(&held)?;
        }
        // The last bytes may be the line.
        let settled = held.len().saturating_sub(proof::LENGTH);
        before.update(&held[..settled]);
        file.write_all(&held[..settled]).map_err(StoreError::io("writing", target))?;
        held.drain(..settled);
        written += settled as u64;
    }
    if written == 0 {
        recognise(&held)?;
    }
    if proof::is_one(&held) {
        if proof::line(before).as_bytes() != held {
            return Err(copy(
                "Checksum mismatch: the backup does not match the SHA-256 in its last line. Use another backup",
            ));
        }
    } else if unproven {
        file.write_all(&held).map_err(StoreError::io("writing", target))?;
        written += held.len() as u64;
    } else {
        return Err(copy(
            "The backup checksum is missing: the file is truncated or was not created by `quorate backup`. Use \
             another backup, or accept this file with --unproven",
        ));
    }
    file.sync_all().map_err(StoreError::io("writing", target))?;
    Ok((written, hex::encode(all.finalize())))
}

/// So many bytes tell what a file is.
const HEAD: usize = 21;

fn recognise(head: &[u8]) -> Result<()> {
    if head.starts_with(b"SQLite format 3\0") {
        return Ok(());
    }
    Err(copy(if head.starts_with(b"age-encryption.org/v1") {
        "The backup is encrypted with age. Decrypt it first: age --decrypt --identity IDENTITY FILE | quorate \
         restore --from - …"
    } else {
        "The file is not a database. Use a file created by `quorate backup`"
    }))
}

fn copy(what: &str) -> StoreError {
    StoreError::Copy { what: what.to_owned() }
}

/// Runs what blocks where that may be.
pub(crate) async fn blocking<T: Send + 'static>(job: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = spawn_blocking(job).await;
    done.unwrap_or_else(|error| Err(StoreError::io("accessing", data_dir::DATABASE_FILE)(io::Error::other(error))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(body: &[u8]) -> Vec<u8> {
        [body, proof::line(Sha256::new_with_prefix(body)).as_bytes()].concat()
    }

    fn body() -> Vec<u8> {
        [b"SQLite format 3\0".as_slice(), &[7; 5000]].concat()
    }

    /// Reads a few bytes at a time.
    struct Slow<'a>(&'a [u8], usize);

    impl Read for Slow<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let most = self.1.min(into.len());
            self.0.read(&mut into[..most])
        }
    }

    fn taken(bytes: &[u8], unproven: bool) -> Result<Vec<u8>> {
        let dir = tempfile::tempdir().expect("a directory");
        let target = dir.path().join("db");
        unseal(Slow(bytes, 37), &target, unproven)?;
        Ok(fs::read(target).expect("a file"))
    }

    #[test]
    fn what_comes_out_is_what_went_in_without_the_line() {
        assert_eq!(taken(&sealed(&body()), false).expect("whole"), body());
        assert_eq!(taken(&body(), true).expect("as it is"), body());
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_noticed() {
        let good = sealed(&body());
        for at in [0, 20, 2500, body().len() - 1, body().len() + 30, good.len() - 1] {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(matches!(taken(&bad, false), Err(StoreError::Copy { .. })), "byte {at}");
        }
        for left in [0, 5, 20, 21, 2500, body().len(), good.len() - 1] {
            assert!(matches!(taken(&good[..left], false), Err(StoreError::Copy { .. })), "{left} bytes");
        }
    }

    #[test]
    fn what_is_something_else_is_named() {
        let said = |bytes: &[u8]| taken(bytes, true).expect_err("refused").to_string();
        assert!(said(b"age-encryption.org/v1\n-> X25519 abc\n").contains("age --decrypt"));
        assert!(said(b"<html>not found</html>").contains("not a database"));
        assert!(said(b"").contains("not a database"));
    }
}
