//! The console's default storage, and generated age identities.

use crate::support::snapshots::{IDENTITY, download_database, hourly, local_vault};
use crate::support::{Fixture, assert_field_error, expect_problem};
use quorate_backup_storage::recipients_of;
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::backups::console_backup::NewConsoleSchedule;
use quorate_domain::backups::continuous::ContinuousBackupSettings;
use quorate_domain::backups::snapshots::{BackupSettings, DefaultVault, Encryption, NewVault, Vault};
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::{Problem, ProblemKind, VaultId};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tempfile::TempDir;

const RECORD: ContinuousBackupSettings =
    ContinuousBackupSettings { enabled: true, vault: None, retention_hours: None, max_log_mib: None };

async fn add_external<E>(fixture: &Fixture<E>) -> (TempDir, VaultId) {
    add_directory(fixture, &std::env::temp_dir()).await
}

async fn add_directory<E>(fixture: &Fixture<E>, parent: &Path) -> (TempDir, VaultId) {
    let dir = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent).unwrap();
    let vault = fixture.create_vault(local_vault("offsite", dir.path()), Default::default()).await.unwrap();
    (dir, vault.id)
}

async fn set_default(fixture: &Fixture, vault: Option<&VaultId>, move_schedules: bool) {
    let choice = DefaultVault { vault: vault.cloned(), move_schedules };
    fixture.console.backups.set_default_vault(&fixture.global_permit().await, &choice).await.unwrap();
}

async fn has_console_finding<E>(fixture: &Fixture<E>, code: FindingCode) -> bool {
    fixture.console.monitoring.refresh().await.unwrap();
    let findings = fixture.console.monitoring.findings(&fixture.global_permit().await);
    findings.iter().any(|status| status.cluster.is_none() && status.finding.code == code)
}

#[tokio::test]
async fn directory_beside_the_data_directory_protects_nothing() {
    let fixture = Fixture::with_data(1, 0).await;
    let (_dir, beside) = add_directory(&fixture, fixture.dir.path().parent().unwrap()).await;
    set_default(&fixture, Some(&beside), false).await;
    assert_eq!(fixture.take_snapshot().await.vault, beside);
    assert!(fixture.backup_health().await.only_on_console_disk);

    let backups = &fixture.console.backups;
    backups.protect_console(&fixture.global_permit().await, Some(&beside)).await.unwrap();
    backups.back_up_console_if_changed().await.unwrap();
    assert!(backups.console_backups(&fixture.global_permit().await).await.unwrap().health.last_good.is_some());
    assert!(has_console_finding(&fixture, FindingCode::ConsoleUnprotected).await);

    let sheet = backups.recovery_sheet(&fixture.global_permit().await).await.unwrap();
    assert_eq!(sheet.matches("(lost with the console's machine)").count(), 2, "{sheet}");
    assert!(sheet.contains("WARNING: No console backup") && sheet.contains("no restorable snapshot"), "{sheet}");
    let report = fixture.console.report(&fixture.global_permit().await).await.unwrap();
    let reported = report.storage.iter().find(|storage| storage.id == beside).unwrap();
    assert!(reported.on_console_disk && !reported.in_data_directory);
    fixture.console.stop().await;
}

#[tokio::test]
async fn unsaved_master_key_is_a_warning_once_a_console_backup_would_survive_the_disk() {
    let fixture = Fixture::without_cluster().await;
    let (_dir, offsite) = add_directory(&fixture, Path::new("/dev/shm")).await;
    assert!(!has_console_finding(&fixture, FindingCode::BackupKeyUnsaved).await);

    let backups = &fixture.console.backups;
    backups.protect_console(&fixture.global_permit().await, Some(&offsite)).await.unwrap();
    backups.back_up_console_if_changed().await.unwrap();
    assert!(has_console_finding(&fixture, FindingCode::BackupKeyUnsaved).await);

    fixture.console.confirm_master_key_saved(&fixture.global_permit().await).await.unwrap();
    assert!(!has_console_finding(&fixture, FindingCode::BackupKeyUnsaved).await);
    fixture.console.stop().await;
}

#[tokio::test]
async fn backups_go_to_the_default_storage_once_it_is_chosen() {
    let fixture = Fixture::with_data(1, 0).await;
    let (backups, local) = (&fixture.console.backups, fixture.vault().await.id);
    // This is another file system than the console's.
    let (_dir, offsite) = add_directory(&fixture, Path::new("/dev/shm")).await;
    assert_eq!(fixture.take_snapshot().await.vault, local);
    assert!(fixture.backup_health().await.only_on_console_disk);

    set_default(&fixture, Some(&offsite), false).await;
    assert_eq!(fixture.take_snapshot().await.vault, offsite);
    assert!(!fixture.backup_health().await.only_on_console_disk);
    backups.create_daily_schedule(&fixture.permit().await).await.unwrap();
    assert_eq!(fixture.store.schedules().await.unwrap()[0].settings.vault, offsite);
    let continuous = backups.set_continuous_backup(&fixture.permit().await, RECORD).await.unwrap();
    assert_eq!(continuous.vault.as_ref(), Some(&offsite));
    let permit = fixture.global_permit().await;
    assert_eq!(backups.back_up_console(&permit, None).await.unwrap().vault, Some(offsite));

    set_default(&fixture, None, false).await;
    assert_eq!(backups.back_up_console(&permit, None).await.unwrap().vault, Some(local));
    fixture.console.stop().await;
}

