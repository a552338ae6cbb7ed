//! Snapshots opened for browsing. Each opened snapshot gets its own unused `ClusterId`, is read-only, and closes after
//! ten idle minutes.

use crate::audit::AuditDraft;
use crate::backups::temporary_etcd::TempEtcdStage;
use crate::context::OpenedSnapshots;
use crate::error::CoreError;
use crate::keys::client::KeyClient;
use crate::keys::{ExportQuery, FileFormat, Keys};
use crate::permit::{Permit, act, scope_of};
use quorate_domain::backups::snapshots::{ExtractKeysRequest, OpenedSnapshot, OpeningPhase, Snapshot};
use quorate_domain::ids::SnapshotId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ImportOptions, KeyFile};
use quorate_domain::{Action, ClusterId, ClusterVisibility, Problem, ProblemKind, Scope, Timestamp};
use quorate_temp_etcd::TempEtcd;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::Instant;

const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum number of open snapshots. Each runs its own etcd, with all keys in memory.
const MAX_OPEN_SNAPSHOTS: usize = 2;

#[derive(Default)]
pub(crate) struct OpenedSnapshotRegistry(Mutex<RegistryState>);

#[derive(Default)]
struct RegistryState {
    open: BTreeMap<ClusterId, RegistryEntry>,
    closed: bool,
}

struct RegistryEntry {
    status: OpenedSnapshot,
    last_used: Instant,
    download_path: Option<PathBuf>,
    task: Option<AbortHandle>,
    etcd: Option<(TempEtcd, KeyClient)>,
}

impl RegistryEntry {
    fn status_at(&self, now: Timestamp) -> OpenedSnapshot {
        let remaining = IDLE_TIMEOUT.saturating_sub(self.last_used.elapsed());
        let until = now.plus_millis(i64::try_from(remaining.as_millis()).unwrap_or_default());
        OpenedSnapshot { until, ..self.status.clone() }
    }
}

impl Drop for RegistryEntry {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl OpenedSnapshotRegistry {
    /// Registers a snapshot for opening, or returns its status if it is already open. If too many are open, the error
    /// names only the snapshots of clusters that the user can see.
    fn register(
        &self,
        new: OpenedSnapshot,
        visibility: &ClusterVisibility,
    ) -> Result<Option<OpenedSnapshot>, CoreError> {
        let mut inner = self.inner();
        if inner.closed {
            return Err(Problem::new(ProblemKind::Unavailable, "The console is shutting down").into());
        }
        // A snapshot that failed to open is retried.
        inner
            .open
            .retain(|_, entry| entry.status.snapshot != new.snapshot || entry.status.phase != OpeningPhase::Failed);
        if let Some(entry) = inner.open.values_mut().find(|entry| entry.status.snapshot == new.snapshot) {
            entry.last_used = Instant::now();
            return Ok(Some(entry.status_at(new.at)));
        }
        let open: Vec<&str> = inner
            .open
            .values()
            .filter(|entry| entry.status.phase != OpeningPhase::Failed)
            .map(|entry| match &entry.status.cluster {
                Some(cluster) if !visibility.can_see(cluster) => "another snapshot",
                _ => entry.status.name.as_str(),
            })
            .collect();
        if open.len() >= MAX_OPEN_SNAPSHOTS {
            let title = format!("{MAX_OPEN_SNAPSHOTS} snapshots are already open: close one first");
            return Err(Problem::new(ProblemKind::Conflict, title).with_detail(open.join(", ")).into());
        }
        let entry = RegistryEntry {
            status: new.clone(),
            last_used: Instant::now(),
            download_path: None,
            task: None,
            etcd: None,
        };
        inner.open.insert(new.id, entry);
        Ok(None)
    }

    fn with_entry<T>(&self, id: &ClusterId, access: impl FnOnce(&mut RegistryEntry) -> T) -> Option<T> {
        self.inner().open.get_mut(id).map(access)
    }

