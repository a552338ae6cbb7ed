//! etcd users, roles and `set_authentication`, judged by etcdctl.

use super::{PATIENCE, cluster::Cluster, soak::ABORT};
use quorate_testkit::app::text;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;

const KIND: &str = "set_authentication";
const ROOT_PASSWORD: &str = "root-password-1";

impl Cluster {
    fn authentication(&self, enabled: bool) -> Value {
        json!({"cluster": self.id, "enabled": enabled})
    }

    async fn change_etcd(&self, method: Method, path: &str, body: Option<Value>, wanted: StatusCode) {
        let (status, answer) = self.site.app.request(method, &format!("/clusters/{}/{path}", self.id), body).await;
        assert_eq!(status, wanted, "{path}: {answer}");
    }

    async fn put_etcd(&self, path: &str, body: Value) {
        self.change_etcd(Method::PUT, path, Some(body), StatusCode::NO_CONTENT).await;
    }

    async fn etcd_auth(&self) -> Value {
        self.site.app.get(&format!("/clusters/{}/etcd-auth", self.id)).await
    }

    /// Whether etcdctl can write `key` with this `name:password`, or without a login if it is empty.
    async fn can_write(&self, login: &str, key: &str) -> bool {
        let host = &self.site.lab.hosts()[0];
        let script = format!("etcdctl --endpoints=http://{}:2379 --user='{login}' put {key} x", host.address);
        self.site.lab.try_exec(host, &script).await.status.success()
    }

