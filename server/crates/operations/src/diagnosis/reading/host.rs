//! The facts about a member's process and host, from `host.sh`.

use super::{Redactor, TIMEOUT, files, firewall};
use crate::config::Directives;
use crate::diagnosis::probe::{ProbeOutput, opened_paths};
use crate::diagnosis::{InspectedHost, InspectedMember, volumes};
use crate::error::CallError;
use crate::survivor;
use quorate_domain::Timestamp;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::monitoring::changes::{BOOT_ID, Fact, MISSING, Reading, Topic};
use quorate_domain::names::split_url;
use quorate_remote::{Command, Host};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

const SCRIPT: &str = include_str!("host.sh");

pub(super) const TOPICS: [Topic; 7] =
    [Topic::Systemd, Topic::Files, Topic::Mounts, Topic::Network, Topic::Names, Topic::Firewall, Topic::Kernel];

/// These differ at every start.
const VOLATILE_VARIABLES: [&str; 9] = [
    "INVOCATION_ID",
    "JOURNAL_STREAM",
    "SYSTEMD_EXEC_PID",
    "WATCHDOG_PID",
    "LISTEN_PID",
    "NOTIFY_SOCKET",
    "HOSTNAME",
    "SHLVL",
    "_",
];
const STATUS_FIELDS: [&str; 7] = ["Uid", "Gid", "Groups", "TracerPid", "CapEff", "Seccomp", "Cpus_allowed_list"];
/// The interfaces that container networks add and remove all the time.
const VIRTUAL_INTERFACES: [&str; 12] =
    ["veth", "cali", "docker", "br-", "cni", "flannel", "kube-", "lxc", "tunl", "cilium", "podman", "vxlan"];
/// A smaller offset has its own finding, and breaks no certificate or token.
const CLOCK_TOLERANCE_MILLIS: i64 = 60_000;

type Facts = Vec<(String, Fact)>;

pub(super) struct HostFacts {
    output: ProbeOutput,
    /// The hosts and ports in the members' URLs.
    hosts: BTreeSet<String>,
    ports: BTreeSet<u16>,
    paths: BTreeSet<String>,
    user: String,
    clock_offset_millis: i64,
}

