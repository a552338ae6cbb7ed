//! The set of keys that a user may see, as ranges.
//!
//! The ranges are sorted, half-open and non-empty, and are neither overlapping nor adjacent, so iterating over them
//! yields only visible keys, each once. `core::keys` derives the ranges from key rules and etcd's permissions.

use quorate_domain::keys::Key;
pub use quorate_etcd::pager::KeyRange;
use quorate_etcd::{EtcdError, MemberClient, RangeEnd};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VisibleKeys {
    ranges: Vec<KeyRange>,
}

impl VisibleKeys {
    pub fn all() -> Self {
        Self { ranges: vec![(Vec::new(), None)] }
    }

    /// The keys under any of `prefixes`. No prefixes means no keys.
    pub fn from_prefixes(prefixes: impl IntoIterator<Item = Key>) -> Self {
        Self::normalized(prefixes.into_iter().map(|prefix| {
            let end = prefix.prefix_end().map(|end| end.0);
            (prefix.0, end)
        }))
    }

    /// The keys in any of `ranges`, given in etcd's notation.
    pub fn from_ranges(ranges: impl IntoIterator<Item = (Vec<u8>, RangeEnd)>) -> Self {
        Self::normalized(ranges.into_iter().map(|(from, end)| {
            let end = match end {
                RangeEnd::Single => Some(Key(from.clone()).successor().0),
                RangeEnd::Before(end) => Some(end),
                RangeEnd::Last => None,
            };
            (from, end)
        }))
    }

    /// The keys that the client's etcd user may read.
    pub async fn readable_by(client: &MemberClient, deadline: Duration) -> Result<Self, EtcdError> {
        Ok(client.granted_ranges(deadline).await?.map_or_else(Self::all, |granted| {
            Self::from_ranges(granted.into_iter().filter(|range| range.read).map(|range| (range.from, range.end)))
        }))
    }

    fn normalized(ranges: impl Iterator<Item = KeyRange>) -> Self {
        let mut ranges: Vec<KeyRange> =
            ranges.filter(|(from, end)| end.as_ref().is_none_or(|end| from < end)).collect();
        ranges.sort();
        let mut joined: Vec<KeyRange> = Vec::with_capacity(ranges.len());
        for (from, end) in ranges {
            match joined.last_mut() {
                Some((_, last)) if last.as_ref().is_none_or(|last| from <= *last) => *last = max_end(last.take(), end),
                _ => joined.push((from, end)),
            }
        }
        Self { ranges: joined }
    }

    #[must_use]
    pub fn intersect(&self, second: &Self) -> Self {
        let overlaps = self.ranges.iter().flat_map(|(from, end)| second.ranges_within(from, end.as_deref()));
        Self::normalized(overlaps)
    }

    pub fn is_all(&self) -> bool {
        matches!(&self.ranges[..], [(from, None)] if from.is_empty())
    }

    /// Prefixes under which every key is visible. The parts of a range that form no prefix are left out.
    pub fn prefixes(&self) -> Vec<Key> {
        let mut prefixes = Vec::new();
        for (from, end) in &self.ranges {
            // Adjacent prefixes were merged into one range.
            let adjacent = std::iter::successors(Some(Key(from.clone())), Key::prefix_end);
            prefixes.extend(adjacent.take_while(|prefix| {
                end.as_ref().is_none_or(|end| prefix.prefix_end().is_some_and(|own| own.0 <= *end))
            }));
        }
        prefixes
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        let after = self.ranges.partition_point(|(from, _)| from.as_slice() <= key);
        after.checked_sub(1).is_some_and(|index| self.ranges[index].1.as_ref().is_none_or(|end| key < end.as_slice()))
    }

    /// Returns the visible ranges under `prefix`, in order. An end of `None` means no upper bound.
    pub fn ranges_under(&self, prefix: &[u8]) -> Vec<KeyRange> {
        let end = Key(prefix.to_vec()).prefix_end();
        self.ranges_within(prefix, end.as_ref().map(Key::as_bytes)).collect()
    }

