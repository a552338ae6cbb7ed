//! A map for millions of keys. It uses only three allocations, which
//! return to the operating system when the map is dropped.

use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::ops::Range;

pub(crate) fn short_hash(bytes: &[u8]) -> [u8; 16] {
    let mut hash = [0; 16];
    hash.copy_from_slice(&Sha256::digest(bytes)[..16]);
    hash
}

#[derive(Default)]
pub(crate) struct KeyTable<T> {
    /// All keys, concatenated.
    keys: Vec<u8>,
    entries: Vec<(Range<usize>, T)>,
    indexes: HashMap<[u8; 16], usize>,
}

impl<T: Default> KeyTable<T> {
    pub fn get_or_default(&mut self, key: &[u8]) -> &mut T {
        let index = *self.indexes.entry(short_hash(key)).or_insert(self.entries.len());
        if index == self.entries.len() {
            self.entries.push((self.keys.len()..self.keys.len() + key.len(), T::default()));
            self.keys.extend_from_slice(key);
        }
        &mut self.entries[index].1
    }

    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        Some(&mut self.entries[*self.indexes.get(&short_hash(key))?].1)
    }

    pub fn values(&self) -> impl ExactSizeIterator<Item = &T> {
        self.entries.iter().map(|(_, value)| value)
    }

    /// Returns the entries in the order of `rank`, and of their keys within one rank.
    pub fn into_sorted<R: Ord>(self, rank: impl Fn(&T) -> R) -> impl Iterator<Item = (Vec<u8>, T)> {
        let Self { keys, mut entries, .. } = self;
        let order = |(key, value): &(Range<usize>, T)| (rank(value), &keys[key.clone()]);
        entries.sort_unstable_by(|left, right| order(left).cmp(&order(right)));
        entries.into_iter().map(move |(key, value)| (keys[key].to_vec(), value))
    }
}
