//! Inspects a cluster for adoption without changing it. An unreachable member or host becomes a check; only a failure
//! to reach the cluster at all is an error.

use super::connect;
use crate::context::Planner;
use crate::discover::{self, EtcdServer, Locator, MemberLocation};
use crate::effect::{ClusterTarget, MemberTarget};
use crate::error::{CallError, PlanError};
use crate::observe::advertised_target;
use futures::future::join_all;
use quorate_domain::clusters::{ClusterRecord, ConnectionMode, Layout, client_url};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::adopt::AdoptParams;
use quorate_etcd::{Consistency, EtcdError, ListedMember, MemberClient, MemberList, StatusReply};
use std::time::Duration;

pub(super) const DEADLINE: Duration = Duration::from_secs(5);
/// The key that is read to test the etcd user's permissions. It is never written.
const PROBE_KEY: &[u8] = b"quorate/canary/adopt";

pub(super) struct ClusterInspection {
    /// The status of the first member that responded.
    pub status: StatusReply,
    pub members: Vec<InspectedMember>,
    /// Whether a majority confirmed the member list, or why not.
    pub confirmed: Result<(), CallError>,
    /// The cluster's name in the inventory, if it is already managed.
    pub managed_as: Option<String>,
    /// Why the etcd user lacks the permissions that operations need.
    pub permission_error: Option<String>,
    pub has_v2_keys: bool,
    /// Whether the connection mode was changed from direct to the SSH tunnel.
    pub fell_back_to_ssh: bool,
}

pub(super) struct InspectedMember {
    pub listed: ListedMember,
    pub client_url: String,
    /// Why the status request failed; `None` if the member responds.
    pub status_error: Option<String>,
    pub host: Option<HostSummary>,
    /// The name of another cluster that has a member on the same host.
    pub other_cluster: Option<String>,
    pub process: Result<Option<EtcdServer>, CallError>,
    /// Other tools that appear to manage this member.
    pub other_tools: Vec<&'static str>,
}

impl InspectedMember {
    /// The member's name, or its ID if it has not started.
    pub fn name(&self) -> String {
        if self.listed.name.is_empty() { self.listed.id.to_string() } else { self.listed.name.clone() }
    }

    pub fn process(&self) -> Option<&EtcdServer> {
        self.process.as_ref().ok()?.as_ref()
    }

    pub fn client_urls(&self) -> String {
        match self.listed.client_urls.as_slice() {
            [] => "member not started yet".to_owned(),
            urls => urls.join(", "),
        }
    }

    pub fn unknown_layout(&self) -> Layout {
        let unmanaged_reason = match (&self.host, &self.process) {
            (None, _) => "its host is not registered in the console".to_owned(),
            (_, Err(reason)) => format!("its host could not be inspected ({reason})"),
            (_, Ok(_)) => "its host has no etcd process or unit with its URLs".to_owned(),
        };
        Layout::unmanaged(unmanaged_reason)
    }
}

