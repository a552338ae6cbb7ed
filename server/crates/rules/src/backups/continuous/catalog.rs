//! Rules for the catalog of a continuous backup: file names, windows and retention.

use quorate_domain::backups::continuous::RestoreWindow;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin};
use quorate_domain::ids::{SnapshotId, TimelineId};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::time::Timestamp;

/// The catalog entry of a segment. The file name has all fields except the size, so that a listing of the backup
/// storage is enough to rebuild the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    pub timeline: TimelineId,
    pub first: u64,
    pub last: u64,
    /// The receipt times of the first and the last revision.
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub puts: u64,
    pub deletes: u64,
    pub encrypted: bool,
    pub bytes: u64,
}

impl SegmentInfo {
    pub fn name(&self) -> String {
        let Self { timeline, first, last, first_at, last_at, puts, deletes, .. } = self;
        let suffix = if self.encrypted { ".age" } else { "" };
        format!("log_{timeline}_{first:020}_{last:020}_{}_{}_{puts}_{deletes}.seg{suffix}", first_at.0, last_at.0)
    }

    pub fn parse(name: &str, bytes: u64) -> Option<Self> {
        let mut fields = name.strip_prefix("log_")?.split(['_', '.']);
        let timeline = fields.next()?.parse().ok()?;
        let mut number = || fields.next()?.parse::<i64>().ok();
        let (first, last) = (number()?.unsigned_abs(), number()?.unsigned_abs());
        let (first_at, last_at) = (Timestamp(number()?), Timestamp(number()?));
        let (puts, deletes) = (number()?.unsigned_abs(), number()?.unsigned_abs());
        let encrypted = name.ends_with(".age");
        let info = Self { timeline, first, last, first_at, last_at, puts, deletes, encrypted, bytes };
        (info.name() == name).then_some(info)
    }
}

/// Consecutive revisions in intact segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedRevisionRange {
    pub timeline: TimelineId,
    pub first: u64,
    pub last: u64,
    pub last_at: Timestamp,
}

/// The fields of a base snapshot that the catalog uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BaseSnapshot {
    pub id: SnapshotId,
    pub timeline: TimelineId,
    pub revision: u64,
    pub at: Timestamp,
    /// Whether the snapshot is intact, is not archived, and etcd has not rejected it.
    pub usable: bool,
}

impl BaseSnapshot {
    pub fn of(snapshot: &Snapshot) -> Option<Self> {
        let SnapshotOrigin::Continuous { timeline } = &snapshot.origin else { return None };
        Some(Self {
            id: snapshot.id.clone(),
            timeline: timeline.clone(),
            // A database that was never written to has no rows, and is at revision 1.
            revision: snapshot.revision.map_or(1, |revision| revision.0),
            at: snapshot.at,
            usable: snapshot.is_good() && !snapshot.archived && !snapshot.rejected_by_etcd,
        })
    }
}

/// Returns the restorable windows. `bases` and the result are ordered oldest first.
pub fn windows(bases: &[BaseSnapshot], recorded_ranges: &[RecordedRevisionRange]) -> Vec<RestoreWindow> {
    let mut windows: Vec<RestoreWindow> = Vec::new();
    for base in bases.iter().filter(|base| base.usable) {
        let continues_base = |recorded_range: &&RecordedRevisionRange| {
            recorded_range.timeline == base.timeline && recorded_range.first <= base.revision + 1
        };
        let recorded_range =
            recorded_ranges.iter().filter(continues_base).find(|recorded_range| recorded_range.last > base.revision);
        let (to, to_time) = recorded_range.map_or((base.revision, base.at), |recorded_range| {
            (recorded_range.last, recorded_range.last_at.max(base.at))
        });
        match windows.last_mut() {
            Some(last) if last.timeline == base.timeline && last.to_revision.0 >= base.revision => {
                (last.to_revision, last.to_time) = (last.to_revision.max(JsonU64(to)), last.to_time.max(to_time));
            }
            _ => windows.push(RestoreWindow {
                timeline: base.timeline.clone(),
                from_revision: JsonU64(base.revision),
                to_revision: JsonU64(to),
                from_time: base.at,
                to_time,
            }),
        }
    }
    windows
}

/// Returns the number of leading `bases` (oldest first) that are not needed to restore any time from `cutoff` on.
pub fn expired_base_count(bases: &[BaseSnapshot], cutoff: Timestamp) -> usize {
    bases.iter().rposition(|base| base.usable && base.at <= cutoff).unwrap_or(0)
}

/// Returns the index of the snapshot whose history most likely contains `revision`. `revisions` holds the revision of
/// each snapshot of a cluster, newest snapshot first. The oldest snapshot at or after `revision` is preferred, because
/// it is the least compacted. If an older snapshot has a higher revision than a newer one, the cluster was restored
/// between them. Snapshots from before a restore are used only if no later snapshot is suitable.
pub fn snapshot_index_for_revision(revisions: &[u64], revision: u64) -> Option<usize> {
    let newest = revisions.iter().position(|candidate| *candidate >= revision)?;
    let older = revisions[newest..].windows(2).take_while(|pair| (revision..=pair[0]).contains(&pair[1]));
    Some(newest + older.count())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline(n: u8) -> TimelineId {
        TimelineId::from_random([n; 10])
    }

    fn base(n: u8, revision: u64, at: i64) -> BaseSnapshot {
        BaseSnapshot {
            id: SnapshotId::from_random([0; 10]),
            timeline: timeline(n),
            revision,
            at: Timestamp(at),
            usable: true,
        }
    }

    #[test]
    fn segment_metadata_is_parsed_from_the_file_name() {
        let name = "log_tl-a_00000000000000000005_00000000000000000009_100_200_7_1.seg.age";
        let info = SegmentInfo::parse(name, 3).unwrap();
        assert_eq!((info.first, info.last, info.last_at.0, info.deletes, info.encrypted), (5, 9, 200, 1, true));
        assert_eq!(SegmentInfo::parse(&format!("{name}.part"), 3), None);
        assert_eq!(SegmentInfo::parse("log_tl-a_5.seg", 3), None);
    }

    #[test]
    fn restore_window_ends_at_a_missing_segment_and_at_a_new_timeline() {
        let recorded_range =
            |n, first, last| RecordedRevisionRange { timeline: timeline(n), first, last, last_at: Timestamp(0) };
        let failed = BaseSnapshot { usable: false, ..base(1, 55, 3) };
        let bases = [base(1, 10, 1), base(1, 30, 2), failed, base(1, 60, 4), base(2, 20, 5)];
        let found = windows(&bases, &[recorded_range(1, 11, 40), recorded_range(1, 50, 70)]);
        let ranges: Vec<_> = found.iter().map(|window| (window.from_revision.0, window.to_revision.0)).collect();
        assert_eq!(ranges, [(10, 40), (60, 70), (20, 20)]);
    }

    #[test]
    fn retention_keeps_the_last_usable_base_snapshot_before_the_cutoff() {
        let bases = [base(1, 1, 10), base(1, 2, 20), BaseSnapshot { usable: false, ..base(1, 3, 30) }, base(1, 4, 40)];
        assert_eq!([5, 19, 20, 39, 99].map(|cutoff| expired_base_count(&bases, Timestamp(cutoff))), [0, 0, 1, 1, 3]);
    }

    #[test]
    fn snapshot_lookup_by_revision_prefers_the_newest_timeline() {
        let found = [5, 25, 35, 95].map(|revision| snapshot_index_for_revision(&[30, 20, 90, 40], revision));
        assert_eq!(found, [Some(1), Some(0), Some(3), None]);
    }
}
