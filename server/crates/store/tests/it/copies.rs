//! Copies of the database: made beside a writer, proven, and brought back or refused.

use crate::support::{self, Fixture, raw, user};
use quorate_domain::{
    ConsoleBackupId, SecretId, Timestamp, VaultId,
    console_backup::{ConsoleBackup, ConsoleSchedule, NewConsoleSchedule},
    snapshots::SnapshotState,
    wide::Wide,
};
use quorate_store::{
    CodePurpose, CodeRow, CopyStamp, DATABASE_FILE, KEY_FILE, MasterKey, SessionRow, Staged, Store, StoreError,
    VaultRow,
};
use secrecy::{ExposeSecret, SecretString};
use sqlx::Connection;
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn stamp() -> CopyStamp {
    CopyStamp { at: Timestamp(77), release: "0.1.0".into() }
}

fn secret_id() -> SecretId {
    SecretId::from_random([3; 10])
}

/// A database with a user, a session, a code and a sealed secret, and a copy of it.
async fn copied() -> (Fixture, TempDir, PathBuf) {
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
    tx.insert_code(&CodeRow { hash: "code".into(), purpose, user: None, expires_at }).await.unwrap();
    tx.put_secret(&secret_id(), "sudo", &SecretString::from("hunter2"), Timestamp(1)).await.unwrap();
    tx.commit().await.unwrap();
    let copy = f.store.copy(&stamp()).await.unwrap();
    let (away, path) = (tempfile::tempdir().unwrap(), copy.path().to_owned());
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let file = away.path().join("copy");
    fs::copy(&path, &file).unwrap();
    assert_eq!(fs::metadata(&file).unwrap().len(), copy.bytes);
    drop(copy);
    assert!(!path.exists(), "nothing is left beside the database");
    (f, away, file)
}

async fn restored(f: &Fixture, dir: &Path, file: &Path, replace: bool) -> Result<Store, StoreError> {
    let staged = Staged::read(dir, fs::File::open(file).unwrap(), false, replace)?;
    let key = || MasterKey::read(&f.dir.path().join(KEY_FILE)).unwrap();
    staged.open(key(), NOW).await?.close().await;
    staged.place(Some(&key()), replace, NOW)?;
    Store::open(dir, MasterKey::load_or_create(dir, None).unwrap()).await
}

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_copy_comes_back_with_its_secrets_and_without_sessions_or_codes() {
    let (f, _away, file) = copied().await;
    let text = fs::read(&file).unwrap();
    let holds = |what: &[u8]| text.windows(what.len()).any(|window| window == what);
    assert!(holds(b"anna") && !holds(b"hunter2"), "secrets are sealed in it");
    assert!(!holds(b"what a session holds"), "what is deleted is not in its free pages either");
    let key = fs::read_to_string(f.dir.path().join(KEY_FILE)).unwrap();
    assert!(!holds(key.trim().as_bytes()) && !holds(&hex::decode(key.trim()).unwrap()), "nor is the key");

    let new = tempfile::tempdir().unwrap();
    let store = restored(&f, new.path(), &file, false).await.unwrap();
    assert!(store.users().await.unwrap() == f.store.users().await.unwrap());
    let secret = store.secret(&secret_id(), "sudo").await.unwrap().unwrap();
    assert_eq!(secret.expose_secret(), "hunter2");
    assert!(store.session("cookie").await.unwrap().is_none());
    let mut tx = store.begin().await.unwrap();
    assert_eq!(tx.redeem_code("code", CodePurpose::Invite, Timestamp(2)).await.unwrap(), None);
    tx.rollback().await.unwrap();
    assert_eq!(store.copy_stamp().await.unwrap(), Some(stamp()), "until somebody works with it");
    assert_eq!(f.store.copy_stamp().await.unwrap(), None, "the database itself is none");
    for name in [DATABASE_FILE, KEY_FILE] {
        let mode = fs::metadata(new.path().join(name)).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o600, "{name}");
    }
    assert!(!new.path().join("restoring").exists());
}

#[tokio::test]
async fn a_copy_is_of_one_moment_while_others_write() {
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
    let mut seen = Vec::new();
    while !writes.is_finished() {
        let copy = f.store.copy(&stamp()).await.unwrap();
        let mut conn = raw(copy.path()).await;
        let sql =
            "SELECT (SELECT value FROM settings WHERE name = 'one'), (SELECT value FROM settings WHERE name = 'two')";
        let (one, two): (String, String) = sqlx::query_as(sql).fetch_one(&mut conn).await.unwrap();
        assert_eq!(one, two);
        seen.push(one);
        conn.close().await.unwrap();
    }
    writes.await.unwrap();
    assert!(!seen.is_empty());
}

