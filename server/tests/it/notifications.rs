//! Delivery of queued notifications. The tests queue alerts directly, so they need no cluster.

mod failures;
mod outages;
mod soak;

use crate::support::{App, open_store};
use crate::webhook::{WebhookReceiver, assert_signed};
use quorate_core::clock::Clock;
use quorate_domain::monitoring::findings::{Alert, Finding, FindingCode};
use quorate_domain::{ClusterId, Severity, Timestamp};
use quorate_testkit::app::{App as Process, text};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use tokio::net::TcpListener;
use tokio::process::Command;

const BINARY: &str = env!("CARGO_BIN_EXE_quorate");
const CHANNELS_PATH: &str = "/notification-channels";

/// The `id` of each notification that `receiver` accepted.
fn received_ids(receiver: &WebhookReceiver) -> Vec<String> {
    receiver.bodies().iter().map(|body| text(&body["id"])).collect()
}

fn alert(id: i64, severity: Severity, label: &str) -> Alert {
    let evidence = "1 of 3 voting members respond.\n.\nÜber <b>".to_owned();
    Alert {
        id,
        cluster: Some(ClusterId::from_random([1; 10])),
        cluster_name: "orders".into(),
        labels: vec![label.to_owned()],
        finding: Finding::new(FindingCode::NoQuorum, severity, evidence),
        started_at: Timestamp(1000),
        resolved_at: None,
        silence: None,
        cluster_removed: false,
    }
}

async fn enqueue(data_dir: &Path, alerts: &[Alert], now: Timestamp) {
    let store = open_store(data_dir).await;
    let mut tx = store.begin().await.expect("transaction");
    for alert in alerts {
        tx.enqueue_notifications(alert, now).await.expect("queued");
    }
    tx.commit().await.expect("commit");
    store.close().await;
}