impl HostFacts {
    pub async fn read(
        host: &Host,
        record: &ClusterRecord,
        member: &InspectedMember,
        inspected: &InspectedHost,
    ) -> Result<Self, CallError> {
        let config = inspected.config.as_ref();
        let settings = config.iter().flat_map(|config| config.settings());
        let own_urls = settings.filter(|(name, _)| name.ends_with("-urls")).flat_map(|(_, urls)| urls.split(','));
        let urls = record.members.iter().flat_map(|member| [member.peer_url.as_str(), &member.client_url]);
        let endpoints: Vec<(String, u16)> = urls.chain(own_urls).filter_map(|url| split_url(url.trim()).ok()).collect();

        let is_name = |host: &String| host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c));
        let (mut hosts, ports): (BTreeSet<String>, BTreeSet<u16>) = endpoints.into_iter().unzip();
        hosts.retain(|host| is_name(host) && !host.starts_with('-'));
        hosts.insert("localhost".into());
        let names = Vec::from_iter(hosts.iter().filter(|host| host.parse::<IpAddr>().is_err()).cloned()).join(" ");

        let directories = volumes::directories(&member.record, config);
        let data = directories.first().filter(|data| data.starts_with('/')).map_or("/nonexistent", String::as_str);
        let wal = survivor::wal_dir_of(data, directories.get(1).map(String::as_str));
        let mut paths = vec![format!("{data}/member/snap/db"), wal.clone()];
        paths.extend(config.into_iter().flat_map(opened_paths));
        let paths = paths.iter().flat_map(|path| Path::new(path).ancestors()).filter_map(Path::to_str);
        let paths: BTreeSet<String> = paths.filter(|path| path.starts_with('/')).map(str::to_owned).collect();

        let pid = inspected.facts.pid.filter(|_| member.diagnosis.running).unwrap_or(0).to_string();
        let user = config.filter(|config| !config.is_containerized()).map_or("root", |config| &config.user).to_owned();
        let layout = &member.record.layout;
        let unit = if layout.is_containerized() { "" } else { layout.unit.as_str() };
        // A unit that the console cannot interpret is the most likely one to have changed.
        let needs_files = if config.is_none() && !unit.is_empty() { "files" } else { "" };
        let arguments = [&pid, &user, data, &wal, &firewall::pattern(&hosts, &ports), &names, unit, needs_files];
        let command = Command::script(SCRIPT, &arguments).args(&paths);

        let output = ProbeOutput::parse(&host.run_ok(command.root().deadline(TIMEOUT)).await?.text());
        Ok(Self { output, hosts, ports, paths, user, clock_offset_millis: inspected.facts.clock_offset_millis })
    }

    pub fn add_to(&self, reading: &mut Reading, redactor: Redactor<'_>) {
        for [path, .., changed, _] in self.table::<7>("files") {
            let at =
                changed.parse::<f64>().map(|seconds| Timestamp((seconds * 1000.0) as i64 - self.clock_offset_millis));
            reading
                .file_times
                .extend(at.ok().filter(|_| !reading.file_times.contains_key(path)).map(|at| (path.to_owned(), at)));
        }

        self.add_unit(reading, redactor);
        self.add_process(reading, redactor);
        reading.add(Topic::Systemd, self.systemd_defaults(redactor).into_iter().chain(self.related_units(redactor)));
        reading.add(Topic::Files, self.files(redactor).into_iter().chain(self.unusual_entries(redactor)));
        reading.add(Topic::Mounts, self.mounts(redactor));
        reading.add(Topic::Names, self.names(redactor));
        reading.add(Topic::Kernel, self.kernel(redactor));

        let rules = firewall::relevant_rules(self.output.get("firewall"), &self.hosts, &self.ports);
        let rules = rules.iter().map(|(name, rules)| redactor.text(name, rules, "")).collect();
        for (topic, facts) in [(Topic::Network, self.network(redactor)), (Topic::Firewall, rules)] {
            match self.output.all(&format!("failed_{}", topic.label())).count() {
                0 => reading.add(topic, facts),
                _ => reading.unread.push(topic.label().into()),
            }
        }
    }

    fn table<const N: usize>(&self, key: &'static str) -> impl Iterator<Item = [&str; N]> {
        self.output.get(key).lines().filter_map(|line| Vec::from_iter(line.split('\t')).try_into().ok())
    }

    /// The output of `grep -H`, as pairs of a file and a line.
    fn file_lines(&self, key: &'static str) -> impl Iterator<Item = (&str, &str)> {
        self.output.get(key).lines().filter_map(|line| line.split_once(':'))
    }

    fn add_unit(&self, reading: &mut Reading, redactor: Redactor<'_>) {
        let lines = Vec::from_iter(self.file_lines("unit_files"));
        let mut all = Directives::default();
        for file in lines.chunk_by(|a, b| a.0 == b.0) {
            all.add_unit_file(file[0].0, &Vec::from_iter(file.iter().map(|(_, line)| *line)).join("\n"));
        }

        if !all.directives.is_empty() {
            reading.add(Topic::Service, files::directives(&all.directives, redactor));
            reading.unread.retain(|label| label != Topic::Service.label());
        }
    }

    fn add_process(&self, reading: &mut Reading, redactor: Redactor<'_>) {
        let mut environment = Directives::default();
        let variables = self.output.all("variable").filter_map(|variable| variable.split_once('='));
        for (name, value) in variables.filter(|(name, _)| !VOLATILE_VARIABLES.contains(name)) {
            environment.add_variable(name, value, "");
        }
        // The process has ended, or was not running.
        if !self.output.get("process").contains("/oom_score_adj:") {
            return;
        }

        let facts = self.file_lines("process").filter_map(|(path, line)| {
            let (name, value) = match path.rsplit('/').next()? {
                "limits" => line
                    .split_at_checked(25)
                    .filter(|(name, _)| !name.starts_with("Max processes") && !name.starts_with("Max pending"))?,
                "status" if line.starts_with("State:\tT") => ("the state", "stopped by a signal"),
                "status" => line.split_once(':').filter(|(name, _)| STATUS_FIELDS.contains(name))?,
                "current" => ("the security label", line),
                file => (file, line),
            };
            Some(redactor.text(name.trim(), &squeezed(value), ""))
        });
        reading.add(Topic::Process, facts.chain(files::variables(&environment.variables, redactor)));

        let defaults = self.systemd_files().variables;
        let configured = reading.facts.get(&Topic::Environment).into_iter().flat_map(BTreeMap::keys);
        let configured =
            configured.map(|name| (Topic::Environment, name)).chain(defaults.keys().map(|name| (Topic::Systemd, name)));
        // A container does not inherit the variables of its unit.
        let inherits = self.output.all("variable").any(|variable| variable.starts_with("INVOCATION_ID="));
        let lacking = configured.filter(|(_, name)| inherits && !environment.variables.contains_key(*name));
        reading.running_with.extend(Vec::from_iter(lacking.map(|(topic, name)| (topic, name.clone(), None))));
    }

    fn systemd_files(&self) -> Directives {
        let mut all = Directives::default();
        for (path, line) in self.file_lines("configuration").filter(|(path, _)| path.contains("/systemd/")) {
            all.add_unit_file(path, &format!("[Manager]\n{line}"));
        }
        all
    }

    fn systemd_defaults(&self, redactor: Redactor<'_>) -> Facts {
        let mut all = self.systemd_files();
        for (name, value) in self.output.get("systemd_variables").lines().filter_map(|line| line.split_once('=')) {
            if !all.variables.contains_key(name) {
                all.add_variable(name, value, "");
            }
        }
        files::variables(&all.variables, redactor).chain(files::directives(&all.directives, redactor)).collect()
    }

    /// The services that can stop etcd or keep it from starting. Their own files can declare that.
    fn related_units(&self, redactor: Redactor<'_>) -> Facts {
        let relations = self.output.get("relations").lines().filter_map(|line| line.split_once('='));
        let units = self.output.get("related").split("\n\n").filter_map(|block| {
            let property = |name| block.lines().find_map(|line| line.strip_prefix(name));
            let (unit, state) = (property("Id=")?, property("ActiveState=")?);
            let (relation, _) = relations.clone().find(|(_, units)| units.split(' ').any(|other| other == unit))?;
            Some(redactor.text(format!("{relation}={unit}"), state, ""))
        });
        units.collect()
    }

    fn files(&self, redactor: Redactor<'_>) -> Facts {
        let targets = BTreeMap::from_iter(self.table::<4>("targets").map(|[path, rest @ ..]| (path, rest)));
        let entries = BTreeMap::from_iter(self.table::<7>("files").map(|[path, rest @ ..]| (path, rest)));
        let attributes = self.output.get("attributes").lines().filter_map(|line| line.split_once(' '));
        let attributes = BTreeMap::from_iter(attributes.map(|(flags, path)| (path, flags)));

        let mut facts =
            vec![redactor.text(format!("the account {}", self.user), self.output.get("account").trim(), "")];
        for path in self.paths.iter().map(String::as_str) {
            let Some([kind, _, _, size, _, quoted]) = entries.get(path) else {
                facts.push(redactor.text(path, MISSING, ""));
                continue;
            };
            let has_flag = |flag| attributes.get(path).is_some_and(|flags| flags.contains(flag));
            let properties = [
                quoted.split_once(" -> ").map(|(_, target)| format!("a link to {target}")),
                targets.get(path).map(|[owner, mode, label]| format!("{owner} {mode} {}", label.trim_matches('?'))),
                has_flag('i').then(|| "immutable".into()),
                has_flag('a').then(|| "append-only".into()),
                (*size == "0" && kind.starts_with("regular")).then(|| "empty".into()),
                (kind.starts_with("regular") && path.ends_with("/etcd")).then(|| format!("{size} bytes")),
            ];

            // The time of a directory or of the database changes with its content.
            let file = if *kind == "directory" || path.ends_with("/snap/db") { "" } else { path };
            facts.push(redactor.text(
                path,
                &squeezed(&Vec::from_iter(properties.into_iter().flatten()).join(" ")),
                file,
            ));
        }

        let contents = self.output.get("contents").lines().filter_map(|line| line.split_once("  "));
        facts.extend(contents.map(|(hash, path)| redactor.hidden(format!("the content of {path}"), hash, path)));
        facts.into_iter().map(optional).collect()
    }

    /// The entries of the data directory that etcd does not create in normal operation.
    fn unusual_entries(&self, redactor: Redactor<'_>) -> Facts {
        let is_numbered = |name: &str| name.len() == 33 && name.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
        let unusual = self.table("entries").filter_map(|[path, kind, size]| {
            let name = path.rsplit('/').next()?;
            let is_usual = match (kind, name.split_once('.').unwrap_or((name, ""))) {
                ("d", ("member" | "snap" | "wal", "")) => true,
                ("f", (_, "tmp" | "snap.db")) => true,
                ("f", (stem, "wal" | "snap")) => is_numbered(stem) && size != "0",
                ("f", (stem, _)) => stem == "db" || stem.starts_with("tmp"),
                _ => false,
            };
            let kind = if kind == "d" {
                "a directory"
            } else if size == "0" {
                "empty"
            } else {
                "a file"
            };
            (!is_usual).then(|| redactor.text(path, kind, ""))
        });
        let all: Facts = unusual.collect();
        let is_outermost =
            |path: &str| !all.iter().any(|(other, _)| other != path && Path::new(path).starts_with(other));
        all.iter().filter(|(path, _)| is_outermost(path)).take(20).cloned().collect()
    }

    fn mounts(&self, redactor: Redactor<'_>) -> Facts {
        let mounts = self.output.get("mounts").lines().filter_map(|line| {
            let [source, target, kind, options, ..] = Vec::from_iter(line.split(' '))[..] else { return None };
            // These name a boot's layers and snapshots.
            let options = options.split(',').filter(|option| !option.contains("dir=") && !option.starts_with("subvol"));
            let source = if source.starts_with("/dev/") { "a disk" } else { source };

            let is_used = self.output.get("paths").lines().any(|path| Path::new(path).starts_with(target));
            let value = format!("{kind} on {source} with {}", Vec::from_iter(options).join(","));
            is_used.then(|| redactor.text(format!("the mount of {target}"), &value, ""))
        });
        mounts.collect()
    }

    fn network(&self, redactor: Redactor<'_>) -> Facts {
        let lines = |key| {
            let is_stable = |line: &&str| {
                let is_virtual = |word: &str| VIRTUAL_INTERFACES.iter().any(|prefix| word.starts_with(prefix));
                !line.split(' ').any(is_virtual) && !line.contains("temporary") && !line.contains("proto bird")
            };
            self.output.get(key).lines().filter(is_stable).map(|line| Vec::from_iter(line.split_whitespace()))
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
        facts
    }

    fn names(&self, redactor: Redactor<'_>) -> Facts {
        let mut values: BTreeMap<(String, &str), BTreeSet<&str>> = BTreeMap::new();
        let mut listed = BTreeSet::new();
        for (path, line) in self.file_lines("configuration") {
            let words = Vec::from_iter(line.split('#').next().unwrap_or_default().split_whitespace());
            let Some((first, rest)) = words.split_first() else { continue };
            let name = match path {
                "/etc/hosts" if words.iter().any(|word| self.hosts.contains(*word)) => format!("the entry for {first}"),
                "/etc/resolv.conf" => (*first).to_owned(),
                "/etc/nsswitch.conf" if *first == "hosts:" => "the sources of host names".to_owned(),
                _ => continue,
            };
            listed.extend(rest.iter().copied().filter(|_| path == "/etc/hosts"));
            values.entry((name, path)).or_default().extend(rest);
        }

        for (key, text) in &self.output.0 {
            let Some(name) = key.strip_prefix("name ") else { continue };
            let addresses = text.lines().filter_map(|line| match line {
                "status 124" => Some("no response"),
                _ if line.starts_with("status ") => Some("not found"),
                _ => line.split(' ').next(),
            });
            let file = if listed.contains(name) { "/etc/hosts" } else { "" };
            values.insert((format!("the address of {name}"), file), addresses.collect());
        }
        let facts =
            values.into_iter().map(|((name, file), words)| redactor.text(name, &Vec::from_iter(words).join(" "), file));
        facts.map(|fact| if fact.0.starts_with("the address of") { optional(fact) } else { fact }).collect()
    }

    fn kernel(&self, redactor: Redactor<'_>) -> Facts {
        let values = self.file_lines("kernel").map(|(path, value)| match path {
            "kernel/random/boot_id" => redactor.hidden(BOOT_ID, value, ""),
            "/proc/cmdline" => redactor.hidden("the command line", value, ""),
            _ if path.starts_with('/') => redactor.text(path, value, ""),
            _ => redactor.text(path.replace('/', "."), &squeezed(value), ""),
        });
        // The total varies slightly with each boot.
        let memory = self.file_lines("memory").filter_map(|(name, value)| {
            let kibibytes: f64 = value.trim().trim_end_matches(" kB").parse().ok()?;
            Some(redactor.text(name, &format!("{:.1} GiB", kibibytes / 1_048_576.0), ""))
        });

        let clock = match self.clock_offset_millis {
            CLOCK_TOLERANCE_MILLIS.. => "ahead",
            offset if offset <= -CLOCK_TOLERANCE_MILLIS => "behind",
            _ => "correct",
        };
        values.chain(memory).chain([redactor.text("the clock", clock, "")]).collect()
    }
}

fn optional((name, fact): (String, Fact)) -> (String, Fact) {
    (name, Fact { is_optional: true, ..fact })
}

fn squeezed(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}
