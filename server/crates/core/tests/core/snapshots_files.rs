//! Snapshot files: partial downloads, uploads, and interrupted transfers.

use crate::support::Fixture;
use crate::support::snapshots::truncate;
use bytes::Bytes;
use futures::{StreamExt, stream};
use quorate_core::Actor;
use quorate_core::backups::snapshots::{DownloadRange, NewUpload};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::{Problem, ProblemKind, Scope};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until_some;

async fn download_bytes(fixture: &Fixture, row: &Snapshot, range: DownloadRange) -> Vec<u8> {
    let download = fixture.console.backups.download_snapshot(&fixture.global_permit().await, &row.id).await.unwrap();
    assert_eq!((download.bytes(), download.name()), (row.bytes.0, row.name.as_str()));
    assert_eq!(download.etag(), format!("\"{}\"", row.sha256));
    let chunks: Vec<_> = download.read(range).await.unwrap().collect().await;
    chunks.into_iter().flat_map(|chunk| chunk.unwrap()).collect()
}

/// Starts an upload that sends `bytes` and then stalls.
fn start_stalled_upload(fixture: &Fixture, bytes: &[u8]) -> tokio::task::JoinHandle<Result<Snapshot, Problem>> {
    let (console, chunk) = (fixture.console.clone(), Bytes::copy_from_slice(bytes));
    let cluster = Some(fixture.id.clone());
    tokio::spawn(async move {
        let permit = console.auth.permit(&Actor::cli(), Scope::Global).await.unwrap();
        let upload_request = NewUpload { cluster, ..NewUpload::default() };
        let body = stream::iter([Ok::<_, std::io::Error>(chunk)]).chain(stream::pending());
        console.backups.upload_snapshot(&permit, upload_request, body).await.map_err(Problem::from)
    })
}

/// Uploads `bytes` in chunks. `declared_size` is the length that the sender claims.
async fn upload_bytes(
    fixture: &Fixture,
    bytes: &[u8],
    declared_size: Option<u64>,
    name: &str,
) -> Result<Snapshot, Problem> {
    let cluster = (name == "orders").then(|| fixture.id.clone());
    let upload_request = NewUpload { cluster, vault: None, name: name.into(), bytes: declared_size, database: None };
    fixture.upload_in_chunks(upload_request, bytes, 60_000).await
}

/// The stored files, except the `.part` file through which a background content check replaces an existing manifest.
fn stored_files(fixture: &Fixture) -> Vec<String> {
    let replaces_manifest = |name: &str| {
        name.split_once(".manifest.json.")
            .is_some_and(|(snapshot, _)| fixture.vault_dir().join(format!("{snapshot}.manifest.json")).exists())
    };
    fixture.files().into_iter().filter(|name| !replaces_manifest(name)).collect()
}

#[tokio::test]
async fn ranged_download_matches_the_stored_file_and_is_audited_once() {
    let fixture = Fixture::with_data(1, 2).await;
    let row = fixture.take_snapshot().await;
    let contents = fixture.contents(&row);
    let half = row.bytes.0 / 2;
    let mut parts = download_bytes(&fixture, &row, DownloadRange::Part(0..half)).await;
    parts.extend(download_bytes(&fixture, &row, DownloadRange::Part(half..row.bytes.0)).await);
    assert!(parts == contents, "the two ranges equal the file");
    let actions = fixture.audited_actions(&row.name).await;
    assert_eq!(
        actions.iter().filter(|action| *action == "snapshot.download").count(),
        1,
        "a continued download is not audited again"
    );
    fixture.console.stop().await;
}

#[tokio::test]
async fn archive_with_a_backup_directory_stores_the_snapshot_and_two_snapshots_need_a_choice() {
    let fixture = Fixture::with_data(1, 1).await;
    let row = fixture.take_snapshot().await;
    let (snapshot, directory) = (fixture.contents(&row), tempfile::tempdir().unwrap());
    std::fs::create_dir_all(directory.path().join("member/snap")).unwrap();
    let database = &snapshot[..snapshot.len() - 32];
    for (name, content) in [("member/snap/db", database), ("snapshot.db", &snapshot[..]), ("old.db", &snapshot[..])] {
        std::fs::write(directory.path().join(name), content).unwrap();
    }
    let upload = async |names: [&str; 2], database| {
        let tar = std::process::Command::new("tar").current_dir(directory.path()).arg("-czf-").args(names).output();
        fixture.upload_in_chunks(NewUpload { database, ..NewUpload::default() }, &tar.unwrap().stdout, 60_000).await
    };
    let stored = upload(["member", "snapshot.db"], None).await.unwrap();
    assert!(stored.etcd_checksum_valid == Some(true) && fixture.contents(&stored) == snapshot);

    let before = stored_files(&fixture);
    let problem = upload(["old.db", "snapshot.db"], None).await.unwrap_err();
    assert_eq!((problem.readings[1].label.as_str(), stored_files(&fixture)), ("2. snapshot.db", before));
    assert_eq!(upload(["old.db", "snapshot.db"], Some(2)).await.unwrap().sha256, row.sha256);
    fixture.console.stop().await;
}

