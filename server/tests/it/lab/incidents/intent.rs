//! Incidents in which a person or another tool is at work on the hosts.

use super::*;
use crate::ctl::Ctl;
use crate::support::assert_contains_all;
use quorate_testkit::json::ReplyExt;
use std::time::UNIX_EPOCH;

/// The copy blocks with a file open, because nothing reads its output.
const SLOW_COPY: &str = r#"systemd-run --unit=copy sh -c "dd if=$(ls $data/member/wal/*.wal) | sleep 600"
    until ls -l /proc/$(pgrep -f '^dd if=.*wal$')/fd | grep -q 'wal$'; do sleep 0.1; done"#;

incidents! {
    soak_crash_is_not_taken_for_a_deliberate_stop: Incident {
        fault: "drop_in Restart=no; systemctl restart etcd; systemctl kill -s KILL etcd",
        evidence: "etcd last failed on",
        fix: "start_members",
        ..MEMBER_DOWN
    };
}

fn has_evidence(finding: &Value, evidence: &str) -> bool {
    text(&finding["evidence"]).contains(evidence)
}

fn now_millis() -> u64 {
    UNIX_EPOCH.elapsed().expect("a time after 1970").as_millis() as u64
}

impl LabCluster {
    pub(in crate::lab) async fn allow_fixes_after_a_stop(&self) {
        self.put("/finding-settings", json!({"thresholds": {"deliberate_stop_minutes": 0}})).await.assert_success();
    }

