//! The local addresses of this process's connections to etcd. They distinguish the console's traffic from that of other
//! clients on the same machine.

use std::collections::{HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Longer than the period of the log that an activity sample reads.
const RETENTION: Duration = Duration::from_secs(70);

/// The local and the remote address.
type Ends = (SocketAddr, SocketAddr);

#[derive(Default)]
struct Sockets {
    open: HashSet<Ends>,
    closed: VecDeque<(Instant, Ends)>,
}

fn sockets() -> MutexGuard<'static, Sockets> {
    static SOCKETS: LazyLock<Mutex<Sockets>> = LazyLock::new(Mutex::default);
    SOCKETS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Lists a connection until shortly after this value is dropped.
pub(crate) struct Registration(Ends);

impl Registration {
    pub fn new(ends: Ends) -> Self {
        sockets().open.insert(ends);
        Self(ends)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut sockets = sockets();
        sockets.open.remove(&self.0);

        let expired = sockets.closed.partition_point(|(at, _)| at.elapsed() > RETENTION);
        sockets.closed.drain(..expired);
        sockets.closed.push_back((Instant::now(), self.0));
    }
}

/// The local addresses of the open and recently closed connections.
pub fn own_sockets() -> HashSet<SocketAddr> {
    let sockets = sockets();
    sockets.open.iter().chain(sockets.closed.iter().map(|(_, ends)| ends)).map(|(local, _)| *local).collect()
}
