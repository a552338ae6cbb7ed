//! Selects the firewall rules that can affect etcd, from the output of `iptables-save` and `nft list ruleset`.

use std::collections::{BTreeMap, BTreeSet};

/// An extended regular expression for the candidates, so that a ban list does not cross the network.
pub(super) fn pattern(hosts: &BTreeSet<String>, ports: &BTreeSet<u16>) -> String {
    let terms = hosts.iter().cloned().chain(ports.iter().map(u16::to_string));
    Vec::from_iter(terms.chain(["DROP|REJECT|drop|reject|TCPMSS|maxseg|[0-9][:-][0-9]".to_owned()])).join("|")
}

/// The rules by what they concern. Rules that name only other ports or other single addresses are left out.
pub(super) fn relevant_rules(text: &str, hosts: &BTreeSet<String>, ports: &BTreeSet<u16>) -> BTreeMap<String, String> {
    let mut rules: BTreeMap<String, String> = BTreeMap::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        // A chain's policy ends with its counters.
        let rule = line.split(" [").next().unwrap_or(line).trim();
        let Some(name) = subject(rule, hosts, ports) else { continue };

        let all = rules.entry(name).or_default();
        *all += if all.is_empty() { "" } else { "; " };
        *all += rule;
    }
    rules
}

fn subject(rule: &str, hosts: &BTreeSet<String>, ports: &BTreeSet<u16>) -> Option<String> {
    let words: Vec<&str> =
        rule.split([' ', ',']).map(|word| word.trim_end_matches("/32").trim_end_matches("/128")).collect();
    let covers = |word: &&str, port: u16| {
        let (first, last) = word.split_once([':', '-']).unwrap_or((word, word));
        first
            .parse()
            .ok()
            .zip(last.parse().ok())
            .is_some_and(|(first, last): (u16, u16)| (first..=last).contains(&port))
    };

    if words.iter().any(|word| word.contains("port") && word.len() <= 8) {
        let port = ports.iter().find(|port| words.iter().any(|word| covers(word, **port)));
        return port.map(|port| format!("a rule for port {port}"));
    }
    if let Some(host) = words.iter().find(|word| hosts.contains(**word)) {
        return Some(format!("a rule for {host}"));
    }

    let restricts =
        ["DROP", "REJECT", "drop", "reject", "TCPMSS", "maxseg"].iter().any(|verdict| rule.contains(verdict));
    let is_for_one_address = words.iter().any(|word| word.parse::<std::net::IpAddr>().is_ok());
    (restricts && !is_for_one_address).then(|| "a general rule".to_owned())
}

#[test]
fn only_rules_that_can_affect_etcd_are_kept() {
    let (hosts, ports) = (BTreeSet::from(["10.0.0.2".to_owned()]), BTreeSet::from([2379, 2380]));
    for (rule, expected) in [
        ("-A INPUT -p tcp -m tcp --dport 2380 -j DROP", "a rule for port 2380"),
        ("tcp dport { 22, 2000-2379 } accept", "a rule for port 2379"),
        ("-A INPUT -s 10.0.0.2/32 -j DROP", "a rule for 10.0.0.2"),
        ("-A INPUT -s 10.0.0.0/8 -j REJECT --reject-with icmp-port-unreachable", "a general rule"),
        (":INPUT DROP [17:2380]", "a general rule"),
        (":INPUT ACCEPT [17:2380]", ""),
        ("-A INPUT -p tcp -m tcp --dport 23800 -j DROP", ""),
        ("-A INPUT -s 203.0.113.7/32 -j DROP", ""),
    ] {
        assert_eq!(String::from_iter(relevant_rules(rule, &hosts, &ports).into_keys()), expected, "{rule}");
    }
}
