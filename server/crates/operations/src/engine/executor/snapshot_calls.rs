//! Transfers snapshots between backup storage, the console and hosts.
//!
//! A host receives only data with the reviewed SHA-256, apart from its users. An operation fetches each
//! snapshot once, however many hosts need it.

use super::StepExecutor;
use super::restored_hash::{self, History};
use crate::error::{CallError, OperationError};
use crate::inspection::survivor::{self, DataDirState};
use crate::plan::effect::{ClusterTarget, FencedData, LaneLocation, SnapshotRef, SnapshotWork};
use crate::plan::steps::restore::transfer_timeout_seconds;
use crate::shared::consistency::HASH_TIMEOUT;
use quorate_bolt::Sha256;
use quorate_domain::OperationId;
use quorate_domain::backups::snapshots::{ContentSummary, SurvivingData};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::plural::pluralize;
use quorate_domain::problem::with_subject;
use quorate_etcd::KvHash;
use quorate_remote::Command;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard};

impl StepExecutor {
    pub(super) async fn run_snapshot_work(
        &self,
        location: &LaneLocation,
        work: &SnapshotWork,
    ) -> Result<(), OperationError> {
        match work {
            SnapshotWork::Save { cluster, member, unless_same_as } => {
                if let Some(other) = unless_same_as
                    && Box::pin(self.has_same_data(cluster, member, other)).await == Some(true)
                {
                    self.print(location, format!("{member}: skipped, because {other} has the same data"));
                    return Ok(());
                }

                let id = self
                    .task
                    .cluster
                    .as_ref()
                    .ok_or_else(|| OperationError::Verify("the operation has no cluster ID".into()))?;
                let saved = self.planner.snapshots.save_snapshot(&self.task.operation, id, member).await;
                let (saved, storage) = saved.map_err(|reason| OperationError::Verify(with_subject(member, reason)))?;
                self.print(
                    location,
                    format!("{member}: saved {} ({} bytes) to backup storage {storage}", saved.name, saved.bytes),
                );
                Ok(())
            }
            SnapshotWork::SaveFenced(data) => Box::pin(self.save_fenced(location, data)).await,
            SnapshotWork::Fetch(snapshot) => self.fetch(snapshot).await.map(drop),
            SnapshotWork::Hash { snapshot, revision } => {
                // Without a result, the members' keys are read instead.
                let history = History { compact_revision: revision.0, revision: revision.0 };
                self.expected_hash(location, snapshot, history).await;
                Ok(())
            }
            SnapshotWork::Upload { snapshot, path, is_volatile } => {
                let local = self.fetch(snapshot).await?;
                self.upload(location, &local, path, !is_volatile).await?;
                if snapshot.is_changed() {
                    Box::pin(self.verify_upload(location, local, path, snapshot.bytes.0)).await?;
                }
                self.print(location, format!("uploaded {} to {path}", snapshot.name));
                Ok(())
            }
            SnapshotWork::CopyFromHost { from, from_name, source, path, deadline_seconds, adds_checksum } => {
                let from = LaneLocation::Host { id: from.clone(), name: from_name.clone() };
                let local = self.download(&from, source, super::seconds(*deadline_seconds), *adds_checksum).await?;
                self.upload(location, &local, path, !adds_checksum).await?;
                self.print(location, format!("copied {source} from {from_name} to {path}"));
                Ok(())
            }
            SnapshotWork::AddV2Store { copies, directory, owner, bump } => {
                Box::pin(self.add_v2_store(location, copies, (directory, owner), bump.map_or(0, |bump| bump.0))).await
            }
            SnapshotWork::RaiseRaftIndex { snap_dir, wal_dir, index } => {
                Box::pin(self.raise_raft_index(location, snap_dir, wal_dir, index.0)).await
            }
            SnapshotWork::Release(snapshot) => {
                let path = self.fetched_path(snapshot);
                let _ = tokio::fs::remove_file(restored_hash::cache_path(&path)).await;
                match tokio::fs::remove_file(path).await {
                    Err(error) if error.kind() != ErrorKind::NotFound => Err(OperationError::Verify(format!(
                        "Cannot delete the console's temporary copy of the snapshot: {error}"
                    ))),
                    _ => Ok(()),
                }
            }
        }
    }

