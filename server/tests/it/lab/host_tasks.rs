//! Removing a member whose host is down. The host is cleaned up on the next contact, unless its etcd may belong to
//! another cluster.

use super::TIMEOUT;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::lab::LabHost;
use quorate_testkit::until::{until, until_some};
use reqwest::StatusCode;
use serde_json::{Value, json};

impl LabCluster {
    /// Returns the index of a follower's host.
    async fn follower_index(&self) -> usize {
        (self.leader_index().await + 1) % self.env.lab.hosts().len()
    }

    /// Powers off a member's host and removes the member. Returns the API path of the host's task list, and the one
    /// task in it.
    async fn power_off_and_remove_member(&self, host_index: usize) -> (String, Value) {
        let dead_host = self.host(host_index);
        let id = self.member_id(dead_host).await;
        self.env.lab.kill(dead_host).await;
        self.wait_until_unreachable(dead_host).await;
        let removed = self.run("remove_member", json!({"cluster": self.id, "member": id})).await;
        self.wait_healthy(2).await;
        let path = format!("/hosts/{}/tasks", self.env.host_ids[host_index]);
        let tasks = self.env.app.get(&path).await;
        assert_eq!(tasks.as_array().map(Vec::len), Some(1), "{tasks}");
        let task = tasks[0].clone();
        assert_eq!((&task["member"], &task["left_by"]), (&json!(dead_host.name), &removed["summary"]["id"]), "{task}");
        (path, task)
    }

    async fn unit_state(&self, host: &LabHost) -> String {
        self.env.lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd; true").await
    }

    async fn has_audit_record(&self, action: &str, actor: &str, object: &str) -> bool {
        let is_match = |e: &Value| e["action"] == action && e["actor"] == actor && e["object"] == object;
        self.env.app.get("/audit").await["events"].items().any(is_match)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_removal_is_finished_when_the_dead_host_returns() {
    let cluster = LabCluster::with_members(3).await;
    let host_index = cluster.follower_index().await;
    let dead_host = cluster.host(host_index);
    let (path, task) = cluster.power_off_and_remove_member(host_index).await;
    assert_eq!(task["problem"], "", "{task}");

    cluster.env.lab.start(dead_host).await;
    until(TIMEOUT, "the task is done", async || cluster.env.app.get(&path).await == json!([])).await;
    let operation = until_some(TIMEOUT, "the cleanup operation exists", async || {
        let operations = cluster.env.app.get("/operations").await;
        operations.items().find(|o| o["kind"] == "finish_removal").cloned()
    })
    .await;
    let finished = cluster.env.app.wait_done(&text(&operation["id"]), TIMEOUT).await;
    assert_eq!(finished["summary"]["actor"], "console", "{}", finished["summary"]);
    assert_eq!(cluster.unit_state(dead_host).await, "inactive\ndisabled\n");
    let moved_data = format!("ls /var/lib/etcd; ls /var/lib/etcd/aside-{}/member", text(&task["token"]));
    let moved_data = cluster.env.lab.exec(dead_host, &moved_data).await;
    assert!(moved_data.contains("snap") && !moved_data.lines().any(|line| line == "member"), "{moved_data}");
    let title = text(&finished["summary"]["title"]);
    for action in ["operation.start", "operation.done"] {
        assert!(cluster.has_audit_record(action, "console", &title).await, "{action} {title}");
    }
    cluster.wait_healthy(2).await;

    // The host can now take a new member.
    cluster.run("add_member", cluster.add_member_params(host_index)).await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_deferred_member_cleanup_leaves_an_etcd_with_another_member_name_untouched() {
    let cluster = LabCluster::with_members(3).await;
    let host_index = cluster.follower_index().await;
    let dead_host = cluster.host(host_index);
    // A running etcd does not reread its configuration file.
    cluster.env.lab.exec(dead_host, "sed -i \"s/^name:.*/name: 'another'/\" /etc/etcd/etcd.conf").await;
    let (path, task) = cluster.power_off_and_remove_member(host_index).await;
    cluster.env.lab.start(dead_host).await;
    let tasks = cluster.env.app.wait_for(&path, |tasks| !tasks[0]["problem"].expect_str().is_empty()).await;
    let problem = text(&tasks[0]["problem"]);
    assert!(problem.contains("another"), "{problem}");
    assert!(cluster.unit_state(dead_host).await.ends_with("enabled\n"));
    cluster.env.lab.exec(dead_host, "test -d /var/lib/etcd/member").await;
    let plan = cluster.plan("finish_removal", json!({"task": task["id"]})).await;
    let failed = plan["checks"].find_by("verdict", "fail");
    assert_eq!(failed["name"], "whose_etcd");

    let task_path = format!("{path}/{}", text(&task["id"]));
    cluster.env.app.try_delete(&task_path).await.assert_status(StatusCode::NO_CONTENT);
    assert_eq!(cluster.env.app.get(&path).await, json!([]));
    let audit = cluster.env.app.get("/audit").await;
    let is_forget_event = |e: &Value| e["action"] == "host_task.forget" && e["object"] == *dead_host.name;
    assert!(audit["events"].items().any(is_forget_event), "{audit}");
    cluster.env.app.try_delete(&task_path).await.assert_status(StatusCode::NOT_FOUND);
}
