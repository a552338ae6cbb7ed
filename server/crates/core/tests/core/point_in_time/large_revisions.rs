//! Watch responses that are very large, or that do not arrive.

use super::{apply_txn, change_range, continuous_backup_fixture, delete_prefix};
use crate::support::Fixture;
use quorate_etcd::etcd_client::{Txn, TxnOp};
use quorate_testkit::etcd::{ETCD_3_7, EtcdCluster, link_etcd_binaries};
use quorate_testkit::until::until;
use std::time::Duration;

const RECORDING_TIMEOUT: Duration = Duration::from_secs(120);

/// Deletes `keys` keys in one revision and checks the log. Returns the number of base snapshots.
async fn record_mass_deletion(keys: u64, key_bytes: usize) -> usize {
    let etcd = EtcdCluster::start_with_flags(ETCD_3_7, 1, &["--unsafe-no-fsync".into()]).await;
    let client = etcd.client(0);
    let padding = "k".repeat(key_bytes - 14);
    for batch in 0..keys / 100 {
        let put = |n| TxnOp::put(format!("/mass/{batch:06}{n:02}{padding}"), "", None);
        apply_txn(&client, (0..100).map(put).collect()).await;
    }

    let fixture = Fixture::with_config(etcd, |_| {}).await;
    link_etcd_binaries(fixture.dir.path(), ETCD_3_7);
    fixture.wait_until_healthy(1).await;
    fixture.pitr_enable(None).await;
    let base = fixture.revision().await;

    // The deletion can outlast etcd's own request timeout, and is still applied.
    let txn = Txn::new().and_then(vec![delete_prefix("/mass/")]);
    let deleted = client.call(RECORDING_TIMEOUT, async move |etcd| Ok(etcd.kv_client().txn(txn).await?)).await;
    assert!(deleted.err().is_none_or(|error| error.may_have_been_applied()));
    until(RECORDING_TIMEOUT, "the deletion is recorded", async || fixture.pitr_windows().await == [(base, base + 1)])
        .await;
    fixture.pitr_put_and_wait("/later", "1").await;
    assert_eq!(fixture.pitr_windows().await, [(base, base + 2)]);

    let range = change_range(base + 1, base + 1);
    assert_eq!(fixture.console.backups.change_summary(&fixture.permit().await, &range).await.unwrap().deletes.0, keys);
    fixture.console.stop().await;
    fixture.store.base_snapshots(&fixture.id).await.unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_mass_deletion_leaves_no_gap() {
    assert_eq!(record_mass_deletion(500_000, 140).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_revision_that_exceeds_the_watch_limit_is_copied_from_a_snapshot() {
    assert_eq!(record_mass_deletion(27_000, 10_000).await, 2);
}

#[tokio::test]
async fn soak_stalled_watch_continues_its_timeline() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    fixture.console.stop().await;
    let relay = fixture.etcd.relay(0).await;
    fixture.pitr_put("/a", "4").await;
    fixture.pitr_put("/a", "5").await;

    relay.stall_next_watch();
    fixture.pitr_start_console().await;
    until(RECORDING_TIMEOUT, "the watch stalls", async || fixture.pitr_status().await.problem.contains("stalled"))
        .await;

    fixture.pitr_wait_for_revision(5).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 5)]);
    fixture.console.stop().await;
}