#[tokio::test]
async fn what_is_wrong_with_a_copy_is_said_and_nothing_is_written() {
    let (f, away, file) = copied().await;
    let good = fs::read(&file).unwrap();
    let refused = async |bytes: &[u8]| {
        let (bad, new) = (away.path().join("bad"), tempfile::tempdir().unwrap());
        fs::write(&bad, bytes).unwrap();
        let error = restored(&f, new.path(), &bad, false).await.unwrap_err();
        assert_eq!(names(new.path()), Vec::<String>::new(), "{error}");
        error
    };
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    assert!(refused(&flipped).await.to_string().contains("SHA-256"));
    assert!(refused(&good[..good.len() - 4096]).await.to_string().contains("truncated"));
    assert!(refused(b"").await.to_string().contains("not a database"));

    let strange = tempfile::tempdir().unwrap();
    MasterKey::load_or_create(strange.path(), None).unwrap();
    let new = tempfile::tempdir().unwrap();
    let staged = Staged::read(new.path(), good.as_slice(), false, false).unwrap();
    let wrong = staged.open(MasterKey::read(&strange.path().join(KEY_FILE)).unwrap(), NOW).await.unwrap_err();
    assert!(matches!(wrong, StoreError::KeyWrong { .. }), "{wrong:?}");
    drop(staged);
    assert_eq!(names(new.path()), Vec::<String>::new());
}

#[tokio::test]
async fn a_copy_of_a_later_release_and_the_database_of_something_else_are_refused() {
    let f = Fixture::new().await;
    let key = || MasterKey::read(&f.dir.path().join(KEY_FILE)).unwrap();
    let new = tempfile::tempdir().unwrap();
    let said = async |sql: &'static str| {
        let copy = f.store.copy(&stamp()).await.unwrap();
        let away = tempfile::tempdir().unwrap();
        let file = away.path().join("copy");
        fs::copy(copy.path(), &file).unwrap();
        // Changed by somebody who knew what for, and took the proof off.
        fs::File::options().write(true).open(&file).unwrap().set_len(copy.bytes / 4096 * 4096).unwrap();
        let mut conn = raw(&file).await;
        sqlx::query(sql).execute(&mut conn).await.unwrap();
        conn.close().await.unwrap();
        let staged = Staged::read(new.path(), fs::File::open(&file).unwrap(), true, false).unwrap();
        staged.open(key(), NOW).await.unwrap_err().to_string()
    };
    let later = "INSERT INTO _sqlx_migrations (version, description, success, checksum, execution_time)
         VALUES (9999, 'later', TRUE, x'00', 0)";
    assert!(said(later).await.contains("later release"));
    let strange = said("ALTER TABLE master_key_check RENAME TO something").await;
    assert!(strange.contains("not a Quorate database"), "{strange}");
}

