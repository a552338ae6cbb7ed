//! The record of one folder, and the difference between a loss and a queue that drains.
//!
//! The sampled keys show when lasting keys disappear. Once half of them are gone, the folder's keys are counted.

use super::data::{DataReading, KeyTotal, SampledKey};
use super::key_count::{ListedFolder, is_in_system_namespace};
use super::kubernetes::EssentialResource;
use crate::keys::share::{is_emptied, is_nearly_complete};
use quorate_domain::Timestamp;
use serde::{Deserialize, Serialize};

const MIN_LOST_KEYS: usize = 3;
pub(super) const DELETION_WINDOW_MILLIS: u64 = 10 * 60_000;
/// Deletions with shorter pauses belong together. This is longer than the interval of comparisons in a large fleet.
pub(super) const DELETION_PAUSE_MILLIS: u64 = 90_000;
/// A slow script deletes other keys before the first sampled key. Its start is sought at one of these distances.
pub(super) const LOOK_BACK_MILLIS: [u64; 3] = [30_000, 120_000, 300_000];
const FILLING_PAUSE_MILLIS: u64 = 24 * 3_600_000;
const GRADUAL_FILLING_LISTINGS: u32 = 3;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Folder {
    /// The number of keys without a lease at `listed_revision`.
    pub keys: u64,
    pub listed_revision: u64,
    #[serde(rename = "witnesses")]
    pub sampled_keys: Vec<SampledKey>,
    /// The number of sampled keys that the last key count chose, and of the lasting ones that have gone since.
    sampled: usize,
    gone: usize,
    /// Oldest first.
    deletions: Vec<Deletion>,
    filling: Filling,
    /// The revision at which a lost folder was back. Its recreated keys count at once.
    #[serde(default)]
    pub repaired_revision: u64,
    #[serde(default)]
    listed_at: Timestamp,
    #[serde(default)]
    decline: Option<Decline>,
    /// The last key count that found new keys while no deletion was under way.
    #[serde(default)]
    grown: Option<KeyTotal>,
    /// The number of keys that have gone while as many new ones arrived.
    #[serde(default)]
    turnover: u64,
}

/// The key counts that have each found fewer keys, without a pause. They date a deletion that is too slow for
/// [`LOOK_BACK_MILLIS`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Decline {
    before: KeyTotal,
    last_at: Timestamp,
}

/// Lasting sampled keys that disappeared between two readings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Deletion {
    before: KeyTotal,
    /// The revision at each of [`LOOK_BACK_MILLIS`] before `noticed_at`.
    earlier: [u64; 3],
    noticed_at: Timestamp,
    #[serde(rename = "witnesses")]
    sampled_keys: Vec<SampledKey>,
}

/// The key counts that have found new keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Filling {
    listings: u32,
    keys: u64,
    last_at: Option<Timestamp>,
}

/// The two readings that a comparison is between.
pub(super) struct Interval<'a> {
    pub previous: KeyTotal,
    /// The revision at each of [`LOOK_BACK_MILLIS`] before `now`.
    pub earlier: [u64; 3],
    pub reading: &'a DataReading,
    pub now: Timestamp,
    /// Keys that were created up to this revision had lasted at `previous`.
    pub lasted: u64,
    /// The record is so new that it takes all keys of its first key count for lasting ones.
    pub is_new: bool,
    /// This is the first routine comparison after the first key count, and the cluster still has keys.
    pub is_first: bool,
}

/// A folder has lost most of its keys.
pub(super) struct Emptying {
    pub before: KeyTotal,
    pub sampled_keys: Vec<SampledKey>,
    /// The folder has filled and drained gradually.
    pub is_queue: bool,
    pub resource: Option<EssentialResource>,
}

impl Deletion {
    /// The last state that surely precedes a run of deletions which began with this one and has lasted until `end`.
    fn start(&self, end: Timestamp) -> KeyTotal {
        let duration = end.since(self.noticed_at);
        let index = LOOK_BACK_MILLIS.partition_point(|millis| *millis < 2 * duration).min(LOOK_BACK_MILLIS.len() - 1);
        if duration == 0 || self.earlier[index] >= self.before.revision {
            return self.before;
        }
        let at = self.noticed_at.plus_millis(-LOOK_BACK_MILLIS[index].cast_signed());
        KeyTotal { revision: self.earlier[index], at, ..self.before }
    }
}

