//! Formats and options of an import file, and the report on how an uploaded file was parsed.

use crate::reading::Reading;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The format of an import file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ImportFormat {
    /// One JSON record with `key` and `value` per line.
    Ndjson,
    /// A JSON list of records.
    Json,
    /// A flat or nested JSON object that maps keys to values.
    JsonMap,
    /// A YAML list of records, or a flat or nested YAML map.
    Yaml,
    /// The output of `etcdctl get -w json` or of the gRPC gateway, or only its `kvs`.
    Etcdctl,
    /// The plain output of `etcdctl get`: alternating key and value lines.
    EtcdctlSimple,
    /// The output of `consul kv export` or of Consul's KV API.
    Consul,
    /// A table separated by commas, semicolons or vertical bars.
    Csv,
    /// A table separated by tabs.
    Tsv,
    /// `NAME=value` lines.
    Env,
    /// A Java properties file.
    Properties,
}

impl ImportFormat {
    /// All formats, in menu order.
    pub const ALL: [Self; 11] = [
        Self::Ndjson,
        Self::Json,
        Self::JsonMap,
        Self::Yaml,
        Self::Etcdctl,
        Self::EtcdctlSimple,
        Self::Consul,
        Self::Csv,
        Self::Tsv,
        Self::Env,
        Self::Properties,
    ];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ndjson => "ndjson",
            Self::Json => "json",
            Self::JsonMap => "json-map",
            Self::Yaml => "yaml",
            Self::Etcdctl => "etcdctl",
            Self::EtcdctlSimple => "etcdctl-simple",
            Self::Consul => "consul",
            Self::Csv => "csv",
            Self::Tsv => "tsv",
            Self::Env => "env",
            Self::Properties => "properties",
        }
    }

    /// The name in the UI.
    pub fn label(self) -> &'static str {
        match self {
            Self::Ndjson => "NDJSON records",
            Self::Json => "JSON records",
            Self::JsonMap => "JSON map",
            Self::Yaml => "YAML",
            Self::Etcdctl => "etcdctl or gRPC gateway JSON",
            Self::EtcdctlSimple => "etcdctl plain output",
            Self::Consul => "Consul export",
            Self::Csv => "CSV",
            Self::Tsv => "TSV",
            Self::Env => ".env",
            Self::Properties => "Java properties",
        }
    }

    pub fn reading(self) -> Reading {
        Reading::new("format", self.as_str(), format!("Read as {}", self.label()))
    }
}

/// An encoding to remove from the keys and values of an import file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ImportDecoding {
    /// Keys and values are base64.
    Base64,
    /// Only the values are base64.
    Base64Values,
    /// Keys and values are hexadecimal, with or without `\x` before each byte.
    Hex,
    /// Keys and values are not encoded, even if they look encoded.
    None,
}

impl ImportDecoding {
    /// All decodings, in menu order.
    pub const ALL: [Self; 4] = [Self::None, Self::Base64, Self::Base64Values, Self::Hex];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Base64 => "base64",
            Self::Base64Values => "base64-values",
            Self::Hex => "hex",
            Self::None => "none",
        }
    }

    /// The name in the UI.
    pub fn label(self) -> &'static str {
        match self {
            Self::Base64 => "Base64 keys and values",
            Self::Base64Values => "Base64 values",
            Self::Hex => "Hex keys and values",
            Self::None => "Nothing",
        }
    }
}

/// A question that an import file can raise. Each is a Boolean upload parameter without a default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportSwitch {
    LiteralBackslashes,
    LiteralQuotes,
    LiteralMarkup,
    Header,
    Comments,
    TrimSpaces,
    Flatten,
    ExpiringKeys,
    IgnoreFields,
    LinePairs,
    EmptyValues,
    Partial,
}

