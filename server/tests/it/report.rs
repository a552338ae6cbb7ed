//! The audit report: what each reader sees, and what it says about the rest.

use crate::support::{Api, App, assert_contains_all, until};
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::{ClusterRole, Role, RoleAssignment};
use quorate_testkit::etcd::EtcdCluster;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The names of the omitted sections, in alphabetical order.
fn omitted(report: &Value) -> String {
    let sections: BTreeSet<&str> = report["omitted"].items().map(|omission| omission["section"].expect_str()).collect();
    sections.into_iter().collect::<Vec<_>>().join(" ")
}

fn assert_lacks_all(text: &str, hidden: &[&str]) {
    for word in hidden {
        assert!(!text.contains(word), "{word} in {text}");
    }
}

async fn api_with(app: &App, owner: &str, token: CreateToken) -> Api {
    let (_, secret) = app.console.auth.create_cli_token(Some(owner), token).await.expect("a token");
    Api::new(app.address, secret.expose_secret())
}

#[tokio::test(flavor = "multi_thread")]
async fn report_shows_each_reader_only_their_part_and_records_no_denial() {
    let (app, first, second) = tokio::join!(App::with_users(), EtcdCluster::start(1), EtcdCluster::start(1));
    let admin = app.api_as(Role::Admin, true).await;
    let orders = admin.adopt("orders", first.member(0).client_url(), Value::Null).await;
    let payroll = admin.adopt("payroll", second.member(0).client_url(), Value::Null).await;
    let role = json!({"permissions": [{"key": "/invoices/", "access": "read"}]});
    admin.try_put(&format!("/clusters/{orders}/etcd-roles/clerks"), role).await.assert_success();
    admin
        .try_put(&format!("/clusters/{orders}/etcd-users/billing-app"), json!({"roles": ["clerks"]}))
        .await
        .assert_success();
    admin
        .try_put(&format!("/clusters/{orders}/finding-settings"), json!({"not_needed": ["tls"]}))
        .await
        .assert_success();

    app.add_user("margarethe", Role::Operator).await;
    let hidden = [RoleAssignment { cluster: payroll.parse().unwrap(), role: ClusterRole::None }];
    let (permit, user) = (app.manage_users_permit().await, app.user_id("margarethe").await);
    app.console.auth.set_cluster_roles(&permit, &user, &hidden).await.unwrap();
    let restricted = api_with(&app, "margarethe", CreateToken::new("nightly-job", Role::Operator)).await;

    let full = admin.get("/report").await;
    assert_eq!(omitted(&full), "", "{}", full["omitted"]);
    assert_eq!(full["clusters"].find_by("name", "orders")["etcd_auth"]["users"][0]["name"], "billing-app");
    assert_eq!(full["tokens"].find_by("name", "nightly-job")["owner"], "margarethe");
    let head = full["audit_log"]["head"].expect_str();
    assert!(head.starts_with("v1:"), "{head}");
    admin.get(&format!("/audit/verify?anchor={head}")).await;
    assert_lacks_all(&admin.get(&format!("/report?cluster={orders}")).await.to_string(), &["payroll", &payroll]);

    let private = ["margarethe", "nightly-job", "billing-app", "/invoices/"];
    for (role, expected) in
        [(Role::Viewer, "audit_log etcd_users readiness tokens users"), (Role::Operator, "etcd_users tokens users")]
    {
        let report = app.api_as(role, false).await.get("/report").await;
        assert_eq!((omitted(&report).as_str(), report["clusters"].items().count()), (expected, 2), "{role}");
        assert_contains_all(
            report["omitted"].find_by("section", "users")["reason"].expect_str(),
            &["admin is required"],
        );
        assert_lacks_all(&report.to_string(), &private);
    }

    let scope = CreateToken { clusters: vec![orders.parse().unwrap()], ..CreateToken::new("one", Role::Admin) };
    let limited = api_with(&app, "admin", scope).await;
    let report = limited.get("/report").await;
    assert_eq!(omitted(&report), "audit_log clusters readiness tokens users");
    assert_contains_all(&report.to_string(), &["billing-app", "limited to specific clusters"]);
    assert_lacks_all(&report.to_string(), &["payroll", &payroll, "margarethe", "nightly-job"]);
    for path in ["/report", "/check"] {
        assert_lacks_all(&restricted.get(path).await.to_string(), &["payroll", &payroll]);
    }
    assert_eq!(limited.get("/check?clusters=payroll").await["problems"][0]["text"], "Cluster not found");

    let locks = CreateToken { locks_only: true, ..CreateToken::new("patch", Role::Operator) };
    let report = api_with(&app, "admin", locks).await.get("/report").await;
    assert_eq!(omitted(&report), "audit_log backups drills etcd_users readiness tokens users");

    let page = app.logged_in("admin").await.html("/report").await;
    assert_contains_all(
        &page,
        &["<h2>etcd users", "read on prefix /invoices/", "none in payroll", "Marked by token:admin (admin) at "],
    );
    let viewer = app.logged_in("viewer").await;
    let page = viewer.html("/report").await;
    assert_contains_all(&page, &["<h2>Not included"]);
    assert_lacks_all(&page, &private);
    let file: Value = viewer.page(&format!("/transfers/report?cluster={orders}")).await.json().await.unwrap();
    assert_eq!((&file["reader"], &file["users"]), (&json!("viewer"), &Value::Null));

    let log = app.audit_log().await;
    assert!(log.iter().all(|row| !row.contains("|denied|")), "{log:?}");
    let other = format!("/report?cluster={payroll}");
    limited.call(Method::GET, &other, Value::Null).await.assert_status(StatusCode::FORBIDDEN);
    restricted.call(Method::GET, &other, Value::Null).await.assert_status(StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_report_names_a_dead_cluster_and_keeps_what_is_known_about_it() {
    let (app, mut dead, alive) = tokio::join!(App::with_users(), EtcdCluster::start(1), EtcdCluster::start(1));
    let admin = app.api_as(Role::Admin, true).await;
    let id = admin.adopt("dead", dead.member(0).client_url(), Value::Null).await;
    admin.adopt("alive", alive.member(0).client_url(), Value::Null).await;
    dead.member_mut(0).kill();
    let status = format!("/clusters/{id}/status");
    until("the outage is seen", async || admin.get(&status).await["health"]["reason"] == "unreachable").await;

    let report = admin.get("/report").await;
    assert_eq!(
        report["omitted"],
        json!([{"section": "etcd_users", "cluster": "dead", "reason": "The cluster is unreachable"}])
    );
    assert_eq!(report["clusters"].find_by("name", "alive")["etcd_auth"]["enabled"], false);
    let known = report["clusters"].find_by("name", "dead");
    assert!(known["versions"][0]["version"].is_string() && known["backups"].is_object(), "{known}");
    assert_contains_all(&app.logged_in("admin").await.html("/report").await, &["Incomplete.", "Unreachable: "]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_report_sends_no_request_to_a_cluster_without_quorum() {
    let (app, mut etcd) = tokio::join!(App::with_users(), EtcdCluster::start(2));
    let admin = app.api_as(Role::Admin, true).await;
    let id = admin.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    etcd.member_mut(1).kill();
    let status = format!("/clusters/{id}/status");
    until("the outage is seen", async || admin.get(&status).await["health"]["reason"] == "no_quorum").await;

    let omitted = json!([{"section": "etcd_users", "cluster": "orders", "reason": "The cluster has no quorum"}]);
    assert_eq!(admin.get("/report").await["omitted"], omitted);
}
