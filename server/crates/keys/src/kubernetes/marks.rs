//! Finds the last version of an object from before its deletion began.
//!
//! Kubernetes deletes many objects in two stages: it puts a deletion mark, and deletes the key when the finalizers have
//! run. An encrypted value hides its mark, so it counts as marked if its namespace or CRD was already terminating.

use super::{ENCRYPTED_PREFIX, Metadata};
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::Scope;
use quorate_etcd::{EtcdError, MemberClient, Pair, Range};
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

/// The most versions of one key that are read from etcd.
const MAX_MARKED_VERSIONS: usize = 100;

/// The innermost of the Kubernetes prefixes `roots` that contains `key`.
pub fn root_of<'a>(roots: &'a [Key], key: &[u8]) -> Option<&'a Key> {
    roots.iter().filter(|root| root.is_prefix_of(key)).max_by_key(|root| root.0.len())
}

/// Whether `value` is a Kubernetes object, which can be encrypted.
pub fn is_object(value: &[u8]) -> bool {
    value.starts_with(ENCRYPTED_PREFIX) || Metadata::of(value).is_some()
}

/// Whether a put can have a mark that the console cannot see. Kubernetes creates no object with a mark.
pub fn can_hide_mark(put: &Pair) -> bool {
    put.version > 1 && put.value.starts_with(ENCRYPTED_PREFIX)
}

/// Recognizes the marks in a recorded history, which it reads in order.
#[derive(Default)]
pub struct RecordedMarks {
    roots: Vec<Key>,
    /// The first revision of the range to undo.
    from: i64,
    terminating: BTreeSet<Scope>,
    /// The revision of each key's last put, if that put can be the hidden start of a deletion.
    suspects: BTreeMap<Vec<u8>, i64>,
    /// The puts that may hide a mark, with the revision of the deletion that suggests it, or 0.
    doubtful: BTreeMap<(Vec<u8>, i64), i64>,
    last_deletion: i64,
    /// The revisions that deleted several keys. Kubernetes deletes one key at a time.
    bulk_deletions: BTreeSet<i64>,
}

impl RecordedMarks {
    pub fn new(roots: Vec<Key>, from: u64) -> Self {
        Self { roots, from: from.cast_signed(), ..Self::default() }
    }

    /// Takes the next change, and returns whether it is a marked put. A deletion has version 0. Of the keys that are
    /// not selected, only namespaces and CRDs are read.
    pub fn observe(&mut self, change: &Pair, is_selected: bool) -> bool {
        let (key, revision) = (&change.key, change.mod_revision);
        if change.version == 0 && mem::replace(&mut self.last_deletion, revision) == revision {
            self.bulk_deletions.insert(revision);
        }
        let Some(root) = root_of(&self.roots, key) else { return false };
        let own_scope = Scope::of_key(root, key);
        if !is_selected && own_scope.is_none() {
            return false;
        }

        let suspect = self.suspects.remove(key);
        let is_scope_terminating = Scope::around(root, key).iter().any(|scope| self.terminating.contains(scope));
        if change.version == 0 {
            if let Some(put) = suspect.filter(|_| !is_scope_terminating) {
                self.doubtful.insert((key.clone(), put), revision);
            }
            return false;
        }

        if can_hide_mark(change) {
            if is_scope_terminating {
                self.doubtful.insert((key.clone(), revision), 0);
            } else if revision >= self.from || own_scope.is_some() {
                // Most objects are deleted without a mark, but no namespace or CRD is.
                self.suspects.insert(key.clone(), revision);
            }
            return is_scope_terminating;
        }

        let is_marked = Metadata::is_marked(&change.value);
        if let Some(scope) = own_scope {
            match is_marked {
                true => self.terminating.insert(scope),
                false => self.terminating.remove(&scope),
            };
        }
        is_marked
    }

    /// Whether the history suggests that the put of `key` at `revision` hides a mark.
    pub fn may_hide_mark(&self, key: &[u8], revision: i64) -> bool {
        self.doubtful.get(&(key.to_vec(), revision)).is_some_and(|deletion| !self.bulk_deletions.contains(deletion))
    }
}

/// Replaces the marked pairs of one revision with earlier versions from etcd's history.
pub(crate) struct ClusterMarks {
    client: MemberClient,
    roots: Vec<Key>,
    revision: i64,
    deadline: Duration,
    /// The revision from which each scope was terminating: `i64::MAX` if it was not, and 0 if that revision is unknown.
    starts: BTreeMap<Scope, i64>,
    /// The keys whose result may hide a mark.
    pub doubtful: BTreeSet<Vec<u8>>,
}

impl ClusterMarks {
    pub fn new(client: MemberClient, roots: Vec<Key>, revision: u64, deadline: Duration) -> Self {
        let revision = revision.cast_signed();
        Self { client, roots, revision, deadline, starts: BTreeMap::new(), doubtful: BTreeSet::new() }
    }

