//! Helpers for snapshot, schedule, drill and backup storage tests.

use crate::support::Fixture;
use bytes::Bytes;
use quorate_core::backups::snapshots::NewUpload;
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_core::{Actor, act};
use quorate_domain::backups::snapshots::{
    BackupHealth, Drill, Encryption, Manifest, NewDrill, NewSchedule, NewVault, Retention, Schedule, Snapshot,
    SnapshotOrigin, SnapshotState, Vault, VaultLocation,
};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::plan::OperationClass;
use quorate_domain::{ClusterId, DrillId, OperationId, Problem, ScheduleId, SnapshotId, Timestamp, VaultId};
use quorate_etcd::MemberClient;
use quorate_store::{NewOperation, SnapshotFilter};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use std::path::{Path, PathBuf};
use tokio_util::sync::CancellationToken;

/// A database size that exceeds the connection buffers and keeps a transfer running long enough for a test to interrupt
/// it.
pub const LARGE_DB_MIB: usize = 64;
/// An `age-keygen` identity that is used only in tests.
pub const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";

/// Returns the sorted file names in `folder`, without the backup storage marker.
pub fn files(folder: &Path) -> Vec<String> {
    let names = std::fs::read_dir(folder).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> = names.filter(|name| !name.starts_with(".quorate-vault-")).collect();
    names.sort();
    names
}

pub fn truncate(path: &Path, length: u64) {
    std::fs::File::options().write(true).open(path).unwrap().set_len(length).unwrap();
}

pub fn local_vault(name: &str, directory: &Path) -> NewVault {
    let location = VaultLocation::Local { directory: directory.display().to_string() };
    NewVault { name: name.into(), location, budget: None, recipient: None, encryption: Some(Encryption::None) }
}

