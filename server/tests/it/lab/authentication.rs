//! etcd users, roles and `set_authentication`, verified with etcdctl.

use super::TIMEOUT;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt, start_request_body};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;

const OPERATION_KIND: &str = "set_authentication";
const ROOT_PASSWORD: &str = "root-password-1";

impl LabCluster {
    pub(super) fn auth_params(&self, enabled: bool) -> Value {
        json!({"cluster": self.id, "enabled": enabled})
    }

    async fn assert_auth_request_status(&self, method: Method, path: &str, body: Option<Value>, expected: StatusCode) {
        let (status, response) = self.env.app.request(method, &format!("/clusters/{}/{path}", self.id), body).await;
        assert_eq!(status, expected, "{path}: {response}");
    }

    pub(super) async fn put_auth_resource(&self, path: &str, body: Value) {
        self.put(&format!("/{path}"), body).await.assert_status(StatusCode::NO_CONTENT);
    }

    /// Whether etcdctl can write `key` as `login` (`name:password`). An empty `login` connects anonymously.
    pub(super) async fn can_write(&self, login: &str, key: &str) -> bool {
        let host = self.host(0);
        let script = format!("etcdctl --endpoints=http://{}:2379 --user='{login}' put {key} x", host.address);
        self.env.lab.try_exec(host, &script).await.status.success()
    }

