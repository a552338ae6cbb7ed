//! Drift and its repair in adopted clusters.

use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use serde_json::{Value, json};

/// The names of the drifted items of all members, sorted.
async fn drifted_item_names(cluster: &LabCluster) -> Vec<String> {
    let report = cluster.get("/configurations").await;
    assert!(!report.to_string().contains("s3cret"), "{report}");
    let mut names = Vec::new();
    for member in report.items() {
        assert_eq!((&member["problem"], &member["not_here"]), (&json!(""), &json!("")), "{member}");
        names.extend(member["drift"].items().map(|item: &Value| text(&item["what"])));
    }
    names.sort();
    names
}

/// Asserts that drift is detected and repaired. `break_script` must change the cluster token of one member.
async fn assert_drift_is_repaired(layout: &str, break_script: &str) {
    let cluster = LabCluster::adopted(layout, 3, 3).await;
    cluster.put("/managed-by", json!({"managed_by": "Ansible"})).await.assert_success();
    assert_eq!(drifted_item_names(&cluster).await, [""; 0], "the playbook owns initial-cluster-state");
    cluster.put("/managed-by", json!({"managed_by": ""})).await.assert_success();
    assert_eq!(drifted_item_names(&cluster).await, ["initial-cluster-state"; 3], "paths and units are not drift");
    cluster.exec(1, break_script).await;
    assert_eq!(drifted_item_names(&cluster).await[3..], ["initial-cluster-token"]);
    cluster.run("repair_drift", cluster.params()).await;
    assert_eq!(drifted_item_names(&cluster).await, [""; 0]);
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"auto_compaction_hours": 0}})).await;
    assert_eq!(drifted_item_names(&cluster).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_config_drift_in_an_environment_file_that_contains_etcdctl_credentials() {
    let script = "printf 'ETCDCTL_USER=root:s3cret\\nETCD_INITIAL_CLUSTER_TOKEN=other' >>/etc/etcd.env";
    assert_drift_is_repaired("env-root", script).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_config_drift_in_the_etcd_flags_of_a_systemd_unit() {
    assert_drift_is_repaired("flags", "sed -i 's/cluster-token./&other/' /etc/systemd/system/etcd.service").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_drift_in_yaml_with_a_wildcard_address() {
    assert_drift_is_repaired("any-address", "echo 'initial-cluster-token: other' >>/etc/etcd/etcd.conf").await;
}
