//! Real SMTP, Alertmanager and Prometheus servers, all on loopback. `make soak` installs them.

use super::{BINARY, CHANNELS_PATH, alert, enqueue};
use quorate_core::clock::{Clock, SystemClock};
use quorate_domain::Severity;
use quorate_testkit::app::{App, text};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::http::http_client;
use quorate_testkit::json::ReplyExt;
use quorate_testkit::pki::Pki;
use quorate_testkit::until::{until, until_some};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::{Child, Command};

const PROMETHEUS_RULES_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/package/prometheus-rules.yml");
const SMTP_SERVER_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/notifications/smtp_server.py");
/// The timeout for an alert to arrive. It exceeds both the delay before an alert fires and the interval at which alerts
/// are resent to Alertmanager.
const ALERT_TIMEOUT: Duration = Duration::from_secs(150);

/// Reserves a loopback port, so that the kernel assigns it to no other test. A server can still bind it with
/// `SO_REUSEADDR`.
fn reserve_address() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("socket");
    socket.set_reuseaddr(true).expect("SO_REUSEADDR");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("port");
    let address = socket.local_addr().expect("address");
    (socket, address)
}

async fn start_server(command: &mut Command, address: SocketAddr) -> Child {
    let mut child = command.kill_on_drop(true).spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    until(SETTLE_TIMEOUT, "the server listens", async || {
        assert!(child.try_wait().expect("status").is_none(), "{command:?} exited");
        TcpStream::connect(address).await.is_ok()
    })
    .await;
    child
}

/// Fetches JSON. Returns null while the server is starting.
async fn get(url: &str) -> Value {
    tokio::time::sleep(Duration::from_millis(200)).await;
    let Ok(response) = http_client().get(url).send().await else { return Value::Null };
    response.json().await.unwrap_or_default()
}

/// Starts a console that monitors the cluster `orders`, labeled `env=prod`.
async fn start_console(dir: &Path, etcd: &EtcdCluster) -> App {
    let app = App::start(BINARY, &dir.join("data"), &[]).await;
    let params = json!({"name": "orders", "endpoint": etcd.member(0).client_url(), "daily_backup": false});
    app.run("adopt_cluster", params).await;
    let id = until_some(SETTLE_TIMEOUT, "the cluster has a leader", async || {
        let cluster = &app.get("/clusters").await[0];
        cluster["leader"].is_string().then(|| text(&cluster["id"]))
    })
    .await;
    app.try_put(&format!("/clusters/{id}/labels"), json!(["env=prod"])).await.assert_status(StatusCode::OK);
    app
}

