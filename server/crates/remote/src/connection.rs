//! One multiplexed ssh connection. Invariants: the directory with its control socket is 0700 and goes with it; ssh
//! ends itself when idle (`ControlPersist`), so a dead console leaves nothing behind for longer than that. Reusing
//! and re-opening lives in `host`.

use crate::{
    agent::Keyring,
    classify,
    error::RemoteError,
    import::agent_offers,
    ssh_config::{self, ALIAS, CONNECT_SECONDS, Files, Way},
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
pub(crate) struct Places {
    pub control: PathBuf,
    pub tunnels: PathBuf,
    /// The socket of the agent that has single keys: a configuration names the one that is shown to its host.
    pub agent: PathBuf,
    pub keyring: Keyring,
    /// The socket of the agent that has the console's own keys only: all of them are shown.
    pub own_agent: PathBuf,
    /// The present one first.
    pub own: Keyring,
}

impl Places {
    /// A new directory below `control` for the files of one call; it goes with the value.
    pub fn directory(&self, prefix: &str) -> Result<TempDir, RemoteError> {
        let made = tempfile::Builder::new().prefix(prefix).tempdir_in(&self.control);
        made.map_err(RemoteError::local("cannot create a directory for ssh"))
    }

    /// The agent that `target` is entered with, and the file that says which of its keys; none for all of them. The file is written
    /// into `at`, the connection's own directory: ssh may read it while others log in with the same key.
    async fn login(&self, target: &Target, at: &Path) -> Result<(PathBuf, Option<PathBuf>), RemoteError> {
        match &target.login {
            Login::Console => Ok((self.own_agent.clone(), None)),
            Login::Key(key) => {
                self.keyring.add(key);
                let file = at.join("key.pub");
                write_private(&file, &format!("{}\n", key.public_line()))?;
                Ok((self.agent.clone(), Some(file)))
            }
            Login::Agent(socket) => {
                // ssh would say no more than that no key was accepted.
                let offered = agent_offers(socket).await;
                offered.map_err(|why| RemoteError::NoAgent { host: target.name.clone(), why })?;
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
pub(crate) struct Shared(pub Arc<Connection>);

impl Deref for Shared {
    type Target = Session;
    fn deref(&self) -> &Session {
        &self.0.session
    }
}

impl std::fmt::Debug for Shared {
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
    pub async fn open(places: &Places, target: &Target, jump: Option<&Shared>) -> Result<Self, RemoteError> {
        let directory = places.directory("m")?;
        let at = directory.path();
        let known_hosts = at.join("known_hosts");
        let way = jump.map(|jump| jump.0.way(at.join("way")));
        let (agent, key) = places.login(target, at).await?;
        let files = Files { agent: &agent, public_key: key.as_deref(), known_hosts: &known_hosts, way };
        write_private(&at.join("config"), &ssh_config::render(target, &files)?)?;
        write_private(&known_hosts, &ssh_config::known_hosts(target))?;
        let begun = jump.map_or(0, |jump| jump.0.log_length());
        let mut master = ssh_command(&at.join("config"), &at.join("log"));
        master.arg("-S").arg(at.join("master")).args(["-M", "-f", "-N", ALIAS]);
        let status = match timeout(LOGIN_DEADLINE, master.status()).await {
            Err(_) => return Err(silent(target)),
            Ok(status) => status.map_err(RemoteError::local("cannot run ssh (package openssh-client)"))?,
        };
        if !status.success() {
            let log = fs::read_to_string(at.join("log")).unwrap_or_default();
            let through = jump.map(|jump| (jump, begun));
            return Err(failure(target, &log, through, Duration::from_secs(CONNECT_SECONDS)));
        }
        let path = at.to_path_buf();
        Ok(Self { session: Session::new_native_mux(directory), directory: path, forwards: AtomicU32::new(0) })
    }

    /// Whether ssh still offers the connection; it removes its socket when it ends.
    pub fn usable(&self) -> bool {
        self.directory.join("master").exists()
    }

    /// Whether ssh answers on the control socket.
    pub async fn alive(&self) -> bool {
        timeout(Duration::from_secs(1), self.session.check()).await.is_ok_and(|answer| answer.is_ok())
    }

    /// A fresh path for a forwarded socket.
    pub fn forward_path(&self) -> PathBuf {
        self.directory.join(format!("f{}", self.forwards.fetch_add(1, Ordering::Relaxed)))
    }

    /// How another host is reached over this one; `log` is where the ssh that passes it says what went wrong.
    pub fn way(&self, log: PathBuf) -> Way {
        Way { config: self.directory.join("config"), master: self.directory.join("master"), log }
    }

    /// How much ssh has logged.
    pub fn log_length(&self) -> u64 {
        fs::metadata(self.directory.join("log")).map_or(0, |log| log.len())
    }

    /// Why the host opened no channel to a place beyond it, each reason once, since the log was `begun` long.
    pub fn refusals_since(&self, begun: u64) -> Vec<String> {
        let log = fs::read(self.directory.join("log")).unwrap_or_default();
        let new = String::from_utf8_lossy(log.get(begun as usize..).unwrap_or_default());
        let mut reasons: Vec<String> = Vec::new();
        for reason in new.lines().filter_map(|line| line.split_once("open failed: ")).map(|(_, reason)| reason.trim()) {
            if !reasons.iter().any(|known| known == reason) {
                reasons.push(reason.to_owned());
            }
        }
        reasons
    }

    /// The last line that ssh logged and that contains `needle`.
    pub fn logged(&self, needle: &str) -> Option<String> {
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

fn silent(target: &Target) -> RemoteError {
    RemoteError::ConnectTimeout { host: target.name.clone(), address: target.endpoint(), after: LOGIN_DEADLINE }
}

/// Why ssh did not reach `target`, from its log, and from what the jump host's connection logged since then: only that
/// hears why nobody answers beyond.
pub(crate) fn failure(target: &Target, log: &str, through: Option<(&Shared, u64)>, waited: Duration) -> RemoteError {
    let failed = classify::connect_failure(target, log, waited);
    match (through, &failed, &target.via) {
        (Some((jump, _)), RemoteError::NotSsh { .. } | RemoteError::ConnectTimeout { .. }, Some(via))
            if !jump.0.usable() =>
        {
            let (host, what) = (via.name.clone(), format!("forwarding to {}", target.name));
            let broken = RemoteError::Broken { host, what, detail: "the ssh process exited".into() };
            broken.on_the_way(&target.name, &via.name)
        }
        (Some((jump, begun)), RemoteError::NotSsh { .. }, _) => {
            classify::beyond(target, &jump.0.refusals_since(begun), waited).unwrap_or(failed)
        }
        _ => failed,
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
    async fn logins_with_the_same_key_read_files_of_their_own() {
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
        let places = pool.places();
        for _ in 0..2 {
            let at = places.directory("m").expect("a directory");
            let (agent, file) = places.login(&target, at.path()).await.expect("a login");
            let file = file.expect("the key alone");
            assert_eq!((&agent, file.parent()), (&places.agent, Some(at.path())));
            assert_eq!(fs::read_to_string(&file).expect("written"), format!("{}\n", shared.public_line()));
        }
    }
}
