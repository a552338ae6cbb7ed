//! Members and hosts that do not respond. Their silence must not count as evidence.

use super::*;

impl LabCluster {
    /// Makes a host drop its packets to `address` with the action `add`, or send them again with `del`.
    async fn blackhole(&self, action: &str, index: usize, address: &str) {
        self.exec(index, &format!("ip route {action} blackhole {address}/32")).await;
    }

    async fn cut_from_console(&self, index: usize) {
        self.blackhole("add", index, self.env.lab.console_address()).await;
    }

    async fn reconnect_to_console(&self, index: usize) {
        self.blackhole("del", index, self.env.lab.console_address()).await;
    }

    /// Writes seven keys to the second and third member, and cuts their power once the console has polled the result.
    /// Returns their revision.
    async fn write_and_lose_the_majority(&self) -> String {
        let script = "for i in $(seq 7); do /root/client/etcdctl put /late/$i x -w json; done | tail -n 1";
        let response: Value = serde_json::from_str(&self.exec(1, script).await).expect("a JSON response");
        let revision = response["header"]["revision"].to_string();
        let is_polled = |view: &Value| view["members"].items().any(|member| member["status"]["revision"] == revision);
        self.env.app.wait_for(&format!("/clusters/{}", self.id), is_polled).await;
        for index in [1, 2] {
            self.env.lab.kill(self.host(index)).await;
        }
        revision
    }

    /// The count is a lower bound, which each uncommitted entry in the survivor's WAL reduces.
    async fn assert_recovery_loses(&self, revision: &str) {
        let plan = self.plan("rescue_cluster", json!({"cluster": self.id, "unfenced": &self.env.host_ids[1..]})).await;
        let warnings = plan["warnings"].to_string();
        assert!(
            warnings.contains(&format!("observed revision {revision}; ")) && warnings.contains("loses at least"),
            "{warnings}"
        );
    }

    /// Cuts the power of the second and third member, and runs a recovery up to its confirmation.
    async fn lose_the_majority_and_recover(&self) -> String {
        for index in [1, 2] {
            self.env.lab.kill(self.host(index)).await;
        }
        let params = json!({"cluster": self.id, "unfenced": &self.env.host_ids[1..]});
        self.env.app.run_until("waiting", "rescue_cluster", params).await
    }

    /// Applies the action, asserts that the recovery pauses for an excluded host, and returns the reason.
    async fn assert_opening_pauses(&self, operation: &str, action: &str) -> String {
        self.env.app.apply_action(operation, action).await;
        let reason = text(&self.env.app.wait_and_assert_state(operation, "stuck").await["summary"]["reason"]);
        assert!(reason.contains("an excluded host responded during the recovery"), "{reason}");
        reason
    }

    async fn wait_for_alert(&self, code: &str) {
        self.env.app.wait_for("/alerts", |alerts| alerts.items().any(|alert| alert["finding"]["code"] == code)).await;
    }

