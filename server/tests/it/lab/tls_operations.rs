//! `enable_tls`, `renew_certificates` and `rotate_ca`, judged by etcdctl.

mod soak;
mod soak_patroni;

use super::{PATIENCE, cluster::Cluster};
use quorate_testkit::app::text;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_cluster_serves_both_kinds_of_client_and_then_only_tls() {
    let cluster = Cluster::adopted("rpm", 3, 3).await;
    let operation = cluster.begin_and_wait("enable_tls").await;
    cluster.issue_client("new").await;
    assert_eq!([cluster.accepts(None).await, cluster.accepts(Some("new")).await], [3, 3]);
    cluster.continue_to_end(&operation).await;
    assert_eq!([cluster.accepts(None).await, cluster.accepts(Some("new")).await], [0, 3]);
    let members = cluster.on_first(&format!("{} member list", cluster.etcdctl_as(Some("new"), 0))).await;
    assert_eq!(members.matches("https://").count(), 6, "{members}");
    cluster.healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_restarts_nothing_and_rotation_shuts_out_the_old_ca() {
    let cluster = Cluster::adopted("env-tls+fast", 3, 3).await;
    cluster.import_ca().await;
    let state = "systemctl show -p MainPID etcd; cat /etc/etcd/tls/own.pem";
    let before = cluster.on_first(state).await;
    cluster.run("renew_certificates", cluster.itself()).await;
    let after = cluster.on_first(state).await;
    assert!(before != after && before.lines().next() == after.lines().next(), "{before}{after}");
    let [before, after] = [before, after].map(|text| quorate_pki::inspect(&text).expect("a certificate"));
    assert_eq!((before.common_name, before.names), (after.common_name, after.names));

    cluster.issue_client("old").await;
    let operation = cluster.begin_and_wait("rotate_ca").await;
    cluster.issue_client("new").await;
    assert_eq!([cluster.accepts(Some("old")).await, cluster.accepts(Some("new")).await], [3, 3]);
    cluster.continue_to_end(&operation).await;
    // With the new CA file, only the members can refuse the old certificate.
    cluster.on_first("cp /root/new/ca /root/old/ca").await;
    assert_eq!([cluster.accepts(Some("old")).await, cluster.accepts(Some("new")).await], [0, 3]);
    cluster.healthy(3).await;
}

impl Cluster {
    fn itself(&self) -> Value {
        json!({"cluster": self.id})
    }

    /// Starts `kind` and returns its ID when it waits for the user.
    async fn begin_and_wait(&self, kind: &str) -> String {
        let operation = self.site.app.start_operation(kind, self.itself()).await;
        self.rests_in(&operation, "waiting").await;
        operation
    }

    async fn rests_in(&self, operation: &str, state: &str) {
        let detail = self.site.app.rest(operation, PATIENCE).await;
        let output = detail["output"].as_array().expect("output");
        let last: Vec<&Value> = output[output.len().saturating_sub(45)..].iter().map(|line| &line["text"]).collect();
        assert_eq!(detail["summary"]["state"], state, "{}\n{last:#?}", detail["summary"]);
    }

    async fn choose(&self, operation: &str, choice: &str) {
        self.site.app.post(&format!("/operations/{operation}/{choice}"), json!({})).await;
    }

    async fn continue_to_end(&self, operation: &str) {
        self.choose(operation, "proceed").await;
        self.rests_in(operation, "done").await;
    }

    async fn client_certificate(&self, name: &str) -> Value {
        self.site.app.post(&format!("/clusters/{}/client-certificates", self.id), json!({"name": name})).await
    }

    /// Stores a new client certificate in `/root/{name}` on the first host.
    async fn issue_client(&self, name: &str) {
        let issued = self.client_certificate(name).await;
        for file in ["ca", "certificate", "key"] {
            self.put_file(0, &format!("/root/{name}/{file}"), &text(&issued[file])).await;
        }
    }

    async fn put_file(&self, host: usize, path: &str, content: &str) {
        let (lab, script) = (&self.site.lab, format!("mkdir -p $(dirname {path}) && cat >{path}"));
        let output = lab.exec_with_input(&lab.hosts()[host], &script, content.as_bytes()).await;
        assert!(output.status.success(), "{output:?}");
    }

    /// etcdctl for the member on this host: with the certificate of `client`, or over plain HTTP.
    fn etcdctl_as(&self, client: Option<&str>, host: usize) -> String {
        let address = &self.site.lab.hosts()[host].address;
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
    async fn accepts(&self, client: Option<&str>) -> usize {
        let put = |host| format!("({} put probe x >/dev/null && echo accepted) &\n", self.etcdctl_as(client, host));
        let script: String = (0..self.site.lab.hosts().len()).map(put).collect();
        self.on_first(&format!("{script}wait")).await.matches("accepted").count()
    }
}
