//! The catalog of a continuous backup: its cached ranges and totals always match its rows.

use crate::snapshots::{fixture_with_vault, good_snapshot};
use crate::support::cluster_id;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::ids::TimelineId;
use quorate_rules::backups::continuous::{BaseSnapshot, SegmentInfo};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;

fn timeline() -> TimelineId {
    "tl-a".parse().unwrap()
}

fn segment(first: u64, last: u64) -> SegmentInfo {
    let (first_at, last_at) = (Timestamp(first as i64), Timestamp(last as i64));
    SegmentInfo {
        timeline: timeline(),
        first,
        last,
        first_at,
        last_at,
        puts: 1,
        deletes: 0,
        encrypted: false,
        bytes: 7,
    }
}

#[tokio::test]
async fn ranges_and_totals_match_the_segments_after_random_changes() {
    let f = fixture_with_vault().await;
    let (cluster, vault, mut random) = (cluster_id("demo"), good_snapshot(1).vault, StdRng::seed_from_u64(1));
    let mut added = vec![segment(1, 1)];

    for step in 1..300_u64 {
        let recent = added[random.random_range(added.len().saturating_sub(8)..added.len())].clone();
        let mut tx = f.store.begin().await.unwrap();
        match random.random_range(0..12) {
            0 => tx.delete_log_segment(&cluster, &recent).await.unwrap(),
            1 => tx.exclude_log_segment(&cluster, &recent, false).await.unwrap(),
            2 => tx.reset_unreadable_log_segments(&cluster).await.map(drop).unwrap(),
            3 => tx.expire_log_segments(&cluster, &timeline(), step).await.unwrap(),
            _ => {
                let first = random.random_range(2 * step..2 * step + 8);
                let new = segment(first, random.random_range(first..first + 6));
                tx.insert_log_segment(&cluster, &vault, &new).await.unwrap();
                added.push(new);
            }
        }
        tx.commit().await.unwrap();

        let rows = f.store.log_segment_batch(&cluster, &timeline(), None).await.unwrap();
        let intact = rows.iter().filter(|(_, _, is_intact)| *is_intact);
        let revisions: BTreeSet<u64> = intact.flat_map(|(_, segment, _)| segment.first..=segment.last).collect();
        let ranges = f.store.recorded_revision_ranges(&cluster).await.unwrap();
        assert!(ranges.iter().flat_map(|range| range.first..=range.last).eq(revisions), "step {step}");
        assert!(ranges.windows(2).all(|pair| pair[0].last + 1 < pair[1].first), "step {step}");
        assert!(ranges.iter().all(|range| range.last_at.0 as u64 == range.last), "step {step}");
        assert_eq!(f.store.total_log_bytes(&cluster).await.unwrap(), 7 * rows.len() as u64);
    }

    sqlx::query("DELETE FROM log_segments").execute(&mut f.raw().await).await.unwrap();
    assert!(f.store.log_segment_timelines(&cluster).await.unwrap().is_empty());
}

#[tokio::test]
async fn log_bases_agree_with_their_snapshots() {
    let (f, cluster) = (fixture_with_vault().await, cluster_id("demo"));
    let base = |n| Snapshot { origin: SnapshotOrigin::Continuous { timeline: timeline() }, ..good_snapshot(n) };
    for snapshot in [
        base(1),
        Snapshot { revision: None, ..base(2) },
        Snapshot { rejected_by_etcd: true, ..base(3) },
        Snapshot { state: SnapshotState::Failed, ..base(4) },
        Snapshot { discovered: true, ..base(5) },
        good_snapshot(6),
    ] {
        f.commit(async |tx| tx.insert_snapshot(&snapshot).await).await;
    }
    f.commit(async |tx| tx.set_snapshot_archived(&base(1).id, true).await).await;

    let expected: Vec<_> =
        f.store.base_snapshots(&cluster).await.unwrap().iter().filter_map(BaseSnapshot::of).collect();
    assert_eq!(expected.len(), 4);
    assert_eq!(f.store.log_bases(&cluster).await.unwrap(), expected);
}
