//! Installing a cluster on fresh hosts, through the operation and through its runbook.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn three_fresh_hosts_become_a_healthy_cluster() {
    let env = LabEnv::new(3).await;
    let detail = env.install().await;
    env.assert_installed().await;
    let cluster = text(&detail["summary"]["cluster"]);
    until(Duration::from_secs(20), "the live view is healthy", async || {
        let view = env.app.get(&format!("/clusters/{cluster}/status")).await;
        view["tolerance"] == json!({"voters": 3, "healthy": 3, "quorum": 2}) && view["leader"].is_string()
    })
    .await;
    let actions: Vec<String> = env.app.get("/audit").await["events"].items().map(|e| text(&e["action"])).collect();
    for expected in ["host.add", "host.trust", "operation.start", "operation.done"] {
        assert!(actions.iter().any(|a| a == expected), "no {expected} among {actions:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_is_installed_and_monitored_through_ssh_only() {
    let env = LabEnv::new(1).await;
    // Block the console's direct access to port 2379.
    let host = &env.lab.hosts()[0];
    env.lab.exec(host, "nft add table ip t && nft add chain ip t in '{type filter hook input priority 0;}' && nft add rule ip t in ip saddr 10.77.0.1 tcp dport 2379 drop").await;
    let params = env.install_params_with(&json!({"name": "tunnelled", "reach": "ssh"}));
    let detail = env.app.run("install_cluster", params).await;
    let cluster = text(&detail["summary"]["cluster"]);
    until(Duration::from_secs(20), "the member is seen through the tunnel", async || {
        env.app.get(&format!("/clusters/{cluster}/status")).await["tolerance"]["healthy"] == 1
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn install_with_binaries_pushed_by_the_console_works_on_a_host_without_curl() {
    let env = LabEnv::new(1).await;
    let params = env.install_params_with(&json!({"name": "pushed", "source": {"from": "push"}}));
    // Without curl nothing can be downloaded on the host.
    env.lab.exec(&env.lab.hosts()[0], "mv /usr/bin/curl /usr/bin/curl.away").await;
    env.app.run("install_cluster", params).await;
    env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn install_runbook_gives_the_same_result_as_the_operation() {
    let env = LabEnv::new(3).await;
    install_by_runbook(&env, env.install_params("demo")).await;
    env.assert_installed().await;
}

/// Installs by running the plan's runbook script instead of the operation.
pub(super) async fn install_by_runbook(env: &LabEnv, params: Value) {
    let plan = env.app.plan("install_cluster", params).await;
    let script = text(&plan["runbook"]);
    let options = format!("-F {}/ssh_config", env.lab.dir().display());
    let mut bash = Command::new("bash")
        .arg("-s")
        .env("SSH_OPTIONS", options)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("bash runs");
    let mut stdin = bash.stdin.take().expect("piped");
    stdin.write_all(script.as_bytes()).await.expect("the script is read");
    drop(stdin);
    let output = tokio::time::timeout(TIMEOUT, bash.wait_with_output()).await.expect("timeout").expect("exit");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
