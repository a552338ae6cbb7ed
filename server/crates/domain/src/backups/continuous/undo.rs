//! Selects the keys of an undo, and the source of deleted keys if no backup has their deletion.

use super::RestoreWindow;
use crate::backups::continuous::ChangeRange;
use crate::backups::snapshots::Snapshot;
use crate::ids::{ClusterId, SnapshotId, TimelineId};
use crate::json_u64::JsonU64;
use crate::keys::Key;
use crate::keys::kubernetes::{Scope, ScopeKind};
use serde::{Deserialize, Serialize};

/// Each unreadable snapshot can cost a download.
const MAX_SNAPSHOTS_TRIED: usize = 2;

/// The keys that an undo reads for a range of revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySelection {
    /// The changed keys, with their values from before the range.
    Changed,
    /// The changed keys, with their last values in the range or before it. An undo of deletions thus keeps the writes
    /// that preceded them.
    LastValues,
    /// All keys of the last state before the range, as if the range had deleted them.
    Earlier,
}

/// A source of the keys from before a range of revisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EarlierState {
    /// etcd's own history.
    Cluster,
    Log(TimelineId),
    Snapshot(SnapshotId),
}

/// Returns the backups from before revision `from`, the most recent state first. `snapshots` are sorted newest first,
/// and `windows` oldest first.
pub fn earlier_backups(from: u64, snapshots: &[Snapshot], windows: &[RestoreWindow]) -> Vec<EarlierState> {
    let revision_of = |snapshot: &Snapshot| snapshot.revision.map_or(1, |revision| revision.0);
    // The console reads the keys itself, so the snapshot's etcd version does not matter.
    let is_usable = |row: &Snapshot| row.origin.is_from_member() && !row.discarded && row.unusable_reason().is_none();
    let earlier: Vec<&Snapshot> =
        snapshots.iter().filter(|row| is_usable(row) && revision_of(row) < from).take(MAX_SNAPSHOTS_TRIED).collect();
    let Some(last) = earlier.first() else { return Vec::new() };

    // A restore that discarded a later snapshot also discarded the end of the log.
    let was_restored = snapshots.iter().any(|row| row.discarded && row.at > last.at);
    let log = windows.iter().rfind(|window| window.from_revision.0 < from).filter(|window| {
        !was_restored && window.to_time >= last.at && window.to_revision.0.min(from - 1) > revision_of(last)
    });

    let log = log.map(|window| EarlierState::Log(window.timeline.clone()));
    log.into_iter().chain(earlier.iter().map(|row| EarlierState::Snapshot(row.id.clone()))).collect()
}

/// Parameters of `undo_changes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UndoChangesParams {
    /// ID of the cluster in which to undo changes.
    pub cluster: ClusterId,
    /// The first revision to undo (inclusive). With `namespace` or `crd`, the revision at which the deletion began;
    /// the default is the latest deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_revision: Option<JsonU64>,
    /// The last revision to undo (inclusive). Not used with `namespace` or `crd`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_revision: Option<JsonU64>,
    /// Restore this Kubernetes namespace with its objects and bound volumes, instead of a range of revisions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Restore this Kubernetes CRD, such as `widgets.example.com`, with its objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crd: Option<String>,
    /// With `namespace` or `crd`, also replace the objects that were created again after the deletion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace_recreated: bool,
    /// With `namespace` or `crd`, also restore its objects that were deleted in the 2,000 revisions before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub include_deleted_before: bool,
    /// Key prefix; empty for all keys. With `namespace` or `crd`, the `--etcd-prefix` of Kubernetes, which is detected.
    #[serde(default)]
    pub prefix: Key,
    /// Also revert keys that had a lease before or after the range. A key whose earlier lease has expired is skipped.
    #[serde(default)]
    pub include_leased: bool,
    /// Only recreate the deleted keys, and keep all other changes of the range. If no backup has the range, the keys
    /// come from etcd's history, or else from the last backup before the range.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_deleted: bool,
    /// The timeline; null for the newest timeline that contains the range.
    #[serde(default)]
    pub timeline: Option<TimelineId>,
    /// Use only this snapshot of the cluster: its history or, with `only_deleted`, its keys if it precedes the range.
    #[serde(default)]
    pub snapshot: Option<SnapshotId>,
}

impl UndoChangesParams {
    /// The namespace or CRD to restore.
    pub fn scope(&self) -> Option<Scope> {
        let scope = |kind, name: &String| Scope { prefix: self.prefix.clone(), kind, name: name.clone() };
        let namespace = self.namespace.as_ref().map(|name| scope(ScopeKind::Namespace, name));
        namespace.or_else(|| self.crd.as_ref().map(|name| scope(ScopeKind::Crd, name)))
    }

    /// A missing revision is 0, which no valid range has.
    pub fn range(&self) -> ChangeRange {
        ChangeRange {
            from_revision: self.from_revision.unwrap_or_default(),
            to_revision: self.to_revision.unwrap_or_default(),
            prefix: Some(self.prefix.clone()),
            timeline: self.timeline.clone(),
            snapshot: self.snapshot.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;
    use crate::backups::snapshots::SnapshotOrigin;
    use crate::json_u64::JsonU64;

    /// A snapshot whose time and revision are both `n`.
    fn taken(n: u8) -> Snapshot {
        Snapshot {
            id: SnapshotId::from_random([n; 10]),
            at: Timestamp(n.into()),
            revision: Some(JsonU64(n.into())),
            origin: SnapshotOrigin::Manual,
            ..crate::fixtures::snapshot()
        }
    }

    fn snapshot(n: u8) -> EarlierState {
        EarlierState::Snapshot(taken(n).id)
    }

    #[test]
    fn deleted_keys_come_from_the_last_restorable_snapshots_before_the_range() {
        let snapshots = [
            taken(50),
            Snapshot { rejected_by_etcd: true, ..taken(45) },
            Snapshot { discarded: true, ..taken(44) },
            Snapshot { locked: true, ..taken(43) },
            Snapshot { origin: SnapshotOrigin::Upload, ..taken(42) },
            taken(30),
            taken(20),
            taken(10),
        ];

        assert_eq!(earlier_backups(50, &snapshots, &[]), [snapshot(30), snapshot(20)]);
        assert_eq!(earlier_backups(51, &snapshots, &[]), [snapshot(50), snapshot(30)]);
        assert_eq!(earlier_backups(10, &snapshots, &[]), []);
    }

    #[test]
    fn log_that_ends_before_the_range_is_preferred_only_if_it_continues_the_last_snapshot() {
        let timeline = TimelineId::from_random([1; 10]);
        let first = |to: u8, snapshots: &[Snapshot]| {
            let window = RestoreWindow {
                timeline: timeline.clone(),
                from_revision: JsonU64(10),
                to_revision: JsonU64(to.into()),
                from_time: Timestamp(10),
                to_time: Timestamp(to.into()),
            };
            earlier_backups(50, snapshots, &[window]).remove(0)
        };

        assert_eq!(first(40, &[taken(30)]), EarlierState::Log(timeline.clone()));
        assert_eq!(first(30, &[taken(30)]), snapshot(30));
        assert_eq!(first(40, &[Snapshot { discarded: true, ..taken(41) }, taken(30)]), snapshot(30));
        assert_eq!(first(40, &[Snapshot { at: Timestamp(45), ..taken(30) }]), snapshot(30), "restored by hand");
    }
}
