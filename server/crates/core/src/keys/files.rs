//! Stores key exports: uploads, and backups of keys that are about to be deleted.
//!
//! A stored file is complete and encrypted. One invalid line rejects the whole upload, and the error gives its line
//! number. Each uploaded record keeps its line number. `stored_files` lists, downloads and deletes the files, and
//! `preview` shows what an import would change.

use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use futures::{Stream, StreamExt};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ImportOptions, Key, KeyFile, MAX_FILE_BYTES, MAX_FILE_KEYS, ParseReport};
use quorate_domain::operations::format_thousands;
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, KeyFileId, Problem, ProblemKind};
use quorate_keys::bulk::{self, NdjsonPartWriter};
use quorate_keys::files::{ExportError, KeyRecord, read};
use quorate_store::UPLOADED_ORIGIN;
use secrecy::SecretString;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::io::{self, Read};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const KEY_FILE_RETENTION_MILLIS: i64 = 7 * 24 * 60 * 60 * 1000;
const UNFINISHED_RETENTION_MILLIS: i64 = 60 * 60 * 1000;
const CHANNEL_CAPACITY: usize = 4;
const MAX_NAME_CHARS: usize = 120;

#[quorate_macros::boxed_futures]
impl Keys {
    /// Parses an upload and stores its records for the permit's cluster.
    ///
    /// Fails with `Invalid` at `file` for an invalid line or an ambiguous file, and with `Conflict` if the cluster's files would exceed
    /// their size limit.
    pub async fn store_key_file<B: AsRef<[u8]>, E: std::fmt::Display>(
        &self,
        permit: &Permit<act::WriteKeys>,
        name: &str,
        options: ImportOptions,
        body: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<KeyFile, CoreError> {
        let cluster = permit.cluster()?;
        let object = self.clusters.load_cluster_record(cluster).await?.name;
        let full_name = name.to_owned();
        let name = name.chars().filter(|c| !c.is_control()).take(MAX_NAME_CHARS).collect();
        let file = self.new_key_file(permit.actor(), cluster, name, UPLOADED_ORIGIN.into());
        self.insert_unfinished_key_file(&file).await?;
        let (to_reader, from_body) = mpsc::channel(CHANNEL_CAPACITY);
        let (to_store, parts) = mpsc::channel(CHANNEL_CAPACITY);
        let parse_task = tokio::task::spawn_blocking(move || {
            parse_upload(BodyReader::new(from_body), &full_name, options, MAX_FILE_KEYS, &to_store)
        });
        let (upload_result, store_result, summary) =
            tokio::join!(forward_body(body, to_reader), self.store_parts(&file.id, parts), parse_task);
        let summary = summary.map_err(|error| CoreError::internal_with_source("cannot read a key file", error));
        let result = store_result
            .and_then(|parts| upload_result.and(summary?.map_err(Into::into)).map(|summary| (parts, summary)));
        let (parts, summary) = match result {
            Ok(result) => result,
            Err(error) => return self.discard_key_file(&file.id, error).await,
        };
        let draft = AuditDraft::by(permit.actor(), "key.upload", &object);
        let draft = draft.detail(&format!("{}: {}", file.id, pluralize(summary.keys, "key")));
        self.finish_key_file(file, parts, summary, draft).await
    }

    pub(super) fn new_key_file(&self, actor: &Actor, cluster: &ClusterId, name: String, reason: String) -> KeyFile {
        let now = self.clock.now();
        KeyFile {
            id: KeyFileId::from_random(self.random()),
            cluster: cluster.clone(),
            name,
            bytes: JsonU64(0),
            keys: JsonU64(0),
            at: now,
            actor: actor.label(),
            origin: reason,
            until: now.plus_millis(UNFINISHED_RETENTION_MILLIS),
            parsed: None,
        }
    }

    /// Saves the current values of `keys` in `file`, so that a user who may write them can restore them after they are
    /// deleted. Later writes are not included.
    ///
    /// `draft` is the audit record of the deletion, and is committed once the file is complete. On failure, nothing is
    /// stored; `Conflict` means that the size limit would be exceeded.
    pub(super) async fn back_up_values(
        &self,
        file: KeyFile,
        keys: &[Vec<u8>],
        draft: AuditDraft,
    ) -> Result<KeyFile, CoreError> {
        self.insert_unfinished_key_file(&file).await?;
        let (to_store, parts) = mpsc::channel(CHANNEL_CAPACITY);
        let read_task = self.read_values_into_parts(&file.cluster, keys, to_store);
        let (summary, store_result) = tokio::join!(read_task, self.store_parts(&file.id, parts));
        match store_result.and_then(|parts| summary.map(|summary| (parts, summary))) {
            Ok((parts, summary)) => self.finish_key_file(file, parts, summary, draft).await,
            Err(error) => self.discard_key_file(&file.id, error).await,
        }
    }

    /// Reads the current values of `keys` and sends them to `parts`.
    async fn read_values_into_parts(
        &self,
        cluster: &ClusterId,
        keys: &[Vec<u8>],
        parts: mpsc::Sender<String>,
    ) -> Result<FileSummary, CoreError> {
        let write_error = |error: ExportError| CoreError::internal_with_source("cannot write keys to a file", error);
        let mut writer = NdjsonPartWriter::new().map_err(write_error)?;
        for batch in keys.chunks(bulk::BATCH_KEYS) {
            let records: Vec<KeyRecord> =
                batch.iter().map(|key| KeyRecord { key: Key(key.clone()), ..KeyRecord::default() }).collect();
            let request = async |client| bulk::read_existing(&client, &records, REQUEST_TIMEOUT).await;
            let existing = self.read_with_failover(cluster, request).await?;
            for pair in existing.into_values() {
                let part = writer.write_record(&KeyRecord::from(pair)).map_err(write_error)?;
                if let Some(part) = part
                    && parts.send(part).await.is_err()
                {
                    // The receiver failed and reports its own error.
                    return Ok(FileSummary::default());
                }
            }
            // The size limit is exceeded. `finish_key_file` reports the error.
            if writer.bytes() > self.config.max_key_file_bytes_per_cluster {
                break;
            }
        }
        if let Some(part) = writer.take_last_part() {
            let _ = parts.send(part).await;
        }
        Ok(FileSummary { bytes: writer.bytes(), keys: writer.keys(), prefix: writer.prefix(), parsed: None })
    }

    /// Creates the file's row. The row expires after an hour unless the file is finished.
    async fn insert_unfinished_key_file(&self, file: &KeyFile) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        // Fail before the upload if there is no free space at all.
        self.free_key_file_space(&mut tx, &file.cluster, "", 0).await?;
        tx.insert_unfinished_key_file(file).await?;
        Ok(tx.commit().await?)
    }

