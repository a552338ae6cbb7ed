//! Line-by-line diffs of values. No input causes a panic or a long run time. Large values are truncated and marked as
//! such, but equality is decided on all bytes.

use crate::forms::{PREVIEW_BYTES, decompress, hex, hex_prefix, json, plain_text, truncate_text};
use crate::kubernetes;
use quorate_domain::diff::{DiffChange, DiffLine};
use quorate_domain::keys::{ValueDiff, YamlDiff};
use sha2::{Digest, Sha256};
use similar::{ChangeTag, TextDiff};
use std::time::Duration;

/// How many bytes of each side are compared line by line.
const MAX_DIFF_INPUT_BYTES: usize = PREVIEW_BYTES;
/// The size limit for comparing JSON documents field by field.
const MAX_JSON_BYTES: usize = 2 * 1024 * 1024;
const MAX_LINES: usize = 10_000;
/// The time limit for computing a diff. After it, the diff is still correct but may not be minimal.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the diff from `from` to `to`. If both sides are gzip, they are decompressed first, and if both are JSON,
/// they are indented. Binary values are compared as hex, and Kubernetes objects also as YAML.
pub fn diff(from: &[u8], to: &[u8]) -> ValueDiff {
    let same = from == to;
    let (old, new) = (decompress(from), decompress(to));
    // Decompress only if both sides are gzip. Otherwise the diff would hide that one side is compressed.
    let both_gzip = old.gzip && new.gzip;
    let (old_bytes, new_bytes) = if both_gzip { (old.bytes.as_ref(), new.bytes.as_ref()) } else { (from, to) };
    let decompression_truncated = both_gzip && (old.truncated || new.truncated);
    let (mut same_json, old_text, new_text) = match (plain_text(old_bytes), plain_text(new_bytes)) {
        (Some(old), Some(new)) if json::is_document(old) && json::is_document(new) => (
            json_equivalent(old, new),
            json::indented(old, MAX_DIFF_INPUT_BYTES),
            json::indented(new, MAX_DIFF_INPUT_BYTES),
        ),
        (Some(old), Some(new)) => (false, truncated_text(old), truncated_text(new)),
        _ => (false, truncated_hex(old_bytes), truncated_hex(new_bytes)),
    };
    same_json &= !same;
    let (lines, truncated) = bounded_diff(&old_text, &new_text);
    ValueDiff { lines, same, same_json, truncated: truncated || decompression_truncated, yaml: yaml_diff(from, to) }
}

/// Compares two texts as they are, so that a change of layout shows too.
pub fn exact_diff(from: &str, to: &str) -> ValueDiff {
    let (lines, truncated) = bounded_diff(&truncated_text(from), &truncated_text(to));
    ValueDiff { lines, same: from == to, same_json: false, truncated, yaml: None }
}

/// Diffs the values as YAML if each is a Kubernetes object or empty. Returns `None` if different values have identical
/// YAML.
fn yaml_diff(from: &[u8], to: &[u8]) -> Option<YamlDiff> {
    let yaml_or_empty = |value: &[u8]| if value.is_empty() { Some(String::new()) } else { kubernetes::yaml(value) };
    let (old, new) = (yaml_or_empty(from)?, yaml_or_empty(to)?);
    if old == new && (from != to || old.is_empty()) {
        return None;
    }
    let (lines, truncated) = bounded_diff(&truncated_text(&old), &truncated_text(&new));
    Some(YamlDiff { lines, truncated })
}

/// Returns at most `MAX_LINES` diff lines, and whether the diff or either input was truncated.
fn bounded_diff(old: &(String, bool), new: &(String, bool)) -> (Vec<DiffLine>, bool) {
    let mut lines = diff_lines(&old.0, &new.0);
    let truncated = old.1 || new.1 || lines.len() > MAX_LINES;
    lines.truncate(MAX_LINES);
    (lines, truncated)
}

fn truncated_text(text: &str) -> (String, bool) {
    let shown = truncate_text(text, MAX_DIFF_INPUT_BYTES);
    (shown.to_owned(), shown.len() < text.len())
}

fn truncated_hex(bytes: &[u8]) -> (String, bool) {
    let shown = hex_prefix(bytes, MAX_DIFF_INPUT_BYTES);
    (hex(shown), shown.len() < bytes.len())
}

fn diff_lines(old: &str, new: &str) -> Vec<DiffLine> {
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(old, new);
    let do_endings_differ = !old.is_empty() && !new.is_empty() && old.ends_with('\n') != new.ends_with('\n');
    let mut lines = Vec::new();
    for change in diff.iter_all_changes() {
        let tag = match change.tag() {
            ChangeTag::Equal => DiffChange::Same,
            ChangeTag::Insert => DiffChange::Added,
            ChangeTag::Delete => DiffChange::Removed,
        };
        let line = change.value();
        let line = line.strip_suffix('\n').unwrap_or(line);
        // Show a carriage return, because otherwise a change of line ending would be invisible.
        let text = line.strip_suffix('\r').map_or_else(|| line.to_owned(), |line| format!("{line}␍"));
        lines.push(DiffLine { change: tag, text });
        if do_endings_differ && change.missing_newline() && tag != DiffChange::Same {
            lines.push(DiffLine { change: tag, text: "\\ No line break at the end".into() });
        }
    }
    lines
}

/// Whether two JSON documents are equivalent. Field order and string escaping are ignored. Numbers are compared as
/// written, because a consumer may distinguish `1.0` from `1`. The order of duplicate fields matters.
fn json_equivalent(old: &str, new: &str) -> bool {
    old.len() <= MAX_JSON_BYTES && new.len() <= MAX_JSON_BYTES && fingerprint(old) == fingerprint(new)
}

