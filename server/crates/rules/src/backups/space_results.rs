//! Which stored analysis describes a cluster as it is now, and which ones can be compared with each other.
//! Every list of results is sorted newest first.

use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::keys::space::SpaceSource;
use quorate_domain::time::DAY_MILLIS;
use quorate_domain::{ClusterId, SnapshotId, Timestamp};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const DEFAULT_PERIOD_MILLIS: u64 = 7 * DAY_MILLIS.unsigned_abs();

/// A running cluster or a snapshot. Each has at most one result.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceSubject {
    Cluster(ClusterId),
    Snapshot(SnapshotId),
}

impl SpaceSubject {
    pub fn id(&self) -> &str {
        match self {
            Self::Cluster(id) => id.as_str(),
            Self::Snapshot(id) => id.as_str(),
        }
    }

    pub fn snapshot(&self) -> Option<&SnapshotId> {
        match self {
            Self::Cluster(_) => None,
            Self::Snapshot(id) => Some(id),
        }
    }
}

/// The origin of a stored analysis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpaceResult {
    pub subject: SpaceSubject,
    pub at: Timestamp,
    /// etcd's cluster ID. `None` for an uploaded or built snapshot, whose data is not the cluster's at `at`.
    pub etcd_cluster: Option<String>,
    pub revision: u64,
    /// A restore discarded the data.
    pub discarded: bool,
}

impl SpaceResult {
    pub fn of_snapshot(snapshot: &Snapshot) -> Self {
        Self {
            subject: SpaceSubject::Snapshot(snapshot.id.clone()),
            at: snapshot.at,
            etcd_cluster: snapshot.origin.is_from_member().then(|| snapshot.etcd_cluster.clone()),
            revision: snapshot.revision.map_or(0, |revision| revision.0),
            discarded: snapshot.discarded,
        }
    }

    pub fn source(&self) -> SpaceSource {
        SpaceSource { snapshot: self.subject.snapshot().cloned(), at: self.at }
    }
}

/// The newest result with data of the running cluster, whose etcd cluster ID may be unknown.
pub fn current<'a>(results: &'a [SpaceResult], etcd_cluster: Option<&str>) -> Option<&'a SpaceResult> {
    let is_running = |own: &str| etcd_cluster.is_none_or(|running| running == own);
    results.iter().find(|result| !result.discarded && result.etcd_cluster.as_deref().is_some_and(is_running))
}

/// The snapshots with earlier states of the data in `newer`. Only these give a true growth.
pub fn predecessors<'a>(results: &'a [SpaceResult], newer: &SpaceResult) -> Vec<&'a SpaceResult> {
    let older = results.iter().skip_while(|result| result.subject != newer.subject).skip(1);
    let related = older.filter(|result| {
        result.subject.snapshot().is_some()
            && result.etcd_cluster.is_some()
            && result.etcd_cluster == newer.etcd_cluster
            && (newer.discarded || !result.discarded)
    });

    // A revision that goes back shows a loss of data, or a restore by another tool.
    let mut next_revision = newer.revision;
    related.take_while(|result| result.revision <= std::mem::replace(&mut next_revision, result.revision)).collect()
}

/// The predecessor that is nearest to seven days before `newer`.
pub fn default_baseline<'a>(results: &'a [SpaceResult], newer: &SpaceResult) -> Option<&'a SpaceResult> {
    let distance = |older: &&SpaceResult| newer.at.since(older.at).abs_diff(DEFAULT_PERIOD_MILLIS);
    predecessors(results, newer).into_iter().rev().min_by_key(distance)
}

/// The discovered snapshots that are analyzed without a request: the two that the page of each cluster shows first.
/// Analyzing all of them would download the whole backup storage.
pub fn discovered_to_analyze(discovered: &[Snapshot]) -> Vec<SnapshotId> {
    let mut by_cluster: BTreeMap<&ClusterId, Vec<SpaceResult>> = BTreeMap::new();
    for snapshot in discovered {
        if let Some(cluster) = snapshot.owning_cluster() {
            by_cluster.entry(cluster).or_default().push(SpaceResult::of_snapshot(snapshot));
        }
    }

    let mut selected = Vec::new();
    for mut results in by_cluster.into_values() {
        results.sort_by_key(|result| Reverse((result.at, result.revision)));
        let Some(newest) = current(&results, None) else { continue };
        let shown = [Some(newest), default_baseline(&results, newest)].into_iter().flatten();
        selected.extend(shown.filter_map(|result| result.subject.snapshot().cloned()));
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::fixtures;

    fn result(day: u8, revision: u64) -> SpaceResult {
        SpaceResult {
            subject: SpaceSubject::Snapshot(SnapshotId::from_random([day; 10])),
            at: Timestamp(i64::from(day) * DAY_MILLIS),
            etcd_cluster: Some("a".into()),
            revision,
            discarded: false,
        }
    }

    fn baseline_day(results: &[SpaceResult]) -> Option<i64> {
        default_baseline(results, &results[0]).map(|older| older.at.0 / DAY_MILLIS)
    }

    #[test]
    fn baseline_is_about_seven_days_older_or_else_the_oldest() {
        assert_eq!(baseline_day(&[result(30, 9), result(29, 8), result(22, 7), result(1, 6)]), Some(22));
        assert_eq!(baseline_day(&[result(30, 9), result(29, 8), result(28, 7)]), Some(28));
        assert_eq!(baseline_day(&[result(30, 9)]), None);
    }

    #[test]
    fn discarded_uploaded_and_foreign_data_is_neither_current_nor_compared() {
        for other in [
            SpaceResult { discarded: true, ..result(23, 5) },
            SpaceResult { etcd_cluster: None, ..result(23, 5) },
            SpaceResult { etcd_cluster: Some("b".into()), ..result(23, 5) },
        ] {
            let results = [result(30, 9), other, result(2, 1)];
            assert_eq!(baseline_day(&results), Some(2));
            assert_eq!(current(&results[1..], Some("a")), Some(&results[2]));
        }

        let uploads = [30, 23].map(|day| SpaceResult { etcd_cluster: None, ..result(day, 5) });
        assert_eq!((baseline_day(&uploads), current(&uploads, None)), (None, None));
    }

    #[test]
    fn comparison_ends_where_the_revision_went_back() {
        assert_eq!(baseline_day(&[result(30, 900), result(29, 3), result(28, 500), result(23, 2)]), Some(29));
    }

    #[test]
    fn two_discovered_snapshots_of_each_cluster_are_analyzed() {
        let id = |day: u8| SnapshotId::from_random([day; 10]);
        let snapshot = |day: u8| Snapshot {
            id: id(day),
            at: Timestamp(i64::from(day) * DAY_MILLIS),
            roles_of: Some(ClusterId::from_random([day / 20; 10])),
            ..fixtures::snapshot()
        };
        assert_eq!(discovered_to_analyze(&Vec::from_iter((1..=20).map(snapshot))), [19, 12, 20].map(id));
    }
}
