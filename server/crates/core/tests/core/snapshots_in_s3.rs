//! Bad days with a vault in a bucket of a real S3 server.

use crate::{
    orders,
    snapshots::{Stage, files},
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use quorate_core::{
    backups::snapshots::{NewUpload, Wanted},
    backups::storage::NewVaultSecrets,
};
use quorate_domain::{
    Problem, ProblemKind, SecretId, VaultId,
    snapshots::{Manifest, NewSchedule, NewVault, Retention, Snapshot, SnapshotState, Vault, VaultPlace},
};
use quorate_store::{SnapshotFilter, VAULT_SECRET, VaultRow};
use quorate_testkit::{
    etcd::PATIENCE,
    s3::{BUCKET, ID, SECRET, Server, Wire},
    until::{until, until_some},
};
use quorate_vault::names;
use std::{net::SocketAddr, path::PathBuf};

const HOUR: i64 = 3_600_000;

fn place(address: SocketAddr, prefix: &str) -> VaultPlace {
    VaultPlace::S3 {
        endpoint: format!("http://{address}"),
        region: String::new(),
        bucket: BUCKET.into(),
        prefix: prefix.into(),
        access_key_id: ID.into(),
        credentials: Default::default(),
        ca_certificate: String::new(),
        checksums: false,
    }
}

async fn made(stage: &Stage, name: &str, place: VaultPlace, secret: &str) -> Result<Vault, Problem> {
    let new = NewVault { name: name.into(), place, budget: None, recipient: None };
    let secrets = NewVaultSecrets { secret_access_key: Some(secret.into()), ..Default::default() };
    stage.console.backups.create_vault(&stage.manage().await, new, secrets).await.map_err(Problem::from)
}

/// The vault `far`, in the folder `one` of the bucket.
async fn far(stage: &Stage, address: SocketAddr) -> Vault {
    made(stage, "far", place(address, "one"), SECRET).await.expect("a vault")
}

fn objects(server: &Server) -> PathBuf {
    server.bucket().join("one")
}

async fn taken(stage: &Stage, vault: &Vault) -> Snapshot {
    let begun = stage.console.backups.take_snapshot(&stage.taking().await, Some(&vault.id)).await.expect("begun");
    stage.ended(&begun.id).await
}

async fn brought(stage: &Stage, vault: &Vault, bytes: &[u8], announced: Option<u64>) -> Result<Snapshot, Problem> {
    let new = NewUpload { cluster: None, vault: Some(vault.id.clone()), name: "old".into(), bytes: announced };
    let pieces: Vec<_> =
        bytes.chunks(60_000).map(|piece| Ok::<_, std::io::Error>(Bytes::copy_from_slice(piece))).collect();
    stage.console.backups.upload_snapshot(&stage.manage().await, new, stream::iter(pieces)).await.map_err(Problem::from)
}

async fn rows(stage: &Stage) -> Vec<Snapshot> {
    stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows")
}

#[tokio::test]
async fn a_store_that_is_gone_in_the_middle_is_a_failed_row_and_nothing_is_visible_there() {
    let stage = Stage::raise(1, 32).await;
    let server = Server::start().await;
    let wire = Wire::to(server.address, 12_000_000, false).await;
    let vault = far(&stage, wire.address).await;
    let row = taken(&stage, &vault).await;
    assert!(wire.was_cut() && row.state == SnapshotState::Failed, "{row:?}");
    assert!(row.problem.contains("is unreachable") && !row.problem.contains(SECRET), "{}", row.problem);
    assert_eq!(files(&objects(&server)), Vec::<String>::new());
    // The cluster is free for the next one.
    stage.taken().await;
    stage.console.stop().await;
}

#[tokio::test]
async fn a_wrong_key_is_told_at_its_field_and_one_that_was_changed_in_the_row() {
    let stage = Stage::raise(1, 1).await;
    let server = Server::start().await;
    let refused = made(&stage, "far", place(server.address, "one"), "another").await.expect_err("a wrong key");
    assert!(
        refused.message_for("secret_access_key").is_some_and(|told| told.contains("enter both again")),
        "{refused:?}"
    );
    // Somebody changed the key at the store, and the console has the old one.
    let (id, secret) = (VaultId::from_random([8; 10]), SecretId::from_random([8; 10]));
    let vault = Vault { id, name: "far".into(), place: place(server.address, "one"), ..stage.vault().await };
    let mut tx = stage.store.begin().await.expect("a change");
    tx.put_secret(&secret, VAULT_SECRET, &"another".into(), vault.at).await.expect("sealed");
    let row = VaultRow { vault: vault.clone(), secret: Some(secret), identity: None };
    tx.insert_vault(&row).await.expect("a vault");
    tx.commit().await.expect("commit");
    let row = taken(&stage, &vault).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("enter both again"), "{row:?}");
    let told = stage.store.vault(&vault.id).await.expect("read").expect("a vault").vault.problem;
    assert!(told.contains("enter both again"), "{told}");
    let upload = brought(&stage, &vault, b"x", None).await.expect_err("a wrong key");
    assert!(upload.message_for("secret_access_key").is_some(), "{upload:?}");
    assert_eq!(rows(&stage).await.len(), 1);
    stage.console.stop().await;
}

