//! Database backups: creation during writes, verification, restore and rejection.

use crate::support;
use crate::support::{Fixture, assert_not_found, audit, raw, user};
use quorate_domain::backups::console_backup::{ConsoleBackup, ConsoleSchedule, NewConsoleSchedule};
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{Alert, Finding, FindingCode};
use quorate_domain::{ConsoleBackupId, SecretId, Severity, Timestamp, VaultId};
use quorate_store::{
    BackupStamp, CodePurpose, DATABASE_FILE, KEY_FILE, MasterKey, NewAuditEntry, OneTimeCodeRow, SessionRow,
    StagedBackup, Store, StoreError, VaultRow,
};
use secrecy::{ExposeSecret, SecretString};
use sqlx::Connection;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn stamp() -> BackupStamp {
    BackupStamp { at: Timestamp(77), release: "0.1.0".into() }
}

fn secret_id() -> SecretId {
    SecretId::from_random([3; 10])
}

/// A database with a user, a session, a one-time code, a secret and an alert, and a backup of it.
async fn fixture_with_backup() -> (Fixture, TempDir, PathBuf) {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&user("anna")).await.unwrap();
    let session = SessionRow {
        user: Some(user("anna").id),
        data: b"what a session holds".to_vec(),
        expires_at: Timestamp(i64::MAX),
        ..support::session("cookie")
    };
    tx.insert_session(&session).await.unwrap();
    let (purpose, expires_at) = (CodePurpose::Invite, Timestamp(i64::MAX));
    tx.insert_code(&OneTimeCodeRow { hash: "code".into(), purpose, user: None, expires_at }).await.unwrap();
    tx.put_secret(&secret_id(), "sudo", &SecretString::from("hunter2"), Timestamp(1)).await.unwrap();
    let mut finding = Finding::new(FindingCode::NoSpace, Severity::Critical, "The database is full.");
    let key = finding.quote(&Key::raw("/payroll/anna"));
    finding.explain(&format!("The key {key} holds it."));
    let alert = Alert {
        id: 0,
        cluster: None,
        cluster_name: String::new(),
        labels: Default::default(),
        finding,
        started_at: NOW,
        resolved_at: None,
        silence: None,
        cluster_removed: false,
    };
    tx.save_alert(&alert).await.unwrap();
    tx.commit().await.unwrap();
    let backup = f.store.create_backup(&stamp()).await.unwrap();
    let (backup_dir, path) = (tempfile::tempdir().unwrap(), backup.path().to_owned());
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let file = backup_dir.path().join("copy");
    fs::copy(&path, &file).unwrap();
    assert_eq!(fs::metadata(&file).unwrap().len(), backup.bytes);
    drop(backup);
    assert!(!path.exists(), "the temporary file is removed");
    (f, backup_dir, file)
}

async fn restore(f: &Fixture, dir: &Path, file: &Path, replace: bool) -> Result<Store, StoreError> {
    let staged = StagedBackup::read(dir, fs::File::open(file).unwrap(), false, replace)?;
    let key = || MasterKey::read(&f.dir.path().join(KEY_FILE)).unwrap();
    staged.open(key(), NOW).await?.close().await;
    staged.install(Some(&key()), replace, NOW)?;
    Store::open(dir, MasterKey::load_or_create(dir, None).unwrap()).await
}

fn file_names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn restored_console_backup_has_secrets_but_no_sessions_or_invitation_codes() {
    let (f, _backup_dir, file) = fixture_with_backup().await;
    let bytes = fs::read(&file).unwrap();
    let contains = |needle: &[u8]| bytes.windows(needle.len()).any(|window| window == needle);
    assert!(contains(b"anna") && !contains(b"hunter2"), "secrets are encrypted");
    assert!(contains(b"The database is full") && !contains(b"payroll"), "alerts have no key names");
    assert!(!contains(b"what a session holds"), "deleted rows are not in free pages");
    let key = fs::read_to_string(f.dir.path().join(KEY_FILE)).unwrap();
    assert!(
        !contains(key.trim().as_bytes()) && !contains(&hex::decode(key.trim()).unwrap()),
        "the backup does not contain the master key"
    );

    let target_dir = tempfile::tempdir().unwrap();
    let store = restore(&f, target_dir.path(), &file, false).await.unwrap();
    assert!(store.users().await.unwrap() == f.store.users().await.unwrap());
    let secret = store.secret(&secret_id(), "sudo").await.unwrap().unwrap();
    assert_eq!(secret.expose_secret(), "hunter2");
    assert!(store.session("cookie").await.unwrap().is_none());
    let mut tx = store.begin().await.unwrap();
    assert_eq!(tx.redeem_code("code", CodePurpose::Invite, Timestamp(2)).await.unwrap(), None);
    tx.rollback().await.unwrap();
    assert_eq!(store.backup_stamp().await.unwrap(), Some(stamp()), "the stamp remains until a console starts");
    assert_eq!(f.store.backup_stamp().await.unwrap(), None, "the original database has no stamp");
    for name in [DATABASE_FILE, KEY_FILE] {
        let mode = fs::metadata(target_dir.path().join(name)).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o600, "{name}");
    }
    assert!(!target_dir.path().join("restoring").exists());
}

