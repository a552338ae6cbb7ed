//! Lists a page of the keys and folders under a prefix. The cost depends on the number of entries: folders are skipped,
//! and their keys are counted per block. Keys that are not visible are neither listed nor counted.

use super::cursor::IndexCursor;
use super::{Child, KeyIndex, child, key_after_entry};
use crate::visible::{KeyRange, VisibleKeys, clip};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyEntry, KeyQuery, MAX_PAGE_SIZE};

struct PageBuilder<'a> {
    index: &'a KeyIndex,
    query: &'a KeyQuery,
    ranges: &'a [KeyRange],
    cursor: IndexCursor<'a>,
    limit: usize,
    entries: Vec<KeyEntry>,
}

impl KeyIndex {
    /// Returns the entries under the prefix, the cursor for the next page, and the number of visible keys under the
    /// prefix.
    pub fn page(&self, query: &KeyQuery, visible: &VisibleKeys) -> (Vec<KeyEntry>, Option<Key>, u64) {
        let ranges = visible.ranges_under(query.prefix.as_bytes());
        let total = self.count_in(&ranges);
        let limit = query.limit.clamp(1, MAX_PAGE_SIZE) as usize;
        let mut page = PageBuilder {
            index: self,
            query,
            ranges: &ranges,
            cursor: IndexCursor::new(self),
            limit,
            entries: Vec::new(),
        };
        let more = if query.descending { page.fill_descending() } else { page.fill_ascending() };
        let next = if more { page.entries.last().map(|entry| entry.name.clone()) } else { None };
        (page.entries, next, total)
    }
}

impl PageBuilder<'_> {
    /// Fills the page in ascending order. Returns whether there are more entries.
    fn fill_ascending(&mut self) -> bool {
        let KeyQuery { prefix, separator, after, .. } = self.query;
        let (prefix, separator) = (prefix.as_bytes(), separator.as_bytes());
        let mut from = match after.as_ref().map(|after| key_after_entry(after, prefix, separator)) {
            None => Vec::new(),
            Some(Some(from)) => from,
            Some(None) => return false,
        };
        for range in self.ranges {
            let Some((start, end)) = clip(range, &from, None) else { continue };
            self.cursor.seek(&start);
            while let Some((key, meta)) = self.cursor.current().filter(|(key, _)| is_before_end(key, end.as_deref())) {
                if self.entries.len() == self.limit {
                    return true;
                }
                match child(key, prefix, separator) {
                    Child::Key => {
                        let meta = Some(self.index.meta(meta));
                        self.entries.push(KeyEntry { name: Key(key.to_vec()), meta, keys: None });
                        self.cursor.step();
                    }
                    Child::Folder(name) => {
                        let name = Key(name.to_vec());
                        let Some(folder_end) = name.prefix_end() else {
                            self.push_folder(name);
                            return false;
                        };
                        let first = self.cursor.position();
                        from = folder_end.0;
                        self.cursor.seek(&from);
                        if is_before_end(&from, end.as_deref()) {
                            // The whole folder is visible, and both of its ends are already known.
                            let keys = Some(JsonU64(self.index.count_between(first, self.cursor.position())));
                            self.entries.push(KeyEntry { name, meta: None, keys });
                        } else {
                            self.push_folder(name);
                        }
                    }
                }
            }
        }
        false
    }

    /// Fills the page in descending order. Returns whether there are more entries.
    fn fill_descending(&mut self) -> bool {
        let KeyQuery { prefix, separator, after, .. } = self.query;
        // The page ends before the name in `after`. Even for a folder, all keys of earlier entries sort before it.
        let mut to = after.as_ref().map(|after| after.0.clone());
        for range in self.ranges.iter().rev() {
            while let Some((start, end)) = clip(range, &[], to.as_deref()) {
                self.cursor.seek_end(end.as_deref());
                if !self.cursor.step_back() {
                    return false;
                }
                let Some((key, meta)) = self.cursor.current().filter(|(key, _)| *key >= start.as_slice()) else {
                    break;
                };
                if self.entries.len() == self.limit {
                    return true;
                }
                match child(key, prefix.as_bytes(), separator.as_bytes()) {
                    Child::Key => {
                        to = Some(key.to_vec());
                        let meta = Some(self.index.meta(meta));
                        self.entries.push(KeyEntry { name: Key(key.to_vec()), meta, keys: None });
                    }
                    Child::Folder(name) => {
                        to = Some(name.to_vec());
                        let name = Key(name.to_vec());
                        self.push_folder(name);
                    }
                }
            }
        }
        false
    }

    /// Adds a folder with the count of its visible keys.
    fn push_folder(&mut self, name: Key) {
        let end = name.prefix_end();
        let parts =
            self.ranges.iter().filter_map(|range| clip(range, name.as_bytes(), end.as_ref().map(Key::as_bytes)));
        let keys = parts.map(|(from, end)| self.index.count(&from, end.as_deref())).sum();
        self.entries.push(KeyEntry { name, meta: None, keys: Some(JsonU64(keys)) });
    }
}

fn is_before_end(key: &[u8], end: Option<&[u8]>) -> bool {
    end.is_none_or(|end| key < end)
}
