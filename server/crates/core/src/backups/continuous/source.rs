//! Finds the base snapshot and the segments for a range of revisions, and fetches them.

use super::recorder::current_revision;
use super::run_blocking;
use super::segments::read_segment;
use crate::backups::Backups;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::backups::continuous::RestoreWindow;
use quorate_domain::backups::snapshots::{ARCHIVED_ERROR, Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, Problem, ProblemKind, SnapshotId, Timestamp};
use quorate_revision_log::{History, Segment};
use quorate_rules::backups::continuous::{BaseSnapshot, SegmentInfo, snapshot_index_for_revision};
use quorate_store::SnapshotFilter;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

/// Limits the memory of the segments that are fetched at once.
const READ_AHEAD_BYTES: u64 = 32 << 20;
pub(super) const MAX_SNAPSHOTS_SEARCHED: u32 = 1000;
const MAX_LISTED_WINDOWS: usize = 5;

pub(super) struct HistorySource {
    pub base: Snapshot,
    /// The timeline whose log follows `base`; `None` to use only the snapshot's own history.
    pub timeline: Option<TimelineId>,
    /// The last revision that the source has.
    pub last: u64,
}

pub(super) fn history_error(base: &Snapshot, error: &io::Error) -> CoreError {
    CoreError::conflict(format!("Cannot read the history of {}: {error}", base.name))
}

fn scratch_error(error: io::Error) -> CoreError {
    CoreError::conflict(format!("Cannot use the console's scratch directory: {error}"))
}

/// The error for a revision or time that no source has. It lists the newest windows.
fn not_restorable_error(title: String, windows: &[RestoreWindow]) -> CoreError {
    let describe = |window: &RestoreWindow| {
        let (from, to) = (window.from_time.to_utc_text(), window.to_time.to_utc_text());
        format!("revisions {} to {} ({from} to {to})", window.from_revision, window.to_revision)
    };
    let listed: Vec<String> = windows.iter().rev().take(MAX_LISTED_WINDOWS).map(describe).collect();
    let detail = match listed.is_empty() {
        true => "The cluster has no continuous backup. Select a revision in the history of a snapshot.".to_owned(),
        false => format!("Restorable: {}.", listed.join("; ")),
    };
    Problem::new(ProblemKind::Conflict, title).with_detail(detail).into()
}

