//! Patroni on the hosts of its etcd cluster.

use crate::lab::TIMEOUT;
use crate::lab::cluster::LabCluster;
use crate::support::assert_contains_all;
use quorate_testkit::until::until;
use serde_json::json;

const PSQL: &str = "psql -h 127.0.0.1 -U postgres -qAtc";

async fn start_patroni(cluster: &LabCluster, index: usize) {
    let (lab, address) = (&cluster.env.lab, &cluster.host(index).address);
    lab.install(cluster.host(index), &["patroni", "postgresql", "python3-etcd"]).await;

    let login = |name: &str| json!({"username": name, "password": "example"});
    let config = json!({
        "scope": "pg", "name": format!("pg{index}"),
        "etcd3": {"hosts": Vec::from_iter(lab.hosts().iter().map(|host| format!("{}:2379", host.address)))},
        "restapi": {"listen": "0.0.0.0:8008", "connect_address": format!("{address}:8008")},
        "bootstrap": {"dcs": {"loop_wait": 2}},
        "postgresql": {
            "listen": "0.0.0.0:5432", "connect_address": format!("{address}:5432"), "basebackup": {"checkpoint": "fast"},
            "data_dir": "/var/lib/postgresql/pg", "bin_dir": "/usr/lib/postgresql/15/bin",
            "pg_hba": ["host all all all trust", "host replication all all trust"],
            "authentication": {"superuser": login("postgres"), "replication": login("replicator")},
        },
    });
    cluster
        .exec(
            index,
            &format!(
                "pg_dropcluster --stop 15 main; echo '{config}' >/etc/patroni/config.yml; systemctl start patroni"
            ),
        )
        .await;
    until(TIMEOUT, "the node works", async || replicas(cluster, 0).await == index.to_string()).await;
}

async fn replicas(cluster: &LabCluster, primary: usize) -> String {
    cluster.exec(primary, &format!("{PSQL} 'select count(*) from pg_stat_replication' || true")).await.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_replicas_reboot_without_a_failover_and_the_primary_waits_for_a_switchover() {
    let cluster = LabCluster::with_members(3).await;
    for index in 0..3 {
        start_patroni(&cluster, index).await;
    }
    let running = "etcdctl get --prefix /service/pg/members/ | grep -c running";
    until(TIMEOUT, "all nodes have registered", async || cluster.exec(0, running).await == "3\n").await;
    let refusal = cluster.host_call(&cluster.admin_ctl(), 3, "begin", 0).await;
    assert_contains_all(&refusal, &["pg0, the primary", "patronictl switchover pg"]);

    let commit =
        format!("while sleep 0.1; do {PSQL} \"insert into t select count(*) from pg_stat_replication\" || exit; done");
    cluster
        .exec(0, &format!("{PSQL} 'create table t (replicas int)' && systemd-run --unit commits sh -c '{commit}'"))
        .await;
    let app = &cluster.env.app;
    let operation = app.start_operation("reboot_hosts", cluster.params()).await;
    app.wait_for_step(&operation, 4, 2 * TIMEOUT).await;
    app.wait_for(&format!("/operations/{operation}"), |detail| {
        detail["output"].to_string().contains("waiting: pg0 is the primary")
    })
    .await;

    let result = format!(
        "systemctl is-active commits; {PSQL} 'select min(replicas), left(pg_walfile_name(pg_current_wal_lsn()), 8) from t'"
    );
    assert_eq!(cluster.exec(0, &result).await, "active\n1|00000001\n");
    assert_eq!(replicas(&cluster, 0).await, "2");

    cluster.exec(0, "patronictl -c /etc/patroni/config.yml switchover pg --candidate pg1 --force").await;
    app.wait_done(&operation, 2 * TIMEOUT).await;
    assert_eq!(replicas(&cluster, 1).await, "2");
}
