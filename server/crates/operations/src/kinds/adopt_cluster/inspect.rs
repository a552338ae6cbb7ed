//! Inspects a cluster for adoption without changing it. An unreachable member or host becomes a check; only a failure
//! to obtain any member list is an error.

use super::credentials::{self, TlsImports};
use super::seed::{self, SeedMember};
use super::{connect, offline, routes};
use crate::error::{CallError, PlanError};
use crate::inspection::discover::{self, EtcdServer};
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use crate::planner::locate::{Locator, MemberLocation};
use crate::planner::observe::advertised_target;
use futures::future::join_all;
use quorate_domain::clusters::{
    ClientRoute, ClusterMemberRecord, ClusterRecord, ConnectionMode, Layout, Scheme, client_url, is_local_url,
    is_shared_url,
};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::adopt::{AdoptParams, client_urls};
use quorate_etcd::{Consistency, EtcdError, ListedMember, MemberClient, MemberList};
use quorate_keys::kubernetes::log_bytes_per_hour;
use std::time::Duration;

pub(super) const DEADLINE: Duration = Duration::from_secs(5);
/// The key that is read to test the etcd user's permissions. It is never written.
const PROBE_KEY: &[u8] = b"quorate/canary/adopt";

pub(super) struct ClusterInspection {
    pub version: String,
    /// If no member responds: the file that supplied the member list, and the connection error.
    pub offline: Option<(String, CallError)>,
    pub imports: TlsImports,
    pub members: Vec<InspectedMember>,
    /// Whether a majority confirmed the member list, or why not.
    pub quorum_confirmation: Result<(), CallError>,
    /// The cluster's name in the inventory, if it is already managed.
    pub managed_as: Option<String>,
    /// Why the etcd user lacks the permissions that operations need.
    pub permission_error: Option<String>,
    pub has_v2_keys: bool,
    /// Whether the etcd user lacks the root role, which takes base snapshots and reads all keys.
    pub has_restricted_user: bool,
    pub has_kubernetes_keys: bool,
    /// Measured only for Kubernetes, and only if it may be recorded.
    pub log_bytes_per_hour: Option<u64>,
    /// Whether the connection mode was changed from direct to the SSH tunnel.
    pub fell_back_to_ssh: bool,
}

impl ClusterInspection {
    /// The layout identifies Kubernetes even if no member responds.
    pub fn is_kubernetes(&self) -> bool {
        self.has_kubernetes_keys
            || self.members.iter().any(|member| super::member_record(member).layout.manager.is_some())
    }
}

pub(super) struct InspectedMember {
    pub listed: ListedMember,
    pub client_url: String,
    pub route: Option<ClientRoute>,
    /// Why the status request failed; `None` if the member responds.
    pub status_error: Option<String>,
    pub host: Option<HostSummary>,
    /// The name of another cluster whose member has the same unit or data directory on the host.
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
        && let Some(credentials_owner) = clusters.iter().find(|c| c.access == params.access)
    {
        let message = format!("These credentials belong to cluster {}. Enter them again", credentials_owner.name);
        return Err(PlanError::field("access", message));
    }
    let mut locator = Locator::new(planner, &hosts, params.host.clone());
    let seed = Box::pin(seed::find(planner, &hosts, &clusters, &mut locator, params)).await;
    if params.endpoint.is_empty() {
        params.endpoint.clone_from(&seed.as_ref().map_err(|error| PlanError::field("host", error))?.url);
    }
    let (imports, planner) = Box::pin(credentials::plan_tls_imports(planner, &mut locator, &seed, params)).await?;
    let planner = &planner;
    // `params.access` refers to the imported credentials only temporarily. The plan is created again from `params`
    // before these credentials are stored, so the user's value is restored below.
    let entered = params.endpoint.clone();
    let user_credentials = params.access.clone();
    params.access = imports.access.clone().or(params.access.take());
    let Membership { client, version, members: list, offline } =
        Box::pin(membership(planner, &mut locator, seed.as_ref().ok(), params)).await?;
    let is_own = |url: &&String| !is_shared_url(url, list.iter().map(|m| &m.client_urls));
    let urls: Vec<Vec<String>> =
        list.iter().map(|m| m.peer_urls.iter().chain(m.client_urls.iter().filter(is_own)).cloned().collect()).collect();
    let scheme = if params.endpoint.starts_with("https:") { Scheme::Https } else { Scheme::Http };
    let mut entered = client_urls(&entered, scheme).unwrap_or_default();
    match &seed {
        Ok(seed) => locator.prefer(&seed.host.id, &seed.server),
        Err(_) => seed::prefer_publisher(&hosts, &mut locator, &entered).await,
    }
    let mut locations = locator.locate(&urls).await;
    share_hosts(&mut locations);

