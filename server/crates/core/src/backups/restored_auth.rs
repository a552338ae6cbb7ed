//! Reads the users in a snapshot for the plan of a restore.

use crate::backups::Backups;
use crate::backups::snapshots::locked;
use crate::blocking::blocking;
use crate::error::chain;
use quorate_domain::SnapshotId;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::etcd::restored_auth::SnapshotAuth;
use quorate_etcd::stored_auth;
use quorate_temp_etcd::ScratchDir;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a plan waits for the download of a snapshot whose users are not on record.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the users stay unknown after that, so that the plan does not change between its review and its start.
const REVIEW_TIME: Duration = Duration::from_secs(600);

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) async fn snapshot_auth(&self, snapshot: &Snapshot) -> Option<SnapshotAuth> {
        let timeouts = &self.snapshots.user_read_timeouts;
        if locked(timeouts).get(&snapshot.id).is_some_and(|at| at.elapsed() < REVIEW_TIME) {
            return None;
        }

        let known = self.store.snapshot_auth(&snapshot.id).await.ok()?;
        if known.is_some() || snapshot.unusable_reason().is_some() {
            return known;
        }

        let directory = ScratchDir::new(&self.temp_etcd_dir()).ok()?;
        directory.check_space(snapshot.bytes.0).ok()?;
        let fetched = timeout(READ_TIMEOUT, self.fetch_snapshot(&snapshot.id, &directory.database())).await;
        if fetched.is_err() {
            locked(timeouts).insert(snapshot.id.clone(), Instant::now());
        }
        fetched.ok()?.ok()?;
        self.record_snapshot_auth(&snapshot.id, directory.database()).await
    }

    /// Returns `None` for a damaged database, which the content check reports.
    pub(super) async fn record_snapshot_auth(&self, id: &SnapshotId, database: PathBuf) -> Option<SnapshotAuth> {
        let auth = blocking(move || stored_auth::read(&database)).await.ok()?.ok()?;
        let record = async {
            let mut tx = self.store.begin().await?;
            tx.set_snapshot_auth(id, &auth).await?;
            tx.commit().await
        };
        if let Err(error) = record.await {
            tracing::warn!(snapshot = %id, error = chain(&error), "cannot record the users of a snapshot");
        }
        Some(auth)
    }
}
