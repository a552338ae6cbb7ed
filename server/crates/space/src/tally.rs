//! Counts rows by key and by folder, in any order and in bounded memory.
//!
//! This is Manku and Motwani's lossy counting on a tree. When the tally is full, its smaller half merges into the
//! parents. A part that returns afterwards lacks at most the threshold of that merge, and its parent lacks nothing.

use quorate_domain::keys::all_folders_of;
use quorate_domain::keys::space::SpaceUsage;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::ops::Range;

pub(crate) const MAX_NODES: usize = 200_000;
/// A longer key counts under its first bytes.
pub(crate) const MAX_NAME_BYTES: usize = 1024;
const MAX_LEVELS: usize = 8;
/// The bound for all names, as an average for each node.
const NAME_BYTES_PER_NODE: usize = 160;

/// The deepest folder that has the key or the folder `path`. The root is empty.
pub(crate) fn parent_of(path: &[u8], is_key: bool) -> &[u8] {
    let folders = all_folders_of(path).take(MAX_LEVELS);
    folders.filter(|folder| is_key || folder.len() < path.len()).last().unwrap_or_default()
}

pub(crate) struct Node {
    name: Range<usize>,
    hash: u64,
    /// Always an earlier node, except for the root.
    pub(crate) parent: usize,
    pub(crate) is_key: bool,
    /// The rows that no child has.
    own: SpaceUsage,
    /// The most that the node can have lost before it was created.
    slack: u64,
}

pub(crate) struct Tally {
    max_nodes: usize,
    pub(crate) nodes: Vec<Node>,
    names: Vec<u8>,
    /// Two names of 200,000 practically never have the same 64-bit hash.
    indexes: HashMap<u64, usize, foldhash::fast::RandomState>,
    hasher: foldhash::quality::RandomState,
    /// The most that any part has lost, and the most that a folder has.
    pub(crate) threshold: u64,
    pub(crate) folder_threshold: u64,
}

impl Tally {
    pub(crate) fn new(max_nodes: usize) -> Self {
        let root = Node { name: 0..0, hash: 0, parent: 0, is_key: false, own: SpaceUsage::default(), slack: 0 };
        let (names, indexes, hasher) = Default::default();
        Self { max_nodes, nodes: vec![root], names, indexes, hasher, threshold: 0, folder_threshold: 0 }
    }

    /// `is_only_row` says that the key has had no row so far, and probably has no other.
    pub(crate) fn add(&mut self, key: &[u8], usage: SpaceUsage, is_only_row: bool) {
        if self.nodes.len() >= self.max_nodes || self.names.len() >= self.max_nodes * NAME_BYTES_PER_NODE {
            self.merge_smaller_half();
        }
        // The next merge would remove such a key again.
        let is_small = is_only_row && usage.bytes() <= self.threshold;
        let index = if is_small { self.node(parent_of(key, true), false) } else { self.node(key, true) };
        self.nodes[index].own += usage;
    }

    fn hash(&self, path: &[u8], is_key: bool) -> u64 {
        self.hasher.hash_one((path, is_key))
    }

    fn node(&mut self, path: &[u8], is_key: bool) -> usize {
        if path.is_empty() {
            return 0;
        }
        let hash = self.hash(path, is_key);
        if let Some(index) = self.indexes.get(&hash) {
            return *index;
        }

        let parent = self.node(parent_of(path, is_key), false);
        let name = self.names.len()..self.names.len() + path.len();
        self.names.extend_from_slice(path);
        self.indexes.insert(hash, self.nodes.len());
        self.nodes.push(Node { name, hash, parent, is_key, own: SpaceUsage::default(), slack: self.threshold });
        self.nodes.len() - 1
    }

    pub(crate) fn name(&self, index: usize) -> &[u8] {
        &self.names[self.nodes[index].name.clone()]
    }

    pub(crate) fn key_usage(&self, key: &[u8]) -> Option<SpaceUsage> {
        self.indexes.get(&self.hash(key, true)).map(|index| self.nodes[*index].own)
    }

    /// The usage of each node with all its children.
    pub(crate) fn totals(&self) -> Vec<SpaceUsage> {
        let mut totals = Vec::from_iter(self.nodes.iter().map(|node| node.own));
        for (index, node) in self.nodes.iter().enumerate().skip(1).rev() {
            let total = totals[index];
            totals[node.parent] += total;
        }
        totals
    }

    fn merge_smaller_half(&mut self) {
        let bounds = Vec::from_iter(self.totals().iter().zip(&self.nodes).map(|(sum, node)| sum.bytes() + node.slack));
        self.threshold = self.threshold.max(*bounds.clone().select_nth_unstable(bounds.len() / 2).1);

        // For each old node, the new index of the node that has its rows, and whether that is the node itself.
        let mut moved = vec![(0, true)];
        let (mut kept, mut name_bytes) = (1, 0);
        self.indexes.clear();
        for (index, bound) in bounds.into_iter().enumerate().skip(1) {
            let Node { ref name, hash, parent, is_key, own, .. } = self.nodes[index];
            let (parent, has_parent) = moved[parent];
            if has_parent && bound > self.threshold {
                let (old, new) = (name.clone(), name_bytes..name_bytes + name.len());
                self.names.copy_within(old, new.start);
                name_bytes = new.end;
                self.nodes[kept] = Node { name: new, parent, ..self.nodes[index] };
                self.indexes.insert(hash, kept);
                moved.push((kept, true));
                kept += 1;
            } else {
                self.nodes[parent].own += own;
                moved.push((parent, false));
                if !is_key {
                    self.folder_threshold = self.threshold;
                }
            }
        }
        self.nodes.truncate(kept);
        self.names.truncate(name_bytes);
    }
}
