//! Decides whether a new rule takes effect beside the rules that a firewall already has. Has no I/O.
//!
//! ufw applies the first matching rule, and new rules come last. firewalld sends a packet to the zone of its source if
//! there is one, and applies that zone's rejections first.

use ipnet::IpNet;
use quorate_rules::hosts::firewall::{BLOCKLISTS, Rule, Ruleset};
use std::net::IpAddr;

#[derive(Default)]
pub(super) struct Existing(pub Ruleset);

pub(super) struct Obstacle<'a> {
    pub rule: &'a str,
    /// Whether it certainly blocks the whole source.
    pub is_total: bool,
}

pub(super) fn network(text: &str) -> Option<IpNet> {
    text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()
}

fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

impl Existing {
    /// The zones that sources are bound to, with those networks that overlap `source`.
    fn bindings(&self, source: IpNet) -> impl Iterator<Item = (&str, IpNet)> {
        let all = self.0.bindings.iter().filter_map(|(zone, bound)| Some((zone.as_str(), network(bound)?)));
        all.filter(move |(_, bound)| overlap(bound, &source))
    }

    /// The zones that need a rule for `source`, besides the zone of the interface.
    pub fn zones_of(&self, source: &IpNet) -> impl Iterator<Item = &str> {
        self.bindings(*source).map(|(zone, _)| zone).filter(|zone| !BLOCKLISTS.contains(zone))
    }

    /// The worst rule that comes before a new one.
    pub fn obstacle(&self, interface_zone: &str, port: u16, source: &IpNet) -> Option<Obstacle<'_>> {
        let bindings = Vec::from_iter(self.bindings(*source));
        let is_bound = bindings.iter().any(|(_, bound)| bound.contains(source));
        let matches = self.0.rules.iter().filter_map(|rule| {
            let zone = rule.earlier_in.as_deref()?;
            let by_source =
                bindings.iter().filter(|(other, _)| *other == zone).map(|(_, bound)| bound.contains(source));
            let is_whole_source = by_source.chain((zone == interface_zone && !is_bound).then_some(true)).max()?;
            Some((rule, covers(rule, port, source)? && is_whole_source))
        });

        let before_allowed = matches.take_while(|(rule, is_total)| !(rule.accepts && *is_total));
        let obstacles = before_allowed.filter(|(rule, _)| !rule.accepts);
        obstacles
            .map(|(rule, is_total)| Obstacle { rule: &rule.text, is_total })
            .max_by_key(|obstacle| obstacle.is_total)
    }
}

/// `None` if the rule matches no packet of `source`, and otherwise whether it matches all.
fn covers(rule: &Rule, port: u16, source: &IpNet) -> Option<bool> {
    let (some, all) = match rule.sources.first().and_then(|own| network(own)) {
        Some(own) if rule.excludes_sources => (!own.contains(source), !overlap(&own, source)),
        own => own.or(network(rule.family)).map_or((true, true), |own| (overlap(&own, source), own.contains(source))),
    };
    (some && (!rule.has_ports() || rule.names_port(port))).then_some(all && !rule.is_conditional)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_rejections_are_obstacles() {
        const DENY: &str = "ufw deny any 2000:3000 0.0.0.0/0 any 0.0.0.0/0 in";
        const REJECT: &str = "public (active)\n\trule port port=\"2379\" protocol=\"tcp\" reject";
        for (rules, expected) in [
            (DENY, Some(true)),
            (&format!("ufw allow tcp 2379 0.0.0.0/0 any 10.0.0.0/8 in\n{DENY}"), None),
            (&DENY.replace(" in", " out"), None),
            (&DENY.replace(" in", " in_eth1"), Some(false)),
            ("ufw deny any any 0.0.0.0/0 any 10.0.4.7 in comment=61", Some(false)),
            ("ufw limit tcp 22 0.0.0.0/0 any 0.0.0.0/0 in", None),
            (REJECT, Some(true)),
            (&REJECT.replace("rule", "rule priority=\"9\""), None),
            (&REJECT.replace("rule", "rule source NOT address=\"10.0.0.0/8\""), None),
            (&REJECT.replace("rule", "rule family=\"ipv6\""), None),
            (&REJECT.replace("rule", "rule destination address=\"192.0.2.1\""), Some(false)),
            ("public\n\trule protocol value=\"esp\" drop", None),
            (&format!("internal\n  sources: 10.0.0.0/8\n{REJECT}"), None),
            ("ipset ipset:bad 10.0.0.0/8\ndrop\n  sources: ipset:bad", Some(true)),
        ] {
            let (prefix, zone) = if rules.starts_with("ufw") { ("", "") } else { ("firewalld ", "public") };
            let existing =
                Existing(Ruleset::parse(&String::from_iter(rules.lines().map(|line| format!("{prefix}{line}\n")))));
            let obstacle = existing.obstacle(zone, 2379, &network("10.0.4.0/24").unwrap());
            assert_eq!(obstacle.map(|obstacle| obstacle.is_total), expected, "{rules}");
        }
    }
}
