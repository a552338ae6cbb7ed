//! Uploaded snapshots. The file is streamed to backup storage and verified. An interrupted or cancelled upload leaves
//! no file and no row.

use super::{budget, locked};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::storage::{Destinations, storage_error_to_problem};
use crate::error::{CoreError, chain};
use crate::permit::{Permit, act};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use quorate_backup_storage::{
    ContentKind, FileSummary, Unpacked, UnpackedDatabase, Vault as Storage, VaultError, Writer, decrypt_if_encrypted,
    names, unpack,
};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotOrigin, SnapshotState, StoragePurpose, Vault};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, Problem, ProblemKind, Scope, SnapshotId, VaultId};
use quorate_store::VaultRow;
use std::fs::File;
use std::io::{self, Seek};
use std::ops::ControlFlow;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::io::ReaderStream;
use tokio_util::sync::CancellationToken;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
const FILE_CHUNK_BYTES: usize = 1 << 20;
const DEFAULT_NAME: &str = "uploaded";

type Body = BoxStream<'static, io::Result<Bytes>>;

#[derive(Clone, Debug, Default)]
pub struct NewUpload {
    /// The cluster that the snapshot belongs to, if the console manages it.
    pub cluster: Option<ClusterId>,
    /// The destination. `None` selects the default storage.
    pub vault: Option<VaultId>,
    /// Used as the cluster name if `cluster` is `None`.
    pub name: String,
    pub bytes: Option<u64>,
    /// The number of the database to take from an archive with several, from 1.
    pub database: Option<usize>,
}

