//! Reads a member's host in one command, with a sampler for each subject. A member's profile, its baseline, the checks
//! before a reboot and the firewall steps all select their subjects from here, and the process part runs some.
//! Changes nothing.

pub(crate) mod configuration;
mod files;
mod firewall;
mod mounts;
mod network;
mod process;
mod redactor;
mod sockets;
#[cfg(test)]
mod tests;
mod units;

pub(crate) use redactor::{Redactor, of_kind};

use super::Directories;
use crate::error::CallError;
use crate::plan::config::MemberConfig;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::names::split_url;
use quorate_remote::{Command, Host};
use quorate_rules::monitoring::changes::{Reading, Topic};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

const COMMON: &str = include_str!("host/common.sh");
const AUTOSTART: &str = include_str!("host/autostart.sh");
const FIREWALL: &str = include_str!("host/firewall.sh");
const HOST: &str = include_str!("host/host.sh");
const MOUNTS: &str = include_str!("host/mounts.sh");
const SOCKETS: &str = include_str!("host/sockets.sh");

/// A script, and the sampler in it.
#[derive(Clone, Copy)]
pub(crate) struct Subject(&'static str, &'static str);

impl Subject {
    /// The host's installation and boot, and the file systems under the member's data.
    pub const VOLUMES: Self = Self(MOUNTS, "sample_volumes");
    pub const BOOT_MOUNTS: Self = Self(MOUNTS, "sample_boot_mounts");
    /// The addresses that a process can bind, and the ports that are taken.
    pub const SOCKETS: Self = Self(SOCKETS, "sample_sockets");
    pub const AUTOSTART: Self = Self(AUTOSTART, "sample_autostart");
    /// The firewall's present rules, and the clients that are connected.
    pub const ACTIVE_RULES: Self = Self(FIREWALL, "sample_active_rules");
    /// The rules that a boot loads.
    pub const SAVED_RULES: Self = Self(FIREWALL, "sample_saved_rules");
    const KERNEL_RULES: Self = Self(FIREWALL, "sample_kernel_rules");
    pub const UFW: Self = Self(FIREWALL, "sample_ufw");
    pub const FIREWALLD: Self = Self(FIREWALL, "sample_firewalld");

    /// The subjects that [`HostInventory::add_facts`] needs.
    pub const FACTS: [Self; 8] = [
        Self(HOST, "sample_process"),
        Self(HOST, "sample_kernel"),
        Self(HOST, "sample_units"),
        Self(HOST, "sample_files"),
        Self(HOST, "sample_network"),
        Self(HOST, "sample_names"),
        Self(MOUNTS, "sample_mounts"),
        Self::KERNEL_RULES,
    ];
}

/// The topics that only [`HostInventory::add_facts`] fills, apart from a running process.
pub(crate) const TOPICS: [Topic; 7] =
    [Topic::Systemd, Topic::Files, Topic::Mounts, Topic::Network, Topic::Names, Topic::Firewall, Topic::Kernel];

/// The parts of a host that belong to a member.
#[derive(Default)]
pub(crate) struct Scope {
    /// The data directory, and then a separate WAL directory.
    pub directories: Vec<String>,
    pub unit: String,
    pub needs_unit_files: bool,
    pub engine: String,
    pub container: String,
    pub user: String,
    /// 0 if etcd does not run.
    pub pid: u32,
    pub client_port: u16,
    /// The hosts and ports in the members' URLs.
    pub hosts: BTreeSet<String>,
    pub ports: BTreeSet<u16>,
    /// The files that etcd opens, and the directories above them.
    pub paths: BTreeSet<String>,
    pub clock_offset_millis: i64,
}

impl Scope {
    pub fn of(member: &ClusterMemberRecord, config: Option<&MemberConfig>) -> Self {
        let container = member.layout.container.as_ref();
        Self {
            directories: Directories::of_or(config, &member.data_dir).to_vec(),
            engine: container.map(|container| container.engine.clone()).unwrap_or_default(),
            container: container.map(|container| container.name.clone()).unwrap_or_default(),
            user: config.filter(|config| !config.is_containerized()).map_or("root", |config| &config.user).to_owned(),
            client_port: split_url(&member.client_url).map_or(2379, |(_, port)| port),
            ..Self::default()
        }
    }

