//! Restore drills and content verification of snapshots that are encrypted, corrupt or need a login, and interrupted
//! runs.

use crate::console_backups::IDENTITY;
use crate::orders;
use crate::snapshots::SnapshotFixture;
use bytes::Bytes;
use futures::stream;
use quorate_core::backups::snapshots::NewUpload;
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_core::{Actor, Config, Console, act};
use quorate_domain::backups::snapshots::{
    Drill, NewDrill, NewSchedule, NewVault, Retention, Schedule, Snapshot, SnapshotOrigin, SnapshotState, Vault,
};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, DrillId, Problem, ProblemKind, Scope, SnapshotId};
use quorate_testkit::etcd::{SETTLE_TIMEOUT, SecuredEtcd};
use quorate_testkit::until::{until, until_some};
use secrecy::SecretString;
use sha2::{Digest, Sha256};
use std::fs;
use std::sync::Arc;

const DAY: i64 = 24 * 3_600_000;

/// Creates a schedule with a yearly snapshot and a nightly drill.
async fn schedule_nightly_drills(fixture: &SnapshotFixture) -> Schedule {
    let spec = NewSchedule {
        vault: fixture.vault().await.id,
        cron: "0 0 1 1 *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention::default(),
        drill_cron: "0 4 * * *".into(),
        drill_host: None,
        enabled: true,
    };
    fixture.console.backups.create_schedule(&fixture.manage_permit().await, spec).await.expect("a schedule")
}

/// Waits until the snapshot's content has been verified, and returns its row.
async fn wait_for_content(fixture: &SnapshotFixture, id: &SnapshotId) -> Snapshot {
    until_some(SETTLE_TIMEOUT, "it was gone through", async || {
        let row = fixture.row(id).await;
        row.content.is_some().then_some(row)
    })
    .await
}

async fn drills(fixture: &SnapshotFixture) -> Vec<Drill> {
    fixture.console.backups.drills(&fixture.view_permit().await, None).await.expect("drills")
}

async fn wait_for_drill(fixture: &SnapshotFixture, id: &DrillId) -> Drill {
    until_some(SETTLE_TIMEOUT, "the drill has ended", async || {
        drills(fixture).await.into_iter().find(|drill| drill.id == *id && drill.ended_at.is_some())
    })
    .await
}

/// Inserts the row of a running drill without starting the drill.
async fn insert_running_drill(fixture: &SnapshotFixture, n: u8, snapshot: &Snapshot) -> Drill {
    let drill = Drill {
        id: DrillId::from_random([n; 10]),
        snapshot: snapshot.id.clone(),
        snapshot_name: snapshot.name.clone(),
        cluster: snapshot.cluster.clone(),
        at: fixture.clock_now(),
        actor: "anna".into(),
        ..quorate_domain::fixtures::drill()
    };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_drill(&drill).await.expect("inserted");
    tx.commit().await.expect("commit");
    drill
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_snapshot_is_not_drilled_until_the_vault_has_its_identity() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let identity = SecretString::from(IDENTITY);
    let recipient = Some(quorate_backup_storage::recipient_of(&identity).expect("an identity"));
    let Vault { id, name, location: place, .. } = fixture.vault().await;
    let encrypted_vault = NewVault { name, location: place, budget: None, recipient };
    let manage = fixture.manage_permit().await;
    fixture
        .console
        .backups
        .edit_vault(&manage, &id, encrypted_vault.clone(), NewVaultSecrets::default())
        .await
        .expect("edited");
    let row = fixture.take_snapshot().await;
    assert_eq!((row.encrypted, row.locked, row.problem.as_str()), (true, true, ""));
    let drill = fixture
        .console
        .backups
        .start_drill(&fixture.take_permit().await, &row.id, &NewDrill::default())
        .await
        .map(drop);
    let open = fixture.console.keys.open_snapshot(&fixture.read_permit().await, &row.id).await.map(drop);
    for rejected in [drill, open] {
        let rejected = Problem::from(rejected.expect_err("nobody can read it"));
        assert!(rejected.kind == ProblemKind::Conflict && rejected.detail.contains("age identity"), "{rejected:?}");
    }
    let schedule = schedule_nightly_drills(&fixture).await;
    assert!(schedule.drills_disabled);
    fixture.clock.advance(2 * DAY);
    // A console checks for due drills when it starts.
    let fixture = fixture.restart().await;
    until(SETTLE_TIMEOUT, "what was due was put off", async || {
        let current = fixture.store.schedule(&schedule.id).await.expect("read").expect("a schedule");
        current.next_drill_at > Some(fixture.clock_now())
    })
    .await;
    let health = fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert!(health.drills_disabled && !health.needs_attention(), "{health:?}");
    assert_eq!((drills(&fixture).await.len(), fixture.row(&row.id).await.problem), (0, String::new()));

    let secrets = NewVaultSecrets { identity: Some(identity), ..NewVaultSecrets::default() };
    fixture
        .console
        .backups
        .edit_vault(&fixture.manage_permit().await, &id, encrypted_vault, secrets)
        .await
        .expect("edited");
    let fixture = fixture.restart().await;
    wait_for_content(&fixture, &row.id).await;
    let started = fixture
        .console
        .backups
        .start_drill(&fixture.take_permit().await, &row.id, &NewDrill::default())
        .await
        .expect("begun");
    assert_eq!(wait_for_drill(&fixture, &started.id).await.problem, "");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_rejected_by_etcd_does_not_count_as_last_good() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let original = wait_for_content(&fixture, &fixture.take_snapshot().await.id).await;
    // A valid database header followed by zeros, like a copy from a disk that lost data.
    let mut bytes = fs::read(fixture.vault_dir().join(&original.name)).expect("the file");
    bytes.truncate(bytes.len() - 32);
    bytes[2 * 4096..].fill(0);
    let broken = Snapshot {
        id: SnapshotId::from_random([5; 10]),
        name: "broken.db".into(),
        state: SnapshotState::Taking,
        at: original.at.plus_millis(1),
        bytes: JsonU64(bytes.len() as u64),
        sha256: hex::encode(Sha256::digest(&bytes)),
        etcd_checksum_valid: None,
        content: None,
        ..original.clone()
    };
    fs::write(fixture.vault_dir().join(&broken.name), &bytes).expect("written");
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_snapshot(&broken).await.expect("inserted");
    tx.finish_snapshot(&broken).await.expect("good");
    tx.commit().await.expect("commit");
    let health = async || fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert_eq!(health().await.last_good, Some(broken.at), "its bytes are right");

    let started = fixture
        .console
        .backups
        .start_drill(&fixture.take_permit().await, &broken.id, &NewDrill::default())
        .await
        .expect("begun");
    let drill = wait_for_drill(&fixture, &started.id).await;
    let expected_errors = ["etcd 3.5.16 rejected the snapshot", "etcd 3.5.16 failed to start"];
    assert!(expected_errors.iter().any(|expected| drill.problem.contains(expected)), "{}", drill.problem);
    let row = until_some(SETTLE_TIMEOUT, "it is noted", async || {
        Some(fixture.row(&broken.id).await).filter(|row| row.rejected_by_etcd)
    })
    .await;
    let health = health().await;
    assert_eq!((health.last_good, &health.problem), (Some(original.at), &row.problem));
    assert!(
        health.needs_attention() && row.problem.starts_with("The snapshot cannot be restored: "),
        "{}",
        row.problem
    );
    fixture.console.stop().await;
}

