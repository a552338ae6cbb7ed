//! The two-person rule over HTTP: requests, decisions, live updates, and the command-line override.

use crate::keys::{ClusterFixture, error_field};
use crate::support::{send_json, until};
use quorate_domain::Role;
use quorate_domain::auth::tokens::CreateToken;
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

impl ClusterFixture {
    /// Returns a fixture whose cluster has the rule enabled, and the token of a second admin.
    async fn with_two_person_rule() -> (Self, String) {
        let fixture = Self::new(1).await;
        let on = json!({"on": true, "reason": "it is prod"});
        let (status, problem) =
            send_json(fixture.cluster_request(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&on)).await;
        assert_eq!(status, StatusCode::CONFLICT, "nobody else could approve: {problem}");
        fixture.app.add_user("second", Role::Admin).await;
        let new_token = CreateToken { destructive: true, ..CreateToken::new("second", Role::Admin) };
        let second_token = fixture.app.console.auth.create_token_for(Some("second"), new_token).await;
        let second_token = second_token.expect("a token").1.expose_secret().to_owned();
        let (status, rule_state) =
            send_json(fixture.cluster_request(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&on)).await;
        assert_eq!((status, rule_state), (StatusCode::OK, json!({"on": true, "request": null})));
        let key = json!({"key": "/gone/a", "seen": "0", "value": "x"});
        send_json(fixture.cluster_request(Role::Admin, Method::PUT, "/keys/value", &[]).json(&key)).await;
        (fixture, second_token)
    }

    /// Plans and requests a key deletion. Returns the status, the body and the `MemberLocation` header.
    async fn request_deletion(&self, reason: Value) -> (StatusCode, Value, String) {
        let params = json!({"cluster": self.cluster, "prefix": "/gone/"});
        let plan = self.json(Method::POST, "/plans", json!({"kind": "delete_keys", "params": params})).await;
        assert_eq!(plan["second_person"], true);
        let start =
            json!({"kind": "delete_keys", "params": plan["params"], "digest": plan["digest"], "reason": reason});
        let response =
            self.request(Role::Admin, Method::POST, "/operations").json(&start).send().await.expect("answer");
        let location =
            response.headers().get("location").and_then(|header| header.to_str().ok()).unwrap_or_default().to_owned();
        (response.status(), response.json().await.expect("json"), location)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_is_visible_to_others_and_started_by_a_second_admin() {
    let (fixture, second_token) = ClusterFixture::with_two_person_rule().await;
    let (status, problem, _) = fixture.request_deletion(Value::Null).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "reason"));
    let browser = fixture.app.logged_in("viewer").await;
    let mut stream = browser.get("/events").header("accept", "text/event-stream").send().await.expect("events");

    let (status, response, location) = fixture.request_deletion(json!("old keys")).await;
    assert_eq!((status, &response["outcome"]), (StatusCode::ACCEPTED, &json!("requested")), "{response}");
    let id = response["request"].as_str().expect("an id").to_owned();
    assert_eq!(location, format!("/api/v1/approvals/{id}"));
    let approval_path = |suffix: &str| format!("/approvals/{id}{suffix}");
    let read = async {
        let mut received = String::new();
        while !received.contains("event: approval") {
            let chunk = stream.chunk().await.expect("it goes on").expect("a part");
            received.push_str(&String::from_utf8_lossy(&chunk));
        }
    };
    tokio::time::timeout(Duration::from_secs(10), read).await.expect("tabs are told");
    until("its cluster's page says so", async || fixture.get("", &[]).await["notes"]["requests"] == 1).await;

