//! Tunnels to ports and Unix sockets that only a host can reach. Invariants: the near end is a 0600 Unix socket (a TCP port would
//! open etcd to every local user) whose path stays the same; each connection through it uses the host's present ssh
//! connection, so a tunnel outlives a break without anybody noticing.

use crate::{connection::Shared, error::RemoteError, host::Host, listening::next_connection};
use openssh::{ForwardType, Socket};
use std::{
    collections::HashMap,
    fmt, fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::copy_bidirectional,
    net::{UnixListener, UnixStream},
    task::JoinHandle,
    time::timeout,
};

const FORWARD_DEADLINE: Duration = Duration::from_secs(20);

/// Where a tunnel ends, as the host sees it.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Far {
    Port(String, u16),
    Socket(String),
}

impl Far {
    fn socket(&self) -> Socket<'_> {
        match self {
            Self::Port(host, port) => Socket::new(host.as_str(), *port),
            Self::Socket(path) => Socket::from(Path::new(path)),
        }
    }
}

impl fmt::Display for Far {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(host, port) => write!(f, "{host}:{port}"),
            Self::Socket(path) => f.write_str(path),
        }
    }
}

/// The tunnels of one host.
pub(crate) struct Tunnels {
    directory: PathBuf,
    open: Mutex<HashMap<Far, Tunnel>>,
    /// How many there were: paths are not used twice.
    made: AtomicU32,
}

struct Tunnel {
    path: PathBuf,
    state: Arc<State>,
    task: JoinHandle<()>,
}

impl Tunnel {
    /// Nobody gets into it any more.
    fn close(&self) {
        self.task.abort();
        let _ = fs::remove_file(&self.path);
    }
}

/// What the connections of one tunnel share.
#[derive(Default)]
struct State {
    /// The socket that ssh forwards, and the connection that it belongs to.
    forward: tokio::sync::Mutex<Option<(Shared, PathBuf)>>,
    problem: Mutex<Option<String>>,
}

impl State {
    fn set_problem(&self, problem: Option<String>) {
        *self.problem.lock().unwrap_or_else(PoisonError::into_inner) = problem;
    }
}

impl Tunnels {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, open: Mutex::default(), made: AtomicU32::new(0) }
    }

    pub fn close(&self) {
        self.open().drain().for_each(|(_, tunnel)| tunnel.close());
    }

    fn open(&self) -> MutexGuard<'_, HashMap<Far, Tunnel>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Tunnels {
    fn drop(&mut self) {
        self.close();
    }
}

impl Host {
    /// A Unix socket through which `remote_host:remote_port` is reached as the host reaches it. Asking again for the
    /// same gives the same path. It lives until the host is forgotten or the pool is closed.
    ///
    /// # Errors
    /// Why the host cannot be logged in to; `Forward` or `Local` if the tunnel cannot be made. Whether something
    /// listens beyond shows only when it is used: see `tunnel_problem`.
    pub async fn tunnel(self: &Arc<Self>, remote_host: &str, remote_port: u16) -> Result<PathBuf, RemoteError> {
        self.tunnel_to(Far::Port(remote_host.to_owned(), remote_port)).await
    }

    /// The same to a Unix socket of the host, which the login must be allowed to connect to. It lives until
    /// [`Host::close_tunnel_to_socket`] too.
    ///
    /// # Errors
    /// As [`Host::tunnel`].
    pub async fn tunnel_to_socket(self: &Arc<Self>, remote_path: &str) -> Result<PathBuf, RemoteError> {
        self.tunnel_to(Far::Socket(remote_path.to_owned())).await
    }

    /// Closes a tunnel to a Unix socket; one that is not there is fine.
    pub async fn close_tunnel_to_socket(&self, remote_path: &str) {
        let far = Far::Socket(remote_path.to_owned());
        let closed = self.tunnels.open().remove(&far);
        let Some(tunnel) = closed else { return };
        tunnel.close();
        let forward = tunnel.state.forward.lock().await.take();
        if let Some((connection, path)) = forward {
            // Where the connection is broken, its forwards went with it.
            let near = Socket::from(path.as_path());
            let closing = connection.close_port_forward(ForwardType::Local, near, far.socket());
            let _ = timeout(FORWARD_DEADLINE, closing).await;
        }
    }

