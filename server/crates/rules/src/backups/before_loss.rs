//! The backups from before a loss of data, which retention keeps and the finding offers.

use super::good_data::Catalog;
use crate::clusters::expected::{BackupsBeforeLoss, DataLoss, DataLossKind};
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{Snapshot, Vault, VaultLocation};

/// The snapshots that retention keeps whatever their age. `snapshots` are good, and sorted newest first.
pub fn always_kept<'a>(snapshots: &'a [Snapshot], intact_times: &[Timestamp]) -> Vec<&'a Snapshot> {
    let newest = |is_wanted: &dyn Fn(&Snapshot) -> bool| {
        let wanted = Vec::from_iter(snapshots.iter().filter(|snapshot| is_wanted(snapshot)));
        wanted.first().copied().into_iter().chain(last_before_each(&wanted, intact_times))
    };

    // A file with a valid checksum can still fail to restore.
    let verified = newest(&|snapshot| snapshot.content.is_some());
    [newest(&|_| true), verified, newest(&Snapshot::counts_as_backup)].into_iter().flatten().collect()
}

/// For each of `times`, the newest of `snapshots` up to then, and the newest that no earlier loss has touched.
/// `snapshots` are sorted newest first, and `times` are empty before the first comparison.
pub fn last_before_each<'a>(snapshots: &[&'a Snapshot], times: &[Timestamp]) -> Vec<&'a Snapshot> {
    let last_before = |until: &Timestamp| {
        let mut earlier = snapshots.iter().copied().filter(|snapshot| snapshot.at <= *until);
        [earlier.clone().next(), earlier.find(|snapshot| !snapshot.after_loss)]
    };
    let times = if times.is_empty() { &[Timestamp(i64::MAX)] } else { times };
    times.iter().flat_map(last_before).flatten().collect()
}

impl BackupsBeforeLoss {
    pub fn new(loss: &DataLoss, catalog: &Catalog, vaults: &[Vault]) -> Self {
        let sources = catalog.before(Some(loss)).sources;
        let snapshots = sources.iter().filter(|source| source.timeline.is_none());
        let snapshot = snapshots.map(|source| &source.snapshot).find(|row| row.counts_as_backup());
        let vault = snapshot.and_then(|snapshot| vaults.iter().find(|vault| vault.id == snapshot.vault));

        // A new history reuses the revisions, so the time selects the window.
        let window = catalog.windows.iter().rfind(|window| window.from_time <= loss.before.at);
        Self {
            snapshot: snapshot.cloned(),
            threat: snapshot.zip(vault).and_then(|(snapshot, vault)| threat(snapshot, vault)),
            recorded_revision: sources.first().filter(|newest| newest.timeline.is_some()).map(|log| log.revision),
            can_undo: loss.kind == DataLossKind::Deleted
                && window.is_some_and(|window| window.to_revision.0 >= loss.after.revision),
        }
    }
}

