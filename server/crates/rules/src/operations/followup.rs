//! Decides whether each application is back, silent or unknown after an operation that can cut clients off.
//!
//! Only a sign of life makes an application back. It is silent only if it had a period before the operation, and the
//! console has since observed a working cluster for several periods without a break.

mod messages;
mod periods;
mod renewals;
mod stops;
#[cfg(test)]
mod tests;

pub use periods::{RevisionTimes, WINDOW_MILLIS, write_period};
pub use renewals::{LeaseReading, Renewals};
pub use stops::Stops;

use quorate_domain::clusters::applications::list::{ApplicationKind, ApplicationList, ListedApplication};
use quorate_domain::keys::Key;
use quorate_domain::operations::followup::ClientRisk;
use quorate_domain::operations::{OperationKind, OperationState, OperationSummary};
use quorate_domain::{ClusterId, OperationId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const MAX_APPLICATIONS: usize = 50;
const PERIODS_UNTIL_SILENT: u64 = 3;
/// How long an application without a period is observed, and the least for any other.
const MIN_WAIT_SECONDS: u64 = 20;
/// A client waits longer between its attempts the longer an outage has lasted. gRPC's backoff ends at two minutes.
const MIN_RECONNECT_SECONDS: u64 = 10;
const MAX_RECONNECT_SECONDS: u64 = 120;
/// The time after which a check of an unreadable cluster ends.
const MAX_UNREADABLE_MILLIS: u64 = 5 * 60_000;
/// How often the read of one application can fail in a working cluster, before its check ends.
const MAX_FAILED_READS: u8 = 3;
/// For how long after an operation its outage can hide the periods from the next sample.
const MAX_INHERITED_AGE_MILLIS: u64 = 10 * 60_000;
/// The TTL of an API server's key in `masterleases/`, which it rewrites every ten seconds.
const API_SERVER_TTL_SECONDS: u32 = 15;
/// A longer TTL would keep a check waiting for hours.
const MAX_LEASE_PERIOD_SECONDS: u32 = 600;

/// The stored check of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Followup {
    pub operation: OperationId,
    pub started_at: Timestamp,
    ended_at: Option<Timestamp>,
    /// The cluster that the applications use. For `restore_new`, that is the source until the operation ends.
    pub cluster: Option<ClusterId>,
    pub stage: Stage,
    risk: ClientRisk,
    applications: Vec<Tracked>,
    is_partial: bool,
    reconnect_seconds: u64,
    continued_by: Option<OperationId>,
    /// Whether the revision goes back under API servers that the operation does not restart.
    #[serde(default)]
    pub leaves_api_servers_stale: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The periods have not been read yet.
    New,
    Sampled,
    /// The operation has ended.
    Checking,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracked {
    pub application: ListedApplication,
    /// The change that is blamed if the application is silent.
    risk: ClientRisk,
    period: Option<Period>,
    /// The Patroni nodes or API servers that ran before the operation.
    instances: BTreeSet<String>,
    /// The instances that have shown a sign of life since.
    alive: BTreeSet<String>,
    /// The keys that still exist, and whose lease has been renewed since.
    renewing: BTreeSet<String>,
    /// The API servers that have shut down since.
    #[serde(default)]
    stopped: BTreeSet<String>,
    /// The position of the first reading. Later writes are signs of life.
    start: Option<i64>,
    state: State,
    is_unreadable: bool,
    #[serde(default)]
    failed_reads: u8,
    was_silent: bool,
}

/// The seconds within which a working application shows a sign of life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Period {
    Writes(u32),
    Lease(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Waiting,
    Wrote,
    Renewed,
    InstancesAlive,
    Silent,
    Dismissed,
    NoPeriod,
    /// Only a lease is renewed, which etcd can permit without a login.
    LeaseOnly,
    /// Kubernetes writes, but not every API server has been seen to restart.
    MayBeStale,
    StaleDismissed,
    Unreadable,
    TakenOver,
}

/// What one poll has found under an application's [`Tracked::directory`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The cluster's revision, or the highest modified index of the v2 keys.
    pub position: i64,
    pub keys: Vec<SeenKey>,
    /// Whether another client has put a key since [`Tracked::watch_from`].
    pub has_write: bool,
    /// Whether this etcd release renews a lease only for a client that may write its keys.
    pub checks_renewals: bool,
    /// The API servers that have shut down since the previous poll.
    pub stopped: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenKey {
    /// The key without the directory.
    pub name: String,
    /// The revision or the index of its last write.
    pub position: i64,
    /// The granted TTL of its lease, if that lease is known to have been renewed.
    pub renewed_ttl: Option<u32>,
}

impl Tracked {
    fn new(application: ListedApplication, risk: ClientRisk) -> Self {
        Self {
            application,
            risk,
            period: None,
            instances: BTreeSet::new(),
            alive: BTreeSet::new(),
            renewing: BTreeSet::new(),
            stopped: BTreeSet::new(),
            start: None,
            state: State::Waiting,
            is_unreadable: false,
            failed_reads: 0,
            was_silent: false,
        }
    }

    /// The applications to read in a sample, which has no verdicts.
    pub fn all(list: &ApplicationList) -> Vec<Self> {
        let sampled = list.all().into_iter().take(MAX_APPLICATIONS);
        sampled.map(|application| Self::new(application, ClientRisk::Data)).collect()
    }

    /// The prefix under which each instance has one key, or the whole folder.
    pub fn directory(&self) -> Key {
        let name: &[u8] = match self.application.kind {
            ApplicationKind::Patroni | ApplicationKind::PatroniV2 => b"members/",
            ApplicationKind::Kubernetes => b"masterleases/",
            ApplicationKind::Folder => b"",
        };
        Key([self.application.prefix.as_bytes(), name].concat())
    }

    pub fn instances(&self) -> &BTreeSet<String> {
        &self.instances
    }

    /// Whether any write under the prefix is a sign of life. `patronictl` writes too, so that never holds for Patroni.
    fn counts_writes(&self) -> bool {
        matches!(self.application.kind, ApplicationKind::Folder | ApplicationKind::Kubernetes)
            && self.instances.is_empty()
    }

    /// The revision from which the prefix must be watched.
    pub fn watch_from(&self) -> Option<i64> {
        self.start.filter(|_| self.counts_writes() && self.state != State::MayBeStale).map(|start| start + 1)
    }

    fn is_polled(&self) -> bool {
        matches!(self.state, State::Waiting | State::Silent | State::MayBeStale)
    }

    fn observe(&mut self, reading: &Reading, leaves_api_servers_stale: bool) {
        // The position falls if the data is replaced by hand, or if v2 keys expire.
        let start = self.start.map_or(reading.position, |start| start.min(reading.position));
        self.start = Some(start);

        let renewing = reading.keys.iter().filter(|key| key.renewed_ttl.is_some() || self.renewing.contains(&key.name));
        self.renewing = renewing.map(|key| key.name.clone()).collect();
        // A Patroni that authentication has locked out renews its lease until it has to write.
        let trusts_renewals = self.risk != ClientRisk::Login || reading.checks_renewals;
        if self.application.kind != ApplicationKind::Folder {
            let alive = reading
                .keys
                .iter()
                .filter(|key| key.position > start || (trusts_renewals && key.renewed_ttl.is_some()));
            self.alive.extend(alive.map(|key| key.name.clone()));
        }

        // Instances are counted, because one can return under another name or address.
        if self.alive.len() >= self.instances.len().max(1) {
            self.state = State::InstancesAlive;
        } else if reading.has_write && self.counts_writes() {
            self.state = State::Wrote;
        } else if self.has_renewed() && trusts_renewals {
            self.state = State::Renewed;
        } else if self.state == State::Silent {
            self.state = self.state_without_sign();
        }

        self.stopped.extend(reading.stopped.iter().cloned());
        let has_restarted = self.stopped.len().min(reading.keys.len()) >= self.instances.len().max(1);
        let is_kubernetes = self.application.kind == ApplicationKind::Kubernetes;
        if leaves_api_servers_stale && is_kubernetes && !self.is_polled() && !has_restarted {
            (self.state, self.was_silent) = (State::MayBeStale, true);
        }
    }

    /// Whether a folder has a renewed lease, or each instance that has not written has one.
    fn has_renewed(&self) -> bool {
        self.alive.union(&self.renewing).count() >= self.instances.len().max(1)
    }

    fn wait_seconds(&self) -> u64 {
        let period = self.period.map_or(0, |(Period::Writes(seconds) | Period::Lease(seconds))| u64::from(seconds));
        (PERIODS_UNTIL_SILENT * period).max(MIN_WAIT_SECONDS)
    }

    fn state_without_sign(&self) -> State {
        match self.period {
            _ if self.is_unreadable && self.state == State::Waiting => State::Unreadable,
            None | Some(Period::Lease(_)) if self.has_renewed() => State::LeaseOnly,
            None => State::NoPeriod,
            Some(_) => State::Silent,
        }
    }
}

impl Followup {
    pub fn new(operation: OperationId, risk: ClientRisk, cluster: Option<ClusterId>, started_at: Timestamp) -> Self {
        Self {
            operation,
            started_at,
            ended_at: None,
            cluster,
            stage: Stage::New,
            risk,
            applications: Vec::new(),
            is_partial: true,
            reconnect_seconds: MIN_RECONNECT_SECONDS,
            continued_by: None,
            leaves_api_servers_stale: false,
        }
    }

    /// Sets the applications from before the change. A Patroni cluster with nodes is expected back.
    pub fn expect(&mut self, list: &ApplicationList) {
        self.applications.clear();
        self.add(list);
        for cluster in list.patroni.iter().filter(|cluster| !cluster.nodes.is_empty()) {
            let kind = if cluster.scope.uses_v2_api { ApplicationKind::PatroniV2 } else { ApplicationKind::Patroni };
            let application = ListedApplication { kind, prefix: Key::raw(&cluster.scope.prefix()) };
            let nodes = cluster.nodes.iter().map(|node| node.name.clone()).collect();
            self.expect_instances(&application, nodes, cluster.scope.ttl);
        }
    }

    /// Adds applications without a period. Restored keys do not show that their owner still runs.
    pub fn add(&mut self, list: &ApplicationList) {
        self.is_partial = list.is_partial;
        for application in list.all() {
            if self.find(&application).is_none() {
                self.applications.push(Tracked::new(application, self.risk));
            }
        }
        self.is_partial |= self.applications.len() > MAX_APPLICATIONS;
        self.applications.truncate(MAX_APPLICATIONS);
    }

    /// Whether the cluster can have applications after the operation that it did not show before.
    pub fn needs_second_list(&self) -> bool {
        self.is_partial || matches!(self.risk, ClientRisk::Data | ClientRisk::NewCluster)
    }

    pub fn expect_api_servers(&mut self, application: &ListedApplication, addresses: BTreeSet<String>) {
        self.expect_instances(application, addresses, API_SERVER_TTL_SECONDS);
    }

    fn expect_instances(&mut self, application: &ListedApplication, names: BTreeSet<String>, ttl: u32) {
        if let Some(tracked) = self.find(application).filter(|_| !names.is_empty()) {
            (tracked.instances, tracked.period) = (names, Some(Period::Lease(ttl)));
        }
    }

    /// The prefixes whose period can only come from their earlier writes and leases.
    pub fn prefixes_to_sample(&self) -> Vec<Key> {
        let sampled = self.applications.iter().filter(|tracked| tracked.counts_writes());
        sampled.map(|tracked| tracked.application.prefix.clone()).collect()
    }

    /// Regular writes take precedence over a lease, because they also show that a login works.
    pub fn set_period(&mut self, prefix: &Key, period: Period) {
        for tracked in self.applications.iter_mut().filter(|tracked| tracked.application.prefix == *prefix) {
            let is_better = match period {
                Period::Writes(_) => true,
                Period::Lease(ttl) => tracked.period.is_none() && ttl <= MAX_LEASE_PERIOD_SECONDS,
            };
            if is_better && tracked.counts_writes() && tracked.state == State::Waiting {
                tracked.period = Some(period);
            }
        }
    }

    /// Keeps the periods of the applications that were back after a recent operation, such as the restore before a
    /// revert. Its outage has interrupted their writes.
    pub fn inherit_periods(&mut self, earlier: &Self) {
        if earlier.ended_at.is_none_or(|at| self.started_at.since(at) > MAX_INHERITED_AGE_MILLIS) {
            return;
        }
        for tracked in &earlier.applications {
            if let (State::Wrote | State::Renewed, Some(period)) = (tracked.state, tracked.period) {
                self.set_period(&tracked.application.prefix, period);
            }
        }
    }

    /// Starts the check, because `ended` has ended.
    pub fn begin(&mut self, ended: &OperationSummary) {
        // The outage before a recovery is not part of the operation.
        let outage_seconds = match OperationKind::parse(&ended.kind) {
            Some(OperationKind::RescueCluster) => MAX_RECONNECT_SECONDS,
            _ => ended.updated_at.since(ended.started_at) / 1000,
        };
        self.reconnect_seconds = outage_seconds.clamp(MIN_RECONNECT_SECONDS, MAX_RECONNECT_SECONDS);
        (self.stage, self.ended_at) = (Stage::Checking, Some(ended.updated_at));
        self.cluster.clone_from(&ended.cluster);

        if ended.state == OperationState::RolledBack {
            match self.risk {
                ClientRisk::Data => self.leaves_api_servers_stale = false,
                // The clients never had to move.
                ClientRisk::NewCluster => (self.applications, self.cluster) = (Vec::new(), None),
                _ => self.risk = ClientRisk::Rollback,
            }
            let risk = self.risk;
            self.applications.iter_mut().for_each(|tracked| tracked.risk = risk);
        }
    }

    /// Takes over what `earlier` still waits for. Those applications were not active before this operation, so only
    /// the earlier check knows their periods and instances.
    pub fn take_over(&mut self, earlier: &mut Self) {
        for open in earlier.applications.iter_mut().filter(|tracked| tracked.is_polled()) {
            let mut next = Tracked::new(open.application.clone(), self.risk);
            (next.period, next.instances) = (open.period, open.instances.clone());
            if !self.leaves_api_servers_stale {
                next.stopped.clone_from(&open.stopped);
            }
            if open.was_silent && self.risk != ClientRisk::NewCluster {
                (next.risk, next.was_silent) = (open.risk, true);
            }
            match self.applications.iter().position(|own| own.application == open.application) {
                Some(index) => {
                    let own = &self.applications[index];
                    if own.period.is_some() && own.instances.len() >= next.instances.len() {
                        (next.period, next.instances) = (own.period, own.instances.clone());
                    }
                    self.applications[index] = next;
                }
                None if next.period.is_some() => self.applications.push(next),
                None => {}
            }
            if open.application.kind == ApplicationKind::Kubernetes {
                self.leaves_api_servers_stale |= earlier.leaves_api_servers_stale;
            }
            open.state = State::TakenOver;
            earlier.continued_by = Some(self.operation.clone());
        }
    }

    fn find(&mut self, application: &ListedApplication) -> Option<&mut Tracked> {
        self.applications.iter_mut().find(|tracked| tracked.application == *application)
    }

    /// The applications that are waiting, silent or stale.
    pub fn polled(&self) -> Vec<Tracked> {
        self.applications.iter().filter(|tracked| tracked.is_polled()).cloned().collect()
    }

    /// Applies one poll, with a reading for each of [`Self::polled`] unless its keys could not be read.
    /// `observed_millis` is the time for which the polls have succeeded without a break.
    pub fn observe(&mut self, readings: &[Option<Reading>], observed_millis: u64) {
        let polled = self.applications.iter_mut().filter(|tracked| tracked.is_polled());
        for (tracked, reading) in polled.zip(readings) {
            // The first poll after a break cannot show what happened during it.
            let is_stale = tracked.is_unreadable && tracked.state == State::Silent && observed_millis == 0;
            tracked.is_unreadable = reading.is_none() || is_stale;
            if let Some(reading) = reading {
                tracked.observe(reading, self.leaves_api_servers_stale);
            } else if tracked.state == State::Waiting {
                tracked.failed_reads += 1;
                if tracked.failed_reads >= MAX_FAILED_READS {
                    tracked.state = State::Unreadable;
                }
            }
            let is_overdue = observed_millis >= 1000 * (tracked.wait_seconds() + self.reconnect_seconds);
            if tracked.state == State::Waiting && is_overdue {
                tracked.state = tracked.state_without_sign();
                tracked.was_silent = tracked.state == State::Silent;
            }
        }
    }

    /// Records that the cluster has been unreadable, or closed to clients, for `millis`.
    pub fn miss(&mut self, millis: u64) {
        for tracked in self.applications.iter_mut().filter(|tracked| tracked.is_polled()) {
            tracked.is_unreadable = true;
            if tracked.state == State::Waiting && millis >= MAX_UNREADABLE_MILLIS {
                tracked.state = State::Unreadable;
            }
        }
    }

    /// Ends the check, because the cluster is no longer registered.
    pub fn abandon(&mut self) {
        let polled = self.applications.iter_mut().filter(|tracked| tracked.is_polled());
        polled.for_each(|tracked| tracked.state = State::Unreadable);
    }

    pub fn dismiss(&mut self) {
        for tracked in &mut self.applications {
            tracked.state = match tracked.state {
                State::Silent => State::Dismissed,
                State::MayBeStale => State::StaleDismissed,
                other => other,
            };
        }
    }

    /// Whether slow polls could miss the shutdown of an API server.
    pub fn awaits_restart(&self) -> bool {
        self.applications.iter().any(|tracked| tracked.state == State::MayBeStale && !tracked.alive.is_empty())
    }

    pub fn is_waiting(&self) -> bool {
        self.stage != Stage::Checking || self.applications.iter().any(|tracked| tracked.state == State::Waiting)
    }

    /// Whether there is still work to do.
    pub fn is_open(&self) -> bool {
        self.stage != Stage::Checking || self.applications.iter().any(Tracked::is_polled)
    }

    /// Whether an application that was silent has no verdict now, so that its alert must not resolve.
    pub fn is_undecided(&self) -> bool {
        let is_undecided = |tracked: &Tracked| tracked.state == State::Waiting || tracked.is_unreadable;
        self.applications.iter().any(|tracked| tracked.was_silent && tracked.is_polled() && is_undecided(tracked))
    }
}
