//! Taking a snapshot. Invariant: one of a cluster at a time, which is a claim in the database; none begins while a restore or a
//! rescue works on the cluster; a row is good only after the database, the members' files and the manifest are in the vault, in
//! this order; whatever goes wrong, the row says it in words and the vault has nothing of it.

use super::{
    hangs::{BROKE, patience},
    locked, member, room,
    stream::{Broken, Source},
};
use crate::{
    audit::AuditDraft,
    backups::Backups,
    error::{CoreError, chain},
    permit::{Permit, act},
};
use quorate_domain::{
    ClusterId, OperationId, Problem, ProblemKind, ScheduleId, SnapshotId, Timestamp, VaultId,
    cluster::{ClusterRecord, ClusterView, MemberView},
    live::LiveMessage,
    operation::OperationKind,
    snapshots::{Manifest, Origin, Snapshot, SnapshotState},
    wide::Wide,
};
use quorate_store::{StoreError, VaultRow};
use quorate_vault::{Vault as Place, names};
use std::time::Duration;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

/// How often tabs and the row are told how far one is.
const TOLD_EVERY: Duration = Duration::from_secs(1);
/// How long until the database is asked again that could not be written.
const AGAIN: Duration = Duration::from_secs(1);
/// How many members are tried.
const TRIES: usize = 3;

/// What is to be taken.
pub(super) struct Order {
    pub cluster: ClusterId,
    pub vault: VaultRow,
    pub origin: Origin,
    pub actor: String,
    /// This member, whatever it is like; the best one if none.
    pub member: Option<String>,
    /// The run of a schedule that this is.
    pub run: Option<Run>,
}

/// One run of a schedule.
#[derive(Clone)]
pub(super) struct Run {
    pub schedule: ScheduleId,
    pub due: Timestamp,
    pub next: Option<Timestamp>,
}

/// Why none was begun.
pub(super) enum NotBegun {
    /// Something else has to end first.
    Busy(CoreError),
    /// Nobody can be asked just now: the console has only begun to look, a leader is being elected, or a disk does not answer.
    Nobody(CoreError),
    /// It would not come to anything.
    Cannot(CoreError),
}

impl From<NotBegun> for CoreError {
    fn from(not: NotBegun) -> Self {
        match not {
            NotBegun::Busy(error) | NotBegun::Nobody(error) | NotBegun::Cannot(error) => error,
        }
    }
}

impl From<CoreError> for NotBegun {
    fn from(error: CoreError) -> Self {
        Self::Cannot(error)
    }
}

impl From<StoreError> for NotBegun {
    fn from(error: StoreError) -> Self {
        Self::Cannot(error.into())
    }
}

/// A snapshot that is being taken.
struct Job {
    record: ClusterRecord,
    members: Vec<MemberView>,
    vault: VaultRow,
    place: Place,
    snapshot: Snapshot,
}

impl Backups {
    /// Begins a snapshot of the permit's cluster and answers its row; tabs are told how it comes on.
    ///
    /// # Errors
    /// `Conflict` while another one is taken, while a restore works on the cluster, when nobody can be asked, or when the vault's
    /// budget is too small; `NotFound`.
    pub async fn take_snapshot(
        &self,
        permit: &Permit<act::TakeSnapshots>,
        vault: Option<&VaultId>,
    ) -> Result<Snapshot, CoreError> {
        let cluster = permit.cluster()?.clone();
        let vault = match vault {
            Some(id) => self.vault_row(id).await?,
            None => self.default_vault().await?,
        };
        let (origin, actor) = (Origin::Asked, permit.actor().label());
        let order = Order { cluster, vault, origin, actor, member: None, run: None };
        let draft = |name: &str| AuditDraft::by(permit.actor(), "snapshot.take", name);
        Ok(self.begin_snapshot(order, draft).await?.0)
    }

    /// Ends one that is being taken; its row says so.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` when it is not being taken (any more).
    pub async fn cancel_snapshot(&self, permit: &Permit<act::TakeSnapshots>, id: &SnapshotId) -> Result<(), CoreError> {
        let row = self.snapshot_for(permit, id).await?;
        let token = locked(&self.snapshots.running).get(id).cloned();
        let token = token.filter(|_| row.state == SnapshotState::Taking);
        let token = token.ok_or_else(|| CoreError::conflict(format!("{} is no longer in progress", row.name)))?;
        self.audit.record(AuditDraft::by(permit.actor(), "snapshot.cancel", &row.name)).await?;
        token.cancel();
        Ok(())
    }

