//! Compares a simulated cluster with its record: examples first, then generated histories.

mod model;
mod simulation;

use super::*;
use simulation::{MINUTE, Simulation};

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
    let witness = |create_revision, mod_revision| Witness { key: Default::default(), create_revision, mod_revision };
    let log = RaftLog { cluster_id: 1, term: 5, index: 50 };
    let first = DataReading {
        revision: 20,
        log,
        census: Some(Census { keys: 1, listed: 1, witnesses: vec![witness(5, 10)] }),
        ..DataReading::default()
    };
    let known = data::compare(None, &first, Timestamp(0)).0;
    let is_lost = |revision, log, found: &[Witness]| {
        let reading = DataReading { revision, log, found: found.to_vec(), ..first.clone() };
        data::compare(known.as_ref(), &reading, Timestamp(1)).1.is_some()
    };

    let (same, new_logs) = (
        [witness(5, 10)],
        [RaftLog { cluster_id: 2, ..log }, RaftLog { term: 4, ..log }, RaftLog { index: 49, ..log }],
    );
    assert_eq!([19, 20, 21].map(|revision| is_lost(revision, log, &same)), [true, false, false]);
    assert_eq!(new_logs.map(|log| is_lost(30, log, &same)), [false; 3]);
    assert_eq!(new_logs.map(|log| is_lost(30, log, &[])), [true; 3]);
    assert!(!is_lost(30, log, &[]) && !is_lost(30, RaftLog { term: 6, index: 51, ..log }, &[]));

    let changed = [witness(5, 9), witness(5, 20), witness(20, 21), witness(5, 21), witness(21, 21)];
    assert_eq!(changed.map(|found| is_lost(30, log, &[found])), [true, true, true, false, false]);
}

#[test]
fn record_changes_only_with_the_keys_and_waits_for_a_needed_census() {
    let witnesses = vec![Witness { key: Default::default(), create_revision: 5, mod_revision: 5 }];
    let steady = DataReading { revision: 20, found: witnesses.clone(), ..DataReading::default() };
    let first = DataReading { census: Some(Census { keys: 1, listed: 1, witnesses }), ..steady.clone() };
    let known = data::compare(None, &first, Timestamp(0)).0;

    let emptied = DataReading { revision: 1, ..DataReading::default() };
    for reading in [steady, emptied] {
        assert_eq!(data::compare(known.as_ref(), &reading, Timestamp(0)), (known.clone(), None));
    }
}

#[test]
fn deletion_counts_from_four_fifths_of_a_hundred_keys() {
    for (keys, deleted, is_lost) in [(100, 80, true), (100, 79, false), (99, 99, false), (5000, 4000, true)] {
        let mut cluster = with_keys(keys);
        cluster.delete("/app/", 0..deleted);
        assert_eq!(cluster.poll(), is_lost.then_some(DataLossKind::Deleted), "{deleted} of {keys}");
    }
}

#[test]
fn deletion_counts_over_ten_minutes_and_is_dated_from_its_start() {
    for (minutes_apart, is_lost) in [(5, true), (6, false)] {
        let mut cluster = with_keys(1000);
        cluster.delete("/app/", 990..1000);
        cluster.poll_with_census();
        let (revision, mut loss) = (cluster.revision(), None);

        // The cluster was idle, so nothing was read for a day.
        cluster.wait(24 * 60 * MINUTE);
        for part in [0..300, 300..550, 550..800] {
            cluster.delete("/app/", part);
            loss = cluster.poll_with_census();
            cluster.wait(minutes_apart * MINUTE - 1);
        }
        assert_eq!(loss.is_some(), is_lost);
        assert_eq!(cluster.record.data_loss.map(|loss| loss.before.revision), is_lost.then_some(revision));
    }
}

#[test]
fn continuing_deletion_extends_the_loss() {
    let mut cluster = with_keys(100);
    let mut end_after = |deleted, minutes| {
        cluster.wait(minutes * MINUTE - 1);
        cluster.delete("/app/", deleted);
        cluster.poll();
        cluster.record.data_loss.as_ref().unwrap().after.revision
    };

    let ends = [end_after(0..80, 1), end_after(80..90, 10), end_after(0..0, 1), end_after(90..100, 10)];
    assert_eq!(ends, [102, 103, 103, 103]);
}

