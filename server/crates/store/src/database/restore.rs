//! Restores a console backup.
//!
//! The backup stays in a staging directory until it is verified, opened with its master key and migrated. An existing
//! database is never overwritten, only moved aside. The key is installed before the database.

mod gzip;

use crate::database::backup::{BackupStamp, STAMP_SETTING, check_integrity, standalone_options};
use crate::database::data_dir::{self, DATABASE_FILE, KEY_FILE};
use crate::store::{is_newer_schema, schema_version, single_connection_pool};
use crate::{MasterKey, Result, Store, StoreError};
use quorate_domain::Timestamp;
use sqlx::Row;
use sqlx::sqlite::SqliteConnectOptions;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const STAGING_DIR: &str = "restoring";
const DATABASE_SUFFIXES: [&str; 3] = ["", "-wal", "-shm"];

#[derive(Debug)]
pub struct StagedBackup {
    data_dir: PathBuf,
    dir: PathBuf,
    pub bytes: u64,
    /// The SHA-256 of the backup as it was read, before any decompression.
    pub sha256: String,
}

/// The directory that the previous files were moved to, if there were any.
pub type ReplacedDir = Option<PathBuf>;

#[quorate_macros::boxed_futures]
impl StagedBackup {
    /// Stages a backup and verifies its checksum. This blocks, and the caller must hold the data directory's lock. No
    /// files remain after an error.
    ///
    /// Fails with `Conflict` if a database exists and `replace` is not set, and with `InvalidBackup` if the backup is
    /// not intact.
    pub fn read(data_dir: &Path, source: impl Read, allow_unverified: bool, replace: bool) -> Result<Self> {
        check_conflicts(data_dir, None, replace)?;
        let dir = data_dir.join(STAGING_DIR);
        remove_dir(&dir)?;
        DirBuilder::new().mode(0o700).create(&dir).map_err(StoreError::io("creating the directory", &dir))?;
        let mut staged = Self { data_dir: data_dir.to_owned(), dir, bytes: 0, sha256: String::new() };
        (staged.bytes, staged.sha256) = gzip::extract(source, &staged.database(), allow_unverified)?;
        Ok(staged)
    }

    fn database(&self) -> PathBuf {
        self.dir.join(DATABASE_FILE)
    }

    /// Checks the backup's integrity and master key, and migrates it. `now` is used as its creation time if it has
    /// neither a stamp nor an audit entry.
    ///
    /// Fails with `InvalidBackup` if it is corrupt, is not a Quorate database, or comes from a later release.
    pub async fn open(&self, key: MasterKey, now: Timestamp) -> Result<Store> {
        self.verify_and_stamp(now).await?;
        Store::open(&self.dir, key).await.map_err(|error| match error {
            StoreError::NewerSchema { .. } => later_release_error(),
            other => other,
        })
    }

    async fn verify_and_stamp(&self, now: Timestamp) -> Result<()> {
        let backup = single_connection_pool(standalone_options(&self.database()));
        let result = async {
            check_integrity(&backup).await.map_err(|error| match error {
                StoreError::Corrupt { detail: message } => StoreError::InvalidBackup {
                    message: format!("The backup is corrupt ({message}). Use another backup"),
                },
                other => other,
            })?;
            let count_tables_sql = "SELECT COUNT(*) FROM sqlite_schema
                 WHERE name IN ('master_key_check', 'settings', 'audit', '_sqlx_migrations')";
            let to_error = |error| StoreError::driver("reading the backup", error);
            let row = sqlx::query(count_tables_sql).fetch_one(&backup).await.map_err(to_error)?;
            if row.try_get::<i64, _>(0).map_err(to_error)? != 4 {
                return Err(StoreError::InvalidBackup { message: "The file is not a Quorate database".into() });
            }
            if is_newer_schema(schema_version(&backup).await?) {
                return Err(later_release_error());
            }
            ensure_stamp(&backup, now).await
        };
        let result = result.await;
        backup.close().await;
        result
    }

    /// The `auth_epoch` of each user ID in the database that this backup would replace. Empty if there is no such
    /// database, or if it cannot be read, which is a common reason for a restore.
    pub async fn replaced_auth_epochs(&self) -> BTreeMap<String, i64> {
        let options = SqliteConnectOptions::new().filename(self.data_dir.join(DATABASE_FILE)).read_only(true);
        let replaced = single_connection_pool(options);
        let rows = sqlx::query("SELECT id, auth_epoch FROM users").fetch_all(&replaced).await;
        replaced.close().await;
        rows.unwrap_or_default().iter().filter_map(|row| Some((row.try_get(0).ok()?, row.try_get(1).ok()?))).collect()
    }

