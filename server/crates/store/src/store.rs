//! Opens the database. Reader connections cannot write (`query_only`), a single connection writes, and the master key
//! is verified before anything else is done.

use crate::backups::continuous::RangeCache;
use crate::database::data_dir;
use crate::database::migrations::MIGRATOR;
use crate::database::reserve::{DatabaseFile, is_exclusive};
use crate::database::tx::{Query, RowReader};
use crate::secrets::encryption::{Cipher, EncryptedValue, EncryptionContext};
use crate::secrets::rotate;
use crate::{MasterKey, Result, StoreError, Tx};
use secrecy::SecretString;
use sqlx::migrate::MigrateError;
use sqlx::sqlite::{
    SqliteAutoVacuum, SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteRow, SqliteSynchronous,
};
use sqlx::{ConnectOptions, Executor, Row, SqliteConnection, SqlitePool};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_READERS: u32 = 4;
/// The size in bytes that the WAL file is truncated to after a burst of writes.
const WAL_SIZE_LIMIT_BYTES: &str = "33554432";
pub(crate) const KEY_CHECK_CONTEXT: EncryptionContext<'static> =
    EncryptionContext { table: "master_key_check", row: "1", purpose: "check" };
const KEY_CHECK_PLAINTEXT: &str = "quorate";

#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    file: Arc<DatabaseFile>,
    cipher: Arc<Cipher>,
    readers: SqlitePool,
    writer: SqlitePool,
    ranges: RangeCache,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("path", &self.path()).finish_non_exhaustive()
    }
}

#[quorate_macros::boxed_futures]
impl Store {
    /// Opens, creates or migrates the database in `data_dir`, and verifies `key`. Nothing is written if this fails with
    /// `KeyWrong` or `NewerSchema`.
    pub async fn open(data_dir: &Path, key: MasterKey) -> Result<Self> {
        Self::open_with(data_dir, key, true).await
    }

    /// Opens an existing database of this or an earlier release without migrating it. This allows a backup before an
    /// upgrade, even while the older console runs. Queries on tables that it lacks fail.
    pub async fn open_without_migrating(data_dir: &Path, key: MasterKey) -> Result<Self> {
        Self::open_with(data_dir, key, false).await
    }

    async fn open_with(data_dir: &Path, key: MasterKey, run_migrations: bool) -> Result<Self> {
        data_dir::prepare(data_dir)?;
        let dir = data_dir.to_owned();
        let lock = tokio::task::spawn_blocking(move || data_dir::lock_for_open(&dir))
            .await
            .map_err(|error| StoreError::io("locking", data_dir)(std::io::Error::other(error)))??;
        let path = data_dir::ensure_database_file(data_dir)?;
        let writer = single_connection_pool(writer_options(&path)?);
        let unlock_and_migrate = async {
            let cipher = resolve_cipher(&writer, key).await?;
            if !run_migrations {
                reject_newer_schema(&writer, &path).await?;
                return Ok(cipher);
            }
            migrate(&writer, &path).await?;
            ensure_key_check_value(&writer, &cipher).await?;
            Ok(cipher)
        };
        let cipher = match unlock_and_migrate.await {
            Ok(cipher) => cipher,
            Err(error) => {
                writer.close().await;
                return Err(error);
            }
        };

        let readers = SqlitePoolOptions::new()
            .max_connections(MAX_READERS)
            // A local connection does not drop, and the test costs each query a round trip to the connection's thread.
            .test_before_acquire(false)
            .acquire_timeout(ACQUIRE_TIMEOUT)
            .max_lifetime(None)
            .connect_lazy_with(base_options(&path).pragma("query_only", "ON"));
        let file = Arc::new(DatabaseFile { path, has_failed_write: false.into() });
        let store =
            Self(Arc::new(Inner { file, cipher: Arc::new(cipher), readers, writer, ranges: RangeCache::default() }));
        if run_migrations {
            Box::pin(store.clean_host_text()).await?;
            Box::pin(store.convert_stored_json()).await?;
            Box::pin(store.convert_cron_expressions()).await?;
        }
        drop(lock);
        Ok(store)
    }

