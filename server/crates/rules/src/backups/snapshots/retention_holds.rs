//! The snapshots that retention keeps beyond its rules, because they may have the last copy of a folder of keys.
//!
//! Each snapshot is compared with the others once, when its keys are counted. The resulting holds are stored, because
//! the snapshot that shows a loss is soon deleted, and a folder that fills again need not have the same keys.

#[cfg(test)]
mod model;

use crate::keys::share::{is_emptied, is_nearly_complete};
use quorate_domain::backups::snapshots::{FolderCounts, RetentionHold, Snapshot};
use quorate_domain::ids::SnapshotId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const RETENTION_HOLD_MILLIS: i64 = 30 * 86_400_000;
/// The limit for one cluster's holds, and also for its snapshots that wait for another content check.
const MAX_EXTRA_SNAPSHOTS: usize = 10;
/// How long a snapshot whose content check has failed waits for a successful one.
const RETRY_MILLIS: u64 = 3 * 86_400_000;

/// The stored counts and the retention hold of one snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFolders {
    counts: FolderCounts,
    /// The keys that each folder has lost in a later snapshot; empty without a hold.
    lost: BTreeMap<Key, u64>,
    held_until: Option<Timestamp>,
    is_released: bool,
}

impl SnapshotFolders {
    pub fn new(counts: FolderCounts) -> Self {
        Self { counts, ..Self::default() }
    }

    pub fn counts(&self) -> &FolderCounts {
        &self.counts
    }

    pub fn retention_hold(&self) -> Option<RetentionHold> {
        // A child that explains its parent's whole loss is the better name.
        let (folder, lost) = self.lost.iter().max_by_key(|(folder, lost)| (**lost, folder.0.len()))?;
        Some(RetentionHold { until: self.held_until?, lost_keys: JsonU64(*lost), folder: Some(folder.clone()) })
    }

