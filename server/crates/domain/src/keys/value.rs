//! Values for display: formats, changes, diffs and per-member reads. Displayed values can be truncated and are not
//! written back, except for base64 and for text exactly as stored.

use super::{Key, KeyMeta};
use crate::diff::DiffLine;
use crate::ids::{MemberId, TimelineId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The display format of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = Form))]
pub enum ValueFormat {
    /// UTF-8.
    Text,
    /// Indented JSON, with numbers exactly as stored.
    Json,
    /// JSON as a tree.
    Tree,
    /// YAML as stored, or a Kubernetes object that was decoded from protobuf.
    Yaml,
    /// Offset, bytes and ASCII.
    Hex,
    /// The stored bytes in base64, never decompressed. This format can be edited and written back.
    Base64,
}

impl ValueFormat {
    /// All formats, in menu order.
    pub const ALL: [ValueFormat; 6] = [
        ValueFormat::Text,
        ValueFormat::Json,
        ValueFormat::Tree,
        ValueFormat::Yaml,
        ValueFormat::Hex,
        ValueFormat::Base64,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            ValueFormat::Text => "text",
            ValueFormat::Json => "json",
            ValueFormat::Tree => "tree",
            ValueFormat::Yaml => "yaml",
            ValueFormat::Hex => "hex",
            ValueFormat::Base64 => "base64",
        }
    }
}

/// A request to read a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ValueQuery {
    /// The key to read.
    pub key: Key,
    /// The revision to read; null for the current revision.
    #[serde(default)]
    pub revision: Option<JsonU64>,
    /// Display format; detected if null.
    #[serde(default)]
    pub form: Option<ValueFormat>,
    /// Return the whole value without truncation.
    #[serde(default)]
    pub all: bool,
    /// Reveal a masked value. This is recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
}

/// A value formatted for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ValueView {
    /// The key that was read.
    pub key: Key,
    /// Key metadata, which always includes the size.
    pub meta: KeyMeta,
    /// The revision that was read.
    pub revision: JsonU64,
    /// Remaining lease TTL in seconds at the time of the read.
    pub ttl: Option<i64>,
    /// The detected format, after decompression.
    pub detected: ValueFormat,
    /// Available display formats.
    pub forms: Vec<ValueFormat>,
    /// The format of `text`.
    pub form: ValueFormat,
    /// The formatted value; empty if the value is masked or the format is `tree`.
    pub text: String,
    /// The lines of the tree.
    pub tree: Vec<TreeLine>,
    /// Whether the value is truncated.
    #[serde(rename = "cut")]
    pub truncated: bool,
    /// Whether the value is masked. A masked value is omitted until it is revealed.
    pub masked: bool,
    /// Whether the value is gzip-compressed. All formats except `base64` show the decompressed content.
    pub gzip: bool,
    /// Whether the whole value is text and can be edited as text.
    pub is_text: bool,
    /// Metadata of the Kubernetes object in the value, if any.
    pub kubernetes: Option<KubernetesObject>,
}

impl ValueView {
    /// Returns a view that omits the value.
    pub fn masked(key: Key, meta: KeyMeta, revision: JsonU64) -> Self {
        Self {
            key,
            meta,
            revision,
            ttl: None,
            detected: ValueFormat::Text,
            forms: Vec::new(),
            form: ValueFormat::Text,
            text: String::new(),
            tree: Vec::new(),
            truncated: false,
            masked: true,
            gzip: false,
            is_text: false,
            kubernetes: None,
        }
    }
}

/// One line of a JSON tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TreeLine {
    /// Nesting depth.
    pub depth: u32,
    /// Field name or array index.
    pub name: String,
    /// A scalar as written in the JSON, or the size of an object (`{3}`) or array (`[3]`).
    pub value: String,
    /// Whether the line has children.
    #[serde(rename = "opens")]
    pub has_children: bool,
}

/// Metadata of a Kubernetes object, from `k8s.io/apimachinery/pkg/runtime.Unknown` and `ObjectMeta`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KubernetesObject {
    /// `v1`, `apps/v1`, …
    pub api_version: String,
    /// `Secret`, `Deployment`, …
    pub kind: String,
    /// Namespace; empty for cluster-scoped objects.
    pub namespace: String,
    /// Object name.
    pub name: String,
    /// Storage encoding: `protobuf`, `json`, `cbor` or `encrypted`.
    pub encoding: String,
}

