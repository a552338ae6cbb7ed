//! Ansible inventories: groups, group variables, child groups and host ranges, and their INI format.

use super::HostList;
use crate::hosts::NewHost;
use crate::names::{SshTarget, check_name, split_port, url_host};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The maximum number of hosts after range expansion. Like `MAX_GROUP_DEPTH`, it keeps parsing fast enough to run on
/// every keystroke.
const MAX_HOSTS: usize = 1000;
const MAX_GROUP_DEPTH: usize = 16;

const HOST_VARIABLE: &str = "ansible_host";
const PORT_VARIABLE: &str = "ansible_port";
const USER_VARIABLE: &str = "ansible_user";

pub(super) type Variables = BTreeMap<String, String>;

#[derive(Clone, Copy)]
enum Section {
    Hosts,
    Variables,
    Children,
}

#[derive(Default)]
struct Group {
    variables: Variables,
    parents: Vec<String>,
}

struct Host {
    line: usize,
    alias: String,
    variables: Variables,
    groups: Vec<String>,
}

/// A partly parsed inventory. Hosts are resolved after the last line, because their variables and groups can be defined
/// later in the file.
#[derive(Default)]
pub(super) struct Inventory {
    section: Option<(String, Section)>,
    groups: BTreeMap<String, Group>,
    hosts: Vec<Host>,
}

impl Inventory {
    /// If `text` has a group header, the entire text is treated as an inventory, including the lines before that
    /// header.
    pub(super) fn new(text: &str) -> Self {
        let has_groups = text.lines().any(|line| parse_group_header(line.trim()).is_some());
        Self { section: has_groups.then(ungrouped_section), ..Self::default() }
    }

    /// Whether the text has a group header.
    pub(super) fn has_groups(&self) -> bool {
        self.section.is_some()
    }

    /// Whether `line` belongs to an inventory rather than to a plain list.
    pub(super) fn accepts(&self, line: &str) -> bool {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        self.section.is_some()
            || words.next().and_then(find_range).is_some()
            || words.any(|word| word.starts_with("ansible_") && word.contains('='))
    }

    pub(super) fn read(&mut self, number: usize, line: &str) -> Result<(), String> {
        if let Some((name, section)) = parse_group_header(line) {
            self.section = Some((name.to_owned(), section));
            return Ok(());
        }
        match self.section.clone().unwrap_or_else(ungrouped_section) {
            (group, Section::Hosts) => return self.read_hosts(number, line, &group),
            (group, Section::Variables) => {
                let (name, value) = parse_variable(line)?;
                // Only the first word matters: the variables that are used contain no spaces.
                let value = value.split_whitespace().next().unwrap_or_default().trim_matches(['"', '\'']);
                self.add_variables(&group, Variables::from([(name, value.to_owned())]));
            }
            (group, Section::Children) => {
                for child in split_words(line)? {
                    self.add_child(&group, child);
                }
            }
        }
        Ok(())
    }

    fn read_hosts(&mut self, line: usize, text: &str, group: &str) -> Result<(), String> {
        let words = split_words(text)?;
        let Some((pattern, assignments)) = words.split_first() else { return Ok(()) };
        let host_variables = assignments.iter().map(|word| parse_variable(word)).collect::<Result<Variables, _>>()?;
        self.add_hosts(line, pattern, &host_variables, group)
    }

    pub(super) fn add_variables(&mut self, group: &str, variables: Variables) {
        self.groups.entry(group.to_owned()).or_default().variables.extend(variables);
    }

    pub(super) fn add_child(&mut self, group: &str, child: String) {
        self.groups.entry(child).or_default().parents.push(group.to_owned());
    }

