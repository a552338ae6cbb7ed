//! The setup checklist on the cluster list.

use crate::support::{App, until};
use quorate_domain::Role;
use quorate_testkit::etcd::EtcdCluster;
use reqwest::StatusCode;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn checklist_is_shown_to_admins_until_it_is_dismissed() {
    let app = App::with_users().await;
    let (admin, operator) = (app.logged_in("admin").await, app.logged_in("operator").await);
    assert!(admin.html("/").await.contains("Setup checklist"));
    assert!(!operator.html("/").await.contains("Setup checklist"));
    for name in ["get_checklist", "confirm_master_key_saved", "dismiss_checklist"] {
        assert_eq!(operator.call(name, json!({})).await, StatusCode::FORBIDDEN, "{name}");
    }

    let mut expected = json!({"hosts": false, "cluster": false, "snapshot": false, "colleague": true, "remote_backups": false, "console_backups": false, "channel": false, "master_key": false});
    assert_eq!(admin.rpc_json("get_checklist", json!({})).await, expected);
    expected["master_key"] = json!(true);
    assert_eq!(admin.rpc_json("confirm_master_key_saved", json!({})).await, expected);

    assert_eq!(admin.call("dismiss_checklist", json!({})).await, StatusCode::OK);
    assert_eq!(admin.rpc_json("get_checklist", json!({})).await, Value::Null);
    assert!(!admin.html("/").await.contains("Setup checklist"));
    let log = app.audit_log().await.join("\n");
    assert!(log.contains("checklist.confirm") && log.contains("checklist.dismiss"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_test_without_a_schedule_takes_a_snapshot_at_once() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
    let api = app.api_as(Role::Admin, true).await;
    let id = api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let admin = app.logged_in("admin").await;
    assert_eq!(admin.call("test_restore", json!({"id": id})).await, StatusCode::OK);

    until("the snapshot is good", async || api.get("/snapshots").await[0]["state"] == "good").await;
    assert_eq!(admin.rpc_json("get_checklist", json!({})).await["snapshot"], true);
}
