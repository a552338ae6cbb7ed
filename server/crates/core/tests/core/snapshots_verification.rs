//! Snapshots in a temporarily unavailable vault, and re-verification of failed snapshots.

use crate::orders;
use crate::snapshots::{SnapshotFixture, files};
use bytes::Bytes;
use futures::stream;
use quorate_core::backups::snapshots::NewUpload;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::{Problem, ProblemKind};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until_some;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Simulates an unmounted disk by replacing the vault with an empty directory. Returns the new location of the vault's
/// files.
fn unmount(fixture: &SnapshotFixture) -> PathBuf {
    let disk = fixture.dir.path().join("disk");
    fs::rename(fixture.vault_dir(), &disk).expect("unmounted");
    fs::DirBuilder::new().mode(0o700).create(fixture.vault_dir()).expect("a mount point");
    disk
}

fn remount(fixture: &SnapshotFixture, disk: &Path) {
    fs::remove_dir(fixture.vault_dir()).expect("an empty mount point");
    fs::rename(disk, fixture.vault_dir()).expect("mounted");
}

async fn try_download(fixture: &SnapshotFixture, row: &Snapshot) -> Result<(), Problem> {
    fixture
        .console
        .backups
        .download_snapshot(&fixture.read_permit().await, &row.id)
        .await
        .map(drop)
        .map_err(Problem::from)
}

async fn delete(fixture: &SnapshotFixture, row: &Snapshot, forget: bool) -> Result<(), Problem> {
    fixture
        .console
        .backups
        .delete_snapshot(&fixture.manage_permit().await, &row.id, forget)
        .await
        .map_err(Problem::from)
}

/// Verifies the snapshot again and returns the updated row.
async fn recheck(fixture: &SnapshotFixture, row: &Snapshot) -> Snapshot {
    let started = fixture.console.backups.check_snapshot(&fixture.manage_permit().await, &row.id).await.expect("begun");
    until_some(SETTLE_TIMEOUT, "it was checked", async || {
        let current = fixture.row(&row.id).await;
        (current.problem != started.problem || current.is_good()).then_some(current)
    })
    .await
}

#[tokio::test]
async fn unmounted_disk_does_not_mark_snapshots_as_failed() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let first = fixture.wait_until_verified(fixture.take_snapshot().await).await;
    let second = fixture.wait_until_verified(fixture.take_snapshot().await).await;
    let disk = unmount(&fixture);
    let rejected = try_download(&fixture, &first).await.expect_err("not there");
    assert!(rejected.title.contains("Check that the disk is mounted."), "{rejected:?}");
    assert!(fixture.vault().await.problem.contains("Check that the disk is mounted."));
    assert_eq!(
        delete(&fixture, &first, false).await.expect_err("nothing would be deleted").kind,
        ProblemKind::Conflict
    );
    assert!(fixture.row(&first.id).await.is_good() && fixture.row(&second.id).await.is_good());
    let started = fixture.start_snapshot().await.expect("begun");
    let failed = fixture.wait_for_snapshot(&started.id).await;
    assert!(failed.problem.contains("Check that the disk is mounted."), "{}", failed.problem);
    assert_eq!(files(&fixture.vault_dir()), Vec::<String>::new(), "nothing is written below a mount point");
    // A snapshot whose file is lost can still be forgotten, which deletes only its row.
    delete(&fixture, &second, true).await.expect("forgotten");
    remount(&fixture, &disk);
    try_download(&fixture, &first).await.expect("it is there again");
    assert!(fixture.files().contains(&second.name), "what is forgotten stays where it is");
    delete(&fixture, &first, false).await.expect("deleted");
    assert!(!fixture.files().contains(&first.name));
    fixture.console.stop().await;
}