#[tokio::test]
async fn a_database_that_is_there_is_only_ever_set_aside() {
    let (f, _away, file) = copied().await;
    let old = Fixture::new().await;
    let there = names(old.dir.path());
    let refused = restored(&f, old.dir.path(), &file, false).await.unwrap_err();
    assert!(refused.to_string().contains("--replace"), "{refused}");
    assert_eq!(names(old.dir.path()), there);
    let key = fs::read(old.dir.path().join(KEY_FILE)).unwrap();
    old.store.close().await;
    let store = restored(&f, old.dir.path(), &file, true).await.unwrap();
    assert_eq!(store.users().await.unwrap().len(), 1);
    let aside = names(old.dir.path()).into_iter().find(|name| name.starts_with("replaced-")).expect("set aside");
    let aside = old.dir.path().join(aside);
    assert_eq!(fs::read(aside.join(KEY_FILE)).unwrap(), key, "with its own key");
    let before = Store::open(&aside, MasterKey::load_or_create(&aside, None).unwrap()).await.unwrap();
    assert!(before.users().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_plain_database_is_taken_when_somebody_says_so_and_is_as_old_as_its_last_audit_row() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    let audit = quorate_store::NewAudit {
        at: Timestamp(4711),
        actor: "anna".into(),
        source: String::new(),
        action: "login.ok".into(),
        object: "anna".into(),
        outcome: quorate_domain::audit::AuditOutcome::Ok,
        detail: String::new(),
    };
    tx.insert_audit(&audit).await.unwrap();
    tx.commit().await.unwrap();
    f.store.close().await;
    let (new, file) = (tempfile::tempdir().unwrap(), f.dir.path().join(DATABASE_FILE));
    let read = |unproven| Staged::read(new.path(), fs::File::open(&file).unwrap(), unproven, false);
    assert!(read(false).unwrap_err().to_string().contains("--unproven"));
    let key = MasterKey::read(&f.dir.path().join(KEY_FILE)).unwrap();
    let staged = read(true).unwrap();
    let store = staged.open(key, NOW).await.unwrap();
    assert_eq!(store.copy_stamp().await.unwrap().map(|stamp| stamp.at), Some(Timestamp(4711)));
    store.close().await;
}

#[tokio::test]
async fn a_copy_that_a_killed_process_left_goes_with_the_next_one() {
    let f = Fixture::new().await;
    let left = f.dir.path().join("console-copy-0123456789abcdef.db");
    fs::write(&left, "half").unwrap();
    let first = f.store.copy(&stamp()).await.unwrap();
    assert!(!left.exists());
    let second = f.store.copy(&stamp()).await.unwrap();
    assert!(first.path().exists() && second.path().exists(), "one that somebody needs stays");
}

fn backup(n: u8, state: SnapshotState, vault: Option<VaultId>) -> ConsoleBackup {
    ConsoleBackup {
        id: ConsoleBackupId::from_random([n; 10]),
        vault,
        name: format!("console-{n}.db"),
        state,
        at: Timestamp(i64::from(n)),
        actor: "console".into(),
        bytes: Wide(u64::from(n)),
        sha256: "ab".into(),
        encrypted: true,
        problem: if state == SnapshotState::Failed { "full".into() } else { String::new() },
    }
}

#[tokio::test]
async fn rows_of_copies_come_back_as_they_were_kept_and_failures_do_not_pile_up() {
    let f = Fixture::new().await;
    let vault = quorate_domain::fixtures::vault();
    let given = NewConsoleSchedule {
        vault: vault.id.clone(),
        cron: "0 3 * * *".into(),
        time_zone: "UTC".into(),
        keep: 3,
        enabled: true,
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_vault(&VaultRow { vault: vault.clone(), secret: None, identity: None }).await.unwrap();
    let schedule = ConsoleSchedule { given, next_at: Some(Timestamp(50)), last_at: None };
    tx.set_console_schedule(&schedule).await.unwrap();
    let kept = backup(1, SnapshotState::Good, Some(vault.id.clone()));
    tx.insert_console_backup(&kept).await.unwrap();
    for n in 2..60 {
        let state = if n % 2 == 0 { SnapshotState::Failed } else { SnapshotState::Good };
        let row = backup(n, SnapshotState::Taking, None);
        tx.insert_console_backup(&row).await.unwrap();
        tx.end_console_backup(&backup(n, state, None)).await.unwrap();
    }
    tx.commit().await.unwrap();
    let rows = f.store.console_backups(200).await.unwrap();
    assert_eq!(rows.len(), 41, "20 of each, and the one in the vault");
    assert_eq!(rows.last(), Some(&kept));
    assert_eq!(
        f.store.newest_console_backup(SnapshotState::Failed).await.unwrap(),
        Some(backup(58, SnapshotState::Failed, None))
    );
    assert_eq!(f.store.console_backups_in(&vault.id).await.unwrap(), std::slice::from_ref(&kept));

    let mut tx = f.store.begin().await.unwrap();
    assert!(matches!(tx.delete_vault(&vault.id).await, Err(StoreError::Conflict { .. })), "copies go there");
    tx.begin_console_schedule(Timestamp(50), Timestamp(51), Some(Timestamp(90))).await.unwrap();
    let again = tx.begin_console_schedule(Timestamp(50), Timestamp(52), Some(Timestamp(91))).await;
    assert!(matches!(again, Err(StoreError::NotFound { .. })), "one run is one");
    tx.commit().await.unwrap();
    let begun = ConsoleSchedule { next_at: Some(Timestamp(90)), last_at: Some(Timestamp(51)), ..schedule };
    assert_eq!(f.store.console_schedule().await.unwrap(), Some(begun));
}
