//! A member's host comes back with a new disk and new host keys.

use super::*;

impl LabCluster {
    async fn reinstall_and_replace(&self, index: usize) {
        let (app, lab, id) = (&self.env.app, &self.env.lab, &self.env.host_ids[index]);
        lab.wipe(self.host(index)).await;
        lab.authorize_on(self.host(index), &text(&app.get("/ssh-key").await["public_key"])).await;
        app.post(&format!("/hosts/{id}/keys"), json!({})).await;
        app.trust_host(id).await;

        let finding = self.wait_for_finding(|finding| finding["cause"] == "data_lost").await;
        assert!(text(&finding["evidence"]).contains("as after a reinstallation"), "{finding}");
        assert_eq!(finding["fix_params"]["replacement"]["host"], *id);
        self.run_fix(&finding).await;
        self.wait_healthy(3).await;
        assert_eq!(self.diagnose().await, [] as [Value; 0]);

        lab.kill(self.host(index)).await;
        self.wait_for_voters(2, 3).await;
        lab.start(self.host(index)).await;
        self.wait_healthy(3).await;
        let report = app.post(&format!("/clusters/{}/consistency-check", self.id), json!({})).await;
        assert_eq!(report["verdict"], "consistent", "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_installed_member_with_tls_and_authentication_is_replaced_on_its_host() {
    let env = LabEnv::with_login(3, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", MIRROR_URL)]).await;
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let cluster = LabCluster::install(env, 3, params).await;
    cluster.run("set_authentication", cluster.auth_params(true)).await;
    let leader = cluster.leader_index().await;
    cluster.reinstall_and_replace(leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_adopted_member_with_tls_and_authentication_is_replaced_on_its_host() {
    let cluster = LabCluster::adopt_with_test_key("env-tls+fast+login+v3.6.17").await;
    cluster.reinstall_and_replace(1).await;

    let read = format!("ENDPOINTS=https://{}:2379 /root/client/etcdctl get /incident", cluster.host(1).address);
    assert_eq!(cluster.exec(0, &read).await, "/incident\nbefore\n");
}

incidents! {
    soak_member_whose_data_disk_survived_is_replaced_on_its_host: Incident {
        fault: "systemctl disable --now etcd; rm $conf $bin /etc/systemd/system/etcd.service; systemctl daemon-reload",
        evidence: "etcd.service is not installed, but /var/lib/etcd still has data",
        fix: "replace_member",
        is_withheld: true,
        ..MEMBER_DOWN
    };
}
