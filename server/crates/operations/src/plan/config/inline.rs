//! Finds flags in the text of a file: in `ExecStart=`, in a shell command within it, or in a variable such as
//! `DAEMON_ARGS`. The search ignores the layers of quoting, so a match is only a candidate. `edit` verifies the effect
//! of changing it.

use super::text::{is_comment, is_variable, line_at, separator, splice};
use std::ops::Range;

pub(super) struct Occurrence {
    /// The byte range of the flag's name and value, including their quotes.
    pub span: Range<usize>,
    /// The value without its quotes; `None` for a boolean flag without a value.
    value: Option<Range<usize>>,
}

/// The occurrences of the flag or variable `name` outside comments, last first.
pub(super) fn find(text: &str, name: &str) -> Vec<Occurrence> {
    text.rmatch_indices(name).filter_map(|(at, _)| occurrence(text, at..at + name.len())).collect()
}

fn occurrence(text: &str, name: Range<usize>) -> Option<Occurrence> {
    let (before, after) = (text[..name.start].trim_end_matches('-'), &text[name.end..]);
    let is_boundary = |c: char| c.is_whitespace() || "\"'=\\".contains(c);
    let is_word = before.ends_with(is_boundary) && after.chars().next().is_none_or(is_boundary);
    let has_dashes = before.len() < name.start;
    if !is_word || !(has_dashes || after.starts_with('=')) || is_comment(&text[line_at(text, name.start)]) {
        return None;
    }
    let after_spaces = after.trim_start_matches([' ', '\t']);
    let has_spaced_value = after_spaces.len() < after.len()
        && (after_spaces.starts_with("\\\"") || after_spaces.starts_with(|c: char| !"-\\\r\n".contains(c)));
    let (value, end) = match after.strip_prefix('=').or(has_spaced_value.then_some(after_spaces)) {
        Some(rest) => {
            let (value, end) = value_at(text, text.len() - rest.len());
            (Some(value), end)
        }
        None => (None, name.end),
    };
    let quoted = ['"', '\''].into_iter().any(|quote| {
        text[end..].starts_with(quote) && before.strip_suffix(quote).is_some_and(|t| t.ends_with(char::is_whitespace))
    });
    Some(Occurrence { span: before.len() - usize::from(quoted)..end + usize::from(quoted), value })
}

/// The value that starts at `start`, and the end of its closing quote.
fn value_at(text: &str, start: usize) -> (Range<usize>, usize) {
    let rest = &text[start..];
    for quote in ["\\\"", "\"", "'"] {
        if let Some(length) = rest.strip_prefix(quote).and_then(|inner| inner.find(quote)) {
            let start = start + quote.len();
            return (start..start + length, start + length + quote.len());
        }
    }
    let mut depth = 0;
    let length = rest.find(|c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth <= 0 && (c.is_whitespace() || "\"'\\".contains(c))
    });
    let end = start + length.unwrap_or(rest.len());
    (start..end, end)
}

impl Occurrence {
    /// The variable that supplies the whole value, as in `--name=${NAME}`.
    pub fn variable<'t>(&self, text: &'t str) -> Option<&'t str> {
        let name = text[self.value.clone()?].strip_prefix('$')?.trim_start_matches(['$', '{']).trim_end_matches('}');
        is_variable(name).then_some(name)
    }

    /// Returns `text` with this flag's value replaced by `value`.
    pub fn set(&self, text: &str, value: &str) -> String {
        match &self.value {
            Some(old) => splice(text, old.clone(), value),
            None => splice(text, self.span.end..self.span.end, &format!("={value}")),
        }
    }

    /// Returns `text` with a new flag after this flag. If this flag is on its own line, the new flag also gets its own
    /// line.
    pub fn add_after(&self, text: &str, name: &str, value: &str) -> String {
        let separator =
            Some(separator(text, self.span.start)).filter(|whitespace| whitespace.contains('\n')).unwrap_or(" ");
        splice(text, self.span.end..self.span.end, &format!("{separator}--{name}={value}"))
    }
}
