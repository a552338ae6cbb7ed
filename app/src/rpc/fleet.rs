//! The cluster list, labels, maintenance windows, metric history and saved filters.

#[cfg(feature = "ssr")]
mod paging;

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::backups::snapshots::BackupHealth;
use quorate_domain::clusters::ClusterView;
#[cfg(feature = "ssr")]
use quorate_domain::clusters::fleet::NewMaintenance;
use quorate_domain::clusters::fleet::SavedFilter;
use quorate_domain::monitoring::history::{MetricMark, MetricRange, MetricWindow};
use quorate_domain::{ClusterId, Timestamp};
use serde::{Deserialize, Serialize};

/// The number of clusters on one page of the list.
pub(crate) const PAGE_SIZE: usize = 50;

/// One page of the cluster list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FleetPage {
    /// The clusters on this page, in display order.
    pub(crate) views: Vec<ClusterView>,
    pub(crate) backups: Vec<(ClusterId, BackupHealth)>,
    /// The page number, starting at 1.
    pub(crate) page: usize,
    /// The number of clusters that match the filter.
    pub(crate) matching: usize,
    /// The number of clusters that the user may see.
    pub(crate) total: usize,
}

/// Returns one page of the clusters that match `filter`. `sort` is a column index and whether the order is descending.
#[server(prefix = "/rpc", endpoint = "list_clusters", protocol = Wire)]
pub(crate) async fn list_clusters(
    filter: String,
    sort: Option<(usize, bool)>,
    page: usize,
) -> Result<FleetPage, AppError> {
    let (console, clusters) = authorize::<act::ViewClusters>().await?;
    let (_, snapshots) = authorize::<act::ViewSnapshots>().await?;
    let (views, total) = console.clusters.matching_clusters(&clusters, &filter).await?;
    let mut backups: std::collections::HashMap<_, _> = console.fleet_backups(&snapshots).await?.into_iter().collect();
    let matching = views.len();
    let (page, views) = paging::select_page(views, &backups, sort, page, console.now());
    let backups = views.iter().filter_map(|view| backups.remove_entry(&view.id)).collect();
    Ok(FleetPage { views, backups, page, matching, total })
}

/// The user's saved filters.
#[server(prefix = "/rpc", endpoint = "saved_filters", protocol = Wire)]
pub(crate) async fn saved_filters() -> Result<Vec<SavedFilter>, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.clusters.saved_filters(&permit).await?)
}

/// The content of the Metrics tab.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Charts {
    /// The `MetricHistory` as JSON, which only `public/charts.js` reads.
    pub(crate) json: String,
    /// Elections and operations to annotate on the charts.
    pub(crate) marks: Vec<MetricMark>,
    pub(crate) window: MetricWindow,
}

/// The metric history of a cluster: the period `zoom` if it is set, otherwise `range`.
#[server(prefix = "/rpc", endpoint = "cluster_charts", protocol = Wire)]
pub(crate) async fn cluster_charts(
    id: ClusterId,
    range: MetricRange,
    zoom: Option<(Timestamp, Timestamp)>,
) -> Result<Charts, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    let now = console.now();
    let window = zoom.map_or(range.window(now), |(from, to)| MetricWindow::between(from, to, now));
    let history = console.history.metrics_in_window(&permit, window).await?;
    Ok(Charts { json: serde_json::to_string(&history).unwrap_or_default(), marks: history.marks, window })
}

/// Replaces a cluster's labels.
#[server(prefix = "/rpc", endpoint = "set_labels", protocol = Wire)]
pub(crate) async fn set_labels(id: ClusterId, labels: Vec<String>) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
    console.clusters.set_labels(&permit, &labels).await?;
    Ok(())
}

/// Records the other tool that manages a cluster. An empty name clears it.
#[server(prefix = "/rpc", endpoint = "set_managed_by", protocol = Wire)]
pub(crate) async fn set_managed_by(id: ClusterId, tool: String) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
    console.clusters.set_managed_by(&permit, &tool).await?;
    Ok(())
}

/// Schedules a maintenance window that starts in `in_minutes` and lasts `for_minutes`.
#[server(prefix = "/rpc", endpoint = "set_maintenance", protocol = Wire)]
pub(crate) async fn set_maintenance(
    id: ClusterId,
    in_minutes: u32,
    for_minutes: u32,
    reason: String,
) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
    let add_minutes = |from: Timestamp, minutes: u32| from.plus_millis(i64::from(minutes) * 60_000);
    let from = add_minutes(console.now(), in_minutes);
    let window = NewMaintenance { from: Some(from), until: add_minutes(from, for_minutes), reason };
    console.clusters.set_maintenance(&permit, window).await?;
    Ok(())
}

/// Ends a cluster's maintenance window.
#[server(prefix = "/rpc", endpoint = "end_maintenance", protocol = Wire)]
pub(crate) async fn end_maintenance(id: ClusterId) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
    console.clusters.end_maintenance(&permit).await?;
    Ok(())
}

/// Saves a filter and returns all saved filters.
#[server(prefix = "/rpc", endpoint = "save_filter", protocol = Wire)]
pub(crate) async fn save_filter(name: String, query: String) -> Result<Vec<SavedFilter>, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.clusters.save_filter(&permit, SavedFilter { name, query }).await?)
}

/// Deletes a saved filter and returns the remaining filters.
#[server(prefix = "/rpc", endpoint = "delete_filter", protocol = Wire)]
pub(crate) async fn delete_filter(name: String) -> Result<Vec<SavedFilter>, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.clusters.delete_filter(&permit, &name).await?)
}
