//! The first connection to a cluster that is being adopted, and the choice between direct access and SSH tunnels.

use super::inspect::{DEADLINE, status_error};
use crate::error::CallError;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use crate::planner::locate::Locator;
use futures::future::join_all;
use quorate_domain::HostId;
use quorate_domain::clusters::{ConnectionMode, Scheme, client_url, is_local_url};
use quorate_domain::names::split_url;
use quorate_domain::operations::adopt::{AdoptParams, client_urls};
use quorate_etcd::{Consistency, EtcdError, MemberClient, StatusReply};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn target(params: &AdoptParams) -> ClusterTarget {
    ClusterTarget { name: params.name.clone(), reach: params.reach, access: params.access.clone(), members: Vec::new() }
}

/// Connects to the first of `params.endpoint` that responds.
pub(super) async fn connect_to_first_endpoint(
    planner: &Planner,
    locator: &mut Locator<'_>,
    params: &AdoptParams,
) -> Result<(MemberClient, StatusReply), CallError> {
    let tls = match &params.access {
        Some(id) => planner.secrets.credentials(id).await?.has_tls(),
        None => false,
    };
    let urls = client_urls(&params.endpoint, if tls { Scheme::Https } else { Scheme::Http })?;
    let seed = |url: &String, host: Option<HostId>| MemberTarget {
        name: url.clone(),
        host,
        // A user may enter the wildcard address that etcd listens on.
        client_url: client_url(std::slice::from_ref(url), &[], None).unwrap_or_default(),
        peer_url: String::new(),
        loopback: false,
        container: None,
    };
    let mut target = target(params);
    let mut direct_error = None;
    // If a host is selected, a loopback URL refers to that host and not to the console's machine.
    if params.reach == ConnectionMode::Direct && !(params.host.is_some() && urls.iter().any(|url| is_local_url(url))) {
        target.members = urls.iter().map(|url| seed(url, None)).collect();
        match first_responding_member(planner, &target).await {
            Ok(connected) => return Ok(connected),
            Err(error) => direct_error = Some(error),
        }
    }
    let locations = locator.locate(&urls.iter().map(|url| vec![url.clone()]).collect::<Vec<_>>()).await;
    let hosts = locations.into_iter().map(|location| location.map(|l| l.host.id).or(params.host.clone()));
    target.members = urls.iter().zip(hosts).map(|(url, host)| seed(url, host)).collect();
    target.reach = ConnectionMode::Ssh;
    let has_host = target.members.iter().any(|member| member.host.is_some());
    first_responding_member(planner, &target).await.map_err(|error| match direct_error {
        Some(direct) if has_host && direct.to_string() != error.to_string() => {
            CallError::context(format!("{direct}. Through the SSH tunnel"), error)
        }
        Some(direct) => direct,
        None => error,
    })
}

/// Prefers the earliest endpoint in the list, not the fastest, so that plans are reproducible.
async fn first_responding_member(
    planner: &Planner,
    target: &ClusterTarget,
) -> Result<(MemberClient, StatusReply), CallError> {
    let attempts = join_all(target.members.iter().map(|seed| try_connect(planner, target, seed))).await;
    let mut errors = Vec::new();
    for (seed, attempt) in target.members.iter().zip(attempts) {
        match attempt {
            Ok(connected) => return Ok(connected),
            Err(error) if target.members.len() == 1 => return Err(error),
            Err(error) => errors.push(format!("{}: {error}", seed.client_url)),
        }
    }
    Err(errors.join("; ").into())
}

pub(super) async fn try_connect(
    planner: &Planner,
    target: &ClusterTarget,
    seed: &MemberTarget,
) -> Result<(MemberClient, StatusReply), CallError> {
    let client = planner.client(target, seed).await?;
    let status = client.status(DEADLINE).await?;
    if is_grpc_proxy(&client).await {
        return Err(EtcdError::GrpcProxy.into());
    }
    Ok((client, status))
}

/// The status does not show a proxy, because the proxy returns that of a member.
pub(super) async fn is_grpc_proxy(client: &MemberClient) -> bool {
    matches!(client.members(Consistency::Serializable, DEADLINE).await, Err(EtcdError::GrpcProxy))
}

/// Whether more members respond through SSH tunnels than accept a direct connection.
pub(super) async fn tunnel_reaches_more_members(planner: &Planner, target: &ClusterTarget) -> bool {
    let direct =
        join_all(target.members.iter().map(accepts_direct_connection)).await.into_iter().filter(|open| *open).count();
    if target.members.iter().filter(|member| member.host.is_some()).count() <= direct {
        return false;
    }
    let tunnels = ClusterTarget { reach: ConnectionMode::Ssh, ..target.clone() };
    let errors = join_all(tunnels.members.iter().map(|member| status_error(planner, &tunnels, member))).await;
    errors.iter().filter(|error| error.is_none()).count() > direct
}

async fn accepts_direct_connection(member: &MemberTarget) -> bool {
    if member.container.is_some() {
        return true;
    }

    let Ok(address) = split_url(&member.client_url) else { return false };
    let loopback_only = member.host.is_some() && is_local_url(&member.client_url);
    !loopback_only && matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
}
