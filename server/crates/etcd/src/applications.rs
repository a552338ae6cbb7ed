//! Reads the keys that show a cluster's applications. The reads are serializable, so they work without quorum.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::http;
use crate::kv::{Range, RangeEnd};
use futures::future::join_all;
use quorate_domain::clusters::applications::outline::{KeyOutline, SYSTEM_NAMESPACE_KEY, application_folder};
use quorate_domain::keys::{KUBERNETES_COMPACTION_KEY, KUBERNETES_PREFIX, Key, all_folders_of};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// etcd loads the values of a page even if it sends only the keys.
const PAGE_KEYS: i64 = 32;
const MAX_PAGES: usize = 100;
/// etcd counts the remaining keys for each page, so a large keyspace can end the scan early.
const SCAN_TIME: Duration = Duration::from_secs(2);
const MAX_KUBERNETES_PREFIX_LEVELS: usize = 4;

fn keys_only(from: Vec<u8>) -> Range {
    Range { from, keys_only: true, serializable: true, ..Range::default() }
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Reads the first keys of each folder, and skips the rest. It enters the folders that have one of `prefixes` inside.
    pub async fn key_outline(&self, prefixes: &[Key], deadline: Duration) -> Result<KeyOutline, EtcdError> {
        let mut outline = match self.scan_folders(vec![(Vec::new(), RangeEnd::Last)], prefixes, deadline).await {
            Err(error) if error.is_denied() => {
                let granted = self.granted_ranges(deadline).await?.unwrap_or_default();
                let readable: Vec<_> =
                    granted.into_iter().filter(|range| range.read).map(|range| (range.from, range.end)).collect();
                KeyOutline { is_partial: true, ..self.scan_folders(readable, prefixes, deadline).await? }
            }
            result => result?,
        };

        if outline.is_partial {
            let system_namespace = [KUBERNETES_PREFIX.as_bytes(), SYSTEM_NAMESPACE_KEY].concat();
            let markers = vec![system_namespace, KUBERNETES_COMPACTION_KEY.to_vec()];
            outline.keys.extend(self.existing_keys(markers, deadline).await);
        }
        Ok(outline)
    }

    /// Whether the member serves v2 keys without a login. The authentication of v3 does not apply to them.
    pub async fn has_open_v2_api(&self, deadline: Duration) -> bool {
        let Ok(Ok(body)) = timeout(deadline, http::get(self.endpoint(), "/v2/keys")).await else { return false };
        serde_json::from_str::<serde_json::Value>(&body).is_ok_and(|listing| listing["node"].is_object())
    }

    async fn scan_folders(
        &self,
        mut ranges: Vec<(Vec<u8>, RangeEnd)>,
        prefixes: &[Key],
        deadline: Duration,
    ) -> Result<KeyOutline, EtcdError> {
        let (mut outline, mut pages, started) = (KeyOutline::default(), 0, Instant::now());
        while pages < MAX_PAGES
            && started.elapsed() < SCAN_TIME
            && let Some((from, end)) = ranges.pop()
        {
            let range = Range { end, limit: PAGE_KEYS, ..keys_only(from) };
            let page = self.range(&range, deadline).await?;
            pages += 1;
            outline.keys.extend(page.pairs.iter().map(|pair| Key(pair.key.clone())));
            let Some(last) = page.pairs.last().filter(|_| page.more).map(|pair| Key(pair.key.clone())) else {
                continue;
            };

            // The folder that is skipped can have a Kubernetes cluster at any level.
            let mut markers = vec![[b"/".as_slice(), SYSTEM_NAMESPACE_KEY].concat()];
            for folder in all_folders_of(last.as_bytes()).take(MAX_KUBERNETES_PREFIX_LEVELS) {
                markers.push([folder, SYSTEM_NAMESPACE_KEY].concat());
            }
            outline.keys.extend(self.existing_keys(markers, deadline).await);

            let folder = application_folder(last.as_bytes(), &[prefixes, outline.kubernetes().as_slice()].concat());
            let next = folder.and_then(|folder| folder.prefix_end()).unwrap_or_else(|| last.successor()).0;
            if !matches!(&range.end, RangeEnd::Before(end) if *end <= next) {
                ranges.push((next, range.end));
            }
        }
        outline.is_partial = !ranges.is_empty();
        Ok(outline)
    }

    /// Omits a key that cannot be read, because the login may have access to only some of them.
    async fn existing_keys(&self, keys: Vec<Vec<u8>>, deadline: Duration) -> Vec<Key> {
        let ranges: Vec<Range> = keys.into_iter().map(keys_only).collect();
        let reads: Vec<_> = ranges.iter().map(|range| self.range(range, deadline)).collect();
        join_all(reads).await.into_iter().flatten().flat_map(|reply| reply.pairs).map(|pair| Key(pair.key)).collect()
    }
}