impl ImportSwitch {
    /// The parameter, and the labels of `true` and `false`. A confirmation has no reading for `false`.
    fn row(self) -> (&'static str, &'static str, Option<&'static str>) {
        match self {
            Self::LiteralBackslashes => ("literal_backslashes", "Keep the backslashes", Some("Read escape sequences")),
            Self::LiteralQuotes => ("literal_quotes", "Keep the quotes as text", Some("Remove the quoting")),
            Self::LiteralMarkup => ("literal_markup", "Keep the markup as text", Some("Remove the markup")),
            Self::Header => ("header", "Skip the header", Some("Import every row")),
            Self::Comments => ("comments", "Skip rows with # as comments", Some("Import rows with # as keys")),
            Self::TrimSpaces => ("trim_spaces", "Remove the spaces", Some("Keep the spaces")),
            Self::Flatten => ("flatten", "Create one key per item", Some("Store one JSON value")),
            Self::ExpiringKeys => ("expiring_keys", "Import them without a TTL", Some("Skip keys with a TTL")),
            Self::IgnoreFields => ("ignore_fields", "Import only keys and values", None),
            Self::LinePairs => ("line_pairs", "Read each value as one line", None),
            Self::EmptyValues => ("empty_values", "Import empty values", None),
            Self::Partial => ("partial", "Import only the keys in the file", None),
        }
    }

    pub fn reading(self, answer: bool) -> Option<Reading> {
        let (parameter, if_true, if_false) = self.row();
        Some(Reading::new(parameter, answer, if answer { if_true } else { if_false? }))
    }
}

/// The user's choices for parsing an import file.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ImportOptions {
    /// The format; detected if absent.
    pub format: Option<ImportFormat>,
    /// The encoding to remove.
    pub decode: Option<ImportDecoding>,
    /// The character encoding of a file without a byte order mark; UTF-8 if absent.
    pub encoding: Option<String>,
    pub switches: BTreeMap<ImportSwitch, bool>,
}

impl ImportOptions {
    /// The options for an NDJSON export that the console has just written, which has only one reading.
    pub fn own_export() -> Self {
        Self { decode: Some(ImportDecoding::None), ..ImportFormat::Ndjson.into() }.with(ImportSwitch::EmptyValues, true)
    }

    #[must_use]
    pub fn with(mut self, switch: ImportSwitch, answer: bool) -> Self {
        self.switches.insert(switch, answer);
        self
    }
}

impl From<ImportFormat> for ImportOptions {
    fn from(format: ImportFormat) -> Self {
        Self { format: Some(format), ..Self::default() }
    }
}

/// How an uploaded file was parsed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ParseReport {
    /// The format that was used.
    pub format: ImportFormat,
    /// True if the console detected the format, false if the upload specified it.
    pub detected: bool,
    /// The encoding that was removed from keys and values.
    pub decode: Option<ImportDecoding>,
    /// Backslashes were read as ordinary characters.
    pub literal_backslashes: bool,
    /// The character encoding that the file was converted from, unless it was UTF-8.
    #[serde(default)]
    pub encoding: Option<String>,
    /// Parts of the file that were skipped, and values that etcd may refuse.
    pub warnings: Vec<ParseWarning>,
}

impl ParseReport {
    /// One line, such as `Format: CSV (detected)`.
    pub fn summary(&self) -> String {
        let origin = if self.detected { "detected" } else { "selected" };
        let decode = self.decode.map(|decode| format!(" · {}", decode.label())).unwrap_or_default();
        let backslashes = if self.literal_backslashes { " · Literal backslashes" } else { "" };
        let encoding = self.encoding.as_ref().map(|encoding| format!(" · {encoding}")).unwrap_or_default();
        format!("Format: {} ({origin}){encoding}{decode}{backslashes}", self.format.label())
    }
}

/// A reason to check the preview of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ParseWarning {
    /// Machine-readable cause of the warning.
    pub kind: ParseWarningKind,
    /// The cause and the remedy. Never quotes the file.
    pub message: String,
}

/// The cause of a warning. An upload reports only `ignored` and `large_value`. The other causes occur in files that
/// an earlier release has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ParseWarningKind {
    /// Every value is empty.
    NoValues,
    /// Keys and values look like base64 but were not decoded.
    Base64,
    /// A backslash was read as an escape sequence but may be an ordinary character.
    Backslash,
    /// The structure of the file allows more than one interpretation.
    Ambiguous,
    /// Nested maps or lists became separate keys.
    Flattened,
    /// Rows, columns or fields were ignored.
    Ignored,
    /// Text that is not UTF-8 was read as Windows-1252.
    Charset,
    /// The file is only one page of a range response.
    Incomplete,
    /// A value exceeds etcd's default request size.
    LargeValue,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_format_and_decoding_names_match_their_json_form() {
        for format in ImportFormat::ALL {
            assert_eq!(serde_json::to_value(format).unwrap(), format.as_str());
        }
        for decoding in ImportDecoding::ALL {
            assert_eq!(serde_json::to_value(decoding).unwrap(), decoding.as_str());
        }
    }
}
