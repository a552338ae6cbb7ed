//! Runs snapshots in a temporary etcd on the console's machine. Its files are below the data directory and are removed
//! at shutdown and at start. Drills and content checks run one at a time.

use crate::{
    backups::Backups,
    error::{CoreError, chain},
    permit::{Act, Permit},
};
use quorate_domain::{
    Problem, ProblemKind, SecretId,
    ids::{DrillId, SnapshotId},
    snapshots::Snapshot,
    version::{Arch, Version},
};
use quorate_etcd::Access;
use quorate_remote::releases;
use quorate_temp_etcd::{Binaries, ScratchDir, TempEtcd, TempEtcdError, clean_up_leftovers};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// How often a stop looks for what is left.
const MAX_CLEANUP_PASSES: usize = 5;
/// How long a stop waits for tasks that were told to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// What a running console knows of throw-away etcds.
pub(crate) struct TemporaryEtcdState {
    /// Whose turn it is to go through a whole snapshot.
    pub(crate) slot: Arc<Semaphore>,
    /// Snapshots that wait for their turn to be gone through for the first time.
    pub(crate) queued_checks: Mutex<BTreeSet<SnapshotId>>,
    /// Those with which that did not work, how often, and when it is tried again.
    pub(crate) retries: Mutex<BTreeMap<SnapshotId, (u32, Instant)>>,
    /// Drills that run or wait for their turn.
    pub(crate) drills: Mutex<BTreeMap<DrillId, DrillCancellation>>,
    /// Whoever brings one to life.
    pub(crate) tasks: TaskTracker,
}

/// The way to end a drill.
pub(crate) struct DrillCancellation {
    pub(crate) token: CancellationToken,
    /// Who took it; empty until somebody did.
    pub(crate) cancelled_by: String,
}

impl Default for TemporaryEtcdState {
    fn default() -> Self {
        let slot = Arc::new(Semaphore::new(1));
        let (queued_checks, retries, drills, tasks) =
            (Mutex::default(), Mutex::default(), Mutex::default(), TaskTracker::new());
        Self { slot, queued_checks, retries, drills, tasks }
    }
}

/// Why a snapshot did not come to life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TempEtcdFailure {
    /// In words.
    pub(crate) reason: String,
    /// etcd itself would not take it: it is no way back. Everything else says nothing about it.
    pub(crate) rejected_by_etcd: bool,
    /// It has users, and lets none in that the console knows.
    pub(crate) login_failed: bool,
}

impl From<String> for TempEtcdFailure {
    fn from(reason: String) -> Self {
        Self { reason, rejected_by_etcd: false, login_failed: false }
    }
}

impl From<TempEtcdError> for TempEtcdFailure {
    fn from(error: TempEtcdError) -> Self {
        let login_failed = matches!(error, TempEtcdError::Login { .. });
        Self { reason: error.to_string(), rejected_by_etcd: error.is_snapshot_rejected(), login_failed }
    }
}

/// How far bringing to life is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TempEtcdStage {
    /// The bytes come into this file.
    Fetching(PathBuf),
    /// etcd restores them.
    Restoring,
}

impl Backups {
    /// Spawns a task that starts a temporary etcd; shutdown waits for it briefly.
    pub(crate) fn spawn_temporary_etcd(
        &self,
        task: impl Future<Output = Option<()>> + Send + 'static,
    ) -> tokio::task::AbortHandle {
        self.temp_etcds.tasks.spawn(task).abort_handle()
    }

    pub(crate) fn temp_etcd_dir(&self) -> PathBuf {
        self.config.data_dir.join("throwaway")
    }

    /// Ends and removes all that is alive: what is in a snapshot lies there in clear. The console stops; who brought one to life was
    /// told.
    pub(crate) async fn stop_temp_etcds(&self) {
        self.temp_etcds.tasks.close();
        if timeout(SHUTDOWN_TIMEOUT, self.temp_etcds.tasks.wait()).await.is_err() {
            tracing::warn!("a temporary etcd is still starting; its files will be removed at the next start");
        }
        // What was on its way removes itself at the same time: of two, one finds nothing any more.
        for _ in 0..MAX_CLEANUP_PASSES {
            match clean_up_leftovers(&self.temp_etcd_dir()).await {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => tracing::debug!(error = %error, "cannot remove temporary etcd instances yet"),
            }
        }
    }

    /// Ends and removes what a killed console left.
    pub(crate) async fn clean_up_temp_etcds(&self) {
        match clean_up_leftovers(&self.temp_etcd_dir()).await {
            Ok(0) => {}
            Ok(left) => tracing::info!(left, "removed temporary etcd instances left by the previous run"),
            Err(error) => {
                tracing::warn!(error = %error, "cannot remove temporary etcd instances left by the previous run")
            }
        }
    }

    /// A snapshot that can be read, of those that the permit reaches.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` for one that is not good, or that the console cannot decrypt.
    pub(crate) async fn good_snapshot_for<A: Act>(
        &self,
        permit: &Permit<A>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        require_readable(self.snapshot_for(permit, id).await?)
    }

