//! Audit log delivery to syslog and webhooks: content, order, and unavailable receivers.

use crate::support::App;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::IntoResponse;
use axum::{Router, routing};
use hmac::{Hmac, Mac};
use quorate_core::actor::Actor;
use quorate_core::permit::act;
use quorate_domain::audit::{AuditEvent, AuditPage};
use quorate_domain::{Role, Scope};
use quorate_server::settings::Settings;
use quorate_testkit::pki::Pki;
use quorate_testkit::until::until;
use reqwest::StatusCode;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::Sha256;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio_rustls::TlsAcceptor;

const TIMEOUT: Duration = Duration::from_secs(30);
const SECRET: &str = "a-secret-of-enough-length";

/// The syslog messages received so far.
type ReceivedLines = Arc<Mutex<Vec<String>>>;

/// Returns the newest audit records and the delivery status, without adding an audit record.
async fn page(app: &App) -> AuditPage {
    let permit = app.console.auth.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await.expect("permit");
    app.console.audit.audit_page(&permit, None, 200).await.expect("a page")
}

/// Reads the stream to its end and appends its RFC 6587 frames to `received`.
async fn read_frames(mut stream: impl AsyncRead + Unpin, received: &ReceivedLines) {
    let mut bytes = Vec::new();
    if stream.read_to_end(&mut bytes).await.is_err() {
        return;
    }
    let mut rest = bytes.as_slice();
    while let Some(space) = rest.iter().position(|byte| *byte == b' ') {
        let length: usize = std::str::from_utf8(&rest[..space]).expect("digits").parse().expect("a length");
        let (line, after) = rest[space + 1..].split_at(length);
        received.lock().expect("lock").push(String::from_utf8(line.to_vec()).expect("UTF-8"));
        rest = after;
    }
}

/// Returns the audit sequence numbers in the received syslog lines.
fn seqs(received: &ReceivedLines) -> Vec<i64> {
    let lines = received.lock().expect("lock").clone();
    let seq = |line: &String| line.split("seq=\"").nth(1)?.split('"').next()?.parse().ok();
    lines.iter().map(|line| seq(line).unwrap_or_else(|| panic!("no number in {line}"))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn syslog_server_receives_every_record_in_order_after_an_outage() {
    // Bound but not listening: connections are refused, and no other test can take the port.
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("port");
    let server = format!("tcp://{}", socket.local_addr().expect("address"));
    let app = App::with_settings(|settings| settings.audit_syslog = Some(server.parse().expect("server"))).await;
    app.add_user("admin", Role::Admin).await;
    until(TIMEOUT, "the page says that nothing arrives", async || {
        let shipping = &page(&app).await.shipping[0];
        shipping.problem.contains("Connecting failed") && shipping.failing_since.is_some() && shipping.shipped == 0
    })
    .await;
    // The outage does not block user actions.
    app.add_user("otto", Role::Viewer).await;

    let (listener, received) = (socket.listen(16).expect("the same port"), ReceivedLines::default());
    let sink = Arc::clone(&received);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            read_frames(stream, &sink).await;
        }
    });
    until(TIMEOUT, "all rows arrived", async || {
        let page = page(&app).await;
        let newest = page.events[0].seq;
        let (shipping, seqs) = (&page.shipping[0], seqs(&received));
        shipping.problem.is_empty() && shipping.waiting == 0 && seqs.last() == Some(&newest)
    })
    .await;
    let seqs = seqs(&received);
    assert!(seqs.iter().copied().eq(1..=seqs.len() as i64), "{seqs:?}");
    let lines = received.lock().expect("lock").clone();
    assert!(
        lines[0].starts_with("<110>1 ") && lines[0].contains(" quorate - audit [quorate@32473 seq=\"1\""),
        "{}",
        lines[0]
    );
    let otto = page(&app).await.events.into_iter().find(|row| row.object == "otto").expect("a row");
    assert!(lines.iter().any(|line| line.contains(&format!("hash=\"{}\"", otto.hash))), "with its hash");
}

