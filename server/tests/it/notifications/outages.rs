//! Changes of channels and clusters during the outage of a real cluster.

use super::CHANNELS_PATH;
use crate::support::App;
use crate::webhook::WebhookReceiver;
use quorate_domain::Role;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until;
use reqwest::Method;
use serde_json::{Value, json};

/// The title of each notification about an unreachable cluster, with its status.
fn outage_messages(receiver: &WebhookReceiver) -> Vec<String> {
    let bodies = receiver.bodies().into_iter().filter(|body| body["alert"]["finding"]["code"] == "unreachable");
    bodies.map(|body| format!("{} {}", text(&body["status"]), text(&body["title"]))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_channel_gets_the_firing_alerts_and_renaming_or_removing_the_cluster_does_not_resolve_them() {
    let (app, mut etcd) = (App::with_users().await, EtcdCluster::start(1).await);
    let api = app.api_as(Role::Admin, true).await;
    let cluster = api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    etcd.member_mut(0).kill();
    until(SETTLE_TIMEOUT, "the alert fires", async || {
        app.clock.advance(1000);
        api.get("/alerts").await.items().any(|alert| alert["finding"]["code"] == "unreachable")
    })
    .await;

    let (added, widened) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    let mut paths = Vec::new();
    for (name, url, labels) in [("added", &added.url, json!([])), ("widened", &widened.url, json!(["env=test"]))] {
        let channel =
            api.post(CHANNELS_PATH, json!({"name": name, "kind": "webhook", "url": url, "labels": labels})).await;
        paths.push((name, format!("{CHANNELS_PATH}/{}", text(&channel["id"]))));
    }
    // The first channel has the alert already, and must not get it again.
    for (name, path) in paths {
        api.try_put(&path, json!({"name": name, "kind": "webhook", "labels": []})).await.assert_success();
    }

    // Alertmanager gets the stored alerts again each minute, and would resolve an alert whose name has changed.
    api.call_ok(Method::PUT, &format!("/clusters/{cluster}/name"), json!({"name": "billing"})).await;
    let alerts = api.get("/alerts").await;
    assert!(
        alerts.items().any(|alert| alert["finding"]["code"] == "unreachable" && alert["cluster_name"] == "orders"),
        "{alerts}"
    );

    api.call_ok(Method::DELETE, &format!("/clusters/{cluster}"), Value::Null).await;
    for receiver in [added, widened] {
        until(SETTLE_TIMEOUT, "the removal is reported", async || {
            app.clock.advance(1000);
            outage_messages(&receiver).iter().any(|message| !message.starts_with("firing"))
        })
        .await;
        let messages = outage_messages(&receiver);
        assert_eq!(messages.len(), 2, "{messages:?}");
        assert!(messages[0].starts_with("firing [CRITICAL] orders: "), "{messages:?}");
        assert!(messages[1].starts_with("removed [REMOVED] orders: "), "{messages:?}");
    }
}
