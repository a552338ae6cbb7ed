//! Collects the versions of a key in one timeline, from a revision downward.
//!
//! Each step takes the cheapest source that has the next older revision: a read from etcd while the key exists, then the
//! log, then a watch. If none has it, the walk skips to the next segment, base snapshot or saved value.

use super::{LONG_TIMEOUT, MAX_VALUE_BYTES, Timeline, logged_pair, saved_pair};
use crate::backups::{KeyLogSearch, RecordedTimeline};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::edit::read::to_etcd_revision;
use quorate_domain::keys::HistoryQuery;
use quorate_domain::{ClusterId, Problem, Timestamp};
use quorate_etcd::Pair;
use std::mem;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

const MAX_PAGE_SIZE: u32 = 200;
const LOG_TIMEOUT: Duration = Duration::from_secs(20);
const QUICK_LOG_TIMEOUT: Duration = Duration::from_millis(80);
/// etcd scans all changes in the range of a watch, so a quick query watches only a short range.
const MAX_QUICK_WATCH_REVISIONS: i64 = 20_000;
const QUICK_WATCH_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(super) enum Source {
    Etcd,
    /// A segment, with the time at which the recorder received the revision.
    Segment(Timestamp),
    Base,
    Saved,
}

pub(super) struct Version {
    pub revision: i64,
    /// `None` for a deletion.
    pub pair: Option<Pair>,
    pub source: Source,
    /// Whether no source has some of the revisions between this version and the next newer one.
    pub precedes_skip: bool,
}

#[derive(Default)]
pub(super) struct Found {
    /// Newest first. A full page has one more version, which the last row is compared with.
    pub versions: Vec<Version>,
    /// The revision of a full page's last row.
    pub next: Option<i64>,
    pub timed_out_before: Option<i64>,
    pub compacted: i64,
    pub note: String,
}

enum Step {
    Continue,
    TimedOut,
    End,
}

pub(super) struct Walk<'a> {
    keys: &'a Keys,
    cluster: &'a ClusterId,
    query: &'a HistoryQuery,
    timeline: &'a Timeline,
    /// `None` after the log has failed.
    log: Option<&'a RecordedTimeline>,
    log_deadline: Instant,
    watch_timeout: Duration,
    started: Instant,
    limit: usize,
    /// All revisions from this one on have been searched or skipped.
    before: i64,
    /// Whether etcd may have the next older revision.
    is_in_etcd: bool,
    /// Whether the key is known to be missing at the next older revision.
    is_absent: bool,
    has_skipped: bool,
    has_flushed: bool,
    bytes: usize,
    found: Found,
}

impl<'a> Walk<'a> {
    pub fn new(
        keys: &'a Keys,
        cluster: &'a ClusterId,
        query: &'a HistoryQuery,
        timeline: &'a Timeline,
        started: Instant,
    ) -> Self {
        let (log_timeout, watch_timeout) = match (query.quick, query.long_timeout) {
            (true, _) => (QUICK_LOG_TIMEOUT, QUICK_WATCH_TIMEOUT.min(keys.config.key_history_timeout)),
            (false, true) => (LONG_TIMEOUT, LONG_TIMEOUT),
            (false, false) => (LOG_TIMEOUT, keys.config.key_history_timeout),
        };
        Self {
            keys,
            cluster,
            query,
            timeline,
            log: timeline.log.as_ref(),
            log_deadline: started + log_timeout,
            watch_timeout,
            started,
            limit: query.limit.clamp(1, MAX_PAGE_SIZE) as usize,
            before: query.before.map_or(i64::MAX, to_etcd_revision),
            is_in_etcd: timeline.is_current,
            is_absent: false,
            has_skipped: false,
            has_flushed: false,
            bytes: 0,
            found: Found::default(),
        }
    }

    /// Ends the walk at the first version.
    pub fn first_only(self) -> Self {
        Self { limit: 0, ..self }
    }