fn threat(snapshot: &Snapshot, vault: &Vault) -> Option<String> {
    let name = &vault.name;
    let is_full = vault.budget.is_some_and(|budget| vault.used.0 + snapshot.bytes.0 > budget.0);
    let budget = format!("{name} is close to its size limit, so new backups can fail while the snapshot is kept.");
    let bucket = format!("The bucket of {name} can still expire the snapshot by its own rules, so download a copy.");

    let is_bucket = !matches!(vault.location, VaultLocation::Local { .. });
    let threats: Vec<String> = [is_full.then_some(budget), is_bucket.then_some(bucket)].into_iter().flatten().collect();
    (!threats.is_empty()).then(|| threats.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::good_data::tests as examples;
    use crate::clusters::expected::KeyTotal;
    use quorate_domain::backups::continuous::RestoreWindow;
    use quorate_domain::backups::snapshots::{ContentSummary, SnapshotOrigin, latest};
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::{SnapshotId, fixtures};

    /// Unverified snapshots at the times 4 to 1.
    fn snapshots() -> [Snapshot; 4] {
        [4, 3, 2, 1].map(|at: u8| Snapshot {
            id: SnapshotId::from_random([at; 10]),
            at: Timestamp(at.into()),
            origin: SnapshotOrigin::Manual,
            content: None,
            bytes: JsonU64(10),
            vault: fixtures::vault().id,
            ..fixtures::snapshot()
        })
    }

    fn kept(snapshots: &[Snapshot], until: Option<i64>) -> Vec<i64> {
        let times = always_kept(snapshots, until.map(Timestamp).as_slice()).into_iter().map(|snapshot| snapshot.at.0);
        times.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
    }

    fn loss(kind: DataLossKind) -> DataLoss {
        let count = |revision, at| KeyTotal { keys: 0, revision, at: Timestamp(at) };
        DataLoss {
            number: 1,
            kind,
            folder: Default::default(),
            resource: None,
            before: count(20, 2),
            after: count(30, 4),
            sampled_keys: Vec::new(),
        }
    }

    #[test]
    fn retention_keeps_the_last_snapshot_that_is_known_to_be_intact() {
        let mut all = snapshots();
        assert_eq!([kept(&all, None), kept(&all, Some(4)), kept(&all, Some(2))], [vec![4], vec![4], vec![2, 4]]);

        all[0].after_loss = true;
        assert_eq!(kept(&all, Some(9)), [3, 4], "the repair has no snapshot yet");

        all[1].discarded = true;
        all[3].content = Some(ContentSummary { keys: JsonU64(1), digest: String::new() });
        assert_eq!(kept(&all, Some(9)), [1, 2, 3, 4]);
    }

    #[test]
    fn each_loss_keeps_and_offers_the_last_snapshot_with_its_data() {
        let mut all = snapshots();
        all[..3].iter_mut().for_each(|snapshot| snapshot.after_loss = true);
        let kept = last_before_each(&Vec::from_iter(&all), &[Timestamp(1), Timestamp(2)]);
        assert_eq!(Vec::from_iter(kept.iter().map(|snapshot| snapshot.at.0)), [1, 1, 2, 1]);

        let offered = |first| {
            let (loss, mut earlier) = (loss(DataLossKind::Replaced), loss(DataLossKind::Replaced));
            earlier.before.at = Timestamp(first);
            let catalog = Catalog { snapshots: all.to_vec(), losses: vec![earlier], ..Catalog::default() };
            BackupsBeforeLoss::new(&loss, &catalog, &[])
        };
        assert_eq!([1, 2].map(|first| offered(first).snapshot.unwrap().at.0), [2, 1]);
    }

    #[test]
    fn latest_is_ambiguous_between_the_two_sides_of_a_loss() {
        let mut all = snapshots();
        all[1].after_loss = true;
        assert_eq!(latest(&all), Ok(Some(&all[0])));

        all[0].after_loss = true;
        assert_eq!(latest(&all), Err([&all[0], &all[2]]));
        assert_eq!(latest(&all[..2]), Ok(Some(&all[0])));
    }

    #[test]
    fn undo_needs_a_log_that_reaches_from_before_the_deletion_to_its_end() {
        let offer = |kind, from: i64, to: u64| {
            let window = RestoreWindow {
                timeline: examples::timeline(1),
                from_revision: JsonU64(1),
                to_revision: JsonU64(to),
                from_time: Timestamp(from),
                to_time: Timestamp(9),
            };
            let catalog = Catalog { snapshots: snapshots().into(), windows: vec![window], ..Catalog::default() };
            let backups = BackupsBeforeLoss::new(&loss(kind), &catalog, &[]);
            assert_eq!(backups.snapshot.unwrap().at, Timestamp(2));
            backups.can_undo
        };

        assert!(offer(DataLossKind::Deleted, 2, 30));
        assert!(!offer(DataLossKind::Deleted, 2, 29));
        assert!(!offer(DataLossKind::Deleted, 3, 30));
        assert!(!offer(DataLossKind::Replaced, 2, 30));
    }

    #[test]
    fn log_is_offered_if_it_has_more_than_the_last_snapshot() {
        let offered = |intact_revision| {
            let loss = examples::loss(DataLossKind::Replaced, (9, intact_revision), (11, 1));
            BackupsBeforeLoss::new(&loss, &examples::recorded(), &[]).recorded_revision
        };
        // The log can end after or before the last comparison.
        assert_eq!([90, 110].map(offered), [Some(100); 2]);
    }

    #[test]
    fn full_storage_is_named_as_a_threat() {
        let threat = |budget| {
            let vault = Vault { budget: Some(JsonU64(budget)), used: JsonU64(40), ..fixtures::vault() };
            let catalog = Catalog { snapshots: snapshots().into(), ..Catalog::default() };
            BackupsBeforeLoss::new(&loss(DataLossKind::Replaced), &catalog, &[vault]).threat
        };

        assert_eq!(threat(50), None);
        assert!(threat(49).unwrap().contains("size limit"));
    }
}
