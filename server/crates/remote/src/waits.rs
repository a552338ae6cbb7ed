//! Records which hosts a task is waiting for, so that the console can show why a request is slow.
//!
//! The record is task-local, so callers pass nothing down. It includes joined futures, but not spawned tasks.

use quorate_domain::operations::planning::{PendingPlanningHosts, SshWaitKind};
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

tokio::task_local! {
    static CURRENT_WAITS: HostWaits;
}

/// The pending SSH calls of the futures that run in [`Self::observe`]. Clones share their state.
#[derive(Clone, Default)]
pub struct HostWaits(Arc<Mutex<Vec<(SshWaitKind, String)>>>);

impl HostWaits {
    /// Runs `work`, and records its SSH calls while they are pending.
    pub fn observe<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT_WAITS.scope(self, work)
    }

    pub fn pending(&self) -> PendingPlanningHosts {
        PendingPlanningHosts::new(&self.calls())
    }

    /// Whether a clone, an observed future or a pending call still refers to this record.
    pub fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    fn calls(&self) -> MutexGuard<'_, Vec<(SshWaitKind, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A pending call. Dropping it ends the wait, also when the call is cancelled.
pub(crate) struct Wait {
    waits: HostWaits,
    call: (SshWaitKind, String),
}

impl Wait {
    /// Returns `None` outside [`HostWaits::observe`].
    pub(crate) fn begin(kind: SshWaitKind, host: &str) -> Option<Self> {
        let waits = CURRENT_WAITS.try_with(HostWaits::clone).ok()?;
        let call = (kind, host.to_owned());
        waits.calls().push(call.clone());
        Some(Self { waits, call })
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let mut calls = self.waits.calls();
        if let Some(index) = calls.iter().position(|call| *call == self.call) {
            calls.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn host_is_listed_as_pending_until_its_last_ssh_call_ends_or_is_cancelled() {
        let waits = HostWaits::default();
        let mut work = Box::pin(waits.clone().observe(async {
            let _slow = Wait::begin(SshWaitKind::Command, "db1");
            drop(Wait::begin(SshWaitKind::Command, "db1"));
            drop(Wait::begin(SshWaitKind::Connection, "db2"));
            std::future::pending::<()>().await;
        }));
        assert!(work.as_mut().now_or_never().is_none());
        assert!(Wait::begin(SshWaitKind::Command, "db3").is_none(), "other tasks are not recorded");
        assert_eq!(waits.pending(), PendingPlanningHosts::new(&[(SshWaitKind::Command, "db1".to_owned())]));
        assert!(waits.is_in_use());
        drop(work);
        assert_eq!((waits.pending(), waits.is_in_use()), (PendingPlanningHosts::default(), false));
    }
}
