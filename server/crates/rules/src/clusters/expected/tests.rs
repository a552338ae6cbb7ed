//! Compares a simulated cluster with its record: examples first, then generated histories.

mod folders;
mod kubernetes;
mod listing;
mod model;
mod patroni;
mod queues;
mod simulation;

use super::*;
use quorate_domain::operations::{OperationKind as Kind, OperationState};
use simulation::{MINUTE, Simulation};

const INTACT: RestoredSnapshot = RestoredSnapshot { at: Timestamp(0), after_loss: false };

fn all_under(prefix: &str) -> OwnDeletion {
    OwnDeletion::Prefix(Key::raw(prefix), 0..=u64::MAX)
}

fn with_keys(keys: u64) -> Simulation {
    let mut cluster = Simulation::new(3);
    cluster.put("/app/", 0..keys);
    cluster.poll();
    cluster
}

#[test]
fn emptied_cluster_is_a_loss_even_if_it_overtakes_its_revision() {
    for (rewritten, is_compacted) in [(0, false), (50, false), (50, true)] {
        let mut cluster = with_keys(10);
        let intact_at = cluster.now;
        cluster.wipe();
        cluster.put("/other/", 0..rewritten);
        if is_compacted {
            cluster.compact();
            cluster.log.cluster_id += 1;
        }

        assert_eq!(cluster.poll(), Some(DataLossKind::Replaced), "{rewritten} {is_compacted}");
        cluster.put("/other/", 0..500);
        assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
        assert_eq!(cluster.record.intact_until(), Some(intact_at));
    }
}

#[test]
fn each_sign_of_another_history_is_enough() {
    let sampled_key =
        |create_revision, mod_revision| SampledKey { key: Default::default(), create_revision, mod_revision };
    let log = RaftLog { cluster_id: 1, term: 5, index: 50 };
    let mut key_count = Expected::default().key_count(None, Timestamp(0)).unwrap();
    key_count.add(&sampled_key(5, 10));
    let first = DataReading { revision: 20, log, key_count: Some(key_count), ..DataReading::default() };
    let known = data::compare(None, &first, &mut [], Timestamp(0)).0;
    let is_lost = |revision, log, found: &[SampledKey]| {
        let found = found.iter().map(|sampled_key| (sampled_key.key.clone(), sampled_key.clone())).collect();
        let reading = DataReading { revision, log, found, ..first.clone() };
        !data::compare(known.as_ref(), &reading, &mut [], Timestamp(1)).1.is_empty()
    };

    let (same, new_logs) = (
        [sampled_key(5, 10)],
        [RaftLog { cluster_id: 2, ..log }, RaftLog { term: 4, ..log }, RaftLog { index: 49, ..log }],
    );
    assert_eq!([19, 20, 21].map(|revision| is_lost(revision, log, &same)), [true, false, false]);
    assert_eq!(new_logs.map(|log| is_lost(30, log, &same)), [false; 3]);
    assert_eq!(new_logs.map(|log| is_lost(30, log, &[])), [true; 3]);
    assert!(!is_lost(30, log, &[]) && !is_lost(30, RaftLog { term: 6, index: 51, ..log }, &[]));

    let changed = [sampled_key(5, 9), sampled_key(5, 20), sampled_key(20, 21), sampled_key(5, 21), sampled_key(21, 21)];
    assert_eq!(changed.map(|found| is_lost(30, log, &[found])), [true, true, true, false, false]);
}

#[test]
fn loss_ends_when_the_keys_are_back() {
    let mut deleted = with_keys(320);
    deleted.delete("/app/", 0..320);
    deleted.poll();
    deleted.put("/app/", 0..80);
    assert_eq!(deleted.poll(), Some(DataLossKind::Deleted));
    deleted.put("/app/", 80..320);
    assert_eq!(deleted.poll(), None);

    let mut wiped = with_keys(10);
    wiped.wipe();
    wiped.poll();
    wiped.put("/first/", 0..1);
    wiped.put("/app/", 0..10);
    assert_eq!(wiped.poll(), Some(DataLossKind::Replaced), "clients have created their keys again");
    wiped.run(Kind::ImportKeys, OperationState::Done);
    assert_eq!(wiped.poll(), None);
}

