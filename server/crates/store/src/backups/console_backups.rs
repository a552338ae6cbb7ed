//! The records and the schedule of console backups. Each scheduled run starts only once. `database_backup` creates the
//! files.

use crate::database::backup::{BackupStamp, STAMP_SETTING};
use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::backups::console_backup::{ConsoleBackup, ConsoleSchedule};
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ConsoleBackupId, Timestamp, VaultId};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading console backups";
/// The number of records to keep of failed backups, and of backups that are not in backup storage.
const MAX_FAILED_OR_UNSTORED_RECORDS: i64 = 20;

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT id, vault, name, state, at, actor, after_change, bytes, sha256, encrypted, problem
             FROM console_backups ",
            $tail
        ))
    };
}

fn backup_from_row(row: &SqliteRow) -> Result<ConsoleBackup> {
    Ok(ConsoleBackup {
        id: row.parsed("id")?,
        vault: row.parsed_opt("vault")?,
        name: row.cell("name")?,
        state: row.variant("state")?,
        at: row.timestamp("at")?,
        actor: row.cell("actor")?,
        is_after_change: row.cell("after_change")?,
        bytes: JsonU64(u64::try_from(row.cell::<i64>("bytes")?).unwrap_or_default()),
        sha256: row.cell("sha256")?,
        encrypted: row.cell("encrypted")?,
        problem: row.cell("problem")?,
    })
}

