//! The console dies in the middle, for real, and the install goes on as if nothing had been.

use super::{PATIENCE, Site, soak::ABORT};
use quorate_testkit::{
    app::text,
    lab::{Lab, LabHost, logins},
    until::until,
};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn sigkill_in_every_step_of_one_install_costs_nothing_but_time() {
    let mut site = Site::new(3).await;
    let plan = site.app.post("/plans", json!({"kind": "install_cluster", "params": site.install_params("demo")})).await;
    let operation = site.app.start_operation("install_cluster", plan["params"].clone()).await;
    sigkill_in_every_step(&mut site, &operation).await;
    site.assert_installed().await;
}

/// SIGKILL once each step has begun, and a new console each time, until the operation is done. A person lets the step begin that waits
/// for one; that it waits outlives the console too.
pub(super) async fn sigkill_in_every_step(site: &mut Site, operation: &str) {
    let path = format!("/operations/{operation}");
    let steps = site.app.get(&path).await["steps"].as_array().expect("steps").len();
    let mut step = 0;
    while step < steps {
        let mut state = String::new();
        until(PATIENCE, "the step begins", async || {
            let detail = site.app.get(&path).await;
            state = text(&detail["summary"]["state"]);
            state != "running" || detail["steps"][step] != "waiting"
        })
        .await;
        if state != "running" && state != "waiting" {
            break;
        }
        site.app.kill().await;
        site.app.launch().await;
        if state == "waiting" {
            assert_eq!(site.app.rest(operation, PATIENCE).await["summary"]["state"], "waiting", "nobody said so yet");
            site.app.post(&format!("{path}/proceed"), json!({})).await;
        } else {
            step += 1;
        }
    }
    let detail = site.app.done(operation, PATIENCE).await;
    let starts = detail["log"].as_array().expect("log").iter().filter(|e| e["kind"] == "started").count();
    assert!(starts > steps, "the console died inside a step at least once: {starts} starts of {steps} steps");
}

/// A host is lost while an install runs: the operation rests with its choices; once the host is back, retry finishes.
async fn lost_in_the_middle(cut: impl AsyncFn(&Lab, &LabHost), mend: impl AsyncFn(&Lab, &LabHost)) {
    // The console ends right before the second step, and comes back to hosts of which one is gone.
    let mut site = Site::as_login(3, logins::SUDO, &[(ABORT, "3")]).await;
    let operation = site.app.start_operation("install_cluster", site.install_params("demo")).await;
    site.app.ended(PATIENCE).await;
    let victim = site.lab.hosts()[1].clone();
    cut(&site.lab, &victim).await;
    site.app.set_environment(ABORT, None);
    site.app.launch().await;
    let stuck = site.app.rest(&operation, PATIENCE).await;
    assert_eq!(stuck["summary"]["state"], "stuck");
    assert!(stuck["summary"]["reason"].as_str().is_some_and(|r| r.contains(&victim.name)), "{}", stuck["summary"]);
    assert_eq!(stuck["choices"], json!(["retry", "undo", "hand_over"]));
    mend(&site.lab, &victim).await;
    site.app.post(&format!("/operations/{operation}/retry"), json!({})).await;
    site.app.done(&operation, PATIENCE).await;
    site.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_host_that_loses_power_leaves_a_choice_and_retry_finishes() {
    lost_in_the_middle(async |lab, host| lab.kill(host).await, async |lab, host| lab.start(host).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_host_whose_network_is_cut_leaves_a_choice_and_retry_finishes() {
    lost_in_the_middle(async |lab, host| lab.unplug(host).await, async |lab, host| lab.heal(host).await).await;
}