#[tokio::test]
async fn schedules_move_on_request_unless_the_cluster_has_its_own_default() {
    let fixture = Fixture::with_data(1, 0).await;
    let (backups, store, local) = (&fixture.console.backups, &fixture.store, fixture.vault().await.id);
    let (_dir, offsite) = add_external(&fixture).await;
    let permit = fixture.permit().await;
    fixture.create_schedule(hourly(local.clone(), 1)).await.unwrap();
    backups.set_continuous_backup(&permit, RECORD).await.unwrap();
    let daily = NewConsoleSchedule {
        vault: local.clone(),
        cron: "0 2 * * *".into(),
        time_zone: "UTC".into(),
        keep: 3,
        enabled: true,
    };
    backups.set_console_schedule(&fixture.global_permit().await, daily).await.unwrap();
    fixture.wait_for_snapshot_rows("the first base", |rows| rows.iter().any(|row| row.is_good())).await;
    let moved = async || {
        let vaults = [
            store.schedules().await.unwrap().remove(0).settings.vault,
            store.continuous_backup(&fixture.id).await.unwrap().unwrap().vault,
            store.console_schedule().await.unwrap().unwrap().settings.vault,
        ];
        vaults.map(|vault| vault == offsite)
    };

    set_default(&fixture, Some(&offsite), false).await;
    assert_eq!(moved().await, [false, false, false]);

    backups.set_backup_settings(&permit, &BackupSettings { default_vault: Some(local) }).await.unwrap();
    set_default(&fixture, Some(&offsite), true).await;
    assert_eq!(moved().await, [false, false, true]);

    backups.set_backup_settings(&permit, &BackupSettings::default()).await.unwrap();
    set_default(&fixture, Some(&offsite), true).await;
    assert_eq!(moved().await, [true, true, true]);
    fixture
        .wait_for_snapshot_rows("a new base", |rows| rows.iter().any(|row| row.is_good() && row.vault == offsite))
        .await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn loss_of_the_only_storage_fails_a_manual_snapshot_but_not_an_upload() {
    let fixture = Fixture::with_data(1, 0).await;
    let (dir, offsite) = add_external(&fixture).await;
    set_default(&fixture, Some(&offsite), false).await;
    fixture.console.backups.delete_vault(&fixture.global_permit().await, &fixture.vault().await.id).await.unwrap();
    let database = download_database(&fixture.etcd.client(0)).await;
    std::fs::rename(dir.path(), fixture.dir.path().join("unmounted")).unwrap();

    assert_eq!(fixture.contents(&fixture.upload(&database).await), database);
    let manual = fixture.wait_for_snapshot(&fixture.start_snapshot().await.unwrap().id).await;
    assert!(manual.vault == offsite && !manual.is_good(), "{manual:?}");
    fixture.console.stop().await;
}

async fn generate_key(fixture: &Fixture<()>, id: &VaultId, directory: &Path) -> Result<Vault, Problem> {
    let settings = NewVault { encryption: Some(Encryption::Generate), ..local_vault("offsite", directory) };
    fixture.edit_vault(id, settings, Default::default()).await
}

#[tokio::test]
async fn generated_identity_can_be_read_until_it_is_saved() {
    let fixture = Fixture::without_cluster().await;
    let (backups, manage, read) = (&fixture.console.backups, fixture.permit().await, fixture.permit().await);
    let (dir, id) = add_external(&fixture).await;

    let vault = generate_key(&fixture, &id, dir.path()).await.unwrap();
    let identity = backups.unsaved_vault_identity(&read, &id).await.unwrap();
    assert_eq!(recipients_of(&identity.into()).unwrap(), [vault.recipient.unwrap()]);
    assert_field_error(&generate_key(&fixture, &id, dir.path()).await.unwrap_err(), "encryption", "already");
    let refusal = expect_problem(fixture.console.confirm_master_key_saved(&fixture.permit().await).await);
    assert!(refusal.title.contains("identity of offsite is not saved"), "{refusal:?}");

    assert!(has_console_finding(&fixture, FindingCode::BackupKeyUnsaved).await);
    backups.confirm_vault_identity_saved(&manage, &id).await.unwrap();
    assert!(!has_console_finding(&fixture, FindingCode::BackupKeyUnsaved).await);
    assert_eq!(expect_problem(backups.unsaved_vault_identity(&read, &id).await).kind, ProblemKind::Conflict);
    fixture.console.stop().await;
}

#[tokio::test]
async fn key_generation_neither_locks_out_existing_files_nor_reveals_an_entered_identity() {
    let fixture = Fixture::without_cluster().await;
    let (backups, read) = (&fixture.console.backups, fixture.permit().await);
    let (dir, id) = add_external(&fixture).await;
    let enter = async |identity: &str| {
        let secrets = NewVaultSecrets { identity: Some(identity.into()), ..Default::default() };
        fixture.edit_vault(&id, local_vault("offsite", dir.path()), secrets).await
    };

    let file = dir.path().join("earlier.db.age");
    std::fs::write(&file, "encrypted").unwrap();
    assert_field_error(&generate_key(&fixture, &id, dir.path()).await.unwrap_err(), "encryption", "already");
    std::fs::remove_file(&file).unwrap();

    generate_key(&fixture, &id, dir.path()).await.unwrap();
    let generated = backups.unsaved_vault_identity(&read, &id).await.unwrap();
    enter(IDENTITY).await.unwrap();
    assert_eq!(backups.unsaved_vault_identity(&read, &id).await.unwrap(), generated);

    std::fs::write(&file, "encrypted").unwrap();
    assert_field_error(&enter("").await.unwrap_err(), "identity", "not saved yet");
    assert!(!enter(&generated).await.unwrap().identity_unsaved);
    assert!(!enter("").await.unwrap().has_identity);
    fixture.console.stop().await;
}
