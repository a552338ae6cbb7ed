//! Reloads part of a level after one of its keys has changed.
//!
//! The response replaces only the range that it covers. Other entries stay in place, and entries beyond the loaded
//! range are not added.

use super::{LoadState, Row, RowKind, RowRef, Tree};
use quorate_domain::keys::{Key, KeyEntry, KeyPage};
use std::ops::Range;

/// Whether `a` comes before `b` in the list's order.
fn precedes(a: &Key, b: &Key, descending: bool) -> bool {
    if descending { a > b } else { a < b }
}

impl Tree {
    /// The number of loaded entries in a level.
    pub(in super::super) fn loaded_count(&self, prefix: &Key) -> usize {
        self.levels.iter().find(|level| level.prefix == *prefix).map_or(0, |level| level.entries.len())
    }

    /// The last entry that precedes `key` and is not a folder containing it. `None` if there is no such entry.
    pub(in super::super) fn entry_before(&self, prefix: &Key, key: &Key, descending: bool) -> Option<Key> {
        let level = self.levels.iter().find(|level| level.prefix == *prefix)?;
        let contains_key = |entry: &KeyEntry| entry.meta.is_none() && entry.name.is_prefix_of(key.as_bytes());
        let is_before = |entry: &&KeyEntry| precedes(&entry.name, key, descending) && !contains_key(entry);
        level.entries.iter().rev().find(is_before).map(|entry| entry.name.clone())
    }

    /// The root and the levels that have one of `rows`, each with the entry before its first such row.
    pub(in super::super) fn windows(&self, rows: Range<usize>) -> Vec<(Key, Option<Key>)> {
        let rows = self.rows.iter().skip(rows.start).take(rows.len());
        let idle = self.levels.iter().enumerate().filter(|(_, level)| level.load_state == LoadState::Idle);
        let windows = idle.filter_map(|(index, level)| {
            let first = rows.clone().find(|row| row.level == index).map(|row| row.entry.unwrap_or(level.entries.len()));
            let first = first.or(level.prefix.is_empty().then_some(0))?;
            Some((level.prefix.clone(), level.entries[..first].last().map(|entry| entry.name.clone())))
        });
        windows.collect()
    }

    /// How far the first of some earlier `rows` that still exists has moved.
    pub(in super::super) fn displacement(&self, rows: &[Row]) -> isize {
        let moved = rows.iter().filter(|row| row.is_entry()).find_map(|row| {
            let is_same =
                |entry: &KeyEntry| entry.name == row.name && entry.meta.is_some() == (row.kind == RowKind::Key);
            let shows_row = |at: &RowRef| at.entry.is_some_and(|entry| is_same(&self.levels[at.level].entries[entry]));
            Some(self.rows.iter().position(shows_row)? as isize - row.index as isize)
        });
        moved.unwrap_or(0)
    }

