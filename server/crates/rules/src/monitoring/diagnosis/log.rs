//! Finds the line in a member's log that explains its failure.

use serde::{Deserialize, Serialize};
use serde_json::Value;

const MAX_QUOTE_CHARS: usize = 300;

/// Phrases in log lines without a level that mean that etcd exited or that systemd could not run it.
const FATAL_PHRASES: [&str; 12] = [
    "panic: ",
    "fatal error: ",
    "flag provided but not defined",
    "flag needs an argument",
    "bad flag syntax",
    "invalid value ",
    "invalid boolean value ",
    "unexpected error setting up ",
    "error verifying flags",
    "failed to verify flags",
    "Failed at step ",
    "Failed to load environment files",
];

/// Errors from bbolt about a damaged database.
const DATABASE_DAMAGE_PHRASES: [&str; 7] = [
    "freepages: failed to get all reachable pages",
    "already freed",
    "invalid page type",
    "invalid freelist page",
    "Page expected to be",
    "invalid database",
    "checksum error",
];

/// Errors from etcd about a WAL or snapshot file that is damaged or does not match the database.
const WAL_DAMAGE_PHRASES: [&str; 8] = [
    "crc mismatch",
    "failed to recover v3 backend from snapshot",
    "failed to find database snapshot file",
    "is out of range [",
    "does not match with snapshot",
    "wal: file not found",
    "max entry size limit exceeded",
    "found data inconsistency with peers",
];

/// A line of a member's log, without secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// The journal's priority, from 0 (emergency) to 7 (debug). etcd 3.4 puts its log level only here.
    pub priority: u8,
    pub text: String,
}

impl From<String> for LogLine {
    fn from(text: String) -> Self {
        Self { priority: 6, text }
    }
}

/// Returns the fatal log line of the last failed start, if there is one.
pub fn fatal_line(log: &[LogLine]) -> Option<String> {
    // The newest start can still be in progress, so the search continues to the start before it.
    let mut starts = 0;
    let recent = log.iter().rev().take_while(|LogLine { text: line, .. }| {
        starts += usize::from(line.starts_with("Starting ") || line.starts_with("Started "));
        starts < 2 && !line.contains("ready to serve client requests")
    });
    let is_fatal =
        |(level, text): &(String, String)| matches!(level.as_str(), "fatal" | "panic") || is_fatal_text(text);
    recent.map(parse_line).find(is_fatal).map(|(_, text)| text)
}

pub(crate) fn is_fatal_text(text: &str) -> bool {
    FATAL_PHRASES.iter().any(|phrase| text.contains(phrase))
}

/// The error in the complete output of an etcd that has exited.
pub fn exit_reason(output: &[LogLine]) -> Option<String> {
    let is_message = |(level, text): &(String, String)| !text.is_empty() && level != "info";
    fatal_line(output).or_else(|| output.iter().rev().map(parse_line).find(is_message).map(|(_, text)| text))
}

pub(super) const REMOVAL_PHRASE: &str = "the member has been permanently removed from the cluster";

/// Whether the peers rejected the member since it last served clients. etcd logs this as a warning, and exits with 0.
pub(super) fn reports_removal(log: &[LogLine]) -> bool {
    let mut recent = log.iter().rev().take_while(|line| !line.text.contains("ready to serve client requests"));
    recent.any(|line| line.text.contains(REMOVAL_PHRASE))
}

/// Whether etcd has not served clients since the last start in the log.
pub(super) fn ends_with_failed_start(log: &[LogLine]) -> bool {
    let mut recent = log.iter().rev().take_while(|line| !line.text.contains("ready to serve client requests"));
    // With `Type=notify`, "Started" follows etcd's readiness.
    recent.any(|line| line.text.starts_with("Starting ") || line.text.contains("starting an etcd server"))
}

/// Whether systemd gave up the last start because of another unit.
pub(super) fn ends_with_failed_dependency(log: &[LogLine]) -> bool {
    let mut since_last_start = log.iter().rev().take_while(|line| !line.text.starts_with("Start"));
    since_last_start.any(|line| line.text.starts_with("Dependency failed for "))
}

