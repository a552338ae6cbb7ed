//! The history of a key. `walk` joins etcd's revisions, the log of the continuous backup and the saved values of undo
//! records, and `rows` adds the time, the author and a summary to each change.
//!
//! A restore can reuse revision numbers, so each timeline is listed by itself. The log is joined with etcd's revisions
//! only while the recorder confirms that both are the same history.

mod rows;
mod walk;
mod watch;

pub(super) use watch::{LastChange, reports_progress_in_order};

use super::edit::permitted_key;
use super::edit::read::{KeyReadError, to_api_revision, to_etcd_revision};
use crate::backups::{KeyLogSearch, RecordedTimeline};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::ids::TimelineId;
use quorate_domain::keys::{HistoryPage, HistoryQuery, Key};
use quorate_domain::{ClusterId, Timestamp};
use quorate_etcd::Pair;
use quorate_revision_log::KeyValue;
use quorate_store::UndoRecord;
use std::time::Duration;
use tokio::time::Instant;
use walk::Walk;

/// A page ends early if its values exceed this size.
const MAX_VALUE_BYTES: usize = 16 << 20;
/// The time limit for a query with `long_timeout`. It stays below the request timeout of 90 s.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// One timeline of a cluster, with the sources that belong to it.
struct Timeline {
    /// Whether this is etcd's present history.
    is_current: bool,
    log: Option<RecordedTimeline>,
    /// The timeline before this one.
    earlier: Option<RecordedTimeline>,
}

impl Timeline {
    /// The period whose saved values belong to this timeline.
    fn period(&self) -> (Timestamp, Timestamp) {
        let end = self.log.as_ref().filter(|_| !self.is_current).map_or(Timestamp(i64::MAX), |log| log.last_at);
        (self.earlier.as_ref().map_or(Timestamp(i64::MIN), |earlier| earlier.last_at), end)
    }
}

pub(super) fn logged_pair(row: KeyValue) -> Pair {
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = row;
    Pair { key, value, create_revision, mod_revision, version, lease }
}

