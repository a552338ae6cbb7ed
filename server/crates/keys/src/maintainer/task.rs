//! The task that builds an index, follows its watch, and resumes or rebuilds it after a failure.
//!
//! An index is resumed only if the cluster ID is unchanged and etcd reports the same key count and the same first and
//! last key at the index's revision. Otherwise a new index is built, and the old one stays readable until then.

use super::{IndexSlot, IndexSource, SharedIndex, follow, list};
use crate::index::meta_of;
use quorate_domain::keys::{IndexPhase, Key, KeyMeta};
use quorate_etcd::{EtcdError, KeyWatch, MemberClient, Range, RangeEnd, WatchEnd, WatchRange};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The retry interval for conditions that rarely change: missing permissions or insufficient memory.
const SLOW_RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for one page or count. It is generous, so that a busy member is not treated as unreachable.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum IndexFailure {
    Disconnected(String),
    /// The index cannot be resumed at its revision.
    NeedsRebuild(String),
    /// The etcd user may not read all keys.
    Denied,
    /// The index exceeds the budget. It would need `needed_bytes` bytes for `keys` keys.
    TooLarge {
        reason: String,
        needed_bytes: usize,
        keys: u64,
    },
}

impl From<EtcdError> for IndexFailure {
    fn from(error: EtcdError) -> Self {
        match error {
            error if error.is_denied() => Self::Denied,
            error if error.is_compacted() => {
                Self::NeedsRebuild("etcd compacted revisions that were not yet indexed".to_owned())
            }
            error => Self::Disconnected(error.to_string()),
        }
    }
}

impl From<WatchEnd> for IndexFailure {
    fn from(end: WatchEnd) -> Self {
        match end {
            WatchEnd::Compacted(revision) => Self::NeedsRebuild(format!(
                "etcd compacted the changes before revision {revision} before they were indexed"
            )),
            // This includes etcd's error for a watch on a range that the user may not read.
            WatchEnd::Broken(error) => error.into(),
        }
    }
}

