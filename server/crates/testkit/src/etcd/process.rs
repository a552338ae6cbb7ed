//! One etcd process, which is killed and reaped on drop. Its data directory lasts until then, so that a killed member
//! can restart with its data.

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// The name and URLs of a member.
pub(super) struct MemberConfig {
    pub name: String,
    pub client_url: String,
    pub listen_peer_url: String,
    pub peer_url: String,
}

/// A member's process, running or not.
pub struct EtcdProcess {
    config: MemberConfig,
    /// The client listen address, if a relay listens on the client URL.
    backend_address: Option<SocketAddr>,
    binary: PathBuf,
    startup_flags: Vec<String>,
    dir: TempDir,
    child: Option<Child>,
}

impl EtcdProcess {
    pub(super) fn start(
        binary: &Path,
        config: MemberConfig,
        initial_cluster: &str,
        token: &str,
        initial_cluster_state: &str,
        extra_flags: &[String],
    ) -> Self {
        let mut startup_flags = vec![
            format!("--initial-cluster={initial_cluster}"),
            format!("--initial-cluster-token={token}"),
            format!("--initial-cluster-state={initial_cluster_state}"),
        ];
        startup_flags.extend_from_slice(extra_flags);
        let dir = TempDir::with_prefix("quorate-etcd-").expect("a data directory");
        let mut process =
            Self { config, backend_address: None, binary: binary.to_owned(), startup_flags, dir, child: None };
        process.run();
        process
    }

    pub fn name(&self) -> &str {
        &self.config.name
    }

    pub fn client_url(&self) -> &str {
        &self.config.client_url
    }

    /// The advertised peer URL.
    pub fn peer_url(&self) -> &str {
        &self.config.peer_url
    }

    /// Changes the client URL from the next start on, so that a test can modify the data while the console cannot reach
    /// the member.
    pub fn set_client_url(&mut self, client_url: &str) {
        self.config.client_url = client_url.to_owned();
    }

    /// Passes this flag from the next start on.
    pub fn add_flag(&mut self, flag: &str) {
        self.startup_flags.push(flag.to_owned());
    }

    /// Runs this version from the next start on.
    pub fn set_version(&mut self, version: &str) {
        self.binary = super::etcd_binary(version);
    }

    /// Replaces the data of a one-member cluster with a snapshot, as an operator would by hand, and starts the member.
    pub fn restore(&mut self, snapshot: &Path, token: &str, flags: &[&str]) {
        self.replace_data(snapshot, token, flags);
        self.run();
    }

    /// Like [`Self::restore`], but leaves the member stopped.
    pub fn replace_data(&mut self, snapshot: &Path, token: &str, flags: &[&str]) {
        self.kill();
        std::fs::remove_dir_all(self.data_dir()).expect("remove the data directory");
        let output = Command::new(self.binary.with_file_name("etcdutl"))
            .args(["snapshot", "restore"])
            .arg(snapshot)
            .arg(format!("--name={}", self.name()))
            .arg(format!("--data-dir={}", self.data_dir().display()))
            .arg(format!("--initial-cluster={}={}", self.name(), self.peer_url()))
            .arg(format!("--initial-advertise-peer-urls={}", self.peer_url()))
            .arg(format!("--initial-cluster-token={token}"))
            .args(flags)
            .output()
            .expect("run etcdutl");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// From the next start on, listens on `address` but still advertises the client URL.
    pub(super) fn listen_behind_relay(&mut self, address: SocketAddr) {
        self.backend_address = Some(address);
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// The output since the last start.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Starts or restarts the process with its existing data. Does nothing if it is running.
    pub fn run(&mut self) {
        if self.child.is_some() {
            return;
        }
        let log = File::create(self.log_path()).expect("the log file");
        let listen_url =
            self.backend_address.map_or_else(|| self.config.client_url.clone(), |address| format!("http://{address}"));
        let child = Command::new(&self.binary)
            .arg(format!("--name={}", self.config.name))
            .arg(format!("--data-dir={}", self.data_dir().display()))
            .arg(format!("--listen-client-urls={listen_url}"))
            .arg(format!("--advertise-client-urls={}", self.config.client_url))
            .arg(format!("--listen-peer-urls={}", self.config.listen_peer_url))
            .arg(format!("--initial-advertise-peer-urls={}", self.config.peer_url))
            .args(&self.startup_flags)
            // A shorter election timeout would let a loaded machine change the leader during a test.
            .args(["--heartbeat-interval=50", "--election-timeout=1000", "--unsafe-no-fsync", "--log-level=warn"])
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("start etcd");
        self.child = Some(child);
    }

    /// Sends SIGKILL and waits for the exit. Does nothing if the process is not running.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both calls fail only if the process has already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Stops the process with SIGSTOP: the kernel still accepts connections, but nothing responds. Returns once all
    /// threads have stopped, which can take a while on a busy machine.
    pub fn pause(&self) {
        let pid = self.signal(Signal::SIGSTOP);
        let stopped = waitpid(pid, Some(WaitPidFlag::WUNTRACED)).expect("a child");
        assert_eq!(stopped, WaitStatus::Stopped(pid, Signal::SIGSTOP));
    }

    /// Resumes a paused process.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) -> Pid {
        let child = self.child.as_ref().expect("the process runs");
        let pid = Pid::from_raw(i32::try_from(child.id()).expect("a pid"));
        kill(pid, signal).expect("signal etcd");
        pid
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("log")
    }
}

impl Drop for EtcdProcess {
    fn drop(&mut self) {
        self.kill();
    }
}
