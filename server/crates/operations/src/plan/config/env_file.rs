//! Environment files, as `EnvironmentFile=` in systemd.exec(5) defines them. They are not shell scripts: there is no
//! `export`, no variable expansion and no comment after a value.

use super::text::{double_quoted, insert_line, is_comment, is_plain, line_at, newline, splice};
use std::ops::Range;

pub(super) struct Assignment<'t> {
    /// The text before `=`. systemd ignores the line if this is not a valid name.
    pub name: &'t str,
    pub value: String,
    /// The byte range of the raw value, including its quotes.
    pub raw: Range<usize>,
    /// The byte range of all lines of the assignment.
    pub lines: Range<usize>,
}

pub(super) fn parse(text: &str) -> Vec<Assignment<'_>> {
    let (mut assignments, mut at) = (Vec::new(), 0);
    while at < text.len() {
        let mut lines = line_at(text, at);
        let line = &text[lines.clone()];
        if let Some((name, _)) = line.split_once('=').filter(|_| !is_comment(line)) {
            let start = at + name.len() + 1;
            let (value, length) = value(&text[start..]);
            lines.end = line_at(text, start + length).end;
            assignments.push(Assignment { name: name.trim(), value, raw: start..start + length, lines: lines.clone() });
        }
        at = lines.end;
    }
    assignments
}

/// Whether the line before offset `at` is a comment that ends in a backslash. Before systemd 254, such a comment also
/// hides the line at `at`.
pub(super) fn follows_continued_comment(text: &str, at: usize) -> bool {
    let Some(before) = text[..at].strip_suffix('\n') else { return false };
    let line = before.rsplit_once('\n').map_or(before, |(_, line)| line);
    is_comment(line) && (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

/// Returns a line break to insert at `at` if the preceding comment ends in a backslash, and otherwise an empty string.
/// Without this blank line, systemd before 254 would read the line at `at` as part of the comment.
fn blank_line_after_comment(text: &str, at: usize) -> &'static str {
    if follows_continued_comment(text, at) { newline(text) } else { "" }
}

/// The value at the start of `text`, and its length as written.
fn value(text: &str) -> (String, usize) {
    let (mut value, mut trimmed_length, mut end) = (String::new(), 0, text.len());
    // Quotes are ordinary characters once an unquoted part has begun.
    let (mut quote, mut unquoted) = (None, false);
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (None, '\n' | '\r') => {
                end = at;
                break;
            }
            (None, ' ' | '\t') => {
                value.extend(unquoted.then_some(c));
                continue;
            }
            (None, '\'' | '"') if !unquoted => quote = Some(c),
            (Some(open), _) if c == open => quote = None,
            (None, '\\') => {
                unquoted = true;
                value.extend(chars.next().map(|(_, c)| c).filter(|c| !matches!(c, '\n' | '\r')));
            }
            (Some('"'), '\\') => match chars.next() {
                Some((_, c @ ('"' | '\\' | '`' | '$'))) => value.push(c),
                Some((_, '\n')) | None => {}
                Some((_, c)) => value.extend(['\\', c]),
            },
            _ => {
                unquoted |= quote.is_none();
                value.push(c);
            }
        }
        trimmed_length = value.len();
    }
    value.truncate(trimmed_length);
    (value, end)
}

/// Changes the last assignment of `name` and keeps its quoting style. If there is none, appends an assignment in the
/// style of the file's last assignment.
pub(super) fn set(text: &str, name: &str, value: &str) -> String {
    let assignments = parse(text);
    let format_value = |template: Option<&Assignment>| match template
        .map(|template| text[template.raw.clone()].trim_start().chars().next())
    {
        Some(Some('\'')) if !value.contains('\'') => format!("'{value}'"),
        Some(first) if first != Some('"') && is_plain(value) => value.to_owned(),
        _ => double_quoted(value),
    };
    let (edited, at) = match assignments.iter().rfind(|assignment| assignment.name == name) {
        Some(old) => (splice(text, old.raw.clone(), &format_value(Some(old))), old.lines.start),
        None => {
            let line = format!("{name}={}", format_value(assignments.last()));
            let edited = insert_line(text, text.len(), &line);
            let at = edited.len() - line.len() - newline(text).len();
            (edited, at)
        }
    };
    splice(&edited, at..at, blank_line_after_comment(&edited, at))
}

/// Removes every assignment of `name`.
pub(super) fn unset(text: &str, name: &str) -> String {
    let assignments = parse(text).into_iter().rev().filter(|assignment| assignment.name == name);
    assignments.fold(text.to_owned(), |text, assignment| {
        let replacement = blank_line_after_comment(&text, assignment.lines.start);
        splice(&text, assignment.lines, replacement)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_quotes_escapes_and_continuations_like_systemd() {
        for (text, expected) in [
            ("A=plain  \n", "plain"),
            ("  A = spaced out\n", "spaced out"),
            ("A=\"a \\\"b\\\" \\$c \\d\"", "a \"b\" $c \\d"),
            ("A='a\\b\nc'\n", "a\\b\nc"),
            ("A=a,\\\nb\n", "a,b"),
            ("A=\"a,\\\nb\"\n", "a,b"),
            ("A=a\"b\"\n", "a\"b\""),
            ("A=\"a\" # note\n", "a# note"),
            ("A=$B\r\n", "$B"),
            ("#A=1\n;A=2\nA=\n", ""),
        ] {
            let parsed: Vec<(&str, String)> = parse(text).into_iter().map(|a| (a.name, a.value)).collect();
            assert_eq!(parsed, [("A", expected.to_owned())], "{text}");
        }
    }

    #[test]
    fn edited_assignment_is_separated_from_a_comment_that_ends_in_a_backslash() {
        let text = "#A=a,\\\nB=1\nC=2\n";
        let hidden: Vec<bool> = parse(text).iter().map(|a| follows_continued_comment(text, a.lines.start)).collect();
        assert_eq!(hidden, [true, false]);
        assert_eq!(set(text, "B", "x"), "#A=a,\\\n\nB=x\nC=2\n");
        assert_eq!(unset(text, "B"), "#A=a,\\\n\nC=2\n");
        assert_eq!(set("# a \\", "B", "x"), "# a \\\n\nB=\"x\"\n");
        assert_eq!(set("# a \\\\\n", "B", "x"), "# a \\\\\nB=\"x\"\n");
    }

    #[test]
    fn an_edit_keeps_quotes_comments_and_line_endings() {
        let text = "# c\r\nA='1'\r\nB=\"2,\\\n3\"\r\nC=4";
        assert_eq!(set(text, "A", "x"), "# c\r\nA='x'\r\nB=\"2,\\\n3\"\r\nC=4");
        assert_eq!(set(text, "B", "x"), "# c\r\nA='1'\r\nB=\"x\"\r\nC=4");
        assert_eq!(set(text, "C", "x y"), "# c\r\nA='1'\r\nB=\"2,\\\n3\"\r\nC=\"x y\"");
        assert_eq!(set(text, "D", "x"), format!("{text}\r\nD=x\r\n"));
        assert_eq!(unset(text, "B"), "# c\r\nA='1'\r\nC=4");
    }
}
