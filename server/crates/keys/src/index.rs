//! The keys of a cluster in memory, without values: front-coded blocks in order. Invariant: blocks are never empty, keys
//! rise strictly from each to the next, and `len` is the sum of what the blocks hold; a change that was told before has no
//! effect, so a watch may tell its last revision again. How the index is filled and kept is `keeper`'s.

mod block;
mod changes;
mod child;
mod cursor;
mod page;
mod search;
mod times;

pub(crate) use changes::IndexChange;
pub(crate) use child::{Child, child, skip_after};
pub(crate) use search::{IncrementalSearch, MetaFilter, hit_limit, join_notes};
pub use times::{ChangedSince, changed_since};

use crate::visible::KeyRange;
use block::{Block, DecodedKeys, IndexedMeta};
use cursor::IndexCursor;
use quorate_domain::{
    Timestamp,
    ids::LeaseId,
    json_u64::JsonU64,
    keys::{Key, KeyMeta},
};
use quorate_etcd::Pair;
use times::RevisionTimes;

/// How many keys a block has when it is made.
const BLOCK_KEYS: usize = 256;
/// A block with more is split.
const MAX_BLOCK_KEYS: usize = 512;
/// Bytes of keys that a block has at most, unless one key has more: a block is read whole.
const MAX_BLOCK_BYTES: usize = 1 << 20;
/// A block with fewer joins the one after it.
const MIN_BLOCK_KEYS: usize = 64;
/// What the allocator keeps beside each piece of memory.
const ALLOCATION_OVERHEAD: usize = 16;

/// The keys of one cluster.
#[derive(Default)]
pub struct KeyIndex {
    blocks: Vec<Block>,
    len: usize,
    /// Bytes of all blocks.
    block_bytes: usize,
    /// Every change up to here is in it, and perhaps some of this revision.
    revision: u64,
    times: RevisionTimes,
}

impl KeyIndex {
    /// How many keys there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of memory that it takes.
    pub fn bytes(&self) -> usize {
        let headers = self.blocks.capacity() * size_of::<Block>();
        size_of::<Self>() + headers + self.block_bytes + self.blocks.len() * ALLOCATION_OVERHEAD + self.times.bytes()
    }

    /// The last revision of which it heard.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Since when it can say when keys changed.
    pub fn since(&self) -> Option<Timestamp> {
        self.times.since()
    }

    /// Says that what was listed is of `revision`, and that changes are heard of from `at` on; how far the cluster had come before was
    /// `noted`, oldest first.
    pub(crate) fn start_at(&mut self, revision: u64, at: Timestamp, history: &[(Timestamp, JsonU64)]) {
        self.revision = revision;
        self.times = RevisionTimes::new(history, revision, at);
    }

    /// Which keys changed at `moment` or later.
    pub fn changed_since(&self, moment: Timestamp) -> ChangedSince {
        self.times.changed_since(moment)
    }

    /// How many keys there are in all of these ranges.
    pub fn count_in(&self, ranges: &[KeyRange]) -> u64 {
        ranges.iter().map(|(from, end)| self.count(from, end.as_deref())).sum()
    }

    /// Adds keys that come after all it has, in order; others of them are left out.
    pub(crate) fn append(&mut self, pairs: &[Pair]) {
        let mut pending = DecodedKeys::default();
        if let Some(last) = self.blocks.pop_if(|last| last.count() < BLOCK_KEYS) {
            self.subtract_from_totals(&last);
            last.decode(&mut pending);
        } else if let Some(last) = self.blocks.last() {
            // Only the last key is needed, to hold the first new one against.
            last.decode(&mut pending);
            let key = pending.key(pending.len() - 1).to_vec();
            let first_new = pairs.partition_point(|pair| pair.key <= key);
            pending.clear();
            return self.append_after(pending, &pairs[first_new..]);
        }
        self.append_after(pending, pairs);
    }

    fn append_after(&mut self, mut pending: DecodedKeys, pairs: &[Pair]) {
        for pair in pairs {
            if pending.len() > 0 && pending.key(pending.len() - 1) >= pair.key.as_slice() {
                continue;
            }
            if pending.len() == BLOCK_KEYS || (pending.len() > 0 && pending.bytes() + pair.key.len() > MAX_BLOCK_BYTES)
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

    /// The first key and the last one, with what is known of them; none where there are no keys.
    pub(crate) fn first_and_last(&self) -> Option<[(Key, KeyMeta); 2]> {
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

    /// What is known of a key; none where it is not there.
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

/// What etcd says of a key that was read from it now; its size only where the value was asked for.
pub(crate) fn meta_of(pair: &Pair, with_value: bool) -> KeyMeta {
    indexed_meta_of(pair, with_value).to_key_meta()
}

/// The same as the index keeps it.
pub(crate) fn indexed_meta_of(pair: &Pair, with_value: bool) -> IndexedMeta {
    IndexedMeta { size: with_value.then_some(pair.value.len() as u64), ..IndexedMeta::from_pair(pair) }
}

#[cfg(test)]
mod tests;
