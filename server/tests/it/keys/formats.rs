//! Format detection, parsing options and large values, over HTTP.

use super::{Keys, field, files::run, outcome};
use quorate_domain::Role;
use quorate_testkit::etcd::{EtcdCluster, VERSION};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

async fn upload(keys: &Keys, query: &[(&str, &str)], file: &str) -> (StatusCode, Value) {
    outcome(keys.asked(Role::Operator, Method::POST, "/keys/files", query).body(file.to_owned())).await
}

fn import(keys: &Keys, file: &Value) -> Value {
    json!({"cluster": keys.cluster, "file": file["id"], "mode": "overwrite"})
}

async fn plan(keys: &Keys, kind: &str, params: Value) -> Value {
    keys.json(Method::POST, "/plans", json!({"kind": kind, "params": params})).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_format_and_warnings_are_in_the_upload_the_preview_and_the_plan() {
    let keys = Keys::of(1).await;
    let encoded = r#"{"key": "L2FwcC9ob3N0", "value": "ZGIx"}"#;
    let (_, file) = upload(&keys, &[], encoded).await;
    let parsed = &file["parsed"];
    assert_eq!((&parsed["format"], &parsed["detected"]), (&json!("ndjson"), &json!(true)), "{file}");
    assert_eq!(parsed["warnings"][0]["kind"], "base64");
    let path = format!("/keys/files/{}/preview", file["id"].as_str().unwrap());
    assert_eq!(&keys.post(&path, json!({"mode": "skip"})).await.1["parsed"], parsed);
    assert_eq!(plan(&keys, "import_keys", import(&keys, &file)).await["warnings"][0], parsed["warnings"][0]["message"]);

    let (_, file) = upload(&keys, &[("format", "ndjson"), ("decode", "base64")], encoded).await;
    assert_eq!((&file["parsed"]["detected"], &file["parsed"]["warnings"]), (&json!(false), &json!([])), "{file}");
    run(&keys, "import_keys", import(&keys, &file)).await;
    assert_eq!(keys.bytes("/app/host").await, b"db1");

    let (_, file) = upload(&keys, &[("literal_backslashes", "true")], r#"{"key": "C:\\new", "value": "1"}"#).await;
    run(&keys, "import_keys", import(&keys, &file)).await;
    assert_eq!(keys.bytes(r"C:\\new").await, b"1");
    assert_eq!(field(&upload(&keys, &[("decode", "rot13")], encoded).await.1), "decode");
    assert_eq!(field(&upload(&keys, &[], "some words\nmore words\n").await.1), "file");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_in_a_file_never_reaches_the_audit_log() {
    let keys = Keys::of(1).await;
    let env = "DB_PASSWORD=hunter2\nDB_PORT=5432\n";
    let misread = [("format", "etcdctl-simple")];
    for query in [&[][..], &misread] {
        let (_, file) = upload(&keys, query, env).await;
        run(&keys, "import_keys", import(&keys, &file)).await;
    }
    assert_eq!(keys.bytes("DB_PASSWORD").await, b"hunter2");
    let (status, duplicate) = upload(&keys, &misread, &env.repeat(2)).await;
    assert!(status.is_client_error() && !duplicate.to_string().contains("hunter2"), "{duplicate}");
    let audit = keys.json(Method::GET, "/audit", Value::Null).await.to_string();
    assert!(audit.contains("key.import") && !audit.contains("hunter2"), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_request_limit_allows_larger_values() {
    let etcd = EtcdCluster::start_with_flags(VERSION, 1, &["--max-request-bytes=10485760".into()]).await;
    let keys = Keys::over(etcd, Value::Null).await;
    let value = "x".repeat(5 << 20);
    keys.made("/saved/a", &value).await;

    let copy = json!({"cluster": keys.cluster, "from": keys.cluster, "prefix": "/saved/", "to_prefix": "/copied/", "mode": "skip"});
    let checks = plan(&keys, "copy_keys", copy.clone()).await["checks"].clone();
    assert!(checks.as_array().unwrap().iter().any(|check| check["name"] == "size" && check["verdict"] == "warn"));
    run(&keys, "copy_keys", copy).await;

    let (_, file) = upload(&keys, &[], &json!({"key": "/imported/a", "value": value}).to_string()).await;
    assert_eq!(file["parsed"]["warnings"][0]["kind"], "large_value");
    run(&keys, "import_keys", import(&keys, &file)).await;
    for key in ["/saved/a", "/copied/a", "/imported/a"] {
        assert!(keys.bytes(key).await == value.as_bytes(), "{key}");
    }
}
