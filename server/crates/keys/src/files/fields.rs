//! Builds a record from the named fields of a JSON object or a YAML map.

use super::read::RecordSink;
use super::{ImportError, KeyRecord};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_domain::ids::LeaseId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ImportSwitch, Key, ParseWarningKind};

pub(super) const INVALID_RECORD_ERROR: &str = "expected a record with the fields \"key\" and \"value\".";
const FIELD_NAMES: [&str; 9] =
    ["key", "value", "value_base64", "lease", "create_revision", "mod_revision", "version", "line", "total_keys"];
/// Fields and columns that describe a record, and cannot change its key or value.
const ANNOTATIONS: [&str; 12] = [
    "comment",
    "comments",
    "description",
    "note",
    "notes",
    "remark",
    "remarks",
    "create_revision",
    "mod_revision",
    "version",
    "createdIndex",
    "modifiedIndex",
];

/// Whether a record could mean something else without this field or cell.
pub(super) fn may_change_record(name: &[u8], content: &[u8]) -> bool {
    !content.trim_ascii().is_empty() && !ANNOTATIONS.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Asks whether to import a record without its `part`, such as `column 3`.
pub(super) fn ask_to_ignore(part: &str, line: u64, sink: &RecordSink<'_>) -> Result<bool, ImportError> {
    let cause = format!(
        "{part} may hold a folder, an encoding or a TTL, which an import does not apply. If the values are encoded, \
         also select Decode (API: decode)."
    );
    sink.ask(ImportSwitch::IgnoreFields, Some(line), &cause)
}

/// The program whose conventions a record follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordDialect {
    /// The key has escape sequences. The value is text, or base64 in `value_base64`.
    Quorate,
    /// The key and the value are base64. An empty value is omitted.
    Etcd,
    /// The key is text and the value is base64.
    Consul,
}

/// The fields of one record, in the order of `FIELD_NAMES`. A null value is stored as an empty field.
#[derive(Default)]
pub(super) struct RecordFields {
    known: [Option<Vec<u8>>; FIELD_NAMES.len()],
    /// The field `name`, which is the key of a record that has no `key`.
    name: Option<Vec<u8>>,
    has_unknown_field: bool,
    /// An unknown field may change the key or the value.
    is_doubtful: bool,
    has_duplicate_field: bool,
}

impl RecordFields {
    pub fn set(&mut self, name: &[u8], content: Vec<u8>) {
        match FIELD_NAMES.iter().position(|known| name.eq_ignore_ascii_case(known.as_bytes())) {
            Some(index) => self.has_duplicate_field |= self.known[index].replace(content).is_some(),
            None if self.name.is_none() && name.eq_ignore_ascii_case(b"name") => self.name = Some(content),
            None => {
                self.has_unknown_field = true;
                self.is_doubtful |= may_change_record(name, &content);
            }
        }
    }

    pub fn emit(mut self, line: u64, dialect: RecordDialect, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
        if self.known[0].is_none() {
            self.known[0] = self.name.take();
        }
        let has_unknown_field = self.has_unknown_field || self.name.is_some();
        let is_doubtful = self.is_doubtful || self.name.as_ref().is_some_and(|name| may_change_record(b"name", name));
        let [.., total] = &mut self.known;
        let total = number("total_keys", total.take(), |text| text.parse().ok());
        // Exports can be concatenated.
        let total = total.map_err(|reason| sink.invalid(line, &reason))?.unwrap_or_default();
        sink.announced_records = sink.announced_records.saturating_add(total);
        let mut record = self.record(dialect).map_err(|reason| sink.invalid(line, &reason))?;
        if dialect == RecordDialect::Quorate {
            if is_doubtful {
                ask_to_ignore("a field other than key and value", line, sink)?;
            }
            if has_unknown_field {
                sink.warn(ParseWarningKind::Ignored, Some(line), "the record has unknown fields, which were ignored.");
            }
            record.key = unescape(record.key, line, sink)?;
        }
        sink.push(line, record)
    }

    fn record(self, dialect: RecordDialect) -> Result<KeyRecord, String> {
        if self.has_duplicate_field {
            return Err("the record has the same field twice.".into());
        }
        let [key, value, value_base64, lease, create_revision, mod_revision, version, ..] = self.known;
        let key = key.ok_or(INVALID_RECORD_ERROR)?;
        let base64 = |part: &str, encoded: Vec<u8>| {
            STANDARD.decode(encoded).map_err(|_| format!("the {part} is not valid base64."))
        };
        let value = match (dialect, value, value_base64) {
            (RecordDialect::Quorate, None, None) => return Err(INVALID_RECORD_ERROR.into()),
            (RecordDialect::Quorate, value, Some(encoded)) if !encoded.is_empty() => {
                if value.is_some_and(|value| !value.is_empty()) {
                    return Err("the record has both \"value\" and \"value_base64\". Remove one.".into());
                }
                base64("value", encoded)?
            }
            (RecordDialect::Quorate, value, _) => value.unwrap_or_default(),
            (_, value, _) => base64("value", value.unwrap_or_default())?,
        };
        let lease = number("lease", lease, |text| {
            let hex = u64::from_str_radix(text, 16).ok().filter(|_| dialect == RecordDialect::Quorate);
            hex.or_else(|| text.parse().ok().map(i64::cast_unsigned))
        })?;
        let decimal = |name, field| number(name, field, |text| text.parse().ok()).map(|number| number.map(JsonU64));
        Ok(KeyRecord {
            key: Key(if dialect == RecordDialect::Etcd { base64("key", key)? } else { key }),
            value,
            lease: lease.map(LeaseId),
            create_revision: decimal("create_revision", create_revision)?,
            mod_revision: decimal("mod_revision", mod_revision)?,
            version: decimal("version", version)?,
            line: None,
        })
    }
}

/// Parses an optional number. As in etcd, 0 means that it is not set.
fn number(name: &str, field: Option<Vec<u8>>, parse: impl Fn(&str) -> Option<u64>) -> Result<Option<u64>, String> {
    let Some(field) = field.filter(|field| !field.is_empty()) else { return Ok(None) };
    let number = parse(&String::from_utf8_lossy(&field)).ok_or_else(|| format!("\"{name}\" is not a number."))?;
    Ok((number != 0).then_some(number))
}

/// Resolves the escape sequences in a key, and asks about those that an export would not contain.
fn unescape(key: Key, line: u64, sink: &mut RecordSink<'_>) -> Result<Key, ImportError> {
    let text = match std::str::from_utf8(&key.0) {
        Ok(text) if text.contains('\\') && !sink.report.literal_backslashes => text,
        _ => return Ok(key),
    };
    let invalid = |_| sink.invalid(line, "the key has an invalid escape sequence.").offering_literal_backslashes();
    let unescaped: Key = text.parse().map_err(invalid)?;
    if unescaped.to_string() != text {
        let cause = "a backslash in the key may begin an escape sequence, or be part of the key.";
        sink.ask(ImportSwitch::LiteralBackslashes, Some(line), cause)?;
    }
    Ok(unescaped)
}
