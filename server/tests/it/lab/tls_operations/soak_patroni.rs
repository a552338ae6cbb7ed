//! A real Patroni must keep its primary during all TLS operations.

use crate::lab::cluster::LabCluster;
use crate::lab::patroni::{PATRONI_ETCD_LOGIN, Patroni};
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::json;

async fn assert_closing_http_is_refused(cluster: &LabCluster, operation: &str) {
    let (status, refusal) =
        cluster.env.app.request(Method::POST, &format!("/operations/{operation}/proceed"), None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refusal}");
    // The node is the only client. Its name mentions other programs if one of its connections was idle.
    let names = text(&refusal["title"]).split_once("would lose access: ").expect("a list").1.to_owned();
    assert!(names.starts_with("Patroni node pg1 of pg") && !names.contains(','), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn untouched_patroni_on_the_v2_api_keeps_plain_http_open() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"flags": {"enable-v2": "true"}}})).await;
    let endpoints = [format!("http://{}:2379", cluster.host(0).address)];
    let patroni = Patroni::start_on_v2(Patroni::pypi_bin_dir(&cluster.env.lab), &endpoints).await;
    patroni.patronictl("pause");

    let operation = cluster.start_until_waiting("enable_tls").await;
    // The member key can have expired while the only member restarted.
    cluster
        .env
        .app
        .wait_for(&format!("/clusters/{}/patroni", cluster.id), |found| found[0]["nodes"][0].is_object())
        .await;
    assert_closing_http_is_refused(&cluster, &operation).await;
}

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
    assert_closing_http_is_refused(&cluster, &operation).await;
    // Patroni takes a new lease for the new TTL.
    patroni.patch_config(r#"{"ttl": 40}"#).await;
    patroni.assert_primary_uninterrupted().await;
    assert_closing_http_is_refused(&cluster, &operation).await;

    // This machine is not a registered host, so the restart is not visible.
    patroni.switch_endpoints(&endpoints("https"), &cluster.issue_client_certificate("patroni").await).await;
    let survey = cluster.env.app.get(&format!("/operations/{operation}/clients")).await;
    let node = survey["clients"].find_by("patroni_node", "pg1");
    assert!(node["status"] == "not_moved" && text(&node["reason"]).starts_with("No restart is visible"), "{survey}");
    cluster.env.app.finish_with_action(&operation, "proceed?accept=plain_http_clients").await;
    patroni.assert_primary_uninterrupted().await;

    let node = cluster.get("/patroni").await[0]["nodes"][0].clone();
    assert!(node["role"] == "leader" && node["state"] == "running" && node["version"].is_string(), "{node}");

    assert!(!warnings("rolling_restart").await.contains("patronictl"), "Patroni is paused already");
    patroni.patronictl("resume");
    assert!(warnings("rolling_restart").await.contains("`patronictl pause pg`"));

    cluster.run("set_authentication", json!({"cluster": cluster.id, "enabled": true})).await;
    patroni.assert_primary_uninterrupted().await;
    assert!(!warnings("renew_certificates").await.contains("patronictl"));
    let main_pid = "systemctl show --property=MainPID etcd";
    let pid = cluster.exec(0, main_pid).await;
    cluster.run("renew_certificates", cluster.params()).await;
    assert_eq!(cluster.exec(0, main_pid).await, pid, "a renewal that restarts members would need the warning");
    patroni.assert_primary_uninterrupted().await;

    patroni.patronictl("pause");
    let operation = cluster.start_until_waiting("rotate_ca").await;
    patroni.assert_primary_uninterrupted().await;
    patroni.switch_endpoints(&endpoints("https"), &cluster.issue_client_certificate("patroni").await).await;
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    patroni.patronictl("resume");
    patroni.assert_primary_uninterrupted().await;
}
