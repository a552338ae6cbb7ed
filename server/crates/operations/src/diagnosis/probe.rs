//! Inspects one member on its host for a diagnosis.

use crate::certificates::{TlsFiles, TlsSide};
use crate::config::{FileRole, MemberConfig, ReadError, process_settings};
use crate::error::CallError;
use crate::restoring::settings;
use crate::service::{self, ServiceStatus};
use crate::survivor::{self, DataDirState};
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{SurvivorState, WalState};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::clusters::config::Settings;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::monitoring::diagnosis::{
    ConfigError, Data, DataFileStatus, Disk, EtcdProcess, FileReadError, MemberInspection, NextStartConfig,
};
use quorate_domain::names::split_url;
use quorate_remote::{Command, Host, JournalStart};
use serde_json::Value;
use std::time::Duration;

const PROBE_SCRIPT: &str = include_str!("probe.sh");
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of log lines to read: enough for a panic with its stack trace, and the start that follows it.
pub(crate) const LOG_LINES: u32 = 200;
/// The uptime in seconds after which a process counts as stable. If the unit keeps failing, a younger process is about
/// to exit again.
const MIN_STABLE_UPTIME_SECONDS: u64 = 5;

/// The settings that etcd logs at startup in the format of its configuration.
const LOGGED_SETTINGS: [&str; 6] = [
    "name",
    "listen-peer-urls",
    "listen-client-urls",
    "advertise-client-urls",
    "quota-backend-bytes",
    "snapshot-count",
];

/// The settings that name TLS files. Each key setting directly follows its certificate setting.
const TLS_SETTINGS: [&str; 6] =
    ["cert-file", "key-file", "peer-cert-file", "peer-key-file", "trusted-ca-file", "peer-trusted-ca-file"];

