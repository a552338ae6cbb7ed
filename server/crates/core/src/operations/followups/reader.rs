//! Reads the signs of life of applications through one member. A reader is dropped when that member fails, so
//! that its evidence has no gap.

use crate::keys::Keys;
use quorate_domain::ClusterId;
use quorate_domain::clusters::applications::list::ApplicationKind;
use quorate_domain::keys::Key;
use quorate_etcd::{EtcdError, MemberClient, Pair, Range, RangeEnd, WatchEnd, WatchRange};
use quorate_rules::clusters::patroni::etcd_requires_login_for_lease_renewal;
use quorate_rules::operations::followup::{LeaseReading, Reading, Renewals, SeenKey, Stops, Tracked};
use quorate_store::Store;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_KEYS: i64 = 100;
const MAX_LEASES_PER_FOLDER: usize = 5;

pub(super) struct Reader {
    store: Store,
    keys: Keys,
    cluster: ClusterId,
    client: MemberClient,
    created: Instant,
    /// When the latest reading of the leases began.
    leases_read_at: Instant,
    renewals: Renewals,
    stops: BTreeMap<Key, Stops>,
    /// One key for each lease in a folder. A large folder is expensive to list, and the watch reports its new keys.
    leased_keys: BTreeMap<Key, Vec<Pair>>,
    /// Each set has one task, which ends at the first write. Dropping the set cancels the watch.
    watches: BTreeMap<Key, JoinSet<Option<()>>>,
}

/// The first keys under `prefix`, with their leases and without their values.
pub(super) async fn first_keys(client: &MemberClient, prefix: &Key) -> Result<Vec<Pair>, EtcdError> {
    let (from, end) = (prefix.0.clone(), RangeEnd::of_prefix(prefix.as_bytes()));
    let range = Range { from, end, limit: MAX_KEYS, keys_only: true, serializable: true, ..Range::default() };
    let mut page = client.range(&range, CALL_TIMEOUT).await?;
    if !page.pairs.is_empty() && client.keys_only_omits_leases(CALL_TIMEOUT).await {
        client.fill_lease_ids(&range, &mut page, CALL_TIMEOUT).await?;
    }
    Ok(page.pairs)
}

pub(super) fn name_in(directory: &Key, pair: &Pair) -> String {
    String::from_utf8_lossy(pair.key.strip_prefix(directory.as_bytes()).unwrap_or_default()).into_owned()
}

pub(super) fn prefix_watch(prefix: &Key, start: i64) -> WatchRange {
    WatchRange { from: prefix.0.clone(), end: RangeEnd::of_prefix(prefix.as_bytes()), start, with_prev_kv: false }
}

#[quorate_macros::boxed_futures]
impl Reader {
    pub(super) fn new(store: Store, keys: Keys, cluster: ClusterId, client: MemberClient) -> Self {
        let (stops, leased_keys, watches) = Default::default();
        let (created, renewals) = (Instant::now(), Renewals::default());
        Self { store, keys, cluster, client, created, leases_read_at: created, renewals, stops, leased_keys, watches }
    }

