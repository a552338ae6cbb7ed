//! etcd's YAML configuration file. A YAML library reads it. Edits are made line by line, to keep comments and order.

use super::text::{double_quoted, insert_line, is_plain, lines, newline, splice};
use quorate_domain::redaction::redact_message;
use std::collections::BTreeMap;
use std::ops::Range;
use yaml_serde::Value;

const CLIENT_TLS_SECTION: &str = "client-transport-security";
const PEER_TLS_SECTION: &str = "peer-transport-security";
/// The TLS settings, which are nested in YAML, as (YAML key, client flag, peer flag).
const TLS_SETTINGS: [(&str, &str, &str); 10] = [
    ("cert-file", "cert-file", "peer-cert-file"),
    ("key-file", "key-file", "peer-key-file"),
    ("client-cert-file", "client-cert-file", "peer-client-cert-file"),
    ("client-key-file", "client-key-file", "peer-client-key-file"),
    ("client-cert-auth", "client-cert-auth", "peer-client-cert-auth"),
    ("trusted-ca-file", "trusted-ca-file", "peer-trusted-ca-file"),
    ("auto-tls", "auto-tls", "peer-auto-tls"),
    ("allowed-cn", "client-cert-allowed-cn", "peer-cert-allowed-cn"),
    ("allowed-hostname", "client-cert-allowed-hostname", "peer-cert-allowed-hostname"),
    ("skip-client-san-verification", "skip-client-san-verification", "peer-skip-client-san-verification"),
];
/// The only top-level YAML key whose name differs from its flag, as (YAML key, flag).
const CATCH_UP_ENTRIES_KEY_AND_FLAG: (&str, &str) =
    ("experimental-snapshot-catch-up-entries", "experimental-snapshot-catchup-entries");
/// String settings whose values can look like a number or a boolean.
const STRING_SETTINGS: [&str; 4] = ["name", "initial-cluster-token", "auto-compaction-retention", "proxy"];
/// List settings, which are comma-separated as flags and are sequences in YAML.
const LIST_SETTINGS: [&str; 4] = ["log-outputs", "cipher-suites", "allowed-cn", "allowed-hostname"];

fn nested_key(name: &str) -> Option<(&'static str, &'static str)> {
    TLS_SETTINGS.into_iter().find_map(|(key, client, peer)| {
        (name == client).then_some((CLIENT_TLS_SECTION, key)).or((name == peer).then_some((PEER_TLS_SECTION, key)))
    })
}

/// The settings by flag name. Empty values are included.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    // Parse into a map, because `Value` rejects a repeated key. etcd uses the last occurrence.
    let top_level: Option<BTreeMap<String, Value>> =
        yaml_serde::from_str(text).map_err(|error| redact_message(&error.to_string()))?;
    let top_level = top_level.unwrap_or_default();
    // etcd ignores a TLS setting outside its section.
    let flat = top_level.iter().filter(|(key, _)| {
        ![CLIENT_TLS_SECTION, PEER_TLS_SECTION].contains(&key.as_str()) && nested_key(key).is_none()
    });
    let mut settings: BTreeMap<String, String> = flat.map(|(key, value)| (key.clone(), flatten(value))).collect();
    if let Some(value) = settings.remove(CATCH_UP_ENTRIES_KEY_AND_FLAG.0) {
        settings.insert(CATCH_UP_ENTRIES_KEY_AND_FLAG.1.into(), value);
    }
    for (key, client, peer) in TLS_SETTINGS {
        for (section, name) in [(CLIENT_TLS_SECTION, client), (PEER_TLS_SECTION, peer)] {
            settings.extend(
                top_level.get(section).and_then(|keys| keys.get(key)).map(|value| (name.into(), flatten(value))),
            );
        }
    }
    for (_, value) in settings.iter_mut().filter(|(name, _)| !STRING_SETTINGS.contains(&name.as_str())) {
        if let Some(boolean) = boolean(value) {
            *value = boolean.to_string();
        }
    }
    Ok(settings)
}

