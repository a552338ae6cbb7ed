//! The sources of a cluster's newest good data: snapshots, and revisions of its log.

use super::snapshots::Snapshot;
use crate::Timestamp;
use crate::ids::TimelineId;
use serde::{Deserialize, Serialize};

/// A snapshot, or a revision of the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GoodSource {
    /// For the log, its base snapshot.
    pub snapshot: Snapshot,
    /// `None` for a snapshot.
    pub timeline: Option<TimelineId>,
    pub revision: u64,
    /// The last time at which the revision is known to have been current.
    pub at: Timestamp,
    /// Why the source cannot be restored at present.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GoodData {
    /// Newest first. A snapshot precedes the log of the same revision, because it needs no build.
    pub sources: Vec<GoodSource>,
    /// The cluster has lost this data, and runs another history.
    pub is_before_loss: bool,
    /// A restore has followed the newest source, so no source has the last etcd cluster ID.
    pub is_before_restore: bool,
}

impl GoodSource {
    pub fn of(snapshot: &Snapshot) -> Self {
        Self {
            snapshot: snapshot.clone(),
            timeline: None,
            // A database that was never written to has no rows, and is at revision 1.
            revision: snapshot.revision.map_or(1, |revision| revision.0),
            at: snapshot.at,
            problem: snapshot.not_restorable_reason(),
        }
    }

    /// The name in a sentence, such as `the continuous backup`.
    pub fn name(&self) -> String {
        match self.timeline {
            Some(_) => "the continuous backup".to_owned(),
            None => format!("the snapshot {}", self.snapshot.name),
        }
    }
}

impl GoodData {
    /// The sources that are provably ahead of a survivor whose data has this etcd cluster ID, and at most this
    /// revision. A tie goes to the survivor, which also has the leases and the users.
    pub fn ahead_of(&self, etcd_cluster: &str, revision: Option<u64>) -> &[GoodSource] {
        let is_ahead = |(index, source): &(usize, &GoodSource)| match source.snapshot.etcd_cluster.as_str() {
            own if own.is_empty() || etcd_cluster.is_empty() => false,
            own if own == etcd_cluster => revision.is_some_and(|revision| source.revision > revision),
            // Each restore creates a new ID, so the survivor's history follows a loss, or precedes a restore.
            _ => {
                (self.is_before_loss && !self.is_before_restore)
                    || self.sources[*index..].iter().any(|older| older.snapshot.etcd_cluster == etcd_cluster)
            }
        };
        &self.sources[..self.sources.iter().enumerate().take_while(is_ahead).count()]
    }
}
