//! A cursor over the keys of an index. It is positioned on a key or past the last key. The current block stays decoded,
//! so moving within it is cheap.

use super::KeyIndex;
use super::block::{DecodedKeys, IndexedMeta};

/// A block index and an offset within that block. The position past the last key is (number of blocks, 0).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexPosition {
    block: usize,
    offset: usize,
}

pub struct IndexCursor<'a> {
    index: &'a KeyIndex,
    position: IndexPosition,
    /// The keys of `decoded_block`.
    keys: DecodedKeys,
    decoded_block: Option<usize>,
}

impl KeyIndex {
    /// Returns the block that contains `key`, or would contain it.
    pub(super) fn block_for_key(&self, key: &[u8]) -> usize {
        self.blocks.partition_point(|block| block.first() <= key).saturating_sub(1)
    }

    /// Counts the keys in `from..to`. Returns 0 if `to` is before `from`.
    pub(super) fn count_between(&self, from: IndexPosition, to: IndexPosition) -> u64 {
        if to <= from {
            return 0;
        }
        let in_full_blocks: usize = self.blocks[from.block..to.block].iter().map(super::Block::count).sum();
        (in_full_blocks + to.offset - from.offset) as u64
    }

    /// Counts the keys in `from..end`.
    pub(super) fn count(&self, from: &[u8], end: Option<&[u8]>) -> u64 {
        let mut cursor = IndexCursor::new(self);
        cursor.seek(from);
        let start = cursor.position();
        cursor.seek_end(end);
        self.count_between(start, cursor.position())
    }
}

impl<'a> IndexCursor<'a> {
    pub fn new(index: &'a KeyIndex) -> Self {
        Self {
            index,
            position: IndexPosition { block: 0, offset: 0 },
            keys: DecodedKeys::default(),
            decoded_block: None,
        }
    }

    pub fn position(&self) -> IndexPosition {
        self.position
    }

    fn load_block(&mut self, block: usize) {
        if self.decoded_block != Some(block) && block < self.index.blocks.len() {
            self.keys.clear();
            self.index.blocks[block].decode(&mut self.keys);
            self.decoded_block = Some(block);
        }
    }

    /// Moves to the first key that is not less than `key`.
    pub fn seek(&mut self, key: &[u8]) {
        let block = self.index.block_for_key(key);
        self.load_block(block);
        let offset = if block < self.index.blocks.len() { self.keys.lower_bound(key) } else { 0 };
        self.move_to(IndexPosition { block, offset });
    }

    /// Moves to the end of a range. `None` means past the last key.
    pub fn seek_end(&mut self, end: Option<&[u8]>) {
        match end {
            Some(end) => self.seek(end),
            None => self.position = IndexPosition { block: self.index.blocks.len(), offset: 0 },
        }
    }

    /// Moves to the previous key. Returns false if there is none.
    pub fn step_back(&mut self) -> bool {
        let IndexPosition { block, offset } = self.position;
        let previous = match (block, offset) {
            (0, 0) => return false,
            (block, 0) => IndexPosition { block: block - 1, offset: self.index.blocks[block - 1].count() - 1 },
            (block, offset) => IndexPosition { block, offset: offset - 1 },
        };
        self.load_block(previous.block);
        self.position = previous;
        true
    }

    pub fn step(&mut self) {
        self.move_to(IndexPosition { offset: self.position.offset + 1, ..self.position });
    }

    fn move_to(&mut self, position: IndexPosition) {
        self.position = position;
        if self.index.blocks.get(position.block).is_some_and(|block| position.offset >= block.count()) {
            self.position = IndexPosition { block: position.block + 1, offset: 0 };
        }
        self.load_block(self.position.block);
    }

    pub fn current(&self) -> Option<(&[u8], IndexedMeta)> {
        let IndexPosition { block, offset } = self.position;
        (self.decoded_block == Some(block) && block < self.index.blocks.len())
            .then(|| (self.keys.key(offset), self.keys.meta(offset)))
    }
}
