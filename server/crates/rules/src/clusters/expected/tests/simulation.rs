//! A cluster with etcd's revision history, and a console that reads it as `core` does.

use crate::clusters::expected::*;
use quorate_domain::fixtures;
use quorate_domain::operations::{OperationKind as Kind, OperationState};
use std::ops::Range;

pub const MINUTE: i64 = 60_000;

/// The keys without a lease, with their create and mod revisions.
type Keys = BTreeMap<Key, Revisions>;
type Revisions = (u64, u64);

#[derive(Clone)]
pub struct Simulation {
    pub view: ClusterView,
    pub log: RaftLog,
    pub keys: Keys,
    revision: u64,
    /// Every change since the compaction, oldest first: its revision, the key and its earlier state.
    undo: Vec<(u64, Key, Option<Revisions>)>,
    compacted: u64,
    pub patroni: Vec<quorate_domain::clusters::patroni::PatroniCluster>,
    pub is_partial: bool,

    pub record: Expected,
    pub operations: Vec<OwnOperation>,
    pub own_deletions: Vec<OwnDeletion>,
    /// The number of keys that the console has listed.
    pub listed: u64,
    pub now: Timestamp,
}

pub fn key(prefix: &str, number: u64) -> Key {
    Key(format!("{prefix}{number:06}").into_bytes())
}

