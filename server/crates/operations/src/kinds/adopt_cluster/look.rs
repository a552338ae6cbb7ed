//! What can be learned of a cluster that nobody here installed. Invariant: looks only; what is not reached becomes a check
//! with its reason, and only what keeps everything from being learned is an error, at its field.

use super::connect;
use crate::{
    context::Planner,
    discover::{self, Location, Locator, Process},
    effect::{ClusterTarget, MemberTarget},
    error::PlanError,
    observe::stranger,
};
use futures::future::join_all;
use quorate_domain::{
    adopt::AdoptParams,
    cluster::{ClusterRecord, Layout, Reach, client_url},
    host::HostSummary,
};
use quorate_etcd::{Consistency, EtcdError, ListedMember, MemberClient, MemberList, StatusReply};
use std::time::Duration;

pub(super) const DEADLINE: Duration = Duration::from_secs(5);
/// A key that a login without the right to it may not read; nothing is written there by looking.
const PROBED: &[u8] = b"quorate/canary/adopt";

/// A cluster as it is found.
pub(super) struct Found {
    /// What the member that was asked first says of itself.
    pub status: StatusReply,
    /// All members.
    pub members: Vec<Member>,
    /// Whether a majority confirms who they are, or why not.
    pub confirmed: Result<(), String>,
    /// The name under which it is managed already.
    pub managed_as: Option<String>,
    /// Why the login cannot do what operations need.
    pub no_rights: Option<String>,
    /// Whether the v2 store has keys.
    pub has_v2_keys: bool,
    /// Whether the connection mode was changed from direct to the SSH tunnel.
    pub fell_back: bool,
}

/// One member as it is found.
pub(super) struct Member {
    /// As listed.
    pub listed: ListedMember,
    /// The client URL that the console uses.
    pub client_url: String,
    /// Why it does not answer; none when it does.
    pub silent: Option<String>,
    /// Its host.
    pub host: Option<HostSummary>,
    /// The name of another cluster that has a member there.
    pub taken: Option<String>,
    /// Its etcd on that host; none if the host has none for this member.
    pub process: Result<Option<Process>, String>,
    /// Who else looks after it.
    pub others: Vec<&'static str>,
}

impl Member {
    /// Its name; its id while it has none.
    pub fn name(&self) -> String {
        if self.listed.name.is_empty() { self.listed.id.to_string() } else { self.listed.name.clone() }
    }

    /// Its etcd, where it was seen.
    pub fn process(&self) -> Option<&Process> {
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
        let not_here = match (&self.host, &self.process) {
            (None, _) => "its host is not registered in the console".to_owned(),
            (_, Err(why)) => format!("its host could not be inspected ({why})"),
            (_, Ok(_)) => "its host has no etcd process or unit with its URLs".to_owned(),
        };
        Layout::unmanaged(not_here)
    }
}

/// Inspects the cluster, and writes the endpoint and the connection mode that work back to `params`.
///
/// # Errors
/// No way in: at `endpoint`, `host` or `access`.
pub(super) async fn look(planner: &Planner, params: &mut AdoptParams) -> Result<Found, PlanError> {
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
    let list = listed(&client).await.map_err(|error| PlanError::field("endpoint", error.to_string()))?;
    let urls: Vec<Vec<String>> = list.members.iter().map(|m| [&m.peer_urls[..], &m.client_urls[..]].concat()).collect();
    let locations = locator.locate(&urls).await;
    // With several members, the endpoint could be a load balancer.
    let known = (list.members.len() == 1).then_some(params.endpoint.as_str());
    let mut target = connect::target(params);
    for (listed, location) in list.members.iter().zip(&locations) {
        target.members.push(MemberTarget {
            host: location.as_ref().map(|location| location.host.id.clone()),
            client_url: client_url(&listed.client_urls, &listed.peer_urls, known).unwrap_or_default(),
            ..stranger(listed)
        });
    }
    let fell_back = params.reach == Reach::Direct && connect::tunnel_reaches_more(planner, &target).await;
    if fell_back {
        (params.reach, target.reach) = (Reach::Ssh, Reach::Ssh);
        // Planning again reaches the endpoint through this host.
        params.host = params.host.take().or_else(|| target.members.iter().find_map(|member| member.host.clone()));
    }
    let seen = planner.observe(&target).await;
    let silent = match &seen {
        Ok(seen) => list.members.iter().map(|member| seen.silent.get(&member.id).cloned()).collect(),
        Err(_) => join_all(target.members.iter().map(|member| silence(planner, &target, member))).await,
    };
    let mut members = Vec::new();
    for (((listed, place), location), silent) in list.members.iter().zip(&target.members).zip(locations).zip(silent) {
        let (listed, client_url) = (listed.clone(), place.client_url.clone());
        let member = Member { listed, client_url, silent, host: None, taken: None, process: Ok(None), others: vec![] };
        members.push(on_host(planner, &clusters, member, location));
    }
    Ok(Found {
        no_rights: rights(&client).await,
        has_v2_keys: client.has_v2_keys().await,
        status,
        members: join_all(members).await.into_iter().collect::<Result<_, PlanError>>()?,
        confirmed: seen.map(drop),
        managed_as: managed_as(&clusters, &list),
        fell_back,
    })
}

/// Confirmed by a majority where there is one.
async fn listed(client: &MemberClient) -> Result<MemberList, EtcdError> {
    match client.members(Consistency::Linearizable, DEADLINE).await {
        Ok(list) => Ok(list),
        Err(_) => client.members(Consistency::Serializable, DEADLINE).await,
    }
}

/// Why a member does not respond; none if it does.
pub(super) async fn silence(planner: &Planner, target: &ClusterTarget, member: &MemberTarget) -> Option<String> {
    match planner.client(target, member).await {
        Ok(client) => client.status(DEADLINE).await.err().map(|error| error.to_string()),
        Err(why) => Some(why),
    }
}

/// Adds what the member's host reports.
async fn on_host(
    planner: &Planner,
    clusters: &[ClusterRecord],
    mut member: Member,
    location: Option<Location>,
) -> Result<Member, PlanError> {
    let Some(Location { host, process }) = location else { return Ok(member) };
    member.taken = clusters.iter().find(|c| host.cluster.as_ref() == Some(&c.id)).map(|c| c.name.clone());
    if let Ok(process) = &process
        && let Ok(connection) = planner.connect(&host.id, &host.name).await
    {
        let own = planner.inventory.worked_on(&host.id).await?;
        member.others = discover::others(&connection, process.as_ref(), own).await.unwrap_or_default();
    }
    Ok(Member { host: Some(host), process, ..member })
}

/// A cluster that has one of these members already.
fn managed_as(clusters: &[ClusterRecord], list: &MemberList) -> Option<String> {
    let here = |c: &&ClusterRecord| {
        c.members.iter().any(|m| list.members.iter().any(|listed| listed.peer_urls.contains(&m.peer_url)))
    };
    clusters.iter().find(here).map(|c| c.name.clone())
}

/// Why this login cannot do what operations need; none when it can, or nobody says.
async fn rights(client: &MemberClient) -> Option<String> {
    match client.canary_get(PROBED, DEADLINE).await {
        Err(error @ EtcdError::Refused { .. }) => Some(format!("cannot read a key: {error}")),
        _ => None,
    }
}
