//! The loss of the console, with an outdated console backup or with none.

use super::LabEnv;
use super::cluster::LabCluster;
use crate::console_loss::{
    add_storage, commands_after, download_by_sheet, lose_and_restore, take_snapshot, wait_for_finding,
};
use crate::support::{assert_contains_all, start_process};
use quorate_testkit::app::text;
use quorate_testkit::etcd::{VERSION, link_etcd_binaries};
use quorate_testkit::json::ReplyExt;
use quorate_testkit::lab::logins;
use serde_json::json;

impl LabEnv {
    async fn with_new_console(mut self) -> Self {
        self.app.kill().await;
        let (dir, app) = start_process(&[]).await;
        link_etcd_binaries(app.data_dir(), VERSION);
        (self.app, self._dir) = (app, Some(dir));
        self.register_hosts(logins::SUDO).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_backup_that_predates_a_replacement_lists_the_change() {
    let (offsite, mut cluster) = (tempfile::tempdir().unwrap(), LabCluster::with_hosts(4, 3).await);
    let vault = add_storage(&cluster.env.app, offsite.path()).await;
    cluster.env.app.post("/console/backups", json!({"vault": vault})).await;
    cluster.exec(2, "systemctl stop etcd").await;
    cluster.wait_for_voters(2, 3).await;
    cluster.run("replace_member", cluster.replace_member_params(&cluster.member_id(cluster.host(2)).await, 3)).await;

    lose_and_restore(&mut cluster.env.app, offsite.path()).await;
    let (app, old, new) = (&cluster.env.app, cluster.host(2), cluster.host(3));
    let findings = app.wait_for("/findings", |all| all.to_string().contains("has joined")).await.to_string();
    assert_contains_all(
        &findings,
        &[&format!("{}:2380) is no longer a member", old.address), &format!("{}:2380) has joined", new.address)],
    );
    assert!(!findings.contains("start_members") && !findings.contains("replace_member"), "{findings}");

    cluster
        .put(&format!("/members/{}/host", new.name), json!({"host": cluster.env.host_ids[3]}))
        .await
        .assert_success();
    app.post(&format!("/clusters/{}/accept-changes", cluster.id), json!({})).await;
    wait_for_finding(app, "console_behind", false).await;

    cluster.run_and_proceed("restore_in_place", cluster.prepare_restore().await).await;
    assert_eq!(cluster.exec(3, "etcdctl get app/3 --print-value-only").await, "value-3\n");
    assert_eq!(cluster.exec(2, "pgrep -x etcd || true").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_storage_alone_survives_the_loss_of_the_console_and_all_hosts() {
    let (offsite, cluster) = (tempfile::tempdir_in("/dev/shm").unwrap(), LabCluster::with_members(3).await);
    cluster.exec(0, "etcdctl put kept yes").await;
    let vault = add_storage(&cluster.env.app, offsite.path()).await;
    let snapshot = take_snapshot(&cluster.env.app, &cluster.id, Some(&vault)).await;
    let (sheet, _) = download_by_sheet(&cluster.env.app, offsite.path()).await;
    assert_contains_all(&sheet, &["WARNING: No console backup"]);

    cluster.exec(0, "etcdctl del kept").await;
    let file = std::fs::read(offsite.path().join("snapshot.db")).unwrap();
    for host in cluster.env.lab.hosts() {
        let steps = ["\nCluster demo", &format!("Member {}", host.name), "Copy snapshot.db"];
        let commands = steps.map(|intro| commands_after(&sheet, intro)).join("\n");
        let script = format!("set -e; cd /tmp; cat >snapshot.db; systemctl stop etcd\n{commands}\nrm snapshot.db");
        let output = cluster.env.lab.exec_with_input(host, &script, &file).await;
        assert!(output.status.success(), "{output:?}");
    }
    for index in 0..3 {
        cluster.exec(index, "systemctl start --no-block etcd").await;
    }
    assert_eq!(cluster.exec(2, "systemctl start etcd && etcdctl get kept").await, "kept\nyes\n");

    for host in cluster.env.lab.hosts() {
        cluster.env.lab.wipe(host).await;
    }
    let env = cluster.env.with_new_console().await;
    add_storage(&env.app, offsite.path()).await;
    env.app.wait_for("/snapshots", |all| all[0]["id"] == snapshot["id"]).await;
    let opened = env.app.post(&format!("/snapshots/{}/open", text(&snapshot["id"])), json!({})).await;
    let keys = format!("/clusters/{}/keys", text(&opened["id"]));
    let lists_the_key =
        async || env.app.request(reqwest::Method::GET, &keys, None).await.1.to_string().contains("kept");
    quorate_testkit::until::until(super::TIMEOUT, "the snapshot can be browsed", lists_the_key).await;

    env.app.run("restore_new", json!({"snapshot": snapshot["id"], "install": env.install_params("demo")})).await;
    assert_eq!(env.lab.exec(&env.lab.hosts()[2], "etcdctl get kept").await, "kept\nyes\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_lost_ca_key_is_replaced_by_adoption_and_a_rotation() {
    let env = LabEnv::new(3).await;
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let env = LabCluster::install(env, 3, params).await.env.with_new_console().await;

    let params = json!({"name": "demo", "host": env.host_ids[0], "credentials_from_host": true});
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(3).await;
    cluster.run_and_proceed("rotate_ca", cluster.params()).await;
    cluster.env.app.post(&format!("/clusters/{}/client-certificates", cluster.id), json!({"name": "app"})).await;
    cluster.wait_healthy(3).await;
}
