//! Reads the changes of a key that etcd returns only through a watch: deletions, and the versions before them.

use super::{LONG_TIMEOUT, MAX_VALUE_BYTES};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::edit::read::{KeyReadError, REQUEST_TIMEOUT, to_api_revision};
use quorate_domain::ClusterId;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_etcd::{EtcdError, MemberClient, Range, RangeEnd, WatchEnd, WatchRange, WatchedEvent};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, interval, timeout_at};

/// How often watch progress is requested. Except in old releases, etcd responds only after it has sent all events.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

pub(in crate::keys) struct LastChange {
    pub revision: JsonU64,
    /// The mod revision of the version that the change replaced, if etcd still has it.
    pub replaced: Option<JsonU64>,
}

/// The newest events of a range of revisions.
#[derive(Default)]
pub(super) struct NewestEvents {
    /// Oldest first. Their previous versions have no values.
    pub events: VecDeque<WatchedEvent>,
    /// Whether the range has older events.
    pub is_truncated: bool,
    bytes: usize,
}

impl NewestEvents {
    fn push(&mut self, mut event: WatchedEvent, limit: usize) {
        if let Some(previous) = &mut event.previous {
            previous.value = Vec::new();
        }
        while (self.events.len() >= limit || self.bytes > MAX_VALUE_BYTES)
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= oldest.pair.value.len();
            self.is_truncated = true;
        }
        self.bytes += event.pair.value.len();
        self.events.push_back(event);
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Finds the key's newest change in the revisions `after + 1..=current`. Returns `None` if etcd has none, for
    /// example after a compaction, or cannot be read in time.
    pub(in crate::keys) async fn last_change(
        &self,
        cluster: &ClusterId,
        key: &Key,
        (after, current): (i64, i64),
    ) -> Result<Option<LastChange>, CoreError> {
        let compacted = self.read_compact_revision(cluster, key).await?;
        // After a compaction the watch may have no event, and an old release then never reports that it has caught up.
        let timeout = if compacted > after { self.config.key_history_timeout } else { LONG_TIMEOUT };
        let range = (after.max(compacted), current + 1);
        let newest = self.watch_changes(cluster, key, range, 1, Instant::now() + timeout).await?;
        Ok(newest.and_then(|mut newest| newest.events.pop_back()).map(|event| LastChange {
            revision: to_api_revision(event.pair.mod_revision),
            replaced: event.previous.map(|pair| to_api_revision(pair.mod_revision)),
        }))
    }

    /// Returns the revision of the last compaction, or 0 if there was none.
    pub(in crate::keys) async fn read_compact_revision(
        &self,
        cluster: &ClusterId,
        key: &Key,
    ) -> Result<i64, CoreError> {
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

    /// Returns up to `limit` of the newest changes between `after` and `before` (both exclusive). Returns `None` if the
    /// watch times out or etcd compacts in the meantime.
    pub(super) async fn watch_changes(
        &self,
        cluster: &ClusterId,
        key: &Key,
        (after, before): (i64, i64),
        limit: usize,
        deadline: Instant,
    ) -> Result<Option<NewestEvents>, CoreError> {
        let (start, mut newest) = (after + 1, NewestEvents::default());
        if start >= before {
            // The range is empty, and etcd never reports progress for a watch that starts at a future revision.
            return Ok(Some(newest));
        }
        let client = self.key_client(cluster).await?;
        let in_order = reports_progress_in_order(client.member()).await;
        let range = WatchRange { from: key.0.clone(), end: RangeEnd::Single, start, with_prev_kv: true };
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
                for event in response.events.into_iter().filter(|event| event.pair.mod_revision < before) {
                    newest.push(event, limit);
                }
                // Events arrive in order, so a response or progress notification that reaches `before` ends the watch.
                // Old releases send a progress notification before any event.
                let is_premature_progress = only_progress && !in_order && newest.events.is_empty();
                if response.revision >= before - 1 && !is_premature_progress {
                    return Ok(());
                }
            }
        };
        // `timeout_at` polls the watch before the timer, so it also returns a result that arrived after the deadline.
        let result = timeout_at(deadline, collect).await.ok().filter(|_| Instant::now() < deadline);
        match result {
            None | Some(Err(WatchEnd::Compacted(_))) => Ok(None),
            Some(Err(WatchEnd::Broken(error))) => Err(KeyReadError::Etcd(error).into()),
            Some(Ok(())) => Ok(Some(newest)),
        }
    }
}

/// Whether the member sends progress notifications only after all earlier events. An unknown version is treated as
/// recent.
pub(in crate::keys) async fn reports_progress_in_order(client: &MemberClient) -> bool {
    let status = client.status(REQUEST_TIMEOUT).await.ok();
    let version = status.and_then(|reply| reply.status.version.parse::<Version>().ok());
    version.is_none_or(Version::sends_watch_progress_in_order)
}
