//! The two-person rule over HTTP: requests, decisions, live updates, and the command-line override.

use crate::keys::{ClusterFixture, error_field};
use crate::support::{Api, assert_contains_all, read_stream, send_json, until};
use quorate_domain::Role;
use quorate_domain::auth::tokens::CreateToken;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::process::Command;

impl ClusterFixture {
    /// Returns a fixture whose cluster has the two-person rule enabled, and the API client of a second admin.
    pub(crate) async fn with_two_person_rule() -> (Self, Api) {
        let fixture = Self::new(1).await;
        let on = json!({"on": true, "reason": "it is prod"});
        let (status, problem) = fixture.send(Role::Admin, Method::PUT, "/two-person-rule", &on).await;
        assert_eq!(status, StatusCode::CONFLICT, "the rule needs a second admin: {problem}");
        fixture.app.add_user("second", Role::Admin).await;
        let new_token = CreateToken { destructive: true, ..CreateToken::new("second", Role::Admin) };
        let second_token = fixture.app.console.auth.create_cli_token(Some("second"), new_token).await;
        let second = Api::new(fixture.app.address, second_token.expect("token").1.expose_secret());
        let (status, rule_state) = fixture.send(Role::Admin, Method::PUT, "/two-person-rule", &on).await;
        assert_eq!((status, rule_state), (StatusCode::OK, json!({"on": true, "request": null})));
        let key = json!({"key": "/gone/a", "seen": "0", "value": "x"});
        fixture.send(Role::Admin, Method::PUT, "/keys/value", &key).await;
        (fixture, second)
    }

    /// Plans and requests a key deletion. Returns the status, the body and the `Location` header.
    pub(crate) async fn request_deletion(&self, reason: Value) -> (StatusCode, Value, String) {
        let params = json!({"cluster": self.cluster, "prefix": "/gone/"});
        let plan = self.admin.plan("delete_keys", params).await;
        assert_eq!(plan["second_person"], true);
        let start =
            json!({"kind": "delete_keys", "params": plan["params"], "digest": plan["digest"], "reason": reason});
        let response =
            self.request(Role::Admin, Method::POST, "/operations").json(&start).send().await.expect("response");
        let location =
            response.headers().get("location").and_then(|header| header.to_str().ok()).unwrap_or_default().to_owned();
        (response.status(), response.json().await.expect("json"), location)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_request_is_visible_to_viewers_and_approved_by_a_second_admin() {
    let (fixture, second) = ClusterFixture::with_two_person_rule().await;
    let (status, problem, _) = fixture.request_deletion(Value::Null).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "reason"));
    let browser = fixture.app.logged_in("viewer").await;
    let mut stream = browser.events().await;

    let (status, response, location) = fixture.request_deletion(json!("old keys")).await;
    assert_eq!((status, &response["outcome"]), (StatusCode::ACCEPTED, &json!("requested")), "{response}");
    let id = response["request"].expect_str().to_owned();
    assert_eq!(location, format!("/api/v1/approvals/{id}"));
    let approval_path = |suffix: &str| format!("/approvals/{id}{suffix}");
    assert!(read_stream(&mut stream, "event: approval", 10).await.contains("event: approval"));
    until("the cluster shows the request", async || fixture.get("", &[]).await["notes"]["requests"] == 1).await;

