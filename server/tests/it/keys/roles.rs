//! Per-cluster roles over HTTP: a hidden cluster appears in no response, and a cluster role grants nothing outside its
//! cluster.

use super::{ClusterFixture, send_json};
use crate::support::PASSWORD;
use quorate_core::actor::Actor;
use quorate_core::permit::act;
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::hosts::history::HostEventKind;
use quorate_domain::hosts::{EtcdFacts, HostFacts, PortInUse};
use quorate_domain::{HostId, Role, Scope, Timestamp};
use quorate_store::NewHostEvent;
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::time::Duration;

impl ClusterFixture {
    /// Sets the user's role in this cluster. A null `role` removes it.
    async fn set_cluster_role(&self, name: &str, role: Value) -> StatusCode {
        let user = self.app.user_id(name).await;
        let roles = if role.is_null() { json!([]) } else { json!([{"cluster": self.cluster, "role": role}]) };
        let path = format!("/users/{user}/cluster-roles");
        send_json(self.request(Role::Admin, Method::PUT, &path).json(&roles)).await.0
    }

    /// Registers a host for the cluster's member, with stored facts and an event as after a host check.
    async fn add_member_host(&self) -> HostId {
        let body = json!({"hosts": [{"target": "root@127.0.0.1:10", "name": "carrier"}]});
        let id: HostId =
            self.json(Method::POST, "/hosts", body).await[0]["id"].as_str().expect("id").parse().expect("id");
        let etcd = EtcdFacts { conf: Some("initial-cluster: m0=http://10.0.0.1:2380".into()), ..EtcdFacts::default() };
        let facts = HostFacts {
            hostname: "carrier".into(),
            etcd,
            ports_in_use: vec![PortInUse { port: 2379, process: Some("etcd".into()) }],
            addresses: vec!["10.0.0.1".into()],
            ..quorate_domain::fixtures::host_facts()
        };
        let store = self.app.open_store().await;
        let mut record = store.clusters().await.expect("clusters").remove(0);
        record.members[0].host = Some(id.clone());
        let mut tx = store.begin().await.expect("a change");
        tx.set_host_facts(&id, Some(&facts)).await.expect("facts");
        tx.set_cluster_members(&record.id, &record.members).await.expect("members");
        let text = "etcd 3.5.16 is installed";
        let event = NewHostEvent { at: Timestamp(0), kind: HostEventKind::Etcd, actor: "", text };
        tx.insert_host_event(&id, event).await.expect("an event");
        tx.commit().await.expect("commit");
        id
    }

