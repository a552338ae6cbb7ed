//! Routes the console's connection to a member's client port: directly, or through the SSH connection to its host. With
//! a tunnel, TLS still verifies the host name in the URL.

use crate::error::CallError;
use crate::plan::service::container::ContainerService;
use quorate_domain::clusters::{ConnectionMode, Layout};
use quorate_domain::names::{is_loopback, split_url};
use quorate_etcd::EndpointTransport;
use quorate_remote::{Command, Host, TunnelTarget};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::timeout;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// If the name `$1` resolves to loopback on the host, prints the server address of the SSH connection. Debian maps a
/// host's own name to 127.0.1.1, where etcd rarely listens.
const OWN_ADDRESS_SCRIPT: &str =
    r#"case $(getent ahosts "$1" | head -n 1) in 127.*) set -- $SSH_CONNECTION; echo "$3" ;; esac"#;

/// Chooses the transport for `url`. `host` connects to the member's host, and is awaited only if a tunnel is needed.
/// With a `container`, the port is in that container's network.
///
/// A direct connection falls back to the tunnel only for a name that the console cannot resolve. A blocked port is
/// reported instead of bypassed, because it can block clients too.
pub async fn transport(
    connection_mode: ConnectionMode,
    url: &str,
    container: Option<&Layout>,
    host: Option<impl Future<Output = Result<Arc<Host>, CallError>>>,
) -> Result<EndpointTransport, CallError> {
    if let Some(service) = container.and_then(ContainerService::of) {
        let target = TunnelTarget::Namespace { find_pid: service.run(&["pid"]).argv, port: split_url(url)?.1 };
        let host = host.ok_or("the container's host is not registered")?.await?;
        return tunnel(&host, target).await;
    }

    let (host, (address, port)) = match (connection_mode, host, split_url(url)) {
        (ConnectionMode::Ssh, None, _) => return Err("no registered host for the SSH tunnel".into()),
        (ConnectionMode::Ssh, Some(host), authority) => (host, authority?),
        (ConnectionMode::Direct, Some(host), Ok(authority)) => (host, authority),
        (ConnectionMode::Direct, ..) => return Ok(EndpointTransport::Direct),
    };
    if connection_mode == ConnectionMode::Direct && is_resolvable(&address).await {
        return Ok(EndpointTransport::Direct);
    }
    let host = host.await?;
    let destination = tunnel_destination(&host, &address).await;
    tunnel(&host, TunnelTarget::Port(destination, port)).await
}

async fn tunnel(host: &Arc<Host>, target: TunnelTarget) -> Result<EndpointTransport, CallError> {
    Ok(EndpointTransport::Unix { path: host.tunnel_to(target).await?, allowance: host.distance_allowance() })
}

/// The console's address on its route to the IP address `to`. Sends no packet.
pub(crate) fn source_address(to: &str) -> Option<String> {
    let socket = std::net::UdpSocket::bind(if to.contains(':') { "[::]:0" } else { "0.0.0.0:0" }).ok()?;
    socket.connect((to.parse::<IpAddr>().ok()?, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip().to_string())
}

pub(crate) async fn is_resolvable(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok() || !lookup(address).await.is_empty()
}

pub async fn lookup(name: &str) -> Vec<String> {
    let addresses = timeout(LOOKUP_TIMEOUT, lookup_host((name.to_owned(), 0))).await.ok().and_then(Result::ok);
    addresses.into_iter().flatten().map(|address| address.ip().to_string()).collect()
}

/// The destination address for a tunnel through `host` to `address`.
pub(crate) async fn tunnel_destination(host: &Host, address: &str) -> String {
    if address.parse::<IpAddr>().is_ok() || is_loopback(address) {
        return address.to_owned();
    }
    let output = host.run(Command::script(OWN_ADDRESS_SCRIPT, &[address]).deadline(Duration::from_secs(3))).await;
    let own_address = output.ok().and_then(|output| output.text().trim().parse::<IpAddr>().ok());
    own_address.map_or_else(|| address.to_owned(), |ip| ip.to_string())
}
