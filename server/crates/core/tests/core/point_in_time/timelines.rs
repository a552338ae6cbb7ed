//! The start and the end of a timeline.

use super::{recording, restore};
use crate::support::Fixture;
use quorate_testkit::etcd::VERSION;

/// Stops the console, and leaves the state of a crash directly after the first base snapshot.
async fn stop_without_digest(fixture: &Fixture) {
    fixture.console.stop().await;
    let mut row = fixture.store.continuous_backup(&fixture.id).await.unwrap().unwrap();
    if let Some(position) = &mut row.state.position {
        position.digest.clear();
    }
    fixture.commit(async |tx| tx.save_continuous_backup(&row).await).await;
}

#[tokio::test]
async fn soak_timeline_continues_after_a_crash_before_its_first_segment() {
    let mut fixture = recording().await;
    stop_without_digest(&fixture).await;
    fixture.pitr_put("/a", "3").await;
    fixture.pitr_start_console().await;
    fixture.pitr_wait(3).await;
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
    stop_without_digest(&fixture).await;
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    fixture.pitr_put("/a", "new history").await;
    fixture.pitr_put("/b", "4").await;
    fixture.pitr_start_console().await;
    fixture.pitr_wait(4).await;
    assert_eq!(fixture.pitr_windows().await, [(3, 3), (4, 4)]);
    fixture.console.stop().await;
}
