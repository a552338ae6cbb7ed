//! Lists and searches keys. Results come from the index if it is available, otherwise from etcd, and name their source.
//!
//! Results contain only keys that the caller may see, and masked values are never searched. Each search call is limited
//! in time or bytes, so the client can show progress and cancel.

use super::client::KeyClient;
use super::run_blocking;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use async_trait::async_trait;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, IndexState, Key, KeyPage, KeyQuery, KeySearch, SearchPage, Source};
use quorate_domain::{Action, ClusterId, Problem, ProblemKind, Timestamp};
use quorate_etcd::{MemberClient, RangeEnd};
use quorate_keys::{IndexMaintainer, IndexSource, Matcher, VisibleKeys, pager};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const SEARCH_TIME_SLICE: Duration = Duration::from_millis(150);
const MAX_BYTES_PER_CALL: usize = 16 << 20;
/// How long a descending listing, which requires the index, waits for the index to be built.
const INDEX_BUILD_WAIT: Duration = Duration::from_secs(1);
/// How long the response to a write waits for the index to include that write.
const INDEX_CATCH_UP_WAIT: Duration = Duration::from_millis(500);
const EVICTION_INTERVAL: Duration = Duration::from_secs(60);

#[quorate_macros::boxed_futures]
impl Keys {
    pub(crate) fn start_idle_eviction_job(&self, jobs: &Jobs) {
        jobs.every("idle_index", EVICTION_INTERVAL, self, |service| async move {
            service.caches.indexes.evict_idle(Instant::now());
            service.close_idle_snapshots();
            Ok(())
        });
    }

