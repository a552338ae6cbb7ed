//! Parses a pasted list of hosts: one host per line, comma-separated hosts, or an Ansible INI inventory.
//! Inventories contain passwords, so their variables never become labels and errors never repeat their values.

mod inventory;

use crate::clusters::fleet::normalize_labels;
use crate::hosts::NewHost;
use crate::names::{SshTarget, check_name};
use inventory::Inventory;
use std::net::IpAddr;

/// The result of parsing a host list. Line numbers start at 1.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostList {
    /// The hosts, each with its line number.
    pub hosts: Vec<(usize, NewHost)>,
    /// Error messages, each with its line number.
    pub errors: Vec<(usize, String)>,
    /// Names of the variables that were not used.
    pub ignored: Vec<String>,
}

impl HostList {
    /// Parses `text`. A line with an error does not affect the other lines.
    pub fn parse(text: &str) -> Self {
        let text = text.trim_start_matches('\u{feff}');
        let (mut list, mut inventory) = (Self::default(), Inventory::new(text));
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            let parsed = if inventory.accepts(line) { inventory.read(number, line) } else { list.read(number, line) };
            list.errors.extend(parsed.err().map(|error| (number, error)));
        }
        inventory.resolve(&mut list);
        list.hosts.sort_by_key(|(number, _)| *number);
        list.errors.sort_by_key(|(number, _)| *number);
        list.errors.dedup();
        list
    }

    /// Reads `target[,target…] [name] [key=value…]`.
    fn read(&mut self, number: usize, line: &str) -> Result<(), String> {
        let line = line.split('#').next().unwrap_or_default();
        let line = line.split(',').map(str::trim).collect::<Vec<_>>().join(",");
        let mut words = line.split_whitespace();
        let targets: Vec<&str> = words.next().unwrap_or_default().split(',').filter(|t| !t.is_empty()).collect();
        let (mut labels, mut names) = (Vec::new(), Vec::new());
        for word in words {
            match word.split_once('=') {
                Some((key, _)) if key.to_ascii_lowercase().contains("passw") => self.ignore(key),
                Some(_) => labels.push(word.to_owned()),
                None => names.push(word),
            }
        }
        let parsed = targets.iter().map(|target| SshTarget::parse(target)).collect::<Result<Vec<_>, _>>()?;
        let name = match (parsed.as_slice(), names.as_slice()) {
            (_, []) => "",
            ([target], [name, ..]) if looks_like_host(name, &target.address) => {
                return Err("Is the second word another host or a name? Separate hosts with commas, or choose a name \
                            that does not look like an address"
                    .into());
            }
            ([_], [name]) => check_name(name).map(|()| *name)?,
            ([_], _) => {
                return Err("Enter an SSH target, optionally followed by one name and labels such as env=prod".into());
            }
            _ => return Err("Several hosts cannot share a name. Put each named host on its own line".into()),
        };
        let labels = normalize_labels(&labels)?;
        for target in targets {
            let host =
                NewHost { target: target.into(), name: name.into(), labels: labels.clone(), ..NewHost::default() };
            self.hosts.push((number, host));
        }
        Ok(())
    }

    fn ignore(&mut self, variable: &str) {
        if !self.ignored.iter().any(|known| known == variable) {
            self.ignored.push(variable.to_owned());
        }
    }
}

/// Whether `word` could be a second host. `10.0.0.1 db1.example.net` is a host with a name, as in `/etc/hosts`.
fn looks_like_host(word: &str, address: &str) -> bool {
    let same_domain = word.split_once('.').zip(address.split_once('.')).is_some_and(|(a, b)| a.1 == b.1);
    word != address && (same_domain || word.contains(['@', ':']) || word.parse::<IpAddr>().is_ok())
}

#[cfg(test)]
mod tests;
