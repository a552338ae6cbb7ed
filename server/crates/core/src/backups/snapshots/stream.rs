//! From a member into a vault. Invariant: bytes are handed on as they come and nothing is kept of them; whoever cancels, a member that
//! falls silent and a vault that is full all end in words, and nothing of it stays visible in the vault.

use crate::{
    backups::Backups,
    live::{EndpointResolver, MemberAddress},
};
use quorate_backup_storage::{ContentKind, FileSummary, Vault as Storage, Writer};
use quorate_domain::{
    cluster::{ClusterRecord, MemberView},
    json_u64::JsonU64,
    snapshots::Snapshot,
    version::Version,
};
use quorate_etcd::{MemberClient, SnapshotChunk, SnapshotStream};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// For the way to a member, its status, and its first word.
const START_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the next bytes may be on their way: a member that is busy with its disk sends none for a while.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// A member that has begun to send.
pub(super) struct SnapshotSource {
    stream: SnapshotStream,
    first: SnapshotChunk,
    member: String,
    etcd_cluster: String,
    version: Option<Version>,
    has_v2_keys: bool,
}

impl SnapshotSource {
    /// Bytes of the whole.
    pub(super) fn bytes(&self) -> u64 {
        self.first.remaining.saturating_add(self.first.bytes.len() as u64)
    }

    /// What it says about the snapshot.
    pub(super) fn fill_in(&self, snapshot: &mut Snapshot) {
        snapshot.member.clone_from(&self.member);
        snapshot.etcd_cluster.clone_from(&self.etcd_cluster);
        snapshot.version = self.version;
        snapshot.omits_v2_data = self.has_v2_keys;
        snapshot.expected = JsonU64(self.bytes());
    }
}

/// Why nothing came of it.
pub(super) enum SnapshotFailure {
    /// Somebody cancelled it, or the console stops.
    Cancelled,
    /// In words.
    Failed(String),
}

impl Backups {
    /// The first of these members that begins to send; nothing was written before.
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
                Some(Err(reason)) => problems.push(format!("{}: {reason}", member.name)),
            }
        }
        Err(SnapshotFailure::Failed(format!("No member sent a snapshot ({}). Try again", problems.join("; "))))
    }

    /// A connection of its own: much goes through it, and what else is asked of the member does not wait behind it.
    async fn open_member_stream(&self, record: &ClusterRecord, member: &MemberView) -> Result<SnapshotSource, String> {
        let (name, host) = (member.name.clone(), member.host.clone());
        let address = MemberAddress { name, host, client_urls: member.client_urls.clone() };
        let resolved = tokio::time::timeout(START_TIMEOUT, self.clusters.endpoint(record, &address)).await;
        let endpoint = resolved.map_err(|_| "the connection timed out".to_owned())??;
        let client = MemberClient::connect(&endpoint).map_err(|error| error.to_string())?;
        let status = client.status(START_TIMEOUT).await.map_err(|error| error.to_string())?;
        if status.is_learner {
            return Err("it is a learner".into());
        }
        let has_v2_keys = client.has_v2_keys().await;
        let mut stream = client.snapshot(START_TIMEOUT).await.map_err(|error| error.to_string())?;
        let first = stream.next(CHUNK_TIMEOUT).await.map_err(|error| error.to_string())?;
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

    /// Everything that `source` sends, whole and verified in the vault under the snapshot's name.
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
                SnapshotFailure::Failed(format!(
                    "The transfer from {member} was interrupted after {received} of {total} MiB: {error}. Take a new \
                 snapshot"
                ))
            })?;
        }
        Ok(())
    }
}
