//! Limits the work that unauthenticated clients can cause: password hashing and requests to the single sign-on
//! provider. Each client network runs one request at a time, regardless of the user name, so the limit does not reveal
//! which names exist.
//!
//! The queue is FIFO, so a legitimate login waits for each attacker at most once. With LIFO, two alternating attackers
//! could starve everyone else. When the queue is full, the oldest request is rejected and can be retried.
//!
//! Clients in one network cannot be distinguished. If a client sends requests faster than passwords are hashed (a few
//! dozen per second), other clients in that network are also rejected at times. Known browsers bypass this limiter, and
//! other networks are rarely affected.

use super::throttle::network_of;
use crate::error::CoreError;
use quorate_domain::{Problem, ProblemKind};
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::oneshot;

/// The number of queues. A randomly keyed hash assigns each network to a queue.
const QUEUE_COUNT: usize = 64;
/// The capacity of a queue. It allows for many users behind one address who log in at the same time, and takes a few
/// seconds to drain.
const MAX_WAITING: usize = 64;

/// Permission to run one login request. On drop, the slot passes to the next waiting request.
#[derive(Debug)]
pub(crate) struct LoginSlot(Arc<LoginQueue>);

impl Drop for LoginSlot {
    fn drop(&mut self) {
        if let Some(next) = self.0.next_waiter() {
            // If the waiting client has disconnected, the unsent slot is dropped, which passes it to the next waiter.
            drop(next.send(LoginSlot(Arc::clone(&self.0))));
        }
    }
}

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
    /// Waits for a slot for a client at `source`. Returns `Throttled` if the request is evicted from a full queue.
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

#[derive(Debug, Default)]
struct QueueState {
    is_busy: bool,
    /// The waiting requests, oldest first.
    waiting: VecDeque<oneshot::Sender<LoginSlot>>,
}

impl LoginQueue {
    /// Joins the queue. The receiver gets the slot, immediately if it is free, and is closed if the request is evicted.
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
            // Release the lock first, because dropping a slot locks the queue.
            drop(state);
            drop(sender.send(LoginSlot(Arc::clone(self))));
        }
        receiver
    }

    /// Removes and returns the next waiting request. If there is none, the slot becomes free.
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
    async fn login_in_progress_delays_logins_from_the_same_network_but_rarely_from_others() {
        let limiter = LoginLimiter::default();
        let first = limiter.acquire("10.0.0.1").await.expect("a slot");
        assert!(limiter.acquire("10.0.0.1").now_or_never().is_none());
        let others = (0..100).filter(|n| limiter.acquire(&format!("10.0.1.{n}")).now_or_never().is_some()).count();
        assert!(others > 80, "{others}");
        drop(first);
        assert!(limiter.acquire("10.0.0.1").now_or_never().is_some());
    }

    #[tokio::test]
    async fn queue_is_fifo_and_evicts_the_oldest_when_full() {
        let limiter = LoginLimiter::default();
        let first = limiter.acquire("10.0.0.1").await.expect("a slot");
        let mut waiting: VecDeque<_> = (0..=MAX_WAITING).map(|_| Box::pin(limiter.acquire("10.0.0.1"))).collect();
        assert!(waiting.iter_mut().all(|waiter| waiter.as_mut().now_or_never().is_none()));
        let evicted = waiting.pop_front().expect("the oldest").now_or_never().expect("ready");
        assert_eq!(Problem::from(evicted.expect_err("evicted")).kind, ProblemKind::Throttled);

        drop(first);
        let slot = waiting.pop_front().expect("the next").now_or_never().expect("ready").expect("a slot");
        assert!(waiting.iter_mut().all(|waiter| waiter.as_mut().now_or_never().is_none()));
        // A client that disconnects while waiting, or just as it gets the slot, passes the slot on.
        drop(waiting.pop_front());
        drop(slot);
        drop(waiting.pop_front());
        assert!(waiting.pop_front().expect("a waiter").now_or_never().expect("ready").is_ok());
    }

    #[tokio::test]
    async fn repeated_guesses_do_not_starve_a_login() {
        let limiter = LoginLimiter::default();
        let mut slot = limiter.acquire("10.0.0.1").await.expect("a slot");
        let mut guesses = VecDeque::from([Box::pin(limiter.acquire("10.0.0.1"))]);
        assert!(guesses.iter_mut().all(|guess| guess.as_mut().now_or_never().is_none()));
        let mut login = Box::pin(limiter.acquire("10.0.0.1"));
        for _ in 0..2 {
            assert!(login.as_mut().now_or_never().is_none(), "the login waits behind an earlier guess");
            // One attacker retries while the other attacker's password is being checked.
            let mut retry = Box::pin(limiter.acquire("10.0.0.1"));
            assert!(retry.as_mut().now_or_never().is_none());
            guesses.push_back(retry);
            drop(slot);
            match guesses.pop_front().expect("a guess").now_or_never() {
                Some(next) => slot = next.expect("a slot"),
                None => break,
            }
        }
        assert!(login.now_or_never().expect("ready").is_ok());
    }
}
