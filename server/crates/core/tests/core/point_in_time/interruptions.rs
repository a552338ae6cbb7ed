//! Point-in-time snapshot builds and continuous backup recording under interruptions and concurrent changes.

use super::{apply_txn, continuous_backup_fixture, keyspace_at, restore};
use crate::support::{DAY, Fixture, HOUR, MINUTE};
use futures::FutureExt;
use quorate_core::Actor;
use quorate_domain::ProblemKind;
use quorate_domain::audit::AuditOutcome;
use quorate_domain::backups::continuous::PointInTimeRequest;
use quorate_domain::backups::snapshots::SnapshotOrigin;
use quorate_domain::json_u64::JsonU64;
use quorate_etcd::etcd_client::{Permission, TxnOp};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until_some;

/// Starts a build and drops its request, as a timeout or a disconnect does.
async fn abandon_build(fixture: &Fixture, revision: u64) {
    let permit = fixture.permit().await;
    let request = PointInTimeRequest { revision: Some(JsonU64(revision)), ..Default::default() };
    assert!(fixture.console.backups.build_point_in_time(&permit, request).now_or_never().is_none());
}

#[tokio::test]
async fn soak_snapshot_build_continues_after_its_request_is_dropped() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    abandon_build(&fixture, 3).await;
    let built = until_some(SETTLE_TIMEOUT, "the snapshot is stored", async || {
        fixture
            .rows()
            .await
            .into_iter()
            .find(|row| matches!(row.origin, SnapshotOrigin::PointInTime { .. }) && row.is_good())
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

#[tokio::test]
async fn soak_snapshot_build_concurrent_with_retention_is_correct_or_fails_cleanly() {
    let fixture = continuous_backup_fixture().await;
    let expected = fixture.pitr_put_and_wait("/a", "3").await;
    fixture.pitr_put_and_wait("/a", "4").await;
    let expiring = fixture.store.base_snapshots(&fixture.id).await.unwrap().remove(0);
    fixture.clock.advance(DAY);
    fixture.pitr_run_maintenance().await;
    fixture.pitr_wait_for_counts().await;
    fixture.clock.advance(3 * DAY + HOUR);
    let (built, ()) = tokio::join!(fixture.pitr_build(3), fixture.pitr_run_maintenance());
    assert_eq!(fixture.pitr_windows().await, [(4, 4)]);
    let mut target = EtcdCluster::start(1).await;
    match built {
        Ok(built) => {
            restore(&mut target, VERSION, &fixture.vault_dir().join(&built.name), &[]).await;
            assert_eq!(keyspace_at(&target.client(0), 0).await, expected);
        }
        Err(problem) => {
            // The only valid cause is that retention deleted the base snapshot that the build had selected.
            let names_base = problem.title.contains(expiring.id.as_str()) || problem.title.contains(&expiring.name);
            assert!(names_base && matches!(problem.kind, ProblemKind::NotFound | ProblemKind::Conflict), "{problem:?}");
            assert!(fixture.rows().await.iter().all(|row| !matches!(row.origin, SnapshotOrigin::PointInTime { .. })))
        }
    }
    // The remaining base snapshot has the revision in its history.
    fixture.pitr_assert_restore_matches(&mut target, VERSION, &expected).await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_revision_timestamps_never_decrease_when_the_clock_jumps() {
    let fixture = continuous_backup_fixture().await;
    let start = fixture.console.now();
    for (step, value) in [(HOUR, "3"), (-30 * MINUTE, "4"), (2 * HOUR, "5")] {
        fixture.clock.advance(step);
        fixture.pitr_put_and_wait("/a", value).await;
    }
    assert_eq!(fixture.pitr_windows().await, [(2, 5)]);
    // Revision 4 gets the time of revision 3, because receipt times never decrease.
    for (minutes, revision) in [(45, 2), (60, 4), (150, 5)] {
        let request = PointInTimeRequest { time: Some(start.plus_millis(minutes * MINUTE)), ..Default::default() };
        assert_eq!(fixture.pitr_build_with(request).await.unwrap().revision, Some(JsonU64(revision)), "{minutes} min");
    }
    fixture.console.stop().await;
}

#[tokio::test]
async fn etcd_role_change_triggers_a_new_base_snapshot_but_a_repeated_grant_does_not() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    let bases = async || {
        fixture.pitr_run_maintenance().await;
        fixture.store.base_snapshots(&fixture.id).await.unwrap().len()
    };
    assert_eq!(bases().await, 1);

    let client = fixture.etcd.client(0);
    client.add_role("reader").await.unwrap();
    client.add_user("app", &"first".into()).await.unwrap();
    for _ in 0..3 {
        // etcd stores a duplicate if two permissions start at the same key.
        for permission in [Permission::read("/a"), Permission::read("/a").with_prefix()] {
            let grant = client.call(SETTLE_TIMEOUT, async move |etcd| {
                Ok(etcd.auth_client().role_grant_permission("reader", permission).await?)
            });
            grant.await.unwrap();
        }
        assert_eq!(bases().await, 2);
    }

    // In etcd's API, a new password looks like a repeated grant.
    client.set_password("app", &"second".into()).await.unwrap();
    for _ in 0..2 {
        fixture.clock.advance(HOUR);
        assert_eq!(bases().await, 3);
    }
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recorder_fails_over_from_an_isolated_member() {
    let fixture = Fixture::with_data(3, 0).await;
    let leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
    fixture.pitr_put("/a", "2").await;
    fixture.pitr_enable(None).await;
    fixture.pitr_put_and_wait("/a", "3").await;
    // The recorder watches one of the two followers, so isolate each follower in turn.
    for (follower, revision) in [((leader + 1) % 3, 4), ((leader + 2) % 3, 5)] {
        fixture.etcd.isolate(follower).await;
        let writer = fixture.etcd.wait_for_leader_among(&[(follower + 1) % 3, (follower + 2) % 3]).await;
        apply_txn(&fixture.etcd.client(writer), vec![TxnOp::put("/a", "later", None)]).await;
        fixture.pitr_wait_for_revision(revision).await;
        fixture.etcd.heal(follower);
        fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
        fixture.wait_until_healthy(3).await;
    }
    assert_eq!(fixture.pitr_windows().await, [(2, 5)]);
    fixture.console.stop().await;
}
