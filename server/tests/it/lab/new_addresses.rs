//! Recovery of a cluster whose hosts all have new IP addresses.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::lab::{LabHost, logins};
use serde_json::{Value, json};

const ETCDCTL: &str =
    "etcdctl --cacert=/etc/etcd/tls/ca.crt --cert=/etc/etcd/tls/member.crt --key=/etc/etcd/tls/member.key";

/// Returns an unused IP address for the host: 10.77.0.11N for lab host N, whose usual address is 10.77.0.1N. No cleanup
/// is needed, because the host's network is recreated when the next test reserves the host.
fn new_address(host: &LabHost) -> String {
    format!("10.77.0.11{}", host.number)
}

/// Installs a TLS cluster with one key, renumbers its hosts, and enters their new SSH addresses. Also returns the
/// parameters of the recovery that the finding offers.
async fn renumbered_cluster() -> (LabCluster, Value) {
    let env = LabEnv::new(3).await;
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let cluster = LabCluster::install(env, 3, params).await;
    cluster.exec(0, &format!("{ETCDCTL} --endpoints=https://localhost:2379 put app/key kept")).await;
    for (index, host) in cluster.env.lab.hosts().iter().enumerate() {
        let (old, new) = (&host.address, new_address(host));
        let script = format!(
            "set -e; systemctl kill --signal=KILL etcd; systemctl stop etcd
             ip address del {old}/24 dev eth0; ip address add {new}/24 dev eth0; systemctl start --no-block etcd"
        );
        cluster.exec(index, &script).await;
        let (app, path) = (&cluster.env.app, format!("/hosts/{}", cluster.env.host_ids[index]));
        let before = app.get(&path).await;
        let target = format!("{}@{new}:22", logins::SUDO);
        let edit = json!({"name": host.name, "target": target, "elevation": before["elevation"]});
        let (status, after) = app.try_put(&path, edit).await;
        assert!(status.is_success(), "{after}");
        assert_eq!(after["trust"], before["trust"], "the host keeps its pinned keys");
    }
    cluster.env.app.post(&format!("/clusters/{}/diagnosis", cluster.id), json!({})).await;
    let finding = cluster
        .wait_for_finding(|finding| {
            let causes = text(&finding["evidence"]).matches("the host's addresses are now").count();
            finding["fix"] == "rescue_cluster" && causes >= 3
        })
        .await;
    (cluster, finding["fix_params"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_suggested_by_a_finding_moves_a_tls_cluster_to_new_ip_addresses() {
    let (cluster, params) = renumbered_cluster().await;
    let urls = cluster.env.lab.hosts().iter().map(|host| format!("https://{}:2379", new_address(host)));
    let endpoints = urls.collect::<Vec<_>>().join(",");
    let plan = cluster.plan("rescue_cluster", params.clone()).await;
    assert!(plan.to_string().contains(&format!("New client endpoints: {endpoints}")), "{plan}");

    cluster.run_and_proceed("rescue_cluster", params).await;
    cluster.wait_healthy(3).await;
    let etcdctl = format!("{ETCDCTL} --endpoints={endpoints}");
    cluster.exec(0, &format!("{etcdctl} endpoint health --cluster")).await;
    assert_eq!(cluster.exec(0, &format!("{etcdctl} get app/key --print-value-only")).await, "kept\n");
    let config = cluster.exec(0, "cat /etc/etcd/etcd.conf").await;
    assert!(cluster.env.lab.hosts().iter().all(|host| !config.contains(&format!("{}:", host.address))), "{config}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_rollback_of_a_quorum_recovery_to_new_addresses_restores_the_config_and_certificate() {
    let (cluster, params) = renumbered_cluster().await;
    let checksums = "sha256sum /etc/etcd/etcd.conf /etc/etcd/tls/member.crt /etc/etcd/tls/member.key";
    let before = cluster.exec(0, checksums).await;
    let operation = cluster.env.app.run_until("waiting", "rescue_cluster", params).await;
    assert_ne!(cluster.exec(0, checksums).await, before);
    cluster.env.app.roll_back(&operation).await;
    assert_eq!(cluster.exec(0, checksums).await, before);
}
