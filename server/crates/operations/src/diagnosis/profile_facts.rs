//! Reads what a member runs with, for its profile and its baseline. The files that the diagnosis has read are free.
//! The host's inventory and the log cost commands, and are read only as far as those records need them.

use super::{InspectedMember, REQUEST_TIMEOUT, links};
use crate::inspection::host::{HostInventory, Redactor, Scope, Subject, TOPICS, configuration, of_kind};
use crate::inspection::process::{Process, opened_paths};
use crate::inspection::service::{self, log_lines};
use crate::inspection::survivor;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use crate::planner::turns::join_hosts;
use futures::future::OptionFuture;
use quorate_domain::Timestamp;
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberRole};
use quorate_remote::{Host, JournalStart, RemoteError};
use quorate_rules::monitoring::changes::{
    FactKind, Fingerprint, Health, LOG_PATTERN, Message, Profile, Reading, Topic, messages,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_LOG_LINES: u32 = 1000;

/// What the console knows before it reads the members.
pub struct ReadingRequest<'a> {
    pub profiles: &'a BTreeMap<String, Profile>,
    pub health: &'a (dyn Fn(&str) -> Health + Sync),
    /// Whether to read everything, even if a profile does not need it.
    pub is_thorough: bool,
    pub fingerprint: Fingerprint<'a>,
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// The readings of the members whose hosts were inspected. Also adds the firewall to the inspection of a member
    /// that runs but is down.
    pub(super) async fn readings(
        &self,
        record: &ClusterRecord,
        view: &ClusterView,
        members: &mut [InspectedMember],
        request: &ReadingRequest<'_>,
    ) -> BTreeMap<String, Reading> {
        if members.iter().all(|member| !member.is_inspected()) {
            return BTreeMap::new();
        }

        let redactor = Redactor(request.fingerprint);
        let readings: Vec<_> = members.iter_mut().map(|member| self.reading(record, view, member, request)).collect();
        let (readings, auth) =
            tokio::join!(join_hosts(readings), timeout(REQUEST_TIMEOUT, self.auth_status(record, view)));

        let member_list = view.members.iter().map(|member| {
            let role = if member.role == MemberRole::Voter { "voter" } else { "learner" };
            let value = format!("{role} at {}, with the ID {}", member.peer_urls.join(","), member.id);
            let name = if member.name.is_empty() { "that has never started" } else { &member.name };
            redactor.text(format!("the member {name}"), &value, "")
        });
        let mut readings: BTreeMap<String, Reading> = readings.into_iter().flatten().collect();
        for reading in readings.values_mut() {
            if view.members.iter().any(|member| !member.poll_failed()) {
                reading.add(Topic::Members, member_list.clone());
            }
            if let Ok(Some((is_enabled, revision))) = auth {
                let state = redactor.text("the state", if is_enabled { "enabled" } else { "disabled" }, "");
                let revision = redactor.hidden("the list of users and roles", &revision.to_string(), "");
                reading.add(
                    Topic::Authentication,
                    [of_kind(FactKind::AuthState, state), of_kind(FactKind::AuthRevision, revision)],
                );
            } else if view.leader.is_some() {
                reading.unread.push(Topic::Authentication);
            }
        }
        readings
    }

    async fn auth_status(&self, record: &ClusterRecord, view: &ClusterView) -> Option<(bool, u64)> {
        let leader =
            record.members.iter().find(|member| view.leader_member().is_some_and(|m| m.name == member.name))?;
        let client = self.client(&ClusterTarget::from(record), &MemberTarget::from(leader)).await.ok()?;
        client.auth_status(REQUEST_TIMEOUT).await.ok()
    }

    async fn reading(
        &self,
        record: &ClusterRecord,
        view: &ClusterView,
        member: &mut InspectedMember,
        request: &ReadingRequest<'_>,
    ) -> Option<(String, Reading)> {
        let (name, inspected, redactor) =
            (&member.record.name, member.inspection.process()?, Redactor(request.fingerprint));
        let (connection, inspection) =
            (member.inspection.connection.as_ref()?, &member.diagnosis.input.as_ref()?.inspection);
        let (process, started_at) = inspected.start.clone().filter(|_| member.diagnosis.running).unwrap_or_default();

        let (file_times, cause) = (inspected.file_times.clone(), member.diagnosis.established_cause());
        let mut reading =
            Reading { at: inspected.read_at, process, started_at, file_times, cause, ..Reading::default() };
        let (config, tls) = (member.inspection.config(), member.inspection.tls.as_ref().ok()?);
        configuration::add(&mut reading, config, tls, inspection, redactor);

        let (unknown, health) = (Profile::default(), (request.health)(name));
        let profile = request.profiles.get(name).unwrap_or(&unknown);
        reading.is_thorough = request.is_thorough || profile.needs_thorough_reading(&reading, health);
        // During an operation, a member can run in a state that nobody has accepted yet.
        let is_baseline = health != Health::Down && view.operation.is_none() && member.is_sound();

        let mut subjects = Vec::from_iter(Subject::FACTS.into_iter().filter(|_| reading.is_thorough));
        subjects.extend(is_baseline.then_some(Subject::VOLUMES));
        if subjects.is_empty() {
            return Some((name.clone(), reading));
        }

        let since = reading.is_thorough.then(|| profile.log_start(&reading, health));
        let log =
            since.map(|since| timeout(TIMEOUT, read_log(connection, member, inspected, since, request.fingerprint)));
        let inventory = HostInventory::read(connection, scope(record, member, inspected), &subjects, TIMEOUT);
        let (log, inventory) = tokio::join!(OptionFuture::from(log), inventory);

        if let Some(log) = log {
            match log {
                Ok(Ok(messages)) => reading.messages = messages,
                _ => reading.is_log_unread = true,
            }
            match &inventory {
                Ok(inventory) => inventory.add_facts(&mut reading, redactor),
                Err(_) => reading.unread.extend(TOPICS),
            }
        }
        if health == Health::Down && member.diagnosis.running {
            let rules = inventory.ok().and_then(|inventory| inventory.kernel_rules());
            let firewall = Box::pin(links::firewall::read(connection, &member.record, rules)).await;
            member.diagnosis.input.as_mut()?.inspection.firewall = firewall;
        } else if is_baseline {
            let update = async { self.record_healthy(record, &member.record, inventory?.volumes()?).await };
            if let Err(error) = update.await {
                tracing::warn!(cluster = record.name, %error, "cannot record a member's file systems");
            }
        }
        Some((name.clone(), reading))
    }
}

