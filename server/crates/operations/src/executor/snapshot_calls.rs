//! Transfers snapshots between backup storage, the console and hosts.
//!
//! A host receives only data with the reviewed SHA-256. An operation fetches each snapshot once, however many hosts
//! need it.

use super::StepExecutor;
use crate::effect::{ClusterTarget, FencedData, LaneLocation, SnapshotRef, SnapshotWork};
use crate::error::{CallError, OperationError};
use crate::steps::restore::transfer_timeout_seconds;
use crate::survivor::{self, DataDirState};
use quorate_domain::backups::snapshots::{ContentSummary, SurvivingData};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::plural::pluralize;
use quorate_remote::Command;
use sha2::{Digest, Sha256};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::Mutex;

/// Serializes snapshot fetches across parallel lanes: the first lane fetches the file, and the other lanes reuse it.
static FETCH_LOCK: Mutex<()> = Mutex::const_new(());

/// Space to keep free on the console's disk, which also holds its database.
const RESERVED_BYTES: u64 = 64 << 20;

impl StepExecutor {
    pub(super) async fn run_snapshot_work(
        &self,
        location: &LaneLocation,
        work: &SnapshotWork,
    ) -> Result<(), OperationError> {
        match work {
            SnapshotWork::Save { member, .. } => {
                let id = self
                    .task
                    .cluster
                    .as_ref()
                    .ok_or_else(|| OperationError::Verify("the operation has no cluster ID".into()))?;
                let saved = self.planner.snapshots.save_snapshot(&self.task.operation, id, member).await;
                let saved = saved.map_err(|reason| OperationError::Verify(format!("{member}: {reason}")))?;
                self.print(
                    location,
                    format!("{member}: saved {} to backup storage ({} bytes)", saved.name, saved.bytes),
                );
                Ok(())
            }
            SnapshotWork::SaveFenced(data) => Box::pin(self.save_fenced(location, data)).await,
            SnapshotWork::Fetch(snapshot) => self.fetch(snapshot).await.map(drop),
            SnapshotWork::Upload { snapshot, path } => {
                let local = self.fetch(snapshot).await?;
                self.upload(location, &local, path).await?;
                self.print(location, format!("uploaded {} to {path}", snapshot.name));
                Ok(())
            }
            SnapshotWork::CopyFromHost { from, from_name, source, path, deadline_seconds } => {
                let from = LaneLocation::Host { id: from.clone(), name: from_name.clone() };
                let local = self.planner.snapshots.snapshot_scratch_dir().join(format!(
                    "{}-{}.part",
                    self.task.operation,
                    location.name()
                ));
                let result = self
                    .copy_between_hosts(&from, source, location, path, &local, super::seconds(*deadline_seconds))
                    .await;
                // The file is only temporary, and a retry would overwrite it.
                let _ = tokio::fs::remove_file(&local).await;
                result
            }
            SnapshotWork::Release(snapshot) => match tokio::fs::remove_file(self.fetched_path(snapshot)).await {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(OperationError::Verify(format!(
                    "Cannot delete the console's temporary copy of the snapshot: {error}"
                ))),
                _ => Ok(()),
            },
        }
    }

    /// Copies a file between hosts through the console.
    async fn copy_between_hosts(
        &self,
        from: &LaneLocation,
        source: &str,
        location: &LaneLocation,
        path: &str,
        local: &Path,
        deadline: Duration,
    ) -> Result<(), OperationError> {
        self.download(from, source, local, deadline).await?;

        self.upload(location, local, path).await?;
        self.print(location, format!("copied {source} from {} to {path}", from.name()));
        Ok(())
    }

    /// Copies a file to the console, and verifies it against the host's checksum, whose calculation `deadline` limits.
    async fn download(
        &self,
        from: &LaneLocation,
        source: &str,
        local: &Path,
        deadline: Duration,
    ) -> Result<(), OperationError> {
        let (location, (from_name, from)) = (from, self.connect_host(from).await?);
        let source_error = |source| OperationError::Host { host: from_name.clone(), source };
        let checksum = from
            .run_ok(Command::new(["sha256sum", "--", source]).root().deadline(deadline))
            .await
            .map_err(source_error)?;
        let local_error =
            |error| OperationError::Verify(format!("Cannot store the file on the console for the transfer: {error}"));
        let size = from.run_ok(Command::new(["stat", "-c", "%s", "--", source]).root()).await.map_err(source_error)?;
        let scratch = self.planner.snapshots.snapshot_scratch_dir();
        let unreadable = |_| OperationError::Verify(format!("{from_name}: stat printed no size for {source}"));
        let size = size.text().trim().parse().map_err(unreadable)?;
        ensure_free_space(&scratch, size).map_err(local_error)?;

        let (mut report, mut received) = (self.transfer_reporter(location, "downloaded", size), 0);
        let mut file = std::io::BufWriter::new(std::fs::File::create(local).map_err(local_error)?);
        let (mut digest, mut write_error) = (Sha256::new(), None);
        let mut on_output = |bytes: &[u8]| {
            received += bytes.len() as u64;
            report(received);
            digest.update(bytes);
            if write_error.is_none() {
                // Check again after each write: other processes and parallel copies share this disk.
                write_error = file.write_all(bytes).and_then(|()| ensure_free_space(&scratch, 0)).err();
            }
        };
        from.pull_file(source, super::transfers::STALL_TIMEOUT, &mut on_output).await.map_err(source_error)?;
        if let Some(error) = write_error.or(file.flush().err()) {
            return Err(local_error(error));
        }
        if !checksum.text().starts_with(&hex::encode(digest.finalize())) {
            return Err(OperationError::Verify(format!(
                "Checksum mismatch after copying {source} from {from_name}. Retry the step"
            )));
        }
        Ok(())
    }

