//! The check of the applications after an operation, on a real cluster.

use crate::support::Fixture;
use quorate_core::Actor;
use quorate_domain::OperationId;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::operations::followup::ApplicationStatus::{self, Back, Silent, Unknown, Waiting};
use quorate_domain::operations::followup::ApplicationVerdicts;
use quorate_domain::operations::plan::StartOutcome;
use quorate_etcd::PutLease;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;
use serde_json::json;

const PATRONI: &str = "/service/pg/";

impl Fixture {
    /// A Patroni cluster with the node `db0`, and two folders.
    async fn with_applications(lease_seconds: i64) -> (Self, i64) {
        let fixture = Self::with_data(1, 0).await;
        let lease = fixture.etcd.client(0).grant_lease(lease_seconds, SETTLE_TIMEOUT).await.unwrap();
        fixture.put_many("/service/pg/members/db", 1, PutLease::Id(lease)).await;
        fixture.put("/service/pg/config", r#"{"ttl":5}"#).await;
        for key in ["/service/pg/initialize", "/orders/a", "/rates/a"] {
            fixture.put(key, "1").await;
        }
        (fixture, lease)
    }

    /// Returns when the operation has ended, and its check reads the cluster.
    async fn switch_authentication(&self, enabled: bool) -> OperationId {
        let params = json!({"cluster": self.id, "enabled": enabled, "ignore_client_checks": true});
        let plan = self.plan(&Actor::cli(), "set_authentication", params).await.unwrap();
        let StartOutcome::Started { operation } = self.start(&Actor::cli(), &plan, "").await.unwrap() else {
            panic!("the operation has not started");
        };
        self.wait_for_check_to_read(&operation).await;
        operation
    }

    async fn wait_for_check_to_read(&self, operation: &OperationId) {
        until(SETTLE_TIMEOUT, "the check reads the cluster", async || {
            self.check_once(operation).await.applications.iter().any(|it| it.reason.starts_with("No activity"))
        })
        .await;
    }

    async fn check_once(&self, operation: &OperationId) -> ApplicationVerdicts {
        self.console.operations.check_applications().await.unwrap();
        self.console.operations.application_verdicts(&self.permit().await, operation).await.unwrap()
    }

    /// The statuses of Patroni, `/orders/` and `/rates/`, after `millis` more have passed.
    async fn statuses_after(&self, operation: &OperationId, millis: i64) -> [ApplicationStatus; 3] {
        self.clock.advance(millis);
        let applications = self.check_once(operation).await.applications;
        let find = |prefix: &str| applications.iter().find(|it| it.prefix.as_bytes() == prefix.as_bytes()).unwrap();
        [PATRONI, "/orders/", "/rates/"].map(|prefix| find(prefix).status)
    }

    async fn wait_for_statuses(&self, operation: &OperationId, millis: i64, expected: [ApplicationStatus; 3]) {
        let description = format!("the applications are {expected:?}");
        until(SETTLE_TIMEOUT, &description, async || self.statuses_after(operation, millis).await == expected).await;
    }

    async fn silence_finding(&self) -> Option<Finding> {
        self.console.monitoring.refresh().await.unwrap();
        let statuses = self.console.monitoring.cluster_findings(&self.permit().await).unwrap();
        statuses.into_iter().map(|status| status.finding).find(|found| found.code == FindingCode::ApplicationSilent)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn applications_are_back_silent_or_unknown_across_a_restart_of_the_console() {
    let (fixture, _) = Fixture::with_applications(3600).await;
    let earlier = fixture.switch_authentication(true).await;
    let operation = fixture.switch_authentication(false).await;
    until(SETTLE_TIMEOUT, "the later operation takes over", async || {
        fixture.check_once(&earlier).await.continued_by.as_ref() == Some(&operation)
    })
    .await;

    // Neither the console's own write nor one by patronictl is a sign of life.
    fixture.write("/rates/a", "2").await;
    fixture.write("/service/pg/members/db9", "{}").await;
    fixture.put("/service/pg/config", r#"{"ttl":5,"pause":true}"#).await;
    fixture.put("/orders/a", "2").await;
    let fixture = fixture.restart().await;
    fixture.wait_for_statuses(&operation, 0, [Waiting, Back, Waiting]).await;
    assert_eq!(fixture.silence_finding().await, None);

    fixture.wait_for_statuses(&operation, 10_000, [Silent, Back, Unknown]).await;
    let finding = fixture.silence_finding().await.unwrap();
    assert!(finding.subject == operation.as_str() && finding.evidence.contains("members/db0"), "{finding:?}");

    let (monitoring, permit) = (&fixture.console.monitoring, fixture.permit().await);
    let settings = monitoring.change_settings(&permit, |all| all.dismissed.push(FindingCode::ApplicationSilent)).await;
    assert!(settings.unwrap().dismissed.is_empty(), "a later silence is reported again");
    assert_eq!(fixture.silence_finding().await, None);
    assert!(fixture.store.open_followups().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_locked_out_applications_are_silent_until_they_write_or_renew_their_lease() {
    let (fixture, lease) = Fixture::with_applications(600).await;
    for _ in 0..12 {
        fixture.clock.advance(10_000);
        fixture.put("/orders/a", "1").await;
        let revision = fixture.revision().await;
        until(SETTLE_TIMEOUT, "the console has polled the write", async || {
            let view = fixture.console.clusters.cluster(&fixture.permit().await).await.unwrap();
            view.members[0].status.as_ref().is_some_and(|status| status.revision.0 >= revision)
        })
        .await;
    }

    let earlier = fixture.switch_authentication(true).await;
    fixture.wait_for_statuses(&earlier, 10_000, [Silent, Silent, Unknown]).await;
    let evidence = fixture.silence_finding().await.unwrap().evidence;
    assert!(evidence.contains("“/orders/”") && evidence.contains("login"), "{evidence}");

    let operation = fixture.switch_authentication(false).await;
    fixture.wait_for_statuses(&operation, 10_000, [Silent, Silent, Unknown]).await;
    fixture.put("/orders/a", "2").await;
    until(SETTLE_TIMEOUT, "the applications are no longer silent", async || {
        fixture.etcd.client(0).keep_lease_alive(lease, SETTLE_TIMEOUT).await.unwrap();
        fixture.statuses_after(&operation, 5000).await == [Unknown, Back, Unknown]
    })
    .await;
    assert_eq!(fixture.silence_finding().await, None);
}
