//! Delivery of queued notifications. The tests queue alerts directly, so they need no cluster.

mod soak;

use crate::support::App;
use axum::http::HeaderMap;
use axum::{Router, routing};
use hmac::{Hmac, Mac};
use quorate_core::clock::Clock;
use quorate_domain::monitoring::findings::{Alert, Finding, FindingCode, Severity};
use quorate_domain::{ClusterId, Role, Timestamp};
use quorate_store::{MasterKey, Store};
use quorate_testkit::app::{App as Process, text};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use sha2::Sha256;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::process::Command;

const BINARY: &str = env!("CARGO_BIN_EXE_quorate");
const CHANNELS: &str = "/notification-channels";

/// A webhook on loopback that records the requests it accepts.
pub(crate) struct WebhookReceiver {
    pub(crate) url: String,
    failing: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<(HeaderMap, String)>>>,
}

impl WebhookReceiver {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let url = format!("http://{}/marker-path", listener.local_addr().expect("address"));
        let receiver = Self { url, failing: Arc::default(), accepted: Arc::default() };
        let (failing, accepted) = (receiver.failing.clone(), receiver.accepted.clone());
        let handler = move |headers: HeaderMap, body: String| async move {
            if failing.load(Ordering::SeqCst) {
                return StatusCode::SERVICE_UNAVAILABLE;
            }
            accepted.lock().expect("lock").push((headers, body));
            StatusCode::OK
        };
        let router = Router::new().route("/marker-path", routing::post(handler));
        tokio::spawn(async move { axum::serve(listener, router).await });
        receiver
    }

    pub(crate) fn bodies(&self) -> Vec<Value> {
        self.accepted.lock().expect("lock").iter().map(|(_, body)| serde_json::from_str(body).expect("JSON")).collect()
    }

    fn ids(&self) -> Vec<String> {
        self.bodies().iter().map(|body| text(&body["id"])).collect()
    }
}

fn alert(id: i64, severity: Severity, label: &str) -> Alert {
    let evidence = "1 of 3 voting members respond.\n.\nÜber <b>".to_owned();
    Alert {
        id,
        cluster: Some(ClusterId::from_random([1; 10])),
        cluster_name: "orders".into(),
        labels: vec![label.to_owned()],
        finding: Finding { code: FindingCode::NoQuorum, severity, subject: String::new(), evidence, fix: None },
        started_at: Timestamp(1000),
        resolved_at: None,
    }
}

