//! Describes the difference between two values in a few words, such as `pool_size 20 → 40`.

use crate::forms::{PREVIEW_BYTES, decompress, json, plain_text, preview};
use crate::kubernetes;
use std::collections::HashMap;

const MAX_LISTED_FIELDS: usize = 2;
const MAX_NAME_CHARS: usize = 60;
const MAX_VALUE_CHARS: usize = 30;
/// Limits the memory for the paths of a deeply nested document.
const MAX_PATH_BYTES: usize = 200;

/// A name and its value. A line without a name has an empty one.
type Field<'a> = (String, &'a str);

/// Names the changed fields of JSON, of Kubernetes objects and of `name: value` or `name=value` lines. Other text is
/// quoted or counted in lines.
pub fn change_summary(before: &[u8], after: &[u8]) -> String {
    if before == after {
        return "same value".to_owned();
    }
    let summary = readable_text(before).zip(readable_text(after)).and_then(|(old, new)| text_summary(&old, &new));
    summary.unwrap_or_else(|| "changed".to_owned())
}

fn readable_text(value: &[u8]) -> Option<String> {
    if value.len() > PREVIEW_BYTES {
        return None;
    }
    let text = kubernetes::yaml(value).or_else(|| plain_text(&decompress(value).bytes).map(str::to_owned));
    text.filter(|text| text.len() <= PREVIEW_BYTES)
}

fn text_summary(old: &str, new: &str) -> Option<String> {
    let is_json = json::is_document(old) && json::is_document(new);
    let [old_fields, new_fields] = [old, new].map(if is_json { json_fields } else { line_fields });
    let (removed, added) = (surplus(&old_fields, &new_fields), surplus(&new_fields, &old_fields));
    if removed.is_empty() && added.is_empty() {
        return None;
    }

    let is_one_line = old.trim().lines().count() <= 1 && new.trim().lines().count() <= 1;
    let is_same_name = removed.first().zip(added.first()).is_some_and(|(old, new)| old.0 == new.0);
    let has_unnamed = removed.iter().chain(&added).any(|(name, _)| name.is_empty());
    Some(if !is_json && is_one_line && (has_unnamed || !is_same_name) {
        format!("{} → {}", shown(old.trim()), shown(new.trim()))
    } else if has_unnamed {
        let counts = [(added.len(), "added"), (removed.len(), "removed")].into_iter().filter(|(count, _)| *count > 0);
        let counts = counts.map(|(count, verb)| format!("{count} line{} {verb}", if count == 1 { "" } else { "s" }));
        counts.collect::<Vec<_>>().join(", ")
    } else {
        list_fields(&removed, &added)
    })
}

fn list_fields(removed: &[&Field<'_>], added: &[&Field<'_>]) -> String {
    let mut old_values: HashMap<&str, Vec<&str>> = HashMap::new();
    for (name, value) in removed.iter().rev() {
        old_values.entry(name).or_default().push(value);
    }
    let label = |name: &str| preview(name.as_bytes(), MAX_NAME_CHARS);

    let mut changes = Vec::new();
    for (name, value) in added {
        changes.push(match old_values.get_mut(name.as_str()).and_then(Vec::pop) {
            Some(old) if shown(old) == shown(value) => format!("{} changed", label(name)),
            Some(old) => format!("{} {} → {}", label(name), shown(old), shown(value)),
            None => format!("{} added", label(name)),
        });
    }
    for (name, _) in removed {
        if old_values.get_mut(name.as_str()).and_then(Vec::pop).is_some() {
            changes.push(format!("{} removed", label(name)));
        }
    }

    let more = changes.len().saturating_sub(MAX_LISTED_FIELDS);
    changes.truncate(MAX_LISTED_FIELDS);
    changes.extend((more > 0).then(|| format!("{more} more")));
    changes.join(", ")
}

fn shown(value: &str) -> String {
    if value.is_empty() { "(empty)".to_owned() } else { preview(value.as_bytes(), MAX_VALUE_CHARS) }
}