#[tokio::test]
async fn a_database_that_is_cut_or_changed_leaves_nothing_in_the_bucket() {
    let stage = Stage::raise(1, 12).await;
    let server = Server::start().await;
    let vault = far(&stage, server.address).await;
    let own = taken(&stage, &vault).await;
    assert!(own.is_good(), "{}", own.problem);
    let (kept, whole) =
        (files(&objects(&server)), std::fs::read(objects(&server).join(&own.name)).expect("the object"));
    let length = Some(whole.len() as u64);
    let cut = &whole[..whole.len() / 100 * 99];
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    for (what, bytes, announced) in [
        ("cut at 99 %", cut, length),
        ("truncated", &whole[..whole.len() - 4096], None),
        ("a flipped bit", &flipped[..], length),
        ("empty", &b""[..], Some(0)),
    ] {
        let refused = brought(&stage, &vault, bytes, announced).await.expect_err(what);
        assert_eq!(refused.kind, ProblemKind::Invalid, "{what}: {refused:?}");
        assert_eq!(
            (rows(&stage).await.len(), files(&objects(&server)), server.parts()),
            (1, kept.clone(), 0),
            "{what}"
        );
    }
    let good = brought(&stage, &vault, &whole, length).await.expect("whole");
    assert_eq!((good.revision, good.sha256), (own.revision, own.sha256));
    stage.console.stop().await;
}

