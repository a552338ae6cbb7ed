//! Lists one level of an analysis by resource, namespace, folder or key, and finds the part that dominates.

use crate::analysis::{Analysis, Part};
use crate::tally::parent_of;
use quorate_domain::keys::space::{
    SpaceGrouping as By, SpaceLevel, SpacePart, SpaceQuery, SpaceRow, SpaceTable, SpaceUsage,
};
use quorate_domain::keys::{Key, all_folders_of};
use std::cmp::Reverse;

#[derive(Clone, Copy)]
pub enum Measure<'a> {
    Current,
    History,
    /// The growth since an older analysis.
    Growth(&'a Analysis),
}

/// The narrowest folder or key that has most of what the largest resource or folder has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Culprit {
    pub prefix: Key,
    pub is_key: bool,
    pub resource: Option<String>,
    pub namespace: Option<String>,
    pub bytes: u64,
    /// The table in which it has a row.
    pub query: SpaceQuery,
}

impl Analysis {
    pub fn table(&self, query: &SpaceQuery, older: Option<&Self>) -> SpaceTable {
        let by = query.by.unwrap_or(By::Resource);
        // An etcd that has only the events does not show its `--etcd-prefix`.
        let has_resources = self.folders().any(|part| self.resource(part.path.as_bytes()).is_some());
        let by = if by.needs_kubernetes() && !has_resources { By::Folder } else { by };
        let query = SpaceQuery { by: Some(by), ..query.clone() };

        let mut rows = self.rows(&query, older);
        for row in &mut rows {
            let largest = row.open.as_ref().and_then(|open| self.rows(open, None).into_iter().next());
            let dominates =
                |part: &SpaceRow| part.part != SpacePart::Other && part.usage.bytes() > row.usage.bytes() / 2;
            row.mostly = largest.filter(dominates).map(|part| part.name);
        }
        SpaceTable { by, levels: self.levels(&query), rows }
    }

    fn rows(&self, query: &SpaceQuery, older: Option<&Self>) -> Vec<SpaceRow> {
        let (folder, namespace) = (query.prefix.as_bytes(), query.namespace.as_str());
        let row = |part: &Part, (kind, name): (SpacePart, String)| SpaceRow {
            part: kind,
            name,
            prefix: part.path.clone(),
            usage: part.usage,
            growth_bytes: older.and_then(|older| older.growth_of(part)),
            mostly: None,
            open: (!part.is_key).then(|| SpaceQuery { prefix: part.path.clone(), ..query.clone() }),
        };
        let whole_keys = |keys: &[Part]| keys.iter().map(|key| row(key, (SpacePart::Key, key.path.label()))).collect();
        let named = |part: &Part| row(part, self.name(part.path.as_bytes(), part.is_key, query));

        let (mut rows, total): (Vec<SpaceRow>, _) = match query.by {
            Some(By::LargestKeys) => return whole_keys(&self.largest_keys),
            Some(By::MostHistory) => return whole_keys(&self.most_history),
            Some(By::Resource) if folder.is_empty() => {
                let resources = self.folders().filter(|part| self.resource(part.path.as_bytes()).is_some());
                (resources.map(named).collect(), Some(self.database.usage))
            }
            Some(By::Namespace) if folder.is_empty() && namespace.is_empty() => {
                let rows = self.namespaces.iter().map(|(name, usage)| namespace_row(name, *usage, older));
                (rows.collect(), Some(self.database.usage))
            }
            Some(By::Namespace) if folder.is_empty() => {
                let is_inside = |part: &&Part| self.namespace(part.path.as_bytes()).is_some_and(|it| it == namespace);
                let total = self.namespaces.iter().find(|(name, _)| name == namespace).map(|(_, usage)| *usage);
                (self.folders().filter(is_inside).map(named).collect(), total)
            }
            _ => (self.children(folder).map(named).collect(), self.find(folder, false)),
        };

        rows.sort_by_key(|row| Reverse(row.usage.bytes()));
        let usage = rows.iter().fold(total.unwrap_or_default(), |rest, row| rest - row.usage);
        if usage.revisions.0 > 0 {
            let has_cluster_wide = query.by == Some(By::Namespace) && folder.is_empty() && namespace.is_empty();
            let name = if has_cluster_wide { "Cluster-wide and other" } else { "Other" }.to_owned();
            let (prefix, growth_bytes) = (query.prefix.clone(), None);
            rows.push(SpaceRow { part: SpacePart::Other, name, prefix, usage, growth_bytes, mostly: None, open: None });
        }
        rows
    }

