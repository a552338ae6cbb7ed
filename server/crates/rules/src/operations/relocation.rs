//! Proposes URLs and settings for a member whose host has new IP addresses.

use quorate_domain::names::{is_wildcard, split_url, url_host};
use quorate_domain::operations::membership::{MemberUrls, listen_urls};
use std::collections::BTreeMap;
use std::net::IpAddr;

type Settings = BTreeMap<String, String>;

const PEER_LISTEN_SETTING: &str = "listen-peer-urls";
const CLIENT_LISTEN_SETTING: &str = "listen-client-urls";
const LISTEN_SETTINGS: [&str; 4] =
    [PEER_LISTEN_SETTING, CLIENT_LISTEN_SETTING, "listen-client-http-urls", "listen-metrics-urls"];

/// The current IP addresses of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNetwork {
    /// Empty if they are unknown, or if the host can listen on any address.
    pub addresses: Vec<IpAddr>,
    /// The address that the console connects to, unless it uses a name.
    pub ssh: Option<IpAddr>,
}

impl HostNetwork {
    fn lacks_address(&self, ip: IpAddr) -> bool {
        !self.addresses.is_empty() && !ip.is_loopback() && !ip.is_unspecified() && !self.addresses.contains(&ip)
    }

    /// Whether the host had the address `ip` and lost it. A NAT address is also absent from the host, but etcd does not
    /// listen on it, so the listen URLs distinguish the two cases.
    fn has_lost_address(&self, ip: IpAddr, peer_url: &str, settings: &Settings) -> bool {
        let is_bound =
            LISTEN_SETTINGS.into_iter().any(|key| urls_in_setting(settings, key).any(|url| ip_of(url) == Some(ip)));
        // A wildcard listener does not show whether the host ever had `ip`. In that case, assume that there is no NAT
        // if the console's SSH address is one of the host's own addresses.
        let listens_on_wildcard = urls_in_setting(settings, PEER_LISTEN_SETTING)
            .any(|url| split_url(url).is_ok_and(|(host, _)| host.is_empty() || is_wildcard(&host)));
        let is_direct = self.ssh.is_some_and(|ssh| self.addresses.contains(&ssh));
        self.lacks_address(ip) && (is_bound || (listens_on_wildcard && is_direct && ip_of(peer_url) == Some(ip)))
    }

    /// Whether the member cannot rejoin after a restart, because its peers cannot connect to it.
    pub fn is_member_isolated(&self, peer_url: &str, settings: &Settings) -> bool {
        let urls = urls_in_setting(settings, PEER_LISTEN_SETTING).chain([peer_url]);
        urls.filter_map(ip_of).any(|ip| self.has_lost_address(ip, peer_url, settings))
    }

    /// The address that replaces `lost`, preferably in the same subnet. If there are several candidates, returns the
    /// SSH address, or fails if the SSH address is not among them.
    fn replacement_address(&self, lost: IpAddr) -> Result<IpAddr, String> {
        let is_usable = |ip: &IpAddr| match ip {
            IpAddr::V4(ip) => lost.is_ipv4() && !ip.is_loopback() && !ip.is_link_local(),
            IpAddr::V6(ip) => lost.is_ipv6() && !ip.is_loopback() && !ip.is_unicast_link_local(),
        };
        let mut candidates: Vec<IpAddr> = self.addresses.iter().copied().filter(is_usable).collect();
        if candidates.iter().any(|ip| share_subnet(*ip, lost)) {
            candidates.retain(|ip| share_subnet(*ip, lost));
        }
        match candidates.as_slice() {
            [only] => Ok(*only),
            several => {
                self.ssh.filter(|ssh| several.contains(ssh)).ok_or_else(|| self.describe_unassigned_address(lost))
            }
        }
    }

    fn describe_unassigned_address(&self, ip: IpAddr) -> String {
        let present: Vec<String> =
            self.addresses.iter().filter(|ip| !ip.is_loopback()).map(IpAddr::to_string).collect();
        format!("{ip} is not assigned to the host, which has: {}", present.join(", "))
    }

