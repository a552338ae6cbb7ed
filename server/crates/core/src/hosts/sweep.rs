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
    fleet::{HostSweep, HostsWanted},
    live::LiveMessage,
    words::counted,
};
use std::collections::VecDeque;

/// How many hosts are asked at once.
pub(super) const AT_ONCE: usize = 16;

/// The look at many hosts, as far as it is.
#[derive(Default)]
pub(super) struct Sweep {
    told: HostSweep,
    /// Its number: what ends of an earlier one counts no more.
    run: u64,
    waiting: VecDeque<HostId>,
    asked: Vec<HostId>,
}

impl Sweep {
    /// Takes hosts in, but for those that wait or are being asked; begins anew when none goes on.
    fn add(&mut self, hosts: impl Iterator<Item = HostId>) -> HostSweep {
        if !self.told.running {
            self.told = HostSweep { running: true, ..HostSweep::default() };
            self.run += 1;
            self.asked.clear();
        }
        for host in hosts {
            if !self.waiting.contains(&host) && !self.asked.contains(&host) {
                self.waiting.push_back(host);
                self.told.of += 1;
            }
        }
        self.told
    }

    /// The next host to ask, unless enough are being asked.
    fn next(&mut self) -> Option<(u64, HostId)> {
        if self.asked.len() >= AT_ONCE {
            return None;
        }
        let host = self.waiting.pop_front()?;
        self.asked.push(host.clone());
        Some((self.run, host))
    }

    /// A host was looked at; how far it is then, if it still goes on.
    fn looked(&mut self, run: u64, host: &HostId, failed: bool) -> Option<HostSweep> {
        if run != self.run || !self.told.running {
            return None;
        }
        self.asked.retain(|asked| asked != host);
        self.told.done += 1;
        self.told.failed += u32::from(failed);
        self.told.running = !(self.waiting.is_empty() && self.asked.is_empty());
        Some(self.told)
    }

    /// Begins with no other host; none when nothing goes on.
    fn cancel(&mut self) -> Option<HostSweep> {
        if !self.told.running {
            return None;
        }
        self.waiting.clear();
        self.told.running = false;
        Some(self.told)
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
        wanted: &HostsWanted,
    ) -> Result<HostSweep, CoreError> {
        let hosts = self.wanted_hosts(permit.actor(), wanted).await?;
        let mut said = counted(hosts.len() as u64, "host");
        if let Some(filter) = wanted.filter.as_deref().map(str::trim).filter(|filter| !filter.is_empty()) {
            said = format!("{said}: {filter}");
        }
        self.audit.record(AuditDraft::by(permit.actor(), "host.check_many", "").detail(&said)).await?;
        let sweep = self.tasks.sweep().add(hosts.into_iter().map(|host| host.id));
        self.publish(LiveMessage::HostSweep { sweep });
        self.ask_next();
        Ok(sweep)
    }

    /// How far the look at many hosts is, or what the last one came to.
    ///
    /// # Errors
    /// The console is not running.
    pub fn host_sweep(&self, _permit: &Permit<act::ViewHosts>) -> Result<HostSweep, CoreError> {
        Ok(self.tasks.sweep().told)
    }

    /// Ends the look at many hosts: no other host is asked. Those that are being asked are looked at to their end, which their rows
    /// tell. Nothing happens where none goes on.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn cancel_host_sweep(&self, permit: &Permit<act::CheckHosts>) -> Result<HostSweep, CoreError> {
        let tasks = &self.tasks;
        let Some(sweep) = tasks.sweep().cancel() else { return Ok(tasks.sweep().told) };
        self.publish(LiveMessage::HostSweep { sweep });
        let said = format!("after {} of {}", sweep.done, sweep.of);
        self.audit.record(AuditDraft::by(permit.actor(), "host.cancel_check", "").detail(&said)).await?;
        Ok(sweep)
    }

    /// Asks as many of the hosts that wait as may be asked at once.
    fn ask_next(&self) {
        if !self.is_running() {
            return;
        }
        while let Some((run, host)) = self.tasks.next_in_sweep() {
            let service = self.clone();
            tokio::spawn(async move {
                let looked = service.look_in_turn(&host).await;
                if let Err(error) = &looked {
                    tracing::info!(%host, error = chain(error), "host check failed");
                }
                service.looked(run, &host, looked.is_err());
            });
        }
    }

    fn looked(&self, run: u64, host: &HostId, failed: bool) {
        if !self.is_running() {
            return;
        }
        let sweep = self.tasks.sweep().looked(run, host, failed);
        if let Some(sweep) = sweep {
            self.publish(LiveMessage::HostSweep { sweep });
            self.ask_next();
        }
    }

    /// Looks at a host when its turn comes.
    async fn look_in_turn(&self, id: &HostId) -> Result<(), CoreError> {
        let _turn = self.tasks.turn().await;
        // One that was forgotten meanwhile is nobody's trouble.
        if self.store.host(id).await?.is_none() {
            return Ok(());
        }
        self.look_and_note(id).await.map(|_| ())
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

    fn told(done: u32, of: u32, failed: u32, running: bool) -> HostSweep {
        HostSweep { done, of, failed, running }
    }

    #[test]
    fn so_many_are_asked_at_once_and_each_end_makes_room() {
        let mut sweep = Sweep::default();
        assert_eq!(sweep.add((0..100).map(host)), told(0, 100, 0, true));
        let mut asked: VecDeque<_> = std::iter::from_fn(|| sweep.next()).collect();
        assert_eq!(asked.len(), AT_ONCE);
        let mut last = HostSweep::default();
        while let Some((run, host)) = asked.pop_front() {
            last = sweep.looked(run, &host, host == self::host(7)).expect("it goes on");
            asked.extend(sweep.next());
            assert!(asked.len() <= AT_ONCE);
        }
        assert_eq!(last, told(100, 100, 1, false));
    }

    #[test]
    fn a_second_press_takes_in_only_what_does_not_wait_already() {
        let mut sweep = Sweep::default();
        sweep.add((0..3).map(host));
        let (run, first) = sweep.next().expect("a host");
        assert_eq!(sweep.add((0..4).map(host)), told(0, 4, 0, true));
        assert_eq!(sweep.looked(run, &first, false), Some(told(1, 4, 0, true)));
        assert_eq!(sweep.add([first].into_iter()), told(1, 5, 0, true), "it was asked before the press");
    }

    #[test]
    fn what_ends_after_a_cancel_counts_no_more() {
        let mut sweep = Sweep::default();
        assert_eq!(sweep.cancel(), None);
        sweep.add((0..3).map(host));
        let (run, first) = sweep.next().expect("a host");
        assert_eq!(sweep.cancel(), Some(told(0, 3, 0, false)));
        assert_eq!((sweep.looked(run, &first, true), sweep.next()), (None, None));
        assert_eq!(sweep.add([host(9)].into_iter()), told(0, 1, 0, true));
        assert_eq!(sweep.looked(run, &first, true), None, "it is of the one before");
    }
}
