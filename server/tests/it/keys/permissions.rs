//! Access to keys and values: console roles, key rules, masking, and etcd's own users.

use super::{ClusterFixture, send_json};
use crate::streams::stream_yields_text;
use quorate_domain::Role;
use quorate_etcd::etcd_client::{Permission, UserAddOptions};
use quorate_etcd::{GuardedTxn, PutLease, Write};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SecuredEtcd};
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};

const SECRET: &str = "hunter2-correct-horse";

#[tokio::test(flavor = "multi_thread")]
async fn viewer_sees_key_names_but_never_values() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/app/mode", SECRET).await;
    assert_eq!(fixture.list_names(Role::Viewer, "/app/", "/", "10").await, ["/app/mode"]);
    let key = [("key", "/app/mode"), ("from", "1")];
    for path in ["/keys/value", "/keys/value/raw", "/keys/history", "/keys/diff", "/keys/every-member"] {
        let response = fixture.cluster_request(Role::Viewer, Method::GET, path, &key).send().await.expect(path);
        assert_eq!(response.status(), StatusCode::FORBIDDEN, "{path}");
        assert!(!response.text().await.expect("text").contains(SECRET), "{path}");
    }
    let search = |in_values: bool| {
        let body = json!({"pattern": "mode", "in_values": in_values});
        fixture.cluster_request(Role::Viewer, Method::POST, "/keys/search", &[]).json(&body)
    };
    let (status, results) = send_json(search(false)).await;
    assert_eq!((status, &results["hits"][0]["key"]), (StatusCode::OK, &json!("/app/mode")), "{results}");
    assert!(!results.to_string().contains(SECRET));
    assert_eq!(send_json(search(true)).await.0, StatusCode::FORBIDDEN);
    let put = fixture.cluster_request(Role::Viewer, Method::PUT, "/keys/value", &[]);
    send_json(put.json(&json!({"key": "/b", "seen": "0", "value": "x"}))).await.assert_status(StatusCode::FORBIDDEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_rule_restricts_its_user_to_a_prefix_and_does_not_affect_other_users() {
    let fixture = ClusterFixture::new(1).await;
    for key in ["/team/a", "/team/b", "/teamster", "/other/a"] {
        fixture.create_key(key, "x").await;
    }
    let rules = json!([{"cluster": fixture.cluster, "prefix": "/team/", "read": true, "write": true, "delete": false}]);
    let path = format!("/users/{}/key-rules", fixture.app.user_id("operator").await);
    fixture.admin.call_ok(Method::PUT, &path, rules.clone()).await;
    assert_eq!(fixture.admin.get(&path).await, rules);

    assert_eq!(fixture.list_names(Role::Operator, "", "", "10").await, ["/team/a", "/team/b"]);
    assert_eq!(fixture.list_names(Role::Operator, "", "/", "10").await, ["/team/"]);
    assert_eq!(fixture.list_names(Role::Admin, "", "", "10").await.len(), 4);
    let (_, settings) = fixture.query(Role::Operator, Method::GET, "/keys/settings", &[]).await;
    assert_eq!(settings["masked"], json!([]), "masked prefixes outside the rules are hidden");
    let get = async |key: &str| fixture.query(Role::Operator, Method::GET, "/keys/value", &[("key", key)]).await.0;
    assert_eq!(get("/team/a").await, StatusCode::OK);
    assert_eq!((get("/teamster").await, get("/other/a").await), (StatusCode::FORBIDDEN, StatusCode::FORBIDDEN));
    let put = async |key: &str| {
        let body = json!({"key": key, "seen": "0", "value": "x"});
        fixture.send(Role::Operator, Method::PUT, "/keys/value", &body).await.0
    };
    assert_eq!((put("/team/c").await, put("/other/c").await), (StatusCode::OK, StatusCode::FORBIDDEN));
    let query = [("key", "/team/a"), ("seen", "2")];
    let (status, problem) = fixture.query(Role::Operator, Method::DELETE, "/keys/value", &query).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "the rule does not allow deletion: {problem}");
    let rename = json!({"from": "/team/a", "seen": "2", "to": "/team/z"});
    let (status, problem) = fixture.send(Role::Operator, Method::POST, "/keys/move", &rename).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "a rename needs permission to delete: {problem}");
    let search = json!({"pattern": "a"});
    let (_, results) = fixture.send(Role::Operator, Method::POST, "/keys/search", &search).await;
    assert!(!results.to_string().contains("/other/") && !results.to_string().contains("teamster"), "{results}");
    let events = format!("/events?keys={}&key_prefix=/other/", fixture.cluster);
    let browser = fixture.app.logged_in("operator").await;
    let mut events = browser.get(&events).header("accept", "text/event-stream").send().await.expect("stream");
    assert_eq!(events.status(), StatusCode::OK, "a forbidden prefix does not block the stream");
    assert!(stream_yields_text(&mut events, "event: keys").await, "the stream reports the denial");
    fixture.admin.call_ok(Method::PUT, &path, json!([])).await;
    assert_eq!(get("/other/a").await, StatusCode::OK, "without rules, only the role applies");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_rules_outlive_their_cluster_but_new_rules_need_a_known_cluster() {
    let fixture = ClusterFixture::new(1).await;
    let rule = |cluster: &Value, prefix: &str| json!({"cluster": cluster, "prefix": prefix, "read": true, "write": false, "delete": false});
    let cluster_id = json!(fixture.cluster);
    let path = format!("/users/{}/key-rules", fixture.app.user_id("operator").await);
    fixture.admin.call_ok(Method::PUT, &path, json!([rule(&cluster_id, "/team/"), rule(&Value::Null, "/all/")])).await;
    fixture.admin.call_ok(Method::DELETE, &format!("/clusters/{}", fixture.cluster), Value::Null).await;
    let remaining = json!([rule(&Value::Null, "/all/")]);
    assert_eq!(fixture.admin.get(&path).await[0], rule(&cluster_id, "/team/"));
    fixture.admin.call_ok(Method::PUT, &path, remaining).await;

    let rules = json!([rule(&Value::Null, "/all/"), rule(&cluster_id, "/team/"), rule(&cluster_id, "/other/")]);
    let problem =
        fixture.send_as(Role::Admin, Method::PUT, &path, &rules).await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    let fields: Vec<_> = problem["fields"].items().map(|field| &field["field"]).collect();
    assert_eq!(fields, ["rules.1.cluster", "rules.2.cluster"], "{problem}");
    assert!(problem["fields"][0]["message"].as_str().is_some_and(|m| m.contains(cluster_id.expect_str())));
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_masked_until_an_audited_reveal() {
    let fixture = ClusterFixture::new(1).await;
    let path = "/registry/secrets/default/db";
    fixture.create_key(path, SECRET).await;
    let operator_get =
        |path: &str, query: &[(&str, &str)]| fixture.cluster_request(Role::Operator, Method::GET, path, query);
    let (status, view) = send_json(operator_get("/keys/value", &[("key", path)])).await;
    assert_eq!((status, &view["masked"], &view["text"]), (StatusCode::OK, &json!(true), &json!("")), "{view}");
    for endpoint in ["/keys/value", "/keys/value/raw", "/keys/history"] {
        let response = operator_get(endpoint, &[("key", path)]).send().await.expect(endpoint);
        assert!(!response.text().await.expect("text").contains(SECRET), "{endpoint}");
    }
    let search = json!({"prefix": "/registry/", "pattern": "hunter2", "in_values": true});
    let (_, results) = fixture.send(Role::Operator, Method::POST, "/keys/search", &search).await;
    assert!(!results.to_string().contains(SECRET), "{results}");
    let reveal_count = async || {
        let rows = fixture.app.audit_log().await;
        assert!(!rows.iter().any(|row| row.contains(SECRET)));
        rows.iter().filter(|row| row.contains("reveal") && row.contains(path)).count()
    };
    assert_eq!(reveal_count().await, 0);
    let (_, view) = send_json(operator_get("/keys/value", &[("key", path), ("reveal", "true")])).await;
    assert_eq!((&view["text"], &view["masked"]), (&json!(SECRET), &json!(false)), "{view}");
    assert_eq!(reveal_count().await, 1);
    let response =
        operator_get("/keys/value/raw", &[("key", path), ("reveal", "true")]).send().await.expect("response");
    assert_eq!(response.text().await.expect("text"), SECRET);
    assert_eq!(reveal_count().await, 2, "a download counts as one reveal");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_key_settings_mask_values_by_prefix_and_hash_key_names_in_the_audit_log() {
    let fixture = ClusterFixture::new(1).await;
    let before = fixture.get("/keys/settings", &[]).await;
    assert_eq!(before, json!({"masked": ["/registry/secrets/"], "hash_in_audit": false, "undo_hours": 72}));
    let settings = json!({"masked": ["/vault/"], "hash_in_audit": true, "undo_hours": 1});
    let path = format!("/clusters/{}/keys/settings", fixture.cluster);
    fixture.admin.call_ok(Method::PUT, &path, settings.clone()).await;
    assert_eq!(fixture.get("/keys/settings", &[]).await, settings);
    fixture.create_key("/vault/payroll", SECRET).await;
    let view = fixture.get("/keys/value", &[("key", "/vault/payroll")]).await;
    assert_eq!((&view["masked"], &view["text"]), (&json!(true), &json!("")), "{view}");
    let rows = fixture.app.audit_log().await;
    assert!(!rows.iter().any(|row| row.contains("payroll")), "{rows:?}");
    let out_of_range = json!({"masked": [], "hash_in_audit": false, "undo_hours": 721});
    let put = fixture.request(Role::Admin, Method::PUT, &path).json(&out_of_range);
    send_json(put).await.assert_invalid("undo_hours");
}

#[tokio::test(flavor = "multi_thread")]
async fn restricted_etcd_user_lists_only_its_permitted_ranges() {
    let etcd = EtcdCluster::start(1).await;
    for key in ["/app/a", "/app/b", "/other/a"] {
        etcd.client(0).canary_put(key.as_bytes(), b"x", CALL_TIMEOUT).await.expect("put");
    }
    let client = etcd.client(0);
    let lease = client.grant_lease(600, CALL_TIMEOUT).await.expect("lease");
    let write = Write::Put { key: b"/other/leased".to_vec(), value: b"x".to_vec(), lease: PutLease::Id(lease) };
    client
        .guarded_txn(&GuardedTxn { guards: Vec::new(), writes: vec![write] }, CALL_TIMEOUT)
        .await
        .expect("leased key");
    let enabled = client.call(CALL_TIMEOUT, async |client| {
        let mut auth = client.auth_client();
        auth.user_add("root", "root's", None).await?;
        auth.role_add("root").await?;
        auth.user_grant_role("root", "root").await?;
        auth.user_add("app", "app's", None).await?;
        auth.role_add("reader").await?;
        auth.role_grant_permission("reader", Permission::read("/app/").with_prefix()).await?;
        auth.user_grant_role("app", "reader").await?;
        auth.auth_enable().await?;
        Ok(())
    });
    enabled.await.expect("users are enabled");
    let fixture = ClusterFixture::with_cluster(etcd, json!({"user": "app", "password": "app's"})).await;
    assert_eq!(fixture.list_names(Role::Admin, "", "", "10").await, ["/app/a", "/app/b"]);
    assert_eq!(fixture.list_names(Role::Admin, "/other/", "", "10").await, Vec::<String>::new());
    let page = fixture.get("/keys", &[]).await;
    assert!(!page["note"].expect_str().is_empty(), "a partial listing needs a note: {page}");
    let leases = fixture.get("/leases", &[]).await;
    let listed_lease = &leases["leases"][0];
    assert!(listed_lease["ttl"].as_i64().is_some_and(|ttl| ttl > 0), "the TTL is missing: {leases}");
    assert_eq!((&listed_lease["key_count"], &listed_lease["keys"]), (&Value::Null, &json!([])));
    assert_eq!(fixture.value_bytes("/app/a").await, b"x");
    let (status, problem) = fixture.query(Role::Admin, Method::GET, "/keys/value", &[("key", "/other/a")]).await;
    assert!(status.is_client_error() || status == StatusCode::BAD_GATEWAY, "{status} {problem}");
    let (status, problem) = fixture.put("/app/c", 0, "x").await;
    assert!(status.is_client_error() || status == StatusCode::BAD_GATEWAY, "{status} {problem}");
    assert!(!problem["title"].expect_str().is_empty(), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_user_lists_only_its_permitted_ranges() {
    let mut etcd = SecuredEtcd::start().await;
    let raw_credentials = etcd.credentials();
    let client = etcd.client(&raw_credentials);
    for key in ["/app/a", "/app/b", "/other/a"] {
        client.canary_put(key.as_bytes(), b"x", CALL_TIMEOUT).await.expect("put");
    }
    let setup = client.call(CALL_TIMEOUT, async |client| {
        let mut auth = client.auth_client();
        // The user name is the certificate's Common Name. The user has no password.
        auth.user_add("console", "", Some(UserAddOptions::new().with_no_pwd())).await?;
        auth.role_add("reader").await?;
        auth.role_grant_permission("reader", Permission::read("/app/").with_prefix()).await?;
        auth.user_grant_role("console", "reader").await?;
        Ok(())
    });
    setup.await.expect("user");
    let fixture = ClusterFixture::new(1).await;
    let credentials = json!({
        "ca": raw_credentials.ca, "certificate": raw_credentials.certificate, "key": raw_credentials.key.expose_secret(),
    });
    let url = etcd.process_mut().client_url().to_owned();
    // Permissions do not apply until authentication is enabled.
    assert_eq!(client.granted_ranges(CALL_TIMEOUT).await.expect("request"), None);
    etcd.enable_auth().await;
    let cluster = fixture.admin.adopt("vault", &url, credentials).await;
    let get = async |path: &str| {
        let (status, response) = fixture.get_as(Role::Admin, &format!("/clusters/{cluster}{path}")).await;
        assert_eq!(status, StatusCode::OK, "{path}: {response}");
        response
    };
    let page = get("/keys").await;
    let names: Vec<_> = page["entries"].items().map(|entry| &entry["name"]).collect();
    assert_eq!(names, ["/app/a", "/app/b"], "{page}");
    assert!(!page["note"].expect_str().is_empty(), "a partial listing needs a note: {page}");
    assert_eq!(get("/keys?prefix=/other/").await["entries"], json!([]));
    assert_eq!(get("/keys/value?key=/app/a").await["text"], "x");
}

#[tokio::test(flavor = "multi_thread")]
async fn activity_and_its_findings_follow_key_rules_and_show_no_values() {
    let fixture = ClusterFixture::new(1).await;
    let rules = format!("/users/{}/key-rules", fixture.app.user_id("operator").await);
    fixture.admin.call_ok(Method::PUT, &rules, json!([{"prefix": "/team/"}])).await;
    let cluster = format!("/clusters/{}", fixture.cluster);
    let thresholds = json!({"thresholds": {"requests_per_second": 1}});
    fixture.admin.call_ok(Method::PUT, &format!("{cluster}/finding-settings"), thresholds).await;

    let client = fixture.etcd.client(0);
    let writer = tokio::spawn(async move {
        let deadline = std::time::Duration::from_secs(30);
        loop {
            client.canary_put(b"/team/a", b"", deadline).await.unwrap();
            client.canary_put(b"/payroll/a", SECRET.repeat(20).as_bytes(), deadline).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    });
    let read = async |role, path: &str| fixture.get_as(role, path).await.assert_status(StatusCode::OK).to_string();
    let activity = format!("{cluster}/activity");
    let has_alert = async || {
        fixture.app.clock.advance(1000);
        read(Role::Admin, &activity).await.contains("/payroll/")
            && read(Role::Admin, "/alerts").await.contains("/payroll/")
    };
    while !has_alert().await {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }

    let findings = format!("{cluster}/findings");
    for (path, expected) in
        [(&*activity, "/team/a"), (&findings, "<hidden>"), ("/findings", "<hidden>"), ("/alerts", "<hidden>")]
    {
        let restricted = read(Role::Operator, path).await;
        assert!(restricted.contains(expected) && !restricted.contains("payroll"), "{path}: {restricted}");
        assert!(!read(Role::Admin, path).await.contains(SECRET));
    }
    writer.abort();
}
