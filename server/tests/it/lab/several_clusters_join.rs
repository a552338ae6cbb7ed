//! Adding a member to a host that has a member of another cluster.

use super::several_clusters::{adopt_main_and_events_clusters, main_cluster_state};
use quorate_testkit::json::ValueExt;
use serde_json::json;

/// Removes everything that only the events member used, so that the host has just the main cluster's member.
const REMOVE_EVENTS_FILES_SCRIPT: &str = "set -eu; . /etc/etcd/events.conf
rm -r ${ETCD_DATA_DIR:?} /etc/etcd/events.conf /etc/systemd/system/etcd-events.service; systemctl daemon-reload";

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_is_added_next_to_another_cluster_without_changing_its_files() {
    let (mut cluster, events_cluster_id) = adopt_main_and_events_clusters().await;
    let main = std::mem::replace(&mut cluster.id, events_cluster_id);
    cluster.wait_healthy(3).await;
    // Import the CA key, so that the console is able to issue a certificate. Even then, the console must not overwrite
    // the shared certificate files.
    cluster.import_ca().await;
    let host = cluster.env.host_ids[2].clone();
    let old = cluster.view().await["members"].find_by("host", host.as_str()).clone();
    cluster.run("remove_member", json!({"cluster": cluster.id, "member": old["id"]})).await;
    cluster.wait_healthy(2).await;
    cluster.exec(2, REMOVE_EVENTS_FILES_SCRIPT).await;
    let stat_shared_files_script = "stat -c '%n %i %z' /usr/local/bin/etcd /etc/etcd/tls/*";
    let before = (main_cluster_state(&cluster).await, cluster.exec(2, stat_shared_files_script).await);

    cluster.run("add_member", cluster.add_member_params(2)).await;
    cluster.wait_healthy(3).await;

    assert_eq!(cluster.view().await["members"].find_by("host", host.as_str())["peer_urls"], old["peer_urls"]);
    assert_eq!(cluster.exec(2, "systemctl is-enabled etcd-events").await, "enabled\n");
    assert_eq!(cluster.env.app.get(&format!("/hosts/{host}")).await["clusters"], json!([main, cluster.id]));
    assert_eq!((main_cluster_state(&cluster).await, cluster.exec(2, stat_shared_files_script).await), before);
    cluster.id = main;
    cluster.wait_healthy(3).await;
}
