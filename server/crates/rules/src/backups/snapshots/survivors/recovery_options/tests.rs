//! Tests of the order and the data loss of recovery options.

use super::super::tests::member;
use super::*;
use crate::backups::good_data::Catalog;
use crate::backups::good_data::tests::recorded;
use quorate_domain::backups::snapshots::SurvivorState;
use quorate_domain::ids::{SnapshotId, VaultId};

fn cluster_id() -> ClusterId {
    ClusterId::from_random([1; 10])
}

/// An intact snapshot of the cluster, taken at time 0 and revision 100, with an unknown etcd cluster ID.
fn snapshot(n: u8) -> Snapshot {
    Snapshot {
        id: SnapshotId::from_random([n; 10]),
        vault: VaultId::from_random([1; 10]),
        cluster: Some(cluster_id()),
        name: format!("{n}.db"),
        at: Timestamp(0),
        member: "m1".into(),
        revision: Some(JsonU64(100)),
        bytes: JsonU64(1),
        expected: JsonU64(1),
        sha256: "ab".into(),
        ..quorate_domain::fixtures::snapshot()
    }
}

/// A snapshot with this etcd cluster ID and revision.
fn snapshot_at(n: u8, etcd_id: &str, revision: u64) -> Snapshot {
    Snapshot { etcd_cluster: etcd_id.into(), revision: Some(JsonU64(revision)), ..snapshot(n) }
}

fn options_for(members: &[Survivor], snapshots: &[Snapshot]) -> Vec<RecoveryOption> {
    recovery_options(&cluster_id(), members, &good(snapshots), snapshots, &[], Timestamp(0))
}

fn good(snapshots: &[Snapshot]) -> GoodData {
    Catalog { snapshots: snapshots.to_vec(), ..Catalog::default() }.good_data()
}

/// Returns a label for each option, such as `log m1`, `database m1` or `1.db`.
fn labels(options: &[RecoveryOption]) -> Vec<String> {
    let name = |option: &RecoveryOption| match option.source {
        RecoverySource::Survivor { .. } => format!("log {}", option.from),
        RecoverySource::Database { .. } => format!("database {}", option.from),
        RecoverySource::Snapshot { .. } => option.from.clone(),
        RecoverySource::Log => "recorded".into(),
    };
    options.iter().map(name).collect()
}

/// Returns the data loss of the WAL option and the database option of the member at `index`.
fn data_loss(members: &[Survivor], index: usize) -> [String; 2] {
    let options = options_for(members, &[]);
    let loss_of = |name: &str| {
        let index = labels(&options).iter().position(|label| label == name).expect("a recovery option");
        options[index].data_loss.clone()
    };
    let name = &members[index].member;
    [loss_of(&format!("log {name}")), loss_of(&format!("database {name}"))]
}

#[test]
fn each_snapshot_is_listed_with_its_data_loss_or_the_reason_it_is_unusable() {
    let members = [member(1, SurvivorState::Running, Some((5, 300, 290, 280)))];
    let uploaded = Snapshot { origin: SnapshotOrigin::Upload, ..snapshot(2) };
    let locked = Snapshot { encrypted: true, locked: true, ..snapshot(3) };
    let refused = Snapshot { rejected_by_etcd: true, problem: "etcd does not start with it".into(), ..snapshot(4) };
    let foreign = Snapshot { cluster: None, cluster_name: "billing".into(), ..snapshot(5) };
    let snapshots = [refused, snapshot(1), locked, uploaded, foreign];
    let options = recovery_options(&cluster_id(), &members, &good(&snapshots), &snapshots, &[], Timestamp(7_200_000));
    assert_eq!(labels(&options), ["log m1", "database m1", "1.db", "2.db", "5.db", "4.db", "3.db"]);
    let refused = |index: usize| options[index].refused.as_str();
    assert!(
        (0..5).all(|index| refused(index).is_empty()) && refused(5) == "etcd does not start with it",
        "{options:?}"
    );
    assert!(refused(6).contains("age identity"), "{}", refused(6));
    let loss = |index: usize| options[index].data_loss.as_str();
    assert!(loss(2).starts_with("Everything written in the 2 hours since 1970-01-01"), "{}", loss(2));
    assert!(loss(2).ends_with("is lost: at least 600 revisions."), "{}", loss(2));
    // The upload time says nothing about the snapshot's age.
    assert!(loss(3).ends_with("after revision 100 is lost: at least 600 revisions."), "{}", loss(3));
    assert!(loss(4).starts_with("This snapshot is from billing"), "{}", loss(4));
}

