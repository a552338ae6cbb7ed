//! Encodes a few hundred consecutive keys as an immutable block, which is always decoded in full.
//!
//! Each key is stored as the length of the prefix that it shares with the previous key, followed by its suffix. Numbers
//! are varints, and the create revision is stored as its distance from the mod revision.

use prost::encoding::{decode_varint, encode_varint};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct IndexedMeta {
    pub mod_revision: u64,
    pub create_revision: u64,
    pub version: u64,
    /// 0 if the key has no lease.
    pub lease: u64,
    /// The size of the value in bytes, if known.
    pub size: Option<u64>,
}

pub struct Block {
    data: Box<[u8]>,
    count: usize,
}

/// A decoded block. The keys are concatenated in `bytes`.
#[derive(Default)]
pub struct DecodedKeys {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    metas: Vec<IndexedMeta>,
}

impl DecodedKeys {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Splits the keys into ranges of similar length, each with at most `max_keys` keys and `max_bytes` bytes. A single
    /// key may exceed `max_bytes`.
    pub fn split_ranges(&self, max_keys: usize, max_bytes: usize) -> Vec<Range<usize>> {
        let range_count = self.len().div_ceil(max_keys.max(1));
        let mut parts = Vec::with_capacity(range_count);
        for range_index in 0..range_count {
            let (first, to) = (self.len() * range_index / range_count, self.len() * (range_index + 1) / range_count);
            let mut from = first;
            for index in first + 1..to {
                if self.ends[index] - self.start(from) > max_bytes {
                    parts.push(from..index);
                    from = index;
                }
            }
            parts.push(from..to);
        }
        parts
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.metas.clear();
    }

    pub fn push(&mut self, key: &[u8], meta: IndexedMeta) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
        self.metas.push(meta);
    }

    fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |previous| self.ends[previous])
    }

    pub fn key(&self, index: usize) -> &[u8] {
        &self.bytes[self.start(index)..self.ends[index]]
    }

    pub fn meta(&self, index: usize) -> IndexedMeta {
        self.metas[index]
    }

    /// Returns the index of the first key that is not less than `key`, or `len` if there is none.
    pub fn lower_bound(&self, key: &[u8]) -> usize {
        let (mut from, mut to) = (0, self.len());
        while from < to {
            let middle = from + (to - from) / 2;
            if self.key(middle) < key { from = middle + 1 } else { to = middle }
        }
        from
    }
}

impl Block {
    pub fn encode(keys: &DecodedKeys, part: Range<usize>) -> Self {
        let mut data = Vec::with_capacity(part.len() * 32);
        let mut previous: &[u8] = &[];
        for index in part.clone() {
            let (key, meta) = (keys.key(index), keys.meta(index));
            let shared_prefix_len = previous.iter().zip(key).take_while(|(a, b)| a == b).count();
            encode_varint(shared_prefix_len as u64, &mut data);
            encode_varint((key.len() - shared_prefix_len) as u64, &mut data);
            data.extend_from_slice(&key[shared_prefix_len..]);
            encode_varint(meta.mod_revision, &mut data);
            encode_varint(meta.mod_revision.wrapping_sub(meta.create_revision), &mut data);
            encode_varint(meta.version, &mut data);
            encode_varint(meta.lease, &mut data);
            encode_varint(meta.size.map_or(0, |size| size.saturating_add(1)), &mut data);
            previous = key;
        }
        Self { data: data.into_boxed_slice(), count: part.len() }
    }

    pub fn decode(&self, keys: &mut DecodedKeys) {
        let mut data = &*self.data;
        let mut previous_start = keys.bytes.len();
        for _ in 0..self.count {
            let (shared_prefix_len, suffix_length) = (read_length(&mut data), read_length(&mut data));
            let start = keys.bytes.len();
            keys.bytes.extend_from_within(previous_start..previous_start + shared_prefix_len);
            let (suffix, after) = data.split_at(suffix_length);
            keys.bytes.extend_from_slice(suffix);
            data = after;
            keys.ends.push(keys.bytes.len());
            let mod_revision = read_varint(&mut data);
            keys.metas.push(IndexedMeta {
                mod_revision,
                create_revision: mod_revision.wrapping_sub(read_varint(&mut data)),
                version: read_varint(&mut data),
                lease: read_varint(&mut data),
                size: read_varint(&mut data).checked_sub(1),
            });
            previous_start = start;
        }
    }

    /// Returns the first key, which is stored without prefix compression.
    pub fn first(&self) -> &[u8] {
        let mut data = &*self.data;
        let _shared = read_length(&mut data);
        let key_length = read_length(&mut data);
        &data[..key_length]
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn bytes(&self) -> usize {
        self.data.len()
    }
}

fn read_varint(data: &mut &[u8]) -> u64 {
    decode_varint(data).unwrap_or_default()
}

fn read_length(data: &mut &[u8]) -> usize {
    usize::try_from(read_varint(data)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    fn meta() -> impl Strategy<Value = IndexedMeta> {
        let number = || prop_oneof![0..1000_u64, any::<u64>()];
        let size = proptest::option::of(prop_oneof![Just(0), 0..u64::MAX]);
        (number(), number(), number(), number(), size).prop_map(
            |(mod_revision, create_revision, version, lease, size)| IndexedMeta {
                mod_revision,
                create_revision,
                version,
                lease,
                size,
            },
        )
    }

    proptest! {
        #[test]
        fn block_round_trips(written in btree_map(vec(0..4_u8, 0..6), meta(), 1..40)) {
            let mut keys = DecodedKeys::default();
            written.iter().for_each(|(key, meta)| keys.push(key, *meta));
            let block = Block::encode(&keys, 0..keys.len());
            let mut decoded = DecodedKeys::default();
            block.decode(&mut decoded);
            let entries: Vec<(Vec<u8>, IndexedMeta)> = (0..decoded.len()).map(|index| (decoded.key(index).to_vec(), decoded.meta(index))).collect();
            prop_assert_eq!(block.first(), keys.key(0));
            prop_assert_eq!(entries, written.into_iter().collect::<Vec<_>>());
        }

        #[test]
        fn splitting_a_block_keeps_all_keys_in_order_and_respects_count_and_byte_limits(lengths in vec(0..9_usize, 0..60), count in 1..9_usize, bytes in 1..20_usize) {
            let mut keys = DecodedKeys::default();
            lengths.iter().for_each(|length| keys.push(&vec![b'k'; *length], IndexedMeta::default()));
            let parts = keys.split_ranges(count, bytes);
            let all: Vec<usize> = parts.iter().cloned().flatten().collect();
            prop_assert_eq!(all, (0..keys.len()).collect::<Vec<_>>());
            for part in parts {
                let size: usize = lengths[part.clone()].iter().sum();
                prop_assert!((1..=count).contains(&part.len()) && (size <= bytes || part.len() == 1));
            }
        }

        #[test]
        fn lower_bound_finds_the_first_key_not_less_than_the_target(written in btree_map(vec(0..4_u8, 0..4), Just(IndexedMeta::default()), 0..20), target in vec(0..4_u8, 0..4)) {
            let mut keys = DecodedKeys::default();
            written.iter().for_each(|(key, meta)| keys.push(key, *meta));
            prop_assert_eq!(keys.lower_bound(&target), written.keys().filter(|key| **key < target).count());
        }
    }
}
