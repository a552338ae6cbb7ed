//! Snapshots under failures: no reachable member, a locked console database, and a disk that fills up.

use crate::snapshots::{LARGE_DB_MIB, SnapshotFixture, files};
use bytes::Bytes;
use futures::stream;
use quorate_core::backups::snapshots::NewUpload;
use quorate_core::{Actor, act};
use quorate_domain::backups::snapshots::{
    NewSchedule, NewVault, Retention, Snapshot, SnapshotOrigin, SnapshotState, VaultLocation,
};
use quorate_domain::{Problem, Scope};
use quorate_store::SnapshotFilter;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{Connection, Executor, SqliteConnection};
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const HOUR: i64 = 3_600_000;
const MINUTE: i64 = 60_000;

async fn schedule_hourly(fixture: &SnapshotFixture) {
    let spec = NewSchedule {
        vault: fixture.vault().await.id,
        cron: "0 * * * *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention { last: 9, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    };
    fixture.console.backups.create_schedule(&fixture.manage_permit().await, spec).await.expect("a schedule");
}

async fn rows(fixture: &SnapshotFixture) -> Vec<Snapshot> {
    fixture.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows")
}

#[tokio::test]
async fn run_due_at_startup_waits_for_a_reachable_member() {
    let fixture = SnapshotFixture::new(1, 1).await;
    schedule_hourly(&fixture).await;
    fixture.console.stop().await;
    fixture.clock.advance(30 * HOUR);
    let fixture = fixture.restart().await;
    let taken = until_some(SETTLE_TIMEOUT, "the run has ended", async || {
        rows(&fixture).await.into_iter().find(|row| row.state != SnapshotState::Taking)
    })
    .await;
    assert!(taken.is_good() && matches!(taken.origin, SnapshotOrigin::Schedule { .. }), "{}", taken.problem);
    assert_eq!(rows(&fixture).await.len(), 1);
    fixture.console.stop().await;
}

#[tokio::test]
async fn scheduled_run_fails_after_ten_minutes_without_a_member() {
    let mut fixture = SnapshotFixture::new(1, 1).await;
    schedule_hourly(&fixture).await;
    fixture.etcd.member_mut(0).kill();
    let view =
        fixture.console.auth.permit::<act::ViewClusters>(&Actor::cli(), fixture.cluster_scope()).await.expect("permit");
    until(SETTLE_TIMEOUT, "its loss is seen", async || {
        fixture
            .console
            .clusters
            .cluster(&view)
            .await
            .is_ok_and(|view| view.members.iter().all(|member| !member.is_healthy()))
    })
    .await;
    fixture.clock.advance(HOUR);
    let due = fixture.clock_now();
    let failed = until_some(SETTLE_TIMEOUT, "the run has failed", async || {
        fixture.clock.advance(MINUTE / 4);
        rows(&fixture).await.pop()
    })
    .await;
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("Cannot take a snapshot of orders"), "{}", failed.problem);
    assert!(failed.at.since(due) >= 10 * MINUTE.unsigned_abs(), "after {} ms", failed.at.since(due));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_snapshot_result_is_stored_once_the_database_is_unlocked() {
    let fixture = SnapshotFixture::new(1, LARGE_DB_MIB).await;
    let row = fixture.start_transfer().await;
    let options = SqliteConnectOptions::new().filename(fixture.store.path());
    let mut lock_holder = SqliteConnection::connect_with(&options).await.expect("the database");
    lock_holder.execute("BEGIN IMMEDIATE").await.expect("nobody else writes");
    let manifest = fixture.vault_dir().join(format!("{}.manifest.json", row.name));
    until(SETTLE_TIMEOUT, "all of it is in the vault", async || manifest.exists()).await;
    // Transactions wait in order. The snapshot's final write is queued before the second attempt, so it has failed too.
    for _ in 0..2 {
        let rejected = fixture.store.begin().await.map(drop);
        assert!(rejected.is_err(), "the database is held");
    }
    lock_holder.execute("ROLLBACK").await.expect("given back");
    let finished = fixture.wait_for_snapshot(&row.id).await;
    assert!(finished.is_good(), "{}", finished.problem);
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

const SMALL_DISK_ENV: &str = "QUORATE_TEST_SMALL_DISK";

/// Runs a test of this binary in its own mount namespace, with a tmpfs of `mebibytes` MiB whose path is passed in the
/// environment.
fn run_on_small_disk(mebibytes: u32, test: &str) {
    let dir = tempfile::tempdir().expect("a folder");
    let namespace = if nix::unistd::geteuid().is_root() { "-m" } else { "-rm" };
    let script = format!("mount -t tmpfs -o size={mebibytes}m,mode=0700 none \"$0\" && exec \"$@\"");
    let output = Command::new("unshare")
        .args([namespace, "sh", "-c", &script])
        .arg(dir.path())
        .arg(std::env::current_exe().expect("this test"))
        .args(["--exact", "--nocapture", test])
        .env(SMALL_DISK_ENV, dir.path())
        .output()
        .expect("a child");
    let output_text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && output_text.contains("1 passed") && output_text.contains("on the small disk"),
        "{output_text}"
    );
}

/// Creates a vault directory on the small disk. Returns `None` outside the child process.
fn small_disk() -> Option<PathBuf> {
    let disk = PathBuf::from(std::env::var_os(SMALL_DISK_ENV)?);
    println!("on the small disk");
    let folder = disk.join("vault");
    fs::create_dir(&folder).expect("a folder");
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).expect("its mode");
    Some(folder)
}

