//! Databases that real etcds wrote, of each line: both ways of reading say what etcd said itself.

use quorate_bolt::{Parts, Said, Shown, Streamed, said};
use quorate_etcd::etcd_client::{self, CompactionOptions};
use quorate_testkit::{
    etcd::{CALL, EtcdCluster, PATIENCE},
    until::until,
};

struct Held(Vec<u8>);

#[async_trait::async_trait]
impl Parts for Held {
    async fn part(&self, offset: u64, bytes: usize) -> Result<Vec<u8>, String> {
        let from = usize::try_from(offset).map_err(|error| error.to_string())?.min(self.0.len());
        Ok(self.0[from..self.0.len().min(from + bytes)].to_vec())
    }
}

fn shown(bytes: &[u8], chunk: usize) -> Shown {
    let mut streamed = Streamed::default();
    bytes.chunks(chunk).for_each(|chunk| streamed.update(chunk));
    streamed.shown()
}

fn streamed(bytes: &[u8], chunk: usize) -> Option<u64> {
    shown(bytes, chunk).revision
}

async fn put(cluster: &EtcdCluster, key: &str, bytes: usize) {
    let put = async |mut etcd: etcd_client::Client| Ok(etcd.put(key, vec![b'x'; bytes], None).await?);
    cluster.client(0).call(CALL, &put).await.expect("written");
}

async fn snapshot(cluster: &EtcdCluster) -> Vec<u8> {
    let client = cluster.client(0);
    let taken = client.call(PATIENCE, async |etcd| {
        let (mut stream, mut bytes) = (etcd.maintenance_client().snapshot().await?, Vec::new());
        while let Some(part) = stream.message().await? {
            bytes.extend_from_slice(part.blob());
        }
        Ok(bytes)
    });
    taken.await.expect("a snapshot")
}

/// What both say, which is the same however the bytes come.
async fn told(bytes: Vec<u8>) -> Option<u64> {
    let one = streamed(&bytes, 32 * 1024);
    for chunk in [1, 1000, 4096, bytes.len()] {
        assert_eq!(streamed(&bytes, chunk), one, "in chunks of {chunk}");
    }
    let Said { revision, consistent_index, .. } = said(&Held(bytes)).await.expect("a database");
    // One that nothing was written to yet may not say how far it has the log.
    assert!(consistent_index.is_some() || one.is_none_or(|revision| revision == 1), "{one:?}");
    assert_eq!(revision, one);
    one
}

#[tokio::test]
async fn the_revision_is_etcds_own_whatever_was_written_deleted_and_compacted() {
    for version in ["3.5.16", "3.5.30", "3.4.23"] {
        let cluster = EtcdCluster::start_version(version, 1).await;
        let revision = async || Some(cluster.status(0).await.expect("status").status.revision.0);
        assert!(matches!(told(snapshot(&cluster).await).await, None | Some(1)), "{version}: nothing was written");
        put(&cluster, "one", 10).await;
        assert_eq!(told(snapshot(&cluster).await).await, revision().await, "{version}: one key");
        // A tree of some depth, values that go over many pages, and the newest of them at the end.
        for n in 0..600 {
            put(&cluster, &format!("key/{n:04}"), if n % 40 == 39 { 60_000 + n } else { 400 }).await;
        }
        put(&cluster, "last", 1_000_000).await;
        assert_eq!(told(snapshot(&cluster).await).await, revision().await, "{version}: many keys");
        // The newest keys are gone, and so is all that would tell of them but the note of the compaction.
        let last = revision().await.expect("a revision");
        cluster
            .client(0)
            .call(CALL, async |mut etcd| {
                etcd.delete("last", None).await?;
                let options = CompactionOptions::new().with_physical();
                Ok(etcd.compact(i64::try_from(last + 1).unwrap_or_default(), Some(options)).await?)
            })
            .await
            .expect("compacted");
        assert_eq!(told(snapshot(&cluster).await).await, Some(last + 1), "{version}: compacted to the end");
        assert_eq!(revision().await, Some(last + 1));
    }
}

#[tokio::test]
async fn the_line_of_etcd_is_that_of_the_members_who_wrote_it() {
    for (version, line) in [("3.5.16", (3, 5)), ("3.5.30", (3, 5)), ("3.4.23", (3, 4))] {
        let cluster = EtcdCluster::start_version(version, 1).await;
        // Written once the members have told each other who they are.
        until(PATIENCE, "the database names its line", async || {
            shown(&snapshot(&cluster).await, 32 * 1024).line.is_some()
        })
        .await;
        for n in 0..200 {
            put(&cluster, &format!("key/{n:04}"), 2000).await;
        }
        let bytes = snapshot(&cluster).await;
        for chunk in [1000, 4096, bytes.len()] {
            assert_eq!(shown(&bytes, chunk).line, Some(line), "{version} in chunks of {chunk}");
        }
        // Of the same length, as 3.6 writes it.
        let newer = replaced(bytes, format!("{}.{}.0", line.0, line.1).as_bytes(), b"3.6.0");
        assert_eq!(shown(&newer, 4096).line, Some((3, 6)), "{version}");
    }
}

/// With other bytes wherever `old` stands behind the name of the cluster's version.
fn replaced(mut bytes: Vec<u8>, old: &[u8], new: &[u8]) -> Vec<u8> {
    let whole = [b"clusterVersion", old].concat();
    let found: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&whole)).collect();
    assert!(!found.is_empty());
    for at in found {
        bytes[at + whole.len() - old.len()..][..old.len()].copy_from_slice(new);
    }
    bytes
}

#[tokio::test]
async fn a_database_that_is_damaged_tells_no_revision_or_the_right_one() {
    let cluster = EtcdCluster::start(1).await;
    for n in 0..300 {
        put(&cluster, &format!("key/{n:04}"), 500).await;
    }
    let whole = snapshot(&cluster).await;
    let right = streamed(&whole, 32 * 1024);
    assert!(right.is_some());
    for cut in (0..whole.len()).step_by(whole.len() / 23) {
        let told = streamed(&whole[..cut], 32 * 1024);
        assert!(told.is_none() || told == right, "cut at {cut}: {told:?}");
    }
    let mut none = whole;
    for page in [0, 4096] {
        none[page + 20] ^= 1;
    }
    assert_eq!(streamed(&none, 32 * 1024), None);
}
