//! A value on one line, for a list. Invariant: the line holds no control, no line break and nothing that changes the
//! direction of what is beside it.

use super::plain_text;
use quorate_domain::keys::is_invisible;
use std::ops::Range;

/// Characters of an excerpt.
const MAX_EXCERPT_CHARS: usize = 120;
/// Bytes before the place that an excerpt is of.
const CONTEXT_BYTES: usize = 40;

/// The surroundings of `found` on one line of at most 120 characters; bytes that are no text are replaced.
pub fn excerpt(value: &[u8], matched: Range<usize>) -> String {
    let start = char_start(value, matched.start.min(value.len()).saturating_sub(CONTEXT_BYTES));
    // A character has at most four bytes.
    let end = char_start(value, value.len().min(start + MAX_EXCERPT_CHARS * 4));
    let text = String::from_utf8_lossy(&value[start..end]);
    let prefix = if start > 0 { "…" } else { "" };
    truncate_line(prefix, &text, MAX_EXCERPT_CHARS, end < value.len())
}

/// The beginning of a value on one line of at most `most` characters; empty if it is no text.
pub fn preview(value: &[u8], max_chars: usize) -> String {
    plain_text(value).map(|text| truncate_line("", text, max_chars, false)).unwrap_or_default()
}

/// `lead` and as much of `text` as fits into `most` characters, with an ellipsis where there is more.
fn truncate_line(prefix: &str, text: &str, max_chars: usize, has_more: bool) -> String {
    let available = max_chars.saturating_sub(prefix.chars().count());
    let has_more = has_more || text.chars().nth(available).is_some();
    let char_count = if has_more { available.saturating_sub(1) } else { available };
    let mut line = prefix.to_owned();
    line.extend(text.chars().take(char_count).map(printable));
    if has_more && max_chars > 0 {
        line.push('…');
    }
    line
}

/// What stands for a character in a line: ends of lines and tabs become a space, what cannot be seen the replacement.
fn printable(c: char) -> char {
    match c {
        '\n' | '\r' | '\t' => ' ',
        c if is_invisible(c) => '\u{fffd}',
        c => c,
    }
}

/// `at`, or the beginning of the character that it lies in.
fn char_start(bytes: &[u8], offset: usize) -> usize {
    let is_continuation = |offset: &usize| bytes.get(*offset).is_some_and(|byte| byte & 0xc0 == 0x80);
    (offset.saturating_sub(3)..=offset).rev().find(|offset| !is_continuation(offset)).unwrap_or(offset)
}
