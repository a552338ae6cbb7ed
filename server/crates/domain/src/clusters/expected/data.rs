//! The data that a cluster should have.
//!
//! An emptied cluster keeps its ID and can overtake its old revision, so the record also has witnesses: a sample of the
//! keys without a lease. In an unbroken history, a key never changes at a revision that has already passed.

use crate::Timestamp;
use crate::clusters::expected::PatroniState;
use crate::keys::Key;
use serde::{Deserialize, Serialize};

const MIN_DELETED_FROM_KEYS: u64 = 100;
const DELETION_WINDOW_MILLIS: u64 = 10 * 60_000;
/// The count of a busy cluster varies, and the last count that is this close to the highest is the one before a deletion.
const INTACT_PERCENT: u64 = 98;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    pub key: Key,
    pub create_revision: u64,
    pub mod_revision: u64,
}

/// The position of the Raft log, which starts over when a cluster is bootstrapped again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftLog {
    pub cluster_id: u64,
    pub term: u64,
    pub index: u64,
}

/// The result of listing all keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Census {
    /// The number of keys without a lease.
    pub keys: u64,
    /// The number of all keys, on which the cost of a census depends.
    pub listed: u64,
    pub witnesses: Vec<Witness>,
}

/// The cluster's keys at one revision.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DataReading {
    pub revision: u64,
    pub log: RaftLog,
    /// The record's witnesses that exist.
    pub found: Vec<Witness>,
    /// A witness that is gone did not exist at the recorded revision either. False if that revision is compacted.
    pub denies_past: bool,
    pub census: Option<Census>,
    pub patroni: Vec<(String, PatroniState)>,
}

/// The number of keys without a lease. Between two censuses, it is estimated from the witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyCount {
    pub keys: u64,
    pub revision: u64,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExpectedData {
    pub count: KeyCount,
    log: RaftLog,
    /// These existed at the revision of `count`.
    pub(super) witnesses: Vec<Witness>,
    /// The number of witnesses that the last census chose, and of the keys that it listed.
    sampled: usize,
    pub listed: u64,
    /// The recent counts that exceed `count`, highest first, each with the time of the reading that ended it.
    higher: Vec<(KeyCount, Timestamp)>,
    /// The deletions since `count` that the console made itself.
    excused: u64,
}

/// Worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataLossKind {
    /// Clients have deleted most keys.
    Deleted,
    /// The cluster's history has started over, or has gone back.
    Replaced,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DataLoss {
    pub kind: DataLossKind,
    /// The last state that is known to have had the data.
    pub before: KeyCount,
    /// The state in which the loss was noticed.
    pub after: KeyCount,
    /// The witnesses that were lost. Their return shows a repair.
    pub witnesses: Vec<Witness>,
}

impl DataReading {
    fn find(&self, witness: &Witness) -> Option<&Witness> {
        self.found.iter().find(|found| found.key == witness.key)
    }

    /// Whether the key exists, and was not created again.
    fn has(&self, witness: &Witness) -> bool {
        self.find(witness).is_some_and(|found| found.create_revision == witness.create_revision)
    }
}

impl ExpectedData {
    pub fn lost_witnesses<'a>(&'a self, reading: &'a DataReading) -> impl Iterator<Item = &'a Witness> {
        self.witnesses.iter().filter(|witness| !reading.has(witness))
    }

    fn remaining_witnesses(&self, reading: &DataReading) -> Vec<Witness> {
        self.witnesses.iter().filter_map(|witness| reading.find(witness)).cloned().collect()
    }

    /// Whether an estimate is not good enough, because the keys may be lost.
    pub fn needs_census(&self, reading: &DataReading) -> bool {
        self.has_new_log(reading)
            || (self.sampled > 0 && 2 * self.remaining_witnesses(reading).len() <= self.sampled)
            || self.is_replaced_in(reading)
    }

    fn has_new_log(&self, reading: &DataReading) -> bool {
        let (before, now) = (self.log, reading.log);
        now.cluster_id != before.cluster_id || now.term < before.term || now.index < before.index
    }