    pub fn ranges_under_from(&self, prefix: &[u8], from: &[u8]) -> Vec<KeyRange> {
        self.ranges_under(prefix).iter().filter_map(|range| clip(range, from, None)).collect()
    }

    pub(crate) fn ranges_within<'a>(
        &'a self,
        from: &'a [u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = KeyRange> + 'a {
        self.ranges.iter().filter_map(move |range| clip(range, from, end))
    }
}

pub(crate) fn clip(range: &KeyRange, from: &[u8], end: Option<&[u8]>) -> Option<KeyRange> {
    let from = range.0.as_slice().max(from);
    let end = match (range.1.as_deref(), end) {
        (Some(first), Some(second)) => Some(first.min(second)),
        (first, second) => first.or(second),
    };
    end.is_none_or(|end| from < end).then(|| (from.to_vec(), end.map(<[u8]>::to_vec)))
}

fn max_end(first: Option<Vec<u8>>, second: Option<Vec<u8>>) -> Option<Vec<u8>> {
    Some(first?.max(second?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![Just(0), Just(b'a'), Just(b'b'), Just(255)], 0..4)
    }

    #[test]
    fn empty_prefix_list_hides_all_keys_and_an_empty_prefix_shows_all() {
        assert!(VisibleKeys::from_prefixes([]).ranges_under(b"").is_empty());
        assert!(VisibleKeys::from_prefixes([Key::default()]).is_all() && VisibleKeys::all().is_all());
        assert!(!VisibleKeys::from_prefixes([Key::raw("/a/")]).is_all());
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let visible = VisibleKeys::from_ranges([
            (b"b".to_vec(), RangeEnd::Before(b"d".to_vec())),
            (b"x".to_vec(), RangeEnd::Single),
            (b"a".to_vec(), RangeEnd::Before(b"b".to_vec())),
        ]);
        assert_eq!(
            visible.ranges_under(b""),
            [(b"a".to_vec(), Some(b"d".to_vec())), (b"x".to_vec(), Some(b"x\0".to_vec()))]
        );
        assert!(
            visible.contains(b"c") && visible.contains(b"x") && !visible.contains(b"d") && !visible.contains(b"x1")
        );
    }

    #[test]
    fn prefixes_cover_no_hidden_key() {
        let prefixes = ["/a", "/b", "/x/"].map(Key::raw);
        assert_eq!(VisibleKeys::from_prefixes(prefixes.clone()).prefixes(), prefixes);
        assert!(VisibleKeys::from_ranges([(b"/a".to_vec(), RangeEnd::Single)]).prefixes().is_empty());
    }

    proptest! {
        #[test]
        fn key_is_visible_if_and_only_if_a_prefix_matches(prefixes in vec(key(), 0..5), others in vec(key(), 0..5), query_prefix in key(), key in key()) {
            let has_prefix = |prefixes: &[Vec<u8>]| prefixes.iter().any(|prefix| key.starts_with(prefix));
            let first = VisibleKeys::from_prefixes(prefixes.iter().cloned().map(Key));
            let second = VisibleKeys::from_prefixes(others.iter().cloned().map(Key));
            prop_assert_eq!(first.contains(&key), has_prefix(&prefixes));
            prop_assert_eq!(first.intersect(&second).contains(&key), has_prefix(&prefixes) && has_prefix(&others));
            let parts = first.ranges_under(&query_prefix);
            let inside = parts.iter().filter(|(from, end)| *from <= key && end.as_ref().is_none_or(|end| key < *end)).count();
            prop_assert_eq!(inside, usize::from(key.starts_with(&query_prefix) && has_prefix(&prefixes)));
            prop_assert!(parts.windows(2).all(|pair| pair[0].1.as_ref().is_some_and(|end| *end < pair[1].0)));
        }
    }
}
