//! Faults that a restart survives and a boot does not.

use crate::lab::cluster::LabCluster;
use crate::lab::containers_fixture::ContainerCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use serde_json::json;

impl LabCluster {
    /// Runs `script` on the first host. Then only the check `expected` must fail, or none if that is empty.
    async fn assert_boot_fault(&self, script: &str, expected: &str) {
        self.exec(0, &format!("set -e; {script}")).await;
        let plan = self.plan("reboot_hosts", json!({"cluster": self.id, "accept": ["outage"]})).await;

        let mut failed = Vec::from_iter(
            plan["checks"].items().filter(|check| check["verdict"] == "fail").map(|check| text(&check["name"])),
        );
        failed.dedup();
        assert_eq!(failed.join(" "), expected, "{script}\n{:#}", plan["checks"]);
        if !expected.is_empty() {
            self.host_call(&self.admin_ctl(), 3, "begin --wait --accept outage", 0).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_boot_faults_stop_the_plan() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.admin_ctl().run(3, "reboot demo --yes").await;
    cluster.host_call(&cluster.admin_ctl(), 3, "begin --wait", 0).await;

    let boot_id = "/proc/sys/kernel/random/boot_id";
    // Without this mount, the host shows the boot ID of the console's machine.
    let share_kernel = format!("cat {boot_id} >/run/id; umount {boot_id}");
    let ssh_only = "echo 'flush ruleset; table inet f { chain input { type filter hook input priority 0; policy drop;
        ct state established accept; iif lo accept; tcp dport 22 accept; }; }' >/etc/nftables.conf; systemctl enable nftables";
    for (script, expected) in [
        ("systemctl disable etcd", "autostart"),
        ("systemctl enable --runtime etcd", "autostart"),
        ("systemctl enable etcd", ""),
        ("mount --bind /var/lib/etcd /var/lib/etcd", "mount"),
        ("echo 'UUID=1234-abcd /var/lib/etcd ext4 nofail' >/etc/fstab", "mount"),
        ("echo '/var/lib/etcd /var/lib/etcd none bind,noauto' >/etc/fstab", "mount"),
        ("sed -i s/,noauto// /etc/fstab", ""),
        ("mkdir /srv/old; sed -i.good 's|^/var/lib/etcd|/srv/old|' /etc/fstab", "fstab"),
        ("cp /etc/fstab.good /etc/fstab; echo '/srv/old /var/lib none bind' >>/etc/fstab", "fstab"),
        ("cp /etc/fstab.good /etc/fstab; echo 'UUID=1234-abcd /backup ext4 defaults' >>/etc/fstab", "fstab"),
        ("sed -i s/defaults/nofail/ /etc/fstab", ""),
        (&share_kernel, "console_host"),
        (&format!("mount --bind /run/id {boot_id}; {ssh_only}"), "firewall"),
        (
            "nft 'add table ip filter; add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }'",
            "firewall",
        ),
        ("systemctl start nftables; nft add rule inet f input tcp dport 2379-2380 accept", "firewall"),
        (r#"nft list ruleset >/etc/etcd.nft; echo 'include "/etc/*.nft"' >/etc/nftables.conf"#, ""),
        (r"sed -i 's/tcp dport 2379/ip saddr 10.77.0.1 &/' /etc/etcd.nft", "firewall"),
        ("systemctl disable --now nftables", ""),
    ] {
        cluster.assert_boot_fault(script, expected).await;
    }

    cluster.env.lab.install(cluster.host(0), &["firewalld", "netbase"]).await;
    cluster.assert_boot_fault("systemctl start firewalld; firewall-cmd --add-port=2379-2380/tcp", "firewall").await;
    cluster.assert_boot_fault("firewall-cmd --runtime-to-permanent", "").await;
    cluster.admin_ctl().run(0, "reboot demo --yes --accept outage").await;

    // An inspection that coincides with one of the faults above is right to report it.
    let mut alerts = cluster.alerts().await;
    alerts.retain(|alert| !alert.starts_with("unsafe_restart "));
    assert_eq!(alerts, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_hosts_with_containers_reboot() {
    let test = ContainerCluster::adopt("containers.sh", "compose,docker,podman", 3).await;
    test.cluster.assert_boot_fault("docker update --restart=no $(docker ps -q)", "autostart").await;
    test.cluster
        .assert_boot_fault("docker update --restart=always $(docker ps -q); systemctl disable docker", "autostart")
        .await;
    test.cluster.assert_boot_fault("systemctl enable docker", "").await;

    test.run("reboot_hosts", test.cluster.params()).await;
    test.assert_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_kubeadm_nodes_reboot() {
    let test = ContainerCluster::adopt_stacked_kubeadm().await;
    test.cluster.assert_boot_fault("systemctl disable kubelet", "autostart").await;
    test.cluster.assert_boot_fault("systemctl enable kubelet", "").await;

    test.run("reboot_hosts", test.cluster.params()).await;
    test.cluster.exec_on_all("curl -fsk https://127.0.0.1:6443/readyz").await;
}
