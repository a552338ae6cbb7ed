//! Restores after etcd's users, passwords or authentication setting have changed.

use super::cluster::LabCluster;
use super::patroni::{PATRONI_ETCD_LOGIN, Patroni};
use crate::ctl::Ctl;
use crate::support::assert_contains_all;
use quorate_testkit::app::text;
use quorate_testkit::http::http_client;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;

async fn set_password(cluster: &LabCluster, user: &str, password: &str) {
    cluster.put_auth_resource(&format!("etcd-users/{user}"), json!({"password": password, "roles": ["root"]})).await;
}

async fn call_gateway(cluster: &LabCluster, host: usize, path: &str, token: Option<&str>, body: Value) -> Value {
    let url = format!("http://{}:2379/v3/{path}", cluster.host(host).address);
    let mut request = http_client().post(url).timeout(Duration::from_secs(10)).body(body.to_string());
    if let Some(token) = token {
        request = request.header("Authorization", token);
    }
    request.send().await.expect("etcd responds").json().await.expect("JSON")
}

/// A token of the user `app`, whose Raft index a restored cluster does not reach by itself during a test.
async fn late_token(cluster: &LabCluster, password: &str) -> String {
    let login = json!({"name": "app", "password": password});
    let log_in = async || text(&call_gateway(cluster, 0, "auth/authenticate", None, login.clone()).await["token"]);
    let first = log_in().await;
    for _ in 0..200 {
        call_gateway(cluster, 0, "kv/deleterange", Some(&first), json!({"key": "YQ=="})).await;
    }
    log_in().await
}

async fn assert_token_is_rejected(cluster: &LabCluster, host: usize, token: &str) {
    let response = call_gateway(cluster, host, "kv/range", Some(token), json!({"key": "YQ=="})).await;
    assert_contains_all(&response.to_string(), &["invalid auth token"]);
}

async fn restore(cluster: &LabCluster, snapshot: &str, mut params: Value, warnings: &[&str]) {
    (params["cluster"], params["snapshot"]) = (json!(cluster.id), json!(snapshot));
    assert_contains_all(&cluster.plan("restore_in_place", params.clone()).await["warnings"].to_string(), warnings);

    let (app, keys) = (&cluster.env.app, format!("/clusters/{}/keys?prefix=/", cluster.id));
    app.get(&keys).await;
    let operation = app.run_until("waiting", "restore_in_place", params).await;
    let is_listed = async || app.request(Method::GET, &keys, None).await.1.to_string().contains("/kept");
    until(super::TIMEOUT, "the restored keys are listed", is_listed).await;

    app.finish_with_action(&operation, "proceed").await;
    cluster.wait_healthy(1).await;
}

