//! Reads the changes of one key from the log, newest first. Segments are searched as they arrive and are not kept.
//!
//! The results have unmasked values, so the caller must check that the user may read the key.

use super::run_blocking;
use super::segments::read_segment;
use crate::backups::Backups;
use crate::error::CoreError;
use futures::{StreamExt, stream};
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::ids::TimelineId;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use quorate_revision_log::{History, KeyEvent, KeyValue, key_events};
use quorate_rules::backups::continuous::{BaseSnapshot, SegmentInfo};
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Limits the memory of the segments that are fetched at once, and of the values that one search returns.
const MAX_BYTES: u64 = 16 << 20;
/// Retention waits while a search runs, so one search covers a limited number of segments.
const SEGMENTS_PER_SEARCH: u32 = 1024;
/// How long a fetched base snapshot stays in the scratch directory, for comparisons, restores and other keys.
const BASE_CACHE_TIME: Duration = Duration::from_secs(15 * 60);

pub(super) type CachedBase = Option<(SnapshotId, History)>;

#[derive(Clone)]
pub(crate) struct RecordedTimeline {
    pub id: TimelineId,
    /// The usable base snapshots, oldest first.
    pub bases: Vec<BaseSnapshot>,
    pub last_at: Timestamp,
    /// Whether the recorder has confirmed that the cluster continues this timeline.
    pub is_current: bool,
}

pub(crate) struct KeyLogSearch {
    /// The revision at which the search starts.
    pub from: u64,
    /// The search ends with the segment that completes this number of changes. With 0, it reads one segment.
    pub wanted: usize,
    /// The key does not exist at `from`, so its next older change is a deletion.
    pub is_absent: bool,
    pub deadline: Instant,
}

