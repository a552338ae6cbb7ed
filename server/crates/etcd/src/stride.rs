//! Going through ranges of keys in answers of about one size. Invariant: the limit of each answer follows from the bytes of those
//! before, so that none is much larger than it should be; the next one begins right behind the last key. Where there are many keys it
//! reaches no further than a window, because etcd counts all keys of what it is asked for (`window`). Who is asked, at which revision and
//! until when is up to whoever goes through them.

use crate::{
    error::EtcdError,
    kv::{Pair, RangeEnd, RangeReply},
    window::{Window, after},
};
use std::collections::VecDeque;

/// A range of keys: the first one, and the one before which it ends; no end means the last key there is.
pub type KeyRange = (Vec<u8>, Option<Vec<u8>>);

/// The first answer: of the largest values that etcd takes by default this is 24 MiB.
pub const FIRST: usize = 16;
/// What an answer has for each key beside key and value.
const BESIDE: usize = 24;
/// What was too large is asked for again with so many times fewer keys.
const SHRINKAGE: usize = 8;

/// How large answers should be.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Bytes of one.
    pub bytes: usize,
    /// Answers grow by no more than this, …
    pub growth: usize,
    /// … and to no more keys than that.
    pub most: usize,
}

impl Size {
    /// How many keys the next answer may have, if they are like these of one that had a limit of `limit`.
    pub fn limit_after(&self, pairs: &[Pair], limit: usize) -> usize {
        if pairs.is_empty() {
            return limit;
        }
        let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len() + BESIDE).sum();
        let fits = self.bytes / (bytes / pairs.len()).max(1);
        fits.clamp(1, (limit * self.growth).min(self.most))
    }
}

/// Ranges that are being gone through.
#[derive(Clone, Debug)]
pub struct Stride {
    /// What is left of them.
    pub ranges: VecDeque<KeyRange>,
    /// Of the next answer.
    pub limit: usize,
    size: Size,
    window: Window,
}

impl Stride {
    /// From the beginning of `ranges`.
    pub fn new(ranges: VecDeque<KeyRange>, size: Size) -> Self {
        Self { ranges, limit: FIRST, size, window: Window::ALL }
    }

    /// What is asked for next; none when all was read. Only the first answer counts all of a range.
    pub fn next(&self) -> Option<KeyRange> {
        let (from, end) = self.ranges.front()?;
        let near = match self.window.end(from) {
            RangeEnd::Before(near) if end.as_ref().is_none_or(|end| near < *end) => Some(near),
            _ => end.clone(),
        };
        Some((from.clone(), near))
    }

    /// Whether all was read.
    pub fn is_done(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Moves on behind an answer.
    pub fn took(&mut self, reply: &RangeReply) {
        let Some((_, asked)) = self.next() else { return };
        let end = self.ranges.pop_front().and_then(|(_, end)| end);
        let next = after(reply, asked.map_or(RangeEnd::Last, RangeEnd::Before));
        if let Some(next) = next.filter(|next| end.as_ref().is_none_or(|end| next < end)) {
            self.ranges.push_front((next, end));
        }
        self.window.had(reply, self.limit);
        self.limit = self.size.limit_after(&reply.pairs, self.limit);
    }
}

/// The limit to ask again with after an answer that was too large; none when it was not that, or cannot be less.
pub fn less(limit: usize, error: &EtcdError) -> Option<usize> {
    (limit > 1 && is_too_much(error)).then(|| (limit / SHRINKAGE).max(1))
}

/// Whether the answer was larger than is taken (the words are tonic's).
fn is_too_much(error: &EtcdError) -> bool {
    error.is_too_large()
        || matches!(error, EtcdError::Refused { message, .. } if message.contains("message length too large"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// What etcd would answer.
    fn answer(keys: &BTreeSet<Vec<u8>>, (from, end): &KeyRange, limit: usize) -> RangeReply {
        let inside = || keys.range(from.clone()..).take_while(|key| end.as_ref().is_none_or(|end| *key < end));
        let pairs = inside().take(limit).map(|key| Pair { key: key.clone(), ..Pair::default() }).collect();
        let count = inside().count();
        RangeReply { pairs, count: count as u64, more: count > limit, ..RangeReply::default() }
    }

    #[test]
    fn many_keys_are_all_read_once_and_counted_a_few_times_only() {
        let name = |n: usize| match n % 3 {
            0 => format!("/a/{n:08}").into_bytes(),
            1 => format!("/registry/things/{:03}/{n:x}", n % 400).into_bytes(),
            _ => [b"\xff\x01", n.to_be_bytes().as_slice()].concat(),
        };
        let keys: BTreeSet<Vec<u8>> = (0..30_000).map(name).collect();
        let size = Size { bytes: 1 << 20, growth: 4, most: 1000 };
        for ranges in [vec![(Vec::new(), None)], vec![(b"/a/".to_vec(), Some(b"/a0".to_vec())), (b"/b".to_vec(), None)]]
        {
            let mut stride = Stride::new(ranges.into(), size);
            let (mut read, mut counted, mut answers) = (Vec::new(), 0, 0);
            while let Some(range) = stride.next() {
                let reply = answer(&keys, &range, stride.limit);
                stride.took(&reply);
                (counted, answers) = (counted + reply.count, answers + 1);
                read.extend(reply.pairs.into_iter().map(|pair| pair.key));
            }
            assert!(read.iter().eq(&keys), "{} of {}", read.len(), keys.len());
            assert!(counted < 300_000, "{counted} were counted");
            assert!(answers < 300, "{answers} answers");
        }
    }

    #[test]
    fn no_gap_between_numbers_makes_etcd_count_most_keys_again() {
        let keys: BTreeSet<Vec<u8>> = (0..100_000).map(|n| format!("/a/{:04}/{n:08}", n / 100).into_bytes()).collect();
        let size = Size { bytes: 1 << 20, growth: 16, most: 800 };
        let (mut stride, mut counts) = (Stride::new(VecDeque::from([(Vec::new(), None)]), size), Vec::new());
        while let Some(range) = stride.next() {
            let reply = answer(&keys, &range, stride.limit);
            stride.took(&reply);
            counts.push(reply.count);
        }
        assert!(counts[1..].iter().all(|count| *count <= 20_000), "{counts:?}");
    }

    #[test]
    fn a_range_of_few_keys_is_asked_for_whole() {
        let keys: BTreeSet<Vec<u8>> = (0..100).map(|n| format!("/{n:03}").into_bytes()).collect();
        let size = Size { bytes: 1 << 20, growth: 8, most: 1000 };
        let mut stride = Stride::new(VecDeque::from([(b"/".to_vec(), Some(b"0".to_vec()))]), size);
        stride.took(&answer(&keys, &stride.next().expect("a range"), stride.limit));
        assert_eq!(stride.next(), Some((b"/015\0".to_vec(), Some(b"0".to_vec()))));
        stride.took(&answer(&keys, &stride.next().expect("a range"), stride.limit));
        assert!(stride.is_done());
    }
}
