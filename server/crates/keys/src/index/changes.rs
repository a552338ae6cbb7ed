//! Applies watch events to an index. Each affected block is decoded and encoded at most once per batch. An event never
//! replaces a newer revision of a key, and events before the index's revision are ignored as already applied.

use super::block::{Block, DecodedKeys, IndexedMeta};
use super::{KeyIndex, MAX_BLOCK_BYTES, MAX_BLOCK_KEYS, MIN_BLOCK_KEYS, TARGET_KEYS_PER_BLOCK, indexed_meta_of};
use quorate_domain::Timestamp;
use quorate_domain::keys::Key;
use quorate_etcd::WatchedEvent;

/// A watch event without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexChange {
    pub key: Vec<u8>,
    revision: u64,
    /// The key's new metadata, or `None` if it was deleted.
    meta: Option<IndexedMeta>,
}

impl IndexChange {
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.capacity() + super::ALLOCATION_OVERHEAD_BYTES
    }
}

impl From<&WatchedEvent> for IndexChange {
    fn from(event: &WatchedEvent) -> Self {
        let meta = indexed_meta_of(&event.pair, true);
        let new_meta = (!event.deleted).then_some(meta);
        Self { key: event.pair.key.clone(), revision: meta.mod_revision, meta: new_meta }
    }
}

impl KeyIndex {
    pub fn apply(&mut self, events: &[WatchedEvent], at: Timestamp) {
        self.apply_changes(events.iter().map(IndexChange::from).collect(), at);
    }

    /// Like [`Self::apply`], for changes without values. `changes` must be ordered by revision.
    pub(crate) fn apply_changes(&mut self, mut changes: Vec<IndexChange>, at: Timestamp) {
        let Some(last) = changes.last().map(|change| change.revision) else { return };
        changes.retain(|change| change.revision >= self.revision);
        // The sort is stable, so the changes to one key stay in order.
        changes.sort_by(|a, b| a.key.cmp(&b.key));
        self.rewrite_blocks(
            &changes,
            |change| &change.key,
            |old, change| match old {
                Some(old) if old.mod_revision >= change.revision => Some(old),
                _ => change.meta,
            },
        );
        self.revision = self.revision.max(last);
        self.times.record(last, at);
    }

    /// Stores value sizes, given as key, mod revision and size, sorted by key.
    pub(crate) fn set_sizes(&mut self, sizes: &[(Key, u64, u64)]) {
        self.rewrite_blocks(
            sizes,
            |(key, ..)| key.as_bytes(),
            |old, (_, mod_revision, size)| {
                let old = old?;
                Some(if old.mod_revision == *mod_revision { IndexedMeta { size: Some(*size), ..old } } else { old })
            },
        );
    }

    /// Applies `changes`, which are sorted by key, block by block.
    fn rewrite_blocks<C>(
        &mut self,
        changes: &[C],
        key: impl Fn(&C) -> &[u8],
        update: impl Fn(Option<IndexedMeta>, &C) -> Option<IndexedMeta>,
    ) {
        let (mut old, mut new) = (DecodedKeys::default(), DecodedKeys::default());
        let mut remaining = changes;
        while let Some(first) = remaining.first() {
            let block = self.block_for_key(key(first));
            let in_block = match self.blocks.get(block + 1) {
                Some(next) => remaining.partition_point(|change| key(change) < next.first()),
                None => remaining.len(),
            };
            let (in_block, others) = remaining.split_at(in_block);
            remaining = others;
            old.clear();
            new.clear();
            if let Some(block) = self.blocks.get(block) {
                block.decode(&mut old);
            }
            if merge_changes(&old, in_block, &key, &update, &mut new) {
                self.replace_block(block, &mut new);
            }
        }
    }

    fn replace_block(&mut self, block: usize, keys: &mut DecodedKeys) {
        let mut to = (block + 1).min(self.blocks.len());
        // Merge a small block with the next one, so that deletions do not leave many tiny blocks.
        if keys.len() < MIN_BLOCK_KEYS
            && let Some(next) = self.blocks.get(to)
        {
            next.decode(keys);
            to += 1;
        }
        let parts = keys.split_ranges(
            if keys.len() <= MAX_BLOCK_KEYS { MAX_BLOCK_KEYS } else { TARGET_KEYS_PER_BLOCK },
            MAX_BLOCK_BYTES,
        );
        let new: Vec<Block> = parts.into_iter().map(|part| Block::encode(keys, part)).collect();
        new.iter().for_each(|block| self.add_to_totals(block));
        let removed: Vec<Block> = self.blocks.splice(block..to, new).collect();
        removed.iter().for_each(|block| self.subtract_from_totals(block));
    }
}

/// Applies `changes` to `old` and writes the result to `new`. Returns whether anything changed.
fn merge_changes<C>(
    old: &DecodedKeys,
    changes: &[C],
    key: impl Fn(&C) -> &[u8],
    update: impl Fn(Option<IndexedMeta>, &C) -> Option<IndexedMeta>,
    new: &mut DecodedKeys,
) -> bool {
    let (mut index, mut changed) = (0, false);
    for key_changes in changes.chunk_by(|a, b| key(a) == key(b)) {
        let key = key(&key_changes[0]);
        while index < old.len() && old.key(index) < key {
            new.push(old.key(index), old.meta(index));
            index += 1;
        }
        let before = (index < old.len() && old.key(index) == key).then(|| old.meta(index));
        index += usize::from(before.is_some());
        let after = key_changes.iter().fold(before, &update);
        if let Some(meta) = after {
            new.push(key, meta);
        }
        changed |= before != after;
    }
    for index in index..old.len() {
        new.push(old.key(index), old.meta(index));
    }
    changed
}
