//! The folders and keys that were read so far, and the rows that they make. Invariant: pure; a row is a place in a level, so
//! that a hundred thousand of them are a list of numbers and only those in sight become text. How a part of a level is read again is
//! `patch`'s.

mod patch;

use quorate_domain::{
    Problem,
    json_u64::JsonU64,
    keys::{Key, KeyEntry, KeyPage},
};
use std::ops::Range;

/// How the reading of a level stands.
#[derive(Clone, Debug, PartialEq)]
enum LoadState {
    Idle,
    Busy,
    Failed(String),
}

/// What lies below one prefix, as far as it was read.
#[derive(Clone, Debug, PartialEq)]
struct Level {
    prefix: Key,
    open: bool,
    entries: Vec<KeyEntry>,
    next: Option<Key>,
    revision: Option<JsonU64>,
    keys: Option<JsonU64>,
    load_state: LoadState,
}

/// Where a row comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowRef {
    level: usize,
    /// None for the row that stands for what was not read yet.
    entry: Option<usize>,
    depth: usize,
}

/// What a row is.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RowKind {
    /// A folder, and whether it is open.
    Folder(bool),
    /// A key.
    Key,
    /// More of a level is there.
    More,
    /// More is being read.
    Loading,
    /// It could not be read.
    Failed(String),
    /// A folder without keys.
    Empty,
}

/// One row as it is shown.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Row {
    /// Its place among all rows.
    pub(super) index: usize,
    pub(super) kind: RowKind,
    /// The key; of a folder and of a row that stands for more, the prefix.
    pub(super) name: Key,
    /// The part of the name that its folder does not say.
    pub(super) label: String,
    /// 1 for the outermost.
    pub(super) depth: usize,
    /// Keys below a folder.
    pub(super) keys: Option<u64>,
    /// Bytes of the value.
    pub(super) size: Option<u64>,
    /// Words beside the name.
    pub(super) note: String,
    /// Its number among its neighbours, and how many they are if that is known.
    pub(super) position: (usize, Option<usize>),
}

impl Row {
    /// Whether it can be chosen or opened.
    pub(super) fn is_entry(&self) -> bool {
        matches!(self.kind, RowKind::Folder(_) | RowKind::Key)
    }
}

/// What a keyboard wants of the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NavKey {
    Up,
    Down,
    PageUp,
    PageDown,
    First,
    Last,
    Right,
    Left,
    Enter,
}

impl NavKey {
    /// Of a key of the keyboard.
    pub(super) fn from_key(key: &str) -> Option<Self> {
        Some(match key {
            "ArrowUp" => Self::Up,
            "ArrowDown" => Self::Down,
            "PageUp" => Self::PageUp,
            "PageDown" => Self::PageDown,
            "Home" => Self::First,
            "End" => Self::Last,
            "ArrowRight" => Self::Right,
            "ArrowLeft" => Self::Left,
            "Enter" | " " => Self::Enter,
            _ => return None,
        })
    }
}

/// What a move means.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum NavAction {
    /// To that row.
    Focus(usize),
    /// Open this folder.
    Open(Key),
    /// Close it.
    Close(Key),
    /// Show this key.
    Select(Key),
    /// Nothing.
    Stay,
}

/// Rows that a page of the keyboard goes over.
const ROWS_PER_PAGE: usize = 12;

/// All that was read.
#[derive(Clone, Debug, PartialEq, Default)]
pub(super) struct Tree {
    levels: Vec<Level>,
    rows: Vec<RowRef>,
    /// Counts questions of other separators and orders, whose answers are of no use any more.
    generation: u32,
}

impl Tree {
    /// Begins with the outermost level.
    pub(super) fn from_root_page(page: KeyPage) -> Self {
        let mut tree = Self::default();
        tree.open(&Key::default());
        tree.add_page(&Key::default(), page, false);
        tree
    }

    /// Forgets all; what was open is opened again as it is read.
    pub(super) fn reset(&mut self) {
        let generation = self.generation + 1;
        *self = Self { generation, ..Self::default() };
    }

    /// The number that an answer must still find.
    pub(super) fn generation(&self) -> u32 {
        self.generation
    }