    /// Ends the hold, and prevents another one.
    pub fn release(&mut self) {
        self.lost.clear();
        self.is_released = true;
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedSnapshot {
    pub id: SnapshotId,
    pub at: Timestamp,
    /// Whether the file can be restored at present.
    pub is_usable: bool,
    pub folders: SnapshotFolders,
}

/// The losses that `later` is the first to show: the index of the snapshot to hold, the folder and its lost keys.
fn first_seen_losses(earlier: &[CountedSnapshot], later: &FolderCounts) -> Vec<(usize, Key, u64)> {
    let (mut losses, mut copies) = (Vec::new(), BTreeMap::<&Key, u64>::new());
    for (index, snapshot) in earlier.iter().enumerate().rev() {
        for (folder, before) in snapshot.folders.counts.listed() {
            let after = later.at_most(folder);
            let shows_loss = |other: &CountedSnapshot| is_emptied(before, other.folders.counts.at_most(folder));
            if !is_emptied(before, after) || earlier[index..].iter().any(shows_loss) {
                continue;
            }
            // A snapshot from the middle of a deletion does not replace the one before it.
            if copies.get(folder).is_some_and(|copy| is_nearly_complete(*copy, before)) {
                continue;
            }

            if snapshot.is_usable {
                copies.insert(folder, before);
            }
            losses.push((index, folder.clone(), before - after));
        }
    }
    losses
}

/// Updates the retention holds of a cluster's snapshots, oldest first, after `history[new]` has been counted.
pub fn update_retention_holds(history: &mut [CountedSnapshot], new: usize) {
    for later in new..history.len() {
        let until = history[later].at.plus_millis(RETENTION_HOLD_MILLIS);
        for (index, folder, lost) in first_seen_losses(&history[..later], &history[later].folders.counts) {
            let held = &mut history[index].folders;
            // The other pairs have been compared before.
            if (later == new || index == new) && !held.is_released {
                held.lost.insert(folder, lost);
                held.held_until = held.held_until.max(Some(until));
            }
        }
    }
    drop_smallest_holds(history);
}

/// Each folder's largest loss goes first, so that a queue that drains every day cannot displace all other holds.
fn drop_smallest_holds(history: &mut [CountedSnapshot]) {
    let Some(now) = history.last().map(|newest| newest.at) else { return };
    let size =
        |snapshot: &CountedSnapshot| Some(snapshot.folders.retention_hold().filter(|hold| hold.until > now)?.lost_keys);
    let mut held: Vec<&mut CountedSnapshot> = history.iter_mut().rev().filter(|own| size(own).is_some()).collect();
    held.sort_by_key(|snapshot| Reverse(size(snapshot)));

    let mut covered = BTreeSet::new();
    let (first, repeated): (Vec<_>, Vec<_>) = held.into_iter().partition(|snapshot| {
        let known = covered.len();
        covered.extend(snapshot.folders.lost.keys().cloned());
        covered.len() > known
    });
    for snapshot in first.into_iter().chain(repeated).skip(MAX_EXTRA_SNAPSHOTS) {
        snapshot.folders.lost.clear();
    }
}

/// Why no retention rule may delete a snapshot. When a new backup needs space, the smallest value yields first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keep {
    /// Its keys are not counted yet, or those of the snapshot before or after it. The ID is the snapshot to count,
    /// unless its content check has failed.
    Uncounted(Option<SnapshotId>),
    RetentionHold {
        lost_keys: u64,
    },
    /// It is the newest backup, or the next one will be compared with it. It never yields.
    Newest,
}

/// The rule for every unattended deletion. `snapshots` are the good snapshots of a cluster, newest first.
pub fn kept_snapshots(
    snapshots: &[Snapshot],
    counted: &BTreeSet<SnapshotId>,
    now: Timestamp,
) -> BTreeMap<SnapshotId, Keep> {
    let own = || snapshots.iter().filter(|row| row.origin.is_from_member() && !row.discovered);
    let is_counted = |row: &Snapshot| counted.contains(&row.id);
    let is_countable = |row: &Snapshot| !is_counted(row) && !row.locked && !row.archived;
    let mut kept = BTreeMap::new();

    // Without a limit, a console that cannot verify snapshots would never delete any.
    let retried = own().filter(|row| is_countable(row) && !row.problem.is_empty() && now.since(row.at) < RETRY_MILLIS);
    kept.extend(retried.take(MAX_EXTRA_SNAPSHOTS).map(|row| (row.id.clone(), Keep::Uncounted(None))));

    let all: Vec<&Snapshot> = own().collect();
    for (index, untried) in all.iter().enumerate().filter(|(_, row)| is_countable(row) && row.problem.is_empty()) {
        let neighbors = [index.checked_sub(1), Some(index + 1)].into_iter().filter_map(|index| all.get(index?));
        for row in neighbors.filter(|row| is_counted(row)).chain([untried]) {
            kept.insert(row.id.clone(), Keep::Uncounted(Some(untried.id.clone())));
        }
    }

    for row in own() {
        kept.extend(
            row.active_retention_hold(now)
                .map(|hold| (row.id.clone(), Keep::RetentionHold { lost_keys: hold.lost_keys.0 })),
        );
    }
    let newest = [own().find(|row| row.counts_as_backup()), own().find(|row| is_counted(row))];
    kept.extend(newest.into_iter().flatten().map(|row| (row.id.clone(), Keep::Newest)));
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::backups::snapshots::SnapshotOrigin;
    use quorate_domain::fixtures::folder_counts;

    pub(super) const DAY: i64 = 86_400_000;

    pub(super) fn row(number: u8, at: i64) -> Snapshot {
        let id = SnapshotId::from_random([number; 10]);
        Snapshot { id, at: Timestamp(at), origin: SnapshotOrigin::Manual, ..quorate_domain::fixtures::snapshot() }
    }

    /// Adds the snapshot of `day`.
    fn add(history: &mut Vec<CountedSnapshot>, day: u8, prefixes: &[(impl AsRef<str>, u64)]) {
        let Snapshot { id, at, .. } = row(day, i64::from(day) * DAY);
        let index = history.partition_point(|older| older.at < at);
        let folders = SnapshotFolders::new(folder_counts(prefixes));
        history.insert(index, CountedSnapshot { id, at, is_usable: true, folders });
        update_retention_holds(history, index);
    }

    /// A history in which one application has these sizes, and a larger one does not change.
    fn with_sizes(sizes: &[u64]) -> Vec<CountedSnapshot> {
        let mut history = Vec::new();
        for (day, keys) in (0..).zip(sizes) {
            add(&mut history, day, &[("/apps/billing/", *keys), ("/apps/shop/", 200)]);
        }
        history
    }

    /// The day of each held snapshot, and the day on which its hold ends.
    fn held(history: &[CountedSnapshot]) -> Vec<(i64, i64)> {
        history.iter().filter_map(|own| Some((own.at.0 / DAY, own.folders.retention_hold()?.until.0 / DAY))).collect()
    }

    #[test]
    fn retention_holds_the_last_copy_of_a_folder_that_has_lost_four_fifths() {
        for (sizes, expected) in [
            (&[100, 21][..], &[][..]),
            (&[100, 20], &[(0, 31)]),
            (&[1, 0], &[(0, 31)]),
            (&[100, 100, 0, 0], &[(1, 32)]),
            (&[100, 80, 0], &[(1, 32)]),
            (&[100, 79, 0], &[(0, 32), (1, 32)]),
            (&[100, 90, 19], &[(0, 32)]),
            (&[100, 0, 100], &[(0, 31)]),
            (&[100, 0, 100, 0], &[(0, 31), (2, 33)]),
        ] {
            assert_eq!(held(&with_sizes(sizes)), expected, "{sizes:?}");
        }
    }

    #[test]
    fn retention_hold_names_the_narrowest_folder_with_the_largest_loss() {
        let reason = |before: &[(&str, u64)], after: &[(&str, u64)]| {
            let mut history = Vec::new();
            add(&mut history, 0, before);
            add(&mut history, 1, after);
            history[0].folders.retention_hold().unwrap().reason()
        };

        assert_eq!(reason(&[("/a/b/", 10)], &[("/a/b/", 2)]), "last copy of 8 keys in /a/b/");
        assert_eq!(reason(&[("/a/b/", 90), ("/c/", 1)], &[]), "last copy of 91 keys");
    }

    #[test]
    fn retention_does_not_take_an_unlisted_folder_for_a_loss_or_for_a_copy() {
        let mut crowded: Vec<_> = (0..600).map(|n| (format!("/{n}/"), 3)).collect();
        crowded.push(("/small/".into(), 2));
        let mut history = Vec::new();
        add(&mut history, 0, &[("/small/", 2)]);
        add(&mut history, 1, &crowded);
        assert_eq!(held(&history), []);

        add(&mut history, 2, &[("/other/", 5000)]);
        assert_eq!(held(&history)[0], (0, 32));
    }

    #[test]
    fn retention_compares_a_snapshot_that_is_counted_late() {
        let mut history = Vec::new();
        add(&mut history, 5, &[("/b/", 9)]);
        add(&mut history, 6, &[("/b/", 9)]);
        add(&mut history, 1, &[("/a/", 9), ("/b/", 9)]);
        assert_eq!(held(&history), [(1, 35)]);

        // This pair was compared before, so a hold that the limit has dropped stays dropped.
        history[0].folders.lost.clear();
        add(&mut history, 0, &[("/b/", 9)]);
        assert_eq!(held(&history), []);
    }

    #[test]
    fn retention_does_not_rely_on_a_copy_that_cannot_be_restored() {
        let mut history = with_sizes(&[100, 100]);
        history[1].is_usable = false;
        add(&mut history, 2, &[("/apps/shop/", 200)]);
        assert_eq!(held(&history), [(0, 32), (1, 32)]);
    }

    #[test]
    fn retention_holds_neither_a_released_snapshot_nor_an_older_one_in_its_place() {
        let mut history = with_sizes(&[100, 100, 0]);
        history[1].folders.release();
        assert_eq!((held(&history), history[1].folders.counts().at_most(&Key::default())), (vec![], 300));

        history.pop();
        add(&mut history, 3, &[("/apps/shop/", 200)]);
        assert_eq!(held(&history), []);
    }

    #[test]
    fn retention_drops_the_smallest_holds_and_first_those_that_repeat_a_folder() {
        let days = |history: &[CountedSnapshot]| held(history).into_iter().map(|(day, _)| day).collect::<Vec<_>>();
        let mut history = Vec::new();
        for (day, keys) in (0..).zip([9, 1, 9, 9, 2, 9, 9, 9, 9, 9, 9, 9, 0]) {
            add(&mut history, day, &[(format!("/{day}/"), keys), ("/stays/".into(), 50)]);
        }
        assert_eq!(days(&history), [0, 2, 3, 5, 6, 7, 8, 9, 10, 11]);

        // The hold of day 0 has ended, so it no longer counts.
        add(&mut history, 30, &[("/late/", 1), ("/stays/", 50)]);
        add(&mut history, 31, &[("/stays/", 50)]);
        assert_eq!(days(&history).last(), Some(&30));

        let mut history = Vec::new();
        for day in 0..24 {
            add(&mut history, day, &[("/small/", u64::from(day == 0)), ("/queue/", u64::from(day % 2) * 9)]);
        }
        assert_eq!(days(&history), [0, 5, 7, 9, 11, 13, 15, 17, 19, 21]);
    }

    fn kept(rows: &[Snapshot], counted: &[usize], now: i64) -> Vec<Option<Keep>> {
        let counted = counted.iter().map(|index| rows[*index].id.clone()).collect();
        let kept = kept_snapshots(rows, &counted, Timestamp(now));
        rows.iter().map(|row| kept.get(&row.id).cloned()).collect()
    }

    #[test]
    fn retention_keeps_the_newest_the_uncounted_and_the_held_snapshots() {
        let hold = Some(RetentionHold { until: Timestamp(9), lost_keys: JsonU64(7), folder: None });
        let rows = [row(5, 5), row(4, 4), row(3, 3), Snapshot { hold, ..row(2, 2) }, row(1, 1)];
        let (newest, held) = (|| Some(Keep::Newest), Some(Keep::RetentionHold { lost_keys: 7 }));
        let awaits = |index: usize| Some(Keep::Uncounted(Some(rows[index].id.clone())));

        assert_eq!(kept(&rows, &[2, 3, 4], 8), [newest(), awaits(1), newest(), held, None]);
        assert_eq!(kept(&rows, &[0, 1, 3, 4], 9), [newest(), awaits(2), awaits(2), awaits(2), None]);
        assert_eq!(kept(&rows, &[0, 1, 2, 3, 4], 9), [newest(), None, None, None, None]);
    }

    #[test]
    fn retention_waits_only_for_counts_that_can_still_come() {
        let is_kept = |old: Snapshot, now: i64| kept(&[row(2, 2), old], &[0], now)[1].is_some();
        let failed = |number| Snapshot { problem: "no binaries".into(), ..row(number, 0) };

        assert!(is_kept(row(1, 0), 999 * DAY));
        assert_eq!([3 * DAY - 1, 3 * DAY].map(|now| is_kept(failed(1), now)), [true, false]);
        for never in [
            Snapshot { locked: true, ..row(1, 0) },
            Snapshot { archived: true, ..row(1, 0) },
            Snapshot { discovered: true, ..row(1, 0) },
            Snapshot { origin: SnapshotOrigin::Upload, ..row(1, 0) },
        ] {
            assert!(!is_kept(never, 0));
        }
        let many: Vec<Snapshot> = (0..20).map(failed).collect();
        assert_eq!(kept(&many, &[], 0).iter().flatten().count(), MAX_EXTRA_SNAPSHOTS);
    }
}
