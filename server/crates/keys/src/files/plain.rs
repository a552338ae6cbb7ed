//! Reads the plain output of `etcdctl get`: a key line, then a value line. Multi-line values are not delimited, so
//! every key line is checked for signs that it continues the previous value.

use super::ImportError;
use super::detect::looks_like_key_name;
use super::read::RecordSink;
use crate::forms::plain_text;
use quorate_domain::keys::{ImportSwitch, MAX_DOCUMENT_BYTES};
use std::io::{BufRead, Read as _};

const AMBIGUITY_ADVICE: &str =
    "Plain etcdctl output is ambiguous if a value contains a line break. Use etcdctl get -w json.";

pub(super) fn read(input: impl BufRead, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let mut lines = Lines { input, number: 0, crlf: false };
    let mut previous: Option<Vec<u8>> = None;
    let (mut keys_are_paths, mut values_look_like_keys) = (false, true);
    while let Some(mut key) = lines.next()? {
        let line = lines.number;
        let ambiguous = |reason: &str| ImportError::at(line, format!("{reason}. {AMBIGUITY_ADVICE}"));
        if key.trim_ascii().is_empty() {
            while let Some(rest) = lines.next()? {
                if !rest.trim_ascii().is_empty() {
                    return Err(ambiguous("expected a key but found an empty line"));
                }
            }
            break;
        }
        let mut value = lines.next()?.ok_or_else(|| ambiguous("the last key has no value line"))?;
        let has_stray_return = value.ends_with(b"\r") && plain_text(value.trim_ascii_end()).is_some();
        let cause = "the key ends with whitespace, or its value with a carriage return.";
        if (has_stray_return || key.last().is_some_and(u8::is_ascii_whitespace))
            && sink.ask(ImportSwitch::TrimSpaces, Some(line), cause)?
        {
            key.truncate(key.trim_ascii_end().len());
            value.pop_if(|_| has_stray_return);
        }
        keys_are_paths |= previous.is_none() && key.starts_with(b"/");
        values_look_like_keys &= looks_like_key(&value, keys_are_paths);
        let sorted = previous.as_ref().is_none_or(|previous| *previous < key);
        // Encoded keys and values have no line breaks.
        if sink.report.decode.is_none() {
            let looks_like_key = looks_like_key(&key, keys_are_paths) && (keys_are_paths || sorted);
            if !looks_like_key && sink.report.detected && sink.answer(ImportSwitch::LinePairs) != Some(true) {
                return Err(ambiguous("expected a key, but the line may continue the previous value"));
            }
            if !looks_like_key || !sorted {
                let cause = format!("the line may be a key, or continue the previous value. {AMBIGUITY_ADVICE}");
                sink.ask(ImportSwitch::LinePairs, Some(line), &cause)?;
            }
        }
        previous = Some(key.clone());
        sink.pair(line, key, value)?;
    }
    if previous.is_some() && sink.report.detected && sink.report.decode.is_none() && values_look_like_keys {
        let cause = "The lines may be alternating keys and values, or a list of keys without values.";
        sink.ask(ImportSwitch::LinePairs, None, cause)?;
    }
    Ok(())
}

fn looks_like_key(line: &[u8], keys_are_paths: bool) -> bool {
    if keys_are_paths { line.starts_with(b"/") } else { std::str::from_utf8(line).is_ok_and(looks_like_key_name) }
}

struct Lines<R> {
    input: R,
    number: u64,
    /// Whether the file has CRLF line endings. This is detected only on key lines, because a value in a file with LF
    /// line endings can end with a carriage return.
    crlf: bool,
}

impl<R: BufRead> Lines<R> {
    fn next(&mut self) -> Result<Option<Vec<u8>>, ImportError> {
        let mut line = Vec::new();
        if self.input.by_ref().take(MAX_DOCUMENT_BYTES + 1).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        self.number += 1;
        if line.len() as u64 > MAX_DOCUMENT_BYTES {
            return Err(ImportError::at(
                self.number,
                format!("the line is longer than {} MiB.", MAX_DOCUMENT_BYTES >> 20),
            ));
        }
        if self.number % 2 == 1 {
            self.crlf |= line.ends_with(b"\r\n");
        }
        line.pop_if(|last| *last == b'\n');
        line.pop_if(|last| self.crlf && *last == b'\r');
        Ok(Some(line))
    }
}
