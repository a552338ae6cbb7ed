//! Everything that speaks to etcd's client port: gRPC, and the few plain-HTTP answers beside it.
//!
//! Invariant: a client talks to ONE member and never balances over several, so an answer is always that member's own;
//! every call ends at its deadline. How a host is reached (tunnels) is `remote`'s and `core`'s business; what the
//! answers of several members mean together is `core::live`'s.

mod access;
mod auth;
mod client;
mod connection;
mod content;
mod endpoint;
mod error;
mod http;
mod key_watch;
mod kv;
mod leaderless;
mod leases;
mod log_line;
mod maintenance;
mod members;
mod membership;
pub mod pager;
mod patroni;
mod permissions;
mod served;
mod snapshot;
mod status;
mod v2;
mod version;
pub mod window;
mod wire;

pub use access::{Access, InvalidCredentials, RawCredentials};
pub use client::MemberClient;
pub use content::{ContentAt, content, content_with_page_size};
pub use endpoint::{MemberEndpoint, Via};
pub use error::EtcdError;
pub use etcd_client;
pub use http::HealthResponse;
pub use key_watch::{KeyWatch, WatchBatch, WatchEnd, WatchRange, WatchedEvent};
pub use kv::{GuardedTxn, Pair, PutLease, Range, RangeEnd, RangeReply, TxnOutcome, Write};
pub use leases::LeaseReply;
pub use log_line::LogLine;
pub use maintenance::KvHash;
pub use members::{Consistency, ListedMember, MemberList, bootstrap_member_id};
pub use permissions::GrantedRange;
pub use quorate_domain::cluster::{Alarm, alarms};
pub use snapshot::{SnapshotChunk, SnapshotStream};
pub use status::StatusReply;
pub use v2::V2Store;
pub use version::Versions;
