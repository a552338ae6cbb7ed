//! Snapshots and backup schedules. Files are transferred through `/transfers/snapshots`.

use super::wire::calls;
use quorate_domain::backups::snapshots;
use quorate_domain::edits::EditVersion;
use quorate_domain::{ClusterId, ScheduleId, SnapshotId, VaultId};
use serde::{Deserialize, Serialize};

pub const PAGE_SIZE: u32 = 50;

/// All data for a cluster's Backups tab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BackupPage {
    pub health: snapshots::BackupHealth,
    pub schedules: Vec<snapshots::Schedule>,
    /// The first page of the cluster's snapshots, newest first.
    pub snapshots: Vec<snapshots::Snapshot>,
    pub vaults: Vec<snapshots::Vault>,
    pub default_vault: Option<VaultId>,
    /// The number of snapshots that retention ignores, because they were only discovered.
    pub discovered: u32,
    /// The newest snapshot of each unregistered cluster that the user can confirm to be this cluster.
    pub attachable: Vec<snapshots::Snapshot>,
}

calls! {
    /// Resumes a cluster's scheduled jobs after a console restore.
    admin fn accept_cluster_changes(cluster: ClusterId) -> ();

    /// Sets a cluster's default storage.
    admin fn set_backup_settings(cluster: ClusterId, settings: snapshots::BackupSettings, version: EditVersion) -> ();

    /// Puts a cluster's discovered snapshots under retention.
    admin fn take_over_snapshots(cluster: ClusterId) -> ();

    /// Gives the snapshots of an unregistered cluster, of which `id` is one, to `cluster`.
    admin fn attach_snapshots(id: SnapshotId, cluster: ClusterId) -> snapshots::Snapshot;

    viewer fn backups(cluster: ClusterId) -> BackupPage;

    /// Returns the backup health of every cluster.
    viewer fn backup_healths() -> Vec<(ClusterId, snapshots::BackupHealth)>;

    /// Returns a page of the snapshots of one cluster or of all clusters, newest first.
    viewer fn list_snapshots(
        cluster: Option<ClusterId>,
        state: Option<snapshots::SnapshotState>,
        after: Option<snapshots::SnapshotCursor>,
    ) -> Vec<snapshots::Snapshot>;

    viewer fn snapshot(id: SnapshotId) -> snapshots::Snapshot;

    /// Returns the metadata bundle that is stored with a snapshot.
    admin fn snapshot_bundle(id: SnapshotId) -> snapshots::SnapshotBundle;

    /// Starts a snapshot. Without `vault`, it goes to the default storage.
    operator fn take_snapshot(cluster: ClusterId, vault: Option<VaultId>) -> snapshots::Snapshot;

    /// Cancels a snapshot that is being taken or uploaded.
    operator fn cancel_snapshot(id: SnapshotId) -> ();

    /// Sets whether a snapshot is protected from deletion.
    admin fn protect_snapshot(id: SnapshotId, protected: bool) -> snapshots::Snapshot;

    /// Ends the hold on a snapshot with the last copy of a folder.
    admin fn release_snapshot(id: SnapshotId) -> snapshots::Snapshot;

    /// Starts verifying a failed snapshot again. An intact snapshot becomes usable.
    admin fn check_snapshot(id: SnapshotId) -> snapshots::Snapshot;

    /// Deletes a snapshot and its related files. With `forget`, only its record is deleted.
    admin fn delete_snapshot(id: SnapshotId, forget: bool, accepts_ca_loss: bool) -> ();

    /// Creates a schedule, or updates the schedule `id`.
    admin fn save_schedule(
        cluster: ClusterId,
        id: Option<ScheduleId>,
        given: snapshots::NewSchedule,
        version: EditVersion,
    ) -> snapshots::Schedule;

    /// Returns the next run times of a cron expression.
    viewer fn schedule_runs(cron: String, time_zone: String) -> Vec<snapshots::NextRun>;

    /// Deletes a schedule but keeps its snapshots.
    admin fn delete_schedule(cluster: ClusterId, id: ScheduleId) -> ();
}
