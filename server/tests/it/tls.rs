//! TLS by the console itself: what browsers get, what silent clients cannot do, and certificates that change.

use crate::support::{App, PASSWORD};
use quorate_domain::{Role, serving::Serving};
use quorate_server::settings::Settings;
use quorate_testkit::{
    pki::{Pair, Pki},
    until::until,
};
use reqwest_with_tls::{Certificate, Client, Response, StatusCode, Version};
use std::{path::Path, time::Duration};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};

const PATIENCE: Duration = Duration::from_secs(20);

/// A console that serves TLS, and who vouches for it.
struct Site {
    app: App,
    pki: Pki,
    files: TempDir,
}

fn write(dir: &Path, pair: &Pair) {
    std::fs::write(dir.join("key.pem"), &pair.key).expect("key");
    std::fs::write(dir.join("cert.pem"), &pair.certificate).expect("certificate");
}

impl Site {
    async fn start() -> Self {
        let pki = Pki::new("site");
        Self::with(pki.member(&["localhost", "127.0.0.1"]), pki).await
    }

    async fn with(pair: Pair, pki: Pki) -> Self {
        // The client's, which comes without one of its own.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let files = tempfile::tempdir().expect("dir");
        write(files.path(), &pair);
        let app = App::with(|settings: &mut Settings| {
            settings.tls_cert = Some(files.path().join("cert.pem"));
            settings.tls_key = Some(files.path().join("key.pem"));
        })
        .await;
        Self { app, pki, files }
    }

    fn url(&self, path: &str) -> String {
        format!("https://{}{path}", self.app.address)
    }

    fn client(&self) -> Client {
        let ca = Certificate::from_pem(self.pki.ca_pem().as_bytes()).expect("ca");
        Client::builder().tls_certs_only([ca]).timeout(PATIENCE).build().expect("client")
    }

    async fn get(&self, path: &str) -> Response {
        self.client().get(self.url(path)).send().await.expect(path)
    }

