//! A fixture for adoption tests: three members that were installed without the console, with client and peer TLS and
//! authentication enabled.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ReplyExt;
use quorate_testkit::pki::{PemPair, Pki};
use reqwest::StatusCode;
use serde_json::{Value, json};

/// The password of etcd's root user. It must not appear in anything that the console stores or prints.
pub(super) const PASSWORD: &str = "marker-password-of-root";

/// How etcd is installed on a host.
#[derive(Clone, Copy)]
pub(super) enum Layout {
    /// `etcd.service` with `/etc/etcd/etcd.conf`.
    Standard,
    /// Like `Standard`, with a separate WAL directory.
    SeparateWal,
    /// A unit with another name, and a configuration file at another path.
    OtherUnit,
    /// `etcd.service` with an environment file.
    EnvironmentFile,
}

/// A running cluster that has not been adopted yet.
pub(super) struct UnmanagedCluster {
    pub(super) env: LabEnv,
    pub(super) pki: Pki,
    client: PemPair,
}

impl UnmanagedCluster {
    /// Installs three members with these layouts. The first layout must use `etcd.service`.
    pub(super) async fn new(layouts: [Layout; 3]) -> Self {
        let cluster = LabCluster::with_members(3).await;
        cluster.run("uninstall_cluster", cluster.params()).await;
        let pki = Pki::new("the authority of somebody else");
        let unmanaged = Self { env: cluster.env, client: pki.client("console"), pki };
        for (i, layout) in layouts.into_iter().enumerate() {
            unmanaged.install_member(i, layout).await;
        }
        unmanaged.env.lab.exec(&unmanaged.env.lab.hosts()[0], "systemctl start etcd").await;
        let etcdctl = unmanaged.etcdctl();
        let enable_auth_script = format!(
            "{etcdctl} user add root --new-user-password='{PASSWORD}' && {etcdctl} user grant-role root root && {etcdctl} auth enable"
        );
        unmanaged.env.lab.exec(&unmanaged.env.lab.hosts()[0], &enable_auth_script).await;
        unmanaged
    }

    /// Returns the URL of the member on the host at index `host`.
    pub(super) fn url(&self, host: usize, port: u16) -> String {
        format!("https://{}:{port}", self.env.lab.hosts()[host].address)
    }

    /// Returns an etcdctl command for the first member, to run on its host without a login.
    pub(super) fn etcdctl(&self) -> String {
        let dir = "/srv/pki";
        let endpoint = self.url(0, 2379);
        format!("etcdctl --endpoints={endpoint} --cacert={dir}/ca.crt --cert={dir}/member.crt --key={dir}/member.key")
    }

