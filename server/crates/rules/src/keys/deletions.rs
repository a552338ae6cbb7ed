//! Derives the deletions of Kubernetes namespaces and CRDs from the changes of their own objects.
//!
//! A deletion begins with the put that sets the deletion mark. Kubernetes then deletes the contents, and the key last.

#[cfg(test)]
mod tests;

use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{DeletedScope, Scope, ScopeKind};
use quorate_domain::time::DAY_MILLIS;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

const RETENTION_MILLIS: u64 = 7 * DAY_MILLIS.unsigned_abs();
/// The limit for each folder.
const MAX_DELETIONS: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Absent,
    Set(Timestamp),
    /// The value is encrypted.
    Hidden,
}

/// One stored version of a Namespace or CRD.
#[derive(Clone, Debug)]
pub struct ObjectVersion {
    pub name: String,
    pub create_revision: u64,
    pub mod_revision: u64,
    /// The UID, or a digest of an encrypted value. A restore brings back the same one.
    pub identity: String,
    pub mark: Mark,
}

/// The objects in the folder of Namespaces or of CRDs at one revision, and the deletions up to that revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderRecord {
    pub prefix: Key,
    pub kind: ScopeKind,
    /// etcd's cluster ID.
    pub etcd_cluster: u64,
    /// 0 before the first listing.
    pub revision: u64,
    objects: BTreeMap<String, Object>,
    /// Oldest first.
    deletions: Vec<Deletion>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Object {
    create_revision: u64,
    mod_revision: u64,
    identity: String,
    state: ObjectState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ObjectState {
    Unmarked,
    Marked(Timestamp),
    /// Each write of an encrypted value, from this revision on, can have set the mark.
    HiddenFrom(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Deletion {
    name: String,
    identity: String,
    create_revision: u64,
    from_revision: u64,
    exact: bool,
    mark: Option<Timestamp>,
    noticed_at: Timestamp,
    state: DeletionState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum DeletionState {
    Terminating,
    Finished,
    /// The deletion is kept, because the restore can be repeated or rolled back.
    Restored,
}

/// When a change happened: at `revision` if `exact`, and otherwise not before it.
#[derive(Clone, Copy)]
struct Change {
    revision: u64,
    exact: bool,
    now: Timestamp,
}

impl FolderRecord {
    pub fn new(prefix: Key, kind: ScopeKind, etcd_cluster: u64) -> Self {
        Self { prefix, kind, etcd_cluster, revision: 0, objects: BTreeMap::new(), deletions: Vec::new() }
    }

    pub fn folder(&self) -> Key {
        self.kind.folder(&self.prefix)
    }

    /// Applies a put that a watch has delivered.
    pub fn put(&mut self, version: ObjectVersion, now: Timestamp) {
        let change = Change { revision: version.mod_revision, exact: true, now };
        self.update(version, change);
    }

    /// Applies a delete that a watch has delivered.
    pub fn delete(&mut self, name: &str, revision: u64, now: Timestamp) {
        self.remove(name, Change { revision, exact: true, now });
    }

    /// Whether the listing of the same or a later `revision` is from the recorded history. It needs no values.
    pub fn has_history_of(&self, listing: &[ObjectVersion], revision: u64) -> bool {
        let is_known = |version: &ObjectVersion| {
            self.objects.get(&version.name).is_some_and(|object| {
                object.create_revision == version.create_revision
                    && (version.mod_revision > self.revision || object.mod_revision == version.mod_revision)
            })
        };
        listing.iter().filter(|version| version.create_revision <= self.revision).all(is_known)
            && (revision > self.revision || listing.len() == self.objects.len())
    }

    /// Advances to the listing of `revision`, without the events in between.
    pub fn skip_to(&mut self, listing: Vec<ObjectVersion>, revision: u64, now: Timestamp) {
        let change = Change { revision: self.revision + 1, exact: false, now };
        let mut missing: BTreeSet<String> = self.objects.keys().cloned().collect();
        for version in listing {
            missing.remove(&version.name);
            self.update(version, change);
        }
        for name in missing {
            self.remove(&name, change);
        }
        self.revision = revision;
    }

    /// Forgets old deletions. Above the limit, short-lived objects go first, so that CI jobs displace no accident.
    pub fn expire(&mut self, now: Timestamp) {
        self.deletions.retain(|deletion| now.since(deletion.noticed_at) < RETENTION_MILLIS);
        while self.deletions.len() > MAX_DELETIONS {
            let older = self.deletions[..self.deletions.len() - MAX_DELETIONS / 2].iter().enumerate();
            let shortest =
                older.min_by_key(|(_, deletion)| deletion.from_revision.saturating_sub(deletion.create_revision));
            let index = shortest.map_or(0, |(index, _)| index);
            self.deletions.remove(index);
        }
    }

    pub fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Whether the records differ in more than their revision.
    pub fn differs_from(&self, other: &Self) -> bool {
        (self.etcd_cluster, &self.objects, &self.deletions) != (other.etcd_cluster, &other.objects, &other.deletions)
    }

    /// The latest deletion of `scope`, even if the object has been restored since.
    pub fn last_deletion(&self, scope: &Scope) -> Option<DeletedScope> {
        let deletion = self.deletions.iter().rfind(|deletion| deletion.name == scope.name)?;
        Some(self.describe(deletion)).filter(|deleted| deleted.scope == *scope)
    }

    fn describe(&self, deletion: &Deletion) -> DeletedScope {
        DeletedScope {
            scope: Scope { prefix: self.prefix.clone(), kind: self.kind, name: deletion.name.clone() },
            at: deletion.mark.filter(|_| deletion.exact).unwrap_or(deletion.noticed_at),
            from_revision: JsonU64(deletion.from_revision),
            exact: deletion.exact,
            terminating: deletion.state == DeletionState::Terminating,
        }
    }

    fn update(&mut self, version: ObjectVersion, change: Change) {
        let ObjectVersion { name, create_revision, mod_revision, mut identity, mark } = version;
        match self.objects.get(&name) {
            Some(known) if known.mod_revision >= mod_revision => return,
            Some(known) if known.create_revision != create_revision => self.remove(&name, change),
            _ => {}
        }

        let previous = self.objects.remove(&name);
        let state = match (mark, previous) {
            (Mark::Set(at), previous) => {
                if previous.as_ref().is_none_or(|previous| previous.state != ObjectState::Marked(at)) {
                    self.add_mark(&name, &identity, previous, at, change);
                }
                ObjectState::Marked(at)
            }
            (Mark::Hidden, Some(previous)) => {
                identity = previous.identity;
                match previous.state {
                    ObjectState::Unmarked => ObjectState::HiddenFrom(change.revision),
                    state => state,
                }
            }
            // Kubernetes creates no object with a mark, so only the first version is certain to have none.
            (Mark::Hidden, None) if mod_revision > create_revision => ObjectState::HiddenFrom(create_revision + 1),
            (Mark::Hidden | Mark::Absent, _) => {
                if let Some(deletion) = self.deletions.iter_mut().find(|deletion| deletion.is_of(&name, &identity)) {
                    deletion.state = DeletionState::Restored;
                }
                ObjectState::Unmarked
            }
        };
        self.objects.insert(name, Object { create_revision, mod_revision, identity, state });
    }

    fn add_mark(&mut self, name: &str, identity: &str, previous: Option<Object>, at: Timestamp, change: Change) {
        // A rollback has put back the mark of a known deletion.
        let is_same = |deletion: &mut Deletion| deletion.is_of(name, identity) && deletion.mark == Some(at);
        if let Some(deletion) = self.take_deletion(is_same) {
            self.deletions.push(Deletion { state: DeletionState::Terminating, ..deletion });
        } else if let Some(previous) = previous {
            // Without an earlier version, no revision is known to be older than the mark.
            self.begin(name, Object { identity: identity.to_owned(), ..previous }, Some(at), change);
        }
    }

    fn remove(&mut self, name: &str, change: Change) {
        let Some(object) = self.objects.remove(name) else { return };
        let is_same = |deletion: &Deletion| deletion.is_of(name, &object.identity);
        if matches!(object.state, ObjectState::Marked(_)) {
            if let Some(deletion) = self.deletions.iter_mut().find(|deletion| is_same(deletion)) {
                deletion.state = DeletionState::Finished;
            }
        } else if change.exact
            && object.state == ObjectState::Unmarked
            && let Some(deletion) = self.take_deletion(|deletion| is_same(deletion))
        {
            // Kubernetes would have set a mark. A rollback does not, and it can have deleted the contents already.
            self.deletions.push(Deletion { exact: false, state: DeletionState::Finished, ..deletion });
        } else {
            self.begin(name, object, None, change);
        }
    }

    /// Records that `change` has given `object` its `mark`, or has deleted its key.
    fn begin(&mut self, name: &str, object: Object, mark: Option<Timestamp>, change: Change) {
        // The backups from before an earlier deletion have the restored object too.
        let earlier = self.take_deletion(|deletion| deletion.is_of(name, &object.identity));
        self.deletions.push(Deletion {
            name: name.to_owned(),
            create_revision: earlier.map_or(object.create_revision, |earlier| earlier.create_revision),
            from_revision: match object.state {
                ObjectState::HiddenFrom(revision) => revision,
                ObjectState::Unmarked | ObjectState::Marked(_) => change.revision,
            },
            exact: change.exact && object.state == ObjectState::Unmarked,
            identity: object.identity,
            mark,
            noticed_at: change.now,
            state: if mark.is_some() { DeletionState::Terminating } else { DeletionState::Finished },
        });
    }

    fn take_deletion(&mut self, is_wanted: impl FnMut(&mut Deletion) -> bool) -> Option<Deletion> {
        self.deletions.extract_if(.., is_wanted).next()
    }
}

impl Deletion {
    fn is_of(&self, name: &str, identity: &str) -> bool {
        self.name == name && self.identity == identity
    }
}

/// The deletions whose object is in one of the `readable` revisions and has not been restored, newest first.
pub fn restorable(records: &[FolderRecord], readable: &[RangeInclusive<u64>]) -> Vec<DeletedScope> {
    let mut list = Vec::new();
    for record in records {
        let mut names = BTreeSet::new();
        for deletion in record.deletions.iter().rev() {
            // A request selects an earlier deletion of the same name only by its exact revision.
            let is_selectable = names.insert(&deletion.name) || deletion.exact;
            let has_object = |revisions: &RangeInclusive<u64>| {
                *revisions.start() < deletion.from_revision && *revisions.end() >= deletion.create_revision
            };
            if is_selectable && deletion.state != DeletionState::Restored && readable.iter().any(has_object) {
                list.push(record.describe(deletion));
            }
        }
    }
    list.sort_by_key(|deleted| Reverse((deleted.at, deleted.from_revision.0)));
    list
}
