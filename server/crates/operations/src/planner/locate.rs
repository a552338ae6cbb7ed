//! Matches members to registered hosts: first by the URLs that a running etcd advertises, then by the host's names and
//! addresses, and last by resolving the member's host names.

use crate::error::CallError;
use crate::inspection::discover::{EtcdServer, command_output, installed_servers, processes};
use crate::planner::Planner;
use crate::planner::addresses::{addresses_of, has_address, host_of};
use crate::planner::route;
use futures::{StreamExt, stream};
use quorate_domain::HostId;
use quorate_domain::clusters::{ClientRoute, Layout, is_local_url};
use quorate_domain::hosts::{HostSummary, Trust};
use quorate_domain::names::{is_loopback, split_url};
use quorate_remote::Command;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// The maximum number of unused hosts to search for a member whose address matches no host.
const MAX_SEARCHED_HOSTS: usize = 128;
const SEARCH_DEADLINE: Duration = Duration::from_secs(8);
const MATCHED_HOST_DEADLINE: Duration = Duration::from_secs(60);
const MAX_CONCURRENT_HOSTS: usize = 32;

pub(crate) struct MemberLocation {
    pub host: HostSummary,
    /// The member's etcd on that host; `None` if it was not found.
    pub process: Result<Option<EtcdServer>, CallError>,
}

/// Finds the hosts of members. Each host is inspected at most once.
pub(crate) struct Locator<'p> {
    planner: &'p Planner,
    hosts: &'p [HostSummary],
    /// The host that the user selected. Loopback URLs can identify a member only on this host.
    selected_host: Option<HostId>,
    running: BTreeMap<HostId, Result<Vec<EtcdServer>, CallError>>,
}

impl<'p> Locator<'p> {
    pub fn new(planner: &'p Planner, hosts: &'p [HostSummary], selected_host: Option<HostId>) -> Self {
        Self { planner, hosts, selected_host, running: BTreeMap::new() }
    }

    pub async fn servers_running_on(&mut self, host: &HostSummary) -> Result<Vec<EtcdServer>, CallError> {
        self.inspect(vec![host.clone()], MATCHED_HOST_DEADLINE).await;
        self.running.get(&host.id).cloned().unwrap_or_else(|| Ok(Vec::new()))
    }

    /// Prefers `server` and its Compose project on `host`, because several projects can advertise the same URLs.
    pub fn prefer(&mut self, host: &HostId, server: &EtcdServer) {
        self.selected_host = Some(host.clone());
        if let Some(Ok(running)) = self.running.get_mut(host).filter(|_| server.has_own_network) {
            running.retain(|other| other.compose_project() == server.compose_project());
            running.insert(0, server.clone());
        }
    }

    /// Returns the location of each member. Each entry of `members` lists a member's peer and client URLs.
    pub async fn locate(&mut self, members: &[Vec<String>]) -> Vec<Option<MemberLocation>> {
        let addresses = addresses_of(&members.concat());
        let mut likely_hosts = self.hosts.to_vec();
        likely_hosts.retain(|host| self.selected_host.as_ref() == Some(&host.id) || has_address(host, &addresses));
        self.inspect(likely_hosts, MATCHED_HOST_DEADLINE).await;
        if members.iter().any(|urls| self.advertising_host(urls).is_none() && !addresses_of(urls).is_empty()) {
            let mut other_hosts = self.hosts.to_vec();
            // Clusters that share one host usually share the other hosts too.
            let selected_host = self.hosts.iter().find(|host| self.selected_host.as_ref() == Some(&host.id));
            let shared_clusters = selected_host.map(|host| host.clusters.clone()).unwrap_or_default();
            other_hosts
                .retain(|host| host.cluster.is_none() || host.clusters.iter().any(|id| shared_clusters.contains(id)));
            other_hosts.retain(|host| matches!(host.trust, Trust::Trusted { .. }));
            other_hosts.truncate(MAX_SEARCHED_HOSTS);
            self.inspect(other_hosts, SEARCH_DEADLINE).await;
        }
        let peer = members.iter().find_map(|urls| self.advertising_host(urls));
        let mut locations = Vec::new();
        for urls in members {
            let mut host = self.advertising_host(urls).or_else(|| host_of(self.hosts, urls));
            if host.is_none() {
                let resolved = resolve_host_names(self.planner, peer, urls).await;
                host = self.hosts.iter().find(|host| has_address(host, &resolved));
            }
            locations.push(match host {
                Some(host) => {
                    Some(MemberLocation { host: host.clone(), process: self.find_on_host(host, urls, true).await })
                }
                None => None,
            });
        }
        locations
    }

    async fn inspect(&mut self, mut hosts: Vec<HostSummary>, deadline: Duration) {
        hosts.retain(|host| !self.running.contains_key(&host.id));
        let mut inspections = Vec::new();
        for host in hosts {
            inspections.push(inspect(self.planner, host, deadline));
        }
        let results: Vec<_> = stream::iter(inspections).buffer_unordered(MAX_CONCURRENT_HOSTS).collect().await;
        self.running.extend(results);
    }

