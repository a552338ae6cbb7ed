//! Taking and verifying snapshots of real clusters, and the ways in which a snapshot can fail.

use crate::support::Fixture;
use crate::support::snapshots::{LARGE_DB_MIB, local_vault};
use quorate_core::{Actor, SnapshotFilter};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotState, Vault};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::{LogKind, OperationAction};
use quorate_domain::{Problem, SnapshotId, VaultId};
use quorate_store::VaultRow;
use quorate_testkit::etcd::{CALL_TIMEOUT, SETTLE_TIMEOUT};
use quorate_testkit::until::until;
use std::os::unix::fs::PermissionsExt;

#[tokio::test]
async fn snapshot_has_a_valid_checksum_owner_only_permissions_and_a_manifest() {
    let fixture = Fixture::with_data(3, 2).await;
    let leader = fixture.etcd.member(fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await).name().to_owned();
    let row = fixture.take_snapshot().await;
    assert!(row.name.ends_with("-orders-etcd-backup.db"), "{}", row.name);
    assert_ne!(row.member, leader, "snapshots are taken from a follower");
    assert_eq!((row.etcd_checksum_valid, row.sha256.len(), row.bytes), (Some(true), 64, row.expected));
    let revision = fixture.etcd.status(0).await.unwrap().status.revision;
    assert_eq!(row.revision, Some(revision), "the revision is known before verification");
    assert_eq!(row.version.map(|version| version.to_string()).as_deref(), Some(quorate_testkit::etcd::VERSION));
    let file = std::fs::metadata(fixture.vault_dir().join(&row.name)).unwrap();
    assert_eq!((file.len(), file.permissions().mode() & 0o777), (row.bytes.0, 0o600));
    let folder = std::fs::metadata(fixture.vault_dir()).unwrap();
    assert_eq!(folder.permissions().mode() & 0o777, 0o700);
    let manifest = std::fs::read(fixture.vault_dir().join(format!("{}.manifest.json", row.name))).unwrap();
    let manifest: Manifest = serde_json::from_slice(&manifest).unwrap();
    assert_eq!((manifest.snapshot, manifest.configurations), (row.clone(), None));
    let health = fixture.backup_health().await;
    assert_eq!((health.last_good, health.needs_attention()), (Some(row.at), false));
    let view = fixture.permit().await;
    let listed = fixture.console.backups.snapshots(&view, &SnapshotFilter::default(), 10).await.unwrap();
    assert_eq!(listed, [row]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn member_crash_fails_the_snapshot_and_leaves_no_files() {
    let mut fixture = Fixture::with_data(1, LARGE_DB_MIB).await;
    let row = fixture.start_snapshot_transfer().await;
    fixture.etcd.member_mut(0).kill();
    let row = fixture.wait_for_snapshot(&row.id).await;
    assert_eq!(row.state, SnapshotState::Failed);
    assert!(row.problem.contains("was interrupted") && row.problem.contains("Take a new snapshot"), "{}", row.problem);
    assert_eq!(fixture.files(), Vec::<String>::new());
    let health = fixture.backup_health().await;
    assert_eq!((health.problem, health.last_good), (row.problem, None));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_cancelled_snapshot_is_reported_and_leaves_no_files() {
    let fixture = Fixture::with_data(1, LARGE_DB_MIB).await;
    let row = fixture.start_snapshot_transfer().await;
    fixture.console.backups.cancel_snapshot(&fixture.permit().await, &row.id).await.unwrap();
    let row = fixture.wait_for_snapshot(&row.id).await;
    assert_eq!((row.state, row.problem.as_str()), (SnapshotState::Failed, "The snapshot was cancelled"));
    assert_eq!(fixture.files(), Vec::<String>::new());
    let second_cancel =
        fixture.console.backups.cancel_snapshot(&fixture.permit().await, &row.id).await.map_err(Problem::from);
    assert!(second_cancel.is_err_and(|problem| problem.title.contains("no longer in progress")));
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_over_the_storage_size_limit_is_rejected_before_writing() {
    let fixture = Fixture::with_data(1, 2).await;
    fixture.set_vault_size_limit(4096).await;
    let rejected = fixture.start_snapshot().await.unwrap_err();
    assert!(rejected.title.contains("size limit of 1 MiB"), "{rejected:?}");
    assert_eq!((fixture.files(), fixture.store.snapshots_in_progress().await.unwrap()), (Vec::new(), Vec::new()));
    fixture.console.stop().await;
}

#[tokio::test]
async fn interrupted_snapshot_is_failed_and_removed_at_startup() {
    let fixture = Fixture::with_data(1, 1).await;
    let good = fixture.take_snapshot().await;
    let interrupted = Snapshot {
        id: SnapshotId::from_random([9; 10]),
        name: "20260101-000000-orders-etcd-backup.db".into(),
        state: SnapshotState::Taking,
        ..good.clone()
    };
    fixture.commit(async |tx| tx.insert_snapshot(&interrupted).await).await;
    assert!(fixture.start_snapshot().await.is_err_and(|problem| problem.title.contains("already in progress")));
    fixture.console.stop().await;
    // Simulate a crash after the last byte was written but before the row was updated.
    std::fs::write(fixture.vault_dir().join(&interrupted.name), b"whole, and not known to be").unwrap();
    let fixture = fixture.restart().await;
    let row = fixture.row(&interrupted.id).await;
    assert_eq!(row.state, SnapshotState::Failed);
    assert!(row.problem.contains("console stopped"), "{}", row.problem);
    assert_eq!(fixture.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_cleanup_keeps_a_file_of_the_same_name_owned_by_another_backup_storage() {
    let fixture = Fixture::with_data(1, 1).await;
    let good = fixture.take_snapshot().await;
    // Insert the backup storage directly, because the console rejects overlapping backup storage locations.
    let overlapping = Vault { id: VaultId::from_random([9; 10]), name: "twin".into(), ..fixture.vault().await };
    let mut tx = fixture.store.begin().await.unwrap();
    tx.insert_vault(&VaultRow { vault: overlapping.clone(), secret: None, identity: None }).await.unwrap();
    tx.commit().await.unwrap();
    let interrupted = Snapshot {
        id: SnapshotId::from_random([9; 10]),
        vault: overlapping.id,
        cluster: None,
        state: SnapshotState::Taking,
        ..good.clone()
    };
    fixture.commit(async |tx| tx.insert_snapshot(&interrupted).await).await;
    let fixture = fixture.restart().await;
    assert_eq!(fixture.row(&interrupted.id).await.state, SnapshotState::Failed);
    assert_eq!(fixture.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn finishing_a_restore_manually_removes_its_plaintext_snapshot() {
    let fixture = Fixture::with_data(1, 0).await;
    let operation = fixture.insert_running_operation(5, "restore_in_place").await;
    let scratch = fixture.dir.path().join("scratch");
    let (own, other) = (scratch.join(format!("{operation}-sn-a.db")), scratch.join("op-other-sn-a.db"));
    for file in [&own, &other] {
        std::fs::write(file, b"every secret of a cluster").unwrap();
    }
    let mut tx = fixture.store.begin().await.unwrap();
    tx.append_log(&operation, 0, LogKind::Failed, "", quorate_domain::Timestamp(101)).await.unwrap();
    tx.commit().await.unwrap();
    fixture.console.operations.apply_action(&Actor::cli(), &operation, OperationAction::FinishManually).await.unwrap();
    until(SETTLE_TIMEOUT, "the plaintext snapshot is removed", async || !own.exists()).await;
    assert!(other.exists(), "the file of another operation is kept");
    fixture.console.stop().await;
}

#[tokio::test]
async fn protected_snapshot_can_be_deleted_only_after_its_protection_is_removed() {
    let fixture = Fixture::with_data(1, 1).await;
    let row = fixture.take_snapshot().await;
    let manage = fixture.permit().await;
    fixture.console.backups.protect_snapshot(&manage, &row.id, true).await.unwrap();
    let rejected = fixture.console.backups.delete_snapshot(&manage, &row.id, false, false).await.map_err(Problem::from);
    assert!(rejected.is_err_and(|problem| problem.title.contains("protected")));
    fixture.console.backups.protect_snapshot(&manage, &row.id, false).await.unwrap();
    fixture.console.backups.delete_snapshot(&manage, &row.id, false, false).await.unwrap();
    assert_eq!((fixture.files(), fixture.store.snapshot(&row.id).await.unwrap()), (Vec::new(), None));
    let vault = fixture.vault().await;
    assert_eq!((vault.used, vault.snapshots, vault.name.as_str()), (JsonU64(0), 0, "local"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn creating_backup_storage_fails_if_its_path_is_not_a_directory() {
    let fixture = Fixture::with_data(1, 0).await;
    let file = fixture.dir.path().join("a-file");
    std::fs::write(&file, b"").unwrap();
    let new_vault = local_vault("other", &file);
    let rejected = fixture.create_vault(new_vault, Default::default()).await;
    assert!(rejected.is_err(), "the location is not a directory");
    assert_eq!(fixture.console.backups.vaults(&fixture.permit().await).await.unwrap().len(), 1);
    fixture.etcd.client(0).status(CALL_TIMEOUT).await.unwrap();
    fixture.console.stop().await;
}
