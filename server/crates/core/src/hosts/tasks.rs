//! Coordinates work on hosts outside operations. Each host has one inspection at a time. Background work shares a
//! concurrency limit, and repeated requests to inspect a host are merged.

use super::connection_limit::ConnectionLimits;
use super::sweep::{BulkCheckState, MAX_CONCURRENT_HOSTS};
use quorate_domain::HostId;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) struct HostTasks {
    host_locks: Mutex<HashMap<HostId, Arc<tokio::sync::Mutex<()>>>>,
    slots: Semaphore,
    /// Hosts that are queued for a background inspection.
    queued: Mutex<HashSet<HostId>>,
    sweep: Mutex<BulkCheckState>,
    pub(super) limits: ConnectionLimits,
}

impl Default for HostTasks {
    fn default() -> Self {
        let slots = Semaphore::new(MAX_CONCURRENT_HOSTS);
        Self {
            host_locks: Mutex::default(),
            slots,
            queued: Mutex::default(),
            sweep: Mutex::default(),
            limits: ConnectionLimits::default(),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HostTasks {
    /// Returns the lock that serializes inspections of `host`.
    pub(super) fn host_lock(&self, host: &HostId) -> Arc<tokio::sync::Mutex<()>> {
        lock(&self.host_locks).entry(host.clone()).or_default().clone()
    }

    /// Waits for a background slot, which is released when the result is dropped.
    pub(super) async fn acquire_slot(&self) -> Option<SemaphorePermit<'_>> {
        // The semaphore is never closed.
        self.slots.acquire().await.ok()
    }

    /// Queues an inspection of `host`. Returns false if one is already queued. Otherwise a jump host with a changed key
    /// would be inspected once for every host behind it.
    pub(super) fn enqueue(&self, host: &HostId) -> bool {
        lock(&self.queued).insert(host.clone())
    }

    /// Marks the start of an inspection, so that a later request queues a new one.
    pub(super) fn dequeue(&self, host: &HostId) {
        lock(&self.queued).remove(host);
    }

    pub(super) fn sweep(&self) -> MutexGuard<'_, BulkCheckState> {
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
