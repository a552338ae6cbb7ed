//! Snapshots as files: parts of one, foreign ones, and those that break off.

use crate::{orders, snapshots::Stage};
use bytes::Bytes;
use futures::{StreamExt, stream};
use quorate_core::{
    Actor, Permit, act,
    backups::snapshots::{NewUpload, Wanted},
};
use quorate_domain::{
    Problem, ProblemKind, Scope,
    snapshots::{Origin, Snapshot, SnapshotState},
};
use quorate_store::SnapshotFilter;
use quorate_testkit::{etcd::PATIENCE, until::until_some};

async fn read(stage: &Stage) -> Permit<act::ReadSnapshots> {
    stage.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit")
}

async fn downloaded(stage: &Stage, row: &Snapshot, wanted: Wanted) -> Vec<u8> {
    let download = stage.console.backups.download_snapshot(&read(stage).await, &row.id).await.expect("a download");
    assert_eq!((download.bytes(), download.name()), (row.bytes.0, row.name.as_str()));
    assert_eq!(download.tag(), format!("\"{}\"", row.sha256));
    let chunks: Vec<_> = download.read(wanted).await.expect("begun").collect().await;
    chunks.into_iter().flat_map(|chunk| chunk.expect("bytes")).collect()
}

/// Brings the beginning of a file, and then nothing more.
fn stalled(stage: &Stage, bytes: &[u8]) -> tokio::task::JoinHandle<Result<Snapshot, Problem>> {
    let (console, piece) = (stage.console.clone(), Bytes::copy_from_slice(bytes));
    let cluster = Some(orders::record(&stage.etcd).id);
    tokio::spawn(async move {
        let permit = console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
        let new = NewUpload { cluster, ..NewUpload::default() };
        let body = stream::iter([Ok::<_, std::io::Error>(piece)]).chain(stream::pending());
        console.backups.upload_snapshot(&permit, new, body).await.map_err(Problem::from)
    })
}

/// Brings `bytes` in pieces; `announced` is what the sender says of their number.
async fn brought(stage: &Stage, bytes: &[u8], announced: Option<u64>, of: &str) -> Result<Snapshot, Problem> {
    let cluster = (of == "orders").then(|| orders::record(&stage.etcd).id);
    let new = NewUpload { cluster, vault: None, name: of.into(), bytes: announced };
    let pieces: Vec<Result<Bytes, std::io::Error>> =
        bytes.chunks(60_000).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    stage.console.backups.upload_snapshot(&stage.manage().await, new, stream::iter(pieces)).await.map_err(Problem::from)
}

async fn rows(stage: &Stage) -> usize {
    stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows").len()
}

/// The stored files, except the `.part` file through which a background content check replaces an existing manifest.
fn listed(stage: &Stage) -> Vec<String> {
    let replaces_manifest = |name: &str| {
        name.strip_suffix(".part")
            .is_some_and(|of| of.ends_with(".manifest.json") && stage.vault_dir().join(of).exists())
    };
    stage.files().into_iter().filter(|name| !replaces_manifest(name)).collect()
}

#[tokio::test]
async fn a_download_comes_in_parts_is_told_once_and_is_what_lies_in_the_vault() {
    let stage = Stage::raise(1, 2).await;
    let row = stage.taken().await;
    let whole = std::fs::read(stage.vault_dir().join(&row.name)).expect("the file");
    let half = row.bytes.0 / 2;
    let mut parts = downloaded(&stage, &row, Wanted::Part(0..half)).await;
    parts.extend(downloaded(&stage, &row, Wanted::Part(half..row.bytes.0)).await);
    assert!(parts == whole, "two halves are the whole");
    let audit = stage.console.auth.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await.expect("permit");
    let page = stage.console.audit.audit_page(&audit, None, 100).await.expect("a page");
    let told = page.events.iter().filter(|event| event.action == "snapshot.download" && event.object == row.name);
    assert_eq!(told.count(), 1, "the second half belongs to the first");
    stage.console.stop().await;
}

#[tokio::test]
async fn a_file_that_is_gone_or_shorter_is_not_a_good_snapshot_any_more() {
    let stage = Stage::raise(1, 1).await;
    let (cut, gone) = (stage.taken().await, stage.taken().await);
    let file = std::fs::OpenOptions::new().write(true).open(stage.vault_dir().join(&cut.name)).expect("the file");
    file.set_len(cut.bytes.0 - 1).expect("cut");
    std::fs::remove_file(stage.vault_dir().join(&gone.name)).expect("removed");
    for row in [cut, gone] {
        let refused = stage.console.backups.download_snapshot(&read(&stage).await, &row.id).await.map(drop);
        assert!(refused.is_err());
        let now = stage.store.snapshot(&row.id).await.expect("read").expect("a row");
        assert_eq!(now.state, SnapshotState::Failed, "{}", now.problem);
        let again = stage.console.backups.download_snapshot(&read(&stage).await, &row.id).await.map(drop);
        assert_eq!(again.map_err(Problem::from).expect_err("not good").kind, ProblemKind::Conflict);
    }
    stage.console.stop().await;
}

#[tokio::test]
async fn a_foreign_database_comes_in_with_and_without_etcds_digest() {
    let stage = Stage::raise(1, 2).await;
    let own = stage.taken().await;
    let whole = std::fs::read(stage.vault_dir().join(&own.name)).expect("the file");
    let with = brought(&stage, &whole, Some(whole.len() as u64), "orders").await.expect("taken in");
    assert_eq!((with.sealed_by_etcd, &with.sha256, &with.origin), (Some(true), &own.sha256, &Origin::Upload));
    assert_eq!((with.cluster.clone(), with.revision), (own.cluster.clone(), own.revision), "its own pages tell");
    let without = brought(&stage, &whole[..whole.len() - 32], None, "old rack").await.expect("taken in");
    assert_eq!((without.is_good(), without.sealed_by_etcd, without.cluster), (true, None, None));
    assert_eq!(without.revision, own.revision);
    assert!(without.name.contains("-old-rack-"), "{}", without.name);
    stage.console.stop().await;
}

