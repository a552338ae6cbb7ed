//! Scans ranges of keys or values in etcd. Each request's limit is derived from earlier responses, so responses stay
//! near a target size. A scan stops at its byte budget or deadline and returns a cursor.

use super::range_client::RangeClient;
use crate::index::{MetaFilter, RevisionCutoff, hit_limit, indexed_meta_of, join_notes, meta_of};
use crate::matcher::Matcher;
use crate::visible::{VisibleKeys, clip};
use quorate_domain::auth::key_rules::KeySettings;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Hit, Key, KeySearch, SearchPage};
use quorate_etcd::pager::{PageSize, RangePager, reduced_limit};
use quorate_etcd::{EtcdError, MemberClient, Pair};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

const KEYS_ONLY_PAGE: PageSize = PageSize { bytes: 8 << 20, max_growth: 4, max_keys: 20_000 };
/// The page size for scans with values. It allows fewer keys, because large values may follow many small values.
const VALUES_PAGE: PageSize = PageSize { max_keys: 1000, ..KEYS_ONLY_PAGE };

struct RangeScan<'a> {
    client: RangeClient<'a>,
    pager: RangePager,
    keys_only: bool,
}

impl<'a> RangeScan<'a> {
    fn new(
        range_client: RangeClient<'a>,
        visible: &VisibleKeys,
        prefix: &Key,
        after: Option<&Key>,
        keys_only: bool,
    ) -> Self {
        let from = after.map(|after| after.successor().0).unwrap_or_default();
        let ranges = visible.ranges_under(prefix.as_bytes());
        let ranges = ranges.iter().filter_map(|range| clip(range, &from, None)).collect();
        Self {
            client: range_client,
            pager: RangePager::new(ranges, if keys_only { KEYS_ONLY_PAGE } else { VALUES_PAGE }),
            keys_only,
        }
    }

    async fn next(&mut self) -> Result<Option<Vec<Pair>>, EtcdError> {
        while let Some(range) = self.pager.next() {
            match self.client.range(&range, self.pager.limit, self.keys_only).await {
                Ok(reply) => {
                    self.pager.advance(&reply);
                    if !reply.pairs.is_empty() {
                        return Ok(Some(reply.pairs));
                    }
                }
                Err(error) => self.pager.limit = reduced_limit(self.pager.limit, &error).ok_or(error)?,
            }
        }
        Ok(None)
    }

    fn is_done(&self) -> bool {
        self.pager.is_done()
    }
}

/// Searches keys and values from `after`, until the hit limit, `budget_bytes` or `deadline` is reached. `revision_cutoff` is
/// the filter for the search's `changed_since`. Also returns whether it skipped a key that `settings` mask.
pub async fn search_values(
    client: &MemberClient,
    search: &KeySearch,
    (matcher, settings): (&Arc<Matcher>, &KeySettings),
    (visible, revision_cutoff): (&VisibleKeys, Option<RevisionCutoff>),
    budget_bytes: usize,
    deadline: Duration,
) -> Result<(SearchPage, bool), EtcdError> {
    let (matcher, settings) = (matcher.clone(), settings.clone());
    let skipped_masked = Arc::new(AtomicBool::new(false));
    let skipped = skipped_masked.clone();
    let match_excerpt = move |pair: &Pair| {
        if settings.masks(&pair.key) {
            skipped.store(true, Ordering::Relaxed);
            return None;
        }
        if matcher.matches_key(&pair.key) {
            return Some(String::new());
        }
        matcher.find_in_value(&pair.value).map(|matched| crate::forms::excerpt(&pair.value, matched))
    };
    let page =
        run_search(client, search, visible, revision_cutoff, Some(budget_bytes), deadline, match_excerpt).await?;
    Ok((page, skipped_masked.load(Ordering::Relaxed)))
}

pub async fn search_keys(
    client: &MemberClient,
    search: &KeySearch,
    matcher: &Arc<Matcher>,
    (visible, revision_cutoff): (&VisibleKeys, Option<RevisionCutoff>),
    deadline: Duration,
) -> Result<SearchPage, EtcdError> {
    // Only keys with the pattern's literal prefix can match.
    let candidates = VisibleKeys::from_prefixes([Key(matcher.literal_prefix().to_vec())]);
    let matcher = matcher.clone();
    let match_excerpt = move |pair: &Pair| matcher.matches_key(&pair.key).then(String::new);
    run_search(client, search, &visible.intersect(&candidates), revision_cutoff, None, deadline, match_excerpt).await
}

