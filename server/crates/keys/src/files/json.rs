//! Streams JSON records from lists, range responses and sequences of objects such as NDJSON. This module only finds
//! where each record ends, so that one record is in memory at a time. serde_json parses the record.

use super::ImportError;
use super::fields::{INVALID_RECORD_ERROR, RecordDialect, RecordFields};
use super::input::count_line_breaks;
use super::read::RecordSink;
use super::text::utf8;
use crate::forms::json::parse;
use quorate_domain::keys::{ImportSwitch, MAX_DOCUMENT_BYTES};
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::fmt;
use std::io::BufRead;

/// Reads all records. With `has_wrappers`, a top-level object is a response with a list, and not a record.
pub(super) fn records(
    input: impl BufRead,
    dialect: RecordDialect,
    has_wrappers: bool,
    sink: &mut RecordSink<'_>,
) -> Result<(), ImportError> {
    let mut stream = JsonRecordStream { input, position: Position { line: 1, column: 0 }, dialect };
    while let Some(first) = stream.peek()? {
        match first {
            b'[' => stream.for_each_item(b']', |stream| stream.read_record(sink))?,
            b'{' if has_wrappers => stream.for_each_item(b'}', |stream| stream.read_response_field(sink))?,
            _ => stream.read_record(sink)?,
        }
    }
    Ok(())
}

/// A position in the input: the line number, starting at 1, and the byte offset within that line.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub line: u64,
    pub column: usize,
}

impl Position {
    fn after(self, bytes: &[u8]) -> Self {
        match memchr::memrchr(b'\n', bytes) {
            Some(last) => Self { line: self.line + count_line_breaks(bytes), column: bytes.len() - last - 1 },
            None => Self { column: self.column + bytes.len(), ..self },
        }
    }

    /// Converts an error in the JSON value that begins at this position. serde's type errors quote the input, so they
    /// are replaced.
    pub fn error(self, error: &serde_json::Error) -> ImportError {
        if error.is_data() {
            return ImportError::at(self.line, INVALID_RECORD_ERROR);
        }
        let message = error.to_string();
        let reason = message.split(" at line ").next().unwrap_or_default();
        let location = match error.line() as u64 {
            0 | 1 => format!("column {}", self.column + error.column()),
            line => format!("line {}, column {}", self.line + line - 1, error.column()),
        };
        ImportError::at(self.line, format!("invalid JSON at {location}: {reason}."))
    }
}

struct JsonRecordStream<R> {
    input: R,
    position: Position,
    dialect: RecordDialect,
}

impl<R: BufRead> JsonRecordStream<R> {
    /// Calls `item` for each comma-separated item between the next bracket and `close`.
    fn for_each_item(
        &mut self,
        close: u8,
        mut item: impl FnMut(&mut Self) -> Result<(), ImportError>,
    ) -> Result<(), ImportError> {
        self.skip_byte();
        while self.peek()? != Some(close) {
            item(self)?;
            match self.peek()? {
                Some(b',') => self.skip_byte(),
                Some(next) if next == close => {}
                _ => return Err(self.expected(&format!("`,` or `{}`", char::from(close)))),
            }
        }
        self.skip_byte();
        Ok(())
    }

    fn read_record(&mut self, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
        let (start, bytes) = self.value()?;
        let RecordObject(fields) =
            serde_json::from_str(utf8(&bytes, start.line)?).map_err(|error| start.error(&error))?;
        fields.emit(start.line, self.dialect, sink)
    }

