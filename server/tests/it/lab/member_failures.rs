//! Failures during a membership change. When a host dies or is partitioned midway, the cluster stays available, and the
//! operation reports the cause and continues after the repair.

use super::TIMEOUT;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};

impl LabCluster {
    /// Starts an operation and aborts the console just before the effects of step `key`. Then runs `while_console_down`,
    /// restarts the console and returns the operation ID.
    async fn interrupt_before_step(
        &mut self,
        kind: &str,
        params: Value,
        key: &str,
        while_console_down: impl AsyncFn(&Self),
    ) -> String {
        let plan = self.plan(kind, params.clone()).await;
        let step = plan["steps"].items().position(|step| step["key"] == key).expect(key);
        // Each earlier step writes two log entries. Abort after the first entry of this step.
        self.env.app.restart_with_abort(2 * step + 1).await;
        let operation = self.env.app.start_operation(kind, params).await;
        self.env.app.wait_for_exit(TIMEOUT).await;
        while_console_down(self).await;
        self.env.app.launch_without_abort().await;
        operation
    }

    /// Waits until the operation pauses, and asserts that its reason contains `expected`.
    async fn assert_paused(&self, operation: &str, expected: &str) {
        let paused = self.env.app.wait_and_assert_state(operation, "stuck").await;
        let reason = text(&paused["summary"]["reason"]);
        assert!(reason.contains(expected), "{reason}");
        assert!(paused["choices"].as_array().expect("choices").contains(&json!("retry")), "{}", paused["choices"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_survives_the_loss_of_the_new_host() {
    let mut cluster = LabCluster::with_members(2).await;
    let spare = cluster.env.lab.hosts()[2].clone();
    // Power off before etcd starts: the learner is listed but not running.
    let power_off = async |cluster: &LabCluster| cluster.env.lab.kill(&spare).await;
    let mut add = cluster.add_member_params(2);
    // Force a download, because by default a host that already has the binaries gets no archive.
    add["source"] = json!({"from": "download"});
    let operation =
        cluster.interrupt_before_step("add_member", add.clone(), &format!("start_{}", spare.name), power_off).await;
    cluster.assert_paused(&operation, &spare.name).await;
    cluster.wait_for_voters(2, 2).await;
    cluster.env.lab.start(&spare).await;
    cluster.env.app.finish_with_action(&operation, "retry").await;
    cluster.wait_healthy(3).await;
    cluster.env.assert_installed().await;
    cluster.remove_member(&spare).await;

    // Power off during catch-up: the operation waits, and continues when the host is back.
    let operation =
        cluster.interrupt_before_step("add_member", add.clone(), &format!("catch_up_{}", spare.name), power_off).await;
    cluster.wait_for_voters(2, 2).await;
    cluster.env.lab.start(&spare).await;
    cluster.env.app.wait_done(&operation, TIMEOUT).await;
    cluster.wait_healthy(3).await;
    cluster.remove_member(&spare).await;

    // Power off after the promotion: two of three voters are still a quorum.
    let operation = cluster.interrupt_before_step("add_member", add, "verify", power_off).await;
    cluster.assert_paused(&operation, &spare.name).await;
    cluster.wait_for_voters(2, 3).await;
    cluster.env.lab.start(&spare).await;
    cluster.env.app.finish_with_action(&operation, "retry").await;
    cluster.wait_healthy(3).await;
    cluster.env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_pauses_while_the_former_leader_is_down() {
    let mut cluster = LabCluster::with_hosts(4, 3).await;
    let hosts = cluster.env.lab.hosts().to_vec();
    let (leader, spare) = (hosts[cluster.leader_index().await].clone(), &hosts[3]);
    let power_off = async |cluster: &LabCluster| cluster.env.lab.kill(&leader).await;
    let add = cluster.add_member_params(3);
    let operation = cluster.interrupt_before_step("add_member", add, &format!("add_{}", spare.name), power_off).await;
    cluster.assert_paused(&operation, &format!("returned no hash ({}:", leader.name)).await;
    cluster.wait_for_voters(2, 3).await;
    assert!(cluster.member(spare).await.is_none());
    cluster.env.lab.start(&leader).await;
    cluster.wait_healthy(3).await;
    cluster.env.app.finish_with_action(&operation, "retry").await;
    cluster.wait_healthy(4).await;
    cluster.env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_partition_blocks_a_member_removal_and_the_member_keeps_running() {
    let mut cluster = LabCluster::with_members(3).await;
    let hosts = cluster.env.lab.hosts().to_vec();
    let leader_index = cluster.leader_index().await;
    let (leader, leaving) = (hosts[leader_index].clone(), hosts[(leader_index + 1) % 3].clone());
    let others: Vec<_> = hosts.iter().filter(|host| host.name != leader.name).collect();
    let partition = async |cluster: &LabCluster| cluster.env.lab.partition(&leader, &others).await;
    let id = cluster.member_id(&leaving).await;
    let remove = json!({"cluster": cluster.id, "member": id});
    let operation =
        cluster.interrupt_before_step("remove_member", remove, &format!("remove_{}", leaving.name), partition).await;
    cluster.assert_paused(&operation, "writes would stop").await;
    cluster.wait_for_voters(2, 3).await;
    let state = cluster.env.lab.exec(&leaving, "systemctl is-active etcd; systemctl is-enabled etcd").await;
    assert_eq!(state, "active\nenabled\n", "a rejected removal must not stop the member");
    for host in &hosts {
        cluster.env.lab.heal(host).await;
    }
    cluster.wait_healthy(3).await;
    cluster.env.app.finish_with_action(&operation, "retry").await;
    cluster.wait_healthy(2).await;
    assert!(cluster.member(&leaving).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_detects_a_peer_port_blocked_in_one_direction() {
    let cluster = LabCluster::with_members(2).await;
    let hosts = cluster.env.lab.hosts();
    let block = |from: &str| {
        format!(
            "nft add table inet blocked && nft 'add chain inet blocked in {{ type filter hook input priority 0; }}' && \
             nft add rule inet blocked in ip saddr {from} tcp dport 2380 drop"
        )
    };
    let failed_check_messages = async || -> Vec<String> {
        let plan = cluster.plan("add_member", cluster.add_member_params(2)).await;
        plan["checks"]
            .items()
            .filter(|c| c["verdict"] == "fail")
            .map(|c| format!("{}: {}", c["subject"], c["answer"]))
            .collect()
    };
    assert_eq!(failed_check_messages().await, Vec::<String>::new());
    for (blocked, from) in [(&hosts[0], &hosts[2]), (&hosts[2], &hosts[0])] {
        cluster.env.lab.exec(blocked, &block(&from.address)).await;
        let failures = failed_check_messages().await;
        assert_eq!(failures.len(), 1, "{failures:?}");
        let names_both_hosts = [&blocked.name, &from.name].iter().all(|name| failures[0].contains(name.as_str()));
        assert!(names_both_hosts && failures[0].contains("2380"), "{failures:?}");
        cluster.env.lab.exec(blocked, "nft delete table inet blocked").await;
    }
    assert_eq!(failed_check_messages().await, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_is_added_on_a_mounted_data_directory_and_removal_moves_its_data_aside() {
    let cluster = LabCluster::with_members(2).await;
    let spare = cluster.host(2);
    cluster.exec(2, "mkdir /var/lib/etcd && mount -t tmpfs -o size=1g,mode=755 none /var/lib/etcd").await;
    cluster.exec(2, "mkdir -p /var/lib/etcd/member/wal /var/lib/etcd/lost+found").await;
    let plan = cluster.plan("add_member", cluster.add_member_params(2)).await;
    let failed_check = plan["checks"].find_by("verdict", "fail");
    assert!(failed_check.to_string().contains("member/"));
    cluster.exec(2, "mv /var/lib/etcd/member /root/kept").await;

    cluster.run("add_member", cluster.add_member_params(2)).await;
    cluster.wait_healthy(3).await;
    cluster.remove_member(spare).await;
    let listing = cluster.exec(2, "findmnt -n -o FSTYPE /var/lib/etcd; ls /var/lib/etcd | sed s/aside-.*/aside/").await;
    assert_eq!(listing, "tmpfs\naside\nlost+found\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_replacing_one_of_two_dead_members_removes_both_first() {
    let cluster = LabCluster::with_hosts(5, 5).await;
    let hosts = cluster.env.lab.hosts();
    let dead = [&hosts[3], &hosts[4]];
    let id = cluster.member_id(dead[0]).await;
    for host in dead {
        cluster.env.lab.exec(host, "systemctl disable --now etcd; rm -rf /var/lib/etcd/member").await;
    }
    cluster.wait_for_voters(3, 5).await;
    let healthy_member = cluster.member_id(&hosts[0]).await;
    let plan = cluster.plan("remove_member", json!({"cluster": cluster.id, "member": healthy_member})).await;
    assert!(plan["checks"].to_string().contains("writes would stop"), "{}", plan["checks"]);
    cluster.run("replace_member", cluster.replace_member_params(&id, 3)).await;
    cluster.wait_healthy(4).await;
    cluster.run("add_member", cluster.add_member_params(4)).await;
    cluster.wait_healthy(5).await;
    cluster.env.assert_installed().await;
}
