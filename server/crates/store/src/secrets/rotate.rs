//! Rotates the master key.
//!
//! A rotation can be interrupted at any point, and the next start still finds the correct key. The new key is written
//! to a `.new` file before it is used. All values are re-encrypted in one transaction. The `.new` file is then
//! atomically renamed to the key file, and the previous key stays in a `.old` file until the console has started with
//! the new key.
//!
//! If an unknown table has a `sealed` column, the rotation fails before it changes anything.

use crate::auth::second_factors;
use crate::backups::{folders, space_results};
use crate::clusters::{expected, known_good};
use crate::database::cells::RowExt;
use crate::database::data_dir::{self, DATABASE_FILE, KEY_FILE};
use crate::database::tx::{Query, RowReader};
use crate::keys::{deletions, files, undo};
use crate::operations::{followups, private_plans};
use crate::secrets::encrypted_from_row;
use crate::secrets::encryption::{Cipher, EncryptionContext};
use crate::store::KEY_CHECK_CONTEXT;
use crate::{DataDirLock, MasterKey, NewAuditEntry, Result, Store, StoreError, Tx, pki, settings};
use quorate_domain::Timestamp;
use quorate_domain::audit::AuditOutcome;
use sqlx::Executor;
use sqlx::sqlite::SqliteRow;
use std::path::{Path, PathBuf};
use std::{fs, io};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationReport {
    pub values: u64,
    /// Whether this run only completed an interrupted rotation.
    pub resumed: bool,
    pub key_path: PathBuf,
    /// The previous key, which is kept until the console has started with the new one.
    pub old_key_path: PathBuf,
}

pub(crate) fn new_key_path(key: &Path) -> PathBuf {
    data_dir::with_suffix(key, ".new")
}

fn old_key_path(key: &Path) -> PathBuf {
    data_dir::with_suffix(key, ".old")
}

/// Generates a new master key and re-encrypts all secrets. `key_file` is the key's path if it is outside the data
/// directory. Running this again completes an interrupted rotation.
///
/// Fails with `DataDirInUse` while a console runs. If a value cannot be decrypted, nothing is changed.
pub async fn rotate_master_key(
    data_dir: &Path,
    key_file: Option<&Path>,
    actor: &str,
    now: Timestamp,
) -> Result<RotationReport> {
    if !data_dir.join(DATABASE_FILE).exists() {
        return Err(StoreError::NothingToRotate { path: data_dir.to_owned(), missing: "database" });
    }
    let _serve_lock = DataDirLock::acquire(data_dir)?;
    let path = key_file.map_or_else(|| data_dir.join(KEY_FILE), Path::to_owned);
    let current_key = MasterKey::read_if_exists(&path)?;
    let current_key =
        current_key.ok_or_else(|| StoreError::NothingToRotate { path: path.clone(), missing: "master key" })?;
    let previous_key_id = Cipher::new(&current_key).key_id().to_owned();
    let store = Store::open(data_dir, current_key).await?;
    // Opening the store completes a rotation that was interrupted after its transaction committed.
    let resumed = store.key_id() != previous_key_id;
    let values = if resumed { 0 } else { reencrypt(&store, &path, actor, now).await? };
    store.close().await;
    if !resumed {
        install_new_key(&path)?;
    }
    Ok(RotationReport { values, resumed, old_key_path: old_key_path(&path), key_path: path })
}

async fn reencrypt(store: &Store, path: &Path, actor: &str, now: Timestamp) -> Result<u64> {
    let cipher = Cipher::new(&MasterKey::generate(&new_key_path(path), path)?);
    // Enable `secure_delete`. Otherwise the old ciphertext would stay in the file, readable with the old key.
    let to_error = |error| StoreError::driver("preparing the database", error);
    store.writer().execute("PRAGMA secure_delete = ON").await.map_err(to_error)?;
    let mut tx = store.begin().await?;
    let values = tx.reencrypt_all(&cipher).await?;
    let entry = NewAuditEntry {
        at: now,
        actor: actor.to_owned(),
        source: String::new(),
        action: "secrets.rotate".into(),
        object: "master key".into(),
        outcome: AuditOutcome::Ok,
        detail: format!("re-encrypted {}", quorate_domain::plural::pluralize(values, "value")),
    };
    tx.insert_audit(&entry).await?;
    tx.commit().await?;
    store.writer().execute("PRAGMA wal_checkpoint(TRUNCATE)").await.map_err(to_error)?;
    Ok(values)
}

/// Renames the new key to the key's path. The old key is hard-linked first, so that the path always exists.
pub(crate) fn install_new_key(key: &Path) -> Result<()> {
    let (new, old) = (new_key_path(key), old_key_path(key));
    remove_if_exists(&old)?;
    fs::hard_link(key, &old).map_err(StoreError::io("saving the previous master key as", &old))?;
    fs::rename(&new, key).map_err(StoreError::io("installing", key))?;
    data_dir::sync(key.parent().unwrap_or(Path::new("/")))
}

