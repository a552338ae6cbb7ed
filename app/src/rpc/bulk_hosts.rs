//! The host list, bulk checks, labels and host events.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::HostId;
use quorate_domain::clusters::fleet::{BulkCheckProgress, HostSelection};
use quorate_domain::hosts::HostSummary;
use quorate_domain::hosts::history::HostEvent;
use serde::{Deserialize, Serialize};

/// The number of host events per page.
pub(crate) const EVENT_PAGE_SIZE: u32 = 30;

/// All data for the host list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostsPage {
    pub(crate) hosts: Vec<HostSummary>,
    /// The progress of the bulk host check.
    pub(crate) sweep: BulkCheckProgress,
}

#[server(prefix = "/rpc", endpoint = "all_hosts", protocol = Wire)]
pub(crate) async fn all_hosts() -> Result<HostsPage, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(HostsPage {
        hosts: console.hosts.hosts_without_file_contents(&permit, None).await?,
        sweep: console.hosts.host_sweep(&permit)?,
    })
}

/// Returns the hosts with these IDs. Unknown IDs are skipped.
#[server(prefix = "/rpc", endpoint = "some_hosts", protocol = Wire)]
pub(crate) async fn hosts_by_id(ids: Vec<HostId>) -> Result<Vec<HostSummary>, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.hosts.hosts_without_file_contents(&permit, Some(&ids)).await?)
}

/// Returns the IDs of those hosts that are reachable over SSH now.
#[server(prefix = "/rpc", endpoint = "reachable_hosts", protocol = Wire)]
pub(crate) async fn reachable_hosts(ids: Vec<HostId>) -> Result<Vec<HostId>, AppError> {
    let (console, permit) = authorize::<act::CheckHosts>().await?;
    Ok(console.hosts.reachable(&permit, &ids).await)
}

/// Returns the progress of the bulk host check.
#[server(prefix = "/rpc", endpoint = "host_sweep", protocol = Wire)]
pub(crate) async fn get_host_sweep() -> Result<BulkCheckProgress, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.hosts.host_sweep(&permit)?)
}

/// Starts a bulk host check.
#[server(prefix = "/rpc", endpoint = "check_hosts", protocol = Wire)]
pub(crate) async fn check_hosts(wanted: HostSelection) -> Result<BulkCheckProgress, AppError> {
    let (console, permit) = authorize::<act::CheckHosts>().await?;
    Ok(console.hosts.check_many_hosts(&permit, &wanted).await?)
}

/// Cancels the bulk host check.
#[server(prefix = "/rpc", endpoint = "cancel_host_sweep", protocol = Wire)]
pub(crate) async fn cancel_host_sweep() -> Result<BulkCheckProgress, AppError> {
    let (console, permit) = authorize::<act::CheckHosts>().await?;
    Ok(console.hosts.cancel_host_sweep(&permit).await?)
}

/// Sets and removes labels on several hosts. Returns the number of hosts that changed.
#[server(prefix = "/rpc", endpoint = "label_hosts", protocol = Wire)]
pub(crate) async fn label_hosts(wanted: HostSelection, set: Vec<String>, drop: Vec<String>) -> Result<u32, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.hosts.label_hosts(&permit, &wanted, &set, &drop).await?)
}

/// Replaces a host's labels.
#[server(prefix = "/rpc", endpoint = "set_host_labels", protocol = Wire)]
pub(crate) async fn set_host_labels(id: HostId, labels: Vec<String>) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.hosts.set_host_labels(&permit, &id, &labels).await?;
    Ok(())
}

/// Returns a page of a host's events that are older than the cursor `before`.
#[server(prefix = "/rpc", endpoint = "host_events", protocol = Wire)]
pub(crate) async fn host_events(id: HostId, before: Option<String>) -> Result<Vec<HostEvent>, AppError> {
    let (console, permit) = authorize::<act::ViewHosts>().await?;
    Ok(console.hosts.host_events(&permit, &id, before.as_deref(), EVENT_PAGE_SIZE).await?)
}
