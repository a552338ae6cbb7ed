//! Checks that backup storage is available, and rebuilds the snapshot catalog from its manifests.

use super::files::check_size;
use super::reread::Reread;
use super::{ignore_not_found, locked};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::continuous::ScanListing;
use crate::backups::storage::storage_error_to_problem;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::permit::{Permit, act};
use futures::{StreamExt, TryStreamExt, stream};
use quorate_backup_storage::{Vault as Storage, VaultError, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, StorageScan, Vault};
use quorate_domain::live::LiveMessage;
use quorate_domain::{ClusterId, Problem, VaultId};
use quorate_store::SnapshotFilter;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

const TICK: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
const SCAN_INTERVAL: Duration = Duration::from_secs(6 * 3600);
const LOG_EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// A bucket's lifecycle rules count in whole days.
const MIN_LIFECYCLE_MILLIS: u64 = 24 * 3_600_000;
const MAX_MANIFEST_BYTES: u64 = 1 << 20;
const MAX_REPORTED_PROBLEMS: usize = 20;
/// Other writers wait for a transaction, so a large scan uses several.
const ROWS_PER_TRANSACTION: usize = 250;
const PUBLISHED_SNAPSHOTS: u32 = 50;

/// Locked during a check or scan, so that a hung disk blocks only one thread.
pub(super) type SharedCheckTimes = Arc<Mutex<CheckTimes>>;

#[derive(Default)]
pub(super) struct CheckTimes {
    checked: Option<Instant>,
    scanned: Option<Instant>,
    reread: Option<Reread>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_catalog_job(&self, jobs: &Jobs) {
        jobs.every("snapshot_catalog", TICK, self, |service| async move {
            for vault in service.store.vault_statuses().await? {
                service.check_if_due(vault.id, vault.unavailable.is_some());
            }
            Ok(())
        });
        jobs.every("log_expiry", LOG_EXPIRY_INTERVAL, self, |service| async move { service.expire_logs().await });
    }

    /// Scans backup storage now. The scan continues if the caller is cancelled.
    pub async fn scan_vault(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &VaultId,
    ) -> Result<StorageScan, CoreError> {
        let name = self.vault_row(id).await?.vault.name;
        self.audit.record(AuditDraft::by(permit.actor(), "vault.scan", &name)).await?;

        let (service, id) = (self.clone(), id.clone());
        let task = tokio::spawn(async move {
            let mut times = service.check_times(&id).lock_owned().await;
            let (vault, storage) = service.check_availability(&id, true).await?;
            times.reread = None;
            service.scan(&vault, &storage, &mut times).await
        });
        task.await.map_err(|error| CoreError::internal_with_source("the scan task failed", error))?
    }

    /// Checks and scans backup storage in the background, after a change of its settings.
    pub(crate) fn start_scan(&self, id: &VaultId) {
        locked(&self.snapshots.storage_checks).remove(id);
        self.check_if_due(id.clone(), false);
    }

    fn check_times(&self, id: &VaultId) -> SharedCheckTimes {
        locked(&self.snapshots.storage_checks).entry(id.clone()).or_default().clone()
    }

    fn check_if_due(&self, id: VaultId, was_unavailable: bool) {
        let Ok(mut times) = self.check_times(&id).try_lock_owned() else { return };
        if !self.is_running() || times.checked.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return;
        }
        times.checked = Some(Instant::now());

