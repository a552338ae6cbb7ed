//! Reads an import file: chooses the parser, then decodes, bounds and inspects the records that the parser finds.

use super::fields::RecordDialect;
use super::input::{Input, read_document};
use super::text::{self, utf8};
use super::{ImportError, KeyRecord, assignments, detect, input, json, plain, table, tree, with_record_number, yaml};
use crate::bulk;
use crate::forms::plain_text;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::UTF_8;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    ImportDecoding, ImportFormat, ImportOptions, ImportSwitch, Key, MAX_FILE_BYTES, ParseReport, ParseWarning,
    ParseWarningKind,
};
use quorate_domain::reading::Reading;
use std::collections::BTreeMap;
use std::io::Read;

pub(super) const BACKSLASH_CAUSE: &str =
    "a backslash may begin an escape sequence, or be part of the value, as in a Windows path.";
pub(super) const UNQUOTED_CAUSE: &str =
    "the value is empty, because an unquoted # begins a comment, or & an anchor. Quote the value to keep that text.";
/// The characters that JSON and YAML write as a backslash and a letter.
const ESCAPED: [(u8, u8); 8] =
    [(b'\n', b'n'), (b'\r', b'r'), (b'\t', b't'), (8, b'b'), (12, b'f'), (7, b'a'), (11, b'v'), (27, b'e')];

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
    let mut has_bom = false;
    let input = input::open(upload, options.encoding.as_deref(), &mut has_bom);
    input.and_then(|input| parse(input, name, options, &mut emit)).map_err(|mut error| {
        // A byte order mark takes precedence, so naming an encoding would change nothing.
        error.readings.retain(|reading| !has_bom || reading.parameter != text::PARAMETER);
        error
    })
}

fn parse(
    Input { head: head_bytes, text, encoding }: Input<'_>,
    name: &str,
    options: ImportOptions,
    emit: &mut dyn FnMut(KeyRecord) -> Result<(), String>,
) -> Result<ParseReport, ImportError> {
    // Only detection sees replacement characters.
    let head = String::from_utf8_lossy(&head_bytes);
    detect::refuse_unsupported(&head)?;
    let report = detect::resolve_options(&head, name, &options);
    let may_be_binary = report.as_ref().is_ok_and(|report| report.format == ImportFormat::EtcdctlSimple);
    if options.encoding.is_none() {
        text::refuse_nul(if may_be_binary { head.lines().next().unwrap_or_default() } else { &head })?;
    }
    if report.is_err() {
        // The head can end within a character.
        utf8(&head_bytes[..memchr::memrchr(b'\n', &head_bytes).unwrap_or_default()], 1)?;
    }
    let report = ParseReport { encoding: (encoding != UTF_8).then(|| encoding.name().to_owned()), ..report? };
    let format = report.format;
    let mut sink = RecordSink {
        emit,
        format_is_stated: !report.detected || detect::extension(name) == format.as_str(),
        report,
        switches: options.switches,
        records: 0,
        announced_records: 0,
        bytes_left: MAX_FILE_BYTES,
        all_values_empty: true,
        may_be_base64: options.decode.is_none() && !matches!(format, ImportFormat::Etcdctl | ImportFormat::Consul),
    };
    match format {
        ImportFormat::Ndjson | ImportFormat::Json => {
            json::records(text, RecordDialect::Quorate, detect::is_wrapped_list(&head), &mut sink)
        }
        ImportFormat::Consul => json::records(text, RecordDialect::Consul, false, &mut sink),
        ImportFormat::Etcdctl => json::records(text, RecordDialect::Etcd, detect::is_range_response(&head), &mut sink),
        ImportFormat::JsonMap => tree::read_json_map(utf8(&read_document(text)?, 1)?, &mut sink),
        ImportFormat::Yaml => yaml::read(utf8(&read_document(text)?, 1)?, &mut sink),
        ImportFormat::EtcdctlSimple => plain::read(text, &mut sink),
        ImportFormat::Csv | ImportFormat::Tsv => table::read(text, &head, &mut sink),
        ImportFormat::Env => assignments::parse_env(utf8(&read_document(text)?, 1)?, &mut sink),
        ImportFormat::Properties => assignments::parse_properties(utf8(&read_document(text)?, 1)?, &mut sink),
    }?;
    sink.finish()
}