#[tokio::test(flavor = "multi_thread")]
async fn email_arrives_with_starttls_implicit_tls_and_plaintext() {
    let (dir, pki) = (tempfile::tempdir().unwrap(), Pki::new("mail"));
    let pair = pki.member(&["127.0.0.1"]);
    fs::write(dir.path().join("smtp.pem"), pair.certificate + &pair.key).unwrap();
    let app = App::start(BINARY, &dir.path().join("data"), &[]).await;
    for (mode, scheme) in [("starttls", "smtp"), ("implicit", "smtps"), ("plaintext", "smtp")] {
        let (_reservation, address) = reserve_address();
        let mut python = Command::new("/usr/bin/python3");
        let _server =
            start_server(python.args([SMTP_SERVER_SCRIPT, mode, &address.port().to_string()]).arg(dir.path()), address)
                .await;
        let mut request = json!({
            "name": mode, "kind": "smtp", "url": format!("{scheme}://{address}"),
            "from": "Quorate <quorate@example.net>", "to": ["a@example.net", "b@example.net"],
        });
        let path = format!("{CHANNELS_PATH}/{}", text(&app.post(CHANNELS_PATH, request.clone()).await["id"]));
        let fixes = if mode == "plaintext" {
            vec![("STARTTLS", json!({"plaintext": true}))]
        } else {
            vec![
                ("certificate", json!({"ca_certificate": pki.ca_pem(), "user": "quorate", "password": "wrong"})),
                ("535", json!({"password": "secret"})),
            ]
        };
        for (error, fix) in fixes {
            let (status, problem) = app.request(Method::POST, &format!("{path}/test"), None).await;
            assert!(status == StatusCode::BAD_GATEWAY && text(&problem["title"]).contains(error), "{mode}: {problem}");
            request.as_object_mut().unwrap().extend(fix.as_object().unwrap().clone());
            app.try_put(&path, request.clone()).await.assert_status(StatusCode::OK);
        }

        let mut alert = alert(1, Severity::Critical, "env=prod");
        alert.finding.subject = "dü1\r\nBcc: c@example.net".into();
        enqueue(app.data_dir(), &[alert], SystemClock.now()).await;
        let file = dir.path().join(format!("{mode}.json"));
        let mail = until_some(SETTLE_TIMEOUT, mode, async || fs::read(&file).ok()).await;
        let mail: Value = serde_json::from_slice(&mail).unwrap();
        assert_eq!(mail["to"], request["to"]);
        let subject = text(&mail["headers"]["Subject"]).split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(subject, "[CRITICAL] orders: No quorum: dü1 Bcc: c@example.net");
        assert!(text(&mail["body"]).replace('\r', "").contains("respond.\n.\nÜber <b>"), "{mail}");
        assert_eq!(app.try_delete(&path).await.0, StatusCode::NO_CONTENT);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alert_is_resent_after_an_alertmanager_restart_and_then_resolved() {
    let (dir, mut etcd) = (tempfile::tempdir().unwrap(), EtcdCluster::start(1).await);
    let app = start_console(dir.path(), &etcd).await;
    fs::write(dir.path().join("alertmanager.yml"), "route: {receiver: none}\nreceivers: [{name: none}]\n").unwrap();
    let (_reservation, address) = reserve_address();
    let mut command = Command::new("prometheus-alertmanager");
    command.current_dir(dir.path()).arg(format!("--web.listen-address={address}"));
    command.args(["--cluster.listen-address=", "--config.file=alertmanager.yml", "--storage.path=alertmanager"]);
    let mut server = start_server(&mut command, address).await;
    let request = json!({"name": "am", "kind": "alertmanager", "url": format!("http://{address}/")});
    let id = text(&app.post(CHANNELS_PATH, request).await["id"]);
    let active_alerts = async |matcher: &str| get(&format!("http://{address}/api/v2/alerts?filter={matcher}")).await;
    app.post(&format!("{CHANNELS_PATH}/{id}/test"), json!({})).await;
    assert!(active_alerts("alertname=QuorateTest").await[0].is_object());

    etcd.member_mut(0).kill();
    let outage = async || Some(active_alerts("code=unreachable").await[0].clone()).filter(Value::is_object);
    let first = until_some(ALERT_TIMEOUT, "the outage arrives", &outage).await;
    let labels = json!({
        "alertname": "QuorateAlert", "cluster": "orders", "code": "unreachable", "severity": "critical", "label_env": "prod",
    });
    assert_eq!(first["labels"], labels);

    server.kill().await.unwrap();
    let _server = start_server(&mut command, address).await;
    let resent = until_some(ALERT_TIMEOUT, "the outage arrives again", &outage).await;
    assert_eq!((&resent["fingerprint"], &resent["startsAt"]), (&first["fingerprint"], &first["startsAt"]));

    // `ALERT_TIMEOUT` is shorter than Alertmanager's `resolve_timeout` of five minutes, so only the console can
    // resolve the alert in time.
    etcd.member_mut(0).run();
    until(ALERT_TIMEOUT, "the outage resolves", async || active_alerts("code=unreachable").await == json!([])).await;
}

async fn promtool(args: &[&str]) {
    assert!(Command::new("promtool").args(args).status().await.expect("promtool").success(), "promtool {args:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_discovers_the_members_and_evaluates_the_rules() {
    promtool(&["check", "rules", "--lint-fatal", PROMETHEUS_RULES_PATH]).await;
    promtool(&["test", "rules", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/notifications/rules_test.yml")]).await;

    let (dir, mut etcd) = (tempfile::tempdir().unwrap(), EtcdCluster::start(3).await);
    let app = start_console(dir.path(), &etcd).await;
    assert_eq!(app.get("/prometheus/targets?filter=env=test").await, json!([]));
    let authorization = json!({"type": "Bearer", "credentials": app.token()});
    let discovery =
        json!({"url": app.url("/api/v1/prometheus/targets"), "refresh_interval": "1s", "authorization": authorization});
    let config = json!({
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": [PROMETHEUS_RULES_PATH],
        "scrape_configs": [
            {
                "job_name": "quorate",
                "authorization": authorization,
                "static_configs": [{"targets": [app.url("").replace("http://", "")]}],
            },
            {
                "job_name": "etcd",
                "http_sd_configs": [discovery],
                "relabel_configs": [{"action": "labelmap", "regex": "__meta_quorate_label_(.+)"}],
            },
        ],
    });
    fs::write(dir.path().join("prometheus.yml"), config.to_string()).unwrap();
    let (_reservation, address) = reserve_address();
    let mut command = Command::new("prometheus");
    command.current_dir(dir.path()).arg(format!("--web.listen-address={address}"));
    let _server =
        start_server(command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]), address).await;
    let expect = async |series: usize, query: &str| {
        let url = format!("http://{address}/api/v1/query?query={query}");
        let has_series =
            async || get(&url).await["data"]["result"].as_array().is_some_and(|results| results.len() == series);
        until(ALERT_TIMEOUT, query, has_series).await;
    };
    expect(3, r#"count by (instance) (etcd_server_has_leader{cluster="orders",env="prod"})"#).await;

    // Nothing listens on the reserved port.
    let (_closed, closed_address) = reserve_address();
    app.post(CHANNELS_PATH, json!({"name": "dead", "kind": "webhook", "url": format!("http://{closed_address}")}))
        .await;
    etcd.member_mut(2).kill();
    expect(1, r#"up{job="etcd"}==0"#).await;
    // etcd's quorum alert counts the members of a cluster in this way.
    expect(1, r#"count without (instance) (up{job="etcd"})==3"#).await;
    expect(1, r#"ALERTS{alertname="QuorateAlert",alertstate="firing",cluster="orders",code="member_down"}"#).await;
    expect(1, r#"ALERTS{alertname="QuorateChannelFailing",channel="dead"}"#).await;
}