    /// Writes a member's files and unit, and starts it without waiting.
    async fn install_member(&self, i: usize, layout: Layout) {
        let lab = &self.env.lab;
        let host = &lab.hosts()[i];
        let pair = self.pki.member(&[&host.address, "localhost"]);
        for (name, text) in
            [("ca.crt", &self.pki.ca_pem()), ("member.crt", &pair.certificate), ("member.key", &pair.key)]
        {
            let put = format!("install -d /srv/pki && cat > /srv/pki/{name}");
            assert!(lab.exec_with_input(host, &put, text.as_bytes()).await.status.success());
        }
        let peers: Vec<String> =
            lab.hosts().iter().enumerate().map(|(n, h)| format!("{}={}", h.name, self.url(n, 2380))).collect();
        let (peer, client, peers) = (self.url(i, 2380), self.url(i, 2379), peers.join(","));
        let tls = "trusted-ca-file: /srv/pki/ca.crt, cert-file: /srv/pki/member.crt, key-file: /srv/pki/member.key, client-cert-auth: true";
        let yaml = |data: &str| {
            format!(
                "# Ansible managed\nname: {}\ndata-dir: {data}\nlisten-peer-urls: {peer}\nlisten-client-urls: {client}\n\
                 initial-advertise-peer-urls: {peer}\nadvertise-client-urls: {client}\ninitial-cluster: {peers}\n\
                 initial-cluster-state: new\ninitial-cluster-token: theirs\nclient-transport-security: {{{tls}}}\n\
                 peer-transport-security: {{{tls}}}\n",
                host.name
            )
        };
        let unit = |environment: &str, exec: &str| {
            format!(
                "[Service]\nType=notify\n{environment}ExecStart=/usr/bin/etcd {exec}\n[Install]\nWantedBy=multi-user.target\n"
            )
        };
        let variables: Vec<String> = [
            ("NAME", host.name.as_str()),
            ("DATA_DIR", "/var/lib/etcd/default"),
            ("LISTEN_PEER_URLS", &peer),
            ("LISTEN_CLIENT_URLS", &client),
            ("INITIAL_ADVERTISE_PEER_URLS", &peer),
            ("ADVERTISE_CLIENT_URLS", &client),
            ("INITIAL_CLUSTER", &peers),
            ("INITIAL_CLUSTER_TOKEN", "theirs"),
            ("TRUSTED_CA_FILE", "/srv/pki/ca.crt"),
            ("CERT_FILE", "/srv/pki/member.crt"),
            ("KEY_FILE", "/srv/pki/member.key"),
            ("CLIENT_CERT_AUTH", "true"),
            ("PEER_TRUSTED_CA_FILE", "/srv/pki/ca.crt"),
            ("PEER_CERT_FILE", "/srv/pki/member.crt"),
            ("PEER_KEY_FILE", "/srv/pki/member.key"),
            ("PEER_CLIENT_CERT_AUTH", "true"),
        ]
        .map(|(name, value)| format!("ETCD_{name}={value}\n"))
        .to_vec();
        let standard = |conf: String| {
            let unit = unit("Environment=ETCD_LOG_LEVEL=debug\n", "--config-file /etc/etcd/etcd.conf");
            ("etcd", unit, "/etc/etcd/etcd.conf", conf)
        };
        let (name, text, path, conf) = match layout {
            Layout::Standard => standard(yaml("/srv/etcd")),
            Layout::SeparateWal => standard(yaml("/srv/etcd") + "wal-dir: /srv/wal\n"),
            Layout::OtherUnit => {
                ("kv", unit("", "--config-file=/srv/kv/etcd.yml"), "/srv/kv/etcd.yml", yaml("/srv/kv/data"))
            }
            Layout::EnvironmentFile => {
                ("etcd", unit("EnvironmentFile=/etc/default/etcd\n", ""), "/etc/default/etcd", variables.concat())
            }
        };
        for (path, text) in [(path, conf), (&*format!("/etc/systemd/system/{name}.service"), text)] {
            let put = format!("install -d \"$(dirname {path})\" && cat > {path} && chown root:root {path}");
            assert!(lab.exec_with_input(host, &put, text.as_bytes()).await.status.success());
        }
        let start = format!(
            "rm -rf /etc/systemd/system/etcd.service.d && systemctl daemon-reload && systemctl enable --quiet {name} && systemctl start --no-block {name}"
        );
        lab.exec(host, &start).await;
    }

    /// Returns the body for `POST /credentials`.
    pub(super) fn credentials(&self) -> Value {
        json!({
            "ca": self.pki.ca_pem(), "certificate": self.client.certificate, "key": self.client.key,
            "user": "root", "password": PASSWORD,
        })
    }

    /// Sends a request that must be rejected, and returns the invalid field and its message.
    pub(super) async fn expect_field_error(&self, path: &str, body: Value) -> (String, String) {
        let problem = self.env.app.try_post(path, body).await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
        (text(&problem["fields"][0]["field"]), text(&problem["fields"][0]["message"]))
    }

    /// Adopts the cluster with full credentials.
    pub(super) async fn adopt(self) -> LabCluster {
        let access = self.env.app.post("/credentials", self.credentials()).await;
        let params = json!({"name": "theirs", "endpoint": self.url(1, 2379), "access": access["id"]});
        let cluster = LabCluster::adopt(self.env, params).await;
        cluster.wait_healthy(3).await;
        cluster
    }
}