async fn fetch_all(db: &mut impl RowReader, query: Query) -> Result<Vec<ConsoleBackup>> {
    db.all(query, READ_ACTION).await?.iter().map(backup_from_row).collect()
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The latest backups, newest first.
    pub async fn console_backups(&self, limit: u32) -> Result<Vec<ConsoleBackup>> {
        fetch_all(&mut self.reader(), select!("ORDER BY at DESC, rowid DESC LIMIT ?").bind(limit)).await
    }

    /// An archived backup does not count as good.
    pub async fn newest_console_backup(&self, state: SnapshotState) -> Result<Option<ConsoleBackup>> {
        let query =
            select!("WHERE state = ? AND (state <> 'good' OR problem = '') ORDER BY at DESC, rowid DESC LIMIT 1")
                .bind(state.as_str());
        Ok(fetch_all(&mut self.reader(), query).await?.pop())
    }

    /// The backups in progress, oldest first.
    pub async fn console_backups_in_progress(&self) -> Result<Vec<ConsoleBackup>> {
        fetch_all(&mut self.reader(), select!("WHERE state = 'taking' ORDER BY at, rowid")).await
    }

    /// The successful backups in the given backup storage, newest first.
    pub async fn console_backups_in_vault(&self, vault: &VaultId) -> Result<Vec<ConsoleBackup>> {
        let query = select!("WHERE vault = ? AND state = 'good' ORDER BY at DESC, rowid DESC").bind(vault.as_str());
        fetch_all(&mut self.reader(), query).await
    }

    /// The backup schedule, or `None` if it was never configured.
    pub async fn console_schedule(&self) -> Result<Option<ConsoleSchedule>> {
        let query = sqlx::query("SELECT given, next_at, last_at FROM console_schedule");
        let row = self.reader().optional(query, READ_ACTION).await?;
        let schedule = |row: SqliteRow| {
            Ok(ConsoleSchedule {
                settings: row.json("given")?,
                next_at: row.timestamp_opt("next_at")?,
                last_at: row.timestamp_opt("last_at")?,
            })
        };
        row.map(schedule).transpose()
    }

    /// The creation time and release of the console backup that this database came from. `None` once the database has
    /// been put into service, or if it is not a backup.
    pub async fn backup_stamp(&self) -> Result<Option<BackupStamp>> {
        self.setting(STAMP_SETTING).await
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn insert_console_backup(&mut self, new: &ConsoleBackup) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO console_backups (id, vault, name, state, at, actor, bytes, sha256, encrypted, problem)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        )
        .bind(new.id.as_str())
        .bind(new.vault.as_ref().map(VaultId::as_str))
        .bind(new.name.as_str())
        .bind(new.state.as_str())
        .bind(new.at.0)
        .bind(new.actor.as_str())
        .bind(i64::try_from(new.bytes.0).unwrap_or(i64::MAX))
        .bind(new.sha256.as_str())
        .bind(new.encrypted)
        .bind(new.problem.as_str());
        self.execute(query, "recording a console backup").await?;

        // The CLI also backs up the database of an earlier release, which lacks this column.
        if new.is_after_change {
            let query = sqlx::query("UPDATE console_backups SET after_change = 1 WHERE id = ?").bind(new.id.as_str());
            self.execute(query, "recording a console backup").await?;
        }
        Ok(())
    }

    /// Records the result of a backup, and prunes old records.
    pub async fn finish_console_backup(&mut self, backup: &ConsoleBackup) -> Result<()> {
        let query =
            sqlx::query("UPDATE console_backups SET state = ?, bytes = ?, sha256 = ?, problem = ? WHERE id = ?")
                .bind(backup.state.as_str())
                .bind(i64::try_from(backup.bytes.0).unwrap_or(i64::MAX))
                .bind(backup.sha256.as_str())
                .bind(backup.problem.as_str())
                .bind(backup.id.as_str());
        self.execute_expecting_change(query, "completing a console backup", || {
            StoreError::not_found("console backup", &backup.id)
        })
        .await?;
        let query = sqlx::query(
            "DELETE FROM console_backups WHERE id IN (SELECT id FROM (
                 SELECT id, ROW_NUMBER() OVER (PARTITION BY state ORDER BY at DESC, rowid DESC) AS nth
                 FROM console_backups WHERE state = 'failed' OR (state = 'good' AND vault IS NULL)) WHERE nth > ?)",
        );
        self.execute(query.bind(MAX_FAILED_OR_UNSTORED_RECORDS), "deleting console backup records").await?;
        Ok(())
    }

    pub async fn delete_console_backup(&mut self, id: &ConsoleBackupId) -> Result<()> {
        let query = sqlx::query("DELETE FROM console_backups WHERE id = ?").bind(id.as_str());
        self.execute_expecting_change(query, "deleting a console backup record", || {
            StoreError::not_found("console backup", id)
        })
        .await
    }

    pub async fn set_console_schedule(&mut self, new: &ConsoleSchedule) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO console_schedule (id, vault, given, next_at, last_at) VALUES (1, ?, ?, ?, ?)
             ON CONFLICT (id) DO UPDATE SET vault = excluded.vault, given = excluded.given, next_at = excluded.next_at,
                 last_at = excluded.last_at",
        )
        .bind(new.settings.vault.as_str())
        .bind(cells::json("given", &new.settings)?)
        .bind(new.next_at.map(|at| at.0))
        .bind(new.last_at.map(|at| at.0));
        self.execute(query, "saving the console backup schedule").await?;
        Ok(())
    }

    /// Records that the run due at `due` started at `last_at`, and schedules the next run. Fails with `NotFound` if the
    /// run was already started or rescheduled.
    pub async fn start_scheduled_console_backup(
        &mut self,
        due: Timestamp,
        last_at: Timestamp,
        next_at: Option<Timestamp>,
    ) -> Result<()> {
        let query = sqlx::query("UPDATE console_schedule SET last_at = ?2, next_at = ?3 WHERE next_at = ?1")
            .bind(due.0)
            .bind(last_at.0)
            .bind(next_at.map(|at| at.0));
        self.execute_expecting_change(query, "starting a console backup", || {
            StoreError::not_found("scheduled run at", due.0)
        })
        .await
    }

    pub async fn delete_backup_stamp(&mut self) -> Result<bool> {
        self.delete_setting(STAMP_SETTING).await
    }
}
