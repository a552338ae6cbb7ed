//! Keys: browsing, editing, import and export. Both the console's key rules and etcd's permissions apply. Revealing a
//! masked value is audited, and audit records never contain values.

mod applications;
mod browse;
mod bulk_access;
pub(crate) mod client;
mod closed;
mod compare;
mod deletions;
mod differences;
mod edit;
mod etcd_users;
mod export;
mod files;
mod follow;
mod history;
mod kubernetes;
mod leases;
mod masked;
mod members;
mod opened;
mod own_renewals;
mod preview;
mod recorded;
mod revision_history;
mod rules;
mod settings;
mod space;
mod stored_files;
mod undo;
mod usage;
mod values;

pub(crate) use self::opened::OpenedSnapshotRegistry;
pub(crate) use bulk_access::{KeyLocation, key_locations};
pub use edit::MovePermit;
pub use etcd_users::EtcdAuthChange;
pub use export::{Export, ExportQuery};
pub(crate) use files::KEY_FILE_RETENTION_MILLIS;
pub use quorate_keys::files::FileFormat;
pub use stored_files::KeyFileDownload;

use crate::audit::Audit;
use crate::auth::Auth;
use crate::backups::Backups;
use crate::clusters::Clusters;
use crate::context::area;
use crate::error::CoreError;
use crate::pki::Pki;
use client::KeyClientCache;
use quorate_domain::ClusterId;
use quorate_keys::{IndexMaintainer, IndexMemoryBudget};
use rules::EtcdGrantCache;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const INDEX_IDLE_TIMEOUT: Duration = Duration::from_secs(600);

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, CoreError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| CoreError::internal_with_source("the key processing task failed", e))
}

area! {
    /// The keys of clusters and of opened snapshots.
    Keys { audit: Audit, auth: Auth, clusters: Clusters, pki: Pki, backups: Backups, opened: Arc<OpenedSnapshotRegistry>, budget: Arc<IndexMemoryBudget> }
    state { caches: KeyCaches, planner: OnceLock<quorate_operations::Planner>, application_changes: tokio::sync::Mutex<()> }
}

#[derive(Default)]
struct KeyCaches {
    clients: KeyClientCache,
    deletions: deletions::DeletionTrackers,
    etcd_grants: EtcdGrantCache,
    indexes: IdleCache<IndexMaintainer>,
    own_renewals: own_renewals::OwnRenewals,
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Drops the connections, permissions and index of a cluster.
    pub(crate) fn evict_cluster(&self, cluster: &ClusterId) {
        self.caches.indexes.remove(cluster);
        self.caches.etcd_grants.evict_cluster(cluster);
        self.caches.clients.evict_cluster(cluster);
        self.caches.deletions.lock().remove(cluster);
    }

    pub(crate) async fn shutdown(&self) {
        self.caches.indexes.close();
        self.caches.deletions.lock().clear();
        for etcd in self.opened.close() {
            if let Err(error) = etcd.stop().await {
                tracing::warn!(%error, "could not remove a temporary etcd");
            }
        }
    }
}

/// One value per cluster, evicted when it is idle. Dropping a value stops its background work.
struct IdleCache<T>(Mutex<IdleCacheState<T>>);

struct IdleCacheState<T> {
    entries: BTreeMap<ClusterId, (Arc<T>, Instant)>,
    closed: bool,
}

impl<T> Default for IdleCache<T> {
    fn default() -> Self {
        Self(Mutex::new(IdleCacheState { entries: BTreeMap::new(), closed: false }))
    }
}

impl<T> IdleCache<T> {
    /// Returns the cluster's value, creating it if necessary, and marks it as used at `now`. Returns `None` after
    /// `close`.
    fn get_or_create(&self, cluster: &ClusterId, now: Instant, create: impl FnOnce() -> T) -> Option<Arc<T>> {
        let mut inner = self.inner();
        if inner.closed {
            return None;
        }
        let (value, last_used) = inner.entries.entry(cluster.clone()).or_insert_with(|| (Arc::new(create()), now));
        *last_used = now;
        Some(value.clone())
    }

    /// Returns the cluster's value without marking it as used.
    fn peek(&self, cluster: &ClusterId) -> Option<Arc<T>> {
        self.inner().entries.get(cluster).map(|(value, _)| value.clone())
    }

    fn evict_idle(&self, now: Instant) {
        self.inner().entries.retain(|_, (_, last_used)| now.duration_since(*last_used) < INDEX_IDLE_TIMEOUT);
    }

    fn remove(&self, cluster: &ClusterId) {
        self.inner().entries.remove(cluster);
    }

    /// Drops all values and prevents new ones, because a request can still arrive during shutdown.
    fn close(&self) {
        let mut inner = self.inner();
        inner.entries.clear();
        inner.closed = true;
    }

    fn inner(&self) -> MutexGuard<'_, IdleCacheState<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(n: u8) -> ClusterId {
        ClusterId::from_random([n; 10])
    }

    #[test]
    fn idle_cache_evicts_unused_entries_and_recreates_them_on_demand() {
        let (cache, start) = (IdleCache::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let first = cache.get_or_create(&cluster(1), at(0), || 1).expect("open");
        cache.get_or_create(&cluster(2), at(500), || 2).expect("open");
        cache.evict_idle(at(599));
        assert_eq!(cache.get_or_create(&cluster(1), at(599), || 3).expect("open"), first, "the entry is still cached");
        cache.evict_idle(at(1100));
        assert!(cache.peek(&cluster(1)).is_some() && cache.peek(&cluster(2)).is_none());
        assert_eq!(*cache.get_or_create(&cluster(2), at(1100), || 4).expect("open"), 4);
        cache.remove(&cluster(2));
        assert!(cache.peek(&cluster(2)).is_none());
    }

    #[test]
    fn closed_idle_cache_drops_its_entries_and_creates_no_new_entries() {
        let cache = IdleCache::default();
        cache.get_or_create(&cluster(1), Instant::now(), || 1).expect("open");
        cache.close();
        assert!(cache.peek(&cluster(1)).is_none());
        assert!(cache.get_or_create(&cluster(1), Instant::now(), || 2).is_none());
    }
}
