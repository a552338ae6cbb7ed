//! Tests the connections between new members, and from the console to their client ports.
//!
//! The verdicts do not depend on whether anything is listening yet, so they are the same at the
//! review and at the start.

use crate::planner::route;
use futures::future::join_all;
use quorate_domain::clusters::ConnectionMode;
use quorate_domain::hosts::{HostSummary, PortReachability};
use quorate_domain::operations::install::InstallParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::preflight;
use quorate_remote::{Host, RemoteError, firewall, ports};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

pub(crate) struct PeerEndpoint<'a> {
    pub name: &'a str,
    pub connection: Option<&'a Arc<Host>>,
    pub address: String,
}

/// The same timeout that `remote::ports` uses on a host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Tests the peer port of every pair, and every client port from the console. A host without a connection is skipped,
/// because another check reports it.
pub(super) async fn probe(params: &InstallParams, endpoints: &[PeerEndpoint<'_>]) -> Vec<Check> {
    let mut peer_checks = Vec::new();
    let mut client_checks = Vec::new();
    for from in endpoints {
        let others = endpoints.iter().filter(|to| to.name != from.name);
        peer_checks.push(peer_port_checks(from, others.map(|to| (to, params.peer_port)).collect()));
        let port = (from.address.as_str(), params.client_port);
        client_checks.extend(from.connection.map(|host| probe_client_port(params.reach, from.name, host, port)));
    }
    let (peer_checks, client_checks) = tokio::join!(join_all(peer_checks), join_all(client_checks));
    peer_checks.into_iter().flatten().chain(client_checks).collect()
}

pub(crate) async fn peer_port_checks(from: &PeerEndpoint<'_>, to: Vec<(&PeerEndpoint<'_>, u16)>) -> Vec<Check> {
    let Some(host) = from.connection else { return Vec::new() };
    let targets: Vec<(String, u16)> = to.iter().map(|(endpoint, port)| (endpoint.address.clone(), *port)).collect();
    let results = match ports::probe(host, &targets).await {
        Ok(results) => results,
        Err(error) => {
            // A member that cannot reach its peers would cost fault tolerance, so this stops the plan.
            let check = Check::undecided(CheckKind::PeerPorts, from.name, "the peer ports", error);
            return vec![Check { verdict: Verdict::Fail, ..check }];
        }
    };
    let mut checks = Vec::new();
    for ((endpoint, port), result) in to.into_iter().zip(results) {
        let check = preflight::port_check(from.name, endpoint.name, port, result);
        checks.push(
            firewall::add_open_port_advice(check, endpoint.connection.map(Arc::as_ref), &endpoint.address, port).await,
        );
    }
    checks
}

pub(crate) async fn check_client_port(
    connection_mode: ConnectionMode,
    host: &HostSummary,
    connection: &Arc<Host>,
    (address, port): (&str, u16),
) -> Check {
    // The console tunnels to a name that only the hosts can resolve.
    let connection_mode = if route::is_resolvable(address).await { connection_mode } else { ConnectionMode::Ssh };
    let address = match connection_mode {
        ConnectionMode::Direct => address.to_owned(),
        ConnectionMode::Ssh => route::tunnel_destination(connection, address).await,
    };
    probe_client_port(connection_mode, &host.name, connection, (&address, port)).await
}

async fn probe_client_port(
    connection_mode: ConnectionMode,
    name: &str,
    host: &Arc<Host>,
    (address, port): (&str, u16),
) -> Check {
    match connection_mode {
        ConnectionMode::Direct => {
            let check = preflight::client_port_check(name, address, port, connect(address, port).await);
            firewall::add_open_port_advice(check, Some(host.as_ref()), address, port).await
        }
        ConnectionMode::Ssh => match host.probe_tunnel(address, port).await {
            Ok(()) => preflight::forwarding_check(name, port, None),
            Err(error @ RemoteError::Forward { .. }) => {
                preflight::forwarding_check(name, port, Some(&error.to_string()))
            }
            Err(error) => Check::undecided(CheckKind::Forwarding, name, "SSH forwarding", error),
        },
    }
}

async fn connect(address: &str, port: u16) -> PortReachability {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await {
        Ok(Ok(_)) => PortReachability::Open,
        Ok(Err(error)) => classify_error(error.kind()),
        Err(_) => PortReachability::Filtered,
    }
}

fn classify_error(error: io::ErrorKind) -> PortReachability {
    match error {
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset => PortReachability::Refused,
        io::ErrorKind::TimedOut => PortReachability::Filtered,
        _ => PortReachability::NoRoute,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn distinguishes_open_and_refused_ports() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let port = listener.local_addr().expect("address").port();
        assert_eq!(connect("127.0.0.1", port).await, PortReachability::Open);
        drop(listener);
        assert_eq!(connect("127.0.0.1", port).await, PortReachability::Refused);
        assert_eq!(classify_error(io::ErrorKind::HostUnreachable), PortReachability::NoRoute);
    }
}