    // With fewer endpoints than members, an endpoint could be a load balancer.
    let known_endpoint = (list.len() == 1).then_some(params.endpoint.as_str());
    if entered.len() < list.len() || offline.is_some() {
        entered.clear();
    }
    let mut target = connect::target(params);
    params.access = user_credentials;
    let mut choices = Vec::new();
    for (listed, location) in list.iter().zip(&locations) {
        let member = MemberTarget {
            host: location.as_ref().map(|location| location.host.id.clone()),
            client_url: client_url(&listed.client_urls, &listed.peer_urls, known_endpoint).unwrap_or_default(),
            ..advertised_target(listed)
        };
        choices.push(routes::choose(planner, &target, (listed.id, member), location.as_ref(), &entered));
    }
    let (member_targets, routes): (Vec<_>, Vec<_>) = join_all(choices).await.into_iter().unzip();
    target.members = member_targets;
    if entered.len() > 1 && routes.contains(&Some(ClientRoute::Recorded)) {
        params.endpoint = entered.join(",");
    }

    // Members that are down cannot be probed, but a loopback URL always needs the tunnel.
    let needs_tunnel = offline.is_some() && target.members.iter().all(|member| is_local_url(&member.client_url));
    let fell_back_to_ssh = params.reach == ConnectionMode::Direct
        && (needs_tunnel || connect::tunnel_reaches_more_members(planner, &target).await);
    if fell_back_to_ssh {
        (params.reach, target.reach) = (ConnectionMode::Ssh, ConnectionMode::Ssh);
        // Record a host, so that the endpoint is reachable through SSH when the plan is created again.
        params.host = params.host.take().or_else(|| target.members.iter().find_map(|member| member.host.clone()));
    }
    let observation = planner.observe(&target).await;
    let status_errors = match &observation {
        Ok(observation) => list.iter().map(|member| observation.errors.get(&member.id).cloned()).collect(),
        Err(_) => join_all(target.members.iter().map(|member| status_error(planner, &target, member))).await,
    };
    let mut members = Vec::new();
    for (((listed, member_target), location), status_errors) in
        list.iter().zip(&target.members).zip(locations).zip(status_errors)
    {
        let (listed, client_url) = (listed.clone(), member_target.client_url.clone());
        let member = InspectedMember {
            listed,
            client_url,
            route: routes[members.len()],
            status_error: status_errors,
            host: None,
            other_cluster: None,
            process: Ok(None),
            other_tools: vec![],
        };
        members.push(inspect_host(planner, &clusters, member, location));
    }
    let (permission_error, has_v2_keys, has_restricted_user, has_kubernetes_keys) = match &client {
        Some(client) => (
            permission_error(client).await,
            client.has_v2_keys().await,
            client.check_root_access().await.is_err_and(|error| error.is_auth_error()),
            client.key_outline(&[], DEADLINE).await.is_ok_and(|outline| !outline.kubernetes().is_empty()),
        ),
        None => (None, false, false, false),
    };
    let members: Vec<InspectedMember> = join_all(members).await.into_iter().collect::<Result<_, PlanError>>()?;
    let mut inspection = ClusterInspection {
        permission_error,
        has_v2_keys,
        has_restricted_user,
        has_kubernetes_keys,
        log_bytes_per_hour: None,
        version,
        offline,
        imports,
        quorum_confirmation: observation.map(drop),
        managed_as: managed_as(&clusters, &members),
        members,
        fell_back_to_ssh,
    };
    if let Some(client) = &client
        && params.continuous_backup()
        && inspection.is_kubernetes()
    {
        inspection.log_bytes_per_hour = Box::pin(log_bytes_per_hour(client)).await;
    }
    Ok(inspection)
}

struct Membership {
    /// The member that supplied the list; `None` if no member responds.
    client: Option<MemberClient>,
    version: String,
    members: Vec<ListedMember>,
    offline: Option<(String, CallError)>,
}

