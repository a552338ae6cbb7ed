//! What becomes of files of keys that the console keeps: listed, taken away as files, dropped, bounded. Invariant: values of masked
//! keys leave only when that was asked for, and an audit row stands before the first byte leaves; what an unfinished operation
//! needs stays; what is kept for a cluster stays within a bound, and uploaded files make room before anything is refused.

use super::rules::may_access_key;
use crate::{
    audit::AuditDraft,
    error::CoreError,
    keys::Keys,
    permit::{Permit, act},
};
use quorate_domain::{
    Action, ClusterId, KeyFileId, Problem, ProblemKind,
    json_u64::JsonU64,
    keys::{KeyFile, KeySettings},
    plural::pluralize,
};
use quorate_keys::{
    bulk::{self, PartWriter},
    files::KeyRecord,
};
use quorate_store::{StoredKeyFile, Tx};
use secrecy::ExposeSecret;
use std::io;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

const MAX_LISTED_FILES: u32 = 200;
/// Parts that are made before somebody takes them.
const BUFFERED_PARTS: usize = 2;

/// A kept file on its way out, as NDJSON.
pub struct KeyFileDownload {
    /// What is kept of it.
    pub file: KeyFile,
    /// Keys in what is sent.
    pub keys: JsonU64,
    /// Keys that are not in it: their values are masked, or their reader may not read them.
    pub omitted: JsonU64,
    /// Its parts in order. After an error the file is not whole.
    pub parts: ReceiverStream<io::Result<Vec<u8>>>,
}

/// Which records of a file somebody gets.
struct RecordFilter {
    permit: Permit<act::ReadValues>,
    cluster: ClusterId,
    settings: KeySettings,
    reveal: bool,
}

impl RecordFilter {
    fn is_masked(&self, record: &KeyRecord) -> bool {
        self.settings.masks(record.key.as_bytes())
    }

    fn includes(&self, record: &KeyRecord) -> bool {
        may_access_key(self.permit.actor(), Action::ReadValues, &self.cluster, record.key.as_bytes())
            && (self.reveal || !self.is_masked(record))
    }
}

