//! Reads the plain output of `etcdctl get`: a key line, then a value line. Multi-line values are not delimited, so the
//! user has to confirm that there are none.

use super::ImportError;
use super::read::RecordSink;
use crate::forms::plain_text;
use quorate_domain::keys::{ImportSwitch, MAX_DOCUMENT_BYTES};
use std::io::{BufRead, Read as _};

pub(super) const AMBIGUITY_ADVICE: &str =
    "Plain etcdctl output is ambiguous if a value contains a line break. Use etcdctl get -w json.";

pub(super) fn read(input: impl BufRead, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let mut lines = Lines { input, number: 0, crlf: false };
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
        sink.pair(line, key, value)?;
    }
    Ok(())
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