/// Obtains the member list from the endpoint, or else from the other members that the selected host knows, or else from
/// that host's files. Completes `params.endpoint`.
async fn membership(
    planner: &Planner,
    locator: &mut Locator<'_>,
    seed: Option<&SeedMember>,
    params: &mut AdoptParams,
) -> Result<Membership, PlanError> {
    let container = seed.filter(|seed| seed.server.has_own_network && seed.matches_endpoints(&params.endpoint));
    let error = match Box::pin(query_membership(planner, locator, container, params)).await {
        Ok((url, queried_membership)) => {
            params.endpoint = url;
            return Ok(queried_membership);
        }
        Err(error) => error,
    };
    // A rejected login or a wrong scheme does not mean that the member is down.
    let rejected = matches!(&error, CallError::Etcd(error) if error.is_auth_error());
    let wrong_scheme = |seed: &SeedMember| params.endpoint.starts_with("http:") && seed.url.starts_with("https:");
    let Some(seed) = seed.filter(|seed| !rejected && !wrong_scheme(seed) && seed.matches_endpoints(&params.endpoint))
    else {
        return Err(PlanError::field("endpoint", error));
    };
    params.endpoint.clone_from(&seed.url);
    let unreadable_host_error = |reason: CallError| {
        let name = &seed.host.name;
        PlanError::field("host", format!("Cannot query etcd on {name} ({error}), and {reason}. Choose another host"))
    };
    let (members, source) = Box::pin(offline::members(planner, locator, seed)).await.map_err(unreadable_host_error)?;
    let mut others: Vec<String> =
        members.iter().filter_map(|member| client_url(&member.client_urls, &member.peer_urls, None)).collect();
    others.retain(|url| *url != seed.url);
    let others = AdoptParams { endpoint: others.join(","), ..params.clone() };
    if !others.endpoint.is_empty()
        && let Ok((_, queried_membership)) = Box::pin(query_membership(planner, locator, None, &others)).await
    {
        return Ok(queried_membership);
    }
    let version = Box::pin(offline::version(planner, seed)).await.map_err(unreadable_host_error)?;
    Ok(Membership { client: None, version, members, offline: Some((source, error)) })
}

/// Reads the member list from a running member. Also returns the URL that responded.
async fn query_membership(
    planner: &Planner,
    locator: &mut Locator<'_>,
    container: Option<&SeedMember>,
    params: &AdoptParams,
) -> Result<(String, Membership), CallError> {
    let (client, status) = match container {
        Some(seed) => {
            connect::try_connect(planner, &connect::target(params), &routes::in_container(&seed.host, &seed.server))
                .await?
        }
        None => connect::connect_to_first_endpoint(planner, locator, params).await?,
    };
    let members = member_list(&client).await?.members;

    let mut url = client.endpoint().url.clone();
    if container.is_some() {
        url = client_urls(&params.endpoint, if url.starts_with("https:") { Scheme::Https } else { Scheme::Http })?
            .remove(0);
    }
    Ok((url, Membership { client: Some(client), version: status.status.version, members, offline: None }))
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
    if let Ok(Some(server)) = &process {
        member.other_cluster = seed::owning_cluster(clusters, &host, server).map(|cluster| cluster.name.clone());
    }
    if let Ok(process) = &process
        && let Ok(connection) = planner.connect(&host.id, &host.name).await
    {
        let modified_by_console = planner.hosts.console_has_modified_host(&host.id).await?;
        member.other_tools = discover::other_management_tools(&connection, process.as_ref(), modified_by_console)
            .await
            .unwrap_or_default();
    }
    Ok(InspectedMember { host: Some(host), process, ..member })
}

/// The name of a managed cluster that already has one of these members.
fn managed_as(clusters: &[ClusterRecord], members: &[InspectedMember]) -> Option<String> {
    let is_same = |known: &ClusterMemberRecord, member: &InspectedMember| {
        // Unrelated clusters have the same peer URL if it is local to a host or to a container network.
        let is_unique = known.layout.route.is_none() && !is_local_url(&known.peer_url);
        let has_same_place = match (&known.host, &member.host) {
            (Some(_), Some(_)) => member.other_cluster.is_some(),
            _ => known.client_url == member.client_url,
        };
        member.listed.peer_urls.contains(&known.peer_url) && (is_unique || has_same_place)
    };
    let shares_member = |c: &&ClusterRecord| c.members.iter().any(|known| members.iter().any(|m| is_same(known, m)));
    clusters.iter().find(shares_member).map(|c| c.name.clone())
}

fn share_hosts(locations: &mut [Option<MemberLocation>]) {
    let hosts: Vec<_> = locations.iter().flatten().map(|location| location.host.id.clone()).collect();
    for MemberLocation { host, process } in locations.iter_mut().flatten() {
        if hosts.iter().filter(|other| **other == host.id).count() > 1 {
            process.iter_mut().flatten().for_each(EtcdServer::share_host);
        }
    }
}

/// Returns the error if etcd denies a test read. Other failures are ignored.
async fn permission_error(client: &MemberClient) -> Option<String> {
    match client.canary_get(PROBE_KEY, DEADLINE).await {
        Err(error @ EtcdError::Refused { .. }) => Some(format!("cannot read a key: {error}")),
        _ => None,
    }
}
