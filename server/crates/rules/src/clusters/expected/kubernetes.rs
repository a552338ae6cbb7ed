//! The resources outside all namespaces that a Kubernetes cluster never loses in normal use. Others, such as nodes,
//! volumes and certificate signing requests, can drain.

use quorate_domain::keys::Key;
use serde::{Deserialize, Serialize};

/// Fewer objects can be those of one operator or one test run.
const MIN_LOST_OBJECTS: u64 = 10;
/// Kubernetes refuses to delete these, or creates them again.
const BUILT_IN_NAMESPACES: [&[u8]; 4] = [b"default", b"kube-node-lease", b"kube-public", b"kube-system"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EssentialResource {
    Namespaces,
    Crds,
    ClusterRoles,
}

impl EssentialResource {
    pub(super) const ALL: [Self; 3] = [Self::Namespaces, Self::Crds, Self::ClusterRoles];

    pub fn label(self) -> &'static str {
        match self {
            Self::Namespaces => "namespaces",
            Self::Crds => "CRDs",
            Self::ClusterRoles => "ClusterRoles",
        }
    }

    /// Whether Kubernetes deletes other objects with these, so that their own keys would return empty.
    pub fn has_contents(self) -> bool {
        self != Self::ClusterRoles
    }

    pub(super) fn folder(self, prefix: &Key) -> Key {
        let folder = match self {
            Self::Namespaces => "namespaces/",
            Self::Crds => "apiextensions.k8s.io/",
            Self::ClusterRoles => "clusterroles/",
        };
        Key([prefix.as_bytes(), folder.as_bytes()].concat())
    }

    pub(super) fn of_folder(folder: &[u8], kubernetes_prefixes: &[Key]) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|resource| kubernetes_prefixes.iter().any(|prefix| resource.folder(prefix).0 == folder))
    }

    fn built_in(self) -> &'static [&'static [u8]] {
        if self == Self::Namespaces { &BUILT_IN_NAMESPACES } else { &[] }
    }

    pub(super) fn is_built_in(self, key: &[u8]) -> bool {
        key.rsplit(|byte| *byte == b'/').next().is_some_and(|name| self.built_in().contains(&name))
    }

    /// Whether nine tenths of a fair number are gone.
    pub(super) fn is_lost(self, before: u64, left: u64) -> bool {
        let [before, left] = [before, left].map(|keys| keys.saturating_sub(self.built_in().len() as u64));
        left + MIN_LOST_OBJECTS <= before && left * 10 <= before
    }
}
