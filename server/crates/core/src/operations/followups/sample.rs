//! Learns the periods of the applications from the time before an operation. No plan or operation waits for it.

use super::reader::{CALL_TIMEOUT, Reader, first_keys, name_in, prefix_watch};
use crate::error::CoreError;
use crate::live::{EndpointResolver, MemberAddress};
use crate::operations::Operations;
use futures::future::join_all;
use quorate_domain::clusters::MemberRole;
use quorate_domain::clusters::applications::list::{ApplicationKind, ApplicationList};
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Timestamp};
use quorate_etcd::{MemberClient, WatchEnd};
use quorate_operations::Plan;
use quorate_rules::operations::followup::{Followup, Period, RevisionTimes, Tracked, WINDOW_MILLIS, write_period};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// After this time, the cluster may already show the effects of the operation.
const MAX_SAMPLE_DELAY_MILLIS: u64 = 30_000;
/// An older log says nothing about the applications that run today.
const MAX_LOG_AGE_MILLIS: u64 = 24 * 3_600_000;
const LOG_TIMEOUT: Duration = Duration::from_secs(10);
const LEASE_SAMPLE_TIME: Duration = Duration::from_secs(30);
const LEASE_SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a renewal shows that its application is running.
const MAX_RENEWAL_AGE: Duration = Duration::from_secs(120);

/// Leases have no history, so they are sampled beside the plan and the operation's first steps.
#[derive(Default)]
pub(super) struct LeaseSamples {
    started: HashMap<ClusterId, Instant>,
    /// When a lease in a folder was seen renewed, and its TTL.
    renewed: HashMap<(ClusterId, Key), (Instant, u32)>,
}

fn locked(samples: &Mutex<LeaseSamples>) -> MutexGuard<'_, LeaseSamples> {
    let mut samples = samples.lock().unwrap_or_else(PoisonError::into_inner);
    samples.started.retain(|_, at| at.elapsed() < LEASE_SAMPLE_TIME);
    samples.renewed.retain(|_, (at, _)| at.elapsed() < MAX_RENEWAL_AGE);
    samples
}

