//! Format detection, parsing options and large values, over HTTP.

use super::{ClusterFixture, error_field, send_json};
use quorate_domain::Role;
use quorate_testkit::etcd::{EtcdCluster, VERSION};
use quorate_testkit::json::ValueExt;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

async fn upload(fixture: &ClusterFixture, query: &[(&str, &str)], file: impl AsRef<[u8]>) -> (StatusCode, Value) {
    send_json(fixture.cluster_request(Role::Operator, Method::POST, "/keys/files", query).body(file.as_ref().to_vec()))
        .await
}

fn import_params(fixture: &ClusterFixture, file: &Value) -> Value {
    json!({"cluster": fixture.cluster, "file": file["id"], "mode": "overwrite"})
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ambiguous_file_is_stored_only_after_a_reading_is_selected() {
    let fixture = ClusterFixture::new(1).await;
    let cases: [(&[u8], &str, &str, &str); 5] = [
        (b"key;value\r\n/a;\xcf\xf0\xe8\xe2\xe5\xf2\r\n", "windows-1251", "/a", "Привет"),
        (b"/a=\n/b=\n", "true", "/a", ""),
        (b"/a\none line\n", "true", "/a", "one line"),
        (b"key,value,ttl\n/a,1,60\n", "true", "/a", "1"),
        (br#"DIR="C:\new\reports""#, "true", "DIR", r"C:\new\reports"),
    ];
    for (file, value, key, expected) in cases {
        let stored = async || fixture.admin.get(&format!("/clusters/{}/keys/files", fixture.cluster)).await;
        let before = stored().await;
        let (status, problem) = upload(&fixture, &[], file).await;
        assert_eq!((status, stored().await), (StatusCode::UNPROCESSABLE_ENTITY, before), "{problem}");
        let reading = problem["readings"].items().find(|reading| reading["value"] == value).expect("a reading");
        let (_, file) = upload(&fixture, &[(reading["parameter"].expect_str(), value)], file).await;
        fixture.admin.run("import_keys", import_params(&fixture, &file)).await;
        assert_eq!(fixture.value_bytes(key).await, expected.as_bytes());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_file_warnings_appear_in_the_upload_response_the_preview_and_the_import_plan() {
    let fixture = ClusterFixture::new(1).await;
    let (_, file) = upload(&fixture, &[], r#"{"key": "/a", "value": "1", "note": "x"}"#).await;
    let parsed = &file["parsed"];
    assert_eq!((&parsed["format"], &parsed["detected"]), (&json!("ndjson"), &json!(true)), "{file}");
    assert_eq!(parsed["warnings"][0]["kind"], "ignored");
    let path = format!("/keys/files/{}/preview", file["id"].as_str().unwrap());
    assert_eq!(&fixture.post(&path, json!({"mode": "skip"})).await.1["parsed"], parsed);
    assert_eq!(
        fixture.admin.plan("import_keys", import_params(&fixture, &file)).await["warnings"][0],
        parsed["warnings"][0]["message"]
    );

    let encoded = r#"{"key": "L2FwcC9ob3N0", "value": "ZGIx"}"#;
    let (_, file) = upload(&fixture, &[("format", "ndjson"), ("decode", "base64")], encoded).await;
    assert_eq!((&file["parsed"]["detected"], &file["parsed"]["warnings"]), (&json!(false), &json!([])), "{file}");
    fixture.admin.run("import_keys", import_params(&fixture, &file)).await;
    assert_eq!(fixture.value_bytes("/app/host").await, b"db1");

    let (_, file) = upload(&fixture, &[("literal_backslashes", "true")], r#"{"key": "C:\\new", "value": "1"}"#).await;
    fixture.admin.run("import_keys", import_params(&fixture, &file)).await;
    assert_eq!(fixture.value_bytes(r"C:\\new").await, b"1");
    assert_eq!(error_field(&upload(&fixture, &[("decode", "rot13")], encoded).await.1), "decode");
    assert_eq!(error_field(&upload(&fixture, &[], "some words\nmore words\n").await.1), "file");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_in_a_file_never_reaches_the_audit_log() {
    let fixture = ClusterFixture::new(1).await;
    let env = "DB_PASSWORD=hunter2\nDB_PORT=5432\n";
    let wrong_format_query = [("format", "etcdctl-simple"), ("line_pairs", "true")];
    for query in [&[][..], &wrong_format_query] {
        let (_, file) = upload(&fixture, query, env).await;
        fixture.admin.run("import_keys", import_params(&fixture, &file)).await;
    }
    assert_eq!(fixture.value_bytes("DB_PASSWORD").await, b"hunter2");
    let (status, duplicate) = upload(&fixture, &wrong_format_query, &env.repeat(2)).await;
    assert!(status.is_client_error() && !duplicate.to_string().contains("hunter2"), "{duplicate}");
    let audit = fixture.admin.get("/audit").await.to_string();
    assert!(audit.contains("key.import") && !audit.contains("hunter2"), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_large_values_are_written_copied_and_imported_if_etcd_max_request_bytes_is_raised() {
    let etcd = EtcdCluster::start_with_flags(VERSION, 1, &["--max-request-bytes=10485760".into()]).await;
    let fixture = ClusterFixture::with_cluster(etcd, Value::Null).await;
    let value = "x".repeat(5 << 20);
    fixture.create_key("/saved/a", &value).await;

    let copy = json!({"cluster": fixture.cluster, "from": fixture.cluster, "prefix": "/saved/", "to_prefix": "/copied/", "mode": "skip"});
    let checks = fixture.admin.plan("copy_keys", copy.clone()).await["checks"].clone();
    assert!(checks.items().any(|check| check["name"] == "size" && check["verdict"] == "warn"));
    fixture.admin.run("copy_keys", copy).await;

    let (_, file) = upload(&fixture, &[], &json!({"key": "/imported/a", "value": value}).to_string()).await;
    assert_eq!(file["parsed"]["warnings"][0]["kind"], "large_value");
    fixture.admin.run("import_keys", import_params(&fixture, &file)).await;
    for key in ["/saved/a", "/copied/a", "/imported/a"] {
        assert!(fixture.value_bytes(key).await == value.as_bytes(), "{key}");
    }
}
