//! Unusual keys and values: binary data, escapes, empty path segments and size limits.

use super::{ClusterFixture, error_field, parse_u64};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_domain::Role;
use quorate_domain::keys::{Key, MAX_KEY_BYTES};
use quorate_testkit::etcd::CALL_TIMEOUT;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn unusual_keys() -> Vec<Key> {
    let texts = [
        "plain",
        "/service",
        "/service/",
        "/service//double",
        "/service/trailing/",
        "/line\nbreak\ttab",
        "/quotes/\"'`",
        "/back\\slash\\x41",
        "/<script>alert(1)</script>",
        "/right-to-left/\u{202e}gnp.exe",
        "/שלום",
        "/emoji/🔑👩‍👩‍👧",
        "/space and + and % and & and #",
        "/../../etc/passwd",
    ];
    let mut all_keys: Vec<Key> = texts.iter().map(|text| Key::raw(text)).collect();
    all_keys.push(Key(b"/not-utf8/\xff\xfe\x80".to_vec()));
    all_keys.push(Key(b"/nul/\0\0/x".to_vec()));
    all_keys.push(Key(vec![0xff; 3]));
    all_keys.push(Key([b"/long/".to_vec(), vec![b'k'; MAX_KEY_BYTES - 6]].concat()));
    all_keys
}

