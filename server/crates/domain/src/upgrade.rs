//! Changing a cluster's etcd version: the parameters, and the releases that lead from one version to another.

use crate::{ids::ClusterId, install::BinarySource, version::Version};
use serde::{Deserialize, Serialize};

/// Parameters of `upgrade_cluster` and `downgrade_cluster`. Only `cluster` and `version` are required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UpgradeParams {
    /// The cluster.
    pub cluster: ClusterId,
    /// The etcd version that all members run afterwards.
    pub version: Version,
    /// The intermediate releases, in order. If omitted, the console calculates them from the available releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<Vec<Version>>,
    /// Source of the binaries: `download`, `push` or `package`. If omitted, the console chooses one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<BinarySource>,
    /// Base download URL, with the upstream release layout; defaults to the console's setting if empty.
    #[serde(default)]
    pub download_url: String,
    /// Start although a check predicts that a client stops working or loses its v2 data.
    #[serde(default)]
    pub ignore_client_checks: bool,
    /// Names the directory on each host that keeps the replaced files; generated if empty.
    #[serde(default)]
    pub token: String,
}

impl UpgradeParams {
    /// The defaults for moving `cluster` to `version`.
    pub fn new(cluster: ClusterId, version: Version) -> Self {
        Self {
            cluster,
            version,
            via: None,
            source: None,
            download_url: String::new(),
            ignore_client_checks: false,
            token: String::new(),
        }
    }
}
