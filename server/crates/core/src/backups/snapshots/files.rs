//! Reads snapshots for downloads and restores. A missing or altered file marks the snapshot as failed. A download is
//! audited once, even if it uses range requests.

use super::{Reading, locked};
use crate::{
    audit::AuditDraft,
    backups::{Backups, storage::vault_problem},
    error::CoreError,
    permit::{Permit, act},
};
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use quorate_domain::{
    Problem, ProblemKind, SnapshotId,
    snapshots::{Bundle, Manifest, Snapshot},
};
use quorate_vault::{Vault as Place, VaultError, names};
use std::{ops::Range, path::Path, sync::Arc};

/// For so long a later part of a download belongs to it.
const ONE_DOWNLOAD_MILLIS: i64 = 24 * 3600 * 1000;

/// What of a file is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// All of it.
    All,
    /// These bytes; the end is not one of them.
    Part(Range<u64>),
}

/// A snapshot that somebody may download. Nothing was read yet.
pub struct Download {
    service: Backups,
    place: Place,
    snapshot: Snapshot,
    bytes: u64,
    label: String,
    draft: AuditDraft,
    reading: Arc<Reading>,
}

impl Download {
    /// Name of the file; `.age` at its end where it is encrypted.
    pub fn name(&self) -> &str {
        &self.snapshot.name
    }

    /// Bytes of the whole file.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// What it is called as long as its bytes are the same: the database's SHA-256.
    pub fn tag(&self) -> String {
        let kind = if self.snapshot.encrypted { ".age" } else { "" };
        format!("\"{}{kind}\"", self.snapshot.sha256)
    }

    /// The bytes, as they come from the vault. While the stream lives, the snapshot counts as read.
    ///
    /// # Errors
    /// The vault does not answer, or the file is gone.
    pub async fn read(self, wanted: Wanted) -> Result<BoxStream<'static, Result<Bytes, VaultError>>, CoreError> {
        let Self { service, place, snapshot, label, draft, reading, .. } = self;
        let begins = !matches!(&wanted, Wanted::Part(range) if range.start > 0);
        service.tell_download(label, &snapshot.id, begins, draft).await?;
        let range = match wanted {
            Wanted::All => None,
            Wanted::Part(range) => Some(range),
        };
        match place.read(&snapshot.name, range).await {
            Ok(read) => Ok(read
                .stream
                .map(move |chunk| {
                    let _open = &reading;
                    chunk
                })
                .boxed()),
            Err(error) => Err(service.not_as_it_was(&snapshot, &place, error).await),
        }
    }
}

impl Backups {
    /// A good snapshot, to be downloaded.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` for one that is not good, or whose file is not what it was.
    pub async fn download_snapshot(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &SnapshotId,
    ) -> Result<Download, CoreError> {
        self.snapshot_for(permit, id).await?;
        // First said, then looked: whoever deletes it looks the other way round.
        let reading = self.hold_snapshot(id)?;
        let (snapshot, place) = self.good_file(id).await?;
        let bytes = match place.size(&snapshot.name).await {
            Ok(bytes) => bytes,
            Err(error) => return Err(self.not_as_it_was(&snapshot, &place, error).await),
        };
        if !snapshot.encrypted && bytes != snapshot.bytes.0 {
            let what = format!("the file has {bytes} bytes, expected {}", snapshot.bytes);
            let error = VaultError::Corrupt { name: snapshot.name.clone(), what };
            return Err(self.not_as_it_was(&snapshot, &place, error).await);
        }
        let actor = permit.actor();
        let label = format!("{} {}", actor.label(), actor.source);
        let draft = AuditDraft::by(actor, "snapshot.download", &snapshot.name);
        Ok(Download { service: self.clone(), place, snapshot, bytes, label, draft, reading })
    }

    /// A good snapshot in a file of the console's machine: decrypted, its digest right. A second call for the same file finds it there;
    /// the caller, who never names two snapshots alike, removes it.
    ///
    /// # Errors
    /// In words.
    pub(crate) async fn fetch_snapshot(&self, id: &SnapshotId, to: &Path) -> Result<(), String> {
        // It got its name when it was whole. Each host of a restore asks: to read the vault anew for each takes as many times as long, and
        // as much of this disk.
        if tokio::fs::try_exists(to).await.unwrap_or_default() {
            return Ok(());
        }
        let words = |error: CoreError| Problem::from(error).title;
        let _reading = self.hold_snapshot(id).map_err(words)?;
        let (snapshot, place) = self.good_file(id).await.map_err(words)?;
        match place.fetch(&snapshot.name, &snapshot.sha256, to).await {
            Ok(_) => Ok(()),
            Err(error) => Err(words(self.not_as_it_was(&snapshot, &place, error).await)),
        }
    }