    fn is_replaced_in(&self, reading: &DataReading) -> bool {
        let revision = self.count.revision;
        let has_changed_in_the_past = |witness: &Witness| {
            reading.find(witness).is_some_and(|found| {
                (found.mod_revision <= revision && found.mod_revision != witness.mod_revision)
                    || (found.create_revision <= revision && found.create_revision != witness.create_revision)
            })
        };
        // A new log alone loses nothing: somebody may have restored a current snapshot.
        let lacks_keys = self.lost_witnesses(reading).next().is_some()
            || reading.census.as_ref().is_some_and(|census| census.keys < self.count.keys);

        reading.revision < revision
            || reading.denies_past
            || self.witnesses.iter().any(has_changed_in_the_past)
            || (self.has_new_log(reading) && lacks_keys)
    }

    pub(super) fn excuse_deletions(&mut self, keys: u64) {
        self.excused = self.excused.saturating_add(keys);
    }

    /// The counts of the last ten minutes. The latest always counts, because the console may have been down since.
    fn recent_counts(&self, now: Timestamp) -> Vec<(KeyCount, Timestamp)> {
        let recent = self.higher.iter().filter(|(_, until)| now.since(*until) <= DELETION_WINDOW_MILLIS);
        let counts = recent.copied().chain([(self.count, now)]);
        counts
            .map(|(count, until)| (KeyCount { keys: count.keys.saturating_sub(self.excused), ..count }, until))
            .collect()
    }
}

/// Returns the next record, and the loss since `known`.
pub(super) fn compare(
    known: Option<&ExpectedData>,
    reading: &DataReading,
    now: Timestamp,
) -> (Option<ExpectedData>, Option<DataLoss>) {
    let (keys, witnesses, sampled, listed) = match (&reading.census, known) {
        (Some(census), _) => (census.keys, census.witnesses.clone(), census.witnesses.len(), census.listed),
        (None, Some(known)) if !known.needs_census(reading) => {
            let remaining = known.remaining_witnesses(reading);
            let estimate = (known.count.keys * remaining.len() as u64).checked_div(known.witnesses.len() as u64);
            (estimate.unwrap_or(known.count.keys), remaining, known.sampled, known.listed)
        }
        (None, _) => return (known.cloned(), None),
    };
    let count = KeyCount { keys, revision: reading.revision, at: now };
    let mut next = ExpectedData { count, log: reading.log, witnesses, sampled, listed, higher: Vec::new(), excused: 0 };
    let Some(known) = known else { return (Some(next), None) };

    let recent = known.recent_counts(now);
    let highest = recent.iter().map(|(count, _)| count.keys).max().unwrap_or(0);
    let cause = if known.is_replaced_in(reading) {
        Some((DataLossKind::Replaced, known.count))
    } else if reading.census.is_some() && highest >= MIN_DELETED_FROM_KEYS && keys * 5 <= highest {
        let intact = recent.iter().rfind(|(count, _)| count.keys * 100 >= highest * INTACT_PERCENT);
        intact.map(|(before, _)| (DataLossKind::Deleted, *before))
    } else {
        next.higher = recent.into_iter().filter(|(count, _)| count.keys > keys).collect();
        None
    };

    let witnesses = known.lost_witnesses(reading).cloned().collect();
    (Some(next), cause.map(|(kind, before)| DataLoss { kind, before, after: count, witnesses }))
}

impl DataLoss {
    /// Extends the loss while a script continues to delete keys, so that an undo covers all of the deletions.
    pub(super) fn follow(&mut self, previous: KeyCount, count: KeyCount) {
        let is_recent = count.at.since(self.after.at) <= DELETION_WINDOW_MILLIS;
        let is_continuing = previous.keys == self.after.keys && count.keys < previous.keys;
        if self.kind == DataLossKind::Deleted && is_continuing && is_recent {
            self.after = count;
        }
    }

    /// Whether most lost keys are back. In an emptied cluster, clients create keys with the old names and new content,
    /// so a name is not enough unless the console has written the keys.
    pub(super) fn is_repaired(&self, reading: &DataReading, has_written_keys: bool) -> bool {
        let is_name_enough = self.kind == DataLossKind::Deleted || has_written_keys;
        let is_back = |witness: &&Witness| reading.has(witness) || (is_name_enough && reading.find(witness).is_some());

        !self.witnesses.is_empty() && self.witnesses.iter().filter(is_back).count() * 5 >= self.witnesses.len() * 4
    }
}
