//! Divides the rows of a database into current data and history, and predicts its size without the history.

use crate::analysis::{Analysis, LISTED_KEYS};
use crate::tally::{MAX_NAME_BYTES, MAX_NODES, Tally};
use quorate_bolt::{Layout, Row, RowReader};
use quorate_domain::clusters::applications::outline::{KeyOutline, SYSTEM_NAMESPACE_KEY};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::space::{DatabaseSpace, SpaceUsage};
use quorate_domain::keys::{KUBERNETES_COMPACTION_KEY, Key};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};
use std::fs::File;
use std::hash::BuildHasher;
use std::io::{self, ErrorKind};

const PAGES_PER_PROGRESS: u64 = 2048;
const MAX_KUBERNETES_MARKERS: usize = 100;

/// Reads `file`, which is a snapshot or the database of a stopped member.
///
/// `progress` gets the bytes that are done and the size of the database, and cancels the pass by returning false. A
/// file with a damaged structure gives [`ErrorKind::InvalidData`]. Values are not read, so no checksum is verified.
pub fn analyze(file: &File, progress: &mut dyn FnMut(u64, u64) -> bool) -> io::Result<Analysis> {
    analyze_within(file, MAX_NODES, progress)
}

pub(crate) fn analyze_within(
    file: &File,
    max_nodes: usize,
    progress: &mut dyn FnMut(u64, u64) -> bool,
) -> io::Result<Analysis> {
    let rows = RowReader::open(file)?;
    let (layout, mut next_report) = (rows.layout, 0);
    let file_bytes = layout.pages * layout.page_bytes;
    let mut pass = Pass::new(layout, max_nodes);
    let key_pages = rows.scan(|row, pages| {
        if pages >= next_report {
            next_report = pages + PAGES_PER_PROGRESS;
            progress(pages * layout.page_bytes, file_bytes).then_some(()).ok_or(ErrorKind::Interrupted)?;
        }
        pass.add(row);
        Ok(())
    })?;
    progress(file_bytes, file_bytes);
    Ok(pass.finish(key_pages))
}

struct Pass {
    layout: Layout,
    revision: u64,
    /// The hashes of the keys that have had a row, and can have an older one.
    seen: HashSet<u64, foldhash::fast::RandomState>,
    hasher: foldhash::quality::RandomState,
    tally: Tally,
    /// The tally can drop a key that is only a little larger than millions of others.
    largest: BinaryHeap<Reverse<(u64, Key)>>,
    packing: Packing,
    outline: KeyOutline,
}

impl Pass {
    fn new(layout: Layout, max_nodes: usize) -> Self {
        let (seen, hasher, largest, packing, outline) = Default::default();
        let (revision, tally) = (layout.compaction_revision.max(1), Tally::new(max_nodes));
        Self { layout, revision, seen, hasher, tally, largest, packing, outline }
    }

    fn add(&mut self, row: Row<'_>) {
        self.revision = self.revision.max(row.revision);
        if row.key.is_empty() {
            return;
        }
        // If the key existed earlier, its deletion comes next and makes it seen again.
        let is_first = row.version == 1 || row.revision <= self.layout.finished_compaction_revision;
        let hash = self.hasher.hash_one(row.key);
        let is_newest = if is_first { !self.seen.remove(&hash) } else { self.seen.insert(hash) };

        let name = &row.key[..row.key.len().min(MAX_NAME_BYTES)];
        let mut usage = SpaceUsage { revisions: JsonU64(1), ..SpaceUsage::default() };
        if is_newest && !row.is_deletion {
            (usage.current_bytes.0, usage.keys.0) = (row.bytes, 1);
            self.add_current(name, row.bytes);
        } else {
            usage.history_bytes.0 = row.bytes;
        }
        self.tally.add(name, usage, is_newest && is_first);
    }

    fn add_current(&mut self, key: &[u8], bytes: u64) {
        self.packing.add(bytes, self.layout.page_bytes);
        if self.largest.len() < LISTED_KEYS {
            self.largest.push(Reverse((bytes, Key(key.to_vec()))));
        } else if let Some(mut smallest) = self.largest.peek_mut().filter(|smallest| smallest.0.0 < bytes) {
            *smallest = Reverse((bytes, Key(key.to_vec())));
        }

        let is_marker = key.ends_with(SYSTEM_NAMESPACE_KEY) || key == KUBERNETES_COMPACTION_KEY;
        if is_marker && self.outline.keys.len() < MAX_KUBERNETES_MARKERS {
            self.outline.keys.insert(Key(key.to_vec()));
        }
    }

    fn finish(self, key_pages: u64) -> Analysis {
        let Self { layout, revision, tally, largest, packing, outline, .. } = self;
        let largest = largest.into_sorted_vec().into_iter().map(|Reverse((bytes, key))| (key, bytes));
        let mut analysis = Analysis::select(&tally, largest, outline.kubernetes());

        let bytes = |pages: u64| JsonU64(pages * layout.page_bytes);
        let used_pages = layout.other_pages + key_pages;
        analysis.database = DatabaseSpace {
            revision: JsonU64(revision),
            version: layout.etcd_version.map(|(major, minor)| format!("{major}.{minor}")),
            alarms: layout.alarms.names(),
            file_bytes: bytes(layout.pages),
            overhead_bytes: JsonU64(bytes(used_pages).0.saturating_sub(analysis.database.usage.bytes())),
            free_bytes: bytes(layout.pages.saturating_sub(used_pages)),
            reclaimed_bytes: bytes(layout.other_pages + packing.pages(layout.page_bytes)),
            ..analysis.database
        };
        analysis
    }
}

/// Fills pages as a defragmentation does: each leaf has at least two rows, and otherwise up to 90% of a page.
#[derive(Default)]
struct Packing {
    full_leaves: u64,
    full_pages: u64,
    rows: u64,
    bytes: u64,
}

impl Packing {
    const HEADER_BYTES: u64 = 16;
    const BRANCH_ENTRY_BYTES: u64 = 33;

    fn add(&mut self, bytes: u64, page_bytes: u64) {
        if self.rows >= 2 && 10 * (Self::HEADER_BYTES + self.bytes + bytes) > 9 * page_bytes {
            self.full_pages += (Self::HEADER_BYTES + self.bytes).div_ceil(page_bytes);
            (self.full_leaves, self.rows, self.bytes) = (self.full_leaves + 1, 0, 0);
        }
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + bytes);
    }

    fn pages(&self, page_bytes: u64) -> u64 {
        let branches = (10 * self.full_leaves * Self::BRANCH_ENTRY_BYTES).div_ceil(9 * page_bytes);
        self.full_pages + (Self::HEADER_BYTES + self.bytes).div_ceil(page_bytes) + branches
    }
}
