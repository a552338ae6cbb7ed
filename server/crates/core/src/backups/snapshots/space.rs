//! Frees space for a new snapshot or log segment. The logs yield first, and then the snapshots that only a
//! retention hold keeps.
//! Nothing yields unless the new file then fits.

use super::take::{SnapshotRequest, SnapshotStartError};
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use quorate_disk::{DiskSpace, with_headroom};
use quorate_domain::backups::continuous::UnattachedLog;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, SnapshotState, Vault, VaultLocation};
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, ScheduleId, VaultId};
use quorate_rules::backups::continuous::SegmentInfo;
use quorate_rules::backups::snapshots::Keep;
use quorate_rules::unattended::Work;
use quorate_store::VaultRow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const DISK_TIMEOUT: Duration = Duration::from_secs(2);
const YIELDED_DETAIL: &str = "deleted to free space for a new backup";

/// The free space of local storage, if its disk reports any in time.
pub(crate) async fn free_bytes(vault: &Vault) -> Option<u64> {
    let VaultLocation::Local { directory } = vault.location.clone() else { return None };
    let measure = spawn_blocking(move || DiskSpace::of(Path::new(&directory)));
    let space = timeout(DISK_TIMEOUT, measure).await.ok()?.ok()?.ok()?;
    (space.total > 0).then_some(space.free)
}

/// The usage at which `bytes` would fit into the size limit and onto the disk; `None` if they fit now or never do.
/// Some file systems report freed space late, so progress is measured by the catalog.
async fn max_used(vault: &Vault, bytes: u64) -> Option<u64> {
    let over_budget = vault.budget.map(|budget| vault.used.0.saturating_add(bytes).saturating_sub(budget.0));
    let over_disk = free_bytes(vault).await.map(|free| with_headroom(bytes).saturating_sub(free));
    vault.used.0.checked_sub(over_budget.max(over_disk).filter(|shortfall| *shortfall > 0)?)
}

