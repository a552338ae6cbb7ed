//! Whether a new cluster gets a continuous backup, and how large its log may grow.

use super::BaseSnapshot;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::plural::{format_bytes, pluralize_grouped};
use quorate_domain::time::Timestamp;

pub const DEFAULT_MAX_LOG_MIB: u32 = 4096;
/// A smaller log frees too little space to be worth deleting.
const MIN_DISK_LIMIT_BYTES: u64 = 256 << 20;
/// The window that makes recording Kubernetes worthwhile. It outlasts a night.
const MIN_KUBERNETES_HOURS: u64 = 12;

/// Why continuous backup stays off in a new cluster, until an admin enables it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordingObstacle {
    UnencryptedStorage,
    UnknownWriteRate,
    HighWriteRate,
    RestrictedUser,
    DeletionDenied,
    EarlierLog,
}

impl RecordingObstacle {
    pub fn note(self) -> String {
        let reason = match self {
            Self::UnencryptedStorage => {
                "the log would contain all Kubernetes Secrets, and the default backup storage is not encrypted"
            }
            Self::UnknownWriteRate => "the write rate of Kubernetes is not known",
            Self::HighWriteRate => "Kubernetes writes too much for the size limit of the log",
            Self::RestrictedUser => "the etcd user may not read all keys or take snapshots",
            Self::DeletionDenied => "the bucket denies deletion, so the log would have no size limit",
            Self::EarlierLog => "its retention would delete an earlier log of this cluster from backup storage",
        };
        format!("Continuous backup stays off, because {reason}. You can enable it on the cluster's Backups tab.")
    }
}

/// The backup storage that would get the log of a new cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogStorage {
    pub is_encrypted: bool,
    /// The bytes that the log may take with the default settings.
    pub size_limit: u64,
}

impl LogStorage {
    /// Why a Kubernetes cluster with this write rate is recorded only on request.
    pub fn kubernetes_obstacle(self, bytes_per_hour: Option<u64>) -> Option<RecordingObstacle> {
        match bytes_per_hour {
            _ if !self.is_encrypted => Some(RecordingObstacle::UnencryptedStorage),
            None => Some(RecordingObstacle::UnknownWriteRate),
            Some(rate) if rate.saturating_mul(MIN_KUBERNETES_HOURS) > self.size_limit => {
                Some(RecordingObstacle::HighWriteRate)
            }
            Some(_) => None,
        }
    }
}

/// A sentence about the time that a log of `size_limit` bytes covers in a Kubernetes cluster.
pub fn log_estimate(bytes_per_hour: u64, size_limit: u64) -> String {
    let time = match size_limit / bytes_per_hour.max(1) {
        0 => "less than an hour".to_owned(),
        hours => pluralize_grouped(hours, "hour"),
    };
    let (rate, limit) = (format_bytes(bytes_per_hour), format_bytes(size_limit));
    format!("Kubernetes writes about {rate} of log per hour, so a size limit of {limit} covers {time}.")
}

/// The size in bytes that a log of `log_bytes` may reach. With a limit, it also never takes more than it leaves free on
/// a local disk, which many logs can share with the console's database.
pub fn log_size_limit(max_log_mib: u32, log_bytes: u64, free_disk_bytes: Option<u64>) -> u64 {
    if max_log_mib == 0 {
        return u64::MAX;
    }
    let on_disk = free_disk_bytes.map_or(u64::MAX, |free| free.midpoint(log_bytes).max(MIN_DISK_LIMIT_BYTES));
    on_disk.min(u64::from(max_log_mib) << 20)
}

/// The size of those `bases` (oldest first) that count toward the size limit. The last two of the current timeline do
/// not count, or the window of a database that is larger than the limit would end with each new base snapshot.
pub fn counted_base_bytes(bases: &[Snapshot], now: Timestamp) -> u64 {
    let mut usable = bases.iter().rev().filter_map(BaseSnapshot::of).filter(|base| base.usable);
    let newest = usable.next();
    let previous = usable.next().filter(|base| newest.as_ref().is_some_and(|newest| newest.timeline == base.timeline));

    let is_exempt = |row: &Snapshot| {
        row.protected
            || row.active_retention_hold(now).is_some()
            || newest.iter().chain(&previous).any(|base| base.id == row.id)
    };
    bases.iter().filter(|row| row.is_good() && !is_exempt(row)).map(|row| row.bytes.0).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::backups::snapshots::{SnapshotOrigin, SnapshotState};
    use quorate_domain::ids::{SnapshotId, TimelineId};
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn base_snapshots_count_unless_the_current_window_or_a_protection_needs_them() {
        let base = |bytes: u8, timeline: u8| Snapshot {
            id: SnapshotId::from_random([bytes; 10]),
            bytes: JsonU64(bytes.into()),
            origin: SnapshotOrigin::Continuous { timeline: TimelineId::from_random([timeline; 10]) },
            ..quorate_domain::fixtures::snapshot()
        };
        let counted = |bases: &[Snapshot]| counted_base_bytes(bases, Timestamp(0));

        assert_eq!(counted(&[base(1, 1), base(2, 1), base(4, 1)]), 1);
        assert_eq!(counted(&[base(1, 1), base(2, 2), base(4, 3)]), 3);
        assert_eq!(counted(&[Snapshot { protected: true, ..base(1, 1) }, base(2, 2), base(4, 3)]), 2);
        assert_eq!(counted(&[base(1, 1), base(2, 2), Snapshot { state: SnapshotState::Failed, ..base(4, 3) }]), 1);
    }

    #[test]
    fn kubernetes_is_recorded_if_encrypted_storage_has_space_for_twelve_hours() {
        let storage = LogStorage { is_encrypted: true, size_limit: 1200 };
        assert_eq!(
            [Some(100), Some(101), None].map(|rate| storage.kubernetes_obstacle(rate)),
            [None, Some(RecordingObstacle::HighWriteRate), Some(RecordingObstacle::UnknownWriteRate)]
        );
        let plain = LogStorage { is_encrypted: false, ..storage };
        assert_eq!(plain.kubernetes_obstacle(Some(1)), Some(RecordingObstacle::UnencryptedStorage));

        assert!(
            log_estimate(300 << 20, 4 << 30)
                .ends_with("300 MiB of log per hour, so a size limit of 4 GiB covers 13 hours.")
        );
        assert!(log_estimate(5 << 30, 4 << 30).ends_with("covers less than an hour."));
    }

    #[test]
    fn log_is_limited_by_its_setting_and_by_half_of_the_space_that_it_could_take() {
        let limit =
            |max: u32, log: u64, free: Option<u64>| log_size_limit(max, log << 20, free.map(|mib| mib << 20)) >> 20;

        assert_eq!([limit(4096, 100, None), limit(4096, 100, Some(90_000))], [4096, 4096]);
        assert_eq!([limit(4096, 1500, Some(500)), limit(4096, 10, Some(0)), limit(8, 10, Some(0))], [1000, 256, 8]);
        assert_eq!(log_size_limit(0, 1 << 40, Some(0)), u64::MAX);
    }
}
