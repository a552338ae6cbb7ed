//! What a search found, and how that is told. Invariant: what was not looked at is never passed off as searched. Who asks,
//! and for how long, is the search's.

use crate::{
    format,
    pages::keys::{
        reading::Reading,
        tree::{Row, What},
    },
};
use quorate_domain::keys::{Hit, Key, KeySearch, SearchPage};

/// What was found so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Found {
    /// The question.
    pub(super) asked: KeySearch,
    pub(super) hits: Vec<Hit>,
    pub(super) reading: Reading,
    pub(super) note: String,
    pub(super) next: Option<Key>,
}

impl Found {
    /// Takes an answer in; whether it is to go on by itself: not where all was looked at, it would read too much, or `enough` was found.
    pub(super) fn take(&mut self, page: SearchPage, enough: usize) -> bool {
        self.reading.take(&page);
        self.hits.extend(page.hits);
        (self.note, self.next) = (page.note, page.next);
        self.next.is_some() && !self.reading.is_spent() && self.hits.len() < enough
    }

    /// `12 found · looked at 12 000 of 1 002 341 keys, 48 MiB read`.
    pub(super) fn words(&self, busy: bool) -> String {
        let mut words = vec![
            format!("{} found", format::count(self.hits.len() as u64)),
            format!("searched {}", self.reading.words()),
        ];
        if !busy && self.next.is_some() {
            let why = if self.reading.is_spent() { "paused to limit load on etcd" } else { "incomplete" };
            words.push(why.to_owned());
        }
        words.join(" · ")
    }

    /// The hits in `range` as rows.
    pub(super) fn rows(&self, range: std::ops::Range<usize>) -> Vec<Row> {
        let hits = self.hits.get(range.start..range.end.min(self.hits.len())).unwrap_or_default();
        let row = |(n, hit): (usize, &Hit)| Row {
            index: range.start + n,
            what: What::Key,
            name: hit.key.clone(),
            label: hit.key.to_string(),
            depth: 1,
            keys: None,
            size: hit.meta.size.map(|size| size.0),
            note: hit.excerpt.clone(),
            position: (range.start + n + 1, self.next.is_none().then_some(self.hits.len())),
        };
        hits.iter().enumerate().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::wide::Wide;

    fn page(names: &[&str], read: u64, next: Option<&str>) -> SearchPage {
        let hits = names.iter().map(|name| hit(name)).collect();
        let (looked, read, of) = (Wide(1000), Wide(read), Some(Wide(4000)));
        SearchPage { hits, next: next.map(Key::raw), looked, read, of, note: String::new() }
    }

    fn hit(name: &str) -> Hit {
        Hit { key: Key::raw(name), meta: crate::sample::key_meta(), excerpt: "…x…".into() }
    }

    #[test]
    fn a_search_goes_on_until_it_is_through_has_enough_or_costs_too_much() {
        let mut found = Found::default();
        assert!(found.take(page(&["/a"], 2048, Some("/b")), 3));
        let said = |found: &Found, busy| found.words(busy).replace('\u{202f}', " ");
        assert_eq!(said(&found, true), "1 found · searched 1 000 of 4 000 keys, 2 KiB read");
        assert!(!found.take(page(&["/c", "/d"], 0, Some("/d")), 3), "enough");
        assert!(said(&found, false).ends_with(" · incomplete"));
        assert!(!found.take(page(&[], 1 << 30, Some("/e")), 9), "too much");
        assert!(said(&found, false).ends_with("to limit load on etcd"));
        assert!(!found.take(page(&[], 0, None), 9) && said(&found, false).ends_with("read"), "all");
    }

    #[test]
    fn hits_are_rows_by_their_whole_names() {
        let found = Found { hits: vec![hit("/a/b"), hit("/c")], ..Found::default() };
        let rows = found.rows(1..32);
        assert_eq!(rows.len(), 1);
        assert_eq!((rows[0].index, rows[0].label.as_str(), rows[0].position), (1, "/c", (2, Some(2))));
        assert!(found.rows(5..9).is_empty());
    }
}
