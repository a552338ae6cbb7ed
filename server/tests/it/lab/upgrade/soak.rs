//! Upgrades and downgrades across several minor versions, on every layout, with packages, with rollbacks and by
//! runbook.

use super::{FILE_CHECKSUMS_SCRIPT, TIMEOUT};
use crate::lab::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6, ETCD_3_7};
use quorate_testkit::json::ValueExt;
use serde_json::json;
use tokio::process::Command;

const PACKAGE_STATE_SCRIPT: &str =
    "dpkg-query --show --showformat '${Version} ${db:Status-Abbrev}\n' etcd-server etcd-client";

/// Upgrades from 3.5.16 to 3.7 and downgrades again. `enable_corrupt_check_script` enables the initial corruption
/// check.
async fn upgrade_and_downgrade(layout: &str, enable_corrupt_check_script: &str) -> LabCluster {
    let cluster = LabCluster::adopt_with_test_data(layout, 3).await;
    cluster.exec_on_all_hosts(&format!("{enable_corrupt_check_script}; systemctl daemon-reload")).await;
    let plan = cluster.plan("upgrade_cluster", cluster.upgrade_params(ETCD_3_7)).await;
    assert_eq!(plan["params"]["via"], json!([ETCD_3_5, ETCD_3_6]), "{}", plan["checks"]);
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_7)).await;
    cluster.assert_version(ETCD_3_7).await;
    let metrics = cluster.fetch_from(0, "/metrics").await;
    let feature_gate_line = metrics.lines().find(|line| line.contains("InitialCorruptCheck"));
    assert!(feature_gate_line.is_some_and(|line| line.ends_with(" 1")), "{feature_gate_line:?}");
    let mut downgrade = cluster.upgrade_params("3.5.16");
    downgrade["accept"] = "auth_bypass".into();
    cluster.run("downgrade_cluster", downgrade).await;
    cluster.assert_version("3.5.16").await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_yaml_layout_is_upgraded_to_3_7_and_downgraded() {
    upgrade_and_downgrade("yaml", "echo 'experimental-initial-corrupt-check: true' >>/etc/etcd/etcd.conf.yaml").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_flags_layout_with_tls_and_authentication_is_upgraded_to_3_7_and_downgraded() {
    let flag = "sed -i 's/--name=/--experimental-initial-corrupt-check=true &/' /etc/systemd/system/etcd.service";
    upgrade_and_downgrade("flags+login+wal-dir", flag).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_debian_package_is_held_and_replaced_by_archives() {
    let cluster =
        upgrade_and_downgrade("debian", "echo ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true >>/etc/default/etcd").await;
    assert_eq!(cluster.exec_on_all_hosts(PACKAGE_STATE_SCRIPT).await, ["3.5.16-4 hi \n3.5.16-4 hi \n"; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_upgrade_works_on_other_layouts_without_etcdutl() {
    for layout in ["rpm", "env-root", "yaml-tls", "host-names", "any-address"] {
        eprintln!("layout {layout}");
        let cluster = LabCluster::adopt_with_test_data(&format!("{layout}+v{ETCD_3_5}"), 2).await;
        // Remove etcdutl. The check for v2 data needs it, so the upgrade must supply its own copy.
        cluster.exec(0, "rm -f /usr/bin/etcdutl /usr/local/bin/etcdutl").await;
        cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
        cluster.assert_version(ETCD_3_6).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_upgrades_from_3_4_to_3_5_with_packages_and_to_3_7_with_archives() {
    let cluster = LabCluster::adopt_with_test_data("debian+login+v3.4.23", 3).await;
    let plan = cluster.plan("upgrade_cluster", cluster.upgrade_params("3.5.16")).await;
    assert_eq!(plan["params"]["source"], json!({"from": "package"}), "{}", plan["checks"]);
    cluster.run("upgrade_cluster", cluster.upgrade_params("3.5.16")).await;
    cluster.assert_version("3.5.16").await;
    assert_eq!(cluster.exec_on_all_hosts(PACKAGE_STATE_SCRIPT).await, ["3.5.16-4 ii \n3.5.16-4 ii \n"; 3]);
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_7)).await;
    cluster.assert_version(ETCD_3_7).await;
}

/// etcd 3.5.16 persists promoted members as learners, and 3.6 does not start with that data.
#[tokio::test(flavor = "multi_thread")]
async fn soak_upgrade_of_a_cluster_with_promoted_learners_survives_console_crashes() {
    let mut cluster = LabCluster::with_members(1).await;
    let mut add = cluster.add_member_params(1);
    add["members"] = json!([{"host": cluster.env.host_ids[1]}, {"host": cluster.env.host_ids[2]}]);
    cluster.run("add_member", add).await;
    let params = cluster.upgrade_params(ETCD_3_7);
    let operation = cluster.env.app.start_operation("upgrade_cluster", params).await;
    for step in [3, 6, 13, 18] {
        cluster.env.app.wait_for_step(&operation, step, TIMEOUT).await;
        cluster.env.app.restart().await;
    }
    cluster.env.app.wait_done(&operation, TIMEOUT).await;
    cluster.env.assert_installed().await;
    let view = cluster.view().await;
    assert!(view["members"].items().all(|member| member["status"]["version"] == ETCD_3_7), "{view}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_partial_upgrade_and_partial_downgrade_are_rolled_back() {
    let cluster = LabCluster::adopt_with_test_data("yaml", 3).await;
    cluster.exec_on_all_hosts("echo 'experimental-initial-corrupt-check: true' >>/etc/etcd/etcd.conf.yaml").await;
    let before = cluster.exec_on_all_hosts(FILE_CHECKSUMS_SCRIPT).await;
    cluster.fail_start_on_version(2, ETCD_3_6).await;
    let operation = cluster.run_until_step_rolled_back("upgrade_cluster", ETCD_3_7).await;
    cluster.env.app.roll_back(&operation).await;
    cluster.assert_version("3.5.16").await;
    assert_eq!(cluster.exec_on_all_hosts(FILE_CHECKSUMS_SCRIPT).await, before);

    cluster.exec_on_all_hosts(": >/etc/refuse").await;
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    let before = cluster.exec_on_all_hosts(FILE_CHECKSUMS_SCRIPT).await;
    cluster.fail_start_on_version(cluster.leader_index().await, ETCD_3_5).await;
    let operation = cluster.run_until_step_rolled_back("downgrade_cluster", ETCD_3_5).await;
    cluster.env.app.roll_back(&operation).await;
    cluster.assert_version(ETCD_3_6).await;
    assert_eq!(cluster.exec_on_all_hosts(FILE_CHECKSUMS_SCRIPT).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_failed_upgrade_of_a_single_member_is_rolled_back() {
    let cluster = LabCluster::adopt_with_test_data(&format!("rpm+v{ETCD_3_6}"), 1).await;
    cluster.fail_start_on_version(0, ETCD_3_7).await;
    let operation = cluster.run_until_step_rolled_back("upgrade_cluster", ETCD_3_7).await;
    cluster.env.app.roll_back(&operation).await;
    cluster.assert_version(ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_upgrade_runbook_rolls_back_a_failed_member_and_succeeds_when_run_again() {
    let cluster = LabCluster::adopt_with_test_data(&format!("env-tls+fast+v{ETCD_3_5}"), 3).await;
    cluster.exec_on_all_hosts("echo ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true >>/etc/etcd/etcd.conf").await;
    let run = async |kind: &str, version: &str| {
        let script = tempfile::NamedTempFile::new().expect("file");
        let plan = cluster.plan(kind, cluster.upgrade_params(version)).await;
        std::fs::write(&script, text(&plan["runbook"])).expect("written");
        let mut bash = Command::new("bash");
        bash.arg(script.path()).env("SSH_OPTIONS", format!("-F {}/ssh_config", cluster.env.lab.dir().display()));
        for (variable, file) in [("CACERT", "ca.pem"), ("CERT", "client.pem"), ("KEY", "client.key")] {
            bash.env(format!("ETCDCTL_{variable}"), format!("/root/client/{file}"));
        }
        let output = bash.output().await.expect("bash runs");
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let leader = cluster.leader_index().await;
    cluster.fail_start_on_version(leader, ETCD_3_6).await;
    let (succeeded, stderr) = run("upgrade_cluster", ETCD_3_6).await;
    assert!(!succeeded && stderr.contains("Roll back the failed step"), "{stderr}");
    assert_eq!(cluster.running_versions(leader).await["etcdserver"], ETCD_3_5, "{stderr}");

    cluster.exec_on_all_hosts(": >/etc/refuse; rm -r /usr/local/bin/.quorate-*").await;
    for (kind, version) in [("upgrade_cluster", ETCD_3_6), ("downgrade_cluster", ETCD_3_5)] {
        let (succeeded, stderr) = run(kind, version).await;
        assert!(succeeded, "{kind}: {stderr}");
        cluster.assert_version(version).await;
    }
}
