//! Decides whether a new rule takes effect beside the rules that a firewall already has. Has no I/O.
//!
//! ufw applies the first matching rule, and new rules come last. firewalld sends a packet to the zone of its source if
//! there is one, and applies that zone's rejections first.

use ipnet::IpNet;
use std::net::IpAddr;

pub(super) const SCRIPT: &str = include_str!("existing.sh");
/// The zones in which administrators list unwanted sources.
const BLOCKLISTS: [&str; 2] = ["drop", "block"];

#[derive(Default)]
pub(super) struct Existing {
    /// The zones that sources are bound to.
    bindings: Vec<(String, IpNet)>,
    filters: Vec<Filter>,
}

#[derive(Default)]
struct Filter {
    /// Empty for ufw.
    zone: String,
    text: String,
    allows: bool,
    source: Option<IpNet>,
    is_inverted: bool,
    /// A list of ports and ranges, or `any`.
    ports: String,
    /// Whether it also depends on something else, such as the interface.
    is_conditional: bool,
}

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
    pub fn parse(text: &str) -> Self {
        let (mut existing, mut zone, mut sets) = (Self::default(), "", Vec::new());
        for line in text.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["ufw", ref fields @ ..] => existing.filters.extend(Filter::from_ufw(fields)),
                ["ipset", name, entry] => sets.push((name, entry)),
                ["rule", ..] => existing.filters.extend(Filter::from_rich_rule(zone, line.trim())),
                ["sources:", ref sources @ ..] => {
                    let entries = sets.iter().filter(|(name, _)| sources.contains(name)).map(|(_, entry)| entry);
                    entries
                        .chain(sources)
                        .filter_map(|text| network(text))
                        .for_each(|source| existing.bind(zone, source));
                }
                [name, ..] if line.starts_with(name) => zone = name,
                _ => {}
            }
        }
        existing
    }

    fn bind(&mut self, zone: &str, source: IpNet) {
        self.bindings.push((zone.into(), source));
        if BLOCKLISTS.contains(&zone) {
            let text = format!("source {source} in the zone {zone}");
            self.filters.push(Filter {
                zone: zone.into(),
                text,
                source: Some(source),
                ports: "any".into(),
                ..Filter::default()
            });
        }
    }

    /// The zones that need a rule for `source`, besides the zone of the interface.
    pub fn zones_of(&self, source: &IpNet) -> impl Iterator<Item = &str> {
        let zones = self.bindings.iter().filter(|(_, bound)| overlap(bound, source)).map(|(zone, _)| zone.as_str());
        zones.filter(|zone| !BLOCKLISTS.contains(zone))
    }

    /// The worst rule that comes before a new one.
    pub fn obstacle(&self, interface_zone: &str, port: u16, source: &IpNet) -> Option<Obstacle<'_>> {
        let is_bound = self.bindings.iter().any(|(_, bound)| bound.contains(source));
        let matches = self.filters.iter().filter_map(|filter| {
            let bindings = self.bindings.iter().filter(|(zone, bound)| *zone == filter.zone && overlap(bound, source));
            let by_interface = (filter.zone == interface_zone && !is_bound).then_some(true);
            let is_whole_source = bindings.map(|(_, bound)| bound.contains(source)).chain(by_interface).max()?;
            Some((filter, filter.covers(port, source)? && is_whole_source))
        });

        let before_allowed = matches.take_while(|(filter, is_total)| !(filter.allows && *is_total));
        let obstacles = before_allowed.filter(|(filter, _)| !filter.allows);
        obstacles
            .map(|(filter, is_total)| Obstacle { rule: &filter.text, is_total })
            .max_by_key(|obstacle| obstacle.is_total)
    }
}

impl Filter {
    fn from_ufw(fields: &[&str]) -> Option<Self> {
        let [action, "tcp" | "any", ports, destination, "any", source, ref rest @ ..] = *fields else { return None };
        let direction = rest.iter().rfind(|field| !field.starts_with("comment="))?;

        (direction.starts_with("in") && !action.starts_with("route:")).then(|| Self {
            text: format!("{action} from {source} to port {ports}"),
            allows: action.starts_with("allow"),
            source: network(source),
            ports: ports.into(),
            is_conditional: *direction != "in" || !destination.ends_with("/0") || action.starts_with("limit"),
            ..Self::default()
        })
    }

    fn from_rich_rule(zone: &str, text: &str) -> Option<Self> {
        let value = |name: &str| text.split_once(&format!(" {name}=\""))?.1.split('"').next();
        let has = |words: &[&str]| text.split(' ').any(|word| words.contains(&word));

        let priority: i32 = value("priority").unwrap_or("0").parse().ok()?;
        let allows = priority < 0 && has(&["accept"]);
        let is_earlier = allows || (priority <= 0 && has(&["reject", "drop"]));
        let is_tcp = value("protocol").or(value("protocol value")).is_none_or(|name| name == "tcp")
            && !has(&["icmp-type", "source-port"]);
        let ports = match value("service name") {
            Some("etcd-client") => "2379",
            Some("etcd-server") => "2380",
            Some(_) => return None,
            None => value("port port").unwrap_or("any"),
        };

        let (excluded, family) = (
            value("source NOT address"),
            value("family").map(|name| if name == "ipv6" { "::/0" } else { "0.0.0.0/0" }),
        );
        (is_earlier && is_tcp).then(|| Self {
            zone: zone.into(),
            text: text.into(),
            allows,
            source: value("source address").or(excluded).or(family).and_then(network),
            is_inverted: excluded.is_some(),
            ports: ports.into(),
            is_conditional: has(&["destination"]) || value("ipset").or(value("mac")).is_some(),
        })
    }

    /// `None` if the filter matches no packet of `source`, and otherwise whether it matches all.
    fn covers(&self, port: u16, source: &IpNet) -> Option<bool> {
        let has_port = self.ports.split(',').any(|range| {
            let (first, last) = range.split_once([':', '-']).unwrap_or((range, range));
            range == "any" || (first.parse().ok()..=last.parse().ok()).contains(&Some(port))
        });

        let (some, all) = self.source.map_or((true, true), |own| (overlap(&own, source), own.contains(source)));
        let (some, all) = if self.is_inverted { (!all, !some) } else { (some, all) };
        (has_port && some).then_some(all && !self.is_conditional)
    }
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
            (&format!("internal\n  sources: 10.0.0.0/8\n{REJECT}"), None),
            ("ipset ipset:bad 10.0.0.0/8\ndrop\n  sources: ipset:bad", Some(true)),
        ] {
            let (existing, zone) = (Existing::parse(rules), if rules.starts_with("ufw") { "" } else { "public" });
            let obstacle = existing.obstacle(zone, 2379, &network("10.0.4.0/24").unwrap());
            assert_eq!(obstacle.map(|obstacle| obstacle.is_total), expected, "{rules}");
        }
    }
}
