//! Hosts that are far from the console.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use crate::support::assert_contains_all;
use quorate_testkit::json::{ReplyExt, failed_checks};
use serde_json::json;

impl LabCluster {
    fn link_bytes(&self) -> u64 {
        let read =
            |name| std::fs::read_to_string(format!("/sys/class/net/far{}/statistics/{name}", self.host(0).number));
        ["rx_bytes", "tx_bytes"]
            .iter()
            .map(|name| read(name).expect("the link").trim().parse::<u64>().expect("a number"))
            .sum()
    }

    async fn restore_slowly(&self, params: serde_json::Value) -> String {
        let app = &self.env.app;
        let operation = app.start_operation("restore_in_place", params).await;
        app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
        let output = app.wait_and_assert_state(&operation, "waiting").await["output"].to_string();

        app.finish_with_action(&operation, "proceed").await;
        output
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_life_cycle_works_at_400_ms_and_5_mbit_per_second() {
    let env = LabEnv::unauthorized(4, &[]).await;
    env.lab.move_away(400, 5000).await;
    let env = env.register_hosts("ops").await;
    let params = env.install_params_with(&json!({"scheme": "https", "reach": "direct"}));
    let cluster = LabCluster::install(env, 3, params).await;
    for n in 0..20 {
        let value = "compressible".repeat(80_000);
        cluster
            .put("/keys/value", json!({"key": format!("large/{n}"), "seen": "0", "value": value}))
            .await
            .assert_success();
    }

    cluster.run("add_member", cluster.add_member_params(3)).await;
    cluster.remove_member(cluster.host(3)).await;
    cluster.put("/connection", json!({"reach": "ssh"})).await.assert_success();
    cluster.wait_healthy(3).await;
    cluster.run("rolling_restart", cluster.params()).await;

    // The database has 19 MB. One safety snapshot crosses the link, and the upload is compressed.
    let params = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    let before = cluster.link_bytes();
    cluster.restore_slowly(params).await;
    let transferred = cluster.link_bytes() - before;
    assert!(transferred < 45_000_000, "{transferred}");

    for host in [1, 2] {
        cluster.exec(host, "systemctl stop etcd && rm -r /var/lib/etcd/member").await;
    }
    cluster.run_and_proceed("rescue_cluster", cluster.params()).await;
    cluster.wait_healthy(3).await;
    assert_contains_all(&cluster.get("/keys?prefix=large/").await.to_string(), &["large/19"]);
    cluster.run("uninstall_cluster", cluster.params()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_handshakes_with_a_distant_member_do_not_fail_a_plan() {
    let env = LabEnv::new(1).await;
    let params = env.install_params_with(&json!({"scheme": "https", "reach": "direct"}));
    let mut cluster = LabCluster::install(env, 1, params).await;

    cluster.env.lab.move_away(700, 5000).await;
    cluster.env.app.restart().await;
    cluster.env.app.post(&format!("/hosts/{}/facts", cluster.env.host_ids[0]), json!({})).await;

    let plan = cluster.plan("rolling_restart", cluster.params()).await;
    assert!(failed_checks(&plan).is_empty(), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_is_refused_if_its_tunnel_is_blocked() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let params = cluster.prepare_restore().await;
    cluster.env.lab.allow_forwarding(cluster.host(0)).await;

    let block = "nft 'add table ip t; add chain ip t out { type filter hook output priority 0; }; \
        add rule ip t out ip daddr 127.0.0.1 meta skuid ops tcp dport 2379 reject'";
    cluster.exec(0, block).await;
    assert_contains_all(
        &cluster.plan("restore_in_place", params.clone()).await["checks"].to_string(),
        &["refuses ops"],
    );

    cluster.exec(0, &format!("nft flush ruleset; {}", block.replace("reject", "drop"))).await;
    assert_contains_all(&cluster.plan("restore_in_place", params).await["checks"].to_string(), &["refuses ops"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_slow_upload_continues_and_shows_its_rate() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.exec(0, "for n in $(seq 10); do head -c 1000000 /dev/urandom | etcdctl put large/$n; done").await;
    let params = cluster.prepare_restore().await;

    cluster.env.lab.inject(cluster.host(0), "narrow", &["1000"]).await;
    assert_contains_all(&cluster.restore_slowly(params).await, &["MiB uploaded", "Mbit/s", "s left"]);
    assert_eq!(cluster.exec(0, "etcdctl get app/3 --print-value-only").await, "value-3\n");
}
