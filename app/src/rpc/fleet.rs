//! Many clusters: their page in one answer, labels, maintenance, trends, saved filters.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::{
    ClusterId, HostId, cluster::ClusterView, fleet::SavedFilter, snapshots::BackupHealth, trend::Trend,
};
#[cfg(feature = "ssr")]
use quorate_domain::{Timestamp, fleet::NewMaintenance};
use serde::{Deserialize, Serialize};

/// Seconds of a step on a cluster's page: as often as latencies are asked for.
#[cfg(feature = "ssr")]
const STEP: u32 = 30;

/// The page of all clusters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FleetPage {
    /// The views from memory.
    pub(crate) views: Vec<ClusterView>,
    /// How their backups stand.
    pub(crate) backups: Vec<(ClusterId, BackupHealth)>,
    /// The names of hosts, for the filter.
    pub(crate) hosts: Vec<(HostId, String)>,
    /// The user's filters.
    pub(crate) filters: Vec<SavedFilter>,
}

/// All clusters, with what their page shows beside them.
#[server(prefix = "/rpc", endpoint = "whole_fleet", protocol = Wire)]
pub(crate) async fn whole_fleet() -> Result<FleetPage, AppError> {
    let (console, clusters) = permitted::<act::ViewClusters>().await?;
    let (_, snapshots) = permitted::<act::ViewSnapshots>().await?;
    let (_, hosts) = permitted::<act::ViewHosts>().await?;
    let (views, backups) =
        (console.clusters.fleet(&clusters).await?, console.backups.backup_healths(&snapshots).await?);
    let (hosts, filters) =
        (console.clusters.host_names(&hosts).await?, console.clusters.saved_filters(&clusters).await?);
    Ok(FleetPage { views, backups, hosts, filters })
}

/// The last hour of all clusters.
#[server(prefix = "/rpc", endpoint = "trends", protocol = Wire)]
pub(crate) async fn trends() -> Result<Vec<(ClusterId, Trend)>, AppError> {
    let (console, permit) = permitted::<act::ViewClusters>().await?;
    Ok(console.clusters.trends(&permit).await?)
}

/// The last hour of one cluster.
#[server(prefix = "/rpc", endpoint = "cluster_trend", protocol = Wire)]
pub(crate) async fn cluster_trend(id: ClusterId) -> Result<Trend, AppError> {
    let (console, permit) = permitted_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.clusters.trend(&permit, STEP).await?)
}

/// Replaces a cluster's labels.
#[server(prefix = "/rpc", endpoint = "set_labels", protocol = Wire)]
pub(crate) async fn set_labels(id: ClusterId, labels: Vec<String>) -> Result<(), AppError> {
    let (console, permit) = permitted_in::<act::TendClusters>(Scope::Cluster(id)).await?;
    console.clusters.set_labels(&permit, &labels).await?;
    Ok(())
}

/// Puts a cluster under maintenance: in so many minutes, for so many.
#[server(prefix = "/rpc", endpoint = "set_maintenance", protocol = Wire)]
pub(crate) async fn set_maintenance(
    id: ClusterId,
    in_minutes: u32,
    for_minutes: u32,
    reason: String,
) -> Result<(), AppError> {
    let (console, permit) = permitted_in::<act::TendClusters>(Scope::Cluster(id)).await?;
    let later = |from: Timestamp, minutes: u32| from.plus_millis(i64::from(minutes) * 60_000);
    let from = later(console.now(), in_minutes);
    let new = NewMaintenance { from: Some(from), until: later(from, for_minutes), reason };
    console.clusters.set_maintenance(&permit, new).await?;
    Ok(())
}

/// Ends a cluster's maintenance.
#[server(prefix = "/rpc", endpoint = "end_maintenance", protocol = Wire)]
pub(crate) async fn end_maintenance(id: ClusterId) -> Result<(), AppError> {
    let (console, permit) = permitted_in::<act::TendClusters>(Scope::Cluster(id)).await?;
    console.clusters.end_maintenance(&permit).await?;
    Ok(())
}

/// Keeps a filter; answers all of them.
#[server(prefix = "/rpc", endpoint = "save_filter", protocol = Wire)]
pub(crate) async fn save_filter(name: String, query: String) -> Result<Vec<SavedFilter>, AppError> {
    let (console, permit) = permitted::<act::ViewClusters>().await?;
    Ok(console.clusters.save_filter(&permit, SavedFilter { name, query }).await?)
}

/// Drops a filter; answers those that are left.
#[server(prefix = "/rpc", endpoint = "delete_filter", protocol = Wire)]
pub(crate) async fn delete_filter(name: String) -> Result<Vec<SavedFilter>, AppError> {
    let (console, permit) = permitted::<act::ViewClusters>().await?;
    Ok(console.clusters.delete_filter(&permit, &name).await?)
}
