//! All connections of a console. Invariants: one connection a host; the runtime directory is 0700 and belongs to one
//! console (`serve` holds the lock of its data directory); what an earlier console left there is closed first.

use crate::{
    agent::{Agent, Keyring},
    askpass::is_single_line,
    connection::SshRuntime,
    error::RemoteError,
    host::Host,
    key::ConsoleKey,
    ssh_config,
    target::{Login, Target},
};
use openssh::Session;
use quorate_domain::{
    HostId,
    host::{HostKey, KeyInstallResult},
};
use secrecy::{ExposeSecret, SecretString};
use std::{
    collections::HashMap,
    fs,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::timeout;

/// A Unix socket's path ends at 107 bytes, and ssh appends 17 while it binds.
const MAX_RUNTIME_DIR_BYTES: usize = 64;

/// The connections of one console; cheap to clone.
#[derive(Clone)]
pub struct HostPool(Arc<PoolState>);

struct PoolState {
    runtime: SshRuntime,
    hosts: Mutex<Hosts>,
    own_key: Mutex<ConsoleKey>,
    _agents: [Agent; 2],
}

impl HostPool {
    /// Makes `runtime_dir` (0700; at most 64 bytes of letters, digits and `/ . _ -`), closes what an earlier console
    /// left there, and starts the agents; `key` is the console's own. Must run inside a tokio runtime.
    ///
    /// # Errors
    /// `Invalid` for an unusable path, `Local` when it cannot be made or written.
    pub async fn new(runtime_dir: &Path, key: &ConsoleKey) -> Result<Self, RemoteError> {
        let text = ssh_config::checked_path(runtime_dir)?;
        if text.len() > MAX_RUNTIME_DIR_BYTES {
            return Err(RemoteError::Invalid {
                message: format!(
                    "{text} is too long for Unix sockets: choose a runtime directory of at most 64 characters"
                ),
            });
        }
        let runtime = SshRuntime {
            control: runtime_dir.join("ctl"),
            tunnels: runtime_dir.join("tun"),
            agent: runtime_dir.join("agent"),
            keyring: Keyring::default(),
            own_agent: runtime_dir.join("own"),
            own_keys: Keyring::default(),
        };
        for directory in [runtime_dir, &runtime.control, &runtime.tunnels] {
            make_private(directory)?;
        }
        close_leftovers(&runtime.control).await;
        for old in entries(&runtime.tunnels) {
            let _ = fs::remove_file(old);
        }
        runtime.own_keys.set(ConsoleKey::with_ecdsa(std::slice::from_ref(key)));
        let agents = [
            Agent::start(&runtime.agent, runtime.keyring.clone())?,
            Agent::start(&runtime.own_agent, runtime.own_keys.clone())?,
        ];
        let own_key = Mutex::new(key.clone());
        Ok(Self(Arc::new(PoolState { runtime, hosts: Mutex::default(), own_key, _agents: agents })))
    }

    /// The console's own key.
    pub fn own_key(&self) -> ConsoleKey {
        self.0.own_key.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// From now on `key` is the console's own; hosts that do not know it are entered with one of `before`. Connections stay open.
    pub fn set_own_key(&self, key: &ConsoleKey, previous: &[ConsoleKey]) {
        *self.0.own_key.lock().unwrap_or_else(PoisonError::into_inner) = key.clone();
        self.0.runtime.own_keys.set(ConsoleKey::with_ecdsa(&[std::slice::from_ref(key), previous].concat()));
    }

    /// The host of `target`, connected. A target that differs from the last one for its id replaces it; what is reached
    /// through the one that was replaced is connected anew.
    ///
    /// # Errors
    /// Why it cannot be logged in to; the failure is not remembered, the next call tries again.
    pub async fn host(&self, target: &Target) -> Result<Arc<Host>, RemoteError> {
        let host = self.pooled_host(target).await;
        host.connect().await?;
        Ok(host)
    }

    /// The public host keys that `target` offers now, Ed25519 first, asked for the way that leads there. Nothing has to be
    /// pinned for it, but for what is on the way.
    ///
    /// # Errors
    /// As [`crate::scan_keys`]; `Jump` when it is a host on the way that failed.
    pub async fn scan_host_keys(&self, target: &Target, deadline: Duration) -> Result<Vec<HostKey>, RemoteError> {
        self.unpooled_host(target).await.scan_host_keys(deadline).await
    }

    /// Sees whether `target` shows what is pinned for it, without a login to it.
    ///
    /// # Errors
    /// `HostKeyChanged` or `Certificate` when it does not; else why it was not reached.
    pub async fn verify_host_key(&self, target: &Target, deadline: Duration) -> Result<(), RemoteError> {
        self.unpooled_host(target).await.verify_host_key(deadline).await
    }

    /// The host of `target`, of which the pool keeps nothing; what is on the way to it is known from now on.
    async fn unpooled_host(&self, target: &Target) -> Host {
        let via = match &target.via {
            None => None,
            Some(via) => Some(self.pooled_host(via).await),
        };
        Host::new(self.0.runtime.clone(), target.clone(), via)
    }

    /// Logs in to `target` with a password, once, and puts the public key that it is to be entered with into the login's
    /// authorized_keys.
    ///
    /// # Errors
    /// Why it was not reached; `PasswordRefused`, `PasswordNotTaken`, `NoShell`; `Invalid` for a password that no login has,
    /// or where an agent has the keys.
    pub async fn install_key(&self, target: &Target, password: &SecretString) -> Result<KeyInstallResult, RemoteError> {
        if password.expose_secret().is_empty() || !is_single_line(password) {
            return Err(RemoteError::Invalid {
                message: "Invalid password: enter one line of at most 1024 bytes".into(),
            });
        }
        let keys = match &target.login {
            Login::Console => ConsoleKey::with_ecdsa(&[self.own_key()]),
            Login::Key(key) => vec![key.clone()],
            Login::Agent(_) => {
                let message =
                    "This host uses an SSH agent: install one of the agent's keys on the host manually".into();
                return Err(RemoteError::Invalid { message });
            }
        };
        self.pooled_host(target).await.install_keys(password, &keys).await
    }

    pub(crate) fn runtime(&self) -> &SshRuntime {
        &self.0.runtime
    }

    pub(crate) fn keyring(&self) -> &Keyring {
        &self.0.runtime.keyring
    }

    /// The host of `target`, known from now on.
    pub(crate) async fn pooled_host(&self, target: &Target) -> Arc<Host> {
        let mut replaced = Vec::new();
        let host = {
            let mut hosts = self.0.hosts.lock().unwrap_or_else(PoisonError::into_inner);
            get_or_replace(&mut hosts, &self.0.runtime, target, &mut replaced)
        };
        close_all(replaced).await;
        host
    }

    /// Closes the connection and the tunnels of `id` and of all that is reached through it; unknown ids are fine.
    pub async fn remove(&self, id: &HostId) {
        let removed = remove_with_dependents(&mut self.0.hosts.lock().unwrap_or_else(PoisonError::into_inner), id);
        close_all(removed).await;
    }

    /// Closes everything, as at the end of `serve`.
    pub async fn close(&self) {
        let hosts = std::mem::take(&mut *self.0.hosts.lock().unwrap_or_else(PoisonError::into_inner));
        close_all(hosts.into_values().collect()).await;
    }
}

type Hosts = HashMap<HostId, Arc<Host>>;

/// The host of `target`: the known one if nothing differs on the whole way to it.
fn get_or_replace(
    hosts: &mut Hosts,
    runtime: &SshRuntime,
    target: &Target,
    replaced: &mut Vec<Arc<Host>>,
) -> Arc<Host> {
    if let Some(host) = hosts.get(&target.id).filter(|host| host.target().same_as(target)) {
        return host.clone();
    }
    replaced.append(&mut remove_with_dependents(hosts, &target.id));
    let via = target.via.as_ref().map(|via| get_or_replace(hosts, runtime, via, replaced));
    let host = Arc::new(Host::new(runtime.clone(), target.clone(), via));
    hosts.insert(target.id.clone(), host.clone());
    host
}

/// Takes out `id` and all that is reached through it: that holds on to the connection of the one that goes.
fn remove_with_dependents(hosts: &mut Hosts, id: &HostId) -> Vec<Arc<Host>> {
    hosts.extract_if(|_, host| host.depends_on(id)).map(|(_, host)| host).collect()
}

async fn close_all(hosts: Vec<Arc<Host>>) {
    futures::future::join_all(hosts.iter().map(|host| host.close())).await;
}

/// Makes `directory` for this user alone. One that stood there already must be this user's own and no link: below /tmp
/// anybody could have put it there.
fn make_private(directory: &Path) -> Result<(), RemoteError> {
    let make = || {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let (metadata, process) = (fs::symlink_metadata(directory)?, fs::metadata("/proc/self")?);
        if !metadata.is_dir() || metadata.uid() != process.uid() {
            return Err(std::io::Error::other("the path is not a directory owned by the console's user"));
        }
        fs::set_permissions(directory, fs::Permissions::from_mode(0o700))
    };
    make().map_err(RemoteError::local(format!("cannot create {}", directory.display())))
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).map(|listing| listing.flatten().map(|entry| entry.path()).collect()).unwrap_or_default()
}

/// Asks every ssh that an earlier console left behind to end, and removes its directory.
async fn close_leftovers(control: &Path) {
    for directory in entries(control) {
        let master = directory.join("master");
        if master.exists() {
            let session = Session::resume_mux(master.into_boxed_path(), None);
            let _ = timeout(Duration::from_secs(2), session.close()).await;
        }
        let _ = fs::remove_dir_all(directory);
    }
}
