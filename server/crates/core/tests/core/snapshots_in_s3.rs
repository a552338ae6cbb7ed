//! Failures of backup storage in a bucket of a real S3 server.

use crate::support::snapshots::{files, hourly, truncate, wait_for_verified_manifest};
use crate::support::{Fixture, HOUR, assert_field_error};
use futures::StreamExt;
use quorate_backup_storage::names;
use quorate_core::backups::snapshots::{DownloadRange, NewUpload};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::backups::snapshots::{Encryption, NewVault, Snapshot, SnapshotState, Vault, VaultLocation};
use quorate_domain::{Problem, ProblemKind, SecretId, VaultId};
use quorate_store::{VAULT_SECRET_PURPOSE, VaultRow};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, DisconnectingProxy, SECRET_ACCESS_KEY, Server};
use quorate_testkit::until::until;
use std::net::SocketAddr;
use std::path::PathBuf;

fn s3_location(address: SocketAddr, prefix: &str) -> VaultLocation {
    VaultLocation::S3 {
        endpoint: format!("http://{address}"),
        region: String::new(),
        bucket: BUCKET.into(),
        prefix: prefix.into(),
        access_key_id: ACCESS_KEY_ID.into(),
        credentials: Default::default(),
        ca_certificate: String::new(),
        checksums: false,
    }
}

async fn create_vault(fixture: &Fixture, name: &str, location: VaultLocation, secret: &str) -> Result<Vault, Problem> {
    let new_vault =
        NewVault { name: name.into(), location, budget: None, recipient: None, encryption: Some(Encryption::None) };
    let secrets = NewVaultSecrets { secret_access_key: Some(secret.into()), ..Default::default() };
    fixture.create_vault(new_vault, secrets).await
}

/// Creates the backup storage `far` under the bucket prefix `one`.
pub(crate) async fn create_s3_vault(fixture: &Fixture, address: SocketAddr) -> Vault {
    create_vault(fixture, "far", s3_location(address, "one"), SECRET_ACCESS_KEY).await.unwrap()
}

pub(crate) fn objects_dir(server: &Server) -> PathBuf {
    server.bucket().join("one")
}

async fn upload_bytes(
    fixture: &Fixture,
    vault: &Vault,
    bytes: &[u8],
    declared_size: Option<u64>,
) -> Result<Snapshot, Problem> {
    let upload_request = NewUpload {
        cluster: None,
        vault: Some(vault.id.clone()),
        name: "old".into(),
        bytes: declared_size,
        database: None,
    };
    fixture.upload_in_chunks(upload_request, bytes, 60_000).await
}

