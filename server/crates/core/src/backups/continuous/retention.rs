//! Deletes the base snapshots and segments that exceed the retention period or a size limit.

use super::upkeep::HOUR_MILLIS;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::snapshots::free_bytes;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use futures::future::try_join_all;
use quorate_backup_storage::Vault as Storage;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, VaultId};
use quorate_rules::backups::before_loss::last_before_each;
use quorate_rules::backups::continuous::{
    BaseSnapshot, SegmentInfo, counted_base_bytes, expired_base_count, log_size_limit,
};
use quorate_rules::unattended::Work;
use quorate_store::ContinuousBackupRow;

/// Lower than the limit for reads, because the retention of many clusters can run at once.
pub(crate) const MAX_CONCURRENT_DELETES: usize = 32;

#[quorate_macros::boxed_futures]
impl Backups {
    pub(super) async fn apply_log_retention(&self, row: &ContinuousBackupRow) -> Result<(), CoreError> {
        if self.unattended_delay(Work::Retention, Some(&row.cluster)).await?.is_none() {
            let bases = self.bases(&row.cluster).await?;
            let cutoff = self.now().plus_millis(-i64::from(row.retention_hours) * HOUR_MILLIS);
            let expired = &bases[..expired_base_count(&bases, cutoff)];
            let mut rows = if expired.is_empty() { Vec::new() } else { self.old_bases(&row.cluster).await? };
            rows.retain(|row| expired.iter().any(|base| base.id == row.id));
            self.delete_bases(&row.cluster, &rows).await?;
        }
        self.prune_log_to_limit(row, 0).await
    }

    /// The size that the segments of a log may reach now.
    pub(super) async fn log_limit(&self, row: &ContinuousBackupRow) -> Result<u64, CoreError> {
        let free = free_bytes(&self.vault_row(&row.vault).await?.vault).await;
        Ok(log_size_limit(row.max_log_mib, self.store.total_log_bytes(&row.cluster).await?, free))
    }

