//! The forwarding position of each audit log sink. A cursor never moves back, and every entry up to it was delivered at
//! least once.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct AuditCursor {
    /// The sequence number of the last delivered entry, or 0 if there is none.
    pub shipped: i64,
    pub shipped_at: Option<Timestamp>,
    /// The current delivery error. Empty while delivery works.
    pub problem: String,
    pub failing_since: Option<Timestamp>,
}

#[quorate_macros::boxed_futures]
impl Store {
    /// The cursor of `sink`, or the default if nothing was sent to it yet.
    pub async fn audit_cursor(&self, sink: &str) -> Result<AuditCursor> {
        let query = sqlx::query("SELECT shipped, at, problem, failing_since FROM audit_cursors WHERE sink = ?");
        let row =
            self.reader().optional(query.bind(sink.to_owned()), "reading the audit log forwarding position").await?;
        let Some(row) = row else { return Ok(AuditCursor::default()) };
        Ok(AuditCursor {
            shipped: row.cell("shipped")?,
            shipped_at: row.timestamp_opt("at")?,
            problem: row.cell("problem")?,
            failing_since: row.timestamp_opt("failing_since")?,
        })
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn set_audit_cursor(&mut self, sink: &str, cursor: &AuditCursor) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO audit_cursors (sink, shipped, at, problem, failing_since) VALUES (?, ?, ?, ?, ?)
             ON CONFLICT (sink) DO UPDATE SET shipped = max(shipped, excluded.shipped), at = excluded.at,
                 problem = excluded.problem, failing_since = excluded.failing_since",
        )
        .bind(sink.to_owned())
        .bind(cursor.shipped)
        .bind(cursor.shipped_at.map(|at| at.0))
        .bind(cursor.problem.clone())
        .bind(cursor.failing_since.map(|at| at.0));
        self.execute(query, "saving the audit log forwarding position").await?;
        Ok(())
    }
}
