//! Lists the connections of all clients, and samples their packets to tell TLS from plain HTTP. etcd itself reports
//! neither.

use super::{OWN_PROGRAMS, Socket, read_sockets};
use crate::error::CallError;
use crate::planner::Planner;
use crate::planner::addresses::known_addresses;
use crate::shared::membership::{ClusterMember, PlanningContext, load_record};
use futures::future::join_all;
use quorate_domain::ClusterId;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_remote::Command;
use quorate_rules::operations::clients::{ClientConnection, Traffic};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The client's end of a connection, and the member's.
type Ends = (SocketAddr, SocketAddr);

#[derive(Default)]
pub(crate) struct Connections {
    pub all: Vec<ClientConnection>,
    /// The name of the member for each of `all`.
    members: Vec<String>,
    /// The checks that failed, each as a sentence.
    pub gaps: Vec<String>,
}

/// What one member's host has shown.
#[derive(Default)]
struct Listing {
    sockets: Vec<Socket>,
    /// `None` if the packets were not sampled.
    sample: Option<HashMap<Ends, Traffic>>,
}

struct ConnectionInspection<'a> {
    members: &'a [ClusterMember],
    ports: Vec<u16>,
    /// One for each member.
    listings: Vec<Listing>,
    console: HashSet<SocketAddr>,
    gaps: Vec<String>,
}

/// The connections of all clients, without the console, the peers and etcd's gateway. Sampling takes 3 to 12 seconds.
pub(crate) async fn inspect_connections(planner: &Planner, context: &PlanningContext, samples: bool) -> Connections {
    let members = context.members.as_slice();
    let ports = Vec::from_iter(members.iter().flat_map(client_ports).collect::<BTreeSet<u16>>());
    let listings = members.iter().map(|_| Listing::default()).collect();
    let mut inspection = ConnectionInspection { members, ports, listings, console: HashSet::new(), gaps: Vec::new() };
    inspection
        .gaps
        .extend(context.observation.as_ref().err().map(|error| format!("The members are unknown: {error}.")));

    inspection.list_sockets().await;
    if samples {
        inspection.sample().await;
        // A connection that was opened meanwhile can be the console's or etcd's own.
        inspection.list_sockets().await;
    }

    let hosts = planner.hosts.all_hosts().await.unwrap_or_default();
    let addresses = Vec::from_iter(hosts.iter().map(|host| known_addresses(std::slice::from_ref(host))));
    let (mut all, mut names) = (Vec::new(), Vec::new());
    for (index, member) in members.iter().enumerate() {
        for (ip, program, traffic) in inspection.clients_of(index) {
            let registered = addresses.iter().position(|known| known.contains(&ip.to_string()));
            let host = if ip.is_loopback() { member.host.as_ref() } else { registered.map(|found| &hosts[found]) };
            all.push(connection(ip, host, program, traffic));
            names.push(member.name());
        }
    }
    Connections { all, members: names, gaps: inspection.gaps }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// The connections of all clients, each with the name of its member. `None` unless every member's host was read.
    pub async fn client_connections(&self, cluster: &ClusterId) -> Option<Vec<(String, ClientConnection)>> {
        let record = load_record(self, cluster).await.ok()?;
        let context = PlanningContext::inspect_parts(self, record, &[]).await.ok()?;
        let Connections { all, members, gaps } = inspect_connections(self, &context, false).await;
        gaps.is_empty().then(|| members.into_iter().zip(all).collect())
    }
}

fn connection(ip: IpAddr, host: Option<&HostSummary>, program: &str, traffic: Traffic) -> ClientConnection {
    // The loopback address would merge the local clients of all members.
    let address = host.filter(|_| ip.is_loopback()).map_or_else(|| ip.to_string(), |host| host.address.clone());
    let mut host_addresses = known_addresses(host.map(std::slice::from_ref).unwrap_or_default());
    host_addresses.insert(address.to_ascii_lowercase());

    let host = host.map(|host| host.name.clone()).unwrap_or_default();
    ClientConnection { address, host, host_addresses, program: program.to_owned(), traffic }
}

