//! Keeps the writes that excluded members took beside a recovered cluster. The finding `split_brain` lasts while such a
//! snapshot is protected.

use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, StoragePurpose};
use quorate_domain::json_u64::JsonU64;
use quorate_operations::plan::effect::FencedData;
use std::fs::File;

#[quorate_macros::boxed_futures]
impl Backups {
    /// Stores a fenced member's database, unless a snapshot from the same recovery already has its revisions.
    pub(crate) async fn save_fenced_database(
        &self,
        data: &FencedData,
        revisions: JsonU64,
        file: File,
    ) -> Result<Snapshot, CoreError> {
        // The hosts of a site return together.
        let _turn = self.snapshots.saving_fenced.lock().await;
        let saved_revisions = |snapshot: &Snapshot| match &snapshot.origin {
            SnapshotOrigin::Fenced { recovery, revisions } if *recovery == data.recovery => Some(*revisions),
            _ => None,
        };
        let mut earlier = self.store.fenced_snapshots().await?;
        earlier.retain(|snapshot| saved_revisions(snapshot).is_some());
        if let Some(snapshot) = earlier.iter().find(|snapshot| saved_revisions(snapshot) >= Some(revisions)) {
            return Ok(snapshot.clone());
        }

        let cluster = self.clusters.load_cluster_record(&data.cluster).await?;
        let destinations = self.destinations(None, Some(&cluster.id), StoragePurpose::SafetySnapshot).await?;
        let started_by = (CONSOLE_ACTOR.into(), SnapshotOrigin::Fenced { recovery: data.recovery.clone(), revisions });
        let describe = |record: Snapshot| {
            let record = Snapshot {
                roles_of: Some(cluster.id.clone()),
                member: data.member.clone(),
                version: Some(cluster.version),
                protected: true,
                ..record
            };
            (AuditDraft::by_console("snapshot.take", &record.name).detail(data.recovery.as_str()), record)
        };
        let snapshot = self.store_file(destinations, &cluster.name, started_by, file, describe).await?;

        let mut tx = self.store.begin().await?;
        for superseded in earlier {
            tx.protect_snapshot(&superseded.id, false).await?;
        }
        tx.commit().await?;
        Ok(snapshot)
    }
}