/// One change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyChange {
    /// The key that changed.
    pub key: Key,
    /// The revision of the change.
    pub revision: JsonU64,
    /// Whether the change deleted the key.
    pub deleted: bool,
    /// Key metadata after the change, or before it for a deletion.
    pub meta: KeyMeta,
    /// The beginning of the value, if it is text and the caller can read it; otherwise empty.
    pub text: String,
    /// The beginning of the previous value, if known.
    pub before: Option<String>,
}

/// Watch events for a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = KeyNews))]
pub struct KeyWatchEvents {
    /// The watched prefix.
    pub prefix: Key,
    /// The changes, oldest first.
    pub changes: Vec<KeyChange>,
    /// The revision up to which changes have been reported. More changes at this revision can follow.
    pub revision: JsonU64,
    /// Description of changes that were missed because of a compaction or too many events; empty if none were missed.
    pub missed: String,
    /// Why the watch is interrupted; empty while it works.
    pub problem: String,
}

/// A request to compare two revisions of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DiffQuery {
    /// The key whose revisions are compared.
    pub key: Key,
    /// The revision to compare from.
    pub from: JsonU64,
    /// The `timeline` of that revision in the key's history.
    #[serde(default)]
    pub timeline: Option<TimelineId>,
    /// The revision to compare to; null for the current revision.
    #[serde(default)]
    pub to: Option<JsonU64>,
    /// Compare masked values. This is recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
}

/// The difference between two values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ValueDiff {
    /// Line diff. JSON is indented first, and binary values are shown as hex.
    pub lines: Vec<DiffLine>,
    /// The bytes are identical.
    pub same: bool,
    /// The bytes differ, but the JSON is equivalent.
    pub same_json: bool,
    /// The values were truncated for the comparison.
    #[serde(rename = "cut")]
    pub truncated: bool,
    /// The same comparison as YAML, if the values are Kubernetes objects in protobuf.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yaml: Option<YamlDiff>,
}

/// The difference between two decoded Kubernetes objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct YamlDiff {
    /// Line diff.
    pub lines: Vec<DiffLine>,
    /// The YAML was truncated for the comparison.
    #[serde(rename = "cut")]
    pub truncated: bool,
}

impl ValueDiff {
    /// Replaces the line diff with the YAML diff, if there is one.
    #[must_use]
    pub fn prefer_yaml(mut self) -> Self {
        if let Some(yaml) = self.yaml.take() {
            (self.lines, self.truncated) = (yaml.lines, yaml.truncated);
        }
        self
    }
}

/// Size limit of each merge input: etcd's default `--max-request-bytes`.
pub const MAX_MERGE_BYTES: usize = 1_572_864;

/// A request for a three-way merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MergeQuery {
    /// The common base text.
    pub base: String,
    /// The caller's version.
    pub mine: String,
    /// The other version.
    pub theirs: String,
}

/// The result of a line-based three-way merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Merged))]
pub struct MergeResult {
    /// The merged text. Conflicts are marked with the lines `<<<<<<< mine`, `=======` and `>>>>>>> theirs`.
    pub text: String,
    /// Number of conflicts.
    pub conflicts: u32,
}

impl MergeResult {
    pub const CONFLICT_START: &'static str = "<<<<<<< mine";
    pub const CONFLICT_END: &'static str = ">>>>>>> theirs";
}

/// A replication check: one key read separately from every member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = EveryMember))]
pub struct ReplicationCheck {
    /// The result from each member.
    pub members: Vec<MemberReading>,
    /// Whether all responding members agree; null if fewer than two responded.
    pub agree: Option<bool>,
    /// Summary of the result.
    #[serde(rename = "words")]
    pub summary: String,
    /// Time of the check.
    pub at: Timestamp,
}

/// A key as read from one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberReading {
    /// ID of the member that the key was read from.
    pub member: MemberId,
    /// Member name.
    pub name: String,
    /// The member's current revision.
    pub revision: JsonU64,
    /// The revision of the key's last modification; null if the member does not have the key.
    pub mod_revision: Option<JsonU64>,
    /// Value size in bytes.
    pub size: Option<JsonU64>,
    /// The first 16 digits of the value's SHA-256. For a masked value, each response uses a new salt, so the hash shows
    /// only whether members agree.
    pub digest: String,
    /// Why the member did not respond; empty on success.
    pub problem: String,
}
