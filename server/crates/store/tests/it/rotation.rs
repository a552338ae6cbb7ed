//! Master key rotation covers every table with encrypted values. The unit tests of `rotate` cover interruptions.

use crate::support::{Fixture, cluster, key_file, open, ssh_key, user};
use quorate_domain::keys::{Key, KeyFile};
use quorate_domain::{KeyFileId, SecretId, Timestamp};
use quorate_store::{KEY_FILE, rotate_master_key};
use secrecy::{ExposeSecret, SecretString};

#[tokio::test]
async fn rotation_reencrypts_every_value_in_every_table() {
    let f = Fixture::new().await;
    let (secret, file) = (SecretId::from_random([1; 10]), KeyFileId::from_random([2; 10]));
    let new_file = KeyFile { name: "keys".into(), at: Timestamp(1), until: Timestamp(i64::MAX), ..key_file(2) };
    let anna = user("anna");
    let mut tx = f.store.begin().await.unwrap();
    let demo = cluster("demo", &[]);
    tx.insert_cluster(&demo).await.unwrap();
    tx.set_known_good_files(&demo.id, &"a file").await.unwrap();
    tx.put_secret(&secret, "test", &SecretString::from("a secret"), Timestamp(1)).await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    assert!(tx.put_unconfirmed_second_factor(&anna.id, &SecretString::from("JBSWY3DPEHPK3PXP")).await.unwrap());
    tx.set_encrypted_setting("name", &SecretString::from("a setting")).await.unwrap();
    tx.insert_unfinished_key_file(&new_file).await.unwrap();
    for part in 0..40 {
        tx.insert_key_file_part(&file, part, &SecretString::from(format!("part {part}"))).await.unwrap();
    }
    tx.finish_key_file(&file, 40, (1, 1), &Key::raw("/"), Timestamp(i64::MAX)).await.unwrap();
    let key = ssh_key("build");
    tx.insert_ssh_key(&key, Some((SecretId::from_random([3; 10]), &SecretString::from("a private key"))))
        .await
        .unwrap();
    tx.commit().await.unwrap();
    f.store.close().await;

    let before = std::fs::read_to_string(f.dir.path().join(KEY_FILE)).unwrap();
    let rotated = rotate_master_key(f.dir.path(), None, "cli", Timestamp(2)).await.unwrap();
    assert_eq!(rotated.values, 45);
    assert_ne!(std::fs::read_to_string(&rotated.key_path).unwrap(), before);

    let mut raw = f.raw().await;
    let tables: Vec<String> = sqlx::query_scalar(
        "SELECT m.name FROM sqlite_schema m JOIN pragma_table_info(m.name) c WHERE m.type = 'table' AND c.name = 'sealed'",
    ).fetch_all(&mut raw).await.unwrap();
    let mut keys = Vec::new();
    for table in &tables {
        let sql = sqlx::AssertSqlSafe(format!("SELECT DISTINCT key_id FROM {table}"));
        keys.extend(sqlx::query_scalar::<_, String>(sql).fetch_all(&mut raw).await.unwrap());
    }
    keys.dedup();
    assert_eq!(keys.len(), 1, "{tables:?}: {keys:?}");

    let store = open(f.dir.path()).await;
    assert_eq!(store.secret(&secret, "test").await.unwrap().unwrap().expose_secret(), "a secret");
    assert_eq!(store.private_ssh_key(&key.id).await.unwrap().unwrap().expose_secret(), "a private key");
    assert_eq!(store.encrypted_setting("name").await.unwrap().unwrap().expose_secret(), "a setting");
    assert_eq!(store.second_factor(&anna.id).await.unwrap().unwrap().key.expose_secret(), "JBSWY3DPEHPK3PXP");
    assert_eq!(store.known_good_files::<String>(&demo.id).await.unwrap(), "a file");
    assert_eq!(store.key_file_part(&file, 39).await.unwrap().expose_secret(), "part 39");
}
