//! The history of hosts: their events and operations.
//!
//! An event is written in the same transaction as the change that it describes. Events are deleted with their host, or
//! after 90 days (`prune`). Events about etcd are visible only to users who can see that cluster.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::operations::host_history::{HistoryCursor, HostEvent, HostEventKind};
use quorate_domain::{ClusterVisibility, HostId, Timestamp};
use sqlx::sqlite::SqliteRow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewHostEvent<'a> {
    pub at: Timestamp,
    pub kind: HostEventKind,
    /// The user who caused the event. Empty for changes that the console detected itself.
    pub actor: &'a str,
    pub text: &'a str,
}

fn event_from_row(row: &SqliteRow) -> Result<HostEvent> {
    let mark = HistoryCursor { at: row.timestamp("at")?, is_operation: row.cell("operated")?, seq: row.cell("seq")? };
    Ok(HostEvent {
        mark: mark.to_string(),
        at: mark.at,
        kind: row.variant("kind")?,
        actor: row.cell("actor")?,
        text: row.cell("text")?,
        operation: row.parsed_opt("operation")?,
        state: if mark.is_operation { Some(row.variant("state")?) } else { None },
    })
}

#[quorate_macros::boxed_futures]
impl Store {
    /// A page of a host's events and operations before `before`, newest first. Entries of hidden clusters are omitted.
    pub async fn host_history(
        &self,
        host: &HostId,
        before: HistoryCursor,
        limit: u32,
        visibility: &ClusterVisibility,
    ) -> Result<Vec<HostEvent>> {
        // Each half of the union has its own limit, so that one page does not scan either table completely.
        let query = sqlx::query(
            "SELECT * FROM (
                 SELECT at, 0 AS operated, seq, kind, actor, text, NULL AS operation, NULL AS state FROM host_events
                 WHERE host = ?1 AND (at, 0, seq) < (?2, ?3, ?4)
                     AND (cluster IS NULL OR (cluster IN (SELECT value FROM json_each(?6))) = ?7)
                 ORDER BY at DESC, seq DESC LIMIT ?5)
             UNION ALL
             SELECT * FROM (
                 SELECT o.started_at, 1, o.seq, 'operation', o.actor, o.title, o.id, o.state
                 FROM operation_hosts h JOIN operations o ON o.id = h.operation
                 WHERE h.host = ?1 AND h.operation_started_at <= ?2 AND (o.started_at, 1, o.seq) < (?2, ?3, ?4)
                     AND (o.cluster IS NULL OR (o.cluster IN (SELECT value FROM json_each(?6))) = ?7)
                 ORDER BY h.operation_started_at DESC, o.seq DESC LIMIT ?5)
             ORDER BY at DESC, operated DESC, seq DESC LIMIT ?5",
        )
        .bind(host.as_str())
        .bind(before.at.0)
        .bind(before.is_operation)
        .bind(before.seq)
        .bind(limit);
        let query = cells::bind_visibility(query, visibility)?;
        self.reader().all(query, "reading host events").await?.iter().map(event_from_row).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Stores a host event. An event about etcd is assigned to the host's cluster, or else to the cluster of its latest
    /// operation.
    pub async fn insert_host_event(&mut self, host: &HostId, new: NewHostEvent<'_>) -> Result<()> {
        let query = sqlx::query(
            "INSERT INTO host_events (host, at, kind, actor, text, cluster) VALUES (?1, ?2, ?3, ?4, ?5,
                 CASE WHEN ?3 = 'etcd' THEN coalesce(
                     (SELECT cluster FROM cluster_members WHERE host = ?1),
                     (SELECT o.cluster FROM operation_hosts h JOIN operations o ON o.id = h.operation
                          WHERE h.host = ?1 ORDER BY o.seq DESC LIMIT 1)) END)",
        )
        .bind(host.as_str())
        .bind(new.at.0)
        .bind(cells::variant_name("kind", &new.kind)?)
        .bind(new.actor.to_owned())
        .bind(new.text.to_owned());
        self.execute(query, "saving a host event").await?;
        Ok(())
    }
}
