//! Revision samples: a cluster's revision over time, at most one sample per minute. They are used to calculate the
//! revision bump of a restore. Samples are deleted with their cluster, or when they expire (`prune`).

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, Timestamp};

pub const REVISION_SAMPLE_RETENTION_DAYS: i64 = 90;
/// After this many days, only the last revision sample of each hour is kept.
pub const REVISION_DOWNSAMPLE_AFTER_DAYS: i64 = 2;

#[quorate_macros::boxed_futures]
impl Store {
    /// All revision samples of a cluster, oldest first.
    pub async fn revision_samples(&self, cluster: &ClusterId) -> Result<Vec<(Timestamp, JsonU64)>> {
        let query = sqlx::query("SELECT at, revision FROM revision_marks WHERE cluster = ? ORDER BY at");
        let rows = self.reader().all(query.bind(cluster.as_str()), "reading revision timestamps").await?;
        let sample_from_row = |row: &sqlx::sqlite::SqliteRow| {
            let revision: i64 = row.cell("revision")?;
            Ok((row.timestamp("at")?, JsonU64(u64::try_from(revision).unwrap_or_default())))
        };
        rows.iter().map(sample_from_row).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn insert_revision_sample(
        &mut self,
        cluster: &ClusterId,
        at: Timestamp,
        revision: JsonU64,
    ) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO revision_marks (cluster, at, revision) VALUES (?, ?, ?)
             ON CONFLICT (cluster, at) DO UPDATE SET revision = excluded.revision",
        )
        .bind(cluster.as_str())
        .bind(at.0)
        .bind(i64::try_from(revision.0).unwrap_or(i64::MAX));
        self.execute(query, "recording a revision timestamp").await?;
        Ok(())
    }
}
