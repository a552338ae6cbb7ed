//! The console's directory on hosts: separate from a console's data directory, and compatible with version 0.1.0.

use super::{PATIENCE, cluster::Cluster};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_cluster_returns_from_a_restore_whose_files_are_in_the_legacy_directory() {
    let cluster = Cluster::of(1).await;
    let params = cluster.damaged().await;
    cluster.run_and_open("restore_in_place", params).await;
    cluster.healthy(1).await;
    let (site, host) = (&cluster.site, &cluster.site.lab.hosts()[0]);
    assert_eq!(site.lab.exec(host, "ls -d /var/lib/quorate*").await, "/var/lib/quorate-host\n");

    site.lab.exec(host, "mv /var/lib/quorate-host /var/lib/quorate").await;
    let params = json!({"cluster": cluster.id});
    let plan = site.app.post("/plans", json!({"kind": "return_from_restore", "params": params})).await;
    assert!(plan["warnings"].to_string().contains("since the restore will be lost ("), "the revision is known: {plan}");
    let operation = site.app.start_operation("return_from_restore", params).await;
    site.app.done(&operation, PATIENCE).await;
    let values = site.lab.exec(host, "etcdctl get '' --prefix --print-value-only").await;
    assert_eq!(values, "written-after-the-snapshot\n");
}
