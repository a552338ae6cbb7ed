//! Builds an index by listing all keys of a cluster at one revision.
//!
//! A watch starts after the first page, so that no later change is missed. Its events are buffered, without values and
//! with a memory limit. Only the first page makes etcd count all keys, which gives the expected total. Later pages are
//! limited to a key window.

use super::task::{IndexFailure, REQUEST_TIMEOUT, all_keys_watch_range};
use super::{IndexSlot, IndexSource, SharedIndex};
use crate::index::{IndexChange, KeyIndex};
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::IndexPhase;
use quorate_etcd::pager::PageSize;
use quorate_etcd::window::{Window, next_start};
use quorate_etcd::{EtcdError, KeyWatch, MemberClient, Range, RangeEnd, RangeReply, WatchBatch};
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The number of keys in the first page, when key sizes are still unknown.
const FIRST_PAGE_KEYS: usize = 1000;
/// The maximum number of keys per page. etcd scans this many keys in a few milliseconds, which bounds the delay for
/// writers.
const MAX_PAGE_KEYS: usize = 8000;
/// The size of keys-only pages. Growth is limited, because later keys may be longer.
const PAGE_SIZE: PageSize = PageSize { bytes: 8 << 20, max_growth: 16, max_keys: MAX_PAGE_KEYS };
/// The maximum number of bytes that etcd should read for one page. etcd reads and discards the values even for a
/// keys-only request.
const MAX_READ_BYTES_PER_PAGE: u64 = 64 << 20;
/// The memory limit for changes that are buffered during the listing.
const MAX_BUFFERED_BYTES: usize = 32 << 20;

#[derive(Default)]
struct BufferedChanges {
    changes: Vec<(Vec<IndexChange>, Timestamp)>,
    bytes: usize,
}

impl BufferedChanges {
    fn add(&mut self, response: &WatchBatch, at: Timestamp) -> Result<(), IndexFailure> {
        let changes: Vec<IndexChange> = response.events.iter().map(IndexChange::from).collect();
        self.bytes += changes.iter().map(IndexChange::bytes).sum::<usize>();
        if self.bytes > MAX_BUFFERED_BYTES {
            return Err(IndexFailure::NeedsRebuild("too many keys changed during indexing".to_owned()));
        }
        if !changes.is_empty() {
            self.changes.push((changes, at));
        }
        Ok(())
    }
}

/// Lists all keys into a new index, which replaces the old index once it is complete. Returns the watch to continue
/// with.
pub(super) async fn build(
    client: &MemberClient,
    source: &dyn IndexSource,
    shared: &Arc<SharedIndex>,
) -> Result<KeyWatch, IndexFailure> {
    let first = Range { end: RangeEnd::Last, limit: FIRST_PAGE_KEYS as i64, keys_only: true, ..Range::default() };
    // Read the revision history first, so that it contains no revision that is newer than the first page.
    let history = source.revision_history().await;
    let keys_only_omits_leases = client.keys_only_omits_leases(REQUEST_TIMEOUT).await;
    let mut reply = fetch_keys_page(client, &first, keys_only_omits_leases).await?;
    let (revision, expected) = (reply.revision, reply.count);
    let mut watch = client.watch(&all_keys_watch_range(revision + 1), REQUEST_TIMEOUT).await?;
    let mut index = KeyIndex::default();
    index.start_at(u64::try_from(revision).unwrap_or_default(), source.now(), &history);
    let cluster_id = reply.cluster_id;
    let size = PageSize { max_keys: max_page_keys(client, expected).await, ..PAGE_SIZE };
    let (mut buffered, mut limit) = (BufferedChanges::default(), FIRST_PAGE_KEYS);
    let (mut window, mut end) = (Window::ALL, RangeEnd::Last);
    while let Some(from) = next_start(&reply, end) {
        window.adapt(&reply, limit);
        limit = size.next_limit(&reply.pairs, limit);
        end = window.end(&from);
        // This member has already served the revision, so a serializable read is sufficient.
        let next = Range { from, end: end.clone(), limit: limit as i64, revision, serializable: true, ..first.clone() };
        let request = await_page_buffering_changes(
            fetch_keys_page(client, &next, keys_only_omits_leases),
            &mut watch,
            &mut buffered,
            source,
        );
        let (appended_index, next_reply) = tokio::join!(append_page(index, reply), request);
        (index, reply) = (appended_index?, next_reply?);
        shared.report_progress(&index, expected)?;
    }
    index = append_page(index, reply).await?;
    let shared = shared.clone();
    let task = spawn_blocking(move || {
        for (changes, at) in buffered.changes {
            index.apply_changes(changes, at);
        }
        shared.replace(index, cluster_id)
    });
    task.await.map_err(task_failure)??;
    Ok(watch)
}

