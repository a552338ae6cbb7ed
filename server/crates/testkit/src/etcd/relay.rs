//! A relay in front of a member's client port, which can keep an answer to itself. Invariant: everything passes but what the member answers
//! on the one connection that said the watched words; that one stays open until it is cut, so that the member does what it was asked.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Notify,
    task::JoinSet,
};

/// The relay; its connections end with it.
pub struct Relay {
    state: Arc<State>,
    _listener: JoinSet<()>,
}

#[derive(Default)]
struct State {
    /// After which words of a client its answers are kept; none once they were said.
    trigger: Mutex<Option<Vec<u8>>>,
    cut: Notify,
}

impl Relay {
    pub(super) async fn open(address: SocketAddr, member: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).await.expect("a loopback port");
        let state = Arc::new(State::default());
        let (shared, mut listening) = (state.clone(), JoinSet::new());
        listening.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, member, shared.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { state, _listener: listening }
    }

    /// From the next client that says `words` on, what the member answers it does not arrive.
    pub fn drop_response_to(&self, trigger: &str) {
        *self.state.trigger() = Some(trigger.as_bytes().to_vec());
    }

    /// Cuts the connection whose answers are kept.
    pub fn cut(&self) {
        self.state.cut.notify_one();
    }
}

impl State {
    fn trigger(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.trigger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the watched words were said by now, which is heard once. `said` is what is still of use of what the connection said.
    fn matches_trigger(&self, tail: &mut Vec<u8>, chunk: &[u8]) -> bool {
        let mut trigger = self.trigger();
        let Some(pattern) = trigger.as_deref() else { return false };
        tail.extend_from_slice(chunk);
        let matched = tail.windows(pattern.len()).any(|window| window == pattern);
        // They may come in two parts.
        tail.drain(..tail.len().saturating_sub(pattern.len()));
        if matched {
            *trigger = None;
        }
        matched
    }
}

/// Carries bytes both ways until either end closes, or answers are kept and the connection is cut.
async fn forward(mut client: TcpStream, member: SocketAddr, state: Arc<State>) {
    let Ok(mut member) = TcpStream::connect(member).await else { return };
    let (mut request, mut response) = (vec![0; 32 << 10], vec![0; 32 << 10]);
    let (mut tail, mut dropping) = (Vec::new(), false);
    loop {
        tokio::select! {
            read = client.read(&mut request) => {
                let Ok(n @ 1..) = read else { return };
                // Before the member hears it: it might answer at once.
                dropping = dropping || state.matches_trigger(&mut tail, &request[..n]);
                if member.write_all(&request[..n]).await.is_err() {
                    return;
                }
            }
            read = member.read(&mut response) => {
                let Ok(n @ 1..) = read else { return };
                if !dropping && client.write_all(&response[..n]).await.is_err() {
                    return;
                }
            }
            () = state.cut.notified(), if dropping => return,
        }
    }
}
