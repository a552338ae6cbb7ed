//! The way from the console to a member's client port: direct, or through the SSH connection to its host. A tunnel changes only
//! where the bytes go, so TLS still verifies the host in the URL.

use quorate_domain::{
    cluster::Reach,
    names::{is_loopback, split_url},
};
use quorate_etcd::Via;
use quorate_remote::{Command, Host};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{net::lookup_host, time::timeout};

const LOOKUP: Duration = Duration::from_secs(1);

/// Debian maps a host's own name to 127.0.1.1, where etcd rarely listens. Prints the address that sshd was reached at instead.
const OWN_NAME: &str = r#"case $(getent ahosts "$1" | head -n 1) in 127.*) set -- $SSH_CONNECTION; echo "$3" ;; esac"#;

/// The way to `url`. `host` connects to the member's host, and is awaited only if a tunnel is needed.
///
/// A direct connection falls back to the tunnel only for a name that the console cannot resolve. A blocked port must stay
/// visible, because it can block clients too.
///
/// # Errors
/// The tunnel cannot be opened.
pub async fn via(
    reach: Reach,
    url: &str,
    host: Option<impl Future<Output = Result<Arc<Host>, String>>>,
) -> Result<Via, String> {
    let (host, (address, port)) = match (reach, host, split_url(url)) {
        (Reach::Ssh, None, _) => return Err("no registered host for the SSH tunnel".into()),
        (Reach::Ssh, Some(host), authority) => (host, authority?),
        (Reach::Direct, Some(host), Ok(authority)) => (host, authority),
        (Reach::Direct, ..) => return Ok(Via::Direct),
    };
    if reach == Reach::Direct && resolves(&address).await {
        return Ok(Via::Direct);
    }
    let host = host.await?;
    let far = far_end(&host, &address).await;
    host.tunnel(&far, port).await.map(Via::Unix).map_err(|error| error.to_string())
}

/// Whether the console can resolve `address`.
pub(crate) async fn resolves(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok() || !lookup(address).await.is_empty()
}

/// The addresses that `name` has on the console.
pub(crate) async fn lookup(name: &str) -> Vec<String> {
    let found = timeout(LOOKUP, lookup_host((name.to_owned(), 0))).await.ok().and_then(Result::ok);
    found.into_iter().flatten().map(|address| address.ip().to_string()).collect()
}

/// Where a tunnel through `host` must end to reach `address`.
pub(crate) async fn far_end(host: &Host, address: &str) -> String {
    if address.parse::<IpAddr>().is_ok() || is_loopback(address) {
        return address.to_owned();
    }
    let output = host.run(Command::script(OWN_NAME, &[address]).deadline(Duration::from_secs(3))).await;
    let own = output.ok().and_then(|output| output.text().trim().parse::<IpAddr>().ok());
    own.map_or_else(|| address.to_owned(), |ip| ip.to_string())
}