    /// Returns a page of keys and folders. Fails with `Invalid` at `descending` if a later page in descending order is
    /// requested and the index is unavailable.
    pub async fn keys_page(&self, permit: &Permit<act::ViewKeys>, query: &KeyQuery) -> Result<KeyPage, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        let maintainer = self.get_or_start_key_index(cluster)?;
        if query.descending {
            // Wait for the index, which is built quickly for a small cluster. Without the index, the page is in
            // ascending order, and the client would discard it.
            maintainer.wait_until_built(INDEX_BUILD_WAIT).await;
        }
        let restriction_note = if visible.is_all() {
            ""
        } else {
            "Only keys that both you and the console's etcd user can access are listed."
        };
        let (index_query, index_visible, source_index) = (query.clone(), visible.clone(), maintainer.clone());
        let (index_page, index) = run_blocking(move || {
            (source_index.read(|index| index.page(&index_query, &index_visible)), source_index.state())
        })
        .await?;
        if let Some((entries, next, keys)) = index_page {
            let (source, revision, note) = (Source::Index, index.revision, restriction_note.to_owned());
            return Ok(KeyPage { source, revision, entries, next, keys: Some(JsonU64(keys)), note, index });
        }
        if query.descending && query.after.is_some() {
            let message = format!("Descending order requires the key index, but {}", index_unavailable_reason(&index));
            return Err(Problem::field("descending", message).into());
        }
        let page = self
            .read_with_failover(cluster, async |client| pager::page(&client, query, &visible, REQUEST_TIMEOUT).await)
            .await?;
        // etcd returned this page in ascending order. A descending query gets no cursor, because the index might serve
        // the next page and would continue from the cursor in descending order.
        let next = page.next.filter(|_| !query.descending);
        let order_note = match query.descending {
            true => "Only the first keys are listed, in ascending order, because the key index is unavailable.",
            false => "",
        };
        Ok(KeyPage {
            source: Source::Etcd,
            revision: JsonU64(page.revision),
            entries: page.entries,
            next,
            keys: page.keys.map(JsonU64),
            note: join_sentences(&[&page.note, restriction_note, order_note]),
            index,
        })
    }

    /// Waits briefly for the cluster's index, if any, to reach `revision`, so that a writer sees the write in the next
    /// listing.
    pub(crate) async fn wait_for_index_revision(&self, cluster: &ClusterId, revision: JsonU64) {
        let maintainer = self.caches.indexes.peek(cluster);
        if let Some(maintainer) = maintainer {
            maintainer.wait_for_revision(revision.0, INDEX_CATCH_UP_WAIT).await;
        }
    }

    /// Returns the state of the cluster's index. Starts the index if necessary and resets its idle timer.
    pub async fn key_index(&self, permit: &Permit<act::ViewKeys>) -> Result<IndexState, CoreError> {
        Ok(self.get_or_start_key_index(permit.cluster()?)?.state())
    }

    /// Searches key names in the index, for at most 150 ms per call, or in etcd if there is no index. A search with
    /// `in_values` needs a different permit and is rejected.
    pub async fn search_keys(
        &self,
        permit: &Permit<act::ViewKeys>,
        search: &KeySearch,
    ) -> Result<SearchPage, CoreError> {
        if search.in_values {
            return Err(Problem::field("in_values", "Searching values requires permission to read values").into());
        }
        let cluster = permit.cluster()?;
        let matcher = matcher(search)?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        let maintainer = self.get_or_start_key_index(cluster)?;
        let (index_search, pattern, index_visible, source_index) =
            (search.clone(), matcher.clone(), visible.clone(), maintainer.clone());
        let index_result = run_blocking(move || {
            (source_index.search(&index_search, &pattern, &index_visible, SEARCH_TIME_SLICE), source_index.state())
        });
        let (index_result, index) = index_result.await?;
        if let Some(page) = index_result {
            return Ok(page);
        }
        let revision_cutoff = self.changed_since_cutoff(cluster, &maintainer, search).await;
        let mut page = self
            .read_with_failover(cluster, async |client| {
                pager::search_keys(&client, search, &matcher, (&visible, revision_cutoff.clone()), REQUEST_TIMEOUT)
                    .await
            })
            .await?;
        page.total =
            self.count_keys_under(cluster, &maintainer, (&visible, &search.prefix), search.after.is_none()).await?;
        let fallback_note = format!("etcd was queried directly because {}.", index_unavailable_reason(&index));
        page.note = join_sentences(&[&page.note, &fallback_note]);
        Ok(page)
    }

    /// Searches keys and values, reading at most 16 MiB per call. Masked values are skipped.
    pub async fn search_values(
        &self,
        permit: &Permit<act::ReadValues>,
        search: &KeySearch,
    ) -> Result<SearchPage, CoreError> {
        let cluster = permit.cluster()?;
        let matcher = matcher(search)?;
        let search = KeySearch { in_values: true, ..search.clone() };
        let settings = self.load_key_settings(cluster).await?;
        let readable = self.permitted_keys(permit.actor(), cluster, Action::ReadValues).await?;
        let unmasked = readable.intersect(&VisibleKeys::from_ranges(ranges_outside(&settings.masked)));
        let skips_masked =
            readable.ranges_under(search.prefix.as_bytes()) != unmasked.ranges_under(search.prefix.as_bytes());
        let maintainer = self.get_or_start_key_index(cluster)?;
        let revision_cutoff = self.changed_since_cutoff(cluster, &maintainer, &search).await;
        let (mut page, skipped_secrets) = self
            .read_with_failover(cluster, async |client| {
                pager::search_values(
                    &client,
                    &search,
                    (&matcher, &settings),
                    (&unmasked, revision_cutoff.clone()),
                    MAX_BYTES_PER_CALL,
                    REQUEST_TIMEOUT,
                )
                .await
            })
            .await?;
        page.total =
            self.count_keys_under(cluster, &maintainer, (&unmasked, &search.prefix), search.after.is_none()).await?;
        if skips_masked || skipped_secrets {
            page.note = join_sentences(&[&page.note, "Keys with masked values were skipped."]);
        }
        Ok(page)
    }

    /// Measures the values under `prefix`, at most 16 MiB per call, and stores their sizes in the index. The result has
    /// no `hits`.
    pub async fn scan_key_sizes(
        &self,
        permit: &Permit<act::ViewKeys>,
        prefix: &Key,
        after: Option<&Key>,
    ) -> Result<SearchPage, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        let maintainer = self.get_or_start_key_index(cluster)?;
        let (sizes, next) = self
            .read_with_failover(cluster, async |client| {
                pager::scan_sizes(&client, prefix, after, &visible, MAX_BYTES_PER_CALL, REQUEST_TIMEOUT).await
            })
            .await?;
        let total = self.count_keys_under(cluster, &maintainer, (&visible, prefix), after.is_none()).await?;
        let scanned_keys = JsonU64(sizes.len() as u64);
        let bytes_read = JsonU64(sizes.iter().map(|(key, _, size)| key.0.len() as u64 + size).sum());
        let (target_index, measured_at) = (maintainer.clone(), self.clock.now());
        let store_sizes = move || {
            target_index.set_sizes(&sizes, measured_at);
            target_index.state()
        };
        let index = run_blocking(store_sizes).await?;
        let note = match index.phase {
            IndexPhase::Live | IndexPhase::Behind => String::new(),
            _ => format!("The sizes were not saved because {}.", index_unavailable_reason(&index)),
        };
        Ok(SearchPage { hits: Vec::new(), next, scanned: scanned_keys, bytes_read, total, note })
    }

    /// Returns the cluster's index maintainer, starting it if necessary, and resets its idle timer.
    pub(super) fn get_or_start_key_index(&self, cluster: &ClusterId) -> Result<Arc<IndexMaintainer>, CoreError> {
        // A snapshot that is still opening cannot be indexed.
        self.opened
            .client(cluster)
            .map_or_else(|| self.clusters.latest_view(cluster).map(drop), |client| client.map(drop))?;
        let caches = &self.caches;
        let start = || {
            let index_source = ClusterIndexSource { service: self.clone(), cluster: cluster.clone() };
            IndexMaintainer::start(Arc::new(index_source), self.budget.clone())
        };
        let maintainer = caches.indexes.get_or_create(cluster, Instant::now(), start);
        maintainer.ok_or_else(|| Problem::new(ProblemKind::Unavailable, "The console is shutting down").into())
    }
}

