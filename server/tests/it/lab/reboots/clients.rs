//! A current Patroni with TLS and DNS names. Hosts 0 to 2 run etcd, and hosts 1 to 3 run PostgreSQL.

use crate::lab::cluster::LabCluster;
use crate::lab::{LabEnv, TIMEOUT};
use crate::support::assert_contains_all;
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::ETCD_3_5;
use quorate_testkit::until::until;
use serde_json::json;

const INSTALL_SCRIPT: &str = include_str!("patroni.sh");
const PSQL: &str = "psql -h 127.0.0.1 -U postgres -qAtc";
/// The host of the first primary, which has no etcd member.
const DATABASE_HOST: usize = 3;

async fn install_patroni(cluster: &LabCluster, index: usize, archive: &[u8]) {
    let (lab, host) = (&cluster.env.lab, cluster.host(index));
    let addresses = Vec::from_iter(lab.hosts().iter().map(|host| host.address.as_str())).join(" ");
    let output = lab.exec_with_input(host, &format!("set -- {index} {addresses}\n{INSTALL_SCRIPT}"), archive).await;
    assert!(output.status.success(), "{output:?}");

    let path = format!("/clusters/{}/client-certificates", cluster.id);
    let issued = cluster.env.app.post(&path, json!({"name": format!("pg{index}")})).await;
    for file in ["ca", "certificate", "key"] {
        let script =
            format!("echo '{}' | install -o postgres -m 600 /dev/stdin /etc/patroni/{file}", text(&issued[file]));
        cluster.exec(index, &script).await;
    }
}

/// Installs all nodes, and starts the primary and one replica.
async fn cluster_with_patroni() -> LabCluster {
    let env = LabEnv::new(4).await;
    // A stopping etcd 3.5.16 can fail a lease renewal with an error that Patroni does not retry.
    let params = env.install_params_with(&json!({"scheme": "https", "version": ETCD_3_5}));
    let cluster = LabCluster::install(env, 3, params).await;

    let mut tar = std::process::Command::new("tar");
    let archive = tar.arg("-cC").arg(cluster.env.lab.dir().join("cache/patroni")).arg("lib").output().expect("tar");
    assert!(archive.status.success(), "Patroni is missing; `make soak` installs it");
    for index in 1..4 {
        cluster.env.lab.install(cluster.host(index), &["patroni", "postgresql", "python3-etcd"]).await;
    }
    join_all((1..4).map(|index| install_patroni(&cluster, index, &archive.stdout))).await;

    start_node(&cluster, DATABASE_HOST, "Leader\trunning").await;
    start_node(&cluster, 1, "Sync Standby\tstreaming").await;
    cluster
}

async fn start_node(cluster: &LabCluster, index: usize, state: &str) {
    cluster.exec(index, "systemctl start patroni").await;
    wait_for_node(cluster, index, state).await;
}

async fn wait_for_node(cluster: &LabCluster, index: usize, state: &str) {
    let is_expected = |line: &str| line.contains(&format!("pg{index}")) && line.contains(state);
    until(TIMEOUT, "the node has its role", async || patronictl(cluster, "list -f tsv").await.lines().any(is_expected))
        .await;
}

async fn patronictl(cluster: &LabCluster, arguments: &str) -> String {
    cluster.exec(DATABASE_HOST, &format!("/usr/local/bin/patronictl -c /etc/patroni/config.yml {arguments}")).await
}

async fn assert_unsafe_hosts_are_refused(cluster: &LabCluster) {
    let ctl = cluster.admin_ctl();
    assert_contains_all(&cluster.host_call(&ctl, 3, "begin", 1).await, &["commits would block without pg1"]);
    start_node(cluster, 2, "streaming").await;

    let refusal = cluster.host_call(&ctl, 3, "begin", DATABASE_HOST).await;
    assert_contains_all(&refusal, &["pg3, the primary", "patronictl switchover pg"]);

    patronictl(cluster, "pause --wait").await;
    assert_contains_all(&cluster.host_call(&ctl, 3, "begin", 1).await, &["is paused", "patronictl resume pg"]);
    patronictl(cluster, "resume --wait").await;
}

async fn assert_unresolved_node_is_a_warning(cluster: &LabCluster) {
    // Only the database hosts know the nodes' names.
    let plan = cluster.plan("maintain_host", json!({"cluster": cluster.id, "host": cluster.env.host_ids[0]})).await;
    assert_contains_all(&plan["checks"].to_string(), &["primary pg3 (node3.db.test) matches no registered host"]);
    assert_contains_all(&plan["warnings"].to_string(), &["Do not pause"]);
    assert!(!plan.to_string().contains("patronictl pause"), "{plan}");
}

