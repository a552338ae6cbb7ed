//! Storage in the data directory is encrypted like the default storage, including its earlier snapshots.

use crate::support::snapshots::{IDENTITY, download_database, hourly, local_vault, operation_row, truncate};
use crate::support::{Fixture, HOUR, assert_field_error};
use futures::TryStreamExt;
use quorate_backup_storage::{Vault as Storage, VaultSecrets, names, recipients_of};
use quorate_core::backups::snapshots::DownloadRange;
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{
    BackupSettings, DefaultVault, Encryption, Manifest, MemberFiles, NewVault, Snapshot, SnapshotState, Vault,
};
use quorate_domain::operations::LogKind;
use quorate_store::NewOperation;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;
use std::fs;
use tempfile::TempDir;

pub(crate) fn recipient() -> Option<String> {
    recipients_of(&IDENTITY.into()).unwrap().pop()
}

impl Fixture {
    /// Without a recipient, the console generates a key.
    async fn add_encrypted(&self, recipient: Option<String>) -> (TempDir, Vault) {
        let dir = tempfile::tempdir().unwrap();
        let encryption = recipient.is_none().then_some(Encryption::Generate);
        let new = NewVault { recipient, encryption, ..local_vault("offsite", &dir.path().join("storage")) };
        (dir, self.create_vault(new, Default::default()).await.unwrap())
    }

    pub(crate) async fn add_encrypted_default(&self, recipient: Option<String>) -> (TempDir, Vault) {
        let (dir, vault) = self.add_encrypted(recipient).await;
        let choice = DefaultVault { vault: Some(vault.id.clone()), move_schedules: false };
        self.console.backups.set_default_vault(&self.global_permit().await, &choice).await.unwrap();
        (dir, vault)
    }

    async fn plain_snapshot(&self) -> Snapshot {
        self.clock.advance(1000);
        self.wait_for_manifest_rewrite(self.take_snapshot().await).await
    }

    async fn convert(&self) {
        self.console.backups.encrypt_earlier_snapshots().await.unwrap();
    }

    fn plain_files(&self) -> Vec<String> {
        self.files().into_iter().filter(|name| !name.contains(".age")).collect()
    }

    /// Opens the local storage as a user who has only `identity` would.
    async fn storage_with(&self, identity: &str) -> Storage {
        let secrets = VaultSecrets { identity: Some(identity.into()), ..Default::default() };
        Storage::open(&self.vault().await.location, None, &secrets).unwrap()
    }

    /// Asserts that the snapshot is good, and that both the console and `identity` decrypt it.
    async fn assert_encrypted(&self, snapshot: &Snapshot, identity: &str) {
        let row = self.row(&snapshot.id).await;
        assert!(row.is_good() && row.encrypted && !row.locked && row.vault == self.vault().await.id, "{row:?}");
        self.storage_with(identity).await.verify(&row.name, &snapshot.sha256).await.unwrap();

        let download = self.console.backups.download_snapshot(&self.global_permit().await, &row.id).await.unwrap();
        let stream = download.decrypted().unwrap().read(DownloadRange::All).await.unwrap();
        assert_eq!(stream.try_collect::<Vec<_>>().await.unwrap().concat().len() as u64, snapshot.bytes.0);
    }

