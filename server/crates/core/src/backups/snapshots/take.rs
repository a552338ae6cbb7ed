//! Takes snapshots. The database allows only one snapshot in progress per cluster, and no snapshot starts during a
//! restore or quorum recovery. A snapshot becomes good only after the etcd database, the members' files and the
//! manifest are in the backup storage, in that order. On failure, the record contains the error and the files are
//! removed.

use super::hung_storage::{TASK_FAILED_MESSAGE, stall_timeout};
use super::stream::{SnapshotFailure, SnapshotSource};
use super::superseded::WAIT_TIMEOUT;
use super::{budget, locked, member};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use quorate_backup_storage::{Vault as Storage, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotOrigin, SnapshotState, StoragePurpose};
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberView};
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, OperationId, Problem, ProblemKind, ScheduleId, SnapshotId, Timestamp, VaultId};
use quorate_store::{StoreError, VaultRow};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_NOTE_CHARS: usize = 200;
pub(super) const MAX_MEMBERS_TRIED: usize = 3;

#[derive(Clone)]
pub(super) struct SnapshotRequest {
    pub cluster: ClusterId,
    pub vault: VaultRow,
    pub origin: SnapshotOrigin,
    pub actor: String,
    pub note: String,
    /// Use this member regardless of its state. `None` selects the best member.
    pub member: Option<String>,
    /// Set if a schedule started the snapshot.
    pub run: Option<ScheduledRun>,
}

#[derive(Clone)]
pub(super) struct ScheduledRun {
    pub schedule: ScheduleId,
    pub due: Timestamp,
    pub next: Option<Timestamp>,
}

pub(super) enum SnapshotStartError {
    /// Another snapshot or a restore must finish first.
    Busy(CoreError),
    /// A temporary condition: the console has just started, a leader election is running, or a disk is not responding.
    Unavailable(CoreError),
    /// A failure that waiting will not fix.
    Failed(CoreError),
}

impl From<SnapshotStartError> for CoreError {
    fn from(start_error: SnapshotStartError) -> Self {
        match start_error {
            SnapshotStartError::Busy(error)
            | SnapshotStartError::Unavailable(error)
            | SnapshotStartError::Failed(error) => error,
        }
    }
}

impl From<CoreError> for SnapshotStartError {
    fn from(error: CoreError) -> Self {
        Self::Failed(error)
    }
}

impl From<StoreError> for SnapshotStartError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.into())
    }
}