    /// Moves the closed database into the data directory, and installs `key` unless the key is stored elsewhere. With
    /// `replace`, existing files are moved to a subdirectory; without it, they cause a `Conflict`. This blocks.
    pub fn install(self, key: Option<&MasterKey>, replace: bool, now: Timestamp) -> Result<ReplacedDir> {
        let data_dir = self.data_dir.clone();
        // Prevents other processes from opening the old database or creating a new one.
        let _open_lock = data_dir::lock_for_open(&data_dir)?;
        check_conflicts(&data_dir, key, replace)?;
        let staged = self.database();
        if DATABASE_SUFFIXES.iter().skip(1).any(|suffix| data_dir::with_suffix(&staged, suffix).exists()) {
            let message = "The restored database was not closed cleanly; run the restore again".into();
            return Err(StoreError::InvalidBackup { message });
        }
        fs::File::open(&staged).and_then(|file| file.sync_all()).map_err(StoreError::io("flushing", &staged))?;
        let replaced = move_existing_files_aside(&data_dir, key, now)?;
        if let Some(key) = key {
            key.install(&data_dir)?;
        }
        let database = data_dir.join(DATABASE_FILE);
        fs::rename(&staged, &database).map_err(StoreError::io("placing", &database))?;
        data_dir::sync(&data_dir)?;
        Ok(replaced)
    }
}

impl Drop for StagedBackup {
    fn drop(&mut self) {
        if let Err(error) = remove_dir(&self.dir) {
            tracing::warn!(error = %error, "cannot delete the temporary restore files");
        }
    }
}

fn later_release_error() -> StoreError {
    let message = "The backup was created by a later release of Quorate. Restore it with that release or a later one";
    StoreError::InvalidBackup { message: message.into() }
}

/// Adds a `BackupStamp` if there is none, as in a plain copy of the database file. The time of the newest audit entry
/// is then used as the backup's creation time.
async fn ensure_stamp(backup: &sqlx::SqlitePool, now: Timestamp) -> Result<()> {
    let to_error = |error| StoreError::driver("reading the backup", error);
    let row =
        sqlx::query("SELECT COALESCE(MAX(at), ?) FROM audit").bind(now.0).fetch_one(backup).await.map_err(to_error)?;
    let stamp = BackupStamp { at: Timestamp(row.try_get(0).map_err(to_error)?), release: String::new() };
    sqlx::query("INSERT INTO settings (name, value) VALUES (?, ?) ON CONFLICT (name) DO NOTHING")
        .bind(STAMP_SETTING)
        .bind(crate::database::cells::json(STAMP_SETTING, &stamp)?)
        .execute(backup)
        .await
        .map_err(to_error)?;
    Ok(())
}

/// Fails if the restore would overwrite a database or a different key, unless `replace` is set.
fn check_conflicts(data_dir: &Path, key: Option<&MasterKey>, replace: bool) -> Result<()> {
    let conflict = |existing: &str| {
        let dir = data_dir.display();
        let message = format!(
            "{dir} already contains {existing}; restore into another --data-dir, or move it aside with --replace"
        );
        Err(StoreError::Conflict { field: "data_dir", message })
    };
    if replace {
        Ok(())
    } else if data_dir.join(DATABASE_FILE).exists() {
        conflict("a database")
    } else if key.is_some_and(|key| has_different_key(data_dir, key)) {
        conflict("a different master key")
    } else {
        Ok(())
    }
}

fn has_different_key(data_dir: &Path, key: &MasterKey) -> bool {
    let path = data_dir.join(KEY_FILE);
    path.exists() && MasterKey::read(&path).map_or(true, |existing| existing.bytes() != key.bytes())
}

/// Moves the existing files to a new subdirectory. The database is moved before its WAL, because a database left behind
/// without its WAL would open in an older state.
fn move_existing_files_aside(data_dir: &Path, key: Option<&MasterKey>, now: Timestamp) -> Result<ReplacedDir> {
    let database = data_dir.join(DATABASE_FILE);
    let mut existing: Vec<PathBuf> =
        DATABASE_SUFFIXES.iter().map(|suffix| data_dir::with_suffix(&database, suffix)).collect();
    existing.extend(key.filter(|key| has_different_key(data_dir, key)).map(|_| data_dir.join(KEY_FILE)));
    existing.retain(|path| path.exists());
    if existing.is_empty() {
        return Ok(None);
    }
    let aside_dir = data_dir.join(format!("replaced-{}", now.to_file_name_text()));
    DirBuilder::new().mode(0o700).create(&aside_dir).map_err(StoreError::io("creating the directory", &aside_dir))?;
    // If the key stays in place, copy it too, because the old database is unusable without it.
    if !existing.contains(&data_dir.join(KEY_FILE)) && data_dir.join(KEY_FILE).exists() {
        fs::copy(data_dir.join(KEY_FILE), aside_dir.join(KEY_FILE))
            .and_then(|_| fs::File::open(aside_dir.join(KEY_FILE))?.sync_all())
            .map_err(StoreError::io("copying the key to", &aside_dir))?;
    }
    for path in existing {
        let to = aside_dir.join(path.file_name().unwrap_or_default());
        fs::rename(&path, &to).map_err(StoreError::io("moving aside", &path))?;
    }
    data_dir::sync(&aside_dir)?;
    data_dir::sync(data_dir)?;
    Ok(Some(aside_dir))
}

fn remove_dir(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StoreError::io("removing", dir)(error)),
        _ => Ok(()),
    }
}
