//! Snapshots opened for browsing. Each has an ID that no cluster has, and only read permits are issued for it. It
//! closes after ten idle minutes.

use crate::{
    audit::AuditDraft,
    backups::temporary_etcd::Stage,
    context::OpenedSnapshots,
    error::CoreError,
    keys::{ExportQuery, FileFormat, Keys, client::KeyClient},
    permit::{Permit, act, scope_of},
};
use quorate_domain::{
    Action, ClusterId, Problem, ProblemKind, Scope, Seen, Timestamp,
    ids::SnapshotId,
    keys::{ImportFormat, KeyFile},
    snapshots::{OpenedSnapshot, OpeningPhase, Snapshot, TakeKeys},
    wide::Wide,
};
use quorate_throwaway::Throwaway;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{task::AbortHandle, time::Instant};

/// For how long one is kept after somebody looked.
const KEPT: Duration = Duration::from_secs(600);
/// Each has an etcd of its own with all keys in memory.
const AT_ONCE: usize = 2;

/// What is open.
#[derive(Default)]
pub(crate) struct Opened(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    open: BTreeMap<ClusterId, One>,
    closed: bool,
}

struct One {
    told: OpenedSnapshot,
    looked: Instant,
    /// Where the bytes come to.
    fetching: Option<PathBuf>,
    /// Who brings it to life.
    task: Option<AbortHandle>,
    etcd: Option<(Throwaway, KeyClient)>,
}

impl One {
    fn told(&self, now: Timestamp) -> OpenedSnapshot {
        let left = KEPT.saturating_sub(self.looked.elapsed());
        let until = now.plus_millis(i64::try_from(left.as_millis()).unwrap_or_default());
        OpenedSnapshot { until, ..self.told.clone() }
    }
}

impl Drop for One {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Opened {
    /// Begins to open one; what is open of the same snapshot already, if so. Whoever finds no room is told names of `seen` clusters only.
    fn begin(&self, new: OpenedSnapshot, seen: &Seen) -> Result<Option<OpenedSnapshot>, CoreError> {
        let mut inner = self.inner();
        if inner.closed {
            return Err(Problem::new(ProblemKind::Unavailable, "The console is shutting down").into());
        }
        // One that failed is tried again.
        inner.open.retain(|_, one| one.told.snapshot != new.snapshot || one.told.phase != OpeningPhase::Failed);
        if let Some(one) = inner.open.values_mut().find(|one| one.told.snapshot == new.snapshot) {
            one.looked = Instant::now();
            return Ok(Some(one.told(new.at)));
        }
        let open: Vec<&str> = inner
            .open
            .values()
            .filter(|one| one.told.phase != OpeningPhase::Failed)
            .map(|one| match &one.told.cluster {
                Some(cluster) if !seen.sees(cluster) => "another snapshot",
                _ => one.told.name.as_str(),
            })
            .collect();
        if open.len() >= AT_ONCE {
            let title = format!("{AT_ONCE} snapshots are already open: close one first");
            return Err(Problem::new(ProblemKind::Conflict, title).with_detail(open.join(", ")).into());
        }
        let one = One { told: new.clone(), looked: Instant::now(), fetching: None, task: None, etcd: None };
        inner.open.insert(new.id, one);
        Ok(None)
    }

    fn with<T>(&self, id: &ClusterId, look: impl FnOnce(&mut One) -> T) -> Option<T> {
        self.inner().open.get_mut(id).map(look)
    }

    fn stage(&self, id: &ClusterId, stage: Stage) {
        self.with(id, |one| match stage {
            Stage::Fetching(path) => one.fetching = Some(path),
            Stage::Restoring => {
                one.fetching = None;
                (one.told.phase, one.told.bytes) = (OpeningPhase::Restoring, one.told.expected);
            }
        });
    }

    /// It is open, or is not.
    fn ended(&self, id: &ClusterId, lived: Result<Throwaway, String>) {
        // Where nobody wants it any more, it goes here.
        self.with(id, |one| {
            one.fetching = None;
            match lived {
                Ok(etcd) => {
                    (one.told.phase, one.told.revision) = (OpeningPhase::Open, Some(etcd.revision()));
                    let client = KeyClient::of(etcd.client().clone());
                    one.etcd = Some((etcd, client));
                }
                Err(problem) => (one.told.phase, one.told.problem) = (OpeningPhase::Failed, problem),
            }
        });
    }

    /// The client of an opened snapshot; none for an id that is no such one's.
    pub(crate) fn client(&self, id: &ClusterId) -> Option<Result<KeyClient, CoreError>> {
        self.with(id, |one| match (&one.etcd, one.told.phase) {
            (Some((_, client)), _) => Ok(client.clone()),
            (None, OpeningPhase::Failed) => {
                let title = format!("Cannot open snapshot {}", one.told.name);
                Err(Problem::new(ProblemKind::Conflict, title).with_detail(one.told.problem.clone()).into())
            }
            (None, _) => Err(CoreError::conflict(format!("Snapshot {} is still opening", one.told.name))),
        })
    }