/// Parses the additional booleans of YAML 1.1. etcd reads them as booleans, but `yaml_serde` reads them as strings.
fn boolean(word: &str) -> Option<bool> {
    match word.to_lowercase().as_str() {
        "y" | "yes" | "on" => Some(true),
        "n" | "no" | "off" => Some(false),
        _ => None,
    }
}

fn flatten(value: &Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::Number(value) => value.to_string(),
        Value::String(value) => value.trim().to_owned(),
        Value::Sequence(items) => items.iter().map(flatten).collect::<Vec<_>>().join(","),
        // A mapping has no equivalent flag and can contain a password, so its content is hidden.
        Value::Mapping(entries) if !entries.is_empty() => "{…}".into(),
        _ => String::new(),
    }
}

struct Entry<'t> {
    key: &'t str,
    indent: &'t str,
    /// The value on the key's line, without a comment. It starts after the colon.
    inline_value: Range<usize>,
    /// The byte range of the following lines that belong to the key's value.
    nested_lines: Range<usize>,
    start: usize,
}

fn entries(text: &str, range: Range<usize>) -> Vec<Entry<'_>> {
    let mut entries: Vec<Entry> = Vec::new();
    for (at, line) in lines(&text[range.clone()]) {
        let (start, body) = (range.start + at, line.trim_start());
        let (indent, end) = (&line[..line.len() - body.len()], start + line.len());
        if body.is_empty() || body.starts_with('#') || body.starts_with("---") {
            continue;
        }
        if let Some(last) = entries.last_mut().filter(|last| indent.len() > last.indent.len() || body.starts_with('-'))
        {
            last.nested_lines.end = end;
        } else if let Some((key, value)) = line.split_once(':') {
            let inline_value = start + key.len() + 1..start + key.len() + 1 + without_comment(value).len();
            entries.push(Entry {
                key: key.trim().trim_matches(['"', '\'']),
                indent,
                inline_value,
                nested_lines: end..end,
                start,
            });
        }
    }
    entries
}

fn without_comment(value: &str) -> &str {
    let body = value.trim_start();
    let closing = ['"', '\''].into_iter().find_map(|quote| body.strip_prefix(quote)?.find(quote));
    let from = closing.map_or(0, |closing| value.len() - body.len() + closing + 2);
    value[..value[from..].find(" #").map_or(value.len(), |at| from + at)].trim_end()
}

pub(super) fn edit(text: &str, name: &str, value: Option<&str>) -> String {
    if name == CATCH_UP_ENTRIES_KEY_AND_FLAG.1 {
        return edit(&edit_mapping(text, 0..text.len(), "", name, None), CATCH_UP_ENTRIES_KEY_AND_FLAG.0, value);
    }
    let Some((section, key)) = nested_key(name) else { return edit_mapping(text, 0..text.len(), "", name, value) };
    let Some(entry) = entries(text, 0..text.len()).into_iter().rfind(|entry| entry.key == section) else {
        let text = insert_line(text, text.len(), &format!("{section}:"));
        return edit_mapping(&text, text.len()..text.len(), "  ", key, value);
    };
    if entry.inline_value.is_empty() {
        return edit_mapping(text, entry.nested_lines, "  ", key, value);
    }
    // The section is written as `{…}` or `null`. Convert it to a block.
    let mut block = splice(text, entry.inline_value.start..entry.nested_lines.end, newline(text));
    let at = entry.inline_value.start + newline(text).len();
    let mut settings = parse(text).unwrap_or_default();
    settings.insert(name.into(), value.unwrap_or_default().into());
    for (name, value) in settings.iter().rev().filter(|(_, value)| !value.is_empty()) {
        if let Some((_, key)) = nested_key(name).filter(|(key_section, _)| *key_section == section) {
            block = edit_mapping(&block, at..at, "  ", key, Some(value));
        }
    }
    block
}