#[test]
fn recent_snapshot_ranks_above_a_stale_member() {
    let stale = [member(1, SurvivorState::Running, Some((4, 290, 285, 280)))];
    let options =
        options_for(&stale, &[snapshot_at(1, "cafe", 9_000), snapshot_at(2, "cafe", 705), snapshot_at(3, "cafe", 500)]);
    assert_eq!(labels(&options), ["1.db", "log m1", "2.db", "database m1", "3.db"]);
    let expected =
        "Snapshot 1.db has revision 9000; this source reaches about revision 710 and loses at least 8290 revisions.";
    assert!(options[1].data_loss.starts_with(expected), "{}", options[1].data_loss);
    assert!(options[3].data_loss.contains("about revision 700 and loses at least 8300"), "{}", options[3].data_loss);
    // A WAL ranks above a snapshot with the same revision.
    assert_eq!(labels(&options_for(&stale, &[snapshot_at(1, "cafe", 710)]))[0], "log m1");
}

#[test]
fn log_is_preselected_only_if_it_is_ahead_of_the_survivor() {
    let mut catalog = recorded();
    catalog.snapshots.iter_mut().for_each(|row| row.cluster = Some(cluster_id()));
    let options = |revision: Option<u64>| {
        let mut survivor = member(1, SurvivorState::Running, Some((2, 12, 10, 10)));
        survivor.data.as_mut().expect("read").revision = revision.map(JsonU64);
        recovery_options(&cluster_id(), &[survivor], &catalog.good_data(), &catalog.snapshots, &[], Timestamp(0))
    };

    let behind = options(Some(50));
    assert_eq!(labels(&behind), ["recorded", "log m1", "database m1", "50.db", "10.db"]);
    assert!(
        behind[0].data_loss.starts_with("Everything written after revision 100 is lost. The continuous backup has no")
    );
    assert!(behind[1].data_loss.starts_with("The continuous backup has revision 100;"), "{}", behind[1].data_loss);
    assert!(behind[1].data_loss.contains("loses at least 48 revisions"), "{}", behind[1].data_loss);

    // The WAL has two entries that the database lacks.
    assert_eq!(labels(&options(Some(98)))[..3], ["log m1", "recorded", "database m1"]);
    assert_eq!(labels(&options(None))[..4], ["recorded", "50.db", "10.db", "log m1"], "the survivor is empty");
}

#[test]
fn discarded_snapshot_is_never_preselected() {
    let members = [member(1, SurvivorState::Running, Some((4, 290, 285, 280)))];
    let options = options_for(&members, &[Snapshot { discarded: true, ..snapshot_at(1, "cafe", 9_000) }]);
    assert_eq!(labels(&options), ["log m1", "database m1", "1.db (discarded data)"]);
    assert!(options[0].data_loss.starts_with("Every write"), "{}", options[0].data_loss);
}

#[test]
fn newer_database_ranks_above_a_stale_member_even_if_its_own_wal_is_damaged() {
    let mut newer = member(2, SurvivorState::Failed, Some((5, 900, 890, 880)));
    let data = newer.data.as_mut().expect("read");
    (data.log_end, data.log_problem) = (WalState::Damaged, "a checksum is wrong".into());
    let options = options_for(&[member(1, SurvivorState::Running, Some((4, 300, 300, 300))), newer], &[]);
    assert_eq!(labels(&options), ["database m2", "log m1", "database m1", "log m2"]);
    assert_eq!(options[3].refused, "a checksum is wrong");
}

#[test]
fn recovery_options_with_a_different_cluster_id_are_not_ranked_by_revision() {
    // A paused restore gave one member new data with bumped revisions.
    let mut restored = member(1, SurvivorState::Held, Some((2, 9, 9, 9)));
    let data = restored.data.as_mut().expect("read");
    (data.etcd_cluster, data.revision) = ("beef".into(), Some(JsonU64(1_000_000)));
    let position = Some((5, 300, 290, 290));
    let members = [restored, member(2, SurvivorState::Held, position), member(3, SurvivorState::Unreachable, None)];
    let all_with_data = [members[0].clone(), members[1].clone(), member(3, SurvivorState::Held, position)];
    let options = options_for(&all_with_data, &[snapshot_at(1, "beef", 2_000_000), snapshot(2)]);
    assert_eq!(labels(&options)[..2], ["log m2", "log m3"]);
    assert_eq!(labels(&options)[6..], ["1.db", "2.db"], "incomparable options keep their order");
    let [wal_loss, _] = data_loss(&all_with_data, 0);
    assert!(wal_loss.starts_with(DIFFERENT_HISTORY_MESSAGE), "{wal_loss}");
    assert!(
        options[6].data_loss.ends_with(DIFFERENT_HISTORY_MESSAGE) && !options[6].data_loss.contains("at least"),
        "{}",
        options[6].data_loss
    );
    // In a tie, the higher-ranked member determines the cluster ID.
    assert_eq!(most_common_cluster_id(&members), Some("beef"));
}

