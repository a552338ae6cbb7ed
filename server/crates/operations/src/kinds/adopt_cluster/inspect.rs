//! What can be learned of a cluster that nobody here installed. Invariant: looks only; what is not reached becomes a check
//! with its reason, and only what keeps everything from being learned is an error, at its field.

use super::connect;
use crate::{
    context::Planner,
    discover::{self, EtcdServer, Locator, MemberLocation},
    effect::{ClusterTarget, MemberTarget},
    error::PlanError,
    observe::advertised_target,
};
use futures::future::join_all;
use quorate_domain::{
    adopt::AdoptParams,
    cluster::{ClusterRecord, ConnectionMode, Layout, client_url},
    host::HostSummary,
};
use quorate_etcd::{Consistency, EtcdError, ListedMember, MemberClient, MemberList, StatusReply};
use std::time::Duration;

pub(super) const DEADLINE: Duration = Duration::from_secs(5);
/// A key that a login without the right to it may not read; nothing is written there by looking.
const PROBE_KEY: &[u8] = b"quorate/canary/adopt";

/// A cluster as it is found.
pub(super) struct ClusterInspection {
    /// What the member that was asked first says of itself.
    pub status: StatusReply,
    /// All members.
    pub members: Vec<InspectedMember>,
    /// Whether a majority confirms who they are, or why not.
    pub confirmed: Result<(), String>,
    /// The name under which it is managed already.
    pub managed_as: Option<String>,
    /// Why the login cannot do what operations need.
    pub permission_error: Option<String>,
    /// Whether the v2 store has keys.
    pub has_v2_keys: bool,
    /// Whether the connection mode was changed from direct to the SSH tunnel.
    pub fell_back_to_ssh: bool,
}

/// One member as it is found.
pub(super) struct InspectedMember {
    /// As listed.
    pub listed: ListedMember,
    /// The client URL that the console uses.
    pub client_url: String,
    /// Why it does not answer; none when it does.
    pub status_error: Option<String>,
    /// Its host.
    pub host: Option<HostSummary>,
    /// The name of another cluster that has a member there.
    pub other_cluster: Option<String>,
    /// Its etcd on that host; none if the host has none for this member.
    pub process: Result<Option<EtcdServer>, String>,
    /// Who else looks after it.
    pub other_tools: Vec<&'static str>,
}

impl InspectedMember {
    /// Its name; its id while it has none.
    pub fn name(&self) -> String {
        if self.listed.name.is_empty() { self.listed.id.to_string() } else { self.listed.name.clone() }
    }

    /// Its etcd, where it was seen.
    pub fn process(&self) -> Option<&EtcdServer> {
        self.process.as_ref().ok()?.as_ref()
    }

    /// Where clients reach it, in words.
    pub fn client_urls(&self) -> String {
        match self.listed.client_urls.as_slice() {
            [] => "member not started yet".to_owned(),
            urls => urls.join(", "),
        }
    }

    /// Of a member whose etcd was not seen.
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
///
/// # Errors
/// No way in: at `endpoint`, `host` or `access`.
pub(super) async fn inspect_cluster(
    planner: &Planner,
    params: &mut AdoptParams,
) -> Result<ClusterInspection, PlanError> {
    let hosts = planner.inventory.all_hosts().await?;
    let clusters = planner.inventory.all_clusters().await?;
    // A secret never goes to another place than the one it was given for.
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
        // Planning again reaches the endpoint through this host.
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

/// Confirmed by a majority where there is one.
async fn member_list(client: &MemberClient) -> Result<MemberList, EtcdError> {
    match client.members(Consistency::Linearizable, DEADLINE).await {
        Ok(list) => Ok(list),
        Err(_) => client.members(Consistency::Serializable, DEADLINE).await,
    }
}

/// Why a member does not respond; none if it does.
pub(super) async fn status_error(planner: &Planner, target: &ClusterTarget, member: &MemberTarget) -> Option<String> {
    match planner.client(target, member).await {
        Ok(client) => client.status(DEADLINE).await.err().map(|error| error.to_string()),
        Err(reason) => Some(reason),
    }
}

/// Adds what the member's host reports.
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
        let modified_by_console = planner.inventory.has_modified_host(&host.id).await?;
        member.other_tools =
            discover::other_managers(&connection, process.as_ref(), modified_by_console).await.unwrap_or_default();
    }
    Ok(InspectedMember { host: Some(host), process, ..member })
}

/// A cluster that has one of these members already.
fn managed_as(clusters: &[ClusterRecord], list: &MemberList) -> Option<String> {
    let shares_member = |c: &&ClusterRecord| {
        c.members.iter().any(|m| list.members.iter().any(|listed| listed.peer_urls.contains(&m.peer_url)))
    };
    clusters.iter().find(shares_member).map(|c| c.name.clone())
}

/// Why this login cannot do what operations need; none when it can, or nobody says.
async fn permission_error(client: &MemberClient) -> Option<String> {
    match client.canary_get(PROBE_KEY, DEADLINE).await {
        Err(error @ EtcdError::Refused { .. }) => Some(format!("cannot read a key: {error}")),
        _ => None,
    }
}
