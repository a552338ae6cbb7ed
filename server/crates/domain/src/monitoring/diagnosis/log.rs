//! Finds the line in a member's log that explains its failure.

use serde_json::Value;

const MAX_QUOTE_CHARS: usize = 300;

/// Phrases in log lines without a level that mean that etcd exited or that systemd could not run it.
const FATAL_PHRASES: [&str; 8] = [
    "panic: ",
    "fatal error: ",
    "flag provided but not defined",
    "invalid value ",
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
const WAL_DAMAGE_PHRASES: [&str; 7] = [
    "crc mismatch",
    "failed to recover v3 backend from snapshot",
    "failed to find database snapshot file",
    "is out of range [lastIndex",
    "wal: file not found",
    "wal: max entry size limit exceeded",
    "failed initial corruption check",
];

/// Returns the fatal log line of the last failed start, if there is one.
pub fn fatal_line(log: &[String]) -> Option<String> {
    // The newest start can still be in progress, so the search continues to the start before it.
    let mut starts = 0;
    let recent = log.iter().rev().take_while(|line| {
        starts += usize::from(line.starts_with("Starting ") || line.starts_with("Started "));
        starts < 2 && !line.contains("ready to serve client requests")
    });
    let is_fatal = |(level, text): &(String, String)| {
        matches!(level.as_str(), "fatal" | "panic") || FATAL_PHRASES.iter().any(|phrase| text.contains(phrase))
    };
    recent.map(|line| parse_line(line)).find(is_fatal).map(|(_, text)| text)
}

/// The newest warning or error.
pub(super) fn last_warning(log: &[String]) -> Option<String> {
    let mut lines = log.iter().rev().map(|line| parse_line(line));
    // Skip warnings about slow requests, because they contain key names.
    lines
        .find(|(level, text)| matches!(level.as_str(), "warn" | "error") && !text.contains("request"))
        .map(|line| line.1)
}

pub fn reports_damaged_database(line: &str) -> bool {
    DATABASE_DAMAGE_PHRASES.iter().any(|phrase| line.contains(phrase))
}

pub(super) fn reports_damaged_data(line: &str) -> bool {
    reports_damaged_database(line) || WAL_DAMAGE_PHRASES.iter().any(|phrase| line.contains(phrase))
}

/// The level of a line, and its message with the `error` field.
fn parse_line(line: &str) -> (String, String) {
    let json: Value = serde_json::from_str(line).unwrap_or_default();
    let text = match (json["msg"].as_str(), json["error"].as_str()) {
        (Some(message), Some(error)) => format!("{message}: {error}"),
        (message, _) => message.unwrap_or(line).to_owned(),
    };
    (json["level"].as_str().unwrap_or_default().to_owned(), text.trim().chars().take(MAX_QUOTE_CHARS).collect())
}
