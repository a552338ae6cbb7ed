//! Failures of a vault in a bucket of a real S3 server.

use crate::orders;
use crate::snapshots::{SnapshotFixture, files};
use bytes::Bytes;
use futures::{StreamExt, stream};
use quorate_backup_storage::names;
use quorate_core::backups::snapshots::{DownloadRange, NewUpload};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::backups::snapshots::{
    Manifest, NewSchedule, NewVault, Retention, Snapshot, SnapshotState, Vault, VaultLocation,
};
use quorate_domain::{Problem, ProblemKind, SecretId, VaultId};
use quorate_store::{SnapshotFilter, VAULT_SECRET, VaultRow};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, CuttingProxy, SECRET_ACCESS_KEY, Server};
use quorate_testkit::until::{until, until_some};
use std::net::SocketAddr;
use std::path::PathBuf;

const HOUR: i64 = 3_600_000;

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

async fn create_vault(
    fixture: &SnapshotFixture,
    name: &str,
    location: VaultLocation,
    secret: &str,
) -> Result<Vault, Problem> {
    let new_vault = NewVault { name: name.into(), location, budget: None, recipient: None };
    let secrets = NewVaultSecrets { secret_access_key: Some(secret.into()), ..Default::default() };
    fixture
        .console
        .backups
        .create_vault(&fixture.manage_permit().await, new_vault, secrets)
        .await
        .map_err(Problem::from)
}

/// Creates the vault `create_s3_vault` under the bucket prefix `one`.
async fn create_s3_vault(fixture: &SnapshotFixture, address: SocketAddr) -> Vault {
    create_vault(fixture, "far", s3_location(address, "one"), SECRET_ACCESS_KEY).await.expect("a vault")
}

fn objects_dir(server: &Server) -> PathBuf {
    server.bucket().join("one")
}

async fn take_snapshot(fixture: &SnapshotFixture, vault: &Vault) -> Snapshot {
    let started =
        fixture.console.backups.take_snapshot(&fixture.take_permit().await, Some(&vault.id)).await.expect("begun");
    fixture.wait_for_snapshot(&started.id).await
}

async fn upload_bytes(
    fixture: &SnapshotFixture,
    vault: &Vault,
    bytes: &[u8],
    declared_size: Option<u64>,
) -> Result<Snapshot, Problem> {
    let upload_request =
        NewUpload { cluster: None, vault: Some(vault.id.clone()), name: "old".into(), bytes: declared_size };
    let chunks: Vec<_> =
        bytes.chunks(60_000).map(|chunk| Ok::<_, std::io::Error>(Bytes::copy_from_slice(chunk))).collect();
    fixture
        .console
        .backups
        .upload_snapshot(&fixture.manage_permit().await, upload_request, stream::iter(chunks))
        .await
        .map_err(Problem::from)
}

async fn rows(fixture: &SnapshotFixture) -> Vec<Snapshot> {
    fixture.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows")
}

#[tokio::test]
async fn s3_outage_during_a_transfer_fails_the_snapshot_and_leaves_no_object() {
    let fixture = SnapshotFixture::new(1, 32).await;
    let server = Server::start().await;
    let proxy = CuttingProxy::start(server.address, 12_000_000, false).await;
    let vault = create_s3_vault(&fixture, proxy.address).await;
    let row = take_snapshot(&fixture, &vault).await;
    assert!(proxy.was_cut() && row.state == SnapshotState::Failed, "{row:?}");
    assert!(row.problem.contains("is unreachable") && !row.problem.contains(SECRET_ACCESS_KEY), "{}", row.problem);
    assert_eq!(files(&objects_dir(&server)), Vec::<String>::new());
    // The failed snapshot does not block the next one.
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn wrong_s3_key_is_reported_on_the_field_and_on_the_snapshot() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let server = Server::start().await;
    let rejected =
        create_vault(&fixture, "far", s3_location(server.address, "one"), "another").await.expect_err("a wrong key");
    assert!(
        rejected.message_for("secret_access_key").is_some_and(|message| message.contains("enter both again")),
        "{rejected:?}"
    );
    // Simulate a key that was changed on the S3 server while the console still has the old key.
    let (id, secret) = (VaultId::from_random([8; 10]), SecretId::from_random([8; 10]));
    let vault = Vault { id, name: "far".into(), location: s3_location(server.address, "one"), ..fixture.vault().await };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.put_secret(&secret, VAULT_SECRET, &"another".into(), vault.at).await.expect("sealed");
    let row = VaultRow { vault: vault.clone(), secret: Some(secret), identity: None };
    tx.insert_vault(&row).await.expect("a vault");
    tx.commit().await.expect("commit");
    let row = take_snapshot(&fixture, &vault).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("enter both again"), "{row:?}");
    let message = fixture.store.vault(&vault.id).await.expect("read").expect("a vault").vault.problem;
    assert!(message.contains("enter both again"), "{message}");
    let upload = upload_bytes(&fixture, &vault, b"x", None).await.expect_err("a wrong key");
    assert!(upload.message_for("secret_access_key").is_some(), "{upload:?}");
    assert_eq!(rows(&fixture).await.len(), 1);
    fixture.console.stop().await;
}

