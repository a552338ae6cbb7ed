//! The data that a cluster should have: its largest folders, each with a few sampled keys.
//!
//! An emptied cluster keeps its ID and can overtake its old revision. The sampled keys show that too, because in an
//! unbroken history, a key never changes at a revision that has already passed.

use super::folder::{DELETION_PAUSE_MILLIS, Emptying, Folder, Interval, LOOK_BACK_MILLIS};
use super::key_count::{KeyCount, ListedFolder, MAX_FOLDERS, RECENT_KEYS};
use super::kubernetes::EssentialResource;
use super::loss::{DataLoss, DataLossKind};
use super::own::OwnDeletion;
use quorate_domain::Timestamp;
use quorate_domain::clusters::patroni::PatroniCluster;
use quorate_domain::keys::Key;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A key counts once it has existed for this long.
const LASTING_MILLIS: u64 = 5 * 60_000;
const FIRST_READINGS_MILLIS: u64 = 15_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampledKey {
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

/// The cluster's keys. Each request reads the current revision, so that no compaction can interrupt a reading.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DataReading {
    /// The revisions before the first request and after the last.
    pub revision: u64,
    pub last_revision: u64,
    pub log: RaftLog,
    /// The record's sampled keys that exist. They were looked up after the key count.
    pub found: BTreeMap<Key, SampledKey>,
    /// The sampled key of [`ExpectedData::past_to_check`] did not exist then. False if that revision is compacted.
    pub denies_past: bool,
    /// The console's etcd user cannot read all keys.
    pub is_partial: bool,
    pub key_count: Option<KeyCount>,
    pub patroni: Vec<PatroniCluster>,
}

/// The number of keys without a lease at the last key count, and the reading that last confirmed them.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyTotal {
    pub keys: u64,
    pub revision: u64,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExpectedData {
    pub count: KeyTotal,
    log: RaftLog,
    /// The most recently changed keys. A loss of recent writes touches few others.
    #[serde(rename = "witnesses")]
    recent: Vec<SampledKey>,
    /// The number of keys that the last complete key count listed.
    pub listed: u64,
    #[serde(default)]
    pub(super) folders: BTreeMap<Key, Folder>,
    #[serde(default)]
    kubernetes_prefixes: Vec<Key>,
    /// When the folders were first counted.
    #[serde(default)]
    started_at: Option<Timestamp>,
    /// Keys that were created up to this revision have lasted.
    #[serde(default)]
    lasted: u64,
    /// The later revisions, and when they were first read.
    #[serde(default)]
    fresh: Vec<(u64, Timestamp)>,
    /// What the console has deleted since the last reading.
    #[serde(default)]
    own_deletions: Vec<OwnDeletion>,
    /// The queues have changed since the last complete key count.
    #[serde(default)]
    is_outdated: bool,
}

impl DataReading {
    pub(super) fn find(&self, sampled_key: &SampledKey) -> Option<&SampledKey> {
        self.found.get(&sampled_key.key)
    }

    /// Whether the key exists, and was not created again.
    pub(super) fn has(&self, sampled_key: &SampledKey) -> bool {
        self.find(sampled_key).is_some_and(|found| found.create_revision == sampled_key.create_revision)
    }

    pub(super) fn remaining(&self, sampled_keys: &[SampledKey]) -> Vec<SampledKey> {
        sampled_keys.iter().filter_map(|sampled_key| self.find(sampled_key)).cloned().collect()
    }

    pub(super) fn complete_key_count(&self) -> Option<&KeyCount> {
        self.key_count.as_ref().filter(|key_count| key_count.is_complete())
    }

    fn total(&self) -> Option<u64> {
        self.complete_key_count().map(|key_count| key_count.folders.get(b"".as_slice()).map_or(0, |all| all.keys))
    }
}