async fn search_segment(
    storage: Storage,
    info: SegmentInfo,
    key: Key,
) -> (SegmentInfo, io::Result<Result<Vec<KeyEvent>, VaultError>>) {
    let (name, timeline) = (info.name(), info.timeline.clone());
    let file = match read_segment(storage, name.clone()).await {
        Ok(file) => file,
        Err(error) => return (info, Ok(Err(error))),
    };
    let search = move || {
        let events = key_events(&file, timeline.as_str(), key.as_bytes());
        Ok(events.map_err(|error| VaultError::Corrupt { name, reason: error.to_string() }))
    };
    (info, run_blocking(search).await)
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns the cluster's timelines, newest first.
    pub(crate) async fn recorded_timelines(&self, cluster: &ClusterId) -> Result<Vec<RecordedTimeline>, CoreError> {
        let mut bases = self.bases(cluster).await?;
        bases.retain(|base| base.usable);
        if bases.is_empty() {
            return Ok(Vec::new());
        }
        let status = self.recorder_status(cluster);
        let is_confirmed = status.session.is_some() && status.synced_at.is_some() && status.problem.is_empty();
        let current = status.state.position.filter(|_| is_confirmed).map(|position| position.timeline);

        let mut timelines: Vec<RecordedTimeline> = Vec::new();
        for window in self.restore_windows(cluster).await?.into_iter().rev() {
            if timelines.iter().all(|known| known.id != window.timeline) {
                timelines.push(RecordedTimeline {
                    bases: bases.iter().filter(|base| base.timeline == window.timeline).cloned().collect(),
                    last_at: window.to_time,
                    is_current: current.as_ref() == Some(&window.timeline),
                    id: window.timeline,
                });
            }
        }
        // A clock that was set back can make the current timeline look older.
        timelines.sort_by_key(|timeline| !timeline.is_current);
        Ok(timelines)
    }

    /// Searches consecutive segments. Returns the changes of `key`, newest first, and the oldest revision that was
    /// searched, or `search.from + 1` if none was.
    pub(crate) async fn search_key_log(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        key: &Key,
        search: KeyLogSearch,
    ) -> Result<(Vec<KeyEvent>, u64), CoreError> {
        let shared = self.shared(cluster);
        let _reading = shared.files.read().await;
        let limit = if search.wanted == 0 { 1 } else { SEGMENTS_PER_SEARCH };
        let listed = self.store.log_segments_down_from(cluster, timeline, search.from, limit).await?;
        let mut searched = search.from + 1;
        // All segments of a timeline are in one backup storage.
        let Some((vault, _)) = listed.first().filter(|newest| newest.1.last >= search.from) else {
            return Ok((Vec::new(), searched));
        };
        let row = self.vault_row(vault).await?;
        let storage = self.open_storage(&row).await?;
        // An unmounted disk must not make segments count as missing.
        let Ok(available) = timeout_at(search.deadline, self.require_available_vault(&row.vault, &storage)).await
        else {
            return Ok((Vec::new(), searched));
        };
        available?;

        let (mut reads, mut lowest, mut largest) = (Vec::new(), searched, 1_u64);
        for (_, info) in listed {
            if info.last + 1 < lowest {
                break;
            }
            if info.first < lowest {
                lowest = info.first;
                if !search.is_absent || info.deletes > 0 {
                    largest = largest.max(info.bytes);
                    reads.push(search_segment(storage.clone(), info, key.clone()));
                }
            }
        }
        let concurrency = usize::try_from(MAX_BYTES / largest).unwrap_or(1).clamp(1, storage.concurrency());
        let mut reads = stream::iter(reads).buffered(concurrency).boxed();

        let (mut found, mut bytes) = (Vec::new(), 0);
        while let Ok(next) = timeout_at(search.deadline, reads.next()).await {
            let Some((info, events)) = next else { return Ok((found, lowest)) };
            let events =
                match events.map_err(|error| CoreError::internal_with_source("cannot search a segment", error))? {
                    Ok(events) => events,
                    // The next search starts at this segment again, and reports the error.
                    Err(_) if searched <= search.from => break,
                    Err(error) => {
                        return self.check_segment_read(cluster, &info, Err(error)).await.map(|_| (found, searched));
                    }
                };
            for event in events.into_iter().rev().filter(|event| event.revision < searched) {
                bytes += event.row.as_ref().map_or(0, |row| row.value.len() as u64);
                found.push(event);
            }
            searched = info.first;

            let wanted = if search.is_absent { 1 } else { search.wanted };
            if found.len() >= wanted || bytes > MAX_BYTES || Instant::now() >= search.deadline {
                break;
            }
        }
        Ok((found, searched))
    }

    /// Returns `key` as it is in a base snapshot. The work outlasts the request, so that a request that timed out finds
    /// the snapshot when it is repeated.
    pub(crate) async fn key_in_base(
        &self,
        cluster: &ClusterId,
        base: &BaseSnapshot,
        key: &Key,
    ) -> Result<Option<KeyValue>, CoreError> {
        let (service, cluster, base, key) = (self.clone(), cluster.clone(), base.clone(), key.clone());
        let task = tokio::spawn(async move { service.read_base(&cluster, base, key).await });
        task.await.map_err(|error| CoreError::internal_with_source("the task that reads a snapshot failed", error))?
    }

    async fn read_base(
        &self,
        cluster: &ClusterId,
        base: BaseSnapshot,
        key: Key,
    ) -> Result<Option<KeyValue>, CoreError> {
        let (shared, BaseSnapshot { id, revision, .. }) = (self.shared(cluster), base);
        let mut cache = shared.key_base.lock().await;
        let cached = cache.take().filter(|cached| cached.0 == id);
        let mut history = match cached {
            Some((_, history)) => history,
            None => {
                let expiring = shared.clone();
                tokio::spawn(async move {
                    sleep(BASE_CACHE_TIME).await;
                    *expiring.key_base.lock().await = None;
                });
                let _reading = shared.files.read().await;
                self.open_snapshot_history(&id).await?
            }
        };

        let read = run_blocking(move || Ok((history.key_at(key.as_bytes(), revision)?, history))).await;
        let (row, history) =
            read.map_err(|error| CoreError::conflict(format!("Cannot read snapshot {id}: {error}")))?;
        *cache = Some((id, history));
        Ok(row)
    }
}
