//! Whether an adopted cluster gets a continuous backup.

use crate::support::{Api, App, until};
use quorate_domain::Role;
use quorate_etcd::etcd_client::Permission;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};

async fn console() -> (App, Api) {
    let app = App::with_users().await;
    let admin = app.api_as(Role::Admin, true).await;
    (app, admin)
}

/// Adopts the cluster with `params`. Returns the notes of the plan, and the path of the continuous backup.
async fn adopt(admin: &Api, etcd: &EtcdCluster, mut params: Value) -> (String, String) {
    (params["name"], params["endpoint"]) = (json!("orders"), json!(etcd.member(0).client_url()));
    let plan = admin.post("/plans", json!({"kind": "adopt_cluster", "params": params})).await;
    admin.run("adopt_cluster", params).await;
    let path = format!("/clusters/{}/continuous-backup", admin.get("/clusters").await[0]["id"].expect_str());
    (plan["notes"].to_string(), path)
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_cluster_is_recorded_by_default() {
    let ((app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    let (_, path) = adopt(&admin, &etcd, json!({})).await;

    until("recording has begun", async || admin.get(&path).await["windows"][0].is_object()).await;
    let status = admin.get(&path).await;
    assert_eq!((&status["retention_hours"], &status["max_log_mib"]), (&json!(72), &json!(4096)));
    assert!(app.audit_log().await.join("\n").contains("continuous_backup.enable"));
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_can_decline_continuous_backup_or_ask_for_it_alone() {
    let etcd = EtcdCluster::start(1).await;
    for (params, enabled) in [
        (json!({"continuous_backup": false}), false),
        (json!({"daily_backup": false}), false),
        (json!({"daily_backup": false, "continuous_backup": true}), true),
    ] {
        let (_app, admin) = console().await;
        let (_, path) = adopt(&admin, &etcd, params.clone()).await;
        assert_eq!(admin.get(&path).await["enabled"], enabled, "{params}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn continuous_backup_is_only_offered_for_kubernetes() {
    let ((_app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    etcd.client(0).canary_put(b"/k8s/prod/namespaces/kube-system", b"k8s", SETTLE_TIMEOUT).await.expect("written");

    let (notes, path) = adopt(&admin, &etcd, json!({})).await;
    assert!(notes.contains("stays off, because Kubernetes"), "{notes}");
    assert_eq!(admin.get(&path).await["enabled"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn continuous_backup_is_only_offered_if_the_etcd_user_cannot_read_all_keys() {
    let ((_app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    let client = etcd.client(0);
    let add_user = client.call(SETTLE_TIMEOUT, async |etcd| {
        let mut auth = etcd.auth_client();
        auth.role_add("reader").await?;
        auth.role_grant_permission("reader", Permission::read("quorate/").with_prefix()).await?;
        auth.user_add("reader", "secret", None).await?;
        auth.user_grant_role("reader", "reader").await?;
        Ok(())
    });
    add_user.await.expect("the user is added");
    etcd.enable_auth(0).await;

    let access = admin.post("/credentials", json!({"user": "reader", "password": "secret"})).await["id"].clone();
    let (notes, path) = adopt(&admin, &etcd, json!({"access": access})).await;
    assert!(notes.contains("may not read all keys"), "{notes}");
    assert_eq!(admin.get(&path).await["enabled"], false);
}
