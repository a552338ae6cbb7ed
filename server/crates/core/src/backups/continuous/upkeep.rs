//! Takes base snapshots, verifies the log against them, and applies retention.

use super::recorder::CALL_TIMEOUT;
use super::source::{HistorySource, history_error};
use super::{aligned_deadline, run_blocking};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::snapshots::{check_budget, locked};
use crate::backups::storage::storage_error_to_problem;
use crate::error::{CoreError, chain};
use quorate_domain::backups::continuous::{BaseSnapshot, expired_base_count};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::etcd::version::Version;
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, VaultId};
use quorate_etcd::MemberClient;
use quorate_store::{ContinuousBackupRow, VaultRow};
use std::time::Duration;
use tokio::time::{sleep, sleep_until};

const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The delay after a failure. It is long because each attempt can transfer whole snapshots.
const RETRY_DELAY: Duration = Duration::from_secs(600);
const HOUR_MILLIS: i64 = 3_600_000;
const BASE_INTERVAL_HOURS: u32 = 24;
/// A base snapshot is due when the log after it exceeds both this size and four times the snapshot's size.
const MIN_LOG_BYTES_PER_BASE: u64 = 1 << 30;

impl Backups {
    /// Runs until the cluster has no continuous backup settings.
    pub(super) async fn run_upkeep(&self, cluster: &ClusterId) {
        loop {
            sleep_until(aligned_deadline(UPKEEP_INTERVAL)).await;
            match Box::pin(self.maintain_continuous_backup(cluster)).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::warn!(%cluster, error = chain(&error), "cannot maintain a continuous backup");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Takes a base snapshot if one is due, verifies the log and applies retention. The cluster's task calls this every
    /// minute. Returns whether the cluster has continuous backup settings.
    pub async fn maintain_continuous_backup(&self, cluster: &ClusterId) -> Result<bool, CoreError> {
        let shared = self.shared(cluster);
        let _running = shared.upkeep.lock().await;
        let Some(row) = self.store.continuous_backup(cluster).await? else { return Ok(false) };
        // One failing step must not prevent the others: retention can free the space that a snapshot needs.
        let base_result = self.take_base_snapshot_if_due(&row).await;
        let verified = self.verify_log(cluster).await;
        let bases = self.bases(cluster).await?;
        let cutoff = self.now().plus_millis(-i64::from(row.retention_hours) * HOUR_MILLIS);
        self.delete_bases(cluster, &bases, expired_base_count(&bases, cutoff)).await?;
        base_result.and(verified).map(|()| true)
    }

    async fn take_base_snapshot_if_due(&self, row: &ContinuousBackupRow) -> Result<(), CoreError> {
        let status = self.recorder_status(&row.cluster);
        let (Some(session), Some(position)) = (status.session, status.state.position) else { return Ok(()) };
        let snapshots = self.store.base_snapshots(&row.cluster).await?;
        let newest = snapshots.iter().rev().find_map(|snapshot| {
            let base = BaseSnapshot::of(snapshot).filter(|base| base.usable && base.timeline == position.timeline)?;
            Some((snapshot, base))
        });
        if let Some((snapshot, base)) = newest.filter(|_| !status.needs_base) {
            let interval = i64::from(row.retention_hours.min(BASE_INTERVAL_HOURS)) * HOUR_MILLIS;
            let is_old = position.revision > base.revision && self.now() >= base.at.plus_millis(interval);
            let budget = self.vault_row(&row.vault).await?.vault.budget.map_or(u64::MAX, |budget| budget.0);
            let log_limit = snapshot.bytes.0.saturating_mul(4).max(MIN_LOG_BYTES_PER_BASE).min(budget / 4);
            let is_log_too_large = self.store.log_bytes(&row.cluster, &base.timeline, base.revision).await? > log_limit;
            // A watch does not report changes to users and roles, so only a new base snapshot captures them.
            let auth_revision = session.client.auth_revision(CALL_TIMEOUT).await.ok();
            let auth_changed = auth_revision.is_some() && auth_revision != status.state.auth_revision;
            if !(is_old || is_log_too_large || auth_changed || self.was_upgraded(&row.cluster, snapshot)) {
                return Ok(());
            }
        }
        let snapshot = self.take_base(&row.cluster, &row.vault, &position.timeline, &session.client).await?;
        self.wait_for_recorder_flush(&row.cluster).await;
        if snapshot.is_good() { Ok(()) } else { Err(CoreError::conflict(snapshot.problem)) }
    }

    /// Whether all members run a newer minor version than `base`.
    fn was_upgraded(&self, cluster: &ClusterId, base: &Snapshot) -> bool {
        let (Ok(view), Some(old)) = (self.clusters.latest_view(cluster), base.version) else { return false };
        let versions = view.members.iter().map(|member| member.status.as_ref()?.version.parse::<Version>().ok());
        versions.min().flatten().is_some_and(|oldest| oldest.major_minor() > old.major_minor())
    }

    /// Takes a base snapshot and returns its final record, which may have failed.
    pub(super) async fn take_base(
        &self,
        cluster: &ClusterId,
        vault: &VaultId,
        timeline: &TimelineId,
        client: &MemberClient,
    ) -> Result<Snapshot, CoreError> {
        let auth_revision = client.auth_revision(CALL_TIMEOUT).await.ok();
        let view = self.clusters.latest_view(cluster)?;
        let bytes = view.members.iter().filter_map(|member| Some(member.status.as_ref()?.db_size.0)).max();
        let vault = self.prune_log_to_fit_budget(cluster, vault, bytes.unwrap_or_default()).await?;
        let snapshot = self.take_base_snapshot(cluster, vault, timeline).await?;
        if snapshot.is_good() {
            locked(&self.shared(cluster).status).needs_base = false;
            let tx = self.store.begin().await?;
            self.commit_recorder_state(tx, cluster, |state| state.auth_revision = auth_revision).await?;
        }
        Ok(snapshot)
    }

    /// Verifies the log against each base snapshot that has not been compared with it yet. Several can be pending: the
    /// recorder also takes base snapshots, and a rebuilt catalog has no record of earlier verification results.
    async fn verify_log(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let (mut result, mut intact) = (Ok(()), true);
        for (previous, base) in self.unverified_base_pairs(cluster).await? {
            match self.verify_log_between_bases(cluster, &previous, &base).await {
                Ok(None) => {}
                Ok(Some(matches)) => {
                    intact &= matches;
                    let (tx, now) = (self.store.begin().await?, self.now());
                    self.commit_recorder_state(tx, cluster, |state| {
                        state.compared_base = Some(base.id.clone());
                        if intact {
                            (state.verified_at, state.verification_problem) = (Some(now), String::new());
                        }
                    })
                    .await?;
                }
                // An unreadable base snapshot must not prevent the verification of later ones.
                Err(error) => (result, intact) = (Err(error), false),
            }
        }
        result
    }

    /// Runs the pending verification of the log between two revisions now, so that a request cannot use a wrong segment
    /// before the next upkeep pass excludes it.
    pub(super) async fn verify_log_range(
        &self,
        cluster: &ClusterId,
        (from, to): (u64, u64),
        timeline: Option<&TimelineId>,
    ) -> Result<(), CoreError> {
        for (previous, base) in self.unverified_base_pairs(cluster).await? {
            let is_selected = timeline.is_none_or(|timeline| *timeline == base.timeline);
            // A damaged file after the range must not prevent a restore.
            if is_selected
                && previous.revision < to
                && from < base.revision
                && let Err(error) = self.verify_log_between_bases(cluster, &previous, &base).await
            {
                tracing::warn!(%cluster, error = chain(&error), "cannot verify the log before reading it");
            }
        }
        Ok(())
    }

    /// Returns each base snapshot that has not been compared with the log, preceded by the base snapshot before it.
    async fn unverified_base_pairs(&self, cluster: &ClusterId) -> Result<Vec<(BaseSnapshot, BaseSnapshot)>, CoreError> {
        let mut bases = self.bases(cluster).await?;
        bases.retain(|base| base.usable);
        let compared = self.recorder_status(cluster).state.compared_base;
        let start = bases.iter().position(|base| compared.as_ref() == Some(&base.id)).unwrap_or(0);
        Ok(bases[start..].windows(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect())
    }

    /// Calculates the keys of `next` from `previous` and the log, and excludes that part of the log if they differ.
    /// Returns whether they match, or `None` if they cannot be compared.
    async fn verify_log_between_bases(
        &self,
        cluster: &ClusterId,
        previous: &BaseSnapshot,
        next: &BaseSnapshot,
    ) -> Result<Option<bool>, CoreError> {
        let (timeline, revision) = (&next.timeline, next.revision);
        if previous.timeline != *timeline || previous.revision >= revision {
            return Ok(None);
        }
        let base = self.snapshot_row(&previous.id).await?;
        if base.locked {
            return Ok(None);
        }
        let recorded_ranges = self.store.recorded_revision_ranges(cluster).await?;
        let is_complete = recorded_ranges
            .iter()
            .any(|run| run.timeline == *timeline && run.first <= previous.revision + 1 && run.last >= revision);
        if !is_complete {
            return Ok(None);
        }
        let _verifying = self.recorders.verifying.lock().await;
        let source = HistorySource { base, timeline: Some(timeline.clone()), last: revision };
        let mut recorded = self.open_history(cluster, &source, None, revision).await?;
        let mut actual = self.open_snapshot_history(&next.id).await?;
        let matches = run_blocking(move || Ok(recorded.fingerprint(revision)? == actual.fingerprint(revision)?));
        let matches = matches.await.map_err(|error| history_error(&source.base, &error))?;
        if !matches {
            let problem = format!(
                "The log from revision {} to {revision} does not match the snapshot of revision {revision}. These \
                 revisions are not restored from the log. Check the members' consistency, and upgrade etcd to the \
                 latest patch release.",
                previous.revision + 1
            );
            let segments = self.store.log_segments(cluster, timeline, previous.revision, revision).await?;
            self.exclude_segments(cluster, &segments, true, problem).await?;
        }
        Ok(Some(matches))
    }

    /// Deletes the cluster's oldest base snapshots and segments until `bytes` fit in the budget. The newest usable base
    /// snapshot is kept, so the space can still be insufficient. Returns the backup storage with its current usage.
    pub(super) async fn prune_log_to_fit_budget(
        &self,
        cluster: &ClusterId,
        vault: &VaultId,
        bytes: u64,
    ) -> Result<VaultRow, CoreError> {
        let mut row = self.vault_row(vault).await?;
        if check_budget(&row.vault, bytes).is_ok() {
            return Ok(row);
        }
        let bases = self.bases(cluster).await?;
        for count in (1..bases.len()).filter(|count| bases[*count].usable).collect::<Vec<usize>>() {
            self.delete_bases(cluster, &bases, count).await?;
            row = self.vault_row(vault).await?;
            if check_budget(&row.vault, bytes).is_ok() {
                break;
            }
        }
        Ok(row)
    }

    /// Deletes the first `count` of `bases`, and the segments that no remaining base snapshot needs.
    async fn delete_bases(&self, cluster: &ClusterId, bases: &[BaseSnapshot], count: usize) -> Result<(), CoreError> {
        let shared = self.shared(cluster);
        let _deleting = shared.files.write().await;
        for base in &bases[..count] {
            if let Some(row) = self.store.snapshot(&base.id).await?
                && !row.protected
                && row.state != SnapshotState::Taking
            {
                let draft = AuditDraft::by_console("snapshot.delete", &row.name).detail("expired in continuous backup");
                self.delete_snapshot_and_files(&row, Some(draft)).await?;
            }
        }
        // Read the timelines before the base snapshots. A base snapshot is stored before its timeline's segments, so
        // `remaining` then includes the base snapshot of a timeline that has just started.
        let timelines = self.store.log_segment_timelines(cluster).await?;
        let mut remaining = self.bases(cluster).await?;
        remaining.retain(|base| bases[..count].iter().all(|expired| expired.id != base.id));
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
        for (_, segment) in &segments {
            storage.delete(&segment.name()).await.map_err(storage_error_to_problem)?;
            let mut tx = self.store.begin().await?;
            tx.delete_log_segment(cluster, segment).await?;
            tx.commit().await?;
        }
        Ok(())
    }
}
