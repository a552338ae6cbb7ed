//! Supplies searches with the recorded revision history of a cluster and with key counts, even if there is no index.
//!
//! The history is ordered oldest first. An opened snapshot is not polled and has no history.

use crate::error::{CoreError, chain};
use crate::keys::Keys;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeySearch};
use quorate_domain::{ClusterId, Timestamp};
use quorate_keys::{IndexMaintainer, RevisionCutoff, VisibleKeys, changed_since};

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns the cluster's revision over time: hourly for old data, per minute for the last few days, and more
    /// densely for the last hour.
    pub(super) async fn revision_history(&self, cluster: &ClusterId) -> Vec<(Timestamp, JsonU64)> {
        let stored = self.store.revision_samples(cluster).await.unwrap_or_else(|error| {
            tracing::warn!(error = chain(&error), "cannot read the recorded revision history");
            Vec::new()
        });
        let recent = self.live().map(|live| live.revisions(cluster)).unwrap_or_default();
        merge_histories(stored, recent)
    }

    pub(super) async fn changed_since_cutoff(
        &self,
        cluster: &ClusterId,
        maintainer: &IndexMaintainer,
        search: &KeySearch,
    ) -> Option<RevisionCutoff> {
        let since = search.changed_since?;
        match maintainer.read(|index| index.changed_since(since)) {
            Some(filter) => Some(filter),
            None => Some(changed_since(&self.revision_history(cluster).await, since, self.now())),
        }
    }

    /// Counts the visible keys under `prefix`. Without an index, etcd counts them, but only for the first page of a
    /// search.
    pub(super) async fn count_keys_under(
        &self,
        cluster: &ClusterId,
        maintainer: &IndexMaintainer,
        (visible, prefix): (&VisibleKeys, &Key),
        is_first_page: bool,
    ) -> Result<Option<JsonU64>, CoreError> {
        let ranges = visible.ranges_under(prefix.as_bytes());
        match maintainer.read(|index| index.count_in(&ranges)) {
            Some(keys) => Ok(Some(JsonU64(keys))),
            None if is_first_page => Ok(Some(JsonU64(self.count_keys(cluster, &ranges, 0).await?))),
            None => Ok(None),
        }
    }
}

/// Concatenates both histories. Where they overlap, the denser `recent` history is used.
fn merge_histories(
    mut stored: Vec<(Timestamp, JsonU64)>,
    recent: Vec<(Timestamp, JsonU64)>,
) -> Vec<(Timestamp, JsonU64)> {
    if let Some((first, _)) = recent.first() {
        stored.retain(|(at, _)| at <= first);
    }
    stored.extend(recent);
    stored
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_revision_histories_prefers_recent_entries_where_the_time_ranges_overlap() {
        let mark = |at, revision| (Timestamp(at), JsonU64(revision));
        let stored = vec![mark(1, 10), mark(60, 20), mark(120, 30)];
        assert_eq!(merge_histories(stored.clone(), vec![]), stored);
        let recent = vec![mark(70, 21), mark(80, 25), mark(130, 31)];
        assert_eq!(
            merge_histories(stored, recent),
            [mark(1, 10), mark(60, 20), mark(70, 21), mark(80, 25), mark(130, 31)]
        );
    }
}
