//! Host cleanup that is pending after a member removal.

use quorate_domain::HostId;
use quorate_domain::clusters::Layout;
use quorate_domain::operations::host_task::HostTask;
use serde::{Deserialize, Serialize};

/// The cleanup of a removed member's host: stop and disable etcd, and move its data aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCleanup {
    pub host: HostId,
    /// The host's name at planning time.
    pub host_name: String,
    pub cluster_name: String,
    pub member: String,
    pub peer_url: String,
    pub data_dir: String,
    #[serde(default)]
    pub layout: Layout,
    /// The cluster's `initial-cluster-token`; empty if unknown.
    #[serde(default)]
    pub cluster_token: String,
    /// Identifies the directory that the data is moved to.
    pub token: String,
}

impl From<&HostTask> for HostCleanup {
    fn from(task: &HostTask) -> Self {
        let HostTask {
            host, host_name, cluster_name, member, peer_url, data_dir, layout, cluster_token, token, ..
        } = task.clone();
        Self { host, host_name, cluster_name, member, peer_url, data_dir, layout, cluster_token, token }
    }
}
