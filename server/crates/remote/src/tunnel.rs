//! Tunnels to ports and Unix sockets that only a host can reach.
//!
//! The local end is a 0600 Unix socket with a stable path, because a TCP port would expose etcd to every local user.
//! Each new connection uses the host's current SSH connection, so a tunnel survives a reconnect.

use crate::accept::next_connection;
use crate::command::Command;
use crate::connection::SharedConnection;
use crate::error::RemoteError;
use crate::host::Host;
use openssh::{ForwardType, Socket};
use std::collections::HashMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, fs, io};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;

const FORWARD_TIMEOUT: Duration = Duration::from_secs(20);
/// sshd's reason if its configuration does not allow a forward.
const PROHIBITED: &str = "administratively prohibited";
const DENIALS: [&str; 2] = ["Permission denied", "Operation not permitted"];
const NO_RESPONSE: &str = "connection closed without a response";

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum TunnelTarget {
    Port(String, u16),
    /// A Unix socket that the login user may connect to. It needs SSH forwarding.
    Socket(String),
    /// A port in the network namespace of a process. The root command `find_pid` prints its PID, for each connection.
    Namespace {
        find_pid: Vec<String>,
        port: u16,
    },
}

impl TunnelTarget {
    /// `None` if sshd cannot forward to this target.
    fn socket(&self) -> Option<Socket<'_>> {
        match self {
            Self::Port(host, port) => Some(Socket::new(host.as_str(), *port)),
            Self::Socket(path) => Some(Socket::from(Path::new(path))),
            Self::Namespace { .. } => None,
        }
    }
}

impl fmt::Display for TunnelTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(host, port) => write!(f, "{host}:{port}"),
            Self::Socket(path) => f.write_str(path),
            Self::Namespace { port, .. } => write!(f, "port {port}"),
        }
    }
}

pub(crate) struct Tunnels {
    directory: PathBuf,
    open: Mutex<HashMap<TunnelTarget, Tunnel>>,
    /// The number of tunnels ever created, so that paths are never reused.
    created_count: AtomicU32,
}

struct Tunnel {
    path: PathBuf,
    state: Arc<TunnelState>,
    task: JoinHandle<()>,
}

impl Tunnel {
    fn close(&self) {
        self.task.abort();
        let _ = fs::remove_file(&self.path);
    }
}

#[derive(Default)]
struct TunnelState {
    /// The socket that ssh forwards, and the connection that it belongs to.
    forward: tokio::sync::Mutex<Option<(SharedConnection, PathBuf)>>,
    uses_relay: AtomicBool,
    last_error: Mutex<Option<String>>,
}

impl TunnelState {
    /// Returns the connection that had the forward.
    async fn close_forward(&self, target: &TunnelTarget) -> Option<SharedConnection> {
        let (connection, path) = self.forward.lock().await.take()?;
        // Errors are ignored, because a broken connection has no forwards left.
        let closing = connection.close_port_forward(ForwardType::Local, Socket::from(path.as_path()), target.socket()?);
        let _ = timeout(FORWARD_TIMEOUT, closing).await;
        Some(connection)
    }

    fn set_last_error(&self, last_error: Option<String>) {
        *self.last_error.lock().unwrap_or_else(PoisonError::into_inner) = last_error;
    }
}