#[tokio::test(flavor = "multi_thread")]
async fn unusual_keys_round_trip_byte_for_byte() {
    let fixture = ClusterFixture::new(1).await;
    let expected: BTreeSet<Key> = unusual_keys().into_iter().collect();
    for (number, key) in expected.iter().enumerate() {
        fixture.create_key(&key.to_string(), &format!("value {number}")).await;
    }
    let names = fixture.list_names(Role::Viewer, "", "", "3").await;
    let parsed: Vec<Key> = names.iter().map(|name| name.parse().expect(name)).collect();
    assert_eq!(parsed, expected.iter().cloned().collect::<Vec<_>>());
    let etcd = fixture.etcd.client(0);
    for (number, key) in expected.iter().enumerate() {
        let value = format!("value {number}").into_bytes();
        assert_eq!(etcd.canary_get(key.as_bytes(), CALL_TIMEOUT).await.expect("get"), Some(value.clone()), "{key}");
        assert_eq!(fixture.value_bytes(&key.to_string()).await, value, "{key}");
        let view = fixture.get("/keys/value", &[("key", &key.to_string())]).await;
        assert_eq!(view["key"], key.to_string());
        let query = [("key", key.to_string()), ("seen", parse_u64(&view["meta"]["mod_revision"]).to_string())];
        let query: Vec<(&str, &str)> = query.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let (status, response) = fixture.query(Role::Admin, Method::DELETE, "/keys/value", &query).await;
        assert_eq!(status, StatusCode::OK, "{key}: {response}");
    }
    assert!(fixture.list_names(Role::Admin, "", "", "1000").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_handles_keys_that_are_also_folders_and_empty_segments() {
    let fixture = ClusterFixture::new(1).await;
    for key in ["/a", "/a/", "/a//c", "/a/b", "/a/b/c", "top", "/"] {
        fixture.create_key(key, "x").await;
    }
    let children = async |prefix: &str| fixture.list_names(Role::Viewer, prefix, "/", "2").await;
    assert_eq!(children("").await, ["/", "/a", "/a/", "top"], "a key sorts before its folder");
    assert_eq!(children("/a/").await, ["/a/", "/a//", "/a/b", "/a/b/"]);
    assert_eq!(children("/a//").await, ["/a//c"]);
    assert_eq!(children("/a/b/").await, ["/a/b/c"]);
    assert!(children("/nothing/").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_key_or_escape_is_reported_on_its_field() {
    let fixture = ClusterFixture::new(1).await;
    fixture.query(Role::Admin, Method::GET, "/keys/value", &[("key", "/a\\q")]).await.assert_invalid("key");
    fixture.query(Role::Admin, Method::GET, "/keys", &[("after", "\\x4")]).await.assert_invalid("after");
    fixture.put("/a\\q", 0, "x").await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    fixture.put(&"k".repeat(MAX_KEY_BYTES + 1), 0, "x").await.assert_invalid("key");
    fixture.put("", 0, "x").await.assert_invalid("key");
}

/// Returns pseudo-random bytes that are neither text nor gzip.
fn pseudo_random_bytes(length: usize) -> Vec<u8> {
    let mut seed = 0x2545_f491_4f6c_dd1d_u64;
    let mut next = || {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed.to_le_bytes()[3]
    };
    (0..length).map(|_| next()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_and_large_values_round_trip() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/empty", "").await;
    assert_eq!(fixture.value_bytes("/empty").await, b"");
    let view = fixture.get("/keys/value", &[("key", "/empty")]).await;
    assert_eq!((parse_u64(&view["meta"]["size"]), &view["text"]), (0, &json!("")));

    let large = pseudo_random_bytes(1_400_000);
    let body = json!({"key": "/large", "seen": "0", "value": STANDARD.encode(&large), "encoding": "base64"});
    let saved = fixture.put_with(body).await.assert_status(StatusCode::OK);
    let response = fixture.get_raw("/large").await;
    let header = |name: &str| response.headers()[name].to_str().expect("text").to_owned();
    assert_eq!(header("content-type"), "application/octet-stream");
    assert_eq!(header("content-disposition"), "attachment; filename=\"large\"");
    assert_eq!(header("content-length"), "1400000");
    let tag = header("etag");
    assert_eq!(tag, format!("\"{}\"", parse_u64(&saved["revision"])));
    assert_eq!(response.bytes().await.expect("bytes"), large);
    let conditional = fixture.cluster_request(Role::Admin, Method::GET, "/keys/value/raw", &[("key", "/large")]);
    let conditional = conditional.header("if-none-match", tag).send().await.expect("response");
    assert_eq!(conditional.status(), StatusCode::NOT_MODIFIED);

    let view = fixture.get("/keys/value", &[("key", "/large")]).await;
    assert_eq!((&view["cut"], parse_u64(&view["meta"]["size"])), (&json!(true), 1_400_000));
    assert!(view.to_string().len() < 1_200_000, "a preview is capped");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_oversized_value_is_rejected_by_both_the_api_and_the_ui() {
    let fixture = ClusterFixture::new(1).await;
    let body = |length: usize| {
        let value = STANDARD.encode(pseudo_random_bytes(length));
        json!({"key": "/large", "seen": "0", "value": value, "encoding": "base64"})
    };
    let problem = fixture.put_with(body(1_600_000)).await.assert_invalid("value");
    assert!(problem["title"].expect_str().contains("--max-request-bytes"), "{problem}");
    // A value of this size exceeds the gRPC message limit, which has a different error message.
    fixture.put_with(body(4 << 20)).await.assert_invalid("value");
    let problem = fixture.put_with(body(13 << 20)).await.assert_status(StatusCode::PAYLOAD_TOO_LARGE);
    assert!(problem["title"].expect_str().contains("MiB"), "{problem}");

    let browser = fixture.app.logged_in("operator").await;
    let put_via_rpc = async |put: Value| browser.rpc("put_key", json!({"cluster": fixture.cluster, "put": put})).await;
    let rejected = put_via_rpc(body(1_600_000)).await;
    assert!(rejected.status().is_client_error() || rejected.status().is_server_error());
    let problem: Value = rejected.json().await.expect("problem");
    assert_eq!(error_field(&problem), "value", "{problem}");
    let saved = put_via_rpc(body(1_400_000)).await;
    assert_eq!(saved.status(), StatusCode::OK);
    assert_eq!(fixture.value_bytes("/large").await.len(), 1_400_000);
    let invalid_base64 = json!({"key": "/b", "seen": "0", "value": "%", "encoding": "base64"});
    fixture.put_with(invalid_base64).await.assert_invalid("value");
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_value_is_served_as_a_download_and_never_rendered() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/pages/<index>.html", "<script>alert(1)</script>").await;
    let path = format!("/transfers/clusters/{}/value?key=/pages/%3Cindex%3E.html", fixture.cluster);
    let response = fixture.app.logged_in("operator").await.page(&path).await;
    assert_eq!(response.status(), StatusCode::OK);
    let header = |name: &str| response.headers()[name].to_str().expect("text").to_owned();
    assert_eq!(header("content-type"), "application/octet-stream");
    assert_eq!(header("content-disposition"), "attachment; filename=\"_index_.html\"");
    assert_eq!(header("x-content-type-options"), "nosniff");
    assert_eq!(response.text().await.expect("text"), "<script>alert(1)</script>");
    let denied = fixture.app.logged_in("viewer").await.page(&path).await;
    assert_eq!(denied.status(), StatusCode::FORBIDDEN);
    assert_ne!(fixture.app.browser().page(&path).await.status(), StatusCode::OK);
}
