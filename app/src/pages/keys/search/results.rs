//! The accumulated results of a search and their status line. An incomplete search is always reported as incomplete.

use crate::format;
use crate::pages::keys::scan_progress::ScanProgress;
use crate::pages::keys::tree::{Row, RowKind};
use quorate_domain::keys::{Hit, Key, KeySearch, SearchPage};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SearchResults {
    pub(super) query: KeySearch,
    pub(super) hits: Vec<Hit>,
    pub(super) progress: ScanProgress,
    pub(super) note: String,
    pub(super) next: Option<Key>,
}

impl SearchResults {
    /// Adds a page of hits. Returns whether to continue automatically: false at the last page, when the read budget is
    /// spent, or at `max_hits`.
    pub(super) fn add_page(&mut self, page: SearchPage, max_hits: usize) -> bool {
        self.progress.add_page(&page);
        self.hits.extend(page.hits);
        (self.note, self.next) = (page.note, page.next);
        self.next.is_some() && !self.progress.is_budget_spent() && self.hits.len() < max_hits
    }

    /// Formats the status, such as `12 found · searched 12 000 of 1 002 341 keys, 48 MiB read`.
    pub(super) fn status_text(&self, busy: bool) -> String {
        let mut parts = vec![
            format!("{} found", format::count(self.hits.len() as u64)),
            format!("searched {}", self.progress.summary()),
        ];
        if !busy && self.next.is_some() {
            let reason = if self.progress.is_budget_spent() { "paused to limit load on etcd" } else { "incomplete" };
            parts.push(reason.to_owned());
        }
        parts.join(" · ")
    }

    /// The hits in `range` as rows.
    pub(super) fn rows(&self, range: std::ops::Range<usize>) -> Vec<Row> {
        let hits = self.hits.get(range.start..range.end.min(self.hits.len())).unwrap_or_default();
        let row = |(n, hit): (usize, &Hit)| Row {
            index: range.start + n,
            kind: RowKind::Key,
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
    use quorate_domain::json_u64::JsonU64;

    fn page(names: &[&str], read: u64, next: Option<&str>) -> SearchPage {
        let hits = names.iter().map(|name| hit(name)).collect();
        let (scanned, read, total) = (JsonU64(1000), JsonU64(read), Some(JsonU64(4000)));
        SearchPage { hits, next: next.map(Key::raw), scanned, bytes_read: read, total, note: String::new() }
    }

    fn hit(name: &str) -> Hit {
        Hit { key: Key::raw(name), meta: crate::sample::key_meta(), excerpt: "…x…".into() }
    }

    #[test]
    fn search_stops_when_pages_run_out_or_the_result_limit_or_read_limit_is_reached() {
        let mut results = SearchResults::default();
        assert!(results.add_page(page(&["/a"], 2048, Some("/b")), 3));
        let status = |results: &SearchResults, busy| results.status_text(busy).replace('\u{202f}', " ");
        assert_eq!(status(&results, true), "1 found · searched 1 000 of 4 000 keys, 2 KiB read");
        assert!(!results.add_page(page(&["/c", "/d"], 0, Some("/d")), 3), "hit limit reached");
        assert!(status(&results, false).ends_with(" · incomplete"));
        assert!(!results.add_page(page(&[], 1 << 30, Some("/e")), 9), "read budget spent");
        assert!(status(&results, false).ends_with("to limit load on etcd"));
        assert!(!results.add_page(page(&[], 0, None), 9) && status(&results, false).ends_with("read"), "last page");
    }

    #[test]
    fn hit_rows_show_full_key_names() {
        let results = SearchResults { hits: vec![hit("/a/b"), hit("/c")], ..SearchResults::default() };
        let rows = results.rows(1..32);
        assert_eq!(rows.len(), 1);
        assert_eq!((rows[0].index, rows[0].label.as_str(), rows[0].position), (1, "/c", (2, Some(2))));
        assert!(results.rows(5..9).is_empty());
    }
}
