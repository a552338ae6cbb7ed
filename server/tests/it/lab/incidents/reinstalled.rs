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
    let cluster = LabCluster::adopt_with_test_key("env-tls+fast+login+v3.6.18").await;
    cluster.reinstall_and_replace(1).await;

    let read = format!("ENDPOINTS=https://{}:2379 /root/client/etcdctl get /incident", cluster.host(1).address);
    assert_eq!(cluster.exec(0, &read).await, "/incident\nbefore\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_deleted_unit_is_reverted_only_if_its_binary_is_there() {
    let cluster = LabCluster::adopt_with_test_key(YAML_LAYOUT).await;
    cluster.diagnose().await;
    let remove = "systemctl stop etcd; mv $bin $bin.gone; rm /etc/systemd/system/etcd.service; systemctl daemon-reload";
    let binary = cluster.run_script(1, &format!("{remove}; printf %s $bin")).await;

    let finding = cluster.wait_for_finding(|finding| finding["cause"] == "unit").await;
    assert_ne!(finding["fix"], REVERT);
    let plan = cluster.plan(REVERT, json!({"cluster": cluster.id, "members": [cluster.node(1)]})).await;
    assert!(plan["checks"].find_by("verdict", "fail").to_string().contains("binary"), "{plan:#}");

    cluster.exec(1, &format!("mv {binary}.gone {binary}")).await;
    cluster.diagnose().await;
    cluster.run_fix(&cluster.wait_for_finding(|finding| finding["fix"] == REVERT).await).await;
    cluster.wait_healthy(3).await;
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
