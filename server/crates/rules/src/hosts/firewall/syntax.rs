//! Parses firewall rules.

use std::collections::BTreeMap;

/// These programs create their tables and chains again at each start, and change them at any time.
const GENERATED: [&str; 9] = ["docker", "cali", "cilium", "kube-", "cni", "netavark", "f2b", "crowdsec", "libvirt"];
const OTHER_DIRECTIONS: [&str; 3] = ["forward", "output", "routing"];
/// A rule with one of these words is about other packets. `xt` marks a rule that only iptables can print in full.
const OTHER_PACKETS: [&str; 9] = ["udp", "icmp", "icmpv6", "ipv6-icmp", "vrrp", "invalid", "sport", "--sport", "xt"];
/// A rule with one of these words drops only abusive or misrouted packets.
const PARTIAL_DROPS: [&str; 8] = ["over", "recent", "connlimit", "hashlimit", "flags", "--tcp-flags", "fib", "mark"];

/// The rules of nftables, iptables, ipset, firewalld and ufw.
#[derive(Default)]
pub struct Ruleset {
    pub rules: Vec<Rule>,
    /// firewalld's zones, and the sources that are bound to them.
    pub bindings: Vec<(String, String)>,
    /// By family, table and name. The name of a table of iptables begins with `*`.
    pub(super) chains: BTreeMap<[String; 3], Chain>,
}

#[derive(Default)]
pub(super) struct Chain {
    pub has_input_hook: bool,
    pub drops: bool,
    /// The targets of a chain of iptables.
    pub targets: Vec<String>,
}

/// An empty list matches everything.
#[derive(Clone, Default)]
pub struct Rule {
    pub text: String,
    pub accepts: bool,
    /// It drops, rejects or shortens some packets, in any direction.
    pub restricts: bool,
    /// It filters the packets that are addressed to the host.
    pub is_input: bool,
    /// It decides about new incoming TCP connections.
    pub is_decisive: bool,
    pub(super) ports: Vec<String>,
    pub(super) source_ports: Vec<String>,
    pub sources: Vec<String>,
    pub excludes_sources: bool,
    pub(super) interfaces: Vec<String>,
    /// The zone in which it comes before a rule that is added later. ufw's rules are in a zone without a name.
    pub earlier_in: Option<String>,
    /// Whether such a rule also depends on something else, such as the destination.
    pub is_conditional: bool,
    /// The network of all IPv4 or all IPv6 addresses, if such a rule is limited to one of them.
    pub family: &'static str,
}

/// The comma-separated values of each variable and set.
pub(super) type Definitions<'a> = BTreeMap<&'a str, Vec<&'a str>>;

impl Rule {
    pub fn has_ports(&self) -> bool {
        !self.ports.is_empty() || !self.source_ports.is_empty()
    }

    pub fn names_port(&self, port: u16) -> bool {
        self.ports.iter().chain(&self.source_ports).any(|text| super::includes_port(text, port))
    }
}

impl Ruleset {
    /// The lines of firewalld and ufw begin with those names. A line `family ip` or `family ip6` precedes iptables.
    pub fn parse(text: &str) -> Self {
        let mut all = Self::default();
        all.add_zones(text.lines().filter_map(|line| line.strip_prefix("firewalld ")));
        all.rules.extend(text.lines().filter_map(|line| super::managers::ufw_rule(line.strip_prefix("ufw ")?)));
        all.add_statements(text.lines().filter(|line| !line.starts_with("firewalld ") && !line.starts_with("ufw ")));
        all
    }

    fn add_statements<'a>(&mut self, lines: impl Iterator<Item = &'a str>) {
        let text = one_statement_per_line(&Vec::from_iter(lines).join("\n"));
        let lowercase = text.to_lowercase();
        let is_foreign = |name: &str| {
            GENERATED.iter().any(|prefix| name.starts_with(prefix))
                || OTHER_DIRECTIONS.iter().any(|word| name.contains(word))
        };

        let (mut definitions, mut statements) = (Definitions::new(), Vec::new());
        let (mut table, mut block, mut hook, mut is_filter) = ("", "", "", true);
        let mut place = [""; 3];
        for (line, original) in lowercase.lines().zip(text.lines()) {
            let words: Vec<&str> = line.split_whitespace().collect();
            // The policy of a chain ends with its counters.
            let text = original.split(" [").next().unwrap_or(original).trim();
            let mut add = |text: String, words: &[_], is_input: bool| statements.push((text, words.to_vec(), is_input));
            let is_input = is_filter && ![table, block, hook].into_iter().any(is_foreign);
            self.add_to_chain(&mut place, original);
            match words[..] {
                [] | ["family", _] => {}
                [name] if name.starts_with('*') || name == "commit" => is_filter = matches!(name, "*filter" | "commit"),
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
                    add(text.into(), &words[2..], is_filter && !is_foreign(chain));
                }
                ["policy", ..] => add(format!("{hook} {text}"), &words, is_input),
                [first, ..] => add(text.into(), &words, is_input && (!first.starts_with(':') || first == ":input")),
            }
        }
        self.rules
            .extend(statements.into_iter().map(|(text, words, is_input)| rule(text, &words, is_input, &definitions)));
    }

    /// `place` is the key of the current chain. Unlike the words of a rule, names keep their case.
    fn add_to_chain<'a>(&mut self, place: &mut [&'a str; 3], statement: &'a str) {
        let words = Vec::from_iter(statement.split_whitespace());
        match words[..] {
            ["family", family] => place[0] = family,
            ["table", family, table] => *place = [family, table, ""],
            [table] if table.starts_with('*') => place[1] = table,
            ["chain" | "set", .., name] | ["-A", name, ..] => place[2] = name,
            [name, ..] if name.starts_with(':') => place[2] = &name[1..],
            _ => {}
        }

        let chain = self.chains.entry(place.map(str::to_owned)).or_default();
        let is_drop = |word: &&str| matches!(*word, "DROP" | "REJECT" | "drop" | "reject") || word.contains(":drop");
        chain.drops |= words.iter().any(is_drop);
        chain.has_input_hook |= matches!(words[..], ["type", _, "hook", "input", ..]);
        chain.targets.extend(words.windows(2).filter(|pair| matches!(pair[0], "-j" | "-g")).map(|pair| pair[1].into()));
    }
}

/// Also removes comments and quotes, and turns each list in braces into one word.
fn one_statement_per_line(text: &str) -> String {
    let (mut result, mut list_depth) = (String::new(), 0_u32);
    for line in text.replace("\\\n", " ").lines() {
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
pub(super) fn without_remarks(line: &str) -> String {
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

/// `words` are in lowercase.
pub(super) fn rule(text: String, words: &[&str], is_input: bool, definitions: &Definitions<'_>) -> Rule {
    let has = |any: &[&str]| words.iter().any(|word| any.contains(word));
    let accepts = has(&["accept"]);
    let drops = has(&["drop", "reject"]) && !has(&PARTIAL_DROPS);
    let is_reply = words.iter().any(|word| word.contains("established") && !word.contains("new"));
    // `reject with icmp` names a protocol too.
    let is_other = words.iter().take_while(|word| **word != "reject").any(|word| OTHER_PACKETS.contains(word));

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
    Rule {
        text,
        accepts,
        restricts: has(&["drop", "reject", "tcpmss", "maxseg"]),
        is_input,
        is_decisive: is_input && accepts != drops && !(is_reply || is_other || excludes_ports || protects_an_address),
        ports,
        source_ports: field(&["sport", "--sport", "--sports"]).unwrap_or_default().0,
        sources,
        excludes_sources,
        interfaces,
        ..Rule::default()
    }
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