/// The fields that `other` lacks, in their order. A repeated field counts each time.
fn surplus<'a, 'b>(fields: &'a [Field<'b>], other: &[Field<'b>]) -> Vec<&'a Field<'b>> {
    let mut counts: HashMap<&Field<'b>, usize> = HashMap::new();
    for field in other {
        *counts.entry(field).or_default() += 1;
    }
    let mut missing = Vec::new();
    for field in fields {
        match counts.get_mut(field) {
            Some(count) if *count > 0 => *count -= 1,
            _ => missing.push(field),
        }
    }
    missing
}

fn line_fields(text: &str) -> Vec<Field<'_>> {
    let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_-./".contains(c));
    let mut fields = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let mut splits = [line.split_once(": "), line.split_once('=')].into_iter().flatten();
        let (name, value) = splits.find(|(name, _)| is_name(name.trim())).unwrap_or(("", line));
        fields.push((name.trim().to_owned(), value.trim()));
    }
    fields
}

/// Returns each scalar with its path, such as `db.hosts.0`.
fn json_fields(text: &str) -> Vec<Field<'_>> {
    // For each open collection: the length of its own path, and the index of the next item if it is an array.
    let mut open: Vec<(usize, Option<usize>)> = Vec::new();
    let (mut fields, mut path, mut name) = (Vec::new(), String::new(), None);

    for token in json::tokens(text) {
        match token {
            json::Token::Colon | json::Token::Comma => continue,
            json::Token::Close(_) => {
                open.pop();
                continue;
            }
            json::Token::Scalar(scalar) if name.is_none() && matches!(open.last(), Some((_, None))) => {
                name = Some(scalar.trim_matches('"'));
                continue;
            }
            json::Token::Scalar(_) | json::Token::Open(_) => {}
        }

        if let Some((length, index)) = open.last_mut() {
            path.truncate(*length);
            path.extend((*length > 0).then_some('.'));
            path.push_str(&index.map_or_else(|| name.take().unwrap_or_default().to_owned(), |index| index.to_string()));
            path.truncate(path.floor_char_boundary(MAX_PATH_BYTES));
            *index = index.map(|index| index + 1);
        }
        match token {
            json::Token::Scalar(scalar) => fields.push((path.clone(), scalar)),
            _ => open.push((path.len(), (token == json::Token::Open('[')).then_some(0))),
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn summary_names_the_changed_fields_or_counts_lines() {
        let cases = [
            (r#"{"pool_size": 20, "a": 1}"#, r#"{"a":1,"pool_size":40}"#, "pool_size 20 → 40"),
            (
                r#"{"db":{"hosts":["a","b"]},"x":1}"#,
                r#"{"db":{"hosts":["a","c"]}}"#,
                r#"db.hosts.1 "b" → "c", x removed"#,
            ),
            (r#"{"a":1}"#, r#"{"a":2,"b":1,"c":1,"d":1}"#, "a 1 → 2, b added, 2 more"),
            (r#"{"a":1}"#, r#"{ "a": 1 }"#, "changed"),
            ("db:\n  pool_size: 20\n", "db:\n  pool_size: 40\n", "pool_size 20 → 40"),
            ("A=1\nB=2\n", "A=1\nB=\n", "B 2 → (empty)"),
            ("pool=1", "pool=2", "pool 1 → 2"),
            ("on", "off", "on → off"),
            ("", "http://a/?b=c", "(empty) → http://a/?b=c"),
            ("one\ntwo\n", "one\nthree\nfour\n", "2 lines added, 1 line removed"),
            ("x", "x", "same value"),
            ("\0", "\u{1}", "changed"),
        ];
        for (before, after, expected) in cases {
            assert_eq!(change_summary(before.as_bytes(), after.as_bytes()), expected);
        }
    }

    proptest! {
        #[test]
        fn summary_of_any_text_is_one_short_line(old in "[\\[\\]{}\",:= 0aé\n]{0,60}", new in "[\\[\\]{}\",:= 0aé\n]{0,60}") {
            let summary = change_summary(old.as_bytes(), new.as_bytes());
            prop_assert!(!summary.is_empty() && !summary.contains('\n') && summary.chars().count() < 300);
        }
    }
}
