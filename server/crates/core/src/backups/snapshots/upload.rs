//! Uploaded snapshots. The file is streamed to backup storage and verified. An interrupted or cancelled upload leaves
//! no file and no row.

use super::{locked, room};
use crate::{
    audit::AuditDraft,
    backups::{Backups, storage::vault_problem},
    error::{CoreError, chain},
    permit::{Permit, act},
};
use bytes::Bytes;
use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use quorate_domain::{
    ClusterId, Problem, ProblemKind, SnapshotId, VaultId,
    live::LiveMessage,
    snapshots::{Manifest, Origin, Snapshot, SnapshotState, Vault},
    wide::Wide,
};
use quorate_vault::{Shape, Unpacked, Vault as Place, VaultError, Writer, Written, names, unpack};
use std::{io, time::Duration};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// How long the next bytes may be on their way.
const CHUNK: Duration = Duration::from_secs(60);
/// What a file is named after that nobody named.
const NAMELESS: &str = "uploaded";

type Body = BoxStream<'static, io::Result<Bytes>>;

/// What somebody brings.
#[derive(Clone, Debug, Default)]
pub struct NewUpload {
    /// The cluster it is of, if the console knows it.
    pub cluster: Option<ClusterId>,
    /// Where it goes; the oldest vault if none.
    pub vault: Option<VaultId>,
    /// What it is called where it is of no cluster.
    pub name: String,
    /// Bytes of the file, where they are known.
    pub bytes: Option<u64>,
}

/// An upload on its way.
struct Job {
    vault: Vault,
    place: Place,
    snapshot: Snapshot,
    cluster: Option<ClusterId>,
    /// Whoever cancels it, and the console when it stops.
    cancel: CancellationToken,
    draft: AuditDraft,
}

