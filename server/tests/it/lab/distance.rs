//! A host that is far from the console.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use crate::support::assert_contains_all;
use quorate_testkit::json::ReplyExt;
use serde_json::json;

impl LabCluster {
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
async fn soak_tls_member_is_managed_at_a_round_trip_of_400_ms() {
    let env = LabEnv::new(1).await;
    let params = env.install_params_with(&json!({"scheme": "https", "reach": "direct"}));
    let mut cluster = LabCluster::install(env, 1, params).await;
    cluster.env.lab.inject(cluster.host(0), "slow", &["200"]).await;
    cluster.env.app.restart().await;
    cluster.wait_healthy(1).await;

    cluster.run("rolling_restart", cluster.params()).await;
    cluster.wait_healthy(1).await;
    cluster.put("/connection", json!({"reach": "ssh"})).await.assert_success();
    cluster.wait_healthy(1).await;

    cluster.restore_slowly(json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await})).await;
    cluster.wait_healthy(1).await;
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
