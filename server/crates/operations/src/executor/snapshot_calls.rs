//! Snapshots on their way between vault, console and hosts. Invariant: what a host gets has the SHA-256 that was reviewed;
//! the console's own file is one an operation, however many hosts ask for it at once.

use super::StepExecutor;
use crate::{
    effect::{ClusterTarget, Place, SnapshotRef, SnapshotWork},
    error::OperationError,
    steps::restore::carry_seconds_for,
};
use quorate_domain::{snapshots::Content, wide::Wide, words::counted};
use quorate_remote::{Command, PushTo};
use sha2::{Digest, Sha256};
use std::{
    io::{self, ErrorKind, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::sync::Mutex;

/// Lanes of a step ask at once; the first one fetches, the others find it.
static FETCHING: Mutex<()> = Mutex::const_new(());

/// Left free on the console's disk, where its own database lies.
const SLACK: u64 = 64 << 20;

impl StepExecutor {
    /// Carries out `work` at `place`.
    ///
    /// # Errors
    /// In words: the vault, a host, or a digest that is not right.
    pub(super) async fn snapshot_work(&self, place: &Place, work: &SnapshotWork) -> Result<(), OperationError> {
        match work {
            SnapshotWork::Save { member, .. } => {
                let id = self
                    .task
                    .cluster
                    .as_ref()
                    .ok_or_else(|| OperationError::Verify("the operation has no cluster ID".into()))?;
                let saved = self.planner.inventory.save_snapshot(&self.task.operation, id, member).await;
                let saved = saved.map_err(|why| OperationError::Verify(format!("{member}: {why}")))?;
                self.say(place, format!("{member}: saved {} to backup storage ({} bytes)", saved.name, saved.bytes));
                Ok(())
            }
            SnapshotWork::Fetch(snapshot) => self.fetch(snapshot).await.map(drop),
            SnapshotWork::Bring { snapshot, path } => {
                let local = self.fetch(snapshot).await?;
                let (name, host) = self.host(place).await?;
                let to = PushTo { path, owner: "root", group: "root", mode: 0o600 };
                let deadline = super::seconds(carry_seconds_for(snapshot.bytes.0));
                let pushed = host.push_file(&local, &to, deadline, &mut |_| {}).await;
                pushed.map_err(|source| OperationError::Host { host: name, source })?;
                self.say(place, format!("uploaded {} to {path}", snapshot.name));
                Ok(())
            }
            SnapshotWork::Carry { from, from_name, source, path, deadline_seconds } => {
                let from = Place::Host { id: from.clone(), name: from_name.clone() };
                let local = self.planner.inventory.vault_scratch().join(format!(
                    "{}-{}.part",
                    self.task.operation,
                    place.name()
                ));
                let carried = self.carry(&from, source, place, path, &local, super::seconds(*deadline_seconds)).await;
                // What is left of a try that failed would only be written over.
                let _ = tokio::fs::remove_file(&local).await;
                carried
            }
            SnapshotWork::Release(snapshot) => match tokio::fs::remove_file(self.fetched(snapshot)).await {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(OperationError::Verify(format!(
                    "Cannot delete the console's temporary copy of the snapshot: {error}"
                ))),
                _ => Ok(()),
            },
        }
    }

    /// Brings a file of one host to another; held against the first one's own checksum on the way.
    async fn carry(
        &self,
        from: &Place,
        source: &str,
        place: &Place,
        path: &str,
        local: &Path,
        deadline: Duration,
    ) -> Result<(), OperationError> {
        let (from_name, from) = self.host(from).await?;
        let (name, host) = self.host(place).await?;
        let wrap = |source| OperationError::Host { host: from_name.clone(), source };
        let sum =
            from.run_ok(Command::new(["sha256sum", "--", source]).root().deadline(deadline)).await.map_err(wrap)?;
        let here =
            |error| OperationError::Verify(format!("Cannot store the file on the console for the transfer: {error}"));
        let size = from.run_ok(Command::new(["stat", "-c", "%s", "--", source]).root()).await.map_err(wrap)?;
        let scratch = self.planner.inventory.vault_scratch();
        let unreadable = |_| OperationError::Verify(format!("{from_name}: stat printed no size for {source}"));
        room_for(&scratch, size.text().trim().parse().map_err(unreadable)?).map_err(here)?;
        let mut file = std::io::BufWriter::new(std::fs::File::create(local).map_err(here)?);
        let (mut digest, mut failed) = (Sha256::new(), None);
        let mut hear = |bytes: &[u8]| {
            digest.update(bytes);
            if failed.is_none() {
                // Others write there too, and other hosts may be carried to at the same time.
                failed = file.write_all(bytes).and_then(|()| room_for(&scratch, 0)).err();
            }
        };
        let read = Command::new(["cat", "--", source]).root().deadline(deadline);
        from.run_streaming(read, &mut hear).await.map_err(wrap)?;
        if let Some(error) = failed.or(file.flush().err()) {
            return Err(here(error));
        }
        if !sum.text().starts_with(&hex::encode(digest.finalize())) {
            return Err(OperationError::Verify(format!(
                "Checksum mismatch after copying {source} from {from_name}. Retry the step"
            )));
        }
        let to = PushTo { path, owner: "root", group: "root", mode: 0o600 };
        let pushed = host.push_file(local, &to, deadline, &mut |_| {}).await;
        pushed.map_err(|source| OperationError::Host { host: name, source })?;
        self.say(place, format!("copied {source} from {from_name} to {path}"));
        Ok(())
    }

    fn fetched(&self, snapshot: &SnapshotRef) -> PathBuf {
        self.planner.inventory.vault_scratch().join(format!("{}-{}.db", self.task.operation, snapshot.id))
    }

    async fn fetch(&self, snapshot: &SnapshotRef) -> Result<PathBuf, OperationError> {
        let path = self.fetched(snapshot);
        let _one = FETCHING.lock().await;
        let fetched = self.planner.inventory.fetch_snapshot(&snapshot.id, &path).await;
        fetched.map_err(OperationError::Verify)?;
        Ok(path)
    }

    /// Whether a member had, at `revision`, what a snapshot had; the error says what differs.
    pub(super) async fn content_is(
        &self,
        cluster: &ClusterTarget,
        member: &str,
        wanted: &Content,
        revision: Option<Wide>,
    ) -> Result<(), String> {
        let found = self.planner.inventory.content(cluster, member, revision).await;
        let found = found.map_err(|why| format!("{member}: {why}"))?;
        differs(&found, wanted).map_or(Ok(()), |why| Err(format!("{member} {why}")))
    }
}

/// Refuses what would not leave enough of the disk below `folder`.
fn room_for(folder: &Path, bytes: u64) -> io::Result<()> {
    let disk = nix::sys::statvfs::statvfs(folder)?;
    let free = disk.fragment_size().saturating_mul(disk.blocks_available());
    let needed = bytes.saturating_add(SLACK);
    if free >= needed {
        return Ok(());
    }
    let (free, needed, at) = (free >> 20, needed >> 20, folder.display());
    let why = format!("not enough space in {at}: {free} MiB free, {needed} MiB required. Free some space, then retry");
    Err(io::Error::other(why))
}

fn differs(found: &Content, wanted: &Content) -> Option<String> {
    if found.keys != wanted.keys {
        return Some(format!("has {}, but the snapshot has {}", counted(found.keys.0, "live key"), wanted.keys));
    }
    (found.digest != wanted.digest)
        .then(|| format!("has {} like the snapshot, but the content differs", counted(found.keys.0, "live key")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_consoles_disk_does_not_take_is_refused_before_it_is_carried() {
        let dir = tempfile::tempdir().expect("a directory");
        let full = room_for(dir.path(), u64::MAX).expect_err("more than any disk has").to_string();
        assert!(full.contains("Free some space") && full.contains(&dir.path().display().to_string()), "{full}");
    }

    #[test]
    fn a_difference_is_named_by_what_a_person_can_look_at() {
        let content = |keys, digest: &str| Content { keys: Wide(keys), digest: digest.into() };
        assert_eq!(differs(&content(3, "a"), &content(3, "a")), None);
        assert_eq!(
            differs(&content(2, "b"), &content(3, "a")).as_deref(),
            Some("has 2 live keys, but the snapshot has 3")
        );
        assert!(differs(&content(3, "b"), &content(3, "a")).is_some_and(|why| why.contains("the content differs")));
    }
}