type Fingerprint = [u8; 32];

struct OpenCollection {
    is_object: bool,
    name: Option<Fingerprint>,
    children: Vec<(Fingerprint, Fingerprint)>,
}

/// Returns a hash that is equal for equivalent JSON documents.
fn fingerprint(text: &str) -> Fingerprint {
    let mut open: Vec<OpenCollection> = Vec::new();
    let mut root = Fingerprint::default();
    for token in json::tokens(text) {
        let hash = match token {
            json::Token::Open(bracket) => {
                open.push(OpenCollection { is_object: bracket == '{', name: None, children: Vec::new() });
                continue;
            }
            json::Token::Close(_) => {
                let Some(closed) = open.pop() else { continue };
                collection_fingerprint(closed)
            }
            json::Token::Scalar(scalar) => scalar_fingerprint(scalar),
            json::Token::Colon | json::Token::Comma => continue,
        };
        match open.last_mut() {
            None => root = hash,
            Some(parent) if parent.is_object && parent.name.is_none() => parent.name = Some(hash),
            Some(parent) => parent.children.push((parent.name.take().unwrap_or_default(), hash)),
        }
    }
    root
}

fn collection_fingerprint(mut closed: OpenCollection) -> Fingerprint {
    if closed.is_object {
        // A stable sort by name only, because most parsers use the last of duplicate fields.
        closed.children.sort_by_key(|(name, _)| *name);
    }
    let mut hash = Sha256::new();
    hash.update(if closed.is_object { b"{" } else { b"[" });
    for (name, value) in &closed.children {
        hash.update(name);
        hash.update(value);
    }
    hash.finalize().into()
}

fn scalar_fingerprint(scalar: &str) -> Fingerprint {
    let mut hash = Sha256::new();
    match serde_json::from_str::<String>(scalar) {
        Ok(text) => {
            hash.update(b"\"");
            hash.update(text);
        }
        Err(_) => {
            hash.update(b"=");
            hash.update(scalar);
        }
    }
    hash.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn changed_lines(diff: &ValueDiff) -> Vec<String> {
        let sign = |change| match change {
            DiffChange::Same => None,
            DiffChange::Added => Some('+'),
            DiffChange::Removed => Some('-'),
        };
        diff.lines.iter().filter_map(|line| Some(format!("{}{}", sign(line.change)?, line.text))).collect()
    }

    #[test]
    fn json_is_compared_field_by_field() {
        let result = diff(br#"{"a":1,"b":[1,2]}"#, br#"{"a":1,"b":[1,3]}"#);
        assert_eq!(changed_lines(&result), ["-    2", "+    3"]);
        assert!(!result.same && !result.same_json && !result.truncated);
    }

    #[test]
    fn json_with_reordered_fields_is_equivalent() {
        let result = diff(
            br#"{"a":18446744073709551615,"b":{"x":[],"y":"\u0041"}}"#,
            br#"{"b":{"y":"A","x":[ ]},"a":18446744073709551615}"#,
        );
        assert!(result.same_json && !result.same);
    }

    #[test]
    fn json_with_different_number_literals_or_structure_is_not_equivalent() {
        assert!(!diff(b"[1.0]", b"[1]").same_json);
        assert!(!diff(b"[18446744073709551615]", b"[18446744073709551616]").same_json);
        assert!(!diff(br#"{"a":1,"a":2}"#, br#"{"a":2,"a":1}"#).same_json);
        assert!(!diff(b"[[],1]", b"[[1]]").same_json);
        assert!(!diff(br#"["1"]"#, b"[1]").same_json);
    }

    #[test]
    fn diff_of_binary_values_is_shown_as_hex() {
        let result = diff(b"\xff\x00", b"\xff\x01");
        let sides = changed_lines(&result);
        assert!(sides[0].starts_with("-00000000  ff 00") && sides[1].starts_with("+00000000  ff 01"), "{sides:?}");
    }

    #[test]
    fn line_ending_changes_are_visible() {
        assert_eq!(changed_lines(&diff(b"a", b"a\n")), ["-a", "-\\ No line break at the end", "+a"]);
        assert_eq!(changed_lines(&diff(b"a\r\n", b"a\n")), ["-a␍", "+a"]);
        assert_eq!(changed_lines(&diff(b"20", b"40")), ["-20", "+40"]);
    }

    #[test]
    fn large_values_are_truncated_before_comparison() {
        let large = "line\n".repeat(100_000);
        let result = diff(large.as_bytes(), format!("{large}more").as_bytes());
        assert!(result.truncated && !result.same);
        assert_eq!(result.lines.len(), MAX_LINES);
    }

    proptest! {
        #[test]
        fn diff_of_arbitrary_bytes_is_empty_only_for_equivalent_values(from in proptest::collection::vec(any::<u8>(), 0..200), to in proptest::collection::vec(any::<u8>(), 0..200)) {
            let result = diff(&from, &to);
            prop_assert_eq!(result.same, from == to);
            prop_assert!(result.same || result.same_json || !changed_lines(&result).is_empty());
            prop_assert!(changed_lines(&diff(&from, &from)).is_empty());
        }

        #[test]
        fn diff_of_json_like_texts_reports_same_only_for_equal_texts(from in "[\\[\\]{}\",:0-9a\n]{0,40}", to in "[\\[\\]{}\",:0-9a\n]{0,40}") {
            let result = diff(from.as_bytes(), to.as_bytes());
            prop_assert_eq!(result.same, from == to);
        }
    }
}