#[tokio::test]
async fn backup_is_consistent_during_concurrent_writes() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for name in ["one", "two"] {
        tx.set_setting(name, &0).await.unwrap();
    }
    tx.commit().await.unwrap();
    let store = f.store.clone();
    let writes = tokio::spawn(async move {
        for n in 1..=300 {
            let mut tx = store.begin().await.unwrap();
            tx.set_setting("one", &n).await.unwrap();
            tx.set_setting("two", &n).await.unwrap();
            tx.commit().await.unwrap();
        }
    });
    let mut observed = Vec::new();
    while !writes.is_finished() {
        let backup = f.store.create_backup(&stamp()).await.unwrap();
        let mut conn = raw(backup.path()).await;
        let sql =
            "SELECT (SELECT value FROM settings WHERE name = 'one'), (SELECT value FROM settings WHERE name = 'two')";
        let (one, two): (String, String) = sqlx::query_as(sql).fetch_one(&mut conn).await.unwrap();
        assert_eq!(one, two);
        observed.push(one);
        conn.close().await.unwrap();
    }
    writes.await.unwrap();
    assert!(!observed.is_empty());
}

#[tokio::test]
async fn invalid_backup_is_rejected_and_nothing_is_written() {
    let (f, backup_dir, file) = fixture_with_backup().await;
    let good = fs::read(&file).unwrap();
    let restore_error = async |bytes: &[u8]| {
        let (bad, target_dir) = (backup_dir.path().join("bad"), tempfile::tempdir().unwrap());
        fs::write(&bad, bytes).unwrap();
        let error = restore(&f, target_dir.path(), &bad, false).await.unwrap_err();
        assert_eq!(file_names(target_dir.path()), Vec::<String>::new(), "{error}");
        error
    };
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    assert!(restore_error(&flipped).await.to_string().contains("SHA-256"));
    assert!(restore_error(&good[..good.len() - 4096]).await.to_string().contains("truncated"));
    assert!(restore_error(b"").await.to_string().contains("not a database"));

    let other_key_dir = tempfile::tempdir().unwrap();
    MasterKey::load_or_create(other_key_dir.path(), None).unwrap();
    let target_dir = tempfile::tempdir().unwrap();
    let staged = StagedBackup::read(target_dir.path(), good.as_slice(), false, false).unwrap();
    let error = staged.open(MasterKey::read(&other_key_dir.path().join(KEY_FILE)).unwrap(), NOW).await.unwrap_err();
    assert!(matches!(error, StoreError::KeyWrong { .. }), "{error:?}");
    drop(staged);
    assert_eq!(file_names(target_dir.path()), Vec::<String>::new());
}

#[tokio::test]
async fn rejects_a_newer_backup_and_a_foreign_database() {
    let f = Fixture::new().await;
    let key = || MasterKey::read(&f.dir.path().join(KEY_FILE)).unwrap();
    let target_dir = tempfile::tempdir().unwrap();
    let restore_error = async |sql: &'static str| {
        let backup = f.store.create_backup(&stamp()).await.unwrap();
        let backup_dir = tempfile::tempdir().unwrap();
        let file = backup_dir.path().join("copy");
        fs::copy(backup.path(), &file).unwrap();
        // Strip the checksum line, as someone who edits the backup deliberately would.
        fs::File::options().write(true).open(&file).unwrap().set_len(backup.bytes / 4096 * 4096).unwrap();
        let mut conn = raw(&file).await;
        sqlx::query(sql).execute(&mut conn).await.unwrap();
        conn.close().await.unwrap();
        let staged = StagedBackup::read(target_dir.path(), fs::File::open(&file).unwrap(), true, false).unwrap();
        staged.open(key(), NOW).await.unwrap_err().to_string()
    };
    let future_migration = "INSERT INTO _sqlx_migrations (version, description, success, checksum, execution_time)
         VALUES (9999, 'later', TRUE, x'00', 0)";
    assert!(restore_error(future_migration).await.contains("later release"));
    let message = restore_error("ALTER TABLE master_key_check RENAME TO something").await;
    assert!(message.contains("not a Quorate database"), "{message}");
}

#[tokio::test]
async fn restore_moves_an_existing_database_aside() {
    let (f, _backup_dir, file) = fixture_with_backup().await;
    let old = Fixture::new().await;
    let files_before = file_names(old.dir.path());
    let error = restore(&f, old.dir.path(), &file, false).await.unwrap_err();
    assert!(error.to_string().contains("--replace"), "{error}");
    assert_eq!(file_names(old.dir.path()), files_before);
    let key = fs::read(old.dir.path().join(KEY_FILE)).unwrap();
    old.store.close().await;
    let store = restore(&f, old.dir.path(), &file, true).await.unwrap();
    assert_eq!(store.users().await.unwrap().len(), 1);
    let aside = file_names(old.dir.path()).into_iter().find(|name| name.starts_with("replaced-")).expect("set aside");
    let aside = old.dir.path().join(aside);
    assert_eq!(fs::read(aside.join(KEY_FILE)).unwrap(), key, "the old master key is moved too");
    let previous_store = Store::open(&aside, MasterKey::load_or_create(&aside, None).unwrap()).await.unwrap();
    assert!(previous_store.users().await.unwrap().is_empty());
}

