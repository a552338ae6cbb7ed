//! Lets the hosts of a cluster take turns in a routine inspection.
//!
//! Members often share a hypervisor or a disk, so a burst on all of them is what their clients notice. A user who waits
//! for a plan or a diagnosis gets all hosts at once. The state is task-local, so callers pass nothing down.

use futures::future::join_all;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// A slow or dead host delays the next one by at most this time.
const MAX_TURN: Duration = Duration::from_secs(1);

tokio::task_local! {
    static ROUTINE: ();
}

pub fn routine<F: Future>(inspection: F) -> impl Future<Output = F::Output> {
    ROUTINE.scope((), inspection)
}

/// Runs one future for each host: in turn within [`routine`], and otherwise all at once.
pub async fn join_hosts<F: Future>(hosts: Vec<F>) -> Vec<F::Output> {
    let is_routine = ROUTINE.try_with(|()| ()).is_ok();
    let turns = Semaphore::new(if is_routine { 1 } else { hosts.len() });

    let mut waiting = Vec::new();
    for (host, position) in hosts.into_iter().zip(0..) {
        waiting.push(take_turn(&turns, MAX_TURN * position, host));
    }
    join_all(waiting).await
}

async fn take_turn<F: Future>(turns: &Semaphore, patience: Duration, host: F) -> F::Output {
    let _turn = timeout(patience, turns.acquire()).await;
    host.await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use tokio::sync::Barrier;

    async fn order_of_events() -> String {
        let events = &RefCell::new(String::new());
        let inspect = |name: char| async move {
            events.borrow_mut().push(name);
            tokio::task::yield_now().await;
            events.borrow_mut().push('.');
        };
        join_hosts("abc".chars().map(inspect).collect()).await;
        events.take()
    }

    #[tokio::test]
    async fn hosts_take_turns_only_in_a_routine_inspection() {
        assert_eq!(order_of_events().await, "abc...");
        assert_eq!(routine(order_of_events()).await, "a.b.c.");
    }

    #[tokio::test]
    async fn host_that_does_not_finish_does_not_block_the_next() {
        let both_started = Barrier::new(2);
        let inspection = routine(join_hosts(vec![both_started.wait(), both_started.wait()]));
        assert!(timeout(Duration::from_secs(30), inspection).await.is_ok());
    }
}