#[quorate_macros::boxed_futures]
impl Operations {
    /// Starts to sample the leases if the applications will be checked after `plan`, unless a sample is running.
    pub(in crate::operations) async fn start_lease_sample(&self, plan: &Plan) -> Result<(), CoreError> {
        let Some((_, Some(cluster))) = self.clients_at_risk(plan).await? else { return Ok(()) };
        let mut samples = locked(&self.followups.lease_samples);
        if samples.started.contains_key(&cluster) {
            return Ok(());
        }
        samples.started.insert(cluster.clone(), Instant::now());

        let service = self.clone();
        let sample = async move { timeout(LEASE_SAMPLE_TIME, service.sample_leases(&cluster)).await };
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(sample));
        Ok(())
    }

    async fn sample_leases(&self, cluster: &ClusterId) -> Option<()> {
        let client = self.live().ok()?.voter_clients(cluster).into_iter().next()?;
        let folders = self.engine().ok()?.planner().applications(cluster).await.folders;
        let mut open = Tracked::all(&ApplicationList { folders, ..ApplicationList::default() });

        let mut reader = Reader::new(self.store.clone(), self.keys.clone(), cluster.clone(), client);
        loop {
            let readings = reader.read(&open).await?;
            for (tracked, reading) in std::mem::take(&mut open).into_iter().zip(readings) {
                let keys = reading.unwrap_or_default().keys;
                if let Some(ttl) = keys.iter().filter_map(|key| key.renewed_ttl).max() {
                    let folder = (cluster.clone(), tracked.application.prefix);
                    locked(&self.followups.lease_samples).renewed.insert(folder, (Instant::now(), ttl));
                } else if !keys.is_empty() {
                    open.push(tracked);
                }
            }
            sleep(LEASE_SAMPLE_INTERVAL).await;
        }
    }

    pub(super) fn add_lease_periods(&self, record: &mut Followup) {
        let samples = locked(&self.followups.lease_samples);
        for ((cluster, prefix), (_, ttl)) in &samples.renewed {
            if record.cluster.as_ref() == Some(cluster) {
                record.set_period(prefix, Period::Lease(*ttl));
            }
        }
    }

    /// Lists the applications, and reads their instances and their earlier writes.
    pub(super) async fn sample_applications(&self, record: &mut Followup) -> Result<(), CoreError> {
        let Some(cluster) = record.cluster.clone() else { return Ok(()) };
        let mut client = None;
        if self.clock.now().since(record.started_at) < MAX_SAMPLE_DELAY_MILLIS {
            let list = self.engine()?.planner().applications(&cluster).await;
            record.expect(&list);
            if !list.kubernetes.is_empty() || !list.folders.is_empty() {
                client = timeout(CALL_TIMEOUT, self.connect_to_any_member(&cluster)).await.ok().flatten();
            }
        }
        for tracked in record.polled() {
            let directory = tracked.directory();
            if tracked.application.kind == ApplicationKind::Kubernetes
                && let Some(client) = &client
                && let Ok(pairs) = first_keys(client, &directory).await
            {
                let addresses = pairs.iter().map(|pair| name_in(&directory, pair)).collect();
                record.expect_api_servers(&tracked.application, addresses);
            }
        }

        let (prefixes, end) = (record.prefixes_to_sample(), record.started_at);
        if prefixes.is_empty() {
            return Ok(());
        }
        if let Some(earlier) = self.store.previous_followup(&cluster, &record.operation).await? {
            record.inherit_periods(&earlier);
        }
        let own = self.store.key_write_revisions(&cluster).await?;
        let has_quorum = self.clusters.latest_view(&cluster).is_ok_and(|view| view.tolerance.has_quorum());
        let times = RevisionTimes::new(&self.live()?.revisions(&cluster), end, has_quorum);
        let periods = match client.zip(times) {
            Some((client, times)) => {
                let mut reads = Vec::new();
                for prefix in &prefixes {
                    reads.push(period_in_history(&client, prefix, times.clone(), &own));
                }
                join_all(reads).await
            }
            None => self.periods_in_log(&cluster, &prefixes, end, &own).await.unwrap_or_default(),
        };
        for (prefix, period) in prefixes.iter().zip(periods) {
            if let Some(seconds) = period {
                record.set_period(prefix, Period::Writes(seconds));
            }
        }
        Ok(())
    }

    /// A member without quorum still serves its keys and its history.
    async fn connect_to_any_member(&self, cluster: &ClusterId) -> Option<MemberClient> {
        let view = self.clusters.latest_view(cluster).ok()?;
        let record = self.clusters.load_cluster_record(cluster).await.ok()?;
        let responding = view.members.iter().filter(|member| !member.poll_failed());
        let member = responding.max_by_key(|member| (member.role == MemberRole::Voter, member.is_healthy()))?;
        let (name, host) = (member.name.clone(), member.host.clone());
        let address = MemberAddress { name, host, client_urls: member.client_urls.clone() };
        MemberClient::connect(&EndpointResolver::endpoint(&self.clusters, &record, &address).await.ok()?).ok()
    }

    async fn periods_in_log(
        &self,
        cluster: &ClusterId,
        prefixes: &[Key],
        end: Timestamp,
        own: &BTreeSet<i64>,
    ) -> Option<Vec<Option<u32>>> {
        let log = timeout(LOG_TIMEOUT, self.backups.recent_writes(cluster, prefixes, WINDOW_MILLIS)).await.ok()??;
        if end.since(log.until) > MAX_LOG_AGE_MILLIS {
            return None;
        }
        let (from, to) = (log.until.plus_millis(-WINDOW_MILLIS), log.until.min(end));
        let period = |puts: Vec<(i64, Timestamp)>| {
            let foreign = puts.into_iter().filter(|(revision, _)| !own.contains(revision));
            write_period(from, to, &Vec::from_iter(foreign.map(|(_, at)| at)))
        };
        Some(log.puts.into_iter().map(period).collect())
    }
}

/// Replays the puts under `prefix`. A replay that is cut short looks like a writer that has stopped, and gives no period.
async fn period_in_history(
    client: &MemberClient,
    prefix: &Key,
    mut times: RevisionTimes,
    own: &BTreeSet<i64>,
) -> Option<u32> {
    let deadline = Instant::now() + CALL_TIMEOUT;
    loop {
        let mut puts = Vec::new();
        match timeout_at(deadline, replay_puts(client, prefix, times.revisions(), &mut puts)).await {
            Ok(Err(WatchEnd::Compacted(oldest))) => times = times.since(oldest)?,
            _ => {
                puts.retain(|revision| !own.contains(revision));
                return times.period(&puts);
            }
        }
    }
}

async fn replay_puts(
    client: &MemberClient,
    prefix: &Key,
    (first, last): (i64, i64),
    puts: &mut Vec<i64>,
) -> Result<(), WatchEnd> {
    if first > last {
        return Ok(());
    }
    let range = prefix_watch(prefix, first);
    let mut watch = client.watch(&range, CALL_TIMEOUT).await?;
    loop {
        let batch = watch.next().await?;
        puts.extend(batch.events.iter().filter(|event| !event.deleted).map(|event| event.pair.mod_revision));
        if batch.revision >= last {
            return Ok(());
        }
    }
}
