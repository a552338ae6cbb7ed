//! Records the deletions of Kubernetes namespaces and CRDs. `rules::keys::deletions` has the rules.
//!
//! The watches stay open, but no task reads them. A job and each request read them up to the cluster's current revision,
//! so a result is never older than its request. A cluster without Kubernetes causes no request.

mod follow;

use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::keys::Keys;
use crate::keys::edit::read::REQUEST_TIMEOUT;
use crate::permit::{Permit, act};
use follow::Connection;
use futures::{StreamExt, stream};
use quorate_domain::clusters::applications::outline::KeyOutline;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{DeletedScope, Scope, ScopeKind};
use quorate_domain::{Action, ClusterId, Problem, ProblemKind};
use quorate_rules::keys::deletions::{FolderRecord, restorable};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const JOB_INTERVAL: Duration = Duration::from_secs(10);
/// The job's delay after a failure, which can be a lasting denial.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// How long a record that has only a newer revision may stay in memory.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
const MAX_CONCURRENT_CLUSTERS: usize = 16;

type SharedTracker = Arc<tokio::sync::Mutex<Tracker>>;

#[derive(Default)]
pub(super) struct DeletionTrackers(Mutex<BTreeMap<ClusterId, SharedTracker>>);

impl DeletionTrackers {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterId, SharedTracker>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of(&self, cluster: &ClusterId) -> SharedTracker {
        self.lock().entry(cluster.clone()).or_default().clone()
    }
}

#[derive(Default)]
pub(super) struct Tracker {
    records: Vec<FolderRecord>,
    /// The records in the database. `None` until they are loaded.
    saved: Option<(Instant, Vec<FolderRecord>)>,
    connection: Option<Connection>,
    failed_at: Option<Instant>,
}

