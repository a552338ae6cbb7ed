//! Examples of the rule for good data.

use super::*;
use crate::backups::continuous::TimelineEnd;
use crate::backups::restore_history::PastRestore;
use crate::clusters::expected::KeyTotal;
use quorate_domain::{OperationId, SnapshotId, fixtures};

const MINUTE: i64 = 60_000;

pub(crate) fn timeline(n: u8) -> TimelineId {
    TimelineId::from_random([n; 10])
}

pub(crate) fn snapshot(minute: u8, revision: u64) -> Snapshot {
    Snapshot {
        id: SnapshotId::from_random([minute; 10]),
        name: format!("{revision}.db"),
        at: Timestamp(i64::from(minute) * MINUTE),
        revision: Some(JsonU64(revision)),
        etcd_cluster: "cafe".into(),
        ..fixtures::snapshot()
    }
}

pub(crate) fn base(n: u8, minute: u8, revision: u64) -> Snapshot {
    Snapshot { origin: SnapshotOrigin::Continuous { timeline: timeline(n) }, ..snapshot(minute, revision) }
}

fn window(n: u8, from: (i64, u64), to: (i64, u64)) -> RestoreWindow {
    RestoreWindow {
        timeline: timeline(n),
        from_revision: JsonU64(from.1),
        to_revision: JsonU64(to.1),
        from_time: Timestamp(from.0 * MINUTE),
        to_time: Timestamp(to.0 * MINUTE),
    }
}

pub(crate) fn loss(kind: DataLossKind, before: (i64, u64), after: (i64, u64)) -> DataLoss {
    let count = |(minute, revision): (i64, u64)| KeyTotal { keys: 0, revision, at: Timestamp(minute * MINUTE) };
    DataLoss {
        number: 1,
        kind,
        folder: Default::default(),
        resource: None,
        before: count(before),
        after: count(after),
        sampled_keys: vec![],
    }
}

/// A base at revision 10, a snapshot at 50, and a log that ends at 100 in minute 10.
pub(crate) fn recorded() -> Catalog {
    let snapshots = vec![snapshot(5, 50), base(1, 1, 10)];
    Catalog { snapshots, windows: vec![window(1, (1, 10), (10, 100))], ..Catalog::default() }
}

/// The cluster starts over in minute 11, and passes its old revision.
fn emptied() -> Catalog {
    let mut catalog = recorded();
    catalog.snapshots.insert(0, Snapshot { after_loss: true, ..base(2, 12, 1) });
    catalog.windows.push(window(2, (12, 1), (20, 500)));
    catalog.losses.push(loss(DataLossKind::Replaced, (9, 90), (11, 1)));
    catalog
}

fn labels(sources: &[GoodSource]) -> Vec<String> {
    let label = |source: &GoodSource| match source.timeline {
        Some(_) => format!("log {}{}", source.revision, if source.problem.is_some() { "!" } else { "" }),
        None => source.snapshot.name.clone(),
    };
    sources.iter().map(label).collect()
}

fn good(catalog: &Catalog) -> Vec<String> {
    labels(&catalog.good_data().sources)
}

#[test]
fn log_is_first_only_if_it_is_ahead_of_every_snapshot() {
    let mut catalog = recorded();
    assert_eq!(good(&catalog), ["log 100", "50.db", "10.db"]);

    catalog.snapshots.insert(0, snapshot(11, 100));
    assert_eq!(good(&catalog), ["100.db", "log 100", "50.db", "10.db"]);
}

#[test]
fn lost_history_is_good_up_to_its_last_recorded_write() {
    assert_eq!(good(&emptied()), ["log 100", "50.db", "10.db"]);
}

#[test]
fn accepted_loss_makes_the_new_history_the_good_one() {
    let mut catalog = Catalog { losses: Vec::new(), ..emptied() };
    catalog.snapshots[0].after_loss = false;
    catalog.windows[1].to_revision = JsonU64(5);
    assert_eq!(good(&catalog), ["log 5", "1.db"]);

    let sampled = |minute| Catalog { samples: vec![(Timestamp(minute * MINUTE), JsonU64(60))], ..recorded() };
    assert_eq!(good(&sampled(12)), ["50.db", "10.db"]);
    assert_eq!(good(&sampled(11))[0], "log 100", "the sample may be from an earlier poll");
}

#[test]
fn deleted_keys_do_not_discard_later_writes() {
    let mut catalog = Catalog { losses: vec![loss(DataLossKind::Deleted, (3, 30), (4, 40))], ..recorded() };
    catalog.snapshots[0].after_loss = true;
    assert_eq!(good(&catalog), ["log 100", "50.db", "10.db"]);
    assert_eq!(labels(&catalog.before(catalog.losses.first()).sources), ["log 30", "10.db"]);
}

#[test]
fn writes_that_a_restore_discarded_stay_discarded_until_it_is_reverted() {
    let restore = |token: &str, reverted: Option<&str>, bump| PastRestore {
        token: token.into(),
        reverted: reverted.map(Into::into),
        bump,
        replaced_revision: None,
        ended_at: Timestamp(15 * MINUTE),
    };
    let mut catalog = Catalog { restores: RestoreHistory(vec![restore("a", None, 70..1070)]), ..recorded() };
    assert_eq!(good(&catalog), ["log 70", "50.db", "10.db"]);

    catalog.restores.0.push(restore("b", Some("a"), 0..0));
    assert_eq!(good(&catalog)[0], "log 100");

    catalog.snapshots.iter_mut().for_each(|row| row.discarded = true);
    assert_eq!(good(&catalog), [""; 0]);
}

#[test]
fn snapshot_of_a_member_that_was_cut_off_hides_no_newer_data() {
    let mut catalog = recorded();
    let origin = SnapshotOrigin::Operation { operation: OperationId::from_random([1; 10]) };
    catalog.snapshots.insert(0, Snapshot { origin, ..snapshot(20, 60) });
    assert_eq!(good(&catalog), ["log 100", "60.db", "50.db", "10.db"]);
}

#[test]
fn recorded_writes_that_cannot_be_read_are_listed_with_their_problem() {
    let mut catalog = recorded();
    let at = Timestamp(11 * MINUTE);
    catalog.recorder.ended.push(TimelineEnd { timeline: timeline(1), revision: 120, at, compacted: false });
    assert_eq!(good(&catalog), ["log 120!", "log 100", "50.db", "10.db"]);

    catalog.snapshots[1].locked = true;
    assert_eq!(good(&catalog)[1], "log 100!");
}

#[test]
fn survivor_wins_unless_a_backup_is_provably_ahead() {
    let good = recorded().good_data();
    let ahead = |id, revision| labels(good.ahead_of(id, revision));
    assert_eq!(ahead("cafe", Some(49)), ["log 100", "50.db"]);
    assert_eq!(ahead("cafe", Some(99)), ["log 100"]);
    for (id, revision) in [("cafe", Some(100)), ("cafe", None), ("", Some(1)), ("beef", Some(1))] {
        assert_eq!(ahead(id, revision), [""; 0], "{id} {revision:?}");
    }
}

#[test]
fn survivor_of_another_history_loses_to_the_good_one() {
    assert_eq!(labels(emptied().good_data().ahead_of("beef", Some(900)))[0], "log 100");

    let mut restored = recorded();
    restored.snapshots.insert(0, Snapshot { etcd_cluster: "beef".into(), ..snapshot(20, 1000) });
    assert_eq!(labels(restored.good_data().ahead_of("cafe", Some(5000))), ["1000.db"]);
}
