//! Reads `.env` and Java properties files. Variables are never expanded: the usual libraries would substitute the
//! console's own environment.

use super::read::RecordSink;
use super::{BACKSLASH_ADVICE, ImportError};
use quorate_domain::keys::ParseWarningKind;

/// Numbers the lines of a text with LF, CRLF or CR line ends.
fn lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    (1..).zip(text.lines().flat_map(|line| line.split('\r')))
}

pub(super) fn parse_env(text: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let mut lines = lines(text);
    while let Some((number, line)) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let assignment = line.strip_prefix("export ").unwrap_or(line).split_once('=');
        let (name, rest) = assignment
            .map(|(name, rest)| (name.trim(), rest))
            .filter(|(name, _)| !name.is_empty() && !name.contains(char::is_whitespace))
            .ok_or_else(|| ImportError::at(number, "expected NAME=value. Quote values that span several lines."))?;
        let start = rest.trim_start();
        let resolves_escapes = !sink.report.literal_backslashes;
        let value = if start.starts_with(['"', '\'']) || (resolves_escapes && start.starts_with("\\''")) {
            let text = std::iter::once(start).chain(lines.by_ref().map(|(_, line)| line));
            let (value, has_unusual_escapes) =
                read_quoted_value(text, resolves_escapes).map_err(|reason| ImportError::at(number, reason))?;
            if has_unusual_escapes {
                warn_about_backslash(number, sink);
            }
            value
        } else {
            let comment = [" #", "\t#"].iter().filter_map(|start| rest.find(start)).min();
            let value = rest[..comment.unwrap_or(rest.len())].trim();
            if value.ends_with('\\') && resolves_escapes {
                let message = "a trailing backslash was kept. If the value continues on the next line, put the \
                               value in double quotes.";
                sink.warn(ParseWarningKind::Ambiguous, Some(number), message);
            } else if value.contains("\\ ")
                || value.contains("\\'")
                || (value.ends_with(['"', '\'']) && !value.contains(' '))
            {
                let message =
                    "quotes and backslashes in an unquoted value were kept, although a shell would remove them.";
                sink.warn(ParseWarningKind::Ambiguous, Some(number), message);
            }
            value.to_owned()
        };
        sink.pair(number, name, value)?;
    }
    Ok(())
}

/// Reads a value of adjacent quoted, escaped and plain pieces, as a shell does. Also returns whether the value has
/// unusual escapes, as a Windows path does.
fn read_quoted_value<'a>(
    lines: impl Iterator<Item = &'a str>,
    resolves_escapes: bool,
) -> Result<(String, bool), &'static str> {
    const UNEXPECTED_TEXT: &str = "unexpected text after the closing quote.";
    let mut value = String::new();
    let mut has_unusual_escapes = false;
    let mut open_quote = None;
    let mut last_quote = None;
    let mut after_plain_word = false;

    'lines: for line in lines {
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            match (open_quote, c) {
                // In `"{"a":1}"` or `'it's'`, the inner quotes lack their escapes. A shell would silently drop them.
                (None, '"' | '\'') if after_plain_word && last_quote == Some(c) => return Err(UNEXPECTED_TEXT),
                (None, '"' | '\'') => open_quote = Some(c),
                (None, '\\') => {
                    let Some(escaped) = chars.next() else { continue 'lines };
                    value.push(escaped);
                    after_plain_word = false;
                }
                (None, '#') if !after_plain_word => break,
                (None, _) if c.is_whitespace() => match chars.as_str().trim_start().chars().next() {
                    None | Some('#') => break,
                    Some(_) => return Err(UNEXPECTED_TEXT),
                },
                (None, ';' | ',') if chars.as_str().trim().is_empty() => return Err(UNEXPECTED_TEXT),
                (None, _) => {
                    value.push(c);
                    after_plain_word = c.is_alphanumeric();
                }
                (Some(quote), _) if c == quote => {
                    last_quote = open_quote.take();
                    after_plain_word = false;
                }
                (Some('"'), '\\') if resolves_escapes => {
                    // As in a shell and in systemd, a backslash at the end of a line joins the next line.
                    let Some(escaped) = chars.next() else { continue 'lines };
                    has_unusual_escapes |= !matches!(escaped, 'n' | 'r' | '"' | '\\' | '$');
                    match escaped {
                        '"' | '\\' | '$' => value.push(escaped),
                        'n' | 'r' | 't' => value.push(unescape_char(escaped)),
                        _ => value.extend(['\\', escaped]),
                    }
                }
                (Some(_), _) => value.push(c),
            }
        }

        if open_quote.is_none() {
            return Ok((value, has_unusual_escapes));
        }
        value.push('\n');
    }
    Err("the value has no closing quote.")
}

