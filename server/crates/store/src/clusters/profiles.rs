//! The profiles of members, and the operations that can have made their changes.

use crate::database::cells::{self, RowExt};
use crate::database::tx::{Query, RowReader};
use crate::{Result, Store, Tx};
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, OperationId, Timestamp};
use quorate_rules::monitoring::changes::Profile;
use sqlx::sqlite::SqliteRow;
use std::collections::BTreeMap;

const READ_ACTION: &str = "reading the profiles of members";
const WRITE_ACTION: &str = "recording the profiles of members";

/// The time during which an operation ran. An unfinished operation has no end.
pub struct OperationSpan {
    pub id: OperationId,
    pub kind: Option<OperationKind>,
    pub start: Timestamp,
    pub end: Option<Timestamp>,
}

fn select_profiles(cluster: &ClusterId) -> Query {
    sqlx::query("SELECT member, profile FROM member_profiles WHERE cluster = ?").bind(cluster.as_str())
}

fn profiles_from_rows(rows: &[SqliteRow]) -> Result<BTreeMap<String, Profile>> {
    rows.iter().map(|row| Ok((row.cell("member")?, row.json("profile")?))).collect()
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn profiles(&self, cluster: &ClusterId) -> Result<BTreeMap<String, Profile>> {
        profiles_from_rows(&self.reader().all(select_profiles(cluster), READ_ACTION).await?)
    }

    /// The operations on a cluster that had not ended at `since`, newest first.
    pub async fn operation_spans(&self, cluster: &ClusterId, since: Timestamp) -> Result<Vec<OperationSpan>> {
        let query = sqlx::query(
            "SELECT id, kind, started_at, iif(state IN ('done', 'unwound', 'handed_over'), updated_at, NULL) AS ended_at
             FROM operations
             WHERE (cluster = ?1 OR ?1 IN (SELECT value FROM json_each(other_clusters))) AND coalesce(ended_at, ?2) >= ?2
             ORDER BY seq DESC",
        );
        let rows = self.reader().all(query.bind(cluster.as_str()).bind(since.0), "reading operations").await?;
        let span = |row: &SqliteRow| {
            let (id, kind) = (row.parsed("id")?, OperationKind::parse(row.cell("kind")?));
            Ok(OperationSpan { id, kind, start: row.timestamp("started_at")?, end: row.timestamp_opt("ended_at")? })
        };
        rows.iter().map(span).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn profiles(&mut self, cluster: &ClusterId) -> Result<BTreeMap<String, Profile>> {
        profiles_from_rows(&self.all(select_profiles(cluster), READ_ACTION).await?)
    }

    /// Replaces all profiles of a cluster. Stores nothing if the cluster was removed.
    pub async fn set_profiles(&mut self, cluster: &ClusterId, profiles: &BTreeMap<String, Profile>) -> Result<()> {
        let delete = sqlx::query("DELETE FROM member_profiles WHERE cluster = ?");
        self.execute(delete.bind(cluster.as_str()), WRITE_ACTION).await?;

        for (member, profile) in profiles {
            let insert = sqlx::query("INSERT INTO member_profiles SELECT id, ?, ? FROM clusters WHERE id = ?");
            let insert = insert.bind(member.as_str()).bind(cells::json("profile", profile)?);
            self.execute(insert.bind(cluster.as_str()), WRITE_ACTION).await?;
        }
        Ok(())
    }
}
