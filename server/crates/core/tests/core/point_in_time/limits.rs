//! The size limit of the log, which also yields to snapshots.

use super::*;

const LARGE_BYTES: usize = 400 << 10;

impl Fixture {
    /// Writes one segment of a little more than [`LARGE_BYTES`], which must not compress.
    async fn pitr_put_large(&self, seed: u64) -> u64 {
        let mut value = vec![0_u8; LARGE_BYTES];
        StdRng::seed_from_u64(seed).fill(&mut value[..]);
        apply_txn(&self.etcd.client(0), vec![TxnOp::put("/large", value, None)]).await;

        let revision = self.revision().await;
        until(SETTLE_TIMEOUT, "the segment is stored", async || {
            let range = change_range(u64::MAX, u64::MAX);
            assert!(self.console.backups.changed_keys(&self.id, &range, KeySelection::Changed, &[]).await.is_err());
            let row = self.store.continuous_backup(&self.id).await.unwrap().unwrap();
            row.state.position.is_some_and(|position| position.revision == revision)
        })
        .await;
        revision
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_stays_within_its_size_limit_and_recording_continues() {
    let fixture = continuous_backup_fixture().await;
    assert_eq!(fixture.pitr_status().await.max_log_mib, 4096);
    let settings = ContinuousBackupSettings { enabled: true, max_log_mib: Some(1), ..Default::default() };
    fixture.console.backups.set_continuous_backup(&fixture.permit().await, settings).await.unwrap();

    // Half of the limit causes a new base snapshot, so that the older segments can go.
    fixture.pitr_put_large(1).await;
    let base = fixture.pitr_put_large(2).await;
    // Snapshots with the same time have no order.
    fixture.clock.advance(1000);
    fixture.pitr_run_maintenance().await;
    fixture.pitr_wait_for_counts().await;
    let last = fixture.pitr_put_large(3).await;
    assert_eq!(fixture.pitr_windows().await, [(base, last)]);

    // Without a new base snapshot in time, all segments go.
    fixture.pitr_put_large(4).await;
    let last = fixture.pitr_put_large(5).await;
    assert!(fixture.pitr_status().await.log_bytes.0 <= 1 << 20);
    fixture.pitr_run_maintenance().await;
    assert_eq!(fixture.pitr_windows().await.last(), Some(&(last, last)));
    assert_eq!(fixture.audit_details("continuous_backup.discard").await.len(), 1);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_log_yields_to_a_snapshot_that_would_exceed_the_size_limit_of_the_storage() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_large(1).await;
    let size = fixture.wait_for_database_size().await;
    fixture.set_vault_size_limit(fixture.vault().await.used.0 + size - LARGE_BYTES as u64 / 2).await;

    fixture.take_snapshot().await;
    assert_eq!((fixture.pitr_status().await.log_bytes.0, fixture.rows().await.len()), (0, 2));
    fixture.console.stop().await;
}

/// Compacts revisions that the console has not recorded, so that it starts a timeline with a new base snapshot.
async fn cause_gap(mut fixture: Fixture) -> Fixture {
    fixture.pitr_wait_for_counts().await;
    fixture.console.stop().await;
    fixture.pitr_put("/a", "missed").await;
    let revision = fixture.pitr_put("/a", "compacted").await.0;
    fixture.compact(revision).await;
    fixture.clock.advance(1000);
    fixture.pitr_start_console().await;
    fixture.pitr_wait_for_revision(revision).await;
    fixture
}

#[tokio::test(flavor = "multi_thread")]
async fn base_snapshots_after_gaps_count_toward_the_size_limit() {
    let fixture = Fixture::with_data(1, 1).await;
    fixture.pitr_enable(None).await;
    let fixture = cause_gap(cause_gap(fixture).await).await;
    fixture.pitr_wait_for_counts().await;
    let bases = fixture.rows().await;
    assert_eq!(fixture.pitr_status().await.base_bytes.0, bases[1].bytes.0 + bases[2].bytes.0);

    // Each base snapshot exceeds 1 MiB, so this limit fits only one of the two that count.
    let max_log_mib = u32::try_from(bases[1].bytes.0.div_ceil(1 << 20)).ok();
    let settings = ContinuousBackupSettings { enabled: true, max_log_mib, ..Default::default() };
    fixture.console.backups.set_continuous_backup(&fixture.permit().await, settings).await.unwrap();
    fixture.pitr_run_maintenance().await;
    assert!(fixture.rows().await.iter().map(|row| &row.id).eq(bases[..2].iter().map(|row| &row.id)));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_part_of_the_log_yields_to_a_segment_only_if_that_then_fits() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_large(1).await;
    let fixture = cause_gap(fixture).await;
    fixture.pitr_wait_for_counts().await;
    fixture.set_vault_size_limit(fixture.vault().await.used.0 + 1000).await;

    let revision = fixture.pitr_put("/larger", &"x".repeat(2 * LARGE_BYTES)).await.0;
    until(SETTLE_TIMEOUT, "the segment does not fit", async || {
        let range = change_range(u64::MAX, u64::MAX);
        assert!(fixture.console.backups.changed_keys(&fixture.id, &range, KeySelection::Changed, &[]).await.is_err());
        fixture.pitr_status().await.problem.contains("size limit")
    })
    .await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (5, 5)]);

