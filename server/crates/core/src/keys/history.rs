//! The history of a key, back to the last compaction.
//!
//! A page has no gaps: it ends where changes were compacted or could not be read in time, and reports which. Changes
//! since the key's creation are read revision by revision. Earlier changes, and those of a deleted key, require a
//! watch. The watch times out after `key_history_timeout`, or after a minute if the query sets `long_timeout`.

use super::edit::permitted_key;
use super::edit::read::{KeyReadError, REQUEST_TIMEOUT, meta_of, to_api_revision, to_etcd_revision};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::ClusterId;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{HistoryPage, HistoryQuery, Key, KeyChange, KeyMeta};
use quorate_etcd::{EtcdError, MemberClient, Pair, Range, RangeEnd, WatchEnd, WatchRange, WatchedEvent};
use quorate_keys::forms;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, interval, timeout_at};

const MAX_PAGE_SIZE: u32 = 200;
const PREVIEW_BYTES: usize = 2048;
/// The watch timeout for a query with `long_timeout`. It is long because etcd scans all changes since the last
/// compaction, but stays below the request timeout of 90 s.
const LONG_WATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// How often watch progress is requested. Except in old releases, etcd responds only after it has sent all events.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// One version of a key. Holds only a preview of the value, to limit the memory use of a long history.
#[derive(Clone)]
struct KeyVersion {
    meta: KeyMeta,
    text: String,
}

impl KeyVersion {
    /// Keeps at most `preview` bytes of the value, or none if it is masked.
    fn new(pair: &Pair, masked: bool, preview: usize) -> Self {
        let text = if masked { String::new() } else { forms::preview(&pair.value, preview) };
        Self { meta: meta_of(pair), text }
    }
}

pub(super) struct LastChange {
    pub revision: JsonU64,
    /// The mod revision of the version that the change replaced, if etcd still has it.
    pub replaced: Option<JsonU64>,
}

struct HistoryEntry {
    revision: i64,
    deleted: bool,
    /// The version after the change. For a deletion, only its revision is set.
    after: KeyVersion,
    /// The previous version, if the watch event included it.
    before: Option<KeyVersion>,
}

impl HistoryEntry {
    fn from_pair(pair: &Pair, masked: bool) -> Self {
        Self::from_version(pair.mod_revision, KeyVersion::new(pair, masked, PREVIEW_BYTES))
    }

    fn from_version(revision: i64, after: KeyVersion) -> Self {
        Self { revision, deleted: false, after, before: None }
    }

    fn from_event(event: &WatchedEvent, masked: bool) -> Self {
        let version = |pair: &Pair| KeyVersion::new(pair, masked, PREVIEW_BYTES);
        let (revision, deleted) = (event.pair.mod_revision, event.deleted);
        Self { revision, deleted, after: version(&event.pair), before: event.previous.as_ref().map(version) }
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
        let (cluster, key) = permitted_key(permit, &query.key)?;
        let limit = query.limit.clamp(1, MAX_PAGE_SIZE) as usize;
        let masked = self.check_mask_and_audit_reveal(permit, cluster, key, query.reveal).await?;
        let (latest, current_revision) = self.read_key(cluster, key.as_bytes(), 0).await?;
        let compacted = self.read_compact_revision(cluster, key).await?;
        let before = query.before.map_or(i64::MAX, to_etcd_revision);
        let watch_timeout = if query.long_timeout { LONG_WATCH_TIMEOUT } else { self.config.key_history_timeout };
        let mut entries = Vec::new();
        let mut before_revision = current_revision.saturating_add(1).min(before);
        if before_revision > current_revision
            && let Some(pair) = latest
        {
            before_revision = pair.mod_revision;
            entries.push(HistoryEntry::from_pair(&pair, masked));
        }
        let mut incomplete_before = None;
        // One extra entry provides the previous value of the last entry, and shows whether there is another page.
        while entries.len() <= limit && before_revision > compacted.max(1) {
            let is_creation = entries.last().is_some_and(|last| !last.deleted && last.after.meta.version == JsonU64(1));
            let older = match is_creation {
                true => Ok(None),
                false => self.read_key(cluster, key.as_bytes(), before_revision - 1).await.map(|(pair, _)| pair),
            };
            match older {
                Ok(Some(pair)) => {
                    before_revision = pair.mod_revision;
                    entries.push(HistoryEntry::from_pair(&pair, masked));
                }
                Ok(None) => {
                    let remaining = limit + 1 - entries.len();
                    match self
                        .watch_earlier_changes(
                            cluster,
                            key,
                            (compacted, before_revision),
                            (remaining, masked),
                            watch_timeout,
                        )
                        .await?
                    {
                        Some(earlier) => entries.extend(earlier),
                        None => incomplete_before = Some(to_api_revision(before_revision)),
                    }
                    break;
                }
                // The revision was compacted during the read.
                Err(error) if error.is_compacted() => break,
                Err(error) => return Err(error.into()),
            }
        }
        let next = (entries.len() > limit).then(|| to_api_revision(entries[limit - 1].revision));
        let changes = to_key_changes(key, &entries, limit);
        Ok(HistoryPage { changes, next, timed_out_before: incomplete_before, compacted: to_api_revision(compacted) })
    }

