//! Store errors. A message says what happened and what to do, and never contains a bound value. The driver's own text
//! appears only in `source`.

use quorate_domain::OperationId;
use sqlx::error::ErrorKind;
use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another writer held the database for too long. A retry can succeed.
    #[error("the database is busy; try again")]
    Busy,
    #[error("the database is read-only; check the data directory's owner, permissions and mount")]
    ReadOnly,
    /// The disk is full, and the change was rolled back.
    #[error("the disk of the data directory is full; free some space")]
    DiskFull,
    /// A unique name, address or ID is taken, or the row is still referenced.
    #[error("{message}")]
    Conflict {
        /// The conflicting field, such as `name`, `target` or `host`. May be empty.
        field: &'static str,
        message: String,
    },
    /// An unfinished operation has locked an object that this change needs.
    #[error("{object} is locked by the unfinished operation {holder}")]
    Locked {
        holder: OperationId,
        /// The locked object, such as `host lab1` or `cluster demo`.
        object: String,
    },
    #[error("{object} not found")]
    NotFound { object: String },
    /// The entry is not valid after the current end of the operation's log. Nothing was written.
    #[error("invalid log entry for operation {operation}: {reason}")]
    InvalidLogTransition { operation: OperationId, reason: String },
    /// The database contains data that this release cannot read.
    #[error("invalid data in the database: {detail}")]
    Corrupt { detail: String },
    /// An earlier error rolled this transaction back.
    #[error("the transaction was rolled back after an earlier error")]
    Aborted,
    /// The database exists, but its master key does not. Nothing was written.
    #[error(
        "the database {} exists but its master key {} is missing; restore the key from your copy (nothing was \
         changed)",
        database.display(), path.display()
    )]
    KeyMissing { path: PathBuf, database: PathBuf },
    #[error("{} is not a valid master key: it must contain exactly 64 hex digits", path.display())]
    KeyInvalid { path: PathBuf },
    #[error("{} can be read by others (mode {mode:o}); run: chmod 600 {}", path.display(), path.display())]
    KeyExposed { path: PathBuf, mode: u32 },
    /// The database was encrypted with a different key. Nothing was written.
    #[error(
        "{} is not the master key of this database; restore the correct key or, if `quorate secrets rotate` \
         was interrupted, run it again (nothing was changed)",
        path.display()
    )]
    KeyWrong { path: PathBuf },
    /// Key rotation found no database or no key.
    #[error("{} has no {missing}, so there is nothing to rotate", path.display())]
    NothingToRotate { path: PathBuf, missing: &'static str },
    /// An encrypted value was modified or moved from another row.
    #[error("cannot decrypt {object}: the value was modified or moved from another row")]
    Decrypt { object: String },
    #[error("another console ({holder}) uses {}; stop it first or use another data directory", path.display())]
    DataDirInUse {
        path: PathBuf,
        /// The lock holder: `process 123`, or `unknown process`.
        holder: String,
    },
    /// The database was written by a later release, or by a release with different migrations.
    #[error("{} was written by another release of Quorate; start that one or a later one (nothing was changed)", path.display())]
    NewerSchema { path: PathBuf },
    /// The file to restore is not an intact console backup, or is incompatible with this console. Nothing was written.
    #[error("{message}")]
    InvalidBackup { message: String },
    #[error("{action} {} failed", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{action} failed")]
    Driver {
        action: &'static str,
        #[source]
        source: sqlx::Error,
    },
}

/// Maps the column in SQLite's unique constraint error to a field and a message.
const UNIQUE_VIOLATION_MESSAGES: [(&str, &str, &str); 14] = [
    ("users.name", "name", "a user with this name already exists"),
    ("hosts.name", "name", "a host with this name already exists"),
    ("hosts.address", "target", "a host with this address and port already exists"),
    ("clusters.name", "name", "a cluster with this name already exists"),
    ("cluster_members.host", "host", "the host already runs a cluster member"),
    ("cluster_members.cluster", "members", "two members have the same name"),
    ("operations.cluster", "cluster", "the cluster already has an unfinished operation"),
    ("snapshots.cluster", "", "a snapshot of this cluster is already in progress"),
    ("snapshots.vault", "name", "a snapshot with this name already exists in the backup storage"),
    ("host_cas.name", "name", "a host CA with this name already exists"),
    ("ssh_keys.name", "name", "an SSH key with this name already exists"),
    ("notification_channels.name", "name", "a notification channel with this name already exists"),
    ("vaults.name", "name", "backup storage with this name already exists"),
    ("operation_hosts.host", "host", "the host already has an unfinished operation"),
];

impl StoreError {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull,
            io::ErrorKind::ReadOnlyFilesystem => Self::ReadOnly,
            _ => Self::Io { action, path, source },
        }
    }

    pub(crate) fn not_found(noun: &str, id: impl std::fmt::Display) -> Self {
        Self::NotFound { object: format!("{noun} {id}") }
    }

    pub(crate) fn driver(action: &'static str, source: sqlx::Error) -> Self {
        let sqlx::Error::Database(error) = &source else {
            return match source {
                sqlx::Error::PoolTimedOut => Self::Busy,
                source => Self::Driver { action, source },
            };
        };
        match error.kind() {
            ErrorKind::UniqueViolation => return unique_violation_error(error.message()),
            ErrorKind::ForeignKeyViolation => {
                return Self::NotFound { object: "referenced record".into() };
            }
            _ => {}
        }
        // The low byte of an extended code is the primary code. A failure to grow the -shm file has its own extended
        // code.
        const IOERR_SHMSIZE: i32 = 4874;
        match error.code().and_then(|code| code.parse::<i32>().ok()) {
            Some(IOERR_SHMSIZE) => Self::DiskFull,
            Some(code) => match code & 0xff {
                5 | 6 => Self::Busy,
                8 => Self::ReadOnly,
                13 => Self::DiskFull,
                11 | 26 => Self::Corrupt { detail: "the file is damaged or is not a database".into() },
                _ => Self::Driver { action, source },
            },
            None => Self::Driver { action, source },
        }
    }

    /// Whether a retry may succeed, because the database failed and the change itself was not rejected.
    pub fn is_transient(&self) -> bool {
        !self.is_rejection()
    }

    /// Whether the change was rejected, which leaves the transaction as it was before the call.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(
            self,
            Self::Conflict { .. }
                | Self::Locked { .. }
                | Self::NotFound { .. }
                | Self::InvalidLogTransition { .. }
                | Self::Corrupt { .. }
                | Self::Decrypt { .. }
        )
    }
}

fn unique_violation_error(message: &str) -> StoreError {
    let columns = message.rsplit(": ").next().unwrap_or(message);
    let first = columns.split(',').next().unwrap_or(columns).trim();
    match UNIQUE_VIOLATION_MESSAGES.iter().find(|(column, ..)| first.starts_with(column)) {
        Some((_, field, text)) => StoreError::Conflict { field, message: (*text).to_owned() },
        None => StoreError::Conflict { field: "", message: format!("duplicate value for {columns}") },
    }
}