    /// Opens a folder; true when it has to be read first.
    pub(super) fn open(&mut self, prefix: &Key) -> bool {
        let needs_load = match self.level(prefix) {
            Some(level) => {
                level.open = true;
                false
            }
            None => {
                self.levels.push(Level {
                    prefix: prefix.clone(),
                    open: true,
                    entries: Vec::new(),
                    next: None,
                    revision: None,
                    keys: None,
                    load_state: LoadState::Busy,
                });
                true
            }
        };
        self.rebuild_rows();
        needs_load
    }

    /// Closes a folder; what was read stays.
    pub(super) fn close(&mut self, prefix: &Key) {
        if let Some(level) = self.level(prefix) {
            level.open = false;
        }
        self.rebuild_rows();
    }

    /// Folders that are open, outermost first.
    pub(super) fn open_folders(&self) -> Vec<Key> {
        self.levels.iter().filter(|l| l.open && !l.prefix.is_empty()).map(|l| l.prefix.clone()).collect()
    }

    /// Prefixes of levels that were read and hold `key`.
    pub(super) fn levels_containing(&self, key: &Key) -> Vec<Key> {
        self.levels.iter().map(|l| &l.prefix).filter(|prefix| prefix.is_prefix_of(&key.0)).cloned().collect()
    }

    /// Where the next page of a level begins, and the revision that it belongs to; none when there is nothing to ask, or an
    /// answer is on its way.
    pub(super) fn start_next_page(&mut self, prefix: &Key) -> Option<(Key, Option<JsonU64>)> {
        let level = self.level(prefix)?;
        if level.load_state == LoadState::Busy {
            return None;
        }
        let cursor = (level.next.clone()?, level.revision);
        level.load_state = LoadState::Busy;
        Some(cursor)
    }

    /// Takes a page in: after what is there, or instead of it.
    pub(super) fn add_page(&mut self, prefix: &Key, page: KeyPage, append: bool) {
        if let Some(level) = self.level(prefix) {
            if !append {
                level.entries.clear();
            }
            level.entries.extend(page.entries);
            level.next = page.next;
            level.revision = Some(page.revision);
            level.keys = page.keys.or(level.keys);
            level.load_state = LoadState::Idle;
        }
        self.rebuild_rows();
    }

    /// A page could not be read.
    pub(super) fn fail(&mut self, prefix: &Key, problem: &Problem) {
        if let Some(level) = self.level(prefix) {
            level.load_state = LoadState::Failed(problem.title.clone());
        }
        self.rebuild_rows();
    }

    /// Keys in all, where that is known.
    pub(super) fn total_keys(&self) -> Option<u64> {
        self.levels.iter().find(|l| l.prefix.is_empty()).and_then(|l| l.keys).map(|keys| keys.0)
    }

    /// What is known of a key that was read.
    pub(super) fn entry(&self, key: &Key) -> Option<&KeyEntry> {
        let entries = self.levels.iter().flat_map(|l| &l.entries);
        entries.into_iter().find(|entry| entry.name == *key && entry.meta.is_some())
    }

    /// How many rows there are.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Some of the rows.
    pub(super) fn rows(&self, range: Range<usize>) -> Vec<Row> {
        range.filter_map(|index| self.row(index)).collect()
    }

    /// One row.
    pub(super) fn row(&self, index: usize) -> Option<Row> {
        let row_ref = self.rows.get(index)?;
        let level = self.levels.get(row_ref.level)?;
        let sibling_count = level.next.is_none().then_some(level.entries.len());
        let Some(entry) = row_ref.entry.and_then(|entry| level.entries.get(entry)) else {
            let kind = match &level.load_state {
                LoadState::Busy => RowKind::Loading,
                LoadState::Failed(reason) => RowKind::Failed(reason.clone()),
                LoadState::Idle if level.next.is_some() => RowKind::More,
                LoadState::Idle => RowKind::Empty,
            };
            return Some(Row {
                index,
                kind,
                name: level.prefix.clone(),
                label: String::new(),
                depth: row_ref.depth,
                keys: None,
                size: None,
                note: String::new(),
                position: (level.entries.len() + 1, None),
            });
        };
        // A key that is spelt like its folder has nothing left: it is told by its whole name.
        let relative_name =
            entry.name.0.strip_prefix(level.prefix.as_bytes()).filter(|relative_name| !relative_name.is_empty());
        let relative_name = relative_name.unwrap_or(entry.name.as_bytes());
        let kind = match entry.meta {
            Some(_) => RowKind::Key,
            None => RowKind::Folder(self.is_open(&entry.name)),
        };
        let meta = entry.meta.as_ref();
        Some(Row {
            index,
            kind,
            name: entry.name.clone(),
            label: Key(relative_name.to_vec()).to_string(),
            depth: row_ref.depth,
            keys: entry.keys.map(|keys| keys.0),
            size: meta.and_then(|meta| meta.size).map(|size| size.0),
            note: if meta.is_some_and(|meta| meta.lease.is_some()) { "lease".to_owned() } else { String::new() },
            position: (row_ref.entry.unwrap_or_default() + 1, sibling_count),
        })
    }

