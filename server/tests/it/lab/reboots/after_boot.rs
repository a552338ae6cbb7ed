//! Changes that only the boot itself reveals.

use super::REBOOT_SOON;
use crate::lab::cluster::LabCluster;
use crate::support::assert_contains_all;
use quorate_testkit::app::text;
use serde_json::json;

impl LabCluster {
    /// Runs `script` at the host's next boot, before etcd starts.
    async fn at_next_boot(&self, index: usize, script: &str) {
        let install = format!(
            "cat >/root/once <<'END'\n: >/root/once; {script}\nEND
            printf '%s\\n' '[Unit]' Before=etcd.service '[Service]' Type=oneshot RemainAfterExit=yes 'ExecStart=sh /root/once' \
                '[Install]' WantedBy=multi-user.target >/etc/systemd/system/once.service
            systemctl enable --quiet once"
        );
        self.exec(index, &install).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_reboot_pauses_for_a_one_way_peer_link_and_for_a_lost_client_rule() {
    let cluster = LabCluster::with_members(3).await;
    let (app, leader) = (&cluster.env.app, cluster.leader_index().await);
    let followers = Vec::from_iter((0..3).filter(|index| *index != leader));
    let (first, second) = (followers[0], followers[1]);

    // A lab host keeps its rules across a reboot.
    let firewall = |rules: &str| {
        format!("nft 'flush ruleset; table inet f {{ chain i {{ type filter hook input priority 0; {rules}; }}; }}'")
    };
    let admit = |clients: &str| {
        firewall(&format!("ip saddr {{ 127.0.0.1, {clients} }} tcp dport 2379 accept; tcp dport 2379 drop"))
    };
    cluster.at_next_boot(first, &firewall("tcp dport 2380 drop")).await;
    cluster.exec(second, &admit("10.77.0.0/24, 192.0.2.9")).await;
    cluster.at_next_boot(second, &admit("10.77.0.0/24")).await;

    let operation = app.start_operation("reboot_hosts", json!({"cluster": cluster.id, "accept": ["firewall"]})).await;
    let paused = app.wait_and_assert_state(&operation, "stuck").await;
    assert_eq!(paused["summary"]["steps_done"], 2);
    assert_contains_all(
        &text(&paused["summary"]["reason"]),
        &[&format!("cannot connect to {}", cluster.host(first).name)],
    );

    cluster.exec(first, "nft delete table inet f").await;
    app.apply_action(&operation, "retry").await;
    let paused = app.wait_and_assert_state(&operation, "stuck").await;
    assert_eq!(paused["summary"]["steps_done"], 5);
    assert_contains_all(&text(&paused["summary"]["reason"]), &["no longer admits 192.0.2.9 to port 2379"]);

    cluster.admin_ctl().run(0, "operation skip demo --yes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_interrupted_boot_check_is_repeated() {
    let mut cluster = LabCluster::with_members(3).await;
    let leader = cluster.leader_index().await;
    let fail_once = r#"case "$*" in *sample_autostart*) rm /root/fail && exit 1 ;; esac; exec /usr/bin/timeout "$@""#;
    cluster.env.lab.fake_program(cluster.host(leader), "timeout", fail_once).await;
    // Open shells remember the path of the real program.
    cluster.env.app.restart().await;

    // The leader reboots last.
    let operation = cluster.env.app.start_operation("reboot_hosts", cluster.params()).await;
    cluster.exec(leader, "touch /root/fail").await;
    cluster.env.app.wait_and_assert_state(&operation, "done").await;
    cluster.exec(leader, "test ! -e /root/fail").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_old_disk_or_older_data_after_a_boot_keeps_the_lock() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let ctl = cluster.admin_ctl();
    let while_stopped = async |script: &str| {
        cluster.exec(0, &format!("set -e; systemctl stop etcd; {script}; systemctl start etcd")).await;
    };
    while_stopped(
        "cp -a /var/lib/etcd /srv/old; cp -a /var/lib/etcd /srv/new; mount --bind /srv/new /var/lib/etcd
         echo '/srv/old /var/lib/etcd none bind' >/etc/fstab",
    )
    .await;
    cluster.exec(0, "for n in $(seq 20); do etcdctl put /moved $n; done").await;
    assert_contains_all(&cluster.host_call(&ctl, 3, "begin --accept outage", 0).await, &["a boot mounts /srv/old"]);

    cluster.host_call(&ctl, 0, "begin --accept outage --accept fstab", 0).await;
    cluster.exec(0, REBOOT_SOON).await;
    assert_contains_all(
        &cluster.host_call(&ctl, 3, "end --rebooted", 0).await,
        &["stays locked", "/srv/new", "/srv/old"],
    );

    // A job that starts over does not make the old disk the right one.
    cluster.host_call(&ctl, 0, "begin --accept outage", 0).await;
    assert_contains_all(&cluster.host_call(&ctl, 3, "end", 0).await, &["the data disk has changed"]);

    while_stopped(
        "umount -l /var/lib/etcd; sed -i s/old/new/ /etc/fstab; systemctl daemon-reload; mount /var/lib/etcd
         mv /srv/new/member /srv/current; cp -a /srv/old/member /srv/new",
    )
    .await;
    assert_contains_all(&cluster.host_call(&ctl, 3, "end", 0).await, &["the data is older"]);

    while_stopped("rm -r /srv/new/member; mv /srv/current /srv/new/member").await;
    assert_contains_all(&cluster.host_call(&ctl, 0, "end", 0).await, &["released"]);
    assert_eq!(cluster.exec(0, "etcdctl get --print-value-only /moved").await, "20\n");
}