    fn set_stage(&self, id: &ClusterId, stage: TempEtcdStage) {
        self.with_entry(id, |entry| match stage {
            TempEtcdStage::Fetching(path) => entry.download_path = Some(path),
            TempEtcdStage::Restoring => {
                entry.download_path = None;
                (entry.status.phase, entry.status.bytes) = (OpeningPhase::Restoring, entry.status.expected);
            }
        });
    }

    fn finish_opening(&self, id: &ClusterId, result: Result<TempEtcd, String>) {
        // If the snapshot was closed in the meantime, the temporary etcd is dropped here.
        self.with_entry(id, |entry| {
            entry.download_path = None;
            match result {
                Ok(etcd) => {
                    (entry.status.phase, entry.status.revision) = (OpeningPhase::Open, Some(etcd.revision()));
                    let client = KeyClient::new(etcd.client().clone());
                    entry.etcd = Some((etcd, client));
                }
                Err(problem) => (entry.status.phase, entry.status.problem) = (OpeningPhase::Failed, problem),
            }
        });
    }

    /// Returns the client of an opened snapshot, or `None` if `id` is not an opened snapshot.
    pub(crate) fn client(&self, id: &ClusterId) -> Option<Result<KeyClient, CoreError>> {
        self.with_entry(id, |entry| match (&entry.etcd, entry.status.phase) {
            (Some((_, client)), _) => Ok(client.clone()),
            (None, OpeningPhase::Failed) => {
                let title = format!("Cannot open snapshot {}", entry.status.name);
                Err(Problem::new(ProblemKind::Conflict, title).with_detail(entry.status.problem.clone()).into())
            }
            (None, _) => Err(CoreError::conflict(format!("Snapshot {} is still opening", entry.status.name))),
        })
    }

    /// Closes a snapshot and returns whether it was open.
    fn remove(&self, id: &ClusterId) -> bool {
        let entry = self.inner().open.remove(id);
        entry.is_some()
    }

    fn evict_idle(&self, now: Instant) -> Vec<ClusterId> {
        let mut inner = self.inner();
        let idle = |entry: &RegistryEntry| now.duration_since(entry.last_used) >= IDLE_TIMEOUT;
        let evicted: Vec<ClusterId> =
            inner.open.iter().filter(|(_, entry)| idle(entry)).map(|(id, _)| id.clone()).collect();
        inner.open.retain(|id, _| !evicted.contains(id));
        evicted
    }

    /// Prevents further opening, and returns the running temporary etcds for the caller to stop.
    pub(crate) fn close(&self) -> Vec<TempEtcd> {
        let mut inner = self.inner();
        inner.closed = true;
        let mut open = std::mem::take(&mut inner.open);
        open.values_mut().filter_map(|entry| Some(entry.etcd.take()?.0)).collect()
    }

    fn inner(&self) -> MutexGuard<'_, RegistryState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenedSnapshots for OpenedSnapshotRegistry {
    fn source(&self, id: &ClusterId) -> Option<(String, Option<ClusterId>)> {
        self.with_entry(id, |entry| (format!("snapshot {}", entry.status.name), entry.status.cluster.clone()))
    }

