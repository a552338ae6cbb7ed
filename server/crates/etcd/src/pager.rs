//! Pages through key ranges with responses of a roughly constant size.
//!
//! Each page's limit is derived from the size of the previous page. In a large range, a request is also bounded by a
//! `window`, because etcd counts all keys of the requested range. The caller chooses the member, the revision and the
//! deadline.

use crate::error::EtcdError;
use crate::kv::{Pair, RangeEnd, RangeReply};
use crate::window::{Window, next_start};
use std::collections::VecDeque;

/// The first key and the exclusive end of a range. `None` means the end of the keyspace.
pub type KeyRange = (Vec<u8>, Option<Vec<u8>>);

/// The limit of the first page. With etcd's default maximum value size, this is 24 MiB.
pub const INITIAL_PAGE_KEYS: usize = 16;
/// The bytes that a response has for each pair, in addition to the key and value.
const PAIR_OVERHEAD_BYTES: usize = 24;
/// The limit is divided by this after a response that was too large.
const PAGE_SHRINK_FACTOR: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct PageSize {
    pub bytes: usize,
    /// The maximum factor by which the limit grows from one page to the next.
    pub max_growth: usize,
    pub max_keys: usize,
}

impl PageSize {
    /// The limit for the next page, assuming that its pairs are as large as `pairs`, which were read with `limit`.
    pub fn next_limit(&self, pairs: &[Pair], limit: usize) -> usize {
        if pairs.is_empty() {
            return limit;
        }
        let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len() + PAIR_OVERHEAD_BYTES).sum();
        let fitting_keys = self.bytes / (bytes / pairs.len()).max(1);
        fitting_keys.clamp(1, (limit * self.max_growth).min(self.max_keys))
    }
}

#[derive(Clone, Debug)]
pub struct RangePager {
    /// The parts of the ranges that are still unread.
    pub ranges: VecDeque<KeyRange>,
    pub limit: usize,
    size: PageSize,
    window: Window,
}

impl RangePager {
    pub fn new(ranges: VecDeque<KeyRange>, size: PageSize) -> Self {
        Self { ranges, limit: INITIAL_PAGE_KEYS, size, window: Window::ALL }
    }

    /// The range to request next, or `None` if everything has been read. Only the first request makes etcd count a
    /// whole range.
    pub fn next(&self) -> Option<KeyRange> {
        let (from, end) = self.ranges.front()?;
        let window_end = match self.window.end(from) {
            RangeEnd::Before(window_end) if end.as_ref().is_none_or(|end| window_end < *end) => Some(window_end),
            _ => end.clone(),
        };
        Some((from.clone(), window_end))
    }

    pub fn is_done(&self) -> bool {
        self.ranges.is_empty()
    }

    pub fn advance(&mut self, reply: &RangeReply) {
        let Some((_, requested_end)) = self.next() else { return };
        let end = self.ranges.pop_front().and_then(|(_, end)| end);
        let next = next_start(reply, requested_end.map_or(RangeEnd::Last, RangeEnd::Before));
        if let Some(next) = next.filter(|next| end.as_ref().is_none_or(|end| next < end)) {
            self.ranges.push_front((next, end));
        }
        self.window.adapt(reply, self.limit);
        self.limit = self.size.next_limit(&reply.pairs, self.limit);
    }
}

/// The limit to retry with after a response that was too large. `None` for other errors, or if the limit is already 1.
pub fn reduced_limit(limit: usize, error: &EtcdError) -> Option<usize> {
    (limit > 1 && (is_response_too_large(error) || error.is_too_many_operations()))
        .then(|| (limit / PAGE_SHRINK_FACTOR).max(1))
}

/// Whether the response exceeded a size limit. The error text is tonic's.
fn is_response_too_large(error: &EtcdError) -> bool {
    error.is_request_too_large()
        || matches!(error, EtcdError::Refused { message, .. } if message.contains("message length too large"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn fake_range(keys: &BTreeSet<Vec<u8>>, (from, end): &KeyRange, limit: usize) -> RangeReply {
        let in_range = || keys.range(from.clone()..).take_while(|key| end.as_ref().is_none_or(|end| *key < end));
        let pairs = in_range().take(limit).map(|key| Pair { key: key.clone(), ..Pair::default() }).collect();
        let count = in_range().count();
        RangeReply { pairs, count: count as u64, more: count > limit, ..RangeReply::default() }
    }

    #[test]
    fn pager_reads_each_key_once_and_bounds_the_keys_that_etcd_counts() {
        let name = |n: usize| match n % 3 {
            0 => format!("/a/{n:08}").into_bytes(),
            1 => format!("/registry/things/{:03}/{n:x}", n % 400).into_bytes(),
            _ => [b"\xff\x01", n.to_be_bytes().as_slice()].concat(),
        };
        let keys: BTreeSet<Vec<u8>> = (0..30_000).map(name).collect();
        let size = PageSize { bytes: 1 << 20, max_growth: 4, max_keys: 1000 };
        for ranges in [vec![(Vec::new(), None)], vec![(b"/a/".to_vec(), Some(b"/a0".to_vec())), (b"/b".to_vec(), None)]]
        {
            let mut pager = RangePager::new(ranges.into(), size);
            let (mut read, mut counted, mut requests) = (Vec::new(), 0, 0);
            while let Some(range) = pager.next() {
                let reply = fake_range(&keys, &range, pager.limit);
                pager.advance(&reply);
                (counted, requests) = (counted + reply.count, requests + 1);
                read.extend(reply.pairs.into_iter().map(|pair| pair.key));
            }
            assert!(read.iter().eq(&keys), "{} of {}", read.len(), keys.len());
            assert!(counted < 300_000, "{counted} keys were counted");
            assert!(requests < 300, "{requests} requests");
        }
    }

    #[test]
    fn sparse_keys_do_not_make_etcd_count_large_ranges() {
        let keys: BTreeSet<Vec<u8>> = (0..100_000).map(|n| format!("/a/{:04}/{n:08}", n / 100).into_bytes()).collect();
        let size = PageSize { bytes: 1 << 20, max_growth: 16, max_keys: 800 };
        let (mut pager, mut counts) = (RangePager::new(VecDeque::from([(Vec::new(), None)]), size), Vec::new());
        while let Some(range) = pager.next() {
            let reply = fake_range(&keys, &range, pager.limit);
            pager.advance(&reply);
            counts.push(reply.count);
        }
        assert!(counts[1..].iter().all(|count| *count <= 20_000), "{counts:?}");
    }

    #[test]
    fn small_range_is_paged_without_narrowing_the_range_end() {
        let keys: BTreeSet<Vec<u8>> = (0..100).map(|n| format!("/{n:03}").into_bytes()).collect();
        let size = PageSize { bytes: 1 << 20, max_growth: 8, max_keys: 1000 };
        let mut pager = RangePager::new(VecDeque::from([(b"/".to_vec(), Some(b"0".to_vec()))]), size);
        pager.advance(&fake_range(&keys, &pager.next().expect("a range"), pager.limit));
        assert_eq!(pager.next(), Some((b"/015\0".to_vec(), Some(b"0".to_vec()))));
        pager.advance(&fake_range(&keys, &pager.next().expect("a range"), pager.limit));
        assert!(pager.is_done());
    }
}
