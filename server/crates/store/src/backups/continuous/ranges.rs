//! The contiguous revision ranges of a log. An open page requests them every few seconds, so they are cached, and only
//! appended segments are read. A trigger gives a timeline a new generation after any other change.

use super::{READ_ACTION, to_i64, u64_cell};
use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store};
use quorate_domain::ClusterId;
use quorate_domain::ids::TimelineId;
use quorate_rules::backups::continuous::RecordedRevisionRange;
use sqlx::sqlite::SqliteRow;
use std::collections::{BTreeMap, HashMap};
use tokio::sync::Mutex;

/// The ranges of each cluster, by timeline and generation.
pub(crate) type RangeCache = Mutex<HashMap<ClusterId, BTreeMap<(TimelineId, i64), Vec<RecordedRevisionRange>>>>;

#[quorate_macros::boxed_futures]
impl Store {
    /// Returns the contiguous revision ranges of each timeline, by merging intact segments that overlap or adjoin.
    pub async fn recorded_revision_ranges(&self, cluster: &ClusterId) -> Result<Vec<RecordedRevisionRange>> {
        let mut cached = self.range_cache().lock().await.get(cluster).cloned().unwrap_or_default();
        let mut current = BTreeMap::new();

        let query = sqlx::query("SELECT timeline, generation, highest_revision FROM log_timelines WHERE cluster = ?");
        for row in self.reader().all(query.bind(cluster.as_str()), READ_ACTION).await? {
            let key: (TimelineId, i64) = (row.parsed("timeline")?, row.cell("generation")?);
            let mut ranges = cached.remove(&key).unwrap_or_default();
            let end = ranges.last().map_or(0, |range| range.last);
            if end < u64_cell(&row, "highest_revision")? {
                ranges.extend(self.ranges_after(cluster, &key.0, end).await?);
                merge(&mut ranges);
            }
            current.insert(key, ranges);
        }

        let ranges: Vec<RecordedRevisionRange> = current.values().flatten().cloned().collect();
        self.range_cache().lock().await.insert(cluster.clone(), current);
        Ok(ranges)
    }

    async fn ranges_after(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        after: u64,
    ) -> Result<Vec<RecordedRevisionRange>> {
        let query = sqlx::query(
            "WITH marked AS (
                 SELECT first_revision, last_revision, last_at,
                     first_revision > 1 + LAG(last_revision, 1, 0) OVER (ORDER BY last_revision, first_revision) AS starts_run
                 FROM log_segments WHERE cluster = ? AND timeline = ? AND last_revision > ? AND state = 'good'
             ), numbered AS (
                 SELECT *, SUM(starts_run) OVER (ORDER BY last_revision) AS run FROM marked
             )
             SELECT MIN(first_revision) AS low, MAX(last_revision) AS high, MAX(last_at) AS at FROM numbered GROUP BY run",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(to_i64(after));
        let range = |row: &SqliteRow| -> Result<RecordedRevisionRange> {
            let (first, last) = (u64_cell(row, "low")?, u64_cell(row, "high")?);
            Ok(RecordedRevisionRange { timeline: timeline.clone(), first, last, last_at: row.timestamp("at")? })
        };
        self.reader().all(query, READ_ACTION).await?.iter().map(range).collect()
    }
}

fn merge(ranges: &mut Vec<RecordedRevisionRange>) {
    ranges.sort_by_key(|range| range.first);
    ranges.dedup_by(|next, kept| {
        let adjoins = next.first <= kept.last + 1;
        if adjoins {
            (kept.last, kept.last_at) = (kept.last.max(next.last), kept.last_at.max(next.last_at));
        }
        adjoins
    });
}
