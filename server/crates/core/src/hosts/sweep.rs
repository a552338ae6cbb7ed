//! Bulk host checks ("sweeps"). All background requests to hosts, including key scans, share the limit
//! `MAX_CONCURRENT_HOSTS`, so that many new hosts do not flood the network or a jump host. Checking a single host does
//! not wait for that limit.
//!
//! Only one sweep runs at a time, and further requests add their hosts to it. A sweep does not survive a console
//! restart.

use super::tasks::HostTasks;
use crate::audit::AuditDraft;
use crate::error::{CoreError, chain};
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::HostId;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::bulk_hosts::{BulkCheckProgress, HostSelection};
use quorate_domain::plural::pluralize;
use std::collections::VecDeque;

pub(super) const MAX_CONCURRENT_HOSTS: usize = 16;

/// The state of the current or last bulk host check.
#[derive(Default)]
pub(super) struct BulkCheckState {
    progress: BulkCheckProgress,
    /// Identifies the sweep, so that late results from an earlier sweep are ignored.
    sweep_id: u64,
    waiting: VecDeque<HostId>,
    in_flight: Vec<HostId>,
}

impl BulkCheckState {
    /// Adds the hosts that are not already waiting or in flight. Starts a new sweep if none is running.
    fn add(&mut self, hosts: impl Iterator<Item = HostId>) -> BulkCheckProgress {
        if !self.progress.running {
            self.progress = BulkCheckProgress { running: true, ..BulkCheckProgress::default() };
            self.sweep_id += 1;
            self.in_flight.clear();
        }
        for host in hosts {
            if !self.waiting.contains(&host) && !self.in_flight.contains(&host) {
                self.waiting.push_back(host);
                self.progress.total += 1;
            }
        }
        self.progress
    }

    /// Returns the next host to check, unless the concurrency limit is reached.
    fn next(&mut self) -> Option<(u64, HostId)> {
        if self.in_flight.len() >= MAX_CONCURRENT_HOSTS {
            return None;
        }
        let host = self.waiting.pop_front()?;
        self.in_flight.push(host.clone());
        Some((self.sweep_id, host))
    }

    /// Records a finished check and returns the progress, or `None` if that sweep has ended.
    fn finish_host(&mut self, sweep_id: u64, host: &HostId, failed: bool) -> Option<BulkCheckProgress> {
        if sweep_id != self.sweep_id || !self.progress.running {
            return None;
        }
        self.in_flight.retain(|other| other != host);
        self.progress.done += 1;
        self.progress.failed += u32::from(failed);
        self.progress.running = !(self.waiting.is_empty() && self.in_flight.is_empty());
        Some(self.progress)
    }

