//! Undo records: encrypted, and deleted on expiry or with their cluster.

use crate::support::{Fixture, assert_not_found, cluster, cluster_id};
use quorate_domain::Timestamp;
use quorate_domain::ids::KeyUndoId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyMeta, KeyUndo};
use quorate_store::StoreError;

const EXPIRES_AT: Timestamp = Timestamp(1000);

fn new_undo(n: u8) -> KeyUndo {
    let before = KeyMeta {
        create_revision: JsonU64(2),
        mod_revision: JsonU64(5),
        version: JsonU64(3),
        lease: None,
        size: Some(JsonU64(7)),
        changed_at: None,
    };
    KeyUndo {
        id: KeyUndoId::from_random([n; 10]),
        at: Timestamp(i64::from(n)),
        actor: "anna".into(),
        key: Key(vec![b'/', 0, 0xff, n]),
        deleted: n == 2,
        revision: JsonU64(0),
        before,
        until: EXPIRES_AT,
    }
}

async fn fixture_with_undos() -> Fixture {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    for n in 1..=3 {
        tx.insert_key_undo(&cluster_id("demo"), &new_undo(n), b"\0hidden words\xff").await.unwrap();
    }
    tx.commit().await.unwrap();
    f
}

#[tokio::test]
async fn undo_value_round_trips_and_is_encrypted() {
    let f = fixture_with_undos().await;
    let record = f.store.key_undo(&new_undo(2).id, Timestamp(0)).await.unwrap().unwrap();
    assert_eq!(
        (record.cluster, record.undo, record.value.as_bytes()),
        (cluster_id("demo"), new_undo(2), &b"\0hidden words\xff"[..])
    );
    let listed = f.store.key_undos(&cluster_id("demo"), Timestamp(0), 2).await.unwrap();
    assert_eq!(listed, [new_undo(3), new_undo(2)], "newest first");
    let mut conn = f.raw().await;
    let ciphertext: Vec<u8> =
        sqlx::query_scalar("SELECT sealed FROM key_undo LIMIT 1").fetch_one(&mut conn).await.unwrap();
    assert!(!ciphertext.windows(6).any(|part| part == b"hidden"));
    sqlx::query("UPDATE key_undo SET sealed = (SELECT sealed FROM key_undo WHERE id = ?) WHERE id = ?")
        .bind(new_undo(1).id.as_str())
        .bind(new_undo(2).id.as_str())
        .execute(&mut conn)
        .await
        .unwrap();
    let moved = f.store.key_undo(&new_undo(2).id, Timestamp(0)).await.err();
    assert!(matches!(moved, Some(StoreError::Decrypt { .. })), "the ciphertext is bound to its row");
}

#[tokio::test]
async fn undo_revision_can_be_set_unless_the_record_is_deleted() {
    let f = fixture_with_undos().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.set_key_undo_revision(&new_undo(1).id, JsonU64(9)).await.unwrap();
    tx.delete_key_undo(&new_undo(2).id).await.unwrap();
    assert_not_found(tx.set_key_undo_revision(&new_undo(2).id, JsonU64(9)).await);
    tx.commit().await.unwrap();
    let remaining = f.store.key_undos(&cluster_id("demo"), Timestamp(0), 9).await.unwrap();
    assert_eq!(remaining, [new_undo(3), KeyUndo { revision: JsonU64(9), ..new_undo(1) }]);
}

#[tokio::test]
async fn undo_records_are_deleted_on_expiry_and_with_their_cluster() {
    let f = fixture_with_undos().await;
    assert!(
        f.store.key_undo(&new_undo(1).id, EXPIRES_AT).await.unwrap().is_none(),
        "an expired record is hidden before it is pruned"
    );
    assert_eq!(f.store.key_undos(&cluster_id("demo"), EXPIRES_AT, 9).await.unwrap(), []);
    assert_eq!(f.store.prune(Timestamp(EXPIRES_AT.0 - 1)).await.unwrap().key_undos, 0);
    assert_eq!(f.store.prune(EXPIRES_AT).await.unwrap().key_undos, 3);
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_key_undo(&cluster_id("demo"), &new_undo(4), b"").await.unwrap();
    tx.delete_cluster(&cluster_id("demo")).await.unwrap();
    tx.commit().await.unwrap();
    assert!(f.store.key_undo(&new_undo(4).id, Timestamp(0)).await.unwrap().is_none());
}

#[tokio::test]
async fn eviction_deletes_the_oldest_undo_records() {
    let f = fixture_with_undos().await;
    let mut conn = f.raw().await;
    let record_bytes: i64 =
        sqlx::query_scalar("SELECT MAX(LENGTH(sealed)) FROM key_undo").fetch_one(&mut conn).await.unwrap();
    drop(conn);
    let mut tx = f.store.begin().await.unwrap();
    assert_eq!(tx.evict_key_undos(&cluster_id("other"), 0).await.unwrap(), 0);
    assert_eq!(tx.evict_key_undos(&cluster_id("demo"), 3 * record_bytes).await.unwrap(), 0);
    assert_eq!(tx.evict_key_undos(&cluster_id("demo"), 2 * record_bytes).await.unwrap(), 1);
    tx.commit().await.unwrap();
    let remaining = f.store.key_undos(&cluster_id("demo"), Timestamp(0), 9).await.unwrap();
    assert_eq!(remaining, [new_undo(3), new_undo(2)]);
}