    /// Marks the file as complete and writes its audit record, in one transaction.
    async fn finish_key_file(
        &self,
        mut file: KeyFile,
        parts: u32,
        summary: FileSummary,
        draft: AuditDraft,
    ) -> Result<KeyFile, CoreError> {
        let FileSummary { bytes, keys, prefix, parsed } = summary;
        (file.bytes, file.keys, file.until) =
            (JsonU64(bytes), JsonU64(keys), file.at.plus_millis(KEY_FILE_RETENTION_MILLIS));
        let mut tx = self.store.begin().await?;
        if let Err(error) = self.free_key_file_space(&mut tx, &file.cluster, "", bytes).await {
            tx.rollback().await?;
            return self.discard_key_file(&file.id, error).await;
        }
        tx.finish_key_file(&file.id, parts, (bytes, keys), &prefix, file.until).await?;
        if let Some(report) = &parsed {
            tx.set_key_file_report(&file.id, report).await?;
        }
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(KeyFile { parsed, ..file })
    }

    pub(super) async fn discard_key_file(&self, id: &KeyFileId, error: CoreError) -> Result<KeyFile, CoreError> {
        let mut tx = self.store.begin().await?;
        tx.delete_key_file(id).await?;
        tx.commit().await?;
        Err(error)
    }

    async fn store_parts(&self, id: &KeyFileId, mut parts: mpsc::Receiver<String>) -> Result<u32, CoreError> {
        let mut number = 0;
        while let Some(part) = parts.recv().await {
            let mut tx = self.store.begin().await?;
            tx.insert_key_file_part(id, number, &SecretString::from(part)).await?;
            tx.commit().await?;
            number += 1;
        }
        Ok(number)
    }
}

