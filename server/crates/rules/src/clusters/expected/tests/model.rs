//! Generates histories of harmless events and losses. Exactly the losses must be reported, and retention must keep a
//! snapshot with the lost data.

use super::simulation::{MINUTE, Simulation};
use super::*;
use crate::backups::before_loss::always_kept;
use crate::monitoring::findings::{ClusterObservation, evaluate};
use proptest::prelude::*;
use proptest::sample::select;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin};
use quorate_domain::fixtures;
use quorate_domain::monitoring::findings::Finding;

const KEYS: u64 = 200;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    // Harmless.
    Writes,
    LeasesExpire,
    Compaction,
    QueueTurnsOver,
    OurDeletionAndImport,
    OurRestore,
    OurRemovalAndAddition,
    MemberReplacedByTool,
    MoveThroughFive,
    // Losses.
    Wipe,
    WipeAndOvertake,
    Deletion,
    Removal,
    OurRecovery,
    // Their ends.
    Repair,
    Accept,
}

#[derive(Default)]
struct Truth {
    /// The time of the last snapshot with the lost data.
    data_lost_after: Option<Timestamp>,
    lacks_members: bool,
}

fn accept_data_losses(cluster: &mut Simulation) {
    for loss in cluster.record.data_losses.clone() {
        cluster.record.accept(FindingCode::DataLost, &loss.subject());
    }
}

fn apply(event: Event, cluster: &mut Simulation, truth: &mut Truth, full: &Simulation) {
    let (size, before) = (cluster.view.members.len() as u8, cluster.now);
    match event {
        Event::Writes => cluster.put("/busy/", 0..20),
        Event::LeasesExpire => cluster.advance(5000),
        Event::Compaction => cluster.compact(),
        Event::QueueTurnsOver => {
            cluster.delete("/busy/", 0..20);
            cluster.put("/busy/", 0..20);
        }
        Event::OurDeletionAndImport if truth.data_lost_after.is_none() => {
            cluster.delete("/app/", 0..KEYS);
            cluster.run(Kind::DeleteKeys, OperationState::Done).deletes = Some(all_under("/app/"));
            cluster.poll();
            cluster.put("/app/", 0..KEYS);
            cluster.run(Kind::ImportKeys, OperationState::Done);
            cluster.age();
        }
        Event::OurRestore | Event::Repair => {
            cluster.restore(full);
            cluster.run(Kind::RestoreInPlace, OperationState::Done).restores = Some(INTACT);
            // The later losses are of the keys that clients wrote in between.
            cluster.poll();
            assert!(cluster.record.lost_after().is_none_or(|at| Some(at) > truth.data_lost_after));
            accept_data_losses(cluster);
            truth.data_lost_after = None;
        }
        Event::OurRemovalAndAddition if size == 3 => {
            cluster.run(Kind::RemoveMember, OperationState::Done);
            assert_eq!(cluster.stay(2, 60), None);
            cluster.run(Kind::AddMember, OperationState::Done);
            cluster.resize(3);
        }
        Event::MemberReplacedByTool if size == 3 => {
            _ = [2, 3, 2, 3].map(|size| assert_eq!(cluster.stay(size, 4), None))
        }
        Event::MoveThroughFive if size == 3 => _ = [5, 4, 3].map(|size| assert_eq!(cluster.stay(size, 600), None)),

        Event::Wipe | Event::WipeAndOvertake | Event::Deletion => {
            let revision = cluster.revision();
            if event == Event::Deletion {
                cluster.delete("/app/", 0..KEYS)
            } else {
                cluster.wipe()
            }
            cluster.advance(if event == Event::WipeAndOvertake { revision } else { 0 });
            truth.data_lost_after.get_or_insert(before);
        }
        Event::Removal | Event::OurRecovery => {
            if event == Event::OurRecovery {
                cluster.restore(&cluster.clone());
                cluster.run(Kind::RescueCluster, OperationState::Done);
            }
            cluster.stay(1, 5);
            truth.lacks_members |= size > 1;
        }

        Event::Accept => {
            accept_data_losses(cluster);
            cluster.record.accept(FindingCode::ToleranceLost, "");
            cluster.put("/app/", 0..KEYS);
            cluster.age();
            *truth = Truth::default();
        }
        _ => {}
    }

    if event == Event::Repair {
        cluster.run(Kind::AddMember, OperationState::Done);
        cluster.resize(3);
        truth.lacks_members = false;
    }
}

pub fn findings(cluster: &Simulation) -> Vec<Finding> {
    evaluate(&ClusterObservation {
        view: &cluster.view,
        recent: &Default::default(),
        backups: None,
        inspection: None,
        diagnosis: None,
        investigation: &Default::default(),
        comparison: None,
        fenced_snapshots: &[],
        at_work: Default::default(),
        losses: &cluster.record.losses(),
        tasks: &[],
        thresholds: &Default::default(),
        now: cluster.now,
    })
    .findings
}

fn reported(cluster: &Simulation) -> [bool; 2] {
    let findings = findings(cluster);
    let has = |code| findings.iter().any(|finding| finding.code == code);
    [has(FindingCode::DataLost) || has(FindingCode::KeysDeleted), has(FindingCode::ToleranceLost)]
}

fn event() -> impl Strategy<Value = Event> {
    use Event::*;
    prop_oneof![
        3 => select(&[Writes, LeasesExpire, Compaction, QueueTurnsOver, OurDeletionAndImport, OurRestore][..]),
        2 => select(&[OurRemovalAndAddition, MemberReplacedByTool, MoveThroughFive][..]),
        2 => select(&[Wipe, WipeAndOvertake, Deletion, Removal, OurRecovery][..]),
        1 => select(&[Repair, Accept][..]),
    ]
}

proptest! {
    #[test]
    fn exactly_the_losses_are_reported_and_their_last_snapshot_is_kept(
        history in prop::collection::vec((event(), select(&[0, 1, 600][..])), 1..12),
    ) {
        let (mut cluster, mut truth) = (Simulation::new(3), Truth::default());
        cluster.put("/app/", 0..KEYS);
        let (full, mut snapshots) = (cluster.clone(), Vec::new());

        for (event, minutes_down) in [(Event::Writes, 0)].into_iter().chain(history) {
            let intact_at = snapshots.first().map(|last: &Snapshot| last.at);
            let was_intact = truth.data_lost_after.is_none();
            apply(event, &mut cluster, &mut truth, &full);
            truth.data_lost_after = truth.data_lost_after.and(if was_intact { intact_at } else { truth.data_lost_after });
            cluster.wait(minutes_down * MINUTE + 1);

            // A snapshot starts before any poll has noticed the event, and retention keeps only what it must.
            let snapshot = Snapshot { at: cluster.now, origin: SnapshotOrigin::Manual, ..fixtures::snapshot() };
            let after_loss = cluster.poll_with_key_count().is_some();
            snapshots.insert(0, Snapshot { after_loss, ..snapshot });
            let kept: Vec<_> = always_kept(&snapshots, &cluster.record.intact_times()).iter().map(|row| row.at).collect();
            snapshots.retain(|row| kept.contains(&row.at));

            prop_assert_eq!(reported(&cluster), [truth.data_lost_after.is_some(), truth.lacks_members], "{:?}", event);
            prop_assert!(truth.data_lost_after.is_none_or(|at| kept.contains(&at)), "{:?} {:?}", event, kept);
        }
    }
}
