//! The requests that a continuous backup sends to an encrypted S3 bucket.

use super::{apply_txn, change_range, delete_prefix, s3_vault, segment_files};
use crate::support::snapshots::IDENTITY;
use crate::support::{DAY, Fixture};
use quorate_core::Actor;
use quorate_domain::SnapshotId;
use quorate_domain::backups::snapshots::{DefaultVault, Snapshot};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::s3::{Deletes, Server};
use quorate_testkit::until::until;
use serde_json::json;
use tokio::time::timeout;

const SEGMENTS: &str = ".seg.age";
const SNAPSHOTS: &str = ".db.age";

/// Records a base snapshot at revision 2, and one segment with revision 3.
async fn bucket_fixture(server: &Server) -> Fixture {
    let (mut vault, mut secrets) = s3_vault(server);
    vault.recipient = Some(quorate_backup_storage::recipients_of(&IDENTITY.into()).unwrap().remove(0));
    vault.encryption = None;
    secrets.identity = Some(IDENTITY.into());

    let fixture = Fixture::with_data(1, 0).await;
    fixture.pitr_put("/app/a", "2").await;
    fixture.pitr_enable(Some(fixture.create_vault(vault, secrets).await.unwrap().id)).await;
    fixture.wait_for_content_verification(&fixture.rows().await[0].id).await;
    fixture.pitr_put_and_wait("/app/b", "3").await;
    fixture
}

