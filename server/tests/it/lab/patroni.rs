//! Runs a real Patroni and PostgreSQL on this machine against a cluster in the lab. `make soak` installs both.

use super::TIMEOUT;
use quorate_domain::clusters::connect::{CA_FILE, CERTIFICATE_FILE, Connection, KEY_FILE};
use quorate_testkit::app::text;
use quorate_testkit::http::http_client;
use quorate_testkit::lab::Lab;
use quorate_testkit::until::until;
use serde_json::Value;
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const NOBODY_UID: u32 = 65534;
pub(super) const PATRONI_ETCD_LOGIN: (&str, &str) = ("patroni", "a-password-for-the-test");

/// A Patroni primary, and a database session that commits continuously until it is interrupted.
pub(super) struct Patroni {
    dir: TempDir,
    bin_dir: PathBuf,
    postgres_bin_dir: PathBuf,
    /// The ports of the REST API and of PostgreSQL.
    ports: [u16; 2],
    /// `etcd3`, or `etcd` for the v2 API.
    section: &'static str,
    patroni_process: Option<Child>,
    psql_session: Option<Child>,
}

impl Patroni {
    pub(super) fn pypi_bin_dir(lab: &Lab) -> PathBuf {
        lab.dir().join("cache/patroni/bin")
    }

    pub(super) fn debian_bin_dir() -> PathBuf {
        "/usr/bin".into()
    }

    pub(super) async fn start(bin_dir: PathBuf, endpoints: &[String], login: Option<(&str, &str)>) -> Self {
        Self::start_with(bin_dir, "etcd3", endpoints, login, None).await
    }

    pub(super) async fn start_on_v2(bin_dir: PathBuf, endpoints: &[String]) -> Self {
        Self::start_with(bin_dir, "etcd", endpoints, None, None).await
    }

    pub(super) async fn start_with_tls(bin_dir: PathBuf, endpoints: &[String], issued: &Value) -> Self {
        Self::start_with(bin_dir, "etcd3", endpoints, Some(PATRONI_ETCD_LOGIN), Some(issued)).await
    }

    async fn start_with(
        bin_dir: PathBuf,
        section: &'static str,
        endpoints: &[String],
        login: Option<(&str, &str)>,
        issued: Option<&Value>,
    ) -> Self {
        let mut patroni = Self::new(bin_dir);
        patroni.section = section;
        issued.into_iter().for_each(|issued| patroni.install_certificate(issued));
        patroni.launch(endpoints, login);
        patroni.wait_for_lock_renewal().await;
        patroni.query("create table commits ()");
        let script = patroni.dir.path().join("session.sql");
        fs::write(&script, "insert into commits default values \\watch 0.1\n").expect("written");
        patroni.psql_session =
            Some(patroni.psql().arg("-f").arg(script).stdout(Stdio::null()).spawn().expect("psql starts"));
        patroni
    }

