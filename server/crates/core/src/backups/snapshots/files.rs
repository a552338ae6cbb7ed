//! Reads snapshots for downloads and restores. A missing or altered file marks the snapshot as failed. A download is
//! audited once, even if it uses range requests.

use super::{SnapshotReadGuard, locked};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::backups::storage::storage_error_to_problem;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quorate_backup_storage::{Vault as Storage, VaultError, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotBundle};
use quorate_domain::{Problem, ProblemKind, SnapshotId};
use quorate_operations::CallError;
use quorate_store::StoreError;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// Range requests within this time count as the same download.
const DOWNLOAD_AUDIT_WINDOW_MILLIS: i64 = 24 * 3600 * 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DownloadRange {
    All,
    /// A byte range with an exclusive end.
    Part(Range<u64>),
}

pub struct Download {
    service: Backups,
    storage: Storage,
    snapshot: Snapshot,
    bytes: u64,
    label: String,
    draft: AuditDraft,
    read_guard: Arc<SnapshotReadGuard>,
    decrypts: bool,
}

#[quorate_macros::boxed_futures]
impl Download {
    /// The file name, which ends in `.age` if the file is encrypted.
    pub fn name(&self) -> &str {
        let name = &self.snapshot.name;
        name.strip_suffix(".age").filter(|_| self.decrypts).unwrap_or(name)
    }

    /// Makes this a download of the database, if the stored file is encrypted.
    pub fn decrypted(self) -> Result<Self, CoreError> {
        if !self.snapshot.encrypted {
            return Ok(self);
        }
        if !self.storage.can_decrypt() {
            let problem = Problem::new(ProblemKind::Conflict, format!("Cannot decrypt {}", self.snapshot.name));
            return Err(problem.with_detail("Add the age identity to its backup storage, or use `age -d`.").into());
        }
        Ok(Self { decrypts: true, bytes: self.snapshot.bytes.0, draft: self.draft.detail("decrypted"), ..self })
    }

