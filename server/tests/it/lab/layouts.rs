//! Clusters that `end2end/lab/layouts.sh` builds without the console.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::json::ReplyExt;
use serde_json::{Value, json};

/// The directory with the certificates and the `etcdctl` wrapper on each original member's host.
const CLIENT_DIR: &str = "/root/client";

impl LabEnv {
    /// Registers `hosts` fresh hosts and builds a cluster on the first `members` of them. `layout` is a layout of
    /// `layouts.sh` with optional variants, such as `env-tls+fast`. The member on `lab3` is named `node3`.
    pub(super) async fn with_layout(layout: &str, hosts: usize, members: usize) -> Self {
        let env = Self::new(hosts).await;
        env.lab.build_layout(layout, members).await;
        env
    }

    /// Reads `ca.pem`, `ca.key`, `client.pem`, `client.key` or `password`. `None` if the layout has no such file.
    pub(super) async fn read_client_file(&self, name: &str) -> Option<String> {
        let output = self.lab.try_exec(&self.lab.hosts()[0], &format!("cat {CLIENT_DIR}/{name}")).await;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Returns the parameters of `adopt_cluster` for discovery from the first host. Also stores the credentials that
    /// the layout needs.
    pub(super) async fn adopt_params(&self) -> Value {
        let mut credentials = serde_json::Map::new();
        for (field, file) in [("ca", "ca.pem"), ("certificate", "client.pem"), ("key", "client.key")] {
            credentials.extend(self.read_client_file(file).await.map(|pem| (field.to_owned(), json!(pem))));
        }
        if let Some(password) = self.read_client_file("password").await {
            credentials.extend([("user".to_owned(), json!("root")), ("password".to_owned(), json!(password))]);
        }
        let mut params = json!({"name": "adopted", "host": self.host_ids[0], "daily_backup": false});
        if !credentials.is_empty() {
            params["access"] = self.app.post("/credentials", credentials.into()).await["id"].clone();
        }
        params
    }

    /// Runs etcdctl on the first host with the layout's credentials, against the member on the host with this index.
    pub(super) async fn etcdctl(&self, host: usize, arguments: &str) -> String {
        let hosts = self.lab.hosts();
        let scheme = format!("http$([ ! -e {CLIENT_DIR}/ca.pem ] || echo s)");
        let script = format!("ENDPOINTS={scheme}://{}:2379 {CLIENT_DIR}/etcdctl {arguments}", hosts[host].address);
        self.lab.exec(&hosts[0], &script).await
    }
}

impl LabCluster {
    /// Builds a layout as [`LabEnv::with_layout`] does, and adopts it.
    pub(super) async fn adopted(layout: &str, hosts: usize, members: usize) -> Self {
        let env = LabEnv::with_layout(layout, hosts, members).await;
        let params = env.adopt_params().await;
        let cluster = Self::adopt(env, params).await;
        cluster.wait_healthy(members).await;
        cluster
    }

    /// Imports the layout's CA certificate and key into the console. Does nothing if the layout has no TLS.
    pub(super) async fn import_ca(&self) {
        let Some(key) = self.env.read_client_file("ca.key").await else { return };
        let body = json!({"certificate": self.env.read_client_file("ca.pem").await, "key": key});
        self.put("/ca", body).await.assert_success();
    }
}
