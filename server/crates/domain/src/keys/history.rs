//! The history of a key: its versions in etcd, in the log of a continuous backup and in the console's saved values.

use super::{Key, KeyMeta};
use crate::ids::{OperationId, TimelineId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A request for a page of a key's history.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// The key whose history is requested.
    pub key: Key,
    /// Return changes before this revision; null for the latest changes.
    #[serde(default)]
    pub before: Option<JsonU64>,
    /// The `earlier_timeline` of an earlier page; null for the cluster's current history.
    #[serde(default)]
    pub timeline: Option<TimelineId>,
    /// Page size; at most 200.
    pub limit: u32,
    /// Reveal masked values. This is recorded in the audit log.
    #[serde(default)]
    pub reveal: bool,
    /// Search for up to a minute, instead of a few seconds.
    #[serde(default)]
    #[serde(rename = "patient")]
    pub long_timeout: bool,
    /// Return only the changes that are found at once.
    #[serde(default)]
    pub quick: bool,
}

/// A page of a key's history, newest first. All of its changes are from one timeline.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HistoryPage {
    /// The key's changes, newest first.
    pub changes: Vec<KeyVersion>,
    /// The `before` value for the next request; null if the timeline has no older change or the search timed out (see
    /// the `untold` field).
    pub next: Option<JsonU64>,
    /// Reading the history before this revision timed out. Retry with this value as `before` and with `patient` set.
    /// Null if there was no timeout.
    #[serde(default)]
    #[serde(rename = "untold")]
    pub timed_out_before: Option<JsonU64>,
    /// The `timeline` value for the history from before a restore or an interruption of continuous backup; null if
    /// there is none. Only the last page of a timeline has it.
    pub earlier_timeline: Option<TimelineId>,
    /// The compaction revision; 0 if etcd was never compacted. Changes at or before it can be missing.
    pub compacted: JsonU64,
    /// The key's current `mod_revision`, or 0 if it does not exist. A restore takes it as `seen`.
    pub mod_revision: JsonU64,
    /// Why the backup log could not be read; otherwise empty.
    pub note: String,
}

/// Where a change was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ChangeOrigin {
    /// Through this console's pages, API or operations.
    Console,
    /// By another etcd client, or by the expiry of a lease.
    Outside,
    /// The console's records do not show it.
    #[default]
    Unknown,
}

/// One change in a key's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyVersion {
    /// The key that changed.
    pub key: Key,
    /// The revision of the change.
    pub revision: JsonU64,
    /// The timeline to send with `revision` in a comparison or a restore; null if none is needed.
    pub timeline: Option<TimelineId>,
    /// Whether the change deleted the key.
    pub deleted: bool,
    /// Key metadata after the change, or before it for a deletion.
    pub meta: KeyMeta,
    /// The beginning of the value, if it is text and the caller can read it; otherwise empty.
    pub text: String,
    /// The beginning of the previous value, if known.
    pub before: Option<String>,
    /// The change in a few words, such as `created` or `pool_size 20 → 40`. It never quotes a masked value.
    pub summary: String,
    /// Whether changes are missing between this change and the next older change in the list.
    pub follows_gap: bool,
    /// The time of the change, within two minutes; null if unknown.
    pub at: Option<Timestamp>,
    /// Whether the change may have been made long before `at`.
    pub at_is_upper_bound: bool,
    /// Where the change was made.
    pub origin: ChangeOrigin,
    /// The user or token that made the change in the console.
    pub actor: Option<String>,
    /// The operation that made the change, such as an import.
    pub operation: Option<OperationId>,
}
