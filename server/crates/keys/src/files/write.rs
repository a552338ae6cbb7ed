//! Writes key exports record by record. The writer never seeks back, so an export of any size can be streamed.

use super::entry::{EtcdctlKv, RecordEntry};
use super::{FileFormat, KeyRecord};
use quorate_domain::json_u64::JsonU64;
use serde::Serialize;
use std::io::{self, Write};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EtcdctlHeader {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: u64,
    pub raft_term: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("cannot write the file: {0}")]
    Io(#[from] io::Error),
}

pub struct KeyFileWriter<W> {
    out: W,
    format: FileFormat,
    written: u64,
    total_keys: Option<JsonU64>,
}

impl<W: Write> KeyFileWriter<W> {
    /// Starts a file. Only the etcdctl format uses `header`.
    pub fn new(mut out: W, format: FileFormat, header: EtcdctlHeader) -> Result<Self, ExportError> {
        if format == FileFormat::Etcdctl {
            let header = serde_json::to_string(&header).map_err(io::Error::from)?;
            write!(out, "{{\"header\":{header},\"kvs\":[")?;
        }
        Ok(Self { out, format, written: 0, total_keys: None })
    }

    /// Announces the number of records in the first one. NDJSON and YAML have no closing bracket, so an import needs the
    /// number to recognize a truncated file.
    #[must_use]
    pub fn with_total(self, keys: u64) -> Self {
        Self { total_keys: (keys > 1).then_some(JsonU64(keys)), ..self }
    }

    /// Returns the output, so that a streaming caller can take the bytes written so far.
    pub fn output_mut(&mut self) -> &mut W {
        &mut self.out
    }

    pub fn records_written(&self) -> u64 {
        self.written
    }

    pub fn write_record(&mut self, record: &KeyRecord) -> Result<(), ExportError> {
        let separator: &[u8] = match (self.format, self.written) {
            (FileFormat::Json, 0) => b"[\n",
            (FileFormat::Json, _) => b",\n",
            (FileFormat::Etcdctl, 1..) => b",",
            _ => b"",
        };
        self.out.write_all(separator)?;
        match self.format {
            FileFormat::Ndjson => {
                let mut entry = RecordEntry::from_record(record, |_| true);
                entry.total_keys = self.total_keys.take();
                self.write_json(&entry)?;
                self.out.write_all(b"\n")?;
            }
            FileFormat::Json => self.write_json(&RecordEntry::from_record(record, |_| true))?,
            FileFormat::Etcdctl => self.write_json(&EtcdctlKv::from_record(record))?,
            // Concatenated single-item YAML lists form one list.
            FileFormat::Yaml => {
                let mut entry = RecordEntry::from_record(record, round_trips_in_yaml);
                entry.total_keys = self.total_keys.take();
                let list = yaml_serde::to_string(&[entry]).map_err(io::Error::other)?;
                self.out.write_all(list.as_bytes())?;
            }
        }
        self.written += 1;
        Ok(())
    }

    pub fn finish(mut self) -> Result<W, ExportError> {
        match (self.format, self.written) {
            (FileFormat::Json | FileFormat::Yaml, 0) => self.out.write_all(b"[]\n")?,
            (FileFormat::Json, _) => self.out.write_all(b"\n]\n")?,
            (FileFormat::Etcdctl, written) => writeln!(self.out, "],\"count\":{written}}}")?,
            _ => {}
        }
        self.out.flush()?;
        Ok(self.out)
    }

    fn write_json(&mut self, entry: &impl Serialize) -> Result<(), ExportError> {
        serde_json::to_writer(&mut self.out, entry).map_err(io::Error::from)?;
        Ok(())
    }
}

/// Whether `text` round-trips through YAML unchanged. Parsers may convert or reject the byte order mark, Unicode line
/// and paragraph separators, and control characters other than newline and tab.
fn round_trips_in_yaml(text: &str) -> bool {
    let is_unsafe =
        |c: char| (c.is_control() && !matches!(c, '\n' | '\t')) || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}');
    !text.contains(is_unsafe)
}
