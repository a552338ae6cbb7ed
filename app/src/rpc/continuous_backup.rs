//! Continuous backup, point-in-time snapshots and recorded changes.

use super::wire::calls;
use quorate_domain::backups::good_data::GoodData;
use quorate_domain::backups::{continuous, snapshots};
use quorate_domain::edits::EditVersion;
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, Timestamp, VaultId, keys};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContinuousBackupPage {
    pub status: continuous::ContinuousBackup,
    pub activity: Vec<continuous::MinuteActivity>,
    pub at: Timestamp,
}

calls! {
    /// Returns the status, and the activity since `since`, which defaults to one hour ago.
    viewer fn recording(cluster: ClusterId, since: Option<Timestamp>) -> ContinuousBackupPage;

    admin fn set_continuous_backup(
        cluster: ClusterId,
        settings: continuous::ContinuousBackupSettings,
        version: EditVersion,
    ) -> continuous::ContinuousBackup;

    viewer fn newest_good_data(cluster: ClusterId) -> GoodData;

    admin fn build_point_in_time(cluster: ClusterId, point: continuous::PointInTimeRequest) -> snapshots::Snapshot;

    admin fn summarize_changes(
        cluster: ClusterId,
        range: continuous::ChangeRange,
    ) -> continuous::ChangeSummary;

    admin fn read_recorded_change(
        cluster: ClusterId,
        range: continuous::ChangeRange,
        key: keys::Key,
        reveal: bool,
    ) -> continuous::RecordedChange;

    /// Returns no prefix for a cluster without Kubernetes, or whose keys have never been read.
    viewer fn kubernetes_prefixes(cluster: ClusterId) -> Vec<keys::Key>;

    viewer fn kubernetes_deletions(cluster: ClusterId) -> Vec<keys::kubernetes::DeletedScope>;

    viewer fn unattached_logs() -> Vec<continuous::UnattachedLog>;

    admin fn delete_unattached_log(vault: VaultId, log: TimelineId) -> ();
}
