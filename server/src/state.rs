//! What every handler gets. Invariant: cheap to clone, and nothing in it changes after start but what it points to.

use crate::{api::idempotency::IdempotencyCache, http::peer::PeerPolicy};
use quorate_core::Console;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio_util::sync::CancellationToken;

/// The state of the router.
#[derive(Clone)]
pub struct AppState {
    /// The service layer.
    pub console: Console,
    /// Names and proxies.
    pub peer_policy: PeerPolicy,
    /// Cancelled when the process is asked to stop: long-lived answers end then.
    pub stop: CancellationToken,
    /// Keys of starts.
    pub idempotency: IdempotencyCache,
    set_up: Arc<AtomicBool>,
}

impl AppState {
    /// The state of one console.
    pub fn new(console: Console, peer_policy: PeerPolicy, stop: CancellationToken) -> Self {
        Self { console, peer_policy, stop, idempotency: IdempotencyCache::default(), set_up: Arc::default() }
    }

    /// Whether there is a user. Once there is one this is remembered: the last user cannot go.
    pub async fn is_set_up(&self) -> bool {
        if self.set_up.load(Ordering::Relaxed) {
            return true;
        }
        let has_user = match self.console.auth.setup_needed().await {
            Ok(needed) => !needed,
            // A page that cannot read the database says so itself; it is not the set-up that is missing.
            Err(_) => return true,
        };
        self.set_up.store(has_user, Ordering::Relaxed);
        has_user
    }
}
