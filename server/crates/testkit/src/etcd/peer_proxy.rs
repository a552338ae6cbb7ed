//! A proxy between etcd peers, for simulating partitions without privileges. Every member advertises a port of this
//! proxy. The `X-Server-From` header of Raft requests identifies the sender of a connection.

use crate::tcp::Listener;
use quorate_domain::MemberId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

const SENDER_HEADER: &[u8] = b"X-Server-From: ";

/// The proxy of one cluster. Dropping it closes all connections.
pub(super) struct PeerProxy {
    /// The peer URLs of the isolated members.
    isolated: Arc<watch::Sender<BTreeSet<String>>>,
    peer_urls: Arc<Mutex<BTreeMap<MemberId, String>>>,
    listeners: Mutex<Vec<Listener>>,
}

impl PeerProxy {
    pub fn new() -> Self {
        Self {
            isolated: Arc::new(watch::Sender::new(BTreeSet::new())),
            peer_urls: Arc::default(),
            listeners: Mutex::default(),
        }
    }

    /// Records which member advertises `peer_url`.
    pub fn register(&self, id: MemberId, peer_url: &str) {
        self.peer_urls.lock().unwrap_or_else(PoisonError::into_inner).insert(id, peer_url.to_owned());
    }

    pub fn isolate(&self, peer_url: &str) {
        self.isolated.send_modify(|isolated| _ = isolated.insert(peer_url.to_owned()));
    }

    pub fn heal(&self, peer_url: &str) {
        self.isolated.send_modify(|isolated| _ = isolated.remove(peer_url));
    }

    /// Opens `listen_address` in front of `upstream` and returns the peer URL to advertise.
    pub async fn listen(&self, listen_address: SocketAddr, upstream: SocketAddr) -> String {
        let url = format!("http://{listen_address}");
        let (isolated, peer_urls, to) = (self.isolated.clone(), self.peer_urls.clone(), url.clone());
        let serve = move |inbound| {
            let connection = PeerConnection { to: to.clone(), from: None, peer_urls: peer_urls.clone() };
            connection.forward(inbound, upstream, isolated.subscribe())
        };
        let listener = Listener::start(listen_address, serve).await;
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner).push(listener);
        url
    }
}

/// A connection between two etcd peers.
struct PeerConnection {
    to: String,
    from: Option<String>,
    peer_urls: Arc<Mutex<BTreeMap<MemberId, String>>>,
}

impl PeerConnection {
    /// Forwards bytes in both directions until either side closes or is isolated.
    async fn forward(
        mut self,
        mut inbound: TcpStream,
        upstream: SocketAddr,
        mut isolated: watch::Receiver<BTreeSet<String>>,
    ) {
        if self.is_partitioned(&isolated.borrow()) {
            return;
        }
        let Ok(mut outbound) = TcpStream::connect(upstream).await else { return };
        let (mut request, mut reply) = (vec![0; 32 << 10], vec![0; 32 << 10]);
        loop {
            tokio::select! {
                read = inbound.read(&mut request) => {
                    let Ok(n @ 1..) = read else { return };
                    self.detect_sender(&request[..n]);
                    if self.is_partitioned(&isolated.borrow()) || outbound.write_all(&request[..n]).await.is_err() {
                        return;
                    }
                }
                read = outbound.read(&mut reply) => {
                    let Ok(n @ 1..) = read else { return };
                    if inbound.write_all(&reply[..n]).await.is_err() {
                        return;
                    }
                }
                changed = isolated.changed() => {
                    if changed.is_err() || self.is_partitioned(&isolated.borrow()) {
                        return;
                    }
                }
            }
        }
    }

    fn is_partitioned(&self, isolated: &BTreeSet<String>) -> bool {
        isolated.contains(&self.to) || self.from.as_ref().is_some_and(|from| isolated.contains(from))
    }

    fn detect_sender(&mut self, bytes: &[u8]) {
        let Some(offset) = bytes.windows(SENDER_HEADER.len()).position(|w| w == SENDER_HEADER) else { return };
        let id: String = bytes[offset + SENDER_HEADER.len()..]
            .iter()
            .take_while(|b| b.is_ascii_hexdigit())
            .map(|&b| char::from(b))
            .collect();
        if let Ok(id) = id.parse::<MemberId>() {
            self.from = self.peer_urls.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
        }
    }
}
