//! Commits the WALs of real members with the host's script, and opens them with `force-new-cluster`.

use super::{newest_segment, read_wal};
use crate::inspection::survivor::read::merge_segments;
use crate::plan::rescue::commit_wal_arguments;
use futures::future::join_all;
use quorate_domain::backups::snapshots::{WalCommit, WalState};
use quorate_etcd::etcd_client::{Client, GetOptions, MemberAddOptions};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const WRITERS: usize = 64;

async fn put(cluster: &EtcdCluster, member: usize, key: String, bytes: usize, timeout: Duration) -> bool {
    let put = async |mut etcd: Client| Ok(etcd.put(key.clone(), vec![b'x'; bytes], None).await?);
    cluster.client(member).call(timeout, &put).await.is_ok()
}

/// Returns a cluster whose leader has entries that it cannot commit, and that leader.
async fn cluster_with_a_tail(version: &str, adds_member: bool) -> (EtcdCluster, usize) {
    // The leader must accept all writes before it notices that it is alone.
    let mut cluster = EtcdCluster::start_with_flags(version, 3, &["--strict-reconfig-check=false".into()]).await;
    let leader = cluster.wait_for_leader_among(&[0, 1, 2]).await;
    assert!(put(&cluster, leader, "committed".into(), 1, CALL_TIMEOUT).await);
    let (client, timeout) = (cluster.client(leader), Duration::from_millis(500));
    for follower in (0..3).filter(|member| *member != leader) {
        cluster.member_mut(follower).kill();
    }

    let add = async |etcd: Client| {
        let options = MemberAddOptions::new().with_is_learner();
        Ok(etcd.cluster_client().member_add(["http://127.0.0.1:1".to_owned()], Some(options)).await?)
    };
    let writes = join_all((0..WRITERS).map(|n| put(&cluster, leader, format!("tail/{n}"), 1500, timeout)));
    tokio::join!(async { adds_member && client.call(timeout, &add).await.is_ok() }, writes);
    cluster.member_mut(leader).kill();
    (cluster, leader)
}

fn keys_in_wal(data: &Path) -> usize {
    let bytes = fs::read(newest_segment(data)).unwrap();
    bytes[..bytes.len().min(1 << 20)].windows(5).filter(|window| window == b"tail/").count()
}

fn run_script(data: &Path, commit: &WalCommit) -> bool {
    let script = concat!(include_str!("../../../plan/rescue/commit_wal.sh"), r#"commit_wal "./$1" "$2" "$3" "$4""#);
    let mut command = Command::new("sh");
    command.args(["-c", script, "sh"]).args(commit_wal_arguments(commit)).current_dir(data.join("member/wal"));
    command.status().unwrap().success()
}

async fn plan_commit(data: &Path) -> WalCommit {
    let segment = newest_segment(data);
    let mut summary = read_wal(&segment).await;
    let checksum = Command::new("cksum").stdin(fs::File::open(&segment).unwrap()).output().unwrap();
    summary.checksum = String::from_utf8(checksum.stdout).unwrap().trim().to_owned();
    summary.commit_all(segment.file_name().unwrap().to_str().unwrap()).unwrap()
}

async fn recovered_keys(cluster: &mut EtcdCluster, member: usize) -> usize {
    cluster.member_mut(member).add_flag("--force-new-cluster");
    cluster.member_mut(member).run();
    let count =
        async |mut etcd: Client| Ok(etcd.get("tail/", Some(GetOptions::new().with_prefix().with_count_only())).await?);
    let read = async || cluster.client(member).call(CALL_TIMEOUT, &count).await.ok();
    until_some(SETTLE_TIMEOUT, "the member serves its keys", read).await.count().try_into().unwrap()
}

async fn assert_tail_is_kept(version: &str) {
    for adds_member in [false, true] {
        let (mut cluster, leader) = cluster_with_a_tail(version, adds_member).await;
        let data = cluster.member(leader).data_dir();
        let (held, summary) = (keys_in_wal(&data), read_wal(&newest_segment(&data)).await);
        assert!(held > 0 && summary.commit < summary.last.map(|last| last.index), "{summary:?}");

        assert!(run_script(&data, &plan_commit(&data).await));
        assert_eq!(recovered_keys(&mut cluster, leader).await, held, "{version}");
    }
}

#[tokio::test]
async fn soak_uncommitted_entries_are_kept_on_every_release_line() {
    for version in ["3.5.16", "3.5.37", "3.6.18", "3.7.5"] {
        assert_tail_is_kept(version).await;
    }
}

#[tokio::test]
async fn soak_torn_record_drops_only_its_own_write() {
    let (mut cluster, leader) = cluster_with_a_tail("3.6.18", false).await;
    let data = cluster.member(leader).data_dir();
    let (held, end) = (keys_in_wal(&data), usize::try_from(plan_commit(&data).await.offset).unwrap());

    let mut bytes = fs::read(newest_segment(&data)).unwrap();
    bytes[end - 1100..].fill(0);
    fs::write(newest_segment(&data), bytes).unwrap();
    assert_eq!(read_wal(&newest_segment(&data)).await.end, WalState::PartialRecord);

    assert!(run_script(&data, &plan_commit(&data).await));
    assert_eq!(recovered_keys(&mut cluster, leader).await, held - 1);
}

#[tokio::test]
async fn soak_later_elections_do_not_matter_but_later_entries_are_never_cut() {
    let flags = ["--pre-vote=false".to_owned()];
    let mut cluster = EtcdCluster::start_with_flags("3.5.16", 2, &flags).await;
    let data = cluster.member(0).data_dir();
    let outdated = plan_commit(&data).await;
    assert!(put(&cluster, 0, "tail/0".into(), 1, CALL_TIMEOUT).await);

    cluster.member_mut(1).kill();
    let planned = plan_commit(&data).await;
    // The status has the term of the last applied entry, so only the WAL shows a vote.
    let end = usize::try_from(planned.offset).unwrap();
    let tail = || fs::read(newest_segment(&data)).unwrap()[end..end + 4096].to_vec();
    for _ in 0..2 {
        let before = tail();
        until(SETTLE_TIMEOUT, "the member votes", async || tail() != before).await;
    }
    cluster.member_mut(0).kill();

    assert_eq!(plan_commit(&data).await, planned);
    assert!(!run_script(&data, &outdated) && run_script(&data, &planned));
    assert_eq!(recovered_keys(&mut cluster, 0).await, 1);
}

#[tokio::test]
async fn soak_entries_before_a_new_segment_are_kept() {
    let mut cluster = EtcdCluster::start_version("3.7.5", 2).await;
    let leader = cluster.wait_for_leader_among(&[0, 1]).await;
    let data = cluster.member(leader).data_dir();
    // A segment ends after 64,000,000 bytes.
    for _ in 0..63 {
        assert!(put(&cluster, leader, "filler".into(), 1_000_000, CALL_TIMEOUT).await);
    }
    let full = newest_segment(&data);

    cluster.member_mut(1 - leader).kill();
    assert!(!put(&cluster, leader, "tail/0".into(), 1_200_000, Duration::from_secs(2)).await);
    cluster.member_mut(leader).kill();
    let newest = newest_segment(&data);
    assert!(!read_wal(&newest).await.has_entries);

    let summary = merge_segments(read_wal(&newest).await, read_wal(&full).await);
    assert!(run_script(&data, &summary.commit_all(newest.file_name().unwrap().to_str().unwrap()).unwrap()));
    assert_eq!(recovered_keys(&mut cluster, leader).await, 1);
}
