//! What happened to hosts, with the operations that worked on them. Invariant: an event is written in the transaction of what it tells
//! of; events go with their host and after 90 days (`prune`); what tells of a cluster's etcd is read by who sees that cluster. What is
//! worth an event is decided in `domain::host_history`.

use crate::{
    Result, Store, Tx,
    cells::{self, Cells},
    tx::Db,
};
use quorate_domain::{
    ClusterVisibility, HostId, Timestamp,
    host_history::{HistoryCursor, HostEvent, HostEventKind},
};
use sqlx::sqlite::SqliteRow;

/// An event before it has its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewHostEvent<'a> {
    /// When.
    pub at: Timestamp,
    /// What kind.
    pub kind: HostEventKind,
    /// Who did it; empty for what the console noticed.
    pub actor: &'a str,
    /// In words.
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

impl Store {
    /// What happened to a host before `before`, newest first: its events, and the operations that worked on it. What belongs to a
    /// cluster that is not `seen` is left out.
    ///
    /// # Errors
    /// The database failed.
    pub async fn host_history(
        &self,
        host: &HostId,
        before: HistoryCursor,
        limit: u32,
        visibility: &ClusterVisibility,
    ) -> Result<Vec<HostEvent>> {
        // Each half ends at the limit, so that neither is read whole for one page.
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
                 WHERE h.host = ?1 AND (o.started_at, 1, o.seq) < (?2, ?3, ?4)
                     AND (o.cluster IS NULL OR (o.cluster IN (SELECT value FROM json_each(?6))) = ?7)
                 ORDER BY o.started_at DESC, o.seq DESC LIMIT ?5)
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

impl Tx {
    /// Keeps an event of a host. One that tells of its etcd belongs to the cluster that the host carries, or that it was last worked
    /// on for.
    ///
    /// # Errors
    /// The database failed.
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