/// The new file that needs the space.
#[derive(Clone, Copy)]
enum Need<'a> {
    /// A snapshot, with the schedule whose turn it is.
    Snapshot(Option<&'a ScheduleId>),
    /// A base snapshot or a segment. Of the registered clusters' backups, it displaces only the old part of its own log.
    Log(&'a ClusterId),
}

struct YieldingLog {
    cluster: ClusterId,
    /// These yield first, oldest first and with their segments.
    old_bases: Vec<Snapshot>,
    /// The timelines whose other segments yield too.
    timelines: Vec<TimelineId>,
    segment_bytes: u64,
}

/// The files of one backup storage that may yield, each list in the order in which they do.
#[derive(Default)]
struct Reclaimable {
    removed_logs: Vec<UnattachedLog>,
    logs: Vec<YieldingLog>,
    snapshots: Vec<(Option<Keep>, Snapshot)>,
}

impl Reclaimable {
    fn bytes(&self) -> u64 {
        let logs = self.removed_logs.iter().map(|log| log.bytes.0).chain(self.logs.iter().map(|log| log.segment_bytes));
        logs.chain(self.snapshots.iter().map(|(_, row)| row.bytes.0)).sum()
    }

    fn exclude(&mut self, ids: &[String]) {
        let remains = |id: &str| ids.iter().all(|excluded| excluded != id);
        self.removed_logs.retain(|log| remains(log.id.as_str()));
        self.logs.retain(|log| remains(log.cluster.as_str()));
        self.snapshots.retain(|(_, row)| remains(row.id.as_str()));
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Tries to make `bytes` fit into the size limit and onto the disk of the requested storage.
    pub(super) async fn free_space(&self, request: &SnapshotRequest, bytes: u64) -> Result<(), SnapshotStartError> {
        let vault = &request.vault.vault;
        let Some(max_used) = max_used(vault, bytes).await else { return Ok(()) };
        if self.store.newest_snapshot(&request.cluster, Some(SnapshotState::Taking)).await?.is_some() {
            return Err(SnapshotStartError::Busy(CoreError::conflict(
                "A snapshot of the cluster is already in progress",
            )));
        }

        let schedule = request.run.as_ref().map(|run| &run.schedule);
        if let Some(schedule) = schedule {
            self.free_space_for(schedule, max_used).await?;
        }
        let is_base = matches!(request.origin, SnapshotOrigin::Continuous { .. });
        let need = if is_base { Need::Log(&request.cluster) } else { Need::Snapshot(schedule) };
        Ok(self.reclaim(&vault.id, need, max_used).await?)
    }

    /// Tries to make a segment of `bytes` fit. Returns the backup storage with its current usage.
    pub(crate) async fn free_space_for_segment(
        &self,
        cluster: &ClusterId,
        vault: &VaultId,
        bytes: u64,
    ) -> Result<VaultRow, CoreError> {
        let row = self.vault_row(vault).await?;
        let Some(max_used) = max_used(&row.vault, bytes).await else { return Ok(row) };
        self.reclaim(vault, Need::Log(cluster), max_used).await?;
        self.vault_row(vault).await
    }

    /// After a failed deletion, this continues only if the other files still free enough space.
    async fn reclaim(&self, vault: &VaultId, need: Need<'_>, max_used: u64) -> Result<(), CoreError> {
        let (mut tried, mut is_probed) = (Vec::new(), false);
        while self.used_above(vault, max_used).await? > 0 {
            let mut files = self.reclaimable(vault, need).await?;
            files.exclude(&tried);
            if files.bytes() < self.used_above(vault, max_used).await? {
                break;
            }
            if !is_probed {
                (tried, is_probed) = (self.undeletable(vault, &files).await?, true);
                continue;
            }
            match self.delete_in_order(vault, files, max_used).await? {
                Some(id) => tried.push(id),
                None => break,
            }
        }
        Ok(())
    }

    /// The IDs of those `files` whose deletion would fail, perhaps only after others have been deleted.
    async fn undeletable(&self, vault: &VaultId, files: &Reclaimable) -> Result<Vec<String>, CoreError> {
        // In storage that cannot be listed, the first deletion fails too.
        let Ok(storage) = self.available_storage(vault).await else { return Ok(Vec::new()) };
        let names = storage.undeletable_files().await.unwrap_or_default();
        let segments = Vec::from_iter(names.iter().filter_map(|name| SegmentInfo::parse(name, 0)));
        let is_locked = |timeline: &TimelineId| segments.iter().any(|segment| segment.timeline == *timeline);

        let snapshots = files.snapshots.iter().filter(|(_, row)| names.contains(&row.name));
        let mut ids = Vec::from_iter(snapshots.map(|(_, row)| row.id.to_string()));
        let unattached = self.store.unattached_timelines(Some(vault)).await?;
        for log in &files.removed_logs {
            if unattached.iter().any(|timeline| timeline.is_same_log(log) && is_locked(&timeline.id)) {
                ids.push(log.id.to_string());
            }
        }
        for log in &files.logs {
            let timelines = self.store.log_segment_timelines(&log.cluster).await?;
            if timelines.iter().any(is_locked) || log.old_bases.iter().any(|base| names.contains(&base.name)) {
                ids.push(log.cluster.to_string());
            }
        }
        Ok(ids)
    }

    /// Stops early with the ID of a log, cluster or snapshot if the remaining files must be counted again without it.
    async fn delete_in_order(
        &self,
        vault: &VaultId,
        files: Reclaimable,
        max_used: u64,
    ) -> Result<Option<String>, CoreError> {
        let failed = |id: &str, error: CoreError| -> Result<Option<String>, CoreError> {
            tracing::warn!(id, error = chain(&error), "cannot delete a log to free space");
            Ok(Some(id.to_owned()))
        };

        // This can free more or less than expected, as its listing also updates the records.
        if let Some(log) = files.removed_logs.first() {
            return match self.delete_log_unattended(log, YIELDED_DETAIL).await {
                Ok(()) => Ok(Some(log.id.to_string())),
                Err(error) => failed(log.id.as_str(), error),
            };
        }
        for log in &files.logs {
            for index in 0..log.old_bases.len() {
                if self.used_above(vault, max_used).await? > 0
                    && let Err(error) = self.prune_log(&log.cluster, &log.old_bases[..=index]).await
                {
                    return failed(log.cluster.as_str(), error);
                }
            }
        }
        for log in &files.logs {
            if self.used_above(vault, max_used).await? > 0
                && let Err(error) = self.discard_log(&log.cluster, &log.timelines, YIELDED_DETAIL).await
            {
                return failed(log.cluster.as_str(), error);
            }
        }
        for (_, row) in files.snapshots {
            if self.used_above(vault, max_used).await? > 0 && self.store.snapshot(&row.id).await?.is_some() {
                self.delete_unattended(std::slice::from_ref(&row), YIELDED_DETAIL).await;
                if self.store.snapshot(&row.id).await?.is_some() {
                    return Ok(Some(row.id.to_string()));
                }
            }
        }
        Ok(None)
    }

    pub(super) async fn used_above(&self, vault: &VaultId, max_used: u64) -> Result<u64, CoreError> {
        Ok(self.vault_row(vault).await?.vault.used.0.saturating_sub(max_used))
    }

    async fn reclaimable(&self, vault: &VaultId, need: Need<'_>) -> Result<Reclaimable, CoreError> {
        let mut found = Reclaimable::default();
        // A bucket that denies deletion expires the segments that the console no longer lists.
        let may_delete = !self.store.vault_denies_deletion(vault).await?;
        let clusters: BTreeSet<ClusterId> = match need {
            Need::Log(cluster) => BTreeSet::from([cluster.clone()]),
            Need::Snapshot(_) if !may_delete => BTreeSet::new(),
            Need::Snapshot(_) => self.snapshots_in(vault).await?.into_iter().filter_map(|row| row.cluster).collect(),
        };
        for cluster in clusters {
            if self.unattended_delay(Work::FreeSpace, Some(&cluster)).await?.is_none() {
                self.add_reclaimable(&mut found, cluster, vault, need).await?;
            }
        }
        found.snapshots.retain(|_| may_delete);

        found.removed_logs = UnattachedLog::join(self.store.unattached_timelines(Some(vault)).await?);
        found.removed_logs.retain(|log| may_delete && log.expires_at.is_some());
        if !found.removed_logs.is_empty() && self.unattended_delay(Work::FreeSpace, None).await?.is_some() {
            found.removed_logs.clear();
        }

        found.removed_logs.sort_by_key(|log| log.expires_at);
        found.logs.sort_by_key(|log| Reverse(log.segment_bytes));
        let is_base = |row: &Snapshot| matches!(row.origin, SnapshotOrigin::Continuous { .. });
        found.snapshots.sort_by_key(|(keep, row)| (keep.clone(), !is_base(row), row.at));
        Ok(found)
    }

    async fn add_reclaimable(
        &self,
        found: &mut Reclaimable,
        cluster: ClusterId,
        vault: &VaultId,
        need: Need<'_>,
    ) -> Result<(), CoreError> {
        let mut rows = self.store.base_snapshots(&cluster).await?;
        rows.retain(|row| row.vault == *vault);
        if !rows.is_empty() {
            let mut old_bases = if rows.len() > 1 { self.old_bases(&cluster).await? } else { Vec::new() };
            old_bases.retain(|row| row.vault == *vault);

            let (timelines, segment_bytes) = if matches!(need, Need::Log(_)) || self.has_open_data_loss(&cluster).await
            {
                rows.clone_from(&old_bases);
                (Vec::new(), self.segment_bytes_of(&cluster, &old_bases).await?)
            } else {
                let (timelines, sizes): (Vec<_>, Vec<u64>) =
                    self.store.log_timelines_in(&cluster, vault).await?.into_iter().unzip();
                (timelines, sizes.iter().sum())
            };
            found.logs.push(YieldingLog { cluster: cluster.clone(), old_bases, timelines, segment_bytes });
        }
        if let Need::Snapshot(due) = need {
            for schedule in self.store.schedules_of_cluster(&cluster).await? {
                rows.extend(self.expired_snapshots(&schedule, due == Some(&schedule.id)).await?);
            }
        }

        rows.retain(|row| row.vault == *vault && row.is_good() && !row.protected);
        if rows.is_empty() {
            return Ok(());
        }
        let kept = self.kept_snapshots(&cluster).await?;
        let mut tx = self.store.begin().await?;
        for row in rows {
            let keep = kept.get(&row.id).cloned();
            let stays =
                matches!((&keep, need), (Some(Keep::Newest), _) | (Some(Keep::RetentionHold { .. }), Need::Log(_)));
            if !stays && tx.unfinished_operation_referencing(row.id.as_str()).await?.is_none() {
                found.snapshots.push((keep, row));
            }
        }
        Ok(tx.rollback().await?)
    }
}
