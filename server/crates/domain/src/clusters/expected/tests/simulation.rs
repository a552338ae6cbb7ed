//! A cluster with etcd's revision history, and a console that reads it as `core` does.

use super::super::*;
use crate::fixtures;
use crate::keys::Key;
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
    pub patroni: Vec<(String, PatroniState)>,

    pub record: Expected,
    pub operations: Vec<OwnOperation>,
    pub own_deletions: u64,
    pub censuses: u32,
    pub now: Timestamp,
}

fn key(prefix: &str, number: u64) -> Key {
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
            record: Expected::default(),
            operations: Vec::new(),
            own_deletions: 0,
            censuses: 0,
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
        self.operations.push(OwnOperation { seq, kind, state, restores_intact_snapshot: false });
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

    pub fn poll(&mut self) -> Option<DataLossKind> {
        self.compare(false)
    }

    pub fn poll_with_census(&mut self) -> Option<DataLossKind> {
        self.compare(true)
    }

    fn observed<'a>(&'a self, data: Option<&'a DataReading>) -> Observed<'a> {
        let operations = &self.operations[self.record.operations_seen as usize..];
        Observed { view: &self.view, operations, data, own_deletions: self.own_deletions, now: self.now }
    }

    fn witness(&self, key: &Key, revision: u64) -> Option<Witness> {
        let next_change = self.undo.iter().find(|(at, changed, _)| *at > revision && changed == key);
        let state = next_change.map_or(self.keys.get(key).copied(), |(.., before)| *before);
        state.map(|(create_revision, mod_revision)| Witness { key: key.clone(), create_revision, mod_revision })
    }

    fn compare(&mut self, is_census_due: bool) -> Option<DataLossKind> {
        self.wait(1);
        let (base, revision) = (self.record.compare(&self.observed(None)), self.revision);
        let found = base.witnesses().filter_map(|witness| self.witness(&witness.key, revision)).collect();
        let mut reading =
            DataReading { revision, log: self.log, found, patroni: self.patroni.clone(), ..DataReading::default() };

        if let Some(data) = base.data.as_ref().filter(|data| (self.compacted..=revision).contains(&data.count.revision))
        {
            let lost = data.lost_witnesses(&reading).next().cloned();
            reading.denies_past = lost.is_some_and(|lost| self.witness(&lost.key, data.count.revision) != Some(lost));
        }
        if is_census_due || base.data.as_ref().is_none_or(|data| data.listed < 100 || data.needs_census(&reading)) {
            let sample = self.keys.keys().step_by(self.keys.len().div_ceil(32).max(1));
            let (keys, witnesses) = (self.keys.len() as u64, sample.filter_map(|key| self.witness(key, revision)));
            reading.census = Some(Census { keys, listed: keys, witnesses: witnesses.collect() });
            self.censuses += 1;
        }

        // The record survives a restart of the console.
        let stored = serde_json::to_string(&self.record.compare(&self.observed(Some(&reading)))).unwrap();
        (self.record, self.own_deletions) = (serde_json::from_str(&stored).unwrap(), 0);
        self.record.data_loss.as_ref().map(|loss| loss.kind)
    }
}
