//! Registered hosts over the API, as far as it takes no host: names and addresses belong to one host each, and no way to a
//! host is a circle.

use crate::support::App;
use quorate_domain::Role;
use quorate_testkit::until::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_name_or_an_address_that_is_registered_is_refused_at_its_field() {
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let ask = async |method: Method, path: &str, body: Value| app.api(&token, method, path, body).await;
    let hosts = json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "one"}, {"target": "root@127.0.0.2:9", "name": "two"}]});
    let (status, rows) = ask(Method::POST, "/hosts", hosts).await;
    assert_eq!(status, StatusCode::CREATED, "{rows}");

    for (hosts, field) in [
        (json!([{"target": "root@127.0.0.3:9", "name": "ONE"}]), "hosts.0.name"),
        (json!([{"target": "ops@127.0.0.1:9", "name": "three"}]), "hosts.0.target"),
        (
            json!([{"target": "root@127.0.0.3:9", "name": "new"}, {"target": "root@127.0.0.4:9", "name": "New"}]),
            "hosts.1.name",
        ),
    ] {
        let (status, problem) = ask(Method::POST, "/hosts", json!({ "hosts": hosts })).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
        assert_eq!(problem["fields"][0]["field"], field, "{problem}");
    }
    let second = format!("/hosts/{}", rows[1]["id"].as_str().expect("id"));
    for (name, target, field) in [("One", "root@127.0.0.2:9", "name"), ("two", "root@127.0.0.1:9", "target")] {
        let edit = json!({"name": name, "target": target, "elevation": "root"});
        let (status, problem) = ask(Method::PUT, &second, edit).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
        assert_eq!(problem["fields"][0]["field"], field, "{problem}");
    }
    let (_, left) = ask(Method::GET, "/hosts", Value::Null).await;
    let names: Vec<&str> = left.as_array().expect("rows").iter().filter_map(|row| row["name"].as_str()).collect();
    assert_eq!(names, ["one", "two"], "what is refused changes nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_way_to_a_host_is_no_circle_not_long_and_stays_while_it_is_used() {
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let ask = async |method: Method, path: &str, body: Value| app.api(&token, method, path, body).await;
    let line =
        |n: usize, jump: Value| json!({"target": format!("root@127.0.0.{n}:9"), "name": format!("h{n}"), "jump": jump});
    let mut ids = vec![Value::Null];
    for n in 1..=4 {
        let jump = ids[n - 1].clone();
        let (status, rows) = ask(Method::POST, "/hosts", json!({ "hosts": [line(n, jump.clone())] })).await;
        assert_eq!((status, &rows[0]["jump"]), (StatusCode::CREATED, &jump), "{rows}");
        ids.push(rows[0]["id"].clone());
    }
    for (jump, words) in [(ids[4].clone(), "more than 3 jump hosts"), (json!("h-none"), "")] {
        let (status, problem) = ask(Method::POST, "/hosts", json!({ "hosts": [line(5, jump)] })).await;
        assert!(status.is_client_error(), "{problem}");
        assert!(words.is_empty() || problem["fields"][0]["field"] == "hosts.0.jump", "{problem}");
        assert!(problem.to_string().contains(words), "{problem}");
    }
    let path = |n: usize| format!("/hosts/{}", ids[n].as_str().expect("id"));
    let edit = |n: usize, jump: &Value| {
        let mut body = line(n, jump.clone());
        body["elevation"] = json!("root");
        body
    };
    for (n, jump, words) in [(1, 1, "its own jump host"), (1, 3, "h3 is itself reached through h1")] {
        let (status, problem) = ask(Method::PUT, &path(n), edit(n, &ids[jump])).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
        assert_eq!(problem["fields"][0]["field"], "jump", "{problem}");
        assert!(problem["fields"][0]["message"].as_str().is_some_and(|m| m.contains(words)), "{problem}");
    }
    let (status, problem) = ask(Method::DELETE, &path(3), Value::Null).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["title"].as_str().is_some_and(|t| t.contains("H4 is reached through h3")), "{problem}");
    let (status, row) = ask(Method::PUT, &path(4), edit(4, &Value::Null)).await;
    assert_eq!((status, &row["jump"]), (StatusCode::OK, &Value::Null), "{row}");
    let (status, _) = ask(Method::DELETE, &path(3), Value::Null).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let (_, trail) = ask(Method::GET, "/audit", Value::Null).await;
    assert!(trail.to_string().contains("root@127.0.0.2:9 through h1"), "{trail}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_key_is_sealed_chosen_and_kept_while_hosts_are_entered_with_it() {
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let ask = async |method: Method, path: &str, body: Value| app.api(&token, method, path, body).await;
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("key");
    let keygen = ["-q", "-t", "ed25519", "-N", "hush hush", "-f"];
    let made = std::process::Command::new("ssh-keygen").args(keygen).arg(&file).status();
    assert!(made.expect("ssh-keygen").success());
    let private = std::fs::read_to_string(&file).expect("private key");
    let import = |name: &str, private: &str, passphrase: &str| json!({"name": name, "private_key": private, "passphrase": passphrase});
    for (body, field) in [
        (import("a b", &private, "hush hush"), "name"),
        (import("build", "nonsense", ""), "private_key"),
        (import("build", &private, ""), "passphrase"),
        (import("build", &private, "wrong"), "passphrase"),
    ] {
        let (status, problem) = ask(Method::POST, "/ssh-keys", body).await;
        assert_eq!(
            (status, &problem["fields"][0]["field"]),
            (StatusCode::UNPROCESSABLE_ENTITY, &json!(field)),
            "{problem}"
        );
    }
    let (status, key) = ask(Method::POST, "/ssh-keys", import("build", &private, "hush hush")).await;
    assert_eq!(status, StatusCode::CREATED, "{key}");
    let public = std::fs::read_to_string(file.with_extension("pub")).expect("public key");
    let words: Vec<&str> = public.split_whitespace().collect();
    assert_eq!(key["keys"][0]["line"], format!("{} {} build", words[0], words[1]));
    let (status, problem) = ask(Method::POST, "/ssh-keys", import("again", &private, "hush hush")).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
    assert!(problem.to_string().contains("as build"), "{problem}");
    let (status, problem) =
        ask(Method::POST, "/ssh-keys/agents", json!({"name": "agent", "socket": "/nowhere/agent"})).await;
    assert_eq!(
        (status, &problem["fields"][0]["field"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("socket")),
        "{problem}"
    );

    let line = json!({"target": "root@127.0.0.1:9", "name": "one", "key": key["id"]});
    let (status, rows) = ask(Method::POST, "/hosts", json!({ "hosts": [line] })).await;
    assert_eq!((status, &rows[0]["key"]), (StatusCode::CREATED, &key["id"]), "{rows}");
    let (_, keys) = ask(Method::GET, "/ssh-keys", Value::Null).await;
    assert_eq!(keys[0]["hosts"], json!(["one"]), "{keys}");
    let path = format!("/ssh-keys/{}", key["id"].as_str().expect("id"));
    let (status, problem) = ask(Method::DELETE, &path, Value::Null).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    assert!(problem["title"].as_str().is_some_and(|title| title.contains("This SSH key is used by one")), "{problem}");
    let host = format!("/hosts/{}", rows[0]["id"].as_str().expect("id"));
    let edit = |key: Value| json!({"name": "one", "target": "root@127.0.0.1:9", "elevation": "root", "key": key});
    let (status, problem) = ask(Method::PUT, &host, edit(json!("sk-none"))).await;
    assert_eq!(
        (status, &problem["fields"][0]["field"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("key")),
        "{problem}"
    );
    let (status, row) = ask(Method::PUT, &host, edit(Value::Null)).await;
    assert_eq!((status, &row["key"]), (StatusCode::OK, &Value::Null), "{row}");
    let (status, _) = ask(Method::DELETE, &path, Value::Null).await;
    assert_eq!(status, StatusCode::NO_CONTENT);

    let (_, trail) = ask(Method::GET, "/audit", Value::Null).await;
    let told = trail.to_string();
    assert!(told.contains("ssh_key.add") && told.contains("ssh_key.delete"), "{told}");
    let secret = private.lines().nth(1).expect("a line of the key");
    assert!(!told.contains("hush hush") && !told.contains(secret) && !keys.to_string().contains(secret));
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_that_cannot_be_read_or_name_nobody_are_refused_at_their_field() {
    const ED: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let ask = async |method: Method, path: &str, body: Value| app.api(&token, method, path, body).await;
    let hosts = json!([{"target": "root@127.0.0.1:9", "name": "one"}]);
    for (lines, host_cas, words) in [
        (
            format!("[127.0.0.1]:9 {ED}\nnonsense\n\n[127.0.0.1]:9 ssh-ed25519 AAAA"),
            false,
            "Line 2: expected the known_hosts format",
        ),
        (format!("127.0.0.1 {ED}"), false, "None of these lines matches a host"),
        (format!("@cert-authority * {ED}"), false, "or trust their certificate authorities"),
        (format!("@cert-authority |1|a|b {ED}"), true, "Line 1: "),
    ] {
        let body = json!({"hosts": hosts, "known_hosts": lines, "host_cas": host_cas});
        let (status, problem) = ask(Method::POST, "/hosts", body).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
        assert_eq!(problem["fields"][0]["field"], "known_hosts", "{problem}");
        assert!(
            problem["fields"][0]["message"].as_str().is_some_and(|said| said.contains(words)),
            "{words}: {problem}"
        );
    }
    assert_eq!(ask(Method::GET, "/hosts", Value::Null).await.1, json!([]), "nothing was added");
    assert_eq!(ask(Method::GET, "/host-cas", Value::Null).await.1, json!([]));

    let lines = format!("@cert-authority *.corp {ED} corp\n[127.0.0.1]:9 {ED}");
    let body = json!({"hosts": hosts, "known_hosts": lines, "host_cas": true});
    let (status, rows) = ask(Method::POST, "/hosts", body).await;
    assert_eq!(status, StatusCode::CREATED, "{rows}");
    let (_, cas) = ask(Method::GET, "/host-cas", Value::Null).await;
    assert_eq!((&cas[0]["name"], &cas[0]["patterns"]), (&json!("corp"), &json!("*.corp")), "{cas}");
    let (status, taken) =
        ask(Method::POST, "/hosts/known-hosts", json!({"known_hosts": lines, "host_cas": true})).await;
    assert_eq!(
        (status, &taken["waiting"], &taken["host_cas"]),
        (StatusCode::OK, &json!(["one"]), &json!([])),
        "{taken}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_authority_is_checked_named_once_and_removed() {
    const ED: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let ask = async |method: Method, path: &str, body: Value| app.api(&token, method, path, body).await;
    let new = |name: &str, patterns: &str, key: &str| json!({"name": name, "patterns": patterns, "public_key": key});
    let (status, ca) =
        ask(Method::POST, "/host-cas", new("corp", "*.corp, 10.0.*", &format!("{ED} our authority"))).await;
    assert_eq!(status, StatusCode::CREATED, "{ca}");
    assert_eq!((&ca["patterns"], &ca["key"]["line"]), (&json!("*.corp,10.0.*"), &json!(ED)), "{ca}");
    for (body, field) in [
        (new("a b", "*", ED), "name"),
        (new("other", "", ED), "patterns"),
        (new("other", "!*.corp", ED), "patterns"),
        (new("other", "*", "-----BEGIN OPENSSH PRIVATE KEY-----"), "public_key"),
        (new("other", "*.corp,10.0.*", ED), "public_key"),
        (new("CORP", "*", ED), "name"),
    ] {
        let (status, problem) = ask(Method::POST, "/host-cas", body).await;
        assert!(status.is_client_error(), "{problem}");
        assert_eq!(problem["fields"][0]["field"], field, "{problem}");
    }
    let path = format!("/host-cas/{}", ca["id"].as_str().expect("id"));
    assert_eq!(ask(Method::DELETE, &path, Value::Null).await.0, StatusCode::NO_CONTENT);
    assert_eq!(ask(Method::DELETE, &path, Value::Null).await.0, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_address_answers_late_is_not_told_of_the_next_one() {
    /// The console tries the port and then asks for three kinds of keys: with a fifth connection a second question has begun.
    const TWO_QUESTIONS: usize = 5;
    let app = App::with_users().await;
    let token = app.token(Role::Admin, false).await;
    let ask = async |method: Method, path: &str, body: Value| app.api(&token, method, path, body).await;
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let target = format!("root@{}", silent.local_addr().expect("bound"));
    let (_, rows) = ask(Method::POST, "/hosts", json!({"hosts": [{"target": target, "name": "one"}]})).await;
    let path = format!("/hosts/{}", rows[0]["id"].as_str().expect("id"));
    let moving = async {
        let mut held = Vec::new();
        while held.len() < TWO_QUESTIONS {
            held.push(silent.accept().await.expect("somebody comes"));
        }
        let edit = json!({"name": "one", "target": "root@127.0.0.2:9", "elevation": "root"});
        assert_eq!(ask(Method::PUT, &path, edit).await.0, StatusCode::OK);
        until(Duration::from_secs(20), "the new address was asked", async || {
            ask(Method::GET, &path, Value::Null).await.1["contact"]["state"] == "failed"
        })
        .await;
        drop((held, silent));
    };
    let keys = format!("{path}/keys");
    let ((status, asked), ()) = tokio::join!(ask(Method::POST, &keys, Value::Null), moving);
    assert_eq!(status, StatusCode::OK, "{asked}");
    let (_, row) = ask(Method::GET, &path, Value::Null).await;
    let reason = row["contact"]["reason"].as_str().expect("a reason");
    assert!(reason.contains("127.0.0.2:9"), "{reason}");
}