pub(super) struct RecordSink<'a> {
    emit: &'a mut dyn FnMut(KeyRecord) -> Result<(), String>,
    pub report: ParseReport,
    /// The user selected the format, or the file's extension names it.
    pub format_is_stated: bool,
    switches: BTreeMap<ImportSwitch, bool>,
    records: u64,
    /// The number of records that an export says it has.
    pub announced_records: u64,
    pub bytes_left: u64,
    all_values_empty: bool,
    may_be_base64: bool,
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
        let has_escapes = matches!(
            self.report.format,
            ImportFormat::Json | ImportFormat::Ndjson | ImportFormat::JsonMap | ImportFormat::Yaml
        );
        // A record with a revision was written by a program.
        if has_escapes
            && record.mod_revision.is_none()
            && let Some(path) = unescaped_windows_path(&record.value)
            && self.ask(ImportSwitch::LiteralBackslashes, Some(line), BACKSLASH_CAUSE)?
        {
            record.value = path;
        }
        let size = (record.key.0.len() + record.value.len()) as u64;
        self.bytes_left = self.bytes_left.checked_sub(size).ok_or_else(|| expansion_error(line))?;
        self.all_values_empty &= record.value.is_empty();
        self.may_be_base64 =
            self.may_be_base64 && is_base64_text(&record.key.0) && STANDARD.decode(&record.value).is_ok();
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

    /// The user's answer, if there is one.
    pub fn answer(&self, switch: ImportSwitch) -> Option<bool> {
        self.switches.get(&switch).copied()
    }

    /// Returns the user's answer to a question that the file raises.
    ///
    /// # Errors
    /// `cause` with the possible readings, until the user has selected one.
    pub fn ask(&self, switch: ImportSwitch, line: Option<u64>, cause: &str) -> Result<bool, ImportError> {
        self.answer(switch).filter(|answer| switch.reading(*answer).is_some()).ok_or_else(|| {
            let readings = [true, false].into_iter().filter_map(|answer| switch.reading(answer));
            ImportError { line, ..ImportError::file(cause) }.offering(readings)
        })
    }

    /// Reports a skipped part or a large value. A doubt about the meaning of the file belongs in `ask`.
    pub fn warn(&mut self, kind: ParseWarningKind, line: Option<u64>, message: &str) {
        // Each reason for skipping data is reported. For other kinds, the first warning is enough.
        let is_new = |warning: &ParseWarning| {
            warning.kind != kind || (kind == ParseWarningKind::Ignored && !warning.message.ends_with(message))
        };
        if self.report.warnings.iter().all(is_new) {
            let message = ImportError { line, ..ImportError::file(message) }.to_string();
            self.report.warnings.push(ParseWarning { kind, message });
        }
    }

    fn finish(self) -> Result<ParseReport, ImportError> {
        if self.records < self.announced_records {
            let (records, total) = (self.records, self.announced_records);
            let cause =
                format!("The file has only {records} of the {total} exported keys. It was truncated or edited.");
            self.ask(ImportSwitch::Partial, None, &cause)?;
        }
        if self.records > 0 && self.may_be_base64 {
            let readings = [(ImportDecoding::Base64, "Decode them"), (ImportDecoding::None, "Import them as they are")];
            return Err(ImportError::file("All keys and values look like base64.")
                .offering(readings.map(|(decoding, label)| Reading::new("decode", decoding.as_str(), label))));
        }
        if self.records > 0 && self.all_values_empty {
            let cause = "The file has no values, like the output of etcdctl get --keys-only. Overwriting existing keys \
                         would erase their values.";
            self.ask(ImportSwitch::EmptyValues, None, cause)?;
        }
        // Any line of plain output can continue a value. Only `--hex` rules that out.
        let is_plain = self.report.format == ImportFormat::EtcdctlSimple;
        if self.records > 0 && is_plain && self.report.decode != Some(ImportDecoding::Hex) {
            self.ask(ImportSwitch::LinePairs, None, plain::AMBIGUITY_ADVICE)?;
        }
        Ok(self.report)
    }
}

/// The source text of a value such as `"C:\new"`, in which a parser took the separators for escape sequences.
fn unescaped_windows_path(value: &[u8]) -> Option<Vec<u8>> {
    let letter = |byte: u8| ESCAPED.iter().find(|(escaped, _)| *escaped == byte).map(|(_, letter)| *letter);
    let [b'A'..=b'Z', b':', first, b'a'..=b'z', ..] = *value else { return None };
    letter(first)?;
    Some(value.iter().flat_map(|byte| letter(*byte).map_or(vec![*byte], |letter| vec![b'\\', letter])).collect())
}

/// Whether the text after a separator is one word such as `#fff`, which is more likely a value than a comment.
pub(super) fn is_hash_word(text: &str) -> bool {
    text.trim().strip_prefix('#').is_some_and(|word| !word.is_empty() && !word.contains(char::is_whitespace))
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
        ImportDecoding::None => Some(encoded.to_vec()),
    }
}
