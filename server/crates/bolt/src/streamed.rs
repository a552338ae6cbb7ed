//! The newest revision of a database that streams by once, from its first byte to its last, and the line of etcd that it is of.
//! Invariant: pure; how the bytes are cut into chunks changes nothing; eight bytes are kept a page, whatever is in it.
//!
//! Which page the tree begins with stands at the head, but its pages come in any order, and beside them old ones that the tree does
//! not know any more. So of every page that is a branch or a leaf, the one thing is noted that a walk to the newest key would want
//! of it, and the walk is made at the end.

use crate::{
    HEAD,
    alarms::{ALARMS, Alarms},
    head::newest,
    page::{
        BRANCH, Bucket, CLUSTER, ELEMENT, HEADER, KEYS, LEAF, Line, Meta, NOTES, Page, revision_of, size, u32_at,
        u64_at,
    },
    tree::DEEPEST,
};
use std::collections::BTreeMap;

/// A page of more is none of etcd's: a value goes over many pages, and has a few megabytes at most.
const PAGES_OF_ONE: usize = (32 << 20) / 4096;
/// So far from its element a key is at most.
const FAR: u64 = 32 << 20;
/// The longest key that is asked for: a revision and an underscore.
const KEY: usize = 9;
/// How pages of notes begin; old ones are passed by too.
const FIRST_NOTES: [&[u8]; 3] = [b"confState", b"consistent_index", b"clusterVersion"];

/// What a database shows that streamed by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    /// Its newest revision; none where it is no whole database of etcd's, or has no key yet.
    pub revision: Option<u64>,
    /// The line of etcd that it is of. An older one does not start with it. None where it does not say.
    pub line: Option<Line>,
    /// The alarms that are raised; none if they could not be read.
    pub alarms: Option<Alarms>,
}

/// What a walk wants of a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    None,
    /// A branch: the last page below it.
    Below(u64),
    /// A leaf: the revision that its last key begins with.
    Newest(u64),
    /// A leaf without a key.
    Empty,
}

impl Step {
    /// In eight bytes. No page of etcd's has so high a number that it does not fit, and no revision is so far.
    fn packed(self) -> u64 {
        let (number, kind) = match self {
            Self::None => (0, 0),
            Self::Below(page) => (page, 1),
            Self::Newest(revision) => (revision, 2),
            Self::Empty => (0, 3),
        };
        if number >> 62 == 0 { (number << 2) | kind } else { 0 }
    }

    fn unpacked(packed: u64) -> Self {
        match packed & 3 {
            1 => Self::Below(packed >> 2),
            2 => Self::Newest(packed >> 2),
            3 => Self::Empty,
            _ => Self::None,
        }
    }
}

/// What of a page comes later, because the page goes over many.
#[derive(Clone, Copy, Debug)]
enum Wanted {
    /// The head of the last element of a branch or a leaf.
    Head { page: usize, branch: bool },
    /// The last key.
    Key { page: usize },
}

/// Feed it the chunks in order, then ask for the revision.
#[derive(Clone, Default)]
pub struct Streamed {
    /// What came of the page that comes.
    buffer: Vec<u8>,
    /// Where that page begins.
    begin: u64,
    /// The end of the page before it: a key may lie on both.
    tail: Vec<u8>,
    meta: Option<Meta>,
    /// It is no database: nothing is looked at any more.
    none: bool,
    steps: Vec<u64>,
    /// What the page says on which the tree begins.
    root: Option<Roots>,
    /// What pages of notes say.
    notes: BTreeMap<u64, Notes>,
    /// By where it begins, and which page wants it: pieces that come later.
    wanted: BTreeMap<(u64, usize), Wanted>,
}

/// Where the buckets are.
#[derive(Clone, Copy, Default)]
struct Roots {
    /// Of which the newest revision is wanted.
    keys: Option<Where<Option<u64>>>,
    notes: Option<Where<Notes>>,
    cluster: Option<Where<Notes>>,
    alarms: Option<Alarms>,
}

#[derive(Clone, Copy)]
enum Where<T> {
    Page(u64),
    /// What was looked for, from within the page.
    Here(T),
}

/// What is wanted of notes.
#[derive(Clone, Copy, Default)]
struct Notes {
    /// How far it was compacted.
    compacted: Option<u64>,
    line: Option<Line>,
}

impl Notes {
    fn of(page: Page<'_>) -> Self {
        Self { compacted: page.compacted(), line: page.line() }
    }
}