#[test]
fn only_a_finished_restore_of_intact_data_ends_a_loss() {
    let mut cluster = with_keys(200);
    cluster.wipe();
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
    assert_eq!(cluster.record.data_losses[0].before.keys, 200);

    for (state, is_intact, is_lost) in [
        (OperationState::RolledBack, true, true),
        (OperationState::Done, false, true),
        (OperationState::FinishedManually, true, false),
    ] {
        cluster.run(Kind::RestoreInPlace, state).restores = Some(RestoredSnapshot { after_loss: !is_intact, ..INTACT });
        assert_eq!(cluster.poll().is_some(), is_lost, "{state:?}");
    }
}

#[test]
fn keys_are_not_compared_during_a_restore_or_while_members_differ() {
    let mut cluster = with_keys(10);
    cluster.wipe();
    cluster.view.members[0].verdict.data_differs = true;
    assert_eq!(cluster.poll(), None);

    cluster.view.members[0].verdict.data_differs = false;
    cluster.run(Kind::RepairCorruption, OperationState::Running);
    assert_eq!(cluster.poll(), None);

    cluster.operations[0].state = OperationState::RolledBack;
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
}

#[test]
fn lost_tolerance_counts_after_five_minutes_and_until_it_is_repaired() {
    let mut cluster = Simulation::new(5);
    assert_eq!([cluster.stay(3, 4), cluster.stay(3, 1)], [None, Some((1, 2))]);
    assert_eq!([cluster.stay(2, 4), cluster.stay(1, 1)], [Some((1, 2)), Some((0, 2))]);

    let lost = cluster.record.losses().tolerance.unwrap();
    let missing: Vec<&str> = lost.missing_voters(&cluster.view).iter().map(|voter| voter.name.as_str()).collect();
    assert_eq!((missing, lost.voters_needed(&cluster.view)), (vec!["m2", "m3", "m4", "m5"], 4));
    assert_eq!([cluster.stay(3, 0), cluster.stay(7, 0), cluster.stay(5, 0)], [Some((1, 2)), None, None]);
}

#[test]
fn one_of_three_voters_needs_two_more() {
    let mut cluster = Simulation::new(3);
    assert_eq!(cluster.stay(1, 5), Some((0, 1)));

    assert_eq!(cluster.record.losses().tolerance.unwrap().voters_needed(&cluster.view), 2);
}

#[test]
fn first_record_counts_a_silent_voter_only_if_it_has_ever_started() {
    for (client_urls, expected) in [(vec![], None), (vec!["http://m3:2379".into()], Some((0, 1)))] {
        let mut cluster = Simulation::new(3);
        cluster.record = Expected::default();
        cluster.view.members = quorate_domain::fixtures::cluster_with_voters(3, 2).members;
        cluster.view.members[2].client_urls = client_urls;
        cluster.poll();

        assert_eq!(cluster.stay(1, 5), expected);
    }
}

#[test]
fn steady_tolerance_needs_no_new_record_and_no_timer() {
    let mut cluster = Simulation::new(3);
    let first = cluster.record.tolerance.clone().unwrap();
    cluster.stay(3, 60);

    assert_eq!(first.due_at(), None);
    assert_eq!(cluster.record.tolerance, Some(first));
}

#[test]
fn growth_counts_after_a_day_or_at_once_if_it_is_ours() {
    for (minutes, kind, is_lost) in
        [(1439, Kind::Defragment, false), (1440, Kind::Defragment, true), (0, Kind::AddMember, true)]
    {
        let mut cluster = Simulation::new(3);
        cluster.run(kind, OperationState::Done);
        cluster.stay(5, minutes);
        assert_eq!(cluster.stay(3, 5), is_lost.then_some((1, 2)), "{minutes} {kind:?}");
    }
}

#[test]
fn our_removal_lowers_the_tolerance_but_our_recovery_does_not() {
    let after = |kind, state| {
        let mut cluster = Simulation::new(3);
        cluster.run(kind, state);
        [cluster.stay(1, 0), cluster.stay(1, 5)].map(|loss| loss.is_some())
    };

    assert_eq!(after(Kind::ShrinkCluster, OperationState::Done), [false, false]);
    assert_eq!(after(Kind::RescueCluster, OperationState::Done), [true, true]);
    assert_eq!(after(Kind::ReplaceMember, OperationState::Stuck), [false, false]);
    assert_eq!(after(Kind::RemoveMember, OperationState::RolledBack), [false, true]);
    assert_eq!(after(Kind::MaintainHost, OperationState::Waiting), [false, true]);
    assert_eq!(after(Kind::ImportKeys, OperationState::Stuck), [false, true]);
}