    fixture.set_vault_size_limit(fixture.vault().await.used.0 + 3 * LARGE_BYTES as u64 / 2).await;
    fixture.pitr_wait_for_revision(revision).await;
    assert_eq!(fixture.pitr_windows().await, [(5, 6)]);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_yields_to_a_snapshot_that_needs_the_space_of_undeletable_segments() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_large(1).await;
    let fixture = cause_gap(fixture).await;
    fixture.pitr_wait_for_counts().await;
    let (size, windows) = (fixture.wait_for_database_size().await, fixture.pitr_windows().await);
    fixture.set_vault_size_limit(fixture.vault().await.used.0 + size - LARGE_BYTES as u64 / 2).await;
    // This waits for the scan that the new limit has started.
    fixture.console.backups.scan_vault(&fixture.permit().await, &fixture.vault().await.id).await.unwrap();

    // Not even root can unlink a directory.
    let segment = segment_files(&fixture.vault_dir()).remove(0);
    std::fs::remove_file(&segment).unwrap();
    std::fs::create_dir(&segment).unwrap();
    assert!(fixture.start_snapshot().await.unwrap_err().title.contains("size limit"));
    assert_eq!((fixture.pitr_windows().await, fixture.rows().await.len()), (windows, 2));
    assert!(fixture.audit_details("continuous_backup.discard").await.is_empty());

    std::fs::remove_dir(&segment).unwrap();
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_yields_if_only_the_last_of_the_needed_files_is_undeletable() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_large(1).await;
    let fixture = cause_gap(fixture).await;
    let last = fixture.pitr_put_large(2).await;
    fixture.pitr_wait_for_counts().await;
    let (size, windows) = (fixture.wait_for_database_size().await, fixture.pitr_windows().await);
    // The old timeline with its base snapshot is not enough.
    let shortfall = fixture.rows().await[1].bytes.0 + 3 * LARGE_BYTES as u64 / 2;
    fixture.set_vault_size_limit(fixture.vault().await.used.0 + size - shortfall).await;
    fixture.console.backups.scan_vault(&fixture.permit().await, &fixture.vault().await.id).await.unwrap();

    let (segments, revision) = (segment_files(&fixture.vault_dir()), format!("_{last:020}_"));
    let segment = segments.iter().find(|path| path.to_string_lossy().contains(&revision)).unwrap();
    std::fs::remove_file(segment).unwrap();
    std::fs::create_dir(segment).unwrap();
    assert!(fixture.start_snapshot().await.unwrap_err().title.contains("size limit"));
    assert_eq!((fixture.pitr_windows().await, fixture.rows().await.len()), (windows, 2));

    std::fs::remove_dir(segment).unwrap();
    fixture.take_snapshot().await;
    fixture.console.stop().await;
}