struct SnapshotJob {
    record: ClusterRecord,
    members: Vec<MemberView>,
    vault: VaultRow,
    storage: Storage,
    snapshot: Snapshot,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Starts a snapshot of the permit's cluster and returns its record. Progress is published to open pages.
    ///
    /// Returns `Conflict` if another snapshot or a restore is running, no member is eligible, or the backup storage's
    /// budget is too small.
    pub async fn take_snapshot(
        &self,
        permit: &Permit<act::TakeSnapshots>,
        vault: Option<&VaultId>,
        note: &str,
    ) -> Result<Snapshot, CoreError> {
        let note = note.trim().to_owned();
        if note.chars().count() > MAX_NOTE_CHARS || note.chars().any(char::is_control) {
            return Err(Problem::field("note", format!("Use one line of at most {MAX_NOTE_CHARS} characters")).into());
        }

        let cluster = permit.cluster()?.clone();
        let vault = self.destination(vault, Some(&cluster), StoragePurpose::ManualSnapshot).await?;
        let (origin, actor) = (SnapshotOrigin::Manual, permit.actor().label());
        let request = SnapshotRequest { cluster, vault, origin, actor, note, member: None, run: None };
        let draft = |name: &str| AuditDraft::by(permit.actor(), "snapshot.take", name);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let was_idle = self.wait_for_automatic_snapshot(&request.cluster, deadline).await;
            match self.start_snapshot(request.clone(), draft).await {
                // Another snapshot has started since the wait, unless the cause is a restore.
                Err(SnapshotStartError::Busy(_)) if was_idle => self.ensure_no_restore_running(&request).await?,
                started => return Ok(started?.0),
            }
        }
    }

    pub async fn cancel_snapshot(&self, permit: &Permit<act::TakeSnapshots>, id: &SnapshotId) -> Result<(), CoreError> {
        let row = self.load_permitted_snapshot(permit, id).await?;
        let token = locked(&self.snapshots.running).get(id).cloned();
        let token = token.filter(|_| row.state == SnapshotState::Taking);
        let token = token.ok_or_else(|| CoreError::conflict(format!("{} is no longer in progress", row.name)))?;
        self.audit.record(AuditDraft::by(permit.actor(), "snapshot.cancel", &row.name)).await?;
        token.cancel();
        Ok(())
    }

    /// Takes a base snapshot for a continuous backup. Returns its final record, which may have failed.
    pub(crate) async fn take_base_snapshot(
        &self,
        cluster: &ClusterId,
        vault: VaultRow,
        timeline: &TimelineId,
    ) -> Result<Snapshot, CoreError> {
        let (origin, actor) = (SnapshotOrigin::Continuous { timeline: timeline.clone() }, "continuous backup".into());
        let request = SnapshotRequest {
            cluster: cluster.clone(),
            vault,
            origin,
            actor,
            note: String::new(),
            member: None,
            run: None,
        };
        let draft = |name: &str| AuditDraft::by_console("snapshot.take", name);
        let (row, task) = self.start_snapshot(request, draft).await?;
        let _ = task.await;
        self.snapshot_row(&row.id).await
    }

    /// Stores the snapshot's record, which blocks other snapshots of the cluster, and starts the snapshot task. `draft`
    /// builds the audit record from the snapshot's name.
    pub(super) async fn start_snapshot(
        &self,
        mut request: SnapshotRequest,
        draft: impl FnOnce(&str) -> AuditDraft,
    ) -> Result<(Snapshot, JoinHandle<Option<SnapshotFailure>>), SnapshotStartError> {
        let record = self.clusters.load_cluster_record(&request.cluster).await?;
        if locked(&self.snapshots.suspended_vaults).contains(&request.vault.vault.id) {
            return Err(SnapshotStartError::Unavailable(self.vault_suspended_error(&request.vault.vault)));
        }
        let view = self.clusters.latest_view(&request.cluster).map_err(SnapshotStartError::Unavailable)?;
        self.ensure_no_restore_running(&request).await?;
        let members = source_members(&view, request.member.as_deref()).map_err(SnapshotStartError::Unavailable)?;
        let expected = members.first().and_then(|m| m.status.as_ref()).map(|s| s.db_size).unwrap_or_default();
        self.free_space(&request, expected.0).await?;
        request.vault = self.vault_row(&request.vault.vault.id).await?;
        budget::check_budget(&request.vault.vault, expected.0)?;
        let storage = self.open_storage(&request.vault).await?;
        let (at, started_by) = (self.clock.now(), (request.actor.clone(), request.origin.clone()));
        let new_record = self.new_snapshot_record(&request.vault.vault, record.name.clone(), at, started_by).await?;
        let member = request.member.clone().unwrap_or_default();
        let after_loss = self.clusters.expected(&record.id, |expected| expected.lost_after().is_some());
        let snapshot = Snapshot {
            cluster: Some(record.id.clone()),
            member,
            note: request.note,
            expected,
            after_loss,
            ..new_record
        };
        let mut tx = self.store.begin().await?;
        if let Err(error) = tx.insert_snapshot(&snapshot).await {
            let busy = matches!(&error, StoreError::Conflict { field: "", .. });
            return Err(if busy {
                SnapshotStartError::Busy(error.into())
            } else {
                SnapshotStartError::Failed(error.into())
            });
        }
        if let Some(run) = &request.run {
            tx.start_scheduled_run(&run.schedule, run.due, snapshot.at, run.next).await?;
        }
        draft(&snapshot.name).detail(&request.vault.vault.name).write(&mut tx, snapshot.at).await?;
        tx.commit().await?;
        let cancel = self.stop.child_token();
        locked(&self.snapshots.running).insert(snapshot.id.clone(), cancel.clone());
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        let job = SnapshotJob { record, members, vault: request.vault, storage, snapshot: snapshot.clone() };
        let service = self.clone();
        Ok((snapshot, tokio::spawn(async move { service.run_snapshot_job(job, cancel).await })))
    }

    /// The unfinished restore or quorum recovery of a cluster.
    pub(super) async fn operation_blocking_snapshots(&self, id: &ClusterId) -> Result<Option<OperationId>, StoreError> {
        let mut tx = self.store.begin().await?;
        let unfinished = tx.unfinished_operation_on(id).await?;
        tx.rollback().await?;
        let is_blocking_kind =
            |kind: &str| OperationKind::parse(kind).is_some_and(|kind| kind.properties().blocks_snapshots);
        Ok(unfinished.filter(|row| is_blocking_kind(&row.kind)).map(|row| row.id))
    }

    async fn ensure_no_restore_running(&self, request: &SnapshotRequest) -> Result<(), SnapshotStartError> {
        let Some(operation) = self.operation_blocking_snapshots(&request.cluster).await? else { return Ok(()) };
        match &request.origin {
            SnapshotOrigin::Operation { operation: operation_id } if *operation_id == operation => Ok(()),
            _ => Err(SnapshotStartError::Busy(
                Problem::new(ProblemKind::Conflict, format!("Operation {operation} is restoring the cluster"))
                    .with_detail(
                        "Snapshots resume when the operation finishes. It takes its own snapshot before making \
                     changes.",
                    )
                    .into(),
            )),
        }
    }

    /// Runs the snapshot and records its result, even if the backup storage hangs. Returns the failure, if any.
    async fn run_snapshot_job(&self, job: SnapshotJob, cancel: CancellationToken) -> Option<SnapshotFailure> {
        let (id, name, vault) = (job.snapshot.id.clone(), job.snapshot.name.clone(), job.vault.vault.clone());
        let (stall_limit, service, token) = (stall_timeout(job.snapshot.expected.0), self.clone(), cancel.clone());
        let task = tokio::spawn(async move { service.take_snapshot_or_clean_up(job, token).await });
        let result = self.wait_unless_stalled(&id, &vault, stall_limit, task).await;
        // Stop a hung task from continuing when its disk responds again.
        cancel.cancel();
        let stored =
            self.store_snapshot_result(&id, result.as_ref().map_err(|failure| self.failure_message(failure))).await;
        locked(&self.snapshots.running).remove(&id);
        self.snapshots.notify_snapshot_ended();
        match (stored, &result) {
            (Ok(()), Ok(good)) => self.after_snapshot_success(good).await,
            (Ok(()), Err(_)) => {}
            // The record stays in progress until the cleanup at the next start.
            (Err(error), _) => {
                tracing::error!(snapshot = name, error = chain(&error), "cannot record the result of a snapshot");
            }
        }
        result.err()
    }

    /// Takes the snapshot in a separate task, so that a panic also becomes an error message. Deletes the files on
    /// failure.
    async fn take_snapshot_or_clean_up(
        &self,
        job: SnapshotJob,
        cancel: CancellationToken,
    ) -> Result<Snapshot, SnapshotFailure> {
        let (id, name, storage) = (job.snapshot.id.clone(), job.snapshot.name.clone(), job.storage.clone());
        let service = self.clone();
        let result = tokio::spawn(async move { service.take(job, &cancel).await }).await;
        let failure = match result {
            Ok(Ok(good)) => return Ok(good),
            Ok(Err(failure)) => failure,
            Err(error) => {
                tracing::error!(snapshot = name, %error, "the snapshot task failed");
                SnapshotFailure::Failed(TASK_FAILED_MESSAGE.to_owned())
            }
        };
        if let Err(error) = budget::delete_snapshot_files_if_owned(&storage, &id, &name).await {
            tracing::warn!(snapshot = name, error = chain(&error), "cannot delete the files of a failed snapshot");
        }
        Err(failure)
    }

    /// Stores the result of a snapshot, and retries until the console stops. While the record is in progress, it blocks
    /// further snapshots of the cluster.
    async fn store_snapshot_result(&self, id: &SnapshotId, result: Result<&Snapshot, &str>) -> Result<(), CoreError> {
        self.retry_database_write(|| async move {
            match result {
                Ok(good) => self.record_snapshot_success(good).await,
                Err(message) => self.record_snapshot_failure(id, message).await,
            }
        })
        .await
    }

    /// Retries a database write on transient errors, until the console stops.
    pub(super) async fn retry_database_write<F>(&self, change: impl Fn() -> F) -> Result<(), CoreError>
    where
        F: Future<Output = Result<(), CoreError>>,
    {
        let stop = self.stop.clone();
        loop {
            match change().await {
                Err(CoreError::Store(error)) if error.is_transient() => {
                    tracing::warn!(error = chain(&error), "cannot record the result of a snapshot; will retry");
                    if stop.run_until_cancelled(sleep(RETRY_DELAY)).await.is_none() {
                        return Err(error.into());
                    }
                }
                result => return result,
            }
        }
    }

    async fn take(&self, job: SnapshotJob, cancel: &CancellationToken) -> Result<Snapshot, SnapshotFailure> {
        let to_failure = |error: CoreError| SnapshotFailure::Failed(Problem::from(error).title);
        let SnapshotJob { record, members, vault, storage, mut snapshot } = job;
        let source: SnapshotSource = self.open_snapshot_source(&record, &members, cancel).await?;
        source.copy_metadata_to(&mut snapshot);
        self.report_progress(&snapshot).await.map_err(to_failure)?;
        let vault_check = cancel.run_until_cancelled(self.require_available_vault(&vault.vault, &storage)).await;
        vault_check.ok_or(SnapshotFailure::Cancelled)?.map_err(to_failure)?;
        // The reloaded usage already includes this snapshot's expected size.
        let vault = self.vault_row(&vault.vault.id).await.map_err(to_failure)?;
        budget::check_budget(&vault.vault, 0).map_err(to_failure)?;
        let written = self.write_snapshot(source, &storage, &mut snapshot, cancel).await?;
        snapshot.bytes = JsonU64(written.bytes);
        snapshot.sha256 = written.sha256;
        snapshot.etcd_checksum_valid = written.etcd_checksum_valid;
        snapshot.alarms = written.alarms;
        snapshot.required_keys = written.required_keys;
        snapshot.revision = written.revision.map(JsonU64);
        // If the member reports no version, use the major and minor version stored in its database.
        snapshot.version = snapshot.version.or(written.storage_version);
        snapshot.state = SnapshotState::Good;
        let files = cancel
            .run_until_cancelled(self.collect_member_config_files(&record))
            .await
            .ok_or(SnapshotFailure::Cancelled)?;
        let has_files = files.iter().any(|member| !member.files.is_empty());
        let configurations = has_files.then(|| names::configurations(&snapshot.name));
        let vault_failure = |error: quorate_backup_storage::VaultError| SnapshotFailure::Failed(error.to_string());
        if let Some(name) = &configurations {
            storage.put_json(name, &files).await.map_err(vault_failure)?;
        }

        // The comparison marks the snapshot if the cluster has lost its data.
        cancel.run_until_cancelled(self.intact_until(&record.id)).await.ok_or(SnapshotFailure::Cancelled)?;
        snapshot.after_loss = self.snapshot_row(&snapshot.id).await.map_err(to_failure)?.after_loss;
        let manifest = Manifest { snapshot: snapshot.clone(), configurations };
        storage.put_json(&names::manifest(&snapshot.name), &manifest).await.map_err(vault_failure)?;
        Ok(snapshot)
    }

    fn failure_message<'a>(&self, failure: &'a SnapshotFailure) -> &'a str {
        match failure {
            SnapshotFailure::Source(message) | SnapshotFailure::Failed(message) => message,
            SnapshotFailure::Cancelled if self.stop.is_cancelled() => "The console stopped while taking the snapshot",
            SnapshotFailure::Cancelled => "The snapshot was cancelled",
        }
    }

    async fn record_snapshot_success(&self, good: &Snapshot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.finish_snapshot(good).await?;
        tx.set_vault_problem(&good.vault, "").await?;
        tx.commit().await?;
        self.publish_result(&good.id).await;
        Ok(())
    }

    /// The first result counts, because the task of an abandoned snapshot ends later.
    pub(super) async fn record_snapshot_failure(&self, id: &SnapshotId, message: &str) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if tx.snapshot(id).await?.is_some_and(|row| row.state == SnapshotState::Taking) {
            tx.mark_snapshot_failed(id, message).await?;
        }
        tx.commit().await?;
        self.publish_result(id).await;
        Ok(())
    }

    async fn publish_result(&self, id: &SnapshotId) {
        if let Err(error) = self.publish_snapshot(id).await {
            tracing::warn!(snapshot = %id, error = chain(&error), "cannot publish the result of a snapshot");
        }
    }

    async fn report_progress(&self, snapshot: &Snapshot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.update_snapshot_progress(snapshot).await?;
        tx.commit().await?;
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        Ok(())
    }

    /// Reports progress at most once per interval. Errors are only logged.
    pub(super) async fn report_progress_throttled(&self, snapshot: &Snapshot, last_report: &mut Instant) {
        if last_report.elapsed() < PROGRESS_INTERVAL {
            return;
        }
        if let Err(error) = self.report_progress(snapshot).await {
            tracing::warn!(snapshot = snapshot.name, error = chain(&error), "cannot record the progress of a snapshot");
        }
        *last_report = Instant::now();
    }

    pub(super) async fn after_snapshot_success(&self, good: &Snapshot) {
        self.queue_content_check(&good.id);
        self.apply_schedule_retention(good).await;
    }

    pub(crate) async fn apply_schedule_retention(&self, good: &Snapshot) {
        if let SnapshotOrigin::Schedule { schedule } = &good.origin
            && let Err(error) = self.apply_retention(schedule).await
        {
            tracing::warn!(%schedule, error = chain(&error), "cannot delete old snapshots");
        }
    }
}

fn source_members(view: &ClusterView, requested: Option<&str>) -> Result<Vec<MemberView>, CoreError> {
    let result = match requested {
        Some(name) => member::reachable_member_by_name(view, name).map(|member| vec![member.clone()]),
        None => {
            member::candidates(view).map(|candidates| candidates.into_iter().take(MAX_MEMBERS_TRIED).cloned().collect())
        }
    };
    result.map_err(|reason| CoreError::conflict(format!("Cannot take a snapshot of {}: {reason}", view.name)))
}
