//! Tests on databases written by real etcd 3.4 and 3.5 members. The streaming and random-access readers must agree with
//! etcd's own status.

use quorate_bolt::{
    DatabaseMetadata, ReadAt, StreamMetadata, StreamScanner, Writer, consistent_index_offset, read_metadata,
};
use quorate_etcd::etcd_client::{self, CompactionOptions};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;

struct MemoryFile(Vec<u8>);

#[async_trait::async_trait]
impl ReadAt for MemoryFile {
    async fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, String> {
        let from = usize::try_from(offset).map_err(|error| error.to_string())?.min(self.0.len());
        Ok(self.0[from..self.0.len().min(from + len)].to_vec())
    }
}

fn scan(bytes: &[u8], chunk_size: usize) -> StreamMetadata {
    let mut scanner = StreamScanner::default();
    bytes.chunks(chunk_size).for_each(|chunk_size| scanner.update(chunk_size));
    scanner.finish()
}

fn scanned_revision(bytes: &[u8], chunk_size: usize) -> Option<u64> {
    scan(bytes, chunk_size).revision
}

async fn put(cluster: &EtcdCluster, key: &str, bytes: usize) {
    let put = async |mut etcd: etcd_client::Client| Ok(etcd.put(key, vec![b'x'; bytes], None).await?);
    cluster.client(0).call(CALL_TIMEOUT, &put).await.expect("written");
}

async fn snapshot(cluster: &EtcdCluster) -> Vec<u8> {
    let client = cluster.client(0);
    let download = client.call(SETTLE_TIMEOUT, async |etcd| {
        let (mut stream, mut bytes) = (etcd.maintenance_client().snapshot().await?, Vec::new());
        while let Some(part) = stream.message().await? {
            bytes.extend_from_slice(part.blob());
        }
        Ok(bytes)
    });
    download.await.expect("a snapshot")
}

/// Returns the revision, and asserts that both readers and all chunk sizes agree on it.
async fn read_revision(bytes: Vec<u8>) -> Option<u64> {
    let scanned = scanned_revision(&bytes, 32 * 1024);
    for chunk_size in [1, 1000, 4096, bytes.len()] {
        assert_eq!(scanned_revision(&bytes, chunk_size), scanned, "in chunks of {chunk_size}");
    }
    let DatabaseMetadata { revision, consistent_index, .. } =
        read_metadata(&MemoryFile(bytes)).await.expect("a database");
    // A database without writes may have no consistent index yet.
    assert!(consistent_index.is_some() || scanned.is_none_or(|revision| revision == 1), "{scanned:?}");
    assert_eq!(revision, scanned);
    scanned
}

#[tokio::test]
async fn soak_revision_matches_etcd_after_writes_deletes_and_compaction() {
    for version in ["3.5.16", "3.5.30", "3.4.23"] {
        let cluster = EtcdCluster::start_version(version, 1).await;
        let revision = async || Some(cluster.status(0).await.expect("status").status.revision.0);
        assert!(
            matches!(read_revision(snapshot(&cluster).await).await, None | Some(1)),
            "{version}: nothing was written"
        );
        put(&cluster, "one", 10).await;
        assert_eq!(read_revision(snapshot(&cluster).await).await, revision().await, "{version}: one key");
        // Build a tree with several levels and overflow pages, with the newest large value at the end.
        for n in 0..600 {
            put(&cluster, &format!("key/{n:04}"), if n % 40 == 39 { 60_000 + n } else { 400 }).await;
        }
        put(&cluster, "last", 1_000_000).await;
        assert_eq!(read_revision(snapshot(&cluster).await).await, revision().await, "{version}: many keys");
        // Delete and compact the newest key, so that only the compaction marker records the revision.
        let last = revision().await.expect("a revision");
        cluster
            .client(0)
            .call(CALL_TIMEOUT, async |mut etcd| {
                etcd.delete("last", None).await?;
                let options = CompactionOptions::new().with_physical();
                Ok(etcd.compact(i64::try_from(last + 1).unwrap_or_default(), Some(options)).await?)
            })
            .await
            .expect("compacted");
        assert_eq!(read_revision(snapshot(&cluster).await).await, Some(last + 1), "{version}: compacted to the end");
        assert_eq!(revision().await, Some(last + 1));
    }
}

