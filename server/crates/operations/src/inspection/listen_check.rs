//! Checks that etcd could bind the additional listeners of a planned configuration. A trial start cannot show this,
//! because it has its own network. The client and peer ports have their own checks.

use crate::error::CallError;
use crate::inspection::host::{HostInventory, Scope, Subject};
use crate::plan::config::MemberConfig;
use quorate_domain::names::split_url;
use quorate_remote::Host;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

pub(crate) const SETTINGS: [&str; 2] = ["listen-metrics-urls", "listen-client-http-urls"];
pub(crate) const ADVICE: &str = "Free the port, or use an address and a port that are available on every member's host";

const TIMEOUT: Duration = Duration::from_secs(30);

/// Why etcd could not listen on `host`. The process `replaced_pid` stops first, so its ports count as free.
pub(crate) async fn conflict(
    host: &Host,
    config: &MemberConfig,
    replaced_pid: Option<u32>,
) -> Result<Option<String>, CallError> {
    let lists: Vec<_> = SETTINGS.iter().filter_map(|name| Some((*name, config.get(name)?))).collect();
    if lists.is_empty() || config.has_own_network() {
        return Ok(None);
    }

    let inventory = HostInventory::read(host, Scope::default(), &[Subject::SOCKETS], TIMEOUT).await?;
    if inventory.has("no_sockets") {
        return Err("ss or ip is not installed, or has failed".into());
    }
    Ok(lists.iter().find_map(|(name, list)| {
        let reason = list.split(',').find_map(|url| bind_error(url.trim(), &inventory, replaced_pid))?;
        Some(format!("{name} cannot be used, because {reason}"))
    }))
}

fn bind_error(url: &str, inventory: &HostInventory, replaced_pid: Option<u32>) -> Option<String> {
    let (address, port) = split_url(url).ok().filter(|_| url.starts_with("http"))?;
    let (ip, bindable) = (parse_address(&address)?, inventory.bindable_addresses());
    if !(ip.is_loopback() || ip.is_unspecified() || bindable.is_empty() || bindable.contains(&ip)) {
        return Some(format!("the host does not have the address {ip}"));
    }

    // ss prints a wildcard of both IP versions as `*`. A wildcard of etcd always covers both.
    let covers = |other: IpAddr| other == ip || (other.is_unspecified() && other.is_ipv4() == ip.is_ipv4());
    let overlaps = |other: &str| ip.is_unspecified() || other == "*" || parse_address(other).is_some_and(covers);
    let [_, others] = inventory.listeners(replaced_pid.unwrap_or(0));
    let other = others.iter().find(|other| other.port == port && overlaps(&other.address))?;
    Some(format!("{} is using port {port}", other.process))
}

fn parse_address(text: &str) -> Option<IpAddr> {
    match text.split('%').next()?.trim_matches(['[', ']']) {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        address => address.parse::<IpAddr>().ok().map(|ip| ip.to_canonical()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTENERS: &str = r#"LISTEN 0 4096 127.0.0.1:2381 0.0.0.0:* users:(("etcd",pid=7,fd=9))
LISTEN 0 4096 *:9100 *:* users:(("node_exporter",pid=71,fd=3))
LISTEN 0 128 0.0.0.0:22 0.0.0.0:* users:(("sshd",pid=8,fd=3))
LISTEN 0 50 [::ffff:127.0.0.1]:8080 *:* users:(("java",pid=9,fd=3))
LISTEN 0 4096 127.0.0.53%lo:53 0.0.0.0:*"#;

    #[test]
    fn listener_needs_an_address_of_the_host_and_a_port_that_is_free_there() {
        let output = format!("listeners={LISTENERS}\0bindable=2: eth0    inet 10.0.0.11/24 scope global eth0");
        let host = HostInventory::parse(Scope::default(), &output);
        for (endpoint, expected) in [
            ("10.0.0.11:9100", Some("node_exporter is using port 9100")),
            ("10.0.0.11:22", Some("sshd is using port 22")),
            ("localhost:8080", Some("java is using port 8080")),
            ("0.0.0.0:53", Some("another process is using port 53")),
            ("10.0.0.1:2381", Some("the host does not have the address 10.0.0.1")),
            ("10.0.0.11:8080", None),
            ("[::1]:22", None),
            ("0.0.0.0:100", None),
            ("0.0.0.0:2381", None),
        ] {
            assert_eq!(bind_error(&format!("http://{endpoint}"), &host, Some(7)).as_deref(), expected, "{endpoint}");
        }
        assert_eq!(bind_error("http://0.0.0.0:2381", &host, None).as_deref(), Some("etcd is using port 2381"));

        let with_nonlocal_bind = HostInventory::parse(Scope::default(), "listeners=");
        assert_eq!(bind_error("http://10.0.0.1:2381", &with_nonlocal_bind, None), None);
    }
}
