//! Upgrades and downgrades, verified with the members' own version reports and with etcdctl.

mod soak;

use super::TIMEOUT;
use super::cluster::LabCluster;
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6};
use serde_json::{Value, json};

/// The configuration files of every layout, and the binaries.
const FILES: &str = "find /etc/etcd* /etc/default/etcd /etc/systemd/system/etcd.service* /usr/bin/etcd* \
    /usr/local/bin/etcd* -type f -exec sha256sum {} + 2>/dev/null | sort";

/// An adopted cluster on all leased hosts, with the key `kept`.
struct UpgradeFixture(LabCluster);

impl UpgradeFixture {
    async fn adopt(layout: &str, members: usize) -> Self {
        let cluster = LabCluster::adopted(layout, members, members).await;
        cluster.env.etcdctl(0, "put kept yes").await;
        Self(cluster)
    }

    fn params(&self, version: &str) -> Value {
        json!({"cluster": self.0.id, "version": version, "download_url": self.0.env.lab.mirror()})
    }

    async fn exec_on_all(&self, script: &str) -> Vec<String> {
        let lab = &self.0.env.lab;
        join_all(lab.hosts().iter().map(|host| lab.exec(host, script))).await
    }

    async fn exec_on(&self, host: usize, script: &str) -> String {
        self.0.env.lab.exec(&self.0.env.lab.hosts()[host], script).await
    }

    /// Fetches an HTTP path from the member on this host.
    async fn get(&self, host: usize, path: &str) -> String {
        let address = &self.0.env.lab.hosts()[host].address;
        let tls = "--cacert ca.pem --cert client.pem --key client.key";
        let curl = format!(
            "cd /root/client; if [ -e ca.pem ]; then curl -fsS {tls} https://{address}:2379{path}
             else curl -fsS http://{address}:2379{path}; fi"
        );
        self.exec_on(host, &curl).await
    }

    async fn running_versions(&self, host: usize) -> Value {
        serde_json::from_str(&self.get(host, "/version").await).expect("JSON")
    }

    /// Asserts that every member runs `version`, accepts a write and has the data, and that no staged files remain.
    async fn assert_version(&self, version: &str) {
        let (env, minor) = (&self.0.env, &version[..3]);
        for host in 0..env.host_ids.len() {
            let running = self.running_versions(host).await;
            assert_eq!(running["etcdserver"], version, "host {host}: {running}");
            assert_eq!(running["etcdcluster"], format!("{minor}.0"), "host {host}: {running}");
            env.etcdctl(host, "--command-timeout=30s put written yes").await;
            assert_eq!(env.etcdctl(host, "get kept --print-value-only").await, "yes\n", "host {host}");
        }
        let staged = self.exec_on_all("ls -d /usr/bin/.quorate-* /usr/local/bin/.quorate-* 2>/dev/null; true").await;
        assert_eq!(staged.concat(), "");
    }

    /// Returns the index of the leader's host.
    async fn leader_index(&self) -> usize {
        let view = self.0.view().await;
        let leader = view["members"].as_array().expect("members").iter().find(|member| member["id"] == view["leader"]);
        let host = text(&leader.expect("a leader")["host"]);
        self.0.env.host_ids.iter().position(|id| *id == host).expect("its host")
    }

    /// Keeps the member on this host from starting on `version`.
    async fn break_on(&self, host: usize, version: &str) {
        let check = format!("! PATH=/usr/local/bin:/usr/bin etcd --version | grep -qF {version}");
        let script = format!(
            "echo '{check}' >/etc/refuse; mkdir -p /run/systemd/system/etcd.service.d
             printf '[Service]\\nExecStartPre=/bin/sh /etc/refuse\\n' >/run/systemd/system/etcd.service.d/refuse.conf
             systemctl daemon-reload"
        );
        self.exec_on(host, &script).await;
    }

    /// Starts an operation that must pause after it has rolled back one member.
    async fn run_until_failure(&self, kind: &str, version: &str) -> String {
        let app = &self.0.env.app;
        let operation = app.start_operation(kind, self.params(version)).await;
        let summary = &app.wait_idle(&operation, TIMEOUT).await["summary"];
        assert_eq!(summary["state"], "stuck", "{summary}");
        assert!(text(&summary["reason"]).ends_with("The step was rolled back"), "{summary}");
        operation
    }

    async fn roll_back(&self, operation: &str) {
        let app = &self.0.env.app;
        app.post(&format!("/operations/{operation}/undo"), json!({})).await;
        let summary = &app.wait_idle(operation, TIMEOUT).await["summary"];
        assert_eq!(summary["state"], "unwound", "{summary}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_upgrade_step_is_retried_and_a_setting_survives_a_downgrade() {
    let upgrade = UpgradeFixture::adopt(&format!("env-tls+fast+login+v{ETCD_3_5}"), 3).await;
    let app = &upgrade.0.env.app;
    upgrade.exec_on_all("echo 'ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=\"true\"' >>/etc/etcd/etcd.conf").await;
    let (before, leader) = (upgrade.exec_on_all(FILES).await, upgrade.leader_index().await);
    upgrade.break_on(leader, ETCD_3_6).await;

    let operation = upgrade.run_until_failure("upgrade_cluster", ETCD_3_6).await;
    assert_eq!(upgrade.running_versions(leader).await["etcdserver"], ETCD_3_5);
    assert_eq!(upgrade.exec_on(leader, FILES).await, before[leader]);

    upgrade.exec_on(leader, ": >/etc/refuse").await;
    app.post(&format!("/operations/{operation}/retry"), json!({})).await;
    app.wait_done(&operation, TIMEOUT).await;
    upgrade.assert_version(ETCD_3_6).await;
    let metrics = upgrade.get(leader, "/metrics").await;
    let gate = metrics.lines().find(|line| line.contains("InitialCorruptCheck"));
    assert!(gate.is_some_and(|line| line.ends_with(" 1")), "{gate:?}");
    assert!(app.get("/snapshots").await.to_string().contains(&operation), "the upgrade took no snapshot");

    let mut params = upgrade.params(ETCD_3_5);
    params["source"] = json!({"from": "push"});
    upgrade.0.run("downgrade_cluster", params).await;
    upgrade.assert_version(ETCD_3_5).await;
    assert_eq!(upgrade.exec_on_all(FILES).await, before);
}