    /// Decryption starts at the file's header, so it cannot serve a part.
    pub fn supports_ranges(&self) -> bool {
        !self.decrypts
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The HTTP entity tag, based on the database's SHA-256.
    pub fn etag(&self) -> String {
        let kind = if self.snapshot.encrypted && !self.decrypts { ".age" } else { "" };
        format!("\"{}{kind}\"", self.snapshot.sha256)
    }

    /// Streams the file from the backup storage. The snapshot counts as being read until the stream is dropped.
    ///
    /// The last byte is sent only if the whole file is intact, so no sequence of ranges completes a damaged file.
    pub async fn read(
        self,
        requested: DownloadRange,
    ) -> Result<BoxStream<'static, Result<Bytes, CoreError>>, CoreError> {
        let Self { service, storage, snapshot, bytes, label, mut draft, read_guard, decrypts } = self;
        let range = match requested {
            DownloadRange::All => None,
            DownloadRange::Part(range) => Some(range).filter(|range| *range != (0..bytes)),
        };
        let start = range.as_ref().map_or(0, |range| range.start);
        let is_last_part = range.as_ref().is_none_or(|range| range.end >= bytes);
        if start > 0 {
            draft = draft.detail(&format!("from byte {start}"));
        }
        service.audit_download(label, &snapshot.id, start == 0, &draft).await?;

        let stream = if !is_last_part {
            storage.read(&snapshot.name, range).await.map(|read| read.stream)
        } else if decrypts || (range.is_none() && !snapshot.encrypted) {
            storage.read_verified(&snapshot.name, &snapshot.sha256).await
        } else {
            storage.read_while_verifying(&snapshot.name, range, &snapshot.sha256).await
        };
        let stream = stream.unwrap_or_else(|error| stream::iter([Err(error)]).boxed());

        let context = Arc::new((service.clone(), snapshot, storage, read_guard));
        let mut stream = stream
            .or_else(move |error| {
                let context = context.clone();
                async move { Err(context.0.handle_read_error(&context.1, &context.2, error).await) }
            })
            .boxed();
        if is_last_part {
            stream = service.audit.record_transfer_outcome(draft, stream);
        }
        // An error after the first chunk can only end the response. The snapshot's state then explains it.
        let first = stream.try_next().await?;
        Ok(stream::iter(first.map(Ok)).chain(stream.fuse()).boxed())
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub async fn download_snapshot(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &SnapshotId,
    ) -> Result<Download, CoreError> {
        self.load_permitted_snapshot(permit, id).await?;
        // Register as a reader before checking the record. A deletion also registers first, so a concurrent read and
        // deletion always detect the conflict.
        let read_guard = self.lock_for_reading(id)?;
        let (snapshot, storage) = self.open_good_snapshot(id).await?;
        let bytes = self.checked_file_size(&snapshot, &storage).await?;
        let actor = permit.actor();
        let label = format!("{} {}", actor.label(), actor.source);
        let draft = AuditDraft::by(actor, "snapshot.download", &snapshot.name);
        Ok(Download { service: self.clone(), storage, snapshot, bytes, label, draft, read_guard, decrypts: false })
    }

    async fn checked_file_size(&self, snapshot: &Snapshot, storage: &Storage) -> Result<u64, CoreError> {
        match storage.size(&snapshot.name).await.and_then(|bytes| check_size(snapshot, bytes)) {
            Ok(bytes) => self.set_archived(snapshot, false).await.map(|()| bytes),
            Err(error) => Err(self.handle_read_error(snapshot, storage, error).await),
        }
    }

    /// Loads a snapshot, and sets `unavailable` by opening its file.
    pub(crate) async fn probed_snapshot(&self, id: &SnapshotId) -> Result<Option<Snapshot>, StoreError> {
        let snapshot = match self.store.snapshot(id).await? {
            Some(snapshot) if snapshot.unreadable_reason().is_none() => snapshot,
            other => return Ok(other),
        };

        let probe = async {
            let storage = self.open_storage(&self.vault_row(&snapshot.vault).await?).await?;
            self.checked_file_size(&snapshot, &storage).await?;
            storage.read_decrypted(&snapshot.name).await.map(drop).map_err(storage_error_to_problem)
        };
        let unavailable = match tokio::time::timeout(PROBE_TIMEOUT, probe).await {
            Ok(result) => result.err().map(|error| Problem::from(error).title),
            Err(_) => Some("the file could not be checked: the backup storage does not respond".to_owned()),
        };
        let archived = snapshot.archived && unavailable.is_some();
        Ok(Some(Snapshot { unavailable, archived, ..snapshot }))
    }

    /// Fetches a good snapshot to a local file, decrypts it and verifies its checksum. An existing file is reused, so
    /// the caller must use a distinct path for each snapshot, and must remove the file.
    pub(crate) async fn fetch_snapshot(&self, id: &SnapshotId, to: &Path) -> Result<(), CallError> {
        // An existing file is complete, because a fetched file is renamed to `to` only at the end. A restore calls this
        // method once per host, and fetching the snapshot each time would multiply the time and disk space.
        if tokio::fs::try_exists(to).await.unwrap_or_default() {
            return Ok(());
        }
        let to_message = |error: CoreError| Problem::from(error).title;
        let _read_guard = self.lock_for_reading(id).map_err(to_message)?;
        let (snapshot, storage) = self.open_good_snapshot(id).await.map_err(to_message)?;
        match storage.fetch(&snapshot.name, &snapshot.sha256, to).await {
            Ok(_) => Ok(()),
            Err(error) => Err(to_message(self.handle_read_error(&snapshot, &storage, error).await).into()),
        }
    }

    /// Reads the manifest and member configuration files of a good snapshot. This is audited, because the files may
    /// contain secrets.
    pub async fn snapshot_bundle(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &SnapshotId,
    ) -> Result<SnapshotBundle, CoreError> {
        self.load_permitted_snapshot(permit, id).await?;
        let (snapshot, storage) = self.open_good_snapshot(id).await?;
        self.audit.record(AuditDraft::by(permit.actor(), "snapshot.bundle", &snapshot.name)).await?;
        let manifest: Option<Manifest> =
            storage.get_json(&names::manifest(&snapshot.name)).await.map_err(storage_error_to_problem)?;
        let name = manifest.as_ref().and_then(|manifest| manifest.configurations.clone());
        let read = match &name {
            Some(name) => storage.get_json(name).await,
            None => Ok(None),
        };
        let (members, problem) = match (read, name) {
            (Ok(Some(members)), _) => (members, String::new()),
            (Ok(None), Some(name)) => (Vec::new(), format!("{name} no longer exists")),
            (Ok(None), None) => (Vec::new(), String::new()),
            (Err(error), _) => (Vec::new(), error.to_string()),
        };
        Ok(SnapshotBundle { manifest, members, problem })
    }

    pub(super) async fn open_good_snapshot(&self, id: &SnapshotId) -> Result<(Snapshot, Storage), CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        if !snapshot.is_good() {
            let problem = Problem::new(ProblemKind::Conflict, format!("{} is incomplete or has failed", snapshot.name));
            return Err(problem.with_detail(snapshot.problem).into());
        }
        let storage = self.open_storage(&self.vault_row(&snapshot.vault).await?).await?;
        Ok((snapshot, storage))
    }