        let service = self.clone();
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            let Ok((vault, storage)) = service.check_availability(&id, was_unavailable).await else { return };
            let is_due = was_unavailable || times.scanned.is_none_or(|at| at.elapsed() >= SCAN_INTERVAL);
            if is_due && let Err(error) = service.scan(&vault, &storage, &mut times).await {
                tracing::warn!(vault = vault.name, error = chain(&error), "cannot scan backup storage");
            }
        }));
    }

    /// Records whether the storage can be read. A success says nothing about writes, so it clears the storage's
    /// problem only with `clear_problem`.
    async fn check_availability(&self, id: &VaultId, mut clear_problem: bool) -> Result<(Vault, Storage), CoreError> {
        let row = self.vault_row(id).await?;
        let mut check = Box::pin(async {
            let storage = self.open_storage(&row).await?;
            self.verify_vault_location(&row.vault, &storage).await.map(|()| storage)
        });
        let result = match timeout(CHECK_TIMEOUT, &mut check).await {
            Ok(result) => result,
            Err(_) => {
                self.mark_unavailable(id, &Problem::from(self.vault_suspended_error(&row.vault))).await?;
                clear_problem = true;
                check.await
            }
        };

        match &result {
            Ok(_) if clear_problem => ignore_not_found(self.set_vault_problem(id, "").await)?,
            Err(CoreError::Problem(problem)) => self.mark_unavailable(id, problem).await?,
            _ => {}
        }
        Ok((row.vault.clone(), result?))
    }

    async fn mark_unavailable(&self, id: &VaultId, problem: &Problem) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.mark_vault_unavailable(id, &problem.title).await?;
        Ok(tx.commit().await?)
    }

    async fn scan(&self, vault: &Vault, storage: &Storage, times: &mut CheckTimes) -> Result<StorageScan, CoreError> {
        // The records are read first, so that each good one had its file before the listing began.
        let filter = SnapshotFilter { vault: Some(vault.id.clone()), ..SnapshotFilter::default() };
        let known = self.store.snapshots(&filter, u32::MAX).await?;
        let console_backups = self.store.console_backups_in_vault(&vault.id).await?;
        let timelines = self.known_timelines(&vault.id).await?;
        let listing = ScanListing::read(storage).await.map_err(storage_error_to_problem)?;

        let (found, mut problems) =
            read_new_manifests(storage, &listing.files, &known).await.map_err(storage_error_to_problem)?;
        let (added, skipped) = (self.add_discovered(&vault.id, found).await?, problems.len() as u32);
        problems.sort();
        problems.truncate(MAX_REPORTED_PROBLEMS);

        let missing: Vec<&Snapshot> =
            known.iter().filter(|row| row.is_good() && !listing.files.contains_key(&row.name)).collect();
        // The disk may have been unmounted just before the listing.
        self.verify_vault_location(vault, storage).await?;
        self.check_console_backups(storage, console_backups, &listing.files).await?;
        if storage.is_bucket() {
            self.check_archived_snapshots(&vault.id, storage).await?;
        }

        let deletion_denied = storage.denies_deletion().await;
        let scan =
            StorageScan { at: self.now(), added, missing: missing.len() as u32, skipped, problems, deletion_denied };
        self.record_scan(vault, &scan, &missing).await?;
        self.record_unattached_logs(&vault.id, &timelines, &listing).await?;
        self.check_log_files(storage, &known, &listing).await?;
        times.scanned = Some(Instant::now());

        let has_returned = self.record_returned_files(&known, &listing.files).await?;
        if times.reread.as_ref().is_none_or(Reread::is_outdated) {
            times.reread = Some(self.start_reread(&vault.id, storage));
        }
        if scan.added + scan.missing > 0 || has_returned {
            self.publish_newest(&filter).await?;
        }
        Ok(scan)
    }

    /// Makes snapshots good again whose missing file is back. Every restore still verifies the checksum.
    async fn record_returned_files(&self, known: &[Snapshot], files: &HashMap<String, u64>) -> Result<bool, CoreError> {
        let is_back = |row: &&Snapshot| {
            row.problem == missing_file_problem(row)
                && files.get(&row.name).is_some_and(|bytes| check_size(row, *bytes).is_ok())
        };
        let returned: Vec<&Snapshot> = known.iter().filter(is_back).collect();

        for row in &returned {
            let mut tx = self.store.begin().await?;
            tx.record_returned_file(&row.id).await?;
            tx.commit().await?;
        }
        Ok(!returned.is_empty())
    }

    async fn add_discovered(&self, vault: &VaultId, mut found: Vec<Snapshot>) -> Result<u32, CoreError> {
        let registered: HashSet<ClusterId> = self.live()?.views().iter().map(|view| view.id.clone()).collect();
        for snapshot in &mut found {
            (snapshot.vault, snapshot.discovered) = (vault.clone(), true);
            snapshot.roles_of = snapshot.cluster.take_if(|cluster| !registered.contains(cluster));
        }

        let mut added = 0;
        for batch in found.chunks(ROWS_PER_TRANSACTION) {
            let mut tx = self.store.begin().await?;
            for snapshot in batch {
                added += u32::from(tx.insert_discovered_snapshot(snapshot).await?);
            }
            tx.commit().await?;
        }
        if added > 0 {
            self.analyze_discovered(&found);
        }
        Ok(added)
    }

    async fn record_scan(&self, vault: &Vault, scan: &StorageScan, missing: &[&Snapshot]) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        for row in missing {
            // A conversion has replaced the file during the scan.
            if tx.snapshot(&row.id).await?.is_some_and(|current| current.name != row.name) {
                continue;
            }
            // Retention is up to the snapshot's own console, or to the bucket.
            let is_expected = row.discovered || (scan.deletion_denied && scan.at.since(row.at) >= MIN_LIFECYCLE_MILLIS);
            tx.record_missing_file(&row.id, is_expected, &missing_file_problem(row)).await?;
        }
        if scan.added + scan.missing > 0 {
            let detail = format!("snapshots: {} found, {} missing", scan.added, scan.missing);
            AuditDraft::by_console("vault.catalog", &vault.name).detail(&detail).write(&mut tx, scan.at).await?;
        }
        tx.set_vault_scan(&vault.id, scan).await?;
        tx.commit().await?;

        for row in missing.iter().take(PUBLISHED_SNAPSHOTS as usize) {
            if self.store.snapshot(&row.id).await?.is_none() {
                self.publish(LiveMessage::SnapshotGone { snapshot: row.id.clone() });
            }
        }
        Ok(())
    }

    /// Updates the first page of the open snapshot lists.
    pub(super) async fn publish_newest(&self, filter: &SnapshotFilter) -> Result<(), CoreError> {
        for snapshot in self.store.snapshots(filter, PUBLISHED_SNAPSHOTS).await? {
            self.publish(LiveMessage::Snapshot { snapshot: Box::new(snapshot) });
        }
        Ok(())
    }
}

