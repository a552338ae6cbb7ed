//! Lists the changes of a range of revisions. Reviewing and undoing an accident takes many requests for one history, so
//! each cluster keeps its last history in scratch files for a while. Builds and verification always read backup storage.

use super::source::{HistorySource, history_error};
use super::{SharedRecorderState, run_blocking};
use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::continuous::{ChangeRange, ChangeSummary};
use quorate_domain::ids::TimelineId;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Problem, SnapshotId};
use quorate_revision_log::{ChangedKey, ChangedKeys, History};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CACHE_IDLE_TIME: Duration = Duration::from_secs(15 * 60);

/// The part of a history that a request needs.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    /// Only the changes in the range.
    Range,
    /// Also the keys before the range.
    FromBase,
    /// Also the changes after the range.
    All,
}

pub(super) struct CachedHistory {
    history: History,
    base: SnapshotId,
    timeline: Option<TimelineId>,
    /// The revision after which the history starts; `None` if it includes the base snapshot.
    log_after: Option<u64>,
    used_at: Instant,
}

impl CachedHistory {
    /// Whether this history has the start of the requested one.
    fn has_start_of(&self, source: &HistorySource, log_after: Option<u64>) -> bool {
        self.base == source.base.id
            && self.timeline == source.timeline
            && source.base.unreadable_reason().is_none()
            && self.log_after <= log_after
            && log_after.is_none_or(|revision| revision <= self.history.last_revision())
    }
}

async fn drop_history_when_idle(shared: Arc<SharedRecorderState>) {
    sleep(CACHE_IDLE_TIME).await;
    shared.history.lock().await.take_if(|cached| cached.used_at.elapsed() >= CACHE_IDLE_TIME);
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Counts the changes of a range by prefix and by key.
    pub async fn change_summary(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        range: &ChangeRange,
    ) -> Result<ChangeSummary, CoreError> {
        // Revision 1 has no changes, and no log starts before it.
        let from = range.from_revision.0.max(2);
        let prefix = range.prefix.clone().unwrap_or_default();
        let read = move |history: &mut History, to| history.summary(from, to, &prefix.0);
        self.read_history(permit.cluster()?, range, Extent::Range, read).await
    }

    /// Returns each key that the range changed, with its rows before and after, and whether it changed later. The
    /// result has unmasked values, so the caller must check that the user may read snapshots.
    pub async fn changed_keys(&self, cluster: &ClusterId, range: &ChangeRange) -> Result<ChangedKeys, CoreError> {
        let revisions = (range.from_revision.0, range.to_revision.0);
        let prefix = range.prefix.clone().unwrap_or_default();
        let rows = self.scratch_file()?;
        let read = move |history: &mut History, last| {
            history.changed_keys(revisions, last, rows, |key| prefix.is_prefix_of(key))
        };
        self.read_history(cluster, range, Extent::All, read).await
    }

    /// Returns one key before and after the range, or `None` if the range did not change it.
    pub(crate) async fn changed_key(
        &self,
        cluster: &ClusterId,
        range: &ChangeRange,
        key: Key,
    ) -> Result<Option<ChangedKey>, CoreError> {
        let revisions = (range.from_revision.0, range.to_revision.0);
        let rows = self.scratch_file()?;
        let read = move |history: &mut History, last| {
            history.changed_keys(revisions, last, rows, |other| other == key.as_bytes())?.next().transpose()
        };
        self.read_history(cluster, range, Extent::FromBase, read).await
    }

    /// Calls `read` with the history of `range` and the last revision of `extent`. The work outlasts the request, so
    /// that a request that timed out finds the history when it is repeated.
    async fn read_history<T: Send + 'static>(
        &self,
        cluster: &ClusterId,
        range: &ChangeRange,
        extent: Extent,
        read: impl FnOnce(&mut History, u64) -> io::Result<T> + Send + 'static,
    ) -> Result<T, CoreError> {
        let (service, cluster, range) = (self.clone(), cluster.clone(), range.clone());
        let task = tokio::spawn(async move {
            let source = Box::pin(service.find_range_source(&cluster, &range)).await?;
            let last = if extent == Extent::All { source.last } else { range.to_revision.0 };
            let log_after =
                (extent == Extent::Range && source.timeline.is_some()).then(|| range.from_revision.0.max(2) - 1);

            let shared = service.shared(&cluster);
            let mut cache = shared.history.lock().await;
            let (start, log_after) =
                match (cache.take().filter(|cached| cached.has_start_of(&source, log_after)), log_after) {
                    (Some(cached), _) => (Some(cached.history), cached.log_after),
                    (None, Some(revision)) => (Some(History::after(revision, service.scratch_file()?)), log_after),
                    (None, None) => (None, None),
                };
            let mut history = Box::pin(service.open_history(&cluster, &source, start, last)).await?;

            let HistorySource { base, timeline, .. } = source;
            let to_error = |error| history_error(&base, &error);
            let (result, history) =
                run_blocking(move || Ok((read(&mut history, last), history))).await.map_err(to_error)?;

            *cache =
                Some(CachedHistory { history, base: base.id.clone(), timeline, log_after, used_at: Instant::now() });
            tokio::spawn(drop_history_when_idle(shared.clone()));
            result.map_err(to_error)
        });
        task.await.map_err(|error| CoreError::internal_with_source("the task that reads the history failed", error))?
    }

    async fn find_range_source(&self, cluster: &ClusterId, range: &ChangeRange) -> Result<HistorySource, CoreError> {
        self.clusters.load_cluster_record(cluster).await?;
        let (from, to) = (range.from_revision.0, range.to_revision.0);
        if !(1..=to).contains(&from) {
            return Err(Problem::field("from_revision", "Enter a revision from 1 to `to_revision`").into());
        }
        self.wait_for_recorder_flush(cluster).await;
        // Revision 1 is the empty database.
        self.find_source(cluster, ((from - 1).max(1), to), range.timeline.as_ref(), range.snapshot.as_ref()).await
    }
}
