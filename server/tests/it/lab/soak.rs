//! `make soak`: the console ends itself right after every single log entry of an install, of a restore in place and of a rescue, once
//! each, and is killed in every step of a restore into a new cluster and of the way back from a restore.

use super::{PATIENCE, Site, cluster::Cluster, crash::sigkill_in_every_step};
use quorate_testkit::app::text;
use serde_json::{Value, json};

/// Ends the console right after so many log entries.
pub(super) const ABORT: &str = "QUORATE_TEST_ABORT_AFTER_LOG_ENTRIES";

#[tokio::test(flavor = "multi_thread")]
async fn soak_death_after_each_log_entry_of_an_install() {
    let mut after = 0;
    let mut entries = u32::MAX;
    while after < entries {
        after += 1;
        let mut site = Site::as_login(3, "root", &[(ABORT, &after.to_string())]).await;
        let plan =
            site.app.post("/plans", json!({"kind": "install_cluster", "params": site.install_params("demo")})).await;
        entries = u32::try_from(plan["steps"].as_array().expect("steps").len() * 2).expect("few");
        let start = json!({"kind": "install_cluster", "params": plan["params"], "digest": plan["digest"]});
        let operation = text(&site.app.post("/operations", start).await["operation"]);
        site.app.ended(PATIENCE).await;
        site.app.set_environment(ABORT, None);
        site.app.launch().await;
        site.app.done(&operation, PATIENCE).await;
        site.assert_installed().await;
    }
}

impl Site {
    /// Sends what the console may not live to answer.
    pub(super) async fn tell(&self, path: &str, body: &Value) {
        let url = self.app.url(&format!("/api/v1{path}"));
        let sent = reqwest::Client::new().post(url).bearer_auth(self.app.token()).json(body).send().await;
        if let Ok(answer) = sent {
            assert!(answer.status().is_success(), "{path}: {}", answer.status());
        }
    }

    pub(super) async fn newest(&self, kind: &str) -> String {
        let operations = self.app.get("/operations").await;
        text(&operations.as_array().expect("rows").iter().find(|row| row["kind"] == kind).expect("one")["id"])
    }

    /// An operation by a console that ends itself right after so many of its log entries; the next one brings it to its end. A person
    /// lets the step begin that waits for one. Answers how many entries the engine writes in all.
    async fn dies_after(&mut self, after: usize, kind: &str, params: Value) -> usize {
        let plan = self.app.post("/plans", json!({"kind": kind, "params": params})).await;
        let steps = plan["steps"].as_array().expect("steps").clone();
        let waits = steps.iter().position(|step| !step["waits"].is_null()).expect("a step that waits");
        let start =
            json!({"kind": kind, "params": plan["params"], "digest": plan["digest"], "confirm": plan["confirm"]});
        self.app.kill().await;
        self.app.set_environment(ABORT, Some(&after.to_string()));
        self.app.launch().await;
        self.tell("/operations", &start).await;
        // Each step before begins and ends; then it says that it waits.
        if after > waits * 2 + 1 {
            let operation = self.newest(kind).await;
            assert_eq!(self.app.rest(&operation, PATIENCE).await["summary"]["state"], "waiting");
            self.tell(&format!("/operations/{operation}/proceed"), &json!({})).await;
        }
        self.app.ended(PATIENCE).await;
        self.app.set_environment(ABORT, None);
        self.app.launch().await;
        let operation = self.newest(kind).await;
        if self.app.rest(&operation, PATIENCE).await["summary"]["state"] == "waiting" {
            self.app.post(&format!("/operations/{operation}/proceed"), json!({})).await;
        }
        self.app.done(&operation, PATIENCE).await;
        steps.len() * 2 + 1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_death_after_each_log_entry_of_a_restore_in_place() {
    let mut cluster = Cluster::of(3).await;
    let params = cluster.damaged().await;
    let (mut after, mut entries) = (0, usize::MAX);
    while after < entries {
        after += 1;
        cluster.damage().await;
        entries = cluster.site.dies_after(after, "restore_in_place", params.clone()).await;
        cluster.healthy(3).await;
        cluster.assert_restored().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_death_after_each_log_entry_of_a_rescue() {
    let (mut after, mut entries) = (0, usize::MAX);
    while after < entries {
        after += 1;
        let (mut cluster, params) = Cluster::without_quorum().await;
        entries = cluster.site.dies_after(after, "rescue_cluster", params).await;
        cluster.assert_rescued().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_sigkill_in_every_step_of_a_restore_into_a_new_cluster_and_of_the_way_back_from_one_in_place() {
    let mut cluster = Cluster::of(1).await;
    let params = cluster.damaged().await;
    let mut install = cluster.site.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    let new = json!({"snapshot": params["snapshot"], "install": install});
    let operation = cluster.site.app.start_operation("restore_new", new).await;
    sigkill_in_every_step(&mut cluster.site, &operation).await;
    let etcdctl = async |site: &Site, host: usize, words: &str| {
        site.lab.exec(&site.lab.hosts()[host], &format!("etcdctl {words}")).await
    };
    assert_eq!(etcdctl(&cluster.site, 1, "member list | wc -l").await, "2\n");
    assert_eq!(etcdctl(&cluster.site, 2, "get app/3 --print-value-only").await, "value-3\n");

    cluster.run_and_open("restore_in_place", params).await;
    cluster.healthy(1).await;
    assert_eq!(etcdctl(&cluster.site, 0, "get app/3 --print-value-only").await, "value-3\n");
    let back = json!({"cluster": cluster.id});
    let operation = cluster.site.app.start_operation("return_from_restore", back).await;
    sigkill_in_every_step(&mut cluster.site, &operation).await;
    cluster.healthy(1).await;
    let found = etcdctl(&cluster.site, 0, "get '' --prefix --print-value-only").await;
    assert_eq!(found, "written-after-the-snapshot\n", "all that was there before the restore, and nothing else");
}
