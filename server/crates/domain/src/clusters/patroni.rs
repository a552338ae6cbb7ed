//! Patroni clusters that use etcd. `quorate_etcd::patroni` reads their state.

use crate::Timestamp;
use crate::auth::private::NamesKeys;
use crate::etcd::version::Version;
use crate::keys::Key;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A PostgreSQL cluster managed by Patroni.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PatroniScope {
    /// Scope name.
    pub scope: String,
    /// The key prefix that contains the scope, such as `/service/`.
    pub namespace: String,
    /// The Citus group, if the scope has groups.
    pub group: Option<u32>,
    /// TTL of the leader key in seconds.
    pub ttl: u32,
    /// Seconds for which Patroni retries while etcd is unavailable.
    pub retry_timeout: u32,
    /// Whether the primary keeps running without etcd while it can reach all replicas.
    pub failsafe_mode: bool,
    /// The member that holds the leader key.
    pub leader: Option<String>,
    /// Whether the cluster was initialized.
    pub initialized: bool,
    /// Whether the cluster is in maintenance mode (`patronictl pause`).
    #[serde(default)]
    pub paused: bool,
    /// Whether commits block while there is no synchronous replica.
    #[serde(default)]
    pub synchronous_mode_strict: bool,
    /// Whether Patroni uses etcd's v2 API, through its `etcd` section.
    #[serde(default)]
    pub uses_v2_api: bool,
}

/// A Patroni cluster with its running nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PatroniCluster {
    /// The scope and its settings.
    #[serde(flatten)]
    pub scope: PatroniScope,
    /// The nodes that have a member key, by name.
    pub nodes: Vec<PatroniNode>,
}

/// The Patroni clusters of an etcd cluster at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KnownPatroni {
    /// One entry for each scope or Citus group.
    pub clusters: Vec<PatroniCluster>,
    /// When the keys were read.
    pub read_at: Timestamp,
}

/// A node's role, as `patronictl list` shows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum PatroniRole {
    /// Holds the leader key.
    Leader,
    /// Holds the leader key of a standby cluster.
    StandbyLeader,
    /// A synchronous replica.
    SyncStandby,
    /// A replica that takes part in quorum commits.
    QuorumStandby,
    /// Any other node.
    #[default]
    Replica,
}

impl PatroniRole {
    pub fn is_leader(self) -> bool {
        matches!(self, Self::Leader | Self::StandbyLeader)
    }
}

impl fmt::Display for PatroniRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "Leader",
            Self::StandbyLeader => "Standby leader",
            Self::SyncStandby => "Sync standby",
            Self::QuorumStandby => "Quorum standby",
            Self::Replica => "Replica",
        })
    }
}

/// A running Patroni node, as it registers itself in its scope.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PatroniNode {
    /// Node name.
    pub name: String,
    /// The node's role.
    pub role: PatroniRole,
    /// The Patroni version that the node reports; null if it reports none.
    pub version: Option<Version>,
    /// The names or addresses in the node's PostgreSQL and REST API URLs.
    pub addresses: Vec<String>,
    /// The replication state if the node reports one, or else the state of PostgreSQL. A leader that is still
    /// in recovery is `promoting`.
    pub state: String,
    /// The WAL that the node lacks, in bytes; null for the leader, and if a position is unknown.
    pub lag_bytes: Option<u64>,
    /// The WAL that the node has not replayed, in bytes; null like `lag_bytes`, and before Patroni 4.1.
    pub replay_lag_bytes: Option<u64>,
    /// Whether `lag_bytes` is above `maximum_lag_on_failover`.
    #[serde(default)]
    pub exceeds_lag_limit: bool,
    /// PostgreSQL's timeline; null if it is unknown.
    pub timeline: Option<u64>,
    /// Whether a changed setting needs a restart of PostgreSQL.
    pub pending_restart: bool,
    /// Whether the node's tags, or `synchronous_cross_site`, keep it from becoming a synchronous replica.
    pub nosync: bool,
    /// Whether the node's tags keep it from becoming the leader.
    pub nofailover: bool,
    /// Whether synchronous mode keeps this replica from becoming the leader, because it can lack commits.
    #[serde(default)]
    pub out_of_sync: bool,
}

impl KnownPatroni {
    pub fn nodes(&self) -> impl Iterator<Item = &PatroniNode> {
        self.clusters.iter().flat_map(|cluster| &cluster.nodes)
    }
}

impl NamesKeys for KnownPatroni {
    fn hide_names(&mut self, is_visible: &dyn Fn(&Key) -> bool) {
        self.clusters.hide_names(is_visible);
    }
}

impl NamesKeys for Vec<PatroniCluster> {
    fn hide_names(&mut self, is_visible: &dyn Fn(&Key) -> bool) {
        self.retain(|cluster| is_visible(&Key::raw(&cluster.scope.prefix())));
    }
}

impl PatroniCluster {
    /// Whether a replica receives WAL, and Patroni would promote it.
    pub fn has_failover_candidate(&self) -> bool {
        let is_excluded = |node: &PatroniNode| node.nofailover || node.exceeds_lag_limit || node.out_of_sync;
        let can_take_over = |node: &PatroniNode| !node.role.is_leader() && node.works() && !is_excluded(node);
        // Without a leader, an old primary looks like a replica.
        self.scope.leader.is_some() && self.nodes.iter().any(can_take_over)
    }
}

impl PatroniNode {
    /// Whether PostgreSQL runs as the primary, or else receives WAL.
    pub fn works(&self) -> bool {
        match self.role {
            PatroniRole::Leader => self.state == "running",
            _ => self.is_streaming() || self.state == "in archive recovery",
        }
    }

    /// Whether the node is a working replica. Patroni reports the replication state from 3.0.4 on.
    pub fn is_streaming(&self) -> bool {
        self.state == "streaming"
            || (self.state == "running" && self.version.is_none_or(|version| version < Version::new(3, 0, 4)))
    }

    /// Whether the node lists members and renews leases without logging in, as Patroni did before 3.3.9, 4.0.8 and
    /// 4.1.1.
    pub fn skips_login(&self) -> bool {
        self.version.is_some_and(|version| match (version.major, version.minor) {
            (4, 0) => version.patch < 8,
            (4, 1) => version.patch < 1,
            _ => version < Version::new(3, 3, 9),
        })
    }
}

/// The advice for a node that [skips the login](PatroniNode::skips_login).
pub const PATRONI_UPGRADE_ADVICE: &str = "Upgrade Patroni to 3.3.9, 4.0.8, 4.1.1 or later";

impl PatroniScope {
    /// The scope with its Citus group, for display.
    pub fn name(&self) -> String {
        self.group.map_or_else(|| self.scope.clone(), |group| format!("{} (Citus group {group})", self.scope))
    }

    /// Returns the scope's key prefix.
    pub fn prefix(&self) -> String {
        let group = self.group.map(|group| format!("{group}/")).unwrap_or_default();
        format!("{}{}/{group}", self.namespace, self.scope)
    }

    /// The `patronictl` command for this scope, quoted for a shell.
    pub fn patronictl(&self, action: &str) -> String {
        let group = self.group.map(|group| format!(" --group {group}")).unwrap_or_default();
        format!("patronictl {action} {}{group}", crate::shell::quote(&self.scope))
    }

    pub fn command(&self, action: &str) -> String {
        format!("`{}`", self.patronictl(action))
    }
}
