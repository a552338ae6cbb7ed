//! In-place restore and quorum recovery of an adopted cluster with TLS, authentication and a separate WAL directory.

use super::foreign::{Layout, PASSWORD, UnmanagedCluster};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_in_place_restore_and_quorum_recovery_preserve_keys_and_etcd_authentication() {
    let unmanaged = UnmanagedCluster::new([Layout::SeparateWal; 3]).await;
    let anonymous_etcdctl = unmanaged.etcdctl();
    let root_etcdctl = format!("{anonymous_etcdctl} --user='root:{PASSWORD}'");
    let cluster = unmanaged.adopt().await;
    let lab = &cluster.env.lab;
    let first = &lab.hosts()[0];
    let etcdctl = async |args: &str| lab.exec(first, &format!("{root_etcdctl} {args}")).await;
    etcdctl("put app/1 one").await;
    etcdctl("put app/2 two").await;
    let original_keys = etcdctl("get '' --prefix").await;
    let assert_original_state = async || {
        assert_eq!(etcdctl("get '' --prefix").await, original_keys);
        let anonymous_read = lab.try_exec(first, &format!("{anonymous_etcdctl} get app/1")).await;
        assert!(!anonymous_read.status.success());
        assert_eq!(lab.exec(first, "ls /srv/etcd/member").await, "snap\n", "the WAL stays in its own directory");
        let listing = lab.exec(first, "ls -A /srv/etcd /srv/wal").await;
        assert!(!listing.contains(".restore") && !listing.contains(".rescue"), "{listing}");
    };

    let snapshot = cluster.take_verified_snapshot_id().await;
    etcdctl("del app/1").await;
    etcdctl("put app/2 later").await;
    let bump = json!({"by": "revisions", "number": "1000000"});
    let restore = json!({"cluster": cluster.id, "snapshot": snapshot, "bump": bump});
    cluster.run_and_proceed("restore_in_place", restore).await;
    cluster.wait_healthy(3).await;
    assert_original_state().await;

    for host in &lab.hosts()[1..] {
        lab.kill(host).await;
    }
    let recovery_params = json!({"cluster": cluster.id, "unfenced": &cluster.env.host_ids[1..], "bump": bump});
    cluster.run_and_proceed("rescue_cluster", recovery_params).await;
    cluster.wait_healthy(1).await;
    assert_original_state().await;
}
