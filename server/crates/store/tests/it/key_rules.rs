//! Users' key rules and clusters' key settings.

use crate::support::{Fixture, assert_not_found, cluster, cluster_id, user};
use quorate_domain::auth::key_rules::{KeyRule, KeySettings};
use quorate_domain::keys::Key;

fn key_rule(prefix: &[u8]) -> KeyRule {
    let cluster = Some(cluster_id("demo"));
    KeyRule { cluster, prefix: Key(prefix.to_vec()), read: true, write: false, delete: true }
}

#[tokio::test]
async fn key_rules_keep_their_order_and_are_replaced_as_a_set() {
    let f = Fixture::new().await;
    let anna = user("anna");
    let rules = [key_rule(b"/b\0\xff"), KeyRule { cluster: None, write: true, ..key_rule(b"") }, key_rule(b"/a/")];
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    tx.set_key_rules(&anna.id, &rules).await.unwrap();
    assert_eq!(tx.key_rules(&anna.id).await.unwrap(), rules);
    tx.commit().await.unwrap();
    assert_eq!(f.store.key_rules(&anna.id).await.unwrap(), rules);
    assert_eq!(f.store.key_rules(&user("carl").id).await.unwrap(), []);

    f.commit(async |tx| tx.set_key_rules(&anna.id, &rules[2..]).await).await;
    assert_eq!(f.store.key_rules(&anna.id).await.unwrap(), rules[2..]);
}

#[tokio::test]
async fn key_rules_outlive_their_cluster_but_not_their_user() {
    let f = Fixture::new().await;
    let anna = user("anna");
    let all = KeyRule { cluster: None, ..key_rule(b"/all/") };
    let other = KeyRule { cluster: Some(cluster_id("other")), ..key_rule(b"/b/") };
    let rules = [key_rule(b"/a/"), all, key_rule(b"/c/"), other];
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    tx.set_key_rules(&anna.id, &rules).await.unwrap();
    tx.commit().await.unwrap();

    let mut tx = f.store.begin().await.unwrap();
    tx.unregister_cluster(&cluster_id("demo")).await.unwrap();
    assert_eq!(tx.key_rules(&anna.id).await.unwrap(), rules, "the cluster may be registered again with this ID");
    tx.rollback().await.unwrap();

    let mut tx = f.store.begin().await.unwrap();
    tx.delete_cluster(&cluster_id("demo")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.key_rules(&anna.id).await.unwrap(), rules, "the cluster may be adopted again");

    f.commit(async |tx| tx.delete_user(&anna.id).await).await;
    assert_eq!(f.store.key_rules(&anna.id).await.unwrap(), []);
}

#[tokio::test]
async fn setting_key_rules_of_an_unknown_user_fails_without_aborting_the_transaction() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    assert_not_found(tx.set_key_rules(&user("nobody").id, &[key_rule(b"/a/")]).await);
    tx.insert_user(&user("anna")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.users().await.unwrap().len(), 1);
}

#[tokio::test]
async fn key_settings_are_replaced_by_the_latest_write() {
    let f = Fixture::new().await;
    let id = cluster_id("demo");
    assert_eq!(f.store.key_settings(&id).await.unwrap(), None);
    for undo_hours in [1, 720] {
        let settings = KeySettings { masked: vec![Key(vec![0xff, 0])], hash_in_audit: true, undo_hours };
        f.commit(async |tx| tx.set_key_settings(&id, &settings).await).await;
        assert_eq!(f.store.key_settings(&id).await.unwrap(), Some(settings));
    }
    assert_eq!(f.store.key_settings(&cluster_id("other")).await.unwrap(), None);
}

#[tokio::test]
async fn inherited_masks_are_added_to_a_clusters_own() {
    let f = Fixture::new().await;
    let [target, source, unset] = ["target", "source", "unset"].map(cluster_id);
    let settings = |masked: &[&str], hash_in_audit, undo_hours| KeySettings {
        masked: masked.iter().map(|prefix| Key::raw(prefix)).collect(),
        hash_in_audit,
        undo_hours,
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.set_key_settings(&target, &settings(&["/own/", "/both/"], false, 1)).await.unwrap();
    tx.set_key_settings(&source, &settings(&["/both/", "/pay/"], true, 720)).await.unwrap();
    for (from, has_changed) in [(&source, true), (&source, false), (&target, false), (&unset, true)] {
        assert_eq!(tx.inherit_masks(&target, from).await.unwrap(), has_changed);
    }
    tx.commit().await.unwrap();

    let expected = settings(&["/own/", "/both/", "/pay/", "/registry/secrets/"], true, 1);
    assert_eq!(f.store.key_settings(&target).await.unwrap(), Some(expected));
}
