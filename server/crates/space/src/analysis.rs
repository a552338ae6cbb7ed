//! The result of a pass: the totals, and the largest parts. It is stored with each snapshot.

use crate::tally::{Tally, parent_of};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::ObjectPath;
use quorate_domain::keys::space::{DatabaseSpace, SpaceUsage};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(crate) const LISTED_KEYS: usize = 50;
pub(crate) const MAX_NAMESPACES: usize = 200;
/// The number of folders and of keys that are kept: in all, and in one folder.
const MAX_PARTS: [usize; 2] = [1000, 500];
const MAX_PARTS_IN_FOLDER: [usize; 2] = [200, 25];

/// Its names are as secret as key names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Analysis {
    pub database: DatabaseSpace,
    /// Sorted by path. The parent of each part is listed too.
    pub(crate) parts: Vec<Part>,
    pub(crate) largest_keys: Vec<Part>,
    pub(crate) most_history: Vec<Part>,
    /// The `--etcd-prefix` of each Kubernetes cluster.
    pub(crate) roots: Vec<Key>,
    /// Largest first.
    pub(crate) namespaces: Vec<(String, SpaceUsage)>,
}

/// A folder or a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) path: Key,
    pub(crate) is_key: bool,
    pub(crate) usage: SpaceUsage,
}

impl Analysis {
    /// Keeps the largest parts of `tally`. `largest` has the largest keys, with their current bytes.
    pub(crate) fn select(tally: &Tally, largest: impl Iterator<Item = (Key, u64)>, roots: Vec<Key>) -> Self {
        let (nodes, totals) = (&tally.nodes, tally.totals());
        let part = |i: usize| Part { path: Key(tally.name(i).to_vec()), is_key: nodes[i].is_key, usage: totals[i] };
        let mut analysis = Self { roots, ..Self::default() };

        // The sort is stable, so a folder stays before its parts.
        let mut order = Vec::from_iter(1..nodes.len());
        order.sort_by_key(|i| Reverse(totals[*i].bytes()));
        let (mut kept, mut kept_in) = ([0; 2], BTreeMap::from([(0, [0; 2])]));
        for &i in &order {
            let class = usize::from(nodes[i].is_key);
            let Some(siblings) = kept_in.get_mut(&nodes[i].parent) else { continue };
            if kept[class] < MAX_PARTS[class] && siblings[class] < MAX_PARTS_IN_FOLDER[class] {
                (kept[class], siblings[class]) = (kept[class] + 1, siblings[class] + 1);
                kept_in.insert(i, [0; 2]);
                analysis.parts.push(part(i));
            }
        }
        analysis.parts.sort_by(|a, b| (&a.path, a.is_key).cmp(&(&b.path, b.is_key)));

        order.retain(|i| nodes[*i].is_key && totals[*i].history_bytes.0 > 0);
        order.sort_by_key(|i| Reverse(totals[*i].history_bytes));
        analysis.most_history = order.into_iter().take(LISTED_KEYS).map(part).collect();
        analysis.largest_keys = Vec::from_iter(largest.map(|(path, bytes)| {
            let mut usage = tally.key_usage(path.as_bytes()).unwrap_or_default();
            usage.revisions.0 += u64::from(usage.keys.0 == 0);
            (usage.current_bytes, usage.keys) = (JsonU64(bytes), JsonU64(1));
            Part { path, is_key: true, usage }
        }));

        let folders = || (0..nodes.len()).filter(|i| !nodes[*i].is_key).map(|i| (tally.name(i), totals[i]));
        analysis.namespaces = analysis.sum_by_namespace(folders());
        // A namespace can lose bytes in each resource.
        let resources = folders().filter(|(folder, _)| analysis.resource(folder).is_some()).count() as u64;
        analysis.database.error_bytes = JsonU64(tally.threshold.max(tally.folder_threshold * resources));
        analysis.database.usage = totals[0];
        analysis.database.is_kubernetes = !analysis.roots.is_empty();
        analysis
    }