    /// Returns a reading for each application whose keys are readable, or `None` if the member does not serve
    /// clients throughout.
    pub(super) async fn read(&mut self, applications: &[Tracked]) -> Option<Vec<Option<Reading>>> {
        let probe = &applications.first()?.application.prefix;
        let (revision, term, checks_renewals) = self.position(probe).await?;

        let (mut pages, mut leases) = (Vec::new(), BTreeSet::new());
        for tracked in applications {
            // The second position shows whether the member has failed, or only this read.
            let page = self.keys(tracked).await.ok();
            for pair in page.iter().flatten() {
                leases.insert(pair.lease);
            }
            pages.push(page);
        }
        leases.remove(&0);
        let leases = self.read_leases(leases).await.ok()?;
        if self.position(probe).await?.1 != term {
            return None;
        }
        let renewed = self.renewals.observe(term, &leases);

        self.watches.retain(|prefix, _| applications.iter().any(|tracked| tracked.application.prefix == *prefix));
        let mut readings = Vec::new();
        for (tracked, page) in applications.iter().zip(pages) {
            if tracked.application.kind == ApplicationKind::PatroniV2 {
                readings.push(self.read_v2(tracked).await);
                continue;
            }
            let Some(page) = page else {
                readings.push(None);
                continue;
            };
            let directory = tracked.directory();
            let seen = |pair: &Pair| {
                let lease = leases.iter().find(|lease| lease.id == pair.lease && renewed.contains(&lease.id));
                let renewed_ttl = lease.and_then(|lease| u32::try_from(lease.granted_seconds).ok());
                SeenKey { name: name_in(&directory, pair), position: pair.mod_revision, renewed_ttl }
            };
            let (keys, stopped) = (page.iter().map(seen).collect(), self.stopped_api_servers(tracked, &page, &leases));
            readings.push(self.has_write(tracked).map(|has_write| Reading {
                position: revision,
                keys,
                has_write,
                checks_renewals,
                stopped,
            }));
        }
        Some(readings)
    }

    fn stopped_api_servers(&mut self, tracked: &Tracked, page: &[Pair], leases: &[LeaseReading]) -> Vec<String> {
        if tracked.application.kind != ApplicationKind::Kubernetes {
            return Vec::new();
        }
        let lease = |pair: &Pair| leases.iter().find(|lease| lease.id == pair.lease);
        let keys = Vec::from_iter(page.iter().map(|pair| ((pair.key.clone(), pair.create_revision), lease(pair))));
        let now = self.millis();
        let stopped = self.stops.entry(tracked.directory()).or_default().observe(&keys, now);
        stopped.iter().map(|key| String::from_utf8_lossy(key).into_owned()).collect()
    }

    /// The revision, the Raft term, and whether the member checks renewals. The read is linearizable, so it fails on a
    /// member that is cut off.
    async fn position(&self, probe: &Key) -> Option<(i64, u64, bool)> {
        let range = Range { count_only: true, ..Range::single(probe.0.clone()) };
        // etcd checks the permission only after it has confirmed the quorum.
        if self.client.range(&range, CALL_TIMEOUT).await.is_err_and(|error| !error.is_denied()) {
            return None;
        }
        let reply = self.client.status(CALL_TIMEOUT).await.ok()?;
        let checks_renewals = reply.status.version.parse().is_ok_and(etcd_requires_login_for_lease_renewal);
        // During an alarm, no client can write.
        reply.alarms().is_empty().then_some((
            reply.status.revision.0.cast_signed(),
            reply.status.raft_term.0,
            checks_renewals,
        ))
    }

    async fn keys(&mut self, tracked: &Tracked) -> Result<Vec<Pair>, EtcdError> {
        let directory = tracked.directory();
        match tracked.application.kind {
            ApplicationKind::PatroniV2 => Ok(Vec::new()),
            ApplicationKind::Patroni | ApplicationKind::Kubernetes => self.instance_keys(&directory).await,
            ApplicationKind::Folder => {
                if let Some(known) = self.leased_keys.get(&directory) {
                    return Ok(known.clone());
                }
                let mut pairs = first_keys(&self.client, &directory).await?;
                let mut leases = BTreeSet::from([0]);
                pairs.retain(|pair| leases.insert(pair.lease));
                pairs.truncate(MAX_LEASES_PER_FOLDER);
                self.leased_keys.insert(directory, pairs.clone());
                Ok(pairs)
            }
        }
    }

    /// A key that the console wrote last gets the revision 0, so that this write is no sign of life.
    async fn instance_keys(&self, directory: &Key) -> Result<Vec<Pair>, EtcdError> {
        let (from, end) = (directory.0.clone(), RangeEnd::of_prefix(directory.as_bytes()));
        let range = Range { from, end, limit: MAX_KEYS, serializable: true, ..Range::default() };
        let mut pairs = self.client.range(&range, CALL_TIMEOUT).await?.pairs;
        for pair in &mut pairs {
            if !is_foreign(&self.store, &self.cluster, pair).await {
                pair.mod_revision = 0;
            }
        }
        Ok(pairs)
    }