impl Folder {
    pub fn lasting_sampled_keys(&self, lasted: u64) -> impl Iterator<Item = &SampledKey> {
        let lasted = lasted.max(self.repaired_revision);
        self.sampled_keys.iter().filter(move |sampled_key| sampled_key.create_revision <= lasted)
    }

    fn min_lost_sampled_keys(&self) -> usize {
        self.sampled.clamp(1, MIN_LOST_KEYS)
    }

    pub fn needs_key_count(&self, reading: &DataReading, lasted: u64) -> bool {
        let remaining =
            self.lasting_sampled_keys(lasted).filter(|sampled_key| reading.find(sampled_key).is_some()).count();
        let gone = self.gone + self.lasting_sampled_keys(lasted).count() - remaining;
        gone >= remaining.max(self.min_lost_sampled_keys())
    }

    /// Whether the folder has enough lasting keys to show that a deletion has spared it.
    pub fn is_populated(&self, lasted: u64) -> bool {
        self.keys >= MIN_LOST_KEYS as u64 && self.lasting_sampled_keys(lasted).next().is_some()
    }

    pub fn is_worth_keeping(&self, now: Timestamp) -> bool {
        self.keys > 0 || self.is_filling(now)
    }

    fn is_filling(&self, now: Timestamp) -> bool {
        self.filling.last_at.is_some_and(|at| now.since(at) <= FILLING_PAUSE_MILLIS)
    }

    /// The folder's count no longer tells how much the earlier deletions took.
    pub fn forget_deletions(&mut self) {
        self.deletions.clear();
        self.decline = None;
    }

    /// The keys of a first key count have not arrived while the console watched.
    pub fn forget_filling(&mut self) {
        self.filling = Filling::default();
    }

    /// Records the sampled keys that are gone, unless `is_explained` accepts them.
    pub fn follow_sampled_keys(&mut self, interval: &Interval<'_>, is_explained: impl FnMut(&SampledKey) -> bool) {
        let Interval { previous, reading, now, lasted, .. } = *interval;
        let gone = self.lasting_sampled_keys(lasted).filter(|sampled_key| reading.find(sampled_key).is_none());
        let (explained, sampled_keys): (Vec<_>, Vec<_>) = gone.cloned().partition(is_explained);
        self.decline.take_if(|_| !explained.is_empty());
        self.gone += explained.len() + sampled_keys.len();
        self.sampled_keys = reading.remaining(&self.sampled_keys);

        self.deletions
            .retain(|deletion| explained.is_empty() && now.since(deletion.noticed_at) <= DELETION_WINDOW_MILLIS);
        if !sampled_keys.is_empty() {
            let before = KeyTotal { keys: self.keys, ..previous };
            self.deletions.push(Deletion { before, earlier: interval.earlier, noticed_at: now, sampled_keys });
        }
    }

    /// Takes over the result of a key count, and judges the recent deletions by it.
    pub fn follow_key_count(
        &mut self,
        listed: &ListedFolder,
        sampled_keys: Vec<SampledKey>,
        resource: Option<EssentialResource>,
        interval: &Interval<'_>,
    ) -> Option<Emptying> {
        if !self.is_filling(interval.now) {
            self.forget_filling();
        }
        if listed.added > 0 {
            let Filling { listings, keys, .. } = self.filling;
            self.filling = Filling { listings: listings + 1, keys: keys + listed.added, last_at: Some(interval.now) };
        }

        let left = listed.keys - listed.added;
        self.turnover += listed.added.min(self.keys.saturating_sub(left));

        // The first key count can have caught jobs in flight. Their queue refills while it drains, or takes more writes
        // than a deletion. Growth alone shows no queue.
        let writes = interval.reading.revision.saturating_sub(interval.previous.revision);
        let is_busy = 2 * self.turnover >= self.highest_count() || (interval.is_first && writes > self.keys);
        if interval.is_new && is_busy {
            self.forget_deletions();
        }

        let is_declining =
            self.decline.is_some_and(|decline| interval.now.since(decline.last_at) <= DELETION_PAUSE_MILLIS);
        if listed.added > 0 && left >= self.keys && !is_declining {
            self.grown = Some(KeyTotal { keys: listed.keys, revision: interval.reading.revision, at: interval.now });
        }

        self.follow_decline(listed.keys, interval);
        // In a new record, only the keys of the first key count matter, and these have not arrived gradually.
        let emptying = self
            .emptying(left, interval.lasted, resource)
            .map(|emptying| Emptying { is_queue: emptying.is_queue && !interval.is_new, ..emptying });
        (self.keys, self.listed_revision, self.listed_at) = (listed.keys, interval.reading.revision, interval.now);
        (self.sampled, self.gone, self.sampled_keys) = (sampled_keys.len(), 0, sampled_keys);
        emptying
    }

