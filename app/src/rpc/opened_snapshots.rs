//! Snapshots that are opened for browsing, and restore drills.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
// Import the modules instead of their types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::backups::snapshots;
use quorate_domain::ids::{DrillId, SnapshotId};
use quorate_domain::{ClusterId, keys};

/// Opens a snapshot, or returns it if it is already open.
#[server(prefix = "/rpc", endpoint = "open_snapshot", protocol = Wire)]
pub(crate) async fn open_snapshot(id: SnapshotId) -> Result<snapshots::OpenedSnapshot, AppError> {
    let (console, permit) = authorize_snapshot::<act::ReadSnapshots>(&id).await?;
    Ok(console.keys.open_snapshot(&permit, &id).await?)
}

/// Lists the snapshots that are open or being opened.
#[server(prefix = "/rpc", endpoint = "opened_snapshots", protocol = Wire)]
pub(crate) async fn opened_snapshots() -> Result<Vec<snapshots::OpenedSnapshot>, AppError> {
    let (console, permit) = authorize::<act::ReadSnapshots>().await?;
    Ok(console.keys.opened_snapshots(&permit).await?)
}

/// Returns the status of an opened snapshot, and resets its idle timeout.
#[server(prefix = "/rpc", endpoint = "opened_snapshot", protocol = Wire)]
pub(crate) async fn opened_snapshot(id: ClusterId) -> Result<snapshots::OpenedSnapshot, AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_opened_snapshot::<act::ReadSnapshots>(&actor, &id).await?;
    Ok(console.keys.opened_snapshot(&permit, &id).await?)
}

#[server(prefix = "/rpc", endpoint = "close_snapshot", protocol = Wire)]
pub(crate) async fn close_snapshot(id: ClusterId) -> Result<(), AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_opened_snapshot::<act::ReadSnapshots>(&actor, &id).await?;
    Ok(console.keys.close_snapshot(&permit, &id).await?)
}

/// Saves keys from an opened snapshot as a key export, for import into a cluster.
#[server(prefix = "/rpc", endpoint = "keys_from_snapshot", protocol = Wire)]
pub(crate) async fn keys_from_snapshot(
    id: ClusterId,
    take: snapshots::ExtractKeysRequest,
) -> Result<keys::KeyFile, AppError> {
    let (console, actor) = caller()?;
    // An ID is recognized as an opened snapshot only while that snapshot is open.
    console.auth.permit_opened_snapshot::<act::ReadSnapshots>(&actor, &id).await?;
    let from = console.auth.permit::<act::ReadValues>(&actor, Scope::Keys(id, take.prefix.0.clone())).await?;
    let to = console.auth.permit::<act::WriteKeys>(&actor, Scope::Cluster(take.cluster.clone())).await?;
    Ok(console.keys.keys_from_snapshot(&from, &to, &take).await?)
}

/// Starts a restore drill on the console or on a host.
#[server(prefix = "/rpc", endpoint = "drill", protocol = Wire)]
pub(crate) async fn start_drill(id: SnapshotId, wanted: snapshots::NewDrill) -> Result<snapshots::Drill, AppError> {
    let (console, permit) = authorize_snapshot::<act::TakeSnapshots>(&id).await?;
    Ok(console.backups.start_drill(&permit, &id, &wanted).await?)
}

#[server(prefix = "/rpc", endpoint = "cancel_drill", protocol = Wire)]
pub(crate) async fn cancel_drill(id: DrillId) -> Result<(), AppError> {
    let (console, actor) = caller()?;
    let permit = console.auth.permit_drill::<act::TakeSnapshots>(&actor, &id).await?;
    Ok(console.backups.cancel_drill(&permit, &id).await?)
}

/// Lists the latest drills of one cluster or of all clusters.
#[server(prefix = "/rpc", endpoint = "drills", protocol = Wire)]
pub(crate) async fn drills(cluster: Option<ClusterId>) -> Result<Vec<snapshots::Drill>, AppError> {
    let (console, permit) = authorize::<act::ViewSnapshots>().await?;
    Ok(console.backups.drills(&permit, cluster.as_ref()).await?)
}
