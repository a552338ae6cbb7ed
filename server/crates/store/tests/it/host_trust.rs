//! Host trust: host CAs and pasted known_hosts keys.

use crate::support::{Fixture, assert_not_found, host_id};
use quorate_domain::hosts::ssh_key::SshPublicKey;
use quorate_domain::hosts::{HostKey, Trust};
use quorate_domain::{HostCaId, Timestamp};
use quorate_store::{HostCaRow, PastedHostKeys, StoreError};

fn key(name: &str) -> HostKey {
    HostKey { algorithm: "ssh-ed25519".into(), fingerprint: format!("SHA256:{name}"), public_key: name.into() }
}

#[tokio::test]
async fn host_ca_cannot_be_deleted_while_a_host_is_trusted_through_it() {
    let fixture = Fixture::new().await;
    let [host] = fixture.hosts(["lab1"]).await;
    let id = HostCaId::from_random([1; 10]);
    let public_key = SshPublicKey { line: "ssh-ed25519 AAAA".into(), fingerprint: "SHA256:x".into() };
    let row = HostCaRow {
        id: id.clone(),
        name: "corp".into(),
        patterns: "*".into(),
        key: public_key,
        created_at: Timestamp(1),
    };
    let mut tx = fixture.store.begin().await.unwrap();
    tx.insert_host_ca(&row).await.unwrap();
    let duplicate = HostCaRow { id: HostCaId::from_random([2; 10]), name: "Corp".into(), ..row.clone() };
    assert!(matches!(tx.insert_host_ca(&duplicate).await, Err(StoreError::Conflict { field: "name", .. })));
    tx.set_host_trust(&host, &Trust::Trusted { keys: vec![key("a")], ca: Some(id.clone()) }).await.unwrap();
    let error = tx.delete_host_ca(&id).await.unwrap_err();
    assert!(error.to_string().contains("lab1 is trusted through"), "{error}");
    tx.commit().await.unwrap();
    assert_eq!(
        (fixture.store.host_cas().await.unwrap(), fixture.store.host_ca(&id).await.unwrap()),
        (vec![row.clone()], Some(row))
    );

    let mut tx = fixture.store.begin().await.unwrap();
    tx.set_host_trust(&host, &Trust::Waiting { offered: vec![] }).await.unwrap();
    tx.delete_host_ca(&id).await.unwrap();
    assert_not_found(tx.delete_host_ca(&id).await);
    tx.commit().await.unwrap();
    assert_eq!(fixture.store.host_cas().await.unwrap(), []);
}

#[tokio::test]
async fn pasted_ssh_host_keys_are_stored_with_their_host() {
    let fixture = Fixture::new().await;
    let [host] = fixture.hosts(["lab1"]).await;
    let keys = PastedHostKeys { keys: vec![key("a")], revoked: vec![key("b")], pasted_by: "anna".into() };
    let mut tx = fixture.store.begin().await.unwrap();
    assert_eq!(tx.pasted_keys(&host).await.unwrap(), PastedHostKeys::default());
    tx.set_pasted_keys(&host, &keys).await.unwrap();
    assert_eq!(tx.pasted_keys(&host).await.unwrap(), keys);
    assert_not_found(tx.set_pasted_keys(&host_id("none"), &keys).await);
    tx.commit().await.unwrap();
    assert_eq!(fixture.store.pasted_keys(&host).await.unwrap(), keys);
}

#[test]
fn stored_host_trust_without_a_ca_field_deserializes_as_trusted_with_no_ca() {
    let old: Trust = serde_json::from_str(r#"{"state":"trusted","keys":[]}"#).unwrap();
    assert_eq!(old, Trust::Trusted { keys: vec![], ca: None });
}
