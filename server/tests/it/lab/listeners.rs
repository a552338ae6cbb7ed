//! Members with `auto-tls`, and members with `listen-client-http-urls`.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6};
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// Builds three members that listen on 0.0.0.0, and restarts them after `edit` has changed their configuration.
async fn env_with_edited_config(edit: &str) -> LabEnv {
    let env = LabEnv::with_layout(&format!("rpm+v{ETCD_3_5}"), 3, 3).await;
    let script = format!("{edit} && systemctl restart etcd");
    join_all(env.lab.hosts().iter().map(|host| env.lab.exec(host, &script))).await;
    env
}

/// Waits until every member has a sample of a metric that only `/metrics` provides.
async fn wait_for_metrics(cluster: &LabCluster) {
    let is_sampled =
        |series: &Value| series["metric"] == "memory_bytes" && series["values"].items().any(Value::is_number);
    until(TIMEOUT, "each member has a memory sample", async || {
        let history = cluster.get("/metrics?range=1h").await;
        history["series"].items().filter(|series| is_sampled(series)).count() == 3
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_with_auto_tls_is_adopted_through_one_of_its_hosts() {
    let edit =
        "sed -i '/CLIENT_URLS/s/http:/https:/g' /etc/etcd/etcd.conf && echo ETCD_AUTO_TLS=true >>/etc/etcd/etcd.conf";
    let env = env_with_edited_config(edit).await;
    let params = json!({"name": "auto", "host": env.host_ids[0], "credentials_from_host": true});
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(3).await;
    let view = cluster.view().await;
    assert!(view["members"].items().all(|member| text(&member["client_urls"][0]).starts_with("https:")), "{view}");
    wait_for_metrics(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_members_with_a_separate_http_listener_report_metrics_and_can_be_upgraded() {
    let env =
        env_with_edited_config("echo ETCD_LISTEN_CLIENT_HTTP_URLS=http://0.0.0.0:2382 >>/etc/etcd/etcd.conf").await;
    let params = env.adopt_params().await;
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(3).await;
    wait_for_metrics(&cluster).await;

    let expected: Vec<String> = (0..3).map(|host| format!("{}:2382", cluster.host(host).address)).collect();
    let groups = cluster.env.app.get("/prometheus/targets").await;
    let targets: Vec<String> = groups.items().map(|group| text(&group["targets"][0])).collect();
    assert!(targets.len() == 3 && expected.iter().all(|address| targets.contains(address)), "{groups}");

    cluster.run("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    for address in &expected {
        let reply = cluster.exec(0, &format!("curl -fsS http://{address}/version")).await;
        let versions: Value = serde_json::from_str(&reply).expect("JSON");
        assert!(versions["etcdserver"] == ETCD_3_6 && versions["etcdcluster"] == "3.6.0", "{versions}");
    }
}
