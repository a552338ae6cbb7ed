//! Smoke tests of the main features on the current release of each etcd minor version.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::{App, text};
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6, ETCD_3_7};
use quorate_testkit::http::http_client;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::lab::logins;
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// Installs one member on the first of two hosts, and writes the keys `kept` and `leased`.
async fn install(version: &str) -> LabCluster {
    let env = LabEnv::with_login(2, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
    let mut params = env.install_params("demo");
    params["version"] = json!(version);
    let cluster = LabCluster::install(env, 1, params).await;
    assert_eq!(cluster.view().await["members"][0]["status"]["version"], version);
    let script = "etcdctl put kept yes; etcdctl put leased a --lease=$(etcdctl lease grant 900 | cut -d' ' -f2)";
    cluster.exec(0, script).await;
    cluster
}

/// Asserts that key listings show which key has a lease, both when they are read from etcd and when they are read from
/// the index.
async fn assert_listings_show_leases(app: &App, cluster: &str) {
    until(TIMEOUT, "a listing from the index", async || {
        let page = app.get(&format!("/clusters/{cluster}/keys")).await;
        let entries = page["entries"].items();
        let leases: Vec<_> = entries.map(|entry| (text(&entry["name"]), !entry["meta"]["lease"].is_null())).collect();
        assert_eq!(leases, [("kept".to_owned(), false), ("leased".to_owned(), true)], "{page}");
        page["source"] == "index"
    })
    .await;
}

/// Uploads a snapshot's file and opens the upload for browsing. For an upload, the console knows only the etcd minor
/// version.
async fn upload_and_open(app: &App, snapshot: &Value) {
    let file = std::fs::read(app.data_dir().join("vault").join(text(&snapshot["name"]))).expect("the snapshot's file");
    let request = http_client().post(app.url("/api/v1/snapshots")).bearer_auth(app.token()).body(file);
    let upload: Value = request.send().await.expect("response").json().await.expect("snapshot");
    let opened = text(&app.post(&format!("/snapshots/{}/open", text(&upload["id"])), json!({})).await["id"]);
    app.wait_for_or_fail_on_problem(&format!("/opened-snapshots/{opened}"), |current| current["phase"] == "open").await;
    assert_eq!(app.get(&format!("/clusters/{opened}/keys/value?key=kept")).await["text"], "yes");
}

async fn check_main_features(version: &str) {
    let cluster = install(version).await;
    let env = &cluster.env;
    assert_listings_show_leases(&env.app, &cluster.id).await;
    let snapshot = cluster.take_snapshot().await;
    upload_and_open(&env.app, &snapshot).await;

    cluster.exec(0, "etcdctl del kept").await;
    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot["id"]})).await;
    cluster.run("add_member", cluster.add_member_params(1)).await;
    cluster.wait_healthy(2).await;

    env.lab.kill(&env.lab.hosts()[1]).await;
    cluster.run_and_proceed("rescue_cluster", json!({"cluster": cluster.id, "unfenced": [env.host_ids[1]]})).await;
    assert_eq!(cluster.exec(0, "etcdctl member list | wc -l; etcdctl get kept").await, "1\nkept\nyes\n");

    env.app.try_delete(&format!("/clusters/{}", cluster.id)).await.assert_success();
    let adopted =
        cluster.run("adopt_cluster", json!({"name": "adopted", "host": env.host_ids[0], "daily_backup": false})).await;
    let cluster = LabCluster { id: text(&adopted["summary"]["cluster"]), ..cluster };
    cluster.wait_healthy(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_is_installed_restored_recovered_and_adopted_on_etcd_3_5() {
    check_main_features(ETCD_3_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_is_installed_restored_recovered_and_adopted_on_etcd_3_6() {
    check_main_features(ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_is_installed_restored_recovered_and_adopted_on_etcd_3_7() {
    check_main_features(ETCD_3_7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_drill_and_restore_to_a_new_cluster_work_on_each_minor_version() {
    for version in [ETCD_3_5, ETCD_3_6, ETCD_3_7] {
        let cluster = install(version).await;
        let (env, snapshot) = (&cluster.env, cluster.take_snapshot().await);
        let drills = format!("/snapshots/{}/drills", text(&snapshot["id"]));
        let drill = text(&env.app.post(&drills, json!({"host": env.host_ids[1]})).await["id"]);
        let drill = env
            .app
            .wait_for_or_fail_on_problem(&format!("/drills/{drill}"), |current| !current["ended_at"].is_null())
            .await;
        assert_eq!(drill["content"], snapshot["content"], "{version}");

        let mut install = env.install_params("copy");
        install["version"] = json!(version);
        install["members"].as_array_mut().expect("members").remove(0);
        cluster.run("restore_new", json!({"snapshot": snapshot["id"], "purpose": "copy", "install": install})).await;
        assert_eq!(env.lab.exec(&env.lab.hosts()[1], "etcdctl get kept").await, "kept\nyes\n", "{version}");
    }
}