#[test]
fn count_is_estimated_between_censuses() {
    let mut cluster = with_keys(3200);
    cluster.delete("/app/", 0..800);
    cluster.poll();
    assert_eq!((cluster.censuses, cluster.record.data.as_ref().unwrap().count.keys), (1, 2400));

    cluster.delete("/app/", 800..1601);
    cluster.poll();
    assert_eq!((cluster.censuses, cluster.record.data.unwrap().count.keys), (2, 1599));
}

#[test]
fn empty_cluster_needs_no_census() {
    let cluster = with_keys(0);
    let reading = DataReading { revision: cluster.revision(), log: cluster.log, ..DataReading::default() };
    assert!(!cluster.record.data.unwrap().needs_census(&reading));
}

#[test]
fn own_deletions_are_no_loss_but_excuse_no_others() {
    let mut cluster = with_keys(1000);
    cluster.delete("/app/", 0..500);
    cluster.own_deletions = 500;
    cluster.poll();
    cluster.delete("/app/", 500..850);
    assert_eq!(cluster.poll(), None);

    cluster.delete("/app/", 850..900);
    assert_eq!(cluster.poll_with_census(), Some(DataLossKind::Deleted));
}

#[test]
fn loss_ends_when_the_keys_are_back() {
    let mut deleted = with_keys(320);
    deleted.delete("/app/", 0..320);
    deleted.poll();
    deleted.put("/app/", 0..240);
    assert_eq!(deleted.poll(), Some(DataLossKind::Deleted));
    deleted.put("/app/", 240..260);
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
    cluster.delete("/app/", 0..200);
    cluster.poll();
    cluster.wipe();
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));
    assert_eq!(cluster.record.losses().data.unwrap().before.keys, 200);

    for (state, is_intact, is_lost) in [
        (OperationState::RolledBack, true, true),
        (OperationState::Done, false, true),
        (OperationState::FinishedManually, true, false),
    ] {
        cluster.run(Kind::RestoreInPlace, state).restores_intact_snapshot = is_intact;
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
        cluster.view.members = crate::fixtures::cluster_with_voters(3, 2).members;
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
fn patroni_cluster_is_reported_only_if_it_had_a_leader_and_should_have_one() {
    use PatroniState::*;
    let leaderless_after = |states: &[PatroniState]| {
        let mut cluster = Simulation::new(3);
        for state in states {
            cluster.patroni = vec![("/service/pg/".into(), *state)];
            cluster.poll();
        }
        let is_reported = !cluster.record.losses().patroni.is_empty();

        cluster.record.accept(FindingCode::PatroniLeaderLost, "/service/pg/");
        cluster.poll();
        assert_eq!(cluster.record.losses().patroni, []);
        is_reported
    };

    assert!(leaderless_after(&[HasLeader, NoLeader]) && leaderless_after(&[HasLeader, Paused, NoLeader]));
    for states in [&[NoLeader][..], &[HasLeader, NoLeader, Paused], &[HasLeader, Removed, NoLeader], &[HasLeader]] {
        assert!(!leaderless_after(states), "{states:?}");
    }
}

#[test]
fn older_snapshot_with_a_revision_bump_is_a_loss_even_if_it_has_all_witnesses() {
    let mut cluster = with_keys(3100);
    let older = cluster.clone();
    cluster.put("/new/", 0..3);
    cluster.poll_with_census();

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
fn second_deletion_is_reported_after_the_first_is_repaired() {
    let mut cluster = with_keys(200);
    cluster.delete("/app/", 0..190);
    cluster.poll();
    let first_end = cluster.revision();
    cluster.put("/other/", 0..200);
    cluster.poll();
    let second_start = cluster.revision();
    cluster.delete("/other/", 0..200);
    cluster.delete("/app/", 190..200);
    cluster.poll();
    assert_eq!(cluster.record.data_loss.as_ref().unwrap().after.revision, first_end);

    cluster.put("/app/", 0..200);
    cluster.poll();
    assert_eq!(cluster.record.data_loss.unwrap().before.revision, second_start);
}

#[test]
fn operation_that_keeps_the_data_hides_no_loss_and_acceptance_ends_it() {
    let mut cluster = with_keys(10);
    cluster.wipe();
    cluster.run(Kind::RollingRestart, OperationState::Done);
    assert_eq!(cluster.poll(), Some(DataLossKind::Replaced));

    cluster.record.accept(FindingCode::DataLost, "");
    assert_eq!(cluster.poll(), None);
}