    /// Takes a snapshot of one member for an operation into a vault with which nothing is wrong, and waits for it; a second call of the
    /// same operation finds the first one's. Dropping the future does not end it.
    ///
    /// # Errors
    /// In words.
    pub(crate) async fn save_snapshot(
        &self,
        by: &OperationId,
        cluster: &ClusterId,
        member: &str,
    ) -> Result<Snapshot, String> {
        let words = |error: CoreError| Problem::from(error).title;
        let mut ended = self.snapshots.ended.subscribe();
        loop {
            ended.borrow_and_update();
            let found = self.store.snapshot_by_operation(by, member).await.map_err(|e| words(e.into()))?;
            match found {
                Some(found) if found.is_good() => return Ok(found),
                Some(_) => {}
                None => {
                    let origin = Origin::Operation { operation: by.clone() };
                    let vault = self.sound_vault().await.map_err(words)?;
                    let (cluster, actor, member) = (cluster.clone(), by.to_string(), Some(member.to_owned()));
                    let order = Order { cluster, vault, origin, actor, member, run: None };
                    let draft = |name: &str| AuditDraft::by_console("snapshot.take", name).detail(by.as_str());
                    match self.begin_snapshot(order, draft).await {
                        Ok((row, task)) => {
                            let _ = task.await;
                            let row = self.snapshot_row(&row.id).await.map_err(words)?;
                            return if row.is_good() { Ok(row) } else { Err(row.problem) };
                        }
                        Err(NotBegun::Nobody(error) | NotBegun::Cannot(error)) => return Err(words(error)),
                        Err(NotBegun::Busy(_)) => {}
                    }
                }
            }
            // Another one of this cluster, or of this operation, is on its way.
            ended.changed().await.map_err(|_| "the console is shutting down".to_owned())?;
        }
    }

    /// Claims the cluster, keeps a row and begins; `draft` makes the audit row for a name.
    pub(super) async fn begin_snapshot(
        &self,
        mut order: Order,
        draft: impl FnOnce(&str) -> AuditDraft,
    ) -> Result<(Snapshot, JoinHandle<()>), NotBegun> {
        let record = self.clusters.record_of(&order.cluster).await?;
        if locked(&self.snapshots.untidied).contains(&order.vault.vault.id) {
            return Err(NotBegun::Nobody(self.untidied(&order.vault.vault)));
        }
        let view = self.clusters.view_of(&order.cluster).map_err(NotBegun::Nobody)?;
        self.refuse_beside_restores(&order).await?;
        let members = members(&view, order.member.as_deref()).map_err(NotBegun::Nobody)?;
        let expected = members.first().and_then(|m| m.status.as_ref()).map(|s| s.db_size).unwrap_or_default();
        if let Some(run) = order.run.as_ref().filter(|_| room::within_budget(&order.vault.vault, expected.0).is_err()) {
            self.make_room_for(&run.schedule, expected.0).await?;
            order.vault = self.vault_row(&order.vault.vault.id).await?;
        }
        room::within_budget(&order.vault.vault, expected.0)?;
        let place = self.place(&order.vault).await?;
        let (at, by) = (self.clock.now(), (order.actor.clone(), order.origin.clone()));
        let blank = self.blank_snapshot(&order.vault.vault, record.name.clone(), at, by).await?;
        let member = order.member.clone().unwrap_or_default();
        let snapshot = Snapshot { cluster: Some(record.id.clone()), member, expected, ..blank };
        let mut tx = self.store.begin().await?;
        if let Err(error) = tx.insert_snapshot(&snapshot).await {
            let busy = matches!(&error, StoreError::Conflict { field: "", .. });
            return Err(if busy { NotBegun::Busy(error.into()) } else { NotBegun::Cannot(error.into()) });
        }
        if let Some(run) = &order.run {
            tx.begin_schedule(&run.schedule, run.due, snapshot.at, run.next).await?;
        }
        draft(&snapshot.name).detail(&order.vault.vault.name).write(&mut tx, snapshot.at).await?;
        tx.commit().await?;
        let cancel = self.stop.child_token();
        locked(&self.snapshots.running).insert(snapshot.id.clone(), cancel.clone());
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        let job = Job { record, members, vault: order.vault, place, snapshot: snapshot.clone() };
        let service = self.clone();
        Ok((snapshot, tokio::spawn(async move { service.see_through(job, cancel).await })))
    }

