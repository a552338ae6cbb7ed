//! Text and path helpers that the formats share. Edits keep a file's line endings.

use std::ops::Range;

pub(super) fn splice(text: &str, range: Range<usize>, replacement: &str) -> String {
    format!("{}{replacement}{}", &text[..range.start], &text[range.end..])
}

pub(super) fn newline(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

pub(super) fn insert_line(text: &str, at: usize, line: &str) -> String {
    let before = if at == 0 || text[..at].ends_with('\n') { "" } else { newline(text) };
    splice(text, at..at, &format!("{before}{line}{}", newline(text)))
}

/// The line that contains `at`, including its line ending.
pub(super) fn line_at(text: &str, at: usize) -> Range<usize> {
    text[..at].rfind('\n').map_or(0, |end| end + 1)..text[at..].find('\n').map_or(text.len(), |end| at + end + 1)
}

/// Every line with its offset, including its line ending.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.split_inclusive('\n').scan(0, |at, line| {
        *at += line.len();
        Some((*at - line.len(), line))
    })
}

pub(super) fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with(['#', ';'])
}

/// The whitespace and line continuations in front of `at`.
pub(super) fn separator(text: &str, at: usize) -> &str {
    &text[text[..at].trim_end_matches(|c: char| c.is_whitespace() || c == '\\').len()..at]
}

/// Removes a word together with the separator in front of it.
pub(super) fn remove_word(text: &str, word: Range<usize>) -> String {
    splice(text, word.start - separator(text, word.start).len()..word.end, "")
}

/// Whether the value needs no quotes in a unit, an environment file or a shell command.
pub(super) fn is_plain(value: &str) -> bool {
    value.chars().all(|c| c.is_ascii_alphanumeric() || "@%_-+=:,./[]".contains(c))
}

/// The value in double quotes, as systemd and YAML read them.
pub(super) fn double_quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

pub(super) fn is_variable(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

pub(super) fn assignment(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_variable(name))
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

pub(super) fn directory(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

pub(super) fn absolute(directory: &str, path: &str) -> String {
    match path.starts_with('/') {
        true => path.to_owned(),
        false => format!("{}/{}", directory.trim_end_matches('/'), path.trim_start_matches("./")),
    }
}