    /// Starts a transaction, waiting up to 10 s for the single writer connection before failing with `Busy`. A task
    /// must never open two transactions at once.
    pub async fn begin(&self) -> Result<Tx> {
        let conn =
            self.0.writer.acquire().await.map_err(|error| StoreError::driver("beginning a transaction", error))?;
        Tx::begin(conn, Arc::clone(&self.0.cipher), Arc::clone(&self.0.file)).await
    }

    pub fn path(&self) -> &Path {
        &self.0.file.path
    }

    pub(crate) fn file(&self) -> &DatabaseFile {
        &self.0.file
    }

    /// Waits for running statements and closes all connections. Later calls fail.
    pub async fn close(&self) {
        self.0.readers.close().await;
        self.0.writer.close().await;
    }

    pub fn key_id(&self) -> &str {
        self.0.cipher.key_id()
    }

    /// Identifies a text without revealing it, even to somebody who has the database and can guess. The part before
    /// the colon changes with the master key.
    pub fn fingerprint(&self, text: &str) -> String {
        self.0.cipher.fingerprint(text)
    }

    /// Deletes the files left by a key rotation. Once the database has been opened, the previous key is no longer
    /// needed.
    pub fn delete_old_key(&self) -> Result<()> {
        rotate::remove_rotation_files(self.0.cipher.key_path())
    }

    pub(crate) fn encrypt(&self, context: EncryptionContext<'_>, secret: &SecretString) -> Result<EncryptedValue> {
        self.0.cipher.encrypt(context, secret)
    }

    pub(crate) fn decrypt(&self, context: EncryptionContext<'_>, encrypted: &EncryptedValue) -> Result<SecretString> {
        self.0.cipher.decrypt(context, encrypted)
    }

    pub(crate) fn range_cache(&self) -> &RangeCache {
        &self.0.ranges
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader(self)
    }

    /// The writer connection outside any transaction, for maintenance.
    pub(crate) fn writer(&self) -> &SqlitePool {
        &self.0.writer
    }
}

/// Reads outside of any transaction.
pub(crate) struct Reader<'a>(&'a Store);

impl RowReader for Reader<'_> {
    async fn all(&mut self, query: Query, action: &'static str) -> Result<Vec<SqliteRow>> {
        query.fetch_all(&self.0.0.readers).await.map_err(|error| StoreError::driver(action, error))
    }

    async fn optional(&mut self, query: Query, action: &'static str) -> Result<Option<SqliteRow>> {
        query.fetch_optional(&self.0.0.readers).await.map_err(|error| StoreError::driver(action, error))
    }
}

/// The options of every connection. No option may write to the database, because a reader that opens during a
/// transaction would then have to wait.
pub(crate) fn base_options(path: &Path) -> SqliteConnectOptions {
    let options = SqliteConnectOptions::new()
        .filename(path)
        // With `Normal`, SQLite does not sync a commit in WAL mode.
        .synchronous(SqliteSynchronous::Full)
        .foreign_keys(true)
        .busy_timeout(BUSY_TIMEOUT)
        .disable_statement_logging();
    if is_exclusive(path) { options.vfs("unix-excl") } else { options }
}

fn writer_options(path: &Path) -> Result<SqliteConnectOptions> {
    let options =
        base_options(path).journal_mode(SqliteJournalMode::Wal).pragma("journal_size_limit", WAL_SIZE_LIMIT_BYTES);
    // Auto-vacuum can be enabled only on an empty file. Setting it again on an existing database is a write.
    let empty = std::fs::metadata(path).map_err(StoreError::io("reading", path))?.len() == 0;
    Ok(if empty { options.auto_vacuum(SqliteAutoVacuum::Incremental) } else { options })
}

pub(crate) fn single_connection_pool(options: SqliteConnectOptions) -> SqlitePool {
    SqlitePoolOptions::new()
        .max_connections(1)
        .acquire_timeout(ACQUIRE_TIMEOUT)
        .idle_timeout(None)
        .max_lifetime(None)
        // A transaction that was dropped, or that SQLite ended itself, must not leak into the next one.
        .after_release(|conn, _| Box::pin(async move { Ok(try_roll_back(conn).await) }))
        .connect_lazy_with(options)
}