    pub(super) async fn assert_console_can_write(&self, key: &str) {
        self.put("/keys/value", json!({"key": key, "seen": "0", "value": "x"})).await.assert_success();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_etcd_authentication_enforces_roles_and_keeps_the_consoles_access() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let etcdctl = format!("etcdctl --endpoints=http://{}:2379", cluster.env.lab.hosts()[0].address);
    let keys =
        [("/service/pg/config", "{}"), ("/service/pg/members/pg1", r#"{"version":"3.0.2"}"#), ("compact_rev_key", "1")];
    cluster.exec(0, &keys.map(|(key, value)| format!("{etcdctl} put {key} '{value}'")).join(" && ")).await;
    let is_connected = "until ss -Htnp state established | grep -q etcdctl; do sleep 0.1; done";
    cluster.exec(0, &format!("systemd-run --quiet --unit=watcher {etcdctl} watch /a; {is_connected}")).await;
    let without_users = cluster.plan(OPERATION_KIND, cluster.auth_params(true)).await;
    assert_eq!(without_users["checks"].find_by("name", "patroni_login")["verdict"], "fail");
    let (host, failure) = (cluster.host(0), without_users["checks"].find_by("name", "client_login"));
    let watcher = format!("etcdctl on {} ({})", host.name, host.address);
    assert!(failure["verdict"] == "fail" && text(&failure["answer"]).ends_with(&format!(": {watcher}")), "{failure}");
    let permissions = json!([{"key": "/service/", "access": "readwrite"}, {"key": "/old/", "access": "write"}]);
    cluster.put_auth_resource("etcd-roles/pg", json!({"permissions": permissions})).await;
    cluster.put_auth_resource("etcd-users/patroni", json!({"password": "patroni-password-1", "roles": ["pg"]})).await;
    cluster.assert_console_can_write("/before").await;

    let plan = cluster.plan(OPERATION_KIND, cluster.auth_params(true)).await;
    let checks = plan["checks"].to_string();
    assert!(plan["notes"].to_string().contains("random password"), "{}", plan["notes"]);
    for expected in ["pg1 (Patroni 3.0.2)", "Users with access to /service/pg/: patroni", "kube-apiserver"] {
        assert!(checks.contains(expected), "{expected} in {checks}");
    }
    assert!(plan["warnings"].to_string().contains(&watcher) && !checks.contains("client_login"), "{plan}");
    cluster.exec(0, "systemctl stop watcher").await;
    assert_eq!(
        ["patroni_login", "kubernetes"].map(|name| plan["checks"].find_by("name", name)["verdict"] == "fail"),
        [false, true]
    );
    cluster.run(OPERATION_KIND, json!({"cluster": cluster.id, "enabled": true, "ignore_client_checks": true})).await;
    cluster.assert_console_can_write("/enabled").await;
    let patroni = "patroni:patroni-password-1";
    assert!(cluster.can_write(patroni, "/service/a").await && cluster.can_write(patroni, "/old/a").await);
    assert!(!cluster.can_write(patroni, "/other").await && !cluster.can_write("", "/service/a").await);

    cluster.put_auth_resource("etcd-roles/pg", json!({"permissions": [{"key": "/service/", "access": "read"}]})).await;
    assert!(!cluster.can_write(patroni, "/service/a").await && !cluster.can_write(patroni, "/old/a").await);
    cluster.put_auth_resource("etcd-users/root", json!({"password": ROOT_PASSWORD})).await;
    assert!(cluster.can_write(&format!("root:{ROOT_PASSWORD}"), "/other").await);

    let before = cluster.get("/etcd-auth").await;
    for (method, path, body, status) in [
        (Method::DELETE, "etcd-users/quorate", None, StatusCode::CONFLICT),
        (Method::PUT, "etcd-users/quorate", Some(json!({"roles": ["pg"]})), StatusCode::CONFLICT),
        (Method::DELETE, "etcd-roles/root", None, StatusCode::CONFLICT),
        (Method::PUT, "etcd-users/new", Some(json!({"roles": ["typo"]})), StatusCode::UNPROCESSABLE_ENTITY),
    ] {
        cluster.assert_auth_request_status(method, path, body, status).await;
    }
    assert_eq!(cluster.get("/etcd-auth").await, before);
    cluster.put_auth_resource("etcd-users/quorate", json!({"password": "console-password-1"})).await;
    assert!(cluster.can_write("quorate:console-password-1", "/other").await);
    cluster.assert_console_can_write("/new-password").await;
    cluster.wait_healthy(1).await;

    cluster.assert_auth_request_status(Method::DELETE, "etcd-users/patroni", None, StatusCode::NO_CONTENT).await;
    cluster.run(OPERATION_KIND, cluster.auth_params(false)).await;
    assert!(cluster.can_write("", "/other").await);
    cluster.assert_console_can_write("/disabled").await;
    let users = json!([{"name": "quorate", "roles": ["root"]}, {"name": "root", "roles": ["root"]}]);
    assert_eq!(cluster.get("/etcd-auth").await["users"], users);
    let audit = cluster.env.app.get("/audit?action=etcd_").await.to_string();
    let log = std::fs::read_to_string(cluster.env.app.log_path()).expect("the log");
    assert!(audit.contains("patroni; password set; roles pg"), "{audit}");
    assert!(!audit.contains("-password-1") && !log.contains("-password-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_enabling_authentication_survives_console_crashes_and_a_host_power_off() {
    let mut cluster = LabCluster::with_members(3).await;
    // The console aborts before and after the effects of each of the three steps.
    for abort_point in [3, 1, 2, 4, 5, 6] {
        cluster.env.app.restart_with_abort(abort_point).await;
        cluster.wait_healthy(3).await;
        let plan = cluster.plan(OPERATION_KIND, cluster.auth_params(true)).await;
        let start = start_request_body(OPERATION_KIND, &plan);
        cluster.env.post_allowing_crash("/operations", &start).await;
        cluster.env.app.wait_for_exit(TIMEOUT).await;
        // Before the step that enables authentication, the leader's host also loses power.
        let victim = cluster.env.lab.hosts()[leader_index_from_metrics(&cluster).await].clone();
        if abort_point == 3 {
            cluster.env.lab.kill(&victim).await;
        }
        cluster.env.app.launch_without_abort().await;
        let operation = cluster.env.newest_operation(OPERATION_KIND).await;
        if abort_point == 3 {
            let paused = cluster.env.app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
            assert!(text(&paused["summary"]["reason"]).contains(&victim.name), "{}", paused["summary"]);
            assert_eq!(cluster.get("/etcd-auth").await["enabled"], true);
            cluster.env.lab.start(&victim).await;
            cluster.env.app.apply_action(&operation, "retry").await;
        }
        verify_auth_then_disable(&cluster, &operation).await;
    }
    // Kill the console at short delays, so that some kills happen between the etcd requests of one step.
    for millis in [0, 60, 120, 180, 240, 300] {
        let operation = cluster.env.app.start_operation(OPERATION_KIND, cluster.auth_params(true)).await;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        cluster.env.app.restart().await;
        verify_auth_then_disable(&cluster, &operation).await;
    }
}

async fn verify_auth_then_disable(cluster: &LabCluster, operation: &str) {
    cluster.env.app.wait_done(operation, TIMEOUT).await;
    cluster.wait_healthy(3).await;
    assert!(!cluster.can_write("", "/anonymous").await);
    cluster.assert_console_can_write(&format!("/after-{operation}")).await;
    cluster.run(OPERATION_KIND, cluster.auth_params(false)).await;
    assert!(cluster.can_write("", "/anonymous").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_snapshot_with_authentication_is_restored_to_a_new_cluster() {
    let cluster = LabCluster::with_hosts(2, 1).await;
    cluster.run(OPERATION_KIND, cluster.auth_params(true)).await;
    cluster.assert_console_can_write("/kept").await;
    let mut install = cluster.env.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    let snapshot = cluster.take_verified_snapshot_id().await;
    let restored =
        cluster.run("restore_new", json!({"snapshot": snapshot, "purpose": "replacement", "install": install})).await;
    let copy = LabCluster { id: text(&restored["summary"]["cluster"]), env: cluster.env };
    copy.wait_healthy(1).await;
    assert_eq!(copy.get("/etcd-auth").await["enabled"], true);
    copy.assert_console_can_write("/new").await;
}

/// Returns the index of the leader's host. It reads the members' metrics, which need neither the console nor an etcd
/// login.
async fn leader_index_from_metrics(cluster: &LabCluster) -> usize {
    for (index, host) in cluster.env.lab.hosts().iter().enumerate() {
        let metrics = cluster.exec(0, &format!("curl -s http://{}:2379/metrics", host.address)).await;
        if metrics.contains("\netcd_server_is_leader 1") {
            return index;
        }
    }
    0
}
