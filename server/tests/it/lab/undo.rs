//! Rollback restores the previous state exactly, at whichever step boundary the operation stopped.

use super::LabEnv;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::{Lab, LabHost};
use serde_json::Value;

/// The steps at whose start the test cancels an install. The operation stops after the cancelled step. The first three
/// steps leave a host with no etcd files, with the files written, and with etcd running, respectively. The fourth is
/// the last step at which a cancel request reliably arrives in time.
const CANCEL_STEPS: [&str; 4] = ["bring_archive", "write_files", "start", "state_existing"];

/// The `host_state` of a fresh host.
const FRESH_STATE: &str = "inactive\n";
/// The `host_state` of a fresh host after etcd ran and was rolled back. Data is never deleted, so the data directory
/// and its owner remain.
const FRESH_STATE_WITH_DATA_DIR: &str = "/var/lib/etcd etcd:etcd 700\netcd\ninactive\n";

/// Returns the names, owners, modes and checksums of everything that an install touches, except moved data directories.
async fn host_state(lab: &Lab, host: &LabHost) -> String {
    lab.exec(
        host,
        "for p in /usr/bin/etcd /usr/bin/etcdctl /usr/bin/etcdutl /etc/etcd /var/lib/etcd /usr/lib/systemd/system/etcd.service \
         /etc/systemd/system/etcd.service.d /etc/systemd/system/multi-user.target.wants/etcd.service; do
           [ -e $p ] || continue
           find $p -path '/var/lib/etcd/aside-*' -prune -o -exec stat -c '%n %U:%G %a' {} + | sort
           find $p -path '/var/lib/etcd/aside-*' -prune -o -type f -exec sha256sum {} + | sort; done
         getent passwd etcd | cut -d: -f1; systemctl is-active etcd; true",
    )
    .await
}

/// Lists the data directories that rollbacks moved aside: one for each rolled back operation in which etcd ran.
async fn moved_data_dirs(lab: &Lab, host: &LabHost) -> Vec<String> {
    let list = "find /var/lib/etcd -maxdepth 2 -path '/var/lib/etcd/aside-*' 2>/dev/null; true";
    let mut paths: Vec<String> = lab.exec(host, list).await.lines().map(str::to_owned).collect();
    paths.sort();
    paths
}

fn expected_data_dirs(cluster_tokens: &[String]) -> Vec<String> {
    let paths_for = |token| [format!("/var/lib/etcd/aside-{token}"), format!("/var/lib/etcd/aside-{token}/member")];
    let mut expected: Vec<String> = cluster_tokens.iter().flat_map(paths_for).collect();
    expected.sort();
    expected
}

/// A fake `systemctl` that blocks while /var/tmp/hold exists, so that the cancel request is never late. It blocks the
/// step `write_files` if no member must start, and otherwise the step `verify`.
fn blocking_systemctl(cancel_step: &str) -> String {
    let is_before_start = matches!(cancel_step, "bring_archive" | "write_files");
    let pattern = if is_before_start { "*NeedDaemonReload* | daemon-reload" } else { "'is-enabled --quiet '*" };
    format!(
        "case \"$*\" in {pattern}) while [ -e /var/tmp/hold ]; do sleep 0.05; done ;; esac
exec /usr/bin/systemctl \"$@\""
    )
}

/// Starts an install, cancels it as soon as `step` starts, and rolls it back. Returns the cluster token if etcd was
/// started.
async fn cancel_and_roll_back(env: &LabEnv, step: &str) -> Option<String> {
    let blocked_host = &env.lab.hosts()[0];
    env.lab.fake_program(blocked_host, "systemctl", &blocking_systemctl(step)).await;
    env.lab.exec(blocked_host, "touch /var/tmp/hold").await;
    let operation = env.app.start_operation("install_cluster", env.install_params("demo")).await;
    let path = format!("/operations/{operation}");
    let plan = env.app.get(&path).await["plan"].take();
    let (cancel_index, start) = (step_index(&plan, step), step_index(&plan, "start"));
    env.app
        .wait_for(&path, |detail| detail["steps"][cancel_index] != "waiting" || detail["summary"]["state"] != "running")
        .await;
    env.app.apply_action(&operation, "cancel").await;
    env.lab.exec(blocked_host, "rm /var/tmp/hold").await;
    let stopped = env.app.wait_and_assert_state(&operation, "stuck").await;
    assert_eq!(stopped["steps"][cancel_index], "done", "a cancel waits for the step to end: {}", stopped["steps"]);
    env.app.roll_back(&operation).await;
    (stopped["steps"][start] != "waiting").then(|| text(&plan["params"]["token"]))
}

fn step_index(plan: &Value, key: &str) -> usize {
    plan["steps"].items().position(|step| step["key"] == key).expect(key)
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_install_rollback_leaves_only_data_directories_on_fresh_hosts() {
    let env = LabEnv::new(2).await;
    let mut cluster_tokens = Vec::new();
    for host in env.lab.hosts() {
        assert_eq!(host_state(&env.lab, host).await, FRESH_STATE, "on {}", host.name);
    }
    for step in CANCEL_STEPS {
        cluster_tokens.extend(cancel_and_roll_back(&env, step).await);
        let expected = if cluster_tokens.is_empty() { FRESH_STATE } else { FRESH_STATE_WITH_DATA_DIR };
        for host in env.lab.hosts() {
            assert_eq!(host_state(&env.lab, host).await, expected, "on {} from {step}", host.name);
            let moved = moved_data_dirs(&env.lab, host).await;
            assert_eq!(moved, expected_data_dirs(&cluster_tokens), "on {} from {step}", host.name);
        }
    }
    assert!(cluster_tokens.len() >= 2, "etcd ran before the late steps");
    // The hosts are free again, so a final install succeeds.
    env.install().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_install_rollback_restores_preexisting_files() {
    let env = LabEnv::new(1).await;
    let host = &env.lab.hosts()[0];
    env.lab
        .exec(
            host,
            "useradd --system --user-group etcd; install -d -o root -g etcd -m 0750 /etc/etcd; \
             echo 'name: old' >/etc/etcd/etcd.conf; chmod 0600 /etc/etcd/etcd.conf; \
             install -d -o etcd -g etcd -m 0755 /var/lib/etcd; echo keep >/var/lib/etcd/notes; \
             printf '#!/bin/sh\\necho etcd Version: 3.4.0\\n' >/usr/bin/etcd; chmod 0711 /usr/bin/etcd",
        )
        .await;
    let before = host_state(&env.lab, host).await;
    let mut cluster_tokens = Vec::new();
    for step in CANCEL_STEPS {
        cluster_tokens.extend(cancel_and_roll_back(&env, step).await);
        assert_eq!(host_state(&env.lab, host).await, before, "from {step}");
        assert_eq!(moved_data_dirs(&env.lab, host).await, expected_data_dirs(&cluster_tokens), "from {step}");
    }
    assert!(cluster_tokens.len() >= 2, "etcd ran before the late steps");
}
