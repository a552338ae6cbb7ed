//! The life cycle on a VM whose kernel enforces SELinux.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::json::ValueExt;
use serde_json::json;

const DENIALS: &str = "grep 'avc: *denied' /var/log/audit/audit.log || true";

async fn install(data_dir: &str) -> LabCluster {
    let env = LabEnv::unauthorized(2, &[]).await;
    env.lab.use_vm(&env.lab.hosts()[0]).await;
    let env = env.register_hosts("ops").await;
    assert_eq!(env.lab.exec(&env.lab.hosts()[0], ": >/var/log/audit/audit.log; getenforce").await, "Enforcing\n");

    let refusing =
        env.app.plan("install_cluster", env.install_params_with(&json!({"allow_selinux_enforcing": false}))).await;
    assert_eq!(refusing["checks"].find_by("name", "selinux")["verdict"], "fail");
    let params = env.install_params_with(&json!({"scheme": "https", "reach": "direct", "data_dir": data_dir}));
    LabCluster::install(env, 1, params).await
}

async fn life_cycle(data_dir: &str) -> LabCluster {
    let cluster = install(data_dir).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"flags": {"max-wals": "7"}}})).await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    cluster.wait_healthy(1).await;
    cluster.run("upgrade_cluster", cluster.upgrade_params("3.5.37")).await;

    cluster.run("add_member", cluster.add_member_params(1)).await;
    cluster.env.lab.kill(cluster.host(1)).await;
    cluster.wait_until_unreachable(cluster.host(1)).await;
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_healthy(1).await;

    assert_eq!(cluster.exec(0, DENIALS).await, "");
    assert_eq!(cluster.exec(0, &format!("restorecon -nvR /usr/bin/etcd /etc/etcd {data_dir}/member")).await, "");
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_life_cycle_causes_no_denial_and_a_wrong_label_is_diagnosed() {
    let cluster = life_cycle("/var/lib/etcd").await;

    let confine = "systemctl stop etcd; printf '[Service]\\nRestart=no\\nSELinuxContext=system_u:system_r:ntpd_t:s0\\n' \
        >/etc/systemd/system/etcd.service.d/zz.conf; systemctl daemon-reload; ! systemctl start etcd";
    cluster.exec(0, confine).await;
    let diagnosis = cluster.env.app.post(&format!("/clusters/{}/diagnosis", cluster.id), json!({})).await;
    assert!(diagnosis.to_string().contains("SELinux reports"), "{diagnosis}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_custom_data_directory_causes_no_denial_and_a_clock_step_is_reported() {
    let cluster = life_cycle("/data/etcd").await;

    // The VM has its own clock.
    cluster.exec(0, "systemd-detect-virt | grep -x qemu && date --set '2 hours'").await;
    cluster.env.app.post(&format!("/clusters/{}/diagnosis", cluster.id), json!({})).await;
    cluster.wait_for_finding(|finding| finding["code"] == "clock_offset").await;

    cluster.run("uninstall_cluster", cluster.params()).await;
    assert_eq!(cluster.exec(0, DENIALS).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_moved_data_has_the_labels_of_its_new_place() {
    let cluster = install("/var/lib/etcd").await;
    cluster.exec(0, "mkdir /srv/disk /data && mount --bind /srv/disk /data && restorecon /data").await;

    cluster
        .run(
            "move_data",
            json!({"cluster": cluster.id, "data_dir": "/data/etcd", "wal_dir": "/data/wal", "accept": ["mount"]}),
        )
        .await;
    assert_eq!(cluster.exec(0, DENIALS).await, "");
    assert_eq!(
        cluster.exec(0, "restorecon -nvR /data/etcd/member /data/wal /etc/systemd/system/etcd.service.d").await,
        ""
    );
}
