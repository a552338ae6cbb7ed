//! Console database backups to real backup storage locations: manual and scheduled runs, encryption, retention and
//! failure reporting.

use crate::support::snapshots::{IDENTITY, local_vault, operation_row};
use crate::support::{DAY, Fixture, HOUR};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::backups::console_backup::{ConsoleBackup, ConsoleBackups, ConsoleSchedule, NewConsoleSchedule};
use quorate_domain::backups::snapshots::{NewVault, SnapshotState};
use quorate_domain::operations::LogKind;
use quorate_domain::{ClusterId, Problem, ProblemKind, Timestamp, VaultId};
use quorate_rules::backups::console_backup::ConsoleBackupManifest;
use quorate_store::{KEY_FILE, MasterKey, StagedBackup, StoreError};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};
use secrecy::SecretString;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

impl Fixture<()> {
    /// Omits the backup that saving the schedule takes.
    async fn backups(&self) -> ConsoleBackups {
        let mut all = self.console.backups.console_backups(&self.permit().await).await.unwrap();
        all.backups.retain(|backup| !backup.is_after_change);
        all
    }

    async fn back_up(&self, vault: Option<&VaultId>) -> ConsoleBackup {
        self.console.backups.back_up_console(&self.permit().await, vault).await.unwrap()
    }

    async fn set_schedule(&self, schedule: NewConsoleSchedule) -> Result<ConsoleSchedule, Problem> {
        Ok(self.console.backups.set_console_schedule(&self.permit().await, schedule).await?)
    }

    async fn schedule_daily(&self, keep: u32) -> NewConsoleSchedule {
        let (vault, cron) = (self.vault().await.id, "0 3 * * *".into());
        let schedule = NewConsoleSchedule { vault, cron, time_zone: "UTC".into(), keep, enabled: true };
        self.set_schedule(schedule.clone()).await.unwrap();
        schedule
    }

    fn file(&self, backup: &ConsoleBackup) -> PathBuf {
        self.vault_dir().join(&backup.name)
    }

    /// Waits until there are `count` backups and none is in progress, and returns them.
    async fn wait_for_backups(&self, count: usize) -> Vec<ConsoleBackup> {
        until_some(SETTLE_TIMEOUT, "the backups have finished", async || {
            let backups = self.backups().await.backups;
            (backups.len() == count && backups.iter().all(|backup| backup.state != SnapshotState::Taking))
                .then_some(backups)
        })
        .await
    }
}

/// Returns whether `bytes` is a console backup that opens with the fixture's master key.
async fn is_restorable(fixture: &Fixture<()>, bytes: &[u8]) -> bool {
    let restore_dir = tempfile::tempdir().unwrap();
    let Ok(staged) = StagedBackup::read(restore_dir.path(), bytes, false, false) else { return false };
    let key = MasterKey::read(&fixture.dir.path().join(KEY_FILE)).unwrap();
    let store = staged.open(key, Timestamp(0)).await.unwrap();
    let same_vault_count = store.vaults().await.unwrap().len() == fixture.store.vaults().await.unwrap().len();
    store.close().await;
    same_vault_count
}

