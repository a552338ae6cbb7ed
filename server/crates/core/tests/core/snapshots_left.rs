//! What a console leaves that is killed around the end of a snapshot, and what it finds when it starts beside a disk that hangs.

use crate::{orders, snapshots::Stage};
use bytes::Bytes;
use futures::stream;
use nix::{fcntl::OFlag, sys::stat::Mode, unistd::mkfifo};
use quorate_core::backups::snapshots::NewUpload;
use quorate_domain::{
    Problem, ProblemKind,
    snapshots::{Snapshot, SnapshotState},
};
use quorate_testkit::{
    etcd::PATIENCE,
    until::{until, until_some},
};
use std::os::unix::fs::OpenOptionsExt;

/// The row without what is found out later.
fn known(row: Snapshot) -> Snapshot {
    Snapshot { content: None, problem: String::new(), ..row }
}

#[tokio::test]
async fn one_that_was_whole_when_the_console_was_killed_is_good_at_the_next_start() {
    let stage = Stage::raise(1, 1).await;
    let good = stage.taken().await;
    stage.not_ended(&good).await;
    let stage = stage.again().await;
    assert_eq!(known(stage.row(&good.id).await), known(good.clone()));
    assert_eq!(stage.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    assert_eq!(stage.audited(&good.name).await[0], "snapshot.take_up");
    stage.console.stop().await;
}

#[tokio::test]
async fn an_upload_that_was_whole_is_its_clusters_too() {
    let stage = Stage::raise(1, 1).await;
    let own = stage.taken().await;
    let whole = std::fs::read(stage.vault_dir().join(&own.name)).expect("the file");
    let new = NewUpload { cluster: Some(orders::record(&stage.etcd).id), ..NewUpload::default() };
    let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(whole))]);
    let good = stage.console.backups.upload_snapshot(&stage.manage().await, new, body).await.expect("taken in");
    stage.not_ended(&good).await;
    let stage = stage.again().await;
    assert_eq!(known(stage.row(&good.id).await), known(good));
    stage.console.stop().await;
}

#[tokio::test]
async fn one_whose_file_is_shorter_than_its_manifest_says_is_gone_at_the_next_start() {
    let stage = Stage::raise(1, 1).await;
    let good = stage.taken().await;
    stage.not_ended(&good).await;
    let file = std::fs::OpenOptions::new().write(true).open(stage.vault_dir().join(&good.name)).expect("the file");
    file.set_len(good.bytes.0 - 1).expect("cut");
    let stage = stage.again().await;
    let row = stage.row(&good.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("console stopped"), "{}", row.problem);
    assert_eq!(stage.files(), Vec::<String>::new());
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_hangs_keeps_no_console_from_starting_and_is_not_written_before_it_answers() {
    let stage = Stage::raise(1, 1).await;
    let (good, left) = (stage.taken().await, stage.taken().await);
    stage.not_ended(&left).await;
    stage.console.stop().await;
    // Whoever opens it waits until somebody writes: as on a disk that does not answer.
    let manifest = stage.vault_dir().join(format!("{}.manifest.json", left.name));
    std::fs::remove_file(&manifest).expect("removed");
    mkfifo(&manifest, Mode::S_IRUSR | Mode::S_IWUSR).expect("a pipe");
    let stage = stage.again().await;
    let row = stage.row(&left.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("did not respond"), "{}", row.problem);
    let refused = until_some(PATIENCE, "the cluster is seen", async || {
        stage.begin().await.err().filter(|problem| !problem.title.contains("leader"))
    })
    .await;
    assert!(refused.title.contains("Backup storage local is not responding"), "{refused:?}");
    let deleted =
        stage.console.backups.delete_snapshot(&stage.manage().await, &good.id, false).await.map_err(Problem::from);
    assert_eq!(deleted.expect_err("not looked through").kind, ProblemKind::Unavailable);
    assert_eq!(stage.row(&good.id).await.state, SnapshotState::Good);
    // It answers: what is there is no manifest, so nothing of that snapshot stays.
    until(PATIENCE, "the vault was looked through", async || {
        // Whoever waits for a writer has one, and reads the end of what it wrote.
        let _ = std::fs::OpenOptions::new().write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(&manifest);
        stage.files().len() == 2
    })
    .await;
    let taken = until_some(PATIENCE, "a snapshot begins", async || stage.begin().await.ok()).await;
    assert!(stage.ended(&taken.id).await.is_good());
    stage.console.stop().await;
}
