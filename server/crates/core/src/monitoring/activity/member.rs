//! Samples one member: its metrics, its host and its log. Each source can fail without the others.

use super::Monitoring;
use super::host::HostSample;
use super::log::{self, LogSample};
use crate::live::{Load, PeerReading};
use quorate_domain::MemberId;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode, MemberView, is_local_url};
use quorate_domain::monitoring::activity::MemberActivity;
use quorate_domain::names::split_url;
use quorate_domain::operations::OperationKind;
use quorate_operations::inspection::service;
use quorate_operations::plan::service::static_pod::MANIFEST;
use quorate_remote::{Command, Host, JournalEntry, JournalStart, RemoteError};
use quorate_rules::monitoring::diagnosis::{LIFECYCLE_PATTERN, LogLine, crashes};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Long enough to measure a host that pauses for some seconds.
const HOST_TIMEOUT: Duration = Duration::from_secs(20);
const SLOW_METRICS: Duration = Duration::from_millis(500);
/// systemd creates this directory at boot, also in a container.
const BOOT_MARKER: &str = "/run/systemd/inaccessible";
/// How long the kubelet usually needs at most to start a pod.
const POD_START_SECONDS: f64 = 60.0;
const MAX_OUTPUT_BYTES: usize = 8 << 20;

#[derive(Default)]
pub(super) struct MemberSample {
    pub member: MemberActivity,
    pub host: HostSample,
    pub log: LogSample,
    /// Whether the console reaches the member through SSH.
    pub has_tunnel: bool,
    /// Whether etcd restarted, or stopped responding, during the sample.
    pub was_interrupted: bool,
}

pub(super) struct MemberSampler {
    pub id: MemberId,
    load: Option<(Instant, Load)>,
    leases_at_start: Option<f64>,
    process: Option<Process>,
}

/// The facts that change only when etcd restarts.
#[derive(Default)]
struct Process {
    /// The output of `locate.sh`; empty if etcd is not running.
    location: String,
    restarts: Option<u32>,
    /// In seconds since the epoch by the host's clock, newest first.
    crash_times: Vec<f64>,
    fatal_line: Option<String>,
}

fn port(url: &str) -> String {
    split_url(url).map_or(0, |(_, port)| port).to_string()
}

#[quorate_macros::boxed_futures]
impl MemberSampler {
    pub fn new(id: MemberId) -> Self {
        Self { id, load: None, leases_at_start: None, process: None }
    }

    pub async fn sample(
        &mut self,
        service: &Monitoring,
        cluster: &ClusterRecord,
        member: &MemberView,
        seconds: u32,
    ) -> MemberSample {
        let mut sample = MemberSample::default();
        sample.member.name.clone_from(&member.name);

        let metrics = async {
            let fetch = || service.clusters.fetch_member_metrics(cluster, member);
            if self.load.is_none() {
                self.load = Some(fetch().await.map(|text| (Instant::now(), Load::parse(&text)))?);
            }
            sleep(Duration::from_secs(seconds.into())).await;
            let started = Instant::now();
            fetch().await.map(|text| (text, started, Instant::now()))
        };
        let recorded = cluster.members.iter().find(|recorded| recorded.name == member.name);
        let is_local = |recorded: &ClusterMemberRecord| {
            recorded.layout.if_reached_in_container().is_some() || is_local_url(&recorded.client_url)
        };
        sample.has_tunnel = cluster.reach == ConnectionMode::Ssh || recorded.is_some_and(is_local);
        let host = timeout(HOST_TIMEOUT, read_host(service, recorded, &mut self.process, seconds, &mut sample));
        let (metrics, host) = tokio::join!(metrics, host);

        if let Err(problem) = host.unwrap_or_else(|_| Err("it does not respond".into())) {
            sample.member.problems.push(format!("Cannot sample the host: {problem}"));
        }
        forget_reverted_crashes(service, cluster, &mut sample.member.symptoms.crash_ages).await;
        sample.member.symptoms.responds_slowly =
            !matches!(&metrics, Ok((_, started, at)) if *at - *started < SLOW_METRICS);
        match metrics {
            Ok((text, _, at)) => self.add_metrics(&text, at, &mut sample),
            Err(problem) => {
                sample.was_interrupted = self.load.is_some();
                *self = Self { process: self.process.take(), ..Self::new(self.id) };
                sample.member.problems.push(format!("Cannot read the metrics: {problem}"));
            }
        }
        sample
    }