pub(super) fn parse_properties(text: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    const WHITESPACE: [char; 3] = [' ', '\t', '\u{c}'];
    let resolves_escapes = !sink.report.literal_backslashes;
    let is_continued = |line: &str| resolves_escapes && (line.len() - line.trim_end_matches('\\').len()) % 2 == 1;
    let mut lines = lines(text).map(|(number, line)| (number, line.trim_start_matches(WHITESPACE)));
    while let Some((number, mut last)) = lines.next() {
        if last.is_empty() || last.starts_with(['#', '!']) {
            continue;
        }
        let mut line = last.to_owned();
        while is_continued(last) {
            line.pop();
            last = lines.next().map_or("", |(_, next)| next);
            line.push_str(last);
        }
        let mut escaped = false;
        let separator = line.find(|c: char| {
            let is_separator = !escaped && (c == '=' || c == ':' || WHITESPACE.contains(&c));
            escaped = resolves_escapes && !escaped && c == '\\';
            is_separator
        });
        // Java would read a line without a separator as a key, but such a line is more often a stray part of a value.
        let (name, rest) = line.split_at(separator.ok_or_else(|| ImportError::at(number, "expected name=value."))?);
        let rest = rest.trim_start_matches(WHITESPACE);
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(WHITESPACE);
        if sink.report.detected && value.starts_with('"') && value.ends_with('"') {
            let message = "quotes are part of the value in a properties file. To remove them, select the format env.";
            sink.warn(ParseWarningKind::Ambiguous, Some(number), message);
        }
        if sink.report.detected && (value.contains(" #") || value.contains("\t#")) {
            let message = "text after # is part of the value in a properties file. If it is a comment, select the \
                           format env.";
            sink.warn(ParseWarningKind::Ambiguous, Some(number), message);
        }
        let (name, value) = (unescape(name, number, sink)?, unescape(value, number, sink)?);
        sink.pair(number, name, value)?;
    }
    Ok(())
}

/// Resolves Java's escape sequences. A `\uXXXX` is a UTF-16 code unit, so two of them can form one character.
fn unescape(text: &str, line: u64, sink: &mut RecordSink<'_>) -> Result<String, ImportError> {
    if sink.report.literal_backslashes || !text.contains('\\') {
        return Ok(text.to_owned());
    }
    let invalid = || ImportError::at(line, format!("invalid \\uXXXX escape sequence. {BACKSLASH_ADVICE}"));
    let (mut units, mut chars) = (Vec::new(), text.chars());
    while let Some(mut c) = chars.next() {
        if c == '\\' {
            c = chars.next().unwrap_or(c);
            if c == 'u' {
                let digits = chars.as_str().get(..4).ok_or_else(invalid)?;
                units.push(u16::from_str_radix(digits, 16).map_err(|_| invalid())?);
                chars.nth(3);
                continue;
            }
            if c.is_alphanumeric() && !matches!(c, 'n' | 'r') {
                warn_about_backslash(line, sink);
            }
            c = unescape_char(c);
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| invalid())
}

fn unescape_char(c: char) -> char {
    match c {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'f' => '\u{c}',
        other => other,
    }
}

fn warn_about_backslash(line: u64, sink: &mut RecordSink<'_>) {
    let message = format!("backslashes were read as escape sequences. {BACKSLASH_ADVICE}");
    sink.warn(ParseWarningKind::Backslash, Some(line), &message);
}
