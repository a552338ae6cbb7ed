//! Streams a member's database without buffering it. Each chunk has its own deadline, because the transfer can take
//! minutes. A truncated stream is an error. The backup storage verifies etcd's trailing digest.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::wire::{self, SnapshotResponse};
use prost::bytes::Bytes;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Streaming;

/// The length of etcd's digest, which it sends last and does not include in `remaining_bytes`.
const DIGEST_BYTES: u64 = 32;

/// A snapshot transfer. Dropping it cancels the transfer, and the member releases its read transaction.
pub struct SnapshotStream {
    stream: Streaming<SnapshotResponse>,
    /// The first message, until it is returned by `next`.
    first_message: Option<SnapshotResponse>,
    /// The bytes remaining after the most recent chunk; `None` before the first chunk.
    remaining: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    pub bytes: Bytes,
    /// The number of bytes after this chunk, including etcd's digest.
    pub remaining: u64,
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Starts a snapshot of this member's database. The deadline applies until the first bytes arrive. With
    /// authentication, the user needs the `root` role.
    pub async fn snapshot(&self, deadline: Duration) -> Result<SnapshotStream, EtcdError> {
        self.call_raw(deadline, async |connection| {
            let mut stream = wire::snapshot(connection).await?;
            // Over TLS, etcd always sends successful headers, and reports a missing login only in place of the first
            // message.
            let first_message = stream.message().await?;
            Ok(SnapshotStream { stream, first_message, remaining: None })
        })
        .await
    }
}

#[quorate_macros::boxed_futures]
impl SnapshotStream {
    /// Returns the next chunk, or `None` after the last. Cancel-safe. A truncated stream fails with `Malformed`.
    pub async fn next(&mut self, deadline: Duration) -> Result<Option<SnapshotChunk>, EtcdError> {
        let message = match self.first_message.take() {
            Some(first_message) => Some(first_message),
            None => timeout(deadline, self.stream.message()).await.map_err(|_| EtcdError::Deadline { deadline })??,
        };
        let Some(SnapshotResponse { blob, remaining_bytes }) = message else {
            return match self.remaining {
                Some(0) => Ok(None),
                _ => Err(EtcdError::Malformed("the snapshot stream is truncated".into())),
            };
        };
        // The digest arrives in its own message, which reports 0 remaining bytes, like the message before it.
        let is_digest = remaining_bytes == 0 && self.remaining == Some(DIGEST_BYTES);
        let remaining = if is_digest { 0 } else { remaining_bytes.saturating_add(DIGEST_BYTES) };
        self.remaining = Some(remaining);
        Ok(Some(SnapshotChunk { bytes: blob, remaining }))
    }
}
