use super::*;
use crate::backups::restore_history::{PastRestore, RestoreHistory};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, Layout};
use quorate_domain::fixtures;
use quorate_domain::operations::OperationKind::{self, ReplaceMember, RestoreInPlace};
use quorate_domain::operations::cleanup::LeftoverKind::{ConfigurationBackup, MemberData, Temporary};
use quorate_domain::operations::cleanup::{cluster_of_item, host_of_item};
use std::collections::BTreeMap;
use std::sync::Arc;

const DATA: &str = "/data/aside-tok";
const WAL: &str = "/a-wal/aside-tok";
const BACKUP: &str = "/var/lib/quorate-host/undo/tok";

fn operation(number: u8) -> OperationId {
    OperationId::from_random([number; 10])
}

fn records_after(kind: OperationKind) -> Records {
    let member = ClusterMemberRecord {
        name: "m1".into(),
        host: Some(fixtures::host().id),
        client_url: String::new(),
        peer_url: String::new(),
        data_dir: "/data".into(),
        layout: Layout::default(),
    };
    let cluster = ClusterRecord { members: vec![member], ..fixtures::cluster_record() };
    let paths = [DATA, WAL, BACKUP].map(|path| (path.to_owned(), created_path(path, "tok").expect("a kind").1));
    let footprint = Footprint {
        operation: operation(1),
        kind: Some(kind),
        title: "Change".into(),
        cluster: Some(cluster.id.clone()),
        cluster_name: "demo".into(),
        at: Timestamp(5),
        token: "tok".into(),
        is_recovery: kind == OperationKind::RescueCluster,
        paths: BTreeMap::from([(fixtures::host().id, BTreeMap::from(paths))]),
    };
    Records { footprints: vec![Arc::new(footprint)], clusters: vec![cluster], ..Records::default() }
}

fn found(path: &str) -> FoundPath {
    FoundPath {
        path: path.into(),
        shared_kind: None,
        bytes: 10,
        modified_at: Timestamp(9),
        is_in_use: false,
        unknown_use: None,
        was_written_later: false,
        revision: None,
        has_member: path == DATA,
        is_beside_member: path == DATA,
        has_older_wals: false,
    }
}

/// The member data and the configuration backup.
fn items(records: &Records, data: FoundPath) -> [Leftover; 2] {
    let paths = vec![found(WAL), data, found(BACKUP), found("/data/aside-mine")];
    records.host_items(&fixtures::host(), paths).try_into().expect("two items")
}

#[test]
fn only_paths_named_after_the_token_belong_to_an_operation() {
    for (argument, expected) in [
        ("/tok/aside-tok/member", Some(("/tok/aside-tok", MemberData))),
        ("/data/aside-tok-new", Some(("/data/aside-tok-new", MemberData))),
        ("/wal.aside-tok", Some(("/wal.aside-tok", MemberData))),
        ("/data/.restore-tok.db", Some(("/data/.restore-tok.db", Temporary))),
        ("/var/lib/quorate/undo/tok/etc%key", Some(("/var/lib/quorate/undo/tok", ConfigurationBackup))),
        ("/data/aside-token", None),
        ("/data/aside-other", None),
        ("/data/tok/member", None),
        ("data/aside-tok", None),
    ] {
        assert_eq!(created_path(argument, "tok"), expected, "{argument}");
    }
    assert_eq!(created_path("/var/lib/quorate-host/undo/", ""), None);
}

#[test]
fn data_and_its_wal_are_one_item_with_the_data_first() {
    let [data, _] = items(&records_after(RestoreInPlace), found(DATA));
    assert_eq!(data.paths, [DATA, WAL]);
    assert_eq!((data.bytes.0, data.at, data.operation), (20, Timestamp(5), Some(operation(1))));
    assert_eq!(cluster_of_item(&data.id), Some(fixtures::cluster_record().id));
    assert_eq!(host_of_item(&data.id), Some(fixtures::host().id));
}

#[test]
fn deletion_gives_up_a_revert_or_a_last_copy_only_if_there_is_one() {
    let mentions = |text: &str, records: &Records, data: FoundPath| {
        items(records, data).map(|item| item.consequence.unwrap_or_default().contains(text))
    };
    let restored = records_after(RestoreInPlace);
    let uninstalled = Records { clusters: Vec::new(), ..restored.clone() };

    assert_eq!(mentions("revert", &restored, found(DATA)), [true, true]);
    assert_eq!(mentions("revert", &restored, FoundPath { has_member: false, ..found(DATA) }), [false, false]);
    assert_eq!(mentions("revert", &records_after(ReplaceMember), found(DATA)), [false, false]);
    assert_eq!(mentions("revert", &uninstalled, found(DATA)), [false, false]);

    assert_eq!(mentions("last copy", &restored, found(DATA)), [false, false]);
    assert_eq!(mentions("last copy", &uninstalled, found(DATA)), [true, false]);
    assert_eq!(mentions("last copy", &restored, FoundPath { is_beside_member: false, ..found(DATA) }), [true, false]);
}