    /// What a folder or a key is called on its level of a grouping.
    fn name(&self, path: &[u8], is_key: bool, query: &SpaceQuery) -> (SpacePart, String) {
        let meaning = match (query.by, self.namespace(path)) {
            _ if is_key => None,
            (Some(By::Resource), Some(namespace)) => Some((SpacePart::Namespace, namespace)),
            (Some(By::Resource), None) => self.resource(path).map(|name| (SpacePart::Resource, name)),
            (Some(By::Namespace), Some(_)) => self.resource_of(path).map(|name| (SpacePart::Resource, name)),
            _ => None,
        };
        meaning.unwrap_or_else(|| {
            // A key can be named like its folder.
            let name = Some(&path[parent_of(path, is_key).len()..]).filter(|name| !name.is_empty()).unwrap_or(path);
            (if is_key { SpacePart::Key } else { SpacePart::Folder }, Key(name.to_vec()).label())
        })
    }

    fn levels(&self, query: &SpaceQuery) -> Vec<SpaceLevel> {
        let level = |name, prefix: &[u8]| SpaceLevel {
            name,
            open: SpaceQuery { prefix: Key(prefix.to_vec()), ..query.clone() },
        };
        let folders = all_folders_of(query.prefix.as_bytes());
        let folders = folders.map(|folder| (self.name(folder, false, query), folder));
        let mut levels = Vec::new();
        match query.by {
            Some(By::LargestKeys | By::MostHistory) => return levels,
            Some(By::Namespace) if !query.namespace.is_empty() => levels.push(level(query.namespace.clone(), &[])),
            _ => {}
        }
        // The folders above a resource are no levels of the Kubernetes groupings.
        let shown = folders.skip_while(|((part, _), _)| query.by != Some(By::Folder) && *part == SpacePart::Folder);
        levels.extend(shown.map(|((_, name), folder)| level(name, folder)));
        levels
    }

    pub fn culprit(&self, measure: Measure<'_>) -> Option<Culprit> {
        let older = if let Measure::Growth(older) = measure { Some(older) } else { None };
        let largest = |query: &SpaceQuery| {
            let bytes = |row: &SpaceRow| match measure {
                Measure::Current => row.usage.current_bytes.0,
                Measure::History => row.usage.history_bytes.0,
                Measure::Growth(_) => row.growth_bytes.map_or(0, |growth| growth.max(0).cast_unsigned()),
            };
            let rows = self.rows(query, older).into_iter().rev().filter(|row| row.part != SpacePart::Other);
            // In the grouping by resource, only the keys of other applications are missing.
            let rows = rows.filter(|row| query.by == Some(By::Resource) || !self.leads_to_kubernetes(&row.prefix));
            rows.map(|row| (bytes(&row), row, query.clone())).filter(|found| found.0 > 0).max_by_key(|found| found.0)
        };

        let tops = [By::Folder, By::Resource].map(|by| largest(&SpaceQuery { by: Some(by), ..SpaceQuery::default() }));
        let (mut bytes, mut row, mut query) = tops.into_iter().flatten().max_by_key(|found| found.0)?;
        while let Some(inner) = row.open.as_ref().and_then(largest).filter(|inner| inner.0 > bytes / 2) {
            (bytes, row, query) = inner;
        }

        let object = self.object(row.prefix.as_bytes()).filter(|object| !object.namespace.is_empty());
        let namespace = object.map(|object| Key::raw(object.namespace).to_string());
        let resource = self.resource_of(row.prefix.as_bytes());
        Some(Culprit { prefix: row.prefix, is_key: row.part == SpacePart::Key, resource, namespace, bytes, query })
    }

    fn leads_to_kubernetes(&self, folder: &Key) -> bool {
        self.roots.iter().any(|root| folder.is_prefix_of(root.as_bytes()))
    }
}

fn namespace_row(name: &str, usage: SpaceUsage, older: Option<&Analysis>) -> SpaceRow {
    SpaceRow {
        part: SpacePart::Namespace,
        name: name.to_owned(),
        prefix: Key::default(),
        usage,
        growth_bytes: older.and_then(|older| older.growth_of_namespace(name, usage.bytes())),
        mostly: None,
        open: Some(SpaceQuery { by: Some(By::Namespace), prefix: Key::default(), namespace: name.to_owned() }),
    }
}
