//! Per-cluster roles over HTTP: a hidden cluster appears in no response, and a cluster role grants nothing outside its
//! cluster.

use super::{ClusterFixture, send_json};
use crate::support::{Api, PASSWORD, read_stream};
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::hosts::{EtcdFacts, HostFacts, PortInUse};
use quorate_domain::operations::host_history::HostEventKind;
use quorate_domain::{HostId, Role, Timestamp};
use quorate_store::NewHostEvent;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};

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
        let id: HostId = self.admin.post("/hosts", body).await[0]["id"].expect_str().parse().expect("id");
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
        let mut tx = store.begin().await.expect("transaction");
        tx.set_host_facts(&id, Some(&facts)).await.expect("facts");
        tx.set_cluster_members(&record.id, &record.members).await.expect("members");
        let text = "etcd 3.5.16 is installed";
        let event = NewHostEvent { at: Timestamp(0), kind: HostEventKind::Etcd, actor: "", text };
        tx.insert_host_event(&id, event).await.expect("event");
        tx.commit().await.expect("commit");
        id
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_cluster_appears_in_no_response() {
    let fixture = ClusterFixture::new(1).await;
    let member_host = fixture.add_member_host().await;
    let snapshot = text(&fixture.take_snapshot().await["id"]);
    let operation = fixture.admin.get("/operations").await[0]["id"].expect_str().to_owned();
    let old_session = fixture.app.logged_in("operator").await;
    assert_eq!(fixture.set_cluster_role("operator", json!("none")).await, StatusCode::NO_CONTENT);
    assert!(old_session.user_name().await.is_none());

    for list in ["/clusters", "/clusters?filter=orders", "/operations", "/snapshots", "/backups", "/drills"] {
        let (status, rows) = fixture.get_as(Role::Operator, list).await;
        assert_eq!((status, &rows), (StatusCode::OK, &json!([])), "{list}");
        let visible = fixture.admin.get(list).await;
        assert!(
            list == "/drills" || !visible.as_array().expect("rows").is_empty(),
            "{list} is empty for the admin too"
        );
    }
    let cluster_path = |path: &str| format!("/clusters/{}{path}", fixture.cluster);
    let cluster_paths = ["", "/status", "/members", "/trend", "/metrics", "/events", "/patroni", "/configurations"];
    let data_paths =
        ["/journals", "/backups", "/schedules", "/keys?separator=/&limit=10", "/keys/value?key=/a", "/leases"];
    let mut hidden_paths: Vec<String> = cluster_paths.into_iter().chain(data_paths).map(cluster_path).collect();
    hidden_paths.extend(["", "/output", "/events"].map(|path| format!("/operations/{operation}{path}")));
    hidden_paths.push(format!("/snapshots/{snapshot}"));
    for path in &hidden_paths {
        let (status, problem) = fixture.get_as(Role::Operator, path).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
        assert!(!problem.to_string().contains("orders"), "{path} leaks the name: {problem}");
    }
    for path in
        [cluster_path("/snapshots"), format!("/operations/{operation}/retry"), format!("/snapshots/{snapshot}/drills")]
    {
        let (status, _) = fixture.send_as(Role::Operator, Method::POST, &path, &json!({})).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
    }
    // The member's host shows no facts about its etcd, and no failed checks caused by that etcd.
    for (role, visible) in [(Role::Operator, false), (Role::Admin, true)] {
        let path = format!("/hosts/{member_host}");
        let (status, host) = fixture.get_as(role, &path).await;
        assert_eq!((status, host.to_string().contains("initial-cluster")), (StatusCode::OK, visible), "{host}");
        assert_eq!(host["cluster"].is_null(), !visible);
        let (_, list) = fixture.get_as(role, "/hosts").await;
        assert_eq!(list.to_string().contains("initial-cluster"), visible, "{list}");
        let (_, checks) = fixture.get_as(role, &format!("{path}/checks")).await;
        assert!(!checks.to_string().contains("2379"), "{checks}");
        let (_, events) = fixture.get_as(role, &format!("{path}/events")).await;
        assert_eq!((events.to_string().contains("3.5.16"), events.to_string().contains("added")), (visible, true));
    }
    let window = json!({"until": i64::MAX, "reason": "new disks"});
    for (method, path, body) in [
        (Method::PUT, "/labels", json!(["env=prod"])),
        (Method::PUT, "/maintenance", window),
        (Method::DELETE, "/maintenance", Value::Null),
    ] {
        let (status, _) = fixture.send_as(Role::Operator, method, &cluster_path(path), &body).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
    }
    let scrape = async |token: &str| {
        let request = fixture.http.get(fixture.app.url("/metrics"));
        let response = request.bearer_auth(token).send().await.expect("metrics");
        assert_eq!(response.status(), StatusCode::OK);
        response.text().await.expect("text")
    };
    let (operator_text, admin_text) =
        (scrape(&fixture.api(Role::Operator).token).await, scrape(&fixture.admin.token).await);
    assert!(operator_text.contains("quorate_clusters 0\n") && !operator_text.contains("orders"), "{operator_text}");
    assert!(admin_text.contains("quorate_clusters 1\n") && admin_text.contains("cluster=\"orders\""), "{admin_text}");
    let plan = json!({"kind": "move_leader", "params": {"cluster": fixture.cluster, "member": "1"}});
    fixture.send_as(Role::Operator, Method::POST, "/plans", &plan).await.assert_status(StatusCode::NOT_FOUND);
    let (status, _) = send_json(fixture.request(Role::Operator, Method::DELETE, &cluster_path(""))).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "the status is the same as for an unknown cluster");

    let (_, audit_log) = fixture.get_as(Role::Operator, "/audit?limit=200").await;
    let rows = audit_log["events"].as_array().expect("events");
    let others = json!(Vec::from_iter(rows.iter().filter(|row| !row["actor"].expect_str().contains("operator"))));
    let others = others.to_string();
    assert!(
        others.contains("host.add") && !others.contains("orders") && !others.contains(&fixture.cluster),
        "{others}"
    );

    let hashes = [&audit_log["head"], &rows[0]["hash"]].map(|hashes| hashes.as_str().unwrap_or_default());
    assert_eq!(hashes, ["", ""], "a hash could confirm a guessed record");
    let denials = rows.iter().take_while(|row| row["outcome"] == "denied").collect::<Vec<_>>();
    assert!(!denials.is_empty());
    assert!(!json!(denials).to_string().contains("orders"), "a denial leaks the name: {denials:?}");
    let (_, results) = fixture.get_as(Role::Operator, "/audit?text=orders&action=cluster.").await;
    assert_eq!(results["events"], json!([]), "filters must not match the hidden cluster's rows");
    let file = fixture.request(Role::Operator, Method::GET, "/audit/export").send().await.expect("file");
    let file = file.text().await.expect("text");
    assert!(file.contains("host.add") && !file.contains("orders"), "{file}");
    let (_, verdict) = fixture.get_as(Role::Operator, "/audit/verify").await;
    assert_eq!((&verdict["finding"], verdict["head"].as_str().unwrap_or_default()), (&json!("whole"), ""));

    let browser = fixture.app.logged_in("operator").await;
    let mut stream = browser.events().await;
    fixture.admin.post("/hosts", json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "near"}]})).await;
    let operator_text = read_stream(&mut stream, "event: host_changed", 10).await;
    assert!(operator_text.contains("event: host_changed"), "{operator_text}");
    assert!(operator_text.contains("event: hello"), "{operator_text}");
    assert!(!operator_text.contains(&fixture.cluster) && !operator_text.contains("orders"), "{operator_text}");
    for path in ["/", "/backups", "/operations"] {
        let page = browser.html(path).await;
        assert!(!page.contains(&fixture.cluster), "{path}");
    }

    assert_eq!(fixture.set_cluster_role("operator", Value::Null).await, StatusCode::NO_CONTENT);
    for path in &hidden_paths {
        let (status, _) = fixture.get_as(Role::Operator, path).await;
        assert_ne!(status, StatusCode::FORBIDDEN, "{path}");
    }
    let (_, clusters) = fixture.get_as(Role::Operator, "/clusters").await;
    assert_eq!(clusters[0]["id"], json!(fixture.cluster));
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_role_grants_nothing_outside_its_cluster() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/a", "1").await;
    let host = fixture.admin.post("/hosts", json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "near"}]})).await;
    let host = host[0]["id"].expect_str().to_owned();
    let admin_token = || CreateToken { destructive: true, ..CreateToken::new("wide", Role::Admin) };
    assert!(fixture.app.console.auth.create_cli_token(Some("viewer"), admin_token()).await.is_err());
    assert_eq!(fixture.set_cluster_role("viewer", json!("admin")).await, StatusCode::NO_CONTENT);
    let admin_token = fixture.app.console.auth.create_cli_token(Some("viewer"), admin_token()).await.expect("token").1;
    let api = Api::new(fixture.app.address, admin_token.expose_secret());
    let cluster_path = |path: &str| format!("/clusters/{}{path}", fixture.cluster);
    let put = json!({"key": "/b", "seen": "0", "value": "2"});
    assert_eq!(api.call(Method::PUT, &cluster_path("/keys/value"), put.clone()).await.0, StatusCode::OK);
    assert_eq!(api.call(Method::POST, &cluster_path("/snapshots"), json!({})).await.0, StatusCode::ACCEPTED);
    let snapshot = fixture.admin.get("/snapshots").await[0]["id"].expect_str().to_owned();
    let check = api.call(Method::POST, &format!("/snapshots/{snapshot}/check"), Value::Null).await.0;
    assert_eq!(check, StatusCode::CONFLICT, "only a failed snapshot is rechecked");
    assert_eq!(api.call(Method::PUT, &cluster_path("/labels"), json!(["env=prod"])).await.0, StatusCode::OK);
    assert_eq!(api.call(Method::GET, "/console/backups", Value::Null).await.0, StatusCode::OK);
    let settings = json!({"masked": [], "hash_in_audit": false, "undo_hours": 72});
    assert_eq!(api.call(Method::PUT, &cluster_path("/keys/settings"), settings).await.0, StatusCode::NO_CONTENT);
    let viewer_request = fixture.cluster_request(Role::Viewer, Method::PUT, "/keys/value", &[]).json(&put);
    assert_eq!(send_json(viewer_request).await.0, StatusCode::FORBIDDEN, "a viewer token keeps its role");
    for (method, path, body) in [
        (Method::POST, "/hosts", json!({"hosts": []})),
        (Method::GET, "/users", Value::Null),
        (Method::GET, "/audit", Value::Null),
        (Method::POST, "/console/backups", json!({})),
        (Method::PUT, "/login-policy", json!({"second_factor": "nobody"})),
        (Method::POST, "/vaults", json!({"name": "x", "place": {"kind": "local", "directory": "x"}})),
        (Method::POST, "/plans", json!({"kind": "install_cluster", "params": {"name": "x", "members": []}})),
    ] {
        assert_eq!(api.call(method, path, body).await.0, StatusCode::FORBIDDEN, "{path}");
    }
    let add = json!({"kind": "add_member", "params": {"cluster": fixture.cluster, "members": [{"host": host}]}});
    assert_eq!(api.call(Method::POST, "/plans", add).await.0, StatusCode::FORBIDDEN);
    let restart = json!({"kind": "rolling_restart", "params": {"cluster": fixture.cluster}});
    let restart_status = api.call(Method::POST, "/plans", restart).await.0;
    assert!(restart_status != StatusCode::FORBIDDEN && restart_status != StatusCode::NOT_FOUND, "{restart_status}");

    assert_eq!(fixture.set_cluster_role("admin", json!("viewer")).await, StatusCode::CONFLICT, "the last admin");
    fixture.app.add_user("second", Role::Admin).await;
    assert_eq!(fixture.set_cluster_role("admin", json!("viewer")).await, StatusCode::NO_CONTENT);
    assert_eq!(
        fixture.set_cluster_role("second", json!("viewer")).await,
        StatusCode::CONFLICT,
        "the last unrestricted admin"
    );
    let problem = fixture.put("/c", 0, "3").await.assert_status(StatusCode::FORBIDDEN);
    assert!(problem["title"].expect_str().contains("viewer in c-"), "{problem}");
    fixture.query(Role::Admin, Method::DELETE, "", &[]).await.assert_status(StatusCode::FORBIDDEN);
    assert_eq!(fixture.set_cluster_role("admin", Value::Null).await, StatusCode::NO_CONTENT);
    assert_eq!(fixture.put("/c", 0, "3").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_role_limits_the_ui_and_invalid_roles_are_reported() {
    let fixture = ClusterFixture::new(1).await;
    assert_eq!(fixture.set_cluster_role("operator", json!("viewer")).await, StatusCode::NO_CONTENT);
    let browser = fixture.app.logged_in("operator").await;
    let page = browser.html(&format!("/clusters/{}", fixture.cluster)).await;
    assert!(page.contains("orders") && !page.contains(">Logs<"), "forbidden tabs are hidden");
    let admin = fixture.app.logged_in("admin").await;
    let page = admin.html(&format!("/clusters/{}", fixture.cluster)).await;
    assert!(page.contains(">Logs<"));
    let user = fixture.app.user_id("operator").await;
    let invalid_roles = json!([{"cluster": fixture.cluster, "role": "none"}, {"cluster": fixture.cluster, "role": "admin"},
        {"cluster": "c-none", "role": "viewer"}]);
    let path = format!("/users/{user}/cluster-roles");
    let (status, problem) = fixture.send_as(Role::Admin, Method::PUT, &path, &invalid_roles).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
    let fields: Vec<&str> = problem["fields"].items().map(|f| f["field"].expect_str()).collect();
    assert_eq!(fields, ["roles.1.cluster", "roles.2.cluster"]);
    let permit = fixture.app.manage_users_permit().await;
    fixture.app.console.auth.set_role(&permit, &user, Role::Admin).await.expect("role");
    let login = fixture.app.browser();
    assert_eq!(login.log_in("operator", PASSWORD).await.status(), StatusCode::OK);
    let session = login.rpc_json("current_session", json!({})).await;
    assert_eq!(session["clusters"], json!([{"cluster": fixture.cluster, "role": "viewer"}]));
}