struct UploadJob {
    vault: Vault,
    storage: Storage,
    snapshot: Snapshot,
    cluster: Option<ClusterId>,
    /// Cancelled by a user or when the console stops.
    cancel: CancellationToken,
    draft: AuditDraft,
    database: Option<usize>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Stores an uploaded database, decompressing it if necessary, and returns when the snapshot is good. Its content
    /// is verified later. Dropping the future does not cancel the upload; the end of `body` ends it.
    pub async fn upload_snapshot<E: std::fmt::Display + Send + 'static>(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        request: NewUpload,
        body: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    ) -> Result<Snapshot, CoreError> {
        // The identities also decrypt the snapshots of clusters in which the caller has no role.
        let may_decrypt = permit.actor().rights.allows(Action::ReadSnapshots, &Scope::Global);
        let identities = if may_decrypt { self.known_identities().await? } else { Vec::new() };
        let job = UploadJob { database: request.database, ..self.start_upload(permit, &request).await? };
        let (service, body) = (self.clone(), checked_body(body, request.bytes));
        let body = stream::once(async move { decrypt_if_encrypted(body, &identities).await }).try_flatten().boxed();
        // Use a separate task: a client disconnect drops the request, but the partial file must still be deleted.
        let task = tokio::spawn(async move { service.run_upload(job, request.bytes, body).await });
        task.await.map_err(|error| CoreError::internal_with_source("the upload task failed", error))?
    }

    async fn start_upload(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        request: &NewUpload,
    ) -> Result<UploadJob, CoreError> {
        let missing = || CoreError::not_found("cluster", request.cluster.as_ref().map_or("", ClusterId::as_str));
        permit.ensure_covers(request.cluster.as_ref(), missing)?;
        let cluster_name = match &request.cluster {
            Some(cluster) => self.clusters.load_cluster_record(cluster).await?.name,
            None if request.name.trim().is_empty() => DEFAULT_NAME.to_owned(),
            None => request.name.chars().filter(|c| !c.is_control()).take(60).collect(),
        };
        let row = self.destination(request.vault.as_ref(), request.cluster.as_ref(), StoragePurpose::Upload).await?;
        budget::check_budget(&row.vault, request.bytes.unwrap_or_default())?;
        let storage = self.open_storage(&row).await?;
        self.require_available_vault(&row.vault, &storage).await?;
        let started_by = (permit.actor().label(), SnapshotOrigin::Upload);
        // Leave `cluster` unset during the upload: a cluster can have only one snapshot in progress, so a slow upload
        // would block scheduled snapshots. `roles_of` already applies the cluster's roles to the snapshot.
        let new_record = self.new_snapshot_record(&row.vault, cluster_name, self.clock.now(), started_by).await?;
        let expected = JsonU64(request.bytes.unwrap_or_default());
        let snapshot = Snapshot { roles_of: request.cluster.clone(), expected, ..new_record };
        let draft = AuditDraft::by(permit.actor(), "snapshot.upload", &snapshot.name).detail(&row.vault.name);
        self.register_upload(row.vault, storage, snapshot, draft).await
    }

    /// Stores a snapshot that was built from `base`, in the same way as an upload.
    pub(crate) async fn store_built_snapshot(
        &self,
        destinations: Destinations,
        base: &Snapshot,
        file: File,
        started_by: (String, SnapshotOrigin),
        draft: impl Fn(&str) -> AuditDraft,
    ) -> Result<Snapshot, CoreError> {
        let describe = |new_record: Snapshot| {
            let snapshot = Snapshot {
                roles_of: base.cluster.clone(),
                etcd_cluster: base.etcd_cluster.clone(),
                version: base.version,
                omits_v2_data: base.omits_v2_data,
                ..new_record
            };
            (draft(&snapshot.name), snapshot)
        };
        self.store_file(destinations, &base.cluster_name, started_by, file, describe).await
    }

    /// Stores `file` in the first storage that accepts it. `describe` completes the new record.
    pub(super) async fn store_file(
        &self,
        mut destinations: Destinations,
        cluster_name: &str,
        started_by: (String, SnapshotOrigin),
        mut file: File,
        describe: impl Fn(Snapshot) -> (AuditDraft, Snapshot),
    ) -> Result<Snapshot, CoreError> {
        let metadata = file.metadata();
        let bytes =
            metadata.map_err(|error| CoreError::internal_with_source("cannot read a built snapshot", error))?.len();
        loop {
            let row = destinations.next_available().await?;
            let record =
                self.new_snapshot_record(&row.vault, cluster_name.into(), self.now(), started_by.clone()).await?;
            let (draft, record) = describe(record);
            let job = match self.register_file(row, Snapshot { expected: JsonU64(bytes), ..record }, draft).await {
                Ok(job) => job,
                Err(error) => {
                    destinations.record_failure(error);
                    continue;
                }
            };

            let reader = file.rewind().and_then(|()| file.try_clone()).map(tokio::fs::File::from_std);
            let chunks = reader.map(|reader| ReaderStream::with_capacity(reader, FILE_CHUNK_BYTES));
            let (body, cancel) = (stream::iter([chunks]).try_flatten().boxed(), job.cancel.clone());
            match self.run_upload(job, Some(bytes), body).await {
                Err(error) if !cancel.is_cancelled() => destinations.record_failure(error),
                result => return result,
            }
        }
    }

    async fn register_file(
        &self,
        row: VaultRow,
        snapshot: Snapshot,
        draft: AuditDraft,
    ) -> Result<UploadJob, CoreError> {
        budget::check_budget(&row.vault, snapshot.expected.0)?;
        let storage = self.open_storage(&row).await?;
        self.require_available_vault(&row.vault, &storage).await?;
        self.register_upload(row.vault, storage, snapshot, draft).await
    }

    async fn register_upload(
        &self,
        vault: Vault,
        storage: Storage,
        snapshot: Snapshot,
        draft: AuditDraft,
    ) -> Result<UploadJob, CoreError> {
        let mut tx = self.store.begin().await?;
        tx.insert_snapshot(&snapshot).await?;
        tx.commit().await?;
        let cancel = self.stop.child_token();
        locked(&self.snapshots.running).insert(snapshot.id.clone(), cancel.clone());
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        Ok(UploadJob { vault, storage, cluster: snapshot.roles_of.clone(), snapshot, cancel, draft, database: None })
    }

    async fn run_upload(&self, job: UploadJob, bytes: Option<u64>, body: Body) -> Result<Snapshot, CoreError> {
        let (id, name, storage) = (job.snapshot.id.clone(), job.snapshot.name.clone(), job.storage.clone());
        let result = self.upload(job, bytes, body).await;
        locked(&self.snapshots.running).remove(&id);
        match result {
            Ok(good) => {
                self.after_snapshot_success(&good).await;
                Ok(good)
            }
            Err(error) => {
                if let Err(error) = budget::delete_snapshot_files_if_owned(&storage, &id, &name).await {
                    tracing::warn!(
                        snapshot = name,
                        error = chain(&error),
                        "cannot delete the files of a failed upload"
                    );
                }
                self.retry_database_write(|| self.delete_upload_record(&id)).await?;
                self.publish(LiveMessage::SnapshotGone { snapshot: id });
                Err(error)
            }
        }
    }

    async fn delete_upload_record(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.mark_snapshot_failed(id, "The upload was interrupted").await?;
        tx.delete_snapshot(id).await?;
        tx.commit().await?;
        Ok(())
    }

    async fn upload(&self, job: UploadJob, bytes: Option<u64>, body: Body) -> Result<Snapshot, CoreError> {
        let UploadJob { vault, storage, mut snapshot, cluster, cancel, draft, database } = job;
        let unpacked =
            cancel.run_until_cancelled(unpack(body, database)).await.ok_or_else(|| self.upload_cancelled_error())?;
        let UnpackedDatabase { mut chunks, size } = unpacked.map_err(read_error)?;
        let mut bytes = size.or(bytes);
        let written = loop {
            snapshot.expected = JsonU64(bytes.unwrap_or_default());
            budget::check_budget(&vault, snapshot.expected.0)?;
            let writer =
                storage.writer(&snapshot.name, ContentKind::Database, bytes).await.map_err(storage_error_to_problem)?;
            match self.write_body(writer, &vault, &mut snapshot, &mut chunks, &cancel).await? {
                ControlFlow::Break(written) => break written,
                ControlFlow::Continue(size) => bytes = Some(size),
            }
        };
        snapshot.bytes = JsonU64(written.bytes);
        snapshot.expected = snapshot.bytes;
        snapshot.sha256 = written.sha256;
        snapshot.etcd_checksum_valid = written.etcd_checksum_valid;
        snapshot.alarms = written.alarms;
        snapshot.required_keys = written.required_keys;
        snapshot.revision = written.revision.map(JsonU64);
        snapshot.version = snapshot.version.or(written.storage_version);
        snapshot.state = SnapshotState::Good;
        snapshot.cluster.clone_from(&cluster);
        let manifest = Manifest { snapshot: snapshot.clone(), configurations: None };
        storage.put_json(&names::manifest(&snapshot.name), &manifest).await.map_err(storage_error_to_problem)?;
        self.retry_database_write(|| self.record_upload_success(&snapshot, draft.clone())).await?;
        self.publish_snapshot(&snapshot.id).await
    }

    async fn record_upload_success(&self, snapshot: &Snapshot, draft: AuditDraft) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.finish_snapshot(snapshot).await?;
        if let Some(cluster) = &snapshot.cluster {
            tx.assign_snapshot_to_cluster(&snapshot.id, cluster).await?;
        }
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Copies one database to the writer, and enforces the backup storage's budget. If another database replaces it,
    /// discards the file and continues with that database's size.
    async fn write_body(
        &self,
        mut writer: Writer,
        vault: &Vault,
        snapshot: &mut Snapshot,
        body: &mut BoxStream<'static, io::Result<Unpacked>>,
        cancel: &CancellationToken,
    ) -> Result<ControlFlow<FileSummary, u64>, CoreError> {
        let mut last_report = Instant::now();
        let failure = loop {
            match cancel.run_until_cancelled(body.next()).await {
                None => break self.upload_cancelled_error(),
                Some(Some(Ok(Unpacked::Begin { size }))) => {
                    writer.abort().await;
                    return Ok(ControlFlow::Continue(size));
                }
                Some(Some(Ok(Unpacked::Data(chunk)))) => {
                    let new_size = writer.bytes().saturating_add(chunk.len() as u64);
                    if let Err(over_budget) = budget::check_budget(vault, new_size) {
                        break over_budget;
                    }
                    match cancel.run_until_cancelled(writer.write(chunk)).await {
                        None => break self.upload_cancelled_error(),
                        Some(Err(error)) => break storage_error_to_problem(error),
                        Some(Ok(())) => {}
                    }
                    snapshot.bytes = JsonU64(writer.bytes());
                    self.report_progress_throttled(snapshot, &mut last_report).await;
                }
                Some(None) => return writer.finish().await.map(ControlFlow::Break).map_err(upload_error),
                Some(Some(Err(error))) => break read_error(error),
            }
        };
        writer.abort().await;
        Err(failure)
    }

    fn upload_cancelled_error(&self) -> CoreError {
        match self.stop.is_cancelled() {
            true => Problem::new(ProblemKind::Unavailable, "The console is shutting down; upload the file again later")
                .into(),
            false => CoreError::conflict("The upload was cancelled"),
        }
    }
}

/// Wraps `body` so that it returns an error if it stalls, fails or does not have the announced length.
fn checked_body<E: Send + 'static>(
    body: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    declared_length: Option<u64>,
) -> Body {
    stream::try_unfold((body, 0), move |(mut body, received)| async move {
        match timeout(CHUNK_TIMEOUT, body.next()).await {
            Ok(Some(Ok(chunk))) => {
                let received = received + chunk.len() as u64;
                Ok(Some((chunk, (body, received))))
            }
            Ok(None) if declared_length.is_none_or(|declared_length| declared_length == received) => Ok(None),
            _ => Err(io::Error::other("the upload was interrupted; upload the file again")),
        }
    })
    .boxed()
}

fn read_error(error: io::Error) -> CoreError {
    let unreadable = |error| Problem::field("file", format!("Cannot read the file: {error}"));
    error.downcast::<Problem>().unwrap_or_else(unreadable).into()
}

fn upload_error(error: VaultError) -> CoreError {
    match error {
        VaultError::Corrupt { reason: detail, .. } => {
            Problem::field("file", format!("Invalid etcd snapshot: {detail}")).into()
        }
        error => storage_error_to_problem(error),
    }
}
