//! The plain and TLS listeners.
//!
//! A stalled client cannot block others. Each handshake runs in its own task with a deadline, and concurrent handshakes
//! are limited both in total and per address.

use rustls::ServerConfig;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{self, AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of concurrent TLS handshakes. Further connections wait to be accepted.
const MAX_HANDSHAKES: usize = 1024;
/// The maximum number of concurrent TLS handshakes per IP address. Further connections from that address are closed.
const MAX_HANDSHAKES_PER_ADDRESS: usize = MAX_HANDSHAKES / 4;
/// The capacity of the queue of connections that have completed the handshake.
const READY_QUEUE_SIZE: usize = 64;

type Stream = Either<TcpStream, TlsStream<TcpStream>>;

pub struct Listener {
    transport: Transport,
}

enum Transport {
    Plain(TcpListener),
    Tls { ready: mpsc::Receiver<(TlsStream<TcpStream>, SocketAddr)>, accept_task: AbortHandle },
}

impl Listener {
    /// Creates a listener for plain HTTP.
    pub fn plain(tcp: TcpListener) -> Self {
        Self { transport: Transport::Plain(tcp) }
    }

    /// Creates a TLS listener. Clients that send plain HTTP get an error that names `url`.
    pub fn tls(tcp: TcpListener, config: ServerConfig, url: String) -> Self {
        let (sender, ready) = mpsc::channel(READY_QUEUE_SIZE);
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let accept_task = tokio::spawn(accept_tls_connections(tcp, acceptor, sender, url.into())).abort_handle();
        Self { transport: Transport::Tls { ready, accept_task } }
    }

    pub(crate) async fn accept(&mut self) -> (Stream, SocketAddr) {
        match &mut self.transport {
            Transport::Plain(tcp) => {
                let (stream, peer) = accept(tcp).await;
                (Either::Left(stream), peer)
            }
            Transport::Tls { ready, .. } => match ready.recv().await {
                Some((stream, peer)) => (Either::Right(stream), peer),
                // The accept task ends only when this listener is dropped.
                None => std::future::pending().await,
            },
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Transport::Tls { accept_task, .. } = &self.transport {
            accept_task.abort();
        }
    }
}

/// The address that a connection came from.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// Accepts a connection and disables Nagle's algorithm. Otherwise the end of a response would wait for the client's
/// delayed ACK, which takes 40 ms on Linux.
async fn accept(tcp: &mut TcpListener) -> (TcpStream, SocketAddr) {
    let (stream, peer) = axum::serve::Listener::accept(tcp).await;
    // `set_nodelay` fails only for a closed connection, which the first read reports.
    let _ = stream.set_nodelay(true);
    // The kernel closes a connection whose client leaves a response unread, which frees the response. An idle
    // connection has no unread data.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(crate::http::download::READ_TIMEOUT));
    (stream, peer)
}

async fn accept_tls_connections(
    mut tcp: TcpListener,
    acceptor: TlsAcceptor,
    sender: mpsc::Sender<(TlsStream<TcpStream>, SocketAddr)>,
    url: Arc<str>,
) {
    let mut handshakes = JoinSet::new();
    let mut handshake_addresses: HashMap<task::Id, IpAddr> = HashMap::new();
    loop {
        tokio::select! {
            (stream, peer) = accept(&mut tcp), if handshakes.len() < MAX_HANDSHAKES => {
                if handshake_addresses.values().filter(|source| **source == peer.ip()).count() >= MAX_HANDSHAKES_PER_ADDRESS {
                    continue;
                }
                let (acceptor, sender, url) = (acceptor.clone(), sender.clone(), Arc::clone(&url));
                let task = handshakes.spawn(async move {
                    if let Ok(Some(stream)) = timeout(HANDSHAKE_TIMEOUT, handshake(acceptor, stream, peer, &url)).await {
                        // The receiver is dropped at shutdown.
                        let _ = sender.send((stream, peer)).await;
                    }
                });
                handshake_addresses.insert(task.id(), peer.ip());
            }
            Some(result) = handshakes.join_next_with_id() => {
                let id = result.map_or_else(|error| error.id(), |(id, ())| id);
                handshake_addresses.remove(&id);
            }
        }
    }
}

async fn handshake(
    acceptor: TlsAcceptor,
    stream: TcpStream,
    peer: SocketAddr,
    url: &str,
) -> Option<TlsStream<TcpStream>> {
    let mut first_byte = [0];
    if stream.peek(&mut first_byte).await.is_ok() && first_byte[0].is_ascii_uppercase() {
        // This looks like plain HTTP, from a user or a probe. Explain the problem instead of dropping the connection.
        reject_plain_http(stream, url).await;
        return None;
    }
    match acceptor.accept(stream).await {
        Ok(stream) => Some(stream),
        Err(error) => {
            tracing::debug!(%peer, %error, "TLS handshake failed");
            None
        }
    }
}

async fn reject_plain_http(mut stream: TcpStream, url: &str) {
    let text = format!("This console requires HTTPS: {url}\n");
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{text}",
        text.len()
    );
    // Best effort: the client may already have disconnected.
    let _ = stream.write_all(response.as_bytes()).await;
    let _ = stream.shutdown().await;
}
