//! Leftovers: the files that operations leave on hosts and in backup storage, and the parameters that delete them.

use crate::json_u64::JsonU64;
use crate::{ClusterId, HostId, OperationId, SnapshotId, Timestamp};
use serde::{Deserialize, Serialize};

/// Parameters of `clean_up`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CleanUpParams {
    /// The cluster whose admin role authorizes the request. An admin of the console can omit it.
    #[serde(default)]
    pub cluster: Option<ClusterId>,
    /// The IDs of the items to delete, from `GET /leftovers`.
    pub items: Vec<String>,
}

/// The content of a leftover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LeftoverKind {
    /// A member's data that was moved aside or copied.
    MemberData,
    /// The files that an operation replaced, which can include private keys.
    ConfigurationBackup,
    /// A snapshot that an operation took before it changed a cluster.
    SafetySnapshot,
    /// A cached etcd release.
    Release,
    /// A partial upload, or the working directory of an interrupted step.
    Temporary,
}

impl LeftoverKind {
    pub fn label(self) -> &'static str {
        match self {
            Self::MemberData => "Old member data",
            Self::ConfigurationBackup => "Configuration backup",
            Self::SafetySnapshot => "Safety snapshot",
            Self::Release => "Cached release",
            Self::Temporary => "Temporary files",
        }
    }

    pub fn contains_keys(self) -> bool {
        matches!(self, Self::MemberData | Self::SafetySnapshot)
    }
}

/// Files that the console created, and that can only be deleted together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Leftover {
    /// An opaque ID for the `items` of `clean_up`.
    pub id: String,
    /// Content.
    pub kind: LeftoverKind,
    /// The cluster that the files belong to, which may have been removed; null for caches and uploads.
    pub cluster: Option<ClusterId>,
    /// The host; null for files in backup storage or on the console.
    pub host: Option<HostId>,
    /// The snapshot, if the item is one.
    pub snapshot: Option<SnapshotId>,
    /// The host, the backup storage or the console, for display.
    pub location: String,
    /// Absolute paths on a host, or else a file name.
    pub paths: Vec<String>,
    /// Size in bytes.
    pub bytes: JsonU64,
    /// Creation time.
    pub at: Timestamp,
    /// The operation that created the files; null for caches and uploads.
    pub operation: Option<OperationId>,
    /// Title of that operation, or empty.
    pub operation_title: String,
    /// The revert or the data that a deletion gives up; null if there is none.
    pub consequence: Option<String>,
    /// Why the item cannot be deleted now; null if it can.
    pub blocked: Option<String>,
}

/// An ID names the cluster and the host, so that a request is authorized first, and contacts no other host.
pub fn item_id(cluster: Option<&ClusterId>, host: Option<&HostId>, name: &str) -> String {
    format!("{}:{}:{name}", cluster.map_or("", ClusterId::as_str), host.map_or("", HostId::as_str))
}

pub fn cluster_of_item(id: &str) -> Option<ClusterId> {
    id.split(':').next()?.parse().ok()
}

pub fn host_of_item(id: &str) -> Option<HostId> {
    id.split(':').nth(1)?.parse().ok()
}

/// A host whose leftovers are unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UncheckedHost {
    /// ID.
    pub host: HostId,
    /// Name.
    pub name: String,
    /// The error.
    pub problem: String,
}

/// The files that operations have left behind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Leftovers {
    /// The items, by location and then largest first.
    pub items: Vec<Leftover>,
    /// The hosts that could not be checked.
    pub unchecked: Vec<UncheckedHost>,
}