/// Runs a search. Without `budget_bytes`, only keys are read. `match_excerpt` returns the excerpt of a matching pair.
async fn run_search(
    client: &MemberClient,
    search: &KeySearch,
    visible: &VisibleKeys,
    revision_cutoff: Option<RevisionCutoff>,
    budget_bytes: Option<usize>,
    deadline: Duration,
    mut match_excerpt: impl Fn(&Pair) -> Option<String> + Send + 'static,
) -> Result<SearchPage, EtcdError> {
    let keys_only = budget_bytes.is_none();
    let range_client = RangeClient::new(client, 0, deadline);
    let (first_revision, cutoff_note) = revision_cutoff
        .map_or_else(Default::default, |revision_cutoff| (Some(revision_cutoff.first_revision), revision_cutoff.note));
    let mut collector = HitCollector::new(
        MetaFilter::new(search, first_revision),
        hit_limit(search),
        !keys_only,
        range_client.soft_deadline(),
    );
    let mut scan = RangeScan::new(range_client, visible, &search.prefix, search.after.as_ref(), keys_only);
    if first_revision == Some(u64::MAX) {
        scan.pager.ranges.clear();
    }
    let mut next = None;
    while let Some(pairs) = scan.next().await? {
        let (page_pairs, stopped_after, returned_collector, returned_match_excerpt) = run_blocking(move || {
            let stopped_after = collector.scan(&pairs, &match_excerpt);
            (pairs, stopped_after, collector, match_excerpt)
        })
        .await;
        (collector, match_excerpt) = (returned_collector, returned_match_excerpt);
        let consumed = stopped_after.unwrap_or(page_pairs.len());
        let limit_reached =
            budget_bytes.is_some_and(|budget| collector.bytes_read >= budget) || scan.client.is_past_soft_deadline();
        if (stopped_after.is_some() || limit_reached) && !(scan.is_done() && consumed == page_pairs.len()) {
            next = consumed.checked_sub(1).map(|last| Key(page_pairs[last].key.clone()));
            break;
        }
    }
    let note = join_notes([cutoff_note, collector.filter.note()]);
    let HitCollector { hits, scanned, bytes_read, .. } = collector;
    Ok(SearchPage { hits, next, scanned: JsonU64(scanned), bytes_read: JsonU64(bytes_read as u64), total: None, note })
}

struct HitCollector {
    filter: MetaFilter,
    limit: usize,
    with_values: bool,
    soft_deadline: Instant,
    hits: Vec<Hit>,
    scanned: u64,
    bytes_read: usize,
}

impl HitCollector {
    fn new(filter: MetaFilter, limit: usize, with_values: bool, soft_deadline: Instant) -> Self {
        Self { filter, limit, with_values, soft_deadline, hits: Vec::new(), scanned: 0, bytes_read: 0 }
    }

    /// Scans at least one of `pairs`. Returns the number scanned if it stopped at the hit limit or the deadline.
    fn scan(&mut self, pairs: &[Pair], match_excerpt: impl Fn(&Pair) -> Option<String>) -> Option<usize> {
        for (index, pair) in pairs.iter().enumerate() {
            self.scanned += 1;
            self.bytes_read += pair.key.len() + pair.value.len();
            if self.filter.matches(indexed_meta_of(pair, self.with_values))
                && let Some(excerpt) = match_excerpt(pair)
            {
                self.hits.push(Hit { key: Key(pair.key.clone()), meta: meta_of(pair, self.with_values), excerpt });
            }
            // Check the clock after every pair, because matching one value can be slow.
            if self.hits.len() >= self.limit || Instant::now() >= self.soft_deadline {
                return Some(index + 1);
            }
        }
        None
    }
}

/// Runs `work` on a blocking thread, because matching can be slow. A panic is resumed in the caller.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The task is cancelled only when the runtime shuts down.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Returns the key, mod revision and value size of the keys under `prefix` from `after`, in key order, and a cursor for
/// the rest. Stops at `budget_bytes` of values or at `deadline`.
pub async fn scan_sizes(
    client: &MemberClient,
    prefix: &Key,
    after: Option<&Key>,
    visible: &VisibleKeys,
    budget_bytes: usize,
    deadline: Duration,
) -> Result<(Vec<(Key, u64, u64)>, Option<Key>), EtcdError> {
    let mut scan = RangeScan::new(RangeClient::new(client, 0, deadline), visible, prefix, after, false);
    let (mut sizes, mut bytes_read) = (Vec::new(), 0);
    while let Some(pairs) = scan.next().await? {
        bytes_read += pairs.iter().map(|pair| pair.value.len()).sum::<usize>();
        sizes.extend(pairs.into_iter().map(|pair| {
            let mod_revision = u64::try_from(pair.mod_revision).unwrap_or_default();
            (Key(pair.key), mod_revision, pair.value.len() as u64)
        }));
        if (bytes_read >= budget_bytes || scan.client.is_past_soft_deadline()) && !scan.is_done() {
            let next = sizes.last().map(|(key, ..)| key.clone());
            return Ok((sizes, next));
        }
    }
    Ok((sizes, None))
}
