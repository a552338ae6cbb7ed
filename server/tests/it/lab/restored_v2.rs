//! Restores and recoveries keep the current v2 store, or fail a check.

use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use super::{LabEnv, TIMEOUT};
use quorate_domain::operations::acceptance::PATRONI_OUTAGE;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, link_etcd_binaries};
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::{until, until_some};
use serde_json::{Value, json};

const OLD_PATCH: &str = "3.5.16";
const SECRET: &str = "hunter2-in-v2";
const ROOT_LOGIN: &str = "-u root:example";

async fn cluster_with_v2(version: &str, members: usize) -> LabCluster {
    // A new cluster needs a free host.
    let env = LabEnv::new(members.max(2)).await;
    let params = env.install_params_with(&json!({"version": version}));
    let cluster = LabCluster::install(env, members, params).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"flags": {"enable-v2": "true"}}})).await;
    cluster.wait_healthy(members).await;
    cluster
}

/// `request` is a path below `/v2`, followed by options for curl.
async fn v2(cluster: &LabCluster, host: usize, request: &str) -> Value {
    let output =
        cluster.exec(host, &format!("curl -sS -m 10 http://{}:2379/v2/{request}", cluster.host(host).address)).await;
    serde_json::from_str(&output).unwrap_or_default()
}

async fn write_keys(cluster: &LabCluster) {
    let writes = [
        format!("service/pg/config -d value={SECRET}"),
        "service/pg/leader -d value=db1 -d ttl=3600".into(),
        "service/_hidden -d value=h".into(),
        "empty -d dir=true -d ttl=3600".into(),
    ];
    for write in writes {
        assert_eq!(v2(cluster, 0, &format!("keys/{write} -X PUT")).await["action"], "set");
    }
    assert_eq!(v2(cluster, 0, "keys/queue -d value=job").await["action"], "create");
}

/// All nodes with their indexes and expiration times.
async fn read_keys(cluster: &LabCluster, host: usize, login: &str) -> Value {
    fn remove_ttls(node: &mut Value) {
        node.as_object_mut().expect("a node").remove("ttl");
        node.get_mut("nodes").and_then(Value::as_array_mut).into_iter().flatten().for_each(remove_ttls);
    }
    let mut listed = v2(cluster, host, &format!("'keys?recursive=true&sorted=true&quorum=true' {login}")).await;
    remove_ttls(&mut listed["node"]);
    json!([listed["node"], v2(cluster, host, &format!("keys/service/_hidden {login}")).await["node"]])
}