struct ClusterIndexSource {
    service: Keys,
    cluster: ClusterId,
}

#[async_trait]
impl IndexSource for ClusterIndexSource {
    async fn client(&self) -> Result<MemberClient, String> {
        let message = |error: CoreError| match error {
            CoreError::Problem(problem) if problem.detail.is_empty() => problem.title,
            CoreError::Problem(problem) => format!("{}: {}", problem.title, problem.detail),
            error => chain(&error),
        };
        let client: KeyClient = self.service.key_client(&self.cluster).await.map_err(message)?;
        Ok(client.member().clone())
    }

    fn now(&self) -> Timestamp {
        self.service.now()
    }

    async fn revision_history(&self) -> Vec<(Timestamp, JsonU64)> {
        self.service.revision_history(&self.cluster).await
    }
}

fn matcher(search: &KeySearch) -> Result<Arc<Matcher>, CoreError> {
    let matcher = Matcher::new(search).map_err(|error| Problem::invalid(vec![error]))?;
    Ok(Arc::new(matcher))
}

/// Explains why the index is unavailable, as a clause that can follow "because".
fn index_unavailable_reason(index: &IndexState) -> String {
    match index.phase {
        IndexPhase::Building => {
            format!("the key index is still being built ({} of {} keys)", index.keys.0, index.expected.0)
        }
        IndexPhase::TooLarge => "the keys exceed the memory limit of the key index".to_owned(),
        _ if index.reason.is_empty() => "the key index is unavailable".to_owned(),
        _ => format!("the key index is unavailable ({})", index.reason),
    }
}

fn join_sentences(parts: &[&str]) -> String {
    parts.iter().filter(|part| !part.is_empty()).copied().collect::<Vec<_>>().join(" ")
}

/// The ranges of all keys that start with none of `prefixes`.
pub(super) fn ranges_outside(prefixes: &[Key]) -> Vec<(Vec<u8>, RangeEnd)> {
    let mut sorted: Vec<&Key> = prefixes.iter().collect();
    sorted.sort();
    let (mut ranges, mut from) = (Vec::new(), Vec::new());
    for prefix in sorted {
        if prefix.0 > from {
            ranges.push((from.clone(), RangeEnd::Before(prefix.0.clone())));
        }
        match prefix.prefix_end() {
            Some(end) => from = from.max(end.0),
            None => return ranges,
        }
    }
    ranges.push((from, RangeEnd::Last));
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![Just(0), Just(b'a'), Just(255)], 0..4)
    }

    proptest! {
        #[test]
        fn complement_of_a_prefix_list_covers_exactly_the_keys_without_those_prefixes(prefixes in vec(key(), 0..5), key in key()) {
            let prefixes: Vec<Key> = prefixes.into_iter().map(Key).collect();
            let masked = prefixes.iter().any(|prefix| prefix.is_prefix_of(&key));
            let ranges = ranges_outside(&prefixes);
            let inside = |(from, end): &(Vec<u8>, RangeEnd)| {
                *from <= key && match end {
                    RangeEnd::Single => *from == key,
                    RangeEnd::Before(end) => key < *end,
                    RangeEnd::Last => true,
                }
            };
            prop_assert_eq!(ranges.iter().any(inside), !masked, "{:?}", ranges);
        }
    }

    #[test]
    fn unavailable_reason_explains_why_the_key_index_cannot_be_used() {
        let mut state =
            IndexState { phase: IndexPhase::Building, keys: JsonU64(7), expected: JsonU64(9), ..Default::default() };
        assert_eq!(index_unavailable_reason(&state), "the key index is still being built (7 of 9 keys)");
        state = IndexState { reason: "no member is reachable".into(), ..IndexState::default() };
        assert_eq!(index_unavailable_reason(&state), "the key index is unavailable (no member is reachable)");
        assert_eq!(join_sentences(&["", "One.", "", "Two."]), "One. Two.");
    }
}
