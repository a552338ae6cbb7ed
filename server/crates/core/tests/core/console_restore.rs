//! A console that starts from a restored database must not act automatically on its stale contents.

use crate::support::snapshots::{nightly_drill_schedule, operation_row};
use crate::support::{DAY, Fixture, data_dir, open_store};
use quorate_core::clock::TestClock;
use quorate_core::{Config, Console};
use quorate_domain::backups::snapshots::{Schedule, Snapshot, SnapshotState};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::approval::{ApprovalRequest, ApprovalState};
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::{LogKind, OperationState};
use quorate_domain::{ClusterId, OperationId, ScheduleId, SessionId, SnapshotId, Timestamp, VaultId};
use quorate_store::{ApprovalRow, BackupStamp, KEY_FILE, MasterKey, NewOperation, SessionRow, StagedBackup, Store};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until_some;
use std::sync::Arc;

fn operation(n: u8) -> OperationId {
    OperationId::from_random([n; 10])
}

fn cluster(n: u8) -> ClusterId {
    ClusterId::from_random([n; 10])
}

fn host() -> HostSummary {
    HostSummary { address: "127.0.0.1".into(), port: 9, ..quorate_domain::fixtures::host() }
}

/// Inserts one operation for each unfinished state, and one finished operation.
async fn insert_operations(store: &Store) {
    use LogKind as K;
    let logs: [&[(u32, LogKind)]; 6] = [
        &[(0, K::Started)],
        &[(0, K::Started), (0, K::CancelRequested)],
        &[(0, K::Started), (0, K::Succeeded), (1, K::Paused)],
        &[(0, K::Started), (0, K::Failed), (0, K::UndoRequested)],
        &[(0, K::Started), (0, K::Failed)],
        &[(0, K::Started), (0, K::Failed), (0, K::FinishedManually)],
    ];
    for (n, log) in (1_u8..).zip(logs) {
        let new_operation = NewOperation {
            title: format!("Install number {n}"),
            cluster_name: format!("c{n}"),
            view_json: r#"{"steps":[{"title":"first"},{"title":"second"}]}"#.into(),
            other_clusters: Vec::new(),
            step_count: 2,
            started_at: Timestamp(1),
            ..operation_row(n, "install_cluster", cluster(n))
        };
        let mut tx = store.begin().await.unwrap();
        tx.insert_operation(&new_operation).await.unwrap();
        for (step, kind) in log {
            tx.append_log(&new_operation.id, *step, *kind, "as it was", Timestamp(2)).await.unwrap();
        }
        tx.commit().await.unwrap();
    }
}

/// An open approval request.
fn open_request() -> ApprovalRow {
    let request = ApprovalRequest {
        cluster: cluster(9),
        cluster_name: "orders".into(),
        title: "orders: rolling restart".into(),
        requested_at: Timestamp(3),
        ..quorate_domain::fixtures::approval_request()
    };
    ApprovalRow { request, params: "{}".into(), view: "{}".into(), token: None }
}

