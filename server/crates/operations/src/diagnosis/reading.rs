//! Reads what a member runs with, for `domain::monitoring::changes`. The files that the diagnosis has read are free;
//! `host` and the log cost commands, and are read only when the member's profile needs them.

mod files;
mod firewall;
mod host;

use super::{InspectedHost, InspectedMember, REQUEST_TIMEOUT, log_lines};
use crate::context::Planner;
use crate::effect::{ClusterTarget, MemberTarget};
use crate::service;
use crate::turns::join_hosts;
use quorate_domain::Timestamp;
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberRole};
use quorate_domain::monitoring::changes::{
    AUTH_REVISION, Fact, Fingerprint, Health, LOG_PATTERN, Message, Profile, Reading, Topic, messages,
};
use quorate_domain::redaction::{HIDDEN, redact_message, redact_setting};
use quorate_remote::{Host, JournalStart, RemoteError};
use std::collections::BTreeMap;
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

/// Builds facts. All values pass through here, so that no secret reaches a profile.
#[derive(Clone, Copy)]
struct Redactor<'a>(Fingerprint<'a>);

impl Redactor<'_> {
    fn partial(self, name: impl Into<String>, visible: &str, value: &str, file: &str) -> (String, Fact) {
        (name.into(), Fact::new(visible, value, file, self.0))
    }

    /// For the output of a system tool.
    fn text(self, name: impl Into<String>, value: &str, file: &str) -> (String, Fact) {
        self.partial(name, &redact_message(value), value, file)
    }

    /// For a setting or a variable.
    fn setting(self, name: &str, value: &str, file: &str) -> (String, Fact) {
        self.partial(name, &redact_setting(name, value), value, file)
    }

    fn hidden(self, name: impl Into<String>, value: &str, file: &str) -> (String, Fact) {
        self.partial(name, HIDDEN, value, file)
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// The readings of the members whose hosts were inspected.
    pub(super) async fn readings(
        &self,
        record: &ClusterRecord,
        view: &ClusterView,
        members: &[InspectedMember],
        request: &ReadingRequest<'_>,
    ) -> BTreeMap<String, Reading> {
        if members.iter().all(|member| member.host.is_none()) {
            return BTreeMap::new();
        }

        let redactor = Redactor(request.fingerprint);
        let readings: Vec<_> = members.iter().map(|member| self.reading(record, member, request)).collect();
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
                reading.add(Topic::Authentication, [state, redactor.hidden(AUTH_REVISION, &revision.to_string(), "")]);
            } else if view.leader.is_some() {
                reading.unread.push(Topic::Authentication.label().into());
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
        member: &InspectedMember,
        request: &ReadingRequest<'_>,
    ) -> Option<(String, Reading)> {
        let (name, inspected, redactor) = (&member.record.name, member.host.as_ref()?, Redactor(request.fingerprint));
        let (connection, inspection) = (inspected.connection.as_ref()?, &member.diagnosis.input.as_ref()?.inspection);
        let (process, started_at) =
            inspected.facts.process.clone().filter(|_| member.diagnosis.running).unwrap_or_default();

        let (file_times, cause) = (inspected.facts.file_times.clone(), member.diagnosis.established_cause());
        let mut reading =
            Reading { at: inspected.facts.read_at, process, started_at, file_times, cause, ..Reading::default() };
        files::add(&mut reading, inspected, inspection, redactor);

        let (unknown, health) = (Profile::default(), (request.health)(name));
        let profile = request.profiles.get(name).unwrap_or(&unknown);
        if request.is_thorough || profile.needs_thorough_reading(&reading, health) {
            let since = profile.log_start(&reading, health);
            let log = read_log(connection, member, inspected, since, request.fingerprint);
            let facts = host::HostFacts::read(connection, record, member, inspected);
            let (log, facts) = tokio::join!(timeout(TIMEOUT, log), facts);

            reading.is_thorough = true;
            match log {
                Ok(Ok(messages)) => reading.messages = messages,
                _ => reading.unread.push("log".into()),
            }
            match facts {
                Ok(facts) => facts.add_to(&mut reading, redactor),
                Err(_) => reading.unread.extend(host::TOPICS.map(|topic| topic.label().to_owned())),
            }
        }
        Some((name.clone(), reading))
    }
}

async fn read_log(
    host: &Host,
    member: &InspectedMember,
    inspected: &InspectedHost,
    since: Timestamp,
    fingerprint: Fingerprint<'_>,
) -> Result<Vec<Message>, RemoteError> {
    // The window ends when the command runs, which is later than the inspection.
    let seconds = u32::try_from((inspected.facts.read_at.since(since) / 1000) + TIMEOUT.as_secs()).unwrap_or(u32::MAX);
    let start = JournalStart::Matching { pattern: LOG_PATTERN, seconds, lines: MAX_LOG_LINES };
    let entries = service::of(&member.record.layout).logs(host, &start).await?;

    let times =
        entries.iter().map(|entry| Timestamp((entry.micros / 1000) as i64 - inspected.facts.clock_offset_millis));
    let mut log = Vec::from_iter(times.zip(log_lines(&entries)).filter(|(at, _)| *at >= since));
    let file_log = member.diagnosis.input.iter().flat_map(|input| &input.inspection.file_log);
    log.extend(file_log.map(|line| (inspected.facts.read_at, line.clone())));
    Ok(messages(&log, fingerprint))
}
