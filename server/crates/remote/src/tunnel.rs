//! Tunnels to ports and Unix sockets that only a host can reach.
//!
//! The local end is a 0600 Unix socket with a stable path, because a TCP port would expose etcd to every local user.
//! Each new connection uses the host's current SSH connection, so a tunnel survives a reconnect.

use crate::accept::next_connection;
use crate::connection::SharedConnection;
use crate::error::RemoteError;
use crate::host::Host;
use openssh::{ForwardType, Socket};
use std::collections::HashMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, fs, io};
use tokio::io::copy_bidirectional;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;

const FORWARD_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, PartialEq, Eq, Hash)]
enum TunnelTarget {
    Port(String, u16),
    Socket(String),
}

impl TunnelTarget {
    fn socket(&self) -> Socket<'_> {
        match self {
            Self::Port(host, port) => Socket::new(host.as_str(), *port),
            Self::Socket(path) => Socket::from(Path::new(path)),
        }
    }
}

impl fmt::Display for TunnelTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(host, port) => write!(f, "{host}:{port}"),
            Self::Socket(path) => f.write_str(path),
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
    last_error: Mutex<Option<String>>,
}

impl TunnelState {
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

    /// Like [`Self::tunnel`], for a Unix socket on the host that the login user may connect to. It can also be closed
    /// with [`Host::close_tunnel_to_socket`].
    pub async fn tunnel_to_socket(self: &Arc<Self>, remote_path: &str) -> Result<PathBuf, RemoteError> {
        self.tunnel_to(TunnelTarget::Socket(remote_path.to_owned())).await
    }

    pub async fn close_tunnel_to_socket(&self, remote_path: &str) {
        let target = TunnelTarget::Socket(remote_path.to_owned());
        let closed = self.tunnels.lock().remove(&target);
        let Some(tunnel) = closed else { return };
        tunnel.close();
        let forward = tunnel.state.forward.lock().await.take();
        if let Some((connection, path)) = forward {
            // Errors are ignored, because a broken connection has no forwards left.
            let local = Socket::from(path.as_path());
            let closing = connection.close_port_forward(ForwardType::Local, local, target.socket());
            let _ = timeout(FORWARD_TIMEOUT, closing).await;
        }
    }

    async fn tunnel_to(self: &Arc<Self>, target: TunnelTarget) -> Result<PathBuf, RemoteError> {
        if let Some(tunnel) = self.tunnels.lock().get(&target) {
            return Ok(tunnel.path.clone());
        }
        let state = Arc::new(TunnelState::default());
        self.ensure_forward(&state, &target).await?;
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
                let stream = next_connection(&listener).await;
                let Some(host) = host.upgrade() else { return };
                let (state, to) = (shared_state.clone(), to.clone());
                tokio::spawn(async move { host.relay(stream, &state, &to).await });
            }
        });
        open.insert(target, Tunnel { path: path.clone(), state, task });
        Ok(path)
    }

    /// Returns the error of the last connection through a tunnel, or `None` if it succeeded or there is no such tunnel.
    pub fn tunnel_problem(&self, remote_host: &str, remote_port: u16) -> Option<String> {
        self.last_tunnel_error(&TunnelTarget::Port(remote_host.to_owned(), remote_port))
    }

    pub fn last_socket_tunnel_error(&self, remote_path: &str) -> Option<String> {
        self.last_tunnel_error(&TunnelTarget::Socket(remote_path.to_owned()))
    }

    fn last_tunnel_error(&self, target: &TunnelTarget) -> Option<String> {
        let open = self.tunnels.lock();
        let tunnel = open.get(target)?;
        tunnel.state.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn relay(&self, mut local: UnixStream, state: &TunnelState, to: &TunnelTarget) {
        let remote = match timeout(FORWARD_TIMEOUT, self.dial(state, to)).await {
            Ok(Ok(remote)) => remote,
            Ok(Err(error)) => return state.set_last_error(Some(error.to_string())),
            Err(_) => return state.set_last_error(Some(format!("{}: the SSH tunnel timed out", self.name()))),
        };
        let (connection, mut remote) = remote;
        match copy_bidirectional(&mut local, &mut remote).await {
            Ok((_, 0)) => {
                let reason = connection
                    .0
                    .last_log_line_with("open failed")
                    .unwrap_or_else(|| "connection closed without a response".into());
                state.set_last_error(Some(format!("{}: {to}: {reason}", self.name())));
            }
            _ => state.set_last_error(None),
        }
    }

    /// Connects to the forwarded socket, and sets up the forward again if the SSH connection was replaced.
    async fn dial(
        &self,
        state: &TunnelState,
        to: &TunnelTarget,
    ) -> Result<(SharedConnection, UnixStream), RemoteError> {
        let mut retried = false;
        loop {
            let (connection, path) = self.ensure_forward(state, to).await?;
            match UnixStream::connect(&path).await {
                Ok(stream) => return Ok((connection, stream)),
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
            let (local, remote) = (Socket::from(path.as_path()), to.socket());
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

    fn forward_error(&self, to: &TunnelTarget, detail: impl std::fmt::Display) -> RemoteError {
        let (host, to) = (self.name().to_owned(), to.to_string());
        RemoteError::Forward { host, to, detail: detail.to_string() }
    }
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
