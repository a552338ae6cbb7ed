//! Single-line excerpts of values for lists. An excerpt contains no control characters, line breaks or bidirectional
//! overrides.

use super::plain_text;
use quorate_domain::keys::is_invisible;
use std::ops::Range;

const MAX_EXCERPT_CHARS: usize = 120;
/// How many bytes before the match an excerpt includes.
const CONTEXT_BYTES: usize = 40;

/// Returns the text around `matched` as one line of at most 120 characters. Invalid UTF-8 is replaced.
pub fn excerpt(value: &[u8], matched: Range<usize>) -> String {
    let start = char_start(value, matched.start.min(value.len()).saturating_sub(CONTEXT_BYTES));
    // A character has at most four bytes.
    let end = char_start(value, value.len().min(start + MAX_EXCERPT_CHARS * 4));
    let text = String::from_utf8_lossy(&value[start..end]);
    let prefix = if start > 0 { "…" } else { "" };
    truncate_line(prefix, &text, MAX_EXCERPT_CHARS, end < value.len())
}

/// Returns the start of a value as one line of at most `max_chars` characters, or an empty string if it is not text.
pub fn preview(value: &[u8], max_chars: usize) -> String {
    plain_text(value).map(|text| truncate_line("", text, max_chars, false)).unwrap_or_default()
}

/// Returns `prefix` and as much of `text` as fits in `max_chars`, with an ellipsis if there is more.
fn truncate_line(prefix: &str, text: &str, max_chars: usize, has_more: bool) -> String {
    let available = max_chars.saturating_sub(prefix.chars().count());
    let has_more = has_more || text.chars().nth(available).is_some();
    let char_count = if has_more { available.saturating_sub(1) } else { available };
    let mut line = prefix.to_owned();
    line.extend(text.chars().take(char_count).map(to_printable));
    if has_more && max_chars > 0 {
        line.push('…');
    }
    line
}

/// Replaces line breaks and tabs with a space, and invisible characters with U+FFFD.
fn to_printable(c: char) -> char {
    match c {
        '\n' | '\r' | '\t' => ' ',
        c if is_invisible(c) => '\u{fffd}',
        c => c,
    }
}

/// Returns the start of the UTF-8 character that contains `offset`.
fn char_start(bytes: &[u8], offset: usize) -> usize {
    let is_continuation = |offset: &usize| bytes.get(*offset).is_some_and(|byte| byte & 0xc0 == 0x80);
    (offset.saturating_sub(3)..=offset).rev().find(|offset| !is_continuation(offset)).unwrap_or(offset)
}
