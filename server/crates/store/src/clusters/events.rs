//! The cluster timeline. Sequence numbers increase across all clusters and are never reused. Events are deleted with
//! their cluster, or after 90 days (`prune`).

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::clusters::{ClusterEvent, ClusterEventKind};
use quorate_domain::{ClusterId, OperationId, Timestamp};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewClusterEvent {
    pub cluster: ClusterId,
    /// When the console noticed the event.
    pub at: Timestamp,
    pub kind: ClusterEventKind,
    pub text: String,
    pub operation: Option<OperationId>,
}

fn event_from_row(row: &SqliteRow) -> Result<ClusterEvent> {
    Ok(ClusterEvent {
        seq: row.cell("seq")?,
        cluster: row.parsed("cluster")?,
        at: row.timestamp("at")?,
        kind: row.variant("kind")?,
        text: row.cell("text")?,
        operation: row.parsed_opt("operation")?,
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A page of a cluster's events before `before`, or the latest page, newest first.
    pub async fn cluster_events(
        &self,
        cluster: &ClusterId,
        before: Option<i64>,
        limit: u32,
    ) -> Result<Vec<ClusterEvent>> {
        let query = sqlx::query(
            "SELECT seq, cluster, at, kind, text, operation FROM cluster_events WHERE cluster = ? AND seq < ?
             ORDER BY seq DESC LIMIT ?",
        )
        .bind(cluster.as_str())
        .bind(before.unwrap_or(i64::MAX))
        .bind(limit);
        self.reader().all(query, "reading events").await?.iter().map(event_from_row).collect()
    }

    /// The ID and the redacted plan of each operation that has locked the cluster at any time from `since`, newest first.
    pub async fn plans_since(&self, cluster: &ClusterId, since: Timestamp) -> Result<Vec<(OperationId, String)>> {
        let query = sqlx::query(
            "SELECT id, plan_json FROM operations
             WHERE seq IN (SELECT seq FROM operations WHERE updated_at >= ?2
                     UNION ALL SELECT seq FROM operations WHERE state NOT IN ('done', 'unwound', 'handed_over'))
                 AND (cluster = ?1 OR ?1 IN (SELECT value FROM json_each(other_clusters)))
             ORDER BY seq DESC",
        );
        let rows = self.reader().all(query.bind(cluster.as_str()).bind(since.0), "reading operations").await?;
        rows.iter().map(|row| Ok((row.parsed("id")?, row.cell("plan_json")?))).collect()
    }

    /// Stores events in a transaction of their own. Skips the events of clusters that were removed in the meantime.
    pub async fn append_cluster_events(&self, new: &[NewClusterEvent]) -> Result<Vec<ClusterEvent>> {
        if new.is_empty() {
            return Ok(Vec::new());
        }
        let mut tx = self.begin().await?;
        let mut stored = Vec::with_capacity(new.len());
        for event in new {
            match tx.insert_cluster_event(event).await {
                Ok(event) => stored.push(event),
                Err(StoreError::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        tx.commit().await?;
        Ok(stored)
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Stores an event. Fails with `NotFound` if the cluster is not registered.
    pub async fn insert_cluster_event(&mut self, new: &NewClusterEvent) -> Result<ClusterEvent> {
        let query = sqlx::query(
            "INSERT INTO cluster_events (cluster, at, kind, text, operation) VALUES (?, ?, ?, ?, ?)
             RETURNING seq, cluster, at, kind, text, operation",
        )
        .bind(new.cluster.as_str())
        .bind(new.at.0)
        .bind(cells::variant_name("kind", &new.kind)?)
        .bind(new.text.as_str())
        .bind(new.operation.as_ref().map(OperationId::as_str));
        let row = self.optional(query, "saving an event").await?;
        event_from_row(&row.ok_or_else(|| StoreError::not_found("cluster", &new.cluster))?)
    }
}
