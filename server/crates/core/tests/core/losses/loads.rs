//! Ordinary loads in real time, which must raise nothing and hide no loss.

use crate::support::Fixture;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_etcd::{GuardedTxn, PutLease, Write};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use std::time::Duration;

const SECONDS: u32 = 600;
const RESOURCES: [&str; 5] = ["configmaps", "deployments", "pods", "secrets", "statefulsets"];

impl Fixture {
    async fn apply(&self, write: Write) {
        let change = GuardedTxn { guards: Vec::new(), writes: vec![write] };
        self.etcd.client(0).guarded_txn(&change, SETTLE_TIMEOUT).await.unwrap();
    }

    async fn remove(&self, key: String) {
        self.apply(Write::Delete { key: key.into() }).await;
    }

    async fn compact_now(&self) {
        self.compact(self.revision().await).await;
    }

    /// Causes no comparison, unlike `losses`.
    async fn reported(&self) -> Vec<Finding> {
        let statuses = self.console.monitoring.cluster_findings(&self.permit().await).unwrap();
        let is_about_keys = |code: FindingCode| code.is_data_loss() || code == FindingCode::LossDetectionFailed;
        statuses.into_iter().map(|status| status.finding).filter(|finding| is_about_keys(finding.code)).collect()
    }
}

/// Pods come and go, events expire, and the namespace with most objects is deleted after seven minutes.
async fn kubernetes(fixture: &Fixture, second: u32) {
    if second == 0 {
        for (namespace, objects) in [("kube-system", 2), ("shop", 120)] {
            fixture.put(&format!("/registry/namespaces/{namespace}"), "active").await;
            for resource in RESOURCES.iter().filter(|resource| namespace == "shop" || **resource != "statefulsets") {
                fixture.put_many(&format!("/registry/{resource}/{namespace}/o"), objects, PutLease::None).await;
            }
        }
    }
    fixture.put("/registry/leases/kube-system/kube-scheduler", &second.to_string()).await;
    fixture.put(&format!("/registry/pods/default/job-{second}"), "running").await;
    if second >= 10 {
        fixture.remove(format!("/registry/pods/default/job-{}", second - 10)).await;
    }
    if second.is_multiple_of(60) {
        let lease = fixture.etcd.client(0).grant_lease(45, SETTLE_TIMEOUT).await.unwrap();
        fixture.put_many(&format!("/registry/events/shop/{second}-"), 3000, PutLease::Id(lease)).await;
    }

    if let Some(resource) = second.checked_sub(420).and_then(|step| RESOURCES.get(step as usize)) {
        for object in 0..120 {
            fixture.remove(format!("/registry/{resource}/shop/o{object}")).await;
        }
    }
    if second == 425 {
        fixture.remove("/registry/namespaces/shop".to_owned()).await;
    }
}

/// A backlog grows for eight minutes and drains in one. Another queue gets bursts of jobs, which go at once.
async fn job_queues(fixture: &Fixture, second: u32) {
    fixture.put(&format!("/jobs/{second:05}"), "work").await;
    let done = match second {
        ..480 => 0..0,
        480..540 => (second - 480) * 9..(second - 479) * 9,
        540.. => second..second + 1,
    };
    for job in done {
        fixture.remove(format!("/jobs/{job:05}")).await;
    }

    match second % 90 {
        0 => fixture.put_many("/mail/outbox/", 300, PutLease::None).await,
        45 => fixture.delete_prefix("/mail/outbox/").await,
        _ => {}
    }
}

async fn assert_quiet_and_then_reported(load: impl AsyncFn(&Fixture, u32)) {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    // A job that exists at the first key count would count as a lasting key.
    until(SETTLE_TIMEOUT, "the first census has ended", async || {
        fixture.store.expected_states().await.unwrap().iter().any(|(_, record)| record.data.is_some())
    })
    .await;
    for application in ["auth", "billing", "shop"] {
        fixture.put_many(&format!("/apps/{application}/"), 30, PutLease::None).await;
    }

    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    for second in 0..SECONDS {
        ticks.tick().await;
        load(&fixture, second).await;
        if second.is_multiple_of(10) {
            fixture.compact_now().await;
        }
        assert_eq!(fixture.reported().await, [], "after {second} s");
    }

    fixture.delete_prefix("/apps/billing/").await;
    let findings = until_some(Duration::from_secs(30), "the loss is reported", async || {
        Some(fixture.reported().await).filter(|findings| !findings.is_empty())
    })
    .await;
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert!(findings[0].problem.contains("Of 30 keys without a lease in “/apps/billing/”, 0"), "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_kubernetes_load_raises_nothing_and_hides_no_loss() {
    assert_quiet_and_then_reported(kubernetes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_job_queues_raise_nothing_and_hide_no_loss() {
    assert_quiet_and_then_reported(job_queues).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_first_listing_finishes_under_constant_compaction() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    for batch in 0..500 {
        let put = |n| Write::Put { key: format!("/app/{batch}/{n}").into(), value: "1".into(), lease: PutLease::None };
        let change = GuardedTxn { guards: Vec::new(), writes: (0..100).map(put).collect() };
        client.guarded_txn(&change, SETTLE_TIMEOUT).await.unwrap();
    }

    let fixture = Fixture::with_config(etcd, |_| {}).await;
    until(2 * SETTLE_TIMEOUT, "all keys are counted", async || {
        fixture.put("/app/0/0", "2").await;
        fixture.compact_now().await;
        let records = fixture.store.expected_states().await.unwrap();
        assert!(records.iter().all(|(_, record)| record.failure.is_none()));
        records.iter().any(|(_, record)| record.data.as_ref().is_some_and(|data| data.count.keys == 50_000))
    })
    .await;
}