    let (_, listed) = fixture.get_as(Role::Viewer, "/approvals").await;
    assert_eq!((&listed[0]["id"], &listed[0]["state"]), (&json!(id), &json!("open")));
    let (_, detail) = fixture.get_as(Role::Viewer, &approval_path("")).await;
    assert_eq!((&detail["decisions"], &detail["plan"]["kind"]), (&json!([]), &json!("delete_keys")));
    let body = json!({"reason": "looks right"});
    let (status, _) = fixture.send_as(Role::Viewer, Method::POST, &approval_path("/approve"), &body).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    let (status, _) = fixture.send_as(Role::Admin, Method::POST, &approval_path("/approve"), &body).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "the requester cannot approve");
    let (status, checked) = second.call(Method::GET, &approval_path("/plan"), Value::Null).await;
    assert_eq!((status, &checked["same"]), (StatusCode::OK, &json!(true)));

    for (path, expected) in [
        ("/approvals", "Awaiting approval"),
        (approval_path("").as_str(), "old keys"),
        ("/operations", "Pending approval requests"),
        (format!("/clusters/{}", fixture.cluster).as_str(), "1 request is awaiting approval"),
        (format!("/clusters/{}/operations", fixture.cluster).as_str(), "Pending approval requests"),
    ] {
        let page = browser.html(path).await;
        assert!(page.contains(expected), "{path} lacks {expected}");
    }

    second.try_post(&approval_path("/approve"), json!({"reason": ""})).await.assert_invalid("reason");
    let (status, started) = second.try_post(&approval_path("/approve"), body.clone()).await;
    assert_eq!((status, &started["outcome"]), (StatusCode::ACCEPTED, &json!("started")), "{started}");
    let operation = format!("/operations/{}", started["operation"].expect_str());
    fixture.wait_until_done(&started).await;
    let detail = fixture.admin.get(&operation).await;
    assert_eq!(detail["summary"]["actor"], "token:admin (admin)");
    assert_eq!((&detail["summary"]["approved_by"], &detail["approval"]), (&json!("token:second (second)"), &json!(id)));
    let page = browser.html(&operation).await;
    assert!(page.contains("approved by") && page.contains(&approval_path("")));
    second.try_post(&approval_path("/approve"), body).await.assert_status(StatusCode::CONFLICT);
    until("no request is pending", async || fixture.get("", &[]).await["notes"]["requests"] == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_requests_of_a_hidden_cluster_are_not_visible() {
    let (fixture, second) = ClusterFixture::with_two_person_rule().await;
    let (_, response, _) = fixture.request_deletion(json!("old keys")).await;
    let id = response["request"].expect_str().to_owned();
    let user = fixture.app.user_id("operator").await;
    let roles = json!([{"cluster": fixture.cluster, "role": "none"}]);
    let path = format!("/users/{user}/cluster-roles");
    fixture.send_as(Role::Admin, Method::PUT, &path, &roles).await.assert_status(StatusCode::NO_CONTENT);
    let (_, listed) = fixture.get_as(Role::Operator, "/approvals").await;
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
        assert!(!problem.to_string().contains("orders"), "{suffix} leaks the name: {problem}");
    }
    let (status, rejected) = second.try_post(&format!("/approvals/{id}/reject"), body).await;
    assert_eq!((status, &rejected["state"]), (StatusCode::OK, &json!("rejected")));
    let (_, response, _) = fixture.request_deletion(json!("again")).await;
    let second_id = response["request"].expect_str().to_owned();
    assert_ne!(second_id, id);
    let withdrawn = fixture.admin.post(&format!("/approvals/{second_id}/withdraw"), Value::Null).await;
    assert_eq!(withdrawn["state"], "withdrawn");
}

#[tokio::test(flavor = "multi_thread")]
async fn disabling_the_two_person_rule_requires_a_second_admin_or_the_command_line() {
    let (fixture, second) = ClusterFixture::with_two_person_rule().await;
    let off = json!({"on": false, "reason": "nothing to lose"});
    let request = fixture.cluster_request(Role::Operator, Method::PUT, "/two-person-rule", &[]).json(&off);
    assert_eq!(send_json(request).await.0, StatusCode::FORBIDDEN);
    let (status, rule_state) = fixture.send(Role::Admin, Method::PUT, "/two-person-rule", &off).await;
    assert_eq!((status, &rule_state["on"]), (StatusCode::OK, &json!(true)), "disabling needs approval: {rule_state}");
    let path = format!("/approvals/{}/approve", rule_state["request"].expect_str());
    let (status, result) = second.try_post(&path, json!({"reason": "fine"})).await;
    assert_eq!((status, &result["outcome"]), (StatusCode::ACCEPTED, &json!("switched_off")), "{result}");
    until("the rule is off", async || fixture.get("", &[]).await["notes"]["two_persons"] == false).await;

    let on = json!({"on": true, "reason": "again"});
    fixture.send(Role::Admin, Method::PUT, "/two-person-rule", &on).await;
    until("the rule is on", async || fixture.get("", &[]).await["notes"]["two_persons"] == true).await;
    let (status, problem) = fixture.query(Role::Admin, Method::DELETE, "", &[]).await;
    assert_eq!(status, StatusCode::CONFLICT, "removing the cluster would bypass the rule: {problem}");
    let cli = |reason: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["cluster", "two-person-rule-off", "orders", "--reason", reason]);
        command.arg("--data-dir").arg(fixture.app.data_dir()).env_clear().output().expect("run")
    };
    assert!(!cli(" ").status.success());
    let result = cli("quorum is lost at 3 a.m.");
    assert!(result.status.success(), "{}", String::from_utf8_lossy(&result.stderr));
    until("the console shows the override", async || fixture.get("", &[]).await["notes"]["two_persons"] == false).await;
    let (_, events) = fixture.query(Role::Viewer, Method::GET, "/events", &[]).await;
    let expected = "from the command line on the console's machine: quorum is lost at 3 a.m.";
    assert_contains_all(&events.to_string(), &[expected]);
    let audit = fixture.app.audit_log().await;
    let row = audit.iter().find(|row| row.starts_with("two_person_rule.override|ok|cli|orders|"));
    assert!(row.is_some_and(|row| row.ends_with("3 a.m.")));
}