pub fn hourly(vault: VaultId, keep_last: u32) -> NewSchedule {
    NewSchedule {
        vault,
        cron: "0 * * * *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention { last: keep_last, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    }
}

pub fn nightly_drill_schedule(vault: VaultId) -> NewSchedule {
    NewSchedule { retention: Retention::default(), drill_cron: "0 4 * * *".into(), ..hourly(vault, 0) }
}

pub fn operation_row(n: u8, kind: &str, cluster: ClusterId) -> NewOperation {
    NewOperation {
        id: OperationId::from_random([n; 10]),
        kind: kind.into(),
        kind_version: 1,
        class: OperationClass::Dangerous,
        title: format!("{kind} of orders"),
        cluster: Some(cluster),
        cluster_name: "orders".into(),
        actor: "anna".into(),
        approved_by: String::new(),
        plan_json: "{}".into(),
        view_json: r#"{"steps":[{"title":"first"}]}"#.into(),
        other_clusters: Vec::new(),
        step_count: 1,
        hosts: Vec::new(),
        started_at: Timestamp(100),
    }
}

/// Downloads a snapshot directly from etcd.
pub async fn download_database(client: &MemberClient) -> Vec<u8> {
    let download = client.call(SETTLE_TIMEOUT, async |etcd| {
        let (mut stream, mut bytes) = (etcd.maintenance_client().snapshot().await?, Vec::new());
        while let Some(part) = stream.message().await? {
            bytes.extend_from_slice(part.blob());
        }
        Ok(bytes)
    });
    download.await.unwrap()
}

pub async fn wait_for_verified_manifest(path: &Path) {
    until(SETTLE_TIMEOUT, "the content check has finished", async || {
        let manifest = std::fs::read(path).ok().and_then(|json| serde_json::from_slice::<Manifest>(&json).ok());
        manifest.is_some_and(|manifest| manifest.snapshot.content.is_some())
    })
    .await;
}

impl<E> Fixture<E> {
    pub fn vault_dir(&self) -> PathBuf {
        self.dir.path().join("vault")
    }

    pub async fn vault(&self) -> Vault {
        self.console.backups.vaults(&self.permit().await).await.unwrap().remove(0)
    }

    pub async fn create_vault(&self, vault: NewVault, secrets: NewVaultSecrets) -> Result<Vault, Problem> {
        Ok(self.console.backups.create_vault(&self.permit().await, vault, secrets).await?)
    }

    pub async fn edit_vault(&self, id: &VaultId, vault: NewVault, secrets: NewVaultSecrets) -> Result<Vault, Problem> {
        Ok(self.console.backups.edit_vault(&self.permit().await, id, vault, secrets).await?)
    }
}

impl Fixture {
    pub async fn start_snapshot(&self) -> Result<Snapshot, Problem> {
        self.console.backups.take_snapshot(&self.permit().await, None, "").await.map_err(Problem::from)
    }

    /// Waits until the snapshot is no longer in progress, and returns its row.
    pub async fn wait_for_snapshot(&self, id: &SnapshotId) -> Snapshot {
        until_some(SETTLE_TIMEOUT, "the snapshot has ended", async || {
            Some(self.row(id).await).filter(|row| row.state != SnapshotState::Taking)
        })
        .await
    }

    pub async fn take_snapshot(&self) -> Snapshot {
        let row = self.wait_for_snapshot(&self.start_snapshot().await.unwrap().id).await;
        assert!(row.is_good(), "{}", row.problem);
        row
    }

    /// Waits for the background content check, which reads the snapshot and then rewrites its manifest through a
    /// `.part` file.
    pub async fn wait_for_manifest_rewrite(&self, row: Snapshot) -> Snapshot {
        let path = self.vault_dir().join(format!("{}.manifest.json", row.name));
        wait_for_verified_manifest(&path).await;
        row
    }

    /// Returns the file names in the default backup storage, without the backup storage marker.
    pub fn files(&self) -> Vec<String> {
        files(&self.vault_dir())
    }

    pub async fn row(&self, id: &SnapshotId) -> Snapshot {
        self.store.snapshot(id).await.unwrap().unwrap()
    }

    /// Resets a good snapshot's row to "in progress", as it was before the result was stored.
    pub async fn reset_to_in_progress(&self, good: &Snapshot) {
        let in_progress = Snapshot {
            state: SnapshotState::Taking,
            cluster: good.cluster.clone().filter(|_| good.origin != SnapshotOrigin::Upload),
            sha256: String::new(),
            bytes: JsonU64(0),
            revision: None,
            etcd_checksum_valid: None,
            content: None,
            ..good.clone()
        };
        let mut tx = self.store.begin().await.unwrap();
        tx.delete_snapshot(&good.id).await.unwrap();
        tx.insert_snapshot(&in_progress).await.unwrap();
        tx.commit().await.unwrap();
    }

    /// Returns the audited actions on `object`, newest first.
    pub async fn audited_actions(&self, object: &str) -> Vec<String> {
        self.audit_events(&Actor::cli())
            .await
            .into_iter()
            .filter(|event| event.object == object)
            .map(|event| event.action)
            .collect()
    }

    /// Sets the size limit of the first backup storage.
    pub async fn set_vault_size_limit(&self, budget: u64) {
        let Vault { id, name, location, .. } = self.vault().await;
        let new_vault = NewVault { name, location, budget: Some(JsonU64(budget)), recipient: None, encryption: None };
        self.edit_vault(&id, new_vault, Default::default()).await.unwrap();
    }

    /// Waits until the console knows the size that the first member's database has after all writes, and returns it.
    pub async fn wait_for_database_size(&self) -> u64 {
        let (client, permit) = (self.etcd.client(0), self.permit().await);
        // Hashing commits etcd's pending batch.
        client.call(SETTLE_TIMEOUT, async |etcd| Ok(etcd.maintenance_client().hash().await?)).await.unwrap();
        until_some(SETTLE_TIMEOUT, "the console knows the size", async || {
            let size = client.status(SETTLE_TIMEOUT).await.unwrap().status.db_size;
            let view = self.console.clusters.cluster(&permit).await.unwrap();
            (view.members[0].status.as_ref()?.db_size == size).then_some(size.0)
        })
        .await
    }

    /// Starts a snapshot and returns when the first bytes have arrived from a member.
    pub async fn start_snapshot_transfer(&self) -> Snapshot {
        let permit = self.global_permit::<act::ViewClusters>().await;
        let mut live = self.console.clusters.subscribe(&permit, CancellationToken::new()).unwrap();
        self.start_snapshot().await.unwrap();
        loop {
            match live.next().await.unwrap() {
                LiveMessage::Snapshot { snapshot } if !snapshot.member.is_empty() => return *snapshot,
                _ => {}
            }
        }
    }

    pub async fn create_schedule(&self, settings: NewSchedule) -> Result<Schedule, Problem> {
        Ok(self.console.backups.create_schedule(&self.permit().await, settings).await?)
    }

    pub async fn edit_schedule(&self, id: &ScheduleId, settings: NewSchedule) -> Result<Schedule, Problem> {
        Ok(self.console.backups.edit_schedule(&self.permit().await, id, settings).await?)
    }

    pub async fn delete_snapshot(&self, id: &SnapshotId, record_only: bool) -> Result<(), Problem> {
        Ok(self.console.backups.delete_snapshot(&self.permit().await, id, record_only, false).await?)
    }

    pub async fn start_drill(&self, id: &SnapshotId, request: &NewDrill) -> Result<Drill, Problem> {
        Ok(self.console.backups.start_drill(&self.permit().await, id, request).await?)
    }

    /// Waits until the snapshot's content has been verified, and returns its row.
    pub async fn wait_for_content_verification(&self, id: &SnapshotId) -> Snapshot {
        until_some(SETTLE_TIMEOUT, "the content is verified", async || {
            let row = self.row(id).await;
            row.content.is_some().then_some(row)
        })
        .await
    }

    pub async fn drills(&self) -> Vec<Drill> {
        self.console.backups.drills(&self.permit().await, None).await.unwrap()
    }

    pub async fn wait_for_drill(&self, id: &DrillId) -> Drill {
        until_some(SETTLE_TIMEOUT, "the drill has ended", async || {
            self.drills().await.into_iter().find(|drill| drill.id == *id && drill.ended_at.is_some())
        })
        .await
    }

    /// Takes a snapshot into the backup storage `vault` and returns its final row, even if the snapshot failed.
    pub async fn take_snapshot_in(&self, vault: &Vault) -> Snapshot {
        let started = self.console.backups.take_snapshot(&self.permit().await, Some(&vault.id), "").await.unwrap();
        self.wait_for_snapshot(&started.id).await
    }

    pub async fn rows(&self) -> Vec<Snapshot> {
        self.store.snapshots(&SnapshotFilter::default(), 50).await.unwrap()
    }

    pub async fn wait_for_snapshot_rows(
        &self,
        description: &str,
        ready: impl Fn(&[Snapshot]) -> bool,
    ) -> Vec<Snapshot> {
        until_some(SETTLE_TIMEOUT, description, async || Some(self.rows().await).filter(|rows| ready(rows))).await
    }

    pub async fn backup_health(&self) -> BackupHealth {
        self.console.backups.backup_health(&self.permit().await).await.unwrap()
    }

    /// Reads the file of a snapshot in the default backup storage.
    pub fn contents(&self, snapshot: &Snapshot) -> Vec<u8> {
        std::fs::read(self.vault_dir().join(&snapshot.name)).unwrap()
    }

    pub async fn try_download(&self, id: &SnapshotId) -> Result<(), Problem> {
        Ok(self.console.backups.download_snapshot(&self.global_permit().await, id).await.map(drop)?)
    }

    /// Uploads `bytes` in one chunk, as a snapshot of the cluster.
    pub async fn upload(&self, bytes: &[u8]) -> Snapshot {
        let request = NewUpload { cluster: Some(self.id.clone()), ..NewUpload::default() };
        self.upload_in_chunks(request, bytes, bytes.len()).await.unwrap()
    }

    pub async fn upload_in_chunks(
        &self,
        request: NewUpload,
        bytes: &[u8],
        chunk_size: usize,
    ) -> Result<Snapshot, Problem> {
        let chunks: Vec<_> =
            bytes.chunks(chunk_size).map(|chunk| std::io::Result::Ok(Bytes::copy_from_slice(chunk))).collect();
        Ok(self.console.backups.upload_snapshot(&self.permit().await, request, futures::stream::iter(chunks)).await?)
    }

    /// Stores `bytes` in the default backup storage as a good, unverified snapshot.
    pub async fn insert_good_snapshot(&self, snapshot: &Snapshot, bytes: &[u8]) {
        std::fs::write(self.vault_dir().join(&snapshot.name), bytes).unwrap();
        let mut tx = self.store.begin().await.unwrap();
        tx.insert_snapshot(snapshot).await.unwrap();
        tx.finish_snapshot(snapshot).await.unwrap();
        tx.commit().await.unwrap();
    }

    pub async fn insert_running_operation(&self, n: u8, kind: &str) -> OperationId {
        let operation = operation_row(n, kind, self.id.clone());
        self.commit(async |tx| tx.insert_operation(&operation).await).await;
        operation.id
    }
}
