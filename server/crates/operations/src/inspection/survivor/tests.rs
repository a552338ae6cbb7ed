//! Tests that read data directories written by real etcd 3.4 and 3.5 members.

mod replay;

use super::{read, wal};
use async_trait::async_trait;
use quorate_bolt::{self as bolt, ReadAt};
use quorate_domain::backups::snapshots::{SurvivingData, WalState};
use quorate_etcd::etcd_client;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until_some;
use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

struct LocalFile(PathBuf);

#[async_trait]
impl ReadAt for LocalFile {
    async fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, String> {
        let mut file = fs::File::open(&self.0).expect("the file is readable");
        file.seek(SeekFrom::Start(offset)).expect("the file is readable");
        let mut buffer = Vec::new();
        file.take(len as u64).read_to_end(&mut buffer).expect("the file is readable");
        Ok(buffer)
    }
}

fn newest_segment(data: &Path) -> PathBuf {
    let files = fs::read_dir(data.join("member/wal")).expect("a log").map(|entry| entry.expect("an entry").path());
    files.filter(|path| path.extension().is_some_and(|end| end == "wal")).max().expect("a segment")
}

async fn read_wal(path: &Path) -> wal::WalSummary {
    read::read_segment(&LocalFile(path.to_owned())).await.expect("read")
}

async fn read_data_dir(data: &Path) -> SurvivingData {
    let log = read_wal(&newest_segment(data)).await;
    let database = bolt::read_metadata(&LocalFile(data.join("member/snap/db"))).await;
    read::surviving_data(log, database, 0, 0)
}

async fn write_keys(cluster: &EtcdCluster, keys: usize, bytes: usize) {
    for i in 0..keys {
        let (key, value) = (format!("key/{i:05}"), vec![b'x'; bytes]);
        let put = async |mut etcd: etcd_client::Client| Ok(etcd.put(key.clone(), value.clone(), None).await?);
        cluster.client(0).call(CALL_TIMEOUT, &put).await.expect("written");
    }
}

#[tokio::test]
async fn raft_index_read_from_a_live_or_killed_members_data_dir_matches_its_endpoint_status() {
    for version in ["3.5.16", "3.5.30", "3.4.23"] {
        let mut cluster = EtcdCluster::start_version(version, 1).await;
        write_keys(&cluster, 120, 2000).await;
        let response = cluster.status(0).await.expect("status");
        let (status, cluster_id) = (response.status, format!("{:x}", response.cluster_id));
        let data = cluster.member(0).data_dir();
        // etcd commits its database ten times a second. It acknowledges a write before it updates the applied index, so
        // compare with the commit index.
        let live = until_some(SETTLE_TIMEOUT, "the consistent index reaches the commit index", async || {
            let current = read_data_dir(&data).await;
            (current.consistent_index == Some(status.raft_index)).then_some(current)
        })
        .await;
        assert_eq!((live.revision, &live.etcd_cluster), (Some(status.revision), &cluster_id), "{version}");
        assert!(live.is_usable(), "{version}: {live:?}");
        write_keys(&cluster, 30, 50).await;
        let status = cluster.status(0).await.expect("status").status;
        cluster.member_mut(0).kill();
        let dead = read_data_dir(&data).await;
        let last = dead.last.expect("an entry");
        assert_eq!((last.term, last.index), (status.raft_term, status.raft_index), "{version}");
        assert!(dead.commit <= Some(last.index) && dead.consistent_index <= Some(last.index), "{version}: {dead:?}");
        assert!(dead.revision <= Some(status.revision) && dead.revision >= live.revision, "{version}: {dead:?}");
        assert_eq!(dead.log_end, WalState::Intact, "{version}");
    }
}

#[tokio::test]
async fn truncated_wal_has_fewer_entries_and_a_flipped_bit_is_reported_as_damage() {
    let mut cluster = EtcdCluster::start(1).await;
    write_keys(&cluster, 20, 300).await;
    cluster.member_mut(0).kill();
    let segment = newest_segment(&cluster.member(0).data_dir());
    let intact = read_wal(&segment).await;
    let bytes = fs::read(&segment).expect("read");
    let written = bytes.iter().rposition(|byte| *byte != 0).expect("a non-zero byte") + 1;
    let copy = segment.with_extension("copy");
    let mut last = None;
    for end in (written - 900..written).step_by(100) {
        fs::write(&copy, &bytes[..end]).expect("written");
        let summary = read_wal(&copy).await;
        assert_ne!(summary.end, WalState::Damaged, "cut at {end}: {summary:?}");
        assert!(summary.last.is_some() && summary.last >= last && summary.last <= intact.last, "cut at {end}");
        last = summary.last;
    }
    let mut flipped = bytes;
    flipped[written - 500] ^= 0x10;
    fs::write(&copy, &flipped).expect("written");
    let summary = read_wal(&copy).await;
    assert_eq!(summary.end, WalState::Damaged, "{summary:?}");
    assert!(summary.last < intact.last && summary.problem.contains("etcd cannot open it"), "{summary:?}");
}

#[tokio::test]
async fn stopped_follower_has_an_older_last_entry_and_a_corrupt_database_is_reported() {
    let mut cluster = EtcdCluster::start(3).await;
    let leader = cluster.wait_for_leader_among(&[0, 1, 2]).await;
    let behind = (leader + 1) % 3;
    cluster.member_mut(behind).kill();
    write_keys_via_member(&cluster, leader).await;
    for i in 0..3 {
        cluster.member_mut(i).kill();
    }
    let data_of = async |i: usize| read_data_dir(&cluster.member(i).data_dir()).await;
    let (first, second) = (data_of(leader).await, data_of(behind).await);
    assert!(first.last > second.last, "{first:?} {second:?}");
    let path = cluster.member(leader).data_dir().join("member/snap/db");
    let mut bytes = fs::read(&path).expect("read");
    for page in [0, 4096] {
        bytes[page + 20] ^= 1;
    }
    fs::write(&path, &bytes).expect("written");
    let broken = data_of(leader).await;
    assert!(!broken.db_problem.is_empty() && !broken.is_usable(), "{broken:?}");
    fs::write(&path, b"").expect("written");
    assert!(!data_of(leader).await.db_problem.is_empty());
}

async fn write_keys_via_member(cluster: &EtcdCluster, member: usize) {
    for i in 0..10 {
        let key = format!("later/{i}");
        let put = async |mut etcd: etcd_client::Client| Ok(etcd.put(key.clone(), "v", None).await?);
        cluster.client(member).call(CALL_TIMEOUT, &put).await.expect("written");
    }
}