/// The key count that `reading` needs, if any. It lists only the folders that may be lost, unless a complete one
/// is due.
pub(super) fn key_count(
    known: Option<&ExpectedData>,
    reading: Option<&DataReading>,
    queues: &BTreeSet<Key>,
    now: Timestamp,
) -> Option<KeyCount> {
    let queues = queues.iter().cloned().collect();
    let mut key_count = KeyCount { prefixes: vec![Key::default()], queues, ..KeyCount::default() };
    let is_continued = |known: &&ExpectedData| reading.is_none_or(|reading| !known.is_replaced_in(reading));
    let Some(known) = known.filter(|known| known.started_at.is_some()).filter(is_continued) else {
        return Some(key_count);
    };

    key_count.lasted = known.lasted_at(now);
    for prefix in &known.kubernetes_prefixes {
        key_count.essential_folders.extend(EssentialResource::ALL.map(|resource| resource.folder(prefix)));
    }
    if let Some(reading) = reading.filter(|reading| !known.is_outdated && !known.has_new_log(reading)) {
        key_count.prefixes.clear();
        for (name, folder) in &known.folders {
            if !key_count.covers(name.as_bytes()) && folder.needs_key_count(reading, known.lasted) {
                key_count.prefixes.push(name.clone());
            }
        }
    }
    for (name, folder) in &known.folders {
        if key_count.covers(name.as_bytes()) {
            let listed = ListedFolder { previous_listing: Some(folder.listed_revision), ..ListedFolder::default() };
            key_count.folders.insert(name.0.clone(), listed);
        }
    }
    (!key_count.prefixes.is_empty()).then_some(key_count)
}

/// Returns the next record, and the losses since `known`. A deletion that continues extends its loss in `open`.
pub(super) fn compare(
    known: Option<&ExpectedData>,
    reading: &DataReading,
    open: &mut [DataLoss],
    now: Timestamp,
) -> (Option<ExpectedData>, Vec<DataLoss>) {
    let replaced = known.filter(|known| known.is_replaced_in(reading));
    if let Some(known) = known.filter(|known| known.started_at.is_some() && replaced.is_none()) {
        let mut next = known.clone();
        if known.has_new_log(reading) && reading.total().is_none() {
            return (Some(next), Vec::new());
        }
        let losses = next.follow(reading, open, now);
        return (Some(next), losses);
    }

    let Some(keys) = reading.total() else { return (known.cloned(), Vec::new()) };
    let mut first = ExpectedData::new(reading, now);
    first.follow(reading, &mut [], now);
    first.folders.values_mut().for_each(Folder::forget_filling);

    let after = KeyTotal { keys, revision: reading.last_revision, at: now };
    let loss = replaced.map(|known| {
        // Fresh keys may be jobs, which no restore brings back.
        let (lasting, fresh): (Vec<_>, Vec<_>) = known
            .lost_sampled_keys(reading)
            .cloned()
            .partition(|sampled_key| sampled_key.create_revision <= known.lasted);
        let sampled_keys = if lasting.is_empty() { fresh } else { lasting };
        DataLoss::new(DataLossKind::Replaced, Key::default(), known.count, after, sampled_keys)
    });
    (Some(first), Vec::from_iter(loss))
}

impl ExpectedData {
    fn new(reading: &DataReading, now: Timestamp) -> Self {
        Self {
            count: KeyTotal { keys: 0, revision: reading.revision, at: now },
            log: reading.log,
            recent: Vec::new(),
            listed: 0,
            folders: BTreeMap::new(),
            kubernetes_prefixes: Vec::new(),
            started_at: Some(now),
            lasted: reading.revision,
            fresh: Vec::new(),
            own_deletions: Vec::new(),
            is_outdated: false,
        }
    }

    /// The Raft index at the last reading.
    pub fn raft_index(&self) -> u64 {
        self.log.index
    }

    pub(super) fn sampled_keys(&self) -> impl Iterator<Item = &SampledKey> {
        self.folders.values().flat_map(|folder| &folder.sampled_keys).chain(&self.recent)
    }

    fn lost_sampled_keys<'a>(&'a self, reading: &'a DataReading) -> impl Iterator<Item = &'a SampledKey> {
        self.sampled_keys().filter(|sampled_key| !reading.has(sampled_key))
    }

    /// A revision at which `sampled_key` is known to have been as recorded.
    fn confirmed_revision(&self, sampled_key: &SampledKey) -> u64 {
        self.count.revision.max(sampled_key.mod_revision)
    }

    /// A sampled key that is gone, and a past revision at which an unbroken history still has it.
    pub fn past_to_check(&self, reading: &DataReading) -> Option<(SampledKey, u64)> {
        let lost = self.lost_sampled_keys(reading).max_by_key(|sampled_key| sampled_key.mod_revision)?;
        let revision = self.confirmed_revision(lost);
        (revision <= reading.revision).then(|| (lost.clone(), revision))
    }

    fn has_new_log(&self, reading: &DataReading) -> bool {
        let (before, now) = (self.log, reading.log);
        now.cluster_id != before.cluster_id || now.term < before.term || now.index < before.index
    }

