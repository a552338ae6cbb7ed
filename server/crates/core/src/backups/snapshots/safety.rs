//! Takes the snapshot that an operation needs before it changes data. Storage that fails or hangs must not block a
//! restore, so the snapshot then goes to other storage.

use super::locked;
use super::member::reachable_member_by_name;
use super::stream::SnapshotFailure;
use super::take::{SnapshotRequest, SnapshotStartError};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, SnapshotState, StoragePurpose};
use quorate_domain::{ClusterId, OperationId, Problem, SnapshotId};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

const BUSY_RETRY_DELAY: Duration = Duration::from_millis(250);
const MEMBER_WAIT: Duration = Duration::from_secs(30);
const STORAGE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

enum Outcome {
    Ended,
    /// The snapshot was marked as failed, but its task may still hang.
    Abandoned,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Takes a snapshot of one member and waits for it. Returns it with a description of its storage. A repeated call
    /// for the same operation returns the existing snapshot. Dropping the future does not cancel the snapshot.
    pub(crate) async fn save_snapshot(
        &self,
        operation: &OperationId,
        cluster: &ClusterId,
        member: &str,
    ) -> Result<(Snapshot, String), String> {
        self.take_safety_snapshot(operation, cluster, member).await.map_err(|error| Problem::from(error).title)
    }

    async fn take_safety_snapshot(
        &self,
        operation: &OperationId,
        cluster: &ClusterId,
        member: &str,
    ) -> Result<(Snapshot, String), CoreError> {
        let mut destinations = self.destinations(None, Some(cluster), StoragePurpose::SafetySnapshot).await?;
        let mut postponed = None;
        loop {
            // A cluster has only one snapshot in progress, and that one may be stuck on the same storage.
            for running in self.store.snapshots_in_progress().await? {
                if running.cluster.as_ref() == Some(cluster) {
                    self.wait_or_abandon(&running.id).await?;
                }
            }
            if let Some(saved) = self.store.snapshot_by_operation(operation, member).await?.filter(Snapshot::is_good) {
                let (name, failures) = (self.vault_row(&saved.vault).await?.vault.name, destinations.failure_text());
                let storage = if failures.is_empty() { name } else { format!("{name} as a fallback: {failures}") };
                return Ok((saved, storage));
            }

            self.wait_for_member(cluster, member).await?;
            let vault = match postponed.take() {
                Some(vault) => vault,
                None => destinations.next_available().await?,
            };
            let request = SnapshotRequest {
                cluster: cluster.clone(),
                vault: vault.clone(),
                origin: SnapshotOrigin::Operation { operation: operation.clone() },
                actor: operation.to_string(),
                note: String::new(),
                member: Some(member.to_owned()),
                run: None,
            };
            let draft = |name: &str| AuditDraft::by_console("snapshot.take", name).detail(operation.as_str());

            match self.start_snapshot(request, draft).await {
                Ok((row, task)) => {
                    let is_storage_failure = match self.wait_or_abandon(&row.id).await? {
                        Outcome::Abandoned => true,
                        Outcome::Ended => matches!(task.await, Ok(Some(SnapshotFailure::Failed(_)))),
                    };
                    match self.snapshot_row(&row.id).await? {
                        row if row.is_good() => {}
                        row if is_storage_failure => destinations.record_failure(CoreError::conflict(row.problem)),
                        row => return Err(CoreError::conflict(row.problem)),
                    }
                }
                Err(SnapshotStartError::Failed(error)) => destinations.record_failure(error),
                Err(SnapshotStartError::Unavailable(error)) => return Err(error),
                Err(SnapshotStartError::Busy(_)) => {
                    postponed = Some(vault);
                    sleep(BUSY_RETRY_DELAY).await;
                }
            }
        }
    }

    /// After a power cut, the operation resumes before the member has started or has been polled. If the member stays
    /// unreachable, the start of the snapshot reports why.
    async fn wait_for_member(&self, cluster: &ClusterId, member: &str) -> Result<(), CoreError> {
        if let Some(mut views) = self.clusters.live()?.watch_view(cluster) {
            let response =
                views.wait_for(|view| view.as_ref().is_some_and(|view| reachable_member_by_name(view, member).is_ok()));
            let _ = timeout(MEMBER_WAIT, response).await;
        }
        Ok(())
    }

    /// Waits for a snapshot to end. Abandons it if it makes no progress while its storage does not respond.
    async fn wait_or_abandon(&self, id: &SnapshotId) -> Result<Outcome, CoreError> {
        let mut ended = self.snapshots.ended.subscribe();
        let (mut next_check, mut failed_check) = (Instant::now() + STORAGE_CHECK_INTERVAL, None);
        while let Some(row) = self.store.snapshot(id).await?.filter(|row| row.state == SnapshotState::Taking) {
            if let Some((bytes, Problem { title, .. })) = failed_check.take()
                && row.bytes == bytes
            {
                self.record_snapshot_failure(id, &title).await?;
                if let Some(token) = locked(&self.snapshots.running).get(id) {
                    token.cancel();
                }
                self.snapshots.notify_snapshot_ended();
                return Ok(Outcome::Abandoned);
            }

            if timeout_at(next_check, ended.changed()).await.is_err() {
                let response = self.require_prompt_response(&self.vault_row(&row.vault).await?).await;
                failed_check = response.err().map(|error| (row.bytes, Problem::from(error)));
                next_check = Instant::now() + STORAGE_CHECK_INTERVAL;
            }
        }
        Ok(Outcome::Ended)
    }
}
