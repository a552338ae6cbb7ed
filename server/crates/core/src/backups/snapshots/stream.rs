//! Streams a snapshot from a member into backup storage without buffering it. Cancellation, a stalled member and full
//! storage all produce an error message and leave no visible file.

use crate::backups::Backups;
use crate::live::{EndpointResolver, MemberAddress};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use quorate_backup_storage::{ContentKind, FileSummary, Vault as Storage, Writer};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::{ClusterRecord, MemberView};
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::problem::with_subject;
use quorate_etcd::{EtcdError, MemberClient, SnapshotChunk, SnapshotStream};
use quorate_operations::CallError;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The timeout for each startup step: connecting to a member, reading its status and opening the stream.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for each chunk. A member with a busy disk can pause for a while.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// An open snapshot stream whose first chunk has arrived.
pub(super) struct SnapshotSource {
    stream: SnapshotStream,
    first: SnapshotChunk,
    pub(super) member: String,
    pub(super) etcd_cluster: String,
    version: Option<Version>,
    has_v2_keys: bool,
}

impl SnapshotSource {
    pub(super) fn bytes(&self) -> u64 {
        self.first.remaining.saturating_add(self.first.bytes.len() as u64)
    }

    pub(super) fn into_chunks(self) -> BoxStream<'static, Result<Bytes, EtcdError>> {
        let rest = stream::try_unfold(self.stream, |mut source| async move {
            let chunk = source.next(CHUNK_TIMEOUT).await?;
            Ok::<_, EtcdError>(chunk.map(|chunk| (chunk.bytes, source)))
        });
        stream::iter([Ok(self.first.bytes)]).chain(rest).boxed()
    }

    pub(super) fn copy_metadata_to(&self, snapshot: &mut Snapshot) {
        snapshot.member.clone_from(&self.member);
        snapshot.etcd_cluster.clone_from(&self.etcd_cluster);
        snapshot.version = self.version;
        snapshot.omits_v2_data = self.has_v2_keys;
        snapshot.expected = JsonU64(self.bytes());
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum SnapshotFailure {
    /// A user cancelled the snapshot, or the console is stopping.
    Cancelled,
    /// The member failed, so other storage would not help.
    Source(String),
    Failed(String),
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Opens a snapshot stream from the first of `members` that sends data. Nothing is written to the backup storage
    /// yet.
    pub(super) async fn open_snapshot_source(
        &self,
        record: &ClusterRecord,
        members: &[MemberView],
        cancel: &CancellationToken,
    ) -> Result<SnapshotSource, SnapshotFailure> {
        let mut problems = Vec::new();
        for member in members {
            match cancel.run_until_cancelled(self.open_member_stream(record, member)).await {
                None => return Err(SnapshotFailure::Cancelled),
                Some(Ok(source)) => return Ok(source),
                Some(Err(reason)) => problems.push(with_subject(&member.name, reason)),
            }
        }
        Err(SnapshotFailure::Source(format!("No member sent a snapshot ({}). Try again", problems.join("; "))))
    }

    /// Opens a snapshot stream on a dedicated connection, so that the transfer does not delay other requests to the
    /// member.
    pub(super) async fn open_member_stream(
        &self,
        record: &ClusterRecord,
        member: &MemberView,
    ) -> Result<SnapshotSource, CallError> {
        let (name, host) = (member.name.clone(), member.host.clone());
        let address = MemberAddress { name, host, client_urls: member.client_urls.clone() };
        let resolved = tokio::time::timeout(START_TIMEOUT, self.clusters.endpoint(record, &address)).await;
        let endpoint = resolved.map_err(|_| "the connection timed out".to_owned())??;
        let client = MemberClient::connect(&endpoint)?;
        let status = client.status(START_TIMEOUT).await?;
        if status.is_learner {
            return Err("it is a learner".into());
        }
        let has_v2_keys = client.has_v2_keys().await;
        let mut stream = client.snapshot(START_TIMEOUT).await?;
        let first = stream.next(CHUNK_TIMEOUT).await?;
        let first = first.ok_or("it sent no data")?;
        Ok(SnapshotSource {
            stream,
            first,
            member: member.name.clone(),
            etcd_cluster: format!("{:x}", status.cluster_id),
            version: status.status.version.parse().ok(),
            has_v2_keys,
        })
    }

    pub(super) async fn write_snapshot(
        &self,
        source: SnapshotSource,
        storage: &Storage,
        snapshot: &mut Snapshot,
        cancel: &CancellationToken,
    ) -> Result<FileSummary, SnapshotFailure> {
        let writer = storage.writer(&snapshot.name, ContentKind::Snapshot, Some(source.bytes())).await;
        let mut writer = writer.map_err(|error| SnapshotFailure::Failed(error.to_string()))?;
        let result = cancel.run_until_cancelled(self.copy_chunks(source, &mut writer, snapshot)).await;
        match result.unwrap_or(Err(SnapshotFailure::Cancelled)) {
            Ok(()) => {}
            Err(failure) => {
                writer.abort().await;
                return Err(failure);
            }
        }
        writer.finish().await.map_err(|error| SnapshotFailure::Failed(error.to_string()))
    }

    async fn copy_chunks(
        &self,
        source: SnapshotSource,
        writer: &mut Writer,
        snapshot: &mut Snapshot,
    ) -> Result<(), SnapshotFailure> {
        let SnapshotSource { mut stream, first, member, .. } = source;
        let mut next = Some(first);
        let mut last_report = Instant::now();
        while let Some(chunk) = next {
            writer.write(chunk.bytes).await.map_err(|error| SnapshotFailure::Failed(error.to_string()))?;
            snapshot.bytes = JsonU64(writer.bytes());
            self.report_progress_throttled(snapshot, &mut last_report).await;
            next = stream.next(CHUNK_TIMEOUT).await.map_err(|error| {
                let (received, total) = (snapshot.bytes.0 >> 20, snapshot.expected.0 >> 20);
                SnapshotFailure::Source(format!(
                    "The transfer from {member} was interrupted after {received} of {total} MiB: {error}. Take a new \
                 snapshot"
                ))
            })?;
        }
        Ok(())
    }
}
