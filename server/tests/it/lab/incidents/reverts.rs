//! `revert_change` on real members: each case changes files as an operator or a playbook would.

use super::{CURRENT_LAYOUT, LabCluster, TLS_LAYOUT, YAML_LAYOUT, assert_check};
use crate::lab::TIMEOUT;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};

const MAIN_PID: &str = "systemctl show --property=MainPID --value etcd";
const DROP_IN: &str = "/etc/systemd/system/etcd.service.d/test.conf";

impl LabCluster {
    async fn with_known_good_files(layout: &str) -> Self {
        let cluster = Self::adopt_with_test_key(layout).await;
        cluster.prove_files().await;
        cluster
    }

    fn revert_params(&self, hosts: &[usize]) -> Value {
        json!({"cluster": self.id, "members": Vec::from_iter(hosts.iter().map(|host| self.node(*host)))})
    }

    /// Runs a revert, and returns the keys of its steps.
    async fn revert(&self, hosts: &[usize]) -> String {
        let plan = self.plan("revert_change", self.revert_params(hosts)).await;
        self.run("revert_change", plan["params"].clone()).await;
        self.wait_healthy(3).await;
        for host in 0..3 {
            assert_eq!(self.env.etcdctl(host, "get --print-value-only /incident").await, "before\n");
        }
        Vec::from_iter(plan["steps"].items().map(|step| text(&step["key"]))).join(" ")
    }

