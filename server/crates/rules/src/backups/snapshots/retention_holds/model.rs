//! Runs retention against a model of a cluster that loses keys. No live comparison takes part.

use super::super::{RetentionCandidate, expired_snapshots};
use super::tests::{DAY, row};
use super::*;
use proptest::prelude::*;
use quorate_domain::backups::snapshots::Retention;
use quorate_domain::fixtures::folder_counts;

const FOLDERS: [&str; 5] = ["/apps/billing/", "/apps/shop/", "/config/", "flags:", "/jobs/"];
/// The other folders last.
const QUEUE: usize = 4;

/// The keys of each folder.
type Keyspace = [u64; 5];

#[derive(Clone, Debug)]
enum Event {
    Write(usize, u64),
    Delete(usize),
    /// A deletion that leaves a fifth.
    DeleteMost(usize),
    EmptyRestart,
    /// Somebody restores one of all snapshots so far.
    RestoreByHand(usize),
    Queue(u64),
    /// A paused operation delays the content checks, which then run newest first.
    Pause(bool),
    Hours(i64),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..QUEUE, 1..40_u64).prop_map(|(folder, keys)| Event::Write(folder, keys)),
        1 => (0..QUEUE).prop_map(Event::Delete),
        1 => (0..QUEUE).prop_map(Event::DeleteMost),
        1 => Just(Event::EmptyRestart),
        1 => (0..99_usize).prop_map(Event::RestoreByHand),
        3 => prop_oneof![Just(0), 0..100_u64].prop_map(Event::Queue),
        1 => any::<bool>().prop_map(Event::Pause),
        3 => (1..200_i64).prop_map(Event::Hours),
    ]
}

#[derive(Default)]
struct World {
    now: i64,
    keys: Keyspace,
    is_paused: bool,
    /// Every snapshot so far, oldest first.
    taken: Vec<(Snapshot, Keyspace)>,
    stored: BTreeSet<SnapshotId>,
    counted: Vec<CountedSnapshot>,
    has_reached_limit: bool,
}

impl World {
    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Write(folder, keys) => self.keys[folder] += keys,
            Event::Delete(folder) => self.keys[folder] = 0,
            Event::DeleteMost(folder) => self.keys[folder] /= 5,
            Event::EmptyRestart => self.keys = Keyspace::default(),
            Event::RestoreByHand(index) => self.keys = self.taken[index % self.taken.len()].1,
            Event::Queue(keys) => self.keys[QUEUE] = keys,
            Event::Pause(is_paused) => self.is_paused = is_paused,
            Event::Hours(hours) => self.now += hours * DAY / 24,
        }
    }

    fn take_snapshot(&mut self, rules: Retention) {
        self.now += DAY / 24;
        let new = row(u8::try_from(self.taken.len()).unwrap(), self.now);
        self.stored.insert(new.id.clone());
        self.taken.push((new, self.keys));
        self.apply_retention(rules);

        for (Snapshot { id, at, .. }, keys) in self.taken.clone().into_iter().rev() {
            if self.is_paused || !self.stored.contains(&id) || self.counted.iter().any(|own| own.id == id) {
                continue;
            }
            let folders = SnapshotFolders::new(folder_counts(&Vec::from_iter(FOLDERS.into_iter().zip(keys))));
            let index = self.counted.partition_point(|older| older.at < at);
            self.counted.insert(index, CountedSnapshot { id, at, is_usable: true, folders });
            update_retention_holds(&mut self.counted, index);

            let holds = self.counted.iter().filter_map(|own| own.folders.retention_hold());
            let active = holds.filter(|hold| hold.until.0 > self.now).count();
            assert!(active <= MAX_EXTRA_SNAPSHOTS);
            self.has_reached_limit |= active == MAX_EXTRA_SNAPSHOTS;
            self.apply_retention(rules);
        }
    }

    fn apply_retention(&mut self, rules: Retention) {
        let hold = |id: &SnapshotId| self.counted.iter().find(|own| own.id == *id)?.folders.retention_hold();
        let stored = self.taken.iter().rev().filter(|(row, _)| self.stored.contains(&row.id));
        let rows: Vec<Snapshot> = stored.map(|(row, _)| Snapshot { hold: hold(&row.id), ..row.clone() }).collect();
        let counted: BTreeSet<SnapshotId> = self.counted.iter().map(|own| own.id.clone()).collect();
        let kept = kept_snapshots(&rows, &counted, Timestamp(self.now));

        let candidate = |row: &Snapshot| RetentionCandidate { id: row.id.clone(), at: row.at, protected: false };
        let expired = expired_snapshots(&rules, &Vec::from_iter(rows.iter().map(candidate)), Timestamp(self.now));
        self.stored.retain(|id| !expired.contains(id) || kept.contains_key(id));
        self.counted.retain(|own| self.stored.contains(&own.id));

        let extra = self.stored.iter().filter(|id| expired.contains(*id) && counted.contains(*id)).count();
        // The newest counted snapshot also stays, and the two around those that wait for their counts.
        assert!(extra <= MAX_EXTRA_SNAPSHOTS + 3, "{extra} extra snapshots");
    }

    /// For 30 days after a folder has lost four fifths, the snapshot from just before still exists.
    fn assert_last_copies_exist(&self) {
        for pair in self.taken.windows(2) {
            let ((last, before), (next, after)) = (&pair[0], &pair[1]);
            let has_loss = (0..QUEUE).any(|folder| before[folder] > 0 && after[folder] * 5 <= before[folder]);
            if has_loss && self.now - next.at.0 < 30 * DAY && !self.has_reached_limit {
                assert!(self.stored.contains(&last.id), "the last copy of {before:?} is gone; next was {after:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_lasting_folder_loses_its_last_copy(
        rounds in proptest::collection::vec(proptest::collection::vec(event(), 0..4), 1..30),
        last in 0_u32..3,
        daily in 0_u32..3,
        max_age_days in proptest::option::of(1_u32..5),
    ) {
        let rules = Retention { last, hourly: 0, daily, weekly: 0, monthly: 0, max_age_days };
        let mut world = World { keys: [30, 30, 30, 1, 0], ..World::default() };
        world.take_snapshot(rules);

        for events in &rounds {
            events.iter().for_each(|event| world.apply(event));
            world.take_snapshot(rules);
            world.assert_last_copies_exist();
        }
    }
}
