//! Finds the objects among the writes of a restore that would not stay in Kubernetes. Plans, operations and the restore
//! of a single key share it.

use super::Metadata;
use super::marks::{is_object, root_of};
use crate::bulk::{batches, read_existing};
use crate::files::KeyRecord;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::Scope;
use quorate_etcd::{EtcdError, MemberClient};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    Marked,
    HiddenMark,
    Terminating,
    Missing,
}

impl Hazard {
    pub fn label(self) -> &'static str {
        match self {
            Self::Marked => "Objects with a deletion mark, which Kubernetes would delete again",
            Self::HiddenMark => "Encrypted objects whose last write may hide a deletion mark",
            Self::Terminating => "Terminating namespaces or CRDs, whose objects Kubernetes would delete again",
            Self::Missing => "Missing namespaces or CRDs, which the objects need",
        }
    }
}

/// The names of the objects, namespaces or CRDs that have each hazard.
pub type Hazards = BTreeMap<Hazard, Vec<String>>;

/// The default guard has no Kubernetes prefix, so it finds nothing.
#[derive(Default)]
pub struct RestoreGuard {
    roots: Vec<Key>,
    found: Hazards,
    needed: BTreeSet<Scope>,
    written: BTreeSet<Scope>,
}

impl RestoreGuard {
    pub fn new(roots: Vec<Key>) -> Self {
        Self { roots, ..Self::default() }
    }

    /// Adds a value that the restore would write.
    pub fn add(&mut self, key: &[u8], value: &[u8], may_hide_mark: bool) {
        let Some(root) = root_of(&self.roots, key).filter(|_| is_object(value)) else { return };
        self.needed.extend(Scope::around(root, key));
        self.written.extend(Scope::of_key(root, key));

        let hazard = Metadata::is_marked(value).then_some(Hazard::Marked);
        if let Some(hazard) = hazard.or(may_hide_mark.then_some(Hazard::HiddenMark)) {
            self.found.entry(hazard).or_default().push(Key(key.to_vec()).to_string());
        }
    }

    /// Forgets the objects, but not which namespaces and CRDs the restore writes.
    pub fn clear(&mut self) {
        self.found.clear();
        self.needed.clear();
    }

    /// Reads the current namespaces and CRDs. Unless the writes are complete, a missing one may still be among them.
    pub async fn hazards(
        &self,
        client: &MemberClient,
        is_complete: bool,
        deadline: Duration,
    ) -> Result<Hazards, EtcdError> {
        let keys = Vec::from_iter(self.needed.iter().map(|scope| KeyRecord { key: scope.key(), ..Default::default() }));
        let mut is_marked = BTreeMap::new();
        for batch in batches(keys) {
            for (key, pair) in read_existing(client, &batch, deadline).await? {
                is_marked.insert(key, Metadata::is_marked(&pair.value));
            }
        }
        Ok(self.judge(&is_marked, is_complete))
    }

    /// `is_marked` has the keys of the namespaces and CRDs that exist.
    fn judge(&self, is_marked: &BTreeMap<Vec<u8>, bool>, is_complete: bool) -> Hazards {
        let mut hazards = self.found.clone();
        for scope in &self.needed {
            let hazard = match is_marked.get(scope.key().as_bytes()) {
                // Removing the mark does not stop a deletion that is in progress.
                Some(true) => Hazard::Terminating,
                None if is_complete && !self.written.contains(scope) => Hazard::Missing,
                _ => continue,
            };
            hazards.entry(hazard).or_default().push(scope.to_string());
        }
        hazards
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::marks::tests::{ACTIVE, ENCRYPTED, MARKED};

    fn guard(writes: &[(&str, &str)]) -> RestoreGuard {
        let mut guard = RestoreGuard::new(vec![Key::raw("/k8s/")]);
        for (key, value) in writes {
            guard.add(key.as_bytes(), value.as_bytes(), false);
        }
        guard
    }

    fn only(hazard: Hazard, name: &str) -> Hazards {
        Hazards::from([(hazard, vec![name.to_owned()])])
    }

    fn namespace(is_marked: bool) -> BTreeMap<Vec<u8>, bool> {
        BTreeMap::from([(b"/k8s/namespaces/shop".to_vec(), is_marked)])
    }

    #[test]
    fn only_kubernetes_objects_under_a_kubernetes_prefix_are_judged() {
        let mut guard = guard(&[("/app/pods/a/b", MARKED), ("/k8s/notes/a/b", "text"), ("/k8s/pods/shop/a", MARKED)]);
        assert_eq!(guard.judge(&namespace(false), true), only(Hazard::Marked, "/k8s/pods/shop/a"));

        guard.clear();
        guard.add(b"/k8s/secrets/shop/a", ENCRYPTED.as_bytes(), true);
        assert_eq!(guard.judge(&namespace(false), true), only(Hazard::HiddenMark, "/k8s/secrets/shop/a"));
    }

    #[test]
    fn object_needs_an_active_namespace_and_crd_or_their_restore() {
        let (secret, own) = (("/k8s/secrets/shop/a", ENCRYPTED), ("/k8s/namespaces/shop", ACTIVE));
        let none = BTreeMap::new();
        assert_eq!(guard(&[secret]).judge(&none, true), only(Hazard::Missing, "namespace shop"));
        assert!(guard(&[secret]).judge(&none, false).is_empty(), "the namespace can follow");
        assert!(guard(&[secret, own]).judge(&none, true).is_empty());
        assert_eq!(guard(&[secret, own]).judge(&namespace(true), false), only(Hazard::Terminating, "namespace shop"));

        let widget = guard(&[("/k8s/example.com/widgets/shop/a", ACTIVE)]);
        assert_eq!(widget.judge(&namespace(false), true), only(Hazard::Missing, "CRD widgets.example.com"));
    }
}
