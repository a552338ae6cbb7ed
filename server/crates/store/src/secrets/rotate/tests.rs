//! An interrupted key rotation can be resumed and loses no secret.

use super::*;
use quorate_domain::SecretId;
use secrecy::{ExposeSecret, SecretString};
use std::os::unix::fs::PermissionsExt;

const NOW: Timestamp = Timestamp(5);

fn secret_id() -> SecretId {
    SecretId::from_random([1; 10])
}

async fn open(dir: &Path) -> Result<Store> {
    Store::open(dir, MasterKey::load_or_create(dir, None)?).await
}

/// A data directory with an encrypted secret and an encrypted setting.
async fn data_dir_with_secrets() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path()).await.unwrap();
    let mut tx = store.begin().await.unwrap();
    tx.put_secret(&secret_id(), "test", &SecretString::from("a secret"), NOW).await.unwrap();
    tx.set_encrypted_setting("name", &SecretString::from("a setting")).await.unwrap();
    tx.commit().await.unwrap();
    store.close().await;
    dir
}

async fn assert_secrets_readable(dir: &Path) {
    let store = open(dir).await.unwrap();
    assert_eq!(store.secret(&secret_id(), "test").await.unwrap().unwrap().expose_secret(), "a secret");
    assert_eq!(store.encrypted_setting("name").await.unwrap().unwrap().expose_secret(), "a setting");
    assert!(store.verify_audit(None).await.unwrap().is_intact());
    store.close().await;
}

fn key_file_content(dir: &Path) -> String {
    fs::read_to_string(dir.join(KEY_FILE)).unwrap()
}

