//! A copy or an import is one transaction if the limits of its cluster allow that.

use crate::keys_operations::{run_to_completion, start, wait_until_inactive};
use crate::support::Fixture;
use quorate_core::Actor;
use quorate_domain::operations::plan::PlanView;
use quorate_domain::operations::{OperationAction, OperationState};
use quorate_etcd::{MAX_WATCH_RESPONSE_BYTES, TxnLimit, TxnSize};
use quorate_testkit::etcd::{CALL_TIMEOUT, ETCD_3_5, ETCD_3_6, ETCD_3_7, EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until;
use serde_json::json;
use std::ops::Range;
use tokio::time::timeout;

const ATOMIC: &str = "All keys are written in one transaction";

async fn fixture_with_flag(flag: &str) -> Fixture {
    Fixture::on_system_clock(EtcdCluster::start_with_flags(VERSION, 1, &[flag.into()]).await, |_| {}).await
}

async fn plan_import(fixture: &Fixture, numbers: Range<usize>, value: &str) -> PlanView {
    let lines: Vec<String> =
        numbers.map(|n| json!({"key": format!("/in/{n:03}"), "value": value}).to_string()).collect();
    let file = fixture.store_key_file("f.ndjson", &lines.join("\n")).await.unwrap();
    let params = json!({"cluster": fixture.id, "file": file.id, "mode": "overwrite"});
    fixture.plan(&Actor::cli(), "import_keys", params).await.unwrap()
}

/// Returns the number of events in each revision after `revision`, as a watcher receives them.
async fn watched_after(fixture: &Fixture, revision: u64) -> Vec<usize> {
    let (client, last) = (fixture.etcd.client(0), fixture.revision().await);
    let mut watch = client.watch_revisions(revision + 1, MAX_WATCH_RESPONSE_BYTES, CALL_TIMEOUT).await.unwrap();
    let mut events = Vec::new();
    while revision + (events.len() as u64) < last {
        let revisions = timeout(SETTLE_TIMEOUT, watch.next()).await.unwrap().unwrap();
        events.extend(revisions.iter().map(|revision| revision.events.len()));
    }
    events
}

/// Runs a plan that has a note with `text`, and returns the events per revision.
async fn run(fixture: &Fixture, plan: &PlanView, text: &str) -> Vec<usize> {
    assert!(plan.notes.iter().any(|note| note.contains(text)), "{text}: {:?}", plan.notes);
    let revision = fixture.revision().await;
    run_to_completion(fixture, plan).await;
    watched_after(fixture, revision).await
}

#[tokio::test]
async fn writes_within_the_default_limits_are_one_revision() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    assert_eq!(run(&fixture, &plan_import(&fixture, 0..128, "first").await, ATOMIC).await, [128]);

    let copy = json!({"cluster": fixture.id, "from": fixture.id, "prefix": "/in/", "to_prefix": "/b/", "mode": "skip"});
    assert_eq!(run(&fixture, &fixture.plan(&Actor::cli(), "copy_keys", copy).await.unwrap(), ATOMIC).await, [128]);

    // Keys that are up to date do not count.
    assert_eq!(run(&fixture, &plan_import(&fixture, 0..250, "first").await, ATOMIC).await, [122]);

    let plan = plan_import(&fixture, 0..129, "second").await;
    assert_eq!(run(&fixture, &plan, "129 writes exceed the cluster's --max-txn-ops").await, [100, 29]);
}

#[tokio::test]
async fn number_of_writes_follows_the_clusters_max_txn_ops() {
    let fixture = fixture_with_flag("--max-txn-ops=300").await;
    assert_eq!(run(&fixture, &plan_import(&fixture, 0..300, "first").await, ATOMIC).await, [300]);

    let fixture = fixture_with_flag("--max-txn-ops=8").await;
    assert_eq!(run(&fixture, &plan_import(&fixture, 0..20, "first").await, "--max-txn-ops").await, [5; 4]);
}

#[tokio::test]
async fn size_follows_the_clusters_max_request_bytes() {
    let fixture = fixture_with_flag("--max-request-bytes=100000").await;
    assert_eq!(run(&fixture, &plan_import(&fixture, 0..4, &"x!".repeat(12_000)).await, ATOMIC).await, [4]);

    let plan = plan_import(&fixture, 0..4, &"y!".repeat(13_000)).await;
    assert_eq!(run(&fixture, &plan, "--max-request-bytes").await, [2, 2]);

    let plan = plan_import(&fixture, 0..4, "small").await;
    assert_eq!(run(&fixture, &plan, "A rollback needs several transactions").await, [4]);
}

#[tokio::test]
async fn soak_limits_are_detected_on_each_etcd_version() {
    for version in [ETCD_3_5, ETCD_3_6, ETCD_3_7] {
        let etcd = EtcdCluster::start_with_flags(version, 1, &["--max-request-bytes=3000000".into()]).await;
        for (writes, bytes, expected) in [
            (128, 10, None),
            (129, 10, Some(TxnLimit::Operations)),
            (1, 2_999_000, None),
            (1, 3_000_000, Some(TxnLimit::Bytes)),
            (1, 20_000_000, Some(TxnLimit::Bytes)),
        ] {
            let mut size = TxnSize::default();
            (0..writes).for_each(|_| size.add_write(10, bytes));
            let exceeded = etcd.client(0).exceeded_txn_limit(size, CALL_TIMEOUT).await.unwrap();
            assert_eq!(exceeded, expected, "{version}: {size:?}");
        }
    }
}

#[tokio::test]
async fn soak_interrupted_import_is_one_revision_after_a_retry_and_so_is_its_rollback() {
    let mut etcd = EtcdCluster::start(1).await;
    let relay = etcd.relay(0).await;
    let mut fixture = Fixture::on_system_clock(etcd, |_| {}).await;

    for (value, action, state, expected) in [
        ("to be kept", OperationAction::Retry, OperationState::Done, vec![120]),
        ("to be rolled back", OperationAction::Undo, OperationState::RolledBack, vec![120, 120]),
    ] {
        let (plan, revision) = (plan_import(&fixture, 0..120, value).await, fixture.revision().await);
        relay.drop_response_to(value);
        let id = start(&fixture, &plan).await;
        until(SETTLE_TIMEOUT, "etcd has applied the write", async || fixture.revision().await > revision).await;
        fixture.etcd.member_mut(0).kill();
        relay.cut();
        assert_eq!(wait_until_inactive(&fixture, &id).await.summary.state, OperationState::Stuck);

        fixture.etcd.member_mut(0).run();
        fixture.etcd.wait_for_leader_among(&[0]).await;
        fixture.wait_until_healthy(1).await;
        fixture.console.operations.apply_action(&Actor::cli(), &id, action).await.unwrap();
        assert_eq!(wait_until_inactive(&fixture, &id).await.summary.state, state);
        assert_eq!(watched_after(&fixture, revision).await, expected);
        assert_eq!(fixture.value("/in/119").await.as_deref(), Some("to be kept"));
    }
}
