//! The listings of firewalld and ufw.

use super::syntax::{self, Definitions, Rule, Ruleset};

/// The zones in which administrators list unwanted sources.
pub const BLOCKLISTS: [&str; 2] = ["drop", "block"];

fn list(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| word.trim_end_matches("/tcp").to_lowercase()).collect()
}

impl Ruleset {
    /// Adds the entries of firewalld's sets, and then the output of `firewall-cmd --list-all-zones`.
    pub(super) fn add_zones<'a>(&mut self, lines: impl Iterator<Item = &'a str>) {
        let (mut zone, mut accepts_all, mut sources, mut sets) = ("", false, Vec::new(), Vec::new());
        let admission = || Rule { accepts: true, is_decisive: true, ..Rule::default() };

        for line in lines {
            match Vec::from_iter(line.split_whitespace())[..] {
                ["ipset", name, entry] => sets.push((name, entry)),
                ["rule", ..] => self.rules.push(rich_rule(zone, line.trim())),
                ["target:", target] => accepts_all = target == "ACCEPT",
                ["interfaces:", ref names @ ..] if accepts_all => {
                    self.rules.push(Rule { interfaces: list(names), ..admission() })
                }
                ["sources:", ref listed @ ..] => {
                    sources = list(listed);
                    self.rules.extend(accepts_all.then(|| Rule { sources: sources.clone(), ..admission() }));
                    let entries = sets.iter().filter(|(name, _)| listed.contains(name)).map(|(_, entry)| entry);
                    entries
                        .chain(listed)
                        .filter(|source| super::address_range(source).is_some() && !source.contains('-'))
                        .for_each(|source| self.bind(zone, source));
                }
                ["services:" | "ports:", ref ports @ ..] if !ports.is_empty() => {
                    self.rules.push(Rule { ports: list(ports), sources: sources.clone(), ..admission() });
                }
                [name, ..] if line.starts_with(name) => zone = name,
                _ => {}
            }
        }
    }

    fn bind(&mut self, zone: &str, source: &str) {
        self.bindings.push((zone.into(), source.into()));
        if BLOCKLISTS.contains(&zone) {
            let text = format!("source {source} in the zone {zone}");
            self.rules.push(Rule {
                text,
                sources: vec![source.into()],
                earlier_in: Some(zone.into()),
                ..Rule::default()
            });
        }
    }
}

/// firewalld applies a zone's rejections before a new rule, unless a priority says otherwise.
fn rich_rule(zone: &str, text: &str) -> Rule {
    let plain =
        syntax::without_remarks(text).replace('=', " ").to_lowercase().replace("destination not", "destination");
    let mut words = Vec::from_iter(plain.split_whitespace());
    let destination = words.iter().position(|word| *word == "destination");
    if let Some(start) = destination {
        words.drain(start..words.len().min(start + 3));
    }

    let value =
        |key: &str| words.iter().skip_while(|word| **word != key).skip(1).find(|word| **word != "value").copied();
    let priority: i32 = value("priority").and_then(|number| number.parse().ok()).unwrap_or(0);
    let is_tcp = value("protocol").is_none_or(|name| name == "tcp") && !words.contains(&"source-port");

    let rule = syntax::rule(text.into(), &words, true, &Definitions::new());
    let is_earlier = if rule.accepts { priority < 0 } else { priority <= 0 && rule.restricts };
    Rule {
        earlier_in: (is_earlier && is_tcp).then(|| zone.into()),
        is_conditional: destination.is_some() || value("ipset").or(value("mac")).is_some(),
        family: value("family").map_or("", |name| if name == "ipv6" { "::/0" } else { "0.0.0.0/0" }),
        ..rule
    }
}

/// ufw describes each rule in a comment of its files, and adds a new rule last.
pub(super) fn ufw_rule(line: &str) -> Option<Rule> {
    let fields = Vec::from_iter(line.split_whitespace());
    let [action, "tcp" | "any", ports, destination, "any", source, ref rest @ ..] = fields[..] else { return None };
    let direction = rest.iter().rfind(|field| !field.starts_with("comment="))?;

    (direction.starts_with("in") && !action.starts_with("route:")).then(|| Rule {
        text: format!("{action} from {source} to port {ports}"),
        accepts: action.starts_with("allow"),
        ports: ports.split(',').filter(|range| *range != "any").map(String::from).collect(),
        sources: vec![source.into()],
        earlier_in: Some(String::new()),
        is_conditional: *direction != "in" || !destination.ends_with("/0") || action.starts_with("limit"),
        ..Rule::default()
    })
}