async fn fetch_keys_page(
    client: &MemberClient,
    range: &Range,
    keys_only_omits_leases: bool,
) -> Result<RangeReply, EtcdError> {
    let mut reply = client.range(range, REQUEST_TIMEOUT).await?;
    if keys_only_omits_leases {
        client.fill_lease_ids(range, &mut reply, REQUEST_TIMEOUT).await?;
    }
    Ok(reply)
}

async fn await_page_buffering_changes(
    request: impl Future<Output = Result<RangeReply, EtcdError>>,
    watch: &mut KeyWatch,
    buffered: &mut BufferedChanges,
    source: &dyn IndexSource,
) -> Result<RangeReply, IndexFailure> {
    let mut page = std::pin::pin!(request);
    loop {
        tokio::select! {
            reply = &mut page => return reply.map_err(listing_error),
            response = watch.next() => buffered.add(&response?, source.now())?,
        }
    }
}

fn listing_error(error: EtcdError) -> IndexFailure {
    match error.is_compacted() {
        true => IndexFailure::NeedsRebuild("etcd compacted the revision that was being indexed".to_owned()),
        false => error.into(),
    }
}

/// Returns the page limit based on the average stored size of a key, or the first page's limit if the member does not
/// report its size.
async fn max_page_keys(client: &MemberClient, keys: u64) -> usize {
    let Ok(reply) = client.status(REQUEST_TIMEOUT).await else { return FIRST_PAGE_KEYS };
    let JsonU64(db_bytes_in_use) = reply.status.db_size_in_use;
    let bytes_per_key = db_bytes_in_use / keys.max(1);
    usize::try_from(MAX_READ_BYTES_PER_PAGE / bytes_per_key.max(1))
        .unwrap_or(usize::MAX)
        .clamp(FIRST_PAGE_KEYS, MAX_PAGE_KEYS)
}

/// Appends a page to the index. Runs on a blocking thread, because a page can be large.
async fn append_page(mut index: KeyIndex, reply: RangeReply) -> Result<KeyIndex, IndexFailure> {
    let appended = spawn_blocking(move || {
        index.append(&reply.pairs);
        index
    });
    appended.await.map_err(task_failure)
}

pub(super) fn task_failure(error: tokio::task::JoinError) -> IndexFailure {
    IndexFailure::NeedsRebuild(format!("internal console error ({error})"))
}

impl SharedIndex {
    fn report_progress(&self, new: &KeyIndex, expected: u64) -> Result<(), IndexFailure> {
        let mut guard = self.write();
        let mut reserved = guard.reserve_memory(new.bytes());
        if reserved.is_err() && guard.index.take().is_some() {
            // Drop the outdated index to free memory for the new one.
            reserved = guard.reserve_memory(new.bytes());
        }
        reserved.map_err(|error| {
            let keys = u128::try_from(new.len().max(1)).unwrap_or(1);
            let needed_bytes = new.bytes() as u128 * u128::from(expected) / keys;
            let needed_bytes = usize::try_from(needed_bytes).unwrap_or(usize::MAX).max(new.bytes());
            IndexFailure::TooLarge { reason: error.to_string(), needed_bytes, keys: expected }
        })?;
        if guard.index.is_none() {
            guard.state.phase = IndexPhase::Building;
            guard.state.keys = JsonU64(new.len() as u64);
            guard.state.expected = JsonU64(expected);
            guard.state.bytes = JsonU64(new.bytes() as u64);
            guard.state.reason.clear();
        }
        Ok(())
    }

    fn replace(&self, new: KeyIndex, cluster_id: u64) -> Result<(), IndexFailure> {
        let revision = new.revision();
        let mut guard = self.write();
        guard.state.sizes_at = None;
        guard.index = Some(new);
        guard.cluster_id = cluster_id;
        guard.mark_live(revision)?;
        drop(guard);
        self.publish_revision(revision);
        Ok(())
    }
}

impl IndexSlot {
    pub(super) fn mark_live(&mut self, revision: u64) -> Result<(), IndexFailure> {
        self.reserve_memory(0).map_err(|error| {
            let (needed_bytes, keys) = self.index.as_ref().map_or((0, 0), |index| (index.bytes(), index.len() as u64));
            IndexFailure::TooLarge { reason: error.to_string(), needed_bytes, keys }
        })?;
        self.state.phase = IndexPhase::Live;
        self.state.reason.clear();
        self.state.revision = JsonU64(revision);
        Ok(())
    }
}
