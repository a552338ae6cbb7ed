//! A cluster fixture for lab tests, with helpers to query it and run operations.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::lab::LabHost;
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// A cluster on the first hosts of a `LabEnv`. The remaining hosts are spare.
pub(super) struct LabCluster {
    pub(super) env: LabEnv,
    pub(super) id: String,
}

impl LabCluster {
    /// Installs `members` members on three leased hosts.
    pub(super) async fn with_members(members: usize) -> Self {
        Self::with_hosts(3, members).await
    }

    /// Installs `members` members on `hosts` leased hosts.
    pub(super) async fn with_hosts(hosts: usize, members: usize) -> Self {
        Self::in_env(LabEnv::new(hosts).await, members).await
    }

    /// Installs `members` members on the first hosts of `env`.
    pub(super) async fn in_env(env: LabEnv, members: usize) -> Self {
        let params = env.install_params("demo");
        Self::install(env, members, params).await
    }

    /// Installs the first `members` of the members in `params`.
    pub(super) async fn install(env: LabEnv, members: usize, mut params: Value) -> Self {
        params["members"].as_array_mut().expect("members").truncate(members);
        let operation = env.app.start_operation("install_cluster", params).await;
        env.app.wait_done(&operation, TIMEOUT).await;
        let id = text(&env.app.get("/clusters").await[0]["id"]);
        let cluster = Self { env, id };
        cluster.wait_healthy(members).await;
        cluster
    }

    pub(super) async fn view(&self) -> Value {
        self.env.app.get(&format!("/clusters/{}", self.id)).await
    }

    /// Waits until the cluster view shows `voters` voters, all healthy.
    pub(super) async fn wait_healthy(&self, voters: usize) {
        self.wait_for_voters(voters, voters).await;
    }

    /// Waits until the cluster view shows a leader and `healthy` healthy voters out of `total`.
    pub(super) async fn wait_for_voters(&self, healthy: usize, total: usize) {
        until(TIMEOUT, "the screen shows the voters", async || {
            let view = self.view().await;
            let tolerance = &view["tolerance"];
            tolerance["voters"] == total && tolerance["healthy"] == healthy && !view["leader"].is_null()
        })
        .await;
    }

    /// Returns the index of the leader's host.
    pub(super) async fn leader_index(&self) -> usize {
        let view = self.view().await;
        let members = view["members"].as_array().expect("members");
        let leader = members.iter().find(|m| m["id"] == view["leader"]).expect("a leader");
        self.env.lab.hosts().iter().position(|host| leader["name"] == host.name).expect("its host")
    }

    pub(super) async fn member(&self, host: &LabHost) -> Option<Value> {
        let view = self.view().await;
        view["members"].as_array().expect("members").iter().find(|m| m["name"] == host.name).cloned()
    }

    pub(super) async fn member_id(&self, host: &LabHost) -> String {
        text(&self.member(host).await.expect("a member")["id"])
    }

    pub(super) fn add_params(&self, host: usize) -> Value {
        json!({
            "cluster": self.id,
            "members": [{"host": self.env.host_ids[host]}],
            "download_url": self.env.lab.mirror(),
        })
    }

    /// Returns the parameters to replace the member `id` with a new member on the host at index `host`.
    pub(super) fn replace_params(&self, id: &str, host: usize) -> Value {
        json!({
            "cluster": self.id,
            "member": id,
            "replacement": {"host": self.env.host_ids[host]},
            "download_url": self.env.lab.mirror(),
        })
    }

    pub(super) async fn run(&self, kind: &str, params: Value) -> Value {
        let operation = self.env.app.start_operation(kind, params).await;
        self.env.app.wait_done(&operation, TIMEOUT).await
    }

    /// Runs a restore or recovery, and confirms the step that waits for a user before clients are admitted.
    pub(super) async fn run_and_proceed(&self, kind: &str, params: Value) {
        let app = &self.env.app;
        let operation = app.start_operation(kind, params).await;
        let waiting = app.wait_idle(&operation, TIMEOUT).await;
        assert_eq!(waiting["summary"]["state"], "waiting", "{}", waiting["summary"]);
        app.post(&format!("/operations/{operation}/proceed"), json!({})).await;
        app.wait_done(&operation, TIMEOUT).await;
    }

    pub(super) async fn plan(&self, kind: &str, params: Value) -> Value {
        self.env.app.post("/plans", json!({"kind": kind, "params": params})).await
    }

    pub(super) async fn exec_on_first(&self, script: &str) -> String {
        self.env.lab.exec(&self.env.lab.hosts()[0], script).await
    }

    /// Asserts that `initial-cluster` on each of `hosts` lists exactly those hosts.
    pub(super) async fn assert_configurations(&self, hosts: &[&LabHost]) {
        for host in hosts {
            let line = self.env.lab.exec(host, "grep ^initial-cluster: /etc/etcd/etcd.conf").await;
            for other in self.env.lab.hosts() {
                let named = line.contains(&format!("{}=", other.name));
                assert_eq!(named, hosts.iter().any(|h| h.name == other.name), "{} in {line}", other.name);
            }
            let state = self.env.lab.exec(host, "grep ^initial-cluster-state /etc/etcd/etcd.conf").await;
            assert!(state.contains("existing"), "{state}");
        }
    }
}