    pub(super) fn add_hosts(
        &mut self,
        line: usize,
        pattern: &str,
        host_variables: &Variables,
        group: &str,
    ) -> Result<(), String> {
        for target in expand_ranges(pattern)? {
            let (user, rest) =
                target.rsplit_once('@').map_or((None, target.as_str()), |(user, rest)| (Some(user), rest));
            let (alias, port) = split_port(rest)?;
            let mut variables = Variables::new();
            variables.extend(user.map(|user| (USER_VARIABLE.to_owned(), user.to_owned())));
            variables.extend(port.map(|port| (PORT_VARIABLE.to_owned(), port.to_string())));
            variables.extend(host_variables.clone());
            // A host can be listed in several groups.
            if let Some(host) = self.hosts.iter_mut().find(|host| host.alias == alias) {
                let differs = |name| host.variables.get(name).zip(variables.get(name)).is_some_and(|(a, b)| a != b);
                if [HOST_VARIABLE, PORT_VARIABLE, USER_VARIABLE].into_iter().any(differs) {
                    return Err(format!("Line {} has this host with a different address, port or login", host.line));
                }
                host.variables.extend(variables);
                host.groups.push(group.to_owned());
            } else if self.hosts.len() < MAX_HOSTS {
                self.hosts.push(Host { line, alias: alias.to_owned(), variables, groups: vec![group.to_owned()] });
            } else {
                return Err(too_many_hosts_error());
            }
        }
        Ok(())
    }

    /// Adds the hosts to `list`.
    pub(super) fn resolve(&self, list: &mut HostList) {
        for host in &self.hosts {
            let mut variables = self.inherited_variables(host);
            variables.extend(host.variables.clone());
            let address = variables.remove(HOST_VARIABLE).unwrap_or_else(|| host.alias.clone());
            let user = variables.remove(USER_VARIABLE).unwrap_or_else(|| "root".into());
            let port = variables.remove(PORT_VARIABLE).unwrap_or_else(|| "22".into());
            variables.keys().for_each(|name| list.ignore(name));
            let target = format!("{user}@{}:{port}", url_host(&address));
            if address == "localhost" && variables.get("ansible_connection").is_some_and(|kind| kind == "local") {
                list.skip(host.line, "localhost is the Ansible control node");
                continue;
            }
            if target.contains("{{") {
                let message = "The address, port or login is a Jinja template. Replace the template with its value";
                list.errors.push((host.line, message.to_owned()));
                continue;
            }
            // An alias that is another IP address would be a misleading name.
            let has_name = host.alias != address && host.alias.parse::<IpAddr>().is_err();
            let name = if has_name { host.alias.clone() } else { String::new() };
            match SshTarget::parse(&target).and_then(|_| if has_name { check_name(&name) } else { Ok(()) }) {
                Ok(()) => list.hosts.push((host.line, NewHost { target, name, ..NewHost::default() })),
                Err(error) => list.errors.push((host.line, error)),
            }
        }
    }

    /// Group variables in Ansible's order: `all`, then parents before children, then by group name.
    fn inherited_variables(&self, host: &Host) -> Variables {
        let mut groups: Vec<(usize, &str)> = vec![(0, "all")];
        for group in host.groups.iter().map(String::as_str) {
            for name in self.ancestor_groups(group).into_iter().flatten().filter(|name| *name != "all") {
                groups.push((self.ancestor_groups(name).len(), name));
            }
        }
        groups.sort_unstable();
        let groups = groups.into_iter().filter_map(|(_, name)| self.groups.get(name));
        groups.flat_map(|group| group.variables.clone()).collect()
    }

    /// The group, its parents, their parents and so on, by generation.
    fn ancestor_groups<'a>(&'a self, group: &'a str) -> Vec<Vec<&'a str>> {
        let parents = |generation: &Vec<&'a str>| {
            let groups = generation.iter().filter_map(|name| self.groups.get(*name));
            let mut names: Vec<&str> = groups.flat_map(|group| &group.parents).map(String::as_str).collect();
            names.retain(|name| *name != "all");
            names.sort_unstable();
            names.dedup();
            (!names.is_empty()).then_some(names)
        };
        std::iter::successors(Some(vec![group]), parents).take(MAX_GROUP_DEPTH).collect()
    }
}

fn ungrouped_section() -> (String, Section) {
    ("ungrouped".into(), Section::Hosts)
}

