//! Names the clients that are connected to a member, including those on the members' own hosts.

mod connections;

pub(crate) use connections::{Connections, inspect_connections};

use super::{ClusterMember, PlanningContext};
use crate::error::CallError;
use futures::future::join_all;
use quorate_domain::names::split_url;
use quorate_domain::operations::acceptance::STRANDED_CLIENTS;
use quorate_domain::operations::plan::Check;
use quorate_domain::plural::pluralize;
use quorate_remote::{Command, Host};
use quorate_rules::monitoring::endpoints::is_api_server;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// etcd's JSON gateway, the console and its tunnels.
const OWN_PROGRAMS: [&str; 6] = ["etcd", "quorate", "sshd", "sshd-session", "bash", "cat"];
/// `etcd grpc-proxy` or `etcd gateway`, whose process has the same name as a member's.
const PROXY_PROGRAM: &str = "etcd proxy";

struct Socket {
    local: SocketAddr,
    peer: SocketAddr,
    program: String,
    pid: Option<u32>,
}

#[derive(Default)]
pub(crate) struct ConnectedClients {
    /// Most clients have other endpoints, which the console cannot see.
    pub warnings: Vec<String>,
    /// Fails for each member that is the only endpoint of an API server on its host.
    pub local_api_servers: Vec<Check>,
    pub are_connected: bool,
}

pub(crate) async fn connected_clients(context: &PlanningContext, leaving: &[&ClusterMember]) -> ConnectedClients {
    let port_of = |member: &ClusterMember| split_url(&member.member_ref().client_url).map_or(0, |(_, port)| port);
    let ports: Vec<u16> = leaving.iter().map(|member| port_of(member)).collect();
    let reads: Vec<_> = context.members.iter().map(|member| read_sockets(member, &ports)).collect();
    let sockets = join_all(reads).await;
    let everywhere: Vec<&Socket> = sockets.iter().flatten().flatten().collect();

    let mut connected = ConnectedClients::default();
    for (member, own) in context.members.iter().zip(&sockets) {
        if leaving.iter().any(|other| other.listed.id == member.listed.id) {
            let clients = match own {
                Ok(own) => describe_clients(own, &everywhere, port_of(member), &quorate_etcd::own_sockets()),
                Err(error) => format!("unknown ({error})"),
            };
            connected.are_connected |= own.is_ok() && !clients.is_empty();
            connected.local_api_servers.extend(
                own.as_ref().is_ok_and(|own| has_local_api_server(own, port_of(member))).then(|| {
                    let message = "kube-apiserver on the member's host uses it through the loopback address";
                    STRANDED_CLIENTS.failure(
                        member.name(),
                        message,
                        "Stop that API server, or change its --etcd-servers first",
                    )
                }),
            );
            connected.warnings.extend(
                (!clients.is_empty()).then(|| format!("Clients currently connected to {}: {clients}", member.name())),
            );
        }
    }
    connected
}

fn has_local_api_server(own: &[Socket], port: u16) -> bool {
    own.iter().any(|Socket { peer, program, .. }| {
        program == "kube-apiserver" && peer.ip().is_loopback() && peer.port() == port
    })
}

/// The addresses of the API servers that use `port` on this host. Needs no quorum, and not even a responding member.
pub(crate) async fn connected_api_servers(host: &Host, port: u16) -> Result<Vec<IpAddr>, CallError> {
    Ok(api_servers(&read_host_sockets(host, &[port]).await?, port))
}

fn api_servers(own: &[Socket], port: u16) -> Vec<IpAddr> {
    let programs: HashMap<_, _> = own.iter().map(|end| ((end.local, end.peer), end.program.as_str())).collect();
    let mut counts = BTreeMap::<(IpAddr, &str), usize>::new();
    for Socket { local, peer, .. } in own.iter().filter(|socket| socket.local.port() == port) {
        *counts.entry((peer.ip(), programs.get(&(*peer, *local)).copied().unwrap_or_default())).or_default() += 1;
    }
    counts.into_iter().filter(|((_, program), count)| is_api_server(program, *count)).map(|((ip, _), _)| ip).collect()
}

async fn read_sockets(member: &ClusterMember, ports: &[u16]) -> Result<Vec<Socket>, CallError> {
    let Some(host) = member.connection.as_ref().filter(|_| !ports.is_empty()) else { return Ok(Vec::new()) };
    read_host_sockets(host, ports).await
}

async fn read_host_sockets(host: &Host, ports: &[u16]) -> Result<Vec<Socket>, CallError> {
    let filters: Vec<String> = ports.iter().map(|port| format!("sport = :{port} or dport = :{port}")).collect();
    let filter = format!("( {} )", filters.join(" or "));

    let ss = Command::new(["ss", "-Htnp", "state", "established", &filter]).root().deadline(Duration::from_secs(10));
    let output = host.run_ok(ss).await?;
    Ok(parse_sockets(&output.text(), ports))
}

/// Parses the sockets of one host. A member connects only to itself, so any other etcd that dials `ports` is a proxy.
fn parse_sockets(text: &str, ports: &[u16]) -> Vec<Socket> {
    let mut sockets = Vec::from_iter(text.lines().filter_map(parse_socket));
    let owners: HashMap<_, _> = sockets.iter().map(|socket| ((socket.local, socket.peer), socket.pid)).collect();

    for socket in sockets.iter_mut().filter(|socket| socket.program == "etcd" && ports.contains(&socket.peer.port())) {
        if owners.get(&(socket.peer, socket.local)) != Some(&socket.pid) {
            socket.program = PROXY_PROGRAM.to_owned();
        }
    }
    sockets
}

