//! Compares the sources that two sets of firewall rules admit to a port. The order of rules and the jumps between
//! chains are not evaluated: the usual fault is a rule that was never saved.

mod managers;
mod syntax;

pub use managers::BLOCKLISTS;
pub use syntax::{Rule, Ruleset};

use quorate_domain::monitoring::diagnosis::FirewallTool;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Loopback, and the interfaces that come and go with containers and virtual machines.
const LOCAL_INTERFACES: [&str; 9] = ["lo", "docker", "br-", "veth", "cni", "cali", "podman", "virbr", "lx"];

/// A host's firewall, as far as it concerns one TCP port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortAccess {
    pub port: u16,
    /// Whether a source without a rule is shut out.
    filters: bool,
    by_port: BTreeSet<Source>,
    /// The sources that may use every port.
    trusted: BTreeSet<Source>,
    /// The addresses that are known to use the port.
    users: BTreeSet<Source>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Source {
    Anyone,
    /// An address, a network or a range.
    Addresses(String),
    Interface(String),
    /// A host name, or a set without known elements.
    Unknown,
}

#[derive(Debug, PartialEq, Eq)]
pub enum RuleLoss {
    /// Names the sources and the port.
    Closes(String),
    Opens,
}

impl Source {
    fn parse(text: &str) -> Self {
        match address_range(text) {
            Some(_) if text.ends_with("/0") => Self::Anyone,
            Some(_) => Self::Addresses(text.to_owned()),
            None => Self::Unknown,
        }
    }

    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Anyone, _) | (_, Self::Unknown) => true,
            (Self::Addresses(outer), Self::Addresses(inner)) => address_range(outer)
                .zip(address_range(inner))
                .is_some_and(|(outer, inner)| outer.0 <= inner.0 && inner.1 <= outer.1),
            _ => self == other,
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Anyone | Self::Unknown => "other hosts".into(),
            Self::Addresses(text) => text.clone(),
            Self::Interface(name) => format!("the interface {name}"),
        }
    }
}

/// The first and the last address, with IPv4 mapped into IPv6.
fn address_range(text: &str) -> Option<(u128, u128)> {
    let number = |text: &str| match text.parse::<IpAddr>().ok()? {
        IpAddr::V4(address) => Some((address.to_ipv6_mapped().to_bits(), 32_u32)),
        IpAddr::V6(address) => Some((address.to_bits(), 128)),
    };
    if let Some((address, prefix)) = text.split_once('/') {
        let (address, bits) = number(address)?;
        let host_mask = u128::MAX.checked_shr(128 - bits.checked_sub(prefix.parse().ok()?)?).unwrap_or(0);
        return Some((address & !host_mask, address | host_mask));
    }

    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some((number(first)?.0, number(last)?.0))
}

fn includes_port(text: &str, port: u16) -> bool {
    let (first, last) = text.split_once(['-', ':']).unwrap_or((text, text));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) => (first..=last).contains(&port),
        _ => matches!((text, port), ("etcd-client", 2379) | ("etcd-server", 2380) | ("etcd", _)),
    }
}

impl Ruleset {
    pub fn access(&self, port: u16, users: &[&str]) -> PortAccess {
        let users = users.iter().map(|user| Source::parse(user)).collect();
        let mut access = PortAccess { port, users, ..PortAccess::default() };
        self.rules.iter().filter(|rule| rule.is_decisive).for_each(|rule| access.add(rule));
        access
    }

    /// The tool whose chains drop incoming packets of the `family`, which is `ip` or `ip6`.
    pub fn dropping_tool(mut self, family: &str) -> Option<FirewallTool> {
        let mut reached = vec!["INPUT".to_owned()];
        while let Some(name) = reached.pop() {
            let chain = self.chains.remove(&[family.into(), "*filter".into(), name]).unwrap_or_default();
            if chain.drops {
                return Some(FirewallTool::Iptables);
            }
            reached.extend(chain.targets);
        }

        // nft parses its arguments again, so quoting for the shell is not enough.
        let is_plain = |name: &String| name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
        self.chains.retain(|key, chain| {
            chain.has_input_hook
                && chain.drops
                && [family, "inet"].contains(&key[0].as_str())
                && key.iter().all(is_plain)
        });
        (!self.chains.is_empty()).then(|| FirewallTool::Nftables(self.chains.into_keys().collect()))
    }
}

impl PortAccess {
    fn add(&mut self, rule: &Rule) {
        let names_port = rule.ports.iter().any(|text| includes_port(text, self.port));
        if !names_port && !rule.ports.is_empty() {
            return;
        }

        // A rule that drops some sources is a ban. One that drops all others admits the sources that it names.
        let is_general = rule.sources.is_empty() && (names_port || rule.interfaces.is_empty());
        self.filters |= !rule.accepts && (is_general || rule.excludes_sources);
        if rule.accepts == rule.excludes_sources {
            return;
        }

        let admitted = if names_port { &mut self.by_port } else { &mut self.trusted };
        if !rule.sources.is_empty() {
            admitted.extend(rule.sources.iter().map(|text| Source::parse(text)));
        } else if !rule.interfaces.is_empty() {
            let is_external = |name: &&String| !LOCAL_INTERFACES.iter().any(|prefix| name.starts_with(prefix));
            admitted.extend(rule.interfaces.iter().filter(is_external).cloned().map(Source::Interface));
        } else if names_port {
            admitted.insert(Source::Anyone);
        }
    }

    fn admitted(&self) -> impl Iterator<Item = &Source> {
        self.by_port.union(&self.trusted)
    }

    /// Names the sources that these rules admit and `after` does not, and the port.
    pub fn lost_in(&self, after: &Self) -> Option<String> {
        let needed: Vec<&Source> = match self.filters {
            _ if !after.filters => return None,
            true => self.admitted().collect(),
            // A firewall that starts is meant to shut out some hosts, so only the known users count.
            false if after.admitted().any(|source| matches!(source, Source::Interface(_))) => return None,
            false if after.admitted().next().is_none() => vec![&Source::Anyone],
            false => self.users.iter().collect(),
        };

        let lost = needed.into_iter().filter(|source| !after.admitted().any(|other| other.covers(source)));
        let names: Vec<String> = lost.take(10).map(Source::name).collect();
        (!names.is_empty()).then(|| format!("{} to port {}", names.join(", "), self.port))
    }

    /// Predicts a boot that loads `saved`. Doubtful cases are left to the comparison after the boot.
    pub fn loss_at_boot(mut self, saved: &Self) -> Option<RuleLoss> {
        if !saved.filters {
            let is_restricted = !self.by_port.is_empty() && !self.by_port.contains(&Source::Anyone);
            return (self.filters && is_restricted).then_some(RuleLoss::Opens);
        }
        if saved.admitted().any(|source| *source == Source::Unknown) {
            return None;
        }

        // A VPN and other services add their own rules when they start.
        self.trusted.retain(|source| self.users.iter().any(|user| *user != Source::Unknown && source.covers(user)));
        self.lost_in(saved).map(RuleLoss::Closes)
    }
}

#[cfg(test)]
mod tests;