impl Tunnels {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, open: Mutex::default(), created_count: AtomicU32::new(0) }
    }

    pub fn close(&self) {
        self.lock().drain().for_each(|(_, tunnel)| tunnel.close());
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<TunnelTarget, Tunnel>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Tunnels {
    fn drop(&mut self) {
        self.close();
    }
}

#[quorate_macros::boxed_futures]
impl Host {
    /// Returns a local Unix socket that forwards to `remote_host:remote_port` as seen from the host. Repeated calls
    /// return the same path. The tunnel lasts until the host is removed or the pool is closed.
    ///
    /// Whether the remote port is open shows only when the tunnel is used; see [`Self::tunnel_problem`].
    pub async fn tunnel(self: &Arc<Self>, remote_host: &str, remote_port: u16) -> Result<PathBuf, RemoteError> {
        self.tunnel_to(TunnelTarget::Port(remote_host.to_owned(), remote_port)).await
    }

    pub async fn close_tunnel(&self, target: TunnelTarget) {
        let closed = self.tunnels.lock().remove(&target);
        let Some(tunnel) = closed else { return };
        tunnel.close();
        tunnel.state.close_forward(&target).await;
    }

    /// Like [`Self::tunnel`], for any target.
    pub async fn tunnel_to(self: &Arc<Self>, target: TunnelTarget) -> Result<PathBuf, RemoteError> {
        if let Some(tunnel) = self.tunnels.lock().get(&target) {
            return Ok(tunnel.path.clone());
        }
        let state = Arc::new(TunnelState::default());
        self.connect().await?;
        let mut open = self.tunnels.lock();
        if let Some(tunnel) = open.get(&target) {
            return Ok(tunnel.path.clone());
        }
        // Use the host ID, which keeps the socket path short and unique. Host names can be long.
        let number = self.tunnels.created_count.fetch_add(1, Ordering::Relaxed);
        let path = self.tunnels.directory.join(format!("{}-{number}", self.id()));
        let listener =
            bind_private_socket(&path).map_err(RemoteError::local(format!("cannot listen on {}", path.display())))?;
        let host = Arc::downgrade(self);
        let (shared_state, to) = (state.clone(), target.clone());
        let task = tokio::spawn(async move {
            loop {
                let mut stream = next_connection(&listener).await;
                let Some(host) = host.upgrade() else { return };
                let (state, to) = (shared_state.clone(), to.clone());
                tokio::spawn(async move {
                    let result = host.serve(&mut stream, &state, &to).await;
                    state.set_last_error(result.err().map(|error| error.to_string()));
                });
            }
        });
        open.insert(target, Tunnel { path: path.clone(), state, task });
        Ok(path)
    }

    /// Tests whether a tunnel would reach the port, whether or not anything listens there. It shares no state with the
    /// open tunnels, so their connections cannot change its result. `Forward` is a refusal; other errors prove nothing.
    pub async fn probe_tunnel(&self, remote_host: &str, remote_port: u16) -> Result<(), RemoteError> {
        let connects = async |command: Command| Ok::<_, RemoteError>(self.run(command).await?.success());
        let as_login = || connect_command(remote_host, remote_port);
        let refusal = || {
            self.forward_error(
                format!("{remote_host}:{remote_port}"),
                format!("the port accepts root, but refuses {}", self.login()),
            )
        };

        match self.is_tunnel_accepted(remote_host, remote_port).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(RemoteError::Deadline { .. })
                if connects(as_login().root()).await? && !connects(as_login()).await? =>
            {
                return Err(refusal());
            }
            Err(error) => return Err(error),
        }

        // A packet filter that rejects only the login user looks like a closed port. The repetition excludes a starting etcd.
        for _ in 0..2 {
            if !connects(as_login().root()).await? || self.is_tunnel_accepted(remote_host, remote_port).await? {
                return Ok(());
            }
        }
        Err(refusal())
    }

    async fn is_tunnel_accepted(&self, remote_host: &str, remote_port: u16) -> Result<bool, RemoteError> {
        let (state, to) = (TunnelState::default(), TunnelTarget::Port(remote_host.to_owned(), remote_port));
        let (mut client, mut local) = UnixStream::pair().map_err(RemoteError::local("cannot create a socket"))?;

        // etcd says nothing first. It answers this request, or closes the connection if it expects TLS.
        let request = async {
            client.write_all(b"GET /version HTTP/1.0\r\nHost: etcd\r\n\r\n").await?;
            client.read_u8().await
        };
        // An etcd that has started without a quorum accepts connections, but stays silent.
        let handshake = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.run_ok(connect_command(remote_host, remote_port)).await
        };
        let probe = async {
            tokio::select! {
                result = self.serve(&mut local, &state, &to) => result,
                Ok(_) = request => Ok(()),
                Ok(_) = handshake => Ok(()),
            }
        };
        let result = self.with_timeout(FORWARD_TIMEOUT, "SSH tunnel", probe).await;

        let connection = state.close_forward(&to).await;
        let Err(RemoteError::Forward { detail, .. }) = &result else { return result.map(|()| true) };
        if detail.contains("Connection refused") || detail == NO_RESPONSE {
            return Ok(detail == NO_RESPONSE);
        }
        // sshd applies a corrected configuration only to new connections. Running commands keep the old one.
        if let Some(connection) = connection {
            self.discard(&connection).await;
        }
        result.map(|()| true)
    }

    /// Returns the error of the last connection through a tunnel, or `None` if it succeeded or there is no such tunnel.
    pub fn tunnel_problem(&self, remote_host: &str, remote_port: u16) -> Option<String> {
        self.last_tunnel_error(&TunnelTarget::Port(remote_host.to_owned(), remote_port))
    }

    pub fn last_tunnel_error(&self, target: &TunnelTarget) -> Option<String> {
        let open = self.tunnels.lock();
        let tunnel = open.get(target)?;
        tunnel.state.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Serves one connection, through a relay if sshd does not forward it.
    async fn serve(&self, local: &mut UnixStream, state: &TunnelState, to: &TunnelTarget) -> Result<(), RemoteError> {
        let mut unsent = Vec::new();
        if to.socket().is_some() && !state.uses_relay.load(Ordering::Relaxed) {
            match self.forward(local, state, to, &mut unsent).await {
                Err(RemoteError::Forward { detail, .. }) if detail.contains(PROHIBITED) => {}
                // SELinux can forbid sshd a connection that it allows the login user.
                Err(RemoteError::Forward { detail, .. })
                    if matches!(to, TunnelTarget::Port(..)) && DENIALS.iter().any(|text| detail.contains(text)) => {}
                result => return result,
            }
        }

        let relay = async {
            match to {
                TunnelTarget::Port(address, port) => self.relay_to(address, *port).await,
                TunnelTarget::Namespace { find_pid, port } => self.relay_into(find_pid, *port).await,
                TunnelTarget::Socket(_) => Err(self.forward_error(to, PROHIBITED)),
            }
        };
        let relay = self.with_timeout(FORWARD_TIMEOUT, "SSH tunnel", relay).await;
        state.uses_relay.store(relay.is_ok(), Ordering::Relaxed);
        relay?.carry(&unsent, local).await;
        Ok(())
    }

    /// ssh reports a refusal only by closing the connection, so `sent` keeps the bytes before the first response.
    async fn forward(
        &self,
        local: &mut UnixStream,
        state: &TunnelState,
        to: &TunnelTarget,
        sent: &mut Vec<u8>,
    ) -> Result<(), RemoteError> {
        let (connection, log_offset, mut remote) =
            self.with_timeout(FORWARD_TIMEOUT, "SSH tunnel", self.dial(state, to)).await?;

        let mut response = Vec::new();
        loop {
            sent.reserve(8 << 10);
            tokio::select! {
                read = local.read_buf(sent) => match read {
                    Ok(count @ 1..) => _ = remote.write_all(&sent[sent.len() - count..]).await,
                    _ => return Ok(()),
                },
                _ = remote.read_buf(&mut response) => break,
            }
        }

        if response.is_empty() {
            let reasons = connection.0.channel_errors_since(log_offset).join("; ");
            let reason = if reasons.is_empty() { NO_RESPONSE } else { &reasons };
            return Err(self.forward_error(to, reason));
        }
        if local.write_all(&response).await.is_ok() {
            let _ = copy_bidirectional(local, &mut remote).await;
        }
        Ok(())
    }

    /// Connects to the forwarded socket, and sets up the forward again if the SSH connection was replaced. Also
    /// returns the length of ssh's log before the connection.
    async fn dial(
        &self,
        state: &TunnelState,
        to: &TunnelTarget,
    ) -> Result<(SharedConnection, u64, UnixStream), RemoteError> {
        let mut retried = false;
        loop {
            let (connection, path) = self.ensure_forward(state, to).await?;
            let log_offset = connection.0.log_length();
            match UnixStream::connect(&path).await {
                Ok(stream) => return Ok((connection, log_offset, stream)),
                Err(error) => {
                    *state.forward.lock().await = None;
                    if retried {
                        return Err(self.forward_error(to, error));
                    }
                    self.discard(&connection).await;
                    retried = true;
                }
            }
        }
    }

    async fn ensure_forward(
        &self,
        state: &TunnelState,
        to: &TunnelTarget,
    ) -> Result<(SharedConnection, PathBuf), RemoteError> {
        let mut forward = state.forward.lock().await;
        let mut retried = false;
        loop {
            let connection = self.connection().await?;
            if let Some((current, path)) = forward.as_ref().filter(|(c, _)| Arc::ptr_eq(&c.0, &connection.0)) {
                return Ok((current.clone(), path.clone()));
            }
            let path = connection.0.next_forward_path();
            let local = Socket::from(path.as_path());
            let remote = to.socket().ok_or_else(|| self.forward_error(to, PROHIBITED))?;
            match connection.request_port_forward(ForwardType::Local, local, remote).await {
                Ok(()) => {
                    *forward = Some((connection.clone(), path.clone()));
                    return Ok((connection, path));
                }
                Err(error) if retried => return Err(self.forward_error(to, error)),
                Err(_) => {
                    self.discard(&connection).await;
                    retried = true;
                }
            }
        }
    }

    pub(crate) fn forward_error(&self, to: impl fmt::Display, detail: impl std::fmt::Display) -> RemoteError {
        let (host, to) = (self.name().to_owned(), to.to_string());
        RemoteError::Forward { host, to, detail: detail.to_string() }
    }
}

/// Connects to a port as a relay does.
fn connect_command(address: &str, port: u16) -> Command {
    Command::new(["timeout", "2", "bash", "-c", r#": <"/dev/tcp/$0/$1""#, address, &port.to_string()])
}

fn bind_private_socket(path: &Path) -> io::Result<UnixListener> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}
