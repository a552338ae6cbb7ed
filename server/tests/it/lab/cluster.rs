//! A cluster fixture for lab tests, with helpers to query it and run operations.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::LabHost;
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};

/// A cluster on the first hosts of a `LabEnv`. The remaining hosts are spare.
pub(super) struct LabCluster {
    pub(super) env: LabEnv,
    pub(super) id: String,
}

impl LabCluster {
    /// Installs `members` members on three reserved hosts.
    pub(super) async fn with_members(members: usize) -> Self {
        Self::with_hosts(3, members).await
    }

    /// Installs `members` members on `hosts` reserved hosts.
    pub(super) async fn with_hosts(hosts: usize, members: usize) -> Self {
        let env = LabEnv::new(hosts).await;
        let params = env.install_params("demo");
        Self::install(env, members, params).await
    }

    /// Installs the first `members` of the members in `params`.
    pub(super) async fn install(env: LabEnv, members: usize, mut params: Value) -> Self {
        params["members"].as_array_mut().expect("members").truncate(members);
        env.app.run("install_cluster", params).await;
        let id = text(&env.app.get("/clusters").await[0]["id"]);
        let cluster = Self { env, id };
        cluster.wait_healthy(members).await;
        cluster
    }

    /// Adopts a running cluster, without a schedule and without waiting for its health.
    pub(super) async fn adopt(env: LabEnv, mut params: Value) -> Self {
        params["daily_backup"] = json!(false);
        let id = text(&env.app.run("adopt_cluster", params).await["summary"]["cluster"]);
        Self { env, id }
    }

    pub(super) fn host(&self, index: usize) -> &LabHost {
        &self.env.lab.hosts()[index]
    }

    /// Runs a script on the host with this index.
    pub(super) async fn exec(&self, index: usize, script: &str) -> String {
        self.env.lab.exec(self.host(index), script).await
    }

    /// The parameters of an operation that needs only the cluster.
    pub(super) fn params(&self) -> Value {
        json!({"cluster": self.id})
    }

    /// Sends a GET request to a path under this cluster, and asserts success.
    pub(super) async fn get(&self, path: &str) -> Value {
        self.env.app.get(&format!("/clusters/{}{path}", self.id)).await
    }

    /// Sends a PUT request to a path under this cluster.
    pub(super) async fn put(&self, path: &str, body: Value) -> (StatusCode, Value) {
        self.env.app.try_put(&format!("/clusters/{}{path}", self.id), body).await
    }

    pub(super) async fn wait_until_unreachable(&self, host: &LabHost) {
        let is_unreachable = |member: Value| member["reachability"]["state"] == "unreachable";
        until(TIMEOUT, "the member is unreachable", async || self.member(host).await.is_some_and(is_unreachable)).await;
    }

    /// Waits until the host has no pending tasks and no operation.
    pub(super) async fn wait_until_host_is_idle(&self, index: usize) {
        let (app, path) = (&self.env.app, format!("/hosts/{}", self.env.host_ids[index]));
        let has_no_tasks = async || app.get(&format!("{path}/tasks")).await == json!([]);
        until(TIMEOUT, "the host is idle", async || {
            has_no_tasks().await && app.get(&path).await["operation"].is_null()
        })
        .await;
    }

    /// Runs a quorum recovery that keeps only the first `surviving_hosts` hosts. The other hosts must be down.
    pub(super) async fn recover_quorum_with_first_hosts(&self, surviving_hosts: usize) {
        let params = json!({"cluster": self.id, "unfenced": &self.env.host_ids[surviving_hosts..]});
        self.run_and_proceed("rescue_cluster", params).await;
    }

    pub(super) async fn remove_member(&self, host: &LabHost) {
        self.run("remove_member", json!({"cluster": self.id, "member": self.member_id(host).await})).await;
    }

    /// Starts a snapshot and returns its API path.
    pub(super) async fn start_snapshot(&self) -> String {
        let started = self.env.app.post(&format!("/clusters/{}/snapshots", self.id), json!({})).await;
        format!("/snapshots/{}", text(&started["id"]))
    }

    /// Takes a snapshot and waits until a temporary etcd has verified its content.
    pub(super) async fn take_snapshot(&self) -> Value {
        let is_verified = |snapshot: &Value| {
            assert_ne!(snapshot["state"], "failed", "{snapshot}");
            snapshot["state"] == "good" && !snapshot["content"].is_null()
        };
        self.env.app.wait_for_or_fail_on_problem(&self.start_snapshot().await, is_verified).await
    }

    pub(super) async fn view(&self) -> Value {
        self.get("").await
    }

    /// Waits until the cluster view shows `voters` voters, all healthy.
    pub(super) async fn wait_healthy(&self, voters: usize) {
        self.wait_for_voters(voters, voters).await;
    }

    /// Waits until the cluster view shows a leader and `healthy` healthy voters out of `total`.
    pub(super) async fn wait_for_voters(&self, healthy: usize, total: usize) {
        until(TIMEOUT, "the view shows the voters", async || {
            let view = self.view().await;
            let tolerance = &view["tolerance"];
            tolerance["voters"] == total && tolerance["healthy"] == healthy && !view["leader"].is_null()
        })
        .await;
    }

    /// Inspects the hosts until the console has files of each member that a revert can return to.
    pub(super) async fn prove_files(&self) {
        let names = Vec::from_iter(self.view().await["members"].items().map(|member| member["name"].clone()));
        until(TIMEOUT, "the files are known-good", async || {
            self.env.app.post(&format!("/clusters/{}/diagnosis", self.id), json!({})).await;
            let plan = self.plan("revert_change", json!({"cluster": self.id, "members": names})).await;
            !plan["checks"].to_string().contains("has not seen it work")
        })
        .await;
    }

    /// Returns the index of the leader's host.
    pub(super) async fn leader_index(&self) -> usize {
        let view = self.view().await;
        let leader = view["members"].find_by("id", view["leader"].expect_str());
        self.env.host_ids.iter().position(|id| leader["host"] == *id).expect("the leader's host")
    }

    pub(super) async fn member(&self, host: &LabHost) -> Option<Value> {
        let view = self.view().await;
        view["members"].items().find(|m| m["name"] == host.name).cloned()
    }

    pub(super) async fn member_id(&self, host: &LabHost) -> String {
        text(&self.member(host).await.expect("member")["id"])
    }

    pub(super) fn add_member_params(&self, host: usize) -> Value {
        json!({
            "cluster": self.id,
            "members": [{"host": self.env.host_ids[host]}],
            "download_url": self.env.lab.mirror(),
        })
    }

    /// Returns the parameters to replace the member `id` with a new member on the host at index `host`.
    pub(super) fn replace_member_params(&self, id: &str, host: usize) -> Value {
        json!({
            "cluster": self.id,
            "member": id,
            "replacement": {"host": self.env.host_ids[host]},
            "download_url": self.env.lab.mirror(),
        })
    }

    pub(super) async fn run(&self, kind: &str, params: Value) -> Value {
        self.env.app.run(kind, params).await
    }

    /// Runs a restore or recovery, and confirms the step that waits for a user before clients are admitted.
    pub(super) async fn run_and_proceed(&self, kind: &str, params: Value) {
        let operation = self.env.app.run_until("waiting", kind, params).await;
        self.env.app.finish_with_action(&operation, "proceed").await;
    }

    pub(super) async fn plan(&self, kind: &str, params: Value) -> Value {
        self.env.app.plan(kind, params).await
    }

    /// Asserts that `initial-cluster` on each of `hosts` lists exactly those hosts.
    pub(super) async fn assert_initial_cluster(&self, hosts: &[&LabHost]) {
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
