//! Adding, removing, replacing and restarting members on real hosts, through the public API.

use super::TIMEOUT;
use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt, failed_checks};
use quorate_testkit::lab::LabHost;
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn cluster_is_healthy_after_membership_changes_a_leader_transfer_and_a_rolling_restart() {
    let cluster = LabCluster::with_members(2).await;
    let hosts = cluster.env.lab.hosts();

    let added = cluster.run("add_member", cluster.add_member_params(2)).await;
    assert!(added["log"].items().all(|e| e["kind"] != "failed"), "{}", added["log"]);
    cluster.env.assert_installed().await;
    cluster.assert_initial_cluster(&[&hosts[0], &hosts[1], &hosts[2]]).await;
    cluster.wait_healthy(3).await;
    let new_member = cluster.member(&hosts[2]).await.expect("member");
    assert_eq!(text(&new_member["role"]), "voter");
    assert_eq!(text(&new_member["host"]), cluster.env.host_ids[2]);

    let id = cluster.member_id(&hosts[2]).await;
    cluster.run("move_leader", json!({"cluster": cluster.id, "member": id})).await;
    until(TIMEOUT, "the view shows the new leader", async || cluster.view().await["leader"] == *id).await;

    let before = cluster.exec(2, "systemctl show --property=MainPID etcd").await;
    cluster.run("rolling_restart", cluster.params()).await;
    assert_ne!(cluster.exec(2, "systemctl show --property=MainPID etcd").await, before);
    cluster.wait_healthy(3).await;

    // Remove the leader.
    let leader_index = cluster.leader_index().await;
    let leader = hosts[leader_index].clone();
    let remaining: Vec<&LabHost> = hosts.iter().filter(|h| h.name != leader.name).collect();
    let id = cluster.member_id(&leader).await;
    cluster.run("remove_member", json!({"cluster": cluster.id, "member": id})).await;
    cluster.wait_healthy(2).await;
    cluster.assert_initial_cluster(&remaining).await;
    let host_state = cluster.env.lab.exec(&leader, "systemctl is-active etcd; systemctl is-enabled etcd; true").await;
    assert_eq!(host_state, "inactive\ndisabled\n");
    let moved_data = cluster.env.lab.exec(&leader, "ls /var/lib/etcd; ls /var/lib/etcd/aside-*/member").await;
    assert!(moved_data.contains("snap") && !moved_data.lines().any(|line| line == "member"), "{moved_data}");

    // The removed member's host can take a new member.
    cluster.run("add_member", cluster.add_member_params(leader_index)).await;
    cluster.wait_healthy(3).await;
    assert_ne!(cluster.member_id(&leader).await, id);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_adds_exactly_one_member_despite_crashes_in_every_step() {
    let mut cluster = LabCluster::with_members(2).await;
    let plan = cluster.plan("add_member", cluster.add_member_params(2)).await;
    let operation = cluster.env.app.start_operation("add_member", plan["params"].clone()).await;
    sigkill_in_every_step(&mut cluster.env, &operation).await;
    cluster.wait_healthy(3).await;
    cluster.env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_is_fully_rolled_back_from_its_last_step() {
    let cluster = LabCluster::with_members(2).await;
    let hosts = cluster.env.lab.hosts();
    let spare = &hosts[2];
    let before = cluster.exec(0, "cat /etc/etcd/etcd.conf").await;
    // Make another member's configuration read-only. The write fails after the new member has been promoted.
    cluster.exec(1, "chattr +i /etc/etcd/etcd.conf || mount --bind -o ro /etc/etcd /etc/etcd").await;
    let operation = cluster.env.app.run_until("stuck", "add_member", cluster.add_member_params(2)).await;
    cluster.wait_healthy(3).await;
    cluster.exec(1, "chattr -i /etc/etcd/etcd.conf; umount /etc/etcd 2>/dev/null; true").await;
    cluster.env.app.roll_back(&operation).await;
    cluster.wait_healthy(2).await;
    assert_eq!(cluster.exec(0, "cat /etc/etcd/etcd.conf").await, before);
    let host_state = cluster.env.lab.exec(spare, "systemctl is-active etcd; ls /usr/bin/etcd 2>&1; true").await;
    assert!(host_state.starts_with("inactive") && host_state.contains("No such file"), "{host_state}");
    let rows = cluster.env.app.get("/hosts").await;
    let row = rows.items().find(|row| row["name"] == spare.name).cloned().expect("row");
    assert!(row["cluster"].is_null() && row["operation"].is_null(), "{row}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_dead_member_can_be_removed_but_a_member_needed_for_quorum_cannot() {
    let cluster = LabCluster::with_members(3).await;
    let hosts = cluster.env.lab.hosts();
    let (needed, dead) = (cluster.member_id(&hosts[0]).await, &hosts[2]);
    let id = cluster.member_id(dead).await;
    cluster.env.lab.kill(dead).await;
    cluster.wait_until_unreachable(dead).await;

    // Quorum now needs both healthy members, and etcd 3.5.16 cannot add a member in this state.
    let plan = cluster.plan("remove_member", json!({"cluster": cluster.id, "member": needed})).await;
    assert!(failed_checks(&plan)[0]["answer"].expect_str().contains("writes would stop"), "{}", plan["checks"]);
    let start = json!({"kind": "remove_member", "params": plan["params"], "digest": plan["digest"], "confirm": "demo"});
    cluster.env.app.try_post("/operations", start).await.assert_status(StatusCode::CONFLICT);

    // The dead member can be removed although its host is down.
    cluster.run("remove_member", json!({"cluster": cluster.id, "member": id})).await;
    cluster.wait_healthy(2).await;
    assert!(cluster.member(dead).await.is_none());

    // The host returns with its old etcd, which finds that it was removed and does not rejoin.
    cluster.env.lab.start(dead).await;
    until(TIMEOUT, "the host responds", async || {
        let facts = format!("/hosts/{}/facts", cluster.env.host_ids[2]);
        cluster.env.app.try_post(&facts, json!({})).await.0.is_success()
    })
    .await;
    cluster.wait_healthy(2).await;
    assert!(cluster.member(dead).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_is_replaced_on_its_own_host() {
    let cluster = LabCluster::with_members(3).await;
    let hosts = cluster.env.lab.hosts();
    let (broken, id) = (&hosts[2], cluster.member_id(&hosts[2]).await);
    cluster.env.lab.exec(broken, "systemctl stop etcd; rm -rf /var/lib/etcd/member/wal; systemctl disable etcd").await;
    cluster.wait_until_unreachable(broken).await;
    cluster.run("replace_member", cluster.replace_member_params(&id, 2)).await;
    cluster.wait_healthy(3).await;
    cluster.env.assert_installed().await;
    assert_ne!(cluster.member_id(broken).await, id);
    cluster.assert_initial_cluster(&[&hosts[0], &hosts[1], &hosts[2]]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drift_is_repaired_settings_are_changed_and_the_cluster_is_uninstalled() {
    let cluster = LabCluster::with_members(3).await;
    let hosts = cluster.env.lab.hosts();
    let drift = async || {
        let report = cluster.get("/configurations").await;
        let drift_items =
            |member: &Value| -> Vec<String> { member["drift"].items().map(|d| text(&d["what"])).collect() };
        let mut drifted: Vec<(String, Vec<String>)> =
            report.items().map(|m| (text(&m["name"]), drift_items(m))).collect();
        drifted.retain(|(_, drift)| !drift.is_empty());
        drifted
    };
    assert_eq!(drift().await, []);
    let break_script = "sed -i s/^quota-backend-bytes:.*/quota-backend-bytes:\\ 99999999/ /etc/etcd/etcd.conf; \
                 chown root:root /etc/etcd/etcd.conf; systemctl disable etcd; \
                 echo [Service] >/etc/systemd/system/etcd.service.d/quorate.conf";
    cluster.exec(1, break_script).await;
    let report = drift().await;
    let expected = ["quota-backend-bytes", "drop-in", "owner", "enabled"].map(str::to_owned).to_vec();
    assert_eq!(report, [(hosts[1].name.clone(), expected)]);
    cluster.run("repair_drift", cluster.params()).await;
    assert_eq!(drift().await, []);
    cluster.env.assert_installed().await;

    // Shared settings are written to every host, and each member reads them when it restarts.
    let pid = async |host: &LabHost| cluster.env.lab.exec(host, "systemctl show --property=MainPID etcd").await;
    let mut before = Vec::new();
    for host in hosts {
        before.push(pid(host).await);
    }
    let params = json!({"cluster": cluster.id, "settings": {"quota": "4294967296", "log_level": "warn"}});
    cluster.run("edit_settings", params).await;
    for (host, before) in hosts.iter().zip(before) {
        let lines = cluster.env.lab.exec(host, "grep -E ^quota-backend-bytes\\|^log-level /etc/etcd/etcd.conf").await;
        assert_eq!(lines, "quota-backend-bytes: 4294967296\nlog-level: 'warn'\n");
        assert_ne!(pid(host).await, before, "{} was restarted", host.name);
    }
    until(TIMEOUT, "the view shows the quota", async || cluster.view().await["quota"] == "4294967296").await;

    cluster.run("uninstall_cluster", cluster.params()).await;
    assert_eq!(cluster.env.app.get("/clusters").await, json!([]));
    for host in hosts {
        let host_state =
            cluster.env.lab.exec(host, "systemctl is-active etcd; ls -d /var/lib/etcd/aside-*/member; true").await;
        assert!(host_state.starts_with("inactive") && host_state.contains("/member"), "{host_state}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_removal_with_etcdctl_is_detected_by_the_cluster_view_and_planner() {
    let cluster = LabCluster::with_members(3).await;
    let hosts = cluster.env.lab.hosts();
    let id = cluster.member_id(&hosts[2]).await;
    // etcd rejects the removal until all voters have been connected for five seconds.
    until(TIMEOUT, "etcdctl removes the member", async || {
        cluster.env.lab.try_exec(&hosts[0], &format!("etcdctl member remove {id}")).await.status.success()
    })
    .await;
    until(TIMEOUT, "the view drops the member", async || cluster.member(&hosts[2]).await.is_none()).await;
    let member = cluster.member_id(&hosts[0]).await;
    // Retry, because the removed member may have been the leader, and planning needs a leader to confirm the member
    // list.
    until(TIMEOUT, "the plan names the removed member", async || {
        let plan = cluster.plan("rolling_restart", json!({"cluster": cluster.id, "members": [member]})).await;
        plan["checks"].items().any(|c| c["name"] == "expected_members" && text(&c["answer"]).contains(&hosts[2].name))
    })
    .await;
    // The removed member's ID is now unknown.
    let (status, response) =
        cluster.env.app.try_plan("remove_member", json!({"cluster": cluster.id, "member": id})).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{response}");

    // The host joins again, although it still has the removed member's data.
    cluster.run("add_member", cluster.add_member_params(2)).await;
    cluster.wait_healthy(3).await;
    cluster.exec(2, "test -f /var/lib/etcd/aside-*/member/snap/db").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_plans_report_a_zone_risk_and_omit_the_console_as_a_client() {
    let cluster = LabCluster::with_hosts(4, 3).await;
    for (id, zone) in cluster.env.host_ids.iter().zip(["a", "b", "c", "a"]) {
        cluster.env.app.post("/hosts/labels", json!({"hosts": [id], "set": [format!("zone={zone}")]})).await;
    }
    let warnings = cluster.plan("add_member", cluster.add_member_params(3)).await["warnings"].to_string();
    assert!(warnings.contains("losing the zone a loses quorum"), "{warnings}");

    let removal = json!({"cluster": cluster.id, "member": cluster.member_id(cluster.host(0)).await});
    let warnings = cluster.plan("remove_member", removal).await["warnings"].to_string();
    assert!(!warnings.contains("currently connected"), "{warnings}");
}
