//! Hides credentials in log lines, command output and error messages, and keeps the rest searchable.

use super::misplaced::{hide_rejected_value, is_misplaced};
use super::names::{is_address_list, is_name_char, is_public_name, is_variable, suggests_secret};
use super::{HIDDEN, is_private_value};
use serde_json::{Map, Value};

/// Lowercase text after which etcd, systemd, Compose, the kubelet or a YAML parser quotes a token or a part of a file.
const QUOTATION_MARKERS: [&str; 15] = [
    "environment assignment '",
    "used environment variable ",
    "recognized environment variable ",
    "environment-variable\"",
    "variable-value\"",
    "\"args\":",
    ", ignoring: ",
    "ignoring unknown escape sequences: ",
    "specifiers in ",
    "auth token: ",
    "deleting token ",
    "simple token is ",
    "invalid type: string ",
    "invalid interpolation format ",
    "envvar{",
];

/// Returns the visible form of free text from a host. The number of lines is unchanged, and a JSON log line stays JSON.
pub fn redact_message(text: &str) -> String {
    // systemd quotes a rejected assignment with all of its lines, and then names the file.
    let mut in_assignment = false;
    let redact = |line: &str| {
        // The tail of a log can begin in the middle of such a message.
        let ends_assignment = line.split_once("': /").is_some_and(|(value, _)| !value.contains(['\'', '`']));
        let visible = if in_assignment || ends_assignment { HIDDEN.to_owned() } else { redact_line(line) };
        in_assignment |= line.contains("environment assignment '") && !line.ends_with(HIDDEN);
        in_assignment &= !line.contains("': /");
        visible
    };
    text.split('\n').map(redact).collect::<Vec<_>>().join("\n")
}

fn redact_line(line: &str) -> String {
    // The fields follow a prefix in container logs and in etcd's console format.
    let (prefix, json) = line.split_at(line.find("{\"").unwrap_or(line.len()));
    let original = serde_json::from_str::<Map<String, Value>>(json).ok();
    let Some(original) = original.filter(|_| !prefix.ends_with('=') && redact_plain(prefix) == prefix) else {
        return redact_plain(line);
    };

    let mut fields = original.clone();
    redact_fields(&mut fields);
    if fields == original { line.to_owned() } else { format!("{prefix}{}", Value::Object(fields)) }
}

fn redact_fields(fields: &mut Map<String, Value>) {
    let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
    let is_public_variable = !is_private_value(text("variable-name"), text("variable-value"));

    for (name, field) in fields {
        let is_private = suggests_secret(name)
            || (name == "variable-value" && !is_public_variable)
            || ["discovery-url", "discovery-proxy", "discovery-user"].contains(&name.as_str());
        match field {
            Value::String(text) if is_private && !text.is_empty() => *text = HIDDEN.to_owned(),
            Value::String(text) if name == "environment-variable" && text.contains('=') => {
                *text = redact_quotation(text);
            }
            Value::Array(arguments) if name == "args" => redact_arguments(arguments),
            other => redact_value(other),
        }
    }
}

fn redact_value(value: &mut Value) {
    match value {
        Value::String(text) => *text = redact_message(text),
        Value::Array(items) => items.iter_mut().for_each(redact_value),
        Value::Object(fields) => redact_fields(fields),
        _ => {}
    }
}

/// Redacts the command line that etcd logs when it starts.
fn redact_arguments(arguments: &mut [Value]) {
    let mut is_public_value = true;
    for argument in arguments {
        let text = argument.as_str().unwrap_or_default();
        let is_public_flag = text.starts_with('-') && is_public_name(text.trim_start_matches('-'));
        let is_public = is_public_flag || (is_public_value && !text.starts_with('-'));

        *argument = Value::String(if is_public { redact_plain(text) } else { redact_quotation(text) });
        is_public_value = is_public_flag;
    }
}

fn redact_plain(line: &str) -> String {
    let line = hide_rejected_value(line);
    let lowercase = line.to_ascii_lowercase();
    let marker_ends = QUOTATION_MARKERS.iter().filter_map(|marker| Some(lowercase.find(marker)? + marker.len()));

    match marker_ends.min() {
        Some(end) => redact_values(&line[..end]) + &redact_quotation(&line[end..]),
        None => redact_values(&line),
    }
}

/// Redacts text whose end is unknown. An assignment keeps its name, and its value if the name is public.
fn redact_quotation(text: &str) -> String {
    let (left, value) = text.split_once('=').unwrap_or_default();
    let name = left.trim_start_matches("export ").trim_start_matches('-');

    if is_public_name(name) && !is_misplaced(name, value.split([' ', '\'', '"']).next().unwrap_or_default()) {
        redact_values(text)
    } else if (is_variable(name) || suggests_secret(name)) && !value.trim_matches('=').is_empty() {
        format!("{left}={HIDDEN}")
    } else {
        HIDDEN.to_owned()
    }
}