#[tokio::test]
async fn console_backup_is_verified_has_a_manifest_and_is_not_a_snapshot() {
    let fixture = Fixture::without_cluster().await;
    let backup = fixture.back_up(None).await;
    assert_eq!((backup.state, backup.problem.as_str(), backup.actor.as_str()), (SnapshotState::Good, "", "cli"));
    let bytes = fs::read(fixture.file(&backup)).unwrap();
    assert_eq!(bytes.len() as u64, backup.bytes.0);
    assert!(is_restorable(&fixture, &bytes).await);
    let manifest = fs::read(fixture.vault_dir().join(format!("{}.manifest.json", backup.name))).unwrap();
    let manifest: ConsoleBackupManifest = serde_json::from_slice(&manifest).unwrap();
    assert_eq!((&manifest.backup, manifest.schema >= 7), (&backup, true));
    let overview = fixture.backups().await;
    assert_eq!((overview.health.last_good, overview.health.scheduled), (Some(backup.at), false));
    assert_eq!(fixture.vault().await.snapshots, 0);
    let audit = fixture.store.audit_page(None, 5).await.unwrap();
    let row = audit.iter().find(|row| row.action == "console.backup").unwrap();
    assert!(row.detail.contains(&backup.name) && row.actor == "cli", "{row:?}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn console_backup_is_compressed_and_damage_makes_it_invalid() {
    let fixture = Fixture::without_cluster().await;
    let backup = fixture.back_up(None).await;
    let bytes = fs::read(fixture.file(&backup)).unwrap();
    let restore_dir = tempfile::tempdir().unwrap();
    let stage = |bytes: &[u8]| StagedBackup::read(restore_dir.path(), bytes, false, false);
    assert_eq!(stage(&bytes).unwrap().sha256, backup.sha256);

    let mut plain: Vec<u8> = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(bytes.as_slice()), &mut plain).unwrap();
    assert!(plain.len() > 3 * bytes.len() && is_restorable(&fixture, &plain).await);

    for index in [2, bytes.len() / 2, bytes.len() - 1] {
        let mut changed = bytes.clone();
        changed[index] ^= 0xff;
        for damaged in [&changed[..], &bytes[..index]] {
            assert!(matches!(stage(damaged), Err(StoreError::InvalidBackup { .. })), "byte {index}");
        }
    }
    fixture.console.stop().await;
}

