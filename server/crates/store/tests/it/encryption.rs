//! Secrets are bound to their rows and never stored in plain text.

use crate::support::{Fixture, session};
use quorate_domain::{SecretId, Timestamp};
use quorate_store::{KEY_FILE, StoreError};
use secrecy::{ExposeSecret, SecretString};
use std::path::Path;

const PASSWORD: &str = "correct-horse-battery-staple";
const PEM: &str = "-----BEGIN OPENSSH PRIVATE KEY----- marker-of-the-console-key";
const COOKIE: &str = "cookie-id-that-proves-a-session";

fn secret_id(n: u8) -> SecretId {
    SecretId::from_random([n; 10])
}

#[tokio::test]
async fn decryption_fails_for_swapped_damaged_or_repurposed_values() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for n in [1, 2] {
        tx.put_secret(&secret_id(n), "test", &SecretString::from(format!("secret {n}")), Timestamp(1)).await.unwrap();
    }
    tx.set_encrypted_setting("a", &SecretString::from("A")).await.unwrap();
    tx.set_encrypted_setting("b", &SecretString::from("B")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.secret(&secret_id(1), "test").await.unwrap().unwrap().expose_secret(), "secret 1");
    assert_eq!(f.store.encrypted_setting("a").await.unwrap().unwrap().expose_secret(), "A");
    let error = f.store.secret(&secret_id(1), "another purpose").await.map(drop).unwrap_err();
    assert!(matches!(error, StoreError::Decrypt { .. }), "{error:?}");

    let mut raw = f.raw().await;
    for sql in [
        "CREATE TEMP TABLE t AS SELECT id, sealed FROM secrets",
        "UPDATE secrets SET sealed = (SELECT sealed FROM t WHERE t.id <> secrets.id)",
        "CREATE TEMP TABLE u AS SELECT name, sealed FROM sealed_settings",
        "UPDATE sealed_settings SET sealed = (SELECT sealed FROM u WHERE u.name <> sealed_settings.name)",
    ] {
        sqlx::query(sql).execute(&mut raw).await.unwrap();
    }
    for n in [1, 2] {
        let error = f.store.secret(&secret_id(n), "test").await.map(drop).unwrap_err();
        assert!(matches!(error, StoreError::Decrypt { .. }), "{error:?}");
    }
    let error = f.store.encrypted_setting("a").await.map(drop).unwrap_err();
    assert!(matches!(error, StoreError::Decrypt { .. }), "{error:?}");
    // Move a secret into a setting's row. The table name is authenticated too.
    sqlx::query("UPDATE sealed_settings SET sealed = (SELECT sealed FROM secrets LIMIT 1)")
        .execute(&mut raw)
        .await
        .unwrap();
    assert!(f.store.encrypted_setting("a").await.is_err());
    // A stored value that is too short to hold a nonce is an error.
    sqlx::query("UPDATE sealed_settings SET sealed = x'0102'").execute(&mut raw).await.unwrap();
    assert!(f.store.encrypted_setting("b").await.is_err());
}

fn files_containing(dir: &Path, needle: &[u8]) -> Vec<String> {
    std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap())
        .filter(|entry| entry.file_name() != KEY_FILE)
        .filter(|entry| std::fs::read(entry.path()).unwrap().windows(needle.len()).any(|w| w == needle))
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect()
}

#[tokio::test]
async fn data_files_contain_no_plaintext_secret() {
    let f = Fixture::new().await;
    let [host] = f.hosts(["host-name-that-is-in-clear"]).await;
    let mut tx = f.store.begin().await.unwrap();
    tx.set_host_sudo_password(&host, Some((secret_id(1), &SecretString::from(PASSWORD))), Timestamp(1)).await.unwrap();
    tx.set_encrypted_setting("console.ssh_key", &SecretString::from(PEM)).await.unwrap();
    tx.insert_session(&session(COOKIE)).await.unwrap();
    tx.commit().await.unwrap();

    let hex_key = std::fs::read_to_string(f.dir.path().join(KEY_FILE)).unwrap();
    let raw_key: Vec<u8> = (0..32).map(|i| u8::from_str_radix(&hex_key[2 * i..2 * i + 2], 16).unwrap()).collect();
    let check = || {
        assert_ne!(files_containing(f.dir.path(), b"host-name-that-is-in-clear"), [""; 0], "the search itself works");
        for secret in [PASSWORD.as_bytes(), PEM.as_bytes(), COOKIE.as_bytes(), hex_key.trim().as_bytes(), &raw_key] {
            assert_eq!(files_containing(f.dir.path(), secret), [""; 0]);
        }
    };
    // Check while the rows are in the WAL, and again after the checkpoint.
    assert_ne!(files_containing(f.dir.path(), b"host-name-that-is-in-clear"), [""; 0]);
    assert!(f.dir.path().join("quorate.db-wal").metadata().unwrap().len() > 0);
    check();
    f.store.close().await;
    check();
}

#[tokio::test]
async fn plain_setting_round_trips_and_fails_to_load_as_another_type() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.set_setting("n", &vec![1u32, 2]).await.unwrap();
    tx.set_setting("n", &vec![3u32]).await.unwrap();
    assert_eq!(tx.setting::<Vec<u32>>("n").await.unwrap(), Some(vec![3]));
    tx.commit().await.unwrap();
    assert_eq!(f.store.setting::<Vec<u32>>("n").await.unwrap(), Some(vec![3]));
    assert!(matches!(f.store.setting::<bool>("n").await, Err(StoreError::Corrupt { .. })));
    assert_eq!(f.store.setting::<bool>("none").await.unwrap(), None);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.delete_setting("n").await.unwrap());
    assert!(!tx.delete_setting("n").await.unwrap());
}
