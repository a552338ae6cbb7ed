//! Reads `.env` and Java properties files. Variables are never expanded: the usual libraries would substitute the
//! console's own environment.

use super::ImportError;
use super::read::{BACKSLASH_CAUSE, RecordSink, UNQUOTED_CAUSE, is_hash_word};
use quorate_domain::keys::{ImportFormat, ImportSwitch};

/// Numbers the lines of a text with LF, CRLF or CR line ends.
fn lines(text: &str) -> impl Iterator<Item = (u64, &str)> {
    (1..).zip(text.lines().flat_map(|line| line.split('\r')))
}

pub(super) fn parse_env(text: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let resolves_escapes = !sink.report.literal_backslashes;
    let mut lines = lines(text).peekable();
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
        let value = if start.starts_with(['"', '\'']) || (resolves_escapes && start.starts_with("\\''")) {
            let text = std::iter::once(start).chain(lines.by_ref().map(|(_, line)| line));
            let (value, escaped_text) = read_quoted_value(text, resolves_escapes).map_err(|reason| {
                let error = ImportError::at(number, reason);
                if resolves_escapes && start.contains("\\\"") { error.offering_literal_backslashes() } else { error }
            })?;
            // Unknown escape sequences are kept, so without a known one both readings give the same value.
            let readings_differ = escapes(&escaped_text).any(|(c, _)| "nrt\"\\$\n".contains(c));
            if readings_differ && escapes_letter(&escaped_text) {
                sink.ask(ImportSwitch::LiteralBackslashes, Some(number), BACKSLASH_CAUSE)?;
            }
            value
        } else {
            let mut value = without_comment(rest).trim().to_owned();
            if value.is_empty() && is_hash_word(rest) {
                sink.ask(ImportSwitch::EmptyValues, Some(number), UNQUOTED_CAUSE)?;
            }
            let cause = "a trailing backslash may continue the value on the next line, or be part of the value.";
            while value.ends_with('\\')
                && lines.peek().is_some_and(|(_, next)| !next.trim().is_empty())
                && !sink.ask(ImportSwitch::LiteralBackslashes, Some(number), cause)?
            {
                value.pop();
                value.extend(lines.next().map(|(_, next)| without_comment(next).trim_end()));
            }
            let has_escapes = resolves_escapes && (value.contains("\\ ") || value.contains("\\'"));
            let is_quoted = has_escapes || (value.ends_with(['"', '\'']) && !value.contains(' '));
            let cause = "a shell would remove the quotes or backslashes in this value, but other programs keep them.";
            match is_quoted.then(|| read_quoted_value(std::iter::once(value.as_str()), resolves_escapes)) {
                Some(Ok((word, _))) if !sink.ask(ImportSwitch::LiteralQuotes, Some(number), cause)? => word,
                _ => value,
            }
        };
        sink.pair(number, name, value)?;
    }
    Ok(())
}

fn without_comment(text: &str) -> &str {
    &text[..[" #", "\t#"].iter().filter_map(|start| text.find(start)).min().unwrap_or(text.len())]
}

/// The character after each backslash, with the text that follows that character.
fn escapes(mut text: &str) -> impl Iterator<Item = (char, &str)> {
    std::iter::from_fn(move || {
        let mut chars = text.split_once('\\')?.1.chars();
        let escaped = chars.next()?;
        text = chars.as_str();
        Some((escaped, text))
    })
}

/// Whether a backslash precedes a letter or digit, as in `C:\new` or `CORP\nina`. Only the author knows whether that is
/// an escape sequence, unless it is a complete `\uXXXX`.
fn escapes_letter(text: &str) -> bool {
    let is_code = |rest: &str| rest.get(..4).is_some_and(|code| code.bytes().all(|digit| digit.is_ascii_hexdigit()));
    escapes(text).any(|(c, rest)| c.is_alphanumeric() && !(c == 'u' && is_code(rest)))
}

/// Reads a value of adjacent quoted, escaped and plain pieces, as a shell does. Also returns the source text of the
/// pieces in which escape sequences were resolved.
fn read_quoted_value<'a>(
    lines: impl Iterator<Item = &'a str>,
    resolves_escapes: bool,
) -> Result<(String, String), &'static str> {
    const UNEXPECTED_TEXT: &str = "unexpected text after the closing quote.";
    let (mut value, mut escaped_text) = (String::new(), String::new());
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
                    let escaped = chars.next();
                    escaped_text.extend(['\\', escaped.unwrap_or('\n')]);
                    let Some(escaped) = escaped else { continue 'lines };
                    match escaped {
                        '"' | '\\' | '$' => value.push(escaped),
                        'n' | 'r' | 't' => value.push(unescape_char(escaped)),
                        _ => value.extend(['\\', escaped]),
                    }
                }
                (Some(quote), _) => {
                    value.push(c);
                    escaped_text.extend((quote == '"' && resolves_escapes).then_some(c));
                }
            }
        }

        if open_quote.is_none() {
            return Ok((value, escaped_text));
        }
        value.push('\n');
    }
    Err("the value has no closing quote.")
}

/// `java-properties` 2.0 refuses surrogate pairs and a comment such as `# C:\users`, and silently drops a last line that
/// ends in a backslash. It also hides the source text, which shows whether a backslash may belong to a path.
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
        let ends_with_drive = last.ends_with(":\\");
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
        let is_quoted = value.len() > 1 && ['"', '\''].iter().any(|q| value.starts_with(*q) && value.ends_with(*q));
        if !sink.format_is_stated && (is_quoted || without_comment(value) != value) {
            let cause = "quotes and text after # are part of a value in a properties file, but not in a .env file.";
            return Err(ImportError::at(number, cause)
                .offering([ImportFormat::Properties.reading(), ImportFormat::Env.reading()]));
        }
        if !resolves_escapes {
            sink.pair(number, name, value)?;
            continue;
        }
        let (unescaped_name, unescaped_value) = (unescape(name, number)?, unescape(value, number)?);
        if ends_with_drive || escapes_letter(name) || escapes_letter(value) {
            sink.ask(ImportSwitch::LiteralBackslashes, Some(number), BACKSLASH_CAUSE)?;
        }
        sink.pair(number, unescaped_name, unescaped_value)?;
    }
    Ok(())
}

/// Resolves Java's escape sequences. A `\uXXXX` is a UTF-16 code unit, so two of them can form one character.
fn unescape(text: &str, line: u64) -> Result<String, ImportError> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    let invalid = || ImportError::at(line, "invalid \\uXXXX escape sequence.").offering_literal_backslashes();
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
