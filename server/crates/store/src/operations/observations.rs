//! What an operation has observed, and must still know after a console restart.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, OperationId, Timestamp};
use sqlx::sqlite::SqliteRow;

const READ_ACTION: &str = "reading the observations of an operation";
const WRITE_ACTION: &str = "recording an observation of an operation";

/// The highest revision that a member reported while a quorum recovery excluded it. The revision is 0 if only its host
/// has responded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExcludedRevision {
    pub operation: OperationId,
    pub member: String,
    pub revision: JsonU64,
    pub at: Timestamp,
}

#[quorate_macros::boxed_futures]
impl Store {
    /// Empty unless a step has left a notice.
    pub async fn operation_notice(&self, id: &OperationId) -> Result<String> {
        let query = sqlx::query("SELECT notice FROM operations WHERE id = ?").bind(id.as_str());
        self.reader().optional(query, READ_ACTION).await?.map_or(Ok(String::new()), |row| row.cell("notice"))
    }

    /// The observations of all recoveries of a cluster.
    pub async fn excluded_revisions(&self, cluster: &ClusterId) -> Result<Vec<ExcludedRevision>> {
        let query = sqlx::query(
            "SELECT operation, member, revision, at FROM excluded_revisions
             WHERE operation IN (SELECT id FROM operations WHERE cluster = ?) ORDER BY at",
        );
        let from_row = |row: &SqliteRow| {
            Ok(ExcludedRevision {
                operation: row.parsed("operation")?,
                member: row.cell("member")?,
                revision: JsonU64(row.cell::<i64>("revision")?.unsigned_abs()),
                at: row.timestamp("at")?,
            })
        };
        self.reader().all(query.bind(cluster.as_str()), READ_ACTION).await?.iter().map(from_row).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn set_operation_notice(&mut self, id: &OperationId, notice: &str) -> Result<()> {
        let query = sqlx::query("UPDATE operations SET notice = ? WHERE id = ?").bind(notice).bind(id.as_str());
        self.execute(query, WRITE_ACTION).await.map(drop)
    }

    pub async fn record_excluded_revision(&mut self, seen: &ExcludedRevision) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO excluded_revisions VALUES (?1, ?2, ?3, ?4)
             ON CONFLICT DO UPDATE SET revision = ?3, at = ?4 WHERE revision < ?3",
        );
        let query = query.bind(seen.operation.as_str()).bind(seen.member.as_str());
        self.execute(query.bind(seen.revision.0.cast_signed()).bind(seen.at.0), WRITE_ACTION).await.map(drop)
    }
}
