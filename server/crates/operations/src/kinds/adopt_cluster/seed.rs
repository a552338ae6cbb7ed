//! Finds the etcd on the host that the user selected, whether it runs or not.

use crate::error::CallError;
use crate::inspection::discover::{self, EtcdServer};
use crate::planner::Planner;
use crate::planner::locate::Locator;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, Scheme, client_url};
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_domain::operations::adopt::{AdoptParams, client_urls};

/// The member on the selected host, from which adoption discovers the rest of the cluster.
pub(super) struct SeedMember {
    pub host: HostSummary,
    pub server: EtcdServer,
    pub url: String,
}

impl SeedMember {
    /// Whether one of the comma-separated `endpoints` is this member.
    pub fn matches_endpoints(&self, endpoints: &str) -> bool {
        matches_endpoints(&self.server, endpoints)
    }
}

/// The managed cluster whose member uses the unit or the data directory of `server` on `host`.
pub(super) fn owning_cluster<'c>(
    clusters: &'c [ClusterRecord],
    host: &HostSummary,
    server: &EtcdServer,
) -> Option<&'c ClusterRecord> {
    let uses_unit_or_data_dir =
        |member: &ClusterMemberRecord| member.uses_unit_or_data_dir(&host.id, &server.layout, &server.data_dir);
    clusters.iter().find(|cluster| cluster.members.iter().any(uses_unit_or_data_dir))
}

pub(super) async fn find(
    planner: &Planner,
    hosts: &[HostSummary],
    clusters: &[ClusterRecord],
    locator: &mut Locator<'_>,
    params: &AdoptParams,
) -> Result<SeedMember, CallError> {
    let host = hosts.iter().find(|host| params.host.as_ref() == Some(&host.id)).ok_or("Host not found")?;
    let endpoint = params.endpoint.as_str();
    let mut servers = locator.servers_running_on(host).await?;
    let is_unmanaged = |server: &EtcdServer| owning_cluster(clusters, host, server).is_none();
    if !servers
        .iter()
        .any(|server| (endpoint.is_empty() && is_unmanaged(server)) || matches_endpoints(server, endpoint))
    {
        let connection = planner.connect(&host.id, &host.name).await?;
        for installed in discover::installed_servers(&connection).await? {
            if !is_unit_alias(&installed)
                && servers.iter().all(|server| {
                    (&server.layout.unit, &server.layout.container)
                        != (&installed.layout.unit, &installed.layout.container)
                })
            {
                servers.push(installed);
            }
        }
    }
    servers.sort_by_key(|server| (!is_unmanaged(server), server_client_url(server) != endpoint));
    if let Some(index) = servers.iter().position(|server| matches_endpoints(server, endpoint)) {
        servers = vec![servers.swap_remove(index)];
    } else if endpoint.is_empty() && servers.iter().any(is_unmanaged) {
        servers.retain(is_unmanaged);
    }
    // The members in one Compose project are one cluster.
    servers.sort_by_key(|server| (server.compose_project().map(str::to_owned), server_client_url(server)));
    servers.dedup_by(|a, b| a.compose_project().is_some() && a.compose_project() == b.compose_project());

    let name = &host.name;
    match servers.as_slice() {
        [] => Err(format!("{name} has no etcd process or unit. Choose another host or enter an endpoint").into()),
        [server] => Ok(SeedMember { host: host.clone(), server: server.clone(), url: server_client_url(server) }),
        several => {
            let urls: Vec<String> = several.iter().map(server_client_url).collect();
            Err(format!("{name} has several etcd servers. Enter one of these endpoints: {}", urls.join(", ")).into())
        }
    }
}

fn server_client_url(server: &EtcdServer) -> String {
    client_url(&server.client_urls, &server.peer_urls, None).unwrap_or_default()
}

fn matches_endpoints(server: &EtcdServer, endpoints: &str) -> bool {
    let Ok(address) = split_url(&server_client_url(server)) else { return false };
    let urls = client_urls(endpoints, Scheme::Http).unwrap_or_default();
    urls.iter().any(|url| split_url(url).is_ok_and(|other| other == address) || publishes(server, url))
}

fn publishes(server: &EtcdServer, url: &str) -> bool {
    split_url(url).is_ok_and(|(_, port)| server.published.iter().any(|(_, published)| *published == port))
}

/// Prefers the container that publishes one of `urls` on a registered host. Its own URLs need not identify that host.
pub(super) async fn prefer_publisher(hosts: &[HostSummary], locator: &mut Locator<'_>, urls: &[String]) {
    let Some(host) = crate::shared::membership::host_of(hosts, urls) else { return };
    let servers = locator.servers_running_on(host).await.unwrap_or_default();
    if let Some(server) = servers.iter().find(|server| urls.iter().any(|url| publishes(server, url))) {
        locator.prefer(&host.id, server);
    }
}

/// Whether the server's unit is an alias of another unit, such as Debian's `etcd2.service`.
fn is_unit_alias(server: &EtcdServer) -> bool {
    let unit_file = server.config.as_ref().and_then(|config| config.files().first());
    !server.layout.unit.is_empty()
        && unit_file.is_some_and(|file| !file.loaded_as.ends_with(&format!("/{}", server.layout.unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_selects_a_server_by_address_and_port() {
        let server = EtcdServer { client_urls: vec!["https://db1:2379".into()], ..EtcdServer::default() };
        assert!(matches_endpoints(&server, "db2,db1") && matches_endpoints(&server, "https://db1:2379"));
        assert!(!matches_endpoints(&server, "db1:2382") && !matches_endpoints(&server, ""));
    }
}