pub(super) async fn maintain(source: Arc<dyn IndexSource>, shared: Arc<SharedIndex>) {
    let mut backoff = MIN_BACKOFF;
    let mut needs_rebuild = true;
    loop {
        let mut live_since = None;
        let failure = match source.client().await {
            Err(reason) => IndexFailure::Disconnected(reason),
            Ok(client) => {
                match maintain_with_member(&client, &*source, &shared, needs_rebuild, &mut live_since).await {
                    Ok(never) => match never {},
                    Err(failure) => failure,
                }
            }
        };
        if let Some(live_since) = live_since {
            needs_rebuild = false;
            // Keep backing off if the watch failed right away.
            if Instant::elapsed(&live_since) > MAX_BACKOFF {
                backoff = MIN_BACKOFF;
            }
        }
        match failure {
            IndexFailure::Disconnected(reason) => shared.mark_behind(format!("Reconnecting the watch: {reason}.")),
            IndexFailure::NeedsRebuild(reason) => {
                needs_rebuild = true;
                shared.mark_behind(format!("Rebuilding the key index: {reason}."));
            }
            IndexFailure::Denied => {
                needs_rebuild = true;
                let reason = "The key index is unavailable because the cluster's etcd user cannot list all keys. Keys \
                     are read directly from etcd.";
                shared.write().clear(IndexPhase::Off, reason.to_owned());
                sleep(SLOW_RETRY_INTERVAL).await;
            }
            IndexFailure::TooLarge { reason, needed_bytes, keys } => {
                needs_rebuild = true;
                shared.write().clear(
                    IndexPhase::TooLarge,
                    format!("The key index is unavailable: {reason}. Keys are read directly from etcd."),
                );
                shared.wait_for_memory(&*source, needed_bytes, keys).await;
            }
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Maintains the index through one member. Sets `live_since` when the index is up to date.
async fn maintain_with_member(
    client: &MemberClient,
    source: &dyn IndexSource,
    shared: &Arc<SharedIndex>,
    needs_rebuild: bool,
    live_since: &mut Option<Instant>,
) -> Result<std::convert::Infallible, IndexFailure> {
    let identity = if needs_rebuild { None } else { shared.read().identity() };
    let watch = match identity {
        Some(identity) => verify_and_resume_watch(client, identity).await?,
        None => list::build(client, source, shared).await?,
    };
    *live_since = Some(Instant::now());
    follow::follow(watch, source, shared).await
}

/// The data that shows whether an index still matches the cluster.
struct IndexIdentity {
    cluster_id: u64,
    revision: u64,
    keys: u64,
    first_and_last_keys: Option<[(Key, KeyMeta); 2]>,
}

impl IndexSlot {
    fn identity(&self) -> Option<IndexIdentity> {
        let index = self.index.as_ref()?;
        let (revision, keys) = (index.revision(), index.len() as u64);
        Some(IndexIdentity {
            cluster_id: self.cluster_id,
            revision,
            keys,
            first_and_last_keys: index.first_and_last_keys(),
        })
    }
}

async fn verify_and_resume_watch(client: &MemberClient, identity: IndexIdentity) -> Result<KeyWatch, IndexFailure> {
    let revision = i64::try_from(identity.revision).unwrap_or(i64::MAX);
    let range = Range { end: RangeEnd::Last, revision, count_only: true, ..Range::default() };
    let reply = match client.range(&range, REQUEST_TIMEOUT).await {
        Err(error) if error.is_future_revision() => {
            return Err(IndexFailure::NeedsRebuild(
                "the cluster's revision is older than the index, for example after a restore".to_owned(),
            ));
        }
        reply => reply?,
    };
    if reply.cluster_id != identity.cluster_id {
        return Err(IndexFailure::NeedsRebuild("the cluster ID has changed, for example after a restore".to_owned()));
    }
    let mismatch =
        || IndexFailure::NeedsRebuild("the cluster's keys do not match the index at the same revision".to_owned());
    if reply.count != identity.keys {
        return Err(mismatch());
    }
    for (key, meta) in identity.first_and_last_keys.into_iter().flatten() {
        let single_key = Range { revision, keys_only: true, ..Range::single(key.0) };
        let actual = client
            .range(&single_key, REQUEST_TIMEOUT)
            .await?
            .pairs
            .into_iter()
            .next()
            .map(|pair| meta_of(&pair, false));
        let revisions = |meta: &KeyMeta| (meta.create_revision, meta.mod_revision);
        if actual.as_ref().map(revisions) != Some(revisions(&meta)) {
            return Err(mismatch());
        }
    }
    Ok(client.watch(&all_keys_watch_range(revision), REQUEST_TIMEOUT).await?)
}

/// Returns the current number of keys, or `None` if the request fails.
async fn count_keys(source: &dyn IndexSource) -> Option<u64> {
    let range = Range { end: RangeEnd::Last, count_only: true, ..Range::default() };
    let client = source.client().await.ok()?;
    client.range(&range, REQUEST_TIMEOUT).await.ok().map(|reply| reply.count)
}

/// Estimates the memory for `current_keys` keys, given that `keys` keys need `needed_bytes` bytes.
fn estimate_index_bytes(needed_bytes: usize, keys: u64, current_keys: u64) -> usize {
    let bytes = needed_bytes as u128 * u128::from(current_keys) / u128::from(keys.max(1));
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

pub(super) fn all_keys_watch_range(start: i64) -> WatchRange {
    WatchRange { end: RangeEnd::Last, start, ..WatchRange::default() }
}

impl SharedIndex {
    fn mark_behind(&self, reason: String) {
        let mut guard = self.write();
        guard.state.phase = if guard.index.is_some() { IndexPhase::Behind } else { IndexPhase::Building };
        guard.state.reason = reason;
    }

    /// Waits until an index would fit, because memory was freed or keys were deleted. `needed_bytes` is the size for `keys`
    /// keys.
    async fn wait_for_memory(&self, source: &dyn IndexSource, needed_bytes: usize, keys: u64) {
        loop {
            sleep(SLOW_RETRY_INTERVAL).await;
            let current_keys = count_keys(source).await.unwrap_or(keys);
            if self.read().reservation.as_ref().is_some_and(|reservation| {
                reservation.would_fit(estimate_index_bytes(needed_bytes, keys, current_keys))
            }) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_memory_estimate_is_proportional_to_the_key_count() {
        assert_eq!(estimate_index_bytes(1000, 100, 10), 100);
        assert_eq!(estimate_index_bytes(1000, 100, 200), 2000);
        assert_eq!(estimate_index_bytes(0, 0, 5), 0);
        assert_eq!(estimate_index_bytes(usize::MAX, 1, u64::MAX), usize::MAX);
    }
}
