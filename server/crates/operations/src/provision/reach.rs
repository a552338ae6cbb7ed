//! Whether the members of an install reach each other, and the console them in the way that was chosen. Invariant:
//! connections are opened and closed, nothing is sent; whether something listens already changes no verdict, so that a
//! look at the review and one at the start say the same.

use crate::{context::Planner, route};
use futures::future::join_all;
use quorate_domain::{
    cluster::Reach,
    host::{HostSummary, PortReach},
    install::InstallParams,
    plan::{Check, Verdict},
    preflight,
};
use quorate_remote::{Host, firewall, ports};
use std::{io, path::Path, sync::Arc, time::Duration};
use tokio::{
    io::AsyncReadExt,
    net::{TcpStream, UnixStream},
    time::{sleep, timeout},
};

/// One end of a connection between members.
pub(crate) struct End<'a> {
    /// The name in checks.
    pub name: &'a str,
    /// The SSH connection to its host, if there is one.
    pub connection: Option<&'a Arc<Host>>,
    /// The address that peers connect to.
    pub address: String,
}

/// As long as `remote::ports` gives a host for the same.
const CONNECT: Duration = Duration::from_secs(2);
/// How long ssh may take to set up the tunnel; a host that falls silent is given up by ssh itself before.
const OPENED: Duration = Duration::from_secs(20);
/// How long a refusal may take through SSH; one that has not come by then will not, because something listens.
const REFUSAL: Duration = Duration::from_secs(5);
/// ssh's reason is noted while the connection is closed: not before this (what stands there is of an earlier one), and
/// soon after.
const NOTED: Duration = Duration::from_millis(100);
const NOTED_LOOKS: u32 = 20;

/// Tests the peer port of every pair, and every client port from the console. A host without a connection is skipped,
/// because another check reports it.
pub(super) async fn probe(planner: &Planner, params: &InstallParams, ends: &[End<'_>]) -> Vec<Check> {
    let mut pairs = Vec::new();
    let mut clients = Vec::new();
    for from in ends {
        let others = ends.iter().filter(|to| to.name != from.name);
        pairs.push(peer_way(from, others.map(|to| (to, params.peer_port)).collect()));
        let port = (from.address.as_str(), params.client_port);
        clients.extend(from.connection.map(|host| way_to(params.reach, from.name, host, port)));
    }
    let (pairs, clients) = tokio::join!(join_all(pairs), join_all(clients));
    for (host, check) in ends.iter().filter_map(|end| end.connection).zip(&clients) {
        forget_refused(planner, params.reach, host, check).await;
    }
    pairs.into_iter().flatten().chain(clients).collect()
}

/// Tests the connections from one member to the peer ports of others.
pub(crate) async fn peer_way(from: &End<'_>, to: Vec<(&End<'_>, u16)>) -> Vec<Check> {
    let Some(host) = from.connection else { return Vec::new() };
    let targets: Vec<(String, u16)> = to.iter().map(|(end, port)| (end.address.clone(), *port)).collect();
    // A probe that cannot run counts as no answer.
    let found = ports::probe(host, &targets).await.unwrap_or_else(|_| vec![PortReach::Filtered; targets.len()]);
    let mut checks = Vec::new();
    for ((end, port), reach) in to.into_iter().zip(found) {
        let check = preflight::port_check(from.name, end.name, port, reach);
        checks.push(firewall::advise(check, end.connection.map(Arc::as_ref), &end.address, port).await);
    }
    checks
}

/// The verdict on the console's way to the client port of one member on `host`.
pub(crate) async fn client_way(
    planner: &Planner,
    reach: Reach,
    host: &HostSummary,
    connection: &Arc<Host>,
    (address, port): (&str, u16),
) -> Check {
    // The console tunnels to a name that only the hosts can resolve.
    let reach = if route::resolves(address).await { reach } else { Reach::Ssh };
    let address = match reach {
        Reach::Direct => address.to_owned(),
        Reach::Ssh => route::far_end(connection, address).await,
    };
    let check = way_to(reach, &host.name, connection, (&address, port)).await;
    forget_refused(planner, reach, connection, &check).await;
    check
}

