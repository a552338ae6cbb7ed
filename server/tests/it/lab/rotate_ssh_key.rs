//! Rotation of the console's SSH key on real hosts: a jump host without root, a host behind it, and a host that is down
//! and is updated later. Also covers console crashes in every step, and rollback.

use super::crash::sigkill_in_every_step;
use super::jump::block_traffic_from_console;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::{LabHost, logins};
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};

const OPERATION_KIND: &str = "rotate_ssh_key";

impl LabEnv {
    async fn console_public_key(&self) -> String {
        let line = text(&self.app.get("/ssh-key").await["public_key"]);
        line.split(' ').nth(1).expect("key").to_owned()
    }

    /// Counts how often each key occurs in the `authorized_keys` file of `login`.
    async fn count_authorized_keys<const N: usize>(&self, host: &LabHost, login: &str, keys: [&str; N]) -> [usize; N] {
        let file = self.lab.exec(host, &format!("cat /home/{login}/.ssh/authorized_keys")).await;
        keys.map(|key| file.matches(key).count())
    }

    /// Returns whether the console can log in to the host and collect its facts.
    async fn can_connect(&self, id: &str) -> bool {
        self.app.try_post(&format!("/hosts/{id}/facts"), json!({})).await.0 == StatusCode::OK
    }
}

