//! The types and rules that all of Quorate shares: IDs, roles, health, quorum, plans, operations, and the wire types of
//! `/rpc`, `/events` and `/api`.
//!
//! The crate is pure and compiles to WebAssembly. It has no I/O, clock or randomness.

pub mod access;
pub mod adopt;
pub mod approval;
pub mod audit;
pub mod cluster;
pub mod config;
pub mod connect;
pub mod console_backup;
pub mod defrag_schedule;
pub mod discovery;
pub mod etcd_auth;
pub mod etcd_conf;
pub mod etcd_settings;
pub mod findings;
#[cfg(any(test, feature = "fixtures"))]
pub mod fixtures;
pub mod fleet;
pub mod history;
pub mod host;
pub mod host_ca;
pub mod host_history;
pub mod host_list;
pub mod host_task;
pub mod ids;
pub mod install;
pub mod journal;
pub mod json_u64;
pub mod jump;
pub mod keys;
pub mod live;
pub mod membership;
pub mod names;
pub mod notifications;
pub mod oidc;
pub mod operation;
pub mod packages;
pub mod patroni;
pub mod pki;
pub mod plan;
pub mod plural;
pub mod preflight;
pub mod problem;
pub mod quorum;
pub mod serving;
pub mod shell;
pub mod snapshots;
pub mod space;
pub mod ssh_key;
pub mod time;
pub mod tls;
pub mod tokens;
pub mod trend;
pub mod upgrade;
pub mod users;
pub mod version;

pub use access::{Action, ClusterRole, ClusterVisibility, Rights, Role, RoleAssignment, Scope, TokenScope};
pub use ids::{
    ApprovalId, ClusterId, ConsoleBackupId, DrillId, HostCaId, HostId, HostTaskId, KeyFileId, KeyUndoId, LeaseId,
    MemberId, OperationId, ScheduleId, SecretId, SessionId, SnapshotId, SshKeyId, TokenId, UserId, VaultId,
};
pub use problem::{Problem, ProblemKind};
pub use time::Timestamp;
