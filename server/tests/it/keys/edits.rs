//! Key edits: races, undo, renames, leases that end during an edit, and the NOSPACE alarm.

use super::{ClusterFixture, parse_u64};
use futures::future::join_all;
use quorate_domain::Role;
use quorate_etcd::etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster};
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn only_one_concurrent_key_write_succeeds_and_conflict_responses_include_the_current_value() {
    let fixture = ClusterFixture::new(1).await;
    let mod_revision = fixture.create_key("/app/mode", "base").await;
    let writers = ["a", "b", "c", "d", "e"].map(|value| fixture.put("/app/mode", mod_revision, value));
    let responses = join_all(writers).await;
    let winners: Vec<&(StatusCode, Value)> = responses.iter().filter(|(status, _)| *status == StatusCode::OK).collect();
    assert_eq!(winners.len(), 1, "{responses:?}");
    let value = String::from_utf8(fixture.value_bytes("/app/mode").await).expect("text");
    for (status, response) in responses.iter().filter(|(status, _)| *status != StatusCode::OK) {
        assert_eq!((*status, &response["outcome"]), (StatusCode::CONFLICT, &json!("lost")), "{response}");
        assert_eq!((&response["theirs"]["text"], &response["undo"]), (&json!(value), &Value::Null), "{response}");
        assert_eq!(response["theirs"]["meta"]["mod_revision"], winners[0].1["revision"]);
    }
    let (status, response) = fixture.put("/app/mode", 0, "new").await;
    assert_eq!(status, StatusCode::CONFLICT, "the key already exists: {response}");
    let stale = [("key", "/app/mode"), ("seen", "1")];
    let (status, response) = fixture.query(Role::Admin, Method::DELETE, "/keys/value", &stale).await;
    assert_eq!((status, &response["theirs"]["text"]), (StatusCode::CONFLICT, &json!(value)), "{response}");
    assert_eq!(fixture.value_bytes("/app/mode").await, value.as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_restores_the_old_value_unless_the_key_changed_since() {
    let fixture = ClusterFixture::new(1).await;
    let mod_revision = fixture.create_key("/app/mode", "first").await;
    let (_, changed) = fixture.put("/app/mode", mod_revision, "second orchid").await;
    let undo = changed["undo"].expect_str().to_owned();
    let listed = fixture.get("/keys/undos", &[]).await;
    let undo_row = listed.items().find(|row| row["id"] == undo.as_str()).expect("listed");
    assert_eq!((&undo_row["key"], &undo_row["deleted"]), (&json!("/app/mode"), &json!(false)));
    assert!(!listed.to_string().contains("first"), "the list leaks the old value: {listed}");
    let response = fixture.post(&format!("/keys/undos/{undo}"), json!({})).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.value_bytes("/app/mode").await, b"first");

    let revision = response["revision"].expect_str().to_owned();
    let query = [("key", "/app/mode"), ("seen", revision.as_str())];
    let deleted = fixture.query(Role::Admin, Method::DELETE, "/keys/value", &query).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.get_raw("/app/mode").await.status(), StatusCode::NOT_FOUND);
    let undo = deleted["undo"].expect_str().to_owned();
    let response = fixture.post(&format!("/keys/undos/{undo}"), json!({})).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.value_bytes("/app/mode").await, b"first");

    let (_, changed) = fixture.put("/app/mode", parse_u64(&response["revision"]), "third").await;
    fixture.etcd.client(0).canary_put(b"/app/mode", b"their orchid", CALL_TIMEOUT).await.expect("put");
    let undo = changed["undo"].expect_str().to_owned();
    let (status, response) = fixture.post(&format!("/keys/undos/{undo}"), json!({})).await;
    assert_eq!((status, &response["theirs"]["text"]), (StatusCode::CONFLICT, &json!("their orchid")), "{response}");
    assert_eq!(fixture.value_bytes("/app/mode").await, b"their orchid");
    let audit_log = fixture.app.audit_log().await;
    assert!(audit_log.iter().any(|row| row.contains("/app/mode")), "changes are audited with their key: {audit_log:?}");
    let has_value = |row: &String| row.contains("second orchid") || row.contains("their orchid");
    assert!(!audit_log.iter().any(has_value), "the audit log leaks a value");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_is_renamed_or_copied_only_to_an_unused_name() {
    let fixture = ClusterFixture::new(1).await;
    let mod_revision = fixture.create_key("/old/\u{202e}name", "kept").await;
    let taken_revision = fixture.create_key("/taken", "theirs").await;
    let old_key = quorate_domain::keys::Key::raw("/old/\u{202e}name").to_string();
    let body = |from: &str, mod_revision: u64, to: &str, keep: bool| json!({"from": from, "seen": mod_revision.to_string(), "to": to, "keep": keep});
    fixture.post("/keys/move", body(&old_key, mod_revision, "/taken", false)).await.assert_invalid("to");
    assert_eq!(fixture.value_bytes(&old_key).await, b"kept");
    assert_eq!(fixture.value_bytes("/taken").await, b"theirs");
    fixture.post("/keys/move", body("/taken", taken_revision, "/copy", true)).await.assert_status(StatusCode::OK);
    fixture.post("/keys/move", body(&old_key, mod_revision, "/new", false)).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.list_names(Role::Viewer, "", "", "1000").await, ["/copy", "/new", "/taken"]);
    assert_eq!(fixture.value_bytes("/new").await, b"kept");
    assert_eq!(fixture.value_bytes("/copy").await, b"theirs");
    let (status, response) = fixture.post("/keys/move", body("/new", 1, "/newer", false)).await;
    assert_eq!(status, StatusCode::CONFLICT, "stale revision: {response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn json_and_yaml_values_are_validated_on_request() {
    let fixture = ClusterFixture::new(1).await;
    let put = async |syntax: &str, value: &str| {
        fixture.put_with(json!({"key": format!("/{syntax}"), "seen": "0", "value": value, "syntax": syntax})).await
    };
    for (syntax, broken) in [("json", "{\"a\": 1,\n}"), ("yaml", "a: [1\nb: 2")] {
        let problem = put(syntax, broken).await.assert_invalid("value");
        assert!(problem["title"].expect_str().contains("line"), "{syntax}: {problem}");
    }
    put("json", "{\"large\": 18446744073709551615}").await.assert_status(StatusCode::OK);
    let view = fixture.get("/keys/value", &[("key", "/json"), ("form", "json")]).await;
    assert!(view["text"].expect_str().contains("18446744073709551615"), "no number is rounded: {view}");
    put("any", "{\"a\": 1,\n}").await.assert_status(StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_is_granted_renewed_and_revoked_with_its_keys() {
    let fixture = ClusterFixture::new(1).await;
    let lease = fixture.post("/leases", json!({"ttl": 600})).await.assert_status(StatusCode::CREATED);
    let id = lease["id"].expect_str().to_owned();
    let put = json!({"key": "/lock", "seen": "0", "value": "me", "lease": "set", "lease_id": id});
    fixture.put_with(put).await.assert_status(StatusCode::OK);
    let view = fixture.get("/keys/value", &[("key", "/lock")]).await;
    assert_eq!(view["meta"]["lease"], id.as_str());
    assert!(view["ttl"].as_i64().is_some_and(|ttl| (1..=600).contains(&ttl)), "{view}");
    let detail = fixture.get(&format!("/leases/{id}"), &[]).await;
    assert_eq!((&detail["keys"], &detail["granted"]), (&json!(["/lock"]), &json!(600)));
    let page = fixture.get("/leases", &[]).await;
    assert_eq!(page["leases"][0]["id"], json!(id), "{page}");
    assert_eq!(page["all"], "1", "{page}");
    assert_eq!(page["next"], Value::Null, "{page}");
    let (status, renewed) = fixture.post(&format!("/leases/{id}/keep-alive"), json!({})).await;
    assert_eq!((status, &renewed["granted"]), (StatusCode::OK, &json!(600)), "{renewed}");
    fixture
        .query(Role::Operator, Method::DELETE, &format!("/leases/{id}"), &[])
        .await
        .assert_status(StatusCode::NO_CONTENT);
    assert_eq!(fixture.get_raw("/lock").await.status(), StatusCode::NOT_FOUND);
    fixture.query(Role::Viewer, Method::GET, "/leases/7d", &[]).await.assert_status(StatusCode::NOT_FOUND);
    fixture.post("/leases", json!({"ttl": 0})).await.assert_invalid("ttl");
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_paged_and_include_their_ttl() {
    const LEASE_COUNT: usize = 620;
    let fixture = ClusterFixture::new(1).await;
    let client = fixture.etcd.client(0);
    let mut granted = join_all((0..LEASE_COUNT).map(|_| client.grant_lease(600, CALL_TIMEOUT))).await;
    let mut expected: Vec<u64> = granted.drain(..).map(|id| id.expect("lease").cast_unsigned()).collect();
    expected.sort_unstable();
    let (mut listed, mut after, mut pages) = (Vec::new(), None::<String>, 0);
    loop {
        let query = [("limit", "500"), ("after", after.as_deref().unwrap_or_default())];
        let page = fixture.get("/leases", &query[..if after.is_some() { 2 } else { 1 }]).await;
        assert_eq!(page["all"], LEASE_COUNT.to_string());
        for lease in page["leases"].items() {
            assert!(lease["ttl"].as_i64().is_some_and(|ttl| ttl > 0) && lease["key_count"] == 0, "{lease}");
            listed.push(u64::from_str_radix(lease["id"].expect_str(), 16).expect("hex"));
        }
        pages += 1;
        after = page["next"].as_str().map(str::to_owned);
        if after.is_none() {
            break;
        }
    }
    assert_eq!((pages, listed), (2, expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_revoked_during_an_edit_causes_a_conflict() {
    let fixture = ClusterFixture::new(1).await;
    let (_, lease) = fixture.post("/leases", json!({"ttl": 600})).await;
    let id = lease["id"].expect_str().to_owned();
    let put_body = |mod_revision: u64, value: &str, choice: &str| json!({"key": "/lock", "seen": mod_revision.to_string(), "value": value, "lease": choice, "lease_id": id});
    let (_, created) = fixture.put_with(put_body(0, "me", "set")).await;
    let mod_revision = parse_u64(&created["revision"]);
    let number = i64::from_str_radix(&id, 16).expect("hex");
    fixture.etcd.client(0).revoke_lease(number, CALL_TIMEOUT).await.expect("revoked");
    let (status, response) = fixture.put_with(put_body(mod_revision, "edited", "keep")).await;
    assert_eq!((status, &response["outcome"]), (StatusCode::CONFLICT, &json!("lost")), "{response}");
    assert_eq!(response["theirs"], Value::Null, "the key was deleted with its lease");
    let (status, problem) = fixture.put_with(put_body(0, "edited", "set")).await;
    assert!(status.is_client_error(), "{status} {problem}");
    assert!(problem.to_string().contains("lease"), "{problem}");
    fixture.put_with(put_body(0, "edited", "drop")).await.assert_status(StatusCode::OK);
    assert_eq!(fixture.value_bytes("/lock").await, b"edited");
}

async fn set_nospace_alarm(etcd: &EtcdCluster, action: AlarmAction) {
    let member = etcd.id(0).await.0;
    let etcd = etcd.client(0);
    let request = etcd.call(CALL_TIMEOUT, async |client| {
        let mut options = AlarmOptions::new();
        options.with_member(member);
        client.maintenance_client().alarm(action, AlarmType::Nospace, Some(options)).await?;
        Ok(())
    });
    request.await.expect("the alarm is set");
}

#[tokio::test(flavor = "multi_thread")]
async fn nospace_alarm_rejects_writes_with_a_clear_message() {
    let fixture = ClusterFixture::new(1).await;
    let mod_revision = fixture.create_key("/app/mode", "kept").await;
    set_nospace_alarm(&fixture.etcd, AlarmAction::Activate).await;
    let (status, problem) = fixture.put("/app/mode", mod_revision, "more").await;
    assert!(status.is_client_error() || status == StatusCode::BAD_GATEWAY, "{status} {problem}");
    assert!(problem["title"].expect_str().contains("space"), "{problem}");
    assert_eq!(fixture.value_bytes("/app/mode").await, b"kept");
    set_nospace_alarm(&fixture.etcd, AlarmAction::Deactivate).await;
    fixture.put("/app/mode", mod_revision, "more").await.assert_status(StatusCode::OK);
}
