//! Limits the work that unauthenticated clients can cause: password hashing and requests to the single sign-on
//! provider. Each network runs one at a time, whatever the user name, so that the limit reveals no names.
//!
//! Whoever waits longest is next, so that somebody who logs in waits for each guesser once and not for all that they send: if whoever came
//! last were next, two guessers who take turns would keep all others waiting for ever. Once too many wait, the one who does so longest is
//! sent away, and may come again. That is all that can be done for strangers of one network, who look alike: while one of them sends
//! new names faster than they are hashed (some tens a second), another one is sent away as well now and then, or often. Browsers that the
//! user was logged in with before do not pass here, and hardly anybody of another network waits.

use super::throttle::network_of;
use crate::error::CoreError;
use quorate_domain::{Problem, ProblemKind};
use std::{
    collections::VecDeque,
    hash::{BuildHasher, RandomState},
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::oneshot;

/// Networks share this many doors, by a hash that nobody outside can reckon.
const QUEUE_COUNT: usize = 64;
/// So many wait before one door; hashing for all of them takes some seconds. People behind one address begin their day together.
const MAX_WAITING: usize = 64;

/// A stranger's turn; the next one's comes when it is dropped.
#[derive(Debug)]
pub(crate) struct LoginSlot(Arc<LoginQueue>);

impl Drop for LoginSlot {
    fn drop(&mut self) {
        if let Some(next) = self.0.next_waiter() {
            // Whoever has hung up gives it on: what cannot be sent is dropped.
            drop(next.send(LoginSlot(Arc::clone(&self.0))));
        }
    }
}

/// One door a network.
#[derive(Debug)]
pub(crate) struct LoginLimiter {
    queues: Vec<Arc<LoginQueue>>,
    hasher: RandomState,
}

impl Default for LoginLimiter {
    fn default() -> Self {
        Self { queues: (0..QUEUE_COUNT).map(|_| Arc::default()).collect(), hasher: RandomState::new() }
    }
}

impl LoginLimiter {
    /// Waits until it is the turn of somebody who comes from `source`.
    ///
    /// # Errors
    /// `Throttled` when too many came from there meanwhile.
    pub(crate) async fn acquire(&self, source: &str) -> Result<LoginSlot, CoreError> {
        let hash = self.hasher.hash_one(network_of(source));
        let index = usize::try_from(hash % QUEUE_COUNT as u64).unwrap_or_default();
        let queue = self.queues.get(index).ok_or_else(|| CoreError::internal("login queue index out of range"))?;
        let title = "Too many concurrent logins from your network; try again";
        queue.enqueue().await.map_err(|_| Problem::new(ProblemKind::Throttled, title).into())
    }
}

#[derive(Debug, Default)]
struct LoginQueue(Mutex<QueueState>);

/// Who is at a door.
#[derive(Debug, Default)]
struct QueueState {
    /// Somebody has the turn.
    is_busy: bool,
    /// Who came first stands first.
    waiting: VecDeque<oneshot::Sender<LoginSlot>>,
}

impl LoginQueue {
    /// Where the turn comes to, at once if nobody has it; it breaks off for whoever is sent away.
    fn enqueue(self: &Arc<Self>) -> oneshot::Receiver<LoginSlot> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.is_busy {
            state.waiting.retain(|other| !other.is_closed());
            state.waiting.push_back(sender);
            if state.waiting.len() > MAX_WAITING {
                state.waiting.pop_front();
            }
        } else {
            state.is_busy = true;
            // A turn that is dropped looks for the next one here.
            drop(state);
            drop(sender.send(LoginSlot(Arc::clone(self))));
        }
        receiver
    }

    /// Who has the turn after this one; without anybody the door is free.
    fn next_waiter(&self) -> Option<oneshot::Sender<LoginSlot>> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let next = state.waiting.pop_front();
        state.is_busy = next.is_some();
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_busy_network_rarely_blocks_other_networks() {
        let limiter = LoginLimiter::default();
        let first = limiter.acquire("10.0.0.1").await.expect("a turn");
        assert!(limiter.acquire("10.0.0.1").now_or_never().is_none());
        let others = (0..100).filter(|n| limiter.acquire(&format!("10.0.1.{n}")).now_or_never().is_some()).count();
        assert!(others > 80, "{others}");
        drop(first);
        assert!(limiter.acquire("10.0.0.1").now_or_never().is_some());
    }

    #[tokio::test]
    async fn queue_is_fifo_and_evicts_the_oldest_when_full() {
        let limiter = LoginLimiter::default();
        let first = limiter.acquire("10.0.0.1").await.expect("a turn");
        let mut waiting: VecDeque<_> = (0..=MAX_WAITING).map(|_| Box::pin(limiter.acquire("10.0.0.1"))).collect();
        assert!(waiting.iter_mut().all(|waiter| waiter.as_mut().now_or_never().is_none()));
        let evicted = waiting.pop_front().expect("the oldest").now_or_never().expect("an answer");
        assert_eq!(Problem::from(evicted.expect_err("no turn")).kind, ProblemKind::Throttled);

        drop(first);
        let slot = waiting.pop_front().expect("the next").now_or_never().expect("its turn").expect("a turn");
        assert!(waiting.iter_mut().all(|waiter| waiter.as_mut().now_or_never().is_none()));
        // Who hangs up while waiting, or with the turn on its way, leaves it to the others.
        drop(waiting.pop_front());
        drop(slot);
        drop(waiting.pop_front());
        assert!(waiting.pop_front().expect("another").now_or_never().expect("next").is_ok());
    }

    #[tokio::test]
    async fn repeated_guesses_do_not_starve_a_login() {
        let limiter = LoginLimiter::default();
        let mut slot = limiter.acquire("10.0.0.1").await.expect("a turn");
        let mut guesses = VecDeque::from([Box::pin(limiter.acquire("10.0.0.1"))]);
        assert!(guesses.iter_mut().all(|guess| guess.as_mut().now_or_never().is_none()));
        let mut login = Box::pin(limiter.acquire("10.0.0.1"));
        for _ in 0..2 {
            assert!(login.as_mut().now_or_never().is_none(), "one guess came before it");
            // The one who has just been answered tries again while the other one's password is looked at.
            let mut retry = Box::pin(limiter.acquire("10.0.0.1"));
            assert!(retry.as_mut().now_or_never().is_none());
            guesses.push_back(retry);
            drop(slot);
            match guesses.pop_front().expect("a guess").now_or_never() {
                Some(next) => slot = next.expect("a turn"),
                None => break,
            }
        }
        assert!(login.now_or_never().expect("its turn").is_ok());
    }
}
