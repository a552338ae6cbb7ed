//! A member's record: its latest facts, its recent changes, and the messages that are normal in its log.

use super::{Fact, FactKind, Facts, Message, Reading, Topic, are_same, compare};
use quorate_domain::operations::OperationKind;
use quorate_domain::{HostId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const MINUTE: u64 = 60_000;
pub(super) const HOUR: u64 = 60 * MINUTE;
pub(super) const DAY: u64 = 24 * HOUR;
/// A fault can show in the log some time before the member fails.
const LEAD_MILLIS: i64 = 10 * MINUTE as i64;
/// How long a process logs the warnings of every start.
const STARTUP_MILLIS: i64 = 5000;
/// The times of files and of processes come from different clocks.
const SLACK_MILLIS: i64 = 2000;
/// A host's clock is measured only to within a round trip.
const CLOCK_ERROR_MILLIS: i64 = 1000;
const MAX_CHANGES: usize = 200;
const MAX_NORMAL_MESSAGES: usize = 200;

/// The state of a member and its cluster during a reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Down,
    /// The member works, but another is down, or an operation runs.
    Disturbed,
    /// All members work, but a finding reports a failure.
    Failing,
    Well,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    /// The running process started before the change.
    Pending,
    Applied,
    /// All members have been healthy with the change since this time.
    Worked(Timestamp),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub topic: Topic,
    pub name: String,
    pub before: Option<Fact>,
    pub after: Option<Fact>,
    /// The time of the file, or else of the reading that noticed the change.
    pub at: Timestamp,
    /// The change was not made before this time.
    pub not_before: Timestamp,
    pub(super) stage: Stage,
    /// Whether one of the console's operations made the change; `None` until that operation has ended.
    #[serde(default)]
    pub(super) is_own: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    /// A member with the same name on another host starts a new profile.
    pub host: Option<HostId>,
    pub read_at: Timestamp,
    pub(super) facts: Facts,
    pub(super) changes: Vec<Change>,
    pub(super) process: String,
    pub(super) started_at: Timestamp,
    pub(super) healthy_at: Option<Timestamp>,
    /// The last cause that a rule found since then.
    pub(super) cause: Option<(Timestamp, String)>,
    /// The topics that were first read since then, so that nothing is known about their changes.
    pub(super) uncompared: Vec<Topic>,
    thorough_at: Timestamp,
    /// The first and the latest reading of the last period in which all members worked.
    calm: (Timestamp, Timestamp),
    /// The process whose first messages have been learned.
    learned_process: String,
    /// When each message was first logged, by its signature.
    normal: BTreeMap<String, Timestamp>,
}

impl Change {
    /// Whether an operation that ran from `start` to `end` can have made the change. An operation verifies its last
    /// change before it ends, so a later time is never its own.
    pub fn may_be_from(&self, kind: OperationKind, start: Timestamp, end: Option<Timestamp>) -> bool {
        self.topic.can_be_changed_by(kind)
            && start <= self.at.plus_millis(CLOCK_ERROR_MILLIS)
            && end.is_none_or(|end| self.not_before <= end)
    }
}

impl Profile {
    /// Whether a routine inspection must read the costly topics too.
    pub fn needs_thorough_reading(&self, reading: &Reading, health: Health) -> bool {
        health != Health::Well
            || reading.process != self.learned_process
            || reading.at.0.abs_diff(self.thorough_at.0) >= HOUR - 5 * MINUTE
    }

    /// Where the reading of the log begins.
    pub fn log_start(&self, reading: &Reading, health: Health) -> Timestamp {
        let start = match health {
            Health::Well if reading.process != self.learned_process => reading.started_at.plus_millis(-SLACK_MILLIS),
            Health::Well => self.thorough_at,
            Health::Failing if !self.is_still_calm(reading) && self.healthy_at.is_some() => reading.at,
            // The messages of an earlier outage are no evidence.
            _ => self.calm.0.max(self.calm.1.plus_millis(-LEAD_MILLIS)),
        };
        start.clamp(reading.at.plus_millis(-(DAY as i64)), reading.at)
    }

    fn is_still_calm(&self, reading: &Reading) -> bool {
        self.calm.1 == self.read_at && reading.process == self.process
    }

    /// Whether the member has not logged `message` while it was well, except in the last hour.
    pub(super) fn is_new(&self, message: &Message) -> bool {
        self.normal.get(&message.signature).is_none_or(|first| self.read_at.since(*first) < HOUR)
    }

    /// Returns the changes that belong in the timeline.
    pub fn update(&mut self, reading: &Reading, health: Health) -> Vec<Change> {
        let is_first = self.facts.is_empty();
        if is_first {
            self.begin(reading);
        }

        let new = self.changes_in(reading);
        new.iter().for_each(|change| self.remember(change.clone()));
        self.advance_changes(reading, health);
        self.learn_messages(reading, health, is_first);

        let is_new_process = reading.process != self.process;
        if self.healthy_at.is_some() {
            self.uncompared.extend(reading.facts.keys().filter(|topic| !self.facts.contains_key(topic)));
        }
        self.facts.extend(reading.facts.clone());
        (self.process, self.started_at, self.read_at) = (reading.process.clone(), reading.started_at, reading.at);
        if reading.is_thorough {
            self.thorough_at = reading.at;
        }
        if health != Health::Down {
            (self.healthy_at, self.cause) = (Some(reading.at), None);
            self.uncompared.clear();
        } else if let Some(cause) = &reading.cause {
            self.cause = Some((reading.at, cause.clone()));
        }

        // The member list has its own events, and a new process only repeats the changes of its files.
        let is_event = |change: &Change| match change.topic {
            Topic::Members => false,
            Topic::Process => !is_new_process,
            _ => change.after.as_ref().is_none_or(|fact| fact.kind != FactKind::AuthRevision),
        };
        new.into_iter().filter(|change| !is_first && is_event(change)).collect()
    }

