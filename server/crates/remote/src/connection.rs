//! One multiplexed ssh connection. Invariants: the directory with its control socket is 0700 and goes with it; ssh
//! ends itself when idle (`ControlPersist`), so a dead console leaves nothing behind for longer than that. Reusing
//! and re-opening lives in `host`.

use crate::{
    agent::Keyring,
    classify,
    error::RemoteError,
    import::list_agent_keys,
    ssh_config::{self, ALIAS, CONNECT_SECONDS, ConfigFiles, JumpProxy},
    target::{Login, Target},
};
use openssh::Session;
use std::{
    fs,
    io::Write,
    ops::Deref,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};
use tempfile::TempDir;
use tokio::{process, time::timeout};

/// Where the pool keeps its files.
#[derive(Clone)]
pub(crate) struct SshRuntime {
    pub control: PathBuf,
    pub tunnels: PathBuf,
    /// The socket of the agent that has single keys: a configuration names the one that is shown to its host.
    pub agent: PathBuf,
    pub keyring: Keyring,
    /// The socket of the agent that has the console's own keys only: all of them are shown.
    pub own_agent: PathBuf,
    /// The present one first.
    pub own_keys: Keyring,
}

impl SshRuntime {
    /// A new directory below `control` for the files of one call; it goes with the value.
    pub fn temp_dir(&self, prefix: &str) -> Result<TempDir, RemoteError> {
        let created = tempfile::Builder::new().prefix(prefix).tempdir_in(&self.control);
        created.map_err(RemoteError::local("cannot create a directory for ssh"))
    }

    /// The agent that `target` is entered with, and the file that says which of its keys; none for all of them. The file is written
    /// into `at`, the connection's own directory: ssh may read it while others log in with the same key.
    async fn prepare_login(&self, target: &Target, dir: &Path) -> Result<(PathBuf, Option<PathBuf>), RemoteError> {
        match &target.login {
            Login::Console => Ok((self.own_agent.clone(), None)),
            Login::Key(key) => {
                self.keyring.add(key);
                let file = dir.join("key.pub");
                write_private(&file, &format!("{}\n", key.public_line()))?;
                Ok((self.agent.clone(), Some(file)))
            }
            Login::Agent(socket) => {
                // ssh would say no more than that no key was accepted.
                let offered = list_agent_keys(socket).await;
                offered.map_err(|reason| RemoteError::NoAgent { host: target.name.clone(), reason })?;
                Ok((socket.clone(), None))
            }
        }
    }
}

/// An open connection.
pub(crate) struct Connection {
    session: Session,
    directory: PathBuf,
    forwards: AtomicU32,
}

/// A counted reference that `openssh` can borrow the session from.
#[derive(Clone)]
pub(crate) struct SharedConnection(pub Arc<Connection>);

impl Deref for SharedConnection {
    type Target = Session;
    fn deref(&self) -> &Session {
        &self.0.session
    }
}

impl std::fmt::Debug for SharedConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Shared")
    }
}

/// Connect, banner, key exchange and login together.
const LOGIN_DEADLINE: Duration = Duration::from_secs(CONNECT_SECONDS + 5);

impl Connection {
    /// Logs in to `target`, over `jump` where one is on the way.
    ///
    /// # Errors
    /// What `failure` makes of ssh's log. Cancelling ends ssh.
    pub async fn open(
        runtime: &SshRuntime,
        target: &Target,
        jump: Option<&SharedConnection>,
    ) -> Result<Self, RemoteError> {
        let directory = runtime.temp_dir("m")?;
        let dir = directory.path();
        let known_hosts = dir.join("known_hosts");
        let jump_proxy = jump.map(|jump| jump.0.as_jump_proxy(dir.join("way")));
        let (agent, key) = runtime.prepare_login(target, dir).await?;
        let files = ConfigFiles { agent: &agent, public_key: key.as_deref(), known_hosts: &known_hosts, jump_proxy };
        write_private(&dir.join("config"), &ssh_config::render(target, &files)?)?;
        write_private(&known_hosts, &ssh_config::known_hosts(target))?;
        let log_offset = jump.map_or(0, |jump| jump.0.log_length());
        let mut master = ssh_command(&dir.join("config"), &dir.join("log"));
        master.arg("-S").arg(dir.join("master")).args(["-M", "-f", "-N", ALIAS]);
        let status = match timeout(LOGIN_DEADLINE, master.status()).await {
            Err(_) => return Err(login_timeout(target)),
            Ok(status) => status.map_err(RemoteError::local("cannot run ssh (package openssh-client)"))?,
        };
        if !status.success() {
            let log = fs::read_to_string(dir.join("log")).unwrap_or_default();
            let jump_log = jump.map(|jump| (jump, log_offset));
            return Err(connect_error(target, &log, jump_log, Duration::from_secs(CONNECT_SECONDS)));
        }
        let path = dir.to_path_buf();
        Ok(Self { session: Session::new_native_mux(directory), directory: path, forwards: AtomicU32::new(0) })
    }

    /// Whether ssh still offers the connection; it removes its socket when it ends.
    pub fn is_usable(&self) -> bool {
        self.directory.join("master").exists()
    }

    /// Whether ssh answers on the control socket.
    pub async fn is_alive(&self) -> bool {
        timeout(Duration::from_secs(1), self.session.check()).await.is_ok_and(|result| result.is_ok())
    }