    async fn replacement_params(&self, index: usize, spare: usize) -> Value {
        self.replace_member_params(&text(&self.node_view(index).await["id"]), spare)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_only_the_console_cannot_reach_is_working() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let writer = cluster.start_writer();
    cluster.cut_from_console(2).await;

    let finding =
        cluster.wait_for_finding(|finding| finding["code"] == "member_unreachable" || !finding["fix"].is_null()).await;
    assert!(finding["fix"].is_null(), "{finding}");
    let verdict =
        format!("Working, according to {} and {}. The console cannot reach it.", cluster.node(0), cluster.node(1));
    cluster.wait_for_finding(|finding| text(&finding["evidence"]).starts_with(&verdict)).await;
    assert!(cluster.get("/status").await.to_string().contains("member_unreachable"));

    cluster.reconnect_to_console(2).await;
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_working_members_behind_a_broken_route_are_neither_replaced_nor_recovered() {
    let cluster = LabCluster::adopted(CURRENT_LAYOUT, 4, 3).await;
    let (writer, leader) = (cluster.start_writer(), cluster.leader_index().await);
    let follower = (leader + 1) % 3;
    cluster.cut_from_console(follower).await;
    let plan = cluster.plan("replace_member", cluster.replacement_params(follower, 3).await).await;
    assert_check(&plan, "death", "fail", "Working, according to");

    cluster.cut_from_console(leader).await;
    cluster.wait_for_alert("unreachable").await;
    let findings = json!(cluster.diagnose().await);
    assert!(findings.items().all(|finding| finding["fix"].is_null()), "{findings:#}");
    assert!(text(&findings.find_by("code", "unreachable")["evidence"]).contains("the cluster has quorum"));

    for index in [leader, follower] {
        cluster.exec(index, "systemctl stop etcd").await;
    }
    cluster.wait_for_alert("no_quorum").await;
    for index in [leader, follower] {
        cluster.reconnect_to_console(index).await;
        cluster.exec(index, "systemctl start etcd").await;
    }
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_reboots_and_power_cuts_get_no_replacement_and_leave_no_finding() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let (lab, writer) = (&cluster.env.lab, cluster.start_writer());

    // Each cut causes an election, and at least one host is cut twice.
    for _ in 0..4 {
        let leader = cluster.leader_index().await;
        lab.kill(cluster.host(leader)).await;
        let finding =
            cluster.wait_for_finding(|finding| text(&finding["evidence"]).contains("host is unreachable")).await;
        assert!(finding["fix"].is_null(), "{finding}");
        lab.start(cluster.host(leader)).await;
        cluster.wait_healthy(3).await;
    }

    cluster.get("/activity").await;
    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_death_during_a_connection_leak_alerts_and_the_lost_member_is_replaced() {
    let cluster = LabCluster::adopted(CURRENT_LAYOUT, 4, 3).await;
    let (lab, writer) = (&cluster.env.lab, cluster.start_writer());
    let thresholds = json!({"thresholds": {"member_lost_minutes": 1, "client_connections": 100}});
    assert!(cluster.put("/finding-settings", thresholds).await.0.is_success());
    let leak =
        format!("for i in $(seq 300); do exec {{fd}}<>/dev/tcp/{}/2379; done; sleep 600", cluster.host(0).address);
    cluster.exec(3, &format!("echo '{leak}' >/root/leak; systemd-run bash /root/leak")).await;
    cluster.get("/activity").await;
    cluster.wait_for_alert("connection_leak").await;

    let killed_at = Instant::now();
    lab.kill(cluster.host(0)).await;
    cluster.wait_for_alert("member_down").await;
    cluster.wait_for_finding(|finding| finding["fix"] == "replace_member").await;
    assert!(killed_at.elapsed() >= Duration::from_secs(60));

    cluster.run("replace_member", cluster.replacement_params(0, 3).await).await;
    writer.assert_members_have_all_writes(&lab.hosts()[1..], ETCD_3_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_replacement_keeps_a_member_that_came_back_after_the_review() {
    let mut cluster = LabCluster::adopted(CURRENT_LAYOUT, 4, 3).await;
    let (writer, params) = (cluster.start_writer(), cluster.replacement_params(2, 3).await);
    cluster.env.lab.kill(cluster.host(2)).await;
    cluster.wait_for_voters(2, 3).await;
    let operation = cluster.env.app.start_operation("replace_member", params).await;
    cluster.env.app.kill().await;

    // Only its peers can tell that the member is back.
    cluster.env.lab.start(cluster.host(2)).await;
    cluster.cut_from_console(2).await;
    cluster.exec(2, "systemctl start etcd").await;
    cluster.env.app.launch().await;
    let detail = cluster.env.app.wait_and_assert_state(&operation, "stuck").await;
    assert!(text(&detail["summary"]["reason"]).contains("is working again"), "{}", detail["summary"]);

    cluster.reconnect_to_console(2).await;
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_site_that_is_cut_off_is_not_declared_off_and_its_writes_survive_a_recovery() {
    let env = LabEnv::with_login(5, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", MIRROR_URL)]).await;
    env.lab.build_layout(CURRENT_LAYOUT, 5).await;
    for (id, zone) in env.host_ids.iter().zip(["a", "a", "b", "b", "b"]) {
        assert!(env.app.try_put(&format!("/hosts/{id}/labels"), json!([format!("zone={zone}")])).await.0.is_success());
    }
    let params = env.adopt_params().await;
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(5).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    for index in 2..5 {
        lab.partition(cluster.host(index), &[cluster.host(0), cluster.host(1)]).await;
        cluster.cut_from_console(index).await;
    }

    let finding =
        cluster.wait_for_finding(|finding| finding["code"] == "no_quorum" && finding["fix"] == "rescue_cluster").await;
    assert!(finding["fix_params"].is_null(), "{finding}");
    cluster.wait_for_finding(|finding| text(&finding["evidence"]).contains("(zone b) may be down, or cut off")).await;
    cluster.recover_quorum_with_first_hosts(2).await;
    cluster.exec(2, "for i in $(seq 61); do /root/client/etcdctl put /site/$i kept; done").await;

    for index in 2..5 {
        lab.heal(cluster.host(index)).await;
        cluster.reconnect_to_console(index).await;
    }
    let finding = cluster.wait_for_finding(|finding| finding["code"] == "split_brain").await;
    assert!(finding["severity"] == "critical" && text(&finding["evidence"]).contains("had 61 revisions"), "{finding}");
    join_all((2..5).map(|index| cluster.wait_until_host_is_idle(index))).await;

    let snapshots = app.get("/snapshots").await;
    let [snapshot] =
        snapshots.items().filter(|snapshot| snapshot["origin"]["from"] == "fenced").collect::<Vec<_>>()[..]
    else {
        panic!("{snapshots:#}")
    };
    assert_eq!(finding["subject"], snapshot["origin"]["recovery"], "each recovery has its own alert");
    let path = format!("/snapshots/{}", text(&snapshot["id"]));
    let verified = app.wait_for_or_fail_on_problem(&path, |snapshot| !snapshot["content"].is_null()).await;
    assert_eq!(verified["content"]["keys"], "61");

    assert!(app.try_put(&format!("{path}/protection"), json!({"protected": false})).await.0.is_success());
    app.wait_for("/findings", |all| all.items().all(|status| status["finding"]["code"] != "split_brain")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_plan_counts_the_last_polled_writes_of_the_lost_members() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    cluster.exec(0, "systemctl stop etcd").await;
    cluster.wait_for_voters(2, 3).await;
    let revision = cluster.write_and_lose_the_majority().await;
    cluster.assert_recovery_loses(&revision).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_pauses_if_the_lost_members_accepted_writes_while_it_waited() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let operation = cluster.lose_the_majority_and_recover().await;

    join_all([1, 2].map(|index| cluster.env.lab.start(cluster.host(index)))).await;
    cluster.wait_for_finding(|finding| text(&finding["evidence"]).contains("have quorum again")).await;
    let revision = cluster.write_and_lose_the_majority().await;

    let reason = cluster.assert_opening_pauses(&operation, "proceed").await;
    assert!(reason.contains(&format!("reached revision {revision},")), "{reason}");

    cluster.env.app.roll_back(&operation).await;
    cluster.assert_recovery_loses(&revision).await;
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_healthy(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_pauses_for_writes_that_no_poll_saw_and_a_rollback_keeps_them() {
    let mut cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    // The rule outlasts the power cut, and hides etcd from the console.
    let rule = format!("ip saddr {} tcp dport 2379-2380 drop;", cluster.env.lab.console_address());
    let hide_etcd = format!(
        "echo 'table ip hidden {{ chain input {{ type filter hook input priority 0; {rule} }}; }}' >/root/hidden.nft
        mkdir -p /etc/systemd/system/etcd.service.d
        printf '[Service]\\nExecStartPre=+nft -f /root/hidden.nft\\n' >/etc/systemd/system/etcd.service.d/hidden.conf
        sync -f /root"
    );
    join_all([1, 2].map(|index| cluster.exec(index, &hide_etcd))).await;
    let operation = cluster.lose_the_majority_and_recover().await;

    join_all([1, 2].map(|index| cluster.env.lab.start(cluster.host(index)))).await;
    until(TIMEOUT, "the lost members have quorum", async || {
        cluster.env.lab.try_exec(cluster.host(1), "/root/client/etcdctl get /incident").await.status.success()
    })
    .await;
    cluster.exec(1, "set -e; for i in $(seq 51); do /root/client/etcdctl put /late/$i kept; done; sleep 20").await;
    join_all([1, 2].map(|index| cluster.env.lab.kill(cluster.host(index)))).await;

    cluster.env.app.restart().await;
    let reason = cluster.assert_opening_pauses(&operation, "proceed").await;
    assert!(reason.contains("its data cannot be read") && !reason.contains("reached revision"), "{reason}");

    cluster.env.lab.start(cluster.host(1)).await;
    let reason = cluster.assert_opening_pauses(&operation, "retry").await;
    assert!(reason.contains("its WAL ends at index"), "{reason}");

    cluster.exec(1, "nft delete table ip hidden").await;
    cluster.env.app.roll_back(&operation).await;
    let read = "/root/client/etcdctl get --prefix /late/ --print-value-only";
    until(TIMEOUT, "the survivor has the writes", async || {
        cluster.env.lab.try_exec(cluster.host(0), read).await.stdout == "kept\n".repeat(51).as_bytes()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_opens_once_it_has_read_a_returned_host_without_newer_data() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let operation = cluster.lose_the_majority_and_recover().await;

    cluster.env.lab.start(cluster.host(1)).await;
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    cluster.wait_until_host_is_idle(1).await;
    cluster.wait_healthy(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_opens_without_a_returned_host_that_it_cannot_read_if_the_user_skips() {
    let (cluster, params) = LabCluster::without_quorum().await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let operation = app.run_until("waiting", "rescue_cluster", params).await;

    lab.start(cluster.host(1)).await;
    lab.fake_program(cluster.host(1), "dd", "echo 'Input/output error' >&2; exit 1").await;
    let reason = cluster.assert_opening_pauses(&operation, "proceed").await;
    assert!(reason.contains("its data cannot be read"), "{reason}");

    lab.kill(cluster.host(1)).await;
    app.finish_with_action(&operation, "skip").await;
    cluster.assert_quorum_recovered().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_any_response_refutes_that_a_host_is_off() {
    let mut cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    cluster.env.app.kill().await;
    cluster.exec(1, "systemctl stop etcd").await;
    cluster.env.lab.inject(cluster.host(1), "slow", &["100"]).await;
    cluster.exec(2, "systemctl stop etcd ssh").await;
    cluster.env.app.launch().await;

    let plan =
        cluster.plan("rescue_cluster", json!({"cluster": cluster.id, "unfenced": &cluster.env.host_ids[1..]})).await;
    for index in [1, 2] {
        assert_check(
            &plan,
            "fenced",
            "fail",
            &format!("{} was declared powered off or isolated, but", cluster.host(index).name),
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_requirements_check_that_cannot_run_is_a_warning() {
    let cluster = LabCluster::adopted(CURRENT_LAYOUT, 1, 1).await;
    let fail_the_probe = r#"case "$*" in *'for program; do command -v'*) exit 1 ;; esac; exec /usr/bin/timeout "$@""#;
    cluster.env.lab.fake_program(cluster.host(0), "timeout", fail_the_probe).await;
    cluster.exec(0, "pkill -u ops sshd").await;
    assert_check(
        &cluster.plan("rolling_restart", cluster.params()).await,
        "requirements",
        "warn",
        "could not be checked",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_wait_for_a_free_ssh_session_is_not_the_silence_of_a_host() {
    let mut cluster = LabCluster::adopted(CURRENT_LAYOUT, 1, 1).await;
    cluster.exec(0, "echo 'MaxSessions 2' >/etc/ssh/sshd_config.d/limit.conf; systemctl restart ssh").await;
    cluster
        .env
        .lab
        .fake_program(cluster.host(0), "uname", r#"[ "$1" != -m ] || sleep 8; exec /usr/bin/uname "$@""#)
        .await;
    cluster.env.app.restart().await;

    let path = format!("/clusters/{}/diagnosis", cluster.id);
    let diagnose_after = async |seconds| {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        cluster.env.app.post(&path, json!({})).await
    };
    for diagnosis in join_all([0, 0, 2].map(&diagnose_after)).await {
        assert_eq!(diagnosis["members"][0]["problem"], "", "{diagnosis:#}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_outage_with_refused_sudo_offers_no_recovery() {
    let mut cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    // A running console would keep its root shells.
    cluster.env.app.kill().await;
    for index in [1, 2] {
        cluster.exec(index, "systemctl stop etcd; rm /etc/sudoers.d/lab").await;
    }
    cluster.env.app.launch().await;

    let is_explained =
        |finding: &Value| finding["code"] == "no_quorum" && text(&finding["evidence"]).contains("Correct this error");
    let finding = cluster.wait_for_finding(is_explained).await;
    assert!(finding["fix"].is_null() && text(&finding["problem"]).contains("sudo"), "{finding}");
}