#[tokio::test]
async fn rotation_reencrypts_everything_and_rejects_the_old_key() {
    let dir = data_dir_with_secrets().await;
    let before = key_file_content(dir.path());
    let report = rotate_master_key(dir.path(), None, "cli", NOW).await.unwrap();
    assert_eq!((report.values, report.resumed), (2, false));
    assert_ne!(key_file_content(dir.path()), before);
    assert_eq!(fs::read_to_string(&report.old_key_path).unwrap(), before, "the old key is kept");
    assert_eq!(fs::metadata(&report.key_path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_secrets_readable(dir.path()).await;
    let store = open(dir.path()).await.unwrap();
    assert_eq!(store.audit_page(None, 1).await.unwrap()[0].action, "secrets.rotate");
    store.delete_old_key().unwrap();
    assert!(!report.old_key_path.exists() && !new_key_path(&report.key_path).exists());
    store.close().await;
    let wrong = dir.path().join("before");
    fs::write(&wrong, before).unwrap();
    let wrong = MasterKey::load_or_create(dir.path(), Some(&wrong)).unwrap();
    assert!(matches!(Store::open(dir.path(), wrong).await, Err(StoreError::KeyWrong { .. })));
}

#[tokio::test]
async fn rotates_a_key_outside_the_data_directory_in_place() {
    let (dir, etc) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let path = etc.path().join("the.key");
    fs::write(&path, "ab".repeat(32)).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    let load = || MasterKey::load_or_create(dir.path(), Some(&path)).unwrap();
    Store::open(dir.path(), load()).await.unwrap().close().await;
    let report = rotate_master_key(dir.path(), Some(&path), "cli", NOW).await.unwrap();
    assert_eq!((&report.key_path, report.old_key_path.clone()), (&path, etc.path().join("the.key.old")));
    Store::open(dir.path(), load()).await.unwrap().close().await;
    assert!(!dir.path().join(KEY_FILE).exists());
}

#[tokio::test]
async fn crash_before_the_commit_keeps_the_old_key() {
    let dir = data_dir_with_secrets().await;
    let before = key_file_content(dir.path());
    // Run the rotation up to the commit, then drop the transaction as a crash would.
    let path = dir.path().join(KEY_FILE);
    let store = open(dir.path()).await.unwrap();
    let cipher = Cipher::new(&MasterKey::generate(&new_key_path(&path), &path).unwrap());
    let mut tx = store.begin().await.unwrap();
    assert_eq!(tx.reencrypt_all(&cipher).await.unwrap(), 2);
    drop(tx);
    store.close().await;
    assert!(new_key_path(&path).exists());
    assert_secrets_readable(dir.path()).await;
    assert_eq!(key_file_content(dir.path()), before);
    let report = rotate_master_key(dir.path(), None, "cli", NOW).await.unwrap();
    assert!(!report.resumed && key_file_content(dir.path()) != before);
    assert_secrets_readable(dir.path()).await;
}

#[tokio::test]
async fn next_open_completes_a_rotation_interrupted_after_the_commit() {
    for rotate_again in [false, true] {
        let dir = data_dir_with_secrets().await;
        let (before, path) = (key_file_content(dir.path()), dir.path().join(KEY_FILE));
        let store = open(dir.path()).await.unwrap();
        reencrypt(&store, &path, "cli", NOW).await.unwrap();
        store.close().await;
        assert_eq!(key_file_content(dir.path()), before, "the key file still has the old key");
        if rotate_again {
            let report = rotate_master_key(dir.path(), None, "cli", NOW).await.unwrap();
            assert!(report.resumed);
        }
        assert_secrets_readable(dir.path()).await;
        assert_ne!(key_file_content(dir.path()), before);
        assert_eq!(fs::read_to_string(old_key_path(&path)).unwrap(), before);
    }
}

#[tokio::test]
async fn next_open_completes_a_rotation_interrupted_during_the_rename() {
    let dir = data_dir_with_secrets().await;
    let path = dir.path().join(KEY_FILE);
    let store = open(dir.path()).await.unwrap();
    reencrypt(&store, &path, "cli", NOW).await.unwrap();
    store.close().await;
    fs::hard_link(&path, old_key_path(&path)).unwrap();
    assert_secrets_readable(dir.path()).await;
    assert!(!new_key_path(&path).exists());
}

#[tokio::test]
async fn rotation_fails_with_a_running_console_or_a_bad_key() {
    let dir = data_dir_with_secrets().await;
    let lock = DataDirLock::acquire(dir.path()).unwrap();
    let rotate = async || rotate_master_key(dir.path(), None, "cli", NOW).await.unwrap_err();
    assert!(matches!(rotate().await, StoreError::DataDirInUse { .. }));
    drop(lock);
    let path = dir.path().join(KEY_FILE);
    let correct_key = key_file_content(dir.path());
    fs::write(&path, "ab".repeat(32)).unwrap();
    assert!(matches!(rotate().await, StoreError::KeyWrong { .. }));
    fs::remove_file(&path).unwrap();
    let missing = rotate().await;
    assert!(missing.to_string().contains("master key"), "{missing}");
    fs::write(&path, &correct_key).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    assert_secrets_readable(dir.path()).await;
    let empty = tempfile::tempdir().unwrap();
    let error = rotate_master_key(empty.path(), None, "cli", NOW).await.unwrap_err();
    assert!(matches!(error, StoreError::NothingToRotate { missing: "database", .. }), "{error:?}");
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0, "no file was created");
}

#[tokio::test]
async fn old_ciphertext_is_not_left_in_the_file() {
    let dir = data_dir_with_secrets().await;
    let ciphertext: Vec<u8> = {
        let store = open(dir.path()).await.unwrap();
        let query = sqlx::query("SELECT sealed FROM secrets");
        let row = store.reader().optional(query, "testing").await.unwrap().unwrap();
        let bytes = row.cell("sealed").unwrap();
        store.close().await;
        bytes
    };
    let contains_ciphertext = || {
        fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| fs::read(entry.unwrap().path()).unwrap())
            .any(|bytes| bytes.windows(ciphertext.len()).any(|window| window == ciphertext))
    };
    assert!(contains_ciphertext(), "the search works");
    rotate_master_key(dir.path(), None, "cli", NOW).await.unwrap();
    assert!(!contains_ciphertext());
}