    /// What `wanted` means at row `at`.
    pub(super) fn navigate(&self, index: usize, key: NavKey) -> NavAction {
        let last = self.rows.len().saturating_sub(1);
        let Some(row) = self.row(index.min(last)) else { return NavAction::Stay };
        let index = row.index;
        match (key, row.kind) {
            (NavKey::Up, _) => NavAction::Focus(index.saturating_sub(1)),
            (NavKey::Down, _) => NavAction::Focus((index + 1).min(last)),
            (NavKey::PageUp, _) => NavAction::Focus(index.saturating_sub(ROWS_PER_PAGE)),
            (NavKey::PageDown, _) => NavAction::Focus((index + ROWS_PER_PAGE).min(last)),
            (NavKey::First, _) => NavAction::Focus(0),
            (NavKey::Last, _) => NavAction::Focus(last),
            (NavKey::Right, RowKind::Folder(false)) | (NavKey::Enter, RowKind::Folder(false)) => {
                NavAction::Open(row.name)
            }
            (NavKey::Right, RowKind::Folder(true)) => NavAction::Focus((index + 1).min(last)),
            (NavKey::Left | NavKey::Enter, RowKind::Folder(true)) => NavAction::Close(row.name),
            (NavKey::Left, _) => self.parent(index).map_or(NavAction::Stay, NavAction::Focus),
            (NavKey::Enter | NavKey::Right, RowKind::Key) => NavAction::Select(row.name),
            (NavKey::Enter | NavKey::Right, _) => NavAction::Stay,
        }
    }

    fn parent(&self, index: usize) -> Option<usize> {
        let depth = self.rows.get(index)?.depth;
        self.rows.get(..index)?.iter().rposition(|row_ref| row_ref.depth < depth)
    }

    fn is_open(&self, prefix: &Key) -> bool {
        self.levels.iter().any(|l| l.open && l.prefix == *prefix)
    }

    fn level(&mut self, prefix: &Key) -> Option<&mut Level> {
        self.levels.iter_mut().find(|l| l.prefix == *prefix)
    }

    /// Lays the rows out anew.
    fn rebuild_rows(&mut self) {
        let mut rows = Vec::with_capacity(self.rows.len());
        if let Some(root) = self.levels.iter().position(|l| l.prefix.is_empty()) {
            self.push_rows(root, 1, &mut rows);
        }
        self.rows = rows;
    }

    fn push_rows(&self, level_index: usize, depth: usize, rows: &mut Vec<RowRef>) {
        let Some(level) = self.levels.get(level_index) else { return };
        for (entry_index, entry) in level.entries.iter().enumerate() {
            rows.push(RowRef { level: level_index, entry: Some(entry_index), depth });
            // A folder's name is longer than its level's, so this ends.
            if entry.meta.is_none() && entry.name.0.len() > level.prefix.0.len() {
                let inner = self.levels.iter().position(|l| l.open && l.prefix == entry.name);
                if let Some(inner) = inner {
                    self.push_rows(inner, depth + 1, rows);
                }
            }
        }
        let has_placeholder = level.next.is_some() || level.load_state != LoadState::Idle;
        if has_placeholder || (level.entries.is_empty() && !level.prefix.is_empty()) {
            rows.push(RowRef { level: level_index, entry: None, depth });
        }
    }
}

// Long enough for a file of their own.
#[cfg(test)]
#[path = "tree_tests.rs"]
mod tests;
