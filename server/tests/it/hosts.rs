//! Host API tests that need no real host: unique names and addresses, jump host chains, SSH keys and host CAs.

use crate::support::{App, assert_contains_all};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;

const ED25519_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_host_name_or_address_is_rejected() {
    let (_app, api) = App::with_admin_api().await;
    let hosts = json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "one"}, {"target": "root@127.0.0.2:9", "name": "two"}]});
    let rows = api.try_post("/hosts", hosts).await.assert_status(StatusCode::CREATED);

    for (hosts, field) in [
        (json!([{"target": "root@127.0.0.3:9", "name": "ONE"}]), "hosts.0.name"),
        (json!([{"target": "ops@127.0.0.1:9", "name": "three"}]), "hosts.0.target"),
        (
            json!([{"target": "root@127.0.0.3:9", "name": "new"}, {"target": "root@127.0.0.4:9", "name": "New"}]),
            "hosts.1.name",
        ),
    ] {
        api.try_post("/hosts", json!({ "hosts": hosts })).await.assert_invalid(field);
    }
    let second = format!("/hosts/{}", rows[1]["id"].expect_str());
    for (name, target, field) in [("One", "root@127.0.0.2:9", "name"), ("two", "root@127.0.0.1:9", "target")] {
        let edit = json!({"name": name, "target": target, "elevation": "root"});
        api.try_put(&second, edit).await.assert_invalid(field);
    }
    let remaining = api.get("/hosts").await;
    let names: Vec<&str> = remaining.items().filter_map(|row| row["name"].as_str()).collect();
    assert_eq!(names, ["one", "two"], "a rejected request changes nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn jump_host_chain_is_acyclic_bounded_and_protected_from_deletion() {
    let (_app, api) = App::with_admin_api().await;
    let host_entry =
        |n: usize, jump: Value| json!({"target": format!("root@127.0.0.{n}:9"), "name": format!("h{n}"), "jump": jump});
    let mut ids = vec![Value::Null];
    for n in 1..=4 {
        let jump = ids[n - 1].clone();
        let (status, rows) = api.try_post("/hosts", json!({ "hosts": [host_entry(n, jump.clone())] })).await;
        assert_eq!((status, &rows[0]["jump"]), (StatusCode::CREATED, &jump), "{rows}");
        ids.push(rows[0]["id"].clone());
    }
    for (jump, expected) in [(ids[4].clone(), "more than 3 jump hosts"), (json!("h-none"), "")] {
        let (status, problem) = api.try_post("/hosts", json!({ "hosts": [host_entry(5, jump)] })).await;
        assert!(status.is_client_error(), "{problem}");
        assert!(expected.is_empty() || problem["fields"][0]["field"] == "hosts.0.jump", "{problem}");
        assert!(problem.to_string().contains(expected), "{problem}");
    }
    let path = |n: usize| format!("/hosts/{}", ids[n].expect_str());
    let edit = |n: usize, jump: &Value| {
        let mut body = host_entry(n, jump.clone());
        body["elevation"] = json!("root");
        body
    };
    for (n, jump, expected) in [(1, 1, "its own jump host"), (1, 3, "h3 is itself reached through h1")] {
        let problem = api.try_put(&path(n), edit(n, &ids[jump])).await.assert_invalid("jump");
        assert!(problem["fields"][0]["message"].as_str().is_some_and(|m| m.contains(expected)), "{problem}");
    }
    let problem = api.call(Method::DELETE, &path(3), Value::Null).await.assert_status(StatusCode::CONFLICT);
    assert!(problem["title"].as_str().is_some_and(|t| t.contains("H4 is reached through h3")), "{problem}");
    let (status, row) = api.try_put(&path(4), edit(4, &Value::Null)).await;
    assert_eq!((status, &row["jump"]), (StatusCode::OK, &Value::Null), "{row}");
    api.call(Method::DELETE, &path(3), Value::Null).await.assert_status(StatusCode::NO_CONTENT);
    let audit_log = api.get("/audit").await;
    assert!(audit_log.to_string().contains("root@127.0.0.2:9 through h1"), "{audit_log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_ssh_key_stays_secret_and_cannot_be_deleted_while_in_use() {
    let (_app, api) = App::with_admin_api().await;
    let dir = tempfile::tempdir().expect("directory");
    let file = dir.path().join("key");
    let keygen = ["-q", "-t", "ed25519", "-N", "hush hush", "-f"];
    let keygen_status = std::process::Command::new("ssh-keygen").args(keygen).arg(&file).status();
    assert!(keygen_status.expect("ssh-keygen").success());
    let private = std::fs::read_to_string(&file).expect("private key");
    let import = |name: &str, private: &str, passphrase: &str| json!({"name": name, "private_key": private, "passphrase": passphrase});
    for (body, field) in [
        (import("a b", &private, "hush hush"), "name"),
        (import("build", "nonsense", ""), "private_key"),
        (import("build", &private, ""), "passphrase"),
        (import("build", &private, "wrong"), "passphrase"),
    ] {
        api.try_post("/ssh-keys", body).await.assert_invalid(field);
    }
    let key =
        api.try_post("/ssh-keys", import("build", &private, "hush hush")).await.assert_status(StatusCode::CREATED);
    let public = std::fs::read_to_string(file.with_extension("pub")).expect("public key");
    let parts: Vec<&str> = public.split_whitespace().collect();
    assert_eq!(key["keys"][0]["line"], format!("{} {} build", parts[0], parts[1]));
    let (status, problem) = api.try_post("/ssh-keys", import("again", &private, "hush hush")).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
    assert!(problem.to_string().contains("as build"), "{problem}");
    api.try_post("/ssh-keys/agents", json!({"name": "agent", "socket": "/nowhere/agent"}))
        .await
        .assert_invalid("socket");

    let host_entry = json!({"target": "root@127.0.0.1:9", "name": "one", "key": key["id"]});
    let (status, rows) = api.try_post("/hosts", json!({ "hosts": [host_entry] })).await;
    assert_eq!((status, &rows[0]["key"]), (StatusCode::CREATED, &key["id"]), "{rows}");
    let keys = api.get("/ssh-keys").await;
    assert_eq!(keys[0]["hosts"], json!(["one"]), "{keys}");
    let path = format!("/ssh-keys/{}", key["id"].expect_str());
    let problem = api.call(Method::DELETE, &path, Value::Null).await.assert_status(StatusCode::CONFLICT);
    assert!(problem["title"].as_str().is_some_and(|title| title.contains("This SSH key is used by one")), "{problem}");
    let host = format!("/hosts/{}", rows[0]["id"].expect_str());
    let edit = |key: Value| json!({"name": "one", "target": "root@127.0.0.1:9", "elevation": "root", "key": key});
    api.try_put(&host, edit(json!("sk-none"))).await.assert_invalid("key");
    let (status, row) = api.try_put(&host, edit(Value::Null)).await;
    assert_eq!((status, &row["key"]), (StatusCode::OK, &Value::Null), "{row}");
    api.call(Method::DELETE, &path, Value::Null).await.assert_status(StatusCode::NO_CONTENT);

    let audit_log = api.get("/audit").await;
    let audit_text = audit_log.to_string();
    assert!(audit_text.contains("ssh_key.add") && audit_text.contains("ssh_key.delete"), "{audit_text}");
    let secret = private.lines().nth(1).expect("line of the key");
    assert!(!audit_text.contains("hush hush") && !audit_text.contains(secret) && !keys.to_string().contains(secret));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_unmatched_known_hosts_lines_are_rejected() {
    let (_app, api) = App::with_admin_api().await;
    let hosts = json!([{"target": "root@127.0.0.1:9", "name": "one"}]);
    for (lines, host_cas, expected) in [
        (
            format!("[127.0.0.1]:9 {ED25519_KEY}\nnonsense\n\n[127.0.0.1]:9 ssh-ed25519 AAAA"),
            false,
            "Line 2: expected the known_hosts format",
        ),
        (format!("127.0.0.1 {ED25519_KEY}"), false, "None of these lines matches a host"),
        (format!("@cert-authority * {ED25519_KEY}"), false, "or trust their certificate authorities"),
        (format!("@cert-authority |1|a|b {ED25519_KEY}"), true, "Line 1: "),
    ] {
        let body = json!({"hosts": hosts, "known_hosts": lines, "host_cas": host_cas});
        let problem = api.try_post("/hosts", body).await.assert_invalid("known_hosts");
        assert_contains_all(problem["fields"][0]["message"].expect_str(), &[expected]);
    }
    assert_eq!(api.get("/hosts").await, json!([]));
    assert_eq!(api.get("/host-cas").await, json!([]));

    let lines = format!("@cert-authority *.corp {ED25519_KEY} corp\n[127.0.0.1]:9 {ED25519_KEY}");
    let body = json!({"hosts": hosts, "known_hosts": lines, "host_cas": true});
    api.try_post("/hosts", body).await.assert_status(StatusCode::CREATED);
    let cas = api.get("/host-cas").await;
    assert_eq!((&cas[0]["name"], &cas[0]["patterns"]), (&json!("corp"), &json!("*.corp")), "{cas}");
    let (status, result) = api.try_post("/hosts/known-hosts", json!({"known_hosts": lines, "host_cas": true})).await;
    assert_eq!(status, StatusCode::OK, "{result}");
    assert_eq!(result["waiting"], json!(["one"]), "{result}");
    assert_eq!(result["host_cas"], json!([]), "{result}");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_ca_is_validated_unique_and_removable() {
    let (_app, api) = App::with_admin_api().await;
    let ca_body =
        |name: &str, patterns: &str, key: &str| json!({"name": name, "patterns": patterns, "public_key": key});
    let corp = ca_body("corp", "*.corp, 10.0.*", &format!("{ED25519_KEY} our authority"));
    let ca = api.try_post("/host-cas", corp).await.assert_status(StatusCode::CREATED);
    assert_eq!((&ca["patterns"], &ca["key"]["line"]), (&json!("*.corp,10.0.*"), &json!(ED25519_KEY)), "{ca}");
    for (body, field) in [
        (ca_body("a b", "*", ED25519_KEY), "name"),
        (ca_body("other", "", ED25519_KEY), "patterns"),
        (ca_body("other", "!*.corp", ED25519_KEY), "patterns"),
        (ca_body("other", "*", "-----BEGIN OPENSSH PRIVATE KEY-----"), "public_key"),
        (ca_body("other", "*.corp,10.0.*", ED25519_KEY), "public_key"),
        (ca_body("CORP", "*", ED25519_KEY), "name"),
    ] {
        let (status, problem) = api.try_post("/host-cas", body).await;
        assert!(status.is_client_error(), "{problem}");
        assert_eq!(problem["fields"][0]["field"], field, "{problem}");
    }
    let path = format!("/host-cas/{}", ca["id"].expect_str());
    assert_eq!(api.call(Method::DELETE, &path, Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(api.call(Method::DELETE, &path, Value::Null).await.0, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn ssh_host_key_scan_result_is_discarded_if_the_host_address_changed_during_the_scan() {
    /// The connection count that shows that a second key scan has started. One scan opens four connections: a port
    /// probe and one request for each of three key types.
    const CONNECTIONS_WHEN_SECOND_SCAN_STARTS: usize = 5;
    let (_app, api) = App::with_admin_api().await;
    let silent_listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("port");
    let target = format!("root@{}", silent_listener.local_addr().expect("bound"));
    let (_, rows) = api.try_post("/hosts", json!({"hosts": [{"target": target, "name": "one"}]})).await;
    let path = format!("/hosts/{}", rows[0]["id"].expect_str());
    let change_address = async {
        let mut held = Vec::new();
        while held.len() < CONNECTIONS_WHEN_SECOND_SCAN_STARTS {
            held.push(silent_listener.accept().await.expect("connection"));
        }
        let edit = json!({"name": "one", "target": "root@127.0.0.2:9", "elevation": "root"});
        assert_eq!(api.try_put(&path, edit).await.0, StatusCode::OK);
        until(Duration::from_secs(20), "the new address is scanned", async || {
            api.get(&path).await["contact"]["state"] == "failed"
        })
        .await;
        drop((held, silent_listener));
    };
    let keys_path = format!("{path}/keys");
    let ((status, response), ()) = tokio::join!(api.try_post(&keys_path, Value::Null), change_address);
    assert_eq!(status, StatusCode::OK, "{response}");
    let row = api.get(&path).await;
    let reason = row["contact"]["reason"].expect_str();
    assert!(reason.contains("127.0.0.2:9"), "{reason}");
}
