//! Formats and options of an import file, and the report on how an uploaded file was parsed.

use serde::{Deserialize, Serialize};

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
}

impl ImportDecoding {
    /// All decodings, in menu order.
    pub const ALL: [Self; 3] = [Self::Base64, Self::Base64Values, Self::Hex];

    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Base64 => "base64",
            Self::Base64Values => "base64-values",
            Self::Hex => "hex",
        }
    }

    /// The name in the UI.
    pub fn label(self) -> &'static str {
        match self {
            Self::Base64 => "Base64 keys and values",
            Self::Base64Values => "Base64 values",
            Self::Hex => "Hex keys and values",
        }
    }
}

/// The user's choices for parsing an import file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ImportOptions {
    /// The format; detected if absent.
    pub format: Option<ImportFormat>,
    /// The encoding to remove.
    pub decode: Option<ImportDecoding>,
    /// A backslash is an ordinary character and does not begin an escape sequence.
    pub literal_backslashes: bool,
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
    /// Reasons why the file may not have been parsed as intended.
    pub warnings: Vec<ParseWarning>,
}

impl ParseReport {
    /// One line, such as `Format: CSV (detected)`.
    pub fn summary(&self) -> String {
        let origin = if self.detected { "detected" } else { "selected" };
        let decode = self.decode.map(|decode| format!(" · {}", decode.label())).unwrap_or_default();
        let backslashes = if self.literal_backslashes { " · Literal backslashes" } else { "" };
        format!("Format: {} ({origin}){decode}{backslashes}", self.format.label())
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

/// The cause of a warning.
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
