//! `enable_tls`, `renew_certificates` and `rotate_ca`, verified with etcdctl.

mod soak;
mod soak_applications;
mod soak_clients;
mod soak_patroni;

use super::cluster::LabCluster;
use quorate_testkit::app::text;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn enabling_tls_keeps_accepting_plaintext_clients_until_the_operator_proceeds() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    let operation = cluster.start_until_waiting("enable_tls").await;
    cluster.install_client_certificate("new").await;
    assert_eq!(
        [cluster.count_accepting_members(None).await, cluster.count_accepting_members(Some("new")).await],
        [3, 3]
    );
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    assert_eq!(
        [cluster.count_accepting_members(None).await, cluster.count_accepting_members(Some("new")).await],
        [0, 3]
    );
    let members = cluster.exec(0, &format!("{} member list", cluster.etcdctl_command_as(Some("new"), 0))).await;
    assert_eq!(members.matches("https://").count(), 6, "{members}");
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_renewal_needs_no_restart_and_ca_rotation_rejects_old_client_certificates() {
    let cluster = LabCluster::adopted("env-tls+fast", 3, 3).await;
    cluster.import_ca().await;
    let state = "systemctl show -p MainPID etcd; cat /etc/etcd/tls/own.pem";
    let before = cluster.exec(0, state).await;
    cluster.run("renew_certificates", cluster.params()).await;
    let after = cluster.exec(0, state).await;
    assert!(before != after && before.lines().next() == after.lines().next(), "{before}{after}");
    let [before, after] = [before, after].map(|text| quorate_pki::inspect(&text).expect("certificate"));
    assert_eq!((before.common_name, before.names), (after.common_name, after.names));

    cluster.install_client_certificate("old").await;
    let operation = cluster.start_until_waiting("rotate_ca").await;
    cluster.install_client_certificate("new").await;
    assert_eq!(
        [cluster.count_accepting_members(Some("old")).await, cluster.count_accepting_members(Some("new")).await],
        [3, 3]
    );
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    let listed = cluster.get("/ca").await["clients"].take();
    assert!(listed.get("new").is_some() && listed.get("old").is_none(), "{listed}");
    // Make the old client trust the new CA, so that a failure can only mean that the members reject its certificate.
    cluster.exec(0, "cp /root/new/ca /root/old/ca").await;
    assert_eq!(
        [cluster.count_accepting_members(Some("old")).await, cluster.count_accepting_members(Some("new")).await],
        [0, 3]
    );
    cluster.wait_healthy(3).await;
}

impl LabCluster {
    /// Starts an operation of this `kind`, and returns its ID once it waits for confirmation.
    async fn start_until_waiting(&self, kind: &str) -> String {
        self.env.app.run_until("waiting", kind, self.params()).await
    }

    async fn issue_client_certificate(&self, name: &str) -> Value {
        self.env.app.post(&format!("/clusters/{}/client-certificates", self.id), json!({"name": name})).await
    }

    /// Stores a new client certificate in `/root/{name}` on the first host.
    async fn install_client_certificate(&self, name: &str) {
        let issued = self.issue_client_certificate(name).await;
        for file in ["ca", "certificate", "key"] {
            self.write_host_file(0, &format!("/root/{name}/{file}"), &text(&issued[file])).await;
        }
    }

    async fn write_host_file(&self, host: usize, path: &str, content: &str) {
        let (lab, script) = (&self.env.lab, format!("mkdir -p $(dirname {path}) && cat >{path}"));
        let output = lab.exec_with_input(&lab.hosts()[host], &script, content.as_bytes()).await;
        assert!(output.status.success(), "{output:?}");
    }

    /// Returns an etcdctl command for the member on `host`. It uses the certificate of `client`, or plain HTTP if
    /// `client` is `None`.
    fn etcdctl_command_as(&self, client: Option<&str>, host: usize) -> String {
        let address = &self.env.lab.hosts()[host].address;
        let connection = match client {
            Some(name) => format!(
                "--endpoints=https://{address}:2379 --cacert=/root/{name}/ca --cert=/root/{name}/certificate --key=/root/{name}/key"
            ),
            None => format!("--endpoints=http://{address}:2379"),
        };
        let login = "$([ ! -e /root/client/password ] || echo --user=root:$(cat /root/client/password))";
        format!("/root/client/etcdctl.bin --dial-timeout=3s --command-timeout=3s {login} {connection}")
    }

    /// How many members accept a write from this client.
    async fn count_accepting_members(&self, client: Option<&str>) -> usize {
        let put =
            |host| format!("({} put probe x >/dev/null && echo accepted) &\n", self.etcdctl_command_as(client, host));
        let script: String = (0..self.env.lab.hosts().len()).map(put).collect();
        self.exec(0, &format!("{script}wait")).await.matches("accepted").count()
    }
}