    fn sum_by_namespace<'a>(&self, folders: impl Iterator<Item = (&'a [u8], SpaceUsage)>) -> Vec<(String, SpaceUsage)> {
        let mut sums = BTreeMap::<String, SpaceUsage>::new();
        for (folder, usage) in folders {
            if let Some(namespace) = self.namespace(folder) {
                *sums.entry(namespace).or_default() += usage;
            }
        }
        let mut sums = Vec::from_iter(sums);
        sums.sort_by_key(|(_, usage)| Reverse(usage.bytes()));
        sums.truncate(MAX_NAMESPACES);
        sums
    }

    /// The roots are sorted, so the last match is the innermost.
    fn root_of(&self, path: &[u8]) -> Option<&Key> {
        self.roots.iter().rfind(|root| root.is_prefix_of(path))
    }

    pub(crate) fn object<'a>(&self, path: &'a [u8]) -> Option<ObjectPath<'a>> {
        ObjectPath::parse(self.root_of(path)?.as_bytes(), path)
    }

    /// The name of the resource that has `path`. It says which Kubernetes cluster that is, if there are several.
    pub(crate) fn resource_of(&self, path: &[u8]) -> Option<String> {
        let name = Key::raw(&self.object(path)?.resource_name());
        let root = self.root_of(path)?;
        Some(if self.roots.len() > 1 { format!("{name} in {root}") } else { name.to_string() })
    }

    /// The name of the resource whose folder is `folder`.
    pub(crate) fn resource(&self, folder: &[u8]) -> Option<String> {
        self.object(folder).filter(|object| object.resource_prefix == folder).and_then(|_| self.resource_of(folder))
    }

    /// The name of the namespace whose folder, in one resource, is `folder`.
    pub(crate) fn namespace(&self, folder: &[u8]) -> Option<String> {
        let object = self.object(folder).filter(|object| !object.namespace.is_empty() && object.name.is_empty())?;
        Some(Key::raw(object.namespace).to_string())
    }

    pub(crate) fn folders(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| !part.is_key)
    }

    pub(crate) fn find(&self, path: &[u8], is_key: bool) -> Option<SpaceUsage> {
        if path.is_empty() {
            return Some(self.database.usage);
        }
        let index = self.parts.binary_search_by(|part| (part.path.as_bytes(), part.is_key).cmp(&(path, is_key)));
        index.ok().map(|index| self.parts[index].usage)
    }

    pub(crate) fn children<'a>(&'a self, folder: &'a [u8]) -> impl Iterator<Item = &'a Part> {
        let start = self.parts.partition_point(|part| part.path.as_bytes() < folder);
        let inside = self.parts[start..].iter().take_while(move |part| part.path.0.starts_with(folder));
        inside.filter(move |part| parent_of(part.path.as_bytes(), part.is_key) == folder)
    }

    /// Keeps only what lies under `prefixes`, and the folders that lead there. The database's totals stay.
    #[must_use]
    pub fn limited_to(mut self, prefixes: &[Key]) -> Self {
        if prefixes.iter().any(Key::is_empty) {
            return self;
        }
        let is_visible = |part: &Part| prefixes.iter().any(|prefix| prefix.is_prefix_of(part.path.as_bytes()));
        self.largest_keys.retain(is_visible);
        self.most_history.retain(is_visible);

        // A folder on the way shows only the sum of its visible parts. In reverse order, those come first.
        let mut sums = BTreeMap::<Vec<u8>, SpaceUsage>::new();
        self.parts.reverse();
        self.parts.retain_mut(|part| {
            if !is_visible(part) {
                let Some(sum) = sums.get(&part.path.0).filter(|_| !part.is_key) else { return false };
                part.usage = *sum;
            }
            *sums.entry(parent_of(part.path.as_bytes(), part.is_key).to_vec()).or_default() += part.usage;
            true
        });
        self.parts.reverse();

        self.roots.retain(|root| sums.contains_key(&root.0));
        self.namespaces = self.sum_by_namespace(self.folders().map(|part| (part.path.as_bytes(), part.usage)));
        self.database.is_kubernetes = !self.roots.is_empty();
        self
    }
}
