//! Single sign-on identities: one user per subject, and one identity per user.

use crate::support::{Fixture, assert_not_found, migrated_store, open, user};
use quorate_domain::Timestamp;
use quorate_store::{IdentityRow, StoreError};

fn new_identity(subject: &str, user_name: &str) -> IdentityRow {
    let issuer = "https://login.example.net".to_owned();
    IdentityRow { issuer, subject: subject.into(), user: user(user_name).id, at: Timestamp(7) }
}

#[tokio::test]
async fn sso_identity_is_unique_and_deleted_with_its_user() {
    let f = Fixture::new().await;
    let (anna, otto) = (user("anna").id, user("otto").id);
    let mut tx = f.store.begin().await.unwrap();
    for name in ["anna", "otto"] {
        tx.insert_user(&user(name)).await.unwrap();
    }
    tx.insert_identity(&new_identity("s-1", "anna")).await.unwrap();
    for duplicate in [new_identity("s-1", "otto"), new_identity("s-2", "anna")] {
        let error = tx.insert_identity(&duplicate).await.unwrap_err();
        assert!(matches!(error, StoreError::Conflict { .. }), "{error:?}");
    }
    assert_not_found(tx.insert_identity(&new_identity("s-3", "nobody")).await);
    let other = IdentityRow { issuer: "https://other.example.net".into(), ..new_identity("s-1", "otto") };
    tx.insert_identity(&other).await.unwrap();
    assert_eq!(tx.identity(&other.issuer, "s-1").await.unwrap(), Some(other.clone()), "subjects are unique per issuer");
    assert_eq!(tx.identity(&other.issuer, "S-1").await.unwrap(), None, "subjects are case-sensitive");
    assert_eq!(tx.identity_by_user(&anna).await.unwrap(), Some(new_identity("s-1", "anna")));
    tx.commit().await.unwrap();
    let mut linked = f.store.users_with_identity().await.unwrap();
    linked.sort();
    let mut expected = vec![anna.clone(), otto.clone()];
    expected.sort();
    assert_eq!(linked, expected);

    f.commit(async |tx| tx.delete_user(&anna).await).await;
    assert_eq!(f.store.identity_by_user(&anna).await.unwrap(), None);
    let mut tx = f.store.begin().await.unwrap();
    assert_eq!(tx.identity("https://login.example.net", "s-1").await.unwrap(), None);
    tx.rollback().await.unwrap();
    assert_eq!(f.store.users_with_identity().await.unwrap(), [otto]);
}

/// Rows as written by the last release without single sign-on.
const LEGACY_ROWS: &str = r#"
    INSERT INTO users VALUES ('u-aaaa', 'anna', 'admin', 'active', '$argon2id$', 3, 1000, 2000);
    INSERT INTO second_factors VALUES ('u-aaaa', 'key', x'01', 1500, 7);
    INSERT INTO cluster_roles VALUES ('u-aaaa', 'c-aaaa', 'viewer');
    INSERT INTO settings VALUES ('login_policy', '{"second_factor":"admins"}');
"#;

#[tokio::test]
async fn migration_to_single_sign_on_leaves_users_unchanged() {
    let (dir, store) = migrated_store(12, LEGACY_ROWS).await;
    let anna = &store.users().await.unwrap()[0];
    assert_eq!((anna.name.as_str(), anna.password_hash.as_deref(), anna.auth_epoch), ("anna", Some("$argon2id$"), 3));
    assert_eq!(store.identity_by_user(&anna.id).await.unwrap(), None);
    assert_eq!(store.cluster_roles(&anna.id).await.unwrap().len(), 1);
    assert!(store.has_second_factor(&anna.id).await.unwrap());
    store.close().await;
    open(dir.path()).await;
}
