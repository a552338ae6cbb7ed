//! Restore drills and content verification of snapshots that are encrypted, corrupt or need a login, and interrupted
//! runs.

use crate::support::snapshots::{IDENTITY, download_database, nightly_drill_schedule};
use crate::support::{DAY, Fixture};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::backups::snapshots::{
    Drill, NewDrill, NewSchedule, NewVault, Schedule, Snapshot, SnapshotOrigin, SnapshotState, Vault,
};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{DrillId, Problem, ProblemKind, SnapshotId};
use quorate_testkit::etcd::{SETTLE_TIMEOUT, SecuredEtcd};
use quorate_testkit::until::{until, until_some};
use secrecy::SecretString;
use sha2::{Digest, Sha256};
use std::fs;

/// Creates a schedule with a yearly snapshot and a nightly drill.
async fn schedule_nightly_drills(fixture: &Fixture) -> Schedule {
    let yearly = NewSchedule { cron: "0 0 1 1 *".into(), ..nightly_drill_schedule(fixture.vault().await.id) };
    fixture.create_schedule(yearly).await.unwrap()
}

/// Inserts the row of a running drill without starting the drill.
async fn insert_running_drill(fixture: &Fixture, id_seed: u8, snapshot: &Snapshot) -> Drill {
    let drill = Drill {
        id: DrillId::from_random([id_seed; 10]),
        snapshot: snapshot.id.clone(),
        snapshot_name: snapshot.name.clone(),
        cluster: snapshot.cluster.clone(),
        at: fixture.console.now(),
        actor: "anna".into(),
        ..quorate_domain::fixtures::drill()
    };
    fixture.commit(async |tx| tx.insert_drill(&drill).await).await;
    drill
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_of_an_encrypted_snapshot_requires_the_age_identity() {
    let fixture = Fixture::with_data(1, 0).await;
    let identity = SecretString::from(IDENTITY);
    let recipient = Some(quorate_backup_storage::recipients_of(&identity).unwrap().remove(0));
    let Vault { id, name, location, .. } = fixture.vault().await;
    let encrypted_vault = NewVault { name, location, budget: None, recipient, encryption: None };
    fixture.edit_vault(&id, encrypted_vault.clone(), NewVaultSecrets::default()).await.unwrap();
    let row = fixture.take_snapshot().await;
    assert_eq!((row.encrypted, row.locked, row.problem.as_str()), (true, true, ""));
    let drill = fixture.start_drill(&row.id, &NewDrill::default()).await.map(drop);
    let read_permit = fixture.global_permit().await;
    let open_result = fixture.console.keys.open_snapshot(&read_permit, &row.id).await.map(drop).map_err(Problem::from);
    for rejected in [drill, open_result] {
        let rejected = rejected.unwrap_err();
        assert!(rejected.kind == ProblemKind::Conflict && rejected.detail.contains("age identity"), "{rejected:?}");
    }
    let schedule = schedule_nightly_drills(&fixture).await;
    assert!(schedule.drills_disabled);
    fixture.clock.advance(2 * DAY);
    // A console checks for due drills when it starts.
    let fixture = fixture.restart().await;
    until(SETTLE_TIMEOUT, "the due drill is postponed", async || {
        let current = fixture.store.schedule(&schedule.id).await.unwrap().unwrap();
        current.next_drill_at > Some(fixture.console.now())
    })
    .await;
    let health = fixture.backup_health().await;
    assert!(health.drills_disabled && !health.needs_attention(), "{health:?}");
    assert_eq!((fixture.drills().await.len(), fixture.row(&row.id).await.problem), (0, String::new()));

    let secrets = NewVaultSecrets { identity: Some(identity), ..NewVaultSecrets::default() };
    fixture.edit_vault(&id, encrypted_vault, secrets).await.unwrap();
    let fixture = fixture.restart().await;
    fixture.wait_for_content_verification(&row.id).await;
    let started = fixture.start_drill(&row.id, &NewDrill::default()).await.unwrap();
    assert_eq!(fixture.wait_for_drill(&started.id).await.problem, "");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_rejected_by_etcd_does_not_count_as_the_last_good_snapshot() {
    let fixture = Fixture::with_data(1, 1).await;
    let original = fixture.wait_for_content_verification(&fixture.take_snapshot().await.id).await;
    // A valid database header followed by zeros, like a copy from a disk that lost data.
    let mut bytes = fixture.contents(&original);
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
    fixture.insert_good_snapshot(&broken, &bytes).await;
    let health = async || fixture.backup_health().await;
    assert_eq!(health().await.last_good, Some(broken.at), "the checksum is valid");

    let started = fixture.start_drill(&broken.id, &NewDrill::default()).await.unwrap();
    let drill = fixture.wait_for_drill(&started.id).await;
    let expected_errors = ["etcd 3.5.16 rejected the snapshot", "etcd 3.5.16 failed to start"];
    assert!(expected_errors.iter().any(|expected| drill.problem.contains(expected)), "{}", drill.problem);
    let row = until_some(SETTLE_TIMEOUT, "the snapshot is marked as rejected by etcd", async || {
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
async fn insert_upload_with_auth(fixture: &Fixture, auth_etcd: &SecuredEtcd, template: &Snapshot) -> Snapshot {
    let bytes = download_database(&auth_etcd.client(&auth_etcd.root_credentials())).await;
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
    fixture.insert_good_snapshot(&uploaded, &bytes).await;
    uploaded
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_with_auth_is_verified_and_drilled_without_credentials() {
    let (fixture, auth_etcd) = (Fixture::with_data(1, 0).await, SecuredEtcd::start().await);
    auth_etcd.enable_auth().await;
    let original = fixture.wait_for_content_verification(&fixture.take_snapshot().await.id).await;
    let id = insert_upload_with_auth(&fixture, &auth_etcd, &original).await.id;
    let fixture = fixture.restart().await;
    assert_eq!(fixture.wait_for_content_verification(&id).await.problem, "");

    let drill = fixture.start_drill(&id, &NewDrill::default()).await.unwrap();
    assert_eq!(fixture.wait_for_drill(&drill.id).await.problem, "");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_restore_drill_is_restarted_only_once() {
    let fixture = Fixture::with_data(1, 0).await;
    let original = fixture.wait_for_content_verification(&fixture.take_snapshot().await.id).await;
    fixture.clock.advance(1000);
    let uploaded = fixture.upload(&fixture.contents(&original)).await;
    assert!(uploaded.at > original.at);

    let interrupted = insert_running_drill(&fixture, 1, &original).await;
    let fixture = fixture.restart().await;
    let cancelled_drill = fixture.wait_for_drill(&interrupted.id).await;
    assert!(
        cancelled_drill.cancelled && cancelled_drill.problem.contains("the drill was restarted"),
        "{cancelled_drill:?}"
    );
    let restarted = fixture.drills().await.remove(0);
    assert!(
        restarted.id != interrupted.id && restarted.actor == "anna" && restarted.snapshot == original.id,
        "{restarted:?}"
    );
    assert_eq!(fixture.wait_for_drill(&restarted.id).await.problem, "");
    let health = fixture.backup_health().await;
    assert!(!health.needs_attention(), "{health:?}");

    // A drill that is interrupted twice is not restarted, because it may be the cause of the crashes.
    let first = insert_running_drill(&fixture, 2, &uploaded).await;
    let mut tx = fixture.store.begin().await.unwrap();
    tx.mark_drill_restarted(&first.id).await.unwrap();
    tx.finish_drill(&Drill { cancelled: true, ..first }, fixture.console.now()).await.unwrap();
    tx.commit().await.unwrap();
    let second = insert_running_drill(&fixture, 3, &uploaded).await;
    let drill_count = fixture.drills().await.len();
    let fixture = fixture.restart().await;
    assert!(fixture.wait_for_drill(&second.id).await.problem.ends_with("run the drill again"));
    assert_eq!(fixture.drills().await.len(), drill_count, "the drill is not restarted");

    schedule_nightly_drills(&fixture).await;
    fixture.clock.advance(2 * DAY);
    let fixture = fixture.restart().await;
    let scheduled = until_some(SETTLE_TIMEOUT, "the scheduled drill has started", async || {
        fixture.drills().await.into_iter().find(|drill| drill.actor == "console")
    })
    .await;
    assert_eq!(scheduled.snapshot, original.id, "the newer upload is skipped");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_content_verification_is_retried() {
    let fixture = Fixture::with_data(1, 0).await;
    fixture.console.stop().await;
    let (binaries_dir, hidden_dir) = (fixture.dir.path().join("etcd"), fixture.dir.path().join("hidden"));
    fs::rename(&binaries_dir, &hidden_dir).unwrap();
    // The etcd binaries are now missing, and cannot be downloaded because the fixture's download URL is unreachable.
    let fixture = fixture.restart().await;
    let started = until_some(SETTLE_TIMEOUT, "a snapshot starts", async || fixture.start_snapshot().await.ok()).await;
    let row = until_some(SETTLE_TIMEOUT, "verification was attempted", async || {
        Some(fixture.row(&started.id).await).filter(|row| row.is_good() && !row.problem.is_empty())
    })
    .await;
    assert!(
        row.problem.starts_with("The snapshot's content could not be verified") && !row.rejected_by_etcd,
        "{}",
        row.problem
    );
    let health = fixture.backup_health().await;
    assert_eq!(
        (health.last_good, health.problem.as_str()),
        (Some(row.at), ""),
        "a failed verification attempt does not fail the snapshot"
    );
    until_some(SETTLE_TIMEOUT, "the snapshot is analyzed without etcd", async || {
        fixture.store.has_analysis(&row.id).await.unwrap().then_some(())
    })
    .await;
    fixture.console.stop().await;
    let _ = fs::remove_dir_all(&binaries_dir);
    fs::rename(&hidden_dir, &binaries_dir).unwrap();
    let fixture = fixture.restart().await;
    assert_eq!(fixture.wait_for_content_verification(&row.id).await.problem, "");
    fixture.console.stop().await;
}
