//! Changes that a playbook or a person makes outside the console, and files that the console shares with them.

use super::cluster::LabCluster;
use quorate_testkit::until::until;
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
