//! Snapshots under failures: no reachable member, a locked console database, and a disk that fills up.

use crate::support::snapshots::{LARGE_DB_MIB, files, hourly, local_vault};
use crate::support::{Fixture, HOUR, MINUTE};
use quorate_core::act;
use quorate_core::backups::snapshots::NewUpload;
use quorate_domain::backups::snapshots::{SnapshotOrigin, SnapshotState};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{Connection, Executor, SqliteConnection};
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

#[tokio::test]
async fn scheduled_snapshot_due_at_startup_waits_for_a_reachable_member() {
    let fixture = Fixture::with_data(1, 1).await;
    fixture.create_schedule(hourly(fixture.vault().await.id, 9)).await.unwrap();
    fixture.console.stop().await;
    fixture.clock.advance(30 * HOUR);
    let fixture = fixture.restart().await;
    let taken = until_some(SETTLE_TIMEOUT, "the run has ended", async || {
        fixture.rows().await.into_iter().find(|row| row.state != SnapshotState::Taking)
    })
    .await;
    assert!(taken.is_good() && matches!(taken.origin, SnapshotOrigin::Schedule { .. }), "{}", taken.problem);
    assert_eq!(fixture.rows().await.len(), 1);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_scheduled_snapshot_fails_after_ten_minutes_without_a_healthy_member() {
    let mut fixture = Fixture::with_data(1, 1).await;
    fixture.create_schedule(hourly(fixture.vault().await.id, 9)).await.unwrap();
    fixture.etcd.member_mut(0).kill();
    let view = fixture.permit::<act::ViewClusters>().await;
    until(SETTLE_TIMEOUT, "the member is unhealthy", async || {
        let view = fixture.console.clusters.cluster(&view).await;
        view.is_ok_and(|view| view.members.iter().all(|member| !member.is_healthy()))
    })
    .await;
    fixture.clock.advance(HOUR);
    let due = fixture.console.now();
    let failed = until_some(SETTLE_TIMEOUT, "the run has failed", async || {
        fixture.clock.advance(MINUTE / 4);
        fixture.rows().await.pop()
    })
    .await;
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("Cannot take a snapshot of orders"), "{}", failed.problem);
    assert!(failed.at.since(due) >= 10 * MINUTE.unsigned_abs(), "after {} ms", failed.at.since(due));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_snapshot_result_is_stored_once_the_database_is_unlocked() {
    let fixture = Fixture::with_data(1, LARGE_DB_MIB).await;
    let row = fixture.start_snapshot_transfer().await;
    let options = SqliteConnectOptions::new().filename(fixture.store.path());
    let mut lock_holder = SqliteConnection::connect_with(&options).await.unwrap();
    lock_holder.execute("BEGIN IMMEDIATE").await.unwrap();
    let manifest = fixture.vault_dir().join(format!("{}.manifest.json", row.name));
    until(SETTLE_TIMEOUT, "the manifest is written", async || manifest.exists()).await;
    // Transactions wait for the lock in order. The snapshot's final write is queued before this loop's second
    // transaction, so that write has also failed by the end of the loop.
    for _ in 0..2 {
        let rejected = fixture.store.begin().await.map(drop);
        assert!(rejected.is_err(), "the database is locked");
    }
    lock_holder.execute("ROLLBACK").await.unwrap();
    let finished = fixture.wait_for_snapshot(&row.id).await;
    assert!(finished.is_good(), "{}", finished.problem);
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

const SMALL_DISK_ENV: &str = "QUORATE_TEST_SMALL_DISK";

/// Runs a test of this binary in its own mount namespace, with a tmpfs of `mebibytes` MiB whose path is passed in the
/// environment.
fn run_on_small_disk(mebibytes: u32, test: &str) {
    let dir = tempfile::tempdir().unwrap();
    let namespace = if nix::unistd::geteuid().is_root() { "-m" } else { "-rm" };
    let script = format!("mount -t tmpfs -o size={mebibytes}m,mode=0700 none \"$0\" && exec \"$@\"");
    let output = Command::new("unshare")
        .args([namespace, "sh", "-c", &script])
        .arg(dir.path())
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "--nocapture", test])
        .env(SMALL_DISK_ENV, dir.path())
        .output()
        .unwrap();
    let output_text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && output_text.contains("1 passed") && output_text.contains("on the small disk"),
        "{output_text}"
    );
}

/// Creates a directory for backup storage on the small disk. Returns `None` outside the child process.
fn small_disk_dir() -> Option<PathBuf> {
    let disk = PathBuf::from(std::env::var_os(SMALL_DISK_ENV)?);
    println!("on the small disk");
    let folder = disk.join("vault");
    fs::create_dir(&folder).unwrap();
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).unwrap();
    Some(folder)
}

/// A console with backup storage on a 152 MiB disk that other programs also write to.
#[test]
fn full_disk_is_reported_and_leaves_no_snapshot_files() {
    let Some(folder) = small_disk_dir() else {
        return run_on_small_disk(152, "snapshot_failures::full_disk_is_reported_and_leaves_no_snapshot_files");
    };
    // By default, 61 tasks run between two polls of the test, which can be enough for the whole transfer.
    let runtime = tokio::runtime::Builder::new_current_thread().event_interval(1).enable_all().build().unwrap();
    runtime.block_on(snapshot_and_upload_fail_on_a_full_disk(folder));
}

async fn snapshot_and_upload_fail_on_a_full_disk(folder: PathBuf) {
    let fixture = Fixture::with_data(1, LARGE_DB_MIB).await;
    let (manage, small) = (fixture.global_permit().await, local_vault("small", &folder));
    let vault = fixture.console.backups.create_vault(&manage, small, Default::default()).await.unwrap();
    // An upload of unknown length that does not fit must fail before it uses the last free space.
    fs::write(folder.with_file_name("others"), vec![1; 60 << 20]).unwrap();
    let mut snapshot = fixture.take_snapshot().await;
    let contents = fixture.contents(&snapshot);
    let upload_request = NewUpload { vault: Some(vault.id.clone()), ..NewUpload::default() };
    let full = fixture.upload_in_chunks(upload_request, &contents, 1 << 20).await.unwrap_err();
    assert!(full.title.contains("is full") && full.title.contains("free some space"), "{full:?}");
    assert_eq!(files(&folder), Vec::<String>::new());
    // A snapshot must also fail cleanly if the disk fills up after it has started.
    fs::remove_file(folder.with_file_name("others")).unwrap();
    let started = fixture.console.backups.take_snapshot(&fixture.permit().await, Some(&vault.id), "").await.unwrap();
    let part = folder.join(format!("{}.part", started.name));
    let transfer_starts = async {
        while !part.exists() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = transfer_starts => {}
        ended = fixture.wait_for_snapshot(&started.id) => panic!("the snapshot ended too early: {ended:?}"),
    }
    let mut filler = fs::File::create(folder.with_file_name("others")).unwrap();
    let mebibyte = vec![1; 1 << 20];
    while filler.write_all(&mebibyte).is_ok() {}
    snapshot = fixture.wait_for_snapshot(&started.id).await;
    assert!(snapshot.state == SnapshotState::Failed && snapshot.problem.contains("is full"), "{snapshot:?}");
    assert_eq!(files(&folder), Vec::<String>::new());
    fixture.console.stop().await;
}