    /// Returns a marked version only if etcd has no earlier one.
    pub async fn before_deletion(&mut self, pair: Pair) -> Result<Pair, EtcdError> {
        let Some(root) = root_of(&self.roots, &pair.key) else { return Ok(pair) };
        let scopes = if can_hide_mark(&pair) { Scope::around(root, &pair.key) } else { Vec::new() };
        let mut hidden_from = i64::MAX;
        for scope in scopes {
            hidden_from = hidden_from.min(self.start_of_deletion(scope).await?);
        }

        let (pair, start) = self.step_back(pair, hidden_from).await?;
        if start == 0 && can_hide_mark(&pair) {
            self.doubtful.insert(pair.key.clone());
        }
        Ok(pair)
    }

    async fn start_of_deletion(&mut self, scope: Scope) -> Result<i64, EtcdError> {
        if let Some(start) = self.starts.get(&scope) {
            return Ok(*start);
        }
        let start = match self.read(scope.key().0, self.revision).await? {
            Some(pair) => self.step_back(pair, i64::MAX).await?.1,
            None => i64::MAX,
        };
        self.starts.insert(scope, start);
        Ok(start)
    }

    /// Skips the marked versions. Also returns the revision of the first mark, as in [`Self::starts`].
    async fn step_back(&self, mut pair: Pair, hidden_from: i64) -> Result<(Pair, i64), EtcdError> {
        let mut start = i64::MAX;
        for _ in 0..MAX_MARKED_VERSIONS {
            let is_marked =
                Metadata::is_marked(&pair.value) || (can_hide_mark(&pair) && pair.mod_revision >= hidden_from);
            if !is_marked {
                return Ok((pair, start));
            }
            start = pair.mod_revision;
            let Some(earlier) = self.read(pair.key.clone(), start - 1).await? else { break };
            pair = earlier;
        }
        Ok((pair, 0))
    }

    async fn read(&self, key: Vec<u8>, revision: i64) -> Result<Option<Pair>, EtcdError> {
        match self.client.range(&Range { revision, ..Range::single(key) }, self.deadline).await {
            Err(error) if error.is_compacted() => Ok(None),
            reply => Ok(reply?.pairs.into_iter().next()),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub const ACTIVE: &str = r#"{"apiVersion":"v1","metadata":{}}"#;
    pub const MARKED: &str = r#"{"apiVersion":"v1","metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}}"#;
    pub const ENCRYPTED: &str = "k8s:enc:aescbc:v1:key1:x";
    const NAMESPACE: &str = "/k8s/namespaces/shop";
    const SECRET: &str = "/k8s/secrets/shop/db";

    /// Takes changes as revision, key, version and value. The range starts at revision 10, and omits the namespace.
    /// Returns the revisions of the marks, and those of the puts that may hide one.
    fn observe(changes: &[(i64, &str, i64, &str)]) -> (Vec<i64>, Vec<i64>) {
        let (mut marks, mut marked) = (RecordedMarks::new(vec![Key::raw("/k8s/")], 10), Vec::new());
        for &(mod_revision, key, version, value) in changes {
            let change = Pair { key: key.into(), value: value.into(), mod_revision, version, ..Pair::default() };
            marked.extend(marks.observe(&change, key != NAMESPACE).then_some(mod_revision));
        }
        let doubtful = changes.iter().filter(|(revision, key, ..)| marks.may_hide_mark(key.as_bytes(), *revision));
        (marked, doubtful.map(|change| change.0).collect())
    }

    #[test]
    fn mark_counts_only_under_a_kubernetes_prefix() {
        let changes = [(2, "/k8s/pods/shop/a", 1, ACTIVE), (3, "/k8s/pods/shop/a", 2, MARKED), (4, "/a", 2, MARKED)];
        assert_eq!(observe(&changes), (vec![3], vec![]));
    }

    #[test]
    fn encrypted_put_is_a_mark_while_its_namespace_terminates() {
        let changes = [
            (11, SECRET, 2, ENCRYPTED),
            (12, NAMESPACE, 2, MARKED),
            (13, SECRET, 3, ENCRYPTED),
            (14, "/k8s/secrets/other/db", 2, ENCRYPTED),
            (15, NAMESPACE, 3, ACTIVE),
            (16, SECRET, 4, ENCRYPTED),
        ];
        assert_eq!(observe(&changes), (vec![12, 13], vec![13]));
    }

    #[test]
    fn encrypted_update_in_the_range_is_doubtful_if_the_object_was_then_deleted_on_its_own() {
        let (update, deletion) = ((11, SECRET, 2, ENCRYPTED), (20, SECRET, 0, ""));
        assert_eq!(observe(&[update, deletion]).1, [11]);

        for sure in [
            vec![(9, SECRET, 2, ENCRYPTED), deletion],
            vec![(11, SECRET, 1, ENCRYPTED), deletion],
            vec![update, (12, NAMESPACE, 2, MARKED), deletion],
            vec![update, deletion, (20, "/other", 0, "")],
        ] {
            assert!(observe(&sure).1.is_empty(), "{sure:?}");
        }
        assert_eq!(observe(&[(9, NAMESPACE, 2, ENCRYPTED), (20, NAMESPACE, 0, "")]).1, [9]);
    }
}