    /// Completes the `requested` URLs. An omitted URL is the `old` one, with a new address if the host lost its address.
    pub fn propose_urls(
        &self,
        old: &MemberUrls,
        requested: Option<&MemberUrls>,
        settings: &Settings,
    ) -> Result<MemberUrls, String> {
        let choose = |url: &str, requested: Option<&String>| -> Result<String, String> {
            if let Some(requested) = requested.filter(|requested| !requested.is_empty()) {
                return Ok(requested.clone());
            }
            match ip_of(url).filter(|ip| self.has_lost_address(*ip, &old.peer_url, settings)) {
                Some(lost) => with_address(url, self.replacement_address(lost)?),
                None => Ok(url.to_owned()),
            }
        };
        Ok(MemberUrls {
            member: old.member.clone(),
            peer_url: choose(&old.peer_url, requested.map(|urls| &urls.peer_url))?,
            client_url: choose(&old.client_url, requested.map(|urls| &urls.client_url))?,
        })
    }

    /// The settings that move a member from the `old` to the `new` URLs, and replace every listen address that the host
    /// lacks. Empty if the member can start as it is.
    pub fn changed_settings(
        &self,
        old: &MemberUrls,
        new: &MemberUrls,
        settings: &Settings,
    ) -> Result<Vec<(&'static str, Option<String>)>, String> {
        let mut changes = Vec::new();
        for key in LISTEN_SETTINGS {
            let current = urls_in_setting(settings, key).collect::<Vec<_>>().join(",");
            let moved = match key {
                PEER_LISTEN_SETTING if old.peer_url != new.peer_url => {
                    listen_urls(&current, &old.peer_url, &new.peer_url)?
                }
                CLIENT_LISTEN_SETTING if old.client_url != new.client_url => {
                    listen_urls(&current, &old.client_url, &new.client_url)?
                }
                _ => current.clone(),
            };
            let mut urls: Vec<String> = Vec::new();
            for url in moved.split(',') {
                let url = self.relocate_listen_url(url, old, new)?;
                if !urls.contains(&url) {
                    urls.push(url);
                }
            }
            let urls = urls.join(",");
            if urls != current {
                changes.push((key, Some(urls)));
            }
        }
        if changes.is_empty() && old == new {
            return Ok(changes);
        }
        changes.push(("initial-advertise-peer-urls", Some(new.peer_url.clone())));
        // Keep additional client URLs, such as a DNS name.
        let is_kept = |url: &&str| {
            *url != old.client_url.as_str()
                && *url != new.client_url.as_str()
                && !ip_of(url).is_some_and(|ip| self.has_lost_address(ip, &old.peer_url, settings))
        };
        let others = urls_in_setting(settings, "advertise-client-urls").filter(is_kept);
        let advertised: Vec<&str> = std::iter::once(new.client_url.as_str()).chain(others).collect();
        changes.push(("advertise-client-urls", Some(advertised.join(","))));
        Ok(changes)
    }

    /// Moves a listen URL to a local address if the host lacks its address.
    fn relocate_listen_url(&self, url: &str, old: &MemberUrls, new: &MemberUrls) -> Result<String, String> {
        let Some(lost) = ip_of(url).filter(|ip| self.lacks_address(*ip)) else { return Ok(url.to_owned()) };
        let moves = [(&old.peer_url, &new.peer_url), (&old.client_url, &new.client_url)];
        if moves.iter().any(|(_, to)| ip_of(to) == Some(lost)) {
            return Err(self.describe_unassigned_address(lost));
        }
        let chosen = moves.iter().filter(|(from, _)| ip_of(from) == Some(lost)).find_map(|(_, to)| ip_of(to));
        match chosen.filter(|ip| !self.lacks_address(*ip)) {
            Some(ip) => with_address(url, ip),
            None => with_address(url, self.replacement_address(lost)?),
        }
    }
}

fn urls_in_setting<'a>(settings: &'a Settings, key: &str) -> impl Iterator<Item = &'a str> {
    settings.get(key).into_iter().flat_map(|urls| urls.split(',')).map(str::trim)
}

fn ip_of(url: &str) -> Option<IpAddr> {
    split_url(url).ok()?.0.parse().ok()
}

fn with_address(url: &str, ip: IpAddr) -> Result<String, String> {
    let (_, port) = split_url(url)?;
    let scheme = url.split_once("://").map_or("http", |(scheme, _)| scheme);
    Ok(format!("{scheme}://{}:{port}", url_host(&ip.to_string())))
}

