//! Collects revisions into segments, and stores and reads segment files.

use super::lease_ttls::LeaseTtls;
use crate::backups::Backups;
use crate::backups::snapshots::{check_budget, locked};
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use bytes::Bytes;
use futures::TryStreamExt;
use quorate_backup_storage::{Vault as Storage, VaultError};
use quorate_domain::backups::snapshots::Vault;
use quorate_domain::{ClusterId, Timestamp, VaultId};
use quorate_etcd::MemberClient;
use quorate_revision_log::{Revision, Segment};
use quorate_rules::backups::continuous::{RecorderPosition, SegmentInfo};
use std::mem;
use std::time::Duration;
use tokio::time::timeout;

const MAX_SEGMENT_BYTES: usize = 8 << 20;
const STORAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// Extends the timeout for a large segment, which would otherwise fail on each attempt.
const MIN_UPLOAD_BYTES_PER_SECOND: u64 = 256 << 10;

/// Appends revisions to the log of one cluster.
pub(super) struct LogWriter {
    service: Backups,
    cluster: ClusterId,
    vault: VaultId,
    /// The open backup storage, and the settings that it was opened with.
    storage: Option<(Vault, Storage)>,
    /// The last received revision.
    pub position: Option<RecorderPosition>,
    saved_position: Option<RecorderPosition>,
    pending_segment: Segment,
    pending_bytes: usize,
    lease_ttls: LeaseTtls,
    /// A finished segment that is not in the catalog yet. A failed upload is repeated with the same name and content.
    finished_segment: Option<(SegmentInfo, Bytes)>,
}

#[quorate_macros::boxed_futures]
impl LogWriter {
    pub fn new(service: Backups, cluster: ClusterId, vault: VaultId) -> Self {
        let position = service.recorder_status(&cluster).state.position;
        Self {
            service,
            cluster,
            vault,
            storage: None,
            saved_position: position.clone(),
            position,
            pending_segment: Segment::default(),
            pending_bytes: 0,
            lease_ttls: LeaseTtls::default(),
            finished_segment: None,
        }
    }

    /// Adds the next revision, which must directly follow the last received one.
    pub async fn push(&mut self, mut revision: Revision, client: &MemberClient) -> Result<(), CoreError> {
        // Receipt times never decrease, even if the clock is set back.
        let at = self.service.now().max(self.position.as_ref().map_or(Timestamp(0), |position| position.at));
        // The catalog counts changes per minute, so a segment ends with its minute.
        let new_minute =
            self.pending_segment.revisions.first().is_some_and(|first| first.received_at / 60_000 != at.0 / 60_000);
        if new_minute || self.pending_bytes >= MAX_SEGMENT_BYTES {
            self.flush().await?;
        }
        let Some(position) = &mut self.position else { return Err(CoreError::internal("the log has no timeline")) };
        let previous_digest = mem::replace(&mut position.digest, revision.digest());
        (position.revision, position.at, revision.received_at) = (revision.number, at, at.0);
        if self.pending_segment.revisions.is_empty() {
            (self.pending_segment.timeline, self.pending_segment.previous_digest) =
                (position.timeline.to_string(), previous_digest);
        }

        for event in &revision.events {
            self.pending_bytes += event.key_value.len();
            if let Some(lease) = event.lease() {
                self.lease_ttls.add(lease, client).await;
            }
        }
        self.pending_segment.revisions.push(revision);
        Ok(())
    }

    /// Stores all received revisions and the position. Writes nothing if neither has changed.
    pub async fn flush(&mut self) -> Result<(), CoreError> {
        if self.position == self.saved_position {
            return Ok(());
        }
        self.finish_pending_segment().await;
        let stored = match self.finished_segment.clone() {
            Some((info, file)) => Some(self.upload(info, file).await?),
            None => None,
        };
        let mut tx = self.service.store.begin().await?;
        if let Some(info) = &stored {
            tx.insert_log_segment(&self.cluster, &self.vault, info).await?;
        }
        let position = self.position.clone();
        self.service.commit_recorder_state(tx, &self.cluster, |state| state.position = position).await?;
        (self.saved_position, self.finished_segment) = (self.position.clone(), None);
        Ok(())
    }

