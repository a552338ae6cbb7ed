//! The start and the end of a timeline.

use super::{continuous_backup_fixture, restore};
use crate::support::{Fixture, HOUR, assert_field_error};
use quorate_domain::backups::continuous::{ContinuousBackupSettings, PointInTimeRequest};
use quorate_domain::json_u64::JsonU64;
use quorate_testkit::etcd::{SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until;

/// Stops the console, and leaves the state of a crash directly after the first base snapshot.
async fn simulate_crash_before_first_segment(fixture: &Fixture) {
    fixture.console.stop().await;
    let mut row = fixture.store.continuous_backup(&fixture.id).await.unwrap().unwrap();
    if let Some(position) = &mut row.state.position {
        position.digest.clear();
    }
    fixture.commit(async |tx| tx.save_continuous_backup(&row).await).await;
}

#[tokio::test]
async fn soak_timeline_continues_after_a_crash_before_its_first_segment() {
    let mut fixture = continuous_backup_fixture().await;
    simulate_crash_before_first_segment(&fixture).await;
    fixture.pitr_put("/a", "3").await;
    fixture.pitr_start_console().await;
    fixture.pitr_wait_for_revision(3).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3)]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_restore_during_a_crash_before_the_first_segment_starts_a_new_timeline() {
    let mut fixture = Fixture::with_data(1, 0).await;
    fixture.pitr_put("/a", "2").await;
    let file = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    fixture.pitr_put("/a", "old history").await;
    fixture.pitr_enable(None).await;
    simulate_crash_before_first_segment(&fixture).await;
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    fixture.pitr_put("/a", "new history").await;
    fixture.pitr_put("/b", "4").await;
    fixture.pitr_start_console().await;
    fixture.pitr_wait_for_revision(4).await;
    assert_eq!(fixture.pitr_windows().await, [(3, 3), (4, 4)]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_time_after_the_last_write_stays_restorable_after_recording_stops() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    fixture.clock.advance(HOUR);
    let time = fixture.console.now();
    until(SETTLE_TIMEOUT, "the window grows", async || fixture.pitr_status().await.windows[0].to_time == time).await;
    let settings = ContinuousBackupSettings::default();
    let disabled = fixture.console.backups.set_continuous_backup(&fixture.permit().await, settings).await.unwrap();
    assert_eq!(disabled.windows[0].to_time, time);

    fixture.clock.advance(HOUR);
    for value in ["4", "5"] {
        fixture.pitr_put("/a", value).await;
    }
    fixture.etcd.client(0).compact(JsonU64(5), SETTLE_TIMEOUT).await.unwrap();
    fixture.pitr_enable(None).await;
    // Wait for a segment of the new timeline, which proves that the timeline's start is stored before the restart.
    fixture.pitr_put_and_wait("/a", "6").await;
    fixture = fixture.restart().await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (5, 6)]);
    let built = fixture.pitr_build_with(PointInTimeRequest { time: Some(time), ..Default::default() }).await.unwrap();
    assert_eq!(built.revision, Some(JsonU64(3)));
    assert!(fixture.pitr_build(3).await.is_ok(), "a gap reuses no revision number");
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_building_a_revision_reused_after_a_restore_requires_a_snapshot_id() {
    let mut fixture = Fixture::with_data(1, 0).await;
    fixture.pitr_put("/a", "2").await;
    let file = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    fixture.pitr_put("/a", "3").await;
    fixture.clock.advance(HOUR);
    let old = fixture.take_snapshot().await.id;
    fixture.console.stop().await;
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    fixture.pitr_start_console().await;
    fixture.wait_until_healthy(1).await;
    fixture.clock.advance(HOUR);
    fixture.take_snapshot().await;
    assert!(fixture.pitr_build(3).await.is_ok(), "only one revision has this number");
    fixture.pitr_put("/a", "another 3").await;
    assert_field_error(&fixture.pitr_build(3).await.unwrap_err(), "snapshot", old.as_str());
    let request = PointInTimeRequest { revision: Some(JsonU64(3)), snapshot: Some(old), ..Default::default() };
    assert_eq!(fixture.pitr_build_with(request).await.unwrap().revision, Some(JsonU64(3)));
    fixture.console.stop().await;
}