    /// A Patroni that does not run yet.
    pub(super) fn new(bin_dir: PathBuf) -> Self {
        let versions = fs::read_dir("/usr/lib/postgresql").expect("PostgreSQL, which `make soak` installs");
        let postgres_bin_dir =
            versions.flatten().map(|entry| entry.path().join("bin")).find(|bin| bin.join("initdb").exists());
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("port"));
        let patroni = Self {
            dir: tempfile::tempdir().expect("directory"),
            bin_dir,
            postgres_bin_dir: postgres_bin_dir.expect("initdb"),
            ports: listeners.map(|listener| listener.local_addr().expect("address").port()),
            section: "etcd3",
            patroni_process: None,
            psql_session: None,
        };
        if is_root() {
            chown(patroni.dir.path(), Some(NOBODY_UID), Some(NOBODY_UID)).expect("chown");
        }
        patroni
    }

    pub(super) fn directory(&self) -> &Path {
        self.dir.path()
    }

    /// Starts Patroni with the etcd configuration that the UI's Connect panel generates.
    fn launch(&mut self, endpoints: &[String], login: Option<(&str, &str)>) {
        let directory = self.dir.path().to_str().expect("UTF-8");
        let section = Connection { endpoints, directory, login, omitted_files: &[] }.patroni();
        self.relaunch("pg", &section.replace("etcd3:", &format!("{}:", self.section)));
    }

    /// Starts Patroni with this etcd section. A running Patroni is killed, which leaves PostgreSQL running.
    pub(super) fn relaunch(&mut self, scope: &str, section: &str) {
        if let Some(mut running) = self.patroni_process.take() {
            running.kill().and_then(|()| running.wait()).expect("Patroni ends");
        }
        let (directory, [api, port]) = (self.dir.path().to_str().expect("UTF-8"), self.ports);
        let bin = self.postgres_bin_dir.display();
        let configuration = format!(
            "scope: {scope}\nname: pg1\nrestapi: {{listen: '127.0.0.1:{api}', connect_address: '127.0.0.1:{api}'}}\n\
             bootstrap: {{dcs: {{ttl: 30, loop_wait: 2, retry_timeout: 10}}, initdb: [no-sync, {{auth: trust}}]}}\n\
             postgresql:\n  listen: 127.0.0.1:{port}\n  connect_address: 127.0.0.1:{port}\n  data_dir: {directory}/data\n  \
             bin_dir: {bin}\n  pgpass: {directory}/pgpass\n  parameters: {{unix_socket_directories: {directory}}}\n  \
             authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}\n{section}"
        );
        fs::write(self.dir.path().join("patroni.yml"), configuration).expect("written");
        let log = File::options().create(true).append(true).open(self.dir.path().join("log")).expect("log");
        let mut command = self.command(self.bin_dir.join("patroni"));
        command.arg("patroni.yml").stdout(log.try_clone().expect("handle")).stderr(log);
        self.patroni_process = Some(command.spawn().expect("Patroni, which `make soak` installs"));
    }

    /// Moves Patroni to new endpoints and certificates as the manual describes: the paused Patroni is restarted
    /// while PostgreSQL keeps running.
    pub(super) async fn switch_endpoints(&mut self, endpoints: &[String], issued: &Value) {
        let mut patroni_process = self.patroni_process.take().expect("Patroni runs");
        run(Command::new("sh").args(["-c", &format!("kill {}", patroni_process.id())]));
        patroni_process.wait().expect("Patroni ends");
        self.install_certificate(issued);
        self.launch(endpoints, Some(PATRONI_ETCD_LOGIN));
        self.assert_primary_uninterrupted().await;
    }

    fn install_certificate(&self, issued: &Value) {
        for (file, field) in [(CA_FILE, "ca"), (CERTIFICATE_FILE, "certificate"), (KEY_FILE, "key")] {
            fs::write(self.dir.path().join(file), text(&issued[field])).expect("written");
        }
    }

    /// Works even if the configuration names no working member, unlike `patronictl`.
    pub(super) async fn pause_through_api(&self) {
        self.patch_config(r#"{"pause": true}"#).await;
        until(TIMEOUT, "Patroni pauses", async || self.log().contains("PAUSE:")).await;
    }

    pub(super) async fn patch_config(&self, change: &'static str) {
        let request = http_client().patch(format!("http://127.0.0.1:{}/config", self.ports[0]));
        assert!(request.body(change).send().await.expect("a response").status().is_success());
    }

    /// Whether Patroni has a connection to the member at this address.
    pub(super) fn uses(&self, address: &str) -> bool {
        let pid = self.patroni_process.as_ref().expect("Patroni runs").id();
        run(Command::new("ss").args(["-Htnp", "state", "established", "dst", address])).contains(&format!("pid={pid},"))
    }

    pub(super) fn signal(&self, name: &str) {
        let pid = self.patroni_process.as_ref().expect("Patroni runs").id();
        run(Command::new("sh").args(["-c", &format!("kill -{name} {pid}")]));
    }

    pub(super) fn patronictl(&self, action: &str) {
        run(self.command(self.bin_dir.join("patronictl")).args(["-c", "patroni.yml", action, "--wait"]));
    }

    /// Waits for two more cycles in which Patroni updated its leader key.
    async fn wait_for_lock_renewal(&self) {
        let lock_renewals = || self.log().matches("the leader with the lock").count();
        let expected = lock_renewals() + 2;
        until(TIMEOUT, "Patroni holds the leader lock", async || lock_renewals() >= expected).await;
    }

    pub(super) async fn assert_primary_uninterrupted(&mut self) {
        let before = self.query("select count(*) from commits");
        self.wait_for_lock_renewal().await;
        let log = self.log().to_lowercase();
        assert!(!log.contains("demot"), "the primary was demoted");
        // A paused Patroni never demotes the primary, so also check for the errors that would cause a demotion.
        // Tolerate "missing HTTP content-type": a TLS member returns that error while it stops, and plans warn about
        // it.
        assert!(!log.contains("dcs is not accessible"), "etcd was unavailable");
        let count = |text| log.matches(text).count();
        assert!(count("failed to update leader lock") <= count("missing http content-type"), "a lock renewal failed");
        assert_eq!(self.psql_session.as_mut().expect("session").try_wait().expect("status"), None, "the session ended");
        assert_ne!(self.query("select count(*) from commits"), before, "nothing was committed");
    }

    pub(super) fn accepts_writes(&self) -> bool {
        self.psql().args(["-c", "insert into commits default values"]).output().expect("psql starts").status.success()
    }

    fn query(&self, sql: &str) -> String {
        run(self.psql().args(["-Atc", sql]))
    }

    fn psql(&self) -> Command {
        let mut command = self.command(self.postgres_bin_dir.join("psql"));
        command.args(["-X", "-h", "127.0.0.1", "-p", &self.ports[1].to_string(), "-U", "postgres"]);
        command
    }

    /// Builds a command with a clean environment. If the test runs as root, the command runs as `nobody`, because
    /// PostgreSQL refuses to run as root.
    fn command(&self, program: PathBuf) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", self.dir.path());
        if is_root() {
            command.uid(NOBODY_UID).gid(NOBODY_UID);
        }
        command
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Patroni {
    fn drop(&mut self) {
        // The test runner shows this log if the test fails.
        println!("{}", self.log());
        for child in [&mut self.patroni_process, &mut self.psql_session].into_iter().flatten() {
            let _ = child.kill().and_then(|()| child.wait());
        }
        let _ =
            self.command(self.postgres_bin_dir.join("pg_ctl")).args(["stop", "-D", "data", "-m", "immediate"]).output();
    }
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