    pub(super) async fn wait_for_withheld_fix(&self, reason: &str) {
        let finding = self.wait_for_finding(|finding| has_evidence(finding, reason)).await;
        assert!(finding["fix"].is_null(), "{finding:#}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_stopped_member_is_not_started_while_its_data_is_copied() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    let (app, before) = (&cluster.env.app, now_millis());
    cluster.exec(1, "systemctl stop etcd").await;
    let (stop, after) = (format!("Somebody stopped etcd on {} at 20", cluster.node(1)), now_millis());

    let finding = cluster.wait_for_finding(|f| f["fix"] == "start_members" && has_evidence(f, &stop)).await;
    let plan_start = async || cluster.plan("start_members", finding["fix_params"].clone()).await;
    assert_check(&plan_start().await, "last_exit", "warn", &stop);

    app.wait_for(&format!("/clusters/{}", cluster.id), |view| view.to_string().contains("stopped_at")).await;
    let member = cluster.node_view(1).await;
    let stopped_at = member["verdict"]["stopped_at"].as_u64().unwrap();
    assert!((before..after + 5000).contains(&stopped_at), "{stopped_at} is not between {before} and {after}");

    cluster.run_script(1, SLOW_COPY).await;
    cluster.wait_for_withheld_fix("its data is in use by dd (PID").await;
    assert_check(&plan_start().await, "next_start", "fail", "in use by dd");
    let restart = cluster.plan("rolling_restart", json!({"cluster": cluster.id, "members": [member["id"]]})).await;
    assert_check(&restart, "next_start", "fail", "in use by dd");
    assert_contains_all(&restart["warnings"].to_string(), &[&stop]);

    // This copy begins after the plan, while a repair runs its first step.
    cluster.exec(1, "systemctl stop copy; chown -R root: /var/lib/etcd/member").await;
    let chown = format!("data=/var/lib/etcd; if mkdir /root/copied; then {SLOW_COPY}; fi; exec /usr/bin/chown \"$@\"");
    cluster.env.lab.fake_program(cluster.host(1), "chown", &chown).await;
    let repair = app.start_operation("repair_drift", cluster.params()).await;
    let paused = app.wait_and_assert_state(&repair, "stuck").await;
    assert_contains_all(&text(&paused["summary"]["reason"]), &["another process is using the data"]);

    cluster.exec(1, "! systemctl is-active etcd && systemctl stop copy").await;
    app.finish_with_action(&repair, "retry").await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_no_recovery_is_offered_during_a_manual_restore() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    cluster.take_snapshot().await;
    let window = json!({"until": now_millis() + 3_600_000, "reason": "manual restore"});
    cluster.put("/maintenance", window).await.assert_success();

    join_all((0..3).map(|host| cluster.run_script(host, "systemctl stop etcd; mv $data/member /root"))).await;
    cluster.wait_for_withheld_fix("“Recover from quorum loss” is not offered during the maintenance window").await;

    cluster.env.app.try_delete(&format!("/clusters/{}/maintenance", cluster.id)).await.assert_success();
    cluster.wait_for_withheld_fix("“Recover from quorum loss” is not offered for 60 minutes").await;

    // The user can still decide otherwise.
    cluster.run_and_proceed("rescue_cluster", cluster.params()).await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.env.etcdctl(0, "get --print-value-only /incident").await, "before\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_start_skips_and_names_a_locked_host() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    let (app, host) = (&cluster.env.app, &cluster.env.host_ids[2]);
    let lock = app.run_until("waiting", "maintain_host", json!({"cluster": cluster.id, "host": host})).await;
    for index in [2, 1] {
        cluster.exec(index, "systemctl stop etcd").await;
    }

    let finding = cluster.wait_for_finding(|f| f["code"] == "no_quorum" && f["fix"] == "start_members").await;
    assert_eq!(finding["fix_params"]["members"], json!([cluster.node(1)]));
    assert!(has_evidence(&finding, &format!("has locked the host of {}", cluster.node(2))), "{finding:#}");
    assert_check(&cluster.plan("start_members", finding["fix_params"].clone()).await, "host_lock", "warn", "skipped");

    // Without names, the operation starts every member that it may.
    cluster.run("start_members", cluster.params()).await;
    cluster.wait_for_voters(2, 3).await;

    // A start of the locked member would also restore quorum, but the fix repairs the other member.
    let id = cluster.node_view(1).await["id"].clone();
    cluster.exec(1, "chown -R root: /var/lib/etcd/member; systemctl stop etcd").await;
    cluster.wait_for_finding(|f| f["code"] == "no_quorum" && f["fix"] == "repair_drift").await;
    cluster.run("repair_drift", json!({"cluster": cluster.id, "members": [id]})).await;
    cluster.wait_for_voters(2, 3).await;

    cluster.exec(2, "[ $(systemctl is-active etcd) = inactive ] && systemctl start etcd").await;
    app.finish_with_action(&lock, "proceed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_no_member_stops_while_another_host_is_about_to_shut_down() {
    let mut cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    let ctl = Ctl { url: cluster.env.app.url(""), token: cluster.env.app.token().into() };
    let (begin, id) = (format!("host begin {} --yes", cluster.host(2).name), cluster.node_view(2).await["id"].clone());
    let notice = format!("the host of {} shuts down in", cluster.node(1));

    cluster.exec(1, "shutdown -r +30").await;
    assert_contains_all(&ctl.run(3, &begin).await.1, &[&notice]);
    for (kind, params) in [
        ("rolling_restart", cluster.params()),
        ("reboot_hosts", cluster.params()),
        ("edit_settings", json!({"cluster": cluster.id, "settings": {"log_level": "warn"}})),
        ("remove_member", json!({"cluster": cluster.id, "member": id})),
    ] {
        assert_check(&cluster.plan(kind, params).await, "quorum", "fail", &notice);
    }

    let restore = json!({"cluster": cluster.id, "snapshot": cluster.take_snapshot().await["id"]});
    assert_contains_all(&cluster.plan("restore_in_place", restore).await["warnings"].to_string(), &[&notice]);

    // A distant shutdown blocks nothing. The first member that restarts then schedules an imminent one.
    cluster.exec(1, "shutdown -r +600").await;
    let first = usize::from(cluster.leader_index().await == 0);
    cluster.run_script(first, "drop_in 'ExecStartPost=+/sbin/shutdown -r +30'").await;
    let restart = cluster.env.app.start_operation("rolling_restart", cluster.params()).await;
    let paused = cluster.env.app.wait_and_assert_state(&restart, "stuck").await;
    assert_contains_all(&text(&paused["summary"]["reason"]), &[&format!("{} shuts down in", cluster.node(first))]);

    cluster.exec(first, "shutdown -c").await;
    cluster.env.app.finish_with_action(&restart, "retry").await;

    // In the last five minutes, the host refuses new logins.
    cluster.exec(1, "shutdown -r +4; until [ -e /run/nologin ]; do sleep 0.1; done").await;
    cluster.env.app.restart().await;
    let refusal = ctl.run(3, &begin).await.1;
    cluster.exec(1, "shutdown -c").await;
    assert_contains_all(&refusal, &[&format!("the host of {} is shutting down", cluster.node(1))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_reboot_that_waits_for_a_delay_lock_counts_as_a_shutdown() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    let script = r"mkdir -p /etc/systemd/logind.conf.d; printf '[Login]\nInhibitDelayMaxSec=120\n' >/etc/systemd/logind.conf.d/delay.conf
        systemctl restart systemd-logind; systemd-run systemd-inhibit --what=shutdown --mode=delay --who=kubelet sleep 120
        until systemd-inhibit --list | grep -q kubelet; do sleep 0.1; done
        busctl call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager Reboot b false";
    cluster.exec(1, script).await;

    let plan = cluster.plan("rolling_restart", cluster.params()).await;
    assert_check(&plan, "quorum", "fail", &format!("the host of {} is shutting down", cluster.node(1)));
}
