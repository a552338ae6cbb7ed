//! An install continues after the console process is killed or a host is lost.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::{ABORT_AFTER_LOG_ENTRIES_ENV, text};
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::{Lab, LabHost, logins};
use quorate_testkit::until::until;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_install_survives_sigkill_in_every_step() {
    let mut env = LabEnv::new(3).await;
    let plan = env.app.plan("install_cluster", env.install_params("demo")).await;
    let operation = env.app.start_operation("install_cluster", plan["params"].clone()).await;
    sigkill_in_every_step(&mut env, &operation).await;
    env.assert_installed().await;
}

/// Sends SIGKILL after each step has started and restarts the console, until the operation is done. If a step waits for
/// confirmation, asserts that it still waits after the restart, and then confirms it.
pub(super) async fn sigkill_in_every_step(env: &mut LabEnv, operation: &str) {
    let path = format!("/operations/{operation}");
    let steps = env.app.get(&path).await["steps"].as_array().expect("steps").len();
    let mut step = 0;
    while step < steps {
        let mut state = String::new();
        until(TIMEOUT, "the step starts", async || {
            let detail = env.app.get(&path).await;
            state = text(&detail["summary"]["state"]);
            state != "running" || detail["steps"][step] != "waiting"
        })
        .await;
        if state != "running" && state != "waiting" {
            break;
        }
        env.app.restart().await;
        if state == "waiting" {
            env.app.wait_and_assert_state(operation, "waiting").await;
            env.app.post(&format!("{path}/proceed"), json!({})).await;
        } else {
            step += 1;
        }
    }
    let detail = env.app.wait_done(operation, TIMEOUT).await;
    let starts = detail["log"].items().filter(|e| e["kind"] == "started").count();
    assert!(starts > steps, "no kill interrupted a step: {starts} starts of {steps} steps");
}

/// Runs an install in which `disrupt` takes one host down. The operation must pause, and a retry after `repair` must
/// finish it.
async fn install_with_lost_host(disrupt: impl AsyncFn(&Lab, &LabHost), repair: impl AsyncFn(&Lab, &LabHost)) {
    // The console aborts just before the second step, and one host is down when it restarts.
    let mut env = LabEnv::with_login(3, logins::SUDO, &[(ABORT_AFTER_LOG_ENTRIES_ENV, "3")]).await;
    let operation = env.app.start_operation("install_cluster", env.install_params("demo")).await;
    env.app.wait_for_exit(TIMEOUT).await;
    let victim = env.lab.hosts()[1].clone();
    disrupt(&env.lab, &victim).await;
    env.app.launch_without_abort().await;
    let paused = env.app.wait_and_assert_state(&operation, "stuck").await;
    assert!(paused["summary"]["reason"].as_str().is_some_and(|r| r.contains(&victim.name)), "{}", paused["summary"]);
    assert_eq!(paused["choices"], json!(["retry", "undo", "hand_over"]));
    repair(&env.lab, &victim).await;
    env.app.finish_with_action(&operation, "retry").await;
    env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_host_power_loss_pauses_the_install_and_retry_finishes_it() {
    install_with_lost_host(async |lab, host| lab.kill(host).await, async |lab, host| lab.start(host).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_host_network_loss_pauses_the_install_and_retry_finishes_it() {
    install_with_lost_host(async |lab, host| lab.unplug(host).await, async |lab, host| lab.heal(host).await).await;
}
