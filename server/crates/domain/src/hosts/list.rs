//! Parses a pasted list of hosts: plain lines, `/etc/hosts`, a table, an Ansible inventory or an `ssh_config` file.
//! Inventories contain passwords, so their variables never become labels and errors never repeat their values.

mod inventory;
mod ssh_config;
mod table;
mod yaml;

use crate::clusters::fleet::normalize_labels;
use crate::hosts::NewHost;
use crate::names::{SshTarget, check_login_name, check_name, url_host};
use inventory::Inventory;
use std::net::IpAddr;
use table::Table;

/// The result of parsing a host list. Line numbers start at 1.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostList {
    /// The hosts, each with its line number.
    pub hosts: Vec<(usize, NewHost)>,
    /// Error messages, each with its line number.
    pub errors: Vec<(usize, String)>,
    /// Lines that add no host and need no correction, each with its line number and the reason.
    pub skipped: Vec<(usize, String)>,
    /// Names of the variables and options that were not used.
    pub ignored: Vec<String>,
}

impl HostList {
    /// Parses `text`. A line with an error does not affect the other lines.
    pub fn parse(text: &str) -> Self {
        let text = strip_paste_artifacts(text);
        let (mut list, inventory) = (Self::default(), Inventory::new(&text));
        if yaml::is_inventory(&text) {
            yaml::read(&text, &mut list);
        } else if inventory.has_groups() {
            list.read_lines(&text, inventory);
        } else if let Some(table) = Table::find(&text).filter(|_| !ssh_config::has_options(&text)) {
            table.read(&mut list);
        } else if ssh_config::has_host_block(&text) {
            ssh_config::read(&text, &mut list);
        } else {
            list.read_lines(&text, inventory);
        }
        list.hosts.sort_by_key(|(number, _)| *number);
        list.errors.sort_by_key(|(number, _)| *number);
        list.errors.dedup();
        list
    }

    fn read_lines(&mut self, text: &str, mut inventory: Inventory) {
        let is_table = text.lines().filter(|line| looks_like_table_row(line)).count() > 1;
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            let parsed = if inventory.accepts(line) {
                inventory.read(number, line)
            } else if is_table && looks_like_table_row(line) {
                Err("The line looks like a table row. Add a header such as name,address,user, or put each host on its \
                     own line"
                    .to_owned())
            } else {
                self.read(number, line)
            };
            self.errors.extend(parsed.err().map(|error| (number, error)));
        }
        inventory.resolve(self);
    }

    /// Reads `target[,target…] [name] [key=value…]`, or a line of `/etc/hosts`.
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
        if let [target] = targets[..]
            && let Some(Ok(address)) = target.split('%').next().map(str::parse::<IpAddr>)
        {
            if let Some(reason) = self.reason_to_skip(address, &names) {
                self.skip(number, &reason);
                return Ok(());
            }
            // In `/etc/hosts`, aliases follow the canonical name.
            if !names.iter().any(|name| looks_like_host(name, target)) {
                names.truncate(1);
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

    /// Why a line of `/etc/hosts` adds no host.
    fn reason_to_skip(&self, address: IpAddr, names: &[&str]) -> Option<String> {
        let name = *names.first()?;
        let is_builtin_hosts_entry =
            |name: &&str| ["localhost", "ip6-", "broadcasthost"].iter().any(|start| name.starts_with(start));
        // Debian maps the machine's own name to 127.0.1.1.
        if names.iter().any(is_builtin_hosts_entry)
            || address.is_unspecified()
            || address == IpAddr::from([127, 0, 1, 1])
        {
            return Some("The /etc/hosts entry is not a remote host. To add it, write user@address".to_owned());
        }
        let has_other_family =
            |host: &NewHost| host.target.parse::<IpAddr>().is_ok_and(|other| other.is_ipv4() != address.is_ipv4());
        let (line, _) = self.hosts.iter().find(|(_, host)| host.name == name && has_other_family(host))?;
        Some(format!("Line {line} has another address of {name}"))
    }

    fn add(&mut self, line: usize, host: Result<NewHost, String>) {
        match host {
            Ok(host) => self.hosts.push((line, host)),
            Err(error) => self.errors.push((line, error)),
        }
    }

    fn skip(&mut self, line: usize, reason: &str) {
        self.skipped.push((line, reason.to_owned()));
    }

    fn ignore(&mut self, variable: &str) {
        if !self.ignored.iter().any(|known| known == variable) {
            self.ignored.push(variable.to_owned());
        }
    }
}

/// Removes the byte order marks, no-break spaces and code fences that pasted text can contain. Line numbers do not
/// change.
fn strip_paste_artifacts(text: &str) -> String {
    let text = text.replace('\u{feff}', "").replace('\u{a0}', " ").replace("\r\n", "\n");
    let lines: Vec<&str> =
        text.split(['\n', '\r']).map(|line| if line.starts_with("```") { "" } else { line }).collect();
    lines.join("\n")
}

/// Builds a host from separate fields. Only `address` is required; it can be a complete SSH target.
fn new_host(address: &str, user: &str, port: &str, name: &str) -> Result<NewHost, String> {
    let parsed = SshTarget::parse(address)?;
    let user = if user.is_empty() { parsed.user.as_str() } else { user };
    check_login_name(user)?;
    let port = if port.is_empty() { parsed.port.to_string() } else { port.to_owned() };
    let target = format!("{user}@{}:{port}", url_host(&parsed.address));
    SshTarget::parse(&target)?;
    let name = if name == parsed.address { "" } else { name };
    if !name.is_empty() {
        check_name(name).map_err(|reason| format!("Invalid host name. {reason}"))?;
    }
    Ok(NewHost { target, name: name.to_owned(), ..NewHost::default() })
}

/// Whether `line` has one IP address among single words, like `db1,10.0.0.1,ops`.
fn looks_like_table_row(line: &str) -> bool {
    let cells = line.split('#').next().unwrap_or_default().split([',', ';', '\t']).map(str::trim);
    let cells: Vec<&str> = cells.filter(|cell| !cell.is_empty()).collect();
    // `address<TAB>name` is a line of `/etc/hosts`.
    let is_hosts_entry = !line.contains([',', ';']) && cells.first().is_some_and(|cell| cell.parse::<IpAddr>().is_ok());
    !is_hosts_entry
        && cells.iter().filter(|cell| cell.parse::<IpAddr>().is_ok()).count() == 1
        && cells.iter().any(|cell| !cell.contains(['.', ':', '@', '=']))
}

/// Whether `word`, which follows `address` on a line, could be a second host rather than the first host's name. In
/// `10.0.0.1 db1.example.net`, the second word is a name, as in `/etc/hosts`.
fn looks_like_host(word: &str, address: &str) -> bool {
    let same_domain = word.split_once('.').zip(address.split_once('.')).is_some_and(|(a, b)| a.1 == b.1);
    word != address && (same_domain || word.contains(['@', ':']) || word.parse::<IpAddr>().is_ok())
}

#[cfg(test)]
mod tests;
