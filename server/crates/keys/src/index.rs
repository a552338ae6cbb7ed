//! An in-memory index of a cluster's keys, without values, stored as sorted front-coded blocks.
//!
//! Blocks are never empty, keys are strictly ascending, and `len` is the sum of the block sizes. Applying a change
//! twice has no effect, so a resumed watch may repeat its last revision. `maintainer` builds and updates the index.

mod block;
mod changes;
mod child;
mod cursor;
mod page;
mod search;
mod times;

pub(crate) use changes::IndexChange;
pub(crate) use child::{Child, child, key_after_entry};
pub(crate) use search::{IncrementalSearch, MetaFilter, hit_limit, join_notes};
pub use times::{RevisionCutoff, changed_since};

use crate::visible::KeyRange;
use block::{Block, DecodedKeys, IndexedMeta};
use cursor::IndexCursor;
use quorate_domain::Timestamp;
use quorate_domain::ids::LeaseId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyMeta};
use quorate_etcd::Pair;
use times::RevisionTimes;

const TARGET_KEYS_PER_BLOCK: usize = 256;
/// The maximum number of keys in a block. A larger block is split.
const MAX_BLOCK_KEYS: usize = 512;
/// The maximum size of a block's keys, unless a single key is larger. Blocks are always decoded in full.
const MAX_BLOCK_BYTES: usize = 1 << 20;
/// The minimum number of keys in a block. A smaller block is merged with the next block.
const MIN_BLOCK_KEYS: usize = 64;
const ALLOCATION_OVERHEAD_BYTES: usize = 16;

#[derive(Default)]
pub struct KeyIndex {
    blocks: Vec<Block>,
    len: usize,
    block_bytes: usize,
    /// The index has all changes before this revision, and possibly only some of this revision.
    revision: u64,
    times: RevisionTimes,
}

impl KeyIndex {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn bytes(&self) -> usize {
        let headers = self.blocks.capacity() * size_of::<Block>();
        size_of::<Self>()
            + headers
            + self.block_bytes
            + self.blocks.len() * ALLOCATION_OVERHEAD_BYTES
            + self.times.bytes()
    }

    /// The last revision that was applied.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The earliest time for which modification times are known.
    pub fn since(&self) -> Option<Timestamp> {
        self.times.since()
    }

    /// Records that the keys were listed at `revision` and are watched from `at`. `history` has the cluster's earlier
    /// revisions, oldest first.
    pub(crate) fn start_at(&mut self, revision: u64, at: Timestamp, history: &[(Timestamp, JsonU64)]) {
        self.revision = revision;
        self.times = RevisionTimes::new(history, revision, at);
    }

    pub fn changed_since(&self, moment: Timestamp) -> RevisionCutoff {
        self.times.changed_since(moment)
    }

    pub fn count_in(&self, ranges: &[KeyRange]) -> u64 {
        ranges.iter().map(|(from, end)| self.count(from, end.as_deref())).sum()
    }

    /// Appends sorted keys. Keys that do not sort after the current last key are ignored.
    pub(crate) fn append(&mut self, pairs: &[Pair]) {
        let mut pending = DecodedKeys::default();
        if let Some(last) = self.blocks.pop_if(|last| last.count() < TARGET_KEYS_PER_BLOCK) {
            self.subtract_from_totals(&last);
            last.decode(&mut pending);
        } else if let Some(last) = self.blocks.last() {
            // Only the last key is needed, to compare the new keys with.
            last.decode(&mut pending);
            let key = pending.key(pending.len() - 1).to_vec();
            let first_new = pairs.partition_point(|pair| pair.key <= key);
            pending.clear();
            return self.append_to_pending(pending, &pairs[first_new..]);
        }
        self.append_to_pending(pending, pairs);
    }

    fn append_to_pending(&mut self, mut pending: DecodedKeys, pairs: &[Pair]) {
        for pair in pairs {
            if pending.len() > 0 && pending.key(pending.len() - 1) >= pair.key.as_slice() {
                continue;
            }
            if pending.len() == TARGET_KEYS_PER_BLOCK
                || (pending.len() > 0 && pending.bytes() + pair.key.len() > MAX_BLOCK_BYTES)
            {
                self.push(&pending);
                pending.clear();
            }
            pending.push(&pair.key, IndexedMeta::from_pair(pair));
        }
        if pending.len() > 0 {
            self.push(&pending);
        }
    }

    fn push(&mut self, keys: &DecodedKeys) {
        let block = Block::encode(keys, 0..keys.len());
        self.add_to_totals(&block);
        self.blocks.push(block);
    }

    fn add_to_totals(&mut self, block: &Block) {
        self.len += block.count();
        self.block_bytes += block.bytes();
    }

    fn subtract_from_totals(&mut self, block: &Block) {
        self.len -= block.count();
        self.block_bytes -= block.bytes();
    }

    /// Returns the first and last key with their metadata, or `None` if the index is empty.
    pub(crate) fn first_and_last_keys(&self) -> Option<[(Key, KeyMeta); 2]> {
        let mut cursor = IndexCursor::new(self);
        let mut key_at = |seek: fn(&mut IndexCursor<'_>)| {
            seek(&mut cursor);
            cursor.current().map(|(key, meta)| (Key(key.to_vec()), meta.to_key_meta()))
        };
        let first = key_at(|cursor| cursor.seek(b""))?;
        let last = key_at(|cursor| {
            cursor.seek_end(None);
            cursor.step_back();
        })?;
        Some([first, last])
    }

    pub fn get(&self, key: &[u8]) -> Option<KeyMeta> {
        let mut cursor = IndexCursor::new(self);
        cursor.seek(key);
        let (current_key, meta) = cursor.current()?;
        (current_key == key).then(|| self.meta(meta))
    }

    fn meta(&self, meta: IndexedMeta) -> KeyMeta {
        KeyMeta { changed_at: self.times.time_of(meta.mod_revision), ..meta.to_key_meta() }
    }
}

impl IndexedMeta {
    fn from_pair(pair: &Pair) -> Self {
        let number = |n: i64| u64::try_from(n).unwrap_or_default();
        Self {
            mod_revision: number(pair.mod_revision),
            create_revision: number(pair.create_revision),
            version: number(pair.version),
            lease: pair.lease.cast_unsigned(),
            size: None,
        }
    }

    fn to_key_meta(self) -> KeyMeta {
        KeyMeta {
            create_revision: JsonU64(self.create_revision),
            mod_revision: JsonU64(self.mod_revision),
            version: JsonU64(self.version),
            lease: (self.lease != 0).then_some(LeaseId(self.lease)),
            size: self.size.map(JsonU64),
            changed_at: None,
        }
    }
}

/// Returns the metadata of a pair read from etcd. The size is set only if the value was read.
pub(crate) fn meta_of(pair: &Pair, with_value: bool) -> KeyMeta {
    indexed_meta_of(pair, with_value).to_key_meta()
}

/// Like [`meta_of`], but in the index's representation.
pub(crate) fn indexed_meta_of(pair: &Pair, with_value: bool) -> IndexedMeta {
    IndexedMeta { size: with_value.then_some(pair.value.len() as u64), ..IndexedMeta::from_pair(pair) }
}

#[cfg(test)]
mod tests;
