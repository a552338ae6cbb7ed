//! Snapshots while the console's own database, its disk or the cluster do not do: nobody to ask, a database that cannot be written, a disk
//! that fills up.

use crate::snapshots::{MANY, Stage, files};
use bytes::Bytes;
use futures::stream;
use quorate_core::{Actor, act, backups::snapshots::NewUpload};
use quorate_domain::{
    Problem, Scope,
    snapshots::{NewSchedule, NewVault, Origin, Retention, Snapshot, SnapshotState, VaultPlace},
};
use quorate_store::SnapshotFilter;
use quorate_testkit::{
    etcd::PATIENCE,
    until::{until, until_some},
};
use sqlx::{Connection, Executor, SqliteConnection, sqlite::SqliteConnectOptions};
use std::{
    fs,
    io::Write,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

const HOUR: i64 = 3_600_000;
const MINUTE: i64 = 60_000;

async fn hourly(stage: &Stage) {
    let given = NewSchedule {
        vault: stage.vault().await.id,
        cron: "0 * * * *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention { last: 9, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    };
    stage.console.backups.create_schedule(&stage.manage().await, given).await.expect("a schedule");
}

async fn rows(stage: &Stage) -> Vec<Snapshot> {
    stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows")
}

#[tokio::test]
async fn a_run_that_is_due_when_the_console_starts_waits_until_somebody_can_be_asked() {
    let stage = Stage::raise(1, 1).await;
    hourly(&stage).await;
    stage.console.stop().await;
    stage.clock.advance(30 * HOUR);
    let stage = stage.again().await;
    let taken = until_some(PATIENCE, "the run has ended", async || {
        rows(&stage).await.into_iter().find(|row| row.state != SnapshotState::Taking)
    })
    .await;
    assert!(taken.is_good() && matches!(taken.origin, Origin::Schedule { .. }), "{}", taken.problem);
    assert_eq!(rows(&stage).await.len(), 1);
    stage.console.stop().await;
}

#[tokio::test]
async fn a_run_that_finds_nobody_for_ten_minutes_has_failed() {
    let mut stage = Stage::raise(1, 1).await;
    hourly(&stage).await;
    stage.etcd.member_mut(0).kill();
    let view = stage.console.auth.permit::<act::ViewClusters>(&Actor::cli(), stage.cluster()).await.expect("permit");
    until(PATIENCE, "its loss is seen", async || {
        stage
            .console
            .clusters
            .cluster(&view)
            .await
            .is_ok_and(|view| view.members.iter().all(|member| !member.healthy()))
    })
    .await;
    stage.clock.advance(HOUR);
    let due = stage.clock_now();
    let failed = until_some(PATIENCE, "the run has failed", async || {
        stage.clock.advance(MINUTE / 4);
        rows(&stage).await.pop()
    })
    .await;
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("Cannot take a snapshot of orders"), "{}", failed.problem);
    assert!(failed.at.since(due) >= 10 * MINUTE.unsigned_abs(), "after {} ms", failed.at.since(due));
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_an_end_that_cannot_be_written_is_written_once_it_can_be() {
    let stage = Stage::raise(1, MANY).await;
    let row = stage.begun_to_send().await;
    let options = SqliteConnectOptions::new().filename(stage.store.path());
    let mut other = SqliteConnection::connect_with(&options).await.expect("the database");
    other.execute("BEGIN IMMEDIATE").await.expect("nobody else writes");
    let manifest = stage.vault_dir().join(format!("{}.manifest.json", row.name));
    until(PATIENCE, "all of it is in the vault", async || manifest.exists()).await;
    // Changes wait for each other in turn: when these were refused, so was the end, which came before the second one.
    for _ in 0..2 {
        let refused = stage.store.begin().await.map(drop);
        assert!(refused.is_err(), "the database is held");
    }
    other.execute("ROLLBACK").await.expect("given back");
    let ended = stage.ended(&row.id).await;
    assert!(ended.is_good(), "{}", ended.problem);
    stage.taken().await;
    stage.console.stop().await;
}

const DISK: &str = "QUORATE_TEST_SMALL_DISK";

/// Runs a test of this binary in a mount namespace of its own, with a disk of so many MiB at the folder that it is told.
fn on_a_disk_of(mebibytes: u32, test: &str) {
    let dir = tempfile::tempdir().expect("a folder");
    let namespace = if nix::unistd::geteuid().is_root() { "-m" } else { "-rm" };
    let script = format!("mount -t tmpfs -o size={mebibytes}m,mode=0700 none \"$0\" && exec \"$@\"");
    let ended = Command::new("unshare")
        .args([namespace, "sh", "-c", &script])
        .arg(dir.path())
        .arg(std::env::current_exe().expect("this test"))
        .args(["--exact", "--nocapture", test])
        .env(DISK, dir.path())
        .output()
        .expect("a child");
    let said = String::from_utf8_lossy(&ended.stdout).into_owned() + &String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success() && said.contains("1 passed") && said.contains("on the small disk"), "{said}");
}

/// The folder of a vault on the small disk; none where this is not the child.
fn small_disk() -> Option<PathBuf> {
    let disk = PathBuf::from(std::env::var_os(DISK)?);
    println!("on the small disk");
    let folder = disk.join("vault");
    fs::create_dir(&folder).expect("a folder");
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).expect("its mode");
    Some(folder)
}