    /// The earliest possible time of the changes whose author is not known yet.
    pub fn unattributed_since(&self) -> Option<Timestamp> {
        self.changes.iter().filter(|change| change.is_own.is_none()).map(|change| change.not_before).min()
    }

    /// `is_own` returns `None` for a change that an unfinished operation may have made.
    pub fn attribute(&mut self, is_own: impl Fn(&Change) -> Option<bool>) {
        for change in self.changes.iter_mut().filter(|change| change.is_own.is_none()) {
            change.is_own = is_own(change);
            // An operation restarts the member that it changes, but can touch the file again afterwards.
            if change.is_own == Some(true) && change.stage == Stage::Pending {
                change.stage = Stage::Applied;
            }
        }
    }

    /// The files can have changed before the console first saw the process.
    fn begin(&mut self, reading: &Reading) {
        (self.facts, self.process) = (reading.facts.clone(), reading.process.clone());
        for (topic, name, fact) in &reading.running_with {
            let Some(facts) = self.facts.get_mut(topic) else { continue };
            facts.remove(name);
            facts.extend(fact.clone().map(|fact| (name.clone(), fact)));
        }
    }

    fn changes_in(&self, reading: &Reading) -> Vec<Change> {
        let changes = compare(&self.facts, &reading.facts).map(|(topic, name, before, after)| {
            let time_of = |fact: &Fact| reading.file_times.get(&fact.file).copied();
            let is_old = |fact: &Fact| time_of(fact).is_some_and(|at| at.plus_millis(SLACK_MILLIS) < self.thorough_at);
            // A value can come from an old file because another file is gone or no longer sets it.
            let edited =
                before.filter(|before| after.is_some_and(is_old) && !is_old(before) && !before.file.is_empty());
            let after = after.map(|after| Fact { file: edited.unwrap_or(after).file.clone(), ..after.clone() });
            let exact = after.as_ref().or(before).filter(|fact| !is_old(fact)).and_then(time_of);
            Change {
                topic,
                name: name.clone(),
                before: before.cloned(),
                after,
                at: exact.unwrap_or(reading.at).min(reading.at),
                not_before: exact.unwrap_or(self.thorough_at),
                stage: Stage::Pending,
                is_own: None,
            }
        });
        changes.collect()
    }

    /// Keeps the last value that worked as the reference, however often a fact changes.
    fn remember(&mut self, mut change: Change) {
        let is_earlier = |known: &mut Change| known.topic == change.topic && known.name == change.name;
        let earlier = self.changes.extract_if(.., is_earlier).last();
        if let Some(earlier) = earlier.filter(|earlier| !matches!(earlier.stage, Stage::Worked(_))) {
            change.before = earlier.before;
        }

        if !are_same(change.before.as_ref(), change.after.as_ref()) {
            self.changes.push(change);
        }
        self.changes.drain(..self.changes.len().saturating_sub(MAX_CHANGES));
    }

    fn advance_changes(&mut self, reading: &Reading, health: Health) {
        for change in &mut self.changes {
            let precedes_start = change.not_before <= reading.started_at.plus_millis(SLACK_MILLIS);
            let has_restarted = reading.process.is_empty() || (reading.process != self.process && precedes_start);
            if change.stage == Stage::Pending && (has_restarted || !change.topic.applies_at_start()) {
                change.stage = Stage::Applied;
            }
            if change.stage == Stage::Applied && health >= Health::Failing {
                change.stage = Stage::Worked(reading.at);
            }
        }

        // A firewall rule or an owner can be harmless until the next start, so a later process must have worked too.
        let has_lasted = |since: Timestamp| health == Health::Well && reading.at.since(since) > DAY;
        self.changes.retain(|change| match change.stage {
            Stage::Worked(since) if change.topic.applies_at_start() => !has_lasted(since),
            Stage::Worked(_) => change.at > reading.started_at || !has_lasted(reading.started_at),
            _ => true,
        });
    }

    fn learn_messages(&mut self, reading: &Reading, health: Health, is_first: bool) {
        if health < Health::Failing {
            return;
        }
        if is_first || !self.is_still_calm(reading) {
            self.calm.0 = reading.at;
        }
        self.calm.1 = reading.at;
        if health != Health::Well || !reading.is_thorough {
            return;
        }

        for message in &reading.messages {
            let is_startup = message.first_at <= reading.started_at.plus_millis(STARTUP_MILLIS);
            if is_first || is_startup {
                self.normal.insert(message.signature.clone(), Timestamp(0));
            } else if message.last_at >= self.calm.0 {
                self.normal.entry(message.signature.clone()).or_insert(message.first_at);
            }
        }
        self.learned_process.clone_from(&reading.process);

        while self.normal.len() > MAX_NORMAL_MESSAGES {
            // The messages of a start have no time. They go last, because the next start logs them again.
            let oldest = self.normal.iter().min_by_key(|(_, first)| (**first == Timestamp(0), **first));
            let oldest = oldest.map(|(signature, _)| signature.clone());
            self.normal.remove(&oldest.unwrap_or_default());
        }
    }
}
