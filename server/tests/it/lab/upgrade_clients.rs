//! Upgrades with clients that they could break, and the settings that the editor writes for them.

use super::{
    PATIENCE,
    cluster::Cluster,
    patroni::{LOGIN, Patroni},
};
use quorate_testkit::{
    app::text,
    etcd::{ETCD_3_6, ETCD_3_7},
};
use serde_json::{Value, json};
use std::path::PathBuf;

fn upgrade_to(cluster: &Cluster, version: &str) -> Value {
    json!({"cluster": cluster.id, "version": version, "download_url": cluster.site.lab.mirror()})
}

fn with_flags(cluster: &Cluster, flags: Value) -> Value {
    json!({"cluster": cluster.id, "settings": {"flags": flags}})
}

/// The only failed check of the plan, as `name: answer. advice`.
async fn refusal(cluster: &Cluster, params: Value) -> String {
    let plan = cluster.plan("upgrade_cluster", params).await;
    let failed: Vec<&Value> =
        plan["checks"].as_array().expect("checks").iter().filter(|check| check["verdict"] == "fail").collect();
    let [check] = failed[..] else { panic!("expected one failed check: {}", plan["checks"]) };
    format!("{}: {}. {}", text(&check["name"]), text(&check["answer"]), text(&check["advice"]))
}

async fn v2(cluster: &Cluster, method: &str, key: &str) {
    let address = &cluster.site.lab.hosts()[0].address;
    cluster.on_first(&format!("curl -fsS -X {method} http://{address}:2379/v2/keys{key} -d value=1")).await;
}