#[test]
fn only_a_change_of_our_own_or_acceptance_ends_a_loss_of_tolerance() {
    let mut cluster = Simulation::new(3);
    cluster.stay(1, 5);

    // The first removes a learner, and the second adds too few voters.
    for (kind, size) in [(Kind::RemoveMember, 1), (Kind::AddMember, 2)] {
        cluster.run(kind, OperationState::Done);
        assert_eq!(cluster.stay(size, 0), Some((0, 1)));
    }

    cluster.record.accept(FindingCode::ToleranceLost, "");
    assert_eq!(cluster.stay(1, 60), None);
}

#[test]
fn older_snapshot_with_a_revision_bump_is_a_loss_even_if_it_has_all_sampled_keys() {
    let mut cluster = with_keys(3100);
    let older = cluster.clone();
    cluster.put("/new/", 0..3);
    cluster.poll_with_key_count();

    cluster.restore(&cluster.clone());
    assert_eq!(cluster.poll(), None, "a current snapshot loses nothing");
    cluster.restore(&older);
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
}

#[test]
fn restore_by_hand_repairs_a_loss_and_is_not_another() {
    let mut cluster = with_keys(200);
    let snapshot = cluster.clone();
    cluster.wipe();
    cluster.put("/other/", 0..300);
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));

    cluster.restore(&snapshot);
    assert_eq!([cluster.poll(), cluster.poll()], [None, None]);
}

#[test]
fn operation_that_keeps_the_data_hides_no_loss_and_acceptance_ends_it() {
    let mut cluster = with_keys(10);
    cluster.wipe();
    cluster.run(Kind::RollingRestart, OperationState::Done);
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));

    cluster.record.accept(FindingCode::DataLost, "1");
    assert_eq!(cluster.poll(), None);
}

#[test]
fn older_snapshot_is_a_loss_even_if_it_lacks_only_the_last_update() {
    let mut cluster = with_keys(3000);
    let older = cluster.clone();
    cluster.put("/app/", 1234..1235);
    cluster.poll_with_key_count();

    cluster.restore(&older);
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
}

#[test]
fn repair_behind_a_host_lock_starts_the_record_again_only_once() {
    let mut cluster = with_keys(50);
    cluster.run(Kind::MaintainHost, OperationState::Waiting);
    cluster.run(Kind::RepairCorruption, OperationState::Done);
    assert_eq!(cluster.poll(), None);

    cluster.wipe();
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
}

#[test]
fn restore_ends_only_the_loss_that_offers_its_snapshot() {
    let mut cluster = with_keys(10);
    for prefix in ["/second/", "/third/"] {
        cluster.wipe();
        cluster.poll();
        cluster.put(prefix, 0..10);
        cluster.age();
    }
    let at = cluster.record.data_losses[1].before.at;
    let remaining = |snapshot| {
        let mut cluster = cluster.clone();
        cluster.run(Kind::RestoreInPlace, OperationState::Done).restores = Some(snapshot);
        cluster.poll();
        Vec::from_iter(cluster.record.data_losses.iter().map(|loss| loss.number))
    };

    assert_eq!(remaining(INTACT), [2]);
    assert_eq!(remaining(RestoredSnapshot { at, after_loss: true }), [1]);
    assert_eq!(remaining(RestoredSnapshot { at: at.plus_millis(1), after_loss: true }), [1, 2]);
}

#[test]
fn comparison_that_keeps_failing_is_a_finding_until_it_succeeds() {
    let mut cluster = with_keys(10);
    let mut fail_after = |minutes| {
        cluster.wait(minutes * MINUTE);
        cluster.record = cluster.record.compare(&Observed { error: Some("timed out"), ..cluster.observed(None) });
        model::findings(&cluster).iter().any(|finding| finding.code == FindingCode::LossDetectionFailed)
    };
    assert_eq!([fail_after(9), fail_after(4), fail_after(1)], [false, false, true]);

    cluster.poll();
    assert_eq!(cluster.record.failure, None);
}

