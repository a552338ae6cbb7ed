//! The logs in backup storage that belong to no registered cluster.

use crate::backups::snapshots::Snapshot;
use crate::ids::{ClusterId, TimelineId, VaultId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The recorder of a removed cluster can still finish the upload of a segment.
const RECORDER_STOP_MILLIS: i64 = 10 * 60_000;

/// The log of a cluster that was removed from the console, or a log that a scan discovered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UnattachedLog {
    /// The log's oldest timeline, which identifies the log in its backup storage.
    pub id: TimelineId,
    /// Backup storage.
    pub vault: VaultId,
    /// The recorded cluster; null if no base snapshot names it.
    pub cluster: Option<ClusterId>,
    /// The name of the recorded cluster; empty if unknown.
    pub cluster_name: String,
    /// Whether another console may own the log. It then does not count toward the storage's usage.
    pub discovered: bool,
    /// Number of segment files.
    pub segments: JsonU64,
    /// The size in bytes, without base snapshots.
    pub bytes: JsonU64,
    /// The time of the first recorded revision.
    pub from_time: Timestamp,
    /// The time of the last recorded revision.
    pub to_time: Timestamp,
    /// When the cluster was removed from this console; null if unknown.
    pub removed_at: Option<Timestamp>,
    /// When the console deletes the log; null if it stays until a user deletes it.
    pub expires_at: Option<Timestamp>,
}

/// `time` is the formatted expiry of the log.
pub fn log_expiry_note(time: &str) -> String {
    format!(
        "The log of the continuous backup and its older base snapshots are deleted at {time}, or earlier if new \
         backups need the space."
    )
}

impl UnattachedLog {
    fn add(&mut self, part: &Self) {
        self.segments.0 += part.segments.0;
        self.bytes.0 += part.bytes.0;
        (self.from_time, self.to_time) = (self.from_time.min(part.from_time), self.to_time.max(part.to_time));
    }

    /// The cluster's name, or else the log's ID.
    pub fn name(&self) -> &str {
        if self.cluster_name.is_empty() { self.id.as_str() } else { &self.cluster_name }
    }

    pub fn deletion_warning(&self) -> &'static str {
        if self.discovered {
            "The recorded changes are deleted permanently, and the snapshots stay. The log may be the last copy of \
             these changes, or another console may still use it."
        } else {
            "The recorded changes and the older base snapshots are deleted permanently. The newest base snapshot stays."
        }
    }

    /// Whether two timelines are listed and deleted together.
    pub fn is_same_log(&self, other: &Self) -> bool {
        let is_same_cluster = self.cluster.is_some() && self.cluster == other.cluster;
        self.vault == other.vault
            && (self.id == other.id
                || (is_same_cluster && (self.discovered, self.expires_at) == (other.discovered, other.expires_at)))
    }

    /// Joins `timelines`, which are sorted oldest first, into logs.
    pub fn join(timelines: Vec<Self>) -> Vec<Self> {
        let mut logs: Vec<Self> = Vec::new();
        for timeline in timelines {
            match logs.iter_mut().find(|log| log.is_same_log(&timeline)) {
                Some(log) => log.add(&timeline),
                None => logs.push(timeline),
            }
        }
        logs
    }

    /// Completes a timeline that a scan has found, from its earlier record or else from one of its base snapshots.
    pub fn identified_by(self, known: Option<&Self>, base: Option<&Snapshot>) -> Self {
        if let Some(Self { cluster: cluster @ Some(_), cluster_name, discovered, removed_at, expires_at, .. }) =
            known.cloned()
        {
            let log = Self { cluster, cluster_name, ..self };
            // Another console has continued the timeline.
            let is_continued = removed_at.is_some_and(|at| log.to_time > at.plus_millis(RECORDER_STOP_MILLIS));
            return if is_continued { log } else { Self { discovered, removed_at, expires_at, ..log } };
        }

        let Some(base) = base else { return self };
        let (cluster, cluster_name) = (base.owning_cluster().cloned(), base.cluster_name.clone());
        Self { cluster, cluster_name, discovered: base.discovered, ..self }
    }
}
