//! Deletes the base snapshots and segments that exceed the retention period or a size limit.

use super::upkeep::HOUR_MILLIS;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::snapshots::{check_budget, free_bytes};
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use futures::future::try_join_all;
use quorate_domain::backups::before_loss::last_before_each;
use quorate_domain::backups::continuous::{BaseSnapshot, expired_base_count, log_size_limit};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::ids::TimelineId;
use quorate_domain::unattended::Work;
use quorate_domain::{ClusterId, VaultId};
use quorate_store::{ContinuousBackupRow, VaultRow};

/// Lower than the limit for reads, because the retention of many clusters can run at once.
const MAX_CONCURRENT_DELETES: usize = 32;

#[quorate_macros::boxed_futures]
impl Backups {
    pub(super) async fn apply_log_retention(&self, row: &ContinuousBackupRow) -> Result<(), CoreError> {
        if self.unattended_hold(Work::Retention, Some(&row.cluster)).await?.is_some() {
            return Ok(());
        }
        let bases = self.bases(&row.cluster).await?;
        let cutoff = self.now().plus_millis(-i64::from(row.retention_hours) * HOUR_MILLIS);
        self.delete_bases(&row.cluster, &bases, expired_base_count(&bases, cutoff)).await
    }

    /// Deletes the cluster's oldest base snapshots and segments until `bytes` fit in the budget. The newest usable base
    /// snapshot is kept, so the space can still be insufficient. Returns the backup storage with its current usage.
    pub(super) async fn prune_log_to_fit_budget(
        &self,
        cluster: &ClusterId,
        vault: &VaultId,
        bytes: u64,
    ) -> Result<VaultRow, CoreError> {
        let row = self.vault_row(vault).await?;
        let Some(budget) = row.vault.budget.filter(|_| check_budget(&row.vault, bytes).is_err()) else {
            return Ok(row);
        };
        self.prune_log(cluster, vault, budget.0.saturating_sub(bytes), u64::MAX).await?;
        self.vault_row(vault).await
    }

    /// The size that the segments of a log may reach now.
    pub(super) async fn log_limit(&self, row: &ContinuousBackupRow) -> Result<u64, CoreError> {
        let free = free_bytes(&self.vault_row(&row.vault).await?.vault).await;
        Ok(log_size_limit(row.max_log_mib, self.store.total_log_bytes(&row.cluster).await?, free))
    }

    /// Makes a segment of `bytes` fit in the log's own size limit. An empty log accepts any segment.
    pub(super) async fn prune_log_to_fit_limit(&self, cluster: &ClusterId, bytes: u64) -> Result<(), CoreError> {
        let Some(row) = self.store.continuous_backup(cluster).await? else { return Ok(()) };
        let limit = self.log_limit(&row).await?;
        let max_log = limit.saturating_sub(bytes);
        if self.store.total_log_bytes(cluster).await? <= max_log {
            return Ok(());
        }

        self.prune_log(cluster, &row.vault, u64::MAX, max_log).await?;
        if self.store.total_log_bytes(cluster).await? > max_log {
            self.discard_log(cluster, "the log has reached its size limit").await?;
        }
        if self.store.total_log_bytes(cluster).await? > max_log {
            return Err(CoreError::conflict(format!(
                "The log has reached its size limit of {} MiB, and cannot be deleted during an open loss or while \
                 retention is paused. Repair or accept the loss, or raise the limit",
                limit >> 20
            )));
        }
        Ok(())
    }

    /// Deletes the cluster's oldest base snapshots and their segments until the storage uses at most `max_used` bytes,
    /// and the segments at most `max_log`. The newest usable base snapshot and its segments stay.
    pub(crate) async fn prune_log(
        &self,
        cluster: &ClusterId,
        vault: &VaultId,
        max_used: u64,
        max_log: u64,
    ) -> Result<(), CoreError> {
        if self.unattended_hold(Work::FreeSpace, Some(cluster)).await?.is_some() {
            return Ok(());
        }
        let bases = self.bases(cluster).await?;
        for count in (1..bases.len()).filter(|count| bases[*count].usable).collect::<Vec<usize>>() {
            let used = self.vault_row(vault).await?.vault.used.0;
            if used <= max_used && self.store.total_log_bytes(cluster).await? <= max_log {
                break;
            }
            self.delete_bases(cluster, &bases, count).await?;
        }
        Ok(())
    }

