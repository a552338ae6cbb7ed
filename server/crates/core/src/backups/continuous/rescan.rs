//! Rebuilds the catalog from backup storage. The database is behind the storage after a crash between an upload and its
//! commit, and after the console was restored or installed again.

use super::recorder::current_revision;
use super::segments::read_segment;
use super::{ScanListing, StorageListing};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use quorate_backup_storage::{Vault as Storage, VaultEntry, VaultError, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot};
use quorate_domain::ids::TimelineId;
use quorate_domain::{ClusterId, Timestamp};
use quorate_revision_log::Segment;
use quorate_rules::backups::continuous::{BaseSnapshot, RecorderPosition, SegmentInfo};
use quorate_store::ContinuousBackupRow;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Other writers wait for a transaction, so a large rescan uses several.
const SEGMENTS_PER_TRANSACTION: usize = 2000;

/// Recorders that start together share one listing.
pub(super) type SharedStorageListing = Arc<OnceCell<StorageListing>>;

fn contains_file(files: &[VaultEntry], name: &str) -> bool {
    files.binary_search_by(|file| file.name.as_str().cmp(name)).is_ok()
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(super) async fn rescan(
        &self,
        row: &ContinuousBackupRow,
        listing: &SharedStorageListing,
    ) -> Result<(), CoreError> {
        let vault = self.vault_row(&row.vault).await?;
        let storage = self.open_storage(&vault).await?;
        self.require_available_vault(&vault.vault, &storage).await?;
        let known_bases = self.store.base_snapshots(&row.cluster).await?;
        let listing =
            listing.get_or_try_init(|| StorageListing::read(&storage)).await.map_err(storage_error_to_problem)?;
        let files = &listing.files;
        for base in &known_bases {
            if base.is_good() && base.vault == row.vault && !contains_file(files, &base.name) {
                let mut tx = self.store.begin().await?;
                tx.mark_snapshot_failed(&base.id, &VaultError::NotFound { name: base.name.clone() }.to_string())
                    .await?;
                tx.commit().await?;
            }
        }
        self.register_missing_base_snapshots(row, &storage, files, known_bases.is_empty()).await?;
        self.reconcile_segment_catalog(row, listing).await?;
        self.recover_position(row, storage).await?;
        self.request_base_if_log_end_not_restorable(&row.cluster).await
    }

    /// Ends the windows of the base snapshots among `snapshots` at the first segment that is missing or archived.
    pub(crate) async fn check_log_files(
        &self,
        storage: &Storage,
        snapshots: &[Snapshot],
        listing: &ScanListing,
    ) -> Result<(), CoreError> {
        let timelines: BTreeSet<_> =
            snapshots.iter().filter_map(|row| Some((row.cluster.clone()?, BaseSnapshot::of(row)?.timeline))).collect();
        for (cluster, timeline) in timelines {
            let shared = self.shared(&cluster);
            let _no_deletions = shared.retention.lock().await;
            self.check_timeline_files(&cluster, &timeline, storage, listing).await?;
        }
        Ok(())
    }

    async fn check_timeline_files(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        storage: &Storage,
        listing: &ScanListing,
    ) -> Result<(), CoreError> {
        let bases = self.bases(cluster).await?;
        let starts: BTreeSet<u64> = bases
            .iter()
            .filter(|base| base.usable && base.timeline == *timeline)
            .map(|base| base.revision + 1)
            .collect();
        let mut window_end: Option<u64> = None;

        let mut batch = self.store.log_segment_batch(cluster, timeline, None).await?;
        while let Some((_, last, _)) = batch.last().cloned() {
            for (_, segment, is_intact) in batch {
                let follows_base = starts.range(segment.first..).next().is_some_and(|start| *start <= segment.last);
                let is_in_window = follows_base || window_end.is_some_and(|end| segment.first <= end + 1);
                if !is_intact || !is_in_window {
                    continue;
                }

                // Rules archive the oldest segment first. An unlisted segment may just be newer than the listing.
                window_end = Some(segment.last);
                if (follows_base || !listing.contains(&segment))
                    && let Err(error) = storage.size(&segment.name()).await
                {
                    // This excludes the segment and raises a finding. The returned error is meant for a reader.
                    let _ = self.check_segment_read(cluster, &segment, Err(error)).await;
                    window_end = None;
                }
            }
            batch = self.store.log_segment_batch(cluster, timeline, Some(&last)).await?;
        }
        Ok(())
    }

    /// Adds the cluster's base snapshots that the database lacks. A cluster that was adopted again has a new ID, and is
    /// recognized by its name and etcd's cluster ID. That needs a connection, so it is tried only if `has_no_known_bases`.
    async fn register_missing_base_snapshots(
        &self,
        row: &ContinuousBackupRow,
        storage: &Storage,
        files: &[VaultEntry],
        has_no_known_bases: bool,
    ) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(&row.cluster).await?;
        let sample_name = names::snapshot(Timestamp(0), &record.name, false);
        let suffix = &sample_name[Timestamp(0).to_file_name_text().len()..];
        let renamed = self.store.renamed_base_snapshots(&row.vault, &row.cluster, &record.name).await?;
        let mut etcd_cluster: Option<String> = None;
        for file in files {
            if !file.name.trim_end_matches(".age").ends_with(suffix) && !renamed.contains_key(&file.name) {
                continue;
            }
            let stored = self.store.snapshot_by_name(&row.vault, &file.name).await?;
            let snapshot = match stored.filter(|stored| !stored.discovered) {
                Some(snapshot) if snapshot.cluster.is_some() => continue,
                Some(snapshot) => snapshot,
                None => match storage.get_json::<Manifest>(&names::manifest(&file.name)).await {
                    Ok(Some(manifest)) => manifest.snapshot,
                    Ok(None) | Err(VaultError::Corrupt { .. } | VaultError::Archived { .. }) => continue,
                    Err(error) => return Err(storage_error_to_problem(error)),
                },
            };
            if BaseSnapshot::of(&snapshot).is_none() || !snapshot.is_good() || snapshot.name != file.name {
                continue;
            }
            if snapshot.cluster.as_ref() != Some(&row.cluster) {
                if !has_no_known_bases
                    || (snapshot.cluster_name != record.name && renamed.get(&file.name) != Some(&true))
                    || self.is_registered(snapshot.cluster.as_ref()).await?
                {
                    continue;
                }
                if etcd_cluster.is_none() {
                    let client = self.connect_to_best_member(&row.cluster).await?;
                    etcd_cluster = Some(current_revision(&client).await?.1);
                }
                if etcd_cluster.as_ref() != Some(&snapshot.etcd_cluster) {
                    continue;
                }
            }
            let mut tx = self.store.begin().await?;
            match tx.snapshot(&snapshot.id).await? {
                Some(existing) if existing.vault != row.vault => continue,
                Some(_) => {}
                None => {
                    tx.insert_snapshot(&Snapshot { vault: row.vault.clone(), cluster: None, ..snapshot.clone() })
                        .await?
                }
            }
            tx.assign_snapshot_to_cluster(&snapshot.id, &row.cluster).await?;
            let draft = AuditDraft::by_console("snapshot.take_up", &snapshot.name).detail("found in backup storage");
            draft.write(&mut tx, self.now()).await?;
            tx.commit().await?;
        }
        Ok(())
    }

    async fn is_registered(&self, cluster: Option<&ClusterId>) -> Result<bool, CoreError> {
        let Some(cluster) = cluster else { return Ok(false) };
        Ok(self.store.cluster(cluster).await?.is_some())
    }

    /// Makes the catalog match the segment files of the cluster's timelines.
    async fn reconcile_segment_catalog(
        &self,
        row: &ContinuousBackupRow,
        listing: &StorageListing,
    ) -> Result<(), CoreError> {
        let mut timelines = self.store.log_segment_timelines(&row.cluster).await?;
        timelines.extend(self.bases(&row.cluster).await?.into_iter().map(|base| base.timeline));
        timelines.sort();
        timelines.dedup();
        for timeline in timelines {
            self.reconcile_timeline(row, &timeline, listing).await?;
        }
        Ok(())
    }

    async fn reconcile_timeline(
        &self,
        row: &ContinuousBackupRow,
        timeline: &TimelineId,
        listing: &StorageListing,
    ) -> Result<(), CoreError> {
        // Retention may have deleted segments before the oldest base snapshot. Any other missing segment is a loss.
        let bases = self.bases(&row.cluster).await?;
        let oldest =
            bases.iter().find(|base| base.usable && base.timeline == *timeline).map_or(u64::MAX, |base| base.revision);
        let mut lost: Option<String> = None;
        let mut is_known = vec![false; listing.segment_count(timeline)];

        let mut batch = self.store.log_segment_batch(&row.cluster, timeline, None).await?;
        while let Some((_, last, _)) = batch.last().cloned() {
            batch.retain(|(vault, ..)| *vault == row.vault);
            let mut tx = self.store.begin().await?;
            for (_, segment, _) in batch {
                if let Some(position) = listing.position(&segment) {
                    is_known[position] = true;
                    continue;
                }
                // The listing, or a restored catalog, can be from before the segment was encrypted.
                let counterpart = SegmentInfo { encrypted: !segment.encrypted, ..segment.clone() };
                if let Some(position) = listing.position(&counterpart) {
                    is_known[position] = true;
                    tx.mark_log_segment_encrypted(&row.cluster, &segment).await?;
                    continue;
                }
                tx.delete_log_segment(&row.cluster, &segment).await?;
                if lost.is_none() && segment.last > oldest {
                    lost = Some(segment.name());
                }
            }
            tx.commit().await?;
            batch = self.store.log_segment_batch(&row.cluster, timeline, Some(&last)).await?;
        }

        let new: Vec<usize> = (0..is_known.len()).filter(|position| !is_known[*position]).collect();
        for positions in new.chunks(SEGMENTS_PER_TRANSACTION) {
            let mut tx = self.store.begin().await?;
            for &position in positions {
                tx.insert_log_segment(&row.cluster, &row.vault, &listing.segment(timeline, position)).await?;
            }
            tx.commit().await?;
        }

        if let Some(name) = lost {
            let problem = format!("The log segment {name} is missing from backup storage.");
            self.exclude_segments(&row.cluster, &[], false, problem).await?;
        }
        Ok(())
    }

    /// Moves the recorder's position to the end of the stored log. If recording resumed at an earlier revision, one
    /// timeline could mix revisions from before and after a restore.
    async fn recover_position(&self, row: &ContinuousBackupRow, storage: Storage) -> Result<(), CoreError> {
        let snapshots = self.store.base_snapshots(&row.cluster).await?;
        let newest = snapshots.into_iter().rfind(Snapshot::is_good).filter(|snapshot| snapshot.vault == row.vault);
        let Some((base, snapshot)) = newest.as_ref().and_then(BaseSnapshot::of).zip(newest) else { return Ok(()) };
        let last = self.store.last_log_segment(&row.cluster, &base.timeline).await?;
        let end = last.as_ref().map_or(0, |segment| segment.last);
        let stored = self.recorder_status(&row.cluster).state.position;
        if stored.is_some_and(|stored| stored.timeline == base.timeline && stored.revision >= end) {
            return Ok(());
        }
        let BaseSnapshot { timeline, revision, at, .. } = base;
        let start =
            RecorderPosition { timeline, etcd_cluster: snapshot.etcd_cluster, revision, digest: Vec::new(), at };
        let position = match last {
            None => start,
            Some(info) => {
                let segment = match read_segment(storage, info.name()).await {
                    Err(error) if error.is_transient() => return Err(storage_error_to_problem(error)),
                    read => read.ok().and_then(|file| Segment::from_file(&file).ok()),
                };
                // Without a digest, the timeline continues only if the cluster has no newer revision.
                let digest = segment.and_then(|segment| Some(segment.revisions.last()?.digest())).unwrap_or_default();
                RecorderPosition { revision: info.last, digest, at: info.last_at, ..start }
            }
        };
        let tx = self.store.begin().await?;
        self.commit_recorder_state(tx, &row.cluster, |state| state.set_position(Some(position), false)).await
    }
}