    pub fn add_urls<'a>(&mut self, urls: impl Iterator<Item = &'a str>) {
        let is_name = |host: &String| host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c));
        for (host, port) in urls.filter_map(|url| split_url(url.trim()).ok()) {
            self.hosts.extend(Some(host).filter(|host| is_name(host) && !host.starts_with('-')));
            self.ports.insert(port);
        }
        self.hosts.insert("localhost".into());
    }

    /// In the order of `common.sh`.
    fn arguments(&self) -> Vec<String> {
        let [data, wal] = [0, 1].map(|index| self.directories.get(index).filter(|path| path.starts_with('/')));
        let hosts = Vec::from_iter(self.hosts.iter().map(String::as_str));
        let names = Vec::from_iter(hosts.iter().copied().filter(|host| host.parse::<IpAddr>().is_err()));
        let fixed = [
            data.cloned().unwrap_or_default(),
            wal.cloned().unwrap_or_default(),
            self.unit.clone(),
            self.engine.clone(),
            self.container.clone(),
            self.user.clone(),
            self.pid.to_string(),
            self.client_port.to_string(),
            hosts.join("|"),
            names.join(" "),
            if self.needs_unit_files { "yes".into() } else { String::new() },
        ];
        fixed.into_iter().chain(self.paths.iter().cloned()).collect()
    }
}

/// The output of some samplers. Each subject has its own module, which turns the output into types.
pub(crate) struct HostInventory {
    scope: Scope,
    pub records: Vec<(String, String)>,
}

impl HostInventory {
    pub async fn read(host: &Host, scope: Scope, subjects: &[Subject], timeout: Duration) -> Result<Self, CallError> {
        let definitions = String::from_iter(BTreeSet::from_iter(subjects.iter().map(|subject| subject.0)));
        let calls = String::from_iter(subjects.iter().map(|subject| format!("{} \"$@\"\n", subject.1)));
        let script = format!("{COMMON}{definitions}{calls}exit 0");

        let command = Command::new(["/bin/sh", "-c", &script, "quorate"]).args(scope.arguments());
        let output = host.run_ok(command.root().deadline(timeout)).await?;
        Ok(Self::parse(scope, &output.text()))
    }

    pub fn parse(scope: Scope, text: &str) -> Self {
        let records = text.split('\0').filter_map(|record| record.split_once('='));
        Self { scope, records: records.map(|(key, value)| (key.to_owned(), value.to_owned())).collect() }
    }

    pub fn add_facts(&self, reading: &mut Reading, redactor: Redactor<'_>) {
        self.add_files(reading, redactor);
        self.add_units(reading, redactor);
        self.add_process(reading, redactor);
        reading.add(Topic::Names, self.names(redactor));
        reading.add(Topic::Kernel, self.kernel(redactor));

        let fallible = [
            (Topic::Mounts, self.mounts(redactor)),
            (Topic::Network, self.network(redactor)),
            (Topic::Firewall, self.firewall(redactor)),
        ];
        for (topic, facts) in fallible {
            match facts {
                Some(facts) => reading.add(topic, facts),
                None => reading.unread.push(topic),
            }
        }
    }

    pub fn all(&self, key: &'static str) -> impl Iterator<Item = &str> {
        self.records.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    pub fn has(&self, key: &'static str) -> bool {
        self.all(key).next().is_some()
    }

    pub fn get(&self, key: &'static str) -> &str {
        self.all(key).next().unwrap_or_default()
    }

    /// The output of `grep -H`, as pairs of a file and a line.
    fn file_lines(&self, key: &'static str) -> impl Iterator<Item = (&str, &str)> {
        self.get(key).lines().filter_map(|line| line.split_once(':'))
    }
}