/// The verdict and the message of the plan's only v2 check.
fn v2_check(plan: &Value) -> String {
    let checks = Vec::from_iter(plan["checks"].items().filter(|check| check["name"] == "v2_data"));
    let [check] = checks[..] else { panic!("expected one v2 check: {}", plan["checks"]) };
    format!("{}: {}", text(&check["verdict"]), text(&check["answer"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_keeps_the_current_v2_store_although_the_console_is_killed_in_every_step() {
    let mut cluster = cluster_with_v2(OLD_PATCH, 3).await;
    v2(&cluster, 0, "keys/service/pg/config -X PUT -d value=old").await;
    let restore = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    write_keys(&cluster).await;
    v2(&cluster, 0, r#"auth/users/root -X PUT -d '{"user":"root","password":"example"}'"#).await;
    v2(&cluster, 0, "auth/enable -X PUT").await;
    v2(&cluster, 0, &format!("auth/roles/guest -X DELETE {ROOT_LOGIN}")).await;
    let before = read_keys(&cluster, 0, ROOT_LOGIN).await;
    assert!(before.to_string().contains(SECRET) && before[1]["value"] == "h", "{before}");

    let operation = cluster.env.app.start_operation("restore_in_place", restore).await;
    sigkill_in_every_step(&mut cluster.env, &operation).await;

    for host in 0..3 {
        assert_eq!(read_keys(&cluster, host, ROOT_LOGIN).await, before);
        assert_eq!(v2(&cluster, host, "keys/service/pg/config").await["errorCode"], 110, "a login is still needed");
        assert_eq!(cluster.exec(host, "ls -A /var/lib/etcd | grep -c rescue || :").await, "0\n");
    }
    let old = v2(&cluster, 0, &format!("keys/service/pg/config {ROOT_LOGIN}")).await["node"]["modifiedIndex"].clone();
    let swapped =
        v2(&cluster, 0, &format!("keys/service/pg/config -X PUT -d value=new -d prevIndex={old} {ROOT_LOGIN}")).await;
    let new = &swapped["node"]["modifiedIndex"];
    assert!(new.as_u64() > old.as_u64(), "{swapped}");
    let watch = async |index: &Value| {
        v2(&cluster, 0, &format!("'keys/service/pg/config?wait=true&waitIndex={index}' {ROOT_LOGIN}")).await
    };
    assert_eq!(watch(&old).await["errorCode"], 401);
    assert_eq!(watch(new).await["node"]["value"], "new");

    let app = &cluster.env.app;
    assert!(!app.get(&format!("/operations/{operation}")).await.to_string().contains(SECRET));
    let found =
        std::process::Command::new("grep").args(["-rlF", SECRET]).arg(app.data_dir()).arg(app.log_path()).output();
    assert_eq!(String::from_utf8_lossy(&found.expect("grep runs").stdout), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_v2_keys_of_a_survivor_that_lost_power_are_kept_by_a_recovery_and_by_a_restore() {
    let cluster = cluster_with_v2(OLD_PATCH, 2).await;
    let (app, lab) = (&cluster.env.app, &cluster.env.lab);
    let snapshot = cluster.take_verified_snapshot_id().await;
    write_keys(&cluster).await;
    let before = read_keys(&cluster, 0, "").await;
    lab.kill(cluster.host(0)).await;
    cluster.exec(1, "systemctl stop etcd && rm -r /var/lib/etcd/member").await;
    lab.start(cluster.host(0)).await;

    let restore = json!({"cluster": cluster.id, "snapshot": snapshot});
    let operation = app.run_until("waiting", "restore_in_place", restore).await;
    assert!(cluster.exec(1, "curl -sS http://127.0.0.1:2379/v2/keys/service/pg/config").await.contains(SECRET));
    app.roll_back(&operation).await;

    lab.kill(cluster.host(1)).await;
    cluster.recover_quorum_with_first_hosts(1).await;
    assert_eq!(read_keys(&cluster, 0, "").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_v2_keys_that_cannot_be_kept_fail_a_check_until_their_loss_is_accepted() {
    let cluster = cluster_with_v2(OLD_PATCH, 1).await;
    let app = &cluster.env.app;
    write_keys(&cluster).await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    app.wait_for("/findings", |findings| findings.to_string().contains("snapshot_omits_v2")).await;

    let mut restore = json!({"cluster": cluster.id, "snapshot": snapshot});
    let check = async |params: &Value| v2_check(&cluster.plan("restore_in_place", params.clone()).await);
    assert!(check(&restore).await.starts_with("pass"));
    let mut install = cluster.env.install_params("copy");
    install["members"].as_array_mut().expect("members").remove(0);
    let to_new = json!({"snapshot": snapshot, "purpose": "copy", "install": install});
    assert!(v2_check(&cluster.plan("restore_new", to_new).await).starts_with("fail"));

    cluster.exec(0, "sed -i '/^enable-v2/s/true/false/' /etc/etcd/etcd.conf").await;
    assert_eq!(check(&restore).await, "fail: v2 keys would be lost: enable-v2 is off");
    cluster.exec(0, "sed -i '/^enable-v2/s/false/true/' /etc/etcd/etcd.conf").await;
    cluster.exec(0, "systemctl stop etcd && rm /var/lib/etcd/member/wal/*").await;
    let unreadable = check(&restore).await;
    assert!(unreadable.starts_with("fail") && unreadable.ends_with("a readable database and WAL"), "{unreadable}");

    restore["discard_v2_keys"] = json!(true);
    assert!(check(&restore).await.starts_with("warn"));
    cluster.run_and_proceed("restore_in_place", restore).await;
    assert_eq!(v2(&cluster, 0, "keys/service").await["errorCode"], 100);

    write_keys(&cluster).await;
    assert!(app.try_delete(&format!("/clusters/{}", cluster.id)).await.0.is_success());
    let adopt = json!({"name": "old", "endpoint": format!("http://{}:2379", cluster.host(0).address)});
    assert_eq!(v2_check(&cluster.plan("adopt_cluster", adopt).await), "warn: the v2 store has keys");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_patroni_on_the_v2_api_is_protected_in_a_restore_and_keeps_its_configuration_in_a_recovery() {
    let cluster = cluster_with_v2(ETCD_3_5, 3).await;
    let (lab, address) = (&cluster.env.lab, &cluster.host(0).address);
    lab.install(cluster.host(0), &["patroni", "postgresql", "python3-etcd"]).await;
    let login = json!({"username": "postgres", "password": "example"});
    let config = json!({
        "scope": "pg",
        "name": "pg0",
        "etcd": {"hosts": format!("{address}:2379")},
        "restapi": {"listen": "127.0.0.1:8008", "connect_address": format!("{address}:8008")},
        "bootstrap": {"dcs": {"loop_wait": 2}},
        "postgresql": {
            "listen": "127.0.0.1:5432",
            "connect_address": format!("{address}:5432"),
            "data_dir": "/var/lib/postgresql/pg",
            "bin_dir": "/usr/lib/postgresql/15/bin",
            "authentication": {"superuser": login, "replication": login},
        },
    });
    let start =
        format!("pg_dropcluster --stop 15 main; echo '{config}' >/etc/patroni/config.yml; systemctl start patroni");
    cluster.exec(0, &start).await;
    let wait_for_primary = async || {
        let is_primary =
            async || lab.try_exec(cluster.host(0), "curl -fs http://127.0.0.1:8008/primary").await.status.success();
        until(TIMEOUT, "Patroni runs a primary", is_primary).await;
    };
    let patch = async |change: &str| {
        cluster.exec(0, &format!("curl -fsS -X PATCH -d '{change}' http://127.0.0.1:8008/config")).await
    };
    // Patroni writes a missing key again from its memory, so the indexes are compared too.
    let state =
        async || [v2(&cluster, 0, "keys/service/pg/config").await, v2(&cluster, 0, "keys/service/pg/initialize").await];
    let wait_for_lock_above = async |index: u64| {
        let renewed = async || {
            let leader = v2(&cluster, 0, "keys/service/pg/leader").await;
            leader["node"]["modifiedIndex"].as_u64().filter(|found| *found > index && leader["node"]["value"] == "pg0")
        };
        until_some(TIMEOUT, "Patroni writes its lock above the bumped index", renewed).await
    };
    wait_for_primary().await;
    let found = cluster.get("/patroni").await;
    assert!(found[0]["uses_v2_api"] == true && found[0]["nodes"][0]["role"] == "leader", "{found}");

    link_etcd_binaries(cluster.env.app.data_dir(), ETCD_3_5);
    let restore = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    let unpaused = cluster.plan("restore_in_place", restore.clone()).await;
    assert_eq!(unpaused["checks"].find_by("name", PATRONI_OUTAGE.check.name())["verdict"], "fail");
    patch(r#"{"pause":true}"#).await;
    cluster.run_and_proceed("restore_in_place", restore).await;
    let restored = cluster.get("/patroni").await;
    assert!(restored[0]["uses_v2_api"] == true && restored[0]["paused"] == true, "{restored}");
    let restored_index = wait_for_lock_above(1_000_000).await;
    patch(r#"{"pause":null}"#).await;
    wait_for_primary().await;
    assert!(!cluster.exec(0, "journalctl -u patroni -o cat").await.to_lowercase().contains("demot"));

    patch(r#"{"maximum_lag_on_failover":4242}"#).await;
    let before = state().await;
    assert!(text(&before[0]["node"]["value"]).contains("4242"), "{before:?}");

    lab.kill(cluster.host(1)).await;
    lab.kill(cluster.host(2)).await;
    // Until then, a leader appends Patroni's requests to its WAL, which changes the plan.
    let metrics = format!("curl -fsS http://{address}:2379/metrics");
    until(TIMEOUT, "the survivor has no leader", async || {
        cluster.exec(0, &metrics).await.contains("\netcd_server_has_leader 0")
    })
    .await;
    assert_eq!(cluster.get("/patroni").await[0]["scope"], "pg", "the search needs no quorum");
    cluster.env.app.wait_for("/findings", |findings| findings.to_string().contains("Patroni affected: pg")).await;
    cluster.recover_quorum_with_first_hosts(1).await;

    wait_for_lock_above(restored_index + 1_000_000).await;
    wait_for_primary().await;
    assert_eq!(state().await, before);
    assert!(patch(r#"{"loop_wait":3}"#).await.contains("4242"));
}