impl Streamed {
    /// The next chunk, of any length.
    pub fn update(&mut self, mut chunk: &[u8]) {
        while !self.none && !chunk.is_empty() {
            let page = match self.page_size() {
                Some(size) => size,
                None => HEAD,
            };
            let missing = page.saturating_sub(self.buffer.len());
            let (now, later) = chunk.split_at(missing.min(chunk.len()));
            self.buffer.extend_from_slice(now);
            chunk = later;
            if self.buffer.len() == page {
                self.turn();
            }
        }
    }

    fn page_size(&self) -> Option<usize> {
        self.meta.and_then(|meta| usize::try_from(meta.page_size).ok())
    }

    /// A page is there, or the head.
    fn turn(&mut self) {
        let buffer = std::mem::take(&mut self.buffer);
        match self.page_size() {
            Some(_) => {
                self.look(&buffer);
                self.begin += buffer.len() as u64;
                self.tail = buffer[buffer.len() - ELEMENT..].to_vec();
                // The next page takes the place of this one.
                self.buffer = buffer;
                self.buffer.clear();
            }
            None => self.begin(&buffer),
        }
    }

    /// The head is there: what kind of pages come. They are gone through from the first one on.
    fn begin(&mut self, head: &[u8]) {
        match newest(head).filter(|meta| (512..=65_536).contains(&meta.page_size)) {
            Some(found) => {
                self.meta = Some(found);
                self.update(head);
            }
            None => self.none = true,
        }
    }

    /// Notes what is wanted of the page that is there.
    fn look(&mut self, bytes: &[u8]) {
        self.give(bytes);
        let (page, number) = (Page(bytes), self.steps.len());
        self.steps.push(Step::None.packed());
        let branch = page.flags() == BRANCH;
        if page.id() != Some(number as u64) || !(branch || page.flags() == LEAF) || page.more() > PAGES_OF_ONE {
            return;
        }
        if page.count() == 0 {
            self.steps[number] = if branch { Step::None } else { Step::Empty }.packed();
            return;
        }
        if self.meta.is_some_and(|meta| meta.root == number as u64) && !branch {
            self.root = Some(roots(page));
        }
        if !branch && page.leaf(0).is_some_and(|(first, ..)| FIRST_NOTES.contains(&first)) {
            self.notes.insert(number as u64, Notes::of(page));
        }
        let last = HEADER + (page.count() - 1) * ELEMENT;
        self.want(last, ELEMENT, bytes, Wanted::Head { page: number, branch });
    }

    /// Takes a piece of the page that is there, or notes that it comes later. `at` counts from the page's first byte.
    fn want(&mut self, at: usize, bytes: usize, page: &[u8], wanted: Wanted) {
        match page.get(at..at.saturating_add(bytes)) {
            Some(piece) => self.take(self.begin + at as u64, piece, page, wanted),
            None => {
                let number = match wanted {
                    Wanted::Head { page, .. } | Wanted::Key { page } => page,
                };
                self.wanted.insert((self.begin + at as u64, number), wanted);
            }
        }
    }

    /// What of the page that is there belongs to one before it.
    fn give(&mut self, bytes: &[u8]) {
        let (before, end) = (self.begin - self.tail.len() as u64, self.begin + bytes.len() as u64);
        while let Some((&(at, number), &wanted)) = self.wanted.iter().next() {
            let length = match wanted {
                Wanted::Head { .. } => ELEMENT,
                Wanted::Key { .. } => KEY,
            };
            if at + length as u64 > end {
                return;
            }
            self.wanted.remove(&(at, number));
            let Some(from) = at.checked_sub(before).and_then(|from| usize::try_from(from).ok()) else { continue };
            let near = self.tail.iter().chain(bytes).skip(from).take(length);
            let piece: Vec<u8> = near.copied().collect();
            self.take(at, &piece, bytes, wanted);
        }
    }

    /// A piece that was wanted is there; it begins at the file's byte `at`.
    fn take(&mut self, at: u64, piece: &[u8], bytes: &[u8], wanted: Wanted) {
        match wanted {
            Wanted::Head { page, branch: true } => {
                if let (Some(below), Some(step)) = (u64_at(piece, 8), self.steps.get_mut(page)) {
                    *step = Step::Below(below).packed();
                }
            }
            Wanted::Head { page, branch: false } => {
                let (Some(to), Some(length)) = (u32_at(piece, 4), u32_at(piece, 8)) else { return };
                if size(length) < KEY || u64::from(to) > FAR {
                    return;
                }
                let key = at + u64::from(to);
                if let Some(here) = key.checked_sub(self.begin).and_then(|here| usize::try_from(here).ok()) {
                    self.want(here, KEY, bytes, Wanted::Key { page });
                }
            }
            Wanted::Key { page } => {
                if let (Some(revision), Some(step)) = (revision_of(piece), self.steps.get_mut(page)) {
                    *step = Step::Newest(revision).packed();
                }
            }
        }
    }