#[tokio::test]
async fn soak_s3_outage_during_a_transfer_fails_the_snapshot_and_leaves_no_object() {
    let fixture = Fixture::with_data(1, 32).await;
    let server = Server::start().await;
    let proxy = DisconnectingProxy::start(server.address, 12_000_000, false).await;
    let vault = create_s3_vault(&fixture, proxy.address).await;
    let row = fixture.take_snapshot_in(&vault).await;
    assert!(proxy.reached_byte_limit() && row.state == SnapshotState::Failed, "{row:?}");
    assert!(row.problem.contains("is unreachable") && !row.problem.contains(SECRET_ACCESS_KEY), "{}", row.problem);
    assert_eq!(files(&objects_dir(&server)), Vec::<String>::new());
    // The failed snapshot does not block the next one.
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn wrong_s3_secret_key_causes_a_validation_error_and_fails_the_snapshot() {
    let fixture = Fixture::with_data(1, 1).await;
    let server = Server::start().await;
    let rejected = create_vault(&fixture, "far", s3_location(server.address, "one"), "another").await.unwrap_err();
    assert_field_error(&rejected, "secret_access_key", "enter both again");
    // Simulate a key that was changed on the S3 server while the console still has the old key.
    let (id, secret) = (VaultId::from_random([8; 10]), SecretId::from_random([8; 10]));
    let vault = Vault { id, name: "far".into(), location: s3_location(server.address, "one"), ..fixture.vault().await };
    let mut tx = fixture.store.begin().await.unwrap();
    tx.put_secret(&secret, VAULT_SECRET_PURPOSE, &"another".into(), vault.at).await.unwrap();
    let row = VaultRow { vault: vault.clone(), secret: Some(secret), identity: None };
    tx.insert_vault(&row).await.unwrap();
    tx.commit().await.unwrap();
    let row = fixture.take_snapshot_in(&vault).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("enter both again"), "{row:?}");
    let message = fixture.store.vault(&vault.id).await.unwrap().unwrap().vault.problem;
    assert!(message.contains("enter both again"), "{message}");
    let upload = upload_bytes(&fixture, &vault, b"x", None).await.unwrap_err();
    assert!(upload.message_for("secret_access_key").is_some(), "{upload:?}");
    assert_eq!(fixture.rows().await.len(), 1);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_truncated_or_corrupt_upload_leaves_nothing_in_the_bucket() {
    let fixture = Fixture::with_data(1, 12).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let original = fixture.take_snapshot_in(&vault).await;
    assert!(original.is_good(), "{}", original.problem);
    let (files_before, contents) =
        (files(&objects_dir(&server)), std::fs::read(objects_dir(&server).join(&original.name)).unwrap());
    let length = Some(contents.len() as u64);
    let truncated = &contents[..contents.len() / 100 * 99];
    let mut flipped = contents.clone();
    flipped[contents.len() / 2] ^= 1;
    for (case, bytes, declared_size) in [
        ("cut at 99 %", truncated, length),
        ("truncated", &contents[..contents.len() - 4096], None),
        ("a flipped bit", &flipped[..], length),
        ("empty", &b""[..], Some(0)),
    ] {
        let rejected = upload_bytes(&fixture, &vault, bytes, declared_size).await.expect_err(case);
        assert_eq!(rejected.kind, ProblemKind::Invalid, "{case}: {rejected:?}");
        assert_eq!(
            (fixture.rows().await.len(), files(&objects_dir(&server)), server.pending_part_count()),
            (1, files_before.clone(), 0),
            "{case}"
        );
    }
    let good = upload_bytes(&fixture, &vault, &contents, length).await.unwrap();
    assert_eq!((good.revision, good.sha256), (original.revision, original.sha256));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_retention_waits_for_a_download_from_a_bucket() {
    let fixture = Fixture::with_data(1, 12).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    fixture.create_schedule(hourly(vault.id.clone(), 1)).await.unwrap();
    // Wait until all snapshots are good and verified, so that only retention and open downloads affect deletion.
    let wait_for_verified = async |count: usize| {
        fixture
            .wait_for_snapshot_rows("all snapshots are verified", |rows| {
                rows.len() == count && rows.iter().all(|row| row.is_good() && row.content.is_some())
            })
            .await
    };
    fixture.clock.advance(2 * HOUR);
    let first = wait_for_verified(1).await.remove(0);
    let download = fixture.console.backups.download_snapshot(&fixture.global_permit().await, &first.id).await.unwrap();
    let mut stream = download.read(DownloadRange::All).await.unwrap();
    let mut bytes = stream.next().await.unwrap().unwrap().len() as u64;
    fixture.clock.advance(HOUR);
    wait_for_verified(2).await;
    let rejected = fixture.delete_snapshot(&first.id, false).await;
    assert!(rejected.unwrap_err().title.contains("is being read"));
    while let Some(chunk) = stream.next().await {
        bytes += chunk.unwrap().len() as u64;
    }
    assert_eq!(bytes, first.bytes.0);
    drop(stream);
    // Once the download has ended, the next run deletes the old snapshot.
    fixture.clock.advance(HOUR);
    fixture
        .wait_for_snapshot_rows("the old snapshots are deleted", |rows| {
            rows.len() == 1 && rows.iter().all(|row| row.is_good() && row.id != first.id)
        })
        .await;
    assert!(!files(&objects_dir(&server)).contains(&first.name));
    fixture.console.stop().await;
}

#[tokio::test]
async fn complete_s3_snapshot_is_recovered_after_a_console_crash() {
    let fixture = Fixture::with_data(1, 1).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let (intact, truncated) = (fixture.take_snapshot_in(&vault).await, fixture.take_snapshot_in(&vault).await);
    fixture.reset_to_in_progress(&intact).await;
    let fixture = fixture.restart().await;
    let row = fixture.wait_for_snapshot(&intact.id).await;
    assert_eq!((row.state, &row.sha256, row.revision), (SnapshotState::Good, &intact.sha256, intact.revision));
    fixture.reset_to_in_progress(&truncated).await;
    truncate(&objects_dir(&server).join(&truncated.name), truncated.bytes.0 / 2);
    let fixture = fixture.restart().await;
    let row = fixture.wait_for_snapshot(&truncated.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("console stopped"), "{}", row.problem);
    assert!(!files(&objects_dir(&server)).iter().any(|name| name.starts_with(&truncated.name)));
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_can_be_rechecked_after_s3_was_down_at_startup() {
    let fixture = Fixture::with_data(1, 1).await;
    let server = Server::start().await;
    // The port is released and bound again. On the cluster's own loopback address, no other test can take it in
    // between.
    let member_address: SocketAddr = fixture.etcd.member(0).client_url().trim_start_matches("http://").parse().unwrap();
    let proxy =
        DisconnectingProxy::start_at(SocketAddr::new(member_address.ip(), 0), server.address, 200_000_000, false).await;
    let vault = create_s3_vault(&fixture, proxy.address).await;
    let good = fixture.take_snapshot_in(&vault).await;
    fixture.reset_to_in_progress(&good).await;
    let address = proxy.address;
    drop(proxy);
    let fixture = fixture.restart().await;
    let row = fixture.wait_for_snapshot(&good.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("verify the snapshot again"), "{}", row.problem);
    let _proxy = DisconnectingProxy::start_at(address, server.address, 200_000_000, false).await;
    fixture.console.backups.check_snapshot(&fixture.permit().await, &good.id).await.unwrap();
    until(SETTLE_TIMEOUT, "the snapshot is good again", async || fixture.row(&good.id).await.is_good()).await;
    assert_eq!(fixture.row(&good.id).await.sha256, good.sha256);
    fixture.console.stop().await;
}

#[tokio::test]
async fn emptied_bucket_is_reported_as_a_storage_error_without_marking_snapshots_as_failed() {
    let fixture = Fixture::with_data(1, 1).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let row = fixture.take_snapshot_in(&vault).await;
    // Content verification writes the manifest last. Wait for that write, which would otherwise recreate the bucket
    // prefix after the objects are moved away below.
    let manifest = objects_dir(&server).join(names::manifest(&row.name));
    wait_for_verified_manifest(&manifest).await;
    let moved_dir = server.bucket().join("elsewhere");
    std::fs::rename(objects_dir(&server), &moved_dir).unwrap();
    let rejected = fixture.try_download(&row.id).await;
    assert!(rejected.unwrap_err().title.contains("Check the bucket and prefix"));
    let delete_result = fixture.delete_snapshot(&row.id, false).await;
    assert!(delete_result.is_err() && fixture.row(&row.id).await.is_good());
    let tested_vault = fixture.console.backups.test_vault(&fixture.permit().await, &vault.id).await.unwrap();
    assert!(tested_vault.problem.contains("Backup storage far not found"), "{}", tested_vault.problem);
    std::fs::remove_dir_all(objects_dir(&server)).unwrap();
    std::fs::rename(&moved_dir, objects_dir(&server)).unwrap();
    fixture.try_download(&row.id).await.unwrap();
    let tested_vault = fixture.console.backups.test_vault(&fixture.permit().await, &vault.id).await.unwrap();
    assert_eq!(tested_vault.problem, "");
    // Overlapping bucket prefixes are rejected, like overlapping directories.
    for prefix in ["one", "", "/one/within/"] {
        let rejected =
            create_vault(&fixture, "again", s3_location(server.address, prefix), SECRET_ACCESS_KEY).await.unwrap_err();
        assert_field_error(&rejected, "prefix", "overlaps backup storage far");
    }
    assert_eq!(fixture.id, row.cluster.unwrap());
    fixture.console.stop().await;
}
