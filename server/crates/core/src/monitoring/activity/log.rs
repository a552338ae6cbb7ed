//! Reads slow requests, failed handshakes and wrong passwords from etcd's log. Only the first key of a request is kept.

use super::host::socket_address;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::activity::RequestGroup;
use quorate_remote::{JournalEntry, JournalStart};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;

pub(super) const RECENT: JournalStart = JournalStart::Matching {
    pattern: "request stats|apply request took too long|rejected connection( on client endpoint)?[^ ]|invalid password",
    seconds: 60,
    lines: 400,
};
/// A failure this long before the start of the sample is still going on.
const ONGOING_SECONDS: f64 = 2.0;
/// The duration from which etcd logs a request at every level.
const SLOW_SECONDS: f64 = 0.3;

#[derive(Default)]
pub(super) struct LogSample {
    /// Single requests. One that is slower than 300 ms is logged twice: without and with its client.
    pub requests: Vec<(Option<SocketAddr>, RequestGroup)>,
    pub rejections: Vec<Rejection>,
    pub failed_logins: Option<(String, u32)>,
    pub login_still_fails: bool,
}

pub(super) struct Rejection {
    pub client: SocketAddr,
    pub error: String,
    pub is_ongoing: bool,
}

impl LogSample {
    pub fn parse(entries: &[JournalEntry], now: f64) -> Self {
        let mut sample = Self::default();
        let mut logins = BTreeMap::<String, (u32, bool)>::new();
        for entry in entries {
            // In the console format, the fields follow the message.
            let (head, json) = entry.message.split_at(entry.message.find("{\"").unwrap_or(0));
            let Ok(fields) = serde_json::from_str::<Value>(json) else { continue };
            let text = |name: &str| fields[name].as_str().unwrap_or_default();
            let is_ongoing = now - entry.micros as f64 / 1e6 < ONGOING_SECONDS;

            match head.split('\t').nth(3).unwrap_or(text("msg")) {
                // At the level `debug`, etcd logs every request.
                "request stats"
                    if head.split('\t').nth(1).unwrap_or(text("level")) == "debug"
                        && served_request(&fields).max_seconds < SLOW_SECONDS => {}
                "request stats" => sample.requests.push((socket_address(text("remote")), served_request(&fields))),
                "apply request took too long" => sample.requests.push((None, applied_request(&fields))),
                "rejected connection" | "rejected connection on client endpoint" => {
                    let error = text("error").chars().take(300).collect();
                    sample.rejections.extend(socket_address(text("remote-addr")).map(|client| Rejection {
                        client,
                        error,
                        is_ongoing,
                    }));
                }
                "invalid password" => {
                    let login = logins.entry(text("user-name").to_owned()).or_default();
                    *login = (login.0 + 1, is_ongoing);
                }
                _ => {}
            }
        }

        if let Some((user, (count, is_ongoing))) =
            logins.into_iter().max_by_key(|(_, (count, is_ongoing))| (*is_ongoing, *count))
        {
            (sample.failed_logins, sample.login_still_fails) = (Some((user, count)), is_ongoing);
        }
        sample
    }
}

fn request(method: &str, content: &str, duration: &Value) -> RequestGroup {
    RequestGroup {
        method: method.to_owned(),
        key: first_key(content),
        range: content.contains("range_end:"),
        count: 1,
        max_seconds: duration.as_str().and_then(seconds).unwrap_or(0.0),
        ..RequestGroup::default()
    }
}

fn served_request(fields: &Value) -> RequestGroup {
    let number = |name: &str| fields[name].as_f64().unwrap_or(0.0).max(0.0);
    let method = fields["response type"].as_str().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    RequestGroup {
        bytes: number("request size") + number("response size"),
        max_keys: number("response count") as u32,
        ..request(method, fields["request content"].as_str().unwrap_or_default(), &fields["time spent"])
    }
}

fn applied_request(fields: &Value) -> RequestGroup {
    let text = |name: &str| fields[name].as_str().unwrap_or_default();
    let number = |field, name| text(field).rsplit_once(name)?.1.split([' ', '>']).next()?.parse::<f64>().ok();
    let methods = [
        ("compare:", "Txn"),
        ("success:", "Txn"),
        ("delete_range:", "DeleteRange"),
        ("put:", "Put"),
        ("key:", "Range"),
    ];
    let method =
        methods.iter().find(|(marker, _)| text("request").contains(marker)).map_or("Other", |(_, method)| method);
    RequestGroup {
        bytes: number("response", "size:").unwrap_or(0.0) + number("request", "value_size:").unwrap_or(0.0),
        max_keys: number("response", "range_response_count:").unwrap_or(0.0) as u32,
        ..request(method, text("request"), &fields["took"])
    }
}

/// Parses a duration of Go, such as `312.5ms` or `1m2.5s`.
fn seconds(text: &str) -> Option<f64> {
    if let Some(millis) = text.strip_suffix("ms") {
        return Some(millis.parse::<f64>().ok()? / 1000.0);
    }
    text.strip_suffix('s')?.split(['h', 'm']).try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))
}

/// Decodes the first key in the text format of Protocol Buffers.
fn first_key(request: &str) -> Option<Key> {
    let mut rest = request.split_once("key:\"")?.1.as_bytes();
    let code = |digits: &[u8], radix| u8::from_str_radix(str::from_utf8(digits).ok()?, radix).ok();

    let mut key = Vec::new();
    while key.len() < 256 {
        let (byte, length) = match rest {
            [] | [b'"', ..] => break,
            [b'\\', b'0'..=b'3', _, _, ..] => (code(&rest[1..4], 8)?, 4),
            [b'\\', b'x', _, _, ..] => (code(&rest[2..4], 16)?, 4),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte, ..] => (*byte, 2),
            [byte, ..] => (*byte, 1),
        };
        key.push(byte);
        rest = &rest[length..];
    }
    Some(Key(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::redaction::redact_message;

    #[test]
    fn slow_request_is_read_in_both_log_formats() {
        let fields = r#""took":"1m2.5s","request":"key:\"/caf\\303\\251/\\\"\" range_end:\"/d\" ","response":"range_response_count:12 size:3400"}"#;
        for head in
            [r#"{"msg":"apply request took too long","#, "2026\twarn\tutil.go:1\tapply request took too long\t{"]
        {
            let message = redact_message(&format!("{head}{fields}"));
            let sample =
                LogSample::parse(&[JournalEntry { cursor: String::new(), micros: 0, priority: 6, message }], 0.0);
            let expected = RequestGroup {
                method: "Range".into(),
                key: Some(Key::raw("/café/\"")),
                range: true,
                count: 1,
                bytes: 3400.0,
                max_keys: 12,
                max_seconds: 62.5,
                ..RequestGroup::default()
            };
            assert_eq!(sample.requests, [(None, expected)]);
        }
    }
}

#[test]
fn fast_request_in_a_debug_log_is_not_listed() {
    let entries = ["1.2ms", "450ms"].map(|duration| JournalEntry {
        cursor: String::new(),
        micros: 0,
        priority: 6,
        message: format!(r#"{{"level":"debug","msg":"request stats","time spent":"{duration}"}}"#),
    });
    assert_eq!(LogSample::parse(&entries, 0.0).requests.len(), 1);
}
