//! Why the storage refused or failed. Invariant: the text says what happened and what to do, and never holds a bound
//! value; the driver's own words stand in `source` only. Mapping to a `Problem` lives in `core::error`.

use quorate_domain::OperationId;
use sqlx::error::ErrorKind;
use std::{io, path::PathBuf};

/// Why a call to the store did not do.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another writer held the database for too long. Trying again helps.
    #[error("the database is busy; try again")]
    Busy,
    /// The file or its file system cannot be written.
    #[error("the database is read-only; check the data directory's owner, permissions and mount")]
    ReadOnly,
    /// There is no room for the change; nothing of it was kept.
    #[error("the disk of the data directory is full; free some space")]
    DiskFull,
    /// A unique name, address or id is taken, or something still refers to the row.
    #[error("{message}")]
    Conflict {
        /// The field that clashes (`name`, `target`, `host` …), or empty.
        field: &'static str,
        /// What clashes, as a sentence.
        message: String,
    },
    /// An unfinished operation holds what this change needs.
    #[error("{object} is locked by the unfinished operation {holder}")]
    Claimed {
        /// The holder.
        holder: OperationId,
        /// What it holds: `host lab1`, `cluster demo`.
        object: String,
    },
    /// The row that was to be changed, or one that it refers to, is not there.
    #[error("{object} not found")]
    NotFound {
        /// What is missing: `user u-…`.
        object: String,
    },
    /// The entry may not follow what is in the operation's log; nothing was written.
    #[error("invalid log entry for operation {operation}: {reason}")]
    IllegalOrder {
        /// The operation.
        operation: OperationId,
        /// Both sides, in words.
        reason: String,
    },
    /// A row holds what this console cannot read.
    #[error("invalid data in the database: {detail}")]
    Corrupt {
        /// Where and why.
        detail: String,
    },
    /// An earlier fault ended this transaction; nothing of it was kept.
    #[error("the transaction was rolled back after an earlier error")]
    Aborted,
    /// There is a database, and not the key that opens its secrets. Nothing was written.
    #[error(
        "the database {} exists but its master key {} is missing; restore the key from your copy (nothing was \
         changed)",
        database.display(), path.display()
    )]
    KeyMissing {
        /// Where the key was looked for.
        path: PathBuf,
        /// The database.
        database: PathBuf,
    },
    /// The key file does not hold a key.
    #[error("{} is not a valid master key: it must contain exactly 64 hex digits", path.display())]
    KeyInvalid {
        /// The file.
        path: PathBuf,
    },
    /// Others than the owner may read the key file.
    #[error("{} can be read by others (mode {mode:o}); run: chmod 600 {}", path.display(), path.display())]
    KeyExposed {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The key is not the one this database was sealed with. Nothing was written.
    #[error(
        "{} is not the master key of this database; restore the correct key or, if `quorate secrets rotate` \
         was interrupted, run it again (nothing was changed)",
        path.display()
    )]
    KeyWrong {
        /// Where the key came from.
        path: PathBuf,
    },
    /// There is nothing that a key could be changed of.
    #[error("{} has no {missing}, so there is nothing to rotate", path.display())]
    NothingToRotate {
        /// Where was looked.
        path: PathBuf,
        /// What is not there.
        missing: &'static str,
    },
    /// A sealed value does not open: it was moved from another row or was altered.
    #[error("cannot decrypt {object}: the value was modified or moved from another row")]
    Decrypt {
        /// Which value.
        object: String,
    },
    /// Another console runs on this data directory.
    #[error("another console ({holder}) uses {}; stop it first or use another data directory", path.display())]
    Locked {
        /// The data directory.
        path: PathBuf,
        /// `process 123`, or `unknown process`.
        holder: String,
    },
    /// The database was written by a later release, or by one with other migrations.
    #[error("{} was written by another release of Quorate; start that one or a later one (nothing was changed)", path.display())]
    NewerSchema {
        /// The database.
        path: PathBuf,
    },
    /// What was to be restored is no whole copy of a console's database, or not one for here. Nothing was written.
    #[error("{message}")]
    InvalidBackup {
        /// What is wrong with it, and what to do.
        message: String,
    },
    /// The file system refused.
    #[error("{action} {} failed", path.display())]
    Io {
        /// What was being done.
        action: &'static str,
        /// With what.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Any other fault of the database.
    #[error("{action} failed")]
    Driver {
        /// What was being done.
        action: &'static str,
        /// Why.
        #[source]
        source: sqlx::Error,
    },
}

/// Which field a broken unique rule belongs to, by the columns that SQLite names.
const UNIQUE_RULES: [(&str, &str, &str); 14] = [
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

    /// What the driver's error means to a caller.
    pub(crate) fn driver(action: &'static str, source: sqlx::Error) -> Self {
        let sqlx::Error::Database(error) = &source else {
            return match source {
                sqlx::Error::PoolTimedOut => Self::Busy,
                source => Self::Driver { action, source },
            };
        };
        match error.kind() {
            ErrorKind::UniqueViolation => return unique_violation(error.message()),
            ErrorKind::ForeignKeyViolation => {
                return Self::NotFound { object: "referenced record".into() };
            }
            _ => {}
        }
        // Extended codes carry the primary one in their low byte; growing the -shm file fails with a code of its own.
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

    /// Whether the same change may land later: the fault is the database's and not the change's own.
    pub fn is_transient(&self) -> bool {
        !self.is_rejection()
    }

    /// Whether it leaves a transaction as it was before the call.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(
            self,
            Self::Conflict { .. }
                | Self::Claimed { .. }
                | Self::NotFound { .. }
                | Self::IllegalOrder { .. }
                | Self::Corrupt { .. }
                | Self::Decrypt { .. }
        )
    }
}

fn unique_violation(message: &str) -> StoreError {
    let columns = message.rsplit(": ").next().unwrap_or(message);
    let first = columns.split(',').next().unwrap_or(columns).trim();
    match UNIQUE_RULES.iter().find(|(column, ..)| first.starts_with(column)) {
        Some((_, field, text)) => StoreError::Conflict { field, message: (*text).to_owned() },
        None => StoreError::Conflict { field: "", message: format!("duplicate value for {columns}") },
    }
}
