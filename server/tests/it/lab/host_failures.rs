//! Invalid input and failures when connecting to a host. Each has its own actionable message.

use super::LabEnv;
use quorate_testkit::app::{App, text};
use quorate_testkit::lab::{Lab, logins};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// Starts a console and leases one host that authorizes the console's SSH key.
async fn one_host() -> (App, Lab, tempfile::TempDir) {
    let lab = Lab::lease(1).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    let key = text(&app.get("/ssh-key").await["public_key"]);
    lab.authorize(&key).await;
    (app, lab, dir)
}

/// Adds and trusts a host, and returns the problem that its check fails with.
async fn check_problem(app: &App, target: &str, elevation: &str, password: Option<&str>) -> Value {
    let added = app.post("/hosts", json!({"hosts": [{"target": target, "elevation": elevation}]})).await;
    let id = text(&added[0]["id"]);
    let offered = app.offered_fingerprints(&id).await;
    app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
    if let Some(password) = password {
        app.request(Method::PUT, &format!("/hosts/{id}/sudo-password"), Some(json!({ "password": password }))).await;
    }
    let (status, problem) = app.request(Method::POST, &format!("/hosts/{id}/facts"), Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
    app.request(Method::DELETE, &format!("/hosts/{id}"), None).await;
    problem
}

fn assert_title_contains(problem: &Value, fragments: &[&str]) {
    let title = text(&problem["title"]).to_lowercase();
    for fragment in fragments {
        assert!(title.contains(fragment), "“{fragment}” is not in “{title}”");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_sudo_and_a_wrong_sudo_password_have_distinct_errors() {
    let (app, lab, _dir) = one_host().await;
    let host = &lab.hosts()[0];
    assert_title_contains(&check_problem(&app, &host.target(logins::PLAIN), "sudo", None).await, &["sudo"]);
    let with_password = host.target(logins::SUDO_WITH_PASSWORD);
    assert_title_contains(&check_problem(&app, &with_password, "sudo", None).await, &["password"]);
    assert_title_contains(
        &check_problem(&app, &with_password, "sudo_password", Some("wrong-one")).await,
        &["password"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_ssh_key_is_reported() {
    let lab = Lab::lease(1).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    assert_title_contains(&check_problem(&app, &lab.hosts()[0].target(logins::ROOT), "root", None).await, &["key"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_address_and_closed_port_have_distinct_errors() {
    let (app, lab, _dir) = one_host().await;
    let host = &lab.hosts()[0];
    let added = app
        .post(
            "/hosts",
            json!({"hosts": [{"target": format!("root@{}:2222", host.address)}, {"target": "root@10.77.0.99"}]}),
        )
        .await;
    for (row, expected) in [(&added[0], "refused"), (&added[1], "route")] {
        let id = text(&row["id"]);
        let (status, problem) = app.request(Method::POST, &format!("/hosts/{id}/keys"), Some(json!({}))).await;
        assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
        let title = text(&problem["title"]).to_lowercase();
        assert!(title.contains(expected) || title.contains("timed out"), "{title}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_host_key_blocks_the_host_until_it_is_trusted_again() {
    let env = LabEnv::new(1).await;
    let (host, id) = (&env.lab.hosts()[0], &env.host_ids[0]);
    env.lab.wipe(host).await;
    let (status, problem) = env.app.request(Method::POST, &format!("/hosts/{id}/facts"), Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
    assert_title_contains(&problem, &["key"]);
    assert_eq!(env.app.get(&format!("/hosts/{id}")).await["trust"]["state"], "changed");
    let plan = env.app.post("/plans", json!({"kind": "install_cluster", "params": env.install_params("demo")})).await;
    let contact = plan["checks"].as_array().expect("checks").iter().find(|c| c["name"] == "contact").expect("failed");
    assert_eq!(contact["verdict"], "fail");
    // After a user trusts the new key, the host works again.
    let key = text(&env.app.get("/ssh-key").await["public_key"]);
    env.lab.authorize_on(host, &key).await;
    let offered = env.app.offered_fingerprints(id).await;
    env.app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
    let row = env.app.post(&format!("/hosts/{id}/facts"), json!({})).await;
    assert_eq!(row["trust"]["state"], "trusted");
}

#[tokio::test(flavor = "multi_thread")]
async fn sudo_password_works_and_is_never_exposed() {
    let (app, lab, dir) = one_host().await;
    let target = lab.hosts()[0].target(logins::SUDO_WITH_PASSWORD);
    let added = app.post("/hosts", json!({"hosts": [{"target": target, "elevation": "sudo_password"}]})).await;
    let id = text(&added[0]["id"]);
    let offered = app.offered_fingerprints(&id).await;
    app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
    let body = json!({"password": logins::SUDO_PASSWORD});
    let (status, response) = app.request(Method::PUT, &format!("/hosts/{id}/sudo-password"), Some(body)).await;
    assert!(status.is_success(), "{status} {response}");
    let row = app.post(&format!("/hosts/{id}/facts"), json!({})).await;
    assert_eq!(row["facts"]["root"], true);
    for content in [row.to_string(), app.get("/audit").await.to_string(), read_lossy(&app.log_path())] {
        assert!(!content.contains(logins::SUDO_PASSWORD));
    }
    for entry in std::fs::read_dir(dir.path().join("data")).expect("data dir").flatten() {
        if entry.path().is_file() {
            assert!(!read_lossy(&entry.path()).contains(logins::SUDO_PASSWORD), "{:?}", entry.path());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn login_password_installs_the_ssh_key_and_is_not_stored() {
    let lab = Lab::lease(1).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    let added = app.post("/hosts", json!({"hosts": [{"target": lab.hosts()[0].target(logins::SUDO)}]})).await;
    let path = format!("/hosts/{}/authorized-key", text(&added[0]["id"]));
    let offered = app.offered_fingerprints(&text(&added[0]["id"])).await;
    let install_key =
        async |password: &str| app.request(Method::POST, &path, Some(json!({ "password": password }))).await;
    let (status, problem) = install_key("lab-ops").await;
    assert_eq!(status, StatusCode::CONFLICT, "its key is not trusted yet: {problem}");
    app.post(&format!("/hosts/{}/trust", text(&added[0]["id"])), json!({ "fingerprints": offered })).await;
    for wrong_password in ["not-the-word", "", "two\nlines"] {
        let (status, problem) = install_key(wrong_password).await;
        assert_eq!((status, &problem["fields"][0]["field"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!("password")));
    }
    for expected in ["added", "present"] {
        let (status, response) = install_key("lab-ops").await;
        assert_eq!((status, &response["placed"]), (StatusCode::OK, &json!(expected)), "{response}");
    }
    let row = app.post(&format!("/hosts/{}/facts", text(&added[0]["id"])), json!({})).await;
    assert_eq!(row["facts"]["root"], true);
    let audit_log = app.get("/audit").await.to_string();
    assert!(
        audit_log.contains("host.place_key") && audit_log.contains("cannot log in with this password"),
        "{audit_log}"
    );
    for install_key in [audit_log, read_lossy(&app.log_path())] {
        assert!(!install_key.contains("lab-ops") && !install_key.contains("not-the-word"));
    }
    for entry in std::fs::read_dir(dir.path().join("data")).expect("data dir").flatten() {
        if entry.path().is_file() {
            assert!(!read_lossy(&entry.path()).contains("not-the-word"), "{:?}", entry.path());
        }
    }
}

fn read_lossy(path: &std::path::Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).expect("readable")).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_host_entries_are_reported_and_nothing_is_added() {
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    let long = "x".repeat(300);
    for (hosts, field) in [
        (json!([{"target": "root@10.77.0.11"}, {"target": "ops@10.77.0.11"}]), "hosts.1.target"),
        (json!([{"target": "root@a b"}]), "hosts.0.target"),
        (json!([{"target": "-oProxyCommand=touch /tmp/x"}]), "hosts.0.target"),
        (json!([{"target": "root@10.77.0.11", "name": "a\"b"}]), "hosts.0.name"),
        (json!([{"target": "root@10.77.0.11", "name": "$(reboot)"}]), "hosts.0.name"),
        (json!([{"target": "root@10.77.0.11", "name": "a\nb"}]), "hosts.0.name"),
        (json!([{"target": "root@10.77.0.11", "name": long}]), "hosts.0.name"),
        (json!([{"target": "root@10.77.0.11", "name": "🦀"}]), "hosts.0.name"),
        (json!([]), "hosts"),
    ] {
        let (status, problem) = app.request(Method::POST, "/hosts", Some(json!({ "hosts": hosts }))).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
        assert_eq!(problem["fields"][0]["field"], field, "{problem}");
    }
    assert_eq!(app.get("/hosts").await, json!([]));
}
