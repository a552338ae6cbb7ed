//! Continuous backup, point-in-time snapshots and recorded changes.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
// Import the modules instead of their types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::backups::{continuous, snapshots};
use quorate_domain::{ClusterId, Timestamp, keys};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ContinuousBackupPage {
    pub(crate) status: continuous::ContinuousBackup,
    pub(crate) activity: Vec<continuous::MinuteActivity>,
    pub(crate) at: Timestamp,
}

/// Returns the status, and the activity since `since`, which defaults to one hour ago.
#[server(prefix = "/rpc", endpoint = "continuous_backup", protocol = Wire)]
pub(crate) async fn recording(cluster: ClusterId, since: Option<Timestamp>) -> Result<ContinuousBackupPage, AppError> {
    let (console, permit) = authorize_in::<act::ViewSnapshots>(Scope::Cluster(cluster)).await?;
    let at = console.now();
    let since = since.unwrap_or(at.plus_millis(-3_600_000));
    let activity = console.backups.recorded_activity(&permit, Some(since), None).await?;
    // Read the status after the activity, so that the status's restore windows cover all of the returned activity.
    Ok(ContinuousBackupPage { status: console.backups.continuous_backup(&permit).await?, activity, at })
}

#[server(prefix = "/rpc", endpoint = "set_continuous_backup", protocol = Wire)]
pub(crate) async fn set_continuous_backup(
    cluster: ClusterId,
    settings: continuous::ContinuousBackupSettings,
) -> Result<continuous::ContinuousBackup, AppError> {
    let (console, permit) = authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
    Ok(console.backups.set_continuous_backup(&permit, settings).await?)
}

#[server(prefix = "/rpc", endpoint = "build_point_in_time", protocol = Wire)]
pub(crate) async fn build_point_in_time(
    cluster: ClusterId,
    point: continuous::PointInTimeRequest,
) -> Result<snapshots::Snapshot, AppError> {
    let (console, permit) = authorize_in::<act::ManageSnapshots>(Scope::Cluster(cluster)).await?;
    Ok(console.backups.build_point_in_time(&permit, point).await?)
}

#[server(prefix = "/rpc", endpoint = "change_summary", protocol = Wire)]
pub(crate) async fn summarize_changes(
    cluster: ClusterId,
    range: continuous::ChangeRange,
) -> Result<continuous::ChangeSummary, AppError> {
    let (console, permit) = authorize_in::<act::ReadSnapshots>(Scope::Cluster(cluster)).await?;
    Ok(console.backups.change_summary(&permit, &range).await?)
}

#[server(prefix = "/rpc", endpoint = "recorded_change", protocol = Wire)]
pub(crate) async fn read_recorded_change(
    cluster: ClusterId,
    range: continuous::ChangeRange,
    key: keys::Key,
    reveal: bool,
) -> Result<continuous::RecordedChange, AppError> {
    let (console, permit) = authorize_in::<act::ReadSnapshots>(Scope::Cluster(cluster)).await?;
    Ok(console.keys.recorded_change(&permit, &range, &key, reveal).await?)
}