    /// `latest` is the key at etcd's current `revision`.
    pub async fn run(mut self, latest: Option<Pair>, revision: i64) -> Result<Found, CoreError> {
        if self.is_in_etcd && self.before > revision {
            (self.before, self.is_absent) = (revision + 1, true);
            if let Some(pair) = latest {
                self.push(pair.mod_revision, Some(pair), Source::Etcd);
            }
        }

        // etcd takes up to 100 ms to report its compaction revision, and most steps do not need it.
        let (keys, cluster, query, cell) = (self.keys, self.cluster, self.query, OnceCell::new());
        let compaction = cell.get_or_try_init(|| keys.read_compact_revision(cluster, &query.key));
        let (compacted, ()) = tokio::try_join!(compaction, self.collect(&cell))?;
        self.found.compacted = *compacted;

        if self.is_full() {
            self.found.next = self.found.versions.iter().rev().nth(1).map(|version| version.revision);
        }
        Ok(self.found)
    }

    async fn collect(&mut self, compacted: &OnceCell<i64>) -> Result<(), CoreError> {
        // Revision 1 is the empty database.
        while !self.is_full() && self.before > 2 {
            match self.step(compacted).await? {
                Step::Continue => continue,
                Step::TimedOut => self.found.timed_out_before = Some(self.before),
                Step::End => {}
            }
            break;
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        let count = self.found.versions.len();
        count > self.limit || (count > 1 && self.bytes > MAX_VALUE_BYTES)
    }

    fn push(&mut self, revision: i64, pair: Option<Pair>, source: Source) {
        if self.is_full() {
            return;
        }
        self.bytes += pair.as_ref().map_or(0, |pair| pair.value.len());
        (self.before, self.is_absent) = (revision, pair.as_ref().is_some_and(|pair| pair.version == 1));
        self.found.versions.push(Version { revision, pair, source, precedes_skip: mem::take(&mut self.has_skipped) });
    }

    /// Continues below `before`, although no source has the revisions that are skipped.
    fn skip_to(&mut self, before: i64) {
        if before < self.before {
            (self.before, self.has_skipped, self.is_absent) = (before, true, false);
        }
    }

    /// The other sources can still have versions, so an unreadable log does not fail the request.
    fn continue_without_log(&mut self, error: CoreError) -> Step {
        let Problem { title, detail, .. } = error.into();
        self.found.note = format!("Changes can be missing, because the backup log is unreadable. {title}. {detail}");
        self.found.note.truncate(self.found.note.trim_end().len());
        self.log = None;
        Step::Continue
    }

    async fn step(&mut self, compacted: &OnceCell<i64>) -> Result<Step, CoreError> {
        let (keys, cluster, query, last) = (self.keys, self.cluster, self.query, self.before - 1);
        if self.is_in_etcd && !self.is_absent {
            match keys.read_key(cluster, query.key.as_bytes(), last).await {
                Ok((Some(pair), _)) => {
                    self.push(pair.mod_revision, Some(pair), Source::Etcd);
                    return Ok(Step::Continue);
                }
                Ok((None, _)) => self.is_absent = true,
                Err(error) if error.is_compacted() => self.is_in_etcd = false,
                Err(error) => return Err(error.into()),
            }
        }

        let mut log_end = 0;
        if let Some(log) = self.log {
            let newest = keys.store.log_segments_down_from(cluster, &log.id, last.unsigned_abs(), 1).await?;
            log_end = newest.first().map_or(0, |(_, segment)| segment.last.cast_signed());
            if log_end >= last {
                return Ok(self.search_log(log).await);
            }
            // The recorder stores the newest revisions on request. A watch for them would probably have no event, and
            // an old release of etcd never ends such a watch.
            let is_after_start = log.bases.first().is_some_and(|base| base.revision < last.unsigned_abs());
            if log.is_current && is_after_start && !mem::replace(&mut self.has_flushed, true) {
                keys.backups.wait_for_recorder_flush(cluster).await;
                return Ok(Step::Continue);
            }
        }
        if self.is_in_etcd {
            let compacted = *compacted.get_or_try_init(|| keys.read_compact_revision(cluster, &query.key)).await?;
            let after = compacted.max(log_end).max(1);
            if after < last {
                return self.watch(after).await;
            }
        }
        self.skip_to_next_source(log_end).await
    }

    async fn search_log(&mut self, log: &RecordedTimeline) -> Step {
        if Instant::now() >= self.log_deadline {
            return Step::TimedOut;
        }
        let (from, wanted) = (self.before.unsigned_abs() - 1, self.limit + 1 - self.found.versions.len());
        let search = KeyLogSearch { from, wanted, is_absent: self.is_absent, deadline: self.log_deadline };
        match self.keys.backups.search_key_log(self.cluster, &log.id, &self.query.key, search).await {
            Ok((_, searched)) if searched > from => Step::TimedOut,
            Ok((events, searched)) => {
                for event in events {
                    let source = Source::Segment(Timestamp(event.received_at));
                    self.push(event.revision.cast_signed(), event.row.map(logged_pair), source);
                }
                self.before = searched.cast_signed();
                Step::Continue
            }
            Err(error) => self.continue_without_log(error),
        }
    }

    async fn watch(&mut self, after: i64) -> Result<Step, CoreError> {
        if self.query.quick && self.before - after > MAX_QUICK_WATCH_REVISIONS {
            return Ok(Step::TimedOut);
        }
        let (range, wanted) = ((after, self.before), self.limit + 1 - self.found.versions.len());
        let deadline = (Instant::now() + self.watch_timeout).min(self.started + LONG_TIMEOUT);
        let watch = self.keys.watch_changes(self.cluster, &self.query.key, range, wanted, deadline);
        let Some(newest) = watch.await? else { return Ok(Step::TimedOut) };

        for event in newest.events.into_iter().rev() {
            self.push(event.pair.mod_revision, (!event.deleted).then_some(event.pair), Source::Etcd);
        }
        if !newest.is_truncated {
            self.before = after + 1;
        }
        Ok(Step::Continue)
    }

    /// `log_end` is the last revision of the next older segment, or 0.
    async fn skip_to_next_source(&mut self, log_end: i64) -> Result<Step, CoreError> {
        let (keys, cluster, query, last) = (self.keys, self.cluster, self.query, self.before - 1);
        let base = self.log.and_then(|log| log.bases.iter().rfind(|base| base.revision <= last.unsigned_abs()));
        let base_revision = base.map_or(0, |base| base.revision.cast_signed());

        if let Some(saved) =
            keys.store.saved_key_value(cluster, &query.key, last, self.timeline.period(), keys.now()).await?
        {
            // The revision of a change that etcd never confirmed is 0.
            let (pair, replaced_at) = (saved_pair(&saved), to_etcd_revision(saved.undo.revision));
            let is_deletion = saved.undo.deleted && (1..=last).contains(&replaced_at);
            let revision = if is_deletion { replaced_at } else { pair.mod_revision };
            if revision > log_end.max(base_revision) {
                self.skip_to(replaced_at.max(revision + 1));
                self.push(revision, (!is_deletion).then_some(pair), Source::Saved);
                return Ok(Step::Continue);
            }
        }

        let Some(base) = base.filter(|_| base_revision > log_end) else {
            self.skip_to(log_end + 1);
            return Ok(if log_end > 0 { Step::Continue } else { Step::End });
        };
        self.skip_to(base_revision + 1);
        if !self.is_absent && base_revision > 1 {
            // A base snapshot can have gigabytes.
            if query.quick {
                return Ok(Step::TimedOut);
            }
            match timeout_at(self.log_deadline, keys.backups.key_in_base(cluster, base, &query.key)).await {
                Ok(Ok(Some(row))) => self.push(row.mod_revision, Some(logged_pair(row)), Source::Base),
                Ok(Ok(None)) => {}
                Ok(Err(error)) => return Ok(self.continue_without_log(error)),
                Err(_) => return Ok(Step::TimedOut),
            }
        }
        self.skip_to(base_revision);
        Ok(Step::Continue)
    }
}
