//! Compares the preselected source with a model that knows every write of every backup.

use super::tests::timeline;
use super::*;
use crate::backups::restore_history::PastRestore;
use crate::backups::snapshots::recovery_options;
use crate::clusters::expected::KeyTotal;
use proptest::prelude::*;
use proptest::sample::Index;
use quorate_domain::backups::snapshots::{RecoverySource, Survivor};
use quorate_domain::{ClusterId, HostId, SnapshotId, fixtures};

#[derive(Clone, Debug)]
enum Event {
    Write(u64),
    Snapshot,
    /// Turns the recorder on or off.
    Record(bool),
    /// etcd restarts empty, and keeps its cluster ID.
    Lose,
    Accept,
    /// Restores one of the good sources.
    Restore(Index, bool),
}

/// The revision of each write, and a number that tells it from the same revision in another history.
type Writes = Vec<(u64, u64)>;

fn revision_of(writes: &Writes) -> u64 {
    writes.last().map_or(1, |(revision, _)| *revision)
}

#[derive(Default)]
struct World {
    catalog: Catalog,
    step: u8,
    data: Writes,
    /// The data before the open loss.
    lost: Option<Writes>,
    has_accepted: bool,
    is_recording: bool,
    etcd_cluster: u8,
    snapshots: Vec<(SnapshotId, Writes)>,
    logs: Vec<(TimelineId, Writes)>,
}

impl World {
    /// Each step takes two minutes.
    fn now(&self) -> Timestamp {
        Timestamp(i64::from(self.step) * 120_000)
    }

    fn write(&mut self, skipped: u64) {
        self.data.push((revision_of(&self.data) + 1 + skipped, self.step.into()));
    }

    fn snapshot(&mut self, origin: SnapshotOrigin) {
        let row = Snapshot {
            id: SnapshotId::from_random([self.step; 10]),
            at: self.now(),
            origin,
            revision: Some(JsonU64(revision_of(&self.data))),
            etcd_cluster: self.etcd_cluster.to_string(),
            after_loss: self.lost.is_some(),
            ..fixtures::snapshot()
        };
        self.snapshots.push((row.id.clone(), self.data.clone()));
        self.catalog.snapshots.insert(0, row);
    }

    fn start_timeline(&mut self) {
        let (timeline, revision) = (timeline(self.step), JsonU64(revision_of(&self.data)));
        self.snapshot(SnapshotOrigin::Continuous { timeline: timeline.clone() });
        self.logs.push((timeline.clone(), self.data.clone()));
        let (from_time, to_time) = (self.now(), self.now());
        self.catalog.windows.push(RestoreWindow {
            timeline,
            from_revision: revision,
            to_revision: revision,
            from_time,
            to_time,
        });
    }

    fn writes_of(&self, source: &GoodSource) -> Writes {
        let mut writes = match &source.timeline {
            Some(timeline) => self.logs.iter().find(|(id, _)| id == timeline).unwrap().1.clone(),
            None => self.snapshots.iter().find(|(id, _)| *id == source.snapshot.id).unwrap().1.clone(),
        };
        writes.retain(|(revision, _)| *revision <= source.revision);
        writes
    }

    fn restore(&mut self, source: &GoodSource, bump: u64) {
        let built = SnapshotOrigin::PointInTime { guessed_lease_ttls: None };
        let restored = match source.timeline {
            None => source.snapshot.clone(),
            Some(_) => Snapshot { origin: built, revision: Some(JsonU64(source.revision)), ..fixtures::snapshot() },
        };
        let restored = Snapshot { id: SnapshotId::from_random([255; 10]), ..restored };
        self.catalog.snapshots.iter_mut().for_each(|row| row.discarded |= row.is_discarded_by(&restored));
        self.catalog.restores.0.push(PastRestore {
            token: self.step.to_string(),
            reverted: None,
            bump: source.revision..source.revision + bump,
            replaced_revision: None,
            ended_at: self.now(),
        });

        (self.data, self.lost) = (self.writes_of(source), None);
        self.catalog.losses.clear();
        self.etcd_cluster += 1;
        // The operation's test write.
        self.write(bump);
    }

