//! What each way out loses, and which comes first.

use super::{super::tests::member, *};
use crate::{
    ids::{SnapshotId, VaultId},
    snapshots::{Origin, Presence},
};

fn demo() -> ClusterId {
    ClusterId::from_random([1; 10])
}

/// A good one of the cluster, taken in its first minute at revision 100; nobody knows in which life.
fn snapshot(n: u8) -> Snapshot {
    Snapshot {
        id: SnapshotId::from_random([n; 10]),
        vault: VaultId::from_random([1; 10]),
        cluster: Some(demo()),
        name: format!("{n}.db"),
        at: Timestamp(0),
        member: "m1".into(),
        revision: Some(Wide(100)),
        bytes: Wide(1),
        expected: Wide(1),
        sha256: "ab".into(),
        ..crate::fixtures::snapshot()
    }
}

/// The same of this life at this revision.
fn taken(n: u8, life: &str, revision: u64) -> Snapshot {
    Snapshot { etcd_cluster: life.into(), revision: Some(Wide(revision)), ..snapshot(n) }
}

fn out(members: &[Survivor], snapshots: &[Snapshot]) -> Vec<WayOut> {
    ways_out(&demo(), members, snapshots, &[], Timestamp(0))
}

/// `log m1`, `database m1`, `1.db`, in their order.
fn names(ways: &[WayOut]) -> Vec<String> {
    let name = |way: &WayOut| match way.way {
        RescueWay::Survivor { .. } => format!("log {}", way.from),
        RescueWay::Database { .. } => format!("database {}", way.from),
        RescueWay::Snapshot { .. } => way.from.clone(),
    };
    ways.iter().map(name).collect()
}

/// What is lost with the log, and with the database, of the member at `at`.
fn lost(members: &[Survivor], at: usize) -> [String; 2] {
    let ways = out(members, &[]);
    let words = |name: &str| {
        let at = names(&ways).iter().position(|known| known == name).expect("a way");
        ways[at].loses.clone()
    };
    let name = &members[at].member;
    [words(&format!("log {name}")), words(&format!("database {name}"))]
}

#[test]
fn every_snapshot_is_a_way_with_what_it_loses_and_those_that_cannot_serve_say_why() {
    let members = [member(1, Presence::Runs, Some((5, 300, 290, 280)))];
    let brought = Snapshot { origin: Origin::Upload, ..snapshot(2) };
    let locked = Snapshot { encrypted: true, locked: true, ..snapshot(3) };
    let refused = Snapshot { refused: true, problem: "etcd does not start with it".into(), ..snapshot(4) };
    let strange = Snapshot { cluster: None, cluster_name: "billing".into(), ..snapshot(5) };
    let all = [refused, snapshot(1), locked, brought, strange];
    let ways = ways_out(&demo(), &members, &all, &[], Timestamp(7_200_000));
    assert_eq!(names(&ways), ["log m1", "database m1", "1.db", "2.db", "5.db", "4.db", "3.db"]);
    let refused = |at: usize| ways[at].refused.as_str();
    assert!((0..5).all(|at| refused(at).is_empty()) && refused(5) == "etcd does not start with it", "{ways:?}");
    assert!(refused(6).contains("age identity"), "{}", refused(6));
    let loses = |at: usize| ways[at].loses.as_str();
    assert!(loses(2).starts_with("Everything written in the 2 hours since 1970-01-01"), "{}", loses(2));
    assert!(loses(2).ends_with("is lost: at least 600 revisions."), "{}", loses(2));
    // When it came says nothing of its age.
    assert!(loses(3).ends_with("after revision 100 is lost: at least 600 revisions."), "{}", loses(3));
    assert!(loses(4).starts_with("This snapshot is from billing"), "{}", loses(4));
}

#[test]
fn a_snapshot_of_an_hour_ago_comes_before_a_host_that_was_off_for_days() {
    let stale = [member(1, Presence::Runs, Some((4, 300, 290, 280)))];
    let ways = out(&stale, &[taken(1, "cafe", 9_000), taken(2, "cafe", 705), taken(3, "cafe", 500)]);
    assert_eq!(names(&ways), ["1.db", "log m1", "2.db", "database m1", "3.db"]);
    let words =
        "Snapshot 1.db has revision 9000; this source reaches about revision 710 and loses at least 8290 revisions.";
    assert!(ways[1].loses.starts_with(words), "{}", ways[1].loses);
    assert!(ways[3].loses.contains("about revision 700 and loses at least 8300"), "{}", ways[3].loses);
    // One that is as new as the log is no reason to leave the log.
    assert_eq!(names(&out(&stale, &[taken(1, "cafe", 710)]))[0], "log m1");
}

#[test]
fn a_stale_log_does_not_come_before_a_newer_database_whose_log_is_damaged() {
    let mut newer = member(2, Presence::Fails, Some((5, 900, 890, 880)));
    let remains = newer.remains.as_mut().expect("read");
    (remains.log_end, remains.log_problem) = (LogEnd::Damaged, "a checksum is wrong".into());
    let ways = out(&[member(1, Presence::Runs, Some((4, 300, 300, 300))), newer], &[]);
    assert_eq!(names(&ways), ["database m2", "log m1", "database m1", "log m2"]);
    assert_eq!(ways[3].refused, "a checksum is wrong");
}

