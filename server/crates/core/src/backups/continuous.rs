//! Continuous backup. Each configured cluster has one task, which rebuilds the catalog from backup storage (`rescan`),
//! and then records revisions (`recorder`) and maintains the base snapshots (`upkeep`, `retention`). `restore` builds
//! snapshots, and `changes` builds change lists, from the sources that `source` finds.

mod changes;
mod conversion;
mod good_data;
mod key_log;
mod lease_ttls;
mod listing;
mod new_clusters;
mod recent_writes;
mod recorder;
mod rescan;
mod restore;
mod retention;
mod segments;
mod source;
mod upkeep;

use crate::Actor;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::snapshots::locked;
use crate::error::CoreError;
use crate::permit::{Permit, act};
pub(crate) use key_log::{KeyLogSearch, RecordedTimeline};
pub(crate) use listing::{ScanListing, StorageListing};
use quorate_domain::backups::continuous::{
    ContinuousBackup, ContinuousBackupSettings, DEFAULT_RETENTION_HOURS, MAX_RETENTION_HOURS, MinuteActivity,
    RestoreWindow,
};
use quorate_domain::backups::snapshots::{StoragePurpose, Vault};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::{ClusterId, Problem, Severity, SnapshotId, Timestamp, VaultId};
use quorate_etcd::MemberClient;
use quorate_rules::backups::continuous::{
    BaseSnapshot, DEFAULT_MAX_LOG_MIB, RecorderState, counted_base_bytes, windows,
};
use quorate_store::{ContinuousBackupRow, Tx};
use rescan::SharedStorageListing;
pub(crate) use retention::MAX_CONCURRENT_DELETES;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use tokio::sync::{RwLock, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

const MAX_ACTIVITY_MINUTES: u32 = 7 * 24 * 60;
/// How long a request waits for the recorder to store the newest revisions.
const FLUSH_WAIT_TIMEOUT: Duration = Duration::from_secs(5);
const RESCAN_RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Recorders {
    clusters: Mutex<BTreeMap<ClusterId, Arc<SharedRecorderState>>>,
    /// Held during a verification, which needs scratch space for two snapshots.
    verifying: tokio::sync::Mutex<()>,
}

/// The state that a cluster's task shares with requests.
#[derive(Default)]
struct SharedRecorderState {
    status: Mutex<RecorderStatus>,
    task: tokio::sync::Mutex<Option<JoinHandle<Option<()>>>>,
    upkeep: tokio::sync::Mutex<()>,
    retention: tokio::sync::Mutex<()>,
    /// Locked for reading while files are fetched. Retention waits for these readers before it deletes files.
    files: RwLock<()>,
    recorded_snapshot: tokio::sync::Mutex<Option<good_data::Build>>,
    key_base: tokio::sync::Mutex<key_log::CachedBase>,
    history: tokio::sync::Mutex<Option<changes::CachedHistory>>,
    /// The last snapshot whose history was too short for a request, and its oldest revision.
    compacted_snapshot: Mutex<Option<(SnapshotId, u64)>>,
}

#[derive(Clone, Default)]
struct RecorderStatus {
    /// When the recorder started; `None` if it is disabled.
    started_at: Option<Timestamp>,
    /// All writes before this time are in backup storage.
    synced_at: Option<Timestamp>,
    problem: String,
    maintenance_problem: String,
    /// The base snapshots that match the log, until the upkeep stores that result.
    matching_bases: BTreeSet<SnapshotId>,
    /// A copy of the stored state, so that evaluating findings needs no query.
    state: RecorderState,
    session: Option<RecorderSession>,
    /// Whether a new base snapshot is needed, as when no existing one can restore the last recorded revision.
    needs_base: bool,
}

/// The connection of a recorder that is watching its cluster.
#[derive(Clone)]
struct RecorderSession {
    client: MemberClient,
    /// Flush requests. The recorder answers each one after it has stored all revisions written before the request.
    sync: mpsc::Sender<oneshot::Sender<()>>,
}

/// Returns the last whole second within `interval`. The tasks of many clusters then run together, and share the cost of
/// waking the console's threads.
fn aligned_deadline(interval: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    *ORIGIN + Duration::from_secs((ORIGIN.elapsed() + interval).as_secs())
}

fn describe_settings(row: &ContinuousBackupRow, vault: &str) -> String {
    let limit = if row.max_log_mib == 0 { String::new() } else { format!(", at most {} MiB", row.max_log_mib) };
    format!("{vault}, retention {} h{limit}", row.retention_hours)
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub async fn continuous_backup(&self, permit: &Permit<act::ViewSnapshots>) -> Result<ContinuousBackup, CoreError> {
        self.continuous_status(permit.cluster()?).await
    }

    /// Saves the settings and restarts the recorder, which also rebuilds the catalog from backup storage.
    pub async fn set_continuous_backup(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        settings: ContinuousBackupSettings,
    ) -> Result<ContinuousBackup, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let old = self.store.continuous_backup(&record.id).await?;
        let retention_hours = settings.retention_hours.or(old.as_ref().map(|old| old.retention_hours));
        let retention_hours = retention_hours.unwrap_or(DEFAULT_RETENTION_HOURS);
        if !(1..=MAX_RETENTION_HOURS).contains(&retention_hours) {
            return Err(Problem::field("retention_hours", format!("Enter 1 to {MAX_RETENTION_HOURS} hours")).into());
        }
        let max_log_mib =
            settings.max_log_mib.or(old.as_ref().map(|old| old.max_log_mib)).unwrap_or(DEFAULT_MAX_LOG_MIB);
        let requested = settings.vault.or(old.map(|old| old.vault));
        let vault =
            self.destination(requested.as_ref(), Some(&record.id), StoragePurpose::ContinuousBackup).await?.vault;
        let (enabled, state) = (settings.enabled, RecorderState::default());
        let action = if enabled { "continuous_backup.enable" } else { "continuous_backup.disable" };
        let cluster = record.id.clone();
        let row = ContinuousBackupRow { cluster, vault: vault.id, enabled, retention_hours, max_log_mib, state };
        let draft = AuditDraft::by(permit.actor(), action, &record.name).detail(&describe_settings(&row, &vault.name));
        self.save_recorder_settings(row, draft).await?;
        self.continuous_status(&record.id).await
    }

    pub(super) async fn move_continuous_backup(
        &self,
        actor: &Actor,
        cluster: &ClusterRecord,
        vault: &Vault,
    ) -> Result<(), CoreError> {
        let Some(old) = self.store.continuous_backup(&cluster.id).await?.filter(|old| old.vault != vault.id) else {
            return Ok(());
        };
        let draft = AuditDraft::by(actor, "continuous_backup.move", &cluster.name).detail(&vault.name);
        self.save_recorder_settings(ContinuousBackupRow { vault: vault.id.clone(), ..old }, draft).await
    }

    async fn save_recorder_settings(&self, row: ContinuousBackupRow, draft: AuditDraft) -> Result<(), CoreError> {
        // Use a separate task, so that a client disconnect cannot leave the recorder stopped.
        let service = self.clone();
        let task = tokio::spawn(async move { service.reconfigure_recorder(row, draft).await });
        task.await.map_err(|error| CoreError::internal_with_source("the continuous backup task failed", error))?
    }

    async fn reconfigure_recorder(&self, mut row: ContinuousBackupRow, draft: AuditDraft) -> Result<(), CoreError> {
        let shared = self.shared(&row.cluster);
        let mut task = shared.task.lock().await;
        self.wait_for_recorder_flush(&row.cluster).await;
        let mut tx = self.store.begin().await?;
        if let Some(old) = tx.continuous_backup(&row.cluster).await? {
            row.state = old.state;
            let synced_at = locked(&shared.status).synced_at;
            if let (Some(position), Some(synced_at)) = (&mut row.state.position, synced_at) {
                position.at = position.at.max(synced_at);
            }
            row.state.storage_changed |= old.vault != row.vault;
        }
        if tx.reset_unreadable_log_segments(&row.cluster).await? {
            row.state.verification_problem.clear();
        }
        tx.save_continuous_backup(&row).await?;
        draft.write(&mut tx, self.clock.now()).await?;
        // Stop the task while this transaction excludes other writers, so that it cannot store a newer state.
        if let Some(running) = task.take() {
            running.abort();
            let _ = running.await;
        }
        let committed = tx.commit().await;
        let current = if committed.is_ok() { Some(row) } else { self.store.continuous_backup(&row.cluster).await? };
        *task = current.map(|row| self.spawn_recorder(row, SharedStorageListing::default()));
        Ok(committed?)
    }

    /// Returns the puts and deletes of each minute that has any, oldest first.
    pub async fn recorded_activity(
        &self,
        permit: &Permit<act::ViewSnapshots>,
        from: Option<Timestamp>,
        to: Option<Timestamp>,
    ) -> Result<Vec<MinuteActivity>, CoreError> {
        let cluster = self.clusters.load_cluster_record(permit.cluster()?).await?.id;
        let (from, to) = (from.unwrap_or(Timestamp(0)), to.unwrap_or(Timestamp(i64::MAX)));
        Ok(self.store.log_activity_by_minute(&cluster, from, to, MAX_ACTIVITY_MINUTES).await?)
    }

    async fn continuous_status(&self, cluster: &ClusterId) -> Result<ContinuousBackup, CoreError> {
        self.clusters.load_cluster_record(cluster).await?;
        let Some(row) = self.store.continuous_backup(cluster).await? else {
            return Ok(ContinuousBackup {
                retention_hours: DEFAULT_RETENTION_HOURS,
                max_log_mib: DEFAULT_MAX_LOG_MIB,
                ..ContinuousBackup::default()
            });
        };
        let (status, position) = (self.recorder_status(cluster), row.state.position.filter(|_| row.enabled));
        let since = status.synced_at.or(position.as_ref().map(|position| position.at)).or(status.started_at);
        let newest =
            self.clusters.latest_view(cluster).ok().and_then(|view| {
                view.members.iter().filter_map(|member| Some(member.status.as_ref()?.revision.0)).max()
            });
        let log_bytes = self.store.total_log_bytes(cluster).await?;
        let base_bytes = counted_base_bytes(&self.store.base_snapshots(cluster).await?, self.now());
        let expiry_after_removal = self.log_expiry_after_removal(cluster).await?;
        let windows = self.restore_windows(cluster).await?;
        let mut superseded_timelines: Vec<_> = windows.iter().map(|window| window.timeline.clone()).collect();
        superseded_timelines.dedup();
        superseded_timelines.retain(|timeline| status.state.has_ambiguous_revisions(timeline, &windows));
        Ok(ContinuousBackup {
            enabled: row.enabled,
            vault: Some(row.vault),
            retention_hours: row.retention_hours,
            max_log_mib: row.max_log_mib,
            lag_seconds: since
                .filter(|_| row.enabled)
                .map(|at| u32::try_from(self.now().since(at) / 1000).unwrap_or(u32::MAX)),
            lag_revisions: newest.zip(position).map(|(newest, stored)| JsonU64(newest.saturating_sub(stored.revision))),
            windows,
            superseded_timelines,
            log_bytes: JsonU64(log_bytes),
            base_bytes: JsonU64(base_bytes),
            expiry_after_removal,
            problem: status.problem,
            maintenance_problem: status.maintenance_problem,
            verified_at: row.state.verified_at,
            verification_problem: row.state.verification_problem,
        })
    }

    /// Returns the restorable windows, oldest first. Needs neither the cluster nor the backup storage.
    pub(crate) async fn restore_windows(&self, cluster: &ClusterId) -> Result<Vec<RestoreWindow>, CoreError> {
        let RecorderStatus { synced_at, state, .. } = self.recorder_status(cluster);
        let bases = self.bases(cluster).await?;
        let mut windows = windows(&bases, &self.store.recorded_revision_ranges(cluster).await?);
        state.extend_windows(&mut windows, synced_at);
        Ok(windows)
    }

    pub(crate) fn continuous_findings(&self, cluster: &ClusterId, now: Timestamp) -> Vec<Finding> {
        let Some(shared) = locked(&self.recorders.clusters).get(cluster).cloned() else { return Vec::new() };
        let status = locked(&shared.status);
        let Some(started_at) = status.started_at else { return Vec::new() };

        let mut findings = status.state.findings(status.synced_at.unwrap_or(started_at), &status.problem, now);
        if !status.maintenance_problem.is_empty() {
            let evidence = status.maintenance_problem.as_str();
            findings.push(Finding::new(FindingCode::ContinuousBackupMaintenance, Severity::Warning, evidence));
        }
        findings
    }

    pub(crate) async fn start_continuous_backups(&self) -> Result<(), CoreError> {
        let mut listings = BTreeMap::<VaultId, SharedStorageListing>::new();
        for row in self.store.continuous_backups().await? {
            let (shared, listing) = (self.shared(&row.cluster), listings.entry(row.vault.clone()).or_default().clone());
            let mut task = shared.task.lock().await;
            *task = Some(self.spawn_recorder(row, listing));
        }
        Ok(())
    }

    fn spawn_recorder(&self, row: ContinuousBackupRow, listing: SharedStorageListing) -> JoinHandle<Option<()>> {
        let (service, shared) = (self.clone(), self.shared(&row.cluster));
        let started_at = row.enabled.then(|| self.now());
        *locked(&shared.status) = RecorderStatus { started_at, state: row.state.clone(), ..RecorderStatus::default() };
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            if row.enabled && row.state.position.is_none() {
                // The wait is no lag.
                locked(&shared.status).started_at = None;
                service.wait_until_created(&row.cluster).await;
                locked(&shared.status).started_at = Some(service.now());
            }
            while let Err(error) = service.rescan(&row, &listing).await {
                service.report_recorder_problem(&row.cluster, error);
                if matches!(service.store.continuous_backup(&row.cluster).await, Ok(None)) {
                    return;
                }
                sleep(RESCAN_RETRY_DELAY).await;
            }
            drop(listing);
            locked(&shared.status).problem.clear();
            // The upkeep loop ends when the cluster is removed from the console.
            tokio::select! {
                () = service.run_upkeep(&row.cluster) => {}
                () = service.run_recorder(&row), if row.enabled => {}
            }
            *locked(&shared.status) = RecorderStatus::default();
        }))
    }

    fn report_recorder_problem(&self, cluster: &ClusterId, error: CoreError) {
        let (problem, shared) = (Problem::from(error).title, self.shared(cluster));
        let mut status = locked(&shared.status);
        if status.problem != problem {
            tracing::warn!(%cluster, problem, "continuous backup is interrupted");
            status.problem = problem;
        }
    }

    /// Waits briefly until all current revisions are stored. Returns at once if the recorder is not connected.
    pub(crate) async fn wait_for_recorder_flush(&self, cluster: &ClusterId) {
        let (Some(session), (request, reply)) = (self.recorder_status(cluster).session, oneshot::channel()) else {
            return;
        };
        if session.sync.try_send(request).is_ok() {
            let _ = timeout(FLUSH_WAIT_TIMEOUT, reply).await;
        }
    }

    /// Ends the finding about the latest gap, and commits `tx`. The gap remains in the restore windows.
    pub(crate) async fn commit_gap_dismissal(&self, mut tx: Tx, cluster: &ClusterId) -> Result<(), CoreError> {
        if tx.continuous_backup(cluster).await?.is_none() {
            return Ok(tx.commit().await?);
        }
        self.commit_recorder_state(tx, cluster, |state| state.gap = None).await
    }

    /// Changes the stored state in `tx`, and commits it.
    async fn commit_recorder_state(
        &self,
        mut tx: Tx,
        cluster: &ClusterId,
        change: impl FnOnce(&mut RecorderState) + Send,
    ) -> Result<(), CoreError> {
        let Some(mut row) = tx.continuous_backup(cluster).await? else { return Ok(()) };
        change(&mut row.state);
        tx.save_continuous_backup(&row).await?;
        // Update the copy while the transaction excludes other writers, so that concurrent changes keep their order.
        locked(&self.shared(cluster).status).state = row.state;
        Ok(tx.commit().await?)
    }

    /// Returns the cluster's base snapshots in any state, oldest first.
    async fn bases(&self, cluster: &ClusterId) -> Result<Vec<BaseSnapshot>, CoreError> {
        Ok(self.store.log_bases(cluster).await?)
    }

    fn shared(&self, cluster: &ClusterId) -> Arc<SharedRecorderState> {
        locked(&self.recorders.clusters).entry(cluster.clone()).or_default().clone()
    }

    fn recorder_status(&self, cluster: &ClusterId) -> RecorderStatus {
        let shared = self.shared(cluster);
        locked(&shared.status).clone()
    }
}
