//! Destinations that reject some recipients or messages, and the findings about the console's own failures.

use super::{CHANNELS_PATH, alert, enqueue};
use crate::support::{Api, App};
use crate::webhook::WebhookReceiver;
use axum::{Router, routing};
use quorate_core::clock::Clock;
use quorate_domain::Severity;
use quorate_domain::monitoring::findings::Alert;
use quorate_testkit::app::text;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, thread};

/// The behavior of an SMTP server, and the emails that it received. The server always rejects `closed@`.
#[derive(Default)]
struct FakeSmtpServer {
    /// Whether the server rejects `full@` with a temporary error.
    mailbox_full: bool,
    /// Whether to close the connection instead of confirming the next email.
    disconnect_before_confirming: bool,
    confirm_after: Duration,
    /// The RCPT command and the content of each delivery.
    delivered: Vec<(String, String)>,
}

type SharedSmtpServer = Arc<Mutex<FakeSmtpServer>>;

fn serve_smtp(stream: &TcpStream, smtp_server: &SharedSmtpServer) -> io::Result<()> {
    let (mut lines, mut writer) = (BufReader::new(stream).lines().map_while(Result::ok), stream);
    let mut recipients: Vec<String> = Vec::new();
    writer.write_all(b"220 ready\r\n")?;
    while let Some(line) = lines.next() {
        let reply = if line.contains("<closed@") {
            "550 User unknown\r\n"
        } else if line.contains("<full@") && smtp_server.lock().expect("lock").mailbox_full {
            "452 Mailbox full\r\n"
        } else if line == "DATA" {
            writer.write_all(b"354 continue\r\n")?;
            let content = lines.by_ref().take_while(|line| line != ".").collect::<Vec<_>>().join("\n");
            let mut state = smtp_server.lock().expect("lock");
            state.delivered.extend(recipients.iter().map(|to| (to.clone(), content.clone())));
            if std::mem::take(&mut state.disconnect_before_confirming) {
                return Ok(());
            }
            let delay = state.confirm_after;
            drop(state);
            thread::sleep(delay);
            "250 queued\r\n"
        } else {
            recipients.extend(line.starts_with("RCPT").then_some(line));
            "250 localhost\r\n"
        };
        writer.write_all(reply.as_bytes())?;
    }
    Ok(())
}

/// Starts an SMTP server, and adds a channel that sends to `users` through it.
async fn add_email_channel(api: &Api, smtp_server: FakeSmtpServer, users: &[&str]) -> SharedSmtpServer {
    let (listener, smtp_server) = (TcpListener::bind("127.0.0.1:0").expect("port"), Arc::new(Mutex::new(smtp_server)));
    let (url, shared) = (format!("smtp://{}", listener.local_addr().expect("address")), smtp_server.clone());
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            // The client can disconnect at any time.
            let _ = serve_smtp(&stream, &shared);
        }
    });
    let to: Vec<String> = users.iter().map(|user| format!("{user}@example.net")).collect();
    let request =
        json!({"name": "mail", "kind": "smtp", "url": url, "plaintext": true, "from": "q@example.net", "to": to});
    api.post(CHANNELS_PATH, request).await;
    smtp_server
}

fn inbox(smtp_server: &SharedSmtpServer, user: &str) -> Vec<String> {
    let (state, address) = (smtp_server.lock().expect("lock"), format!("<{user}@"));
    state.delivered.iter().filter(|(to, _)| to.contains(&address)).map(|(_, content)| content.clone()).collect()
}

/// Queues one alert for each problem.
async fn enqueue_alerts(app: &App, problems: &[&str]) {
    let mut alerts: Vec<Alert> = Vec::new();
    for (id, problem) in (1..).zip(problems) {
        let mut alert = alert(id, Severity::Critical, "env=prod");
        alert.finding.problem = (*problem).to_owned();
        alerts.push(alert);
    }
    enqueue(&app.data_dir(), &alerts, app.clock.now()).await;
}

async fn wait_until_drained(api: &Api) {
    until(SETTLE_TIMEOUT, "the queue is empty", async || api.get(CHANNELS_PATH).await[0]["pending"] == 0).await;
}

