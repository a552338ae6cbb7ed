//! Parses a pasted list of hosts: plain lines, `ssh` commands, `/etc/hosts`, a table, an Ansible inventory or an
//! `ssh_config` file.
//!
//! Inventories contain passwords, so their variables never become labels and errors never repeat their values.

mod address_column;
mod inventory;
mod ssh_command;
mod ssh_config;
mod table;
mod yaml;

use crate::hosts::NewHost;
use crate::names::{SshTarget, check_login_name, check_name, normalize_labels, url_host};
use crate::reading::Reading;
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
    /// The first ambiguity, with its possible readings. `errors` has it too.
    pub question: Option<(String, Vec<Reading>)>,
    selected: Vec<Reading>,
}

impl HostList {
    /// Parses `text`. A line with an error does not affect the other lines.
    pub fn parse(text: &str) -> Self {
        Self::parse_with(text, &[])
    }

    /// Parses `text` with the readings that the user selected for earlier questions.
    pub fn parse_with(text: &str, selected: &[Reading]) -> Self {
        let text = strip_paste_artifacts(text);
        let (mut list, inventory) = (Self { selected: selected.to_vec(), ..Self::default() }, Inventory::new(&text));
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
        for (line, host) in std::mem::take(&mut list.hosts) {
            let host = list.check(line, host);
            list.add(line, host);
        }
        list.errors.sort_by_key(|(number, _)| *number);
        list.errors.dedup();
        list
    }

    /// Finds the mistakes that any format can have.
    fn check(&mut self, line: usize, mut host: NewHost) -> Result<NewHost, String> {
        let SshTarget { user, address, port } = SshTarget::parse(&host.target)?;
        if address.split_once('-').is_some_and(|(first, last)| {
            first.parse::<IpAddr>().is_ok() && last.chars().all(|c| c.is_ascii_digit() || c == '.')
        }) {
            return Err("Address ranges are not supported. Put each host on its own line".to_owned());
        }
        if matches!(port, 2379 | 2380) && !self.is_ssh_port(line)? {
            host.target = new_host(&address, &user, "22", "")?.target;
        }
        let has_name =
            |other: &NewHost| !host.name.is_empty() && other.name == host.name && other.target != host.target;
        match self.hosts.iter().find(|(_, other)| has_name(other)) {
            Some((first, _)) => Err(format!("Line {first} has the same name. To give a login, write user@address")),
            None => Ok(host),
        }
    }

    fn is_ssh_port(&mut self, line: usize) -> Result<bool, String> {
        let readings = [("ignore", "Ignore the port"), ("ssh", "Use it as the SSH port")];
        let readings = readings.map(|(value, label)| Reading::new("port", value, label));
        Ok(self.ask(line, "The port may belong to another service than SSH, such as etcd", readings.into())? == "ssh")
    }