#[test]
fn data_loss_includes_revisions_that_the_console_observed() {
    let members = [member(1, SurvivorState::Running, Some((5, 290, 280, 280)))];
    let loss = |revision| {
        let revision_samples = [(Timestamp(0), JsonU64(5)), (Timestamp(60_000), JsonU64(revision))];
        recovery_options(&cluster_id(), &members, &good(&[]), &[], &revision_samples, Timestamp(0)).remove(0).data_loss
    };
    assert!(loss(711).starts_with(
        "At 1970-01-01 00:01:00 UTC the console observed revision 711; this source reaches about revision 710"
    ));
    assert!(loss(711).contains("at least 1 revision."), "{}", loss(711));
    assert!(loss(710).starts_with("Every write in this log is kept."), "{}", loss(710));
}

#[test]
fn data_loss_counts_missing_committed_entries() {
    let members = [
        member(1, SurvivorState::Running, Some((5, 290, 285, 280))),
        member(2, SurvivorState::Running, Some((5, 299, 295, 295))),
    ];
    let ([wal_loss, database_only_loss], [second_wal_loss, second_database_only_loss]) =
        (data_loss(&members, 0), data_loss(&members, 1));
    assert!(wal_loss.starts_with("5 entries committed on other members"), "{wal_loss}");
    assert!(second_wal_loss.starts_with("Every write"), "{second_wal_loss}");
    assert!(database_only_loss.starts_with("15 entries are committed but not in the database"), "{database_only_loss}");
    assert!(second_database_only_loss.starts_with("This drops 4 entries at the end"), "{second_database_only_loss}");
    assert_eq!((format_age(30_000).as_str(), format_age(7_200_000).as_str()), ("minute", "2 hours"));
}

#[test]
fn longer_wal_ranks_above_a_higher_commit_index() {
    let members = [
        member(1, SurvivorState::Running, Some((5, 300, 290, 280))),
        member(2, SurvivorState::Running, Some((5, 299, 295, 295))),
    ];
    assert_eq!(labels(&options_for(&members, &[])), ["log m1", "log m2", "database m2", "database m1"]);
    assert!(data_loss(&members, 0)[0].starts_with("Every write in this log is kept."));
}

#[test]
fn long_wal_of_a_former_leader_ranks_below_a_later_term_and_hides_no_loss() {
    let members = [
        member(1, SurvivorState::Running, Some((4, 900, 280, 280))),
        member(2, SurvivorState::Running, Some((5, 299, 295, 295))),
    ];
    assert_eq!(labels(&options_for(&members, &[])), ["log m2", "database m2", "log m1", "database m1"]);

    let [loss, _] = data_loss(&members, 0);
    assert!(loss.starts_with("15 entries committed on other members") && loss.contains("a later leader"), "{loss}");
}

#[test]
fn shorter_wal_stays_behind_even_if_its_estimated_revision_is_higher() {
    let mut shorter = member(2, SurvivorState::Running, Some((5, 299, 200, 200)));
    shorter.data.as_mut().unwrap().revision = Some(JsonU64(700));
    let members = [member(1, SurvivorState::Running, Some((5, 300, 300, 300))), shorter];
    assert_eq!(labels(&options_for(&members, &[]))[0], "log m1");
}

#[test]
fn unreadable_or_moved_data_is_reported_as_unknown_loss() {
    let position = Some((5, 300, 290, 290));
    let unreadable = Survivor { problem: "Input/output error".into(), ..member(2, SurvivorState::Failed, None) };
    for loss in data_loss(&[member(1, SurvivorState::Running, position), unreadable], 0) {
        assert!(loss.starts_with("The data of m2 could not be read (Input/output error)"), "{loss}");
        assert!(!loss.contains("Every write") && !loss.contains("contains all entries"), "{loss}");
    }
    // A rollback may leave the data moved aside, whether or not an operation still prevents etcd from starting.
    for state in [SurvivorState::Held, SurvivorState::Stopped] {
        let aside = "/var/lib/etcd/aside-tok/member".into();
        let emptied = Survivor { moved_data_path: aside, ..member(2, state, None) };
        let [loss, _] = data_loss(&[member(1, SurvivorState::Running, position), emptied], 0);
        let expected_start = "The data of m2 was moved aside by an earlier operation (/var/lib/etcd/aside-tok/member)";
        assert!(loss.starts_with(expected_start), "{loss}");
    }
}

#[test]
fn data_loss_uses_the_singular_for_one_entry() {
    let members =
        [member(1, SurvivorState::Running, Some((5, 8, 8, 8))), member(2, SurvivorState::Running, Some((5, 9, 9, 8)))];
    let [wal_loss, database_only_loss] = data_loss(&members, 0);
    assert!(wal_loss.starts_with("1 entry committed on other members is lost."), "{wal_loss}");
    assert!(database_only_loss.starts_with("1 committed entry is not in the database"), "{database_only_loss}");
}

#[test]
fn an_applied_entry_is_not_reported_as_lost() {
    let loss = |applied| {
        options_for(&[member(1, SurvivorState::Running, Some((2, 42, 41, applied)))], &[]).remove(0).data_loss
    };
    assert!(loss(42).starts_with("Every write"), "{}", loss(42));
    assert_eq!(loss(41), loss(42), "an entry that is not applied yet is replayed");
}
