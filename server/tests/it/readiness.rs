//! The readiness list of a real cluster: who may change it, and the steps that need no form.

use crate::support::{Api, App, assert_contains_all};
use quorate_domain::Role;
use quorate_etcd::etcd_client::PutOptions;
use quorate_testkit::etcd::{CALL_TIMEOUT, ETCD_3_5, EtcdCluster};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, SECRET_ACCESS_KEY, Server};
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::time::Duration;

async fn step(api: &Api, cluster: &str, code: &str) -> Value {
    let list = api.get(&format!("/clusters/{cluster}/readiness")).await;
    list["steps"].find_by("code", code).clone()
}

async fn wait_for_status(api: &Api, cluster: &str, code: &str, status: &str) {
    let description = format!("{code} is {status}");
    until(Duration::from_secs(60), &description, async || step(api, cluster, code).await["status"] == status).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_marks_a_step_as_not_needed_and_reverses_that_with_audit_records() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
    let id = app.api_as(Role::Admin, true).await.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let (viewer, operator) = (app.api_as(Role::Viewer, false).await, app.api_as(Role::Operator, false).await);
    let (path, body) = (format!("/clusters/{id}/finding-settings"), json!({"not_needed": ["tls"]}));

    assert_eq!(viewer.try_put(&path, body.clone()).await.0, StatusCode::FORBIDDEN);
    assert_eq!(step(&viewer, &id, "tls").await["status"], "open");
    assert_eq!(operator.try_put(&path, body).await.0, StatusCode::OK);
    assert_eq!(step(&viewer, &id, "tls").await["status"], "not_needed");

    let again = json!({"id": id, "step": "tls", "is_needed": true});
    assert_eq!(app.logged_in("operator").await.call("set_step_needed", again).await, StatusCode::OK);
    assert_eq!(step(&viewer, &id, "tls").await["status"], "open");
    let log = app.audit_log().await.join("\n");
    assert_contains_all(&log, &["cluster.finding_settings", "tls not needed", "defaults"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_backups_and_a_drill_start_with_one_call_each_and_authentication_is_noticed() {
    let (app, etcd, s3) = tokio::join!(App::with_users(), EtcdCluster::start(1), Server::start());
    let (api, admin) = (app.api_as(Role::Admin, true).await, app.logged_in("admin").await);
    let id = api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let endpoint = format!("http://{}", s3.address);
    let place = json!({"kind": "s3", "endpoint": endpoint, "bucket": BUCKET, "access_key_id": ACCESS_KEY_ID});
    let storage =
        json!({"name": "remote", "place": place, "secret_access_key": SECRET_ACCESS_KEY, "encryption": "none"});
    let vault = api.post("/vaults", storage).await["id"].clone();

    assert_eq!(admin.call("back_up_to", json!({"id": id, "vault": vault})).await, StatusCode::OK);
    // A bucket on loopback may be on the console's own disk.
    wait_for_status(&api, &id, "backups", "unknown").await;
    until(Duration::from_secs(60), "a snapshot in the bucket", async || {
        api.get("/snapshots?state=good").await.items().any(|snapshot| snapshot["vault"] == vault)
    })
    .await;
    assert_eq!(admin.call("test_restore", json!({"id": id})).await, StatusCode::OK);
    wait_for_status(&api, &id, "restore_test", "done").await;
    let schedules = api.get(&format!("/clusters/{id}/schedules")).await;
    assert!(schedules[0]["given"]["vault"] == vault && schedules[1].is_null(), "{schedules}");

    wait_for_status(&api, &id, "authentication", "open").await;
    // An inspection follows each operation that ends later than the previous one.
    app.clock.advance(1000);
    api.run("set_authentication", json!({"cluster": id, "enabled": true})).await;
    wait_for_status(&api, &id, "authentication", "done").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_folder_without_a_user_and_the_v2_api_keep_their_steps_open_and_fail_checks() {
    let flags = ["--enable-v2".to_owned()];
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start_with_flags(ETCD_3_5, 1, &flags));
    let client = etcd.client(0);
    let put = client.call(CALL_TIMEOUT, async |etcd| {
        let lease = etcd.lease_client().grant(600, None).await?.id();
        etcd.kv_client().put("/apps/billing/lock", "x", Some(PutOptions::new().with_lease(lease))).await?;
        Ok(etcd.kv_client().put("/apps/orders/1", "x", None).await?)
    });
    put.await.expect("written");
    let api = app.api_as(Role::Admin, true).await;
    let id = api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let add = async |name: &str| {
        let request = json!({"name": name, "client": "grpc", "prefixes": [format!("/apps/{name}/")]});
        api.post(&format!("/clusters/{id}/applications"), request).await
    };
    let mut params = json!({"cluster": id, "enabled": true});

    add("orders").await;
    until(Duration::from_secs(60), "the other folder is reported", async || {
        step(&api, &id, "applications").await["detail"].expect_str().contains("1 folder without a user")
    })
    .await;
    let plan = api.plan("set_authentication", params.clone()).await;
    for name in ["folder_login", "open_v2_api"] {
        assert_eq!(plan["checks"].find_by("name", name)["verdict"], "fail", "{name}");
    }

    add("billing").await;
    wait_for_status(&api, &id, "applications", "done").await;
    params["accept"] = json!(["open_v2_api"]);
    app.clock.advance(1000);
    api.run("set_authentication", params).await;
    until(Duration::from_secs(60), "only the v2 keys are open", async || {
        let step = step(&api, &id, "authentication").await;
        step["status"] == "open" && step["detail"].expect_str().starts_with("enable-v2 is on")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_judges_the_steps_by_the_users_that_it_has_just_read() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
    let api = app.api_as(Role::Admin, true).await;
    let id = api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    wait_for_status(&api, &id, "authentication", "open").await;
    wait_for_status(&api, &id, "client_versions", "not_applicable").await;

    let role = json!({"permissions": [{"key": "/invoices/", "access": "readwrite"}]});
    api.try_put(&format!("/clusters/{id}/etcd-roles/clerks"), role).await.assert_success();
    api.try_put(&format!("/clusters/{id}/etcd-users/billing"), json!({"roles": ["clerks"]})).await.assert_success();

    let report = api.get("/report").await;
    assert_eq!(report["clusters"][0]["readiness"]["steps"].find_by("code", "applications")["status"], "done");
}
