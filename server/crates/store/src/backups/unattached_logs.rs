//! The logs that belong to no registered cluster. Each row is one timeline.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::backups::continuous::UnattachedLog;
use quorate_domain::ids::TimelineId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, Timestamp, VaultId};
use sqlx::sqlite::SqliteRow;
use std::collections::BTreeSet;

const READ_ACTION: &str = "reading unattached logs";
const WRITE_ACTION: &str = "changing an unattached log";

fn timeline_from_row(row: &SqliteRow) -> Result<UnattachedLog> {
    Ok(UnattachedLog {
        id: row.parsed("timeline")?,
        vault: row.parsed("vault")?,
        cluster: row.parsed_opt("cluster")?,
        cluster_name: row.cell("cluster_name")?,
        discovered: row.cell("discovered")?,
        segments: JsonU64(row.cell::<i64>("segments")?.unsigned_abs()),
        bytes: JsonU64(row.cell::<i64>("bytes")?.unsigned_abs()),
        from_time: row.timestamp("first_at")?,
        to_time: row.timestamp("last_at")?,
        removed_at: row.timestamp_opt("removed_at")?,
        expires_at: row.timestamp_opt("expires_at")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The timelines in one backup storage or in all, oldest first.
    pub async fn unattached_timelines(&self, vault: Option<&VaultId>) -> Result<Vec<UnattachedLog>> {
        let query =
            sqlx::query("SELECT * FROM unattached_logs WHERE ?1 IS NULL OR vault = ?1 ORDER BY first_at, timeline");
        let rows = self.reader().all(query.bind(vault.map(VaultId::as_str)), READ_ACTION).await?;
        rows.iter().map(timeline_from_row).collect()
    }

    /// The timelines of registered clusters, including those whose segments are not in the catalog yet.
    pub async fn attached_timelines(&self, vault: &VaultId) -> Result<BTreeSet<TimelineId>> {
        let query = sqlx::query(
            "SELECT timeline FROM log_timelines t
             WHERE ?1 = (SELECT vault FROM log_segments s WHERE s.cluster = t.cluster AND s.timeline = t.timeline LIMIT 1)
             UNION SELECT origin ->> 'timeline' FROM continuous_backups JOIN snapshots USING (cluster, vault)
             WHERE vault = ?1 AND json_extract(origin, '$.from') = 'continuous'",
        );
        let rows = self.reader().all(query.bind(vault.as_str()), READ_ACTION).await?;
        rows.iter().map(|row| row.parsed("timeline")).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Records the timelines of a cluster that this transaction is about to remove.
    pub async fn detach_log(&mut self, cluster: &ClusterId, now: Timestamp, expires_at: Timestamp) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO unattached_logs
             SELECT vault, timeline, ?1, (SELECT name FROM clusters WHERE id = ?1), 0, count(*), sum(bytes),
                 min(first_at), max(last_at), ?2, ?3
             FROM log_segments WHERE cluster = ?1 GROUP BY vault, timeline",
        );
        self.execute(query.bind(cluster.as_str()).bind(now.0).bind(expires_at.0), WRITE_ACTION).await.map(drop)
    }

    pub async fn save_unattached_timeline(&mut self, log: &UnattachedLog) -> Result<()> {
        self.delete_unattached_timeline(log).await?;
        let query = sqlx::query("INSERT INTO unattached_logs VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")
            .bind(log.vault.as_str())
            .bind(log.id.as_str())
            .bind(log.cluster.as_ref().map(ClusterId::as_str))
            .bind(log.cluster_name.as_str())
            .bind(log.discovered)
            .bind(log.segments.0.cast_signed())
            .bind(log.bytes.0.cast_signed())
            .bind(log.from_time.0)
            .bind(log.to_time.0)
            .bind(log.removed_at.map(|at| at.0))
            .bind(log.expires_at.map(|at| at.0));
        self.execute(query, WRITE_ACTION).await.map(drop)
    }

    pub async fn delete_unattached_timeline(&mut self, log: &UnattachedLog) -> Result<()> {
        let query = sqlx::query("DELETE FROM unattached_logs WHERE vault = ? AND timeline = ?");
        self.execute(query.bind(log.vault.as_str()).bind(log.id.as_str()), WRITE_ACTION).await.map(drop)
    }
}