#[tokio::test]
async fn missing_or_truncated_file_marks_the_snapshot_as_failed() {
    let fixture = Fixture::with_data(1, 1).await;
    let (truncated, missing) = (fixture.take_snapshot().await, fixture.take_snapshot().await);
    truncate(&fixture.vault_dir().join(&truncated.name), truncated.bytes.0 - 1);
    std::fs::remove_file(fixture.vault_dir().join(&missing.name)).unwrap();
    for row in [truncated, missing] {
        let rejected = fixture.try_download(&row.id).await;
        assert!(rejected.is_err());
        let current = fixture.row(&row.id).await;
        assert_eq!(current.state, SnapshotState::Failed, "{}", current.problem);
        let second_attempt = fixture.try_download(&row.id).await;
        assert_eq!(second_attempt.unwrap_err().kind, ProblemKind::Conflict);
    }
    fixture.console.stop().await;
}

#[tokio::test]
async fn upload_is_accepted_with_or_without_the_etcd_checksum() {
    let fixture = Fixture::with_data(1, 2).await;
    let original = fixture.take_snapshot().await;
    let contents = fixture.contents(&original);
    let with_checksum = upload_bytes(&fixture, &contents, Some(contents.len() as u64), "orders").await.unwrap();
    assert_eq!(
        (with_checksum.etcd_checksum_valid, &with_checksum.sha256, &with_checksum.origin),
        (Some(true), &original.sha256, &SnapshotOrigin::Upload)
    );
    assert_eq!(
        (with_checksum.cluster.clone(), with_checksum.revision),
        (original.cluster.clone(), original.revision),
        "the revision is read from the database"
    );
    let without_checksum = upload_bytes(&fixture, &contents[..contents.len() - 32], None, "old rack").await.unwrap();
    assert_eq!(
        (without_checksum.is_good(), without_checksum.etcd_checksum_valid, without_checksum.cluster),
        (true, None, None)
    );
    assert_eq!(without_checksum.revision, original.revision);
    assert!(without_checksum.name.contains("-old-rack-"), "{}", without_checksum.name);
    fixture.console.stop().await;
}

