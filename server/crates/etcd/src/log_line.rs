//! Parses etcd's log lines and explains well-known messages. Parsing never fails; an unknown line has no explanation.
//! The phrases were checked against the binaries of 3.4.23, 3.5.16 and 3.5.30.

use quorate_domain::clusters::journal::{Explanation, LineLevel, Remedy};
use serde_json::{Map, Value};
use std::fmt::Write;

/// The message and the fields are truncated to this length, because etcd logs slow requests in full.
const MAX_TEXT_CHARS: usize = 2000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    pub level: LineLevel,
    pub text: String,
    /// The other fields, as `name=value` pairs.
    pub fields: String,
    pub explanation: Option<Explanation>,
}

impl LogLine {
    /// Parses a line from etcd or systemd. `priority` is the syslog priority, used if the line has no level of its own.
    pub fn parse(raw: &str, priority: u8) -> Self {
        let explanation = explain(raw);
        match serde_json::from_str::<Value>(raw) {
            Ok(Value::Object(mut object)) if object.contains_key("msg") => {
                let text = take_field(&mut object, "msg");
                let level =
                    parse_level(&take_field(&mut object, "level")).unwrap_or_else(|| level_from_priority(priority));
                object.remove("ts");
                Self { level, text: truncate(&text), fields: truncate(&format_fields(&object)), explanation }
            }
            _ => {
                let (level, text) = parse_capnslog(raw).unwrap_or_else(|| (level_from_priority(priority), raw));
                // Go prints a panic without a level.
                let level = if raw.starts_with("panic: ") || raw.starts_with("fatal error: ") {
                    LineLevel::Error
                } else {
                    level
                };
                Self { level, text: truncate(text.trim_end()), fields: String::new(), explanation }
            }
        }
    }
}

fn take_field(object: &mut Map<String, Value>, name: &str) -> String {
    object.remove(name).as_ref().map(value_text).unwrap_or_default()
}

fn value_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn format_fields(object: &Map<String, Value>) -> String {
    let mut text = String::new();
    for (name, value) in object.iter().filter(|(name, _)| *name != "caller") {
        let value = value_text(value);
        let separator = if text.is_empty() { "" } else { " " };
        let quote = if value.contains(char::is_whitespace) { "\"" } else { "" };
        let _ = write!(text, "{separator}{name}={quote}{value}{quote}");
    }
    text
}

fn truncate(text: &str) -> String {
    match text.char_indices().nth(MAX_TEXT_CHARS) {
        Some((index, _)) => format!("{}…", &text[..index]),
        None => text.to_owned(),
    }
}

fn parse_level(name: &str) -> Option<LineLevel> {
    Some(match name {
        "debug" => LineLevel::Debug,
        "info" => LineLevel::Info,
        "warn" => LineLevel::Warn,
        "error" | "dpanic" | "panic" | "fatal" => LineLevel::Error,
        _ => return None,
    })
}

fn level_from_priority(priority: u8) -> LineLevel {
    match priority {
        0..=3 => LineLevel::Error,
        4 => LineLevel::Warn,
        7.. => LineLevel::Debug,
        _ => LineLevel::Info,
    }
}

/// Parses the default format of etcd 3.4: `2026-11-25 08:00:00.123456 W | rafthttp: …`.
fn parse_capnslog(raw: &str) -> Option<(LineLevel, &str)> {
    let (head, text) = raw.split_once(" | ")?;
    let level = match head.rsplit_once(' ')?.1 {
        "D" => LineLevel::Debug,
        "I" | "N" => LineLevel::Info,
        "W" => LineLevel::Warn,
        "E" | "C" => LineLevel::Error,
        _ => return None,
    };
    Some((level, text))
}

struct KnownMessage {
    phrase: &'static str,
    cause: &'static str,
    advice: &'static str,
    remedy: Option<Remedy>,
}

