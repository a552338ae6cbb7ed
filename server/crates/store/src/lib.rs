//! The console's storage: a SQLite file, and the encryption of the secrets in it.
//!
//! This is the only crate with SQL. Reads are methods of [`Store`] and writes are methods of [`Tx`], so that a change,
//! its audit entry and its operation commit together. Secrets are written only in encrypted form. `quorate-core`
//! decides who may read or write.
//!
//! Open in this order: [`DataDirLock`] (only for `serve`), [`MasterKey`], [`Store::open`].

mod alerts;
mod approvals;
mod audit;
mod cells;
mod cluster_events;
mod cluster_roles;
mod clusters;
mod codes;
mod console_backups;
mod data_dir;
mod database_backup;
mod defrag_schedules;
mod drills;
mod encryption;
mod error;
mod fleet;
mod history;
mod host_cas;
mod host_events;
mod host_tasks;
mod hosts;
mod identities;
mod key_files;
mod key_rules;
mod key_undo;
mod master_key;
mod migrations;
mod notifications;
mod operations;
mod pki;
mod prune;
mod restore;
mod revision_marks;
mod rotate;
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

pub use approvals::{ApprovalDecision, ApprovalRow};
pub use audit::{AuditAnchor, AuditCursor, AuditRedaction, NewAudit};
pub use cluster_events::NewClusterEvent;
pub use cluster_roles::RoleInheritance;
pub use codes::{CodePurpose, CodeRow};
pub use data_dir::{DATABASE_FILE, DataDirLock, KEY_FILE};
pub use database_backup::{BackupStamp, DatabaseBackup};
pub use error::StoreError;
pub use fleet::BackupRows;
pub use history::{HISTORY_FILE, MetricStore};
pub use host_cas::{HostCaRow, PastedKeys};
pub use host_events::NewHostEvent;
pub use hosts::HostAddress;
pub use identities::IdentityRow;
pub use key_files::{StoredKeyFile, UPLOADED};
pub use key_undo::{PreviousValue, UndoRecord};
pub use master_key::MasterKey;
pub use migrations::MIGRATOR;
pub use operations::{
    NewOperation, OperationRow,
    output::{MAX_LINE_BYTES, MAX_STEP_OUTPUT_BYTES, NewOutput},
};
pub use pki::CertificateName;
pub use prune::{EVENT_DAYS, OUTPUT_DAYS, PruneCounts};
pub use restore::{ReplacedDir, StagedBackup};
pub use revision_marks::{DENSE_MARK_DAYS, MARK_DAYS};
pub use rotate::{RotationReport, rotate_master_key};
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

type Result<T, E = StoreError> = std::result::Result<T, E>;