    /// Finds the key's newest change in the revisions `after + 1..=current`. Returns `None` if the history has none, for
    /// example after a compaction, or cannot be read in time.
    pub(super) async fn last_change(
        &self,
        cluster: &ClusterId,
        key: &Key,
        (after, current): (i64, i64),
    ) -> Result<Option<LastChange>, CoreError> {
        let compacted = self.read_compact_revision(cluster, key).await?;
        // After a compaction the watch may have no event, and an old release then never reports that it has caught up.
        let timeout = if compacted > after { self.config.key_history_timeout } else { LONG_WATCH_TIMEOUT };
        let range = (after.max(compacted), current + 1);
        let entries = self.watch_earlier_changes(cluster, key, range, (1, true), timeout).await?;
        Ok(entries.into_iter().flatten().next().map(|entry| LastChange {
            revision: to_api_revision(entry.revision),
            replaced: entry.before.map(|version| version.meta.mod_revision),
        }))
    }

    /// Returns the revision of the last compaction, or 0 if there was none.
    async fn read_compact_revision(&self, cluster: &ClusterId, key: &Key) -> Result<i64, CoreError> {
        let first = Range { revision: 1, keys_only: true, ..Range::single(key.0.clone()) };
        match self.read_range(cluster, &first).await {
            Ok(_) => return Ok(0),
            Err(error) if error.is_compacted() => {}
            Err(error) => return Err(error.into()),
        }
        let client = self.key_client(cluster).await?;
        let range = WatchRange { from: key.0.clone(), end: RangeEnd::Single, start: 1, with_prev_kv: false };
        let probe = async {
            client.member().watch(&range, REQUEST_TIMEOUT).await?.next().await?;
            Ok(())
        };
        match timeout_at(Instant::now() + REQUEST_TIMEOUT, probe).await {
            Ok(Err(WatchEnd::Compacted(revision))) => Ok(revision),
            Ok(Err(WatchEnd::Broken(error))) => Err(KeyReadError::Etcd(error).into()),
            Ok(Ok(())) => Ok(0),
            Err(_) => Err(KeyReadError::Etcd(EtcdError::Deadline { deadline: REQUEST_TIMEOUT }).into()),
        }
    }

    /// Returns up to `limit` of the newest changes between `compacted` and `before_revision` (both exclusive), newest first.
    /// Returns `None` if the watch times out or etcd compacts in the meantime.
    async fn watch_earlier_changes(
        &self,
        cluster: &ClusterId,
        key: &Key,
        (compacted, before_revision): (i64, i64),
        (limit, masked): (usize, bool),
        watch_timeout: Duration,
    ) -> Result<Option<Vec<HistoryEntry>>, CoreError> {
        let start = compacted + 1;
        if start >= before_revision {
            // The range is empty, and etcd never reports progress for a watch that starts at a future revision.
            return Ok(Some(Vec::new()));
        }
        let client = self.key_client(cluster).await?;
        let in_order = reports_progress_in_order(client.member()).await;
        let range = WatchRange { from: key.0.clone(), end: RangeEnd::Single, start, with_prev_kv: true };
        let mut entries: VecDeque<HistoryEntry> = VecDeque::with_capacity(limit.min(64));
        let collect = async {
            let mut watch = client.member().watch(&range, REQUEST_TIMEOUT).await?;
            let mut progress_ticker = interval(PROGRESS_INTERVAL);
            loop {
                let response = tokio::select! {
                    response = watch.next() => response?,
                    _ = progress_ticker.tick() => {
                        watch.request_progress().await.map_err(WatchEnd::Broken)?;
                        continue;
                    }
                };
                let only_progress = response.events.is_empty();
                for event in response.events.into_iter().filter(|event| event.pair.mod_revision < before_revision) {
                    if entries.len() == limit {
                        entries.pop_front();
                    }
                    entries.push_back(HistoryEntry::from_event(&event, masked));
                }
                // Events arrive in order, so a response or progress notification that reaches `before_revision` ends
                // the watch. Old releases send a progress notification before any event.
                let is_premature_progress = only_progress && !in_order && entries.is_empty();
                if response.revision >= before_revision - 1 && !is_premature_progress {
                    return Ok(());
                }
            }
        };
        let deadline = Instant::now() + watch_timeout;
        // `timeout_at` polls the watch before the timer, so it also returns a result that arrived after the deadline.
        let result = timeout_at(deadline, collect).await.ok().filter(|_| Instant::now() < deadline);
        match result {
            None | Some(Err(WatchEnd::Compacted(_))) => Ok(None),
            Some(Err(WatchEnd::Broken(error))) => Err(KeyReadError::Etcd(error).into()),
            Some(Ok(())) => Ok(Some(entries_newest_first(entries, limit))),
        }
    }
}

