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
use quorate_throwaway::{Binaries, Room, Throwaway, ThrowawayError, sweep};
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
const SWEEPS: usize = 5;
/// How long a stop waits for tasks that were told to end.
const ENDING: Duration = Duration::from_millis(500);

/// What a running console knows of throw-away etcds.
pub(crate) struct TemporaryEtcdState {
    /// Whose turn it is to go through a whole snapshot.
    pub(crate) turn: Arc<Semaphore>,
    /// Snapshots that wait for their turn to be gone through for the first time.
    pub(crate) unread: Mutex<BTreeSet<SnapshotId>>,
    /// Those with which that did not work, how often, and when it is tried again.
    pub(crate) again: Mutex<BTreeMap<SnapshotId, (u32, Instant)>>,
    /// Drills that run or wait for their turn.
    pub(crate) drills: Mutex<BTreeMap<DrillId, Cancel>>,
    /// Whoever brings one to life.
    pub(crate) tasks: TaskTracker,
}

/// The way to end a drill.
pub(crate) struct Cancel {
    pub(crate) token: CancellationToken,
    /// Who took it; empty until somebody did.
    pub(crate) by: String,
}

impl Default for TemporaryEtcdState {
    fn default() -> Self {
        let turn = Arc::new(Semaphore::new(1));
        let (unread, again, drills, tasks) = (Mutex::default(), Mutex::default(), Mutex::default(), TaskTracker::new());
        Self { turn, unread, again, drills, tasks }
    }
}

/// Why a snapshot did not come to life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lifeless {
    /// In words.
    pub(crate) why: String,
    /// etcd itself would not take it: it is no way back. Everything else says nothing about it.
    pub(crate) refused: bool,
    /// It has users, and lets none in that the console knows.
    pub(crate) without_login: bool,
}

impl From<String> for Lifeless {
    fn from(why: String) -> Self {
        Self { why, refused: false, without_login: false }
    }
}

impl From<ThrowawayError> for Lifeless {
    fn from(error: ThrowawayError) -> Self {
        let without_login = matches!(error, ThrowawayError::Login { .. });
        Self { why: error.to_string(), refused: error.refused(), without_login }
    }
}