    async fn refuse_beside_restores(&self, order: &Order) -> Result<(), NotBegun> {
        let mut tx = self.store.begin().await?;
        let working = tx.unfinished_operation_on(&order.cluster).await?;
        tx.rollback().await?;
        let blocks = |kind: &str| OperationKind::parse(kind).is_some_and(|kind| kind.traits().blocks_snapshots);
        let Some(operation) = working.filter(|row| blocks(&row.kind)) else {
            return Ok(());
        };
        match &order.origin {
            Origin::Operation { operation: by } if *by == operation.id => Ok(()),
            _ => Err(NotBegun::Busy(
                Problem::new(ProblemKind::Conflict, format!("Operation {} is restoring the cluster", operation.id))
                    .with_detail(
                        "Snapshots resume when the operation finishes. It takes its own snapshot before making \
                     changes.",
                    )
                    .into(),
            )),
        }
    }

    /// Sees to it that its row says how it ended, even where its vault hangs.
    async fn see_through(&self, job: Job, cancel: CancellationToken) {
        let (id, name, vault) = (job.snapshot.id.clone(), job.snapshot.name.clone(), job.vault.vault.clone());
        let (patience, service, token) = (patience(job.snapshot.expected.0), self.clone(), cancel.clone());
        let taking = tokio::spawn(async move { service.take_or_clear(job, token).await });
        let words = self.unless_it_hangs(&id, &vault, patience, taking).await;
        // What hangs does not go on once its disk answers.
        cancel.cancel();
        let kept = self.keep_end(&id, words.as_ref().map_err(String::as_str)).await;
        locked(&self.snapshots.running).remove(&id);
        self.snapshots.tell_end();
        match (kept, words) {
            (Ok(()), Ok(good)) => self.after_good(&good).await,
            (Ok(()), Err(_)) => {}
            // Its row stays as it is; the next start finds it.
            (Err(error), _) => {
                tracing::error!(snapshot = name, error = chain(&error), "cannot record the result of a snapshot");
            }
        }
    }

    /// Takes it in a task of its own, so that even a panic ends in words; then nothing of it is left in the vault.
    async fn take_or_clear(&self, job: Job, cancel: CancellationToken) -> Result<Snapshot, String> {
        let (id, name, place) = (job.snapshot.id.clone(), job.snapshot.name.clone(), job.place.clone());
        let service = self.clone();
        let taken = tokio::spawn(async move { service.take(job, &cancel).await }).await;
        let words = match taken {
            Ok(Ok(good)) => return Ok(good),
            Ok(Err(broken)) => self.words_of(broken),
            Err(error) => {
                tracing::error!(snapshot = name, %error, "the snapshot task failed");
                BROKE.to_owned()
            }
        };
        if let Err(error) = room::delete_own(&place, &id, &name).await {
            tracing::warn!(snapshot = name, error = chain(&error), "cannot delete the files of a failed snapshot");
        }
        Err(words)
    }

    /// Writes how one ended: good, or why not. Again and again while the database cannot be written, because until then it counts as
    /// being taken, and no other one of its cluster begins; until the console stops.
    async fn keep_end(&self, id: &SnapshotId, end: Result<&Snapshot, &str>) -> Result<(), CoreError> {
        self.until_written(|| async move {
            match end {
                Ok(good) => self.end_good(good).await,
                Err(words) => self.end_broken(id, words).await,
            }
        })
        .await
    }

    /// Makes a change until it lands, or is refused, or the console stops.
    pub(super) async fn until_written<F>(&self, change: impl Fn() -> F) -> Result<(), CoreError>
    where
        F: Future<Output = Result<(), CoreError>>,
    {
        let stop = self.stop.clone();
        loop {
            match change().await {
                Err(CoreError::Store(error)) if error.passes() => {
                    tracing::warn!(error = chain(&error), "cannot record the result of a snapshot; will retry");
                    if stop.run_until_cancelled(sleep(AGAIN)).await.is_none() {
                        return Err(error.into());
                    }
                }
                ended => return ended,
            }
        }
    }