#[tokio::test]
async fn truncated_or_corrupt_upload_leaves_nothing_in_the_bucket() {
    let fixture = SnapshotFixture::new(1, 12).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let original = take_snapshot(&fixture, &vault).await;
    assert!(original.is_good(), "{}", original.problem);
    let (files_before, contents) =
        (files(&objects_dir(&server)), std::fs::read(objects_dir(&server).join(&original.name)).expect("the object"));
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
            (rows(&fixture).await.len(), files(&objects_dir(&server)), server.pending_parts()),
            (1, files_before.clone(), 0),
            "{case}"
        );
    }
    let good = upload_bytes(&fixture, &vault, &contents, length).await.expect("whole");
    assert_eq!((good.revision, good.sha256), (original.revision, original.sha256));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_retention_waits_for_a_download_from_a_bucket() {
    let fixture = SnapshotFixture::new(1, 12).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let spec = NewSchedule {
        vault: vault.id.clone(),
        cron: "0 * * * *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    };
    fixture.console.backups.create_schedule(&fixture.manage_permit().await, spec).await.expect("a schedule");
    // Wait until all snapshots are good and verified, so that only retention and open downloads affect deletion.
    let wait_for_verified = async |count: usize| {
        until_some(SETTLE_TIMEOUT, "snapshots were taken and gone through", async || {
            let rows = rows(&fixture).await;
            let all_verified = rows.iter().all(|row| row.is_good() && row.content.is_some());
            (rows.len() == count && all_verified).then_some(rows)
        })
        .await
    };
    fixture.clock.advance(2 * HOUR);
    let first = wait_for_verified(1).await.remove(0);
    let download =
        fixture.console.backups.download_snapshot(&fixture.read_permit().await, &first.id).await.expect("a download");
    let mut stream = download.read(DownloadRange::All).await.expect("begun");
    let mut bytes = stream.next().await.expect("bytes").expect("no error").len() as u64;
    fixture.clock.advance(HOUR);
    wait_for_verified(2).await;
    let rejected = fixture
        .console
        .backups
        .delete_snapshot(&fixture.manage_permit().await, &first.id, false)
        .await
        .map_err(Problem::from);
    assert!(rejected.expect_err("somebody reads it").title.contains("is being read"));
    while let Some(chunk) = stream.next().await {
        bytes += chunk.expect("nothing is taken away from a reader").len() as u64;
    }
    assert_eq!(bytes, first.bytes.0);
    drop(stream);
    // Once the download has ended, the next run deletes the old snapshot.
    fixture.clock.advance(HOUR);
    until(SETTLE_TIMEOUT, "the old ones are gone", async || {
        let rows = rows(&fixture).await;
        rows.len() == 1 && rows.iter().all(|row| row.is_good() && row.id != first.id)
    })
    .await;
    assert!(!files(&objects_dir(&server)).contains(&first.name));
    fixture.console.stop().await;
}

#[tokio::test]
async fn complete_s3_snapshot_is_recovered_after_a_console_crash() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let (intact, truncated) = (take_snapshot(&fixture, &vault).await, take_snapshot(&fixture, &vault).await);
    fixture.reset_to_in_progress(&intact).await;
    let fixture = fixture.restart().await;
    let row = fixture.wait_for_snapshot(&intact.id).await;
    assert_eq!((row.state, &row.sha256, row.revision), (SnapshotState::Good, &intact.sha256, intact.revision));
    fixture.reset_to_in_progress(&truncated).await;
    let object =
        std::fs::OpenOptions::new().write(true).open(objects_dir(&server).join(&truncated.name)).expect("the object");
    object.set_len(truncated.bytes.0 / 2).expect("cut");
    let fixture = fixture.restart().await;
    let row = fixture.wait_for_snapshot(&truncated.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("console stopped"), "{}", row.problem);
    assert!(!files(&objects_dir(&server)).iter().any(|name| name.starts_with(&truncated.name)));
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_can_be_rechecked_after_s3_was_down_at_startup() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let server = Server::start().await;
    // The port is released and bound again. On the cluster's own loopback address, no other test can take it in
    // between.
    let member_address: SocketAddr =
        fixture.etcd.member(0).client_url().trim_start_matches("http://").parse().expect("an address");
    let proxy =
        CuttingProxy::start_at(SocketAddr::new(member_address.ip(), 0), server.address, 200_000_000, false).await;
    let vault = create_s3_vault(&fixture, proxy.address).await;
    let good = take_snapshot(&fixture, &vault).await;
    fixture.reset_to_in_progress(&good).await;
    let address = proxy.address;
    drop(proxy);
    let fixture = fixture.restart().await;
    let row = fixture.wait_for_snapshot(&good.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("verify the snapshot again"), "{}", row.problem);
    let _proxy = CuttingProxy::start_at(address, server.address, 200_000_000, false).await;
    fixture.console.backups.check_snapshot(&fixture.manage_permit().await, &good.id).await.expect("begun");
    until(SETTLE_TIMEOUT, "it is good again", async || fixture.row(&good.id).await.is_good()).await;
    assert_eq!(fixture.row(&good.id).await.sha256, good.sha256);
    fixture.console.stop().await;
}