    /// The host whose running etcd advertises one of `urls`. If several hosts match, only the host that the user
    /// selected is returned.
    fn advertising_host(&self, urls: &[String]) -> Option<&'p HostSummary> {
        let runs_member = |host: &&HostSummary| {
            let mut processes = self.running.get(&host.id).into_iter().flatten().flatten();
            processes.any(|process| advertises_member_url(process, urls, self.selected_host.as_ref() == Some(&host.id)))
        };
        match self.hosts.iter().filter(runs_member).collect::<Vec<_>>().as_slice() {
            [only] => Some(*only),
            several => several.iter().copied().find(|host| self.selected_host.as_ref() == Some(&host.id)),
        }
    }

    /// Finds the member's etcd on `host`, running or stopped. If the member's address belongs to the host
    /// (`host_has_member_address`), a matching port is enough.
    async fn find_on_host(
        &mut self,
        host: &HostSummary,
        urls: &[String],
        host_has_member_address: bool,
    ) -> Result<Option<EtcdServer>, CallError> {
        let ports: Vec<u16> = urls.iter().filter_map(|url| Some(split_url(url).ok()?.1)).collect();
        let running = self.servers_running_on(host).await?;
        let by_port =
            || running.iter().find(|p| host_has_member_address && ports.iter().any(|port| p.ports.contains(port)));
        if let Some(process) = running.iter().find(|p| advertises_member_url(p, urls, true)).or_else(by_port) {
            return Ok(Some(process.clone()));
        }
        let connection = self.planner.connect(&host.id, &host.name).await?;
        Ok(installed_servers(&connection).await?.into_iter().find(|process| advertises_member_url(process, urls, true)))
    }
}

async fn inspect(
    planner: &Planner,
    host: HostSummary,
    deadline: Duration,
) -> (HostId, Result<Vec<EtcdServer>, CallError>) {
    let result = timeout(deadline, async {
        let connection = planner.connect(&host.id, &host.name).await.map_err(|error| error.to_string())?;
        processes(&connection).await
    });
    let result = result.await.unwrap_or_else(|_| Err(format!("{} did not respond in time", host.name).into()));
    (host.id, result)
}

/// Whether `process` advertises one of a member's URLs. Any member can advertise a loopback or wildcard URL, so such
/// URLs count only if `allow_local_urls` is set and the member has no other URLs.
fn advertises_member_url(process: &EtcdServer, urls: &[String], allow_local_urls: bool) -> bool {
    let allow_local_urls = allow_local_urls && urls.iter().all(|url| is_local_url(url));
    let mut advertised = process.peer_urls.iter().chain(&process.client_urls);
    advertised.any(|url| urls.contains(url) && (allow_local_urls || !is_local_url(url)))
}

/// Resolves the host names in `urls` on the host `peer`, or on the console's machine if that gives no result.
async fn resolve_host_names(planner: &Planner, peer: Option<&HostSummary>, urls: &[String]) -> Vec<String> {
    let mut addresses = Vec::new();
    for name in addresses_of(urls) {
        if let Some(peer) = peer
            && let Ok(connection) = planner.connect(&peer.id, &peer.name).await
        {
            let text =
                command_output(&connection, Command::new(["getent", "ahosts", "--", &name])).await.unwrap_or_default();
            addresses.extend(text.lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned));
        }
        if addresses.is_empty() {
            addresses = route::lookup(&name).await;
        }
    }
    addresses.retain(|address| !is_loopback(address));
    addresses
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// The layout and the data directory of the member with these peer and client URLs on `host`.
    pub async fn discover_member(&self, host: &HostSummary, urls: &[String]) -> Result<(Layout, String), CallError> {
        let host_has_member_address = has_address(host, &addresses_of(urls));
        let mut locator = Locator::new(self, &[], None);
        let matched = locator.find_on_host(host, urls, host_has_member_address).await?;
        let mut process = matched.ok_or_else(|| {
            format!("No etcd process or unit on {} advertises {}. Choose another host", host.name, urls.join(" or "))
        })?;

        let has_sibling =
            |other: &EtcdServer| other.layout != process.layout && other.compose_project() == process.compose_project();
        if process.compose_project().is_some() && locator.servers_running_on(host).await?.iter().any(has_sibling) {
            process.share_host();
        }
        let route = (process.has_own_network && !host_has_member_address).then_some(ClientRoute::Container);
        Ok((Layout { route, ..process.layout }, process.data_dir))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_url_does_not_identify_a_member() {
        let urls = |peer: &str| vec![format!("http://{peer}:2380"), "http://0.0.0.0:2379".to_owned()];
        let process = |peer: &str| {
            let member_urls = urls(peer);
            EtcdServer {
                peer_urls: member_urls[..1].to_vec(),
                client_urls: member_urls[1..].to_vec(),
                ..EtcdServer::default()
            }
        };
        assert!(advertises_member_url(&process("db1"), &urls("db1"), false));
        assert!(!advertises_member_url(&process("db1"), &urls("db2"), true));
        let matches_loopback =
            |selected_host| advertises_member_url(&process("localhost"), &urls("localhost"), selected_host);
        assert_eq!((matches_loopback(true), matches_loopback(false)), (true, false));
    }
}