    /// An etcd that has what is in a good snapshot; `on` hears how far it is. Dropping the future leaves nothing.
    ///
    /// # Errors
    /// Why not.
    pub(crate) async fn start_temp_etcd(
        &self,
        snapshot: &Snapshot,
        on_stage: &(dyn Fn(TempEtcdStage) + Send + Sync),
    ) -> Result<TempEtcd, TempEtcdFailure> {
        let binaries = self.binaries_for(snapshot.version).await?;
        let scratch_dir = ScratchDir::new(&self.temp_etcd_dir())?;
        scratch_dir.check_space_for_restore(snapshot.bytes.0)?;
        on_stage(TempEtcdStage::Fetching(scratch_dir.database()));
        self.fetch_snapshot(&snapshot.id, &scratch_dir.database()).await?;
        on_stage(TempEtcdStage::Restoring);
        let access = self.snapshot_credentials(snapshot).await?;
        let has_etcd_checksum = snapshot.etcd_checksum_valid == Some(true);
        Ok(TempEtcd::restore(scratch_dir, &binaries, has_etcd_checksum, &access).await?)
    }

    /// The programs of the release that wrote the snapshot; where nobody knows which that was, the newest that can be had.
    async fn binaries_for(&self, version: Option<Version>) -> Result<Binaries, String> {
        let config = &self.config;
        let (base, cache, install_dir) =
            (&config.etcd_download_url, config.release_cache(), config.data_dir.join("etcd"));
        if let Some(binaries) = Binaries::cached(&candidates(version), &install_dir) {
            return Ok(binaries);
        }
        let arch = Arch::from_uname(std::env::consts::ARCH).unwrap_or(Arch::Amd64);
        let release = self.release_for(version, arch).await;
        Binaries::fetch(release, base, &cache, &install_dir).await.map_err(|error| error.to_string())
    }

    /// The best release in the download source for a snapshot of `version`. If the source has none, the best
    /// release anyway, so that its download reports the reason.
    pub(crate) async fn release_for(&self, version: Option<Version>, arch: Arch) -> Version {
        let releases_to_try = candidates(version);
        let available = match releases_to_try.len() {
            1 => None,
            _ => releases::newest_available(&self.config.etcd_download_url, &releases_to_try, arch).await,
        };
        available.or(releases_to_try.first().copied()).unwrap_or(Version::OLDEST_MANAGED)
    }

    /// Which access the snapshot's cluster has, while the console knows one.
    pub(crate) async fn snapshot_credentials_id(&self, snapshot: &Snapshot) -> Result<Option<SecretId>, CoreError> {
        let Some(cluster) = &snapshot.cluster else { return Ok(None) };
        Ok(self.store.cluster(cluster).await?.and_then(|record| record.access))
    }

    /// What the snapshot's cluster wants from its clients, while that is known.
    pub(crate) async fn snapshot_credentials(&self, snapshot: &Snapshot) -> Result<Access, String> {
        match self.snapshot_credentials_id(snapshot).await.map_err(|error| chain(&error))? {
            Some(access) => self.clusters.load_credentials(&access).await,
            None => Ok(Access::default()),
        }
    }
}

/// Refuses a snapshot that cannot be read.
fn require_readable(snapshot: Snapshot) -> Result<Snapshot, CoreError> {
    let Some(reason) = snapshot.unreadable_reason() else { return Ok(snapshot) };
    let title = format!("Cannot restore snapshot {}", snapshot.name);
    Err(Problem::new(ProblemKind::Conflict, title).with_detail(reason).into())
}

/// The releases that can open a snapshot of `version`, best first. An uploaded snapshot records only its line (`3.6.0`).
/// etcd 3.5 also opens snapshots of 3.4, and is the most likely origin of a snapshot without a version.
fn candidates(version: Option<Version>) -> Vec<Version> {
    match version {
        Some(version) if version.patch > 0 || (version.is_installable() && !version.is_known()) => vec![version],
        _ => version.unwrap_or(Version::OLDEST_MANAGED).max(Version::OLDEST_MANAGED).patch_releases(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_the_exact_version_if_known_and_else_the_newest() {
        let old = Version::new(3, 4, 23);
        assert_eq!(candidates(Some(old)), [old]);
        let fallback = candidates(None);
        assert!(fallback.is_sorted_by(|a, b| a > b) && fallback.contains(&Version::new(3, 5, 16)));
    }

    #[test]
    fn prefers_the_newest_patch_if_only_the_minor_version_is_known() {
        let (line, newest) = (Version::new(3, 5, 0), candidates(None)[0]);
        let patches = candidates(Some(line));
        assert_eq!((patches.first(), patches.last()), (Some(&newest), Some(&line)));
        let newer = candidates(Some(Version::new(3, 6, 0)));
        assert!(newer.iter().all(|version| version.minor == 6), "nothing older reads it: {newer:?}");
        assert!(newer.contains(&Version::new(3, 6, 5)), "a mirror may have any release of the line");
        let unknown = Version::new(3, 9, 0);
        assert_eq!(candidates(Some(unknown)), [unknown]);
        let older = candidates(Some(Version::new(3, 4, 0)));
        assert_eq!(older.first(), Some(&newest), "the line after it does");
    }
}
