//! Snapshots whose file was changed in backup storage, and the audit records of downloads.

use crate::support::Fixture;
use crate::support::snapshots::{IDENTITY, local_vault};
use futures::{StreamExt, TryStreamExt};
use quorate_core::Actor;
use quorate_core::backups::snapshots::{Download, DownloadRange};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::audit::{AuditEvent, AuditOutcome};
use quorate_domain::backups::snapshots::{NewVault, Snapshot, SnapshotState};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use std::path::Path;

fn flip_bit(directory: &Path, snapshot: &Snapshot) {
    let path = directory.join(&snapshot.name);
    let mut bytes = std::fs::read(&path).unwrap();
    let offset = bytes.len() / 2;
    bytes[offset] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

impl Fixture {
    async fn checked_snapshot(&self) -> Snapshot {
        self.clock.advance(1000);
        self.wait_for_manifest_rewrite(self.take_snapshot().await).await
    }

    async fn open_download(&self, snapshot: &Snapshot) -> Download {
        self.console.backups.download_snapshot(&self.global_permit().await, &snapshot.id).await.unwrap()
    }

    async fn download_records(&self, snapshot: &Snapshot) -> Vec<AuditEvent> {
        let mut events = self.audit_events(&Actor::cli()).await;
        events.retain(|event| event.action == "snapshot.download" && event.object == snapshot.name);
        events
    }

    /// Asserts that the download ends with an error before the client has all bytes.
    async fn assert_download_fails(&self, snapshot: &Snapshot, download: Download, from: u64) {
        let (length, mut received, mut has_failed) = (download.bytes(), from, true);
        let range = if from == 0 { DownloadRange::All } else { DownloadRange::Part(from..length) };
        if let Ok(stream) = download.read(range).await {
            let chunks: Vec<_> = stream.collect().await;
            received += chunks.iter().flatten().map(|chunk| chunk.len() as u64).sum::<u64>();
            has_failed = chunks.last().is_some_and(Result::is_err);
        }
        assert!(has_failed && received < length, "{received} of {length} bytes");

        assert_eq!(self.row(&snapshot.id).await.state, SnapshotState::Failed);
        let record = self.download_records(snapshot).await.remove(0);
        assert!(record.outcome == AuditOutcome::Failed && record.detail.contains("incomplete after"), "{record:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_or_resumed_download_of_a_damaged_snapshot_fails() {
    let fixture = Fixture::with_data(1, 4).await;
    for is_resumed in [false, true] {
        let snapshot = fixture.checked_snapshot().await;
        flip_bit(&fixture.vault_dir(), &snapshot);
        // The damage is in the part that the client already has.
        let from = if is_resumed { snapshot.bytes.0 - 1000 } else { 0 };
        fixture.assert_download_fails(&snapshot, fixture.open_download(&snapshot).await, from).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn download_of_a_damaged_encrypted_snapshot_fails_with_or_without_decryption() {
    let fixture = Fixture::with_data(1, 4).await;
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join("encrypted");
    let recipient = quorate_backup_storage::recipients_of(&IDENTITY.into()).unwrap().pop();
    let vault = NewVault { recipient, encryption: None, ..local_vault("encrypted", &directory) };
    let secrets = NewVaultSecrets { identity: Some(IDENTITY.into()), ..Default::default() };
    let vault = fixture.create_vault(vault, secrets).await.unwrap();

    for decrypts in [false, true] {
        fixture.clock.advance(1000);
        let snapshot = fixture.wait_for_content_verification(&fixture.take_snapshot_in(&vault).await.id).await;
        assert!(snapshot.encrypted);
        flip_bit(&directory, &snapshot);
        let download = fixture.open_download(&snapshot).await;
        let download = if decrypts { download.decrypted().unwrap() } else { download };
        fixture.assert_download_fails(&snapshot, download, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_distinguishes_an_abandoned_download_from_a_complete_one() {
    let fixture = Fixture::with_data(1, 4).await;
    let snapshot = fixture.checked_snapshot().await;

    drop(fixture.open_download(&snapshot).await.read(DownloadRange::All).await.unwrap());
    let abandoned =
        until_some(SETTLE_TIMEOUT, "it is audited", async || fixture.download_records(&snapshot).await.pop()).await;
    assert!(abandoned.outcome == AuditOutcome::Failed && abandoned.detail.contains("closed"), "{abandoned:?}");

    let stream = fixture.open_download(&snapshot).await.read(DownloadRange::All).await.unwrap();
    let chunks: Vec<_> = stream.try_collect().await.unwrap();
    assert!(chunks.concat() == fixture.contents(&snapshot));
    assert_eq!(fixture.download_records(&snapshot).await[0].outcome, AuditOutcome::Ok);
    let actions = fixture.audited_actions(&snapshot.name).await;
    assert_eq!(actions[..4], ["snapshot.download", "snapshot.download_start"].repeat(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_snapshots_are_reread_until_one_is_intact() {
    let fixture = Fixture::with_data(1, 0).await;
    let mut snapshots = Vec::new();
    for _ in 0..4 {
        snapshots.push(fixture.checked_snapshot().await);
    }
    let wait_for_failure = async |fixture: &Fixture, snapshot: &Snapshot| {
        until(SETTLE_TIMEOUT, "the damage is found", async || !fixture.row(&snapshot.id).await.is_good()).await;
    };

    flip_bit(&fixture.vault_dir(), &snapshots[3]);
    flip_bit(&fixture.vault_dir(), &snapshots[2]);
    let fixture = fixture.restart().await;
    wait_for_failure(&fixture, &snapshots[2]).await;
    let health = fixture.backup_health().await;
    assert!(health.problem.contains("checksum mismatch") && health.last_good == Some(snapshots[1].at), "{health:?}");

    flip_bit(&fixture.vault_dir(), &snapshots[1]);
    fixture.console.backups.scan_vault(&fixture.permit().await, &snapshots[1].vault).await.unwrap();
    wait_for_failure(&fixture, &snapshots[1]).await;
    assert!(fixture.row(&snapshots[0].id).await.is_good());
}