#[test]
fn files_that_are_in_use_or_needed_are_blocked() {
    let blocked = |records: &Records, data: FoundPath| items(records, data).map(|item| item.blocked.is_some());
    let mut records = records_after(RestoreInPlace);
    records.unfinished = vec![(operation(2), format!("{} /data/aside-other", fixtures::host().id))];
    assert_eq!(blocked(&records, found(DATA)), [false, false]);
    assert_eq!(blocked(&records, FoundPath { is_in_use: true, ..found(DATA) }), [true, false]);

    let upload = FoundPath { shared_kind: Some(Temporary), ..found("/var/tmp/quorate-0") };
    assert!(records.host_items(&fixtures::host(), vec![upload])[0].blocked.is_some());

    records.clusters[0].members[0].data_dir = format!("{DATA}/");
    assert_eq!(blocked(&records, found(DATA)), [true, false]);

    let reverting = Records { unfinished: vec![(operation(2), DATA.into())], ..records_after(RestoreInPlace) };
    assert_eq!(blocked(&reverting, found(DATA)), [true, true]);
}

#[test]
fn member_data_stays_if_it_was_written_later_or_its_use_is_unknown() {
    for (doubtful, reason) in [
        (FoundPath { was_written_later: true, ..found(DATA) }, "since it was set aside"),
        (FoundPath { unknown_use: Some("invalid YAML".into()), ..found(DATA) }, "invalid YAML"),
    ] {
        assert_eq!(doubtful.reason_to_keep(Temporary), None);
        let [data, _] = items(&records_after(RestoreInPlace), doubtful);
        assert!(data.blocked.unwrap().contains(reason));
    }
}

#[test]
fn deletion_names_the_discarded_writes_and_whether_a_snapshot_has_them() {
    let mut records = records_after(OperationKind::RescueCluster);
    let restore = |token: &str, bump| PastRestore {
        token: token.into(),
        reverted: None,
        bump,
        replaced_revision: None,
        ended_at: Timestamp(0),
    };
    let history = RestoreHistory(vec![restore("earlier", 120..1120), restore("tok", 100..5100)]);
    records.restores.insert(fixtures::cluster_record().id, history);
    let loss = |records: &Records, revision| {
        let [data, backup] = items(records, FoundPath { revision: Some(revision), ..found(DATA) });
        assert_eq!(backup.consequence, None);
        data.consequence.unwrap()
    };
    assert!(loss(&records, 1150).starts_with("You may lose the last copy of 50 revisions"));
    assert!(loss(&records, 100).starts_with("You give up any writes"));

    let origin = |number| SnapshotOrigin::Operation { operation: operation(number) };
    let own = Snapshot { origin: origin(1), revision: Some(JsonU64(1150)), ..fixtures::snapshot() };
    records.safety_snapshots =
        vec![Snapshot { origin: origin(2), ..own.clone() }, Snapshot { state: SnapshotState::Failed, ..own.clone() }];
    assert!(loss(&records, 1150).contains("last copy"));

    records.safety_snapshots.push(own);
    assert!(loss(&records, 1150).ends_with("survive only if you keep its safety snapshot."));
    assert!(loss(&records, 1151).contains("last copy"));
}

#[test]
fn data_of_a_fenced_member_belongs_to_the_cluster_of_its_name() {
    let consequence = |cluster_name: String| {
        let mut records = records_after(OperationKind::FinishRemoval);
        let footprint =
            Footprint { cluster: None, cluster_name, is_recovery: true, ..(*records.footprints[0]).clone() };
        records.footprints = vec![Arc::new(footprint)];
        items(&records, found(DATA))[0].consequence.clone().unwrap()
    };
    assert!(consequence(fixtures::cluster_record().name).starts_with("You give up any writes"));
    assert_eq!(consequence("gone".into()), "You may lose the last copy of the data of gone.");
}

#[test]
fn safety_snapshot_stays_if_it_is_protected_needed_or_the_newest_backup() {
    let idle = || records_after(RestoreInPlace);
    let safety = Snapshot { origin: SnapshotOrigin::Operation { operation: operation(1) }, ..fixtures::snapshot() };
    let blocked = |records: Records, snapshot: &Snapshot| {
        records.snapshot_item(snapshot, "local").map(|item| item.blocked.is_some())
    };

    assert_eq!(blocked(idle(), &safety), Some(false));
    assert_eq!(blocked(idle(), &Snapshot { origin: SnapshotOrigin::Manual, ..safety.clone() }), None);
    assert_eq!(blocked(Records::default(), &safety), None);
    assert_eq!(blocked(idle(), &Snapshot { protected: true, ..safety.clone() }), Some(true));
    for records in [
        Records { newest_backups: vec![safety.id.clone()], ..idle() },
        Records { unfinished: vec![(operation(1), String::new())], ..idle() },
        Records { unfinished: vec![(operation(2), safety.id.to_string())], ..idle() },
    ] {
        assert_eq!(blocked(records, &safety), Some(true));
    }
}