/// The first matching phrase wins, so more specific phrases come first.
const KNOWN_MESSAGES: [KnownMessage; 19] = [
    KnownMessage {
        phrase: "request sent was ignored",
        cause: "A peer ignores this member's requests because their cluster IDs differ. The host was reinstalled with \
         another cluster token, or its data directory came from another cluster.",
        advice: "Find the member whose cluster ID differs from the others and replace it.",
        remedy: Some(Remedy::Members),
    },
    KnownMessage {
        phrase: "cluster ID mismatch",
        cause: "A member of another cluster is connecting to this member's peer port. This is usually a removed \
         member that was restarted, or a member with a data directory from another cluster.",
        advice: "Check the source address. If that member belongs to this cluster, replace it. Otherwise, stop its etcd.",
        remedy: Some(Remedy::Members),
    },
    KnownMessage {
        phrase: "too many learner members",
        cause: "etcd allows one learner at a time, and the cluster already has a learner.",
        advice: "Promote or remove the existing learner before you add another.",
        remedy: Some(Remedy::Members),
    },
    KnownMessage {
        phrase: "slow fdatasync",
        cause: "Syncing the WAL to disk took more than one second. This delays every write to the cluster.",
        advice: "Measure disk latency on the host's page. Move the data directory to a local SSD, or move other \
         workloads off the disk. On a slow disk, a longer election timeout prevents leader changes.",
        remedy: Some(Remedy::Host),
    },
    KnownMessage {
        phrase: "heartbeat on time",
        cause: "The leader is overloaded or its disk is too slow to send heartbeats on time. The followers may elect \
         a new leader.",
        advice: "Check disk and CPU load on the leader's host. If the problem persists, increase the heartbeat \
         interval and election timeout.",
        remedy: Some(Remedy::Configuration),
    },
    KnownMessage {
        phrase: "apply request took too long",
        cause: "A request took more than 100 ms to apply. Typical causes are a large range request, a slow disk or \
         insufficient CPU.",
        advice: "The log fields identify the request. Occasional warnings are harmless. Frequent warnings indicate a \
         slow disk or a client that reads too much at once.",
        remedy: Some(Remedy::Host),
    },
    KnownMessage {
        phrase: "permanently removed from the cluster",
        cause: "This member was removed from the cluster, but its etcd was started again. etcd exits and systemd \
         keeps restarting it.",
        advice: "Stop and disable the unit on that host, or add the host as a new member, which moves the old data aside.",
        remedy: Some(Remedy::Members),
    },
    KnownMessage {
        phrase: "has already been bootstrapped",
        cause: "The member is starting as a new member without data, but the cluster has already bootstrapped it.",
        advice: "The member's data is lost or in another directory. Replace the member instead of starting it with \
         initial-cluster-state “new”.",
        remedy: Some(Remedy::ReplaceMember),
    },
    KnownMessage {
        phrase: "member count is unequal",
        cause: "initial-cluster on this host does not match the cluster's member list.",
        advice: "Repair the configuration drift. etcd reads this setting only when a member starts without data.",
        remedy: Some(Remedy::Configuration),
    },
    KnownMessage {
        phrase: "in the initial cluster configuration",
        cause: "The member's name is missing from initial-cluster on this host.",
        advice: "Repair the configuration drift.",
        remedy: Some(Remedy::Configuration),
    },
    KnownMessage {
        phrase: "database space exceeded",
        cause: "The database has reached its quota. The cluster rejects writes until you free space and disarm the \
         alarm.",
        advice: "Compact, defragment each member, then disarm the alarm. Alternatively, raise the quota first.",
        remedy: Some(Remedy::Configuration),
    },
    KnownMessage {
        phrase: "high clock drift",
        cause: "The clocks of two hosts differ by more than one second. This affects leases and log timestamps, but \
         not elections.",
        advice: "Check the clock offset of the hosts and their chrony or timesyncd service.",
        remedy: Some(Remedy::Host),
    },
    KnownMessage {
        phrase: "crc mismatch",
        cause: "The member's WAL or a snapshot file is corrupt: the data read from disk does not match its checksum.",
        advice: "Check the disk, then replace the member. The new member receives its data from the cluster.",
        remedy: Some(Remedy::ReplaceMember),
    },
    KnownMessage {
        phrase: "no space left on device",
        cause: "The disk that holds the data directory is full.",
        advice: "Free disk space on the host. etcd recovers when it is restarted.",
        remedy: Some(Remedy::Host),
    },
    KnownMessage {
        phrase: "not enough started members",
        cause: "etcd rejected the membership change because too few started members would remain for a quorum.",
        advice: "Start or replace the stopped members before you add another member.",
        remedy: Some(Remedy::Members),
    },
    KnownMessage {
        phrase: "etcdserver: unhealthy cluster",
        cause: "etcd rejects membership changes until all voting members have been connected for five seconds.",
        advice: "After a restart, wait a few seconds. If a voting member stays down, remove or replace it first.",
        remedy: Some(Remedy::Members),
    },
    KnownMessage {
        phrase: "rejected connection",
        cause: "A connection failed the TLS handshake. Typical causes are plain text on a TLS port, an expired or \
         untrusted certificate, or a name that is missing from the certificate.",
        advice: "The log fields show the address and the reason. Check the URL schemes and the certificates.",
        remedy: Some(Remedy::Configuration),
    },
    KnownMessage {
        phrase: "address already in use",
        cause: "Another process is using one of etcd's ports.",
        advice: "The host checks show which process.",
        remedy: Some(Remedy::Host),
    },
    KnownMessage {
        phrase: "permission denied",
        cause: "etcd cannot read or write one of its files, often because the data directory was modified as root.",
        advice: "Repair the drift, which includes file ownership and permissions.",
        remedy: Some(Remedy::Configuration),
    },
];

