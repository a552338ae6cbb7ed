//! Version conditions for upgrades and downgrades.

use super::{ClusterTarget, Condition};
use quorate_domain::etcd::version::Version;
use serde::{Deserialize, Serialize};

/// A state that members report at `/version` or `/metrics`. Members are given by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionState {
    Runs {
        member: String,
        version: Version,
    },
    Cluster {
        /// Any release of the expected minor version.
        version: Version,
        /// Also requires the storage version to match.
        storage: bool,
    },
    /// A member can return to an older minor version, because etcd has not raised the cluster version and is not about
    /// to.
    Reversible {
        member: String,
        /// The older release.
        to: Version,
    },
    /// A member's feature gates have these values.
    Gates {
        member: String,
        gates: Vec<(String, bool)>,
    },
}

impl VersionState {
    pub fn into_condition(self, cluster: &ClusterTarget) -> Condition {
        Condition::Version { cluster: cluster.clone(), state: self }
    }

    pub fn summary(&self) -> String {
        match self {
            Self::Runs { member, version } => format!("{member} runs etcd {version}"),
            Self::Cluster { version, storage } => {
                let storage = if *storage { " and storage version" } else { "" };
                format!("every member reports cluster version{storage} {}", minor_version(*version))
            }
            Self::Reversible { member, to } => {
                format!("a member still runs etcd {}, or {member} has not started", minor_version(*to))
            }
            Self::Gates { member, gates } => {
                let gates: Vec<String> = gates.iter().map(|(name, enabled)| format!("{name}={enabled}")).collect();
                format!("{member} reports the feature gates {}", gates.join(", "))
            }
        }
    }
}

/// Formats the major and minor version, such as `3.5` for 3.5.16.
pub(crate) fn minor_version(version: Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

/// The etcdctl arguments of [`super::Effect::Downgrade`].
pub(crate) fn downgrade_etcdctl_args(to: Option<Version>) -> String {
    to.map_or_else(|| "downgrade cancel".into(), |to| format!("downgrade enable {}", minor_version(to)))
}
