//! The types and rules that all of Quorate shares: IDs, roles, health, quorum, plans, operations, and the wire types of
//! `/rpc`, `/events` and `/api`.
//!
//! The crate is pure and compiles to WebAssembly. It has no I/O, clock or randomness. Rules that only the server uses
//! belong in `quorate_rules`.

pub mod audit;
pub mod auth;
pub mod backups;
pub mod checklist;
pub mod clusters;
pub mod cron;
pub mod diff;
pub mod edits;
pub mod etcd;
#[cfg(any(test, feature = "fixtures"))]
pub mod fixtures;
pub mod hosts;
pub mod ids;
pub mod json_u64;
pub mod keys;
pub mod live;
pub mod manual;
pub mod monitoring;
pub mod names;
pub mod notifications;
pub mod operations;
pub mod pki;
pub mod plural;
pub mod problem;
pub mod reading;
pub mod redaction;
pub mod report;
pub mod severity;
pub mod shell;
#[cfg(test)]
mod tests;
pub mod time;
pub mod unattended;

pub use auth::access::{Action, ClusterRole, ClusterVisibility, Rights, Role, RoleAssignment, Scope, TokenScope};
pub use ids::{
    ApprovalId, ClusterId, ConsoleBackupId, DrillId, HostCaId, HostId, HostTaskId, KeyFileId, KeyUndoId, LeaseId,
    MemberId, OperationId, ScheduleId, SecretId, SessionId, SnapshotId, SshKeyId, TokenId, UserId, VaultId,
};
pub use problem::{Problem, ProblemKind};
pub use severity::Severity;
pub use time::Timestamp;
