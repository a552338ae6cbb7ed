//! Startup recovery of snapshots that were interrupted by a console crash, and startup with an unresponsive disk.

use crate::orders;
use crate::snapshots::SnapshotFixture;
use bytes::Bytes;
use futures::stream;
use nix::fcntl::OFlag;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use quorate_core::backups::snapshots::NewUpload;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::{Problem, ProblemKind};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use std::os::unix::fs::OpenOptionsExt;

/// Clears the fields that content verification fills in later.
fn without_verification(row: Snapshot) -> Snapshot {
    Snapshot { content: None, problem: String::new(), ..row }
}

#[tokio::test]
async fn complete_snapshot_is_recovered_after_a_console_crash() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let good = fixture.take_snapshot().await;
    fixture.reset_to_in_progress(&good).await;
    let fixture = fixture.restart().await;
    assert_eq!(without_verification(fixture.row(&good.id).await), without_verification(good.clone()));
    assert_eq!(fixture.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    assert_eq!(fixture.audited_actions(&good.name).await[0], "snapshot.take_up");
    fixture.console.stop().await;
}

#[tokio::test]
async fn recovered_upload_keeps_its_cluster() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let original = fixture.take_snapshot().await;
    let contents = std::fs::read(fixture.vault_dir().join(&original.name)).expect("the file");
    let upload_request = NewUpload { cluster: Some(orders::record(&fixture.etcd).id), ..NewUpload::default() };
    let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(contents))]);
    let good = fixture
        .console
        .backups
        .upload_snapshot(&fixture.manage_permit().await, upload_request, body)
        .await
        .expect("taken in");
    fixture.reset_to_in_progress(&good).await;
    let fixture = fixture.restart().await;
    assert_eq!(without_verification(fixture.row(&good.id).await), without_verification(good));
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_shorter_than_its_manifest_is_removed_at_startup() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let good = fixture.take_snapshot().await;
    fixture.reset_to_in_progress(&good).await;
    let file = std::fs::OpenOptions::new().write(true).open(fixture.vault_dir().join(&good.name)).expect("the file");
    file.set_len(good.bytes.0 - 1).expect("cut");
    let fixture = fixture.restart().await;
    let row = fixture.row(&good.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("console stopped"), "{}", row.problem);
    assert_eq!(fixture.files(), Vec::<String>::new());
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_disk_does_not_block_startup_and_is_not_written_to() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let (good, interrupted) = (fixture.take_snapshot().await, fixture.take_snapshot().await);
    fixture.reset_to_in_progress(&interrupted).await;
    fixture.console.stop().await;
    // Opening a FIFO blocks until there is a writer, which simulates an unresponsive disk.
    let manifest = fixture.vault_dir().join(format!("{}.manifest.json", interrupted.name));
    std::fs::remove_file(&manifest).expect("removed");
    mkfifo(&manifest, Mode::S_IRUSR | Mode::S_IWUSR).expect("a pipe");
    let fixture = fixture.restart().await;
    let row = fixture.row(&interrupted.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("did not respond"), "{}", row.problem);
    let rejected = until_some(SETTLE_TIMEOUT, "the cluster is seen", async || {
        fixture.start_snapshot().await.err().filter(|problem| !problem.title.contains("leader"))
    })
    .await;
    assert!(rejected.title.contains("Backup storage local is not responding"), "{rejected:?}");
    let deleted = fixture
        .console
        .backups
        .delete_snapshot(&fixture.manage_permit().await, &good.id, false)
        .await
        .map_err(Problem::from);
    assert_eq!(deleted.expect_err("not looked through").kind, ProblemKind::Unavailable);
    assert_eq!(fixture.row(&good.id).await.state, SnapshotState::Good);
    // The disk responds again. The FIFO is not a valid manifest, so the snapshot's files are removed.
    until(SETTLE_TIMEOUT, "the vault was looked through", async || {
        // Opening and closing the write end unblocks the reader, which then reads EOF.
        let _ = std::fs::OpenOptions::new().write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(&manifest);
        fixture.files().len() == 2
    })
    .await;
    let taken = until_some(SETTLE_TIMEOUT, "a snapshot begins", async || fixture.start_snapshot().await.ok()).await;
    assert!(fixture.wait_for_snapshot(&taken.id).await.is_good());
    fixture.console.stop().await;
}