    async fn wait_until_script_prints(&self, host: usize, script: &str, expected: &str) {
        until(TIMEOUT, script, async || self.run_script(host, script).await.contains(expected)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_yaml_on_all_members_is_reverted_without_any_answer() {
    let cluster = LabCluster::with_known_good_files(YAML_LAYOUT).await;
    let original = cluster.run_script(1, "cat $conf").await;
    let faults = ["echo 'auto-compaction-retention: 8' >>$conf", "echo 'not: [yaml' >>$conf", "rm $conf"];
    for (host, fault) in faults.into_iter().enumerate() {
        cluster.run_script(host, &format!("{fault}; restart")).await;
    }
    // systemd gives up after five starts.
    for host in 0..3 {
        cluster.wait_until_script_prints(host, "systemctl is-failed etcd || true", "failed").await;
    }

    assert_eq!(cluster.revert(&[]).await, "revert start");
    assert_eq!(cluster.run_script(1, "cat $conf").await, original);
    cluster.exec(1, "grep -q 'not: .yaml' /var/lib/quorate-host/undo/*/etc%etcd%etcd.conf.yaml").await;

    cluster.run_script(1, faults[1]).await;
    let again = cluster.plan("revert_change", cluster.revert_params(&[1])).await;
    assert_check(&again, "repeated_revert", "warn", "has returned");
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_runs_with_the_packages_default_file_returns_to_its_data() {
    let cluster = LabCluster::with_known_good_files("rpm").await;
    let default = r#"printf '%s\n' ETCD_NAME=default ETCD_DATA_DIR=/var/lib/etcd/empty DSN=s3cret >$conf
        systemctl restart etcd"#;
    cluster.run_script(1, default).await;
    cluster.wait_for_voters(2, 3).await;

    cluster.exec(1, "ENDPOINTS=http://localhost:2379 /root/client/etcdctl put stray 1").await;
    cluster
        .wait_until_script_prints(
            1,
            "grep -ca stray /var/lib/etcd/empty/member/snap/db | sed 's/^[1-9].*/stored/'",
            "stored",
        )
        .await;
    let mut params = cluster.revert_params(&[]);
    let plan = cluster.plan("revert_change", params.clone()).await;
    assert_check(&plan, "abandoned_writes", "fail", "another data directory");
    assert!(!plan.to_string().contains("s3cret"));

    params["accept"] = json!(["abandoned_writes"]);
    cluster.run("revert_change", params).await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.env.etcdctl(1, "get --print-value-only /incident").await, "before\n");

    // Without its data, the earlier file would bootstrap the member again.
    cluster.prove_files().await;
    cluster.run_script(2, "systemctl stop etcd; mv $data/member /root/lost; echo ETCD_SNAPSHOT_COUNT=x >>$conf").await;
    let plan = cluster.plan("revert_change", cluster.revert_params(&[2])).await;
    assert_check(&plan, "revert", "fail", "no intact and current data");
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_in_of_running_members_is_removed_in_turn_and_returns_with_a_rollback() {
    let cluster = LabCluster::with_known_good_files(CURRENT_LAYOUT).await;
    let (app, leader) = (&cluster.env.app, cluster.leader_index().await);
    let followers = Vec::from_iter((0..3).filter(|host| *host != leader));
    for host in &followers {
        cluster.run_script(*host, "drop_in LimitNOFILE=4321; systemctl restart etcd").await;
        cluster.wait_healthy(3).await;
    }
    let limit = format!("grep 'open files' /proc/$({MAIN_PID})/limits");
    let has_limit = async |host: usize| cluster.exec(host, &limit).await.contains("4321");
    let writer = cluster.start_writer();

    let operation = app.start_operation("revert_change", cluster.revert_params(&followers)).await;
    app.wait_for_step(&operation, 0, TIMEOUT).await;
    app.apply_action(&operation, "cancel").await;
    app.wait_and_assert_state(&operation, "stuck").await;
    assert_eq!([has_limit(followers[0]).await, has_limit(followers[1]).await], [false, true]);
    cluster.exec(followers[0], &format!("test ! -e {DROP_IN}")).await;

    cluster.exec(followers[1], &format!("echo Nice=1 >>{DROP_IN}")).await;
    app.apply_action(&operation, "retry").await;
    let paused = app.wait_and_assert_state(&operation, "stuck").await;
    assert!(text(&paused["summary"]["reason"]).contains("edited after the review"), "{}", paused["summary"]);

    app.roll_back(&operation).await;
    assert!(has_limit(followers[0]).await);
    cluster.exec(followers[1], &format!("grep -q Nice {DROP_IN}")).await;
    cluster.assert_has_all_writes(&writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unapplied_change_needs_no_restart_and_a_later_edit_needs_a_new_review() {
    let cluster = LabCluster::with_known_good_files(YAML_LAYOUT).await;
    let pid = cluster.exec(1, MAIN_PID).await;
    cluster.run_script(1, "drop_in ExecStartPre=/opt/missing; chmod 600 $conf").await;
    let plan = cluster.plan("revert_change", cluster.params()).await;

    // The plan hides a comment, so only the file's time shows this edit.
    cluster.run_script(1, "echo '# later' >>$conf").await;
    let start = json!({"kind": "revert_change", "params": plan["params"], "digest": plan["digest"]});
    assert_eq!(cluster.env.app.try_post("/operations", start).await.0, StatusCode::CONFLICT);

    assert_eq!(cluster.revert(&[]).await, "revert");
    assert_eq!(
        cluster.run_script(1, &format!("test ! -e {DROP_IN}; stat -c %a $conf; {MAIN_PID}")).await,
        format!("644\n{pid}")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_host_wide_variable_is_cancelled_only_for_etcd() {
    let cluster = LabCluster::with_known_good_files(YAML_LAYOUT).await;
    cluster.run_script(1, "systemctl set-environment GOMEMLIMIT=plenty; restart").await;
    cluster.wait_for_voters(2, 3).await;

    assert_eq!(cluster.revert(&[]).await, "revert start");
    cluster.exec(1, "systemctl show-environment | grep -q GOMEMLIMIT").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_tls_directory_gets_its_mode_back_and_a_second_revert_changes_nothing() {
    let cluster = LabCluster::with_known_good_files(TLS_LAYOUT).await;
    let list = "stat -c '%n %U %G %a' /etc/etcd/tls /etc/etcd/tls/*";
    let before = cluster.run_script(1, list).await;
    cluster.run_script(1, "chown -R root:root /etc/etcd/tls; chmod -R go-rwx /etc/etcd/tls; restart").await;
    cluster.wait_for_voters(2, 3).await;

    assert_eq!(cluster.revert(&[]).await, "revert start");
    assert_eq!(cluster.run_script(1, list).await, before);
    let again = cluster.plan("revert_change", cluster.revert_params(&[])).await;
    assert_check(&again, "revert", "fail", "no change");
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_ca_is_replaced_by_the_clusters_ca_and_a_new_certificate() {
    let cluster = LabCluster::with_known_good_files(TLS_LAYOUT).await;
    let fault = r#"cd /etc/etcd/tls
        new() { openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 9 "$@" 2>/dev/null; }
        new -subj /CN=other -out ca.pem -keyout /root/other.key
        new -subj /CN=member -out own.pem -keyout own.key -CA ca.pem -CAkey /root/other.key \
          -addext "subjectAltName=IP:$(hostname -i),IP:127.0.0.1" -addext basicConstraints=CA:FALSE
        chmod 0644 own.key; chgrp adm own.key; restart"#;
    let key_mode = "stat -c '%U %G %a' /etc/etcd/tls/own.key";
    let before = cluster.run_script(1, key_mode).await;
    cluster.run_script(1, fault).await;
    cluster.wait_for_voters(2, 3).await;

    assert_eq!(cluster.revert(&[]).await, "revert start");
    cluster.exec(1, "cd /etc/etcd/tls; openssl verify -CAfile ca.pem own.pem /root/client/client.pem").await;
    assert_eq!(cluster.run_script(1, key_mode).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_beside_a_waiting_ca_rotation_keeps_the_next_ca() {
    let cluster = LabCluster::with_known_good_files(TLS_LAYOUT).await;
    let rotation = cluster.env.app.run_until("waiting", "rotate_ca", cluster.params()).await;
    let trust = cluster.exec(1, "cat /etc/etcd/tls/ca.pem").await;
    cluster.run_script(1, "drop_in ExecStartPre=/opt/missing; restart").await;
    cluster.wait_for_voters(2, 3).await;

    assert_eq!(cluster.revert(&[1]).await, "revert start");
    assert_eq!(cluster.exec(1, "cat /etc/etcd/tls/ca.pem").await, trust);
    cluster.env.app.finish_with_action(&rotation, "proceed").await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_client_tls_returns_and_a_second_revert_does_not_remove_it_again() {
    let cluster = LabCluster::with_known_good_files(TLS_LAYOUT).await;
    let original = cluster.run_script(1, "cat $conf").await;
    let fault = "sed -i -E '/client.urls/Is/https:/http:/g' $conf; restart";
    cluster.run_script(1, fault).await;
    assert_ne!(cluster.run_script(1, "cat $conf").await, original);
    cluster.wait_for_voters(2, 3).await;

    cluster.revert(&[1]).await;
    assert_eq!(cluster.run_script(1, "cat $conf").await, original);
    cluster.prove_files().await;
    let again = cluster.plan("revert_change", cluster.revert_params(&[1])).await;
    assert_check(&again, "revert", "fail", "its files have not changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_revert_of_a_hardening_needs_acceptance() {
    let cluster = LabCluster::with_known_good_files(TLS_LAYOUT).await;
    let original = cluster.run_script(1, "cat $conf").await;
    cluster.run_script(1, "echo ETCD_TLS_MIN_VERSION=TLS1.3 >>$conf; echo ETCD_HOST_WHITELIST=db1 >>$conf").await;

    let mut params = cluster.revert_params(&[1]);
    let plan = cluster.plan("revert_change", params.clone()).await;
    assert_check(&plan, "wider_access", "fail", "host-whitelist would be less strict; tls-min-version");

    params["accept"] = json!(["wider_access"]);
    cluster.run("revert_change", params).await;
    assert_eq!(cluster.run_script(1, "cat $conf").await, original);
}