    async fn save_fenced(&self, location: &LaneLocation, fenced: &FencedData) -> Result<(), OperationError> {
        let (_, host) = self.connect_host(location).await?;
        let state =
            survivor::inspect_data_dir(&host, &fenced.directory, None).await.map_err(OperationError::MemberDown)?;
        let DataDirState::Present(SurvivingData { revision: Some(revision), db_bytes, .. }) = state else {
            self.print(
                location,
                format!("cannot check for further writes: {} is missing, empty or damaged", fenced.database()),
            );
            return Ok(());
        };

        let revisions = revision.0.saturating_sub(fenced.recovered_revision.0);
        let result =
            format!("{} has {} that the recovered cluster lacks", fenced.member, pluralize(revisions, "revision"));
        self.print(location, result.clone());
        if revisions == 0 {
            return Ok(());
        }

        // The console deletes an operation's scratch files when the operation ends.
        let local = self.planner.snapshots.snapshot_scratch_dir().join(format!("{}-fenced.part", self.task.operation));
        let failure = |reason: String| {
            OperationError::Verify(format!("{result}, but {} cannot be saved: {reason}", fenced.database()))
        };
        let deadline = super::seconds(transfer_timeout_seconds(db_bytes.0));
        let download = self.download(location, &fenced.database(), &local, deadline).await;
        download.map_err(|error| if error.is_transient() { error } else { failure(error.to_string()) })?;

        let snapshot = self
            .planner
            .snapshots
            .save_fenced_database(fenced, revisions, &local)
            .await
            .map_err(|error| failure(error.into()))?;
        self.print(location, format!("the snapshot {} has these revisions", snapshot.name));
        Ok(())
    }

    fn fetched_path(&self, snapshot: &SnapshotRef) -> PathBuf {
        self.planner.snapshots.snapshot_scratch_dir().join(format!("{}-{}.db", self.task.operation, snapshot.id))
    }

    async fn fetch(&self, snapshot: &SnapshotRef) -> Result<PathBuf, OperationError> {
        let path = self.fetched_path(snapshot);
        let _guard = FETCH_LOCK.lock().await;
        let fetched = self.planner.snapshots.fetch_snapshot(&snapshot.id, &path).await;
        fetched?;
        Ok(path)
    }

    /// Checks that a member's keys at `revision` match a snapshot. The error describes the difference.
    pub(super) async fn check_content(
        &self,
        cluster: &ClusterTarget,
        member: &str,
        expected: &ContentSummary,
        revision: Option<JsonU64>,
    ) -> Result<(), CallError> {
        let actual = self.planner.snapshots.scan_content(cluster, member, revision).await;
        let actual = actual.map_err(|error| CallError::context(member, error))?;
        describe_difference(&actual, expected).map_or(Ok(()), |reason| Err(format!("{member} {reason}").into()))
    }
}

fn ensure_free_space(dir: &Path, bytes: u64) -> io::Result<()> {
    let disk = nix::sys::statvfs::statvfs(dir)?;
    let free = disk.fragment_size().saturating_mul(disk.blocks_available());
    let needed = bytes.saturating_add(RESERVED_BYTES);
    if free >= needed {
        return Ok(());
    }
    let (free, needed, path) = (free >> 20, needed >> 20, dir.display());
    let message =
        format!("not enough space in {path}: {free} MiB free, {needed} MiB required. Free some space, then retry");
    Err(io::Error::other(message))
}

fn describe_difference(actual: &ContentSummary, expected: &ContentSummary) -> Option<String> {
    if actual.keys != expected.keys {
        return Some(format!("has {}, but the snapshot has {}", pluralize(actual.keys.0, "live key"), expected.keys));
    }
    (actual.digest != expected.digest)
        .then(|| format!("has {} like the snapshot, but the content differs", pluralize(actual.keys.0, "live key")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_a_transfer_that_exceeds_the_free_disk_space() {
        let dir = tempfile::tempdir().expect("a directory");
        let error = ensure_free_space(dir.path(), u64::MAX).expect_err("more than any disk has").to_string();
        assert!(error.contains("Free some space") && error.contains(&dir.path().display().to_string()), "{error}");
    }

    #[test]
    fn mismatch_with_the_snapshot_is_described_as_a_key_count_or_content_difference() {
        let content = |keys, digest: &str| ContentSummary { keys: JsonU64(keys), digest: digest.into() };
        assert_eq!(describe_difference(&content(3, "a"), &content(3, "a")), None);
        assert_eq!(
            describe_difference(&content(2, "b"), &content(3, "a")).as_deref(),
            Some("has 2 live keys, but the snapshot has 3")
        );
        assert!(
            describe_difference(&content(3, "b"), &content(3, "a"))
                .is_some_and(|reason| reason.contains("the content differs"))
        );
    }
}