fn client_ports(member: &ClusterMember) -> BTreeSet<u16> {
    let setting = |name: &str| member.config.as_ref().ok().and_then(|config| config.get(name)).unwrap_or_default();
    let advertised = member.member_ref().client_url;
    let lists = [setting("listen-client-urls"), setting("listen-client-http-urls"), advertised.as_str()];

    let urls = lists.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|url| url.starts_with("http"));
    urls.filter_map(|url| Some(split_url(url).ok()?.1)).collect()
}

#[quorate_macros::boxed_futures]
impl ConnectionInspection<'_> {
    async fn list_sockets(&mut self) {
        let members = self.members;
        let reads: Vec<_> = members.iter().map(|member| read_sockets(member, &self.ports)).collect();
        let results = join_all(reads).await;
        self.console.extend(quorate_etcd::own_sockets());

        for ((member, listing), result) in members.iter().zip(&mut self.listings).zip(results) {
            let reason = match result {
                Ok(_) if member.connection.is_none() => "the console has no SSH connection to its host".to_owned(),
                Ok(_) if member.layout().if_reached_in_container().is_some() => "it has a container network".to_owned(),
                Ok(sockets) => {
                    listing.sockets.extend(sockets);
                    continue;
                }
                Err(error) => error.to_string(),
            };
            let gap = format!("The clients of {} are unknown: {reason}.", member.name());
            if !self.gaps.contains(&gap) {
                self.gaps.push(gap);
            }
        }
    }

    async fn sample(&mut self) {
        let members = self.members;
        let runs: Vec<_> =
            members.iter().enumerate().map(|(index, member)| sample(member, self.listed_clients(index))).collect();
        let results = join_all(runs).await;

        for ((member, listing), result) in members.iter().zip(&mut self.listings).zip(results) {
            match result {
                Ok(sample) => listing.sample = sample,
                Err(error) => self.gaps.push(format!("Cannot sample the traffic of {}: {error}.", member.name())),
            }
        }
    }
}

impl ConnectionInspection<'_> {
    fn incoming(&self, index: usize) -> Vec<Ends> {
        let ports = client_ports(&self.members[index]);
        let sockets = self.listings[index].sockets.iter().filter(|socket| ports.contains(&socket.local.port()));
        sockets.map(|socket| (socket.peer, socket.local)).collect()
    }

    /// The client ports of the listed connections, which a sample waits for.
    fn listed_clients(&self, index: usize) -> Vec<u16> {
        let programs = self.programs(index);
        let clients = self.incoming(index).into_iter().filter(|ends| !self.is_own(*ends, &programs));
        clients.map(|(client, _)| client.port()).collect()
    }

    /// The programs at the clients' ends. A loopback connection can only be the member's own host's.
    fn programs(&self, index: usize) -> HashMap<Ends, &str> {
        let remote = self.listings.iter().flat_map(|it| &it.sockets).filter(|socket| !socket.local.ip().is_loopback());
        let sockets = remote.chain(&self.listings[index].sockets);
        sockets.map(|socket| ((socket.local, socket.peer), socket.program.as_str())).collect()
    }

    fn is_own(&self, ends: Ends, programs: &HashMap<Ends, &str>) -> bool {
        self.console.contains(&ends.0) || programs.get(&ends).is_some_and(|program| OWN_PROGRAMS.contains(program))
    }

    /// The address, program and traffic of each client connection to a member.
    fn clients_of(&self, index: usize) -> Vec<(IpAddr, &str, Traffic)> {
        let (sample, incoming) = (self.listings[index].sample.as_ref(), self.incoming(index));
        let traffic_of =
            |ends: &Ends| sample.map_or(Traffic::NotSampled, |seen| seen.get(ends).copied().unwrap_or(Traffic::Idle));
        let mut all: BTreeMap<Ends, Traffic> = incoming.iter().map(|ends| (*ends, traffic_of(ends))).collect();

        // Brief connections are only in the sample. Those with TLS can be the console's, and a host can also route
        // packets to another cluster.
        let served: HashSet<IpAddr> = incoming.iter().map(|(_, server)| server.ip()).collect();
        for (ends, traffic) in sample.into_iter().flatten() {
            if *traffic != Traffic::Tls && (ends.1.ip().is_loopback() || served.contains(&ends.1.ip())) {
                all.insert(*ends, *traffic);
            }
        }

        let programs = self.programs(index);
        let clients = all.into_iter().filter(|(ends, _)| !self.is_own(*ends, &programs));
        clients
            .map(|(ends, traffic)| (ends.0.ip(), programs.get(&ends).copied().unwrap_or_default(), traffic))
            .collect()
    }
}