    /// A fresh path for a forwarded socket.
    pub fn forward_path(&self) -> PathBuf {
        self.directory.join(format!("f{}", self.forwards.fetch_add(1, Ordering::Relaxed)))
    }

    /// How another host is reached over this one; `log` is where the ssh that passes it says what went wrong.
    pub fn as_jump_proxy(&self, log: PathBuf) -> JumpProxy {
        JumpProxy { config: self.directory.join("config"), master: self.directory.join("master"), log }
    }

    /// How much ssh has logged.
    pub fn log_length(&self) -> u64 {
        fs::metadata(self.directory.join("log")).map_or(0, |log| log.len())
    }

    /// Why the host opened no channel to a place beyond it, each reason once, since the log was `begun` long.
    pub fn channel_errors_since(&self, log_offset: u64) -> Vec<String> {
        let log = fs::read(self.directory.join("log")).unwrap_or_default();
        let recent = String::from_utf8_lossy(log.get(log_offset as usize..).unwrap_or_default());
        let mut reasons: Vec<String> = Vec::new();
        for reason in
            recent.lines().filter_map(|line| line.split_once("open failed: ")).map(|(_, reason)| reason.trim())
        {
            if !reasons.iter().any(|known| known == reason) {
                reasons.push(reason.to_owned());
            }
        }
        reasons
    }

    /// The last line that ssh logged and that contains `needle`.
    pub fn last_log_line_with(&self, needle: &str) -> Option<String> {
        let log = fs::read_to_string(self.directory.join("log")).ok()?;
        log.lines().rev().find(|line| line.contains(needle)).map(|line| line.trim().to_owned())
    }
}

/// ssh with `config` as its only configuration, which ends with the caller.
pub(crate) fn ssh_command(config: &Path, log: &Path) -> process::Command {
    let mut ssh = process::Command::new("ssh");
    ssh.env_remove("SSH_ASKPASS").env_remove("DISPLAY");
    configure_ssh(ssh, config, log)
}

/// As [`ssh_command`], for an `ssh` that may ask for a password.
pub(crate) fn configure_ssh(mut ssh: process::Command, config: &Path, log: &Path) -> process::Command {
    ssh.arg("-F").arg(config).arg("-E").arg(log);
    ssh.env("LC_ALL", "C").env_remove("SSH_AUTH_SOCK");
    // It runs what passes a jump host by the user's shell, which a service has none of.
    ssh.env("SHELL", "/bin/sh");
    ssh.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    ssh
}

fn login_timeout(target: &Target) -> RemoteError {
    RemoteError::ConnectTimeout { host: target.name.clone(), address: target.endpoint(), after: LOGIN_DEADLINE }
}

/// Why ssh did not reach `target`, from its log, and from what the jump host's connection logged since then: only that
/// hears why nobody answers beyond.
pub(crate) fn connect_error(
    target: &Target,
    log: &str,
    jump_log: Option<(&SharedConnection, u64)>,
    connect_timeout: Duration,
) -> RemoteError {
    let error = classify::connect_failure(target, log, connect_timeout);
    match (jump_log, &error, &target.via) {
        (Some((jump, _)), RemoteError::NotSsh { .. } | RemoteError::ConnectTimeout { .. }, Some(via))
            if !jump.0.is_usable() =>
        {
            let (host, action) = (via.name.clone(), format!("forwarding to {}", target.name));
            let broken = RemoteError::ConnectionLost { host, action, detail: "the ssh process exited".into() };
            broken.via_jump_host(&target.name, &via.name)
        }
        (Some((jump, log_offset)), RemoteError::NotSsh { .. }, _) => {
            classify::jump_channel_failure(target, &jump.0.channel_errors_since(log_offset), connect_timeout)
                .unwrap_or(error)
        }
        _ => error,
    }
}

/// Writes a file that only the console's user can read.
pub(crate) fn write_private(path: &Path, text: &str) -> Result<(), RemoteError> {
    let write = || {
        let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        file.write_all(text.as_bytes())
    };
    write().map_err(RemoteError::local(format!("cannot write {}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{key::ConsoleKey, pool::HostPool};
    use quorate_domain::{HostId, host::Elevation};

    #[tokio::test]
    async fn logins_with_the_same_key_use_separate_key_files() {
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
        let own = ConsoleKey::generate("own").expect("a key");
        let pool = HostPool::new(&dir.path().join("run"), &own).await.expect("a pool");
        let shared = ConsoleKey::generate("shared").expect("a key");
        let target = Target {
            id: HostId::from_random([7; 10]),
            name: "db1".into(),
            address: "10.0.0.1".into(),
            port: 22,
            user: "ops".into(),
            elevation: Elevation::Sudo,
            pinned: vec![],
            login: Login::Key(shared.clone()),
            sudo_password: None,
            via: None,
        };
        let runtime = pool.runtime();
        for _ in 0..2 {
            let dir = runtime.temp_dir("m").expect("a directory");
            let (agent, file) = runtime.prepare_login(&target, dir.path()).await.expect("a login");
            let file = file.expect("the key alone");
            assert_eq!((&agent, file.parent()), (&runtime.agent, Some(dir.path())));
            assert_eq!(fs::read_to_string(&file).expect("written"), format!("{}\n", shared.public_line()));
        }
    }
}