async fn assert_reboots_wait_for_a_switchover(cluster: &LabCluster) {
    let commit =
        format!("while sleep 0.5; do {PSQL} \"insert into t select count(*) from pg_stat_replication\" || exit; done");
    let start = format!("{PSQL} 'create table t (replicas int)' && systemd-run --unit commits sh -c '{commit}'");
    cluster.exec(DATABASE_HOST, &start).await;

    let app = &cluster.env.app;
    let operation =
        app.start_operation("reboot_hosts", json!({"cluster": cluster.id, "hosts": cluster.env.host_ids})).await;
    app.wait_for_step(&operation, 9, 3 * TIMEOUT).await;
    app.wait_for(&format!("/operations/{operation}"), |detail| {
        detail["output"].to_string().contains("waiting: pg3 is the primary")
    })
    .await;

    let log = cluster.exec(DATABASE_HOST, "journalctl -u patroni -o cat").await;
    assert!(!log.contains("Demoting self"), "the primary was demoted:\n{log}");

    // No commit has failed, one replica always streamed, and the timeline shows no failover.
    let result = format!(
        "systemctl is-active commits; {PSQL} 'select min(replicas), left(pg_walfile_name(pg_current_wal_lsn()), 8) from t'"
    );
    assert_eq!(cluster.exec(DATABASE_HOST, &result).await, "active\n1|00000001\n");

    // Only the synchronous replica can take over.
    let standby =
        "$(/usr/local/bin/patronictl -c /etc/patroni/config.yml list -f tsv | grep 'Sync Standby' | cut -f 2)";
    until(TIMEOUT, "a replica is synchronous", async || patronictl(cluster, "list").await.contains("Sync Standby"))
        .await;
    let switchover = patronictl(cluster, &format!("switchover pg --force --candidate {standby}")).await;
    assert_contains_all(&switchover, &["Successfully switched over"]);

    app.wait_done(&operation, 2 * TIMEOUT).await;
    assert_eq!(
        cluster.exec(DATABASE_HOST, &format!("{PSQL} 'select status from pg_stat_wal_receiver'")).await,
        "streaming\n"
    );
}

async fn assert_database_host_takes_the_lock(cluster: &LabCluster) {
    let ctl = cluster.patch_job("patch").await;
    assert_contains_all(&cluster.host_call(&ctl, 0, "begin", DATABASE_HOST).await, &["is locked"]);
    assert_contains_all(&cluster.host_call(&ctl, 3, "begin", 0).await, &["has held the lock"]);

    cluster.exec(DATABASE_HOST, "systemctl stop patroni").await;
    let repeated = cluster.host_call(&ctl, 0, "begin --accept replica", DATABASE_HOST).await;
    assert_contains_all(&repeated, &["is locked"]);

    cluster.exec(DATABASE_HOST, "systemctl start patroni").await;
    assert_contains_all(&cluster.host_call(&ctl, 0, "end", DATABASE_HOST).await, &["released"]);
    assert_eq!(patronictl(cluster, "list").await.matches("streaming").count(), 2);
}

async fn assert_etcd_outage_blocks_only_a_host_with_patroni(cluster: &LabCluster) {
    let ctl = cluster.admin_ctl();
    join_all((0..3).map(|index| cluster.exec(index, "systemctl stop etcd"))).await;
    until(TIMEOUT, "the view has no leader", async || cluster.view().await["leader"].is_null()).await;
    assert_contains_all(&cluster.host_call(&ctl, 3, "begin", DATABASE_HOST).await, &["did not respond"]);

    cluster
        .exec(
            DATABASE_HOST,
            "systemctl stop --no-block patroni; systemctl kill -s KILL patroni; systemctl stop patroni",
        )
        .await;
    let granted = cluster.host_call(&ctl, 0, "begin", DATABASE_HOST).await;
    assert_contains_all(&granted, &["has no members", "not every etcd cluster could be searched"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_patroni_replicas_reboot_without_a_failover_and_the_primary_waits_for_a_switchover() {
    let cluster = cluster_with_patroni().await;
    assert_unsafe_hosts_are_refused(&cluster).await;
    assert_unresolved_node_is_a_warning(&cluster).await;
    assert_reboots_wait_for_a_switchover(&cluster).await;
    assert_database_host_takes_the_lock(&cluster).await;
    assert_etcd_outage_blocks_only_a_host_with_patroni(&cluster).await;
}