    async fn serving(&self) -> Serving {
        let token = self.app.token(Role::Viewer, false).await;
        // The certificate may be one that nobody vouches for just now.
        let client = Client::builder().tls_danger_accept_invalid_certs(true).build().expect("client");
        let answer = client.get(self.url("/api/v1/serving")).bearer_auth(token).send().await.expect("serving");
        answer.json().await.expect("json")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn browsers_get_http_2_a_secure_cookie_and_are_told_to_come_back_through_tls() {
    let site = Site::start().await;
    site.app.add_user("viewer", Role::Viewer).await;
    let ready = site.get("/readyz").await;
    assert_eq!((ready.status(), ready.version()), (StatusCode::OK, Version::HTTP_2));
    assert!(ready.headers()["strict-transport-security"].to_str().expect("text").starts_with("max-age="));
    let login = |origin: String| {
        let form = format!("name=viewer&password={}", PASSWORD.replace(' ', "+"));
        let request = site.client().post(site.url("/rpc/login")).header("accept", "application/json").body(form);
        request.header("content-type", "application/x-www-form-urlencoded").header("origin", origin)
    };
    let answer = login(format!("https://{}", site.app.address)).send().await.expect("login");
    assert_eq!((answer.status(), answer.version()), (StatusCode::OK, Version::HTTP_2));
    let cookie = answer.headers()["set-cookie"].to_str().expect("text").to_owned();
    assert!(cookie.starts_with("__Host-quorate=") && cookie.contains("Secure"), "{cookie}");
    let foreign = login("https://evil.example".into()).send().await.expect("login");
    assert_eq!(foreign.status(), StatusCode::FORBIDDEN, "the origin is compared in HTTP/2, too");
    let serving = site.serving().await;
    let certificate = serving.certificate.expect("certificate");
    assert_eq!((serving.url, certificate.names), (site.url(""), vec!["localhost".to_owned(), "127.0.0.1".to_owned()]));
    assert!(!certificate.self_signed && certificate.problem.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_say_nothing_hold_up_nobody() {
    let site = Site::start().await;
    let mut silent = Vec::new();
    for _ in 0..300 {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 9], 0).into()).expect("an address of its own");
        silent.push(socket.connect(site.app.address).await.expect("connects"));
    }
    assert_eq!(site.get("/readyz").await.status(), StatusCode::OK);
    let last = silent.pop().expect("the last one").read(&mut [0]).await;
    assert!(!matches!(last, Ok(1..)), "one address has a part of what there is");
    silent.truncate(200);
    for stream in &mut silent {
        stream.write_all(b"\x16").await.expect("one byte of a hello");
    }
    assert_eq!(site.get("/readyz").await.status(), StatusCode::OK);
    drop(silent);
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_comes_in_the_clear_is_told_where_to_go() {
    let site = Site::start().await;
    let mut stream = TcpStream::connect(site.app.address).await.expect("connects");
    stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("asked");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("an answer");
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains(&site.url("")), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_certificate_is_taken_over_and_a_broken_one_is_not() {
    let mut site = Site::start().await;
    site.app.add_user("viewer", Role::Viewer).await;
    let first = site.serving().await.certificate.expect("certificate");
    std::fs::write(site.files.path().join("cert.pem"), "nonsense").expect("write");
    until(PATIENCE, "the trouble is shown", async || {
        site.serving()
            .await
            .certificate
            .is_some_and(|now| !now.problem.is_empty() && now.fingerprint == first.fingerprint)
    })
    .await;
    assert_eq!(site.get("/readyz").await.status(), StatusCode::OK, "the old one is served");
    let other = Pki::new("next");
    write(site.files.path(), &other.member(&["localhost", "127.0.0.1"]));
    until(PATIENCE, "the new one is served", async || {
        site.serving()
            .await
            .certificate
            .is_some_and(|now| now.problem.is_empty() && now.fingerprint != first.fingerprint)
    })
    .await;
    assert!(site.client().get(site.url("/readyz")).send().await.is_err(), "the old authority does not vouch for it");
    site.pki = other;
    assert_eq!(site.get("/readyz").await.status(), StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_consoles_own_certificate_is_made_anew_while_it_is_served() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let app = App::with(|settings: &mut Settings| settings.tls_self_signed = true).await;
    app.add_user("viewer", Role::Viewer).await;
    let (pki, files) = (Pki::new("unused"), tempfile::tempdir().expect("dir"));
    let site = Site { app, pki, files };
    let first = site.serving().await.certificate.expect("certificate");
    assert!(first.self_signed);
    site.app.clock.advance(first.not_after.0 - site.app.console.now().0 - 29 * 86_400_000);
    until(PATIENCE, "another one is served", async || {
        site.serving().await.certificate.is_some_and(|now| now.fingerprint != first.fingerprint)
    })
    .await;
    assert!(site.serving().await.certificate.expect("certificate").not_after > first.not_after);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_is_served_all_the_same() {
    let key = rcgen::KeyPair::generate().expect("key");
    let mut params = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("names");
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    let certificate = params.self_signed(&key).expect("certificate").pem();
    let site = Site::with(Pair { certificate, key: key.serialize_pem() }, Pki::new("unused")).await;
    site.app.add_user("viewer", Role::Viewer).await;
    let served = site.serving().await.certificate.expect("certificate");
    assert_eq!(served.not_after.to_utc_text(), "2021-01-01 00:00:00 UTC");
}

#[tokio::test(flavor = "multi_thread")]
async fn open_streams_do_not_hold_up_the_end() {
    let mut site = Site::start().await;
    site.app.add_user("viewer", Role::Viewer).await;
    let idle = TcpStream::connect(site.app.address).await.expect("connects");
    let form = format!("name=viewer&password={}", PASSWORD.replace(' ', "+"));
    let login = site.client().post(site.url("/rpc/login")).header("accept", "application/json").body(form);
    let login = login.header("content-type", "application/x-www-form-urlencoded").send().await.expect("login");
    let cookie = login.headers()["set-cookie"].to_str().expect("text").split(';').next().expect("pair").to_owned();
    let client = site.client();
    let events = client.get(site.url("/events")).header("cookie", cookie).header("accept", "text/event-stream");
    let mut events = events.send().await.expect("events");
    assert_eq!((events.status(), events.version()), (StatusCode::OK, Version::HTTP_2));
    let hello = events.chunk().await.expect("read").expect("a message");
    assert!(String::from_utf8_lossy(&hello).contains("hello"), "{hello:?}");
    site.app.stop.cancel();
    let ended = tokio::time::timeout(Duration::from_secs(5), async {
        (&mut site.app.served).await.expect("the server ended");
        // The aborted accept task owns the socket, and another worker thread may drop it later.
        until(PATIENCE, "nobody listens any more", async || TcpStream::connect(site.app.address).await.is_err()).await;
    });
    assert!(ended.await.is_ok(), "it takes longer than five seconds");
    drop(idle);
}
