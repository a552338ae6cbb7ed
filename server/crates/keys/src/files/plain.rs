//! Reads the plain output of `etcdctl get`: a key line, then a value line. Multi-line values are not delimited, so
//! every key line is checked for signs that it continues the previous value.

use super::ImportError;
use super::detect::looks_like_key_name;
use super::read::RecordSink;
use quorate_domain::keys::{MAX_DOCUMENT_BYTES, ParseWarningKind};
use std::io::{BufRead, Read as _};

const AMBIGUITY_ADVICE: &str =
    "Plain etcdctl output is ambiguous if a value contains a line break. Use etcdctl get -w json.";

pub(super) fn read(input: impl BufRead, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let mut lines = Lines { input, number: 0, crlf: false };
    let mut previous: Option<Vec<u8>> = None;
    let (mut keys_are_paths, mut values_are_paths) = (false, true);
    while let Some(key) = lines.next()? {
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
        let value = lines.next()?.ok_or_else(|| ambiguous("the last key has no value line"))?;
        keys_are_paths |= previous.is_none() && key.starts_with(b"/");
        values_are_paths &= value.starts_with(b"/");
        let sorted = previous.as_ref().is_none_or(|previous| *previous < key);
        // Encoded keys and values have no line breaks.
        if sink.report.decode.is_none() {
            let looks_like_key = if keys_are_paths {
                key.starts_with(b"/")
            } else {
                sorted && looks_like_key_name(&String::from_utf8_lossy(&key))
            };
            if !looks_like_key && sink.report.detected {
                return Err(ambiguous("expected a key, but the line may continue the previous value"));
            }
            if !looks_like_key || !sorted {
                let message =
                    format!("the line was read as a key but may continue the previous value. {AMBIGUITY_ADVICE}");
                sink.warn(ParseWarningKind::Ambiguous, Some(line), &message);
            }
        }
        if key.last().is_some_and(u8::is_ascii_whitespace) || value.ends_with(b"\r") {
            let message = "trailing whitespace or a carriage return was kept. Check the line ends of the file.";
            sink.warn(ParseWarningKind::Ambiguous, Some(line), message);
        }
        previous = Some(key.clone());
        sink.pair(line, key, value)?;
    }
    if previous.is_some()
        && sink.report.detected
        && sink.report.decode.is_none()
        && (values_are_paths || !keys_are_paths)
    {
        let message = "The lines were read as alternating keys and values, but the file may be a plain list.";
        sink.warn(ParseWarningKind::Ambiguous, None, message);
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