pub(super) fn missing_file_problem(row: &Snapshot) -> String {
    VaultError::NotFound { name: row.name.clone() }.to_string()
}

/// Returns the snapshots that the catalog lacks, and why other manifests were skipped.
async fn read_new_manifests(
    storage: &Storage,
    files: &HashMap<String, u64>,
    known: &[Snapshot],
) -> Result<(Vec<Snapshot>, Vec<String>), VaultError> {
    let known: HashSet<&str> = known.iter().map(|row| row.name.as_str()).collect();
    let described = files.keys().filter_map(|name| names::described_by(name));
    let new = described.filter(|name| !known.contains(name) && !names::is_console_backup(name));
    // A manifest is written after its snapshot, so a bucket can expire it a day later.
    let new = new.filter(|name| !storage.is_bucket() || files.contains_key(*name));
    let reads: Vec<_> = new.map(|name| read_manifest(storage, files, name)).collect();

    let (mut found, mut problems) = (Vec::new(), Vec::new());
    let mut results = stream::iter(reads).buffer_unordered(storage.concurrency());
    loop {
        match results.try_next().await {
            Ok(Some(snapshot)) => found.push(snapshot),
            Ok(None) => return Ok((found, problems)),
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => problems.push(error.to_string()),
        }
    }
}

async fn read_manifest(storage: &Storage, files: &HashMap<String, u64>, name: &str) -> Result<Snapshot, VaultError> {
    let manifest_name = names::manifest(name);
    let invalid = |reason: &str| VaultError::Corrupt { name: manifest_name.clone(), reason: reason.into() };
    if files[&manifest_name] > MAX_MANIFEST_BYTES {
        return Err(invalid("the file is too large for a manifest"));
    }

    let manifest: Option<Manifest> = storage.get_json(&manifest_name).await?;
    let snapshot = manifest.ok_or_else(|| invalid("it was deleted during the scan"))?.snapshot;
    if snapshot.name != name || snapshot.encrypted != names::is_encrypted(name) || !snapshot.is_good() {
        return Err(invalid("it describes another file, or an incomplete snapshot"));
    }
    check_size(&snapshot, *files.get(name).ok_or_else(|| invalid("its snapshot is missing"))?)?;
    Ok(snapshot)
}
