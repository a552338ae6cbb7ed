//! How far rows of the audit trail were sent. Invariant: a cursor never goes back; a row before it arrived at least once.

use crate::{Result, Store, Tx, cells::Cells, tx::Db};
use quorate_domain::Timestamp;

/// How sending to one place goes.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct AuditCursor {
    /// The last row that arrived; 0 before the first.
    pub shipped: i64,
    /// When rows last arrived.
    pub shipped_at: Option<Timestamp>,
    /// Why they do not arrive; empty while they do.
    pub problem: String,
    /// Since when they do not.
    pub failing_since: Option<Timestamp>,
}

impl Store {
    /// How sending to `sink` goes; as at the beginning when nothing was sent there yet.
    ///
    /// # Errors
    /// The database failed.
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

impl Tx {
    /// Notes how sending to `sink` goes.
    ///
    /// # Errors
    /// The database failed.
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
