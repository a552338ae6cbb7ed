//! Hosts, clusters and their events.

use crate::support::{Fixture, assert_conflict, cluster, cluster_id, host, operation, ssh_key};
use quorate_domain::clusters::ClusterEventKind;
use quorate_domain::hosts::{Contact, Elevation, HostKey, HostSummary, Trust};
use quorate_domain::{SecretId, Timestamp};
use quorate_store::{HostConnectionSettings, NewClusterEvent, SshKeyKind, SshKeyRow, StoreError};
use secrecy::{ExposeSecret, SecretString};

#[tokio::test]
async fn host_round_trips() {
    let f = Fixture::new().await;
    let [id, jump_host] = f.hosts(["lab1", "way"]).await;
    assert_eq!(f.store.host(&id).await.unwrap(), Some(host("lab1")));
    let key = HostKey {
        algorithm: "ssh-ed25519".into(),
        fingerprint: "SHA256:x".into(),
        public_key: "ssh-ed25519 AAAA".into(),
    };
    let trust = Trust::Trusted { keys: vec![key], ca: None };
    let contact = Contact::Failed { at: Timestamp(4), reason: "no route".into() };
    let settings = HostConnectionSettings {
        name: "db1".into(),
        address: "fd00::1".into(),
        port: 2222,
        user: "root".into(),
        jump: Some(jump_host.clone()),
        key: None,
        elevation: Elevation::SudoPassword,
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.set_host_trust(&id, &trust).await.unwrap();
    tx.set_host_contact(&id, &contact).await.unwrap();
    tx.edit_host(&id, &settings).await.unwrap();
    tx.commit().await.unwrap();
    let row = f.store.host(&id).await.unwrap().unwrap();
    assert_eq!((row.trust.clone(), row.contact.clone(), row.target()), (trust, contact, "root@[fd00::1]:2222".into()));
    assert_eq!((row.jump.as_ref(), &f.store.hosts().await.unwrap()[0]), (Some(&jump_host), &row));
}

#[tokio::test]
async fn jump_host_cannot_be_deleted_while_in_use() {
    let f = Fixture::new().await;
    let [jump_host] = f.hosts(["way"]).await;
    let inner_host = HostSummary { jump: Some(jump_host.clone()), key: None, ..host("lab1") };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_host(&inner_host).await.unwrap();
    let error = tx.delete_host(&jump_host).await.unwrap_err();
    assert!(matches!(&error, StoreError::Conflict { field: "", .. }), "{error:?}");
    assert!(error.to_string().contains("lab1 is reached through way"), "{error}");
    tx.delete_host(&inner_host.id).await.unwrap();
    tx.delete_host(&jump_host).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.hosts().await.unwrap(), []);
}