impl Keys {
    /// The files that are kept for the permit's cluster, newest first.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn key_files(&self, permit: &Permit<act::WriteKeys>) -> Result<Vec<KeyFile>, CoreError> {
        Ok(self.store.key_files(permit.cluster()?, self.clock.now(), MAX_LISTED_FILES).await?)
    }

    /// Begins to write a kept file; the rest is written as it is taken. With `reveal` it has the values of masked keys, too.
    ///
    /// # Errors
    /// `NotFound` for a file of another cluster or one that is not kept any more; the storage failed.
    pub async fn download_key_file(
        &self,
        permit: &Permit<act::ReadValues>,
        id: &KeyFileId,
        reveal: bool,
    ) -> Result<KeyFileDownload, CoreError> {
        let cluster = permit.cluster()?;
        let stored = self.key_file_of(cluster, id).await?;
        let settings = self.key_settings_of(cluster).await?;
        let filter = RecordFilter { permit: permit.clone(), cluster: cluster.clone(), settings, reveal };
        let (mut keys, mut has_masked) = (0, false);
        for number in 0..stored.parts {
            for record in self.key_file_records(id, number).await?.iter().filter(|record| filter.includes(record)) {
                keys += 1;
                has_masked |= filter.is_masked(record);
            }
        }
        let name = self.clusters.record_of(cluster).await?.name;
        let masked_note = if has_masked { ", with masked values" } else { "" };
        let draft = AuditDraft::by(permit.actor(), "key.download", &name);
        self.audit.record(draft.detail(&format!("{id}: {}{masked_note}", pluralize(keys, "key")))).await?;
        let (parts, receiver) = mpsc::channel(BUFFERED_PARTS);
        let (service, file, number) = (self.clone(), id.clone(), stored.parts);
        let stop = self.stop.clone();
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.send_parts(&file, number, &filter, &parts).await {
                // Whoever takes the file may be gone; nobody else needs to know.
                let _ = parts.send(Err(error)).await;
            }
        }));
        let omitted = JsonU64(stored.file.keys.0.saturating_sub(keys));
        Ok(KeyFileDownload { file: stored.file, keys: JsonU64(keys), omitted, parts: ReceiverStream::new(receiver) })
    }

    async fn send_parts(
        &self,
        id: &KeyFileId,
        count: u32,
        filter: &RecordFilter,
        parts: &mpsc::Sender<io::Result<Vec<u8>>>,
    ) -> io::Result<()> {
        for number in 0..count {
            let records = self.key_file_records(id, number).await.map_err(io::Error::other)?;
            let mut writer = PartWriter::new().map_err(io::Error::other)?;
            // Where a record stood in another file is of no use in this one.
            for record in records.into_iter().filter(|record| filter.includes(record)) {
                let full_part = writer.write_record(&KeyRecord { line: None, ..record }).map_err(io::Error::other)?;
                if let Some(part) = full_part
                    && parts.send(Ok(part.into_bytes())).await.is_err()
                {
                    return Ok(());
                }
            }
            if let Some(part) = writer.take_last_part()
                && parts.send(Ok(part.into_bytes())).await.is_err()
            {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Drops a kept file before its time is over.
    ///
    /// # Errors
    /// `NotFound`; `Forbidden` when it has keys that the permit's actor may not write; `Conflict` while an unfinished operation
    /// needs it.
    pub async fn delete_key_file(&self, permit: &Permit<act::WriteKeys>, id: &KeyFileId) -> Result<(), CoreError> {
        let cluster = permit.cluster()?;
        let stored = self.key_file_of(cluster, id).await?;
        self.check_file_writable(permit.actor(), cluster, id).await?;
        let name = self.clusters.record_of(cluster).await?.name;
        let mut tx = self.store.begin().await?;
        if tx.key_file_is_needed(id).await? {
            tx.rollback().await?;
            return Err(Problem::new(ProblemKind::Conflict, "An unfinished operation needs this file")
                .with_detail("Wait for the operation to finish or roll it back, then delete the file.")
                .into());
        }
        tx.delete_key_file(id).await?;
        let draft = AuditDraft::by(permit.actor(), "key.drop_file", &name);
        let detail = format!("{id}: {}, {}", pluralize(stored.file.keys.0, "key"), stored.file.origin);
        draft.detail(&detail).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Makes room for `bytes` more of the cluster's kept files: the oldest uploaded ones go. The files of the operation `by` are not
    /// counted.
    ///
    /// # Errors
    /// `Conflict` when what must stay leaves no room; then nothing was dropped.
    pub(crate) async fn free_key_file_space(
        &self,
        tx: &mut Tx,
        cluster: &ClusterId,
        operation: &str,
        bytes: u64,
    ) -> Result<(), CoreError> {
        let limit = self.config.key_files_bytes;
        let shortfall = tx.evict_key_files(cluster, operation, (bytes.max(1), limit), self.clock.now()).await?;
        if shortfall == 0 {
            return Ok(());
        }
        let title = format!("The key files of this cluster would exceed the limit of {} MiB", limit >> 20);
        Err(Problem::new(ProblemKind::Conflict, title)
            .with_detail(
                "Files saved by operations are kept until they expire. Delete the files that you no longer need, \
             then retry.",
            )
            .into())
    }

    /// A kept file of this cluster.
    ///
    /// # Errors
    /// `NotFound`.
    pub(crate) async fn key_file_of(&self, cluster: &ClusterId, id: &KeyFileId) -> Result<StoredKeyFile, CoreError> {
        let stored = self.store.key_file(id, self.clock.now()).await?;
        stored.filter(|stored| stored.file.cluster == *cluster).ok_or_else(|| CoreError::not_found("key file", id))
    }

    /// The records of one part of a kept file.
    ///
    /// # Errors
    /// The storage failed, or the part is not what was kept.
    pub(crate) async fn key_file_records(&self, id: &KeyFileId, number: u32) -> Result<Vec<KeyRecord>, CoreError> {
        let part = self.store.key_file_part(id, number).await?;
        bulk::parse_part(part.expose_secret())
            .map_err(|error| CoreError::caused("cannot read a stored key file", error))
    }
}