    fn add_metrics(&mut self, text: &str, now: Instant, sample: &mut MemberSample) {
        let (load, member) = (Load::parse(text), &mut sample.member);
        if let Some((at, before)) = &self.load {
            member.rates = Some(load.rates_since(before, (now - *at).as_secs_f64()));
            member.symptoms.growth_bytes_per_second =
                (load.database_bytes - before.database_bytes) / (now - *at).as_secs_f64();
            sample.was_interrupted = load.has_restarted_since(before);
            self.leases_at_start.take_if(|_| sample.was_interrupted);
        }

        member.memory_bytes = Some(load.memory);
        member.descriptors = Some(load.descriptors as u32);
        member.descriptor_limit = Some(load.descriptor_limit as u32).filter(|limit| *limit > 0);
        member.watchers = Some(load.watchers as u32);
        member.streams = Some(load.streams as u32);
        member.symptoms.slow_watchers = load.slow_watchers as u32;

        let peers = PeerReading::parse(text).reports(self.id, &PeerReading::default());
        member.symptoms.inactive_peers = peers.iter().filter(|(_, report)| !report.active).map(|(id, _)| *id).collect();
        self.load = Some((now, load));
    }

    pub fn needs_lease_count(&self) -> bool {
        self.load.is_some() && self.leases_at_start.is_none()
    }

    pub fn leases(&mut self, listed: Option<usize>) -> Option<u32> {
        let growth = self.load.as_ref()?.1.leases;
        let at_start = self.leases_at_start.get_or_insert(listed.map_or(0.0, |count| count as f64 - growth));
        Some((*at_start + growth) as u32)
    }
}

/// The crashes before a revert belong to files that are gone, so their error needs no correction.
async fn forget_reverted_crashes(service: &Monitoring, cluster: &ClusterRecord, ages: &mut Vec<f64>) {
    if ages.is_empty() {
        return;
    }
    let successes = service.store.latest_successes(&cluster.id).await.unwrap_or_default();
    if let Some((_, span)) = successes.iter().find(|(kind, _)| *kind == OperationKind::RevertChange) {
        let elapsed = Duration::from_millis(service.now().since(*span.end())).as_secs_f64();
        ages.retain(|age| *age < elapsed);
    }
}

