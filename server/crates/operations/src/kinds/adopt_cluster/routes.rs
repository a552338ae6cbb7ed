//! Finds a route to a member whose advertised URL does not work from the console, as in a container or behind NAT.

use crate::inspection::discover::EtcdServer;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use crate::planner::locate::MemberLocation;
use crate::shared::membership::{addresses_of, has_address};
use quorate_domain::MemberId;
use quorate_domain::clusters::{ClientRoute, client_url, is_local_url};
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::{is_wildcard, url_host};
use std::slice::from_ref;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn in_container(host: &HostSummary, server: &EtcdServer) -> MemberTarget {
    MemberTarget {
        name: host.name.clone(),
        host: Some(host.id.clone()),
        client_url: server.inner_url(),
        peer_url: String::new(),
        loopback: false,
        container: Some(server.layout.clone().into()),
    }
}

/// Prefers the advertised URL, then one that the user `entered`, then a published port, then the container's network.
pub(super) async fn choose(
    planner: &Planner,
    cluster: &ClusterTarget,
    (id, member): (MemberId, MemberTarget),
    location: Option<&MemberLocation>,
    entered: &[String],
) -> (MemberTarget, Option<ClientRoute>) {
    let server = location.and_then(|location| Some((&location.host, location.process.as_ref().ok()?.as_ref()?)));
    let container = server.filter(|(_, server)| server.has_own_network);
    let mut candidates = entered.to_vec();

    let is_advertised_usable = match container {
        Some((host, server)) => {
            candidates.extend(published_urls(host, server));
            candidates
                .retain(|url| !is_local_url(url) && !server.client_urls.contains(url) && !server.published.is_empty());
            !is_local_url(&member.client_url)
                && (has_address(host, &addresses_of(from_ref(&member.client_url)))
                    || (!server.published.is_empty() && responds(planner, cluster, id, &member).await))
        }
        None => {
            entered.is_empty() || entered.contains(&member.client_url) || responds(planner, cluster, id, &member).await
        }
    };
    if is_advertised_usable {
        return (member, None);
    }

    for client_url in candidates.iter().filter_map(|url| client_url(from_ref(url), from_ref(&member.peer_url), None)) {
        let candidate = MemberTarget { client_url, ..member.clone() };
        if responds(planner, cluster, id, &candidate).await {
            return (candidate, Some(ClientRoute::Recorded));
        }
    }

    let Some((host, server)) = container else { return (member, None) };
    let MemberTarget { client_url, container, .. } = in_container(host, server);
    (MemberTarget { client_url, container, ..member }, Some(ClientRoute::Container))
}

fn published_urls(host: &HostSummary, server: &EtcdServer) -> Vec<String> {
    let scheme = if server.inner_url().starts_with("https:") { "https" } else { "http" };
    let url = |(address, port): &(String, u16)| {
        let address = if address.is_empty() || is_wildcard(address) { &host.address } else { address };
        format!("{scheme}://{}:{port}", url_host(address))
    };
    // The engine chooses a port from this range again at each start.
    server.published.iter().filter(|(_, port)| *port < 32768).map(url).collect()
}

async fn responds(planner: &Planner, cluster: &ClusterTarget, id: MemberId, member: &MemberTarget) -> bool {
    let Ok(client) = planner.client(cluster, member).await else { return false };
    client.status_without_quorum(TIMEOUT).await.is_ok_and(|reply| reply.member_id == id)
        && !super::connect::is_grpc_proxy(&client).await
}
