//! The event history of a host. Records only changes of lasting interest: trust and settings, reachability, hardware
//! and software. Load and free space are not recorded.

use quorate_domain::hosts::{Contact, Elevation, HostFacts, HostSummary, Trust};
use quorate_domain::operations::host_history::HostEventKind;
use quorate_domain::plural::format_bytes;

/// Returns the events for a change to a host. `ssh_routes` describes the connection before and after the change.
pub fn change_events(before: &HostSummary, after: &HostSummary, ssh_routes: [&str; 2]) -> Vec<(HostEventKind, String)> {
    let mut events = vec![(HostEventKind::Edited, describe_settings_change(before, after, ssh_routes))];
    if before.labels != after.labels {
        events.push((HostEventKind::Labelled, describe_labels(&after.labels)));
    }
    events.extend(trust_change_event(&before.trust, &after.trust));
    events.extend(reachability_event(&before.contact, &after.contact));
    if let (Some(before), Some(after)) = (&before.facts, &after.facts) {
        events.push((HostEventKind::Machine, describe_machine_change(before, after)));
        events.push((HostEventKind::Etcd, describe_etcd_version_change(before, after)));
    }
    events.retain(|(_, text)| !text.is_empty());
    events
}

/// Returns the event for a change of trust state, if there is one.
fn trust_change_event(before: &Trust, after: &Trust) -> Option<(HostEventKind, String)> {
    match (before, after) {
        (Trust::Changed { .. }, Trust::Changed { .. }) => None,
        (_, Trust::Changed { .. }) => {
            Some((HostEventKind::KeyChanged, "Host key changed; connections are blocked".into()))
        }
        (Trust::Changed { pinned, .. }, Trust::Trusted { keys, .. }) if pinned == keys => {
            Some((HostEventKind::KeyBack, "Host presents the trusted key again".into()))
        }
        // A host that is trusted through a CA may change its keys.
        (Trust::Trusted { keys: pinned, ca: old_ca }, Trust::Trusted { keys, ca })
            if old_ca == ca && (ca.is_some() || pinned == keys) =>
        {
            None
        }
        (_, Trust::Trusted { ca: Some(_), .. }) => {
            Some((HostEventKind::Trusted, "Host trusted through a CA certificate".into()))
        }
        (_, Trust::Trusted { keys, .. }) => {
            // ssh prefers the first key. The audit log lists all keys.
            let first = keys.first().map_or("none", |key| key.fingerprint.as_str());
            let more = if keys.len() > 1 { format!(" and {} more", keys.len() - 1) } else { String::new() };
            Some((HostEventKind::Trusted, format!("Host key trusted: {first}{more}")))
        }
        (Trust::Waiting { .. }, Trust::Waiting { .. }) => None,
        (_, Trust::Waiting { .. }) => {
            Some((HostEventKind::Distrusted, "Host key no longer trusted; verification required".into()))
        }
    }
}

/// Returns an event only if the host became unreachable or reachable again.
fn reachability_event(before: &Contact, after: &Contact) -> Option<(HostEventKind, String)> {
    match (before, after) {
        (Contact::Failed { .. }, Contact::Failed { .. }) => None,
        (_, Contact::Failed { reason, .. }) => Some((HostEventKind::Lost, reason.clone())),
        (Contact::Failed { .. }, Contact::Ok { .. }) => Some((HostEventKind::Back, "Host reachable again".into())),
        _ => None,
    }
}

/// Describes changes to the name and connection settings; empty if there are none.
fn describe_settings_change(before: &HostSummary, after: &HostSummary, ssh_routes: [&str; 2]) -> String {
    let mut parts = Vec::new();
    if before.name != after.name {
        parts.push(format!("name {} → {}", before.name, after.name));
    }
    if ssh_routes[0] != ssh_routes[1] {
        parts.push(format!("{} → {}", ssh_routes[0], ssh_routes[1]));
    }
    if before.key != after.key {
        parts.push("SSH key changed".into());
    }
    if before.elevation != after.elevation {
        let description = match after.elevation {
            Elevation::Root => "logs in as root",
            Elevation::Sudo => "uses sudo without a password",
            Elevation::SudoPassword => "uses sudo with a password",
        };
        parts.push(description.into());
    }
    join_as_sentence(&parts)
}

