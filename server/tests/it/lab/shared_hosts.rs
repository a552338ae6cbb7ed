//! Hosts on which another tool, such as an Ansible playbook, also manages etcd.

use super::cluster::LabCluster;

/// Does what a playbook does to a stopped etcd, and prints the unit's state.
const PLAYBOOK: &str = "sed -i '/^initial-cluster-state/s/existing/new/' /etc/etcd/etcd.conf
    systemctl daemon-reload; timeout 20 systemctl enable --quiet --now etcd; systemctl is-active etcd; true";

#[tokio::test(flavor = "multi_thread")]
async fn soak_fenced_host_cannot_start_etcd_until_it_is_added_again() {
    let (cluster, params) = LabCluster::without_quorum().await;
    cluster.run_and_proceed("rescue_cluster", params).await;
    cluster.env.lab.start(cluster.host(1)).await;
    cluster.wait_until_host_is_idle(1).await;
    assert_eq!(cluster.exec(1, PLAYBOOK).await, "inactive\n");

    cluster.wait_healthy(1).await;
    cluster.run("add_member", cluster.add_params(1)).await;
    cluster.wait_healthy(2).await;
    assert_eq!(cluster.exec(1, "ls /etc/systemd/system/etcd.service.d").await, "quorate.conf\n");
}