async fn has_finding(api: &Api, code: &str) -> bool {
    api.get("/findings").await.items().any(|status| status["finding"]["code"] == code)
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_recipient_or_full_mailbox_does_not_block_or_duplicate_email_to_others() {
    let (app, api) = App::with_admin_api().await;
    let smtp_server = add_email_channel(
        &api,
        FakeSmtpServer { mailbox_full: true, ..FakeSmtpServer::default() },
        &["closed", "full", "anna"],
    )
    .await;
    for (index, evidence) in ["first-alert", "second-alert"].into_iter().enumerate() {
        enqueue_alerts(&app, &[evidence]).await;
        until(SETTLE_TIMEOUT, evidence, async || inbox(&smtp_server, "anna").len() > index).await;
    }
    let channel = api.get(CHANNELS_PATH).await[0].clone();
    assert!(channel["pending"] == 2 && text(&channel["last_error"]).contains("full@example.net"), "{channel}");

    smtp_server.lock().unwrap().mailbox_full = false;
    wait_until_drained(&api).await;
    for user in ["anna", "full"] {
        let all = inbox(&smtp_server, user).concat();
        assert_eq!(["first-alert", "second-alert"].map(|evidence| all.matches(evidence).count()), [1, 1], "{all}");
    }
    let (status, problem) = api.try_post(&format!("{CHANNELS_PATH}/{}/test", text(&channel["id"])), Value::Null).await;
    assert!(status == StatusCode::BAD_GATEWAY && text(&problem["title"]).contains("User unknown"), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn email_is_retried_with_the_same_message_id_if_smtp_disconnects_before_acknowledging() {
    let (app, api) = App::with_admin_api().await;
    let smtp_server = add_email_channel(
        &api,
        FakeSmtpServer { disconnect_before_confirming: true, ..FakeSmtpServer::default() },
        &["anna"],
    )
    .await;
    enqueue_alerts(&app, &["evidence"]).await;
    wait_until_drained(&api).await;
    let emails = inbox(&smtp_server, "anna");
    let ids: Vec<&str> =
        emails.iter().flat_map(|email| email.lines()).filter(|line| line.starts_with("Message-ID: <")).collect();
    assert!(ids.len() == 2 && ids[0] == ids[1], "{emails:?}");
    assert!(emails[0].contains("MIME-Version: 1.0"), "{emails:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_email_is_sent_once_when_the_smtp_server_acknowledges_it_slowly() {
    let (app, api) = App::with_admin_api().await;
    let smtp_server = FakeSmtpServer { confirm_after: Duration::from_secs(17), ..FakeSmtpServer::default() };
    let smtp_server = add_email_channel(&api, smtp_server, &["anna"]).await;
    enqueue_alerts(&app, &["evidence"]).await;
    wait_until_drained(&api).await;
    assert_eq!(inbox(&smtp_server, "anna").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_chat_batch_is_split_and_only_the_rejected_alert_is_dropped() {
    let (app, api) = App::with_admin_api().await;
    let accepted = Arc::new(Mutex::new(String::new()));
    let shared = accepted.clone();
    let receive = move |body: String| {
        let rejected = body.contains("alert-3");
        if !rejected {
            shared.lock().unwrap().push_str(&body);
        }
        std::future::ready(if rejected { StatusCode::BAD_REQUEST } else { StatusCode::OK })
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let router: Router = Router::new().route("/", routing::post(receive));
    tokio::spawn(async move { axum::serve(listener, router).await });
    api.post(CHANNELS_PATH, json!({"name": "chat", "kind": "slack", "url": url})).await;
    enqueue_alerts(&app, &["alert-1", "alert-2", "alert-3", "alert-4", "alert-5"]).await;
    wait_until_drained(&api).await;
    let numbers: String = accepted.lock().unwrap().split("alert-").skip(1).map(|rest| &rest[..1]).collect();
    assert_eq!(numbers, "1245");
    assert_eq!(api.get("/audit").await.to_string().matches("notification.drop").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn channel_failure_and_console_backup_failure_are_reported_through_a_working_channel() {
    let (app, api) = App::with_admin_api().await;
    let (broken, working) = (WebhookReceiver::start().await, WebhookReceiver::start().await);
    broken.respond_with(StatusCode::NOT_FOUND);
    let channel = api.post(CHANNELS_PATH, json!({"name": "broken", "kind": "webhook", "url": broken.url})).await;
    api.post(CHANNELS_PATH, json!({"name": "working", "kind": "webhook", "url": working.url})).await;
    let test = format!("{CHANNELS_PATH}/{}/test", text(&channel["id"]));
    assert_eq!(api.try_post(&test, Value::Null).await.0, StatusCode::BAD_GATEWAY);
    let back_up = async || app.console.backups.back_up_console_by_cli("local").await.unwrap().problem;
    assert_eq!(back_up().await, "");
    let (storage, unmounted) = (app.data_dir().join("vault"), app.data_dir().join("unmounted"));
    fs::rename(&storage, &unmounted).unwrap();
    assert_ne!(back_up().await, "");
    let codes = ["channel_failing", "console_backup_failed"];
    for code in codes {
        until(SETTLE_TIMEOUT, code, async || has_finding(&api, code).await).await;
    }

    app.clock.advance(120_000);
    for title in ["[WARNING] Quorate: Console backup failed", "[WARNING] Quorate: Notification channel failing: broken"]
    {
        until(SETTLE_TIMEOUT, title, async || working.bodies().iter().any(|body| body["title"] == title)).await;
    }

    broken.respond_with(StatusCode::OK);
    assert_eq!(api.try_post(&test, Value::Null).await.0, StatusCode::NO_CONTENT);
    fs::rename(&unmounted, &storage).unwrap();
    assert_eq!(back_up().await, "");
    for code in codes {
        until(SETTLE_TIMEOUT, code, async || !has_finding(&api, code).await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alerts_stay_queued_while_the_destination_rejects_every_request() {
    let (app, api) = App::with_admin_api().await;
    let receiver = WebhookReceiver::start().await;
    receiver.respond_with(StatusCode::BAD_REQUEST);
    api.post(CHANNELS_PATH, json!({"name": "hook", "kind": "webhook", "url": receiver.url})).await;
    enqueue_alerts(&app, &["alert-1", "alert-2"]).await;
    let has_failed = async || api.get(CHANNELS_PATH).await[0]["last_error"].to_string().contains("400");
    until(SETTLE_TIMEOUT, "the delivery fails", has_failed).await;
    assert_eq!(api.get(CHANNELS_PATH).await[0]["pending"], 2);

    receiver.respond_with(StatusCode::OK);
    wait_until_drained(&api).await;
    assert!(!api.get("/audit").await.to_string().contains("notification.drop"));
}
