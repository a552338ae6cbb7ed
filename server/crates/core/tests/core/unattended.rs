//! The gate for unattended work, and the repair of times that a fast clock has left behind.

use crate::support::snapshots::hourly;
use crate::support::{DAY, Fixture, HOUR};
use quorate_domain::SnapshotId;
use quorate_domain::backups::snapshots::{Schedule, Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::clusters::fleet::NewMaintenance;
use quorate_rules::unattended::{Delay, Work};

#[tokio::test]
async fn each_kind_of_work_waits_for_its_own_conditions() {
    let fixture = Fixture::with_data(1, 0).await;
    let delays = async || {
        let mut delays = Vec::new();
        for work in [Work::ChangeCluster, Work::Retention, Work::ChangeHost, Work::FreeSpace, Work::Fence] {
            delays.push(fixture.console.backups.unattended_delay(work, Some(&fixture.id)).await.unwrap());
        }
        delays
    };
    assert_eq!(delays().await, [None; 5]);

    fixture.insert_running_operation(1, "restore_in_place").await;
    assert_eq!(delays().await, [Some(Delay::Operation), Some(Delay::Restore), None, None, None]);

    let request = NewMaintenance {
        from: None,
        until: fixture.console.now().plus_millis(HOUR),
        reason: "disks".into(),
        replace: false,
    };
    fixture.console.clusters.set_maintenance(&fixture.permit().await, request).await.unwrap();
    let (window, clock) = (Some(Delay::Window), Some(Delay::Clock));
    assert_eq!(delays().await, [window, window, window, None, None]);

    fixture.clock.set_error(2 * HOUR);
    assert_eq!(delays().await, [clock, clock, clock, clock, None]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn schedule_and_snapshot_in_the_future_are_brought_back() {
    let fixture = Fixture::with_data(1, 0).await;
    let first = fixture.take_snapshot().await;
    let schedule = fixture.create_schedule(hourly(first.vault.clone(), 1)).await.unwrap();
    fixture.console.stop().await;

    let at = first.at.plus_millis(395 * DAY);
    let origin = SnapshotOrigin::Schedule { schedule: schedule.id.clone() };
    let future =
        Snapshot { id: SnapshotId::from_random([1; 10]), name: "future.db".into(), at, origin, ..first.clone() };
    let row = Snapshot { state: SnapshotState::Taking, ..future.clone() };
    fixture.insert_good_snapshot(&row, &fixture.contents(&first)).await;
    let schedule = Schedule { next_at: Some(at), ..schedule };
    fixture.commit(async |tx| tx.update_schedule(&schedule).await).await;

    fixture.clock.advance(1000);
    let fixture = fixture.restart().await;
    let is_ready = |rows: &[Snapshot]| rows.len() == 3 && rows.iter().all(Snapshot::is_good);
    let rows = fixture.wait_for_snapshot_rows("the schedule runs at once", is_ready).await;
    assert_eq!((&rows[1].id, rows[1].protected), (&future.id, true));
    assert_eq!(fixture.backup_health().await.last_good, Some(fixture.console.now()));
    fixture.console.stop().await;
}
