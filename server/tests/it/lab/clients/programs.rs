//! Real clients on this machine. Each one writes regularly to its own folder, and logs whether that works.

use crate::applications::Unpacked;
use crate::lab::patroni::Patroni;
use quorate_domain::clusters::connect::{CA_FILE, CERTIFICATE_FILE, CLIENT_DIRECTORY, Connection, KEY_FILE};
use quorate_testkit::etcd::{ETCD_3_7, etcd_binary};
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::Lab;
use quorate_testkit::pki::Pki;
use serde_json::Value;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::{Child, Command};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../end2end/tests/clients");

/// Kubernetes refuses to advertise a loopback address. Nothing connects to the advertised one.
const API_SERVER: &str = "exec kube-apiserver --secure-port=$PORT --bind-address=127.0.0.1 \
    --advertise-address=192.0.2.1 --token-auth-file=users \
    --tls-cert-file=serving.crt --tls-private-key-file=serving.key --service-account-key-file=serving.crt \
    --service-account-signing-key-file=serving.key --service-account-issuer=test \
    --service-cluster-ip-range=10.96.0.0/24 2>>server.log";

/// A write counts only if the watch cache, which serves resource version 0, shows it. Controllers depend on that cache.
const API_SERVER_USER: &str = r#"
url=https://127.0.0.1:$PORT/api/v1/namespaces/default/configmaps
call() { curl -fsS -m 5 --noproxy '*' --cacert serving-ca.crt -H 'Authorization: Bearer token' "$@"; }
while sleep 1; do
    at=at-$(date +%s)
    call -o /dev/null -X PATCH -H 'Content-Type: application/apply-patch+yaml' "$url/beat?fieldManager=test" \
        -d "{apiVersion: v1, kind: ConfigMap, metadata: {name: beat}, data: {at: $at}}" || continue
    sleep 0.5
    if call "$url?resourceVersion=0" | grep -q "$at"; then echo written; else echo 'error: the cache is stale'; fi
done"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    PatroniV3,
    PatroniV2,
    ApiServer,
    Etcdctl,
    Node,
    Python,
    Rust,
}

impl Program {
    /// The name of its application and its etcd user.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::PatroniV3 => "pg3",
            Self::PatroniV2 => "pg2",
            Self::ApiServer => "kube-apiserver",
            Self::Etcdctl => "etcdctl",
            Self::Node => "node",
            Self::Python => "python",
            Self::Rust => "rust",
        }
    }

    pub(super) fn is_patroni(self) -> bool {
        matches!(self, Self::PatroniV3 | Self::PatroniV2)
    }

    pub(super) fn prefix(self) -> String {
        match self {
            Self::PatroniV3 | Self::PatroniV2 => format!("/service/{}/", self.name()),
            Self::ApiServer => "/registry/".to_owned(),
            _ => format!("/{}/", self.name()),
        }
    }
}

pub(super) struct Client {
    pub(super) program: Program,
    /// Patroni's section, the API server's flags, or etcdctl's variables.
    settings: String,
    patroni: Option<Patroni>,
    processes: Vec<Child>,
    dir: TempDir,
}

impl Client {
    pub(super) fn new(program: Program, lab: &Lab) -> Self {
        let dir = tempfile::tempdir().expect("directory");
        let patroni = program.is_patroni().then(|| Patroni::new(Patroni::pypi_bin_dir(lab)));
        let client = Self { program, settings: String::new(), patroni, processes: Vec::new(), dir };

        if program == Program::ApiServer {
            let pki = Pki::new("kubernetes");
            let pair = pki.member(&["127.0.0.1"]);
            client.write("serving-ca.crt", &pki.ca_pem());
            client.write("serving.crt", &pair.certificate);
            client.write("serving.key", &pair.key);
            client.write("users", "token,admin,admin,system:masters\n");
        }
        client
    }

    fn directory(&self) -> &Path {
        self.patroni.as_ref().map_or(self.dir.path(), Patroni::directory)
    }

    fn write(&self, file: &str, content: &str) {
        fs::write(self.directory().join(file), content).expect(file);
    }

    /// Saves a certificate that the Connect panel has issued.
    pub(super) fn save_certificate(&self, issued: &Value) {
        for (file, field) in [(CA_FILE, "ca"), (CERTIFICATE_FILE, "certificate"), (KEY_FILE, "key")] {
            self.write(file, issued[field].expect_str());
        }
    }