fn describe_labels(after: &[String]) -> String {
    if after.is_empty() { "All labels removed".into() } else { format!("Labels: {}", after.join(", ")) }
}

/// Whether a size changed by more than a few percent. Small differences are noise: kernels reserve varying amounts of
/// memory, and some file systems share space. A size of 0 means unknown.
fn is_significant_resize(before: u64, after: u64) -> bool {
    before != 0 && after != 0 && before.abs_diff(after) > before / 16
}

/// Describes hardware and operating system changes; empty if there are none.
fn describe_machine_change(before: &HostFacts, after: &HostFacts) -> String {
    let mut parts = Vec::new();
    let mut compare = |label: &str, other: &str, to: &str| {
        if other != to {
            let or_none = |text: &str| if text.is_empty() { "none".to_owned() } else { text.to_owned() };
            parts.push(format!("{label} {} → {}", or_none(other), or_none(to)));
        }
    };
    compare("hostname", &before.hostname, &after.hostname);
    compare("operating system", &before.os, &after.os);
    compare("kernel", &before.kernel, &after.kernel);
    compare("architecture", &before.machine, &after.machine);
    compare("CPUs", &before.cpus.to_string(), &after.cpus.to_string());
    if is_significant_resize(before.memory.0, after.memory.0) {
        compare("memory", &format_bytes(before.memory.0), &format_bytes(after.memory.0));
    }
    if is_significant_resize(before.data_size.0, after.data_size.0) {
        compare("data disk", &format_bytes(before.data_size.0), &format_bytes(after.data_size.0));
    }
    let missing = |facts: &HostFacts, other: &HostFacts| -> Vec<String> {
        facts.addresses.iter().filter(|address| !other.addresses.contains(address)).cloned().collect()
    };
    for (addresses, label) in [(missing(after, before), "address added:"), (missing(before, after), "address removed:")]
    {
        parts.extend((!addresses.is_empty()).then(|| format!("{label} {}", addresses.join(", "))));
    }
    join_as_sentence(&parts)
}

/// Describes a change of the installed etcd version; empty if there is none.
fn describe_etcd_version_change(before: &HostFacts, after: &HostFacts) -> String {
    match (before.etcd.binary_version, after.etcd.binary_version) {
        (old, new) if old == new => String::new(),
        (None, Some(new)) => format!("etcd {new} installed"),
        (Some(old), None) => format!("etcd {old} removed"),
        (Some(old), Some(new)) => format!("etcd {old} → {new}"),
        (None, None) => String::new(),
    }
}