#[tokio::test]
async fn testing_an_empty_vault_does_not_adopt_its_bare_mount_point() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let vault = fixture.vault().await;
    let test_vault = async || {
        fixture.console.backups.test_vault(&fixture.manage_permit().await, &vault.id).await.expect("tried").problem
    };
    assert_eq!(test_vault().await, "");
    let disk = unmount(&fixture);
    let problem = test_vault().await;
    assert!(
        problem.contains("Check that the disk is mounted.") && problem.contains("save the storage settings"),
        "{problem}"
    );
    remount(&fixture, &disk);
    assert_eq!(test_vault().await, "");
    // Saving the vault's settings confirms that the directory is empty on purpose.
    unmount(&fixture);
    fixture.set_budget(1 << 30).await;
    assert_eq!(test_vault().await, "");
    fixture.console.stop().await;
}

#[tokio::test]
async fn vault_without_a_marker_is_recognized_by_its_files_and_marked() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let (intact, row) = (fixture.take_snapshot().await, fixture.take_snapshot().await);
    let marker = fixture.vault_dir().join(format!(".quorate-vault-{}", row.vault));
    fs::remove_file(&marker).expect("it was marked when it was made");
    fs::remove_file(fixture.vault_dir().join(&row.name)).expect("removed");
    try_download(&fixture, &row).await.expect_err("gone");
    assert_eq!(fixture.row(&row.id).await.state, SnapshotState::Failed, "its manifest is there, so the place is right");
    fixture.take_snapshot().await;
    assert!(marker.exists() && fixture.row(&intact.id).await.is_good(), "found by the other one, and marked again");
    fixture.console.stop().await;
}

#[tokio::test]
async fn recheck_recovers_an_intact_snapshot_and_explains_a_corrupt_one() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let row = fixture.wait_until_verified(fixture.take_snapshot().await).await;
    let path = fixture.vault_dir().join(&row.name);
    let contents = fs::read(&path).expect("the file");
    fs::write(&path, &contents[..contents.len() - 1]).expect("cut");
    try_download(&fixture, &row).await.expect_err("shorter");
    let mut flipped = contents.clone();
    flipped[contents.len() / 2] ^= 1;
    fs::write(&path, &flipped).expect("a flipped bit");
    let still_failed = recheck(&fixture, &row).await;
    assert!(
        still_failed.state == SnapshotState::Failed
            && still_failed.problem.contains("the file changed after it was stored"),
        "{}",
        still_failed.problem
    );
    fs::write(&path, &contents).expect("brought back");
    let good = recheck(&fixture, &row).await;
    assert_eq!((good.state, good.problem.as_str(), &good.sha256), (SnapshotState::Good, "", &row.sha256));
    try_download(&fixture, &row).await.expect("good again");
    assert_eq!(fixture.audited_actions(&row.name).await.iter().filter(|action| *action == "snapshot.check").count(), 2);
    let rechecked =
        fixture.console.backups.check_snapshot(&fixture.manage_permit().await, &row.id).await.map_err(Problem::from);
    assert!(rechecked.is_err_and(|problem| problem.title.contains("has not failed")));
    // For a snapshot that was never recorded as good, the expected size and checksum come from its manifest.
    fixture.reset_to_in_progress(&good).await;
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.fail_snapshot(&row.id, "its vault did not answer").await.expect("failed");
    tx.commit().await.expect("commit");
    let good = recheck(&fixture, &row).await;
    assert_eq!((good.is_good(), &good.sha256, good.bytes), (true, &row.sha256, row.bytes), "{}", good.problem);
    // For an upload, the manifest also provides the cluster.
    let upload = NewUpload { cluster: Some(orders::record(&fixture.etcd).id), ..NewUpload::default() };
    let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(contents))]);
    let uploaded =
        fixture.console.backups.upload_snapshot(&fixture.manage_permit().await, upload, body).await.expect("taken in");
    fixture.reset_to_in_progress(&uploaded).await;
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.fail_snapshot(&uploaded.id, "its vault did not answer").await.expect("failed");
    tx.commit().await.expect("commit");
    let rechecked = recheck(&fixture, &uploaded).await;
    assert!(
        rechecked.is_good() && rechecked.cluster.is_some() && rechecked.cluster == uploaded.cluster,
        "{rechecked:?}"
    );
    fixture.console.stop().await;
}