    fn apply(&mut self, event: &Event) {
        let before = KeyTotal { keys: 0, revision: revision_of(&self.data), at: self.now() };
        self.step += 1;
        let mut is_new_history = false;
        match event {
            Event::Write(count) => (0..*count).for_each(|_| self.write(0)),
            Event::Snapshot => self.snapshot(SnapshotOrigin::Manual),
            Event::Record(on) => (is_new_history, self.is_recording) = (!self.is_recording, *on),
            Event::Lose if self.lost.is_none() => {
                let (kind, after) = (DataLossKind::Replaced, KeyTotal { keys: 0, revision: 1, at: self.now() });
                self.catalog.losses.push(DataLoss { before, after, ..tests::loss(kind, (0, 0), (0, 0)) });
                (self.lost, is_new_history) = (Some(std::mem::take(&mut self.data)), true);
            }
            Event::Lose => {}
            Event::Accept => {
                self.has_accepted |= self.lost.take().is_some();
                self.catalog.losses.clear();
                self.catalog.snapshots.iter_mut().for_each(|row| row.after_loss = false);
            }
            Event::Restore(index, is_bumped) => {
                let sources = self.catalog.good_data().sources;
                if !sources.is_empty() {
                    self.restore(index.get(&sources), if *is_bumped { 1000 } else { 0 });
                    is_new_history = true;
                }
            }
        }

        let (now, revision) = (self.now(), JsonU64(revision_of(&self.data)));
        self.catalog.samples.push((now, revision));
        if self.is_recording && is_new_history {
            self.start_timeline();
        } else if self.is_recording {
            let window = self.catalog.windows.last_mut().unwrap();
            (window.to_revision, window.to_time) = (revision, now);
            self.logs.last_mut().unwrap().1.clone_from(&self.data);
        }
    }

    /// The writes that should be kept.
    fn intact(&self) -> &Writes {
        self.lost.as_ref().unwrap_or(&self.data)
    }

    /// The largest number of intact writes that a backup can bring back without any other write.
    fn best_backup(&self) -> usize {
        let common = |writes: &Writes| writes.iter().zip(self.intact()).take_while(|(a, b)| a == b).count();
        let snapshots =
            self.snapshots.iter().map(|(_, writes)| writes).filter(|writes| self.intact().starts_with(writes));
        let has_base = |id: &TimelineId| {
            let window = self.catalog.windows.iter().find(|window| window.timeline == *id).unwrap();
            let base = self.catalog.snapshots.iter().find(|row| row.at == window.from_time).unwrap();
            self.intact().starts_with(&self.snapshots.iter().find(|(id, _)| *id == base.id).unwrap().1)
        };
        let logs = self.logs.iter().filter(|(id, _)| has_base(id)).map(|(_, writes)| writes);
        snapshots.chain(logs).map(common).max().unwrap_or(0)
    }
}

fn survivor_at(etcd_cluster: &str, revision: u64) -> Survivor {
    let data = serde_json::json!({
        "last": {"term": "2", "index": "9"}, "commit": "9", "consistent_index": "9", "revision": revision.to_string(),
        "etcd_cluster": etcd_cluster, "log_end": "whole", "log_problem": "", "db_problem": "", "db_bytes": "1", "bytes": "1",
    });
    let host = HostId::from_random([1; 10]);
    let member = serde_json::json!({"member": "m", "host": host, "host_name": "m", "presence": "runs", "remains": data, "problem": ""});
    serde_json::from_value(member).unwrap()
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => (1..20u64).prop_map(Event::Write),
        3 => Just(Event::Snapshot),
        2 => prop::bool::weighted(0.8).prop_map(Event::Record),
        1 => Just(Event::Lose),
        1 => Just(Event::Accept),
        1 => any::<(Index, bool)>().prop_map(|(index, is_bumped)| Event::Restore(index, is_bumped)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_good_source_is_ahead_of_the_preselected_one(
        events in prop::collection::vec(event(), 1..30),
        lag in prop::option::of(0..40usize),
    ) {
        let mut world = World::default();
        events.iter().for_each(|event| world.apply(event));
        let good = world.catalog.good_data();

        // The survivor has the intact history, and was cut off after the last restore.
        let oldest = world.catalog.restores.0.last().map_or(0, |last| last.bump.end + 1);
        let survivor = lag.map(|lag| world.intact()[..world.intact().len().saturating_sub(lag)].to_vec());
        let survivor = survivor.filter(|writes| revision_of(writes) >= oldest);
        let id = world.etcd_cluster.to_string();
        let members = Vec::from_iter(survivor.iter().map(|writes| survivor_at(&id, revision_of(writes))));

        let options = recovery_options(&ClusterId::from_random([1; 10]), &members, &good, &[], &[], world.now());
        let chosen = match options.first().map(|option| &option.source) {
            None => Writes::new(),
            Some(RecoverySource::Survivor { .. } | RecoverySource::Database { .. }) => survivor.clone().unwrap(),
            Some(RecoverySource::Log | RecoverySource::Snapshot { .. }) => world.writes_of(&good.sources[0]),
        };

        // After an accepted loss, nothing tells the two histories apart once the new one has passed the old revision.
        if world.intact().starts_with(&chosen) {
            let survived = survivor.map(|writes| writes.len());
            prop_assert!(chosen.len() >= world.best_backup().max(survived.unwrap_or(0)), "{chosen:?}");
            let is_survivor = options.first().is_some_and(|first| matches!(first.source, RecoverySource::Survivor { .. }));
            prop_assert_eq!(is_survivor, survived == Some(chosen.len()), "a tie goes to the survivor");
        } else {
            prop_assert!(world.has_accepted, "{chosen:?} is not a part of {:?}", world.intact());
        }
    }
}
