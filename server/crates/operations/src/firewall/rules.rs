//! The firewall rules of a member, and the actions that change them. Has no I/O.

use crate::effect::{Action, Run};
use crate::steps::{HOST_DIR, ReversibleActions};
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::IpAddr;

const SCRIPT: &str = include_str!("rules.sh");

/// A port, and an address or network that may connect to it.
pub(super) type Rule = (u16, String);

/// An address or a network in the form in which the firewalls list it.
pub(super) fn parse_source(text: &str) -> Option<String> {
    let network = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()?.trunc();
    let is_address = network.prefix_len() == network.max_prefix_len();
    Some(if is_address { network.addr().to_string() } else { network.to_string() })
}

/// The rules that the console has added for one member.
#[derive(Default)]
pub(super) struct Ledger {
    pub directory: String,
    /// `ufw`, or `firewalld` and a zone; empty if there is no firewall.
    pub firewall: String,
    pub rules: BTreeSet<Rule>,
}

impl Ledger {
    /// The data directory distinguishes the members on one host.
    pub fn new(data_dir: &str) -> Self {
        Self { directory: format!("{HOST_DIR}/firewall/{}", data_dir.replace('/', "%")), ..Self::default() }
    }

    /// Adds an entry that `rules.sh` wrote.
    pub fn add_entry(&mut self, line: &str) -> Option<()> {
        let (rule, firewall) = line.split_once(' ')?;
        let (port, source) = rule.split_once(',')?;
        self.rules.insert((port.parse().ok()?, parse_source(source)?));
        self.firewall = firewall.into();
        Some(())
    }

    /// The sources that may connect to the client port only.
    pub fn clients(&self, peer_port: u16) -> impl Iterator<Item = &String> {
        let sources = self.rules.iter().map(|(_, source)| source);
        sources.filter(move |source| !self.rules.contains(&(peer_port, (*source).clone())))
    }

    pub fn open(&self, wanted: &BTreeSet<Rule>) -> ReversibleActions {
        let rules: Vec<&Rule> = wanted.difference(&self.rules).collect();
        ReversibleActions { actions: self.actions("open", &rules), undo: self.actions("close", &rules) }
    }

    pub fn close(&self, is_obsolete: impl Fn(&String) -> bool) -> ReversibleActions {
        let rules: Vec<&Rule> = self.rules.iter().filter(|(_, source)| is_obsolete(source)).collect();
        ReversibleActions { actions: self.actions("close", &rules), undo: self.actions("open", &rules) }
    }

    fn actions(&self, verb: &str, rules: &[&Rule]) -> Vec<Action> {
        let mut run = Run::new(["/bin/sh", "-c", SCRIPT, "firewall", verb, &self.firewall, &self.directory]);
        run.argv.extend(rules.iter().map(|(port, source)| format!("{port},{source}")));
        if rules.is_empty() { Vec::new() } else { vec![run.with_timeout(300).into()] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_is_an_address_or_a_network() {
        for (text, source) in [("10.0.4.7/24", "10.0.4.0/24"), ("10.0.4.7/32", "10.0.4.7"), ("FD00:0::1", "fd00::1")] {
            assert_eq!(parse_source(text).as_deref(), Some(source));
        }
        for text in ["", "any", "db1", "10.0.0.0/33", "10.0.0.1 port 22", "10.0.0.1\" accept"] {
            assert_eq!(parse_source(text), None, "{text}");
        }
    }
}