/// Parses `[group]`, `[group:vars]` and `[group:children]`, but not an IP address in brackets.
fn parse_group_header(line: &str) -> Option<(&str, Section)> {
    let inner = line.split(['#', ';']).next()?.trim_end().strip_prefix('[')?.strip_suffix(']')?;
    match inner.split_once(':') {
        None if inner.parse::<IpAddr>().is_err() => Some((inner.trim(), Section::Hosts)),
        Some((name, "vars")) => Some((name, Section::Variables)),
        Some((name, "children")) => Some((name, Section::Children)),
        _ => None,
    }
}

/// Parses `name=value`.
fn parse_variable(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("Expected an inventory variable such as ansible_user=ops")?;
    Ok((canonical_variable_name(name), value.to_owned()))
}

/// Returns the current name of a connection variable: `ansible_host` for the old name `ansible_ssh_host`.
pub(super) fn canonical_variable_name(name: &str) -> String {
    let name = match name.trim() {
        "ansible_ssh_host" => HOST_VARIABLE,
        "ansible_ssh_port" => PORT_VARIABLE,
        "ansible_ssh_user" => USER_VARIABLE,
        name => name,
    };
    name.to_owned()
}

/// Splits a line as a shell does: quotes group words, and an unquoted `#` starts a comment.
pub(super) fn split_words(line: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (None | Some('"'), '\\') => word.extend(chars.next()),
            (None, '#') => break,
            (None, '"' | '\'') => quote = Some(c),
            (None, c) if c.is_whitespace() => words.push(std::mem::take(&mut word)),
            (Some(open), c) if open == c => quote = None,
            _ => word.push(c),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    if quote.is_some() { Err("A quote is not closed".into()) } else { Ok(words) }
}

/// The first `[from:to]` or `[from:to:step]` in `pattern`, with the text before and after it.
fn find_range(pattern: &str) -> Option<(&str, Vec<&str>, &str)> {
    let (before, rest) = pattern.split_once('[')?;
    let (inner, after) = rest.split_once(']')?;
    let bounds: Vec<&str> = inner.split(':').collect();
    (matches!(bounds.len(), 2 | 3) && inner.parse::<IpAddr>().is_err()).then_some((before, bounds, after))
}

/// Expands ranges such as `db[01:03]` and `db-[a:c]`.
fn expand_ranges(pattern: &str) -> Result<Vec<String>, String> {
    let (mut pending, mut expanded) = (vec![pattern.to_owned()], Vec::new());
    while let Some(pattern) = pending.pop() {
        let Some((before, bounds, after)) = find_range(&pattern) else {
            expanded.push(pattern);
            continue;
        };
        let values = range_values(&bounds).filter(|values| !values.is_empty());
        let values = values.ok_or("Invalid host range. Use the form db[01:03] or db-[a:c]")?;
        pending.extend(values.iter().rev().map(|value| format!("{before}{value}{after}")));
        if pending.len() + expanded.len() > MAX_HOSTS {
            return Err(too_many_hosts_error());
        }
    }
    Ok(expanded)
}

fn range_values(bounds: &[&str]) -> Option<Vec<String>> {
    let (from, to) = (bounds[0], bounds[1]);
    let step = bounds.get(2).map_or(Some(1), |step| step.parse::<usize>().ok().filter(|step| *step > 0))?;
    if let (Ok(first), Ok(last)) = (from.parse::<u32>(), to.parse::<u32>()) {
        let width = if from.starts_with('0') { from.len().min(10) } else { 0 };
        return Some((first..=last).step_by(step).take(MAX_HOSTS + 1).map(|n| format!("{n:0width$}")).collect());
    }
    let letter = |text: &str| text.parse::<char>().ok().filter(char::is_ascii_alphabetic);
    Some((letter(from)?..=letter(to)?).step_by(step).map(String::from).collect())
}

fn too_many_hosts_error() -> String {
    format!("The inventory has more than {MAX_HOSTS} hosts. Paste only the hosts that run etcd")
}
