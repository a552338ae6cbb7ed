//! What fills a database, and what is growing. The `space` crate measures it.

use super::Key;
use crate::ids::{ClusterId, SnapshotId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::ops::{AddAssign, Sub};

/// The records of some keys. Bytes include the key, the value and about 50 bytes of metadata for each revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceUsage {
    /// Bytes of the newest revision of each key that exists.
    pub current_bytes: JsonU64,
    /// Bytes of all other revisions, and of deletions.
    pub history_bytes: JsonU64,
    /// Number of keys that exist.
    pub keys: JsonU64,
    /// Number of stored revisions, including the current ones and deletions.
    pub revisions: JsonU64,
}

impl SpaceUsage {
    #[inline]
    pub fn bytes(self) -> u64 {
        self.current_bytes.0 + self.history_bytes.0
    }
}

impl AddAssign for SpaceUsage {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.current_bytes.0 += other.current_bytes.0;
        self.history_bytes.0 += other.history_bytes.0;
        self.keys.0 += other.keys.0;
        self.revisions.0 += other.revisions.0;
    }
}

/// Stops at zero.
impl Sub for SpaceUsage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let less = |field: fn(&Self) -> JsonU64| JsonU64(field(&self).0.saturating_sub(field(&other).0));
        Self {
            current_bytes: less(|usage| usage.current_bytes),
            history_bytes: less(|usage| usage.history_bytes),
            keys: less(|usage| usage.keys),
            revisions: less(|usage| usage.revisions),
        }
    }
}

/// A whole database. Current data, history, overhead and free space add up to `file_bytes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DatabaseSpace {
    /// The newest revision.
    pub revision: JsonU64,
    /// The etcd release line that wrote the database, such as `3.6`; null if it is not recorded.
    pub version: Option<String>,
    /// The raised alarms, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// The size that etcd compares with its quota.
    pub file_bytes: JsonU64,
    /// The records of all keys.
    pub usage: SpaceUsage,
    /// Bytes of page padding, the index, leases and users.
    pub overhead_bytes: JsonU64,
    /// Bytes of unused pages, which a defragmentation returns.
    pub free_bytes: JsonU64,
    /// The predicted size after a compaction to the newest revision and a defragmentation.
    pub reclaimed_bytes: JsonU64,
    /// By how much a folder or a key can be larger than reported. The totals are always exact.
    pub error_bytes: JsonU64,
    /// Whether the database has a Kubernetes cluster.
    pub is_kubernetes: bool,
}

/// How a table divides a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SpaceGrouping {
    /// Kubernetes resources, then their namespaces.
    Resource,
    /// Kubernetes namespaces, then their resources.
    Namespace,
    /// Folders, then their subfolders.
    Folder,
    /// The keys with the largest current revisions.
    LargestKeys,
    /// The keys with the most bytes of history.
    MostHistory,
}

impl SpaceGrouping {
    pub const ALL: [Self; 5] = [Self::Resource, Self::Namespace, Self::Folder, Self::LargestKeys, Self::MostHistory];

    pub fn name(self) -> &'static str {
        match self {
            Self::Resource => "resource",
            Self::Namespace => "namespace",
            Self::Folder => "folder",
            Self::LargestKeys => "largest_keys",
            Self::MostHistory => "most_history",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|grouping| grouping.name() == name)
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::Resource => "By resource",
            Self::Namespace => "By namespace",
            Self::Folder => "By folder",
            Self::LargestKeys => "Largest keys",
            Self::MostHistory => "Most history",
        }
    }

    pub fn needs_kubernetes(self) -> bool {
        matches!(self, Self::Resource | Self::Namespace)
    }
}

/// Selects one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceQuery {
    /// The grouping; by default `resource` for Kubernetes, and otherwise `folder`.
    #[serde(default)]
    pub by: Option<SpaceGrouping>,
    /// The folder whose parts are listed; empty for the top level.
    #[serde(default)]
    pub prefix: Key,
    /// With `by=namespace`, the namespace whose resources are listed; empty for the list of namespaces.
    #[serde(default)]
    pub namespace: String,
}

/// What a row of a table stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SpacePart {
    /// A Kubernetes resource.
    Resource,
    /// A Kubernetes namespace.
    Namespace,
    /// A folder.
    Folder,
    /// One key, which may have been deleted.
    Key,
    /// Everything on this level that has no row of its own.
    Other,
}

/// One part of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceRow {
    /// The type of part.
    pub part: SpacePart,
    /// Its name on this level, with control characters escaped.
    pub name: String,
    /// The key, or the prefix of the part's keys; empty if they have no common prefix.
    pub prefix: Key,
    /// Its records.
    pub usage: SpaceUsage,
    /// By how many bytes its current data and history have grown; null without an older result that measured it.
    pub growth_bytes: Option<i64>,
    /// The name of the part on the next level that has most of its bytes, if there is one.
    pub mostly: Option<String>,
    /// The table of the next level; null for a key and for `other`.
    pub open: Option<SpaceQuery>,
}

/// A level above the rows of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceLevel {
    /// The name of the part.
    pub name: String,
    /// The table of its parts.
    pub open: SpaceQuery,
}

/// One level of one grouping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceTable {
    /// The grouping.
    pub by: SpaceGrouping,
    /// The parts that contain the rows, widest first; empty on the top level.
    pub levels: Vec<SpaceLevel>,
    /// The parts, largest first and `other` last. Empty if the folder is too small to have been kept.
    pub rows: Vec<SpaceRow>,
}

/// The change between two results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceGrowth {
    /// The change of the current data, in bytes.
    pub current_bytes: i64,
    /// The change of the history, in bytes.
    pub history_bytes: i64,
    /// The change of the file's size, in bytes.
    pub file_bytes: i64,
    /// Seconds from the newer result until the quota is reached at this rate; null if it is not growing or unknown.
    pub seconds_until_full: Option<JsonU64>,
}

/// Where a result comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceSource {
    /// The snapshot; null for an analysis of the running cluster.
    pub snapshot: Option<SnapshotId>,
    /// The time of the data.
    pub at: Timestamp,
}

/// An analysis that is running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceProgress {
    /// The bytes that have been read.
    pub done_bytes: JsonU64,
    /// The size of the database; 0 while it is unknown.
    pub total_bytes: JsonU64,
}

/// The result for one database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceReport {
    /// The data that was analyzed.
    pub source: SpaceSource,
    /// The totals.
    pub database: DatabaseSpace,
    /// The older result that this one is compared with.
    pub since: Option<SpaceSource>,
    /// The change since then.
    pub growth: Option<SpaceGrowth>,
    /// The selected table.
    pub table: SpaceTable,
}

/// What fills a cluster or a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SpaceView {
    /// The selected result, by default the newest; null if there is none yet.
    pub report: Option<SpaceReport>,
    /// The results that can be selected or compared, newest first.
    pub sources: Vec<SpaceSource>,
    /// The cluster's quota, if it is known.
    pub quota_bytes: Option<JsonU64>,
    /// The analysis that is running. Repeat the request while this is set.
    pub progress: Option<SpaceProgress>,
    /// Why the last analysis failed; empty if it did not.
    pub problem: String,
    /// Whether the caller's key rules hide parts, which then count as `other`.
    pub is_limited: bool,
}

/// A request of the Space page. It names a cluster, a snapshot, or a cluster and one of its snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceRequest {
    pub cluster: Option<ClusterId>,
    pub snapshot: Option<SnapshotId>,
    /// The snapshot to compare with; by default the one from about seven days earlier.
    pub since: Option<SnapshotId>,
    pub query: SpaceQuery,
}
