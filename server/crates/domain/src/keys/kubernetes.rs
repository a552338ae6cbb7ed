//! The keys of Kubernetes objects.
//!
//! Below `--etcd-prefix`, a key is `[group/]resource/[namespace/]name`. Only custom resources and the kinds that
//! extend the API have a group, and every group has a dot.

mod scope;

pub use scope::{DeletedScope, Scope, ScopeKind};

/// The resources that are stored under another name than their own.
const RENAMED: [(&str, &str); 5] = [
    ("controllers", "replicationcontrollers"),
    ("ingress", "ingresses"),
    ("minions", "nodes"),
    ("services/endpoints", "endpoints"),
    ("services/specs", "services"),
];

/// The place of an object, or of a folder of objects. An empty field is absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectPath<'a> {
    /// The API group. The key of a built-in resource has none, even if its API has.
    pub group: &'a str,
    pub resource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    /// The prefix of the resource's keys.
    pub resource_prefix: &'a [u8],
}

impl<'a> ObjectPath<'a> {
    /// Parses a key or a folder below `root`, which ends with a slash. `None` if it is not inside one resource.
    pub fn parse(root: &[u8], key: &'a [u8]) -> Option<Self> {
        let path = str::from_utf8(key.strip_prefix(root)?).ok()?;
        let (first, after_first) = path.split_once('/')?;
        let (group, stored, rest) = if first.contains('.') {
            let (resource, rest) = after_first.split_once('/')?;
            (first, resource, rest)
        } else if first == "services" {
            let (second, rest) = after_first.split_once('/')?;
            ("", &path[..first.len() + 1 + second.len()], rest)
        } else {
            ("", first, after_first)
        };

        let renamed = RENAMED.iter().find(|(folder, _)| group.is_empty() && *folder == stored);
        let resource = renamed.map_or(stored, |(_, resource)| resource);
        // No name can contain a slash.
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        Some(Self { group, resource, namespace, name, resource_prefix: &key[..key.len() - rest.len()] })
    }

    /// The name that kubectl accepts, such as `secrets` or `policyreports.wgpolicyk8s.io`.
    pub fn resource_name(&self) -> String {
        if self.group.is_empty() { self.resource.to_owned() } else { format!("{}.{}", self.resource, self.group) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_gives_resource_namespace_and_name() {
        for (key, expected) in [
            ("/k8s/secrets/charts/tls", Some("secrets|charts|tls|/k8s/secrets/")),
            ("/k8s/secrets/charts/", Some("secrets|charts||/k8s/secrets/")),
            ("/k8s/minions/node1.example.com", Some("nodes||node1.example.com|/k8s/minions/")),
            ("/k8s/services/specs/ops/db", Some("services|ops|db|/k8s/services/specs/")),
            ("/k8s/services/endpoints/ops/db", Some("endpoints|ops|db|/k8s/services/endpoints/")),
            ("/k8s/example.io/ingress/ops/a", Some("ingress.example.io|ops|a|/k8s/example.io/ingress/")),
            ("/k8s/example.io/widgets/", Some("widgets.example.io|||/k8s/example.io/widgets/")),
            ("/k8s/example.io/", None),
            ("/k8s/services/", None),
            ("/k8s/health", None),
            ("/other/secrets/a/b", None),
        ] {
            let found = ObjectPath::parse(b"/k8s/", key.as_bytes()).map(|path| {
                let prefix = String::from_utf8_lossy(path.resource_prefix);
                format!("{}|{}|{}|{prefix}", path.resource_name(), path.namespace, path.name)
            });
            assert_eq!(found.as_deref(), expected, "{key}");
        }
    }
}