    fn follow_decline(&mut self, keys: u64, &Interval { previous, now, .. }: &Interval<'_>) {
        // An idle cluster is not listed again.
        let at = if previous.revision == self.listed_revision { previous.at } else { self.listed_at };
        self.decline.take_if(|decline| at.since(decline.last_at) > DELETION_PAUSE_MILLIS || keys > self.keys);

        if keys < self.keys && at != Timestamp::default() {
            let listing = KeyTotal { keys: self.keys, revision: self.listed_revision, at };
            let before = self.decline.map_or(listing, |decline| decline.before);
            self.decline = Some(Decline { before, last_at: now });
        }
    }

    fn highest_count(&self) -> u64 {
        self.deletions.iter().map(|deletion| deletion.before.keys).max().unwrap_or(0)
    }

    /// `left` is the number of keys that remain of the previous key count.
    fn emptying(&self, left: u64, lasted: u64, resource: Option<EssentialResource>) -> Option<Emptying> {
        let (deletions, highest) = (&self.deletions, self.highest_count());
        // Only a client of etcd can delete `kube-system`, and it deletes no contents with it.
        let mut gone = deletions.iter().flat_map(|deletion| &deletion.sampled_keys);
        let resource = resource.filter(|_| !gone.any(|sampled_key| is_in_system_namespace(sampled_key.key.as_bytes())));
        let is_lost = match resource {
            Some(resource) => resource.is_lost(highest, left),
            None => highest >= MIN_LOST_KEYS as u64 && is_emptied(highest, left),
        };
        if !is_lost {
            return None;
        }

        // An undo must not bring back the few keys that somebody deleted on purpose some minutes earlier.
        let main = deletions.iter().rposition(|deletion| is_nearly_complete(deletion.before.keys, highest))?;
        let follows_pause =
            |index: &usize| deletions[*index].noticed_at.since(deletions[index - 1].noticed_at) > DELETION_PAUSE_MILLIS;
        let run = &deletions[(1..=main).rfind(follows_pause).unwrap_or(0)..];

        let sampled_keys: Vec<SampledKey> = run.iter().flat_map(|deletion| deletion.sampled_keys.clone()).collect();
        if sampled_keys.len() < self.lasting_sampled_keys(lasted).count().max(self.min_lost_sampled_keys()) {
            return None;
        }

        let before = run.first()?.start(run.last()?.noticed_at);
        let is_sudden =
            run.last()?.before.revision >= self.listed_revision && 2 * self.keys.saturating_sub(left) > before.keys;
        let has_filled = self.filling.listings >= GRADUAL_FILLING_LISTINGS && 2 * self.filling.keys >= before.keys;
        let is_queue = has_filled && !is_sudden && resource.is_none();

        let is_earlier = |start: &KeyTotal| !is_sudden && start.revision < before.revision && start.keys > before.keys;
        let before = self.decline.map(|decline| decline.before).filter(is_earlier).unwrap_or(before);

        // An undo from before the growth would take the new keys for finished jobs.
        let possible_starts = before.revision + 1..=run.first()?.before.revision;
        let before = self.grown.filter(|grown| possible_starts.contains(&grown.revision)).unwrap_or(before);
        Some(Emptying { before, sampled_keys, is_queue, resource })
    }
}

#[cfg(test)]
mod tests;
