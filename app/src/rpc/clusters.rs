//! Cluster status, events and connection settings.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
#[cfg(feature = "ssr")]
use quorate_core::RawCredentials;
use quorate_domain::backups::snapshots::{self, BackupHealth};
use quorate_domain::clusters::config::MemberConfig;
use quorate_domain::clusters::links::ClusterLinks;
use quorate_domain::clusters::patroni::PatroniScope;
use quorate_domain::clusters::{Capability, ClusterEvent, ClusterView, ConnectionMode};
use quorate_domain::hosts::task::HostTask;
use quorate_domain::monitoring::findings::FindingStatus;
use quorate_domain::{ClusterId, HostId, SecretId, SnapshotId};
use serde::{Deserialize, Serialize};

/// All data for a cluster's page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ClusterPage {
    /// The cached cluster status. Loading the page sends no request to etcd.
    pub(crate) view: ClusterView,
    /// The latest events, newest first.
    pub(crate) events: Vec<ClusterEvent>,
    /// Pending host cleanups from member removals.
    pub(crate) tasks: Vec<HostTask>,
    pub(crate) backups: BackupHealth,
    /// The operations that the cluster supports.
    pub(crate) capabilities: Vec<Capability>,
    /// The cluster's findings, most severe first.
    pub(crate) findings: Vec<FindingStatus>,
}

#[server(prefix = "/rpc", endpoint = "fleet", protocol = Wire)]
pub(crate) async fn fleet() -> Result<Vec<ClusterView>, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.clusters.fleet(&permit).await?)
}

/// Returns a cluster with its latest events.
#[server(prefix = "/rpc", endpoint = "cluster", protocol = Wire)]
pub(crate) async fn cluster(id: ClusterId) -> Result<ClusterPage, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id.clone())).await?;
    let view = console.clusters.cluster(&permit).await?;
    let events = console.clusters.cluster_events(&permit, None, 50).await?;
    let tasks = console.operations.cluster_host_tasks(&permit).await?;
    let capabilities = console.operations.capabilities(&permit).await?;
    let findings = console.monitoring.cluster_findings(&permit)?;
    let (_, permit) = authorize_in::<act::ViewSnapshots>(Scope::Cluster(id)).await?;
    Ok(ClusterPage {
        view,
        events,
        tasks,
        capabilities,
        findings,
        backups: console.backups.backup_health(&permit).await?,
    })
}

/// Returns a page of events older than `before`.
#[server(prefix = "/rpc", endpoint = "cluster_events", protocol = Wire)]
pub(crate) async fn cluster_events(id: ClusterId, before: Option<i64>) -> Result<Vec<ClusterEvent>, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.clusters.cluster_events(&permit, before, 50).await?)
}

/// Encrypts and stores the client credentials of a cluster that is about to be adopted.
#[server(prefix = "/rpc", endpoint = "keep_credentials", protocol = Wire)]
pub(crate) async fn store_credentials(
    ca: String,
    certificate: String,
    key: SecretInput,
    passphrase: SecretInput,
    user: String,
    password: SecretInput,
) -> Result<SecretId, AppError> {
    let (console, permit) = authorize::<act::RunDangerous>().await?;
    let [key, passphrase, password] = [key, passphrase, password].map(SecretInput::into_secret);
    Ok(console
        .clusters
        .store_credentials(&permit, &RawCredentials { ca, certificate, key, passphrase, user, password })
        .await?)
}

/// Credentials from a form. A field that the user did not fill in is an empty string.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NewCredentials {
    pub(crate) ca: String,
    pub(crate) certificate: String,
    pub(crate) key: SecretInput,
    pub(crate) passphrase: SecretInput,
    pub(crate) user: String,
    pub(crate) password: SecretInput,
}

/// Verifies and saves the connection mode and the credentials.
#[server(prefix = "/rpc", endpoint = "set_connection", protocol = Wire)]
pub(crate) async fn set_connection(
    id: ClusterId,
    reach: ConnectionMode,
    credentials: NewCredentials,
) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    let NewCredentials { ca, certificate, key, passphrase, user, password } = credentials;
    let [key, passphrase, password] = [key, passphrase, password].map(SecretInput::into_secret);
    let material = RawCredentials { ca, certificate, key, passphrase, user, password };
    Ok(console.operations.set_connection(&permit, Some(reach), material).await?)
}

/// Verifies and saves which host a member runs on.
#[server(prefix = "/rpc", endpoint = "set_member_host", protocol = Wire)]
pub(crate) async fn set_member_host(id: ClusterId, member: String, host: Option<HostId>) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    console.operations.set_member_host(&permit, &member, host).await?;
    Ok(())
}

/// Reads the members' configuration from their hosts.
#[server(prefix = "/rpc", endpoint = "configurations", protocol = Wire)]
pub(crate) async fn configurations(id: ClusterId) -> Result<Vec<MemberConfig>, AppError> {
    let (console, permit) = authorize_in::<act::CheckHosts>(Scope::Cluster(id)).await?;
    Ok(console.operations.configurations(&permit).await?)
}

/// Inspects the surviving members of a cluster without quorum. `also` is an additional snapshot to offer as a recovery
/// option; it may belong to any cluster.
#[server(prefix = "/rpc", endpoint = "survivors", protocol = Wire)]
pub(crate) async fn survivors(id: ClusterId, also: Option<SnapshotId>) -> Result<snapshots::SurvivorSummary, AppError> {
    let (console, actor) = caller()?;
    let params = serde_json::json!({ "cluster": id });
    let permit = console
        .operations
        .permit_run(&actor, quorate_domain::operations::OperationKind::RescueCluster.name(), &params)
        .await?;
    Ok(console.operations.survivors(&permit, &id, also.as_ref()).await?)
}

/// Reads the peer links and zones of a cluster.
#[server(prefix = "/rpc", name = LoadClusterLinks, endpoint = "cluster_links", protocol = Wire)]
pub(crate) async fn cluster_links(id: ClusterId) -> Result<ClusterLinks, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.clusters.links(&permit).await?)
}

/// Queries the Patroni scopes that store their state in a cluster.
#[server(prefix = "/rpc", endpoint = "patroni", protocol = Wire)]
pub(crate) async fn patroni(id: ClusterId) -> Result<Vec<PatroniScope>, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.operations.patroni(&permit).await?)
}

/// Removes a cluster from the inventory. Its members keep running.
#[server(prefix = "/rpc", endpoint = "forget_cluster", protocol = Wire)]
pub(crate) async fn forget_cluster(id: ClusterId) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::ForgetClusters>(Scope::Cluster(id)).await?;
    console.operations.remove_cluster(&permit).await?;
    Ok(())
}