    /// Restarts the client with the settings that the Connect panel shows.
    pub(super) async fn connect(&mut self, endpoints: &[String]) {
        let directory = self.directory().display().to_string();
        let connection = Connection { endpoints, directory: &directory, login: None, omitted_files: &[] };
        self.settings = match self.program {
            Program::PatroniV3 => connection.patroni(),
            Program::PatroniV2 => connection.patroni_v2(),
            Program::ApiServer => connection.kube_apiserver_flags(),
            _ => connection.etcdctl(),
        };
        self.restart().await;
    }

    /// Restarts the client with an application's download. The libraries do not read its user and password.
    pub(super) async fn install(&mut self, download: &Value) {
        let download = Unpacked::new(download);
        for file in [CA_FILE, CERTIFICATE_FILE, KEY_FILE] {
            self.write(file, &download.read(file));
        }
        let settings = download.read(if self.program.is_patroni() { "patroni.yml" } else { "etcdctl.env" });
        let suggested = format!("{CLIENT_DIRECTORY}/{}", self.program.name());
        self.settings = settings.replace(&suggested, &self.directory().display().to_string());
        self.restart().await;
    }

    pub(super) async fn restart(&mut self) {
        if let Some(patroni) = &mut self.patroni {
            return patroni.relaunch(self.program.name(), &self.settings);
        }
        for process in &mut self.processes {
            process.kill().await.expect("the client ends");
        }

        let port = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("port").port();
        let tools = std::env::var("CLIENT_TOOLS").expect("CLIENT_TOOLS, which `make soak` sets");
        let start = |script: &String| {
            let log = File::options().create(true).append(true).open(self.dir.path().join("log")).expect("log");
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(self.dir.path()).kill_on_drop(true);
            // gRPC would use a proxy from the environment.
            command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
            command.env("PORT", port.to_string()).env("TOOLS", &tools).env("SOURCES", SOURCES);
            command.stdin(Stdio::null()).stdout(log.try_clone().expect("handle")).stderr(log).spawn().expect("sh")
        };
        self.processes = self.scripts().iter().map(start).collect();
    }

    /// Ends the API server as systemd and the kubelet do.
    pub(super) async fn shut_down(&mut self) {
        if self.program == Program::ApiServer {
            let server = &mut self.processes[0];
            let pid = server.id().expect("the server runs").to_string();
            assert!(Command::new("kill").arg(pid).status().await.expect("kill").success());
            server.wait().await.expect("the server ends");
            self.processes.remove(0);
        }
    }

    fn scripts(&self) -> Vec<String> {
        let settings = &self.settings;
        match self.program {
            Program::PatroniV3 | Program::PatroniV2 => Vec::new(),
            Program::ApiServer => vec![format!("{API_SERVER} {settings}"), API_SERVER_USER.to_owned()],
            Program::Etcdctl => {
                let etcdctl = etcd_binary(ETCD_3_7).with_file_name("etcdctl");
                let put = format!("'{}' put /etcdctl/beat x >/dev/null && echo written", etcdctl.display());
                vec![format!("{settings}while sleep 1; do {put}; done")]
            }
            Program::Node => vec![format!(r#"{settings}exec node "$SOURCES/writer.mts""#)],
            Program::Python => vec![format!(r#"{settings}exec "$TOOLS/python/bin/python" "$SOURCES/writer.py""#)],
            Program::Rust => vec![format!(r#"{settings}exec "$TOOLS/bin/rust-writer""#)],
        }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory().join("log")).unwrap_or_default()
    }

    fn is_success(&self, line: &str) -> bool {
        if self.program.is_patroni() { line.ends_with("the leader with the lock") } else { line == "written" }
    }

    /// The number of its successful writes, or of the renewals of Patroni's lock.
    pub(super) fn successes(&self) -> usize {
        self.log().lines().filter(|line| self.is_success(line)).count()
    }

    pub(super) fn last_errors(&self) -> String {
        let log = self.log();
        let is_error = |line: &&str| match self.program.is_patroni() {
            true => line.contains("ERROR") || line.contains("Error"),
            false => !self.is_success(line),
        };
        Vec::from_iter(log.lines().rev().filter(is_error).take(3).map(|line| format!("    {line:.300}\n"))).concat()
    }
}
