//! Key edits and leases. Every edit is a compare-and-swap on the revision that the user read. An overwritten value can
//! be restored during the undo period.

use super::{Key, KeyMeta, ValueView};
use crate::ids::{KeyUndoId, LeaseId, TimelineId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The largest value that fits into etcd's default `--max-request-bytes` of 1.5 MiB. A cluster can have a higher limit,
/// so a larger value causes only a warning.
pub const DEFAULT_MAX_VALUE_BYTES: usize = 1_572_864 - 4096;

/// The encoding of a new value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    /// Plain text.
    #[default]
    Text,
    /// Base64 (RFC 4648, with padding).
    Base64,
}

/// The syntax validation applied before a value is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Syntax {
    /// No validation.
    #[default]
    Any,
    /// The value must be valid JSON.
    Json,
    /// The value must be valid YAML.
    Yaml,
}

/// How a write handles the key's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LeaseChoice {
    /// Keep the current lease.
    #[default]
    Keep,
    /// Detach the lease, so that the key does not expire.
    Drop,
    /// Attach the lease in `lease_id`.
    Set,
}

/// A request to write a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PutKey {
    /// The key to create or overwrite.
    pub key: Key,
    /// Expected `mod_revision`; 0 if the key must not exist.
    #[serde(rename = "seen")]
    pub expected_revision: JsonU64,
    /// The new value, encoded as specified by `encoding`.
    pub value: String,
    /// Encoding of the value.
    #[serde(default)]
    pub encoding: Encoding,
    /// Required syntax of the value; `any` skips validation.
    #[serde(default)]
    pub syntax: Syntax,
    /// What happens to the key's lease. The default is `set` if `lease_id` is given, otherwise `keep`.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(value_type = LeaseChoice, required = false))]
    pub lease: Option<LeaseChoice>,
    /// The lease to attach. A JSON number is read as decimal.
    #[serde(default, deserialize_with = "crate::ids::lease_or_number")]
    pub lease_id: Option<LeaseId>,
}

/// A request to delete a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DeleteKey {
    /// The key to delete.
    pub key: Key,
    /// Expected `mod_revision`.
    #[serde(rename = "seen")]
    pub expected_revision: JsonU64,
}

/// A request to rename or copy a key in one transaction. The lease is preserved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveKey {
    /// Source key.
    pub from: Key,
    /// Expected `mod_revision` of the source key.
    #[serde(rename = "seen")]
    pub expected_revision: JsonU64,
    /// Destination key, which must not exist.
    pub to: Key,
    /// Keep the source key (copy instead of rename).
    #[serde(default)]
    pub keep: bool,
}

/// A request to restore a key to its value at an earlier revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RestoreKey {
    /// The key to restore.
    pub key: Key,
    /// The revision to restore.
    pub revision: JsonU64,
    /// The `timeline` of that revision in the key's history.
    #[serde(default)]
    pub timeline: Option<TimelineId>,
    /// Recreate a deleted key without a lease if its lease has expired. The key then never expires.
    #[serde(default)]
    pub allow_permanent: bool,
    /// Expected current `mod_revision`; 0 if the key does not exist.
    #[serde(rename = "seen")]
    pub expected_revision: JsonU64,
}

/// The outcome of a key change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum EditOutcome {
    /// The change was applied.
    Done,
    /// Compare-and-swap conflict; nothing was changed. The result's `theirs` field contains the current value.
    #[serde(rename = "lost")]
    Conflict,
}

/// The result of a key change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = EditAnswer))]
pub struct EditResult {
    /// Whether the change was applied or had a conflict.
    pub outcome: EditOutcome,
    /// The revision of the change or of the conflict.
    pub revision: JsonU64,
    /// ID for undoing the change, if it overwrote or deleted a value.
    pub undo: Option<KeyUndoId>,
    /// The current value after a conflict; null if the key no longer exists.
    #[serde(rename = "theirs")]
    pub current: Option<Box<ValueView>>,
    /// A notice, for example that etcd's response was lost and the outcome was determined by reading the key.
    pub note: String,
}

/// A key change that can be undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyUndo {
    /// ID of the undo record.
    pub id: KeyUndoId,
    /// Time of the change.
    pub at: Timestamp,
    /// Who made the change.
    pub actor: String,
    /// The key that was changed.
    pub key: Key,
    /// Whether the change deleted the key.
    pub deleted: bool,
    /// The revision of the change. Undo succeeds only if the key has not changed since.
    pub revision: JsonU64,
    /// Key metadata before the change.
    pub before: KeyMeta,
    /// Expiry time of this undo record.
    pub until: Timestamp,
}

/// An etcd lease and its attached keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Lease {
    /// etcd lease ID, in hexadecimal.
    pub id: LeaseId,
    /// Remaining TTL in seconds at the time of the request; -1 if the lease has expired.
    pub ttl: i64,
    /// Granted TTL in seconds.
    pub granted: i64,
    /// The first attached keys that the caller can view.
    pub keys: Vec<Key>,
    /// Number of attached keys; null if etcd withholds the keys because the console's etcd user cannot access all of
    /// them.
    pub key_count: Option<u64>,
}

/// A page of leases, sorted by ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LeasePage {
    /// The leases. Each lease is queried separately, so the TTLs are from slightly different times.
    pub leases: Vec<Lease>,
    /// The `after` value for the next page; null on the last page.
    pub next: Option<LeaseId>,
    /// Total number of leases in the cluster.
    #[serde(rename = "all")]
    pub total: JsonU64,
}

/// A request to grant a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct GrantLease {
    /// TTL in seconds; 1 to 9,000,000,000 (etcd's limit).
    pub ttl: i64,
}