impl Tracker {
    fn needs_saving(&self) -> bool {
        self.saved.as_ref().is_some_and(|(at, saved)| {
            saved.len() != self.records.len()
                || saved.iter().zip(&self.records).any(|(saved, record)| record.differs_from(saved))
                || (at.elapsed() >= SAVE_INTERVAL && *saved != self.records)
        })
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    pub(crate) fn start_deletion_job(&self, jobs: &Jobs) {
        jobs.every(
            "kubernetes_deletions",
            JOB_INTERVAL,
            self,
            |service| async move { service.record_deletions().await },
        );
    }

    async fn record_deletions(&self) -> Result<(), CoreError> {
        let mut clusters = BTreeMap::new();
        for view in self.live()?.views() {
            if let Some(prefixes) = self.known_kubernetes(&view.id).filter(|prefixes| !prefixes.is_empty()) {
                clusters.insert(view.id.clone(), prefixes);
            }
        }
        self.caches.deletions.lock().retain(|cluster, _| clusters.contains_key(cluster));

        let runs: Vec<_> = clusters.iter().map(|(id, prefixes)| self.record_deletions_of(id, prefixes)).collect();
        stream::iter(runs).buffer_unordered(MAX_CONCURRENT_CLUSTERS).count().await;
        Ok(())
    }

    async fn record_deletions_of(&self, cluster: &ClusterId, prefixes: &[Key]) {
        let tracker = self.caches.deletions.of(cluster);
        let is_due = tracker.try_lock().is_ok_and(|it| it.failed_at.is_none_or(|at| at.elapsed() >= RETRY_DELAY));
        if is_due && let Err(error) = self.current_records(cluster, prefixes).await {
            tracing::debug!(%cluster, error = chain(&error), "cannot read the deletions in Kubernetes");
        }
    }

    /// The prefixes of the Kubernetes clusters whose Namespaces the caller can list.
    pub async fn kubernetes_prefixes(&self, permit: &Permit<act::ViewKeys>) -> Result<Vec<Key>, CoreError> {
        let (cluster, rights) = (permit.cluster()?, &permit.actor().rights);
        let mut prefixes = self.find_kubernetes(cluster).await?;
        prefixes.retain(|prefix| rights.allows_key(Action::ViewKeys, cluster, &ScopeKind::Namespace.folder(prefix).0));
        Ok(prefixes)
    }

    /// The deleted namespaces and CRDs that can be restored and whose keys the caller can list, newest first.
    pub async fn kubernetes_deletions(&self, permit: &Permit<act::ViewKeys>) -> Result<Vec<DeletedScope>, CoreError> {
        let (cluster, rights) = (permit.cluster()?, &permit.actor().rights);
        let prefixes = self.find_kubernetes(cluster).await?;
        let records = self.current_records(cluster, &prefixes).await?;
        let Some(folder) = records.iter().find(|record| record.has_deletions()).map(FolderRecord::folder) else {
            return Ok(Vec::new());
        };

        let compacted = self.read_compact_revision(cluster, &folder).await?.unsigned_abs();
        let catalog = self.backups.catalog(cluster).await?;
        let mut deletions = restorable(&records, &catalog.readable_revisions(compacted));
        deletions.retain(|deleted| rights.allows_key(Action::ViewKeys, cluster, &deleted.scope.key().0));
        Ok(deletions)
    }

    /// The latest deletion of `scope`, even if it was restored or no backup has the object. The caller must apply the
    /// user's key rules.
    pub async fn last_deletion(&self, cluster: &ClusterId, scope: &Scope) -> Result<Option<DeletedScope>, CoreError> {
        let mut prefixes = self.find_kubernetes(cluster).await?;
        if !prefixes.contains(&scope.prefix) {
            prefixes.push(scope.prefix.clone());
        }
        let records = self.current_records(cluster, &prefixes).await?;
        Ok(records.iter().find_map(|record| record.last_deletion(scope)))
    }

    fn known_kubernetes(&self, cluster: &ClusterId) -> Option<Vec<Key>> {
        self.clusters.expected(cluster, |expected| expected.outline.as_ref().map(KeyOutline::kubernetes))
    }

    /// Queries etcd if the cluster's keys have not been read since its adoption.
    async fn find_kubernetes(&self, cluster: &ClusterId) -> Result<Vec<Key>, CoreError> {
        if let Some(prefixes) = self.known_kubernetes(cluster) {
            return Ok(prefixes);
        }
        self.require_leader_for_deletions(cluster)?;
        let outline =
            self.read_with_failover(cluster, async |client| client.key_outline(&[], REQUEST_TIMEOUT).await).await?;
        Ok(outline.kubernetes())
    }

    /// Keeps a page from waiting for timeouts during an outage.
    fn require_leader_for_deletions(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let view = self.clusters.latest_view(cluster)?;
        if view.leader.is_some() {
            return Ok(());
        }
        let title = format!("Cannot read the deletions in Kubernetes: {} has no reachable leader", view.name);
        Err(Problem::new(ProblemKind::Unreachable, title).with_detail("Retry when the cluster has quorum.").into())
    }

    /// Brings the records of `prefixes` up to the cluster's current revision, and forgets all others.
    async fn current_records(&self, cluster: &ClusterId, prefixes: &[Key]) -> Result<Vec<FolderRecord>, CoreError> {
        if prefixes.is_empty() {
            return Ok(Vec::new());
        }
        self.require_leader_for_deletions(cluster)?;
        let shared = self.caches.deletions.of(cluster);
        let mut guard = shared.lock().await;
        let tracker = &mut *guard;
        if tracker.saved.is_none() {
            tracker.records = self.store.kubernetes_deletions(cluster).await?;
            tracker.saved = Some((Instant::now(), tracker.records.clone()));
        }

        let mut result = self.follow_folders(cluster, prefixes, tracker).await;
        if result.is_err() {
            // A restart of the member or a compaction ends a watch. The second attempt has a new connection.
            result = self.follow_folders(cluster, prefixes, tracker).await;
        }
        tracker.failed_at = result.is_err().then(Instant::now);

        // A full disk must not prevent a restore.
        if tracker.needs_saving() {
            match self.save_deletions(cluster, &tracker.records).await {
                Ok(()) => tracker.saved = Some((Instant::now(), tracker.records.clone())),
                Err(error) => {
                    tracing::warn!(%cluster, error = chain(&error), "cannot save the deletions in Kubernetes")
                }
            }
        }
        result.map(|()| tracker.records.clone())
    }

    async fn save_deletions(&self, cluster: &ClusterId, records: &[FolderRecord]) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.set_kubernetes_deletions(cluster, records).await?;
        Ok(tx.commit().await?)
    }
}
