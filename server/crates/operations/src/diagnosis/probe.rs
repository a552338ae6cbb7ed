//! Inspects one member on its host for a diagnosis.

mod output;
mod owner;

use super::trial::{RunningMember, files_in, log_files};
use super::{data_users, log_lines, quotable};
use crate::certificates::{TlsFiles, TlsSide};
use crate::config::settings;
use crate::config::{FileRole, MemberConfig, ReadError, process_settings};
use crate::error::CallError;
use crate::inspection::host::{HostInventory, Scope};
use crate::inspection::service::{self, ServiceStatus};
use crate::survivor::{self, DataDirState};
pub(super) use output::ProbeOutput;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{SurvivorState, WalState};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::clusters::config::Settings;
use quorate_domain::etcd::version::Arch;
use quorate_domain::monitoring::diagnosis::{
    ConfigError, Data, DataFileStatus, EtcdProcess, FileReadError, LIFECYCLE_PATTERN, MemberExit, MemberInspection,
    NextStartConfig,
};
use quorate_domain::redaction::redact_setting;
use quorate_remote::{Command, Host, JournalStart};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const PROBE_SCRIPT: &str = concat!(
    include_str!("member.sh"),
    include_str!("../inspection/host/mounts.sh"),
    include_str!("../inspection/host/sockets.sh"),
    include_str!("probe.sh")
);
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of log lines to read: enough for a panic with its stack trace, and the start that follows it.
pub(crate) const LOG_LINES: u32 = 200;
/// The uptime in seconds after which a process counts as stable. If the unit keeps failing, a younger process is about
/// to exit again.
const MIN_STABLE_UPTIME_SECONDS: f64 = 5.0;
/// A log file that is this many seconds older than the journal is from an earlier start.
const MAX_LOG_FILE_LAG_SECONDS: f64 = 10.0;

