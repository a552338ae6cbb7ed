//! Compares readings as a member's profile does.

use super::{HostInventory, Redactor, Scope};
use quorate_rules::monitoring::changes::{Health, Profile, Reading};

/// The names of the changed facts.
pub(super) fn changes_between(before: &Reading, after: &Reading) -> String {
    let mut profile = Profile::default();
    profile.update(before, Health::Well);
    Vec::from_iter(profile.update(after, Health::Well).into_iter().map(|change| change.name)).join(", ")
}

/// Each side has the members' hosts and the output of the samplers.
pub(super) fn changes(before: (&[&str], &str), after: (&[&str], &str)) -> String {
    let read = |(hosts, output): (&[&str], &str)| {
        let scope = Scope {
            hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
            ports: [2379, 2380].into(),
            ..Scope::default()
        };
        let mut reading = Reading::default();
        HostInventory::parse(scope, output).add_facts(&mut reading, Redactor(&str::to_owned));
        reading
    };
    changes_between(&read(before), &read(after))
}
