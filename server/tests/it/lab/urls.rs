//! Changing a member's URLs on real hosts. etcd, every configuration file and the console must use the new URLs.

use super::TIMEOUT;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::LabHost;
use quorate_testkit::until::until;
use serde_json::{Value, json};

const READ_CONFIG_SCRIPT: &str = "cat /etc/etcd/etcd.conf";
const MAIN_PID_SCRIPT: &str = "systemctl show --property=MainPID etcd";
/// A script that makes the configuration file read-only until `UNLOCK_CONFIG_SCRIPT` runs.
const LOCK_CONFIG_SCRIPT: &str = "chattr +i /etc/etcd/etcd.conf || mount --bind -o ro /etc/etcd /etc/etcd";
const UNLOCK_CONFIG_SCRIPT: &str = "chattr -i /etc/etcd/etcd.conf; umount /etc/etcd 2>/dev/null; true";

fn url(host: &LabHost, port: u16) -> String {
    format!("http://{}:{port}", host.address)
}

impl LabCluster {
    /// Returns the parameters that move the member on `host` to these ports.
    async fn url_params(&self, host: &LabHost, peer: u16, client: Option<u16>) -> Value {
        let client = client.map_or(String::new(), |port| url(host, port));
        let member = self.member_id(host).await;
        json!({"cluster": self.id, "member": member, "peer_url": url(host, peer), "client_url": client})
    }

    /// Asserts that the cluster view, etcd and every etcd.conf show the member on `host` at these ports.
    async fn assert_member_ports(&self, host: &LabHost, peer: u16, client: u16) {
        let (peer_url, client_url) = (url(host, peer), url(host, client));
        until(TIMEOUT, "the view shows the new URLs", async || {
            let member = self.member(host).await.expect("member");
            member["peer_urls"] == json!([peer_url]) && member["client_urls"] == json!([client_url])
        })
        .await;
        let lab = &self.env.lab;
        let etcdctl = format!("etcdctl --endpoints={client_url} --command-timeout=5s member list");
        let list = lab.exec(host, &etcdctl).await;
        assert!(list.contains(&format!(", {}, {peer_url}, {client_url}, false", host.name)), "{list}");
        for other in lab.hosts() {
            let line = lab.exec(other, "grep ^initial-cluster: /etc/etcd/etcd.conf").await;
            assert!(line.contains(&format!("{}={peer_url}", host.name)), "on {}: {line}", other.name);
        }
        let conf = lab.exec(host, READ_CONFIG_SCRIPT).await;
        for line in [
            format!("initial-advertise-peer-urls: '{peer_url}'"),
            format!("listen-peer-urls: '{peer_url}'"),
            format!("advertise-client-urls: '{client_url}'"),
            format!("listen-client-urls: '{client_url},http://localhost:{client}'"),
        ] {
            assert!(conf.lines().any(|l| l == line), "{line} in {conf}");
        }
    }

    async fn assert_no_drift(&self) {
        let report = self.get("/configurations").await;
        for member in report.items() {
            assert_eq!((&member["drift"], &member["problem"]), (&json!([]), &json!("")), "{}", member["name"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_both_urls_of_a_follower_and_the_peer_url_of_the_leader() {
    let cluster = LabCluster::with_members(3).await;
    let hosts = cluster.env.lab.hosts();
    let follower = &hosts[(cluster.leader_index().await + 1) % 3];
    let params = cluster.url_params(follower, 2390, Some(2389)).await;
    cluster.run("update_member_urls", params.clone()).await;
    cluster.assert_member_ports(follower, 2390, 2389).await;
    cluster.wait_healthy(3).await;
    cluster.assert_no_drift().await;

    // Planning the same change again fails, because the URLs already match.
    let plan = cluster.plan("update_member_urls", params).await;
    let failed_check = plan["checks"].find_by("verdict", "fail");
    assert_eq!(text(&failed_check["advice"]), "Enter a different peer or client URL");

    let leader = &hosts[cluster.leader_index().await];
    let client = if leader.name == follower.name { 2389 } else { 2379 };
    cluster.run("update_member_urls", cluster.url_params(leader, 2395, None).await).await;
    cluster.assert_member_ports(leader, 2395, client).await;
    cluster.wait_healthy(3).await;
    cluster.assert_no_drift().await;

    // The members restart on their new URLs, and later plans find them there.
    cluster.run("rolling_restart", cluster.params()).await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_failed_url_change_is_fully_rolled_back() {
    let cluster = LabCluster::with_members(3).await;
    let lab = &cluster.env.lab;
    let hosts = lab.hosts();
    let leader_index = cluster.leader_index().await;
    let (moved, other) = (&hosts[(leader_index + 1) % 3], &hosts[(leader_index + 2) % 3]);
    let before = (lab.exec(moved, READ_CONFIG_SCRIPT).await, lab.exec(other, READ_CONFIG_SCRIPT).await);
    let pid = lab.exec(moved, MAIN_PID_SCRIPT).await;
    let run_until_paused = async |locked: &LabHost| -> String {
        lab.exec(locked, LOCK_CONFIG_SCRIPT).await;
        let params = cluster.url_params(moved, 2390, Some(2389)).await;
        let operation = cluster.env.app.run_until("stuck", "update_member_urls", params).await;
        lab.exec(locked, UNLOCK_CONFIG_SCRIPT).await;
        operation
    };

    // Fail at writing the member's own file, after etcd has stored the new peer URL. The member has not been restarted
    // yet, and the rollback must not restart it.
    let operation = run_until_paused(moved).await;
    cluster.env.app.roll_back(&operation).await;
    cluster.assert_member_ports(moved, 2380, 2379).await;
    assert_eq!(lab.exec(moved, MAIN_PID_SCRIPT).await, pid, "a restart was not needed");
    cluster.wait_healthy(3).await;

    // Fail at writing another member's file, when the moved member already runs on its new URLs.
    let operation = run_until_paused(other).await;
    assert_ne!(lab.exec(moved, MAIN_PID_SCRIPT).await, pid);
    cluster.wait_healthy(3).await;
    cluster.env.app.roll_back(&operation).await;
    cluster.assert_member_ports(moved, 2380, 2379).await;
    cluster.wait_healthy(3).await;
    assert_eq!((lab.exec(moved, READ_CONFIG_SCRIPT).await, lab.exec(other, READ_CONFIG_SCRIPT).await), before);
    cluster.assert_no_drift().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_changes_the_url_of_a_single_member() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let host = cluster.host(0);
    cluster.run("update_member_urls", cluster.url_params(host, 2390, Some(2389)).await).await;
    cluster.assert_member_ports(host, 2390, 2389).await;
    cluster.run("update_member_urls", cluster.url_params(host, 2380, Some(2379)).await).await;
    cluster.assert_member_ports(host, 2380, 2379).await;
    cluster.wait_healthy(1).await;
}