async fn latest_is(cluster: &LabCluster, snapshot: &str) -> bool {
    let ctl = Ctl { url: cluster.env.app.url(""), token: cluster.env.app.token().into() };
    ctl.run(0, &format!("restore {} latest --dry-run -o json", cluster.id)).await.0.contains(snapshot)
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_with_the_snapshots_users_and_revert_bring_back_every_password_except_the_consoles() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    set_password(&cluster, "app", "first").await;
    cluster.assert_console_can_write("/kept").await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    for user in ["app", "later", "quorate"] {
        set_password(&cluster, user, "second").await;
    }
    cluster.take_snapshot().await;

    restore(
        &cluster,
        &snapshot,
        json!({"snapshot_users": true}),
        &["resets the etcd user quorate", "removed: later.", "goes back: app."],
    )
    .await;
    for (login, works) in [("app:first", true), ("quorate:second", true), ("later:second", false), ("", false)] {
        assert_eq!(cluster.can_write(login, "/a").await, works, "{login}");
    }
    assert!(latest_is(&cluster, &snapshot).await, "the later snapshots have discarded data");

    set_password(&cluster, "quorate", "third").await;
    let after_restore = text(&cluster.take_snapshot().await["id"]);
    let checks = cluster.plan("return_from_restore", cluster.params()).await["checks"].clone();
    let users = checks.find_by("name", "earlier_users");
    assert!(users["verdict"] == "fail" && text(&users["answer"]).contains("come back: later"), "{users}");
    let logins = checks.find_by("name", "hanging_logins");
    assert!(logins["verdict"] == "fail" && text(&logins["answer"]).contains("the user app"), "{logins}");
    let accept = ["earlier_users", "hanging_logins"];
    cluster.run("return_from_restore", json!({"cluster": cluster.id, "accept": accept})).await;
    assert!(cluster.can_write("app:second", "/a").await && cluster.can_write("quorate:third", "/a").await);
    assert!(!latest_is(&cluster, &snapshot).await && !latest_is(&cluster, &after_restore).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_user_that_was_created_after_a_loss_does_not_replace_the_earlier_users() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    set_password(&cluster, "app", "first").await;
    cluster.assert_console_can_write("/kept").await;
    let snapshot = cluster.take_verified_snapshot_id().await;

    let etcdctl = format!("etcdctl --endpoints=http://{}:2379", cluster.host(0).address);
    let wipe = "systemctl stop etcd; rm -r /var/lib/etcd/member
        sed -i '/^initial-cluster-state/s/existing/new/' /etc/etcd/etcd.conf; systemctl start etcd";
    cluster.exec(0, &format!("{wipe}; {etcdctl} user add stranger:own")).await;
    cluster.wait_for_finding(|finding| finding["code"] == "data_lost").await;

    restore(&cluster, &snapshot, json!({}), &["removed: stranger.", "come back: app"]).await;
    for (login, works) in [("app:first", true), ("stranger:own", false), ("", false)] {
        assert_eq!(cluster.can_write(login, "/a").await, works, "{login}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_revert_notices_a_password_that_was_changed_outside_the_console() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    set_password(&cluster, "app", "first").await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    let checks = async || cluster.plan("return_from_restore", cluster.params()).await["checks"].to_string();
    assert!(!checks().await.contains("earlier_users"));

    let etcdctl = format!("etcdctl --endpoints=http://{}:2379 --user=app:first", cluster.host(0).address);
    cluster.exec(0, &format!("echo second | {etcdctl} user passwd app --interactive=false")).await;
    assert_contains_all(&checks().await, &["earlier_users", "goes back: app."]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_keeps_the_current_users_and_authentication_unless_asked() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.assert_console_can_write("/kept").await;
    let open = cluster.take_verified_snapshot_id().await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    for user in ["app", "deleted"] {
        set_password(&cluster, user, "first").await;
    }
    let secured = text(&cluster.take_snapshot().await["id"]);
    set_password(&cluster, "app", "second").await;
    cluster.exec(0, "etcdctl --user app:second user delete deleted").await;

    // Without quorum, the users come from the member's database.
    for (snapshot, is_stopped) in [(&open, false), (&secured, false), (&open, true)] {
        let token = late_token(&cluster, "second").await;
        if is_stopped {
            cluster.exec(0, "systemctl stop etcd").await;
        }
        let params = json!({"cluster": cluster.id, "snapshot": snapshot});
        let warnings = cluster.plan("restore_in_place", params.clone()).await["warnings"].to_string().to_lowercase();
        assert!(!warnings.contains("user") && !warnings.contains("authentication"), "{warnings}");
        cluster.run_and_proceed("restore_in_place", params).await;
        cluster.wait_healthy(1).await;
        assert_token_is_rejected(&cluster, 0, &token).await;
        for (login, works) in [("app:second", true), ("app:first", false), ("deleted:first", false), ("", false)] {
            assert_eq!(cluster.can_write(login, "/a").await, works, "{login}");
        }
        cluster.assert_console_can_write("/b").await;
    }

    let token = late_token(&cluster, "second").await;
    cluster.exec(0, "systemctl stop etcd && rm -r /var/lib/etcd/member").await;
    let params = json!({"cluster": cluster.id, "way": {"from": "snapshot", "snapshot": open}});
    assert_contains_all(&cluster.plan("rescue_cluster", params.clone()).await["warnings"].to_string(), &["stays on"]);
    cluster.run_and_proceed("rescue_cluster", params).await;
    cluster.wait_healthy(1).await;
    assert_token_is_rejected(&cluster, 0, &token).await;
    assert!(!cluster.can_write("", "/a").await, "authentication was on before the data was lost");
    cluster.assert_console_can_write("/b").await;

    restore(&cluster, &secured, json!({"disable_authentication": true}), &["Authentication will be off"]).await;
    assert!(cluster.can_write("", "/a").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_revert_that_disables_authentication_needs_an_acceptance() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.assert_console_can_write("/kept").await;
    restore(&cluster, &cluster.take_verified_snapshot_id().await, json!({}), &[]).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;

    let checks = cluster.plan("return_from_restore", cluster.params()).await["checks"].clone();
    assert_eq!(checks.find_by("name", "disable_authentication")["verdict"], "fail");
    cluster.run("return_from_restore", json!({"cluster": cluster.id, "disable_authentication": true})).await;
    assert!(cluster.can_write("", "/a").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_cluster_gets_the_current_users_of_the_snapshots_cluster() {
    let cluster = LabCluster::with_hosts(2, 1).await;
    cluster.assert_console_can_write("/kept").await;
    let open = cluster.take_verified_snapshot_id().await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    set_password(&cluster, "app", "first").await;
    let token = late_token(&cluster, "first").await;

    let mut install = cluster.env.install_params("copy");
    install["members"] = json!([{"host": cluster.env.host_ids[1]}]);
    cluster.run("restore_new", json!({"snapshot": open, "purpose": "replacement", "install": install})).await;
    let read = async |login: &str| {
        let endpoint = format!("--endpoints=http://{}:2379", cluster.host(1).address);
        cluster.exec(1, &format!("etcdctl {endpoint} {login} get /kept --keys-only 2>&1; true")).await
    };
    assert!(read("").await.contains("user name is empty"));
    assert_eq!(read("--user app:first").await.trim(), "/kept");
    assert_token_is_rejected(&cluster, 1, &token).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_postgresql_takes_writes_again_after_a_recovery_without_a_restart_of_patroni() {
    let cluster = LabCluster::with_hosts(2, 2).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    for (user, password) in [("app", "first"), PATRONI_ETCD_LOGIN] {
        set_password(&cluster, user, password).await;
    }
    let (lab, token) = (&cluster.env.lab, late_token(&cluster, "first").await);
    let endpoints = Vec::from_iter(lab.hosts().iter().map(|host| format!("http://{}:2379", host.address)));
    let patroni = Patroni::start(Patroni::pypi_bin_dir(lab), &endpoints, Some(PATRONI_ETCD_LOGIN)).await;

    lab.kill(cluster.host(1)).await;
    until(super::TIMEOUT, "Patroni demotes the primary", async || !patroni.accepts_writes()).await;
    cluster.recover_quorum_with_first_hosts(1).await;

    until(Duration::from_secs(60), "PostgreSQL takes writes", async || patroni.accepts_writes()).await;
    assert_token_is_rejected(&cluster, 0, &token).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_copy_shares_no_password_with_its_source() {
    let source = LabCluster::with_hosts(2, 1).await;
    source.run("set_authentication", source.auth_params(true)).await;
    for user in ["app", "quorate"] {
        set_password(&source, user, "first").await;
    }
    source.assert_console_can_write("/kept").await;
    let snapshot = source.take_verified_snapshot_id().await;

    let mut install = source.env.install_params("copy");
    install["members"] = json!([{"host": source.env.host_ids[1]}]);
    let restored =
        source.run("restore_new", json!({"snapshot": snapshot, "purpose": "copy", "install": install})).await;
    let copy = LabCluster { id: text(&restored["summary"]["cluster"]), env: source.env };
    let read = async |host: usize, login: &str| {
        let endpoint = format!("--endpoints=http://{}:2379", copy.host(host).address);
        copy.exec(host, &format!("etcdctl {endpoint} --user {login} get /kept --keys-only 2>&1; true")).await
    };
    for login in ["app:first", "quorate:first"] {
        assert_eq!(read(0, login).await.trim(), "/kept");
        assert_contains_all(&read(1, login).await, &["authentication failed"]);
    }

    copy.wait_healthy(1).await;
    set_password(&copy, "app", "second").await;
    assert_eq!(read(1, "app:second").await.trim(), "/kept");
    assert_contains_all(&read(0, "app:second").await, &["authentication failed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_in_place_shares_no_password_with_another_cluster_unless_asked() {
    let source = LabCluster::with_hosts(2, 1).await;
    source.run("set_authentication", source.auth_params(true)).await;
    for user in ["app", "quorate"] {
        set_password(&source, user, "first").await;
    }
    source.assert_console_can_write("/kept").await;
    let snapshot = source.take_verified_snapshot_id().await;

    let mut install = source.env.install_params("staging");
    install["members"] = json!([{"host": source.env.host_ids[1]}]);
    let installed = source.run("install_cluster", install).await;
    let target = LabCluster { id: text(&installed["summary"]["cluster"]), env: source.env };
    target.wait_healthy(1).await;
    let read = async |login: &str| {
        let endpoint = format!("--endpoints=http://{}:2379", target.host(1).address);
        target.exec(1, &format!("etcdctl {endpoint} --user {login} get /kept --keys-only 2>&1; true")).await
    };

    restore(&target, &snapshot, json!({}), &["not their passwords"]).await;
    for login in ["app:first", "quorate:first"] {
        assert_contains_all(&read(login).await, &["authentication failed"]);
    }

    restore(&target, &snapshot, json!({"snapshot_users": true}), &[]).await;
    assert_eq!(read("app:first").await.trim(), "/kept");
    assert_contains_all(&read("quorate:first").await, &["authentication failed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_snapshot_of_an_uninstalled_cluster_needs_no_password() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    set_password(&cluster, "app", "first").await;
    cluster.assert_console_can_write("/kept").await;
    cluster.put_auth_resource("keys/settings", json!({"masked": ["/kept"]})).await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.run("uninstall_cluster", cluster.params()).await;

    // The console's own probe runs such a process after each operation.
    cluster.exec(0, "cp /bin/bash /opt/etcd && systemd-run /opt/etcd -c 'sleep 600; :' --version").await;

    let mut install = cluster.env.install_params("copy");
    install["scheme"] = json!("https");
    let restored = cluster.run("restore_new", json!({"snapshot": snapshot, "install": install})).await;
    let copy = LabCluster { id: text(&restored["summary"]["cluster"]), env: cluster.env };
    copy.wait_healthy(1).await;
    assert_eq!(copy.get("/etcd-auth").await["enabled"], true);
    assert_eq!(copy.get("/keys/settings").await["masked"], json!(["/kept"]));
    copy.run("uninstall_cluster", copy.params()).await;

    let install = copy.env.install_params("plain");
    let plain = LabCluster::install(copy.env, 1, install).await;
    restore(&plain, &snapshot, json!({}), &["Authentication will be on", "resets the etcd user quorate"]).await;
    assert_eq!(plain.get("/keys/settings").await["masked"], json!(["/registry/secrets/", "/kept"]));
    plain.assert_console_can_write("/new").await;
    assert!(plain.can_write("app:first", "/a").await && !plain.can_write("", "/a").await);
    plain.env.app.wait_for(&format!("/snapshots?cluster={}", plain.id), |all| all[0]["actor"] == "console").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_console_that_is_root_by_its_certificate_keeps_that_user_after_a_rollback() {
    let cluster = LabCluster::adopted("env-tls+fast", 1, 1).await;
    let enable = r#"cd /root/client; name=$(openssl x509 -in client.pem -noout -subject | sed 's/.*CN *= *//')
        for user in root "$name"; do ./etcdctl user add "$user" --no-password; ./etcdctl user grant-role "$user" root; done
        ./etcdctl auth enable"#;
    cluster.exec(0, enable).await;
    let user = cluster.get("/etcd-auth").await["console_user"].clone();
    let snapshot = cluster.take_verified_snapshot_id().await;

    cluster.exec(0, "systemctl stop etcd").await;
    let app = &cluster.env.app;
    let restore =
        app.run_until("waiting", "restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    app.roll_back(&restore).await;
    cluster.exec(0, "systemctl start etcd").await;
    cluster.wait_healthy(1).await;

    assert!(user.is_string() && user != "quorate", "{user}");
    assert_eq!(cluster.get("/etcd-auth").await["console_user"], user);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_keeps_the_current_users_without_the_identity_of_the_default_storage() {
    let (offsite, cluster) = (tempfile::tempdir().unwrap(), LabCluster::with_hosts(1, 1).await);
    let app = &cluster.env.app;
    cluster.assert_console_can_write("/kept").await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    set_password(&cluster, "app", "first").await;

    let place = json!({"kind": "local", "directory": offsite.path().join("storage")});
    let storage = json!({"name": "offsite", "place": place, "recipient": crate::console_loss::RECIPIENT});
    app.try_put("/console/default-vault", json!({"vault": app.post("/vaults", storage).await["id"]}))
        .await
        .assert_success();
    app.wait_for(&format!("/snapshots/{snapshot}"), |snapshot| snapshot["encrypted"] == true).await;

    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    cluster.wait_healthy(1).await;
    assert!(cluster.can_write("app:first", "/a").await && !cluster.can_write("", "/a").await);
    assert!(app.get("/snapshots").await.items().all(|snapshot| snapshot["encrypted"] == true));
}
