//! Many or large requests. The benchmark `crowd` measures the memory and the timeouts.

use crate::keys::ClusterFixture;
use crate::support::{Api, App, Browser, PASSWORD, send_json, until};
use flate2::Compression;
use flate2::read::GzEncoder;
use quorate_domain::Role;
use quorate_testkit::json::{ValueExt, start_request_body};
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value, json};
use std::io::Read;
use std::pin::pin;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The number of snapshot uploads that fit in the memory budget.
const ADMITTED_UPLOADS: usize = 10;

async fn upload_count(api: &Api) -> usize {
    let snapshots = api.get("/snapshots").await;
    snapshots.as_array().expect("snapshots").iter().filter(|snapshot| snapshot["origin"]["from"] == "upload").count()
}

/// Starts snapshot uploads that send no data, and returns once all that fit in the budget have started.
async fn stall_uploads(app: &App, api: &Api, count: usize) -> Vec<TcpStream> {
    let headers = format!("host: {}\r\nauthorization: Bearer {}\r\ncontent-length: 100000", app.address, api.token);
    let mut connections = Vec::new();
    for number in 0..count {
        // Simultaneous uploads need different names.
        let request = format!("POST /api/v1/snapshots?name=upload{number} HTTP/1.1\r\n{headers}\r\n\r\n");
        let mut connection = TcpStream::connect(app.address).await.expect("connection");
        connection.write_all(request.as_bytes()).await.expect("request");
        connections.push(connection);
    }
    until("the uploads have started", || async move { upload_count(api).await >= count.min(ADMITTED_UPLOADS) }).await;
    connections
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_uploads_wait_for_the_budget_and_do_not_prevent_a_login() {
    let (app, api) = App::with_admin_api().await;
    let connections = stall_uploads(&app, &api, 3 * ADMITTED_UPLOADS).await;
    app.logged_in("admin").await;
    assert_eq!(upload_count(&api).await, ADMITTED_UPLOADS);

    drop(connections);
    let upload = api.request(Method::POST, "/snapshots").body("not a snapshot").send().await.expect("response");
    assert_eq!(upload.status(), StatusCode::UNPROCESSABLE_ENTITY, "the budget is free again");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_upload_that_finds_no_memory_is_told_when_to_retry() {
    let (app, api) = App::with_admin_api().await;
    let _connections = stall_uploads(&app, &api, ADMITTED_UPLOADS).await;

    let upload = api.request(Method::POST, "/snapshots").body(vec![0_u8; 32 << 20]).send().await.expect("response");
    assert_eq!(upload.status(), StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(upload.headers()["retry-after"], "10");
    assert_eq!(upload.json::<Value>().await.expect("problem")["kind"], "throttled");
}

#[tokio::test(flavor = "multi_thread")]
async fn small_gzip_key_file_is_accepted_beside_slow_transfers() {
    let fixture = ClusterFixture::new(1).await;
    let text: String = (0..3000).map(|n| format!("{{\"key\":\"/app/{n}\",\"value\":\"{}\"}}\n", n * n)).collect();
    let mut file = Vec::new();
    GzEncoder::new(text.as_bytes(), Compression::default()).read_to_end(&mut file).expect("gzip");
    assert!(file.len() > 6000);
    let _connections = stall_uploads(&fixture.app, &fixture.admin, 3).await;

    let upload = fixture.cluster_request(Role::Admin, Method::POST, "/keys/files", &[]).body(file);
    let stored: Value = upload.send().await.expect("response").json().await.expect("json");
    assert_eq!(stored["keys"], "3000", "{stored}");
}

#[tokio::test(flavor = "multi_thread")]
async fn import_waits_for_memory_whenever_it_is_planned_again() {
    let (fixture, second) = ClusterFixture::with_two_person_rule().await;
    let upload = fixture.cluster_request(Role::Admin, Method::POST, "/keys/files", &[("format", "ndjson")]);
    let (_, file) = send_json(upload.body(r#"{"key":"/app/a","value":"1"}"#)).await;
    let params = json!({"cluster": fixture.cluster, "file": file["id"], "mode": "overwrite"});
    let mut start = start_request_body("import_keys", &fixture.admin.plan("import_keys", params).await);
    start["reason"] = "new settings".into();
    let import = fixture.admin.post("/operations", start.clone()).await["request"].expect_str().to_owned();
    let (_, deletion, _) = fixture.request_deletion(json!("old keys")).await;
    let browser = fixture.app.logged_in("admin").await;

    let connections = stall_uploads(&fixture.app, &fixture.admin, ADMITTED_UPLOADS).await;
    let other_kind = second.get(&format!("/approvals/{}/plan", deletion["request"].expect_str())).await;
    assert_eq!(other_kind["same"], true);

    let (check, approve) = (format!("/approvals/{import}/plan"), format!("/approvals/{import}/approve"));
    let any_other_answer = async {
        tokio::select! {
            _ = fixture.admin.try_post("/operations", start.clone()) => "API start",
            _ = second.call(Method::GET, &check, Value::Null) => "API check",
            _ = browser.rpc("start", json!({"start": start})) => "page start",
            _ = browser.rpc("check_approval", json!({"id": import})) => "page check",
            _ = browser.rpc("approve", json!({"id": import, "reason": "own request"})) => "page approval",
        }
    };
    let mut approval = pin!(second.post(&approve, json!({"reason": "looks right"})));
    tokio::select! {
        request = any_other_answer => panic!("{request} did not wait"),
        started = &mut approval => panic!("the approval did not wait: {started}"),
        () = tokio::time::sleep(Duration::from_secs(1)) => drop(connections),
    }
    fixture.wait_until_done(&approval.await).await;
}

async fn head(browser: &Browser<'_>, path: &str) -> Response {
    let (client, request) = browser.get(path).build_split();
    let mut request = request.expect("request");
    *request.method_mut() = Method::HEAD;
    client.execute(request).await.expect("response")
}

#[tokio::test(flavor = "multi_thread")]
async fn check_of_a_download_produces_no_file_and_reports_a_busy_console() {
    let (app, api) = App::with_admin_api().await;
    let browser = app.logged_in("admin").await;
    let audit_log = api.get("/audit").await;
    for path in ["/transfers/audit", "/transfers/report", "/transfers/recovery-sheet"] {
        let response = head(&browser, path).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert!(!response.headers().contains_key("content-disposition"), "{path}");
    }
    assert_eq!(api.get("/audit").await["events"], audit_log["events"]);

    let _connections = stall_uploads(&app, &api, ADMITTED_UPLOADS).await;
    assert_eq!(head(&browser, "/transfers/audit").await.status(), StatusCode::TOO_MANY_REQUESTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn long_lists_are_refused_before_any_handler_and_a_login_cannot_be_large() {
    let (app, api) = App::with_admin_api().await;
    let body = json!({"set": vec!["a=b"; 75_000]});
    let title = "The request has more than 10\u{a0}000 list items and fields";
    let (status, problem) = api.try_post("/hosts", body.clone()).await;
    assert_eq!((status, &problem["title"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!(title)));
    let response = app.logged_in("admin").await.rpc("label_hosts", body).await;
    assert_eq!(response.json::<Value>().await.expect("problem")["title"], title);

    let login = json!({"name": "admin", "password": PASSWORD.repeat(5000)});
    assert_eq!(app.browser().call("login", login).await, StatusCode::PAYLOAD_TOO_LARGE);
}
