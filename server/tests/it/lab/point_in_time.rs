//! Restores three members from a snapshot that was built from the continuous backup.

use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use serde_json::{Value, json};

/// Returns etcdctl's JSON for all keys, read through the member on this host.
async fn all_keys(cluster: &LabCluster, host: usize) -> Value {
    serde_json::from_str(&cluster.exec(host, "etcdctl get '' --prefix -w json").await).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_three_members_are_restored_to_a_time_between_two_snapshots() {
    let cluster = LabCluster::with_members(3).await;
    let (app, status_path) = (&cluster.env.app, format!("/clusters/{}/continuous-backup", cluster.id));
    cluster.exec(0, "etcdctl put app/3 earlier").await;
    cluster.take_verified_snapshot_id().await;
    cluster.put("/continuous-backup", json!({"enabled": true})).await.assert_success();
    app.wait_for(&status_path, |status| status["windows"][0].is_object()).await;

    cluster.exec(0, "for n in 0 1 2 3 4; do etcdctl put app/$n value-$n; done").await;
    let expected = all_keys(&cluster, 0).await;
    let revision = expected["header"]["revision"].to_string();
    let recorded = app.wait_for(&status_path, |status| status["windows"][0]["to_revision"] == revision).await;
    let window = &recorded["windows"][0];
    cluster.diverge_from_snapshot().await;
    cluster.take_snapshot().await;

    let built = app.post(&format!("/clusters/{}/point-in-time", cluster.id), json!({"time": window["to_time"]})).await;
    assert_eq!(built["revision"], revision);
    let snapshot = text(&built["id"]);
    app.wait_for_or_fail_on_problem(&format!("/snapshots/{snapshot}"), |snapshot| !snapshot["content"].is_null()).await;
    let params = json!({"cluster": cluster.id, "snapshot": snapshot, "bump": {"by": "revisions", "number": "1000000"}});
    cluster.run_and_proceed("restore_in_place", params).await;
    cluster.wait_healthy(3).await;
    cluster.assert_restored().await;
    for host in 0..3 {
        assert_eq!(all_keys(&cluster, host).await["kvs"], expected["kvs"], "on host {host}");
    }
    let is_new_timeline = |later: &Value| later["timeline"] != window["timeline"];
    app.wait_for(&status_path, |status| status["windows"].items().any(is_new_timeline)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_is_recovered_from_the_newest_recorded_revision() {
    let mut cluster = LabCluster::with_hosts(2, 2).await;
    let status_path = format!("/clusters/{}/continuous-backup", cluster.id);
    cluster.exec(0, "etcdctl put app/3 earlier").await;
    cluster.take_verified_snapshot_id().await;
    cluster.put("/continuous-backup", json!({"enabled": true})).await.assert_success();
    cluster.env.app.wait_for(&status_path, |status| status["windows"][0].is_object()).await;
    cluster.exec(0, "etcdctl put app/3 value-3").await;
    let expected = all_keys(&cluster, 0).await;
    let revision = expected["header"]["revision"].to_string();
    cluster.env.app.wait_for(&status_path, |status| status["windows"][0]["to_revision"] == revision).await;
    // Change the keys while the console is down, so that only the surviving member has the changes. Their absence after
    // the recovery shows that the data came from the continuous backup.
    cluster.env.app.kill().await;
    cluster.diverge_from_snapshot().await;
    cluster.env.lab.kill(cluster.host(1)).await;
    cluster.env.app.launch().await;

    let app = &cluster.env.app;
    let window = app.get(&status_path).await["windows"][0].take();
    let request = json!({"revision": window["to_revision"], "timeline": window["timeline"]});
    let snapshot = text(&app.post(&format!("/clusters/{}/point-in-time", cluster.id), request).await["id"]);
    app.wait_for_or_fail_on_problem(&format!("/snapshots/{snapshot}"), |snapshot| !snapshot["content"].is_null()).await;
    let params = json!({
        "cluster": cluster.id,
        "way": {"from": "snapshot", "snapshot": snapshot},
        "unfenced": &cluster.env.host_ids[1..],
        "bump": {"by": "revisions", "number": "1000000"},
    });
    cluster.run_and_proceed("rescue_cluster", params).await;
    cluster.assert_quorum_recovered().await;
    assert_eq!(all_keys(&cluster, 0).await["kvs"], expected["kvs"]);
    let is_new_timeline = |later: &Value| later["timeline"] != window["timeline"];
    app.wait_for(&status_path, |status| status["windows"].items().any(is_new_timeline)).await;
}
