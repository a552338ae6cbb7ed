//! Crash tests for `make soak`. The console aborts once after each log entry of an install, an in-place restore and a
//! quorum recovery. It is also killed in every step of a restore to a new cluster and of a return from a restore.

use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::{ABORT_AFTER_LOG_ENTRIES_ENV, text};
use quorate_testkit::http::http_client;
use quorate_testkit::json::{ValueExt, start_request_body};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn soak_install_survives_a_crash_after_each_log_entry() {
    let mut abort_after = 0;
    let mut entries = u32::MAX;
    while abort_after < entries {
        abort_after += 1;
        let mut env = LabEnv::with_login(3, "root", &[(ABORT_AFTER_LOG_ENTRIES_ENV, &abort_after.to_string())]).await;
        let plan = env.app.plan("install_cluster", env.install_params("demo")).await;
        entries = u32::try_from(plan["steps"].as_array().expect("steps").len() * 2).expect("small number");
        let start = start_request_body("install_cluster", &plan);
        let operation = text(&env.app.post("/operations", start).await["operation"]);
        env.app.wait_for_exit(TIMEOUT).await;
        env.app.launch_without_abort().await;
        env.app.wait_done(&operation, TIMEOUT).await;
        env.assert_installed().await;
    }
}

impl LabEnv {
    /// Sends a POST request, and tolerates a console that aborts before it responds.
    pub(super) async fn post_allowing_crash(&self, path: &str, body: &Value) {
        let url = self.app.url(&format!("/api/v1{path}"));
        let result = http_client().post(url).bearer_auth(self.app.token()).json(body).send().await;
        if let Ok(response) = result {
            assert!(response.status().is_success(), "{path}: {}", response.status());
        }
    }

    pub(super) async fn newest_operation(&self, kind: &str) -> String {
        let operations = self.app.get("/operations").await;
        text(&operations.find_by("kind", kind)["id"])
    }

    /// Runs an operation on a console that aborts after `abort_after` log entries, then restarts the console and
    /// finishes the operation, confirming the step that waits for a user. Returns the total number of entries that the
    /// engine writes.
    async fn run_with_abort(&mut self, abort_after: usize, kind: &str, params: Value) -> usize {
        let plan = self.app.plan(kind, params).await;
        let steps = plan["steps"].as_array().expect("steps").clone();
        let waiting_step = steps.iter().position(|step| !step["waits"].is_null()).expect("waiting step");
        let start = start_request_body(kind, &plan);
        self.app.restart_with_abort(abort_after).await;
        self.post_allowing_crash("/operations", &start).await;
        // Each earlier step writes two entries, and the waiting step writes one more before it waits.
        if abort_after > waiting_step * 2 + 1 {
            let operation = self.newest_operation(kind).await;
            self.app.wait_and_assert_state(&operation, "waiting").await;
            self.post_allowing_crash(&format!("/operations/{operation}/proceed"), &json!({})).await;
        }
        self.app.wait_for_exit(TIMEOUT).await;
        self.app.launch_without_abort().await;
        let operation = self.newest_operation(kind).await;
        if self.app.wait_until_paused_or_ended(&operation, TIMEOUT).await["summary"]["state"] == "waiting" {
            self.app.apply_action(&operation, "proceed").await;
        }
        self.app.wait_done(&operation, TIMEOUT).await;
        steps.len() * 2 + 1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_in_place_survives_a_crash_after_each_log_entry() {
    let mut cluster = LabCluster::with_members(3).await;
    let params = cluster.prepare_restore().await;
    let (mut abort_after, mut entries) = (0, usize::MAX);
    while abort_after < entries {
        abort_after += 1;
        cluster.diverge_from_snapshot().await;
        entries = cluster.env.run_with_abort(abort_after, "restore_in_place", params.clone()).await;
        cluster.wait_healthy(3).await;
        cluster.assert_restored().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_survives_a_crash_after_each_log_entry() {
    let (mut abort_after, mut entries) = (0, usize::MAX);
    while abort_after < entries {
        abort_after += 1;
        let (mut cluster, params) = LabCluster::without_quorum().await;
        entries = cluster.env.run_with_abort(abort_after, "rescue_cluster", params).await;
        cluster.assert_quorum_recovered().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restoring_to_a_new_cluster_and_reverting_a_restore_survive_sigkill_in_every_step() {
    let mut cluster = LabCluster::with_members(1).await;
    let params = cluster.prepare_restore().await;
    let mut install = cluster.env.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    let restore_params = json!({"snapshot": params["snapshot"], "purpose": "copy", "install": install});
    let operation = cluster.env.app.start_operation("restore_new", restore_params).await;
    sigkill_in_every_step(&mut cluster.env, &operation).await;
    let etcdctl = async |env: &LabEnv, host: usize, args: &str| {
        env.lab.exec(&env.lab.hosts()[host], &format!("etcdctl {args}")).await
    };
    assert_eq!(etcdctl(&cluster.env, 1, "member list | wc -l").await, "2\n");
    assert_eq!(etcdctl(&cluster.env, 2, "get app/3 --print-value-only").await, "value-3\n");

    cluster.run_and_proceed("restore_in_place", params).await;
    cluster.wait_healthy(1).await;
    assert_eq!(etcdctl(&cluster.env, 0, "get app/3 --print-value-only").await, "value-3\n");
    let return_params = cluster.params();
    let operation = cluster.env.app.start_operation("return_from_restore", return_params).await;
    sigkill_in_every_step(&mut cluster.env, &operation).await;
    cluster.wait_healthy(1).await;
    let values = etcdctl(&cluster.env, 0, "get '' --prefix --print-value-only").await;
    assert_eq!(values, "written-after-the-snapshot\n", "only the data from before the restore");
}