    /// Ends one; whether there was one.
    fn close_one(&self, id: &ClusterId) -> bool {
        let one = self.inner().open.remove(id);
        one.is_some()
    }

    /// Ends those that nobody looked at since [`KEPT`] before `now`; which.
    fn sweep(&self, now: Instant) -> Vec<ClusterId> {
        let mut inner = self.inner();
        let idle = |one: &One| now.duration_since(one.looked) >= KEPT;
        let gone: Vec<ClusterId> = inner.open.iter().filter(|(_, one)| idle(one)).map(|(id, _)| id.clone()).collect();
        inner.open.retain(|id, _| !gone.contains(id));
        gone
    }

    /// Opens none any more; those that are open, to be ended.
    pub(crate) fn close(&self) -> Vec<Throwaway> {
        let mut inner = self.inner();
        inner.closed = true;
        let mut open = std::mem::take(&mut inner.open);
        open.values_mut().filter_map(|one| Some(one.etcd.take()?.0)).collect()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenedSnapshots for Opened {
    fn source(&self, id: &ClusterId) -> Option<(String, Option<ClusterId>)> {
        self.with(id, |one| (format!("snapshot {}", one.told.name), one.told.cluster.clone()))
    }

    fn touch(&self, id: &ClusterId) {
        self.with(id, |one| one.looked = Instant::now());
    }
}

impl Keys {
    /// Opens a snapshot; it goes on by itself, and the answer says how far it is. One that is open already stays as it is.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` for one that is not good, and while two others are open.
    pub async fn open_snapshot(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &SnapshotId,
    ) -> Result<OpenedSnapshot, CoreError> {
        let snapshot = self.backups.good_snapshot_for(permit, id).await?;
        let now = self.now();
        let new = OpenedSnapshot {
            id: ClusterId::from_random(self.random()),
            snapshot: snapshot.id.clone(),
            name: snapshot.name.clone(),
            cluster: snapshot.whose().cloned(),
            cluster_name: snapshot.cluster_name.clone(),
            phase: OpeningPhase::Fetching,
            bytes: Wide(0),
            expected: snapshot.bytes,
            revision: None,
            problem: String::new(),
            at: now,
            actor: permit.actor().label(),
            until: now,
        };
        let opened = &self.opened;
        // The row stands before anything is opened; somebody who comes to what is open already leaves one too.
        self.audit
            .record(AuditDraft::by(permit.actor(), "snapshot.open", &snapshot.name).detail(&snapshot.cluster_name))
            .await?;
        if let Some(open) = opened.begin(new.clone(), &permit.actor().rights.seen())? {
            return Ok(open);
        }
        let (service, key, stop) = (self.clone(), new.id.clone(), self.stop.clone());
        let opening = stop.run_until_cancelled_owned(async move { service.open(&key, &snapshot).await });
        let task = self.backups.spawn_temporary_etcd(opening);
        opened.with(&new.id, |one| one.task = Some(task));
        opened.with(&new.id, |one| one.told(now)).ok_or_else(|| CoreError::not_found("opened snapshot", &new.id))
    }

    async fn open(&self, id: &ClusterId, snapshot: &Snapshot) {
        let opened = &self.opened;
        let lived =
            self.backups.bring_to_life(snapshot, &|stage| opened.stage(id, stage)).await.map_err(|error| error.why);
        opened.ended(id, lived);
    }

    /// What is open or being opened, in no particular order. Does not count as a look.
    ///
    /// # Errors
    /// The console does not run.
    pub async fn opened_snapshots(
        &self,
        permit: &Permit<act::ReadSnapshots>,
    ) -> Result<Vec<OpenedSnapshot>, CoreError> {
        let (parts, now) = (&self.opened, self.now());
        let all: Vec<_> = parts.inner().open.values().map(|one| (one.told(now), one.fetching.clone())).collect();
        let mut told = Vec::new();
        let rights = &permit.actor().rights;
        let mine = |one: &OpenedSnapshot| rights.allows(Action::ReadSnapshots, &scope_of(one.cluster.as_ref()));
        for (one, fetching) in all.into_iter().filter(|(one, _)| mine(one)) {
            told.push(measured(one, fetching).await);
        }
        Ok(told)
    }

    /// One of them; counts as a look, which keeps it open.
    ///
    /// # Errors
    /// `NotFound` when it is not open any more.
    pub async fn opened_snapshot(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &ClusterId,
    ) -> Result<OpenedSnapshot, CoreError> {
        self.reaches_opened(permit, id)?;
        let (parts, now) = (&self.opened, self.now());
        let look = |one: &mut One| {
            one.looked = Instant::now();
            (one.told(now), one.fetching.clone())
        };
        let (one, fetching) = parts.with(id, look).ok_or_else(|| CoreError::not_found("opened snapshot", id))?;
        Ok(measured(one, fetching).await)
    }

    /// Closes one.
    ///
    /// # Errors
    /// `NotFound` when it is not open any more.
    pub async fn close_snapshot(&self, permit: &Permit<act::ReadSnapshots>, id: &ClusterId) -> Result<(), CoreError> {
        self.reaches_opened(permit, id)?;
        if !self.opened.close_one(id) {
            return Err(CoreError::not_found("opened snapshot", id));
        }
        self.forget(id);
        Ok(())
    }

    /// Keeps keys of an opened snapshot as a file of the cluster that `to` is for. What becomes of it is an import like any other:
    /// previewed, and guarded by what is there.
    ///
    /// # Errors
    /// `NotFound` when it is not open any more; `Conflict` until it is open; `Invalid` at `file` when it has no such key.
    pub async fn keys_from_snapshot(
        &self,
        from: &Permit<act::ReadValues>,
        to: &Permit<act::WriteKeys>,
        take: &TakeKeys,
    ) -> Result<KeyFile, CoreError> {
        let Scope::Keys(opened, _) = from.scope() else {
            return Err(CoreError::internal("the permit is for a different prefix"));
        };
        if *to.cluster()? != take.cluster {
            return Err(CoreError::internal("the permit is for a different cluster"));
        }
        let parts = &self.opened;
        let (name, revision) = parts
            .with(opened, |one| (one.told.name.clone(), one.told.revision))
            .ok_or_else(|| CoreError::not_found("opened snapshot", opened))?;
        let query = ExportQuery {
            prefix: take.prefix.clone(),
            exact: take.exact,
            revision,
            format: FileFormat::Ndjson,
            // Whoever may read a snapshot reads every secret in it, and the row of the export says so.
            reveal: true,
        };
        let export = self.export_keys(from, &query).await?;
        self.keep_key_file(to, &format!("{name} {}", take.prefix), ImportFormat::Ndjson.into(), export.parts).await
    }

    fn reaches_opened(&self, permit: &Permit<act::ReadSnapshots>, id: &ClusterId) -> Result<(), CoreError> {
        let of = self.opened.source(id).and_then(|(_, cluster)| cluster);
        permit.reaches(of.as_ref(), || CoreError::not_found("opened snapshot", id))
    }

    /// Closes what nobody looks at.
    pub(crate) fn sweep_opened(&self) {
        for id in self.opened.sweep(Instant::now()) {
            self.forget(&id);
        }
    }
}

/// With the bytes that are there by now.
async fn measured(mut one: OpenedSnapshot, fetching: Option<PathBuf>) -> OpenedSnapshot {
    if let Some(path) = fetching
        && let Ok(there) = tokio::fs::metadata(&path).await
    {
        one.bytes = Wide(there.len());
    }
    one
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new(n: u8) -> OpenedSnapshot {
        OpenedSnapshot {
            id: ClusterId::from_random([n; 10]),
            snapshot: SnapshotId::from_random([n; 10]),
            name: format!("{n}.db"),
            cluster: None,
            cluster_name: "orders".into(),
            phase: OpeningPhase::Fetching,
            bytes: Wide(0),
            expected: Wide(7),
            revision: None,
            problem: String::new(),
            at: Timestamp(0),
            actor: "anna".into(),
            until: Timestamp(0),
        }
    }

    #[test]
    fn few_are_open_at_once_each_once_and_one_that_failed_is_tried_again() {
        let (opened, all) = (Opened::default(), Seen::default());
        let hidden = ClusterId::from_random([7; 10]);
        let second = OpenedSnapshot { cluster: Some(hidden.clone()), ..new(2) };
        for one in [new(1), second] {
            assert!(opened.begin(one, &all).expect("room").is_none());
        }
        let again = OpenedSnapshot { id: ClusterId::from_random([9; 10]), ..new(1) };
        assert_eq!(opened.begin(again.clone(), &all).expect("open").map(|one| one.id), Some(new(1).id));
        for (seen, told) in [(&all, "1.db, 2.db"), (&Seen::AllBut(vec![hidden]), "1.db, another snapshot")] {
            let refused = Problem::from(opened.begin(new(3), seen).expect_err("no room"));
            assert_eq!((refused.kind, refused.detail.as_str()), (ProblemKind::Conflict, told));
        }
        opened.ended(&new(1).id, Err("the disk is full".into()));
        let told = opened.client(&new(1).id).expect("known").err().map(Problem::from).expect("failed");
        assert_eq!(told.detail, "the disk is full");
        assert!(opened.begin(again, &all).expect("room").is_none() && opened.source(&new(1).id).is_none());
    }

    #[test]
    fn what_nobody_looks_at_is_closed_and_nothing_is_opened_once_the_console_stops() {
        let opened = Opened::default();
        opened.begin(new(1), &Seen::default()).expect("room");
        let later = Instant::now() + KEPT;
        assert_eq!(opened.sweep(Instant::now()), []);
        opened.with(&new(1).id, |one| assert!(one.told(Timestamp(5)).until > Timestamp(5)));
        assert_eq!(opened.sweep(later), [new(1).id]);
        assert!(opened.source(&new(1).id).is_none() && !opened.close_one(&new(1).id));
        opened.close();
        assert!(opened.begin(new(1), &Seen::default()).is_err());
    }
}