/// The settings that etcd logs at startup in a format that its configuration accepts.
const LOGGED_SETTINGS: [&str; 8] = [
    "auto-compaction-mode",
    "auto-compaction-retention",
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

/// The facts about a host that only a repair or a restart needs.
#[derive(Default)]
pub(crate) struct RepairFacts {
    pub arch: Option<Arch>,
    /// The binaries that exist in etcd's directory.
    pub tools: Vec<String>,
    pub selinux: bool,
    pub clock_offset_millis: i64,
    /// The process ID, if etcd is running.
    pub pid: Option<u32>,
    /// The process ID that the service manager reported when the inspection began.
    pub service_pid: u32,
    /// Whether the service manager reports etcd as ready.
    pub is_ready: bool,
    pub running: Option<RunningMember>,
    pub exit: Option<MemberExit>,
    pub read_at: Timestamp,
    /// The identity of etcd's process, and when it started.
    pub process: Option<(String, Timestamp)>,
    pub file_times: BTreeMap<String, Timestamp>,
    pub tls: TlsFiles,
}

/// Inspects a member. The log and the data are read only if the member is `down` or not running.
pub(super) async fn read(
    host: &Host,
    member: &ClusterMemberRecord,
    down: bool,
    now: Timestamp,
) -> Result<(Option<MemberConfig>, RepairFacts, MemberInspection), CallError> {
    let began = tokio::time::Instant::now();
    let console_time = || now.plus_millis(began.elapsed().as_millis() as i64);
    let (config, status) =
        tokio::join!(MemberConfig::try_read_layout(host, &member.layout), service::status(host, &member.layout));
    let mut unverified = None;
    let (status, config) = match config {
        Ok(config) => (status?, Ok(config)),
        Err(ReadError::Files(reason)) => (status?, Err(ConfigError::Invalid(quotable(&reason)))),
        Err(ReadError::Unsupported(reason)) => {
            // A plain container restarts with the same command and variables.
            unverified = (!member.layout.is_plain_container()).then(|| quotable(&reason));
            (status?, Err(ConfigError::Unsupported))
        }
        Err(error) => return Err(error.into()),
    };

    let has_new_image = match &config {
        Ok(config) => config.cache_changed_image(host).await.unwrap_or_else(|error| {
            unverified = Some(quotable(&format!("cannot read etcd's image: {error}")));
            false
        }),
        Err(_) => false,
    };
    let read_tls = async {
        let config = config
            .as_ref()
            .ok()
            .filter(|config| uses_tls(config, "listen-client-urls") || uses_tls(config, "listen-peer-urls"))?;
        Some(TlsFiles::read(host, &config.outside_sandbox()).await)
    };
    let sent = console_time();
    let probe = async { (host.run_ok(command(member, config.as_ref().ok(), &status)).await, console_time()) };
    let ((output, received), tls) = tokio::join!(probe, read_tls);
    let probe_output = ProbeOutput(HostInventory::parse(Scope::default(), &output?.text()));

    let pid: Option<u32> = probe_output.get("pid").parse().ok();
    let uptime = probe_output.uptime_seconds().unwrap_or(f64::MAX);
    let has_crashed = status.restarts > 0 && !probe_output.has("start_timeout");
    let is_running = pid.is_some() && (status.ready || !has_crashed || uptime >= MIN_STABLE_UPTIME_SECONDS);
    if is_running && probe_output.has("access_unknown") {
        unverified.get_or_insert_with(|| "setpriv or nsenter cannot run a command as the unit's user".into());
    } else if !is_running && status.ready {
        unverified.get_or_insert_with(|| "the service is active, but no process has an etcd database open".into());
    }

    let mut log = Vec::new();
    if down || !is_running {
        log = service::logs(host, &member.layout, &JournalStart::Last(LOG_LINES)).await?;
    }
    // A stack dump can have thousands of lines after the fatal one.
    if !is_running && log.iter().any(|entry| entry.message.starts_with("goroutine ")) {
        let lifecycle = JournalStart::Matching { pattern: LIFECYCLE_PATTERN, seconds: 86_400, lines: 20 };
        let mut earlier = service::logs(host, &member.layout, &lifecycle).await.unwrap_or_default();
        earlier.retain(|entry| entry.micros < log[0].micros);
        log.splice(..0, earlier);
    }
    let last_logged = log.last().map(|entry| entry.micros as f64 / 1e6);
    let started = is_running.then(|| probe_output.get("now").parse().unwrap_or(0.0) - uptime);
    let last_start_or_failure = started.or(last_logged).unwrap_or(f64::MAX);
    let files = config.as_ref().map(files).unwrap_or_default();
    let mut changes =
        files.iter().filter(|[kind, ..]| kind != "log").filter_map(|[_, path, _]| probe_output.changed_at(path));
    let changed = has_new_image || changes.any(|time| time >= last_start_or_failure);

    let (tls, tls_error) = match tls {
        Some(Err(CallError::Message(error))) => (TlsFiles::default(), Some(quotable(&error))),
        tls => (tls.transpose()?.unwrap_or_default(), None),
    };
    let next = config.as_ref().map(|config| {
        let next = next_start_config(config, &probe_output, &tls, changed, now);
        // An unreadable file is reported as a separate cause, so do not also report it as a TLS error.
        // systemd's credentials exist only while the unit runs.
        let tls_error =
            tls_error.filter(|error| next.unreadable_files.is_empty() && !error.contains("/run/credentials/"));
        // Otherwise the copy of a container's binary can be from an earlier image.
        let version = next.version.filter(|_| has_new_image || !member.layout.is_containerized());
        NextStartConfig { version, tls_problem: tls_error.or(next.tls_problem), ..next }
    });

    let is_restarting = status.active && (!is_running || (status.restarts > 0 && uptime < MIN_STABLE_UPTIME_SECONDS));
    let has_own_network = config.as_ref().is_ok_and(MemberConfig::has_own_network);
    let mut inspection = MemberInspection {
        unit: member.layout.unit.clone(),
        state: status.presence,
        disabled: status.disabled,
        masked: status.masked,
        hold: status.held.then(|| crate::service::of(&member.layout).hold_path()),
        running: is_running.then(|| process(&probe_output)),
        next: next.map_err(Clone::clone),
        addresses: if has_own_network { Vec::new() } else { probe_output.bindable_addresses() },
        // The engine's proxy listens for a running container.
        listeners: match has_own_network || (is_running && member.layout.is_containerized()) {
            true => Vec::new(),
            false => probe_output.foreign_listeners(pid.unwrap_or(status.pid)),
        },
        disk: probe_output.disk(),
        data: None,
        data_users: Vec::new(),
        log: log_lines(&log),
        file_log: probe_output.file_log(last_logged.unwrap_or(0.0) - MAX_LOG_FILE_LAG_SECONDS),
        is_claim_confirmed: false,
        failure: probe_output.unit_failure(is_restarting),
        unverified,
        link_faults: Vec::new(),
        firewall: None,
    };
    if let Ok(config) = &config {
        Box::pin(owner::add_units(host, config, &mut inspection.listeners)).await;
    }
    match (&mut inspection.running, &config) {
        (Some(running), Ok(config)) if !running.all_settings_known && !changed => {
            running.settings.clone_from(config.settings());
        }
        (Some(running), Ok(_)) if !running.all_settings_known => {
            running.settings = logged_settings(&service::startup_log(host, &member.layout).await?);
        }
        (Some(running), Ok(config)) if config.container().is_some() => {
            // A start script also exports variables that are not settings, and etcd has a default data directory.
            running.settings.retain(|name, value| config.get(name).is_some() || redact_setting(name, value) == *value);
            if config.image_settings().contains_key("data-dir") {
                running.settings.insert("data-dir".into(), running.data_dir.clone());
            }
        }
        _ => {}
    }

    let reads_data = match &config {
        // A member that is starting may not have written its data yet.
        Ok(_) => status.presence != SurvivorState::Running || status.restarts > 0,
        Err(_) => status.presence == SurvivorState::Absent && !member.data_dir.is_empty(),
    };
    // etcd opens its WAL only after it has locked its database.
    let waits_for_database = is_running && down && !probe_output.has("same_wal");
    if let Some(config) = config.as_ref().ok().filter(|_| waits_for_database || (!is_running && (reads_data || down))) {
        inspection.data_users = data_users::read(host, &member.layout, config).await?;
    }
    if reads_data && !is_running {
        match data(host, member, config.as_ref().ok()).await {
            Ok(data) => inspection.data = Some(data),
            Err(error) => inspection.unverified = Some(quotable(&format!("its data could not be read: {error}"))),
        }
    }

    let running = pid.zip(inspection.running.as_ref()).zip(config.as_ref().ok());
    let clock_offset_millis = probe_output.clock_offset_millis(sent, received);
    let in_console_time = |seconds: f64| Timestamp((seconds * 1000.0) as i64 - clock_offset_millis);
    let paths = files.iter().map(|[_, path, _]| path).chain(config.iter().map(|config| &config.binary));
    let file_times = paths.filter_map(|path| Some((path.clone(), in_console_time(probe_output.changed_at(path)?))));
    let facts = RepairFacts {
        read_at: received,
        process: probe_output.process_identity().zip(started.map(in_console_time)),
        file_times: file_times.collect(),
        arch: Arch::from_uname(probe_output.get("machine")),
        tools: probe_output.all("tool").map(str::to_owned).collect(),
        selinux: probe_output.has("selinux"),
        pid,
        clock_offset_millis,
        exit: inspection.last_exit(|line| Timestamp((log[line].micros / 1000) as i64 - clock_offset_millis)),
        service_pid: status.pid,
        is_ready: status.ready,
        running: running.map(|((pid, process), config)| running_member(pid, process, config, &probe_output, changed)),
        tls,
    };
    Ok((config.ok(), facts, inspection))
}

fn to_owned_pair((first, second): (&str, &str)) -> (String, String) {
    (first.to_owned(), second.to_owned())
}

fn uses_tls(config: &MemberConfig, urls: &str) -> bool {
    config.get(urls).is_some_and(|urls| urls.contains("https:"))
}

fn command(member: &ClusterMemberRecord, config: Option<&MemberConfig>, status: &ServiceStatus) -> Command {
    let command = Command::script(PROBE_SCRIPT, &[]).root().deadline(PROBE_TIMEOUT);
    let unit = member.layout.unit.as_str();
    let Some(config) = config else {
        let data = if member.data_dir.is_empty() { "/" } else { &member.data_dir };
        let sandbox = if member.layout.is_containerized() { "container" } else { "none" };
        let command = command.args([sandbox, &status.pid.to_string(), "root", "root", "", unit, "/bin/false"]);
        return command.args(["data", data, data, "wal", data, data]).stdin("\n");
    };

    let outside = config.outside_sandbox();
    let wal_dir = |config| survivor::wal_dir_of(&settings::data_dir(config), settings::wal_dir(config).as_deref());
    let needs = config.unit_needs().into_iter().map(|need| [need.kind.name().to_owned(), need.name.clone(), need.name]);
    command
        .args(config.identity_arguments(status.pid))
        .args([unit, &outside.binary])
        .args(["data", &settings::data_dir(&outside), &settings::data_dir(config)])
        .args(["wal", &wal_dir(&outside), &wal_dir(config)])
        .args(files(config).concat())
        .args(needs.collect::<Vec<_>>().concat())
        .stdin(format!("{}\n", config.variable("ETCD_UNSUPPORTED_ARCH").unwrap_or_default()))
}

/// The files that the next start uses, as the triples of `probe.sh`.
fn files(config: &MemberConfig) -> Vec<[String; 3]> {
    let entry = |kind: &str, path: &str| {
        let on_host = config.host_path(path).filter(|_| !config.is_calculated(path))?;
        Some([kind.to_owned(), on_host, config.unit_path(path)])
    };

    let manager_files = config.files().iter().filter(|file| file.role != FileRole::Yaml);
    let mut files: Vec<_> = manager_files.map(|file| ["watch", &file.path, &file.path].map(str::to_owned)).collect();
    files.extend(config.yaml_paths().map(|(on_host, in_unit)| ["file", on_host, in_unit].map(str::to_owned)));
    files.extend(named_files(config).into_iter().filter_map(|path| entry("watch", path)));

    for setting in TLS_SETTINGS {
        // etcd does not open the files of a port without TLS.
        let urls = if setting.starts_with("peer-") { "listen-peer-urls" } else { "listen-client-urls" };
        let kind = if setting.ends_with("key-file") { "key" } else { "file" };
        files.extend(config.get(setting).filter(|_| uses_tls(config, urls)).and_then(|path| entry(kind, path)));
    }

    files.extend(log_files(config).filter_map(|path| entry("log", path)));
    files
}

fn named_files(config: &MemberConfig) -> Vec<&str> {
    config.settings().iter().flat_map(|(name, value)| files_in(name, value)).collect()
}

/// The programs and directories of the unit, and the files that the settings name, as paths on the host. A log counts by its directory.
pub(crate) fn opened_paths(config: &MemberConfig) -> Vec<String> {
    let log_directories = log_files(config).filter_map(|path| Some(path.rsplit_once('/')?.0));
    let named = named_files(config).into_iter().chain(log_directories).filter_map(|path| config.host_path(path));

    let names_paths = |name: &str| ["Exec", "Directory", "Path"].iter().any(|part| name.contains(part));
    let directives = config.directives().directives.into_iter().filter(|(name, _)| names_paths(name));
    let programs = directives
        .filter_map(|(_, (line, _))| Some(line.split(' ').next()?.trim_start_matches(['-', '+', '!']).to_owned()));
    named.chain(programs).chain((!config.is_containerized()).then(|| config.outside_sandbox().binary)).collect()
}

fn running_member(
    pid: u32,
    process: &EtcdProcess,
    config: &MemberConfig,
    probe_output: &ProbeOutput,
    changed: bool,
) -> RunningMember {
    let mut paths: Vec<String> = named_files(config).into_iter().filter_map(|path| config.host_path(path)).collect();
    let file_count = paths.len();
    // A container's binary changes only with its definition.
    let has_own_binary = !config.is_containerized();
    paths.extend(has_own_binary.then(|| config.outside_sandbox().binary));
    let changes: Vec<Option<f64>> = paths.iter().map(|path| probe_output.changed_at(path)).collect();

    let unwritable_log = probe_output.has("unwritable_log");
    let differs = changed
        || probe_output.has_clock_step()
        || unwritable_log
        || changes.contains(&None)
        || process.settings != *config.settings()
        || (has_own_binary && !probe_output.has("same_binary"));
    RunningMember {
        pid,
        settings: process.settings.clone(),
        is_3_4: probe_output.version("installed").is_some_and(|version| version.major_minor() == (3, 4)),
        differs,
        file_changes: format!("{:?} {unwritable_log}", &changes[..file_count]),
        binary_change: changes.get(file_count).copied().flatten(),
        is_unconfined: probe_output.has("unconfined"),
        new_mount: probe_output.all("new_mount").next().map(str::to_owned),
    }
}

fn process(probe_output: &ProbeOutput) -> EtcdProcess {
    let arguments: Vec<String> = probe_output.all("argument").map(str::to_owned).collect();
    let settings = process_settings(&arguments, &probe_output.records.iter().cloned().collect(), None);
    let db = probe_output.get("db");
    EtcdProcess {
        version: probe_output.version(if probe_output.has("same_binary") { "installed" } else { "running" }),
        all_settings_known: !settings.contains_key("config-file"),
        settings,
        data_dir: db.rsplit_once("/member/snap/db").map(|(directory, _)| directory.to_owned()).unwrap_or_default(),
        data_file: match probe_output.get("same_db") {
            "yes" if probe_output.get("same_wal") == "no" => DataFileStatus::DifferentWal,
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
    let millis = |name: &str| {
        let duration = fields[name].as_str()?.strip_suffix('s')?;
        let (number, factor) = duration.strip_suffix('m').map_or((duration, 1000.0), |millis| (millis, 1.0));
        Some((name.to_owned(), (number.parse::<f64>().ok()? * factor).round().to_string()))
    };
    let timeouts = ["heartbeat-interval", "election-timeout"].into_iter().filter_map(millis);
    LOGGED_SETTINGS.into_iter().filter_map(setting).chain(timeouts).collect()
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
    // A unit that runs `chown` corrects the owner itself, so a wrong owner is not reported.
    let sets_owner = config.files().iter().any(|file| file.text.contains("chown"));
    let inaccessible = probe_output.get("inaccessible").split_once(' ').filter(|_| !sets_owner);
    let peer_trust = tls.trust.iter().find(|file| file.sides.contains(&TlsSide::Peer));
    let peer_pair = tls.pairs.iter().find(|pair| pair.sides.contains(&TlsSide::Peer));
    let untrusted_peer_pair =
        peer_trust.zip(peer_pair).filter(|(ca, pair)| !quorate_pki::trusts(&ca.pem, &pair.info.pem, now));
    // With a trusted CA, a peer requires a client certificate.
    let dialing_pair = tls.pairs.iter().rfind(|pair| pair.sides.contains(&TlsSide::Peer) && peer_trust.is_some());
    let dialing_pair =
        dialing_pair.filter(|_| uses_tls(config, "listen-peer-urls") && config.get("peer-client-cert-file").is_none());
    let server_only_pair = dialing_pair.filter(|pair| !quorate_pki::allows_client_auth(&pair.info.pem));
    let newest_ca = |file: &crate::certificates::TrustedCaFile| {
        Some((file.path.clone(), file.cas.iter().max_by_key(|ca| ca.not_after)?.clone()))
    };
    let mut unmet_needs = config.unit_needs();
    unmet_needs.retain(|need| {
        probe_output.all("unmet").any(|it| it.split_once(' ') == Some((need.kind.name(), need.name.as_str())))
    });
    NextStartConfig {
        is_user_unknown: probe_output.has("unknown_user"),
        conflicts: config.conflicts().to_vec(),
        changed,
        user: config.user.clone(),
        binary: config.binary.clone(),
        version: probe_output.version("installed"),
        data_dir: settings::data_dir(config),
        inaccessible_data: inaccessible.map(|(owner, path)| to_owned_pair((path, owner))),
        unreadable_files,
        denied_in_container: probe_output
            .get("container_denied")
            .split_once(' ')
            .filter(|_| !sets_owner)
            .map(to_owned_pair),
        mismatched_keys: probe_output
            .all("mismatch")
            .filter_map(|paths| paths.split_once('\n'))
            .map(to_owned_pair)
            .collect(),
        certificates: tls.pairs.iter().map(|pair| (pair.certificate.clone(), pair.info.clone())).collect(),
        authorities: tls.trust.iter().filter_map(newest_ca).collect(),
        server_only_certificate: server_only_pair.map(|pair| pair.certificate.clone()),
        tls_problem: untrusted_peer_pair
            .map(|(ca, _)| format!("its peer certificate is not signed by a CA in {}", ca.path)),
        unmet_needs,
        ..settings_with_files(config)
    }
}

/// The part of the next start that the configuration files alone determine.
pub(super) fn settings_with_files(config: &MemberConfig) -> NextStartConfig {
    NextStartConfig {
        file: config.main_file().path.clone(),
        is_yaml: config.main_file().role == FileRole::Yaml,
        setting_files: config.setting_files(),
        settings: config.settings().clone(),
        ..NextStartConfig::default()
    }
}

async fn data(host: &Host, member: &ClusterMemberRecord, config: Option<&MemberConfig>) -> Result<Data, CallError> {
    let (data_dir, wal_dir) = match config.map(MemberConfig::outside_sandbox) {
        Some(config) => (settings::data_dir(&config), settings::wal_dir(&config)),
        None => (member.data_dir.clone(), None),
    };
    let state = survivor::inspect_data_dir(host, &data_dir, wal_dir.as_deref()).await?;
    // Starting etcd with the wrong `data-dir` can leave an incomplete member directory at that path.
    let is_usable = matches!(&state, DataDirState::Present(data) if data.last.is_some());
    let is_mounted = !matches!(state, DataDirState::Unmounted { .. });
    if !is_usable && is_mounted && !member.data_dir.is_empty() && member.data_dir != data_dir {
        let recorded = survivor::inspect_data_dir(host, &member.data_dir, wal_dir.as_deref()).await?;
        if matches!(recorded, DataDirState::Present(data) if data.last.is_some()) {
            let find =
                Command::new(["find", &format!("{}/member/", member.data_dir), "-mtime", "-1", "-print", "-quit"]);
            let recent = !host.run(find.root().deadline(PROBE_TIMEOUT)).await?.stdout.is_empty();
            return Ok(Data::Elsewhere { directory: member.data_dir.clone(), recent });
        }
    }
    Ok(match state {
        DataDirState::Unmounted { mount_point } => Data::Unmounted(mount_point),
        DataDirState::Empty { .. } => Data::Missing,
        DataDirState::Present(data) if data.log_end == WalState::Damaged => Data::Damaged(data.log_problem),
        DataDirState::Present(data) if !data.db_problem.is_empty() => Data::Damaged(data.db_problem),
        DataDirState::Present(data) => Data::Present(data.etcd_cluster),
    })
}