async fn enqueue(data_dir: &Path, alerts: &[Alert], now: Timestamp) {
    let store = Store::open(data_dir, MasterKey::load_or_create(data_dir, None).expect("key")).await.expect("store");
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
    receiver.failing.store(true, Ordering::SeqCst);
    let request = json!({
        "name": "ops", "kind": "webhook", "url": receiver.url, "password": "marker-token", "signing_secret": "marker-key",
    });
    let created = app.post(CHANNELS, request).await;
    let firing = alert(1, Severity::Critical, "env=prod");
    let resolved = Alert { resolved_at: Some(Timestamp(2000)), ..firing.clone() };
    enqueue(&data, &[firing, resolved], quorate_core::clock::SystemClock.now()).await;
    until(SETTLE_TIMEOUT, "the failure is shown", async || {
        let channel = &app.get(CHANNELS).await[0];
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
    receiver.failing.store(false, Ordering::SeqCst);
    app.launch().await;
    until(SETTLE_TIMEOUT, "the queue is empty", async || app.get(CHANNELS).await[0]["pending"] == 0).await;

    assert_eq!(receiver.ids(), ["1-critical", "1-resolved"]);
    let first = &receiver.bodies()[0];
    assert_eq!(first["title"], "[CRITICAL] orders: No quorum");
    assert!(text(&first["url"]).starts_with(&app.url("/clusters/c-")), "{first}");
    let (headers, body) = receiver.accepted.lock().unwrap()[0].clone();
    assert_eq!(headers["authorization"], "Bearer marker-token");
    let (seconds, signature) = headers["quorate-signature"].to_str().unwrap()[2..].split_once(",v1=").unwrap();
    let mac = Hmac::<Sha256>::new_from_slice(b"marker-key").unwrap().chain_update(format!("{seconds}.{body}"));
    assert_eq!(signature, format!("{:x}", mac.finalize().into_bytes()));

    let (channels, audit) = (app.get(CHANNELS).await, app.get("/audit").await);
    assert_eq!(channels[0]["last_error"], "");
    assert!(audit.to_string().contains("notification_channel.create"), "{audit}");
    assert_no_secret("the API", json!([created, channels, audit]).to_string().as_bytes());
    assert_no_secret("the backup", &fs::read(backup).unwrap());
    assert_no_secret("the log", &fs::read(app.log_path()).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn channels_receive_their_matching_alerts_while_another_hangs() {
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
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
        let (status, body) = app.api(&token, Method::POST, CHANNELS, request).await;
        assert_eq!(status, StatusCode::CREATED, "{body}");
    }
    let alerts = [
        alert(1, Severity::Warning, "env=prod"),
        alert(2, Severity::Critical, "env=test"),
        alert(3, Severity::Critical, "env=prod"),
    ];
    enqueue(&app.data_dir(), &alerts, app.clock.now()).await;
    until(SETTLE_TIMEOUT, "only the hanging channel has pending notifications", async || {
        let (_, channels) = app.api(&token, Method::GET, CHANNELS, Value::Null).await;
        channels.as_array().unwrap().iter().map(|channel| channel["pending"].as_u64().unwrap()).eq([3, 0, 0, 0])
    })
    .await;
    assert_eq!(unfiltered.ids(), ["1-warning", "2-critical", "3-critical"]);
    assert_eq!(prod.ids(), ["1-warning", "3-critical"]);
    let messages: Vec<String> = chat.bodies().iter().map(|body| text(&body["text"])).collect();
    assert!(messages.len() == 1 && messages[0].matches("[CRITICAL]").count() == 2, "{messages:?}");
    assert!(!messages[0].contains("[WARNING]"), "{messages:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_redirects_the_queue_and_notifications_expire_after_a_day() {
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let api = async |method, path: &str, body| app.api(&token, method, path, body).await;
    let (broken, working) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    broken.failing.store(true, Ordering::SeqCst);
    let request = |url: &str| json!({"name": "ops", "kind": "webhook", "url": url});
    let (_, channel) = api(Method::POST, CHANNELS, request(&broken.url)).await;
    let path = format!("{CHANNELS}/{}", text(&channel["id"]));
    let (status, problem) = api(Method::POST, CHANNELS, request(&working.url)).await;
    assert_eq!((status, &problem["fields"][0]["field"]), (StatusCode::CONFLICT, &json!("name")), "{problem}");
    let (status, problem) = api(Method::POST, &format!("{path}/test"), Value::Null).await;
    assert_eq!((status, &problem["title"]), (StatusCode::BAD_GATEWAY, &json!("The webhook returned HTTP 503")));

    let hours_ago = |hours: i64| app.clock.now().plus_millis(-hours * 3_600_000);
    enqueue(&app.data_dir(), &[alert(1, Severity::Warning, "a=b")], hours_ago(25)).await;
    enqueue(&app.data_dir(), &[alert(2, Severity::Warning, "a=b")], hours_ago(23)).await;
    let pending = async || api(Method::GET, CHANNELS, Value::Null).await.1[0]["pending"].clone();
    until(SETTLE_TIMEOUT, "the older notification expires", async || pending().await == 1).await;
    assert_eq!(api(Method::PUT, &path, request(&working.url)).await.0, StatusCode::OK);
    until(SETTLE_TIMEOUT, "the queue is empty", async || pending().await == 0).await;
    assert_eq!(working.ids(), ["2-warning"]);

    assert_eq!(api(Method::POST, &format!("{path}/test"), Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(working.bodies()[1]["status"], "test");
    assert_eq!(api(Method::DELETE, &path, Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(api(Method::PUT, &path, request(&working.url)).await.0, StatusCode::NOT_FOUND);
}
