//! Test support: reserved lab hosts as targets, and a pool that can log in to them.

use quorate_domain::HostId;
use quorate_domain::hosts::{Elevation, HostKey};
use quorate_remote::{Command, ConsoleKey, Host, HostPool, Login, RemoteError, Target};
use quorate_testkit::lab::{Lab, LabHost, logins};
use secrecy::SecretString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

pub use quorate_testkit::until::until;

pub const SECOND: Duration = Duration::from_secs(1);

/// Reserved hosts and a console whose key they accept.
pub struct LabFixture {
    pub lab: Lab,
    pub key: ConsoleKey,
    pub console: TestConsole,
}

/// A pool with its own runtime directory.
pub struct TestConsole {
    pub pool: HostPool,
    pub dir: TempDir,
}

impl TestConsole {
    pub async fn new(key: &ConsoleKey) -> Self {
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("dir");
        let pool = HostPool::new(&dir.path().join("run"), key).await.expect("pool");
        Self { pool, dir }
    }

    pub async fn login_error(&self, target: &Target) -> RemoteError {
        self.pool.host(target).await.err().expect("the login fails")
    }

    pub async fn host(&self, target: &Target) -> Arc<Host> {
        self.pool.host(target).await.unwrap_or_else(|error| panic!("{error}"))
    }
}

impl LabFixture {
    /// Reserves `n` hosts; fails without a lab.
    pub async fn new(n: usize) -> Self {
        let lab = Lab::reserve(n).await;
        let key = ConsoleKey::generate("quorate test").expect("key");
        lab.authorize(&key.public_key_line()).await;
        let console = TestConsole::new(&key).await;
        Self { lab, key, console }
    }

    /// Like [`Self::new`], with hosts that allow SSH forwarding.
    pub async fn with_forwarding(n: usize) -> Self {
        let fixture = Self::new(n).await;
        for host in fixture.lab.hosts() {
            fixture.lab.allow_forwarding(host).await;
        }
        fixture
    }

    pub fn lab_host(&self, i: usize) -> &LabHost {
        &self.lab.hosts()[i]
    }

    pub fn address(&self, i: usize) -> String {
        self.lab_host(i).address.clone()
    }

    /// Returns the `i`th reserved host as a target for `user`, with the elevation that user needs and pinned host keys.
    pub fn target(&self, i: usize, user: &str) -> Target {
        let host = self.lab_host(i);
        let (elevation, password) = match user {
            logins::ROOT => (Elevation::Root, None),
            logins::SUDO_WITH_PASSWORD => (Elevation::SudoPassword, Some(logins::SUDO_PASSWORD)),
            _ => (Elevation::Sudo, None),
        };
        let mut id = [host.number; 10];
        id[9] = user.len() as u8;
        Target {
            id: HostId::from_random(id),
            name: host.name.clone(),
            address: host.address.clone(),
            port: 22,
            user: user.into(),
            elevation,
            pinned: self.lab.host_keys(host),
            login: Login::Console,
            sudo_password: password.map(SecretString::from),
            via: None,
        }
    }

    /// Like [`Self::target`], with `via` as the jump host.
    pub fn target_via(&self, i: usize, user: &str, via: &Target) -> Target {
        Target { via: Some(Arc::new(via.clone())), ..self.target(i, user) }
    }

    /// Allows SSH connections to host `i` only from host `from`. Others are rejected with a reset, so that no test
    /// waits for a timeout.
    pub async fn allow_ssh_only_from(&self, i: usize, from: usize) {
        let rules = format!(
            "nft add table inet wall && nft 'add chain inet wall in {{ type filter hook input priority 0; }}' && \
             nft add rule inet wall in iifname != lo tcp dport 22 ip saddr != {} reject with tcp reset",
            self.address(from)
        );
        self.lab.exec(self.lab_host(i), &rules).await;
    }

    /// Runs a shell line on host `i`, bypassing the pool.
    pub async fn exec(&self, i: usize, line: &str) -> String {
        self.lab.exec(self.lab_host(i), line).await
    }

    pub async fn verify_host_key(&self, target: &Target) -> Result<(), RemoteError> {
        self.console.pool.verify_host_key(target, 10 * SECOND).await
    }

    /// Asserts that `offered` contains exactly the keys of host `i`, in any order.
    #[track_caller]
    pub fn assert_host_keys(&self, i: usize, offered: &[HostKey]) {
        let mut offered: Vec<String> = offered.iter().map(|key| key.public_key.clone()).collect();
        let mut expected = self.lab.host_keys(self.lab_host(i));
        offered.sort();
        expected.sort();
        assert_eq!(offered, expected);
    }

    pub async fn host(&self, i: usize, user: &str) -> Arc<Host> {
        self.console.host(&self.target(i, user)).await
    }
}

/// Reserves one host and connects to it as `user`.
pub async fn connected(user: &str) -> (LabFixture, Arc<Host>) {
    let fixture = LabFixture::new(1).await;
    let host = fixture.host(0, user).await;
    (fixture, host)
}

/// The path of the etcd 3.5.16 archive in the lab's mirror.
pub fn archive() -> PathBuf {
    let dir = std::env::var_os("QUORATE_LAB_DIR").map_or_else(|| PathBuf::from("/var/lib/quorate-lab"), PathBuf::from);
    dir.join("cache/mirror/v3.5.16/etcd-v3.5.16-linux-amd64.tar.gz")
}

/// Runs a command that must succeed, and returns its trimmed stdout.
pub async fn stdout_of(host: &Host, command: Command) -> String {
    let output = host.run_ok(command).await.unwrap_or_else(|error| panic!("{error}"));
    output.text().trim().to_owned()
}

pub async fn user_name(host: &Host) -> String {
    stdout_of(host, Command::new(["id", "-un"])).await
}

/// Builds a root command from a shell line.
pub fn sh(line: &str) -> Command {
    Command::new(["/bin/sh", "-c", line]).root()
}

/// Kills the connection that runs this command. The parent of `timeout` is the connection's sshd process.
pub async fn kill_connection(host: &Host) {
    let result = host.run(sh("kill -9 $(ps -o ppid= -p $PPID)")).await;
    assert!(matches!(result, Err(RemoteError::ConnectionLost { .. })), "{result:?}");
}

/// Reads the first bytes from a tunnel, such as sshd's banner. Returns an empty string if the connection closes without
/// data.
pub async fn read_banner(path: &Path) -> String {
    let mut stream = UnixStream::connect(path).await.expect("socket");
    let mut bytes = [0u8; 7];
    let read = tokio::time::timeout(Duration::from_secs(20), stream.read_exact(&mut bytes)).await.expect("a response");
    read.map(|_| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

/// Returns incompressible pseudo-random bytes that depend only on `seed`.
pub fn random_bytes(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state as u8
    };
    (0..len).map(|_| next()).collect()
}
