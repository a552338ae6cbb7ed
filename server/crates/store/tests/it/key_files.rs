//! Key exports: encrypted parts, visibility once complete, and deletion on expiry or with the cluster.

use crate::support::{Fixture, assert_not_found, cluster, cluster_id, key_file, operation};
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyFile};
use quorate_domain::operations::LogKind;
use quorate_store::{NewOperation, StoreError};
use secrecy::{ExposeSecret, SecretString};

const EXPIRES_AT: Timestamp = Timestamp(1000);

fn part(n: u32) -> SecretString {
    format!("{{\"key\":\"/{n}\",\"value\":\"hidden words\"}}\n").into()
}

async fn fixture_with_files() -> Fixture {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    for n in 1..=2 {
        tx.insert_unfinished_key_file(&key_file(n)).await.unwrap();
        for number in 0..3 {
            tx.insert_key_file_part(&key_file(n).id, number, &part(number)).await.unwrap();
        }
    }
    tx.finish_key_file(&key_file(1).id, 3, (120, 3), &Key::raw("/"), EXPIRES_AT).await.unwrap();
    tx.commit().await.unwrap();
    f
}

#[tokio::test]
async fn key_file_is_visible_once_complete_and_its_parts_round_trip() {
    let f = fixture_with_files().await;
    let complete = KeyFile { bytes: JsonU64(120), keys: JsonU64(3), until: EXPIRES_AT, ..key_file(1) };
    let listed = f.store.key_files(&cluster_id("demo"), Timestamp(0), 9).await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|stored| &stored.file)), [&complete]);
    let stored = f.store.key_file(&key_file(1).id, Timestamp(0)).await.unwrap().unwrap();
    assert_eq!((stored.file, stored.parts, stored.prefix), (complete, 3, Key::raw("/")));
    assert!(f.store.key_file(&key_file(2).id, Timestamp(0)).await.unwrap().is_none(), "the file is incomplete");
    let text = f.store.key_file_part(&key_file(1).id, 2).await.unwrap();
    assert_eq!(text.expose_secret(), part(2).expose_secret());
    let missing = f.store.key_file_part(&key_file(1).id, 3).await.err();
    assert!(matches!(missing, Some(StoreError::NotFound { .. })));
    let mut tx = f.store.begin().await.unwrap();
    assert_not_found(tx.finish_key_file(&key_file(2).id, 4, (1, 1), &Key::raw("/"), EXPIRES_AT).await);
}

#[tokio::test]
async fn key_file_parts_are_encrypted_and_fail_to_decrypt_under_another_part_number() {
    let f = fixture_with_files().await;
    let mut conn = f.raw().await;
    let ciphertext: Vec<u8> =
        sqlx::query_scalar("SELECT sealed FROM key_file_parts LIMIT 1").fetch_one(&mut conn).await.unwrap();
    assert!(!ciphertext.windows(6).any(|part| part == b"hidden"));
    sqlx::query("UPDATE key_file_parts SET sealed = ? WHERE number = 1")
        .bind(ciphertext)
        .execute(&mut conn)
        .await
        .unwrap();
    let moved = f.store.key_file_part(&key_file(1).id, 1).await.err();
    assert!(matches!(moved, Some(StoreError::Decrypt { .. })), "{moved:?}");
}

#[tokio::test]
async fn reinserting_a_key_file_discards_its_earlier_parts() {
    let f = fixture_with_files().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_unfinished_key_file(&key_file(2)).await.unwrap();
    tx.insert_key_file_part(&key_file(2).id, 0, &part(7)).await.unwrap();
    tx.finish_key_file(&key_file(2).id, 1, (40, 1), &Key::raw("/"), EXPIRES_AT).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.key_file(&key_file(2).id, Timestamp(0)).await.unwrap().unwrap().parts, 1);
}

