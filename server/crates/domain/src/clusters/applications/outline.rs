//! Derives a cluster's applications from a few of its keys.
//!
//! An application is the widest folder that contains no other application's prefix. So `/apps/` is one application, until
//! a Patroni cluster, a Kubernetes cluster or a role has a prefix inside it. Then each of its subfolders is one.

use super::list::ApplicationList;
use super::presets::patroni_prefix;
use crate::clusters::patroni::PatroniCluster;
use crate::etcd::auth::EtcdPermission;
use crate::keys::{CANARY_PREFIX, KUBERNETES_COMPACTION_KEY, KUBERNETES_PREFIX, Key, all_folders_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Follows the `--etcd-prefix` of every Kubernetes cluster. Kubernetes refuses to delete this namespace.
pub const SYSTEM_NAMESPACE_KEY: &[u8] = b"namespaces/kube-system";
/// k3s and RKE2 keep their own state next to that of Kubernetes.
const DISTRIBUTION_FOLDERS: [&str; 3] = ["/bootstrap/", "k3s/", "rke2/"];
const MAX_KEYS: usize = 600;
/// Subfolders leave the other keys to the top-level folders.
const MAX_KEYS_FOR_SUBFOLDERS: usize = 300;
/// For the second and the third level, how many keys a folder can have before its further subfolders are left out.
const MAX_KEYS_IN_PARENT: [usize; 2] = [60, 10];
const MAX_KEY_BYTES: usize = 1024;

/// At least one key of each folder, with or without a lease, and the keys that show Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyOutline {
    pub keys: BTreeSet<Key>,
    /// Whether top-level folders may be missing.
    pub is_partial: bool,
}

/// The keys that belong to neither Patroni, Kubernetes nor the console, and that no permission covers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UnclaimedKeys {
    pub folders: BTreeSet<Key>,
    /// The keys outside any folder, or directly in one that applications share. They show no application.
    pub single_keys: Vec<Key>,
}

/// The `--etcd-prefix` that `key` shows.
pub fn kubernetes_prefix(key: &[u8]) -> Option<Key> {
    key.strip_suffix(SYSTEM_NAMESPACE_KEY).filter(|prefix| prefix.ends_with(b"/")).map(|prefix| Key(prefix.to_vec()))
}

/// The widest folder of `key` that has none of `prefixes` inside it.
pub fn application_folder(key: &[u8], prefixes: &[Key]) -> Option<Key> {
    let is_shared = |folder: &[u8]| prefixes.iter().any(|prefix| prefix.0 != folder && prefix.0.starts_with(folder));
    all_folders_of(key).find(|folder| !is_shared(folder)).map(|folder| Key(folder.to_vec()))
}

impl KeyOutline {
    /// Keeps `key` if it shows something new in the first three levels. This bounds the outline of a complete listing.
    pub fn add(&mut self, key: &[u8]) {
        if key.len() > MAX_KEY_BYTES {
            return self.add(&key[..MAX_KEY_BYTES]);
        }
        let folders: Vec<&[u8]> = all_folders_of(key).take(1 + MAX_KEYS_IN_PARENT.len()).collect();
        let is_marker = key == KUBERNETES_COMPACTION_KEY || kubernetes_prefix(key).is_some();

        let is_kept = match folders.iter().position(|folder| self.count_in(folder, 1) == 0) {
            _ if is_marker => true,
            None => false,
            Some(0) => {
                self.is_partial |= self.keys.len() >= MAX_KEYS;
                self.keys.len() < MAX_KEYS
            }
            Some(level) => {
                let limit = MAX_KEYS_IN_PARENT[level - 1];
                self.keys.len() < MAX_KEYS_FOR_SUBFOLDERS && self.count_in(folders[level - 1], limit) < limit
            }
        };
        if is_kept {
            self.keys.insert(Key(key.to_vec()));
        }
    }

    fn count_in(&self, folder: &[u8], limit: usize) -> usize {
        self.keys.range(Key(folder.to_vec())..).take_while(|key| key.0.starts_with(folder)).take(limit).count()
    }

    /// The prefix of each Kubernetes cluster. The compaction key alone shows none, so the default is assumed.
    pub fn kubernetes(&self) -> Vec<Key> {
        let found: BTreeSet<Key> = self.keys.iter().filter_map(|key| kubernetes_prefix(key.as_bytes())).collect();
        // A custom resource can have the same name. Its group has a dot.
        let is_group_in = |outer: &Key, inner: &Key| {
            inner.0.strip_prefix(outer.as_bytes()).is_some_and(|folder| folder.contains(&b'.'))
        };
        let is_cluster = |prefix: &&Key| !found.iter().any(|outer| is_group_in(outer, prefix));
        let mut prefixes = Vec::from_iter(found.iter().filter(is_cluster).cloned());
        if prefixes.is_empty() && self.keys.contains(&Key(KUBERNETES_COMPACTION_KEY.to_vec())) {
            prefixes.push(Key::raw(KUBERNETES_PREFIX));
        }
        prefixes
    }

