//! An application's download must work once TLS and authentication are enabled.

use crate::applications::Unpacked;
use crate::lab::cluster::LabCluster;
use serde_json::json;

async fn add_application(cluster: &LabCluster, name: &str) -> Unpacked {
    let request = json!({"name": name, "prefixes": [format!("/{name}/")], "client": "grpc"});
    Unpacked::new(&cluster.env.app.post(&format!("/clusters/{}/applications", cluster.id), request).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_tls_uses_the_ca_of_an_earlier_download() {
    let cluster = LabCluster::adopted("rpm", 1, 1).await;
    let download = add_application(&cluster, "billing").await;

    let operation = cluster.start_until_waiting("enable_tls").await;
    download.assert_can_write("/billing/a");
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    cluster.run("set_authentication", json!({"cluster": cluster.id, "enabled": true})).await;
    download.assert_can_write("/billing/a");
    assert!(download.put("/other").contains("permission denied"));
}

#[tokio::test(flavor = "multi_thread")]
async fn download_outlasts_the_rollback_of_the_operation_that_created_its_ca() {
    let cluster = LabCluster::adopted("rpm", 1, 1).await;
    let operation = cluster.start_until_waiting("enable_tls").await;
    let download = add_application(&cluster, "billing").await;
    cluster.env.app.roll_back(&operation).await;

    cluster.wait_healthy(1).await;
    cluster.start_until_waiting("enable_tls").await;
    download.assert_can_write("/billing/a");
}
