//! Restore to a new cluster on a host that already has etcd, but no etcdutl.

use super::cluster::LabCluster;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_to_a_new_cluster_uploads_etcdutl_and_removes_it_afterwards() {
    let cluster = LabCluster::with_hosts(2, 1).await;
    cluster.exec(0, "etcdctl put kept yes").await;
    let archive =
        format!("{}/v3.5.16/etcd-v3.5.16-linux-$(dpkg --print-architecture).tar.gz", cluster.env.lab.mirror());
    let unpack = "tar -xz -C /usr/bin --strip-components=1 --no-same-owner --wildcards '*/etcd' '*/etcdctl'";
    cluster.exec(1, &format!("curl -fsS {archive} | {unpack}")).await;
    let mut install = cluster.env.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    install["source"] = json!({"from": "installed"});

    cluster
        .run(
            "restore_new",
            json!({"snapshot": cluster.take_verified_snapshot_id().await, "purpose": "copy", "install": install}),
        )
        .await;

    assert_eq!(cluster.exec(1, "etcdctl get kept --print-value-only").await, "yes\n");
    assert_eq!(cluster.exec(1, "find /usr/bin -name etcdutl -o -name '.quorate-*'").await, "");
}
