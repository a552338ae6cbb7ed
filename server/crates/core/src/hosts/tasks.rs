//! What goes on with hosts outside operations. Invariant: a host is looked at by one at a time; what nobody waits for takes turns, and
//! waits once for each host, however many find that it should be looked at.

use super::sweep::{MAX_CONCURRENT_HOSTS, Sweep};
use quorate_domain::HostId;
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The looks at hosts of one console.
pub(crate) struct HostTasks {
    host_locks: Mutex<HashMap<HostId, Arc<tokio::sync::Mutex<()>>>>,
    slots: Semaphore,
    /// Hosts that wait for their turn to be looked at again.
    queued: Mutex<HashSet<HostId>>,
    sweep: Mutex<Sweep>,
}

impl Default for HostTasks {
    fn default() -> Self {
        let slots = Semaphore::new(MAX_CONCURRENT_HOSTS);
        Self { host_locks: Mutex::default(), slots, queued: Mutex::default(), sweep: Mutex::default() }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HostTasks {
    /// Held by whoever looks at `host`.
    pub(super) fn host_lock(&self, host: &HostId) -> Arc<tokio::sync::Mutex<()>> {
        lock(&self.host_locks).entry(host.clone()).or_default().clone()
    }

    /// Waits until something may be asked in the background; the turn is over when the answer is dropped.
    pub(super) async fn acquire_slot(&self) -> Option<SemaphorePermit<'_>> {
        // It is never closed.
        self.slots.acquire().await.ok()
    }

    /// Notes that `host` is to be looked at; false when a look waits already that will see what this one would. Each of a hundred hosts
    /// behind another says so when that one is not what it was.
    pub(super) fn enqueue(&self, host: &HostId) -> bool {
        lock(&self.queued).insert(host.clone())
    }

    /// A look begins: what is asked for from now on is another.
    pub(super) fn dequeue(&self, host: &HostId) {
        lock(&self.queued).remove(host);
    }

    /// The look at many hosts.
    pub(super) fn sweep(&self) -> MutexGuard<'_, Sweep> {
        lock(&self.sweep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_queued_once_until_its_inspection_starts() {
        let (tasks, host) = (HostTasks::default(), HostId::from_random([1; 10]));
        assert!(tasks.enqueue(&host) && !tasks.enqueue(&host));
        tasks.dequeue(&host);
        assert!(tasks.enqueue(&host));
    }
}
