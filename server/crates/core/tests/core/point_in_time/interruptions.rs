//! Builds and recordings that something else interrupts.

use super::recording;
use crate::support::Fixture;
use futures::FutureExt;
use quorate_core::Actor;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::backups::continuous::PointInTimeRequest;
use quorate_domain::backups::snapshots::SnapshotOrigin;
use quorate_domain::json_u64::JsonU64;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until_some;

/// Starts a build and drops its request, as a timeout or a disconnect does.
async fn abandon_build(fixture: &Fixture, revision: u64) {
    let permit = fixture.permit().await;
    let request = PointInTimeRequest { revision: Some(JsonU64(revision)), ..Default::default() };
    assert!(fixture.console.backups.build_point_in_time(&permit, request).now_or_never().is_none());
}

#[tokio::test]
async fn soak_build_outlasts_its_request_and_reports_its_result() {
    let fixture = recording().await;
    fixture.pitr_record("/a", "3").await;
    abandon_build(&fixture, 3).await;
    let built = until_some(SETTLE_TIMEOUT, "the snapshot is stored", async || {
        fixture.rows().await.into_iter().find(|row| row.origin == SnapshotOrigin::PointInTime && row.is_good())
    });
    assert_eq!(built.await.revision, Some(JsonU64(3)));

    abandon_build(&fixture, 9).await;
    let failure = until_some(SETTLE_TIMEOUT, "the failure is audited", async || {
        let events = fixture.audit_events(&Actor::cli()).await;
        events.into_iter().find(|event| event.action == "snapshot.build" && event.outcome == AuditOutcome::Failed)
    });
    assert!(failure.await.detail.contains("revision 9"));
    fixture.console.stop().await;
}