async fn sample(member: &ClusterMember, awaited: Vec<u16>) -> Result<Option<HashMap<Ends, Traffic>>, CallError> {
    let Some(host) = member.connection.as_ref() else { return Ok(None) };
    let ports = Vec::from_iter(client_ports(member).iter().map(u16::to_string)).join(",");
    let awaited = Vec::from_iter(awaited.iter().take(1000).map(u16::to_string));

    let command = Command::new(["nice", "perl", "-", ports.as_str()]).args(awaited).stdin(include_str!("transport.pl"));
    let output = host.run_ok(command.root()).await?;
    Ok(Some(output.text().lines().filter_map(parse_sample).collect()))
}

fn parse_sample(line: &str) -> Option<(Ends, Traffic)> {
    let fields = Vec::from_iter(line.split(' '));
    let [kind, client, client_port, server, server_port] = fields[..] else { return None };
    let end = |hex: &str, port: &str| {
        let ip = match hex.len() {
            8 => IpAddr::from(Ipv4Addr::from(u32::from_str_radix(hex, 16).ok()?)),
            _ => IpAddr::from(Ipv6Addr::from(u128::from_str_radix(hex, 16).ok()?)),
        };
        Some(SocketAddr::new(ip, port.parse().ok()?))
    };
    let traffic = match kind {
        "tls" => Traffic::Tls,
        "plain" => Traffic::Plain,
        "patroni" => Traffic::PlainPatroni,
        _ => return None,
    };
    Some(((end(client, client_port)?, end(server, server_port)?), traffic))
}

#[cfg(test)]
mod tests {
    use super::super::parse_socket;
    use super::*;

    #[test]
    fn sample_adds_brief_plain_clients_but_never_etcd_or_the_console() {
        let sockets = r#"0 0 10.0.0.2:2379 10.0.0.9:1
                         0 0 10.0.0.2:2379 10.0.0.9:2
                         0 0 [::ffff:10.0.0.2]:2379 [::ffff:10.0.0.8]:3
                         0 0 127.0.0.1:2379 127.0.0.1:4
                         0 0 127.0.0.1:4 127.0.0.1:2379 users:(("etcd",pid=1,fd=4))
                         0 0 [::1]:2379 [::1]:5
                         0 0 [::1]:5 [::1]:2379 users:(("coredns",pid=2,fd=4))"#;
        let sample = "tls 0a000009 1 0a000002 2379\npatroni 0a000008 3 0a000002 2379\nplain 7f000001 4 7f000001 2379\n\
                      tls 00000000000000000000000000000001 5 00000000000000000000000000000001 2379\n\
                      plain 0a000007 6 0a000002 2379\ntls 0a000006 7 0a000002 2379\nplain 0a000005 8 0a000063 2379";
        let listing = Listing {
            sockets: sockets.lines().filter_map(parse_socket).collect(),
            sample: Some(sample.lines().filter_map(parse_sample).collect()),
        };
        let context = crate::shared::membership::sample::context(1, &[]);
        let console = ["10.0.0.9:1".parse().unwrap()].into();
        let inspection = ConnectionInspection {
            members: &context.members,
            ports: vec![2379],
            listings: vec![listing],
            console,
            gaps: Vec::new(),
        };

        let describe = |(ip, program, traffic): (IpAddr, &str, Traffic)| format!("{ip} {program} {traffic:?}");
        let clients = Vec::from_iter(inspection.clients_of(0).into_iter().map(describe));
        assert_eq!(clients, ["10.0.0.7  Plain", "10.0.0.8  PlainPatroni", "10.0.0.9  Idle", "::1 coredns Tls"]);
        assert_eq!(inspection.listed_clients(0), [2, 3, 5]);
    }
}