#[tokio::test]
async fn console_backup_is_encrypted_if_its_storage_has_an_age_recipient() {
    let fixture = Fixture::without_cluster().await;
    let identity = SecretString::from(IDENTITY);
    let recipient = quorate_backup_storage::recipients_of(&identity).unwrap().remove(0);
    let new_vault = NewVault {
        recipient: Some(recipient),
        encryption: None,
        ..local_vault("sealed", &fixture.dir.path().join("sealed"))
    };
    let secrets = NewVaultSecrets { identity: Some(identity), ..NewVaultSecrets::default() };
    let vault = fixture.create_vault(new_vault, secrets).await.unwrap();
    let backup = fixture.back_up(Some(&vault.id)).await;
    assert_eq!((backup.state, backup.encrypted, backup.problem.as_str()), (SnapshotState::Good, true, ""));
    let bytes = fs::read(fixture.dir.path().join("sealed").join(&backup.name)).unwrap();
    assert!(bytes.starts_with(b"age-encryption.org/v1") && backup.name.ends_with(".db.gz.age"), "{}", backup.name);
    let error = StagedBackup::read(fixture.dir.path(), bytes.as_slice(), false, true).unwrap_err();
    assert!(error.to_string().contains("age --decrypt"), "{error}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn scheduled_console_backups_run_and_respect_retention() {
    let fixture = Fixture::without_cluster().await;
    let snapshot = fixture.vault_dir().join("20261101-000000-demo-etcd-backup.db");
    fs::write(&snapshot, "a snapshot of some cluster").unwrap();
    fixture.schedule_daily(2).await;
    for count in 1..=2 {
        fixture.clock.advance(DAY);
        fixture.wait_for_backups(count).await;
    }
    // A week of missed runs results in a single run.
    fixture.clock.advance(7 * DAY);
    let first = fixture.backups().await.backups.pop().unwrap();
    let remaining = until_some(SETTLE_TIMEOUT, "the oldest backup is deleted", async || {
        let backups = fixture.backups().await.backups;
        let settled = backups.iter().all(|backup| backup.state == SnapshotState::Good && backup.id != first.id);
        (settled && backups.len() == 2).then_some(backups)
    })
    .await;
    assert!(!fixture.file(&first).exists() && remaining.iter().all(|backup| fixture.file(backup).exists()));
    let entries = fs::read_dir(fixture.vault_dir()).unwrap();
    // Ignore the backup storage's marker, which is a hidden file.
    let visible = entries.filter(|entry| !entry.as_ref().unwrap().file_name().to_string_lossy().starts_with('.'));
    assert_eq!(visible.count(), 7, "the first backup, two scheduled ones, their manifests and the snapshot");
    assert!(snapshot.exists());
    let schedule = fixture.backups().await.schedule.unwrap();
    assert_eq!(schedule.last_at, Some(remaining[0].at));
    assert!(schedule.next_at > Some(remaining[0].at));
    assert!(remaining.iter().all(|backup| backup.actor == "console"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn failed_console_backup_reports_the_reason_and_becomes_overdue() {
    let fixture = Fixture::without_cluster().await;
    fixture.schedule_daily(2).await;
    let vault = fixture.vault_dir();
    fs::remove_dir_all(&vault).unwrap();
    fixture.clock.advance(DAY);
    let failed = fixture.wait_for_backups(1).await.remove(0);
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("not found; check that the disk is mounted"), "{}", failed.problem);
    let health = fixture.backups().await.health;
    assert_eq!(health.problem, failed.problem);
    assert_eq!(health.overdue_since(failed.at), None);
    let later = failed.at.plus_millis(2 * 3_600_000);
    assert_eq!(health.overdue_since(later), Some(failed.at));
    fixture.console.stop().await;
}

#[tokio::test]
async fn backup_to_unmounted_storage_fails_and_older_backups_are_kept() {
    let fixture = Fixture::without_cluster().await;
    fixture.schedule_daily(1).await;
    let good = fixture.back_up(None).await;
    let (vault, disk) = (fixture.vault_dir(), fixture.dir.path().join("disk"));
    fs::rename(&vault, &disk).unwrap();
    fs::DirBuilder::new().mode(0o700).create(&vault).unwrap();
    let failed = fixture.back_up(None).await;
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("Check that the disk is mounted."), "{}", failed.problem);
    assert_eq!(fs::read_dir(&vault).unwrap().count(), 0);
    assert!(fixture.vault().await.problem.contains("Check that the disk is mounted."));
    assert!(fixture.backups().await.backups.iter().any(|backup| backup.id == good.id));
    fs::remove_dir(&vault).unwrap();
    fs::rename(&disk, &vault).unwrap();
    let retried = fixture.back_up(None).await;
    assert_eq!((retried.state, fixture.vault().await.problem), (SnapshotState::Good, String::new()));
    assert!(fixture.file(&retried).exists() && !fixture.file(&good).exists(), "retention keeps one backup");
    fixture.console.stop().await;
}

#[tokio::test]
async fn storage_used_by_console_backups_cannot_be_deleted_or_moved() {
    let fixture = Fixture::without_cluster().await;
    let schedule = fixture.schedule_daily(2).await;
    let result =
        fixture.console.backups.delete_vault(&fixture.permit().await, &schedule.vault).await.map_err(Problem::from);
    assert_eq!(result.unwrap_err().kind, ProblemKind::Conflict);
    fixture.back_up(None).await;
    let new_vault = local_vault("local", &fixture.dir.path().join("other"));
    let moved = fixture.edit_vault(&schedule.vault, new_vault, NewVaultSecrets::default()).await;
    assert_eq!(moved.unwrap_err().kind, ProblemKind::Conflict);
    fixture.console.stop().await;
}

#[tokio::test]
async fn invalid_schedule_is_reported_per_field() {
    let fixture = Fixture::without_cluster().await;
    let vault = fixture.vault().await.id;
    let bad = NewConsoleSchedule { vault, cron: "often".into(), time_zone: "Atlantis".into(), keep: 0, enabled: true };
    let result = fixture.set_schedule(bad.clone()).await;
    let fields: Vec<String> = result.unwrap_err().fields.into_iter().map(|error| error.field).collect();
    assert_eq!(fields, ["time_zone", "cron", "keep"]);
    let unknown_vault = NewConsoleSchedule {
        vault: VaultId::from_random([9; 10]),
        cron: "0 3 * * *".into(),
        time_zone: "UTC".into(),
        keep: 1,
        ..bad
    };
    let result = fixture.set_schedule(unknown_vault).await;
    assert!(result.unwrap_err().message_for("vault").is_some());
    assert_eq!(fixture.backups().await.schedule, None);
    fixture.console.stop().await;
}

#[tokio::test]
async fn interrupted_console_backup_fails_and_its_file_is_removed() {
    let fixture = Fixture::without_cluster().await;
    let good = fixture.back_up(None).await;
    let interrupted = ConsoleBackup {
        id: quorate_domain::ConsoleBackupId::from_random([8; 10]),
        name: "console-20261101-000000-cb-left.db".into(),
        state: SnapshotState::Taking,
        at: good.at.plus_millis(1),
        actor: "console".into(),
        ..good.clone()
    };
    fs::write(fixture.file(&interrupted), "half").unwrap();
    fixture.commit(async |tx| tx.insert_console_backup(&interrupted).await).await;
    fixture.console.stop().await;
    fixture.store.close().await;
    let fixture = Fixture::with_data_dir(fixture.dir).await;
    let rows = fixture.backups().await.backups;
    assert_eq!(
        rows.iter().map(|backup| backup.state).collect::<Vec<_>>(),
        [SnapshotState::Failed, SnapshotState::Good]
    );
    until(SETTLE_TIMEOUT, "the partial file is removed", async || !fixture.file(&interrupted).exists()).await;
    assert!(fixture.file(&good).exists());
    fixture.console.stop().await;
}

async fn newest_backup(fixture: &Fixture<()>) -> ConsoleBackup {
    fixture.console.backups.back_up_console_if_changed().await.unwrap();
    fixture.store.newest_console_backup(SnapshotState::Good).await.unwrap().unwrap()
}

#[tokio::test]
async fn newest_console_backup_has_the_end_of_an_operation() {
    let fixture = Fixture::without_cluster().await;
    let operation = operation_row(1, "remove_member", ClusterId::from_random([1; 10]));
    fixture.commit(async |tx| tx.insert_operation(&operation).await).await;
    fixture.schedule_daily(2).await;
    for kind in [LogKind::Started, LogKind::Failed, LogKind::FinishedManually] {
        fixture.commit(async |tx| tx.append_log(&operation.id, 0, kind, "", Timestamp(200)).await).await;
    }

    let (file, restore_dir) = (fixture.file(&newest_backup(&fixture).await), tempfile::tempdir().unwrap());
    let staged = StagedBackup::read(restore_dir.path(), fs::File::open(file).unwrap(), false, false).unwrap();
    let store = staged.open(MasterKey::read(&fixture.dir.path().join(KEY_FILE)).unwrap(), Timestamp(0)).await.unwrap();
    assert!(store.operation(&operation.id).await.unwrap().is_some());
    assert!(store.unfinished_operations().await.unwrap().is_empty());
    store.close().await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn console_is_backed_up_hourly_only_while_people_act() {
    let fixture = Fixture::without_cluster().await;
    let yearly = NewConsoleSchedule { cron: "0 3 1 7 *".into(), ..fixture.schedule_daily(2).await };
    fixture.set_schedule(yearly.clone()).await.unwrap();
    let first = newest_backup(&fixture).await;

    fixture.console.backups.scan_vault(&fixture.permit().await, &yearly.vault).await.unwrap();
    assert_eq!(newest_backup(&fixture).await, first);
    fixture.clock.advance(HOUR);
    let second = newest_backup(&fixture).await;
    assert_ne!(second, first);

    fixture.clock.advance(5 * HOUR);
    assert_eq!(newest_backup(&fixture).await, second);
    fixture.console.stop().await;
}
