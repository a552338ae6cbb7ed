//! Upgrade checks for clients that a newer etcd could break (v2 API clients and old Patroni versions), and the related
//! flag edits.

use super::cluster::LabCluster;
use super::patroni::{PATRONI_ETCD_LOGIN, Patroni};
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_6, ETCD_3_7};
use quorate_testkit::json::{ValueExt, failed_checks};
use serde_json::{Value, json};
use std::path::PathBuf;

fn edit_flags_params(cluster: &LabCluster, flags: Value) -> Value {
    json!({"cluster": cluster.id, "settings": {"flags": flags}})
}

/// The only failed check of the plan, as `name: answer. advice`.
async fn describe_failed_check(cluster: &LabCluster, params: Value) -> String {
    let plan = cluster.plan("upgrade_cluster", params).await;
    let failed = failed_checks(&plan);
    let [check] = failed[..] else { panic!("expected one failed check: {}", plan["checks"]) };
    format!("{}: {}. {}", text(&check["name"]), text(&check["answer"]), text(&check["advice"]))
}

async fn v2_request(cluster: &LabCluster, method: &str, key: &str) {
    let address = &cluster.env.lab.hosts()[0].address;
    cluster.exec(0, &format!("curl -fsS -X {method} http://{address}:2379/v2/keys{key} -d value=1")).await;
}

async fn assert_all_run_version(cluster: &LabCluster, members: usize, version: &str) {
    for host in &cluster.env.lab.hosts()[..members] {
        let response = cluster.exec(0, &format!("curl -fsS http://{}:2379/version", host.address)).await;
        assert!(response.contains(&format!(r#""etcdserver":"{version}""#)), "{}: {response}", host.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_v2_key_blocks_the_upgrade_until_it_is_deleted() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let flags = json!({"enable-v2": "true", "experimental-corrupt-check-time": "1h", "heartbeat-interval": "20", "election-timeout": "200"});
    cluster.run("edit_settings", edit_flags_params(&cluster, flags)).await;
    v2_request(&cluster, "PUT", "/legacy").await;
    let failure = describe_failed_check(&cluster, cluster.upgrade_params(ETCD_3_6)).await;
    assert!(failure.starts_with("v2_data") && failure.contains("1 key: /legacy"), "{failure}");

    v2_request(&cluster, "DELETE", "/legacy").await;
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    assert_all_run_version(&cluster, 1, ETCD_3_6).await;
    let file = cluster.exec(0, "cat /etc/etcd/etcd.conf").await;
    assert!(file.contains("\ncorrupt-check-time: 3600000000000\n"), "{file}");
    assert!(!file.contains("v2") && file.contains("snapshot-count: 100000\n"), "{file}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_v2_keys_block_the_upgrade_with_the_v2_api_disabled_unless_checks_are_ignored() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    cluster.env.etcdctl(0, "put kept yes").await;
    cluster.run("edit_settings", edit_flags_params(&cluster, json!({"enable-v2": "true"}))).await;
    v2_request(&cluster, "PUT", "/service/old/initialize").await;
    cluster.run("edit_settings", edit_flags_params(&cluster, json!({"enable-v2": ""}))).await;
    let mut params = cluster.upgrade_params(ETCD_3_7);
    let failure = describe_failed_check(&cluster, params.clone()).await;
    assert!(failure.contains("1 key: /service/"), "{failure}");

    params["ignore_client_checks"] = json!(true);
    cluster.run("upgrade_cluster", params).await;
    assert_all_run_version(&cluster, 3, ETCD_3_7).await;
    assert_eq!(cluster.env.etcdctl(2, "get kept --print-value-only").await.trim(), "yes");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_empty_directory_in_the_v2_store_does_not_block_the_upgrade_to_3_6() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    cluster.run("edit_settings", edit_flags_params(&cluster, json!({"enable-v2": "true"}))).await;
    v2_request(&cluster, "PUT", "/directory/key").await;
    v2_request(&cluster, "DELETE", "/directory/key").await;
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    assert_all_run_version(&cluster, 3, ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_setting_that_etcd_rejects_is_rolled_back_on_the_first_member() {
    // Use two members, so that the rollback must work without quorum while the changed member is down.
    let cluster = LabCluster::adopted("rpm", 2, 2).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let count_changed_hosts = async || {
        let mut count = 0;
        for host in lab.hosts() {
            count += usize::from(lab.exec(host, "cat /etc/etcd/etcd.conf").await.contains("NO_SUCH_CIPHER"));
        }
        count
    };
    // A host that cannot run a trial start learns of the error only from the restart.
    for host in lab.hosts() {
        lab.fake_program(host, "unshare", "exit 1").await;
    }
    let params =
        edit_flags_params(&cluster, json!({"cipher-suites": "NO_SUCH_CIPHER", "auth-token": "no-such-provider"}));
    let operation = app.run_until("stuck", "edit_settings", params).await;
    assert_eq!(count_changed_hosts().await, 0);
    cluster.wait_healthy(2).await;

    app.roll_back(&operation).await;
    assert_eq!(count_changed_hosts().await, 0);
    cluster.wait_healthy(2).await;
}

/// A cluster on 3.5.16 with authentication, and a Patroni that logs in.
async fn cluster_with_patroni(bin_dir: impl FnOnce(&LabCluster) -> PathBuf) -> (LabCluster, Patroni) {
    let cluster = LabCluster::adopted("rpm+login", 3, 3).await;
    let (user, password) = PATRONI_ETCD_LOGIN;
    for command in [
        format!("role add {user}"),
        format!("role grant-permission {user} --prefix readwrite /service/"),
        format!("user add {user}:{password}"),
        format!("user grant-role {user} {user}"),
    ] {
        cluster.env.etcdctl(0, &command).await;
    }
    let endpoints: Vec<String> =
        cluster.env.lab.hosts().iter().map(|host| format!("http://{}:2379", host.address)).collect();
    let patroni = Patroni::start(bin_dir(&cluster), &endpoints, Some(PATRONI_ETCD_LOGIN)).await;
    (cluster, patroni)
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_current_patroni_keeps_committing_during_an_upgrade_to_3_7() {
    let (cluster, mut patroni) = cluster_with_patroni(|cluster| Patroni::pypi_bin_dir(&cluster.env.lab)).await;
    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_7)).await;
    assert_all_run_version(&cluster, 3, ETCD_3_7).await;
    patroni.assert_primary_uninterrupted().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_outdated_debian_patroni_blocks_the_upgrade_plan() {
    let (cluster, mut patroni) = cluster_with_patroni(|_| Patroni::debian_bin_dir()).await;
    let mut params = cluster.upgrade_params(ETCD_3_7);
    let failure = describe_failed_check(&cluster, params.clone()).await;
    assert!(failure.starts_with("patroni_version: pg1 (Patroni ") && failure.contains("3.3.9, 4.0.8"), "{failure}");

    params["ignore_client_checks"] = json!(true);
    let plan = cluster.plan("upgrade_cluster", params).await;
    let check = plan["checks"].items().find(|check| check["name"] == "patroni_version");
    assert_eq!(check.map(|check| text(&check["verdict"])).as_deref(), Some("warn"));
    patroni.assert_primary_uninterrupted().await;
}
