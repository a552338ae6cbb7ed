//! A multipart upload. `commit` completes the upload; an error or a drop aborts it. A failed abort is logged, because
//! the bucket then keeps invisible parts.

use super::Bucket;
use crate::error::VaultError;
use crate::sink::Sink;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload};
use std::io::{self, Write};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The size of each part. With S3's limit of 10,000 parts, this allows 80 GB. etcd databases are at most 8 to 16 GB.
const PART_BYTES: usize = 8 * 1024 * 1024;
/// The maximum number of parts that are uploaded while the next part is filled. All of them are in memory.
const MAX_PARTS_IN_FLIGHT: usize = 2;
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

enum UploadCommand {
    Part(PutPayload),
    Complete,
}

/// The blocking side of an upload. `result` receives the object's size or the error.
pub(super) struct Upload {
    part: Vec<u8>,
    commands: Option<mpsc::Sender<UploadCommand>>,
    result: Option<oneshot::Receiver<Result<u64, VaultError>>>,
    name: String,
}

pub(super) async fn start(bucket: Bucket, name: String) -> Result<Upload, VaultError> {
    let started = bucket.store.put_multipart(&bucket.path_of(&name)).await;
    let upload = started.map_err(|error| bucket.to_error(&name, "write", &error))?;
    let (commands, command_receiver) = mpsc::channel(1);
    let (result_sender, result) = oneshot::channel();
    let owned_name = name.clone();
    tokio::spawn(async move {
        // The receiver is gone if the upload was dropped.
        let _ = result_sender.send(run_upload(bucket, &owned_name, upload, command_receiver).await);
    });
    Ok(Upload { part: Vec::with_capacity(PART_BYTES), commands: Some(commands), result: Some(result), name })
}

/// The async side of an upload. It uploads parts until it receives `Complete`, and otherwise aborts.
async fn run_upload(
    bucket: Bucket,
    name: &str,
    mut upload: Box<dyn MultipartUpload>,
    mut commands: mpsc::Receiver<UploadCommand>,
) -> Result<u64, VaultError> {
    let mut in_flight = JoinSet::new();
    let uploaded = upload_parts(upload.as_mut(), &mut commands, &mut in_flight).await;
    let error = match uploaded {
        Ok(Some(bytes)) => match upload.complete().await {
            Ok(_) => return Ok(bytes),
            // If the response to `complete` is lost, the client retries and gets an error, although the upload is
            // complete. An object of the expected size therefore counts as success.
            Err(_) if matches!(bucket.with_fewer_retries().size(name).await, Ok(size) if size == bytes) => {
                return Ok(bytes);
            }
            Err(error) => Some(error),
        },
        Ok(None) => None,
        Err(error) => Some(error),
    };
    // Wait for parts in flight, because they could stay in the bucket after the abort.
    let drained = async { while in_flight.join_next().await.is_some() {} };
    let _ = timeout(ABORT_TIMEOUT, drained).await;
    in_flight.shutdown().await;
    if !matches!(timeout(ABORT_TIMEOUT, upload.abort()).await, Ok(Ok(()))) {
        tracing::warn!(
            place = &*bucket.location,
            name,
            "cannot abort an incomplete multipart upload; use an AbortIncompleteMultipartUpload lifecycle rule \
             to remove its parts"
        );
    }
    Err(error.map_or_else(|| VaultError::aborted(name), |error| bucket.to_error(name, "write", &error)))
}

/// Uploads parts. Returns the total size if the upload should be completed, or `None` if the sender was dropped.
async fn upload_parts(
    upload: &mut dyn MultipartUpload,
    commands: &mut mpsc::Receiver<UploadCommand>,
    in_flight: &mut JoinSet<object_store::Result<()>>,
) -> object_store::Result<Option<u64>> {
    let mut bytes = 0;
    while let Some(command) = commands.recv().await {
        let max_in_flight = match command {
            UploadCommand::Part(part) => {
                bytes += part.content_length() as u64;
                in_flight.spawn(upload.put_part(part));
                MAX_PARTS_IN_FLIGHT
            }
            UploadCommand::Complete => 0,
        };
        while in_flight.len() > max_in_flight.saturating_sub(1) {
            let Some(put) = in_flight.join_next().await else { break };
            put??;
        }
        if max_in_flight == 0 {
            return Ok(Some(bytes));
        }
    }
    Ok(None)
}

impl Upload {
    fn send_command(&mut self, command: UploadCommand) -> io::Result<()> {
        let sent = self.commands.as_ref().is_some_and(|commands| commands.blocking_send(command).is_ok());
        if sent {
            Ok(())
        } else {
            Err(io::Error::other(self.wait_for_result().err().unwrap_or_else(|| VaultError::aborted(&self.name))))
        }
    }

    fn send_part(&mut self) -> io::Result<()> {
        let part = std::mem::replace(&mut self.part, Vec::with_capacity(PART_BYTES));
        self.send_command(UploadCommand::Part(part.into()))
    }

    fn wait_for_result(&mut self) -> Result<u64, VaultError> {
        self.commands = None;
        let result = self.result.take().and_then(|result| result.blocking_recv().ok());
        result.unwrap_or_else(|| Err(VaultError::aborted(&self.name)))
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let accepted = bytes.len().min(PART_BYTES - self.part.len());
        self.part.extend(bytes.iter().take(accepted));
        if self.part.len() == PART_BYTES {
            self.send_part()?;
        }
        Ok(accepted)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink for Upload {
    fn commit(mut self: Box<Self>) -> Result<u64, VaultError> {
        let sent = if self.part.is_empty() { Ok(()) } else { self.send_part() };
        let sent = sent.and_then(|()| self.send_command(UploadCommand::Complete));
        sent.map_err(|error| {
            crate::error::wrapped_vault_error(&error).unwrap_or_else(|| VaultError::aborted(&self.name))
        })?;
        self.wait_for_result()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if self.result.is_some() {
            let _ = self.wait_for_result();
        }
    }
}