async fn vault_at(stage: &Stage, folder: &Path) -> quorate_domain::snapshots::Vault {
    let place = VaultPlace::Local { directory: folder.display().to_string() };
    let new = NewVault { name: "small".into(), place, budget: None, recipient: None };
    let global = stage.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
    stage.console.backups.create_vault(&global, new, Default::default()).await.expect("a vault")
}

/// Not a test by itself: a console with a vault on a disk of 120 MiB, on which others write too.
#[tokio::test]
async fn child_whose_disk_fills_up() {
    let Some(folder) = small_disk() else { return };
    let stage = Stage::raise(1, MANY).await;
    let vault = vault_at(&stage, &folder).await;
    // A file of which nobody says how long it is, and room for half of it: what is written must not take the last of the disk.
    fs::write(folder.with_file_name("others"), vec![1; 60 << 20]).expect("others write");
    let mut own = stage.taken().await;
    let whole = fs::read(stage.vault_dir().join(&own.name)).expect("the file");
    let new = NewUpload { vault: Some(vault.id.clone()), ..NewUpload::default() };
    let pieces: Vec<_> = whole.chunks(1 << 20).map(|p| Ok::<_, std::io::Error>(Bytes::copy_from_slice(p))).collect();
    let full = stage.console.backups.upload_snapshot(&stage.manage().await, new, stream::iter(pieces)).await;
    let full = full.map_err(Problem::from).expect_err("no room");
    assert!(full.title.contains("is full") && full.title.contains("free some space"), "{full:?}");
    assert_eq!(files(&folder), Vec::<String>::new());
    // One that fitted when it was begun.
    fs::remove_file(folder.with_file_name("others")).expect("room");
    let begun = stage.console.backups.take_snapshot(&stage.taking().await, Some(&vault.id)).await.expect("begun");
    let part = folder.join(format!("{}.part", begun.name));
    until(PATIENCE, "it is being written", async || part.exists()).await;
    let mut others = fs::File::create(folder.with_file_name("others")).expect("others write");
    let mebibyte = vec![1; 1 << 20];
    while others.write_all(&mebibyte).is_ok() {}
    own = stage.ended(&begun.id).await;
    assert!(own.state == SnapshotState::Failed && own.problem.contains("is full"), "{own:?}");
    assert_eq!(files(&folder), Vec::<String>::new());
    stage.console.stop().await;
}

#[test]
fn a_disk_that_fills_up_is_told_and_nothing_is_left_on_it() {
    on_a_disk_of(120, "snapshots_on_bad_days::child_whose_disk_fills_up");
}
