//! The key figures and the timeline of a cluster's overview.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::components::clusters::timeline::Entry;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::figures::KeyFigures;

/// Returns the request rate, the fsync latency and the next certificate expiry. Sends no request to etcd.
#[server(prefix = "/rpc", endpoint = "cluster_figures", protocol = Wire)]
pub(crate) async fn cluster_figures(id: ClusterId) -> Result<KeyFigures, AppError> {
    let (console, permit) = permitted_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    let expiry = console.monitoring.next_certificate_expiry(&permit)?;
    let range = quorate_domain::monitoring::history::MetricRange::Hour;
    // An unreadable history file must not hide the expiry. The Metrics tab reports the error.
    let series = console.history.metrics(&permit, range).await.map(|history| history.series).unwrap_or_default();
    Ok(KeyFigures::new(console.now(), &series, expiry))
}

/// Returns the latest `limit` operations and snapshots of a cluster as timeline entries, newest first.
#[server(prefix = "/rpc", endpoint = "cluster_activity", protocol = Wire)]
pub(crate) async fn cluster_activity(id: ClusterId, limit: u32) -> Result<Vec<Entry>, AppError> {
    let (console, permit) = permitted_in::<act::ViewOperations>(Scope::Cluster(id.clone())).await?;
    let operations = console.operations.operations(&permit, Some(id.clone()), None, limit).await?;
    let (_, permit) = permitted_in::<act::ViewSnapshots>(Scope::Cluster(id.clone())).await?;
    let filter = quorate_core::SnapshotFilter { cluster: Some(id), ..Default::default() };
    let snapshots = console.backups.snapshots(&permit, &filter, limit).await?;
    let entries = operations.iter().map(Entry::operation).chain(snapshots.iter().map(Entry::snapshot)).collect();
    Ok(crate::components::clusters::timeline::newest_entries(entries, limit))
}
