//! Restore and quorum recovery on etcd 3.6 hosts that have no etcdutl.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::lab::logins;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_and_recovery_upload_etcdutl_and_remove_it_afterwards() {
    let env = LabEnv::with_login(2, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
    env.lab.build_layout("yaml+fast+v3.6.18", 2).await;
    let params = env.adopt_params().await;
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(2).await;
    for host in 0..2 {
        cluster.exec(host, "rm -f /usr/bin/etcdutl /usr/local/bin/etcdutl").await;
    }
    cluster.env.etcdctl(0, "put /key before").await;
    let snapshot = cluster.take_snapshot().await;
    cluster.env.etcdctl(0, "put /key after").await;
    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot["id"]})).await;
    cluster.wait_healthy(2).await;

    cluster.env.lab.kill(cluster.host(1)).await;
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_healthy(1).await;
    assert_eq!(cluster.env.etcdctl(0, "get --print-value-only /key").await, "before\n");
    assert_eq!(cluster.exec(0, "find /usr/bin /usr/local/bin -name etcdutl -o -name '.quorate-*'").await, "");
}