/// Parses the receive queue, the send queue, the local end, the peer's end and the process.
fn parse_socket(line: &str) -> Option<Socket> {
    let end = |index| {
        let end: SocketAddr = line.split_whitespace().nth(index)?.parse().ok()?;
        Some(SocketAddr::new(end.ip().to_canonical(), end.port()))
    };
    let program = line.split('"').nth(1).unwrap_or_default().to_owned();
    let pid = line.split_once(",pid=").and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
    Some(Socket { local: end(2)?, peer: end(3)?, program, pid })
}

/// `own` are the sockets of the member's host, and `everywhere` those of all members' hosts.
fn describe_clients(own: &[Socket], everywhere: &[&Socket], port: u16, console: &HashSet<SocketAddr>) -> String {
    let mut counts = BTreeMap::<String, u64>::new();
    for Socket { local, peer, .. } in own.iter().filter(|socket| socket.local.port() == port) {
        let other_end =
            own.iter().chain(everywhere.iter().copied()).find(|end| (end.local, end.peer) == (*peer, *local));
        let client = match other_end.map(|end| end.program.as_str()) {
            _ if console.contains(peer) => continue,
            Some(program) if OWN_PROGRAMS.contains(&program) => continue,
            Some("") | None => peer.ip().to_string(),
            Some(program) => format!("{program} on {}", peer.ip()),
        };
        *counts.entry(client).or_default() += 1;
    }

    let clients = counts.into_iter().map(|(client, count)| format!("{client} ({})", pluralize(count, "connection")));
    clients.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_on_member_hosts_are_named_but_etcd_and_the_console_are_not() {
        let parse = |text: &str| Vec::from_iter(text.lines().filter_map(parse_socket));
        let own = parse(
            r#"0 0 10.0.0.2:2379 10.0.0.9:401 users:(("etcd",pid=1,fd=3))
               0 0 10.0.0.2:2379 10.0.0.9:402
               0 0 10.0.0.2:2379 10.0.0.9:403
               0 0 [::ffff:10.0.0.2]:2379 [::ffff:10.0.0.1]:500
               0 0 127.0.0.1:2379 127.0.0.1:2
               0 0 127.0.0.1:2 127.0.0.1:2379 users:(("etcd",pid=1,fd=4))
               0 0 127.0.0.1:2379 127.0.0.1:3
               0 0 127.0.0.1:3 127.0.0.1:2379 users:(("coredns",pid=2,fd=4))"#,
        );
        let other = parse(r#"0 0 10.0.0.1:500 10.0.0.2:2379 users:(("patroni",pid=7,fd=5))"#);
        assert_eq!(
            describe_clients(&own, &[&other[0]], 2379, &["10.0.0.9:403".parse().unwrap()].into()),
            "10.0.0.9 (2 connections), coredns on 127.0.0.1 (1 connection), patroni on 10.0.0.1 (1 connection)"
        );
    }

    #[test]
    fn grpc_proxy_on_a_member_host_is_a_client() {
        let own = parse_sockets(
            r#"0 0 127.0.0.1:2379 127.0.0.1:2 users:(("etcd",pid=1,fd=3))
               0 0 127.0.0.1:2 127.0.0.1:2379 users:(("etcd",pid=1,fd=4))
               0 0 127.0.0.1:2379 127.0.0.1:3 users:(("etcd",pid=1,fd=5))
               0 0 127.0.0.1:3 127.0.0.1:2379 users:(("etcd",pid=2,fd=3))
               0 0 10.0.0.2:2379 10.0.0.1:4 users:(("etcd",pid=1,fd=6))"#,
            &[2379],
        );
        let other = parse_sockets(r#"0 0 10.0.0.1:4 10.0.0.2:2379 users:(("etcd",pid=1,fd=5))"#, &[2379]);
        assert_eq!(
            describe_clients(&own, &[&other[0]], 2379, &HashSet::new()),
            "etcd proxy on 10.0.0.1 (1 connection), etcd proxy on 127.0.0.1 (1 connection)"
        );
    }

    #[test]
    fn api_server_is_known_by_its_process_or_by_its_many_connections() {
        let mut lines = Vec::from_iter((400..460).map(|port| format!("0 0 10.0.0.2:2379 10.0.0.9:{port}")));
        lines.push(
            r#"0 0 10.0.0.2:2379 10.0.0.8:1
               0 0 127.0.0.1:2379 127.0.0.1:3
               0 0 127.0.0.1:3 127.0.0.1:2379 users:(("kube-apiserver",pid=2,fd=4))"#
                .into(),
        );
        let found = api_servers(&parse_sockets(&lines.join("\n"), &[2379]), 2379);
        assert_eq!(found, [IpAddr::from([10, 0, 0, 9]), IpAddr::from([127, 0, 0, 1])]);
    }

    #[test]
    fn only_an_api_server_on_the_loopback_address_has_no_other_endpoint() {
        let is_stranded = |peer: &str, program: &str| {
            let line = format!(r#"0 0 127.0.0.1:3 {peer} users:(("{program}",pid=2,fd=4))"#);
            has_local_api_server(&Vec::from_iter(parse_socket(&line)), 2379)
        };
        assert!(is_stranded("127.0.0.1:2379", "kube-apiserver"));
        assert!(!is_stranded("10.0.0.2:2379", "kube-apiserver") && !is_stranded("127.0.0.1:2379", "patroni"));
    }
}