/// Inserts other rows that a console would act on: a schedule, a snapshot in progress, a host task, a session and an
/// approval request.
async fn insert_pending_work(store: &Store, vault: &VaultId) {
    let record = ClusterRecord {
        id: cluster(9),
        token: "token".into(),
        quota: JsonU64(1),
        members: vec![],
        adopted: true,
        ..quorate_domain::fixtures::cluster_record()
    };

    let schedule = Schedule {
        id: ScheduleId::from_random([1; 10]),
        cluster: cluster(9),
        settings: nightly_drill_schedule(vault.clone()),
        at: Timestamp(0),
        next_at: Some(Timestamp(10)),
        last_at: None,
        next_drill_at: Some(Timestamp(10)),
        drills_disabled: false,
    };
    let snapshot = Snapshot {
        id: SnapshotId::from_random([1; 10]),
        vault: vault.clone(),
        cluster_name: "orders".into(),
        name: "20261101-000000-orders-etcd-backup.db".into(),
        state: SnapshotState::Taking,
        etcd_checksum_valid: None,
        ..quorate_domain::fixtures::snapshot()
    };
    let task = HostTask {
        host: host().id,
        cluster: cluster(9),
        cluster_name: "orders".into(),
        peer_url: "http://127.0.0.1:2380".into(),
        token: "token".into(),
        created_by_operation: operation(6),
        fences_member: true,
        created_at: Timestamp(3),
        ..quorate_domain::fixtures::host_task()
    };
    let session = SessionRow {
        id: "cookie".into(),
        public_id: SessionId::from_random([1; 10]),
        user: None,
        data: vec![],
        created_at: Timestamp(1),
        expires_at: Timestamp(i64::MAX),
        seen_at: Timestamp(1),
        source: String::new(),
        browser: String::new(),
    };
    let mut tx = store.begin().await.unwrap();
    tx.insert_cluster(&record).await.unwrap();
    tx.insert_schedule(&schedule).await.unwrap();
    tx.insert_snapshot(&snapshot).await.unwrap();
    tx.insert_host(&host()).await.unwrap();
    tx.insert_host_task(&task).await.unwrap();
    tx.insert_session(&session).await.unwrap();
    tx.insert_approval(&open_request()).await.unwrap();
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn restored_database_triggers_no_automatic_actions() {
    let old = Fixture::without_cluster().await;
    let vault = old.store.vaults().await.unwrap()[0].vault.id.clone();
    old.console.stop().await;
    insert_operations(&old.store).await;
    insert_pending_work(&old.store, &vault).await;
    let backup = old.store.create_backup(&BackupStamp { at: Timestamp(1000), release: "0.0.9".into() }).await.unwrap();
    // The snapshot finished after the console backup was taken.
    let finished = old.dir.path().join("vault/20261101-000000-orders-etcd-backup.db");
    std::fs::write(&finished, "a whole snapshot").unwrap();

    let restore_dir = data_dir();
    let key = || MasterKey::read(&old.dir.path().join(KEY_FILE)).unwrap();
    let file = std::fs::File::open(backup.path()).unwrap();
    let staged = StagedBackup::read(restore_dir.path(), file, false, false).unwrap();
    let store = staged.open(key(), Timestamp(2000)).await.unwrap();
    let clock = TestClock::new(Timestamp(30 * DAY));
    let console = Console::new(store.clone(), Arc::new(clock.clone()), Config::new(restore_dir.path().to_owned()));
    let summary = console.prepare_restored_database().await.unwrap().unwrap();
    assert_eq!((summary.backup_time, summary.release.as_str(), summary.host_tasks), (Timestamp(1000), "0.0.9", 1));
    let request = store.approval(&open_request().request.id).await.unwrap().unwrap().request;
    assert_eq!(request.state, ApprovalState::Void, "the request may have been decided after the backup");
    let paused: Vec<OperationId> = summary.operations.into_iter().map(|(id, _)| id).collect();
    assert_eq!(paused, (1..=5).map(operation).collect::<Vec<_>>());
    assert_eq!(console.prepare_restored_database().await.unwrap(), None, "the restore is prepared only once");
    store.close().await;
    staged.install(Some(&key()), false, Timestamp(2000)).unwrap();

    let store = open_store(restore_dir.path()).await;
    let console = Console::new(store.clone(), Arc::new(clock), Config::new(restore_dir.path().to_owned()));
    console.start().await.unwrap();
    for n in 1..=5 {
        let row = store.operation(&operation(n)).await.unwrap().unwrap();
        assert_eq!(row.state, OperationState::Stuck, "{n}");
        assert!(row.reason.contains("taken at 1970-01-01 00:00:01 UTC"), "{}", row.reason);
        let log = store.log(&operation(n)).await.unwrap();
        assert_eq!(log.last().map(|entry| entry.kind), Some(LogKind::Restored), "the operation must not continue");
    }
    let finished_manually = store.operation(&operation(6)).await.unwrap().unwrap();
    assert_eq!(finished_manually.state, OperationState::FinishedManually);
    let schedule = store.schedules().await.unwrap().remove(0);
    assert!(schedule.next_at > Some(Timestamp(30 * DAY)) && schedule.next_drill_at > Some(Timestamp(30 * DAY)));
    let snapshot = store.snapshots(&Default::default(), 9).await.unwrap().remove(0);
    assert_eq!(snapshot.state, SnapshotState::Failed);
    assert!(snapshot.problem.contains("Check the backup storage") && finished.exists(), "{}", snapshot.problem);
    assert!(store.session("cookie").await.unwrap().is_none());
    let waiting_task = until_some(SETTLE_TIMEOUT, "the task reports that it is paused", async || {
        store.host_tasks().await.unwrap().pop().filter(|task| !task.problem.is_empty())
    })
    .await;
    assert!(waiting_task.problem.contains("restored from a backup"), "{}", waiting_task.problem);
    let audit = store.audit_page(None, 50).await.unwrap();
    let restores = audit.iter().filter(|row| row.action == "console.restore").count();
    assert_eq!((restores, audit.iter().filter(|row| row.action == "operation.stuck").count()), (1, 5));
    console.stop().await;
}

#[tokio::test]
async fn manually_restored_backup_is_detected_at_startup() {
    let old = Fixture::without_cluster().await;
    old.console.stop().await;
    insert_operations(&old.store).await;
    let backup = old.store.create_backup(&BackupStamp { at: Timestamp(1000), release: String::new() }).await.unwrap();
    let restore_dir = data_dir();
    std::fs::copy(backup.path(), restore_dir.path().join("quorate.db")).unwrap();
    std::fs::copy(old.dir.path().join(KEY_FILE), restore_dir.path().join(KEY_FILE)).unwrap();
    let fixture = Fixture::with_data_dir(restore_dir).await;
    let row = fixture.store.operation(&operation(1)).await.unwrap().unwrap();
    assert_eq!(row.state, OperationState::Stuck);
    assert!(row.reason.contains("restored from a console backup"), "{}", row.reason);
    let overview = fixture.console.backups.console_backups(&fixture.permit().await).await.unwrap();
    assert_eq!(overview.restored.map(|restored| restored.backup_of), Some(Timestamp(1000)));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_hides_the_sampled_key_names_and_a_restore_brings_them_back() {
    const PREFIX: &str = "/customers/confidential-";
    let old = Fixture::with_data(1, 0).await;
    old.put_many(PREFIX, 200, quorate_etcd::PutLease::None).await;
    until_some(SETTLE_TIMEOUT, "the keys are sampled", async || {
        old.losses().await;
        old.store.expected_states().await.unwrap().pop().filter(|(_, record)| record.sampled_keys().len() >= 16)
    })
    .await;
    old.console.stop().await;
    let records = old.store.expected_states().await.unwrap();
    assert!(serde_json::to_string(&records).unwrap().contains(PREFIX));
    for file in ["quorate.db", "quorate.db-wal"] {
        let bytes = std::fs::read(old.dir.path().join(file)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("/customers/"), "{file}");
    }

    let backup = old.console.backups.create_database_backup().await.unwrap();
    let bytes = std::fs::read(backup.path()).unwrap();
    assert!(!String::from_utf8_lossy(&bytes).contains(PREFIX));

    let (restore_dir, key) = (data_dir(), MasterKey::read(&old.dir.path().join(KEY_FILE)).unwrap());
    let staged = StagedBackup::read(restore_dir.path(), bytes.as_slice(), false, false).unwrap();
    let store = staged.open(key, Timestamp(2000)).await.unwrap();
    let console = Console::new(store.clone(), Arc::new(old.clock.clone()), Config::new(restore_dir.path().to_owned()));
    console.prepare_restored_database().await.unwrap().unwrap();
    assert_eq!(store.expected_states().await.unwrap(), records);
    store.close().await;
}