fn scope(record: &ClusterRecord, member: &InspectedMember, inspected: &Process) -> Scope {
    let (config, layout) = (member.inspection.config(), &member.record.layout);
    let mut scope = Scope {
        unit: if layout.is_containerized() { String::new() } else { layout.unit.clone() },
        // A unit that the console cannot interpret is the most likely one to have changed.
        needs_unit_files: config.is_none() && !layout.is_containerized() && !layout.unit.is_empty(),
        pid: inspected.pid.filter(|_| member.diagnosis.running).unwrap_or(0),
        clock_offset_millis: inspected.clock_offset_millis,
        ..Scope::of(&member.record, config)
    };

    let settings = config.into_iter().flat_map(|config| config.settings());
    let own_urls = settings.filter(|(name, _)| name.ends_with("-urls")).flat_map(|(_, urls)| urls.split(','));
    let urls = record.members.iter().flat_map(|member| [member.peer_url.as_str(), &member.client_url]);
    scope.add_urls(urls.chain(own_urls));

    let data = scope.directories.first().filter(|data| data.starts_with('/')).map_or("/nonexistent", String::as_str);
    let wal = survivor::wal_dir_of(data, scope.directories.get(1).map(String::as_str));
    let mut paths = vec![format!("{data}/member/snap/db"), wal];
    paths.extend(config.into_iter().flat_map(opened_paths));
    let paths = paths.iter().flat_map(|path| Path::new(path).ancestors()).filter_map(Path::to_str);
    scope.paths = paths.filter(|path| path.starts_with('/')).map(str::to_owned).collect();
    scope
}

async fn read_log(
    host: &Host,
    member: &InspectedMember,
    inspected: &Process,
    since: Timestamp,
    fingerprint: Fingerprint<'_>,
) -> Result<Vec<Message>, RemoteError> {
    // The window ends when the command runs, which is later than the inspection.
    let seconds = u32::try_from((inspected.read_at.since(since) / 1000) + TIMEOUT.as_secs()).unwrap_or(u32::MAX);
    let start = JournalStart::Matching { pattern: LOG_PATTERN, seconds, lines: MAX_LOG_LINES };
    let entries = service::logs(host, &member.record.layout, &start).await?;

    let times = entries.iter().map(|entry| Timestamp((entry.micros / 1000) as i64 - inspected.clock_offset_millis));
    let mut log = Vec::from_iter(times.zip(log_lines(&entries)).filter(|(at, _)| *at >= since));
    let file_log = member.diagnosis.input.iter().flat_map(|input| &input.inspection.file_log);
    log.extend(file_log.map(|line| (inspected.read_at, line.clone())));
    Ok(messages(&log, fingerprint))
}