/// A regular expression for the lines that [`crashes`] reads.
pub const LIFECYCLE_PATTERN: &str = "^(Starting|Started|Stopping) |Main process exited|OOM killer|starting an etcd server|\
    ready to serve client requests|received signal|panic: |fatal error: |\"level\":\"(fatal|panic)\"";

/// Finds the crashes since the last deliberate stop, and the reason for the last one. Returns the index of each crash's
/// line. A start that fails is not a crash.
pub fn crashes(log: &[LogLine]) -> (Vec<usize>, Option<String>) {
    let mut crashes = Vec::new();
    let mut reason = None;
    // `None` until the log shows the state.
    let mut is_serving = None;
    // Without `Type=notify`, systemd reports a start before etcd logs its own.
    let mut has_logged_readiness = false;

    for (index, line) in log.iter().enumerate() {
        let has = |phrase: &str| line.text.contains(phrase);
        let exit = (has("Main process exited") || has("OOM killer")).then(|| line.text.clone());
        // A replacement starts without data, and systemd logs no stop for the failed unit before it.
        let is_new_member = has(r#""member-initialized":false"#);
        if is_new_member || has("received signal") || line.text.starts_with("Stopping ") {
            crashes.clear();
            is_serving = Some(false);
        } else if has("ready to serve client requests") || line.text.starts_with("Started ") {
            has_logged_readiness |= has("ready to serve");
            is_serving = Some(true);
        } else if let Some(error) = exit.or_else(|| fatal_line(std::slice::from_ref(line))) {
            if is_serving.replace(false) != Some(false) {
                crashes.push(index);
                reason = Some(error);
            }
        } else if has("starting an etcd server") || line.text.starts_with("Starting ") {
            // A container that is killed logs nothing.
            if is_serving.replace(false) == Some(true) && has_logged_readiness {
                crashes.push(index);
                reason = None;
            }
        }
        has_logged_readiness &= is_serving == Some(true);
    }
    (crashes, reason)
}

pub fn reports_damaged_database(line: &str) -> bool {
    DATABASE_DAMAGE_PHRASES.iter().any(|phrase| line.contains(phrase))
}

pub(super) fn reports_damaged_data(line: &str) -> bool {
    reports_damaged_database(line) || WAL_DAMAGE_PHRASES.iter().any(|phrase| line.contains(phrase))
}

/// The level of a line, and its message with the `error` field.
fn parse_line(line: &LogLine) -> (String, String) {
    let (level, message, error) = split_line(line);
    let text = if error.is_empty() { message } else { format!("{message}: {error}") };
    (level, text.chars().take(MAX_QUOTE_CHARS).collect())
}

/// The level, the message and the `error` field of a line.
pub(crate) fn split_line(line: &LogLine) -> (String, String, String) {
    // The console format has a time, a level, a caller, a message and JSON fields.
    let columns: Vec<&str> = line.text.splitn(5, '\t').collect();
    let json: Value = serde_json::from_str(columns.last().unwrap_or(&"")).unwrap_or_default();
    // Outside the journal, etcd 3.4 writes a time, the level's initial, a bar and the message.
    let capnslog = line.text.split_once(" | ").and_then(|(head, message)| Some((head.rsplit_once(' ')?.1, message)));

    let (level, message) = match (json["msg"].as_str(), columns.as_slice(), capnslog) {
        (Some(message), ..) => (json["level"].as_str().unwrap_or_default(), message),
        (_, [_, level, _, message, ..], _) => (*level, *message),
        (.., Some(("C", message))) => ("fatal", message),
        (.., Some(("E" | "W", message))) => ("warn", message),
        (.., Some(("N" | "I", message))) => ("info", message),
        _ if line.priority <= 2 => ("fatal", line.text.as_str()),
        _ if line.priority <= 4 => ("warn", line.text.as_str()),
        _ => ("", line.text.as_str()),
    };

    let quote = |text: &str| text.trim().chars().take(MAX_QUOTE_CHARS).collect();
    (level.to_owned(), quote(message), quote(json["error"].as_str().unwrap_or_default()))
}
