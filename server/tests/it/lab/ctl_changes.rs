//! `quorate ctl fix`, `upgrade` and `--selector` on real hosts.

use super::LabEnv;
use super::cluster::LabCluster;
use crate::ctl::Ctl;
use crate::support::assert_contains_all;
use quorate_domain::clusters::{ClusterView, HealthLevel};
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6};
use quorate_testkit::json::{ReplyExt, ValueExt};
use serde_json::{Deserializer, Value, json};

/// The version of `LabEnv::install_params`.
const INSTALLED_VERSION: &str = "3.5.16";
const FAIL_START_DROP_IN: &str = "/run/systemd/system/etcd.service.d/refuse.conf";

pub(super) fn ctl_client(env: &LabEnv) -> Ctl {
    Ctl { url: env.app.url(""), token: env.app.token().to_owned() }
}

fn assert_done(summary: &Value, kind: &str) {
    assert!(summary["kind"] == kind && summary["state"] == "done", "{summary}");
}

/// Asserts the version that the member on this host reports itself.
async fn assert_version(env: &LabEnv, index: usize, version: &str) {
    let host = &env.lab.hosts()[index];
    let reported = env.lab.exec(host, &format!("curl -fsS http://{}:2379/version", host.address)).await;
    assert_contains_all(&reported, &[&format!("\"etcdserver\":\"{version}\"")]);
}

/// Waits until the console shows the cluster as healthy, without an operation and on `version`.
async fn wait_until_healthy_on_version(env: &LabEnv, id: &str, version: &str) {
    let is_healthy_on_version = |view: &Value| {
        let typed: ClusterView = serde_json::from_value(view.clone()).expect("a cluster view");
        typed.health().level == HealthLevel::Healthy
            && typed.operation.is_none()
            && view["members"].items().all(|member| member["status"]["version"] == version)
    };
    env.app.wait_for(&format!("/clusters/{id}"), is_healthy_on_version).await;
}

/// Installs a single-member cluster with the label `env=prod` on one host, and returns its ID.
async fn install_labelled(env: &LabEnv, name: &str, index: usize) -> String {
    let mut params = env.install_params(name);
    let member = params["members"][index].take();
    params["members"] = json!([member]);
    env.app.run("install_cluster", params).await;
    let id = text(&env.app.get("/clusters").await.find_by("name", name)["id"]);
    env.app.try_put(&format!("/clusters/{id}/labels"), json!(["env=prod"])).await.assert_success();
    wait_until_healthy_on_version(env, &id, INSTALLED_VERSION).await;
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_ctl_fix_runs_the_operation_that_a_finding_offers() {
    let cluster = LabCluster::with_members(3).await;
    let ctl = ctl_client(&cluster.env);
    // The first fix has member names as parameters, and the second has member IDs.
    let faults = [
        (1, "systemctl stop etcd", "start_members"),
        (2, "systemctl stop etcd && chown -R root: /var/lib/etcd/member", "repair_drift"),
    ];
    for (index, fault, kind) in faults {
        let name = cluster.host(index).name.as_str();
        cluster.exec(index, fault).await;
        let offers_fix =
            |found: &Value| found["code"] == "member_down" && found["subject"] == name && found["fix"] == kind;
        cluster.wait_for_finding(offers_fix).await;

        assert_done(&ctl.json(0, &format!("fix demo member_down --subject {name} --yes")).await, kind);
        assert_eq!(cluster.exec(index, "systemctl is-active etcd").await, "active\n");
        wait_until_healthy_on_version(&cluster.env, &cluster.id, INSTALLED_VERSION).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_ctl_upgrade_reaches_the_next_minor_version_and_keeps_the_data() {
    let cluster = LabCluster::with_members(3).await;
    let etcdctl = format!("etcdctl --endpoints=http://{}:2379", cluster.host(0).address);
    cluster.exec(0, &format!("{etcdctl} put kept yes")).await;

    let command = format!("upgrade demo --to v{ETCD_3_6} --set download_url={} --yes", cluster.env.lab.mirror());
    assert_done(&ctl_client(&cluster.env).json(0, &command).await, "upgrade_cluster");
    for index in 0..3 {
        assert_version(&cluster.env, index, ETCD_3_6).await;
    }
    assert_eq!(cluster.exec(0, &format!("{etcdctl} get kept --print-value-only")).await, "yes\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_ctl_selector_processes_clusters_in_name_order_and_stops_at_the_first_failure() {
    let env = LabEnv::new(2).await;
    let ctl = ctl_client(&env);
    // The order of installation is not the order of the names.
    let beta = install_labelled(&env, "beta", 1).await;
    let alpha = install_labelled(&env, "alpha", 0).await;

    let (stdout, _) = ctl.run(0, "restart --selector env=prod --yes -o json").await;
    let restarts: Vec<Value> =
        Deserializer::from_str(&stdout).into_iter::<Value>().collect::<Result<_, _>>().expect("JSON");
    let [first, second] = restarts.as_slice() else { panic!("expected two documents: {stdout}") };
    for (summary, id) in [(first, &alpha), (second, &beta)] {
        assert_done(summary, "rolling_restart");
        assert_eq!(summary["cluster"], id.as_str());
    }
    let time = |value: &Value| value.as_i64().expect("a timestamp");
    assert!(time(&first["updated_at"]) <= time(&second["started_at"]), "the operations overlap: {stdout}");

    // alpha's member cannot start on the new version.
    let alpha_host = &env.lab.hosts()[0];
    let fail_start_script = format!(
        "echo '! /usr/bin/etcd --version | grep -qF {ETCD_3_5}' >/etc/refuse; mkdir -p $(dirname {FAIL_START_DROP_IN})
         printf '[Service]\\nExecStartPre=/bin/sh /etc/refuse\\n' >{FAIL_START_DROP_IN}; systemctl daemon-reload"
    );
    env.lab.exec(alpha_host, &fail_start_script).await;
    let upgrade = format!("upgrade --selector env=prod --to {ETCD_3_5} --set download_url={} --yes", env.lab.mirror());
    assert_contains_all(&ctl.run(4, &upgrade).await.1, &["is paused", "Stopped at alpha. Not started: beta"]);
    assert_eq!(ctl.json(0, "operation list beta").await[0]["id"], second["id"], "beta has a newer operation");
    assert_version(&env, 1, INSTALLED_VERSION).await;

    // After a retry, the same command continues with beta.
    env.lab.exec(alpha_host, &format!("rm {FAIL_START_DROP_IN}; systemctl daemon-reload")).await;
    assert_done(&ctl.json(0, "operation retry alpha --yes").await, "upgrade_cluster");
    wait_until_healthy_on_version(&env, &alpha, ETCD_3_5).await;
    let resumed = ctl.json(0, &upgrade).await;
    assert_done(&resumed, "upgrade_cluster");
    assert_eq!(resumed["cluster"], beta.as_str());
    for index in 0..2 {
        assert_version(&env, index, ETCD_3_5).await;
    }

    // `--set cluster` is rejected with `--selector`, because it would redirect the operation of every selected cluster
    // to that one cluster.
    ctl.run(2, "restart --selector env=prod --set cluster=alpha --yes").await;
}