/// Inserts a good, unverified upload from an etcd with authentication enabled.
async fn insert_upload_with_auth(fixture: &SnapshotFixture, secured: &SecuredEtcd, template: &Snapshot) -> Snapshot {
    let client = secured.client(&secured.root_credentials());
    let download = client.call(SETTLE_TIMEOUT, async |etcd| {
        let (mut stream, mut bytes) = (etcd.maintenance_client().snapshot().await?, Vec::new());
        while let Some(part) = stream.message().await? {
            bytes.extend_from_slice(part.blob());
        }
        Ok(bytes)
    });
    let bytes = download.await.expect("a snapshot");
    let uploaded = Snapshot {
        id: SnapshotId::from_random([6; 10]),
        cluster: None,
        name: "with-users.db".into(),
        state: SnapshotState::Taking,
        origin: SnapshotOrigin::Upload,
        bytes: JsonU64(bytes.len() as u64),
        sha256: hex::encode(Sha256::digest(&bytes)),
        content: None,
        ..template.clone()
    };
    fs::write(fixture.vault_dir().join(&uploaded.name), &bytes).expect("written");
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_snapshot(&uploaded).await.expect("inserted");
    tx.finish_snapshot(&uploaded).await.expect("good");
    tx.commit().await.expect("commit");
    uploaded
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_with_auth_is_verified_only_once_credentials_exist() {
    let (fixture, secured) = (SnapshotFixture::new(1, 0).await, SecuredEtcd::start().await);
    secured.enable_auth().await;
    let original = wait_for_content(&fixture, &fixture.take_snapshot().await.id).await;
    let id = insert_upload_with_auth(&fixture, &secured, &original).await.id;
    let fixture = fixture.restart().await;
    until(SETTLE_TIMEOUT, "it was tried", async || {
        fixture.row(&id).await.problem.contains("authentication is enabled")
    })
    .await;

    // Another attempt would overwrite this problem text. Checks run one at a time, so startup checks finish before this
    // drill does.
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.set_snapshot_content(&id, None, None, "as it was").await.expect("set");
    tx.commit().await.expect("commit");
    let fixture = fixture.restart().await;
    let drill = fixture
        .console
        .backups
        .start_drill(&fixture.take_permit().await, &original.id, &NewDrill::default())
        .await
        .expect("begun");
    assert_eq!(wait_for_drill(&fixture, &drill.id).await.problem, "");
    assert_eq!(fixture.row(&id).await.problem, "as it was", "nothing is new");

    let permit = fixture.console.auth.permit::<act::RunDangerous>(&Actor::cli(), Scope::Global).await.expect("permit");
    let access = fixture.console.clusters.store_credentials(&permit, &secured.root_credentials()).await.expect("kept");
    let cluster = ClusterId::from_random([8; 10]);
    let record = ClusterRecord {
        id: cluster.clone(),
        name: "with-users".into(),
        access: Some(access),
        ..orders::record(&fixture.etcd)
    };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_cluster(&record).await.expect("a cluster with a login");
    tx.assign_snapshot(&id, &cluster).await.expect("it is of this one");
    tx.commit().await.expect("commit");
    let fixture = fixture.restart().await;
    assert_eq!(wait_for_content(&fixture, &id).await.problem, "");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_drill_restarts_once_and_scheduled_drills_skip_uploads() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let original = wait_for_content(&fixture, &fixture.take_snapshot().await.id).await;
    fixture.clock.advance(1000);
    let bytes = fs::read(fixture.vault_dir().join(&original.name)).expect("the file");
    let upload_request = NewUpload { cluster: original.cluster.clone(), ..NewUpload::default() };
    let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(bytes))]);
    let uploaded = fixture
        .console
        .backups
        .upload_snapshot(&fixture.manage_permit().await, upload_request, body)
        .await
        .expect("taken in");
    assert!(uploaded.at > original.at);

    let interrupted = insert_running_drill(&fixture, 1, &original).await;
    let fixture = fixture.restart().await;
    let cancelled_drill = wait_for_drill(&fixture, &interrupted.id).await;
    assert!(
        cancelled_drill.cancelled && cancelled_drill.problem.contains("the drill was restarted"),
        "{cancelled_drill:?}"
    );
    let restarted = drills(&fixture).await.remove(0);
    assert!(
        restarted.id != interrupted.id && restarted.actor == "anna" && restarted.snapshot == original.id,
        "{restarted:?}"
    );
    assert_eq!(wait_for_drill(&fixture, &restarted.id).await.problem, "");
    let health = fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert!(!health.needs_attention(), "{health:?}");

    // A drill that is interrupted twice is not restarted, because it may be the cause of the crashes.
    let first = insert_running_drill(&fixture, 2, &uploaded).await;
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.mark_drill_restarted(&first.id).await.expect("marked");
    tx.finish_drill(&Drill { cancelled: true, ..first }, fixture.clock_now()).await.expect("ended");
    tx.commit().await.expect("commit");
    let second = insert_running_drill(&fixture, 3, &uploaded).await;
    let drill_count = drills(&fixture).await.len();
    let fixture = fixture.restart().await;
    assert!(wait_for_drill(&fixture, &second.id).await.problem.ends_with("run the drill again"));
    assert_eq!(drills(&fixture).await.len(), drill_count, "no other one was begun");

    schedule_nightly_drills(&fixture).await;
    fixture.clock.advance(2 * DAY);
    let fixture = fixture.restart().await;
    let scheduled = until_some(SETTLE_TIMEOUT, "what was due was begun", async || {
        drills(&fixture).await.into_iter().find(|drill| drill.actor == "console")
    })
    .await;
    assert_eq!(scheduled.snapshot, original.id, "though the file that was brought is newer");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_content_verification_is_retried() {
    let mut fixture = SnapshotFixture::new(1, 0).await;
    fixture.console.stop().await;
    let (binaries_dir, hidden_dir) = (fixture.dir.path().join("etcd"), fixture.dir.path().join("hidden"));
    fs::rename(&binaries_dir, &hidden_dir).expect("no programs");
    let mut config = Config::new(fixture.dir.path().to_owned());
    // Nothing listens on this port.
    config.etcd_download_url = "http://127.0.0.1:1".into();
    fixture.console = Console::new(fixture.store.clone(), Arc::new(fixture.clock.clone()), config);
    fixture.console.start().await.expect("up");
    let started = until_some(SETTLE_TIMEOUT, "a snapshot begins", async || fixture.start_snapshot().await.ok()).await;
    let row = until_some(SETTLE_TIMEOUT, "it was tried", async || {
        Some(fixture.row(&started.id).await).filter(|row| row.is_good() && !row.problem.is_empty())
    })
    .await;
    assert!(
        row.problem.starts_with("The snapshot's content could not be verified") && !row.rejected_by_etcd,
        "{}",
        row.problem
    );
    let health = fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert_eq!((health.last_good, health.problem.as_str()), (Some(row.at), ""), "that says nothing about it");
    fixture.console.stop().await;
    let _ = fs::remove_dir_all(&binaries_dir);
    fs::rename(&hidden_dir, &binaries_dir).expect("there they are");
    let fixture = fixture.restart().await;
    assert_eq!(wait_for_content(&fixture, &row.id).await.problem, "");
    fixture.console.stop().await;
}