    /// What the database shows, once all of it came.
    pub fn shown(mut self) -> Shown {
        if self.meta.is_none() {
            let head = std::mem::take(&mut self.buffer);
            self.begin(&head);
        }
        let Some(Roots { keys, notes, cluster, alarms }) = self.root else { return Shown::default() };
        let line = [notes, cluster].into_iter().filter_map(|bucket| self.noted(bucket?)?.line).max();
        Shown { revision: self.revision(keys, notes), line, alarms }
    }

    fn revision(&self, keys: Option<Where<Option<u64>>>, notes: Option<Where<Notes>>) -> Option<u64> {
        let newest = match keys? {
            Where::Here(newest) => newest,
            Where::Page(root) => Some(self.walk(root)?),
        };
        let compacted = match notes {
            Some(notes) => self.noted(notes)?.compacted,
            None => None,
        };
        newest.max(compacted).filter(|revision| *revision > 0)
    }

    /// What a bucket of notes says; none where its page did not come.
    fn noted(&self, bucket: Where<Notes>) -> Option<Notes> {
        match bucket {
            Where::Page(page) => self.notes.get(&page).copied(),
            Where::Here(notes) => Some(notes),
        }
    }

    fn walk(&self, root: u64) -> Option<u64> {
        let mut page = root;
        for _ in 0..DEEPEST {
            match Step::unpacked(*self.steps.get(usize::try_from(page).ok()?)?) {
                Step::Below(below) => page = below,
                Step::Newest(revision) => return Some(revision),
                Step::Empty => return Some(0),
                Step::None => return None,
            }
        }
        None
    }
}

fn roots(page: Page<'_>) -> Roots {
    let bucket = |name: &[u8]| page.found(name).and_then(|value| Bucket::of(&value));
    let notes = |name: &[u8]| {
        bucket(name).map(|bucket| match bucket {
            Bucket::Root(root) => Where::Page(root),
            Bucket::Inline(bytes) => Where::Here(Notes::of(Page(bytes))),
        })
    };
    let keys = bucket(KEYS).map(|bucket| match bucket {
        Bucket::Root(root) => Where::Page(root),
        Bucket::Inline(bytes) => Where::Here(Page(bytes).last_key().and_then(revision_of)),
    });
    // The bucket stays inline up to about 35 alarms.
    let alarms = bucket(ALARMS).and_then(|bucket| match bucket {
        Bucket::Root(_) => None,
        Bucket::Inline(bytes) => Some(Alarms::read(Page(bytes))),
    });
    Roots { keys, notes: notes(NOTES), cluster: notes(CLUSTER), alarms }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn told(bytes: &[u8], chunk: usize) -> Shown {
        let mut streamed = Streamed::default();
        bytes.chunks(chunk).for_each(|chunk| streamed.update(chunk));
        streamed.shown()
    }

    #[test]
    fn a_step_is_the_same_in_eight_bytes_and_one_that_does_not_fit_is_none() {
        for step in [Step::None, Step::Empty, Step::Below(7), Step::Newest(u64::MAX >> 2)] {
            assert_eq!(Step::unpacked(step.packed()), step);
        }
        assert_eq!(Step::unpacked(Step::Newest(u64::MAX >> 1).packed()), Step::None);
    }

    proptest! {
        #[test]
        fn any_pages_are_survived_and_how_they_are_cut_changes_nothing(
            bytes in proptest::collection::vec(any::<u8>(), 0..20_000),
            heads in proptest::collection::vec((any::<u8>(), 0_u16..400, 0_u32..5), 20),
            chunk in 1_usize..9000,
        ) {
            // Pages that say of themselves what pages may say, over anything.
            let mut file = crate::database(22);
            let head = 2 * 4096;
            let end = (head + bytes.len()).min(file.len());
            file[head..end].copy_from_slice(&bytes[..end - head]);
            for (page, (kind, count, more)) in file[head..].chunks_exact_mut(4096).zip(heads) {
                page[8..10].copy_from_slice(&u16::from(kind % 3).to_le_bytes());
                page[10..12].copy_from_slice(&count.to_le_bytes());
                page[12..16].copy_from_slice(&more.to_le_bytes());
            }
            for (number, page) in file.chunks_exact_mut(4096).enumerate().skip(2) {
                page[..8].copy_from_slice(&(number as u64).to_le_bytes());
            }
            let length = file.len();
            prop_assert_eq!(told(&file, chunk), told(&file, length));
            prop_assert_eq!(told(&bytes, chunk), Shown::default());
        }
    }
}