    /// Copies a file to the console, and verifies it against the host's checksum, whose calculation `deadline` limits.
    /// Parallel lanes share the copy, and the console deletes it when the operation ends. `adds_checksum` appends the
    /// checksum, as in a snapshot that etcd has sent.
    async fn download(
        &self,
        from: &LaneLocation,
        source: &str,
        deadline: Duration,
        adds_checksum: bool,
    ) -> Result<PathBuf, OperationError> {
        let _guard = self.lock_scratch_files().await;
        let (location, (from_name, from)) = (from, self.connect_host(from).await?);
        let source_error = |source| OperationError::Host { host: from_name.clone(), source };
        let checksum = from
            .run_ok(Command::new(["sha256sum", "--", source]).root().deadline(deadline))
            .await
            .map_err(source_error)?;
        let scratch = self.planner.snapshots.snapshot_scratch_dir();
        let name: String = checksum.text().chars().filter(char::is_ascii_hexdigit).take(64).collect();
        let local = scratch.join(format!("{}-{name}.db", self.task.operation));
        if local.exists() {
            return Ok(local);
        }

        let partial = tempfile::TempPath::try_from_path(local.with_extension("part"));
        let local_error =
            |error| OperationError::Verify(format!("Cannot store the file on the console for the transfer: {error}"));
        let partial = partial.map_err(local_error)?;
        let size = from.run_ok(Command::new(["stat", "-c", "%s", "--", source]).root()).await.map_err(source_error)?;
        let unreadable = |_| OperationError::Verify(format!("{from_name}: stat printed no size for {source}"));
        let size = size.text().trim().parse().map_err(unreadable)?;
        ensure_free_space(&scratch, size).map_err(local_error)?;

        let (mut report, mut received) = (self.transfer_reporter(location, "downloaded", size), 0);
        let mut file = std::io::BufWriter::new(std::fs::File::create(&partial).map_err(local_error)?);
        let (mut digest, mut write_error) = (Sha256::default(), None);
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
        let digest = digest.finalize();
        let trailer: &[u8] = if adds_checksum { digest.as_ref() } else { &[] };
        let finished = file.write_all(trailer).and_then(|()| file.flush()).and_then(|()| file.get_ref().sync_all());
        if let Some(error) = write_error.or(finished.err()) {
            return Err(local_error(error));
        }
        if !checksum.text().starts_with(&hex::encode(digest)) {
            return Err(OperationError::Verify(format!(
                "Checksum mismatch after copying {source} from {from_name}. Retry the step"
            )));
        }
        partial.persist(&local).map_err(|error| local_error(error.error))?;
        Ok(local)
    }

    /// The first lane of an operation fetches a file, and the other lanes wait and reuse it.
    async fn lock_scratch_files(&self) -> OwnedMutexGuard<()> {
        static LOCKS: Mutex<BTreeMap<OperationId, Arc<Mutex<()>>>> = Mutex::const_new(BTreeMap::new());

        let mut locks = LOCKS.lock().await;
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        let lock = locks.entry(self.task.operation.clone()).or_default().clone();
        drop(locks);
        lock.lock_owned().await
    }

    async fn save_fenced(&self, location: &LaneLocation, fenced: &FencedData) -> Result<(), OperationError> {
        let (_, host) = self.connect_host(location).await?;
        let state =
            survivor::inspect_data_dir(&host, &fenced.directory, None).await.map_err(OperationError::MemberDown)?;
        let data = if let DataDirState::Present(data) = state { Some(*data) } else { None };
        let Some(SurvivingData { revision: Some(revision), db_bytes, .. }) = data else {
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

        let failure = |reason: String| {
            OperationError::Verify(format!("{result}, but {} cannot be saved: {reason}", fenced.database()))
        };
        let deadline = super::seconds(transfer_timeout_seconds(db_bytes.0));
        let download = self.download(location, &fenced.database(), deadline, false).await;
        let local = download.map_err(|error| if error.is_transient() { error } else { failure(error.to_string()) })?;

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
        let _guard = self.lock_scratch_files().await;
        if snapshot.is_changed() {
            Box::pin(self.fetch_with_users(snapshot, &path)).await?;
        } else {
            self.planner.snapshots.fetch_snapshot(&snapshot.id, &path).await?;
        }
        Ok(path)
    }

    /// `None` if the member does not calculate its hash.
    async fn hash_of(&self, cluster: &ClusterTarget, member: &str, revision: Option<JsonU64>) -> Option<KvHash> {
        let member = cluster.members.iter().find(|candidate| candidate.name == member)?;
        self.planner.client(cluster, member).await.ok()?.hash_kv(revision, HASH_TIMEOUT).await.ok()
    }

    async fn has_same_data(&self, cluster: &ClusterTarget, member: &str, other: &str) -> Option<bool> {
        let (own, others) = tokio::join!(self.hash_of(cluster, member, None), self.hash_of(cluster, other, None));
        // While clients write, the two revisions differ.
        Some(own? == others? || own == self.hash_of(cluster, other, Some(own?.revision)).await)
    }

    pub(super) async fn has_hash_of(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        member: &str,
        snapshot: &SnapshotRef,
    ) -> Option<bool> {
        let reported = self.hash_of(cluster, member, None).await?;
        let history = History { compact_revision: reported.compact_revision.0, revision: reported.revision.0 };
        Some(self.expected_hash(location, snapshot, history).await? == reported.hash)
    }

    /// The hash of a member that has the keys of the fetched snapshot. Parallel lanes share one calculation.
    async fn expected_hash(&self, location: &LaneLocation, snapshot: &SnapshotRef, history: History) -> Option<u32> {
        let (path, _guard) = (self.fetched_path(snapshot), self.lock_scratch_files().await);
        if let Some(hash) = restored_hash::cached(&path, history) {
            return Some(hash);
        }

        self.print(location, format!("calculating the key-value hash of {}", snapshot.name));
        tokio::task::spawn_blocking(move || restored_hash::calculate_and_cache(&path, history)).await.ok()?.ok()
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
    quorate_disk::ensure_free_space(dir, bytes)
        .map_err(|error| io::Error::other(format!("{}: {error}. Free some space, then retry", dir.display())))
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
