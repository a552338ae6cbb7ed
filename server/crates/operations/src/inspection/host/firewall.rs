//! A host's firewall rules, and the facts about those that can affect etcd.

use super::redactor::{Facts, optional};
#[cfg(test)]
use super::tests::changes;
use super::{HostInventory, Redactor, Scope, Subject};
use quorate_remote::Host;
use quorate_rules::hosts::firewall::{PortAccess, Rule, Ruleset};
use quorate_rules::monitoring::changes::MISSING;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// `firewall.sh` cuts its output here.
const MAX_LINES: usize = 10_000;

impl HostInventory {
    pub async fn read_kernel_rules(host: &Host, timeout: Duration) -> Option<Ruleset> {
        // Without any host, the sampler would print all elements of large sets.
        let scope = Scope { hosts: ["localhost".into()].into(), ..Scope::default() };
        Self::read(host, scope, &[Subject::KERNEL_RULES], timeout).await.ok()?.kernel_rules()
    }

    /// `None` if the rules were not read, or not all of them.
    pub fn kernel_rules(&self) -> Option<Ruleset> {
        self.all("kernel_rules").next().filter(|text| text.lines().count() < MAX_LINES).map(Ruleset::parse)
    }

    pub fn active_rules(&self) -> Ruleset {
        Ruleset::parse(self.get("active_rules"))
    }

    pub fn saved_rules(&self) -> Ruleset {
        Ruleset::parse(self.get("saved_rules"))
    }

    /// The rules of ufw or firewalld.
    pub fn managed_rules(&self) -> Ruleset {
        Ruleset::parse(self.get("managed_rules"))
    }

    pub fn client_access(&self) -> PortAccess {
        self.active_rules().access(self.scope.client_port, &Vec::from_iter(self.get("clients").lines()))
    }

    pub(super) fn firewall(&self, redactor: Redactor<'_>) -> Option<Facts> {
        let ruleset = self.kernel_rules()?;
        let mut rules: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for rule in &ruleset.rules {
            self.rule_names(rule).into_iter().for_each(|name| rules.entry(name).or_default().push(&rule.text));
        }

        // The members' hosts and ports can change without a rule.
        let hosts = self.scope.hosts.iter().map(|host| format!("a rule for {host}"));
        let mut facts = Facts::new();
        for name in hosts.chain(self.scope.ports.iter().map(|port| format!("a rule for port {port}"))) {
            let value = rules.remove(&name).map_or_else(|| MISSING.to_owned(), |rules| rules.join("; "));
            facts.push(optional(redactor.text(name, &value, "")));
        }
        facts.extend(rules.into_iter().map(|(name, rules)| redactor.text(name, &rules.join("; "), "")));
        Some(facts)
    }

    /// What a rule concerns. It is left out if it names only other ports, or bans other single addresses.
    fn rule_names(&self, rule: &Rule) -> Vec<String> {
        let words = Vec::from_iter(rule.text.split([' ', ',']).map(without_host_prefix));
        let sources = rule.sources.iter().map(|source| without_host_prefix(source));
        let port = self.scope.ports.iter().find(|port| rule.names_port(**port));
        if port.is_none() && rule.has_ports() {
            return Vec::new();
        }

        // A rule for a port does not show the elements of the sets that it uses.
        let addresses: Vec<&str> = match port {
            Some(_) => sources.filter(|source| !words.contains(source)).collect(),
            None => sources.chain(words.iter().copied()).collect(),
        };
        // Any admitted source can be a client's. A zone of firewalld admits its sources with a jump.
        let is_admitted = |address: &str| {
            let is_source = rule.sources.iter().any(|source| without_host_prefix(source) == address);
            let is_whole = address.contains('/') || (rule.accepts && words.contains(&address));
            rule.is_input && !rule.restricts && is_source && is_whole
        };
        let is_relevant = |address: &&str| self.scope.hosts.contains(*address) || is_admitted(address);
        let addresses = BTreeSet::from_iter(addresses.into_iter().filter(is_relevant));
        let mut names = Vec::from_iter(addresses.into_iter().map(|address| format!("a rule for {address}")));
        names.extend(port.map(|port| format!("a rule for port {port}")));

        if names.is_empty() && rule.restricts && !words.iter().any(|word| word.parse::<IpAddr>().is_ok()) {
            names.push("a general rule".into());
        }
        names
    }
}

fn without_host_prefix(address: &str) -> &str {
    address.trim_end_matches("/32").trim_end_matches("/128")
}

#[test]
fn only_rules_that_can_affect_etcd_are_kept() {
    for (rule, expected) in [
        ("-A INPUT -p tcp -m tcp --dport 2380 -j DROP", "a rule for port 2380"),
        ("tcp dport { 22, 2000-2379 } accept", "a rule for port 2379"),
        ("-A INPUT -s 10.0.0.2/32 -j DROP", "a rule for 10.0.0.2"),
        ("-A INPUT -s 10.0.0.0/8 -j REJECT --reject-with icmp-port-unreachable", "a general rule"),
        (":INPUT DROP [17:2380]", "a general rule"),
        (":INPUT ACCEPT [17:2380]", ""),
        ("-A INPUT -p tcp -m tcp --dport 23800 -j DROP", ""),
        ("-A INPUT -s 203.0.113.7/32 -j DROP", ""),
        ("-A POSTROUTING -s 172.18.0.0/16 -j MASQUERADE", ""),
        ("-A OUTPUT -p tcp --sport 2380 -j DROP", "a rule for port 2380"),
        ("*mangle\n-A OUTPUT -p tcp -j TCPMSS --set-mss 500", "a general rule"),
        ("set peers {\nelements = { 10.0.0.2 }\n}\nip saddr @peers accept", "a rule for 10.0.0.2"),
    ] {
        let (hosts, output) = (["10.0.0.2"], format!("kernel_rules={rule}"));
        assert_eq!(changes((&hosts, "kernel_rules="), (&hosts, &output)), expected, "{rule}");
    }
}

#[test]
fn narrowed_subnet_is_a_change_and_a_new_member_is_none() {
    let (one, two): (&[&str], &[&str]) = (&["10.0.0.1"], &["10.0.0.1", "10.0.0.2"]);
    for rules in [
        "kernel_rules=-A INPUT -s 10.0.0.0/24 -j ACCEPT",
        "kernel_rules=ip saddr 10.0.0.0/24 goto filter_IN_trusted",
        "kernel_rules=set lan {\nelements = { 10.0.0.0/24 }\n}\nip saddr @lan tcp dport 2379 accept",
    ] {
        let narrowed = rules.replace("/24", "/29");
        assert_eq!(changes((two, rules), (two, &narrowed)), "a rule for 10.0.0.0/24, a rule for 10.0.0.0/29");
    }

    let rules = "kernel_rules=-A INPUT -s 10.0.0.2/32 -j ACCEPT";
    assert_eq!(changes((one, rules), (two, rules)), "");
    assert_eq!(changes((two, rules), (one, rules)), "");
}
