//! The conditions before and after a host goes down.

use super::{ClusterTarget, MemberRef};
use quorate_domain::ClusterId;
use quorate_domain::operations::host_maintenance::RebootRisk;
use serde::{Deserialize, Serialize};

/// A delay lock, such as the kubelet's, holds a reboot after logind has removed its file and before systemd stops.
const UP_SCRIPT: &str = r#"[ "$(cat /proc/sys/kernel/random/boot_id)" != "$1" ] || exit 1
[ ! -e /run/systemd/shutdown/scheduled ] || exit 1
[ "$(busctl --timeout=2 --auto-start=no call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.DBus.Properties \
  Get ss org.freedesktop.login1.Manager PreparingForShutdown 2>/dev/null)" != 'v b true' ] &&
  [ "$(systemctl is-system-running)" != stopping ]"#;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostState {
    /// The host accepts logins and is not about to shut down.
    Up {
        /// The ID of a boot that must have ended, or empty.
        after_boot: String,
    },
    /// The member would start after a boot.
    WouldBoot {
        cluster: ClusterId,
        member: String,
        accepted: Vec<RebootRisk>,
        /// The runbook's simpler check.
        is_enabled: Vec<String>,
    },
    /// The member follows the leader and has caught up, or has been removed.
    Rejoined { id: ClusterId, cluster: ClusterTarget, member: MemberRef },
    /// The member matches its record from before the boot, or the host has not booted.
    Unchanged { cluster: ClusterId, member: String },
    /// Another node than this one holds the leader key of the Patroni scope with this key prefix.
    PatroniReplica { cluster: ClusterTarget, prefix: String, node: String },
    /// Neither a pause nor strict synchronous mode keeps these Patroni nodes from going down.
    PatroniTolerates { cluster: ClusterTarget, prefix: String, nodes: Vec<String>, accepted: Vec<RebootRisk> },
    /// The Patroni node streams, or is the primary.
    PatroniWorks { cluster: ClusterTarget, prefix: String, node: String },
}

impl HostState {
    pub(crate) fn up_command(after_boot: &str) -> [&str; 5] {
        ["/bin/sh", "-c", UP_SCRIPT, "up", after_boot]
    }

    pub(crate) fn cluster(&self) -> Option<&ClusterTarget> {
        match self {
            Self::Up { .. } | Self::WouldBoot { .. } | Self::Unchanged { .. } => None,
            Self::Rejoined { cluster, .. }
            | Self::PatroniReplica { cluster, .. }
            | Self::PatroniTolerates { cluster, .. }
            | Self::PatroniWorks { cluster, .. } => Some(cluster),
        }
    }

    pub(crate) fn summary(&self) -> String {
        match self {
            Self::Up { after_boot } if after_boot.is_empty() => "the host is up".into(),
            Self::Up { .. } => "the host has rebooted".into(),
            Self::WouldBoot { member, .. } => format!("{member} would start after a boot"),
            Self::Rejoined { cluster, member, .. } => format!("{} has caught up with {}", member.name, cluster.name),
            Self::Unchanged { member, .. } => {
                format!("no boot has changed the disk, data, peer links or firewall of {member}")
            }
            Self::PatroniReplica { node, .. } => format!("another Patroni node than {node} is the primary"),
            Self::PatroniTolerates { nodes, .. } => format!("Patroni tolerates a reboot of {}", nodes.join(", ")),
            Self::PatroniWorks { node, .. } => format!("the Patroni node {node} streams or is the primary"),
        }
    }
}