    /// Drops the waiting hosts. Returns `None` if no sweep is running.
    fn cancel(&mut self) -> Option<BulkCheckProgress> {
        if !self.progress.running {
            return None;
        }
        self.waiting.clear();
        self.progress.running = false;
        Some(self.progress)
    }
}

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Starts a sweep of the selected hosts, or adds them to the running sweep. Returns the current progress; updates
    /// are published.
    pub async fn check_many_hosts(
        &self,
        permit: &Permit<act::CheckHosts>,
        selection: &HostSelection,
    ) -> Result<BulkCheckProgress, CoreError> {
        let hosts = self.selected_hosts(permit.actor(), selection).await?;
        let mut detail = pluralize(hosts.len() as u64, "host");
        if let Some(filter) = selection.filter.as_deref().map(str::trim).filter(|filter| !filter.is_empty()) {
            detail = format!("{detail}: {filter}");
        }
        self.audit.record(AuditDraft::by(permit.actor(), "host.check_many", "").detail(&detail)).await?;
        let sweep = self.tasks.sweep().add(hosts.into_iter().map(|host| host.id));
        self.publish(LiveMessage::HostSweep { sweep });
        self.start_next_checks();
        Ok(sweep)
    }

    /// Returns the progress of the current sweep, or the result of the last one.
    pub fn host_sweep(&self, _permit: &Permit<act::ViewHosts>) -> Result<BulkCheckProgress, CoreError> {
        Ok(self.tasks.sweep().progress)
    }

    /// Cancels the running sweep, if any. Checks that are in flight finish and update their hosts.
    pub async fn cancel_host_sweep(&self, permit: &Permit<act::CheckHosts>) -> Result<BulkCheckProgress, CoreError> {
        let tasks = &self.tasks;
        let Some(sweep) = tasks.sweep().cancel() else { return Ok(tasks.sweep().progress) };
        self.publish(LiveMessage::HostSweep { sweep });
        let detail = format!("after {} of {}", sweep.done, sweep.total);
        self.audit.record(AuditDraft::by(permit.actor(), "host.cancel_check", "").detail(&detail)).await?;
        Ok(sweep)
    }

    /// Starts checks for waiting hosts, up to the concurrency limit.
    fn start_next_checks(&self) {
        if !self.is_running() {
            return;
        }
        while let Some((sweep_id, host)) = self.tasks.next_host_to_check() {
            let service = self.clone();
            tokio::spawn(async move {
                let result = service.inspect_when_slot_is_free(&host).await;
                if let Err(error) = &result {
                    tracing::info!(%host, error = chain(error), "host check failed");
                }
                service.on_host_checked(sweep_id, &host, result.is_err());
            });
        }
    }

    fn on_host_checked(&self, sweep_id: u64, host: &HostId, failed: bool) {
        if !self.is_running() {
            return;
        }
        let sweep = self.tasks.sweep().finish_host(sweep_id, host, failed);
        if let Some(sweep) = sweep {
            self.publish(LiveMessage::HostSweep { sweep });
            self.start_next_checks();
        }
    }

    /// Waits for a background slot and inspects the host.
    async fn inspect_when_slot_is_free(&self, id: &HostId) -> Result<(), CoreError> {
        let _slot = self.tasks.acquire_slot().await;
        // A host that was removed in the meantime is not a failure.
        if self.store.host(id).await?.is_none() {
            return Ok(());
        }
        self.inspect_and_store(id).await.map(|_| ())
    }
}

impl HostTasks {
    /// Returns the next host to check. This is a separate method so that the lock is released before the host is
    /// checked.
    fn next_host_to_check(&self) -> Option<(u64, HostId)> {
        self.sweep().next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(n: u8) -> HostId {
        HostId::from_random([n; 10])
    }

    fn progress(done: u32, of: u32, failed: u32, running: bool) -> BulkCheckProgress {
        BulkCheckProgress { done, total: of, failed, running }
    }

    #[test]
    fn bulk_check_respects_the_concurrency_limit() {
        let mut sweep = BulkCheckState::default();
        assert_eq!(sweep.add((0..100).map(host)), progress(0, 100, 0, true));
        let mut in_flight: VecDeque<_> = std::iter::from_fn(|| sweep.next()).collect();
        assert_eq!(in_flight.len(), MAX_CONCURRENT_HOSTS);
        let mut last = BulkCheckProgress::default();
        while let Some((sweep_id, host)) = in_flight.pop_front() {
            last = sweep.finish_host(sweep_id, &host, host == self::host(7)).expect("the sweep is running");
            in_flight.extend(sweep.next());
            assert!(in_flight.len() <= MAX_CONCURRENT_HOSTS);
        }
        assert_eq!(last, progress(100, 100, 1, false));
    }

    #[test]
    fn adding_hosts_to_a_running_bulk_check_skips_queued_and_in_progress_hosts() {
        let mut sweep = BulkCheckState::default();
        sweep.add((0..3).map(host));
        let (sweep_id, first) = sweep.next().expect("a host");
        assert_eq!(sweep.add((0..4).map(host)), progress(0, 4, 0, true));
        assert_eq!(sweep.finish_host(sweep_id, &first, false), Some(progress(1, 4, 0, true)));
        assert_eq!(
            sweep.add([first].into_iter()),
            progress(1, 5, 0, true),
            "a host that was already checked is queued again"
        );
    }

    #[test]
    fn cancelled_bulk_check_ignores_late_host_results() {
        let mut sweep = BulkCheckState::default();
        assert_eq!(sweep.cancel(), None);
        sweep.add((0..3).map(host));
        let (sweep_id, first) = sweep.next().expect("a host");
        assert_eq!(sweep.cancel(), Some(progress(0, 3, 0, false)));
        assert_eq!((sweep.finish_host(sweep_id, &first, true), sweep.next()), (None, None));
        assert_eq!(sweep.add([host(9)].into_iter()), progress(0, 1, 0, true));
        assert_eq!(sweep.finish_host(sweep_id, &first, true), None, "a result from the previous sweep is ignored");
    }
}
