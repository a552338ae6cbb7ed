//! The TTLs of the leases in a built snapshot.

use super::{apply_txn, continuous_backup_fixture, leased_put, restore};
use futures::future::try_join_all;
use quorate_etcd::etcd_client::LeaseGrantOptions;
use quorate_testkit::etcd::{SETTLE_TIMEOUT, VERSION};
use serde_json::json;

const TTL: i64 = 86_400;

#[tokio::test]
async fn burst_of_leases_keeps_its_ttls_and_a_guessed_ttl_is_reported() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.console.stop().await;
    let client = fixture.etcd.client(0);
    let mut leases = Vec::new();
    for _ in 0..9 {
        let batch = try_join_all((0..100).map(|_| client.grant_lease(TTL, SETTLE_TIMEOUT))).await.unwrap();
        apply_txn(&client, batch.iter().map(|lease| leased_put(&format!("/leased/{lease}"), *lease)).collect()).await;
        leases.extend(batch);
    }
    client.revoke_lease(leases.pop().unwrap(), SETTLE_TIMEOUT).await.unwrap();

    fixture.pitr_start_console().await;
    fixture.pitr_wait_for_revision(12).await;
    let built = fixture.pitr_build(11).await.unwrap();
    fixture.console.stop().await;

    let file = fixture.vault_dir().join(&built.name);
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    let restored = fixture.etcd.client(0);
    for lease in leases {
        assert_eq!(restored.lease(lease, false, SETTLE_TIMEOUT).await.unwrap().granted, TTL);
    }
    assert_eq!(json!(built.origin), json!({"from": "point_in_time", "guessed_lease_ttls": 1}));
    assert!(built.guessed_ttl_warning().unwrap().contains("1 lease was"));
}

#[tokio::test]
async fn soak_ttl_request_is_repeated_after_a_lost_response() {
    let mut fixture = continuous_backup_fixture().await;
    let relay = fixture.etcd.relay(0).await;
    fixture.pitr_put_and_wait("/a", "3").await;
    let client = fixture.etcd.client(0);
    let options = Some(LeaseGrantOptions::new().with_id(0x41));
    client.call(SETTLE_TIMEOUT, async move |etcd| Ok(etcd.lease_client().grant(TTL, options).await?)).await.unwrap();

    // The gRPC message of the TTL request: its length, and the lease ID.
    relay.drop_response_to("\0\0\0\x02\x08\x41");
    apply_txn(&client, vec![leased_put("/lock", 0x41)]).await;
    fixture.pitr_wait_for_revision(4).await;
    let built = fixture.pitr_build(4).await.unwrap();
    fixture.console.stop().await;

    let file = fixture.vault_dir().join(&built.name);
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    assert_eq!(fixture.etcd.client(0).lease(0x41, false, SETTLE_TIMEOUT).await.unwrap().granted, TTL);
}
