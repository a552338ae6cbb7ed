//! The console's storage: one SQLite file, and the sealing of what must not be read from it.
//!
//! Invariant: this is the only crate with SQL. Reads are methods of [`Store`], writes are methods of [`Tx`], so that a
//! change, its audit row and its operation land in one transaction or not at all. Secrets leave memory sealed only.
//! What the rows mean is decided in `quorate-domain`; who may read or write them, in `quorate-core`.
//!
//! Opening goes in this order: [`DataDirLock`] (only for `serve`), [`MasterKey`], [`Store::open`].

mod alerts;
mod approvals;
mod audit;
mod cells;
mod cluster_events;
mod cluster_roles;
mod clusters;
mod codes;
mod console_backups;
mod copies;
mod data_dir;
mod defrag_schedules;
mod drills;
mod error;
mod fleet;
mod history;
mod host_cas;
mod host_events;
mod host_tasks;
mod hosts;
mod identities;
mod key;
mod key_files;
mod key_rules;
mod key_undo;
mod migrations;
mod notifications;
mod operations;
mod pki;
mod prune;
mod restore;
mod revision_marks;
mod rotate;
mod seal;
mod second_factors;
mod secrets;
mod sessions;
mod settings;
mod snapshot_schedules;
mod snapshots;
mod ssh_keys;
mod store;
mod tokens;
mod tx;
mod users;
mod vaults;

pub use approvals::{ApprovalRow, Decided};
pub use audit::{AuditAnchor, AuditCursor, AuditVeil, NewAudit};
pub use cluster_events::NewClusterEvent;
pub use cluster_roles::Handed;
pub use codes::{CodePurpose, CodeRow};
pub use copies::{CopyStamp, DatabaseCopy};
pub use data_dir::{DATABASE_FILE, DataDirLock, KEY_FILE};
pub use error::StoreError;
pub use fleet::BackupRows;
pub use history::{HISTORY_FILE, MetricStore};
pub use host_cas::{HostCaRow, PastedKeys};
pub use host_events::NewHostEvent;
pub use hosts::HostAddress;
pub use identities::IdentityRow;
pub use key::MasterKey;
pub use key_files::{KeptKeyFile, UPLOADED};
pub use key_undo::{KeptChange, KeptValue};
pub use migrations::MIGRATOR;
pub use operations::{
    NewOperation, OperationRow,
    output::{LINE_MAX, NewOutput, STEP_OUTPUT_MAX},
};
pub use pki::CertificateName;
pub use prune::{EVENT_DAYS, OUTPUT_DAYS, Pruned};
pub use restore::{Replaced, Staged};
pub use revision_marks::{DENSE_MARK_DAYS, MARK_DAYS};
pub use rotate::{Rotated, rotate_master_key};
pub use second_factors::SecondFactorRow;
pub use secrets::CLUSTER_ACCESS;
pub use sessions::{SessionEntry, SessionRow};
pub use snapshots::SnapshotFilter;
pub use ssh_keys::{SshKeyKind, SshKeyRow};
pub use store::Store;
pub use tokens::TokenRow;
pub use tx::Tx;
pub use users::UserRow;
pub use vaults::{VAULT_IDENTITY, VAULT_SECRET, VaultRow};

/// What every method of this crate answers with.
type Result<T, E = StoreError> = std::result::Result<T, E>;
