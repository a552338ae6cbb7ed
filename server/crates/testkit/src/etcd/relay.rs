//! A TCP relay in front of a member's client port, for simulating a lost response. It drops the responses on the
//! connection that sends a trigger text. That connection stays open until it is cut, so that the member still applies
//! the request.

use crate::tcp::Listener;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// The start of a request to watch all keys from a revision: `key`, `range_end` and the tag of `start_revision`.
const WATCH_ALL_KEYS: &[u8] = b"\x0a\x01\x00\x12\x01\x00\x18";

/// A TCP relay in front of a member's client port. Dropping it closes its connections.
pub struct Relay {
    state: Arc<State>,
    _listener: Listener,
}

#[derive(Default)]
struct State {
    /// The text that makes the relay drop responses. Cleared once a client has sent it.
    trigger: Mutex<Option<Vec<u8>>>,
    cut: Notify,
    stall_watch: AtomicBool,
}

impl Relay {
    pub(super) async fn open(address: SocketAddr, member: SocketAddr) -> Self {
        let state = Arc::new(State::default());
        let shared = state.clone();
        let listener = Listener::start(address, move |client| forward(client, member, shared.clone())).await;
        Self { state, _listener: listener }
    }

    /// Drops the responses on the next connection that sends `trigger`.
    pub fn drop_response_to(&self, trigger: &str) {
        *self.state.trigger() = Some(trigger.as_bytes().to_vec());
    }

    /// Makes the next watch of all keys stay open without events, by moving its first key past all others.
    pub fn stall_next_watch(&self) {
        self.state.stall_watch.store(true, Ordering::SeqCst);
    }

    /// Closes the connection whose responses are being dropped.
    pub fn cut(&self) {
        self.state.cut.notify_one();
    }
}

impl State {
    fn trigger(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.trigger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the client has now sent the trigger, which fires only once. `tail` keeps the last bytes between calls.
    fn matches_trigger(&self, tail: &mut Vec<u8>, chunk: &[u8]) -> bool {
        let mut trigger = self.trigger();
        let Some(pattern) = trigger.as_deref() else { return false };
        tail.extend_from_slice(chunk);
        let matched = tail.windows(pattern.len()).any(|window| window == pattern);
        // The trigger may span two reads.
        tail.drain(..tail.len().saturating_sub(pattern.len()));
        if matched {
            *trigger = None;
        }
        matched
    }
}

/// Forwards bytes in both directions until either side closes, or until a triggered connection is cut.
async fn forward(mut client: TcpStream, member: SocketAddr, state: Arc<State>) {
    let Ok(mut member) = TcpStream::connect(member).await else { return };
    let (mut request, mut response) = (vec![0; 32 << 10], vec![0; 32 << 10]);
    let (mut tail, mut dropping_responses) = (Vec::new(), false);
    loop {
        tokio::select! {
            read = client.read(&mut request) => {
                let Ok(n @ 1..) = read else { return };
                if state.stall_watch.load(Ordering::SeqCst)
                    && let Some(at) = request[..n].windows(WATCH_ALL_KEYS.len()).position(|part| part == WATCH_ALL_KEYS)
                {
                    request[at + 2] = 0xff;
                    state.stall_watch.store(false, Ordering::SeqCst);
                }
                // Check before forwarding, because the member may respond immediately.
                dropping_responses = dropping_responses || state.matches_trigger(&mut tail, &request[..n]);
                if member.write_all(&request[..n]).await.is_err() {
                    return;
                }
            }
            read = member.read(&mut response) => {
                let Ok(n @ 1..) = read else { return };
                if !dropping_responses && client.write_all(&response[..n]).await.is_err() {
                    return;
                }
            }
            () = state.cut.notified(), if dropping_responses => return,
        }
    }
}
