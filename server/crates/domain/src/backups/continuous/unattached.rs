//! The logs in backup storage that belong to no registered cluster.

use super::{BaseSnapshot, SegmentInfo};
use crate::backups::snapshots::Snapshot;
use crate::ids::{ClusterId, TimelineId, VaultId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

const HOUR_MILLIS: i64 = 3_600_000;
const DAY_MILLIS: i64 = 24 * HOUR_MILLIS;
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

/// The first midnight UTC after the retention period, so that a removal can name the date before it happens.
pub fn log_expiry(removed_at: Timestamp, retention_hours: u32) -> Timestamp {
    let end = removed_at.plus_millis(i64::from(retention_hours) * HOUR_MILLIS);
    Timestamp((end.0.div_euclid(DAY_MILLIS) + 1) * DAY_MILLIS)
}

/// `time` is the formatted result of [`log_expiry`].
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

/// A timeline that a scan has found. `total` has the size and the times of all its segments.
pub fn found_log(vault: &VaultId, segments: u64, total: SegmentInfo) -> UnattachedLog {
    UnattachedLog {
        id: total.timeline,
        vault: vault.clone(),
        cluster: None,
        cluster_name: String::new(),
        discovered: true,
        segments: JsonU64(segments),
        bytes: JsonU64(total.bytes),
        from_time: total.first_at,
        to_time: total.last_at,
        removed_at: None,
        expires_at: None,
    }
}

/// The base snapshots that are deleted with the log. The cluster's last data stays, also that from before a loss.
/// `snapshots` are those of the log's storage, newest first.
pub fn expendable_bases(log: &UnattachedLog, mut snapshots: Vec<Snapshot>) -> Vec<Snapshot> {
    snapshots.retain(|row| {
        log.cluster.is_some() && row.roles_of == log.cluster && !row.discovered && BaseSnapshot::of(row).is_some()
    });
    let usable = || snapshots.iter().filter(|row| BaseSnapshot::of(row).is_some_and(|base| base.usable));
    let kept = [usable().next(), usable().find(|row| !row.after_loss)].map(|row| row.map(|row| row.id.clone()));
    snapshots.retain(|row| !log.discovered && !row.protected && !kept.contains(&Some(row.id.clone())));
    snapshots
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::snapshots::SnapshotOrigin;
    use crate::ids::SnapshotId;

    fn cluster() -> Option<ClusterId> {
        Some(ClusterId::from_random([1; 10]))
    }

    /// A timeline of 10 bytes that ends at `minute`, as a scan finds it.
    fn found(timeline: u8, minute: i64) -> UnattachedLog {
        let name = format!("log_tl-a_{0:020}_{0:020}_0_{1}_1_0.seg", 5, minute * 60_000);
        let segment = SegmentInfo::parse(&name, 10).unwrap();
        let segment = SegmentInfo { timeline: TimelineId::from_random([timeline; 10]), ..segment };
        found_log(&VaultId::from_random([1; 10]), 1, segment)
    }

    fn removed(timeline: u8) -> UnattachedLog {
        let (removed_at, expires_at) = (Some(Timestamp(0)), Some(Timestamp(DAY_MILLIS)));
        UnattachedLog { cluster: cluster(), discovered: false, removed_at, expires_at, ..found(timeline, 0) }
    }

    fn base(number: u8) -> Snapshot {
        let origin = SnapshotOrigin::Continuous { timeline: TimelineId::from_random([1; 10]) };
        let id = SnapshotId::from_random([number; 10]);
        Snapshot { id, origin, roles_of: cluster(), ..crate::fixtures::snapshot() }
    }

    #[test]
    fn log_expires_at_the_first_midnight_after_its_retention_period() {
        let expiry = |hour: i64, retention| log_expiry(Timestamp(hour * HOUR_MILLIS), retention).0 / DAY_MILLIS;
        assert_eq!([expiry(1, 72), expiry(23, 72), expiry(25, 72), expiry(23, 2)], [4, 4, 5, 2]);
    }

    #[test]
    fn scan_never_gives_a_log_an_expiry_and_ends_that_of_a_continued_one() {
        let scanned = |minute, known: Option<UnattachedLog>, base: Option<Snapshot>| {
            let log = found(1, minute).identified_by(known.as_ref(), base.as_ref());
            (log.cluster.is_some(), log.discovered, log.expires_at.is_some())
        };

        assert_eq!(scanned(1, Some(removed(1)), None), (true, false, true));
        assert_eq!(scanned(11, Some(removed(1)), Some(base(1))), (true, true, false));
        assert_eq!(scanned(1, None, Some(base(1))), (true, false, false), "an earlier release removed the cluster");
        assert_eq!(scanned(1, None, Some(Snapshot { discovered: true, ..base(1) })), (true, true, false));
        assert_eq!(scanned(1, Some(found(1, 0)), None), (false, true, false));
    }

    #[test]
    fn only_the_timelines_of_one_removal_are_one_log() {
        let continued = UnattachedLog { cluster: cluster(), ..found(3, 0) };
        let logs = UnattachedLog::join(vec![removed(1), removed(2), continued, found(4, 0), found(5, 0)]);
        assert_eq!(Vec::from_iter(logs.iter().map(|log| log.bytes.0)), [20, 10, 10, 10]);
    }

    #[test]
    fn newest_base_snapshot_and_the_last_one_before_a_loss_outlast_the_log() {
        let snapshots = vec![
            Snapshot { after_loss: true, ..base(1) },
            Snapshot { after_loss: true, ..base(2) },
            base(3),
            base(4),
            Snapshot { protected: true, ..base(5) },
            Snapshot { origin: SnapshotOrigin::Manual, ..base(6) },
            Snapshot { roles_of: None, ..base(7) },
            Snapshot { discovered: true, ..base(8) },
        ];

        assert_eq!(expendable_bases(&removed(1), snapshots.clone()), [snapshots[1].clone(), base(4)]);
        assert!(expendable_bases(&UnattachedLog { discovered: true, ..removed(1) }, snapshots).is_empty());
    }
}
