//! Takes base snapshots, verifies the log against them, and applies retention.

use super::recorder::CALL_TIMEOUT;
use super::source::{HistorySource, history_error};
use super::{aligned_deadline, run_blocking};
use crate::backups::Backups;
use crate::backups::snapshots::{locked, running_version};
use crate::error::{CoreError, chain};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, Problem, VaultId};
use quorate_etcd::MemberClient;
use quorate_rules::backups::continuous::{BaseSnapshot, RecorderState};
use quorate_rules::clusters::at_work::AtWork;
use quorate_store::ContinuousBackupRow;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The delay after a failed base snapshot or verification. It is long because each
/// attempt can transfer whole snapshots.
const RETRY_DELAY: Duration = Duration::from_secs(600);
const RECONNECT_POLL_INTERVAL: Duration = Duration::from_millis(250);
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const HOUR_MILLIS: i64 = 3_600_000;
const BASE_INTERVAL_HOURS: u32 = 24;
/// A base snapshot is due when the log after it exceeds both this size and four times the snapshot's size.
const MIN_LOG_BYTES_PER_BASE: u64 = 1 << 30;

/// Returns a digest of etcd's users, roles and permissions. It ignores the duplicates that a repeated grant can add.
async fn auth_digest(client: &MemberClient) -> Option<String> {
    let auth = Box::pin(client.auth_state()).await.ok()?;
    let users: Vec<_> = auth.users.iter().map(|user| (&user.name, &user.roles)).collect();
    let mut roles = Vec::new();
    for role in &auth.roles {
        let permissions: BTreeSet<_> =
            role.permissions.iter().map(|grant| (grant.range(), grant.access as u8)).collect();
        roles.push((&role.name, permissions));
    }
    Some(hex::encode(Sha256::digest(serde_json::to_vec(&(auth.enabled, users, roles)).ok()?)))
}

/// Whether users or roles need a new base snapshot, because a watch does not report their changes.
async fn has_auth_changed(client: &MemberClient, state: &RecorderState, base_age_millis: i64) -> bool {
    let Ok(revision) = client.auth_revision(CALL_TIMEOUT).await else { return false };
    if state.auth_revision == Some(revision) {
        return false;
    }

    // A repeated grant and a new password both raise the revision without a visible change. Such changes share one base
    // snapshot per hour.
    base_age_millis >= HOUR_MILLIS || auth_digest(client).await.is_some_and(|digest| Some(digest) != state.auth_digest)
}

fn describe_failure(action: &str, result: Result<(), CoreError>) -> Option<String> {
    result.err().map(|error| format!("Cannot {action}: {}.", Problem::from(error).title.trim_end_matches('.')))
}