/// The error for a revision whose number may also identify another revision. The parameter `field` selects the source.
fn ambiguous_revision_error(revision: u64, field: &str, source: &str) -> CoreError {
    let message = format!(
        "The cluster's revision {revision} is not backed up yet. A revision with that number exists from before a \
         restore. To use it, set `{field}` to {source}, or select a time."
    );
    Problem::field(field, message).into()
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns the source that has the keys at revision `from` and all changes up to `to`.
    pub(super) async fn find_source(
        &self,
        cluster: &ClusterId,
        (from, to): (u64, u64),
        timeline: Option<&TimelineId>,
        snapshot: Option<&SnapshotId>,
    ) -> Result<HistorySource, CoreError> {
        let revision_of = |snapshot: &Snapshot| snapshot.revision.map_or(1, |revision| revision.0);
        if let Some(id) = snapshot {
            let base = self.store.snapshot(id).await?.filter(|row| row.cluster.as_ref() == Some(cluster));
            let base = base.ok_or_else(|| CoreError::not_found("snapshot", id))?;
            return Ok(HistorySource { last: revision_of(&base), base, timeline: None });
        }
        Box::pin(self.verify_log_range(cluster, (from, to), timeline)).await?;
        let mut windows = self.restore_windows(cluster).await?;
        windows.retain(|window| timeline.is_none_or(|timeline| window.timeline == *timeline));
        let recorder = self.recorder_status(cluster).state;
        let is_after_newest_start = windows.last().is_some_and(|newest| newest.from_revision.0 < to);
        let has_ambiguous_revisions = |found: &TimelineId| {
            timeline.is_none() && is_after_newest_start && recorder.has_ambiguous_revisions(found, &windows)
        };
        if let Some(window) =
            windows.iter().rfind(|window| window.from_revision.0 <= from && to <= window.to_revision.0)
        {
            if has_ambiguous_revisions(&window.timeline) && self.cluster_has_reached_revision(cluster, to).await {
                return Err(ambiguous_revision_error(to, "timeline", window.timeline.as_str()));
            }
            let mut bases = self.bases(cluster).await?;
            bases.retain(|base| base.usable && base.timeline == window.timeline && base.revision <= from);
            if let Some(base) = bases.pop() {
                let base = self.snapshot_row(&base.id).await?;
                return Ok(HistorySource { base, timeline: Some(window.timeline.clone()), last: window.to_revision.0 });
            }
        }
        let state = Some(SnapshotState::Good);
        let filter = SnapshotFilter { cluster: Some(cluster.clone()), state, ..SnapshotFilter::default() };
        let mut snapshots = self.store.snapshots(&filter, MAX_SNAPSHOTS_SEARCHED).await?;
        // A snapshot that the console built from the log is compacted, so it has no earlier revisions.
        snapshots
            .retain(|row| row.unusable_reason().is_none() && !matches!(row.origin, SnapshotOrigin::PointInTime { .. }));
        snapshots.retain(|row| {
            timeline.is_none() || BaseSnapshot::of(row).is_some_and(|base| Some(&base.timeline) == timeline)
        });
        // An uploaded snapshot may be from another cluster, so it is used only if no other snapshot has the revision.
        if snapshots.iter().any(|row| row.origin.is_from_member() && revision_of(row) >= to) {
            snapshots.retain(|row| row.origin.is_from_member());
        }
        let revisions: Vec<u64> = snapshots.iter().map(revision_of).collect();
        let Some(index) = snapshot_index_for_revision(&revisions, to) else {
            let range = if from == to { format!("revision {to}") } else { format!("revisions {from} to {to}") };
            return Err(not_restorable_error(format!("No window and no snapshot contains {range}"), &windows));
        };
        let (base, last) = (snapshots.swap_remove(index), revisions[index]);
        // A newer snapshot with a lower revision also shows a restore.
        let was_restored =
            timeline.is_none() && snapshots.iter().any(|other| other.at > base.at && revision_of(other) < to);
        let may_be_reused =
            was_restored || BaseSnapshot::of(&base).is_some_and(|found| has_ambiguous_revisions(&found.timeline));
        if may_be_reused && self.cluster_has_reached_revision(cluster, to).await {
            return Err(ambiguous_revision_error(to, "snapshot", base.id.as_str()));
        }
        Ok(HistorySource { base, timeline: None, last })
    }

    /// Whether the cluster responds and has a revision with this number.
    async fn cluster_has_reached_revision(&self, cluster: &ClusterId, revision: u64) -> bool {
        let Ok(client) = Box::pin(self.connect_to_best_member(cluster)).await else { return false };
        current_revision(&client).await.is_ok_and(|(current, _)| current >= revision)
    }

    /// Returns the last revision that was received at or before `time`, and its timeline.
    pub(super) async fn revision_at(
        &self,
        cluster: &ClusterId,
        time: Timestamp,
        timeline: Option<&TimelineId>,
    ) -> Result<(u64, TimelineId), CoreError> {
        let mut windows = self.restore_windows(cluster).await?;
        windows.retain(|window| timeline.is_none_or(|timeline| window.timeline == *timeline));
        let Some(window) = windows.iter().rfind(|window| (window.from_time..=window.to_time).contains(&time)) else {
            return Err(not_restorable_error(format!("No window contains the time {}", time.to_utc_text()), &windows));
        };
        let (first, last) = (window.from_revision.0, window.to_revision.0);
        let revision = match self.store.log_segment_at(cluster, &window.timeline, time).await? {
            None => first,
            Some(info) if info.last_at <= time || info.last <= first => info.last,
            Some(info) => {
                let source = self.find_source(cluster, (first, first), Some(&window.timeline), None).await?;
                let storage = self.open_log_storage(&source).await?;
                let file = self.check_segment_read(cluster, &info, read_segment(storage, info.name()).await).await?;
                match Segment::from_file(&file) {
                    Ok(segment) => {
                        let earlier = segment.revisions.iter().rfind(|revision| revision.received_at <= time.0);
                        earlier.map_or(first, |revision| revision.number)
                    }
                    Err(error) => return Err(self.exclude_bad_segment(cluster, &info, error.to_string()).await),
                }
            }
        };
        Ok((revision.max(first).min(last), window.timeline.clone()))
    }

    /// Fetches the source up to revision `to`. With a `start`, fetches only the segments that follow it.
    pub(super) async fn open_history(
        &self,
        cluster: &ClusterId,
        source: &HistorySource,
        start: Option<History>,
        to: u64,
    ) -> Result<History, CoreError> {
        let shared = self.shared(cluster);
        let _reading = shared.files.read().await;
        let mut history = match start {
            Some(history) => history,
            None => self.open_snapshot_history(&source.base.id).await?,
        };

        let Some(timeline) = &source.timeline else { return Ok(history) };
        let segments = self.store.log_segments(cluster, timeline, history.last_revision(), to).await?;
        if segments.is_empty() {
            return Ok(history);
        }

        let storage = self.open_log_storage(source).await?;
        let mut unread = segments.iter();
        let mut reads = VecDeque::new();
        let mut bytes_ahead = 0;
        for info in &segments {
            // The history ends at a gap. A caller that needs later revisions gets an error from it.
            if info.first > history.last_revision() + 1 {
                break;
            }

            while reads.len() < storage.concurrency()
                && bytes_ahead < READ_AHEAD_BYTES
                && let Some(next) = unread.next()
            {
                bytes_ahead += next.bytes;
                reads.push_back(tokio::spawn(read_segment(storage.clone(), next.name())));
            }
            let Some(read) = reads.pop_front() else { break };
            let read = read.await.map_err(|error| CoreError::internal_with_source("cannot read a segment", error))?;
            bytes_ahead -= info.bytes;

            let file = self.check_segment_read(cluster, info, read).await?;
            let timeline = timeline.to_string();
            history = match run_blocking(move || history.append(&timeline, file).map(|()| history)).await {
                Ok(extended_history) => extended_history,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    return Err(self.exclude_bad_segment(cluster, info, error.to_string()).await);
                }
                Err(error) => return Err(scratch_error(error)),
            };
        }
        Ok(history)
    }

    pub(super) async fn open_snapshot_history(&self, id: &SnapshotId) -> Result<History, CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        let (base, spool) = (self.fetch_to_scratch_file(id).await?, self.scratch_file()?);
        run_blocking(move || History::open(base, spool)).await.map_err(|error| history_error(&snapshot, &error))
    }

    pub(super) async fn fetch_to_scratch_file(&self, id: &SnapshotId) -> Result<File, CoreError> {
        let path = self.scratch_path();
        self.fetch_snapshot(id, &path).await.map_err(|error| CoreError::conflict(error.to_string()))?;
        let file = File::open(&path);
        fs::remove_file(&path).and(file).map_err(scratch_error)
    }

    /// Creates a file without a name, so that its space is freed when it is closed.
    pub(crate) fn scratch_file(&self) -> Result<File, CoreError> {
        let path = self.scratch_path();
        let file = File::create_new(&path).map_err(scratch_error)?;
        fs::remove_file(&path).map_err(scratch_error)?;
        Ok(file)
    }

    fn scratch_path(&self) -> PathBuf {
        self.scratch_dir().join(format!("history-{}", hex::encode(self.random())))
    }

    /// Opens the backup storage of the source's log. An unmounted disk must not make segments count as missing.
    async fn open_log_storage(&self, source: &HistorySource) -> Result<Storage, CoreError> {
        let row = self.vault_row(&source.base.vault).await?;
        let storage = self.open_storage(&row).await?;
        self.require_available_vault(&row.vault, &storage).await?;
        Ok(storage)
    }

    pub(super) async fn check_segment_read(
        &self,
        cluster: &ClusterId,
        info: &SegmentInfo,
        read: Result<Vec<u8>, VaultError>,
    ) -> Result<Vec<u8>, CoreError> {
        let reason = match read {
            Ok(file) => return Ok(file),
            Err(VaultError::NotFound { .. }) => "the file is missing from backup storage".to_owned(),
            Err(VaultError::Archived { .. }) => ARCHIVED_ERROR.to_owned(),
            Err(VaultError::Corrupt { reason, .. }) => reason,
            Err(error) => return Err(storage_error_to_problem(error)),
        };
        Err(self.exclude_bad_segment(cluster, info, reason).await)
    }

    async fn exclude_bad_segment(&self, cluster: &ClusterId, info: &SegmentInfo, reason: String) -> CoreError {
        let title =
            format!("Cannot use the log segment {} (revisions {} to {}): {reason}", info.name(), info.first, info.last);
        if let Err(error) = self.exclude_segments(cluster, std::slice::from_ref(info), false, format!("{title}.")).await
        {
            return error;
        }
        let detail = "Select an earlier revision, or put the file back and save the continuous backup settings again.";
        Problem::new(ProblemKind::Conflict, title).with_detail(detail).into()
    }
}