#[test]
fn release_cache_lists_only_downloaded_archives() {
    let records = Records { unfinished: vec![(operation(2), "ab12cd".into())], ..Records::default() };
    let blocked = |name: &str| records.release_item(name, 1, Timestamp(0)).map(|item| item.blocked.is_some());
    assert_eq!(blocked("etcd-v3.5.1-linux-amd64-ab12.tar.gz"), Some(true));
    assert_eq!(blocked("etcd-v3.5.1-linux-amd64-ef34.tar.gz"), Some(false));
    assert_eq!(blocked("etcd-v3.5.1-linux-amd64.tar.gz"), None);
}

/// Adds the operation that fences a member after the one in `records`, and returns the path of that member's WAL.
fn add_fence(records: &mut Records, token: &str, cluster_name: &str) -> FoundPath {
    let path = format!("/wal.aside-{token}");
    let fence = Footprint {
        operation: operation(2),
        cluster: None,
        cluster_name: cluster_name.into(),
        token: token.into(),
        paths: BTreeMap::from([(fixtures::host().id, BTreeMap::from([(path.clone(), MemberData)]))]),
        ..(*records.footprints[0]).clone()
    };
    records.footprints.insert(0, Arc::new(fence));
    found(&path)
}

#[test]
fn data_of_a_fenced_member_has_the_cluster_of_its_recovery() {
    let cluster = |token, cluster_name| {
        let mut records = records_after(OperationKind::RescueCluster);
        let wal = add_fence(&mut records, token, cluster_name);
        let item = records.host_items(&fixtures::host(), vec![wal]).remove(0);
        assert_eq!(cluster_of_item(&item.id), item.cluster);
        item.cluster
    };
    assert_eq!(cluster("tok", "demo"), Some(fixtures::cluster_record().id));
    assert_eq!([cluster("other", "demo"), cluster("tok", "other")], [None, None]);
}

#[test]
fn directory_with_older_wals_stays_until_their_data_is_gone() {
    let mut records = records_after(RestoreInPlace);
    let wal = add_fence(&mut records, "later", "demo");
    let nested = FoundPath { has_older_wals: true, ..wal.clone() };
    let is_blocked = |paths| records.host_items(&fixtures::host(), paths)[0].blocked.is_some();

    assert!(is_blocked(vec![nested.clone(), found(DATA)]));
    assert!(!is_blocked(vec![nested, found(BACKUP)]));
    assert!(!is_blocked(vec![wal, found(DATA)]));
}

#[test]
fn safety_snapshot_of_a_restore_may_be_the_last_copy() {
    let (origin, cluster) =
        (SnapshotOrigin::Operation { operation: operation(1) }, Some(fixtures::cluster_record().id));
    let safety = Snapshot { origin, cluster, ..fixtures::snapshot() };
    let item = |kind| records_after(kind).snapshot_item(&safety, "local").unwrap();
    assert!(item(RestoreInPlace).consequence.unwrap().contains("last copy"));

    let item = item(OperationKind::UpgradeCluster);
    assert!(item.consequence.unwrap().starts_with("You give up a snapshot"));
    assert_eq!((item.snapshot, item.operation), (Some(safety.id.clone()), Some(operation(1))));
    assert_eq!((item.operation_title.as_str(), cluster_of_item(&item.id)), ("Change", safety.cluster.clone()));
    assert_eq!(item.cluster, safety.cluster);
}

#[test]
fn host_belongs_to_a_cluster_that_has_or_had_a_member_on_it() {
    let (records, cluster) = (records_after(ReplaceMember), fixtures::cluster_record().id);
    let former = quorate_domain::hosts::HostSummary { clusters: Vec::new(), ..fixtures::host() };
    let other = quorate_domain::hosts::HostSummary { id: HostId::from_random([7; 10]), ..former.clone() };
    let current = quorate_domain::hosts::HostSummary { clusters: vec![cluster.clone()], ..other.clone() };

    assert_eq!([&former, &other, &current].map(|host| records.has_used(&cluster, host)), [true, false, true]);
    assert!(!records.has_used(&ClusterId::from_random([7; 10]), &former));
    assert_eq!(Vec::from_iter(records.paths_on(&former.id)), [WAL, DATA, BACKUP]);
}

#[test]
fn items_name_their_origin() {
    let [data, _] = items(&records_after(RestoreInPlace), found(DATA));
    assert_eq!((data.host, data.operation_title.as_str()), (Some(fixtures::host().id), "Change"));
    assert!(data.consequence.unwrap().contains(&format!("“Change” ({})", operation(1))));

    let records = Records { unfinished: vec![(operation(2), fixtures::host().id.to_string())], ..Records::default() };
    let upload = FoundPath { shared_kind: Some(Temporary), ..found("/var/tmp/quorate-0") };
    let upload = records.host_items(&fixtures::host(), vec![upload]).remove(0);
    assert_eq!(host_of_item(&upload.id), Some(fixtures::host().id));
    assert!(upload.blocked.unwrap().contains(operation(2).as_str()));
}