#[quorate_macros::boxed_futures]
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
        let mut base = describe_failure("take a base snapshot", self.take_base_snapshot_if_due(&row).await);
        if base.is_some() && self.is_restoring(cluster).await? {
            // The next pass after the restore takes the snapshot.
            base = None;
        }
        let verification = describe_failure("verify the log", self.verify_log(cluster).await);
        let retention = describe_failure("delete expired backup files", self.apply_log_retention(&row).await);

        // Retention is cheap to repeat, so its failure does not delay the next pass.
        let needs_delay = base.is_some() || verification.is_some();
        let problem = [base, verification, retention].into_iter().flatten().collect::<Vec<_>>().join(" ");
        let previous = std::mem::replace(&mut locked(&shared.status).maintenance_problem, problem.clone());
        if needs_delay {
            return Err(CoreError::conflict(problem));
        }
        if !problem.is_empty() && previous.is_empty() {
            tracing::warn!(%cluster, problem, "cannot apply the retention of a continuous backup");
        }
        Ok(true)
    }

    async fn is_restoring(&self, cluster: &ClusterId) -> Result<bool, CoreError> {
        let operations = self.store.unfinished_operation_summaries().await?;
        let view = self.clusters.latest_view(cluster)?;
        Ok(AtWork::new(cluster, &view.notes, &operations, self.now()).is_restoring)
    }

    /// Makes the next upkeep pass take a base snapshot, if the cluster is recorded.
    pub(crate) fn request_base_snapshot(&self, cluster: &ClusterId) {
        locked(&self.shared(cluster).status).needs_base = true;
    }

    /// Takes a base snapshot if the cluster is recorded. After a failure, the next upkeep pass takes it.
    pub(crate) async fn take_base_snapshot_now(&self, cluster: &ClusterId) {
        let Some(row) = self.store.continuous_backup(cluster).await.ok().flatten().filter(|row| row.enabled) else {
            return;
        };
        self.request_base_snapshot(cluster);

        // The recorder's member may have just restarted.
        let deadline = Instant::now() + RECONNECT_TIMEOUT;
        while self.recorder_status(cluster).session.is_none() && Instant::now() < deadline {
            sleep(RECONNECT_POLL_INTERVAL).await;
        }

        let shared = self.shared(cluster);
        let _running = shared.upkeep.lock().await;
        if let Err(error) = self.take_base_snapshot_if_due(&row).await {
            tracing::warn!(%cluster, error = chain(&error), "cannot take a base snapshot");
        }
    }

    async fn take_base_snapshot_if_due(&self, row: &ContinuousBackupRow) -> Result<(), CoreError> {
        let status = self.recorder_status(&row.cluster);
        let (Some(session), Some(position)) = (status.session, &status.state.position) else { return Ok(()) };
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
            let log_bytes = self.store.log_bytes(&row.cluster, &base.timeline, base.revision).await?;
            // Only the segments before a base snapshot can be deleted without ending the window.
            let is_log_too_large =
                log_bytes > log_limit || (log_bytes > 0 && log_bytes > self.log_limit(row).await? / 2);
            let auth_changed = has_auth_changed(&session.client, &status.state, self.now().0 - base.at.0).await;
            if !(is_old || is_log_too_large || auth_changed || self.runs_other_version(&row.cluster, snapshot)) {
                return Ok(());
            }
        }
        let snapshot = self.take_base(&row.cluster, &row.vault, &position.timeline, &session.client).await?;
        self.wait_for_recorder_flush(&row.cluster).await;
        if snapshot.is_good() { Ok(()) } else { Err(CoreError::conflict(snapshot.problem)) }
    }

    /// Whether all members run another minor version than `base`.
    fn runs_other_version(&self, cluster: &ClusterId, base: &Snapshot) -> bool {
        let (Ok(view), Some(old)) = (self.clusters.latest_view(cluster), base.version) else { return false };
        running_version(&view).is_some_and(|running| running.major_minor() != old.major_minor())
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
        let auth_digest = auth_digest(client).await;

        // Gaps can follow each other faster than the upkeep runs. The upkeep reports a failure.
        if let Some(row) = self.store.continuous_backup(cluster).await? {
            let _ = self.prune_log_to_limit(&row, 0).await;
        }
        let vault = self.vault_row(vault).await?;

        // A request that arrives during the snapshot needs another one.
        let was_requested = std::mem::take(&mut locked(&self.shared(cluster).status).needs_base);
        let snapshot = self.take_base_snapshot(cluster, vault, timeline).await;
        if was_requested && !snapshot.as_ref().is_ok_and(Snapshot::is_good) {
            self.request_base_snapshot(cluster);
        }

        let snapshot = snapshot?;
        if snapshot.is_good() {
            let tx = self.store.begin().await?;
            self.commit_recorder_state(tx, cluster, |state| {
                state.auth_revision = auth_revision;
                state.auth_digest = auth_digest;
            })
            .await?;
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
                    locked(&self.shared(cluster).status).matching_bases.remove(&base.id);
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
        // A request or the upkeep may have compared them meanwhile.
        let status = self.recorder_status(cluster);
        if status.matching_bases.contains(&next.id) {
            return Ok(Some(true));
        }
        if status.state.compared_base.as_ref() == Some(&next.id) {
            return Ok(None);
        }

        let source = HistorySource { base, timeline: Some(timeline.clone()), last: revision };
        let mut recorded = self.open_history(cluster, &source, None, revision).await?;
        let mut actual = self.open_snapshot_history(&next.id).await?;
        let matches = run_blocking(move || Ok(recorded.fingerprint(revision)? == actual.fingerprint(revision)?));
        let matches = matches.await.map_err(|error| history_error(&source.base, &error))?;
        if matches {
            locked(&self.shared(cluster).status).matching_bases.insert(next.id.clone());
        } else {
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
}
