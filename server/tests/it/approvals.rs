//! The two-person rule over HTTP: the rule, a request, its decision, who is told of it, and the way around it at the machine itself.

use crate::{
    keys::{Keys, field},
    support::{outcome, until},
};
use quorate_domain::{Role, tokens::CreateToken};
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::{process::Command, time::Duration};

impl Keys {
    /// A cluster that has the rule, and the token of a second admin.
    async fn ruled() -> (Self, String) {
        let keys = Self::of(1).await;
        let on = json!({"on": true, "reason": "it is prod"});
        let (status, problem) = outcome(keys.asked(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&on)).await;
        assert_eq!(status, StatusCode::CONFLICT, "nobody else could approve: {problem}");
        keys.app.add_user("second", Role::Admin).await;
        let wanted = CreateToken { destructive: true, ..CreateToken::new("second", Role::Admin) };
        let second = keys.app.console.auth.create_token_for(Some("second"), wanted).await;
        let second = second.expect("a token").1.expose_secret().to_owned();
        let (status, now) = outcome(keys.asked(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&on)).await;
        assert_eq!((status, now), (StatusCode::OK, json!({"on": true, "request": null})));
        let key = json!({"key": "/gone/a", "seen": "0", "value": "x"});
        outcome(keys.asked(Role::Admin, Method::PUT, "/keys/value", &[]).json(&key)).await;
        (keys, second)
    }

    /// A request to start the deletion of some keys.
    async fn deletion(&self, reason: Value) -> (StatusCode, Value, String) {
        let params = json!({"cluster": self.cluster, "prefix": "/gone/"});
        let plan = self.json(Method::POST, "/plans", json!({"kind": "delete_keys", "params": params})).await;
        assert_eq!(plan["second_person"], true);
        let start =
            json!({"kind": "delete_keys", "params": plan["params"], "digest": plan["digest"], "reason": reason});
        let answer = self.request(Role::Admin, Method::POST, "/operations").json(&start).send().await.expect("answer");
        let location = answer.headers().get("location").and_then(|at| at.to_str().ok()).unwrap_or_default().to_owned();
        (answer.status(), answer.json().await.expect("json"), location)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_made_by_one_seen_by_others_and_started_by_a_second() {
    let (keys, second) = Keys::ruled().await;
    let (status, problem, _) = keys.deletion(Value::Null).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "reason"));
    let browser = keys.app.logged_in("viewer").await;
    let mut stream = browser.get("/events").header("accept", "text/event-stream").send().await.expect("events");

    let (status, answer, location) = keys.deletion(json!("old keys")).await;
    assert_eq!((status, &answer["outcome"]), (StatusCode::ACCEPTED, &json!("requested")), "{answer}");
    let id = answer["request"].as_str().expect("an id").to_owned();
    assert_eq!(location, format!("/api/v1/approvals/{id}"));
    let of = |what: &str| format!("/approvals/{id}{what}");
    let read = async {
        let mut told = String::new();
        while !told.contains("event: approval") {
            let chunk = stream.chunk().await.expect("it goes on").expect("a part");
            told.push_str(&String::from_utf8_lossy(&chunk));
        }
    };
    tokio::time::timeout(Duration::from_secs(10), read).await.expect("tabs are told");
    until("its cluster's page says so", async || keys.get("", &[]).await["notes"]["requests"] == 1).await;

