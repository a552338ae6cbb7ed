//! Verification of a log that has several base snapshots.

use super::{apply_txn, keyspace_at, segment_files};
use crate::support::snapshots::local_vault;
use crate::support::{DAY, Fixture, HOUR};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_etcd::etcd_client::TxnOp;
use quorate_revision_log::Segment;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until;

#[tokio::test]
async fn soak_reinstalled_console_excludes_a_segment_that_does_not_match_an_older_base_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shared");
    let vault = local_vault("shared", &path);
    let lost_console = Fixture::with_data(1, 0).await;
    lost_console.pitr_put("/a", "2").await;
    lost_console
        .pitr_enable(Some(lost_console.create_vault(vault.clone(), NewVaultSecrets::default()).await.unwrap().id))
        .await;
    apply_txn(&lost_console.etcd.client(0), vec![TxnOp::put("/a", "3", None), TxnOp::put("/b", "3", None)]).await;
    lost_console.pitr_wait_for_revision(3).await;
    let file = segment_files(&path).remove(0);
    let mut segment = Segment::from_file(&std::fs::read(&file).unwrap()).unwrap();
    segment.revisions[0].events.pop();
    std::fs::write(&file, segment.to_file()).unwrap();
    lost_console.clock.advance(DAY);
    lost_console.pitr_run_maintenance().await;
    lost_console.pitr_put_and_wait("/a", "4").await;
    lost_console.clock.advance(DAY);
    lost_console.pitr_run_maintenance().await;
    assert_eq!(lost_console.pitr_windows().await, [(2, 2), (3, 4)]);
    lost_console.console.stop().await;

    let fixture = Fixture::with_config(lost_console.etcd, |_| {}).await;
    fixture.clock.advance(2 * DAY + HOUR);
    fixture.pitr_enable(Some(fixture.create_vault(vault, NewVaultSecrets::default()).await.unwrap().id)).await;
    until(SETTLE_TIMEOUT, "the catalog is rebuilt", async || fixture.pitr_windows().await == [(2, 4)]).await;
    fixture.pitr_run_maintenance().await;
    assert_eq!(fixture.pitr_windows().await, [(2, 2), (3, 4)]);
    assert!(fixture.pitr_status().await.verification_problem.contains("does not match"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_reinstalled_console_builds_a_correct_snapshot_despite_an_incomplete_segment() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shared");
    let vault = local_vault("shared", &path);
    let mut lost_console = Fixture::with_data(1, 0).await;
    lost_console.pitr_put("/a", "2").await;
    lost_console
        .pitr_enable(Some(lost_console.create_vault(vault.clone(), NewVaultSecrets::default()).await.unwrap().id))
        .await;
    // Stop the recorder, so that it stores both revisions in one segment. No digest then covers revision 3.
    lost_console.console.stop().await;
    apply_txn(&lost_console.etcd.client(0), vec![TxnOp::put("/a", "3", None), TxnOp::put("/b", "3", None)]).await;
    let expected = keyspace_at(&lost_console.etcd.client(0), 0).await;
    lost_console.pitr_put("/a", "4").await;
    lost_console.pitr_start_console().await;
    lost_console.pitr_wait_for_revision(4).await;
    let file = segment_files(&path).remove(0);
    let mut segment = Segment::from_file(&std::fs::read(&file).unwrap()).unwrap();
    segment.revisions[0].events.pop();
    std::fs::write(&file, segment.to_file()).unwrap();
    lost_console.clock.advance(DAY);
    lost_console.pitr_run_maintenance().await;
    lost_console.console.stop().await;

    let fixture = Fixture::with_config(lost_console.etcd, |_| {}).await;
    fixture.clock.advance(DAY + HOUR);
    fixture.pitr_enable(Some(fixture.create_vault(vault, NewVaultSecrets::default()).await.unwrap().id)).await;
    until(SETTLE_TIMEOUT, "the catalog is rebuilt", async || fixture.pitr_windows().await == [(2, 4)]).await;
    // The history inside the second base snapshot replaces the wrong segment.
    fixture.pitr_assert_restore_matches(&mut EtcdCluster::start(1).await, VERSION, &expected).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 2), (4, 4)]);
    fixture.console.stop().await;
}
