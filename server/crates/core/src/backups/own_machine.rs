//! Whether backup storage is on the console's own machine.

use crate::blocking::blocking;
use quorate_operations::planner::route;
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::time::timeout;
use url::Url;

/// Every overview asks, and a lookup can take a second.
const MAX_AGE: Duration = Duration::from_mins(10);
/// A network file system can hang.
const STAT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct OwnMachine {
    answers: Mutex<HashMap<String, (Instant, bool)>>,
}

impl OwnMachine {
    pub(super) async fn serves(&self, endpoint: &str) -> bool {
        let Ok(url) = Url::parse(endpoint) else { return false };
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let lookup = async { route::lookup(host).await.iter().flat_map(|address| address.parse()).any(is_own_address) };
        self.cached(host, lookup).await
    }

    /// Whether `directory` shares its file system with the data directory or the operating system.
    pub(super) async fn has_on_its_disk(&self, directory: &str, data_dir: &Path) -> bool {
        let paths = [PathBuf::from(directory), data_dir.to_owned(), PathBuf::from("/")];
        let compare = blocking(move || {
            let [device, own @ ..] = paths.map(|path| path.metadata().ok().map(|metadata| metadata.dev()));
            device.is_some() && own.contains(&device)
        });
        self.cached(directory, async { matches!(timeout(STAT_TIMEOUT, compare).await, Ok(Ok(true))) }).await
    }

    async fn cached(&self, place: &str, is_own: impl Future<Output = bool>) -> bool {
        let mut answers = self.answers.lock().await;
        answers.retain(|_, (at, _)| at.elapsed() < MAX_AGE);
        if let Some((_, is_own)) = answers.get(place) {
            return *is_own;
        }
        let is_own = is_own.await;
        answers.insert(place.to_owned(), (Instant::now(), is_own));
        is_own
    }
}

/// Sends no packet. A bind alone proves nothing, because hosts with a floating address set `ip_nonlocal_bind`.
fn is_own_address(ip: IpAddr) -> bool {
    // IPv4 refuses to connect from a foreign address. IPv6 selects the destination as the source if it is local.
    let source = if ip.is_ipv4() { ip } else { Ipv6Addr::UNSPECIFIED.into() };
    let reaches_itself = |socket: UdpSocket| {
        socket.connect((ip, 9))?;
        Ok(socket.local_addr()?.ip() == socket.peer_addr()?.ip())
    };
    ip.is_loopback() || UdpSocket::bind((source, 0)).and_then(reaches_itself).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::OwnMachine;

    #[tokio::test]
    async fn own_endpoints_are_recognized_with_and_without_a_port() {
        let machine = OwnMachine::default();
        for endpoint in ["http://127.0.1.1:9000", "https://LOCALHOST/", "http://[::1]:9000/", "http://0.0.0.0"] {
            assert!(machine.serves(endpoint).await, "{endpoint}");
        }
        for endpoint in ["", "http://203.0.113.7:9000", "https://[2001:db8::7]"] {
            assert!(!machine.serves(endpoint).await, "{endpoint}");
        }
    }
}