    async fn console_writes(&self, key: &str) {
        let (path, body) =
            (format!("/clusters/{}/keys/value", self.id), json!({"key": key, "seen": "0", "value": "x"}));
        let (status, answer) = self.site.app.request(Method::PUT, &path, Some(body)).await;
        assert!(status.is_success(), "{status} {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn authentication_applies_roles_and_keeps_the_console_logged_in() {
    let cluster = Cluster::on(1, 1).await;
    let etcdctl = format!("etcdctl --endpoints=http://{}:2379", cluster.site.lab.hosts()[0].address);
    let keys =
        [("/service/pg/config", "{}"), ("/service/pg/members/pg1", r#"{"version":"3.0.2"}"#), ("/registry/a", "x")];
    cluster.on_first(&keys.map(|(key, value)| format!("{etcdctl} put {key} '{value}'")).join(" && ")).await;
    let permissions = json!([{"key": "/service/", "access": "readwrite"}, {"key": "/old/", "access": "write"}]);
    cluster.put_etcd("etcd-roles/pg", json!({"permissions": permissions})).await;
    cluster.put_etcd("etcd-users/patroni", json!({"password": "patroni-password-1", "roles": ["pg"]})).await;
    cluster.console_writes("/before").await;

    let plan = cluster.plan(KIND, cluster.authentication(true)).await;
    let checks = plan["checks"].to_string();
    for named in
        ["pg1 (Patroni 3.0.2)", "Users with access to /service/pg/: patroni", "kube-apiserver", "random password"]
    {
        assert!(checks.contains(named), "{named} in {checks}");
    }
    cluster.run(KIND, cluster.authentication(true)).await;
    cluster.console_writes("/enabled").await;
    let patroni = "patroni:patroni-password-1";
    assert!(cluster.can_write(patroni, "/service/a").await && cluster.can_write(patroni, "/old/a").await);
    assert!(!cluster.can_write(patroni, "/other").await && !cluster.can_write("", "/service/a").await);

    cluster.put_etcd("etcd-roles/pg", json!({"permissions": [{"key": "/service/", "access": "read"}]})).await;
    assert!(!cluster.can_write(patroni, "/service/a").await && !cluster.can_write(patroni, "/old/a").await);
    cluster.put_etcd("etcd-users/root", json!({"password": ROOT_PASSWORD})).await;
    assert!(cluster.can_write(&format!("root:{ROOT_PASSWORD}"), "/other").await);

    let before = cluster.etcd_auth().await;
    for (method, path, body, status) in [
        (Method::DELETE, "etcd-users/quorate", None, StatusCode::CONFLICT),
        (Method::PUT, "etcd-users/quorate", Some(json!({"roles": ["pg"]})), StatusCode::CONFLICT),
        (Method::DELETE, "etcd-roles/root", None, StatusCode::CONFLICT),
        (Method::PUT, "etcd-users/new", Some(json!({"roles": ["typo"]})), StatusCode::UNPROCESSABLE_ENTITY),
    ] {
        cluster.change_etcd(method, path, body, status).await;
    }
    assert_eq!(cluster.etcd_auth().await, before);
    cluster.put_etcd("etcd-users/quorate", json!({"password": "console-password-1"})).await;
    assert!(cluster.can_write("quorate:console-password-1", "/other").await);
    cluster.console_writes("/new-password").await;
    cluster.healthy(1).await;

    cluster.change_etcd(Method::DELETE, "etcd-users/patroni", None, StatusCode::NO_CONTENT).await;
    cluster.run(KIND, cluster.authentication(false)).await;
    assert!(cluster.can_write("", "/other").await);
    cluster.console_writes("/disabled").await;
    let users = json!([{"name": "quorate", "roles": ["root"]}, {"name": "root", "roles": ["root"]}]);
    assert_eq!(cluster.etcd_auth().await["users"], users);
    let audit = cluster.site.app.get("/audit?action=etcd_").await.to_string();
    let log = std::fs::read_to_string(cluster.site.app.log_path()).expect("the log");
    assert!(audit.contains("patroni; password set; roles pg"), "{audit}");
    assert!(!audit.contains("-password-1") && !log.contains("-password-1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_enabling_authentication_survives_console_crashes_and_a_host_power_off() {
    let mut cluster = Cluster::of(3).await;
    // The console aborts before and after the effects of each of the three steps.
    for point in [3, 1, 2, 4, 5, 6] {
        let app = &mut cluster.site.app;
        app.kill().await;
        app.set_environment(ABORT, Some(&point.to_string()));
        app.launch().await;
        cluster.healthy(3).await;
        let plan = cluster.plan(KIND, cluster.authentication(true)).await;
        let start =
            json!({"kind": KIND, "params": plan["params"], "digest": plan["digest"], "confirm": plan["confirm"]});
        cluster.site.tell("/operations", &start).await;
        cluster.site.app.ended(PATIENCE).await;
        // Before the step that enables authentication, the leader's host also loses power.
        let victim = cluster.site.lab.hosts()[leader(&cluster).await].clone();
        if point == 3 {
            cluster.site.lab.kill(&victim).await;
        }
        cluster.site.app.set_environment(ABORT, None);
        cluster.site.app.launch().await;
        let operation = cluster.site.newest(KIND).await;
        if point == 3 {
            let paused = cluster.site.app.rest(&operation, PATIENCE).await;
            assert!(text(&paused["summary"]["reason"]).contains(&victim.name), "{}", paused["summary"]);
            assert_eq!(cluster.etcd_auth().await["enabled"], true);
            cluster.site.lab.start(&victim).await;
            cluster.site.app.post(&format!("/operations/{operation}/retry"), json!({})).await;
        }
        verify_and_disable(&cluster, &operation).await;
    }
    // These kills land between the requests within the step.
    for millis in [0, 60, 120, 180, 240, 300] {
        let operation = cluster.site.app.start_operation(KIND, cluster.authentication(true)).await;
        tokio::time::sleep(Duration::from_millis(millis)).await;
        cluster.site.app.kill().await;
        cluster.site.app.launch().await;
        verify_and_disable(&cluster, &operation).await;
    }
}

async fn verify_and_disable(cluster: &Cluster, operation: &str) {
    cluster.site.app.done(operation, PATIENCE).await;
    cluster.healthy(3).await;
    assert!(!cluster.can_write("", "/anonymous").await);
    cluster.console_writes(&format!("/after/{operation}")).await;
    cluster.run(KIND, cluster.authentication(false)).await;
    assert!(cluster.can_write("", "/anonymous").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_snapshot_with_authentication_is_restored_to_a_new_cluster() {
    let cluster = Cluster::on(2, 1).await;
    cluster.run(KIND, cluster.authentication(true)).await;
    cluster.console_writes("/kept").await;
    let mut install = cluster.site.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    let restored =
        cluster.run("restore_new", json!({"snapshot": cluster.gone_through().await, "install": install})).await;
    let copy = Cluster { id: text(&restored["summary"]["cluster"]), site: cluster.site };
    copy.healthy(1).await;
    assert_eq!(copy.etcd_auth().await["enabled"], true);
    copy.console_writes("/new").await;
}

/// The index of the leader's host, from the members' metrics, which need neither the console nor a login.
async fn leader(cluster: &Cluster) -> usize {
    for (index, host) in cluster.site.lab.hosts().iter().enumerate() {
        let metrics = cluster.on_first(&format!("curl -s http://{}:2379/metrics", host.address)).await;
        if metrics.contains("\netcd_server_is_leader 1") {
            return index;
        }
    }
    0
}