/// Inspects the cluster, and writes the endpoint and the connection mode that work back to `params`.
pub(super) async fn inspect_cluster(
    planner: &Planner,
    params: &mut AdoptParams,
) -> Result<ClusterInspection, PlanError> {
    let hosts = planner.hosts.all_hosts().await?;
    let clusters = planner.clusters.all_clusters().await?;
    // Never send one cluster's credentials to another endpoint.
    if params.access.is_some()
        && let Some(holder) = clusters.iter().find(|c| c.access == params.access)
    {
        let message = format!("These credentials belong to cluster {}. Enter them again", holder.name);
        return Err(PlanError::field("access", message));
    }
    let mut locator = Locator::new(planner, &hosts, params.host.clone());
    let (client, status) = connect::first_member(planner, &hosts, &mut locator, params).await?;
    let list = member_list(&client).await.map_err(|error| PlanError::field("endpoint", error.to_string()))?;
    let urls: Vec<Vec<String>> = list.members.iter().map(|m| [&m.peer_urls[..], &m.client_urls[..]].concat()).collect();
    let locations = locator.locate(&urls).await;
    // With several members, the endpoint could be a load balancer.
    let known_endpoint = (list.members.len() == 1).then_some(params.endpoint.as_str());
    let mut target = connect::target(params);
    for (listed, location) in list.members.iter().zip(&locations) {
        target.members.push(MemberTarget {
            host: location.as_ref().map(|location| location.host.id.clone()),
            client_url: client_url(&listed.client_urls, &listed.peer_urls, known_endpoint).unwrap_or_default(),
            ..advertised_target(listed)
        });
    }
    let fell_back_to_ssh =
        params.reach == ConnectionMode::Direct && connect::tunnel_reaches_more(planner, &target).await;
    if fell_back_to_ssh {
        (params.reach, target.reach) = (ConnectionMode::Ssh, ConnectionMode::Ssh);
        // Record a host, so that the endpoint is reachable through SSH when the plan is created again.
        params.host = params.host.take().or_else(|| target.members.iter().find_map(|member| member.host.clone()));
    }
    let observation = planner.observe(&target).await;
    let status_errors = match &observation {
        Ok(observation) => list.members.iter().map(|member| observation.errors.get(&member.id).cloned()).collect(),
        Err(_) => join_all(target.members.iter().map(|member| status_error(planner, &target, member))).await,
    };
    let mut members = Vec::new();
    for (((listed, member_target), location), status_errors) in
        list.members.iter().zip(&target.members).zip(locations).zip(status_errors)
    {
        let (listed, client_url) = (listed.clone(), member_target.client_url.clone());
        let member = InspectedMember {
            listed,
            client_url,
            status_error: status_errors,
            host: None,
            other_cluster: None,
            process: Ok(None),
            other_tools: vec![],
        };
        members.push(inspect_host(planner, &clusters, member, location));
    }
    Ok(ClusterInspection {
        permission_error: permission_error(&client).await,
        has_v2_keys: client.has_v2_keys().await,
        status,
        members: join_all(members).await.into_iter().collect::<Result<_, PlanError>>()?,
        confirmed: observation.map(drop),
        managed_as: managed_as(&clusters, &list),
        fell_back_to_ssh,
    })
}

/// The member list, read linearizably if the cluster has quorum and serializably otherwise.
async fn member_list(client: &MemberClient) -> Result<MemberList, EtcdError> {
    match client.members(Consistency::Linearizable, DEADLINE).await {
        Ok(list) => Ok(list),
        Err(_) => client.members(Consistency::Serializable, DEADLINE).await,
    }
}

pub(super) async fn status_error(planner: &Planner, target: &ClusterTarget, member: &MemberTarget) -> Option<String> {
    match planner.client(target, member).await {
        Ok(client) => client.status(DEADLINE).await.err().map(|error| error.to_string()),
        Err(reason) => Some(reason.to_string()),
    }
}

async fn inspect_host(
    planner: &Planner,
    clusters: &[ClusterRecord],
    mut member: InspectedMember,
    location: Option<MemberLocation>,
) -> Result<InspectedMember, PlanError> {
    let Some(MemberLocation { host, process }) = location else { return Ok(member) };
    member.other_cluster = clusters.iter().find(|c| host.cluster.as_ref() == Some(&c.id)).map(|c| c.name.clone());
    if let Ok(process) = &process
        && let Ok(connection) = planner.connect(&host.id, &host.name).await
    {
        let modified_by_console = planner.hosts.has_modified_host(&host.id).await?;
        member.other_tools =
            discover::other_managers(&connection, process.as_ref(), modified_by_console).await.unwrap_or_default();
    }
    Ok(InspectedMember { host: Some(host), process, ..member })
}

/// The name of a managed cluster that already has one of these members.
fn managed_as(clusters: &[ClusterRecord], list: &MemberList) -> Option<String> {
    let shares_member = |c: &&ClusterRecord| {
        c.members.iter().any(|m| list.members.iter().any(|listed| listed.peer_urls.contains(&m.peer_url)))
    };
    clusters.iter().find(shares_member).map(|c| c.name.clone())
}

/// Returns the error if etcd denies a test read. Other failures are ignored.
async fn permission_error(client: &MemberClient) -> Option<String> {
    match client.canary_get(PROBE_KEY, DEADLINE).await {
        Err(error @ EtcdError::Refused { .. }) => Some(format!("cannot read a key: {error}")),
        _ => None,
    }
}
