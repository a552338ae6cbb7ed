//! Searches an index. Each call scans keys in order and returns a cursor for the next call. A call scans at least one
//! block, so a search finishes however often it is interrupted.

use super::block::IndexedMeta;
use super::cursor::IndexCursor;
use super::{KeyIndex, MAX_BLOCK_KEYS, RevisionCutoff};
use crate::matcher::Matcher;
use crate::visible::{VisibleKeys, clip};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Hit, Key, KeySearch, SearchPage};

const DEFAULT_HIT_LIMIT: u32 = 100;
const MAX_HIT_LIMIT: u32 = 1000;

pub(crate) struct MetaFilter {
    lease: Option<u64>,
    min_mod_revision: Option<u64>,
    size_range: Option<(u64, u64)>,
    /// The number of keys that might match but whose value size is unknown.
    unknown_size_keys: u64,
}

impl MetaFilter {
    pub fn new(search: &KeySearch, min_mod_revision: Option<u64>) -> Self {
        let (min, max) = (search.min_size, search.max_size);
        let sizes = (min.is_some() || max.is_some())
            .then(|| (min.map_or(0, |size| size.0), max.map_or(u64::MAX, |size| size.0)));
        Self { lease: search.lease.map(|lease| lease.0), min_mod_revision, size_range: sizes, unknown_size_keys: 0 }
    }

    /// Whether the metadata matches. Also counts keys of unknown size.
    pub fn matches(&mut self, meta: IndexedMeta) -> bool {
        let lease_and_revision_match = self.lease.is_none_or(|lease| meta.lease == lease)
            && self.min_mod_revision.is_none_or(|revision| meta.mod_revision >= revision);
        lease_and_revision_match
            && match (self.size_range, meta.size) {
                (None, _) => true,
                (Some((min, max)), Some(size)) => (min..=max).contains(&size),
                (Some(_), None) => {
                    self.unknown_size_keys += 1;
                    false
                }
            }
    }

    pub fn note(&self) -> String {
        match self.unknown_size_keys {
            0 => String::new(),
            1 => "The value size of 1 key is unknown. Scan sizes to include it.".to_owned(),
            count => format!("The value sizes of {count} keys are unknown. Scan sizes to include them."),
        }
    }
}

pub(crate) fn hit_limit(search: &KeySearch) -> usize {
    (if search.limit == 0 { DEFAULT_HIT_LIMIT } else { search.limit.min(MAX_HIT_LIMIT) }) as usize
}

impl KeyIndex {
    /// Searches key names from `after` until the hit limit is reached, `should_stop` returns true or all keys are scanned.
    /// `should_stop` is called every few hundred keys.
    pub fn search(
        &self,
        search: &KeySearch,
        matcher: &Matcher,
        visible: &VisibleKeys,
        should_stop: impl FnMut() -> bool,
    ) -> SearchPage {
        let mut incremental_search = IncrementalSearch::new(search);
        incremental_search.resume(self, matcher, visible, should_stop);
        incremental_search.into_page()
    }
}

/// A search that runs in several steps. The index may change between steps.
pub(crate) struct IncrementalSearch<'a> {
    search: &'a KeySearch,
    filter: MetaFilter,
    /// The search resumes after this key.
    after: Option<Key>,
    hits: Vec<Hit>,
    scanned: u64,
    total: u64,
    revision_cutoff: Option<RevisionCutoff>,
}

impl<'a> IncrementalSearch<'a> {
    pub fn new(search: &'a KeySearch) -> Self {
        let after = search.after.clone();
        let filter = MetaFilter::new(search, None);
        Self { search, filter, after, hits: Vec::new(), scanned: 0, total: 0, revision_cutoff: None }
    }

    /// Continues until the hit limit is reached, `should_stop` returns true or all keys are scanned. Returns whether the
    /// search is finished.
    pub fn resume(
        &mut self,
        index: &KeyIndex,
        matcher: &Matcher,
        visible: &VisibleKeys,
        mut should_stop: impl FnMut() -> bool,
    ) -> bool {
        self.revision_cutoff = self.search.changed_since.map(|moment| index.changed_since(moment));
        self.filter.min_mod_revision =
            self.revision_cutoff.as_ref().map(|revision_cutoff| revision_cutoff.first_revision);
        let ranges = visible.ranges_under(self.search.prefix.as_bytes());
        self.total = index.count_in(&ranges);
        let limit = hit_limit(self.search);
        let start = self.after.take().map(|after| after.successor().0).unwrap_or_default();
        let literal = Key(matcher.literal_prefix().to_vec());
        let literal_end = literal.prefix_end();
        let mut scanned = 0_u64;
        let (mut cursor, mut end_cursor) = (IndexCursor::new(index), IndexCursor::new(index));
        for range in &ranges {
            let first = start.as_slice().max(literal.as_bytes());
            let Some((from, end)) = clip(range, first, literal_end.as_ref().map(Key::as_bytes)) else { continue };
            cursor.seek(&from);
            end_cursor.seek_end(end.as_deref());
            let to = end_cursor.position();
            while let Some((key, meta)) = cursor.current().filter(|_| cursor.position() < to) {
                scanned += 1;
                self.scanned += 1;
                if matcher.matches_key(key) && self.filter.matches(meta) {
                    self.hits.push(Hit { key: Key(key.to_vec()), meta: index.meta(meta), excerpt: String::new() });
                }
                let limit_reached = self.hits.len() >= limit;
                if limit_reached || (scanned.is_multiple_of(MAX_BLOCK_KEYS as u64) && should_stop()) {
                    self.after = Some(Key(key.to_vec()));
                    return limit_reached;
                }
                cursor.step();
            }
        }
        true
    }

    pub fn into_page(self) -> SearchPage {
        let note = join_notes([
            self.revision_cutoff.map(|revision_cutoff| revision_cutoff.note).unwrap_or_default(),
            self.filter.note(),
        ]);
        let (scanned, total) = (JsonU64(self.scanned), Some(JsonU64(self.total)));
        SearchPage { hits: self.hits, next: self.after, scanned, bytes_read: JsonU64(0), total, note }
    }
}

pub(crate) fn join_notes(notes: [String; 2]) -> String {
    notes.into_iter().filter(|note| !note.is_empty()).collect::<Vec<_>>().join(" ")
}
