//! Many hosts at once: their page in one answer, labels, the look at all of them; and what happened to one over the years.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::{
    HostId,
    fleet::{BulkCheckProgress, HostSelection},
    host::HostSummary,
    host_history::HostEvent,
};
use serde::{Deserialize, Serialize};

/// Events of a host that one answer brings.
pub(crate) const EVENT_PAGE_SIZE: u32 = 30;

/// The page of all hosts in one answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct HostsPage {
    /// The hosts.
    pub(crate) hosts: Vec<HostSummary>,
    /// How far the look at many of them is.
    pub(crate) sweep: BulkCheckProgress,
}

/// All hosts, with what their page shows beside them.
#[server(prefix = "/rpc", endpoint = "all_hosts", protocol = Wire)]
pub(crate) async fn all_hosts() -> Result<HostsPage, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(HostsPage { hosts: console.hosts.listed_hosts(&permit, None).await?, sweep: console.hosts.host_sweep(&permit)? })
}

/// Those of these hosts that are registered.
#[server(prefix = "/rpc", endpoint = "some_hosts", protocol = Wire)]
pub(crate) async fn hosts_by_id(ids: Vec<HostId>) -> Result<Vec<HostSummary>, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(console.hosts.listed_hosts(&permit, Some(&ids)).await?)
}

/// Those of these hosts that answer over SSH now.
#[server(prefix = "/rpc", endpoint = "reachable_hosts", protocol = Wire)]
pub(crate) async fn reachable_hosts(ids: Vec<HostId>) -> Result<Vec<HostId>, AppError> {
    let (console, permit) = permitted::<act::CheckHosts>().await?;
    Ok(console.hosts.reachable(&permit, &ids).await)
}

/// How far the look at many hosts is.
#[server(prefix = "/rpc", endpoint = "host_sweep", protocol = Wire)]
pub(crate) async fn get_host_sweep() -> Result<BulkCheckProgress, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(console.hosts.host_sweep(&permit)?)
}

/// Begins to look at many hosts.
#[server(prefix = "/rpc", endpoint = "check_hosts", protocol = Wire)]
pub(crate) async fn check_hosts(wanted: HostSelection) -> Result<BulkCheckProgress, AppError> {
    let (console, permit) = permitted::<act::CheckHosts>().await?;
    Ok(console.hosts.check_many_hosts(&permit, &wanted).await?)
}

/// Ends the look at many hosts.
#[server(prefix = "/rpc", endpoint = "cancel_host_sweep", protocol = Wire)]
pub(crate) async fn cancel_host_sweep() -> Result<BulkCheckProgress, AppError> {
    let (console, permit) = permitted::<act::CheckHosts>().await?;
    Ok(console.hosts.cancel_host_sweep(&permit).await?)
}

/// Labels many hosts; answers how many have others than before.
#[server(prefix = "/rpc", endpoint = "label_hosts", protocol = Wire)]
pub(crate) async fn label_hosts(wanted: HostSelection, set: Vec<String>, drop: Vec<String>) -> Result<u32, AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    Ok(console.hosts.label_hosts(&permit, &wanted, &set, &drop).await?)
}

/// Replaces a host's labels.
#[server(prefix = "/rpc", endpoint = "set_host_labels", protocol = Wire)]
pub(crate) async fn set_host_labels(id: HostId, labels: Vec<String>) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageHosts>().await?;
    console.hosts.set_host_labels(&permit, &id, &labels).await?;
    Ok(())
}

/// What happened to a host before an event that the page has.
#[server(prefix = "/rpc", endpoint = "host_events", protocol = Wire)]
pub(crate) async fn host_events(id: HostId, before: Option<String>) -> Result<Vec<HostEvent>, AppError> {
    let (console, permit) = permitted::<act::ViewHosts>().await?;
    Ok(console.hosts.host_events(&permit, &id, before.as_deref(), EVENT_PAGE_SIZE).await?)
}
