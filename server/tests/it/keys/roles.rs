//! Roles in single clusters over HTTP: a cluster that is not seen is nowhere, and a role in one cluster reaches no further.

use super::{Keys, outcome};
use crate::support::PASSWORD;
use quorate_core::{actor::Actor, permit::act};
use quorate_domain::{
    HostId, Role, Scope, Timestamp,
    host::{EtcdFacts, HostFacts, PortInUse},
    host_history::HostEventKind,
    tokens::CreateToken,
};
use quorate_store::NewHostEvent;
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use std::time::Duration;

impl Keys {
    /// Sets the role of a user in the cluster; null takes it back.
    async fn set_role_here(&self, name: &str, role: Value) -> StatusCode {
        let user = self.app.user_id(name).await;
        let roles = if role.is_null() { json!([]) } else { json!([{"cluster": self.cluster, "role": role}]) };
        let path = format!("/users/{user}/cluster-roles");
        outcome(self.request(Role::Admin, Method::PUT, &path).json(&roles)).await.0
    }

    /// Registers a host that carries the cluster's member, as its last check left it.
    async fn carrier(&self) -> HostId {
        let new = json!({"hosts": [{"target": "root@127.0.0.1:10", "name": "carrier"}]});
        let id: HostId =
            self.json(Method::POST, "/hosts", new).await[0]["id"].as_str().expect("id").parse().expect("id");
        let etcd = EtcdFacts { conf: Some("initial-cluster: m0=http://10.0.0.1:2380".into()), ..EtcdFacts::default() };
        let facts = HostFacts {
            hostname: "carrier".into(),
            etcd,
            ports_in_use: vec![PortInUse { port: 2379, process: Some("etcd".into()) }],
            addresses: vec!["10.0.0.1".into()],
            ..quorate_domain::fixtures::host_facts()
        };
        let store = self.app.beside().await;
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
async fn a_cluster_that_is_not_seen_is_nowhere() {
    let keys = Keys::of(1).await;
    let carrier = keys.carrier().await;
    let begun = keys.json(Method::POST, &format!("/clusters/{}/snapshots", keys.cluster), json!({})).await;
    let snapshot = begun["id"].as_str().expect("an id").to_owned();
    crate::support::until("the snapshot is good", async || {
        keys.json(Method::GET, &format!("/snapshots/{snapshot}"), Value::Null).await["state"] == "good"
    })
    .await;
    let operation =
        keys.json(Method::GET, "/operations", Value::Null).await[0]["id"].as_str().expect("an id").to_owned();
    let before = keys.app.logged_in("operator").await;
    assert_eq!(keys.set_role_here("operator", json!("none")).await, StatusCode::NO_CONTENT);
    assert!(before.who().await.is_none(), "it counts at once");

    for list in ["/clusters", "/clusters?filter=orders", "/operations", "/snapshots", "/backups", "/drills"] {
        let (status, rows) = outcome(keys.request(Role::Operator, Method::GET, list)).await;
        assert_eq!((status, &rows), (StatusCode::OK, &json!([])), "{list}");
        let seen = keys.json(Method::GET, list, Value::Null).await;
        assert!(list == "/drills" || !seen.as_array().expect("rows").is_empty(), "{list} has rows for others");
    }
    let here = |path: &str| format!("/clusters/{}{path}", keys.cluster);
    let missing = [
        here(""),
        here("/status"),
        here("/members"),
        here("/trend"),
        here("/metrics"),
        here("/events"),
        here("/patroni"),
        here("/configurations"),
        here("/journals"),
        here("/backups"),
        here("/schedules"),
        here("/keys?separator=/&limit=10"),
        here("/keys/value?key=/a"),
        here("/leases"),
        format!("/operations/{operation}"),
        format!("/operations/{operation}/output"),
        format!("/operations/{operation}/events"),
        format!("/snapshots/{snapshot}"),
    ];
    for path in &missing {
        let (status, problem) = outcome(keys.request(Role::Operator, Method::GET, path)).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
        assert!(!problem.to_string().contains("orders"), "{path} names it: {problem}");
    }
    for path in [here("/snapshots"), format!("/operations/{operation}/retry"), format!("/snapshots/{snapshot}/drills")]
    {
        let (status, _) = outcome(keys.request(Role::Operator, Method::POST, &path).json(&json!({}))).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
    }
    // The host that carries it: nothing of what was found of its etcd, and no complaint about it either.
    for (who, seen) in [(Role::Operator, false), (Role::Admin, true)] {
        let path = format!("/hosts/{carrier}");
        let (status, host) = outcome(keys.request(who, Method::GET, &path)).await;
        assert_eq!((status, host.to_string().contains("initial-cluster")), (StatusCode::OK, seen), "{host}");
        assert_eq!(host["cluster"].is_null(), !seen);
        let (_, list) = outcome(keys.request(who, Method::GET, "/hosts")).await;
        assert_eq!(list.to_string().contains("initial-cluster"), seen, "{list}");
        let (_, checks) = outcome(keys.request(who, Method::GET, &format!("{path}/checks"))).await;
        assert!(!checks.to_string().contains("2379"), "{checks}");
        let (_, events) = outcome(keys.request(who, Method::GET, &format!("{path}/events"))).await;
        assert_eq!((events.to_string().contains("3.5.16"), events.to_string().contains("added")), (seen, true));
    }
    let hour = json!({"until": i64::MAX, "reason": "new disks"});
    for (method, path, body) in [
        (Method::PUT, "/labels", json!(["env=prod"])),
        (Method::PUT, "/maintenance", hour),
        (Method::DELETE, "/maintenance", Value::Null),
    ] {
        let (status, _) = outcome(keys.request(Role::Operator, method, &here(path)).json(&body)).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
    }
    let scraped = async |token: &str| {
        // Not from this machine itself, so that it takes a token.
        let request = keys.http.get(keys.app.url("/metrics")).header("x-forwarded-for", "192.0.2.7");
        let answer = request.bearer_auth(token).send().await.expect("metrics");
        assert_eq!(answer.status(), StatusCode::OK);
        answer.text().await.expect("text")
    };
    let (told, all) = (scraped(&keys.tokens[1]).await, scraped(&keys.tokens[2]).await);
    assert!(told.contains("quorate_clusters 0\n") && !told.contains("orders"), "{told}");
    assert!(all.contains("quorate_clusters 1\n") && all.contains("cluster=\"orders\""), "{all}");
    let plan = json!({"kind": "move_leader", "params": {"cluster": keys.cluster, "member": "1"}});
    let (status, _) = outcome(keys.request(Role::Operator, Method::POST, "/plans").json(&plan)).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    let (status, _) = outcome(keys.request(Role::Operator, Method::DELETE, &here(""))).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "as for a cluster that is none");

    let (_, trail) = outcome(keys.request(Role::Operator, Method::GET, "/audit?limit=200")).await;
    let rows = trail["events"].as_array().expect("events");
    assert!(
        !rows.is_empty()
            && rows.iter().all(|row| row["actor"] == "token:operator (operator)" || row["actor"] == "operator")
    );

    let proof = [&trail["head"], &rows[0]["hash"]].map(|proof| proof.as_str().unwrap_or_default());
    assert_eq!(proof, ["", ""], "it would prove a guess");
    let since = rows.iter().take_while(|row| row["outcome"] == "denied").collect::<Vec<_>>();
    assert!(!since.is_empty() && !json!(since).to_string().contains("orders"), "a refusal names it: {since:?}");
    let (_, found) = outcome(keys.request(Role::Operator, Method::GET, "/audit?text=orders&action=cluster.")).await;
    assert_eq!(found["events"], json!([]), "others' rows cannot be asked for");
    let file = keys.request(Role::Operator, Method::GET, "/audit/export").send().await.expect("a file");
    let file = file.text().await.expect("text");
    let rows: Vec<Value> = file.lines().map(|line| serde_json::from_str(line).expect("a row")).collect();
    assert!(!rows.is_empty() && rows.iter().all(|row| row["actor"].as_str().expect("who").contains("operator")));
    let (_, verdict) = outcome(keys.request(Role::Operator, Method::GET, "/audit/verify")).await;
    assert_eq!((&verdict["finding"], verdict["head"].as_str().unwrap_or_default()), (&json!("whole"), ""));

    let browser = keys.app.logged_in("operator").await;
    let mut stream = browser.get("/events").header("accept", "text/event-stream").send().await.expect("events");
    keys.json(Method::POST, "/hosts", json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "near"}]})).await;
    let mut told = String::new();
    let read = async {
        while !told.contains("event: host_changed") {
            let chunk = stream.chunk().await.expect("it goes on").expect("a part");
            told.push_str(&String::from_utf8_lossy(&chunk));
        }
    };
    tokio::time::timeout(Duration::from_secs(10), read).await.expect("the host is told of");
    assert!(told.contains("event: hello") && !told.contains(&keys.cluster) && !told.contains("orders"), "{told}");
    for path in ["/", "/backups", "/operations"] {
        let page = browser.page(path).await.text().await.expect("html");
        assert!(!page.contains(&keys.cluster), "{path}");
    }

    assert_eq!(keys.set_role_here("operator", Value::Null).await, StatusCode::NO_CONTENT);
    for path in &missing {
        let (status, _) = outcome(keys.request(Role::Operator, Method::GET, path)).await;
        assert_ne!(status, StatusCode::FORBIDDEN, "{path}");
    }
    let (_, clusters) = outcome(keys.request(Role::Operator, Method::GET, "/clusters")).await;
    assert_eq!(clusters[0]["id"], json!(keys.cluster));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_in_one_cluster_reaches_no_further() {
    let keys = Keys::of(1).await;
    keys.made("/a", "1").await;
    let host =
        keys.json(Method::POST, "/hosts", json!({"hosts": [{"target": "root@127.0.0.1:9", "name": "near"}]})).await;
    let host = host[0]["id"].as_str().expect("an id").to_owned();
    let wide = || CreateToken { destructive: true, ..CreateToken::new("wide", Role::Admin) };
    assert!(keys.app.console.auth.create_token_for(Some("viewer"), wide()).await.is_err());
    assert_eq!(keys.set_role_here("viewer", json!("admin")).await, StatusCode::NO_CONTENT);
    let wide = keys.app.console.auth.create_token_for(Some("viewer"), wide()).await.expect("a token").1;
    let wide = wide.expose_secret();
    let here = |path: &str| format!("/clusters/{}{path}", keys.cluster);
    let put = json!({"key": "/b", "seen": "0", "value": "2"});
    assert_eq!(keys.status(wide, Method::PUT, &here("/keys/value"), put.clone()).await, StatusCode::OK);
    assert_eq!(keys.status(wide, Method::POST, &here("/snapshots"), json!({})).await, StatusCode::ACCEPTED);
    let snapshot = keys.json(Method::GET, "/snapshots", Value::Null).await[0]["id"].as_str().expect("an id").to_owned();
    let check = keys.status(wide, Method::POST, &format!("/snapshots/{snapshot}/check"), Value::Null).await;
    assert_eq!(check, StatusCode::CONFLICT, "it did not fail");
    assert_eq!(keys.status(wide, Method::PUT, &here("/labels"), json!(["env=prod"])).await, StatusCode::OK);
    assert_eq!(keys.status(wide, Method::GET, "/console/backups", Value::Null).await, StatusCode::OK);
    let settings = json!({"masked": [], "hash_in_audit": false, "undo_hours": 72});
    assert_eq!(keys.status(wide, Method::PUT, &here("/keys/settings"), settings).await, StatusCode::NO_CONTENT);
    let capped = keys.asked(Role::Viewer, Method::PUT, "/keys/value", &[]).json(&put);
    assert_eq!(outcome(capped).await.0, StatusCode::FORBIDDEN, "a token of a lesser role stays that");
    for (method, path, body) in [
        (Method::POST, "/hosts", json!({"hosts": []})),
        (Method::GET, "/users", Value::Null),
        (Method::GET, "/audit", Value::Null),
        (Method::POST, "/console/backups", json!({})),
        (Method::PUT, "/login-policy", json!({"second_factor": "nobody"})),
        (Method::POST, "/vaults", json!({"name": "x", "place": {"kind": "local", "directory": "x"}})),
        (Method::POST, "/plans", json!({"kind": "install_cluster", "params": {"name": "x", "members": []}})),
    ] {
        assert_eq!(keys.status(wide, method, path, body).await, StatusCode::FORBIDDEN, "{path}");
    }
    let add = json!({"kind": "add_member", "params": {"cluster": keys.cluster, "members": [{"host": host}]}});
    assert_eq!(keys.status(wide, Method::POST, "/plans", add).await, StatusCode::FORBIDDEN, "hosts are the console's");
    let restart = json!({"kind": "rolling_restart", "params": {"cluster": keys.cluster}});
    let allowed = keys.status(wide, Method::POST, "/plans", restart).await;
    assert!(allowed != StatusCode::FORBIDDEN && allowed != StatusCode::NOT_FOUND, "{allowed}");

    assert_eq!(keys.set_role_here("admin", json!("viewer")).await, StatusCode::CONFLICT, "the last admin");
    keys.app.add_user("second", Role::Admin).await;
    assert_eq!(keys.set_role_here("admin", json!("viewer")).await, StatusCode::NO_CONTENT);
    assert_eq!(
        keys.set_role_here("second", json!("viewer")).await,
        StatusCode::CONFLICT,
        "nobody would be one everywhere"
    );
    let (status, problem) = keys.put("/c", 0, "3").await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert!(problem["title"].as_str().expect("title").contains("viewer in c-"), "{problem}");
    let (status, _) = outcome(keys.asked(Role::Admin, Method::DELETE, "", &[])).await;
    assert_eq!(status, StatusCode::FORBIDDEN);
    assert_eq!(
        keys.set_role_here("admin", Value::Null).await,
        StatusCode::NO_CONTENT,
        "users are managed in the console"
    );
    assert_eq!(keys.put("/c", 0, "3").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_of_a_narrowed_user_offers_less_and_wrong_roles_are_told_at_their_place() {
    let keys = Keys::of(1).await;
    assert_eq!(keys.set_role_here("operator", json!("viewer")).await, StatusCode::NO_CONTENT);
    let browser = keys.app.logged_in("operator").await;
    let page = browser.page(&format!("/clusters/{}", keys.cluster)).await.text().await.expect("html");
    assert!(page.contains("orders") && !page.contains(">Logs<"), "no tab for what is refused");
    let admin = keys.app.logged_in("admin").await;
    let page = admin.page(&format!("/clusters/{}", keys.cluster)).await.text().await.expect("html");
    assert!(page.contains(">Logs<"));
    let user = keys.app.user_id("operator").await;
    let twice = json!([{"cluster": keys.cluster, "role": "none"}, {"cluster": keys.cluster, "role": "admin"},
        {"cluster": "c-none", "role": "viewer"}]);
    let path = format!("/users/{user}/cluster-roles");
    let (status, problem) = outcome(keys.request(Role::Admin, Method::PUT, &path).json(&twice)).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
    let fields: Vec<&str> =
        problem["fields"].as_array().expect("fields").iter().map(|f| f["field"].as_str().expect("text")).collect();
    assert_eq!(fields, ["roles.1.cluster", "roles.2.cluster"]);
    let permit = keys.app.console.auth.permit::<act::ManageUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
    keys.app.console.auth.set_role(&permit, &user, Role::Admin).await.expect("a role");
    let login = keys.app.browser();
    assert_eq!(login.log_in("operator", PASSWORD).await.status(), StatusCode::OK);
    let session: Value = login.rpc("session", json!({})).await.json().await.expect("json");
    assert_eq!(session["clusters"], json!([{"cluster": keys.cluster, "role": "viewer"}]), "it outlives another role");
}
