//! Key access rules and per-cluster key settings. A rule grants only key actions, and only under its prefix. If no rule
//! applies to a cluster, the role decides. Rules never restrict an admin. `access::Rights` is the only caller that
//! evaluates them.

use crate::auth::access::{Action, Role, allows};
use crate::ids::ClusterId;
use crate::keys::{Key, MAX_KEY_BYTES};
use serde::{Deserialize, Serialize};

pub const MAX_RULES_PER_USER: usize = 100;
pub const MAX_MASKED_PREFIXES: usize = 100;
pub const MAX_UNDO_HOURS: u32 = 720;
/// Kubernetes stores its Secrets here, with the default `--etcd-prefix`.
const SECRETS_PREFIX: &str = "/registry/secrets/";

/// A user's permissions for keys under a prefix. If any rule applies to a cluster, the rules replace the role's key
/// permissions in that cluster. Key names under the prefix are always visible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyRule {
    /// The cluster; null for all clusters.
    #[serde(default)]
    pub cluster: Option<ClusterId>,
    /// Key prefix; empty for all keys.
    #[serde(default)]
    pub prefix: Key,
    /// Allow reading values.
    #[serde(default)]
    pub read: bool,
    /// Allow writing keys, and granting and renewing leases.
    #[serde(default)]
    pub write: bool,
    /// Allow deleting keys and revoking leases.
    #[serde(default)]
    pub delete: bool,
}

impl KeyRule {
    pub fn applies_to(&self, cluster: &ClusterId) -> bool {
        self.cluster.as_ref().is_none_or(|rule_cluster| rule_cluster == cluster)
    }

    /// Whether the rule allows `action` under its prefix.
    pub fn grants(&self, action: Action) -> bool {
        match action {
            Action::ViewKeys => true,
            Action::ReadValues => self.read,
            Action::WriteKeys => self.write,
            Action::DeleteKeys => self.delete,
            _ => false,
        }
    }

    pub fn validation_error(&self) -> Option<String> {
        (self.prefix.0.len() > MAX_KEY_BYTES).then(|| format!("A prefix can have at most {MAX_KEY_BYTES} bytes"))
    }
}

/// Whether key access rules apply to `action`.
pub fn is_key_action(action: Action) -> bool {
    matches!(action, Action::ViewKeys | Action::ReadValues | Action::WriteKeys | Action::DeleteKeys)
}

/// Returns the prefixes on which `action` is allowed in `cluster`. `None` means all keys, and an empty list means no
/// keys.
pub(crate) fn allowed_prefixes(role: Role, rules: &[KeyRule], action: Action, cluster: &ClusterId) -> Option<Vec<Key>> {
    let mut applicable = rules.iter().filter(|rule| rule.applies_to(cluster)).peekable();
    if role == Role::Admin || !is_key_action(action) || applicable.peek().is_none() {
        return if allows(role, action) { None } else { Some(Vec::new()) };
    }
    Some(applicable.filter(|rule| rule.grants(action)).map(|rule| rule.prefix.clone()).collect())
}

/// Whether `action` is allowed on `key` and on every key that starts with it.
pub(crate) fn allows_prefix(role: Role, rules: &[KeyRule], action: Action, cluster: &ClusterId, key: &[u8]) -> bool {
    allowed_prefixes(role, rules, action, cluster).is_none_or(|all| all.iter().any(|prefix| prefix.is_prefix_of(key)))
}

/// Whether `action` is allowed on at least one possible key in `cluster`.
pub(crate) fn allows_any_key(role: Role, rules: &[KeyRule], action: Action, cluster: &ClusterId) -> bool {
    allowed_prefixes(role, rules, action, cluster).is_none_or(|all| !all.is_empty())
}

/// The key settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, default)]
pub struct KeySettings {
    /// Prefixes whose values are masked. Revealing a value is recorded in the audit log. The entry `/registry/secrets/`
    /// also masks Kubernetes Secrets under any other `--etcd-prefix`.
    pub masked: Vec<Key>,
    /// Record key hashes instead of key names in the audit log.
    pub hash_in_audit: bool,
    /// Undo period for key changes in hours; 1 to 720.
    pub undo_hours: u32,
}

