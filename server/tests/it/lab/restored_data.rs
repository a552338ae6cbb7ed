//! Restore and recovery of unusual data: empty, full or very large.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::until::{until, until_some};
use serde_json::{Value, json};
use std::time::Duration;

const SMALL_QUOTA_BYTES: u64 = 16 << 20;

async fn cluster_with_quota(hosts: usize, members: usize, quota: u64) -> LabCluster {
    let env = LabEnv::new(hosts).await;
    let params = env.install_params_with(&json!({"quota": quota.to_string()}));
    LabCluster::install(env, members, params).await
}

/// Writes 1 MB values until etcd raises NOSPACE. `key` is expanded by the shell and can use the write counter `$n`.
async fn fill_to_nospace(cluster: &LabCluster, key: &str) {
    let script = format!(
        "n=0; while yes | head -c 1000000 | etcdctl put {key} >/dev/null 2>&1; do n=$((n + 1)); done; etcdctl alarm list"
    );
    assert!(cluster.exec(0, &script).await.contains("NOSPACE"));
}

fn warning_text(plan: &Value, name: &str) -> String {
    let checks = plan["checks"].as_array().expect("checks");
    let check = checks.iter().find(|check| check["name"] == name && check["verdict"] == "warn");
    text(&check.unwrap_or_else(|| panic!("no warning {name} in {checks:?}"))["answer"])
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_snapshot_of_a_cluster_that_was_never_written_to_is_restored() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    // Wipe the member's data, because the install's test write has already increased the revision.
    let reset = "systemctl stop etcd && rm -r /var/lib/etcd/member \
                 && sed -i \"/^initial-cluster-state/s/existing/new/\" /etc/etcd/etcd.conf && systemctl start etcd";
    cluster.exec(0, reset).await;
    until(TIMEOUT, "the console sees the empty cluster", async || {
        let member = cluster.view().await["members"][0].clone();
        member["status"]["revision"] == "1" && member["reachability"]["state"] == "answering"
    })
    .await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.diverge_from_snapshot().await;
    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    assert_eq!(cluster.exec(0, "etcdctl get '' --from-key").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_warns_of_a_nospace_alarm_in_the_snapshot_and_clears_it_before_admitting_clients() {
    let cluster = cluster_with_quota(1, 1, SMALL_QUOTA_BYTES).await;
    let app = &cluster.env.app;
    fill_to_nospace(&cluster, "big").await;
    let restore = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    let plan = cluster.plan("restore_in_place", restore.clone()).await;
    assert!(warning_text(&plan, "inherited_alarms").contains("NOSPACE"));
    let operation = app.run_until("waiting", "restore_in_place", restore).await;
    assert_eq!(cluster.exec(0, "etcdctl alarm list").await, "");
    app.finish_with_action(&operation, "proceed").await;
    assert_eq!(cluster.exec(0, "etcdctl get big --print-value-only | wc -c").await, "1000001\n");
    cluster.exec(0, "for n in 1 2 3 4; do yes | head -c 1000000 | etcdctl put big || exit; done").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_nospace_is_cleared_by_a_restore_to_a_new_cluster_and_by_recovery() {
    let cluster = cluster_with_quota(2, 1, SMALL_QUOTA_BYTES).await;
    let (env, second) = (&cluster.env, cluster.host(1));
    fill_to_nospace(&cluster, "big").await;
    let mut install = env.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    let restore = json!({"snapshot": cluster.take_verified_snapshot_id().await, "purpose": "copy", "install": install});
    assert!(warning_text(&cluster.plan("restore_new", restore.clone()).await, "inherited_alarms").contains("NOSPACE"));
    cluster.run("restore_new", restore).await;
    assert_eq!(env.lab.exec(second, "etcdctl alarm list; etcdctl put a b").await, "OK\n");

    cluster.add_unstarted_voter().await;
    let recovery = json!({"cluster": cluster.id, "bump": {"by": "not"}});
    assert!(
        warning_text(&cluster.plan("rescue_cluster", recovery.clone()).await, "inherited_alarms").contains("NOSPACE")
    );
    cluster.run_and_proceed("rescue_cluster", recovery).await;
    assert_eq!(cluster.exec(0, "etcdctl alarm list; etcdctl put a b").await, "OK\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_of_live_data_above_the_quota_pauses_and_can_be_rolled_back() {
    let cluster = cluster_with_quota(1, 1, 2 * SMALL_QUOTA_BYTES).await;
    let app = &cluster.env.app;
    fill_to_nospace(&cluster, "big/$n").await;
    let restore = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    let script =
        format!("sed -i 's/^quota-backend-bytes:.*/quota-backend-bytes: {SMALL_QUOTA_BYTES}/' /etc/etcd/etcd.conf");
    cluster.exec(0, &script).await;
    let operation = app.start_operation("restore_in_place", restore).await;
    let paused = app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
    assert!(text(&paused["summary"]["reason"]).contains("raise quota-backend-bytes"), "{}", paused["summary"]);
    app.roll_back(&operation).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_database_of_two_and_a_half_gib_is_restored_and_recovered() {
    const DATABASE_BYTES: u64 = 5 << 29;
    let timeout = Duration::from_secs(1200);
    let cluster = cluster_with_quota(1, 1, 4 << 30).await;
    let app = &cluster.env.app;
    let keys = DATABASE_BYTES.div_ceil(1_500_000);
    let write = format!(
        "yes | head -c 1500000 >/tmp/value; for n in $(seq {keys}); do \
         etcdctl --command-timeout=60s put big/$n </tmp/value >/dev/null || exit; done"
    );
    cluster.exec(0, &write).await;
    let run_and_proceed = async |kind: &str, params: Value| {
        let operation = app.start_operation(kind, params).await;
        let waiting = app.wait_until_paused_or_ended(&operation, timeout).await;
        assert_eq!(waiting["summary"]["state"], "waiting", "{}", waiting["summary"]);
        app.apply_action(&operation, "proceed").await;
        app.wait_done(&operation, timeout).await;
        let count = cluster.exec(0, "etcdctl get big/ --prefix --count-only --write-out=fields | grep Count").await;
        assert_eq!(count, format!("\"Count\" : {keys}\n"));
    };
    cluster.wait_healthy(1).await;
    let snapshot = text(&app.post(&format!("/clusters/{}/snapshots", cluster.id), json!({})).await["id"]);
    until_some(timeout, "the snapshot is good", async || {
        let row = app.get(&format!("/snapshots/{snapshot}")).await;
        assert_ne!(row["state"], "failed", "{row}");
        (row["state"] == "good").then_some(())
    })
    .await;
    cluster.exec(0, "etcdctl del big/1").await;
    run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;

    cluster.add_unstarted_voter().await;
    let survivors = app.get(&format!("/clusters/{}/survivors", cluster.id)).await;
    let bytes: u64 = text(&survivors["members"][0]["remains"]["bytes"]).parse().expect("number");
    assert!(bytes > DATABASE_BYTES, "{survivors}");
    run_and_proceed("rescue_cluster", cluster.params()).await;
}