pub(super) fn saved_pair(record: &UndoRecord) -> Pair {
    let meta = &record.undo.before;
    Pair {
        key: record.undo.key.0.clone(),
        value: record.value.as_bytes().to_vec(),
        create_revision: to_etcd_revision(meta.create_revision),
        mod_revision: to_etcd_revision(meta.mod_revision),
        version: to_etcd_revision(meta.version),
        lease: meta.lease.map_or(0, |lease| lease.0.cast_signed()),
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns a page of the key's history, newest first. Masked values are included only on request, which is audited.
    pub async fn key_history(
        &self,
        permit: &Permit<act::ReadValues>,
        query: &HistoryQuery,
    ) -> Result<HistoryPage, CoreError> {
        let started = Instant::now();
        let (cluster, key) = permitted_key(permit, &query.key)?;
        let masked = self.check_mask_and_audit_reveal(permit, cluster, key, query.reveal).await?;
        // This read also applies the permissions of the console's etcd user to the other sources.
        let (latest, revision) = self.read_key(cluster, key.as_bytes(), 0).await?;
        let mod_revision = to_api_revision(latest.as_ref().map_or(0, |pair| pair.mod_revision));

        let timeline = self.find_timeline(cluster, query.timeline.as_ref()).await?;
        let found = Walk::new(self, cluster, query, &timeline, started).run(latest, revision).await?;
        let changes = self.history_rows(cluster, key, &timeline, (found.versions, revision), masked).await?;

        let has_more = found.next.is_some() || found.timed_out_before.is_some();
        Ok(HistoryPage {
            changes: changes.into_iter().filter(|row| Some(row.revision) >= found.next.map(to_api_revision)).collect(),
            next: found.next.map(to_api_revision),
            timed_out_before: found.timed_out_before.map(to_api_revision),
            earlier_timeline: timeline.earlier.filter(|_| !has_more).map(|earlier| earlier.id),
            compacted: to_api_revision(found.compacted),
            mod_revision,
            note: found.note,
        })
    }

    /// Returns the key at a revision of its history, or the latest for 0. With a `timeline`, etcd's revision of that
    /// number is not used, because it can be another change.
    pub(super) async fn key_version(
        &self,
        cluster: &ClusterId,
        key: &Key,
        revision: i64,
        timeline: Option<&TimelineId>,
    ) -> Result<Option<Pair>, CoreError> {
        if let Some(id) = timeline {
            let timeline = self.find_timeline(cluster, Some(id)).await?;
            let logged = self.logged_version(cluster, key, revision, &timeline).await;
            if let Ok(Some(version)) = logged {
                return Ok(version);
            }
            let saved = self.saved_version(cluster, key, revision, &timeline).await?;
            let missing =
                || CoreError::conflict(format!("Timeline {id} has no change of {key} at revision {revision}"));
            return saved.map_or_else(|| Err(logged.err().unwrap_or_else(missing)), |pair| Ok(Some(pair)));
        }

        let compaction: KeyReadError = match self.read_key(cluster, key.as_bytes(), revision).await {
            Err(error) if error.is_compacted() => error,
            read => return Ok(read?.0),
        };
        // A compaction keeps the version that the key had at that time.
        let compacted = self.read_compact_revision(cluster, key).await?;
        let kept = self.read_key(cluster, key.as_bytes(), compacted).await?.0;
        if let Some(pair) = kept.filter(|pair| pair.mod_revision <= revision) {
            return Ok(Some(pair));
        }
        let timeline = self.find_timeline(cluster, None).await?;
        match self.saved_version(cluster, key, revision, &timeline).await? {
            Some(pair) => Ok(Some(pair)),
            None => self.logged_version(cluster, key, revision, &timeline).await?.ok_or_else(|| compaction.into()),
        }
    }

    /// Returns the key's newest known version before `revision`, unless that is a deletion.
    pub(super) async fn version_before(
        &self,
        cluster: &ClusterId,
        key: &Key,
        revision: i64,
        timeline: Option<&TimelineId>,
    ) -> Result<Option<Pair>, CoreError> {
        let timeline = self.find_timeline(cluster, timeline).await?;
        let (latest, current) = self.read_key(cluster, key.as_bytes(), 0).await?;
        if timeline.is_current && latest.as_ref().is_some_and(|pair| pair.mod_revision < revision) {
            return Ok(latest);
        }

        let query = HistoryQuery { key: key.clone(), before: Some(to_api_revision(revision)), ..Default::default() };
        let walk = Walk::new(self, cluster, &query, &timeline, Instant::now()).first_only();
        let found = walk.run(latest, current).await?;
        Ok(found.versions.into_iter().next().and_then(|version| version.pair))
    }

    async fn find_timeline(&self, cluster: &ClusterId, id: Option<&TimelineId>) -> Result<Timeline, CoreError> {
        let mut recorded = self.backups.recorded_timelines(cluster).await?.into_iter().peekable();
        let log = match id {
            None => recorded.next_if(|log| log.is_current),
            Some(id) => Some(recorded.find(|log| log.id == *id).ok_or_else(|| CoreError::not_found("timeline", id))?),
        };
        Ok(Timeline { is_current: log.as_ref().is_none_or(|log| log.is_current), log, earlier: recorded.next() })
    }

    /// Returns `None` if the log does not have the key's state at `revision`, and `Some(None)` for a deletion.
    async fn logged_version(
        &self,
        cluster: &ClusterId,
        key: &Key,
        revision: i64,
        timeline: &Timeline,
    ) -> Result<Option<Option<Pair>>, CoreError> {
        let (Some(log), from) = (&timeline.log, revision.unsigned_abs()) else { return Ok(None) };
        let search = KeyLogSearch { from, wanted: 0, is_absent: false, deadline: Instant::now() + LONG_TIMEOUT };
        let (events, searched) = self.backups.search_key_log(cluster, &log.id, key, search).await?;
        if searched <= from {
            return Ok(events.into_iter().next().map(|event| event.row.map(logged_pair)));
        }

        let Some(base) = log.bases.iter().find(|base| base.revision >= from) else { return Ok(None) };
        let row = self.backups.key_in_base(cluster, base, key).await?;
        Ok(row.map(logged_pair).filter(|pair| pair.mod_revision <= revision).map(Some))
    }

    async fn saved_version(
        &self,
        cluster: &ClusterId,
        key: &Key,
        revision: i64,
        timeline: &Timeline,
    ) -> Result<Option<Pair>, CoreError> {
        let record = self.store.saved_key_value(cluster, key, revision, timeline.period(), self.now()).await?;
        Ok(record.as_ref().map(saved_pair).filter(|pair| pair.mod_revision == revision))
    }
}