#[tokio::test]
async fn ssh_key_is_deleted_with_its_secret_only_when_unused() {
    let f = Fixture::new().await;
    let (key, agent) = (ssh_key("build"), SshKeyRow { kind: SshKeyKind::Agent("/run/a".into()), ..ssh_key("agent") });
    let private = SecretString::from("a private key");
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_ssh_key(&key, Some((SecretId::from_random([1; 10]), &private))).await.unwrap();
    tx.insert_ssh_key(&agent, None).await.unwrap();
    let error = tx.insert_ssh_key(&SshKeyRow { name: "AGENT".into(), ..agent.clone() }, None).await.unwrap_err();
    assert!(matches!(error, StoreError::Conflict { .. }), "{error:?}");
    let keyed_host = HostSummary { key: Some(key.id.clone()), ..host("lab1") };
    tx.insert_host(&keyed_host).await.unwrap();
    let error = tx.delete_ssh_key(&key.id).await.unwrap_err();
    assert!(error.to_string().contains("this SSH key is used by lab1"), "{error}");
    tx.commit().await.unwrap();

    assert_eq!(f.store.host(&keyed_host.id).await.unwrap(), Some(keyed_host.clone()));
    assert_eq!(f.store.ssh_keys().await.unwrap(), [agent.clone(), key.clone()]);
    assert_eq!(f.store.ssh_key(&key.id).await.unwrap().as_ref(), Some(&key));
    assert_eq!(f.store.private_ssh_key(&key.id).await.unwrap().unwrap().expose_secret(), "a private key");
    assert!(f.store.private_ssh_key(&agent.id).await.unwrap().is_none());
    let former_key = SshKeyRow { console_key_retired_at: Some(Timestamp(9)), ..ssh_key("before") };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_ssh_key(&former_key, Some((SecretId::from_random([2; 10]), &private))).await.unwrap();
    tx.set_host_ssh_key(&keyed_host.id, Some(&former_key.id)).await.unwrap();
    tx.delete_ssh_key(&key.id).await.unwrap();
    let error = tx.delete_ssh_key(&former_key.id).await.unwrap_err();
    assert!(error.to_string().contains("this SSH key is used by lab1"), "{error}");
    tx.commit().await.unwrap();
    assert_eq!(f.store.ssh_keys().await.unwrap(), [agent.clone(), former_key.clone()]);
    let mut tx = f.store.begin().await.unwrap();
    tx.set_host_ssh_key(&keyed_host.id, None).await.unwrap();
    tx.delete_ssh_key(&former_key.id).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.host(&keyed_host.id).await.unwrap().unwrap().key, None);
    assert_eq!(f.store.ssh_keys().await.unwrap(), [agent]);
    let secret_count: i64 =
        sqlx::query_scalar("SELECT count(*) FROM secrets").fetch_one(&mut f.raw().await).await.unwrap();
    assert_eq!(secret_count, 0, "the private key is deleted");
}

#[tokio::test]
async fn names_and_targets_of_hosts_are_unique() {
    let f = Fixture::new().await;
    let [_a, b] = f.hosts(["lab1", "lab2"]).await;
    let mut tx = f.store.begin().await.unwrap();
    let mut same_name = host("lab3");
    same_name.name = "LAB1".into();
    assert_conflict(tx.insert_host(&same_name).await, "name");
    let mut same_target = host("lab3");
    same_target.address = "lab1.example.net".into();
    assert_conflict(tx.insert_host(&same_target).await, "target");
    let settings = HostConnectionSettings {
        name: "lab1".into(),
        address: "x".into(),
        port: 22,
        user: "root".into(),
        jump: None,
        key: None,
        elevation: Elevation::Root,
    };
    assert_conflict(tx.edit_host(&b, &settings).await, "name");
}

#[tokio::test]
async fn sudo_password_is_replaced_and_deleted_with_its_host() {
    let f = Fixture::new().await;
    let [id] = f.hosts(["lab1"]).await;
    for (n, password) in [(1, "first"), (2, "second")] {
        let mut tx = f.store.begin().await.unwrap();
        let secret = SecretString::from(password);
        tx.set_host_sudo_password(&id, Some((SecretId::from_random([n; 10]), &secret)), Timestamp(1)).await.unwrap();
        tx.commit().await.unwrap();
        assert_eq!(f.store.host_sudo_password(&id).await.unwrap().unwrap().expose_secret(), password);
        assert!(f.store.host(&id).await.unwrap().unwrap().has_password);
    }
    let mut raw = f.raw().await;
    let secret_count = || sqlx::query_scalar::<_, i64>("SELECT count(*) FROM secrets");
    assert_eq!(secret_count().fetch_one(&mut raw).await.unwrap(), 1, "the first password is deleted");
    f.commit(async |tx| tx.delete_host(&id).await).await;
    assert_eq!(secret_count().fetch_one(&mut raw).await.unwrap(), 0);
    assert!(f.store.host_sudo_password(&id).await.unwrap().is_none());
}

