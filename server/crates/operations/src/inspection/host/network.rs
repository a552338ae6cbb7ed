//! The host's addresses, links and routes, and how it resolves the names in etcd's URLs.

use super::redactor::{Facts, optional};
use super::{HostInventory, Redactor};
use quorate_rules::monitoring::changes::MISSING;
use std::collections::{BTreeMap, BTreeSet};

/// The interfaces that container networks add and remove all the time.
const VIRTUAL_INTERFACES: [&str; 12] =
    ["veth", "cali", "docker", "br-", "cni", "flannel", "kube-", "lxc", "tunl", "cilium", "podman", "vxlan"];

impl HostInventory {
    pub(super) fn network(&self, redactor: Redactor<'_>) -> Option<Facts> {
        let lines = |key| {
            let is_stable = |line: &&str| {
                let is_virtual = |word: &str| VIRTUAL_INTERFACES.iter().any(|prefix| word.starts_with(prefix));
                !line.split(' ').any(is_virtual) && !line.contains("temporary") && !line.contains("proto bird")
            };
            self.get(key).lines().filter(is_stable).map(|line| Vec::from_iter(line.split_whitespace()))
        };

        let mut facts = Facts::new();
        for words in lines("addresses") {
            let [_, interface, _, address, ..] = words[..] else { continue };
            facts.push(redactor.text(format!("the address {address}"), &format!("on {interface}"), ""));
        }
        for words in lines("links") {
            let [_, interface, flags, "mtu", mtu, ..] = words[..] else { continue };
            let interface = interface.split([':', '@']).next().unwrap_or(interface);
            let state = if flags.split(['<', ',', '>']).any(|flag| flag == "UP") { "up" } else { "down" };
            facts.push(redactor.text(format!("the MTU of {interface}"), mtu, ""));
            facts.push(redactor.text(format!("the state of {interface}"), state, ""));
        }
        for words in lines("routes") {
            let words = Vec::from_iter(words.into_iter().take_while(|word| *word != "expires"));
            let destination = words.iter().find(|word| word.contains(['.', ':']) || **word == "default");
            facts.extend(
                destination
                    .map(|to| redactor.text(format!("the route {}", to.trim_end_matches(':')), &words.join(" "), "")),
            );
        }
        for words in lines("queues") {
            let ["qdisc", kind @ ("netem" | "tbf" | "htb" | "ingress"), _, "dev", interface, ..] = words[..] else {
                continue;
            };
            let options = words[5..].iter().copied().take_while(|word| *word != "seed" && !word.ends_with("_stat"));
            let value = format!("{kind} {}", Vec::from_iter(options).join(" "));
            facts.push(redactor.text(format!("traffic shaping on {interface}"), &value, ""));
        }
        (!self.has("no_network")).then_some(facts)
    }

    pub(super) fn names(&self, redactor: Redactor<'_>) -> Facts {
        let mut values: BTreeMap<(String, &str), BTreeSet<&str>> = BTreeMap::new();
        let mut entries = Vec::new();
        for (path, line) in self.file_lines("name_files") {
            let words = Vec::from_iter(line.split('#').next().unwrap_or_default().split_whitespace());
            let Some((first, rest)) = words.split_first() else { continue };
            entries.extend((path == "/etc/hosts").then(|| words.clone()));
            let name = match path {
                "/etc/resolv.conf" => (*first).to_owned(),
                "/etc/nsswitch.conf" if *first == "hosts:" => "the sources of host names".to_owned(),
                _ => continue,
            };
            values.entry((name, path)).or_default().extend(rest);
        }

        let fact = |name: String, words: BTreeSet<&str>, file: &str| {
            redactor.text(name, &Vec::from_iter(words).join(" "), file)
        };
        let mut facts = Facts::from_iter(values.into_iter().map(|((name, file), words)| fact(name, words, file)));
        for (key, text) in &self.records {
            let Some(name) = key.strip_prefix("name ") else { continue };
            let addresses = text.lines().filter_map(|line| match line {
                "status 124" => Some("no response"),
                _ if line.starts_with("status ") => Some("not found"),
                _ => line.split(' ').next(),
            });
            let file = if entries.iter().any(|words| words.contains(&name)) { "/etc/hosts" } else { "" };
            facts.push(optional(fact(format!("the address of {name}"), addresses.collect(), file)));
        }

        // The hosts change with the members, which edits no file.
        let entries = self.scope.hosts.iter().map(|host| {
            let words: BTreeSet<&str> =
                entries.iter().filter(|words| words.contains(&host.as_str())).flatten().copied().collect();
            let value = if words.is_empty() { MISSING.to_owned() } else { Vec::from_iter(words).join(" ") };
            optional(redactor.text(format!("the entry for {host}"), &value, "/etc/hosts"))
        });
        facts.into_iter().chain(entries).collect()
    }
}

#[test]
fn only_an_edit_of_the_hosts_file_is_a_change() {
    use super::tests::changes;
    let both = "name_files=/etc/hosts:10.0.0.1 db1\n/etc/hosts:10.0.0.2 db2";
    let (two, one): (&[&str], &[&str]) = (&["10.0.0.1", "db2"], &["10.0.0.1"]);

    assert_eq!(changes((two, both), (one, both)), "");
    assert_eq!(changes((one, both), (two, both)), "");
    assert_eq!(changes((two, both), (two, "name_files=/etc/hosts:10.0.0.1 db1")), "the entry for db2");
    assert_eq!(
        changes((two, both), (two, "name_files=/etc/hosts:10.0.0.1 db1\n/etc/hosts:10.0.0.7 db2")),
        "the entry for db2"
    );
}
