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
const DOORS: usize = 64;
/// So many wait before one door; hashing for all of them takes some seconds. People behind one address begin their day together.
const WAITING: usize = 64;

/// A stranger's turn; the next one's comes when it is dropped.
#[derive(Debug)]
pub(crate) struct Turn(Arc<Door>);

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(next) = self.0.next() {
            // Whoever has hung up gives it on: what cannot be sent is dropped.
            drop(next.send(Turn(Arc::clone(&self.0))));
        }
    }
}

/// One door a network.
#[derive(Debug)]
pub(crate) struct LoginLimiter {
    limiter: Vec<Arc<Door>>,
    hasher: RandomState,
}

impl Default for LoginLimiter {
    fn default() -> Self {
        Self { limiter: (0..DOORS).map(|_| Arc::default()).collect(), hasher: RandomState::new() }
    }
}

impl LoginLimiter {
    /// Waits until it is the turn of somebody who comes from `source`.
    ///
    /// # Errors
    /// `Throttled` when too many came from there meanwhile.
    pub(crate) async fn pass(&self, source: &str) -> Result<Turn, CoreError> {
        let hash = self.hasher.hash_one(network_of(source));
        let at = usize::try_from(hash % DOORS as u64).unwrap_or_default();
        let door = self.limiter.get(at).ok_or_else(|| CoreError::internal("login queue index out of range"))?;
        let title = "Too many concurrent logins from your network; try again";
        door.line_up().await.map_err(|_| Problem::new(ProblemKind::Throttled, title).into())
    }
}

#[derive(Debug, Default)]
struct Door(Mutex<Line>);

/// Who is at a door.
#[derive(Debug, Default)]
struct Line {
    /// Somebody has the turn.
    taken: bool,
    /// Who came first stands first.
    waiting: VecDeque<oneshot::Sender<Turn>>,
}

impl Door {
    /// Where the turn comes to, at once if nobody has it; it breaks off for whoever is sent away.
    fn line_up(self: &Arc<Self>) -> oneshot::Receiver<Turn> {
        let (give, turn) = oneshot::channel();
        let mut line = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if line.taken {
            line.waiting.retain(|other| !other.is_closed());
            line.waiting.push_back(give);
            if line.waiting.len() > WAITING {
                line.waiting.pop_front();
            }
        } else {
            line.taken = true;
            // A turn that is dropped looks for the next one here.
            drop(line);
            drop(give.send(Turn(Arc::clone(self))));
        }
        turn
    }

    /// Who has the turn after this one; without anybody the door is free.
    fn next(&self) -> Option<oneshot::Sender<Turn>> {
        let mut line = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let next = line.waiting.pop_front();
        line.taken = next.is_some();
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn one_network_waits_for_itself_and_hardly_anybody_for_it() {
        let doors = LoginLimiter::default();
        let first = doors.pass("10.0.0.1").await.expect("a turn");
        assert!(doors.pass("10.0.0.1").now_or_never().is_none());
        let others = (0..100).filter(|n| doors.pass(&format!("10.0.1.{n}")).now_or_never().is_some()).count();
        assert!(others > 80, "{others}");
        drop(first);
        assert!(doors.pass("10.0.0.1").now_or_never().is_some());
    }

    #[tokio::test]
    async fn whoever_waits_longest_is_next_and_sent_away_once_too_many_wait() {
        let doors = LoginLimiter::default();
        let first = doors.pass("10.0.0.1").await.expect("a turn");
        let mut waiting: VecDeque<_> = (0..=WAITING).map(|_| Box::pin(doors.pass("10.0.0.1"))).collect();
        assert!(waiting.iter_mut().all(|one| one.as_mut().now_or_never().is_none()));
        let sent_away = waiting.pop_front().expect("the oldest").now_or_never().expect("an answer");
        assert_eq!(Problem::from(sent_away.expect_err("no turn")).kind, ProblemKind::Throttled);

        drop(first);
        let turn = waiting.pop_front().expect("the next").now_or_never().expect("its turn").expect("a turn");
        assert!(waiting.iter_mut().all(|one| one.as_mut().now_or_never().is_none()));
        // Who hangs up while waiting, or with the turn on its way, leaves it to the others.
        drop(waiting.pop_front());
        drop(turn);
        drop(waiting.pop_front());
        assert!(waiting.pop_front().expect("another").now_or_never().expect("next").is_ok());
    }

    #[tokio::test]
    async fn guessers_who_come_again_and_again_keep_nobody_waiting_for_ever() {
        let doors = LoginLimiter::default();
        let mut turn = doors.pass("10.0.0.1").await.expect("a turn");
        let mut guesses = VecDeque::from([Box::pin(doors.pass("10.0.0.1"))]);
        assert!(guesses.iter_mut().all(|guess| guess.as_mut().now_or_never().is_none()));
        let mut login = Box::pin(doors.pass("10.0.0.1"));
        for _ in 0..2 {
            assert!(login.as_mut().now_or_never().is_none(), "one guess came before it");
            // The one who has just been answered tries again while the other one's password is looked at.
            let mut again = Box::pin(doors.pass("10.0.0.1"));
            assert!(again.as_mut().now_or_never().is_none());
            guesses.push_back(again);
            drop(turn);
            match guesses.pop_front().expect("a guess").now_or_never() {
                Some(next) => turn = next.expect("a turn"),
                None => break,
            }
        }
        assert!(login.now_or_never().expect("its turn").is_ok());
    }
}
