//! A file on its way into a vault. Invariant: it has no name there before all its digests are right, and memory is bounded by a few
//! batches. Receiving, hashing and writing are three threads that overlap: etcdctl does one after the other.

use crate::{
    checksums::{ContentKind, StreamSummary, StreamVerifier},
    encryption::EncryptingWriter,
    error::{VaultError, wrapped_vault_error},
    sink::Sink,
};
use age::x25519::Recipient;
use bytes::Bytes;
use quorate_domain::version::Version;
use std::{mem, sync::Arc};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, spawn_blocking},
};

/// Threads are woken once for so many bytes; etcd's chunks are 32 KiB.
const BATCH_BYTES: usize = 1024 * 1024;
/// So many batches wait at each thread.
const QUEUE_DEPTH: usize = 4;

type Batch = Arc<Vec<Bytes>>;

/// What the writing thread is told. When nothing more can come, it leaves nothing behind.
enum WriteCommand {
    Write(Batch),
    Commit,
}

/// What is in the vault now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSummary {
    /// Bytes of the content, with etcd's digest where it has one.
    pub bytes: u64,
    /// SHA-256 of the content in hex.
    pub sha256: String,
    /// Whether etcd's own digest was there and right; none if it is missing.
    pub etcd_checksum_valid: Option<bool>,
    /// The revision that a database shows, as its own pages tell; none where they do not, and of what is no database.
    pub revision: Option<u64>,
    /// The line of etcd that a database is of, as its first release: `3.6.0`. None where its pages do not tell, and of what is none.
    pub storage_version: Option<Version>,
    /// The alarms that a database records; none if they could not be read.
    pub alarms: Option<Vec<String>>,
    /// Bytes in the vault: more than those of the content where it is encrypted.
    pub stored_bytes: u64,
}

impl FileSummary {
    pub(crate) fn new(summary: StreamSummary, stored_bytes: u64) -> Self {
        let StreamSummary { bytes, sha256, etcd_checksum_valid, revision, storage_version, alarms } = summary;
        Self { bytes, sha256, etcd_checksum_valid, revision, storage_version, alarms, stored_bytes }
    }
}

/// A file on its way into a vault. Dropped before `finish`, it is given up in the background and leaves nothing.
pub struct Writer {
    name: String,
    batch: Vec<Bytes>,
    batch_bytes: usize,
    bytes: u64,
    commands: mpsc::Sender<WriteCommand>,
    /// Gone once it told why it failed, which is kept in `failed`.
    writing: Option<JoinHandle<Result<u64, VaultError>>>,
    failure: Option<VaultError>,
    to_hash: mpsc::Sender<Batch>,
    hashing: JoinHandle<StreamVerifier>,
    expected_sha256: Option<String>,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer").field("name", &self.name).field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl Writer {
    pub(crate) fn new(name: String, kind: ContentKind, sink: Box<dyn Sink>, recipient: Option<Recipient>) -> Self {
        let (commands, command_receiver) = mpsc::channel(QUEUE_DEPTH);
        let (to_hash, mut batches) = mpsc::channel::<Batch>(QUEUE_DEPTH);
        let owned_name = name.clone();
        let writing = Some(spawn_blocking(move || write(&owned_name, sink, recipient.as_ref(), command_receiver)));
        let hashing = spawn_blocking(move || {
            let mut verifier = StreamVerifier::new(kind);
            while let Some(batch) = batches.blocking_recv() {
                batch.iter().for_each(|chunk| verifier.update(chunk));
            }
            verifier
        });
        Self {
            name,
            batch: Vec::new(),
            batch_bytes: 0,
            bytes: 0,
            commands,
            writing,
            failure: None,
            to_hash,
            hashing,
            expected_sha256: None,
        }
    }

    /// Only content with this SHA-256 becomes visible.
    pub(crate) fn expecting_sha256(self, sha256: &str) -> Self {
        Self { expected_sha256: Some(sha256.to_owned()), ..self }
    }

