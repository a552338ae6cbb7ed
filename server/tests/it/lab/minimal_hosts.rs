//! Hosts that lack more than the lab's default host does, and another distribution.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::json::{ValueExt, failed_checks};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_missing_program_fails_the_plan_and_raises_a_finding() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let params = cluster.prepare_restore().await;

    cluster
        .exec(0, "usermod -s /bin/sh ops; ln -sf dash /usr/bin/sh; mv /usr/bin/flock /usr/bin/bash /opt; pkill -u ops")
        .await;
    let plan = cluster.plan("restore_in_place", params.clone()).await;
    assert_eq!(failed_checks(&plan)[0]["answer"], "missing programs: flock");

    // Without bash and without forwarding, nothing can verify a member on loopback.
    cluster.exec(0, "mv /opt/flock /usr/bin").await;
    // A background inspection can probe at any time, so one probe must not disturb another.
    for plan in futures::future::join_all([(); 6].map(|()| cluster.plan("restore_in_place", params.clone()))).await {
        assert!(json!(failed_checks(&plan)).to_string().contains("Install bash"), "{}", plan["checks"]);
    }
    cluster.run("compact", cluster.params()).await;
    let path = format!("/clusters/{}/findings", cluster.id);
    cluster.env.app.wait_for(&path, |findings| findings.to_string().contains("Install bash")).await;

    cluster.env.lab.allow_forwarding(cluster.host(0)).await;
    cluster.run_and_proceed("restore_in_place", params).await;
    cluster.assert_restored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_life_cycle_on_debian_13_without_a_download_route() {
    let mut env = LabEnv::unauthorized(2, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
    env.register_debian_13().await;
    for host in env.lab.hosts() {
        let block = "nft 'add table inet offline; add chain inet offline out { type filter hook output priority 0; }
            add rule inet offline out tcp dport 8000 reject with tcp reset'";
        env.lab.exec(host, block).await;
        env.lab.exec(host, "mount --rbind /var /var; mount -o remount,bind,noexec /var").await;
    }

    let params = env.install_params_with(&json!({"source": {"from": "push"}}));
    let cluster = LabCluster::install(env, 1, params).await;
    cluster.run("add_member", cluster.add_member_params(1)).await;

    let restore = cluster.prepare_restore().await;
    let request = json!({"host": cluster.env.host_ids[0]});
    let drill = cluster.env.app.post(&format!("/snapshots/{}/drills", restore["snapshot"].expect_str()), request).await;
    let path = format!("/drills/{}", drill["id"].expect_str());
    assert_eq!(cluster.env.app.wait_for(&path, |drill| !drill["ended_at"].is_null()).await["problem"], "");
    cluster.run_and_proceed("restore_in_place", restore).await;
    cluster.assert_restored().await;
    cluster.run("upgrade_cluster", json!({"cluster": cluster.id, "version": "3.5.37"})).await;

    cluster.env.lab.kill(cluster.host(1)).await;
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_healthy(1).await;
}

impl LabEnv {
    /// Replaces the hosts with hosts that run Debian 13, and registers them.
    pub(super) async fn register_debian_13(&mut self) {
        let mut targets = Vec::new();
        for host in self.lab.hosts() {
            self.lab.use_debian_13(host).await;
            targets.push((host.target("ops"), host.name.clone()));
        }
        self.lab.authorize(self.app.get("/ssh-key").await["public_key"].expect_str()).await;
        self.host_ids = self.app.register(&targets).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_with_two_ssh_sessions_and_forwarding() {
    let env = LabEnv::new(2).await;
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let mut cluster = LabCluster::install(env, 2, params).await;
    cluster.env.lab.allow_forwarding(cluster.host(0)).await;
    cluster.exec(0, "echo 'MaxSessions 2' >/etc/ssh/sshd_config.d/limit.conf; systemctl restart ssh").await;
    cluster.env.app.restart().await;

    cluster.env.lab.kill(cluster.host(1)).await;
    cluster.env.app.wait_for("/alerts", |alerts| alerts.to_string().contains("no_quorum")).await;
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_healthy(1).await;
}