    /// Makes a segment of `bytes` fit in the log's own size limit. An empty log accepts any segment. Base snapshots
    /// never cost the newest segments, so this counts them only when it has to prune anyway.
    pub(super) async fn make_room_for_segment(&self, cluster: &ClusterId, bytes: u64) -> Result<(), CoreError> {
        // The recorder outlasts the removal of its cluster, and must not add to the detached log.
        let row = self.store.continuous_backup(cluster).await?;
        let row = row.ok_or_else(|| CoreError::not_found("cluster", cluster))?;
        let limit = self.log_limit(&row).await?;
        let max_log = limit.saturating_sub(bytes);
        if self.store.total_log_bytes(cluster).await? <= max_log {
            return Ok(());
        }

        self.prune_log_to_limit(&row, bytes).await?;
        if self.store.total_log_bytes(cluster).await? > max_log {
            let timelines = self.store.log_segment_timelines(cluster).await?;
            self.discard_log(cluster, &timelines, "the log has reached its size limit").await?;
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

    /// Deletes the oldest base snapshots and their segments until the log's own size limit leaves room for `bytes`.
    pub(super) async fn prune_log_to_limit(&self, row: &ContinuousBackupRow, bytes: u64) -> Result<(), CoreError> {
        let cluster = &row.cluster;
        let mut bases = self.store.base_snapshots(cluster).await?;
        let size = self.log_size(cluster, &bases).await?;
        let free = free_bytes(&self.vault_row(&row.vault).await?.vault).await;
        let max_size = log_size_limit(row.max_log_mib, size, free).saturating_sub(bytes);
        if size <= max_size || self.unattended_delay(Work::FreeSpace, Some(cluster)).await?.is_some() {
            return Ok(());
        }

        // A base snapshot that has to stay must not displace the later ones.
        let old = self.old_bases(cluster).await?;
        for (index, oldest) in old.iter().enumerate() {
            bases.drain(..bases.iter().position(|base| base.id == oldest.id).unwrap_or(0));
            if self.log_size(cluster, &bases).await? <= max_size {
                break;
            }
            self.delete_bases(cluster, &old[..=index]).await?;
        }
        Ok(())
    }

    async fn log_size(&self, cluster: &ClusterId, bases: &[Snapshot]) -> Result<u64, CoreError> {
        Ok(self.store.total_log_bytes(cluster).await? + counted_base_bytes(bases, self.now()))
    }

    /// The base snapshots before the newest usable one, oldest first, except the last one from before each loss.
    pub(crate) async fn old_bases(&self, cluster: &ClusterId) -> Result<Vec<Snapshot>, CoreError> {
        let (intact_times, rows) = (self.intact_times(cluster).await, self.store.base_snapshots(cluster).await?);
        let is_usable = |row: &Snapshot| BaseSnapshot::of(row).is_some_and(|base| base.usable);
        let usable = Vec::from_iter(rows.iter().rev().filter(|row| is_usable(row)));
        let kept = last_before_each(&usable, &intact_times);
        let old = &rows[..rows.iter().rposition(is_usable).unwrap_or(0)];
        Ok(old.iter().filter(|row| kept.iter().all(|kept| kept.id != row.id)).cloned().collect())
    }

    /// For each timeline, the revision up to which no base snapshot except `expired` needs its segments.
    async fn unneeded_segments(
        &self,
        cluster: &ClusterId,
        expired: &[Snapshot],
    ) -> Result<Vec<(TimelineId, u64)>, CoreError> {
        // Read the timelines before the base snapshots. A base snapshot is stored before its timeline's segments, so
        // `remaining` then includes the base snapshot of a timeline that has just started.
        let timelines = self.store.log_segment_timelines(cluster).await?;
        let mut remaining = self.bases(cluster).await?;
        remaining.retain(|base| expired.iter().all(|expired| expired.id != base.id));

        let with_revision = |timeline: TimelineId| {
            let oldest = remaining.iter().filter(|base| base.timeline == timeline).map(|base| base.revision).min();
            (timeline, oldest.unwrap_or(u64::MAX))
        };
        Ok(timelines.into_iter().map(with_revision).collect())
    }

    /// The size of the segments that go with the base snapshots `expired`.
    pub(crate) async fn segment_bytes_of(&self, cluster: &ClusterId, expired: &[Snapshot]) -> Result<u64, CoreError> {
        let mut bytes = 0;
        for (timeline, to) in self.unneeded_segments(cluster, expired).await? {
            let all = self.store.log_bytes(cluster, &timeline, 0).await?;
            bytes += all.saturating_sub(self.store.log_bytes(cluster, &timeline, to).await?);
        }
        Ok(bytes)
    }

    /// Deletes the base snapshots `expired` to free space, but only if their segments can be deleted too.
    pub(crate) async fn prune_log(&self, cluster: &ClusterId, expired: &[Snapshot]) -> Result<(), CoreError> {
        for (timeline, to) in self.unneeded_segments(cluster, expired).await? {
            self.delete_first_segment(cluster, &timeline, to).await?;
        }
        self.delete_bases(cluster, expired).await
    }

    /// Deletes all segments of `timelines`, unless they may be needed to repair a loss. A new base snapshot starts the
    /// next window.
    pub(crate) async fn discard_log(
        &self,
        cluster: &ClusterId,
        timelines: &[TimelineId],
        reason: &str,
    ) -> Result<(), CoreError> {
        let Some(first) = timelines.first() else { return Ok(()) };
        if self.unattended_delay(Work::FreeSpace, Some(cluster)).await?.is_some()
            || self.has_open_data_loss(cluster).await
        {
            return Ok(());
        }

        self.delete_first_segment(cluster, first, u64::MAX).await?;
        let name = self.clusters.load_cluster_record(cluster).await?.name;
        self.audit.record(AuditDraft::by_console("continuous_backup.discard", &name).detail(reason)).await?;
        let shared = self.shared(cluster);
        let _deleting = shared.retention.lock().await;
        let mut result = Ok(());
        for timeline in timelines {
            result = result.and(self.delete_segments(cluster, timeline, u64::MAX).await);
        }
        result.and(self.request_base_if_log_end_not_restorable(cluster).await)
    }

    /// Compares the cluster with its record first.
    pub(crate) async fn has_open_data_loss(&self, cluster: &ClusterId) -> bool {
        self.intact_until(cluster).await;
        self.clusters.expected(cluster, |expected| expected.lost_after().is_some())
    }

    /// Deletes the base snapshots `expired`, and the segments that no other base snapshot needs. A held one stays
    /// without its segments.
    async fn delete_bases(&self, cluster: &ClusterId, expired: &[Snapshot]) -> Result<(), CoreError> {
        let shared = self.shared(cluster);
        let _deleting = shared.retention.lock().await;
        let mut rows = Vec::new();
        for base in expired {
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

        for (timeline, to) in self.unneeded_segments(cluster, expired).await? {
            self.delete_segments(cluster, &timeline, to).await?;
        }
        Ok(())
    }

    pub(crate) async fn available_storage(&self, vault: &VaultId) -> Result<Storage, CoreError> {
        let row = self.vault_row(vault).await?;
        let storage = self.open_storage(&row).await?;
        self.require_available_vault(&row.vault, &storage).await?;
        Ok(storage)
    }

    /// Tests whether segments can be deleted. After a failure, the whole log is still restorable.
    async fn delete_first_segment(&self, cluster: &ClusterId, timeline: &TimelineId, to: u64) -> Result<(), CoreError> {
        let shared = self.shared(cluster);
        let _deleting = shared.retention.lock().await;
        let first = self.store.log_segment_batch(cluster, timeline, None).await?.into_iter().next();
        let Some((vault, segment, _)) = first.filter(|(_, segment, _)| segment.last <= to) else { return Ok(()) };

        let storage = self.available_storage(&vault).await?;
        let _no_readers = shared.files.write().await;
        self.delete_segment_files(cluster, &storage, &[(vault, segment)]).await
    }

    async fn delete_segments(&self, cluster: &ClusterId, timeline: &TimelineId, to: u64) -> Result<(), CoreError> {
        let segments = self.store.log_segments_up_to(cluster, timeline, to).await?;
        // All segments of a timeline are in one backup storage.
        let Some((vault, _)) = segments.first() else { return Ok(()) };
        let storage = self.available_storage(vault).await?;

        // New readers ignore expired segments, so only the current readers must finish.
        let mut tx = self.store.begin().await?;
        tx.expire_log_segments(cluster, timeline, to).await?;
        tx.commit().await?;
        drop(self.shared(cluster).files.write().await);
        self.delete_segment_files(cluster, &storage, &segments).await
    }

    async fn delete_segment_files(
        &self,
        cluster: &ClusterId,
        storage: &Storage,
        segments: &[(VaultId, SegmentInfo)],
    ) -> Result<(), CoreError> {
        let Some((vault, _)) = segments.first() else { return Ok(()) };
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
