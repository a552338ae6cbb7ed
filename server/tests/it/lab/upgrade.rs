//! Upgrades and downgrades, verified with the members' own version reports and with etcdctl.

mod soak;

use super::TIMEOUT;
use super::cluster::LabCluster;
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6};
use serde_json::{Value, json};

/// A script that prints the checksums of the etcd binaries and of the configuration files of every layout.
const FILE_CHECKSUMS_SCRIPT: &str = "find /etc/etcd* /etc/default/etcd /etc/systemd/system/etcd.service* /usr/bin/etcd* \
    /usr/local/bin/etcd* -type f -exec sha256sum {} + 2>/dev/null | sort";

impl LabCluster {
    /// Adopts a cluster on all reserved hosts, and writes the key `kept`.
    async fn adopt_with_test_data(layout: &str, members: usize) -> Self {
        let cluster = Self::adopted(layout, members, members).await;
        cluster.env.etcdctl(0, "put kept yes").await;
        cluster
    }

    pub(super) fn upgrade_params(&self, version: &str) -> Value {
        json!({"cluster": self.id, "version": version, "download_url": self.env.lab.mirror()})
    }

    async fn exec_on_all_hosts(&self, script: &str) -> Vec<String> {
        let lab = &self.env.lab;
        join_all(lab.hosts().iter().map(|host| lab.exec(host, script))).await
    }

    /// Fetches an HTTP path from the member on this host.
    async fn fetch_from(&self, host: usize, path: &str) -> String {
        let address = &self.env.lab.hosts()[host].address;
        let tls = "--cacert ca.pem --cert client.pem --key client.key";
        let curl = format!(
            "cd /root/client; if [ -e ca.pem ]; then curl -fsS {tls} https://{address}:2379{path}
             else curl -fsS http://{address}:2379{path}; fi"
        );
        self.exec(host, &curl).await
    }

    async fn running_versions(&self, host: usize) -> Value {
        serde_json::from_str(&self.fetch_from(host, "/version").await).expect("JSON")
    }

    /// Asserts that every member runs `version`, accepts a write and has the data, and that no staged files remain.
    async fn assert_version(&self, version: &str) {
        let (env, minor) = (&self.env, &version[..3]);
        for host in 0..env.host_ids.len() {
            let running = self.running_versions(host).await;
            assert_eq!(running["etcdserver"], version, "host {host}: {running}");
            assert_eq!(running["etcdcluster"], format!("{minor}.0"), "host {host}: {running}");
            env.etcdctl(host, "--command-timeout=30s put written yes").await;
            assert_eq!(env.etcdctl(host, "get kept --print-value-only").await, "yes\n", "host {host}");
        }
        let staged =
            self.exec_on_all_hosts("ls -d /usr/bin/.quorate-* /usr/local/bin/.quorate-* 2>/dev/null; true").await;
        assert_eq!(staged.concat(), "");
    }

    /// Makes the member on `host` fail to start if its binary is `version`.
    async fn fail_start_on_version(&self, host: usize, version: &str) {
        let check = format!("! PATH=/usr/local/bin:/usr/bin etcd --version | grep -qF {version}");
        let script = format!(
            "echo '{check}' >/etc/refuse; mkdir -p /run/systemd/system/etcd.service.d
             printf '[Service]\\nExecStartPre=/bin/sh /etc/refuse\\n' >/run/systemd/system/etcd.service.d/refuse.conf
             systemctl daemon-reload"
        );
        self.exec(host, &script).await;
    }

    /// Starts an operation that must pause after it has rolled back one member.
    async fn run_until_step_rolled_back(&self, kind: &str, version: &str) -> String {
        let app = &self.env.app;
        let operation = app.start_operation(kind, self.upgrade_params(version)).await;
        let summary = &app.wait_and_assert_state(&operation, "stuck").await["summary"];
        assert!(text(&summary["reason"]).ends_with("The step was rolled back"), "{summary}");
        operation
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_upgrade_succeeds_on_retry_and_a_downgrade_restores_the_original_config() {
    let cluster = LabCluster::adopt_with_test_data(&format!("env-tls+fast+login+v{ETCD_3_5}"), 3).await;
    let app = &cluster.env.app;
    cluster.exec_on_all_hosts("echo 'ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=\"true\"' >>/etc/etcd/etcd.conf").await;
    let (before, leader) = (cluster.exec_on_all_hosts(FILE_CHECKSUMS_SCRIPT).await, cluster.leader_index().await);
    cluster.fail_start_on_version(leader, ETCD_3_6).await;

    let operation = cluster.run_until_step_rolled_back("upgrade_cluster", ETCD_3_6).await;
    assert_eq!(cluster.running_versions(leader).await["etcdserver"], ETCD_3_5);
    assert_eq!(cluster.exec(leader, FILE_CHECKSUMS_SCRIPT).await, before[leader]);

    cluster.exec(leader, ": >/etc/refuse").await;
    app.finish_with_action(&operation, "retry").await;
    cluster.assert_version(ETCD_3_6).await;
    let metrics = cluster.fetch_from(leader, "/metrics").await;
    let feature_gate_line = metrics.lines().find(|line| line.contains("InitialCorruptCheck"));
    assert!(feature_gate_line.is_some_and(|line| line.ends_with(" 1")), "{feature_gate_line:?}");
    assert!(app.get("/snapshots").await.to_string().contains(&operation), "the upgrade took no snapshot");

    let mut params = cluster.upgrade_params(ETCD_3_5);
    params["source"] = json!({"from": "push"});
    cluster.run("downgrade_cluster", params).await;
    cluster.assert_version(ETCD_3_5).await;
    assert_eq!(cluster.exec_on_all_hosts(FILE_CHECKSUMS_SCRIPT).await, before);
}
