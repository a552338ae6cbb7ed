//! Buckets that expire objects, archive them, or deny their deletion.

use crate::snapshots_in_s3::{create_s3_vault, objects_dir};
use crate::support::snapshots::{files, hourly, wait_for_verified_manifest};
use crate::support::{DAY, Fixture};
use quorate_backup_storage::names;
use quorate_domain::VaultId;
use quorate_domain::backups::console_backup::{ConsoleBackup, NewConsoleSchedule};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState, StorageScan, Vault};
use quorate_testkit::s3::{Deletes, Server};
use std::fs;

async fn start(deletes: Deletes) -> (Fixture, Server, Vault) {
    let (fixture, server) = (Fixture::with_data(1, 0).await, Server::start().await);
    server.set_deletes(deletes);
    let vault = create_s3_vault(&fixture, server.address).await;
    fixture.scan_storage(&vault.id).await;
    (fixture, server, vault)
}

fn marker(vault: &Vault) -> String {
    format!(".quorate-vault-{}", vault.id)
}

fn expire(server: &Server, name: &str) {
    fs::remove_file(objects_dir(server).join(name)).unwrap();
}

async fn verified_snapshot(fixture: &Fixture, server: &Server, vault: &Vault) -> Snapshot {
    let row = fixture.take_snapshot_in(vault).await;
    assert!(row.is_good(), "{}", row.problem);
    wait_for_verified_manifest(&objects_dir(server).join(names::manifest(&row.name))).await;
    row
}

async fn console_backups(fixture: &Fixture, vault: &Vault) -> Vec<ConsoleBackup> {
    fixture.console.backups.back_up_console_if_changed().await.unwrap();
    fixture.store.console_backups_in_vault(&vault.id).await.unwrap()
}

async fn schedule_console_backups(fixture: &Fixture, vault: &Vault) {
    let (vault, cron) = (vault.id.clone(), "0 3 1 7 *".into());
    let schedule = NewConsoleSchedule { vault, cron, time_zone: "UTC".into(), keep: 1, enabled: true };
    fixture.console.backups.set_console_schedule(&fixture.permit().await, schedule).await.unwrap();
}

impl Fixture {
    pub async fn scan_storage(&self, vault: &VaultId) -> StorageScan {
        self.console.backups.scan_vault(&self.permit().await, vault).await.unwrap()
    }
}

#[tokio::test]
async fn expired_marker_and_console_backups_are_replaced() {
    let (fixture, server, vault) = start(Deletes::Allowed).await;
    schedule_console_backups(&fixture, &vault).await;
    expire(&server, &marker(&vault));
    fixture.scan_storage(&vault.id).await;
    assert!(objects_dir(&server).join(marker(&vault)).exists());

    server.set_archived(files(&objects_dir(&server)));
    fixture.scan_storage(&vault.id).await;
    let backups = console_backups(&fixture, &vault).await;
    assert_eq!(backups.iter().map(|backup| backup.problem.contains("archive")).collect::<Vec<_>>(), [false, true]);

    // Everything expires, as after a long outage of the console.
    let snapshot = verified_snapshot(&fixture, &server, &vault).await;
    fixture.console.stop().await;
    fixture.clock.advance(2 * DAY);
    fs::remove_dir_all(objects_dir(&server)).unwrap();
    let fixture = fixture.restart().await;
    fixture.scan_storage(&vault.id).await;
    assert!(fixture.row(&snapshot.id).await.unusable_reason().unwrap().contains("expired"));
    let backups = console_backups(&fixture, &vault).await;
    assert!(!backups.is_empty() && backups.iter().all(|backup| objects_dir(&server).join(&backup.name).exists()));
    fixture.console.stop().await;
}

