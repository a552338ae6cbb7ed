//! Snapshots whose vault is not there for a while, and failed ones that are looked at again.

use crate::{
    orders,
    snapshots::{Stage, files},
};
use bytes::Bytes;
use futures::stream;
use quorate_core::backups::snapshots::NewUpload;
use quorate_domain::{
    Problem, ProblemKind,
    snapshots::{Snapshot, SnapshotState},
};
use quorate_testkit::{etcd::PATIENCE, until::until_some};
use std::{
    fs,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// Takes the disk of the vault away and leaves an empty folder where it was; where it is now.
fn unmounted(stage: &Stage) -> PathBuf {
    let elsewhere = stage.dir.path().join("disk");
    fs::rename(stage.vault_dir(), &elsewhere).expect("unmounted");
    fs::DirBuilder::new().mode(0o700).create(stage.vault_dir()).expect("a mount point");
    elsewhere
}

fn mounted(stage: &Stage, disk: &Path) {
    fs::remove_dir(stage.vault_dir()).expect("an empty mount point");
    fs::rename(disk, stage.vault_dir()).expect("mounted");
}

async fn downloads(stage: &Stage, row: &Snapshot) -> Result<(), Problem> {
    stage.console.backups.download_snapshot(&stage.read().await, &row.id).await.map(drop).map_err(Problem::from)
}

async fn deleted(stage: &Stage, row: &Snapshot, forget: bool) -> Result<(), Problem> {
    stage.console.backups.delete_snapshot(&stage.manage().await, &row.id, forget).await.map_err(Problem::from)
}

/// The row once it was checked again.
async fn checked(stage: &Stage, row: &Snapshot) -> Snapshot {
    let begun = stage.console.backups.check_snapshot(&stage.manage().await, &row.id).await.expect("begun");
    until_some(PATIENCE, "it was checked", async || {
        let now = stage.row(&row.id).await;
        (now.problem != begun.problem || now.is_good()).then_some(now)
    })
    .await
}

#[tokio::test]
async fn a_disk_that_is_not_mounted_costs_no_snapshot_its_good_name() {
    let stage = Stage::raise(1, 1).await;
    let one = stage.verified(stage.taken().await).await;
    let other = stage.verified(stage.taken().await).await;
    let disk = unmounted(&stage);
    let refused = downloads(&stage, &one).await.expect_err("not there");
    assert!(refused.title.contains("Check that the disk is mounted."), "{refused:?}");
    assert!(stage.vault().await.problem.contains("Check that the disk is mounted."));
    assert_eq!(deleted(&stage, &one, false).await.expect_err("nothing would be deleted").kind, ProblemKind::Conflict);
    assert!(stage.row(&one.id).await.is_good() && stage.row(&other.id).await.is_good());
    let begun = stage.begin().await.expect("begun");
    let failed = stage.ended(&begun.id).await;
    assert!(failed.problem.contains("Check that the disk is mounted."), "{}", failed.problem);
    assert_eq!(files(&stage.vault_dir()), Vec::<String>::new(), "nothing is written below a mount point");
    // What is gone for good can be forgotten, and only that.
    deleted(&stage, &other, true).await.expect("forgotten");
    mounted(&stage, &disk);
    downloads(&stage, &one).await.expect("it is there again");
    assert!(stage.files().contains(&other.name), "what is forgotten stays where it is");
    deleted(&stage, &one, false).await.expect("deleted");
    assert!(!stage.files().contains(&one.name));
    stage.console.stop().await;
}

#[tokio::test]
async fn who_tries_a_vault_without_snapshots_does_not_make_its_mount_point_the_vault() {
    let stage = Stage::raise(1, 0).await;
    let vault = stage.vault().await;
    let tried =
        async || stage.console.backups.try_vault(&stage.manage().await, &vault.id).await.expect("tried").problem;
    assert_eq!(tried().await, "");
    let disk = unmounted(&stage);
    let problem = tried().await;
    assert!(
        problem.contains("Check that the disk is mounted.") && problem.contains("save the storage settings"),
        "{problem}"
    );
    mounted(&stage, &disk);
    assert_eq!(tried().await, "");
    // Emptied on purpose: whoever saves the vault says so.
    unmounted(&stage);
    stage.set_budget(1 << 30).await;
    assert_eq!(tried().await, "");
    stage.console.stop().await;
}

#[tokio::test]
async fn a_vault_without_a_mark_is_known_by_what_is_in_it_and_marked() {
    let stage = Stage::raise(1, 1).await;
    let (kept, row) = (stage.taken().await, stage.taken().await);
    let mark = stage.vault_dir().join(format!(".quorate-vault-{}", row.vault));
    fs::remove_file(&mark).expect("it was marked when it was made");
    fs::remove_file(stage.vault_dir().join(&row.name)).expect("removed");
    downloads(&stage, &row).await.expect_err("gone");
    assert_eq!(stage.row(&row.id).await.state, SnapshotState::Failed, "its manifest is there, so the place is right");
    stage.taken().await;
    assert!(mark.exists() && stage.row(&kept.id).await.is_good(), "found by the other one, and marked again");
    stage.console.stop().await;
}

#[tokio::test]
async fn a_failed_one_that_is_whole_after_all_is_good_again_and_one_that_is_not_says_why() {
    let stage = Stage::raise(1, 1).await;
    let row = stage.verified(stage.taken().await).await;
    let path = stage.vault_dir().join(&row.name);
    let whole = fs::read(&path).expect("the file");
    fs::write(&path, &whole[..whole.len() - 1]).expect("cut");
    downloads(&stage, &row).await.expect_err("shorter");
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    fs::write(&path, &flipped).expect("a flipped bit");
    let still = checked(&stage, &row).await;
    assert!(
        still.state == SnapshotState::Failed && still.problem.contains("the file changed after it was stored"),
        "{}",
        still.problem
    );
    fs::write(&path, &whole).expect("brought back");
    let good = checked(&stage, &row).await;
    assert_eq!((good.state, good.problem.as_str(), &good.sha256), (SnapshotState::Good, "", &row.sha256));
    downloads(&stage, &row).await.expect("good again");
    assert_eq!(stage.audited(&row.name).await.iter().filter(|action| *action == "snapshot.check").count(), 2);
    let again = stage.console.backups.check_snapshot(&stage.manage().await, &row.id).await.map_err(Problem::from);
    assert!(again.is_err_and(|problem| problem.title.contains("has not failed")));
    // Of one that never was good, only its manifest knows what it was to be.
    stage.not_ended(&good).await;
    let mut tx = stage.store.begin().await.expect("a change");
    tx.fail_snapshot(&row.id, "its vault did not answer").await.expect("failed");
    tx.commit().await.expect("commit");
    let good = checked(&stage, &row).await;
    assert_eq!((good.is_good(), &good.sha256, good.bytes), (true, &row.sha256, row.bytes), "{}", good.problem);
    // And of an upload, for which cluster it came.
    let new = NewUpload { cluster: Some(orders::record(&stage.etcd).id), ..NewUpload::default() };
    let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(whole))]);
    let brought = stage.console.backups.upload_snapshot(&stage.manage().await, new, body).await.expect("taken in");
    stage.not_ended(&brought).await;
    let mut tx = stage.store.begin().await.expect("a change");
    tx.fail_snapshot(&brought.id, "its vault did not answer").await.expect("failed");
    tx.commit().await.expect("commit");
    let again = checked(&stage, &brought).await;
    assert!(again.is_good() && again.cluster.is_some() && again.cluster == brought.cluster, "{again:?}");
    stage.console.stop().await;
}