#[tokio::test]
async fn etcd_version_matches_the_member_that_wrote_the_database() {
    for (version, major_minor) in [("3.5.16", (3, 5)), ("3.5.30", (3, 5)), ("3.4.23", (3, 4))] {
        let cluster = EtcdCluster::start_version(version, 1).await;
        // etcd writes the cluster version after the members have exchanged their versions.
        until(SETTLE_TIMEOUT, "the database contains the cluster version", async || {
            scan(&snapshot(&cluster).await, 32 * 1024).etcd_version.is_some()
        })
        .await;
        for n in 0..200 {
            put(&cluster, &format!("key/{n:04}"), 2000).await;
        }
        let bytes = snapshot(&cluster).await;
        for chunk_size in [1000, 4096, bytes.len()] {
            assert_eq!(scan(&bytes, chunk_size).etcd_version, Some(major_minor), "{version} in chunks of {chunk_size}");
        }
        // Patch in a 3.6 version string, which has the same length.
        let newer =
            replace_cluster_version(bytes, format!("{}.{}.0", major_minor.0, major_minor.1).as_bytes(), b"3.6.0");
        assert_eq!(scan(&newer, 4096).etcd_version, Some((3, 6)), "{version}");
    }
}

/// Replaces `old` with `new` wherever it follows the `clusterVersion` key.
fn replace_cluster_version(mut bytes: Vec<u8>, old: &[u8], new: &[u8]) -> Vec<u8> {
    let pattern = [b"clusterVersion", old].concat();
    let offsets: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&pattern)).collect();
    assert!(!offsets.is_empty());
    for at in offsets {
        bytes[at + pattern.len() - old.len()..][..old.len()].copy_from_slice(new);
    }
    bytes
}

#[tokio::test]
async fn damaged_database_never_gives_a_wrong_revision() {
    let cluster = EtcdCluster::start(1).await;
    for n in 0..300 {
        put(&cluster, &format!("key/{n:04}"), 500).await;
    }
    let intact = snapshot(&cluster).await;
    let expected = scanned_revision(&intact, 32 * 1024);
    assert!(expected.is_some());
    for cut in (0..intact.len()).step_by(intact.len() / 23) {
        let revision = scanned_revision(&intact[..cut], 32 * 1024);
        assert!(revision.is_none() || revision == expected, "cut at {cut}: {revision:?}");
    }
    let mut corrupt = intact;
    for page in [0, 4096] {
        corrupt[page + 20] ^= 1;
    }
    assert_eq!(scanned_revision(&corrupt, 32 * 1024), None);
}

#[tokio::test]
async fn consistent_index_is_found_in_an_inline_bucket_on_a_page_and_below_a_branch() {
    for other_bytes in [0, 1000, 5000] {
        let mut writer = Writer::new(std::io::Cursor::new(Vec::new())).unwrap();
        writer.put(b"confState", &vec![b'x'; other_bytes]).unwrap();
        writer.put(b"consistent_index", &3_u64.to_be_bytes()).unwrap();
        writer.put(b"term", &vec![b'x'; other_bytes]).unwrap();
        writer.end_bucket(b"meta").unwrap();
        let mut file = MemoryFile(writer.finish().unwrap().into_inner());

        let offset = usize::try_from(consistent_index_offset(&file).await.unwrap()).unwrap();
        file.0[offset..offset + 8].copy_from_slice(&u64::MAX.to_be_bytes());
        assert_eq!(read_metadata(&file).await.unwrap().consistent_index, Some(u64::MAX), "{other_bytes}");
    }
}