impl Default for KeySettings {
    fn default() -> Self {
        Self { masked: vec![Key::raw(SECRETS_PREFIX)], hash_in_audit: false, undo_hours: 72 }
    }
}

/// Whether `key` ends in `/secrets/<namespace>/<name>`, with names that Kubernetes allows.
fn is_secret(key: &[u8]) -> bool {
    let is_name =
        |name: &[u8]| !name.is_empty() && name.iter().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
    let mut segments = key.rsplit(|byte| *byte == b'/');
    segments.next().is_some_and(is_name)
        && segments.next().is_some_and(is_name)
        && segments.next().is_some_and(|resource| resource == b"secrets")
        && segments.next().is_some()
}

impl KeySettings {
    /// Whether the value of `key` is masked.
    pub fn masks(&self, key: &[u8]) -> bool {
        self.masked.iter().any(|prefix| prefix.is_prefix_of(key)) || (self.masks_secrets() && is_secret(key))
    }

    /// Whether Kubernetes Secrets are masked under any `--etcd-prefix`. The default entry stands for all of them.
    pub fn masks_secrets(&self) -> bool {
        self.masked.iter().any(|prefix| prefix.as_bytes() == SECRETS_PREFIX.as_bytes())
    }

    /// These settings, changed so that they also hide the values and names that `source` hides.
    pub fn with_masks_of(&self, source: &Self) -> Self {
        let missing = source.masked.iter().filter(|prefix| !self.masked.contains(prefix));
        Self {
            masked: self.masked.iter().chain(missing).cloned().collect(),
            hash_in_audit: self.hash_in_audit || source.hash_in_audit,
            undo_hours: self.undo_hours,
        }
    }