/// Whether two addresses are in the same subnet, assuming the most common prefix lengths: /24 and /64.
fn share_subnet(a: IpAddr, b: IpAddr) -> bool {
    match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => a.octets()[..3] == b.octets()[..3],
        (IpAddr::V6(a), IpAddr::V6(b)) => a.segments()[..4] == b.segments()[..4],
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(addresses: &str, ssh: &str) -> HostNetwork {
        let addresses = addresses.split_whitespace().map(|ip| ip.parse().expect("an address")).collect();
        HostNetwork { addresses, ssh: ssh.parse().ok() }
    }

    fn urls(host: &str) -> MemberUrls {
        let url = |port: u16| format!("http://{host}:{port}");
        MemberUrls { member: "m1".into(), peer_url: url(2380), client_url: url(2379) }
    }

    fn listening_on(host: &str) -> Settings {
        Settings::from([
            (PEER_LISTEN_SETTING.to_owned(), format!("http://{host}:2380")),
            (CLIENT_LISTEN_SETTING.to_owned(), format!("http://{host}:2379,http://localhost:2379")),
            ("listen-metrics-urls".to_owned(), format!("http://{host}:2381")),
        ])
    }

    #[test]
    fn relocation_proposes_a_new_address_only_if_the_host_no_longer_has_the_old_address() {
        for (addresses, ssh, listen, expected) in [
            ("10.0.0.1 10.0.0.2", "10.0.0.2", "10.0.0.1", Some("10.0.0.1")),
            ("", "10.0.0.2", "10.0.0.1", Some("10.0.0.1")),
            ("127.0.0.1 10.9.0.1 fe80::1", "db1", "10.0.0.1", Some("10.9.0.1")),
            ("10.9.0.1 172.17.0.1", "10.9.0.1", "10.0.0.1", Some("10.9.0.1")),
            ("10.0.0.7 192.168.0.1", "192.168.0.1", "10.0.0.1", Some("10.0.0.7")),
            ("10.9.0.1 172.17.0.1", "db1", "10.0.0.1", None),
            ("10.9.0.1", "10.9.0.1", "0.0.0.0", Some("10.9.0.1")),
            // Behind NAT.
            ("10.9.0.1", "10.0.0.1", "0.0.0.0", Some("10.0.0.1")),
            ("10.9.0.1", "10.9.0.1", "10.9.0.1", Some("10.0.0.1")),
        ] {
            let (network, old, settings) = (network(addresses, ssh), urls("10.0.0.1"), listening_on(listen));
            assert_eq!(
                network.propose_urls(&old, None, &settings).ok(),
                expected.map(urls),
                "{addresses} {ssh} {listen}"
            );
            assert_eq!(network.is_member_isolated(&old.peer_url, &settings), expected != Some("10.0.0.1"));
        }
    }

    #[test]
    fn relocation_rewrites_all_url_settings_to_the_requested_address_if_the_host_has_it() {
        let (network, old) = (network("10.0.0.2 10.0.0.3", "10.0.0.2"), urls("10.0.0.1"));
        let settings = listening_on("10.0.0.1");
        let new = network.propose_urls(&old, Some(&urls("10.0.0.3")), &settings).expect("URLs");
        let changes = network.changed_settings(&old, &new, &settings).expect("settings");
        let values: Vec<String> = changes.into_iter().filter_map(|(_, value)| value).collect();
        assert_eq!(values.len(), 5);
        assert!(values.iter().all(|value| value.starts_with("http://10.0.0.3:")), "{values:?}");
        let error = network.changed_settings(&old, &urls("10.0.0.9"), &settings).expect_err("a foreign address");
        assert!(error.starts_with("10.0.0.9 is not assigned"), "{error}");
        assert_eq!(network.changed_settings(&new, &new, &listening_on("10.0.0.3")), Ok(Vec::new()));
    }

    #[test]
    fn relocation_keeps_advertised_urls_that_use_a_host_name_and_updates_the_listen_urls() {
        let (network, old, settings) = (network("10.0.0.2", "db1"), urls("db1"), listening_on("10.0.0.1"));
        assert_eq!(network.propose_urls(&old, None, &settings), Ok(old.clone()));
        let changes = network.changed_settings(&old, &old, &settings).expect("settings");
        assert_eq!(changes[0], (PEER_LISTEN_SETTING, Some("http://10.0.0.2:2380".to_owned())));
    }
}
