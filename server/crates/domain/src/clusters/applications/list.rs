//! The applications that use a cluster, as its keys show them. Plans, readiness and findings all read this list.

use crate::clusters::patroni::PatroniCluster;
use crate::keys::Key;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplicationList {
    /// On the v3 and on the v2 API.
    pub patroni: Vec<PatroniCluster>,
    /// The `--etcd-prefix` of each Kubernetes cluster, with its final slash.
    pub kubernetes: Vec<Key>,
    /// The other folders that have keys.
    pub folders: Vec<Key>,
    /// Whether the cluster may have applications that are not listed.
    pub is_partial: bool,
}

/// What the keys of an application show about its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ApplicationKind {
    /// A Patroni cluster on the v3 API.
    Patroni,
    /// A Patroni cluster on the v2 API.
    PatroniV2,
    /// A Kubernetes cluster.
    Kubernetes,
    /// Any other program that has keys in a folder.
    Folder,
}

/// An application that uses a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ListedApplication {
    /// The type of application.
    pub kind: ApplicationKind,
    /// The prefix of its keys.
    pub prefix: Key,
}

impl ApplicationList {
    pub fn all(&self) -> Vec<ListedApplication> {
        let patroni = self.patroni.iter().map(|cluster| ListedApplication {
            kind: if cluster.scope.uses_v2_api { ApplicationKind::PatroniV2 } else { ApplicationKind::Patroni },
            prefix: Key::raw(&cluster.scope.prefix()),
        });
        let of = |kind| move |prefix: &Key| ListedApplication { kind, prefix: prefix.clone() };
        let kubernetes = self.kubernetes.iter().map(of(ApplicationKind::Kubernetes));
        patroni.chain(kubernetes).chain(self.folders.iter().map(of(ApplicationKind::Folder))).collect()
    }
}

impl ListedApplication {
    /// It contains a key prefix, so it follows the reader's key rules.
    pub fn name(&self) -> String {
        let prefix = self.prefix.label();
        match self.kind {
            ApplicationKind::Patroni | ApplicationKind::PatroniV2 => format!("Patroni in {prefix}"),
            ApplicationKind::Kubernetes => format!("Kubernetes in {prefix}"),
            ApplicationKind::Folder => format!("The application in {prefix}"),
        }
    }
}
