//! Installing with mutual TLS, and the daily backup of a new cluster.

use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::etcd::link_etcd_binaries;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until;
use serde_json::{Value, json};

const ETCDCTL: &str = "etcdctl --endpoints=https://localhost:2379 --cacert=/etc/etcd/tls/ca.crt";
const CERTIFICATE_FLAGS: &str = "--cert=/etc/etcd/tls/member.crt --key=/etc/etcd/tls/member.key";

fn tls_params(env: &LabEnv, name: &str) -> Value {
    env.install_params_with(&json!({"name": name, "scheme": "https"}))
}

async fn etcdctl(env: &LabEnv, host: usize, arguments: &str) -> String {
    env.lab.exec(&env.lab.hosts()[host], &format!("{ETCDCTL} {CERTIFICATE_FLAGS} {arguments}")).await
}

/// Asserts that each member lists all members as healthy, and refuses clients and peers without a certificate.
pub(super) async fn assert_mutual_tls(env: &LabEnv) {
    for (index, host) in env.lab.hosts().iter().enumerate() {
        assert_eq!(etcdctl(env, index, "member list").await.lines().count(), env.lab.hosts().len());
        etcdctl(env, index, "endpoint health --cluster").await;
        for port in [2379, 2380] {
            let curl =
                format!("curl -fsS --http1.1 --cacert /etc/etcd/tls/ca.crt https://{}:{port}/version", host.address);
            assert!(!env.lab.try_exec(host, &curl).await.status.success(), "{curl}");
            env.lab.exec(host, &format!("{curl} {}", CERTIFICATE_FLAGS.replace('=', " "))).await;
        }
        assert_eq!(env.lab.exec(host, "stat -c '%U %a' /etc/etcd/tls/member.key").await, "etcd 600\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_required_parameters_give_tls_and_a_snapshot_and_a_restore_inherits_them() {
    let env = LabEnv::new(4).await;
    let required = |env: &LabEnv, name: &str, host: usize| json!({"name": name, "members": [{"host": env.host_ids[host]}], "download_url": env.lab.mirror()});
    for version in ["3.5.37", "3.6.18"] {
        link_etcd_binaries(env.app.data_dir(), version);
    }
    let params = required(&env, "demo", 0);
    let cluster = LabCluster::install(env, 1, params).await;
    let (env, app) = (&cluster.env, &cluster.env.app);
    assert!(etcdctl(env, 0, "endpoint status").await.contains(", 3.5.37,"));
    assert_eq!(app.get(&format!("/clusters/{}/schedules", cluster.id)).await[0]["given"]["cron"], "0 2 * * *");
    until(TIMEOUT, "the schedule's first snapshot and the base snapshot are verified", async || {
        app.get("/snapshots").await.to_string().matches(r#""content":{"#).count() == 2
    })
    .await;

    cluster.run("add_member", cluster.add_member_params(1)).await;
    cluster
        .run("upgrade_cluster", json!({"cluster": cluster.id, "version": "3.6.18", "download_url": env.lab.mirror()}))
        .await;
    etcdctl(env, 1, "put kept yes").await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    etcdctl(env, 1, "put later yes").await;

    let mut replacement = json!({"snapshot": snapshot, "install": required(env, "copy", 2)});
    app.try_plan("restore_new", replacement.clone()).await.assert_invalid("purpose");
    replacement["purpose"] = json!("replacement");
    let restored = cluster.run("restore_new", replacement).await;
    assert!(!restored.to_string().contains("PRIVATE KEY"));
    assert_eq!(etcdctl(env, 2, "get kept --print-value-only").await, "yes\n");
    assert!(etcdctl(env, 2, "endpoint status").await.contains(", 3.6.18,"));
    let revision = async |host| {
        let response: Value = serde_json::from_str(&etcdctl(env, host, "get kept -w json").await).expect("JSON");
        response["header"]["revision"].as_u64().expect("a revision")
    };
    assert!(revision(2).await > revision(0).await, "the revision does not go back");
    let copy = format!("--endpoints=https://{}:2379 --cacert=/etc/etcd/tls/ca.crt", env.lab.hosts()[2].address);
    cluster.exec(0, &format!("etcdctl {copy} {CERTIFICATE_FLAGS} get kept")).await;

    let separate = json!({"snapshot": snapshot, "install": required(env, "separate", 3), "purpose": "copy"});
    cluster.run("restore_new", separate).await;
    let ca = async |host: usize| cluster.exec(host, "cat /etc/etcd/tls/ca.crt").await.trim().to_owned();
    assert_eq!([ca(1).await, ca(2).await], [ca(0).await, ca(0).await]);
    assert_ne!(ca(0).await, ca(3).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_tls_install_survives_sigkill_in_every_step() {
    let mut env = LabEnv::new(3).await;
    let operation = env.app.start_operation("install_cluster", tls_params(&env, "demo")).await;
    sigkill_in_every_step(&mut env, &operation).await;
    assert_mutual_tls(&env).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_tls_install_that_loses_a_host_is_rolled_back_or_retried() {
    let mut env = LabEnv::new(3).await;
    let victim = env.lab.hosts()[1].clone();
    for (step, choice, outcome) in [("write_files", "undo", "unwound"), ("start", "retry", "done")] {
        let params = tls_params(&env, "demo");
        let plan = env.app.plan("install_cluster", params.clone()).await;
        let index = plan["steps"].items().position(|s| s["key"] == step).expect(step);
        // The console exits when the step starts, and one host has lost power when it restarts.
        env.app.restart_with_abort(2 * index + 1).await;
        let operation = env.app.start_operation("install_cluster", params).await;
        env.app.wait_for_exit(TIMEOUT).await;
        env.lab.kill(&victim).await;
        env.app.launch_without_abort().await;
        let paused = env.app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
        assert!(text(&paused["summary"]["reason"]).contains(&victim.name), "{}", paused["summary"]);
        env.lab.start(&victim).await;
        env.app.apply_action(&operation, choice).await;
        env.app.wait_and_assert_state(&operation, outcome).await;
        if choice == "undo" {
            for host in env.lab.hosts() {
                assert_eq!(env.lab.exec(host, "ls -d /etc/etcd /usr/bin/etcd 2>/dev/null; true").await, "");
            }
        }
    }
    assert_mutual_tls(&env).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_install_plan_warns_if_daily_backup_is_enabled_without_backup_storage() {
    let env = LabEnv::new(1).await;
    let params = env.install_params_with(&json!({"daily_backup": true}));
    let warning = async || {
        let plan = env.app.plan("install_cluster", params.clone()).await;
        plan["checks"].items().find(|check| check["name"] == "daily_backup").cloned()
    };
    assert_eq!(warning().await, None);
    let storage = text(&env.app.get("/vaults").await[0]["id"]);
    env.app.try_delete(&format!("/vaults/{storage}")).await.assert_success();
    let check = warning().await.expect("warning");
    assert!(check["verdict"] == "warn" && text(&check["answer"]).contains("backup storage"), "{check}");
    env.app.run("install_cluster", params.clone()).await;
}