#[tokio::test]
async fn a_foreign_database_tells_which_etcd_it_is_of() {
    const OWN: &[u8] = b"clusterVersion3.5.0";
    let stage = Stage::raise(1, 0).await;
    // Members tell each other their versions a moment after they have started.
    let whole = until_some(PATIENCE, "a database that names its etcd", async || {
        let file = std::fs::read(stage.vault_dir().join(stage.taken().await.name)).expect("the file");
        file.windows(OWN.len()).any(|found| found == OWN).then_some(file)
    })
    .await;
    let told = |row: Snapshot| row.etcd();
    assert_eq!(told(brought(&stage, &whole, None, "own").await.expect("taken in")).as_deref(), Some("3.5"));
    // As 3.6 writes it; without etcd's digest, which would be another.
    let mut newer = whole[..whole.len() - 32].to_vec();
    while let Some(at) = newer.windows(OWN.len()).position(|found| found == OWN) {
        newer[at + OWN.len() - 5..][..5].copy_from_slice(b"3.6.0");
    }
    assert_eq!(told(brought(&stage, &newer, None, "newer").await.expect("taken in")).as_deref(), Some("3.6"));
    stage.console.stop().await;
}

#[tokio::test]
async fn an_upload_that_is_cut_or_is_no_database_leaves_nothing() {
    let stage = Stage::raise(1, 2).await;
    let own = stage.taken().await;
    let (files, whole) = (listed(&stage), std::fs::read(stage.vault_dir().join(&own.name)).expect("the file"));
    let cut = &whole[..whole.len() / 100 * 99];
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let length = Some(whole.len() as u64);
    for (bytes, announced) in
        [(cut, length), (cut, None), (&flipped[..], length), (&b""[..], Some(0)), (&b"nonsense"[..], None)]
    {
        let refused = brought(&stage, bytes, announced, "orders").await.expect_err("not whole");
        assert_eq!(refused.kind, ProblemKind::Invalid, "{refused:?}");
        assert_eq!((rows(&stage).await, listed(&stage)), (1, files.clone()), "{refused:?}");
    }
    stage.set_budget(own.bytes.0 + (1 << 20)).await;
    let full = brought(&stage, &whole, None, "orders").await.expect_err("no room");
    assert_eq!((full.kind, rows(&stage).await, listed(&stage)), (ProblemKind::Conflict, 1, files));
    stage.console.stop().await;
}

#[tokio::test]
async fn an_upload_is_cancelled_by_whoever_looks_at_the_list_and_ends_with_the_console() {
    let stage = Stage::raise(1, 2).await;
    let own = stage.taken().await;
    let (files, whole) = (listed(&stage), std::fs::read(stage.vault_dir().join(&own.name)).expect("the file"));
    let coming = async || {
        let found = stage.store.snapshots_taking().await.expect("rows").pop();
        found.filter(|_| listed(&stage).iter().any(|name| name.ends_with(".part")))
    };
    let upload = stalled(&stage, &whole[..whole.len() / 2]);
    let row = until_some(PATIENCE, "the upload is on its way", coming).await;
    let orders = orders::record(&stage.etcd).id;
    assert_eq!((&row.cluster, row.whose()), (&None, Some(&orders)), "it claims nothing, and is not everybody's");
    stage.console.backups.cancel_snapshot(&stage.taking().await, &row.id).await.expect("cancelled");
    let told = upload.await.expect("answered").expect_err("cancelled");
    assert!(told.kind == ProblemKind::Conflict && told.title.contains("was cancelled"), "{told:?}");
    assert_eq!((rows(&stage).await, listed(&stage)), (1, files.clone()));
    assert_eq!(stage.audited(&row.name).await, ["snapshot.cancel"]);
    let upload = stalled(&stage, &whole[..whole.len() / 2]);
    until_some(PATIENCE, "the upload is on its way", coming).await;
    stage.console.stop().await;
    let told = upload.await.expect("answered").expect_err("the console stops");
    assert!(told.title.contains("shutting down"), "{told:?}");
    assert_eq!((rows(&stage).await, listed(&stage)), (1, files));
}

#[tokio::test]
async fn a_compressed_snapshot_is_stored_uncompressed_within_the_budget() {
    let stage = Stage::raise(1, 2).await;
    let own = stage.taken().await;
    let gzip = std::process::Command::new("gzip").arg("-1c").arg(stage.vault_dir().join(&own.name)).output();
    let gzip = gzip.expect("gzip runs").stdout;
    let stored = brought(&stage, &gzip, Some(gzip.len() as u64), "orders").await.expect("uploaded");
    assert_eq!((stored.bytes, &stored.sha256, stored.sealed_by_etcd), (own.bytes, &own.sha256, Some(true)));

    let files = listed(&stage);
    let truncated = brought(&stage, &gzip[..gzip.len() - 4], None, "orders").await.expect_err("truncated");
    assert_eq!(truncated.fields[0].field, "file", "{truncated:?}");
    // The upload never ends, so only the size in the database's header can cause the refusal.
    stage.set_budget(2 * own.bytes.0 + own.bytes.0 / 2).await;
    let full = stalled(&stage, &gzip[..gzip.len() / 4]).await.expect("answered").expect_err("over the budget");
    assert_eq!((full.kind, rows(&stage).await, listed(&stage)), (ProblemKind::Conflict, 2, files));
    stage.console.stop().await;
}
