//! Whether an adopted cluster gets a continuous backup.

use crate::support::{Api, App, until};
use quorate_domain::Role;
use quorate_domain::json_u64::JsonU64;
use quorate_etcd::Range;
use quorate_etcd::etcd_client::Permission;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::json::{ValueExt, start_request_body};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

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

/// Makes encrypted storage the default. Its files are in the returned directory.
async fn encrypt_storage(admin: &Api) -> TempDir {
    let dir = tempfile::tempdir().expect("temporary directory");
    let place = json!({"kind": "local", "directory": dir.path().join("storage")});
    let vault = admin.post("/vaults", json!({"name": "encrypted", "place": place, "encryption": "generate"})).await;
    admin.call_ok(Method::PUT, "/console/default-vault", json!({"vault": vault["id"]})).await;
    dir
}

/// Writes the history of a Kubernetes cluster that renews a Lease at each of `seconds`, after a write of `bytes`.
async fn write_kubernetes(etcd: &EtcdCluster, seconds: &[u8], bytes: usize) {
    let client = etcd.client(0);
    client.canary_put(b"/k8s/prod/namespaces/kube-system", b"k8s", SETTLE_TIMEOUT).await.expect("written");
    let object = vec![b'x'; bytes];
    for second in seconds {
        let mut lease = b"k8s\0\x0a\x07\x12\x05Lease\x12\x06\x12\x04\x22\x02\x08".to_vec();
        lease.push(*second);
        client.canary_put(b"/k8s/prod/configmaps/shop/a", &object, SETTLE_TIMEOUT).await.expect("written");
        client.canary_put(b"/k8s/prod/leases/kube-node-lease/a", &lease, SETTLE_TIMEOUT).await.expect("written");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_with_a_low_write_rate_is_recorded_as_reviewed() {
    let ((_app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    let _storage = encrypt_storage(&admin).await;
    write_kubernetes(&etcd, &[10, 12], 1_000_000).await;
    let revision = etcd.client(0).range(&Range::single("a"), SETTLE_TIMEOUT).await.expect("read").revision;
    etcd.client(0).compact(JsonU64(revision.unsigned_abs()), SETTLE_TIMEOUT).await.expect("compacted");
    write_kubernetes(&etcd, &[20, 30, 40], 30_000).await;

    let plan = admin.plan("adopt_cluster", json!({"name": "orders", "endpoint": etcd.member(0).client_url()})).await;
    assert!(plan["notes"].to_string().contains("about 10 MiB of log per hour"), "{}", plan["notes"]);

    write_kubernetes(&etcd, &[41, 42, 43, 44, 45, 46], 1_000_000).await;
    let started = admin.post("/operations", start_request_body("adopt_cluster", &plan)).await;
    admin.wait_until_done(started["operation"].expect_str()).await;
    let path = format!("/clusters/{}/continuous-backup", admin.get("/clusters").await[0]["id"].expect_str());
    assert_eq!(admin.get(&path).await["enabled"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_with_an_unknown_or_high_write_rate_is_recorded_only_on_request() {
    let ((_app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    let _storage = encrypt_storage(&admin).await;
    for (seconds, reason) in [(&[][..], "is not known"), (&[10, 15, 20][..], "writes too much")] {
        write_kubernetes(&etcd, seconds, 1_000_000).await;
        let plan =
            admin.plan("adopt_cluster", json!({"name": "orders", "endpoint": etcd.member(0).client_url()})).await;
        assert!(plan["notes"].to_string().contains(reason), "{}", plan["notes"]);
        assert_eq!(plan["params"]["continuous_backup"], false);
    }

    let (_, path) = adopt(&admin, &etcd, json!({"continuous_backup": true})).await;
    assert_eq!(admin.get(&path).await["enabled"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_is_not_recorded_to_unencrypted_storage_by_default() {
    let ((_app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    write_kubernetes(&etcd, &[10, 20, 30], 30_000).await;

    let (notes, path) = adopt(&admin, &etcd, json!({})).await;
    assert!(notes.contains("storage is not encrypted"), "{notes}");
    assert_eq!(admin.get(&path).await["enabled"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_readiness_list_offers_recording_for_kubernetes_with_an_estimate() {
    let ((_app, admin), etcd) = tokio::join!(console(), EtcdCluster::start(1));
    write_kubernetes(&etcd, &[10, 20, 30], 30_000).await;
    let (_, path) = adopt(&admin, &etcd, json!({})).await;

    let readiness = path.replace("continuous-backup", "readiness");
    let has_estimate = async || admin.get(&readiness).await["steps"].to_string().contains("10 MiB of log per hour");
    until("the readiness list has the estimate", has_estimate).await;
    admin.call_ok(Method::PUT, &path, json!({"enabled": true})).await;
    assert_eq!(admin.get(&readiness).await["steps"].find_by("code", "continuous_backup")["status"], "done");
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