    async fn audit_download(
        &self,
        client: String,
        id: &SnapshotId,
        is_first_part: bool,
        draft: &AuditDraft,
    ) -> Result<(), CoreError> {
        let now = self.clock.now();
        let already_audited = {
            let mut downloads = locked(&self.snapshots.audited_downloads);
            downloads.retain(|_, at| now.since(*at) < DOWNLOAD_AUDIT_WINDOW_MILLIS.unsigned_abs());
            downloads.insert((client, id.clone()), now).is_some()
        };
        if is_first_part || !already_audited { self.audit.record_transfer_start(draft).await } else { Ok(()) }
    }
}

/// Encryption adds an overhead of varying size.
pub(super) fn check_size(snapshot: &Snapshot, bytes: u64) -> Result<u64, VaultError> {
    if bytes == snapshot.bytes.0 || (snapshot.encrypted && bytes > snapshot.bytes.0) {
        return Ok(bytes);
    }
    let reason = format!("the file has {bytes} bytes, expected {}", snapshot.bytes);
    Err(VaultError::Corrupt { name: snapshot.name.clone(), reason })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_console;
    use quorate_backup_storage::ContentKind;
    use quorate_domain::Timestamp;
    use quorate_domain::backups::snapshots::SnapshotOrigin;
    use quorate_domain::json_u64::JsonU64;
    use std::convert::Infallible;

    #[tokio::test]
    async fn fetch_snapshot_reuses_the_local_file() {
        let (dir, console) = test_console().await;
        let store = &console.store;
        console.start().await.expect("console starts");
        let vault = console.backups.default_vault().await.expect("a vault");
        let storage = console.backups.open_storage(&vault).await.expect("storage opens");
        let started_by = ("ada".to_owned(), SnapshotOrigin::Manual);
        let row = console
            .backups
            .new_snapshot_record(&vault.vault, "demo".into(), Timestamp(0), started_by)
            .await
            .expect("a row");
        let bytes = stream::iter([Ok::<_, Infallible>(Bytes::from_static(b"a database"))]);
        let written = storage.put(&row.name, ContentKind::Other, None, bytes).await.expect("written");
        let good = Snapshot { bytes: JsonU64(written.bytes), sha256: written.sha256, ..row };
        let mut tx = store.begin().await.expect("begins");
        tx.insert_snapshot(&good).await.expect("a row");
        tx.finish_snapshot(&good).await.expect("marked good");
        tx.commit().await.expect("commits");
        let to = dir.path().join("on-its-way.db");
        console.backups.fetch_snapshot(&good.id, &to).await.expect("fetched");
        storage.delete(&good.name).await.expect("deleted");
        console.backups.fetch_snapshot(&good.id, &to).await.expect("the local file is reused");
        assert_eq!(std::fs::read(&to).expect("the file"), b"a database");
        std::fs::remove_file(&to).expect("removed");
        assert!(
            console.backups.fetch_snapshot(&good.id, &to).await.is_err(),
            "without the local file, the vault is read"
        );
        console.stop().await;
    }
}