    let (_, listed) = send_json(fixture.request(Role::Viewer, Method::GET, "/approvals")).await;
    assert_eq!((&listed[0]["id"], &listed[0]["state"]), (&json!(id), &json!("open")));
    let (_, detail) = send_json(fixture.request(Role::Viewer, Method::GET, &approval_path(""))).await;
    assert_eq!((&detail["decisions"], &detail["plan"]["kind"]), (&json!([]), &json!("delete_keys")));
    let body = json!({"reason": "looks right"});
    let (status, _) =
        send_json(fixture.request(Role::Viewer, Method::POST, &approval_path("/approve")).json(&body)).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "a viewer may not run it");
    let (status, _) =
        send_json(fixture.request(Role::Admin, Method::POST, &approval_path("/approve")).json(&body)).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "not the one who asked");
    let (status, checked) = fixture.app.api(&second_token, Method::GET, &approval_path("/plan"), Value::Null).await;
    assert_eq!((status, &checked["same"]), (StatusCode::OK, &json!(true)));

    for (path, expected) in [
        ("/approvals", "Awaiting approval"),
        (approval_path("").as_str(), "old keys"),
        ("/operations", "Pending approval requests"),
        (format!("/clusters/{}", fixture.cluster).as_str(), "1 request is awaiting approval"),
        (format!("/clusters/{}/operations", fixture.cluster).as_str(), "Pending approval requests"),
    ] {
        let page = browser.page(path).await.text().await.expect("html");
        assert!(page.contains(expected), "{path} does not say {expected}");
    }

    let (status, problem) =
        fixture.app.api(&second_token, Method::POST, &approval_path("/approve"), json!({"reason": ""})).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "reason"));
    let (status, started) =
        fixture.app.api(&second_token, Method::POST, &approval_path("/approve"), body.clone()).await;
    assert_eq!((status, &started["outcome"]), (StatusCode::ACCEPTED, &json!("started")), "{started}");
    let operation = format!("/operations/{}", started["operation"].as_str().expect("an id"));
    fixture.wait_until_done(&started).await;
    let detail = fixture.json(Method::GET, &operation, Value::Null).await;
    assert_eq!(detail["summary"]["actor"], "token:admin (admin)");
    assert_eq!((&detail["summary"]["approved_by"], &detail["approval"]), (&json!("token:second (second)"), &json!(id)));
    let page = browser.page(&operation).await.text().await.expect("html");
    assert!(page.contains("approved by") && page.contains(&approval_path("")), "the page says by whom");
    let (status, problem) = fixture.app.api(&second_token, Method::POST, &approval_path("/approve"), body).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    until("nothing waits", async || fixture.get("", &[]).await["notes"]["requests"] == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_a_hidden_cluster_are_not_visible() {
    let (fixture, second_token) = ClusterFixture::with_two_person_rule().await;
    let (_, response, _) = fixture.request_deletion(json!("old keys")).await;
    let id = response["request"].as_str().expect("an id").to_owned();
    let user = fixture.app.user_id("operator").await;
    let roles = json!([{"cluster": fixture.cluster, "role": "none"}]);
    let path = format!("/users/{user}/cluster-roles");
    let (status, _) = send_json(fixture.request(Role::Admin, Method::PUT, &path).json(&roles)).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let (_, listed) = send_json(fixture.request(Role::Operator, Method::GET, "/approvals")).await;
    assert_eq!(listed, json!([]));
    let body = json!({"reason": "x"});
    for (method, suffix) in [
        (Method::GET, ""),
        (Method::GET, "/plan"),
        (Method::POST, "/approve"),
        (Method::POST, "/reject"),
        (Method::POST, "/withdraw"),
    ] {
        let request = fixture.request(Role::Operator, method, &format!("/approvals/{id}{suffix}")).json(&body);
        let (status, problem) = send_json(request).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{suffix}: {problem}");
        assert!(!problem.to_string().contains("orders"), "{suffix} names it: {problem}");
    }
    let (status, rejected) =
        fixture.app.api(&second_token, Method::POST, &format!("/approvals/{id}/reject"), body).await;
    assert_eq!((status, &rejected["state"]), (StatusCode::OK, &json!("rejected")));
    let (_, response, _) = fixture.request_deletion(json!("again")).await;
    let second_id = response["request"].as_str().expect("an id").to_owned();
    assert_ne!(second_id, id);
    let withdrawn = fixture.json(Method::POST, &format!("/approvals/{second_id}/withdraw"), Value::Null).await;
    assert_eq!(withdrawn["state"], "withdrawn");
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_is_disabled_by_two_admins_or_from_the_command_line() {
    let (fixture, second_token) = ClusterFixture::with_two_person_rule().await;
    let off = json!({"on": false, "reason": "nothing to lose"});
    let request = fixture.cluster_request(Role::Operator, Method::PUT, "/two-person-rule", &[]).json(&off);
    assert_eq!(send_json(request).await.0, StatusCode::FORBIDDEN);
    let (status, rule_state) =
        send_json(fixture.cluster_request(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&off)).await;
    assert_eq!((status, &rule_state["on"]), (StatusCode::OK, &json!(true)), "it stays on: {rule_state}");
    let path = format!("/approvals/{}/approve", rule_state["request"].as_str().expect("a request"));
    let (status, result) = fixture.app.api(&second_token, Method::POST, &path, json!({"reason": "fine"})).await;
    assert_eq!((status, &result["outcome"]), (StatusCode::ACCEPTED, &json!("switched_off")), "{result}");
    until("it is off", async || fixture.get("", &[]).await["notes"]["two_persons"] == false).await;

    let on = json!({"on": true, "reason": "again"});
    send_json(fixture.cluster_request(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&on)).await;
    until("it is on", async || fixture.get("", &[]).await["notes"]["two_persons"] == true).await;
    let (status, problem) = send_json(fixture.cluster_request(Role::Admin, Method::DELETE, "", &[])).await;
    assert_eq!(status, StatusCode::CONFLICT, "forgetting would be a way around: {problem}");
    let cli = |reason: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["cluster", "two-person-rule-off", "orders", "--reason", reason]);
        command.arg("--data-dir").arg(fixture.app.data_dir()).env_clear().output().expect("run")
    };
    assert!(!cli(" ").status.success());
    let result = cli("quorum is lost at 3 a.m.");
    assert!(result.status.success(), "{}", String::from_utf8_lossy(&result.stderr));
    until("the running console shows it", async || fixture.get("", &[]).await["notes"]["two_persons"] == false).await;
    let (_, events) = send_json(fixture.cluster_request(Role::Viewer, Method::GET, "/events", &[])).await;
    assert!(
        events.to_string().contains("from the command line on the console's machine: quorum is lost at 3 a.m."),
        "{events}"
    );
    let row = fixture
        .app
        .audit_log()
        .await
        .into_iter()
        .find(|row| row.starts_with("two_person_rule.override|ok|cli|orders|"));
    assert!(row.is_some_and(|row| row.ends_with("3 a.m.")), "it is in the trail");
}
