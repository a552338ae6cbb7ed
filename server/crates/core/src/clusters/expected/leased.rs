//! Remembers the long ranges in which every key has a lease, so that a key count can skip them.

use quorate_domain::Timestamp;
use quorate_domain::clusters::applications::outline::KeyOutline;
use quorate_domain::keys::{Key, folders_of};
use quorate_etcd::pager::KeyRange;
use std::collections::VecDeque;

const MIN_KEYS: u64 = 200;
/// A key without a lease can appear in such a range, so the ranges are listed again after this time.
const MAX_AGE_MILLIS: u64 = 24 * 3_600_000;

/// Consecutive keys with a lease, in one folder of the first level.
#[derive(Clone)]
struct Run {
    first: Vec<u8>,
    last: Vec<u8>,
    keys: u64,
    /// The number of its keys that the current key count has listed.
    listed: u64,
}

#[derive(Default)]
pub(super) struct LeasedRanges {
    runs: Vec<Run>,
    since: Option<Timestamp>,
}

/// Finds the runs in a complete key count, and joins them with those that it has skipped.
pub(super) struct RunFinder {
    skipped: VecDeque<Run>,
    current: Option<Run>,
    found: Vec<Run>,
}

impl LeasedRanges {
    pub fn forget_if_outdated(&mut self, is_new_history: bool, now: Timestamp) {
        if is_new_history || self.since.is_none_or(|since| now.since(since) >= MAX_AGE_MILLIS) {
            *self = Self { runs: Vec::new(), since: Some(now) };
        }
    }

    pub fn keys(&self) -> u64 {
        self.runs.iter().map(|run| run.keys).sum()
    }

    /// Keys that stand for the ranges in an outline: the first of each range, and those that `known` has there.
    pub fn skipped_keys<'a>(&'a self, known: Option<&'a KeyOutline>) -> Vec<&'a [u8]> {
        let is_skipped = |key: &&[u8]| self.runs.iter().any(|run| run.first[..] <= **key && **key <= run.last[..]);
        let known = known.into_iter().flat_map(|outline| &outline.keys).map(Key::as_bytes).filter(is_skipped);
        known.chain(self.runs.iter().map(|run| run.first.as_slice())).collect()
    }

    /// The parts of `prefixes` that are in `readable`, without the leased ranges. All of them are sorted.
    pub fn ranges_to_list(&self, prefixes: &[Key], readable: &[KeyRange]) -> Vec<KeyRange> {
        let starts = self.runs.iter().map(|run| [&run.last[..], &[0]].concat());
        let ends = self.runs.iter().map(|run| Some(run.first.clone()));
        let between_runs: Vec<KeyRange> = [Vec::new()].into_iter().chain(starts).zip(ends.chain([None])).collect();

        let prefixes = prefixes.iter().map(|prefix| (prefix.0.clone(), prefix.prefix_end().map(|end| end.0)));
        intersect(&intersect(&Vec::from_iter(prefixes), readable), &between_runs)
    }

    pub fn finder(&self) -> RunFinder {
        let skipped = self.runs.iter().map(|run| Run { listed: 0, ..run.clone() }).collect();
        RunFinder { skipped, current: None, found: Vec::new() }
    }

    /// Returns the number of listed keys that the next key count will skip.
    pub fn update(&mut self, mut finder: RunFinder) -> u64 {
        while let Some(run) = finder.skipped.pop_front() {
            finder.extend(run);
        }
        finder.close();
        self.runs = finder.found;
        self.runs.iter().map(|run| run.listed).sum()
    }
}

fn intersect(a: &[KeyRange], b: &[KeyRange]) -> Vec<KeyRange> {
    let mut common = Vec::new();
    for ((a_from, a_end), (b_from, b_end)) in a.iter().flat_map(|a| b.iter().map(move |b| (a, b))) {
        let (from, end) = (a_from.max(b_from), a_end.iter().chain(b_end).min());
        // No key is below a zero byte, and as the end of a range it means all keys.
        if end.is_none_or(|end| from < end && end[..] != [0]) {
            common.push((from.clone(), end.cloned()));
        }
    }
    common
}

impl RunFinder {
    /// Keys must be added in ascending order.
    pub fn add(&mut self, key: &[u8], has_lease: bool) {
        while self.skipped.front().is_some_and(|run| run.first[..] < *key)
            && let Some(run) = self.skipped.pop_front()
        {
            self.extend(run);
        }

        if has_lease {
            self.extend(Run { first: key.to_vec(), last: key.to_vec(), keys: 1, listed: 1 });
        } else {
            self.close();
        }
    }

    fn extend(&mut self, next: Run) {
        match &mut self.current {
            Some(run) if folders_of(&run.last).nth(1) == folders_of(&next.first).nth(1) => {
                (run.last, run.keys, run.listed) = (next.last, run.keys + next.keys, run.listed + next.listed);
            }
            _ => {
                self.close();
                self.current = Some(next);
            }
        }
    }

    fn close(&mut self) {
        self.found.extend(self.current.take().filter(|run| run.keys >= MIN_KEYS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Returns the keys that a complete key count lists.
    fn list(leased: &mut LeasedRanges, keys: &BTreeMap<String, bool>) -> Vec<String> {
        let (ranges, mut finder) = (leased.ranges_to_list(&[Key::default()], &[(Vec::new(), None)]), leased.finder());
        let is_listed = |key: &[u8]| {
            ranges.iter().any(|(from, end)| from[..] <= *key && end.as_ref().is_none_or(|end| *key < end[..]))
        };
        let listed = Vec::from_iter(keys.keys().filter(|key| is_listed(key.as_bytes())).cloned());
        listed.iter().for_each(|key| finder.add(key.as_bytes(), keys[key]));
        leased.update(finder);
        listed
    }

    #[test]
    fn leased_keys_are_listed_once_a_day_and_hide_no_other_folder() {
        let (mut leased, mut keys) = (LeasedRanges::default(), BTreeMap::new());
        leased.forget_if_outdated(false, Timestamp(0));
        keys.extend(
            ["/events/", "/sessions/"].iter().flat_map(|name| (1000..1500).map(move |n| (format!("{name}{n}"), true))),
        );
        keys.insert("/sessions/1250-config".to_owned(), false);
        assert_eq!(list(&mut leased, &keys).len(), 1001);

        keys.extend([("/fleet/a".to_owned(), false), ("/sessions/1500".to_owned(), true)]);
        assert_eq!(list(&mut leased, &keys), ["/fleet/a", "/sessions/1250-config", "/sessions/1500"]);
        assert_eq!(list(&mut leased, &keys), ["/fleet/a", "/sessions/1250-config"]);
        assert_eq!(leased.skipped_keys(None)[0], b"/events/1000");

        leased.forget_if_outdated(false, Timestamp(MAX_AGE_MILLIS.cast_signed()));
        assert_eq!(list(&mut leased, &keys).len(), 1003);
    }

    #[test]
    fn only_the_readable_part_of_a_prefix_is_listed() {
        let range = |from: &str, end: &str| (from.as_bytes().to_vec(), Some(end.as_bytes().to_vec()));
        let ranges = LeasedRanges::default()
            .ranges_to_list(&[Key::raw("/a/"), Key::raw("/c/")], &[range("/a/x", "/b0"), range("/d", "/e")]);

        assert_eq!(ranges, [range("/a/x", "/a0")]);
    }
}
