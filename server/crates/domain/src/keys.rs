//! Request and response types for keys. Keys and values are bytes, and their text forms are lossless. 64-bit numbers
//! are strings. Values are sent only to callers who may read them. The `keys` crate finds keys, and `core::keys`
//! authorizes access.

mod bulk;
mod differences;
mod edit;
mod folders;
mod format;
mod history;
mod key;
pub mod kubernetes;
mod line_ending;
pub mod space;
mod usage;
mod value;

pub use bulk::*;
pub use differences::{PlanDifferences, PlannedChange};
pub use edit::*;
pub use folders::{all_folders_of, folders_of};
pub use format::*;
pub use history::*;
pub use key::{BadEscape, Key, MAX_KEY_BYTES, is_invisible, show_outer_spaces};
pub use line_ending::LineEnding;
pub use usage::{KeyUsage, PrefixUsage};
pub use value::*;

use crate::ids::LeaseId;
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The default `--etcd-prefix` of kube-apiserver.
pub const KUBERNETES_PREFIX: &str = "/registry/";
/// kube-apiserver writes this key under any `--etcd-prefix`.
pub const KUBERNETES_COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// The console's test writes have this prefix.
pub const CANARY_PREFIX: &str = "quorate/canary/";

pub const MAX_PAGE_SIZE: u32 = 1000;

/// A request for a page of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyQuery {
    /// Key prefix; empty for all keys.
    #[serde(default)]
    pub prefix: Key,
    /// Folder separator; empty for a flat list.
    #[serde(default)]
    pub separator: Key,
    /// The `next` value of the previous page.
    #[serde(default)]
    pub after: Option<Key>,
    /// The `revision` of the first page, for consistent pagination when `source` is `etcd`.
    #[serde(default)]
    pub revision: Option<JsonU64>,
    /// Page size; at most 1000.
    pub limit: u32,
    /// Sort in descending order. Requires the key index.
    #[serde(default)]
    pub descending: bool,
}

/// The source of a page of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// The console's key index, which a watch keeps up to date.
    Index,
    /// A direct request to etcd.
    Etcd,
}

/// A page of keys and folders, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyPage {
    /// Whether the page was read from the console's key index or from etcd.
    pub source: Source,
    /// The revision that was read.
    pub revision: JsonU64,
    /// Keys and folders.
    pub entries: Vec<KeyEntry>,
    /// The `after` value for the next page; null on the last page.
    pub next: Option<Key>,
    /// Number of keys under the prefix, if known.
    pub keys: Option<JsonU64>,
    /// A notice, for example that a compaction forced a reload or that only some ranges are readable; can be empty.
    pub note: String,
    /// Current state of the key index.
    pub index: IndexState,
}

/// A key or a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyEntry {
    /// The full key, or a folder's prefix including the separator.
    pub name: Key,
    /// Key metadata; null for a folder.
    pub meta: Option<KeyMeta>,
    /// Number of keys in a folder, if known.
    pub keys: Option<JsonU64>,
}

/// Key metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyMeta {
    /// The revision at which the key was created.
    pub create_revision: JsonU64,
    /// The revision of the last modification.
    pub mod_revision: JsonU64,
    /// Number of writes since the key was created.
    pub version: JsonU64,
    /// The attached lease.
    pub lease: Option<LeaseId>,
    /// Value size in bytes, if known.
    pub size: Option<JsonU64>,
    /// Upper bound for the time of the last modification, if known.
    pub changed_at: Option<Timestamp>,
}

/// The phase of a key index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum IndexPhase {
    /// There is no index. The `why` field of the index state may give the reason.
    #[default]
    Off,
    /// The index is being built.
    Building,
    /// The index is up to date.
    Live,
    /// The index is at `revision`, and the watch is reconnecting.
    Behind,
    /// The keys exceed the index's memory limit. Pages are read from etcd.
    TooLarge,
}

/// The state of a key index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct IndexState {
    /// Whether the index is off, being built, up to date, behind or too large.
    pub phase: IndexPhase,
    /// Number of keys indexed so far.
    pub keys: JsonU64,
    /// Expected number of keys, while the index is being built.
    pub expected: JsonU64,
    /// The revision of the index.
    pub revision: JsonU64,
    /// Memory usage in bytes.
    pub bytes: JsonU64,
    /// Start of the period for which modification times are known.
    pub since: Option<Timestamp>,
    /// Time of the last value size scan.
    pub sizes_at: Option<Timestamp>,
    /// The reason for the current phase; can be empty.
    #[serde(rename = "why")]
    pub reason: String,
}

/// The match mode of a search pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = Match))]
pub enum MatchMode {
    /// The key starts with the pattern.
    Prefix,
    /// The key contains the pattern.
    #[default]
    Substring,
    /// A glob (`*`, `?`, `[…]`) that must match the whole key.
    Glob,
    /// An unanchored regular expression.
    Regex,
}

impl MatchMode {
    /// All modes, in menu order.
    pub const ALL: [MatchMode; 4] = [MatchMode::Substring, MatchMode::Prefix, MatchMode::Glob, MatchMode::Regex];

    pub fn as_str(self) -> &'static str {
        match self {
            MatchMode::Prefix => "prefix",
            MatchMode::Substring => "substring",
            MatchMode::Glob => "glob",
            MatchMode::Regex => "regex",
        }
    }
}

/// A key search. Each request returns when it reaches the hit limit or a time limit. To continue, repeat it with
/// `after` set to the previous `next` until `next` is null.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, default)]
pub struct KeySearch {
    /// Search only under this prefix.
    pub prefix: Key,
    /// The pattern; empty matches all keys.
    pub pattern: String,
    /// Match mode.
    #[serde(rename = "how")]
    pub mode: MatchMode,
    /// Whether matching is case-insensitive.
    pub ignore_case: bool,
    /// Also search in values. Requires permission to read values.
    pub in_values: bool,
    /// Only keys modified at or after this time. `note` in the response describes the accuracy.
    pub changed_since: Option<Timestamp>,
    /// Only keys attached to this lease.
    #[serde(deserialize_with = "crate::ids::lease_or_number")]
    pub lease: Option<LeaseId>,
    /// Minimum value size in bytes, for keys whose sizes have been scanned.
    pub min_size: Option<JsonU64>,
    /// Maximum value size in bytes, for keys whose sizes have been scanned.
    pub max_size: Option<JsonU64>,
    /// The `next` value of the previous response.
    pub after: Option<Key>,
    /// Maximum number of hits per response; at most 1000. 0 means 100.
    pub limit: u32,
}

/// A search hit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Hit {
    /// The key that matched the search.
    pub key: Key,
    /// Key metadata.
    pub meta: KeyMeta,
    /// The match in the value, with context; empty if the key name matched.
    pub excerpt: String,
}

/// A page of search results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SearchPage {
    /// Hits since the previous response.
    pub hits: Vec<Hit>,
    /// The `after` value for the next request; null if the search is complete.
    pub next: Option<Key>,
    /// Number of keys scanned for this response.
    #[serde(rename = "looked")]
    pub scanned: JsonU64,
    /// Bytes of keys and values read from etcd; 0 if the key index was used.
    #[serde(rename = "read")]
    pub bytes_read: JsonU64,
    /// Total number of keys under the prefix. Without a key index, only the first response includes it.
    #[serde(rename = "of")]
    pub total: Option<JsonU64>,
    /// A notice, for example since when modification times are known or how many sizes are unknown.
    pub note: String,
}