async fn quorate(data_dir: &Path, args: &[&str]) {
    let output = Command::new(BINARY).args(args).arg("--data-dir").arg(data_dir).output().await.expect("quorate runs");
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn assert_no_secret(source: &str, bytes: &[u8]) {
    assert!(!String::from_utf8_lossy(bytes).contains("marker-"), "{source} contains a secret");
}

#[tokio::test(flavor = "multi_thread")]
async fn notification_queue_survives_a_crash_key_rotation_and_restore() {
    let (dir, receiver) = (tempfile::tempdir().unwrap(), WebhookReceiver::start().await);
    let data = dir.path().join("data");
    let mut app = Process::start(BINARY, &data, &[]).await;
    receiver.respond_with(StatusCode::SERVICE_UNAVAILABLE);
    let request = json!({
        "name": "ops", "kind": "webhook", "url": receiver.url, "password": "marker-token", "signing_secret": "marker-key",
    });
    let created = app.post(CHANNELS_PATH, request).await;
    let firing = alert(1, Severity::Critical, "env=prod");
    let resolved = Alert { resolved_at: Some(Timestamp(2000)), ..firing.clone() };
    enqueue(&data, &[firing, resolved], quorate_core::clock::SystemClock.now()).await;
    until(SETTLE_TIMEOUT, "the failure is shown", async || {
        let channel = &app.get(CHANNELS_PATH).await[0];
        channel["last_error"] == "The webhook returned HTTP 503" && channel["pending"] == 2
    })
    .await;
    app.kill().await;

    let [backup, key] = ["backup", "key"].map(|name| dir.path().join(name).display().to_string());
    quorate(&data, &["secrets", "rotate"]).await;
    quorate(&data, &["backup", "--to", &backup]).await;
    fs::copy(data.join("master.key"), &key).unwrap();
    fs::remove_dir_all(&data).unwrap();
    quorate(&data, &["restore", "--from", &backup, "--key", &key]).await;
    app.confirm_tokens().await;
    receiver.respond_with(StatusCode::OK);
    app.launch().await;
    until(SETTLE_TIMEOUT, "the queue is empty", async || app.get(CHANNELS_PATH).await[0]["pending"] == 0).await;

    assert_eq!(received_ids(&receiver), ["1-critical", "1-resolved"]);
    let first = &receiver.bodies()[0];
    assert_eq!(first["title"], "[CRITICAL] orders: No quorum");
    assert!(text(&first["url"]).starts_with(&app.url("/clusters/c-")), "{first}");
    let (headers, body) = receiver.accepted().remove(0);
    assert_eq!(headers["authorization"], "Bearer marker-token");
    assert_signed(&headers, &body, "marker-key");

    let (channels, audit) = (app.get(CHANNELS_PATH).await, app.get("/audit").await);
    assert_eq!(channels[0]["last_error"], "");
    assert!(audit.to_string().contains("notification_channel.create"), "{audit}");
    assert_no_secret("the API", json!([created, channels, audit]).to_string().as_bytes());
    assert_no_secret("the backup", &fs::read(backup).unwrap());
    assert_no_secret("the log", &fs::read(app.log_path()).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn channels_receive_matching_alerts_while_another_channel_hangs() {
    let (app, api) = App::with_admin_api().await;
    // The kernel accepts connections, and nothing ever responds.
    let silent_listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (unfiltered, prod, chat) =
        (WebhookReceiver::start().await, WebhookReceiver::start().await, WebhookReceiver::start().await);
    for request in [
        json!({"name": "a hanging one", "kind": "webhook", "url": format!("http://{}", silent_listener.local_addr().unwrap())}),
        json!({"name": "all", "kind": "webhook", "url": unfiltered.url}),
        json!({"name": "chat", "kind": "slack", "url": chat.url, "min_severity": "critical"}),
        json!({"name": "prod", "kind": "webhook", "url": prod.url, "labels": ["env=prod"]}),
    ] {
        api.try_post(CHANNELS_PATH, request).await.assert_status(StatusCode::CREATED);
    }
    let alerts = [
        alert(1, Severity::Warning, "env=prod"),
        alert(2, Severity::Critical, "env=test"),
        alert(3, Severity::Critical, "env=prod"),
    ];
    enqueue(&app.data_dir(), &alerts, app.clock.now()).await;
    until(SETTLE_TIMEOUT, "only the hanging channel has pending notifications", async || {
        let channels = api.get(CHANNELS_PATH).await;
        channels.items().map(|channel| channel["pending"].as_u64().unwrap()).eq([3, 0, 0, 0])
    })
    .await;
    assert_eq!(received_ids(&unfiltered), ["1-warning", "2-critical", "3-critical"]);
    assert_eq!(received_ids(&prod), ["1-warning", "3-critical"]);
    let messages: Vec<String> = chat.bodies().iter().map(|body| text(&body["text"])).collect();
    assert!(messages.len() == 1 && messages[0].matches("[CRITICAL]").count() == 2, "{messages:?}");
    assert!(!messages[0].contains("[WARNING]"), "{messages:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_notifications_use_the_edited_url_and_expire_after_a_day() {
    let (app, api) = App::with_admin_api().await;

    let (broken, working) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    broken.respond_with(StatusCode::SERVICE_UNAVAILABLE);
    let request = |url: &str| json!({"name": "ops", "kind": "webhook", "url": url});
    let (_, channel) = api.try_post(CHANNELS_PATH, request(&broken.url)).await;
    let path = format!("{CHANNELS_PATH}/{}", text(&channel["id"]));
    let (status, problem) = api.try_post(CHANNELS_PATH, request(&working.url)).await;
    assert_eq!((status, &problem["fields"][0]["field"]), (StatusCode::CONFLICT, &json!("name")), "{problem}");
    let (status, problem) = api.try_post(&format!("{path}/test"), Value::Null).await;
    assert_eq!((status, &problem["title"]), (StatusCode::BAD_GATEWAY, &json!("The webhook returned HTTP 503")));

    let hours_ago = |hours: i64| app.clock.now().plus_millis(-hours * 3_600_000);
    enqueue(&app.data_dir(), &[alert(1, Severity::Warning, "a=b")], hours_ago(25)).await;
    enqueue(&app.data_dir(), &[alert(2, Severity::Warning, "a=b")], hours_ago(23)).await;
    let pending = async || api.get(CHANNELS_PATH).await[0]["pending"].clone();
    until(SETTLE_TIMEOUT, "the older notification expires", async || pending().await == 1).await;
    assert_eq!(api.try_put(&path, request(&working.url)).await.0, StatusCode::OK);
    until(SETTLE_TIMEOUT, "the queue is empty", async || pending().await == 0).await;
    assert_eq!(received_ids(&working), ["2-warning"]);

    assert_eq!(api.try_post(&format!("{path}/test"), Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(working.bodies()[1]["status"], "test");
    assert_eq!(api.call(Method::DELETE, &path, Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(api.try_put(&path, request(&working.url)).await.0, StatusCode::NOT_FOUND);
}