#[test]
fn revisions_of_another_life_say_nothing() {
    // A restore that got stuck gave one of them new data, with revisions that were raised.
    let mut restored = member(1, Presence::Held, Some((2, 9, 9, 9)));
    let remains = restored.remains.as_mut().expect("read");
    (remains.etcd_cluster, remains.revision) = ("beef".into(), Some(Wide(1_000_000)));
    let at = Some((5, 300, 290, 290));
    let members = [restored, member(2, Presence::Held, at), member(3, Presence::Silent, None)];
    let both = [members[0].clone(), members[1].clone(), member(3, Presence::Held, at)];
    let ways = out(&both, &[taken(1, "beef", 2_000_000), snapshot(2)]);
    assert_eq!(names(&ways)[..2], ["log m2", "log m3"]);
    assert_eq!(names(&ways)[6..], ["1.db", "2.db"], "where nothing can be compared, all stay as they are");
    let [log, _] = lost(&both, 0);
    assert!(log.starts_with(ANOTHER_LIFE), "{log}");
    assert!(ways[6].loses.ends_with(ANOTHER_LIFE) && !ways[6].loses.contains("at least"), "{}", ways[6].loses);
    // Of two that differ, the one that ranks first names the life.
    assert_eq!(life(&members), Some("beef"));
}

#[test]
fn what_the_console_saw_of_the_revision_is_said() {
    let members = [member(1, Presence::Runs, Some((5, 300, 290, 290)))];
    let loses = |revision| {
        let marks = [(Timestamp(0), Wide(5)), (Timestamp(60_000), Wide(revision))];
        ways_out(&demo(), &members, &[], &marks, Timestamp(0)).remove(0).loses
    };
    assert!(loses(711).starts_with(
        "At 1970-01-01 00:01:00 UTC the console observed revision 711; this source reaches about revision 710"
    ));
    assert!(loses(711).contains("at least 1 revision."), "{}", loses(711));
    assert!(loses(710).starts_with("No entries known to be committed are lost."), "{}", loses(710));
}

#[test]
fn what_is_lost_is_counted_where_it_can_be() {
    let members =
        [member(1, Presence::Runs, Some((5, 300, 290, 280))), member(2, Presence::Runs, Some((5, 299, 295, 295)))];
    let ([log, database], [second_log, second_database]) = (lost(&members, 0), lost(&members, 1));
    assert!(
        log.starts_with("5 entries committed on other members") && log.contains("discards 10 entries beyond"),
        "{log}"
    );
    assert!(second_log.starts_with("No entries"), "{second_log}");
    assert!(database.starts_with("15 entries are committed but not in the database"), "{database}");
    assert!(second_database.starts_with("The database contains all entries"), "{second_database}");
    assert_eq!((age_words(30_000).as_str(), age_words(7_200_000).as_str()), ("minute", "2 hours"));
}

#[test]
fn the_first_way_is_the_log_that_loses_least_though_another_is_longer() {
    let members =
        [member(1, Presence::Runs, Some((5, 300, 290, 280))), member(2, Presence::Runs, Some((5, 299, 295, 295)))];
    assert_eq!(names(&out(&members, &[])), ["log m2", "database m2", "log m1", "database m1"]);
}

#[test]
fn what_could_not_be_read_or_was_set_aside_is_not_nothing() {
    let at = Some((5, 300, 290, 290));
    let unread = Survivor { problem: "Input/output error".into(), ..member(2, Presence::Fails, None) };
    for words in lost(&[member(1, Presence::Runs, at), unread], 0) {
        assert!(words.starts_with("The data of m2 could not be read (Input/output error)"), "{words}");
        assert!(!words.contains("No entries") && !words.contains("contains all entries"), "{words}");
    }
    // Whether its host is held or not: an undo may have left it there.
    for presence in [Presence::Held, Presence::Stopped] {
        let aside = "/var/lib/etcd/aside-tok/member".into();
        let emptied = Survivor { aside, ..member(2, presence, None) };
        let [words, _] = lost(&[member(1, Presence::Runs, at), emptied], 0);
        let begin = "The data of m2 was moved aside by an earlier operation (/var/lib/etcd/aside-tok/member)";
        assert!(words.starts_with(begin), "{words}");
    }
}

#[test]
fn one_entry_is_one() {
    let members = [member(1, Presence::Runs, Some((5, 9, 8, 8))), member(2, Presence::Runs, Some((5, 9, 9, 8)))];
    let [log, database] = lost(&members, 0);
    assert!(log.starts_with("1 entry committed on other members is lost."), "{log}");
    assert!(database.starts_with("1 committed entry is not in the database"), "{database}");
}

#[test]
fn an_applied_entry_is_not_reported_as_lost() {
    let loses = |applied| out(&[member(1, Presence::Runs, Some((2, 42, 41, applied)))], &[]).remove(0).loses;
    assert!(!loses(42).contains("discards"), "{}", loses(42));
    assert!(loses(41).contains("discards 1 entry beyond"), "{}", loses(41));
}
