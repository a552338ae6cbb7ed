//! Going through ranges of keys in answers of about one size. Invariant: the limit of each answer follows from the bytes of those
//! before, so that none is much larger than it should be; the next one begins right behind the last key. Where there are many keys it
//! reaches no further than a window, because etcd counts all keys of what it is asked for (`window`). Who is asked, at which revision and
//! until when is up to whoever goes through them.

use crate::{
    error::EtcdError,
    kv::{Pair, RangeEnd, RangeReply},
    window::{Window, next_start},
};
use std::collections::VecDeque;

/// A range of keys: the first one, and the one before which it ends; no end means the last key there is.
pub type KeyRange = (Vec<u8>, Option<Vec<u8>>);

/// The first answer: of the largest values that etcd takes by default this is 24 MiB.
pub const INITIAL_LIMIT: usize = 16;
/// What an answer has for each key beside key and value.
const PAIR_OVERHEAD_BYTES: usize = 24;
/// What was too large is asked for again with so many times fewer keys.
const SHRINK_FACTOR: usize = 8;

/// How large answers should be.
#[derive(Clone, Copy, Debug)]
pub struct PageSize {
    /// Bytes of one.
    pub bytes: usize,
    /// Answers grow by no more than this, …
    pub max_growth: usize,
    /// … and to no more keys than that.
    pub max_keys: usize,
}

impl PageSize {
    /// How many keys the next answer may have, if they are like these of one that had a limit of `limit`.
    pub fn next_limit(&self, pairs: &[Pair], limit: usize) -> usize {
        if pairs.is_empty() {
            return limit;
        }
        let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len() + PAIR_OVERHEAD_BYTES).sum();
        let fitting_keys = self.bytes / (bytes / pairs.len()).max(1);
        fitting_keys.clamp(1, (limit * self.max_growth).min(self.max_keys))
    }
}

/// Ranges that are being gone through.
#[derive(Clone, Debug)]
pub struct RangePager {
    /// What is left of them.
    pub ranges: VecDeque<KeyRange>,
    /// Of the next answer.
    pub limit: usize,
    size: PageSize,
    window: Window,
}

impl RangePager {
    /// From the beginning of `ranges`.
    pub fn new(ranges: VecDeque<KeyRange>, size: PageSize) -> Self {
        Self { ranges, limit: INITIAL_LIMIT, size, window: Window::ALL }
    }

    /// What is asked for next; none when all was read. Only the first answer counts all of a range.
    pub fn next(&self) -> Option<KeyRange> {
        let (from, end) = self.ranges.front()?;
        let window_end = match self.window.end(from) {
            RangeEnd::Before(window_end) if end.as_ref().is_none_or(|end| window_end < *end) => Some(window_end),
            _ => end.clone(),
        };
        Some((from.clone(), window_end))
    }

    /// Whether all was read.
    pub fn is_done(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Moves on behind an answer.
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

/// The limit to ask again with after an answer that was too large; none when it was not that, or cannot be less.
pub fn reduced_limit(limit: usize, error: &EtcdError) -> Option<usize> {
    (limit > 1 && is_response_too_large(error)).then(|| (limit / SHRINK_FACTOR).max(1))
}

/// Whether the answer was larger than is taken (the words are tonic's).
fn is_response_too_large(error: &EtcdError) -> bool {
    error.is_too_large()
        || matches!(error, EtcdError::Refused { message, .. } if message.contains("message length too large"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// What etcd would answer.
    fn fake_range(keys: &BTreeSet<Vec<u8>>, (from, end): &KeyRange, limit: usize) -> RangeReply {
        let in_range = || keys.range(from.clone()..).take_while(|key| end.as_ref().is_none_or(|end| *key < end));
        let pairs = in_range().take(limit).map(|key| Pair { key: key.clone(), ..Pair::default() }).collect();
        let count = in_range().count();
        RangeReply { pairs, count: count as u64, more: count > limit, ..RangeReply::default() }
    }

    #[test]
    fn reads_each_key_once_with_bounded_counting() {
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
            assert!(counted < 300_000, "{counted} were counted");
            assert!(requests < 300, "{requests} answers");
        }
    }

    #[test]
    fn gaps_between_keys_do_not_cause_large_counts() {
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
    fn small_range_is_requested_without_a_window() {
        let keys: BTreeSet<Vec<u8>> = (0..100).map(|n| format!("/{n:03}").into_bytes()).collect();
        let size = PageSize { bytes: 1 << 20, max_growth: 8, max_keys: 1000 };
        let mut pager = RangePager::new(VecDeque::from([(b"/".to_vec(), Some(b"0".to_vec()))]), size);
        pager.advance(&fake_range(&keys, &pager.next().expect("a range"), pager.limit));
        assert_eq!(pager.next(), Some((b"/015\0".to_vec(), Some(b"0".to_vec()))));
        pager.advance(&fake_range(&keys, &pager.next().expect("a range"), pager.limit));
        assert!(pager.is_done());
    }
}