/// Prints each `name address port` entry that does not accept a connection.
const UNREACHABLE_PEERS_SCRIPT: &str = r#"command -v bash >/dev/null || exit 0
while [ $# -gt 0 ]; do
  { timeout 2 bash -c ': <"/dev/tcp/$1/$2"' bash "$2" "$3" 2>/dev/null || echo "$1 at $2:$3"; } &
  shift 3
done; wait"#;

/// The facts about a host that only a repair needs.
#[derive(Default)]
pub(crate) struct RepairFacts {
    pub arch: Option<Arch>,
    /// The binaries that exist in etcd's directory.
    pub tools: Vec<String>,
    pub selinux: bool,
    /// The process ID, if etcd is running.
    pub pid: Option<u32>,
}

/// The output of `probe.sh`.
struct ProbeOutput(Vec<(String, String)>);

impl ProbeOutput {
    fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    fn get<'a>(&'a self, key: &'a str) -> &'a str {
        self.all(key).next().unwrap_or_default()
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.get(key).parse().ok()
    }

    fn version(&self, key: &str) -> Option<Version> {
        self.get(key).lines().find_map(|line| line.strip_prefix("etcd Version: ")?.trim().parse().ok())
    }
}

/// Inspects a member. The log and the data are read only if the member is `down` or not running.
pub(super) async fn read(
    host: &Host,
    member: &ClusterMemberRecord,
    down: bool,
    now: Timestamp,
) -> Result<(Option<MemberConfig>, RepairFacts, MemberInspection), CallError> {
    let service = service::of(&member.layout);
    let (config, status) = tokio::join!(MemberConfig::try_read_layout(host, &member.layout), service.status(host));
    let (status, config) = match config {
        Ok(config) => (status?, Ok(config)),
        Err(ReadError::Files(reason)) => (status?, Err(ConfigError::Invalid(reason))),
        Err(ReadError::Unsupported(_)) => (status?, Err(ConfigError::Unsupported)),
        Err(error) => return Err(error.into()),
    };
    let arguments = arguments(member, config.as_ref().ok(), &status);
    let command = Command::script(PROBE_SCRIPT, &arguments.iter().map(String::as_str).collect::<Vec<_>>());
    let read_tls = async {
        let config = config
            .as_ref()
            .ok()
            .filter(|config| uses_tls(config, "listen-client-urls") || uses_tls(config, "listen-peer-urls"))?;
        Some(TlsFiles::read(host, config).await)
    };
    let (output, tls) = tokio::join!(host.run_ok(command.root().deadline(PROBE_TIMEOUT)), read_tls);
    let probe_output =
        output?.text().split('\0').filter_map(|record| record.split_once('=')).map(to_owned_pair).collect();
    let probe_output = ProbeOutput(probe_output);

    let uptime_seconds = probe_output
        .number("age")
        .filter(|uptime_seconds| status.ready || status.restarts == 0 || *uptime_seconds >= MIN_STABLE_UPTIME_SECONDS);
    let mut log = Vec::new();
    if down || uptime_seconds.is_none() {
        log = service.logs(host, &JournalStart::Last(LOG_LINES)).await?;
    }
    let started_at =
        uptime_seconds.zip(probe_output.number("now")).map(|(uptime_seconds, now)| now.saturating_sub(uptime_seconds));
    let last_start_or_log_time = started_at.or(log.last().map(|entry| entry.micros / 1_000_000)).unwrap_or(u64::MAX);
    let changed = probe_output
        .all("modified")
        .filter_map(|time| time.parse::<u64>().ok())
        .any(|time| time >= last_start_or_log_time);
    let (tls, tls_error) = match tls {
        Some(Err(CallError::Message(error))) => (TlsFiles::default(), Some(error)),
        tls => (tls.transpose()?.unwrap_or_default(), None),
    };
    let next = config.as_ref().map(|config| {
        let next = next_start_config(config, &probe_output, &tls, changed, now);
        // An unreadable file is reported as a separate cause, so do not also report it as a TLS error.
        let tls_error = tls_error.filter(|_| next.unreadable_files.is_empty());
        NextStartConfig { tls_problem: tls_error.or(next.tls_problem), ..next }
    });
    let mut inspection = MemberInspection {
        unit: member.layout.unit.clone(),
        state: status.presence,
        disabled: status.disabled,
        masked: status.masked,
        hold: status.held.then(|| service.hold_path()),
        running: uptime_seconds.map(|_| process(&probe_output)),
        next: next.map_err(Clone::clone),
        addresses: probe_output.get("addresses").lines().filter_map(|address| address.parse().ok()).collect(),
        listeners: probe_output.get("listeners").lines().filter_map(parse_listener).collect(),
        disk: disk(&probe_output),
        data: None,
        log: log.into_iter().map(|entry| entry.message).collect(),
        unreachable_peers: Vec::new(),
    };
    match (&mut inspection.running, &config) {
        (Some(running), Ok(config)) if !running.all_settings_known && !changed => {
            running.settings.clone_from(config.settings());
        }
        (Some(running), Ok(_)) if !running.all_settings_known => {
            running.settings = logged_settings(&service.startup_log(host).await?);
        }
        // A member that is starting may not have written its data yet.
        (None, Ok(config)) if status.presence != SurvivorState::Running || status.restarts > 0 => {
            inspection.data = data(host, member, config).await;
        }
        _ => {}
    }
    let facts = RepairFacts {
        arch: Arch::from_uname(probe_output.get("machine")),
        tools: probe_output.all("tool").map(str::to_owned).collect(),
        selinux: !probe_output.get("selinux").is_empty(),
        pid: probe_output.get("pid").parse().ok(),
    };
    Ok((config.ok(), facts, inspection))
}

fn to_owned_pair((first, second): (&str, &str)) -> (String, String) {
    (first.to_owned(), second.to_owned())
}

fn uses_tls(config: &MemberConfig, urls: &str) -> bool {
    config.get(urls).is_some_and(|urls| urls.contains("https:"))
}

fn arguments(member: &ClusterMemberRecord, config: Option<&MemberConfig>, status: &ServiceStatus) -> Vec<String> {
    let pid = status.pid.to_string();
    let Some(config) = config else {
        let data_dir = if member.data_dir.is_empty() { "/" } else { &member.data_dir };
        return [&pid, "root", "root", "/bin/false", data_dir, data_dir].map(str::to_owned).into();
    };
    let data_dir = settings::data_dir(config);
    let wal_dir = survivor::wal_dir_of(&data_dir, settings::wal_dir(config).as_deref());
    // Probe a container's files as root, because a container reaches its mounts even if its user has no access to their
    // parent directories on the host.
    let probe_account = |name: &str| if config.container().is_some() { "root" } else { name }.to_owned();
    let mut arguments =
        vec![pid, probe_account(&config.user), probe_account(&config.group), config.binary.clone(), data_dir, wal_dir];
    for file in config.files() {
        arguments.push(format!("{}:{}", if file.role == FileRole::Yaml { "file" } else { "unit" }, file.path));
    }
    for setting in TLS_SETTINGS {
        // etcd does not open the files of a port without TLS.
        let urls = if setting.starts_with("peer-") { "listen-peer-urls" } else { "listen-client-urls" };
        let path = config.path(setting).filter(|_| uses_tls(config, urls));
        let entry = path.map(|path| format!("{}:{path}", if setting.ends_with("key-file") { "key" } else { "file" }));
        arguments.extend(entry);
    }
    arguments
}

fn process(probe_output: &ProbeOutput) -> EtcdProcess {
    let arguments: Vec<String> = probe_output.all("argument").map(str::to_owned).collect();
    let settings = process_settings(&arguments, &probe_output.0.iter().cloned().collect(), None);
    let db = probe_output.get("db");
    EtcdProcess {
        version: probe_output.version("running"),
        all_settings_known: !settings.contains_key("config-file"),
        settings,
        data_dir: db.rsplit_once("/member/snap/db").map(|(directory, _)| directory.to_owned()).unwrap_or_default(),
        data_file: match probe_output.get("same_db") {
            "yes" => DataFileStatus::Same,
            _ if db.ends_with("(deleted)") => DataFileStatus::Deleted,
            _ => DataFileStatus::Different,
        },
    }
}

fn logged_settings(log: &str) -> Settings {
    let line = log.lines().find(|line| line.contains("starting an etcd server")).unwrap_or_default();
    let fields: Value = serde_json::from_str(line).unwrap_or_default();
    let setting = |name: &str| {
        let value = match &fields[name] {
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            Value::Array(items) => items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
            _ => return None,
        };
        Some((name.to_owned(), value))
    };
    LOGGED_SETTINGS.into_iter().filter_map(setting).collect()
}

fn next_start_config(
    config: &MemberConfig,
    probe_output: &ProbeOutput,
    tls: &TlsFiles,
    changed: bool,
    now: Timestamp,
) -> NextStartConfig {
    let read_errors = [
        ("missing", FileReadError::Missing),
        ("denied", FileReadError::Denied),
        ("restricted", FileReadError::Restricted),
    ];
    let unreadable = read_errors
        .into_iter()
        .flat_map(|(key, read_error)| probe_output.all(key).map(move |path| (path.to_owned(), read_error)));
    let mut unreadable_files: Vec<(String, FileReadError)> = unreadable.collect();
    unreadable_files.sort_by(|a, b| a.0.cmp(&b.0));
    unreadable_files.dedup();
    // Without a running process, the probe does not know the unit's supplementary groups, which may grant access.
    // Report only missing files in that case.
    if probe_output.get("pid").is_empty()
        && config.files().iter().any(|file| file.text.contains("SupplementaryGroups="))
    {
        unreadable_files.retain(|(_, read_error)| *read_error == FileReadError::Missing);
    }
    // A unit that runs `chown` corrects the owner itself, so a wrong owner is not reported.
    let sets_owner = config.files().iter().any(|file| file.text.contains("chown"));
    let inaccessible = probe_output.get("inaccessible").split_once(' ').filter(|_| !sets_owner);
    let peer_trust = tls.trust.iter().find(|file| file.sides.contains(&TlsSide::Peer));
    let peer_pair = tls.pairs.iter().find(|pair| pair.sides.contains(&TlsSide::Peer));
    let untrusted_peer_pair =
        peer_trust.zip(peer_pair).filter(|(ca, pair)| !quorate_pki::trusts(&ca.pem, &pair.info.pem, now));
    let newest_ca = |file: &crate::certificates::TrustedCaFile| {
        Some((file.path.clone(), file.cas.iter().max_by_key(|ca| ca.not_after)?.clone()))
    };
    NextStartConfig {
        file: config.main_file().path.clone(),
        settings: config.settings().clone(),
        conflicts: config.conflicts().to_vec(),
        changed,
        user: config.user.clone(),
        binary: config.binary.clone(),
        version: probe_output.version("installed"),
        data_dir: settings::data_dir(config),
        inaccessible_data: inaccessible.map(|(owner, path)| to_owned_pair((path, owner))),
        unreadable_files,
        mismatched_keys: probe_output
            .all("mismatch")
            .filter_map(|paths| paths.split_once('\n'))
            .map(to_owned_pair)
            .collect(),
        certificates: tls.pairs.iter().map(|pair| (pair.certificate.clone(), pair.info.clone())).collect(),
        authorities: tls.trust.iter().filter_map(newest_ca).collect(),
        tls_problem: untrusted_peer_pair
            .map(|(ca, _)| format!("its peer certificate is not signed by a CA in {}", ca.path)),
    }
}

/// Parses a line of `ss -Hltnp`.
fn parse_listener(line: &str) -> Option<(String, u16, String)> {
    let (address, port) = line.split_whitespace().nth(3)?.rsplit_once(':')?;
    let process = line.split('"').nth(1).unwrap_or("another process");
    Some((address.trim_matches(['[', ']']).to_owned(), port.parse().ok()?, process.to_owned()))
}

fn disk(probe_output: &ProbeOutput) -> Option<Disk> {
    let file = |line: &str| line.split_once(' ').and_then(|(size, path)| Some((path.to_owned(), size.parse().ok()?)));
    Some(Disk {
        mount_point: probe_output.get("mount").to_owned(),
        free: probe_output.number("free")?,
        out_of_inodes: probe_output.number("inodes") == Some(0),
        read_only: !probe_output.get("read_only").is_empty(),
        largest: probe_output.get("largest").lines().filter_map(file).collect(),
    })
}

async fn data(host: &Host, member: &ClusterMemberRecord, config: &MemberConfig) -> Option<Data> {
    let (data_dir, wal_dir) = (settings::data_dir(config), settings::wal_dir(config));
    let state = survivor::inspect_data_dir(host, &data_dir, wal_dir.as_deref()).await.ok()?;
    // Starting etcd with the wrong `data-dir` can leave an incomplete member directory at that path.
    let is_usable = matches!(&state, DataDirState::Present(data) if data.last.is_some());
    let is_mounted = !matches!(state, DataDirState::Unmounted { .. });
    if !is_usable && is_mounted && !member.data_dir.is_empty() && member.data_dir != data_dir {
        let recorded = survivor::inspect_data_dir(host, &member.data_dir, wal_dir.as_deref()).await;
        if matches!(recorded, Ok(DataDirState::Present(data)) if data.last.is_some()) {
            let find =
                Command::new(["find", &format!("{}/member/", member.data_dir), "-mtime", "-1", "-print", "-quit"]);
            let recent = !host.run(find.root().deadline(PROBE_TIMEOUT)).await.ok()?.stdout.is_empty();
            return Some(Data::Elsewhere { directory: member.data_dir.clone(), recent });
        }
    }
    Some(match state {
        DataDirState::Unmounted { mount_point } => Data::Unmounted(mount_point),
        DataDirState::Empty { .. } => Data::Missing,
        DataDirState::Present(data) if data.log_end == WalState::Damaged => Data::Damaged(data.log_problem),
        DataDirState::Present(data) if !data.db_problem.is_empty() => Data::Damaged(data.db_problem),
        DataDirState::Present(data) => Data::Present(data.etcd_cluster),
    })
}

/// The peers whose peer port the host cannot connect to.
pub(super) async fn unreachable_peers(host: &Host, peers: &[&ClusterMemberRecord]) -> Vec<String> {
    let entry = |peer: &&ClusterMemberRecord| {
        split_url(&peer.peer_url).ok().map(|(address, port)| [peer.name.clone(), address, port.to_string()])
    };
    let arguments: Vec<String> = peers.iter().filter_map(entry).flatten().collect();
    let command = Command::script(UNREACHABLE_PEERS_SCRIPT, &arguments.iter().map(String::as_str).collect::<Vec<_>>());
    let Ok(output) = host.run(command.deadline(PROBE_TIMEOUT)).await else { return Vec::new() };
    let mut peers: Vec<String> = output.text().lines().map(str::to_owned).collect();
    peers.sort();
    peers
}