    let (_, listed) = outcome(keys.request(Role::Viewer, Method::GET, "/approvals")).await;
    assert_eq!((&listed[0]["id"], &listed[0]["state"]), (&json!(id), &json!("open")));
    let (_, detail) = outcome(keys.request(Role::Viewer, Method::GET, &of(""))).await;
    assert_eq!((&detail["decisions"], &detail["plan"]["kind"]), (&json!([]), &json!("delete_keys")));
    let body = json!({"reason": "looks right"});
    let (status, _) = outcome(keys.request(Role::Viewer, Method::POST, &of("/approve")).json(&body)).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "a viewer may not run it");
    let (status, _) = outcome(keys.request(Role::Admin, Method::POST, &of("/approve")).json(&body)).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "not the one who asked");
    let (status, checked) = keys.app.api(&second, Method::GET, &of("/plan"), Value::Null).await;
    assert_eq!((status, &checked["same"]), (StatusCode::OK, &json!(true)));

    for (path, words) in [
        ("/approvals", "Awaiting approval"),
        (of("").as_str(), "old keys"),
        ("/operations", "Pending approval requests"),
        (format!("/clusters/{}", keys.cluster).as_str(), "1 request is awaiting approval"),
        (format!("/clusters/{}/operations", keys.cluster).as_str(), "Pending approval requests"),
    ] {
        let page = browser.page(path).await.text().await.expect("html");
        assert!(page.contains(words), "{path} does not say {words}");
    }

    let (status, problem) = keys.app.api(&second, Method::POST, &of("/approve"), json!({"reason": ""})).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "reason"));
    let (status, started) = keys.app.api(&second, Method::POST, &of("/approve"), body.clone()).await;
    assert_eq!((status, &started["outcome"]), (StatusCode::ACCEPTED, &json!("started")), "{started}");
    let operation = format!("/operations/{}", started["operation"].as_str().expect("an id"));
    keys.done(&started).await;
    let detail = keys.json(Method::GET, &operation, Value::Null).await;
    assert_eq!(detail["summary"]["actor"], "token:admin (admin)");
    assert_eq!((&detail["summary"]["approved_by"], &detail["approval"]), (&json!("token:second (second)"), &json!(id)));
    let page = browser.page(&operation).await.text().await.expect("html");
    assert!(page.contains("approved by") && page.contains(&of("")), "the page says by whom");
    let (status, problem) = keys.app.api(&second, Method::POST, &of("/approve"), body).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    until("nothing waits", async || keys.get("", &[]).await["notes"]["requests"] == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_cluster_that_is_not_seen_there_are_no_requests() {
    let (keys, second) = Keys::ruled().await;
    let (_, answer, _) = keys.deletion(json!("old keys")).await;
    let id = answer["request"].as_str().expect("an id").to_owned();
    let user = keys.app.user_id("operator").await;
    let roles = json!([{"cluster": keys.cluster, "role": "none"}]);
    let path = format!("/users/{user}/cluster-roles");
    let (status, _) = outcome(keys.request(Role::Admin, Method::PUT, &path).json(&roles)).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let (_, listed) = outcome(keys.request(Role::Operator, Method::GET, "/approvals")).await;
    assert_eq!(listed, json!([]));
    let body = json!({"reason": "x"});
    for (method, what) in [
        (Method::GET, ""),
        (Method::GET, "/plan"),
        (Method::POST, "/approve"),
        (Method::POST, "/reject"),
        (Method::POST, "/withdraw"),
    ] {
        let asked = keys.request(Role::Operator, method, &format!("/approvals/{id}{what}")).json(&body);
        let (status, problem) = outcome(asked).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{what}: {problem}");
        assert!(!problem.to_string().contains("orders"), "{what} names it: {problem}");
    }
    let (status, rejected) = keys.app.api(&second, Method::POST, &format!("/approvals/{id}/reject"), body).await;
    assert_eq!((status, &rejected["state"]), (StatusCode::OK, &json!("rejected")));
    let (_, answer, _) = keys.deletion(json!("again")).await;
    let again = answer["request"].as_str().expect("an id").to_owned();
    assert_ne!(again, id);
    let withdrawn = keys.json(Method::POST, &format!("/approvals/{again}/withdraw"), Value::Null).await;
    assert_eq!(withdrawn["state"], "withdrawn");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_switch_the_rule_off_or_one_at_the_machine_itself() {
    let (keys, second) = Keys::ruled().await;
    let off = json!({"on": false, "reason": "nothing to lose"});
    let asked = keys.asked(Role::Operator, Method::PUT, "/two-person-rule", &[]).json(&off);
    assert_eq!(outcome(asked).await.0, StatusCode::FORBIDDEN);
    let (status, now) = outcome(keys.asked(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&off)).await;
    assert_eq!((status, &now["on"]), (StatusCode::OK, &json!(true)), "it stays on: {now}");
    let path = format!("/approvals/{}/approve", now["request"].as_str().expect("a request"));
    let (status, done) = keys.app.api(&second, Method::POST, &path, json!({"reason": "fine"})).await;
    assert_eq!((status, &done["outcome"]), (StatusCode::ACCEPTED, &json!("switched_off")), "{done}");
    until("it is off", async || keys.get("", &[]).await["notes"]["two_persons"] == false).await;

    let on = json!({"on": true, "reason": "again"});
    outcome(keys.asked(Role::Admin, Method::PUT, "/two-person-rule", &[]).json(&on)).await;
    until("it is on", async || keys.get("", &[]).await["notes"]["two_persons"] == true).await;
    let (status, problem) = outcome(keys.asked(Role::Admin, Method::DELETE, "", &[])).await;
    assert_eq!(status, StatusCode::CONFLICT, "forgetting would be a way around: {problem}");
    let cli = |reason: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["cluster", "two-person-rule-off", "orders", "--reason", reason]);
        command.arg("--data-dir").arg(keys.app.data_dir()).env_clear().output().expect("run")
    };
    assert!(!cli(" ").status.success());
    let done = cli("quorum is lost at 3 a.m.");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    until("the running console shows it", async || keys.get("", &[]).await["notes"]["two_persons"] == false).await;
    let (_, events) = outcome(keys.asked(Role::Viewer, Method::GET, "/events", &[])).await;
    assert!(
        events.to_string().contains("from the command line on the console's machine: quorum is lost at 3 a.m."),
        "{events}"
    );
    let row = keys.app.audit().await.into_iter().find(|row| row.starts_with("two_person_rule.override|ok|cli|orders|"));
    assert!(row.is_some_and(|row| row.ends_with("3 a.m.")), "it is in the trail");
}
