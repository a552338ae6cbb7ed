//! Stores, shows and releases the retention holds on snapshots with the last copy of a folder. `rules` has the rule.

use crate::Actor;
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::snapshots::{FolderCounts, RetentionHold, Snapshot, SnapshotState};
use quorate_domain::keys::Key;
use quorate_domain::{Action, ClusterId, SnapshotId};
use quorate_rules::backups::snapshots::{Keep, SnapshotFolders, kept_snapshots, update_retention_holds};
use quorate_store::{SnapshotFilter, Tx};
use std::collections::BTreeMap;

#[quorate_macros::boxed_futures]
impl Backups {
    /// Stores a snapshot's counts and the holds that follow from them. Returns the snapshots whose hold has changed.
    pub(crate) async fn record_folders(
        &self,
        tx: &mut Tx,
        snapshot: &Snapshot,
        counts: &FolderCounts,
    ) -> Result<Vec<SnapshotId>, CoreError> {
        // Only this transaction can write, so the read is current.
        if self.store.snapshot_folders(&snapshot.id).await?.is_some() {
            return Ok(Vec::new());
        }
        tx.set_snapshot_folders(&snapshot.id, &SnapshotFolders::new(counts.clone())).await?;

        let Some(cluster) = &snapshot.cluster else { return Ok(Vec::new()) };
        let before = tx.counted_snapshots(cluster, &snapshot.id).await?;
        let Some(index) = before.iter().position(|row| row.id == snapshot.id) else { return Ok(Vec::new()) };
        let mut history = before.clone();
        update_retention_holds(&mut history, index);

        let mut changed = Vec::new();
        for (row, old) in history.into_iter().zip(before) {
            if row != old {
                tx.set_snapshot_folders(&row.id, &row.folders).await?;
                changed.push(row.id);
            }
        }
        Ok(changed)
    }

    pub(crate) async fn kept_snapshots(&self, cluster: &ClusterId) -> Result<BTreeMap<SnapshotId, Keep>, CoreError> {
        // Counts and holds commit together, so in this order no snapshot appears as counted without its hold.
        let counted = self.store.counted_snapshot_ids(cluster).await?;
        let filter =
            SnapshotFilter { cluster: Some(cluster.clone()), state: Some(SnapshotState::Good), ..Default::default() };
        Ok(kept_snapshots(&self.store.snapshots(&filter, u32::MAX).await?, &counted, self.now()))
    }

    /// Returns those of a cluster's `expired` snapshots that retention may delete.
    pub(crate) async fn without_kept(
        &self,
        cluster: &ClusterId,
        mut expired: Vec<Snapshot>,
    ) -> Result<Vec<Snapshot>, CoreError> {
        if expired.is_empty() {
            return Ok(expired);
        }

        let kept = self.kept_snapshots(cluster).await?;
        for row in expired.iter().rev() {
            // A snapshot that an earlier release or another console has verified is counted only on demand.
            if let Some(Keep::Uncounted(Some(awaited))) = kept.get(&row.id) {
                self.queue_content_check(awaited);
            }
        }
        expired.retain(|row| !kept.contains_key(&row.id));
        Ok(expired)
    }

    /// Adds the name of the held folder, if `actor` may see it.
    pub(super) async fn shown_to(&self, actor: &Actor, mut row: Snapshot) -> Result<Snapshot, CoreError> {
        let is_held = row.active_retention_hold(self.now()).is_some();
        row.hold = None;
        if is_held && let Some(cluster) = &row.cluster {
            let is_visible = |folder: &Key| actor.rights.allows_key(Action::ViewKeys, cluster, folder.as_bytes());
            let hold = self.store.snapshot_folders(&row.id).await?.and_then(|folders| folders.retention_hold());
            row.hold = hold.map(|hold| RetentionHold { folder: hold.folder.filter(is_visible), ..hold });
        }
        Ok(row)
    }

    /// Ends a snapshot's retention hold. The next run of retention may delete the snapshot.
    pub async fn release_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        let mut tx = self.store.begin().await?;
        let row = self.load_permitted_snapshot(permit, id).await?;
        let (Some(hold), Some(mut folders)) = (&row.hold, self.store.snapshot_folders(id).await?) else {
            return Err(CoreError::conflict(format!("{} has no retention hold", row.name)));
        };

        folders.release();
        tx.set_snapshot_folders(id, &folders).await?;
        let draft = AuditDraft::by(permit.actor(), "snapshot.release", &row.name).detail(&hold.reason());
        draft.write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.publish_snapshot(id).await
    }
}