#[tokio::test]
async fn archived_snapshot_is_not_restorable_until_the_bucket_restores_it() {
    let (fixture, server, vault) = start(Deletes::Allowed).await;
    let old = verified_snapshot(&fixture, &server, &vault).await;
    let everything = [files(&objects_dir(&server)), vec![marker(&vault)]].concat();
    server.set_archived(everything.clone());
    fixture.scan_storage(&vault.id).await;
    assert!(fixture.row(&old.id).await.unusable_reason().unwrap().contains("InvalidObjectState"));
    assert_eq!(fixture.backup_health().await.last_good, None);
    assert!(verified_snapshot(&fixture, &server, &vault).await.can_be_latest());

    server.set_archived(Vec::new());
    fixture.scan_storage(&vault.id).await;
    assert_eq!(fixture.row(&old.id).await.unusable_reason(), None);

    // A read does not wait for the next scan.
    server.set_archived(everything);
    assert!(fixture.try_download(&old.id).await.unwrap_err().title.contains("restore-object"));
    assert!(fixture.row(&old.id).await.archived);

    fixture.delete_snapshot(&old.id, false).await.unwrap();
    assert!(!files(&objects_dir(&server)).iter().any(|name| name.starts_with(&old.name)));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_credentials_that_may_not_delete_leave_retention_to_the_bucket() {
    let (fixture, server, vault) = start(Deletes::Denied).await;
    fixture.create_schedule(hourly(vault.id.clone(), 1)).await.unwrap();
    schedule_console_backups(&fixture, &vault).await;
    for count in 1..=3 {
        fixture.clock.advance(DAY);
        let are_verified = |rows: &[Snapshot]| rows.iter().filter(|row| row.content.is_some()).count() == count;
        fixture.wait_for_snapshot_rows("all snapshots are verified", are_verified).await;
        let backup = fixture.console.backups.back_up_console(&fixture.permit().await, None).await.unwrap();
        assert_eq!(backup.state, SnapshotState::Good);
    }
    let rows = fixture.rows().await;
    assert!(rows.iter().all(Snapshot::can_be_latest));
    assert!(!server.requests(".db").contains(&"DELETE".into()));

    fixture.console.backups.protect_snapshot(&fixture.permit().await, &rows[1].id, true).await.unwrap();
    expire(&server, &rows[1].name);
    expire(&server, &rows[2].name);
    assert_eq!(fixture.scan_storage(&vault.id).await.missing, 2);
    let states: Vec<_> = fixture.rows().await.iter().map(|row| row.state).collect();
    assert_eq!(states, [SnapshotState::Good, SnapshotState::Failed], "only the protected snapshot is a loss");
    assert_eq!(fixture.scan_storage(&vault.id).await.skipped, 0, "a manifest may outlive its snapshot");

    fixture.console.backups.protect_snapshot(&fixture.permit().await, &rows[1].id, false).await.unwrap();
    fixture.delete_snapshot(&rows[1].id, false).await.unwrap();
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_that_vanishes_within_a_day_is_a_loss_until_its_file_returns() {
    let (fixture, server, vault) = start(Deletes::Denied).await;
    let row = verified_snapshot(&fixture, &server, &vault).await;
    let path = objects_dir(&server).join(&row.name);
    let content = fs::read(&path).unwrap();

    expire(&server, &row.name);
    fixture.scan_storage(&vault.id).await;
    assert_eq!(fixture.row(&row.id).await.state, SnapshotState::Failed);

    for (bytes, state) in [(&content[1..], SnapshotState::Failed), (&content[..], SnapshotState::Good)] {
        fs::write(&path, bytes).unwrap();
        fixture.scan_storage(&vault.id).await;
        assert_eq!(fixture.row(&row.id).await.state, state);
    }
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_stays_restorable_if_a_new_policy_denies_its_deletion() {
    let (fixture, server, vault) = start(Deletes::Allowed).await;
    let row = verified_snapshot(&fixture, &server, &vault).await;
    server.set_deletes(Deletes::Denied);
    assert!(fixture.delete_snapshot(&row.id, false).await.unwrap_err().title.contains("s3:DeleteObject"));
    assert_eq!(fixture.row(&row.id).await.unusable_reason(), None);
    let stored = fixture.store.vault(&vault.id).await.unwrap().unwrap().vault;
    assert_eq!((stored.problem.as_str(), stored.last_scan.unwrap().deletion_denied), ("", true));

    server.set_deletes(Deletes::Allowed);
    assert!(!fixture.scan_storage(&vault.id).await.deletion_denied);
    fixture.delete_snapshot(&row.id, false).await.unwrap();
    fixture.console.stop().await;
}
