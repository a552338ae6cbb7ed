//! Snapshot schedules. A schedule is deleted with its cluster. Its next run time is stored, so that a missed run is
//! noticed after any downtime.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::backups::snapshots::Schedule;
use quorate_domain::ids::ScheduleId;
use quorate_domain::{ClusterId, Timestamp};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading schedules";

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, cluster, given, at, next_at, last_at, next_drill_at,
                 (SELECT v.recipient IS NOT NULL AND v.identity IS NULL FROM vaults v WHERE v.id = snapshot_schedules.vault)
                     AS drills_off
             FROM snapshot_schedules ",
            $tail
        ))
    };
}

fn schedule_from_row(row: &SqliteRow) -> Result<Schedule> {
    Ok(Schedule {
        id: row.parsed("id")?,
        cluster: row.parsed("cluster")?,
        settings: row.json("given")?,
        at: row.timestamp("at")?,
        next_at: row.timestamp_opt("next_at")?,
        last_at: row.timestamp_opt("last_at")?,
        next_drill_at: row.timestamp_opt("next_drill_at")?,
        drills_disabled: row.cell("drills_off")?,
    })
}

async fn fetch_all(db: &mut impl RowReader, query: Query) -> Result<Vec<Schedule>> {
    db.all(query, READ_ACTION).await?.iter().map(schedule_from_row).collect()
}

#[quorate_macros::boxed_futures]
impl Store {
    /// All schedules, oldest first.
    pub async fn schedules(&self) -> Result<Vec<Schedule>> {
        fetch_all(&mut self.reader(), select!("ORDER BY at, rowid")).await
    }

    /// The schedules of a cluster, oldest first.
    pub async fn schedules_of_cluster(&self, cluster: &ClusterId) -> Result<Vec<Schedule>> {
        fetch_all(&mut self.reader(), select!("WHERE cluster = ? ORDER BY at, rowid").bind(cluster.as_str())).await
    }

    pub async fn schedule(&self, id: &ScheduleId) -> Result<Option<Schedule>> {
        let query = select!("WHERE id = ?").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.as_ref().map(schedule_from_row).transpose()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn insert_schedule(&mut self, new: &Schedule) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO snapshot_schedules (id, cluster, vault, given, at, next_at, last_at, next_drill_at)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(new.cluster.as_str())
        .bind(new.settings.vault.as_str())
        .bind(cells::json("given", &new.settings)?)
        .bind(new.at.0)
        .bind(new.next_at.map(|at| at.0))
        .bind(new.last_at.map(|at| at.0))
        .bind(new.next_drill_at.map(|at| at.0));
        self.execute(query, "saving a schedule").await?;
        Ok(())
    }

    /// Updates a schedule's settings and next run times. Its cluster and last run are kept.
    pub async fn update_schedule(&mut self, new: &Schedule) -> Result<()> {
        let query = sqlx::query(
            "UPDATE snapshot_schedules SET vault = ?, given = ?, next_at = ?, next_drill_at = ? WHERE id = ?",
        )
        .bind(new.settings.vault.as_str())
        .bind(cells::json("given", &new.settings)?)
        .bind(new.next_at.map(|at| at.0))
        .bind(new.next_drill_at.map(|at| at.0));
        self.execute_on_schedule(query, &new.id).await
    }

    /// Records that the run due at `due` started at `last_at`, and schedules the next run. Fails with `NotFound` if the
    /// run was already started or rescheduled.
    pub async fn start_scheduled_run(
        &mut self,
        id: &ScheduleId,
        due: Timestamp,
        last_at: Timestamp,
        next_at: Option<Timestamp>,
    ) -> Result<()> {
        let query =
            sqlx::query("UPDATE snapshot_schedules SET last_at = ?2, next_at = ?3 WHERE next_at = ?1 AND id = ?4")
                .bind(due.0)
                .bind(last_at.0)
                .bind(next_at.map(|at| at.0));
        self.execute_on_schedule(query, id).await
    }

    /// Sets the time of the next drill. `None` disables drills.
    pub async fn set_next_drill(&mut self, id: &ScheduleId, next_at: Option<Timestamp>) -> Result<()> {
        let query = sqlx::query("UPDATE snapshot_schedules SET next_drill_at = ? WHERE id = ?");
        self.execute_on_schedule(query.bind(next_at.map(|at| at.0)), id).await
    }

    /// Deletes a schedule and keeps its snapshots.
    pub async fn delete_schedule(&mut self, id: &ScheduleId) -> Result<()> {
        self.execute_on_schedule(sqlx::query("DELETE FROM snapshot_schedules WHERE id = ?"), id).await
    }

    async fn execute_on_schedule(&mut self, query: Query, id: &ScheduleId) -> Result<()> {
        let query = query.bind(id.as_str());
        self.execute_expecting_change(query, "changing a schedule", || StoreError::not_found("schedule", id)).await
    }
}
