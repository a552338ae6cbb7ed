//! When a log that belongs to no registered cluster expires, and what is deleted with it.

use super::{BaseSnapshot, SegmentInfo};
use quorate_domain::backups::continuous::UnattachedLog;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::ids::VaultId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::time::Timestamp;

const HOUR_MILLIS: i64 = 3_600_000;
const DAY_MILLIS: i64 = 24 * HOUR_MILLIS;

/// The first midnight UTC after the retention period, so that a removal can name the date before it happens.
pub fn log_expiry(removed_at: Timestamp, retention_hours: u32) -> Timestamp {
    let end = removed_at.plus_millis(i64::from(retention_hours) * HOUR_MILLIS);
    Timestamp((end.0.div_euclid(DAY_MILLIS) + 1) * DAY_MILLIS)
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
    use quorate_domain::backups::snapshots::SnapshotOrigin;
    use quorate_domain::ids::{ClusterId, SnapshotId, TimelineId};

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
        Snapshot { id, origin, roles_of: cluster(), ..quorate_domain::fixtures::snapshot() }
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
