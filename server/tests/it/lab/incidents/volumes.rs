//! A data volume that a service mounts, so that neither fstab nor a mount unit names it.

use super::{YAML_LAYOUT, assert_check, assert_survives_a_power_cycle};
use crate::lab::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};

const MOVE_TO_VOLUME: &str = r"systemctl stop etcd; mv /var/lib/etcd /srv/volume; install -d -o etcd -m 700 /var/lib/etcd
    ln -s volume /srv/device
    printf '%s\n' '[Unit]' Before=etcd.service '[Service]' Type=oneshot RemainAfterExit=yes \
        'ExecStart=mount --bind /srv/device /var/lib/etcd' '[Install]' WantedBy=multi-user.target >/etc/systemd/system/volume.service
    systemctl enable --now volume; systemctl start etcd";
const MISSING: &str = "the data disk /var/lib/etcd is not mounted";

#[tokio::test(flavor = "multi_thread")]
async fn soak_missing_volume_is_named_and_only_a_new_disk_allows_a_replacement() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    cluster.allow_fixes_after_a_stop().await;
    let (lab, host) = (&cluster.env.lab, cluster.host(1));
    let assert_no_fix = async |evidence: &str| {
        let finding = cluster.wait_for_finding(|finding| text(&finding["evidence"]).contains(evidence)).await;
        assert!(finding["cause"] == "disk" && finding["fix"].is_null(), "{finding:#}");
    };
    let assert_recovers = async || {
        cluster.wait_healthy(3).await;
        assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
    };
    cluster.run_script(1, MOVE_TO_VOLUME).await;
    assert_recovers().await;
    let mut replacement = cluster.replace_member_params(&text(&cluster.node_view(1).await["id"]), 1);
    replacement["replacement"]["name"] = json!(cluster.node(1));

    cluster.exec(1, "rm /srv/device").await;
    lab.kill(host).await;
    lab.start(host).await;
    assert_no_fix(MISSING).await;
    assert_check(&cluster.plan("replace_member", replacement.clone()).await, "volume", "fail", MISSING);

    cluster.exec(1, "systemctl stop etcd").await;
    let start = json!({"cluster": cluster.id, "members": [cluster.node(1)]});
    assert_check(&cluster.plan("start_members", start.clone()).await, "next_start", "fail", MISSING);
    let survivors = cluster.get("/survivors").await;
    assert_eq!(survivors["members"].find_by("member", &cluster.node(1))["unmounted"], "/var/lib/etcd");

    cluster.exec(1, "ln -s volume /srv/device; systemctl restart volume").await;
    cluster.run("start_members", start).await;
    assert_recovers().await;

    let new_disk = "systemctl stop etcd; umount -l /var/lib/etcd; install -d -o etcd -m 700 /srv/new
        ln -sfn new /srv/device; systemctl restart volume";
    cluster.run_script(1, new_disk).await;
    assert_no_fix("the data disk has changed").await;
    assert_check(&cluster.plan("replace_member", replacement.clone()).await, "volume", "warn", "/srv/new");
    cluster.run("replace_member", replacement).await;
    assert_recovers().await;
    assert_survives_a_power_cycle(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_rejoins_without_its_volume_is_reported_until_that_is_accepted() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    cluster.run_script(1, MOVE_TO_VOLUME).await;
    cluster.wait_healthy(3).await;
    cluster.diagnose().await;
    let lose_volume =
        "systemctl stop etcd; umount -l /var/lib/etcd; cp -a /srv/volume/member /var/lib/etcd; systemctl start etcd";
    let has_finding = async || {
        cluster.wait_healthy(3).await;
        cluster.diagnose().await;
        cluster.get("/findings").await.items().any(|status| status["finding"]["code"] == "volume_lost")
    };

    cluster.run_script(1, lose_volume).await;
    assert!(has_finding().await);
    assert_eq!(cluster.get("").await["loss"]["severity"], "warning");
    cluster.run_script(1, "systemctl restart etcd").await;
    assert!(has_finding().await, "another healthy start accepts nothing");

    let manual = include_str!("../../../../../docs/losses.md");
    let commands = manual.split("```").find(|block| block.contains("mount /dev/sdb")).expect("the commands");
    cluster.run_script(1, &commands.trim_start_matches("sh").replace("/dev/sdb", "--bind /srv/device")).await;
    assert!(!has_finding().await);

    cluster.run_script(1, lose_volume).await;
    assert!(has_finding().await);
    let path = format!("/clusters/{}/accept-loss", cluster.id);
    assert_eq!(cluster.env.app.try_post(&path, json!({"code": "volume_lost"})).await.0, 204);
    assert!(!has_finding().await);
}