impl Simulation {
    pub fn new(voters: u8) -> Self {
        let mut cluster = Self {
            view: fixtures::cluster_view(),
            log: RaftLog { cluster_id: 1, term: 2, index: 1 },
            keys: Keys::new(),
            revision: 1,
            undo: Vec::new(),
            compacted: 0,
            patroni: Vec::new(),
            is_partial: false,
            record: Expected::default(),
            operations: Vec::new(),
            own_deletions: Vec::new(),
            listed: 0,
            now: Timestamp(0),
        };
        cluster.resize(voters);
        cluster.record = cluster.record.compare(&cluster.observed(None));
        cluster
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn resize(&mut self, voters: u8) {
        self.view = ClusterView { cluster_id_hex: Some("1".into()), ..fixtures::cluster_with_voters(voters, voters) };
    }

    /// Also stands for a change of keys with a lease.
    pub fn advance(&mut self, revisions: u64) {
        self.revision += revisions;
        self.log.index += revisions;
    }

    pub fn put(&mut self, prefix: &str, numbers: Range<u64>) {
        for key in numbers.map(|number| key(prefix, number)) {
            self.advance(1);
            let created = self.keys.get(&key).map_or(self.revision, |(created, _)| *created);
            self.undo.push((self.revision, key.clone(), self.keys.insert(key, (created, self.revision))));
        }
    }

    pub fn delete(&mut self, prefix: &str, numbers: Range<u64>) {
        self.advance(1);
        for key in numbers.map(|number| key(prefix, number)) {
            self.undo.push((self.revision, key.clone(), self.keys.remove(&key)));
        }
    }

    pub fn compact(&mut self) {
        (self.undo, self.compacted) = (Vec::new(), self.revision);
    }

    pub fn wipe(&mut self) {
        (self.keys, self.undo, self.revision, self.compacted) = (Keys::new(), Vec::new(), 1, 0);
        (self.log.term, self.log.index) = (2, 1);
    }

    /// Brings back the keys of `snapshot` with a revision bump.
    pub fn restore(&mut self, snapshot: &Self) {
        (self.keys, self.revision) = (snapshot.keys.clone(), snapshot.revision.max(self.revision) + 1000);
        self.log = RaftLog { cluster_id: self.log.cluster_id + 1, term: 2, index: 1 };
        self.compact();
    }

    pub fn run(&mut self, kind: Kind, state: OperationState) -> &mut OwnOperation {
        let seq = self.operations.len() as i64 + 1;
        self.operations.push(OwnOperation { seq, kind, state, restores: None, deletes: None });
        self.operations.last_mut().unwrap()
    }

    pub fn wait(&mut self, millis: i64) {
        self.now = self.now.plus_millis(millis);
    }

    /// Has `voters` for this long. Returns the lasting and the expected tolerance, if they differ.
    pub fn stay(&mut self, voters: u8, minutes: i64) -> Option<(usize, usize)> {
        self.resize(voters);
        self.record = self.record.compare(&self.observed(None));
        self.wait(minutes * MINUTE);
        self.record = self.record.compare(&self.observed(None));
        self.record.losses().tolerance.map(|tolerance| (tolerance.lasting, tolerance.expected))
    }

    /// Lets the present keys become lasting ones.
    pub fn age(&mut self) {
        self.poll_with_key_count();
        self.wait(5 * MINUTE);
        self.poll_with_key_count();
    }

    /// The folders of the open losses, after the next routine comparison.
    pub fn lost_folders(&mut self) -> Vec<String> {
        self.wait(5000);
        self.poll();
        self.record.data_losses.iter().map(|loss| loss.folder.to_string()).collect()
    }

    /// Returns the worst open loss.
    pub fn poll(&mut self) -> Option<DataLossKind> {
        self.compare(false)
    }

    /// Polls exactly `millis` after the last comparison, which itself takes one.
    pub fn poll_after(&mut self, millis: i64) -> Option<DataLossKind> {
        self.wait(millis - 1);
        self.poll()
    }

    pub fn poll_with_key_count(&mut self) -> Option<DataLossKind> {
        self.compare(true)
    }

    pub fn observed<'a>(&'a self, data: Option<&'a DataReading>) -> Observed<'a> {
        let operations = &self.operations[self.record.operations_seen as usize..];
        Observed { view: &self.view, operations, data, error: None, own_deletions: &self.own_deletions, now: self.now }
    }

    fn sampled_key(&self, key: &Key, revision: u64) -> Option<SampledKey> {
        let next_change = self.undo.iter().find(|(at, changed, _)| *at > revision && changed == key);
        let state = next_change.map_or(self.keys.get(key).copied(), |(.., before)| *before);
        state.map(|(create_revision, mod_revision)| SampledKey { key: key.clone(), create_revision, mod_revision })
    }

    fn compare(&mut self, is_key_count_due: bool) -> Option<DataLossKind> {
        self.wait(1);
        let (base, revision) = (self.record.compare(&self.observed(None)), self.revision);
        let found =
            base.sampled_keys().into_iter().filter_map(|key| Some((key.clone(), self.sampled_key(key, revision)?)));
        let mut reading = DataReading {
            revision,
            last_revision: revision,
            log: self.log,
            found: found.collect(),
            patroni: self.patroni.clone(),
            is_partial: self.is_partial,
            ..DataReading::default()
        };
        if let Some((lost, then)) = base.data.as_ref().and_then(|data| data.past_to_check(&reading)) {
            reading.denies_past = then >= self.compacted && self.sampled_key(&lost.key, then) != Some(lost);
        }

        let is_key_count_due = is_key_count_due || base.data.as_ref().is_none_or(|data| data.listed <= 1000);
        if let Some(mut key_count) = base.key_count((!is_key_count_due).then_some(&reading), self.now) {
            for (key, &(create_revision, mod_revision)) in &self.keys {
                if key_count.covers(key.as_bytes()) {
                    key_count.add(&SampledKey { key: key.clone(), create_revision, mod_revision });
                    key_count.listed += 1;
                }
            }
            self.listed += key_count.listed;
            reading.key_count = Some(key_count);
        }

        // The record survives a restart of the console.
        let stored = serde_json::to_string(&self.record.compare(&self.observed(Some(&reading)))).unwrap();
        (self.record, self.own_deletions) = (Expected::from_json(&stored).unwrap(), Vec::new());
        self.record.data_losses.iter().map(|loss| loss.kind).max()
    }
}
