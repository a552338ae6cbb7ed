//! Defragmentation schedules. A schedule is deleted with its cluster.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::operations::defrag_schedule::{DefragRun, DefragSchedule, DefragSettings};
use quorate_domain::{ClusterId, Timestamp};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading defragmentation schedules";
const SAVE_ACTION: &str = "saving a defragmentation schedule";

fn schedule_from_row(row: &SqliteRow) -> Result<DefragSchedule> {
    Ok(DefragSchedule {
        settings: row.json("settings")?,
        next_at: row.timestamp_opt("next_at")?,
        last_run: row.json("last_run")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn defrag_schedule(&self, cluster: &ClusterId) -> Result<Option<DefragSchedule>> {
        let query = sqlx::query("SELECT * FROM defrag_schedules WHERE cluster = ?").bind(cluster.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(schedule_from_row).transpose()
    }

    pub async fn due_defrag_schedules(&self, now: Timestamp) -> Result<Vec<(ClusterId, DefragSchedule)>> {
        let query = sqlx::query("SELECT * FROM defrag_schedules WHERE next_at <= ? ORDER BY next_at").bind(now.0);
        let rows = self.reader().all(query, READ_ACTION).await?;
        rows.iter().map(|row| Ok((row.parsed("cluster")?, schedule_from_row(row)?))).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Creates or changes a schedule, and keeps its last run.
    pub async fn set_defrag_schedule(
        &mut self,
        cluster: &ClusterId,
        settings: &DefragSettings,
        next_at: Option<Timestamp>,
    ) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO defrag_schedules (cluster, settings, next_at) VALUES (?, ?, ?)
             ON CONFLICT (cluster) DO UPDATE SET settings = excluded.settings, next_at = excluded.next_at",
        );
        let query = query.bind(cluster.as_str()).bind(cells::json("settings", settings)?).bind(next_at.map(|at| at.0));
        self.execute(query, SAVE_ACTION).await?;
        Ok(())
    }

    /// Records the run that was scheduled for `due`, unless a user has rescheduled it since.
    pub async fn record_defrag_run(
        &mut self,
        cluster: &ClusterId,
        due: Timestamp,
        run: &DefragRun,
        next_at: Option<Timestamp>,
    ) -> Result<()> {
        let query =
            sqlx::query("UPDATE defrag_schedules SET last_run = ?, next_at = ? WHERE cluster = ? AND next_at = ?")
                .bind(cells::json("last_run", run)?)
                .bind(next_at.map(|at| at.0))
                .bind(cluster.as_str())
                .bind(due.0);
        self.execute(query, SAVE_ACTION).await?;
        Ok(())
    }

    /// Deletes a schedule; false if there was none.
    pub async fn delete_defrag_schedule(&mut self, cluster: &ClusterId) -> Result<bool> {
        let query = sqlx::query("DELETE FROM defrag_schedules WHERE cluster = ?").bind(cluster.as_str());
        Ok(self.execute(query, "deleting a defragmentation schedule").await? > 0)
    }
}
