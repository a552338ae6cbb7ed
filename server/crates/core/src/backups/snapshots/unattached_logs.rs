//! Lists and deletes the logs that belong to no registered cluster. Only the removal of a cluster gives its log an
//! expiry, because a discovered log may be the last copy of a lost site's data.

use crate::Actor;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::continuous::{MAX_CONCURRENT_DELETES, ScanListing, StorageListing};
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use crate::permit::{Permit, act, scope_of};
use futures::future::try_join_all;
use quorate_domain::backups::continuous::{DEFAULT_RETENTION_HOURS, UnattachedLog};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::ids::TimelineId;
use quorate_domain::plural::format_bytes;
use quorate_domain::{ClusterId, Scope, Timestamp, VaultId};
use quorate_rules::backups::continuous::{BaseSnapshot, expendable_bases, found_log, log_expiry};
use quorate_rules::unattended::Work;
use quorate_store::{SnapshotFilter, StoreError, Tx};
use std::collections::{BTreeMap, BTreeSet};

/// The records from before a listing. A timeline can be removed, attached or deleted while the listing runs.
pub(super) struct KnownTimelines {
    attached: BTreeSet<TimelineId>,
    unattached: BTreeSet<TimelineId>,
}

fn describe(log: &UnattachedLog) -> String {
    format!("{}, {} to {}", format_bytes(log.bytes.0), log.from_time.to_utc_text(), log.to_time.to_utc_text())
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub async fn unattached_logs(&self, permit: &Permit<act::ViewSnapshots>) -> Result<Vec<UnattachedLog>, CoreError> {
        let mut timelines = self.store.unattached_timelines(None).await?;
        timelines.retain(|log| permit.actor().rights.can_see_object_in(log.cluster.as_ref()));
        Ok(UnattachedLog::join(timelines))
    }

    /// The scope of a permit for a log. The method that receives the permit reports a missing or hidden log.
    pub async fn unattached_log_scope(
        &self,
        actor: &Actor,
        vault: &VaultId,
        id: &TimelineId,
    ) -> Result<Scope, CoreError> {
        let cluster = self.unattached_log(vault, id).await?.and_then(|log| log.cluster);
        Ok(scope_of(cluster.filter(|cluster| actor.rights.can_see(cluster)).as_ref()))
    }

    pub async fn delete_unattached_log(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        vault: &VaultId,
        id: &TimelineId,
    ) -> Result<(), CoreError> {
        let missing = || CoreError::not_found("log", id);
        let log = self.unattached_log(vault, id).await?.ok_or_else(missing)?;
        permit.ensure_covers(log.cluster.as_ref(), missing)?;
        self.audit.record(AuditDraft::by(permit.actor(), "log.delete", log.name()).detail(&describe(&log))).await?;

        // A large log takes longer than a request may.
        let service = self.clone();
        let task = tokio::spawn(async move { service.delete_log(&log, None).await });
        task.await.map_err(|error| CoreError::internal_with_source("the task that deletes the log failed", error))?
    }

    async fn unattached_log(&self, vault: &VaultId, id: &TimelineId) -> Result<Option<UnattachedLog>, CoreError> {
        let logs = UnattachedLog::join(self.store.unattached_timelines(Some(vault)).await?);
        Ok(logs.into_iter().find(|log| log.id == *id))
    }

    /// When the log would expire if the cluster were removed now; `None` if it has none.
    pub(crate) async fn log_expiry_after_removal(&self, cluster: &ClusterId) -> Result<Option<Timestamp>, StoreError> {
        let row = self.store.continuous_backup(cluster).await?;
        let is_recorded = row.as_ref().is_some_and(|row| row.enabled);
        let has_log = is_recorded || self.store.total_log_bytes(cluster).await? > 0;
        Ok(has_log.then(|| log_expiry(self.now(), row.map_or(DEFAULT_RETENTION_HOURS, |row| row.retention_hours))))
    }

    /// Keeps track of a cluster's log. Call this before `tx` removes the cluster.
    pub(crate) async fn detach_log(&self, tx: &mut Tx, cluster: &ClusterId) -> Result<(), CoreError> {
        // Only this transaction can write, so the reads are current.
        let (Some(record), Some(expires_at)) =
            (self.store.cluster(cluster).await?, self.log_expiry_after_removal(cluster).await?)
        else {
            return Ok(());
        };
        tx.detach_log(cluster, self.now(), expires_at).await?;
        let detail = format!("expires at {}", expires_at.to_utc_text());
        AuditDraft::by_console("log.detach", &record.name).detail(&detail).write(tx, self.now()).await?;
        Ok(())
    }

    pub(super) async fn known_timelines(&self, vault: &VaultId) -> Result<KnownTimelines, CoreError> {
        let attached = self.store.attached_timelines(vault).await?;
        let unattached = self.store.unattached_timelines(Some(vault)).await?;
        Ok(KnownTimelines { attached, unattached: unattached.into_iter().map(|log| log.id).collect() })
    }

    pub(super) async fn record_unattached_logs(
        &self,
        vault: &VaultId,
        before: &KnownTimelines,
        listing: &ScanListing,
    ) -> Result<(), CoreError> {
        if before.unattached.is_empty() && listing.timelines.keys().all(|id| before.attached.contains(id)) {
            return Ok(());
        }
        let snapshots = self.snapshots_in(vault).await?;
        let bases: BTreeMap<TimelineId, &Snapshot> =
            snapshots.iter().filter_map(|row| Some((BaseSnapshot::of(row)?.timeline, row))).collect();

        // Only this transaction can write, so the reads are current.
        let mut tx = self.store.begin().await?;
        let attached = self.store.attached_timelines(vault).await?;
        let current = self.store.unattached_timelines(Some(vault)).await?;
        for log in &current {
            if before.unattached.contains(&log.id) && !listing.timelines.contains_key(&log.id) {
                tx.delete_unattached_timeline(log).await?;
            }
        }
        for (id, (segments, total)) in &listing.timelines {
            let known = current.iter().find(|log| log.id == *id);
            let is_unchanged = known.is_some() == before.unattached.contains(id);
            if is_unchanged && !before.attached.contains(id) && !attached.contains(id) {
                let found = found_log(vault, *segments, total.clone());
                tx.save_unattached_timeline(&found.identified_by(known, bases.get(id).copied())).await?;
            }
        }
        Ok(tx.commit().await?)
    }

    pub(super) async fn snapshots_in(&self, vault: &VaultId) -> Result<Vec<Snapshot>, CoreError> {
        let filter = SnapshotFilter { vault: Some(vault.clone()), ..SnapshotFilter::default() };
        Ok(self.store.snapshots(&filter, u32::MAX).await?)
    }

    /// Deletes the logs whose date has come. A job calls this every minute.
    pub async fn expire_logs(&self) -> Result<(), CoreError> {
        let mut logs = UnattachedLog::join(self.store.unattached_timelines(None).await?);
        logs.retain(|log| log.expires_at.is_some_and(|at| at <= self.now()));
        if logs.is_empty() || self.unattended_delay(Work::Retention, None).await?.is_some() {
            return Ok(());
        }

        // Unavailable storage has a finding of its own.
        let vaults = self.store.vault_statuses().await?;
        logs.retain(|log| vaults.iter().any(|vault| vault.id == log.vault && vault.unavailable.is_none()));
        let mut result = Ok(());
        for log in &logs {
            if !self.store.vault_denies_deletion(&log.vault).await? {
                result = result.and(self.delete_log_unattended(log, "expired").await);
            }
        }
        result
    }

    /// Spares the timelines that another console has continued since the last scan.
    pub(super) async fn delete_log_unattended(&self, log: &UnattachedLog, reason: &str) -> Result<(), CoreError> {
        let storage = self.available_storage(&log.vault).await?;
        let before = self.known_timelines(&log.vault).await?;
        let listing = ScanListing::read(&storage).await.map_err(storage_error_to_problem)?;
        self.record_unattached_logs(&log.vault, &before, &listing).await?;

        let logs = UnattachedLog::join(self.store.unattached_timelines(Some(&log.vault)).await?);
        let Some(log) = logs.iter().find(|current| current.expires_at.is_some() && current.is_same_log(log)) else {
            return Ok(());
        };
        let draft = AuditDraft::by_console("log.delete", log.name()).detail(&format!("{reason}: {}", describe(log)));
        self.delete_log(log, Some(draft)).await
    }

    /// The records go last, so that an interrupted deletion stays listed and can be repeated.
    async fn delete_log(&self, log: &UnattachedLog, draft: Option<AuditDraft>) -> Result<(), CoreError> {
        let mut timelines = self.store.unattached_timelines(Some(&log.vault)).await?;
        timelines.retain(|timeline| timeline.is_same_log(log));

        let storage = self.available_storage(&log.vault).await?;
        let listing = StorageListing::read(&storage).await.map_err(storage_error_to_problem)?;
        for UnattachedLog { id, .. } in &timelines {
            // Newest first, so that an interruption leaves a window that is shorter, but restorable.
            let positions: Vec<usize> = (0..listing.segment_count(id)).rev().collect();
            for batch in positions.chunks(storage.concurrency().min(MAX_CONCURRENT_DELETES)) {
                let names: Vec<String> = batch.iter().map(|position| listing.segment(id, *position).name()).collect();
                let deletions: Vec<_> = names.iter().map(|name| storage.delete(name)).collect();
                try_join_all(deletions).await.map_err(storage_error_to_problem)?;
            }
        }

        let mut bases = Vec::new();
        for row in expendable_bases(log, self.snapshots_in(&log.vault).await?) {
            // Only the row of a registered cluster's snapshot has its retention hold.
            let hold = self.store.snapshot_folders(&row.id).await?.and_then(|folders| folders.retention_hold());
            if hold.is_none_or(|hold| hold.until <= self.now()) {
                bases.push(row);
            }
        }
        self.delete_unattended(&bases, "deleted with its log").await;

        let mut tx = self.store.begin().await?;
        for timeline in &timelines {
            tx.delete_unattached_timeline(timeline).await?;
        }
        if let Some(draft) = draft {
            draft.write(&mut tx, self.now()).await?;
        }
        Ok(tx.commit().await?)
    }
}
