//! Encrypts the earlier log segments in the data directory, in the same order as `snapshots::conversion`.

use super::segments::read_segment;
use crate::backups::Backups;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use bytes::Bytes;
use quorate_backup_storage::{ContentKind, Vault as Storage, VaultEntry, VaultError};
use quorate_domain::VaultId;
use quorate_rules::backups::continuous::SegmentInfo;
use std::convert::Infallible;
use tokio::time::Instant;

#[quorate_macros::boxed_futures]
impl Backups {
    /// Starts no conversion after `deadline`. Only a segment that the catalog lists is converted.
    pub(crate) async fn encrypt_earlier_segments(
        &self,
        vault: &VaultId,
        storage: &Storage,
        deadline: Instant,
    ) -> Result<(), CoreError> {
        let add = |found: &mut Vec<SegmentInfo>, file: VaultEntry| {
            found.extend(SegmentInfo::parse(&file.name, file.bytes).filter(|segment| !segment.encrypted));
        };
        let originals = storage.fold_files::<Vec<SegmentInfo>>(add).await.map_err(storage_error_to_problem)?;

        for original in originals {
            if Instant::now() > deadline {
                break;
            }
            let Some(cluster) = self.store.log_segment_owner(vault, &original).await? else { continue };
            let shared = self.shared(&cluster);
            let _no_deletions = shared.retention.lock().await;
            match write_copy(storage, &original).await {
                // Retention has deleted the segment since the listing.
                Err(VaultError::NotFound { .. }) => continue,
                result => result.map_err(storage_error_to_problem)?,
            }

            let mut tx = self.store.begin().await?;
            tx.mark_log_segment_encrypted(&cluster, &original).await?;
            tx.commit().await?;
            // Later readers open the copy.
            drop(shared.files.write().await);
            storage.delete(&original.name()).await.map_err(storage_error_to_problem)?;
        }
        Ok(())
    }
}

/// Keeps the copy of an interrupted conversion if it is correct, because the catalog can already refer to it.
async fn write_copy(storage: &Storage, original: &SegmentInfo) -> Result<(), VaultError> {
    let content = read_segment(storage.clone(), original.name()).await?;
    let name = SegmentInfo { encrypted: true, ..original.clone() }.name();
    if read_segment(storage.clone(), name.clone()).await.is_ok_and(|copy| copy == content) {
        return Ok(());
    }

    storage.delete(&name).await?;
    let bytes = Some(content.len() as u64);
    let source = futures::stream::iter([Ok::<_, Infallible>(Bytes::from(content))]);
    let written = storage.put(&name, ContentKind::Other, bytes, source).await?;
    storage.verify(&name, &written.sha256).await.map(drop)
}
