//! Keys: browsing, editing, import and export. Both the console's key rules and etcd's permissions apply. Revealing a
//! masked value is audited, and audit records never contain values.

mod browse;
pub(crate) mod client;
mod compare;
mod edit;
mod etcd_users;
mod export;
mod files;
mod follow;
mod history;
mod kept;
mod lately;
mod leases;
mod members;
mod opened;
mod preview;
mod rules;
mod settings;
mod undo;
mod usage;
mod values;
mod work;

pub(crate) use self::opened::Opened;
pub use edit::MovePermit;
pub use etcd_users::EtcdChange;
pub use export::{Export, ExportQuery};
pub(crate) use files::KEPT_MILLIS;
pub use kept::Download;
pub use quorate_keys::files::FileFormat;
pub(crate) use work::{KeyPlace, places};

use crate::{audit::Audit, auth::Auth, backups::Backups, clusters::Clusters, context::area, error::CoreError};
use client::Clients;
use quorate_domain::ClusterId;
use quorate_keys::{Budget, Keeper};
use rules::Granted;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// For how long an index is kept after somebody looked.
const KEPT: Duration = Duration::from_secs(600);

/// Work that may take longer than a task of the runtime should.
async fn unhurried<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, CoreError> {
    tokio::task::spawn_blocking(work).await.map_err(|e| CoreError::caused("the key processing task failed", e))
}

area! {
    /// The keys of clusters and of opened snapshots.
    Keys { audit: Audit, auth: Auth, clusters: Clusters, backups: Backups, opened: Arc<Opened>, budget: Arc<Budget> }
    state { parts: KeyParts }
}

/// The connections and indexes of each cluster.
#[derive(Default)]
struct KeyParts {
    clients: Clients,
    granted: Granted,
    indexes: Looked<Keeper>,
}

impl Keys {
    /// Drops the connections, permissions and index of a cluster.
    pub(crate) fn forget(&self, cluster: &ClusterId) {
        self.parts.indexes.drop_one(cluster);
        self.parts.granted.forget(cluster);
        self.parts.clients.forget(cluster);
    }

    /// Drops all indexes and closes all opened snapshots.
    pub(crate) async fn close_keys(&self) {
        self.parts.indexes.close();
        for etcd in self.opened.close() {
            if let Err(error) = etcd.end().await {
                tracing::warn!(%error, "could not remove a temporary etcd");
            }
        }
    }
}

/// Things of clusters that are kept while somebody looks at them. Dropping one ends it.
struct Looked<T>(Mutex<Inner<T>>);

struct Inner<T> {
    kept: BTreeMap<ClusterId, (Arc<T>, Instant)>,
    closed: bool,
}

impl<T> Default for Looked<T> {
    fn default() -> Self {
        Self(Mutex::new(Inner { kept: BTreeMap::new(), closed: false }))
    }
}

impl<T> Looked<T> {
    /// The cluster's, looked at `now`; `make` makes it where there is none. None once closed.
    fn look(&self, cluster: &ClusterId, now: Instant, make: impl FnOnce() -> T) -> Option<Arc<T>> {
        let mut inner = self.inner();
        if inner.closed {
            return None;
        }
        let (kept, looked) = inner.kept.entry(cluster.clone()).or_insert_with(|| (Arc::new(make()), now));
        *looked = now;
        Some(kept.clone())
    }

    /// The cluster's, where there is one; does not count as a look.
    fn peek(&self, cluster: &ClusterId) -> Option<Arc<T>> {
        self.inner().kept.get(cluster).map(|(kept, _)| kept.clone())
    }

    /// Drops what nobody looked at since [`KEPT`] before `now`.
    fn sweep(&self, now: Instant) {
        self.inner().kept.retain(|_, (_, looked)| now.duration_since(*looked) < KEPT);
    }

    fn drop_one(&self, cluster: &ClusterId) {
        self.inner().kept.remove(cluster);
    }

    /// Drops all, and makes none any more: a request may come while the console stops.
    fn close(&self) {
        let mut inner = self.inner();
        inner.kept.clear();
        inner.closed = true;
    }

    fn inner(&self) -> MutexGuard<'_, Inner<T>> {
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
    fn what_nobody_looks_at_is_dropped_and_made_anew() {
        let (looked, start) = (Looked::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let first = looked.look(&cluster(1), at(0), || 1).expect("open");
        looked.look(&cluster(2), at(500), || 2).expect("open");
        looked.sweep(at(599));
        assert_eq!(looked.look(&cluster(1), at(599), || 3).expect("open"), first, "kept and looked at again");
        looked.sweep(at(1100));
        assert!(looked.peek(&cluster(1)).is_some() && looked.peek(&cluster(2)).is_none());
        assert_eq!(*looked.look(&cluster(2), at(1100), || 4).expect("open"), 4);
        looked.drop_one(&cluster(2));
        assert!(looked.peek(&cluster(2)).is_none());
    }

    #[test]
    fn nothing_is_made_once_the_console_stops() {
        let looked = Looked::default();
        looked.look(&cluster(1), Instant::now(), || 1).expect("open");
        looked.close();
        assert!(looked.peek(&cluster(1)).is_none());
        assert!(looked.look(&cluster(1), Instant::now(), || 2).is_none());
    }
}
