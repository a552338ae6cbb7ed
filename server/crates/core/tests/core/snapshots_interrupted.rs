//! Startup recovery of snapshots that were interrupted by a console crash, and startup with an unresponsive disk.

use crate::support::Fixture;
use crate::support::snapshots::truncate;
use nix::fcntl::OFlag;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use quorate_domain::ProblemKind;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use std::os::unix::fs::OpenOptionsExt;

/// Clears the fields that content verification fills in later.
fn without_verification_fields(row: Snapshot) -> Snapshot {
    Snapshot { content: None, problem: String::new(), ..row }
}

#[tokio::test]
async fn complete_snapshot_is_recovered_after_a_console_crash() {
    let fixture = Fixture::with_data(1, 1).await;
    let good = fixture.take_snapshot().await;
    fixture.reset_to_in_progress(&good).await;
    let fixture = fixture.restart().await;
    assert_eq!(without_verification_fields(fixture.row(&good.id).await), without_verification_fields(good.clone()));
    assert_eq!(fixture.files(), [good.name.clone(), format!("{}.manifest.json", good.name)]);
    assert_eq!(fixture.audited_actions(&good.name).await[0], "snapshot.take_up");
    fixture.console.stop().await;
}

#[tokio::test]
async fn uploaded_snapshot_recovered_after_a_console_restart_keeps_its_metadata() {
    let fixture = Fixture::with_data(1, 1).await;
    let original = fixture.take_snapshot().await;
    let good = fixture.upload(&fixture.contents(&original)).await;
    fixture.reset_to_in_progress(&good).await;
    let fixture = fixture.restart().await;
    assert_eq!(without_verification_fields(fixture.row(&good.id).await), without_verification_fields(good));
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_shorter_than_its_manifest_is_removed_at_startup() {
    let fixture = Fixture::with_data(1, 1).await;
    let good = fixture.take_snapshot().await;
    fixture.reset_to_in_progress(&good).await;
    truncate(&fixture.vault_dir().join(&good.name), good.bytes.0 - 1);
    let fixture = fixture.restart().await;
    let row = fixture.row(&good.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("console stopped"), "{}", row.problem);
    assert_eq!(fixture.files(), Vec::<String>::new());
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_disk_does_not_block_startup_and_is_not_written_to() {
    let fixture = Fixture::with_data(1, 1).await;
    let (good, interrupted) = (fixture.take_snapshot().await, fixture.take_snapshot().await);
    fixture.reset_to_in_progress(&interrupted).await;
    fixture.console.stop().await;
    // Opening a FIFO blocks until there is a writer, which simulates an unresponsive disk.
    let manifest = fixture.vault_dir().join(format!("{}.manifest.json", interrupted.name));
    std::fs::remove_file(&manifest).unwrap();
    mkfifo(&manifest, Mode::S_IRUSR | Mode::S_IWUSR).unwrap();
    let fixture = fixture.restart().await;
    let row = fixture.row(&interrupted.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("did not respond"), "{}", row.problem);
    let rejected = until_some(SETTLE_TIMEOUT, "the console has polled the cluster", async || {
        fixture.start_snapshot().await.err().filter(|problem| !problem.title.contains("leader"))
    })
    .await;
    assert!(rejected.title.contains("Backup storage local is not responding"), "{rejected:?}");
    let delete_result = fixture.delete_snapshot(&good.id, false).await;
    assert_eq!(delete_result.unwrap_err().kind, ProblemKind::Unavailable);
    assert_eq!(fixture.row(&good.id).await.state, SnapshotState::Good);
    // The disk responds again. The FIFO is not a valid manifest, so the snapshot's files are removed.
    until(SETTLE_TIMEOUT, "the vault cleanup has finished", async || {
        // Opening and closing the write end unblocks the reader, which then reads EOF.
        let _ = std::fs::OpenOptions::new().write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(&manifest);
        fixture.files().len() == 2
    })
    .await;
    let taken = until_some(SETTLE_TIMEOUT, "a snapshot starts", async || fixture.start_snapshot().await.ok()).await;
    assert!(fixture.wait_for_snapshot(&taken.id).await.is_good());
    fixture.console.stop().await;
}