#[test]
fn record_with_two_open_losses_of_release_0_7_opens() {
    let count = |keys: u64, at: i64| serde_json::json!({"keys": keys, "revision": 1, "at": at});
    let sampled_keys = serde_json::json!([{"key": "/app/000001", "create_revision": 3, "mod_revision": 3}]);
    let loss = |kind: &str, at| serde_json::json!({"kind": kind, "before": count(200, at), "after": count(0, at + 1), "witnesses": sampled_keys});
    let stored = serde_json::json!({
        "operations_seen": 0, "tolerance": null, "patroni": {},
        "data": {
            "count": count(0, 9), "log": {"cluster_id": 1, "term": 2, "index": 1},
            "witnesses": [], "sampled": 0, "listed": 0, "higher": [[count(200, 5), 6]], "excused": 0,
        },
        "data_loss": loss("deleted", 3), "later_loss": loss("replaced", 5),
    });
    let mut cluster = Simulation::new(3);
    cluster.record = Expected::from_json(&stored.to_string()).unwrap();
    assert_eq!(cluster.record.intact_times(), [3, 5, 9].map(Timestamp));

    cluster.put("/other/", 0..10);
    assert_eq!(cluster.lost_folders(), ["", ""]);
    cluster.delete("/other/", 0..10);
    cluster.poll();
    assert_eq!(Vec::from_iter(cluster.record.data_losses.iter().map(DataLoss::subject)), ["", "1", "2"]);
}

#[test]
fn restore_that_lacks_one_key_is_a_loss_even_if_that_is_not_sampled() {
    let mut cluster = with_keys(500);
    let (mut fewer, mut more) = (cluster.clone(), cluster.clone());
    let sampled_keys = cluster.record.sampled_keys();
    let unwatched = cluster.keys.keys().find(|key| !sampled_keys.contains(key)).unwrap();
    fewer.keys.remove(unwatched);
    more.put("/new/", 0..1);

    cluster.restore(&more);
    assert_eq!(cluster.poll(), None);
    fewer.restore(&fewer.clone());
    assert_eq!(fewer.poll(), Some(DataLossKind::Replaced));
}

#[test]
fn return_of_the_lasting_keys_repairs_an_emptied_cluster() {
    let mut cluster = with_keys(10);
    cluster.age();
    let snapshot = cluster.clone();
    cluster.put("/jobs/", 0..100);
    cluster.poll();
    cluster.wipe();
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));

    cluster.restore(&snapshot);
    assert_eq!(cluster.poll(), None);
}

#[test]
fn loss_is_new_only_in_the_record_that_opens_it() {
    let mut cluster = with_keys(10);
    let intact = cluster.record.clone();
    cluster.wipe();
    cluster.poll();
    let lost = cluster.record;
    assert_eq!([&intact, &lost].map(|earlier| lost.has_loss_since(earlier)), [true, false]);
}

#[test]
fn record_lists_only_the_operations_that_have_ended_behind_an_unfinished_one() {
    let mut cluster = with_keys(10);
    for state in [OperationState::Done, OperationState::Waiting, OperationState::Done] {
        cluster.run(Kind::RollingRestart, state);
    }
    cluster.poll();
    assert_eq!((cluster.record.operations_seen, cluster.record.operations_followed), (1, vec![3]));
}

#[test]
fn only_a_restore_of_this_cluster_brings_back_its_snapshot() {
    use serde_json::json;
    let (cluster, snapshot) =
        (quorate_domain::fixtures::cluster_view().id, quorate_domain::SnapshotId::from_random([1; 10]));
    let restores = |kind: Kind, mut params: serde_json::Value| {
        params["snapshot"] = json!(snapshot);
        RestoredSnapshot::id_in(&kind.params(&params).unwrap()) == Some(&snapshot)
    };

    assert!(restores(Kind::RestoreInPlace, json!({"cluster": cluster})));
    assert!(!restores(Kind::RestoreNew, json!({"install": {"name": "copy", "members": []}})));
    assert!(!restores(Kind::UndoChanges, json!({"cluster": cluster, "from_revision": "5", "to_revision": "7"})));
}
