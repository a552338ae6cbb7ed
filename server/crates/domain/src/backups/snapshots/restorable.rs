//! Decides whether a snapshot can be restored. Plans, `latest`, pages, metrics and findings all use these rules.

use super::Snapshot;
use crate::etcd::version::Version;

/// The error for an encrypted snapshot that can only be downloaded.
const NO_IDENTITY_ERROR: &str = "the snapshot is encrypted, and the console has no identity to decrypt it: add the age identity to its \
     backup storage first";

impl Snapshot {
    /// Returns the reason why the console cannot read the snapshot's content, if any.
    pub fn unreadable_reason(&self) -> Option<String> {
        match self.is_good() {
            true => self.locked.then(|| NO_IDENTITY_ERROR.to_owned()),
            false if self.problem.is_empty() => Some("the snapshot is incomplete".to_owned()),
            false => Some(self.problem.clone()),
        }
    }

    /// Returns the reason why the snapshot cannot be restored to any cluster, if any.
    pub fn unusable_reason(&self) -> Option<String> {
        self.unreadable_reason()
            .or_else(|| self.rejected_by_etcd.then(|| self.problem.clone()))
            .or_else(|| self.unavailable.clone())
    }

    /// Whether the snapshot is from a later minor version, whose data `etcd` cannot open.
    pub fn is_too_new_for(&self, etcd: Version) -> bool {
        self.version.is_some_and(|own| own.major_minor() > etcd.major_minor())
    }

    /// Returns the reason why the snapshot cannot be restored to its cluster as it is now, if any.
    pub fn not_restorable_reason(&self) -> Option<String> {
        self.unusable_reason().or_else(|| {
            let running = self.too_new_for?;
            Some(format!("the snapshot is from etcd {}, but the cluster runs {running}", self.version_label()?))
        })
    }

    /// Whether a restore may select the snapshot as the latest. A new uploaded or built snapshot can have old data.
    pub fn can_be_latest(&self) -> bool {
        self.origin.is_from_member() && !self.discarded && self.not_restorable_reason().is_none()
    }

    /// Like [`Self::can_be_latest`], but a team may keep the age identity outside the console until it is needed.
    pub fn counts_as_backup(&self) -> bool {
        Self { locked: false, ..self.clone() }.can_be_latest()
    }

    /// Whether restoring `source` discards writes that this snapshot contains.
    pub fn is_discarded_by(&self, source: &Self) -> bool {
        let is_other_history = source.cluster != self.cluster || source.origin == super::SnapshotOrigin::Upload;
        // A built snapshot has no time, and a history that started over has low revisions.
        let is_later = source.taken_at().map_or(self.after_loss, |at| self.at > at) || self.revision > source.revision;
        self.id != source.id && self.origin.is_from_member() && (is_other_history || is_later)
    }
}

/// The snapshot that `latest` means. If the newest one was taken after a loss, the error has it and the last one from
/// before. `snapshots` are sorted newest first.
pub fn latest(snapshots: &[Snapshot]) -> Result<Option<&Snapshot>, [&Snapshot; 2]> {
    let mut candidates = snapshots.iter().filter(|snapshot| snapshot.can_be_latest());
    let Some(newest) = candidates.next() else { return Ok(None) };

    match candidates.find(|older| newest.after_loss && !older.after_loss) {
        Some(before) => Err([newest, before]),
        None => Ok(Some(newest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::snapshots::{SnapshotOrigin, SnapshotState};
    use crate::json_u64::JsonU64;
    use crate::{ClusterId, SnapshotId, Timestamp};

    fn taken(at: u8, revision: u64) -> Snapshot {
        Snapshot {
            id: SnapshotId::from_random([at; 10]),
            at: Timestamp(at.into()),
            revision: Some(JsonU64(revision)),
            version: Some(Version::new(3, 6, 5)),
            origin: SnapshotOrigin::Manual,
            ..crate::fixtures::snapshot()
        }
    }

    #[test]
    fn only_a_restorable_snapshot_of_current_data_is_a_backup() {
        let good = || taken(1, 1);
        // The columns are: restorable by name, selected as the latest, and counted as a backup.
        for (snapshot, expected) in [
            (good(), [true; 3]),
            (Snapshot { state: SnapshotState::Failed, ..good() }, [false; 3]),
            (Snapshot { rejected_by_etcd: true, ..good() }, [false; 3]),
            (Snapshot { unavailable: Some("unmounted".into()), ..good() }, [false; 3]),
            (Snapshot { too_new_for: Some(Version::new(3, 5, 30)), ..good() }, [false; 3]),
            (Snapshot { discarded: true, ..good() }, [true, false, false]),
            (Snapshot { origin: SnapshotOrigin::Upload, ..good() }, [true, false, false]),
            (Snapshot { locked: true, ..good() }, [false, false, true]),
        ] {
            let by_name = snapshot.not_restorable_reason().is_none();
            assert_eq!([by_name, snapshot.can_be_latest(), snapshot.counts_as_backup()], expected, "{snapshot:?}");
        }
        assert_eq!([5, 6, 7].map(|minor| good().is_too_new_for(Version::new(3, minor, 0))), [true, false, false]);
    }

    #[test]
    fn failed_snapshot_always_has_a_reason() {
        for (problem, reason) in [("", "the snapshot is incomplete"), ("disk full", "disk full")] {
            let failed = Snapshot { state: SnapshotState::Failed, problem: problem.into(), ..taken(1, 1) };
            assert_eq!(failed.not_restorable_reason().as_deref(), Some(reason));
        }
    }

    #[test]
    fn restore_keeps_its_source_a_twin_and_uploaded_snapshots() {
        let source = taken(2, 20);
        let twin = Snapshot { at: source.at, ..taken(3, 20) };
        let uploaded = Snapshot { origin: SnapshotOrigin::Upload, ..taken(4, 40) };

        assert_eq!([&source, &twin, &uploaded].map(|snapshot| snapshot.is_discarded_by(&source)), [false; 3]);
    }

    #[test]
    fn restore_discards_the_snapshots_after_its_source() {
        // A change of users raises no revision.
        let all = [taken(1, 10), taken(2, 20), taken(3, 20), taken(4, 40)];
        let discarded = |source: Snapshot| all.each_ref().map(|snapshot| snapshot.is_discarded_by(&source));
        assert_eq!(discarded(taken(2, 20)), [false, false, true, true]);

        let origin = SnapshotOrigin::PointInTime { guessed_lease_ttls: None };
        let built = Snapshot { origin, ..taken(9, 20) };
        assert!(Snapshot { after_loss: true, ..taken(5, 1) }.is_discarded_by(&built));
        assert_eq!(discarded(built), [false, false, false, true]);
        assert_eq!(discarded(Snapshot { origin: SnapshotOrigin::Upload, ..taken(9, 99) }), [true; 4]);
        assert_eq!(discarded(Snapshot { cluster: Some(ClusterId::from_random([77; 10])), ..taken(9, 99) }), [true; 4]);
    }
}