    async fn status(&self, token: &str, method: Method, path: &str, body: Value) -> StatusCode {
        self.app.api(token, method, path, body).await.0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_cluster_appears_in_no_response() {
    let fixture = ClusterFixture::new(1).await;
    let member_host = fixture.add_member_host().await;
    let started = fixture.json(Method::POST, &format!("/clusters/{}/snapshots", fixture.cluster), json!({})).await;
    let snapshot = started["id"].as_str().expect("an id").to_owned();
    crate::support::until("the snapshot is good", async || {
        fixture.json(Method::GET, &format!("/snapshots/{snapshot}"), Value::Null).await["state"] == "good"
    })
    .await;
    let operation =
        fixture.json(Method::GET, "/operations", Value::Null).await[0]["id"].as_str().expect("an id").to_owned();
    let old_session = fixture.app.logged_in("operator").await;
    assert_eq!(fixture.set_cluster_role("operator", json!("none")).await, StatusCode::NO_CONTENT);
    assert!(old_session.user_name().await.is_none(), "it counts at once");

    for list in ["/clusters", "/clusters?filter=orders", "/operations", "/snapshots", "/backups", "/drills"] {
        let (status, rows) = send_json(fixture.request(Role::Operator, Method::GET, list)).await;
        assert_eq!((status, &rows), (StatusCode::OK, &json!([])), "{list}");
        let visible = fixture.json(Method::GET, list, Value::Null).await;
        assert!(list == "/drills" || !visible.as_array().expect("rows").is_empty(), "{list} has rows for others");
    }
    let cluster_path = |path: &str| format!("/clusters/{}{path}", fixture.cluster);
    let hidden_paths = [
        cluster_path(""),
        cluster_path("/status"),
        cluster_path("/members"),
        cluster_path("/trend"),
        cluster_path("/metrics"),
        cluster_path("/events"),
        cluster_path("/patroni"),
        cluster_path("/configurations"),
        cluster_path("/journals"),
        cluster_path("/backups"),
        cluster_path("/schedules"),
        cluster_path("/keys?separator=/&limit=10"),
        cluster_path("/keys/value?key=/a"),
        cluster_path("/leases"),
        format!("/operations/{operation}"),
        format!("/operations/{operation}/output"),
        format!("/operations/{operation}/events"),
        format!("/snapshots/{snapshot}"),
    ];
    for path in &hidden_paths {
        let (status, problem) = send_json(fixture.request(Role::Operator, Method::GET, path)).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
        assert!(!problem.to_string().contains("orders"), "{path} names it: {problem}");
    }
    for path in
        [cluster_path("/snapshots"), format!("/operations/{operation}/retry"), format!("/snapshots/{snapshot}/drills")]
    {
        let (status, _) = send_json(fixture.request(Role::Operator, Method::POST, &path).json(&json!({}))).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
    }
    // The member's host shows no facts about its etcd, and no failed checks caused by that etcd.
    for (role, visible) in [(Role::Operator, false), (Role::Admin, true)] {
        let path = format!("/hosts/{member_host}");
        let (status, host) = send_json(fixture.request(role, Method::GET, &path)).await;
        assert_eq!((status, host.to_string().contains("initial-cluster")), (StatusCode::OK, visible), "{host}");
        assert_eq!(host["cluster"].is_null(), !visible);
        let (_, list) = send_json(fixture.request(role, Method::GET, "/hosts")).await;
        assert_eq!(list.to_string().contains("initial-cluster"), visible, "{list}");
        let (_, checks) = send_json(fixture.request(role, Method::GET, &format!("{path}/checks"))).await;
        assert!(!checks.to_string().contains("2379"), "{checks}");
        let (_, events) = send_json(fixture.request(role, Method::GET, &format!("{path}/events"))).await;
        assert_eq!((events.to_string().contains("3.5.16"), events.to_string().contains("added")), (visible, true));
    }
    let window = json!({"until": i64::MAX, "reason": "new disks"});
    for (method, path, body) in [
        (Method::PUT, "/labels", json!(["env=prod"])),
        (Method::PUT, "/maintenance", window),
        (Method::DELETE, "/maintenance", Value::Null),
    ] {
        let (status, _) = send_json(fixture.request(Role::Operator, method, &cluster_path(path)).json(&body)).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
    }
    let scrape = async |token: &str| {
        // Pretend to be a remote client, so that a token is required.
        let request = fixture.http.get(fixture.app.url("/metrics")).header("x-forwarded-for", "192.0.2.7");
        let response = request.bearer_auth(token).send().await.expect("metrics");
        assert_eq!(response.status(), StatusCode::OK);
        response.text().await.expect("text")
    };
    let (operator_text, admin_text) = (scrape(&fixture.tokens[1]).await, scrape(&fixture.tokens[2]).await);
    assert!(operator_text.contains("quorate_clusters 0\n") && !operator_text.contains("orders"), "{operator_text}");
    assert!(admin_text.contains("quorate_clusters 1\n") && admin_text.contains("cluster=\"orders\""), "{admin_text}");
    let plan = json!({"kind": "move_leader", "params": {"cluster": fixture.cluster, "member": "1"}});
    let (status, _) = send_json(fixture.request(Role::Operator, Method::POST, "/plans").json(&plan)).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    let (status, _) = send_json(fixture.request(Role::Operator, Method::DELETE, &cluster_path(""))).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "as for a cluster that is none");

    let (_, audit_log) = send_json(fixture.request(Role::Operator, Method::GET, "/audit?limit=200")).await;
    let rows = audit_log["events"].as_array().expect("events");
    assert!(
        !rows.is_empty()
            && rows.iter().all(|row| row["actor"] == "token:operator (operator)" || row["actor"] == "operator")
    );

    let hashes = [&audit_log["head"], &rows[0]["hash"]].map(|hashes| hashes.as_str().unwrap_or_default());
    assert_eq!(hashes, ["", ""], "it would prove a guess");
    let denials = rows.iter().take_while(|row| row["outcome"] == "denied").collect::<Vec<_>>();
    assert!(!denials.is_empty() && !json!(denials).to_string().contains("orders"), "a refusal names it: {denials:?}");
    let (_, results) =
        send_json(fixture.request(Role::Operator, Method::GET, "/audit?text=orders&action=cluster.")).await;
    assert_eq!(results["events"], json!([]), "others' rows cannot be asked for");
    let file = fixture.request(Role::Operator, Method::GET, "/audit/export").send().await.expect("a file");
    let file = file.text().await.expect("text");
    let rows: Vec<Value> = file.lines().map(|line| serde_json::from_str(line).expect("a row")).collect();
    assert!(!rows.is_empty() && rows.iter().all(|row| row["actor"].as_str().expect("who").contains("operator")));
    let (_, verdict) = send_json(fixture.request(Role::Operator, Method::GET, "/audit/verify")).await;
    assert_eq!((&verdict["finding"], verdict["head"].as_str().unwrap_or_default()), (&json!("whole"), ""));

    let browser = fixture.app.logged_in("operator").await;
    let mut stream = browser.get("/events").header("accept", "text/event-stream").send().await.expect("events");
    fixture.json(Method::POST, "/hosts", json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "near"}]})).await;
    let mut operator_text = String::new();
    let read = async {
        while !operator_text.contains("event: host_changed") {
            let chunk = stream.chunk().await.expect("it goes on").expect("a part");
            operator_text.push_str(&String::from_utf8_lossy(&chunk));
        }
    };
    tokio::time::timeout(Duration::from_secs(10), read).await.expect("the host is told of");
    assert!(
        operator_text.contains("event: hello")
            && !operator_text.contains(&fixture.cluster)
            && !operator_text.contains("orders"),
        "{operator_text}"
    );
    for path in ["/", "/backups", "/operations"] {
        let page = browser.page(path).await.text().await.expect("html");
        assert!(!page.contains(&fixture.cluster), "{path}");
    }

    assert_eq!(fixture.set_cluster_role("operator", Value::Null).await, StatusCode::NO_CONTENT);
    for path in &hidden_paths {
        let (status, _) = send_json(fixture.request(Role::Operator, Method::GET, path)).await;
        assert_ne!(status, StatusCode::FORBIDDEN, "{path}");
    }
    let (_, clusters) = send_json(fixture.request(Role::Operator, Method::GET, "/clusters")).await;
    assert_eq!(clusters[0]["id"], json!(fixture.cluster));
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_role_grants_nothing_outside_its_cluster() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/a", "1").await;
    let host =
        fixture.json(Method::POST, "/hosts", json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "near"}]})).await;
    let host = host[0]["id"].as_str().expect("an id").to_owned();
    let admin_token = || CreateToken { destructive: true, ..CreateToken::new("wide", Role::Admin) };
    assert!(fixture.app.console.auth.create_token_for(Some("viewer"), admin_token()).await.is_err());
    assert_eq!(fixture.set_cluster_role("viewer", json!("admin")).await, StatusCode::NO_CONTENT);
    let admin_token =
        fixture.app.console.auth.create_token_for(Some("viewer"), admin_token()).await.expect("a token").1;
    let admin_token = admin_token.expose_secret();
    let cluster_path = |path: &str| format!("/clusters/{}{path}", fixture.cluster);
    let put = json!({"key": "/b", "seen": "0", "value": "2"});
    assert_eq!(
        fixture.status(admin_token, Method::PUT, &cluster_path("/keys/value"), put.clone()).await,
        StatusCode::OK
    );
    assert_eq!(
        fixture.status(admin_token, Method::POST, &cluster_path("/snapshots"), json!({})).await,
        StatusCode::ACCEPTED
    );
    let snapshot =
        fixture.json(Method::GET, "/snapshots", Value::Null).await[0]["id"].as_str().expect("an id").to_owned();
    let check = fixture.status(admin_token, Method::POST, &format!("/snapshots/{snapshot}/check"), Value::Null).await;
    assert_eq!(check, StatusCode::CONFLICT, "it did not fail");
    assert_eq!(
        fixture.status(admin_token, Method::PUT, &cluster_path("/labels"), json!(["env=prod"])).await,
        StatusCode::OK
    );
    assert_eq!(fixture.status(admin_token, Method::GET, "/console/backups", Value::Null).await, StatusCode::OK);
    let settings = json!({"masked": [], "hash_in_audit": false, "undo_hours": 72});
    assert_eq!(
        fixture.status(admin_token, Method::PUT, &cluster_path("/keys/settings"), settings).await,
        StatusCode::NO_CONTENT
    );
    let viewer_request = fixture.cluster_request(Role::Viewer, Method::PUT, "/keys/value", &[]).json(&put);
    assert_eq!(send_json(viewer_request).await.0, StatusCode::FORBIDDEN, "a token of a lesser role stays that");
    for (method, path, body) in [
        (Method::POST, "/hosts", json!({"hosts": []})),
        (Method::GET, "/users", Value::Null),
        (Method::GET, "/audit", Value::Null),
        (Method::POST, "/console/backups", json!({})),
        (Method::PUT, "/login-policy", json!({"second_factor": "nobody"})),
        (Method::POST, "/vaults", json!({"name": "x", "place": {"kind": "local", "directory": "x"}})),
        (Method::POST, "/plans", json!({"kind": "install_cluster", "params": {"name": "x", "members": []}})),
    ] {
        assert_eq!(fixture.status(admin_token, method, path, body).await, StatusCode::FORBIDDEN, "{path}");
    }
    let add = json!({"kind": "add_member", "params": {"cluster": fixture.cluster, "members": [{"host": host}]}});
    assert_eq!(
        fixture.status(admin_token, Method::POST, "/plans", add).await,
        StatusCode::FORBIDDEN,
        "hosts are the console's"
    );
    let restart = json!({"kind": "rolling_restart", "params": {"cluster": fixture.cluster}});
    let restart_status = fixture.status(admin_token, Method::POST, "/plans", restart).await;
    assert!(restart_status != StatusCode::FORBIDDEN && restart_status != StatusCode::NOT_FOUND, "{restart_status}");

    assert_eq!(fixture.set_cluster_role("admin", json!("viewer")).await, StatusCode::CONFLICT, "the last admin");
    fixture.app.add_user("second", Role::Admin).await;
    assert_eq!(fixture.set_cluster_role("admin", json!("viewer")).await, StatusCode::NO_CONTENT);
    assert_eq!(
        fixture.set_cluster_role("second", json!("viewer")).await,
        StatusCode::CONFLICT,
        "nobody would be one everywhere"
    );
    let (status, problem) = fixture.put("/c", 0, "3").await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert!(problem["title"].as_str().expect("title").contains("viewer in c-"), "{problem}");
    let (status, _) = send_json(fixture.cluster_request(Role::Admin, Method::DELETE, "", &[])).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert_eq!(
        fixture.set_cluster_role("admin", Value::Null).await,
        StatusCode::NO_CONTENT,
        "users are managed in the console"
    );
    assert_eq!(fixture.put("/c", 0, "3").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_role_limits_the_ui_and_invalid_roles_are_reported() {
    let fixture = ClusterFixture::new(1).await;
    assert_eq!(fixture.set_cluster_role("operator", json!("viewer")).await, StatusCode::NO_CONTENT);
    let browser = fixture.app.logged_in("operator").await;
    let page = browser.page(&format!("/clusters/{}", fixture.cluster)).await.text().await.expect("html");
    assert!(page.contains("orders") && !page.contains(">Logs<"), "no tab for what is refused");
    let admin = fixture.app.logged_in("admin").await;
    let page = admin.page(&format!("/clusters/{}", fixture.cluster)).await.text().await.expect("html");
    assert!(page.contains(">Logs<"));
    let user = fixture.app.user_id("operator").await;
    let invalid_roles = json!([{"cluster": fixture.cluster, "role": "none"}, {"cluster": fixture.cluster, "role": "admin"},
        {"cluster": "c-none", "role": "viewer"}]);
    let path = format!("/users/{user}/cluster-roles");
    let (status, problem) = send_json(fixture.request(Role::Admin, Method::PUT, &path).json(&invalid_roles)).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
    let fields: Vec<&str> =
        problem["fields"].as_array().expect("fields").iter().map(|f| f["field"].as_str().expect("text")).collect();
    assert_eq!(fields, ["roles.1.cluster", "roles.2.cluster"]);
    let permit =
        fixture.app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    fixture.app.console.auth.set_role(&permit, &user, Role::Admin).await.expect("a role");
    let login = fixture.app.browser();
    assert_eq!(login.log_in("operator", PASSWORD).await.status(), StatusCode::OK);
    let session: Value = login.rpc("session", json!({})).await.json().await.expect("json");
    assert_eq!(
        session["clusters"],
        json!([{"cluster": fixture.cluster, "role": "viewer"}]),
        "it outlives another role"
    );
}
