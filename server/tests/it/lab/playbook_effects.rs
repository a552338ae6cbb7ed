//! Changes that a playbook or a person makes outside the console, and files that the console shares with them.

use super::alerts::finding;
use super::cluster::LabCluster;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::{until, until_some};
use serde_json::json;
use std::time::Duration;

/// Longer than the interval of the checks that run once a minute.
const PERIODIC_CHECK_TIMEOUT: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread")]
async fn soak_backend_quota_changed_outside_the_console_is_reported_as_drift_and_repaired() {
    let cluster = LabCluster::adopted("yaml", 1, 1).await;
    cluster.run("repair_drift", cluster.params()).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"quota": "4294967296"}})).await;
    cluster.exec(0, "sed -i s/4294967296/99999999/ /etc/etcd/*.*; systemctl restart etcd").await;
    until(PERIODIC_CHECK_TIMEOUT, "the view shows the quota", async || cluster.view().await["quota"] == "99999999")
        .await;
    let drift = cluster.get("/configurations").await[0]["drift"][0].clone();
    assert_eq!((&drift["what"], &drift["expected"]), (&json!("quota-backend-bytes"), &json!("4294967296")));
    cluster.run("repair_drift", cluster.params()).await;
    assert_eq!(cluster.get("/configurations").await[0]["drift"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_cluster_on_the_endpoint_of_a_removed_member_raises_a_critical_finding() {
    let cluster = LabCluster::with_hosts(2, 2).await;
    let removed = cluster.host(1);
    cluster.exec(1, "cp /etc/etcd/etcd.conf /root/etcd.conf").await;
    cluster.remove_member(removed).await;
    let bootstrap =
        "sed '/^initial-cluster:/d; /^initial-cluster-state/s/existing/new/' /root/etcd.conf >/etc/etcd/etcd.conf
        rm /root/etcd.conf; systemctl start etcd";
    cluster.exec(1, bootstrap).await;
    let split =
        until_some(PERIODIC_CHECK_TIMEOUT, "the cluster is found", async || finding(&cluster, "split_cluster").await)
            .await;
    assert_eq!((&split["severity"], &split["subject"]), (&json!("critical"), &json!(removed.name)), "{split}");
}

/// Starts a second etcd that shares the member's binary and CA file, as Kubespray does for Kubernetes events.
const START_EVENTS_ETCD_SCRIPT: &str = r#"ca=$(sed -n 's/^ETCD_TRUSTED_CA_FILE=//p' /etc/etcd.env)
cat >/etc/systemd/system/etcd-events.service <<END
[Service]
Type=notify
ExecStart=/usr/local/bin/etcd --data-dir=/var/lib/etcd/events --trusted-ca-file=$ca --listen-peer-urls=http://127.0.0.1:2382 --listen-client-urls=http://127.0.0.1:2383 --advertise-client-urls=http://127.0.0.1:2383
END
systemctl daemon-reload; systemctl start etcd-events"#;

#[tokio::test(flavor = "multi_thread")]
async fn soak_ca_rotation_is_refused_while_another_unit_uses_the_ca_file() {
    let cluster = LabCluster::adopted("env-root", 1, 1).await;
    cluster.exec(0, START_EVENTS_ETCD_SCRIPT).await;
    let plan = cluster.plan("rotate_ca", cluster.params()).await;
    cluster
        .exec(0, "systemctl stop etcd-events; rm /etc/systemd/system/etcd-events.service; systemctl daemon-reload")
        .await;
    let check = plan["checks"].find_by("name", "shared_files");
    assert_eq!(check["verdict"], "fail", "{check}");
    assert!(check["answer"].expect_str().contains("etcd-events.service"), "{check}");
}