    /// Replaces the entries that follow `after` with `page`.
    pub(in super::super) fn patch(&mut self, prefix: &Key, after: Option<&Key>, page: KeyPage, descending: bool) {
        let Some(level) = self.level(prefix) else { return };
        let loaded_entries = &level.entries;
        let from = match after {
            None => 0,
            Some(after) => match loaded_entries.iter().position(|entry| entry.name == *after) {
                Some(index) => index + 1,
                // The `after` entry was removed during the request, and its removal triggers another reload.
                None => return,
            },
        };
        // Without a next page, the response covers the rest of the level.
        let last = page.next.as_ref().and_then(|_| page.entries.last()).map(|entry| entry.name.clone());
        let is_covered = |entry: &&KeyEntry| last.as_ref().is_none_or(|last| !precedes(last, &entry.name, descending));
        let to = from + loaded_entries.iter().skip(from).take_while(is_covered).count();
        let mut entries = page.entries;
        let end = loaded_entries.last().map(|entry| entry.name.clone());
        if level.next.is_some() {
            // Entries beyond the loaded range arrive with the next page.
            entries.retain(|entry| end.as_ref().is_some_and(|end| !precedes(end, &entry.name, descending)));
        } else if to == loaded_entries.len() {
            level.next = page.next;
        }
        level.entries.splice(from..to, entries);
        level.revision = Some(page.revision);
        level.keys = page.keys.or(level.keys);
        self.rebuild_rows();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::{key_entry as entry, key_folder as folder, key_page as page};
    use quorate_domain::json_u64::JsonU64;

    fn names(tree: &Tree) -> Vec<String> {
        tree.rows(0..tree.len()).iter().map(|row| row.name.to_string()).collect()
    }

    /// Patches the tree at `key` with a simulated server response.
    fn patch_at(tree: &mut Tree, key: &str, entries: Vec<KeyEntry>, next: Option<&str>) {
        let before = tree.entry_before(&Key::default(), &Key::raw(key), false);
        tree.patch(&Key::default(), before.as_ref(), page(entries, next), false);
    }

    #[test]
    fn patch_applies_key_changes_to_a_partially_loaded_tree() {
        let mut tree = Tree::from_root_page(page(["a", "c", "e", "g"].map(entry).to_vec(), Some("g")));
        patch_at(&mut tree, "d", vec![entry("d"), entry("e")], Some("e"));
        assert_eq!(names(&tree), ["a", "c", "d", "e", "g", ""], "the More row remains");
        patch_at(&mut tree, "d", vec![entry("e"), entry("g")], Some("g"));
        assert_eq!(names(&tree), ["a", "c", "e", "g", ""]);
        patch_at(&mut tree, "a", vec![entry("c"), entry("e")], Some("e"));
        assert_eq!(names(&tree), ["c", "e", "g", ""], "the first key was deleted");
        let mut written = entry("e");
        written.meta.as_mut().expect("a key").mod_revision = JsonU64(77);
        patch_at(&mut tree, "e", vec![written, entry("g")], Some("g"));
        assert_eq!(names(&tree), ["c", "e", "g", ""]);
        assert_eq!(
            tree.entry(&Key::raw("e")).and_then(|e| e.meta.as_ref()).map(|meta| meta.mod_revision),
            Some(JsonU64(77))
        );
    }

    #[test]
    fn tree_patch_appends_keys_after_the_last_row_only_if_all_pages_are_loaded() {
        let mut tree = Tree::from_root_page(page(["a", "c"].map(entry).to_vec(), Some("c")));
        patch_at(&mut tree, "x", vec![entry("d"), entry("x")], None);
        assert_eq!(names(&tree), ["a", "c", ""], "d comes with the next page");
        let mut fully_loaded = Tree::from_root_page(page(["a", "c"].map(entry).to_vec(), None));
        patch_at(&mut fully_loaded, "x", vec![entry("x")], None);
        assert_eq!(names(&fully_loaded), ["a", "c", "x"]);
        patch_at(&mut fully_loaded, "y", vec![entry("y"), entry("z")], Some("z"));
        assert_eq!(names(&fully_loaded), ["a", "c", "x", "y", "z", ""], "concurrent writes exceed one response");
    }

    #[test]
    fn patch_updates_the_folder_key_count_in_either_sort_order() {
        let mut tree = Tree::from_root_page(page(vec![entry("/a"), folder("/a/", 2), entry("/b")], Some("/b")));
        assert_eq!(tree.entry_before(&Key::default(), &Key::raw("/a/x"), false), Some(Key::raw("/a")));
        patch_at(&mut tree, "/a/x", vec![folder("/a/", 3), entry("/b")], Some("/b"));
        assert_eq!(tree.row(1).and_then(|row| row.keys), Some(3));
        let reversed = Tree::from_root_page(page(vec![entry("/b"), folder("/a/", 2), entry("/a")], Some("/a")));
        assert_eq!(reversed.entry_before(&Key::default(), &Key::raw("/a/x"), true), Some(Key::raw("/b")));
        let mut reversed = reversed;
        reversed.patch(&Key::default(), Some(&Key::raw("/b")), page(vec![folder("/a/", 3)], Some("/a/")), true);
        assert_eq!(names(&reversed), ["/b", "/a/", "/a", ""]);
        assert_eq!(reversed.row(1).and_then(|row| row.keys), Some(3));
    }
}
