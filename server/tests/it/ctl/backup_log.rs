//! The log of a removed cluster in the API, on the Backups page and in `quorate ctl`.

use super::Ctl;
use crate::support::{App, assert_contains_all, until};
use quorate_domain::Role;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn log_of_a_removed_cluster_is_listed_with_the_announced_expiry_and_can_be_deleted() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
    let api = app.api_as(Role::Admin, true).await;
    let cluster = format!("/clusters/{}", api.adopt("orders", etcd.member(0).client_url(), Value::Null).await);
    let recording = format!("{cluster}/continuous-backup");
    let ctl = Ctl { url: format!("http://{}", app.address), token: api.token.clone() };

    api.call_ok(Method::PUT, &recording, json!({"enabled": true})).await;
    until("recording has begun", async || api.get(&recording).await["lag_revisions"] == "0").await;
    etcd.client(0).canary_put(b"/app/password", b"secret", SETTLE_TIMEOUT).await.expect("written");
    // Saving the settings stores the newest revisions.
    until("the write is stored", async || {
        api.call_ok(Method::PUT, &recording, json!({"enabled": true})).await["log_bytes"] != "0"
    })
    .await;
    let status = api.call_ok(Method::PUT, &recording, json!({"enabled": false})).await;
    api.call_ok(Method::DELETE, &cluster, Value::Null).await;

    let log = ctl.json(0, "backup-log list").await[0].take();
    assert_eq!((&log["bytes"], &log["expires_at"]), (&status["log_bytes"], &status["expiry_after_removal"]));
    assert!(log["expires_at"].is_number(), "{log}");
    assert_contains_all(&app.logged_in("viewer").await.html("/backups").await, &["removed from the console"]);

    ctl.run(2, "backup-log delete orders").await;
    ctl.run(0, "backup-log delete orders --dry-run").await;
    ctl.run(0, "backup-log delete orders --yes").await;
    assert_eq!(api.get("/unattached-logs").await, json!([]));
    assert_contains_all(&ctl.run(1, "backup-log delete orders --yes").await.1, &["not found"]);
    assert_contains_all(&app.audit_log().await.join("\n"), &["log.detach", "log.delete"]);
}
