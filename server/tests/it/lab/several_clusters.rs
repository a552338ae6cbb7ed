//! Two clusters on the same hosts, with a shared binary and shared certificates, as Kubespray installs them.

use super::LabEnv;
use super::cluster::LabCluster;
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::StatusCode;
use serde_json::json;

/// Copies `etcd.service` to `etcd-events.service`, with other ports and another data directory, and starts it.
const START_EVENTS_ETCD_SCRIPT: &str = r"set -eu
sed 's/:2379/:2383/g; s/:2380/:2382/g; s,/var/lib/etcd,&-events,; s/lab-env-tls/events/' /etc/etcd/etcd.conf >/etc/etcd/events.conf
sed 's,/etc/etcd/etcd.conf,/etc/etcd/events.conf,' $(systemctl show --property=FragmentPath --value etcd) >/etc/systemd/system/etcd-events.service
. /etc/etcd/events.conf
install -d -o etcd -g etcd -m 700 $ETCD_DATA_DIR
systemctl daemon-reload
systemctl enable --quiet --now etcd-events";

/// Adopts both clusters. Returns the main cluster and the ID of the events cluster.
pub(super) async fn adopt_main_and_events_clusters() -> (LabCluster, String) {
    let env = LabEnv::with_layout("env-tls+fast", 3, 3).await;
    join_all(env.lab.hosts().iter().map(|host| env.lab.exec(host, START_EVENTS_ETCD_SCRIPT))).await;
    let mut params = json!({"name": "main", "host": env.host_ids[0], "credentials_from_host": true});
    env.app.try_plan("adopt_cluster", params.clone()).await.assert_invalid("host");
    params["endpoint"] = json!(format!("{}:2379", env.lab.hosts()[0].address));
    let main = LabCluster::adopt(env, params).await;
    main.wait_healthy(3).await;
    let params = json!({"name": "events", "host": main.env.host_ids[0], "credentials_from_host": true});
    let events_cluster_id = text(&main.run("adopt_cluster", params).await["summary"]["cluster"]);
    (main, events_cluster_id)
}

/// The state, process IDs and configuration of the main cluster's members.
pub(super) async fn main_cluster_state(cluster: &LabCluster) -> Vec<String> {
    let script =
        "systemctl show --property=MainPID,ActiveState,UnitFileState,DropInPaths etcd; cat /etc/etcd/etcd.conf";
    join_all((0..3).map(|host| cluster.exec(host, script))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_operations_change_only_the_members_of_their_own_cluster() {
    let (mut cluster, events_cluster_id) = adopt_main_and_events_clusters().await;
    let main = std::mem::replace(&mut cluster.id, events_cluster_id);
    cluster.wait_healthy(3).await;
    let (app, before) = (&cluster.env.app, main_cluster_state(&cluster).await);
    let host_path = format!("/hosts/{}", cluster.env.host_ids[0]);
    let host = app.get(&host_path).await;
    assert_eq!((&host["cluster"], &host["clusters"]), (&json!(main), &json!([main, cluster.id])));

    cluster.exec(1, "systemctl stop etcd-events").await;
    let finding = cluster.wait_for_finding(|finding| finding["fix"] == "start_members").await;
    cluster.run("start_members", finding["fix_params"].clone()).await;
    cluster.wait_healthy(3).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"log_level": "warn"}})).await;
    cluster.wait_healthy(3).await;

    let params = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    let restore = app.run_until("waiting", "restore_in_place", params).await;
    // The unfinished restore does not lock the members of the main cluster.
    app.run("defragment", json!({"cluster": main})).await;
    app.finish_with_action(&restore, "proceed").await;
    cluster.wait_healthy(3).await;

    let view = cluster.view().await;
    let member = view["members"].find_by("host", cluster.env.host_ids[2].as_str());
    cluster.run("remove_member", json!({"cluster": cluster.id, "member": member["id"]})).await;
    app.try_delete(&format!("/clusters/{}", cluster.id)).await.assert_status(StatusCode::NO_CONTENT);
    assert_eq!(app.get(&host_path).await["clusters"], json!([main]));
    assert_eq!(main_cluster_state(&cluster).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_lost_its_data_is_replaced_next_to_another_cluster() {
    let (mut cluster, events_cluster_id) = adopt_main_and_events_clusters().await;
    let main = std::mem::replace(&mut cluster.id, events_cluster_id);
    cluster.wait_healthy(3).await;
    // The change time also reveals a file that was written again with the same content.
    let stat_shared_files_script = "stat -c '%n %i %z' /usr/local/bin/etcd /etc/etcd/tls/*";
    let before = (main_cluster_state(&cluster).await, cluster.exec(1, stat_shared_files_script).await);
    let host = cluster.env.host_ids[1].clone();
    let old = cluster.view().await["members"].find_by("host", host.as_str()).clone();

    cluster.allow_fixes_after_a_stop().await;
    cluster.exec(1, "systemctl stop etcd-events; . /etc/etcd/events.conf; rm -r ${ETCD_DATA_DIR:?}/member").await;
    let finding = cluster.wait_for_finding(|finding| finding["fix"] == "replace_member").await;
    cluster.run("replace_member", finding["fix_params"].clone()).await;
    cluster.wait_healthy(3).await;

    let new = cluster.view().await["members"].find_by("host", host.as_str()).clone();
    assert_ne!(new["id"], old["id"]);
    assert_eq!((&new["name"], &new["peer_urls"]), (&old["name"], &old["peer_urls"]));
    assert_eq!(cluster.exec(1, "systemctl is-enabled etcd-events").await, "enabled\n");
    assert_eq!(cluster.env.app.get(&format!("/hosts/{host}")).await["clusters"], json!([main, cluster.id]));
    assert_eq!((main_cluster_state(&cluster).await, cluster.exec(1, stat_shared_files_script).await), before);
    cluster.id = main;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_fence_stops_only_the_member_of_the_recovered_cluster() {
    let (mut cluster, events_cluster_id) = adopt_main_and_events_clusters().await;
    let main = std::mem::replace(&mut cluster.id, events_cluster_id);
    cluster.wait_healthy(3).await;
    for host in 1..3 {
        cluster.env.lab.kill(cluster.host(host)).await;
    }
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_for_finding(|finding| finding["code"] == "unfenced" && finding["fix"].is_null()).await;

    cluster.env.lab.start(cluster.host(1)).await;
    cluster.wait_until_host_is_idle(1).await;
    let start = "timeout 20 systemctl start etcd-events; systemctl is-active etcd-events; true";
    assert_eq!(cluster.exec(1, start).await, "inactive\n");
    cluster.id = main;
    cluster.wait_for_voters(2, 3).await;
}
