//! Bounds the key range of each page of a listing, so that it contains about as many keys as the page's limit. The
//! windows cover all keys.
//!
//! Regardless of the limit, etcd counts all keys of the requested range while holding the lock that writers need
//! (`treeIndex.Revisions`). Without windows, each page of a million keys blocks writers for about 100 ms.

use crate::kv::{Pair, RangeEnd, RangeReply};
use quorate_domain::keys::Key;

/// Windows are used for ranges with more keys than this. Smaller ranges are counted in milliseconds, and windows cost
/// extra requests.
const WINDOWING_THRESHOLD_KEYS: u64 = 20_000;
/// The number of consecutive empty windows after which the window widens faster. Otherwise a gap between long keys
/// could take hundreds of requests.
const EMPTY_WINDOWS_BEFORE_FAST_WIDENING: u32 = 16;

/// A window starts at a key and ends where the first `prefix_bits` bits of that key change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    prefix_bits: usize,
    empty_streak: u32,
}

impl Window {
    pub const ALL: Self = Self { prefix_bits: 0, empty_streak: 0 };

    /// The narrowest window that contains the keys from `first` to `last`.
    fn spanning_keys(first: &[u8], last: &[u8]) -> Self {
        let common_bytes = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let differing_bits =
            |index: usize| first.get(index).copied().unwrap_or_default() ^ last.get(index).copied().unwrap_or_default();
        Self { prefix_bits: common_bytes * 8 + differing_bits(common_bytes).leading_zeros() as usize, empty_streak: 0 }
    }

    /// A window for the next page, assuming that its keys are as dense as `pairs`. Covers all keys if `pairs` is empty.
    fn from_page(pairs: &[Pair]) -> Self {
        let first_and_last = pairs.first().zip(pairs.last());
        first_and_last.map_or(Self::ALL, |(first, last)| Self::spanning_keys(&first.key, &last.key))
    }

    /// Returns the exclusive end of the window that begins at `from`.
    pub fn end(self, from: &[u8]) -> RangeEnd {
        let (full_bytes, extra_bits) = (self.prefix_bits / 8, self.prefix_bits % 8);
        let mut end: Vec<u8> =
            from.iter().copied().chain(std::iter::repeat(0)).take(self.prefix_bits.div_ceil(8)).collect();
        if let (Some(last), true) = (end.get_mut(full_bytes), extra_bits > 0) {
            let unit = 1_u8 << (8 - extra_bits);
            *last &= !(unit - 1);
            match last.checked_add(unit) {
                Some(incremented) => {
                    *last = incremented;
                    return RangeEnd::Before(end);
                }
                // Carry into the preceding bytes.
                None => end.truncate(full_bytes),
            }
        }
        RangeEnd::of_prefix(&end)
    }

    /// Resizes the window after a response to a request with `limit`.
    pub fn adapt(&mut self, reply: &RangeReply, limit: usize) {
        let (count, limit) = (reply.count, (limit as u64).max(1));
        if count == 0 {
            return self.widen_after_empty_page();
        }
        self.empty_streak = 0;
        if count < limit / 2 {
            self.prefix_bits = self.prefix_bits.saturating_sub(1);
        } else if count > limit * 2 && (count > WINDOWING_THRESHOLD_KEYS || *self != Self::ALL) {
            self.prefix_bits += (count / limit).ilog2() as usize;
            if count > WINDOWING_THRESHOLD_KEYS {
                // With a long common prefix, a narrower window has just as many keys, so skip that prefix.
                self.prefix_bits = self.prefix_bits.max(Self::from_page(&reply.pairs).prefix_bits);
            }
        }
    }

    /// Widens the window byte by byte: the rest of `/a/19`, then the rest of `/a/1`, then only `/a/2`. A larger step
    /// would include `/a/2` to `/a/9`, which may be most of the keyspace.
    fn widen_after_empty_page(&mut self) {
        if self.empty_streak >= EMPTY_WINDOWS_BEFORE_FAST_WIDENING {
            self.prefix_bits /= 2;
        } else if self.empty_streak.is_multiple_of(2) {
            self.prefix_bits = self.prefix_bits.saturating_sub(1) / 8 * 8;
        }
        self.empty_streak += 1;
    }
}

/// The first key of the next page, after a request that ended at `end`. `None` if the listing is complete.
pub fn next_start(reply: &RangeReply, end: RangeEnd) -> Option<Vec<u8>> {
    match (reply.pairs.last(), end) {
        (Some(last), _) if reply.more => Some(Key(last.key.clone()).successor().0),
        (_, RangeEnd::Before(end)) => Some(end),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn window_end(prefix_bits: usize, from: &[u8]) -> RangeEnd {
        Window { prefix_bits, empty_streak: 0 }.end(from)
    }

    #[test]
    fn page_range_end_increments_the_first_n_bits_of_the_start_key() {
        let before = |key: &[u8]| RangeEnd::Before(key.to_vec());
        assert_eq!(window_end(16, b"abc"), before(b"ac"));
        assert_eq!(window_end(12, b"ab"), before(b"ap"), "0x6. becomes 0x70");
        assert_eq!(window_end(24, b"a"), before(b"a\0\x01"), "missing fields are zero");
        assert_eq!(window_end(12, b"a\xff"), before(b"b"), "carried over");
        assert_eq!(window_end(4, b"\xff\x01"), RangeEnd::Last);
        assert_eq!(window_end(0, b"abc"), RangeEnd::Last);
    }

    #[test]
    fn page_range_narrows_for_dense_keys_and_widens_for_sparse_keys() {
        assert_eq!(Window::spanning_keys(b"/a/0001", b"/a/0899").prefix_bits, 3 * 8 + 8 + 4);
        assert_eq!(Window::spanning_keys(b"/a", b"/a/b").prefix_bits, 2 * 8 + 2);
        let mut window = Window { prefix_bits: 40, empty_streak: 0 };
        let mut bits_after = |count| {
            window.adapt(&RangeReply { count, ..RangeReply::default() }, 1000);
            window.prefix_bits
        };
        assert_eq!([8000, 1500, 10].map(&mut bits_after), [43, 43, 42]);
        assert_eq!([0; 11].map(&mut bits_after), [40, 40, 32, 32, 24, 24, 16, 16, 8, 8, 0]);
        assert_eq!(window.end(b"x"), RangeEnd::Last);
    }

    proptest! {
        #[test]
        fn page_range_end_sorts_after_the_start_key_and_differs_in_the_first_n_bits(
            from in proptest::collection::vec(any::<u8>(), 0..6), prefix_bits in 0_usize..60,
        ) {
            if let RangeEnd::Before(end) = window_end(prefix_bits, &from) {
                prop_assert!(end > from);
                // The end differs from `from` within the first `prefix_bits` bits.
                let common_bits = Window::spanning_keys(&from, &end).prefix_bits;
                prop_assert!(common_bits < prefix_bits);
            }
        }
    }
}