/// Forwards the chunks of a request body. If the upload fails, sends an error, so that the reader does not treat it as
/// end of file.
async fn forward_body<B: AsRef<[u8]>, E: std::fmt::Display>(
    mut body: impl Stream<Item = Result<B, E>> + Unpin,
    sender: mpsc::Sender<io::Result<Vec<u8>>>,
) -> Result<(), CoreError> {
    let mut bytes = 0u64;
    let problem = loop {
        match timeout(CHUNK_TIMEOUT, body.next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(Ok(chunk))) => {
                bytes = bytes.saturating_add(chunk.as_ref().len() as u64);
                if bytes > MAX_FILE_BYTES {
                    break Problem::field("file", format!("The file is larger than {} MiB", MAX_FILE_BYTES >> 20));
                }
                // The reader stops at the first parse error, and reports that error itself.
                if sender.send(Ok(chunk.as_ref().to_vec())).await.is_err() {
                    return Ok(());
                }
            }
            Ok(Some(Err(_))) | Err(_) => {
                break Problem::new(ProblemKind::Invalid, "The upload was interrupted; upload the file again");
            }
        }
    };
    let _ = sender.send(Err(io::ErrorKind::UnexpectedEof.into())).await;
    Err(problem.into())
}

#[derive(Default)]
struct FileSummary {
    bytes: u64,
    keys: u64,
    /// The longest common prefix of all keys.
    prefix: Key,
    parsed: Option<ParseReport>,
}

/// Parses an upload with at most `key_limit` keys and sends its records to `parts`. Errors never quote a key, which can
/// be a secret if the file was parsed in the wrong format.
fn parse_upload(
    input: impl Read,
    name: &str,
    options: ImportOptions,
    key_limit: usize,
    parts: &mpsc::Sender<String>,
) -> Result<FileSummary, Problem> {
    let file_problem = |message: String| Problem::field("file", message);
    let mut writer = NdjsonPartWriter::new().map_err(|error| file_problem(error.to_string()))?;
    let mut first_line_by_key_hash: HashMap<[u8; 12], u32> = HashMap::new();
    let report = read(input, name, options, |record| {
        if first_line_by_key_hash.len() == key_limit {
            return Err(format!("a file can have at most {} keys. Split it.", format_thousands(key_limit as u64)));
        }
        let line = u32::try_from(record.line.unwrap_or_default().0).unwrap_or(u32::MAX);
        if let Some(first) = first_line_by_key_hash.insert(short_key_hash(&record.key), line) {
            return Err(format!("duplicate of the key on line {first}. Remove one of them."));
        }
        match writer.write_record(&record).map_err(|error| error.to_string())? {
            // The receiver closes only after a storage error, which the caller reports instead.
            Some(part) => parts.blocking_send(part).map_err(|error| error.to_string()),
            None => Ok(()),
        }
    });
    let parsed = Some(report.map_err(|error| file_problem(error.to_string()).with_readings(error.readings))?);
    if let Some(part) = writer.take_last_part() {
        let _ = parts.blocking_send(part);
    }
    if writer.keys() == 0 {
        return Err(file_problem("The file contains no keys".into()));
    }
    Ok(FileSummary { bytes: writer.bytes(), keys: writer.keys(), prefix: writer.prefix(), parsed })
}

/// Returns a short hash of a key for duplicate detection. At 96 bits, a collision within one file is negligible.
fn short_key_hash(key: &Key) -> [u8; 12] {
    let mut truncated = [0; 12];
    truncated.copy_from_slice(&Sha256::digest(key.as_bytes())[..12]);
    truncated
}

/// Adapts a channel of body chunks to a blocking `Read`.
struct BodyReader {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    current: io::Cursor<Vec<u8>>,
}

impl BodyReader {
    fn new(chunks: mpsc::Receiver<io::Result<Vec<u8>>>) -> Self {
        Self { chunks, current: io::Cursor::default() }
    }
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.current.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            match self.chunks.blocking_recv() {
                Some(chunk) => self.current = io::Cursor::new(chunk?),
                None => return Ok(0),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `file` with a limit of two keys and returns the number of keys.
    fn parsed_key_count(file: &str) -> Result<u64, Problem> {
        let (to_store, _parts) = mpsc::channel(1);
        parse_upload(file.as_bytes(), "", ImportOptions::default(), 2, &to_store).map(|summary| summary.keys)
    }

    #[test]
    fn key_file_over_the_key_limit_is_rejected_with_the_position_of_the_first_excess_record() {
        let record = |key: &str| format!("{{\"key\":\"{key}\",\"value\":\"x\"}}");
        assert_eq!(parsed_key_count(&["a", "b"].map(record).join("\n")), Ok(2));
        let refused =
            |file: String| parsed_key_count(&file).expect_err("too many").message_for("file").map(str::to_owned);
        let message = "a file can have at most 2 keys. Split it.";
        assert_eq!(refused(["a", "b", "c"].map(record).join("\n")), Some(format!("Line 3: {message}")));
        let document = format!("[{}]", ["a", "b", "c"].map(record).join(","));
        assert_eq!(refused(document), Some(format!("Line 1: record 3: {message}")));
    }
}
