//! Snapshots and backup schedules. Files are transferred through `/transfers/snapshots`.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
// Import the module instead of its types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::backups::snapshots;
use quorate_domain::{ClusterId, ScheduleId, SnapshotId, VaultId};
use serde::{Deserialize, Serialize};

pub(crate) const PAGE_SIZE: u32 = 50;

/// All data for a cluster's Backups tab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BackupPage {
    pub(crate) health: snapshots::BackupHealth,
    pub(crate) schedules: Vec<snapshots::Schedule>,
    /// The first page of the cluster's snapshots, newest first.
    pub(crate) snapshots: Vec<snapshots::Snapshot>,
    pub(crate) vaults: Vec<snapshots::Vault>,
}

#[server(prefix = "/rpc", endpoint = "backups", protocol = Wire)]
pub(crate) async fn backups(cluster: ClusterId) -> Result<BackupPage, AppError> {
    let (console, permit) = authorize_in::<act::ViewSnapshots>(Scope::Cluster(cluster.clone())).await?;
    let filter = quorate_core::SnapshotFilter { cluster: Some(cluster), ..Default::default() };
    Ok(BackupPage {
        health: console.backups.backup_health(&permit).await?,
        schedules: console.backups.schedules(&permit).await?,
        snapshots: console.backups.snapshots(&permit, &filter, PAGE_SIZE).await?,
        vaults: console.backups.vaults(&permit).await?,
    })
}

/// Returns the backup health of every cluster.
#[server(prefix = "/rpc", endpoint = "backup_healths", protocol = Wire)]
pub(crate) async fn backup_healths() -> Result<Vec<(ClusterId, snapshots::BackupHealth)>, AppError> {
    let (console, permit) = authorize::<act::ViewSnapshots>().await?;
    Ok(console.backups.backup_healths(&permit).await?)
}

/// Returns a page of the snapshots of one cluster or of all clusters, newest first.
#[server(prefix = "/rpc", endpoint = "snapshots", protocol = Wire)]
pub(crate) async fn list_snapshots(
    cluster: Option<ClusterId>,
    state: Option<snapshots::SnapshotState>,
    after: Option<snapshots::SnapshotCursor>,
) -> Result<Vec<snapshots::Snapshot>, AppError> {
    let (console, permit) = authorize::<act::ViewSnapshots>().await?;
    let filter = quorate_core::SnapshotFilter { cluster, state, after, ..Default::default() };
    Ok(console.backups.snapshots(&permit, &filter, PAGE_SIZE).await?)
}

#[server(prefix = "/rpc", endpoint = "snapshot", protocol = Wire)]
pub(crate) async fn snapshot(id: SnapshotId) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = authorize_snapshot::<act::ViewSnapshots>(&id).await?;
    Ok(console.backups.snapshot(&permit, &id).await?)
}

/// Returns the metadata bundle that is stored with a snapshot.
#[server(prefix = "/rpc", endpoint = "snapshot_bundle", protocol = Wire)]
pub(crate) async fn snapshot_bundle(id: SnapshotId) -> Result<snapshots::SnapshotBundle, AppError> {
    let (console, permit) = authorize_snapshot::<act::ReadSnapshots>(&id).await?;
    Ok(console.backups.snapshot_bundle(&permit, &id).await?)
}

/// Starts a snapshot. `vault` defaults to the oldest backup storage location.
#[server(prefix = "/rpc", endpoint = "take_snapshot", protocol = Wire)]
pub(crate) async fn take_snapshot(cluster: ClusterId, vault: Option<VaultId>) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = authorize_in::<act::TakeSnapshots>(Scope::Cluster(cluster)).await?;
    Ok(console.backups.take_snapshot(&permit, vault.as_ref()).await?)
}

/// Cancels a snapshot that is being taken or uploaded.
#[server(prefix = "/rpc", endpoint = "cancel_snapshot", protocol = Wire)]
pub(crate) async fn cancel_snapshot(id: SnapshotId) -> Result<(), AppError> {
    let (console, permit) = authorize_snapshot::<act::TakeSnapshots>(&id).await?;
    console.backups.cancel_snapshot(&permit, &id).await?;
    Ok(())
}

/// Sets whether a snapshot is protected from deletion.
#[server(prefix = "/rpc", endpoint = "protect_snapshot", protocol = Wire)]
pub(crate) async fn protect_snapshot(id: SnapshotId, protected: bool) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = authorize_snapshot::<act::ManageSnapshots>(&id).await?;
    Ok(console.backups.protect_snapshot(&permit, &id, protected).await?)
}

/// Starts verifying a failed snapshot again. An intact snapshot becomes usable.
#[server(prefix = "/rpc", endpoint = "check_snapshot", protocol = Wire)]
pub(crate) async fn check_snapshot(id: SnapshotId) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = authorize_snapshot::<act::ManageSnapshots>(&id).await?;
    Ok(console.backups.check_snapshot(&permit, &id).await?)
}

/// Deletes a snapshot and its related files. With `forget`, only its record is deleted.
#[server(prefix = "/rpc", endpoint = "delete_snapshot", protocol = Wire)]
pub(crate) async fn delete_snapshot(id: SnapshotId, forget: bool) -> Result<(), AppError> {
    let (console, permit) = authorize_snapshot::<act::ManageSnapshots>(&id).await?;
    console.backups.delete_snapshot(&permit, &id, forget).await?;
    Ok(())
}

/// Creates a schedule, or updates the schedule `id`.
#[server(prefix = "/rpc", endpoint = "save_schedule", protocol = Wire)]
pub(crate) async fn save_schedule(
    cluster: ClusterId,
    id: Option<ScheduleId>,
    given: snapshots::NewSchedule,
) -> Result<snapshots::Schedule, AppError> {
    let (console, permit) = authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
    match id {
        Some(id) => Ok(console.backups.edit_schedule(&permit, &id, given).await?),
        None => Ok(console.backups.create_schedule(&permit, given).await?),
    }
}

/// Returns the next run times of a cron expression.
#[server(prefix = "/rpc", endpoint = "schedule_runs", protocol = Wire)]
pub(crate) async fn schedule_runs(cron: String, time_zone: String) -> Result<Vec<snapshots::NextRun>, AppError> {
    let (console, permit) = authorize::<act::ViewSnapshots>().await?;
    Ok(console.backups.schedule_runs(&permit, &cron, &time_zone)?)
}

/// Deletes a schedule but keeps its snapshots.
#[server(prefix = "/rpc", endpoint = "delete_schedule", protocol = Wire)]
pub(crate) async fn delete_schedule(cluster: ClusterId, id: ScheduleId) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
    console.backups.delete_schedule(&permit, &id).await?;
    Ok(())
}