    fn read_lines(&mut self, text: &str, mut inventory: Inventory) {
        let is_table = text.lines().filter(|line| looks_like_table_row(line)).count() > 1;
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            let parsed = if let Some(arguments) = ssh_command::arguments(line) {
                ssh_command::read(arguments, self).map(|host| self.hosts.push((number, host)))
            } else if inventory.accepts(line) {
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
        let first_word = words.next().unwrap_or_default();
        let targets: Vec<&str> = first_word.split(',').filter(|t| !t.is_empty()).collect();
        let (mut labels, mut names) = (Vec::<String>::new(), Vec::new());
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
        if targets.len() > 1 && looks_like_table_row(&line) {
            let cause =
                "The line may be several hosts, or a table row. For a table, add a header such as name,address,user";
            self.ask(number, cause, vec![Reading::new("commas", "hosts", "Read as several hosts")])?;
        }
        let mut targets: Vec<String> = targets.into_iter().map(str::to_owned).collect();
        if let ([target], [second, ..]) = (&targets[..], &names[..]) {
            let (target, second) = (target.clone(), *second);
            match self.second_word(number, &target, &names)?.as_str() {
                "host" => targets.extend(names.drain(..).map(str::to_owned)),
                "address" => (targets[0], names[0]) = (second.to_owned(), first_word),
                "port" => targets[0] = new_host(&target, "", names.remove(0), "")?.target,
                _ => {}
            }
        }
        let setting = |name: &str| labels.iter().find_map(|label| label.strip_prefix(name)).unwrap_or_default();
        let (user, port) = (setting("user="), setting("port="));
        if !user.is_empty() || !port.is_empty() {
            let readings = [("ssh", "Use them for SSH"), ("labels", "Keep them as labels")];
            let readings = readings.map(|(value, label)| Reading::new("settings", value, label));
            if self.ask(number, "user= and port= may be SSH settings or labels", readings.into())? == "ssh" {
                for target in &mut targets {
                    *target = new_host(target, user, port, "")?.target;
                }
                labels.retain(|label| !label.starts_with("user=") && !label.starts_with("port="));
            }
        }
        let parsed = targets.iter().map(|target| SshTarget::parse(target)).collect::<Result<Vec<_>, _>>()?;
        let name = match (parsed.as_slice(), names.as_slice()) {
            (_, []) => "",
            ([_], [name]) => check_name(name).map(|()| *name)?,
            ([_], _) => {
                return Err("Enter an SSH target, optionally followed by one name and labels such as env=prod".into());
            }
            _ => return Err("Several hosts cannot share a name. Put each named host on its own line".into()),
        };
        let labels = normalize_labels(&labels)?;
        for target in targets {
            let host = NewHost { target, name: name.into(), labels: labels.clone(), ..NewHost::default() };
            self.hosts.push((number, host));
        }
        Ok(())
    }

    /// Whether the first of `words`, which follow `target`, is a `name`, another `host`, the `address` or the `port`.
    fn second_word(&mut self, number: usize, target: &str, words: &[&str]) -> Result<String, String> {
        let (address, word) = (SshTarget::parse(target)?.address, words[0]);
        let reading = |value, label| Reading::new("second_word", value, label);
        let is_port = word.parse::<u16>().is_ok();
        let (cause, mut readings) = if is_port {
            ("Is the second word a port or a name?", vec![reading("port", "Read as a port")])
        } else if looks_like_host(word, &address) {
            ("Is the second word another host or a name?", vec![reading("host", "Read as another host")])
        } else {
            return Ok("name".to_owned());
        };
        if words.len() == 1 && !is_port && check_name(target).is_ok() && target.parse::<IpAddr>().is_err() {
            readings.push(reading("address", "Read as a name, then an address"));
        }
        if words.len() == 1 && check_name(word).is_ok() {
            readings.push(reading("name", "Read as an address, then a name"));
        }
        // Lines of different shapes offer different readings, so each shape has its own answer.
        let shape: String = readings.iter().map(|reading| format!("_{}", reading.value)).collect();
        readings.iter_mut().for_each(|reading| reading.parameter.push_str(&shape));
        self.ask(number, cause, readings)
    }

    /// Returns the value of the reading that the user selected, or else records the question and fails with `cause`.
    fn ask(&mut self, line: usize, cause: &str, readings: Vec<Reading>) -> Result<String, String> {
        if let Some(reading) = readings.iter().find(|reading| self.selected.contains(reading)) {
            return Ok(reading.value.clone());
        }
        self.question.get_or_insert_with(|| (format!("Line {line}: {cause}"), readings));
        Err(cause.to_owned())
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
    let stems = [word, address].map(|name| {
        name.strip_suffix(|c: char| c.is_ascii_digit()).map(|name| name.trim_end_matches(|c: char| c.is_ascii_digit()))
    });
    let same_series = stems[0].is_some() && stems[0] == stems[1];
    word != address && (same_domain || same_series || word.contains(['@', ':']) || word.parse::<IpAddr>().is_ok())
}

#[cfg(test)]
mod tests;