    pub fn is_replaced_in(&self, reading: &DataReading) -> bool {
        let has_changed_in_the_past = |sampled_key: &SampledKey| {
            let revision = self.confirmed_revision(sampled_key);
            reading.revision < revision
                || reading.find(sampled_key).is_some_and(|found| {
                    (found.mod_revision <= revision && found.mod_revision != sampled_key.mod_revision)
                        || (found.create_revision <= revision && found.create_revision != sampled_key.create_revision)
                })
        };
        // A new log alone loses nothing: somebody may have restored a current snapshot.
        let lacks_keys = self.lost_sampled_keys(reading).next().is_some()
            || reading.total().is_some_and(|keys| keys < self.count.keys && !self.is_outdated);

        reading.revision < self.count.revision
            || reading.denies_past
            || self.sampled_keys().any(has_changed_in_the_past)
            || (self.has_new_log(reading) && lacks_keys)
    }

    /// When more keys begin to count. That takes a reading, because keys can be consumed while the console is down.
    pub(super) fn due_at(&self) -> Option<Timestamp> {
        self.fresh.first().map(|(_, at)| at.plus_millis(LASTING_MILLIS.cast_signed()))
    }

    fn lasted_at(&self, now: Timestamp) -> u64 {
        self.revision_before(now, LASTING_MILLIS)
    }

    /// The highest revision that was read at least `millis` before `now`.
    fn revision_before(&self, now: Timestamp, millis: u64) -> u64 {
        let earlier = self.fresh.iter().filter(|(_, at)| now.since(*at) >= millis);
        earlier.map(|(revision, _)| *revision).fold(self.lasted, u64::max)
    }

    pub(super) fn excuse(&mut self, deletion: &OwnDeletion) {
        if !self.own_deletions.contains(deletion) && self.sampled_keys().any(|sampled_key| deletion.covers(sampled_key))
        {
            self.own_deletions.push(deletion.clone());
        }
    }

    /// Stops or starts counting the keys under `queue`.
    pub(super) fn change_queue(&mut self, queue: &Key) {
        self.folders.retain(|name, _| !queue.is_prefix_of(name.as_bytes()));
        for (_, folder) in self.folders.iter_mut().filter(|(name, _)| name.is_prefix_of(queue.as_bytes())) {
            folder.sampled_keys.retain(|sampled_key| !queue.is_prefix_of(sampled_key.key.as_bytes()));
            folder.forget_deletions();
        }
        self.is_outdated = true;
    }

    fn follow(&mut self, reading: &DataReading, open: &mut [DataLoss], now: Timestamp) -> Vec<DataLoss> {
        let started_at = self.started_at.unwrap_or(now);
        let interval = Interval {
            previous: self.count,
            earlier: LOOK_BACK_MILLIS.map(|millis| self.revision_before(now, millis)),
            reading,
            now,
            lasted: self.lasted,
            is_new: now.since(started_at) < LASTING_MILLIS,
            is_first: self.count.at.since(started_at) < FIRST_READINGS_MILLIS
                && now.since(started_at) <= DELETION_PAUSE_MILLIS
                && reading.total() != Some(0),
        };
        let after = |keys| KeyTotal { keys, revision: reading.last_revision, at: now };

        let own = std::mem::take(&mut self.own_deletions);
        for folder in self.folders.values_mut() {
            folder.follow_sampled_keys(&interval, |sampled_key| {
                own.iter().any(|deletion| deletion.covers(sampled_key))
                    || open.iter_mut().any(|loss| loss.extend(sampled_key, reading, now))
            });
        }
        self.recent = reading.remaining(&self.recent);

        let emptied =
            reading.key_count.as_ref().map(|key_count| self.follow_key_count(key_count, &interval)).unwrap_or_default();
        let keys_in = |name: &Key| self.folders.get(name).map_or(0, |folder| folder.keys);
        for loss in open.iter_mut().filter(|loss| loss.kind == DataLossKind::Deleted) {
            loss.after.keys = loss.after.keys.min(keys_in(&loss.folder));
        }
        let losses = self.lost_folders(&emptied, reading.is_partial).into_iter().map(
            |(name, Emptying { before, sampled_keys, resource, .. })| DataLoss {
                resource: *resource,
                ..DataLoss::new(
                    DataLossKind::Deleted,
                    name.clone(),
                    *before,
                    after(keys_in(name)),
                    sampled_keys.clone(),
                )
            },
        );
        let losses: Vec<DataLoss> = losses.collect();
        self.count = KeyTotal { keys: keys_in(&Key::default()), revision: reading.revision, at: now };
        self.log = reading.log;

        let are_nested = |a: &Key, b: &Key| a.is_prefix_of(b.as_bytes()) || b.is_prefix_of(a.as_bytes());
        for (name, folder) in &mut self.folders {
            if losses.iter().any(|loss| are_nested(&loss.folder, name)) {
                folder.forget_deletions();
            }
        }
        self.keep_largest_folders(now);
        self.follow_time(reading.revision, now);
        losses
    }

