//! Quorum recovery of clusters with a voter that was added by hand and never started.

use super::TIMEOUT;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// The peer URL of the voter that is never started. Nothing listens on this port.
const UNSTARTED_PEER_URL: &str = "http://127.0.0.1:12380";

impl LabCluster {
    pub(super) async fn add_unstarted_voter(&self) {
        // Retry, because etcd refuses to add a member until all members have been connected for five seconds.
        let (lab, add) = (&self.env.lab, format!("etcdctl member add ghost --peer-urls={UNSTARTED_PEER_URL}"));
        until(TIMEOUT, "etcd accepts the member", async || {
            let output = lab.try_exec(&lab.hosts()[0], &add).await;
            String::from_utf8_lossy(&output.stdout).contains("added to cluster")
        })
        .await;
    }

    async fn assert_recoverable(&self) {
        let survivors = self.get("/survivors").await;
        let actual = (&survivors["comes_back"], &survivors["membership"]["other_voters"]);
        assert_eq!(actual, (&Value::Null, &json!([UNSTARTED_PEER_URL])), "{survivors}");
    }

    async fn wait_for_no_quorum(&self, text_suffix: &str) {
        until(TIMEOUT, text_suffix, async || {
            let status = self.get("/status").await;
            status["health"]["level"] == "no_quorum" && text(&status["health"]["text"]).ends_with(text_suffix)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_single_member_with_an_unstarted_voter_is_recovered_even_if_stopping_etcd_hangs() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    cluster.exec(0, "etcdctl put app/3 value-3").await;
    // Make `systemctl stop` hang: etcd ignores SIGWINCH, and the stop has no timeout.
    let hang = "printf '[Service]\\nKillSignal=SIGWINCH\\nTimeoutStopSec=infinity\\n' \
                >/etc/systemd/system/etcd.service.d/hang.conf && systemctl daemon-reload";
    cluster.exec(0, hang).await;
    cluster.add_unstarted_voter().await;
    cluster.wait_for_no_quorum("1 of 2 voters reachable, 2 needed").await;
    cluster.assert_recoverable().await;

    let app = &cluster.env.app;
    let operation = app.run_until("waiting", "rescue_cluster", cluster.params()).await;
    cluster.exec(0, "rm /etc/systemd/system/etcd.service.d/hang.conf && systemctl daemon-reload").await;
    app.finish_with_action(&operation, "proceed").await;
    assert_eq!(cluster.exec(0, "etcdctl member list").await.lines().count(), 1);
    assert_eq!(cluster.exec(0, "etcdctl get app/3 --print-value-only").await, "value-3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_is_available_with_two_of_four_voters_whether_or_not_they_are_running() {
    let cluster = LabCluster::with_members(3).await;
    let lab = &cluster.env.lab;
    cluster.exec(0, "etcdctl put app/3 value-3").await;
    cluster.add_unstarted_voter().await;
    lab.kill(&lab.hosts()[2]).await;
    cluster.wait_for_no_quorum("2 of 4 voters reachable, 3 needed").await;
    cluster.assert_recoverable().await;
    // Stop the remaining members, so that the member list must be read from a database file.
    for host in &lab.hosts()[..2] {
        lab.exec(host, "systemctl stop --no-block etcd; systemctl kill --signal=SIGKILL etcd; systemctl stop etcd")
            .await;
    }
    cluster.assert_recoverable().await;
    cluster.recover_quorum_with_first_hosts(2).await;
    assert_eq!(cluster.exec(0, "etcdctl member list").await.lines().count(), 2);
    assert_eq!(cluster.exec(0, "etcdctl get app/3 --print-value-only").await, "value-3\n");
}
