//! One throw-away etcd on the console's machine: restored, started, asked, ended. Invariant: it comes from etcd's own tool and etcd's own server of one
//! version; it has one member, whose sockets lie in its room. etcd takes `unix://<name>:<port>` as a URL to listen at and makes a
//! socket `<name>:<port>` in its working directory (3.4 to 3.6), so that no path is ever too long for a socket.

use crate::{binaries::Binaries, error::TempEtcdError, leases, scratch_dir::ScratchDir};
use quorate_domain::json_u64::JsonU64;
use quorate_etcd::{Access, EtcdError, MemberClient, MemberEndpoint, Range};
use std::{
    fs::File,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{
    process::{Child, Command},
    task::JoinSet,
    time::{Instant, sleep},
};

/// Its only member.
pub(crate) const MEMBER_NAME: &str = "throwaway";
/// How much nicer it is than the console, which answers people.
const NICE: &str = "10";
/// How long etcd may take to read what was restored; some gigabytes on a slow disk.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
/// How long it may take to answer while it comes up, and how long until it is asked again.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// So much of what a program said is told.
const MAX_MESSAGE_CHARS: usize = 600;

/// A throw-away etcd. Dropping it ends it and removes all that it had on the disk.
pub struct TempEtcd {
    client: MemberClient,
    revision: JsonU64,
    /// Ends with it.
    _lease_renewer: JoinSet<()>,
    /// Held open: the sockets are reached through it.
    _directory: File,
    child: Child,
    scratch_dir: ScratchDir,
}

impl TempEtcd {
    /// Restores what lies at [`Room::database`] and starts etcd with it. `sealed`: it ends with etcd's own digest, as a snapshot does
    /// and a copied database does not; then etcd checks it too. `access`: what the cluster wants from its clients; a throw-away
    /// etcd has no TLS, but knows the cluster's users.
    ///
    /// # Errors
    /// [`ThrowawayError`]; then, and when the future is dropped, the room is cleared.
    pub async fn restore(
        scratch_dir: ScratchDir,
        binaries: &Binaries,
        has_checksum: bool,
        access: &Access,
    ) -> Result<Self, TempEtcdError> {
        restore(&scratch_dir, binaries, has_checksum).await?;
        // It was copied, and nothing else needs it.
        let _ = tokio::fs::remove_file(scratch_dir.database()).await;
        let directory =
            File::open(scratch_dir.path()).map_err(TempEtcdError::local("cannot open", scratch_dir.path()))?;
        // Not by its path, which may be longer than sockets' addresses are.
        let socket = PathBuf::from(format!("/proc/self/fd/{}/{}:1", directory.as_raw_fd(), scratch_dir.name()));
        let endpoint = MemberEndpoint::unix("http://localhost", socket).with_access(access.without_tls());
        let connected = MemberClient::connect(&endpoint);
        let client = connected.map_err(|error| start_failed(binaries, error.to_string()))?;
        let mut child = start(&scratch_dir, binaries)?;
        let revision = wait_until_ready(&mut child, &client, &scratch_dir, binaries).await?;
        let mut lease_renewer = JoinSet::new();
        lease_renewer.spawn(leases::keep_alive(client.clone()));
        Ok(Self { client, revision, _lease_renewer: lease_renewer, _directory: directory, child, scratch_dir })
    }

    /// Talks to it; does not keep it.
    pub fn client(&self) -> &MemberClient {
        &self.client
    }

    /// The revision that it began with, which is the snapshot's.
    pub fn revision(&self) -> JsonU64 {
        self.revision
    }

    /// Whether it still runs.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Ends it; the same as dropping it, for whoever wants to know that it is gone.
    ///
    /// # Errors
    /// `Local` when its directory is not removed.
    pub async fn stop(self) -> Result<(), TempEtcdError> {
        let Self { mut child, scratch_dir, .. } = self;
        // It can only be gone already.
        let _ = child.kill().await;
        scratch_dir.clean_up().await
    }
}

fn start_failed(binaries: &Binaries, output: String) -> TempEtcdError {
    TempEtcdError::StartFailed { version: binaries.version(), output }
}

fn not_ready(binaries: &Binaries, output: String) -> TempEtcdError {
    TempEtcdError::NotReady { version: binaries.version(), reason: output }
}

/// A program in the room, niced, with nothing of the console's environment but where programs are.
fn nice_command(path: &Path, scratch_dir: &ScratchDir) -> Command {
    let mut command = Command::new("nice");
    command
        .args(["-n", NICE, "--"])
        .arg(path)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .env("ETCDCTL_API", "3")
        .current_dir(scratch_dir.path())
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .kill_on_drop(true);
    command
}

/// How the member is known to its peers, of which there are none.
fn peer_url(scratch_dir: &ScratchDir) -> String {
    format!("unix://{}:2", scratch_dir.name())
}

/// For a restore of any size that a quota allows, on a slow disk.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

async fn restore(scratch_dir: &ScratchDir, binaries: &Binaries, has_checksum: bool) -> Result<(), TempEtcdError> {
    let (restore_tool, peer) = (binaries.restore_tool(), peer_url(scratch_dir));
    let mut command = nice_command(&restore_tool, scratch_dir);
    command
        .args(["snapshot", "restore", "snapshot.db", "--data-dir=data"])
        .arg(format!("--name={MEMBER_NAME}"))
        .arg(format!("--initial-cluster={MEMBER_NAME}={peer}"))
        .arg(format!("--initial-advertise-peer-urls={peer}"))
        .args((!has_checksum).then_some("--skip-hash-check"))
        .stderr(Stdio::piped());
    let result = tokio::time::timeout(RESTORE_TIMEOUT, command.output()).await;
    let minutes = RESTORE_TIMEOUT.as_secs() / 60;
    let timed_out = |_| not_ready(binaries, format!("the restore timed out after {minutes} minutes"));
    let output = result.map_err(timed_out)?.map_err(TempEtcdError::local("cannot run", &restore_tool))?;
    if output.status.success() {
        return Ok(());
    }
    // Without a status it was ended from outside, as where memory is short.
    let Some(_) = output.status.code() else { return Err(not_ready(binaries, output.status.to_string())) };
    let stderr = String::from_utf8_lossy(&output.stderr);
    // Nor does it say why where this machine did not let it run, or not to its end.
    if error_line(&stderr).is_none() {
        return Err(not_ready(binaries, exit_message(&stderr)));
    }
    Err(TempEtcdError::SnapshotRejected { version: binaries.version(), output: exit_message(&stderr) })
}

fn start(scratch_dir: &ScratchDir, binaries: &Binaries) -> Result<Child, TempEtcdError> {
    let (etcd, client, peer) = (binaries.etcd(), format!("unix://{}:1", scratch_dir.name()), peer_url(scratch_dir));
    let log =
        File::create(log_path(scratch_dir)).map_err(TempEtcdError::local("cannot write", &log_path(scratch_dir)))?;
    let mut command = nice_command(&etcd, scratch_dir);
    command.arg("--data-dir=data").args(etcd_arguments(&client, &peer)).stderr(log);
    command.spawn().map_err(TempEtcdError::local("cannot run", &etcd))
}

/// How etcd is started, but for where its data is. It elects itself at once, dials nobody, and takes a database of any size.
pub(crate) fn etcd_arguments(client: &str, peer: &str) -> Vec<String> {
    let fixed = ["--logger=zap", "--log-outputs=stderr", "--log-level=warn", "--heartbeat-interval=20"];
    let more = ["--election-timeout=200", "--enable-grpc-gateway=false", "--quota-backend-bytes=-1"];
    let mut arguments: Vec<String> = fixed.into_iter().chain(more).map(str::to_owned).collect();
    arguments.extend([format!("--name={MEMBER_NAME}"), format!("--initial-cluster={MEMBER_NAME}={peer}")]);
    arguments.extend([format!("--listen-client-urls={client}"), format!("--advertise-client-urls={client}")]);
    arguments.extend([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")]);
    arguments
}

fn log_path(scratch_dir: &ScratchDir) -> PathBuf {
    scratch_dir.path().join("log")
}

/// Waits until it answers; its revision then.
async fn wait_until_ready(
    child: &mut Child,
    client: &MemberClient,
    scratch_dir: &ScratchDir,
    binaries: &Binaries,
) -> Result<JsonU64, TempEtcdError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let error = match probe(client).await {
            Ok(revision) => return Ok(revision),
            Err(source) if source.is_auth_error() => return Err(TempEtcdError::Login { source }),
            Err(error) => error,
        };
        let exit_status = child.try_wait().map_err(TempEtcdError::local("cannot wait for", &binaries.etcd()))?;
        if let Some(status) = exit_status {
            if status.code().is_none() {
                return Err(not_ready(binaries, status.to_string()));
            }
            let output = tokio::fs::read_to_string(log_path(scratch_dir)).await.unwrap_or_default();
            let exit_status = if error_line(&output).is_some() { start_failed } else { not_ready };
            return Err(exit_status(binaries, exit_message(&output)));
        }
        if deadline <= Instant::now() {
            return Err(not_ready(binaries, error.to_string()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(crate) async fn probe(client: &MemberClient) -> Result<JsonU64, EtcdError> {
    let reply = client.status(PROBE_TIMEOUT).await?;
    if reply.status.leader.is_none() {
        return Err(EtcdError::NoLeader);
    }
    // Whoever may not read is told now.
    client.range(&Range { count_only: true, ..Range::single([0]) }, PROBE_TIMEOUT).await?;
    Ok(reply.status.revision)
}

/// The end of what a program said, in one line: there it says why it ends.
pub(crate) fn exit_message(output: &str) -> String {
    let last = output.lines().map(str::trim).rfind(|line| !line.is_empty());
    let line = error_line(output).or(last).unwrap_or("no output");
    line.trim_start_matches("Error:").trim().chars().take(MAX_MESSAGE_CHARS).collect()
}

/// How lines begin in which a program says why it ends. To an address where nothing is, it was led by what is in the database; Go's other
/// fatal errors are about the machine: no thread, no memory.
const ERROR_PREFIXES: [&str; 3] = ["Error:", "panic:", "unexpected fault address"];

/// The line in which a program says why it ends; none where something ended it from outside, or never let it run.
pub(crate) fn error_line(output: &str) -> Option<&str> {
    let is_error = |line: &&str| {
        // etcd logs in JSON, etcdutl in columns.
        let has_level =
            |level: &str| line.contains(&format!("\"level\":\"{level}\"")) || line.contains(&format!("\t{level}\t"));
        let logged = has_level("fatal") || has_level("panic");
        logged || ERROR_PREFIXES.iter().any(|prefix| line.starts_with(prefix))
    };
    output.lines().map(str::trim).rfind(is_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_message_prefers_the_error_line() {
        let output = "2026 info restoring\nError: snapshot missing hash but --skip-hash-check=false\n";
        assert_eq!(exit_message(output), "snapshot missing hash but --skip-hash-check=false");
        let logged = "{\"level\":\"fatal\",\"msg\":\"failed\"}\ngoroutine 1 [running]\n";
        assert!(exit_message(logged).contains("failed"));
        assert_eq!((exit_message(""), exit_message("a\nb\n\n")), ("no output".into(), "b".into()));
        assert!(error_line(logged).is_some() && error_line("panic: page 7 is no page\n\ngoroutine 1\n").is_some());
        let columns = "2026-12-22T13:00:00Z\tfatal\tbackend/backend.go:1\tfailed to find a bucket\t{}\n";
        assert!(error_line(columns).is_some(), "a database of something else");
        assert_eq!(error_line("info restoring\n"), None, "it was ended from outside");
        assert_eq!(error_line("nice: '/data/etcd/etcdutl': Permission denied\n"), None, "it never ran");
        assert_eq!(error_line("runtime: failed to create new OS thread\nfatal error: newosproc\n"), None);
        let fault = "unexpected fault address 0x7f0\nfatal error: fault\n[signal SIGBUS: bus error code=0x2]\n";
        assert_eq!(error_line(fault), Some("unexpected fault address 0x7f0"), "its pages led it there");
        assert_eq!(exit_message(&"x".repeat(5000)).len(), MAX_MESSAGE_CHARS);
    }
}