    fn touch(&self, id: &ClusterId) {
        self.with_entry(id, |entry| entry.last_used = Instant::now());
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Starts opening a snapshot in the background and returns its status. An already open snapshot is reused.
    ///
    /// Fails with `Conflict` if the snapshot is not usable or two others are open.
    pub async fn open_snapshot(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &SnapshotId,
    ) -> Result<OpenedSnapshot, CoreError> {
        let snapshot = self.backups.load_good_snapshot(permit, id).await?;
        let now = self.now();
        let new = OpenedSnapshot {
            id: ClusterId::from_random(self.random()),
            snapshot: snapshot.id.clone(),
            name: snapshot.name.clone(),
            cluster: snapshot.owning_cluster().cloned(),
            cluster_name: snapshot.cluster_name.clone(),
            phase: OpeningPhase::Fetching,
            bytes: JsonU64(0),
            expected: snapshot.bytes,
            revision: None,
            problem: String::new(),
            at: now,
            actor: permit.actor().label(),
            until: now,
        };
        let opened = &self.opened;
        // The audit record is committed before the snapshot is opened, and is also written if it is already open.
        self.audit
            .record(AuditDraft::by(permit.actor(), "snapshot.open", &snapshot.name).detail(&snapshot.cluster_name))
            .await?;
        if let Some(open) = opened.register(new.clone(), &permit.actor().rights.visible_clusters())? {
            return Ok(open);
        }
        let (service, opened_id, stop) = (self.clone(), new.id.clone(), self.stop.clone());
        let opening = stop.run_until_cancelled_owned(async move { service.open(&opened_id, &snapshot).await });
        let task = self.backups.spawn_temp_etcd_task(opening);
        opened.with_entry(&new.id, |entry| entry.task = Some(task));
        opened
            .with_entry(&new.id, |entry| entry.status_at(now))
            .ok_or_else(|| CoreError::not_found("opened snapshot", &new.id))
    }

    async fn open(&self, id: &ClusterId, snapshot: &Snapshot) {
        let opened = &self.opened;
        let result = self
            .backups
            .start_temp_etcd(snapshot, &|stage| opened.set_stage(id, stage))
            .await
            .map_err(|error| error.reason);
        opened.finish_opening(id, result);
    }

    /// Lists the snapshots that are open or opening, in no particular order. Does not reset their idle timers.
    pub async fn opened_snapshots(
        &self,
        permit: &Permit<act::ReadSnapshots>,
    ) -> Result<Vec<OpenedSnapshot>, CoreError> {
        let (registry, now) = (&self.opened, self.now());
        let entries: Vec<_> =
            registry.inner().open.values().map(|entry| (entry.status_at(now), entry.download_path.clone())).collect();
        let mut statuses = Vec::new();
        let rights = &permit.actor().rights;
        let is_readable =
            |entry: &OpenedSnapshot| rights.allows(Action::ReadSnapshots, &scope_of(entry.cluster.as_ref()));
        for (entry, download_path) in entries.into_iter().filter(|(entry, _)| is_readable(entry)) {
            statuses.push(with_download_progress(entry, download_path).await);
        }
        Ok(statuses)
    }

    /// Returns the status of an opened snapshot and resets its idle timer.
    pub async fn opened_snapshot(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &ClusterId,
    ) -> Result<OpenedSnapshot, CoreError> {
        self.check_snapshot_access(permit, id)?;
        let (registry, now) = (&self.opened, self.now());
        let touch = |entry: &mut RegistryEntry| {
            entry.last_used = Instant::now();
            (entry.status_at(now), entry.download_path.clone())
        };
        let (entry, download_path) =
            registry.with_entry(id, touch).ok_or_else(|| CoreError::not_found("opened snapshot", id))?;
        Ok(with_download_progress(entry, download_path).await)
    }

    pub async fn close_snapshot(&self, permit: &Permit<act::ReadSnapshots>, id: &ClusterId) -> Result<(), CoreError> {
        self.check_snapshot_access(permit, id)?;
        if !self.opened.remove(id) {
            return Err(CoreError::not_found("opened snapshot", id));
        }
        self.evict_cluster(id);
        Ok(())
    }

    /// Stores keys from an opened snapshot as a key export of the cluster of `to`. The file can then be previewed and
    /// imported like any other.
    ///
    /// Fails with `Conflict` while the snapshot is opening, and with `Invalid` at `file` if no key matches.
    pub async fn keys_from_snapshot(
        &self,
        from: &Permit<act::ReadValues>,
        to: &Permit<act::WriteKeys>,
        request: &ExtractKeysRequest,
    ) -> Result<KeyFile, CoreError> {
        let Scope::Keys(opened, _) = from.scope() else {
            return Err(CoreError::internal("the permit is for a different prefix"));
        };
        if *to.cluster()? != request.cluster {
            return Err(CoreError::internal("the permit is for a different cluster"));
        }
        let registry = &self.opened;
        let (name, revision) = registry
            .with_entry(opened, |entry| (entry.status.name.clone(), entry.status.revision))
            .ok_or_else(|| CoreError::not_found("opened snapshot", opened))?;
        let query = ExportQuery {
            prefix: request.prefix.clone(),
            exact: request.exact,
            revision: request.revision.or(revision),
            format: FileFormat::Ndjson,
            // Include masked values, because permission to read a snapshot covers every secret in it. The export's
            // audit record shows that they were revealed.
            reveal: Some(true),
            allow_empty: true,
        };
        let export = self.export_keys(from, &query).await?;
        self.store_key_file(to, &format!("{name} {}", request.prefix), ImportOptions::own_export(), export.parts).await
    }

    fn check_snapshot_access(&self, permit: &Permit<act::ReadSnapshots>, id: &ClusterId) -> Result<(), CoreError> {
        let source_cluster = self.opened.source(id).and_then(|(_, cluster)| cluster);
        permit.ensure_covers(source_cluster.as_ref(), || CoreError::not_found("opened snapshot", id))
    }

    pub(crate) fn close_idle_snapshots(&self) {
        for id in self.opened.evict_idle(Instant::now()) {
            self.evict_cluster(&id);
        }
    }
}

async fn with_download_progress(mut status: OpenedSnapshot, download_path: Option<PathBuf>) -> OpenedSnapshot {
    if let Some(path) = download_path
        && let Ok(metadata) = tokio::fs::metadata(&path).await
    {
        status.bytes = JsonU64(metadata.len());
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(n: u8) -> OpenedSnapshot {
        OpenedSnapshot {
            id: ClusterId::from_random([n; 10]),
            snapshot: SnapshotId::from_random([n; 10]),
            name: format!("{n}.db"),
            cluster: None,
            cluster_name: "orders".into(),
            phase: OpeningPhase::Fetching,
            bytes: JsonU64(0),
            expected: JsonU64(7),
            revision: None,
            problem: String::new(),
            at: Timestamp(0),
            actor: "anna".into(),
            until: Timestamp(0),
        }
    }

    #[test]
    fn number_of_open_snapshots_is_limited_and_reopening_reuses_a_snapshot_unless_it_failed() {
        let (opened, all_visible) = (OpenedSnapshotRegistry::default(), ClusterVisibility::default());
        let hidden = ClusterId::from_random([7; 10]);
        let second = OpenedSnapshot { cluster: Some(hidden.clone()), ..snapshot(2) };
        for status in [snapshot(1), second] {
            assert!(opened.register(status, &all_visible).expect("below the limit").is_none());
        }
        let reopened = OpenedSnapshot { id: ClusterId::from_random([9; 10]), ..snapshot(1) };
        assert_eq!(
            opened.register(reopened.clone(), &all_visible).expect("open").map(|status| status.id),
            Some(snapshot(1).id)
        );
        for (visibility, expected) in
            [(&all_visible, "1.db, 2.db"), (&ClusterVisibility::AllExcept(vec![hidden]), "1.db, another snapshot")]
        {
            let refused = Problem::from(opened.register(snapshot(3), visibility).expect_err("limit reached"));
            assert_eq!((refused.kind, refused.detail.as_str()), (ProblemKind::Conflict, expected));
        }
        opened.finish_opening(&snapshot(1).id, Err("the disk is full".into()));
        let problem = opened.client(&snapshot(1).id).expect("known").err().map(Problem::from).expect("failed");
        assert_eq!(problem.detail, "the disk is full");
        assert!(
            opened.register(reopened, &all_visible).expect("below the limit").is_none()
                && opened.source(&snapshot(1).id).is_none()
        );
    }

    #[test]
    fn closes_idle_snapshots_and_opens_none_after_shutdown() {
        let opened = OpenedSnapshotRegistry::default();
        opened.register(snapshot(1), &ClusterVisibility::default()).expect("below the limit");
        let later = Instant::now() + IDLE_TIMEOUT;
        assert_eq!(opened.evict_idle(Instant::now()), []);
        opened.with_entry(&snapshot(1).id, |entry| assert!(entry.status_at(Timestamp(5)).until > Timestamp(5)));
        assert_eq!(opened.evict_idle(later), [snapshot(1).id]);
        assert!(opened.source(&snapshot(1).id).is_none() && !opened.remove(&snapshot(1).id));
        opened.close();
        assert!(opened.register(snapshot(1), &ClusterVisibility::default()).is_err());
    }
}
