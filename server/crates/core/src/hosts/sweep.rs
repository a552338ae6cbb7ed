//! Looking at many hosts. Invariant: whatever the console asks hosts in the background, keys included, it asks of `AT_ONCE` at the same
//! moment at most, so that a hundred new ones neither flood the network nor a host that is the way to them; whoever looks at one host
//! waits for none of it. One such look goes on at a time, and takes in what is wanted meanwhile. It ends with the console.

use super::tasks::HostTasks;
use crate::{
    audit::AuditDraft,
    error::{CoreError, chain},
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId,
    fleet::{BulkCheckProgress, HostSelection},
    live::LiveMessage,
    plural::pluralize,
};
use std::collections::VecDeque;

/// How many hosts are asked at once.
pub(super) const MAX_CONCURRENT_HOSTS: usize = 16;

/// The look at many hosts, as far as it is.
#[derive(Default)]
pub(super) struct Sweep {
    progress: BulkCheckProgress,
    /// Its number: what ends of an earlier one counts no more.
    run: u64,
    waiting: VecDeque<HostId>,
    in_flight: Vec<HostId>,
}

impl Sweep {
    /// Takes hosts in, but for those that wait or are being asked; begins anew when none goes on.
    fn add(&mut self, hosts: impl Iterator<Item = HostId>) -> BulkCheckProgress {
        if !self.progress.running {
            self.progress = BulkCheckProgress { running: true, ..BulkCheckProgress::default() };
            self.run += 1;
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

    /// The next host to ask, unless enough are being asked.
    fn next(&mut self) -> Option<(u64, HostId)> {
        if self.in_flight.len() >= MAX_CONCURRENT_HOSTS {
            return None;
        }
        let host = self.waiting.pop_front()?;
        self.in_flight.push(host.clone());
        Some((self.run, host))
    }

    /// A host was looked at; how far it is then, if it still goes on.
    fn finish_host(&mut self, run: u64, host: &HostId, failed: bool) -> Option<BulkCheckProgress> {
        if run != self.run || !self.progress.running {
            return None;
        }
        self.in_flight.retain(|other| other != host);
        self.progress.done += 1;
        self.progress.failed += u32::from(failed);
        self.progress.running = !(self.waiting.is_empty() && self.in_flight.is_empty());
        Some(self.progress)
    }

    /// Begins with no other host; none when nothing goes on.
    fn cancel(&mut self) -> Option<BulkCheckProgress> {
        if !self.progress.running {
            return None;
        }
        self.waiting.clear();
        self.progress.running = false;
        Some(self.progress)
    }
}

impl Hosts {
    /// Begins to look at the hosts that are meant, or has the look that goes on take them in. Answers how far it is; the rest is told
    /// as it comes.
    ///
    /// # Errors
    /// `NotFound` for a host that is not registered; `Invalid` at `filter` where no host is meant.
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

    /// How far the look at many hosts is, or what the last one came to.
    ///
    /// # Errors
    /// The console is not running.
    pub fn host_sweep(&self, _permit: &Permit<act::ViewHosts>) -> Result<BulkCheckProgress, CoreError> {
        Ok(self.tasks.sweep().progress)
    }

    /// Ends the look at many hosts: no other host is asked. Those that are being asked are looked at to their end, which their rows
    /// tell. Nothing happens where none goes on.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn cancel_host_sweep(&self, permit: &Permit<act::CheckHosts>) -> Result<BulkCheckProgress, CoreError> {
        let tasks = &self.tasks;
        let Some(sweep) = tasks.sweep().cancel() else { return Ok(tasks.sweep().progress) };
        self.publish(LiveMessage::HostSweep { sweep });
        let detail = format!("after {} of {}", sweep.done, sweep.total);
        self.audit.record(AuditDraft::by(permit.actor(), "host.cancel_check", "").detail(&detail)).await?;
        Ok(sweep)
    }

    /// Asks as many of the hosts that wait as may be asked at once.
    fn start_next_checks(&self) {
        if !self.is_running() {
            return;
        }
        while let Some((run, host)) = self.tasks.next_in_sweep() {
            let service = self.clone();
            tokio::spawn(async move {
                let result = service.inspect_with_slot(&host).await;
                if let Err(error) = &result {
                    tracing::info!(%host, error = chain(error), "host check failed");
                }
                service.on_host_checked(run, &host, result.is_err());
            });
        }
    }

    fn on_host_checked(&self, run: u64, host: &HostId, failed: bool) {
        if !self.is_running() {
            return;
        }
        let sweep = self.tasks.sweep().finish_host(run, host, failed);
        if let Some(sweep) = sweep {
            self.publish(LiveMessage::HostSweep { sweep });
            self.start_next_checks();
        }
    }

    /// Looks at a host when its turn comes.
    async fn inspect_with_slot(&self, id: &HostId) -> Result<(), CoreError> {
        let _slot = self.tasks.acquire_slot().await;
        // One that was forgotten meanwhile is nobody's trouble.
        if self.store.host(id).await?.is_none() {
            return Ok(());
        }
        self.inspect_and_store(id).await.map(|_| ())
    }
}

impl HostTasks {
    /// A separate call, so that the lock is free while the host is asked.
    fn next_in_sweep(&self) -> Option<(u64, HostId)> {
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
    fn sweep_respects_the_concurrency_limit() {
        let mut sweep = Sweep::default();
        assert_eq!(sweep.add((0..100).map(host)), progress(0, 100, 0, true));
        let mut in_flight: VecDeque<_> = std::iter::from_fn(|| sweep.next()).collect();
        assert_eq!(in_flight.len(), MAX_CONCURRENT_HOSTS);
        let mut last = BulkCheckProgress::default();
        while let Some((run, host)) = in_flight.pop_front() {
            last = sweep.finish_host(run, &host, host == self::host(7)).expect("it goes on");
            in_flight.extend(sweep.next());
            assert!(in_flight.len() <= MAX_CONCURRENT_HOSTS);
        }
        assert_eq!(last, progress(100, 100, 1, false));
    }

    #[test]
    fn second_request_adds_only_hosts_that_are_not_queued() {
        let mut sweep = Sweep::default();
        sweep.add((0..3).map(host));
        let (run, first) = sweep.next().expect("a host");
        assert_eq!(sweep.add((0..4).map(host)), progress(0, 4, 0, true));
        assert_eq!(sweep.finish_host(run, &first, false), Some(progress(1, 4, 0, true)));
        assert_eq!(sweep.add([first].into_iter()), progress(1, 5, 0, true), "it was asked before the press");
    }

    #[test]
    fn results_after_a_cancel_are_ignored() {
        let mut sweep = Sweep::default();
        assert_eq!(sweep.cancel(), None);
        sweep.add((0..3).map(host));
        let (run, first) = sweep.next().expect("a host");
        assert_eq!(sweep.cancel(), Some(progress(0, 3, 0, false)));
        assert_eq!((sweep.finish_host(run, &first, true), sweep.next()), (None, None));
        assert_eq!(sweep.add([host(9)].into_iter()), progress(0, 1, 0, true));
        assert_eq!(sweep.finish_host(run, &first, true), None, "it is of the one before");
    }
}