async fn assert_all_run(cluster: &Cluster, members: usize, version: &str) {
    for host in &cluster.site.lab.hosts()[..members] {
        let answer = cluster.on_first(&format!("curl -fsS http://{}:2379/version", host.address)).await;
        assert!(answer.contains(&format!(r#""etcdserver":"{version}""#)), "{}: {answer}", host.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_v2_key_stops_the_upgrade_and_a_deleted_one_is_cleaned_up() {
    let cluster = Cluster::on(1, 1).await;
    let flags = json!({"enable-v2": "true", "experimental-corrupt-check-time": "1h", "heartbeat-interval": "20", "election-timeout": "200"});
    cluster.run("edit_settings", with_flags(&cluster, flags)).await;
    v2(&cluster, "PUT", "/legacy").await;
    let refused = refusal(&cluster, upgrade_to(&cluster, ETCD_3_6)).await;
    assert!(refused.starts_with("v2_data") && refused.contains("1 key: /legacy"), "{refused}");

    v2(&cluster, "DELETE", "/legacy").await;
    cluster.run("upgrade_cluster", upgrade_to(&cluster, ETCD_3_6)).await;
    assert_all_run(&cluster, 1, ETCD_3_6).await;
    let file = cluster.on_first("cat /etc/etcd/etcd.conf").await;
    assert!(file.contains("\ncorrupt-check-time: 3600000000000\n"), "{file}");
    assert!(!file.contains("v2") && file.contains("snapshot-count: 100000\n"), "{file}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_v2_keys_behind_a_disabled_api_stop_the_upgrade_until_it_is_overridden() {
    let cluster = Cluster::adopted("rpm", 3, 3).await;
    cluster.site.etcdctl(0, "put kept yes").await;
    cluster.run("edit_settings", with_flags(&cluster, json!({"enable-v2": "true"}))).await;
    v2(&cluster, "PUT", "/service/old/initialize").await;
    cluster.run("edit_settings", with_flags(&cluster, json!({"enable-v2": ""}))).await;
    let mut params = upgrade_to(&cluster, ETCD_3_7);
    let refused = refusal(&cluster, params.clone()).await;
    assert!(refused.contains("Patroni cluster /service/old"), "{refused}");

    params["ignore_client_checks"] = json!(true);
    cluster.run("upgrade_cluster", params).await;
    assert_all_run(&cluster, 3, ETCD_3_7).await;
    assert_eq!(cluster.site.etcdctl(2, "get kept --print-value-only").await.trim(), "yes");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_three_members_with_the_v2_api_and_an_empty_directory_are_upgraded() {
    let cluster = Cluster::adopted("rpm", 3, 3).await;
    cluster.run("edit_settings", with_flags(&cluster, json!({"enable-v2": "true"}))).await;
    v2(&cluster, "PUT", "/directory/key").await;
    v2(&cluster, "DELETE", "/directory/key").await;
    cluster.run("upgrade_cluster", upgrade_to(&cluster, ETCD_3_6)).await;
    assert_all_run(&cluster, 3, ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_value_that_etcd_rejects_is_rolled_back_on_the_first_member() {
    // Two members have no quorum while one of them is down.
    let cluster = Cluster::adopted("rpm", 2, 2).await;
    let (app, lab) = (&cluster.site.app, &cluster.site.lab);
    let changed = async || {
        let mut count = 0;
        for host in lab.hosts() {
            count += usize::from(lab.exec(host, "cat /etc/etcd/etcd.conf").await.contains("NO_SUCH_CIPHER"));
        }
        count
    };
    let params = with_flags(&cluster, json!({"cipher-suites": "NO_SUCH_CIPHER", "auth-token": "no-such-provider"}));
    let operation = app.start_operation("edit_settings", params).await;
    let paused = app.rest(&operation, PATIENCE).await;
    assert_eq!((text(&paused["summary"]["state"]).as_str(), changed().await), ("stuck", 0), "{}", paused["summary"]);
    cluster.healthy(2).await;

    app.post(&format!("/operations/{operation}/undo"), json!({})).await;
    let ended = app.rest(&operation, PATIENCE).await;
    assert_eq!((text(&ended["summary"]["state"]).as_str(), changed().await), ("unwound", 0), "{}", ended["summary"]);
    cluster.healthy(2).await;
}

/// A cluster on 3.5.16 with authentication, and a Patroni that logs in.
async fn with_patroni(programs: impl FnOnce(&Cluster) -> PathBuf) -> (Cluster, Patroni) {
    let cluster = Cluster::adopted("rpm+login", 3, 3).await;
    let (user, password) = LOGIN;
    for command in [
        format!("role add {user}"),
        format!("role grant-permission {user} --prefix readwrite /service/"),
        format!("user add {user}:{password}"),
        format!("user grant-role {user} {user}"),
    ] {
        cluster.site.etcdctl(0, &command).await;
    }
    let endpoints: Vec<String> =
        cluster.site.lab.hosts().iter().map(|host| format!("http://{}:2379", host.address)).collect();
    let patroni = Patroni::start(programs(&cluster), &endpoints, Some(LOGIN)).await;
    (cluster, patroni)
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_current_patroni_keeps_committing_up_to_3_7() {
    let (cluster, mut patroni) = with_patroni(|cluster| Patroni::current(&cluster.site.lab)).await;
    cluster.run("upgrade_cluster", upgrade_to(&cluster, ETCD_3_7)).await;
    assert_all_run(&cluster, 3, ETCD_3_7).await;
    patroni.assert_undisturbed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_debians_patroni_stops_the_plan() {
    let (cluster, mut patroni) = with_patroni(|_| Patroni::debian()).await;
    let mut params = upgrade_to(&cluster, ETCD_3_7);
    let refused = refusal(&cluster, params.clone()).await;
    assert!(refused.starts_with("patroni_version: pg1 (Patroni ") && refused.contains("3.3.9, 4.0.8"), "{refused}");

    params["ignore_client_checks"] = json!(true);
    let plan = cluster.plan("upgrade_cluster", params).await;
    let check = plan["checks"].as_array().expect("checks").iter().find(|check| check["name"] == "patroni_version");
    assert_eq!(check.map(|check| text(&check["verdict"])).as_deref(), Some("warn"));
    patroni.assert_undisturbed().await;
}
