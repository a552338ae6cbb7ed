//! A real Patroni must keep its primary during all TLS operations.

use crate::lab::cluster::LabCluster;
use crate::lab::patroni::{PATRONI_ETCD_LOGIN, Patroni};
use quorate_testkit::json::ReplyExt;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn patroni_keeps_committing_through_all_tls_operations_and_with_authentication() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    let endpoints = |scheme: &str| -> Vec<String> {
        cluster.env.lab.hosts().iter().map(|host| format!("{scheme}://{}:2379", host.address)).collect()
    };
    let mut patroni = Patroni::start(Patroni::pypi_bin_dir(&cluster.env.lab), &endpoints("http"), None).await;
    cluster.assert_activity_is_harmless().await;
    let role = json!({"permissions": [{"key": "/service/", "access": "readwrite"}]});
    cluster.put("/etcd-roles/patroni", role).await.assert_success();
    cluster
        .put("/etcd-users/patroni", json!({"password": PATRONI_ETCD_LOGIN.1, "roles": ["patroni"]}))
        .await
        .assert_success();

    let warnings = async |kind| cluster.plan(kind, cluster.params()).await["warnings"].to_string();
    assert!(!warnings("rolling_restart").await.contains("patronictl"));
    assert!(warnings("enable_tls").await.contains("`patronictl pause pg`"));
    patroni.patronictl("pause");

    let operation = cluster.start_until_waiting("enable_tls").await;
    patroni.assert_primary_uninterrupted().await;
    patroni.switch_endpoints(&endpoints("https"), &cluster.issue_client_certificate("patroni").await).await;
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    patroni.assert_primary_uninterrupted().await;

    assert!(warnings("rolling_restart").await.contains("`patronictl pause pg`"));

    cluster.run("set_authentication", json!({"cluster": cluster.id, "enabled": true})).await;
    patroni.assert_primary_uninterrupted().await;
    assert!(!warnings("renew_certificates").await.contains("patronictl"));
    let main_pid = "systemctl show --property=MainPID etcd";
    let pid = cluster.exec(0, main_pid).await;
    cluster.run("renew_certificates", cluster.params()).await;
    assert_eq!(cluster.exec(0, main_pid).await, pid, "a renewal that restarts members would need the warning");
    patroni.assert_primary_uninterrupted().await;

    let operation = cluster.start_until_waiting("rotate_ca").await;
    patroni.assert_primary_uninterrupted().await;
    patroni.switch_endpoints(&endpoints("https"), &cluster.issue_client_certificate("patroni").await).await;
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    patroni.patronictl("resume");
    patroni.assert_primary_uninterrupted().await;
}