/// Returns the operation's latest output lines for `host`.
fn output_lines<'a>(detail: &'a Value, host: &str) -> Vec<&'a str> {
    let lines = detail["output"].items().filter(|line| line["host"] == host);
    lines.map(|line| line["text"].expect_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_ssh_key_rotation_survives_crashes_and_updates_a_down_host_later() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(3).await;
    lab.allow_forwarding(&lab.hosts()[0]).await;
    let [jump_host, inner_host, offline_host] = std::array::from_fn(|n| lab.hosts()[n].clone());
    let restrict_key_script =
        format!("sed -i 's/^ssh-ed25519/from=\"{}\" &/' /home/ops/.ssh/authorized_keys", jump_host.address);
    lab.exec(&inner_host, &restrict_key_script).await;
    block_traffic_from_console(&lab, &inner_host).await;
    let mut ids: Vec<String> = Vec::new();
    for (host, login) in [(&jump_host, logins::NO_SUDO), (&inner_host, logins::SUDO), (&offline_host, logins::SUDO)] {
        let jump = if host == &inner_host { json!(ids[0]) } else { Value::Null };
        let host_entry = json!({"target": host.target(login), "name": host.name, "jump": jump});
        let id = app.add_host(host_entry).await;
        app.trust_host(&id).await;
        ids.push(id);
    }
    let mut env = LabEnv { app, lab, host_ids: ids, _dir, disk: None };

    let old_key = env.console_public_key().await;
    env.lab.kill(&offline_host).await;
    until(TIMEOUT, "the host is unreachable", async || !env.can_connect(&env.host_ids[2]).await).await;
    let plan = env.app.plan(OPERATION_KIND, json!({})).await;
    let skipped_check = plan["checks"].items().find(|check| check["subject"] == offline_host.name);
    assert_eq!(skipped_check.expect("check")["verdict"], "warn", "{}", plan["checks"]);
    let operation = env.app.start_operation(OPERATION_KIND, json!({})).await;
    sigkill_in_every_step(&mut env, &operation).await;

    let new_key = env.console_public_key().await;
    assert_ne!(new_key, old_key);
    for (host, login, id) in
        [(&jump_host, logins::NO_SUDO, &env.host_ids[0]), (&inner_host, logins::SUDO, &env.host_ids[1])]
    {
        let occurrences = env.count_authorized_keys(host, login, [&new_key, &old_key]).await;
        assert_eq!(occurrences, [1, 0], "on {}", host.name);
        assert!(env.can_connect(id).await, "{}", host.name);
        assert_eq!(env.app.get(&format!("/hosts/{id}")).await["key"], Value::Null);
    }
    let lines = env.lab.exec(&inner_host, "cat /home/ops/.ssh/authorized_keys").await;
    assert!(
        lines.contains(&format!("from=\"{}\" ssh-ed25519 {new_key}", jump_host.address)),
        "the key's options must be kept: {lines}"
    );
    let detail = env.app.get(&format!("/operations/{operation}")).await;
    assert!(
        output_lines(&detail, "").iter().any(|line| line.starts_with(&offline_host.name)),
        "the skipped host is named: {:?}",
        detail["output"]
    );
    let keys = env.app.get("/ssh-keys").await;
    assert_eq!((keys.as_array().map(Vec::len), &keys[0]["hosts"]), (Some(1), &json!([offline_host.name])), "{keys}");
    let old_key_path = format!("/ssh-keys/{}", text(&keys[0]["id"]));
    assert_eq!(env.app.try_delete(&old_key_path).await.0, StatusCode::CONFLICT, "a host still uses the key");

    env.lab.start(&offline_host).await;
    until(TIMEOUT, "the old key still logs in", async || env.can_connect(&env.host_ids[2]).await).await;
    let detail = env.app.run(OPERATION_KIND, json!({"finish": true})).await;
    let occurrences = env.count_authorized_keys(&offline_host, logins::SUDO, [&new_key, &old_key]).await;
    assert_eq!(occurrences, [1, 0], "{:?}", output_lines(&detail, &offline_host.name));
    assert_eq!((env.console_public_key().await, env.app.get("/ssh-keys").await), (new_key, json!([])));
    assert!(env.can_connect(&env.host_ids[2]).await);
    let (status, problem) = env.app.try_plan(OPERATION_KIND, json!({"finish": true})).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "nothing is left to finish: {problem}");
    let audit = env.app.get("/audit").await;
    let rows = audit["events"].as_array().expect("rows");
    for action in ["ssh_key.renew", "ssh_key.delete"] {
        assert!(rows.iter().any(|row| row["action"] == action), "{action}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_restores_the_old_ssh_key_after_hosts_removed_it() {
    let env = LabEnv::new(1).await;
    let host = &env.lab.hosts()[0];
    let before = env.lab.exec(host, "cat /home/ops/.ssh/authorized_keys").await;
    let old_key = env.console_public_key().await;
    // Make the removal of the old key block until the test has cancelled the operation.
    let blocking_mv = "case \"$*\" in */authorized_keys) until [ -e /var/tmp/continue ]; do sleep 0.05; done ;; esac
        exec /bin/mv \"$@\"";
    env.lab.fake_program(host, "mv", blocking_mv).await;
    let operation = env.app.start_operation(OPERATION_KIND, json!({})).await;
    env.app.wait_for_step(&operation, 2, TIMEOUT).await;
    env.app.apply_action(&operation, "cancel").await;
    env.lab.exec(host, "touch /var/tmp/continue").await;
    let stopped = env.app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
    assert_eq!((&stopped["summary"]["state"], &stopped["steps"][2]), (&json!("stuck"), &json!("done")), "{stopped}");
    assert_eq!(env.count_authorized_keys(host, logins::SUDO, [&old_key]).await, [0]);
    let (status, _) =
        env.app.try_delete(&format!("/ssh-keys/{}", text(&env.app.get("/ssh-keys").await[0]["id"]))).await;
    assert_eq!(status, StatusCode::CONFLICT, "the rollback needs the key");
    env.app.roll_back(&operation).await;
    assert_eq!((env.console_public_key().await, env.app.get("/ssh-keys").await), (old_key, json!([])));
    let mut lines: Vec<String> =
        env.lab.exec(host, "cat /home/ops/.ssh/authorized_keys").await.lines().map(str::to_owned).collect();
    let mut original_lines: Vec<&str> = before.lines().collect();
    lines.sort();
    original_lines.sort_unstable();
    assert_eq!(lines, original_lines);
    assert!(env.can_connect(&env.host_ids[0]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn ssh_key_rotation_adds_the_new_key_again_if_another_program_empties_authorized_keys() {
    let env = LabEnv::new(1).await;
    let host = &env.lab.hosts()[0];
    let old_key = env.console_public_key().await;
    // Simulate another program that empties the file just as the old key is removed.
    let mv = "/bin/mv \"$@\" || exit; for last; do :; done; case $last in */authorized_keys) : >\"$last\" ;; esac";
    env.lab.fake_program(host, "mv", mv).await;
    let detail = env.app.run(OPERATION_KIND, json!({})).await;
    let new_key = env.console_public_key().await;
    let (lines, occurrences) =
        (output_lines(&detail, &host.name), env.count_authorized_keys(host, logins::SUDO, [&new_key]).await);
    assert_eq!(occurrences, [1], "{lines:?}");
    assert!(lines.iter().any(|line| line.contains("The key was added again")), "{lines:?}");
    assert_eq!(env.app.get("/ssh-keys").await[0]["hosts"], json!([host.name]));

    env.lab.exec(host, "rm /usr/local/bin/mv").await;
    let detail = env.app.run(OPERATION_KIND, json!({"finish": true})).await;
    let occurrences = env.count_authorized_keys(host, logins::SUDO, [&new_key, &old_key]).await;
    assert_eq!(occurrences, [1, 0], "{:?}", output_lines(&detail, &host.name));
    assert_eq!(env.app.get("/ssh-keys").await, json!([]), "{:?}", output_lines(&detail, &host.name));
}