    /// What lies beside a good snapshot, read now; a row of the audit trail says who did: configurations may hold secrets.
    ///
    /// # Errors
    /// `NotFound`; `Conflict` for one that is not good; the vault does not answer.
    pub async fn snapshot_bundle(
        &self,
        permit: &Permit<act::ReadSnapshots>,
        id: &SnapshotId,
    ) -> Result<Bundle, CoreError> {
        self.snapshot_for(permit, id).await?;
        let (snapshot, place) = self.good_file(id).await?;
        self.audit.record(AuditDraft::by(permit.actor(), "snapshot.bundle", &snapshot.name)).await?;
        let manifest: Option<Manifest> =
            place.get_json(&names::manifest(&snapshot.name)).await.map_err(vault_problem)?;
        let name = manifest.as_ref().and_then(|manifest| manifest.configurations.clone());
        let read = match &name {
            Some(name) => place.get_json(name).await,
            None => Ok(None),
        };
        let (members, problem) = match (read, name) {
            (Ok(Some(members)), _) => (members, String::new()),
            (Ok(None), Some(name)) => (Vec::new(), format!("{name} no longer exists")),
            (Ok(None), None) => (Vec::new(), String::new()),
            (Err(error), _) => (Vec::new(), error.to_string()),
        };
        Ok(Bundle { manifest, members, problem })
    }

    async fn good_file(&self, id: &SnapshotId) -> Result<(Snapshot, Place), CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        if !snapshot.is_good() {
            let problem = Problem::new(ProblemKind::Conflict, format!("{} is incomplete or has failed", snapshot.name));
            return Err(problem.with_detail(snapshot.problem).into());
        }
        let place = self.place(&self.vault_row(&snapshot.vault).await?).await?;
        Ok((snapshot, place))
    }

    async fn tell_download(
        &self,
        who: String,
        id: &SnapshotId,
        begins: bool,
        draft: AuditDraft,
    ) -> Result<(), CoreError> {
        let now = self.clock.now();
        let known = {
            let mut told = locked(&self.snapshots.told);
            told.retain(|_, at| now.since(*at) < ONE_DOWNLOAD_MILLIS.unsigned_abs());
            told.insert((who, id.clone()), now).is_some()
        };
        if begins || !known { self.audit.record(draft).await } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::a_console;
    use futures::stream;
    use quorate_domain::{Timestamp, snapshots::Origin, wide::Wide};
    use quorate_vault::Shape;
    use std::convert::Infallible;

    #[tokio::test]
    async fn what_was_fetched_once_is_there_for_every_host_whatever_becomes_of_the_vault() {
        let (dir, console) = a_console().await;
        let store = &console.store;
        console.bring_up().await.expect("up");
        let vault = console.backups.default_vault().await.expect("a vault");
        let place = console.backups.place(&vault).await.expect("its place");
        let by = ("ada".to_owned(), Origin::Asked);
        let row = console.backups.blank_snapshot(&vault.vault, "demo".into(), Timestamp(0), by).await.expect("a row");
        let bytes = stream::iter([Ok::<_, Infallible>(Bytes::from_static(b"a database"))]);
        let written = place.put(&row.name, Shape::Other, None, bytes).await.expect("written");
        let good = Snapshot { bytes: Wide(written.bytes), sha256: written.sha256, ..row };
        let mut tx = store.begin().await.expect("begins");
        tx.insert_snapshot(&good).await.expect("a row");
        tx.end_snapshot(&good).await.expect("good");
        tx.commit().await.expect("commits");
        let to = dir.path().join("on-its-way.db");
        console.backups.fetch_snapshot(&good.id, &to).await.expect("fetched");
        place.delete(&good.name).await.expect("gone");
        console.backups.fetch_snapshot(&good.id, &to).await.expect("it is there");
        assert_eq!(std::fs::read(&to).expect("the file"), b"a database");
        std::fs::remove_file(&to).expect("removed");
        assert!(console.backups.fetch_snapshot(&good.id, &to).await.is_err(), "the vault was asked again");
        console.stop().await;
    }
}
