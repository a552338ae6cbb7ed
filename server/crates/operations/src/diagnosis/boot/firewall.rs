//! Compares a host's current firewall rules with those that it loads at boot. The rules are not evaluated: the usual
//! fault is a rule that names a port or a peer and was never saved.

/// These programs create their chains again at each start.
const GENERATED_CHAINS: [&str; 6] = ["docker", "cali", "kube", "cni", "netavark", "f2b"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum RuleLoss {
    Closes,
    Opens,
}

/// What a boot does to `port`. The lines are in the syntax of nftables, iptables or firewalld.
pub(super) fn rule_loss<'a>(
    current: impl Iterator<Item = &'a str>,
    saved: impl Iterator<Item = &'a str>,
    port: u16,
    peers: &[String],
) -> Option<RuleLoss> {
    let (current, saved) = (rules(current), rules(saved));
    let filters = |rules: &[String]| rules.iter().any(|rule| rule.contains("drop") || rule.contains("reject"));
    let accepted = || current.iter().filter(|rule| rule.contains("accept"));
    let has_port_rule = accepted().any(|rule| names_port(rule, port));
    if !filters(&saved) {
        return (has_port_rule && filters(&current)).then_some(RuleLoss::Opens);
    }

    // A saved file can name ports and peers in variables, so all its lines count.
    let is_saved = |peer: &String| saved.iter().any(|rule| names(rule, peer));
    let saves_port = saved.iter().any(|rule| names_port(rule, port));
    let loses_peer = accepted()
        .filter(|rule| names_port(rule, port) || (!saves_port && !rule.contains("port")))
        .any(|rule| peers.iter().any(|peer| names(rule, peer) && !is_saved(peer)));
    let starts_filtering = !filters(&current) && !peers.iter().any(is_saved);

    (loses_peer || (!saves_port && (has_port_rule || starts_filtering))).then_some(RuleLoss::Closes)
}

fn rules<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let (mut rules, mut is_generated) = (Vec::new(), false);
    for line in lines {
        let rule = line.split('#').next().unwrap_or_default().trim().to_lowercase();
        if let Some(chain) = ["chain ", "-a ", ":"].iter().find_map(|prefix| rule.strip_prefix(prefix)) {
            is_generated = GENERATED_CHAINS.iter().any(|name| chain.starts_with(name));
        }
        rules.extend((!is_generated).then_some(rule));
    }
    rules
}

fn words(rule: &str) -> impl Iterator<Item = &str> {
    rule.split([' ', '\t', ',', ';', '"', '=', '/', '{', '}'])
}

fn names(rule: &str, address: &str) -> bool {
    words(rule).any(|word| word == address)
}

fn names_port(rule: &str, port: u16) -> bool {
    words(rule).any(|word| {
        let (first, last) = word.split_once(['-', ':']).unwrap_or((word, word));
        match (first.parse::<u16>(), last.parse::<u16>()) {
            (Ok(first), Ok(last)) => (first..=last).contains(&port),
            _ => matches!((word, port), ("etcd-client", 2379) | ("etcd-server", 2380) | ("etcd", _)),
        }
    })
}

#[test]
fn reports_only_rules_that_a_boot_loses() {
    use RuleLoss::{Closes, Opens};
    let ssh_only = "policy drop;\ntcp dport 22 accept\n# tcp dport 2380 accept";
    let one_peer = "-A INPUT -s 10.0.0.1/32 -p tcp --dport 2380 -j ACCEPT\n-A INPUT -j DROP";
    let two_peers = format!("-A INPUT -s 10.0.0.2/32 -p tcp --dport 2380 -j ACCEPT\n{one_peer}");

    for (current, saved, expected) in [
        ("", "", None),
        ("accept ssh 2379-2380/tcp\nreject", "accept ssh\nreject", Some(Closes)),
        ("accept ssh 2380/tcp\nreject", "accept etcd-server\nreject", None),
        ("accept etcd-server\nreject", "accept etcd-client\nreject", Some(Closes)),
        ("accept 10.0.0.2\nreject", "reject", Some(Closes)),
        ("policy drop;\ntcp dport { 2379, 2380 } accept", ssh_only, Some(Closes)),
        ("policy drop;\ntcp dport 2380 accept", "define peer = 2380\npolicy drop;", None),
        ("policy drop;\nip saddr 10.0.0.2 tcp dport 5432 accept", ssh_only, None),
        ("policy drop;\nchain DOCKER {\ntcp dport 2380 accept", ssh_only, None),
        ("", ssh_only, Some(Closes)),
        (one_peer, one_peer, None),
        (&two_peers, one_peer, Some(Closes)),
        (one_peer, "", Some(Opens)),
    ] {
        let peers = ["10.0.0.1".to_owned(), "10.0.0.2".to_owned()];
        assert_eq!(rule_loss(current.lines(), saved.lines(), 2380, &peers), expected, "{current} | {saved}");
    }
}