/// Whether the member sends progress notifications only after all earlier events. An unknown version is treated as
/// recent.
async fn reports_progress_in_order(client: &MemberClient) -> bool {
    let status = client.status(REQUEST_TIMEOUT).await.ok();
    let version = status.and_then(|reply| reply.status.version.parse::<Version>().ok());
    version.is_none_or(Version::sends_watch_progress_in_order)
}

/// Returns the watched entries newest first. If `limit` allows, appends the version that existed at the compaction.
fn entries_newest_first(entries: VecDeque<HistoryEntry>, limit: usize) -> Vec<HistoryEntry> {
    let base = entries.front().filter(|_| entries.len() < limit).and_then(|first| first.before.clone());
    let base = base.map(|version| HistoryEntry::from_version(to_etcd_revision(version.meta.mod_revision), version));
    entries.into_iter().rev().chain(base).collect()
}

/// Converts the first `limit` entries to the API type. The previous value of an entry comes from the next older entry.
fn to_key_changes(key: &Key, entries: &[HistoryEntry], limit: usize) -> Vec<KeyChange> {
    let older = entries.iter().skip(1).map(Some).chain([None]);
    let changes = entries.iter().zip(older).take(limit).map(|(entry, older)| {
        let previous =
            older.filter(|older| !older.deleted && entry.after.meta.version != JsonU64(1)).map(|older| &older.after);
        change_from_versions(
            key.clone(),
            entry.deleted,
            entry.after.clone(),
            entry.before.as_ref().or(previous).cloned(),
        )
    });
    changes.collect()
}

/// Builds the API type for a change. Includes at most `preview` bytes of each value, or none if the key is masked.
pub(super) fn key_change(pair: &Pair, deleted: bool, before: Option<&Pair>, masked: bool, preview: usize) -> KeyChange {
    let version = |pair: &Pair| KeyVersion::new(pair, masked, preview);
    change_from_versions(Key(pair.key.clone()), deleted, version(pair), before.map(version))
}

fn change_from_versions(key: Key, deleted: bool, after: KeyVersion, before: Option<KeyVersion>) -> KeyChange {
    let revision = after.meta.mod_revision;
    let deleted_meta = before.as_ref().filter(|_| deleted).map(|before| before.meta.clone());
    let text = if deleted { String::new() } else { after.text };
    KeyChange {
        key,
        revision,
        deleted,
        meta: deleted_meta.unwrap_or(after.meta),
        text,
        before: before.map(|version| version.text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(value: &str, mod_revision: i64, version: i64) -> Pair {
        let (key, value) = (b"a".to_vec(), value.as_bytes().to_vec());
        Pair { key, value, create_revision: 1, mod_revision, version, lease: 0 }
    }

    fn entry(pair: Pair, deleted: bool) -> HistoryEntry {
        HistoryEntry { deleted, ..HistoryEntry::from_pair(&pair, false) }
    }

    #[test]
    fn deletion_in_key_history_reports_the_old_version_and_a_recreated_key_has_no_previous_value() {
        let entries = [entry(pair("c", 9, 1), false), entry(pair("", 7, 0), true), entry(pair("b", 5, 2), false)];
        let changes = to_key_changes(&Key::raw("a"), &entries, 2);
        let summary: Vec<_> = changes.iter().map(|c| (c.revision.0, c.deleted, c.meta.version.0)).collect();
        assert_eq!(summary, [(9, false, 1), (7, true, 2)], "a deletion reports the old value");
        assert_eq!(changes[0].before, None, "a new key has no previous value");
    }

    #[test]
    fn masked_key_shows_sizes_but_no_text() {
        let change = key_change(&pair("hidden", 9, 2), false, Some(&pair("words", 5, 1)), true, PREVIEW_BYTES);
        assert_eq!((change.text.as_str(), change.before.as_deref()), ("", Some("")));
        assert_eq!(change.meta.size.map(|size| size.0), Some(6));
    }

    #[test]
    fn key_history_ends_with_the_version_before_the_oldest_event_if_the_limit_allows() {
        let event =
            |value, revision, before| WatchedEvent { pair: pair(value, revision, 2), deleted: false, previous: before };
        let events = [event("b", 8, Some(pair("a", 3, 1))), event("c", 9, Some(pair("b", 8, 2)))];
        let entries = || events.iter().map(|event| HistoryEntry::from_event(event, false)).collect();
        let revisions =
            |limit| entries_newest_first(entries(), limit).iter().map(|entry| entry.revision).collect::<Vec<_>>();
        assert_eq!((revisions(5), revisions(2)), (vec![9, 8, 3], vec![9, 8]));
    }
}