/// Joins `parts` into one capitalized sentence.
fn join_as_sentence(parts: &[String]) -> String {
    let text = parts.join("; ");
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::etcd::version::Version;
    use quorate_domain::fixtures;
    use quorate_domain::hosts::HostKey;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::time::Timestamp;

    fn key(n: &str) -> HostKey {
        HostKey { algorithm: "ssh-ed25519".into(), fingerprint: format!("SHA256:{n}"), public_key: n.into() }
    }

    #[test]
    fn history_records_a_new_kernel_but_not_free_space() {
        let before = HostFacts { data_size: JsonU64(20 << 30), ..fixtures::host_facts() };
        let mut after = before.clone();
        after.taken_at = Timestamp(9);
        after.data_free = JsonU64(1);
        after.clock_offset_millis = 800;
        after.memory = JsonU64(before.memory.0 - (1 << 20));
        assert_eq!(describe_machine_change(&before, &after), "");
        after.kernel = "6.1.0-21".into();
        after.data_size = JsonU64(40 << 30);
        after.addresses = vec!["10.77.0.12".into()];
        assert_eq!(
            describe_machine_change(&before, &after),
            "Kernel 6 → 6.1.0-21; data disk 20 GiB → 40 GiB; address added: 10.77.0.12; address removed: \
             10.77.0.11"
        );
        let unknown = HostFacts { data_size: JsonU64(0), ..before.clone() };
        assert_eq!(describe_machine_change(&unknown, &before), "", "older facts have no disk size");
    }

    #[test]
    fn history_records_etcd_install_upgrade_and_removal() {
        let with_version = |version| {
            let mut facts = fixtures::host_facts();
            facts.etcd.binary_version = version;
            facts
        };
        let (old, new) = (with_version(Some(Version::new(3, 5, 16))), with_version(Some(Version::new(3, 5, 21))));
        assert_eq!(describe_etcd_version_change(&old, &new), "etcd 3.5.16 → 3.5.21");
        assert_eq!(describe_etcd_version_change(&with_version(None), &new), "etcd 3.5.21 installed");
        assert_eq!(describe_etcd_version_change(&new, &with_version(None)), "etcd 3.5.21 removed");
        assert_eq!(describe_etcd_version_change(&new, &new), "");
    }

    #[test]
    fn history_records_an_event_only_when_host_key_trust_changes() {
        let (trusted, waiting) =
            (Trust::Trusted { keys: vec![key("a")], ca: None }, Trust::Waiting { offered: vec![key("a")] });
        let changed = Trust::Changed { pinned: vec![key("a")], offered: vec![key("b")] };
        let kind = |before: &Trust, after: &Trust| trust_change_event(before, after).map(|(kind, _)| kind);
        assert_eq!(kind(&waiting, &trusted), Some(HostEventKind::Trusted));
        assert_eq!((kind(&trusted, &trusted), kind(&waiting, &waiting)), (None, None));
        assert_eq!(kind(&trusted, &waiting), Some(HostEventKind::Distrusted));
        assert_eq!((kind(&trusted, &changed), kind(&changed, &changed)), (Some(HostEventKind::KeyChanged), None));
        assert_eq!(kind(&changed, &trusted), Some(HostEventKind::KeyBack));
        assert_eq!(kind(&changed, &Trust::Trusted { keys: vec![key("b")], ca: None }), Some(HostEventKind::Trusted));
    }

    #[test]
    fn history_records_only_changes_of_reachability() {
        let failed = |reason: &str| Contact::Failed { at: Timestamp(1), reason: reason.into() };
        let reached = Contact::Ok { at: Timestamp(2) };
        assert_eq!(reachability_event(&reached, &failed("no route")), Some((HostEventKind::Lost, "no route".into())));
        assert_eq!(reachability_event(&failed("no route"), &failed("refused")), None);
        assert_eq!(reachability_event(&failed("x"), &reached).map(|(kind, _)| kind), Some(HostEventKind::Back));
        assert_eq!(
            (reachability_event(&Contact::Never, &reached), reachability_event(&reached, &reached)),
            (None, None)
        );
    }

    #[test]
    fn history_records_only_changed_fields() {
        let host = HostSummary { facts: Some(fixtures::host_facts()), ..fixtures::host() };
        assert_eq!(change_events(&host, &host, ["a", "a"]), []);
        let mut after = HostSummary { labels: vec!["env=prod".into()], ..host.clone() };
        after.facts.as_mut().expect("facts").cpus = 4;
        let events = change_events(&host, &after, ["a", "a"]);
        let text = |kind, text: &str| (kind, text.to_owned());
        assert_eq!(
            events,
            [text(HostEventKind::Labelled, "Labels: env=prod"), text(HostEventKind::Machine, "CPUs 2 → 4")]
        );
    }

    #[test]
    fn edit_event_lists_the_changed_settings() {
        let before = fixtures::host();
        let after = HostSummary { name: "db1".into(), elevation: Elevation::Sudo, ..before.clone() };
        assert_eq!(
            describe_settings_change(&before, &after, ["root@a:22", "ops@a:22"]),
            "Name lab3 → db1; root@a:22 → ops@a:22; uses sudo without a password"
        );
        assert_eq!(describe_settings_change(&before, &before, ["a", "a"]), "");
    }
}
