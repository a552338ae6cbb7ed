//! The serialized form of one record. A value is written as text if it round-trips unchanged, otherwise as base64.

use super::{ImportError, KeyRecord};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_domain::ids::LeaseId;
use quorate_domain::json_u64::JsonU64;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// A record of the console's own formats.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordEntry<'a> {
    key: Cow<'a, str>,
    /// The number of records in the file; only in the first record of an export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) total_keys: Option<JsonU64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_base64: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lease: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    create_revision: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mod_revision: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    line: Option<Cow<'a, str>>,
}

impl<'a> RecordEntry<'a> {
    /// Values that are not UTF-8, or that `is_plain` rejects, are written as base64.
    pub(super) fn from_record(record: &'a KeyRecord, is_plain: fn(&str) -> bool) -> Self {
        let text = std::str::from_utf8(&record.value).ok().filter(|text| is_plain(text));
        let number = |value: Option<JsonU64>| value.map(|value| Cow::Owned(value.to_string()));
        Self {
            key: Cow::Owned(record.key.to_string()),
            total_keys: None,
            value: text.map(Cow::Borrowed),
            value_base64: text.is_none().then(|| Cow::Owned(STANDARD.encode(&record.value))),
            lease: record.lease.map(|lease| Cow::Owned(lease.to_string())),
            create_revision: number(record.create_revision),
            mod_revision: number(record.mod_revision),
            version: number(record.version),
            line: number(record.line),
        }
    }

    fn into_record(self) -> Option<KeyRecord> {
        let number = |text: Option<Cow<'_, str>>| text.map(|text| text.parse().map(JsonU64)).transpose().ok();
        Some(KeyRecord {
            key: self.key.parse().ok()?,
            value: match self.value {
                Some(value) => value.into_owned().into_bytes(),
                None => STANDARD.decode(self.value_base64?.as_bytes()).ok()?,
            },
            lease: self.lease.map(|lease| u64::from_str_radix(&lease, 16).map(LeaseId)).transpose().ok()?,
            create_revision: number(self.create_revision)?,
            mod_revision: number(self.mod_revision)?,
            version: number(self.version)?,
            line: number(self.line)?,
        })
    }
}

/// Parses line `number` of a file that the console stored. Unlike an uploaded record, a stored record has exactly one
/// valid form.
pub(crate) fn parse_stored_record(line: &str, number: u64) -> Result<KeyRecord, ImportError> {
    let entry = serde_json::from_str::<RecordEntry<'_>>(line).ok();
    entry.and_then(RecordEntry::into_record).ok_or_else(|| ImportError::at(number, "the stored record is corrupt."))
}

/// A record as etcdctl writes it: protobuf's JSON, where zeroes and empty values are left out.
#[derive(Serialize)]
pub(super) struct EtcdctlKv {
    key: String,
    create_revision: u64,
    mod_revision: u64,
    version: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    value: String,
    #[serde(skip_serializing_if = "is_zero")]
    lease: i64,
}

impl EtcdctlKv {
    /// Unknown revisions and leases become 0.
    pub(super) fn from_record(record: &KeyRecord) -> Self {
        let number = |value: Option<JsonU64>| value.unwrap_or_default().0;
        Self {
            key: STANDARD.encode(record.key.as_bytes()),
            create_revision: number(record.create_revision),
            mod_revision: number(record.mod_revision),
            version: number(record.version),
            value: STANDARD.encode(&record.value),
            lease: record.lease.unwrap_or_default().0.cast_signed(),
        }
    }
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}