#[tokio::test]
async fn cluster_is_registered_once_and_its_hosts_cannot_be_reused() {
    let f = Fixture::new().await;
    let [a, b] = f.hosts(["lab1", "lab2"]).await;
    let demo = cluster("demo", &[b.clone(), a.clone()]);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.insert_cluster(&demo).await.unwrap());
    assert!(!tx.insert_cluster(&demo).await.unwrap());
    let mut same_name = cluster("x", &[]);
    same_name.name = "DEMO".into();
    assert_conflict(tx.insert_cluster(&same_name).await, "name");
    assert_conflict(tx.insert_cluster(&cluster("other", std::slice::from_ref(&a))).await, "host");
    let error = tx.delete_host(&a).await.unwrap_err();
    assert!(matches!(error, StoreError::Conflict { .. }), "{error:?}");
    tx.commit().await.unwrap();

    assert_eq!(f.store.clusters().await.unwrap(), std::slice::from_ref(&demo));
    assert_eq!(f.store.cluster(&demo.id).await.unwrap(), Some(demo.clone()));
    assert_eq!(f.store.cluster_by_name("Demo").await.unwrap(), Some(demo.clone()));
    assert_eq!(f.store.host(&a).await.unwrap().unwrap().cluster, Some(demo.id.clone()));

    let mut tx = f.store.begin().await.unwrap();
    tx.set_cluster_members(&demo.id, &demo.members[..1]).await.unwrap();
    tx.update_cluster(&demo.id, None, Some("restored")).await.unwrap();
    tx.delete_host(&a).await.unwrap();
    tx.commit().await.unwrap();
    let updated = f.store.cluster(&demo.id).await.unwrap().unwrap();
    assert_eq!((updated.members.len(), updated.quota, updated.token.as_str()), (1, demo.quota, "restored"));
}

#[tokio::test]
async fn cluster_cannot_be_deleted_during_an_operation() {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    tx.insert_cluster(&cluster("free", &[])).await.unwrap();
    tx.insert_operation(&operation("op", "demo", &[])).await.unwrap();
    let error = tx.delete_cluster(&cluster_id("demo")).await.unwrap_err();
    assert!(matches!(error, StoreError::Locked { .. }), "{error:?}");
    tx.delete_cluster(&cluster_id("free")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.clusters().await.unwrap().len(), 1);
}

#[tokio::test]
async fn events_are_stored_in_order_unless_their_cluster_does_not_exist() {
    let f = Fixture::new().await;
    f.commit(async |tx| tx.insert_cluster(&cluster("demo", &[])).await).await;
    let event = |name: &str, text: &str| NewClusterEvent {
        cluster: cluster_id(name),
        at: Timestamp(1),
        kind: ClusterEventKind::LeaderChanged,
        text: text.into(),
        operation: None,
    };
    let events = [event("demo", "a"), event("gone", "b"), event("demo", "c")];
    let stored = f.store.append_cluster_events(&events).await.unwrap();
    assert_eq!(stored.iter().map(|e| e.text.as_str()).collect::<Vec<_>>(), ["a", "c"]);
    let newest = f.store.cluster_events(&cluster_id("demo"), None, 1).await.unwrap();
    assert_eq!(newest, stored[1..]);
    let before = f.store.cluster_events(&cluster_id("demo"), Some(newest[0].seq), 10).await.unwrap();
    assert_eq!(before, stored[..1]);
}

#[tokio::test]
async fn known_good_files_are_encrypted_and_end_with_their_cluster() {
    let (f, demo) = (Fixture::new().await, cluster("demo", &[]));
    f.commit(async |tx| tx.insert_cluster(&demo).await).await;
    f.commit(async |tx| tx.set_known_good_files(&demo.id, &"password: s3cret").await).await;
    assert_eq!(f.store.known_good_files::<String>(&demo.id).await.unwrap(), "password: s3cret");

    let query = sqlx::query_scalar::<_, Vec<u8>>("SELECT sealed FROM proven_files");
    assert!(!String::from_utf8_lossy(&query.fetch_one(&mut f.raw().await).await.unwrap()).contains("s3cret"));

    f.commit(async |tx| tx.delete_cluster(&demo.id).await).await;
    // An inspection can end after the removal.
    f.commit(async |tx| tx.set_known_good_files(&demo.id, &"late").await).await;
    assert_eq!(f.store.known_good_files::<String>(&demo.id).await.unwrap(), "");
}
