//! Decides on which host a Patroni node runs.

use quorate_domain::clusters::patroni::PatroniNode;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::is_loopback;
use std::collections::{BTreeMap, BTreeSet};

/// Where a node runs, as seen from one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    Here,
    /// On another registered host.
    Elsewhere,
    /// The node could run on any host, for example in a container or behind NAT.
    Unknown,
}

/// The evidence from one host. Names are resolved there, because the console's DNS can differ.
#[derive(Clone, Debug, Default)]
pub struct HostLookup {
    /// The age of the oldest Patroni process in seconds; `None` if none runs.
    pub patroni_age: Option<u64>,
    /// The host's own names and addresses, in lowercase.
    pub own: BTreeSet<String>,
    /// The addresses of each DNS name.
    pub resolved: BTreeMap<String, BTreeSet<String>>,
}

impl HostLookup {
    /// `registered` has the names and addresses of all registered hosts, in lowercase.
    pub fn place(&self, node: &PatroniNode, registered: &BTreeSet<String>) -> Placement {
        let advertised: Vec<&String> = node.addresses.iter().filter(|address| !is_loopback(address)).collect();
        let resolved = advertised.iter().filter_map(|name| self.resolved.get(*name)).flatten();
        let addresses: Vec<String> =
            advertised.iter().copied().chain(resolved).map(|address| address.to_ascii_lowercase()).collect();

        // The node's name is only a convention, so its addresses decide first.
        for evidence in [addresses, vec![node.name.to_ascii_lowercase()]] {
            // Debian resolves a host's own name to 127.0.1.1.
            if evidence.iter().any(|address| self.own.contains(address) || is_loopback(address)) {
                return Placement::Here;
            }
            if evidence.iter().any(|address| registered.contains(address)) {
                return Placement::Elsewhere;
            }
        }
        Placement::Unknown
    }
}

/// The age of the node's Patroni process in seconds, if one of the hosts has shown it. Nothing in etcd shows a restart:
/// Patroni also takes a new lease when its `ttl` changes or the lease has expired, and has none on the v2 API.
pub fn process_age(node: &PatroniNode, lookups: &[HostLookup], registered: &BTreeSet<String>) -> Option<u64> {
    let own = lookups.iter().filter(|lookup| lookup.place(node, registered) == Placement::Here);
    own.filter_map(|lookup| lookup.patroni_age).max()
}

/// Whether the node has a name or an address of `host`. This contacts no host, so it is a hint, not a safety check.
pub fn resembles_host(node: &PatroniNode, host: &HostSummary) -> bool {
    let reported = host.facts.iter().flat_map(|facts| facts.addresses.iter().chain([&facts.hostname]));
    let mut own = reported.chain([&host.address, &host.name]).filter(|name| !is_loopback(name));
    own.any(|name| node.addresses.iter().chain([&node.name]).any(|other| other.eq_ignore_ascii_case(name)))
}

#[cfg(test)]
mod tests {
    use super::Placement::{Elsewhere, Here, Unknown};
    use super::*;

    fn set(items: &str) -> BTreeSet<String> {
        items.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn process_age_comes_only_from_the_host_of_the_node() {
        let host = |own, patroni_age| HostLookup { patroni_age, own: set(own), ..HostLookup::default() };
        let lookups = [host("db1", Some(900)), host("db2", Some(5)), host("db3", None)];
        let age = |name: &str| {
            process_age(&PatroniNode { name: name.into(), ..Default::default() }, &lookups, &set("db1 db2 db3"))
        };
        assert_eq!(["db1", "db2", "db3", "db4"].map(age), [Some(900), Some(5), None, None]);
    }

    #[test]
    fn node_is_placed_by_its_addresses_and_then_by_its_name() {
        let dns = [
            ("a.test", "fd00::9 10.0.0.1"),
            ("b.test", "10.0.0.2"),
            ("me.test", "127.0.1.1"),
            ("nat.test", "10.9.9.9"),
        ];
        let resolved = dns.into_iter().map(|(name, addresses)| (name.to_owned(), set(addresses))).collect();
        let lookup = HostLookup { patroni_age: None, own: set("db1 10.0.0.1"), resolved };

        for (name, address, expected) in [
            ("pg", "10.0.0.1", Here),
            ("pg", "DB1", Here),
            ("pg", "a.test", Here),
            ("pg", "me.test", Here),
            ("db1", "nat.test", Here),
            ("db2", "a.test", Here),
            ("pg", "b.test", Elsewhere),
            ("db1", "b.test", Elsewhere),
            ("db2", "127.0.0.1", Elsewhere),
            ("pg", "127.0.0.1", Unknown),
            ("pg", "nat.test", Unknown),
            ("pg", "missing.test", Unknown),
        ] {
            let node = PatroniNode { name: name.into(), addresses: vec![address.into()], ..Default::default() };
            assert_eq!(lookup.place(&node, &set("db1 10.0.0.1 db2 10.0.0.2")), expected, "{name} at {address}");
        }
    }
}