async fn vault_at(fixture: &SnapshotFixture, folder: &Path) -> quorate_domain::backups::snapshots::Vault {
    let place = VaultLocation::Local { directory: folder.display().to_string() };
    let new_vault = NewVault { name: "small".into(), location: place, budget: None, recipient: None };
    let global = fixture.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
    fixture.console.backups.create_vault(&global, new_vault, Default::default()).await.expect("a vault")
}

/// Runs only as a child process: a console with a vault on a 120 MiB disk that other programs also write to.
#[tokio::test]
async fn child_whose_disk_fills_up() {
    let Some(folder) = small_disk() else { return };
    let fixture = SnapshotFixture::new(1, LARGE_DB_MIB).await;
    let vault = vault_at(&fixture, &folder).await;
    // An upload of unknown length that does not fit must fail before it uses the last free space.
    fs::write(folder.with_file_name("others"), vec![1; 60 << 20]).expect("others write");
    let mut snapshot = fixture.take_snapshot().await;
    let contents = fs::read(fixture.vault_dir().join(&snapshot.name)).expect("the file");
    let upload_request = NewUpload { vault: Some(vault.id.clone()), ..NewUpload::default() };
    let chunks: Vec<_> = contents.chunks(1 << 20).map(|p| Ok::<_, std::io::Error>(Bytes::copy_from_slice(p))).collect();
    let full = fixture
        .console
        .backups
        .upload_snapshot(&fixture.manage_permit().await, upload_request, stream::iter(chunks))
        .await;
    let full = full.map_err(Problem::from).expect_err("no room");
    assert!(full.title.contains("is full") && full.title.contains("free some space"), "{full:?}");
    assert_eq!(files(&folder), Vec::<String>::new());
    // A snapshot that fitted when it started.
    fs::remove_file(folder.with_file_name("others")).expect("room");
    let started =
        fixture.console.backups.take_snapshot(&fixture.take_permit().await, Some(&vault.id)).await.expect("begun");
    let part = folder.join(format!("{}.part", started.name));
    until(SETTLE_TIMEOUT, "it is being written", async || part.exists()).await;
    let mut filler = fs::File::create(folder.with_file_name("others")).expect("others write");
    let mebibyte = vec![1; 1 << 20];
    while filler.write_all(&mebibyte).is_ok() {}
    snapshot = fixture.wait_for_snapshot(&started.id).await;
    assert!(snapshot.state == SnapshotState::Failed && snapshot.problem.contains("is full"), "{snapshot:?}");
    assert_eq!(files(&folder), Vec::<String>::new());
    fixture.console.stop().await;
}

#[test]
fn full_disk_is_reported_and_leaves_no_snapshot_files() {
    run_on_small_disk(120, "snapshot_failures::child_whose_disk_fills_up");
}
