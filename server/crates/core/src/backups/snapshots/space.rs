//! Frees space for a new snapshot. The logs of continuous backups yield first, and then the snapshots that only a hold
//! keeps. Nothing yields unless the snapshot then fits.

use super::take::{SnapshotRequest, SnapshotStartError};
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_disk::{DiskSpace, with_headroom};
use quorate_domain::backups::snapshots::{Keep, Snapshot, SnapshotOrigin, SnapshotState, Vault, VaultLocation};
use quorate_domain::unattended::Work;
use quorate_domain::{ClusterId, ScheduleId, VaultId};
use quorate_store::SnapshotFilter;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const DISK_TIMEOUT: Duration = Duration::from_secs(2);
const YIELDED_DETAIL: &str = "deleted to free space for a new snapshot";

/// The free space of local storage, if its disk reports any in time.
pub(crate) async fn free_bytes(vault: &Vault) -> Option<u64> {
    let VaultLocation::Local { directory } = vault.location.clone() else { return None };
    let measure = spawn_blocking(move || DiskSpace::of(Path::new(&directory)));
    let space = timeout(DISK_TIMEOUT, measure).await.ok()?.ok()?.ok()?;
    (space.total > 0).then_some(space.free)
}

/// The files of one backup storage that may yield, each list in the order in which they do.
#[derive(Default)]
struct Reclaimable {
    logs: Vec<(ClusterId, u64)>,
    snapshots: Vec<(Option<Keep>, Snapshot)>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Tries to make `bytes` fit into the size limit and onto the disk of the requested storage.
    pub(super) async fn free_space(&self, request: &SnapshotRequest, bytes: u64) -> Result<(), SnapshotStartError> {
        // A base snapshot displaces only its own log.
        if matches!(request.origin, SnapshotOrigin::Continuous { .. }) {
            return Ok(());
        }

        let vault = &request.vault.vault;
        let over_budget = vault.budget.map(|budget| vault.used.0.saturating_add(bytes).saturating_sub(budget.0));
        let over_disk = free_bytes(vault).await.map(|free| with_headroom(bytes).saturating_sub(free));
        let shortfall = over_budget.max(over_disk).filter(|shortfall| *shortfall > 0);
        // Some file systems report freed space late, so progress is measured by the catalog.
        let Some(max_used) = shortfall.and_then(|shortfall| vault.used.0.checked_sub(shortfall)) else { return Ok(()) };

        if self.store.newest_snapshot(&request.cluster, Some(SnapshotState::Taking)).await?.is_some() {
            return Err(SnapshotStartError::Busy(CoreError::conflict(
                "A snapshot of the cluster is already in progress",
            )));
        }
        let schedule = request.run.as_ref().map(|run| &run.schedule);
        if let Some(schedule) = schedule {
            self.free_space_for(schedule, max_used).await?;
        }
        Ok(self.reclaim(&vault.id, schedule, max_used).await?)
    }

    async fn reclaim(&self, vault: &VaultId, due: Option<&ScheduleId>, max_used: u64) -> Result<(), CoreError> {
        let shortfall = self.used_above(vault, max_used).await?;
        if shortfall == 0 {
            return Ok(());
        }
        let Reclaimable { logs, snapshots } = self.reclaimable(vault, due).await?;
        let log_bytes: u64 = logs.iter().map(|(_, bytes)| bytes).sum();
        if log_bytes + snapshots.iter().map(|(_, row)| row.bytes.0).sum::<u64>() < shortfall {
            return Ok(());
        }

        // One cluster's failure must not prevent the snapshot of another. Its own maintenance reports the cause.
        for (cluster, _) in &logs {
            let _ = self.prune_log(cluster, vault, max_used, u64::MAX).await;
        }
        for (cluster, _) in &logs {
            if self.used_above(vault, max_used).await? > 0 {
                let _ = self.discard_log(cluster, YIELDED_DETAIL).await;
            }
        }
        for (_, row) in snapshots {
            if self.used_above(vault, max_used).await? > 0 {
                self.delete_unattended(&[row], YIELDED_DETAIL).await;
            }
        }
        Ok(())
    }

    pub(super) async fn used_above(&self, vault: &VaultId, max_used: u64) -> Result<u64, CoreError> {
        Ok(self.vault_row(vault).await?.vault.used.0.saturating_sub(max_used))
    }

    /// `due` is the schedule whose next snapshot needs the space.
    async fn reclaimable(&self, vault: &VaultId, due: Option<&ScheduleId>) -> Result<Reclaimable, CoreError> {
        let mut found = Reclaimable::default();
        if self.store.vault_denies_deletion(vault).await? {
            return Ok(found);
        }

        let filter = SnapshotFilter { vault: Some(vault.clone()), ..Default::default() };
        let stored = self.store.snapshots(&filter, u32::MAX).await?;
        let clusters: BTreeSet<ClusterId> = stored.into_iter().filter_map(|row| row.cluster).collect();
        for cluster in clusters {
            if self.unattended_hold(Work::FreeSpace, Some(&cluster)).await?.is_some() {
                continue;
            }

            let mut rows = Vec::new();
            let continuous = self.store.continuous_backup(&cluster).await?;
            if continuous.is_some_and(|row| row.vault == *vault) && !self.has_open_data_loss(&cluster).await {
                found.logs.push((cluster.clone(), self.store.total_log_bytes(&cluster).await?));
                rows = self.store.base_snapshots(&cluster).await?;
            }
            for schedule in self.store.schedules_of_cluster(&cluster).await? {
                rows.extend(self.expired_snapshots(&schedule, due == Some(&schedule.id)).await?);
            }

            let kept = self.kept_snapshots(&cluster).await?;
            rows.retain(|row| row.vault == *vault && row.is_good() && !row.protected);
            found.snapshots.extend(rows.into_iter().map(|row| (kept.get(&row.id).cloned(), row)));
        }

        found.logs.sort_by_key(|(_, bytes)| Reverse(*bytes));
        found.snapshots.retain(|(keep, _)| *keep != Some(Keep::Newest));
        let is_base = |row: &Snapshot| matches!(row.origin, SnapshotOrigin::Continuous { .. });
        found.snapshots.sort_by_key(|(keep, row)| (keep.clone(), !is_base(row), row.at));
        Ok(found)
    }
}