fn explain(raw: &str) -> Option<Explanation> {
    let entry = KNOWN_MESSAGES.iter().find(|entry| raw.contains(entry.phrase))?;
    Some(Explanation { cause: entry.cause.to_owned(), advice: entry.advice.to_owned(), remedy: entry.remedy })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_json_line_of_etcd_3_5() {
        let raw = r#"{"level":"warn","ts":"2026-11-25T08:00:00.123Z","caller":"wal/wal.go:805","msg":"slow fdatasync","took":"1.2s","expected-duration":"1s","why":"two words"}"#;
        let line = LogLine::parse(raw, 6);
        assert_eq!((line.level, line.text.as_str()), (LineLevel::Warn, "slow fdatasync"));
        for pair in ["took=1.2s", "expected-duration=1s", "why=\"two words\""] {
            assert!(line.fields.contains(pair), "{}", line.fields);
        }
        assert!(!line.fields.contains("wal.go") && !line.fields.contains("2026"), "{}", line.fields);
        assert_eq!(line.explanation.expect("known").remedy, Some(Remedy::Host));
    }

    #[test]
    fn parses_plain_lines_of_etcd_3_4_and_systemd() {
        let old = LogLine::parse("2026-11-25 08:00:00.123456 W | rafthttp: lost the TCP streaming connection", 6);
        assert_eq!((old.level, old.text.as_str()), (LineLevel::Warn, "rafthttp: lost the TCP streaming connection"));
        let systemd = LogLine::parse("Started etcd.service - etcd.", 6);
        assert_eq!((systemd.level, systemd.text.as_str()), (LineLevel::Info, "Started etcd.service - etcd."));
        assert_eq!(LogLine::parse("etcd.service: Failed with result 'exit-code'.", 4).level, LineLevel::Warn);
        assert_eq!((systemd.fields.as_str(), systemd.explanation), ("", None));
    }

    #[test]
    fn log_message_is_explained_by_the_most_specific_known_phrase() {
        let ignored = explain("request sent was ignored by remote peer due to cluster ID mismatch").expect("known");
        let mismatch = explain("request cluster ID mismatch").expect("known");
        assert_ne!(ignored.cause, mismatch.cause);
        for (index, entry) in KNOWN_MESSAGES.iter().enumerate() {
            let first = KNOWN_MESSAGES.iter().position(|k| entry.phrase.contains(k.phrase));
            assert_eq!(first, Some(index), "{} is shadowed by an earlier phrase", entry.phrase);
        }
    }

    #[test]
    fn truncates_long_lines_at_a_character_boundary() {
        let line = LogLine::parse(&"ü".repeat(5000), 6);
        assert_eq!(line.text.chars().count(), MAX_TEXT_CHARS + 1);
    }

    proptest::proptest! {
        #[test]
        fn log_line_parser_never_panics_on_arbitrary_text(raw in ".{0,200}", priority in 0u8..=255) {
            let _ = LogLine::parse(&raw, priority);
        }
    }
}
