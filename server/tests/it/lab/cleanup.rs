//! Lists and deletes the files that real operations leave behind.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::{ValueExt, failed_checks};
use quorate_testkit::until::until_some;
use serde_json::{Value, json};

async fn leftovers(env: &LabEnv) -> Vec<Value> {
    let found = env.app.get("/leftovers").await;
    assert_eq!(found["unchecked"], json!([]));
    found["items"].items().cloned().collect()
}

fn select(items: &[Value], is_selected: impl Fn(&Value) -> bool) -> Value {
    let ids: Vec<&Value> = items.iter().filter(|item| is_selected(item)).map(|item| &item["id"]).collect();
    json!({"items": ids})
}

pub(super) async fn delete_old_member_data(env: &LabEnv) {
    env.app.run("clean_up", select(&leftovers(env).await, |item| item["kind"] == "member_data")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cleanup_frees_a_full_disk_and_gives_up_the_revert() {
    let env = LabEnv::new(3).await;
    env.lab.use_volatile_disk(&env.lab.hosts()[0]).await;
    let params = env.install_params("demo");
    let cluster = LabCluster::install(env, 3, params).await;
    let (env, app) = (&cluster.env, &cluster.env.app);
    cluster.exec(0, "mkdir /var/lib/etcd/aside-mine").await;

    let restore = app.run_until("waiting", "restore_in_place", cluster.prepare_restore().await).await;
    let items = leftovers(env).await;
    for kind in ["member_data", "configuration_backup", "safety_snapshot"] {
        let params = select(&items, |item| item["kind"] == kind && item["operation"] == restore);
        let plan = app.plan("clean_up", params).await;
        assert!(text(&failed_checks(&plan)[0]["answer"]).contains(&restore), "{plan}");
        assert_eq!(plan["steps"], json!([]));
    }
    app.finish_with_action(&restore, "proceed").await;
    assert!(failed_checks(&app.plan("return_from_restore", cluster.params()).await).is_empty());

    for name in ["member", "aside-mine"] {
        let id = format!("{}:{}:/var/lib/etcd/{name}", cluster.id, env.host_ids[0]);
        assert_eq!(failed_checks(&app.plan("clean_up", json!({"items": [id]})).await).len(), 1);
    }

    cluster.exec(0, "systemctl stop etcd").await;
    env.lab.fill_disk(cluster.host(0)).await;
    let items = leftovers(env).await;
    for item in items.iter().filter(|item| item["kind"] == "member_data") {
        assert!(text(&item["bytes"]).parse::<u64>().expect("a size") > 32 << 20, "{item}");
    }
    let params = select(&items, |item| item["host"] == env.host_ids[0]);
    let plan = app.plan("clean_up", params.clone()).await;
    assert!(text(&plan["warnings"][0]).contains("give up reverting"), "{plan}");
    assert_eq!(app.get(&format!("/operations/{restore}")).await["cleaned_up"], false);
    app.run("clean_up", params).await;
    assert_eq!(app.get(&format!("/operations/{restore}")).await["cleaned_up"], true);
    assert_eq!(cluster.exec(0, "ls -A /var/lib/etcd").await, "aside-mine\nmember\n");
    cluster.exec(0, "fallocate -l 32M /freed && rm /freed").await;

    env.lab.heal(cluster.host(0)).await;
    cluster.exec(0, "systemctl start etcd").await;
    cluster.wait_healthy(3).await;
    cluster.assert_restored().await;
    let revert = app.plan("return_from_restore", cluster.params()).await;
    assert!(text(&failed_checks(&revert)[0]["answer"]).contains("can no longer be reverted"), "{revert}");

    cluster.remove_member(cluster.host(2)).await;
    let own = app.get(&format!("/leftovers?cluster={}", cluster.id)).await;
    assert_eq!(
        own["items"].items().filter(|item| item["host"] == env.host_ids[2] && item["kind"] == "member_data").count(),
        2
    );

    cluster.run("uninstall_cluster", cluster.params()).await;
    app.run("clean_up", select(&leftovers(env).await, |_| true)).await;
    assert_eq!(leftovers(env).await, Vec::<Value>::new());
    for host in [1, 2] {
        assert_eq!(cluster.exec(host, "find /var/lib/etcd /var/lib/quorate-host/undo -mindepth 1").await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_old_data_that_came_back_into_use_is_kept() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let (env, app) = (&cluster.env, &cluster.env.app);
    cluster.run_and_proceed("restore_in_place", cluster.prepare_restore().await).await;
    let is_data = |item: &Value| item["kind"] == "member_data";
    let blocked = async || leftovers(env).await.into_iter().find(is_data).expect("the old data")["blocked"].to_string();
    let use_data_dir = async |path: &str| {
        cluster
            .exec(0, &format!("systemctl stop etcd; sed -i 's|^data-dir:.*|data-dir: {path}|' /etc/etcd/etcd.conf"))
            .await
    };
    assert_eq!(blocked().await, "null");

    // The first attempt fails, and the data comes back into use before the retry.
    env.lab.fake_program(cluster.host(0), "mv", "exit 1").await;
    env.lab
        .fake_program(cluster.host(0), "find", r#"case "$*" in *-delete*) exit 1 ;; esac; exec /usr/bin/find "$@""#)
        .await;
    let cleanup = app.run_until("stuck", "clean_up", select(&leftovers(env).await, is_data)).await;
    cluster.exec(0, "cd /usr/local/bin; rm mv find; ln -s /var/lib/etcd/aside-* /srv/back").await;
    use_data_dir("/srv/back").await;
    app.apply_action(&cleanup, "retry").await;
    let reason = text(&app.wait_and_assert_state(&cleanup, "stuck").await["summary"]["reason"]);
    assert!(reason.contains("may be in use"), "{reason}");
    app.finish_with_action(&cleanup, "skip").await;
    assert!(blocked().await.contains("uses these files"));

    use_data_dir("[").await;
    assert!(blocked().await.contains("cannot tell"));

    use_data_dir("/srv/back").await;
    cluster.exec(0, "chown etcd: /srv/back/ && systemctl start etcd && etcdctl put /by-hand 1").await;
    use_data_dir("/var/lib/etcd").await;
    assert!(blocked().await.contains("since it was set aside"));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_paused_operation_continues_after_a_cleanup() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let (env, app) = (&cluster.env, &cluster.env.app);
    let params = cluster.prepare_restore().await;
    cluster.run_and_proceed("restore_in_place", params.clone()).await;

    // The second restore cannot move data aside until the data of the first one is gone.
    let full = r#"case "$*" in *aside-*) ! ls -d /var/lib/etcd/aside-*/member || exit 1 ;; esac; exec /bin/mkdir "$@""#;
    env.lab.fake_program(cluster.host(0), "mkdir", full).await;
    let paused = app.run_until("stuck", "restore_in_place", params).await;

    app.run("clean_up", select(&leftovers(env).await, |item| item["blocked"].is_null())).await;
    app.apply_action(&paused, "retry").await;
    app.wait_and_assert_state(&paused, "waiting").await;
    cluster.exec(0, "rm /usr/local/bin/mkdir").await;
    app.roll_back(&paused).await;
    cluster.wait_healthy(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_partial_upload_is_deleted_after_a_console_restart() {
    let mut env = LabEnv::new(1).await;
    let host = env.lab.hosts()[0].clone();
    env.lab.move_away(2, 20_000).await;
    let install =
        env.app.start_operation("install_cluster", env.install_params_with(&json!({"source": {"from": "push"}}))).await;

    let list = "find /var/tmp -path '/var/tmp/quorate-*/data'";
    until_some(TIMEOUT, "the upload starts", async || env.lab.exec(&host, list).await.find("data")).await;
    env.app.kill().await;
    assert_ne!(env.lab.exec(&host, list).await, "");

    env.app.launch().await;
    env.app.wait_and_assert_state(&install, "done").await;
    assert_eq!(env.lab.exec(&host, list).await, "");

    env.app.run("clean_up", select(&leftovers(&env).await, |item| item["kind"] == "release")).await;
    assert!(leftovers(&env).await.iter().all(|item| item["kind"] != "release"));
}
