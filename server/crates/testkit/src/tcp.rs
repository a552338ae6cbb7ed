//! The listener of the tests' proxies and servers.

use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tokio::task::JoinSet;

/// Serves each connection in its own task. Dropping the listener closes its port and its connections.
pub struct Listener {
    pub address: SocketAddr,
    _task: JoinSet<()>,
}

impl Listener {
    pub async fn start<F>(address: impl ToSocketAddrs, mut serve: impl FnMut(TcpStream) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let listener = TcpListener::bind(address).await.expect("a free port");
        let (address, mut task) = (listener.local_addr().expect("its address"), JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(serve(client));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { address, _task: task }
    }
}

/// Forwards bytes in both directions. Closes the client's connection if `upstream` is unreachable.
pub async fn pipe(mut client: TcpStream, upstream: String) {
    let Ok(mut upstream) = TcpStream::connect(upstream).await else { return };
    let _ = tokio::io::copy_bidirectional(&mut client, &mut upstream).await;
}