    /// `patroni` has the prefixes of the Patroni clusters.
    pub fn unclaimed(&self, patroni: &[Key], permissions: &[EtcdPermission]) -> UnclaimedKeys {
        let mut owned = self.kubernetes();
        if !owned.is_empty() {
            owned.extend(DISTRIBUTION_FOLDERS.map(Key::raw));
        }
        owned.extend(patroni.iter().cloned().chain([Key::raw(CANARY_PREFIX)]));
        let is_claimed = |key: &Key| {
            key.0 == KUBERNETES_COMPACTION_KEY
                || owned.iter().any(|prefix| prefix.is_prefix_of(key.as_bytes()))
                || permissions.iter().any(|permission| permission.contains(key))
        };
        let granted = permissions.iter().map(|permission| &permission.key);
        let prefixes: Vec<Key> = owned.iter().chain(granted).cloned().collect();

        let mut unclaimed = UnclaimedKeys::default();
        for key in self.keys.iter().filter(|key| !is_claimed(key)) {
            match application_folder(key.as_bytes(), &prefixes) {
                Some(folder) => _ = unclaimed.folders.insert(folder),
                None => unclaimed.single_keys.push(key.clone()),
            }
        }
        unclaimed
    }

    pub fn applications(&self, patroni: Vec<PatroniCluster>) -> ApplicationList {
        let folders = self.unclaimed(&v3_prefixes(&patroni), &[]).folders.into_iter().collect();
        ApplicationList { patroni, kubernetes: self.kubernetes(), folders, is_partial: self.is_partial }
    }
}

/// The prefixes under which these Patroni clusters have v3 keys.
pub fn v3_prefixes(patroni: &[PatroniCluster]) -> Vec<Key> {
    patroni.iter().filter(|cluster| !cluster.scope.uses_v2_api).map(|cluster| patroni_prefix(&cluster.scope)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::auth::EtcdAccess;

    fn outline(keys: &[&str]) -> KeyOutline {
        KeyOutline { keys: keys.iter().map(|key| Key::raw(key)).collect(), is_partial: false }
    }

    fn joined(keys: impl IntoIterator<Item = Key>) -> String {
        keys.into_iter().map(|key| key.to_string()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn kubernetes_needs_its_system_namespace_or_its_compaction_key() {
        for (keys, kubernetes, folders) in [
            (&["/registry/web/1", "/registry/namespaces/shop"][..], "", "/registry/"),
            (&["/registry/pods/a", "compact_rev_key", "/bootstrap/1", "k3s/apiaddresses"], "/registry/", ""),
            (&["/k8s/a/namespaces/kube-system", "/k8s/b/1", "/registry/web/1"], "/k8s/a/", "/k8s/b/ /registry/"),
            (&["/a/namespaces/kube-system", "/a/x.io/namespaces/kube-system", "compact_rev_key"], "/a/", ""),
            (&["/a/namespaces/kube-system", "/a/tenant/namespaces/kube-system"], "/a/ /a/tenant/", ""),
            (&["/a/old-namespaces/kube-system", "/bootstrap/1"], "", "/a/ /bootstrap/"),
        ] {
            let list = outline(keys).applications(Vec::new());
            assert_eq!([joined(list.kubernetes), joined(list.folders)], [kubernetes, folders], "{keys:?}");
        }
    }

    #[test]
    fn permission_for_a_subfolder_leaves_its_neighbors_unclaimed() {
        let keys = outline(&[
            "/apps/billing/eu/1",
            "/apps/flag",
            "/apps/orders/1",
            "/flag",
            "/service/pg/leader",
            "/service/web/1",
            "jobs:1",
            "quorate/canary/t-1",
        ]);
        let patroni = [Key::raw("/service/pg/")];
        assert_eq!(joined(keys.unclaimed(&patroni, &[]).folders), "/apps/ /service/web/ jobs:");

        let orders = EtcdPermission { key: Key::raw("/apps/orders/"), range_end: None, access: EtcdAccess::ReadWrite };
        let unclaimed = keys.unclaimed(&patroni, &[orders]);
        assert_eq!(joined(unclaimed.folders), "/apps/billing/ /service/web/ jobs:");
        assert_eq!(joined(unclaimed.single_keys), "/apps/flag /flag");
    }

    #[test]
    fn large_folder_hides_no_other_application() {
        let mut listed = KeyOutline::default();
        (0..1000).for_each(|number| listed.add(format!("/a/{number}/{number}/key").as_bytes()));
        for key in ["/a/z/namespaces/kube-system", "/b/1", "/b/2", "/b/c/1"] {
            listed.add(key.as_bytes());
        }
        assert_eq!((listed.keys.len(), listed.is_partial), (MAX_KEYS_IN_PARENT[0] + 3, false));
        assert_eq!(joined(listed.kubernetes()), "/a/z/");

        (0..1000).for_each(|number| listed.add(format!("/c{number}/key").as_bytes()));
        assert_eq!((listed.keys.len(), listed.is_partial), (MAX_KEYS, true));
    }
}
