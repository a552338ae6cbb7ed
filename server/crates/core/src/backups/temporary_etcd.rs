//! Restores snapshots into a temporary etcd on the console's machine. The temporary files are below the data directory
//! and are removed at shutdown and at startup. Drills and content checks run one at a time.

use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{ActionMarker, Permit};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::ids::{DrillId, SnapshotId};
use quorate_domain::{Problem, ProblemKind};
use quorate_operations::CallError;
use quorate_remote::releases;
use quorate_temp_etcd::{Binaries, ScratchDir, TempEtcd, TempEtcdError, clean_up_leftovers};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const MAX_CLEANUP_PASSES: usize = 5;
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) struct TemporaryEtcdState {
    /// Allows one drill or content check at a time.
    pub(crate) slot: Arc<Semaphore>,
    pub(crate) queued_checks: Mutex<BTreeSet<SnapshotId>>,
    /// Failed content checks: the number of attempts and the time of the next retry.
    pub(crate) retries: Mutex<BTreeMap<SnapshotId, (u32, Instant)>>,
    pub(crate) drills: Mutex<BTreeMap<DrillId, DrillCancellation>>,
    pub(crate) tasks: TaskTracker,
}

pub(crate) struct DrillCancellation {
    pub(crate) token: CancellationToken,
    /// The actor who cancelled the drill. Empty until then.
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

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TempEtcdFailure {
    pub(crate) reason: String,
    /// Whether etcd rejected the snapshot, which makes it unusable for a restore. Other failures do not indicate a bad
    /// snapshot.
    pub(crate) rejected_by_etcd: bool,
}

impl From<String> for TempEtcdFailure {
    fn from(reason: String) -> Self {
        Self { reason, rejected_by_etcd: false }
    }
}

impl From<CallError> for TempEtcdFailure {
    fn from(error: CallError) -> Self {
        error.to_string().into()
    }
}

impl From<TempEtcdError> for TempEtcdFailure {
    fn from(error: TempEtcdError) -> Self {
        Self { reason: error.to_string(), rejected_by_etcd: error.is_snapshot_rejected() }
    }
}

pub(crate) fn temp_etcd_call_error(error: TempEtcdError) -> CallError {
    CallError::Message(error.to_string())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TempEtcdStage {
    /// The snapshot is being fetched into this file.
    Fetching(PathBuf),
    Restoring,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Spawns a task that starts a temporary etcd; shutdown waits for it briefly.
    pub(crate) fn spawn_temp_etcd_task(
        &self,
        task: impl Future<Output = Option<()>> + Send + 'static,
    ) -> tokio::task::AbortHandle {
        self.temp_etcds.tasks.spawn(task).abort_handle()
    }

    pub(crate) fn temp_etcd_dir(&self) -> PathBuf {
        self.config.data_dir.join("throwaway")
    }

    /// Stops all temporary etcd instances at shutdown and removes their files, which contain unencrypted snapshot data.
    /// Their tasks must already be cancelled.
    pub(crate) async fn stop_temp_etcds(&self) {
        self.temp_etcds.tasks.close();
        if timeout(SHUTDOWN_TIMEOUT, self.temp_etcds.tasks.wait()).await.is_err() {
            tracing::warn!("a temporary etcd is still starting; its files will be removed at the next start");
        }
        // A temporary etcd that was still starting removes its own files concurrently, so a cleanup pass can fail.
        // Repeat until no files remain.
        for _ in 0..MAX_CLEANUP_PASSES {
            match clean_up_leftovers(&self.temp_etcd_dir()).await {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => tracing::debug!(error = %error, "cannot remove temporary etcd instances yet"),
            }
        }
    }

    /// Stops and removes the temporary etcd instances that a killed console left behind.
    pub(crate) async fn clean_up_temp_etcds(&self) {
        match clean_up_leftovers(&self.temp_etcd_dir()).await {
            Ok(0) => {}
            Ok(left) => tracing::info!(left, "removed temporary etcd instances left by the previous run"),
            Err(error) => {
                tracing::warn!(error = %error, "cannot remove temporary etcd instances left by the previous run")
            }
        }
    }

    /// Loads a snapshot that the permit covers. Returns `Conflict` if it is not good or cannot be decrypted.
    pub(crate) async fn load_good_snapshot<A: ActionMarker>(
        &self,
        permit: &Permit<A>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        require_readable(self.load_permitted_snapshot(permit, id).await?)
    }

    /// Restores a good snapshot into a temporary etcd, and reports each stage to `on_stage`. Dropping the future
    /// removes all files.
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
        self.record_snapshot_auth(&snapshot.id, scratch_dir.database()).await;
        self.analyze_local_copy(snapshot, &scratch_dir.database()).await;
        let has_etcd_checksum = snapshot.etcd_checksum_valid == Some(true);
        Ok(TempEtcd::restore(scratch_dir, &binaries, has_etcd_checksum).await?)
    }

    /// Returns the binaries of the release that wrote the snapshot, or of the newest available release if the version
    /// is unknown.
    async fn binaries_for(&self, version: Option<Version>) -> Result<Binaries, CallError> {
        let config = &self.config;
        let (base, cache, install_dir) =
            (&config.etcd_download_url, config.release_cache_dir(), config.data_dir.join("etcd"));
        if let Some(binaries) = Binaries::cached(&compatible_releases(version), &install_dir) {
            return Ok(binaries);
        }
        let arch = Arch::from_uname(std::env::consts::ARCH).unwrap_or(Arch::Amd64);
        let release = self.release_for(version, arch).await;
        Binaries::fetch(release, base, &cache, &install_dir).await.map_err(temp_etcd_call_error)
    }

    /// Returns the best release that the download source has for a snapshot of `version`. If the source has no suitable
    /// release, returns the preferred release, so that the failed download reports the reason.
    pub(crate) async fn release_for(&self, version: Option<Version>, arch: Arch) -> Version {
        let releases_to_try = compatible_releases(version);
        let available = match releases_to_try.len() {
            1 => None,
            _ => releases::newest_available_version(&self.config.etcd_download_url, &releases_to_try, arch).await,
        };
        available.or(releases_to_try.first().copied()).unwrap_or(Version::OLDEST_MANAGED)
    }
}

fn require_readable(snapshot: Snapshot) -> Result<Snapshot, CoreError> {
    let Some(reason) = snapshot.unreadable_reason() else { return Ok(snapshot) };
    let title = format!("Cannot restore snapshot {}", snapshot.name);
    Err(Problem::new(ProblemKind::Conflict, title).with_detail(reason).into())
}

/// Returns the releases that can open a snapshot of `version`, best first. An uploaded snapshot records only its major
/// and minor version (`3.6.0`). etcd 3.5 also opens snapshots of 3.4, and is the most likely origin of a snapshot
/// without a version.
fn compatible_releases(version: Option<Version>) -> Vec<Version> {
    match version {
        Some(version) if version.patch > 0 || (version.is_installable() && !version.is_known()) => vec![version],
        _ => version.unwrap_or(Version::OLDEST_MANAGED).max(Version::OLDEST_MANAGED).patch_releases(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uses_the_exact_etcd_version_if_known_or_else_the_newest_release() {
        let old = Version::new(3, 4, 23);
        assert_eq!(compatible_releases(Some(old)), [old]);
        let fallback = compatible_releases(None);
        assert!(fallback.is_sorted_by(|a, b| a > b) && fallback.contains(&Version::new(3, 5, 16)));
    }

    #[test]
    fn prefers_the_newest_patch_if_only_the_minor_version_is_known() {
        let (line, newest) = (Version::new(3, 5, 0), compatible_releases(None)[0]);
        let patches = compatible_releases(Some(line));
        assert_eq!((patches.first(), patches.last()), (Some(&newest), Some(&line)));
        let newer = compatible_releases(Some(Version::new(3, 6, 0)));
        assert!(newer.iter().all(|version| version.minor == 6), "older releases cannot read the snapshot: {newer:?}");
        assert!(newer.contains(&Version::new(3, 6, 5)), "every patch release is a candidate");
        let unknown = Version::new(3, 9, 0);
        assert_eq!(compatible_releases(Some(unknown)), [unknown]);
        let older = compatible_releases(Some(Version::new(3, 4, 0)));
        assert_eq!(older.first(), Some(&newest), "etcd 3.5 opens a 3.4 snapshot");
    }
}
