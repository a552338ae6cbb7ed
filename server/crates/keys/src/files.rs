//! Export and import files. No export format loses a byte. A reader stops where a file has two plausible readings,
//! bounds its memory, and reports errors and warnings by line number without quoting the file.

mod assignments;
mod cells;
mod detect;
mod entry;
mod fields;
mod input;
mod json;
mod plain;
mod read;
mod table;
mod text;
mod tree;
mod v2;
mod write;
mod yaml;

pub(crate) use entry::parse_stored_record;
pub use read::read;
pub use write::{EtcdctlHeader, ExportError, KeyFileWriter};

use quorate_domain::ids::LeaseId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ImportSwitch, Key};
use quorate_domain::reading::Reading;
use quorate_etcd::Pair;
use std::str::FromStr;
use std::{fmt, io};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// One JSON object per line: `{"key": …, "value": …}`, with `value_base64` if the value is not UTF-8.
    Ndjson,
    /// A JSON array of the objects that `Ndjson` writes.
    Json,
    /// A YAML list of the objects that `Ndjson` writes.
    Yaml,
    /// The output of `etcdctl get -w json`, with keys and values in base64.
    Etcdctl,
}

impl FileFormat {
    /// All formats, in display order.
    pub const ALL: [FileFormat; 4] = [FileFormat::Ndjson, FileFormat::Json, FileFormat::Yaml, FileFormat::Etcdctl];

    pub fn as_str(self) -> &'static str {
        match self {
            FileFormat::Ndjson => "ndjson",
            FileFormat::Json => "json",
            FileFormat::Yaml => "yaml",
            FileFormat::Etcdctl => "etcdctl",
        }
    }

    /// The file name extension, without the dot.
    pub fn extension(self) -> &'static str {
        match self {
            FileFormat::Ndjson => "ndjson",
            FileFormat::Json | FileFormat::Etcdctl => "json",
            FileFormat::Yaml => "yaml",
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            FileFormat::Ndjson => "application/x-ndjson",
            FileFormat::Json | FileFormat::Etcdctl => "application/json",
            FileFormat::Yaml => "application/yaml",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Choose one of the formats ndjson, json, yaml and etcdctl")]
pub struct UnknownFormat;

impl FromStr for FileFormat {
    type Err = UnknownFormat;

    fn from_str(text: &str) -> Result<Self, UnknownFormat> {
        FileFormat::ALL.into_iter().find(|format| format.as_str() == text).ok_or(UnknownFormat)
    }
}

/// A key-value pair in a file, with the metadata that the file has. Does not implement `Debug`, because the value may
/// be a secret.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct KeyRecord {
    pub key: Key,
    pub value: Vec<u8>,
    pub lease: Option<LeaseId>,
    pub create_revision: Option<JsonU64>,
    pub mod_revision: Option<JsonU64>,
    pub version: Option<JsonU64>,
    /// The line where the record started in the uploaded file. Only files stored by the console include it.
    pub line: Option<JsonU64>,
}

impl From<Pair> for KeyRecord {
    fn from(pair: Pair) -> Self {
        let positive = |number: i64| u64::try_from(number).ok().filter(|number| *number > 0).map(JsonU64);
        Self {
            key: Key(pair.key),
            value: pair.value,
            lease: (pair.lease != 0).then(|| LeaseId(pair.lease.cast_unsigned())),
            create_revision: positive(pair.create_revision),
            mod_revision: positive(pair.mod_revision),
            version: positive(pair.version),
            line: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ImportError {
    /// The line, from 1, unless the error concerns the whole file.
    pub line: Option<u64>,
    /// The cause and the remedy. Never quotes the file.
    pub message: String,
    /// The readings that would get past the error.
    pub readings: Vec<Reading>,
}

impl ImportError {
    fn at(line: u64, message: impl Into<String>) -> Self {
        Self { line: Some(line), ..Self::file(message) }
    }

    fn file(message: impl Into<String>) -> Self {
        Self { line: None, message: message.into(), readings: Vec::new() }
    }

    fn offering(mut self, readings: impl IntoIterator<Item = Reading>) -> Self {
        self.readings.extend(readings);
        self
    }

    /// Offers to read the backslashes that caused the error as text.
    fn offering_literal_backslashes(self) -> Self {
        self.offering(ImportSwitch::LiteralBackslashes.reading(true))
    }
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "Line {line}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl From<io::Error> for ImportError {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Self::file(format!("Cannot read the file: {error}.")))
    }
}

/// Prefixes `reason` with the record's `number`, unless that equals its `line` number.
pub fn with_record_number(number: u64, line: u64, reason: &str) -> String {
    if number == line { reason.to_owned() } else { format!("record {number}: {reason}") }
}

#[cfg(test)]
mod tests;