/// How far bringing to life is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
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
        self.throwaways.tasks.spawn(task).abort_handle()
    }

    pub(crate) fn rooms(&self) -> PathBuf {
        self.config.data_dir.join("throwaway")
    }

    /// Ends and removes all that is alive: what is in a snapshot lies there in clear. The console stops; who brought one to life was
    /// told.
    pub(crate) async fn end_throwaways(&self) {
        self.throwaways.tasks.close();
        if timeout(ENDING, self.throwaways.tasks.wait()).await.is_err() {
            tracing::warn!("a temporary etcd is still starting; its files will be removed at the next start");
        }
        // What was on its way removes itself at the same time: of two, one finds nothing any more.
        for _ in 0..SWEEPS {
            match sweep(&self.rooms()).await {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) => tracing::debug!(error = %error, "cannot remove temporary etcd instances yet"),
            }
        }
    }

    /// Ends and removes what a killed console left.
    pub(crate) async fn sweep_throwaways(&self) {
        match sweep(&self.rooms()).await {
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
        good(self.snapshot_for(permit, id).await?)
    }

    /// An etcd that has what is in a good snapshot; `on` hears how far it is. Dropping the future leaves nothing.
    ///
    /// # Errors
    /// Why not.
    pub(crate) async fn bring_to_life(
        &self,
        snapshot: &Snapshot,
        on: &(dyn Fn(Stage) + Send + Sync),
    ) -> Result<Throwaway, Lifeless> {
        let binaries = self.binaries_for(snapshot.version).await?;
        let room = Room::new(&self.rooms())?;
        room.fits(snapshot.bytes.0)?;
        on(Stage::Fetching(room.database()));
        self.fetch_snapshot(&snapshot.id, &room.database()).await?;
        on(Stage::Restoring);
        let access = self.login_for(snapshot).await?;
        let sealed = snapshot.sealed_by_etcd == Some(true);
        Ok(Throwaway::restore(room, &binaries, sealed, &access).await?)
    }

    /// The programs of the release that wrote the snapshot; where nobody knows which that was, the newest that can be had.
    async fn binaries_for(&self, version: Option<Version>) -> Result<Binaries, String> {
        let config = &self.config;
        let (base, cache, home) = (&config.etcd_download_url, config.release_cache(), config.data_dir.join("etcd"));
        if let Some(binaries) = Binaries::cached(&candidates(version), &home) {
            return Ok(binaries);
        }
        let arch = Arch::from_uname(std::env::consts::ARCH).unwrap_or(Arch::Amd64);
        let release = self.release_for(version, arch).await;
        Binaries::bring(release, base, &cache, &home).await.map_err(|error| error.to_string())
    }

    /// The best release in the download source for a snapshot of `version`. If the source has none, the best
    /// release anyway, so that its download reports the reason.
    pub(crate) async fn release_for(&self, version: Option<Version>, arch: Arch) -> Version {
        let wanted = candidates(version);
        let held = match wanted.len() {
            1 => None,
            _ => releases::newest_held(&self.config.etcd_download_url, &wanted, arch).await,
        };
        held.or(wanted.first().copied()).unwrap_or(Version::OLDEST_MANAGED)
    }

    /// Which access the snapshot's cluster has, while the console knows one.
    pub(crate) async fn access_of(&self, snapshot: &Snapshot) -> Result<Option<SecretId>, CoreError> {
        let Some(cluster) = &snapshot.cluster else { return Ok(None) };
        Ok(self.store.cluster(cluster).await?.and_then(|record| record.access))
    }

    /// What the snapshot's cluster wants from its clients, while that is known.
    pub(crate) async fn login_for(&self, snapshot: &Snapshot) -> Result<Access, String> {
        match self.access_of(snapshot).await.map_err(|error| chain(&error))? {
            Some(access) => self.clusters.access(&access).await,
            None => Ok(Access::default()),
        }
    }
}

/// Refuses a snapshot that cannot be read.
fn good(snapshot: Snapshot) -> Result<Snapshot, CoreError> {
    let Some(why) = snapshot.unreadable() else { return Ok(snapshot) };
    let title = format!("Cannot restore snapshot {}", snapshot.name);
    Err(Problem::new(ProblemKind::Conflict, title).with_detail(why).into())
}

/// The releases that can open a snapshot of `version`, best first. An uploaded snapshot records only its line (`3.6.0`).
/// etcd 3.5 also opens snapshots of 3.4, and is the most likely origin of a snapshot without a version.
fn candidates(version: Option<Version>) -> Vec<Version> {
    match version {
        Some(version) if version.patch > 0 || (version.installable() && !version.is_known()) => vec![version],
        _ => version.unwrap_or(Version::OLDEST_MANAGED).max(Version::OLDEST_MANAGED).line_releases(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_version_is_taken_alone_and_else_the_newest_that_can_be_had() {
        let old = Version::new(3, 4, 23);
        assert_eq!(candidates(Some(old)), [old]);
        let any = candidates(None);
        assert!(any.is_sorted_by(|one, other| one > other) && any.contains(&Version::new(3, 5, 16)));
    }

    #[test]
    fn of_one_that_only_names_its_line_the_newest_patch_comes_first() {
        let (line, newest) = (Version::new(3, 5, 0), candidates(None)[0]);
        let of_line = candidates(Some(line));
        assert_eq!((of_line.first(), of_line.last()), (Some(&newest), Some(&line)));
        let newer = candidates(Some(Version::new(3, 6, 0)));
        assert!(newer.iter().all(|version| version.minor == 6), "nothing older reads it: {newer:?}");
        assert!(newer.contains(&Version::new(3, 6, 5)), "a mirror may have any release of the line");
        let unknown = Version::new(3, 9, 0);
        assert_eq!(candidates(Some(unknown)), [unknown]);
        let older = candidates(Some(Version::new(3, 4, 0)));
        assert_eq!(older.first(), Some(&newest), "the line after it does");
    }
}
