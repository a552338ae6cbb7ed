//! Reads an import file: chooses the parser, then decodes, bounds and inspects the records that the parser finds.

use super::fields::RecordDialect;
use super::{ImportError, KeyRecord, assignments, detect, input, json, plain, table, tree, with_record_number, yaml};
use crate::bulk;
use crate::forms::plain_text;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::WINDOWS_1252;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    ImportDecoding, ImportFormat, ImportOptions, Key, MAX_FILE_BYTES, ParseReport, ParseWarning, ParseWarningKind,
};
use std::borrow::Cow;
use std::io::Read;

/// Passes each record of a file to `emit`, in file order. `name` is the file name, which helps to detect the format.
///
/// # Errors
/// The first error in the file, or the first message that `emit` returns. Earlier records have been emitted by then.
pub fn read(
    upload: impl Read,
    name: &str,
    options: ImportOptions,
    mut emit: impl FnMut(KeyRecord) -> Result<(), String>,
) -> Result<ParseReport, ImportError> {
    let (head, text) = input::open(upload)?;
    let report = detect::resolve_options(&head, name, options)?;
    let format = report.format;
    let mut sink = RecordSink {
        emit: &mut emit,
        report,
        records: 0,
        bytes_left: MAX_FILE_BYTES,
        all_values_empty: true,
        all_base64: true,
    };
    match format {
        ImportFormat::Ndjson | ImportFormat::Json => {
            json::records(text, RecordDialect::Quorate, detect::is_wrapped_list(&head), &mut sink)
        }
        ImportFormat::Consul => json::records(text, RecordDialect::Consul, false, &mut sink),
        ImportFormat::Etcdctl => json::records(text, RecordDialect::Etcd, detect::is_range_response(&head), &mut sink),
        ImportFormat::JsonMap => tree::read_json_map(input::decode_utf8(&input::read_document(text)?, 1)?, &mut sink),
        ImportFormat::Yaml => yaml::read(input::decode_utf8(&input::read_document(text)?, 1)?, &mut sink),
        ImportFormat::EtcdctlSimple => plain::read(text, &mut sink),
        ImportFormat::Csv | ImportFormat::Tsv => table::read(text, &head, &mut sink),
        ImportFormat::Env => assignments::parse_env(&sink.text(&input::read_document(text)?), &mut sink),
        ImportFormat::Properties => assignments::parse_properties(&sink.text(&input::read_document(text)?), &mut sink),
    }?;
    Ok(sink.finish())
}

pub(super) struct RecordSink<'a> {
    emit: &'a mut dyn FnMut(KeyRecord) -> Result<(), String>,
    pub report: ParseReport,
    records: u64,
    pub bytes_left: u64,
    all_values_empty: bool,
    all_base64: bool,
}

impl RecordSink<'_> {
    pub fn push(&mut self, line: u64, mut record: KeyRecord) -> Result<(), ImportError> {
        if let Some(decoding) = self.report.decode {
            let invalid = |part| self.invalid(line, &format!("the {part} cannot be decoded as {}.", decoding.as_str()));
            if decoding != ImportDecoding::Base64Values {
                record.key.0 = decode(decoding, &record.key.0).ok_or_else(|| invalid("key"))?;
            }
            record.value = decode(decoding, &record.value).ok_or_else(|| invalid("value"))?;
        }
        let size = (record.key.0.len() + record.value.len()) as u64;
        self.bytes_left = self.bytes_left.checked_sub(size).ok_or_else(|| expansion_error(line))?;
        self.all_values_empty &= record.value.is_empty();
        self.all_base64 = self.all_base64 && is_base64_text(&record.key.0) && STANDARD.decode(&record.value).is_ok();
        if let Some(reason) = bulk::oversize_warning(&record) {
            self.warn(ParseWarningKind::LargeValue, Some(line), &format!("{reason}. {}.", bulk::OVERSIZED_ADVICE));
        }
        record.line = Some(JsonU64(line));
        (self.emit)(record).map_err(|reason| self.invalid(line, &reason))?;
        self.records += 1;
        Ok(())
    }

    pub fn pair(&mut self, line: u64, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Result<(), ImportError> {
        self.push(line, KeyRecord { key: Key(key.into()), value: value.into(), ..KeyRecord::default() })
    }

    /// Creates an error for the next record. Minified JSON has all records on one line, so the message then includes
    /// the record number.
    pub fn invalid(&self, line: u64, reason: &str) -> ImportError {
        let minified = line == 1 && self.records > 0;
        ImportError::at(
            line,
            if minified { with_record_number(self.records + 1, line, reason) } else { reason.to_owned() },
        )
    }

    pub fn warn(&mut self, kind: ParseWarningKind, line: Option<u64>, message: &str) {
        // Each reason for skipping data is reported. For other kinds, the first warning is enough.
        let is_new = |warning: &ParseWarning| {
            warning.kind != kind || (kind == ParseWarningKind::Ignored && !warning.message.ends_with(message))
        };
        if self.report.warnings.iter().all(is_new) {
            let message = ImportError { line, message: message.to_owned() }.to_string();
            self.report.warnings.push(ParseWarning { kind, message });
        }
    }

    /// Decodes text in a format that Excel or Java may have saved in a legacy character set.
    pub fn text<'t>(&mut self, bytes: &'t [u8]) -> Cow<'t, str> {
        std::str::from_utf8(bytes).map(Cow::Borrowed).unwrap_or_else(|_| {
            let message =
                "The file is not UTF-8 and was read as Windows-1252. If characters are wrong, save it as UTF-8.";
            self.warn(ParseWarningKind::Charset, None, message);
            WINDOWS_1252.decode_without_bom_handling(bytes).0
        })
    }

    fn finish(mut self) -> ParseReport {
        if self.records > 0 && self.all_values_empty {
            let message = "The file has no values, like the output of etcdctl get --keys-only. Overwriting existing \
                           keys would erase their values.";
            self.warn(ParseWarningKind::NoValues, None, message);
        }
        if self.records > 0 && self.all_base64 {
            let message = "All keys and values look like base64. To decode them, set Decode to base64 (API: \
                           decode=base64).";
            self.warn(ParseWarningKind::Base64, None, message);
        }
        self.report
    }
}

pub(super) fn expansion_error(line: u64) -> ImportError {
    ImportError::at(line, "aliases or nesting expand the file beyond the size limit. Write the keys out as NDJSON.")
}

/// Whether `encoded` is the base64 form of readable text. Many short words are valid base64, but few decode to text.
pub(super) fn is_base64_text(encoded: &[u8]) -> bool {
    STANDARD.decode(encoded).is_ok_and(|bytes| plain_text(&bytes).is_some_and(|text| !text.is_empty()))
}

/// Removes an encoding. Whitespace is ignored, because `base64` wraps its output.
pub(super) fn decode(decoding: ImportDecoding, encoded: &[u8]) -> Option<Vec<u8>> {
    let without_whitespace: String = std::str::from_utf8(encoded).ok()?.split_ascii_whitespace().collect();
    match decoding {
        ImportDecoding::Base64 | ImportDecoding::Base64Values => STANDARD.decode(without_whitespace).ok(),
        ImportDecoding::Hex => hex::decode(without_whitespace.replace("\\x", "")).ok(),
    }
}