#[tokio::test(flavor = "multi_thread")]
async fn syslog_over_tls_verifies_the_server_certificate() {
    let (pki, received) = (Pki::new("logs"), ReceivedLines::default());
    let pair = pki.member(&["localhost", "127.0.0.1"]);
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().expect("versions");
    let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes()).expect("certificate")];
    let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).expect("key");
    let acceptor =
        TlsAcceptor::from(Arc::new(config.with_no_client_auth().with_single_cert(chain, key).expect("pair")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
    let (server, sink) = (format!("tls://{}", listener.local_addr().expect("address")), Arc::clone(&received));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await {
                read_frames(stream, &sink).await;
            }
        }
    });
    let dir = tempfile::tempdir().expect("dir");
    let start_app = async |authority: &Pki| {
        let file = dir.path().join("ca.pem");
        std::fs::write(&file, authority.ca_pem()).expect("write");
        App::with_settings(|settings| {
            settings.audit_syslog = Some(server.parse().expect("server"));
            settings.audit_ca = Some(file);
        })
        .await
    };
    let wrong_ca_app = start_app(&Pki::new("others")).await;
    wrong_ca_app.add_user("admin", Role::Admin).await;
    until(TIMEOUT, "an unknown authority is refused", async || {
        page(&wrong_ca_app).await.shipping[0].problem.contains("TLS failed")
    })
    .await;
    assert!(received.lock().expect("lock").is_empty());
    let app = start_app(&pki).await;
    app.add_user("admin", Role::Admin).await;
    until(TIMEOUT, "rows arrived", async || {
        received.lock().expect("lock").iter().any(|line| line.contains("user.add"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn syslog_over_udp_sends_one_record_per_datagram() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("port");
    let server = format!("udp://{}", socket.local_addr().expect("address"));
    let _app = App::with_settings(|settings| settings.audit_syslog = Some(server.parse().expect("server"))).await;
    let mut datagram = vec![0; 65_536];
    let length = tokio::time::timeout(TIMEOUT, socket.recv(&mut datagram)).await.expect("in time").expect("a datagram");
    let line = String::from_utf8(datagram[..length].to_vec()).expect("UTF-8");
    assert!(line.starts_with("<110>1 ") && line.contains("seq=\"1\"") && line.contains("vault.create"), "{line}");
}

/// A webhook server that records each batch and returns a configurable response.
#[derive(Clone)]
struct WebhookReceiver {
    response: Arc<Mutex<(StatusCode, Option<String>)>>,
    batches: Arc<Mutex<Vec<(HeaderMap, Bytes)>>>,
}

impl WebhookReceiver {
    async fn listen(status: StatusCode, location: Option<String>) -> (Self, SocketAddr) {
        let receiver = Self { response: Arc::new(Mutex::new((status, location))), batches: Arc::default() };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let address = listener.local_addr().expect("address");
        let app = Router::new().route("/in/s3cret", routing::post(Self::receive)).with_state(receiver.clone());
        tokio::spawn(async move { axum::serve(listener, app).await });
        (receiver, address)
    }

    async fn receive(State(this): State<Self>, headers: HeaderMap, body: Bytes) -> axum::response::Response {
        this.batches.lock().expect("lock").push((headers, body));
        let (status, location) = this.response.lock().expect("lock").clone();
        match location {
            Some(to) => (status, [("location", to)]).into_response(),
            None => status.into_response(),
        }
    }

    fn respond_with(&self, status: StatusCode) {
        *self.response.lock().expect("lock") = (status, None);
    }

    fn count(&self) -> usize {
        self.batches.lock().expect("lock").len()
    }
}

async fn app_with_webhook(address: SocketAddr) -> (App, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("dir");
    let secret = dir.path().join("secret");
    std::fs::write(&secret, format!("{SECRET}\n")).expect("write");
    let app = App::with_settings(|settings: &mut Settings| {
        settings.audit_webhook = Some(format!("http://{address}/in/s3cret").parse().expect("url"));
        settings.audit_webhook_secret = Some(secret);
    })
    .await;
    app.add_user("admin", Role::Admin).await;
    (app, dir)
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_receives_signed_batches_and_rejected_batches_are_retried() {
    let (receiver, address) = WebhookReceiver::listen(StatusCode::SERVICE_UNAVAILABLE, None).await;
    let (app, _dir) = app_with_webhook(address).await;
    until(TIMEOUT, "the refusal is shown", async || page(&app).await.shipping[0].problem.contains("returned HTTP 503"))
        .await;
    let failing_page = page(&app).await;
    assert_eq!(failing_page.shipping[0].target, format!("http://{address}"), "the path may hold a secret");
    assert!(failing_page.shipping[0].waiting > 0 && failing_page.shipping[0].shipped == 0);
    receiver.respond_with(StatusCode::NO_CONTENT);
    let rejected_count = receiver.count();
    until(TIMEOUT, "all rows arrived", async || {
        let page = page(&app).await;
        page.shipping[0].problem.is_empty() && page.shipping[0].waiting == 0
    })
    .await;

    let batches = receiver.batches.lock().expect("lock").clone();
    let mut rows: Vec<AuditEvent> = Vec::new();
    for (headers, body) in &batches[rejected_count..] {
        assert_eq!(headers["content-type"], "application/x-ndjson");
        let signature = headers["quorate-signature"].to_str().expect("text");
        let (t, v1) = signature.strip_prefix("t=").and_then(|s| s.split_once(",v1=")).expect("both parts");
        let mut mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).expect("any length");
        mac.update(format!("{t}.").as_bytes());
        mac.update(body);
        let expected: String = mac.finalize().into_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(v1, expected);
        let text = std::str::from_utf8(body).expect("UTF-8");
        rows.extend(text.lines().map(|line| serde_json::from_str::<AuditEvent>(line).expect("a row")));
    }
    let mut stored = page(&app).await.events;
    stored.reverse();
    assert_eq!(rows, stored[..rows.len()], "every row as it is kept, in order, from the first on");
    assert!(!rows.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_redirect_is_not_followed() {
    let (redirect_target, target_address) = WebhookReceiver::listen(StatusCode::OK, None).await;
    let location = Some(format!("http://{target_address}/in/s3cret"));
    let (receiver, address) = WebhookReceiver::listen(StatusCode::TEMPORARY_REDIRECT, location).await;
    let (app, _dir) = app_with_webhook(address).await;
    until(TIMEOUT, "the redirect is shown", async || {
        let problem = page(&app).await.shipping[0].problem.clone();
        problem.contains("307") && problem.contains("not followed")
    })
    .await;
    assert!(receiver.count() > 0);
    assert_eq!(redirect_target.count(), 0);
    let connection = TcpStream::connect(target_address).await;
    assert!(connection.is_ok(), "it was there to be followed to");
}
