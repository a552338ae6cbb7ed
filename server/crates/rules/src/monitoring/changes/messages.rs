//! Reduces a log to its distinct warnings and errors.

use super::Fingerprint;
use crate::monitoring::diagnosis::{LogLine, is_fatal_text, split_line};
use quorate_domain::Timestamp;
use quorate_domain::redaction::key_data::redact_log_lines;
use serde::{Deserialize, Serialize};

/// An extended regular expression for the lines that [`messages`] reads.
pub const LOG_PATTERN: &str =
    r#"^[^{]|"level":"(warn|error|dpanic|panic|fatal)"|received signal|starting an etcd server"#;

/// What etcd and systemd log during any outage or any start. Such a message says nothing about the cause.
const COMMONPLACE_PHRASES: [&str; 35] = [
    "request stats",
    "timed out waiting for read index",
    "closed TCP streaming",
    "failed to find remote peer",
    "leadership transfer failed",
    "server is stopping",
    "the data-dir used by this member must be removed",
    "connection refused",
    "connection reset",
    "broken pipe",
    "transport is closing",
    "closed network connection",
    "EOF",
    "context canceled",
    "deadline exceeded",
    "request timed out",
    "took too long",
    "server stopped",
    "stopped publish",
    "leader changed",
    "no leader",
    "lost TCP streaming",
    "peer became inactive",
    "dropped internal Raft message",
    "failed to send out heartbeat",
    "ignored out-of-date read index",
    "stepped down to follower",
    "Failed with result",
    "Start request repeated",
    "status=1/FAILURE",
    "status=2/INVALIDARGUMENT",
    "simple token is not",
    "on single port",
    "check file permission",
    "eprecated",
];

/// The beginnings of systemd's progress messages, and of the lines of a stack trace.
const IGNORED_PREFIXES: [&str; 9] =
    ["Start", "Stop", "Failed to start", "goroutine ", "created by ", "Usage", "[signal ", "runtime stack", "["];
const IGNORED_PHRASES: [&str; 4] = ["Scheduled restart job", ": Consumed ", "Deactivated successfully", ": Succeeded"];

/// A message with all its occurrences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// A keyed hash of the message without its numbers and quotations.
    pub signature: String,
    /// The message without its variable fields.
    pub text: String,
    /// The error of its first occurrence.
    pub error: String,
    pub count: u32,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub is_severe: bool,
    pub is_commonplace: bool,
    /// It is not in etcd's JSON format, so it can come from any command of the unit and have any secret in its text.
    #[serde(default)]
    pub is_plain: bool,
}

/// `log` is in order of time.
pub fn messages(log: &[(Timestamp, LogLine)], fingerprint: Fingerprint<'_>) -> Vec<Message> {
    let texts = redact_log_lines(&Vec::from_iter(log.iter().map(|(_, line)| line.text.as_str())));
    let (mut all, mut is_stopping) = (Vec::<Message>::new(), false);

    for ((at, line), text) in log.iter().zip(texts) {
        // An orderly stop logs warnings that a running member never does.
        is_stopping |= text.contains("received signal");
        is_stopping &=
            !text.contains("starting an etcd server") && !text.starts_with("Start") && !text.contains(".service: ");
        if is_stopping || text.starts_with(char::is_whitespace) {
            continue;
        }
        let is_plain = !text.starts_with('{');
        let (level, message, error) = split_line(&LogLine { text, ..*line });
        if matches!(level.as_str(), "info" | "debug") || is_noise(&message) {
            continue;
        }

        let complete = format!("{message} {error}");
        let signature = fingerprint(&without_numbers(&without_quotations(&complete)));
        if let Some(known) = all.iter_mut().find(|known| known.signature == signature) {
            (known.count, known.last_at) = (known.count + 1, *at);
            continue;
        }

        let text = without_quotations(&message);
        // A TLS error can end with the failure of a lookup.
        let is_commonplace =
            COMMONPLACE_PHRASES.iter().any(|phrase| complete.contains(phrase)) && !complete.contains("tls: ");
        all.push(Message {
            signature,
            error: if text == message { error } else { complete.trim().to_owned() },
            text,
            count: 1,
            first_at: *at,
            last_at: *at,
            is_severe: matches!(level.as_str(), "error" | "fatal" | "panic" | "dpanic") || is_fatal_text(&message),
            is_commonplace,
            is_plain,
        });
    }
    all
}

fn is_noise(message: &str) -> bool {
    let first_word = message.split(' ').next().unwrap_or_default();
    let is_stack_frame = first_word.contains('(') && first_word.contains('.');
    // The journal can strip the indentation of a frame's file, and of etcd's usage text.
    let is_detail = message.contains(" +0x") || first_word.starts_with("--") || !message.contains(' ');

    is_stack_frame
        || is_detail
        || IGNORED_PREFIXES.iter().any(|prefix| message.starts_with(prefix))
        || IGNORED_PHRASES.iter().any(|phrase| message.contains(phrase))
}

fn without_quotations(text: &str) -> String {
    let parts = text.split('"').enumerate().map(|(index, part)| if index % 2 == 1 { "…" } else { part });
    Vec::from_iter(parts).join("\"")
}

/// Also removes addresses, IDs and durations.
fn without_numbers(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.contains(char::is_numeric));
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}
