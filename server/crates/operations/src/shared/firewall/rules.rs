//! The firewall rules of a member, and the actions that change them. Has no I/O.

use super::existing::{Existing, network};
use crate::plan::effect::{Action, Run};
use crate::plan::steps::{HOST_DIR, ReversibleActions};
use std::collections::{BTreeMap, BTreeSet};

const SCRIPT: &str = include_str!("rules.sh");

/// A port, and an address or network that may connect to it.
pub(super) type Rule = (u16, String);

/// An address or a network in the form in which the firewalls list it.
pub(super) fn parse_source(text: &str) -> Option<String> {
    let network = network(text)?.trunc();
    let is_address = network.prefix_len() == network.max_prefix_len();
    Some(if is_address { network.addr().to_string() } else { network.to_string() })
}

/// Keeps a member's ledger and its copies when its data directory changes.
pub(crate) fn rename_ledger(old_data_dir: &str, new_data_dir: &str) -> Action {
    let script = r#"for old in "$1" "$1"@*; do [ ! -d "$old" ] || mv -T -- "$old" "$2${old#"$1"}" || exit; done"#;
    let [old, new] = [old_data_dir, new_data_dir].map(|directory| Ledger::new(directory).directory);
    Run::new(["/bin/sh", "-c", script, "ledger", &old, &new]).into()
}

/// The rules that the console has added for one member.
#[derive(Clone, Default)]
pub(super) struct Ledger {
    pub directory: String,
    /// `ufw`, or `firewalld` and a zone; empty if there is no firewall.
    pub firewall: String,
    pub rules: BTreeSet<Rule>,
    /// Copies of rules for the zones that their sources are bound to, by `firewalld ZONE`. They are in `DIRECTORY@ZONE`.
    pub copies: BTreeMap<String, BTreeSet<Rule>>,
}

impl Ledger {
    /// The data directory distinguishes the members on one host.
    pub fn new(data_dir: &str) -> Self {
        Self { directory: format!("{HOST_DIR}/firewall/{}", data_dir.replace('/', "%")), ..Self::default() }
    }

    /// Adds an entry that `rules.sh` wrote. A copy starts with `@`.
    pub fn add_entry(&mut self, line: &str) -> Option<()> {
        let (rule, firewall) = line.split_once(' ')?;
        let (port, source) = rule.split_once(',')?;
        let rule = (port.trim_start_matches('@').parse().ok()?, parse_source(source)?);
        if port.starts_with('@') {
            self.copies.entry(firewall.into()).or_default().insert(rule);
        } else {
            self.rules.insert(rule);
            self.firewall = firewall.into();
        }
        Some(())
    }

    /// The sources that may connect to the client port only.
    pub fn clients(&self, peer_port: u16) -> impl Iterator<Item = &String> {
        let sources = self.rules.iter().map(|(_, source)| source);
        sources.filter(move |source| !self.rules.contains(&(peer_port, (*source).clone())))
    }

    pub fn open(&self, wanted: &BTreeSet<Rule>, existing: &Existing) -> ReversibleActions {
        let mut copies = BTreeMap::<String, BTreeSet<Rule>>::new();
        for rule in wanted {
            let Some(source) = network(&rule.1) else { continue };
            for firewall in existing.zones_of(&source).map(|zone| format!("firewalld {zone}")) {
                if firewall != self.firewall && self.copies.get(&firewall).is_none_or(|known| !known.contains(rule)) {
                    copies.entry(firewall).or_default().insert(rule.clone());
                }
            }
        }

        let new = Self {
            directory: self.directory.clone(),
            firewall: self.firewall.clone(),
            rules: wanted - &self.rules,
            copies,
        };
        ReversibleActions { actions: new.actions("open", &|_| true), undo: new.actions("close", &|_| true) }
    }

    pub fn close(&self, is_obsolete: impl Fn(&String) -> bool) -> ReversibleActions {
        ReversibleActions { actions: self.actions("close", &is_obsolete), undo: self.actions("open", &is_obsolete) }
    }

    fn actions(&self, verb: &str, is_selected: &dyn Fn(&String) -> bool) -> Vec<Action> {
        let copies = self
            .copies
            .iter()
            .map(|(firewall, rules)| (firewall, firewall.replace("firewalld ", "@").replace('/', "%"), rules));
        let action = |(firewall, suffix, rules): (&String, String, &BTreeSet<Rule>)| {
            let rules: Vec<&Rule> = rules.iter().filter(|(_, source)| is_selected(source)).collect();
            let mut run =
                Run::new(["/bin/sh", "-c", SCRIPT, "firewall", verb, firewall, &format!("{}{suffix}", self.directory)]);
            run.argv.extend(rules.iter().map(|(port, source)| format!("{port},{source}")));
            (!rules.is_empty()).then(|| run.with_timeout(300).into())
        };
        copies.chain([(&self.firewall, String::new(), &self.rules)]).filter_map(action).collect()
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
