//! The key figures and the timeline of a cluster's overview.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::components::clusters::timeline::TimelineEntry;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::figures::OverviewFigures;

/// Returns the request rate, the fsync latency and the next certificate expiry. Sends no request to etcd.
#[server(prefix = "/rpc", endpoint = "cluster_figures", protocol = Wire)]
pub(crate) async fn cluster_figures(id: ClusterId) -> Result<OverviewFigures, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    let expiry = console.monitoring.next_certificate_expiry(&permit)?;
    let range = quorate_domain::monitoring::history::MetricRange::Hour;
    // An unreadable history file must not hide the expiry. The Metrics tab reports the error.
    let series = console.history.metrics(&permit, range).await.map(|history| history.series).unwrap_or_default();
    Ok(OverviewFigures::new(console.now(), &series, expiry))
}

/// Returns the latest `limit` operations and snapshots of a cluster as timeline entries, newest first.
#[server(prefix = "/rpc", endpoint = "cluster_activity", protocol = Wire)]
pub(crate) async fn cluster_activity(id: ClusterId, limit: u32) -> Result<Vec<TimelineEntry>, AppError> {
    let (console, permit) = authorize_in::<act::ViewOperations>(Scope::Cluster(id.clone())).await?;
    let operations = console.operations.operations(&permit, Some(id.clone()), None, limit).await?;
    let (_, permit) = authorize_in::<act::ViewSnapshots>(Scope::Cluster(id.clone())).await?;
    let filter = quorate_core::SnapshotFilter { cluster: Some(id), ..Default::default() };
    let snapshots = console.backups.snapshots(&permit, &filter, limit).await?;
    let entries =
        operations.iter().map(TimelineEntry::operation).chain(snapshots.iter().map(TimelineEntry::snapshot)).collect();
    Ok(crate::components::clusters::timeline::newest_entries(entries, limit))
}
