//! Snapshots and schedules of clusters. Files go through `/transfers/snapshots`.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
// The types keep their module's name: a server function makes a type that is called as it is.
use quorate_domain::{ClusterId, ScheduleId, SnapshotId, VaultId, snapshots};
use serde::{Deserialize, Serialize};

/// How many snapshots a page of them has.
pub(crate) const PAGE_SIZE: u32 = 50;

/// The backups of a cluster in one answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BackupPage {
    /// How they stand.
    pub(crate) health: snapshots::BackupHealth,
    /// Its schedules.
    pub(crate) schedules: Vec<snapshots::Schedule>,
    /// Its newest snapshots.
    pub(crate) snapshots: Vec<snapshots::Snapshot>,
    /// All vaults.
    pub(crate) vaults: Vec<snapshots::Vault>,
}

/// A cluster's backups.
#[server(prefix = "/rpc", endpoint = "backups", protocol = Wire)]
pub(crate) async fn backups(cluster: ClusterId) -> Result<BackupPage, AppError> {
    let (console, permit) = permitted_in::<act::ViewSnapshots>(Scope::Cluster(cluster.clone())).await?;
    let filter = quorate_core::SnapshotFilter { cluster: Some(cluster), ..Default::default() };
    Ok(BackupPage {
        health: console.backups.backup_health(&permit).await?,
        schedules: console.backups.schedules(&permit).await?,
        snapshots: console.backups.snapshots(&permit, &filter, PAGE_SIZE).await?,
        vaults: console.backups.vaults(&permit).await?,
    })
}

/// How the backups of all clusters stand.
#[server(prefix = "/rpc", endpoint = "backup_healths", protocol = Wire)]
pub(crate) async fn backup_healths() -> Result<Vec<(ClusterId, snapshots::BackupHealth)>, AppError> {
    let (console, permit) = permitted::<act::ViewSnapshots>().await?;
    Ok(console.backups.backup_healths(&permit).await?)
}

/// Snapshots of a cluster or of all, newest first, after one of them.
#[server(prefix = "/rpc", endpoint = "snapshots", protocol = Wire)]
pub(crate) async fn list_snapshots(
    cluster: Option<ClusterId>,
    state: Option<snapshots::SnapshotState>,
    after: Option<snapshots::SnapshotCursor>,
) -> Result<Vec<snapshots::Snapshot>, AppError> {
    let (console, permit) = permitted::<act::ViewSnapshots>().await?;
    let filter = quorate_core::SnapshotFilter { cluster, state, after, ..Default::default() };
    Ok(console.backups.snapshots(&permit, &filter, PAGE_SIZE).await?)
}

/// One snapshot.
#[server(prefix = "/rpc", endpoint = "snapshot", protocol = Wire)]
pub(crate) async fn snapshot(id: SnapshotId) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = permitted_snapshot::<act::ViewSnapshots>(&id).await?;
    Ok(console.backups.snapshot(&permit, &id).await?)
}

/// What lies beside a snapshot in its vault.
#[server(prefix = "/rpc", endpoint = "snapshot_bundle", protocol = Wire)]
pub(crate) async fn snapshot_bundle(id: SnapshotId) -> Result<snapshots::SnapshotBundle, AppError> {
    let (console, permit) = permitted_snapshot::<act::ReadSnapshots>(&id).await?;
    Ok(console.backups.snapshot_bundle(&permit, &id).await?)
}

/// Begins a snapshot; the oldest vault takes it if none is named.
#[server(prefix = "/rpc", endpoint = "take_snapshot", protocol = Wire)]
pub(crate) async fn take_snapshot(cluster: ClusterId, vault: Option<VaultId>) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = permitted_in::<act::TakeSnapshots>(Scope::Cluster(cluster)).await?;
    Ok(console.backups.take_snapshot(&permit, vault.as_ref()).await?)
}

/// Ends one that is being taken, or brought.
#[server(prefix = "/rpc", endpoint = "cancel_snapshot", protocol = Wire)]
pub(crate) async fn cancel_snapshot(id: SnapshotId) -> Result<(), AppError> {
    let (console, permit) = permitted_snapshot::<act::TakeSnapshots>(&id).await?;
    console.backups.cancel_snapshot(&permit, &id).await?;
    Ok(())
}

/// Says whether everybody leaves it alone.
#[server(prefix = "/rpc", endpoint = "protect_snapshot", protocol = Wire)]
pub(crate) async fn protect_snapshot(id: SnapshotId, protected: bool) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = permitted_snapshot::<act::ManageSnapshots>(&id).await?;
    Ok(console.backups.protect_snapshot(&permit, &id, protected).await?)
}

/// Begins to read a failed one again; it is good if it is whole.
#[server(prefix = "/rpc", endpoint = "check_snapshot", protocol = Wire)]
pub(crate) async fn check_snapshot(id: SnapshotId) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = permitted_snapshot::<act::ManageSnapshots>(&id).await?;
    Ok(console.backups.check_snapshot(&permit, &id).await?)
}

/// Deletes a snapshot with everything beside it, or only forgets it.
#[server(prefix = "/rpc", endpoint = "delete_snapshot", protocol = Wire)]
pub(crate) async fn delete_snapshot(id: SnapshotId, forget: bool) -> Result<(), AppError> {
    let (console, permit) = permitted_snapshot::<act::ManageSnapshots>(&id).await?;
    console.backups.delete_snapshot(&permit, &id, forget).await?;
    Ok(())
}

/// Makes a schedule, or changes one.
#[server(prefix = "/rpc", endpoint = "save_schedule", protocol = Wire)]
pub(crate) async fn save_schedule(
    cluster: ClusterId,
    id: Option<ScheduleId>,
    given: snapshots::NewSchedule,
) -> Result<snapshots::Schedule, AppError> {
    let (console, permit) = permitted_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
    match id {
        Some(id) => Ok(console.backups.edit_schedule(&permit, &id, given).await?),
        None => Ok(console.backups.create_schedule(&permit, given).await?),
    }
}

/// When a cron line comes true next.
#[server(prefix = "/rpc", endpoint = "schedule_runs", protocol = Wire)]
pub(crate) async fn schedule_runs(cron: String, time_zone: String) -> Result<Vec<snapshots::NextRun>, AppError> {
    let (console, permit) = permitted::<act::ViewSnapshots>().await?;
    Ok(console.backups.schedule_runs(&permit, &cron, &time_zone)?)
}

/// Drops a schedule; its snapshots stay.
#[server(prefix = "/rpc", endpoint = "delete_schedule", protocol = Wire)]
pub(crate) async fn delete_schedule(cluster: ClusterId, id: ScheduleId) -> Result<(), AppError> {
    let (console, permit) = permitted_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
    console.backups.delete_schedule(&permit, &id).await?;
    Ok(())
}