    fn follow_key_count(&mut self, key_count: &KeyCount, interval: &Interval<'_>) -> BTreeMap<Key, Emptying> {
        let (mut emptied, total_before) = (BTreeMap::new(), self.counts_of(&key_count.prefixes));
        if key_count.is_complete() {
            (self.listed, self.is_outdated) = (key_count.listed, false);
            self.kubernetes_prefixes.clone_from(&key_count.kubernetes_prefixes);
        }
        for (name, listed) in &key_count.folders {
            let resource = EssentialResource::of_folder(name, &self.kubernetes_prefixes);
            let sampled_keys = key_count.sampled_keys_of(listed, &self.kubernetes_prefixes, resource);
            let folder = self.folders.entry(Key(name.clone())).or_default();
            let emptying = folder.follow_key_count(listed, sampled_keys, resource, interval);
            emptied.extend(emptying.map(|emptying| (Key(name.clone()), emptying)));
        }

        // The wider folders were not listed, but they contain what was.
        for ((prefix, before), after) in
            key_count.prefixes.iter().zip(total_before).zip(self.counts_of(&key_count.prefixes))
        {
            for (_, wider) in self.folders.iter_mut().filter(|(name, _)| contains_folder(name, prefix)) {
                wider.keys = (wider.keys + after).saturating_sub(before);
            }
        }

        self.recent.retain(|sampled_key| !key_count.covers(sampled_key.key.as_bytes()));
        self.recent.extend_from_slice(&key_count.recent);
        self.recent.sort_by_key(|sampled_key| Reverse(sampled_key.mod_revision));
        self.recent.truncate(RECENT_KEYS);
        emptied
    }

    fn counts_of(&self, names: &[Key]) -> Vec<u64> {
        names.iter().map(|name| self.folders.get(name).map_or(0, |folder| folder.keys)).collect()
    }

    /// One deletion is one loss. That is of the widest emptied folder, unless it has spared another folder in there.
    /// A partial reading cannot show what was spared.
    fn lost_folders<'a>(&self, emptied: &'a BTreeMap<Key, Emptying>, is_partial: bool) -> Vec<(&'a Key, &'a Emptying)> {
        let spared = self
            .folders
            .iter()
            .filter(|(name, folder)| !emptied.contains_key(*name) && folder.is_populated(self.lasted));

        let mut lost: Vec<(&Key, &Emptying)> = Vec::new();
        for (name, emptying) in emptied.iter().filter(|(_, emptying)| !emptying.is_queue) {
            let is_only_a_part = emptied.keys().any(|other| contains_folder(name, other))
                && (is_partial || spared.clone().any(|(other, _)| contains_folder(name, other)));
            if !is_only_a_part && !lost.iter().any(|(wider, _)| contains_folder(wider, name)) {
                lost.push((name, emptying));
            }
        }
        lost
    }

    fn keep_largest_folders(&mut self, now: Timestamp) {
        self.folders.retain(|_, folder| folder.is_worth_keeping(now));
        if self.folders.len() > MAX_FOLDERS {
            let mut folders = Vec::from_iter(std::mem::take(&mut self.folders));
            folders.sort_by_key(|(_, folder)| Reverse(folder.keys));
            self.folders = folders.into_iter().take(MAX_FOLDERS).collect();
        }
    }

    fn follow_time(&mut self, revision: u64, now: Timestamp) {
        self.lasted = self.lasted_at(now);
        self.fresh.retain(|(fresh, _)| *fresh > self.lasted);
        // The clock can have been set back.
        for at in self.fresh.iter_mut().map(|(_, at)| at).chain(&mut self.started_at) {
            *at = now.min(*at);
        }
        if self.fresh.last().map_or(self.lasted, |(last, _)| *last) < revision {
            self.fresh.push((revision, now));
        }
    }
}

fn contains_folder(wider: &Key, folder: &Key) -> bool {
    wider != folder && wider.is_prefix_of(folder.as_bytes())
}