    /// Deletes all segments, unless they may be needed to repair a loss. A new base snapshot starts the next window.
    pub(crate) async fn discard_log(&self, cluster: &ClusterId, reason: &str) -> Result<(), CoreError> {
        let timelines = self.store.log_segment_timelines(cluster).await?;
        if timelines.is_empty()
            || self.unattended_hold(Work::FreeSpace, Some(cluster)).await?.is_some()
            || self.has_open_data_loss(cluster).await
        {
            return Ok(());
        }

        let name = self.clusters.load_cluster_record(cluster).await?.name;
        self.audit.record(AuditDraft::by_console("continuous_backup.discard", &name).detail(reason)).await?;
        let shared = self.shared(cluster);
        let _deleting = shared.retention.lock().await;
        for timeline in timelines {
            self.delete_segments(cluster, &timeline, u64::MAX).await?;
        }
        self.request_base_if_log_end_not_restorable(cluster).await
    }

    /// Compares the cluster with its record first.
    pub(crate) async fn has_open_data_loss(&self, cluster: &ClusterId) -> bool {
        self.intact_until(cluster).await;
        self.clusters.expected(cluster, |expected| expected.lost_after().is_some())
    }

    /// Deletes the first `count` of `bases`, and the segments that no remaining base snapshot needs. The last base
    /// snapshot from before each loss stays with its segments, and a held one without them.
    async fn delete_bases(&self, cluster: &ClusterId, bases: &[BaseSnapshot], count: usize) -> Result<(), CoreError> {
        let mut expired = bases[..count].to_vec();
        if count > 0 {
            let (intact_times, rows) = (self.intact_times(cluster).await, self.store.base_snapshots(cluster).await?);
            let is_usable = |row: &&Snapshot| BaseSnapshot::of(row).is_some_and(|base| base.usable);
            let kept = last_before_each(&Vec::from_iter(rows.iter().rev().filter(is_usable)), &intact_times);
            expired.retain(|base| kept.iter().all(|kept| kept.id != base.id));
        }

        let shared = self.shared(cluster);
        let _deleting = shared.retention.lock().await;
        let mut rows = Vec::new();
        for base in &expired {
            rows.extend(self.store.snapshot(&base.id).await?);
        }
        for row in self.without_kept(cluster, rows).await? {
            if !row.protected && row.state != SnapshotState::Taking && !self.is_left_to_bucket(&row).await {
                // A deletion that the storage refuses is audited only once.
                let mut tx = self.store.begin().await?;
                let is_first_attempt = !tx.is_deleting_snapshot(&row.id).await?;
                tx.rollback().await?;

                drop(shared.files.write().await);
                let draft = AuditDraft::by_console("snapshot.delete", &row.name).detail("expired in continuous backup");
                let deletion = self.delete_snapshot_and_files(&row, is_first_attempt.then_some(draft)).await;
                if !self.is_left_to_bucket(&row).await {
                    deletion?;
                }
            }
        }

        // Read the timelines before the base snapshots. A base snapshot is stored before its timeline's segments, so
        // `remaining` then includes the base snapshot of a timeline that has just started.
        let timelines = self.store.log_segment_timelines(cluster).await?;
        let mut remaining = self.bases(cluster).await?;
        remaining.retain(|base| expired.iter().all(|expired| expired.id != base.id));
        for timeline in timelines {
            let oldest = remaining.iter().filter(|base| base.timeline == timeline).map(|base| base.revision).min();
            self.delete_segments(cluster, &timeline, oldest.unwrap_or(u64::MAX)).await?;
        }
        Ok(())
    }

    async fn delete_segments(&self, cluster: &ClusterId, timeline: &TimelineId, to: u64) -> Result<(), CoreError> {
        let segments = self.store.log_segments_up_to(cluster, timeline, to).await?;
        // All segments of a timeline are in one backup storage.
        let Some((vault, _)) = segments.first() else { return Ok(()) };
        let row = self.vault_row(vault).await?;
        let storage = self.open_storage(&row).await?;
        self.require_available_vault(&row.vault, &storage).await?;

        // New readers ignore expired segments, so only the current readers must finish.
        let mut tx = self.store.begin().await?;
        tx.expire_log_segments(cluster, timeline, to).await?;
        tx.commit().await?;
        drop(self.shared(cluster).files.write().await);

        let may_delete = !self.store.vault_denies_deletion(vault).await?;
        for batch in segments.chunks(storage.concurrency().min(MAX_CONCURRENT_DELETES)) {
            if may_delete {
                let names: Vec<String> = batch.iter().map(|(_, segment)| segment.name()).collect();
                let deletions: Vec<_> = names.iter().map(|name| storage.delete_if_permitted(name)).collect();
                try_join_all(deletions).await.map_err(storage_error_to_problem)?;
            }

            let mut tx = self.store.begin().await?;
            for (_, segment) in batch {
                tx.delete_log_segment(cluster, segment).await?;
            }
            tx.commit().await?;
        }
        Ok(())
    }
}