    async fn tunnel_to(self: &Arc<Self>, key: Far) -> Result<PathBuf, RemoteError> {
        if let Some(tunnel) = self.tunnels.open().get(&key) {
            return Ok(tunnel.path.clone());
        }
        let state = Arc::new(State::default());
        self.forwarded(&state, &key).await?;
        let mut open = self.tunnels.open();
        if let Some(tunnel) = open.get(&key) {
            return Ok(tunnel.path.clone());
        }
        // The id keeps the path short and unique; names may be long.
        let number = self.tunnels.made.fetch_add(1, Ordering::Relaxed);
        let path = self.tunnels.directory.join(format!("{}-{number}", self.id()));
        let listener = listen(&path).map_err(RemoteError::local(format!("cannot listen on {}", path.display())))?;
        let host = Arc::downgrade(self);
        let (near, to) = (state.clone(), key.clone());
        let task = tokio::spawn(async move {
            loop {
                let stream = next_connection(&listener).await;
                let Some(host) = host.upgrade() else { return };
                let (state, to) = (near.clone(), to.clone());
                tokio::spawn(async move { host.carry(stream, &state, &to).await });
            }
        });
        open.insert(key, Tunnel { path: path.clone(), state, task });
        Ok(path)
    }

    /// Why the last connection through a tunnel failed; none if it went well or there is no such tunnel.
    pub fn tunnel_problem(&self, remote_host: &str, remote_port: u16) -> Option<String> {
        self.problem_to(&Far::Port(remote_host.to_owned(), remote_port))
    }

    /// The same of a tunnel to a Unix socket.
    pub fn tunnel_to_socket_problem(&self, remote_path: &str) -> Option<String> {
        self.problem_to(&Far::Socket(remote_path.to_owned()))
    }

    fn problem_to(&self, far: &Far) -> Option<String> {
        let open = self.tunnels.open();
        let tunnel = open.get(far)?;
        tunnel.state.problem.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn carry(&self, mut near: UnixStream, state: &State, to: &Far) {
        let far = match timeout(FORWARD_DEADLINE, self.dial(state, to)).await {
            Ok(Ok(far)) => far,
            Ok(Err(error)) => return state.set_problem(Some(error.to_string())),
            Err(_) => return state.set_problem(Some(format!("{}: the SSH tunnel timed out", self.name()))),
        };
        let (connection, mut far) = far;
        match copy_bidirectional(&mut near, &mut far).await {
            Ok((_, 0)) => {
                let said =
                    connection.0.logged("open failed").unwrap_or_else(|| "connection closed without a response".into());
                state.set_problem(Some(format!("{}: {to}: {said}", self.name())));
            }
            _ => state.set_problem(None),
        }
    }

    /// Connects to the forwarded socket, forwarding again when the ssh connection is another one by now.
    async fn dial(&self, state: &State, to: &Far) -> Result<(Shared, UnixStream), RemoteError> {
        let mut second = false;
        loop {
            let (connection, path) = self.forwarded(state, to).await?;
            match UnixStream::connect(&path).await {
                Ok(stream) => return Ok((connection, stream)),
                Err(error) => {
                    *state.forward.lock().await = None;
                    if second {
                        return Err(self.no_forward(to, error));
                    }
                    self.discard(&connection).await;
                    second = true;
                }
            }
        }
    }

    async fn forwarded(&self, state: &State, to: &Far) -> Result<(Shared, PathBuf), RemoteError> {
        let mut forward = state.forward.lock().await;
        let mut second = false;
        loop {
            let connection = self.connection().await?;
            if let Some((present, path)) = forward.as_ref().filter(|(c, _)| Arc::ptr_eq(&c.0, &connection.0)) {
                return Ok((present.clone(), path.clone()));
            }
            let path = connection.0.forward_path();
            let (near, far) = (Socket::from(path.as_path()), to.socket());
            match connection.request_port_forward(ForwardType::Local, near, far).await {
                Ok(()) => {
                    *forward = Some((connection.clone(), path.clone()));
                    return Ok((connection, path));
                }
                Err(error) if second => return Err(self.no_forward(to, error)),
                Err(_) => {
                    self.discard(&connection).await;
                    second = true;
                }
            }
        }
    }

    fn no_forward(&self, to: &Far, detail: impl std::fmt::Display) -> RemoteError {
        let (host, to) = (self.name().to_owned(), to.to_string());
        RemoteError::Forward { host, to, detail: detail.to_string() }
    }
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}