async fn try_roll_back(conn: &mut SqliteConnection) -> bool {
    match conn.execute("ROLLBACK").await {
        Ok(_) => true,
        // "No transaction is active" is a plain SQLITE_ERROR. After any other error, the connection is discarded.
        Err(sqlx::Error::Database(error)) => error.code().as_deref() == Some("1"),
        Err(_) => false,
    }
}

async fn migrate(writer: &SqlitePool, path: &Path) -> Result<()> {
    const ACTION: &str = "migrating the database";
    MIGRATOR.run(writer).await.map_err(|error| match error {
        MigrateError::VersionMissing(_) | MigrateError::VersionMismatch(_) => {
            StoreError::NewerSchema { path: path.to_owned() }
        }
        MigrateError::Execute(source) | MigrateError::ExecuteMigration(source, _) => StoreError::driver(ACTION, source),
        other => StoreError::driver(ACTION, sqlx::Error::Migrate(Box::new(other))),
    })
}

pub(crate) async fn schema_version(pool: &SqlitePool) -> Result<Option<i64>> {
    let to_error = |error| StoreError::driver("reading the database's schema", error);
    let row = sqlx::query("SELECT MAX(version) FROM _sqlx_migrations").fetch_one(pool).await.map_err(to_error)?;
    row.try_get(0).map_err(to_error)
}

pub(crate) fn is_newer_schema(schema: Option<i64>) -> bool {
    schema > MIGRATOR.iter().map(|migration| migration.version).max()
}

async fn reject_newer_schema(writer: &SqlitePool, path: &Path) -> Result<()> {
    if is_newer_schema(schema_version(writer).await?) {
        Err(StoreError::NewerSchema { path: path.to_owned() })
    } else {
        Ok(())
    }
}

/// Returns the cipher for this database, from `key` or from the `.new` key of an interrupted rotation. This runs before
/// migration, so that nothing is written with a wrong key.
async fn resolve_cipher(writer: &SqlitePool, key: MasterKey) -> Result<Cipher> {
    let check_table = sqlx::query("SELECT 1 FROM sqlite_schema WHERE name = 'master_key_check'")
        .fetch_optional(writer)
        .await
        .map_err(|error| StoreError::driver("reading the database", error))?;
    let cipher = Cipher::new(&key);
    if check_table.is_none() || key_matches(writer, &cipher).await?.unwrap_or(true) {
        return Ok(cipher);
    }
    let path = key.path();
    if let Some(new_key) = MasterKey::read_if_exists(&rotate::new_key_path(path))? {
        let new_key = Cipher::new(&new_key.with_path(path));
        if key_matches(writer, &new_key).await?.unwrap_or(false) {
            rotate::install_new_key(path)?;
            return Ok(new_key);
        }
    }
    Err(StoreError::KeyWrong { path: path.to_owned() })
}

/// Whether the key decrypts the check value. `None` if there is no check value yet.
async fn key_matches(writer: &SqlitePool, cipher: &Cipher) -> Result<Option<bool>> {
    const ACTION: &str = "checking the master key";
    let row = sqlx::query("SELECT key_id, sealed FROM master_key_check WHERE id = 1")
        .fetch_optional(writer)
        .await
        .map_err(|error| StoreError::driver(ACTION, error))?;
    let Some(row) = row else { return Ok(None) };
    let to_error = |error| StoreError::driver(ACTION, error);
    let encrypted =
        EncryptedValue { key_id: row.try_get(0).map_err(to_error)?, bytes: row.try_get(1).map_err(to_error)? };
    Ok(Some(cipher.decrypt(KEY_CHECK_CONTEXT, &encrypted).is_ok()))
}

async fn ensure_key_check_value(writer: &SqlitePool, cipher: &Cipher) -> Result<()> {
    if key_matches(writer, cipher).await?.is_some() {
        return Ok(());
    }
    let encrypted = cipher.encrypt(KEY_CHECK_CONTEXT, &SecretString::from(KEY_CHECK_PLAINTEXT))?;
    sqlx::query("INSERT INTO master_key_check (id, key_id, sealed) VALUES (1, ?, ?)")
        .bind(encrypted.key_id)
        .bind(encrypted.bytes)
        .execute(writer)
        .await
        .map_err(|error| StoreError::driver("saving the master key check value", error))?;
    Ok(())
}