#[tokio::test]
async fn key_files_are_deleted_on_expiry_and_with_their_cluster() {
    let f = fixture_with_files().await;
    assert!(f.store.key_file(&key_file(1).id, EXPIRES_AT).await.unwrap().is_none());
    assert_eq!(f.store.prune(Timestamp(600)).await.unwrap().key_files, 1, "the incomplete file is pruned");
    assert!(f.store.key_file(&key_file(1).id, Timestamp(600)).await.unwrap().is_some());
    f.commit(async |tx| tx.unregister_cluster(&cluster_id("demo")).await).await;
    let mut conn = f.raw().await;
    let remaining: i64 = sqlx::query_scalar("SELECT count(*) FROM key_file_parts").fetch_one(&mut conn).await.unwrap();
    assert_eq!(remaining, 0);
}

#[tokio::test]
async fn key_file_of_an_unfinished_operation_does_not_expire() {
    let f = fixture_with_files().await;
    let paused = operation("deletes", "demo", &[]);
    let saved = KeyFile { origin: format!("before delete_keys {}", paused.id), ..key_file(3) };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_operation(&paused).await.unwrap();
    tx.append_log(&paused.id, 0, LogKind::Started, "", Timestamp(1)).await.unwrap();
    tx.append_log(&paused.id, 0, LogKind::Failed, "the database is full", Timestamp(2)).await.unwrap();
    tx.insert_unfinished_key_file(&saved).await.unwrap();
    tx.insert_key_file_part(&saved.id, 0, &part(0)).await.unwrap();
    tx.finish_key_file(&saved.id, 1, (40, 1), &Key::raw("/"), EXPIRES_AT).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.prune(EXPIRES_AT).await.unwrap().key_files, 2, "only the other files are pruned");
    assert!(f.store.key_file(&saved.id, EXPIRES_AT).await.unwrap().is_some(), "a rollback needs the file");
    assert_eq!(f.store.key_files(&cluster_id("demo"), EXPIRES_AT, 9).await.unwrap().len(), 1);
    f.commit(async |tx| tx.append_log(&paused.id, 0, LogKind::FinishedManually, "anna", Timestamp(3)).await).await;
    assert!(f.store.key_file(&saved.id, EXPIRES_AT).await.unwrap().is_none());
    assert_eq!(f.store.prune(EXPIRES_AT).await.unwrap().key_files, 1);
}

#[tokio::test]
async fn eviction_deletes_the_oldest_unneeded_uploads() {
    let f = Fixture::new().await;
    let import = operation("imports", "demo", &[]);
    let import = NewOperation { plan_json: format!("{{\"file\":\"{}\"}}", key_file(1).id), ..import };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    let saved = KeyFile { origin: "before delete_keys op-x".into(), actor: "op-x".into(), ..key_file(2) };
    for new in [key_file(1), saved, key_file(3), key_file(4)] {
        tx.insert_unfinished_key_file(&new).await.unwrap();
        tx.insert_key_file_part(&new.id, 0, &part(0)).await.unwrap();
        tx.finish_key_file(&new.id, 1, (100, 1), &Key::raw("/"), EXPIRES_AT).await.unwrap();
    }
    tx.insert_operation(&import).await.unwrap();
    tx.commit().await.unwrap();
    let remaining = async || {
        let files = f.store.key_files(&cluster_id("demo"), Timestamp(0), 9).await.unwrap();
        files.iter().map(|stored| stored.file.at.0).collect::<Vec<_>>()
    };
    let mut tx = f.store.begin().await.unwrap();
    let mut evict = async |actor: &str, bytes| {
        tx.evict_key_files(&cluster_id("demo"), actor, (bytes, 400), Timestamp(0)).await.unwrap()
    };
    assert_eq!(evict("", 201).await, 1, "the imported file and the saved values are kept");
    assert_eq!(evict("op-x", 100).await, 0, "an operation's own file is not counted");
    assert_eq!(evict("", 1).await, 0);
    assert!(tx.key_file_is_needed(&key_file(1).id).await.unwrap());
    assert!(!tx.key_file_is_needed(&key_file(2).id).await.unwrap());
    tx.commit().await.unwrap();
    assert_eq!(remaining().await, [4, 2, 1], "the oldest unneeded file is evicted");
}
