//! The append-only operation log. An entry is written only if `domain::operation::Progress` accepts it as the next
//! entry. The operation's state is updated in the same transaction. The database rejects updates and deletes of
//! entries.

use super::READ_ACTION;
use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::operations::{LogEntry, LogKind, OperationState, Progress, StepState};
use quorate_domain::{OperationId, Timestamp};
use sqlx::sqlite::SqliteRow;

/// The maximum size of a log entry's detail. Longer details are truncated; the step output has the full error text.
const MAX_DETAIL_BYTES: usize = 8 * 1024;

fn entry_from_row(row: &SqliteRow) -> Result<LogEntry> {
    let text: String = row.cell("kind")?;
    Ok(LogEntry {
        seq: row.unsigned("seq")?,
        at: row.timestamp("at")?,
        step: row.unsigned("step")?,
        kind: LogKind::parse(&text)
            .ok_or_else(|| StoreError::Corrupt { detail: format!("unknown operation log entry: {text}") })?,
        detail: row.cell("detail")?,
    })
}

async fn fetch_entries(db: &mut impl RowReader, id: &OperationId) -> Result<Vec<LogEntry>> {
    let query = sqlx::query("SELECT seq, at, step, kind, detail FROM operation_log WHERE operation = ? ORDER BY seq");
    db.all(query.bind(id.as_str()), "reading an operation log").await?.iter().map(entry_from_row).collect()
}

#[quorate_macros::boxed_futures]
impl Store {
    /// An operation's log, oldest first. Empty if the operation does not exist.
    pub async fn log(&self, id: &OperationId) -> Result<Vec<LogEntry>> {
        fetch_entries(&mut self.reader(), id).await
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn log(&mut self, id: &OperationId) -> Result<Vec<LogEntry>> {
        fetch_entries(self, id).await
    }

    /// Appends an entry and updates the operation's cached state. A final entry releases the locks. Fails with
    /// `InvalidLogTransition` if the entry is not valid in the current state.
    pub async fn append_log(
        &mut self,
        id: &OperationId,
        step: u32,
        kind: LogKind,
        detail: &str,
        at: Timestamp,
    ) -> Result<(LogEntry, Progress)> {
        let query = sqlx::query("SELECT step_count FROM operations WHERE id = ?").bind(id.as_str());
        let row = self.optional(query, READ_ACTION).await?.ok_or_else(|| StoreError::not_found("operation", id))?;
        let log = self.log(id).await?;
        let mut progress = Progress::replay(row.unsigned("step_count")? as usize, &log)
            .map_err(|error| StoreError::Corrupt { detail: format!("log of {id}: {error}") })?;
        progress
            .apply(step as usize, kind)
            .map_err(|error| StoreError::InvalidLogTransition { operation: id.clone(), reason: error })?;
        let seq = log.last().map_or(1, |last| last.seq + 1);
        let detail = detail[..detail.floor_char_boundary(MAX_DETAIL_BYTES)].to_owned();
        let entry = LogEntry { seq, at, step, kind, detail };
        self.savepoint().await?;
        let result = self.append_log_inner(id, &entry, &progress).await;
        self.end_savepoint(result).await?;
        Ok((entry, progress))
    }

    async fn append_log_inner(&mut self, id: &OperationId, entry: &LogEntry, progress: &Progress) -> Result<()> {
        let query =
            sqlx::query("INSERT INTO operation_log (operation, seq, at, step, kind, detail) VALUES (?, ?, ?, ?, ?, ?)")
                .bind(id.as_str())
                .bind(entry.seq)
                .bind(entry.at.0)
                .bind(entry.step)
                .bind(entry.kind.as_str())
                .bind(entry.detail.as_str());
        self.execute(query, "writing an operation log").await?;
        // The last entry of an operation or a rollback says what is still wrong.
        let has_reason = matches!(progress.state, OperationState::Stuck | OperationState::Waiting)
            || (!progress.state.is_unfinished() && matches!(entry.kind, LogKind::Succeeded | LogKind::UndoFinished));
        let reason = if has_reason { entry.detail.as_str() } else { "" };
        self.set_progress(id, progress, reason, (steps_done(progress), current_step(progress)), entry.at).await
    }
}

fn steps_done(progress: &Progress) -> u32 {
    let done = progress.steps.iter().filter(|step| matches!(step, StepState::Done | StepState::Skipped)).count();
    u32::try_from(done).unwrap_or(u32::MAX)
}

/// The step to display: the step being rolled back, or else the first unfinished step.
fn current_step(progress: &Progress) -> u32 {
    let rolling_back = progress.state == OperationState::Undoing || progress.steps.contains(&StepState::UndoFailed);
    let step = if rolling_back { progress.next_rollback_step() } else { progress.next_step() };
    let step = step.unwrap_or(progress.steps.len().saturating_sub(1));
    u32::try_from(step).unwrap_or(u32::MAX)
}
