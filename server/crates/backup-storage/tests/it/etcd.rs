//! Snapshots of a real etcd: with its checksum, without it, and with each kind of damage.

use crate::support::{chunks, files, local_vault, private_dir};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use quorate_backup_storage::{ContentKind, FileSummary, Vault, VaultError};
use quorate_etcd::etcd_client::{Client, Error};
use quorate_testkit::etcd::EtcdCluster;

const NAME: &str = "20261123-181702-billing-etcd-backup.db";

/// Writes some keys and takes a snapshot.
async fn take_snapshot(cluster: &EtcdCluster) -> Vec<u8> {
    let mut client = Client::connect([cluster.member(0).client_url()], None).await.unwrap();
    for key in 0..400 {
        client.put(format!("key-{key}"), vec![b'v'; 1000], None).await.unwrap();
    }
    let responses = client.snapshot().await.unwrap();
    let chunks = stream::try_unfold(responses, async |mut responses| {
        Ok::<_, Error>(responses.message().await?.map(|response| (Bytes::copy_from_slice(response.blob()), responses)))
    });
    chunks.boxed().map_ok(|chunk| chunk.to_vec()).try_concat().await.unwrap()
}

async fn put(vault: &Vault, kind: ContentKind, bytes: &[u8]) -> Result<FileSummary, VaultError> {
    vault.put(NAME, kind, None, chunks(bytes, 32 * 1024)).await
}

#[tokio::test]
async fn accepts_intact_and_rejects_damaged_etcd_snapshots() {
    let mut cluster = EtcdCluster::start(1).await;
    let bytes = take_snapshot(&cluster).await;
    let dir = private_dir();
    let vault = local_vault(dir.path());
    let written = put(&vault, ContentKind::Snapshot, &bytes).await.unwrap();
    assert_eq!((written.bytes, written.etcd_checksum_valid), (bytes.len() as u64, Some(true)));
    vault.delete(NAME).await.unwrap();

    cluster.member_mut(0).kill();
    let copied = std::fs::read(cluster.member(0).data_dir().join("member/snap/db")).unwrap();
    let written = put(&vault, ContentKind::Database, &copied).await.unwrap();
    assert_eq!((written.bytes, written.etcd_checksum_valid), (copied.len() as u64, None));
    vault.delete(NAME).await.unwrap();

    let half = bytes.len() / 2;
    let mut flipped = bytes.clone();
    flipped[half] ^= 1;
    let page = half / 4096 * 4096;
    for (case, kind, damaged, expected_message) in [
        ("empty", ContentKind::Snapshot, &bytes[..0], "the file is empty"),
        ("flipped", ContentKind::Snapshot, &flipped[..], "the checksum that etcd appended"),
        ("flipped upload", ContentKind::Database, &flipped[..], "the checksum that etcd appended"),
        ("truncated", ContentKind::Snapshot, &bytes[..half + 7], "the file is truncated: "),
        ("truncated at a page boundary", ContentKind::Database, &bytes[..page], "the file is truncated: "),
        ("copy truncated at a page boundary", ContentKind::Database, &copied[..page], "the file is truncated: "),
        ("without checksum", ContentKind::Snapshot, &bytes[..bytes.len() - 32], "trailing SHA-256 checksum is missing"),
        ("other", ContentKind::Database, b"PK\x03\x04", "not an etcd database"),
    ] {
        let error = put(&vault, kind, damaged).await.unwrap_err();
        assert!(
            matches!(error, VaultError::Corrupt { .. }) && error.to_string().contains(expected_message),
            "{case}: {error}"
        );
        assert_eq!(files(dir.path()), [""; 0], "{case}");
    }
}