#[tokio::test]
async fn emptied_bucket_is_a_vault_problem_and_does_not_fail_snapshots() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let server = Server::start().await;
    let vault = create_s3_vault(&fixture, server.address).await;
    let row = take_snapshot(&fixture, &vault).await;
    // Content verification writes the manifest last. Wait for it, because a write after the move would recreate the
    // prefix.
    let manifest = objects_dir(&server).join(names::manifest(&row.name));
    until(SETTLE_TIMEOUT, "its manifest tells what is in it", async || {
        let parsed = std::fs::read(&manifest).ok().and_then(|text| serde_json::from_slice::<Manifest>(&text).ok());
        parsed.is_some_and(|parsed| parsed.snapshot.content.is_some())
    })
    .await;
    let moved_dir = server.bucket().join("elsewhere");
    std::fs::rename(objects_dir(&server), &moved_dir).expect("moved");
    let rejected = fixture
        .console
        .backups
        .download_snapshot(&fixture.read_permit().await, &row.id)
        .await
        .map(drop)
        .map_err(Problem::from);
    assert!(rejected.expect_err("gone").title.contains("Check the bucket and prefix"));
    let deleted = fixture.console.backups.delete_snapshot(&fixture.manage_permit().await, &row.id, false).await;
    assert!(deleted.is_err() && fixture.row(&row.id).await.is_good());
    let tested = fixture.console.backups.test_vault(&fixture.manage_permit().await, &vault.id).await.expect("tried");
    assert!(tested.problem.contains("Backup storage far not found"), "{}", tested.problem);
    std::fs::remove_dir_all(objects_dir(&server)).expect("what the try made");
    std::fs::rename(&moved_dir, objects_dir(&server)).expect("moved back");
    fixture
        .console
        .backups
        .download_snapshot(&fixture.read_permit().await, &row.id)
        .await
        .map(drop)
        .expect("there again");
    let tested = fixture.console.backups.test_vault(&fixture.manage_permit().await, &vault.id).await.expect("tried");
    assert_eq!(tested.problem, "");
    // Overlapping bucket prefixes are rejected, like overlapping directories.
    for prefix in ["one", "", "/one/within/"] {
        let rejected = create_vault(&fixture, "again", s3_location(server.address, prefix), SECRET_ACCESS_KEY)
            .await
            .expect_err("one place");
        assert!(
            rejected.message_for("prefix").is_some_and(|parsed| parsed.contains("overlaps backup storage far")),
            "{rejected:?}"
        );
    }
    assert_eq!(orders::record(&fixture.etcd).id, row.cluster.expect("its cluster"));
    fixture.console.stop().await;
}