#[tokio::test]
async fn restoring_a_raw_database_file_needs_opt_in_and_dates_it_by_its_last_audit_entry() {
    let f = Fixture::new().await;
    let login = NewAuditEntry {
        at: Timestamp(4711),
        source: String::new(),
        object: "anna".into(),
        ..audit("anna", "login.ok")
    };
    f.commit(async |tx| tx.insert_audit(&login).await).await;
    f.store.close().await;
    let (target_dir, file) = (tempfile::tempdir().unwrap(), f.dir.path().join(DATABASE_FILE));
    let read = |allow_unverified| {
        StagedBackup::read(target_dir.path(), fs::File::open(&file).unwrap(), allow_unverified, false)
    };
    assert!(read(false).unwrap_err().to_string().contains("--unproven"));
    let key = MasterKey::read(&f.dir.path().join(KEY_FILE)).unwrap();
    let staged = read(true).unwrap();
    let store = staged.open(key, NOW).await.unwrap();
    assert_eq!(store.backup_stamp().await.unwrap().map(|stamp| stamp.at), Some(Timestamp(4711)));
    store.close().await;
}

#[tokio::test]
async fn next_backup_removes_the_file_of_a_crashed_backup() {
    let f = Fixture::new().await;
    let stale = f.dir.path().join("console-copy-0123456789abcdef.db");
    fs::write(&stale, "half").unwrap();
    let first = f.store.create_backup(&stamp()).await.unwrap();
    assert!(!stale.exists());
    let second = f.store.create_backup(&stamp()).await.unwrap();
    assert!(first.path().exists() && second.path().exists(), "a backup in use is kept");
}

pub fn backup_record(n: u8, state: SnapshotState, vault: Option<VaultId>) -> ConsoleBackup {
    ConsoleBackup {
        id: ConsoleBackupId::from_random([n; 10]),
        vault,
        name: format!("console-{n}.db"),
        state,
        at: Timestamp(i64::from(n)),
        actor: "console".into(),
        is_after_change: n % 2 == 1,
        bytes: JsonU64(u64::from(n)),
        sha256: "ab".into(),
        encrypted: true,
        problem: if state == SnapshotState::Failed { "full".into() } else { String::new() },
    }
}

#[tokio::test]
async fn backup_records_round_trip_and_old_records_are_pruned() {
    let f = Fixture::new().await;
    let vault = quorate_domain::fixtures::vault();
    let settings = NewConsoleSchedule {
        vault: vault.id.clone(),
        cron: "0 3 * * *".into(),
        time_zone: "UTC".into(),
        keep: 3,
        enabled: true,
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_vault(&VaultRow { vault: vault.clone(), secret: None, identity: None }).await.unwrap();
    let schedule = ConsoleSchedule { settings, next_at: Some(Timestamp(50)), last_at: None };
    tx.set_console_schedule(&schedule).await.unwrap();
    let in_vault = backup_record(1, SnapshotState::Good, Some(vault.id.clone()));
    tx.insert_console_backup(&in_vault).await.unwrap();
    for n in 2..60 {
        let state = if n % 2 == 0 { SnapshotState::Failed } else { SnapshotState::Good };
        let row = backup_record(n, SnapshotState::Taking, None);
        tx.insert_console_backup(&row).await.unwrap();
        tx.finish_console_backup(&backup_record(n, state, None)).await.unwrap();
    }
    tx.commit().await.unwrap();
    let rows = f.store.console_backups(200).await.unwrap();
    assert_eq!(rows.len(), 41, "20 good, 20 failed, and the backup in the vault");
    assert_eq!(rows.last(), Some(&in_vault));
    assert_eq!(
        f.store.newest_console_backup(SnapshotState::Failed).await.unwrap(),
        Some(backup_record(58, SnapshotState::Failed, None))
    );
    assert_eq!(f.store.console_backups_in_vault(&vault.id).await.unwrap(), std::slice::from_ref(&in_vault));

    let mut tx = f.store.begin().await.unwrap();
    assert!(
        matches!(tx.delete_vault(&vault.id).await, Err(StoreError::Conflict { .. })),
        "console backups use the vault"
    );
    tx.start_scheduled_console_backup(Timestamp(50), Timestamp(51), Some(Timestamp(90))).await.unwrap();
    assert_not_found(tx.start_scheduled_console_backup(Timestamp(50), Timestamp(52), Some(Timestamp(91))).await);
    tx.commit().await.unwrap();
    let started = ConsoleSchedule { next_at: Some(Timestamp(90)), last_at: Some(Timestamp(51)), ..schedule };
    assert_eq!(f.store.console_schedule().await.unwrap(), Some(started));
}
