//! A namespace or a CRD. Kubernetes deletes the objects of either together with it.

use super::ObjectPath;
use crate::Timestamp;
use crate::json_u64::JsonU64;
use crate::keys::Key;
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = KubernetesScopeKind))]
#[serde(rename_all = "snake_case")]
pub enum ScopeKind {
    Namespace,
    Crd,
}

impl ScopeKind {
    pub const ALL: [Self; 2] = [Self::Namespace, Self::Crd];

    /// The parameter of `undo_changes` that takes the name.
    pub fn parameter(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::Crd => "crd",
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::Crd => "CRD",
        }
    }

    /// The folder of the Namespace or CRD objects below `root`.
    pub fn folder(self, root: &Key) -> Key {
        let folder = match self {
            Self::Namespace => "namespaces/",
            Self::Crd => "apiextensions.k8s.io/customresourcedefinitions/",
        };
        Key([root.as_bytes(), folder.as_bytes()].concat())
    }
}

/// A Kubernetes namespace or CRD.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = KubernetesScope))]
pub struct Scope {
    /// The `--etcd-prefix` of Kubernetes, with a final slash.
    pub prefix: Key,
    /// Whether this is a namespace or a CRD.
    pub kind: ScopeKind,
    /// The name, such as `shop` or `widgets.example.com`.
    pub name: String,
}

impl Scope {
    /// The scope whose own Namespace or CRD object is stored at `key`.
    pub fn of_key(root: &Key, key: &[u8]) -> Option<Self> {
        ScopeKind::ALL.into_iter().find_map(|kind| {
            let name = str::from_utf8(key.strip_prefix(kind.folder(root).as_bytes())?).ok()?;
            (!name.is_empty() && !name.contains('/')).then(|| Self { prefix: root.clone(), kind, name: name.into() })
        })
    }

    /// The namespace and the CRD that the object at `key` needs. Either can be absent.
    pub fn around(root: &Key, key: &[u8]) -> Vec<Self> {
        // A name with a slash belongs to another Kubernetes cluster, whose prefix is inside this one.
        let path = ObjectPath::parse(root.as_bytes(), key).filter(|path| !path.name.contains('/'));
        let Some(path) = path else { return Vec::new() };

        let scope = |kind, name| Self { prefix: root.clone(), kind, name };
        let is_custom = !matches!(path.group, "" | "apiextensions.k8s.io" | "apiregistration.k8s.io");
        let namespace = (!path.namespace.is_empty()).then(|| scope(ScopeKind::Namespace, path.namespace.into()));
        namespace.into_iter().chain(is_custom.then(|| scope(ScopeKind::Crd, path.resource_name()))).collect()
    }

    /// The key of the Namespace or CRD object.
    pub fn key(&self) -> Key {
        Key([self.kind.folder(&self.prefix).as_bytes(), self.name.as_bytes()].concat())
    }

    /// Whether `key` holds an object in the namespace, or an object of the CRD.
    pub fn contains(&self, key: &[u8]) -> bool {
        let path = ObjectPath::parse(self.prefix.as_bytes(), key).filter(|path| !path.name.contains('/'));
        path.is_some_and(|path| match self.kind {
            ScopeKind::Namespace => path.namespace == self.name,
            ScopeKind::Crd => self.name.split_once('.') == Some((path.resource, path.group)),
        })
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.label(), Key::raw(&self.name))
    }
}

/// The deletion of a Kubernetes namespace or CRD.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeletedScope {
    /// The namespace or CRD.
    pub scope: Scope,
    /// When the deletion began. If `exact` is false, when the console noticed it.
    pub at: Timestamp,
    /// The revision at which the deletion began. If `exact` is false, the earliest at which it can have begun.
    pub from_revision: JsonU64,
    /// Whether the console saw the deletion begin.
    pub exact: bool,
    /// Whether Kubernetes is still deleting it.
    pub terminating: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_belongs_to_its_namespace_and_its_crd() {
        let root = Key::raw("/k8s/");
        for (key, expected) in [
            ("/k8s/services/specs/shop/db", "namespace shop"),
            ("/k8s/example.com/widgets/shop/a", "namespace shop, CRD widgets.example.com"),
            ("/k8s/example.com/widgets/a", "CRD widgets.example.com"),
            ("/k8s/namespaces/shop", ""),
            ("/k8s/apiregistration.k8s.io/apiservices/v1.apps", ""),
            ("/k8s/tenant/secrets/shop/a", ""),
        ] {
            let scopes = Scope::around(&root, key.as_bytes());
            assert_eq!(Vec::from_iter(scopes.iter().map(Scope::to_string)).join(", "), expected);
            for scope in scopes {
                assert!(scope.contains(key.as_bytes()) && !scope.contains(b"/k8s/example.com/gadgets/shop2/a"));
                assert_eq!(Scope::of_key(&root, scope.key().as_bytes()), Some(scope));
            }
        }
    }
}
