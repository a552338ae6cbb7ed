//! Findings and their settings.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::findings::{FindingCode, FindingStatus, FleetFindings, Thresholds};

/// The most urgent findings of all clusters.
#[server(prefix = "/rpc", name = LoadFleetFindings, endpoint = "fleet_findings", protocol = Wire)]
pub(crate) async fn fleet_findings() -> Result<FleetFindings, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.monitoring.fleet_findings(&permit))
}

/// Returns the findings of one cluster. A removed cluster gives an empty list instead of an error, because open pages
/// may still request its findings.
#[server(prefix = "/rpc", endpoint = "cluster_findings", protocol = Wire)]
pub(crate) async fn cluster_findings(id: ClusterId) -> Result<Vec<FindingStatus>, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.monitoring.cluster_findings(&permit).unwrap_or_default())
}

/// Dismisses a cluster's findings that have this code, or shows them again if `dismissed` is false.
#[server(prefix = "/rpc", endpoint = "dismiss_finding", protocol = Wire)]
pub(crate) async fn dismiss_finding(id: ClusterId, code: FindingCode, dismissed: bool) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
    let changed = console.monitoring.change_settings(&permit, |settings| {
        settings.dismissed.retain(|existing| *existing != code);
        settings.dismissed.extend(dismissed.then_some(code));
    });
    changed.await?;
    Ok(())
}

/// Returns the thresholds at which a cluster's findings are raised, and its metrics URL.
#[server(prefix = "/rpc", endpoint = "cluster_thresholds", protocol = Wire)]
pub(crate) async fn cluster_thresholds(id: ClusterId) -> Result<(Thresholds, String), AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    let settings = console.monitoring.settings(&permit).await?;
    Ok((settings.thresholds, settings.metrics_url))
}

/// Replaces a cluster's thresholds and metrics URL.
#[server(prefix = "/rpc", endpoint = "set_thresholds", protocol = Wire)]
pub(crate) async fn set_thresholds(id: ClusterId, values: Thresholds, metrics_url: String) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ConfigureClusters>(Scope::Cluster(id)).await?;
    console
        .monitoring
        .change_settings(&permit, |settings| (settings.thresholds, settings.metrics_url) = (values, metrics_url))
        .await?;
    Ok(())
}

/// Inspects the members' hosts now, and returns the resulting findings.
#[server(prefix = "/rpc", endpoint = "diagnose_cluster", protocol = Wire)]
pub(crate) async fn diagnose_cluster(id: ClusterId) -> Result<Vec<FindingStatus>, AppError> {
    let (console, permit) = authorize_in::<act::CheckHosts>(Scope::Cluster(id.clone())).await?;
    console.monitoring.diagnose(&permit).await?;
    cluster_findings(id).await
}