    /// Omits the leases that the console has renewed, so that their next reading is not compared with an earlier one.
    async fn read_leases(&mut self, ids: BTreeSet<i64>) -> Result<Vec<LeaseReading>, EtcdError> {
        let previous = std::mem::replace(&mut self.leases_read_at, Instant::now());
        let mut readings = Vec::new();
        for id in ids {
            let asked_at = self.millis();
            let lease = self.client.lease(id, false, CALL_TIMEOUT).await?;
            let (remaining_seconds, granted_seconds, answered_at) = (lease.ttl, lease.granted, self.millis());
            readings.push(LeaseReading { id, remaining_seconds, granted_seconds, asked_at, answered_at });
        }
        readings.retain(|lease| !self.keys.has_renewed_lease(&self.cluster, lease.id, previous));
        Ok(readings)
    }

    fn millis(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }

    /// Patroni rewrites each member key in every cycle. Without known nodes, the directory stands for any of them.
    async fn read_v2(&self, tracked: &Tracked) -> Option<Reading> {
        let directory = String::from_utf8(tracked.directory().0).ok()?;
        let mut names = Vec::from_iter(tracked.instances().clone());
        if names.is_empty() {
            names.push(String::new());
        }

        let mut reading = Reading::default();
        for name in names {
            let key = format!("{directory}{name}");
            let position = self.client.v2_modified_index(&key, CALL_TIMEOUT).await?.cast_signed();
            reading.position = reading.position.max(position);
            reading.keys.push(SeenKey { name, position, renewed_ttl: None });
        }
        Some(reading)
    }

    /// Starts the application's watch if it needs one. `None` if the watch has failed.
    fn has_write(&mut self, tracked: &Tracked) -> Option<bool> {
        let (prefix, Some(start)) = (&tracked.application.prefix, tracked.watch_from()) else { return Some(false) };
        let watch = self.watches.entry(prefix.clone()).or_default();
        if watch.is_empty() {
            let range = prefix_watch(prefix, start);
            watch.spawn(wait_for_write(self.store.clone(), self.cluster.clone(), self.client.clone(), range));
        }
        match watch.try_join_next() {
            Some(ended) => ended.ok().flatten().map(|()| true),
            None => Some(false),
        }
    }
}

/// Returns at the first put that is not the console's own, or with `None` if the watch fails.
async fn wait_for_write(store: Store, cluster: ClusterId, client: MemberClient, mut range: WatchRange) -> Option<()> {
    loop {
        match watch_for_write(&store, &cluster, &client, &range).await {
            Ok(()) => return Some(()),
            Err(WatchEnd::Compacted(oldest)) if oldest > range.start => range.start = oldest,
            Err(_) => return None,
        }
    }
}

async fn watch_for_write(
    store: &Store,
    cluster: &ClusterId,
    client: &MemberClient,
    range: &WatchRange,
) -> Result<(), WatchEnd> {
    let (mut watch, mut examined) = (client.watch(range, CALL_TIMEOUT).await?, 0);
    loop {
        for event in watch.next().await?.events {
            // A transaction has one author.
            if event.deleted || event.pair.mod_revision == examined {
                continue;
            }
            examined = event.pair.mod_revision;
            if is_foreign(store, cluster, &event.pair).await {
                return Ok(());
            }
        }
    }
}

/// Whether a client other than the console has put this version of the key.
async fn is_foreign(store: &Store, cluster: &ClusterId, pair: &Pair) -> bool {
    let version = [(pair.mod_revision, Some(pair.value.as_slice()))];
    let own = store.key_writes(cluster, &pair.key, &version).await;
    own.is_ok_and(|writes| writes.iter().all(Vec::is_empty))
}