    /// Returns the first invalid field and its error message.
    pub fn validation_error(&self) -> Option<(&'static str, String)> {
        if self.masked.len() > MAX_MASKED_PREFIXES {
            return Some(("masked", format!("Use at most {MAX_MASKED_PREFIXES} masked prefixes")));
        }
        if self.masked.iter().any(|prefix| prefix.0.len() > MAX_KEY_BYTES) {
            return Some(("masked", format!("A prefix can have at most {MAX_KEY_BYTES} bytes")));
        }
        if !(1..=MAX_UNDO_HOURS).contains(&self.undo_hours) {
            return Some(("undo_hours", format!("The undo period must be 1 to {MAX_UNDO_HOURS} hours")));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::access::{Rights, Scope};
    use proptest::prelude::*;

    fn cluster(n: u8) -> ClusterId {
        ClusterId::from_random([n; 10])
    }

    fn rule(prefix: &str, read: bool, write: bool, delete: bool) -> KeyRule {
        KeyRule { cluster: None, prefix: Key::raw(prefix), read, write, delete }
    }

    #[test]
    fn key_rules_override_role_permissions_only_in_the_cluster_they_name() {
        let rules = [KeyRule { cluster: Some(cluster(1)), ..rule("/app/", true, false, false) }];
        let allowed = |action, cluster_number, key: &str| {
            allows_prefix(Role::Operator, &rules, action, &cluster(cluster_number), key.as_bytes())
        };
        assert!(allowed(Action::ReadValues, 1, "/app/x") && !allowed(Action::WriteKeys, 1, "/app/x"));
        assert!(!allowed(Action::ReadValues, 1, "/other") && !allowed(Action::ViewKeys, 1, "/app"));
        assert!(allowed(Action::WriteKeys, 2, "/other"), "the role applies in a cluster without rules");
        assert!(!allows_any_key(Role::Operator, &rules, Action::DeleteKeys, &cluster(1)));
    }

    #[test]
    fn key_rule_grants_a_viewer_extra_permissions_only_under_the_rule_prefix() {
        let rules = [rule("/app/", true, true, false)];
        let allowed = |action, key: &str| allows_prefix(Role::Viewer, &rules, action, &cluster(1), key.as_bytes());
        assert!(allowed(Action::WriteKeys, "/app/") && allowed(Action::ReadValues, "/app/deep/er"));
        assert!(!allowed(Action::WriteKeys, "/apple") && !allowed(Action::DeleteKeys, "/app/x"));
    }

    #[test]
    fn kubernetes_secrets_are_masked_by_default() {
        let settings = KeySettings::default();
        assert!(settings.masks(b"/registry/secrets/default/token") && !settings.masks(b"/registry/pods/x"));
        for key in ["/kubernetes.io/secrets/kube-system/sh.helm.v1", "/k8s/prod/secrets/shop/db", "/secrets/shop/db"] {
            assert!(settings.masks(key.as_bytes()), "{key}");
            assert!(!KeySettings { masked: Vec::new(), ..settings.clone() }.masks(key.as_bytes()), "{key}");
        }
        for key in ["/app/secrets/db", "/registry/pods/secrets/web", "/app/secrets/Prod/db", "/app/secrets/a/"] {
            assert!(!settings.masks(key.as_bytes()), "{key}");
        }
        assert_eq!(settings.validation_error(), None);
        let short = KeySettings { undo_hours: 0, ..KeySettings::default() };
        assert_eq!(short.validation_error().map(|(field, _)| field), Some("undo_hours"));
        let many = KeySettings { masked: vec![Key::raw("a"); MAX_MASKED_PREFIXES + 1], ..KeySettings::default() };
        assert_eq!(many.validation_error().map(|(field, _)| field), Some("masked"));
    }

    fn any_key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(prop_oneof![Just(b'/'), Just(b'a'), Just(0xff)], 0..4)
    }

    fn any_rule() -> impl Strategy<Value = KeyRule> {
        (proptest::option::of(0..2u8), any_key(), any::<[bool; 3]>()).prop_map(
            |(cluster_number, prefix, [read, write, delete])| KeyRule {
                cluster: cluster_number.map(cluster),
                prefix: Key(prefix),
                read,
                write,
                delete,
            },
        )
    }

    proptest! {
        #[test]
        fn key_rules_grant_only_their_actions_under_their_prefix(
            rules in proptest::collection::vec(any_rule(), 0..5), key in any_key(), cluster_id in 0..2u8,
        ) {
            let cluster_id = cluster(cluster_id);
            for role in Role::ALL {
                let rights = Rights { key_rules: rules.clone(), ..Rights::from_role(role) };
                for action in Action::ALL {
                    let scope = Scope::Keys(cluster_id.clone(), key.clone());
                    let allowed = rights.allows(action, &scope);
                    let allowed_on_any_key = rights.allows(action, &Scope::Cluster(cluster_id.clone()));
                    let mut applicable = rules.iter().filter(|rule| rule.applies_to(&cluster_id)).peekable();
                    if role == Role::Admin || applicable.peek().is_none() || !is_key_action(action) {
                        prop_assert_eq!(allowed, allows(role, action));
                        prop_assert_eq!(allowed_on_any_key, allows(role, action));
                    } else {
                        let grants = |rule: &KeyRule| rule.grants(action) && key.starts_with(&rule.prefix.0);
                        prop_assert_eq!(allowed, applicable.any(grants));
                    }
                    prop_assert!(allowed_on_any_key || !allowed, "access to a key implies access at cluster scope");
                }
            }
        }

        #[test]
        fn access_to_a_prefix_includes_all_keys_under_it(
            rules in proptest::collection::vec(any_rule(), 0..5), prefix in any_key(), rest in any_key(),
        ) {
            let child = [prefix.clone(), rest].concat();
            for action in Action::ALL {
                let allowed = |key: &[u8]| allows_prefix(Role::Operator, &rules, action, &cluster(0), key);
                prop_assert!(!allowed(&prefix) || allowed(&child));
            }
        }
    }
}