/// Removes the `.old` and `.new` key files of a rotation.
pub(crate) fn remove_rotation_files(key: &Path) -> Result<()> {
    remove_if_exists(&old_key_path(key))?;
    remove_if_exists(&new_key_path(key))
}

fn remove_if_exists(path: &Path) -> Result<()> {
    // Check first: in systemd's read-only credentials directory, even removing a missing file fails.
    let removed = fs::symlink_metadata(path).and_then(|_| fs::remove_file(path));
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StoreError::io("removing", path)(error)),
        _ => Ok(()),
    }
}

struct EncryptedTable {
    name: &'static str,
    select_batch: fn() -> Query,
    update_row: fn() -> Query,
    /// Returns the row ID and the purpose that a value is bound to.
    context: fn(&SqliteRow) -> Result<(String, String)>,
}

macro_rules! table {
    ($name:literal, $columns:literal, $context_of_row:expr) => {
        EncryptedTable {
            name: $name,
            select_batch: || {
                sqlx::query(concat!(
                    "SELECT rowid AS at, key_id, sealed, ",
                    $columns,
                    " FROM ",
                    $name,
                    " WHERE rowid > ? ORDER BY rowid LIMIT 16"
                ))
            },
            update_row: || sqlx::query(concat!("UPDATE ", $name, " SET key_id = ?, sealed = ? WHERE rowid = ?")),
            context: $context_of_row,
        }
    };
}

const ENCRYPTED_TABLES: [EncryptedTable; 14] = [
    table!("encrypted_expected_states", "cluster", |row| Ok((row.cell("cluster")?, expected::PURPOSE.into()))),
    table!("proven_files", "cluster", |row| Ok((row.cell("cluster")?, known_good::PURPOSE.into()))),
    table!("operation_plans", "operation", |row| Ok((row.cell("operation")?, private_plans::PURPOSE.into()))),
    table!("followups", "operation", |row| Ok((row.cell("operation")?, followups::PURPOSE.into()))),
    table!("kubernetes_deletions", "cluster", |row| Ok((row.cell("cluster")?, deletions::PURPOSE.into()))),
    table!("secrets", "id, purpose", |row| Ok((row.cell("id")?, row.cell("purpose")?))),
    table!("sealed_settings", "name", |row| Ok((row.cell("name")?, settings::PURPOSE.into()))),
    table!("key_undo", "id", |row| Ok((row.cell("id")?, undo::PURPOSE.into()))),
    table!("key_file_parts", "file, number", |row| {
        Ok((files::row_id(row.cell::<String>("file")?, row.unsigned("number")?), files::PURPOSE.into()))
    }),
    table!("second_factors", "user", |row| Ok((row.cell("user")?, second_factors::PURPOSE.into()))),
    table!("cluster_certificates", "cluster, name", |row| {
        Ok((pki::row_id(&row.cell::<String>("cluster")?, &row.cell::<String>("name")?), pki::PURPOSE.into()))
    }),
    table!("snapshot_folders", "snapshot", |row| Ok((row.cell("snapshot")?, folders::PURPOSE.into()))),
    table!("space_results", "coalesce(snapshot, cluster) AS subject", |row| {
        Ok((row.cell("subject")?, space_results::PURPOSE.into()))
    }),
    table!("master_key_check", "id", |_| Ok((KEY_CHECK_CONTEXT.row.into(), KEY_CHECK_CONTEXT.purpose.into()))),
];

const ACTION: &str = "re-encrypting with the new master key";

impl Tx {
    /// Re-encrypts all values with `new_cipher`. Returns their number.
    async fn reencrypt_all(&mut self, new_cipher: &Cipher) -> Result<u64> {
        self.reject_unknown_encrypted_tables().await?;
        let mut values = 0;
        for table in &ENCRYPTED_TABLES {
            let mut last_rowid = i64::MIN;
            loop {
                let rows = self.all((table.select_batch)().bind(last_rowid), ACTION).await?;
                for row in &rows {
                    let (name, purpose) = (table.context)(row)?;
                    let context = EncryptionContext { table: table.name, row: &name, purpose: &purpose };
                    let value = new_cipher.encrypt(context, &self.decrypt(context, &encrypted_from_row(row)?)?)?;
                    last_rowid = row.cell("at")?;
                    self.execute((table.update_row)().bind(value.key_id).bind(value.bytes).bind(last_rowid), ACTION)
                        .await?;
                    values += 1;
                }
                if rows.is_empty() {
                    break;
                }
            }
        }
        // Do not count the row in `master_key_check`, which only verifies the key and is not a secret.
        Ok(values - 1)
    }

    async fn reject_unknown_encrypted_tables(&mut self) -> Result<()> {
        let query = sqlx::query(
            "SELECT m.name AS name FROM sqlite_schema AS m JOIN pragma_table_info(m.name) AS c
             WHERE m.type = 'table' AND c.name = 'sealed'",
        );
        for row in self.all(query, ACTION).await? {
            let name: String = row.cell("name")?;
            if !ENCRYPTED_TABLES.iter().any(|table| table.name == name) {
                return Err(StoreError::Corrupt {
                    detail: format!("table {name} has encrypted values that key rotation does not support"),
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