    async fn finish_pending_segment(&mut self) {
        self.pending_segment.lease_ttls = mem::take(&mut self.lease_ttls).finish(&self.service, &self.cluster).await;
        let segment = mem::take(&mut self.pending_segment);
        self.pending_bytes = 0;
        let (Some(first), Some(last), Some(position)) =
            (segment.revisions.first(), segment.revisions.last(), &self.position)
        else {
            return;
        };
        let count = |deleted: bool| {
            let events = segment.revisions.iter().flat_map(|revision| &revision.events);
            events.filter(|event| event.deleted == deleted).count() as u64
        };
        let info = SegmentInfo {
            timeline: position.timeline.clone(),
            first: first.number,
            last: last.number,
            first_at: Timestamp(first.received_at),
            last_at: Timestamp(last.received_at),
            puts: count(false),
            deletes: count(true),
            encrypted: false,
            bytes: 0,
        };
        self.finished_segment = Some((info, Bytes::from(segment.to_file())));
    }

    async fn upload(&mut self, mut info: SegmentInfo, file: Bytes) -> Result<SegmentInfo, CoreError> {
        let bytes = file.len() as u64;
        self.service.make_room_for_segment(&self.cluster, bytes).await?;
        let row = self.service.free_space_for_segment(&self.cluster, &self.vault, bytes).await?;
        check_budget(&row.vault, bytes)?;
        // After an error, the storage is opened again, because its credentials may have been replaced.
        let storage = match self.storage.take() {
            Some((old, storage)) if old.location == row.vault.location && old.recipient == row.vault.recipient => {
                storage
            }
            _ => self.service.open_storage(&row).await?,
        };
        info.encrypted = storage.encrypts();
        let name = info.name();
        let limit = STORAGE_TIMEOUT + Duration::from_secs(bytes / MIN_UPLOAD_BYTES_PER_SECOND);
        let written = timeout(limit, self.service.write_segment(&row.vault, &storage, &name, file)).await;
        info.bytes =
            written.map_err(|_| CoreError::conflict(format!("Cannot write {name}: the request timed out")))??;
        self.storage = Some((row.vault, storage));
        Ok(info)
    }
}

pub(super) async fn read_segment(storage: Storage, name: String) -> Result<Vec<u8>, VaultError> {
    let (mut chunks, mut file) = (storage.read_decrypted(&name).await?, Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        file.extend_from_slice(&chunk);
    }
    Ok(file)
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns the size of the stored file.
    async fn write_segment(&self, vault: &Vault, storage: &Storage, name: &str, file: Bytes) -> Result<u64, CoreError> {
        self.require_available_vault(vault, storage).await?;
        storage.put_bytes(name, file).await.map_err(storage_error_to_problem)
    }

    /// Removes segments from the windows and reports `problem`. A new base snapshot makes later revisions restorable.
    pub(super) async fn exclude_segments(
        &self,
        cluster: &ClusterId,
        segments: &[SegmentInfo],
        is_inconsistent: bool,
        problem: String,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        for segment in segments {
            tx.exclude_log_segment(cluster, segment, is_inconsistent).await?;
        }
        self.commit_recorder_state(tx, cluster, |state| state.verification_problem = problem).await?;
        self.request_base_if_log_end_not_restorable(cluster).await
    }

    /// Requests a base snapshot if the last stored revision is not in any restorable window.
    pub(super) async fn request_base_if_log_end_not_restorable(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let Some(position) = self.recorder_status(cluster).state.position else { return Ok(()) };
        let windows = self.restore_windows(cluster).await?;
        let covered = windows
            .iter()
            .any(|window| window.timeline == position.timeline && window.to_revision.0 >= position.revision);
        locked(&self.shared(cluster).status).needs_base = !covered;
        Ok(())
    }
}
