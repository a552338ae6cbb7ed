//! The files of a backup storage location. Most are log segments, which are kept as numbers instead of names.

use quorate_backup_storage::{Vault as Storage, VaultEntry, VaultError};
use quorate_domain::Timestamp;
use quorate_domain::ids::TimelineId;
use quorate_rules::backups::continuous::SegmentInfo;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::BuildHasher;

/// The fields of a segment's name, without the timeline.
type SegmentKey = ([u64; 4], [Timestamp; 2], bool);

fn key_of(segment: &SegmentInfo) -> SegmentKey {
    (
        [segment.last, segment.first, segment.puts, segment.deletes],
        [segment.first_at, segment.last_at],
        segment.encrypted,
    )
}

#[derive(Default)]
pub(crate) struct StorageListing {
    /// The files that are not segments, sorted by name.
    pub(crate) files: Vec<VaultEntry>,
    /// Sorted, and with their sizes.
    segments: BTreeMap<TimelineId, Vec<(SegmentKey, u64)>>,
}

impl StorageListing {
    pub(crate) async fn read(storage: &Storage) -> Result<Self, VaultError> {
        let mut listing = storage.fold_files::<Self>(Self::add).await?;
        listing.files.sort_unstable();
        for segments in listing.segments.values_mut() {
            segments.sort_unstable();
        }
        Ok(listing)
    }

    fn add(&mut self, file: VaultEntry) {
        let Some(segment) = SegmentInfo::parse(&file.name, file.bytes) else { return self.files.push(file) };
        let key = key_of(&segment);
        self.segments.entry(segment.timeline).or_default().push((key, file.bytes));
    }

    /// The segment's position among the files of its timeline, if its file exists.
    pub(super) fn position(&self, segment: &SegmentInfo) -> Option<usize> {
        self.segments.get(&segment.timeline)?.binary_search_by_key(&key_of(segment), |(key, _)| *key).ok()
    }

    pub(crate) fn segment_count(&self, timeline: &TimelineId) -> usize {
        self.segments.get(timeline).map_or(0, Vec::len)
    }

    pub(crate) fn segment(&self, timeline: &TimelineId, position: usize) -> SegmentInfo {
        let (([last, first, puts, deletes], [first_at, last_at], encrypted), bytes) = self.segments[timeline][position];
        SegmentInfo { timeline: timeline.clone(), first, last, first_at, last_at, puts, deletes, encrypted, bytes }
    }
}

/// A smaller listing for the periodic scan, which only needs to know whether a segment exists.
#[derive(Default)]
pub(crate) struct ScanListing {
    /// The sizes of the files that are not segments.
    pub(crate) files: HashMap<String, u64>,
    segment_hashes: HashSet<u64>,
    /// For each timeline, the number of segments, and one segment with the size and the times of all.
    pub(crate) timelines: BTreeMap<TimelineId, (u64, SegmentInfo)>,
}

impl ScanListing {
    pub(crate) async fn read(storage: &Storage) -> Result<Self, VaultError> {
        storage.fold_files::<Self>(Self::add).await
    }

    fn add(&mut self, file: VaultEntry) {
        if file.name.trim_end_matches(".age").ends_with(".seg") {
            if let Some(segment) = SegmentInfo::parse(&file.name, file.bytes) {
                self.add_to_timeline(segment);
            }
            self.segment_hashes.insert(self.files.hasher().hash_one(file.name));
        } else {
            self.files.insert(file.name, file.bytes);
        }
    }

    fn add_to_timeline(&mut self, segment: SegmentInfo) {
        let Some((count, total)) = self.timelines.get_mut(&segment.timeline) else {
            self.timelines.insert(segment.timeline.clone(), (1, segment));
            return;
        };
        *count += 1;
        total.bytes += segment.bytes;
        (total.first_at, total.last_at) = (total.first_at.min(segment.first_at), total.last_at.max(segment.last_at));
    }

    pub(super) fn contains(&self, segment: &SegmentInfo) -> bool {
        self.segment_hashes.contains(&self.files.hasher().hash_one(segment.name()))
    }
}