/// sshd applies a corrected configuration only to new connections, and the next review must see it.
async fn forget_refused(planner: &Planner, reach: Reach, host: &Host, check: &Check) {
    if reach == Reach::Ssh && check.verdict != Verdict::Pass {
        planner.hosts.forget(host.id()).await;
    }
}

async fn way_to(reach: Reach, name: &str, host: &Arc<Host>, (address, port): (&str, u16)) -> Check {
    match reach {
        Reach::Direct => {
            let check = preflight::client_port_check(name, address, port, connect(address, port).await);
            firewall::advise(check, Some(host.as_ref()), address, port).await
        }
        Reach::Ssh => preflight::forwarding_check(name, port, through_ssh(host, address, port).await.as_deref()),
    }
}

async fn connect(address: &str, port: u16) -> PortReach {
    match timeout(CONNECT, TcpStream::connect((address, port))).await {
        Ok(Ok(_)) => PortReach::Open,
        Ok(Err(error)) => reach_of(error.kind()),
        Err(_) => PortReach::Filtered,
    }
}

fn reach_of(error: io::ErrorKind) -> PortReach {
    match error {
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset => PortReach::Refused,
        io::ErrorKind::TimedOut => PortReach::Filtered,
        _ => PortReach::NoRoute,
    }
}

/// Why sshd would not carry a connection to the member's client port; none when it would, whether or not something
/// listens there by now.
async fn through_ssh(host: &Arc<Host>, address: &str, port: u16) -> Option<String> {
    let path = match timeout(OPENED, host.tunnel(address, port)).await {
        Ok(Ok(path)) => path,
        Ok(Err(error)) => return Some(error.to_string()),
        Err(_) => return Some(format!("timed out after {} s", OPENED.as_secs())),
    };
    match timeout(REFUSAL, closed(&path)).await {
        // Nothing closed it: it leads somewhere.
        Err(_) => None,
        Ok(Err(error)) => Some(format!("cannot connect to the local end of the SSH tunnel: {error}")),
        Ok(Ok(())) => refusal(&noted(host, address, port).await),
    }
}

/// What was said of the connection that was just closed; empty if nothing was.
async fn noted(host: &Host, address: &str, port: u16) -> String {
    for _ in 0..NOTED_LOOKS {
        sleep(NOTED).await;
        if let Some(said) = host.tunnel_problem(address, port) {
            return said;
        }
    }
    String::new()
}

/// Connects to the tunnel and returns once the far side has closed the connection, or has said something.
async fn closed(tunnel: &Path) -> io::Result<()> {
    let mut stream = UnixStream::connect(tunnel).await?;
    match stream.read(&mut [0; 1]).await {
        Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error),
        _ => Ok(()),
    }
}

/// What ssh said of a connection that was closed (`channel 2: open failed: administratively prohibited: open failed`):
/// a refusal of the port behind sshd is none of sshd's own.
fn refusal(said: &str) -> Option<String> {
    let own = said.contains("open failed") && !said.contains("Connection refused");
    own.then(|| {
        said.split_once("open failed: ").map_or(said, |(_, why)| why).trim_end_matches(": open failed").to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn only_what_sshd_itself_refuses_is_a_refusal() {
        let prohibited = "lab1: 10.0.0.1:2379: channel 2: open failed: administratively prohibited: open failed";
        assert_eq!(refusal(prohibited).as_deref(), Some("administratively prohibited"));
        let beyond = "lab1: 10.0.0.1:2379: channel 2: open failed: connect failed: Connection refused";
        assert_eq!(refusal(beyond), None);
        let nowhere = "lab1: 10.0.0.1:2379: channel 2: open failed: connect failed: No route to host";
        assert_eq!(refusal(nowhere).as_deref(), Some("connect failed: No route to host"));
        assert_eq!((refusal("lab1: 10.0.0.1:2379: closed without an answer"), refusal("")), (None, None));
    }

    #[tokio::test]
    async fn an_open_port_and_a_refused_one_are_told_apart() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let port = listener.local_addr().expect("address").port();
        assert_eq!(connect("127.0.0.1", port).await, PortReach::Open);
        drop(listener);
        assert_eq!(connect("127.0.0.1", port).await, PortReach::Refused);
        assert_eq!(reach_of(io::ErrorKind::HostUnreachable), PortReach::NoRoute);
    }
}