#[tokio::test]
async fn etcd_version_is_read_from_an_uploaded_database() {
    const VERSION_RECORD: &[u8] = b"clusterVersion3.5.0";
    let fixture = Fixture::with_data(1, 0).await;
    // The cluster version is written shortly after the members start.
    let contents = until_some(SETTLE_TIMEOUT, "the database contains the cluster version", async || {
        let file = std::fs::read(fixture.vault_dir().join(fixture.take_snapshot().await.name)).unwrap();
        file.windows(VERSION_RECORD.len()).any(|window| window == VERSION_RECORD).then_some(file)
    })
    .await;
    let version_label_of = |row: Snapshot| row.version_label();
    assert_eq!(version_label_of(upload_bytes(&fixture, &contents, None, "own").await.unwrap()).as_deref(), Some("3.5"));
    // Rewrite the version as etcd 3.6 stores it, and drop etcd's checksum, which would no longer match.
    let mut newer = contents[..contents.len() - 32].to_vec();
    while let Some(offset) = newer.windows(VERSION_RECORD.len()).position(|window| window == VERSION_RECORD) {
        newer[offset + VERSION_RECORD.len() - 5..][..5].copy_from_slice(b"3.6.0");
    }
    assert_eq!(version_label_of(upload_bytes(&fixture, &newer, None, "newer").await.unwrap()).as_deref(), Some("3.6"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn truncated_or_invalid_upload_leaves_no_files() {
    let fixture = Fixture::with_data(1, 2).await;
    let original = fixture.take_snapshot().await;
    let (files, contents) = (stored_files(&fixture), fixture.contents(&original));
    let truncated = &contents[..contents.len() / 100 * 99];
    let mut flipped = contents.clone();
    flipped[contents.len() / 2] ^= 1;
    let length = Some(contents.len() as u64);
    for (bytes, declared_size) in
        [(truncated, length), (truncated, None), (&flipped[..], length), (&b""[..], Some(0)), (&b"nonsense"[..], None)]
    {
        let rejected = upload_bytes(&fixture, bytes, declared_size, "orders").await.unwrap_err();
        assert_eq!(rejected.kind, ProblemKind::Invalid, "{rejected:?}");
        assert_eq!((fixture.rows().await.len(), stored_files(&fixture)), (1, files.clone()), "{rejected:?}");
    }
    fixture.set_vault_size_limit(original.bytes.0 + (1 << 20)).await;
    let over_budget = upload_bytes(&fixture, &contents, None, "orders").await.unwrap_err();
    assert_eq!(
        (over_budget.kind, fixture.rows().await.len(), stored_files(&fixture)),
        (ProblemKind::Conflict, 1, files)
    );
    fixture.console.stop().await;
}

#[tokio::test]
async fn upload_can_be_cancelled_and_ends_when_the_console_stops() {
    let fixture = Fixture::with_data(1, 2).await;
    let original = fixture.take_snapshot().await;
    let (files, contents) = (stored_files(&fixture), fixture.contents(&original));
    let upload_in_progress = async || {
        let in_progress = fixture.store.snapshots_in_progress().await.unwrap().pop();
        in_progress.filter(|_| stored_files(&fixture).iter().any(|name| name.ends_with(".part")))
    };
    let upload = start_stalled_upload(&fixture, &contents[..contents.len() / 2]);
    let row = until_some(SETTLE_TIMEOUT, "the upload is in progress", upload_in_progress).await;
    let orders = fixture.id.clone();
    assert_eq!((&row.cluster, row.owning_cluster()), (&None, Some(&orders)), "an upload takes no claim");
    fixture.console.backups.cancel_snapshot(&fixture.permit().await, &row.id).await.unwrap();
    let problem = upload.await.unwrap().unwrap_err();
    assert!(problem.kind == ProblemKind::Conflict && problem.title.contains("was cancelled"), "{problem:?}");
    assert_eq!((fixture.rows().await.len(), stored_files(&fixture)), (1, files.clone()));
    assert_eq!(fixture.audited_actions(&row.name).await, ["snapshot.cancel"]);
    let upload = start_stalled_upload(&fixture, &contents[..contents.len() / 2]);
    until_some(SETTLE_TIMEOUT, "the upload is in progress", upload_in_progress).await;
    fixture.console.stop().await;
    let problem = upload.await.unwrap().unwrap_err();
    assert!(problem.title.contains("shutting down"), "{problem:?}");
    assert_eq!((fixture.rows().await.len(), stored_files(&fixture)), (1, files));
}

#[tokio::test]
async fn gzip_upload_is_stored_uncompressed_and_rejected_if_that_exceeds_the_size_limit() {
    let fixture = Fixture::with_data(1, 2).await;
    let original = fixture.take_snapshot().await;
    let gzip = std::process::Command::new("gzip").arg("-1c").arg(fixture.vault_dir().join(&original.name)).output();
    let gzip = gzip.unwrap().stdout;
    let stored = upload_bytes(&fixture, &gzip, Some(gzip.len() as u64), "orders").await.unwrap();
    assert_eq!(
        (stored.bytes, &stored.sha256, stored.etcd_checksum_valid),
        (original.bytes, &original.sha256, Some(true))
    );

    let files = stored_files(&fixture);
    let truncated = upload_bytes(&fixture, &gzip[..gzip.len() - 4], None, "orders").await.unwrap_err();
    assert_eq!(truncated.fields[0].field, "file", "{truncated:?}");
    // The upload never ends, so only the size in the database's header can cause the refusal.
    fixture.set_vault_size_limit(2 * original.bytes.0 + original.bytes.0 / 2).await;
    let over_budget = start_stalled_upload(&fixture, &gzip[..gzip.len() / 4]).await.unwrap().unwrap_err();
    assert_eq!(
        (over_budget.kind, fixture.rows().await.len(), stored_files(&fixture)),
        (ProblemKind::Conflict, 2, files)
    );
    fixture.console.stop().await;
}
