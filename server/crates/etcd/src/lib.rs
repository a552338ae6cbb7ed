//! A client for etcd's client port: gRPC and a few plain HTTP endpoints.
//!
//! A client talks to exactly one member and never balances between members, so every response is that member's own.
//! Every call has a deadline. `remote` and `core` set up tunnels, and `core` combines the responses of several members.

mod access;
mod applications;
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
mod metric_line;
mod own_failures;
mod own_sockets;
pub mod pager;
mod patroni;
mod permissions;
mod revision_watch;
mod served;
mod snapshot;
mod status;
pub mod stored_auth;
mod txn_limits;
mod v2;
mod verifier;
mod version;
pub mod window;
mod wire;

pub use access::{Access, InvalidCredentials, RawCredentials};
pub use client::{LOGIN_TIMEOUT, MemberClient};
pub use content::{ContentAtRevision, content, hash_content_with_page_size};
pub use endpoint::{EndpointTransport, MemberEndpoint};
pub use error::EtcdError;
pub use etcd_client;
pub use key_watch::{KeyWatch, WatchBatch, WatchEnd, WatchRange, WatchedEvent};
pub use kv::{GuardedTxn, Pair, PutLease, Range, RangeEnd, RangeReply, TxnOutcome, Write};
pub use leases::LeaseReply;
pub use log_line::LogLine;
pub use maintenance::KvHash;
pub use members::{Consistency, ListedMember, MemberList, bootstrap_member_id};
pub use metric_line::MetricLine;
pub use own_failures::{RequestCounts, own_failures};
pub use own_sockets::own_sockets;
pub use patroni::{merge_patroni_clusters, parse_patroni_cluster, patroni_prefix, patroni_ranges};
pub use permissions::GrantedRange;
pub use quorate_domain::clusters::{Alarm, alarms};
pub use revision_watch::{MAX_WATCH_RESPONSE_BYTES, RevisionWatch, WatchedRevision};
pub use snapshot::{SnapshotChunk, SnapshotStream};
pub use status::StatusReply;
pub use txn_limits::{TxnLimit, TxnSize};
pub use v2::V2Store;
pub use version::Versions;