fn edit_mapping(text: &str, mapping: Range<usize>, indent: &str, key: &str, value: Option<&str>) -> String {
    let entries = entries(text, mapping.clone());
    let mut matching = entries.iter().rev().filter(|entry| entry.key == key);
    let Some(value) = value else {
        return matching.fold(text.to_owned(), |text, entry| splice(&text, entry.start..entry.nested_lines.end, ""));
    };
    match matching.next() {
        Some(entry) => {
            let scalar = scalar(key, value, text[entry.inline_value.clone()].trim_start());
            splice(&splice(text, entry.nested_lines.clone(), ""), entry.inline_value.clone(), &format!(" {scalar}"))
        }
        None => {
            let indent = entries.first().map_or(indent, |first| first.indent);
            insert_line(text, mapping.end, &format!("{indent}{key}: {}", scalar(key, value, "")))
        }
    }
}

/// Formats `value` as the YAML type that etcd expects. A string keeps the quoting style of `old`.
fn scalar(key: &str, value: &str, old: &str) -> String {
    let single_quoted = |text: &str| format!("'{}'", text.replace('\'', "''"));
    if LIST_SETTINGS.contains(&key) {
        return format!("[{}]", value.split(',').map(single_quoted).collect::<Vec<_>>().join(", "));
    }
    let parsed = yaml_serde::from_str::<Value>(value).ok();
    let is_bool_or_number =
        matches!(parsed, Some(Value::Bool(_) | Value::Number(_))) && !STRING_SETTINGS.contains(&key);
    let ambiguous = boolean(value).is_some() || value.chars().all(|c| c.is_ascii_digit() || "_:.".contains(c));
    let plain = is_plain(value) && !ambiguous && matches!(parsed, Some(Value::String(_)));
    match old.chars().next() {
        _ if is_bool_or_number => value.to_owned(),
        Some('"') => double_quoted(value),
        Some(first) if first != '\'' && plain => value.to_owned(),
        _ => single_quoted(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yaml_edit_keeps_style_and_comments_and_uses_etcd_types() {
        for (before, name, value, after) in [
            ("name: a # mine\r\nx: 1", "name", "b", "name: b # mine\r\nx: 1"),
            ("name: \"a #1\"\n", "name", "b", "name: \"b\"\n"),
            ("name: a\n", "name", "no", "name: 'no'\n"),
            ("name: a\nname: b\n", "name", "c", "name: a\nname: c\n"),
            ("name: # none\n", "name", "b", "name: 'b' # none\n"),
            ("x: 1", "snapshot-count", "5", "x: 1\nsnapshot-count: 5\n"),
            ("", "auto-compaction-retention", "0", "auto-compaction-retention: '0'\n"),
            ("initial-cluster: >\n  a=x,\n  b=y\n\nx: 1\n", "initial-cluster", "c=z", "initial-cluster: c=z\n\nx: 1\n"),
            ("", CATCH_UP_ENTRIES_KEY_AND_FLAG.1, "9", "experimental-snapshot-catch-up-entries: 9\n"),
            ("log-outputs:\n- a\n", "log-outputs", "b,c", "log-outputs: ['b', 'c']\n"),
        ] {
            assert_eq!(edit(before, name, Some(value)), after);
            assert_eq!(parse(after).expect("valid")[name], value);
        }
    }

    #[test]
    fn tls_settings_are_written_under_transport_security_and_ignored_at_the_top_level() {
        let set = |text: &str| edit(text, "peer-client-cert-auth", Some("true"));
        assert_eq!(set("x: 1"), "x: 1\npeer-transport-security:\n  client-cert-auth: true\n");
        assert_eq!(
            set("peer-transport-security:\n    # c\n    cert-file: /a\n\nx: 1\n"),
            "peer-transport-security:\n    # c\n    cert-file: /a\n    client-cert-auth: true\n\nx: 1\n"
        );
        assert_eq!(
            set("peer-transport-security: {cert-file: /a}\nx: 1\n"),
            "peer-transport-security:\n  cert-file: '/a'\n  client-cert-auth: true\nx: 1\n"
        );
        assert_eq!(parse("cert-file: /a\n"), Ok(BTreeMap::new()), "etcd ignores it at the top level");
    }
}