    async fn set_plain_record(&self, plain: &Snapshot) {
        self.commit(async |tx| {
            tx.delete_snapshot(&plain.id).await?;
            tx.insert_snapshot(plain).await
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fallback_and_remaining_schedule_are_encrypted_and_readable_without_the_identity_of_the_default() {
    let fixture = Fixture::with_data(1, 0).await;
    fixture.create_schedule(hourly(fixture.vault().await.id, 5)).await.unwrap();
    let (dir, _) = fixture.add_encrypted_default(recipient()).await;
    fixture.clock.advance(HOUR);
    let rows = fixture.wait_for_snapshot_rows("the schedule has run", |rows| rows.iter().any(Snapshot::is_good)).await;
    fixture.assert_encrypted(&rows[0], IDENTITY).await;

    drop(dir);
    let database = download_database(&fixture.etcd.client(0)).await;
    let upload = fixture.wait_for_content_verification(&fixture.upload(&database).await.id).await;
    fixture.assert_encrypted(&upload, IDENTITY).await;
    assert_eq!(fixture.plain_files(), [""; 0]);

    let plain = local_vault("local", &fixture.vault_dir());
    let refusal = fixture.edit_vault(&upload.vault, plain, Default::default()).await.unwrap_err();
    assert_field_error(&refusal, "encryption", "default storage is encrypted");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn local_storage_follows_a_new_key_and_drops_one_that_was_never_saved() {
    let fixture = Fixture::with_data(1, 0).await;
    let backups = &fixture.console.backups;
    let (_dir, unsaved) = fixture.add_encrypted_default(None).await;
    assert_eq!(fixture.vault().await.recipient, unsaved.recipient);
    let earlier = fixture.take_snapshot_in(&fixture.vault().await).await;
    let earlier_identity = backups.unsaved_vault_identity(&fixture.global_permit().await, &unsaved.id).await.unwrap();
    backups.delete_vault(&fixture.global_permit().await, &unsaved.id).await.unwrap();
    assert_eq!(fixture.vault().await.recipient, None);

    let (_dir, offsite) = fixture.add_encrypted(None).await;
    let settings = BackupSettings { default_vault: Some(offsite.id.clone()) };
    backups.set_backup_settings(&fixture.permit().await, &settings).await.unwrap();
    assert_eq!(fixture.vault().await.recipient, offsite.recipient);

    let rotated = NewVault { recipient: recipient(), ..NewVault::from(&offsite) };
    let secrets = NewVaultSecrets { identity: Some(IDENTITY.into()), ..Default::default() };
    fixture.edit_vault(&offsite.id, rotated, secrets).await.unwrap();
    fixture.assert_encrypted(&fixture.take_snapshot_in(&fixture.vault().await).await, IDENTITY).await;
    fixture.assert_encrypted(&earlier, &earlier_identity).await;
    assert_eq!(fixture.audited_actions("local").await[..4], ["vault.change_keys"; 4]);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_snapshot_is_converted_with_its_protection_and_configuration_once_the_key_is_saved() {
    let fixture = Fixture::with_data(1, 1).await;
    let (backups, manage) = (&fixture.console.backups, fixture.global_permit().await);
    let plain = fixture.plain_snapshot().await;
    backups.protect_snapshot(&manage, &plain.id, true).await.unwrap();
    let files = vec![("/etc/default/etcd".into(), "ETCD_NAME=m1".into())];
    let members = vec![MemberFiles { member: "m1".into(), files, problem: String::new() }];
    fixture.storage_with(IDENTITY).await.put_json(&names::configurations(&plain.name), &members).await.unwrap();

    let (_dir, offsite) = fixture.add_encrypted_default(None).await;
    fixture.convert().await;
    assert_eq!((fixture.plain_files().len(), fixture.files().len()), (3, 3));

    let identity = backups.unsaved_vault_identity(&fixture.global_permit().await, &offsite.id).await.unwrap();
    backups.confirm_vault_identity_saved(&manage, &offsite.id).await.unwrap();
    fixture.convert().await;
    assert_eq!((fixture.plain_files().len(), fixture.files().len()), (0, 3));
    let row = fixture.row(&plain.id).await;
    assert_eq!(fixture.audited_actions(&row.name).await, ["snapshot.encrypt"]);
    assert!(row.protected && row.content.is_some(), "{row:?}");
    fixture.assert_encrypted(&plain, &identity).await;

    let bundle = backups.snapshot_bundle(&fixture.global_permit().await, &plain.id).await.unwrap();
    assert_eq!((bundle.members, bundle.manifest.unwrap().snapshot.name), (members, row.name));
    let scan = backups.scan_vault(&manage, &plain.vault).await.unwrap();
    assert_eq!((scan.added, scan.missing, scan.skipped), (0, 0, 0));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_waits_for_readers_and_paused_operations_and_keeps_a_damaged_original() {
    let fixture = Fixture::with_data(1, 0).await;
    let backups = &fixture.console.backups;
    let (damaged, read, needed) =
        (fixture.plain_snapshot().await, fixture.plain_snapshot().await, fixture.plain_snapshot().await);
    truncate(&fixture.vault_dir().join(&damaged.name), 4096);
    let download = backups.download_snapshot(&fixture.global_permit().await, &read.id).await.unwrap();
    let plan_json = format!(r#"{{"params":{{"snapshot":"{}"}}}}"#, needed.id);
    let operation = NewOperation { plan_json, ..operation_row(1, "restore_in_place", fixture.id.clone()) };
    let log =
        async |kind| fixture.commit(async |tx| tx.append_log(&operation.id, 0, kind, "", Timestamp(200)).await).await;
    fixture.commit(async |tx| tx.insert_operation(&operation).await).await;
    log(LogKind::Started).await;
    log(LogKind::Failed).await;

    let (_dir, _) = fixture.add_encrypted_default(recipient()).await;
    // Either this run or the job's reports the damage.
    let _ = backups.encrypt_earlier_snapshots().await;
    assert_eq!(fixture.row(&damaged.id).await.state, SnapshotState::Failed);
    assert_eq!((fixture.plain_files().len(), fixture.files().len()), (6, 6));

    let chunks: Vec<_> = download.read(DownloadRange::All).await.unwrap().try_collect().await.unwrap();
    assert!(chunks.concat() == fixture.contents(&read));
    log(LogKind::FinishedManually).await;
    until(SETTLE_TIMEOUT, "both are converted", async || {
        fixture.convert().await;
        fixture.plain_files() == [damaged.name.clone(), names::manifest(&damaged.name)]
    })
    .await;
    fixture.assert_encrypted(&read, IDENTITY).await;
    fixture.assert_encrypted(&needed, IDENTITY).await;
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_resumes_from_every_state_that_a_power_cut_or_a_console_restore_leaves() {
    let mut fixture = Fixture::with_data(1, 0).await;
    let plain = fixture.row(&fixture.plain_snapshot().await.id).await;
    let (dir, copy) = (fixture.vault_dir(), names::counterpart(&plain.name));
    let originals = [names::manifest(&plain.name), plain.name.clone()].map(|name| dir.join(name));
    let originals = originals.map(|path| (fs::read(&path).unwrap(), path));
    let put_back = |count: usize| originals[..count].iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    let (_dir, _) = fixture.add_encrypted_default(recipient()).await;
    fixture.convert().await;

    for (state, is_record_plain, original_files) in [
        ("partial copy", true, 2),
        ("no manifest", true, 2),
        ("damaged copy", true, 2),
        ("complete copy", true, 2),
        ("complete copy", false, 2),
        ("marked as damaged", false, 2),
        ("complete copy", false, 1),
        ("complete copy", true, 0),
        ("marked as missing", true, 0),
    ] {
        fixture.console.stop().await;
        put_back(original_files);
        if is_record_plain {
            fixture.set_plain_record(&plain).await;
        }
        match state {
            "partial copy" => fs::rename(dir.join(&copy), dir.join(format!("{copy}.part"))).unwrap(),
            "no manifest" => fs::remove_file(dir.join(names::manifest(&copy))).unwrap(),
            "damaged copy" => truncate(&dir.join(&copy), 4096),
            "marked as damaged" => {
                truncate(&dir.join(&copy), 4096);
                fixture.commit(async |tx| tx.mark_snapshot_failed(&plain.id, "the file is truncated").await).await;
            }
            "marked as missing" => {
                let problem = quorate_backup_storage::VaultError::NotFound { name: plain.name.clone() }.to_string();
                fixture.commit(async |tx| tx.mark_snapshot_failed(&plain.id, &problem).await).await;
            }
            _ => {}
        }

        fixture.console = fixture.new_console();
        fixture.console.start().await.unwrap();
        fixture.convert().await;
        assert_eq!(fixture.files(), [copy.clone(), names::manifest(&copy)], "{state}");
        fixture.assert_encrypted(&plain, IDENTITY).await;
        let manifest: Manifest = serde_json::from_slice(&fs::read(dir.join(names::manifest(&copy))).unwrap()).unwrap();
        assert!(manifest.snapshot.is_good() && manifest.snapshot.name == copy, "{state}");
    }

    put_back(2);
    fixture.delete_snapshot(&plain.id, false).await.unwrap();
    assert_eq!(fixture.files(), [""; 0]);
    fixture.console.stop().await;
}
