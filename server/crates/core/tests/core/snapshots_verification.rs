//! Snapshots in temporarily unavailable backup storage, and re-verification of failed snapshots.

use crate::support::Fixture;
use crate::support::snapshots::files;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::{Problem, ProblemKind};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until_some;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Simulates an unmounted disk by replacing the backup storage with an empty directory. Returns the directory that the
/// files were moved to.
fn simulate_unmount(fixture: &Fixture) -> PathBuf {
    let disk = fixture.dir.path().join("disk");
    fs::rename(fixture.vault_dir(), &disk).unwrap();
    fs::DirBuilder::new().mode(0o700).create(fixture.vault_dir()).unwrap();
    disk
}

fn simulate_remount(fixture: &Fixture, disk: &Path) {
    fs::remove_dir(fixture.vault_dir()).unwrap();
    fs::rename(disk, fixture.vault_dir()).unwrap();
}

/// Verifies the snapshot again and returns the updated row.
async fn recheck(fixture: &Fixture, row: &Snapshot) -> Snapshot {
    let started = fixture.console.backups.check_snapshot(&fixture.permit().await, &row.id).await.unwrap();
    until_some(SETTLE_TIMEOUT, "the check has finished", async || {
        let current = fixture.row(&row.id).await;
        (current.problem != started.problem || current.is_good()).then_some(current)
    })
    .await
}

#[tokio::test]
async fn unmounted_disk_does_not_mark_snapshots_as_failed() {
    let fixture = Fixture::with_data(1, 1).await;
    let first = fixture.wait_for_manifest_rewrite(fixture.take_snapshot().await).await;
    let second = fixture.wait_for_manifest_rewrite(fixture.take_snapshot().await).await;
    let disk = simulate_unmount(&fixture);
    let rejected = fixture.try_download(&first.id).await.unwrap_err();
    assert!(rejected.title.contains("Check that the disk is mounted."), "{rejected:?}");
    assert!(fixture.vault().await.problem.contains("Check that the disk is mounted."));
    assert_eq!(fixture.delete_snapshot(&first.id, false).await.unwrap_err().kind, ProblemKind::Conflict);
    assert!(fixture.row(&first.id).await.is_good() && fixture.row(&second.id).await.is_good());
    let started = fixture.start_snapshot().await.unwrap();
    let failed = fixture.wait_for_snapshot(&started.id).await;
    assert!(failed.problem.contains("Check that the disk is mounted."), "{}", failed.problem);
    assert_eq!(files(&fixture.vault_dir()), Vec::<String>::new(), "nothing is written to the bare mount point");
    // The record of a snapshot whose file is lost can still be deleted with `record_only`.
    fixture.delete_snapshot(&second.id, true).await.unwrap();
    simulate_remount(&fixture, &disk);
    fixture.try_download(&first.id).await.unwrap();
    assert!(fixture.files().contains(&second.name), "the file of a forgotten snapshot is kept");
    fixture.delete_snapshot(&first.id, false).await.unwrap();
    assert!(!fixture.files().contains(&first.name));
    fixture.console.stop().await;
}

#[tokio::test]
async fn backup_storage_test_reports_an_unmounted_disk_even_without_snapshots() {
    let fixture = Fixture::with_data(1, 0).await;
    let vault = fixture.vault().await;
    let test_vault =
        async || fixture.console.backups.test_vault(&fixture.permit().await, &vault.id).await.unwrap().problem;
    assert_eq!(test_vault().await, "");
    let disk = simulate_unmount(&fixture);
    let problem = test_vault().await;
    assert!(
        problem.contains("Check that the disk is mounted.") && problem.contains("save the storage settings"),
        "{problem}"
    );
    simulate_remount(&fixture, &disk);
    assert_eq!(test_vault().await, "");
    // Saving the backup storage's settings confirms that the directory is empty on purpose.
    simulate_unmount(&fixture);
    fixture.set_vault_size_limit(1 << 30).await;
    assert_eq!(test_vault().await, "");
    fixture.console.stop().await;
}

#[tokio::test]
async fn missing_marker_file_is_recreated_if_a_manifest_identifies_the_backup_storage() {
    let fixture = Fixture::with_data(1, 1).await;
    let (intact, row) = (fixture.take_snapshot().await, fixture.take_snapshot().await);
    let marker = fixture.vault_dir().join(format!(".quorate-vault-{}", row.vault));
    fs::remove_file(&marker).unwrap();
    fs::remove_file(fixture.vault_dir().join(&row.name)).unwrap();
    fixture.try_download(&row.id).await.unwrap_err();
    assert_eq!(fixture.row(&row.id).await.state, SnapshotState::Failed, "the manifest identifies the vault");
    fixture.take_snapshot().await;
    assert!(marker.exists() && fixture.row(&intact.id).await.is_good(), "the marker is recreated");
    fixture.console.stop().await;
}

#[tokio::test]
async fn recheck_marks_an_intact_snapshot_good_and_reports_corruption() {
    let fixture = Fixture::with_data(1, 1).await;
    let row = fixture.wait_for_manifest_rewrite(fixture.take_snapshot().await).await;
    let path = fixture.vault_dir().join(&row.name);
    let contents = fs::read(&path).unwrap();
    fs::write(&path, &contents[..contents.len() - 1]).unwrap();
    fixture.try_download(&row.id).await.unwrap_err();
    let mut flipped = contents.clone();
    flipped[contents.len() / 2] ^= 1;
    fs::write(&path, &flipped).unwrap();
    let still_failed = recheck(&fixture, &row).await;
    assert!(
        still_failed.state == SnapshotState::Failed
            && still_failed.problem.contains("the file changed after it was stored"),
        "{}",
        still_failed.problem
    );
    fs::write(&path, &contents).unwrap();
    let good = recheck(&fixture, &row).await;
    assert_eq!((good.state, good.problem.as_str(), &good.sha256), (SnapshotState::Good, "", &row.sha256));
    fixture.try_download(&row.id).await.unwrap();
    assert_eq!(fixture.audited_actions(&row.name).await.iter().filter(|action| *action == "snapshot.check").count(), 2);
    let rechecked =
        fixture.console.backups.check_snapshot(&fixture.permit().await, &row.id).await.map_err(Problem::from);
    assert!(rechecked.is_err_and(|problem| problem.title.contains("has not failed")));
    // For a snapshot that was never recorded as good, the expected size and checksum come from its manifest.
    fixture.reset_to_in_progress(&good).await;
    fixture.commit(async |tx| tx.mark_snapshot_failed(&row.id, "its vault did not answer").await).await;
    let good = recheck(&fixture, &row).await;
    assert_eq!((good.is_good(), &good.sha256, good.bytes), (true, &row.sha256, row.bytes), "{}", good.problem);
    // For an upload, the manifest also provides the cluster.
    let uploaded = fixture.upload(&contents).await;
    fixture.reset_to_in_progress(&uploaded).await;
    fixture.commit(async |tx| tx.mark_snapshot_failed(&uploaded.id, "its vault did not answer").await).await;
    let rechecked = recheck(&fixture, &uploaded).await;
    assert!(
        rechecked.is_good() && rechecked.cluster.is_some() && rechecked.cluster == uploaded.cluster,
        "{rechecked:?}"
    );
    fixture.console.stop().await;
}
