//! Reads the firewall rules that decide about new incoming TCP connections.

use std::collections::BTreeMap;

/// These programs create their tables and chains again at each start, and change them at any time.
const GENERATED: [&str; 9] = ["docker", "cali", "cilium", "kube-", "cni", "netavark", "f2b", "crowdsec", "libvirt"];
const OTHER_DIRECTIONS: [&str; 3] = ["forward", "output", "routing"];
/// A rule with one of these words is about other packets. `xt` marks a rule that only iptables can print in full.
const OTHER_PACKETS: [&str; 9] = ["udp", "icmp", "icmpv6", "ipv6-icmp", "vrrp", "invalid", "sport", "--sport", "xt"];
/// A rule with one of these words drops only abusive or misrouted packets.
const PARTIAL_DROPS: [&str; 8] = ["over", "recent", "connlimit", "hashlimit", "flags", "--tcp-flags", "fib", "mark"];

/// An empty list matches everything.
pub(super) struct Rule {
    pub accepts: bool,
    pub ports: Vec<String>,
    pub sources: Vec<String>,
    pub excludes_sources: bool,
    pub interfaces: Vec<String>,
}

/// The comma-separated values of each variable and set.
type Definitions<'a> = BTreeMap<&'a str, Vec<&'a str>>;

pub(super) fn input_rules(text: &str) -> Vec<Rule> {
    let text = one_statement_per_line(text);
    let is_foreign = |name: &str| {
        GENERATED.iter().any(|prefix| name.starts_with(prefix))
            || OTHER_DIRECTIONS.iter().any(|word| name.contains(word))
    };

    let (mut definitions, mut statements) = (Definitions::new(), Vec::new());
    let (mut table, mut block, mut hook) = ("", "", "");
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["table", .., name] => table = name,
            ["chain" | "set", .., name] | ["add", "chain" | "set", .., name] => (block, hook) = (name, ""),
            ["type", _, "hook", name, ..] => hook = name,
            ["}"] if block.is_empty() => table = "",
            ["}"] => (block, hook) = ("", ""),
            ["elements", values] => definitions.entry(block).or_default().push(values),
            ["define" | "add", name, values] | ["add", "element", .., name, values] => {
                definitions.entry(name).or_default().push(values);
            }
            ["-a" | "-i", chain, ..] | ["add" | "insert", "rule", _, _, chain, ..] => {
                statements.extend((!is_foreign(chain)).then(|| words[2..].to_vec()));
            }
            [chain, ..] if chain.starts_with(':') && chain != ":input" => {}
            _ if [table, block, hook].into_iter().any(is_foreign) => {}
            _ => statements.push(words),
        }
    }
    statements.iter().filter_map(|words| rule(words, &definitions)).collect()
}

/// Also removes comments and quotes, and turns each list in braces into one word.
fn one_statement_per_line(text: &str) -> String {
    let (mut result, mut list_depth) = (String::new(), 0_u32);
    for line in text.to_lowercase().replace("\\\n", " ").lines() {
        for character in without_remarks(line).chars().chain(['\n']) {
            match character {
                '{' if list_depth == 0 && opens_block(&result) => result.push('\n'),
                '{' => list_depth += 1,
                '}' if list_depth == 0 => result.push_str("\n}\n"),
                '}' => list_depth -= 1,
                ' ' | '\t' | '\n' if list_depth > 0 => {}
                ';' => result.push('\n'),
                '=' => result.push(' '),
                other => result.push(other),
            }
        }
    }
    result
}

fn opens_block(before: &str) -> bool {
    let mut words = before.rsplit('\n').next().unwrap_or_default().split_whitespace();
    matches!(words.find(|word| *word != "add"), Some("table" | "chain" | "set"))
}

/// Removes comments and log prefixes, which can contain any word.
fn without_remarks(line: &str) -> String {
    let mut result = String::new();
    for (index, part) in line.split('"').enumerate() {
        let before = result.trim_end_matches([' ', '=']);
        let before_remark = before.strip_suffix("comment").or(before.strip_suffix("prefix")).map(str::len);
        match (index % 2 == 1, before_remark, part.split_once('#')) {
            (true, Some(length), _) => result.truncate(length),
            (false, _, Some((code, _))) => return result + code,
            _ => result.push_str(part),
        }
    }
    result
}

fn rule(words: &[&str], definitions: &Definitions<'_>) -> Option<Rule> {
    let has = |any: &[&str]| words.iter().any(|word| any.contains(word));
    let accepts = has(&["accept"]);
    let drops = has(&["drop", "reject"]) && !has(&PARTIAL_DROPS);
    let is_reply = words.iter().any(|word| word.contains("established") && !word.contains("new"));
    // `reject with icmp` names a protocol too.
    let is_other = words.iter().take_while(|word| **word != "reject").any(|word| OTHER_PACKETS.contains(word));
    if accepts == drops || is_reply || is_other {
        return None;
    }

    // iptables and firewalld negate before the key, and nftables after it.
    let field = |keys: &[&str]| {
        let (before, after) = words.split_at(words.iter().rposition(|word| keys.contains(word))?);
        let value = after[1..].iter().find(|word| **word != "!")?;
        let is_negated = after[1] == "!" || matches!(before, [.., "!" | "not"]);
        Some((expand(value, definitions, 3), is_negated))
    };
    let (ports, excludes_ports) = field(&["dport", "--dport", "--dports", "port", "name"]).unwrap_or_default();
    let (interfaces, _) = field(&["iif", "iifname", "-i"]).unwrap_or_default();
    let (sources, excludes_sources) =
        field(&["saddr", "-s", "--source", "--src-range", "--match-set", "address", "ipset"]).unwrap_or_default();

    let protects_an_address = drops && ports.is_empty() && has(&["daddr", "-d"]);
    (!excludes_ports && !protects_an_address).then_some(Rule { accepts, ports, sources, excludes_sources, interfaces })
}

fn expand(list: &str, definitions: &Definitions<'_>, depth: u8) -> Vec<String> {
    let mut values = Vec::new();
    for item in list.split(',').filter(|item| !item.is_empty()) {
        match definitions.get(item.trim_start_matches(['$', '@'])).filter(|_| depth > 0) {
            Some(lists) => values.extend(lists.iter().flat_map(|list| expand(list, definitions, depth - 1))),
            None => values.push(item.trim_end_matches("/tcp").to_owned()),
        }
    }
    values
}