#[tokio::test]
async fn segment_is_written_with_one_request() {
    let server = Server::start().await;
    let fixture = bucket_fixture(&server).await;
    assert_eq!(server.requests(SEGMENTS), ["PUT"]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn review_and_undo_fetch_each_file_once_and_see_later_changes() {
    let server = Server::start().await;
    let fixture = bucket_fixture(&server).await;
    apply_txn(&fixture.etcd.client(0), vec![delete_prefix("/app/")]).await;
    fixture.pitr_wait_for_revision(4).await;
    let reads = |suffix| server.requests(suffix).iter().filter(|method| *method == "GET").count();
    let before = (reads(SNAPSHOTS), reads(SEGMENTS));

    let permit = fixture.permit().await;
    for key in ["/app/a", "/app/b"] {
        fixture.console.keys.recorded_change(&permit, &change_range(4, 4), &Key::raw(key), false).await.unwrap();
        fixture.console.backups.change_summary(&permit, &change_range(4, 4)).await.unwrap();
    }
    let params = json!({"cluster": fixture.id, "from_revision": "4", "to_revision": "4", "prefix": "/app/"});
    let plan = fixture.plan(&Actor::cli(), "undo_changes", params).await.unwrap();

    // Only the log shows that this key changed after the review.
    fixture.pitr_put_and_wait("/app/a", "5").await;
    apply_txn(&fixture.etcd.client(0), vec![delete_prefix("/app/a")]).await;
    fixture.pitr_wait_for_revision(6).await;
    fixture.start(&Actor::cli(), &plan, "").await.unwrap();
    until(SETTLE_TIMEOUT, "the key is recreated", async || fixture.get("/app/b").await.is_some()).await;

    assert_eq!(fixture.get("/app/a").await, None);
    assert_eq!((reads(SNAPSHOTS) - before.0, reads(SEGMENTS) - before.1), (1, 4));
    fixture.console.stop().await;
}

#[tokio::test]
async fn retention_does_not_block_a_build_and_reports_a_refused_deletion() {
    let server = Server::start().await;
    let fixture = bucket_fixture(&server).await;
    let first_base = fixture.rows().await.remove(0);
    fixture.clock.advance(DAY);
    fixture.pitr_run_maintenance().await;
    fixture.pitr_put_and_wait("/app/a", "4").await;
    fixture.delete_snapshot(&first_base.id, false).await.unwrap();

    server.set_deletes(Deletes::Delayed);
    let build = async {
        until(SETTLE_TIMEOUT, "retention runs", async || server.requests(SEGMENTS).contains(&"DELETE".into())).await;
        timeout(SETTLE_TIMEOUT, fixture.pitr_build(4)).await.expect("the build does not wait").unwrap();
        server.set_deletes(Deletes::Failing);
    };
    tokio::join!(fixture.pitr_run_maintenance(), build);
    let problem = fixture.pitr_status().await.maintenance_problem;
    assert!(problem.contains("Cannot delete expired"), "{problem}");
    fixture.pitr_wait_for_finding(FindingCode::ContinuousBackupMaintenance).await;

    server.set_deletes(Deletes::Allowed);
    fixture.pitr_run_maintenance().await;
    assert_eq!(fixture.pitr_status().await.maintenance_problem, "");
    assert_eq!(segment_files(&server.bucket().join("one")).len(), 1);
    fixture.console.stop().await;
}

#[tokio::test]
async fn windows_omit_archived_and_expired_files_and_a_new_base_follows() {
    let server = Server::start().await;
    let fixture = bucket_fixture(&server).await;
    let base = fixture.rows().await.remove(0);
    let newest_segment = || segment_files(&server.bucket().join("one")).pop().unwrap();
    let scan_and_maintain = async || {
        fixture.scan_storage(&base.vault).await;
        let windows = fixture.pitr_windows().await;
        fixture.pitr_run_maintenance().await;
        windows
    };

    server.set_archived(vec![base.name.clone()]);
    assert!(scan_and_maintain().await.iter().all(|(from, _)| *from > 2));
    assert_eq!(fixture.pitr_windows().await, [(3, 3)]);

    fixture.pitr_put_and_wait("/app/a", "4").await;
    fixture.pitr_put_and_wait("/app/a", "5").await;
    std::fs::remove_file(newest_segment()).unwrap();
    assert_eq!(scan_and_maintain().await[0], (3, 4));

    fixture.pitr_put_and_wait("/app/a", "6").await;
    server.set_archived(vec![base.name.clone(), newest_segment().file_name().unwrap().display().to_string()]);
    scan_and_maintain().await;
    assert_eq!(fixture.pitr_windows().await, [(3, 4), (5, 5), (6, 6)]);
    assert!(fixture.pitr_status().await.verification_problem.contains("InvalidObjectState"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn continuous_backup_of_a_new_cluster_is_only_offered_if_it_would_delete_a_log_or_could_not_delete_its_own() {
    let server = Server::start().await;
    let fixture = bucket_fixture(&server).await;
    let (backups, base) = (&fixture.console.backups, fixture.rows().await.remove(0));
    let default = DefaultVault { vault: Some(base.vault.clone()), move_schedules: false };
    backups.set_default_vault(&fixture.global_permit().await, &default).await.unwrap();
    let notes = async |name: &str| {
        let params = json!({"name": name, "endpoint": fixture.etcd.member(0).client_url()});
        fixture.plan(&Actor::cli(), "adopt_cluster", params).await.unwrap().notes.concat()
    };

    let (id, name) = (SnapshotId::from_random([3; 10]), "other.db.age".into());
    let found = Snapshot { id, name, cluster: None, cluster_name: "found".into(), discovered: true, ..base.clone() };
    std::fs::copy(server.bucket().join("one").join(&base.name), server.bucket().join("one").join(&found.name)).unwrap();
    fixture.commit(async |tx| tx.insert_snapshot(&found).await).await;
    assert!(notes("found").await.contains("an earlier log"));
    assert!(!notes("new").await.contains("stays off"));

    server.set_deletes(Deletes::Denied);
    fixture.scan_storage(&base.vault).await;
    assert!(notes("new").await.contains("the bucket denies deletion"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn denied_deletion_is_no_maintenance_problem() {
    let server = Server::start().await;
    let fixture = bucket_fixture(&server).await;
    fixture.clock.advance(DAY);
    fixture.pitr_run_maintenance().await;
    fixture.pitr_wait_for_counts().await;

    server.set_deletes(Deletes::Denied);
    fixture.clock.advance(30 * DAY);
    for _ in 0..2 {
        fixture.pitr_run_maintenance().await;
        assert_eq!(fixture.pitr_status().await.maintenance_problem, "");
    }
    assert_eq!(server.requests(SNAPSHOTS).iter().filter(|method| *method == "DELETE").count(), 1);
    assert_eq!(fixture.pitr_windows().await, [(2, 2), (3, 3)]);
    fixture.console.stop().await;
}
