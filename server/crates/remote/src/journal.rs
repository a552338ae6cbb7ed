//! Reads a unit's journal. Each read continues at a cursor, in journal order, so a slow reader lags but misses nothing.

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use quorate_domain::redaction::redact_message;
use serde::Deserialize;
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum output of one journal read. The next read gets the rest.
const MAX_BYTES_PER_READ: usize = 1 << 20;
const JOURNAL_FIELDS: &str = "MESSAGE,PRIORITY,__CURSOR,__REALTIME_TIMESTAMP";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JournalStart {
    Last(u32),
    After(String),
    /// The last `lines` entries of the last `seconds` that match an extended regular expression.
    Matching {
        pattern: &'static str,
        seconds: u32,
        lines: u32,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalEntry {
    /// The entry's cursor, for `JournalStart::After`.
    pub cursor: String,
    /// Microseconds since the epoch, by the host's clock.
    pub micros: u64,
    /// syslog's priority, 0 (emergency) to 7 (debug).
    pub priority: u8,
    /// The message without credentials. Invalid UTF-8 is replaced.
    pub message: String,
}

/// Runs a command and truncates its output on the host, because journalctl cannot limit the output after a cursor.
/// Exits with the command's status, unless truncation killed it with SIGPIPE.
const TRUNCATE_SCRIPT: &str = r#"most=$1 lines=$2; shift 2; exec 3>&1
status=$({ { "$@"; echo $? >&4; } | head -n "$lines" | head -c "$most" >&3; } 4>&1)
[ "$status" = 0 ] || [ "$status" = 141 ] || exit "$status""#;

#[quorate_macros::boxed_futures]
impl Host {
    /// Returns up to 1 MiB of entries of `unit` (such as `etcd.service`), oldest first. If more match, `Last` returns
    /// the newest and `After` the oldest, so that the next read can continue.
    ///
    /// An invalid cursor fails with `CommandFailed`. If the cursor's entry was rotated out, the read starts at the next
    /// available entry.
    pub async fn journal(&self, unit: &str, from: &JournalStart) -> Result<Vec<JournalEntry>, RemoteError> {
        // Before systemd 245, `--reverse` with `--lines` starts at the oldest of those lines. One entry is one line.
        let max_lines = match from {
            JournalStart::Last(lines) | JournalStart::Matching { lines, .. } => lines.to_string(),
            JournalStart::After(_) => u32::MAX.to_string(),
        };
        let max_bytes = MAX_BYTES_PER_READ.to_string();
        let command = Command::new([
            "/bin/sh",
            "-c",
            TRUNCATE_SCRIPT,
            "journal",
            &max_bytes,
            &max_lines,
            "journalctl",
            "--unit",
            unit,
        ]);
        // Without `--all`, fields over 4 KiB are omitted, and panic messages are longer than that.
        let command =
            command.args(["--output", "json", "--all", "--no-pager", "--quiet", "--output-fields", JOURNAL_FIELDS]);
        let command = match from {
            JournalStart::Last(_) => command.arg("--reverse"),
            JournalStart::After(cursor) => command.arg(format!("--after-cursor={cursor}")),
            JournalStart::Matching { pattern, seconds, .. } => {
                command.args(["--reverse", "--case-sensitive", "--grep", pattern]).arg(format!("--since=-{seconds}s"))
            }
        };

        let output = match self.run_ok(command.root().deadline(READ_TIMEOUT).output_limit(MAX_BYTES_PER_READ)).await {
            // No entry matches.
            Err(RemoteError::CommandFailed { status: 1, stderr, .. }) if stderr.is_empty() => return Ok(Vec::new()),
            output => output?,
        };
        let mut entries = parse(&output.stdout);
        if !matches!(from, JournalStart::After(_)) {
            entries.reverse();
        }
        Ok(entries)
    }
}

/// An entry in journalctl's JSON format: numbers are strings, and text that is not UTF-8 is an array of bytes.
#[derive(Deserialize)]
struct RawEntry {
    #[serde(rename = "__CURSOR")]
    cursor: String,
    #[serde(rename = "__REALTIME_TIMESTAMP")]
    micros: String,
    #[serde(rename = "PRIORITY", default)]
    priority: Option<String>,
    #[serde(rename = "MESSAGE", default)]
    message: Message,
}

#[derive(Deserialize, Default)]
#[serde(untagged)]
enum Message {
    Text(String),
    Bytes(Vec<u8>),
    #[default]
    None,
}

/// Parses complete lines. A truncated last line is left for the next read.
fn parse(output: &[u8]) -> Vec<JournalEntry> {
    let lines = output.split_inclusive(|&b| b == b'\n').filter(|line| line.ends_with(b"\n"));
    lines.filter_map(|line| serde_json::from_slice::<RawEntry>(line).ok()).filter_map(parse_entry).collect()
}

fn parse_entry(raw: RawEntry) -> Option<JournalEntry> {
    let message = match raw.message {
        Message::Text(text) => text,
        Message::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Message::None => String::new(),
    };
    let priority = raw.priority.and_then(|p| p.parse().ok()).unwrap_or(6);
    Some(JournalEntry {
        cursor: raw.cursor,
        micros: raw.micros.parse().ok()?,
        priority,
        message: redact_message(&message),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_entries_and_skips_a_truncated_line() {
        let text = r#"{"__CURSOR":"s=1;i=2","__REALTIME_TIMESTAMP":"1790000000123456","PRIORITY":"3","MESSAGE":"a"}
not json
{"__CURSOR":"s=1;i=3","__REALTIME_TIMESTAMP":"1790000000123457","MESSAGE":[104,105,255]}
{"__CURSOR":"s=1;i=4","__REALTIME_TIMESTAMP":"1790000000123458","MESSAGE":null}
{"__CURSOR":"s=1;i=5","__REALTIME"#;
        let entries = parse(text.as_bytes());
        let summary: Vec<(&str, u8, &str)> =
            entries.iter().map(|e| (e.cursor.as_str(), e.priority, e.message.as_str())).collect();
        assert_eq!(summary, [("s=1;i=2", 3, "a"), ("s=1;i=3", 6, "hi\u{fffd}"), ("s=1;i=4", 6, "")]);
        assert_eq!(entries[0].micros, 1_790_000_000_123_456);
    }

    proptest::proptest! {
        #[test]
        fn journal_parser_does_not_panic_on_arbitrary_bytes(output in proptest::collection::vec(0u8..=255, 0..300)) {
            let _ = parse(&output);
        }
    }
}
