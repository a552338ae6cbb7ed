//! Retention policies and retention holds.

use super::Snapshot;
use crate::json_u64::JsonU64;
use crate::keys::Key;
use crate::plural::pluralize_grouped;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A retention policy. Each periodic rule keeps the newest snapshot of each of the last N periods that have a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Retention {
    /// Number of most recent snapshots to keep.
    pub last: u32,
    /// Number of hourly snapshots to keep.
    pub hourly: u32,
    /// Number of daily snapshots to keep.
    pub daily: u32,
    /// Number of weekly snapshots to keep. Weeks start on Monday.
    pub weekly: u32,
    /// Number of monthly snapshots to keep.
    pub monthly: u32,
    /// Maximum age in days, which overrides the other rules; null for no limit.
    pub max_age_days: Option<u32>,
}

impl Default for Retention {
    fn default() -> Self {
        Self { last: 5, hourly: 24, daily: 7, weekly: 4, monthly: 6, max_age_days: None }
    }
}

/// Why retention keeps a snapshot beyond its rules: a later snapshot has lost four fifths of a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RetentionHold {
    /// End time.
    pub until: Timestamp,
    /// The number of keys that the folder has lost.
    pub lost_keys: JsonU64,
    /// The folder with the largest loss, which is empty for the whole keyspace. Null if the caller's key rules hide it,
    /// and in events and manifests.
    pub folder: Option<Key>,
}

impl RetentionHold {
    /// Such as `last copy of 30 keys in /apps/billing/`.
    pub fn reason(&self) -> String {
        let keys = pluralize_grouped(self.lost_keys.0, "key");
        match self.folder.as_ref().filter(|folder| !folder.is_empty()) {
            Some(folder) => format!("last copy of {keys} in {}", folder.label()),
            None => format!("last copy of {keys}"),
        }
    }
}

impl Snapshot {
    /// An expired hold stays stored, so that a clock that runs fast for a while cannot end it.
    pub fn active_retention_hold(&self, now: Timestamp) -> Option<&RetentionHold> {
        self.hold.as_ref().filter(|hold| now < hold.until)
    }
}