    fn read_response_field(&mut self, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
        let (_, name) = self.value()?;
        if !name.starts_with(b"\"") || self.peek()? != Some(b':') {
            return Err(self.expected("a field name and `:`"));
        }
        self.skip_byte();
        if matches!(&name[..], b"\"kvs\"" | b"\"list\"") && self.peek()? == Some(b'[') {
            return self.for_each_item(b']', |stream| stream.read_record(sink));
        }
        let (start, value) = self.value()?;
        if name == b"\"more\"" && value == b"true" {
            let cause =
                "The response was cut off by a limit (\"more\": true), so the range has more keys than the file.";
            sink.ask(ImportSwitch::Partial, None, cause)?;
        }
        parse(utf8(&value, start.line)?).map_err(|error| start.error(&error))
    }

    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Result<Option<u8>, ImportError> {
        loop {
            let bytes = self.input.fill_buf()?;
            let whitespace_bytes = bytes.len() - bytes.trim_ascii_start().len();
            if whitespace_bytes == 0 {
                return Ok(bytes.first().copied());
            }
            self.position = self.position.after(&bytes[..whitespace_bytes]);
            self.input.consume(whitespace_bytes);
        }
    }

    fn skip_byte(&mut self) {
        self.input.consume(1);
        self.position.column += 1;
    }

    /// Returns the next value unparsed, with its position.
    fn value(&mut self) -> Result<(Position, Vec<u8>), ImportError> {
        self.peek()?;
        let (start, mut text, mut end_finder) = (self.position, Vec::new(), ValueEndFinder::default());
        loop {
            let bytes = self.input.fill_buf()?;
            let (length, ended) = end_finder.find(bytes);
            text.extend_from_slice(&bytes[..length]);
            self.input.consume(length);
            if text.len() as u64 > MAX_DOCUMENT_BYTES {
                // A missing quote or bracket makes the rest of the file look like one record.
                return Err(match parse(&String::from_utf8_lossy(&text)) {
                    Err(error) if !error.is_eof() => start.error(&error),
                    _ => ImportError::at(
                        start.line,
                        format!("the record is larger than {} MiB.", MAX_DOCUMENT_BYTES >> 20),
                    ),
                });
            }
            if ended || length == 0 {
                break;
            }
        }
        if text.is_empty() {
            return Err(self.expected("a value"));
        }
        self.position = start.after(&text);
        Ok((start, text))
    }

    fn expected(&self, expected: &str) -> ImportError {
        ImportError::at(
            self.position.line,
            format!("invalid JSON at column {}: expected {expected}.", self.position.column + 1),
        )
    }
}

/// Returns a JSON value as text. Values other than strings and null keep their original form, so `1.10` stays `1.10`.
pub(super) fn content(json: &str) -> Result<String, serde_json::Error> {
    match json {
        "null" => Ok(String::new()),
        _ if json.starts_with('"') => serde_json::from_str(json),
        _ => Ok(json.to_owned()),
    }
}

#[derive(Default)]
struct RecordObject(RecordFields);

impl<'de> Deserialize<'de> for RecordObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for RecordObject {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            self.0.set(name.as_bytes(), content(value.get()).map_err(A::Error::custom)?.into_bytes());
        }
        Ok(self)
    }
}

#[derive(Default)]
struct ValueEndFinder {
    depth: usize,
    in_string: bool,
    escaped: bool,
}

impl ValueEndFinder {
    /// Returns how many of `bytes` belong to the value, and whether the value ends within `bytes`.
    fn find(&mut self, bytes: &[u8]) -> (usize, bool) {
        for (index, byte) in bytes.iter().enumerate() {
            if self.in_string {
                match byte {
                    _ if self.escaped => self.escaped = false,
                    b'\\' => self.escaped = true,
                    b'"' => {
                        self.in_string = false;
                        if self.depth == 0 {
                            return (index + 1, true);
                        }
                    }
                    _ => {}
                }
                continue;
            }
            match byte {
                b'"' => self.in_string = true,
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth == 1 => return (index + 1, true),
                b'}' | b']' if self.depth > 1 => self.depth -= 1,
                // A number or a literal ends at the next delimiter.
                b'}' | b']' | b',' | b':' if self.depth == 0 => return (index, true),
                _ if self.depth == 0 && byte.is_ascii_whitespace() => return (index, true),
                _ => {}
            }
        }
        (bytes.len(), false)
    }
}