/// Hides the credentials in URLs, and the values of private variables and options.
fn redact_values(line: &str) -> String {
    let line = without_url_credentials(line);
    let mut visible = String::new();
    let mut rest = line.as_str();

    while let Some(start) = rest.find(is_name_char) {
        visible.push_str(&rest[..start]);
        let after = rest[start..].trim_start_matches(is_name_char);
        let name = &rest[start..rest.len() - after.len()];

        let Some(value) = private_value(&visible, name, after) else {
            visible.push_str(name);
            rest = after;
            continue;
        };
        let length = value_length(&visible, value);
        visible.push_str(&rest[start..rest.len() - value.len()]);
        visible.push_str(if length == 0 { "" } else { HIDDEN });
        rest = &value[length..];
    }
    visible + rest
}

/// If `after` gives `name` a private value, returns the text from that value on.
fn private_value<'t>(before: &str, name: &str, after: &'t str) -> Option<&'t str> {
    let value = ["=", "\": ", "\":", ": ", ":", " "].iter().find_map(|separator| after.strip_prefix(separator))?;
    let word = value.split(' ').next().unwrap_or_default();
    let is_login = ["--user", "-u"].contains(&name) && word.contains(':');
    let is_secret = is_login || suggests_secret(name.trim_start_matches('-'));

    let is_private = match after.chars().next()? {
        '=' => (is_secret || (is_variable(name) && !is_public_name(name))) && !is_address_list(word),
        ' ' => is_secret && name.starts_with('-') && !["and", "or", "must", "is"].contains(&word),
        '"' => is_secret && before.ends_with('"'),
        // etcd logs a slow request as `name:value` fields.
        ':' if is_secret && !after.starts_with(": ") && name.contains('_') => true,
        // In a sentence, a colon introduces the cause of an error.
        _ => name.to_lowercase().ends_with("password") && (name != "password" || !before.ends_with(' ')),
    };
    (is_private || (is_secret && after.starts_with(":\""))).then_some(value)
}

/// The length of the value at the start of `text`. `before` precedes the value's name.
fn value_length(before: &str, text: &str) -> usize {
    for quote in ['"', '\''] {
        if text.starts_with(quote) {
            return text[1..].rfind(quote).map_or(text.len(), |at| at + 2);
        }
        if before.ends_with(quote) {
            return text.rfind(quote).unwrap_or(text.len());
        }
    }
    text.find(' ').filter(|_| !before.trim().is_empty()).unwrap_or(text.len())
}

fn without_url_credentials(text: &str) -> String {
    let hide = |part: &str| {
        let url = part.split(' ').next()?;
        let first = url.find('@').filter(|at| url[..*at].contains(':') || !url[..*at].contains('/'))?;
        // A password can contain an unescaped `@`.
        let last = first + url[first..].split('/').next()?.rfind('@')?;
        Some(format!("{HIDDEN}{}", &part[last..]))
    };

    let mut parts = text.split("://");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |visible, part| visible + "://" + hide(part).as_deref().unwrap_or(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_and_their_context_is_kept() {
        for (text, kept) in [
            (r#"{"msg":"unrecognized environment variable","environment-variable":"ETCD_X=a\ns3cret"}"#, "ETCD_X="),
            (r#"12:00 stderr F {"variable-name":"ETCD_DISCOVERY","variable-value":"s3cret"}"#, "ETCD_DISCOVERY"),
            (r#"{"msg":"cut off","variable-name":"ETCD_DISCOVERY","variable-value":"s3cret"#, "cut off"),
            (r#"{"args":["etcd","--name","n1","--discovery-user=s3cret","--x","s3cret"]}"#, "n1"),
            (r#"{"msg":"invalid auth token","token":"s3cret"}"#, "invalid auth token"),
            ("W | pkg/flags: unrecognized environment variable ETCD_X=a s3cret", "ETCD_X="),
            (r#"unrecognized environment variable ETCD_X={"a":"s3cret"}"#, "ETCD_X="),
            ("Ignoring invalid environment assignment 'export a=b\ns3cret': /etc/e\nnext", "next"),
            ("etcd.service:7: Invalid environment assignment, ignoring: s3cret", "etcd.service:7"),
            ("proxy https://ops:a/b@s3cret@proxy:3128/a@b failed", "@proxy:3128/a@b failed"),
            ("+ etcdctl --user root:s3cret --password 'a s3cret' get", " get"),
            ("env DSN=s3cret db.password=s3cret true: not found", "true: not found"),
            (r#"{"request":"header:<ID:7 > authenticate:<name:root simple_token:s3cret>"}"#, "name:root"),
            ("discovery-password: a s3cret", "discovery-password"),
        ] {
            let visible = redact_message(text);
            assert!(!visible.contains("s3cret") && visible.contains(kept), "{visible}");
            assert_eq!(redact_message(&visible), visible);
        }
    }

    #[test]
    fn ordinary_errors_are_unchanged() {
        for text in [
            r#"{"msg":"used","variable-name":"ETCD_NAME","variable-value":"n1","initial-cluster-token":"t"}"#,
            r#"invalid value "8GB" for ETCD_QUOTA_BACKEND_BYTES: parse error"#,
            r#"conflicting environment variable "ETCD_NAME" is shadowed by corresponding command-line flag"#,
            "recognized and used environment variable ETCD_INITIAL_CLUSTER=NODE1=http://a:2380,NODE2=http://b:2380",
            "both --discovery-token and --discovery-endpoints must be set",
            "compass: wrong sudo password: try again\nopen /etc/passwd: permission denied\n",
        ] {
            assert_eq!(redact_message(text), text);
        }
    }
}
