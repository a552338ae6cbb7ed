//! Changes that a playbook or a person makes outside the console, and files that the console shares with them.

use super::alerts::finding;
use super::cluster::LabCluster;
use quorate_testkit::until::{until, until_some};
use serde_json::json;
use std::time::Duration;

/// Longer than the interval of the checks that run once a minute.
const SLOW_CHECK: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread")]
async fn soak_quota_that_was_reverted_on_all_hosts_is_shown_and_repaired() {
    let cluster = LabCluster::adopted("yaml", 1, 1).await;
    cluster.run("repair_drift", cluster.params()).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"quota": "4294967296"}})).await;
    cluster.exec(0, "sed -i s/4294967296/99999999/ /etc/etcd/*.*; systemctl restart etcd").await;
    until(SLOW_CHECK, "the view shows the quota", async || cluster.view().await["quota"] == "99999999").await;
    let drift = cluster.get("/configurations").await[0]["drift"][0].clone();
    assert_eq!((&drift["what"], &drift["expected"]), (&json!("quota-backend-bytes"), &json!("4294967296")));
    cluster.run("repair_drift", cluster.params()).await;
    assert_eq!(cluster.get("/configurations").await[0]["drift"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_cluster_on_the_endpoint_of_a_removed_member_is_critical() {
    let cluster = LabCluster::with_hosts(2, 2).await;
    let removed = cluster.host(1);
    cluster.exec(1, "cp /etc/etcd/etcd.conf /root/etcd.conf").await;
    cluster.remove_member(removed).await;
    let bootstrap =
        "sed '/^initial-cluster:/d; /^initial-cluster-state/s/existing/new/' /root/etcd.conf >/etc/etcd/etcd.conf
        rm /root/etcd.conf; systemctl start etcd";
    cluster.exec(1, bootstrap).await;
    let split = until_some(SLOW_CHECK, "the cluster is found", async || finding(&cluster, "split_cluster").await).await;
    assert_eq!((&split["severity"], &split["subject"]), (&json!("critical"), &json!(removed.name)), "{split}");
}
