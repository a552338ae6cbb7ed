//! Lists the changes of a range of revisions. Reviewing and undoing an accident takes many requests for one history, so
//! each cluster keeps its last history in scratch files for a while. Builds and verification always read backup storage.

use super::source::{HistorySource, MAX_SNAPSHOTS_SEARCHED, history_error};
use super::{SharedRecorderState, run_blocking};
use crate::backups::Backups;
use crate::backups::snapshots::locked;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::continuous::{ChangeRange, ChangeSummary, EarlierState, KeySelection, earlier_backups};
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::Scope;
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, Problem, SnapshotId};
use quorate_etcd::Pair;
use quorate_keys::kubernetes::marks::RecordedMarks;
use quorate_keys::kubernetes::restore::key_filter;
use quorate_revision_log::{ChangedKey, ChangedKeys, History, KeyValue, MarkTest};
use quorate_store::SnapshotFilter;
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
    /// Only the last keys before the range.
    Earlier,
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
        Ok(self.read_history(permit.cluster()?, range, Extent::Range, read).await?.0)
    }

    /// Returns the selected keys with their rows before and after the range, and a description of their source. The
    /// result has unmasked values, so the caller must check that the user may read snapshots.
    ///
    /// Objects under the prefixes `kubernetes` are read from before their deletion began.
    pub async fn changed_keys(
        &self,
        cluster: &ClusterId,
        range: &ChangeRange,
        selection: KeySelection,
        kubernetes: &[Key],
    ) -> Result<(ChangedKeys, RecordedMarks, String), CoreError> {
        let (from, to) = (range.from_revision.0, range.to_revision.0);
        let prefix = range.prefix.clone().unwrap_or_default();
        let rows = self.scratch_file()?;
        let is_earlier = selection == KeySelection::Earlier;
        let (mut marks, has_kubernetes) = (RecordedMarks::new(kubernetes.to_vec(), from), !kubernetes.is_empty());
        let read = move |history: &mut History, last: u64| {
            let from = if is_earlier { last.max(history.oldest_revision()) + 1 } else { from };
            let mut is_mark = |row: KeyValue, is_selected: bool| {
                let KeyValue { key, value, create_revision, mod_revision, version, lease } = row;
                marks.observe(&Pair { key, value, create_revision, mod_revision, version, lease }, is_selected)
            };
            let mark_test = has_kubernetes.then_some(&mut is_mark as MarkTest<'_>);
            let includes_key = |key: &[u8]| prefix.is_prefix_of(key);
            let keys = history.changed_keys_before_marks(selection, (from, to), last, rows, includes_key, mark_test);
            keys.map(|keys| (keys, marks))
        };

        let extent = if is_earlier { Extent::Earlier } else { Extent::All };
        let ((keys, marks), source) = self.read_history(cluster, range, extent, read).await?;
        Ok((keys, marks, self.describe_source(cluster, &source).await?))
    }

    /// Returns the keys that a restore of `scope` can need: from `earlier`, or else exactly as they were before `from`.
    pub(crate) async fn kubernetes_objects(
        &self,
        cluster: &ClusterId,
        scope: &Scope,
        from: Option<u64>,
        earlier: Option<&EarlierState>,
    ) -> Result<(ChangedKeys, String), CoreError> {
        let (from, timeline, snapshot) = match earlier {
            Some(EarlierState::Snapshot(id)) => (None, None, Some(id.clone())),
            Some(EarlierState::Log(timeline)) => (from, Some(timeline.clone()), None),
            Some(EarlierState::Cluster) | None => (from, None, None),
        };
        let from = JsonU64(from.unwrap_or(i64::MAX.cast_unsigned()));
        let range = ChangeRange { from_revision: from, to_revision: from, prefix: None, timeline, snapshot };

        let (rows, filter, is_earlier) = (self.scratch_file()?, key_filter(scope), earlier.is_some());
        let read = move |history: &mut History, last: u64| {
            let from = if is_earlier { last.max(history.oldest_revision()) + 1 } else { from.0 };
            history.changed_keys(KeySelection::Earlier, (from, from), last, rows, filter)
        };
        let extent = if is_earlier { Extent::Earlier } else { Extent::FromBase };
        let (keys, source) = self.read_history(cluster, &range, extent, read).await?;
        Ok((keys, self.describe_source(cluster, &source).await?))
    }

    /// Returns the backups from before revision `from`, the most recent state first.
    pub(crate) async fn earlier_backups(&self, cluster: &ClusterId, from: u64) -> Result<Vec<EarlierState>, CoreError> {
        let state = Some(SnapshotState::Good);
        let filter = SnapshotFilter { cluster: Some(cluster.clone()), state, ..SnapshotFilter::default() };
        let snapshots = self.store.snapshots(&filter, MAX_SNAPSHOTS_SEARCHED).await?;
        Ok(earlier_backups(from, &snapshots, &self.restore_windows(cluster).await?))
    }

    async fn describe_source(&self, cluster: &ClusterId, source: &HistorySource) -> Result<String, CoreError> {
        let windows = self.restore_windows(cluster).await?;
        let window = windows.iter().rfind(|window| {
            Some(&window.timeline) == source.timeline.as_ref() && window.from_revision.0 <= source.last
        });
        let (name, at) = match window {
            Some(window) => ("the continuous backup, recorded until".to_owned(), window.to_time),
            None => (format!("the snapshot {}, taken at", source.base.name), source.base.at),
        };

        let age = match self.now().since(at) / 60_000 {
            0 => "less than a minute".to_owned(),
            minutes @ 1..120 => pluralize(minutes, "minute"),
            minutes @ 120..2880 => pluralize(minutes / 60, "hour"),
            minutes => pluralize(minutes / 1440, "day"),
        };
        Ok(format!("{name} {} ({age} ago)", at.to_utc_text()))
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
            let is_key = |other: &[u8]| other == key.as_bytes();
            history.changed_keys(KeySelection::Changed, revisions, last, rows, is_key)?.next().transpose()
        };
        Ok(self.read_history(cluster, range, Extent::FromBase, read).await?.0)
    }

    /// Calls `read` with the history of `range` and the last revision of `extent`. The work outlasts the request, so
    /// that a request that timed out finds the history when it is repeated.
    async fn read_history<T: Send + 'static>(
        &self,
        cluster: &ClusterId,
        range: &ChangeRange,
        extent: Extent,
        read: impl FnOnce(&mut History, u64) -> io::Result<T> + Send + 'static,
    ) -> Result<(T, HistorySource), CoreError> {
        let (service, cluster, range) = (self.clone(), cluster.clone(), range.clone());
        let task = tokio::spawn(async move {
            let source = Box::pin(service.find_range_source(&cluster, &range, extent)).await?;
            let last = if matches!(extent, Extent::All | Extent::Earlier) { source.last } else { range.to_revision.0 };
            let before = range.from_revision.0.max(2) - 1;
            let is_in_log = source.timeline.is_some() && source.base.revision.is_none_or(|base| base.0 <= before);
            let log_after = (extent == Extent::Range && is_in_log).then_some(before);

            // Fetching this snapshot again would evict the history that the caller uses instead.
            let shared = service.shared(&cluster);
            let compacted = locked(&shared.compacted_snapshot).clone();
            if let Some((_, oldest)) = compacted.filter(|(id, oldest)| *id == source.base.id && before < *oldest) {
                let error =
                    io::Error::other(format!("revision {before} is compacted; the oldest revision is {oldest}"));
                return Err(history_error(&source.base, &error));
            }

            let mut cache = shared.history.lock().await;
            let (start, log_after) =
                match (cache.take().filter(|cached| cached.has_start_of(&source, log_after)), log_after) {
                    (Some(cached), _) => (Some(cached.history), cached.log_after),
                    (None, Some(revision)) => (Some(History::after(revision, service.scratch_file()?)), log_after),
                    (None, None) => (None, None),
                };
            let mut history = Box::pin(service.open_history(&cluster, &source, start, last)).await?;

            if before < history.oldest_revision() && log_after.is_none() {
                *locked(&shared.compacted_snapshot) = Some((source.base.id.clone(), history.oldest_revision()));
            }

            let to_error = |error| history_error(&source.base, &error);
            let (result, history) =
                run_blocking(move || Ok((read(&mut history, last), history))).await.map_err(to_error)?;

            let (base, timeline) = (source.base.id.clone(), source.timeline.clone());
            *cache = Some(CachedHistory { history, base, timeline, log_after, used_at: Instant::now() });
            tokio::spawn(drop_history_when_idle(shared.clone()));
            let result = result.map_err(to_error)?;
            Ok((result, source))
        });
        task.await.map_err(|error| CoreError::internal_with_source("the task that reads the history failed", error))?
    }

    async fn find_range_source(
        &self,
        cluster: &ClusterId,
        range: &ChangeRange,
        extent: Extent,
    ) -> Result<HistorySource, CoreError> {
        self.clusters.load_cluster_record(cluster).await?;
        let (from, to) = (range.from_revision.0, range.to_revision.0);
        if !(1..=to).contains(&from) {
            return Err(Problem::field("from_revision", "Enter a revision from 1 to `to_revision`").into());
        }
        self.wait_for_recorder_flush(cluster).await;
        // Revision 1 is the empty database.
        let before = (from - 1).max(1);
        let (timeline, snapshot) = (range.timeline.as_ref(), range.snapshot.as_ref());
        let mut windows = self.restore_windows(cluster).await?;

        if extent == Extent::Earlier {
            windows.retain(|window| Some(&window.timeline) == timeline && window.from_revision.0 <= before);
            let last = windows.last().map_or(before, |window| window.to_revision.0.min(before));
            let source = self.find_source(cluster, (last, last), timeline, snapshot).await?;
            return match &source.timeline {
                Some(_) => Ok(HistorySource { last, ..source }),
                None if source.last <= before => Ok(source),
                None => Err(CoreError::conflict(format!("{} is not older than revision {from}", source.base.name))),
            };
        }

        let found = self.find_source(cluster, (before, to), timeline, snapshot).await;
        // The range can start in the history of a window's first base snapshot, as after a change of backup storage.
        let newest = windows.pop().filter(|window| {
            (before + 1..=to).contains(&window.from_revision.0)
                && to <= window.to_revision.0
                && timeline.is_none_or(|timeline| *timeline == window.timeline)
        });
        match newest.filter(|_| found.is_err() && snapshot.is_none()) {
            Some(window) => self.find_source(cluster, (window.from_revision.0, to), Some(&window.timeline), None).await,
            None => found,
        }
    }
}