impl Backups {
    /// Takes a database in, decompressing it if necessary, and answers when it is good. What is in it is not known before it was checked. Dropping the future
    /// does not end it; the end of `body` does.
    ///
    /// # Errors
    /// `Invalid` at `file` for what is no whole database; `Conflict` when the vault has no room; `NotFound`.
    pub async fn upload_snapshot<E: std::fmt::Display + Send + 'static>(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        new: NewUpload,
        body: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    ) -> Result<Snapshot, CoreError> {
        let job = self.begin_upload(permit, &new).await?;
        let (service, body) = (self.clone(), complete(body, new.bytes));
        // In a task of its own: whoever hangs up drops the request, and what came so far has to go all the same.
        let task = tokio::spawn(async move { service.see_upload_through(job, new.bytes, body).await });
        task.await.map_err(|error| CoreError::caused("the upload task failed", error))?
    }

    async fn begin_upload(&self, permit: &Permit<act::ManageSnapshots>, new: &NewUpload) -> Result<Job, CoreError> {
        let row = match &new.vault {
            Some(id) => self.vault_row(id).await?,
            None => self.default_vault().await?,
        };
        let missing = || CoreError::not_found("cluster", new.cluster.as_ref().map_or("", ClusterId::as_str));
        permit.reaches(new.cluster.as_ref(), missing)?;
        let cluster_name = match &new.cluster {
            Some(cluster) => self.clusters.record_of(cluster).await?.name,
            None if new.name.trim().is_empty() => NAMELESS.to_owned(),
            None => new.name.chars().filter(|c| !c.is_control()).take(60).collect(),
        };
        room::within_budget(&row.vault, new.bytes.unwrap_or_default())?;
        let place = self.place(&row).await?;
        self.demand_vault(&row.vault, &place).await?;
        let by = (permit.actor().label(), Origin::Upload);
        // It claims no cluster while it comes: a slow line must not stop schedules. Whose it will be counts from now on.
        let blank = self.blank_snapshot(&row.vault, cluster_name, self.clock.now(), by).await?;
        let expected = Wide(new.bytes.unwrap_or_default());
        let snapshot = Snapshot { roles_of: new.cluster.clone(), expected, ..blank };
        let mut tx = self.store.begin().await?;
        tx.insert_snapshot(&snapshot).await?;
        tx.commit().await?;
        let cancel = self.stop.child_token();
        locked(&self.snapshots.running).insert(snapshot.id.clone(), cancel.clone());
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        let draft = AuditDraft::by(permit.actor(), "snapshot.upload", &snapshot.name).detail(&row.vault.name);
        Ok(Job { vault: row.vault, place, snapshot, cluster: new.cluster.clone(), cancel, draft })
    }

    async fn see_upload_through(&self, job: Job, bytes: Option<u64>, body: Body) -> Result<Snapshot, CoreError> {
        let (id, name, place) = (job.snapshot.id.clone(), job.snapshot.name.clone(), job.place.clone());
        let ended = self.upload(job, bytes, body).await;
        locked(&self.snapshots.running).remove(&id);
        match ended {
            Ok(good) => {
                self.after_good(&good).await;
                Ok(good)
            }
            Err(error) => {
                if let Err(error) = room::delete_own(&place, &id, &name).await {
                    tracing::warn!(
                        snapshot = name,
                        error = chain(&error),
                        "cannot delete the files of a failed upload"
                    );
                }
                self.until_written(|| self.forget_upload(&id)).await?;
                self.publish(LiveMessage::SnapshotGone { snapshot: id });
                Err(error)
            }
        }
    }

    async fn forget_upload(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.fail_snapshot(id, "The upload was interrupted").await?;
        tx.delete_snapshot(id).await?;
        tx.commit().await?;
        Ok(())
    }

    async fn upload(&self, job: Job, bytes: Option<u64>, body: Body) -> Result<Snapshot, CoreError> {
        let Job { vault, place, mut snapshot, cluster, cancel, draft } = job;
        let unpacked = cancel.run_until_cancelled(unpack(body)).await.ok_or_else(|| self.cancelled())?;
        let Unpacked { chunks, size } = unpacked.map_err(unreadable)?;
        let bytes = size.or(bytes);
        snapshot.expected = Wide(bytes.unwrap_or_default());
        room::within_budget(&vault, snapshot.expected.0)?;
        let writer = place.writer(&snapshot.name, Shape::Database, bytes).await.map_err(vault_problem)?;
        let written = self.drain(writer, &vault, &mut snapshot, chunks, &cancel).await?;
        snapshot.bytes = Wide(written.bytes);
        snapshot.expected = snapshot.bytes;
        snapshot.sha256 = written.sha256;
        snapshot.sealed_by_etcd = written.sealed_by_etcd;
        snapshot.alarms = written.alarms;
        snapshot.revision = written.revision.map(Wide);
        snapshot.version = written.line;
        snapshot.state = SnapshotState::Good;
        snapshot.cluster.clone_from(&cluster);
        let manifest = Manifest { snapshot: snapshot.clone(), configurations: None };
        place.put_json(&names::manifest(&snapshot.name), &manifest).await.map_err(vault_problem)?;
        self.until_written(|| self.end_upload(&snapshot, draft.clone())).await?;
        self.tell_snapshot(&snapshot.id).await
    }

    async fn end_upload(&self, snapshot: &Snapshot, draft: AuditDraft) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.end_snapshot(snapshot).await?;
        if let Some(cluster) = &snapshot.cluster {
            tx.assign_snapshot(&snapshot.id, cluster).await?;
        }
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// A body in a writer, to its end.
    async fn drain(
        &self,
        mut writer: Writer,
        vault: &Vault,
        snapshot: &mut Snapshot,
        mut body: Body,
        cancel: &CancellationToken,
    ) -> Result<Written, CoreError> {
        let mut told = Instant::now();
        let broken = loop {
            match cancel.run_until_cancelled(body.next()).await {
                None => break self.cancelled(),
                Some(Some(Ok(chunk))) => {
                    let more = writer.bytes().saturating_add(chunk.len() as u64);
                    if let Err(full) = room::within_budget(vault, more) {
                        break full;
                    }
                    match cancel.run_until_cancelled(writer.write(chunk)).await {
                        None => break self.cancelled(),
                        Some(Err(error)) => break vault_problem(error),
                        Some(Ok(())) => {}
                    }
                    snapshot.bytes = Wide(writer.bytes());
                    self.note_progress_at_times(snapshot, &mut told).await;
                }
                Some(None) => return writer.finish().await.map_err(unfit),
                Some(Some(Err(error))) => break unreadable(error),
            }
        };
        writer.abandon().await;
        Err(broken)
    }

    fn cancelled(&self) -> CoreError {
        match self.stop.is_cancelled() {
            true => Problem::new(ProblemKind::Unavailable, "The console is shutting down; upload the file again later")
                .into(),
            false => CoreError::conflict("The upload was cancelled"),
        }
    }
}

/// `body`, with an error if it stalls, fails or does not have the announced length.
fn complete<E: Send + 'static>(
    body: impl Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    announced: Option<u64>,
) -> Body {
    stream::try_unfold((body, 0), move |(mut body, received)| async move {
        match timeout(CHUNK, body.next()).await {
            Ok(Some(Ok(chunk))) => {
                let received = received + chunk.len() as u64;
                Ok(Some((chunk, (body, received))))
            }
            Ok(None) if announced.is_none_or(|announced| announced == received) => Ok(None),
            _ => Err(io::Error::other("the upload was interrupted; upload the file again")),
        }
    })
    .boxed()
}

fn unreadable(error: io::Error) -> CoreError {
    Problem::field("file", format!("Cannot read the file: {error}")).into()
}

/// What is wrong with a file is said at the file.
fn unfit(error: VaultError) -> CoreError {
    match error {
        VaultError::Corrupt { what, .. } => Problem::field("file", format!("Invalid etcd snapshot: {what}")).into(),
        error => vault_problem(error),
    }
}
