//! Invalid input and failures when connecting to a host. Each has its own actionable message.

use super::LabEnv;
use crate::support::{assert_contains_all, read_files, start_process};
use quorate_testkit::app::{App, text};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::lab::logins;
use reqwest::StatusCode;
use serde_json::{Value, json};

/// Adds and trusts a host, and asserts that its check fails with `expected`.
async fn assert_check_fails(app: &App, target: &str, elevation: &str, password: Option<&str>, expected: &str) {
    let id = app.add_host(json!({"target": target, "elevation": elevation})).await;
    app.trust_host(&id).await;
    if let Some(password) = password {
        app.try_put(&format!("/hosts/{id}/sudo-password"), json!({ "password": password })).await;
    }
    let problem = app.try_post(&format!("/hosts/{id}/facts"), json!({})).await.assert_status(StatusCode::BAD_GATEWAY);
    app.try_delete(&format!("/hosts/{id}")).await;
    assert_title_contains(&problem, expected);
}

fn assert_title_contains(problem: &Value, expected: &str) {
    assert!(text(&problem["title"]).to_lowercase().contains(expected), "{expected}: {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_sudo_and_a_wrong_sudo_password_have_distinct_errors() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(1).await;
    let host = &lab.hosts()[0];
    assert_check_fails(&app, &host.target(logins::NO_SUDO), "sudo", None, "sudo").await;
    let with_password = host.target(logins::SUDO_WITH_PASSWORD);
    assert_check_fails(&app, &with_password, "sudo", None, "password").await;
    assert_check_fails(&app, &with_password, "sudo_password", Some("wrong-one"), "password").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_ssh_key_is_reported() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::unauthorized(1, &[]).await;
    assert_check_fails(&app, &lab.hosts()[0].target(logins::ROOT), "root", None, "key").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_address_and_closed_port_have_distinct_errors() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(1).await;
    let host = &lab.hosts()[0];
    let hosts = json!([{"target": format!("root@{}:2222", host.address)}, {"target": "root@10.77.0.99"}]);
    let added = app.post("/hosts", json!({ "hosts": hosts })).await;
    for (row, expected) in [(&added[0], "refused"), (&added[1], "route")] {
        let id = text(&row["id"]);
        let problem =
            app.try_post(&format!("/hosts/{id}/keys"), json!({})).await.assert_status(StatusCode::BAD_GATEWAY);
        let title = text(&problem["title"]).to_lowercase();
        assert!(title.contains(expected) || title.contains("timed out"), "{title}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_host_key_blocks_the_host_until_it_is_trusted_again() {
    let env = LabEnv::new(1).await;
    let (host, id) = (&env.lab.hosts()[0], &env.host_ids[0]);
    env.lab.wipe(host).await;
    let problem =
        env.app.try_post(&format!("/hosts/{id}/facts"), json!({})).await.assert_status(StatusCode::BAD_GATEWAY);
    assert_title_contains(&problem, "key");
    assert_eq!(env.app.get(&format!("/hosts/{id}")).await["trust"]["state"], "changed");
    let plan = env.app.plan("install_cluster", env.install_params("demo")).await;
    let contact = plan["checks"].find_by("name", "contact");
    assert_eq!(contact["verdict"], "fail");
    // After a user trusts the new key, the host works again.
    let key = text(&env.app.get("/ssh-key").await["public_key"]);
    env.lab.authorize_on(host, &key).await;
    env.app.trust_host(id).await;
    let row = env.app.post(&format!("/hosts/{id}/facts"), json!({})).await;
    assert_eq!(row["trust"]["state"], "trusted");
}

#[tokio::test(flavor = "multi_thread")]
async fn sudo_password_works_and_is_never_exposed() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(1).await;
    let target = lab.hosts()[0].target(logins::SUDO_WITH_PASSWORD);
    let id = app.add_host(json!({"target": target, "elevation": "sudo_password"})).await;
    app.trust_host(&id).await;
    app.set_sudo_password(&id, logins::SUDO_PASSWORD).await;
    let row = app.post(&format!("/hosts/{id}/facts"), json!({})).await;
    assert_eq!(row["facts"]["root"], true);
    for content in [row.to_string(), app.get("/audit").await.to_string(), read_lossy(&app.log_path())] {
        assert!(!content.contains(logins::SUDO_PASSWORD));
    }
    assert_not_stored(&app, logins::SUDO_PASSWORD);
}

#[tokio::test(flavor = "multi_thread")]
async fn login_password_installs_the_ssh_key_and_is_not_stored() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::unauthorized(1, &[]).await;
    let added = app.post("/hosts", json!({"hosts": [{"target": lab.hosts()[0].target(logins::SUDO)}]})).await;
    let path = format!("/hosts/{}/authorized-key", text(&added[0]["id"]));
    let offered = app.offered_fingerprints(&text(&added[0]["id"])).await;
    let install_key = async |password: &str| app.try_post(&path, json!({ "password": password })).await;
    let (status, problem) = install_key("lab-ops").await;
    assert_eq!(status, StatusCode::CONFLICT, "the host key is not trusted yet: {problem}");
    app.post(&format!("/hosts/{}/trust", text(&added[0]["id"])), json!({ "fingerprints": offered })).await;
    for wrong_password in ["not-the-word", "", "two\nlines"] {
        install_key(wrong_password).await.assert_invalid("password");
    }
    for expected in ["added", "present"] {
        let (status, response) = install_key("lab-ops").await;
        assert_eq!((status, &response["placed"]), (StatusCode::OK, &json!(expected)), "{response}");
    }
    let row = app.post(&format!("/hosts/{}/facts", text(&added[0]["id"])), json!({})).await;
    assert_eq!(row["facts"]["root"], true);
    let audit_log = app.get("/audit").await.to_string();
    assert_contains_all(&audit_log, &["host.place_key", "cannot log in with this password"]);
    for content in [audit_log, read_lossy(&app.log_path())] {
        assert!(!content.contains("lab-ops") && !content.contains("not-the-word"));
    }
    assert_not_stored(&app, "not-the-word");
}

fn assert_not_stored(app: &App, secret: &str) {
    let files = read_files(app.data_dir());
    assert_eq!(files.iter().find(|(_, content)| content.contains(secret)).map(|(path, _)| path), None);
}

fn read_lossy(path: &std::path::Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).expect("readable")).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_host_entries_are_reported_and_nothing_is_added() {
    let (_dir, app) = start_process(&[]).await;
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
        app.try_post("/hosts", json!({ "hosts": hosts })).await.assert_invalid(field);
    }
    assert_eq!(app.get("/hosts").await, json!([]));
}
