//! Chooses the newest good data of a cluster from its snapshots, its log and a surviving member.
//!
//! Data is good if it belongs to the history that held the last intact revision, and no restore has discarded it. The
//! fix of a loss, a quorum recovery and the replacement of a cluster all use this rule.

use super::continuous::{BaseSnapshot, RecorderState};
use super::restore_history::RestoreHistory;
use crate::clusters::expected::{DataLoss, DataLossKind};
use quorate_domain::Timestamp;
use quorate_domain::backups::continuous::RestoreWindow;
use quorate_domain::backups::good_data::{GoodData, GoodSource};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin};
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// What a snapshot that was built from the log lacks, apart from later writes.
pub const LOG_OMISSIONS: &str =
    "The continuous backup has no leases without keys, and only the etcd users and roles of the last snapshot.";

/// A revision sample comes from the last poll, so its revision can be this much older than its time.
const SAMPLE_DELAY_MILLIS: u64 = 60_000;

/// A cluster's backups, and the events that decide which of them are good.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Newest first.
    pub snapshots: Vec<Snapshot>,
    pub windows: Vec<RestoreWindow>,
    pub recorder: RecorderState,
    pub restores: RestoreHistory,
    /// The losses that are neither repaired nor accepted.
    pub losses: Vec<DataLoss>,
    /// The revisions that a quorum reported, oldest first.
    pub samples: Vec<(Timestamp, JsonU64)>,
}

impl Catalog {
    /// The revisions whose keys can be read from a backup, or from etcd, which is compacted to `compacted`.
    pub fn readable_revisions(&self, compacted: u64) -> Vec<RangeInclusive<u64>> {
        let windows = self
            .windows
            .iter()
            .map(|window| window.from_revision.0..=window.to_revision.0.min(self.restores.last_kept_revision(window)));
        let snapshots = self
            .snapshots
            .iter()
            .filter(|row| row.origin.is_from_member() && !row.discarded && row.unusable_reason().is_none())
            .filter_map(|row| row.revision.map(|revision| revision.0..=revision.0));
        windows.chain(snapshots).chain(std::iter::once(compacted..=u64::MAX)).collect()
    }

    /// The open losses in which the cluster's history started over or went back.
    pub fn lost_histories(&self) -> impl Iterator<Item = &DataLoss> {
        self.losses.iter().filter(|loss| loss.kind == DataLossKind::Replaced)
    }

    /// The good data. Deleted keys do not end a history, so later writes still count.
    pub fn good_data(&self) -> GoodData {
        self.before(self.lost_histories().min_by_key(|loss| loss.before.at))
    }

    /// The good data from before `loss`.
    pub fn before(&self, loss: Option<&DataLoss>) -> GoodData {
        let until = loss.map_or(Timestamp(i64::MAX), |loss| loss.before.at);
        let is_kept = |row: &&Snapshot| {
            row.is_good() && !row.rejected_by_etcd && row.origin.is_from_member() && !row.discarded && row.at <= until
        };
        let kept: Vec<&Snapshot> = self.snapshots.iter().filter(is_kept).collect();

        // The data of a later loss is only in the snapshots from after the first.
        let first = self.losses.iter().map(|loss| loss.before.at).min();
        let has_data = |row: &&&Snapshot| !row.after_loss || first.is_some_and(|first| row.at > first);
        let mut sources: Vec<GoodSource> = kept.iter().filter(has_data).map(|row| GoodSource::of(row)).collect();

        // An operation's snapshot can come from a member that was cut off, so it proves nothing about the cluster.
        let is_confirmed = |source: &&GoodSource| !matches!(source.snapshot.origin, SnapshotOrigin::Operation { .. });
        let mut confirmed: Vec<_> = sources.iter().filter(is_confirmed).map(|row| (row.at, row.revision)).collect();
        let sample = self.samples.iter().rfind(|(at, _)| *at <= until);
        confirmed.extend(sample.map(|(at, revision)| (at.plus_millis(-SAMPLE_DELAY_MILLIS.cast_signed()), revision.0)));

        sources.extend(self.windows.iter().flat_map(|window| self.log_sources(window, &kept, loss)));
        // A later, lower revision shows that the history has started over, as after an accepted loss.
        sources.retain(|source| !confirmed.iter().any(|(at, revision)| *at > source.at && *revision < source.revision));
        sources.sort_by_key(|source| Reverse((source.revision, source.timeline.is_none(), source.at)));

        let newest = sources.first().map(|source| source.at);
        let is_before_restore = self.restores.0.iter().any(|restore| Some(restore.ended_at) > newest);
        GoodData { sources, is_before_loss: loss.is_some(), is_before_restore }
    }

    /// The last snapshot that was taken after `base` while `timeline` was recorded, up to `revision`.
    pub fn last_snapshot_after(&self, base: &Snapshot, timeline: &TimelineId, revision: u64) -> Option<&Snapshot> {
        // A new history reuses the revisions, so the time has to agree too.
        let end = self.windows.iter().rfind(|window| window.timeline == *timeline)?.to_time;
        self.snapshots.iter().find(|row| {
            let is_between =
                (base.at..=end).contains(&row.at) && (base.revision..=Some(JsonU64(revision))).contains(&row.revision);
            row.id != base.id && is_between && row.origin.is_from_member() && row.unusable_reason().is_none()
        })
    }

    /// The good end of `window`. If more was recorded than can be read, that end is a second source, with a problem.
    fn log_sources(&self, window: &RestoreWindow, kept: &[&Snapshot], loss: Option<&DataLoss>) -> Vec<GoodSource> {
        let is_on_timeline =
            |row: &Snapshot| BaseSnapshot::of(row).is_some_and(|base| base.timeline == window.timeline);
        let Some(base) = kept.iter().find(|row| is_on_timeline(row)) else { return Vec::new() };

        // A timeline that was recorded beyond the loss also contains the loss.
        let has_loss = |loss: &&DataLoss| {
            window.to_time > loss.after.at
                && (loss.before.revision..=window.to_revision.0).contains(&loss.after.revision)
        };
        let intact = loss.filter(has_loss).map_or(u64::MAX, |loss| loss.before.revision);
        let limit = intact.min(self.restores.last_kept_revision(window));

        let readable = window.to_revision.0.min(limit);
        let source = |revision, at, problem| GoodSource {
            snapshot: (*base).clone(),
            timeline: Some(window.timeline.clone()),
            revision,
            at,
            problem,
        };
        let is_last =
            !self.windows.iter().any(|next| next.timeline == window.timeline && next.from_time > window.from_time);
        let unreadable =
            self.recorder.end_of(&window.timeline).filter(|(end, _)| is_last && *end.min(&limit) > readable);
        let unreadable = unreadable.map(|(end, at)| {
            source(end.min(limit), at, Some(format!("its files after revision {readable} are missing or damaged")))
        });

        let has_writes = readable > window.from_revision.0;
        let readable = has_writes.then(|| source(readable, window.to_time, base.not_restorable_reason()));
        unreadable.into_iter().chain(readable).collect()
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
pub(crate) mod tests;