    /// Bytes of the content that came so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The next chunk, of any length. Waits while the vault is slower than its source. If it is dropped while it waits, the chunk is
    /// taken nevertheless.
    ///
    /// # Errors
    /// When the vault failed; then nothing is left of the file.
    pub async fn write(&mut self, chunk: impl Into<Bytes>) -> Result<(), VaultError> {
        let chunk = chunk.into();
        self.bytes += chunk.len() as u64;
        self.batch_bytes += chunk.len();
        self.batch.push(chunk);
        if self.batch_bytes >= BATCH_BYTES { self.send().await } else { Ok(()) }
    }

    /// Both threads get a batch or none does, wherever this is dropped.
    async fn send(&mut self) -> Result<(), VaultError> {
        let (Ok(write_permit), Ok(hash_permit)) = (self.commands.reserve().await, self.to_hash.reserve().await) else {
            return Err(self.thread_error().await);
        };
        let batch = Arc::new(mem::take(&mut self.batch));
        self.batch_bytes = 0;
        write_permit.send(WriteCommand::Write(Arc::clone(&batch)));
        hash_permit.send(batch);
        Ok(())
    }

    /// Why the writing thread ended before it was told to.
    async fn thread_error(&mut self) -> VaultError {
        if let Some(writing) = self.writing.take() {
            self.failure = writing.await.ok().and_then(Result::err);
        }
        self.failure.clone().unwrap_or_else(|| VaultError::aborted(&self.name))
    }

    /// Judges the digests, makes the file durable, and only then visible under its name. If this is dropped while it waits, the file
    /// can become visible nevertheless, whole.
    ///
    /// # Errors
    /// When the bytes are not what they must be, or the vault failed; then nothing is left of the file.
    pub async fn finish(mut self) -> Result<FileSummary, VaultError> {
        if !self.batch.is_empty() {
            self.send().await?;
        }
        let Self { name, commands, writing: Some(writing), to_hash, hashing, expected_sha256, .. } = self else {
            return Err(self.thread_error().await);
        };
        drop(to_hash);
        let verifier = hashing.await.map_err(|_| VaultError::aborted(&name));
        let verified = verifier.and_then(|verifier| {
            let summary = verifier.finish().map_err(|error| error.for_file(&name))?;
            expected_sha256.map_or(Ok(()), |sha256| summary.verify_sha256(&name, &sha256)).map(|()| summary)
        });
        if verified.is_ok() {
            // A thread that ended already tells why below.
            let _ = commands.send(WriteCommand::Commit).await;
        }
        drop(commands);
        let stored_bytes = writing.await.unwrap_or_else(|_| Err(VaultError::aborted(&name)));
        // Damage is the better reason.
        let summary = verified?;
        Ok(FileSummary::new(summary, stored_bytes?))
    }

    /// Gives the file up and waits until nothing is left of it.
    pub async fn abort(self) {
        let Self { commands, to_hash, writing, .. } = self;
        drop((commands, to_hash));
        if let Some(writing) = writing {
            let _ = writing.await;
        }
    }
}

/// The writing thread.
fn write(
    name: &str,
    sink: Box<dyn Sink>,
    recipient: Option<&Recipient>,
    mut commands: mpsc::Receiver<WriteCommand>,
) -> Result<u64, VaultError> {
    let to_error = |error: std::io::Error| {
        wrapped_vault_error(&error)
            .unwrap_or_else(|| VaultError::Local { path: name.to_owned(), message: error.to_string() })
    };
    let mut writer = EncryptingWriter::new(sink, recipient).map_err(to_error)?;
    while let Some(command) = commands.blocking_recv() {
        match command {
            WriteCommand::Write(batch) => {
                batch.iter().try_for_each(|chunk| writer.write_all(chunk)).map_err(to_error)?
            }
            WriteCommand::Commit => return writer.finish().map_err(to_error)?.commit(),
        }
    }
    Ok(0)
}
