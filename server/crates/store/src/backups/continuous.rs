//! The settings and state of continuous backups, and the catalog of their log segments.

mod ranges;

pub(crate) use ranges::RangeCache;

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, Tx};
use quorate_domain::backups::continuous::MinuteActivity;
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, Timestamp, VaultId};
use quorate_rules::backups::continuous::{BaseSnapshot, RecorderState, SegmentInfo};
use sqlx::sqlite::SqliteRow;
use std::collections::HashMap;

const READ_ACTION: &str = "reading a continuous backup";
const WRITE_ACTION: &str = "changing a continuous backup";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContinuousBackupRow {
    pub cluster: ClusterId,
    pub vault: VaultId,
    pub enabled: bool,
    pub retention_hours: u32,
    /// 0 for no limit.
    pub max_log_mib: u32,
    pub state: RecorderState,
}

fn to_i64(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn u64_cell(row: &SqliteRow, column: &'static str) -> Result<u64> {
    Ok(row.cell::<i64>(column)?.unsigned_abs())
}

fn continuous_backup_from_row(row: &SqliteRow) -> Result<ContinuousBackupRow> {
    Ok(ContinuousBackupRow {
        cluster: row.parsed("cluster")?,
        vault: row.parsed("vault")?,
        enabled: row.cell("enabled")?,
        retention_hours: row.unsigned("retention_hours")?,
        max_log_mib: row.unsigned("max_log_mib")?,
        state: row.json("state")?,
    })
}

fn segment_from_row(row: &SqliteRow) -> Result<SegmentInfo> {
    Ok(SegmentInfo {
        timeline: row.parsed("timeline")?,
        first: u64_cell(row, "first_revision")?,
        last: u64_cell(row, "last_revision")?,
        first_at: row.timestamp("first_at")?,
        last_at: row.timestamp("last_at")?,
        puts: u64_cell(row, "puts")?,
        deletes: u64_cell(row, "deletes")?,
        encrypted: row.cell("encrypted")?,
        bytes: u64_cell(row, "bytes")?,
    })
}

/// Binds the five columns of the primary key.
fn bind_primary_key(query: Query, cluster: &ClusterId, segment: &SegmentInfo) -> Query {
    let query = query.bind(cluster.as_str()).bind(segment.timeline.as_str());
    query.bind(to_i64(segment.last)).bind(to_i64(segment.first)).bind(segment.first_at.0)
}

async fn fetch(db: &mut impl RowReader, cluster: &ClusterId) -> Result<Option<ContinuousBackupRow>> {
    let query = sqlx::query("SELECT * FROM continuous_backups WHERE cluster = ?").bind(cluster.as_str());
    db.optional(query, READ_ACTION).await?.as_ref().map(continuous_backup_from_row).transpose()
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn continuous_backup(&self, cluster: &ClusterId) -> Result<Option<ContinuousBackupRow>> {
        fetch(&mut self.reader(), cluster).await
    }

    pub async fn continuous_backups(&self) -> Result<Vec<ContinuousBackupRow>> {
        let query = sqlx::query("SELECT * FROM continuous_backups");
        self.reader().all(query, READ_ACTION).await?.iter().map(continuous_backup_from_row).collect()
    }

    /// The intact segments that have revisions in `after + 1..=to`, in order.
    pub async fn log_segments(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        after: u64,
        to: u64,
    ) -> Result<Vec<SegmentInfo>> {
        let query = sqlx::query(
            "SELECT * FROM log_segments
             WHERE cluster = ?1 AND timeline = ?2 AND last_revision > ?3 AND first_revision <= ?4 AND ?4 > ?3
                 AND state = 'good'
             ORDER BY first_revision",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(to_i64(after)).bind(to_i64(to));
        self.reader().all(query, READ_ACTION).await?.iter().map(segment_from_row).collect()
    }

    /// Up to `limit` intact segments that begin at or before `revision`, newest first, each with its backup storage.
    pub async fn log_segments_down_from(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        revision: u64,
        limit: u32,
    ) -> Result<Vec<(VaultId, SegmentInfo)>> {
        // The subquery finds the segment that contains the revision, so that the newer segments are not visited.
        let query = sqlx::query(
            "SELECT * FROM log_segments
             WHERE cluster = ?1 AND timeline = ?2 AND first_revision <= ?3 AND state = 'good'
                 AND last_revision <= coalesce((
                     SELECT last_revision FROM log_segments
                     WHERE cluster = ?1 AND timeline = ?2 AND last_revision >= ?3 AND first_revision <= ?3
                         AND state = 'good'
                     ORDER BY last_revision LIMIT 1), ?3)
             ORDER BY last_revision DESC LIMIT ?4",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(to_i64(revision)).bind(limit);
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("vault")?, segment_from_row(row)?))).collect()
    }

    /// A timeline's segments that end at or before revision `to`, in any state, each with its backup storage.
    pub async fn log_segments_up_to(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        to: u64,
    ) -> Result<Vec<(VaultId, SegmentInfo)>> {
        let query = sqlx::query(
            "SELECT * FROM log_segments WHERE cluster = ? AND timeline = ? AND last_revision <= ? ORDER BY last_revision",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(to_i64(to));
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("vault")?, segment_from_row(row)?))).collect()
    }

    /// The last intact segment whose first revision was received at or before `time`.
    pub async fn log_segment_at(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        time: Timestamp,
    ) -> Result<Option<SegmentInfo>> {
        let query = sqlx::query(
            "SELECT * FROM log_segments WHERE cluster = ? AND timeline = ? AND first_at <= ? AND state = 'good'
             ORDER BY last_revision DESC LIMIT 1",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(time.0);
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(segment_from_row).transpose()
    }

    /// A batch of a timeline's segments that follow `after`, ordered by their last revision. Each comes with its backup
    /// storage, and with whether it is intact. The batch is empty at the end.
    pub async fn log_segment_batch(
        &self,
        cluster: &ClusterId,
        timeline: &TimelineId,
        after: Option<&SegmentInfo>,
    ) -> Result<Vec<(VaultId, SegmentInfo, bool)>> {
        let query = sqlx::query(
            "SELECT *, state = 'good' AS intact FROM log_segments
             WHERE cluster = ? AND timeline = ? AND (last_revision, first_revision, first_at) > (?, ?, ?)
             ORDER BY last_revision, first_revision, first_at LIMIT 2000",
        );
        let (last, first, at) =
            after.map_or((-1, 0, 0), |after| (to_i64(after.last), to_i64(after.first), after.first_at.0));
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(last).bind(first).bind(at);
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("vault")?, segment_from_row(row)?, row.cell("intact")?))).collect()
    }

    /// A timeline's last segment, in any state.
    pub async fn last_log_segment(&self, cluster: &ClusterId, timeline: &TimelineId) -> Result<Option<SegmentInfo>> {
        let query = sqlx::query(
            "SELECT * FROM log_segments WHERE cluster = ? AND timeline = ? ORDER BY last_revision DESC LIMIT 1",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(segment_from_row).transpose()
    }

    /// The cluster whose log in `vault` has this segment.
    pub async fn log_segment_owner(&self, vault: &VaultId, segment: &SegmentInfo) -> Result<Option<ClusterId>> {
        let query = sqlx::query(
            "SELECT cluster FROM log_timelines CROSS JOIN log_segments USING (cluster, timeline)
             WHERE timeline = ? AND last_revision = ? AND first_revision = ? AND first_at = ? AND vault = ?",
        );
        let query = query.bind(segment.timeline.as_str()).bind(to_i64(segment.last)).bind(to_i64(segment.first));
        let row = self.reader().optional(query.bind(segment.first_at.0).bind(vault.as_str()), READ_ACTION).await?;
        row.map(|row| row.parsed("cluster")).transpose()
    }

    /// The timelines that have segments.
    pub async fn log_segment_timelines(&self, cluster: &ClusterId) -> Result<Vec<TimelineId>> {
        let query = sqlx::query("SELECT timeline FROM log_timelines WHERE cluster = ? ORDER BY timeline");
        self.reader()
            .all(query.bind(cluster.as_str()), READ_ACTION)
            .await?
            .iter()
            .map(|row| row.parsed("timeline"))
            .collect()
    }

    /// The timelines that have segments in `vault`, each with its size.
    pub async fn log_timelines_in(&self, cluster: &ClusterId, vault: &VaultId) -> Result<Vec<(TimelineId, u64)>> {
        let query = sqlx::query(
            "SELECT timeline, bytes FROM log_timelines t WHERE cluster = ?1
                 AND ?2 = (SELECT vault FROM log_segments s WHERE s.cluster = ?1 AND s.timeline = t.timeline LIMIT 1)",
        );
        let rows = self.reader().all(query.bind(cluster.as_str()).bind(vault.as_str()), READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("timeline")?, u64_cell(row, "bytes")?))).collect()
    }

    /// Whether the storage has a base snapshot of an unregistered cluster with this name that is older than `cutoff`,
    /// or that another console took.
    pub async fn has_earlier_log(&self, vault: &VaultId, name: &str, cutoff: Timestamp) -> Result<bool> {
        let query = sqlx::query(
            "SELECT 1 FROM snapshots WHERE cluster IS NULL AND vault = ?1 AND state = 'good'
                 AND (cluster_name = ?2
                     OR of_cluster IN (SELECT of_cluster FROM snapshots WHERE cluster IS NULL AND cluster_name = ?2))
                 AND origin ->> 'from' = 'continuous' AND (discovered OR at < ?3) LIMIT 1",
        );
        Ok(self.reader().optional(query.bind(vault.as_str()).bind(name).bind(cutoff.0), READ_ACTION).await?.is_some())
    }

    /// The files of base snapshots that may be this cluster's although their names do not say so, because of a rename.
    /// The value is true if their cluster has had the name `name`.
    pub async fn renamed_base_snapshots(
        &self,
        vault: &VaultId,
        cluster: &ClusterId,
        name: &str,
    ) -> Result<HashMap<String, bool>> {
        let query = sqlx::query(
            "SELECT name, had_name FROM (
                 SELECT name, vault, origin, cluster,
                     max(cluster_name = ?3) OVER (PARTITION BY coalesce(of_cluster, id)) AS had_name
                 FROM snapshots WHERE cluster IS NULL OR (cluster = ?2 AND discovered))
             WHERE vault = ?1 AND origin ->> 'from' = 'continuous' AND (had_name OR cluster IS NOT NULL)",
        );
        let rows = self.reader().all(query.bind(vault.as_str()).bind(cluster.as_str()).bind(name), READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.cell("name")?, row.cell("had_name")?))).collect()
    }

    /// The size of all of a cluster's segments.
    pub async fn total_log_bytes(&self, cluster: &ClusterId) -> Result<u64> {
        let query = sqlx::query("SELECT COALESCE(SUM(bytes), 0) AS bytes FROM log_timelines WHERE cluster = ?");
        self.reader()
            .optional(query.bind(cluster.as_str()), READ_ACTION)
            .await?
            .map_or(Ok(0), |row| u64_cell(&row, "bytes"))
    }

    /// [`BaseSnapshot::of`] each of [`Self::base_snapshots`], without the cost of reading their other fields.
    pub async fn log_bases(&self, cluster: &ClusterId) -> Result<Vec<BaseSnapshot>> {
        let query = sqlx::query(
            "SELECT id, origin ->> 'timeline' AS timeline, COALESCE(revision, 1) AS revision, at,
                 state = 'good' AND NOT archived AND NOT refused AS usable
             FROM snapshots WHERE cluster = ? AND NOT discovered AND json_extract(origin, '$.from') = 'continuous'
             ORDER BY at, rowid",
        );
        let base = |row: &SqliteRow| -> Result<BaseSnapshot> {
            Ok(BaseSnapshot {
                id: row.parsed("id")?,
                timeline: row.parsed("timeline")?,
                revision: u64_cell(row, "revision")?,
                at: row.timestamp("at")?,
                usable: row.cell("usable")?,
            })
        };
        self.reader().all(query.bind(cluster.as_str()), READ_ACTION).await?.iter().map(base).collect()
    }

    /// The size of a timeline's segments after revision `after`.
    pub async fn log_bytes(&self, cluster: &ClusterId, timeline: &TimelineId, after: u64) -> Result<u64> {
        let query = sqlx::query(
            "SELECT COALESCE(SUM(bytes), 0) AS bytes FROM log_segments
             WHERE cluster = ? AND timeline = ? AND last_revision > ?",
        );
        let query = query.bind(cluster.as_str()).bind(timeline.as_str()).bind(to_i64(after));
        self.reader().optional(query, READ_ACTION).await?.map_or(Ok(0), |row| u64_cell(&row, "bytes"))
    }

    /// The most recent minutes between `from` and `to` that have changes: at most `limit`, oldest first. No segment
    /// spans two minutes.
    pub async fn log_activity_by_minute(
        &self,
        cluster: &ClusterId,
        from: Timestamp,
        to: Timestamp,
        limit: u32,
    ) -> Result<Vec<MinuteActivity>> {
        let query = sqlx::query(
            "SELECT * FROM (
                 SELECT first_at / 60000 * 60000 AS minute, timeline, MIN(first_revision) AS low, MAX(last_revision) AS high,
                     SUM(puts) AS puts, SUM(deletes) AS deletes, MIN(first_at) AS began
                 FROM log_segments INDEXED BY log_segments_by_minute
                 WHERE cluster = ? AND first_at / 60000 BETWEEN ? / 60000 AND ? / 60000
                 GROUP BY first_at / 60000, timeline ORDER BY first_at / 60000 DESC, timeline DESC LIMIT ?
             ) ORDER BY began DESC",
        );
        let query = query.bind(cluster.as_str()).bind(from.0).bind(to.0).bind(limit);
        let activity = |row: &SqliteRow| -> Result<MinuteActivity> {
            Ok(MinuteActivity {
                at: row.timestamp("minute")?,
                timeline: row.parsed("timeline")?,
                from_revision: JsonU64(u64_cell(row, "low")?),
                to_revision: JsonU64(u64_cell(row, "high")?),
                puts: JsonU64(u64_cell(row, "puts")?),
                deletes: JsonU64(u64_cell(row, "deletes")?),
            })
        };
        self.reader().all(query, READ_ACTION).await?.iter().rev().map(activity).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn continuous_backup(&mut self, cluster: &ClusterId) -> Result<Option<ContinuousBackupRow>> {
        fetch(self, cluster).await
    }

    pub async fn save_continuous_backup(&mut self, row: &ContinuousBackupRow) -> Result<()> {
        let query = sqlx::query(
            "INSERT OR REPLACE INTO continuous_backups (cluster, vault, enabled, retention_hours, max_log_mib, state)
             VALUES (?, ?, ?, ?, ?, ?)",
        );
        let query = query.bind(row.cluster.as_str()).bind(row.vault.as_str()).bind(row.enabled);
        let query = query.bind(row.retention_hours).bind(row.max_log_mib);
        self.execute(query.bind(cells::json("state", &row.state)?), WRITE_ACTION).await?;
        Ok(())
    }

    /// Adds a segment to the catalog, unless it is already there.
    pub async fn insert_log_segment(
        &mut self,
        cluster: &ClusterId,
        vault: &VaultId,
        segment: &SegmentInfo,
    ) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO log_segments (cluster, timeline, last_revision, first_revision, first_at, last_at, vault, puts,
                 deletes, encrypted, bytes)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING",
        );
        let query = bind_primary_key(query, cluster, segment).bind(segment.last_at.0).bind(vault.as_str());
        let query = query.bind(to_i64(segment.puts)).bind(to_i64(segment.deletes)).bind(segment.encrypted);
        self.execute(query.bind(to_i64(segment.bytes)), WRITE_ACTION).await?;
        Ok(())
    }

    /// Keeps the recorded size, which the totals of the storage and the timeline already include.
    pub async fn mark_log_segment_encrypted(&mut self, cluster: &ClusterId, segment: &SegmentInfo) -> Result<()> {
        let query = sqlx::query(
            "UPDATE log_segments SET encrypted = 1
             WHERE cluster = ? AND timeline = ? AND last_revision = ? AND first_revision = ? AND first_at = ?",
        );
        self.execute(bind_primary_key(query, cluster, segment), WRITE_ACTION).await?;
        Ok(())
    }

    pub async fn delete_log_segment(&mut self, cluster: &ClusterId, segment: &SegmentInfo) -> Result<()> {
        let query = sqlx::query(
            "DELETE FROM log_segments
             WHERE cluster = ? AND timeline = ? AND last_revision = ? AND first_revision = ? AND first_at = ?",
        );
        self.execute(bind_primary_key(query, cluster, segment), WRITE_ACTION).await?;
        Ok(())
    }

    /// Excludes a segment from restores. `contradicts_base` means that it is readable but contradicts a base snapshot.
    pub async fn exclude_log_segment(
        &mut self,
        cluster: &ClusterId,
        segment: &SegmentInfo,
        contradicts_base: bool,
    ) -> Result<()> {
        let query = sqlx::query(
            "UPDATE log_segments SET state = ?6
             WHERE cluster = ?1 AND timeline = ?2 AND last_revision = ?3 AND first_revision = ?4 AND first_at = ?5",
        );
        let state = if contradicts_base { "wrong" } else { "unreadable" };
        self.execute(bind_primary_key(query, cluster, segment).bind(state), WRITE_ACTION).await?;
        Ok(())
    }

    /// Excludes the segments that end at or before revision `to` from restores, so that their files can be deleted.
    pub async fn expire_log_segments(&mut self, cluster: &ClusterId, timeline: &TimelineId, to: u64) -> Result<()> {
        let query = sqlx::query(
            "UPDATE log_segments SET state = 'expired'
             WHERE cluster = ? AND timeline = ? AND last_revision <= ? AND state <> 'expired'",
        );
        self.execute(query.bind(cluster.as_str()).bind(timeline.as_str()).bind(to_i64(to)), WRITE_ACTION).await?;
        Ok(())
    }

    /// Includes the unreadable segments in restores again. Returns whether there were any.
    pub async fn reset_unreadable_log_segments(&mut self, cluster: &ClusterId) -> Result<bool> {
        let query = sqlx::query("UPDATE log_segments SET state = 'good' WHERE cluster = ? AND state = 'unreadable'");
        Ok(self.execute(query.bind(cluster.as_str()), WRITE_ACTION).await? > 0)
    }
}