    async fn take(&self, job: Job, cancel: &CancellationToken) -> Result<Snapshot, Broken> {
        let because = |error: CoreError| Broken::Because(Problem::from(error).title);
        let Job { record, members, vault, place, mut snapshot } = job;
        let source: Source = self.first_to_send(&record, &members, cancel).await?;
        source.tell(&mut snapshot);
        self.note_progress(&snapshot).await.map_err(because)?;
        let there = cancel.run_until_cancelled(self.demand_vault(&vault.vault, &place)).await;
        there.ok_or(Broken::Cancelled)?.map_err(because)?;
        // What is there now counts this one by what it will be.
        let vault = self.vault_row(&vault.vault.id).await.map_err(because)?;
        room::within_budget(&vault.vault, 0).map_err(because)?;
        let written = self.pour(source, &place, &mut snapshot, cancel).await?;
        snapshot.bytes = Wide(written.bytes);
        snapshot.sha256 = written.sha256;
        snapshot.sealed_by_etcd = written.sealed_by_etcd;
        snapshot.alarms = written.alarms;
        snapshot.revision = written.revision.map(Wide);
        // A member that does not tell its version still writes down its line.
        snapshot.version = snapshot.version.or(written.line);
        snapshot.state = SnapshotState::Good;
        let files = cancel.run_until_cancelled(self.member_files(&record)).await.ok_or(Broken::Cancelled)?;
        let any = files.iter().any(|member| !member.files.is_empty());
        let configurations = any.then(|| names::configurations(&snapshot.name));
        let in_vault = |error: quorate_vault::VaultError| Broken::Because(error.to_string());
        if let Some(name) = &configurations {
            place.put_json(name, &files).await.map_err(in_vault)?;
        }
        let manifest = Manifest { snapshot: snapshot.clone(), configurations };
        place.put_json(&names::manifest(&snapshot.name), &manifest).await.map_err(in_vault)?;
        Ok(snapshot)
    }

    fn words_of(&self, broken: Broken) -> String {
        match broken {
            Broken::Because(words) => words,
            Broken::Cancelled if self.stop.is_cancelled() => "The console stopped while taking the snapshot".into(),
            Broken::Cancelled => "The snapshot was cancelled".into(),
        }
    }

    async fn end_good(&self, good: &Snapshot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.end_snapshot(good).await?;
        tx.set_vault_problem(&good.vault, "").await?;
        tx.commit().await?;
        self.tell_ended(&good.id).await;
        Ok(())
    }

    async fn end_broken(&self, id: &SnapshotId, words: &str) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.fail_snapshot(id, words).await?;
        tx.commit().await?;
        self.tell_ended(id).await;
        Ok(())
    }

    async fn tell_ended(&self, id: &SnapshotId) {
        if let Err(error) = self.tell_snapshot(id).await {
            tracing::warn!(snapshot = %id, error = chain(&error), "cannot publish the result of a snapshot");
        }
    }

    /// Keeps and shows how far it is.
    async fn note_progress(&self, snapshot: &Snapshot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.note_snapshot(snapshot).await?;
        tx.commit().await?;
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot.clone()) });
        Ok(())
    }

    /// The same, now and then; that it was not kept stops nothing.
    pub(super) async fn note_progress_at_times(&self, snapshot: &Snapshot, told: &mut Instant) {
        if told.elapsed() < TOLD_EVERY {
            return;
        }
        if let Err(error) = self.note_progress(snapshot).await {
            tracing::warn!(snapshot = snapshot.name, error = chain(&error), "cannot record the progress of a snapshot");
        }
        *told = Instant::now();
    }

    /// What a new good snapshot is the occasion for.
    pub(super) async fn after_good(&self, good: &Snapshot) {
        self.check_content_soon(&good.id);
        self.make_room_after(good).await;
    }

    /// Deletes what the schedule of a snapshot does not keep beside it.
    pub(crate) async fn make_room_after(&self, good: &Snapshot) {
        if let Origin::Schedule { schedule } = &good.origin
            && let Err(error) = self.apply_retention(schedule).await
        {
            tracing::warn!(%schedule, error = chain(&error), "cannot delete old snapshots");
        }
    }
}

fn members(view: &ClusterView, wanted: Option<&str>) -> Result<Vec<MemberView>, CoreError> {
    let found = match wanted {
        Some(name) => member::named(view, name).map(|member| vec![member.clone()]),
        None => member::candidates(view).map(|all| all.into_iter().take(TRIES).cloned().collect()),
    };
    found.map_err(|why| CoreError::conflict(format!("Cannot take a snapshot of {}: {why}", view.name)))
}
