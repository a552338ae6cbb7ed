//! Removes key names and key values, in addition to credentials, from text that leaves the console in a support bundle.
//!
//! A key or value can contain any delimiter, so its end cannot be found. A structured field is therefore hidden as a
//! whole, and plain text is cut at the first sign of sensitive content.

use super::{HIDDEN, redact_message};
use serde_json::Value;

/// A longer plain-text line is hidden together with the line after it. journald splits a line at 48 KiB, and the later
/// parts lack the markers that would identify sensitive content.
const MAX_LINE_BYTES: usize = 32 << 10;

/// Lowercase text after which a message can quote a key or a value.
const DATA_MARKERS: [&str; 15] = [
    "request \"",
    "request\"",
    "request=",
    "request content",
    "key:",
    "key=",
    "key\"",
    "key \"",
    " of key ",
    "revoked key",
    "range_begin",
    "range_end",
    "range-end",
    "value:",
    "value=",
];
/// A structured log field is hidden if its name contains one of these words.
const SENSITIVE_FIELD_NAME_PARTS: [&str; 11] =
    ["compare", "detail", "entry", "key", "perm", "prefix", "range", "request", "steps", "txn", "value"];

/// Redacts consecutive journal messages, and returns one line for each.
pub fn redact_log_lines(messages: &[&str]) -> Vec<String> {
    let is_long = |message: &&str| message.len() > MAX_LINE_BYTES;
    let redact = |(index, message): (usize, &&str)| match serde_json::from_str::<Value>(&redact_message(message)) {
        Ok(mut line) if line.get("msg").is_some() => {
            redact_json(&mut line, is_sensitive_field);
            line.to_string()
        }
        _ if is_long(message) || messages[..index].last().is_some_and(is_long) => HIDDEN.to_owned(),
        _ => hide_after_marker(message),
    };
    messages.iter().enumerate().map(redact).collect()
}

/// Redacts the strings in one of the console's own documents, which can quote a log line.
pub fn document(value: &mut Value) {
    redact_json(value, |_| false);
}

fn is_sensitive_field(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let is_path = name.ends_with("file") || name.ends_with("path");
    ["data", "response"].contains(&name.as_str())
        || (!is_path && SENSITIVE_FIELD_NAME_PARTS.iter().any(|word| name.contains(word)))
}

fn redact_json(value: &mut Value, is_sensitive: fn(&str) -> bool) {
    match value {
        Value::String(text) => *text = hide_after_marker(text),
        Value::Array(items) => items.iter_mut().for_each(|item| redact_json(item, is_sensitive)),
        Value::Object(fields) => {
            // Numbers are counts and sizes, such as `request size`.
            for (name, field) in fields.iter_mut().filter(|(_, field)| !field.is_number() && !field.is_boolean()) {
                if is_sensitive(name) {
                    *field = HIDDEN.into();
                } else {
                    redact_json(field, is_sensitive);
                }
            }
        }
        _ => {}
    }
}

/// Hides credentials, and everything after the first marker.
fn hide_after_marker(text: &str) -> String {
    let text = redact_message(text);
    let lowercase = text.to_ascii_lowercase();
    let ends = DATA_MARKERS.iter().filter_map(|marker| Some(lowercase.find(marker)? + marker.len()));
    match ends.min().filter(|end| *end < text.len()) {
        Some(end) => format!("{}{HIDDEN}", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_redaction_hides_keys_values_and_credentials_but_keeps_the_error() {
        for (line, kept) in [
            (r#"{"msg":"apply request took too long","took":"1.2s","request":"put:<key:\"s3cret\" >"}"#, "1.2s"),
            (r#"{"msg":"request stats","request size":77,"request content":"s3cret"}"#, "77"),
            (r#"{"msg":"trace[1] range","detail":"{range_begin:s3cret; }","steps":["s3cret"]}"#, "trace[1]"),
            (r#"{"msg":"revoked a permission on range","role-name":"app","key":"s3cret","range-end":"s3cret"}"#, "app"),
            (r#"{"msg":"invalid auth token","token":"s3cret"}"#, "invalid auth token"),
            (r#"{"msg":"Running: ","args":["etcd","--discovery-password","s3cret"]}"#, "Running"),
            (r#"{"msg":"failed","error":"bad key:\"s3cret\"","key-file":"/etc/a.key"}"#, "/etc/a.key"),
            (r#"{"msg":"cut off","request":"s3cret"#, "cut off"),
            (r#"W | etcdserver: read-only range request "key:\"s3cret\" " took too long"#, "read-only range"),
            ("N | auth: role app's permission of key s3cret is updated as READ", "role app"),
            ("W | auth: invalid auth token: s3cret", "invalid auth token"),
            ("Ignoring invalid environment assignment 'A=s3cret'", "Ignoring"),
            ("proxy https://ops:s3cret@proxy:3128/a@b", "@proxy:3128/a@b"),
            ("open /var/lib/etcd/member: permission denied", "member: permission denied"),
        ] {
            let redacted = redact_log_lines(&[line]).remove(0);
            assert!(!redacted.contains("s3cret") && redacted.contains(kept), "{redacted}");
        }
    }

    #[test]
    fn log_redaction_hides_an_overlong_line_and_its_continuation() {
        let long = "x".repeat(48 << 10);
        assert_eq!(redact_log_lines(&[long.as_str(), "s3cret", "next"]), [HIDDEN, HIDDEN, "next"]);
    }
}