/// The commands run one after the other, so that they share the host's root shell and sudo logs nothing more.
async fn read_host(
    service: &Monitoring,
    member: Option<&ClusterMemberRecord>,
    known: &mut Option<Process>,
    seconds: u32,
    sample: &mut MemberSample,
) -> Result<(), String> {
    let (member, host) =
        member.and_then(|member| Some((member, member.host.as_ref()?))).ok_or("it is not registered")?;
    let host =
        timeout(CONNECT_TIMEOUT, service.hosts.connected(host)).await.map_err(|_| "it does not respond to SSH")??;
    if host.sudo_rejected_password() {
        return Err("sudo rejected the stored password".into());
    }
    let process = match known.take() {
        Some(process) => process,
        None => locate(&host, member).await.map_err(|error| error.to_string())?,
    };

    let command = Command::script(include_str!("sample.sh"), &[&seconds.to_string(), &port(&member.peer_url)]);
    let command = command.args(process.location.split_whitespace()).root().output_limit(MAX_OUTPUT_BYTES);
    let output = host.run_ok(command.deadline(HOST_TIMEOUT)).await.map_err(|error| error.to_string())?;
    sample.host = HostSample::parse(&output.text(), &mut sample.member);

    sample.member.restarts = process.restarts;
    sample.member.symptoms.crash_ages = process.crash_times.iter().map(|at| sample.host.now - at).collect();
    sample.member.symptoms.fatal_line.clone_from(&process.fatal_line);
    let pid = process.location.split(' ').next().unwrap_or_default().to_owned();
    *known = sample.host.is_running.then_some(process);

    if member.layout.check_controllable().is_ok() {
        let entries = match service::logs(&host, &member.layout, &log::RECENT).await {
            // A file in `log-outputs` replaces the service's log.
            Ok(entries) if entries.is_empty() && sample.host.has_log_file => {
                service::search_log_file(&host, &pid, &log::RECENT, sample.host.now).await
            }
            result => result,
        };
        match entries {
            Ok(entries) => sample.log = LogSample::parse(&entries, sample.host.now),
            Err(error) => sample.member.problems.push(format!("Cannot read the log: {error}")),
        }
        sample.member.symptoms.failed_logins = sample.log.failed_logins.take();
        sample.member.symptoms.login_still_fails = sample.log.login_still_fails;
    }
    Ok(())
}

async fn locate(host: &Host, member: &ClusterMemberRecord) -> Result<Process, RemoteError> {
    let mut process = Process::default();
    let mut pid = 0;
    if member.layout.check_controllable().is_ok() {
        let status = service::status(host, &member.layout).await?;
        pid = status.pid;
        process.restarts = (!member.layout.is_static_pod()).then_some(status.restarts);

        let lifecycle = JournalStart::Matching { pattern: LIFECYCLE_PATTERN, seconds: 3600, lines: 200 };
        let mut entries = service::logs(host, &member.layout, &lifecycle).await.unwrap_or_default();
        let crashes_in = |entries: &[JournalEntry]| {
            crashes(&entries.iter().map(|entry| entry.message.clone().into()).collect::<Vec<LogLine>>())
        };
        if !crashes_in(&entries).0.is_empty() {
            // A power cut looks like a crash in the log.
            let boot = host.run(Command::new(["stat", "-c", "%Y", BOOT_MARKER]).root()).await?;
            let boot_seconds = boot.text().trim().parse().unwrap_or(0);
            entries.retain(|entry| entry.micros / 1_000_000 >= boot_seconds);
        }

        let (indexes, fatal_line) = crashes_in(&entries);
        process.crash_times = indexes.iter().rev().map(|index| entries[*index].micros as f64 / 1e6).collect();
        process.fatal_line = fatal_line;
        if indexes.is_empty() && member.layout.is_static_pod() {
            process.crash_times = restarts_by_kubelet(host, &entries).await?;
        }
    }

    let arguments = [pid.to_string(), port(&member.client_url), port(&member.peer_url)];
    let command = Command::script(include_str!("locate.sh"), &[]).args(arguments).root();
    process.location = host.run_ok(command).await?.text().into_owned();
    Ok(process)
}

/// The times of a static pod's starts that neither a boot nor its manifest explains, newest first. After a failed liveness
/// probe, etcd logs an orderly stop.
async fn restarts_by_kubelet(host: &Host, log: &[JournalEntry]) -> Result<Vec<f64>, RemoteError> {
    if !log.iter().any(|entry| entry.message.contains("received signal")) {
        return Ok(Vec::new());
    }

    let changes = host.run(Command::new(["stat", "-c", "%Z", BOOT_MARKER, MANIFEST]).root()).await?;
    let changed_at = changes.text().lines().flat_map(str::parse).fold(0.0, f64::max);
    let starts = log.iter().rev().filter(|entry| entry.message.contains("starting an etcd server"));
    Ok(starts
        .map(|entry| entry.micros as f64 / 1e6)
        .filter(|at| changes.success() && *at > changed_at + POD_START_SECONDS)
        .collect())
}