#[tokio::test]
async fn soak_retention_waits_for_a_download_from_a_bucket() {
    let stage = Stage::raise(1, 12).await;
    let server = Server::start().await;
    let vault = far(&stage, server.address).await;
    let given = NewSchedule {
        vault: vault.id.clone(),
        cron: "0 * * * *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    };
    stage.console.backups.create_schedule(&stage.manage().await, given).await.expect("a schedule");
    // All of them good, and gone through, so that nothing but retention and its readers decides.
    let proven = async |many: usize| {
        until_some(PATIENCE, "snapshots were taken and gone through", async || {
            let rows = rows(&stage).await;
            let all = rows.iter().all(|row| row.is_good() && row.content.is_some());
            (rows.len() == many && all).then_some(rows)
        })
        .await
    };
    stage.clock.advance(2 * HOUR);
    let first = proven(1).await.remove(0);
    let download = stage.console.backups.download_snapshot(&stage.read().await, &first.id).await.expect("a download");
    let mut stream = download.read(Wanted::All).await.expect("begun");
    let mut bytes = stream.next().await.expect("bytes").expect("no error").len() as u64;
    stage.clock.advance(HOUR);
    proven(2).await;
    let refused =
        stage.console.backups.delete_snapshot(&stage.manage().await, &first.id, false).await.map_err(Problem::from);
    assert!(refused.expect_err("somebody reads it").title.contains("is being read"));
    while let Some(chunk) = stream.next().await {
        bytes += chunk.expect("nothing is taken away from a reader").len() as u64;
    }
    assert_eq!(bytes, first.bytes.0);
    drop(stream);
    // What was read goes with the next one.
    stage.clock.advance(HOUR);
    until(PATIENCE, "the old ones are gone", async || {
        let rows = rows(&stage).await;
        rows.len() == 1 && rows.iter().all(|row| row.is_good() && row.id != first.id)
    })
    .await;
    assert!(!files(&objects(&server)).contains(&first.name));
    stage.console.stop().await;
}

#[tokio::test]
async fn one_that_was_whole_in_a_bucket_when_the_console_was_killed_is_good_soon_after_the_next_start() {
    let stage = Stage::raise(1, 1).await;
    let server = Server::start().await;
    let vault = far(&stage, server.address).await;
    let (whole, cut) = (taken(&stage, &vault).await, taken(&stage, &vault).await);
    stage.not_ended(&whole).await;
    let stage = stage.again().await;
    let row = stage.ended(&whole.id).await;
    assert_eq!((row.state, &row.sha256, row.revision), (SnapshotState::Good, &whole.sha256, whole.revision));
    stage.not_ended(&cut).await;
    let object = std::fs::OpenOptions::new().write(true).open(objects(&server).join(&cut.name)).expect("the object");
    object.set_len(cut.bytes.0 / 2).expect("cut");
    let stage = stage.again().await;
    let row = stage.ended(&cut.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("console stopped"), "{}", row.problem);
    assert!(!files(&objects(&server)).iter().any(|name| name.starts_with(&cut.name)));
    stage.console.stop().await;
}

#[tokio::test]
async fn a_store_that_does_not_answer_at_the_start_leaves_a_row_that_can_be_checked_again() {
    let stage = Stage::raise(1, 1).await;
    let server = Server::start().await;
    // The port is released and bound again. On the cluster's own loopback address, no other test can take it in between.
    let own: SocketAddr = stage.etcd.member(0).client_url().trim_start_matches("http://").parse().expect("an address");
    let wire = Wire::at(SocketAddr::new(own.ip(), 0), server.address, 200_000_000, false).await;
    let vault = far(&stage, wire.address).await;
    let good = taken(&stage, &vault).await;
    stage.not_ended(&good).await;
    let address = wire.address;
    drop(wire);
    let stage = stage.again().await;
    let row = stage.ended(&good.id).await;
    assert!(row.state == SnapshotState::Failed && row.problem.contains("verify the snapshot again"), "{}", row.problem);
    let _wire = Wire::at(address, server.address, 200_000_000, false).await;
    stage.console.backups.check_snapshot(&stage.manage().await, &good.id).await.expect("begun");
    until(PATIENCE, "it is good again", async || stage.row(&good.id).await.is_good()).await;
    assert_eq!(stage.row(&good.id).await.sha256, good.sha256);
    stage.console.stop().await;
}

#[tokio::test]
async fn a_bucket_that_was_emptied_is_the_vaults_problem_and_not_that_of_every_snapshot() {
    let stage = Stage::raise(1, 1).await;
    let server = Server::start().await;
    let vault = far(&stage, server.address).await;
    let row = taken(&stage, &vault).await;
    // Whoever goes through it tells its manifest last; what would be written after the move would be a place of its own.
    let manifest = objects(&server).join(names::manifest(&row.name));
    until(PATIENCE, "its manifest tells what is in it", async || {
        let told = std::fs::read(&manifest).ok().and_then(|text| serde_json::from_slice::<Manifest>(&text).ok());
        told.is_some_and(|told| told.snapshot.content.is_some())
    })
    .await;
    let elsewhere = server.bucket().join("elsewhere");
    std::fs::rename(objects(&server), &elsewhere).expect("moved");
    let refused =
        stage.console.backups.download_snapshot(&stage.read().await, &row.id).await.map(drop).map_err(Problem::from);
    assert!(refused.expect_err("gone").title.contains("Check the bucket and prefix"));
    let deleted = stage.console.backups.delete_snapshot(&stage.manage().await, &row.id, false).await;
    assert!(deleted.is_err() && stage.row(&row.id).await.is_good());
    let tried = stage.console.backups.try_vault(&stage.manage().await, &vault.id).await.expect("tried");
    assert!(tried.problem.contains("Backup storage far not found"), "{}", tried.problem);
    std::fs::remove_dir_all(objects(&server)).expect("what the try made");
    std::fs::rename(&elsewhere, objects(&server)).expect("moved back");
    stage.console.backups.download_snapshot(&stage.read().await, &row.id).await.map(drop).expect("there again");
    let tried = stage.console.backups.try_vault(&stage.manage().await, &vault.id).await.expect("tried");
    assert_eq!(tried.problem, "");
    // Two vaults in one place of a bucket are refused like two in one folder.
    for prefix in ["one", "", "/one/within/"] {
        let refused = made(&stage, "again", place(server.address, prefix), SECRET).await.expect_err("one place");
        assert!(
            refused.message_for("prefix").is_some_and(|told| told.contains("overlaps backup storage far")),
            "{refused:?}"
        );
    }
    assert_eq!(orders::record(&stage.etcd).id, row.cluster.expect("its cluster"));
    stage.console.stop().await;
}
