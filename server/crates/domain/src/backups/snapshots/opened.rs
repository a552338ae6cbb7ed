//! A snapshot that is opened for read-only browsing, like a cluster. It gets a new cluster ID that is valid only while
//! it is open. A user who may open a snapshot may read all of its keys.

use crate::ids::{ClusterId, SnapshotId};
use crate::json_u64::JsonU64;
use crate::keys::Key;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The phase of an opened snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpeningPhase {
    /// The etcd binaries and the snapshot are being transferred to the console's machine.
    Fetching,
    /// The snapshot is being restored into a temporary etcd.
    Restoring,
    /// The keys can be read.
    Open,
    /// The snapshot could not be opened; see `problem`.
    Failed,
}

/// A snapshot that is open for browsing or being opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OpenedSnapshot {
    /// The ID to use as a cluster ID when reading the snapshot's keys: `/clusters/{id}/keys…`.
    pub id: ClusterId,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The snapshot's name.
    pub name: String,
    /// The source cluster, even if it was removed from the console.
    pub cluster: Option<ClusterId>,
    /// Name of the source cluster.
    pub cluster_name: String,
    /// Phase.
    pub phase: OpeningPhase,
    /// Bytes transferred to the console's machine.
    pub bytes: JsonU64,
    /// Total size in bytes.
    pub expected: JsonU64,
    /// The snapshot's revision; null until it is open.
    pub revision: Option<JsonU64>,
    /// Why the snapshot could not be opened; otherwise empty.
    pub problem: String,
    /// When opening started.
    pub at: Timestamp,
    /// Who opened the snapshot.
    pub actor: String,
    /// When the snapshot is closed unless it is accessed again.
    pub until: Timestamp,
}

/// A request to save keys from an opened snapshot as a key file, for import into a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = TakeKeys))]
pub struct ExtractKeysRequest {
    /// Destination cluster.
    pub cluster: ClusterId,
    /// Key prefix.
    #[serde(default)]
    pub prefix: Key,
    /// Treat `prefix` as an exact key name.
    #[serde(default)]
    pub exact: bool,
    /// The revision at which the keys are read; null for the snapshot's revision.
    #[serde(default)]
    pub revision: Option<JsonU64>,
}
